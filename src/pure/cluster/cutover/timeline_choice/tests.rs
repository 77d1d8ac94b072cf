//! Tests the choice of a timeline after failovers, restores, upgrades and undos.
use serde_json::json;

use super::*;
use crate::cluster::cutover::Upgrade;
use crate::cluster::cutover::tests::{restore_steps, take, three};
use crate::cluster::diverged_wal::saved::{Commits, SavedWal};
use crate::cluster::failover::data_loss::{Found, Loss};
use crate::cluster::state::events::Event;

fn time(second: u64) -> String {
    format!("1970-01-01 00:{:02}:{:02}.5+00", second / 60, second % 60)
}

fn target(kind: TargetKind, value: &str) -> Target {
    Target { kind, value: value.into() }
}

/// A cluster whose past is given as a sequence of promotions and switches.
struct Past(ClusterState);

impl Past {
    fn new() -> Past {
        Past(three(json!({})))
    }

    /// Starts `timeline` at this second, with these ends of its ancestors.
    fn promote(mut self, second: u64, timeline: u32, ends: &[(u32, u64)]) -> Past {
        let way: Vec<_> = ends.iter().map(|it| Switch { timeline: it.0, at: Lsn(it.1) }).collect();
        self.0.timelines.record(timeline, &way);
        self.0.history.retain(|row| ends.contains(&(row.timeline, row.lsn.0)));
        self.0.history.extend(way.last().map(|left| HistoryRow {
            timeline: left.timeline,
            lsn: left.at,
            reason: String::new(),
            timestamp: time(second),
            new_leader: String::new(),
        }));
        self
    }

    fn switch(mut self, at: u64, switches: u32, left_system_identifier: &str) -> Past {
        let left = self.current();
        self.0.record_switch(PastSwitch {
            at,
            job: Job::Restore(Restore::default()),
            switches,
            member: String::new(),
            left,
            left_system_identifier: left_system_identifier.into(),
            restored: 0,
            first: left + 1,
        });
        self
    }

    fn current(&self) -> u32 {
        self.0.timelines.newest().unwrap_or(1)
    }

    fn choice(&self, kind: TargetKind, value: &str) -> Result<u32, String> {
        choose(&self.0, self.current(), &target(kind, value))
    }

    fn at(&self, second: u64) -> Result<u32, String> {
        self.choice(TargetKind::Time, &time(second))
    }

    fn warnings(&self, target: Target, timeline: u32) -> String {
        warnings(&self.0, &Restore { target, timeline, ..Restore::default() }, &[]).join("; ")
    }
}

/// A failover at second 10, a restore at second 20 that forks at LSN 0x80, and another failover.
fn restored() -> Past {
    let past = Past::new().promote(10, 2, &[(1, 0x100)]).switch(20, 1, "7");
    past.promote(21, 4, &[(1, 0x80), (3, 0x90)]).promote(25, 5, &[(1, 0x80), (3, 0x90), (4, 0xA0)])
}

fn undone() -> Past {
    restored().switch(30, 2, "7").promote(31, 6, &[(1, 0x100), (2, 0x200)])
}

#[test]
fn failovers_alone_leave_no_choice() {
    let past = Past::new().promote(10, 2, &[(1, 0x100)]);
    assert_eq!((past.at(5), past.at(10)), (Ok(2), Ok(2)));
    for (kind, value) in
        [(TargetKind::Lsn, "0/200"), (TargetKind::Xid, "9"), (TargetKind::Name, "a")]
    {
        assert_eq!(past.choice(kind, value), Ok(2));
        assert_eq!(past.warnings(target(kind, value), 2), "");
    }
}

/// Spec: RES-5.
#[test]
fn time_selects_last_timeline_of_history_that_was_in_use() {
    assert_eq!([5, 15, 22, 26].map(|it| restored().at(it)), [2, 2, 5, 5].map(Ok));
    assert_eq!([5, 15, 22, 26, 35].map(|it| undone().at(it)), [6, 6, 5, 5, 6].map(Ok));
    let redone = undone().switch(40, 3, "7");
    let redone = redone.promote(41, 7, &[(1, 0x80), (3, 0x90), (4, 0xA0), (5, 0xB0)]);
    assert_eq!([15, 22, 35, 45].map(|it| redone.at(it)), [6, 7, 6, 7].map(Ok));
    let again = undone().switch(40, 1, "7").promote(41, 8, &[(1, 0x70), (7, 0x78)]);
    assert_eq!([15, 22, 35, 45].map(|it| again.at(it)), [6, 5, 6, 8].map(Ok));
    assert!(again.warnings(target(TargetKind::Time, &time(22)), 5).contains("abandoned history"));
}

/// Spec: RES-5.
#[test]
fn ambiguous_target_is_refused_with_choices() {
    let wanted =
        "add --timeline 5 (in use now) or --timeline 2 (in use until 1970-01-01 00:00:20+00)";
    let past = restored();
    for choice in
        [past.at(20), past.choice(TargetKind::Lsn, "0/80"), past.choice(TargetKind::Xid, "9")]
    {
        assert!(choice.as_ref().is_err_and(|why| why.ends_with(wanted)), "{choice:?}");
    }
    assert_eq!(past.choice(TargetKind::Lsn, "0/7F"), Ok(5), "both histories have this WAL");
    let refusal = undone().choice(TargetKind::Xid, "9").expect_err("ambiguous");
    assert!(refusal.contains("--timeline 5 ") && !refusal.contains("--timeline 2 "), "{refusal}");
}

#[test]
fn restore_point_is_sought_in_present_history_with_warning() {
    let (past, point) = (restored(), target(TargetKind::Name, "a"));
    assert_eq!(past.choice(TargetKind::Name, "a"), Ok(5));
    assert!(past.warnings(point.clone(), 5).contains("needs --timeline 2 "));
    let drill = Restore { target: point, timeline: 5, creates_target: true, ..Restore::default() };
    assert_eq!(warnings(&past.0, &drill, &[]), [""; 0]);
}

#[test]
fn other_major_version_is_no_choice() {
    let upgraded = Past::new().switch(20, 1, "6").promote(21, 2, &[(1, 0x10)]);
    assert!(upgraded.at(15).is_err_and(|why| why.contains("another major version")));
    assert_eq!((upgraded.at(25), upgraded.choice(TargetKind::Xid, "9")), (Ok(2), Ok(2)));
    let undone = Past::new().switch(20, 1, "7").promote(21, 2, &[(1, 0x10)]);
    let undone = undone.switch(30, 2, "8").promote(31, 3, &[(1, 0x100)]);
    assert!(undone.at(15) == Ok(3) && undone.at(25).is_err());
}

#[test]
fn time_before_unlisted_switch_is_refused() {
    let mut past = Past::new();
    take(&mut past.0, restore_steps());
    let past = past.promote(21, 3, &[(1, 0x80), (2, 0x90)]);
    assert!(past.at(15).is_err_and(|why| why.ends_with("--timeline 2 or --timeline 1")));
    assert_eq!(past.at(22), Ok(3));

    let mut past = past.switch(30, 1, "7").promote(31, 5, &[(1, 0x70), (4, 0x78)]);
    let event = past.0.events.pop().expect("the switch is an event");
    for second in [20, 30] {
        past.0.events.push(Event { at: time(second), ..Event::clone(&event) }.into());
    }
    past.0.cutover = None;
    assert!(past.at(15).is_err_and(|why| why.ends_with("--timeline 2 or --timeline 1")));
    assert_eq!((past.at(22), past.at(35)), (Ok(3), Ok(5)));
}

#[test]
fn commits_lost_in_next_failover_are_named() {
    let mut past = Past::new().promote(10, 2, &[(1, 0x100)]);
    let left = Switch { timeline: 1, at: Lsn(0x100) };
    past.0.losses.push(Loss { at: time(10), left, bytes: 9, found: None });
    let system_identifier = past.0.system_identifier().expect("the cluster exists").into();
    let save = SavedWal { system_identifier, timeline: 1, fork: Some(left), ..SavedWal::default() };
    let saver = Facts { saved_wal: Some(vec![save].into()), ..Facts::default() };
    let warned = |past: &Past, second, timeline| {
        let target = target(TargetKind::Time, &time(second));
        let restore = Restore { target, timeline, ..Restore::default() };
        warnings(&past.0, &restore, &[&saver]).concat().contains("--timeline 1 ")
    };
    for timeline in [1, 2] {
        let unsaved = past.warnings(target(TargetKind::Time, &time(5)), timeline);
        assert!(unsaved.contains("has saved") && !unsaved.contains("--timeline"), "{unsaved}");
    }
    assert!(warned(&past, 5, 2) && !warned(&past, 15, 2) && !warned(&past, 5, 1));
    past.0.losses[0].found = Some(Found { member: "n1".into(), commits: 0 });
    assert!(!warned(&past, 5, 2));
}

#[test]
fn time_after_last_lost_commit_is_replaced_by_that_commit() {
    let cluster = Past::new().promote(10, 2, &[(1, 0x100)]).0;
    let save = SavedWal {
        system_identifier: cluster.system_identifier().expect("the cluster exists").into(),
        timeline: 1,
        fork: Some(Switch { timeline: 1, at: Lsn(0x100) }),
        was_primary: true,
        commits: Some(Commits {
            count: 1,
            last: Lsn(0x200),
            period: time(5).parse().ok().map(|it| [it; 2]),
        }),
        ..SavedWal::default()
    };
    let saver = Facts { saved_wal: Some(vec![save].into()), ..Facts::default() };
    let end = |second, timeline, exclusive| {
        let target = target(TargetKind::Time, &time(second));
        end_of_saved(
            &cluster,
            &Restore { target, timeline, exclusive, ..Restore::default() },
            &[&saver],
        )
    };
    let last = Some(target(TargetKind::Lsn, "0/200"));
    assert!(end(5, 1, false) == last && end(6, 1, true) == last);
    assert_eq!([end(4, 1, false), end(5, 1, true), end(6, 2, false)], [None, None, None]);
}

#[test]
fn failed_method_names_timeline_before_undone_upgrade() {
    let mut cluster = three(json!({}));
    let remedies = |cluster: &ClusterState, second| {
        let target = target(TargetKind::Time, &time(second));
        remedies_for_method(cluster, &Restore { target, timeline: 3, ..Restore::default() })
    };
    assert_eq!(remedies(&cluster, 15), None);
    take(&mut cluster, restore_steps());
    for switch in Past::new().switch(20, 1, "7").switch(30, 2, "8").0.cutover_history() {
        cluster
            .record_switch(PastSwitch { job: Job::Upgrade(Upgrade::default()), ..switch.clone() });
    }
    let [before, after] = [15, 35].map(|it| remedies(&cluster, it).expect("there was a switch"));
    assert!(before.contains("add --timeline 1 "), "{before}");
    assert!(after.contains("--target-timeline=current") && !after.contains("add --"), "{after}");
}
