//! Keeps the last few daily snapshots of the cluster state next to the Raft log (CON-14). They
//! allow recovery from damaged Raft logs and show the configuration before a mistaken change.
//!
//! Other locations are deliberately not supported. To survive the loss of a disk, the operator must
//! copy the snapshots elsewhere.
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use jiff::civil::Date;
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::consensus::snapshot_key::GenerateSnapshotKey;
use crate::node::NodeContext;
use crate::node::maintenance::key_rotation;
use crate::node::task::{Schedule, Scope, Task};
use crate::os::fs::create_dirs;
use crate::os::procfs::blocking;
use crate::os::{clock, private_file};
use crate::state_files::SNAPSHOTS;
use surus_pure::consensus::recovery::snapshot_file::{Saved, SnapshotKey};
use surus_pure::problem::{Problem, ResultExt};

const RETAINED_SNAPSHOTS: usize = 7;
/// Length of the date prefix of a formatted wall-clock time.
const DATE_CHARS: usize = 10;
/// Interval between checks for today's snapshot.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// Timeout for consensus to generate a snapshot key.
const KEY_TIMEOUT: Duration = Duration::from_secs(1);

/// Renews the node key when that is due, and writes one snapshot per day.
#[derive(Default)]
pub(crate) struct DailySnapshot;

impl Task for DailySnapshot {
    const SCOPE: Scope = Scope::Always;
    const RUNS_AT_START: bool = true;

    fn schedule(&self, _: &NodeContext) -> Schedule {
        Schedule::Every(CHECK_INTERVAL)
    }

    async fn run(&mut self, context: &Rc<NodeContext>) -> Result<(), Problem> {
        // Old members trust a snapshot only by this node's current key, so rewrite it on renewal.
        match key_rotation::renew(context).await {
            Ok(true) => remove_today(context).await,
            Ok(false) => {}
            Err(problem) => tracing::debug!(%problem, "could not renew the node key"),
        }
        write_today(context).await.context("could not write today's snapshot of the cluster state")
    }
}

/// Returns the snapshot directory and the path of today's snapshot.
fn today_paths(context: &NodeContext) -> (PathBuf, PathBuf) {
    let (dir, today) = (context.config().raft.data_dir.join(SNAPSHOTS), clock::wall());
    let file = dir.join(format!("{}.json", &today[..DATE_CHARS]));
    (dir, file)
}

/// Removes today's snapshot so that it is written again.
async fn remove_today(context: &NodeContext) {
    let (_, file) = today_paths(context);
    blocking(move || fs::remove_file(file).ok()).await.ok();
}

/// Writes today's snapshot, unless it already exists or the cluster does not exist yet.
async fn write_today(context: &NodeContext) -> Result<(), Problem> {
    let (dir, file) = today_paths(context);
    let (shown, wanted) = (file.display().to_string(), file.clone());
    if blocking(move || wanted.exists()).await? {
        return Ok(());
    }
    let Some(text) = state(context).await? else { return Ok(()) };
    blocking(move || write_and_prune(&dir, &file, &text)).await?.context(shown)
}

/// Returns the state in the format of `surus snapshot save`. Returns `None` if the cluster does not
/// exist yet, or if this node has not caught up with what was committed while it was away. Its
/// earlier state is already in an older snapshot.
///
/// # Errors
/// Returns an error if consensus is too busy to generate a snapshot key.
async fn state(context: &NodeContext) -> Result<Option<String>, Problem> {
    let saved = context.with_snapshot(|snapshot| {
        if !snapshot.fresh() || snapshot.view.is_returning {
            return None;
        }
        let names = (snapshot.config.qualified_scope(), snapshot.view.raft.cluster_id.clone());
        Saved::new(&snapshot.view.cluster, names, clock::wall()).ok()
    });
    let Some(saved) = saved else { return Ok(None) };
    let (reply, key) = oneshot::channel();
    context.consensus.do_send(GenerateSnapshotKey(reply));
    let key = wait_for_key(key, KEY_TIMEOUT).await?;
    Ok(Some(format!("{:#}", saved.with_key(key).sealed())))
}

/// Waits for the snapshot key. Returns `None` if this node has no node key to sign it with.
///
/// # Errors
/// Returns an error on timeout, because a snapshot written without its key would lack it for the
/// whole day.
async fn wait_for_key(
    key: oneshot::Receiver<SnapshotKey>,
    at_most: Duration,
) -> Result<Option<SnapshotKey>, Problem> {
    match timeout(at_most, key).await {
        Ok(answer) => Ok(answer.ok()),
        Err(_) => {
            Err("timed out waiting for consensus to generate a snapshot key; will retry shortly"
                .into())
        }
    }
}

/// Writes the snapshot and removes the oldest snapshots. The file contains secrets, so only the
/// daemon's OS user can read it.
fn write_and_prune(dir: &Path, file: &Path, text: &str) -> io::Result<()> {
    create_dirs(dir, 0o700)?;
    if !fs::symlink_metadata(dir)?.is_dir() {
        return Err(ErrorKind::NotADirectory.into());
    }
    private_file::write_durably(file, text)?;
    let found = fs::read_dir(dir)?.map(|entry| entry.map(|entry| entry.path()));
    let mut days = found.collect::<io::Result<Vec<PathBuf>>>()?;
    days.retain(|path| is_daily_snapshot(path));
    // Snapshots dated in the future come from a wrong clock and are removed first. Otherwise
    // today's snapshot would be removed and written again.
    days.sort_by_key(|path| (path.as_path() <= file, path.clone()));
    let excess = days.len().saturating_sub(RETAINED_SNAPSHOTS);
    days.drain(..excess).try_for_each(fs::remove_file)
}

/// Returns true for a file name that Surus generates. Files added by operators, for example with a
/// time of day in the name, are kept.
fn is_daily_snapshot(path: &Path) -> bool {
    let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    let date = name.strip_suffix(".json").filter(|date| date.len() == DATE_CHARS);
    date.is_some_and(|date| date.parse::<Date>().is_ok())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;
    use crate::node::testing::FakeNode;

    /// Spec: CON-14.
    #[actix::test]
    async fn daily_snapshots_are_retained_for_one_week() {
        let node = FakeNode::new("");
        let dir = node.dir.path().join("state").join(SNAPSHOTS);
        write_today(&node.context).await.expect("nothing to do");
        assert!(!dir.exists(), "the cluster does not exist yet");
        node.lease(1);
        write_today(&node.context).await.expect("nothing to do");
        assert!(!dir.exists(), "the node may have missed many commits while it was away");
        node.update_view(|view| view.raft.quorum_at = clock::now());
        fs::create_dir_all(&dir).expect("mkdir");
        let earlier = (1..=9).map(|day| format!("2020-01-0{day}.json"));
        let operator_files = ["2020-01-01T10:00.json", "mine.json"].map(String::from);
        for name in earlier.chain(operator_files) {
            fs::write(dir.join(name), "").expect("written");
        }
        write_today(&node.context).await.expect("the snapshot is written");
        let found = fs::read_dir(&dir).expect("the directory exists").flatten();
        let mut files: Vec<PathBuf> = found.map(|entry| entry.path()).collect();
        files.sort();
        assert_eq!(files.len(), RETAINED_SNAPSHOTS + 2, "{files:?}");
        assert!(files[0].ends_with("2020-01-01T10:00.json"), "the operator's file is kept");
        assert!(
            files[1].ends_with("2020-01-04.json")
                && files[RETAINED_SNAPSHOTS + 1].ends_with("mine.json")
        );
        let today = &files[RETAINED_SNAPSHOTS];
        let text = fs::read_to_string(today).expect("the snapshot is readable");
        assert!(Saved::read(&text).is_ok(), "{text}");
        let mode = fs::metadata(today).expect("the snapshot exists").permissions().mode();
        assert_eq!(mode & 0o777, 0o600, "the snapshot contains the configuration's secrets");
        fs::write(today, "as it was").expect("written");
        write_today(&node.context).await.expect("nothing to do");
        assert_eq!(
            fs::read_to_string(today).expect("the snapshot is readable"),
            "as it was",
            "only one snapshot is written per day"
        );
    }

    /// Members of the old cluster do not trust a node started from a snapshot without its key.
    #[tokio::test]
    async fn snapshot_waits_for_its_key() {
        let (reply, key) = oneshot::channel();
        wait_for_key(key, Duration::ZERO).await.expect_err("consensus is busy");
        drop(reply);
        let (reply, key) = oneshot::channel();
        drop(reply);
        assert_eq!(wait_for_key(key, KEY_TIMEOUT).await, Ok(None), "this node has no key");
    }

    /// Otherwise today's snapshot would be removed as the oldest and rewritten on every check.
    #[test]
    fn todays_snapshot_survives_future_dated_snapshots() {
        let home = tempfile::tempdir().expect("a directory");
        let dir = home.path().join(SNAPSHOTS);
        let file = |day: &str| dir.join(format!("{day}.json"));
        fs::create_dir(&dir).expect("mkdir");
        (1..=RETAINED_SNAPSHOTS)
            .for_each(|day| fs::write(file(&format!("2999-01-0{day}")), "").expect("written"));
        write_and_prune(&dir, &file("2026-12-23"), "").expect("the snapshot is written");
        assert!(file("2026-12-23").exists() && !file("2999-01-01").exists());
    }
}
