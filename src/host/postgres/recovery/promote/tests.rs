use std::path::Path;

use tokio::io::AsyncReadExt;

use super::*;
use crate::postgres::Connection;
use crate::postgres::conf::files::{self, ConfFiles};
use crate::postgres::testing::{listening, server_with_row};

/// A checkpoint on a busy server takes minutes.
#[tokio::test]
async fn checkpoint_has_no_statement_timeout() {
    let dir = tempfile::tempdir().expect("a directory");
    let (listener, connection) = listening().await;
    let server = Server { connection, ..Server::example(dir.path()) };
    let login = async {
        let (mut client, _) = listener.accept().await.expect("a client");
        let mut packet = [0; 4096];
        let length = client.read(&mut packet).await.expect("the client sends a startup packet");
        String::from_utf8_lossy(&packet[..length]).into_owned()
    };
    let login = tokio::select! {
        login = login => login,
        done = server.checkpoint() => panic!("{done:?}"),
    };
    assert!(login.contains("-c statement_timeout=0"), "{login}");
}

/// Every node that is rewound needs a checkpoint on the leader's timeline, and the leader may be
/// fully loaded.
#[tokio::test]
async fn checkpoint_is_skipped_if_timeline_has_one() {
    let dir = tempfile::tempdir().expect("a directory");
    let (sender, receiver) = std::sync::mpsc::channel();
    let connection = server_with_row(move |query| {
        sender.send(query.contains("CHECKPOINT")).ok();
        vec![String::from("2")]
    });
    let server = Server { connection: connection.await, ..Server::example(dir.path()) };
    let is_requested = async |timeline| {
        server.checkpoint_on(timeline).await.expect("the server responds");
        receiver.try_iter().any(|is_checkpoint| is_checkpoint)
    };
    assert!(!is_requested(2).await && is_requested(3).await);
}

/// Returns a server that responds to no query and whose process exits on the promotion signal.
fn server_that_exits_on_promotion(dir: &Path) -> (Server, std::process::Child) {
    let connection = Connection { host: "127.0.0.1".into(), port: 1, ..Connection::default() };
    let server = Server { connection, ..Server::example(dir) };
    let running = std::process::Command::new("sleep").arg("60").spawn().expect("sleep starts");
    let handle = ProcessHandle::open(running.id().cast_signed()).expect("a pidfd can be opened");
    server.held.set(Arc::new(handle.expect("the process is running")));
    (server, running)
}

/// The thread of a canceled promotion keeps running briefly. Its file would promote the next
/// server, which follows another leader. Promise P1.
#[tokio::test]
async fn promote_file_is_written_under_the_data_lock() {
    let dir = tempfile::tempdir().expect("a directory");
    let (server, mut running) = server_that_exits_on_promotion(dir.path());
    let file = server.data_dir.join("promote");
    let promote_file = file.clone();
    let earlier = server.held.changing(move || {
        std::thread::sleep(Duration::from_millis(300));
        promote_file.exists()
    });
    let (exists, promoted) = tokio::join!(earlier, server.promote(None, Duration::from_secs(30)));
    running.wait().expect("the signal has terminated the process");
    assert_eq!((exists, file.exists()), (Ok(false), true));
    assert!(promoted.is_err_and(|why| why.says("exited during promotion")));
}

/// Otherwise every member would try to promote on a full disk without reporting the cause.
#[tokio::test]
async fn crash_during_promotion_reports_the_cause() {
    let dir = tempfile::tempdir().expect("a directory");
    let (server, mut running) = server_that_exits_on_promotion(dir.path());
    let (log, before) = (server.log().log_path(), "FATAL:  of before\n");
    std::fs::write(&log, before).expect("written");
    // Every promotion of a streaming standby logs this first.
    let begins = "FATAL:  terminating walreceiver process due to administrator command\n";
    let dies = server.held.changing(move || {
        std::thread::sleep(Duration::from_millis(300));
        std::fs::write(&log, format!("{before}{begins}PANIC:  no room\nLOG:  it ended\n"))
    });
    let (written, promoted) = tokio::join!(dies, server.promote(None, Duration::from_secs(30)));
    running.wait().expect("the signal has terminated the process");
    written.expect("the thread finishes").expect("written");
    let message = promoted.expect_err("the server exited").to_string();
    let expected = "PostgreSQL exited during promotion: PANIC:  no room";
    assert_eq!(message, format!("{expected}; see {}", server.log().log_path().display()));
}

/// Periodic maintenance may reload a server just as it starts, which would make the start fail.
#[tokio::test]
async fn reload_does_not_kill_starting_server() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let mut starting = std::process::Command::new("sleep").arg("60").spawn().expect("sleep starts");
    let held = ProcessHandle::open(starting.id().cast_signed()).expect("a pidfd can be opened");
    let held = Arc::new(held.expect("the process is running"));
    server.held.set(held.clone());
    let reloading = tokio::time::timeout(Duration::from_millis(200), server.reload()).await;
    let given_up = await_handler(&held, POLL_INTERVAL).await.expect_err("the wait times out");
    assert!(given_up.says("is still starting"), "{given_up}");
    let is_running = starting.try_wait().is_ok_and(|ended| ended.is_none());
    starting.kill().and_then(|()| starting.wait()).expect("sleep exits");
    assert!(is_running && reloading.is_err(), "{reloading:?}");
}

/// The caller's facts may predate a promotion, and the next start would make the primary a standby.
#[tokio::test]
async fn reload_leaves_signal_files_unchanged() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let (pg_hba, signal) = (Some(String::from("rules")), files::Signal::Standby);
    let files = ConfFiles { pg_hba, signal, ..ConfFiles::default() };
    server.reload_with(&files).await.expect_err("no server is running");
    let exists = |name: &str| server.data_dir.join(name).exists();
    assert_eq!(["pg_hba.conf", "standby.signal"].map(exists), [true, false]);
}
