//! Checks the headers, sizes and names of files.
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::process::Command;

use super::prerequisite::require;
use super::{assert_none, entries, read, root, rust_files};

const FILE_LINES_MAX: usize = 600;
const DIRECTORY_FILES_MAX: usize = 25;

#[test]
fn source_files_have_module_comment() {
    // A file of unit tests is described by its parent module.
    let is_exempt = |path: &str| path.starts_with("src/") && path.ends_with("/tests.rs");
    let mut files = rust_files();
    files.retain(|path| !is_exempt(path) && !read(path).starts_with("//!"));
    assert_none(files.iter().map(|path| format!("{path}: add a `//!` comment at the top")));
}

#[test]
fn source_files_stay_within_line_limit() {
    let mut files = rust_files();
    files.retain(|path| read(path).lines().count() > FILE_LINES_MAX);
    assert_none(files.iter().map(|path| format!("{path}: over {FILE_LINES_MAX} lines; split it")));
}

#[test]
fn directories_stay_within_file_limit() {
    let files = rust_files();
    let mut counts = BTreeMap::<&str, usize>::new();
    for (directory, _) in files.iter().filter_map(|path| path.rsplit_once('/')) {
        *counts.entry(directory).or_default() += 1;
    }
    counts.retain(|_, count| *count > DIRECTORY_FILES_MAX);
    assert!(counts.is_empty(), "over {DIRECTORY_FILES_MAX} files; group by topic: {counts:?}");
}

/// Returns the names of the files directly in `directory` that end in `suffix`, without the suffix.
/// Files of unit tests are omitted.
fn stems(directory: &str, suffix: &str) -> BTreeSet<String> {
    let paths = entries(directory);
    let stems = paths.iter().filter_map(|path| path[directory.len() + 1..].strip_suffix(suffix));
    stems.filter(|stem| *stem != "mod" && !stem.ends_with("tests")).map(String::from).collect()
}

/// A developer who changes an operation finds its simulation under the same name.
#[test]
fn host_and_simulator_have_same_operation_files() {
    assert_eq!(stems("src/host/operations", ".rs"), stems("src/sim/operations", ".rs"));
}

#[test]
fn charts_and_flows_have_same_names() {
    let mut flows = stems("src/pure/flow", ".rs");
    flows.remove("any");
    assert_eq!(stems("statecharts", ".json"), flows);
}

/// Returns true if `text` has an absolute path that exists only on a developer's machine.
fn has_local_path(text: &str) -> bool {
    let continues_path = |c: char| c.is_alphanumeric() || "._-/}*".contains(c);
    ["work", "root"].iter().any(|name| {
        text.match_indices(&format!("/{name}/"))
            .any(|(at, _)| !text[..at].ends_with(continues_path))
    })
}

#[test]
fn tracked_files_contain_no_local_paths() {
    assert!(
        has_local_path(concat!("see /", "work/notes"))
            && !has_local_path(concat!("home/", "work/notes"))
    );
    let listing = Command::new("git").arg("ls-files").current_dir(root()).output();
    let listing = listing.ok().filter(|listing| listing.status.success());
    let Some(listing) = require("git", listing.ok_or("this is not a git checkout")) else { return };
    assert_none(String::from_utf8_lossy(&listing.stdout).lines().filter_map(|path| {
        let bytes = fs::read(root().join(path)).ok()?;
        has_local_path(&String::from_utf8_lossy(&bytes))
            .then(|| format!("{path}: contains a path of a developer's machine"))
    }));
}
