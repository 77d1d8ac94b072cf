//! Tests that logical decoding consumers receive each row exactly once across leader changes. The
//! consumers are a subscription on a server outside the cluster, and pg_recvlogical, which resumes
//! from the end of its output file.
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::thread::{JoinHandle, sleep};
use std::time::{Duration, Instant};

use serde_json::json;

use super::logical_slots::postgres_syncs_slots;
use crate::harness::cluster::{Cluster, Spec, bin_dir, wait_until};
use crate::harness::sql::PASSWORD;
use crate::harness::writers::Writers;
use crate::provision::origin::Origin;

/// Returns the number of leader changes. `SURUS_ALL=1` selects twenty, which takes minutes.
fn rounds() -> u32 {
    if std::env::var_os("SURUS_ALL").is_some() { 20 } else { 2 }
}

/// Returns a connection string that selects the node that accepts writes.
fn conninfo(cluster: &Cluster) -> String {
    let nodes = cluster.addresses();
    let hosts: Vec<&str> = nodes.iter().map(|at| at.host.as_str()).collect();
    let ports: Vec<String> = nodes.iter().map(|at| at.postgresql.to_string()).collect();
    format!(
        "host={} port={} user=postgres dbname=postgres connect_timeout=10 \
         target_session_attrs=read-write",
        hosts.join(","),
        ports.join(",")
    )
}

/// Starts a server that subscribes to the writers' table. Its copy of the table has no key, because
/// a key would stop the subscription at a duplicate row instead of revealing it.
fn subscriber(cluster: &Cluster) -> Origin {
    let conf = "wal_retrieve_retry_interval = '500ms'\n";
    let server = Origin::archiving(31_070, "true", conf).expect("the cluster has found PostgreSQL");
    server.start();
    server.sql("CREATE TABLE acked (id bigint, node int)");
    // The slot takes its `failover` property from the subscription, where it is false by default.
    let failover = if postgres_syncs_slots(&cluster.nodes[0]) { ", failover = true" } else { "" };
    server.sql(&format!(
        "CREATE SUBSCRIPTION outside CONNECTION '{} password={PASSWORD}' PUBLICATION everything \
         WITH (create_slot = false, slot_name = 'subscribed', copy_data = false{failover})",
        conninfo(cluster)
    ));
    server
}

/// One transaction of the cluster and the rows (ID and node) that it inserted.
struct Transaction {
    /// The LSN from which a consumer that has this transaction resumes.
    end: u64,
    rows: Vec<Vec<u64>>,
}

/// The output file of pg_recvlogical: pgoutput messages (protocol 1), each followed by a line feed.
struct Messages<'a>(&'a [u8]);

impl<'a> Messages<'a> {
    fn take(&mut self, count: usize) -> Option<&'a [u8]> {
        let (first, rest) = self.0.split_at_checked(count)?;
        self.0 = rest;
        Some(first)
    }

    fn number(&mut self, bytes: usize) -> Option<u64> {
        Some(self.take(bytes)?.iter().fold(0, |sum, byte| (sum << 8) | u64::from(*byte)))
    }

    fn skip_name(&mut self) -> Option<()> {
        let end = self.0.iter().position(|byte| *byte == 0)?;
        self.take(end + 1).map(|_| ())
    }

    /// Reads the next column of a row: `t`, its length and its text.
    fn column(&mut self) -> Option<u64> {
        self.take(1)?;
        let length = self.number(4)?;
        std::str::from_utf8(self.take(length as usize)?).ok()?.parse().ok()
    }

    /// Reads one message. Returns `None` if there is none or it is still incomplete.
    fn read(&mut self, rows: &mut Vec<Vec<u64>>, done: &mut Vec<Transaction>) -> Option<()> {
        match self.number(1)? as u8 {
            // A transaction that was cut off by a lost connection is resent from its start.
            b'B' => {
                self.take(20)?;
                rows.clear();
            }
            b'R' => {
                self.take(4)?;
                self.skip_name()?;
                self.skip_name()?;
                self.take(1)?;
                for _ in 0..self.number(2)? {
                    self.take(1)?;
                    self.skip_name()?;
                    self.take(8)?;
                }
            }
            b'I' => {
                self.take(5)?;
                let columns = self.number(2)?;
                rows.push((0..columns).map(|_| self.column()).collect::<Option<_>>()?);
            }
            b'C' => {
                self.take(9)?;
                let end = self.number(8)?;
                self.take(8)?;
                done.push(Transaction { end, rows: std::mem::take(rows) });
            }
            other => panic!("unknown message type `{}`", other as char),
        }
        self.take(1).map(|_| ())
    }
}

fn transactions(file: &Path) -> Vec<Transaction> {
    let bytes = fs::read(file).unwrap_or_default();
    let (mut messages, mut rows, mut done) = (Messages(&bytes), Vec::new(), Vec::new());
    while messages.read(&mut rows, &mut done).is_some() {}
    done
}

/// A pg_recvlogical process that is restarted whenever its connection is lost.
struct Receiver {
    file: PathBuf,
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Receiver {
    fn start(cluster: &Cluster, file: PathBuf) -> Receiver {
        let stop = Arc::new(AtomicBool::new(false));
        let (to, at, stop_flag) = (conninfo(cluster), file.clone(), stop.clone());
        let thread = std::thread::spawn(move || receive(&to, &at, &stop_flag));
        Receiver { file, stop, thread: Some(thread) }
    }
}

impl Drop for Receiver {
    fn drop(&mut self) {
        self.stop.store(true, SeqCst);
        if let Some(thread) = self.thread.take() {
            thread.join().ok();
        }
    }
}

fn receive(conninfo: &str, file: &Path, stop: &AtomicBool) {
    let program =
        bin_dir().expect("the PostgreSQL binaries were found earlier").join("pg_recvlogical");
    let fixed = "--start --no-loop --slot=received --status-interval=1 --fsync-interval=1 \
                 --option=proto_version=1 --option=publication_names=everything";
    while !stop.load(SeqCst) {
        let end = transactions(file).last().map_or(0, |last| last.end);
        let mut command = Command::new(&program);
        command.args(fixed.split_whitespace()).arg(format!("--dbname={conninfo}"));
        command.arg(format!("--startpos={:X}/{:X}", end >> 32, end & 0xFFFF_FFFF));
        command.arg("--file").arg(file).env("PGPASSWORD", PASSWORD).stdin(Stdio::null());
        let mut child = command.spawn().expect("pg_recvlogical starts");
        while child.try_wait().expect("poll the child process").is_none() {
            if stop.load(SeqCst) {
                child.kill().ok();
            }
            sleep(Duration::from_millis(50));
        }
        sleep(Duration::from_millis(100));
    }
}

/// Waits until a consumer has every acknowledged row, and fails if it has a duplicate.
#[track_caller]
fn assert_seen_once(what: &str, acked: &BTreeSet<u64>, read_ids: impl Fn() -> Vec<u64>) {
    let started = Instant::now();
    loop {
        let ids = read_ids();
        let seen: BTreeSet<u64> = ids.iter().copied().collect();
        assert_eq!(seen.len(), ids.len(), "{what}: rows were received twice");
        let missing: Vec<u64> = acked.difference(&seen).copied().collect();
        if missing.is_empty() {
            return;
        }
        assert!(
            started.elapsed().as_secs() < 120,
            "{what}: acknowledged rows are missing: {missing:?}"
        );
        sleep(Duration::from_millis(200));
    }
}

/// Returns true if both consumers could resume on this replica.
fn is_ready(cluster: &Cluster, k: usize, by_postgresql: bool) -> bool {
    if by_postgresql {
        let copies = "SELECT count(*) FROM pg_replication_slots WHERE synced AND NOT temporary";
        return cluster.nodes[k].sql(copies).as_deref() == Some("2");
    }
    let state_text = fs::read_to_string(cluster.nodes[k].state().join("postgresql/logical_slots"));
    state_text.is_ok_and(|state_text| state_text.matches("\"ready\":true").count() == 2)
}

/// Waits until both consumers could resume on every replica.
#[track_caller]
fn wait_ready(cluster: &Cluster, by_postgresql: bool) {
    wait_until("the slot copies to be ready for the consumers", 120, || {
        let Some(leader) = cluster.writable() else { return false };
        // A slot releases old transactions only after a checkpoint.
        cluster.nodes[leader].column("CHECKPOINT");
        sleep(Duration::from_millis(200));
        cluster.others(leader).into_iter().all(|k| is_ready(cluster, k, by_postgresql))
    });
}

/// Kills the leader between two writes, once its replicas have all of them. Consumers and standbys
/// receive changes concurrently, so a consumer could otherwise get one that no new leader has.
fn kill_between_writes(cluster: &mut Cluster, writers: Writers) -> (BTreeSet<u64>, Writers) {
    let seen = writers.stop();
    cluster.wait_same_rows();
    let leader = cluster.leader();
    cluster.nodes[leader].kill();
    let next = seen.log.iter().map(|attempt| attempt.id).max().unwrap_or(0) + 1;
    let writers = Writers::start_at(&cluster.addresses(), next);
    cluster.wait_writable(60);
    cluster.start(leader);
    (seen.acked(), writers)
}

/// The leader changes alternately by `kill -9` and by a switchover under write load.
/// Spec: SL-22.
#[test]
fn consumers_receive_each_row_once_across_failovers() {
    let slot = json!({"type": "logical", "database": "postgres", "plugin": "pgoutput"});
    let file = json!({"bootstrap": {"dcs": {"slots": {"received": slot, "subscribed": slot}}}});
    let Some(mut cluster) = Cluster::start_all(Spec { file, ..Spec::default() }) else { return };
    let leader = cluster.leader();
    let slots = "SELECT count(*) FROM pg_replication_slots WHERE slot_type = 'logical'";
    wait_until("both slots", 30, || cluster.nodes[leader].sql(slots).as_deref() == Some("2"));
    cluster.nodes[leader].column("CREATE PUBLICATION everything FOR TABLE acked").expect("made");
    let outside = subscriber(&cluster);
    let receiver = Receiver::start(&cluster, outside.path("received"));
    let subscribed = || -> Vec<u64> {
        let ids = outside.sql("SELECT id FROM acked");
        ids.lines().map(|id| id.parse().expect("a number")).collect()
    };
    let received = || -> Vec<u64> {
        let rows = transactions(&receiver.file).into_iter().flat_map(|one| one.rows);
        rows.map(|row| row[0]).collect()
    };

    let by_postgresql = postgres_syncs_slots(&cluster.nodes[0]);
    let mut acked: BTreeSet<u64> = BTreeSet::new();
    let mut writers = cluster.writers();
    for round in 0..rounds() {
        wait_ready(&cluster, by_postgresql);
        cluster.wait_settled(60);
        if round % 2 == 0 {
            let (before, others) = kill_between_writes(&mut cluster, writers);
            acked.extend(before);
            writers = others;
        } else {
            cluster.switch_over();
        }
        cluster.wait_settled(60);
        let now: BTreeSet<u64> = acked.union(&writers.acked()).copied().collect();
        assert_seen_once(&format!("round {round}, the subscription"), &now, subscribed);
        assert_seen_once(&format!("round {round}, pg_recvlogical"), &now, received);
    }
    acked.extend(writers.stop().acked());
    assert_seen_once("the subscription", &acked, subscribed);
    assert_seen_once("pg_recvlogical", &acked, received);
    assert_in_order(&transactions(&receiver.file), &acked);
}

/// Asserts that the transactions arrived in commit order. Each writer commits sequentially.
fn assert_in_order(transactions: &[Transaction], acked: &BTreeSet<u64>) {
    assert!(transactions.is_sorted_by(|one, next| one.end < next.end), "a transaction was resent");
    let rows = transactions.iter().flat_map(|transaction| &transaction.rows);
    let rows: Vec<&Vec<u64>> = rows.filter(|row| acked.contains(&row[0])).collect();
    for node in 0..3 {
        let ids = rows.iter().filter(|row| row[1] == node).map(|row| row[0]);
        assert!(ids.is_sorted(), "rows of writer {node} are out of order");
    }
}
