//! Simulates the operations that clear, reuse or move the data, and identifies the data's cluster.
use super::diverged_wal;
use crate::check::safety::last_copy;
use crate::engine::context::Context;
use crate::engine::world::World;
use crate::model::daemon::{Progress, Work};
use crate::model::host::Host;
use crate::postgres::data_directory::Data;
use surus_pure::cluster::Millis;
use surus_pure::node::wipe_check::{Clearing, LEADER_MS_MAX, must_save_wal};
use surus_pure::operation::{Report, WipePermission};

/// The interval between checks of a leader that does not accept writes yet, in ms.
const LEADER_POLL_MS: Millis = 1_000;

pub fn clear(world: &mut World, at: usize, work: &Work, permission: &WipePermission) -> Progress {
    let postgres = &world.hosts[at].postgres;
    if postgres.runs() {
        return Progress::failed("PostgreSQL is running in the data directory");
    }
    if postgres.cluster().is_some_and(|cluster| !cluster.sealed) {
        return move_aside(&mut world.hosts[at]);
    }
    let is_complete = postgres.cluster().is_some() && !postgres.is_unfinished_build();
    if is_complete && *permission == WipePermission::OwnLeftovers {
        return Progress::failed("the data directory contains a complete cluster");
    }
    let waited = Millis::from(work.polls) * LEADER_POLL_MS;
    match evaluate_clearing(&world.hosts[at], permission, &world.ctx) {
        Clearing::Permitted => {}
        _ if matches!(postgres.data, Data::Empty) => {}
        Clearing::Awaited if waited <= LEADER_MS_MAX => return Progress::Again(LEADER_POLL_MS),
        Clearing::Awaited | Clearing::Refused => {
            return Progress::failed("no other copy is the leader, so this data directory is kept");
        }
    }
    if is_complete {
        if must_save_wal(permission) && !diverged_wal::save_before_removal(world, at) {
            return Progress::failed("the diverged WAL could not be saved");
        }
        let finding = last_copy::removal(world, at, permission);
        world.checks.record("P4", finding);
    }
    world.hosts[at].postgres.empty();
    Progress::Done(Report::Done)
}

/// Pages are not modeled, so reused data is as lost as removed data, and P4 applies equally.
pub fn reuse(world: &mut World, at: usize, work: &Work, permission: &WipePermission) -> Progress {
    let has_files = !matches!(world.hosts[at].postgres.data, Data::Empty);
    let progress = clear(world, at, work, permission);
    if has_files && matches!(progress, Progress::Done(_)) {
        world.hosts[at].postgres.data = Data::Incomplete;
    }
    progress
}

fn evaluate_clearing(host: &Host, permission: &WipePermission, ctx: &Context) -> Clearing {
    let Some(daemon) = &host.daemon else { return Clearing::Refused };
    let (core, now) = (&daemon.core, host.local(ctx));
    Clearing::of(permission, &core.view(now), core.dynamic(), now)
}

pub fn move_aside(host: &mut Host) -> Progress {
    if host.postgres.runs() {
        return Progress::failed("PostgreSQL is running in the data directory");
    }
    host.postgres.move_aside();
    Progress::Done(Report::Done)
}

/// Returns false if the data directory contains a different cluster from the one that this node
/// knows. A copy that Surus did not create or start has no copy ID, and gets one here once it is
/// known to belong to this cluster.
pub fn adopt_if_ours(host: &mut Host, ctx: &mut Context) -> bool {
    let (copy, ours) = (ctx.next_serial(), host.holds_known_cluster());
    let known = host.postgres.cluster_mut().filter(|_| ours == Some(true));
    if let Some(cluster) = known.filter(|cluster| cluster.copy == 0) {
        cluster.copy = copy;
    }
    ours != Some(false)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::quiet_cluster;

    /// The simulator uses the daemon's rule. Otherwise no scenario would cover a node that has to
    /// keep its copy.
    #[test]
    fn copy_is_removed_only_while_another_member_leads() {
        let (mut world, leader) = quiet_cluster();
        let (at, now) = ((leader + 1) % 3, world.ctx.now);
        world.hosts[at].postgres.terminate(true);
        world.checks.reinitialized.insert(at);
        let mut clears = |polls: u32, silent_ms: Millis| {
            world.ctx.now = now + silent_ms;
            let permission = WipePermission::Operator { what: "reinitialize".into() };
            clear(&mut world, at, &Work { polls, ..Work::new(1, 1, None) }, &permission)
        };
        assert!(matches!(clears(1, 20_000), Progress::Again(_)), "the leader may come back");
        assert!(matches!(clears(61, 20_000), Progress::Failed(_)), "the leader did not come back");
        assert!(matches!(clears(1, 0), Progress::Done(_)));
    }
}
