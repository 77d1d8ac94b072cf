use super::*;
use crate::postgres::wal::timeline_history::Switch;

fn slot(confirmed: u64, catalog_xmin: u32) -> Slot {
    Slot {
        name: "cdc".into(),
        database: "db".into(),
        plugin: "pgoutput".into(),
        confirmed_flush_lsn: Lsn(confirmed),
        catalog_xmin,
        ..Slot::default()
    }
}

/// Spec: SL-22, SL-30.
#[test]
fn copy_tracks_leader_slot_up_to_replay_position() {
    let next = |own: &Slot, theirs: &Slot| step(Some(own), Some(theirs), Lsn(60));
    assert_eq!(step(None, Some(&slot(50, 1)), Lsn(60)), Some(Step::Copy));
    assert_eq!(step(None, None, Lsn(60)), None, "there is nothing to copy");
    assert_eq!(step(None, Some(&Slot { lost: true, ..slot(50, 1) }), Lsn(60)), None);
    assert_eq!(next(&slot(20, 1), &slot(50, 1)), Some(Step::Advance(Lsn(50))));
    assert_eq!(next(&slot(20, 1), &slot(90, 1)), Some(Step::Advance(Lsn(60))));
    assert_eq!(next(&slot(50, 1), &slot(50, 1)), None);
    assert_eq!(next(&Slot { lost: true, ..slot(50, 1) }, &slot(50, 1)), Some(Step::Drop));
    let other = Slot { plugin: "wal2json".into(), ..slot(50, 1) };
    assert_eq!(next(&other, &slot(50, 1)), Some(Step::Drop));
    let physical = || Slot { physical: true, ..slot(2, 1) };
    let active = Slot { active: true, ..slot(2, 1) };
    for busy in [active, physical(), Slot { synced: true, ..slot(2, 1) }] {
        assert_eq!(next(&busy, &slot(50, 1)), None);
    }
    assert_eq!(next(&slot(2, 1), &physical()), None, "there is nothing to follow");
}

/// Rows that the leader removed before it began to retain rows for this replica are unavailable to
/// the copy.
/// Spec: SL-24.
#[test]
fn copy_is_ready_once_past_required_catalog_xmin() {
    let mut known = LogicalSlotTracker::default();
    let mut observe = |own: &[Slot], xmin: u32, kept: u32| {
        known.observe(&["cdc"], own, &[slot(50, xmin)], kept);
        known.slots["cdc"].ready
    };
    assert!(!observe(&[], 700, 0));
    assert!(!observe(&[slot(50, 690)], 700, 0), "the leader retains no rows for this replica yet");
    assert!(!observe(&[slot(50, 690)], 700, 690));
    assert!(!observe(&[slot(50, 699)], 750, 690));
    assert!(observe(&[slot(50, 700)], 750, 690));
    assert!(observe(&[slot(50, 700)], 800, 690), "the copy stays ready");
    assert!(!observe(&[], 800, 690), "the slot is being copied again");
    assert!(
        observe(&[Slot { synced: true, ..slot(50, 1) }], 800, 0),
        "PostgreSQL reports the slot as synced"
    );
    assert!(precedes(u32::MAX, 3) && !precedes(3, u32::MAX));
}

/// Spec: SL-25, SL-48.
#[test]
fn unready_copy_is_dropped_and_lost_after_promotion() {
    let (all, none) = (["cdc"], Vec::<String>::new());
    let mut known = LogicalSlotTracker::default();
    known.observe(&all, &[slot(50, 690)], &[slot(50, 700)], 690);
    let mut missing = known.clone();
    assert_eq!((missing.lead(&all, &[]), missing.is_lost("cdc")), (none.clone(), true));
    assert_eq!(known.lead(&all, &[slot(50, 690)]), ["cdc"]);
    assert_eq!(
        known.lead(&all, &[slot(50, 690)]),
        ["cdc"],
        "the slot is returned until it is dropped"
    );
    assert_eq!(known.lead(&all, &[]), none);
    assert!(known.is_lost("cdc"), "the slot is not recreated");
    assert_eq!(known.lead(&all, &[slot(50, 700)]), none);
    assert!(!known.is_lost("cdc"), "the operator created the slot");
    assert_eq!(known.lead(&all, &[slot(60, 710)]), none);
    known.follow();
    assert!(!known.is_ready("cdc"), "another member is now the leader");
    assert_eq!(known.lead(&all, &[slot(60, 710)]), ["cdc"]);
    known.lead(&[], &[slot(60, 710)]);
    assert!(known.is_managed("cdc"), "the slot is tracked until it is dropped");
    known.lead(&[], &[]);
    assert!(!known.is_managed("cdc"));
}

/// Many consumers recreate their slot as soon as it is dropped. The new slot must not be dropped
/// again while they are disconnected.
#[test]
fn slot_recreated_right_after_drop_is_kept() {
    let mut known = LogicalSlotTracker::default();
    known.observe(&["cdc"], &[slot(50, 690)], &[slot(50, 700)], 690);
    assert_eq!(known.lead(&["cdc"], &[slot(50, 690)]), ["cdc"]);
    known.record_dropped("cdc");
    assert_eq!(known.lead(&["cdc"], &[slot(60, 710)]), Vec::<String>::new());
    assert!(known.is_ready("cdc"));
    known.observe(&["cdc"], &[slot(50, 690)], &[slot(50, 700)], 690);
    known.mark_lost("cdc");
    let mut without = known.clone();
    assert_eq!(
        known.lead(&["cdc"], &[slot(60, 710)]),
        Vec::<String>::new(),
        "the same applies to a drop before the promotion"
    );
    without.lead(&["cdc"], &[]);
    assert!(known.is_ready("cdc") && without.is_lost("cdc"));
}

/// The leader's host was down for longer than the ttl, and no other member could lead. The consumer
/// must not have to start over.
#[test]
fn reelected_leader_keeps_its_slots() {
    let leads = |timeline: u32, from: u32| {
        let left = Some(Switch { timeline: from, at: Lsn(40) });
        SqlFacts { timeline, left, slots: vec![slot(50, 700)], ..SqlFacts::default() }
    };
    let (mut known, mut begun) = (LogicalSlotTracker::default(), Timelines::default());
    begun.record(3, &[Switch { timeline: 2, at: Lsn(30) }]);
    assert_eq!(known.validate_on_leader(&["cdc"], &leads(3, 2), &begun), Vec::<String>::new());
    known.follow();
    assert!(!known.is_ready("cdc"), "another member may become the leader");
    let [mut follows, mut away] = [(); 2].map(|()| known.clone());
    assert_eq!(known.validate_on_leader(&["cdc"], &leads(4, 3), &begun), Vec::<String>::new());
    assert!(known.is_ready("cdc"));
    let to_drop = follows.validate_on_leader(&["cdc"], &leads(5, 4), &begun);
    assert_eq!(to_drop, ["cdc"], "this node followed another leader on timeline 4");
    known.follow();
    let mut observed = known.clone();
    observed.observe(&["cdc"], &[slot(50, 700)], &[slot(60, 710)], 0);
    let to_drop = observed.validate_on_leader(&["cdc"], &leads(5, 4), &begun);
    assert_eq!(to_drop, ["cdc"], "another member led and then failed");
    let gone = SqlFacts { slots: vec![], ..leads(5, 4) };
    known.validate_on_leader(&["cdc"], &gone, &begun);
    assert!(known.is_lost("cdc"), "the node was rebuilt from a base backup");
    begun.record(4, &[Switch { timeline: 3, at: Lsn(40) }]);
    let to_drop = away.validate_on_leader(&["cdc"], &leads(5, 3), &begun);
    assert_eq!(to_drop, ["cdc"], "another member led and failed while this node was down");
}

/// Spec: SL-20.
#[test]
fn slot_unknown_to_previous_leader_is_created() {
    let mut known = LogicalSlotTracker::default();
    known.follow();
    assert_eq!(known.lead(&["cdc"], &[]), Vec::<String>::new());
    assert!(known.is_missing("cdc", &[]) && !known.is_missing("cdc", &[slot(50, 700)]));
    known.lead(&["cdc"], &[slot(50, 700)]);
    assert!(known.is_ready("cdc"));
}

#[test]
fn slot_is_matched_by_name_and_type() {
    let other = Slot { name: "tool".into(), ..slot(50, 900) };
    let physical = Slot { physical: true, ..slot(50, 900) };
    let others = [other, physical];
    let mut known = LogicalSlotTracker::default();
    known.observe(&["cdc"], &others, &[others[0].clone(), slot(50, 700)], 690);
    assert!(!known.is_ready("cdc"), "there is no local copy");
    known.observe(&["cdc"], &[slot(50, 700)], &others, 690);
    assert!(!known.is_ready("cdc"), "the leader has no such slot");
    known.observe(&["cdc"], &[slot(50, 700)], &[slot(50, 700)], 690);
    assert!(known.is_ready("cdc") && !known.is_managed("tool"));
    let of = Decoding { database: "db".into(), plugin: "pgoutput".into() };
    let wanted = ["cdc", "tool"].map(|name| (String::from(name), of.clone()));
    assert_eq!(known.count_ready(&wanted), 1);
    assert_eq!(known.lead(&["cdc"], &others), Vec::<String>::new());
    assert!(known.is_lost("cdc"));
}

#[test]
fn ready_copy_survives_promotion() {
    let none = Vec::<String>::new();
    let mut known = LogicalSlotTracker::default();
    known.observe(&["cdc"], &[slot(50, 700)], &[slot(50, 700)], 690);
    let mut dropped = known.clone();
    dropped.drop_copy("cdc");
    assert!(known.is_ready("cdc") && !dropped.is_ready("cdc"));
    assert_eq!(known.lead(&["cdc"], &[slot(50, 700)]), none);
    assert!(known.is_ready("cdc") && !known.is_lost("cdc"));
    assert_eq!(known.lead(&["cdc"], &[]), none);
    assert!(!known.is_lost("cdc"), "a slot that the operator dropped here is recreated");
    known.drop_copy("cdc");
    known.lead(&["cdc"], &[]);
    assert!(!known.is_missing("cdc", &[]), "a slot that Surus dropped here is not");
}

/// Otherwise the next leader would send a prepared transaction again.
#[test]
fn copy_is_replaced_after_two_phase_decoding_is_enabled() {
    let (plain, two_phase) = (slot(50, 1), Slot { two_phase: true, ..slot(50, 1) });
    assert_eq!(step(Some(&plain), Some(&two_phase), Lsn(60)), Some(Step::Drop));
    assert_eq!(step(Some(&two_phase), Some(&two_phase), Lsn(60)), None);
    assert_eq!(step(Some(&two_phase), Some(&plain), Lsn(60)), None);
}
