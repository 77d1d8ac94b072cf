//! A cluster with a history: a tablespace, a backup whose WAL the primary has recycled, and two
//! later timelines.
//!
//! The table `t` is in the tablespace. Rows 1 to 3 are written on timelines 1 to 3. Row 4 follows
//! the restore point `here`. Node 0 is the primary at the backup and at the end.
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};

use super::manual::text;
use super::origin::as_postgres;
use crate::admin::single_node::leads;
use crate::harness::cluster::{Cluster, Node, Spec, wait_until};
use crate::harness::http;
use crate::prerequisite::has;

/// A file that the primary gets after the backup, so that only a copy of the primary has it.
const NOT_IN_BACKUP: &str = "not-in-the-backup";
const ROWS: &str = "SELECT string_agg(x::text, ',' ORDER BY x) FROM t";
const SEGMENT: &str = "SELECT pg_walfile_name(pg_current_wal_insert_lsn())";

pub struct Aged {
    pub cluster: Cluster,
}

impl Aged {
    /// Creates the files of two nodes. Returns `None` if the test is skipped.
    pub fn plan() -> Option<Aged> {
        let probe = Command::new("unshare").args(["--mount", "true"]).status();
        if !has("namespaces", probe.is_ok_and(|it| it.success()), "unshare --mount failed") {
            return None;
        }
        let parameters = json!({"wal_keep_size": "16MB", "max_connections": 101});
        let file = json!({"bootstrap": {"dcs": {"postgresql": {"parameters": parameters}}}});
        let mut aged = Aged { cluster: Cluster::plan(Spec { nodes: 2, file, ..Spec::steady() })? };
        aged.cluster.remove_section(1, "bootstrap");
        // Backup tools run outside the namespaces, and must see the primary's tablespace.
        let volumes = [aged.dir("volume"), aged.cluster.nodes[1].dir.join("volume")];
        for (k, volume) in volumes.iter().enumerate() {
            aged.cluster.nodes[k].prefix = aged.host(volume, [&aged.cluster.nodes[1 - k]]);
        }
        for (k, node) in aged.cluster.nodes.iter().enumerate() {
            let socket = json!({"unix_socket_directories": node.dir});
            aged.cluster.edit(k, &json!({"postgresql": {"parameters": socket}}));
        }
        Some(aged)
    }

    /// Creates the files of another cluster, whose hosts have their own volume for the tablespace.
    pub fn plan_other(&self, nodes: usize) -> Cluster {
        let spec = Spec { nodes, file: json!({"scope": "other"}), ..Spec::steady() };
        let mut cluster = Cluster::plan(spec).expect("PostgreSQL is installed");
        for k in 0..nodes {
            let others = cluster.others(k).into_iter().map(|other| &cluster.nodes[other]);
            let volume = cluster.nodes[k].dir.join("volume");
            cluster.nodes[k].prefix = self.host(&volume, others.chain(&self.cluster.nodes));
        }
        cluster
    }

    /// Returns the prefix of a command that runs as on a separate host. The tablespace's path is on
    /// `volume`. The command cannot see the other nodes' files.
    fn host<'a>(&self, volume: &Path, others: impl IntoIterator<Item = &'a Node>) -> Vec<String> {
        as_postgres("mkdir", &["-p", &text(volume.join("space"))]);
        let mut script =
            format!("mount --bind '{}' '{}'\n", text(volume), text(self.dir("volume")));
        script.extend(
            others.into_iter().map(|it| format!("mount -t tmpfs none '{}'\n", text(&it.dir))),
        );
        script += "exec \"$@\"";
        ["unshare", "--mount", "sh", "-ec", &script, "sh"].map(String::from).into()
    }

    /// Returns a directory that all nodes share, and creates it if it is missing.
    pub fn dir(&self, name: &str) -> PathBuf {
        let dir = self.cluster.root().join(name);
        fs::create_dir_all(&dir).expect("create the directory");
        self.cluster.chown_to_daemon_user(&dir);
        dir
    }

    pub fn archive_with(&self, command: &str) {
        let parameters = json!({"archive_mode": "on", "archive_command": command});
        let change = json!({"postgresql": {"parameters": parameters}});
        (0..2).for_each(|k| self.cluster.edit(k, &change));
    }

    #[track_caller]
    pub fn sql(&self, statement: &str) -> String {
        let rows = self.cluster.nodes[self.cluster.leader()].column(statement).expect(statement);
        rows.into_iter().next().flatten().unwrap_or_default()
    }

    /// Starts both nodes. No backup exists yet, so pg_basebackup builds the replica.
    pub fn start(&mut self) {
        (0..2).for_each(|k| self.cluster.start(k));
        assert_eq!(self.cluster.wait_settled(180), 0);
    }

    pub fn stop(&mut self) {
        for k in [1, 0] {
            assert_eq!(self.cluster.nodes[k].stop(60), Some(0));
        }
    }

    pub fn create_table(&self) {
        self.sql(&format!("CREATE TABLESPACE space LOCATION '{}/space'", text(self.dir("volume"))));
        self.sql("CREATE TABLE t TABLESPACE space AS SELECT 1 AS x");
    }

    /// Creates the history after the backup, and returns the time of the restore point.
    pub fn age(&self) -> String {
        for (row, k) in [(2, 1), (3, 0)] {
            let name = &self.cluster.nodes[k].name;
            ctl(&self.cluster, &["switchover", "--candidate", name, "--force"]);
            assert_eq!(self.cluster.wait_settled(90), k);
            self.sql(&format!("INSERT INTO t VALUES ({row})"));
        }
        let time = self.sql("SELECT clock_timestamp(), pg_create_restore_point('here')");
        self.sql("INSERT INTO t VALUES (4)");
        let segment = self.sql(SEGMENT);
        assert!(segment.as_str() > "00000003", "{segment} is not on a later timeline");
        // PostgreSQL recycles a segment only after it has been archived.
        let primary = self.cluster.nodes[0].data();
        for _ in 0..2 {
            self.sql("SELECT txid_current(), pg_switch_wal()");
        }
        wait_until("the WAL to be recycled", 60, || {
            self.sql("CHECKPOINT");
            !primary.join("pg_wal").join(&segment).exists()
        });
        as_postgres("touch", &[&text(primary.join(NOT_IN_BACKUP))]);
        time
    }

    /// Rebuilds the replica with the configured methods, of which `method` must succeed.
    #[track_caller]
    pub fn assert_reinit_uses(&self, method: &str) {
        ctl(&self.cluster, &["reinit", "e2e", "n2", "--force", "--wait"]);
        assert_built_by(&self.cluster.nodes[1], method);
    }
}

#[track_caller]
pub fn ctl(cluster: &Cluster, args: &[&str]) {
    let (code, output) = cluster.ctl(0, args);
    assert_eq!(code, 0, "{args:?}: {output}");
}

/// Waits until the standby streams and has all rows.
#[track_caller]
pub fn wait_streaming(node: &Node) {
    wait_until("the standby to stream", 180, || {
        let status = http::get_json(&node.rest(), "/patroni").unwrap_or_default();
        status["replication_state"] == "streaming" && node.sql(ROWS).as_deref() == Some("1,2,3,4")
    });
}

/// Asserts the method by the origin of the files and by the node's own record.
#[track_caller]
pub fn assert_built_by(node: &Node, method: &str) {
    wait_streaming(node);
    let is_copy = node.data().join(NOT_IN_BACKUP).exists();
    assert_eq!(is_copy, method == "basebackup", "{method} did not build {}", node.name);
    wait_until("the record of the method", 30, || {
        let record = fs::read(node.state().join("tried-methods.json")).unwrap_or_default();
        serde_json::from_slice::<Value>(&record).is_ok_and(|it| it[method].is_u64())
    });
    assert_has_own_tablespace(node);
}

/// Starts a new cluster, and asserts that it was restored to the restore point.
#[track_caller]
pub fn assert_restores(cluster: &mut Cluster) {
    cluster.start(0);
    wait_until("the node to become leader", 180, || leads(cluster));
    let node = &cluster.nodes[0];
    assert_eq!(node.sql(ROWS).as_deref(), Some("1,2,3"));
    assert!(node.sql(SEGMENT).is_some_and(|name| name.starts_with("00000004")));
    assert_has_own_tablespace(node);
}

#[track_caller]
fn assert_has_own_tablespace(node: &Node) {
    let path = node.sql("SELECT pg_relation_filepath('t')").expect("the table exists");
    let below = path.splitn(3, '/').last().unwrap_or_default();
    assert!(node.dir.join("volume/space").join(below).exists(), "{path}");
}
