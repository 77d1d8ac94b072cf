//! Detects a backup that is newer than the recovery target.
//!
//! PostgreSQL stops at the first record after the target. It does not notice that the backup
//! already contains later changes.
use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::Offset;
use serde::{Deserialize, Serialize};

use crate::postgres::format::controldata::Control;
use crate::postgres::guc::recovery_target::{Target, transaction_id};
use crate::postgres::wal::lsn::Lsn;
use crate::problem::{Problem, problem};

/// The latest checkpoint in a backup. Recovery cannot stop before it.
///
/// The values come from the control file. `START TIME` in `backup_label` is not usable: its time
/// zone abbreviation is ambiguous, a delayed standby writes a time that its data has not reached,
/// and a file system snapshot has no label.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backup {
    /// The timeline of the checkpoint.
    pub timeline: u32,
    /// The LSN at which recovery from the checkpoint starts.
    pub redo: Lsn,
    /// The LSN of the checkpoint record.
    pub checkpoint: Lsn,
    /// The start of the checkpoint by the primary's clock, rounded down to a second.
    pub time: Option<Timestamp>,
    /// The oldest transaction that was still running, with its epoch. A shutdown records none.
    pub oldest_running: Option<u64>,
    pub wal_segment_bytes: u64,
}

impl Backup {
    /// Combines `control` with further fields of `text`, the output of pg_controldata in UTC.
    pub fn new(control: &Control, text: &str) -> Backup {
        let field = |name: &str| {
            text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':')).map(str::trim)
        };
        let time = field("Time of latest checkpoint").and_then(|text| {
            let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
            Offset::UTC.to_timestamp(DateTime::strptime("%a %b %d %H:%M:%S %Y", text).ok()?).ok()
        });
        let oldest_running = || {
            let (epoch, next) = field("Latest checkpoint's NextXID")?.split_once(':')?;
            let (epoch, next) = (epoch.parse::<u32>().ok()?, next.parse::<u32>().ok()?);
            let oldest = field("Latest checkpoint's oldestActiveXID")?.parse::<u32>().ok();
            let age = next.wrapping_sub(oldest.filter(|oldest| *oldest != 0)?);
            ((u64::from(epoch) << 32) + u64::from(next)).checked_sub(age.into())
        };
        Backup {
            timeline: control.timeline,
            redo: control.redo,
            // pgBackRest replaces the checkpoint's LSN with 0/DEAD.
            checkpoint: control.checkpoint.max(control.redo),
            time,
            oldest_running: oldest_running(),
            wal_segment_bytes: control.wal_segment_bytes,
        }
    }

    /// Returns an error if the backup is known to be newer than `target`. A time is compared only
    /// if it is in ISO format with a UTC offset. Only PostgreSQL can interpret other times, which
    /// are then passed to [`Backup::check_time`].
    pub fn check(&self, target: &Target) -> Result<(), Problem> {
        let value = target.value.as_str();
        let newer = match target.name.as_str() {
            "recovery_target_time" => {
                return absolute_time(value).map_or(Ok(()), |time| self.check_time(target, time));
            }
            "recovery_target_lsn" if value.parse().is_ok_and(|lsn: Lsn| lsn < self.checkpoint) => {
                format!("at {}", self.checkpoint)
            }
            "recovery_target_xid" => match self.oldest_running {
                Some(oldest) if precedes(transaction_id(value), oldest) => {
                    format!("at which all transactions before {oldest} had ended")
                }
                _ => return Ok(()),
            },
            _ => return Ok(()),
        };
        Err(too_new(target, &newer))
    }

    /// Returns an error if the backup is newer than `time`, which is the value of `target`.
    pub fn check_time(&self, target: &Target, time: Timestamp) -> Result<(), Problem> {
        match self.time {
            Some(own) if time < own => Err(too_new(target, &self.position())),
            _ => Ok(()),
        }
    }

    /// Formats the position of the checkpoint as a phrase that follows "checkpoint".
    pub(super) fn position(&self) -> String {
        match self.time {
            Some(time) => format!("from {}+00", time.strftime("%Y-%m-%d %H:%M:%S")),
            None => format!("at {}", self.checkpoint),
        }
    }
}

fn too_new(target: &Target, checkpoint: &str) -> Problem {
    problem!(
        "the backup is newer than {target}, because it contains a checkpoint {checkpoint}; choose \
         an older backup"
    )
}

/// Parses a time whose meaning depends on no setting.
fn absolute_time(text: &str) -> Option<Timestamp> {
    let (date, time) = text.trim().split_once([' ', 'T'])?;
    let time = match time.strip_suffix(" UTC").or(time.strip_suffix(" GMT")) {
        Some(time) => format!("{time}Z"),
        None => time.replace(" +", "+").replace(" -", "-"),
    };
    format!("{date}T{time}").parse().ok()
}

/// Returns true if transaction `id` is older than `other`. An ID without an epoch is compared
/// modulo 2^32, as PostgreSQL compares it.
fn precedes(id: u64, other: u64) -> bool {
    match u32::try_from(id) {
        Ok(id) => (id.wrapping_sub(other as u32) as i32) < 0,
        Err(_) => id < other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn backup(next_xid: &str, oldest: &str) -> Backup {
        let text = format!(
            "Latest checkpoint's NextXID:          {next_xid}\n\
             Latest checkpoint's oldestActiveXID:  {oldest}\n\
             Time of latest checkpoint:            Sun Dec  6 10:00:00 2026\n"
        );
        Backup::new(&Control { checkpoint: Lsn(0x200_0060), ..Control::default() }, &text)
    }

    fn is_refused(backup: &Backup, kind: &str, value: &str) -> bool {
        let target = Target { name: format!("recovery_target_{kind}"), value: value.into() };
        backup.check(&target).is_err()
    }

    #[test]
    fn time_is_compared_only_if_it_is_absolute() {
        let backup = backup("0:730", "728");
        for earlier in [
            "2026-12-06 09:59:59.999999+00",
            "2026-12-06T09:00:00Z",
            "2026-12-06 15:29:00 +05:30",
            "2026-12-06 09:59 UTC",
        ] {
            assert!(is_refused(&backup, "time", earlier), "{earlier}");
        }
        for other in [
            "2026-12-06 10:00:00+00",
            "2026-12-06 05:00:01-05",
            "2026-12-06 09:00:00",
            "2026-12-06 09:00:00 CST",
            "2026-12-06 09:00:00 UTC+3",
            "12/06/2026 09:00:00+00",
        ] {
            assert!(!is_refused(&backup, "time", other), "{other}");
        }
    }

    #[test]
    fn refusal_has_both_times_and_advice() {
        let target = Target { name: "recovery_target_time".into(), value: "Dec 5 2026".into() };
        let refused = backup("0:730", "728").check_time(&target, Timestamp::UNIX_EPOCH);
        let refused = refused.expect_err("the backup is newer");
        for part in ["`Dec 5 2026`", "2026-12-06 10:00:00+00", "choose an older backup"] {
            assert!(refused.says(part), "{refused}");
        }
    }

    #[test]
    fn lsn_before_checkpoint_is_refused() {
        let backup = backup("0:730", "728");
        assert!(
            is_refused(&backup, "lsn", "0/1ffffff") && !is_refused(&backup, "lsn", "0/2000060")
        );
    }

    #[test]
    fn redo_position_replaces_invalidated_checkpoint() {
        let control =
            Control { checkpoint: Lsn(0xDEAD), redo: Lsn(0x200_0028), ..Control::default() };
        assert!(is_refused(&Backup::new(&control, ""), "lsn", "0/1ffffff"));
    }

    #[test]
    fn only_transaction_that_had_ended_is_refused() {
        let refused = |backup: &Backup, id: u64| is_refused(backup, "xid", &id.to_string());
        let (running, epoch) = (backup("2:730", "728"), 1_u64 << 32);
        assert!(refused(&running, 727) && refused(&running, 2 * epoch + 727));
        assert!(!refused(&running, 728) && !refused(&running, 2 * epoch + 728));
        assert!(refused(&running, epoch + 900), "the lower half alone would match later");
        let wrapped = backup("1:10", "4294967290");
        assert!(refused(&wrapped, 4_294_967_289) && !refused(&wrapped, 4_294_967_291));
        assert!(!refused(&wrapped, 5) && !refused(&wrapped, epoch + 5));
        assert!(!refused(&backup("0:730", "0"), 700), "the transaction may be prepared");
    }
}
