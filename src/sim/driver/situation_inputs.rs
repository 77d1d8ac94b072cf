//! The values that a node's situation is made of, as far as they change.
//!
//! While they are the same, so is the situation, and it is not made again. The replicated state and the configuration
//! stand for themselves by the entry up to which they are applied; time counts only where it decides something.
use jiff::Timestamp;

use surus_pure::cluster::RaftId;
use surus_pure::cluster::facts::{BuildProgress, Facts, RemoteFacts};
use surus_pure::cluster::state::CopyId;
use surus_pure::config::Tags;
use surus_pure::node::situation::{OperatorRequests, Situation};
use surus_pure::postgres::state::PgState;
use surus_pure::shared::Shared;

/// See [`Sources`](crate::pure::node::situation::Sources), which has most of them under the same names.
#[derive(Debug, PartialEq)]
pub struct Basis {
    /// The index up to which the log is applied.
    pub applied: u64,
    /// Number of our lease while its deadline is ahead.
    pub live_epoch: Option<u64>,
    /// The lease of an armed guard, and whether its deadline is ahead.
    pub guard: Option<(u64, bool)>,
    /// Number of the copy in the data directory; 0: it has none.
    pub copy: CopyId,
    /// A postmaster of this data directory is alive.
    pub postmaster_alive: bool,
    /// PostgreSQL runs, and its data directory was removed under it.
    pub data_is_gone: bool,
    /// Somebody else has put a cluster into the data directory since the last inspection.
    pub data_is_back: bool,
    /// This node leads and does not write, and another member could take over.
    pub another_can_lead: bool,
    /// This node may not know yet what was agreed on while its daemon was away.
    pub is_returning: bool,
    /// The wall clock, while an order may wait for its time; else `None`.
    pub wall_clock: Option<Timestamp>,
    /// The operator's orders.
    pub requests: OperatorRequests,
    /// Members whose latest facts are too old to decide by.
    pub silent: Vec<RaftId>,
    /// Members that this node has no connection to.
    pub disconnected: Vec<RaftId>,
    /// The latest facts of each member, by their ids.
    pub heard: Vec<(RaftId, Known)>,
}

/// The latest facts of a member, as this node's situation is made of them.
#[derive(Debug)]
pub struct Known {
    /// The facts.
    pub facts: Shared<Facts>,
    /// False where the situation depends on no position in the WAL. Each beat brings others.
    pub positions_count: bool,
}

impl PartialEq for Known {
    fn eq(&self, other: &Known) -> bool {
        let is_like = || Standing::of(&self.facts) == Standing::of(&other.facts);
        let positions_count = self.positions_count || other.positions_count;
        self.facts == other.facts || !positions_count && is_like()
    }
}

/// The part of a member's facts on which a situation depends where no position counts. A lag counts from 16 MiB on,
/// more than any run writes.
#[derive(PartialEq)]
struct Standing<'a> {
    name: &'a str,
    state: PgState,
    tags: &'a Tags,
    build: Option<&'a BuildProgress>,
    remote: Option<&'a RemoteFacts>,
    sql: Option<Answers<'a>>,
}

/// The same of the answers of its PostgreSQL.
#[derive(PartialEq)]
struct Answers<'a> {
    in_recovery: bool,
    timeline: u32,
    system_identifier: &'a str,
    replication_state: Option<&'a str>,
    synchronous_standby_names: &'a str,
    names_are_ours: bool,
    walsenders: usize,
}

impl Standing<'_> {
    fn of(facts: &Facts) -> Standing<'_> {
        let sql = facts.sql.as_ref().map(|sql| Answers {
            in_recovery: sql.in_recovery,
            timeline: sql.timeline,
            system_identifier: &sql.system_identifier,
            replication_state: sql.replication_state.as_deref(),
            synchronous_standby_names: &sql.synchronous_standby_names,
            names_are_ours: sql.names_are_ours,
            walsenders: sql.replication.len(),
        });
        Standing {
            name: &facts.name,
            state: facts.state,
            tags: &facts.tags,
            build: facts.build.as_deref(),
            remote: facts.remote.as_deref(),
            sql,
        }
    }
}

/// A situation that has moved no flow.
pub struct Rest {
    /// Steps of all flows until then.
    pub steps: u64,
    /// The values that the situation was made of.
    pub basis: Basis,
    /// The situation itself.
    pub situation: Situation,
}
