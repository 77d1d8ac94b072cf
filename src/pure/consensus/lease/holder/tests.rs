use std::convert::Infallible;

use super::*;
use crate::cluster::state::{ClusterState, Pause, Purpose};
use crate::consensus::context::{Example, Role, Settings};

/// A restarted holder may lack entries that it proposed, such as the set of synchronous standbys.
#[test]
fn restarted_holder_waits_for_arbiter_applied_index() {
    let mut held = HeldLease::new(4, 7);
    let (serial, nonce) = held.renewal(1_000, 6_000);
    assert!(held.acknowledged(4, serial, nonce, 6_000));
    held.caught_up_at = Some(12);
    let holder = Holder { held: Some(held), ..Holder::default() };
    assert_eq!(holder.live_lease(2_000, 11), None);
    assert_eq!(holder.live_lease(2_000, 12), holder.write_deadline(2_000));
    assert!(holder.write_deadline(2_000).is_some());
}

/// A daemon that has just restarted may not yet have applied the entry that ends the pause. Once it
/// has caught up, only the holder can end the pause. It then has no deadline even if the arbiter is
/// ahead, which is common while the arbiter changes. Otherwise PostgreSQL would be stopped if the
/// daemon exited at that moment.
/// Spec: PA-30.
#[test]
fn caught_up_holder_has_no_deadline_during_pause() {
    let (own, mut holder) = (Settings::example(1), Holder::default());
    let mut deadline = |now, own_applied, ack_index: Option<u64>| {
        let lease = Some(Lease::new(1, 4, 6_000, Purpose::Lead));
        let pause = Some(Pause::default());
        let cluster =
            ClusterState { lease, pause, applied: own_applied, ..ClusterState::default() };
        let dynamic = cluster.dynamic();
        let role = Role { is_inside: true, arbiter: 3, ..Role::default() };
        let ctx = Context { now, wall: "", own: &own, cluster: &cluster, dynamic: &dynamic, role };
        let mut out = Outbox::default();
        let renewal = holder.follow(&ctx, &mut out);
        if let Some(applied) = ack_index {
            let renewal = renewal.expect("a renewal is due");
            assert!(holder.acknowledged(&ctx, &mut out, &Ack { renewal, applied, ttl_ms: None }));
        }
        let deadline_of = |output: &Output| match output {
            Output::Deadline { epoch: 4, deadline } => *deadline,
            _ => None,
        };
        let Ok(outputs) = out.take().persist(|_| Ok::<(), Infallible>(()));
        outputs.iter().rev().find_map(deadline_of)
    };
    assert!(deadline(1_000, 12, Some(13)).is_some_and(|at| at < 10_000));
    assert_eq!(deadline(1_001, 13, None), Some(NEVER), "no further renewal is needed");
    assert_eq!(deadline(1_002, 13, None), None, "the deadline is reported only once");
    assert_eq!(deadline(9_000, 13, Some(15)), Some(NEVER), "another arbiter is ahead");
}

/// The daemon was frozen when the operator resumed the cluster. Its guard would have stopped
/// PostgreSQL immediately and unnecessarily.
/// Spec: PA-51.
#[test]
fn late_ack_does_not_end_pause() {
    let lease = Some(Lease::new(1, 4, 6_000, Purpose::Lead));
    let pause = Some(Pause::default());
    let mut example = Example::of(ClusterState { lease, pause, ..ClusterState::default() });
    let (mut holder, mut out) = (Holder::default(), Outbox::default());
    let mut deadline = |example: &Example, (sent, at): (Millis, Millis)| {
        let renewal = holder.follow(&example.at(sent), &mut out).expect("a renewal is due");
        let ack = Ack { renewal, applied: 0, ttl_ms: None };
        assert!(holder.acknowledged(&example.at(at), &mut out, &ack));
        holder.deadline()
    };
    assert_eq!(deadline(&example, (2_000, 9_000)), Some(NEVER));
    example.cluster.pause = Some(Pause { resumed: Some(12), ..Pause::default() });
    assert_eq!(deadline(&example, (10_000, 15_300)), Some(NEVER));
    assert_eq!(deadline(&example, (16_000, 21_299)), Some(21_300));
}

/// Another member becomes leader when this lease expires (P1).
/// Spec: PA-40.
#[test]
fn leader_declared_down_keeps_deadline_during_pause() {
    let deadline = |leader_is_down| {
        let lease = Some(Lease::new(1, 4, 6_000, Purpose::Lead));
        let pause = Some(Pause { leader_is_down, ..Pause::default() });
        let cluster = ClusterState { lease, pause, applied: 12, ..ClusterState::default() };
        let (own, dynamic) = (Settings::example(1), cluster.dynamic());
        let role = Role { is_inside: true, arbiter: 3, ..Role::default() };
        let ctx =
            Context { now: 1_000, wall: "", own: &own, cluster: &cluster, dynamic: &dynamic, role };
        let (mut holder, mut out) = (Holder::default(), Outbox::default());
        let renewal = holder.follow(&ctx, &mut out).expect("a renewal is due");
        assert!(holder.acknowledged(&ctx, &mut out, &Ack { renewal, applied: 12, ttl_ms: None }));
        holder.deadline().expect("the lease is live")
    };
    assert!(deadline(None) == NEVER && deadline(Some(4)) < 10_000);
}

/// Spec: FS-24, FS-3.
#[test]
fn promise_is_given_only_to_holder_and_not_by_leader() {
    let own = Settings::example(2);
    let lease = Some(Lease::new(1, 4, 6_000, Purpose::Lead));
    let cluster = ClusterState { lease, epoch: 4, ..ClusterState::default() };
    let dynamic = cluster.dynamic();
    let role = Role { is_inside: true, arbiter: 3, ..Role::default() };
    let ctx =
        Context { now: 1_000, wall: "", own: &own, cluster: &cluster, dynamic: &dynamic, role };
    let promises = |mut holder: Holder, from, epoch| {
        let given = holder.promise(&ctx, from, Promise { epoch, ttl_ms: 6_000 }).is_some();
        assert_eq!(holder.is_failsafe(1_000), given);
        given
    };
    assert!(promises(Holder::default(), 1, 4));
    assert!(!promises(Holder::default(), 3, 4) && !promises(Holder::default(), 1, 3));
    let mut held = HeldLease::new(3, 7);
    let (serial, nonce) = held.renewal(900, 6_000);
    assert!(held.acknowledged(3, serial, nonce, 6_000));
    assert!(!promises(Holder { held: Some(held), ..Holder::default() }, 1, 4));
}
