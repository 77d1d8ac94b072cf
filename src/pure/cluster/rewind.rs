//! Decides whether a member whose rewind has failed tries again or takes a new copy.
//!
//! An error message does not reveal whether its cause is temporary. An attempt that has left the
//! data unchanged is therefore repeated, for a time that grows with the cost of a copy.
use crate::cluster::Millis;
use crate::cluster::state::CopyId;
use crate::problem::Problem;

/// Bounds of the time for which failed attempts are repeated.
const RETRY_MS_MIN: Millis = 60_000;
const RETRY_MS_MAX: Millis = 600_000;
/// The time for retries per GiB of data, which is a fifth of a copy at 100 MB/s.
const RETRY_MS_PER_GIB: Millis = 2_000;
/// The fewest failed attempts before a copy, because one attempt can outlast the time limit.
const FAILURES_MIN: u32 = 3;

/// The reason why an attempt has not rewound the data.
#[derive(Clone, Debug, PartialEq)]
pub enum Setback {
    /// The rewind could not be attempted, for example because the source is down. This member may
    /// have the only data that can lead, so the wait has no limit.
    Blocked(Problem),
    /// The attempt failed, and the data can still be rewound.
    Failed(Problem),
    /// No rewind from this source can succeed.
    Final(Problem),
}

/// A check that could not be completed is no reason for a copy.
impl From<Problem> for Setback {
    fn from(problem: Problem) -> Setback {
        Setback::Blocked(problem)
    }
}

/// The response to a setback, with the error to report.
#[derive(Clone, Debug, PartialEq)]
pub enum SetbackResponse {
    Retry(Problem),
    Copy(Problem),
}

/// The circumstances of an attempt.
#[derive(Clone, Copy, Debug, Default)]
pub struct Attempt {
    /// The time at which the attempt ended.
    pub now: Millis,
    /// The newest lease epoch.
    pub epoch: u64,
    pub copy: CopyId,
    /// The size of the local data.
    pub bytes: u64,
    /// Whether a restore is in progress. Its fallback is a delta copy, which reuses the data.
    pub in_cutover: bool,
}

/// The failed attempts of one daemon on the same data under the same leader.
#[derive(Debug, Default)]
pub struct Retries {
    subject: (u64, CopyId),
    failures: u32,
    /// The time spent on retries, without the periods in which the rewind was blocked.
    spent_ms: Millis,
    /// The end of the previous attempt, unless that was blocked.
    failed_at: Option<Millis>,
}

impl Retries {
    /// Records a setback, and returns the response.
    pub fn decide(&mut self, setback: Setback, attempt: Attempt) -> SetbackResponse {
        let subject = (attempt.epoch, attempt.copy);
        if self.subject != subject {
            *self = Retries { subject, ..Retries::default() };
        }
        self.spent_ms += self.failed_at.take().map_or(0, |at| attempt.now.saturating_sub(at));
        let problem = match setback {
            Setback::Blocked(problem) => return SetbackResponse::Retry(problem),
            Setback::Final(problem) => return SetbackResponse::Copy(problem),
            Setback::Failed(problem) => problem,
        };
        (self.failures, self.failed_at) = (self.failures + 1, Some(attempt.now));
        let limit_ms = ((attempt.bytes >> 30) * RETRY_MS_PER_GIB).clamp(RETRY_MS_MIN, RETRY_MS_MAX);
        match attempt.in_cutover || self.spent_ms >= limit_ms && self.failures >= FAILURES_MIN {
            true => SetbackResponse::Copy(problem),
            false => SetbackResponse::Retry(problem),
        }
    }
}

/// Returns true if a stalled pg_rewind should not wait for `source`, which was the leader. While
/// there is no leader, unchanged data may be needed for the election.
pub fn is_source_lost(source: &str, leader: Option<&str>, has_changed_data: bool) -> bool {
    leader.map_or(!has_changed_data, |leader| leader != source)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn copies(retries: &mut Retries, kind: fn(Problem) -> Setback, attempt: Attempt) -> bool {
        matches!(retries.decide(kind("error".into()), attempt), SetbackResponse::Copy(_))
    }

    fn at(seconds: u64) -> Attempt {
        Attempt { now: seconds * 1000, ..Attempt::default() }
    }

    #[test]
    fn time_for_retries_grows_with_data() {
        for (gib, interval_s, limit_s) in [(0, 1, 60), (99, 1, 198), (999, 1, 600), (0, 900, 1800)]
        {
            let mut retries = Retries::default();
            let ends = |s: &u64| {
                copies(&mut retries, Setback::Failed, Attempt { bytes: gib << 30, ..at(*s) })
            };
            assert_eq!((0..9_000).step_by(interval_s).find(ends), Some(limit_s));
        }
    }

    #[test]
    fn only_failures_under_same_leader_count() {
        let retries = &mut Retries::default();
        assert!(!(0..30).any(|s| copies(retries, Setback::Failed, at(s))));
        assert!(!(30..900).any(|s| copies(retries, Setback::Blocked, at(s))));
        assert_eq!((900..999).find(|s| copies(retries, Setback::Failed, at(*s))), Some(930));
        assert!(!copies(retries, Setback::Failed, Attempt { epoch: 1, ..at(931) }));
        assert!(copies(&mut Retries::default(), Setback::Final, at(0)));
    }

    #[test]
    fn only_changed_data_waits_for_source_without_lease() {
        let lost = |leader| [false, true].map(|changed| is_source_lost("a", leader, changed));
        assert_eq!([Some("a"), None, Some("b")].map(lost), [[false; 2], [true, false], [true; 2]]);
    }
}
