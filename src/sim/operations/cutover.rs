//! Simulates the work of the `cutover` flow, and the `bootstrap` flow within a restore.
mod files;

use surus_pure::cluster::cutover::purpose::Stop;
use surus_pure::cluster::cutover::reserve::{Unused, is_parkable};
use surus_pure::cluster::cutover::{Change, Job, Restore, Restored, Step};
use surus_pure::cluster::state::command::Command;
use surus_pure::node::cutover_files::Goal;
use surus_pure::node::cutover_role::is_isolated;
use surus_pure::operation::Assignment;
use surus_pure::operation::{CutoverWork, Operation, Report};
use surus_pure::postgres::restore::disk_space::writable_bytes;
use surus_pure::postgres::wal::lsn::Lsn;

use super::propose;
use crate::driver::long_step::prolong;
use crate::engine::context::Context;
use crate::engine::world::World;
use crate::model::cutover::UPGRADED;
use crate::model::daemon::Progress::{Again, Done};
use crate::model::daemon::{Progress, Work};
use crate::model::host::Host;
use crate::plan::long_steps::Kind;
use crate::postgres::archiver;
use crate::postgres::data_directory::{Cluster, Data};
use crate::postgres::wal::{RECORD_BYTES, length_at};
use files::arrange;

/// The index of the commit that has dropped the wanted table.
const MATCHING_CANDIDATE: usize = 1;

fn runs_isolated(host: &Host) -> bool {
    host.cutover.isolated_in == Some(host.boot)
}

/// Returns true if the last operation has left upgraded data that is not installed. The files of an
/// earlier operation remain if the member has missed its end.
fn has_upgraded_data(host: &Host) -> bool {
    let record = host.daemon.as_ref().and_then(|daemon| daemon.core.cluster().cutover());
    let of = host.cutover.upgraded.as_ref().map(|(id, _)| *id);
    of.is_some_and(|of| record.is_none_or(|record| record.id <= of))
}

/// Polls an operation that a cutover affects. Returns `None` if its usual code must run.
pub(super) fn intercept(
    world: &mut World,
    at: usize,
    work: &Work,
    operation: &Operation,
) -> Option<Progress> {
    let root = world.hosts[at].daemon.as_ref()?.flows.first()?.frame.cutover();
    let part =
        root.filter(|(state, flow)| is_isolated(*state, flow)).and_then(|it| it.1.assignment());
    let part = part.cloned();
    let host = &mut world.hosts[at];
    match (operation, part.as_ref().map(|part| (part, &part.job))) {
        (Operation::StopPostgres { .. }, _) => {
            host.cutover.isolated_in = None;
            None
        }
        (
            Operation::Cutover { .. }
            | Operation::Propose { command: Command::Cutover(_) }
            | Operation::WriteBuffers,
            _,
        ) => None,
        (operation, Some((part, Job::Restore(job)))) => {
            bootstrap(world, at, work, operation.clone(), (part, job))
        }
        (Operation::StartPostgres { .. }, _) if runs_isolated(host) || has_upgraded_data(host) => {
            let what =
                format!("{} starts a server on the data of an unfinished cutover", host.name);
            world.checks.violate("P1", what);
            None
        }
        _ => None,
    }
}

fn bootstrap(
    world: &mut World,
    at: usize,
    work: &Work,
    operation: Operation,
    (part, job): (&Assignment, &Restore),
) -> Option<Progress> {
    let (fails, id) = (world.ctx.fails(), world.ctx.next_serial());
    let host = &mut world.hosts[at];
    Some(match operation {
        Operation::CreateCluster { .. } => match host.postgres.cluster() {
            Some(cluster) if cluster.sealed => Progress::failed("the data directory is not empty"),
            Some(_) => Done(Report::Done),
            None if work.polls == 1 => {
                if host.cutover.moving.is_some() {
                    let what = format!("{} restores a backup over a part of its data", host.name);
                    world.checks.violate("P4", what);
                }
                (host.postgres.data, host.cutover.restored_by) = (Data::Incomplete, Some(part.id));
                host.cutover.stop = Stop::default();
                Again(world.ctx.rng.between(300, 1500))
            }
            None => {
                if let Some(progress) = prolong(host, work, (Kind::Restore, None), &mut world.ctx) {
                    return Some(progress);
                }
                match backup(world, part, job).filter(|_| !fails) {
                    Some(cluster) => place_backup(world, at, Cluster { copy: id, ..cluster }),
                    None => Progress::failed("the method found no backup"),
                }
            }
        },
        Operation::StartPostgres { .. } => start_isolated(host),
        Operation::AwaitRecovery | Operation::CheckTarget | Operation::CreateRoles
            if !runs_isolated(host) =>
        {
            Progress::failed("PostgreSQL is not running")
        }
        Operation::AwaitRecovery
            if job.before_drop().is_some_and(|it| it.pauses_at(host.cutover.stop)) =>
        {
            let stop = host.cutover.stop;
            host.cutover.stop = stop.after_pause(stop.candidate == MATCHING_CANDIDATE);
            Done(Report::TargetMoved)
        }
        Operation::AwaitRecovery => {
            for cluster in host.postgres.cluster_mut().into_iter().filter(|it| it.recovers) {
                cluster.wal.push(part.timeline.max(cluster.wal.timeline() + 1), id);
                cluster.recovers = false;
            }
            archiver::begin_timeline(host, &mut world.ctx);
            Done(Report::Done)
        }
        Operation::AwaitRepair { obstacle, .. } => Progress::failed(&obstacle),
        Operation::VerifyRestored { .. }
        | Operation::CreateSuperuser
        | Operation::CreateRoles
        | Operation::RunPostBootstrap
        | Operation::SealCluster => Done(Report::Done),
        _ => return None,
    })
}

/// Returns the cluster as it was at the target LSN. A member's WAL serves as the archive.
fn backup(world: &World, part: &Assignment, job: &Restore) -> Option<Cluster> {
    let length = length_at(job.target.value.parse::<Lsn>().ok()?);
    let copies = world.hosts.iter().filter_map(|host| host.postgres.cluster());
    let mut copies = copies.filter(|it| it.system_identifier.to_string() == part.system_identifier);
    let source = copies.find(|it| it.wal.timeline() == job.timeline && it.wal.len() >= length)?;
    let mut wal = source.wal.clone();
    wal.truncate(length);
    Some(Cluster {
        recovers: true,
        sealed: false,
        ..Cluster::complete(source.system_identifier, wal, false)
    })
}

/// Puts a backup into the data directory, unless the member's disk is too small.
fn place_backup(world: &mut World, at: usize, cluster: Cluster) -> Progress {
    let free = world.ctx.environment.restore_free_bytes.unwrap_or(u64::MAX);
    let free = free.saturating_sub(cluster.wal.len() as u64 * RECORD_BYTES);
    if let Err(problem) = writable_bytes(free, "the data directory".as_ref()) {
        return Progress::Failed(problem);
    }
    world.hosts[at].postgres.data = Data::Present(cluster);
    Done(Report::Done)
}

fn start_isolated(host: &mut Host) -> Progress {
    if host.postgres.runs() || host.postgres.cluster().is_none() {
        return Progress::failed("the data directory has no stopped cluster");
    }
    host.cutover.isolated_in = Some(host.boot);
    Done(Report::Done)
}

pub(super) fn perform(
    world: &mut World,
    at: usize,
    work: &mut Work,
    step: CutoverWork,
    part: &Assignment,
) -> Progress {
    let (fails, id) = (world.ctx.fails(), world.ctx.next_serial());
    let is_running = world.hosts[at].postgres.runs() || runs_isolated(&world.hosts[at]);
    let goal = goal_of(step, part, world.ctx.plan.has_tool);
    if let Some(goal) = goal.filter(|goal| !is_running || *goal == Goal::Revert)
        && let Some(progress) = arrange(world, at, work, (goal, part.id))
    {
        return progress;
    }
    let host = &mut world.hosts[at];
    let is_expected =
        |it: &&mut Cluster| it.system_identifier.to_string() == part.system_identifier;
    let result = match (step, &part.job) {
        // The simulated hosts have only their default method.
        (CutoverWork::CheckRestore, Job::Restore(Restore { method: Some(_), .. })) => {
            return Progress::failed("there is no such method");
        }
        (CutoverWork::CheckRestore, _) | (CutoverWork::MoveBack, Job::Upgrade(_)) => {
            return Done(Report::Done);
        }
        (CutoverWork::Park, _) => return park(host),
        // No simulated operator starts a parked server.
        (CutoverWork::WatchParked, _) => return Again(60_000),
        (CutoverWork::StartIsolated, _) => return start_isolated(host),
        (CutoverWork::Examine | CutoverWork::Announce, _) if !runs_isolated(host) => {
            return Progress::failed("the isolated server is not running");
        }
        (CutoverWork::Examine, _) if fails => return Progress::failed("no such table was dropped"),
        (CutoverWork::Examine, _) => return Done(Report::Done),
        (CutoverWork::Announce, _) => host.postgres.cluster().map(|cluster| {
            Step::Restored(Restored { timeline: cluster.wal.timeline(), ..Restored::default() })
        }),
        _ if is_running => return Progress::failed("PostgreSQL is running"),
        (CutoverWork::SetAside | CutoverWork::MoveBack, _) => return Done(Report::Done),
        (CutoverWork::Convert, _) => return convert(host, work, (part, fails), &mut world.ctx),
        (CutoverWork::Release, _) => {
            host.postgres.cluster_mut().filter(is_expected).map(|cluster| {
                (cluster.sealed, cluster.standby) = (true, true);
                cluster.copy = if cluster.copy == 0 { id } else { cluster.copy };
                Step::Released { copy: cluster.copy }
            })
        }
        (CutoverWork::Install, _) => {
            host.postgres.cluster_mut().filter(is_expected).map(|cluster| {
                cluster.copy = if cluster.copy == 0 { id } else { cluster.copy };
                Step::Installed { copy: cluster.copy }
            })
        }
    };
    match result {
        Some(step) => {
            propose::propose(world, at, work, Command::Cutover(Change::new(part.version, step)))
        }
        None => Progress::failed("the data directory does not contain the expected cluster"),
    }
}

/// Writes `standby.signal` to data that must not become a second primary.
fn park(host: &mut Host) -> Progress {
    if let Some((daemon, cluster)) = host.daemon.as_ref().zip(host.postgres.cluster_mut()) {
        let data = match (cluster.sealed, cluster.copy) {
            (false, _) => Unused::Harmless,
            (true, 0) => Unused::Unknown,
            (true, _) => Unused::Known,
        };
        cluster.standby |= is_parkable(daemon.core.cluster(), &host.name, data);
    }
    Done(Report::Done)
}

fn goal_of(step: CutoverWork, part: &Assignment, can_reuse: bool) -> Option<Goal> {
    Some(match (step, &part.job) {
        (CutoverWork::SetAside, Job::Restore(job)) => {
            Goal::MakeRoom { overwrite: job.overwrite, can_reuse }
        }
        (CutoverWork::MoveBack, Job::Restore(_)) => Goal::Return { timeline: part.timeline },
        (CutoverWork::MoveBack, Job::Upgrade(_)) => Goal::Revert,
        (CutoverWork::Install, _) => Goal::Install,
        _ => return None,
    })
}

/// The upgraded cluster keeps the WAL, so that the checks find the commits in it.
fn convert(
    host: &mut Host,
    work: &Work,
    (part, fails): (&Assignment, bool),
    ctx: &mut Context,
) -> Progress {
    let Some(old) = host.postgres.cluster().filter(|it| it.clean && !fails) else {
        return Progress::failed("pg_upgrade failed");
    };
    let upgraded = Cluster::complete(UPGRADED + part.id, old.wal.clone(), true);
    host.cutover.upgraded = Some((part.id, upgraded));
    if work.polls == 1 {
        return Again(1_500);
    }
    prolong(host, work, (Kind::Upgrade, None), ctx).unwrap_or(Done(Report::Done))
}
