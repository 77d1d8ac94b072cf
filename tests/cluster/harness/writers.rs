//! One continuous writer per node, which records which writes were acknowledged and when.
//!
//! The records verify both promises: acknowledged writes must still exist later, and no two nodes
//! may acknowledge writes during the same period.
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use super::cluster::Address;
use super::sql::{Sql, SqlError};

const PAUSE: Duration = Duration::from_millis(10);
const LIMIT: Duration = Duration::from_millis(1500);
/// The timeout for writers whose writes must all succeed, because a busy machine responds slowly.
const LONG_LIMIT: Duration = Duration::from_secs(60);
/// A gap between two acknowledged writes of one node that ends its span.
const GAP: Duration = Duration::from_millis(500);

/// One write attempt. `sent` and `answered` use CLOCK_MONOTONIC.
#[derive(Clone, Debug)]
pub struct Attempt {
    pub id: u64,
    pub node: usize,
    pub sent: Instant,
    pub answered: Instant,
    pub refused: Option<SqlError>,
}

impl Attempt {
    fn is_read_only(&self) -> bool {
        self.refused.as_ref().is_some_and(|r| r.code.as_deref() == Some("25006"))
    }
}

pub struct Writers {
    stop: Arc<AtomicBool>,
    log: Arc<Mutex<Vec<Attempt>>>,
    threads: Vec<JoinHandle<()>>,
}

impl Writers {
    pub fn start(nodes: &[Address]) -> Writers {
        Writers::start_at(nodes, 1)
    }

    /// Starts writers whose IDs start at `first`, so that they follow the table's earlier IDs.
    pub fn start_at(nodes: &[Address], first: u64) -> Writers {
        Writers::start_with(nodes, first, LIMIT)
    }

    /// Starts writers with a long timeout, so that a failure means that the write was rejected or
    /// the server exited. No server may be frozen while they run.
    pub fn with_long_timeout(nodes: &[Address]) -> Writers {
        Writers::start_with(nodes, 1, LONG_LIMIT)
    }

    fn start_with(nodes: &[Address], first: u64, limit: Duration) -> Writers {
        let stop = Arc::new(AtomicBool::new(false));
        let log = Arc::new(Mutex::new(Vec::new()));
        let next = Arc::new(AtomicU64::new(first));
        let thread = |(node, at): (usize, &Address)| {
            let (at, stop, log, next) = (at.clone(), stop.clone(), log.clone(), next.clone());
            std::thread::spawn(move || write((node, &at, limit), &stop, &log, &next))
        };
        let threads = nodes.iter().enumerate().map(thread).collect();
        Writers { stop, log, threads }
    }

    pub fn log(&self) -> Vec<Attempt> {
        self.log.lock().expect("the mutex is not poisoned").clone()
    }

    pub fn acked(&self) -> BTreeSet<u64> {
        self.log().iter().filter(|a| a.refused.is_none()).map(|a| a.id).collect()
    }

    pub fn acked_since(&self, since: Instant) -> usize {
        self.log().iter().filter(|a| a.refused.is_none() && a.sent > since).count()
    }

    /// Returns the attempts on this node after `since` that failed for any reason.
    pub fn failures(&self, node: usize, since: Instant) -> Vec<Attempt> {
        let failed = |a: &Attempt| a.node == node && a.answered > since && a.refused.is_some();
        self.log().into_iter().filter(failed).collect()
    }

    /// Stops the writers and returns their log.
    pub fn stop(mut self) -> WriteLog {
        self.stop_threads();
        WriteLog { log: self.log() }
    }

    fn stop_threads(&mut self) {
        self.stop.store(true, SeqCst);
        for thread in self.threads.drain(..) {
            thread.join().ok();
        }
    }
}

impl Drop for Writers {
    fn drop(&mut self) {
        self.stop_threads();
    }
}

/// Writes to this node until `stop` is set, waiting up to `limit` for each response.
fn write(
    (node, at, limit): (usize, &Address, Duration),
    stop: &AtomicBool,
    log: &Mutex<Vec<Attempt>>,
    next: &AtomicU64,
) {
    let mut connection: Option<Sql> = None;
    while !stop.load(SeqCst) {
        let sent = Instant::now();
        let id = next.fetch_add(1, SeqCst);
        let result = attempt(&mut connection, (node, at, limit), id);
        let refused = result.err();
        let attempt = Attempt { id, node, sent, answered: Instant::now(), refused };
        let delay = if attempt.refused.is_some() { PAUSE * 3 } else { PAUSE };
        if attempt.refused.is_some() && !attempt.is_read_only() {
            connection = None;
        }
        log.lock().expect("the mutex is not poisoned").push(attempt);
        std::thread::sleep(delay);
    }
}

fn attempt(
    to: &mut Option<Sql>,
    (node, at, limit): (usize, &Address, Duration),
    id: u64,
) -> Result<(), SqlError> {
    if to.as_ref().is_none_or(Sql::is_closed) {
        *to = Some(Sql::connect(&at.host, at.postgresql, limit)?);
    }
    let sql = to.as_ref().expect("just connected");
    sql.value(&format!("INSERT INTO acked (id, node) VALUES ({id}, {node})")).map(|_| ())
}

/// The attempts of the writers after they have stopped.
pub struct WriteLog {
    pub log: Vec<Attempt>,
}

/// A period in which one node could certainly commit, from the first response to the last request.
struct Span {
    node: usize,
    from: Instant,
    to: Instant,
    writes: Vec<Attempt>,
}

impl WriteLog {
    pub fn acked(&self) -> BTreeSet<u64> {
        self.log.iter().filter(|a| a.refused.is_none()).map(|a| a.id).collect()
    }

    /// Returns the IDs that were acknowledged before `before`.
    pub fn acked_before(&self, before: Instant) -> BTreeSet<u64> {
        let early = |a: &&Attempt| a.refused.is_none() && a.answered < before;
        self.log.iter().filter(early).map(|a| a.id).collect()
    }

    /// Returns the nodes that acknowledged any write after `since`.
    pub fn nodes_since(&self, since: Instant) -> BTreeSet<usize> {
        let acked = self.log.iter().filter(|a| a.refused.is_none() && a.sent > since);
        acked.map(|a| a.node).collect()
    }

    /// Returns the longest time between two acknowledged writes on any nodes.
    pub fn longest_gap(&self) -> Duration {
        let mut times: Vec<Instant> =
            self.log.iter().filter(|a| a.refused.is_none()).map(|a| a.answered).collect();
        times.sort();
        times.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap_or_default()
    }

    /// Returns how long two nodes were certainly able to commit concurrently, in milliseconds.
    pub fn overlap_ms(&self) -> u128 {
        let spans = self.spans();
        let mut worst = 0;
        for (k, one) in spans.iter().enumerate() {
            for other in spans[k + 1..].iter().filter(|other| other.node != one.node) {
                let common = one.to.min(other.to).checked_duration_since(one.from.max(other.from));
                worst = worst.max(common.map_or(0, |common| common.as_millis().max(1)));
                worst = worst
                    .max(u128::from(has_write_within(one, other) || has_write_within(other, one)));
            }
        }
        worst
    }

    fn spans(&self) -> Vec<Span> {
        let mut spans: Vec<Span> = Vec::new();
        let nodes: BTreeSet<usize> = self.log.iter().map(|a| a.node).collect();
        for node in nodes {
            let mut open = false;
            for attempt in self.log.iter().filter(|a| a.node == node) {
                if attempt.refused.is_some() {
                    open = false;
                    continue;
                }
                match spans.last_mut().filter(|s| open && attempt.sent < s.to + GAP) {
                    Some(span) => {
                        span.to = attempt.sent;
                        span.writes.push(attempt.clone());
                    }
                    None => spans.push(Span {
                        node,
                        from: attempt.answered,
                        to: attempt.sent,
                        writes: vec![attempt.clone()],
                    }),
                }
                open = true;
            }
        }
        spans
    }
}

/// Returns true if a complete write of `one` falls within the span of `other`.
fn has_write_within(one: &Span, other: &Span) -> bool {
    one.writes.iter().any(|w| w.sent > other.from && w.answered < other.to)
}

#[test]
fn overlapping_writers_are_detected() {
    let started = Instant::now();
    let at = |ms| started + Duration::from_millis(ms);
    let write = |node, sent, answered| Attempt {
        id: sent,
        node,
        sent: at(sent),
        answered: at(answered),
        refused: None,
    };
    let write_log = |log| WriteLog { log };
    let apart =
        write_log(vec![write(0, 0, 1), write(0, 10, 11), write(1, 20, 21), write(1, 30, 31)]);
    assert_eq!(apart.overlap_ms(), 0);
    let both =
        write_log(vec![write(0, 0, 1), write(0, 60, 61), write(1, 20, 21), write(1, 100, 101)]);
    assert_eq!(both.overlap_ms(), 39);
    let one = write_log(vec![write(0, 0, 1), write(0, 60, 61), write(1, 20, 21)]);
    assert_eq!(one.overlap_ms(), 1);
}
