//! Tests which OS user a daemon switches to after being started by root.
use std::fs::{self, Permissions};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use surus_host::os::account::Account;

use crate::ports::free_ports;
use crate::prerequisite::has_root;

/// Starts a daemon with this state directory, waits for its REST API, and returns the result of
/// `inspect` on its /proc directory and that port. The daemon has a low locked-memory limit, as in
/// most shells.
pub fn inspect_daemon<T>(dir: &Path, state: &Path, inspect: impl FnOnce(&Path, u16) -> T) -> T {
    let ports = free_ports(2);
    let text = format!(
        "scope: s\nname: w\nrestapi: {{listen: '127.0.0.1:{}'}}\n\
         raft: {{data_dir: {}, self_addr: '127.0.0.1:{}'}}\n",
        ports[0],
        state.display(),
        ports[1]
    );
    let file = dir.join("surus.yml");
    fs::write(&file, text).expect("written");
    let mut command = Command::new("sh");
    command.args(["-c", "ulimit -S -l 64; exec \"$0\" run \"$1\"", env!("CARGO_BIN_EXE_surus")]);
    command.arg(&file).stdout(Stdio::null()).stderr(Stdio::null());
    let mut daemon = command.spawn().expect("the daemon starts");
    let started = Instant::now();
    while TcpStream::connect(("127.0.0.1", ports[0])).is_err() {
        assert!(started.elapsed() < Duration::from_secs(90), "the daemon is not listening");
        std::thread::sleep(Duration::from_millis(10));
    }
    let seen = inspect(&Path::new("/proc").join(daemon.id().to_string()), ports[0]);
    daemon.kill().and_then(|()| daemon.wait()).expect("the daemon exits");
    seen
}

/// Returns the first number after `name` in a file under /proc.
pub fn number(file: &Path, name: &str) -> Option<u64> {
    let text = fs::read_to_string(file).unwrap_or_default();
    let line = text.lines().find_map(|line| line.strip_prefix(name))?;
    line.split_whitespace().next()?.parse().ok()
}

fn uid(process: &Path) -> Option<u64> {
    number(&process.join("status"), "Uid:")
}

/// Returns true if root may raise resource limits and grant OOM protection (CAP_SYS_RESOURCE).
fn may_raise_limits() -> bool {
    let script = "ulimit -l 65536 && echo -900 > /proc/self/oom_score_adj";
    let status = Command::new("sh").args(["-c", script]).stderr(Stdio::null()).status();
    status.expect("the shell runs").success()
}

/// After the switch, no remote input reaches root. The unprivileged user could not give the guard
/// the right to stay in memory, without which the guard could miss its deadline (promise P1).
/// Spec: SEC-30.
#[test]
fn daemon_started_by_root_runs_as_state_directory_owner() {
    if !has_root() {
        return;
    }
    let account = Account::by_name("nobody").expect("the OS user exists");
    let dir = tempfile::tempdir().expect("a directory");
    fs::set_permissions(dir.path(), Permissions::from_mode(0o755)).expect("chmod");
    let [given, kept] = ["given", "kept"].map(|name| dir.path().join(name));
    for state in [&given, &kept] {
        fs::create_dir(state).expect("made");
        account.own(state).expect("chown");
    }
    let (runs_as, locks, score) = inspect_daemon(dir.path(), &given, |process, _| {
        let score = fs::read_to_string(process.join("oom_score_adj")).unwrap_or_default();
        (uid(process), number(&process.join("limits"), "Max locked memory"), score)
    });
    assert_eq!(runs_as, Some(account.uid.into()));
    if may_raise_limits() {
        assert_eq!((locks, score.trim()), (Some(64 << 20), "-900"));
    }
    fs::write(kept.join("note"), "").expect("written");
    let runs_as = inspect_daemon(dir.path(), &kept, |process, _| uid(process));
    assert_eq!(runs_as, Some(0), "the OS user could not read the existing files");
}
