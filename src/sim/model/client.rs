//! The clients: they write to every primary that lets them, and remember what was acknowledged.
use std::collections::BTreeMap;

use super::consumer::Consumer;
use crate::postgres::wal::Wal;
use surus_pure::cluster::Millis;
use surus_pure::cluster::state::command::Outcome;
use surus_pure::problem::Problem;

/// A commit that was acknowledged to a client.
#[derive(Clone, Debug)]
pub struct Commit {
    /// The transaction.
    pub id: u64,
    /// The index of its record in the WAL.
    pub index: usize,
    /// The real time of the acknowledgement, in ms.
    pub at: Millis,
    /// The node that acknowledged it.
    pub node: usize,
    /// The epoch of that node's guard; 0 without one.
    pub epoch: u64,
    /// Synchronous mode was on and in force: this commit may never be lost.
    pub protected: bool,
}

impl Commit {
    /// True when this history has the commit.
    pub fn is_in(&self, wal: &Wal) -> bool {
        wal.has(self.index, self.id)
    }
}

/// All clients of the cluster.
#[derive(Debug, Default)]
pub struct Client {
    /// The commits that were acknowledged and not lost since, oldest first.
    pub commits: Vec<Commit>,
    /// Transactions that were begun.
    pub writes: u64,
    /// The last record that the client of the permanent slots has: its index and transaction.
    /// `None` before the first.
    pub archived: Option<(usize, u64)>,
    /// The consumers of the permanent logical slots, by the names of these.
    pub consumers: BTreeMap<String, Consumer>,
    /// The outcomes of proposals for which no flow waits, by their tickets: an operator's, or a test's.
    pub receipts: Vec<(u64, Result<Outcome, Problem>)>,
}

impl Client {
    /// Withdraws the protection of commits that need not be kept any more.
    pub fn protect_only(&mut self, is_kept: impl Fn(&Commit) -> bool) {
        self.commits.iter_mut().for_each(|commit| commit.protected &= is_kept(commit));
    }

    /// Withdraws the protection of every commit so far.
    pub fn protect_nothing(&mut self) {
        self.protect_only(|_| false);
    }
}
