//! Records leader changes in the replicated state: the timing of their phases and the WAL that each
//! new leader lacked.
use super::data_loss::Loss;
use super::phases::LeaderChange;
use crate::cluster::state::command::{Command, Outcome};
use crate::cluster::state::{ClusterState, Decision, HistoryRow};
use crate::postgres::wal::timeline_history::Switch;
use crate::problem::Problem;

/// Maximum number of leader changes that are retained.
const CHANGES_MAX: usize = 100;

/// Returns the entries to propose before `command`, if it records a promotion. They add the rows of
/// the preceding primaries that failed before they could record their own promotions.
pub fn missing_rows(cluster: &ClusterState, command: &Command) -> Vec<Command> {
    let Command::AddHistory { row, way, .. } = command else { return Vec::new() };
    let recorded = cluster.history.last().map_or(0, |row| row.timeline);
    let entry = |index: usize| {
        let (left, timeline) = (way[index - 1], way[index].timeline);
        let began_it = |it: &&Decision| {
            it.previous().is_some_and(|old| old.reserved == timeline && !old.standby)
        };
        let grant = cluster.decisions.iter().rev().find(began_it)?;
        let (timestamp, new_leader) = (grant.at.clone(), grant.winner.clone()?);
        let row = HistoryRow {
            timeline: left.timeline,
            lsn: left.at,
            timestamp,
            new_leader,
            ..row.clone()
        };
        Some(Command::AddHistory { row, timeline, way: way[..index].to_vec() })
    };
    // An earlier timeline may belong to the other site.
    let is_missing = |index: &usize| {
        way[index - 1].timeline > recorded && way[*index].timeline >= cluster.binds_from
    };
    (1..way.len()).filter(is_missing).filter_map(entry).collect()
}

impl ClusterState {
    pub(crate) fn record_phases(&mut self, change: LeaderChange) -> Outcome {
        if self.leader_changes.iter().any(|known| known.epoch == change.epoch) {
            return Outcome::refused("the phases of this leader change are already recorded");
        }
        self.leader_changes.push(change);
        let excess = self.leader_changes.len().saturating_sub(CHANGES_MAX);
        self.leader_changes.drain(..excess);
        Outcome::Done
    }

    /// Checks that `loss` adds information to the recorded loss.
    ///
    /// # Errors
    /// Returns an error if it adds nothing, or if the state cannot record it yet.
    pub fn check_loss(&self, loss: &Loss) -> Result<(), Problem> {
        self.check_events_supported()?;
        let known = self.losses.iter().find(|known| known.left == loss.left);
        match known.is_none_or(|known| loss.adds_to(known)) {
            true => Ok(()),
            false => Err("this loss is already recorded in at least as much detail".into()),
        }
    }

    pub(crate) fn record_loss(&mut self, mut loss: Loss) -> Outcome {
        if let Err(why) = self.check_loss(&loss) {
            return Outcome::refused(why);
        }
        if let Some(known) = self.losses.iter().position(|known| known.left == loss.left) {
            loss.bytes = loss.bytes.max(self.losses.remove(known).bytes);
        }
        self.losses.push(loss);
        let excess = self.losses.len().saturating_sub(CHANGES_MAX);
        self.losses.drain(..excess);
        Outcome::Done
    }

    /// Records the WAL that a new leader lacks compared with the previous leader's last reported
    /// LSN. Called when the new leader has started its timeline.
    pub(crate) fn record_loss_from_last_report(&mut self, at: &str) {
        let (timeline, end) = (self.status.timeline, self.status.optime);
        let kept = self.timelines.shared_position(timeline, end).filter(|_| timeline > 0);
        let Some((timeline, kept)) = kept.filter(|(_, kept)| *kept < end) else { return };
        let left = Switch { timeline, at: kept };
        self.record_loss(Loss { at: at.to_owned(), left, bytes: end.since(kept), found: None });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::failover::data_loss::Found;
    use crate::cluster::membership::node_key::NodeKey;
    use crate::cluster::state::{Member, Status};
    use crate::postgres::wal::lsn::Lsn;

    #[test]
    fn changes_are_recorded_once_and_oldest_are_evicted() {
        let mut state = ClusterState::default();
        let left = |at| Switch { timeline: 1, at: Lsn(at) };
        let change = |epoch| {
            let left = Some(left(epoch));
            LeaderChange { epoch, left, ..LeaderChange::default() }
        };
        for epoch in 1..=102 {
            assert_eq!(state.record_phases(change(epoch)), Outcome::Done);
        }
        assert!(matches!(state.record_phases(change(102)), Outcome::Refused(_)));
        assert_eq!((state.leader_changes.len(), state.leader_changes[0].epoch), (CHANGES_MAX, 3));
    }

    #[test]
    fn successor_records_promotion_of_failed_primary() {
        use crate::cluster::failover::previous::Previous;
        let verdicts = vec![Previous { reserved: 2, ..Previous::default() }.to_verdict()];
        let (winner, reason, at) = (Some("b".into()), String::new(), "then".into());
        let decisions = vec![Decision { epoch: 2, winner, reason, verdicts, at }];
        let mut state = ClusterState { decisions, ..ClusterState::default() };
        let row = |timeline, lsn, timestamp: &str, leader: &str| HistoryRow {
            timeline,
            lsn: Lsn(lsn),
            reason: String::new(),
            timestamp: timestamp.into(),
            new_leader: leader.into(),
        };
        let way = vec![Switch { timeline: 1, at: Lsn(7) }, Switch { timeline: 2, at: Lsn(9) }];
        let own = Command::AddHistory { row: row(2, 9, "now", "c"), timeline: 3, way };
        for command in missing_rows(&state, &own) {
            state.apply(1, command);
        }
        assert!(missing_rows(&state, &own).is_empty());
        state.apply(2, own);
        assert_eq!(state.history, [row(1, 7, "then", "b"), row(2, 9, "now", "c")]);
    }

    /// `a` had reported LSN 900 when its lease ended, and `b` continued from 700. The data of `a`
    /// becomes available later.
    #[test]
    fn loss_is_estimated_from_last_report_then_measured() {
        let member = |name: &str| Member {
            name: name.into(),
            key: Some(NodeKey([7; 32])),
            ..Member::default()
        };
        let members = [(1, member("a")), (2, member("b"))].into();
        let status = Status { optime: Lsn(900), timeline: 1 };
        let mut state = ClusterState { members, status, ..ClusterState::default() };
        let left = Switch { timeline: 1, at: Lsn(700) };
        let row = HistoryRow {
            timeline: 1,
            lsn: left.at,
            reason: String::new(),
            timestamp: String::from("then"),
            new_leader: String::from("b"),
        };
        let begun = Command::AddHistory { row, timeline: 2, way: vec![left] };
        let known = |state: &ClusterState| {
            let known = state.losses.iter();
            known.map(|loss| (loss.left, loss.bytes, loss.found.clone())).collect::<Vec<_>>()
        };
        assert_eq!(state.apply(1, begun.clone()), Outcome::Done);
        assert_eq!((known(&state), &*state.losses[0].at), (vec![(left, 200, None)], "then"));
        let found = |member: &str, commits| Found { member: member.into(), commits };
        let counted = |member: &str, bytes, commits| {
            let found = Some(found(member, commits));
            Command::NoteLoss { loss: Loss { at: String::from("later"), left, bytes, found } }
        };
        assert!(matches!(state.apply_of(1, 2, counted("b", 950, 9)), Outcome::Refused(_)));
        assert_eq!(state.apply_of(1, 3, counted("a", 950, 3)), Outcome::Done);
        assert_eq!(known(&state), [(left, 950, Some(found("a", 3)))]);
        assert!(matches!(state.apply_of(2, 4, counted("b", 990, 1)), Outcome::Refused(_)));
        assert_eq!(state.apply(5, begun), Outcome::Done);
        assert_eq!(
            known(&state),
            [(left, 950, Some(found("a", 3)))],
            "the history row was proposed again"
        );
    }

    /// WAL that the new leader has is not lost. No loss is estimated for a leader without a report.
    #[test]
    fn loss_is_not_recorded_without_evidence() {
        let lost = |timeline, reported| {
            let status = Status { optime: Lsn(reported), timeline };
            let member = Member { key: Some(NodeKey([7; 32])), ..Member::default() };
            let members = [(1, member)].into();
            let mut state = ClusterState { members, status, ..ClusterState::default() };
            state.timelines.record(2, &[Switch { timeline: 1, at: Lsn(700) }]);
            state.record_loss_from_last_report("");
            state.losses.len()
        };
        assert_eq!((lost(1, 700), lost(1, 701), lost(2, 900), lost(0, 900)), (0, 1, 0, 0));
    }
}
