//! Copies the timeline history of adopted data to the cluster's history.
use std::io::ErrorKind;
use std::path::Path;
use std::time::Duration;

use serde_json::Value;
use tokio::sync::oneshot;

use crate::consensus::Propose;
use crate::node::NodeContext;
use crate::os::input_file::read_limited;
use crate::os::procfs::blocking;
use crate::postgres::recovery::timelines;
use crate::state_files::PATRONI_HISTORY;
use surus_pure::adoption::history::commands;
use surus_pure::cluster::state::command::Command;
use surus_pure::problem::Problem;

const SAVED_BYTES_MAX: u64 = 4 << 20;
/// The longest time for which one housekeeping pass proposes rows.
const PASS_TIMEOUT: Duration = Duration::from_secs(2);

/// The import of the history, which the HA loop continues in each housekeeping pass.
#[derive(Default)]
pub(crate) struct HistoryImport {
    /// The rows that have yet to be proposed, newest first.
    rows: Vec<Command>,
}

impl HistoryImport {
    /// Proposes the remaining rows if this node has adopted its data and is the leader.
    pub(crate) async fn proceed(&mut self, context: &NodeContext) {
        let view = context.view();
        if !view.lease.held || view.cluster.config.is_none() {
            return;
        }
        let timeline = context.seen.borrow().server.sql.as_ref().map(|sql| sql.timeline);
        let Some(timeline) = timeline else { return };
        if std::mem::take(&mut context.seen.borrow_mut().adoption.lacks_history) {
            match read_rows(context, timeline).await {
                Ok(rows) => self.rows = rows,
                Err(problem) => tracing::warn!("could not carry over the history: {problem}"),
            }
        }
        tokio::time::timeout(PASS_TIMEOUT, self.propose_rows(context)).await.ok();
    }

    /// Stops at the first row without an outcome. Proposing that row again is harmless.
    async fn propose_rows(&mut self, context: &NodeContext) {
        while let Some(row) = self.rows.last().cloned() {
            let (reply, outcome) = oneshot::channel();
            context.consensus.do_send(Propose(row, reply));
            let Ok(Ok(_)) = outcome.await else { return };
            self.rows.pop();
        }
    }
}

/// Returns the commands for the history of `timeline`, newest row first.
async fn read_rows(context: &NodeContext, timeline: u32) -> Result<Vec<Command>, Problem> {
    let (server, config) = (context.server()?, context.config());
    blocking(move || {
        let text = server.files().read(&timelines::file(&server.wal().wal_dir(), timeline))?;
        let saved = saved_history(&config.raft.data_dir.join(PATRONI_HISTORY));
        let rows = commands((timeline, &text.unwrap_or_default()), &saved, &config.name)?;
        Ok(rows.into_iter().rev().collect())
    })
    .await?
}

/// Returns Patroni's history, or null if the operator has not saved it or it cannot be used.
fn saved_history(path: &Path) -> Value {
    let read = read_limited(path, SAVED_BYTES_MAX);
    match read.and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)) {
        Ok(rows) => rows,
        Err(error) if error.kind() == ErrorKind::NotFound => Value::Null,
        Err(error) => {
            let path = path.display();
            tracing::warn!("could not read {path}: {error}; the history lacks times and names");
            Value::Null
        }
    }
}
