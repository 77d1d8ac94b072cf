use super::*;
use crate::cluster::facts::Facts;
use crate::cluster::facts::sql::SqlFacts;
use crate::cluster::failover::last_leader::LastLeader;
use crate::cluster::state::{ClusterState, Member, Pause};
use crate::consensus::context::Example;
use crate::postgres::wal::lsn::Lsn;

fn cluster() -> ClusterState {
    let initialize = Initialize::Done { system_identifier: String::from("7") };
    let members = [1, 2].map(|id| (id, Member::default())).into();
    ClusterState { initialize, members, epoch: 4, applied: 30, ..ClusterState::default() }
}

/// Returns the command due at 9 s, and whether LSNs are requested. Member 2 reports `last_leader`.
fn next(
    arbiter: &mut Arbiter,
    cluster: ClusterState,
    last_leader: LastLeader,
) -> (Option<Command>, bool) {
    let (example, mut out) = (Example::of(cluster), Outbox::default());
    let ctx = example.at(9_000);
    let (mut evidence, mut gossip) = (Evidence::default(), Gossip::new(1));
    evidence
        .seen
        .observe(&ctx, &Facts { raft_id: 2, derived: last_leader.into(), ..Facts::default() });
    let command = arbiter.arbitrate(&ctx, (&mut evidence, &mut gossip), &mut out);
    let outputs = out.take().persist(|_| Ok::<(), ()>(()));
    (command, outputs.is_ok_and(|outputs| !outputs.is_empty()))
}

/// Otherwise an earlier leader's position would constrain the choice of the next leader.
#[test]
fn lease_expiry_records_position_of_its_holder_only() {
    let ends = |epoch, on, last_pause| {
        let lease = Some(Lease::new(2, 4, 2_000, Purpose::Lead));
        let cluster = ClusterState { lease, last_pause, ..cluster() };
        let last = LastLeader { epoch, on, at: Lsn(700), left: None };
        match next(&mut Arbiter::new(2, 0), cluster, last).0 {
            Some(Command::LeaseOver { last, judged_at, .. }) => (last.is_some(), judged_at),
            other => panic!("{other:?}"),
        }
    };
    assert_eq!((ends(4, 3, 0), ends(4, 3, 20)), ((true, None), (true, Some(30))));
    assert_eq!((ends(3, 3, 0), ends(4, 0, 0)), ((false, None), (false, None)));
}

/// Spec: PA-40.
#[test]
fn lease_expires_during_pause_only_if_leader_declared_down() {
    let ends = |leader_is_down| {
        let lease = Some(Lease::new(2, 4, 2_000, Purpose::Lead));
        let pause = Some(Pause { leader_is_down, ..Pause::default() });
        let cluster = ClusterState { lease, pause, last_pause: 20, ..cluster() };
        next(&mut Arbiter::new(2, 0), cluster, LastLeader::default()).0.is_some()
    };
    assert_eq!([None, Some(3), Some(4)].map(ends), [false, false, true]);
}

/// Member 2 holds a lease of 2 s and is silent from time 0. Member 3 is the other voter (P8).
#[test]
fn lease_expires_only_while_arbiter_can_acknowledge() {
    let ends_at = |is_stalled: &dyn Fn(&mut Arbiter, Millis) -> bool| {
        let lease = Some(Lease::new(2, 4, 2_000, Purpose::Lead));
        let example = Example::of(ClusterState { lease, ..cluster() });
        let (mut evidence, mut gossip) = (Evidence::default(), Gossip::new(1));
        let mut arbiter = Arbiter::new(2, 0);
        (0..20_000).step_by(20).find(|now| {
            if !is_stalled(&mut arbiter, *now) {
                arbiter.membership.reach.record_response(*now, 3);
            }
            let (ctx, out) = (example.at(*now), &mut Outbox::default());
            arbiter.track_stalls(&ctx, &[1, 2, 3]);
            arbiter.arbitrate(&ctx, (&mut evidence, &mut gossip), out).is_some()
        })
    };
    assert_eq!(ends_at(&|_, _| false), Some(2_020));
    assert_eq!(ends_at(&|_, now| (1_000..9_000).contains(&now)), Some(9_820), "no majority");
    let disk_stalls = |arbiter: &mut Arbiter, now| {
        if now == 1_000 {
            arbiter.lease.confirmed(31, Vec::new());
        }
        false
    };
    assert_eq!(ends_at(&disk_stalls), None, "entry 31 is not applied");
}

/// The leader continues, and its renewals are confirmed again.
#[test]
fn pause_cancels_earlier_proposed_expiry() {
    let is_ending = |pause| {
        let mut arbiter = Arbiter::new(2, 0);
        arbiter.lease.end(4);
        let lease = Some(Lease::new(2, 4, 2_000, Purpose::Lead));
        next(&mut arbiter, ClusterState { lease, pause, ..cluster() }, LastLeader::default());
        arbiter.lease.is_ending(4)
    };
    assert!(is_ending(None) && !is_ending(Some(Pause::default())));
}

#[test]
fn positions_are_requested_only_if_grant_is_possible() {
    let asks = |modify: &dyn Fn(&mut Arbiter, &mut ClusterState)| {
        let (mut arbiter, mut cluster) = (Arbiter::new(2, 0), cluster());
        modify(&mut arbiter, &mut cluster);
        next(&mut arbiter, cluster, LastLeader::default()).1
    };
    assert!(asks(&|_, _| {}));
    assert!(!asks(&|_, cluster| cluster.pause = Some(Pause::default())), "the cluster is paused");
    let proposes = |arbiter: &mut Arbiter| assert!(arbiter.election.may_propose(8_500));
    assert!(!asks(&|arbiter, _| proposes(arbiter)), "a grant is in flight");
    let ended = |arbiter: &mut Arbiter, _: &mut ClusterState| {
        proposes(arbiter);
        arbiter.lease.end(4);
    };
    assert!(asks(&ended), "the proposal was the expiry of the last lease");
    let refused = |arbiter: &mut Arbiter, _: &mut ClusterState| {
        proposes(arbiter);
        arbiter.grant_refused();
    };
    assert!(asks(&refused), "the grant was rejected");
}

#[test]
fn granted_timeline_exceeds_reserved_and_observed() {
    let example = Example::of(ClusterState { timeline: 6, ..cluster() });
    let reserved = |seen, is_last_unused| {
        let (ctx, mut gossip) = (example.at(1), Gossip::new(1));
        let sql = Some(SqlFacts { timeline: seen, ..SqlFacts::default() });
        let facts = Facts { raft_id: 2, sql, ..Facts::default() };
        gossip.receive(&ctx, &mut Outbox::default(), facts.into());
        unused_timeline(&ctx, &LeaderSeen::default(), &gossip, is_last_unused)
    };
    assert_eq!((reserved(3, false), reserved(8, false)), (7, 9));
    assert_eq!((reserved(3, true), reserved(6, true)), (6, 7));
}

/// A bootstrap can fail once a minute for days.
#[test]
fn failed_creation_uses_up_no_timeline() {
    let example = Example::of(ClusterState { timeline: 1, epoch: 9, ..ClusterState::default() });
    let (reason, at) = (String::new(), String::new());
    let decision = Decision { epoch: 10, winner: None, reason, verdicts: Vec::new(), at };
    let evidence = (&LeaderSeen::default(), &Gossip::new(1));
    let lease = (1, 2_000, Purpose::Initialise);
    let grant = Arbiter::new(2, 0).grant(&example.at(9_000), evidence, lease, decision);
    assert!(matches!(grant, Some(Command::Grant { timeline: 1, .. })), "{grant:?}");
}

/// Otherwise the Raft log would show the server as never having led, risking its commits (P2).
#[test]
fn manually_promoted_server_keeps_its_timeline() {
    let begun = |pause, in_recovery| {
        let example = Example::of(ClusterState { pause, ..cluster() });
        let (ctx, mut gossip) = (example.at(1), Gossip::new(1));
        let sql = Some(SqlFacts { timeline: 3, in_recovery, ..SqlFacts::default() });
        let facts = Facts { raft_id: 2, sql, ..Facts::default() };
        gossip.receive(&ctx, &mut Outbox::default(), facts.into());
        manually_promoted_timeline(&ctx, &gossip, 2)
    };
    assert_eq!(begun(Some(Pause::default()), false), Some(3));
    assert_eq!((begun(Some(Pause::default()), true), begun(None, false)), (None, None));
}
