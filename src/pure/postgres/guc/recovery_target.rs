//! Checks that recovery stopped at the configured recovery target.
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::postgres::wal::lsn::Lsn;
use crate::problem::{Problem, problem};

/// The parameters that specify a recovery target, in lookup order.
pub const PARAMETERS: [&str; 5] = [
    "recovery_target",
    "recovery_target_lsn",
    "recovery_target_name",
    "recovery_target_time",
    "recovery_target_xid",
];

/// A recovery target: one of [`PARAMETERS`] and its value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Target {
    pub name: String,
    pub value: String,
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} `{}`", self.name, self.value)
    }
}

/// Parses `recovery_target_xid` as PostgreSQL does, with `strtoull` in base 0. The upper 32 bits of
/// the result are the epoch, which PostgreSQL ignores.
pub(crate) fn transaction_id(value: &str) -> u64 {
    let value = value.trim_start().trim_start_matches('+');
    let (digits, radix) = match value.strip_prefix("0x").or(value.strip_prefix("0X")) {
        Some(digits) => (digits, 16),
        None => (value, if value.starts_with('0') { 8 } else { 10 }),
    };
    let end = digits.find(|c: char| !c.is_digit(radix)).unwrap_or(digits.len());
    u64::from_str_radix(&digits[..end], radix).unwrap_or_default()
}

/// The point at which a restored cluster's recovery ended.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoveryEnd {
    /// The cluster's current timeline.
    pub timeline: u32,
    /// The LSN at which the previous timeline ended.
    pub lsn: Lsn,
    /// Commit time of the last replayed transaction, or `None` if none was replayed.
    pub time: Option<String>,
    /// The configured target, such as `recovery_target_time = 2026-11-22 …`, or empty if unset.
    pub asked: String,
    /// The reason in the timeline history, such as `before 2026-11-22 …` or `at restore point "x"`.
    pub reached: String,
}

impl RecoveryEnd {
    /// Returns an error if recovery did not stop at the configured target.
    pub fn check_target_reached(&self) -> Result<(), Problem> {
        let Some((name, value)) = self.asked.split_once(" = ") else { return Ok(()) };
        if matches_target(name, value, &self.reached) {
            return Ok(());
        }
        let reached = if self.reached.is_empty() { "no target" } else { self.reached.as_str() };
        let at = self.time.as_ref().map_or(String::new(), |time| format!(", last commit {time}"));
        Err(problem!(
            "recovery stopped at {} on timeline {}{at} ({reached}), not at the requested {name} \
             `{value}`",
            self.lsn,
            self.timeline
        ))
    }
}

/// Returns true if the recorded reason matches the target. PostgreSQL writes the reason, so it
/// shows which target ended recovery, and where.
fn matches_target(name: &str, value: &str, reason: &str) -> bool {
    let side = reason.strip_prefix("before ").or(reason.strip_prefix("after "));
    match name {
        "recovery_target" => reason == "reached consistency",
        "recovery_target_name" => reason == format!("at restore point \"{value}\""),
        "recovery_target_xid" => {
            side == Some(&format!("transaction {}", transaction_id(value) as u32))
        }
        "recovery_target_lsn" => {
            let stop = side.and_then(|rest| rest.strip_prefix("LSN ")?.parse::<Lsn>().ok());
            stop.zip(value.parse::<Lsn>().ok()).is_some_and(|(stop, target)| stop >= target)
        }
        "recovery_target_time" => {
            side.is_some_and(|rest| rest.starts_with(|c: char| c.is_ascii_digit()))
        }
        _ => false,
    }
}

/// Returns the LSN and reason of the last timeline switch in a `0000000N.history` file.
pub fn last_switch(history: &str) -> Option<(Lsn, String)> {
    let is_row = |line: &&str| line.trim_start().starts_with(|c: char| c.is_ascii_digit());
    let line = history.lines().rev().find(is_row)?;
    let mut words = line.trim().splitn(3, ['\t', ' ']);
    let (_, at, reason) = (words.next()?, words.next()?, words.next().unwrap_or_default());
    Some((at.parse().ok()?, reason.trim().to_string()))
}

/// Returns the timelines that earlier point-in-time restores abandoned before `end`, oldest first.
/// Each comes with the time of the first commit that the restore excluded.
pub fn left_by_restores(history: &str, end: Lsn) -> Vec<(u32, String)> {
    let rows = history.lines().filter_map(|line| {
        let mut words = line.trim().splitn(3, ['\t', ' ']);
        let (timeline, at) = (words.next()?.parse().ok()?, words.next()?.parse::<Lsn>().ok()?);
        let since = words.next()?.trim().strip_prefix("before ")?;
        let is_time = since.starts_with(|c: char| c.is_ascii_digit());
        (is_time && at < end).then(|| (timeline, since.to_owned()))
    });
    rows.collect()
}

/// The progress of a recovery, as shown to operators.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoveryProgress {
    /// The last replayed LSN, or zero while the server does not respond.
    pub lsn: Lsn,
    /// Commit time of the last replayed transaction, or `None` while the server does not respond.
    pub time: Option<String>,
    /// Startup process title, such as `recovering 000000010000000000000003`; empty if unknown.
    pub doing: String,
    /// Whether replay is paused.
    pub paused: bool,
    /// The action that the operator should take if recovery is waiting for one; otherwise empty.
    pub hint: String,
}

impl RecoveryProgress {
    /// Formats the progress as a phrase for a status message.
    pub fn text(&self) -> String {
        let mut text = String::from("recovery");
        if !self.doing.is_empty() {
            text = format!("{text}: {}", self.doing);
        }
        if self.lsn > Lsn(0) {
            text.push_str(&format!(", at {}", self.lsn));
        }
        if let Some(time) = &self.time {
            text.push_str(&format!(", last commit {time}"));
        }
        if !self.hint.is_empty() {
            text.push_str(&format!("; {}", self.hint));
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn end(asked: &str, reached: &str) -> RecoveryEnd {
        RecoveryEnd {
            timeline: 2,
            asked: asked.into(),
            reached: reached.into(),
            ..Default::default()
        }
    }

    /// Spec: B-26, EX-25.
    #[test]
    fn each_target_matches_only_its_own_reason() {
        let reasons = [
            ("recovery_target = immediate", "reached consistency"),
            ("recovery_target_name = here", "at restore point \"here\""),
            ("recovery_target_xid = 733", "after transaction 733"),
            ("recovery_target_lsn = 0/3000000", "before LSN 0/3000000"),
            ("recovery_target_time = 2026-11-22", "before 2026-11-22 10:00:00.1+00"),
        ];
        for (asked, _) in reasons {
            for (other, reached) in reasons {
                assert_eq!(
                    end(asked, reached).check_target_reached().is_ok(),
                    asked == other,
                    "{asked}: {reached}"
                );
            }
            let missed = end(asked, "no recovery target specified")
                .check_target_reached()
                .expect_err("missed");
            assert!(missed.says("not at the requested"), "{missed}");
        }
        assert_eq!(end("", "no recovery target specified").check_target_reached(), Ok(()));
        assert!(
            end("recovery_target_name = here", "at restore point \"there\"")
                .check_target_reached()
                .is_err()
        );
        assert!(
            end("recovery_target_xid = 733", "after transaction 7331")
                .check_target_reached()
                .is_err()
        );
    }

    #[test]
    fn values_are_compared_as_postgres_reads_them() {
        let is_reached = |asked, reached| end(asked, reached).check_target_reached().is_ok();
        for xid in ["4294968021", "0x2D5", "01325", " 725 "] {
            let asked = format!("recovery_target_xid = {xid}");
            assert_eq!(end(&asked, "before transaction 725").check_target_reached(), Ok(()));
        }
        assert!(is_reached("recovery_target_name = a = b ", "at restore point \"a = b \""));
        assert!(is_reached("recovery_target_lsn = 00/0a000000", "after LSN 0/A000028"));
        assert!(!is_reached("recovery_target_lsn = 0/A000000", "after LSN 0/9000028"));
    }

    #[test]
    fn last_switch_returns_lsn_and_reason() {
        let text = "1\t0/3000148\tno recovery target specified\n\n\
            2\t0/5000A8\tbefore 2026-11-22 10:00:00.123+00\n\n";
        let found = last_switch(text).expect("a switch");
        assert_eq!(found, (Lsn(0x50_00A8), "before 2026-11-22 10:00:00.123+00".into()));
        assert_eq!(last_switch("# nothing\n"), None);
    }

    #[test]
    fn earlier_restore_is_found_in_history() {
        let text = "1\t0/3002108\tbefore 2026-11-22 10:00:01+00\n\n2\t0/4000000\tbefore transaction 9\n\
            3\t0/5000000\tno recovery target specified\n4\t0/6000000\tbefore 2026-11-22 12:00:00+00\n";
        let found = left_by_restores(text, Lsn(0x600_0000));
        assert_eq!(
            found,
            [(1, String::from("2026-11-22 10:00:01+00"))],
            "the last switch belongs to this restore"
        );
        assert_eq!(
            left_by_restores(text, Lsn(0x300_2108)),
            [],
            "recovery ended before that switch"
        );
    }

    /// Recovery can take hours and can wait for a file that never arrives.
    #[test]
    fn progress_text_includes_only_known_fields() {
        assert_eq!(RecoveryProgress::default().text(), "recovery");
        let progress = RecoveryProgress {
            lsn: Lsn(0x300_0028),
            time: Some("2026-11-22 10:00:00+00".into()),
            doing: "waiting for 000000010000000000000003".into(),
            paused: false,
            hint: "is it in the archive?".into(),
        };
        let wanted = "recovery: waiting for 000000010000000000000003, at 0/3000028, last commit \
                      2026-11-22 10:00:00+00; is it in the archive?";
        assert_eq!(progress.text(), wanted);
    }
}
