//! Maps the activities of the node flow to operations.
use super::{Activity, Node};
use crate::cluster::failover::cause::Cause;
use crate::cluster::state::command::Command;
use crate::cluster::sync::SyncStep;
use crate::operation::{FlowInput, Operation, Release, StartAs, StopMode, WipePermission};

/// Returns the operation for a state with the given activity.
pub fn operation(node: &Node, activity: Activity) -> Operation {
    let epoch = node.epoch;
    match activity {
        Activity::InspectNode => Operation::InspectNode,
        Activity::DisarmGuard => Operation::DisarmGuard,
        Activity::SetAside => {
            Operation::MoveDataDirectoryAside { suffix: String::from("failed_bootstrap") }
        }
        Activity::RunClusterInitFlow => Operation::Run(creation(node)),
        Activity::RunReplicaBuildFlow => Operation::Run(build(node)),
        Activity::StopPostgres => Operation::StopPostgres { mode: StopMode::Immediate },
        Activity::RunRejoinFlow => Operation::Run(FlowInput::Rejoin {
            source: node.upstream.clone().unwrap_or_default(),
            rules: node.rules.clone(),
        }),
        Activity::StartStandby => {
            Operation::StartPostgres { start_as: StartAs::Standby { source: None } }
        }
        Activity::PointUpstream => Operation::PointUpstream { source: node.upstream.clone() },
        Activity::StopStreaming => Operation::StopStreaming,
        Activity::CheckDivergence => {
            Operation::CheckDivergence { source: node.upstream.clone().unwrap_or_default() }
        }
        Activity::RunPromoteFlow => Operation::Run(promotion(node)),
        Activity::ReturnLease => Operation::Propose { command: release_command(epoch) },
        Activity::ClearFailover => Operation::Propose {
            command: Command::ClearFailover {
                expected: node.hand_over.as_ref().map(|(request, _)| request.clone()),
            },
        },
        Activity::ApplySyncStep => sync_operation(node),
        Activity::RunStandbyLeaderFlow => Operation::Run(FlowInput::StandbyLeader {
            epoch,
            remote: node.remote.clone().unwrap_or_default(),
        }),
        Activity::RunStepDownFlow => Operation::Run(FlowInput::StepDown { epoch }),
        Activity::RunYieldFlow => {
            let reason = Cause::TakenOver.release_reason("");
            let release = Release { epoch, reason, hand_over_to: None };
            Operation::Run(FlowInput::Yield { release })
        }
        // The node is already the primary, on the timeline that was reserved for it.
        Activity::LeaveStandby => Operation::Propose { command: leave_standby_command(epoch) },
        Activity::RunRecoveryFlow => Operation::Run(recovery(node)),
        Activity::RunRestartFlow => Operation::Run(restart(node)),
        Activity::RunSwitchoverFlow => Operation::Run(FlowInput::Switchover {
            epoch,
            candidate: node.hand_over.as_ref().and_then(|(_, c)| c.clone()),
        }),
        Activity::RunReleaseFlow => {
            demotion(node, StopMode::Immediate, "the holder cannot serve as the leader")
        }
        Activity::RunDemotionFlow => {
            Operation::Run(FlowInput::Demote { mode: StopMode::Immediate, release: None })
        }
        Activity::RunShutdownFlow if node.led_when_stopped => {
            demotion(node, StopMode::Fast, &Cause::DaemonStopped.release_reason(""))
        }
        Activity::RunShutdownFlow => {
            Operation::Run(FlowInput::Demote { mode: StopMode::Fast, release: None })
        }
        Activity::RunFailoverFlow => failover(node),
        Activity::AwaitLeader => {
            Operation::AwaitLeader { source: node.upstream.clone().unwrap_or_default() }
        }
        Activity::GiveUpVote => Operation::GiveUpVote,
    }
}

fn demotion(node: &Node, mode: StopMode, reason: &str) -> Operation {
    let release = Release { epoch: node.epoch, reason: reason.to_string(), hand_over_to: None };
    Operation::Run(FlowInput::Demote { mode, release: Some(release) })
}

/// Returns the demotion that releases the lease to the candidate of a failover request.
fn failover(node: &Node) -> Operation {
    let hand_over_to = node.hand_over.as_ref().and_then(|(_, candidate)| candidate.clone());
    let reason = Cause::Failover.release_reason("");
    let release = Some(Release { epoch: node.epoch, reason, hand_over_to });
    Operation::Run(FlowInput::Demote { mode: StopMode::Immediate, release })
}

fn creation(node: &Node) -> FlowInput {
    FlowInput::ClusterInit {
        epoch: node.epoch,
        has_data: node.own().has_copy(),
        runs: node.inspection.unmanaged,
        remote: node.remote.clone(),
        earlier_attempts: node.failures.creations,
    }
}

fn build(node: &Node) -> FlowInput {
    FlowInput::ReplicaBuild {
        permission: node.permission.clone().unwrap_or(WipePermission::OwnLeftovers),
        methods: node.rules.methods.clone(),
        reinit: node.reinit.clone().unwrap_or_default(),
        creates: false,
        earlier_attempts: 0,
    }
}

fn recovery(node: &Node) -> FlowInput {
    let overdue = node.overdue_start.filter(|(epoch, _)| *epoch == node.epoch);
    let waited_ms = overdue.map_or(0, |(_, waited_ms)| waited_ms);
    FlowInput::Restart {
        start_as: StartAs::Primary { epoch: node.epoch },
        crashed: true,
        waited_ms,
    }
}

fn restart(node: &Node) -> FlowInput {
    let start_as = if node.writes {
        StartAs::Primary { epoch: node.epoch }
    } else {
        StartAs::Standby { source: node.upstream.clone() }
    };
    FlowInput::Restart { start_as, crashed: false, waited_ms: 0 }
}

fn promotion(node: &Node) -> FlowInput {
    FlowInput::Promote {
        epoch: node.epoch,
        pre_promote: node.pre_promote,
        start_needed: false,
        set_aside: node.reserved_timeline,
    }
}

/// Returns the command that releases the lease without a shutdown position. The node is a standby,
/// and its facts report its WAL position.
fn release_command(epoch: u64) -> Command {
    Command::Release {
        epoch,
        reason: Cause::PromotionFailed.release_reason(""),
        shutdown: None,
        hand_over_to: None,
        carried_out: false,
    }
}

fn sync_operation(node: &Node) -> Operation {
    match &node.sync_step {
        Some(SyncStep::Apply(value)) => {
            Operation::SetSynchronousStandbyNames { value: value.clone() }
        }
        Some(SyncStep::Publish(sync)) => Operation::Propose {
            command: Command::SetSync {
                epoch: node.epoch,
                sync: sync.clone(),
                expected: Some(node.sync_version),
            },
        },
        None => Operation::SetSynchronousStandbyNames { value: String::new() },
    }
}

/// Returns the command that leaves standby cluster mode unconditionally. The server already accepts
/// writes, whatever the current configuration is.
fn leave_standby_command(epoch: u64) -> Command {
    Command::LeaveStandby { epoch, timeline: Some(0), config_version: None }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::state::FailoverRequest;
    use crate::operation::ReinitOptions;

    /// The operator may have made another request in the meantime.
    #[test]
    fn only_the_impossible_switchover_request_is_dropped() {
        let request = FailoverRequest { leader: Some("a".into()), ..FailoverRequest::default() };
        let node = Node { hand_over: Some((request.clone(), None)), ..Node::default() };
        let command = Command::ClearFailover { expected: Some(request) };
        assert_eq!(operation(&node, Activity::ClearFailover), Operation::Propose { command });
    }

    /// A swapped field could delete data, or promote to a timeline that another member uses.
    #[test]
    fn child_flow_inputs_come_from_node_knowledge() {
        let known = Node { epoch: 4, reserved_timeline: 9, pre_promote: true, ..Node::default() };
        let node = Node { writes: true, ..known };
        let primary = || StartAs::Primary { epoch: 4 };
        let (pre_promote, start_needed, set_aside) = (true, false, 9);
        let promote = FlowInput::Promote { epoch: 4, pre_promote, start_needed, set_aside };
        let (permission, reinit) = (WipePermission::OwnLeftovers, ReinitOptions::default());
        let (methods, creates) = (Vec::new(), false);
        let build =
            FlowInput::ReplicaBuild { permission, methods, reinit, creates, earlier_attempts: 0 };
        let reason = String::from("the holder cannot serve as the leader");
        let release = Some(Release { epoch: 4, reason, hand_over_to: None });
        let mode = StopMode::Immediate;
        for (activity, input) in [
            (
                Activity::RunRecoveryFlow,
                FlowInput::Restart { start_as: primary(), crashed: true, waited_ms: 0 },
            ),
            (
                Activity::RunRestartFlow,
                FlowInput::Restart { start_as: primary(), crashed: false, waited_ms: 0 },
            ),
            (Activity::RunPromoteFlow, promote),
            (Activity::RunReplicaBuildFlow, build),
            (Activity::RunDemotionFlow, FlowInput::Demote { mode, release: None }),
            (Activity::RunReleaseFlow, FlowInput::Demote { mode, release }),
        ] {
            assert_eq!(operation(&node, activity), Operation::Run(input));
        }
    }

    #[test]
    fn only_leader_releases_lease_on_daemon_shutdown() {
        let releases = |led_when_stopped| {
            let node = Node { led_when_stopped, ..Node::default() };
            match operation(&node, Activity::RunShutdownFlow) {
                Operation::Run(FlowInput::Demote { mode: StopMode::Fast, release, .. }) => {
                    release.is_some()
                }
                other => panic!("{other:?}"),
            }
        };
        assert!(releases(true) && !releases(false));
    }
}
