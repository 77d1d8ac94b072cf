//! Sentences of a node about itself in the list of members, beside its state: a scheduled action that it has
//! dropped, and an upstream that it cannot follow before the pause is over.
use surus_pure::cluster::Millis;

/// Time in ms for which it is told that a scheduled action was dropped.
const DROPPED_MS: Millis = 3_600_000;

/// Sentences about this node. Nothing is decided by them.
#[derive(Clone, Debug, Default)]
pub struct Remarks {
    /// The scheduled action that was dropped last, and when (CLOCK_BOOTTIME, ms); `None`: none was.
    dropped: Option<(String, Millis)>,
    /// The upstream for which this standby would have to be rewound, and why; `None`: it can follow.
    upstream: Option<String>,
    /// The reason why the current switchover is waiting for its candidate.
    pub(crate) switchover_obstacle: String,
}

impl Remarks {
    /// A `restart` or `switchover` is not carried out that was scheduled for `at`, and `why`.
    pub fn drops(&mut self, action: &str, at: &str, why: &str, now: Millis) {
        let text = format!("the {action} that was scheduled for {at} {why}, and was dropped");
        self.dropped = Some((text, now));
    }

    /// In a pause this standby has more than the upstream of this name, `because` of that; `None`: no more.
    pub fn upstream_waits(&mut self, upstream: Option<(&str, &str)>) {
        self.upstream = upstream.map(|(name, because)| {
            format!("it cannot follow {name} before the pause is over: {because}")
        });
    }

    /// The sentences that count now. After a pause the upstream may not answer at first, and nothing is compared.
    pub fn told(&self, now: Millis, is_paused: bool) -> Vec<String> {
        let dropped = self.dropped.as_ref().filter(|(_, at)| now < at + DROPPED_MS);
        let upstream = self.upstream.clone().filter(|_| is_paused);
        dropped.map(|(text, _)| text.clone()).into_iter().chain(upstream).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An action that was planned for the night is looked for in the morning.
    /// Spec: SD-10.
    #[test]
    fn a_schedule_that_was_dropped_is_told_for_an_hour() {
        let mut remarks = Remarks::default();
        assert!(remarks.told(1_000, false).is_empty());
        remarks.drops("restart", "23:30", "is long overdue", 1_000);
        let text = "the restart that was scheduled for 23:30 is long overdue, and was dropped";
        assert_eq!(remarks.told(3_600_999, false), [text]);
        assert!(remarks.told(3_601_000, false).is_empty());
    }

    /// It said so until the new leader answered.
    #[test]
    fn no_upstream_waits_for_a_pause_that_is_over() {
        let mut remarks = Remarks::default();
        remarks.upstream_waits(Some(("n2", "we have more")));
        assert_eq!([true, false].map(|is_paused| remarks.told(0, is_paused).len()), [1, 0]);
    }
}
