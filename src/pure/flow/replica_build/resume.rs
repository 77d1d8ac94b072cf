//! Decides whether a delta copy continues with the contents of the data directory.
use serde::{Deserialize, Serialize};

use super::ReplicaBuild;
use crate::machine::Input;
use crate::operation::{Report, WipePermission};
use crate::postgres::delta::protocol::Progress;

/// The size in bytes from which an interrupted base backup is finished instead of repeated.
pub const RESUMED_BYTES_MIN: u64 = 1 << 30;
/// The number of consecutive failures without progress after which other methods start over.
const FUTILE_ATTEMPTS_MAX: u32 = 3;

impl ReplicaBuild {
    /// Returns true if the check found reusable contents and this build may use them. A
    /// reinitialization without `keep_data` may not, because it is also requested for damaged data.
    pub(super) fn can_resume(&self, input: &Input<Self>) -> bool {
        let is_wanted = self.permission == WipePermission::OwnLeftovers
            || self.reinit.keep_data == Some(true)
            || super::is_built_in(self.method()) && self.method().keep_data;
        let is_reusable = matches!(input, Input::Done { report: Report::Resumable, .. });
        is_reusable && is_wanted && !self.has_useless_copy
    }
}

/// The failed runs of the copier on the current contents of the data directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attempts {
    /// The largest part of the source that a run has compared, in percent.
    furthest_percent: u64,
    /// The number of runs that have failed since `furthest_percent` last grew.
    futile: u32,
}

impl Attempts {
    /// Records a run that failed after it had reported `last`.
    pub fn record_failure(&mut self, last: &Progress) {
        let percent = last.compared.saturating_mul(100).checked_div(last.total).unwrap_or(0);
        self.futile = if percent > self.furthest_percent { 0 } else { self.futile + 1 };
        self.furthest_percent = self.furthest_percent.max(percent);
    }

    /// Returns true while the copier may run in place of another method. Without this limit, a
    /// problem that affects only the copier would keep that method from ever running (P7).
    pub fn are_promising(&self) -> bool {
        self.futile < FUTILE_ATTEMPTS_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Spec: CPY-11.
    #[test]
    fn copy_is_resumed_only_while_it_makes_progress() {
        let mut attempts = Attempts::default();
        let mut fails_at = |compared| {
            attempts.record_failure(&Progress { compared, total: 100, ..Progress::default() });
            attempts.are_promising()
        };
        assert!((1..=50).all(&mut fails_at), "the link is unreliable");
        assert_eq!([50, 0, 51].map(&mut fails_at), [true; 3]);
        assert_eq!([51, 20, 51].map(&mut fails_at), [true, true, false]);
    }
}
