//! I-QC: in strict mode no commit is acknowledged that no standby has.
//!
//! It counts from the first commit on that waited for a standby under this configuration: until then the setting may
//! still be on its way to PostgreSQL. With every change of the configuration, and every start, it begins anew.
use crate::engine::world::World;
use crate::model::host::Host;
use surus_pure::config::SynchronousMode;
use surus_pure::flow::node::State;

/// A server has just acknowledged commits; `is_held`: synchronous standbys have said that they have them.
pub fn acknowledged(world: &mut World, at: usize, is_held: bool) {
    let (host, checks) = (&world.hosts[at], &mut world.checks);
    let Some(server) = &host.postgres.server else { return };
    let config_version = checks.state.as_ref().map_or(0, |state| state.config_version);
    let now = Some((at, server.generation, config_version));
    if is_held && leads_strictly(host, config_version) {
        checks.strict = now;
    } else if !is_held && checks.strict == now {
        let name = &host.name;
        let what = format!("{name} acknowledges commits that no standby has, in strict mode");
        checks.broken("I-QC", what);
    }
}

/// Its node knows the newest configuration, and no step towards another synchronous set is on its way.
fn leads_strictly(host: &Host, config_version: u64) -> bool {
    let Some(core) = host.daemon.as_ref().map(|daemon| &daemon.core) else { return false };
    let dynamic = core.dynamic();
    let is_strict =
        dynamic.synchronous_mode_strict && dynamic.synchronous_mode != SynchronousMode::Off;
    let rests = host.state() == Some(State::Leading);
    rests && is_strict && core.cluster().config_version == config_version
}
