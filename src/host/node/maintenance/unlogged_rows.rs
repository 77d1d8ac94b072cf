//! Finds out whether the primary's unlogged tables have rows, which a switchover would lose.
use std::time::{Duration, Instant};

use crate::node::NodeContext;
use crate::node::task::{Scope, during};
use crate::os::procfs::blocking;
use crate::postgres::recovery::unlogged;
use surus_pure::cluster::facts::unlogged_rows::UnloggedRows;
use surus_pure::problem::{Problem, ResultExt};

/// The search lists every relation file. Each step of a rolling restart repeats it earlier.
const INTERVAL: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(super) struct UnloggedSearch {
    searched_at: Option<Instant>,
}

impl UnloggedSearch {
    /// Repeats the search on a primary if it is due, and forgets its result on any other server.
    pub(super) async fn run(&mut self, context: &NodeContext) -> Result<(), Problem> {
        during(context, Scope::Primary, self.search(context)).await.unwrap_or_else(|| {
            context.seen.borrow_mut().server.unlogged_rows = UnloggedRows::default();
            self.searched_at = None;
            Ok(())
        })
    }

    async fn search(&mut self, context: &NodeContext) -> Result<(), Problem> {
        let view = context.view();
        let active = view.cluster.rollout.as_ref().filter(|restart| restart.is_active());
        let rollout_version = active.map_or(0, |restart| restart.version);
        let is_current =
            context.seen.borrow().server.unlogged_rows.rollout_version == rollout_version;
        if is_current && self.searched_at.is_some_and(|at| at.elapsed() < INTERVAL) {
            return Ok(());
        }
        let server = context.server()?;
        let found = blocking(move || unlogged::with_rows(&server)).await.flatten();
        let may_exist = !found.as_ref().is_ok_and(|tables| tables.is_empty());
        context.seen.borrow_mut().server.unlogged_rows =
            UnloggedRows { may_exist, rollout_version };
        self.searched_at = Some(Instant::now());
        if rollout_version > 0 {
            context.wake.poll.notify_one();
        }
        found.map(drop).context("could not search for unlogged tables")
    }
}
