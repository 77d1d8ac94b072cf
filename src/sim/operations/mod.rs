//! The simulated operations, with one module per family as in the daemon.
//!
//! An operation starts immediately and is polled until it finishes. It has the same effects on
//! PostgreSQL, the guard and the Raft log as the real operation. Each function takes only what it
//! may change: its host, or the entire simulation if it accesses another host.
mod bootstrap;
mod cutover;
pub mod data_directory;
mod diverged_wal;
mod guard;
mod inspect;
mod pg_rewind;
mod pooler;
mod promote;
mod propose;
mod recovery_target;
mod replica;
mod rewind;
mod standby;
mod start_stop;
mod sync;

use super::check::safety::switchover;
use super::driver::{peer_monitor, preparation};
use super::engine::context::Context;
use super::engine::event::DaemonEvent;
use super::engine::world::World;
use super::inject::steps;
use super::model::daemon::Progress::{self, Again, Done, Failed};
use super::model::daemon::Work;
use super::model::host::Host;
use super::postgres::postmaster;
use surus_pure::machine::any::Answer;
use surus_pure::operation::{Operation, Report};
use surus_pure::problem::Problem;

/// The poll interval of a hanging operation, in ms.
const HANGS_MS: u64 = 200;

/// The time limit for an operation that runs outside a flow, in simulated ms.
const EXECUTE_MS_MAX: u64 = 600_000;

/// Polls an operation once and delivers the result to its flow if it has finished.
pub fn proceed(world: &mut World, at: usize, serial: u64, token: u64) {
    let (host, ctx) = (&mut world.hosts[at], &mut world.ctx);
    if serial == preparation::SERIAL {
        return preparation::proceed(host, token, ctx);
    }
    let work = host.flow(serial).and_then(|flow| flow.work.clone());
    let Some(mut work) = work.filter(|work| work.token == token) else { return };
    let step_fails = can_be_disturbed(&work) && steps::apply(world, at, serial, &mut work);
    let (host, ctx) = (&mut world.hosts[at], &mut world.ctx);
    let progress = if step_fails {
        step_failure(host, &work, ctx)
    } else if hangs(host, &mut work, ctx) {
        Again(HANGS_MS)
    } else {
        work.polls += 1;
        match fails_immediately(host, &work) {
            true => Progress::failed("injected failure"),
            false => poll(world, at, &mut work),
        }
    };
    let visit = work.visit;
    if let Some(flow) = world.hosts[at].flow(serial) {
        flow.work = Some(work);
    }
    let answer = match progress {
        Again(wait) => {
            return world.ctx.for_daemon(at, wait, DaemonEvent::Work { serial, token });
        }
        Done(report) => Answer::Done { visit, report },
        Failed(problem) => Answer::Failed { visit, problem },
    };
    // Publish the resulting changes soon.
    let wait = world.ctx.rng.between(0, 60);
    world.ctx.for_daemon(at, wait, DaemonEvent::Fresh { round: 0 });
    world.flows(at).answer(serial, answer);
}

/// Runs one operation to completion on a node whose flows are idle, while the simulation continues.
///
/// # Errors
/// Returns the operation's error, or an error if it does not finish within `EXECUTE_MS_MAX`.
pub fn execute(world: &mut World, at: usize, operation: Operation) -> Result<Report, Problem> {
    let latest = world.now() + EXECUTE_MS_MAX;
    let mut work = Work::new(world.ctx.next_serial(), 0, Some(operation));
    loop {
        work.polls += 1;
        match poll(world, at, &mut work) {
            Done(report) => return Ok(report),
            Failed(problem) => return Err(problem),
            Again(_) if world.now() > latest => {
                return Err("the operation did not finish in time".into());
            }
            Again(wait) => {
                let until = world.now() + wait;
                while world.ctx.next_at() <= until {
                    world.step().map_err(|violation| violation.to_string())?;
                }
                // Advance the time even if no event is due.
                world.ctx.now = until;
            }
        }
    }
}

/// Returns true while an injected fault makes this operation hang, as on a stuck disk or network
/// share, for up to 90 seconds. Proposals are exempt, because the Raft log determines their result.
fn hangs(host: &mut Host, work: &mut Work, ctx: &mut Context) -> bool {
    let first = work.polls == 0 && work.hangs_until == 0;
    if first && host.operations_to_hang > 0 && !is_proposal(work) {
        host.operations_to_hang -= 1;
        work.hangs_until = ctx.now + ctx.rng.between(1_000, 90_000);
    }
    !ctx.healed && ctx.now < work.hangs_until
}

/// Returns true if an injected fault makes this operation fail. Proposals are exempt, because the
/// Raft log determines their result.
fn fails_immediately(host: &mut Host, work: &Work) -> bool {
    let fails = work.polls == 1 && host.operations_to_fail > 0 && !is_proposal(work);
    host.operations_to_fail -= u64::from(fails);
    fails
}

/// Returns true if the fault of a named step may affect this poll. A method first writes part of
/// its files, and the Raft log alone determines the result of a proposal that was sent.
fn can_be_disturbed(work: &Work) -> bool {
    match work.operation {
        Some(Operation::CreateCluster { .. } | Operation::CopyCluster { .. }) => work.polls > 0,
        _ => work.polls == 0 || !is_proposal(work),
    }
}

/// Returns the result of a named step that fails. A script fails by its exit code.
fn step_failure(host: &mut Host, work: &Work, ctx: &Context) -> Progress {
    match work.operation {
        Some(Operation::RunPostBootstrap) => bootstrap::script_failure(),
        Some(Operation::RunPrePromote) => promote::script_failure(host, ctx),
        _ => Progress::failed("injected failure"),
    }
}

fn is_proposal(work: &Work) -> bool {
    matches!(work.operation, Some(Operation::Propose { .. }))
}

fn poll(world: &mut World, at: usize, work: &mut Work) -> Progress {
    let Some(operation) = work.operation.clone() else { return Again(1000) };
    cutover::intercept(world, at, work, &operation)
        .unwrap_or_else(|| poll_operation(world, at, work, operation))
}

fn poll_operation(world: &mut World, at: usize, work: &mut Work, operation: Operation) -> Progress {
    let finding = switchover::polled(world, at, (&operation, work.polls));
    world.checks.record("I-SW", finding);
    if matches!(operation, Operation::Promote { .. } | Operation::StartPostgres { .. }) {
        postmaster::take_over(world, at);
    }
    if matches!(operation, Operation::StopPostgres { .. }) && sync::delays_stop(world, at, work) {
        return Again(sync::POLL_MS);
    }
    let arms = matches!(operation, Operation::ArmGuard { .. }) && work.polls == 1;
    if arms && !peer_monitor::may_become_primary(world, at) {
        return Progress::failed("the other site accepts writes (peer_cluster)");
    }
    perform(world, at, work, operation)
}

fn perform(world: &mut World, at: usize, work: &mut Work, operation: Operation) -> Progress {
    let (host, ctx) = (&mut world.hosts[at], &mut world.ctx);
    match operation {
        Operation::InspectNode => inspect::inspect(host),
        Operation::ClearDataDirectory { permission } => {
            data_directory::clear(world, at, work, &permission)
        }
        Operation::ReuseDataDirectory { permission } => {
            data_directory::reuse(world, at, work, &permission)
        }
        Operation::MoveDataDirectoryAside { .. } => data_directory::move_aside(host),
        Operation::CreateCluster { method } => bootstrap::create_cluster(host, work, &method, ctx),
        Operation::VerifyRestored { .. } => bootstrap::verify_restored(host, ctx),
        Operation::AwaitRecovery => recovery_target::await_recovery(host, work, ctx),
        Operation::AwaitRepair { delay_ms, .. } => {
            bootstrap::await_repair(host, work, delay_ms, ctx)
        }
        Operation::CheckTarget => recovery_target::check_target(),
        Operation::CreateSuperuser | Operation::CreateRoles => bootstrap::create_roles(host, ctx),
        Operation::SealCluster => bootstrap::seal(host),
        Operation::RunPostBootstrap => bootstrap::run_post_bootstrap(host, ctx),
        Operation::StartPostgres { start_as } => start_stop::start(world, at, work, &start_as),
        Operation::StopPostgres { mode } => start_stop::stop(host, work, mode, ctx),
        Operation::Checkpoint => start_stop::checkpoint(host, work, ctx),
        Operation::ShipWal { .. } => start_stop::ship_wal(),
        Operation::HoldClients { drain } => pooler::hold_clients(host, work, drain, ctx),
        Operation::Promote { timeline } => promote::promote(host, work, timeline, ctx),
        Operation::RunPrePromote => promote::run_pre_promote(host, ctx),
        Operation::CheckMethod { method, source } => {
            replica::check_method(world, at, &method, source.as_ref())
        }
        Operation::CopyCluster { source, .. } => replica::copy(world, at, work, source.as_ref()),
        Operation::VerifyCopy { .. } => replica::verify_copy(host, ctx),
        Operation::WatchReplay => replica::await_replay(world, at, work),
        Operation::ExamineCopy => replica::examine_copy(world, at),
        Operation::CheckDivergence { source } => rewind::check_divergence(world, at, &source),
        Operation::Rewind { source } => pg_rewind::rewind(world, at, work, &source),
        Operation::PointUpstream { source } => standby::point_upstream(world, at, work, source),
        Operation::StopStreaming => standby::stop_streaming(world, at),
        Operation::ArmGuard { epoch } => guard::arm(host, epoch, ctx),
        Operation::DisarmGuard => guard::disarm(host, ctx),
        Operation::Propose { command } => propose::propose(world, at, work, command),
        Operation::GiveUpVote => propose::give_up_vote(host, work, ctx),
        Operation::AwaitReceived { member, timeline, lsn } => {
            propose::await_received(host, member.as_deref(), (timeline, lsn), ctx)
        }
        Operation::AwaitReady { member, checkpoint } => {
            propose::await_ready(host, work, (member.as_deref(), checkpoint), ctx)
        }
        Operation::SetSynchronousStandbyNames { value } => sync::set_names(world, at, work, &value),
        Operation::LeaveSynchronousSet => sync::leave_set(host, ctx),
        Operation::Cutover { step, assignment } => {
            cutover::perform(world, at, work, step, &assignment)
        }
        Operation::WriteBuffers => start_stop::write_buffers(world, at, work),
        Operation::AwaitLeader { source } => rewind::await_leader(world, at, work, &source),
        Operation::Fail { problem } => Failed(problem),
        Operation::Run(_) => Again(1000), // the frame runs child flows
    }
}
