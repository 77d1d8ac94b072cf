//! Snapshots of the cluster's state, one for each of the last days, beside the Raft log (CON-14): they serve where the
//! logs are damaged, and show a configuration that was changed by mistake.
//!
//! Absent on purpose: other places. For a disk that is lost the operator saves them elsewhere.
use std::fs::{self, DirBuilder};
use std::io::{self, ErrorKind};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use jiff::civil::Date;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use crate::consensus::snapshot_key::DrawSnapshotKey;
use crate::node::NodeContext;
use crate::node::maintenance::key_rotation;
use crate::os::procfs::blocking;
use crate::os::{clock, private_file};
use surus_pure::consensus::recovery::snapshot_file::{Saved, SnapshotKey};
use surus_pure::problem::{Problem, ResultExt};

/// Their directory in `raft.data_dir`.
const PLACE: &str = "backup";
/// Snapshots that are kept.
const KEPT: usize = 7;
/// Length of the date at the beginning of the wall clock's text.
const DATE_CHARS: usize = 10;
/// Time between two looks whether there is one of today.
const LOOK_EVERY: Duration = Duration::from_secs(10);
/// Limit for the consensus to draw a key.
const KEY_WAIT: Duration = Duration::from_secs(1);

/// Keeps one for each day until the daemon ends.
pub async fn keep_daily(context: Rc<NodeContext>) {
    let mut told: Option<Problem> = None;
    while !context.is_over.get() {
        // The old members believe a file by this node's present key.
        match key_rotation::renew(&context).await {
            Ok(true) => forget_today(&context).await,
            Ok(false) => {}
            Err(problem) => tracing::debug!(%problem, "keeps its key for now"),
        }
        if let Err(problem) = keep(&context).await
            && told.replace(problem.clone()).as_ref() != Some(&problem)
        {
            tracing::warn!(%problem, "there is no snapshot of the cluster's state for today");
        }
        sleep(LOOK_EVERY).await;
    }
}

/// The directory, and the file of today in it.
fn of_today(context: &NodeContext) -> (PathBuf, PathBuf) {
    let (place, today) = (context.config().raft.data_dir.join(PLACE), clock::wall());
    let file = place.join(format!("{}.json", &today[..DATE_CHARS]));
    (place, file)
}

/// Removes that of today, to be written again.
async fn forget_today(context: &NodeContext) {
    let (_, file) = of_today(context);
    blocking(move || fs::remove_file(file).ok()).await.ok();
}

/// Writes that of today, unless it is there or the cluster does not exist yet.
async fn keep(context: &NodeContext) -> Result<(), Problem> {
    let (place, file) = of_today(context);
    let (shown, wanted) = (file.display().to_string(), file.clone());
    if blocking(move || wanted.exists()).await? {
        return Ok(());
    }
    let Some(text) = state(context).await? else { return Ok(()) };
    blocking(move || put(&place, &file, &text)).await?.context(shown)
}

/// The state as `surus snapshot save` writes it; `None`: the cluster does not exist yet, or this node does not know what
/// has been agreed on while it was away. What it knew then is in an earlier file.
///
/// # Errors
/// The consensus is too busy to draw a key for it.
async fn state(context: &NodeContext) -> Result<Option<String>, Problem> {
    let saved = context.with_snapshot(|look| {
        if !look.fresh() || look.view.is_returning {
            return None;
        }
        let names = (look.config.whole_scope(), look.view.raft.cluster_id.clone());
        Saved::new(&look.view.cluster, names, clock::wall()).ok()
    });
    let Some(saved) = saved else { return Ok(None) };
    let (reply, key) = oneshot::channel();
    context.consensus.do_send(DrawSnapshotKey(reply));
    let key = drawn(key, KEY_WAIT).await?;
    Ok(Some(format!("{:#}", saved.with_key(key).sealed())))
}

/// The key for a file; `None`: this node has no key of its own to sign it with.
///
/// # Errors
/// There is no answer yet. A file without its key would stay so for the whole day.
async fn drawn(
    key: oneshot::Receiver<SnapshotKey>,
    at_most: Duration,
) -> Result<Option<SnapshotKey>, Problem> {
    match timeout(at_most, key).await {
        Ok(answer) => Ok(answer.ok()),
        Err(_) => Err("the consensus has not drawn a key for it in time: tried again soon".into()),
    }
}

/// Writes the file for the daemon's account alone, as it holds secrets, and removes the oldest ones.
fn put(place: &Path, file: &Path, text: &str) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(place)?;
    if !fs::symlink_metadata(place)?.is_dir() {
        return Err(ErrorKind::NotADirectory.into());
    }
    private_file::write_for_good(file, text)?;
    let found = fs::read_dir(place)?.map(|entry| entry.map(|entry| entry.path()));
    let mut days = found.collect::<io::Result<Vec<PathBuf>>>()?;
    days.retain(|path| is_of_a_day(path));
    // Those of days to come are of a clock that was wrong, and go first: else that of today would, to be written again.
    days.sort_by_key(|path| (path.as_path() <= file, path.clone()));
    let excess = days.len().saturating_sub(KEPT);
    days.drain(..excess).try_for_each(fs::remove_file)
}

/// True for a snapshot of ours: what people put there stays, with a time of the day in its name for instance.
fn is_of_a_day(path: &Path) -> bool {
    let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    let date = name.strip_suffix(".json").filter(|date| date.len() == DATE_CHARS);
    date.is_some_and(|date| date.parse::<Date>().is_ok())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;
    use crate::node::testing::MadeUp;

    /// Spec: CON-14.
    #[actix::test]
    async fn a_snapshot_of_each_day_is_kept_for_a_week() {
        let node = MadeUp::new("");
        let place = node.dir.path().join("state").join(PLACE);
        keep(&node.context).await.expect("nothing to do");
        assert!(!place.exists(), "there is no cluster yet");
        node.lease(1);
        keep(&node.context).await.expect("nothing to do");
        assert!(!place.exists(), "much may have been agreed on while it was away");
        node.see(|view| view.raft.quorum_at = clock::now());
        fs::create_dir_all(&place).expect("mkdir");
        let earlier = (1..=9).map(|day| format!("2020-01-0{day}.json"));
        let theirs = ["2020-01-01T10:00.json", "mine.json"].map(String::from);
        for name in earlier.chain(theirs) {
            fs::write(place.join(name), "").expect("written");
        }
        keep(&node.context).await.expect("it is written");
        let found = fs::read_dir(&place).expect("it is there").flatten();
        let mut files: Vec<PathBuf> = found.map(|entry| entry.path()).collect();
        files.sort();
        assert_eq!(files.len(), KEPT + 2, "{files:?}");
        assert!(files[0].ends_with("2020-01-01T10:00.json"), "that is an operator's");
        assert!(files[1].ends_with("2020-01-04.json") && files[KEPT + 1].ends_with("mine.json"));
        let today = &files[KEPT];
        let text = fs::read_to_string(today).expect("it reads");
        assert!(Saved::read(&text).is_ok(), "{text}");
        let mode = fs::metadata(today).expect("it is there").permissions().mode();
        assert_eq!(mode & 0o777, 0o600, "it has the secrets of the configuration");
        fs::write(today, "as it was").expect("written");
        keep(&node.context).await.expect("nothing to do");
        assert_eq!(fs::read_to_string(today).expect("it reads"), "as it was", "one a day");
    }

    /// Members of the old cluster did not believe the one that began with a file without its key.
    #[tokio::test]
    async fn a_snapshot_waits_for_its_key() {
        let (reply, key) = oneshot::channel();
        drawn(key, Duration::ZERO).await.expect_err("the consensus is busy");
        drop(reply);
        let (reply, key) = oneshot::channel();
        drop(reply);
        assert_eq!(drawn(key, KEY_WAIT).await, Ok(None), "this node has no key");
    }

    /// It was removed as the oldest one, and written again with each look.
    #[test]
    fn the_snapshot_of_today_stays_beside_those_of_a_wrong_clock() {
        let home = tempfile::tempdir().expect("a directory");
        let place = home.path().join(PLACE);
        let file = |day: &str| place.join(format!("{day}.json"));
        fs::create_dir(&place).expect("mkdir");
        (1..=KEPT)
            .for_each(|day| fs::write(file(&format!("2999-01-0{day}")), "").expect("written"));
        put(&place, &file("2026-12-23"), "").expect("it is written");
        assert!(file("2026-12-23").exists() && !file("2999-01-01").exists());
    }
}
