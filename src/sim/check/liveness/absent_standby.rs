//! Checks P10 outside strict mode: commits wait only briefly for a standby that is absent.
use super::lease_grant;
use crate::check::active_faults::is_impaired;
use crate::check::connected_peers;
use crate::engine::world::World;
use crate::model::host::Host;
use surus_pure::cluster::Millis;
use surus_pure::cluster::sync::first_standbys::WAIT_MS_MAX;
use surus_pure::flow::node::State;
use surus_pure::postgres::guc::sync_standby_names;

/// The longest wait for a standby whose host is lost.
const LOST_MS_MAX: Millis = 3_000;
/// The interval between two periodic checks.
const CHECK_MS: Millis = 100;
/// The number of steps of the primary that the removal of a standby may take.
const STEPS_MAX: u64 = 6;

/// Reports commits that wait too long for a lost host, or for the first standbys of a new primary.
pub(crate) fn awaited_too_long(world: &mut World) -> Option<String> {
    let (now, plan) = (world.ctx.now, &world.ctx.plan);
    let slack_ms = STEPS_MAX * plan.step_ms_max() + plan.reload_ms_max + plan.wal_flush_ms_max;
    let [is_lost, is_new, is_alone] = waits(world).unwrap_or_default();
    let limits = [
        ("a standby whose host is lost", is_lost, LOST_MS_MAX),
        ("a standby that has not connected", is_new, WAIT_MS_MAX),
        ("a standby although no replica is running", is_alone, 0),
    ];
    let mut found = None;
    for (what, holds, limit_ms) in limits {
        let lasted = world.checks.duration_of(what, holds, now);
        if lasted > limit_ms + slack_ms {
            found = Some(format!("commits have waited for {lasted} ms for {what}"));
        }
    }
    found
}

/// Returns whether commits wait only for lost hosts, whether they wait only for standbys that have
/// never connected, and whether they do so although the primary hears no replica. Returns `None`
/// unless commits wait on a primary that could release them.
fn waits(world: &World) -> Option<[bool; 3]> {
    let host = &world.hosts[world.leader()?];
    let (core, server) = (&host.daemon.as_ref()?.core, host.postgres.server.as_ref()?);
    let (_, names) = sync_standby_names::read(&host.postgres.cluster()?.synchronous_standby_names)?;
    let is_leading = matches!(host.state(), Some(State::Leading | State::AdjustingSync));
    let is_ours = core.cluster().sync.is_some() && !core.dynamic().synchronous_mode_strict;
    if server.waiting.is_empty() || !is_leading || !is_ours || !is_undisturbed(world, host) {
        return None;
    }
    let named = || world.hosts.iter().filter(|it| names.contains(&it.name));
    let is_lost = |it: &Host| it.daemon.is_none() && !it.postgres.runs();
    let is_new = named().all(|it| !server.senders.contains_key(&it.at));
    let running = core.reports(host.local(&world.ctx)).running(core.disconnected());
    let is_alone = is_new && running.iter().all(|it| !it.has_postgres);
    Some([named().all(is_lost), is_new, is_alone])
}

/// Returns true if the primary works, has an arbiter, and exchanges messages with every daemon.
fn is_undisturbed(world: &World, primary: &Host) -> bool {
    let (now, daemons) = (world.ctx.now, world.hosts.iter().filter(|it| it.daemon.is_some()));
    let count = daemons.clone().count();
    let is_well =
        |it: &Host| !it.frozen && !it.disk.stuck && connected_peers::of(world, it).len() == count;
    let has_lease = |it: &Host| {
        it.daemon
            .as_ref()
            .is_some_and(|daemon| daemon.core.live_lease(it.local(&world.ctx)).is_some())
    };
    has_lease(primary)
        && !is_impaired(primary, now)
        && !primary.query_fails
        && now > world.ctx.faulted_at + CHECK_MS
        && daemons.into_iter().all(is_well)
        && lease_grant::working_arbiter(world).is_some()
}
