//! Checks I-ROL: a rolling restart stops a server only while all other servers are up.
//!
//! A server that the rolling restart has stopped must be back first, without exception. A server
//! that a fault has stopped is excused for as long as the cluster may need to notice.
use crate::engine::world::World;
use surus_pure::cluster::Millis;
use surus_pure::flow::node::State;

/// The time in ms, in addition to `ttl`, within which a report of a server's failure has arrived or
/// its last report has expired.
const NOTICE_MS: Millis = 5_000;

/// Reports a turn that began during this event although another server was down.
pub(crate) fn second_server_down(world: &mut World) -> Option<String> {
    let state = world.checks.state.as_ref().filter(|state| state.rollout.is_some())?;
    let (stops, now) = (&mut world.checks.rollout, world.ctx.now);
    for host in world.hosts.iter().filter(|host| !host.member.witness) {
        let is_up = host.postgres.responds() || state.member_named(&host.name).is_none();
        if !is_up {
            stops.down_since.entry(host.at).or_insert(now);
            continue;
        }
        stops.down_since.remove(&host.at);
        if !matches!(host.state(), None | Some(State::Restarting | State::SwitchingOver)) {
            stops.in_turn.remove(&host.at);
        }
    }
    let at = stops.begun.take()?;
    stops.in_turn.insert(at);
    let noticed_before = now.saturating_sub(state.dynamic().ttl_ms + NOTICE_MS);
    let mut others = stops.down_since.iter().filter(|(other, _)| **other != at);
    let (other, since) =
        others.find(|(other, since)| stops.in_turn.contains(*other) || **since < noticed_before)?;
    Some(format!("the rolling restart stops n{at} although n{other} is down since {since} ms"))
}
