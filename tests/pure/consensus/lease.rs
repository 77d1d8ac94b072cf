//! Tests of the lease: which node is granted it and when it expires.
use surus_pure::cluster::NEVER;

use super::*;

#[test]
fn lease_passes_to_another_node_after_holder_dies() {
    let mut net = Net::new(3);
    let holder = net.create_cluster();
    assert!(
        !net.cores[holder].group().expect("a Raft group").is_leader(),
        "the holder is not the arbiter"
    );
    net.up[holder] = false;
    let died = net.now;
    let deadline = net.deadlines[holder].expect("the holder has a deadline");
    for i in 0..3 {
        if i != holder {
            net.queue.push_back((i, Input::Gone { id: 100 + holder as u64 }));
        }
    }
    while net.holder().is_none_or(|h| h == holder) && net.now < died + 9000 {
        net.run(10);
    }
    let next = net.holder().expect("a new holder");
    assert_ne!(next, holder);
    assert!(net.now > deadline, "granted at {} before the deadline {deadline}", net.now);
    assert!(net.now < died + 3500, "took {} ms", net.now - died);
}

/// With regular ticks at the default ttl, the expiry would be detected up to 400 ms late.
#[test]
fn arbiter_ticks_at_lease_expiry() {
    let mut net = Net::new(3);
    let holder = net.create_cluster();
    let arbiter = net.arbiter();
    net.up[holder] = false;
    let (_, end) = net.cores[arbiter].lease_not_before().expect("the arbiter tracks the lease");
    let after_tick = |now: u64| {
        drop(net.cores[arbiter].handle(now, Input::Tick));
        net.cores[arbiter].tick_every()
    };
    assert_eq!([end - 90, end - 30, end].map(after_tick), [80, 30, 80]);
}

/// A failover request is in effect from the leader's handover until the next grant. The leader's
/// death is not a handover.
#[test]
fn failover_request_applies_only_after_handover() {
    let mut net = Net::new(3);
    let holder = net.create_cluster();
    let mut cluster = net.cores[holder].cluster().clone();
    let epoch = cluster.epoch;
    let order = |scheduled_at: Option<&str>| Command::SetFailover {
        request: FailoverRequest {
            leader: Some(format!("n{holder}")),
            candidate: Some(String::from("x")),
            scheduled_at: scheduled_at.map(str::to_owned),
        },
    };
    let release = |to: Option<&str>| Command::Release {
        epoch,
        reason: "switchover".into(),
        shutdown: None,
        hand_over_to: to.map(str::to_owned),
        carried_out: false,
    };
    let over = Command::LeaseOver { epoch, reason: "it died".into(), last: None, judged_at: None };
    let by_name = FailoverRequest { candidate: Some(String::from("x")), ..Default::default() };
    let by_name = Command::SetFailover { request: by_name };
    let cases = [
        (vec![order(None), release(Some("x"))], true),
        (vec![order(None), release(None)], false),
        (vec![order(None), over.clone()], false),
        (vec![order(Some("2030-01-01T00:00:00Z")), over.clone()], false),
        (vec![by_name.clone(), over.clone()], false),
        (vec![over, by_name], true),
    ];
    let untouched = cluster.clone();
    for (commands, applies) in cases {
        let description = format!("{commands:?}");
        cluster = untouched.clone();
        commands.into_iter().for_each(|command| drop(cluster.apply(1000, command)));
        assert_eq!(cluster.active_request().is_some(), applies, "{description}");
    }
}

/// The wait for slow members grows with every round. Otherwise none would ever become the leader.
#[test]
fn slow_member_eventually_becomes_leader() {
    let mut net = Net::new(3);
    let holder = net.create_cluster();
    net.up[holder] = false;
    net.poll_delay_ms = vec![900; 3];
    let successor = |net: &Net| net.holder().filter(|h| *h != holder);
    let until = net.now + 20_000;
    while successor(&net).is_none() && net.now < until {
        net.run(100);
    }
    assert!(successor(&net).is_some(), "the arbiter did not wait long enough for any member");
}

/// The arbiter dies after the leader has stopped writing. The next one also has the last position.
#[test]
fn new_arbiter_enforces_maximum_lag() {
    let mut net = Net::new(3);
    let holder = net.create_cluster();
    let arbiter = net.arbiter();
    assert_ne!(arbiter, holder, "the holder is not the arbiter");
    let mut leads = net.replica(holder, 0);
    let flush_lsn = Lsn(500_000_000);
    leads.sql = leads.sql.map(|sql| SqlFacts { in_recovery: false, flush_lsn, ..sql });
    net.queue.push_back((holder, Input::Local(Box::new(leads))));
    net.run(100);
    let recovers = net.replica(holder, 0);
    net.queue.push_back((holder, Input::Local(Box::new(recovers))));
    net.run(100);
    net.up[arbiter] = false;
    net.run(1500);
    let epoch = net.cores[holder].cluster().epoch;
    let (reason, shutdown, hand_over_to) = ("cannot serve it".into(), None, None);
    let release = Command::Release { epoch, reason, shutdown, hand_over_to, carried_out: false };
    net.queue.push_back((holder, Input::Propose { ticket: 11, command: release }));
    net.run(10_000);
    assert!(
        net.cores[holder].cluster().epoch == epoch && net.holder().is_none(),
        "a lagging member became the leader"
    );
    let decisions = &net.cores[holder].cluster().decisions;
    let rules: Vec<_> = decisions.iter().flat_map(|d| &d.verdicts).map(|v| &v.rule).collect();
    assert!(rules.iter().any(|rule| rule.contains("maximum_lag_on_failover")), "{rules:?}");
}

/// A longer ttl is recorded in the Raft log immediately. A shorter ttl is recorded only after the
/// holder's guard has applied it.
#[test]
fn shorter_ttl_is_recorded_after_guard_applies_it() {
    let mut net = Net::new(3);
    let holder = net.create_cluster();
    let epoch = net.cores[holder].cluster().epoch;
    net.guards_are_bound = false;
    let patch = |net: &mut Net, ttl: u64| {
        let command = Command::PatchConfig { patch: serde_json::json!({ "ttl": ttl }) };
        net.queue.push_back((holder, Input::Propose { ticket: 31, command }));
    };
    let agreed = |net: &Net| net.cores[holder].cluster().lease.clone().map(|l| (l.epoch, l.ttl_ms));
    patch(&mut net, 30);
    net.run(4_000);
    assert_eq!(agreed(&net), Some((epoch, 30_000)), "a longer ttl is recorded immediately");
    assert_eq!(net.cores[holder].tick_every(), 500);
    assert!(net.deadlines[holder].is_some_and(|at| at > net.now + 20_000), "{:?}", net.deadlines);
    patch(&mut net, 2);
    net.run(4_000);
    assert!(net.deadlines[holder].is_some_and(|at| at < net.now + 2_000), "{:?}", net.deadlines);
    assert_eq!(
        agreed(&net),
        Some((epoch, 30_000)),
        "the guard has not confirmed the shorter deadline"
    );
    net.guards_are_bound = true;
    net.run(2_000);
    assert_eq!(agreed(&net), Some((epoch, 2_000)));
    assert_eq!(net.cores[holder].tick_every(), 80, "an election must fit within the ttl");
}

/// Both other nodes are frozen, and forged acknowledgments arrive in their names. The deadline must
/// not move.
/// Spec: SEC-9.
#[test]
fn forged_acks_do_not_extend_lease() {
    let mut net = Net::new(3);
    let holder = net.create_cluster();
    (0..3).filter(|i| *i != holder).for_each(|i| net.up[i] = false);
    net.run(20);
    let deadline = net.deadlines[holder].expect("the holder has a deadline");
    let epoch = net.cores[holder].cluster().epoch;
    while net.now < deadline + 1000 {
        for from in [100, 101, 102, 999] {
            for serial in 1..100 {
                let (applied, nonce) = (0, [0, 0]);
                let ttl_ms = None;
                let message = PeerMessage::RenewAck { epoch, serial, applied, nonce, ttl_ms };
                net.queue.push_back((holder, Input::Peer { from, message }));
            }
        }
        net.run(200);
        assert!(net.deadlines[holder].is_none_or(|now| now == deadline), "the deadline moved");
    }
}

/// Promise P1: without a majority, no node can know that a pause is over. The guard therefore has
/// no deadline until other members respond, and the lease cannot expire before the guard has a
/// deadline again.
/// Spec: PA-31, PA-33, PA-51.
#[test]
fn paused_holder_needs_no_quorum_until_resume() {
    let mut net = Net::new(3);
    let holder = net.create_cluster();
    let pause = |on: Option<bool>| Command::PatchConfig { patch: serde_json::json!({"pause": on}) };
    let commit = |net: &mut Net, command| {
        net.queue.push_back((holder, Input::Propose { ticket: 9, command }));
        net.run(1000);
    };
    commit(&mut net, pause(Some(true)));
    assert_eq!(net.deadlines[holder], Some(NEVER));
    for other in (0..3).filter(|other| *other != holder) {
        net.up[other] = false;
    }
    net.run(20_000);
    assert_eq!(
        net.deadlines[holder],
        Some(NEVER),
        "the guard has no deadline although no member responds"
    );
    net.up = vec![true; 3];
    net.run(3000);
    commit(&mut net, pause(None));
    assert!(net.deadlines[holder].is_some_and(|at| at < net.now + 2000), "{:?}", net.deadlines);
    assert!(
        net.cores.iter().all(|core| !core.cluster().is_paused()),
        "the Raft log then records the end of the pause"
    );
}
