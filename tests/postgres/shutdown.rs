//! Tests that a shutdown completes when another process blocks it, and that all remaining processes
//! are terminated.
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Duration;

use surus_host::postgres::postmaster::start::Ready;
use surus_host::postgres::postmaster::stop::StoppedBy;
use surus_pure::cluster::facts::DataDirectory;
use surus_pure::operation::StopMode;

use rustix::process::Signal;

use super::harness::{Fixture, LONG, files, kill, no_sync, remote, sql};

/// A timeout that exceeds the time limit of the test.
const NEVER: Duration = Duration::from_secs(3600);

/// Spec: SW-4.
#[tokio::test]
async fn hung_archive_command_does_not_block_stop() {
    let Some(mut fixture) = Fixture::new() else { return };
    let server = fixture.primary("one").await;
    server.stop(StopMode::Fast, Some(LONG)).await.expect("stop");
    let pid_file = server.state_dir.join("archiving");
    let mut files = files(&server, None);
    files.postgresql_conf.get_or_insert_default().push_str(&format!(
        "archive_mode = on\narchive_command = 'echo $$ > {}; exec sleep 3600'\n",
        pid_file.display()
    ));
    server.start(&files, LONG, Ready::ReadWrite).await.expect("start");
    sql(&server, "CREATE TABLE t AS SELECT 1 AS x").await;
    sql(&server, "SELECT pg_catalog.pg_switch_wal()").await;
    let command = loop {
        let text = fs::read_to_string(&pid_file).unwrap_or_default();
        if let Some(pid) = text.strip_suffix('\n') {
            break pid.to_owned();
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    };
    let all = server.postmaster().presence().expect("scan for processes");
    let stopped = server.stop(StopMode::Fast, Some(NEVER)).await.expect("stop");
    assert!(stopped.clean, "{stopped:?}");
    assert!(stopped.by > StoppedBy::Fast, "{stopped:?}");
    assert_eq!(server.postmaster().presence(), Ok(Default::default()));
    let pids = all.postmaster.into_iter().chain(all.others).map(|pid| pid.to_string());
    for pid in pids.chain([command]) {
        assert!(
            fs::read_link(Path::new("/proc").join(&pid).join("cwd")).is_err(),
            "process {pid} is still running"
        );
    }
}

/// The client's walsender waits for socket buffer space, which blocks the shutdown checkpoint.
#[tokio::test]
async fn frozen_logical_decoding_client_does_not_block_stop() {
    let Some(mut fixture) = Fixture::new() else { return };
    let server = fixture.primary("one").await;
    server.stop(StopMode::Fast, Some(LONG)).await.expect("stop");
    let mut files = files(&server, None);
    let conf = files.postgresql_conf.get_or_insert_default();
    conf.push_str("wal_level = logical\nwal_sender_timeout = 0\n");
    server.start(&files, LONG, Ready::ReadWrite).await.expect("start");
    sql(&server, "SELECT pg_catalog.pg_create_logical_replication_slot('cdc', 'test_decoding')")
        .await;
    let to = &server.connection;
    let mut client = std::process::Command::new(server.bin_dir.join("pg_recvlogical"))
        .args(["--slot=cdc", "--start", "--file=/dev/null", "--dbname=postgres"])
        .args([format!("--host={}", to.host), format!("--port={}", to.port)])
        .arg(format!("--username={}", to.user))
        .env("PGPASSWORD", to.password.as_ref().map_or("", |password| password.0.as_str()))
        .spawn()
        .expect("pg_recvlogical");
    let active = "SELECT count(*) FROM pg_catalog.pg_replication_slots WHERE active";
    while value(&server, active).await != "1" {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    kill(client.id() as i32, Signal::STOP);
    sql(&server, "CREATE TABLE bulk (x text)").await;
    sql(&server, "INSERT INTO bulk SELECT repeat('x', 1000) FROM generate_series(1, 50000)").await;
    let stopped = server.stop(StopMode::Fast, Some(LONG)).await.expect("stop");
    assert_eq!((stopped.clean, stopped.by), (true, StoppedBy::Fast));
    client.kill().expect("killed");
    client.wait().expect("reaped");
}

/// The client is not a standby, and it does not accept the WAL that its walsender has to send.
#[tokio::test]
async fn frozen_pg_receivewal_does_not_block_stop() {
    let Some(mut fixture) = Fixture::new() else { return };
    let server = fixture.primary("one").await;
    disable_wal_sender_timeout(&server).await;
    let to = remote(&server, "replicator");
    let passfile = server.state_dir.join("passfile");
    fs::write(&passfile, to.passfile).expect("written");
    fs::set_permissions(&passfile, PermissionsExt::from_mode(0o600)).expect("chmod");
    let mut client = std::process::Command::new(server.bin_dir.join("pg_receivewal"))
        .arg(format!("--dbname={}", to.conninfo))
        .arg("--directory")
        .arg(&server.state_dir)
        .env("PGPASSFILE", &passfile)
        .spawn()
        .expect("pg_receivewal");
    let active = "SELECT count(*) FROM pg_catalog.pg_stat_replication WHERE state = 'streaming'";
    while value(&server, active).await != "1" {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    kill(client.id() as i32, Signal::STOP);
    sql(&server, "CREATE TABLE bulk (x text)").await;
    sql(&server, "INSERT INTO bulk SELECT repeat('x', 1000) FROM generate_series(1, 50000)").await;
    let stopped = server.stop(StopMode::Fast, Some(LONG / 2)).await.expect("stop");
    // After the shutdown checkpoint, the remaining processes may be terminated by any means.
    assert!(stopped.clean && stopped.by < StoppedBy::Kill, "{stopped:?}");
    client.kill().expect("killed");
    client.wait().expect("reaped");
}

/// Otherwise the shutdown checkpoint would wait for the replica's walsender, and the stop would
/// have to be forced.
#[tokio::test]
async fn frozen_replica_under_load_does_not_block_stop() {
    let Some(mut fixture) = Fixture::new() else { return };
    let server = fixture.primary("one").await;
    let replica = fixture.replica("two", &server).await;
    disable_wal_sender_timeout(&server).await;
    let replays = "SELECT count(*) FROM pg_stat_replication WHERE replay_lsn IS NOT NULL";
    while value(&server, replays).await != "1" {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let receiver = value(&replica, "SELECT pid FROM pg_catalog.pg_stat_wal_receiver").await;
    kill(receiver.parse().expect("a process id"), Signal::STOP);
    sql(&server, "CREATE TABLE bulk (x text)").await;
    sql(&server, "INSERT INTO bulk SELECT repeat('x', 1000) FROM generate_series(1, 50000)").await;
    let stopped = server.stop(StopMode::Fast, Some(LONG / 2)).await.expect("stop");
    assert!(stopped.clean && stopped.by < StoppedBy::Kill, "{stopped:?}");
}

/// Disables `wal_sender_timeout`. By default PostgreSQL terminates the walsender of an unresponsive
/// client after a minute, which would be early enough for these tests to pass.
async fn disable_wal_sender_timeout(server: &surus_host::postgres::Server) {
    sql(server, "ALTER SYSTEM SET wal_sender_timeout = 0").await;
    sql(server, "SELECT pg_catalog.pg_reload_conf()").await;
}

async fn value(server: &surus_host::postgres::Server, text: &str) -> String {
    sql(server, text).await.unwrap_or_default()
}

/// Unarchived WAL is sent to the archive before the server's data is changed. While archiving is
/// paused, that WAL stays pending and must be kept.
#[tokio::test]
async fn archive_command_is_read_from_stopped_server() {
    let Some(mut fixture) = Fixture::new() else { return };
    let server = fixture.server("one");
    server.initdb(&[no_sync()], "boss", None).await.expect("initdb");
    assert_eq!(server.archive_command().await, Ok(None));
    let conf = server.data_dir.join("postgresql.conf");
    let text = std::fs::read_to_string(&conf).expect("a file");
    for (mode, command) in
        [("on", Some("cp %p /x/%f")), ("off", None), ("always", Some("true")), ("on", Some(""))]
    {
        let more =
            format!("archive_mode = {mode}\narchive_command = '{}'\n", command.unwrap_or("false"));
        std::fs::write(&conf, format!("{text}\n{more}")).expect("written");
        assert_eq!(server.archive_command().await, Ok(command.map(String::from)), "{mode}");
    }
}

/// PostgreSQL does not start with a corrupt control file, and the LSN in it cannot be trusted.
#[tokio::test]
async fn control_file_with_flipped_bit_is_reported_as_broken() {
    let Some(mut fixture) = Fixture::new() else { return };
    let server = fixture.server("one");
    server.initdb(&[no_sync()], "boss", None).await.expect("initdb");
    let path = server.data_dir.join("global/pg_control");
    let mut bytes = fs::read(&path).expect("read the control file");
    bytes[270] ^= 1; // in the nonce, which Surus does not read
    fs::write(&path, bytes).expect("written");
    let found = server.inspect().await.expect("inspect").data;
    assert!(matches!(found, DataDirectory::Broken { .. }), "{found:?}");
    assert!(server.control().await.expect_err("damaged").says("checksum mismatch"));
}

/// If it were treated as a primary, it could accept writes without a comparison of its last LSN.
#[tokio::test]
async fn stopped_primary_with_signal_file_is_not_primary() {
    let Some(mut fixture) = Fixture::new() else { return };
    let server = fixture.server("one");
    server.initdb(&[no_sync()], "boss", None).await.expect("initdb");
    let was_primary = async || match server.inspect().await.expect("inspect").data {
        DataDirectory::Present { was_primary, .. } => was_primary,
        other => panic!("{other:?}"),
    };
    assert!(was_primary().await);
    for name in ["standby.signal", "recovery.signal"] {
        fs::write(server.data_dir.join(name), "").expect("written");
        assert!(!was_primary().await, "{name}");
        fs::remove_file(server.data_dir.join(name)).expect("removed");
    }
    let settings = [("work_mem", "banana"), ("port", "5")].map(owned).into();
    let refused = server.refused_settings(&settings).await.expect("the settings check runs");
    assert_eq!(refused.into_keys().collect::<Vec<_>>(), ["work_mem"]);
}

fn owned((name, value): (&str, &str)) -> (String, String) {
    (name.to_owned(), value.to_owned())
}

/// A server in single-user mode must not be mistaken for a postmaster. Stopping it would wait
/// forever, because SIGINT only cancels its statement. A reload during the crash recovery before
/// pg_rewind would also remove pg_rewind's `restore_command`.
#[tokio::test]
async fn single_user_server_is_not_treated_as_postmaster() {
    let Some(mut fixture) = Fixture::new() else { return };
    let server = fixture.server("one");
    server.initdb(&[no_sync()], "boss", None).await.expect("initdb");
    let (program, data) = (server.bin_dir.join("postgres"), server.data_dir.display());
    let single_user = format!("{} --single -D {data} template1", program.display());
    let single_user =
        server.script(&format!("sh -c \"echo 'SELECT pg_sleep(600)' | {single_user}\""));
    let checks = async {
        while server.postmaster().presence().expect("scan for processes").others.is_empty() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        assert!(server.postmaster_handle().await.expect("scan for the postmaster").is_none());
        let started = server.start(&files(&server, None), LONG, Ready::ReadWrite).await;
        assert!(started.expect_err("the data directory is in use").says("postgres --single"));
        server.stop(StopMode::Fast, None).await.expect("stop");
        assert_eq!(server.postmaster().presence(), Ok(Default::default()));
    };
    let (_ended, ()) = tokio::join!(single_user.expect("words").run(), checks);
}
