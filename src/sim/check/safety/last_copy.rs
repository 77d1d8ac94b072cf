//! P4: a data directory is removed only when the leader has all of it, or the operator asked for it.
use crate::engine::world::World;
use surus_pure::operation::{REINITIALIZE, WipePermission};

/// The data directory of this node is about to be emptied: another copy has all of it, or the operator
/// has asked for that by name.
pub fn removal(world: &World, at: usize, permission: &WipePermission) -> Option<String> {
    let name = &world.hosts[at].name;
    let ours = world.hosts[at].postgres.cluster()?;
    if let WipePermission::Operator { what } = permission {
        // No key of the file permits removal here.
        let asked = what == REINITIALIZE && world.checks.reinitialized.contains(&at);
        return (!asked).then(|| {
            format!("{name} removes its data because of `{what}`, which nobody asked for")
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
