//! Chooses the backup of a restore, and refuses a target that no backup can reach.
//!
//! Only what the listing proves causes a refusal. Recovery itself checks the rest.
use jiff::Timestamp;

use super::archive::Reach;
use super::{Ancestry, Backup, Listing, time_text};
use crate::cluster::cutover::{Restore, TargetKind};
use crate::postgres::wal::lsn::Lsn;
use crate::problem::Problem;

/// The number of labels that a refusal lists.
const LISTED_MAX: usize = 5;
const OVERRIDE: &str = "name a backup with --backup";

/// The result for a restore that may begin.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Choice {
    /// The backup to restore, or `None` if the method must choose one.
    pub backup: Option<Backup>,
    pub warnings: Vec<String>,
}

/// The position of a target, as far as it is known before recovery.
#[derive(Clone, Copy)]
enum Position {
    /// A Unix time, rounded down.
    Time(i64),
    Lsn(Lsn),
    Present,
    Unknown,
}

impl Position {
    fn of(restore: &Restore) -> Position {
        let value = &restore.target.value;
        let known = match restore.target.kind {
            _ if restore.creates_target => Some(Position::Present),
            _ if is_provisional(restore) => None,
            TargetKind::Time => value.parse().ok().map(Timestamp::as_second).map(Position::Time),
            TargetKind::Lsn => value.parse().ok().map(Position::Lsn),
            TargetKind::Xid | TargetKind::Name => None,
        };
        known.unwrap_or(Position::Unknown)
    }

    /// Returns false if the backup may end after the target. Its end is known only to the second.
    fn follows(self, backup: &Backup) -> bool {
        match self {
            Position::Time(time) => backup.ended_at < time,
            Position::Lsn(lsn) => backup.wal.is_none_or(|wal| wal.end <= lsn),
            Position::Present | Position::Unknown => true,
        }
    }

    /// Returns whether recovery needs WAL beyond `reach`, if that is known.
    fn is_beyond(self, reach: &Reach) -> Option<bool> {
        match self {
            Position::Time(time) => reach.archived_at.map(|at| at < time),
            Position::Lsn(lsn) => Some(reach.end <= lsn),
            Position::Present => Some(true),
            Position::Unknown => None,
        }
    }
}

/// Returns true while a search of the WAL has yet to replace the target.
fn is_provisional(restore: &Restore) -> bool {
    restore.before_drop().is_some_and(|wanted| wanted.candidates.is_empty())
}

/// Returns the backup for `restore`, which follows `history`.
///
/// With `--backup`, the operator overrules an unreadable listing and every conclusion from a time,
/// because the clocks of the primary, the backup tool and the repository can differ.
///
/// # Errors
/// Returns the reason why the restore cannot succeed.
pub fn choose(
    listing: &Result<Listing, Problem>,
    history: &Ancestry,
    restore: &Restore,
) -> Result<Choice, String> {
    let listing = match (listing, &restore.backup) {
        (Ok(listing), _) => listing,
        (Err(problem), Some(_)) => return Ok(unchecked(problem)),
        (Err(problem), None) => {
            return Err(format!(
                "could not list the backups: {problem}; to restore without the listing, \
                 {OVERRIDE}, or set restore.list to none"
            ));
        }
    };
    let chosen = match &restore.backup {
        Some(label) => named(listing, history, Position::of(restore), label),
        None if is_provisional(restore) => {
            latest(listing, history, Position::Unknown).map(|_| Choice::default())
        }
        None => latest(listing, history, Position::of(restore)),
    };
    match (chosen, &listing.problem) {
        (Err(_), Some(problem)) if listing.is_partial => Ok(unchecked(problem)),
        (Ok(mut choice), Some(problem)) => {
            choice.warnings.push(format!("the listing of the backups is incomplete: {problem}"));
            Ok(choice)
        }
        (chosen, _) => chosen,
    }
}

fn unchecked(problem: &Problem) -> Choice {
    let warning = format!("could not check that a backup reaches the target: {problem}");
    Choice { backup: None, warnings: vec![warning] }
}

fn latest(listing: &Listing, history: &Ancestry, target: Position) -> Result<Choice, String> {
    let reach = |backup: &Backup| listing.archive.as_ref()?.reach(history, backup);
    let own: Vec<_> = listing.backups.iter().filter(|it| history.may_contain(it)).collect();
    let Some(first) = own.first() else {
        return Err(match listing.backups.len() {
            0 => "the repository has no backup of this cluster".into(),
            _ => format!("no backup belongs to the history of timeline {}", history.timeline),
        });
    };
    let mut earlier = own.iter().rev().copied().filter(|backup| target.follows(backup));
    let Some(last) = earlier.clone().next() else {
        return Err(format!("no backup ends before the target; the oldest is {}", describe(first)));
    };
    let is_whole = |backup: &&Backup| !reach(backup).is_some_and(|reach| reach.breaks(backup));
    let backup = earlier.find(is_whole).unwrap_or(last);
    let warnings = match check_gap(backup, reach(backup), target) {
        Ok(warning) => Vec::from_iter(warning),
        Err(why) => {
            let next = own.iter().copied().filter(is_whole).find(|it| !target.follows(it));
            let next = next.map(|it| format!("; the next backup is {}", describe(it)));
            return Err(format!("{why}{}; to try anyway, {OVERRIDE}", next.unwrap_or_default()));
        }
    };
    let is_ancestor = backup.wal.and_then(|wal| history.contains(wal)).is_some();
    Ok(Choice { backup: is_ancestor.then(|| backup.clone()), warnings })
}

fn named(
    listing: &Listing,
    history: &Ancestry,
    target: Position,
    label: &str,
) -> Result<Choice, String> {
    let Some(backup) = listing.backups.iter().find(|backup| backup.label == label) else {
        // A method may understand a name that is no label, such as pgBackRest's `latest`.
        if label.eq_ignore_ascii_case("latest") && !listing.is_empty() {
            return Ok(Choice::default());
        }
        let labels = listing.backups.iter().rev().take(LISTED_MAX).map(|it| it.label.as_str());
        let known = match labels.collect::<Vec<_>>().join(", ") {
            none if none.is_empty() => none,
            labels => format!("; the latest are {labels}"),
        };
        return Err(format!("the repository has no backup {label:?} of this cluster{known}"));
    };
    if !history.may_contain(backup) {
        let timeline = history.timeline;
        return Err(format!(
            "backup {label} does not belong to the history of timeline {timeline}"
        ));
    }
    let too_new = format!("the target does not follow backup {}", describe(backup));
    let too_new = match target {
        _ if target.follows(backup) => None,
        Position::Time(_) => Some(too_new),
        _ => return Err(too_new),
    };
    let reach = listing.archive.as_ref().and_then(|archive| archive.reach(history, backup));
    let gap = check_gap(backup, reach, target).unwrap_or_else(Some);
    Ok(Choice { backup: Some(backup.clone()), warnings: too_new.into_iter().chain(gap).collect() })
}

/// Returns an error if a gap separates `backup` from the target, and a warning if one may do so.
fn check_gap(
    backup: &Backup,
    reach: Option<Reach>,
    target: Position,
) -> Result<Option<String>, String> {
    let Some((reach, name)) = reach.as_ref().and_then(|it| Some((it, it.gap.as_ref()?))) else {
        return Ok(None);
    };
    let (lacks, label) = (format!("the archive lacks WAL segment {name}"), &backup.label);
    if reach.breaks(backup) {
        return Err(format!("{lacks}, which is part of backup {label}"));
    }
    let time = reach.archived_at.map(|time| format!(", archived by {}", time_text(time)));
    let end = format!("LSN {}{}", reach.end, time.unwrap_or_default());
    let text = format!("{lacks}, so backup {label} reaches only the WAL before {end}");
    match target.is_beyond(reach) {
        Some(true) => Err(text),
        Some(false) => Ok(None),
        None => Ok(Some(text)),
    }
}

fn describe(backup: &Backup) -> String {
    let lsn = backup.wal.map(|wal| format!(" (LSN {})", wal.end)).unwrap_or_default();
    format!("{}, which ended at {}{lsn}", backup.label, time_text(backup.ended_at))
}
