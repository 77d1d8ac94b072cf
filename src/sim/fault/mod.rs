//! The faults that can be injected into hosts, processes, disks, the network and the other site,
//! and the actions that an operator can take.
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

/// One fault, named as in scenario files. Times are in ms of real time. A fault with a duration is
/// followed by another fault that ends it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
// The aliases are the names of Surus 0.1.0. rustfmt would spread each variant over several lines.
#[rustfmt::skip]
pub enum Fault {
    /// The daemon is killed with SIGKILL and restarted later.
    KillDaemon { #[serde(alias = "whom")] target: Target, back_ms: Millis },
    /// The daemon receives SIGSTOP, and SIGCONT later.
    Freeze { #[serde(alias = "whom")] target: Target, ms: Millis },
    /// The daemon receives SIGCONT.
    Thaw { node: usize },
    /// The host loses power.
    PowerCut { #[serde(alias = "whom")] target: Target, ms: Millis },
    PowerBack { node: usize },
    KillPostgres { #[serde(alias = "whom")] target: Target },
    /// All messages from `from` to `to` are dropped.
    CutOneWay { from: usize, to: usize, ms: Millis },
    /// All messages to and from the host are dropped.
    Isolate { #[serde(alias = "whom")] target: Target, ms: Millis },
    /// All links of the host are restored.
    MendNode { node: usize },
    /// Disk writes block.
    StickDisk { #[serde(alias = "whom")] target: Target, ms: Millis },
    /// Disk writes resume.
    Unstick { node: usize },
    /// The next journal write has the given fate.
    Journal { #[serde(alias = "whom")] target: Target, fate: JournalFate },
    Switchover,
    /// The operator requests a failover to this member, or a switchover after `in_ms` (0 for now).
    Order { target: Target, failover: bool, in_ms: Millis },
    /// The operator changes settings.
    Patch(Settings),
    /// The operator changes the tag in a node's configuration file and reloads it.
    Tag { target: Target, tag: Tag },
    /// The operator pauses the cluster and resumes it later.
    Pause { ms: Millis },
    /// The operator resumes the cluster, retrying until it succeeds.
    Resume,
    /// The operator promotes a standby manually (`pg_ctl promote`), which happens only during a
    /// pause. If the target is the leader, the next node is promoted instead.
    PromoteByHand { target: Target },
    /// The operator manually starts (`pg_ctl start`) a PostgreSQL that exited during the pause, in
    /// its previous role.
    StartByHand { target: Target },
    /// During a pause, the operator stops PostgreSQL on the leader, declares the leader down and
    /// requests a failover to this member. Only scenario files use this fault.
    ReplaceLeader { target: Target },
    /// The operator stops the daemon and starts it again later.
    Stop { #[serde(alias = "whom")] target: Target, ms: Millis },
    Start { node: usize },
    /// The other site is unreachable.
    RemoteDown { ms: Millis },
    /// A different cluster responds at the other site's address.
    RemoteReplaced { ms: Millis },
    /// The other site is reachable again.
    RemoteBack,
    /// Standbys receive no WAL for a while; everything else continues.
    StallStreams { ms: Millis },
    /// The `standby_cluster` section is removed by mistake and restored later.
    SectionSlips { ms: Millis },
    /// The `standby_cluster` section is restored.
    SectionBack,
    /// The two sites swap roles, and swap back later.
    SitesChange { ms: Millis },
    /// The data directory is lost and PostgreSQL dies. Only scenario files use this fault, because
    /// it loses acknowledged commits unless another copy has them.
    LoseData { #[serde(alias = "whom")] target: Target },
    /// PostgreSQL dies, and its data directory is moved away for a while. Only in scenario files.
    MoveData { target: Target, ms: Millis },
    /// The data directory is moved back, unless other data has replaced it.
    PutDataBack { node: usize },
    Reinitialize { #[serde(alias = "whom")] target: Target },
    CancelBuild { #[serde(alias = "whom")] target: Target },
    Restart { #[serde(alias = "whom")] target: Target },
    /// Another process takes PostgreSQL's port as soon as it is free, so every start fails. Only
    /// scenario files use this fault.
    TakePort { target: Target, ms: Millis },
    /// Replay is delayed: a standby that starts in this period reports only part of its WAL and
    /// does not stream. Only scenario files use this fault.
    DelayReplay { target: Target, ms: Millis },
    /// The next `count` operations that the node starts fail immediately.
    #[serde(alias = "fail_deeds")]
    FailOperations { #[serde(alias = "whom")] target: Target, count: u64 },
    /// The next `count` operations that the node starts hang for up to 90 seconds.
    #[serde(alias = "hang_deeds")]
    HangOperations { #[serde(alias = "whom")] target: Target, count: u64 },
    /// The data directory is removed under a running server, which keeps running for a while.
    RemoveData { #[serde(alias = "whom")] target: Target },
    /// The entire host is suspended.
    Sleep { #[serde(alias = "whom")] target: Target, ms: Millis },
    /// The suspended host resumes.
    Wake { node: usize },
    /// The state directory is lost, including the Raft log, the cluster formation record and the
    /// journal. The daemon restarts later.
    WipeState { #[serde(alias = "whom")] target: Target, ms: Millis },
    /// The host is replaced by a new one without state or data.
    Replace { #[serde(alias = "whom")] target: Target, ms: Millis },
    /// The host is lost permanently, and the operator removes the member. Much later a new host
    /// without state or data joins under the same name. Only scenario files use this fault.
    RemoveMember { target: Target, ms: Millis },
    /// The operator requests the member's removal, retrying until it succeeds.
    OrderRemoval { by: usize, id: u64 },
    /// The data directory contains a foreign cluster, which may be running.
    Stranger { #[serde(alias = "whom")] target: Target, runs: bool },
    /// The other site is promoted by mistake while this site is the primary.
    BothSitesWrite,
    /// The host is first powered on after `ms`. This fault occurs at the start of a scenario.
    ComesLate { node: usize, ms: Millis },
    /// The operator removes a member that keeps running, as a node outside the operator's control
    /// would. Later its state directory is moved aside, and `ms` after that it joins again.
    /// Generated only on request.
    RemoveAlive { target: Target, ms: Millis },
    /// The daemon gets a new Raft address, which the other members cannot discover automatically.
    /// Generated only on request.
    MoveNode { target: Target },
    /// The operator gives the other members the new address until the Raft log records it.
    MemberMoved { node: usize },
    /// The operator starts a rolling restart, or continues a halted one. Generated only on request.
    RollingRestart { #[serde(default)] in_place: bool, #[serde(default)] switch_back: bool },
    CancelRollingRestart,
    /// Every run of restore_command that starts in this period never returns, even after the other
    /// faults have ended. Only scenario files use this fault.
    HangRestoreCommand { target: Target, ms: Millis },
    /// Like [`Fault::HangRestoreCommand`], for recovery_end_command.
    HangRecoveryEndCommand { target: Target, ms: Millis },
    /// A running standby learns that the primary's `max_connections` exceeds its own, and pauses
    /// replay. Only scenario files use this fault.
    ExceedLimits { target: Target },
    /// All hosts in the target's site lose power. Generated only for a cluster with sites.
    LoseSite { target: Target, ms: Millis },
    /// The operator requests a switchover to the target's site. Generated like `LoseSite`.
    SwitchToSite { target: Target },
}

impl Fault {
    /// Returns the fault's name in scenario files.
    pub fn kind(&self) -> String {
        match serde_json::to_value(self) {
            Ok(serde_json::Value::Object(fields)) => fields.keys().cloned().collect(),
            Ok(serde_json::Value::String(name)) => name,
            other => unreachable!("a fault serializes as a name with optional fields: {other:?}"),
        }
    }

    /// Returns true if the fault's kind is in `kinds` or `kinds` is empty.
    pub fn is_one_of(&self, kinds: &[String]) -> bool {
        kinds.is_empty() || kinds.contains(&self.kind())
    }

    /// Returns the nodes that the fault refers to by number.
    pub fn node_numbers(&self) -> Vec<usize> {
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
