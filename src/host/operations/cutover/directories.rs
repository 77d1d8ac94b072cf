//! Moves and deletes the data directories of a restore or major upgrade, as
//! [`surus_pure::node::cutover_files`] decides.
use std::rc::Rc;

use surus_pure::cluster::cutover::Job;
use surus_pure::cluster::facts::DataDirectory;
use surus_pure::node::cutover_files::{Action, Contents, Found, Goal, Move};
use surus_pure::operation::{REINITIALIZE, WipePermission};
use surus_pure::problem::{Problem, problem};

use crate::node::archive::pending_wal;
use crate::node::state::context::NodeContext;
use crate::operations::data_directory::{self, await_leader, ensure_replaceable};
use crate::os::procfs::blocking;
use crate::postgres::Server;
use crate::postgres::datadir::bootstrap_marker::{BootstrapMarker, Phase};
use crate::postgres::datadir::remove::STAGING;
use crate::postgres::upgrade::new_suffix;

/// The suffixes of one operation's directories.
#[derive(Clone)]
struct Suffixes {
    previous: String,
    upgraded: String,
}

/// Performs the actions that `goal` needs, for the operation with this job and ID.
pub(crate) async fn arrange(
    context: &Rc<NodeContext>,
    (job, id): (&Job, u64),
    goal: Goal,
) -> Result<(), Problem> {
    let suffixes = Suffixes { previous: job.previous_suffix(id), upgraded: new_suffix(id) };
    let (server, mut last) = (context.server()?, None);
    while let Some(action) = goal.next_action(&survey(&server, suffixes.clone()).await?) {
        if last.replace(action) == Some(action) {
            let dir = server.data_dir.display();
            return Err(problem!(
                "could not move or delete {dir}; another program may be using it"
            ));
        }
        perform(context, action, suffixes.clone()).await?;
    }
    Ok(())
}

async fn survey(server: &Server, suffixes: Suffixes) -> Result<Found, Problem> {
    // The thread of a canceled step may still be moving or deleting files.
    server.held.changing(|| ()).await?;
    let (data, server) = (server.inspect().await?.data, server.clone());
    blocking(move || {
        let dir = server.data();
        let contents = match (dir.bootstrap_marker()?, data) {
            (Some(marker), _) if marker.phase == Phase::Restoring => Contents::PartlyRestored,
            (Some(_), _) => Contents::Restored,
            (None, DataDirectory::Empty) => {
                let is_staged = server.files().exists(&server.data_dir.join(STAGING))?;
                if is_staged { Contents::PartlyRestored } else { Contents::Empty }
            }
            (None, DataDirectory::Incomplete) => Contents::Unfinished,
            (None, DataDirectory::Present { timeline, .. }) => Contents::Cluster { timeline },
            (None, _) => Contents::Broken,
        };
        let interrupted = match dir.is_partly_moved()? {
            true => Some(Move::Out),
            false => dir.is_moving_back()?.then_some(Move::In),
        };
        let has_previous = dir.aside(&suffixes.previous)?.is_some();
        let has_upgraded = dir.aside(&suffixes.upgraded)?.is_some();
        Ok(Found { contents, interrupted, has_previous, has_upgraded })
    })
    .await?
}

async fn perform(
    context: &Rc<NodeContext>,
    action: Action,
    Suffixes { previous, upgraded }: Suffixes,
) -> Result<(), Problem> {
    let server = context.server()?;
    let requested = WipePermission::Operator { what: REINITIALIZE.into() };
    match action {
        // pg_upgrade has disabled the old cluster, so its WAL cannot be archived.
        Action::MoveAside if server.data().aside(&upgraded)?.is_none() => {
            data_directory::move_aside(context, &previous).await.map(drop)
        }
        Action::MoveAside | Action::CompleteMove => server.move_aside(&previous).await.map(drop),
        Action::MoveBack => move_in(&server, previous).await,
        Action::MoveUpgraded => move_in(&server, upgraded).await,
        Action::Overwrite => data_directory::clear(context, requested).await.map(drop),
        Action::Reuse => reuse(context, &server, &requested).await,
        Action::DeleteUnfinished => {
            data_directory::clear(context, WipePermission::OwnLeftovers).await.map(drop)
        }
        Action::DeleteRestored => {
            server.kill_bootstrap_method().await?;
            server.clear_data_directory().await
        }
        Action::DeleteUpgraded => server.discard_upgrade(&upgraded).await,
        Action::DeletePrevious => {
            let deleted = blocking(move || server.data().delete_aside(&previous, false)).await??;
            if let Some(dir) = deleted {
                tracing::info!(dir = %dir.display(), "deleted the data from before the cutover");
            }
            Ok(())
        }
    }
}

async fn move_in(server: &Server, suffix: String) -> Result<(), Problem> {
    let mover = server.clone();
    server.held.changing(move || mover.data().move_back(&suffix)).await?
}

/// Marks the member's data as an unfinished restore, under the conditions for deleting it.
async fn reuse(
    context: &Rc<NodeContext>,
    server: &Server,
    permission: &WipePermission,
) -> Result<(), Problem> {
    server.postmaster().refuse_running()?;
    server.ensure_exclusive().await?;
    let may_overwrite = || ensure_replaceable(context, server, permission);
    await_leader(context, permission, may_overwrite).await?;
    pending_wal::archive_pending_before_removal(context, server, may_overwrite).await?;
    // Check again, because archiving may take minutes and the leader may have failed meanwhile.
    may_overwrite()?;
    tracing::warn!("giving the data directory to the restore method, which overwrites it");
    server.save_local_files().await;
    server.mark_bootstrap(&BootstrapMarker::of_method(&Default::default())).await
}
