//! Decides whether the start of a primary waits for a comparison of its WAL with the archive.
use crate::flow::node::State;

/// The start of a primary.
#[derive(Clone, Copy, Debug)]
pub struct PrimaryStart {
    /// Whether the lease was granted to lead an existing cluster.
    pub leads: bool,
    /// The state that the `node` flow left last, or `None` if it has not moved in this daemon run.
    pub came_from: Option<State>,
    /// Whether this daemon run has seen the server in service.
    pub has_served: bool,
}

impl PrimaryStart {
    /// Returns true unless this daemon restarts a primary that it has seen in service until now. No
    /// snapshot can have been restored in between, so the clients need not wait (P10).
    pub fn needs_archive_check(self) -> bool {
        let has_just_led = self.came_from == Some(State::Leading) && self.has_served;
        self.leads && !has_just_led
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Promises P2 and P10.
    #[test]
    fn only_a_primary_that_has_just_served_skips_the_check() {
        let restart =
            PrimaryStart { leads: true, came_from: Some(State::Leading), has_served: true };
        assert!(!restart.needs_archive_check());
        let resumed = PrimaryStart { has_served: false, ..restart };
        assert!(resumed.needs_archive_check(), "a reverted journal can resume in `leading`");
        for came_from in [None, Some(State::Deciding)] {
            assert!(PrimaryStart { came_from, ..restart }.needs_archive_check());
        }
        assert!(!PrimaryStart { leads: false, ..resumed }.needs_archive_check());
    }
}
