//! Findings about free disk space.
use std::path::{Path, PathBuf};

use super::{Disk, Finding, critical, warning};
use crate::api::snapshot::Snapshot;
use crate::cluster::facts::Facts;
use crate::config::Config;

/// The names in [`Disk::holds`].
pub const DATA: &str = "its data";
pub const WAL: &str = "pg_wal";
pub const RAFT: &str = "raft.data_dir";

/// The free disk percentage that triggers a warning. Below the second threshold, the disk is full.
const FREE_PERCENT_WARNING: u64 = 10;
const FREE_PERCENT_CRITICAL: u64 = 2;
/// The disk of pg_wal is also full if it has no space for two WAL segments of the default size.
const WAL_BYTES_MIN: u64 = 32 << 20;
/// A file system that is low on inodes is full if it has fewer than these. A table needs a few.
const INODES_MIN: u64 = 100;
/// A disk is reported if it is predicted to fill up within this many minutes.
const MINUTES_TO_FULL_MIN: u64 = 60;
/// Marks the entry of [`Facts::remarks`] that reports a full disk. Members of other versions
/// recognize the entry by this tag, so it must not change.
const FULL_TAG: &str = "disk full: ";

const REMEDY: &str = "enlarge the file system (`df -h DIRECTORY` names it) or free space on it, but \
                      never by deleting files in pg_wal";

impl Disk {
    fn percent_free(&self) -> u64 {
        self.free.saturating_mul(100).checked_div(self.size).unwrap_or(100)
    }

    fn is_full(&self) -> bool {
        let lacks_wal_space = self.holds.contains(&WAL) && self.free < WAL_BYTES_MIN;
        self.percent_free() < FREE_PERCENT_CRITICAL || self.size > 0 && lacks_wal_space
    }

    /// Returns the first of the node's directories on this file system.
    fn directory(&self, config: &Config) -> PathBuf {
        match (self.holds.first().copied(), &config.postgresql) {
            (Some(DATA), Some(own)) => own.data_dir.clone(),
            (Some(WAL), Some(own)) => own.data_dir.join(WAL),
            _ => config.raft.data_dir.clone(),
        }
    }

    fn describe(&self, config: &Config) -> String {
        format!(
            "the file system of {} has {} MB ({} %) free for {}",
            self.directory(config).display(),
            self.free >> 20,
            self.percent_free(),
            self.holds.join(" and ")
        )
    }
}

fn describe_all<'a>(config: &Config, disks: impl Iterator<Item = &'a Disk>) -> Option<String> {
    let texts: Vec<String> = disks.map(|disk| disk.describe(config)).collect();
    (!texts.is_empty()).then(|| texts.join("; "))
}

/// Returns the notice that a node adds to its reports while one of its disks is full. A daemon
/// exits when it cannot write to raft.data_dir, and the notice then remains as the cause.
pub fn full_notice(config: &Config, disks: &[Disk]) -> Option<String> {
    let full = describe_all(config, disks.iter().filter(|disk| disk.is_full()))?;
    Some(format!("{FULL_TAG}{full}"))
}

/// Returns the finding for an unresponsive member whose last report named a full disk.
pub(super) fn last_reported(facts: &Facts) -> Option<Finding> {
    if let Some(reason) = &facts.exit_reason {
        let remedy = "free or repair the disk of raft.data_dir (`df -h`, and `df -i` for inodes); \
                      then start the member's daemon";
        return Some(critical(
            "raft_disk",
            format!("the daemon exited because it {reason}"),
            remedy,
        ));
    }
    let notice = facts.remarks.iter().find(|remark| remark.starts_with(FULL_TAG))?;
    let text = format!("{notice}, according to the member's last report");
    Some(critical("disk_space", text, format!("{REMEDY}; then start the member's daemon")))
}

/// Returns the findings about the disks of the witnesses, which `surus doctor` does not query.
pub(super) fn of_witnesses(snapshot: &Snapshot) -> Vec<Finding> {
    let witnesses = snapshot.view.cluster.members.iter().filter(|(_, member)| member.witness);
    let found = witnesses.filter_map(|(id, member)| {
        let facts = &snapshot.view.facts.get(id).filter(|_| *id != snapshot.view.own_id)?.facts;
        let finding = match snapshot.is_responsive(*id) {
            true => full(facts.remarks.iter().find(|it| it.starts_with(FULL_TAG))?.clone()),
            false => last_reported(facts)?,
        };
        Some(finding.of(&member.name))
    });
    found.collect()
}

/// Adds to the last report of a daemon that it exits because it could not use its Raft disk.
pub fn report_exit(facts: &mut Facts, reason: String) {
    facts.remarks.push(format!("the daemon exits because it {reason}"));
    facts.exit_reason = Some(reason);
}

pub(super) fn findings(config: &Config, disks: &[Disk]) -> Vec<Finding> {
    match full_notice(config, disks) {
        Some(notice) => vec![full(notice)],
        None => low(config, disks).into_iter().chain(fill_rate(disks)).collect(),
    }
}

/// Returns the finding for a [`full_notice`].
pub fn full(notice: String) -> Finding {
    critical("disk_space", notice, REMEDY)
}

/// Reports the file system of `dir` if few of its inodes are free. A `total` of 0 means that the
/// number is not limited, as on btrfs.
pub fn few_inodes(dir: &Path, free: u64, total: u64) -> Option<Finding> {
    let percent = free.saturating_mul(100).checked_div(total)?;
    let text = format!(
        "the file system of {} has {free} inodes ({percent} %) free, and cannot create more files \
         than that",
        dir.display()
    );
    let remedy = "find the directory with many files (`df -i`, `du --inodes`), and delete files or \
                  enlarge the file system; never delete files in pg_wal";
    (percent < FREE_PERCENT_WARNING).then(|| match free < INODES_MIN {
        true => critical("disk_inodes", text, remedy),
        false => warning("disk_inodes", text, remedy),
    })
}

fn low(config: &Config, disks: &[Disk]) -> Option<Finding> {
    let low = disks.iter().filter(|disk| disk.percent_free() < FREE_PERCENT_WARNING);
    let text = format!("free disk space is low: {}", describe_all(config, low)?);
    Some(warning("disk_space", text, REMEDY))
}

/// Reports disks that will fill up soon at the typical rate of the last ten minutes.
fn fill_rate(disks: &[Disk]) -> Option<Finding> {
    let messages = disks.iter().filter_map(|disk| {
        let minutes =
            disk.free.checked_div(disk.fills).filter(|minutes| *minutes < MINUTES_TO_FULL_MIN)?;
        Some(format!("for {} in {minutes} minutes", disk.holds.join(" and ")))
    });
    let messages: Vec<String> = messages.collect();
    let text = format!(
        "at the rate of the last ten minutes, disk space will run out {}",
        messages.join(", ")
    );
    let remedy = "find out what is growing (`du`, log files, or a slot or failing archive that \
                  retains WAL) and enlarge the disk; never delete files in pg_wal";
    (!messages.is_empty()).then(|| warning("disk_fills", text, remedy))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn exit_reason_is_sent_and_expires() {
        let mut facts = Facts::default();
        report_exit(&mut facts, "could not write".into());
        let mut sent = json!(facts);
        assert_eq!((&sent["exit_reason"], &sent["tags"]), (&json!("could not write"), &json!({})));
        assert_eq!(facts.expired(), Facts::default());
        sent["of_a_later_version"] = json!([1]);
        assert_eq!(serde_json::from_value::<Facts>(sent).expect("readable"), facts);
    }

    #[test]
    fn inodes_are_reported_if_they_are_limited_and_few() {
        use crate::doctor::Severity::{Critical, Warning};
        let severity =
            |(free, total)| few_inodes(Path::new("/d"), free, total).map(|it| it.severity);
        let disks = [(0, 4000), (399, 4000), (400, 4000), (0, 0)];
        assert_eq!(disks.map(severity), [Some(Critical), Some(Warning), None, None]);
    }
}
