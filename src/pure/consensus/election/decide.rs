//! Makes the election decision by ranking the members and recording a verdict for each.
use std::collections::BTreeSet;

use super::leader_seen::LeaderSeen;
use super::peer_check;
use crate::cluster::RaftId;
use crate::cluster::facts::Facts;
use crate::cluster::failover::backlog::streaming_lag;
use crate::cluster::failover::bounds::lower_bound::Sources;
use crate::cluster::failover::eligibility::{Candidate, Election, eligible};
use crate::cluster::failover::rank::rank;
use crate::cluster::failover::timelines::Timelines;
use crate::cluster::standby_cluster::handover::LACKS_HANDOVER;
use crate::cluster::standby_cluster::peer::NAMED_BY_OPERATOR;
use crate::cluster::state::lease_end::LeaseEnd;
use crate::cluster::state::{Decision, MemberVerdict};
use crate::consensus::context::Context;
use crate::consensus::peers::gossip::Gossip;
use crate::postgres::wal::lsn::Lsn;
use crate::stored::verdict::WITHOUT_HANDOVER;

/// Returns the best member among the responders, and the decision with its reasons.
pub fn decide(
    ctx: &Context,
    gossip: &Gossip,
    seen: &LeaderSeen,
    answered: &BTreeSet<RaftId>,
) -> (Option<RaftId>, Decision) {
    let fresh = |id: RaftId| gossip.facts_of(id).filter(|_| answered.contains(&id));
    let wanted = ctx.cluster.active_request().and_then(|f| f.candidate.as_deref());
    let (winner, verdicts) =
        ranked(ctx, seen, fresh, lower_bound(ctx, gossip, seen, fresh), wanted);
    let name = winner.and_then(|id| ctx.name_of(id)).map(str::to_string);
    let decision = Decision {
        epoch: ctx.cluster.epoch + 1,
        reason: reason(ctx, name.as_deref(), wanted),
        winner: name,
        verdicts,
        at: ctx.wall.to_string(),
    };
    let reports: Vec<&Facts> = answered.iter().filter_map(|id| fresh(*id)).collect();
    if peer_check::refuses(ctx.cluster, winner.and_then(fresh), &reports) {
        return (None, peer_check::refusal(decision));
    }
    (winner, decision)
}

/// Returns the member that would be chosen from the facts in `fresh`, without an operator request.
pub fn next_leader<'a>(
    ctx: &Context<'a>,
    gossip: &'a Gossip,
    seen: &LeaderSeen,
    fresh: impl Fn(RaftId) -> Option<&'a Facts>,
) -> Option<RaftId> {
    ranked(ctx, seen, &fresh, lower_bound(ctx, gossip, seen, &fresh), None).0
}

/// Returns an LSN that the last primary has reached, although no daemon may remember it.
fn lower_bound<'a>(
    ctx: &Context<'a>,
    gossip: &'a Gossip,
    seen: &LeaderSeen,
    fresh: impl Fn(RaftId) -> Option<&'a Facts>,
) -> Lsn {
    let sources = Sources {
        cluster: ctx.cluster,
        dynamic: ctx.dynamic,
        last: seen.last_leader(ctx.cluster),
        reports: gossip.received().values().map(|report| &*report.facts).collect(),
        fresh: ctx.cluster.members.keys().filter_map(|id| fresh(*id)).collect(),
    };
    sources.lower_bound()
}

/// Ranks the members. A planned handover between sites permits no lag, so only a failover request
/// promotes a member that lacks some of its WAL.
fn ranked<'a>(
    ctx: &Context<'a>,
    seen: &LeaderSeen,
    fresh: impl Fn(RaftId) -> Option<&'a Facts>,
    lower_bound: Lsn,
    wanted: Option<&'a str>,
) -> (Option<RaftId>, Vec<MemberVerdict>) {
    let forced = wanted.filter(|_| ctx.cluster.failover.iter().any(|it| it.leader.is_none()));
    let lacks_wal =
        |it: &Facts| seen.lacks_handover(ctx.cluster, it) && forced != Some(it.name.as_str());
    let (winner, mut verdicts) =
        rank_members(ctx, seen, |id| fresh(id).filter(|it| !lacks_wal(it)), lower_bound, wanted);
    for verdict in &mut verdicts {
        let facts = ctx.cluster.member_named(&verdict.member).and_then(|(id, _)| fresh(id));
        if facts.is_some_and(lacks_wal) {
            verdict.rule = LACKS_HANDOVER.into();
            verdict.inputs = WITHOUT_HANDOVER.into();
        }
    }
    (winner, verdicts)
}

fn rank_members<'a>(
    ctx: &Context<'a>,
    seen: &LeaderSeen,
    fresh: impl Fn(RaftId) -> Option<&'a Facts>,
    lower_bound: Lsn,
    wanted: Option<&'a str>,
) -> (Option<RaftId>, Vec<MemberVerdict>) {
    let timelines = seen.last_leader(ctx.cluster).timelines(ctx.cluster);
    let mut election = election(ctx, seen, &timelines, wanted);
    election.optime = election.optime.max(lower_bound);
    let end = seen.lease_end(ctx);
    let holder_if = |holds: fn(&LeaseEnd) -> bool| {
        let name = &end.as_ref().filter(|end| holds(end))?.holder;
        ctx.cluster.member_named(name).map(|(id, _)| id)
    };
    let last_primary = holder_if(LeaseEnd::wins_tie);
    let all = rank(&election, &candidates(ctx, &fresh, |_| true), last_primary);
    // A primary that gave way in a crash loop may run as a standby, but would fail again.
    let was_down = holder_if(|end| end.observed.was_down);
    let Some(failed) = was_down.filter(|id| wanted.is_none() && all.0 == Some(*id)) else {
        return all;
    };
    let others = rank(&election, &candidates(ctx, &fresh, |id| id != failed), None);
    if others.0.is_some() { others } else { all }
}

fn reason(ctx: &Context, winner: Option<&str>, wanted: Option<&str>) -> String {
    let mut reason = String::from(match (winner, wanted) {
        (None, _) => "no member is eligible",
        (Some(name), Some(wanted)) if name == wanted => NAMED_BY_OPERATOR,
        (Some(_), _) => "chosen automatically",
    });
    let idle = ctx.cluster.failover.as_ref().and_then(|f| f.candidate.as_deref());
    let why = idle.and_then(|named| Some((named, ctx.cluster.inactive_request_reason(named)?)));
    if let Some((named, why)) = why {
        reason.push_str(&format!("; the request for {named} did not apply: {why}"));
    }
    reason
}

/// Returns true if this node holds the lease but is not writing or has a hanging PostgreSQL, and
/// another member could take over. This is based on the last received facts. The arbiter requests
/// current ones.
pub fn another_can_lead(ctx: &Context, gossip: &Gossip, seen: &LeaderSeen) -> bool {
    let own = gossip.facts_of(ctx.own.id).filter(|facts| !facts.hangs());
    let writes = own.and_then(|facts| facts.sql.as_ref()).is_some_and(|sql| !sql.in_recovery);
    !writes && has_successor(ctx, gossip, seen)
}

/// Like [`another_can_lead`], but whatever the state of this node's PostgreSQL.
pub(crate) fn has_successor(ctx: &Context, gossip: &Gossip, seen: &LeaderSeen) -> bool {
    if ctx.cluster.lease.as_ref().is_none_or(|lease| lease.holder != ctx.own.id) {
        return false;
    }
    let recent = |id| gossip.recent(ctx, id).filter(|it| !seen.lacks_handover(ctx.cluster, it));
    let candidates = candidates(ctx, recent, |id| id != ctx.own.id);
    let timelines = seen.last_leader(ctx.cluster).timelines(ctx.cluster);
    let own = gossip.facts_of(ctx.own.id).and_then(|facts| facts.sql.as_ref());
    // The writes since a streaming standby's report are not lag.
    let optime_at_report = |standby: &Facts| {
        let lag = streaming_lag(own?, standby)?;
        Some(Lsn(standby.sql.as_ref()?.position().0.saturating_add(lag)))
    };
    let lower_bound = lower_bound(ctx, gossip, seen, |id| gossip.recent(ctx, id));
    candidates.iter().any(|candidate| {
        let mut election = election(ctx, seen, &timelines, None);
        election.optime = election.optime.max(lower_bound);
        let optime = candidate.fresh.and_then(optime_at_report);
        election.optime = optime.map_or(election.optime, |at| at.min(election.optime));
        eligible(&election, &candidates, candidate).is_ok()
    })
}

fn candidates<'a>(
    ctx: &Context<'a>,
    fresh: impl Fn(RaftId) -> Option<&'a Facts>,
    is_candidate: impl Fn(RaftId) -> bool,
) -> Vec<Candidate<'a>> {
    let members = ctx.cluster.members.iter().filter(|(id, _)| is_candidate(**id));
    members.map(|(id, member)| Candidate { id: *id, member, fresh: fresh(*id) }).collect()
}

fn election<'a>(
    ctx: &Context<'a>,
    seen: &LeaderSeen,
    timelines: &'a Timelines,
    wanted: Option<&'a str>,
) -> Election<'a> {
    let request = ctx.cluster.failover.as_ref();
    let led_on = seen.last_leader(ctx.cluster).led_on(ctx.cluster);
    let newest = led_on.unwrap_or_else(|| seen.timeline(ctx.cluster));
    Election {
        cluster: ctx.cluster,
        dynamic: ctx.dynamic,
        timelines,
        optime: seen.optime(ctx.cluster, timelines),
        timeline: newest.max(ctx.cluster.status.timeline),
        led_on,
        wanted,
        forced: request.is_some_and(|request| request.leader.is_none()),
        is_scheduled: request.is_some_and(|request| request.scheduled_at.is_some()),
        leader_runs: false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::facts::sql::{SqlFacts, Walsender};
    use crate::cluster::failover::cause::Cause;
    use crate::cluster::failover::last_leader::LastLeader;
    use crate::cluster::state::command::Command;
    use crate::cluster::state::{ClusterState, FailoverRequest, Lease, Member, Purpose, Sync};
    use crate::consensus::context::{Example, Role, Settings};
    use crate::consensus::election::ending::Ending;
    use crate::consensus::io::Outbox;
    use crate::consensus::message::Greeting;
    use crate::postgres::state::PgState;
    use crate::postgres::wal::timeline_history::Switch;

    #[test]
    fn decision_reason_explains_choice_and_ignored_request() {
        let reason_for = |cluster: &ClusterState, winner: Option<&str>, wanted: Option<&str>| {
            let (own, dynamic, role) = (Settings::example(1), cluster.dynamic(), Role::default());
            let ctx = Context { now: 1, wall: "", own: &own, cluster, dynamic: &dynamic, role };
            reason(&ctx, winner, wanted)
        };
        let mut cluster = ClusterState::default();
        assert_eq!(reason_for(&cluster, None, None), "no member is eligible");
        assert_eq!(reason_for(&cluster, Some("a"), Some("a")), "named by the operator");
        assert_eq!(reason_for(&cluster, Some("a"), Some("b")), "chosen automatically");
        let candidate = Some(String::from("b"));
        cluster.failover = Some(FailoverRequest { candidate, ..FailoverRequest::default() });
        let idle =
            "chosen automatically; the request for b did not apply: the leader did not hand over";
        assert_eq!(reason_for(&cluster, Some("a"), None), idle);
    }

    /// Member 1 was promoted manually while the leader was on timeline 3. If another lease was
    /// granted since, its holder may have started a newer timeline.
    #[test]
    fn last_leaders_timeline_applies_until_next_grant() {
        let example =
            |epoch, lease| Example::of(ClusterState { lease, epoch, ..ClusterState::default() });
        let led = example(4, Some(Lease::new(2, 4, 6_000, Purpose::Lead)));
        let mut seen = LeaderSeen::default();
        for (raft_id, timeline) in [(2, 3), (1, 4)] {
            let sql = Some(SqlFacts { timeline, ..SqlFacts::default() });
            seen.observe(&led.at(1), &Facts { raft_id, sql, ..Facts::default() });
        }
        let timelines = Timelines::default();
        let bound = |epoch| {
            let free = example(epoch, None);
            let made = election(&free.at(2), &seen, &timelines, None);
            (made.led_on, made.timeline)
        };
        assert_eq!((bound(4), bound(5)), ((Some(3), 3), (None, 4)));
        let mut recorded = example(4, None);
        recorded.cluster.status.timeline = 6;
        let made = election(&recorded.at(2), &seen, &timelines, None);
        assert_eq!((made.led_on, made.timeline), (Some(6), 6), "the holder was promoted again");
    }

    /// Returns a cluster with members 1 and 2 and no leader.
    fn two_members() -> ClusterState {
        let members = [1, 2].map(|id| (id, Member { name: format!("n{id}"), ..Member::default() }));
        ClusterState { members: members.into(), ..ClusterState::default() }
    }

    fn standby(raft_id: RaftId) -> Facts {
        let sql = SqlFacts { in_recovery: true, timeline: 1, ..SqlFacts::default() };
        let (name, state) = (format!("n{raft_id}"), PgState::Running);
        Facts { raft_id, name, has_postgres: true, state, sql: Some(sql), ..Facts::default() }
    }

    #[test]
    fn next_leader_is_chosen_among_responders() {
        let (example, facts) = (Example::of(two_members()), [standby(1), standby(2)]);
        let next = |answers: &[RaftId]| {
            let answered = |it: &&Facts| answers.contains(&it.raft_id);
            let fresh = |id: RaftId| facts.iter().filter(answered).find(|it| it.raft_id == id);
            next_leader(&example.at(1), &Gossip::new(1), &LeaderSeen::default(), fresh)
        };
        assert_eq!([next(&[1, 2]), next(&[2]), next(&[])], [Some(1), Some(2), None]);
    }

    /// A change of primary has a cost, but a primary that gave way must not return for that reason.
    #[test]
    fn last_primary_wins_tie_unless_it_gave_way() {
        let chosen = |cause: Cause, ahead: Lsn| {
            let lease = Some(Lease::new(2, 4, 6_000, Purpose::Lead));
            let mut cluster = ClusterState { lease, epoch: 4, ..two_members() };
            let reason = cause.expiry_reason("n2", 6_000, "");
            let over = Command::LeaseOver { epoch: 4, reason, last: None, judged_at: None };
            let mut seen = LeaderSeen::default();
            seen.record_end(Ending::of(&cluster, &over).map(|it| it.end));
            cluster.apply(1, over);
            let (example, mut facts) = (Example::of(cluster), [standby(1), standby(2)]);
            facts[0].sql.iter_mut().for_each(|sql| sql.receive_lsn = ahead);
            let fresh = |id: RaftId| facts.iter().find(|it| it.raft_id == id);
            let (_, verdicts) = ranked(&example.at(1), &seen, fresh, Lsn(0), None);
            let winner = verdicts.into_iter().find(|it| it.outcome == "chosen").expect("a winner");
            format!("{} {}", winner.member, winner.rule)
        };
        assert_eq!(
            chosen(Cause::Unreachable, Lsn(0)),
            "n2 ties with n1 at 0/0 and is chosen because it was the primary"
        );
        assert_eq!(chosen(Cause::Unreachable, Lsn(8)), "n1 is furthest ahead");
        assert_eq!(chosen(Cause::DiskHung, Lsn(0)), "n1 ties with n2 at 0/0 and is chosen by name");
    }

    /// The last leader was partitioned before the switch point of its timeline was recorded.
    #[test]
    fn wal_that_last_leader_lacked_gives_no_advantage() {
        let epoch = 4;
        let mut example = Example::of(ClusterState { epoch, ..two_members() });
        example.dynamic.check_timeline = false;
        let left = Some(Switch { timeline: 1, at: Lsn(500) });
        let last_leader = LastLeader { epoch, on: 2, at: Lsn(600), left };
        let mut seen = LeaderSeen::default();
        seen.observe(
            &example.at(1),
            &Facts { raft_id: 1, derived: last_leader.into(), ..Facts::default() },
        );
        let facts = [(1, 500), (2, 900)].map(|(id, at)| {
            let mut facts = standby(id);
            facts.sql.iter_mut().for_each(|sql| sql.receive_lsn = Lsn(at));
            facts
        });
        let fresh = |id: RaftId| facts.iter().find(|it| it.raft_id == id);
        assert_eq!(
            next_leader(&example.at(1), &Gossip::new(1), &seen, fresh),
            Some(1),
            "the name decides"
        );
    }

    /// A switchover scheduled for next week does not determine today's candidate.
    #[test]
    fn request_applies_once_leader_has_handed_over() {
        let candidate = Some(String::from("n2"));
        let failover = Some(FailoverRequest { candidate, ..FailoverRequest::default() });
        let cluster = ClusterState { failover, ..two_members() };
        let chosen = |failover_in_force| {
            let example = Example::of(ClusterState { failover_in_force, ..cluster.clone() });
            let (ctx, mut gossip) = (example.at(1), Gossip::new(1));
            for id in [1, 2] {
                gossip.receive(&ctx, &mut Outbox::default(), standby(id).into());
            }
            decide(&ctx, &gossip, &LeaderSeen::default(), &[1, 2].into()).0
        };
        assert_eq!((chosen(false), chosen(true)), (Some(1), Some(2)));
    }

    /// Only a failover may lose commits. A switchover was requested while a leader was available to
    /// send them. Promise P2.
    #[test]
    fn switchover_selects_only_sync_standby() {
        let chosen = |leader: Option<&str>| {
            let (leader, candidate) = (leader.map(str::to_owned), Some(String::from("n2")));
            let sync_standby = vec![String::from("n1")];
            let example = Example::of(ClusterState {
                config: Some(serde_json::json!({ "synchronous_mode": true })),
                sync: Some(Sync { leader: "n3".into(), sync_standby, ..Sync::default() }),
                failover: Some(FailoverRequest { leader, candidate, scheduled_at: None }),
                failover_in_force: true,
                ..two_members()
            });
            let (ctx, mut gossip) = (example.at(1), Gossip::new(1));
            for id in [1, 2] {
                gossip.receive(&ctx, &mut Outbox::default(), standby(id).into());
            }
            decide(&ctx, &gossip, &LeaderSeen::default(), &[1, 2].into()).0
        };
        assert_eq!((chosen(Some("n3")), chosen(None)), (Some(1), Some(2)));
    }

    /// A member's earlier report does not show its current position. Promise P2.
    #[test]
    fn only_member_that_responded_in_round_is_chosen() {
        let members = [(2, Member { name: String::from("n2"), ..Member::default() })].into();
        let example = Example::of(ClusterState { members, ..ClusterState::default() });
        let (ctx, mut gossip) = (example.at(1), Gossip::new(1));
        gossip.receive(&ctx, &mut Outbox::default(), standby(2).into());
        let chosen =
            |answered: BTreeSet<RaftId>| decide(&ctx, &gossip, &LeaderSeen::default(), &answered).0;
        assert_eq!((chosen([2].into()), chosen([].into())), (Some(2), None));
    }

    /// Returns whether a standby could take over from node 1, which has the facts `own`.
    fn can_step_down(holder: RaftId, own: Facts, is_connected: bool) -> bool {
        let lease = Some(Lease::new(holder, 4, 6_000, Purpose::Lead));
        let example = Example::of(ClusterState { lease, ..two_members() });
        let (ctx, mut gossip, mut out) = (example.at(1), Gossip::new(1), Outbox::default());
        if is_connected {
            gossip.on_handshake(&ctx, &mut out, Greeting { id: 2, ..Greeting::default() });
        }
        for facts in [own, standby(2)] {
            gossip.receive(&ctx, &mut out, facts.into());
        }
        another_can_lead(&ctx, &gossip, &LeaderSeen::default())
    }

    /// The sessions of a hung postmaster have written 8 MB since the standby's report.
    #[test]
    fn writes_since_standbys_report_do_not_prevent_giving_way() {
        let lease = Some(Lease::new(1, 4, 6_000, Purpose::Lead));
        let example = Example::of(ClusterState { lease, epoch: 4, ..two_members() });
        let can_give_way = |flush_lsn: Lsn| {
            let (ctx, mut gossip, mut out) = (example.at(1), Gossip::new(1), Outbox::default());
            gossip.on_handshake(&ctx, &mut out, Greeting { id: 2, ..Greeting::default() });
            let (application_name, state) = ("n2".into(), "streaming".into());
            let row = Walsender { application_name, state, flush_lsn, ..Walsender::default() };
            let (flush_lsn, replication) = (Lsn(8 << 20), vec![row]);
            let sql = Some(SqlFacts { timeline: 1, flush_lsn, replication, ..SqlFacts::default() });
            let (mut other, mut seen) = (standby(2), LeaderSeen::default());
            other.sql.iter_mut().for_each(|sql| sql.replication_state = Some("streaming".into()));
            for facts in [Facts { sql, ..standby(1) }, other] {
                seen.observe(&ctx, &facts);
                gossip.receive(&ctx, &mut out, facts.into());
            }
            has_successor(&ctx, &gossip, &seen)
        };
        assert_eq!([Lsn(8 << 20), Lsn(0)].map(can_give_way), [true, false]);
    }

    #[test]
    fn only_holder_that_cannot_write_steps_down() {
        assert!(can_step_down(1, standby(1), true));
        assert!(!can_step_down(1, standby(1), false), "the standby may be down");
        assert!(!can_step_down(2, standby(1), true), "node 1 does not hold the lease");
        let sql = Some(SqlFacts { timeline: 1, ..SqlFacts::default() });
        let writes = Facts { sql, ..standby(1) };
        assert!(!can_step_down(1, writes.clone(), true));
        let hangs = Facts { postmaster_hangs: true, ..writes.clone() };
        assert!(can_step_down(1, hangs, true), "only existing sessions can write");
        assert!(
            can_step_down(1, Facts { disk_hangs: true, ..writes }, true),
            "writes will soon block"
        );
    }
}
