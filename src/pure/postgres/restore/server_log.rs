//! Determines from the server log why the recovery of a restored backup has exited or paused.
//!
//! The server runs with `lc_messages=C` until recovery has ended, so its messages are in English.
use super::backup::Backup;
use crate::postgres::guc::recovery_target::Target;

/// Parts of fatal messages whose cause is the host or the configuration, not the restored data.
const HOST_FAULTS: [&str; 12] = [
    "No space left on device",
    "Disk quota exceeded",
    "Read-only file system",
    "Permission denied",
    "Too many open files",
    "Cannot allocate memory",
    "out of memory",
    "out of shared memory",
    // restore_command was not found or was killed.
    "could not restore file",
    "must specify",
    // The location of a tablespace that the WAL creates.
    "FATAL:  directory \"",
    // A library that provides a custom WAL resource manager is not loaded.
    "resource manager with ID",
];

const LAST_COMMIT: &str = "last completed transaction was at log time ";

fn fatal_lines(log: &[String]) -> impl Iterator<Item = &String> {
    log.iter().filter(|line| line.contains("FATAL:  ") || line.contains("PANIC:  "))
}

/// Returns true if the log of one server run shows that the backup or its WAL made recovery fail.
/// Any other exit leaves data from which recovery can continue.
pub fn blames_data(log: &[String]) -> bool {
    let has_failed = |line: &String| {
        // SIGKILL comes from outside, usually from the OOM killer.
        line.contains("startup process (PID ") && !line.contains("terminated by signal 9")
    };
    let is_host_fault = |line: &String| HOST_FAULTS.iter().any(|fault| line.contains(fault));
    log.iter().any(has_failed) && !fatal_lines(log).any(is_host_fault)
}

/// Returns the cause and remedy for a recovery that could not reach `target` from `backup`.
pub fn advice(log: &[String], backup: &Backup, target: Option<&Target>) -> Option<String> {
    let is_logged = |text: &str| fatal_lines(log).any(|line| line.contains(text));
    let checkpoint = backup.position();
    if is_logged("is not a child of this server's history") || is_logged("minimum recovery point") {
        return Some(format!(
            "the backup is on timeline {}, which the requested timeline left earlier; choose an \
             older backup or set recovery_target_timeline",
            backup.timeline
        ));
    }
    let target = target?;
    if is_logged("before consistent recovery point") {
        return Some(format!(
            "the backup, which has a checkpoint {checkpoint}, ended after {target}; choose an \
             older backup"
        ));
    }
    if !ended_before_target(log) {
        return None;
    }
    let last = log.iter().rev().find_map(|line| line.split_once(LAST_COMMIT));
    let last = last.map(|(_, time)| format!(" ({})", time.trim())).unwrap_or_default();
    let remedy = "omit the target to restore all commits, or check that the archive is complete";
    Some(match target.name.as_str() {
        "recovery_target_time" | "recovery_target_lsn" => {
            format!("{target} is after the last commit in the archive{last}; {remedy}")
        }
        _ => format!(
            "{target} is not between the backup's checkpoint {checkpoint} and the last commit in \
             the archive{last}; choose an older backup if the target is earlier, {remedy}"
        ),
    })
}

/// Returns true if recovery could not begin, because the WAL of the backup's checkpoint is missing.
pub fn lacks_first_wal(log: &[String]) -> bool {
    let causes = ["could not locate required checkpoint record", "could not find redo location"];
    fatal_lines(log).any(|line| causes.iter().any(|cause| line.contains(cause)))
}

/// Returns true if recovery has replayed all available WAL without reaching its target.
pub fn ended_before_target(log: &[String]) -> bool {
    fatal_lines(log).any(|line| line.contains("before configured recovery target was reached"))
}

/// The reason why replay is paused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pause {
    AtTarget,
    /// A session called `pg_wal_replay_pause()`.
    Requested,
}

/// Returns the reason for the latest pause, or `None` if `log` shows none.
pub fn latest_pause(log: &[String]) -> Option<Pause> {
    log.iter().rev().find_map(|line| match line.contains("pausing at the end of recovery") {
        true => Some(Pause::AtTarget),
        false => line.contains("recovery has paused").then_some(Pause::Requested),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const EXITED: &str = "LOG:  startup process (PID 7) exited with exit code 1";

    fn log(lines: &[&str]) -> Vec<String> {
        lines.iter().map(|line| format!("2026-12-06 10:00:00 UTC [7] {line}")).collect()
    }

    #[test]
    fn data_is_blamed_only_for_failure_of_startup_process() {
        let blames = |lines: &[&str]| blames_data(&log(lines));
        assert!(blames(&["FATAL:  could not locate required checkpoint record", EXITED]));
        assert!(!blames(&["FATAL:  could not create any TCP/IP sockets"]));
        assert!(!blames(&["LOG:  received immediate shutdown request"]));
        assert!(!blames(&["LOG:  startup process (PID 7) was terminated by signal 9: Killed"]));
        assert!(!blames(&["FATAL:  could not extend file: No space left on device", EXITED]));
        let not_installed = "FATAL:  could not restore file \"0\" from archive: command not found";
        assert!(!blames(&[not_installed, EXITED]));
    }

    #[test]
    fn backup_that_ended_after_target_is_explained() {
        let target = Target { name: "recovery_target_xid".into(), value: "7".into() };
        let advised = |line: &str| advice(&log(&[line]), &Backup::default(), Some(&target));
        let early = "FATAL:  requested recovery stop point is before consistent recovery point";
        let text = advised(early).expect("the message is known");
        assert!(text.contains("ended after recovery_target_xid `7`; choose an older"), "{text}");
        assert_eq!(advised("FATAL:  invalid page in block 3"), None);
    }

    #[test]
    fn target_after_last_commit_names_that_commit() {
        let target = Target { name: "recovery_target_time".into(), value: "2030-01-01".into() };
        let lines = log(&[
            "LOG:  last completed transaction was at log time 2026-12-06 09:00:00+00",
            "FATAL:  recovery ended before configured recovery target was reached",
        ]);
        let text = advice(&lines, &Backup::default(), Some(&target)).expect("the message is known");
        assert!(text.contains("archive (2026-12-06 09:00:00+00); omit the target"), "{text}");
    }

    #[test]
    fn latest_pause_decides_its_reason() {
        let (asked, target) = ("LOG:  recovery has paused", "LOG:  pausing at the end of recovery");
        assert_eq!(latest_pause(&log(&[asked])), Some(Pause::Requested));
        assert_eq!(latest_pause(&log(&[asked, target])), Some(Pause::AtTarget));
        assert_eq!(latest_pause(&[]), None);
    }
}
