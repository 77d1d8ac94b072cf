//! Runs initdb once for all tests of a binary, because copying its result is ten times faster.
use std::cell::Cell;
use std::fs::{self, File};
use std::path::Path;

use crate::disk::{run, text};

thread_local! {
    /// Whether the current test has used the template. All copies have the same system identifier,
    /// so a test's further clusters come from initdb.
    static IS_USED: Cell<bool> = const { Cell::new(false) };
}

/// Fills `data_dir` with a new database cluster: a copy of the template in the target directory if
/// that is up to date, and otherwise the result of `initdb`. All callers in a test binary must run
/// initdb with the same options.
pub async fn copy_or_create(bin_dir: &Path, data_dir: &Path, initdb: impl Future<Output = ()>) {
    if IS_USED.replace(true) {
        return initdb.await;
    }
    let name = concat!("initdb-", env!("CARGO_CRATE_NAME"));
    let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    fs::create_dir_all(&dir).expect("create the template directory");
    let lock = File::open(&dir).expect("open the template directory");
    lock.lock().expect("lock the template directory");
    let (stamp_file, template) = (dir.join("stamp"), dir.join("data"));
    let stamp = stamp(bin_dir);
    if fs::read_to_string(&stamp_file).is_ok_and(|found| found == stamp) {
        return copy(&template, data_dir);
    }
    run("rm", &["-rf", text(&stamp_file), text(&template)]).expect("remove the outdated template");
    initdb.await;
    copy(data_dir, &template);
    fs::write(stamp_file, stamp).expect("write the stamp");
}

/// Identifies the test binary, the PostgreSQL installation and the OS user.
fn stamp(bin_dir: &Path) -> String {
    let modified = |path: &Path| fs::metadata(path).and_then(|file| file.modified()).ok();
    let built = [Path::new("/proc/self/exe"), &bin_dir.join("initdb")].map(modified);
    format!("{built:?} {bin_dir:?} {:?}", rustix::process::geteuid())
}

fn copy(from: &Path, to: &Path) {
    run("cp", &["-aT", text(from), text(to)]).expect("copy the cluster");
}
