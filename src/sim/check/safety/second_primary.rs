//! Checks I-PA: a primary that was promoted manually during a pause is reported within two
//! heartbeats by every node that receives its facts.
//!
//! The check calls the same function as `ctl list`, `GET /cluster`, the metrics and the log
//! messages.
use std::collections::BTreeSet;

use crate::engine::world::World;
use crate::model::host::Host;
use surus_pure::api::admin::pause::non_leader_primaries;
use surus_pure::cluster::{Millis, RaftId};

/// Two heartbeat intervals plus message latency, in ms.
const REPORT_MS: Millis = 2_500;
/// The number of polls allowed until one shows the primary, and until the next does if that result
/// was superseded.
const POLLS: Millis = 4;

/// Reports the first manually promoted primary that a node has not reported in time.
pub fn check_reported(world: &mut World) -> Option<String> {
    let now = world.ctx.now;
    let unnamed = unreported(world);
    let late = now.saturating_sub(REPORT_MS + POLLS * world.ctx.plan.look_ms_max);
    let since = &mut world.checks.unnamed;
    since.retain(|pair, _| unnamed.contains(pair));
    let (promoted, observer) =
        unnamed.into_iter().find(|pair| *since.entry(*pair).or_insert(now) < late)?;
    let (promoted, observer) = (&world.hosts[promoted].name, &world.hosts[observer].name);
    Some(format!("{observer} does not report the manually promoted second primary {promoted}"))
}

/// Returns each manually promoted primary paired with each node that could report it but does not.
fn unreported(world: &World) -> BTreeSet<(usize, usize)> {
    let is_promoted =
        |host: &&Host| host.postgres.is_manually_promoted() && host.postgres.accepts_writes();
    let promoted = world.hosts.iter().filter(is_promoted);
    let pairs =
        promoted.flat_map(|promoted| world.hosts.iter().map(move |observer| (promoted, observer)));
    let missing = pairs.filter(|(promoted, observer)| {
        receives_facts(world, promoted, observer) && !names(observer, promoted)
    });
    missing.map(|(promoted, observer)| (promoted.at, observer.at)).collect()
}

/// Returns true if the observer receives the promoted host's facts, knows about the pause, and does
/// not regard that host as the leader.
fn receives_facts(world: &World, promoted: &Host, observer: &Host) -> bool {
    let runs =
        |host: &Host| host.daemon.is_some() && !host.frozen && !world.network.is_suspended(host.at);
    let loses = !world.ctx.healed && world.ctx.plan.link_profile.lost > 0;
    let is_connected = !loses
        && world.network.is_connected(promoted.at, observer.at)
        && world.network.reaches(promoted.at, observer.at);
    let is_reachable = promoted.at == observer.at || is_connected;
    let is_second_primary = observer.daemon.as_ref().is_some_and(|daemon| {
        let cluster = daemon.core.cluster();
        let is_member = cluster.members.contains_key(&promoted.raft_id);
        cluster.is_paused() && is_member && cluster.leader() != Some(promoted.name.as_str())
    });
    runs(promoted) && runs(observer) && is_reachable && is_second_primary
}

fn names(observer: &Host, promoted: &Host) -> bool {
    let Some(core) = observer.daemon.as_ref().map(|daemon| &daemon.core) else { return false };
    let gone: Vec<RaftId> = core.disconnected().collect();
    let report = |id: RaftId| core.received_facts().get(&id).filter(|_| !gone.contains(&id));
    let named = non_leader_primaries(core.cluster(), |id| report(id).map(|report| &*report.facts));
    named.iter().any(|one| one.name == promoted.name)
}
