//! Decides which walsenders a fast shutdown waits for, and which are terminated (P10).
//!
//! PostgreSQL waits for every walsender twice. The shutdown checkpoint begins only when the logical
//! walsenders have exited and no physical walsender has a full socket. Afterwards, the postmaster
//! exits only when every client has confirmed all WAL.
use std::collections::BTreeMap;

use super::Occasion;
use crate::cluster::facts::Facts;
use crate::cluster::facts::sql::{SqlFacts, Walsender};
use crate::cluster::failover::wal_received::receiver;
use crate::cluster::slots::cascade::upstream_chain;
use crate::cluster::state::ClusterState;
use crate::cluster::{Millis, RaftId};
use crate::postgres::wal::lsn::Lsn;

/// The time in which a client that is not needed may confirm the shutdown checkpoint.
pub const GRACE_MS: Millis = 300;
/// The time for which such a client may delay that checkpoint. Its full socket proves that it lags.
const BLOCKED_GRACE_MS: Millis = 100;
/// The time for which a needed replica may make no progress.
pub const REPLICA_STANDSTILL_MS: Millis = 10_000;
/// The time for which any other needed physical client may make no progress.
const RECEIVER_STANDSTILL_MS: Millis = 5_000;
/// The total time for logical decoding clients. Their slots keep their positions.
const LOGICAL_MS: Millis = 5_000;
/// The time in which a standby that runs without its daemon can still confirm the last WAL.
const UNREACHABLE_MS: Millis = 1_000;

/// The stage of a shutdown, as the control file shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    BeforeCheckpoint,
    Checkpoint,
    /// The shutdown checkpoint is written, and is the last WAL record.
    Written {
        timeline: u32,
        checkpoint: Lsn,
    },
}

/// A point in time during a shutdown.
#[derive(Clone, Copy, Debug)]
pub struct Moment {
    pub stage: Stage,
    /// The time since the shutdown began.
    pub elapsed_ms: Millis,
    /// The time since `stage` began.
    pub stage_ms: Millis,
}

/// The kind of a walsender's client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Client {
    Replica,
    /// A client that does not replay the WAL, such as pg_receivewal.
    Receiver,
    /// A base backup, which cannot be completed after a shutdown has begun.
    Backup,
    Logical,
    /// Any of the other kinds. PostgreSQL could not be queried before the shutdown.
    Unknown,
}

/// A running walsender.
#[derive(Clone, Debug)]
pub struct Sender {
    /// The client's `application_name`, or the walsender's PID if the client is unknown.
    pub name: String,
    pub client: Client,
    /// Whether the walsender waits for space in its socket.
    pub is_blocked: bool,
    /// The time in this stage for which the transfer is known to have made no progress.
    pub idle_ms: Millis,
}

impl Sender {
    /// Names the client in a message.
    pub fn describe(&self) -> String {
        let kind = match self.client {
            Client::Replica => "replica",
            Client::Receiver => "WAL streaming client",
            Client::Backup => "base backup client",
            Client::Logical => "logical decoding client",
            Client::Unknown => return format!("the client of walsender {}", self.name),
        };
        format!("{kind} \"{}\"", self.name)
    }

    fn delays(&self, stage: Stage) -> bool {
        match stage {
            Stage::BeforeCheckpoint => self.is_blocked || self.client == Client::Logical,
            Stage::Checkpoint => false,
            Stage::Written { .. } => true,
        }
    }
}

/// The decision about one walsender.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SenderDecision {
    /// The walsender does not prolong the shutdown, or is within [`GRACE_MS`].
    Keep,
    /// The shutdown has to wait for the walsender.
    Await,
    End(Reason),
}

/// Why a walsender is terminated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    NotNeeded,
    Stalled,
    Overdue,
    Unreachable,
}

impl Reason {
    /// Returns the predicate of a sentence whose subject is [`Sender::describe`].
    pub fn text(self) -> &'static str {
        match self {
            Reason::NotNeeded => "is behind, and the shutdown does not need to wait for it",
            Reason::Stalled => "makes no progress and blocks the shutdown",
            Reason::Overdue => "has not confirmed all changes and blocks the shutdown",
            Reason::Unreachable => "does not respond",
        }
    }
}

/// The clients that must receive WAL before the server exits. By default, all clients must.
#[derive(Clone, Debug, Default)]
pub struct Needs {
    replicas: Selection,
    /// The members whose reports have expired.
    unreachable: Vec<String>,
    /// The WAL position that each standby member reports. A change is progress, because a walsender
    /// is idle while the replica works through the socket buffers.
    pub received: BTreeMap<String, Lsn>,
}

#[derive(Clone, Debug, Default)]
enum Selection {
    /// All replicas, and also the clients that only receive WAL.
    #[default]
    Everyone,
    Only(Vec<String>),
    Except(Vec<String>),
}

impl Needs {
    /// Returns the needs of a server that is started again after the shutdown.
    pub fn none() -> Needs {
        Needs { replicas: Selection::Only(Vec::new()), ..Needs::default() }
    }

    /// Returns one verdict for each of `senders`.
    pub fn judge(&self, senders: &[Sender], at: Moment) -> Vec<SenderDecision> {
        // No time is gained while another client is awaited. A logical walsender can also depend on
        // a replica, through `synchronized_standby_slots`.
        let is_waiting = senders.iter().any(|it| self.verdict(it, at) == SenderDecision::Await);
        let verdict = |sender| match self.verdict(sender, at) {
            SenderDecision::End(Reason::NotNeeded) if is_waiting => SenderDecision::Keep,
            verdict => verdict,
        };
        senders.iter().map(verdict).collect()
    }

    fn verdict(&self, sender: &Sender, at: Moment) -> SenderDecision {
        let await_unless = |is_over: bool, reason| match is_over {
            true => SenderDecision::End(reason),
            false => SenderDecision::Await,
        };
        let grace_ms =
            if at.stage == Stage::BeforeCheckpoint { BLOCKED_GRACE_MS } else { GRACE_MS };
        match sender.client {
            _ if !sender.delays(at.stage) => SenderDecision::Keep,
            Client::Logical => await_unless(at.elapsed_ms >= LOGICAL_MS, Reason::Overdue),
            Client::Unknown
                if at.stage == Stage::BeforeCheckpoint && at.elapsed_ms < LOGICAL_MS =>
            {
                SenderDecision::Await
            }
            _ if !self.includes(sender) && at.stage_ms < grace_ms => SenderDecision::Keep,
            _ if !self.includes(sender) => SenderDecision::End(Reason::NotNeeded),
            _ if self.unreachable.contains(&sender.name) => {
                await_unless(at.stage_ms >= UNREACHABLE_MS, Reason::Unreachable)
            }
            Client::Replica | Client::Unknown => {
                await_unless(sender.idle_ms >= REPLICA_STANDSTILL_MS, Reason::Stalled)
            }
            _ => await_unless(sender.idle_ms >= RECEIVER_STANDSTILL_MS, Reason::Stalled),
        }
    }

    fn includes(&self, sender: &Sender) -> bool {
        match (&self.replicas, sender.client) {
            (Selection::Everyone, client) => client != Client::Backup,
            (Selection::Only(names), Client::Replica) => names.contains(&sender.name),
            (Selection::Except(names), Client::Replica) => !names.contains(&sender.name),
            (Selection::Only(names), Client::Unknown) => !names.is_empty(),
            (_, client) => client == Client::Unknown,
        }
    }
}

/// The circumstances of a fast shutdown.
#[derive(Clone, Copy)]
pub struct Stop<'a> {
    pub occasion: Occasion,
    pub is_primary: bool,
    pub cluster: &'a ClusterState,
    /// The member that the `switchover` flow hands over to. A cutover has none.
    pub candidate: Option<&'a str>,
    /// The server's last monitoring result before the shutdown.
    pub before: Option<&'a SqlFacts>,
}

impl<'a> Stop<'a> {
    /// Returns the clients that are needed in `stage`. `facts_of` returns unexpired reports.
    pub fn needs(&self, facts_of: impl Fn(&RaftId) -> Option<&'a Facts>, stage: Stage) -> Needs {
        let is_outside = |it: &Walsender| self.cluster.member_named(&it.application_name).is_none();
        let feeds_outside = |sql: &SqlFacts| sql.replication.iter().any(is_outside);
        let replicas = match self.occasion {
            // Every client continues from the same server.
            Occasion::Restart => return Needs::none(),
            _ if !self.is_primary => Selection::Everyone,
            Occasion::SiteHandover => {
                let relays = self.ids(|id| standby(facts_of(id)).is_some_and(feeds_outside));
                let relays = self.with_upstreams(&relays);
                let members = self.cluster.members.values().map(|it| it.name.clone());
                Selection::Except(members.filter(|name| !relays.contains(name)).collect())
            }
            Occasion::Switchover if self.candidate.is_none() => Selection::Everyone,
            Occasion::Switchover | Occasion::DaemonStop => {
                self.for_handover(&facts_of, stage).map_or(Selection::Everyone, Selection::Only)
            }
        };
        let unreachable = self.cluster.members.iter().filter(|(id, _)| facts_of(id).is_none());
        let unreachable = unreachable.map(|(_, it)| it.name.clone()).collect();
        // While a standby stops, the other members keep receiving WAL from the primary.
        let members = self.cluster.members.iter().filter(|_| self.is_primary);
        let received = members
            .filter_map(|(id, it)| Some((it.name.clone(), standby(facts_of(id))?.position())));
        Needs { replicas, unreachable, received: received.collect() }
    }

    /// Returns the needed members, or `None` while no possible successor has all known WAL.
    fn for_handover(
        &self,
        facts_of: &impl Fn(&RaftId) -> Option<&'a Facts>,
        stage: Stage,
    ) -> Option<Vec<String>> {
        let (timeline, end) = match stage {
            Stage::Written { timeline, checkpoint } => (timeline, Lsn(checkpoint.0 + 1)),
            _ => self.before.map(|sql| (sql.timeline, sql.position()))?,
        };
        let sql_of = |id: &RaftId| standby(facts_of(id)).filter(|sql| sql.timeline == timeline);
        let position = |id: &RaftId| sql_of(id).map(SqlFacts::position);
        let is_written = matches!(stage, Stage::Written { .. });
        // The server has written more WAL since `before`.
        let reported = self.cluster.members.keys().filter_map(position);
        let end = if is_written { end } else { reported.fold(end, Lsn::max) };
        let complete = |name: Option<&str>| {
            self.ids(|id| {
                let only = |other: &RaftId| facts_of(other).filter(|_| other == id);
                sql_of(id).is_some()
                    && receiver(self.cluster, only, name, (timeline, end)).is_some()
            })
        };
        let mut successors = complete(self.candidate);
        let mut needed = Vec::new();
        if successors.is_empty() {
            needed = self.ids(|id| self.cluster.name_of(*id) == self.candidate);
            successors = Some(complete(None)).filter(|others| !others.is_empty())?;
        }
        if !is_written {
            needed.extend(successors);
        }
        Some(self.with_upstreams(&needed))
    }

    fn ids(&self, is_wanted: impl Fn(&RaftId) -> bool) -> Vec<RaftId> {
        self.cluster.members.keys().copied().filter(is_wanted).collect()
    }

    /// Returns the names of these members and of the members through which they stream.
    fn with_upstreams(&self, ids: &[RaftId]) -> Vec<String> {
        let members = ids.iter().flat_map(|id| upstream_chain(self.cluster, *id));
        members.map(|member| member.name.clone()).collect()
    }
}

fn standby(facts: Option<&Facts>) -> Option<&SqlFacts> {
    facts?.sql.as_ref().filter(|sql| sql.in_recovery)
}

#[cfg(test)]
mod tests;
