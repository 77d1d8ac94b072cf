//! Tests which renewals and proposals a holder sends, and when.
use serde_json::{Value, json};

use super::*;
use crate::cluster::NEVER;
use crate::cluster::state::{ClusterState, Failsafe as Known, Member, Pause, Purpose};
use crate::consensus::context::{Example, Role};

/// Returns a cluster in which node 1 holds a 6 s lease of epoch 4 and node 3 is the arbiter.
fn cluster_with_leader(config: Value) -> Example {
    let mut example = Example::of(ClusterState {
        lease: Some(Lease::new(1, 4, 6_000, Purpose::Lead)),
        epoch: 4,
        config: Some(config),
        ..ClusterState::default()
    });
    example.role = Role { is_inside: true, arbiter: 3, ..Role::default() };
    example
}

/// Returns a holder whose first renewal, at `sent`, was acknowledged. Its guard is not yet bound.
fn acked_holder(example: &Example, sent: Millis) -> Holder {
    let (mut holder, mut out) = (Holder::default(), Outbox::default());
    let ctx = example.at(sent);
    let renewal = holder.follow(&ctx, &mut out).expect("a renewal is due");
    assert!(holder.acknowledged(&ctx, &mut out, &Ack { renewal, applied: 0, ttl_ms: None }));
    holder
}

/// Returns a holder with an acknowledged renewal whose deadline the guard enforces.
fn guarded_holder(example: &Example, sent: Millis) -> Holder {
    let mut holder = acked_holder(example, sent);
    let deadline = holder.deadline().expect("the lease is live");
    holder.guard_is_bound(4, deadline);
    holder
}

#[test]
fn ttl_change_is_proposed_once_guard_enforces_it() {
    let retime_to = |ttl_ms| Some(Command::Retime { epoch: 4, ttl_ms, expected: 0 });
    let same = cluster_with_leader(json!({"ttl": 6}));
    assert_eq!(guarded_holder(&same, 1_000).retime(&same.at(1_100)), None);

    let longer = cluster_with_leader(json!({"ttl": 9}));
    let mut holder = guarded_holder(&longer, 1_000);
    assert_eq!(holder.retime(&longer.at(1_100)), retime_to(9_000));
    assert_eq!(holder.retime(&longer.at(2_099)), None, "the proposal is in flight");
    assert_eq!(
        holder.retime(&longer.at(2_100)),
        retime_to(9_000),
        "the proposal may have been lost"
    );

    let mut shorter = cluster_with_leader(json!({"ttl": 3}));
    let with_longer_ttl = guarded_holder(&shorter, 1_000).retime(&shorter.at(1_100));
    assert_eq!(with_longer_ttl, None);
    shorter.cluster.lease.iter_mut().for_each(|lease| lease.lowest_ms = Some(3_000));
    let mut holder = guarded_holder(&shorter, 1_000);
    assert_eq!(holder.retime(&shorter.at(3_300)), None, "the deadline has passed");
    assert_eq!(holder.retime(&shorter.at(3_299)), retime_to(3_000));

    let mut back = cluster_with_leader(json!({"ttl": 6}));
    back.cluster.lease.iter_mut().for_each(|lease| lease.lowest_ms = Some(3_000));
    assert_eq!(guarded_holder(&back, 1_000).retime(&back.at(1_100)), retime_to(6_000));
    assert_eq!(
        acked_holder(&back, 1_000).retime(&back.at(1_100)),
        retime_to(6_000),
        "the ttl is not shorter"
    );
}

#[test]
fn end_of_pause_is_proposed_once_guard_has_deadline() {
    let mut example = cluster_with_leader(json!({}));
    example.cluster.pause = Some(Pause { resumed: Some(12), ..Pause::default() });
    let end_pause = || Some(Command::EndPause { epoch: 4, resumed: 12 });
    let mut holder = guarded_holder(&example, 1_000);
    assert_eq!(holder.end_pause(&example.at(6_300)), None, "the deadline has passed");
    assert_eq!(
        acked_holder(&example, 1_000).end_pause(&example.at(1_100)),
        None,
        "the guard has no deadline yet"
    );
    assert_eq!(holder.end_pause(&example.at(1_100)), end_pause());
    assert_eq!(holder.end_pause(&example.at(2_099)), None, "the proposal is in flight");
    assert_eq!(
        holder.end_pause(&example.at(2_100)),
        end_pause(),
        "the proposal may have been lost"
    );
    example.cluster.pause = Some(Pause::default());
    assert_eq!(holder.end_pause(&example.at(3_100)), None, "the cluster has not been resumed");
}

/// A partitioned holder may learn of a pause after it has ended. By then its guard has stopped
/// PostgreSQL, the operator has declared it down, and another member is the leader (P1).
/// Spec: PA-31.
#[test]
fn pause_entry_alone_does_not_remove_deadline() {
    let mut example = cluster_with_leader(json!({}));
    let (mut holder, mut out) = (acked_holder(&example, 1_000), Outbox::default());
    example.cluster.pause = Some(Pause::default());
    (example.cluster.last_pause, example.cluster.applied) = (12, 12);
    let ctx = example.at(9_000);
    let renewal = holder.follow(&ctx, &mut out).expect("a renewal is due");
    assert_eq!(holder.write_deadline(9_000), None, "the lease may have expired");
    assert!(holder.acknowledged(&ctx, &mut out, &Ack { renewal, applied: 12, ttl_ms: None }));
    assert_eq!(holder.write_deadline(9_000), Some((4, NEVER)));
}

/// Promise P10.
#[test]
fn lost_release_is_repeated() {
    let mut example = cluster_with_leader(json!({}));
    let mut holder = guarded_holder(&example, 1_000);
    let release = Command::Release {
        epoch: 4,
        reason: String::new(),
        shutdown: None,
        hand_over_to: None,
        carried_out: false,
    };
    assert_eq!((holder.relinquish(&release), holder.relinquish(&release)), (Some(4), None));
    assert_eq!(holder.relinquish(&Command::LeaderIsDown { epoch: 9 }), None);
    assert!(holder.follow(&example.at(1_100), &mut Outbox::default()).is_none());
    assert_eq!(holder.deadline(), None, "the holder no longer relies on the lease");
    let mut restarted = holder.clone();
    let mut is_due = |now| restarted.repeat_release(&example.at(now), None).is_some();
    assert!(!is_due(2_000) && !is_due(13_999) && is_due(14_000), "a resumed flow goes first");
    let proposed = holder.track_release(&example.at(1_100), &release);
    let mut repeated =
        |example: &Example, now| holder.repeat_release(&example.at(now), proposed.as_ref());
    assert_eq!(repeated(&example, 2_099), None);
    assert_eq!(repeated(&example, 2_100), Some(release.clone()));
    example.cluster.failover.get_or_insert_default().candidate = Some("n2".into());
    assert_eq!(repeated(&example, 3_100), Some(release), "the candidate may lack WAL");
    example.cluster.pause = Some(Pause::default());
    assert!(matches!(
        repeated(&example, 4_100),
        Some(Command::Release { hand_over_to: Some(_), .. })
    ));
    let mut active_holder = guarded_holder(&example, 1_000);
    let mut is_released = |now| active_holder.repeat_release(&example.at(now), None).is_some();
    assert!(!is_released(30_000) && !is_released(54_000), "this holder has not released its lease");
}

/// A new member has promised nothing, and may lead once the lease expires on the arbiter's clock.
#[test]
fn leader_relying_on_promises_adds_no_failsafe_member() {
    let mut example = cluster_with_leader(json!({"failsafe_mode": true}));
    example.cluster.members = [(1, Member::default())].into();
    example.cluster.failsafe = Some(Known { members: [1].into(), named_by: 7, ..Known::default() });
    let (mut holder, mut out) = (guarded_holder(&example, 1_000), Outbox::default());
    assert_eq!(
        holder.propose_failsafe_members(&example.at(1_100)),
        None,
        "the member set is already committed"
    );
    let renewal = holder.follow(&example.at(4_000), &mut out).expect("a renewal is due");
    holder.request_promises(&example.at(4_000), &mut out, renewal);
    example.cluster.members.insert(2, Member::default());
    assert_eq!(holder.propose_failsafe_members(&example.at(4_100)), None);
    let ack = Ack { renewal, applied: 0, ttl_ms: None };
    assert!(holder.acknowledged(&example.at(4_200), &mut out, &ack));
    assert!(
        holder.propose_failsafe_members(&example.at(4_300)).is_some(),
        "an arbiter has responded"
    );
}

#[test]
fn renewal_is_due_periodically_and_after_changes() {
    let mut example = cluster_with_leader(json!({}));
    let mut holder = guarded_holder(&example, 1_000);
    let is_due = |holder: &mut Holder, example: &Example, now| {
        holder.follow(&example.at(now), &mut Outbox::default()).is_some()
    };
    assert!(!is_due(&mut holder, &example, 1_749) && is_due(&mut holder, &example, 1_750));
    assert!(!is_due(&mut holder, &example, 1_949));
    assert!(is_due(&mut holder, &example, 1_950), "the last renewal is unanswered");
    holder.arbiter_changed();
    assert!(is_due(&mut holder, &example, 2_001), "the new arbiter must acknowledge a renewal");
    example.cluster.pause = Some(Pause::default());
    assert!(is_due(&mut holder, &example, 2_002) && !is_due(&mut holder, &example, 2_003));
    example.role.arbiter = 0;
    assert!(!is_due(&mut holder, &example, 9_000), "there is no arbiter to respond");
}

/// An arbiter may know of a shorter ttl, and a watchdog resets the machine before lease expiry.
#[test]
fn deadline_respects_arbiter_ttl_and_watchdog_reserve() {
    let example = cluster_with_leader(json!({}));
    let ctx = example.at(1_000);
    let deadline = |ttl_ms, reserve_ms| {
        let (mut holder, mut out) = (Holder::default(), Outbox::default());
        holder.reserve(reserve_ms);
        let renewal = holder.follow(&ctx, &mut out).expect("a renewal is due");
        assert!(holder.acknowledged(&ctx, &mut out, &Ack { renewal, applied: 0, ttl_ms }));
        holder.deadline()
    };
    assert_eq!((deadline(None, 0), deadline(Some(9_000), 0)), (Some(6_300), Some(6_300)));
    assert_eq!((deadline(Some(2_000), 0), deadline(None, 500)), (Some(2_300), Some(5_800)));
}

#[test]
fn promise_is_given_for_unknown_later_epoch() {
    let example = cluster_with_leader(json!({}));
    let mut holder = Holder::default();
    let mut promises =
        |from, epoch| holder.promise(&example.at(1_000), from, Promise { epoch, ttl_ms: 6_000 });
    assert_eq!(promises(2, 4), None, "another node holds that lease");
    assert_eq!(promises(2, 5), Some(Some(Promise { epoch: 5, ttl_ms: 6_000 })));
    assert_eq!(promises(2, 5), Some(None), "the promise is already persisted");
    assert!(!holder.expire_promise(7_059) && holder.expire_promise(7_060));
}

/// Another member may be the leader by now, or another leader may be relying on the promise.
#[test]
fn restarted_node_honors_release_and_promise() {
    let promise = Some(Promise { epoch: 3, ttl_ms: 2_000 });
    let (relinquished_epoch, nothing) = (Some(4), FoundingRecord::default());
    let record = FoundingRecord { relinquished_epoch, promise, ..nothing.clone() };
    let restart = |record: &FoundingRecord| {
        let mut holder = Holder::new(record, 1_000);
        let follows = holder
            .follow(&cluster_with_leader(json!({})).at(1_000), &mut Outbox::default())
            .is_some();
        (follows, [3_019, 3_020].map(|now| holder.is_failsafe(now)))
    };
    assert_eq!(restart(&record), (false, [true, false]));
    assert_eq!(restart(&nothing), (true, [false; 2]));
}

/// By the first acknowledgment's index, the holder knows what it proposed before a restart. Later
/// acknowledgments do not raise the requirement.
#[test]
fn first_ack_sets_required_applied_index() {
    let example = cluster_with_leader(json!({}));
    let (mut holder, mut out) = (acked_holder(&example, 1_000), Outbox::default());
    let renewal = holder.follow(&example.at(2_000), &mut out).expect("a renewal is due");
    let ack = Ack { renewal, applied: 9, ttl_ms: None };
    assert!(holder.acknowledged(&example.at(2_000), &mut out, &ack));
    assert!(holder.live_lease(2_100, 0).is_some(), "an entry in flight must not stop the leader");
}

/// The node may have lost its state directory, and with it a promise to a leader that still accepts
/// writes (P1).
#[test]
fn holder_outside_failsafe_set_waits_before_using_lease() {
    let has_deadline = |named: RaftId, now| {
        let mut example = cluster_with_leader(json!({"failsafe_mode": true}));
        example.cluster.failsafe = Some(Known { members: [named].into(), ..Known::default() });
        let (ctx, mut out) = (example.at(now), Outbox::default());
        let mut holder = Holder::new(&FoundingRecord::default(), 1_000);
        let renewal = holder.follow(&ctx, &mut out).expect("a renewal is due");
        assert!(holder.acknowledged(&ctx, &mut out, &Ack { renewal, applied: 0, ttl_ms: None }));
        let outputs = out
            .take()
            .persist(|_| Err("unexpected write"))
            .expect("no record needs to be persisted");
        outputs.iter().any(|output| matches!(output, Output::Deadline { .. }))
    };
    assert!(has_deadline(1, 1_000) && !has_deadline(2, 7_059) && has_deadline(2, 7_060));
}

/// The granting arbiter must respond first, because the members may have made other promises since.
#[test]
fn new_lease_does_not_inherit_failsafe_state() {
    let mut example = cluster_with_leader(json!({"failsafe_mode": true}));
    example.cluster.members = [(1, Member::default()), (2, Member::default())].into();
    let known = Known { members: [1, 2].into(), named_by: 7, ..Known::default() };
    example.cluster.failsafe = Some(known);
    let (mut holder, mut out) = (guarded_holder(&example, 1_000), Outbox::default());
    let mut requests_promises = |example: &Example, now| {
        let renewal = holder.follow(&example.at(now), &mut out).expect("a renewal is due");
        !holder.request_promises(&example.at(now), &mut out, renewal).0.is_empty()
    };
    assert!(requests_promises(&example, 9_000), "no arbiter has responded for a long time");
    example.cluster.lease = Some(Lease::new(1, 5, 6_000, Purpose::Lead));
    assert!(!requests_promises(&example, 18_000));
}

/// Otherwise the guard would keep the deadline of a lease that another member may hold by now (P1).
#[test]
fn end_of_lease_is_reported_to_host() {
    let mut example = cluster_with_leader(json!({}));
    let (mut holder, mut out) = (guarded_holder(&example, 1_000), Outbox::default());
    example.cluster.lease = None;
    assert!(holder.follow(&example.at(1_100), &mut out).is_none());
    let outputs =
        out.take().persist(|_| Err("unexpected write")).expect("no record needs to be persisted");
    let is_end = |output: &Output| matches!(output, Output::Deadline { epoch: 4, deadline: None });
    assert!(outputs.iter().any(is_end));
}
