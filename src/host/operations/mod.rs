//! The node's operations on a real host, one module per family. `sim/operations` implements the
//! same operations for the simulator.
//!
//! Their preconditions and postconditions are documented in [`surus_pure::operation`]; the
//! functions here add only what is specific to a real host. All operations are idempotent, because
//! they are restarted after a crash. Dropping the future kills the processes that an operation
//! started, except PostgreSQL and the guard.
pub mod bootstrap;
pub(crate) mod cutover;
pub mod data_directory;
mod diverged_wal;
pub mod guard;
pub mod inspect;
pub mod pg_rewind;
mod pooler;
pub mod promote;
pub mod propose;
pub mod recovery_target;
pub mod replica;
pub mod rewind;
pub mod standby;
pub mod start_stop;
pub mod sync;

use std::rc::Rc;

use futures_util::future::LocalBoxFuture;

use bootstrap::repair::await_repair;
use bootstrap::{Mode, create_roles, create_superuser, post_bootstrap};
use recovery_target::{await_recovery, check_target};
use start_stop::start;

use crate::node::NodeContext;
use crate::operations::bootstrap::retry::Needs::{Nothing, Primary, Recovered, Restored};
use crate::operations::bootstrap::retry::with_retry;
use replica::reuse_data_directory;
use surus_pure::operation::{Operation as Op, Report, StartAs};
use surus_pure::problem::Problem;

type Running<'a> = LocalBoxFuture<'a, Result<Report, Problem>>;

/// Runs one operation. Dropping the future kills its processes, except PostgreSQL and the guard.
///
/// # Errors
/// Returns a message for operators that describes the failure and, if there is one, the remedy.
pub async fn execute(context: Rc<NodeContext>, operation: Op) -> Result<Report, Problem> {
    let mode = Mode::of(&context);
    match mode {
        Mode::Member => begin(&context, &mode, operation).await,
        Mode::Restore { .. } => begin_in_restore(&context, &mode, operation).await,
    }
}

/// A restore runs the bootstrap flow on an isolated server, and completes the data later. That
/// server has no guard, so no step is retried.
fn begin_in_restore<'a>(node: &'a Rc<NodeContext>, mode: &'a Mode, operation: Op) -> Running<'a> {
    let watched = |work: Running<'a>| -> Running<'a> {
        Box::pin(cutover::restore::while_space_remains(node, work))
    };
    match operation {
        Op::StartPostgres { start_as: StartAs::Primary { .. } } => {
            Box::pin(cutover::restore::start_checked(node, mode))
        }
        Op::StartPostgres { start_as: StartAs::Restored { epoch, method } } => {
            Box::pin(async move { bootstrap::start_restored(node, mode, epoch, &method).await })
        }
        Op::CreateCluster { method } => watched(Box::pin(async move {
            let created = bootstrap::create_cluster(node, mode, &method).await;
            let explain = |why| recovery_target::options::explain_failed_method(node, why);
            let report = created.map_err(explain)?;
            cutover::saved_wal::stage(node).await.map(|()| report)
        })),
        Op::AwaitRecovery => watched(Box::pin(await_recovery(node))),
        Op::CheckTarget => Box::pin(check_target(node)),
        Op::CreateSuperuser => Box::pin(create_superuser(node)),
        Op::CreateRoles => Box::pin(create_roles(node)),
        Op::RunPostBootstrap => watched(Box::pin(post_bootstrap(node, mode))),
        Op::SealCluster => Box::pin(async { Ok(Report::Done) }),
        Op::AwaitRepair { obstacle, .. } => Box::pin(async { Err(obstacle.into()) }),
        operation => begin(node, mode, operation),
    }
}

/// Creates the future of the operation on the heap. Awaiting all operations in one function would
/// give it a stack frame of several hundred kilobytes in an unoptimized build.
fn begin<'a>(node: &'a Rc<NodeContext>, mode: &'a Mode, operation: Op) -> Running<'a> {
    match operation {
        Op::InspectNode => Box::pin(inspect::inspect(node)),
        Op::ClearDataDirectory { permission } => Box::pin(data_directory::clear(node, permission)),
        Op::ReuseDataDirectory { permission } => Box::pin(reuse_data_directory(node, permission)),
        Op::MoveDataDirectoryAside { suffix } => {
            Box::pin(async move { data_directory::move_aside(node, &suffix).await })
        }

        Op::CreateCluster { method } => {
            Box::pin(async move { bootstrap::create_cluster(node, mode, &method).await })
        }
        Op::VerifyRestored { method } => {
            Box::pin(async move { bootstrap::verify_restored(node, mode, &method).await })
        }
        Op::AwaitRecovery => Box::pin(with_retry(node, Restored, move || await_recovery(node))),
        Op::AwaitRepair { method, obstacle, delay_ms } => {
            Box::pin(async move { await_repair(node, &method, &obstacle, delay_ms).await })
        }
        Op::CheckTarget => Box::pin(with_retry(node, Recovered, move || check_target(node))),
        Op::CreateSuperuser => {
            Box::pin(with_retry(node, Recovered, move || create_superuser(node)))
        }
        Op::CreateRoles => Box::pin(with_retry(node, Primary, move || create_roles(node))),
        Op::RunPostBootstrap => {
            Box::pin(with_retry(node, Primary, move || post_bootstrap(node, mode)))
        }
        Op::SealCluster => Box::pin(bootstrap::seal_cluster(node)),

        Op::StartPostgres { start_as } if is_bootstrap_start(node, &start_as) => {
            Box::pin(with_retry(node, Nothing, move || start(node, start_as.clone())))
        }
        Op::StartPostgres { start_as } => Box::pin(protect_and_start(node, start_as)),
        Op::StopPostgres { mode } => Box::pin(start_stop::stop(node, mode)),
        Op::Checkpoint => Box::pin(start_stop::checkpoint(node)),
        Op::WriteBuffers => Box::pin(start_stop::write_buffers(node)),
        Op::HoldClients { drain } => Box::pin(pooler::hold_clients(node, drain)),
        Op::ShipWal { timeline, lsn } => Box::pin(start_stop::ship_wal(node, timeline, lsn)),

        Op::CheckMethod { method, source } => {
            Box::pin(async move { replica::check_method(node, &method, source).await })
        }
        Op::CopyCluster { method, source, keep_data } => {
            Box::pin(async move { replica::copy_cluster(node, &method, source, keep_data).await })
        }
        Op::VerifyCopy { system_identifier: id } => Box::pin(replica::verify_copy(node, id)),
        Op::WatchReplay => Box::pin(replica::watch_replay(node)),
        Op::ExamineCopy => Box::pin(replica::examine_copy(node)),
        Op::AwaitLeader { source } => Box::pin(rewind::await_leader(node, source)),
        Op::CheckDivergence { source } => Box::pin(rewind::check_divergence(node, source)),
        Op::Rewind { source } => Box::pin(pg_rewind::rewind(node, source)),
        Op::PointUpstream { source } => Box::pin(standby::point_upstream(node, source)),
        Op::StopStreaming => Box::pin(standby::stop_streaming(node)),

        Op::ArmGuard { epoch } => Box::pin(guard::arm_guard(node, epoch)),
        Op::DisarmGuard => Box::pin(guard::disarm_guard(node)),
        Op::RunPrePromote => Box::pin(promote::pre_promote(node)),
        Op::Promote { timeline } => Box::pin(promote::promote_unless_stalled(node, timeline)),
        Op::SetSynchronousStandbyNames { value } => Box::pin(sync::set_names(node, value)),
        Op::LeaveSynchronousSet => Box::pin(sync::leave_set(node)),

        Op::Propose { command } => Box::pin(propose::propose(node, command)),
        Op::GiveUpVote => Box::pin(propose::give_up_vote(node)),
        Op::AwaitReceived { member, timeline, lsn } => Box::pin(async move {
            propose::await_received(node, member.as_deref(), (timeline, lsn)).await
        }),
        Op::AwaitReady { member, checkpoint } => {
            Box::pin(async move { propose::await_ready(node, member.as_deref(), checkpoint).await })
        }
        Op::Cutover { step, assignment } => {
            Box::pin(async move { cutover::execute(node, mode, step, &assignment).await })
        }
        Op::Fail { problem } => Box::pin(async { Err(problem) }),
        Op::Run(_) => Box::pin(async { Err("a flow can be run only by its actor".into()) }),
    }
}

async fn protect_and_start(node: &Rc<NodeContext>, start_as: StartAs) -> Result<Report, Problem> {
    diverged_wal::protect(node).await;
    start(node, start_as).await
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
