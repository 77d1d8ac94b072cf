//! Summarizes for operators which members have promised not to become leader (`failsafe_mode`), and
//! until when.
use super::Failsafe;
use crate::cluster::Millis;
use crate::consensus::context::Context;
use crate::view::Promises;

impl Failsafe {
    /// Returns the promises received so far, or `None` if an arbiter is responding or the mode is
    /// off. `deadline` is the lease deadline. If the lease depends on promises, every member has
    /// promised until at least that time.
    pub fn summary(&self, ctx: &Context, deadline: Option<Millis>) -> Option<Promises> {
        if self.rounds.is_empty() && !self.is_active() {
            return None;
        }
        let mut summary = Promises { since: self.since, ..Promises::default() };
        // A response is late if it has not arrived when the next renewal is sent.
        let is_late = self.rounds.len() > 1;
        for id in self.others(ctx)? {
            let mut newest = self.rounds.values().rev();
            let promised_round = newest.find(|round| round.promised.contains(&id));
            let until = promised_round.map(|round| round.sent + round.ttl_ms);
            if let Some(until) = until.or(deadline.filter(|_| self.is_active() && !is_late)) {
                summary.until.insert(id, until);
            } else if is_late {
                summary.missing.insert(id);
            }
        }
        Some(summary)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::cluster::state::{ClusterState, Failsafe as Known, Lease, Member, Purpose};
    use crate::consensus::context::Example;
    use crate::consensus::lease::Renewal;

    /// The operator needs to know which unresponsive member will cause the leader to stop.
    /// Spec: FS-29.
    #[test]
    fn summary_names_member_with_missing_promise() {
        let known = Known { members: [1, 2, 3].into(), named_by: 7, ..Known::default() };
        let example = Example::of(ClusterState {
            lease: Some(Lease::new(1, 4, 6_000, Purpose::Lead)),
            members: (1..=3).map(|id| (id, Member::default())).collect(),
            failsafe: Some(known),
            ..ClusterState::default()
        });
        let mut failsafe = Failsafe::default();
        assert_eq!(
            failsafe.summary(&example.at(3_000), Some(9_000)),
            None,
            "an arbiter is responding"
        );
        let renewal = |serial| Renewal { epoch: 4, serial, nonce: [serial, 0] };
        let mut ask = |serial, now, responders: &[u64]| {
            let ctx = example.at(now);
            failsafe.start_round(&ctx, renewal(serial), 6_000);
            for id in responders {
                failsafe.promised(&ctx, *id, renewal(serial), 6_000);
            }
            failsafe.summary(&ctx, Some(9_300)).expect("no arbiter is responding")
        };
        let all = ask(1, 4_000, &[2, 3]);
        assert_eq!((all.since, all.until), (Some(4_000), [(2, 9_300), (3, 9_300)].into()));
        ask(2, 5_000, &[2]);
        let partial = ask(3, 6_000, &[2]);
        assert_eq!((partial.until, partial.missing), ([(2, 12_000)].into(), BTreeSet::from([3])));
        failsafe.arbiter_acked(7_000);
        assert_eq!(failsafe.summary(&example.at(7_000), Some(9_300)), None);
    }
}
