//! The simulated clients, which write to every writable primary and record acknowledged commits.
use std::collections::BTreeMap;

use super::consumer::Consumer;
use crate::postgres::wal::Wal;
use surus_pure::cluster::Millis;
use surus_pure::cluster::state::command::Outcome;
use surus_pure::problem::Problem;

/// A commit that was acknowledged to a client.
#[derive(Clone, Debug)]
pub struct Commit {
    pub id: u64,
    /// The index of the commit record in the WAL.
    pub index: usize,
    /// The real time of the acknowledgment, in ms.
    pub at: Millis,
    /// The node that acknowledged the commit.
    pub node: usize,
    /// The epoch of that node's guard, or 0 if it had none.
    pub epoch: u64,
    /// Whether synchronous mode was in effect, so that this commit must never be lost.
    pub protected: bool,
}

impl Commit {
    /// Returns true if `wal` contains the commit.
    pub fn is_in(&self, wal: &Wal) -> bool {
        wal.has(self.index, self.id)
    }
}

impl std::fmt::Display for Commit {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Commit { id, node, at, epoch, .. } = self;
        write!(f, "commit {id} (acknowledged by n{node} at {at} ms in epoch {epoch})")
    }
}

/// All clients of the cluster.
#[derive(Debug, Default)]
pub struct Client {
    /// The commits that were acknowledged and have not been lost, oldest first.
    pub commits: Vec<Commit>,
    /// Number of started transactions.
    pub writes: u64,
    /// The index and transaction of the last record that the client of the permanent slots has
    /// received, or `None` before the first.
    pub archived: Option<(usize, u64)>,
    /// The consumers of the permanent logical slots, by slot name.
    pub consumers: BTreeMap<String, Consumer>,
    /// The outcomes of proposals made by an operator or a test, for which no flow waits, by ticket.
    pub receipts: Vec<(u64, Result<Outcome, Problem>)>,
}

impl Client {
    /// Withdraws protection from the commits for which `is_kept` returns false.
    pub fn protect_only(&mut self, is_kept: impl Fn(&Commit) -> bool) {
        self.commits.iter_mut().for_each(|commit| commit.protected &= is_kept(commit));
    }

    /// Withdraws protection from all commits so far.
    pub fn protect_nothing(&mut self) {
        self.protect_only(|_| false);
    }
}
