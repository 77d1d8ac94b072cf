use std::os::unix::fs::PermissionsExt;

use super::*;
use crate::guard::GuardHandle;
use crate::node::testing::{FakeNode, within};
use crate::node::watchdog::maintain_watchdog;
use crate::postgres::testing::Process;
use surus_pure::cluster::facts::sql::SqlFacts;
use surus_pure::cluster::state::{FailoverRequest, Pause};

/// A flow that promotes or stops the server manages the guard itself.
#[actix::test]
async fn only_writable_leader_is_considered_unguarded() {
    let node = FakeNode::new("");
    let lacks = |alive: bool, in_recovery: bool, state: State| {
        node.set_sql_facts(SqlFacts { in_recovery, ..SqlFacts::default() });
        node.context.seen.borrow_mut().server.postmaster_alive = alive;
        node.context.seen.borrow_mut().node_state = Some(state);
        is_unguarded(&node.context)
    };
    assert!(lacks(true, false, State::Leading));
    assert!(!lacks(false, false, State::Leading) && !lacks(true, true, State::Leading));
    assert!(!lacks(true, false, State::Promoting));
}

#[actix::test]
async fn writes_require_guard_with_future_deadline_of_same_epoch() {
    let node = FakeNode::new("");
    assert!(must_be_armed(&node.context, 0).is_err(), "there is no guard");
    let is_armed = |epoch: u64, deadline: Millis| {
        let guard = Rc::new(Guard::without_process(epoch, deadline));
        *node.context.guarding.process.borrow_mut() = Some(guard);
        must_be_armed(&node.context, 3).is_ok()
    };
    assert!(is_armed(3, clock::now() + 60_000));
    assert!(!is_armed(2, clock::now() + 60_000) && !is_armed(3, clock::now()));
}

/// Nothing else would fence the server at lease expiry if this daemon hangs (P1).
#[actix::test]
async fn leader_is_stopped_if_no_guard_can_be_started() {
    let node = FakeNode::new("");
    let server = node.context.server().expect("the node has a server");
    let mut running = Process::start(&server, "postgres", "trap '' INT");
    node.lease(1);
    node.set_sql_facts(SqlFacts::default());
    node.context.seen.borrow_mut().server.postmaster_alive = true;
    node.context.seen.borrow_mut().node_state = Some(State::Leading);
    node.context.guarding.program.set("/bin/false".into()).expect("the program is not set yet");

    lock(&node.context.guarding.deadline).knows_guard = true;
    replace_dead_guard(&node.context).await;
    assert!(running.is_running(), "the next attempt may succeed");
    let knows_guard = lock(&node.context.guarding.deadline).knows_guard;
    assert!(
        !knows_guard,
        "a lower ttl must wait, because a guard may be armed with an earlier deadline"
    );
    let long_ago = clock::now().saturating_sub(10_000);
    node.context.guarding.missing_since.set(Some(long_ago));
    node.update_view(|view| view.cluster.pause = Some(Pause::default()));
    replace_dead_guard(&node.context).await;
    assert!(running.is_running(), "nothing is stopped during a pause");
    node.update_view(|view| view.cluster.pause = None);
    node.context.guarding.missing_since.set(Some(long_ago));
    let stops = replace_dead_guard(&node.context);
    let stopped = tokio::time::timeout(Duration::from_secs(30), stops).await;
    assert!(stopped.is_ok(), "the stop does not wait for a clean shutdown");
    assert!(!running.is_running(), "the server is stopped after ten seconds without a guard");
    assert!(!running.exits_successfully(), "the server was killed by a signal");
}

/// The flow disarmed an earlier server's guard. The current server must not run unguarded (P1).
#[actix::test]
async fn missing_guard_is_detected_after_earlier_disarm() {
    let node = FakeNode::new("");
    node.lease(1);
    node.set_sql_facts(SqlFacts::default());
    node.context.seen.borrow_mut().server.postmaster_alive = true;
    node.context.seen.borrow_mut().node_state = Some(State::Leading);
    node.context.guarding.program.set("/bin/false".into()).expect("the program is not set yet");
    node.context.guarding.disarmed.set(true);
    replace_dead_guard(&node.context).await;
    assert!(node.context.guarding.missing_since.get().is_some(), "no guard can be started");
}

/// The guard may be armed with an unknown deadline, so a lower ttl must wait (P1).
#[actix::test]
async fn recorded_guard_that_is_not_found_stays_unknown() {
    let node = FakeNode::new("");
    let home = node.context.server().expect("the node has a server").state_dir;
    std::fs::write(home.join("guard.pid"), "").expect("written");
    node.context.guarding.program.set("/bin/false".into()).expect("the program is not set yet");
    find_guard(&node.context).await;
    assert!(!lock(&node.context.guarding.deadline).knows_guard);
}

/// The guard responded too late during arming. If the unguarded timer kept running, the next late
/// guard would make the leader stop its server immediately.
#[actix::test]
async fn responsive_guard_resets_unguarded_timer() {
    let node = FakeNode::new("");
    let guard = Rc::new(Guard::without_process(3, clock::now() + 60_000));
    guard.start_acknowledging();
    lock(&node.context.guarding.deadline).guard = Some(guard.handle());
    *node.context.guarding.process.borrow_mut() = Some(guard);
    node.context.guarding.missing_since.set(Some(1));
    let ends = async {
        while node.context.guarding.missing_since.get().is_some() {
            replace_dead_guard(&node.context).await;
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    assert!(tokio::time::timeout(Duration::from_secs(30), ends).await.is_ok());
}

/// The guard replaced one that had exited, and a check needed for arming failed. The leader must
/// not keep accepting writes unguarded (P1).
#[actix::test]
async fn arming_is_retried_after_failure() {
    let node = FakeNode::new("watchdog: {mode: off}\n");
    node.lease(1);
    let guard = Rc::new(Guard::without_process(3, clock::now() + 60_000));
    guard.start_acknowledging();
    guard.disarm();
    *node.context.guarding.process.borrow_mut() = Some(guard.clone());
    node.context.guarding.missing_since.set(Some(clock::now()));
    {
        let mut shared = lock(&node.context.guarding.deadline);
        (shared.epoch, shared.deadline) = (3, Some(clock::now() + 60_000));
        shared.guard = Some(GuardHandle::without_process());
    }
    let watches = actix::spawn(watch_guard(node.context.clone()));
    let is_armed = within(Duration::from_secs(30), || guard.armed().is_some()).await;
    watches.abort();
    assert!(is_armed);
}

/// The unguarded timer runs only for a server that would keep accepting writes without its lease.
#[actix::test]
async fn unguarded_timer_runs_only_for_writable_server() {
    let node = FakeNode::new("");
    let misses = async |alive: bool, state: State, is_paused: bool| {
        node.context.seen.borrow_mut().server.postmaster_alive = alive;
        node.context.seen.borrow_mut().node_state = Some(state);
        node.update_view(|view| view.cluster.pause = is_paused.then(Pause::default));
        let since = Some(clock::now().saturating_sub(UNGUARDED_MS_MAX / 100));
        node.context.guarding.missing_since.set(since);
        stop_unguarded(&node.context).await;
        node.context.guarding.missing_since.get() == since
    };
    assert!(misses(true, State::Leading, false).await);
    assert!(!misses(true, State::Leading, true).await);
    assert!(!misses(true, State::Promoting, false).await);
    assert!(!misses(false, State::Leading, false).await);
}

/// The leader's lease expires although the cluster is paused, and then another member takes over.
/// Spec: PA-40.
#[actix::test]
async fn leader_replaced_during_pause_needs_guard() {
    let node = FakeNode::new("");
    node.lease(1);
    node.context.seen.borrow_mut().server.postmaster_alive = true;
    node.context.seen.borrow_mut().node_state = Some(State::Leading);
    let misses = async |leader_is_down| {
        let pause = Some(Pause { leader_is_down, ..Pause::default() });
        node.update_view(|view| view.cluster.pause = pause);
        stop_unguarded(&node.context).await;
        node.context.guarding.missing_since.get().is_some()
    };
    assert!(!misses(None).await && misses(Some(3)).await);
}

/// The command that populates the data directory may need to create it itself.
#[tokio::test]
async fn only_parent_of_missing_data_directory_is_created() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut server = Server::example(dir.path());
    std::fs::set_permissions(&server.data_dir, PermissionsExt::from_mode(0o755)).expect("chmod");
    prepare_data_dir(&server).await.expect("the directory exists");
    let mode =
        std::fs::metadata(&server.data_dir).expect("the directory exists").permissions().mode();
    assert_eq!(mode & 0o777, 0o700);
    let parent = dir.path().join("far/away");
    server.data_dir = parent.join("data");
    prepare_data_dir(&server).await.expect("the parent can be created");
    assert!(parent.is_dir() && !server.data_dir.exists());
}

/// Closing the device without the magic character resets a host whose PostgreSQL stopped cleanly.
#[actix::test]
async fn disarming_guard_disarms_watchdog() {
    let node = FakeNode::with_watchdog();
    let reader = node.read_watchdog();
    node.lease(1);
    open_watchdog(&node.context).expect("the device is usable");
    lock(&node.context.guarding.deadline).guard = Some(GuardHandle::without_process());
    disarm_guard(&node.context).await.expect("no server accepts writes");
    maintain_watchdog(&node.context, true);
    assert!(lock(&node.context.guarding.deadline).watchdog.is_none(), "the guard is disarmed");
    let written = std::io::read_to_string(reader).expect("the FIFO is readable");
    assert!(written.ends_with('V'), "{written}");
}

/// The daemon was killed, and its guard had not been scheduled for two seconds when the next daemon
/// disarmed it. The watchdog must not keep counting down and reset a healthy host.
#[actix::test]
async fn disarming_late_guard_stops_leftover_watchdog() {
    let node = FakeNode::with_watchdog();
    let reader = node.read_watchdog();
    node.leave_watchdog_active();
    let late = Guard::without_process(3, clock::now() + 60_000);
    late.hang();
    *node.context.guarding.process.borrow_mut() = Some(Rc::new(late));
    disarm_guard(&node.context).await.expect("no server accepts writes");
    assert_eq!(std::io::read_to_string(reader).expect("the FIFO is readable"), "V");
}

/// A hung guard would not fence the server at its deadline (P1).
#[actix::test]
async fn hung_guard_is_not_armed() {
    let node = FakeNode::new("watchdog: {mode: off}\n");
    let hangs = Rc::new(Guard::without_process(2, clock::now()));
    hangs.hang();
    *node.context.guarding.process.borrow_mut() = Some(hangs);
    node.context.guarding.program.set("/bin/false".into()).expect("the program is not set yet");
    {
        let mut shared = lock(&node.context.guarding.deadline);
        (shared.epoch, shared.deadline) = (3, Some(clock::now() + 60_000));
    }
    let refused = arm_guard(&node.context, 3).await.expect_err("a replacement guard is attempted");
    assert!(refused.says("could not start the guard"), "{refused}");
}

/// On a busy host the guard may not be scheduled for a second. That must not abort a bootstrap,
/// fail a leader's restart or hand a promotion to another member (P7).
#[actix::test]
async fn arming_waits_for_late_guard() {
    let node = FakeNode::new("watchdog: {mode: off}\n");
    let guard = Rc::new(Guard::without_process(2, clock::now()));
    guard.acknowledge_after(Duration::from_millis(1_500));
    *node.context.guarding.process.borrow_mut() = Some(guard);
    {
        let mut shared = lock(&node.context.guarding.deadline);
        (shared.epoch, shared.deadline) = (3, Some(clock::now() + 60_000));
    }
    arm_guard(&node.context, 3).await.expect("the guard eventually reads its page");
}

/// Otherwise the guard would fence a healthy server, or a lower ttl would not take effect under its
/// lease and another node would wait for the longer one.
#[actix::test]
async fn armed_guard_follows_lease_renewals() {
    let node = FakeNode::new("watchdog: {mode: off}\n");
    let guard = Rc::new(Guard::without_process(2, clock::now()));
    guard.start_acknowledging();
    *node.context.guarding.process.borrow_mut() = Some(guard.clone());
    {
        let mut shared = lock(&node.context.guarding.deadline);
        (shared.epoch, shared.deadline) = (3, Some(clock::now() + 60_000));
    }
    arm_guard(&node.context, 3).await.expect("the guard reads its page");
    let renewed = clock::now() + 50_000;
    assert!(lock(&node.context.guarding.deadline).binds_guard(3, renewed));
    assert_eq!(guard.armed(), Some((3, renewed)));
}

/// Nothing that could accept writes is started without the watchdog. After a kernel stall,
/// PostgreSQL would otherwise continue concurrently with the next leader.
#[actix::test]
async fn guard_is_not_armed_without_required_watchdog() {
    let node = FakeNode::new("watchdog: {mode: required, device: DIR/absent}\n");
    node.lease(1);
    let deadline = clock::now() + 60_000;
    let earlier = Rc::new(Guard::without_process(2, deadline));
    *node.context.guarding.process.borrow_mut() = Some(earlier.clone());
    {
        let mut shared = lock(&node.context.guarding.deadline);
        (shared.epoch, shared.deadline) = (3, Some(deadline));
    }
    let refused = arm_guard(&node.context, 3).await.expect_err("the device does not exist");
    assert!(refused.says("watchdog.device"), "{refused}");
    assert_eq!(earlier.armed(), Some((2, deadline)));
}

/// If this daemon hangs, nothing else would fence that server, or the sessions that a killed server
/// left behind, at lease expiry (P1).
#[actix::test]
async fn guard_stays_armed_while_server_may_write() {
    let node = FakeNode::new("");
    let _running =
        Process::start(&node.context.server().expect("the node has a server"), "postgres", "");
    let guard = Rc::new(Guard::without_process(3, clock::now() + 60_000));
    lock(&node.context.guarding.deadline).guard = Some(guard.handle());
    *node.context.guarding.process.borrow_mut() = Some(guard.clone());
    assert!(disarm_guard(&node.context).await.is_err());
    let is_followed = lock(&node.context.guarding.deadline).guard.is_some();
    assert!(guard.armed().is_some() && is_followed);
    // This file would identify a standby, which accepts no writes.
    let signal = node.dir.path().join("data/standby.signal");
    std::os::unix::fs::symlink(&signal, &signal).expect("a symlink loop");
    disarm_guard(&node.context).await.expect_err("the server's role cannot be determined");
    assert!(guard.armed().is_some());
    for title in ["postgres", "postgres: demo: boss"] {
        let node = FakeNode::new("");
        let _running =
            Process::start(&node.context.server().expect("the node has a server"), title, "");
        let guard = Rc::new(Guard::without_process(3, clock::now() + 60_000));
        lock(&node.context.guarding.deadline).guard = Some(guard.handle());
        *node.context.guarding.process.borrow_mut() = Some(guard.clone());
        assert!(disarm_guard(&node.context).await.is_err(), "{title}");
        let is_followed = lock(&node.context.guarding.deadline).guard.is_some();
        assert!(guard.armed().is_some() && is_followed, "{title}");
    }
}

/// This test takes about five seconds.
mod slow {
    use super::*;

    /// A guard with a past deadline would fence the server immediately, and a guard that has not read
    /// its deadline would not fence it in time (P1).
    #[actix::test]
    async fn arming_requires_future_deadline_and_acknowledgment() {
        let node = FakeNode::new("watchdog: {mode: off}\n");
        let unread = Rc::new(Guard::without_process(2, clock::now()));
        *node.context.guarding.process.borrow_mut() = Some(unread.clone());
        let arm_until = |deadline: Millis| {
            let mut shared = lock(&node.context.guarding.deadline);
            (shared.epoch, shared.deadline) = (3, Some(deadline));
            arm_guard(&node.context, 3)
        };
        let early = tokio::time::timeout(Duration::from_millis(100), arm_until(clock::now())).await;
        assert!(early.is_err(), "arming waits for the next renewal: {early:?}");
        let running =
            Process::start(&node.context.server().expect("the node has a server"), "postgres", "");
        let problem =
            arm_until(clock::now() + 60_000).await.expect_err("no process reads the page");
        assert!(problem.says("is not responding"), "{problem}");
        assert_eq!(
            unread.watched_pid(),
            running.pid().unsigned_abs(),
            "the guard needs the PID because the data directory may be moved"
        );
    }
}

/// The program exits immediately, so an attempt to start it leaves `knows_guard` cleared.
#[actix::test]
async fn guard_is_started_early_only_on_candidate() {
    for (candidate, expected) in [(Some("n2"), false), (Some("n1"), true), (None, true)] {
        let node = FakeNode::new("");
        node.context.guarding.program.set("/bin/false".into()).expect("the program is not set yet");
        node.context.seen.borrow_mut().node_state = Some(State::Following);
        lock(&node.context.guarding.deadline).knows_guard = true;
        let candidate = candidate.map(str::to_owned);
        let request = FailoverRequest { candidate, ..FailoverRequest::default() };
        node.update_view(|view| view.cluster.failover = Some(request));
        start_guard_early(&node.context);
        let has_begun = || !lock(&node.context.guarding.deadline).knows_guard;
        let limit = Duration::from_millis(if expected { 30_000 } else { 50 });
        assert_eq!(within(limit, has_begun).await, expected);
    }
}

/// The server keeps its sessions until the restart that lowers `max_connections` (P1).
#[actix::test]
async fn lead_covers_running_and_configured_max_connections() {
    let node = FakeNode::new("");
    let cpus = std::thread::available_parallelism().expect("the CPUs are known").get() as u64;
    let expected = surus_pure::suspension::lead::lead_ms(50_000, cpus, 3_600_000);
    for (running, configured) in [(50_000, 100), (100, 50_000)] {
        let parameters = serde_json::json!({"max_connections": configured});
        node.configure(&serde_json::json!({"postgresql": {"parameters": parameters}}));
        let change = serde_json::json!({"old_value": running.to_string()});
        let pending = [("max_connections".to_owned(), change)].into_iter().collect();
        node.context.seen.borrow_mut().settings.pending_restart = pending;
        update_lead(&node.context);
        assert_eq!(lead::current_ms(&node.context.dynamic(), 3_600_000), expected);
    }
}
