//! Tests the checks before a switchover, failover, reinitialization or conditional restart.
use serde_json::{Value, json};
use surus_pure::api::Answer;
use surus_pure::api::admin::pause::leader_that_is_down;
use surus_pure::api::admin::reinit::{self, Reinit};
use surus_pure::api::admin::restart::{self, Restart};
use surus_pure::api::admin::switchover::{self, Accepted, Action, check, outcome};
use surus_pure::api::standby_cluster;
use surus_pure::cluster::facts::Phase;
use surus_pure::cluster::facts::sql::Slot;
use surus_pure::cluster::failover::eligibility::{Candidate, Election};
use surus_pure::cluster::failover::rank::rank;
use surus_pure::cluster::state::lease_end::LeaseEnd;
use surus_pure::cluster::state::{Decision, FailoverRequest, Failsafe, Pause, Standby};
use surus_pure::config::{Dynamic, SynchronousMode};
use surus_pure::postgres::state::PgState;
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::view::PeerView;

use super::node::{LEADER_LSN, Node, leader, replica};

const NOW: u64 = 1_795_332_227;

fn submit(node: &Node, action: Action, body: Value) -> Result<Accepted, Answer> {
    check(&node.snapshot(), action, body.as_object().expect("an object"), NOW)
}

fn rejection(node: &Node, action: Action, body: Value) -> (u16, String) {
    let answer = submit(node, action, body.clone()).expect_err(&body.to_string());
    (answer.code, answer.text)
}

/// Columns: situation | action | request body | status code | message.
const REFUSALS: &str = r#"
leader | failover | {"leader": "pg0"} | 400 | Failover could be performed only to a specific candidate
leader | switchover | {"candidate": "pg1"} | 400 | Switchover could be performed only from a specific leader
leader | failover | {"candidate": "pg1", "scheduled_at": "2030-01-01T00:00Z"} | 400 | Failover can't be scheduled
leader | switchover | {"leader": "pg0", "scheduled_at": "2030-01-01T00:00"} | 400 | Timezone information is mandatory for the scheduled switchover
leader | switchover | {"leader": "pg0", "scheduled_at": "2020-01-01T00:00Z"} | 422 | Cannot schedule switchover in the past
leader | failover | {"candidate": "pg0"} | 412 | pg0 is already the leader
leader | switchover | {"leader": "pg0", "candidate": "pg9", "scheduled_at": "2030-01-01T00:00Z"} | 412 | candidate does not exists
leader | switchover | {"leader": "pg9", "scheduled_at": "2030-01-01T00:00Z"} | 412 | leader does not exist
unwilling | switchover | {"leader": "pg0", "candidate": "pg1", "scheduled_at": "2030-01-01T00:00Z"} | 412 | pg1 is tagged as nofailover
leader | switchover | {"leader": "pg0", "scheduled_at": "soon"} | 422 | Unable to parse scheduled timestamp. It should be in an unambiguous format, e.g. ISO 8601
leader | switchover | {"leader": "pg0", "candidate": "pg0"} | 400 | Switchover target and source are the same
leader | switchover | {"leader": "pg1"} | 412 | leader name does not match
synchronous | switchover | {"leader": "pg0", "candidate": "pg2"} | 412 | candidate name does not match with sync_standby
leader | switchover | {"leader": "pg0", "candidate": "pg9"} | 412 | candidate does not exists
no standby | switchover | {"leader": "pg0"} | 412 | switchover is not possible: can not find sync_standby
alone | switchover | {"leader": "pg0"} | 412 | switchover is not possible: cluster does not have members except leader
silence | switchover | {"leader": "pg0"} | 412 | switchover is not possible: no good candidates have been found
dead daemon | switchover | {"leader": "pg0", "candidate": "pg1"} | 412 | switchover is not possible: no good candidates have been found
lagging | switchover | {"leader": "pg0", "candidate": "pg1"} | 412 | candidate lags 67108959 bytes
unwilling | failover | {"candidate": "pg1"} | 412 | failover is not possible: no good candidates have been found
leader | switchover | {"leader": 5} | 400 | leader must be a string, not 5
paused | switchover | {"leader": "pg0"} | 400 | Switchover is possible only to a specific candidate in a paused state
paused | switchover | {"leader": "pg0", "candidate": "pg1", "scheduled_at": "2030-01-01T00:00Z"} | 400 | Can't schedule switchover in the paused state
"#;

fn situation(name: &str) -> Node {
    let mut node = leader();
    match name {
        "synchronous" => node = node.synchronous(SynchronousMode::On, &["pg1"]),
        "no standby" => node = node.synchronous(SynchronousMode::On, &[]),
        "alone" => node.view.cluster.members.retain(|id, _| *id == 1),
        "silence" => node.view.facts.retain(|id, _| *id == 1),
        "dead daemon" => {
            let gone = PeerView { id: 2, connected: false, ..PeerView::default() };
            node.view.raft.peers.push(gone);
        }
        "lagging" => break_pg1("lag", &mut node),
        "paused" => node.view.cluster.pause = Some(Pause::default()),
        "unwilling" => {
            for report in node.view.facts.values_mut() {
                report.facts.tags.insert("nofailover".into(), true.into());
            }
        }
        _ => assert_eq!(name, "leader"),
    }
    node
}

/// Spec: SD-1, SD-3, SW-1, SW-2, SW-6, SW-9, SW-14.
#[test]
fn rejections_use_patroni_messages() {
    for line in REFUSALS.lines().filter(|line| !line.is_empty()) {
        let fields: Vec<&str> = line.split(" | ").collect();
        let [situation_name, action_name, body, code, message] = fields[..] else {
            panic!("five fields: {line}")
        };
        let action = if action_name == "failover" { Action::Failover } else { Action::Switchover };
        let body = serde_json::from_str(body).expect(line);
        let answer = rejection(&situation(situation_name), action, body);
        assert_eq!((answer.0.to_string().as_str(), answer.1.as_str()), (code, message), "{line}");
    }
}

#[test]
fn failover_accepts_lagging_candidate_only_while_leader_rejects_writes() {
    let failover = json!({"candidate": "pg1"});
    let mut node = situation("lagging");
    assert_eq!(rejection(&node, Action::Failover, failover.clone()).0, 412);
    let leader = &mut node.view.facts.get_mut(&1).expect("the leader has reported").facts;
    let sql = leader.sql.take().expect("SQL facts");
    let status = &mut node.view.cluster.status;
    (status.timeline, status.optime) = (sql.timeline, sql.flush_lsn);
    assert!(submit(&node, Action::Failover, failover).is_ok());
    let switchover = json!({"leader": "pg0", "candidate": "pg1"});
    assert_eq!(rejection(&node, Action::Switchover, switchover).0, 412);
}

#[test]
fn accepted_body_becomes_failover_request() {
    let switch = submit(&leader(), Action::Switchover, json!({"leader": "pg0", "member": "pg1"}));
    let request = FailoverRequest {
        leader: Some("pg0".into()),
        candidate: Some("pg1".into()),
        scheduled_at: None,
    };
    assert_eq!(switch, Ok(Accepted { action: Action::Switchover, request, replaces: None }));
    let named = json!({"leader": "pg0", "candidate": "pg1"});
    let as_switchover = submit(&leader(), Action::Failover, named).expect("accepted");
    assert_eq!(as_switchover.action, Action::Switchover);
    // A failover may target an asynchronous member, and is also allowed without a leader.
    let node = leader().synchronous(SynchronousMode::On, &["pg1"]);
    assert!(submit(&node, Action::Failover, json!({"candidate": "pg2"})).is_ok());
    let node = replica().leaderless();
    assert!(submit(&node, Action::Failover, json!({"candidate": "pg2"})).is_ok());
    // In a standby cluster no commit waits for a standby.
    let mut node = leader().standby_cluster();
    node.dynamic.synchronous_mode = SynchronousMode::On;
    assert!(submit(&node, Action::Switchover, json!({"leader": "pg0"})).is_ok());
    // For a scheduled switchover, the leader is checked at the scheduled time.
    let body = json!({"leader": "pg1", "scheduled_at": "2030-01-01T00:00:00+00:00"});
    let scheduled = submit(&leader(), Action::Switchover, body).expect("accepted");
    assert_eq!(scheduled.request.scheduled_at.as_deref(), Some("2030-01-01T00:00:00+00:00"));
}

/// The REST API cannot prompt an operator, and the consumers would have to resynchronize.
/// Spec: SL-47.
#[test]
fn switchover_losing_logical_slots_requires_force() {
    let mut node = leader();
    let logical = json!({"type": "logical", "database": "d", "plugin": "pgoutput"});
    let slots = json!({"slots": {"cdc": logical, "nowhere": logical}});
    node.dynamic.permanent_slots = Dynamic::from_value(Some(&slots)).permanent_slots;
    let to_pg1 = json!({"leader": "pg0", "candidate": "pg1"});
    let switch = |node: &Node, body: &Value| submit(node, Action::Switchover, body.clone());
    assert!(switch(&node, &to_pg1).is_ok(), "the leader has none of the slots");
    node.sql().slots = vec![Slot { name: "cdc".into(), ..Slot::default() }];
    let refusal = switch(&node, &to_pg1).expect_err("pg1 has no copy of the slot");
    let actual = refusal.text.starts_with(
        "consumers of 1 logical slot(s) would have to \
        resynchronize from scratch",
    );
    assert!(refusal.code == 412 && actual, "{refusal:?}");
    assert!(refusal.text.contains("copy of cdc") && refusal.text.contains("--force"));
    let later = json!({"leader": "pg0", "scheduled_at": "2030-01-01T00:00:00+00:00"});
    assert!(switch(&node, &later).is_err_and(|refusal| refusal.text.contains("copy of cdc")));
    let mut forced = to_pg1.clone();
    forced["force"] = true.into();
    assert!(switch(&node, &forced).is_ok());
    assert!(submit(&node, Action::Failover, json!({"candidate": "pg1"})).is_ok());
    node.view.facts.get_mut(&3).expect("pg2 has reported facts").facts.logical_slots_ready = 1;
    assert!(switch(&node, &json!({"leader": "pg0"})).is_ok(), "pg2 has a ready slot");
    assert!(switch(&node, &to_pg1).is_err());
}

/// Spec: SD-2.
#[test]
fn scheduled_switchover_is_replaced_only_on_request() {
    let at = |hour: u32| format!("2030-01-01T0{hour}:00:00+00:00");
    let body = |hour: u32| json!({"leader": "pg0", "candidate": "pg1", "scheduled_at": at(hour)});
    let mut node = leader();
    let first = submit(&node, Action::Switchover, body(1)).expect("accepted").request;
    node.view.cluster.failover = Some(first);
    let (code, text) = rejection(&node, Action::Switchover, body(2));
    let expected = "a switchover from pg0 to pg1 is already scheduled at 2030-01-01T01:00:00+00:00";
    assert!(code == 409 && text.starts_with(expected), "{code} {text}");
    assert!(
        submit(&node, Action::Switchover, body(1)).is_ok(),
        "repeating the same request is accepted"
    );
    let mut replacing = body(2);
    replacing["replace"] = false.into();
    assert_eq!(rejection(&node, Action::Switchover, replacing.clone()).0, 409);
    replacing["replace"] = true.into();
    assert!(submit(&node, Action::Switchover, replacing).is_ok());
    let now = json!({"leader": "pg0", "candidate": "pg1"});
    assert!(
        submit(&node, Action::Switchover, now).is_ok(),
        "an immediate switchover is accepted before the scheduled one"
    );
}

/// `surus ctl promote-cluster` always sends this field.
#[test]
fn even_if_remote_writes_requires_explicit_true() {
    let mut node = replica().standby_cluster();
    node.view.cluster.standby = Some(Standby::default());
    let parse_flag = |terms: Value| {
        let order = standby_cluster::parse_promotion_request(
            &node.snapshot(),
            terms.as_object().expect("an object"),
        );
        order.map(|order| order.even_if_remote_writes).map_err(|answer| answer.code)
    };
    let term = |value: Value| json!({"token": null, "even_if_remote_writes": value});
    assert_eq!([json!({}), term(json!(false))].map(parse_flag), [Ok(false), Ok(false)]);
    assert_eq!([term(json!(true)), term(json!("perhaps"))].map(parse_flag), [Ok(true), Err(400)]);
}

/// Spec: SW-12.
#[test]
fn switchover_outcome_is_derived_from_cluster_state() {
    let accepted =
        submit(&leader(), Action::Switchover, json!({"leader": "pg0", "candidate": "pg1"}))
            .expect("accepted");
    let mut view = leader().view;
    for report in view.facts.values_mut() {
        report.facts.state = PgState::Running;
        report.facts.sql.get_or_insert_default().in_recovery = false;
    }
    let mut after = |holder: Option<u64>, settled| {
        match holder {
            None => view.cluster.lease = None,
            Some(holder) => {
                let lease = leader().view.cluster.lease.expect("a lease");
                view.cluster.lease = Some(surus_pure::cluster::state::Lease { holder, ..lease });
            }
        }
        outcome(&view, &accepted, Some("pg0"), settled)
    };
    assert_eq!(after(Some(1), false), None);
    assert_eq!(after(None, true), None);
    let good = Answer::new(200, "Successfully switched over to \"pg1\"");
    assert_eq!(after(Some(2), false), Some(good));
    let other = Answer::new(200, "Switched over to \"pg2\" instead of \"pg1\"");
    assert_eq!(after(Some(3), true), Some(other));
    let why = "pg1 cannot take over quickly: it does not report a running standby";
    assert_eq!(after(Some(1), true), Some(Answer::new(503, format!("Switchover failed: {why}"))));
    view.facts.get_mut(&2).expect("pg1 has reported facts").facts.sql = None;
    view.cluster.lease.as_mut().expect("a lease").holder = 2;
    let promoting = outcome(&view, &accepted, Some("pg0"), true);
    assert_eq!(promoting, None, "the new leader does not accept writes yet");
    let unknown = switchover::unknown(Action::Failover, 20).text;
    assert!(unknown.starts_with("Failover status unknown after 20 seconds;"));
    assert_eq!((switchover::wait_timeout_s(3000), switchover::wait_timeout_s(30_000)), (20, 60));
}

#[test]
fn switchover_without_quorum_is_rejected() {
    let mut node = leader();
    node.view.raft.quorum_at = 1;
    let body = json!({"leader": "pg0", "candidate": "pg1"});
    let refusal = submit(&node, Action::Switchover, body).expect_err("refused");
    assert!(refusal.code == 503 && refusal.text.starts_with("no quorum"), "{refusal:?}");
}

/// Spec: RI-1, EX-32.
#[test]
fn reinitialize_requires_replica_and_leader() {
    let check = |node: &Node, body: Value| {
        reinit::check(&node.snapshot(), body.as_object().expect("an object"))
    };
    let text = |node: &Node| check(node, json!({})).expect_err("refused").text;
    assert_eq!(text(&leader()), "I am the leader, can not reinitialize");
    let alone = replica().leaderless();
    assert_eq!(text(&alone), "Cluster has no leader, can not reinitialize");
    let body = json!({"force": true, "from-leader": true});
    assert_eq!(
        check(&replica(), body),
        Ok(Reinit { force: true, from_leader: true, ..Reinit::default() })
    );
    assert_eq!(check(&replica(), json!({"force": "perhaps"})).expect_err("refused").code, 400);
    let source = json!({"source": "pg2", "method": "basebackup"});
    let wanted = check(&replica(), source).expect("accepted");
    assert_eq!(
        (wanted.source.as_deref(), wanted.method.as_deref()),
        (Some("pg2"), Some("basebackup"))
    );
    for bad in [
        json!({"method": "nosuch"}),
        json!({"method": 5}),
        json!({"source": "pg9"}),
        json!({"source": "pg1"}),
        json!({"from_leader": true, "source": "pg0"}),
        json!({"method": "basebackup", "keep_data": true}),
    ] {
        assert_eq!(check(&replica(), bad.clone()).expect_err("refused").code, 400, "{bad}");
    }
}

/// Spec: SD-8.
#[test]
fn restart_conditions_are_checked_against_node() {
    let applies = |node: &Node, restart: Restart| restart::applies(&restart, &node.snapshot());
    let role = |role: &str| Restart { role: Some(role.into()), ..Restart::default() };
    assert!(applies(&leader(), role("primary")) && !applies(&leader(), role("replica")));
    let older = |n| Restart { postgres_version: Some(("x".into(), n)), ..Restart::default() };
    assert!(applies(&leader(), older(150_019)) && !applies(&leader(), older(150_018)));
    let pending = Restart { restart_pending: true, ..Restart::default() };
    assert!(!applies(&leader(), pending.clone()));
    let mut node = leader();
    node.facts().pending_restart.insert("x".into(), json!({}));
    assert!(applies(&node, pending));
}

/// Gives pg1 a problem that is visible while pg0 is still the running leader.
fn break_pg1(fault: &str, node: &mut Node) {
    let facts = &mut node.view.facts.get_mut(&2).expect("pg1 has reported facts").facts;
    let sql = facts.sql.as_mut().expect("SQL facts");
    match fault {
        "nothing" => {}
        "watchdog" => facts.watchdog_failed = true,
        "rebuilding" => facts.phase = Phase::Rebuilding,
        "leaving" => facts.leaving = true,
        "tagged" => facts.tags.insert("nofailover".into(), true.into()),
        "no server" => facts.has_postgres = false,
        "witness" => node.view.cluster.members.get_mut(&2).expect("pg1").witness = true,
        "stopped" => (facts.state, facts.sql) = (PgState::Stopped, None),
        "foreign" => sql.system_identifier = "9".into(),
        "timeline" => {
            node.dynamic.check_timeline = true;
            sql.timeline = 0;
        }
        "lag" => {
            (sql.receive_lsn, sql.replay_lsn) = (Lsn(1), Lsn(1));
            sql.replication_state = Some("in archive recovery".into());
        }
        "not synchronous" => *node = node.clone().synchronous(SynchronousMode::Quorum, &["pg2"]),
        "nobody synchronous" => *node = node.clone().synchronous(SynchronousMode::Quorum, &[]),
        _ => panic!("{fault}"),
    }
}

/// Returns true if the arbiter would choose pg1 after pg0 stopped for the request and handed over.
fn arbiter_chooses_pg1(node: &Node, request: &FailoverRequest) -> bool {
    let mut cluster = node.view.cluster.clone();
    (cluster.lease, cluster.failover_in_force) = (None, true);
    let (epoch, position) = (cluster.epoch, Some((1, LEADER_LSN)));
    let end =
        LeaseEnd { epoch, holder: "pg0".into(), position, clean: true, ..LeaseEnd::default() };
    cluster.lease_end = Some(end.into());
    let fresh = |id: &u64| node.view.facts.get(id).map(|report| &*report.facts);
    let members = cluster.members.iter().filter(|(_, member)| member.name == "pg1");
    let candidates: Vec<Candidate> =
        members.map(|(id, member)| Candidate { id: *id, member, fresh: fresh(id) }).collect();
    let election = Election {
        cluster: &cluster,
        dynamic: &node.dynamic,
        timelines: &cluster.timelines,
        optime: LEADER_LSN,
        timeline: 1,
        led_on: Some(1),
        wanted: Some("pg1"),
        forced: request.leader.is_none(),
        is_scheduled: false,
        leader_runs: false,
    };
    rank(&election, &candidates, None).0.is_some()
}

/// A leader must not stop for a candidate that the arbiter then rejects, such as one whose required
/// watchdog is broken.
#[test]
fn arbiter_accepts_every_candidate_that_rest_accepts() {
    let faults = [
        "nothing",
        "watchdog",
        "rebuilding",
        "leaving",
        "tagged",
        "no server",
        "witness",
        "stopped",
        "foreign",
        "timeline",
        "lag",
        "not synchronous",
        "nobody synchronous",
    ];
    let requests = [
        (Action::Switchover, json!({"leader": "pg0", "candidate": "pg1"})),
        (Action::Switchover, json!({"leader": "pg0"})),
        (Action::Failover, json!({"candidate": "pg1"})),
    ];
    let mut accepted = vec![];
    for fault in faults {
        for (number, (action, body)) in requests.iter().enumerate() {
            let mut node = leader();
            node.view.facts.remove(&3);
            break_pg1(fault, &mut node);
            if let Ok(passed) = submit(&node, *action, body.clone()) {
                assert!(arbiter_chooses_pg1(&node, &passed.request), "{fault}, {body}");
                accepted.push((fault, number));
            }
        }
    }
    let lenient = [
        ("nothing", 0),
        ("nothing", 1),
        ("nothing", 2),
        ("not synchronous", 0),
        ("not synchronous", 1),
        ("not synchronous", 2),
        ("nobody synchronous", 0),
        ("nobody synchronous", 1),
        ("nobody synchronous", 2),
    ];
    assert_eq!(accepted, lenient, "a leader does not stop for a lagging candidate");
}

/// The leader's lease does not expire during a pause, so the request would wait forever.
#[test]
fn failover_from_unreachable_leader_is_rejected_during_pause() {
    let mut node = replica();
    node.view.cluster.pause = Some(Pause::default());
    assert!(submit(&node, Action::Failover, json!({"candidate": "pg2"})).is_ok());
    node.view.raft.peers = vec![PeerView { id: 1, ..PeerView::default() }];
    let (code, text) = rejection(&node, Action::Failover, json!({"candidate": "pg2"}));
    assert!(code == 412 && text.contains("--leader-is-down pg0"), "{code} {text}");
}

/// Spec: PA-53.
#[test]
fn leader_is_down_is_accepted_only_for_unreachable_leader() {
    let confirm_down = |node: &Node, name: &str| {
        let body = json!({"leader": name});
        let answer = leader_that_is_down(&node.snapshot(), body.as_object().expect("an object"));
        answer.map_err(|answer| answer.text)
    };
    let mut node = replica();
    assert!(
        confirm_down(&node, "pg0").is_err_and(|text| text.contains("resume the cluster first"))
    );
    node.view.cluster.pause = Some(Pause { resumed: Some(9), ..Pause::default() });
    assert!(confirm_down(&node, "pg0").is_err_and(|text| text.contains("is connected")));
    node.view.raft.peers = vec![PeerView { id: 1, ..PeerView::default() }];
    assert!(confirm_down(&node, "pg2").is_err_and(|text| text.contains("is waiting for pg0")));
    assert_eq!(confirm_down(&node, "pg0"), Ok(1));

    // The leader's lease has expired, but it may still be running under `failsafe_mode`.
    let decision = |winner: Option<&str>| {
        let (winner, at) = (winner.map(str::to_owned), String::new());
        Decision { epoch: 1, winner, reason: String::new(), verdicts: Vec::new(), at }
    };
    let mut node = node.leaderless();
    node.view.cluster.failsafe = Some(Failsafe::default());
    node.view.cluster.decisions = [Some("pg2"), Some("pg0"), None].map(decision).into();
    assert!(confirm_down(&node, "pg2").is_err_and(|text| text.contains("last leader was pg0")));
    assert_eq!(confirm_down(&node, "pg0"), Ok(1));
    node.view.raft.peers.clear();
    assert!(
        confirm_down(&node, "pg0").is_err_and(|text| text.contains("can become the leader again"))
    );
}

/// Spec: PA-40.
#[test]
fn paused_leader_confirmed_down_is_replaced() {
    let body = |down: &str| json!({"candidate": "pg2", "leader_is_down": down});
    let text = |node: &Node, body: Value| rejection(node, Action::Failover, body).1;
    let mut node = replica();
    assert!(text(&node, body("pg0")).contains("is not paused"));
    node.view.cluster.pause = Some(Pause::default());
    assert!(text(&node, body("pg0")).contains("is connected"));
    let mut ended = node.clone();
    ended.view.facts.get_mut(&1).expect("pg0 has reported facts").facts.postmaster_alive = false;
    let actual = text(&ended, json!({"candidate": "pg2"}));
    assert!(
        actual.contains("stop the daemon"),
        "the leader has no running server to hand over from: {actual}"
    );
    node.view.raft.peers = vec![PeerView { id: 1, ..PeerView::default() }];
    assert!(text(&node, body("pg1")).contains("the leader is pg0"));
    assert!(text(&node, json!({"leader_is_down": "pg0"})).contains("specific candidate"));
    assert!(text(&node, json!({"candidate": "pg2"})).contains("--leader-is-down pg0"));
    let of_a_leader = json!({"leader": "pg0", "candidate": "pg2", "leader_is_down": "pg0"});
    assert_eq!(rejection(&node, Action::Switchover, of_a_leader).0, 400);
    let replaces =
        |node: &Node| submit(node, Action::Failover, body("pg0")).map(|accepted| accepted.replaces);
    assert_eq!(replaces(&node), Ok(Some(1)));

    let mut promoted_to = |timeline| {
        let facts = &mut node.view.facts.get_mut(&3).expect("pg2 has reported facts").facts;
        let sql = facts.sql.as_mut().expect("SQL facts");
        (sql.in_recovery, sql.timeline) = (false, timeline);
        replaces(&node)
    };
    assert_eq!(promoted_to(2), Ok(Some(1)), "a candidate that was already promoted is accepted");
    let actual =
        promoted_to(1).expect_err("the candidate's WAL would be mistaken for that of pg0").text;
    assert!(actual.contains("was never promoted"), "{actual}");
    node.view.cluster.lease = None;
    assert_eq!(replaces(&node), Ok(None), "the leader has released its lease");
}
