//! Tests the steps of the synchronous set in quorum mode.
use super::tests::{
    LEADER, copy_of, dynamic, leading, member, published, step, step_with, with_standbys,
};
use super::*;
use crate::cluster::facts::sql::Walsender;

/// After the setting is cleared manually, no standby acknowledges commits.
/// Spec: QC-35.
#[test]
fn quorum_set_is_emptied_when_commits_stop_waiting() {
    let quorum = SynchronousMode::Quorum;
    let (known, none) = (with_standbys(&["b"]), with_standbys(&[]));
    assert_eq!(step(&known, quorum, &leading("ANY 1 (b)")), None);
    assert_eq!(step(&known, quorum, &leading("")), published(&[]));
    let apply = Some(SyncStep::Apply(String::from("ANY 1 (b)")));
    assert_eq!(step(&none, quorum, &leading("")), apply);
    assert_eq!(step(&known, quorum, &leading(STRICT_PLACEHOLDER)), apply);
}

/// Spec: QC-32.
#[test]
fn nofailover_member_is_used_only_if_others_are_too_few() {
    let streams = |name: &str| Walsender {
        application_name: name.to_owned(),
        state: String::from("streaming"),
        ..Walsender::default()
    };
    let replication = ["b", "c", "d"].map(streams).to_vec();
    let sql = SqlFacts { replication, ..leading("") };
    let tagged = |name: &str, never: bool| Facts {
        tags: (&serde_json::json!({ "nofailover": never })).into(),
        ..member(name, SqlFacts::default())
    };
    let (a, b, c) = (member(LEADER, sql.clone()), tagged("b", false), tagged("c", false));
    let d = tagged("d", true);
    let setting = |count: u32| {
        let dynamic = Dynamic { synchronous_node_count: count, ..dynamic(SynchronousMode::Quorum) };
        next_step((LEADER, copy_of(LEADER)), &with_standbys(&[]), &dynamic, &sql, &[&a, &b, &c, &d])
    };
    let apply = |text: &str| Some(SyncStep::Apply(text.to_owned()));
    assert_eq!(setting(1), apply("ANY 1 (b,c)"));
    assert_eq!(setting(3), apply("ANY 3 (b,c,d)"));
}

/// Returns the facts of a leader with the setting `names`, from which `b` and `c` stream in
/// `sync_state`. `since` lists the standbys that commits are known to have waited for.
fn two_stream(names: &str, sync_state: &str, since: &[&str]) -> SqlFacts {
    let streams = |name: &str| Walsender {
        application_name: name.to_owned(),
        state: String::from("streaming"),
        sync_state: sync_state.to_owned(),
        ..Walsender::default()
    };
    SqlFacts {
        synchronous_standby_names: names.to_owned(),
        replication: vec![streams("b"), streams("c")],
        waits_for: since.iter().map(|name| (name.to_string(), 7)).collect(),
        ..SqlFacts::default()
    }
}

/// Returns the next step with standbys `b` and `c`, of which `number` must acknowledge each commit.
fn step_of_two(
    cluster: &ClusterState,
    mode: SynchronousMode,
    number: u32,
    sql: &SqlFacts,
) -> Option<SyncStep> {
    let (a, standby) = (member(LEADER, sql.clone()), SqlFacts::default());
    let (b, c) = (member("b", standby.clone()), member("c", standby));
    let dynamic = Dynamic { synchronous_node_count: number, ..dynamic(mode) };
    next_step((LEADER, copy_of(LEADER)), cluster, &dynamic, sql, &[&a, &b, &c])
}

fn with_quorum(names: &[&str], quorum: u32) -> ClusterState {
    let known = with_standbys(names);
    let sync = known.sync.clone().map(|sync| Sync { quorum, ..sync });
    ClusterState { sync, ..known }
}

/// As soon as one acknowledgment is enough, either standby may lack a commit. Promise P2.
#[test]
fn guarantee_is_weakened_before_commits_wait_for_fewer() {
    let (mode, sql) = (SynchronousMode::Quorum, two_stream("ANY 2 (b,c)", "quorum", &["b", "c"]));
    let step = |quorum| step_of_two(&with_quorum(&["b", "c"], quorum), mode, 1, &sql);
    assert_eq!(step(0), Some(SyncStep::Publish(with_quorum(&["b", "c"], 1).sync)));
    assert_eq!(step(1), Some(SyncStep::Apply("ANY 1 (b,c)".into())));
}

/// Either of the two standbys can acknowledge a commit, so each one may lack commits.
#[test]
fn quorum_is_published_once_enough_standbys_caught_up() {
    let (mode, any) = (SynchronousMode::Quorum, "ANY 1 (b,c)");
    let found = |sql: &SqlFacts| step_of_two(&with_standbys(&[]), mode, 1, sql);
    let counted = Some(SyncStep::Publish(with_quorum(&["b", "c"], 1).sync));
    assert_eq!(found(&two_stream("", "async", &[])), Some(SyncStep::Apply(any.into())));
    assert_eq!(
        found(&two_stream(any, "quorum", &[])),
        None,
        "the LSN from which commits wait is not known yet"
    );
    assert_eq!(found(&two_stream(any, "quorum", &["c"])), counted);
    assert_eq!(
        found(&two_stream(any, "async", &["b", "c"])),
        None,
        "commits wait for neither standby"
    );
    let both = two_stream("ANY 2 (b,c)", "quorum", &["c"]);
    assert_eq!(step_of_two(&with_standbys(&[]), mode, 2, &both), None, "one standby is missing");
    let both = two_stream("ANY 2 (b,c)", "quorum", &["b", "c"]);
    assert_eq!(
        step_of_two(&with_standbys(&[]), mode, 2, &both),
        Some(SyncStep::Publish(with_quorum(&["b", "c"], 0).sync))
    );
}

/// The set allows one standby to lack commits, until commits wait for a single standby.
#[test]
fn switch_from_quorum_changes_setting_before_set() {
    let (on, any) = (SynchronousMode::On, two_stream("ANY 1 (b,c)", "quorum", &["b", "c"]));
    let known = with_quorum(&["b", "c"], 1);
    assert_eq!(step_of_two(&known, on, 1, &any), Some(SyncStep::Apply("b".into())));
    let now = two_stream("b", "sync", &["b"]);
    assert_eq!(step_of_two(&known, on, 1, &now), published(&["b"]));
}

/// Returns the next step in quorum mode while both standbys are disconnected and the set has a
/// quorum of 1.
fn step_without_both(strict: bool) -> Option<SyncStep> {
    let now = two_stream("ANY 1 (b,c)", "quorum", &["b", "c"]);
    let sql = SqlFacts { replication: Vec::new(), ..now };
    let (a, standby) = (member(LEADER, sql.clone()), SqlFacts::default());
    let (b, c) = (member("b", standby.clone()), member("c", standby));
    let dynamic = Dynamic { synchronous_mode_strict: strict, ..dynamic(SynchronousMode::Quorum) };
    let known = with_quorum(&["b", "c"], 1);
    next_step((LEADER, copy_of(LEADER)), &known, &dynamic, &sql, &[&a, &b, &c])
}

#[test]
fn absent_quorum_is_awaited_only_in_strict_mode() {
    assert_eq!(step_without_both(true), None, "commits wait until a standby returns");
    assert_eq!(step_without_both(false), published(&[]), "commits then stop waiting");
}

#[test]
fn quorum_set_requires_matching_copy_ids() {
    let mode = SynchronousMode::Quorum;
    let (known, none) = (with_standbys(&["b"]), with_standbys(&[]));
    let b = member("b", SqlFacts::default());
    let without_copy_id = Facts { copy: 0, ..b.clone() };
    assert_eq!(step_with(&none, mode, &leading(""), &without_copy_id), None);
    let rebuilt = Facts { copy: 8, ..b };
    let now = leading("ANY 1 (b)");
    assert_eq!(
        step_with(&known, mode, &now, &rebuilt),
        published(&[]),
        "the set records another copy ID"
    );
    let unset = ClusterState { sync: None, ..known };
    assert_eq!(step(&unset, mode, &leading("")), published(&[]), "the set is published first");
}
