//! Tests which diverged WAL is saved, kept and restored.
use serde_json::json;

use super::*;
use crate::cluster::cutover::tests::three;
use crate::cluster::failover::previous::Previous;
use crate::cluster::state::peers::{Peers, Promotion};
use crate::cluster::state::{Decision, MemberVerdict, Standby};

type Switches<'a> = &'a [(u32, u64)];

fn switch(timeline: u32, at: u64) -> Switch {
    Switch { timeline, at: Lsn(at) }
}

fn switches(all: Switches) -> Vec<Switch> {
    all.iter().map(|(timeline, at)| switch(*timeline, *at)).collect()
}

fn source((timeline, history): (u32, Switches)) -> Lineage {
    Lineage { timeline, history: switches(history), position: Lsn(5_000), ..Lineage::default() }
}

fn diverged(
    cluster: &ClusterState,
    (timeline, history): (u32, Switches),
    theirs: (u32, Switches),
    collides: bool,
) -> Option<Diverged> {
    let own = Replaced { member: "n1", timeline, history: &switches(history) };
    own.diverged_wal(cluster, &source(theirs), collides)
}

fn segment(timeline: u32, number: u64) -> Segment {
    Segment { timeline, begin: Lsn(number * 100), end: Lsn(number * 100 + 100) }
}

fn after(timeline: u32, fork: Switch) -> Diverged {
    Diverged { timeline, fork: Some(fork), has_twin: false }
}

/// Promise P4.
#[test]
fn fork_is_never_after_first_difference() {
    let fork = |ours, theirs, collides| {
        let found = diverged(&ClusterState::default(), ours, theirs, collides).expect("a save");
        (found.fork.map(|it| (it.timeline, it.at.0)), found.has_twin)
    };
    assert_eq!(fork((1, &[]), (2, &[(1, 750)]), false), (Some((1, 750)), false));
    assert_eq!(fork((2, &[(1, 650)]), (3, &[(1, 750)]), true), (Some((1, 650)), false));
    assert_eq!(fork((2, &[(1, 750)]), (1, &[]), false), (Some((1, 750)), false));
    assert_eq!(fork((2, &[(1, 6_000)]), (1, &[]), false), (Some((1, 5_000)), false));
    assert_eq!(fork((1, &[]), (1, &[]), false), (Some((1, 5_000)), false));
    assert_eq!(fork((2, &[]), (3, &[(1, 750)]), false), (None, false), "no history file");
    let second_primary = fork((2, &[(1, 750)]), (3, &[(1, 750), (2, 900)]), true);
    assert_eq!(second_primary, (Some((1, 750)), true));
    assert_eq!(fork((1, &[]), (2, &[(1, 750)]), true), (None, true));
}

#[test]
fn save_begins_with_segment_of_fork() {
    let wal = after(2, switch(1, 750));
    let segments = [(1, 6), (1, 7), (2, 7), (2, 9), (3, 9)].map(|(on, it)| segment(on, it));
    assert_eq!(segments.map(|it| wal.includes(it)), [false, true, true, true, false]);
    assert!(Diverged { fork: None, ..wal }.includes(segment(1, 0)));
}

#[test]
fn commits_are_counted_only_in_unbroken_wal() {
    let from = |wal: Diverged, history: Switches, numbers: &[u64]| {
        let segments: Vec<_> = numbers.iter().map(|it| segment(wal.timeline, *it)).collect();
        wal.countable_from(&switches(history), &segments).map(|it| it.0)
    };
    let fork = switch(1, 750);
    assert_eq!(from(after(1, fork), &[], &[7, 8]), Some(750));
    assert_eq!(from(after(2, fork), &[(1, 750)], &[7]), Some(750));
    assert_eq!(from(after(2, fork), &[(1, 780)], &[7]), None);
    for numbers in [&[8][..], &[7, 9], &[]] {
        assert_eq!(from(after(1, fork), &[], numbers), None, "{numbers:?}");
    }
}

#[test]
fn only_segments_that_pg_rewind_removes_are_linked() {
    let (wal, source) = (after(1, switch(1, 750)), source((2, &[(1, 750)])));
    let links = |on, number, has| wal.survives_rewind(segment(on, number), &source, has);
    assert!(links(1, 8, false));
    assert!(!links(1, 7, false) && !links(1, 8, true) && !links(2, 8, false));
}

#[test]
fn only_rehearsal_of_demoted_site_is_discarded() {
    let cluster = |is_forced, is_demoted: bool| {
        let promotion = Some(Promotion { followed: 1, is_forced, ..Promotion::default() });
        let standby = Standby { section: json!({}), order: None, owes_demotion: false };
        let peers = Some(Box::new(Peers { promotion, ..Peers::default() }));
        ClusterState { peers, standby: is_demoted.then_some(standby), ..ClusterState::default() }
    };
    let saves = |cluster: &ClusterState, theirs: (u32, Switches)| {
        diverged(cluster, (2, &[(1, 750)]), theirs, false).is_some()
    };
    let rehearsed = cluster(true, true);
    assert!(!saves(&rehearsed, (1, &[])) && !saves(&rehearsed, (3, &[(1, 900)])));
    assert!(saves(&cluster(false, true), (1, &[])) && saves(&cluster(true, false), (1, &[])));
    assert!(saves(&rehearsed, (3, &[(1, 700)])), "the other site has lost WAL that this one has");
    assert!(saves(&rehearsed, (3, &[(1, 750), (2, 900)])), "the other site has followed this one");
}

/// Promise P4.
#[test]
fn commits_are_unacknowledged_only_after_synchronous_failover() {
    let fork = switch(1, 750);
    let failover = |synchronous| {
        let old = Previous { name: "n1".into(), synchronous, reserved: 2, ..Previous::default() };
        let (member, outcome) = ("n2".into(), "chosen".into());
        let verdicts =
            vec![MemberVerdict { member, outcome, ..old.to_verdict() }, old.to_verdict()];
        let (winner, reason, at) = (Some("n2".into()), String::new(), String::new());
        let decisions = vec![Decision { epoch: 2, winner, reason, verdicts, at }];
        let mut cluster = ClusterState { decisions, ..ClusterState::default() };
        cluster.timelines.record(2, &[fork]);
        cluster
    };
    let (wal, synchronous) = (after(1, fork), failover(true));
    assert!(!wal.may_be_acknowledged(&synchronous, Some(3)));
    assert!(wal.may_be_acknowledged(&failover(false), Some(3)));
    for commits in [None, Some(WAITING_COMMITS_MAX + 1)] {
        assert!(wal.may_be_acknowledged(&synchronous, commits));
    }
    for other in [after(2, fork), after(1, switch(1, 700)), Diverged { has_twin: true, ..wal }] {
        assert!(other.may_be_acknowledged(&synchronous, Some(3)), "{other:?}");
    }
}

#[test]
fn prepared_transactions_count_and_test_commits_do_not() {
    let mut counter = CommitCounter::default();
    for (xid, at, text) in [
        (7, "10", "MESSAGE"),
        (8, "20", "COMMIT 2027-01-05 18:00:01.5 UTC"),
        (9, "30", "PREPARE gid a"),
        (7, "40", "COMMIT 2027-01-05 18:00:02 UTC"),
        (6, "50", "ABORT 2027-01-05"),
    ] {
        let head = "rmgr: Transaction len (rec/tot):     34/    34,";
        let line = format!("{head} tx: {xid:10}, lsn: 0/000000{at}, prev 0/8, desc: {text}");
        counter.read(&line, text == "MESSAGE");
    }
    let period = "2027-01-05T18:00:01.5Z".parse().ok().map(|time| [time; 2]);
    assert_eq!(counter.commits, Commits { count: 2, last: Lsn(0x30), period });
}

#[test]
fn restore_reads_longest_save_of_its_own_history() {
    let cluster = three(json!({}));
    let system_identifier = cluster.system_identifier().expect("the cluster exists").to_owned();
    let save = |last, was_primary| SavedWal {
        system_identifier: system_identifier.clone(),
        timeline: 1,
        fork: Some(switch(1, 750)),
        commits: Some(Commits { count: 1, last: Lsn(last), period: None }),
        was_primary,
        ..SavedWal::default()
    };
    let chosen = |timeline, saves: Vec<SavedWal>| {
        let facts = Facts { saved_wal: Some(saves.into()), ..Facts::default() };
        for_restore(&cluster, timeline, [&facts]).map(|(_, save)| save.clone())
    };
    assert_eq!(chosen(1, vec![save(900, false), save(800, false)]), Some(save(900, false)));
    assert_eq!(chosen(1, vec![save(900, true), save(900, false)]), Some(save(900, true)));
    assert_eq!(chosen(2, vec![save(900, true)]), None);
    for other in [
        SavedWal { has_twin: true, ..save(900, true) },
        SavedWal { fork: None, ..save(900, true) },
        SavedWal { system_identifier: "other".into(), ..save(900, true) },
        SavedWal { timeline: 2, ..save(900, true) },
    ] {
        assert_eq!(chosen(other.timeline, vec![other]), None);
    }
}
