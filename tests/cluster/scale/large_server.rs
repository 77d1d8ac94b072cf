//! Checks P9 on a cluster with 1,000 sessions, 50 logical slots and slow checkpoints, recoveries and
//! copies. Surus must cause no crash recovery, begin no long step again, and log no warning during
//! planned work.
use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::{Map, json};

use super::observer::{Observed, Observer};
use super::slow_io::SlowIo;
use crate::harness::cluster::{Cluster, Spec, merge, wait_until};
use crate::harness::process;
use crate::harness::sessions::{Load, Sessions};
use crate::harness::sql::Sql;

const LOAD: Load =
    Load { sessions: 1_000, active: 50, rows: 1_000, pause: Duration::from_millis(1_000) };
const SLOTS: usize = 50;
/// The size of each of the two tables.
const PAGES: u32 = 2_500;
/// The longest wait for one event, in seconds.
const EVENT_S: u64 = 600;

struct Large {
    // The sessions end before the cluster does.
    sessions: Sessions,
    cluster: Cluster,
    slow_io: SlowIo,
    /// The number of times that every row has been updated.
    updates: u32,
}

fn spec() -> Spec {
    let slot = json!({"type": "logical", "database": "postgres", "plugin": "pgoutput"});
    let slots: Map<_, _> = (0..SLOTS).map(|n| (format!("consumer{n}"), slot.clone())).collect();
    // Only the checkpoints that Surus requests write the buffers.
    let parameters = json!({"shared_buffers": "128MB", "max_wal_size": "2GB",
        "checkpoint_timeout": "1h", "bgwriter_lru_maxpages": 0, "autovacuum": "off",
        "max_replication_slots": SLOTS + 10});
    let dcs = json!({"synchronous_mode": true, "slots": slots, "retry_timeout": 10, "loop_wait": 2,
        "postgresql": {"parameters": parameters}});
    let mut file = Sessions::settings(LOAD.sessions);
    let raft = json!({"password": "long-enough-for-no-warning"});
    merge(&mut file, &json!({"bootstrap": {"dcs": dcs}, "raft": raft}));
    Spec { ttl_s: 30, file, ..Spec::default() }
}

impl Large {
    fn start() -> Option<Large> {
        let mut cluster = Cluster::plan(spec())?;
        let slow_io = SlowIo::of(&mut cluster);
        for k in cluster.numbers() {
            fs::set_permissions(cluster.nodes[k].config(), PermissionsExt::from_mode(0o600))
                .expect("the file exists");
            cluster.start(k);
        }
        let sessions = Sessions::open(&cluster, cluster.wait_settled(EVENT_S), LOAD);
        sessions.set_loaded(true);
        let large = Large { sessions, cluster, slow_io, updates: 0 };
        large.create_table("TABLE logged");
        Some(large)
    }

    fn run(&self, statement: &str) -> Option<String> {
        let at = self.cluster.address(self.cluster.wait_writable(EVENT_S));
        let session = Sql::connect(&at.host, at.postgresql, Duration::from_secs(EVENT_S));
        let result = session.and_then(|session| session.value(statement));
        result.unwrap_or_else(|error| panic!("{statement}: {error:?}"))
    }

    /// Creates a table with one row on each page.
    fn create_table(&self, table: &str) {
        self.run(&format!(
            "CREATE {table} WITH (fillfactor = 10) AS \
             SELECT 0 AS updates, repeat('x', 500) FROM generate_series(1, {PAGES})"
        ));
    }

    /// Waits until every member has every slot ready and the sessions are on the primary. Returns
    /// the primary.
    fn settle(&self) -> usize {
        let primary = self.cluster.wait_settled(EVENT_S);
        self.sessions.follow(primary);
        let count = "SELECT count(*) FROM pg_replication_slots WHERE slot_type = 'logical'";
        wait_until("the slots and the sessions", EVENT_S, || {
            // The copy of a slot becomes ready when its consumer has passed a newer checkpoint.
            self.run("SELECT txid_current(); CHECKPOINT");
            self.run(
                "SELECT pg_replication_slot_advance(slot_name, pg_current_wal_flush_lsn()) \
                 FROM pg_replication_slots WHERE slot_type = 'logical' AND NOT active",
            );
            std::thread::sleep(Duration::from_secs(2));
            self.cluster.nodes.iter().all(|node| node.sql(count) == Some(SLOTS.to_string()))
                && !self.cluster.ctl(primary, &["list"]).1.contains("not ready")
                && self.sessions.count_open() == LOAD.sessions
                && self.cluster.settled() == Some(primary)
        });
        primary
    }

    /// Dirties every page of the logged table, and runs `act` with I/O so slow that writing these
    /// pages takes `seconds`. `act` gets the primary.
    fn event(
        &mut self,
        name: &str,
        seconds: u64,
        act: impl Fn(&mut Large, usize),
    ) -> Vec<Observed> {
        let primary = self.settle();
        self.run("CHECKPOINT");
        self.run("UPDATE logged SET updates = updates + 1");
        self.updates += 1;
        let (observer, started) = (Observer::start(&self.cluster), Instant::now());
        self.slow_io.set(Duration::from_secs(seconds) / PAGES);
        act(self, primary);
        self.cluster.wait_settled(EVENT_S);
        self.slow_io.set(Duration::ZERO);
        self.settle();
        let observed = observer.finish();
        eprintln!("{name} took {:.0?}: {observed:#?}", started.elapsed());
        let rows =
            self.run(&format!("SELECT count(*) FROM logged WHERE updates = {}", self.updates));
        assert_eq!(rows, Some(PAGES.to_string()), "{name}: a commit was lost");
        observed
    }

    /// Commits a transaction that no standby receives. Without one, the primary needs no rewind.
    fn diverge(&self, primary: usize) {
        let processes = process::of(&self.cluster.nodes[primary].data()).into_iter();
        for pid in processes.filter(|pid| process::title(*pid).contains("walsender")) {
            process::signal(pid, Signal::STOP);
        }
        self.run("SET synchronous_commit = local; CREATE TABLE lost ()");
    }

    fn ctl(&self, args: &[&str]) {
        let (code, output) = self.cluster.ctl(0, &[&["--strict"], args, &["--force"]].concat());
        assert_eq!(code, 0, "{args:?}: {output}");
    }
}

/// Returns what is wrong with an event in which some member must have shown `step`.
fn faults(observed: &[Observed], step: &str, unclean_starts_max: usize) -> Vec<String> {
    let mut faults = Vec::new();
    if !observed.iter().flat_map(|it| &it.long_steps).any(|it| it == step) {
        faults.push(format!("no member showed a long {step}"));
    }
    let total: usize = observed.iter().map(|it| it.unclean_starts.len()).sum();
    if total > unclean_starts_max || observed.iter().any(|it| it.unclean_starts.len() > 1) {
        faults.push(format!("Surus caused a crash recovery in an event with a long {step}"));
    }
    for Observed { long_steps, .. } in observed {
        if BTreeSet::from_iter(long_steps).len() < long_steps.len() {
            faults.push(format!("a step was begun again: {long_steps:?}"));
        }
    }
    faults
}

/// Like [`faults`], for planned work.
fn planned_faults(observed: &[Observed], step: &str, unclean_starts_max: usize) -> Vec<String> {
    let warnings = observed.iter().flat_map(|it| it.warnings.clone());
    faults(observed, step, unclean_starts_max).into_iter().chain(warnings).collect()
}

#[test]
#[ignore = "run by scripts/test part large"]
fn large_server_completes_every_long_step() {
    let Some(mut large) = Large::start() else { return };
    let mut found = Vec::new();

    // Only a shutdown checkpoint writes the pages of an unlogged table.
    large.create_table("UNLOGGED TABLE unlogged");
    let observed = large.event("a stop", 50, |large, primary| {
        assert_eq!(large.cluster.nodes[primary].stop(EVENT_S), Some(0));
        large.cluster.wait_writable(EVENT_S);
        large.cluster.start(primary);
    });
    found.extend(planned_faults(&observed, "shutdown", 0));

    let observed = large.event("a rolling restart", 20, |large, _| {
        large.ctl(&["restart", "e2e", "--rolling"]);
    });
    found.extend(planned_faults(&observed, "checkpoint", 0));

    let observed = large.event("a switchover", 130, |large, _| large.ctl(&["switchover", "e2e"]));
    found.extend(planned_faults(&observed, "checkpoint", 0));

    // A rewound or copied data directory has never been shut down.
    let killed = large.settle();
    let mut observed = large.event("a failover", 20, |large, primary| {
        large.diverge(primary);
        large.cluster.nodes[primary].kill();
        large.run("UPDATE logged SET updates = updates");
        large.cluster.start(primary);
    });
    // The kill requires one crash recovery. The server's log shows it only if the member starts as
    // a standby before it knows the new leader. Otherwise it runs in single-user mode.
    let starts = &mut observed[killed].unclean_starts;
    if starts.first().is_some_and(|line| line.contains("last known up")) {
        starts.remove(0);
    }
    found.extend(faults(&observed, "rewind", 1));

    let observed = large.event("a power failure", 50, |large, _| {
        large.cluster.nodes.iter_mut().for_each(|node| node.kill());
        large.cluster.numbers().into_iter().for_each(|k| large.cluster.start(k));
    });
    found.extend(faults(&observed, "recovery", 3));

    let observed = large.event("a replica build", 10, |large, primary| {
        let replica = large.cluster.nodes[large.cluster.others(primary)[0]].name.clone();
        large.ctl(&["reinit", "e2e", &replica, "--wait"]);
    });
    found.extend(planned_faults(&observed, "base_backup", 1));
    assert_eq!(found, [""; 0]);
}
