//! Tests the requests of `POST /cutover` on a healthy cluster.
use serde_json::{Value, json};

use super::*;
use crate::api::admin::reinit;
use crate::cluster::cutover::tests::{promote, propose, restore_steps, take, three};
use crate::cluster::facts::sql::{Slot, SqlFacts, Walsender};
use crate::cluster::facts::{DataDirectory, Facts, Phase};
use crate::cluster::state::command::Command;
use crate::cluster::state::{ClusterState, HistoryRow, Sync};
use crate::config::{Config, Dynamic, load};
use crate::postgres::state::PgState;
use crate::postgres::wal::lsn::Lsn;
use crate::view::{LocalView, PeerView, ReceivedFacts, View};

/// What one member knows of a cluster.
pub(super) struct Seen {
    pub(super) view: View,
    local: LocalView,
    dynamic: Dynamic,
    config: Config,
}

/// Returns the report that the member `id` gives in this state of the cluster.
fn facts(cluster: &ClusterState, id: RaftId) -> Facts {
    let name = format!("n{id}");
    let leads = cluster.leader() == Some(&name);
    let streams = |it: &&String| **it != name && cluster.withheld(it).is_none();
    let sender = |name: &String| Walsender {
        application_name: name.clone(),
        state: "streaming".into(),
        ..Walsender::default()
    };
    let names = cluster.members.values().filter(|it| leads && !it.witness).map(|it| &it.name);
    let sql = SqlFacts {
        server_version: 170_010,
        system_identifier: cluster.system_identifier().unwrap_or_default().into(),
        timeline: cluster.timelines.newest().unwrap_or(1),
        in_recovery: !leads,
        replication: names.filter(streams).map(sender).collect(),
        replication_state: Some("streaming".into()),
        ..SqlFacts::default()
    };
    let origin = cluster.origin().filter(|it| it.member == name);
    let copy = origin.and_then(|it| it.copy).unwrap_or_default();
    let has_postgres = !cluster.members[&id].witness;
    let stopped = Facts { raft_id: id, name: name.clone(), has_postgres, copy, ..Facts::default() };
    match cluster.withheld(&name) {
        Some("is restoring a backup") => Facts { data: DataDirectory::Empty, ..stopped },
        Some(_) => stopped,
        None if !has_postgres => stopped,
        None if cluster.awaits_first_promotion(&name, 0) => {
            Facts { state: PgState::Starting, ..stopped }
        }
        None => Facts {
            state: PgState::Running,
            phase: if leads { Phase::Leading } else { Phase::Following },
            postmaster_alive: true,
            sql: Some(sql),
            ..stopped
        },
    }
}

impl Seen {
    /// Returns the view of the first member that is not `down`.
    pub(super) fn of(cluster: &ClusterState, down: &[RaftId]) -> Seen {
        let up: Vec<RaftId> = (1..=3).filter(|id| !down.contains(id)).collect();
        let report = |id| ReceivedFacts { facts: facts(cluster, id).into(), heard_at: 100 };
        let (own_id, facts) = (up[0], up.iter().map(|id| (*id, report(*id))).collect());
        let own_name = format!("n{own_id}");
        let text = format!(
            "scope: s\nname: {own_name}\nraft: {{data_dir: /r, self_addr: 127.0.0.1:2380}}\n\
             restapi: {{listen: 127.0.0.1:8008, connect_address: 127.0.0.1:8008}}\n"
        );
        let mut view =
            View { own_id, own_name, cluster: cluster.clone(), facts, ..View::default() };
        let peer = |id| PeerView { id, connected: up.contains(&id), ..PeerView::default() };
        view.raft.peers = (1..=3).filter(|id| *id != own_id).map(peer).collect();
        (view.raft.voters, view.raft.quorum_at) = (vec![1, 2, 3], 100);
        let config = load("surus.yml".as_ref(), &text, &Default::default()).expect("a valid file");
        Seen { view, local: LocalView::default(), dynamic: cluster.dynamic(), config }
    }

    pub(super) fn snapshot(&self) -> Snapshot<'_> {
        let Seen { view, local, dynamic, config } = self;
        Snapshot { view, local, dynamic, config, now: 200 }
    }

    pub(super) fn request(&self, body: &Value) -> Result<(Plan, Option<Change>), Answer> {
        let now = "2030-01-01T12:00:00Z".parse().expect("a time");
        accept(&self.snapshot(), parse(body.as_object().expect("an object"), now)?)
    }

    fn sql(&mut self, id: RaftId) -> &mut SqlFacts {
        let report = self.view.facts.get_mut(&id).expect("the member is up");
        report.facts.sql.as_mut().expect("its server runs")
    }

    fn warnings(&self, mut body: Value) -> String {
        body["dry_run"] = true.into();
        self.request(&body).expect("a plan").0.warnings.join("\n")
    }
}

fn request(cluster: &ClusterState, body: Value) -> Result<(Plan, Option<Change>), Answer> {
    Seen::of(cluster, &[]).request(&body)
}

/// Returns a cluster in which n2 leads on restored data, n1 is the reserve, and n3 is outdated.
fn switched() -> ClusterState {
    let mut cluster = three(json!({}));
    take(&mut cluster, restore_steps());
    promote(&mut cluster, 2, 2);
    cluster
}

fn restore(mut body: Value) -> Value {
    body["action"] = "restore".into();
    body
}

#[test]
fn bad_request_is_refused_with_its_cause() {
    let cases = [
        (json!({}), 400, "exactly one"),
        (json!({"to_lsn": "0/1", "to_xid": 700}), 400, "exactly one"),
        (json!({"to_time": "2030-01-01 12:01+00"}), 400, "in the future"),
        (json!({"to_time": "2030-01-01 11:00"}), 400, "with a zone"),
        (json!({"to_lsn": "7"}), 400, "not an LSN"),
        (json!({"to_xid": "-1"}), 400, "not a transaction ID"),
        (json!({"to_name": "a\nb"}), 400, "one line"),
        (json!({"to_name": "n".repeat(64)}), 400, "63 bytes"),
        (json!({"to_name": "a", "exclusive": true}), 400, "restore point"),
        (json!({"to_name": "a", "method": "delta"}), 400, "restores no backup"),
        (json!({"to_name": "a", "drain": "2d"}), 400, "at most one day"),
        (json!({"to_name": "a", "jobs": 2}), 400, "jobs"),
        (json!({"to_name": "a", "version": 5}), 409, "has changed"),
        (json!({"to_name": "a", "timeline": 4}), 412, "timeline 4 is unknown"),
        (json!({"to_name": "a", "member": "n9"}), 412, "no member named n9"),
        (json!({"to_name": "a", "member": "n1"}), 412, "is the leader"),
    ];
    for (body, code, cause) in cases {
        let answer = request(&three(json!({})), restore(body)).expect_err(cause);
        assert!(answer.code == code && answer.text.contains(cause), "{answer:?}");
    }
    let mut cluster = three(json!({}));
    cluster.members.get_mut(&3).expect("a member").witness = true;
    let answer = request(&cluster, restore(json!({"to_name": "a", "member": "n3"})));
    assert!(answer.is_err_and(|it| it.text.contains("is a witness")));
}

#[test]
fn restore_may_use_unrecorded_timeline_and_member_that_cannot_lead() {
    let mut cluster = three(json!({}));
    cluster.timeline = 2;
    promote(&mut cluster, 1, 1);
    let mut seen = Seen::of(&cluster, &[]);
    let report = seen.view.facts.get_mut(&2).expect("the member is up");
    report.facts.tags.insert("nofailover".into(), true.into());
    let mut body = restore(json!({"to_name": "a", "timeline": 2, "member": "n2"}));
    assert!(seen.warnings(body.clone()).contains("n2 is tagged nofailover"));
    body["switch"] = true.into();
    assert!(seen.request(&body).is_err_and(|it| it.text.contains("tagged nofailover")));
}

/// Spec: CUT-1, CUT-2.
#[test]
fn dry_run_and_repeated_request_change_nothing() {
    let (mut cluster, body) = (three(json!({})), restore(json!({"to_lsn": "0/1"})));
    let (plan, change) =
        request(&cluster, restore(json!({"to_lsn": "0/1", "dry_run": true}))).expect("valid");
    assert_eq!((plan.member.as_str(), change), ("n2", None));
    let (_, change) = request(&cluster, body.clone()).expect("valid");
    take(&mut cluster, change.map(|it| it.step));
    assert!(request(&cluster, body).is_ok_and(|(plan, change)| plan.resumes && change.is_none()));
    assert!(request(&cluster, restore(json!({"to_lsn": "0/2"}))).is_err_and(|it| it.code == 409));
    let other = request(&cluster, json!({"action": "cancel", "operation": "upgrade"}));
    assert!(other.is_err_and(|it| it.text.contains("use `surus ctl restore`")));
}

/// Spec: CUT-8.
#[test]
fn switch_in_strict_mode_needs_consent() {
    let mut cluster = three(json!({"synchronous_mode": true, "synchronous_mode_strict": true}));
    take(&mut cluster, restore_steps().into_iter().take(4));
    let refusal = request(&cluster, json!({"action": "switch"}));
    assert!(refusal.is_err_and(|it| it.text.contains("--allow-waiting-commits")));
    let consent = request(&cluster, json!({"action": "switch", "allow_waiting_commits": true}));
    assert!(consent.is_ok_and(|(_, change)| change.is_some()));
}

/// Spec: CUT-10.
#[test]
fn finish_waits_until_replica_has_new_data() {
    let (mut cluster, finish) = (switched(), json!({"action": "finish"}));
    let (plan, _) =
        request(&cluster, json!({"action": "finish", "dry_run": true})).expect("a plan");
    assert_eq!(plan.awaited, ["n3"]);
    let mut without_leader = ClusterState { lease: None, ..cluster.clone() };
    take(&mut without_leader, [Step::Refreshed { member: "n3".into() }]);
    for seen in [Seen::of(&cluster, &[]), Seen::of(&cluster, &[3]), Seen::of(&without_leader, &[2])]
    {
        assert!(seen.request(&finish).is_err_and(|it| it.text.contains("--allow-single-copy")));
        let allowed = seen.request(&json!({"action": "finish", "allow_single_copy": true}));
        assert!(allowed.is_ok_and(|(_, change)| change.is_some()));
    }
    take(&mut cluster, [Step::Refreshed { member: "n3".into() }]);
    assert!(request(&cluster, finish).is_ok_and(|(plan, _)| plan.warnings.is_empty()));
}

/// Spec: CUT-10.
#[test]
fn finish_only_warns_if_no_replica_can_get_new_data() {
    let mut cluster = switched();
    cluster.members.get_mut(&3).expect("a member").witness = true;
    let mut single = cluster.clone();
    single.members.get_mut(&1).expect("a member").witness = true;
    for cluster in [cluster, single] {
        let (plan, change) = request(&cluster, json!({"action": "finish"})).expect("accepted");
        assert!(change.is_some() && plan.warnings[0].contains("only a backup"), "{plan:?}");
    }
}

#[test]
fn switch_to_member_that_is_down_is_refused() {
    let mut ready = three(json!({}));
    take(&mut ready, restore_steps().into_iter().take(4));
    for (cluster, down, action) in [(ready, 2, "switch"), (switched(), 1, "undo")] {
        let answer = Seen::of(&cluster, &[down]).request(&json!({"action": action}));
        assert!(answer.is_err_and(|it| it.text.contains(&format!("n{down} is down"))));
    }
}

#[test]
fn advice_without_majority_is_to_regain_it() {
    let next = status(&Seen::of(&switched(), &[2, 3]).snapshot()).and_then(|it| it.next);
    assert!(next.as_ref().is_some_and(|it| it.starts_with("start n2, n3 ")), "{next:?}");
}

#[test]
fn reserve_cannot_be_reinitialized() {
    let body = json!({"force": true});
    let seen = Seen::of(&switched(), &[]);
    let answer = reinit::check(&seen.snapshot(), body.as_object().expect("an object"));
    assert!(answer.is_err_and(|it| it.text.contains("n1 keeps the previous data")));
}

/// Spec: CUT-12.
#[test]
fn plan_names_slots_and_clients_but_no_member() {
    let slot = |name: &str, physical| Slot { name: name.into(), physical, ..Slot::default() };
    let cases = [
        (three(json!({})), 1, restore(json!({"to_lsn": "0/1"})), "loses the logical slot cdc"),
        (switched(), 2, json!({"action": "undo"}), "drops the logical slot cdc"),
    ];
    for (cluster, leader, body, wanted) in cases {
        let mut seen = Seen::of(&cluster, &[]);
        assert_eq!(seen.warnings(body.clone()), "");
        seen.sql(leader).slots = vec![slot("cdc", false), slot("dr", true), slot("n3", true)];
        let client = Walsender { application_name: "barman".into(), ..Walsender::default() };
        seen.sql(leader).replication.push(client);
        let text = seen.warnings(body);
        assert!([wanted, "slot dr", "client barman"].iter().all(|it| text.contains(it)), "{text}");
        assert!(!text.contains("n3"), "{text}");
    }
}

/// Spec: RES-9.
#[test]
fn drill_takes_only_synchronous_standby_only_on_request() {
    let sync = Sync { leader: "n1".into(), sync_standby: vec!["n2".into()], ..Sync::default() };
    let mut cluster = ClusterState { sync: Some(sync), ..three(json!({"synchronous_mode": true})) };
    let drill = json!({"action": "verify"});
    assert!(request(&cluster, drill.clone()).is_ok_and(|(plan, _)| plan.member == "n3"));
    cluster.members.get_mut(&3).expect("a member").witness = true;
    assert!(request(&cluster, drill).is_err_and(|it| it.text.contains("--on n2")));
    for body in [json!({"action": "verify", "member": "n2"}), restore(json!({"to_lsn": "0/1"}))] {
        assert!(Seen::of(&cluster, &[]).warnings(body).contains("only synchronous standby"));
    }
}

/// Spec: CUT-13.
#[test]
fn history_lists_restore_and_undo_before_later_promotion() {
    let mut cluster = three(json!({}));
    let switch = |cluster: &mut ClusterState, at, reserve: &str| {
        let step = Step::Switch { epoch: Some(cluster.epoch), reserve: Some(reserve.into()) };
        let version = cluster.cutover().expect("a record").version;
        let change = Change { at, extended: true, ..Change::new(version, step) };
        assert_eq!(propose(cluster, Command::Cutover(change)), "");
    };
    take(&mut cluster, restore_steps().into_iter().take(6));
    switch(&mut cluster, 10, "n1");
    promote(&mut cluster, 2, 2);
    take(&mut cluster, [Step::Undo, Step::Released { copy: 4 }]);
    switch(&mut cluster, 20, "n2");
    let (timestamp, reason) = ("1970-01-01T00:00:21+00:00".into(), "promotion".into());
    let row = HistoryRow { timeline: 1, lsn: Lsn(9), reason, timestamp, new_leader: "n1".into() };
    cluster.history.push(row);
    let body = crate::api::history::with_cutovers(&Seen::of(&cluster, &[]).snapshot());
    let rows = body.as_array().expect("an array").iter().map(|row| json!([row[0], row[2], row[4]]));
    let wanted = json!([
        [1, "restore: recovery to LSN 0/3000060 on timeline 1", "n2"],
        [3, "undo of the restore", "n1"],
        [1, "promotion", "n1"],
    ]);
    assert_eq!(Value::from_iter(rows), wanted);
}
