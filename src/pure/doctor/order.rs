//! Puts causes before their consequences, and omits findings that a more precise one explains.
use super::{Finding, Severity};

/// The findings that come first among those of equal severity, in this order.
const CAUSES: [&str; 5] = ["disk_space", "raft_disk", "start_failed", "retrying", "crashed"];
/// A finding, and the findings about the same member that it replaces.
const REPLACES: [(&str, &[&str]); 12] = [
    ("start_failed", &["crashed", "not_running", "no_wal", "not_listening", "no_answer"]),
    ("start_failed", &["missing_library", "invalid_settings", "pending_restart"]),
    ("crashed", &["not_running", "not_listening", "no_answer"]),
    ("retrying", &["not_running"]),
    ("broken_data", &["not_running"]),
    ("no_answer", &["not_running"]),
    ("cannot_stream", &["no_wal"]),
    ("wal_removed", &["no_wal"]),
    ("remote", &["no_wal"]),
    ("build_stalled", &["building"]),
    ("silent", &["unasked"]),
    ("raft_disk", &["silent", "unasked"]),
];

/// Returns the findings in the order in which an operator should read them.
pub fn arrange(all: &[Finding]) -> Vec<Finding> {
    let mut found: Vec<Finding> = all.iter().filter_map(|one| in_context(one, all)).collect();
    let rank = |one: &Finding| {
        (one.severity, CAUSES.iter().position(|id| *id == one.id).unwrap_or(CAUSES.len()))
    };
    found.sort_by(|a, b| (rank(a), a).cmp(&(rank(b), b)));
    found
}

fn in_context(finding: &Finding, all: &[Finding]) -> Option<Finding> {
    let same_member = || all.iter().filter(|other| other.member == finding.member);
    let id = finding.id.as_str();
    let is_replaced = REPLACES.iter().any(|(cause, replaced)| {
        replaced.contains(&id) && same_member().any(|other| other.id == *cause)
    });
    let is_disk_full =
        same_member().any(|other| other.id == "disk_space" && other.severity == Severity::Critical);
    match id {
        _ if is_replaced => None,
        "disk_hangs" if is_disk_full => None,
        "start_failed" | "crashed" | "retrying" | "copy_fails" if is_disk_full => {
            let remedy = "free disk space on this member; Surus then retries automatically".into();
            Some(Finding { remedy, ..finding.clone() })
        }
        _ => Some(finding.clone()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::warning;

    /// The list of pending settings dates from the last running server, and a restart cannot help.
    #[test]
    fn failed_start_replaces_pending_restart_of_same_member() {
        let about = |id, member| warning(id, "text", "remedy").of(member);
        let (failed, other) = (about("start_failed", "a"), about("pending_restart", "b"));
        let all = [about("pending_restart", "a"), other.clone(), failed.clone()];
        assert_eq!(arrange(&all), [failed, other]);
    }
}
