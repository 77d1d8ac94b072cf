//! The state of the synchronous replication model, including the leader's view of it.
use std::collections::BTreeMap;

use surus_pure::cluster::facts::sql::{SqlFacts, Walsender};
use surus_pure::cluster::facts::{DataDirectory, Facts};
use surus_pure::cluster::state::Sync;
use surus_pure::postgres::guc::sync_standby_names;
use surus_pure::postgres::state::{PgState, Role as PgRole};
use surus_pure::postgres::wal::lsn::Lsn;

use super::super::log::Log;

pub const CLUSTER: &str = "7301";
pub const NAMES: [&str; 3] = ["a", "b", "c"];

/// A mutation that must lead to a violation of P2.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Mutation {
    None,
    /// A setting is assumed to be in effect as soon as `SHOW` returns it.
    ShownIsInForce,
    /// PostgreSQL waits for fewer standbys while an earlier proposal may still be committed.
    LateProposal,
    /// A rebuilt data directory keeps its copy ID.
    CopyKeepsNumber,
    /// With quorum commit, any responding member of the set may be promoted.
    AnyVoterLeads,
    /// With quorum commit, a standby counts while still streaming from a possibly suspended leader.
    StreamsOn,
    /// After a failover, the former leader is treated as synchronous regardless of what the new
    /// leader has acknowledged without it.
    NobodyLooks,
    /// The set that a leader names before its promotion has no floor.
    NoFloor,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Variant {
    /// Commits wait for specific standbys.
    On,
    /// Commits wait for any one of the standbys.
    Quorum,
    /// Strict mode after a failover. The leader was its predecessor's only synchronous standby, and
    /// one commit was acknowledged before the failover. The other standby has received nothing.
    TakenOver,
    /// Quorum commit directly after a promotion. The first set is in flight, and neither standby
    /// has the commit that the previous leader acknowledged.
    Promoted,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Standby {
    pub copy: u64,
    /// Number of commits that the standby has flushed.
    pub flushed: u64,
    pub streams: bool,
    /// Whether the standby has already disconnected from the leader once.
    pub parted: bool,
}

/// The result of the leader's latest poll.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Look {
    pub names: String,
    pub wal: u64,
    pub standbys: [Standby; 2],
    pub waits_since: u64,
    pub waits_for: BTreeMap<String, u64>,
    pub from_the_start: bool,
}

/// A new synchronous set, and the version of the set that it replaces.
pub type Entry = (Option<Sync>, Option<u64>);

/// The node's current operation on the synchronous set.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Work {
    None,
    /// `synchronous_standby_names` is being set to this value.
    Setting(String),
    Proposing(Entry),
}

#[derive(Clone, Debug, PartialEq, Hash)]
pub struct ModelState {
    pub log: Log<Entry>,
    /// Number of commits in the leader's WAL, and number of acknowledged commits.
    pub wal: u64,
    pub acknowledged: u64,
    /// `synchronous_standby_names` as returned by `SHOW`.
    pub names: String,
    /// Whether the checkpointer has applied the setting that makes commits wait.
    pub waits: bool,
    /// The names that were set before the leader acknowledged any commit.
    pub first_names: Option<String>,
    pub standbys: [Standby; 2],
    pub look: Look,
    pub work: Work,
    /// Whether the node knows that no proposal can be in flight.
    pub settled: bool,
    /// Proposals in flight.
    pub proposed: Vec<Entry>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Action {
    Write,
    Flush(usize),
    /// The first standby disconnects from the leader. This happens at most once.
    Part,
    Connect,
    /// The other standby reconnects.
    ConnectOther,
    /// The first standby is rebuilt from an old backup.
    CopyAnew,
    CheckpointerReads,
    Look,
    /// The node receives the current situation.
    Decide,
    /// The setting change advances by one step.
    Set,
    /// The oldest proposal is committed.
    Commit,
    /// The node stops waiting for its proposal.
    GiveUp,
}

pub const ACTIONS: [Action; 13] = [
    Action::Write,
    Action::Flush(0),
    Action::Flush(1),
    Action::Part,
    Action::Connect,
    Action::ConnectOther,
    Action::CopyAnew,
    Action::CheckpointerReads,
    Action::Look,
    Action::Decide,
    Action::Set,
    Action::Commit,
    Action::GiveUp,
];

pub fn facts(at: usize, copy: u64, sql: SqlFacts) -> Facts {
    let data = DataDirectory::Present {
        system_identifier: CLUSTER.into(),
        timeline: 1,
        lsn: Lsn(0),
        was_primary: at == 0,
        clean: true,
    };
    Facts {
        raft_id: at as u64 + 1,
        name: NAMES[at].into(),
        has_postgres: true,
        state: PgState::Running,
        role: if at == 0 { PgRole::Primary } else { PgRole::Replica },
        postmaster_alive: true,
        data,
        copy,
        sql: Some(SqlFacts { timeline: 1, system_identifier: CLUSTER.into(), ..sql }),
        ..Facts::default()
    }
}

pub fn standby_facts(at: usize, standby: &Standby) -> Facts {
    let sql = SqlFacts {
        in_recovery: true,
        receive_lsn: Lsn(standby.flushed),
        replication_state: Some("streaming".into()),
        ..SqlFacts::default()
    };
    facts(at + 1, standby.copy, sql)
}

impl Look {
    /// Returns the leader's facts as the monitoring query would report them.
    pub fn leader(&self) -> Facts {
        let (_, waited) = sync_standby_names::read(&self.names).unwrap_or_default();
        let row = |(at, standby): (usize, &Standby)| Walsender {
            application_name: NAMES[at + 1].into(),
            state: "streaming".into(),
            sync_state: if waited.iter().any(|name| name == NAMES[at + 1]) {
                "sync"
            } else {
                "async"
            }
            .into(),
            flush_lsn: Lsn(standby.flushed),
            ..Walsender::default()
        };
        let sql = SqlFacts {
            flush_lsn: Lsn(self.wal),
            replication: self
                .standbys
                .iter()
                .enumerate()
                .filter(|(_, s)| s.streams)
                .map(row)
                .collect(),
            synchronous_standby_names: self.names.clone(),
            names_are_ours: true,
            waits_since: Lsn(self.waits_since),
            waits_for: self.waits_for.clone(),
            names_from_the_start: self.from_the_start,
            ..SqlFacts::default()
        };
        facts(0, 3, sql)
    }
}
