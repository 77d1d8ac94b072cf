//! Checks that a primary reports a standby as ahead only if it really lacks that standby's WAL.
use crate::engine::world::World;
use surus_pure::cluster::facts::contradiction::Ahead;

/// Reports a false alarm in an entry that the primary `at` has just found.
pub(crate) fn false_alarm(world: &World, at: usize, ahead: &Ahead) -> Option<String> {
    let standby = world.hosts.iter().find(|host| host.name == ahead.standby.member)?;
    let data = standby.postgres.cluster().filter(|data| data.copy == ahead.standby.copy)?;
    let has_reported_wal =
        (data.wal.timeline(), data.wal.lsn()) >= (ahead.standby.timeline, ahead.standby.end);
    let follows = data.wal.is_prefix_of(&world.hosts[at].postgres.cluster()?.wal);
    (has_reported_wal && follows)
        .then(|| format!("{} is reported as ahead of a primary that has its WAL", standby.name))
}
