//! Tests a node without a majority: after a restart, in failsafe mode, and permanently.
use surus_pure::cluster::facts::sql::Slot;
use surus_pure::cluster::state::Sync;
use surus_pure::consensus::raft::log::MemoryLog;
use surus_pure::consensus::recovery::quorum_loss::{last_state, recover};

use super::*;

/// Every member promises not to lead in the meantime. If one promise is missing, the lease expires.
#[test]
fn failsafe_leader_continues_while_all_members_promise() {
    let mut net = Net::new(3);
    let holder = net.create_cluster();
    let command = Command::PatchConfig { patch: serde_json::json!({ "failsafe_mode": true }) };
    net.queue.push_back((holder, Input::Propose { ticket: 40, command }));
    net.run(4000);
    net.drops_raft_messages = true;
    net.run(10_000);
    assert!(net.deadlines[holder].is_some_and(|at| at > net.now), "{:?}", net.deadlines);
    assert!(net.cores[holder].view(net.now).lease.failsafe);
    let valid_until = net.cores[holder].write_deadline(net.now).map(|(_, at)| at);
    assert_eq!(valid_until, net.deadlines[holder], "the guard has the same deadline");
    for i in 0..3 {
        let (addr, reason) = (format!("127.0.0.1:{}", 9000 + (i + 1) % 3), "left behind".into());
        net.queue.push_back((i, Input::LeftBehind { addr, member: None, reason }));
    }
    net.run(100);
    assert!(
        net.halted.is_empty(),
        "the holder is leading and the other members have promised to wait"
    );
    net.drops_raft_messages = false;
    net.run(5000);
    assert!(!net.cores[holder].view(net.now).lease.failsafe);
    let failsafe_ms = |event: &ConsensusEvent| match event {
        ConsensusEvent::FailsafeBegan => Some(0),
        ConsensusEvent::FailsafeEnded { ms } => Some(*ms),
        _ => None,
    };
    let reported: Vec<u64> =
        net.events.iter().filter_map(|(_, event)| failsafe_ms(event)).collect();
    assert!(
        reported.len() == 2 && reported[0] == 0 && (7000..12_000).contains(&reported[1]),
        "{reported:?}"
    );

    net.drops_raft_messages = true;
    net.up[(holder + 1) % 3] = false;
    net.run(5000);
    assert!(net.deadlines[holder].is_none_or(|at| at < net.now), "{:?}", net.deadlines);
}

/// A replica advances its slots from the leader's facts, and the leader advances the slots of
/// cascading replicas from the members' facts.
/// Spec: FS-6.
#[test]
fn slot_positions_are_reported_without_arbiter() {
    let mut net = Net::new(3);
    let holder = net.create_cluster();
    net.drops_raft_messages = true;
    net.run(5000);
    let slot = Slot { name: "archive".into(), restart_lsn: Lsn(500), ..Slot::default() };
    let sql = SqlFacts { timeline: 1, slots: vec![slot.clone()], ..SqlFacts::default() };
    let leads = Facts { serial: net.now, sql: Some(sql), ..facts(holder) };
    net.queue.push_back((holder, Input::Local(Box::new(leads))));
    net.run(100);
    for other in (0..3).filter(|i| *i != holder) {
        let reported = &net.cores[other].received_facts()[&(100 + holder as u64)].facts;
        assert_eq!(reported.sql.as_ref().map(|sql| &sql.slots), Some(&vec![slot.clone()]));
    }
}

/// While the promise lasts, the member cannot become the leader even if the cluster needs it.
#[test]
fn failsafe_promise_is_capped_at_lease_ttl() {
    let mut net = Net::new(3);
    let holder = net.create_cluster();
    let (asked, epoch) = ((holder + 1) % 3, net.cores[holder].cluster().epoch);
    let message = PeerMessage::Promise { epoch, serial: 1, nonce: [1, 2], ttl_ms: 1 << 40 };
    net.queue.push_back((asked, Input::Peer { from: 100 + holder as u64, message }));
    net.run(100);
    let promise = net.cores[asked].founding_record().promise;
    assert_eq!(promise.map(|promise| promise.ttl_ms), Some(2000));
}

/// Another member may become the leader before a restarted daemon learns of the release (P1).
#[test]
fn lease_release_is_persisted_before_it_is_sent() {
    let mut net = Net::new(3);
    let holder = net.create_cluster();
    let epoch = net.cores[holder].cluster().epoch;
    let (reason, shutdown, hand_over_to) = ("it stops".into(), None, None);
    let command = Command::Release { epoch, reason, shutdown, hand_over_to, carried_out: false };
    let step = net.cores[holder].handle(net.now, Input::Propose { ticket: 40, command });
    let mut written = None;
    let outputs = step.persist(|record| {
        written = record.relinquished_epoch;
        Ok::<(), ()>(())
    });
    assert!(outputs.is_ok() && written == Some(epoch));
}

/// A pause may have been committed while the node was down, so for one ttl it distrusts its state.
#[test]
fn restarted_node_waits_one_ttl_for_majority() {
    let mut net = Net::new(3);
    let holder = net.create_cluster();
    let since = net.now;
    let restarted = restart(&net.cores[holder], |_| (), since);
    assert!(restarted.cluster().members.len() == 3 && restarted.view(since).joining.is_none());
    net.cores[holder] = restarted;
    net.up = (0..3).map(|i| i == holder).collect();
    net.run(100);
    let is_returning = |net: &Net, after| net.cores[holder].is_returning(since + after);
    assert!(is_returning(&net, 100) && is_returning(&net, 1999) && !is_returning(&net, 2000));
    net.up = vec![true; 3];
    net.run(1000);
    assert!(!is_returning(&net, 1100), "the node has caught up with all committed entries");
}

/// Returns the same node after a restart, with its Raft log modified by the given function.
fn restart(core: &Consensus, modify_log: impl Fn(&mut MemoryLog), now: u64) -> Consensus {
    let mut log = core.group().expect("the node is in the Raft group").log().clone();
    modify_log(&mut log);
    Consensus::new(Options {
        id: core.id(),
        member: core.cluster().members[&core.id()].clone(),
        partners: Vec::new(),
        voters_max: 5,
        ttl_ms: 2000,
        seed: 1,
        founding_record: core.founding_record().clone(),
        log: Some(log),
        now,
    })
}

/// An empty snapshot is accepted, because a newly joined node has not received its first one yet.
#[test]
fn snapshot_from_later_version_halts_node_at_start() {
    let mut net = Net::new(3);
    let holder = net.create_cluster();
    let halts = |data: &[u8]| {
        let modify_log = |log: &mut MemoryLog| log.snapshot.data = data.to_vec().into();
        let mut restarted = restart(&net.cores[holder], modify_log, 50_000);
        let step = restarted.handle(50_000, Input::Tick);
        let Ok(outputs) = step.persist(|_| Ok::<(), std::convert::Infallible>(()));
        outputs.iter().any(|output| matches!(output, Output::Halt(_)))
    };
    assert!(halts(b"{\"later\": 1}") && !halts(b""));
}

/// A synchronous standby has every acknowledged commit. Any other replica may be missing some.
#[test]
fn recovery_reports_whether_node_was_synchronous() {
    let mut net = Net::new(3);
    let holder = net.create_cluster();
    let [standby, other] = [1, 2].map(|step| (holder + step) % 3);
    let sync = Sync {
        leader: format!("n{holder}"),
        sync_standby: vec![format!("n{standby}")],
        ..Sync::default()
    };
    let epoch = net.cores[holder].cluster().epoch;
    let command = Command::SetSync { epoch, sync: Some(sync), expected: None };
    net.queue.push_back((holder, Input::Propose { ticket: 40, command }));
    net.run(1000);
    for i in 0..3 {
        let core = &net.cores[i];
        let mut log = core.group().expect("the node is in the Raft group").log().clone();
        log.hard_state.term += 5;
        let recovery =
            recover(core.id(), &log, core.founding_record(), "").expect("the node is a member");
        assert_eq!(recovery.not_synchronous.is_some(), i == other, "n{i}");
        let (reported, now) = (last_state(&log).expect("the state is readable"), core.cluster());
        assert_eq!((reported.applied, reported.epoch), (now.applied, now.epoch));
        assert!(
            core.founding_record().first_snapshot().is_some_and(|first| !first.data.is_empty())
        );
        assert_eq!(recovery.voters_before.len(), 3);
        assert_eq!(recovery.founding_record.cluster_epoch, 1);
        assert_eq!(
            recovery.hard_state.term,
            log.hard_state.term + 1,
            "the node may have voted in the last term"
        );
    }
}

/// The other members may have elected a new arbiter, which grants the next lease. Promise P1.
#[test]
fn arbiter_without_majority_confirms_no_renewal() {
    let mut net = Net::new(5);
    let holder = net.create_cluster();
    let arbiter = net.arbiter();
    net.run_until_renewal(holder);
    net.run(300); // the next renewal is due shortly
    let last = net.deadlines[holder];
    (0..5).filter(|i| *i != holder && *i != arbiter).for_each(|i| net.up[i] = false);
    net.run(300);
    assert_eq!(net.deadlines[holder], last);
    net.run(5000);
    assert!(
        net.cores[arbiter].group().is_some_and(|group| !group.is_leader()),
        "the arbiter steps down"
    );
}
