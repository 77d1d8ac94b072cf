//! Creates and controls the PostgreSQL servers of a test.
use std::collections::BTreeMap;
use std::fs;
use std::io::Write;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use surus_host::os::account::Account;
use surus_host::postgres::Server;
use surus_pure::postgres::delta::baseline::Baseline;
use surus_pure::postgres::format::controldata::{self, Control};
use surus_pure::postgres::version::Version;
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::postgres::wal::timeline_history;

use crate::disk::text;
use crate::harness::{LONG, open_to_all};
use crate::ports::free_ports;
use crate::prerequisite::require;

pub const PAGE: usize = 8192;
pub const USER: &str = "boss";
pub const PASSWORD: &str = "it's secret";

/// Autovacuum is off because it would repair the stale pages that the tests look for.
const SETTINGS: &str = "listen_addresses = '127.0.0.1'\nunix_socket_permissions = 0700\n\
    fsync = off\nautovacuum = off\nshared_buffers = 16MB\nmax_connections = 20\n\
    wal_keep_size = 1GB\nwal_retrieve_retry_interval = 100ms\nlc_messages = 'C'\n\
    password_encryption = 'scram-sha-256'\n";
const HBA: &str =
    "local all all trust\nlocal replication all trust\nhost all all 127.0.0.1/32 scram-sha-256\n";

/// How a cluster protects its pages. This determines whether they can be compared by LSN.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protection {
    Checksums,
    WalLogHints,
    Neither,
}

/// A temporary directory for the nodes of one test.
pub struct Lab {
    dir: tempfile::TempDir,
    bin_dir: PathBuf,
}

/// The directories and the port of a server, which is stopped on drop.
pub struct Node {
    pub home: PathBuf,
    pub data: PathBuf,
    /// The location of the tablespace `space`.
    pub tablespace: PathBuf,
    pub port: u16,
    pub account: Option<Account>,
    bin_dir: PathBuf,
}

impl Lab {
    pub fn new() -> Option<Lab> {
        let bin_dir = require("postgresql", Server::find_bin_dir(None, None))?;
        let dir = tempfile::tempdir().expect("a temporary directory");
        open_to_all(dir.path());
        // PostgreSQL's OS user may have no access to the build directory.
        let (built, binary) = (env!("CARGO_BIN_EXE_surus"), dir.path().join("surus"));
        let linked = fs::hard_link(built, &binary);
        linked.or_else(|_| fs::copy(built, &binary).map(drop)).expect("copy the binary");
        Some(Lab { dir, bin_dir })
    }

    /// Returns a node with an empty data directory.
    pub fn node(&self, name: &str) -> Node {
        let home = self.dir.path().join(name);
        let node = Node {
            data: home.join("data"),
            tablespace: home.join("tablespace"),
            port: free_ports(1)[0],
            account: Account::for_data_dir(&home).expect("an OS user"),
            bin_dir: self.bin_dir.clone(),
            home,
        };
        node.create_dir(&node.home);
        node.create_dir(&node.data);
        node
    }

    /// Returns a running primary with the tables of `schema.sql`.
    pub fn primary(&self, name: &str, protection: Protection) -> Node {
        self.primary_with_segments(name, protection, 1)
    }

    pub fn primary_with_segments(&self, name: &str, protection: Protection, mb: u32) -> Node {
        let node = self.node(name);
        let mut initdb = node.program("initdb");
        initdb.args(["--no-sync", "--locale=C", "--encoding=UTF8", "--username", USER]);
        if protection == Protection::Checksums {
            initdb.arg("--data-checksums");
        } else if node.major() >= 18 {
            initdb.arg("--no-data-checksums");
        }
        node.run(initdb.arg(format!("--wal-segsize={mb}")));
        let hints = protection == Protection::WalLogHints;
        node.write(&node.data.join("postgresql.conf"), format!("{SETTINGS}wal_log_hints={hints}"));
        node.write(&node.data.join("pg_hba.conf"), HBA);
        node.start("");
        node.create_dir(&node.tablespace);
        node.sql(&format!(
            "ALTER ROLE {USER} PASSWORD $${PASSWORD}$$;
             CREATE TABLESPACE space LOCATION '{}';
             {}",
            node.tablespace.display(),
            include_str!("schema.sql")
        ));
        node
    }

    /// Returns a running standby of `upstream`.
    pub fn standby(&self, name: &str, upstream: &Node) -> Node {
        let node = self.node(name);
        node.base_backup(upstream, &[]);
        node.start_standby("");
        node.follow(upstream);
        node
    }

    /// Returns a stopped standby whose last restartpoint covers all changes of `primary`.
    pub fn stopped_standby(&self, name: &str, primary: &Node) -> Node {
        let node = self.standby(name, primary);
        node.stop_after_checkpoint_of(primary);
        node
    }
}

impl Node {
    /// Returns a command that runs as PostgreSQL's OS user.
    pub fn command(&self, program: &Path) -> Command {
        let mut command = Command::new(program);
        command.current_dir(&self.home).env("LC_ALL", "C").stdin(Stdio::null());
        if let Some(account) = &self.account {
            command.uid(account.uid).gid(account.gid).env("HOME", &self.home);
        }
        command
    }

    /// Returns a command that runs one of PostgreSQL's programs on this node.
    pub fn program(&self, name: &str) -> Command {
        let mut command = self.command(&self.bin_dir.join(name));
        command.env("PGDATA", &self.data).env("PGHOST", &self.home).env("PGUSER", USER);
        command.env("PGPORT", self.port.to_string());
        command
    }

    /// Runs a command that must succeed, and returns its standard output.
    #[track_caller]
    pub fn run(&self, command: &mut Command) -> String {
        let child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
        self.wait(child.expect("the program starts"))
    }

    #[track_caller]
    pub fn wait(&self, child: Child) -> String {
        let output = child.wait_with_output().expect("wait for the program");
        let [out, err] = [&output.stdout, &output.stderr].map(|text| String::from_utf8_lossy(text));
        assert!(output.status.success(), "{out}{err}\n{}", self.log_tail());
        out.trim().to_owned()
    }

    fn log_tail(&self) -> String {
        let log = fs::read_to_string(self.home.join("log")).unwrap_or_default();
        let lines: Vec<&str> = log.lines().collect();
        format!("log of {:?}:\n{}", self.home, lines[lines.len().saturating_sub(25)..].join("\n"))
    }

    pub fn major(&self) -> u32 {
        let version = self.run(self.program("postgres").arg("--version"));
        Version::of_program(&version).expect("the output contains a version").major()
    }

    pub fn create_dir(&self, path: &Path) {
        std::os::unix::fs::DirBuilderExt::mode(&mut fs::DirBuilder::new(), 0o700)
            .create(path)
            .expect("create the directory");
        self.own(path);
    }

    pub fn write(&self, path: &Path, contents: impl AsRef<[u8]>) {
        fs::write(path, contents).expect("write the file");
        self.own(path);
    }

    pub fn own(&self, path: &Path) {
        if let Some(account) = &self.account {
            account.own(path).expect("chown");
        }
    }

    pub fn base_backup(&self, upstream: &Node, options: &[&str]) {
        let mapping = format!("{}={}", upstream.tablespace.display(), self.tablespace.display());
        let mut command = upstream.program("pg_basebackup");
        command.args(["--no-sync", "--no-manifest", "--checkpoint=fast", "-T", &mapping]);
        upstream.run(command.args(options).args(["-D", text(&self.data)]));
    }

    /// Starts the server with these additional settings, and waits until it accepts connections.
    #[track_caller]
    pub fn start(&self, settings: &str) {
        let own = format!("port = {}\nunix_socket_directories = '{}'", self.port, text(&self.home));
        self.write(&self.data.join("postgresql.auto.conf"), format!("{own}\n{settings}\n"));
        self.run(self.program("pg_ctl").args(["start", "--timeout=120", "--log=log"]));
    }

    /// Starts a standby without an upstream, so it must become consistent with its local WAL.
    #[track_caller]
    pub fn start_standby(&self, settings: &str) {
        self.write(&self.data.join("standby.signal"), "");
        self.start(settings);
    }

    /// Sets the upstream without SQL. A standby whose WAL ends while a transaction holds an
    /// exclusive lock on a catalog accepts no session until it receives more WAL.
    pub fn follow(&self, upstream: &Node) {
        let conninfo = format!("host={} port={} user={USER}", text(&upstream.home), upstream.port);
        let file = self.data.join("postgresql.auto.conf");
        let settings = std::fs::read_to_string(&file).expect("read the file");
        self.write(&file, format!("{settings}primary_conninfo = '{conninfo}'\n"));
        self.run(self.program("pg_ctl").arg("reload"));
    }

    /// Changes a setting and waits until new sessions use it.
    pub fn set(&self, name: &str, value: &str) {
        self.sql(&format!("ALTER SYSTEM SET {name} = '{value}'; SELECT pg_reload_conf()"));
        self.wait_for(&format!("current_setting('{name}') = '{value}'"));
    }

    pub fn promote(&self) {
        assert_eq!(self.sql("SELECT pg_promote(true, 120)"), "t");
    }

    pub fn stop(&self) {
        self.run(self.program("pg_ctl").args(["stop", "--timeout=120", "--mode=fast"]));
    }

    pub fn restart(&self, settings: &str) {
        self.stop();
        self.start(settings);
    }

    pub fn stop_after_checkpoint_of(&self, primary: &Node) {
        primary.sql("CHECKPOINT");
        self.catch_up(primary);
        self.stop();
    }

    /// Starts psql, which reads its script from standard input.
    pub fn psql(&self, database: &str) -> Child {
        let mut psql = self.program("psql");
        psql.args(["-XAtq", "--set=ON_ERROR_STOP=1", database]).stdin(Stdio::piped());
        psql.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("psql starts")
    }

    #[track_caller]
    pub fn sql(&self, script: &str) -> String {
        self.sql_in("postgres", script)
    }

    #[track_caller]
    pub fn sql_in(&self, database: &str, script: &str) -> String {
        let mut psql = self.psql(database);
        // A write fails only if psql has exited, which `wait` reports with the reason.
        psql.stdin.take().expect("a pipe").write_all(script.as_bytes()).ok();
        self.wait(psql)
    }

    /// Waits until an SQL expression is true.
    #[track_caller]
    pub fn wait_for(&self, condition: &str) {
        let started = Instant::now();
        while self.sql(&format!("SELECT {condition}")) != "t" {
            assert!(started.elapsed() < LONG, "never true: {condition}\n{}", self.log_tail());
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    /// Waits until this standby has replayed all previous changes of `primary`.
    #[track_caller]
    pub fn catch_up(&self, primary: &Node) {
        let end = primary.sql("SELECT pg_logical_emit_message(true, '', '')");
        self.wait_for(&format!("pg_last_wal_replay_lsn() >= '{end}'"));
    }

    /// Ends the current WAL segment, even if it is empty, and returns the next record's LSN.
    pub fn switch_wal(&self) -> Lsn {
        let script = "SELECT pg_logical_emit_message(false, '', ''), pg_switch_wal() \\gset
                      SELECT pg_current_wal_insert_lsn()";
        self.sql(script).parse().expect("an LSN")
    }

    /// Returns the path of a relation's main fork, relative to the data directory.
    pub fn file_of(&self, relation: &str) -> String {
        self.sql(&format!("SELECT pg_relation_filepath('{relation}')"))
    }

    pub fn control(&self) -> Control {
        controldata::parse(&self.run(&mut self.program("pg_controldata"))).expect("valid output")
    }

    /// Returns the baseline of a server that was shut down cleanly.
    pub fn baseline(&self) -> Baseline {
        let control = self.control();
        assert!(control.clean(), "{control:?}");
        let (timeline, position) = control.position();
        let history = fs::read_to_string(self.data.join(format!("pg_wal/{timeline:08X}.history")));
        Baseline {
            checksums: control.checksums,
            wal_log_hints: control.wal_log_hints,
            timeline,
            history: timeline_history::parse(&history.unwrap_or_default()).expect("a history"),
            // The WAL ends after the start of the checkpoint record.
            wal_end: position.max(Lsn(control.checkpoint.0 + 1)),
            bound: control.redo,
            system_identifier: control.system_identifier,
            catalog_version: control.catalog_version,
        }
    }

    /// Reads all files of the data directory, following links. The keys are relative paths.
    pub fn files(&self) -> Files {
        let (mut files, mut pending) = (Files::new(), vec![self.data.clone()]);
        while let Some(dir) = pending.pop() {
            for entry in fs::read_dir(dir).expect("list the directory") {
                let path = entry.expect("read the entry").path();
                let name = text(path.strip_prefix(&self.data).expect("a descendant")).to_owned();
                if path.is_dir() {
                    files.insert(name + "/", Vec::new());
                    pending.push(path);
                } else {
                    files.insert(name, fs::read(path).expect("read the file"));
                }
            }
        }
        files
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if self.data.join("postmaster.pid").exists() {
            self.program("pg_ctl").args(["stop", "--mode=immediate"]).output().ok();
        }
    }
}

/// File contents by path. The path of a directory ends in a slash.
pub type Files = BTreeMap<String, Vec<u8>>;

/// Returns the paths that are missing on one side or have different contents.
pub fn differences<'a>(left: &'a Files, right: &'a Files) -> Vec<&'a str> {
    let changed = left.keys().filter(|path| left.get(*path) != right.get(*path));
    let added = right.keys().filter(|path| !left.contains_key(*path));
    changed.chain(added).map(String::as_str).collect()
}
