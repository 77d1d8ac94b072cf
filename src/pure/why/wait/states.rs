//! Lists what each state of the charts waits for, and how an operator can end that wait.
use self::Exit::{Rebuild, Shutdown, Source, Switchover, Timer};

/// The way to end a wait. The creation of a cluster and a cutover can be ended in any state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Exit {
    /// Only the state's timer ends the wait.
    Timer,
    /// A new copy replaces the data on which the step works.
    Rebuild,
    /// An immediate shutdown ends the step.
    Shutdown,
    /// The switchover can still be canceled.
    Switchover,
    /// The wait ends when another member is in service.
    Source,
}

/// Each row has the object of the wait, its exit, and its states as `FLOW.STATE`.
pub(super) const WAITS: [(&str, Exit, &str); 40] = [
    ("the bootstrap method", Timer, "bootstrap.creating"),
    ("the operator's script", Timer, "bootstrap.running_script promote.preparing"),
    ("the recovery of the backup", Timer, "bootstrap.recovering"),
    ("the queries on the restored data", Timer, "cutover.examining"),
    ("the operator to fix an error", Timer, "bootstrap.awaiting_repair"),
    ("the creation of the roles", Timer, "bootstrap.naming_superuser bootstrap.creating_roles"),
    (
        "a check of the data",
        Timer,
        "bootstrap.verifying bootstrap.checking_target cluster_init.identifying cutover.checking \
         cutover.inspecting cutover.releasing node.inspecting",
    ),
    (
        "a change in the data directory",
        Timer,
        "bootstrap.sealing bootstrap.moving_aside cluster_init.moving_aside cutover.parking \
         cutover.setting_aside cutover.installing cutover.moving_back node.moving_aside \
         rejoin.moving_aside replica_build.clearing replica_build.reusing",
    ),
    (
        "PostgreSQL to start",
        Timer,
        "bootstrap.launching bootstrap.starting cluster_init.adopting cutover.offering \
         cutover.starting node.standing_by promote.starting",
    ),
    ("PostgreSQL to start", Rebuild, "rejoin.starting replica_build.starting restart.starting"),
    (
        "PostgreSQL to stop",
        Shutdown,
        "bootstrap.raising_limits bootstrap.settling bootstrap.suspending bootstrap.clearing \
         cluster_init.stopping cluster_init.quarantining cutover.stopping_primary demote.stopping \
         rejoin.stopping restart.stopping switchover.stopping bootstrap.moving_target",
    ),
    (
        "PostgreSQL's processes to exit",
        Timer,
        "demote.stopping_at_once node.rebuilding replica_build.stopping \
         switchover.stopping_at_once",
    ),
    (
        "a checkpoint",
        Shutdown,
        "cutover.checkpointing demote.checkpointing demote.writing_buffers restart.writing_buffers",
    ),
    ("a checkpoint", Switchover, "switchover.checkpointing"),
    ("the candidate to catch up", Timer, "switchover.awaiting_candidate"),
    (
        "another member to receive all WAL",
        Timer,
        "cutover.awaiting_reserve switchover.awaiting switchover.awaiting_any",
    ),
    (
        "the poolers to finish their transactions",
        Timer,
        "cutover.holding demote.holding restart.holding switchover.holding",
    ),
    ("the clients to leave", Timer, "cutover.draining"),
    (
        "the guard",
        Timer,
        "cluster_init.arming demote.disarming node.disarming node.withdrawing promote.arming \
         restart.arming standby_leader.disarming switchover.disarming",
    ),
    (
        "a majority to commit a Raft log entry",
        Timer,
        "cluster_init.publishing cluster_init.giving_up cutover.recording cutover.announcing \
         cutover.giving_up_vote demote.releasing demote.recording node.returning_lease \
         node.rejecting_switchover node.forgetting_remote node.giving_up_vote promote.recording \
         standby_leader.leaving_standby standby_leader.yielding \
         standby_leader.rejecting_switchover switchover.clearing switchover.handing_over",
    ),
    (
        "a change of the synchronous set",
        Timer,
        "cutover.leaving_set node.adjusting_sync restart.leaving_synchronous_set",
    ),
    ("the archiving of the last WAL segment", Timer, "demote.shipping"),
    ("pg_upgrade", Timer, "cutover.converting"),
    ("the replay of WAL and the promotion", Timer, "promote.promoting"),
    (
        "a comparison of the timeline histories",
        Timer,
        "cutover.comparing node.comparing rejoin.comparing standby_leader.comparing",
    ),
    ("pg_rewind", Rebuild, "cutover.rewinding rejoin.rewinding"),
    ("the standby to begin streaming", Rebuild, "cutover.catching_up replica_build.catching_up"),
    (
        "a change of the standby's upstream",
        Timer,
        "node.retargeting standby_leader.pointing standby_leader.cutting_off",
    ),
    ("the standby to stop streaming", Timer, "node.detaching"),
    ("a check of the remote server", Timer, "standby_leader.judging"),
    ("WAL from the remote server", Timer, "standby_leader.behind_remote"),
    ("a leader", Source, "cutover.awaiting_leader node.awaiting_leader"),
    ("a member to copy", Source, "replica_build.waiting replica_build.leaderless"),
    ("a check of the replica method and its source", Timer, "replica_build.checking"),
    ("the copy of the data", Rebuild, "replica_build.copying"),
    ("a check of the copy", Timer, "replica_build.verifying replica_build.examining"),
    ("the next attempt to start PostgreSQL", Timer, "replica_build.waiting_to_start"),
    ("the next attempt to copy the data", Timer, "replica_build.backing_off"),
    ("the next comparison with the leader", Timer, "node.divergence_unknown"),
    (
        "the next attempt",
        Timer,
        "cutover.waiting_to_retry node.waiting_to_retry standby_leader.backing_off",
    ),
];

/// Returns the object and the exit of a state's wait, or `None` if the state is not listed.
pub(super) fn find(flow: &str, state: &str) -> Option<(&'static str, Exit)> {
    let is_listed =
        |states: &str| states.split(' ').any(|it| it.split_once('.') == Some((flow, state)));
    WAITS.iter().find(|(_, _, states)| is_listed(states)).map(|(object, exit, _)| (*object, *exit))
}
