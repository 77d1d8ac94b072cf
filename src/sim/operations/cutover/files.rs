//! Moves and deletes the data directories of a cutover, as [`surus_pure::node::cutover_files`]
//! decides, and checks that no action destroys a member's own data (P4).
//!
//! Each poll performs one action, and a move takes two, so a crash can occur at any point.
use surus_pure::node::cutover_files::{Action, Goal, Move};
use surus_pure::operation::{REINITIALIZE, Report, WipePermission};

use crate::engine::world::World;
use crate::model::daemon::Progress::{Again, Done};
use crate::model::daemon::{Progress, Work};
use crate::model::host::Host;
use crate::operations::data_directory;
use crate::postgres::data_directory::{Cluster, Data};

/// The duration of one action, in ms.
const ACTION_MS: u64 = 100;

/// Performs the next action for the operation `id`. Returns `None` once the goal is reached.
pub(super) fn arrange(
    world: &mut World,
    at: usize,
    work: &Work,
    (goal, id): (Goal, u64),
) -> Option<Progress> {
    let host = &mut world.hosts[at];
    let Some(action) = goal.next_action(&host.cutover.survey(&host.postgres, id)) else {
        if matches!(goal, Goal::Return { .. }) && host.cutover.restored_by == Some(id) {
            world
                .checks
                .violate("P3", format!("{} keeps the data of a canceled restore", host.name));
        }
        return None;
    };
    let finding = destroys_own_data(host, action, id);
    world.checks.record("P4", finding);
    let requested = WipePermission::Operator { what: REINITIALIZE.into() };
    let progress = match action {
        Action::Overwrite => data_directory::clear(world, at, work, &requested),
        Action::Reuse => data_directory::reuse(world, at, work, &requested),
        Action::DeleteUnfinished => {
            data_directory::clear(world, at, work, &WipePermission::OwnLeftovers)
        }
        _ => {
            change_files(&mut world.hosts[at], action, id);
            Done(Report::Done)
        }
    };
    let Done(_) = progress else { return Some(progress) };
    if action == Action::Reuse {
        world.hosts[at].cutover.restored_by = Some(id);
    }
    Some(Again(ACTION_MS))
}

fn destroys_own_data(host: &Host, action: Action, id: u64) -> Option<String> {
    let has_cluster = host.postgres.cluster().is_some_and(|cluster| cluster.sealed)
        && host.cutover.restored_by != Some(id);
    let is_destroyed = match action {
        Action::DeleteRestored => has_cluster || host.cutover.moving.is_some(),
        Action::DeleteUnfinished | Action::Overwrite => host.cutover.moving.is_some(),
        Action::MoveBack | Action::MoveUpgraded => has_cluster,
        _ => false,
    };
    is_destroyed.then(|| format!("{} destroys its own data by {action:?}", host.name))
}

fn change_files(host: &mut Host, action: Action, id: u64) {
    let (files, postgres) = (&mut host.cutover, &mut host.postgres);
    match action {
        Action::MoveAside => {
            files.previous = postgres.cluster().map(|cluster| (id, cluster.clone()));
            (files.moving, postgres.data) = (Some(Move::Out), Data::Incomplete);
        }
        Action::CompleteMove | Action::DeleteRestored => {
            (files.moving, files.restored_by) = (None, None);
            postgres.empty();
        }
        Action::MoveBack | Action::MoveUpgraded if files.moving.is_none() => {
            (files.moving, postgres.data) = (Some(Move::In), Data::Incomplete);
        }
        Action::MoveBack | Action::MoveUpgraded => {
            let moved: Option<Cluster> = match action {
                Action::MoveBack => files.previous.take().map(|(_, cluster)| cluster),
                _ => files.upgraded.take().map(|(_, cluster)| cluster),
            };
            (files.moving, postgres.data) = (None, moved.map_or(Data::Empty, Data::Present));
        }
        Action::DeleteUpgraded => files.upgraded = None,
        Action::DeletePrevious => files.previous = None,
        Action::Overwrite | Action::Reuse | Action::DeleteUnfinished => {}
    }
}
