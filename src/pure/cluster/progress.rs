//! The rule for steps whose duration depends on the data, the sessions or the network (P9).
//!
//! Such a step has no time limit. It has a measure of progress, and it fails when that measure has
//! not changed for a stated time. Operators see the same measure.
use serde::{Deserialize, Serialize};

use crate::cluster::Millis;
use crate::problem::{Problem, problem};

/// The duration in seconds from which a step is worth an operator's attention.
pub const LONG_S: u64 = 3;
/// The time in seconds without progress from which a step is shown as standing still.
pub(crate) const STANDSTILL_SHOWN_S: u64 = 30;

/// A step that can take arbitrarily long.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Step {
    /// The replay of WAL until a starting server accepts connections.
    Recovery,
    /// The replay of WAL before a promotion, and the promotion itself.
    Promotion,
    /// A checkpoint or restartpoint while the server serves clients.
    Checkpoint,
    /// A fast shutdown, including its checkpoint.
    Shutdown,
    Rewind,
    /// The archiving of WAL that a former primary has left.
    Archiving,
    BaseBackup,
    Restore,
    Upgrade,
    /// The flush of a file system to which a whole cluster was written.
    Sync,
    /// The deletion of a cluster's files.
    Removal,
    /// The streaming of WAL that the next leader does not retain for the client of a slot.
    Catchup,
    /// The search of the WAL for dropped tables.
    WalSearch,
    /// A step that only a later version knows.
    #[serde(other)]
    Unknown,
}

impl Step {
    /// Returns the step's name in messages.
    pub fn name(self) -> &'static str {
        match self {
            Step::Recovery => "recovery",
            Step::Promotion => "replay before promotion",
            Step::Checkpoint => "checkpoint",
            Step::Shutdown => "shutdown",
            Step::Rewind => "pg_rewind",
            Step::Archiving => "archiving of pending WAL",
            Step::BaseBackup => "base backup",
            Step::Restore => "restore",
            Step::Upgrade => "pg_upgrade",
            Step::Sync => "sync to disk",
            Step::Removal => "removal of the data",
            Step::Catchup => "catch-up of a slot's client",
            Step::WalSearch => "search of the WAL",
            Step::Unknown => "unknown step",
        }
    }
}

/// The finished part of a step whose total is known. Both numbers have the same unit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Share {
    pub done: u64,
    pub total: u64,
}

/// One observation of a step. A value that could not be observed is `None`, and is not progress.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Measure {
    /// A number that changes only while the step works, such as the bytes that it has written.
    pub work: Option<u64>,
    pub share: Option<Share>,
}

impl Measure {
    pub fn of_work(work: u64) -> Measure {
        Measure { work: Some(work), share: None }
    }

    pub fn of_share(done: u64, total: u64) -> Measure {
        Measure { work: None, share: Some(Share { done, total }) }
    }
}

/// The progress of one running step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Progress {
    step: Step,
    began: Millis,
    advanced_at: Millis,
    last: Measure,
    /// The time and the finished amount from which the estimate is extrapolated.
    origin: Option<(Millis, u64)>,
}

impl Progress {
    pub fn begin(step: Step, now: Millis) -> Progress {
        Progress { step, began: now, advanced_at: now, last: Measure::default(), origin: None }
    }

    /// Records an observation. Any change of `work` or of the finished amount is progress.
    pub fn observe(&mut self, measure: Measure, now: Millis) {
        let done = |measure: Measure| measure.share.map(|share| share.done);
        let has_changed = |new: Option<u64>, old: Option<u64>| new.is_some() && new != old;
        if has_changed(measure.work, self.last.work) || has_changed(done(measure), done(self.last))
        {
            self.advanced_at = now;
        }
        // An amount that decreases belongs to a new phase of the step.
        if let Some(done) = done(measure)
            && self.last.share.is_none_or(|last| done < last.done)
        {
            self.origin = Some((now, done));
        }
        self.last.work = measure.work.or(self.last.work);
        self.last.share = measure.share.or(self.last.share);
    }

    /// Returns the time in ms for which the step has made no progress.
    pub fn idle_ms(&self, now: Millis) -> Millis {
        now.saturating_sub(self.advanced_at)
    }

    /// Checks that the step has made progress within the last `standstill_ms`.
    ///
    /// # Errors
    /// Returns an error that names the step and the duration of its standstill.
    pub fn check(&self, standstill_ms: Millis, now: Millis) -> Result<(), Problem> {
        let idle_ms = self.idle_ms(now);
        if idle_ms < standstill_ms {
            return Ok(());
        }
        Err(problem!("the {} has made no progress for {} s", self.step.name(), idle_ms / 1000))
    }

    pub fn report(&self, now: Millis) -> StepReport {
        let share = self.last.share.filter(|share| share.total > 0);
        let remaining_ms = share.zip(self.origin).and_then(|(share, (since, first))| {
            let left = u128::from(share.total.checked_sub(share.done).filter(|left| *left > 0)?);
            let elapsed_ms = u128::from(now.saturating_sub(since));
            (left * elapsed_ms).checked_div(share.done.saturating_sub(first).into())
        });
        StepReport {
            step: self.step,
            elapsed_s: now.saturating_sub(self.began) / 1000,
            idle_s: self.idle_ms(now) / 1000,
            share,
            remaining_s: remaining_ms.and_then(|ms| u64::try_from(ms.div_ceil(1000)).ok()),
        }
    }
}

/// What a member reports about its running step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepReport {
    pub step: Step,
    pub elapsed_s: u64,
    /// The time since the step last made progress.
    pub idle_s: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub share: Option<Share>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remaining_s: Option<u64>,
}

impl StepReport {
    pub fn is_long(&self) -> bool {
        self.elapsed_s >= LONG_S
    }

    /// Returns true if a long step has made progress recently. A step that has only just begun does
    /// not count, because a step that keeps failing is always in that condition.
    pub fn is_progressing(&self) -> bool {
        self.is_long() && self.idle_s < self.elapsed_s.min(STANDSTILL_SHOWN_S)
    }

    /// Returns true for a long shutdown that makes progress. `primary_start_timeout` does not count
    /// that time, also if a start is already waiting for the shutdown.
    pub fn is_progressing_shutdown(self) -> bool {
        self.step == Step::Shutdown && self.is_progressing()
    }

    pub fn percent(&self) -> Option<u64> {
        let Share { done, total } = self.share?;
        let percent = (u128::from(done.min(total)) * 100).checked_div(total.into())?;
        u64::try_from(percent).ok()
    }

    /// Describes the step, for example `recovery running for 3 min 20 s, 45 %, about 4 min 4 s left`.
    pub fn text(&self) -> String {
        self.text_with_method(None)
    }

    /// Like [`StepReport::text`], and names the replica method that makes the copy.
    pub fn text_with_method(&self, method: Option<&str>) -> String {
        let name = match method.filter(|_| self.step == Step::BaseBackup) {
            None | Some("basebackup") => self.step.name().into(),
            Some(method) => format!("replica method {method}"),
        };
        let remaining_s = self.remaining_s.filter(|_| self.standstill().is_none());
        let mut parts = vec![format!("{name} {}", self.elapsed())];
        parts.extend(self.percent().map(|percent| format!("{percent} %")));
        parts.extend(remaining_s.map(|seconds| format!("about {} left", duration(seconds))));
        parts.extend(self.standstill());
        parts.join(", ")
    }

    /// Describes the step for a line that already names a replica build and its amounts.
    pub fn text_in_build(&self) -> String {
        let parts = [self.elapsed()].into_iter().chain(self.standstill());
        match self.step {
            Step::BaseBackup => parts.collect::<Vec<_>>().join(", "),
            _ => self.text(),
        }
    }

    fn elapsed(&self) -> String {
        format!("running for {}", duration(self.elapsed_s))
    }

    fn standstill(&self) -> Option<String> {
        (self.idle_s >= STANDSTILL_SHOWN_S)
            .then(|| format!("no progress for {}", duration(self.idle_s)))
    }
}

/// Formats a duration with its two largest units.
pub(crate) fn duration(seconds: u64) -> String {
    match seconds {
        0..60 => format!("{seconds} s"),
        60..3600 => format!("{} min {} s", seconds / 60, seconds % 60),
        _ => format!("{} h {} min", seconds / 3600, seconds / 60 % 60),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Promise P9.
    #[test]
    fn step_fails_only_when_its_measure_stands_still() {
        let mut progress = Progress::begin(Step::Shutdown, 0);
        for minute in 1..=600 {
            let measure = match minute % 2 {
                0 => Measure::of_work(minute),
                _ => Measure::of_share(minute, 1_000),
            };
            progress.observe(measure, minute * 60_000);
            assert_eq!(progress.check(45_000, minute * 60_000 + 44_999), Ok(()));
        }
        let last = 600 * 60_000;
        for unchanged in [Measure::default(), Measure::of_work(600), Measure::of_share(599, 2_000)]
        {
            progress.observe(unchanged, last + 40_000);
        }
        let failure = progress.check(45_000, last + 45_000).expect_err("the step stands still");
        assert_eq!(failure.to_string(), "the shutdown has made no progress for 45 s");
    }

    #[test]
    fn estimate_is_extrapolated_from_current_phase() {
        let mut progress = Progress::begin(Step::Recovery, 0);
        let mut remaining_s = |done, total, now| {
            progress.observe(Measure::of_share(done, total), now);
            progress.report(now).remaining_s
        };
        assert_eq!(remaining_s(100, 500, 60_000), None, "there is no rate yet");
        assert_eq!(remaining_s(200, 500, 70_000), Some(30));
        assert_eq!(remaining_s(500, 500, 80_000), None, "the rest of the step has no total");
        assert_eq!(remaining_s(0, 10, 90_000), None);
        assert_eq!(remaining_s(5, 10, 91_000), Some(1));
    }

    #[test]
    fn text_has_estimate_only_while_step_progresses() {
        let mut progress = Progress::begin(Step::BaseBackup, 0);
        let shown = |progress: &Progress, now| {
            let report = progress.report(now);
            (report.text(), report.is_progressing())
        };
        assert_eq!(shown(&progress, 5_000), ("base backup running for 5 s".into(), false));
        progress.observe(Measure::of_share(0, 100), 0);
        progress.observe(Measure::of_share(4, 100), 200_000);
        let text = "base backup running for 3 min 20 s, 4 %, about 1 h 20 min left";
        assert_eq!(shown(&progress, 200_000), (text.into(), true));
        let text = "base backup running for 3 min 55 s, 4 %, no progress for 35 s";
        assert_eq!(shown(&progress, 235_000), (text.into(), false));
        let text = "running for 3 min 55 s, no progress for 35 s";
        assert_eq!(progress.report(235_000).text_in_build(), text);
    }

    #[test]
    fn step_of_later_version_is_read() {
        assert_eq!(serde_json::from_str::<Step>("\"vacuum\"").ok(), Some(Step::Unknown));
    }
}
