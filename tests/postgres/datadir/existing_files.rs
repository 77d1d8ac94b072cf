//! Tests what a server inherits from its environment: distribution files, ALTER SYSTEM settings,
//! environment variables, applications that use every connection, and an ever-growing log file.
use std::io::Write;

use surus_host::postgres::client::session::Session;
use surus_host::postgres::conf::files::{ConfFiles, Signal};
use surus_host::postgres::postmaster::start::Ready;
use surus_pure::operation::StopMode;

use crate::harness::*;
use crate::provision::rewind::replace_pg_rewind;

/// Debian's postgresql.conf sets `data_directory` to the package's cluster. With that file as the
/// base configuration, Surus must not start and guard that cluster instead of the configured one.
#[tokio::test]
async fn configured_data_directory_overrides_inherited_setting() {
    let Some(mut fixture) = Fixture::new() else { return };
    let other = fixture.server("other");
    other.initdb(&[no_sync()], "boss", other.connection.password.as_ref()).await.expect("initdb");
    let mut server = fixture.server("one");
    let etc = server.state_dir.join("etc");
    std::fs::create_dir(&etc).expect("mkdir");
    let distribution_conf = etc.join("postgresql.conf");
    let names = format!("data_directory = '{}'\n", other.data_dir.display());
    std::fs::write(&distribution_conf, names).expect("written");
    [&etc, &distribution_conf].into_iter().for_each(|path| own(&server, path));
    server.config_dir = Some(etc);
    server.initdb(&[no_sync()], "boss", server.connection.password.as_ref()).await.expect("initdb");
    server.start(&files(&server, None), LONG, Ready::ReadWrite).await.expect("start");
    let session = session(&server).await;
    let named = session.value("SHOW data_directory").await.expect("the query succeeds");
    assert_eq!(named.as_deref(), server.data_dir.to_str());
    server.reload().await.expect("reload");
    let pending = "SELECT count(*) FROM pg_settings WHERE pending_restart";
    assert_eq!(session.value(pending).await.expect("the query succeeds").as_deref(), Some("0"));
    // Other programs read the file without Surus's arguments, for example pg_rewind or an
    // operator's `postgres --single`.
    let conf = server.config_dir().join("postgresql.conf");
    let output = std::process::Command::new(server.bin_dir.join("postgres"))
        .args(["-C", "data_directory", "-D"])
        .arg(&server.data_dir)
        .arg(format!("--config_file={}", conf.display()))
        .output();
    let reported =
        String::from_utf8_lossy(&output.expect("the command runs").stdout).trim().to_owned();
    // The output is empty under root, because PostgreSQL refuses to run as root even for `-C`.
    assert!(
        reported.is_empty() || Some(reported.as_str()) == server.data_dir.to_str(),
        "{reported}"
    );
}

/// Under a service manager, LANG holds the machine's locale. A cluster created without it
/// permanently sorts by byte value and accepts any bytes as text.
#[tokio::test]
async fn initdb_uses_locale_from_environment() {
    let Some(mut fixture) = Fixture::new() else { return };
    // SAFETY: nextest runs each test in a separate process, and this process has no other thread
    // yet.
    unsafe {
        std::env::remove_var("LC_ALL");
        std::env::set_var("LANG", "C.UTF-8");
    }
    let server = fixture.primary("one").await;
    let session = session(&server).await;
    let locale = "SELECT datctype || ' ' || pg_encoding_to_char(encoding) FROM pg_database \
                  WHERE datname = 'postgres'";
    let found = session.value(locale).await.expect("the query succeeds");
    assert_eq!(found.as_deref(), Some("C.UTF-8 UTF8"));
}

/// Otherwise commits would silently proceed without a standby in synchronous mode.
#[tokio::test]
async fn alter_system_cannot_override_synchronous_standby_names() {
    let Some(mut fixture) = Fixture::new() else { return };
    let server = fixture.primary("one").await;
    let session = session(&server).await;
    session.run("ALTER SYSTEM SET synchronous_standby_names = ''").await.expect("set");
    session.run("ALTER SYSTEM SET maintenance_work_mem = '7MB'").await.expect("set");
    let mut wanted = files(&server, None);
    wanted.postgresql_conf.get_or_insert_default().push_str("synchronous_standby_names = 'n2'\n");
    server.reload_with(&ConfFiles { owns_sync_names: true, ..wanted }).await.expect("reload");
    server
        .await_setting("synchronous_standby_names", "n2", LONG)
        .await
        .expect("the setting takes effect");
    server
        .await_setting("maintenance_work_mem", "7MB", LONG)
        .await
        .expect("the operator's other settings are kept");
}

/// Applications that log in as the superuser can leave no connection for Surus. A completed
/// promotion would then count as failed after two minutes, and the new leader would be shut down.
#[tokio::test]
async fn promotion_is_detected_without_free_connection() {
    let Some(mut fixture) = Fixture::new() else { return };
    let limit_connections = |files: ConfFiles| {
        let conf = files.postgresql_conf.expect("postgresql.conf is generated");
        let limit_connections =
            "max_connections = 6\nmax_wal_senders = 4\nsuperuser_reserved_connections = 1\n";
        ConfFiles { postgresql_conf: Some(conf + limit_connections), ..files }
    };
    let primary = fixture.server("one");
    let password = primary.connection.password.as_ref();
    primary.initdb(&[no_sync()], "boss", password).await.expect("initdb");
    primary
        .start(&limit_connections(files(&primary, None)), LONG, Ready::ReadWrite)
        .await
        .expect("start");
    primary.create_roles(&roles(), &[]).await.expect("roles");
    let replica = fixture.server("two");
    let from = remote(&primary, "replicator");
    replica.basebackup(&from, &[no_sync()], &mut |_| {}).await.expect("copied");
    let standby =
        ConfFiles { signal: Signal::Standby, ..limit_connections(files(&replica, Some(&primary))) };
    replica.start(&standby, LONG, Ready::Accepting).await.expect("start");
    let mut sessions = Vec::new();
    while let Ok(session) =
        Session::open_without_timeout(&replica.connection, "an application").await
    {
        sessions.push(session);
    }
    assert!(sessions.len() >= 5, "{}", sessions.len());
    let (timeline, _) = replica.promote(None, LONG / 4).await.expect("the promotion completes");
    assert_eq!(timeline, 2);
    replica.skip_timelines(2).await.expect("the server is on the reserved timeline");
    sessions[0].run("CREATE TABLE public.t (i int)").await.expect("the server accepts writes");
}

/// Without a logging collector, PostgreSQL appends to this file for years, on the Raft log's disk.
#[tokio::test]
async fn large_log_of_running_server_is_rotated() {
    let Some(mut fixture) = Fixture::new() else { return };
    let server = fixture.primary("one").await;
    server.truncate_log().expect("nothing to do");
    let log = server.log().log_path();
    let older = log.with_extension("log.1");
    assert!(!older.exists());
    let mut file =
        std::fs::OpenOptions::new().append(true).open(&log).expect("the log file exists");
    file.write_all(&vec![b'x'; 17 << 20]).expect("written");
    server.truncate_log().expect("rotate the log");
    assert_eq!(older.metadata().expect("kept").len(), 16 << 20, "the tail of the log is kept");
    let session = session(&server).await;
    session.run("SELECT 'after it'::int").await.expect_err("an error is logged");
    // The message reaches the file through a pipe.
    let started = std::time::Instant::now();
    let read = || std::fs::read_to_string(&log).expect("the log is text without a sparse hole");
    while !read().contains("after it") && started.elapsed() < LONG {
        tokio::time::sleep(std::time::Duration::from_millis(20)).await;
    }
    let text = read();
    assert!(text.len() < 10_000 && text.contains("after it"), "{} bytes", text.len());
}

/// pg_rewind requests WAL that is missing locally from the archive, so a hung archive could delay
/// the former primary's return for hours.
#[tokio::test]
async fn rewind_does_not_wait_for_hung_archive() {
    let Some(mut fixture) = Fixture::new() else { return };
    let mut server = fixture.primary("one").await;
    server.stop(StopMode::Fast, Some(LONG)).await.expect("stop");
    replace_pg_rewind(&mut server, "sh -c 'sleep 300; true'");
    let result = server.rewind_once(&remote(&server, "rewinder"), &[], LONG / 30).await;
    assert!(result.expect_err("the rewind times out").says("restore_command did not finish"));
    assert_eq!(server.data().unfinished().expect("read the marker"), None, "nothing was changed");
}
