//! Tests that inspect and kill real processes.
use super::*;

#[test]
fn run_id_consists_of_pid_and_start_time() {
    let life = run_id();
    assert!(life.starts_with(&format!("{}-", std::process::id())));
    assert!(!life.ends_with("-0"));
}

/// If the daemon cannot read its own group, for example for lack of file descriptors, it must not
/// kill itself along with the orphaned processes.
#[test]
fn possibly_own_process_group_is_not_signaled() {
    assert_eq!(other_group(Some(7), Some(8)), Pid::from_raw(7));
    for (group, own) in [(Some(7), Some(7)), (Some(7), None), (Some(0), Some(8)), (None, Some(8))] {
        assert_eq!(other_group(group, own), None, "group {group:?}, own group {own:?}");
    }
}

/// Otherwise a zombie that is never reaped would keep the node from starting.
#[test]
fn zombie_is_treated_as_exited() {
    let denied = || Err::<(), _>(io::ErrorKind::PermissionDenied.into());
    let mut child = std::process::Command::new("sleep").arg("60").spawn().expect("sleep starts");
    let pid = child.id() as i32;
    assert!(
        interpret_read(pid, "environ", denied()).is_err(),
        "the process is running but cannot be inspected"
    );
    child.kill().expect("the process is killed");
    while !has_exited(pid) {
        std::thread::yield_now();
    }
    assert_eq!(interpret_read(pid, "environ", denied()), Ok(None));
    child.wait().expect("the process is reaped");
    assert_eq!(interpret_read(pid, "cwd", denied()), Ok(None), "it was reaped during the read");
}

/// The environment is briefly empty during exec. A process left by a method could then be missed,
/// and write into the data that the next method restores.
#[test]
fn process_in_exec_is_found_by_its_environment() {
    let again = "exec /bin/sh -c \"$AGAIN\"";
    let mut child = std::process::Command::new("/bin/sh");
    child.args(["-c", again]).env_clear().env("AGAIN", again).env(OPERATION_VARIABLE, "here");
    // Many variables make the kernel take longer.
    child.envs((0..500).map(|number| (format!("V{number}"), "")));
    let mut child = child.spawn().expect("the shell starts");
    let (pid, started) = (child.id().cast_signed(), Instant::now());
    let is_marked =
        || environment(pid).is_ok_and(|found| has(&found, &format!("{OPERATION_VARIABLE}=here")));
    let is_known = || is_marked() && (0..20).all(|_| has_environment(pid) == Ok(true));
    let mut stays = true;
    while stays && started.elapsed() < Duration::from_millis(300) {
        stays = is_known();
    }
    child.kill().and_then(|()| child.wait()).expect("the shell exits");
    assert!(stays);
}

/// Otherwise a server that cannot be inspected for lack of descriptors would be started twice (P1).
#[test]
fn only_exited_process_is_treated_as_absent() {
    let pid = std::process::id().cast_signed();
    let interpret =
        |code: i32| interpret_read(pid, "comm", Err::<(), _>(io::Error::from_raw_os_error(code)));
    assert_eq!([libc::ENOENT, libc::ESRCH].map(interpret), [Ok(None), Ok(None)]);
    let failed = [libc::EMFILE, libc::ENFILE, libc::ENOMEM, libc::EIO].map(interpret);
    assert!(failed.iter().all(Result::is_err), "{failed:?}");
}

/// On a hung disk, every attempt would otherwise occupy a thread until the pool is exhausted.
#[tokio::test]
async fn abandoned_blocking_work_finishes_before_next_starts() {
    static TURN: Mutex<()> = Mutex::const_new(());
    let (end, ended) = std::sync::mpsc::channel::<()>();
    let hangs = blocking_serialized(&TURN, move || ended.recv().is_ok());
    assert!(tokio::time::timeout(Duration::from_millis(50), hangs).await.is_err());
    let next = || blocking_serialized(&TURN, || ());
    let started = tokio::time::timeout(Duration::from_millis(50), next()).await;
    assert!(started.is_err(), "the second call ran concurrently with the first");
    end.send(()).expect("the first call is still waiting");
    next().await.expect("the lock is free");
}

#[test]
fn suffix_is_appended_without_trailing_slash() {
    assert_eq!(with_suffix(Path::new("/data/pg/"), ".failed"), Path::new("/data/pg.failed"));
}

#[test]
fn process_is_killed_with_its_descendants() {
    let mut shell = std::process::Command::new("sh");
    shell.args(["-c", "setsid sleep 600 & echo $!; wait"]).stdout(std::process::Stdio::piped());
    let mut shell = shell.spawn().expect("the shell starts");
    let mut line = String::new();
    let mut output = io::BufReader::new(shell.stdout.take().expect("a pipe"));
    io::BufRead::read_line(&mut output, &mut line).expect("a line");
    let child: i32 = line.trim().parse().expect("a pid");
    kill_process_tree(shell.id() as i32).expect("the process tree is killed");
    shell.wait().expect("the shell is reaped");
    let began = Instant::now();
    while !has_exited(child) {
        assert!(began.elapsed() < Duration::from_secs(10), "process {child} is still running");
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// This process cannot inspect a process with more capabilities, and did not start it.
#[test]
fn capabilities_are_read_from_proc() {
    let own = capabilities("self");
    assert!(own.is_some());
    assert_eq!(capabilities(&std::process::id().to_string()), own);
    assert_eq!(capabilities("0"), None, "there is no such process");
}

#[test]
fn parent_and_start_time_are_read_from_proc() {
    let own = std::process::id().cast_signed();
    let mut child = std::process::Command::new("sleep").arg("60").spawn().expect("sleep starts");
    let pid = child.id().cast_signed();
    assert_eq!(parent(pid), Ok(Some(own)));
    let [started, later] =
        [own, pid].map(|pid| start_ticks(pid).expect("the start time is readable"));
    assert!(started > Some(1) && started <= later);
    child.kill().and_then(|()| child.wait()).expect("sleep exits");
}

/// After a reboot, another process may have the same PID and the same start time since boot.
#[test]
fn process_identity_includes_boot_id() {
    let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").expect("boot_id exists");
    let pid = std::process::id().cast_signed();
    let start =
        start_ticks(pid).expect("the start time is readable").expect("the process is running");
    let expected = format!("{pid} {start} {}", boot.trim());
    assert_eq!(
        identity(pid),
        Ok(Some(expected)),
        "an upgraded daemon recognizes its guard by this format"
    );
}

/// A killed process stuck on a hung disk does not exit, so an unbounded wait would hang too.
#[test]
fn process_surviving_sigkill_is_reported_after_timeout() {
    let survives = || Ok(vec![i32::MAX]);
    let given_up =
        kill_all(survives, false, Duration::from_millis(50)).expect_err("the process still exists");
    assert!(given_up.says("survived SIGKILL"), "{given_up}");
}

/// A failed search never means that no process exists.
#[test]
fn failed_process_search_is_retried() {
    let attempts = std::cell::Cell::new(0);
    let find = || -> Result<Vec<i32>, Problem> {
        attempts.set(attempts.get() + 1);
        if attempts.get() < 3 { Err("no descriptor".into()) } else { Ok(Vec::new()) }
    };
    assert_eq!(kill_all(find, false, Duration::from_secs(60)), Ok(0));
    assert_eq!(attempts.get(), 3);
    let failed = kill_all(|| Err("no descriptor".into()), false, Duration::ZERO);
    assert!(failed.expect_err("the running processes are unknown").says("no descriptor"));
}

/// A daemon that was started by a command of its previous run is in that command's process group.
#[test]
fn own_process_group_is_not_killed_with_orphan() {
    // Use a separate group, so that a failure does not kill tests that run concurrently.
    let _ = rustix::process::setpgid(None, None);
    let mut left = std::process::Command::new("sleep").arg("60").spawn().expect("sleep starts");
    kill_one(left.id().cast_signed(), true);
    assert!(left.wait().is_ok_and(|status| !status.success()));
}

const ROLE: &str = "SURUS_TEST_STARTED_BY_LEFTOVER";

/// Not a real test. Acts as a daemon that was started by a command of its previous run.
#[test]
#[ignore = "a helper process, not a test"]
fn daemon() {
    if let Ok(mark) = std::env::var(ROLE) {
        eprintln!("left={:?}", orphaned_processes(&mark, &run_id()));
    }
}

/// Otherwise the daemon would kill itself, and so would its successor.
#[test]
fn daemon_is_not_an_orphan_of_its_previous_run() {
    let dir = tempfile::tempdir().expect("a directory");
    let test = std::env::current_exe().expect("the test binary has a path");
    let mut daemon = std::process::Command::new(test);
    daemon.args(crate::testing::only_test(module_path!(), "daemon")).arg("--nocapture");
    daemon.env(ROLE, dir.path()).env(OPERATION_VARIABLE, dir.path()).env(RUN_ID, "1-1");
    let ended = daemon.output().expect("the test binary runs");
    let output = String::from_utf8_lossy(&ended.stderr);
    assert!(output.contains("left=Ok([])"), "{output}");
}

/// These tests need root.
mod slow {
    use super::*;
    use crate::testing::prerequisite::{has_root, require};

    /// Root could have started a process of any other user, unless that process has more capabilities.
    #[test]
    fn process_of_another_user_is_not_foreign_to_root() {
        use std::os::unix::process::CommandExt;
        if !has_root() {
            return;
        }
        let mut child = std::process::Command::new("sleep");
        let mut child = child.arg("60").uid(65534).spawn().expect("sleep starts");
        let is_foreign = is_foreign(child.id().cast_signed(), "environ");
        child.kill().and_then(|()| child.wait()).expect("sleep exits");
        assert!(!is_foreign);
    }

    #[test]
    #[ignore = "a helper process, not a test"]
    fn child_of_pid_2() {
        let own = std::process::id() as i32;
        assert_eq!(parent(own), Ok(Some(2)));
        assert!(pids().expect("/proc is readable").contains(&own));
    }

    /// In a container, PID 2 may be the postmaster or the process that started it (P1).
    #[test]
    fn children_of_ordinary_pid_2_are_listed() {
        let unshare = || {
            let mut command = std::process::Command::new("unshare");
            command.args(["--pid", "--fork", "--mount-proc"]);
            command
        };
        let works = unshare().arg("true").status().is_ok_and(|status| status.success());
        let works = works.then_some(()).ok_or("could not create a PID namespace");
        let Some(()) = require("namespaces", works) else { return };
        let mut command = unshare();
        command.args(["timeout", "60", "timeout", "60"]);
        command.arg(std::env::current_exe().expect("the test binary has a path"));
        command.args(crate::testing::only_test(module_path!(), "child_of_pid_2"));
        let output = command.output().expect("the helper runs");
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(text.contains("1 passed"), "{text}");
    }
}

/// Otherwise a pooler that root started as PostgreSQL's OS user would block the node forever.
#[test]
fn environment_of_process_that_dropped_root_belongs_to_root() {
    use std::process::{Command, Stdio};
    let own = rustix::process::geteuid().as_raw();
    let user = if own == 0 { 65534 } else { own };
    let script = format!("$< = $> = {user}; close STDOUT; sleep 60");
    let mut perl = Command::new("perl");
    let mut child = perl.args(["-e", &script]).stdout(Stdio::piped()).spawn().expect("perl starts");
    child.stdout.take().expect("a pipe").read_to_end(&mut Vec::new()).expect("perl closes it");
    let owners = ["environ", "cwd"].map(|file| owner(child.id() as i32, file).ok());
    child.kill().and_then(|()| child.wait()).expect("the process is killed");
    assert_eq!(owners, [Some(own), Some(user)]);
}
