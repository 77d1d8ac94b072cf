//! Keeps all WAL away from a standby that has WAL which the primary lacks, by the rule in
//! [`config_files::protected_wal`]. The finding is stored, so that it also applies after a reboot.
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::{Duration, Instant};

use super::stalled_replay;
use crate::node::task::{Schedule, Scope, Task};
use crate::node::{NodeContext, config_files, source};
use crate::os::private_file;
use crate::os::procfs::blocking;
use crate::state_files::AHEAD;
use surus_pure::cluster::facts::contradiction::{Ahead, ObservedCopy};
use surus_pure::operation::Source;
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::problem::{Problem, ResultExt};

/// Each comparison logs in to the upstream twice.
const COMPARISON_INTERVAL: Duration = Duration::from_secs(10);

/// Adopts the finding that an earlier daemon has stored.
pub(crate) async fn load(context: &NodeContext) {
    let path = file(context);
    match blocking(move || read(&path)).await.flatten() {
        Ok(stored) => stalled_replay::adopt_finding(context, stored),
        Err(problem) => tracing::warn!("{problem}; check that this member has the primary's data"),
    }
}

fn file(context: &NodeContext) -> PathBuf {
    context.config().raft.data_dir.join(AHEAD)
}

fn read(path: &Path) -> Result<Option<Ahead>, Problem> {
    let action = format!("could not read {}", path.display());
    let text = private_file::read(path).context(&action)?;
    text.map_or(Ok(None), |text| serde_json::from_str(&text).context(&action))
}

/// Stores the finding, and has the configuration files rewritten when the protection begins or ends.
#[derive(Default)]
pub(crate) struct WalProtection {
    is_active: bool,
    /// The contents of the file, or `None` before the first run.
    stored: Option<Option<Ahead>>,
    compared_at: Option<Instant>,
}

impl Task for WalProtection {
    const SCOPE: Scope = Scope::Always;
    const RUNS_AT_START: bool = true;

    fn schedule(&self, _: &NodeContext) -> Schedule {
        Schedule::Every(Duration::from_secs(1))
    }

    async fn run(&mut self, context: &Rc<NodeContext>) -> Result<(), Problem> {
        let wal = config_files::protected_wal(context);
        if std::mem::replace(&mut self.is_active, wal.is_some()) != self.is_active {
            if self.is_active {
                tracing::warn!("stopping replication, which would overwrite this member's WAL");
            }
            config_files::request_rewrite(context);
        }
        let stored = store(context, &mut self.stored).await;
        let is_due = self.compared_at.is_none_or(|at| at.elapsed() >= COMPARISON_INTERVAL);
        if let Some(wal) = wal.filter(|_| is_due)
            && let Some(upstream) = upstream_beyond(context, wal.end)
        {
            self.compared_at = Some(Instant::now());
            let is_shared = has_wal(context, &upstream, &wal).await;
            if is_shared.context("could not compare the WAL with the upstream")? {
                tracing::info!("resuming replication, because the upstream has the same WAL");
                config_files::end_protection(context, wal);
            }
        }
        stored
    }
}

async fn store(context: &NodeContext, stored: &mut Option<Option<Ahead>>) -> Result<(), Problem> {
    if stored.is_none() {
        let path = file(context);
        // `load` has reported an unreadable file, which only a new finding replaces.
        *stored = Some(blocking(move || read(&path)).await?.unwrap_or_default());
    }
    let name = &context.view().own_name;
    let found = context.seen.borrow().server.contradictions.unshared_wal(name).cloned();
    if stored.as_ref() != Some(&found) {
        let (path, text) = (file(context), serde_json::json!(found).to_string());
        let action = format!("could not write {}", path.display());
        blocking(move || private_file::write_durably(&path, &text)).await?.context(action)?;
        *stored = Some(found);
    }
    Ok(())
}

/// Returns the upstream if it reports WAL up to `end`.
fn upstream_beyond(context: &NodeContext, end: Lsn) -> Option<Source> {
    let (view, upstream) = (context.view(), context.flows.borrow().upstream_in_use()??);
    let position = context.reports(&view).named(&upstream.member)?.sql.as_ref()?.position();
    (position >= end).then_some(upstream)
}

async fn has_wal(
    context: &Rc<NodeContext>,
    upstream: &Source,
    wal: &ObservedCopy,
) -> Result<bool, Problem> {
    let server = context.server()?;
    let lineage = server.lineage(&source::replication_remote(context, upstream).await?).await?;
    let session = source::rewind_session(&context.postgresql()?, upstream).await?;
    server.shares_wal_before(&session, &lineage, (wal.timeline, wal.end)).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finding_of_0_9_0_is_read() {
        let dir = tempfile::tempdir().expect("a directory");
        let (path, sample) = (dir.path().join(AHEAD), crate::testing::golden("0.9.0/markers"));
        assert_eq!(read(&path), Ok(None));
        let stored = |text: &str| {
            private_file::write(&path, text).expect("the file is written");
            read(&path)
        };
        let text = std::fs::read_to_string(sample.join(AHEAD)).expect("the sample exists");
        assert!(stored(&text).expect("valid").is_some_and(|it| it.standby.end > it.primary.end));
        assert_eq!(stored("null"), Ok(None));
        assert!(stored("{").is_err());
    }
}
