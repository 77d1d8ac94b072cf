//! Detects a standby that no longer has the WAL for which it was elected.
//!
//! An election compares the positions that running servers remember. Their files can be replaced,
//! damaged or reverted afterwards, and a promotion would then silently drop commits (P2).
use crate::cluster::state::ClusterState;
use crate::postgres::wal::lsn::Lsn;
use crate::problem::{Problem, problem};
use crate::quoting::ctl;

/// The position that a member had when it was elected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Elected {
    pub timeline: u32,
    pub lsn: Lsn,
}

impl Elected {
    /// Returns the position in the last election that `name` has won. Returns `None` if a recovery,
    /// a cutover or a change of sites has followed, and in a standby cluster.
    pub fn of(cluster: &ClusterState, name: &str) -> Option<Elected> {
        let mut decisions = cluster.decisions.iter().rev().take_while(|it| !it.is_recovery());
        let won = decisions.find(|it| it.winner.as_deref() == Some(name))?;
        let previous = won.previous().unwrap_or_default();
        let (timeline, lsn) = won.chosen()?.position()?;
        let is_current = previous.reserved.max(timeline) >= cluster.binds_from;
        (is_current && !previous.standby && cluster.standby.is_none())
            .then_some(Elected { timeline, lsn })
    }

    /// Returns the number of bytes that a member has lost if its WAL now ends at `end`.
    pub fn lost_bytes(self, (timeline, end): (u32, Lsn)) -> u64 {
        if timeline > self.timeline { 0 } else { self.lsn.since(end) }
    }

    /// Checks that the member `name`, whose WAL ends at `end`, may be promoted.
    ///
    /// # Errors
    /// Returns the reason why it may not.
    pub fn check(self, name: &str, end: (u32, Lsn)) -> Result<(), Problem> {
        if self.lost_bytes(end) == 0 {
            return Ok(());
        }
        Err(problem!(
            "refusing the promotion: this member was elected with WAL up to {}, but its WAL now \
             ends at {}; start a member that has that WAL, or accept the loss with `{}`",
            self.lsn,
            end.1,
            ctl("failover").option("--candidate", name)
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::failover::previous::Previous;
    use crate::cluster::state::{Decision, MemberVerdict};

    fn won(name: &str, at: u64) -> Decision {
        let (member, outcome) = (name.to_owned(), String::from("chosen"));
        let mut chosen =
            MemberVerdict { member, outcome, rule: String::new(), inputs: String::new() };
        chosen.add_position(2, Lsn(at));
        let verdicts = vec![chosen, Previous { reserved: 3, ..Previous::default() }.to_verdict()];
        let (reason, at) = (String::new(), String::new());
        Decision { epoch: 1, winner: Some(name.into()), reason, verdicts, at }
    }

    /// A failover that accepts the loss elects the member again, at its lower position.
    #[test]
    fn last_won_election_applies_until_cutover_or_recovery() {
        let decisions = vec![won("a", 900), won("a", 500), won("b", 700)];
        let mut cluster = ClusterState { decisions, binds_from: 3, ..ClusterState::default() };
        assert_eq!(Elected::of(&cluster, "a"), Some(Elected { timeline: 2, lsn: Lsn(500) }));
        assert_eq!(Elected::of(&cluster, "c"), None);
        assert_eq!(Elected::of(&ClusterState { binds_from: 4, ..cluster.clone() }, "a"), None);
        cluster.decisions.push(Decision { winner: None, verdicts: Vec::new(), ..won("a", 0) });
        assert_eq!(Elected::of(&cluster, "a"), None);
    }

    #[test]
    fn only_shorter_wal_prevents_promotion() {
        let elected = Elected { timeline: 2, lsn: Lsn(500) };
        let is_promoted = |(timeline, end)| elected.check("a", (timeline, Lsn(end))).is_ok();
        let ends = [(2, 500), (1, 500), (3, 400), (2, 499)];
        assert_eq!(ends.map(is_promoted), [true, true, true, false]);
    }
}
