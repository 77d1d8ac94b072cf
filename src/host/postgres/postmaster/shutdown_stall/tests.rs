use super::*;
use crate::postgres::TOOL_TIMEOUT;
use crate::postgres::testing::{Process, control_data, server_with_row, with_programs};

const WALSENDER: &str = "postgres: demo: walsender boss 127.0.0.1(1) streaming 0/1";

fn handle(process: &Process) -> ProcessHandle {
    ProcessHandle::open(process.pid())
        .expect("a pidfd can be opened")
        .expect("the process is running")
}

#[test]
fn stall_is_detected_only_from_unchanged_progress() {
    let started = Instant::now();
    let at = |seconds| started + Duration::from_secs(seconds);
    let sender = |at: &str| vec![format!("postgres: demo: walsender boss 127.0.0.1(1) {at}")];
    let mut archiver = StallDetector::default();
    assert!(!archiver.has_timed_out(&[], at(0)));
    assert!(!archiver.has_timed_out(&[], at(2)));
    assert!(archiver.has_timed_out(&[], at(3)));
    let mut replica = StallDetector::default();
    assert!(!replica.has_timed_out(&sender("streaming 0/1"), at(0)));
    assert!(
        !replica.has_timed_out(&sender("streaming 0/2"), at(9)),
        "the walsender makes progress"
    );
    assert!(!replica.has_timed_out(&sender("streaming 0/2"), at(18)));
    assert!(replica.has_timed_out(&sender("streaming 0/2"), at(19)));
    let mut unknown_progress = StallDetector::default();
    assert!(!unknown_progress.has_timed_out(&sender("START_REPLICATION"), at(0)));
    assert!(!unknown_progress.has_timed_out(&sender("START_REPLICATION"), at(600)));
    let both = [sender("streaming 0/1"), sender("START_REPLICATION")].concat();
    assert!(!unknown_progress.has_timed_out(&both, at(700)));
    assert!(!unknown_progress.has_timed_out(&both, at(1300)), "one walsender may still catch up");
}

/// With `update_process_title` off, the title of a walsender that works never changes.
#[tokio::test]
async fn receiver_without_progress_in_title_is_not_stalled() {
    let dir = tempfile::tempdir().expect("a directory");
    let title = "postgres: demo: walsender boss 127.0.0.1(1)";
    let walsender = Process::start(&Server::example(dir.path()), title, "");
    let (mut receiver, started) = (Receiver::new(handle(&walsender)), Instant::now());
    assert!(!receiver.is_stalled(started));
    assert!(!receiver.is_stalled(started + RECEIVER_TIMEOUT * 2));
}

#[tokio::test]
async fn walsenders_of_stalled_clients_are_terminated() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let _checkpointer = Process::start(&server, "postgres: demo: checkpointer", "");
    let (receives, decodes) =
        (Process::start(&server, WALSENDER, ""), Process::start(&server, WALSENDER, ""));
    assert_eq!(server.walsenders().await, Ok(vec![WALSENDER.to_owned(); 2]));

    let long_ago =
        Instant::now().checked_sub(RECEIVER_TIMEOUT).expect("the uptime exceeds the timeout");
    let mut receiver = Receiver::new(handle(&receives));
    assert!(!receiver.is_stalled(long_ago));
    assert!(!receiver.is_stalled(long_ago + RECEIVER_TIMEOUT / 2));
    assert!(receiver.is_stalled(long_ago + RECEIVER_TIMEOUT));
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
        server.shuts_down_within(&postmaster, clients(), 2 * POLL_INTERVAL).await,
        "the postmaster has exited"
    );
    assert!(!server.shuts_down_within(&handle(&running), clients(), 2 * POLL_INTERVAL).await);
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
        let long_ago = Instant::now().checked_sub(RECEIVER_TIMEOUT);
        let mut receiver = Receiver::new(handle(&receives));
        assert!(!receiver.is_stalled(long_ago.expect("the uptime exceeds the timeout")));
        let clients = Clients { receivers: vec![receiver], ..Clients::default() };
        let (postmaster, client) = (handle(&running), handle(&receives));
        tokio::select! {
            _ = server.shuts_down_within(&postmaster, clients, limit) => false,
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
        !server.shuts_down_within(&handle(&running), Clients::default(), 2 * POLL_INTERVAL).await
    );
    assert!(started.elapsed() < TOOL_TIMEOUT);
}
