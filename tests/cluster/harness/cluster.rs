//! The nodes of one test cluster: their configuration files, their daemons, and query helpers.
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use surus_host::config::bin_dir::program_version;
use surus_host::os::account::Account;
use surus_host::postgres::Server;

pub use super::node::{Address, Node};
use super::sql::PASSWORD;
use super::writers::Writers;
use super::{http, process, same_data};
use crate::ports::free_ports;
use crate::prerequisite::require;

/// The default `ttl` of a test, in seconds.
pub const TTL_S: u32 = 6;

/// The settings that vary between test clusters.
#[derive(Clone, Debug)]
pub struct Spec {
    pub nodes: usize,
    /// The lease `ttl` in seconds. A leader survives a machine stall of three quarters of it.
    pub ttl_s: u32,
    pub use_pg_rewind: bool,
    /// Settings merged into every node's configuration file.
    pub file: Value,
}

impl Default for Spec {
    fn default() -> Spec {
        Spec { nodes: 3, ttl_s: TTL_S, use_pg_rewind: true, file: json!({}) }
    }
}

impl Spec {
    /// Returns a spec for tests in which the leader must not be lost. Its lease survives long
    /// machine or disk stalls and a slow daemon restart.
    pub fn steady() -> Spec {
        Spec { ttl_s: 20, ..Spec::default() }
    }

    /// Returns the same spec with the default replication mode instead of asynchronous replication.
    pub fn in_default_mode(mut self) -> Spec {
        merge(&mut self.file, &json!({"bootstrap": {"dcs": {"synchronous_mode": null}}}));
        self
    }
}

pub struct Cluster {
    pub nodes: Vec<Node>,
    temp_dir: tempfile::TempDir,
    spec: Spec,
    started: Instant,
    has_final_check: bool,
}

/// Returns the directory of the PostgreSQL binaries, or `None` if the test must be skipped.
pub fn bin_dir() -> Option<PathBuf> {
    require("postgresql", Server::find_bin_dir(None, None))
}

/// Returns the major version of the binaries in [`bin_dir`].
pub fn major_version() -> Option<u32> {
    Some(program_version(&bin_dir()?).expect("postgres prints its version").major())
}

/// Minimum timeout in seconds for waits whose duration is not under test. A busy machine is several
/// times slower than an idle one and may stall for seconds.
const MIN_WAIT_TIMEOUT_S: u64 = 90;

/// Waits for `condition`, for at most `seconds` or [`MIN_WAIT_TIMEOUT_S`], whichever is longer.
#[track_caller]
pub fn wait_until(what: &str, seconds: u64, condition: impl FnMut() -> bool) {
    wait_within(what, seconds.max(MIN_WAIT_TIMEOUT_S), condition);
}

/// Waits for `condition` for at most `seconds`. Use this when the time limit itself is under test,
/// because the defect would make the wait take longer.
#[track_caller]
pub fn wait_within(what: &str, seconds: u64, mut condition: impl FnMut() -> bool) {
    let started = Instant::now();
    while !condition() {
        let waited = started.elapsed();
        assert!(waited < Duration::from_secs(seconds), "waited {seconds} s for: {what}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

impl Cluster {
    /// Creates the files and allocates the ports without starting anything. Returns `None` if
    /// the test is skipped.
    pub fn plan(spec: Spec) -> Option<Cluster> {
        let hosts = vec![String::from("127.0.0.1"); spec.nodes];
        Cluster::plan_at(spec, hosts, |_| Vec::new())
    }

    /// Like [`Cluster::plan`], but with a separate address for every node.
    pub fn plan_at(
        spec: Spec,
        hosts: Vec<String>,
        prefix: impl Fn(usize) -> Vec<String>,
    ) -> Option<Cluster> {
        let bin_dir = bin_dir()?;
        let temp_dir =
            tempfile::Builder::new().prefix("surus-e2e-").tempdir().expect("a directory");
        open_to_all(temp_dir.path());
        let ports = free_ports(3 * spec.nodes);
        let root = temp_dir.path().canonicalize().expect("the directory exists");
        let node = |k: usize| Node {
            name: format!("n{}", k + 1),
            at: Address {
                host: hosts[k].clone(),
                postgresql: ports[3 * k],
                rest: ports[3 * k + 1],
                raft: ports[3 * k + 2],
            },
            dir: root.join(format!("n{}", k + 1)),
            prefix: prefix(k),
            program: Node::program(),
            is_witness: false,
            child: None,
        };
        let nodes: Vec<Node> = (0..spec.nodes).map(node).collect();
        let cluster =
            Cluster { nodes, temp_dir, spec, started: Instant::now(), has_final_check: true };
        for k in 0..cluster.nodes.len() {
            cluster.write_files(k, &bin_dir);
        }
        Some(cluster)
    }

    /// Starts a cluster, waits until all replicas stream, and creates the writers' table.
    pub fn start_all(spec: Spec) -> Option<Cluster> {
        let mut cluster = Cluster::plan(spec)?;
        (0..cluster.nodes.len()).for_each(|k| cluster.start(k));
        cluster.wait_settled(120);
        cluster.make_table();
        Some(cluster)
    }

    fn write_files(&self, k: usize, bin_dir: &Path) {
        let node = &self.nodes[k];
        fs::create_dir(&node.dir).expect("create the node directory");
        fs::create_dir(node.data()).expect("create the data directory");
        fs::write(
            node.config(),
            serde_json::to_string_pretty(&self.file_of(k, bin_dir)).expect("JSON"),
        )
        .expect("write the configuration file");
        if let Some(account) = Account::for_data_dir(&node.data()).expect("an OS user") {
            for path in [node.dir.clone(), node.data(), node.config()] {
                account.own(&path).expect("chown");
            }
        }
        fs::set_permissions(node.data(), std::os::unix::fs::PermissionsExt::from_mode(0o700))
            .expect("chmod");
    }

    /// Changes the owner of `path` to the OS user that runs the daemons.
    pub fn chown_to_daemon_user(&self, path: &Path) {
        if let Some(account) = Account::for_data_dir(&self.nodes[0].data()).expect("an OS user") {
            account.own(path).expect("chown");
        }
    }

    /// Returns a node's configuration as JSON, which is also valid YAML.
    fn file_of(&self, k: usize, bin_dir: &Path) -> Value {
        let (node, spec) = (&self.nodes[k], &self.spec);
        let at = |port: u16| format!("{}:{port}", node.at.host);
        let partners: Vec<String> = self
            .nodes
            .iter()
            .filter(|other| other.name != node.name)
            .map(|other| format!("{}:{}", other.at.host, other.at.raft))
            .collect();
        let login = |user: &str, password: &str| json!({"username": user, "password": password});
        let mut file = json!({
            "scope": "e2e",
            "name": node.name,
            "restapi": { "listen": at(node.at.rest), "connect_address": at(node.at.rest) },
            "raft": {
                "self_addr": at(node.at.raft),
                "partner_addrs": partners,
                "data_dir": node.state(),
                "password": "raft-geheim",
                // Many tests start the last node later.
                "require_all_partners": false,
            },
            "bootstrap": {
                "dcs": {
                    "ttl": spec.ttl_s, "loop_wait": 1, "retry_timeout": 1,
                    "maximum_lag_on_failover": 100_000_000,
                    // Many tests write while they hold back the replicas.
                    "synchronous_mode": false,
                    "postgresql": {
                        "use_pg_rewind": spec.use_pg_rewind,
                        "use_slots": true,
                        "parameters": {
                            "shared_buffers": "16MB", "max_wal_size": "128MB", "fsync": "off",
                            "max_connections": 40,
                        },
                    },
                },
                // `no-sync` has the same reason as `fsync: off`: on a busy disk, syncing each file
                // takes longer than everything else.
                // `trust` saves the SCRAM exchange in each of the tests' many logins.
                "initdb": [{ "encoding": "UTF8" }, { "locale": "C" }, "no-sync", { "auth": "trust" }],
                "pg_hba": [
                    "host replication replicator all scram-sha-256",
                    "host all all all scram-sha-256",
                ],
            },
            "postgresql": {
                "listen": at(node.at.postgresql),
                "connect_address": at(node.at.postgresql),
                "data_dir": node.data(),
                "bin_dir": bin_dir,
                "basebackup": ["no-sync"],
                "pgpass": node.dir.join("pgpass"),
                "authentication": {
                    "superuser": login("postgres", PASSWORD),
                    "replication": login("replicator", "repl-geheim"),
                    "rewind": login("rewinder", "rewind-geheim"),
                },
                "parameters": { "unix_socket_directories": "" },
            },
            "watchdog": { "mode": "off" },
        });
        merge(&mut file, &spec.file);
        file
    }

    /// Merges `change` into a node's configuration file for its next start.
    pub fn edit(&self, k: usize, change: &Value) {
        let path = self.nodes[k].config();
        let text = fs::read_to_string(&path).expect("read the configuration file");
        let mut file: Value = serde_json::from_str(&text).expect("JSON");
        merge(&mut file, change);
        fs::write(path, file.to_string()).expect("write the configuration file");
    }

    /// Removes a section from a node's configuration file for its next start.
    pub fn remove_section(&self, k: usize, section: &str) {
        let path = self.nodes[k].config();
        let text = fs::read_to_string(&path).expect("read the configuration file");
        let mut file: Value = serde_json::from_str(&text).expect("JSON");
        file.as_object_mut().expect("a map").remove(section).expect("the section exists");
        fs::write(path, file.to_string()).expect("write the configuration file");
    }

    /// Turns a node that has not been started into a witness.
    pub fn make_witness(&mut self, k: usize) {
        self.remove_section(k, "postgresql");
        self.nodes[k].is_witness = true;
    }

    /// Wraps initdb so that every run appends the lines `begun` and `finished` to a file, and
    /// returns the path of that file.
    pub fn count_initdb(&self) -> PathBuf {
        let bin = self.temp_dir.path().join("bin");
        let log = self.temp_dir.path().join("initdb.log");
        let real = bin_dir().expect("the PostgreSQL binaries were found earlier");
        fs::create_dir(&bin).expect("create the directory");
        for entry in fs::read_dir(&real).expect("read the binary directory").flatten() {
            if entry.file_name() != "initdb" {
                std::os::unix::fs::symlink(entry.path(), bin.join(entry.file_name())).expect("new");
            }
        }
        let (real, to) = (real.display(), log.display());
        let script = format!(
            "#!/bin/sh\ncase \"$*\" in *--version*|*--help*) exec {real}/initdb \"$@\";; esac\n\
             echo begun >>{to}\n{real}/initdb \"$@\" || exit\necho finished >>{to}\n"
        );
        fs::write(bin.join("initdb"), script).expect("write the script");
        open_to_all(&bin.join("initdb"));
        fs::write(&log, "").expect("create the log file");
        fs::set_permissions(&log, std::os::unix::fs::PermissionsExt::from_mode(0o666))
            .expect("chmod");
        (0..self.nodes.len()).for_each(|k| self.edit(k, &json!({"postgresql": {"bin_dir": bin}})));
        log
    }

    pub fn started(&self) -> Instant {
        self.started
    }

    /// Returns the directory that contains all nodes. After `keep`, it is preserved for inspection.
    pub fn root(&self) -> PathBuf {
        self.temp_dir.path().canonicalize().unwrap_or_default()
    }

    pub fn keep(&mut self) {
        self.temp_dir.disable_cleanup(true);
    }

    pub fn start(&mut self, k: usize) {
        self.start_with(k, &[]);
    }

    pub fn start_with(&mut self, k: usize, env: &[(&str, &str)]) {
        let node = &mut self.nodes[k];
        assert!(!node.is_running(), "{} is already running", node.name);
        let log = File::options().create(true).append(true).open(node.log()).expect("a log");
        let mut args = node.prefix.clone();
        // Signal the daemon to stop if this test is killed and cannot clean up.
        args.extend(["setpriv", "--pdeathsig=TERM"].map(String::from));
        if rustix::process::geteuid().is_root() {
            let drop = ["--reuid=postgres", "--regid=postgres", "--init-groups"];
            args.extend(drop.map(String::from));
        }
        args.push(node.program.display().to_string());
        let mut command = Command::new(&args[0]);
        command.args(&args[1..]).arg("run").arg(node.config()).envs(env.iter().copied());
        command.stdin(Stdio::null()).stderr(log.try_clone().expect("a log")).stdout(log);
        node.child = Some(command.current_dir("/").spawn().expect("the daemon starts"));
    }

    pub fn address(&self, k: usize) -> &Address {
        &self.nodes[k].at
    }

    pub fn addresses(&self) -> Vec<Address> {
        self.nodes.iter().map(|node| node.at.clone()).collect()
    }

    pub fn writers(&self) -> Writers {
        Writers::start(&self.addresses())
    }

    /// Starts writers whose IDs continue after the rows on node `k`. An older row with the same ID
    /// would hide a row that only another node has or lacks.
    pub fn resume_writers(&self, k: usize) -> Writers {
        let first = self.stored(k).last().map_or(1, |last| last + 1);
        Writers::start_at(&self.addresses(), first)
    }

    pub fn numbers(&self) -> Vec<usize> {
        (0..self.nodes.len()).collect()
    }

    /// Returns the nodes that have PostgreSQL.
    pub fn servers(&self) -> Vec<usize> {
        (0..self.nodes.len()).filter(|k| !self.nodes[*k].is_witness).collect()
    }

    pub fn others(&self, k: usize) -> Vec<usize> {
        (0..self.nodes.len()).filter(|other| *other != k).collect()
    }

    pub fn number_of(&self, name: &str) -> Option<usize> {
        self.nodes.iter().position(|node| node.name == name)
    }

    /// Returns the node whose PostgreSQL accepts writes, or `None` unless there is exactly one.
    pub fn writable(&self) -> Option<usize> {
        let mut found = self.numbers().into_iter().filter(|k| self.nodes[*k].accepts_writes());
        found.next().filter(|_| found.next().is_none())
    }

    /// Returns the only node that accepts writes. The machine may be busy, so all nodes are queried
    /// again if the leader does not respond or changes between the queries. Detecting two
    /// concurrent primaries is left to [`Writers`].
    #[track_caller]
    pub fn leader(&self) -> usize {
        self.wait_writable(60)
    }

    #[track_caller]
    pub fn wait_writable(&self, seconds: u64) -> usize {
        let mut found = None;
        wait_until("a node that accepts writes", seconds, || {
            found = self.writable();
            found.is_some()
        });
        found.expect("a writable node was found")
    }

    /// Returns the nodes that stream from the leader, according to its PostgreSQL.
    pub fn streaming_from(&self, leader: usize) -> BTreeSet<usize> {
        let query = "SELECT application_name FROM pg_stat_replication WHERE state = 'streaming'";
        let names = self.nodes[leader].column(query).unwrap_or_default();
        names.iter().flatten().filter_map(|name| self.number_of(name)).collect()
    }

    /// Waits until every running node streams from a single leader and the REST API agrees. Returns
    /// the leader.
    #[track_caller]
    pub fn wait_settled(&self, seconds: u64) -> usize {
        let mut leader = None;
        wait_until("all nodes to stream", seconds, || {
            leader = self.settled();
            leader.is_some()
        });
        leader.expect("a leader was found")
    }

    /// Returns the leader if every running node streams from it and the REST API agrees.
    pub fn settled(&self) -> Option<usize> {
        let running = || self.nodes.iter().filter(|node| node.is_active_server());
        let leader = self.writable()?;
        let all = self.streaming_from(leader).len() + 1 == running().count();
        // The leader may still report the state that a node had before it was killed and restarted.
        let all_respond = || running().all(|node| node.sql("SELECT 1").is_some());
        // A new server runs before its bootstrap or build ends, and accepts no request until then.
        let is_building = |node: &Node| {
            let status = http::get_json(&node.rest(), "/patroni").unwrap_or_default();
            matches!(status["surus"]["node_state"].as_str(), Some("initialising" | "building"))
        };
        let is_settled = all && self.rest_agrees(leader) && all_respond();
        (is_settled && !running().any(is_building)).then_some(leader)
    }

    fn rest_agrees(&self, leader: usize) -> bool {
        let Some(cluster) = http::get_json(&self.nodes[leader].rest(), "/cluster") else {
            return false;
        };
        let members = cluster["members"].as_array().cloned().unwrap_or_default();
        self.nodes.iter().enumerate().filter(|(_, node)| node.is_active_server()).all(
            |(k, node)| {
                members.iter().any(|member| {
                    let wanted = if k == leader { "running" } else { "streaming" };
                    member["name"] == *node.name && member["state"] == wanted
                })
            },
        )
    }

    pub fn make_table(&self) {
        let statement = "CREATE TABLE IF NOT EXISTS acked (id bigint, node int)";
        // A busy machine may exceed the timeout of a single query, and the leader may change.
        wait_until("the table", 60, || {
            self.writable().is_some_and(|leader| self.nodes[leader].column(statement).is_some())
        });
    }

    /// Pauses the replay on a standby of `leader`, and waits until it has stopped.
    pub fn pause_replay(&self, k: usize, leader: usize) {
        self.nodes[k].sql("SELECT pg_wal_replay_pause()");
        // PostgreSQL 13 pauses only when it has read another record.
        self.nodes[leader].sql("SELECT txid_current()");
        let is_paused = "SELECT 1 FROM pg_stat_activity WHERE wait_event = 'RecoveryPause'";
        wait_until("replay to pause", 20, || self.nodes[k].sql(is_paused).is_some());
    }

    /// Returns the row IDs stored in this node's PostgreSQL, or none if the query fails.
    pub fn stored(&self, k: usize) -> BTreeSet<u64> {
        self.read_rows(k).unwrap_or_default()
    }

    fn read_rows(&self, k: usize) -> Option<BTreeSet<u64>> {
        let rows = self.nodes[k].column("SELECT id FROM acked")?;
        Some(rows.iter().flatten().filter_map(|id| id.parse().ok()).collect())
    }

    /// Fails if the node lacks any of `wanted`.
    #[track_caller]
    pub fn assert_has_rows(&self, k: usize, wanted: &BTreeSet<u64>) {
        let Some(stored) = self.read_rows(k) else { panic!("could not read the rows of {k}") };
        let missing: Vec<u64> = wanted.difference(&stored).copied().collect();
        assert!(!wanted.is_empty(), "nothing was written");
        assert!(missing.is_empty(), "{} lost {} acknowledged rows: {missing:?}", k, missing.len());
    }

    /// Asserts that every node has the rows, allowing time for replication.
    #[track_caller]
    pub fn wait_rows_on_all_nodes(&self, wanted: &BTreeSet<u64>) {
        for k in self.servers() {
            let started = Instant::now();
            let limit = Duration::from_secs(MIN_WAIT_TIMEOUT_S);
            while !wanted.is_subset(&self.stored(k)) && started.elapsed() < limit {
                std::thread::sleep(Duration::from_millis(100));
            }
            self.assert_has_rows(k, wanted);
        }
    }

    /// Waits until all nodes have the same rows, so that no row remains that only one node had.
    #[track_caller]
    pub fn wait_same_rows(&self) {
        wait_until("the same rows on all nodes", 60, || {
            let all: BTreeSet<BTreeSet<u64>> =
                self.servers().into_iter().map(|k| self.stored(k)).collect();
            all.len() == 1
        });
    }

    /// Runs the check of [`same_data`], which also runs when the cluster is dropped.
    #[track_caller]
    pub fn assert_same_data(&self) {
        assert_eq!(same_data::check(&self.nodes, Duration::from_secs(MIN_WAIT_TIMEOUT_S)), Ok(()));
    }

    /// Disables the final comparison of the data. The caller must give the reason in a comment.
    pub fn skip_final_check(&mut self) {
        self.has_final_check = false;
    }

    pub fn timeline(&self, k: usize) -> u32 {
        let text = self.nodes[k].sql("SELECT timeline_id FROM pg_control_checkpoint()");
        text.and_then(|text| text.parse().ok()).unwrap_or_default()
    }

    pub fn system_identifier(&self, k: usize) -> Option<String> {
        self.nodes[k].sql("SELECT system_identifier FROM pg_control_system()")
    }

    /// Runs `surus ctl` on this node and returns the exit code and the combined stdout and stderr.
    pub fn ctl(&self, k: usize, args: &[&str]) -> (i32, String) {
        self.run_surus(&["ctl", "-c"], k, args)
    }

    /// Runs another `surus` command, with this node's configuration file as the last argument.
    pub fn surus(&self, before: &[&str], k: usize) -> (i32, String) {
        self.run_surus(before, k, &[])
    }

    fn run_surus(&self, before: &[&str], k: usize, after: &[&str]) -> (i32, String) {
        let output = Command::new(&self.nodes[k].program)
            .args(before)
            .arg(self.nodes[k].config())
            .args(after)
            .env_remove("COLUMNS")
            .output()
            .expect("the command runs");
        let mut text = String::from_utf8_lossy(&output.stdout).into_owned();
        // Whether a step lasts long enough to be printed depends on the machine.
        let errors = String::from_utf8_lossy(&output.stderr);
        text.extend(errors.split_inclusive('\n').filter(|line| !is_progress(line)));
        (output.status.code().unwrap_or(-1), text)
    }
}

/// Returns true for a line such as `n3: recovery running for 3 s`.
fn is_progress(line: &str) -> bool {
    line.starts_with('n') && line.contains(" running for ")
}

impl Drop for Cluster {
    fn drop(&mut self) {
        let checked = match self.has_final_check && !std::thread::panicking() {
            true => same_data::check(&self.nodes, Duration::from_secs(MIN_WAIT_TIMEOUT_S)),
            false => Ok(()),
        };
        if std::thread::panicking() || checked.is_err() {
            eprintln!("after {:?}:", self.started.elapsed());
            self.nodes.iter().for_each(Node::print_log);
        }
        let temp_dir = self.temp_dir.path().canonicalize().unwrap_or_default();
        process::release_shared_memory(&temp_dir);
        process::kill_all(&temp_dir);
        for node in &mut self.nodes {
            if let Some(mut child) = node.child.take() {
                child.wait().ok();
            }
        }
        if std::env::var_os("SURUS_KEEP").is_some() {
            self.temp_dir.disable_cleanup(true);
            eprintln!("kept: {}", temp_dir.display());
        }
        assert_eq!(checked, Ok(()), "the final check of the members' data failed");
    }
}

pub fn merge(into: &mut Value, change: &Value) {
    match (into, change) {
        (Value::Object(into), Value::Object(change)) => {
            for (key, value) in change {
                merge(into.entry(key).or_insert(Value::Null), value);
            }
        }
        (into, change) => *into = change.clone(),
    }
}

pub fn open_to_all(dir: &Path) {
    fs::set_permissions(dir, std::os::unix::fs::PermissionsExt::from_mode(0o755)).expect("chmod");
}
