//! Checks the promises P1 to P12 after every event. Each check is a separate module.
//!
//! The promises are: at most one writer (P1), no loss of acknowledged commits (P2), at most one
//! initialization (P3), no removal of needed data (P4), every flow ends or reports what it waits
//! for (P5), no effect before its cause is durable (P6), recovery after faults stop (P7), no
//! needless harm in a stall (P8), patience with work that advances (P9), no needless wait of
//! clients (P10), a ready second site (P11), and a bounded cost of a lasting fault (P12). Codes
//! that start with `I-` name invariants of individual features.
//!
//! A check reads the simulation and returns a description of the violation, or `None`. The state
//! that checks keep between events is part of the simulation like any other state.
pub mod active_faults;
pub mod connected_peers;
mod cost_account;
mod lineage;
pub mod liveness;
pub mod operator_overrides;
mod pause_account;
pub mod per_event;
pub mod periodic;
pub mod safety;
pub(crate) mod slot_release;
mod sort_order;
pub mod steady_state;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use steady_state::SteadyState;

use super::model::client::Commit;
use super::runner::coverage::{CoveragePoint, CoveredStep};
use surus_pure::cluster::Millis;
use surus_pure::cluster::state::{ClusterState, FailoverRequest};
use surus_pure::consensus::lease::Promise;

/// A violated promise and a description of the violation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The violated rule: `P1` to `P12`, an invariant (`I-PA`, `I-QC`, `I-FS`, `I-SL`, `I-SW`,
    /// `I-WD`, `I-ROL`, `I-AR`, `I-SO`), a rule of the specification (`HA-4`), a scenario
    /// expectation or an assertion.
    pub promise: &'static str,
    pub what: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} is broken: {}", self.promise, self.what)
    }
}

/// The state that the checks keep between events.
#[derive(Debug, Default)]
pub struct Checks {
    /// The Raft cluster ID, or `None` before the Raft cluster is formed.
    pub cluster_id: Option<String>,
    /// The agreed system identifier, or `None` before the PostgreSQL cluster exists.
    pub identity: Option<u64>,
    /// The index of the newest entry that any node has applied.
    pub applied: u64,
    /// The cluster state at that entry, or `None` before the first entry is observed.
    pub state: Option<ClusterState>,
    /// The nodes whose state at that entry has been compared.
    pub compared: BTreeSet<usize>,
    /// The latest lease epoch at that entry.
    pub epoch: u64,
    /// The epoch of the lease that was held at that entry, if any.
    pub lease: Option<u64>,
    /// The candidate of every vote, by the voter's Raft ID and the term.
    pub votes: BTreeMap<(u64, u64), u64>,
    /// Nodes for which the operator requested a reinitialization.
    pub reinitialized: BTreeSet<usize>,
    /// Epochs for which the Raft log records a synchronous set. Their commits must never be lost.
    pub synchronous_epochs: BTreeSet<u64>,
    /// The synchronous set currently in the Raft log, as names and copy IDs.
    pub synchronous: Vec<(String, Option<u64>)>,
    /// The chart transitions that flows have taken.
    pub edges: BTreeSet<CoveredStep>,
    /// The transitions taken, combined with the faults and settings that applied at the time.
    pub met: BTreeSet<CoveragePoint>,
    /// Failovers to a named member requested while no lease was held, as (previous epoch, name).
    pub failovers: BTreeSet<(u64, String)>,
    /// Failovers to a named member requested while a lease was held, as (epoch, name).
    pub(crate) requested_failovers: BTreeSet<(u64, String)>,
    /// The nodes that the operator has named in an immediate switchover or failover.
    pub(crate) confirmed: BTreeSet<usize>,
    /// The version of the C library with which the indexes were built.
    pub(crate) index_library: u32,
    /// The bytes of WAL that the last chosen leader may lack, as configured at its grant.
    pub lag_max: u64,
    /// Commits that were lost in asynchronous failovers.
    pub lost_commits: Vec<Commit>,
    /// Number of promotions and primary starts.
    pub promotions: u64,
    /// The timelines that leaders have created, as (system identifier, timeline).
    pub timelines: BTreeSet<(u64, u32)>,
    /// Number of completed copies of a data directory.
    pub copies: u64,
    /// Number of disks that were lost with all their data.
    pub disks_lost: u64,
    /// Number of operator mistakes that lose acknowledged commits.
    pub mistakes: u64,
    /// Whether the operator has promoted a standby without Surus.
    pub has_manual_promotion: bool,
    /// Pairs of a manually promoted primary and a node that could report it but does not, each with
    /// the time in ms since which that has been so.
    pub unnamed: BTreeMap<(usize, usize), Millis>,
    /// The pause (its log index) and the last grant under which each node became idle, by Raft ID.
    pub rested: BTreeMap<u64, (u64, u64)>,
    /// The last failsafe promise of each node and its expiry on that host's clock, by Raft ID.
    pub promises: BTreeMap<u64, (Promise, Millis)>,
    /// The last leader that was observed waiting for standbys in strict mode, as (node, start
    /// number, configuration version), or `None` if there was none.
    pub strict: Option<(usize, u64, u64)>,
    /// The real time in ms at which the per-event checks last ran.
    pub judged_at: Millis,
    /// The time of the last disturbance and the time since which the cluster has been healthy.
    pub calm: SteadyState,
    /// The leader's WAL record count when the cluster became healthy, or `None` while unhealthy.
    pub well_with: Option<usize>,
    /// The newest entry at the previous check, if the cluster had settled by then.
    pub idle_at: Option<u64>,
    /// The oldest waiting commit on a leader that could release it, and the real time in ms since
    /// which it has waited.
    pub first_waiting: Option<(u64, Millis)>,
    /// Conditions that must be transient, each with the real time in ms since which it has held.
    pub lasting: BTreeMap<&'static str, Millis>,
    /// The servers that are down, and those that a rolling restart has stopped.
    pub(crate) lineage: lineage::Lineage,
    pub(crate) rollout: safety::rollout_stops::Stops,
    pub(crate) lease_end: LeaseEnd,
    pub(crate) readiness: Readiness,
    /// The running long steps, by node.
    pub(crate) long_steps: BTreeMap<usize, Watch>,
    write_pause: pause_account::Account,
    pub(crate) costs: cost_account::Costs,
    /// The first violation during the current event.
    found: Option<Violation>,
}

/// The replicas that each server could wait for, and the servers that are writable.
#[derive(Debug, Default)]
pub(crate) struct Readiness {
    /// The time since which a replica has been ready, by the nodes of the server and the replica.
    ready_since: BTreeMap<(usize, usize), Millis>,
    /// The last time at which the server of each node accepted no writes.
    unwritable_at: BTreeMap<usize, Millis>,
}

/// The end of the last lease.
#[derive(Debug, Default)]
pub(crate) struct LeaseEnd {
    /// The real time in ms at which the Raft log ended the lease.
    pub at: Millis,
    /// The highest ttl of that lease, in ms.
    pub ttl_ms: Millis,
    /// The epoch of the last lease that was released after a clean shutdown, or 0.
    pub released_cleanly: u64,
}

/// The history of one running long step. All times are real times in ms.
#[derive(Debug, Default)]
pub(crate) struct Watch {
    /// The last time at which Surus had a reason to end the step.
    justified_at: Option<Millis>,
    /// The last time at which a timeout of the step may have started again.
    interrupted_at: Millis,
    /// Whether the host has held the lease during the step.
    has_led: bool,
    /// The epoch of the lease when the step began.
    lease: Option<u64>,
    /// Whether the step began in a standby cluster.
    began_as_standby: bool,
    /// Whether the step is part of a stop that the operator has requested.
    serves_stop: bool,
    /// The request for a switchover and the version of the cutover at the previous check.
    orders: (Option<FailoverRequest>, Option<u64>),
}

impl Checks {
    /// Returns the number of commits that were lost in asynchronous failovers.
    pub fn lost(&self) -> u64 {
        self.lost_commits.len() as u64
    }

    /// Returns true from the request for a demotion until the Raft log records a promotion.
    pub(crate) fn is_standby_cluster(&self) -> bool {
        self.state.as_ref().is_some_and(|state| state.standby.is_some())
    }

    /// Returns true if the configuration has a `standby_cluster` section.
    pub(crate) fn has_standby_section(&self) -> bool {
        let config = self.state.as_ref().and_then(|state| state.config.as_ref());
        config.is_some_and(|config| config["standby_cluster"].is_object())
    }

    /// Returns true for a standby cluster in which no demotion or promotion is pending.
    pub(crate) fn only_follows(&self) -> bool {
        let standby = self.state.as_ref().and_then(|state| state.standby.as_ref());
        standby.is_some_and(|it| !it.owes_demotion) && self.has_standby_section()
    }

    /// Records a violation. Only the first violation of an event is kept.
    pub fn violate(&mut self, promise: &'static str, what: String) {
        self.found.get_or_insert(Violation { promise, what });
    }

    pub fn record(&mut self, promise: &'static str, finding: Option<String>) {
        finding.into_iter().for_each(|what| self.violate(promise, what));
    }

    /// Returns how long, in ms, the condition has held at every check, or 0 if it does not hold.
    pub fn duration_of(&mut self, what: &'static str, holds: bool, now: Millis) -> Millis {
        if !holds {
            self.lasting.remove(what);
            return 0;
        }
        now - *self.lasting.entry(what).or_insert(now)
    }

    pub fn record_transition(&mut self, flow: &'static str, from: &str, to: &str) {
        self.edges.insert((flow, from.to_string(), to.to_string()));
    }

    /// Finishes an event.
    ///
    /// # Errors
    /// Returns the first violation during the event.
    pub fn end_event(&mut self) -> Result<(), Violation> {
        self.found.take().map_or(Ok(()), Err)
    }
}
