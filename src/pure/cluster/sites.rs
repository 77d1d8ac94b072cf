//! Reads the sites of members from the replicated state, and stores the site of a switchover.
use super::RaftId;
use super::state::command::Outcome;
use super::state::{ClusterState, FailoverRequest, Member};

impl ClusterState {
    pub(crate) fn site_of(&self, id: RaftId) -> Option<&str> {
        self.members.get(&id)?.site()
    }

    /// Returns the leader, or the member that was last granted the lease if there is none.
    pub(crate) fn last_holder(&self) -> Option<(RaftId, &Member)> {
        let granted = || self.decisions.iter().rev().find_map(|it| it.winner.as_deref());
        self.member_named(self.leader().or_else(granted)?)
    }

    /// Returns Patroni's `current_site`: the site of the current or last leader.
    pub(crate) fn current_site(&self) -> Option<&str> {
        self.last_holder()?.1.site()
    }

    /// Returns false if the pending switchover is restricted to a site that `member` is not in.
    pub(crate) fn is_in_requested_site(&self, member: &Member) -> bool {
        self.failover_site.as_deref().is_none_or(|site| member.site() == Some(site))
    }

    /// Returns the site that wins a tie between candidates: the site of the switchover that the
    /// leader has handed over for, or else the last leader's site.
    pub(crate) fn preferred_site(&self) -> Option<&str> {
        let requested = self.active_request().and(self.failover_site.as_deref());
        requested.or_else(|| self.current_site())
    }

    pub(crate) fn switch_to_site(&mut self, request: FailoverRequest, site: String) -> Outcome {
        let outcome = self.set_failover(request);
        self.failover_site = Some(site);
        outcome
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::cluster::failover::wal_received::awaited;
    use crate::cluster::membership::node_key::NodeKey;
    use crate::cluster::state::command::Command;
    use crate::cluster::state::{Lease, Purpose};

    /// The entry as version 0.4.0 writes it.
    const ENTRY: &str = r#"{"SwitchToSite": {"site": "dc2",
        "request": {"leader": "n1", "candidate": null, "scheduled_at": null}}}"#;

    fn entry() -> Command {
        serde_json::from_str(ENTRY).expect("the entry is readable")
    }

    /// n1 leads. n1 and n2 are in dc1, and n3 is in dc2.
    fn cluster(version: &str) -> ClusterState {
        let member = |(id, site): (RaftId, &str)| {
            let (name, key) = (format!("n{id}"), Some(NodeKey([7; 32])));
            let mut member = Member { name, key, version: version.into(), ..Member::default() };
            member.tags.set_site(Some(site));
            (id, member)
        };
        ClusterState {
            members: [(1, "dc1"), (2, "dc1"), (3, "dc2")].map(member).into(),
            lease: Some(Lease::new(1, 4, 6_000, Purpose::Lead)),
            ..ClusterState::default()
        }
    }

    fn release(hand_over_to: Option<String>) -> Command {
        let (reason, shutdown) = (String::new(), None);
        Command::Release { epoch: 4, reason, shutdown, hand_over_to, carried_out: true }
    }

    /// Spec: SIT-3.
    #[test]
    fn leader_hands_over_only_within_requested_site() {
        let mut state = cluster("0.4.0");
        state.apply(1, entry());
        assert_eq!((awaited(&state, None), state.preferred_site()), (vec![3], Some("dc1")));
        state.apply(2, release(Some("n3".into())));
        assert_eq!(state.preferred_site(), Some("dc2"));
    }

    #[test]
    fn requested_site_ends_with_its_request() {
        let replacement = Command::SetFailover { request: FailoverRequest::default() };
        for end in [Command::ClearFailover { expected: None }, replacement, release(None)] {
            let mut state = cluster("0.4.0");
            state.apply(1, entry());
            assert_eq!(json!(state)["failover_site"], "dc2");
            state.apply(2, end);
            assert_eq!(json!(state).get("failover_site"), None);
        }
    }

    #[test]
    fn switchover_to_site_raises_the_feature_level() {
        let mut state = cluster("0.4.0");
        state.apply(1, entry());
        assert_eq!(state.feature_level(), "0.4.0");
    }
}
