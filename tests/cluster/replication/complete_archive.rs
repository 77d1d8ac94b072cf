//! Plays seeded histories of leader changes, lags and archive outages, and then restores the first
//! backup (P13). Both kinds of archive reject a file that they already have with other contents.
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::process::Signal;
use serde_json::json;
use surus_pure::random;

use super::defaults::wait_for_quorum_standbys;
use crate::cutover::fixture::{ctl, run};
use crate::harness::cluster::{Cluster, Spec, bin_dir, major_version, wait_until};
use crate::harness::node::Node;
use crate::harness::process;
use crate::harness::sql::Sql;
use crate::provision::origin::{as_postgres, is_installed};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Tool {
    /// The example of PostgreSQL's manual, made atomic. It also rejects an identical file.
    Copy,
    Pgbackrest,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Switchover,
    /// The primary fails with commits of its own, returns, and is rewound.
    Rewind,
    /// The primary fails with its disk.
    Loss,
    /// A failover during which one replica does not replay.
    Lag,
}

const STEPS: [Step; 4] = [Step::Switchover, Step::Rewind, Step::Loss, Step::Lag];

#[test]
fn archive_of_copy_command_has_every_surviving_row() {
    play_histories(Tool::Copy);
}

#[test]
fn archive_of_pgbackrest_has_every_surviving_row() {
    // Debian 12's pgBackRest supports no later version.
    if is_installed("pgbackrest") && major_version().is_some_and(|major| major <= 15) {
        play_histories(Tool::Pgbackrest);
    }
}

/// Plays one history with each step once. `SURUS_ALL=1` selects three histories of twice that
/// length, and `SURUS_SEED` the first of them.
fn play_histories(tool: Tool) {
    let first: u64 = std::env::var("SURUS_SEED").map_or(0, |it| it.parse().expect("a number"));
    let (histories, rounds) = if std::env::var_os("SURUS_ALL").is_some() { (3, 2) } else { (1, 1) };
    for seed in first..first + histories {
        println!("seed {seed}");
        let Some(mut history) = History::begin(tool, seed) else { return };
        let mut steps = STEPS.repeat(rounds);
        while !steps.is_empty() {
            let step = steps.remove(history.below(steps.len()));
            history.play(step);
        }
        history.check();
    }
}

struct History {
    cluster: Cluster,
    tool: Tool,
    random: u64,
    rows: u64,
}

impl History {
    fn begin(tool: Tool, seed: u64) -> Option<History> {
        let initdb = json!([{"wal-segsize": "1"}, {"locale": "C"}, {"auth": "trust"}, "no-sync"]);
        let file = json!({"bootstrap": {"initdb": initdb}});
        let cluster = Cluster::plan(Spec { file, ..Spec::default() }.in_default_mode())?;
        let mut history = History { cluster, tool, random: seed, rows: 0 };
        for name in ["archive", "backup"] {
            fs::create_dir(history.path(name)).expect("a directory");
            history.cluster.chown_to_daemon_user(&history.path(name));
        }
        for k in history.cluster.numbers() {
            history.configure(k);
            history.cluster.start(k);
        }
        let leader = history.cluster.wait_settled(120);
        history.cluster.make_table();
        let node = &history.cluster.nodes[leader];
        if tool == Tool::Pgbackrest {
            let create = format!("{} stanza-create", history.pgbackrest(&node.dir, &node.data()));
            let at = format!(
                "--pg1-socket-path={} --pg1-port={}",
                node.dir.display(),
                node.at.postgresql
            );
            as_postgres("sh", &["-c", &format!("{create} {at}")]);
        }
        let source = format!("host=127.0.0.1 port={} user=replicator", node.at.postgresql);
        let data = history.path("backup/data").display().to_string();
        tool_as_postgres("pg_basebackup", &["-d", &source, "-D", &data, "-cfast", "--no-sync"]);
        Some(history)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.cluster.root().join(name)
    }

    fn below(&mut self, end: usize) -> usize {
        (random::next(&mut self.random) % end as u64) as usize
    }

    fn pgbackrest(&self, home: &Path, data: &Path) -> String {
        format!(
            "pgbackrest --no-config --stanza=main --repo1-path={} \
             --log-level-file=off --lock-path={} --pg1-path={}",
            self.path("archive").display(),
            home.display(),
            data.display()
        )
    }

    /// Returns archive_command and restore_command for the server in `data`.
    fn commands(&self, home: &Path, data: &Path) -> [String; 2] {
        let (archive, tool) = (self.path("archive/%f"), self.pgbackrest(home, data));
        let (archive, part) = (archive.display(), home.join("part"));
        let part = part.display();
        match self.tool {
            Tool::Copy => [
                format!("test ! -f {archive} && cp %p {part} && mv {part} {archive}"),
                format!("cp {archive} %p"),
            ],
            Tool::Pgbackrest => [
                format!("{tool} --compress-type=lz4 archive-push %p"),
                format!("{tool} archive-get %f %p"),
            ],
        }
    }

    fn configure(&self, k: usize) {
        let node = &self.cluster.nodes[k];
        let available =
            |command: String| format!("test ! -e {} && {command}", self.path("outage").display());
        let [push, get] = self.commands(&node.dir, &node.data()).map(available);
        let parameters = json!({"archive_mode": "on", "archive_command": push, "unix_socket_directories": node.dir});
        let postgresql =
            json!({"parameters": parameters, "recovery_conf": {"restore_command": get}});
        self.cluster.edit(k, &json!({ "postgresql": postgresql }));
    }

    /// Makes the archive unavailable in two of three cases, and otherwise available.
    fn draw_outage(&mut self) {
        match self.below(3) {
            0 => drop(fs::remove_file(self.path("outage"))),
            _ => fs::write(self.path("outage"), "").expect("written"),
        }
    }

    /// Completes up to three segments, and leaves a row in the next one.
    fn write(&mut self, leader: usize, commit: &str) {
        for segment in (0..=1 + self.below(3)).rev() {
            self.rows += 1;
            let insert = format!("INSERT INTO acked VALUES ({})", self.rows);
            run(&self.cluster, leader, &format!("SET synchronous_commit = {commit}; {insert}"));
            if segment > 0 {
                run(&self.cluster, leader, "SELECT pg_switch_wal()");
            }
        }
    }

    fn play(&mut self, step: Step) {
        let old = self.cluster.wait_settled(120);
        let replica = self.cluster.others(old)[self.below(2)];
        println!("{step:?} of n{}, with n{}", old + 1, replica + 1);
        self.draw_outage();
        if matches!(step, Step::Lag) {
            self.cluster.pause_replay(replica, old);
        }
        self.write(old, "on");
        self.await_replicas(old);
        if matches!(step, Step::Switchover) {
            let name = &self.cluster.nodes[replica].name;
            ctl(&self.cluster, old, 0, &["switchover", "--force", "--candidate", name]);
            return;
        }
        if matches!(step, Step::Rewind) {
            let senders = self.cluster.nodes[old].column("SELECT pid FROM pg_stat_replication");
            for pid in senders.into_iter().flatten().flatten() {
                process::signal(pid.parse().expect("a PID"), Signal::STOP);
            }
            self.write(old, "local");
        }
        self.cluster.nodes[old].kill();
        if matches!(step, Step::Loss) {
            self.cluster.nodes[old].wipe_data();
            fs::remove_dir_all(retained_dir(&self.cluster.nodes[old])).ok();
        }
        let new = self.cluster.wait_writable(120);
        self.draw_outage();
        self.write(new, "local");
        self.cluster.nodes[replica].sql("SELECT pg_wal_replay_resume()");
        self.cluster.start(old);
    }

    /// Waits until both replicas have received the leader's WAL and can be promoted.
    fn await_replicas(&self, leader: usize) {
        let query = "SELECT count(*) FROM pg_stat_replication \
                     WHERE sync_state = 'quorum' AND flush_lsn = pg_current_wal_flush_lsn()";
        wait_for_quorum_standbys(&self.cluster, leader, 2);
        let leader = &self.cluster.nodes[leader];
        wait_until("both replicas", 60, || leader.sql(query).as_deref() == Some("2"));
    }

    fn check(&mut self) {
        let leader = self.cluster.wait_settled(120);
        fs::remove_file(self.path("outage")).ok();
        self.write(leader, "on");
        let surviving = self.cluster.stored(leader);
        // The checkpoint requests the archiving of old segments that have no status file.
        run(&self.cluster, leader, "SELECT pg_switch_wal(); CHECKPOINT; SELECT pg_reload_conf()");
        wait_until("every archiver to be idle", 240, || self.cluster.nodes.iter().all(is_idle));
        assert!(surviving.len() > STEPS.len(), "{surviving:?}");
        // Surus archives the WAL that it has set aside without a status file.
        let mut last = None;
        wait_until("the restore to have every row", 120, || {
            let missing: Vec<u64> = surviving.difference(&self.restored()).copied().collect();
            if last.replace(missing.clone()).as_ref() != Some(&missing) {
                println!("the restore lacks the rows {missing:?}");
            }
            missing.is_empty()
        });
    }

    /// Recovers a copy of the first backup with PostgreSQL alone, and returns its rows.
    fn restored(&self) -> BTreeSet<u64> {
        let (home, data) = (self.path("backup"), self.path("backup/restored"));
        let [_, get] = self.commands(&home, &data);
        let dir = data.display().to_string();
        fs::remove_dir_all(&data).ok();
        as_postgres("cp", &["-a", &home.join("data").display().to_string(), &dir]);
        let conf = format!(
            "listen_addresses = ''\nunix_socket_directories = '{dir}'\nfsync = off\n\
             shared_buffers = 16MB\nhot_standby = off\nrestore_command = '{get}'\n"
        );
        for (name, text) in [("postgresql.conf", &conf[..]), ("recovery.signal", "")] {
            fs::write(data.join(name), text).expect("written");
        }
        tool_as_postgres("pg_ctl", &["start", "-D", &dir, "-l", &format!("{dir}/log")]);
        let mut rows = None;
        wait_until("the end of the recovery", 120, || {
            let session = Sql::connect(&dir, 5432, Duration::from_secs(10));
            rows = session.and_then(|it| it.column("SELECT id FROM acked")).ok();
            rows.is_some()
        });
        tool_as_postgres("pg_ctl", &["stop", "-D", &dir, "-mimmediate"]);
        rows.into_iter().flatten().flatten().map(|id| id.parse().expect("a number")).collect()
    }
}

fn retained_dir(node: &Node) -> PathBuf {
    node.dir.join("data.unarchived")
}

/// Returns true if no file waits for the node's archiver.
fn is_idle(node: &Node) -> bool {
    let entries = fs::read_dir(node.data().join("pg_wal/archive_status")).expect("a directory");
    !entries.flatten().any(|entry| entry.path().extension().is_some_and(|it| it == "ready"))
}

fn tool_as_postgres(name: &str, arguments: &[&str]) {
    let program = bin_dir().expect("the binaries were found earlier").join(name);
    as_postgres(&program.display().to_string(), arguments);
}
