//! Puts causes before their consequences, and omits findings that a more precise one explains.
use super::{Finding, Severity};

/// The findings that come first among those of equal severity, in this order.
const CAUSES: [&str; 16] = [
    "diverged",
    "disk_space",
    "disk_inodes",
    "raft_disk",
    "raft_unreachable",
    "wraparound",
    "unusable_role",
    "damaged_pages",
    "slot_not_created",
    "unusable_programs",
    "port_taken_at_boot",
    "start_failed",
    "retrying",
    "missing_command",
    "crashed",
    "commits_wait",
];
/// The findings that explain why a check of the same member could not be run.
const PREVENT_CHECKS: [&str; 12] = [
    "building",
    "copy_fails",
    "crashed",
    "disk_hangs",
    "no_answer",
    "not_running",
    "postmaster_hangs",
    "primary_down",
    "retrying",
    "start_failed",
    "suspended",
    "unusable_programs",
];
/// The other reasons for which a member is out of service.
const OUT_OF_SERVICE: [&str; 6] =
    ["broken_data", "build_stalled", "cannot_stream", "leader_stopped", "silent", "wal_removed"];
/// The findings that explain a failed start better than its general remedy does.
const PREVENT_START: [&str; 2] = ["unusable_programs", "port_taken_at_boot"];
/// A finding, and the findings about the same member that it replaces.
const REPLACES: [(&str, &[&str]); 23] = [
    ("start_failed", &["crashed", "not_running", "no_wal", "not_listening", "no_answer"]),
    ("start_failed", &["missing_library", "invalid_settings", "pending_restart"]),
    ("crashed", &["not_running", "not_listening", "no_answer"]),
    ("retrying", &["not_running"]),
    ("broken_data", &["not_running"]),
    ("no_answer", &["not_running"]),
    ("suspended", &["not_running", "primary_down", "not_a_replica"]),
    ("cannot_stream", &["no_wal"]),
    ("wal_removed", &["no_wal"]),
    ("diverged", &["wal_removed"]),
    ("archive_fails", &["archive_stalled"]),
    ("no_archive_command", &["archive_stalled"]),
    ("remote", &["no_wal"]),
    ("build_stalled", &["building"]),
    ("invalid_config", &["reload_failed"]),
    ("refused_settings", &["reload_failed"]),
    ("unchecked_settings", &["reload_failed"]),
    ("reload_failed", &["reload_pending"]),
    ("unusable_programs", &["missing_programs", "cannot_reconnect"]),
    ("unusable_files", &["lost_and_found"]),
    ("silent", &["unasked"]),
    ("raft_disk", &["silent", "unasked", "raft_unreachable"]),
    ("raft_unreachable", &["silent"]),
];

/// Returns the findings in the order in which an operator should read them.
pub fn arrange(all: &[Finding]) -> Vec<Finding> {
    let mut found: Vec<Finding> = all.iter().filter_map(|one| in_context(one, all)).collect();
    let commits_are_blocked =
        all.iter().any(|it| it.id == "no_synchronous" && it.severity == Severity::Critical);
    let rank = |one: &Finding| {
        let is_cause = PREVENT_CHECKS.iter().chain(&OUT_OF_SERVICE).any(|id| *id == one.id);
        let place = CAUSES.iter().position(|id| *id == one.id).unwrap_or(CAUSES.len());
        // A present outage is more urgent than a failover that would not be possible.
        let can_wait = commits_are_blocked && one.id == "no_successor";
        // The commits that a failover lost must be saved before the old primary is started.
        (one.severity, place, one.id != "failover", !is_cause, can_wait)
    };
    found.sort_by(|a, b| (rank(a), a).cmp(&(rank(b), b)));
    join_unchecked(found)
}

/// Reports all checks of a member that could not be run in one finding.
fn join_unchecked(found: Vec<Finding>) -> Vec<Finding> {
    let is_unchecked = |one: &Finding| ["host_unseen", "unchecked"].contains(&one.id.as_str());
    let mut joined: Vec<Finding> = Vec::new();
    for one in found {
        match joined.iter_mut().find(|it| it.member == one.member && is_unchecked(it)) {
            Some(first) if is_unchecked(&one) => {
                *first =
                    Finding { sentence: format!("{}; {}", first.sentence, one.sentence), ..one };
            }
            _ => joined.push(one),
        }
    }
    joined
}

fn in_context(finding: &Finding, all: &[Finding]) -> Option<Finding> {
    let same_member = || all.iter().filter(|other| other.member == finding.member);
    let id = finding.id.as_str();
    let is_replaced = REPLACES.iter().any(|(cause, replaced)| {
        replaced.contains(&id) && same_member().any(|other| other.id == *cause)
    });
    let is_disk_full = same_member().any(|other| {
        ["disk_space", "disk_inodes"].contains(&other.id.as_str())
            && other.severity == Severity::Critical
    });
    let has_any = |ids: &[&str]| same_member().any(|other| ids.contains(&other.id.as_str()));
    match id {
        _ if is_replaced => None,
        "unchecked" if has_any(&PREVENT_CHECKS) => None,
        // These repeat the remedy of a replica, which is not to be started if it is running.
        "no_successor" | "no_synchronous" if all.iter().any(|it| it.id == "raft_unreachable") => {
            let mut isolated = all.iter().filter(|it| it.id == "raft_unreachable");
            let remedy = isolated.find_map(|cause| {
                let silent =
                    all.iter().find(|it| it.id == "silent" && it.member == cause.member)?;
                Some(format!("{}{}", finding.remedy.strip_suffix(&silent.remedy)?, cause.remedy))
            });
            Some(Finding { remedy: remedy.unwrap_or(finding.remedy.clone()), ..finding.clone() })
        }
        // The cause must precede the lost vote, but not the warning about lost commits.
        "raft_unreachable" if all.iter().all(|it| it.id != "failover") => {
            let effects = all.iter().filter(|it| ["voters", "no_quorum"].contains(&it.id.as_str()));
            let severity = effects.map(|it| it.severity).fold(finding.severity, Severity::min);
            Some(Finding { severity, ..finding.clone() })
        }
        "disk_hangs" if is_disk_full => None,
        "start_failed" | "crashed" | "retrying" | "copy_fails" if is_disk_full => {
            let remedy = "free disk space on this member; Surus then retries automatically".into();
            Some(Finding { remedy, ..finding.clone() })
        }
        "start_failed" if has_any(&PREVENT_START) => {
            let remedy =
                "fix the other findings of this member; the start is retried automatically";
            Some(Finding { remedy: remedy.into(), ..finding.clone() })
        }
        _ => Some(finding.clone()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::{critical, warning};

    #[test]
    fn blocked_commits_precede_missing_successor() {
        let [quorum, successor, blocked] = ["no_quorum", "no_successor", "no_synchronous"]
            .map(|id| critical(id, "text", "remedy"));
        let all = [successor.clone(), blocked.clone(), quorum.clone()];
        assert_eq!(arrange(&all), [quorum, blocked, successor]);
    }

    /// The list of pending settings dates from the last running server, and a restart cannot help.
    #[test]
    fn failed_start_replaces_pending_restart_of_same_member() {
        let about = |id, member| warning(id, "text", "remedy").of(member);
        let (failed, other) = (about("start_failed", "a"), about("pending_restart", "b"));
        let all = [about("pending_restart", "a"), other.clone(), failed.clone()];
        assert_eq!(arrange(&all), [failed, other]);
    }
}
