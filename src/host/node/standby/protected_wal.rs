//! Stores the finding that a standby has WAL which the primary lacks, and compares that WAL with the
//! upstream's. The finding has its own file, because it must outlive a damaged journal.
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::{Duration, Instant};

use super::check::Check;
use super::{repair, stalled_replay};
use crate::node::task::Scope;
use crate::node::{NodeContext, source};
use crate::os::private_file;
use crate::os::procfs::blocking;
use crate::state_files::AHEAD;
use surus_pure::cluster::facts::contradiction::{Ahead, ObservedCopy};
use surus_pure::node::standby::repair::Symptom;
use surus_pure::operation::Source;
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::problem::{Problem, ResultExt, problem};

/// Each comparison logs in to the upstream twice.
const COMPARISON_INTERVAL: Duration = Duration::from_secs(10);

/// Adopts the finding that an earlier daemon has stored. If the file is unreadable and the journal
/// has no finding either, the standby obtains no WAL until its WAL has been compared.
pub(super) async fn load(context: &NodeContext) -> Result<(), Problem> {
    let path = file(context);
    let stored = blocking(move || read(&path)).await.flatten();
    let finding = match &stored {
        Ok(finding) => finding.clone(),
        Err(_) => context.seen.borrow().standby.recorded_evidence().cloned(),
    };
    stalled_replay::adopt_finding(context, finding);
    repair::report(context, Symptom::StoredFinding { is_readable: stored.is_ok() });
    stored.map(drop).map_err(|cause| {
        problem!(
            "{cause}; a standby obtains no WAL until its WAL is found to match the upstream's; if \
             this member has no commits that the primary lacks, remove the file"
        )
    })
}

fn file(context: &NodeContext) -> PathBuf {
    context.config().raft.data_dir.join(AHEAD)
}

fn read(path: &Path) -> Result<Option<Ahead>, Problem> {
    let action = format!("could not read {}", path.display());
    match private_file::read(path).context(&action)? {
        Some(text) => serde_json::from_str(&text).context(&action),
        None if path.try_exists().context(&action)? => {
            Err(problem!("{action}: it is not a text file that only this OS user can access"))
        }
        None => Ok(None),
    }
}

/// Keeps the file equal to the current finding.
#[derive(Default)]
pub(super) struct FindingFile {
    /// The contents of the file, or `None` if they are unknown.
    stored: Option<Option<Ahead>>,
}

impl Check for FindingFile {
    const SCOPE: Scope = Scope::Always;

    fn is_due(&self, context: &NodeContext) -> bool {
        self.stored != Some(current_finding(context))
    }

    async fn run(&mut self, context: &Rc<NodeContext>) -> Result<(), Problem> {
        // The operator may have repaired or removed the file.
        if context.seen.borrow().standby.is_unverified() {
            return load(context).await;
        }
        if self.stored.is_none() {
            let path = file(context);
            self.stored = blocking(move || read(&path)).await?.ok();
        }
        let found = current_finding(context);
        if self.stored.as_ref() != Some(&found) {
            let (path, text) = (file(context), serde_json::json!(found).to_string());
            let action = format!("could not write {}", path.display());
            blocking(move || private_file::write_durably(&path, &text)).await?.context(action)?;
            self.stored = Some(found);
        }
        Ok(())
    }
}

fn current_finding(context: &NodeContext) -> Option<Ahead> {
    context.seen.borrow().server.contradictions.unshared_wal(&context.view().own_name).cloned()
}

/// Reports that the upstream has the protected WAL too.
#[derive(Default)]
pub(super) struct WalComparison {
    compared_at: Option<Instant>,
}

impl Check for WalComparison {
    const SCOPE: Scope = Scope::Always;

    fn is_due(&self, context: &NodeContext) -> bool {
        self.compared_at.is_none_or(|at| at.elapsed() >= COMPARISON_INTERVAL)
            && protected_wal(context).is_some()
    }

    async fn run(&mut self, context: &Rc<NodeContext>) -> Result<(), Problem> {
        let Some(wal) = protected_wal(context) else { return Ok(()) };
        let Some(upstream) = upstream_beyond(context, wal.end) else { return Ok(()) };
        self.compared_at = Some(Instant::now());
        let is_shared = has_wal(context, &upstream, &wal).await;
        // Replay may have reached more of the local WAL during the comparison.
        if is_shared.context("could not compare the WAL with the upstream")?
            && protected_wal(context).as_ref() == Some(&wal)
        {
            repair::report(context, Symptom::WalMatched(&wal));
        }
        Ok(())
    }
}

fn protected_wal(context: &NodeContext) -> Option<ObservedCopy> {
    context.with_standby(|supervisor, node| supervisor.protected_wal(node))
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
    use std::fs::Permissions;
    use std::os::unix::fs::PermissionsExt;

    use super::*;
    use crate::node::testing::FakeNode;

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
        assert_eq!(stored("null"), Ok(None));
        std::fs::set_permissions(&path, Permissions::from_mode(0o644)).expect("the file exists");
        assert!(read(&path).is_err(), "another OS user may have removed the finding");
    }

    #[actix::test]
    async fn unreadable_file_protects_wal_until_it_is_removed() {
        let node = FakeNode::new("");
        let (context, mut check) = (&node.context, FindingFile::default());
        let protects = || context.with_standby(|it, node| it.restrictions(node).protects_wal);
        std::fs::create_dir_all(&context.config().raft.data_dir).expect("the directory exists");
        private_file::write(&file(context), "{").expect("the file is written");
        let problem = load(context).await.expect_err("the file is invalid");
        assert!(problem.says("remove the file") && protects(), "{problem}");
        assert!(check.is_due(context) && check.run(context).await.is_err() && protects());
        assert_eq!(std::fs::read_to_string(file(context)).expect("the file exists"), "{");
        std::fs::remove_file(file(context)).expect("the file exists");
        assert!(check.run(context).await.is_ok() && !protects());
    }
}
