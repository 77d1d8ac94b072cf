//! A cluster of two members whose programs and scripts record each run, and can be made to fail.
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::thread::JoinHandle;

use rustix::process::Signal;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::admin::scripts::{plain_script, scripts};
use crate::harness::cluster::{Cluster, Node, Spec, bin_dir, wait_until};
use crate::harness::mounted::Mounted;

const CALLBACKS: [&str; 5] = ["on_start", "on_stop", "on_restart", "on_reload", "on_role_change"];

pub(super) struct Lab {
    pub mounted: Mounted,
    /// The member that has the fault.
    pub faulty: usize,
    /// The segments that [`Lab::write_segments`] has completed.
    pub segments: Vec<String>,
    /// The site that the cluster follows.
    pub source: Option<Cluster>,
    /// Stands in for the stopped source, and counts the connections to it.
    pub source_listener: Option<JoinHandle<()>>,
    pub source_connections: Arc<AtomicUsize>,
    /// Set if the fault lacks a prerequisite.
    pub is_skipped: bool,
    /// Contains the scripts, the archive and the list of runs.
    dir: TempDir,
}

impl Lab {
    pub(super) fn plan() -> Option<Lab> {
        let cluster = Cluster::plan(Spec { nodes: 2, ..Spec::steady() })?;
        let lab = Lab {
            mounted: Mounted { cluster, mounts: Vec::new() },
            faulty: 0,
            segments: Vec::new(),
            source: None,
            source_listener: None,
            source_connections: Arc::default(),
            is_skipped: false,
            dir: scripts(),
        };
        let (dir, runs) = (lab.dir.path().display(), lab.dir.path().join("runs"));
        fs::write(&runs, "").expect("written");
        fs::set_permissions(runs, PermissionsExt::from_mode(0o666)).expect("chmod");
        for program in fs::read_dir(bin_dir()?).expect("the directory is readable").flatten() {
            let action = format!("exec {} \"$@\"", program.path().display());
            lab.script(&program.file_name().to_string_lossy(), &action);
        }
        let archive =
            lab.script("archive", &format!("cp $1 {dir}/new$2 && mv {dir}/new$2 {dir}/$2"));
        let restore = lab.script("restore", &format!("test -e {dir}/$1 && cp {dir}/$1 $2"));
        let callback = lab.script("callback", "echo done");
        lab.edit_all(&json!({
            "bootstrap": {
                "dcs": {"loop_wait": 2},
                "initdb": [{"wal-segsize": "1"}, {"locale": "C"}, "data-checksums", "no-sync"],
            },
            "postgresql": {
                "bin_dir": lab.dir.path(),
                "callbacks": Value::from_iter(CALLBACKS.map(|name| (name, callback.as_str()))),
                "parameters": {"log_connections": "on", "archive_mode": "on",
                    "archive_command": format!("{archive} %p %f")},
                "recovery_conf": {"restore_command": format!("{restore} %f %p")},
            },
        }));
        Some(lab)
    }

    /// Writes a script that records its run, and runs `action` unless it has been broken.
    pub(super) fn script(&self, name: &str, action: &str) -> String {
        let dir = self.dir.path().display();
        let body = format!(
            "echo {name} >> {dir}/runs\n\
             if test -e {dir}/{name}.broken; then . {dir}/{name}.broken; fi\n{action}"
        );
        plain_script(self.dir.path(), name, &body)
    }

    pub(super) fn break_script(&self, name: &str) {
        let failure = "echo the key has expired >&2; exit 1";
        plain_script(self.dir.path(), &format!("{name}.broken"), failure);
    }

    pub(super) fn repair_scripts(&self) {
        for file in fs::read_dir(self.dir.path()).expect("the directory is readable").flatten() {
            if file.path().extension().is_some_and(|it| it == "broken") {
                fs::write(file.path(), "").expect("written");
            }
        }
    }

    /// Returns the name of the program or script of each run.
    pub(super) fn runs(&self) -> Vec<String> {
        let runs = fs::read_to_string(self.dir.path().join("runs")).expect("the file exists");
        runs.lines().map(str::to_owned).collect()
    }

    /// Returns true if a member has stored a first failure with this text.
    pub(super) fn has_stored_failure(&self, error: &str) -> bool {
        self.cluster().nodes.iter().any(|node| {
            let text = fs::read(node.state().join("first-failures.json")).unwrap_or_default();
            let file: Value = serde_json::from_slice(&text).unwrap_or_default();
            let mut failures = file["failures"].as_array().into_iter().flatten();
            failures.any(|it| it["error"].as_str().is_some_and(|it| it.contains(error)))
        })
    }

    pub(super) fn cluster(&self) -> &Cluster {
        &self.mounted.cluster
    }

    /// Returns the member that has the fault.
    pub(super) fn node(&self) -> &Node {
        &self.cluster().nodes[self.faulty]
    }

    pub(super) fn other(&self) -> &Node {
        &self.cluster().nodes[1 - self.faulty]
    }

    pub(super) fn edit_all(&self, change: &Value) {
        (0..2).for_each(|k| self.cluster().edit(k, change));
    }

    pub(super) fn start_daemons(&mut self) {
        (0..2).for_each(|k| self.mounted.cluster.start(k));
    }

    /// Starts the cluster, and chooses the replica for the fault.
    pub(super) fn start(&mut self) {
        self.start_daemons();
        self.faulty = 1 - self.cluster().wait_settled(180);
        self.cluster().make_table();
    }

    /// Makes a change while the member that has the fault is stopped.
    pub(super) fn offline(&mut self, change: impl FnOnce(&mut Lab)) {
        assert_eq!(self.mounted.cluster.nodes[self.faulty].stop(60), Some(0));
        change(self);
        self.mounted.cluster.start(self.faulty);
    }

    /// Kills and starts the daemon that has the fault, and waits until it responds.
    pub(super) fn restart_daemon(&mut self) {
        self.mounted.cluster.nodes[self.faulty].kill_daemon();
        self.mounted.cluster.start(self.faulty);
        wait_until("the daemon", 60, || self.node().dump().is_some());
    }

    pub(super) fn reload(&self) {
        let running = self.cluster().nodes.iter().filter(|node| node.is_active_server());
        running.for_each(|node| node.signal(Signal::HUP));
    }

    pub(super) fn write_segments(&mut self, count: usize) {
        let primary = &self.mounted.cluster.nodes[self.mounted.cluster.leader()];
        for _ in 0..count {
            primary.column("INSERT INTO acked VALUES (1)").expect("a commit");
            let name = primary.sql("SELECT pg_walfile_name(pg_switch_wal())");
            self.segments.push(name.expect("a segment"));
        }
    }

    pub(super) fn has_archived_segments(&self) -> bool {
        self.segments.iter().all(|name| self.dir.path().join(name).exists())
    }

    /// Waits until a new row has reached every running member.
    pub(super) fn wait_for_replicated_write(&self) {
        let site = self.source.as_ref().unwrap_or(self.cluster());
        site.wait_writable(180);
        site.make_table();
        wait_until("a commit", 60, || {
            site.nodes[site.leader()].column("INSERT INTO acked VALUES (7)").is_some()
        });
        for k in (0..2).filter(|k| self.cluster().nodes[*k].is_active_server()) {
            wait_until("the new row", 180, || self.cluster().stored(k).contains(&7));
        }
        self.cluster().assert_same_data();
    }
}
