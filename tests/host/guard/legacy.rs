//! Tests with guards that were started by Surus 0.1.0.
use std::io::Write;
use std::os::fd::AsRawFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;

use rustix::fs::{MemfdFlags, memfd_create};
use surus_host::guard::orphans::kill_orphaned_guards;
use surus_pure::guard::Grant;

use super::*;
use crate::golden::sample;

/// The epoch in the recorded shared-memory page.
const EPOCH: u64 = 3;

/// A process that holds the recorded 0.1.0 shared-memory page open, like that release's guard.
struct OldGuard(Child);

impl OldGuard {
    fn start(home: &TestDir, data_dir: &Path, deadline: u64) -> OldGuard {
        let mut page = fs::read(sample("0.1.0", "guard.page")).expect("the file exists");
        let mut set = |at: usize, bytes: &[u8]| page[at..at + bytes.len()].copy_from_slice(bytes);
        let path = data_dir.as_os_str().as_bytes();
        set(24, &Grant::new(EPOCH, deadline).word().to_le_bytes());
        set(72, &0_u32.to_le_bytes()); // The recorded postmaster PID may be in use here.
        set(80, &u32::try_from(path.len()).expect("a short path").to_le_bytes());
        set(84, path);
        let memfd = memfd_create(c"surus-guard", MemfdFlags::CLOEXEC).expect("a memfd");
        let mut memfd = fs::File::from(
            rustix::io::fcntl_dupfd_cloexec(memfd, 4).expect("a duplicate descriptor"),
        );
        memfd.write_all(&page).expect("written");
        fs::write(home.path().join("guard"), "echo; read line").expect("written");
        let mut command = Command::new("/bin/sh");
        command.arg("guard").current_dir(home.path()).stdin(Stdio::piped()).stdout(Stdio::piped());
        // SAFETY: dup2 is async-signal-safe, and the closure owns the descriptor.
        unsafe {
            command.pre_exec(move || match libc::dup2(memfd.as_raw_fd(), 3) {
                -1 => Err(std::io::Error::last_os_error()),
                _ => Ok(()),
            });
        }
        let mut child = command.spawn().expect("the shell starts");
        let mut stdout = child.stdout.take().expect("a pipe");
        std::io::Read::read_exact(&mut stdout, &mut [0]).expect("the script runs");
        let dir = home.path().join("postgresql");
        fs::create_dir(&dir).expect("created");
        fs::write(dir.join("guard.pid"), format!("{}\n", child.id())).expect("written");
        OldGuard(child)
    }

    fn is_running(&mut self) -> bool {
        self.0.try_wait().expect("a child process").is_none()
    }
}

impl Drop for OldGuard {
    fn drop(&mut self) {
        self.0.kill().ok();
        self.0.wait().ok();
    }
}

#[test]
fn new_guard_inherits_deadline_of_old_guard() {
    let home = TestDir::new();
    let deadline = clock::now() + 600_000;
    let mut old = OldGuard::start(&home, &home.path().join("data"), deadline);
    let new = guard(home.path());
    assert_eq!(new.armed(), Some((EPOCH, deadline)));
    assert!(!old.is_running());
    new.end();
}

/// Promise P1.
#[test]
fn old_guard_survives_when_new_guard_cannot_start() {
    let home = TestDir::new();
    let data_dir = home.path().join("data");
    let mut old = OldGuard::start(&home, &data_dir, clock::now() + 600_000);
    assert!(Guard::ensure(&data_dir, home.path(), Some(Path::new("/bin/false"))).is_err());
    assert!(old.is_running());
}

/// The PID in a stale file may belong to the guard of another cluster. Promise P1.
#[test]
fn old_guard_of_another_directory_is_left_running() {
    let home = TestDir::new();
    let mut old = OldGuard::start(&home, &home.path().join("other"), clock::now() + 600_000);
    let new = guard(home.path());
    assert_eq!(new.armed(), None);
    assert_eq!(kill_orphaned_guards(&home.path().join("data"), Some(new.pid()), None), 0);
    assert!(old.is_running());
    new.end();
}

#[tokio::test]
async fn orphaned_old_guard_is_killed_only_after_postgres_stops() {
    let home = TestDir::new();
    let data_dir = home.path().join("data");
    let mut old = OldGuard::start(&home, &data_dir, clock::now() + 600_000);
    let mut server = fake_server(&home, &data_dir);
    assert_eq!(kill_orphaned_guards(&data_dir, None, None), 0);
    server.kill().and_then(|()| server.wait()).expect("the server exits");
    assert_eq!(kill_orphaned_guards(&data_dir, None, None), 1);
    until("the old guard to exit", || !old.is_running()).await;
}
