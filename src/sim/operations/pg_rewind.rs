//! Simulates `Rewind`.
use super::diverged_wal;
use super::rewind::{conflicting_history, may_repair_from_remote};
use crate::driver::long_step::prolong;
use crate::engine::world::World;
use crate::model::daemon::Progress::{self, Again, Done};
use crate::model::daemon::Work;
use crate::model::remote_site::REMOTE;
use crate::model::wal_files::Fetched;
use crate::plan::long_steps::Kind;
use crate::postgres::replication::{copy_of, responding_source};
use crate::postgres::slots::Slots;
use surus_pure::cluster::Millis;
use surus_pure::cluster::rewind::{Attempt, Setback, SetbackResponse};
use surus_pure::operation::{Report, Source};

/// The duration in ms up to which an error must cause no copy: a minute, less the clock's drift.
const TEMPORARY_MS: Millis = 59_000;
/// The interval in ms at which a running pg_rewind retransmits during a network outage.
const RETRANSMIT_MS: Millis = 500;

pub fn rewind(world: &mut World, at: usize, work: &Work, source: &Source) -> Progress {
    let now = world.ctx.now;
    let copy = world.hosts[at].postgres.cluster().map_or(0, |it| it.copy);
    let daemon = world.hosts[at].daemon.as_mut();
    let elapsed_ms = daemon.map_or(0, |it| now - *it.rewind_began_at.entry(copy).or_insert(now));
    attempt(world, at, work, (source, elapsed_ms))
        .unwrap_or_else(|setback| decide(world, at, setback, elapsed_ms))
}

/// Applies the daemon's rule, and checks that a temporary error causes no copy.
fn decide(world: &mut World, at: usize, setback: Setback, elapsed_ms: Millis) -> Progress {
    let host = &mut world.hosts[at];
    let (now, copy) = (host.local(&world.ctx), host.postgres.cluster().map_or(0, |it| it.copy));
    let Some(daemon) = &mut host.daemon else { return Progress::failed("no daemon is running") };
    let in_cutover = daemon.flows.first().is_some_and(|root| root.frame.cutover().is_some());
    let is_temporary = match setback {
        Setback::Blocked(_) => true,
        Setback::Failed(_) => elapsed_ms < TEMPORARY_MS && !in_cutover,
        Setback::Final(_) => false,
    };
    let attempt = Attempt { now, epoch: daemon.core.cluster().epoch, copy, bytes: 0, in_cutover };
    match daemon.rewind_retries.decide(setback, attempt) {
        SetbackResponse::Retry(problem) => {
            Done(Report::Diverged { yes: true, because: problem.into() })
        }
        SetbackResponse::Copy(problem) => {
            let what = format!("{} gives up its data after a temporary error", host.name);
            world.checks.record("P9", is_temporary.then_some(what));
            Progress::Failed(problem)
        }
    }
}

fn attempt(
    world: &mut World,
    at: usize,
    work: &Work,
    (source, elapsed_ms): (&Source, Millis),
) -> Result<Progress, Setback> {
    if world.hosts[at].postgres.runs() {
        return Err(Setback::Failed("PostgreSQL is running".into()));
    }
    let is_failing = !world.ctx.healed && elapsed_ms < world.ctx.environment.rewind_fails_ms;
    if world.ctx.fails() || is_failing {
        return Err(match work.polls {
            1 => Setback::Failed("pg_rewind failed before its first change".into()),
            _ => Setback::Final("pg_rewind failed".into()),
        });
    }
    let is_remote = world.remote.is_source(source) && may_repair_from_remote(world, at);
    let remote = is_remote.then_some(REMOTE);
    let Some(from) = responding_source(world, at, source).or(remote) else {
        let member = world.ctx.long_step(at).and_then(|step| world.hosts.get(step.source?));
        return match member.is_some_and(|host| host.postgres.responds()) {
            true => Ok(Again(RETRANSMIT_MS)),
            false => Err(Setback::Blocked("the source does not respond".into())),
        };
    };
    if work.polls == 1 {
        return Ok(Again(world.ctx.rng.between(200, 1500)));
    }
    let step = (Kind::Rewind, Some(from));
    if let Some(progress) = prolong(&mut world.hosts[at], work, step, &mut world.ctx) {
        return Ok(progress);
    }
    let Some(source) = copy_of(world, from) else {
        return Err(Setback::Final("the source has no data".into()));
    };
    let copy = world.ctx.next_serial();
    let mixes = conflicting_history(world, at, from, &source.lineage(), true).is_some();
    let own = world.hosts[at].postgres.cluster().map(|ours| ours.system_identifier);
    if own == Some(source.system_identifier) && !mixes {
        diverged_wal::save(world, at, &source, false);
    }
    let Some(ours) = world.hosts[at].postgres.cluster_mut() else {
        return Err(Setback::Final("there is no data to rewind".into()));
    };
    if ours.system_identifier != source.system_identifier {
        return Err(Setback::Final("source and target clusters are from different systems".into()));
    }
    if mixes {
        return Err(Setback::Final("pg_rewind would mix two histories".into()));
    }
    ours.wal.truncate(ours.wal.common(&source.wal));
    (ours.standby, ours.unripe, ours.copy) = (true, true, copy);
    // pg_rewind removes all slots.
    ours.slots = Slots::none(ours.wal.len());
    // It also copies the source's pg_wal, which contains the history files and the segments.
    let files = &mut world.hosts[at].wal_files;
    files.fetched = Some(Fetched { copy, upstream: source.lineage() });
    files.rewound.clone_from(&files.fetched);
    Ok(Done(Report::Done))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::quiet_cluster;

    /// A standby on the same timeline received it from this server, so pg_rewind proceeds, as in
    /// production.
    #[test]
    fn only_writable_source_has_conflicting_history() {
        let (mut world, leader) = quiet_cluster();
        let (own, other) = ((leader + 1) % 3, (leader + 2) % 3);
        let postgres = &mut world.hosts[own].postgres;
        postgres.terminate(true);
        postgres.cluster_mut().expect("the host has a data directory").standby = false;
        let mut rewinds = |from: usize| {
            let host = format!("10.0.0.{}", from + 1);
            let work = Work { polls: 2, ..Work::new(1, 1, None) };
            let done = rewind(&mut world, own, &work, &Source { host, ..Source::default() });
            matches!(done, Done(_))
        };
        assert_eq!([rewinds(leader), rewinds(other)], [false, true]);
    }
}
