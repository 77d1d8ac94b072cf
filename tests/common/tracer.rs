//! Stops a process with ptrace. SIGSTOP does not work on a guard, which has the kernel resume it.

/// A process that stays stopped until this value is dropped. Drop it on the thread that created it.
pub struct Traced(i32);

impl Traced {
    /// Stops a single-threaded descendant of this process.
    pub fn stop(pid: i32) -> Traced {
        // SAFETY: these system calls access no memory of this process.
        unsafe {
            for request in [libc::PTRACE_SEIZE, libc::PTRACE_INTERRUPT] {
                let done = libc::ptrace(request, pid, 0usize, 0usize);
                assert_eq!(done, 0, "ptrace: {}", std::io::Error::last_os_error());
            }
            libc::waitpid(pid, std::ptr::null_mut(), libc::__WALL);
        }
        Traced(pid)
    }
}

impl Drop for Traced {
    fn drop(&mut self) {
        // SAFETY: the call accesses no memory of this process. It fails harmlessly if the traced
        // process has exited.
        unsafe { libc::ptrace(libc::PTRACE_DETACH, self.0, 0usize, 0usize) };
    }
}
