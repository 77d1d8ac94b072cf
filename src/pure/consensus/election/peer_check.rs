//! Keeps a site that was down from electing a primary after the other site has taken over (P1).
//!
//! A site counts as having been down from a restart of its daemons or a loss of its majority until
//! it has a leader in service again. Its members report that as `awaits_leader`, and poll
//! the other sites meanwhile. A recorded takeover also stops a site that was not down.
use crate::cluster::RaftId;
use crate::cluster::facts::{Facts, Phase};
use crate::cluster::standby_cluster::peer::PEER_WRITES;
use crate::cluster::state::command::Command;
use crate::cluster::state::{ClusterState, Decision, FailoverRequest};
use crate::consensus::context::Context;
use crate::consensus::peers::gossip::Gossip;

/// What this member knows about the service of its site.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub enum Continuity {
    /// The other site may have taken over.
    #[default]
    Interrupted,
    /// The site has had a majority since this member last saw a leader in service.
    Unbroken,
    /// The operator has requested a promotion with `--even-if-remote-writes`.
    Overridden,
}

impl Continuity {
    /// Follows the quorum and the replicated state. Called before every input, so that a daemon
    /// that was frozen also notices the time without a quorum.
    pub(crate) fn update(&mut self, cluster: &ClusterState, has_quorum: bool) {
        if !has_quorum {
            *self = Continuity::Interrupted;
        } else if let Some(standby) = &cluster.standby {
            if standby.order.as_ref().is_some_and(|order| order.even_if_remote_writes) {
                *self = Continuity::Overridden;
            } else if *self == Continuity::Overridden {
                *self = Continuity::Unbroken;
            }
        }
    }

    /// Records a report that has just arrived.
    pub(crate) fn observe(&mut self, facts: &Facts) {
        if facts.is_writable() || *self == Continuity::Interrupted && serves(facts) {
            *self = Continuity::Unbroken;
        }
    }

    /// Returns `awaits_leader` for this member's next report. The result does not depend on
    /// `peer_cluster`, because a daemon's first report can precede the replay of that setting.
    pub(crate) fn report(
        &mut self,
        ctx: &Context,
        gossip: &Gossip,
        voters: &[RaftId],
        own: &Facts,
    ) -> bool {
        if *self == Continuity::Unbroken && has_majority_returned(ctx, gossip, voters) {
            *self = Continuity::Interrupted;
        }
        self.observe(own);
        *self == Continuity::Interrupted
    }
}

fn serves(facts: &Facts) -> bool {
    facts.is_writable() || facts.phase == Phase::LeadingStandby
}

fn awaits_leader(facts: &Facts) -> bool {
    facts.derived.awaits_leader
}

/// Returns true if the site has no leader in service, and has a majority only with voters that were
/// away. This reveals a loss of the majority that was shorter than `ttl`.
fn has_majority_returned(ctx: &Context, gossip: &Gossip, voters: &[RaftId]) -> bool {
    let report = |id: &RaftId| gossip.recent(ctx, *id);
    let has_leader = ctx.cluster.members.keys().filter_map(report).any(serves);
    let present = voters.iter().filter_map(report).count();
    let returned = voters.iter().filter_map(report).filter(|it| awaits_leader(it)).count();
    !has_leader && returned > 0 && 2 * (present - returned) <= voters.len()
}

/// Returns true if the election must have no winner. `reports` are those of all responders.
pub(super) fn refuses(cluster: &ClusterState, winner: Option<&Facts>, reports: &[&Facts]) -> bool {
    let is_found = reports.iter().any(|facts| cluster.is_superseded_for(facts));
    let is_reported = reports.iter().any(|facts| cluster.takeover_with(Some(facts)).is_some());
    let is_taken_over = is_reported || cluster.takeover().is_some();
    let Some(winner) = winner else { return is_found || is_taken_over };
    let is_named =
        failover_request(cluster).is_some_and(|it| it.candidate.as_ref() == Some(&winner.name));
    // A grant can overrule only a takeover that is stored.
    let is_overruled = is_named && is_refusal_recorded(cluster);
    if is_taken_over {
        return !is_overruled || cluster.takeover().is_none();
    }
    if winner.is_writable() || is_overruled {
        return false;
    }
    // The winner's own poll counts even if the winner does not report `awaits_leader`.
    is_found && awaits_leader(winner) || cluster.is_superseded_for(winner)
}

/// Turns `decision` into a refusal.
pub(super) fn refusal(mut decision: Decision) -> Decision {
    (decision.winner, decision.reason) = (None, PEER_WRITES.into());
    for verdict in decision.verdicts.iter_mut().filter(|it| it.outcome != "refused") {
        verdict.outcome = "eligible".into();
        verdict.rule = "is not promoted while peer_cluster accepts writes".into();
    }
    decision
}

/// Returns the command that must precede `command` if that is the first refusal. It cancels an
/// earlier failover request, so that every request after a refusal is a later decision.
pub(crate) fn cancellation(cluster: &ClusterState, command: &Command) -> Option<Command> {
    let Command::NobodyEligible { decision } = command else { return None };
    if decision.reason != PEER_WRITES || is_refusal_recorded(cluster) {
        return None;
    }
    Some(Command::ClearFailover { expected: Some(failover_request(cluster)?.clone()) })
}

/// A switchover was requested while this cluster had a primary, so it overrides nothing.
fn failover_request(cluster: &ClusterState) -> Option<&FailoverRequest> {
    cluster.active_request().filter(|request| request.leader.is_none())
}

fn is_refusal_recorded(cluster: &ClusterState) -> bool {
    cluster.was_refused_for_peer(cluster.epoch + 1)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::cluster::facts::RemoteFacts;
    use crate::cluster::facts::sql::SqlFacts;
    use crate::cluster::state::{Initialize, Member, PromotionOrder, Standby};
    use crate::consensus::context::Example;
    use crate::consensus::io::Outbox;
    use crate::consensus::message::Greeting;
    use crate::postgres::state::PgState;

    fn cluster() -> ClusterState {
        ClusterState {
            config: Some(json!({"peer_cluster": {"host": "r"}})),
            initialize: Initialize::Done { system_identifier: "771".into() },
            members: [1, 2, 3].map(|id| (id, Member::default())).into(),
            ..ClusterState::default()
        }
    }

    fn replica(raft_id: RaftId) -> Facts {
        Facts { raft_id, name: format!("n{raft_id}"), ..Facts::default() }
    }

    fn primary(raft_id: RaftId) -> Facts {
        Facts { state: PgState::Running, sql: Some(SqlFacts::default()), ..replica(raft_id) }
    }

    fn returned(raft_id: RaftId) -> Facts {
        let mut facts = replica(raft_id);
        facts.derived.awaits_leader = true;
        facts
    }

    fn finder(raft_id: RaftId) -> Facts {
        Facts { remote: Some(Box::new(RemoteFacts::of_primary("771", 2))), ..returned(raft_id) }
    }

    /// Returns true if member 1 awaits a leader after it has received the reports of `others`.
    fn awaits(mut continuity: Continuity, others: &[Facts]) -> bool {
        let example = Example::of(cluster());
        let (ctx, mut gossip, mut out) = (example.at(1), Gossip::new(1), Outbox::default());
        gossip.receive(&ctx, &mut out, replica(1).into());
        for facts in others {
            let (id, addr) = (facts.raft_id, facts.name.clone());
            gossip.on_handshake(&ctx, &mut out, Greeting { id, addr, ..Greeting::default() });
            gossip.receive(&ctx, &mut out, facts.clone().into());
        }
        continuity.report(&ctx, &gossip, &[1, 2, 3], &replica(1))
    }

    #[test]
    fn survivor_awaits_leader_only_if_majority_has_returned() {
        let survivor = |others: &[Facts]| awaits(Continuity::Unbroken, others);
        assert!(survivor(&[returned(2), returned(3)]) && survivor(&[returned(2)]));
        assert!(!survivor(&[replica(2)]), "an ordinary failover");
        assert!(!survivor(&[replica(2), returned(3)]), "only the primary has rebooted");
    }

    #[test]
    fn loss_of_quorum_counts_until_a_leader_is_in_service() {
        let mut continuity = Continuity::Unbroken;
        continuity.update(&cluster(), false);
        continuity.update(&cluster(), true);
        continuity.observe(&replica(2));
        assert!(awaits(continuity, &[replica(2), replica(3)]));
        continuity.observe(&primary(2));
        assert!(!awaits(continuity, &[replica(2), replica(3)]));
    }

    #[test]
    fn forced_promotion_overrides_peer_until_its_primary_is_in_service() {
        let order = Some(PromotionOrder { token: None, even_if_remote_writes: true });
        let standby = Some(Standby { order, ..Standby::default() });
        let mut continuity = Continuity::Interrupted;
        continuity.update(&ClusterState { standby, ..cluster() }, true);
        continuity.observe(&Facts { phase: Phase::LeadingStandby, ..replica(1) });
        continuity.update(&cluster(), true);
        assert!(!awaits(continuity, &[returned(2), returned(3)]));
        continuity.observe(&primary(1));
        assert!(awaits(continuity, &[returned(2), returned(3)]));
    }

    /// Spec: HND-2.
    #[test]
    fn poll_of_any_member_stops_only_a_site_that_was_down() {
        let is_refused = |winner: Facts| refuses(&cluster(), Some(&winner), &[&winner, &finder(2)]);
        assert!(is_refused(returned(1)));
        assert!(!is_refused(replica(1)) && !is_refused(primary(1)));
        assert!(!refuses(&cluster(), Some(&returned(1)), &[&returned(1), &returned(2)]));
    }

    #[test]
    fn only_failover_after_a_refusal_overrides_peer() {
        let request = FailoverRequest { candidate: Some("n1".into()), ..Default::default() };
        let failover = Command::SetFailover { request };
        let is_refused = |it: &ClusterState| refuses(it, Some(&finder(1)), &[&finder(1)]);
        let mut cluster = cluster();
        cluster.apply(1, failover.clone());
        assert!(is_refused(&cluster));

        let (reason, verdicts, at) = (String::new(), Vec::new(), String::new());
        let decision = refusal(Decision { epoch: 1, winner: None, reason, verdicts, at });
        let record = Command::NobodyEligible { decision };
        let cancel = cancellation(&cluster, &record).expect("the request is canceled");
        cluster.apply(2, cancel);
        cluster.apply(3, record.clone());
        assert!(is_refused(&cluster));

        cluster.apply(4, failover);
        assert!(!is_refused(&cluster) && cancellation(&cluster, &record).is_none());
    }
}
