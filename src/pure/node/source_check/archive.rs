//! Distinguishes an idle archive from an archive that continues where replay cannot follow.
//!
//! An archive cannot be listed, so it is sampled. The caller repeats [`Survey::conclude`], and
//! fetches the file that each call requests.
use std::collections::BTreeMap;

use super::Replayed;
use super::fault::Fault;
use crate::cluster::Millis;
use crate::postgres::wal::continuity::Path;
use crate::postgres::wal::file_name;
use crate::postgres::wal::lsn::Lsn;
use crate::postgres::wal::position::{Reader, Segments};
use crate::postgres::wal::timeline_history::{self, Switch};
use crate::problem::Problem;

/// Timeout for one request of a survey.
pub const FETCH_MS_MAX: Millis = 60_000;
/// The duration of PostgreSQL's own run of restore_command after which a survey no longer waits.
pub const LONG_FETCH_MS: Millis = 20_000;
/// The number of consecutive missing history files that ends the search for newer timelines.
const MISSING_HISTORIES_MAX: u32 = 4;
/// The distances, in segments, at which later and earlier WAL is requested.
const LATER: [u64; 9] = [1, 2, 3, 4, 6, 8, 16, 64, 512];
const EARLIER: [u64; 3] = [1, 2, 8];

/// The name of the file that must be fetched next.
#[derive(Debug)]
pub struct Request(pub String);

/// The WAL that replay is waiting for.
#[derive(Clone, Copy, Debug)]
pub struct Awaited {
    /// An LSN in the first segment that replay cannot read to its end.
    pub at: Lsn,
    /// True if the local copy of that segment ends after a complete record. An archive may return
    /// such a partial segment.
    pub is_partial: bool,
}

impl Awaited {
    /// Finds the awaited WAL in pg_wal. The record at `replayed` may span several segments.
    ///
    /// # Errors
    /// Returns an error if a segment cannot be read.
    pub fn find(wal: &Reader<'_, impl Segments>, replayed: Lsn) -> Result<Awaited, Problem> {
        let mut at = replayed;
        while wal.complete_end(wal.path.segment_end(at))? == replayed {
            at = wal.path.segment_end(at);
        }
        let is_inside = wal.path.segment_end(Lsn(at.0.saturating_sub(1))) != at;
        Ok(Awaited { at, is_partial: is_inside && !wal.has_record_at(at)? })
    }
}

/// One examination of the archive.
pub struct Survey {
    pub replayed: Replayed,
    pub awaited: Awaited,
    pub segment_bytes: u64,
    /// The server's recovery_target_timeline, if that is a number.
    pub fixed_target: Option<u32>,
    /// The duration of PostgreSQL's current run of restore_command, or 0.
    pub fetching_ms: Millis,
    /// The answer for each requested file.
    pub answers: BTreeMap<String, Answer>,
}

/// The result of one run of restore_command.
pub enum Answer {
    /// The text of a history file, or an empty string for a segment.
    Found(String),
    /// The command reported a missing file. Most commands report other errors in the same way.
    Missing(Problem),
    /// The command could not be run, was killed or timed out.
    Failed(Problem),
}

impl Survey {
    /// Returns the fault, or `None` if the archive is idle.
    ///
    /// # Errors
    /// Returns the request whose answer is needed.
    pub fn conclude(&self) -> Result<Option<Fault>, Request> {
        let own = &self.replayed;
        if self.fetching_ms >= LONG_FETCH_MS {
            return self.during_long_fetch();
        }
        for answer in self.answers.values() {
            if let Answer::Failed(error) = answer {
                return Ok(Some(Fault::Unreadable(error.clone())));
            }
        }
        let (timeline, history) = self.newest_timeline()?;
        if let Some(fork) = own.passed_fork(timeline, &history) {
            return Ok(Some(Fault::Diverged { fork, timeline }));
        }
        for missing in own.timeline + 1..timeline {
            if self.history(missing)?.is_none() {
                return Ok(Some(Fault::MissingHistory { missing, timeline }));
            }
        }
        if self.fixed_target.is_some_and(|target| target < timeline) {
            return Ok(Some(Fault::FixedTarget(timeline)));
        }
        if let Some(fault) = self.later_wal(timeline, &history)? {
            return Ok(Some(fault));
        }
        if let Some(fault) = self.other_branch(timeline)? {
            return Ok(Some(fault));
        }
        self.unreadable()
    }

    /// A command may wait on purpose for a file that does not exist yet, or may be slow. It hangs
    /// only if another run returns the same segment in half the time.
    fn during_long_fetch(&self) -> Result<Option<Fault>, Request> {
        let name = self.own_path().file_of(self.awaited.at);
        if self.fetching_ms >= 2 * FETCH_MS_MAX && self.has(&name)? {
            return Ok(Some(Fault::HungFetch(name)));
        }
        self.unreadable()
    }

    fn newest_timeline(&self) -> Result<(u32, Vec<Switch>), Request> {
        let own = &self.replayed;
        let mut newest = (own.timeline, own.history.clone());
        let mut timeline = own.timeline.max(2);
        while timeline <= newest.0 + MISSING_HISTORIES_MAX {
            // The history of a timeline names only older timelines.
            let is_valid = |it: &Vec<Switch>| it.last().is_some_and(|it| it.timeline < timeline);
            if let Some(history) = self.history(timeline)?.filter(is_valid) {
                newest = (timeline, history);
            }
            timeline += 1;
        }
        Ok(newest)
    }

    /// Looks for WAL that replay should have reached on its way to `timeline`.
    fn later_wal(&self, timeline: u32, history: &[Switch]) -> Result<Option<Fault>, Request> {
        let (path, end) = (Path::new(timeline, history, self.segment_bytes), self.replayed.end);
        // A new timeline replaces an incomplete record at its switch point.
        let at = if history.iter().any(|it| it.at == end) { end } else { self.awaited.at };
        let name = path.file_of(at);
        let is_archived = self.has(&name)?;
        let continues = is_archived && !self.awaited.is_partial
            || history.last().is_some_and(|switch| switch.at >= path.segment_end(at))
            || self.has_any(&LATER, at, |lsn| path.file_of(lsn))?;
        let fault = if is_archived { Fault::UnusableSegment } else { Fault::MissingSegment };
        Ok(continues.then(|| fault(name)))
    }

    /// Looks for WAL that no history file announces: on the timeline after `newest`, or on the
    /// timeline that this cluster left when it was promoted.
    fn other_branch(&self, newest: u32) -> Result<Option<Fault>, Request> {
        let (own, size, next) = (&self.replayed, self.segment_bytes, newest + 1);
        if self.has_any(&[0, 1], own.end, |lsn| file_name(next, lsn, size))? {
            return Ok(Some(Fault::MissingHistory { missing: next, timeline: next }));
        }
        let Some(fork) = own.promotion.filter(|_| newest == own.timeline) else { return Ok(None) };
        let (timeline, is_shared) = (fork.timeline, self.history(own.timeline)?.is_some());
        let continues = self.has_any(&LATER, fork.at, |lsn| file_name(timeline, lsn, size))?;
        Ok(continues.then_some(match is_shared {
            true => Fault::TwoBranches { fork, timeline },
            false => Fault::Diverged { fork, timeline },
        }))
    }

    /// A working archive has the last replayed segment, or an earlier one if archiving lags.
    fn unreadable(&self) -> Result<Option<Fault>, Request> {
        let mut first = None;
        for distance in EARLIER {
            let at = Lsn(self.awaited.at.0.saturating_sub(distance * self.segment_bytes));
            match self.answer(&self.own_path().file_of(at))? {
                Answer::Found(_) => return Ok(None),
                Answer::Failed(error) => return Ok(Some(Fault::Unreadable(error.clone()))),
                Answer::Missing(error) => first = first.or(Some(error)),
            }
        }
        Ok(first.cloned().map(Fault::Unreadable))
    }

    fn own_path(&self) -> Path<'_> {
        Path::new(self.replayed.timeline, &self.replayed.history, self.segment_bytes)
    }

    fn has_any(
        &self,
        distances: &[u64],
        from: Lsn,
        name: impl Fn(Lsn) -> String,
    ) -> Result<bool, Request> {
        for distance in distances {
            if self.has(&name(Lsn(from.0.saturating_add(distance * self.segment_bytes))))? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn history(&self, timeline: u32) -> Result<Option<Vec<Switch>>, Request> {
        Ok(match self.answer(&format!("{timeline:08X}.history"))? {
            Answer::Found(text) => Some(timeline_history::parse(text).unwrap_or_default()),
            Answer::Missing(_) | Answer::Failed(_) => None,
        })
    }

    fn has(&self, name: &str) -> Result<bool, Request> {
        Ok(matches!(self.answer(name)?, Answer::Found(_)))
    }

    fn answer(&self, name: &str) -> Result<&Answer, Request> {
        self.answers.get(name).ok_or_else(|| Request(name.to_owned()))
    }
}
