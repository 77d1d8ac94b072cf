//! The clients' record of their requests and the responses.
use std::collections::BTreeMap;
use std::fmt;

/// Microseconds since the start of the run, on this machine's monotonic clock.
pub type Micros = u64;

/// The WAL position of a primary when it executed a statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    pub timeline: u32,
    pub lsn: u64,
}

impl Position {
    /// Parses the result of `pg_walfile_name()` and an LSN, separated by a space.
    pub fn parse(text: &str) -> Option<Position> {
        let (file, lsn) = text.trim().split_once(' ')?;
        let timeline = u32::from_str_radix(file.get(..8)?, 16).ok()?;
        Some(Position { timeline, lsn: lsn_of(lsn)? })
    }
}

/// Parses an LSN such as `0/3000060`.
pub fn lsn_of(text: &str) -> Option<u64> {
    let (high, low) = text.trim().split_once('/')?;
    Some((u64::from_str_radix(high, 16).ok()? << 32) + u64::from_str_radix(low, 16).ok()?)
}

/// One operation of a client. An operation that was definitely rejected is not recorded.
#[derive(Clone, Debug, PartialEq)]
pub enum Act {
    /// An acknowledged addition of an element to the set.
    Added {
        seq: u64,
        at: Position,
    },
    /// An addition with an unknown outcome, because the response was missing or inconclusive.
    MaybeAdded {
        seq: u64,
    },
    /// The register had the stamp `from` and advanced to the next version with the stamp `to`.
    Swapped {
        from: u64,
        to: u64,
        version: u64,
        at: Position,
    },
    MaybeSwapped {
        from: u64,
        to: u64,
    },
    ReadRegister {
        version: u64,
        stamp: u64,
    },
    /// A read of the set, with the highest element of each client.
    ReadSet {
        highest: BTreeMap<usize, u64>,
    },
}

#[derive(Clone, Debug, PartialEq)]
pub struct Entry {
    pub client: usize,
    pub node: usize,
    pub sent: Micros,
    pub answered: Micros,
    pub act: Act,
}

impl Entry {
    /// Returns the WAL position of an acknowledged write.
    pub fn written_at(&self) -> Option<Position> {
        match &self.act {
            Act::Added { at, .. } | Act::Swapped { at, .. } => Some(*at),
            _ => None,
        }
    }
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let s = |at: Micros| at as f64 / 1e6;
        let (from, to) = (s(self.sent), s(self.answered));
        write!(f, "client {} on n{}, {from:.3}–{to:.3} s: ", self.client, self.node + 1)?;
        match &self.act {
            Act::ReadSet { highest } => write!(f, "read the set, {highest:?}"),
            act => write!(f, "{act:?}"),
        }
    }
}

/// The final contents of the cluster, read from its leader.
#[derive(Clone, Debug, Default)]
pub struct Final {
    /// The client, sequence number and insertion order of each element.
    pub set: Vec<(usize, u64, u64)>,
    /// The version and stamp of every change of the register, ordered by version.
    pub steps: Vec<(u64, u64)>,
    /// The end LSN of each timeline in the leader's history, except the current timeline.
    pub ends: BTreeMap<u32, u64>,
    /// The timelines whose end appears in the history that the cluster reports to operators.
    pub reported: Vec<u32>,
}
