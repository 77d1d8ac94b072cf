//! The operations that build a replica: `CheckMethod`, `CopyCluster`, `VerifyCopy`, `WatchReplay`
//! and `ExamineCopy`.
use crate::driver::archive::recovery_timeline::has_outdated_target;
use crate::driver::facts;
use crate::driver::long_step::{prolong, record_progress};
use crate::driver::supervision;
use crate::engine::context::Context;
use crate::engine::world::World;
use crate::model::daemon::Progress::{self, Again, Done};
use crate::model::daemon::Work;
use crate::model::host::Host;
use crate::model::remote_site::REMOTE;
use crate::plan::long_steps::Kind;
use crate::postgres::archive_recovery;
use crate::postgres::data_directory::{Cluster, Data};
use crate::postgres::replication::{copy_of, needs_more_wal, node_of, responding_source};
use surus_pure::node::standby::catch_up::{Activity, divergence_from, patience_ms};
use surus_pure::node::standby::repair::{FailedCopy, Symptom};
use surus_pure::operation::{BUILT_IN_DELTA, Report, Source};

/// The number of copies per thousand that need WAL from their source to become consistent.
const INCONSISTENT_PER_THOUSAND: u64 = 400;
/// The number of polls until a copy is complete.
const COPY_POLLS: u32 = 4;
/// The time between two polls of a copy that hangs, in ms. It is shorter than a reboot.
const HANG_POLL_MS: u64 = 40;

pub fn check_method(world: &World, at: usize, method: &str, source: Option<&Source>) -> Progress {
    // Every interrupted copy counts as large enough to be finished.
    let is_resumable = match world.hosts[at].postgres.data {
        Data::Empty => false,
        Data::Incomplete => true,
        Data::Present(_) => method == BUILT_IN_DELTA,
    };
    let is_member = |source: &Source| {
        let from = responding_source(world, at, source);
        from.is_some_and(|from| world.is_of_this_cluster(&world.hosts[from]))
    };
    match source {
        Some(source) if !is_member(source) && !world.remote.is_source(source) => {
            Progress::failed("the source does not respond or belongs to a different cluster")
        }
        Some(_) if is_resumable => Done(Report::Resumable),
        None | Some(_) => Done(Report::Done),
    }
}

pub fn copy(world: &mut World, at: usize, work: &Work, source: Option<&Source>) -> Progress {
    let Some(source) = source else { return restore_backup(world, at, work) };
    let hangs = |from: usize| world.ctx.outages.copy_hangs(from, world.ctx.now);
    if work.polls > 1 && node_of(source, world.hosts.len()).is_some_and(hangs) {
        return Again(HANG_POLL_MS);
    }
    let from = responding_source(world, at, source);
    let fails = world.ctx.fails();
    let remote = world.remote.is_source(source).then_some(REMOTE);
    let Some(from) = from.or(remote) else {
        return Progress::failed("the source does not respond");
    };
    if work.polls == 1 {
        let postgres = &mut world.hosts[at].postgres;
        if postgres.cluster().is_some() && !postgres.is_unfinished_build() {
            return Progress::failed("the data directory contains a complete cluster");
        }
        postgres.data = Data::Incomplete;
    }
    if fails {
        return Progress::failed("pg_basebackup failed");
    }
    if work.polls <= COPY_POLLS {
        record_progress(&mut world.hosts[at], &world.ctx);
        let longest = world.ctx.plan.copy_ms_max / u64::from(COPY_POLLS);
        return Again(world.ctx.rng.between(50, longest));
    }
    let step = (Kind::BaseBackup, Some(from));
    if let Some(progress) = prolong(&mut world.hosts[at], work, step, &mut world.ctx) {
        return progress;
    }
    let Some(cluster) = copy_of(world, from) else {
        return Progress::failed("the source has no data");
    };
    // A base backup includes the WAL that makes it consistent, but needs more if it was truncated
    // or its source kept writing. The other site retains that WAL, but a member may fail.
    let unripe = from != REMOTE && world.ctx.rng.in_thousand(INCONSISTENT_PER_THOUSAND);
    let copy = world.ctx.next_serial();
    world.checks.copies += 1;
    let postgres = &mut world.hosts[at].postgres;
    postgres.unproven = true;
    postgres.data = Data::Present(Cluster {
        standby: true,
        clean: true,
        unripe,
        copy,
        synchronous_standby_names: String::new(),
        ..cluster
    });
    Done(Report::Done)
}

/// Restores the other site's first backup, which is stored next to its archive.
fn restore_backup(world: &mut World, at: usize, work: &Work) -> Progress {
    let (postgres, ctx) = (&mut world.hosts[at].postgres, &mut world.ctx);
    if !ctx.plan.follows_only_archive() {
        return Progress::failed("there is no source to copy from");
    }
    if work.polls == 1 {
        if postgres.cluster().is_some() && !postgres.is_unfinished_build() {
            return Progress::failed("the data directory contains a complete cluster");
        }
        postgres.data = Data::Incomplete;
        return Again(ctx.rng.between(50, ctx.plan.copy_ms_max));
    }
    if ctx.fails() || !ctx.environment.archive.unwrap_or_default().is_available(ctx.now) {
        return Progress::failed("the backup could not be restored");
    }
    let mut wal = world.remote.wal.clone();
    wal.truncate(1);
    let backup = Cluster::complete(world.remote.system_identifier, wal, true);
    world.checks.copies += 1;
    postgres.unproven = true;
    postgres.data = Data::Present(Cluster { copy: ctx.next_serial(), ..backup });
    Done(Report::Done)
}

pub fn verify_copy(host: &mut Host, ctx: &mut Context) -> Progress {
    let copy = ctx.next_serial();
    let runs = host.postgres.runs();
    let foreign = !runs && host.holds_known_cluster() == Some(false);
    match host.postgres.cluster_mut() {
        Some(_) if foreign => {
            Progress::failed("the copy belongs to a different cluster; correct the source")
        }
        Some(cluster) => {
            cluster.copy = if runs && cluster.copy == 0 { copy } else { cluster.copy };
            let system_identifier = cluster.system_identifier.to_string();
            Done(Report::Identified { system_identifier })
        }
        None => Progress::failed("the data directory does not contain a complete cluster"),
    }
}

fn watch_replay(host: &Host, ctx: &Context) -> Progress {
    match &host.postgres.server {
        None => Progress::failed("PostgreSQL exited unexpectedly"),
        // A primary does not stream, so there is nothing to wait for.
        Some(s) if s.accepts && !s.in_recovery => Done(Report::Done),
        Some(s) if s.streamed_at.is_some_and(|at| ctx.now < at + 1000) => Done(Report::Done),
        Some(s) if s.accepts && s.upstream.is_none() && archive_recovery::has_command(host) => {
            Done(Report::Done)
        }
        Some(s) if s.accepts && has_outdated_target(host, ctx) => Done(Report::Done),
        Some(_) => Again(200),
    }
}

/// Waits until a new replica has caught up. Fails once a stalled copy proves to have diverged.
pub(super) fn await_replay(world: &mut World, at: usize, work: &mut Work) -> Progress {
    let progress = watch_replay(&world.hosts[at], &world.ctx);
    let found = matches!(progress, Again(_)).then(|| stalled_by_divergence(world, at, work));
    let Some(reason) = found.flatten() else { return progress };
    supervision::report(&mut world.hosts[at], Symptom::CopyStranded, &mut world.ctx);
    Progress::failed(&format!("the new replica cannot catch up: {reason}"))
}

/// Observes the replay of a new replica. Returns the reason why it can never follow its upstream,
/// once the stall has lasted as long as a short copy is given.
fn stalled_by_divergence(world: &World, at: usize, work: &mut Work) -> Option<String> {
    let host = &world.hosts[at];
    let (server, sql) = (host.postgres.server.as_ref()?, facts::sql(host, &world.ctx)?);
    let is_held = server.recovery.blocker().is_some() || world.ctx.now < host.replay_delayed_until;
    let activity = if is_held { Activity::Other } else { Activity::Waiting };
    if work.stall.observe(host.local(&world.ctx), sql.replay_lsn, activity) < patience_ms(0) {
        return None;
    }
    let from = server.upstream.filter(|from| *from != at)?;
    let accepts_writes = match from {
        REMOTE => world.remote.is_available().then_some(world.remote.writable),
        _ => {
            let upstream = &world.hosts[from].postgres;
            (upstream.responds() && world.network.reaches(at, from)).then(|| upstream.is_writable())
        }
    }?;
    let (ours, theirs) = (host.postgres.cluster()?, copy_of(world, from)?);
    let history = ours.wal.history();
    divergence_from((&theirs.lineage(), accepts_writes), &sql, Some(&history))
        .filter(|_| ours.system_identifier == theirs.system_identifier)
}

pub fn examine_copy(world: &mut World, at: usize) -> Progress {
    let lacks_wal = needs_more_wal(world, at);
    let host = &mut world.hosts[at];
    let findings = supervision::inspect(host, |supervisor, node| supervisor.findings(node));
    let is_stranded = findings.is_some_and(|findings| findings.stranded.is_some());
    supervision::report(host, Symptom::CopyExamined, &mut world.ctx);
    let is_complete =
        host.postgres.cluster().is_some() && host.holds_known_cluster() != Some(false);
    let (runs, is_primary) = (host.postgres.runs(), host.postgres.runs_as_primary());
    let has_read = !runs && std::mem::take(&mut host.postgres.has_read);
    let copy = match () {
        () if is_stranded => FailedCopy::Stranded,
        () if !is_complete => FailedCopy::Invalid,
        () if runs => FailedCopy::Running { is_primary, awaits_wal: lacks_wal },
        () if lacks_wal => FailedCopy::Stranded,
        () if has_read => FailedCopy::ExitedInRecovery { has_diverged: false },
        () => FailedCopy::NotRead,
    };
    Done(Report::Examined(copy.fault()))
}
