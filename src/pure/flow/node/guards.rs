//! The transition guards of the node flow.
use super::{Guard, Node};
use crate::node::assess::{Assessment, assess, may_be_rebuilt};
use crate::node::situation::{LeaderTimeline, LeaseStatus, Situation};

/// Returns true if a rejoin must begin again with the desired upstream. A rejoin from the leader
/// continues when a cascade's source becomes available, because ending pg_rewind ruins the data (P9).
fn source_is_outdated(node: &Node, s: &Situation) -> bool {
    let current = node.upstream.as_ref().map(|source| &source.member);
    let is_leader =
        matches!(&s.lease, LeaseStatus::Theirs { leader } if leader.as_ref() == current);
    let prefers_another = s.upstream.as_ref().map(|source| &source.member) != current;
    evaluate_guard(node, Guard::LeaderChanged, s) && !(is_leader && prefers_another)
}

/// Returns true if `guard` holds in the situation `s`.
pub fn evaluate_guard(node: &Node, guard: Guard, s: &Situation) -> bool {
    if let Some(assessment) = assessed_by(guard) {
        return assess(&node.own(), s) == assessment;
    }
    let own = node.own();
    let leads = matches!(s.lease, LeaseStatus::Mine { creates: false, .. });
    let runs = s.local.postmaster_alive;
    let writable = runs && s.local.in_recovery == Some(false);
    let holds_recorded_lease =
        matches!(&s.lease, LeaseStatus::Mine { epoch, .. } if *epoch == node.epoch);
    match guard {
        Guard::StopAsked => s.stop_is_due(),
        Guard::StopsInPause => s.stop_is_due() && s.policy.paused && !s.policy.pause_ends && runs,
        Guard::MustStartFirst => s.stop_is_due() && s.policy.paused && !s.policy.pause_ends,
        Guard::EndedInPause => (s.policy.paused || s.policy.is_returning) && !runs,
        Guard::GuardIsMissing => writable && holds_recorded_lease && lacks_guard(node, s),
        Guard::PauseHasBegun => !node.paused && s.policy.paused,
        Guard::PauseIsOver => node.paused && !s.policy.paused,
        Guard::StopsWithoutPostgres => s.stop_is_due() && own.is_foreign(s),
        Guard::ForeignClusterRuns => runs && s.local.foreign,
        Guard::GuardIsLeftOver => own.guard_is_left_over(s),
        Guard::MustStepDown => {
            leads && s.standby.remote.is_some() && writable && !s.policy.paused && s.is_prepared()
        }
        Guard::SiteIsTakenOver => s.standby.is_taken_over && !s.policy.paused,
        Guard::HasNeverFollowed => leads && s.standby.never_followed,
        Guard::LeadsHere => leads && s.standby.is_primary_cluster(),
        Guard::ReinitializeAsked => own.rebuild_requested(s),
        Guard::ReplacementAsked => own.replacement_requested(s),
        Guard::ReinitializeForced => s.requests.reinitialize && may_be_rebuilt(s),
        Guard::LeaseIsLost => lease_is_lost(node, s),
        Guard::PrimaryLostItsLease => writable && !holds_recorded_lease && is_unprotected(node, s),
        Guard::LeaderChanged => s.upstream.is_some() && s.upstream != node.upstream,
        Guard::PostmasterIsGone => !runs,
        Guard::IsTimelineBehind => is_timeline_behind(node, s),
        Guard::DataIsBack => s.local.data_is_back && own.has_no_copy(),
        Guard::DataIsGone => runs && s.local.data_is_gone && !s.policy.paused,
        Guard::RestartAsked => s.restart_is_due(),
        Guard::UpstreamChanged => s.upstream.is_some() && s.upstream != node.upstream,
        Guard::MustDetach => {
            s.sync.ended_at > node.detached_at && runs && s.local.in_recovery == Some(true)
        }
        Guard::HandOverIsDue => leads && s.due_hand_over().is_some_and(|h| h.candidate.is_some()),
        Guard::HandOverIsImpossible => {
            leads && s.due_hand_over().is_some_and(|h| h.candidate.is_none())
        }
        Guard::SyncStepIsDue => leads && s.sync.step.is_some() && !s.sync.is_postponed,
        Guard::FailoverEndsWait => failover_ends_wait(s),
        Guard::FailoverReplacesHandOver => failover_replaces_hand_over(node, s),
        Guard::ExitedBeforeHandOver => !runs && evaluate_guard(node, Guard::HandOverIsDue, s),
        Guard::WasRestartedAsStandby => was_restarted_as_standby(node, s),
        Guard::SourceIsOutdated => source_is_outdated(node, s),
        // These guards are evaluated from a report or from the knowledge.
        Guard::HasDiverged | Guard::HasDivergedInPause | Guard::HasDivergedFromRemote => false,
        Guard::PromotionWasDeclined | Guard::IsStandby | Guard::StartIsOverdue => false,
        // These guards are evaluated from the assessment above.
        Guard::IsUnmanagedAtStop | Guard::IsUnmanaged | Guard::IsFailedBootstrap => false,
        Guard::AttemptRuns | Guard::IsReplaceable | Guard::LeadsWithForeignData => false,
        Guard::LeadsWithForeignServer => false,
        Guard::HoldsForeignData | Guard::OnlyGuardIsLeft | Guard::CreatesHere => false,
        Guard::LeaderMustStepDown | Guard::LeadsStandbyCluster => false,
        Guard::LeadsWithoutData | Guard::LeadsAndIsWritable | Guard::LeadsAndWasPrimary => false,
        Guard::LeadsUnpromoted | Guard::IsWritable | Guard::MustBeRebuilt => false,
        Guard::LeadsUnguarded | Guard::LeaderMustStart | Guard::ReplicaMustStart => false,
        Guard::MustBuild | Guard::CanFollow | Guard::CanRejoin => false,
        Guard::WaitsWithoutUpstream | Guard::MustStandBy | Guard::ExitsRepeatedly => false,
    }
}

/// Returns true if the operator has named an eligible successor in a failover request, and this
/// leader accepts no writes (P10). A switchover must lose nothing, so it waits for the primary.
fn failover_ends_wait(s: &Situation) -> bool {
    let request = s.due_hand_over().filter(|it| it.candidate.is_some()).map(|it| it.request);
    request.is_some_and(|it| it.leader.is_none() && it.candidate.is_some())
        && s.standby.is_primary_cluster()
        && !s.local.may_serve_writes()
}

/// Like [`failover_ends_wait`], but a request does not end the clean shutdown that it has caused.
fn failover_replaces_hand_over(node: &Node, s: &Situation) -> bool {
    let running = node.hand_over.as_ref().map(|(request, _)| request);
    failover_ends_wait(s) && s.hand_over.as_ref().map(|it| &it.request) != running
}

/// Returns true if a former leader finds a standby in place of its primary. A daemon that has just
/// started may not know of a pause yet, but then it has no guard either.
fn was_restarted_as_standby(node: &Node, s: &Situation) -> bool {
    let is_standby = s.local.postmaster_alive && s.local.in_recovery == Some(true);
    let may_be_manual = s.policy.paused || s.local.armed.is_none();
    is_standby && may_be_manual && !s.local.guarded && lease_is_lost(node, s)
}

/// Returns true if the leader of a paused primary cluster has no guard, as after a manual start.
fn lacks_guard(node: &Node, s: &Situation) -> bool {
    s.policy.paused && s.local.armed.is_none() && node.remote.is_none()
}

/// Returns true if neither a guard nor a pause lets a former leader keep its server running.
fn is_unprotected(node: &Node, s: &Situation) -> bool {
    node.epoch != 0 && !s.local.guarded && !s.policy.paused
}

fn lease_is_lost(node: &Node, s: &Situation) -> bool {
    match &s.lease {
        LeaseStatus::Mine { epoch, .. } => *epoch != node.epoch,
        LeaseStatus::Theirs { .. } => true,
        // A daemon that has just restarted has no acknowledged renewal yet, so it relies on its
        // guard. During a pause, a missing guard does not imply that the lease is lost.
        LeaseStatus::Nobody => !(s.local.guarded || s.policy.paused && s.local.armed.is_none()),
    }
}

fn is_timeline_behind(node: &Node, s: &Situation) -> bool {
    // A leader that was rewound may be on an older timeline than before.
    let has_changed = |now: Option<u32>, compared: u32| now.is_some_and(|now| now != compared);
    let is_behind = s.timeline_behind_since == Some(LeaderTimeline::UnderRepair)
        || has_changed(
            s.timeline_behind_since.and_then(LeaderTimeline::known),
            node.timeline_behind_since,
        )
        || has_changed(s.timeline_diverged_from, node.timeline_diverged_from);
    is_behind && node.upstream.is_some()
}

/// Returns the assessment that a transition of `deciding` corresponds to, or `None` for a guard
/// that is evaluated independently.
pub fn assessed_by(guard: Guard) -> Option<Assessment> {
    Some(match guard {
        Guard::IsUnmanagedAtStop => Assessment::UnmanagedAtStop,
        Guard::IsUnmanaged => Assessment::Unmanaged,
        Guard::IsFailedBootstrap => Assessment::FailedBootstrap,
        Guard::AttemptRuns => Assessment::RunningAttempt,
        Guard::IsReplaceable => Assessment::Replaceable,
        Guard::LeadsWithForeignData => Assessment::LeaderWithForeignData,
        Guard::LeadsWithForeignServer => Assessment::LeaderWithForeignServer,
        Guard::HoldsForeignData => Assessment::ForeignData,
        Guard::OnlyGuardIsLeft => Assessment::LeftOverGuard,
        Guard::CreatesHere => Assessment::Creator,
        Guard::LeaderMustStepDown => Assessment::LeaderToStepDown,
        Guard::LeadsStandbyCluster => Assessment::StandbyLeader,
        Guard::LeadsWithoutData => Assessment::StandbyLeaderWithoutData,
        Guard::LeadsAndIsWritable => Assessment::LeaderWritable,
        Guard::LeadsUnguarded => Assessment::LeaderUnguarded,
        Guard::LeadsAndWasPrimary => Assessment::LeaderCrashed,
        Guard::LeadsUnpromoted => Assessment::LeaderToPromote,
        Guard::IsWritable => Assessment::WritableWithoutLease,
        Guard::MustBeRebuilt => Assessment::ReplicaToRebuild,
        Guard::MustBuild => Assessment::WithoutCopy,
        Guard::CanFollow => Assessment::RunningReplica,
        Guard::ExitsRepeatedly => Assessment::ExitingStandby,
        Guard::CanRejoin => Assessment::StoppedReplica,
        Guard::WaitsWithoutUpstream => Assessment::WaitingReplica,
        Guard::MustStandBy => Assessment::StoppedWithoutUpstream,
        Guard::LeaderMustStart => Assessment::LeaderToStart,
        Guard::ReplicaMustStart => Assessment::ReplicaToStart,
        _ => return None,
    })
}

#[cfg(test)]
mod tests;
