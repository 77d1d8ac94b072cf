//! Tests of the record and of the comparison with it.
use super::*;
use crate::cluster::facts::Facts;
use crate::cluster::facts::sql::SqlFacts;
use crate::cluster::state::command::{Command, Outcome};
use crate::cluster::state::{ClusterState, Lease, Member, Purpose, Standby};
use crate::config::SafeDefaults;

fn orders(hashes: &[(&str, &str)]) -> Orders {
    let order = |hash: &str| Order { database: "postgres".into(), hash: hash.into() };
    hashes.iter().map(|(name, hash)| (name.to_string(), order(hash))).collect()
}

fn report(hashes: &[(&str, &str)]) -> Facts {
    let report = OrderReport { own: orders(hashes), ..OrderReport::default() };
    Facts { sort_order: Some(report.into()), ..Facts::default() }
}

/// Records an order in `cluster`, and gives the member another one.
pub(crate) fn make_different(cluster: &mut ClusterState, facts: &mut Facts) {
    let collations = orders(&[("en", "old")]);
    cluster.sort_order = Some(RecordedOrder { version: 1, collations, rebuilt_at: None }.into());
    facts.sort_order = report(&[("en", "new")]).sort_order;
}

/// Returns a cluster that has recorded its leader's order for these collations.
fn cluster(hashes: &[(&str, &str)]) -> ClusterState {
    let lease = Some(Lease::new(1, 4, 6_000, Purpose::Lead));
    let safe_defaults = Some(SafeDefaults::FIRST);
    let mut cluster = ClusterState { lease, safe_defaults, ..ClusterState::default() };
    follow(&mut cluster, &report(hashes));
    cluster
}

fn follow(cluster: &mut ClusterState, leader: &Facts) {
    if let Some(command) = cluster.sort_order_to_record(leader) {
        assert_eq!(cluster.apply(9, command), Outcome::Done);
    }
    assert_eq!(cluster.sort_order_to_record(leader), None, "an idle cluster writes no entry");
}

#[test]
fn unknown_order_excludes_nobody() {
    let cluster = cluster(&[("de", "1"), ("en", "2")]);
    assert_eq!(cluster.differing_collations(&report(&[("de", "1"), ("en", "3")])), ["en"]);
    for facts in [Facts::default(), report(&[("de", "1")]), report(&[("sv", "4")])] {
        assert!(!cluster.sorts_differently(&facts));
    }
    assert!(!ClusterState::default().sorts_differently(&report(&[("en", "3")])));
}

#[test]
fn leader_adds_and_removes_collations_but_changes_no_hash() {
    let mut cluster = cluster(&[("de", "1"), ("en", "2"), ("fr", "3")]);
    let mut leader = report(&[("en", "new"), ("sv", "new")]);
    leader.sort_order.iter_mut().for_each(|it| it.unused = ["de".into()].into());
    follow(&mut cluster, &leader);
    let recorded = &cluster.sort_order.as_ref().expect("a record").collations;
    assert_eq!(*recorded, orders(&[("en", "2"), ("fr", "3"), ("sv", "new")]));
    assert!(cluster.sorts_differently(&leader), "the primary is compared too");
}

#[test]
fn new_order_applies_to_a_standby_once_it_has_replayed_the_reindex() {
    let mut cluster = cluster(&[("en", "old")]);
    let at = |in_recovery, timeline, lsn| {
        let (flush_lsn, replay_lsn) = (Lsn(lsn), Lsn(lsn));
        let sql = SqlFacts { in_recovery, timeline, flush_lsn, replay_lsn, ..SqlFacts::default() };
        Facts { sql: Some(sql), ..report(&[("en", "new")]) }
    };
    let command = cluster.sort_order_after_reindex(&at(false, 2, 500)).expect("a change");
    assert_eq!(cluster.apply(10, command.clone()), Outcome::Done);
    assert_ne!(cluster.apply(11, command), Outcome::Done, "a late entry is refused");
    assert!(cluster.sorts_differently(&report(&[("en", "old")])));
    let members = [at(true, 2, 499), at(true, 2, 500), at(false, 2, 500), at(true, 3, 100)];
    assert_eq!(members.map(|it| cluster.has_unusable_indexes(&it)), [true, false, false, false]);
}

#[test]
fn standby_cluster_takes_the_order_of_its_source() {
    let mut leader = report(&[("en", "own")]);
    leader.sort_order.iter_mut().for_each(|it| it.source = [("en".into(), "other".into())].into());
    let mut cluster = cluster(&[("en", "own")]);
    assert_eq!(cluster.sort_order_to_record(&leader), None, "the cluster has been promoted");
    cluster.standby = Some(Standby::default());
    follow(&mut cluster, &leader);
    assert_eq!(cluster.sort_order_after_reindex(&leader), None);
    follow(&mut cluster, &report(&[("en", "own")]));
    assert!(cluster.sorts_differently(&leader), "the record outlasts the source");
}

#[test]
fn nothing_is_recorded_without_a_collation_or_before_the_last_upgrade() {
    let (mut cluster, leader) = (cluster(&[]), report(&[("en", "1")]));
    assert_eq!(cluster.sort_order, None);
    let command = cluster.sort_order_to_record(&leader).expect("an entry");
    cluster.safe_defaults = None;
    assert_eq!(cluster.sort_order_to_record(&leader), None);
    cluster.members.insert(1, Member { version: "0.10.0".into(), ..Member::default() });
    assert!(cluster.check_command_supported(&command).is_err());
}

/// The text is a stored format.
#[test]
fn entry_keeps_its_encoding() {
    let text = r#"{"SetSortOrder":{"epoch":4,"order":{"version":1,"collations":{"en":{"database":"postgres","hash":"1"}},"rebuilt_at":[2,500]}}}"#;
    let (collations, rebuilt_at) = (orders(&[("en", "1")]), Some((2, Lsn(500))));
    let order = RecordedOrder { version: 1, collations, rebuilt_at };
    let command = Command::SetSortOrder { epoch: 4, order };
    assert_eq!(serde_json::to_string(&command).expect("JSON"), text);
}
