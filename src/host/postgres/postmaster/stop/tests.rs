use std::os::unix::process::CommandExt;
use std::process::Command;

use super::*;
use crate::postgres::process::backends::is_alive;
use crate::postgres::testing::Process;

/// A server is stopped even if the process scan fails briefly.
#[tokio::test]
async fn failed_postmaster_scan_is_retried() {
    let dir = tempfile::tempdir().expect("a directory");
    let link = dir.path().join("link");
    std::os::unix::fs::symlink(&link, &link).expect("a symlink loop");
    let server = Server { data_dir: link.clone(), ..Server::example(dir.path()) };
    assert!(server.postmaster_handle().await.is_err());
    let fix_link = async {
        tokio::time::sleep(3 * SCAN_RETRY_INTERVAL).await;
        std::fs::remove_file(&link).and_then(|()| std::fs::create_dir(&link)).expect("mended");
    };
    let (found_postmaster, ()) = tokio::join!(server.find_postmaster_with_retry(), fix_link);
    assert!(found_postmaster.is_ok_and(|found| found.is_none()));
}

#[tokio::test]
async fn signaling_exited_server_succeeds() {
    let mut exited = Command::new("sleep").arg("60").spawn().expect("sleep starts");
    let handle = ProcessHandle::open(exited.id().cast_signed())
        .expect("a pidfd can be opened")
        .expect("the process is running");
    exited.kill().and_then(|()| exited.wait()).expect("sleep exits");
    assert_eq!(signal(&handle, Signal::INT), Ok(()));
}

/// A service manager may restart the server.
#[tokio::test]
async fn server_restarted_during_stop_is_also_stopped() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    // If the first server is slow to exit, it is killed too.
    let script = "trap '' QUIT; trap '../postgres -c \"sleep 60; true\" & exit' INT\n\
        sleep 60 & echo > ready; wait";
    let _first = Process::start(&server, "postgres", script);
    while !server.data_dir.join("ready").exists() {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let short = Some(Duration::from_millis(300));
    let stopped = server.stop(StopMode::Fast, short).await.expect("both are stopped");
    assert_eq!(stopped.by, StoppedBy::Kill, "the second server ignores all other signals");
    assert_eq!(server.postmaster().presence(), Ok(Presence::default()));
}

#[tokio::test]
async fn commands_of_earlier_run_are_killed_and_counted() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let mut left = ["one", "other"].map(|_| {
        let mut program = Command::new("sleep");
        program.arg("60").env(procfs::OPERATION_VARIABLE, dir.path()).env(procfs::RUN_ID, "1-1");
        program.process_group(0).spawn().expect("sleep starts")
    });
    let mark = format!("{}={}", procfs::OPERATION_VARIABLE, dir.path().display());
    // The kernel reports no environment for a process during exec.
    while !procfs::processes_with_env(&mark).is_ok_and(|both| both.len() == 2) {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    assert_eq!(server.kill_orphaned_commands().await, Ok(2));
    assert!(left.iter_mut().all(|one| one.wait().is_ok_and(|status| !status.success())));
}

/// Returns a server with a fake postmaster, after the postmaster has installed `traps`.
async fn running(dir: &std::path::Path, traps: &str) -> (Server, Process) {
    let server = Server::example(dir);
    let script = format!("{traps}; echo > ready; while :; do sleep 0.01; done");
    let postmaster = Process::start(&server, "postgres", &script);
    while !server.data_dir.join("ready").exists() {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    (server, postmaster)
}

/// On SIGTERM, PostgreSQL would wait for its clients, which keep writing.
#[tokio::test]
async fn fast_stop_does_not_wait_for_clients() {
    let dir = tempfile::tempdir().expect("a directory");
    let (server, _postmaster) = running(dir.path(), "trap '' TERM; trap 'exit' INT").await;
    let long = Some(Duration::from_secs(30));
    let stopped = server.stop(StopMode::Fast, long).await.expect("the server exits on SIGINT");
    assert_eq!(stopped.by, StoppedBy::Fast);
}

/// The lease expires in the meantime.
#[tokio::test]
async fn unresponsive_server_is_killed_within_timeout() {
    let dir = tempfile::tempdir().expect("a directory");
    let (server, _postmaster) = running(dir.path(), "trap '' QUIT").await;
    let started = Instant::now();
    let short = Some(Duration::from_millis(100));
    let stopped = server.stop(StopMode::Immediate, short).await.expect("the server is killed");
    assert_eq!(stopped.by, StoppedBy::Kill);
    assert!(started.elapsed() < IMMEDIATE_TIMEOUT);
}

/// An archive_command that ignores SIGQUIT would delay a switchover by 4 s (patroni/patroni#1905).
#[test]
fn remaining_processes_after_shutdown_get_short_timeout() {
    let long = Duration::from_secs(30);
    let time = |state: &str| {
        let control = Control { state: state.into(), ..Control::default() };
        immediate_timeout(&control, long)
    };
    assert_eq!([time("shut down"), time("shutting down")], [REMAINING_TIMEOUT, long]);
}

/// Otherwise the command would archive the file later, when its contents have changed.
#[tokio::test]
async fn command_ignoring_signals_is_killed_with_server() {
    let dir = tempfile::tempdir().expect("a directory");
    let traps = "trap '' QUIT; sleep 60 & echo $! > command";
    let (server, _postmaster) = running(dir.path(), traps).await;
    let text =
        std::fs::read_to_string(server.data_dir.join("command")).expect("the command has started");
    let command = ProcessHandle::open(text.trim().parse().expect("a process"))
        .expect("a pidfd can be opened");
    let short = Some(Duration::from_millis(100));
    server.stop(StopMode::Immediate, short).await.expect("the server is killed");
    assert!(command.expect("the command is running").exited_within(Duration::from_secs(30)).await);
}

/// `timeout` runs an archive_command in a separate process group, which PostgreSQL's signals do not
/// reach. The shell that links the command to the server exits with the server.
#[tokio::test]
async fn command_in_other_group_is_killed_on_immediate_stop() {
    let dir = tempfile::tempdir().expect("a directory");
    let shell = "sh -c 'setsid sleep 60 & echo $! > command; wait' &";
    let exit_on_quit = "trap 'kill -9 $!; exit' QUIT; echo > ready; wait";
    let (server, _postmaster) = running(dir.path(), &format!("{shell}\n{exit_on_quit}")).await;
    let command = loop {
        let text = std::fs::read_to_string(server.data_dir.join("command")).unwrap_or_default();
        if text.ends_with('\n') {
            break text.trim().parse().expect("a process");
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    };
    let stopped =
        server.stop(StopMode::Immediate, None).await.expect("the server exits on SIGQUIT");
    assert_eq!(stopped.by, StoppedBy::Immediate);
    while is_alive(command) != Ok(false) {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// The server's directory may be moved at any time afterwards. Promise P1.
#[tokio::test]
async fn found_server_stays_tracked_after_directory_move() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let running = Process::start(&server, "postgres", "");
    assert!(server.postmaster_handle().await.is_ok_and(|found| found.is_some()));
    std::fs::rename(&server.data_dir, dir.path().join("moved")).expect("moved");
    assert_eq!(
        server.postmaster().presence().map(|found| found.postmaster),
        Ok(Some(running.pid()))
    );
}

/// `su` and `sudo` clear the environment, so their commands would keep running in a directory that
/// is being repopulated.
#[tokio::test]
async fn untagged_process_is_killed_with_its_group() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let mut program = Command::new("sh");
    program.args(["-c", "env -i sleep 60 & echo $! > child; wait"]).current_dir(dir.path());
    program.env(procfs::OPERATION_VARIABLE, dir.path()).env(procfs::RUN_ID, "1-1").process_group(0);
    let mut program = program.spawn().expect("the shell starts");
    let child = loop {
        let text = std::fs::read_to_string(dir.path().join("child")).unwrap_or_default();
        let name = std::fs::read_to_string(format!("/proc/{}/comm", text.trim()));
        if text.ends_with('\n') && name.is_ok_and(|name| name == "sleep\n") {
            break text.trim().parse().expect("a process");
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    };
    let child =
        ProcessHandle::open(child).expect("a pidfd can be opened").expect("the process is running");
    assert!(server.kill_orphaned_commands().await.is_ok());
    program.wait().expect("the process is our child");
    assert!(child.exited_within(Duration::from_secs(30)).await);
}

/// This test takes about five seconds.
mod slow {
    use super::*;

    /// The command did not exist yet when the stop started.
    #[tokio::test]
    async fn command_started_during_stop_is_killed_with_server() {
        let dir = tempfile::tempdir().expect("a directory");
        let traps = "trap 'sleep 60 & echo $! > command' QUIT";
        let (server, _postmaster) = running(dir.path(), traps).await;
        server.stop(StopMode::Immediate, None).await.expect("the server is killed");
        let text = std::fs::read_to_string(server.data_dir.join("command"))
            .expect("the command has started");
        let command = ProcessHandle::open(text.trim().parse().expect("a process"))
            .expect("the process can be looked up");
        if let Some(command) = command {
            assert!(command.exited_within(Duration::from_secs(20)).await);
        }
    }
}
