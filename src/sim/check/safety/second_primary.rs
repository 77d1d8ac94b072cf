//! Checks I-PA: a primary that was promoted manually during a pause is reported within two
//! heartbeats by every node that receives its facts.
//!
//! The check calls the same function as `ctl list`, `GET /cluster`, the metrics and the log
//! messages.
use std::collections::BTreeSet;

use crate::engine::world::World;
use crate::model::host::Host;
use surus_pure::cluster::{Millis, RaftId};
use surus_pure::patroni::admin::pause::beside_the_leader;

/// Two heartbeat intervals plus message latency, in ms.
const NAMED_MS: Millis = 2_500;
/// The number of polls allowed until one shows the primary, and until the next does if that result
/// was superseded.
const POLLS: Millis = 4;

/// Reports the first manually promoted primary that a node has not reported in time.
pub fn is_named(world: &mut World) -> Option<String> {
    let now = world.ctx.now;
    let unnamed = unnamed(world);
    let late = now.saturating_sub(NAMED_MS + POLLS * world.ctx.plan.look_ms_max);
    let since = &mut world.checks.unnamed;
    since.retain(|pair, _| unnamed.contains(pair));
    let (made, by) = unnamed.into_iter().find(|pair| *since.entry(*pair).or_insert(now) < late)?;
    let (made, by) = (&world.hosts[made].name, &world.hosts[by].name);
    Some(format!("{by} does not report the manually promoted second primary {made}"))
}

/// Returns each manually promoted primary paired with each node that could report it but does not.
fn unnamed(world: &World) -> BTreeSet<(usize, usize)> {
    let is_made = |host: &&Host| host.postgres.is_made_by_hand() && host.postgres.takes_writes();
    let made = world.hosts.iter().filter(is_made);
    let pairs = made.flat_map(|made| world.hosts.iter().map(move |by| (made, by)));
    let missing = pairs.filter(|(made, by)| hears_of(world, made, by) && !names(by, made));
    missing.map(|(made, by)| (made.at, by.at)).collect()
}

/// Returns true if the observer receives the promoted host's facts, knows about the pause, and does
/// not regard that host as the leader.
fn hears_of(world: &World, made: &Host, by: &Host) -> bool {
    let runs =
        |host: &Host| host.daemon.is_some() && !host.frozen && !world.network.is_asleep(host.at);
    let loses = !world.ctx.healed && world.ctx.plan.link_profile.lost > 0;
    let is_connected = !loses
        && world.network.is_connected(made.at, by.at)
        && world.network.reaches(made.at, by.at);
    let is_near = made.at == by.at || is_connected;
    let is_beside = by.daemon.as_ref().is_some_and(|daemon| {
        let cluster = daemon.core.cluster();
        let is_member = cluster.members.contains_key(&made.raft_id);
        cluster.is_paused() && is_member && cluster.leader() != Some(made.name.as_str())
    });
    runs(made) && runs(by) && is_near && is_beside
}

fn names(by: &Host, made: &Host) -> bool {
    let Some(core) = by.daemon.as_ref().map(|daemon| &daemon.core) else { return false };
    let gone: Vec<RaftId> = core.disconnected().collect();
    let heard = |id: RaftId| core.heard().get(&id).filter(|_| !gone.contains(&id));
    let named = beside_the_leader(core.cluster(), |id| heard(id).map(|heard| &*heard.facts));
    named.iter().any(|one| one.name == made.name)
}
