use super::*;
use crate::postgres::TOOL_TIMEOUT;
use crate::postgres::testing::{Process, answering, control_data, with_programs};

const WALSENDER: &str = "postgres: demo: walsender boss 127.0.0.1(1) streaming 0/1";

fn hold(process: &Process) -> Hold {
    Hold::open(process.pid()).expect("a pidfd can be opened").expect("the process is running")
}

#[test]
fn stall_is_detected_only_from_unchanged_progress() {
    let begun = Instant::now();
    let at = |seconds| begun + Duration::from_secs(seconds);
    let sender = |at: &str| vec![format!("postgres: demo: walsender boss 127.0.0.1(1) {at}")];
    let mut archiver = Standstill::default();
    assert!(!archiver.is_over(&[], at(0)));
    assert!(!archiver.is_over(&[], at(2)));
    assert!(archiver.is_over(&[], at(3)));
    let mut replica = Standstill::default();
    assert!(!replica.is_over(&sender("streaming 0/1"), at(0)));
    assert!(!replica.is_over(&sender("streaming 0/2"), at(9)), "the walsender makes progress");
    assert!(!replica.is_over(&sender("streaming 0/2"), at(18)));
    assert!(replica.is_over(&sender("streaming 0/2"), at(19)));
    let mut unseen = Standstill::default();
    assert!(!unseen.is_over(&sender("START_REPLICATION"), at(0)));
    assert!(!unseen.is_over(&sender("START_REPLICATION"), at(600)));
    let both = [sender("streaming 0/1"), sender("START_REPLICATION")].concat();
    assert!(!unseen.is_over(&both, at(700)));
    assert!(!unseen.is_over(&both, at(1300)), "one walsender may still catch up");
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
        Instant::now().checked_sub(RECEIVER_MAX).expect("the uptime exceeds the timeout");
    let mut receiver = Receiver::new(hold(&receives));
    assert!(!receiver.stands_still(long_ago));
    assert!(!receiver.stands_still(long_ago + RECEIVER_MAX / 2));
    assert!(receiver.stands_still(long_ago + RECEIVER_MAX));
    let (logical, receivers) = (vec![hold(&decodes)], vec![receiver]);
    let mut clients = Clients { logical, receivers, ..Clients::default() };
    let held = hold(&receives);
    clients.end_receivers();
    assert!(held.ended_within(Duration::from_secs(30)).await);
    clients.end_receivers();
    assert!(!clients.logical[0].is_ended(), "logical walsenders are terminated separately");
    end_all(&mut clients.logical);
    clients.logical[0].ended().await;
    end_all(&mut clients.logical);
    assert!(clients.logical.is_empty());
}

/// A PID that PostgreSQL reported may have been reused by the time it is signaled.
#[tokio::test]
async fn only_walsenders_of_this_server_are_tracked() {
    let dir = tempfile::tempdir().expect("a directory");
    let walsender = Process::start(&Server::example(dir.path()), WALSENDER, "");
    let pid = walsender.pid().to_string();
    let connection = answering(move |_| vec![pid.clone()]).await;
    let session = Session::open(&connection, "test").await.expect("the login succeeds");
    let parent = Hold::open(std::process::id().cast_signed()).expect("a pidfd can be opened");
    let found = walsenders_of(&session, LOGICAL, &parent.expect("the process is running")).await;
    assert_eq!(found.len(), 1);
    let found = walsenders_of(&session, LOGICAL, &hold(&walsender)).await;
    assert!(found.is_empty(), "the process is not a child of that postmaster");
}

/// Clients get a few seconds to receive the remaining WAL.
#[tokio::test]
async fn clients_are_not_terminated_at_start_of_shutdown() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let postmaster = hold(&Process::start(&server, "postgres", ""));
    let running = Process::start(&server, "postgres", "");
    let mut decodes = Process::start(&server, WALSENDER, "");
    let clients = || Clients { logical: vec![hold(&decodes)], ..Clients::default() };
    assert!(
        server.shuts_down_within(&postmaster, clients(), 2 * STEP).await,
        "the postmaster has exited"
    );
    assert!(!server.shuts_down_within(&hold(&running), clients(), 2 * STEP).await);
    assert!(decodes.runs());
}

/// The client has everything except the last record, which it receives once the checkpoint is
/// written.
#[tokio::test]
async fn clients_are_not_terminated_during_shutdown_checkpoint() {
    let dir = tempfile::tempdir().expect("a directory");
    let is_ended = async |state: &str, limit: Duration| {
        let script = control_data(state);
        let server = with_programs(dir.path(), &[("pg_controldata", script.as_str())]);
        let running = Process::start(&server, "postgres", "");
        let receives = Process::start(&server, WALSENDER, "");
        let long_ago = Instant::now().checked_sub(RECEIVER_MAX);
        let mut receiver = Receiver::new(hold(&receives));
        assert!(!receiver.stands_still(long_ago.expect("the uptime exceeds the timeout")));
        let clients = Clients { receivers: vec![receiver], ..Clients::default() };
        let (postmaster, client) = (hold(&running), hold(&receives));
        tokio::select! {
            _ = server.shuts_down_within(&postmaster, clients, limit) => false,
            () = client.ended() => true,
        }
    };
    assert!(is_ended("in production", Duration::from_secs(30)).await);
    assert!(!is_ended("shutting down", 3 * STEP).await);
}

/// Otherwise the server would keep running concurrently with the next leader while Surus waits for
/// its control file.
#[tokio::test]
async fn hung_disk_does_not_extend_shutdown_timeout() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = with_programs(dir.path(), &[("pg_controldata", "exec sleep 60")]);
    let running = Process::start(&server, "postgres", "");
    let begun = Instant::now();
    assert!(!server.shuts_down_within(&hold(&running), Clients::default(), 2 * STEP).await);
    assert!(begun.elapsed() < TOOL_TIMEOUT);
}
