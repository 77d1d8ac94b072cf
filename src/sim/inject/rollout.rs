//! The simulated operator's requests for a rolling restart.
use crate::driver::consensus::propose;
use crate::engine::world::World;
use surus_pure::cluster::rollout::{Change, Options};
use surus_pure::cluster::state::command::Command;

/// Starts a rolling restart or continues a halted one. Its time limits are short, so that it ends
/// or halts within a run.
pub(super) fn start(world: &mut World, in_place: bool, switch_back: bool) {
    let Some(at) = world.holder() else { return };
    let cluster = world.hosts[at].daemon.as_ref().map(|daemon| daemon.core.cluster());
    let version = cluster.and_then(|it| it.rollout.as_ref()).map_or(0, |it| it.version);
    let options = Options {
        in_place,
        switch_back,
        drain_ms: 1_000,
        timeout_ms: 20_000,
        ..Options::default()
    };
    propose(world, at, Command::Rollout { change: Change::Start { version, options } });
}

pub(super) fn cancel(world: &mut World) {
    let Some(at) = world.arbiter() else { return };
    propose(world, at, Command::Rollout { change: Change::Cancel });
}
