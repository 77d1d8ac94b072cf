use std::sync::Mutex;

use super::*;
use crate::postgres::testing::Process;
use crate::postgres::{Connection, Server};

fn handle(pid: i32) -> Arc<ProcessHandle> {
    Arc::new(
        ProcessHandle::open(pid).expect("a pidfd can be opened").expect("the process is running"),
    )
}

/// The next run of the daemon tracks the same postmaster and never mistakes another process for it.
#[tokio::test]
async fn postmaster_is_remembered_across_restarts_until_it_exits() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let restarted = || PostmasterTracker::with_state_dir(dir.path());
    let held = restarted();
    let postmaster = Process::start(&server, "postgres", "");
    let mut other = std::process::Command::new("sleep").arg("60").spawn().expect("sleep starts");
    let (pid, unrelated) = (postmaster.pid(), other.id().cast_signed());
    held.set(handle(unrelated));
    assert_eq!(restarted().recorded_pid(), Ok(None), "the process is not PostgreSQL");
    held.set(handle(pid));
    assert_eq!(restarted().recorded_pid(), Ok(Some(pid)));
    assert_eq!(held.dir(), DirId::of(&server.data_dir).ok());

    assert_eq!(restarted().is_promoted(pid), Ok(false));
    held.record_promotion(pid).expect("noted");
    let promoted = [pid, unrelated].map(|pid| restarted().is_promoted(pid));
    assert_eq!(promoted, [Ok(true), Ok(false)]);
    other.kill().and_then(|()| other.wait()).expect("sleep exits");

    held.forget_exited();
    let last = held.alive().expect("the postmaster is running and tracked");
    last.signal(Signal::KILL).expect("the postmaster can be killed");
    last.exited().await;
    assert_eq!((held.alive().is_none(), restarted().recorded_pid()), (true, Ok(None)), "a zombie");
    assert!(held.dir().is_some(), "its children may remain in the directory");
    held.forget_exited();
    assert_eq!(held.dir(), None);
}

#[tokio::test]
async fn changed_resolves_only_when_postmaster_changes() {
    let (held, own) = (PostmasterTracker::default(), handle(std::process::id().cast_signed()));
    let changed = |limit| tokio::time::timeout(limit, held.changed());
    assert!(changed(Duration::from_millis(50)).await.is_err());
    let sets = async { held.set(own) };
    let (noticed, ()) = tokio::join!(changed(Duration::from_secs(10)), sets);
    assert!(noticed.is_ok());
}

/// A thread cannot be canceled, so it could keep clearing the next base backup's directory.
#[tokio::test]
async fn canceled_modification_finishes_before_next_starts() {
    let (held, done) = (PostmasterTracker::default(), Arc::new(Mutex::new(Vec::new())));
    let record = |what: &'static str| {
        let done = done.clone();
        move || done.lock().expect("not poisoned").push(what)
    };
    let (end, ended) = std::sync::mpsc::channel::<()>();
    let first = record("first");
    let slow = held.changing(move || {
        ended.recv().expect("the signal to finish arrives");
        first();
    });
    let cancelled = tokio::time::timeout(Duration::from_millis(20), slow).await;
    assert!(cancelled.is_err());
    let ends = async {
        tokio::time::sleep(Duration::from_millis(100)).await;
        end.send(()).expect("the first thread is still waiting");
    };
    let (second, ()) = tokio::join!(held.changing(record("second")), ends);
    second.expect("the second call finishes");
    assert_eq!(*done.lock().expect("not poisoned"), ["first", "second"]);
}

/// Periodic maintenance and operations write the configuration files concurrently.
#[test]
fn earlier_conf_generation_is_obsolete() {
    let held = PostmasterTracker::default();
    let (first, second) = (held.next_conf_generation(), held.next_conf_generation());
    assert!(!held.has_newer_conf(first));
    held.record_conf_generation(second);
    held.record_conf_generation(first);
    assert!(held.has_newer_conf(first) && !held.has_newer_conf(second));
    assert!(!held.has_newer_conf(0), "files without a generation are never obsolete");
}

/// Otherwise the next run of the daemon would mistake the new primary for a standby and disarm its
/// guard. Promise P1.
#[tokio::test]
async fn promotion_is_not_requested_unless_recorded() {
    let dir = tempfile::tempdir().expect("a directory");
    let connection = Connection { host: "127.0.0.1".into(), port: 1, ..Connection::default() };
    let held = PostmasterTracker::with_state_dir(&dir.path().join("absent"));
    let server = Server { connection, held, ..Server::example(dir.path()) };
    let mut running = std::process::Command::new("sleep").arg("60").spawn().expect("sleep starts");
    server.held.set(handle(running.id().cast_signed()));
    let refused = server
        .promote(None, Duration::from_secs(30))
        .await
        .expect_err("the promotion cannot be recorded");
    let is_running = running.try_wait().is_ok_and(|ended| ended.is_none());
    running.kill().and_then(|()| running.wait()).expect("sleep exits");
    assert!(refused.says("could not write"), "{refused}");
    assert!(is_running && !server.data_dir.join("promote").exists());
}
