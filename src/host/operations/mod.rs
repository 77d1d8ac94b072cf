//! The node's operations on a real host, one module per family. `sim/operations` implements the
//! same operations for the simulator.
//!
//! Their preconditions and postconditions are documented in [`surus_pure::operation`]; the
//! functions here add only what is specific to a real host. All operations are idempotent, because
//! they are restarted after a crash. Dropping the future kills the processes that an operation
//! started, except PostgreSQL and the guard.
pub mod bootstrap;
pub mod data_directory;
pub mod guard;
pub mod inspect;
pub mod pg_rewind;
pub mod promote;
pub mod propose;
pub mod recovery_target;
pub mod replica;
pub mod rewind;
pub mod standby;
pub mod start_stop;
pub mod sync;

use std::rc::Rc;

use bootstrap::repair::await_repair;
use bootstrap::{create_roles, create_superuser, post_bootstrap};
use recovery_target::{await_recovery, check_target};
use start_stop::start;

use crate::node::NodeContext;
use crate::operations::bootstrap::retry::{Needs, with_retry};
use surus_pure::operation::{Operation as Op, Report, StartAs};
use surus_pure::problem::Problem;

/// Runs one operation. Dropping the future kills its processes, except PostgreSQL and the guard.
///
/// # Errors
/// Returns a message for operators that describes the failure and, if there is one, the remedy.
pub async fn execute(context: Rc<NodeContext>, operation: Op) -> Result<Report, Problem> {
    let node = &context;
    match operation {
        Op::InspectNode => inspect::inspect(node).await,
        Op::ClearDataDirectory { permission } => data_directory::clear(node, permission).await,
        Op::ReuseDataDirectory { permission } => {
            replica::reuse_data_directory(node, permission).await
        }
        Op::MoveDataDirectoryAside { suffix } => data_directory::move_aside(node, &suffix).await,

        Op::CreateCluster { method } => bootstrap::create_cluster(node, &method).await,
        Op::VerifyRestored { method } => bootstrap::verify_restored(node, &method).await,
        Op::AwaitRecovery => with_retry(node, Needs::Restored, || await_recovery(node)).await,
        Op::AwaitRepair { method, obstacle } => await_repair(node, &method, &obstacle).await,
        Op::CheckTarget => with_retry(node, Needs::Recovered, || check_target(node)).await,
        Op::CreateSuperuser => with_retry(node, Needs::Recovered, || create_superuser(node)).await,
        Op::CreateRoles => with_retry(node, Needs::Primary, || create_roles(node)).await,
        Op::RunPostBootstrap => with_retry(node, Needs::Primary, || post_bootstrap(node)).await,
        Op::SealCluster => bootstrap::seal_cluster(node).await,

        Op::StartPostgres { start_as } if is_bootstrap_start(node, &start_as) => {
            with_retry(node, Needs::Nothing, || start(node, start_as.clone())).await
        }
        Op::StartPostgres { start_as } => start(node, start_as).await,
        Op::StopPostgres { mode } => start_stop::stop(node, mode).await,
        Op::Checkpoint => start_stop::checkpoint(node).await,
        Op::ShipWal { timeline, lsn } => start_stop::ship_wal(node, timeline, lsn).await,

        Op::CheckMethod { method, source } => replica::check_method(node, &method, source).await,
        Op::CopyCluster { method, source, keep_data } => {
            replica::copy_cluster(node, &method, source, keep_data).await
        }
        Op::VerifyCopy { system_identifier } => replica::verify_copy(node, system_identifier).await,
        Op::WatchReplay => replica::watch_replay(node).await,
        Op::ExamineCopy => replica::examine_copy(node).await,
        Op::CheckDivergence { source } => rewind::check_divergence(node, source).await,
        Op::Rewind { source } => pg_rewind::rewind(node, source).await,
        Op::PointUpstream { source } => standby::point_upstream(node, source).await,
        Op::StopStreaming => standby::stop_streaming(node).await,

        Op::ArmGuard { epoch } => guard::arm_guard(node, epoch).await,
        Op::DisarmGuard => guard::disarm_guard(node).await,
        Op::RunPrePromote => promote::pre_promote(node).await,
        Op::Promote { timeline } => promote::promote_unless_stalled(node, timeline).await,
        Op::SetSynchronousStandbyNames { value } => sync::set_names(node, value).await,
        Op::LeaveSynchronousSet => sync::leave_set(node).await,

        Op::Propose { command } => propose::propose(node, command).await,
        Op::GiveUpVote => propose::give_up_vote(node).await,
        Op::AwaitReceived { member, timeline, lsn } => {
            propose::await_received(node, member.as_deref(), (timeline, lsn)).await
        }
        Op::AwaitReady { member, checkpoint } => {
            propose::await_ready(node, member.as_deref(), checkpoint).await
        }
        Op::Run(_) => Err("a flow must be run by its actor, not as an operation".into()),
    }
}

/// Returns true for a start during cluster bootstrap. The guard may stop that server while the
/// lease is being renewed, and it is then started again.
fn is_bootstrap_start(node: &NodeContext, start_as: &StartAs) -> bool {
    node.is_bootstrapping() && !matches!(start_as, StartAs::Standby { .. })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::testing::FakeNode;
    use surus_pure::flow::node::State;

    #[actix::test]
    async fn only_bootstrap_primary_start_is_retried() {
        let node = FakeNode::new("");
        let again = |state: State, start_as: StartAs| {
            node.context.seen.borrow_mut().node_state = Some(state);
            is_bootstrap_start(&node.context, &start_as)
        };
        assert!(again(State::Initialising, StartAs::Primary { epoch: 1 }));
        assert!(!again(State::Initialising, StartAs::Standby { source: None }));
        assert!(!again(State::Promoting, StartAs::Primary { epoch: 1 }));
    }
}
