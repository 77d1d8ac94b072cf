//! Clients that write and read continuously and record every response.
//!
//! One client is bound to each node, so that two concurrently writable servers are observed from
//! outside. The other clients follow the writable node. The recorded history is stored outside the
//! cluster.
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use super::cluster::Address;
use super::history::{Act, Entry, Micros, Position};
use super::sessions::Sessions;
use super::sql::{Sql, SqlError};

const PAUSE: Duration = Duration::from_millis(15);
const LIMIT: Duration = Duration::from_millis(2500);
/// Number of clients that add to the set on whichever node accepts writes.
const ROAMING: usize = 2;
const SWAPPING: usize = 2;

const POSITION: &str =
    "pg_walfile_name(pg_current_wal_insert_lsn()) || ' ' || pg_current_wal_insert_lsn()";

/// Statements that create the tables before any fault is injected.
pub const TABLES: &[&str] = &[
    "CREATE TABLE torture_set
       (client int, seq bigint, place bigint GENERATED ALWAYS AS IDENTITY)",
    "CREATE TABLE torture_register (version bigint, stamp bigint)",
    "CREATE TABLE torture_steps (version bigint, stamp bigint)",
    "INSERT INTO torture_register VALUES (0, 0)",
    "INSERT INTO torture_steps VALUES (0, 0)",
];

struct Shared {
    nodes: Vec<Address>,
    started: Instant,
    stop: AtomicBool,
    /// The node that most recently acknowledged a write.
    writable: AtomicUsize,
    history: Mutex<Vec<Entry>>,
    /// The additional sessions, which follow the writable node.
    sessions: Arc<Sessions>,
}

pub struct Clients {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<()>>,
}

impl Clients {
    pub fn start(nodes: Vec<Address>, leader: usize, sessions: Arc<Sessions>) -> Clients {
        let count = nodes.len();
        let shared = Arc::new(Shared {
            nodes,
            started: Instant::now(),
            stop: AtomicBool::new(false),
            writable: AtomicUsize::new(leader),
            history: Mutex::new(Vec::new()),
            sessions,
        });
        let mut threads = Vec::new();
        let mut spawn = |work: fn(&mut Client), bound: Option<usize>| {
            let (number, shared) = (threads.len(), shared.clone());
            threads.push(std::thread::spawn(move || Client::new(number, bound, shared).run(work)));
        };
        (0..count).for_each(|k| spawn(Client::add, Some(k)));
        (0..ROAMING).for_each(|_| spawn(Client::add, None));
        (0..SWAPPING).for_each(|_| spawn(Client::swap, None));
        spawn(Client::read_set, None);
        spawn(Client::read_register, None);
        Clients { shared, threads }
    }

    pub fn started(&self) -> Instant {
        self.shared.started
    }

    /// Returns the node that most recently acknowledged a write.
    pub fn writable(&self) -> usize {
        self.shared.writable.load(SeqCst)
    }

    pub fn writes_since(&self, since: Instant) -> usize {
        let since = since.saturating_duration_since(self.shared.started).as_micros() as Micros;
        let history = self.shared.history.lock().expect("the mutex is not poisoned");
        let late = history.iter().rev().take_while(|e| e.answered > since);
        late.filter(|e| e.sent > since && e.written_at().is_some()).count()
    }

    /// Stops all clients and returns their history, ordered by request time.
    pub fn stop(mut self) -> Vec<Entry> {
        self.stop_threads();
        let mut history =
            std::mem::take(&mut *self.shared.history.lock().expect("the mutex is not poisoned"));
        history.sort_by_key(|e| e.sent);
        history
    }

    fn stop_threads(&mut self) {
        self.shared.stop.store(true, SeqCst);
        self.threads.drain(..).for_each(|thread| drop(thread.join()));
    }
}

impl Drop for Clients {
    fn drop(&mut self) {
        self.stop_threads();
    }
}

struct Client {
    number: usize,
    bound: Option<usize>,
    shared: Arc<Shared>,
    at: usize,
    sql: Option<Sql>,
    seq: u64,
}

impl Client {
    fn new(number: usize, bound: Option<usize>, shared: Arc<Shared>) -> Client {
        let at = bound.unwrap_or_else(|| shared.writable.load(SeqCst));
        Client { number, bound, shared, at, sql: None, seq: 0 }
    }

    fn run(&mut self, work: fn(&mut Client)) {
        while !self.shared.stop.load(SeqCst) {
            if self.is_connected() {
                work(self);
                std::thread::sleep(PAUSE);
            } else {
                std::thread::sleep(3 * PAUSE);
            }
        }
    }

    fn is_connected(&mut self) -> bool {
        if self.sql.as_ref().is_none_or(Sql::is_closed) {
            let at = &self.shared.nodes[self.at];
            self.sql = Sql::connect(&at.host, at.postgresql, LIMIT / 2).ok();
        }
        if self.sql.is_none() {
            self.switch_node();
        }
        self.sql.is_some()
    }

    /// Disconnects. An unbound client switches to the node that last acknowledged a write, or else
    /// to the next node.
    fn switch_node(&mut self) {
        self.sql = None;
        if self.bound.is_none() {
            let known = self.shared.writable.load(SeqCst);
            let next = (self.at + 1) % self.shared.nodes.len();
            self.at = if known == self.at { next } else { known };
        }
    }

    fn now(&self) -> Micros {
        self.shared.started.elapsed().as_micros() as Micros
    }

    fn record(&self, sent: Micros, act: Act) {
        self.record_at(self.at, sent, act);
    }

    fn record_at(&self, node: usize, sent: Micros, act: Act) {
        let entry = Entry { client: self.number, node, sent, answered: self.now(), act };
        if entry.written_at().is_some() {
            self.shared.writable.store(node, SeqCst);
            self.shared.sessions.follow(node);
        }
        self.shared.history.lock().expect("the mutex is not poisoned").push(entry);
    }

    fn query(&self, statement: &str) -> Result<Option<String>, SqlError> {
        self.sql.as_ref().expect("the client is connected").value(statement)
    }

    /// Handles a failed statement, usually by dropping the connection. Returns true if the
    /// statement certainly had no effect.
    fn was_refused(&mut self, error: &SqlError) -> bool {
        let read_only = error.code.as_deref() == Some("25006");
        if !(read_only && self.bound.is_some()) {
            self.switch_node();
        }
        read_only
    }

    fn add(&mut self) {
        self.seq += 1;
        let (sent, seq) = (self.now(), self.seq);
        let statement = format!(
            "INSERT INTO torture_set (client, seq) VALUES ({}, {seq}) RETURNING {POSITION}",
            self.number
        );
        match self.query(&statement) {
            Ok(text) => {
                let at = position(text.as_deref());
                self.record(sent, Act::Added { seq, at });
            }
            Err(error) => {
                let at = self.at;
                if !self.was_refused(&error) {
                    self.record_at(at, sent, Act::MaybeAdded { seq });
                }
            }
        }
    }

    /// Performs a compare-and-swap on the register and records the step in the same transaction.
    fn swap(&mut self) {
        let Some((_, from)) = self.read() else { return };
        self.seq += 1;
        let (sent, to) = (self.now(), ((self.number as u64) << 40) + self.seq);
        let statement = format!(
            "WITH moved AS (UPDATE torture_register SET version = version + 1, stamp = {to}
               WHERE stamp = {from} RETURNING version)
             INSERT INTO torture_steps SELECT version, {to} FROM moved
             RETURNING version || ' ' || {POSITION}"
        );
        match self.query(&statement) {
            Ok(None) => {} // another client won the race
            Ok(Some(text)) => {
                let (version, at) =
                    text.split_once(' ').expect("the result has the requested format");
                let version = version.parse().expect("a version is a number");
                self.record(sent, Act::Swapped { from, to, version, at: position(Some(at)) });
            }
            Err(error) => {
                let at = self.at;
                if !self.was_refused(&error) {
                    self.record_at(at, sent, Act::MaybeSwapped { from, to });
                }
            }
        }
    }

    /// Reads the register's version and stamp from a server that accepts writes.
    fn read(&mut self) -> Option<(u64, u64)> {
        let statement = "SELECT version || ' ' || stamp FROM torture_register
                         WHERE NOT pg_is_in_recovery()";
        let text = self.query_primary(statement)?;
        let (version, stamp) = text.split_once(' ')?;
        Some((version.parse().ok()?, stamp.parse().ok()?))
    }

    fn query_primary(&mut self, statement: &str) -> Option<String> {
        let answer = self.query(statement).ok().flatten();
        if answer.is_none() {
            self.switch_node();
        }
        answer
    }

    fn read_register(&mut self) {
        let sent = self.now();
        if let Some((version, stamp)) = self.read() {
            self.record(sent, Act::ReadRegister { version, stamp });
        }
    }

    fn read_set(&mut self) {
        let sent = self.now();
        let statement = "SELECT string_agg(client || '=' || seq, ' ') FROM
             (SELECT client, max(seq) AS seq FROM torture_set GROUP BY client) AS highest
             WHERE NOT pg_is_in_recovery()";
        if let Some(text) = self.query_primary(statement) {
            let pair = |item: &str| {
                let (client, seq) = item.split_once('=')?;
                Some((client.parse().ok()?, seq.parse().ok()?))
            };
            let highest: BTreeMap<usize, u64> = text.split(' ').filter_map(pair).collect();
            self.record(sent, Act::ReadSet { highest });
            std::thread::sleep(10 * PAUSE);
        }
    }
}

fn position(text: Option<&str>) -> Position {
    text.and_then(Position::parse).expect("a primary returns its WAL position")
}
