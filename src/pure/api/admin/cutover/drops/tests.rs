//! Tests the requests that search for dropped tables.
use serde_json::json;

use super::*;
use crate::api::admin::cutover::tests::Seen;
use crate::api::admin::cutover::{self, Request};
use crate::cluster::cutover::purpose::Stop;
use crate::cluster::cutover::tests::three;
use crate::cluster::cutover::{Change, Job, Step, TargetKind};
use crate::cluster::state::command::Command;
use crate::postgres::drops::relation::Relation;

const SINCE: &str = "2030-01-01 11:00+00";

fn now() -> Timestamp {
    "2030-01-01T12:00:00Z".parse().expect("a time")
}

fn request(mut body: Value) -> Result<Request, Answer> {
    body["action"] = "restore".into();
    cutover::parse(body.as_object().expect("an object"), now())
}

fn orders() -> Request {
    request(json!({"before_drop": "orders", "since": SINCE})).expect("the request is valid")
}

/// Returns commits at the LSNs 100, 200 and so on, each of which truncated one of `oids`.
fn found(oids: &[u32]) -> Found {
    let commit = |(at, oid): (u64, &u32)| DropCommit {
        lsn: Lsn(at * 100),
        truncated: vec![*oid],
        ..DropCommit::default()
    };
    let table = |name: &str| Relation { is_table: true, name: name.into(), ..Relation::default() };
    let catalogs = [(0, [(1, table("staging")), (2, table("orders"))].into())].into();
    Found { commits: (1..).zip(oids).map(commit).collect(), catalogs, ..Found::default() }
}

fn start(cluster: &ClusterState) -> (Change, Restore) {
    let request = orders().with_found(found(&[1, 3, 2])).expect("there are candidates");
    let accepted = cutover::accept(&Seen::of(cluster, &[]).snapshot(), request);
    let change = accepted.expect("a plan").1.expect("a change");
    let Step::Start { job: Job::Restore(restore), .. } = change.step.clone() else { panic!() };
    (change, restore)
}

#[test]
fn bad_period_or_combination_is_refused() {
    for (body, wanted) in [
        (json!({"before_drop": "t"}), "needs since"),
        (json!({"before_drop": "t", "since": "11:00"}), "with a zone"),
        (json!({"before_drop": "t", "since": "2030-01-01 12:01+00"}), "in the future"),
        (
            json!({"before_drop": "t", "since": SINCE, "until": "2030-01-01 10:00+00"}),
            "after until",
        ),
        (json!({"before_drop": "t", "since": SINCE, "timeline": 1}), "no timeline"),
        (json!({"before_drop": "t", "since": SINCE, "to_xid": 9}), "exactly one"),
        (json!({"to_xid": 9, "database": "shop"}), "needs before_drop"),
    ] {
        let answer = request(body).expect_err(wanted);
        assert!(answer.code == 400 && answer.text.contains(wanted), "{answer:?}");
    }
    let default = parse(&Map::new(), now()).expect("a list needs no key");
    assert_eq!((default.period.since, default.may_begin_later), (now() - DEFAULT_PERIOD, true));
}

#[test]
fn restore_needs_between_one_and_a_hundred_candidates() {
    let refusal = |oids: &[u32]| orders().with_found(found(oids)).expect_err("refused").text;
    assert!(refusal(&[1]).starts_with("no commit since 2030-01-01 11:00:00+00"));
    assert!(refusal(&[2; CANDIDATES_MAX + 1]).contains("shorten the period"));
}

#[test]
fn recovery_pauses_before_each_candidate_but_the_last() {
    let (_, restore) = start(&three(json!({})));
    assert_eq!((restore.target.kind, &*restore.target.value), (TargetKind::Lsn, "0/C8"));
    let (wanted, first) = (restore.before_drop().expect("a purpose"), Stop::default());
    assert!(restore.exclusive && wanted.reached(first, Lsn(176)).is_some());
    assert_eq!(wanted.reached(first, Lsn(100)), None, "recovery has paused for another reason");
    for (is_match, lsn) in [(true, 200), (false, 300)] {
        let next = first.after_pause(is_match);
        assert_eq!(wanted.commit_at(next).map(|it| it.lsn), Some(Lsn(lsn)));
        assert!(!wanted.pauses_at(next));
    }
}

#[test]
fn repeated_request_resumes_and_old_member_prevents_start() {
    let mut cluster = three(json!({}));
    let (change, _) = start(&cluster);
    let mut old = cluster.clone();
    old.members.values_mut().for_each(|member| member.version = "0.10.0".into());
    assert!(old.check_command_supported(&Command::Cutover(change.clone())).is_err());
    cluster.change_cutover(90, change);
    assert_eq!(cluster.feature_level(), "0.11.0");
    let repeated = cutover::accept(&Seen::of(&cluster, &[]).snapshot(), orders());
    assert!(repeated.expect("a plan").0.resumes);
}
