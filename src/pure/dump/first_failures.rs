//! Decides which failures are kept for a dump, and for how long (P12).
//!
//! The retries of a lasting fault displace its cause from the journal and the logs. A *fault* is a
//! series of errors with the same subject, such as the archive. Once it has lasted, the first
//! occurrence of each distinct error is kept with an [`Excerpt`] of the history at that time.
pub mod excerpt;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::problems::words;
use super::recent::Records;
use crate::api::bodies::diagnosis::Cause;
use crate::api::events::time;
use crate::api::format::strip_output::shorten;
use crate::api::snapshot::Snapshot;
use crate::cluster::Millis;
use crate::problem::{Problem, ResultExt, problem};
use crate::why::diagnosis::diagnose;
use excerpt::{Excerpt, FIELD};

/// The subject of the errors that keep the member out of service, and of all errors of the flows.
pub const SERVICE: &str = "service";

/// The version of the stored file.
const VERSION: u64 = 1;
/// An error is kept if its subject still fails after this time.
const LASTING_MS: Millis = 10_000;
/// A fault ends after this time without an error. It exceeds the delays between retries, and the
/// time that a restarted daemon needs to detect a stalled archiver.
const QUIET_MS: Millis = 300_000;
/// The time for which the failures of an ended fault remain, in seconds.
const RETENTION_S: i64 = 7 * 86_400;
/// The number of distinct errors of one fault.
const ERRORS_MAX: usize = 5;
/// The number of errors of all current faults, beyond which only those of [`SERVICE`] are added.
const CURRENT_MAX: usize = 15;
/// The number of errors of all ended faults.
const ENDED_MAX: usize = 10;
const ERROR_CHARS_MAX: usize = 2000;

/// One moment on both clocks.
#[derive(Clone, Debug)]
pub struct Moment {
    pub ms: Millis,
    /// Wall-clock time in ISO 8601.
    pub wall: String,
}

/// The first occurrence of an error. `subject` and `error` can contain secrets, so a dump has only
/// the excerpt.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Failure {
    subject: String,
    error: String,
    at: String,
    /// The time at which the fault had caused no error for [`QUIET_MS`].
    ended_by: Option<String>,
    /// `None` until the fault has lasted.
    excerpt: Option<Excerpt>,
    #[serde(skip)]
    first_ms: Millis,
    /// The last occurrence of this error.
    #[serde(skip)]
    last_ms: Millis,
    /// The last sign that the fault continues.
    #[serde(skip)]
    continued_ms: Millis,
    #[serde(skip)]
    has_lasted: bool,
}

impl Failure {
    /// Selects the history around this failure. `dump` is this node's dump with its logs.
    pub fn select_excerpt(&self, dump: &Value, records: &Records) -> Excerpt {
        Excerpt::of(&self.error, &self.at, dump, records)
    }

    fn is_current(&self, subject: &str) -> bool {
        self.ended_by.is_none() && self.subject == subject
    }

    /// Ignores times, PIDs and WAL positions, which differ in each attempt. A flow also passes only
    /// a part of its child's error on.
    fn includes(&self, error: &str) -> bool {
        let known: BTreeSet<&str> = words(&self.error).collect();
        let mut new = words(error).filter(|word| !word.contains(char::is_numeric));
        new.all(|word| known.contains(word) || word.chars().all(is_part_of_position))
    }

    fn duration_s(&self) -> Option<i64> {
        Some(time(self.ended_by.as_ref()?).as_second() - time(&self.at).as_second())
    }
}

fn is_part_of_position(c: char) -> bool {
    matches!(c, 'A'..='F' | '/')
}

#[derive(Serialize, Deserialize)]
struct File {
    version: u64,
    failures: Vec<Failure>,
}

/// The failures of one node, oldest first.
#[derive(Clone, Debug, Default)]
pub struct FirstFailures {
    failures: Vec<Failure>,
    /// Counts the changes of what is stored.
    revision: u64,
}

impl FirstFailures {
    /// Parses the stored file.
    ///
    /// # Errors
    /// Returns an error if the file is damaged or has another version.
    pub fn parse(text: &str) -> Result<FirstFailures, Problem> {
        let file: File = serde_json::from_str(text).context("invalid contents")?;
        if file.version != VERSION {
            return Err(problem!("unsupported version {}", file.version));
        }
        Ok(FirstFailures { failures: file.failures, revision: 0 })
    }

    /// Returns the contents of the stored file.
    pub fn to_text(&self) -> String {
        let failures = self.failures.iter().filter(|it| it.excerpt.is_some()).cloned().collect();
        json!(File { version: VERSION, failures }).to_string()
    }

    /// Returns a number that changes whenever the file must be written. It is 0 at first.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// Continues the faults that an earlier daemon has stored. Its downtime does not end them.
    pub fn resume(&mut self, stored: FirstFailures, now: Millis) {
        let reported = std::mem::replace(&mut self.failures, stored.failures);
        for failure in &mut self.failures {
            (failure.last_ms, failure.continued_ms) = (now, now);
        }
        for Failure { subject, error, at, first_ms, .. } in reported {
            self.report(&subject, &error, Moment { ms: first_ms, wall: at });
        }
        self.failures.iter_mut().for_each(|failure| failure.continued_ms = now);
    }

    /// Records an occurrence of an error.
    pub fn report(&mut self, subject: &str, error: &str, now: Moment) {
        let error = shorten(error, ERROR_CHARS_MAX);
        let mut is_known = false;
        for failure in self.failures.iter_mut().filter(|it| it.is_current(subject)) {
            failure.continued_ms = now.ms;
            failure.has_lasted |= now.ms >= failure.first_ms + LASTING_MS;
            if failure.includes(&error) {
                (failure.last_ms, is_known) = (now.ms, true);
            }
        }
        if is_known || !self.make_room(subject, now.ms) {
            return;
        }
        self.failures.push(Failure {
            subject: subject.to_owned(),
            error,
            at: now.wall,
            ended_by: None,
            excerpt: None,
            first_ms: now.ms,
            last_ms: now.ms,
            continued_ms: now.ms,
            has_lasted: false,
        });
    }

    /// Returns true if a new error may be added. A fault keeps its first errors. Its last one gives
    /// way after it has stopped recurring, so that alternating errors do not replace each other.
    fn make_room(&mut self, subject: &str, now: Millis) -> bool {
        let of_fault = self.failures.iter().enumerate().filter(|(_, it)| it.is_current(subject));
        let Some((index, last)) = of_fault.into_iter().nth(ERRORS_MAX - 1) else {
            let current = self.failures.iter().filter(|it| it.ended_by.is_none());
            return subject == SERVICE || current.count() < CURRENT_MAX;
        };
        let is_obsolete = now >= last.last_ms + QUIET_MS;
        if is_obsolete {
            self.failures.remove(index);
        }
        is_obsolete
    }

    /// Reports why this member is out of service. A wait continues a fault, but does not begin one.
    pub fn observe_service(&mut self, snapshot: &Snapshot, now: Moment) {
        let found = diagnose(snapshot, snapshot.view.own_id);
        let Some(found) = found.filter(|it| it.cause != Cause::Silent) else { return };
        match &found.error {
            Some(error) if !error.is_empty() => self.report(SERVICE, error, now),
            _ if found.needs_operator => self.report(SERVICE, &found.description, now),
            _ => self.prolong(SERVICE, now.ms),
        }
    }

    fn prolong(&mut self, subject: &str, now: Millis) {
        let of_fault = self.failures.iter_mut().filter(|it| it.is_current(subject));
        of_fault.for_each(|failure| failure.continued_ms = now);
    }

    /// Ends the faults that have been quiet, and releases the failures of old ones. If too many
    /// remain, the shortest are released, because the journal is most likely to have their records.
    pub fn release(&mut self, now: &Moment) {
        let is_quiet = |it: &Failure| it.ended_by.is_none() && now.ms >= it.continued_ms + QUIET_MS;
        self.failures.retain(|it| it.excerpt.is_some() || !is_quiet(it));
        for failure in self.failures.iter_mut().filter(|it| is_quiet(it)) {
            failure.ended_by = Some(now.wall.clone());
            self.revision += 1;
        }
        let count = self.failures.len();
        let age_s = |at: &String| time(&now.wall).as_second() - time(at).as_second();
        self.failures.retain(|it| it.ended_by.as_ref().is_none_or(|at| age_s(at) < RETENTION_S));
        while let Some(index) = self.shortest_in_excess() {
            self.failures.remove(index);
        }
        self.revision += u64::from(self.failures.len() < count);
    }

    fn shortest_in_excess(&self) -> Option<usize> {
        let all = self.failures.iter().enumerate();
        let ended: Vec<_> = all.filter_map(|(index, it)| Some((it.duration_s()?, index))).collect();
        if ended.len() <= ENDED_MAX {
            return None;
        }
        ended.into_iter().min().map(|(_, index)| index)
    }

    /// Returns the failures that have lasted and need their excerpt.
    pub fn due(&self) -> Vec<Failure> {
        self.failures.iter().filter(|it| it.has_lasted && it.excerpt.is_none()).cloned().collect()
    }

    /// Keeps a failure that [`FirstFailures::due`] has returned.
    pub fn keep(&mut self, due: &Failure, excerpt: Excerpt) {
        let is_same = |it: &&mut Failure| it.is_current(&due.subject) && it.error == due.error;
        if let Some(failure) = self.failures.iter_mut().find(is_same) {
            failure.excerpt = Some(excerpt);
            self.revision += 1;
        }
    }

    /// Adds the kept failures to this node's dump.
    pub fn add_to(&self, dump: &mut Value) {
        let shown = self.failures.iter().filter_map(|failure| {
            Some(Excerpt { ended_by: failure.ended_by.clone(), ..failure.excerpt.clone()? })
        });
        dump[FIELD] = json!(Vec::from_iter(shown));
    }
}
