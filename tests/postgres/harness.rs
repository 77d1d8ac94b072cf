//! A fixture of PostgreSQL servers in a temporary directory, and helpers to query them.
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal as Unix};
use surus_host::os::account::Account;
use surus_host::postgres::client::error::Refusal;
use surus_host::postgres::client::session::Session;
use surus_host::postgres::conf::files::{ConfFiles, Signal};
use surus_host::postgres::postmaster::start::Ready;
use surus_host::postgres::provision::basebackup::Remote;
use surus_host::postgres::provision::progress::CopyEvent;
use surus_host::postgres::replication::roles::{Role, RoleKind};
use surus_host::postgres::replication::status::Monitor;
use surus_host::postgres::{Connection, Server};
use surus_pure::cluster::facts::sql::SqlFacts;
use surus_pure::config::Secret;
use surus_pure::postgres::wal::lsn::Lsn;

use crate::ports::free_ports;
use crate::prerequisite::require;
use crate::template;

/// A timeout that no step reaches, even on a machine that is several times slower than when idle.
pub const LONG: Duration = Duration::from_secs(120);
/// `md5` uses SCRAM where it can, and also accepts the hashes that PostgreSQL 13 stores by default.
pub const HBA: &str = "local all all md5\nhost all all 127.0.0.1/32 md5\n\
    host replication all 127.0.0.1/32 md5\n";

/// A temporary directory with one or more servers, which are killed on drop.
pub struct Fixture {
    pub dir: tempfile::TempDir,
    pub servers: Vec<Server>,
}

impl Fixture {
    pub fn new() -> Option<Fixture> {
        require("postgresql", Server::find_bin_dir(None, None))?;
        let dir = tempfile::tempdir().expect("a temporary directory");
        open_to_all(dir.path());
        Some(Fixture { dir, servers: Vec::new() })
    }

    pub fn server(&mut self, name: &str) -> Server {
        let home = self.dir.path().join(name);
        std::fs::create_dir(&home).expect("mkdir");
        open_to_all(&home);
        let data_dir = home.join("data");
        let run_as = Account::for_data_dir(&data_dir).expect("an OS user");
        if let Some(account) = &run_as {
            account.own(&home).expect("chown");
        }
        let server = Server {
            data_dir,
            bin_dir: Server::find_bin_dir(None, None)
                .expect("the PostgreSQL binaries were found earlier"),
            bin_names: Default::default(),
            config_dir: None,
            conf_name: "postgresql".into(),
            run_as,
            pgpass: home.join("pgpass"),
            connection: Connection {
                host: "127.0.0.1".into(),
                port: free_ports(1)[0],
                user: "boss".into(),
                password: Some(Secret("it's:\\secret".into())),
                database: "postgres".into(),
                ..Connection::default()
            },
            state_dir: home,
            held: Default::default(),
        };
        self.servers.push(server.clone());
        server
    }

    /// Creates an archive directory that every OS user can write to.
    pub fn archive(&self) -> PathBuf {
        let archive = self.dir.path().join("archive");
        std::fs::create_dir(&archive).expect("mkdir");
        std::fs::set_permissions(&archive, PermissionsExt::from_mode(0o777)).expect("chmod");
        archive
    }

    /// Returns an initialized, running primary with its roles created.
    pub async fn primary(&mut self, name: &str) -> Server {
        let server = self.server(name);
        let options = ["--data-checksums".to_owned(), "--auth=scram-sha-256".to_owned(), no_sync()];
        let password = server.connection.password.clone();
        let initdb =
            async { server.initdb(&options, "boss", password.as_ref()).await.expect("initdb") };
        template::copy_or_create(&server.bin_dir, &server.data_dir, initdb).await;
        server.start(&files(&server, None), LONG, Ready::ReadWrite).await.expect("start");
        server.create_roles(&roles(), &[]).await.expect("roles");
        server
    }

    pub async fn replica(&mut self, name: &str, of: &Server) -> Server {
        let server = self.server(name);
        let from = remote(of, "replicator");
        server.basebackup(&from, &[no_sync()], &mut |_| {}).await.expect("copied");
        server.start(&files(&server, Some(of)), LONG, Ready::Accepting).await.expect("start");
        server
    }

    /// Returns a primary, a standby with paused replay, and the standby's receive LSN.
    pub async fn lagging_standby(&mut self) -> (Server, Server, Lsn) {
        let primary = self.primary("one").await;
        let replica = self.replica("two", &primary).await;
        facts_when(&replica, |facts| facts.replication_state.as_deref() == Some("streaming")).await;
        sql(&replica, "SELECT pg_catalog.pg_wal_replay_pause()").await;
        sql(&primary, "CREATE TABLE t AS SELECT 1 AS x").await;
        // The first poll prunes catalog pages. Without a later commit, the flushed WAL could end
        // inside a record.
        facts(&primary).await;
        sql(&primary, "INSERT INTO t VALUES (2)").await;
        let end = facts(&primary).await.flush_lsn;
        facts_when(&replica, |facts| facts.receive_lsn >= end).await;
        (primary, replica, end)
    }
}

impl Drop for Fixture {
    fn drop(&mut self) {
        for server in &self.servers {
            let left = server.postmaster().presence().expect("scan for processes");
            left.postmaster.into_iter().chain(left.others).for_each(|pid| kill(pid, Unix::KILL));
        }
    }
}

/// Returns the `--no-sync` option of initdb and pg_basebackup, for data that need not survive a
/// power failure. A busy disk takes seconds to fsync each file.
pub fn no_sync() -> String {
    String::from("--no-sync")
}

pub fn own(server: &Server, path: &Path) {
    if let Some(account) = &server.run_as {
        account.own(path).expect("chown");
    }
}

pub fn open_to_all(dir: &Path) {
    std::fs::set_permissions(dir, PermissionsExt::from_mode(0o755)).expect("chmod");
}

pub fn kill(pid: i32, signal: Unix) {
    if let Some(pid) = Pid::from_raw(pid) {
        let _ = rustix::process::kill_process(pid, signal);
    }
}

pub fn roles() -> Vec<Role> {
    let role = |name: &str, kind| Role {
        name: name.into(),
        password: Some(Secret(format!("{name}'s \\ secret"))),
        kind,
    };
    vec![role("replicator", RoleKind::Replication), role("rewinder", RoleKind::Rewind)]
}

pub fn remote(of: &Server, user: &str) -> Remote {
    let port = of.connection.port;
    Remote {
        conninfo: format!("user={user} host=127.0.0.1 port={port} dbname=postgres"),
        passfile: format!("127.0.0.1:{port}:*:{user}:{user}'s \\\\ secret"),
        tablespaces: Vec::new(),
    }
}

pub fn files(server: &Server, upstream: Option<&Server>) -> ConfFiles {
    let mut conf = format!(
        "include 'postgresql.base.conf'\nport = {}\nlisten_addresses = '127.0.0.1'\n\
         unix_socket_directories = '{}'\nwal_log_hints = on\nwal_keep_size = 128MB\nfsync = off\n\
         log_statement = 'all'\n",
        server.connection.port,
        server.state_dir.display()
    );
    if let Some(upstream) = upstream {
        conf.push_str(&format!(
            "primary_conninfo = 'user=replicator host=127.0.0.1 port={} passfile={}'\n",
            upstream.connection.port,
            server.pgpass.display()
        ));
    }
    ConfFiles {
        postgresql_conf: Some(conf),
        pg_hba: Some(HBA.into()),
        pg_ident: Some(String::new()),
        hba_where_missing: Vec::new(),
        signal: if upstream.is_some() { Signal::Standby } else { Signal::None },
        arguments: vec!["--cluster_name=demo".into()],
        keep_auto_conf: false,
        is_isolated: false,
        owns_sync_names: false,
        number: 0,
    }
}

/// Retries `query` when Surus's timeouts of a few seconds are too short for this machine.
async fn retry_on_timeout<T>(query: impl AsyncFn() -> Result<T, Refusal>) -> T {
    let started = Instant::now();
    loop {
        match query().await {
            Err(Refusal::Failed(_)) if started.elapsed() < LONG => {}
            answer => return answer.expect("the server responds"),
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Opens a session like Surus's, but without a statement timeout.
pub async fn session(server: &Server) -> Session {
    retry_on_timeout(async || Session::open_without_timeout(&server.connection, "test").await).await
}

pub async fn sql(server: &Server, text: &str) -> Option<String> {
    let session = session(server).await;
    session.run("SET search_path TO public").await.expect("set");
    session.value(text).await.expect("answered")
}

pub async fn facts(server: &Server) -> SqlFacts {
    retry_on_timeout(async || Monitor::default().facts(&server.connection).await).await
}

/// Starts a base backup and cancels it after the first progress report.
pub async fn interrupt_basebackup(server: &Server, from: &Remote, options: &[String]) {
    let has_progress = AtomicBool::new(false);
    let mut on_progress = |news| {
        if matches!(news, CopyEvent::Bytes(_)) {
            has_progress.store(true, SeqCst);
        }
    };
    let first_progress = async {
        while !has_progress.load(SeqCst) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::select! {
        ended = server.basebackup(from, options, &mut on_progress) => panic!("{ended:?}"),
        () = first_progress => {}
    }
}

/// Polls until the facts satisfy `wanted`, and returns them.
pub async fn facts_when(server: &Server, wanted: impl Fn(&SqlFacts) -> bool) -> SqlFacts {
    let (mut monitor, started) = (Monitor::default(), Instant::now());
    while started.elapsed() < LONG {
        if let Some(facts) = monitor.facts(&server.connection).await.ok().filter(&wanted) {
            return facts;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    panic!("the facts never matched the condition: {:?}", monitor.facts(&server.connection).await);
}
