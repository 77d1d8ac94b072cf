//! The numbers of copies, by which the log knows whose data it counts on.
use super::tests::{LEADER, dynamic, leading, member, published, step_with, with_standbys};
use super::*;
use crate::postgres::wal::lsn::Lsn;

/// A row of the leader's holds a name: only the member itself knows whose data runs under it.
#[test]
fn data_of_another_cluster_and_a_copy_without_a_number_are_never_counted_on() {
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

/// The leader's row of b may be of the copy before, whose connection is not closed yet.
#[test]
fn a_copy_that_was_made_anew_begins_again() {
    let (on, now) = (SynchronousMode::On, leading("b"));
    let anew = Facts { copy: 8, ..member("b", SqlFacts::default()) };
    let found = step_with(&with_standbys(&["b"]), on, &now, &anew);
    assert_eq!(found, published(&[]), "the log counts on another copy");
    let found = step_with(&with_standbys(&[]), on, &now, &anew);
    assert_eq!(found, None, "since when this one is waited for is not known yet");
    let known = SqlFacts { waits_for: BTreeMap::from([(String::from("b"), 8)]), ..now };
    assert!(step_with(&with_standbys(&[]), on, &known, &anew).is_some());
}

/// It is waited for all the same: soon it may have a number.
#[test]
fn a_copy_without_a_number_is_waited_for_and_not_counted_on() {
    let b = Facts { copy: 0, ..member("b", SqlFacts::default()) };
    let found = step_with(&with_standbys(&[]), SynchronousMode::On, &leading(""), &b);
    assert_eq!(found, Some(SyncStep::Apply(String::from("b"))));
}

/// It gets its number when it is promoted next: the log would take it for another copy then.
#[test]
fn a_leader_without_a_number_is_named_without_one() {
    let cluster = ClusterState { sync: None, ..with_standbys(&[]) };
    let (sql, on) = (leading(""), dynamic(SynchronousMode::On));
    let a = Facts { copy: 0, ..member(LEADER, sql.clone()) };
    let named = Sync { leader: LEADER.to_owned(), ..Sync::default() };
    let found = next_step((LEADER, 0), &cluster, &on, &sql, &[&a]);
    assert_eq!(found, Some(SyncStep::Publish(Some(named))));
}
