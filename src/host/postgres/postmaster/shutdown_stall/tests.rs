use std::time::Instant;

use super::*;
use crate::postgres::TOOL_TIMEOUT;
use crate::postgres::testing::{Process, with_programs};

fn handle(process: &Process) -> ProcessHandle {
    ProcessHandle::open(process.pid())
        .expect("a pidfd can be opened")
        .expect("the process is running")
}

/// Returns the work that a shutdown has done, or `None` if its transfers have stalled.
fn record(
    watch: &mut Watch,
    (server, state): (&Server, &str),
    awaited: Transfers,
    seconds: u64,
) -> Option<u64> {
    let control = Control { state: state.into(), ..Control::default() };
    let activity = Activity::of(server, &control).expect("the processes can be inspected");
    watch.record(activity, control.clean().then_some(awaited), seconds * 1000).ok()?.work
}

#[test]
fn stall_is_detected_only_from_unchanged_progress() {
    let stalls_at = |states: &[(&str, u64)]| {
        let mut watch = Watch::new();
        let stall = states.iter().find(|(state, seconds)| {
            let mut activity = Activity::default();
            activity.walsenders = state.split_terminator(',').map(|it| format!("a {it}")).collect();
            watch.record(activity, Some(Transfers::default()), seconds * 1000).is_err()
        });
        stall.map(|(_, seconds)| *seconds)
    };
    assert_eq!(stalls_at(&[("", 0), ("", 2), ("", 3)]), Some(3));
    let (first, second) = ("streaming 0/1", "streaming 0/2");
    assert_eq!(stalls_at(&[(first, 0), (second, 9), (second, 18), (second, 19)]), Some(19));
    let both = "streaming 0/1,START_REPLICATION";
    assert_eq!(stalls_at(&[(both, 0), (both, 600)]), None, "one walsender may still catch up");
}

/// Promise P9.
#[test]
fn writes_of_checkpointer_and_exits_of_backends_are_progress() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let script = "until test -e go; do :; done; printf %9000s; echo > written";
    let _checkpointer = Process::start(&server, "postgres: demo: checkpointer", script);
    let backend = || Process::start(&server, "postgres: demo: boss db [local] idle", "");
    let (first, second, mut watch) = (backend(), backend(), Watch::new());
    let mut work = || record(&mut watch, (&server, "in production"), Transfers::default(), 0);
    assert_eq!([work(), work()], [Some(1); 2]);
    drop(first);
    assert_eq!(work(), Some(2));
    let rejected = backend();
    work();
    drop(rejected);
    assert_eq!(work(), Some(2), "a rejected login is no progress");
    std::fs::write(server.data_dir.join("go"), "").expect("written");
    while !server.data_dir.join("written").exists() {
        std::thread::sleep(Duration::from_millis(5));
    }
    assert_eq!(work(), Some(3));
    let lock = format!("{}\n{}\n7\n2\n\n\n\nready\n", i32::MAX, server.data_dir.display());
    std::fs::write(server.data_dir.join("postmaster.pid"), lock).expect("written");
    drop(second);
    assert_eq!(work(), Some(3), "the postmaster has not begun to shut down");
}

/// Promise P9.
#[test]
fn working_archiver_extends_shutdown_only_if_it_is_awaited() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let ready = server.data_dir.join("pg_wal/archive_status/1.ready");
    for (archiving, expected) in
        [(true, [Some(1), Some(2), Some(2)]), (false, [Some(1), Some(1), None])]
    {
        let (mut watch, awaited) = (Watch::new(), Transfers { streaming: true, archiving });
        let mut work = |seconds| record(&mut watch, (&server, "shut down"), awaited, seconds);
        std::fs::write(&ready, "").expect("written");
        let first = work(0);
        std::fs::remove_file(&ready).expect("removed");
        assert_eq!([first, work(2), work(20)], expected);
    }
}

/// Otherwise the server would run alongside the next leader while Surus waits for its control file.
#[tokio::test]
async fn hung_disk_does_not_extend_shutdown_timeout() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = with_programs(dir.path(), &[("pg_controldata", "exec sleep 60")]);
    let running = Process::start(&server, "postgres", "");
    let started = Instant::now();
    assert!(
        server
            .await_shutdown(&handle(&running), Walsenders::default(), (POLL_INTERVAL, &()))
            .await
            .is_err()
    );
    assert!(started.elapsed() < TOOL_TIMEOUT);
}
