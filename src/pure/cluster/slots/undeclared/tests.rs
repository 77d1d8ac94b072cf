//! Follows undeclared slots through the rounds of a replica and its promotion.
use serde_json::{Value, json};

use super::*;
use crate::cluster::facts::Facts;
use crate::cluster::facts::slot_copies::{CopyState, SlotCopies};
use crate::cluster::facts::sql::SqlFacts;
use crate::cluster::failover::timelines::Timelines;
use crate::cluster::slots::logical::{LogicalSlotTracker, Step, followed, lost_on, wanted};
use crate::cluster::slots::replica::Replica;
use crate::cluster::slots::successor::Successor;
use crate::cluster::slots::unusable::unusable;
use crate::cluster::state::{ClusterState, Lease, Member, Pause, Purpose};
use crate::postgres::wal::timeline_history::Switch;

const NONE: [Step; 0] = [];

fn settings(config: &Value) -> Dynamic {
    Dynamic { safe_defaults: true, ..Dynamic::from_value(Some(config)) }
}

fn cdc(confirmed: u64) -> Slot {
    let (database, plugin, confirmed_flush_lsn) = ("db".into(), "pgoutput".into(), Lsn(confirmed));
    let name = "cdc".into();
    Slot { name, database, plugin, confirmed_flush_lsn, catalog_xmin: 5, ..Slot::default() }
}

fn copy(confirmed: u64) -> Slot {
    Slot { is_copy: true, ..cdc(confirmed) }
}

/// The replica n2 on PostgreSQL 16, which has replayed the WAL of n1 up to 90.
struct Case {
    dynamic: Dynamic,
    cluster: ClusterState,
    leader: Facts,
    sql: SqlFacts,
    known: LogicalSlotTracker,
    is_adopted: bool,
    streams: bool,
}

impl Case {
    fn new() -> Case {
        let lease = Some(Lease::new(1, 1, 30_000, Purpose::Lead));
        let mut cluster = ClusterState { lease, ..ClusterState::default() };
        cluster.members.insert(2, Member { name: "n2".into(), ..Member::default() });
        let primary = SqlFacts { timeline: 2, flush_lsn: Lsn(200), ..SqlFacts::default() };
        let (in_recovery, server_version, replay_lsn) = (true, 160_000, Lsn(90));
        Case {
            dynamic: settings(&json!({})),
            cluster,
            sql: SqlFacts { in_recovery, server_version, replay_lsn, ..primary.clone() },
            leader: Facts { sql: Some(primary), ..Facts::default() },
            known: LogicalSlotTracker::default(),
            is_adopted: false,
            streams: true,
        }
    }

    fn with_ready_copy() -> Case {
        let mut case = Case::new();
        assert_eq!(case.round(&[cdc(50)], &[]), [Step::Copy]);
        assert_eq!(case.known.begin_start(&case.dynamic), ["cdc"]);
        assert_eq!(case.round(&[cdc(50)], &[copy(50)]), NONE);
        assert!(case.known.is_ready("cdc"), "an idle consumer does not delay the copy");
        case
    }

    fn primary(&mut self) -> &mut SqlFacts {
        self.leader.sql.as_mut().expect("n1 runs")
    }

    fn round(&mut self, leaders: &[Slot], own: &[Slot]) -> Vec<Step> {
        let member = Slot { name: "n2".into(), physical: true, active: self.streams, ..cdc(0) };
        self.primary().slots = [leaders, &[member]].concat();
        self.sql.slots = own.to_vec();
        let replica =
            Replica::of_leader((2, false), &self.cluster, &self.sql, |_| Some(&self.leader));
        let steps =
            replica.expect("n1 leads").plan(&self.dynamic, self.is_adopted, &mut self.known);
        steps.into_iter().map(|(.., step)| step).collect()
    }

    /// Returns true if n2 drops a slot after its promotion at the position 90.
    fn drops_as_leader(&mut self, own: &[Slot]) -> bool {
        let (left, slots) = (Some(Switch { timeline: 2, at: Lsn(90) }), own.to_vec());
        let sql = SqlFacts { timeline: 3, left, slots, ..SqlFacts::default() };
        !self.known.update_on_leader(&self.dynamic, &sql, &Timelines::default()).is_empty()
    }

    fn state(&self) -> Option<CopyState> {
        self.known.report()?.0.get("cdc").copied()
    }
}

#[test]
fn only_lasting_slots_are_followed() {
    let is_followed = |slot: Slot, dynamic: &Dynamic| !followed(dynamic, &[slot]).is_empty();
    let named = |name: &str| Slot { name: name.into(), ..cdc(50) };
    let plain = settings(&json!({}));
    for slot in [cdc(50), named("pg_orders"), named("pg_1_sync_x_3")] {
        assert!(is_followed(slot.clone(), &plain), "{slot:?}");
    }
    let (temporary, lost) = (Slot { temporary: true, ..cdc(50) }, Slot { lost: true, ..cdc(50) });
    for slot in [temporary, lost, cdc(0), named("pg_16400_sync_16385_7301234567890123456")] {
        assert!(!is_followed(slot.clone(), &plain), "{slot:?}");
    }
    for config in [
        json!({"ignore_slots": [{"type": "logical"}]}),
        json!({"postgresql": {"use_slots": false}}),
        json!({"standby_cluster": {"host": "a"}}),
        json!({"slots": {"cdc": {"type": "physical"}}}),
    ] {
        assert!(!is_followed(cdc(50), &settings(&config)), "{config}");
    }
    assert!(!is_followed(cdc(50), &Dynamic::from_value(None)), "a member may run 0.10.0");
}

#[test]
fn ready_copy_survives_promotion_and_never_expires() {
    let mut case = Case::with_ready_copy();
    assert_eq!(case.round(&[cdc(70)], &[copy(50)]), [Step::Advance(Lsn(70))]);
    case.streams = false;
    case.round(&[cdc(70)], &[copy(70)]);
    assert_eq!(case.known.count_ready(&[]), 1, "the leader retains the rows during a reconnection");
    assert!(!case.known.expires("cdc") && !case.drops_as_leader(&[copy(70)]));
    assert!(case.known.is_ready("cdc") && !case.known.expires("cdc"));
    case.drops_as_leader(&[]);
    assert!(case.known.is_empty() && wanted(&case.dynamic).is_empty(), "it is not created again");
}

#[test]
fn idle_copy_is_advanced_again_until_it_is_ready() {
    let (mut case, leaders) = (Case::new(), [Slot { catalog_xmin: 9, ..cdc(50) }]);
    assert_eq!(case.round(&leaders, &[copy(50)]), [Step::Advance(Lsn(50))]);
    assert_eq!(case.round(&leaders, &[Slot { catalog_xmin: 9, ..copy(50) }]), NONE);
    assert!(case.known.is_ready("cdc"));
}

#[test]
fn copy_is_dropped_with_its_slot_or_when_it_is_not_wanted() {
    let steps = |leaders: &[Slot], change: fn(&mut Case)| {
        let mut case = Case::with_ready_copy();
        change(&mut case);
        case.round(leaders, &[copy(50)])
    };
    let ignore: fn(&mut Case) =
        |case| case.dynamic = settings(&json!({"ignore_slots": [{"database": "db"}]}));
    assert_eq!(steps(&[], |_| ()), [Step::Drop]);
    assert_eq!(steps(&[Slot { lost: true, ..cdc(50) }], |_| ()), [Step::Drop]);
    assert_eq!(steps(&[Slot { plugin: "other".into(), ..cdc(60) }], |_| ()), [Step::Drop]);
    assert_eq!(steps(&[cdc(50)], ignore), [Step::Drop]);
    assert_eq!(steps(&[cdc(50)], |it| it.dynamic.postgresql.use_slots = Some(false)), [Step::Drop]);
    assert_eq!(steps(&[], |it| it.known = LogicalSlotTracker::default()), [Step::Drop]);
    assert_eq!(steps(&[], |it| it.cluster.pause = Some(Pause::default())), NONE);
    assert_eq!(steps(&[], |it| it.primary().timeline = 1), NONE, "the report is old");
    assert_eq!(steps(&[Slot { database: "\u{FFFD}".into(), ..cdc(50) }], ignore), NONE);
}

#[test]
fn slot_of_a_standbys_own_consumer_is_never_changed() {
    let mut case = Case::new();
    assert_eq!(case.round(&[], &[cdc(20)]), NONE);
    assert_eq!(case.round(&[cdc(50)], &[cdc(20)]), NONE);
    assert_eq!(case.state(), Some(CopyState::NameIsTaken));
    assert_eq!(case.round(&[], &[cdc(20)]), NONE);
    assert!(!case.known.expires("cdc") && !case.drops_as_leader(&[cdc(20)]));

    let mut case = Case::with_ready_copy();
    case.round(&[cdc(50)], &[Slot { active: true, ..copy(60) }]);
    assert_eq!(case.round(&[cdc(70)], &[copy(60)]), NONE, "a consumer has read the copy");
    assert_eq!(case.round(&[], &[copy(60)]), NONE);
    assert_eq!(case.round(&[cdc(70)], &[]), [Step::Copy], "the name is free again");
    assert_eq!(Case::with_ready_copy().round(&[], &[Slot { synced: true, ..cdc(50) }]), NONE);
}

#[test]
fn former_primarys_slot_becomes_a_copy() {
    let mut case = Case::new();
    case.sql.server_version = 130_000;
    case.drops_as_leader(&[cdc(50)]);
    case.known.follow();
    case.sql.slots = vec![cdc(50)];
    assert!(unusable(Some(Successor::Member), &case.sql, &case.dynamic).is_empty());
    assert_eq!(case.round(&[cdc(60)], &[cdc(50)]), [Step::Advance(Lsn(60))]);
    assert_eq!(case.round(&[], &[cdc(60)]), [Step::Drop]);
}

#[test]
fn promotion_without_a_ready_copy_loses_the_slot() {
    let mut case = Case::new();
    case.round(&[cdc(50)], &[]);
    let known = case.known.clone();
    assert!(case.drops_as_leader(&[copy(50)]), "the copy was installed after the last round");
    case.known = known.clone();
    assert!(!case.drops_as_leader(&[Slot { synced: true, ..cdc(50) }]));
    case.known = known.clone();
    assert!(!case.drops_as_leader(&[cdc(95)]), "the consumer has already created a new slot");
    case.known = known;
    for _ in 0..2 {
        case.drops_as_leader(&[]);
        assert_eq!(case.state(), Some(CopyState::Unready));
    }
    assert!(!case.drops_as_leader(&[Slot { temporary: true, ..cdc(95) }]));
    assert!(!case.drops_as_leader(&[cdc(95)]) && case.known.is_ready("cdc"));
}

#[test]
fn copy_of_a_slot_that_the_leader_has_lost_expires() {
    let mut case = Case::with_ready_copy();
    let lost = SlotCopies([("cdc".to_owned(), CopyState::Unready)].into());
    case.leader.slot_copies = Some(Box::new(lost));
    assert_eq!(case.round(&[], &[copy(50)]), NONE);
    assert!(case.known.expires("cdc") && case.known.count_ready(&[]) == 0);
    assert!(!case.drops_as_leader(&[copy(50)]) && !case.known.expires("cdc"));
}

#[test]
fn slot_is_lost_if_its_consumer_has_wal_that_the_new_primary_lacks() {
    for (confirmed, flushed, is_lost) in [(90, 200, false), (91, 200, true), (150, 90, false)] {
        let mut case = Case::with_ready_copy();
        case.primary().flush_lsn = Lsn(flushed);
        case.round(&[cdc(confirmed)], &[copy(90)]);
        assert_eq!(case.drops_as_leader(&[copy(90)]), is_lost, "{confirmed}");
    }
}

#[test]
fn slot_that_is_removed_from_the_configuration_expires_only_on_the_primary() {
    let mut case = Case::new();
    case.dynamic = settings(&json!({"slots": {"cdc": {"database": "db", "plugin": "pgoutput"}}}));
    case.round(&[cdc(50)], &[cdc(50)]);
    case.dynamic = settings(&json!({}));
    assert_eq!(case.round(&[cdc(60)], &[cdc(50)]), [Step::Advance(Lsn(60))]);
    assert!(!case.known.expires("cdc"));
    assert!(!case.drops_as_leader(&[cdc(60)]) && case.known.expires("cdc"));
}

#[test]
fn adopted_replica_restarts_only_for_later_slots() {
    let mut case = Case { is_adopted: true, ..Case::new() };
    case.round(&[cdc(50)], &[]);
    case.round(&[cdc(50), Slot { name: "new".into(), ..cdc(60) }], &[]);
    assert!(case.known.awaits_operator("cdc") && !case.known.awaits_operator("new"));
    let member = Facts { slot_copies: case.known.report(), ..Facts::default() };
    let primary = case.primary().clone();
    assert_eq!(lost_on(&member, &primary, &case.dynamic), ["cdc", "new"]);
    assert_eq!(case.known.begin_start(&case.dynamic), ["cdc", "new"]);
    assert!(!case.known.awaits_operator("cdc"));
}
