//! Finds the segment at which the search of a period begins, with a logarithmic number of fetches.

/// What a fetch has shown about a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Probe {
    Missing,
    /// Its first commit precedes the wanted time.
    Earlier,
    /// Its first commit does not, or it has no commit.
    NotEarlier,
}

/// Steps back from the end of the WAL in growing steps, and then bisects.
#[derive(Clone, Copy, Debug)]
pub struct FirstSegment {
    /// The last segment that is known to be too early or missing.
    low: Option<(u64, Probe)>,
    /// The first segment that is known to be neither.
    high: u64,
    step: u64,
}

impl FirstSegment {
    /// Begins a search in the segments with the numbers 1 to `last`.
    pub fn up_to(last: u64) -> FirstSegment {
        FirstSegment { low: None, high: last + 1, step: 1 }
    }

    /// Returns the number of the next segment to probe, or `None` if the search is over.
    pub fn candidate(&self) -> Option<u64> {
        match self.low {
            None => (self.high > 1).then(|| self.high.saturating_sub(self.step).max(1)),
            Some((low, _)) => (self.high - low > 1).then(|| low.midpoint(self.high)),
        }
    }

    pub fn record(&mut self, number: u64, probe: Probe) {
        match probe {
            Probe::NotEarlier => (self.high, self.step) = (number, self.step.saturating_mul(2)),
            Probe::Missing | Probe::Earlier => self.low = Some((number, probe)),
        }
    }

    /// Returns the segment at which to begin, and whether reading earlier WAL is impossible.
    pub fn result(&self) -> (u64, bool) {
        match self.low {
            Some((low, Probe::Earlier)) => (low, false),
            _ => (self.high, true),
        }
    }
}
