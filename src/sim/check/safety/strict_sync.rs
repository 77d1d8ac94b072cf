//! Checks I-QC: in strict mode, no commit is acknowledged unless a standby has it.
//!
//! The check starts with the first commit that waited for a standby under the current
//! configuration, because the setting may not have reached PostgreSQL before that. It starts over
//! after every configuration change and server start.
use crate::engine::world::World;
use crate::model::host::Host;
use surus_pure::config::SynchronousMode;
use surus_pure::flow::node::State;

/// Checks newly acknowledged commits. `is_held` is true if synchronous standbys confirmed them.
pub fn acknowledged(world: &mut World, at: usize, is_held: bool) {
    let (host, checks) = (&world.hosts[at], &mut world.checks);
    let Some(server) = &host.postgres.server else { return };
    let config_version = checks.state.as_ref().map_or(0, |state| state.config_version);
    let now = Some((at, server.generation, config_version));
    if is_held && leads_strictly(host, config_version) {
        checks.strict = now;
    } else if !is_held && checks.strict == now {
        let name = &host.name;
        let what = format!("{name} is in strict mode but acknowledges commits that no standby has");
        checks.violate("I-QC", what);
    }
}

/// Returns true if the node leads in strict mode, knows the newest configuration and is not
/// changing the synchronous set.
fn leads_strictly(host: &Host, config_version: u64) -> bool {
    let Some(core) = host.daemon.as_ref().map(|daemon| &daemon.core) else { return false };
    let dynamic = core.dynamic();
    let is_strict =
        dynamic.synchronous_mode_strict && dynamic.synchronous_mode != SynchronousMode::Off;
    let is_idle = host.state() == Some(State::Leading);
    is_idle && is_strict && core.cluster().config_version == config_version
}
