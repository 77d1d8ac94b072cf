use super::*;
use crate::postgres::TOOL_TIMEOUT;
use crate::postgres::testing::{Process, control_data, server_with_row, with_programs};

const WALSENDER: &str = "postgres: demo: walsender boss 127.0.0.1(1) streaming 0/1";

fn handle(process: &Process) -> ProcessHandle {
    ProcessHandle::open(process.pid())
        .expect("a pidfd can be opened")
        .expect("the process is running")
}

const RECEIVER_MS: Millis = RECEIVER_TIMEOUT.as_millis() as Millis;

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
        let mut watch = Watch::new(Clients::default());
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
    let (first, second, mut watch) = (backend(), backend(), Watch::new(Clients::default()));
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
        let (mut watch, awaited) =
            (Watch::new(Clients::default()), Transfers { streaming: true, archiving });
        let mut work = |seconds| record(&mut watch, (&server, "shut down"), awaited, seconds);
        std::fs::write(&ready, "").expect("written");
        let first = work(0);
        std::fs::remove_file(&ready).expect("removed");
        assert_eq!([first, work(2), work(20)], expected);
    }
}

/// With `update_process_title` off, the title of a walsender that works never changes.
#[tokio::test]
async fn receiver_without_progress_in_title_is_not_stalled() {
    let dir = tempfile::tempdir().expect("a directory");
    let title = "postgres: demo: walsender boss 127.0.0.1(1)";
    let walsender = Process::start(&Server::example(dir.path()), title, "");
    let (mut receiver, started) = (Receiver::new(handle(&walsender)), clock::now());
    assert!(!receiver.is_stalled(started));
    assert!(!receiver.is_stalled(started + RECEIVER_MS * 2));
}

#[tokio::test]
async fn walsenders_of_stalled_clients_are_terminated() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let _checkpointer = Process::start(&server, "postgres: demo: checkpointer", "");
    let (receives, decodes) =
        (Process::start(&server, WALSENDER, ""), Process::start(&server, WALSENDER, ""));
    let found = Activity::of(&server, &Control::default()).map(|it| it.walsenders);
    assert_eq!(found, Ok(vec![WALSENDER.to_owned(); 2]));

    let long_ago = clock::now() - RECEIVER_MS;
    let mut receiver = Receiver::new(handle(&receives));
    assert!(!receiver.is_stalled(long_ago));
    assert!(!receiver.is_stalled(long_ago + RECEIVER_MS / 2));
    assert!(receiver.is_stalled(long_ago + RECEIVER_MS));
    let (logical, receivers) = (vec![handle(&decodes)], vec![receiver]);
    let mut clients = Clients { logical, receivers, ..Clients::default() };
    let held = handle(&receives);
    clients.terminate_stalled_receivers();
    assert!(held.exited_within(Duration::from_secs(30)).await);
    clients.terminate_stalled_receivers();
    assert!(!clients.logical[0].has_exited(), "logical walsenders are terminated separately");
    terminate_all(&mut clients.logical);
    clients.logical[0].exited().await;
    terminate_all(&mut clients.logical);
    assert!(clients.logical.is_empty());
}

/// A PID that PostgreSQL reported may have been reused by the time it is signaled.
#[tokio::test]
async fn only_walsenders_of_this_server_are_tracked() {
    let dir = tempfile::tempdir().expect("a directory");
    let walsender = Process::start(&Server::example(dir.path()), WALSENDER, "");
    let pid = walsender.pid().to_string();
    let connection = server_with_row(move |_| vec![pid.clone()]).await;
    let session = Session::open(&connection, "test").await.expect("the login succeeds");
    let parent =
        ProcessHandle::open(std::process::id().cast_signed()).expect("a pidfd can be opened");
    let found =
        walsenders_of(&session, LOGICAL_WALSENDERS_QUERY, &parent.expect("the process is running"))
            .await;
    assert_eq!(found.len(), 1);
    let found = walsenders_of(&session, LOGICAL_WALSENDERS_QUERY, &handle(&walsender)).await;
    assert!(found.is_empty(), "the process is not a child of that postmaster");
}

/// Clients get a few seconds to receive the remaining WAL.
#[tokio::test]
async fn clients_are_not_terminated_at_start_of_shutdown() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let postmaster = handle(&Process::start(&server, "postgres", ""));
    let running = Process::start(&server, "postgres", "");
    let mut decodes = Process::start(&server, WALSENDER, "");
    let clients = || Clients { logical: vec![handle(&decodes)], ..Clients::default() };
    assert!(
        server.await_shutdown(&postmaster, clients(), (POLL_INTERVAL, &())).await.is_ok(),
        "the postmaster has exited"
    );
    assert!(
        server.await_shutdown(&handle(&running), clients(), (POLL_INTERVAL, &())).await.is_err()
    );
    assert!(decodes.is_running());
}

/// The client has everything except the last record, which it receives after the checkpoint.
#[tokio::test]
async fn clients_are_not_terminated_during_shutdown_checkpoint() {
    let dir = tempfile::tempdir().expect("a directory");
    let is_terminated = async |state: &str, limit: Duration| {
        let script = control_data(state);
        let server = with_programs(dir.path(), &[("pg_controldata", script.as_str())]);
        let running = Process::start(&server, "postgres", "");
        let receives = Process::start(&server, WALSENDER, "");
        let mut receiver = Receiver::new(handle(&receives));
        assert!(!receiver.is_stalled(clock::now() - RECEIVER_MS));
        let clients = Clients { receivers: vec![receiver], ..Clients::default() };
        let (postmaster, client) = (handle(&running), handle(&receives));
        tokio::select! {
            _ = server.await_shutdown(&postmaster, clients, (limit, &())) => false,
            () = client.exited() => true,
        }
    };
    assert!(is_terminated("in production", Duration::from_secs(30)).await);
    assert!(!is_terminated("shutting down", 3 * POLL_INTERVAL).await);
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
            .await_shutdown(&handle(&running), Clients::default(), (POLL_INTERVAL, &()))
            .await
            .is_err()
    );
    assert!(started.elapsed() < TOOL_TIMEOUT);
}
