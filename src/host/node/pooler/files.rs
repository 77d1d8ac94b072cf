//! Writes PgBouncer's included file, and the marker that records what this member has paused.
//!
//! Neither file is synced to disk. A reboot ends the pause, and a starting daemon rewrites the
//! included file.
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;

use crate::os::procfs::blocking_serialized;
use crate::os::{private_file, shared_file};
use crate::state_files::POOLER;
use surus_pure::cluster::pooler::driver::Marker;
use surus_pure::problem::{Problem, ResultExt, problem};

/// Timeout for a write, so that a hung disk cannot keep the pooler paused.
const TIMEOUT: Duration = Duration::from_secs(2);

static MARKER_ACCESS: Mutex<()> = Mutex::const_new(());
static INCLUDED_FILE_ACCESS: Mutex<()> = Mutex::const_new(());

#[derive(Serialize, Deserialize)]
struct Stored {
    version: u32,
    #[serde(flatten)]
    marker: Marker,
}

/// Returns what the previous daemon left paused. If the marker is unreadable, the pooler is assumed
/// to be paused, because that does less harm than a pause that never ends.
pub fn load_marker(state_dir: &Path) -> Marker {
    let unreadable = Marker { paused: true, killed: Vec::new() };
    match private_file::read(&state_dir.join(POOLER)) {
        Ok(None) => Marker::default(),
        Ok(Some(text)) => serde_json::from_str::<Stored>(&text).map_or(unreadable, |it| it.marker),
        Err(_) => unreadable,
    }
}

pub async fn save_marker(state_dir: &Path, marker: Marker) -> Result<(), Problem> {
    let text = serde_json::to_string(&Stored { version: 1, marker });
    let text = text.context("could not serialize the pooler's marker")?;
    write(&MARKER_ACCESS, state_dir.join(POOLER), move |path| private_file::write(path, &text))
        .await
}

pub async fn write_included(path: &Path, text: String) -> Result<(), Problem> {
    write(&INCLUDED_FILE_ACCESS, path.to_owned(), move |path| shared_file::write(path, &text)).await
}

async fn write(
    lock: &'static Mutex<()>,
    path: PathBuf,
    write: impl FnOnce(&Path) -> io::Result<()> + Send + 'static,
) -> Result<(), Problem> {
    let what = format!("could not write file \"{}\"", path.display());
    let written = tokio::time::timeout(TIMEOUT, blocking_serialized(lock, move || write(&path)));
    written.await.map_err(|_| problem!("{what}: the disk did not respond in time"))??.context(&what)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    /// Spec: POO-5.
    #[tokio::test]
    async fn marker_has_a_stable_format() {
        let dir = tempfile::tempdir().expect("a directory");
        assert_eq!(load_marker(dir.path()), Marker::default());
        let marker = Marker { paused: false, killed: vec!["app".into()] };
        save_marker(dir.path(), marker.clone()).await.expect("written");
        let file = dir.path().join(POOLER);
        let stored = r#"{"version":1,"paused":false,"killed":["app"]}"#;
        assert_eq!(fs::read_to_string(&file).expect("readable"), stored);
        assert_eq!(load_marker(dir.path()), marker);
        fs::write(&file, "{").expect("written");
        assert!(load_marker(dir.path()).paused);
    }

    /// An unreadable marker would also count as paused, so the test parses the file directly.
    #[test]
    fn marker_of_0_4_0_is_read() {
        let text = fs::read(crate::testing::golden("0.4.0/markers").join(POOLER));
        let stored: Stored = serde_json::from_slice(&text.expect("read")).expect("a valid marker");
        assert_eq!(stored.marker, Marker { paused: true, killed: Vec::new() });
    }

    #[tokio::test]
    async fn included_file_keeps_its_permissions() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("leader.ini");
        fs::write(&file, "").expect("written");
        fs::set_permissions(&file, fs::Permissions::from_mode(0o604)).expect("changed");
        write_included(&file, "text".into()).await.expect("written");
        assert_eq!(fs::metadata(&file).expect("exists").permissions().mode() & 0o777, 0o604);
        let error = write_included(&file.join("below"), String::new()).await.expect_err("a file");
        assert!(error.says("could not write file") && error.says("leader.ini/below"), "{error}");
    }
}
