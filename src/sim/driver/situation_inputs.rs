//! The changing inputs from which a node's situation is computed.
//!
//! As long as the inputs are the same, the situation is the same and is not recomputed. The applied
//! index represents the replicated state and the configuration. Time is an input only if a decision
//! depends on it.
use jiff::Timestamp;

use surus_pure::cluster::RaftId;
use surus_pure::cluster::facts::contradiction::Contradictions;
use surus_pure::cluster::facts::slot_gap::SlotGap;
use surus_pure::cluster::facts::{BuildProgress, Facts, Phase, RemoteFacts};
use surus_pure::cluster::progress::Step;
use surus_pure::cluster::sort_order::OrderReport;
use surus_pure::cluster::state::CopyId;
use surus_pure::config::Tags;
use surus_pure::node::situation::{Requests, Situation};
use surus_pure::postgres::state::PgState;
use surus_pure::postgres::wal::timeline_history::Switch;
use surus_pure::shared::Shared;

/// The inputs of a situation. [`Sources`](surus_pure::node::situation::Sources) has most of them
/// under the same names.
#[derive(Debug, PartialEq)]
pub struct Basis {
    /// The last applied index of the Raft log.
    pub applied: u64,
    /// The epoch of this node's lease, if its deadline has not passed.
    pub live_epoch: Option<u64>,
    /// The lease epoch of an armed guard, and whether its deadline is still ahead or it has
    /// suspended PostgreSQL.
    pub guard: Option<(u64, bool)>,
    /// The copy ID of the data directory, or 0 if it has none.
    pub copy: CopyId,
    /// Whether a postmaster is running in this data directory.
    pub postmaster_alive: bool,
    /// Whether the data directory was removed while PostgreSQL is running.
    pub data_is_gone: bool,
    /// Whether someone else has put a cluster into the data directory since the last inspection.
    pub data_is_back: bool,
    /// Whether this node holds the lease without accepting writes while a peer could take over.
    pub another_can_lead: bool,
    /// Whether this node may not yet know what was committed while its daemon was down.
    pub is_returning: bool,
    /// The wall-clock time if a scheduled request may be pending; otherwise `None`.
    pub wall_clock: Option<Timestamp>,
    pub requests: Requests,
    /// Members whose latest facts are too old to be used for decisions.
    pub silent: Vec<RaftId>,
    /// Members to which this node has no connection.
    pub disconnected: Vec<RaftId>,
    /// The latest facts of each member, by Raft ID.
    pub heard: Vec<(RaftId, KnownFacts)>,
}

/// A member's latest facts as an input of this node's situation.
#[derive(Debug)]
pub struct KnownFacts {
    pub facts: Shared<Facts>,
    /// Whether the situation depends on WAL positions, which change with every heartbeat.
    pub positions_count: bool,
}

impl PartialEq for KnownFacts {
    fn eq(&self, other: &KnownFacts) -> bool {
        let is_equivalent = || RelevantFacts::of(&self.facts) == RelevantFacts::of(&other.facts);
        let positions_count = self.positions_count || other.positions_count;
        self.facts == other.facts || !positions_count && is_equivalent()
    }
}

/// The part of a member's facts on which a situation depends if WAL positions are irrelevant. Lag
/// matters only from 16 MiB on, which is more than any run writes.
#[derive(PartialEq)]
struct RelevantFacts<'a> {
    name: &'a str,
    state: PgState,
    phase: Phase,
    tags: &'a Tags,
    contradictions: &'a Contradictions,
    slot_gaps: &'a [SlotGap],
    sort_order: Option<&'a OrderReport>,
    step: Option<Step>,
    build: Option<&'a BuildProgress>,
    remote: Option<&'a RemoteFacts>,
    sql: Option<RelevantSqlFacts<'a>>,
}

/// The corresponding part of the member's SQL facts.
#[derive(PartialEq)]
struct RelevantSqlFacts<'a> {
    in_recovery: bool,
    timeline: u32,
    left: Option<Switch>,
    system_identifier: &'a str,
    replication_state: Option<&'a str>,
    synchronous_standby_names: &'a str,
    names_are_ours: bool,
    walsenders: Vec<&'a str>,
}

impl RelevantFacts<'_> {
    fn of(facts: &Facts) -> RelevantFacts<'_> {
        let sql = facts.sql.as_ref().map(|sql| RelevantSqlFacts {
            in_recovery: sql.in_recovery,
            timeline: sql.timeline,
            left: sql.left,
            system_identifier: &sql.system_identifier,
            replication_state: sql.replication_state.as_deref(),
            synchronous_standby_names: &sql.synchronous_standby_names,
            names_are_ours: sql.names_are_ours,
            walsenders: sql.replication.iter().map(|row| &*row.application_name).collect(),
        });
        RelevantFacts {
            name: &facts.name,
            state: facts.state,
            phase: facts.phase,
            tags: &facts.tags,
            contradictions: &facts.contradictions,
            slot_gaps: &facts.slot_gaps,
            sort_order: facts.sort_order.as_deref(),
            step: facts.step.map(|it| it.step),
            build: facts.build.as_deref(),
            remote: facts.remote.as_deref(),
            sql,
        }
    }
}

/// A situation that caused no transition in any flow.
pub struct IdleSituation {
    /// The number of steps that all flows had taken at that time.
    pub steps: u64,
    /// The inputs from which the situation was computed.
    pub basis: Basis,
    pub situation: Situation,
}

#[cfg(test)]
mod tests {
    use crate::plan::Plan;
    use crate::runner::run::run;

    /// In these runs, a member is found to be unfit while the other inputs stay the same. A debug
    /// build checks every situation that it reuses.
    #[test]
    fn situation_is_recomputed_when_a_member_becomes_unfit() {
        for seed in [65, 109, 357] {
            let plan = Plan::generate(seed).with_extras(&[]);
            run(plan, false).unwrap_or_else(|failure| panic!("{failure}"));
        }
    }
}
