//! Tests how the synchronous set uses copy IDs. A copy ID identifies one copy of the data, so that
//! a member whose data directory was replaced no longer counts as synchronous.
use super::tests::{LEADER, dynamic, leading, member, published, step_with, with_standbys};
use super::*;
use crate::postgres::wal::lsn::Lsn;

/// The leader's `pg_stat_replication` row has only a name. Only the member knows its own data.
#[test]
fn foreign_data_or_missing_copy_id_is_never_added_to_set() {
    let foreign = DataDirectory::Present {
        system_identifier: String::from("666"),
        timeline: 0,
        lsn: Lsn(0),
        was_primary: true,
        clean: true,
    };
    let sql = leading("b");
    let good = member("b", SqlFacts::default());
    let found = |b: &Facts| step_with(&with_standbys(&[]), SynchronousMode::On, &sql, b);
    assert_eq!(found(&good), published(&["b"]));
    assert_eq!(found(&Facts { data: foreign, ..good.clone() }), None);
    assert_eq!(found(&Facts { copy: 0, ..good }), None);
}

/// The leader's row for `b` may belong to a connection of the previous copy that is not closed yet.
#[test]
fn rebuilt_standby_must_qualify_again() {
    let (on, now) = (SynchronousMode::On, leading("b"));
    let rebuilt = Facts { copy: 8, ..member("b", SqlFacts::default()) };
    let found = step_with(&with_standbys(&["b"]), on, &now, &rebuilt);
    assert_eq!(found, published(&[]), "the set records another copy ID");
    let found = step_with(&with_standbys(&[]), on, &now, &rebuilt);
    assert_eq!(found, None, "the LSN from which commits wait for this copy is not known yet");
    let known = SqlFacts { waits_for: BTreeMap::from([(String::from("b"), 8)]), ..now };
    assert!(step_with(&with_standbys(&[]), on, &known, &rebuilt).is_some());
}

/// Commits still wait for the standby, because it may soon have a copy ID.
#[test]
fn standby_without_copy_id_is_awaited_but_not_in_set() {
    let b = Facts { copy: 0, ..member("b", SqlFacts::default()) };
    let found = step_with(&with_standbys(&[]), SynchronousMode::On, &leading(""), &b);
    assert_eq!(found, Some(SyncStep::Apply(String::from("b"))));
}

/// The leader gets a copy ID at its next promotion. A recorded 0 would then look like another copy.
#[test]
fn leader_without_copy_id_is_recorded_without_one() {
    let cluster = ClusterState { sync: None, ..with_standbys(&[]) };
    let (sql, on) = (leading(""), dynamic(SynchronousMode::On));
    let a = Facts { copy: 0, ..member(LEADER, sql.clone()) };
    let named = Sync { leader: LEADER.to_owned(), ..Sync::default() };
    let found = next_step((LEADER, 0), &cluster, &on, &sql, &[&a]);
    assert_eq!(found, Some(SyncStep::Publish(Some(named))));
}
