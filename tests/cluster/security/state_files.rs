//! Checks the permissions of the files that `src/host/state_files.rs` names.
//!
//! A file is private unless it is listed here, so a new file is covered without an edit.
use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use crate::harness::cluster::{Cluster, Spec};

const SOURCE: &str = include_str!("../../../src/host/state_files.rs");
/// The directory that PostgreSQL's OS user and a backup job must be able to enter.
const SERVER: &str = "postgresql";

/// Returns the names, prefixes and suffixes that the constants in [`SOURCE`] define.
fn listed_names() -> Vec<&'static str> {
    let constants = SOURCE.lines().filter(|line| line.starts_with("pub"));
    constants.filter_map(|line| line.split('"').nth(1)).collect()
}

/// Returns the entries of `dir` whose names begin or end with `name`, such as rotated logs.
fn entries_named(dir: &Path, name: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).expect("the directory exists").flatten();
    let matching = entries.filter(|entry| {
        let found = entry.file_name().to_string_lossy().into_owned();
        found.starts_with(name) || found.ends_with(name)
    });
    matching.map(|entry| entry.path()).collect()
}

#[test]
fn state_files_are_private_regardless_of_umask() {
    let Some(mut cluster) = Cluster::plan(Spec { nodes: 2, ..Spec::steady() }) else { return };
    for k in cluster.numbers() {
        let without_umask = ["sh", "-c", "umask 0 && exec \"$@\"", "sh"];
        cluster.nodes[k].prefix.extend(without_umask.map(String::from));
        cluster.start(k);
    }
    let first = cluster.wait_settled(90);
    let (code, output) = cluster.ctl(first, &["switchover", "e2e", "--force"]);
    assert_eq!(code, 0, "{output}");
    let leader = cluster.wait_settled(90);
    let name = &cluster.nodes[leader].name;
    let schedule = ["restart", "e2e", name, "--scheduled", "2230-01-01T00:00:00Z", "--force"];
    let (code, output) = cluster.ctl(leader, &schedule);
    assert_eq!(code, 0, "{output}");

    let (mut checked, mut exposed) = (BTreeSet::new(), Vec::new());
    for dir in cluster.nodes.iter().flat_map(|node| [node.state(), node.state().join(SERVER)]) {
        for name in listed_names() {
            for path in entries_named(&dir, name).iter().filter(|path| !path.ends_with(SERVER)) {
                // A temporary file may have been renamed in the meantime.
                let Ok(metadata) = fs::symlink_metadata(path) else { continue };
                checked.insert(name);
                if metadata.mode() & 0o077 != 0 {
                    exposed.push(format!("{} has mode {:o}", path.display(), metadata.mode()));
                }
            }
        }
    }
    assert!(exposed.is_empty(), "{exposed:#?}");
    for name in ["log", "journal", "rest.pem", "restart.json", "tried-methods.json", "copy"] {
        assert!(checked.contains(name), "{name} was not created; found {checked:?}");
    }
}
