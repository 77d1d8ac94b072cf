//! Checks for `doctor` that the file systems of this node can create further files.
use std::collections::BTreeSet;

use crate::os::fs::Files;
use crate::postgres::Server;
use surus_pure::config::Config;
use surus_pure::doctor::{Finding, disk};

/// Returns at most one finding for each file system. The check of the free bytes reports a
/// directory that is inaccessible. This call blocks.
pub(super) fn findings(config: &Config, server: Option<&Server>) -> Vec<Finding> {
    let files = Files::of(server.and_then(|server| server.run_as.as_ref()));
    let mut dirs = Vec::new();
    if let Some(Server { data_dir, .. }) = server {
        dirs.extend([data_dir.clone(), data_dir.join("pg_wal")]);
        dirs.extend(files.entries(&data_dir.join("pg_tblspc")).unwrap_or_default());
    }
    dirs.push(config.raft.data_dir.clone());
    let mut devices = BTreeSet::new();
    let found = dirs.iter().filter_map(|dir| {
        let space = files.disk_space(dir).ok()?;
        let finding = disk::few_inodes(dir, space.free_inodes, space.inodes);
        finding.filter(|_| devices.insert(space.device))
    });
    found.collect()
}
