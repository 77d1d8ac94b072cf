//! Tests `host::postgres` against a real PostgreSQL.
mod archiver;
#[path = "../common/contract.rs"]
mod contract;
mod control_file;
mod datadir;
mod delta;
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
mod node;
mod operations;
#[path = "../common/ports.rs"]
mod ports;
#[path = "../common/prerequisite.rs"]
mod prerequisite;
mod provision;
mod query;
#[path = "../common/seccomp.rs"]
mod seccomp;
mod server;
mod settings;
mod shutdown;
mod slot_copies;
mod slow_start;
mod sync;
#[path = "../common/template.rs"]
mod template;
mod timeline_switch;
mod validate;

use std::time::Duration;

use rustix::process::{Pid, Signal as Unix};
use surus_host::postgres::client::probe::wait_for_response;
use surus_host::postgres::postmaster::start::Ready;

use harness::*;

/// Not a test: the helper that the next test kills. It starts the server given in its environment.
#[tokio::test]
#[ignore = "a helper process, not a test"]
async fn daemon_that_is_killed() {
    let Some(home) = std::env::var_os("DAEMON_DIR") else { return };
    let mut fixture = Fixture::new().expect("PostgreSQL is installed");
    let port = std::env::var("DAEMON_PORT").expect("told").parse().expect("a port");
    let mut server = fixture.server("daemon");
    server.connection.port = port;
    server.state_dir = home.into();
    server.data_dir = server.state_dir.join("data");
    let started = server.start(&files(&server, None), LONG, Ready::ReadWrite).await;
    std::fs::write(server.state_dir.join("told"), format!("{started:?}\n")).expect("write");
    tokio::time::sleep(LONG).await;
}

#[tokio::test]
async fn postgres_outlives_its_daemon() {
    let Some(mut fixture) = Fixture::new() else { return };
    let server = fixture.server("one");
    let password = server.connection.password.clone();
    server.initdb(&[no_sync()], "boss", password.as_ref()).await.expect("initdb");
    let mut daemon = std::process::Command::new(
        std::env::current_exe().expect("the test executable has a path"),
    )
    .args(["--exact", "--ignored", "daemon_that_is_killed"])
    .env("DAEMON_DIR", &server.state_dir)
    .env("DAEMON_PORT", server.connection.port.to_string())
    .env("TMPDIR", fixture.dir.path())
    .stdout(std::process::Stdio::null())
    .spawn()
    .expect("started");
    let report = server.state_dir.join("told");
    let report_written = async {
        while !std::fs::read_to_string(&report).is_ok_and(|text| text.ends_with('\n')) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(LONG, report_written).await.ok();
    daemon.kill().expect("killed");
    daemon.wait().expect("reaped");
    let report = std::fs::read_to_string(report).expect("told");
    assert!(report.starts_with("Ok("), "{report}");
    assert_eq!(
        server.kill_orphaned_commands().await,
        Ok(0),
        "PostgreSQL is not treated as an orphaned process"
    );
    let found = server.inspect().await.expect("look");
    let pid = found.postmaster.expect("the postmaster is still running");
    assert!(found.started_by_us && report.contains(&pid.to_string()));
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
    let Some(mut fixture) = Fixture::new() else { return };
    let server = fixture.primary("one").await;
    tokio::time::timeout(LONG, wait_for_response(&server.connection))
        .await
        .expect("the postmaster responds");
    let session = session(&server).await;
    let postmaster = server
        .postmaster()
        .presence()
        .expect("scan for processes")
        .postmaster
        .expect("the postmaster is running");
    kill(postmaster, Unix::STOP);
    let waits = tokio::time::timeout(Duration::from_secs(1), wait_for_response(&server.connection));
    assert!(waits.await.is_err());
    assert!(session.value("SELECT 1").await.is_ok());
}
