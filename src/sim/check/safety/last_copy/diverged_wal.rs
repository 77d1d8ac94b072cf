//! Checks P4 for WAL: a rewind or a removal destroys no acknowledged commit that the source lacks.
use crate::engine::world::World;
use crate::model::client::Commit;
use crate::postgres::wal::Wal;

/// The part of a member's WAL that is saved.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Save {
    /// The index of its first record.
    pub first: usize,
    pub is_permanent: bool,
}

/// Checks the data of node `at`, which is about to be replaced with that of a source.
pub(crate) fn replacement(
    world: &World,
    at: usize,
    source: &Wal,
    save: Option<Save>,
) -> Option<String> {
    let (name, ours) = (&world.hosts[at].name, &world.hosts[at].postgres.cluster()?.wal);
    if save.is_none() && may_be_given_up(world) {
        return None;
    }
    let acknowledged = world.checks.lost_commits.iter().chain(&world.client.commits);
    let mut lost = acknowledged.filter(|commit| commit.is_in(ours) && !commit.is_in(source));
    lost.find_map(|commit: &Commit| match save.filter(|save| save.first <= commit.index) {
        None => Some(format!("{name} discards {commit} without saving it")),
        Some(save) if !save.is_permanent && !commit.protected && is_asynchronous(world, commit) => {
            Some(format!("{name} lets the saved {commit} expire"))
        }
        Some(_) => None,
    })
}

/// Returns true if the operator has switched to other data, or has forced a site's promotion.
fn may_be_given_up(world: &World) -> bool {
    world.checks.state.as_ref().is_some_and(|state| {
        let promotion = state.peers.as_ref().and_then(|peers| peers.promotion.as_ref());
        state.cutover().is_some_and(|it| it.origin.is_some())
            || promotion.is_some_and(|it| it.is_forced)
    })
}

/// Returns true if the configuration lets such a commit be acknowledged without a standby.
fn is_asynchronous(world: &World, commit: &Commit) -> bool {
    world.ctx.environment.local_commits || !world.checks.synchronous_epochs.contains(&commit.epoch)
}
