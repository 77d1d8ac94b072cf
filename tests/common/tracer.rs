//! Holds a process still as a debugger does. SIGSTOP does not do for a guard, which has the kernel continue it.

/// A process that stands still until this is dropped, on the thread that made it.
pub struct Traced(i32);

impl Traced {
    /// Stops a descendant of this process that has one thread.
    pub fn stop(pid: i32) -> Traced {
        // SAFETY: plain system calls that take no memory of ours.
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
        // SAFETY: as above; for a process that has ended it fails.
        unsafe { libc::ptrace(libc::PTRACE_DETACH, self.0, 0usize, 0usize) };
    }
}
