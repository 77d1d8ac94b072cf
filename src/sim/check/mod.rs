//! The seven promises of `safety.md`, checked after every event: one file each.
//!
//! A check reads the world and answers with one sentence about what is wrong, or with nothing. What
//! checks remember from event to event is a part of the world like any other.
pub mod active_faults;
pub mod connected_peers;
pub mod liveness;
pub mod operator_overrides;
pub mod per_event;
pub mod periodic;
pub mod safety;
pub mod steady_state;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use steady_state::Calm;

use super::model::client::Commit;
use super::runner::coverage::{Met, StepWalked};
use surus_pure::cluster::Millis;
use surus_pure::cluster::state::ClusterState;
use surus_pure::consensus::lease::Promise;

/// A promise that was broken, and how.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// `P1` to `P7`, an invariant (`I-PA`, `I-QC`, `I-FS`, `I-SL`, `I-SW`, `I-WD`), a rule of the specification
    /// (`HA-4`), an expectation of a scenario, or an assertion.
    pub promise: &'static str,
    /// One sentence for people.
    pub what: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} is broken: {}", self.promise, self.what)
    }
}

/// The memory of the checks, from event to event.
#[derive(Debug, Default)]
pub struct Checks {
    /// The Raft group that was founded; `None` before.
    pub cluster_id: Option<String>,
    /// The system identifier that was agreed on; `None` before the cluster exists.
    pub identity: Option<u64>,
    /// The index of the newest entry that any node has applied.
    pub applied: u64,
    /// The cluster's state at that entry; `None`: the first is still to be seen.
    pub state: Option<ClusterState>,
    /// The nodes whose state at that entry was compared.
    pub compared: BTreeSet<usize>,
    /// The lease's epoch at that entry.
    pub epoch: u64,
    /// The epoch of the lease that was in force at that entry.
    pub lease: Option<u64>,
    /// The candidate of every vote, by the voter's Raft id and the term.
    pub votes: BTreeMap<(u64, u64), u64>,
    /// Nodes that the operator wanted rebuilt.
    pub reinitialized: BTreeSet<usize>,
    /// Epochs in which the log names a synchronous set: their commits may never be lost.
    pub synchronous_epochs: BTreeSet<u64>,
    /// The synchronous set that the log names now: names and copies.
    pub synchronous: Vec<(String, Option<u64>)>,
    /// The steps of charts that flows have walked.
    pub edges: BTreeSet<StepWalked>,
    /// The same with the faults and the settings under which they did.
    pub met: BTreeSet<Met>,
    /// Failovers to a name that were ordered while no lease was in force: the epoch before, the name.
    pub failovers: BTreeSet<(u64, String)>,
    /// WAL in bytes that the leader of the last grant may lack, by the configuration in force at that entry.
    pub lag_max: u64,
    /// Commits that asynchronous failovers have cost.
    pub lost_commits: Vec<Commit>,
    /// Promotions and starts of primaries.
    pub promotions: u64,
    /// The timelines that leaders have begun, each behind the system identifier.
    pub timelines: BTreeSet<(u64, u32)>,
    /// Copies of a data directory that were completed.
    pub copies: u64,
    /// Disks that were lost with all data on them.
    pub disks_lost: u64,
    /// Mistakes of people that cost acknowledged commits.
    pub mistakes: u64,
    /// Primaries that a person has made, each with a node that could name it and does not, and since when, in ms.
    pub unnamed: BTreeMap<(usize, usize), Millis>,
    /// The pause (its entry) and the last grant under which a node has come to rest, by the node's Raft id.
    pub rested: BTreeMap<u64, (u64, u64)>,
    /// The last promise to a leader without an arbiter, by the Raft id of its giver, and its end on that host's clock.
    pub promises: BTreeMap<u64, (Promise, Millis)>,
    /// The leader that was seen to wait for standbys in strict mode: its node, the number of its start, and the version
    /// of the configuration. `None`: none was yet.
    pub strict: Option<(usize, u64, u64)>,
    /// The real time at which everything that can be judged at any instant was, in ms.
    pub judged_at: Millis,
    /// The last disturbance, and since when all is well.
    pub calm: Calm,
    /// Records of WAL that the leader had when all began to be well; `None`: not all is.
    pub well_with: Option<usize>,
    /// The newest entry at the last look, where the cluster had settled.
    pub idle_at: Option<u64>,
    /// The commit that waits first at a leader that could let it go, and since when, in ms of real time.
    pub first_waiting: Option<(u64, Millis)>,
    /// The conditions that should not last, and since when they do, in ms of real time.
    pub lasting: BTreeMap<&'static str, Millis>,
    /// The first promise that was broken during the present event.
    found: Option<Violation>,
}

impl Checks {
    /// How many commits asynchronous failovers have cost.
    pub fn lost(&self) -> u64 {
        self.lost_commits.len() as u64
    }

    /// Notes a broken promise; the first of an event counts.
    pub fn broken(&mut self, promise: &'static str, what: String) {
        self.found.get_or_insert(Violation { promise, what });
    }

    /// Notes the finding of a check, if it has one.
    pub fn note(&mut self, promise: &'static str, finding: Option<String>) {
        finding.into_iter().for_each(|what| self.broken(promise, what));
    }

    /// The time in ms for which this has been so at every look; 0 where it is not.
    pub fn lasted(&mut self, what: &'static str, is_so: bool, now: Millis) -> Millis {
        if !is_so {
            self.lasting.remove(what);
            return 0;
        }
        now - *self.lasting.entry(what).or_insert(now)
    }

    /// Notes a step of a chart.
    pub fn walked(&mut self, flow: &'static str, from: &str, to: &str) {
        self.edges.insert((flow, from.to_string(), to.to_string()));
    }

    /// Ends an event.
    ///
    /// # Errors
    /// The first promise that was broken during it.
    pub fn end_event(&mut self) -> Result<(), Violation> {
        self.found.take().map_or(Ok(()), Err)
    }
}
