//! Faults: everything that can befall hosts, processes, disks, the network and the other site, and
//! what an operator may ask for, as values.
use serde::{Deserialize, Serialize};

use super::model::disk::JournalFate;
use super::plan::config_changes::Settings;
use surus_pure::cluster::Millis;

pub mod random;
mod tag;
mod target;
mod text;

pub use tag::Tag;
pub use target::Target;

/// One fault, under the name that scenario files use. Times are in ms of real time; what lasts for a
/// time is followed by the fault that ends it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
// The aliases are the names of Surus 0.1.0. rustfmt would spread each variant over several lines.
#[rustfmt::skip]
pub enum Fault {
    /// kill -9 of the daemon, and a new one after a while.
    KillDaemon { #[serde(alias = "whom")] target: Target, back_ms: Millis },
    /// SIGSTOP, and SIGCONT after a while.
    Freeze { #[serde(alias = "whom")] target: Target, ms: Millis },
    /// SIGCONT.
    Thaw { node: usize },
    /// The host has no power.
    PowerCut { #[serde(alias = "whom")] target: Target, ms: Millis },
    /// The host has power again.
    PowerBack { node: usize },
    /// PostgreSQL dies.
    KillPostgres { #[serde(alias = "whom")] target: Target },
    /// Nothing gets from the one to the other.
    CutOneWay { from: usize, to: usize, ms: Millis },
    /// Nothing gets to the host or from it.
    Isolate { #[serde(alias = "whom")] target: Target, ms: Millis },
    /// Every link of the host works again.
    MendNode { node: usize },
    /// Writes wait.
    StickDisk { #[serde(alias = "whom")] target: Target, ms: Millis },
    /// Writes go on.
    Unstick { node: usize },
    /// The next record of the journal meets this.
    Journal { #[serde(alias = "whom")] target: Target, fate: JournalFate },
    /// The operator asks for a switchover.
    Switchover,
    /// The operator orders a switchover to this member so much later (0: at once), or a failover.
    Order { target: Target, failover: bool, in_ms: Millis },
    /// The operator changes settings.
    Patch(Settings),
    /// The operator writes another tag into a node's file, which is read again.
    Tag { target: Target, tag: Tag },
    /// The operator pauses the cluster, and resumes after a while.
    Pause { ms: Millis },
    /// The operator resumes, until it is done.
    Resume,
    /// The operator promotes a standby by hand (`pg_ctl promote`), in a pause alone. Where the target leads, the next
    /// node is meant.
    PromoteByHand { target: Target },
    /// The operator starts PostgreSQL by hand (`pg_ctl start`), as what it was, in a pause in which it has ended.
    StartByHand { target: Target },
    /// The operator ends PostgreSQL on the leader, says that it is down, and orders a failover to this member in the
    /// pause; a scenario's, never drawn.
    ReplaceLeader { target: Target },
    /// The operator stops the daemon, and starts it again after a while.
    Stop { #[serde(alias = "whom")] target: Target, ms: Millis },
    /// The operator starts the daemon.
    Start { node: usize },
    /// The other site does not answer.
    RemoteDown { ms: Millis },
    /// Another cluster answers under the other site's address.
    RemoteReplaced { ms: Millis },
    /// The other site answers again.
    RemoteBack,
    /// Standbys receive nothing for a while; all else goes on.
    StallStreams { ms: Millis },
    /// The section `standby_cluster` is taken out by a slip, and put back.
    SectionSlips { ms: Millis },
    /// The section is put back.
    SectionBack,
    /// The two sites change places, and back after a while.
    SitesChange { ms: Millis },
    /// The data directory is gone, and PostgreSQL with it; a scenario's, never drawn: it takes what
    /// was acknowledged with it, unless another copy has it.
    LoseData { #[serde(alias = "whom")] target: Target },
    /// PostgreSQL dies, and its data directory is moved away for a while; a scenario's, never drawn.
    MoveData { target: Target, ms: Millis },
    /// It is put back, unless something else lies there by now.
    PutDataBack { node: usize },
    /// The operator asks for a new copy.
    Reinitialize { #[serde(alias = "whom")] target: Target },
    /// The operator cancels the copy that is being made.
    CancelBuild { #[serde(alias = "whom")] target: Target },
    /// The operator asks for a restart of PostgreSQL.
    Restart { #[serde(alias = "whom")] target: Target },
    /// Another program takes PostgreSQL's port as soon as that is free: no start succeeds. A scenario's,
    /// never drawn.
    TakePort { target: Target, ms: Millis },
    /// Replay is late: a standby that is started meanwhile shows only a part of what it holds, and streams nothing.
    /// A scenario's, never drawn.
    DelayReplay { target: Target, ms: Millis },
    /// The next operations that the node begins fail at once, whatever they are.
    #[serde(alias = "fail_deeds")]
    FailOperations { #[serde(alias = "whom")] target: Target, count: u64 },
    /// The next operations that the node begins hang, for up to a minute and a half.
    #[serde(alias = "hang_deeds")]
    HangOperations { #[serde(alias = "whom")] target: Target, count: u64 },
    /// The files are removed under a server that runs: it goes on for a while, on nothing.
    RemoveData { #[serde(alias = "whom")] target: Target },
    /// The whole host is suspended.
    Sleep { #[serde(alias = "whom")] target: Target, ms: Millis },
    /// The suspended host goes on.
    Wake { node: usize },
    /// The state directory is lost: Raft log, founding record, journal. The daemon is back after a while.
    WipeState { #[serde(alias = "whom")] target: Target, ms: Millis },
    /// Another machine takes the host's place, with neither state nor data.
    Replace { #[serde(alias = "whom")] target: Target, ms: Millis },
    /// The host is lost for good, and the operator removes the member; much later there is another
    /// machine under its name, with neither state nor data. A scenario's, never drawn.
    RemoveMember { target: Target, ms: Millis },
    /// The operator has the member removed, until it is.
    OrderRemoval { by: usize, id: u64 },
    /// Another cluster's data lies in the data directory, and may run there.
    Stranger { #[serde(alias = "whom")] target: Target, runs: bool },
    /// The other site is promoted by a mistake while this one leads.
    BothSitesWrite,
    /// The host is switched on for the first time so late; at the beginning of a story.
    ComesLate { node: usize, ms: Millis },
    /// The operator has a member removed that runs on, as a node in other hands does. Later its state directory is moved
    /// aside, and `ms` after that it joins anew. Drawn only where it is asked for.
    RemoveAlive { target: Target, ms: Millis },
    /// The daemon gets another Raft address, at which the others do not find it by themselves. Drawn only where it is
    /// asked for.
    MoveNode { target: Target },
    /// The operator tells the others where the member is now, until the log has it.
    MemberMoved { node: usize },
}

impl Fault {
    /// Its name in scenario files.
    pub fn kind(&self) -> String {
        match serde_json::to_value(self) {
            Ok(serde_json::Value::Object(fields)) => fields.keys().cloned().collect(),
            Ok(serde_json::Value::String(name)) => name,
            other => unreachable!("a fault is a name with or without fields: {other:?}"),
        }
    }

    /// True when its kind is among these, or none is named.
    pub fn is_one_of(&self, kinds: &[String]) -> bool {
        kinds.is_empty() || kinds.contains(&self.kind())
    }

    /// The nodes that it names by their number.
    pub fn numbers(&self) -> Vec<usize> {
        let fields = serde_json::to_value(self).unwrap_or_default();
        let fields = fields.as_object().and_then(|kinds| kinds.values().next()?.as_object());
        let number = |value: &serde_json::Value| match value {
            serde_json::Value::String(target) => target.strip_prefix('n')?.parse().ok(),
            value => value.as_u64().map(|node| node as usize),
        };
        let of = |key: &str| fields?.get(key).and_then(number);
        ["target", "node", "from", "to"].into_iter().filter_map(of).collect()
    }
}
