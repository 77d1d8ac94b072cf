//! Tests `host::postgres` against a real PostgreSQL. If PostgreSQL is not installed, the tests
//! print a notice and pass, unless SURUS_REQUIRE_POSTGRES is set.
#[path = "../common/contract.rs"]
mod contract;
mod datadir;
#[path = "../common/disk.rs"]
mod disk;
#[path = "../common/failing_disk.rs"]
mod failing_disk;
mod former_archive;
mod generate;
mod guard_arming;
mod guard_restart;
mod hanging_commands;
mod harness;
mod hba_rules;
mod lifecycle;
mod login;
#[path = "../common/namespaces.rs"]
mod namespaces;
mod node;
mod operations;
#[path = "../common/ports.rs"]
mod ports;
mod provision;
mod query;
mod server;
mod settings;
mod shutdown;
mod slot_copies;
mod slow_start;
mod sync;

use std::time::Duration;

use rustix::process::{Pid, Signal as Unix};
use surus::host::postgres::client::probe::until_answered;
use surus::host::postgres::postmaster::start::Ready;

use harness::*;

/// Not a test: the helper process that the next test kills. It starts the server specified by its
/// environment variables.
#[tokio::test]
async fn daemon_that_is_killed() {
    let Some(home) = std::env::var_os("DAEMON_DIR") else { return };
    let mut place = Place::new().expect("PostgreSQL is installed");
    let port = std::env::var("DAEMON_PORT").expect("told").parse().expect("a port");
    let mut server = place.server("daemon");
    server.connection.port = port;
    server.state_dir = home.into();
    server.data_dir = server.state_dir.join("data");
    let begun = server.start(&files(&server, None), LONG, Ready::ReadWrite).await;
    std::fs::write(server.state_dir.join("told"), format!("{begun:?}\n")).expect("write");
    tokio::time::sleep(LONG).await;
}

#[tokio::test]
async fn postgres_outlives_its_daemon() {
    let Some(mut place) = Place::new() else { return };
    let server = place.server("one");
    let password = server.connection.password.clone();
    server.initdb(&[no_sync()], "boss", password.as_ref()).await.expect("initdb");
    let mut daemon = std::process::Command::new(
        std::env::current_exe().expect("the test executable has a path"),
    )
    .args(["--exact", "daemon_that_is_killed"])
    .env("DAEMON_DIR", &server.state_dir)
    .env("DAEMON_PORT", server.connection.port.to_string())
    .env("TMPDIR", place.dir.path())
    .stdout(std::process::Stdio::null())
    .spawn()
    .expect("started");
    let told = server.state_dir.join("told");
    let is_told = async {
        while !std::fs::read_to_string(&told).is_ok_and(|text| text.ends_with('\n')) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(LONG, is_told).await.ok();
    daemon.kill().expect("killed");
    daemon.wait().expect("reaped");
    let told = std::fs::read_to_string(told).expect("told");
    assert!(told.starts_with("Ok("), "{told}");
    assert_eq!(
        server.kill_leftovers().await,
        Ok(0),
        "PostgreSQL is not treated as an orphaned process"
    );
    let found = server.inspect().await.expect("look");
    let pid = found.postmaster.expect("the postmaster is still running");
    assert!(found.started_by_us && told.contains(&pid.to_string()));
    let session = rustix::process::getsid(Pid::from_raw(pid)).expect("the postmaster is running");
    assert_eq!(
        Some(session),
        Pid::from_raw(pid),
        "signals to the daemon's terminal do not reach the postmaster"
    );
    assert_eq!(facts(&server).await.timeline, 1);
    // A daemon that did not start the postmaster also detects its exit.
    let watch = server.watch_postmaster();
    kill(pid, Unix::KILL);
    let died = tokio::time::timeout(LONG, watch).await;
    assert!(died.is_ok());
}

/// Existing sessions, including Surus's, keep working while the postmaster hangs.
#[tokio::test]
async fn hung_postmaster_is_detected_by_new_connection() {
    let Some(mut place) = Place::new() else { return };
    let server = place.primary("one").await;
    tokio::time::timeout(LONG, until_answered(&server.connection))
        .await
        .expect("the postmaster responds");
    let session = session(&server).await;
    let postmaster = server
        .presence()
        .expect("scan for processes")
        .postmaster
        .expect("the postmaster is running");
    kill(postmaster, Unix::STOP);
    let waits = tokio::time::timeout(Duration::from_secs(1), until_answered(&server.connection));
    assert!(waits.await.is_err());
    assert!(session.value("SELECT 1").await.is_ok());
}
