//! Checks P4: a data directory is removed only if the leader has all of its data or the operator
//! requested the removal.
pub(crate) mod diverged_wal;

use crate::engine::world::World;
use surus_pure::node::wipe_check::ON_DIVERGED_TIMELINES;
use surus_pure::operation::{REINITIALIZE, WipePermission};

/// Checks a data directory that is about to be emptied. Another copy must have all of its data, or
/// the operator must have requested the removal for this node.
pub fn removal(world: &World, at: usize, permission: &WipePermission) -> Option<String> {
    let name = &world.hosts[at].name;
    let ours = world.hosts[at].postgres.cluster()?;
    if let WipePermission::Operator { what } = permission {
        let is_requested = what == REINITIALIZE && world.checks.reinitialized.contains(&at)
            || what == ON_DIVERGED_TIMELINES && world.ctx.environment.removes_diverged_data;
        return (!is_requested).then(|| {
            format!("{name} removes its data because of `{what}`, which was not requested")
        });
    }
    let others = world.hosts.iter().filter(|host| host.at != at);
    let covered = others.filter_map(|host| host.postgres.cluster()).any(|theirs| {
        theirs.system_identifier == ours.system_identifier && ours.wal.is_prefix_of(&theirs.wal)
    });
    (!covered).then(|| {
        format!("{name} removes the only copy of its history, permitted by {permission:?}")
    })
}
