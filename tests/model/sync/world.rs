//! The cluster that is walked, and the leader's look at it.
use std::collections::BTreeMap;

use surus::pure::cluster::facts::sql::{SqlFacts, Walsender};
use surus::pure::cluster::facts::{DataDirectory, Facts};
use surus::pure::cluster::state::Sync;
use surus::pure::postgres::guc::sync_standby_names;
use surus::pure::postgres::state::{PgState, Role as PgRole};
use surus::pure::postgres::wal::lsn::Lsn;

use super::super::log::Log;

/// The cluster's system identifier.
pub const CLUSTER: &str = "7301";
pub const NAMES: [&str; 3] = ["a", "b", "c"];

/// A fault that the promise must not survive.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Fault {
    None,
    /// A setting that is shown is taken for one that is in force.
    ShownIsInForce,
    /// PostgreSQL waits for fewer while an earlier proposal may still arrive.
    LateProposal,
    /// A copy that was made anew keeps its number.
    CopyKeepsNumber,
    /// With quorum commit, whoever of the set answers may lead.
    AnyVoterLeads,
    /// With quorum commit, a standby counts though it still streams from a leader that may be suspended.
    StreamsOn,
    /// After a failover the former leader is counted on, whatever the new one has acknowledged alone.
    NobodyLooks,
}

/// The cluster that is walked.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Walked {
    /// Commits wait for certain standbys.
    On,
    /// Commits wait for any one of the standbys.
    Quorum,
    /// Strict mode: the leader has taken over from its only standby, and acknowledged one commit before
    /// that. The other one never held anything.
    TakenOver,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Standby {
    /// Number of its copy.
    pub copy: u64,
    /// Commits that it has flushed.
    pub flushed: u64,
    pub streams: bool,
    /// It has parted from the leader once.
    pub parted: bool,
}

/// The leader's last look at everything.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Look {
    pub names: String,
    pub wal: u64,
    pub standbys: [Standby; 2],
    pub waits_since: u64,
    pub waits_for: BTreeMap<String, u64>,
    pub from_the_start: bool,
}

/// A new synchronous set, and the version of the one that it replaces.
pub type Entry = (Option<Sync>, Option<u64>);

/// The node's work on the synchronous set.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Work {
    None,
    /// `synchronous_standby_names` is given this value.
    Setting(String),
    Proposing(Entry),
}

#[derive(Clone, Debug, PartialEq, Hash)]
pub struct World {
    pub log: Log<Entry>,
    /// Commits in the leader's WAL, and those that were acknowledged.
    pub wal: u64,
    pub acknowledged: u64,
    /// `synchronous_standby_names`, as it is shown.
    pub names: String,
    /// The checkpointer has read that commits wait.
    pub waits: bool,
    /// The names that were set before the leader had acknowledged anything.
    pub first_names: Option<String>,
    pub standbys: [Standby; 2],
    pub look: Look,
    pub work: Work,
    /// The node's own knowledge that no proposal can be on its way.
    pub settled: bool,
    /// Proposals on their way.
    pub proposed: Vec<Entry>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Action {
    Write,
    Flush(usize),
    /// One standby loses its leader, once.
    Part,
    Connect,
    /// The other standby is back.
    ConnectOther,
    /// Its copy is made anew, from an old backup.
    CopyAnew,
    CheckpointerReads,
    Look,
    /// The node is given the situation.
    Decide,
    /// The setting is taken one step further.
    Set,
    /// The oldest proposal arrives.
    Commit,
    /// The node waits no longer for its proposal.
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
    /// The leader's own facts, as the monitoring query has them.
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
