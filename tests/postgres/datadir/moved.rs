//! Tests that a running server is stopped even if its directory has moved, and that a failed
//! process scan is never treated as an absence of processes.
use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Command;

use rustix::process::{Resource, Rlimit, Signal as Unix, getrlimit, setrlimit};
use surus_host::postgres::Server;
use surus_host::postgres::conf::files::Signal;
use surus_host::postgres::postmaster::start::Ready;
use surus_host::postgres::postmaster::stop::StoppedBy;
use surus_host::postgres::process::pidfd::{PostmasterTracker, ProcessHandle};
use surus_pure::operation::StopMode;

use super::contents::Mount;
use crate::disk::{run, text};
use crate::harness::{Fixture, LONG, files, kill, no_sync, own};

/// Returns the PIDs of the running postmaster and its children.
fn server_pids(server: &Server) -> Vec<i32> {
    let found = server.postmaster().presence().expect("scan for processes");
    let all: Vec<i32> = found.postmaster.into_iter().chain(found.others).collect();
    assert!(all.len() >= 4, "{all:?}");
    all
}

fn alive(pids: &[i32]) -> Vec<i32> {
    let is_running = |pid: &i32| fs::read_link(format!("/proc/{pid}/cwd")).is_ok();
    pids.iter().copied().filter(is_running).collect()
}

fn move_data_dir(server: &Server) -> PathBuf {
    let to = server.data_dir.with_file_name("elsewhere");
    fs::rename(&server.data_dir, &to).expect("move the data directory");
    to
}

/// Asserts that the server counts as running until it is stopped, and that stopping it succeeds.
async fn assert_detected_and_stopped(server: &Server, running: &[i32]) {
    assert_eq!(
        server.postmaster().presence().expect("scan for processes").postmaster,
        Some(running[0])
    );
    assert_eq!(server.cannot_write().await, Ok(false), "a running server is treated as writable");
    let stopped = server.stop(StopMode::Fast, Some(LONG)).await.expect("the server stops");
    assert_eq!(stopped.by, StoppedBy::Fast);
    assert_eq!(alive(running), Vec::<i32>::new());
    assert_eq!(server.cannot_write().await, Ok(true));
    assert_eq!(server.postmaster().presence(), Ok(Default::default()));
}

#[tokio::test]
async fn server_with_moved_directory_is_stopped() {
    let Some(mut fixture) = Fixture::new() else { return };
    let server = fixture.primary("one").await;
    let running = server_pids(&server);
    assert_eq!(server.data_is_in_place(), Ok(true));
    move_data_dir(&server);
    assert_eq!(server.data_is_in_place(), Ok(false));
    assert_detected_and_stopped(&server, &running).await;
}

/// The primary's directory is replaced by another one, which even looks like a standby's.
#[tokio::test]
async fn server_with_replaced_directory_is_stopped() {
    let Some(mut fixture) = Fixture::new() else { return };
    let server = fixture.primary("one").await;
    let running = server_pids(&server);
    move_data_dir(&server);
    fs::create_dir(&server.data_dir).expect("made");
    fs::write(server.data_dir.join("standby.signal"), "").expect("made");
    fs::create_dir(server.data_dir.join("global")).expect("made");
    fs::write(server.data_dir.join("global/pg_control"), "").expect("made");
    assert_eq!(server.data_is_in_place(), Ok(false), "the path now refers to another directory");
    assert_detected_and_stopped(&server, &running).await;
}

/// The children of a dead postmaster are still found by its working directory.
#[tokio::test]
async fn orphans_in_moved_directory_are_killed() {
    let Some(mut fixture) = Fixture::new() else { return };
    let server = fixture.primary("one").await;
    let running = server_pids(&server);
    move_data_dir(&server);
    running[1..].iter().for_each(|pid| kill(*pid, Unix::STOP));
    kill(running[0], Unix::KILL);
    while !alive(&running[..1]).is_empty() {
        tokio::task::yield_now().await;
    }
    assert_eq!(
        server.cannot_write().await,
        Ok(false),
        "the postmaster's children are still running"
    );
    server.stop(StopMode::Fast, Some(LONG)).await.expect("the orphans are killed");
    assert_eq!(alive(&running), Vec::<i32>::new());
}

/// The restarted daemon finds the postmaster through its state file.
#[tokio::test]
async fn restarted_daemon_finds_server_with_moved_directory() {
    let Some(mut fixture) = Fixture::new() else { return };
    let mut server = fixture.server("one");
    let home = tempfile::tempdir().expect("a directory");
    server.held = PostmasterTracker::with_state_dir(home.path());
    let password = server.connection.password.clone();
    let options = ["--auth=scram-sha-256".to_owned(), no_sync()];
    server.initdb(&options, "boss", password.as_ref()).await.expect("initdb");
    server.start(&files(&server, None), LONG, Ready::ReadWrite).await.expect("start");
    let running = server_pids(&server);
    move_data_dir(&server);
    server.held = PostmasterTracker::with_state_dir(home.path());
    assert_detected_and_stopped(&server, &running).await;
}

#[tokio::test]
async fn server_is_stopped_after_lazy_unmount() {
    let Some(mut fixture) = Fixture::new() else { return };
    let server = fixture.server("one");
    let Some(_mount) = Mount::tmpfs(&server.data_dir) else { return };
    own(&server, &server.data_dir);
    let password = server.connection.password.clone();
    let options = ["--auth=scram-sha-256".to_owned(), no_sync()];
    server.initdb(&options, "boss", password.as_ref()).await.expect("initdb");
    server.start(&files(&server, None), LONG, Ready::ReadWrite).await.expect("start");
    let running = server_pids(&server);
    run("umount", &["-l", text(&server.data_dir)]).expect("detach the file system");
    assert_detected_and_stopped(&server, &running).await;
}

/// Opens files until only `left` file descriptors remain available, and returns them.
fn exhaust_descriptors(left: usize) -> Vec<File> {
    let limit = getrlimit(Resource::Nofile);
    let low = Rlimit { current: Some(256), maximum: limit.maximum };
    setrlimit(Resource::Nofile, low).expect("lowered");
    let mut taken = Vec::new();
    while let Ok(file) = File::open("/dev/null") {
        taken.push(file);
    }
    taken.truncate(taken.len() - left);
    taken
}

/// Either the whole scan or one process's check fails. Neither means that no server is running.
#[tokio::test]
async fn server_is_not_treated_as_stopped_without_file_descriptors() {
    let Some(mut fixture) = Fixture::new() else { return };
    let server = fixture.primary("one").await;
    let running = server_pids(&server);
    let mut untracked = server.clone();
    untracked.held = PostmasterTracker::default();
    for left in 0..3 {
        let taken = exhaust_descriptors(left);
        for server in [&server, &untracked] {
            let observed = server.postmaster().presence();
            let none_found = observed.as_ref().is_ok_and(|observed| observed.postmaster.is_none());
            assert!(!none_found, "{left} left: {observed:?}");
            assert_ne!(server.cannot_write().await, Ok(true), "{left} left");
            let held = server.postmaster_handle().await;
            assert!(!matches!(held, Ok(None)), "{left} left");
        }
        drop(taken);
    }
    let restarted = Server { held: PostmasterTracker::default(), ..server.clone() };
    let taken = exhaust_descriptors(0);
    assert!(
        ProcessHandle::open(running[0]).is_err(),
        "no pidfd can be opened, although the postmaster is running"
    );
    let stop_attempt = restarted.stop(StopMode::Fast, Some(LONG));
    let ended = tokio::time::timeout(std::time::Duration::from_millis(500), stop_attempt).await;
    assert!(ended.is_err(), "the stop retries the scan: {ended:?}");
    drop(taken);
    let taken = exhaust_descriptors(1);
    let stopping = server.stop(StopMode::Fast, Some(LONG));
    let freed = async {
        while !alive(&running[..1]).is_empty() {
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        }
        drop(taken);
    };
    let (stopped, ()) = tokio::join!(stopping, freed);
    assert_eq!(stopped.expect("the stop continued").by, StoppedBy::Fast);
    assert_eq!(alive(&running), Vec::<i32>::new());
}

/// As in PostgreSQL, a lock file with a reused PID does not block a start. That process survives.
#[tokio::test]
async fn lock_file_with_reused_pid_does_not_block_start() {
    let Some(mut fixture) = Fixture::new() else { return };
    let server = fixture.primary("one").await;
    server.stop(StopMode::Fast, None).await.expect("stop");
    let mut other = Command::new("sleep").arg("600").spawn().expect("start an unrelated process");
    let lock =
        |pid: u32| format!("{pid}\n{}\n1\n{}\n", server.data_dir.display(), server.connection.port);
    fs::write(server.data_dir.join("postmaster.pid"), lock(other.id())).expect("written");
    let home = server.state_dir.join("home");
    fs::create_dir(&home).expect("made");
    fs::write(home.join("postmaster.held"), format!("{} 1 x", other.id())).expect("written");
    let server = Server { held: PostmasterTracker::with_state_dir(&home), ..server };
    assert_eq!(server.postmaster().presence(), Ok(Default::default()));
    server.stop(StopMode::Fast, None).await.expect("there is nothing to stop");
    server.start(&files(&server, None), LONG, Ready::ReadWrite).await.expect("start");
    assert_eq!(
        other.try_wait().expect("poll the child process"),
        None,
        "the unrelated process was not killed"
    );
    other.kill().expect("ended");
    other.wait().expect("reaped");
    server.stop(StopMode::Fast, None).await.expect("stop");
}

/// Recovery may finish any time after the promotion request, even if the daemon has since exited.
#[tokio::test]
async fn standby_with_requested_promotion_is_treated_as_writable() {
    let Some(mut fixture) = Fixture::new() else { return };
    let mut server = fixture.server("one");
    server.held = PostmasterTracker::with_state_dir(&server.state_dir);
    server.initdb(&[no_sync()], "boss", None).await.expect("initdb");
    let mut standby = files(&server, None);
    standby.signal = Signal::Standby;
    let pid = server.start(&standby, LONG, Ready::Accepting).await.expect("start");
    assert_eq!(server.cannot_write().await, Ok(true));
    server.held.record_promotion(pid).expect("noted");
    let restarted =
        Server { held: PostmasterTracker::with_state_dir(&server.state_dir), ..server.clone() };
    for server in [&server, &restarted] {
        assert_eq!(server.cannot_write().await, Ok(false));
    }
    server.stop(StopMode::Fast, Some(LONG)).await.expect("stop");
    assert_eq!(restarted.cannot_write().await, Ok(true));
}
