//! Measures a cluster's idle cost (CPU, memory, Raft log entries) and its replica build time.
use std::collections::BTreeSet;
use std::fs;
use std::process::Command;
use std::time::{Duration, Instant};

use super::cluster::{self, Cluster, bin_dir, wait_until};
use super::load::Load;
use super::memory::Memory;
use super::process;
use super::sql::{PASSWORD, Sql};

const IDLE: Duration = Duration::from_secs(60);
/// Interval between two polls of the lease.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Number of rows in the replica build's table, about 1 GiB on disk.
const BIG_ROWS: u32 = 950_000;
/// Advances the permanent slots as their consumers would. It writes nothing if there are none.
const CONSUME: &str = "WITH moved AS (INSERT INTO acked SELECT 0, 0 FROM pg_replication_slots \
        WHERE slot_name LIKE 'tool%' LIMIT 1 RETURNING id) \
    SELECT pg_replication_slot_advance(slot_name, pg_current_wal_flush_lsn()) \
        FROM pg_replication_slots WHERE slot_name LIKE 'tool%'";

/// The resources that each node of a cluster uses.
pub struct Cost {
    /// CPU time without PostgreSQL, as a percentage of one core.
    pub percent: Vec<f64>,
    /// PostgreSQL's CPU time, in the same unit.
    pub postgres_percent: Vec<f64>,
    /// The memory that the node would need alone on a host, without PostgreSQL.
    pub resident_mib: Vec<f64>,
    /// The anonymous part of that memory.
    pub private_mib: Vec<f64>,
}

impl Cost {
    /// Returns each node's CPU time including PostgreSQL's, as a percentage of one core.
    pub fn total_percent(&self) -> Vec<f64> {
        self.percent.iter().zip(&self.postgres_percent).map(|(own, server)| own + server).collect()
    }
}

/// The CPU time that the processes of one node have used.
struct CpuTime {
    manager_s: f64,
    postgres_s: f64,
}

/// Measures the cost of several idle clusters during the same minutes.
pub fn while_idle(clusters: &[&Cluster], minutes: u64) -> Vec<Cost> {
    during(clusters, || std::thread::sleep(Duration::from_secs(60 * minutes)))
}

fn during(clusters: &[&Cluster], activity: impl FnOnce()) -> Vec<Cost> {
    let before: Vec<_> = clusters.iter().copied().map(cpu_times).collect();
    let started = Instant::now();
    activity();
    let seconds = started.elapsed().as_secs_f64();
    let cost = |(cluster, before): (&&Cluster, Vec<CpuTime>)| {
        let after = cpu_times(cluster);
        let percent = |part: fn(&CpuTime) -> f64| {
            let used = after.iter().zip(&before).map(|(after, before)| part(after) - part(before));
            used.map(|used| 100.0 * used / seconds).collect()
        };
        let memory = memory(cluster);
        Cost {
            percent: percent(|time| time.manager_s),
            postgres_percent: percent(|time| time.postgres_s),
            resident_mib: memory.iter().map(Memory::resident_mib).collect(),
            private_mib: memory.iter().map(Memory::private_mib).collect(),
        }
    };
    clusters.iter().zip(before).map(cost).collect()
}

/// Returns the memory of each node without PostgreSQL.
pub fn memory(cluster: &Cluster) -> Vec<Memory> {
    cluster.numbers().into_iter().map(|k| Memory::of(&manager_processes(cluster, k))).collect()
}

/// Measures the cost of an idle cluster whose slots are consumed, and counts its Raft log entries.
pub fn idle(cluster: &mut Cluster) -> String {
    let commit = |cluster: &Cluster| {
        cluster.nodes[0].dump().and_then(|dump| dump["raft"]["commit"].as_u64()).unwrap_or(0)
    };
    let commit_before = commit(cluster);
    let mut costs = during(&[cluster], || {
        let until = Instant::now() + IDLE;
        while Instant::now() < until {
            cluster.nodes[cluster.leader()].column(CONSUME).expect("the leader responds");
            std::thread::sleep(Duration::from_secs(5));
        }
    });
    let Cost { percent, postgres_percent, resident_mib, private_mib } = costs.remove(0);
    let (entries, seconds) = (commit(cluster) - commit_before, IDLE.as_secs());
    format!(
        "{percent:.2?} % of a core and {postgres_percent:.2?} % in PostgreSQL, \
         {resident_mib:.1?} MiB resident, {private_mib:.1?} MiB private; {entries} log entries in \
         {seconds} s"
    )
}

/// Measures how close a leader comes to lease expiry while clients write as fast as they can.
pub fn full_load(cluster: &mut Cluster, minutes: u64) -> String {
    let (leader, load) = (cluster.leader(), Load::start(cluster));
    let until = Instant::now() + Duration::from_secs(60 * minutes);
    let (mut left_ms, mut epochs) = (u64::MAX, BTreeSet::new());
    while Instant::now() < until {
        let dump = cluster.nodes[leader].dump().unwrap_or_default();
        if let (Some(deadline), Some(now)) =
            (dump["lease"]["deadline"].as_u64(), dump["now_ms"].as_u64())
        {
            left_ms = left_ms.min(deadline.saturating_sub(now));
        }
        epochs.extend(dump["lease"]["epoch"].as_u64());
        std::thread::sleep(POLL_INTERVAL);
    }
    let stays = cluster.writable() == Some(leader);
    let figures = load.stop(Duration::ZERO);
    format!(
        "{figures}; at least {left_ms} ms left of the lease, epochs {epochs:?}, the same leader: {stays}"
    )
}

/// Returns the daemon, the guard and the disk probe of a Surus node, or Patroni and etcd.
fn manager_processes(cluster: &Cluster, k: usize) -> Vec<i32> {
    let node = &cluster.nodes[k];
    let mut all = BTreeSet::from_iter(process::of(&node.dir));
    all.extend(children(node.daemon()));
    let name = |pid: i32| fs::read_to_string(format!("/proc/{pid}/comm")).unwrap_or_default();
    let is_manager = |name: &str| {
        ["surus", "disk-probe", "patroni", "etcd"].iter().any(|prefix| name.starts_with(prefix))
    };
    all.into_iter().filter(|pid| *pid == node.daemon() || is_manager(&name(*pid))).collect()
}

/// Returns the postmaster and its children.
fn postgres_processes(cluster: &Cluster, k: usize) -> Vec<i32> {
    let postmaster = cluster.nodes[k].postmaster().expect("PostgreSQL is running");
    children(postmaster).chain([postmaster]).collect()
}

fn children(parent: i32) -> impl Iterator<Item = i32> {
    let entries = fs::read_dir("/proc").expect("read /proc").flatten();
    let pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse::<i32>().ok());
    pids.filter(move |pid| stat_numbers(*pid).first() == Some(&i64::from(parent)))
}

/// Returns the numeric fields after the name in /proc/PID/stat. The first is the parent's PID.
fn stat_numbers(pid: i32) -> Vec<i64> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    stat.rsplit(')').next().unwrap_or_default().split(' ').flat_map(str::parse).collect()
}

/// Returns the CPU time of a process. The ticks in /proc are too coarse for an idle daemon.
fn process_seconds(pid: i32) -> f64 {
    let (mut clock, mut time) = (0, libc::timespec { tv_sec: 0, tv_nsec: 0 });
    // SAFETY: Both pointers refer to local variables.
    let is_read = unsafe {
        libc::clock_getcpuclockid(pid, &raw mut clock) == 0
            && libc::clock_gettime(clock, &raw mut time) == 0
    };
    // A child that has exited is counted with its parent.
    if is_read { time.tv_sec as f64 + time.tv_nsec as f64 / 1e9 } else { 0.0 }
}

fn cpu_times(cluster: &Cluster) -> Vec<CpuTime> {
    let of = |pid: i32| {
        // Fields 16 and 17 in proc(5) are the user and system time of the finished children, in
        // hundredths of a second. Twelve numeric fields precede them here.
        let children: i64 = stat_numbers(pid).iter().skip(12).take(2).sum();
        process_seconds(pid) + children as f64 / 100.0
    };
    let of_node = |k: usize| CpuTime {
        manager_s: manager_processes(cluster, k).into_iter().map(of).sum(),
        postgres_s: postgres_processes(cluster, k).into_iter().map(of).sum(),
    };
    cluster.numbers().into_iter().map(of_node).collect()
}

/// Measures the rebuild of a wiped member against a plain pg_basebackup run before and after it.
pub fn replica_build(cluster: &mut Cluster) -> String {
    let leader = cluster.leader();
    let member = cluster.others(leader)[0];
    let at = cluster.address(leader).clone();
    let sql = Sql::connect(&at.host, at.postgresql, Duration::from_secs(600))
        .expect("connect to the leader");
    let fill = format!(
        "CREATE TABLE IF NOT EXISTS big AS SELECT g, (SELECT string_agg(md5((g * 31 + k)::text), '')
         FROM generate_series(1, 32) AS k) AS t FROM generate_series(1, {BIG_ROWS}) AS g"
    );
    sql.value(&fill).expect("fill the table");
    let mut raw = vec![time_plain_basebackup(cluster, &sql, &at)];
    sql.value("CHECKPOINT").expect("the checkpoint succeeds");
    cluster.nodes[member].stop(60);
    cluster.nodes[member].wipe_data();
    let started = Instant::now();
    cluster.start(member);
    wait_until("the member to stream", 600, || cluster.streaming_from(leader).contains(&member));
    let build = started.elapsed().as_secs_f64();
    raw.push(time_plain_basebackup(cluster, &sql, &at));
    let mean = raw.iter().sum::<f64>() / raw.len() as f64;
    let size = sql.value("SELECT pg_size_pretty(sum(pg_database_size(oid))) FROM pg_database");
    let size = size.expect("the leader responds").unwrap_or_default();
    format!(
        "{size} in {build:.2} s, pg_basebackup alone {:.2} s and {:.2} s: ratio {:.2}",
        raw[0],
        raw[1],
        build / mean
    )
}

fn time_plain_basebackup(cluster: &Cluster, sql: &Sql, at: &cluster::Address) -> f64 {
    sql.value("CHECKPOINT").expect("the checkpoint succeeds");
    let to = cluster.nodes[0].dir.join("raw");
    let _ = fs::remove_dir_all(&to);
    let started = Instant::now();
    let done = Command::new(
        bin_dir().expect("the PostgreSQL binaries were found earlier").join("pg_basebackup"),
    )
    .args(["-X", "stream", "-c", "fast", "-U", "postgres", "-h", &at.host, "-p"])
    .arg(at.postgresql.to_string())
    .arg("-D")
    .arg(&to)
    .env("PGPASSWORD", PASSWORD)
    .status()
    .expect("pg_basebackup runs");
    assert!(done.success(), "pg_basebackup failed");
    let took = started.elapsed().as_secs_f64();
    let _ = fs::remove_dir_all(&to);
    took
}
