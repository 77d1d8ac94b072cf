//! Saves what keeps `maximum_lag_on_failover`, a handover token and the hold of a promotion in force
//! after every daemon has restarted. [`Saver`] decides when the file is written.
use std::rc::Rc;
use std::time::Duration;

use crate::node::NodeContext;
use crate::node::task::{Schedule, Scope, Task};
use crate::os::clock;
use crate::os::procfs::blocking;
use crate::storage::saved_bounds;
use surus_pure::cluster::failover::bounds::saved::SavedBounds;
use surus_pure::cluster::failover::bounds::saver::{Observed, Saver};
use surus_pure::config::POLL_MS_MAX;
use surus_pure::problem::Problem;

#[derive(Default)]
pub(crate) struct WalBounds {
    /// `None` until the file has been read.
    saver: Option<Saver>,
}

impl Task for WalBounds {
    const SCOPE: Scope = Scope::Always;

    fn schedule(&self, _: &NodeContext) -> Schedule {
        // The next pulse could be a second later, and the saved position would be that much older.
        match self.saver.as_ref().map_or(0, Saver::ready_at).saturating_sub(clock::now()) {
            0 => Schedule::Every(Duration::from_millis(POLL_MS_MAX)),
            remaining => Schedule::After(Duration::from_millis(remaining)),
        }
    }

    async fn run(&mut self, context: &Rc<NodeContext>) -> Result<(), Problem> {
        let state_dir = context.config().raft.data_dir.clone();
        let saver = match &mut self.saver {
            Some(saver) => saver,
            unread => {
                let state_dir = state_dir.clone();
                // The start of consensus has reported an unreadable file.
                let saved = blocking(move || saved_bounds::read(&state_dir)).await?;
                unread.insert(Saver::new(saved.unwrap_or_default()))
            }
        };
        let Some(saved) = next_write(context, saver) else { return Ok(()) };
        let contents = saved.clone();
        blocking(move || saved_bounds::write(&state_dir, &contents)).await??;
        if saver.has_new_hold(&saved) {
            tracing::warn!(
                "promotion of this standby cluster is held, because the other site accepts writes"
            );
        }
        saver.written(saved);
        Ok(())
    }
}

fn next_write(context: &NodeContext, saver: &mut Saver) -> Option<SavedBounds> {
    let (view, dynamic) = (context.view(), context.dynamic());
    // Without a cluster ID in the view, the file would appear to be of another cluster.
    if view.raft.cluster_id.is_empty() {
        return None;
    }
    let observed = Observed {
        cluster_id: &view.raft.cluster_id,
        cluster: &view.cluster,
        dynamic: &dynamic,
        reports: context.reports(&view).all().collect(),
    };
    saver.next_write(clock::now(), &observed)
}
