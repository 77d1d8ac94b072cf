//! Compares each member's sort order with the record, and decides when the record changes.
use super::{Order, RecordedOrder, difference};
use crate::cluster::facts::Facts;
use crate::cluster::state::ClusterState;
use crate::cluster::state::command::{Command, Outcome};

impl ClusterState {
    /// Returns the collations for which the member's order is known to differ from the record.
    pub fn differing_collations<'a>(&self, facts: &'a Facts) -> Vec<&'a str> {
        let (Some(recorded), Some(report)) = (&self.sort_order, &facts.sort_order) else {
            return Vec::new();
        };
        let differs = |(name, own): &(&String, &Order)| {
            recorded.collations.get(*name).is_some_and(|order| order.hash != own.hash)
        };
        report.own.iter().filter(differs).map(|(name, _)| name.as_str()).collect()
    }

    /// Returns true if the member's indexes would return wrong results. An unknown order does not
    /// count.
    pub fn sorts_differently(&self, facts: &Facts) -> bool {
        !self.differing_collations(facts).is_empty()
    }

    /// Returns true if the member must serve no reads, because its order differs or because it has
    /// not replayed the REINDEX that preceded the record.
    pub(crate) fn has_unusable_indexes(&self, facts: &Facts) -> bool {
        let rebuilt_at = self.sort_order.as_ref().and_then(|recorded| recorded.rebuilt_at);
        let standby = facts.sql.as_ref().filter(|sql| sql.in_recovery);
        let has_old_indexes = standby
            .zip(rebuilt_at)
            .is_some_and(|(sql, (timeline, at))| sql.timeline <= timeline && sql.replay_lsn < at);
        has_old_indexes || self.sorts_differently(facts)
    }

    /// Returns the line for the log and the member list if the member's order differs.
    pub fn sort_order_notice(&self, facts: &Facts) -> Option<String> {
        let collations = self.differing_collations(facts);
        (!collations.is_empty()).then(|| difference(&collations.join(", ")))
    }

    /// Returns the entry that adds the collations that have come into use and removes the unused
    /// ones, or `None` if no entry is due. `leader` is the lease holder's current report.
    pub(crate) fn sort_order_to_record(&self, leader: &Facts) -> Option<Command> {
        self.next_record(leader, false)
    }

    /// Returns the entry with which the operator makes the leader's order the cluster's, or `None`
    /// if that would change nothing.
    pub fn sort_order_after_reindex(&self, leader: &Facts) -> Option<Command> {
        self.next_record(leader, true)
    }

    fn next_record(&self, leader: &Facts, is_rebuilt: bool) -> Option<Command> {
        // Recording raises the feature level, which must happen together with the defaults.
        let report = leader.sort_order.as_ref().filter(|_| self.safe_defaults.is_some())?;
        let none = RecordedOrder::default();
        let recorded = self.sort_order.as_deref().unwrap_or(&none);
        let mut collations = recorded.collations.clone();
        collations.retain(|name, _| !report.unused.contains(name));
        for (name, own) in &report.own {
            let source = report.source.get(name).filter(|_| self.standby.is_some());
            let kept = recorded.collations.get(name).filter(|_| !is_rebuilt).map(|it| &it.hash);
            let hash = source.or(kept).unwrap_or(&own.hash).clone();
            collations.insert(name.clone(), Order { hash, ..own.clone() });
        }
        if collations == recorded.collations {
            return None;
        }
        let primary = leader.sql.as_ref().filter(|sql| is_rebuilt && !sql.in_recovery);
        let rebuilt_at = primary.map(|sql| (sql.timeline, sql.flush_lsn)).or(recorded.rebuilt_at);
        let order = RecordedOrder { version: recorded.version + 1, collations, rebuilt_at };
        Some(Command::SetSortOrder { epoch: self.lease.as_ref()?.epoch, order })
    }

    pub(in crate::cluster) fn set_sort_order(
        &mut self,
        epoch: u64,
        order: RecordedOrder,
    ) -> Outcome {
        if order.version != self.sort_order.as_ref().map_or(0, |it| it.version) + 1 {
            return Outcome::refused("the sort order was changed concurrently");
        }
        self.with_lease(epoch, |state| state.sort_order = Some(order.into()))
    }
}
