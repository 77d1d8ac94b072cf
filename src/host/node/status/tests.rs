use super::*;
use crate::node::testing::FakeNode;
use surus_pure::cluster::state::Pause;
use surus_pure::flow::node::Node;
use surus_pure::machine::Machine;
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::view::MachineView;

#[test]
fn failed_pre_promote_is_reported_for_one_ttl() {
    let mut seen = LocalState::default();
    assert_eq!(declined(&seen, 60_000), None);
    seen.pre_promote_failed = Some((clock::now(), String::from("just now")));
    assert_eq!(declined(&seen, 60_000).as_deref(), Some("just now"));
    assert_eq!(declined(&seen, 0), None);
}

/// Until then the guard would terminate PostgreSQL during the pause.
#[actix::test]
async fn leader_reports_paused_once_guard_has_no_deadline() {
    let node = FakeNode::new("");
    let paused = |holder, deadline| {
        node.lease(holder);
        node.update_view(|view| view.lease.deadline = deadline);
        node.context.own_facts().paused
    };
    assert!(!paused(2, None) && !paused(1, Some(NEVER)), "the cluster is not paused");
    node.update_view(|view| view.cluster.pause = Some(Pause::default()));
    assert!(paused(2, None) && paused(1, Some(NEVER)));
    assert!(!paused(1, Some(7)) && !paused(1, None));
}

#[actix::test]
async fn lost_quorum_is_reported_only_after_having_quorum() {
    let node = FakeNode::new("");
    let reported = |quorum_at| {
        node.update_view(|view| view.raft.quorum_at = quorum_at);
        node.context.publish();
        node.context.local.borrow().sentence.contains("no quorum")
    };
    assert!(reported(1) && !reported(clock::now()) && !reported(0));
    assert!(
        reported(clock::now().saturating_sub(100_000).max(1)),
        "the last quorum is older than the ttl"
    );
}

/// A hang causes another member's election. A stop removes this one from the synchronous standbys.
#[actix::test]
async fn facts_report_hangs_and_pending_stop() {
    let node = FakeNode::new("");
    let reported = || {
        let facts = node.context.own_facts();
        (facts.disk_hangs, facts.postmaster_hangs, facts.leaving)
    };
    assert_eq!(reported(), (false, false, false));
    assert_eq!([0, 0].map(|round| node.context.observe(round).serial), [2, 3]);
    node.context.seen.borrow_mut().server.disk_hangs = true;
    assert_eq!(reported(), (true, false, false));
    node.context.seen.borrow_mut().server.postmaster_hangs = true;
    assert_eq!(reported(), (true, true, false));
    node.context.asked.requests.borrow_mut().stop = true;
    assert_eq!(reported(), (true, true, true));
}

/// Only the node itself can measure this.
/// Spec: CON-5.
#[actix::test]
async fn facts_report_slowest_raft_log_write() {
    let node = FakeNode::new("");
    node.update_view(|view| view.raft.fsync_max_us = 41_001);
    assert_eq!(node.context.own_facts().log_write_us_max, 41_001);
}

/// With quorum commit, a standby counts toward the election of the next leader only after it has
/// detached from the previous leader (P2).
#[actix::test]
async fn facts_report_detachment_from_leader() {
    let node = FakeNode::new("");
    let knowledge = Node { detached_at: 30, ..Node::default() };
    node.context.flows.borrow_mut().update(&Machine::start(knowledge).0);
    assert_eq!(node.context.own_facts().detached_at, 30);
}

/// Otherwise the node would be preferred over members that are able to lead (P7).
#[actix::test]
async fn facts_report_failed_promotion() {
    let node = FakeNode::new("");
    let knowledge = Node { failed_timeline: 4, ..Node::default() };
    node.context.flows.borrow_mut().update(&Machine::start(knowledge).0);
    assert_eq!(node.context.own_facts().failed_timeline, 4);
}

/// Otherwise the node would be elected and then refuse the promotion.
#[actix::test]
async fn facts_report_missing_required_watchdog() {
    let reported = |mode: &str| {
        let node = FakeNode::new(&format!("watchdog: {{mode: {mode}, device: DIR/absent}}\n"));
        node.context.own_facts().watchdog_failed
    };
    assert!(reported("required") && !reported("automatic"));
}

#[actix::test]
async fn nofailover_node_never_leads() {
    assert!(FakeNode::new("tags: {nofailover: true}\n").context.never_leads());
    assert!(!FakeNode::new("").context.never_leads());
}

#[actix::test]
async fn state_of_stopped_server_reflects_reason() {
    let node = FakeNode::new("");
    let context = &node.context;
    let shown = |rest: PgState, state: Option<State>| {
        context.seen.borrow_mut().shown.rest = rest;
        context.seen.borrow_mut().node_state = state;
        context.pg_state()
    };
    assert_eq!(shown(PgState::Crashed, None), PgState::Crashed);
    assert_eq!(shown(PgState::Stopped, Some(State::Building)), PgState::CreatingReplica);
    assert!(!context.is_bootstrapping());
    node.update_view(|view| view.cluster.pause = Some(Pause::default()));
    assert_eq!(shown(PgState::Crashed, None), PgState::Stopped, "an operator stopped the server");
    assert_eq!(shown(PgState::InitdbFailed, None), PgState::InitdbFailed);
    shown(PgState::Stopped, Some(State::Initialising));
    assert!(context.is_bootstrapping());
}

/// The duration of a cluster's first lease comes from its bootstrap configuration.
#[actix::test]
async fn facts_report_bootstrap_configuration() {
    let first = |dcs: &str| {
        let facts = FakeNode::new(&format!("bootstrap: {{dcs: {{{dcs}}}}}\n")).context.own_facts();
        (facts.bootstrap_ttl_ms, facts.begins_as_standby)
    };
    assert_eq!(first("ttl: 40"), (Some(40_000), false));
    assert_eq!(first("ttl: 50, standby_cluster: {host: h}"), (Some(50_000), true));
}

/// Otherwise a reinitialize would delete that data.
#[actix::test]
async fn data_of_different_cluster_is_detected() {
    let node = FakeNode::new("");
    let foreign = |system_identifier: &str| {
        node.context.seen.borrow_mut().server.data = DataDirectory::Present {
            system_identifier: system_identifier.into(),
            timeline: 1,
            lsn: Lsn(0),
            was_primary: true,
            clean: true,
        };
        node.context.holds_foreign_data().is_some()
    };
    assert!(!foreign("8"), "the cluster does not exist yet");
    node.lease(2);
    assert!(foreign("8") && !foreign("7"));
}

#[actix::test]
async fn flow_view_is_removed_only_by_its_publisher() {
    let node = FakeNode::new("");
    let view = MachineView { flow: "restart".into(), ..MachineView::default() };
    node.context.publish_machine((2, view));
    node.context.unpublish_machine(1, "restart");
    assert_eq!(node.context.local.borrow().machines.len(), 1, "the successor's view remains");
    node.context.unpublish_machine(2, "restart");
    assert!(node.context.local.borrow().machines.is_empty());

    assert_eq!(node.context.seen.borrow().node_state, None);
    let (flow, state) = (String::from("node"), String::from("following"));
    node.context.publish_machine((3, MachineView { flow, state, ..MachineView::default() }));
    assert_eq!(node.context.seen.borrow().node_state, Some(State::Following));
    assert!(!node.context.local.borrow().watchdog.mode.is_empty());
}

/// `surus ctl` identifies this node's REST API by the certificate. The fake node starts without a
/// directory for it.
/// Spec: SEC-21.
#[actix::test]
async fn facts_report_rest_certificate_fingerprint() {
    let node = FakeNode::new("");
    let config = node.context.config();
    std::fs::create_dir_all(&config.raft.data_dir).expect("the directory is created");
    node.context.rest.reconfigure_tls(&config).expect("a certificate is generated");
    let reported = node.context.own_facts().certificate;
    assert!(reported.as_ref().is_some_and(|digits| digits.len() == 64), "{reported:?}");
    node.context.publish();
    let end =
        node.context.local.borrow().rest_certificate_ends_at.expect("the node has a certificate");
    assert!(end > clock::epoch_s() as i64 + 9 * 365 * 24 * 3600, "{end}");
}

#[test]
fn error_is_kept_while_a_later_attempt_makes_progress() {
    use surus_pure::cluster::progress::{Step, StepReport};
    let mut seen = LocalState::default();
    seen.shown.failure = "no route".into();
    let reported = |elapsed_s| {
        let (mut facts, step) = (Facts::default(), Step::Rewind);
        let step = StepReport { step, elapsed_s, idle_s: 0, share: None, remaining_s: None };
        facts.step = Some(step);
        add_failure(&mut facts, &mut seen, None);
        let failure = facts.failure.clone().expect("an attempt has failed");
        assert_eq!(failure.error, "no route");
        failure.kind == FailureKind::Superseded
    };
    assert_eq!([0, 9, 0].map(reported), [false, true, true]);
}

/// The health checks for load balancers read the tag from the facts.
#[actix::test]
async fn facts_report_noloadbalance_tag() {
    let reported = |more: &str| FakeNode::new(more).context.own_facts().tags.noloadbalance();
    assert!(reported("tags: {noloadbalance: true}\n") && !reported(""));
}

/// The simulator has its own driver, so it cannot detect a derived fact that the daemon omits.
#[actix::test]
async fn own_facts_include_everything_that_the_consensus_derives() {
    let node = FakeNode::new("");
    let sent = serde_json::json!({
        "last_leader": {"epoch": 3, "on": 2, "at": 9},
        "lacks_quorum": true,
        "awaits_leader": true,
        "unreserved_timeline": 5,
        "promotion_hold": {"config_version": 4, "is_held": true},
    });
    let derived = serde_json::from_value(sent.clone()).expect("the facts are valid");
    let published = Facts { raft_id: 1, derived, ..Facts::default() };
    node.receive_facts(published.clone());
    let own = node.context.own_facts();
    assert_eq!(own.derived, published.derived);
    assert_eq!(serde_json::json!(own)["promotion_hold"], sent["promotion_hold"]);
}
