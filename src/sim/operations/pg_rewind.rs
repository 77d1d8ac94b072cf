//! Simulates `Rewind`.
use super::rewind::conflicting_history;
use crate::driver::long_step::prolong;
use crate::engine::world::World;
use crate::model::daemon::Progress::{self, Again, Done};
use crate::model::daemon::Work;
use crate::model::remote_site::REMOTE;
use crate::plan::long_steps::Kind;
use crate::postgres::replication::{copy_of, responding_source};
use crate::postgres::slots::Slots;
use surus_pure::operation::{Report, Source};

pub fn rewind(world: &mut World, at: usize, work: &Work, source: &Source) -> Progress {
    if world.hosts[at].postgres.runs() {
        return Progress::failed("PostgreSQL is running");
    }
    if world.ctx.fails() {
        return Progress::failed("pg_rewind failed");
    }
    let remote = (world.remote.is_source(source) && world.remote.writable).then_some(REMOTE);
    let Some(from) = responding_source(world, at, source).or(remote) else {
        return Done(Report::Diverged { yes: true, because: "the source does not respond".into() });
    };
    if work.polls == 1 {
        return Again(world.ctx.rng.between(200, 1500));
    }
    let step = (Kind::Rewind, Some(from).filter(|from| *from != REMOTE));
    if let Some(progress) = prolong(&mut world.hosts[at], work, step, &mut world.ctx) {
        return progress;
    }
    let Some(source) = copy_of(world, from) else {
        return Progress::failed("the source has no data");
    };
    let copy = world.ctx.next_serial();
    let mixes = conflicting_history(world, at, from, &source.lineage()).is_some();
    let Some(ours) = world.hosts[at].postgres.cluster_mut() else {
        return Progress::failed("there is no data to rewind");
    };
    if ours.system_identifier != source.system_identifier {
        return Progress::failed("source and target clusters are from different systems");
    }
    if mixes {
        return Progress::failed("pg_rewind would mix two histories");
    }
    ours.wal.truncate(ours.wal.common(&source.wal));
    (ours.standby, ours.unripe, ours.copy) = (true, true, copy);
    // pg_rewind removes all slots.
    ours.slots = Slots::none(ours.wal.len());
    Done(Report::Done)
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
