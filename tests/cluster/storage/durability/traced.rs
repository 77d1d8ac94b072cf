//! A cluster of two nodes that run under strace. Each node has separate file systems for its state,
//! its data, its WAL and a tablespace, so that syncing one of them does not hide a missing flush.
use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::process::Command;

use rustix::process::Signal;
use serde_json::{Value, json};
use surus_host::storage::journal::Journal;

use crate::cutover::fixture::{run, script};
use crate::disk::{self, text, unshare_mounts};
use crate::harness::cluster::{Cluster, Spec, bin_dir};
use crate::harness::process;
use crate::prerequisite::{has, require};
use crate::provision::origin::{is_installed, tool};

/// The node whose directories can be renamed. Its data directory does not exist at first.
pub const SUBDIRECTORIES: usize = 0;
/// The node whose directories are mount points with `lost+found`.
pub const MOUNT_POINTS: usize = 1;

pub const CHECKER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/durability");
const STRACE_OPTIONS: &str = include_str!("../../../durability/strace-options");

pub struct Traced {
    pub cluster: Cluster,
    /// The node that creates the cluster.
    first: usize,
}

pub fn has_python() -> bool {
    let python = Command::new("python3").args(["-c", "import tomllib"]).output();
    has("python", python.is_ok_and(|it| it.status.success()), "needs Python 3.11 or later")
}

impl Traced {
    /// Creates the files without starting anything. Returns `None` if the test is skipped.
    pub fn plan(first: usize) -> Option<Traced> {
        (is_installed("strace") && has_python()).then_some(())?;
        require("namespaces", unshare_mounts())?;
        let cluster = Cluster::plan(Spec { nodes: 2, ..Spec::steady() })?;
        let mut traced = Traced { cluster, first };
        for dir in ["archive", "backup"].map(|name| traced.cluster.root().join(name)) {
            fs::create_dir(&dir).expect("create the directory");
            traced.cluster.chown_to_daemon_user(&dir);
        }
        for k in [SUBDIRECTORIES, MOUNT_POINTS] {
            traced.mount(k);
            traced.configure(k);
            let output = format!("--output={}", traced.trace(k).display());
            // With -D, the daemon remains a child of this process.
            let words = ["strace", "-D", output.as_str()].into_iter().chain(STRACE_OPTIONS.lines());
            traced.cluster.nodes[k].prefix = words.map(String::from).collect();
        }
        traced.cluster.remove_section(1 - first, "bootstrap");
        Some(traced)
    }

    fn trace(&self, k: usize) -> PathBuf {
        self.cluster.nodes[k].dir.with_extension("trace")
    }

    fn mounts(&self, k: usize) -> Vec<PathBuf> {
        let node = &self.cluster.nodes[k];
        let mut all = vec![node.dir.clone(), node.state()];
        all.extend(["disk1", "disk2"].map(|name| node.dir.join(name)));
        all.extend((k == MOUNT_POINTS).then(|| node.data()));
        all
    }

    pub fn wal(&self, k: usize) -> PathBuf {
        self.cluster.nodes[k].dir.join(if k == MOUNT_POINTS { "disk1" } else { "disk1/wal" })
    }

    fn space(&self, k: usize) -> PathBuf {
        self.cluster.nodes[k].dir.join(if k == MOUNT_POINTS { "disk2" } else { "disk2/space" })
    }

    fn mount(&self, k: usize) {
        let node = &self.cluster.nodes[k];
        let config = fs::read(node.config()).expect("read the configuration file");
        for dir in self.mounts(k) {
            fs::create_dir_all(&dir).expect("create the mount point");
            let options = ["-t", "tmpfs", "-o", "size=2G,mode=700", "none", text(&dir)];
            disk::run("mount", &options).expect("mount succeeds");
        }
        fs::write(node.config(), config).expect("write the configuration file");
        let dirs = match k {
            MOUNT_POINTS => {
                [node.data(), self.wal(k), self.space(k)].map(|dir| dir.join("lost+found")).to_vec()
            }
            _ => vec![self.wal(k), self.space(k)],
        };
        dirs.iter().for_each(|dir| fs::create_dir(dir).expect("create the directory"));
        disk::run("chown", &["-R", "postgres:", text(&node.dir)]).expect("chown succeeds");
    }

    /// Unlike in other tests, initdb and pg_basebackup flush their files. The servers do not, which
    /// would hide a missing flush of the daemon. The method `files` does not either.
    fn configure(&self, k: usize) {
        let (dir, node) = (self.cluster.root(), &self.cluster.nodes[k]);
        let (wal, own, other) = (self.wal(k), self.space(k), self.space(1 - k));
        let (root, space) = (dir.display(), own.display());
        let copy = format!(
            "for word; do case $word in --datadir=*) data=${{word#*=}};; esac; done\n\
             cp -a {root}/backup/data/. $data\n\
             cp -a {root}/backup/space/. {space}\n\
             for link in $data/pg_tblspc/*; do ln -sfn {space} $link; done"
        );
        let archive = format!(
            "test ! -e {root}/offline && cp %p {root}/archive/.%f && \
             mv {root}/archive/.%f {root}/archive/%f"
        );
        let psql = bin_dir().expect("the binaries were found earlier").join("psql");
        let create = format!("CREATE TABLESPACE space LOCATION '{space}'");
        let mapping = format!("{}={space}", other.display());
        let file = json!({
            "bootstrap": {
                "initdb": [{"locale": "C"}, "data-checksums", {"waldir": wal}, {"wal-segsize": "1"}],
                "post_bootstrap": format!("{} -c \"{create}\"", psql.display()),
            },
            "postgresql": {
                "basebackup": [{"waldir": wal}, {"tablespace-mapping": mapping}],
                "create_replica_methods": ["basebackup", "files"],
                "files": {"command": script(&dir, &format!("copy-{}", node.name), &copy)},
                "parameters": {"archive_mode": "on", "archive_command": archive},
                "recovery_conf": {"restore_command": format!("cp {root}/archive/%f %p")},
            },
            "restore": {"method": "files", "args": "{type} {target}"},
        });
        self.cluster.edit(k, &file);
    }

    /// Starts both nodes, and gives them the kinds of files that the operations treat specially.
    pub fn start(&mut self) {
        self.cluster.numbers().into_iter().for_each(|k| self.cluster.start(k));
        assert_eq!(self.cluster.wait_settled(120), self.first);
        let tables = "CREATE TABLE kept TABLESPACE space AS SELECT generate_series(1, 1000); \
            CREATE UNLOGGED TABLE cache TABLESPACE space AS SELECT 1";
        run(&self.cluster, self.first, tables);
        let local_files = "cd $0; touch notes; cd data; ln -s $0/notes; mkdir conf.d; \
            echo 'work_mem = 5MB' >conf.d/memory.conf; \
            echo \"include_dir 'conf.d'\" >>postgresql.base.conf; \
            echo $0 | tee server.crt >server.key; chown -Rh postgres: notes conf.d server.*";
        for node in &self.cluster.nodes {
            disk::run("sh", &["-ec", local_files, text(&node.dir)]).expect("the files are written");
        }
    }

    /// Takes the backup that the method `files` restores.
    pub fn back_up(&self) {
        let (backup, at) = (self.cluster.root().join("backup"), self.cluster.address(self.first));
        let dsn =
            format!("host=127.0.0.1 port={} user=replicator password=repl-geheim", at.postgresql);
        let mapping = format!("{}={}/space", self.space(self.first).display(), backup.display());
        let data = backup.join("data");
        let options = ["-d", &dsn, "-D", text(&data), "-T", &mapping, "-c", "fast", "--no-sync"];
        tool("pg_basebackup", &options);
    }

    /// Stops the nodes, and fails if their traces violate a rule.
    #[track_caller]
    pub fn check(mut self) {
        self.cluster.nodes.iter().for_each(|node| node.signal(Signal::TERM));
        self.cluster.nodes.iter_mut().for_each(|node| assert_eq!(node.wait_exit(60), Some(0)));
        let violations: String = (0..2).filter_map(|k| self.violations(k)).collect();
        assert!(violations.is_empty(), "{violations}");
    }

    fn violations(&self, k: usize) -> Option<String> {
        let node = &self.cluster.nodes[k];
        let flows = Journal::read_stopped(&node.state().join("journal")).expect("read the journal");
        let flows: BTreeMap<String, Vec<Value>> = flows
            .into_iter()
            .map(|(flow, records)| (flow, records.into_iter().map(|(_, it)| it).collect()))
            .collect();
        let journal = node.dir.with_extension("journal");
        fs::write(&journal, json!(flows).to_string()).expect("write the records");
        let mut check = Command::new(format!("{CHECKER}/check.py"));
        check.arg(&node.dir).arg("--trace").arg(self.trace(k)).arg("--journal").arg(journal);
        check.arg("--state-dir").arg(node.state());
        check.args(self.mounts(k).iter().map(|dir| format!("--mount={}", dir.display())));
        let output = check.output().expect("the checker starts");
        let printed =
            String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        (!output.status.success()).then(|| format!("\n{}:\n{printed}", node.name))
    }
}

impl Drop for Traced {
    fn drop(&mut self) {
        for node in &mut self.cluster.nodes {
            if std::thread::panicking() {
                node.print_log();
            }
            process::release_shared_memory(&node.dir);
            node.kill();
            disk::run("umount", &["-l", text(&node.dir)]).ok();
        }
    }
}
