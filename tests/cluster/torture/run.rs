//! One torture run: start a cluster and clients, inject faults, revert them, and check the result.
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::json;
use surus_pure::config::SynchronousMode;

use super::checker::{Mode, Report, Rules, check};
use super::clients::{Clients, TABLES};
use super::clocks::Clocks;
use super::cluster::{Cluster, Node, Spec, merge};
use super::faults::{Step, longest_ttl_s, schedule};
use super::history::{Entry, Final, lsn_of};
use super::inject::{FaultInjector, FaultTargets};
use super::network::Network;
use super::sessions::{Load, Sessions};
use super::sql::Sql;
use super::state_disks::state_disks;
use super::wall_clock::WallClocks;
use super::{http, process, stalls};

const TTL_S: u32 = 3;
/// The cluster's initial `ttl` and `loop_wait`, in seconds.
pub const DEFAULT_TIMINGS_S: (u32, u32) = (TTL_S, 1);
const LAG_MAX: u64 = 131_072;
/// All replicas must stream again within this many seconds after the faults are reverted.
const RECOVERY_TIMEOUT_S: u64 = 120;
/// The interval at which the operator runs `doctor` while a replica does not stream.
const DOCTOR_INTERVAL: Duration = Duration::from_secs(10);
/// The duration of the faults, divided by the duration of the stalls that follow them.
const STALL_SHARE: u64 = 5;
/// Parts of the log lines with which a node begins to rewind or replace its data.
const REPAIRS: [&str; 2] = ["rewinding the data directory", "building this replica"];

#[derive(Clone, Debug)]
pub struct Settings {
    pub seconds: u64,
    pub nodes: usize,
    /// The cluster's `synchronous_mode`.
    pub mode: SynchronousMode,
    pub seed: u64,
    /// The number of additional sessions on the primary. A tenth of them run queries.
    pub sessions: usize,
    /// Whether the members share a WAL archive, which stays reachable during partitions.
    pub has_archive: bool,
}

impl Settings {
    /// Parses text such as `minutes=10 mode=sync nodes=5 seed=7`. Omitted keys use defaults.
    pub fn parse(text: &str) -> Result<Settings, String> {
        let mode = SynchronousMode::Quorum;
        let mut settings =
            Settings { seconds: 60, nodes: 3, mode, seed: 1, sessions: 0, has_archive: false };
        for item in text.split_whitespace() {
            let (key, value) = item.split_once('=').ok_or(format!("{item}: expected KEY=VALUE"))?;
            let number = || value.parse::<u64>().map_err(|_| format!("{item}: not a number"));
            match (key, value) {
                ("minutes", _) => settings.seconds = 60 * number()?,
                ("seconds", _) => settings.seconds = number()?,
                ("nodes", "3" | "5") => settings.nodes = number()? as usize,
                ("seed", _) => settings.seed = number()?,
                ("sessions", _) => settings.sessions = number()? as usize,
                ("archive", "on" | "off") => settings.has_archive = value == "on",
                ("mode", "async") => settings.mode = SynchronousMode::Off,
                ("mode", "sync") => settings.mode = SynchronousMode::On,
                ("mode", "quorum") => settings.mode = SynchronousMode::Quorum,
                _ => {
                    let known =
                        "nodes must be 3 or 5, archive on or off, and mode async, sync or quorum";
                    return Err(format!("{item}: unknown; {known}"));
                }
            }
        }
        Ok(settings)
    }

    fn steps(&self) -> Vec<Step> {
        schedule(self.seed, self.nodes, u64::from(TTL_S) * 1000, self.seconds * 1000)
    }

    fn rules(&self) -> Rules {
        let mode = match self.mode {
            SynchronousMode::Off => Mode::Async { lag_max: LAG_MAX },
            SynchronousMode::On | SynchronousMode::Quorum => Mode::Sync,
        };
        let ttl = u64::from(longest_ttl_s(&self.steps(), TTL_S)) * 1_000_000;
        Rules { mode, ttl, pause: 500_000 }
    }

    fn load(&self) -> Load {
        let pause = Duration::from_millis(500);
        Load { sessions: self.sessions, active: self.sessions / 10, rows: 20_000, pause }
    }

    fn spec(&self) -> Spec {
        let synchronous_mode = match self.mode {
            // The default mode also has the default number of standbys.
            SynchronousMode::Quorum => json!(null),
            mode => json!(mode == SynchronousMode::On),
        };
        let dcs = json!({
            "maximum_lag_on_failover": LAG_MAX,
            "synchronous_mode": synchronous_mode,
            "postgresql": { "parameters": { "max_wal_size": "256MB" } },
        });
        let mut file = Sessions::settings(self.sessions);
        merge(&mut file, &json!({ "bootstrap": { "dcs": dcs } }));
        Spec { nodes: self.nodes, ttl_s: TTL_S, file, ..Spec::default() }
    }
}

pub struct Outcome {
    pub report: Report,
    pub back: Option<Duration>,
    pub ended: usize,
    /// The run's directory, which is kept if there are violations.
    pub dir: PathBuf,
}

/// Runs one torture test. Returns `None` if this environment does not support it.
///
/// # Panics
/// Panics if the cluster cannot be started.
pub fn torture(settings: &Settings) -> Option<Outcome> {
    println!("{settings:?}");
    let network = Network::make(settings.nodes)?;
    let mut cluster = network.plan(settings.spec())?;
    let clocks = Clocks::make(settings.nodes, &cluster.root())?;
    let means = fault_targets(&mut cluster, network, &clocks);
    if settings.has_archive {
        add_archive(&cluster);
    }
    println!("{}", cluster.root().display());
    cluster.numbers().into_iter().for_each(|k| cluster.start(k));
    let leader = cluster.wait_settled(90);
    // If this request were rejected, all operator requests among the faults would be too, and they
    // would have no effect.
    cluster.configure(leader, &json!({ "loop_wait": DEFAULT_TIMINGS_S.1 }));
    make_tables(&cluster, leader);
    let sessions = Arc::new(Sessions::open(&cluster, leader, settings.load()));
    sessions.set_loaded(true);
    let clients = Clients::start(cluster.addresses(), leader, sessions.clone());
    let started = clients.started();
    let mut injector = FaultInjector::new(&mut cluster, &means, started);
    let back = inject_faults(&mut injector, settings, &clients);
    let stall_ms = settings.seconds * 1000 / STALL_SHARE;
    let harm = back.and_then(|_| stalls::inject(&mut injector, settings.seed, stall_ms).err());
    let ended = injector.ended;
    drop(injector);
    let history = clients.stop();
    let (open, closed) = (sessions.count_open(), sessions.count_ended());
    println!("additional sessions: {open} are open, {closed} have ended");
    drop(sessions);
    let dir = cluster.root();
    let violations = check_recovery(&mut cluster, back);
    let (last, unequal) = final_state(&cluster);
    let mut report = check(&history, &last, settings.rules());
    report.violations.extend(violations);
    report.violations.extend(harm);
    report.violations.extend(unequal);
    report.violations.extend(cluster.nodes.iter().flat_map(false_alarms));
    report.violations.extend(panics(&cluster));
    report.violations.extend(stop(&mut cluster));
    if !report.violations.is_empty() {
        save_history(&dir, &history, &last);
        cluster.keep();
    }
    println!("took {:.0?} in total", started.elapsed());
    drop(cluster);
    drop(means);
    Some(Outcome { report, back, ended, dir })
}

/// Configures an archive that keeps the first file of each name.
fn add_archive(cluster: &Cluster) {
    let dir = cluster.root().join("archive");
    fs::create_dir(&dir).expect("create the archive");
    cluster.chown_to_daemon_user(&dir);
    let dir = dir.display();
    let store = format!("test -e {dir}/%f || (cp %p {dir}/new.$$ && mv {dir}/new.$$ {dir}/%f)");
    let change = json!({"postgresql": {
        "parameters": {"archive_mode": "on", "archive_command": store},
        "recovery_conf": {"restore_command": format!("cp {dir}/%f %p")},
    }});
    cluster.numbers().into_iter().for_each(|k| cluster.edit(k, &change));
}

/// Uses a long timeout, because a commit waits for a synchronous standby that has just started.
fn make_tables(cluster: &Cluster, leader: usize) {
    let at = cluster.address(leader);
    let connect = Sql::connect(&at.host, at.postgresql, Duration::from_secs(20));
    let sql = connect.unwrap_or_else(|error| panic!("could not connect to {}: {error:?}", at.host));
    for statement in TABLES {
        sql.column(statement).unwrap_or_else(|error| panic!("{statement}: {error:?}"));
    }
}

/// Sets up the fault targets available in this environment. Every node gets separate clocks and a
/// separate disk.
fn fault_targets(cluster: &mut Cluster, network: Network, clocks: &Clocks) -> FaultTargets {
    let wall =
        WallClocks::make(cluster.nodes.len(), &cluster.root()).expect("the clock library builds");
    for k in cluster.numbers() {
        cluster.nodes[k].prefix.extend(clocks.prefix(k).into_iter().chain(wall.prefix(k)));
    }
    FaultTargets { network, disks: state_disks(cluster).unwrap_or_default(), clocks: wall }
}

/// Injects the scheduled faults. Returns the recovery time after they are reverted.
fn inject_faults(
    injector: &mut FaultInjector,
    settings: &Settings,
    clients: &Clients,
) -> Option<Duration> {
    let started = Instant::now();
    let steps = settings.steps();
    for step in &steps {
        injector.run_until(started + Duration::from_millis(step.at_ms));
        injector.inject(step, clients.writable());
    }
    injector.run_until(started + Duration::from_secs(settings.seconds));
    injector.heal();
    let healed = Instant::now();
    let mut examined = healed;
    while healed.elapsed() < Duration::from_secs(RECOVERY_TIMEOUT_S) {
        injector.run_until(Instant::now() + Duration::from_millis(200));
        if is_paused(injector.cluster) {
            // The pause request was handled by a node that was frozen until now.
            injector.resume(&Arc::default());
            injector.run_until(Instant::now() + Duration::from_secs(1));
        } else if is_healthy(injector.cluster) && clients.writes_since(healed) > 0 {
            let back = healed.elapsed();
            injector.log_event(&format!("healthy {back:.1?} after the faults were reverted"));
            return Some(back);
        } else if examined.elapsed() > DOCTOR_INTERVAL {
            injector.reinitialize_stranded_members();
            examined = Instant::now();
        }
    }
    injector.log_event("NOT HEALTHY IN TIME");
    None
}

/// Returns the only node that accepts writes. All nodes are queried concurrently with a long
/// timeout, because the machine is busy.
fn leader(cluster: &Cluster) -> Option<usize> {
    let answers: Vec<bool> = std::thread::scope(|scope| {
        let ask = |k: usize| {
            scope.spawn(move || column(cluster, k, "SELECT pg_is_in_recovery()") == ["f"])
        };
        let threads: Vec<_> = cluster.numbers().into_iter().map(ask).collect();
        threads.into_iter().map(|thread| thread.join().unwrap_or(false)).collect()
    });
    let mut leaders = cluster.numbers().into_iter().filter(|k| answers[*k]);
    leaders.next().filter(|_| leaders.next().is_none())
}

/// Returns true if one node accepts writes and all other nodes stream from it.
fn is_healthy(cluster: &Cluster) -> bool {
    let query = "SELECT application_name FROM pg_stat_replication WHERE state = 'streaming'";
    leader(cluster).is_some_and(|leader| {
        let names = column(cluster, leader, query);
        let streams = |k: &usize| names.contains(&cluster.nodes[*k].name);
        cluster.others(leader).iter().all(streams)
    })
}

/// Returns true while any node reports a pause, during which no leader is replaced.
fn is_paused(cluster: &Cluster) -> bool {
    let cluster_body =
        |k: usize| http::get_json(&cluster.nodes[k].rest(), "/cluster").unwrap_or_default();
    cluster.numbers().into_iter().any(|k| cluster_body(k)["pause"] == true)
}

fn check_recovery(cluster: &mut Cluster, back: Option<Duration>) -> Vec<String> {
    let mut violations = Vec::new();
    if back.is_none() {
        violations.push(format!("not writable with all replicas after {RECOVERY_TIMEOUT_S} s"));
        for k in cluster.numbers() {
            let (_, dump) = cluster.surus(&["dump", "-c"], k);
            fs::write(cluster.nodes[k].dir.join("dump.txt"), dump).ok();
        }
    }
    violations
}

/// Returns the leader's final contents and a violation for each node whose contents differ.
fn final_state(cluster: &Cluster) -> (Final, Vec<String>) {
    let Some(leader) = leader(cluster) else {
        return (Final::default(), vec![String::from("no node accepts writes at the end")]);
    };
    let mut unequal = Vec::new();
    let wanted = contents(cluster, leader);
    for k in cluster.others(leader) {
        let started = Instant::now();
        while contents(cluster, k) != wanted && started.elapsed() < Duration::from_secs(60) {
            std::thread::sleep(Duration::from_millis(300));
        }
        if contents(cluster, k) != wanted {
            unequal.push(format!("the contents of n{} differ from n{}", k + 1, leader + 1));
        }
    }
    (read_final(cluster, leader), unequal)
}

/// Returns the row counts and checksums of the tables.
fn contents(cluster: &Cluster, k: usize) -> Option<String> {
    let rows = column(
        cluster,
        k,
        "SELECT (SELECT count(*) || ' ' || sum(hashint8(seq * 100 + client)::bigint) FROM torture_set)
             || ' ' || (SELECT count(*) || ' ' || sum(hashint8(stamp)::bigint) FROM torture_steps)",
    );
    rows.into_iter().next()
}

/// Returns the first column of a query that may be slow.
fn column(cluster: &Cluster, k: usize, statement: &str) -> Vec<String> {
    let at = cluster.address(k);
    let sql = Sql::connect(&at.host, at.postgresql, Duration::from_secs(20)).ok();
    let rows = sql.and_then(|sql| sql.column(statement).ok()).unwrap_or_default();
    rows.into_iter().flatten().collect()
}

fn read_final(cluster: &Cluster, leader: usize) -> Final {
    let node = &cluster.nodes[leader];
    let numbers = |statement: &str| -> Vec<Vec<u64>> {
        let row = |text: String| text.split(' ').flat_map(str::parse).collect();
        column(cluster, leader, statement).into_iter().map(row).collect()
    };
    let set = numbers("SELECT client || ' ' || seq || ' ' || place FROM torture_set");
    let steps = numbers("SELECT version || ' ' || stamp FROM torture_steps ORDER BY version");
    Final {
        set: set.into_iter().map(|row| (row[0] as usize, row[1], row[2])).collect(),
        steps: steps.into_iter().map(|row| (row[0], row[1])).collect(),
        ends: ends(&node.data(), cluster.timeline(leader)),
        reported: reported(&node.rest()),
    }
}

/// Returns the end LSNs of the timelines before this one, according to PostgreSQL's history file.
fn ends(data: &Path, timeline: u32) -> BTreeMap<u32, u64> {
    let file = data.join(format!("pg_wal/{timeline:08X}.history"));
    let text = fs::read_to_string(file).unwrap_or_default();
    let row = |line: &str| {
        let mut fields = line.split_whitespace();
        Some((fields.next()?.parse().ok()?, lsn_of(fields.next()?)?))
    };
    text.lines().filter_map(row).collect()
}

/// Returns the timelines whose end `GET /history` reports.
fn reported(rest: &str) -> Vec<u32> {
    let rows = http::get_json(rest, "/history").unwrap_or_default();
    let first = |row: &serde_json::Value| row[0].as_u64().map(|timeline| timeline as u32);
    rows.as_array().into_iter().flatten().filter_map(first).collect()
}

/// Returns the node's false reports that its data differs from the primary's. No fault takes a
/// primary's data back, so no member can be ahead. Replay past a fork is true only if the data is
/// rewound or replaced before the node reports another fork.
fn false_alarms(node: &Node) -> Vec<String> {
    let (log, mut alarms, mut unconfirmed) = (node.log_text(), Vec::new(), None);
    let is_report = |line: &&str| line.contains("the member's data differs from the primary's");
    for line in log.lines() {
        let fork = line.split_once("has replayed WAL after").map(|(_, fork)| fork);
        if let Some(fork) = fork {
            alarms.extend(unconfirmed.replace(fork).filter(|earlier| *earlier != fork));
        } else if is_report(&line) {
            alarms.push(line);
        } else if REPAIRS.iter().any(|repair| line.contains(repair)) {
            unconfirmed = None;
        }
    }
    println!("{} reported other data {} times", node.name, log.lines().filter(is_report).count());
    alarms.extend(unconfirmed);
    alarms.iter().map(|alarm| format!("false alarm on {}: {alarm}", node.name)).collect()
}

fn panics(cluster: &Cluster) -> Vec<String> {
    let panicked = cluster.nodes.iter().filter(|node| node.log_count("panicked") > 0);
    panicked.map(|node| format!("the daemon of {} panicked", node.name)).collect()
}

/// Shuts down all nodes cleanly and reports any process that is still running.
fn stop(cluster: &mut Cluster) -> Vec<String> {
    cluster.nodes.iter().for_each(|node| node.signal(Signal::TERM));
    let started = Instant::now();
    let mut running = cluster.nodes.len();
    while running > 0 && started.elapsed() < Duration::from_secs(120) {
        std::thread::sleep(Duration::from_millis(100));
        running = cluster.nodes.iter_mut().map(|node| usize::from(node.is_running())).sum();
    }
    let left = process::left_by_daemon(&cluster.root());
    let mut violations = Vec::new();
    if running > 0 {
        violations.push(format!("{running} daemons did not stop in 120 s"));
    }
    for pid in left {
        violations.push(format!("left running: {pid} {}", process::title(pid)));
    }
    violations
}

/// Writes the history and the final state to files for inspection.
fn save_history(dir: &Path, history: &[Entry], last: &Final) {
    let mut text = String::new();
    for entry in history {
        writeln!(text, "{entry}").expect("writing to a String cannot fail");
    }
    fs::write(dir.join("history.txt"), text).ok();
    fs::write(dir.join("final.txt"), format!("{last:#?}")).ok();
}

fn run_and_check(settings: &Settings) {
    let Some(outcome) = torture(settings) else { return };
    println!("{}", outcome.report);
    println!("recovered in   {:.1?}", outcome.back.unwrap_or_default());
    println!("daemons that exited unexpectedly: {}", outcome.ended);
    let dir = outcome.dir.display();
    assert!(outcome.report.violations.is_empty(), "seed {}, kept in {dir}", settings.seed);
}

/// A short run for the regular test suite. This seed gives eleven faults of ten kinds, mostly on
/// the leader, which is lost more than once.
#[test]
fn short_torture_run_has_no_violations() {
    run_and_check(&Settings::parse("seconds=30 seed=2397").expect("the settings are valid"));
}

/// SURUS_TORTURE holds settings such as "minutes=10 mode=sync nodes=5 seed=7". See scripts/torture.
#[test]
#[ignore = "run by scripts/torture, which sets the duration"]
fn torture_with_settings_from_environment() {
    let settings_text = std::env::var("SURUS_TORTURE").unwrap_or_default();
    run_and_check(
        &Settings::parse(&settings_text).unwrap_or_else(|error| panic!("SURUS_TORTURE: {error}")),
    );
}

#[test]
fn invalid_settings_are_named_in_error() {
    let settings =
        Settings::parse("minutes=2 mode=sync nodes=5 seed=9").expect("the settings are valid");
    assert_eq!((settings.seconds, settings.nodes, settings.seed), (120, 5, 9));
    for wrong in ["minutes", "nodes=4", "mode=strict", "seed=x"] {
        assert!(Settings::parse(wrong).is_err_and(|error| error.starts_with(wrong)), "{wrong}");
    }
}

/// Both synchronous modes must keep every acknowledged commit, because it waited for a standby.
#[test]
fn each_mode_selects_matching_config_and_checker_rules() {
    for (item, config_value, checker_mode) in [
        ("async", json!(false), Mode::Async { lag_max: LAG_MAX }),
        ("sync", json!(true), Mode::Sync),
        ("quorum", json!(null), Mode::Sync),
    ] {
        let settings = Settings::parse(&format!("mode={item}")).expect("a valid mode");
        assert_eq!(settings.spec().file["bootstrap"]["dcs"]["synchronous_mode"], config_value);
        assert_eq!(settings.rules().mode, checker_mode, "{item}");
    }
}
