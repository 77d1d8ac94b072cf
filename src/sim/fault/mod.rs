//! The faults that can be injected into hosts, processes, disks, the network and the other site,
//! and the actions that an operator can take.
use serde::{Deserialize, Serialize};

use super::model::disk::JournalFate;
use super::plan::config_changes::Settings;
use surus_pure::cluster::Millis;

pub mod flow_state;
pub mod random;
mod tag;
mod target;
mod text;

use flow_state::Step;
pub use tag::Tag;
pub use target::{Members, Target};

/// Fault names of Surus 0.1.0. Scenario files may use them, but no message suggests them.
pub(crate) const FORMER_NAMES: [&str; 2] = ["fail_deeds", "hang_deeds"];

/// One fault, named as in scenario files. Times are in ms of real time. A fault with a duration is
/// followed by another fault that ends it.
///
/// The first paragraph of each variant's comment is its entry in `docs/reference/faults.md`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
// The aliases are the names of Surus 0.1.0. rustfmt would spread each variant over several lines.
#[rustfmt::skip]
pub enum Fault {
    /// The daemon is killed, and restarts after `back_ms`.
    KillDaemon { #[serde(alias = "whom")] target: Target, back_ms: Millis },
    /// The daemon is frozen by SIGSTOP.
    Freeze { #[serde(alias = "whom")] target: Target, ms: Millis },
    /// Ends `freeze`.
    Thaw { node: usize },
    /// The host loses power.
    PowerCut { #[serde(alias = "whom")] target: Target, ms: Millis },
    /// Ends `power_cut`.
    PowerBack { node: usize },
    /// PostgreSQL is killed.
    KillPostgres { #[serde(alias = "whom")] target: Target },
    /// Messages in one direction are dropped.
    CutOneWay { from: usize, to: usize, ms: Millis },
    /// All links of the host fail.
    Isolate { #[serde(alias = "whom")] target: Target, ms: Millis },
    /// Ends `isolate` and `cut_one_way`.
    MendNode { node: usize },
    /// Disk writes block.
    StickDisk { #[serde(alias = "whom")] target: Target, ms: Millis },
    /// Ends `stick_disk`.
    Unstick { node: usize },
    /// The next journal write `refuses`, or the daemon `dies_before` or `dies_after` it.
    Journal { #[serde(alias = "whom")] target: Target, fate: JournalFate },
    /// The operator requests a switchover.
    Switchover,
    /// The operator requests a failover to the target, or a switchover after `in_ms`.
    Order { target: Target, failover: bool, in_ms: Millis },
    /// The operator changes dynamic settings, such as `{ttl: 20}`.
    Patch(Settings),
    /// The operator sets a tag, such as `nofailover`, or `nothing`.
    Tag { target: Target, tag: Tag },
    /// The operator pauses the cluster.
    Pause { ms: Millis },
    /// Ends `pause`, with a failover if a second primary must lead first.
    Resume,
    /// During a pause, the operator runs `pg_ctl promote`.
    ///
    /// If the target is the leader, the next node is promoted instead.
    PromoteByHand { target: Target },
    /// During a pause, the operator runs `pg_ctl start`.
    ///
    /// The server must have exited during the pause, and starts in its previous role.
    StartByHand { target: Target },
    /// During a pause, the operator declares the leader down and fails over to the target.
    ///
    /// Only scenario files use this fault.
    ReplaceLeader { target: Target },
    /// The operator stops the daemon.
    Stop { #[serde(alias = "whom")] target: Target, ms: Millis },
    /// Ends `stop`.
    Start { node: usize },
    /// The other site is unreachable.
    RemoteDown { ms: Millis },
    /// A different cluster responds at the other site's address.
    RemoteReplaced { ms: Millis },
    /// Ends `remote_down` and `remote_replaced`.
    RemoteBack,
    /// No standby receives WAL.
    StallStreams { ms: Millis },
    /// `standby_cluster` is removed by mistake.
    SectionSlips { ms: Millis },
    /// Ends `section_slips`.
    SectionBack,
    /// The sites swap roles. A peer also takes over if this site is lost meanwhile.
    SitesChange { ms: Millis },
    /// The data directory is lost, and PostgreSQL dies.
    ///
    /// Only scenario files use this fault, because it can lose acknowledged commits.
    LoseData { #[serde(alias = "whom")] target: Target },
    /// PostgreSQL dies, and its data directory is moved away.
    ///
    /// Only scenario files use this fault.
    MoveData { target: Target, ms: Millis },
    /// Ends `move_data`.
    ///
    /// It does nothing if other data has replaced the directory.
    PutDataBack { node: usize },
    /// The operator runs `reinit`, with a delta copy on odd-numbered members.
    Reinitialize { #[serde(alias = "whom")] target: Target },
    /// The operator cancels a replica build.
    CancelBuild { #[serde(alias = "whom")] target: Target },
    /// The operator restarts PostgreSQL.
    Restart { #[serde(alias = "whom")] target: Target },
    /// Another process takes PostgreSQL's port once it is free.
    ///
    /// Only scenario files use this fault.
    TakePort { target: Target, ms: Millis },
    /// A starting standby replays only part of its WAL.
    ///
    /// It does not stream in this period. Only scenario files use this fault.
    DelayReplay { target: Target, ms: Millis },
    /// The next `count` steps fail.
    #[serde(alias = "fail_deeds")]
    FailOperations { #[serde(alias = "whom")] target: Target, count: u64 },
    /// The next `count` steps hang for up to 90 s.
    #[serde(alias = "hang_deeds")]
    HangOperations { #[serde(alias = "whom")] target: Target, count: u64 },
    /// The data directory is removed under the running server.
    RemoveData { #[serde(alias = "whom")] target: Target },
    /// The host is suspended.
    Sleep { #[serde(alias = "whom")] target: Target, ms: Millis },
    /// Ends `sleep`.
    Wake { node: usize },
    /// The state directory is lost, and the daemon restarts.
    WipeState { #[serde(alias = "whom")] target: Target, ms: Millis },
    /// An empty host replaces the host.
    Replace { #[serde(alias = "whom")] target: Target, ms: Millis },
    /// Like `replace`, but the operator also removes the member.
    ///
    /// Only scenario files use this fault.
    RemoveMember { target: Target, ms: Millis },
    /// Continues `remove_member`.
    ///
    /// The request is repeated until it succeeds.
    OrderRemoval { by: usize, id: u64 },
    /// A foreign cluster replaces the data, and may be running.
    Stranger { #[serde(alias = "whom")] target: Target, runs: bool },
    /// During `sites_change`, the other site is promoted by mistake.
    BothSitesWrite,
    /// The host boots late; use it at time 0.
    ComesLate { node: usize, ms: Millis },
    /// The operator removes a running member, which later joins again.
    ///
    /// Its state directory is moved aside `ms` before that. Generated only on request.
    RemoveAlive { target: Target, ms: Millis },
    /// The daemon gets a new Raft address, which the operator announces.
    ///
    /// Generated only on request.
    MoveNode { target: Target },
    /// Continues `move_node`.
    ///
    /// The operator gives the other members the new address until the Raft log records it.
    MemberMoved { node: usize },
    /// The operator starts or continues a rolling restart.
    ///
    /// Generated only on request.
    RollingRestart { #[serde(default)] in_place: bool, #[serde(default)] switch_back: bool },
    /// The operator cancels the rolling restart.
    CancelRollingRestart,
    /// Each `restore_command` that starts in this period never returns.
    ///
    /// That holds even after the other faults have ended. Only scenario files use this fault.
    HangRestoreCommand { target: Target, ms: Millis },
    /// Like `hang_restore_command`, for `recovery_end_command`.
    HangRecoveryEndCommand { target: Target, ms: Millis },
    /// A standby pauses replay because the primary has a higher `max_connections`.
    ///
    /// Only scenario files use this fault.
    ExceedLimits { target: Target },
    /// The host gets the next version of the C library, which sorts text differently.
    ///
    /// Only scenario files use this fault and the following one.
    UpgradeLibrary { target: Target },
    /// The operator rebuilds the indexes on the primary, and records its sort order.
    Reindex,
    /// All hosts in the target's site lose power.
    ///
    /// Generated only for a cluster with sites.
    LoseSite { target: Target, ms: Millis },
    /// The operator requests a switchover to the target's site.
    ///
    /// Generated only for a cluster with sites.
    SwitchToSite { target: Target },
    /// The [step](../scenarios.md#steps-and-states) fails.
    ///
    /// Only scenario files use this fault and the following three.
    FailStep { target: Members, step: Step, count: Option<u64>, ms: Option<Millis> },
    /// The step hangs.
    HangStep { target: Members, step: Step, count: Option<u64>, ms: Option<Millis> },
    /// The other site stops writing, and the operator promotes the standby cluster.
    PromoteCluster,
    /// The other site fails over and loses its last WAL records.
    RemoteFailover { lost_records: usize },
    /// During `sites_change`, a peer is cut off and takes over.
    TakeoverWithoutLink { ms: Millis },
    /// A peer is promoted for a rehearsal.
    RemoteRehearsal { ms: Millis },
}

impl Fault {
    /// Returns true if the fault is an event in the queue. The runner injects any other fault
    /// between two events, as soon as its time has passed.
    pub(crate) fn is_queued(&self) -> bool {
        !matches!(
            self,
            Fault::FailStep { .. }
                | Fault::HangStep { .. }
                | Fault::PromoteCluster
                | Fault::RemoteFailover { .. }
        )
    }

    /// Returns true if the fault has an effect only on a standby cluster.
    pub(crate) fn needs_other_site(&self) -> bool {
        matches!(
            self,
            Fault::RemoteDown { .. }
                | Fault::RemoteReplaced { .. }
                | Fault::RemoteFailover { .. }
                | Fault::SectionSlips { .. }
                | Fault::SitesChange { .. }
                | Fault::BothSitesWrite
                | Fault::TakeoverWithoutLink { .. }
                | Fault::RemoteRehearsal { .. }
                | Fault::PromoteCluster
        )
    }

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
