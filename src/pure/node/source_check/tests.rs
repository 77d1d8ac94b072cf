use std::collections::BTreeMap;

use super::archive::{Answer, Awaited, Request, Survey};
use super::*;
use crate::cluster::state::HistoryRow;
use crate::postgres::wal::file_name;

const SIZE: u64 = 16 << 20;
const FORK: Switch = Switch { timeline: 1, at: Lsn(3 * SIZE) };

/// Returns a standby that waits for segment 5. Timeline 2 begins at [`FORK`].
fn standby(timeline: u32) -> Survey {
    let (history, end) = (Vec::from_iter((timeline > 1).then_some(FORK)), Lsn(5 * SIZE));
    Survey {
        replayed: Replayed { timeline, history, end, promotion: None },
        awaited: Awaited { at: end, is_partial: false },
        segment_bytes: SIZE,
        fixed_target: None,
        fetching_ms: 0,
        answers: BTreeMap::new(),
    }
}

fn segment(timeline: u32, number: u64) -> String {
    file_name(timeline, Lsn(number * SIZE), SIZE)
}

/// `forks` has each archived timeline, and the segment at which it leaves timeline 1.
fn examine(mut survey: Survey, segments: &[(u32, u64)], forks: &[(u32, u64)]) -> Option<Fault> {
    let history = |&(timeline, at): &(u32, u64)| {
        (format!("{timeline:08X}.history"), format!("1\t{}\treason\n", Lsn(at * SIZE)))
    };
    let mut files: BTreeMap<_, _> = forks.iter().map(history).collect();
    files.extend(segments.iter().map(|it| (segment(it.0, it.1), String::new())));
    while let Err(Request(name)) = survey.conclude() {
        let answer = files.remove(&name).map_or(Answer::Missing("absent".into()), Answer::Found);
        survey.answers.insert(name, answer);
    }
    assert!(survey.answers.len() <= 20 || survey.replayed.promotion.is_some());
    survey.conclude().expect("no request remains")
}

#[test]
fn idle_archive_is_no_fault() {
    assert_eq!(examine(standby(1), &[(1, 4)], &[]), None);
    assert_eq!(examine(standby(1), &[(1, 4)], &[(2, 5)]), None, "timeline 2 has no WAL yet");
    assert_eq!(examine(standby(2), &[(2, 4), (1, 5), (1, 6)], &[(2, 3)]), None, "abandoned WAL");
    let awaited = Awaited { at: Lsn(5 * SIZE + 80), is_partial: true };
    assert_eq!(examine(Survey { awaited, ..standby(1) }, &[(1, 4), (1, 5)], &[]), None);
}

#[test]
fn unreachable_timeline_is_found() {
    let diverged = |timeline| Some(Fault::Diverged { fork: FORK, timeline });
    assert_eq!(examine(standby(1), &[], &[(2, 3)]), diverged(2));
    assert_eq!(examine(standby(1), &[], &[(4, 3)]), diverged(4));
    assert_eq!(examine(standby(2), &[], &[(2, 4)]), diverged(2), "the ID is in use twice");
    assert_eq!(examine(standby(2), &[], &[(2, 3), (3, 3)]), diverged(3), "a sibling");
    let hidden = |timeline| Some(Fault::MissingHistory { missing: 2, timeline });
    assert_eq!(examine(standby(1), &[], &[(3, 5)]), hidden(3));
    assert_eq!(examine(standby(1), &[(2, 5)], &[]), hidden(2));
    let fixed = Survey { fixed_target: Some(1), ..standby(1) };
    assert_eq!(examine(fixed, &[], &[(2, 5)]), Some(Fault::FixedTarget(2)));
}

#[test]
fn rehearsal_is_found_when_parent_timeline_continues() {
    let rehearsed = |segments: &[(u32, u64)], forks: &[(u32, u64)]| {
        let mut survey = standby(2);
        survey.replayed.promotion = Some(FORK);
        examine(survey, segments, forks)
    };
    let (fork, timeline) = (FORK, 1);
    assert_eq!(rehearsed(&[(1, 4)], &[]), Some(Fault::Diverged { fork, timeline }));
    assert_eq!(rehearsed(&[(1, 4)], &[(2, 3)]), Some(Fault::TwoBranches { fork, timeline }));
    assert_eq!(rehearsed(&[(1, 3), (2, 4)], &[(2, 3)]), None, "a handover");
}

#[test]
fn timeline_of_other_site_is_no_promotion_of_this_cluster() {
    let (mut cluster, own) = (ClusterState::default(), Switch { timeline: 2, at: Lsn(4 * SIZE) });
    cluster.timelines.record(3, &[FORK, own]);
    let (timestamp, new_leader, reason) = Default::default();
    cluster.history.push(HistoryRow { timeline: 2, lsn: own.at, timestamp, new_leader, reason });
    assert_eq!(Replayed::new(&cluster, 2, vec![FORK], own.at).promotion, None);
    assert_eq!(Replayed::new(&cluster, 3, vec![FORK, own], own.at).promotion, Some(own));
}

#[test]
fn missing_or_unusable_wal_is_found() {
    let missing = Some(Fault::MissingSegment(segment(1, 5)));
    assert_eq!(examine(standby(1), &[(1, 4), (1, 7)], &[]), missing);
    assert_eq!(examine(standby(1), &[(1, 4)], &[(2, 40)]), missing);
    assert_eq!(examine(standby(1), &[(1, 5)], &[]), Some(Fault::UnusableSegment(segment(1, 5))));
    assert_eq!(examine(standby(1), &[], &[]), Some(Fault::Unreadable("absent".into())));
}

#[test]
fn long_fetch_is_fault_only_if_another_run_is_much_faster() {
    let fetching = |fetching_ms| Survey { fetching_ms, ..standby(1) };
    assert_eq!(examine(fetching(50_000), &[(1, 4), (1, 5)], &[]), None);
    assert_eq!(examine(fetching(900_000), &[(1, 4)], &[]), None);
    assert_eq!(examine(fetching(900_000), &[(1, 5)], &[]), Some(Fault::HungFetch(segment(1, 5))));
}

#[test]
fn server_proves_divergence_only_beyond_fork() {
    let source = |timeline, at: u64| {
        let (history, position) = (standby(timeline).replayed.history, Lsn(at * SIZE));
        Lineage { timeline, history, position, ..Lineage::default() }
    };
    let [old, new] = [1, 2].map(|timeline| standby(timeline).replayed);
    assert!(old.compare(&source(2, 4), false).is_some());
    assert_eq!(old.compare(&source(1, 2), false), None, "the source lags");
    assert_eq!(Replayed { end: FORK.at, ..old }.compare(&source(2, 4), true), None);
    assert_eq!(new.compare(&source(1, 4), false), None, "the source will be rewound");
    assert!(new.compare(&source(1, 4), true).is_some());
    let own = Replayed { promotion: Some(FORK), ..new };
    assert!(own.compare(&source(1, 4), false).is_some());
    assert_eq!(own.compare(&source(1, 3), false), None, "the other site lags in a handover");
}

#[test]
fn checks_need_standstill_and_become_rare() {
    let count_in_day = |position: fn(u64) -> u64| {
        let (mut checks, mut count) = (Checks::default(), 0);
        for second in 0..86_400 {
            if checks.observe(second * 1000, Lsn(position(second)), Conditions::default()) {
                checks.record(second * 1000, None, 5_000);
                count += 1;
            }
        }
        count
    };
    assert_eq!(count_in_day(|second| second / 5), 0);
    assert!((280..330).contains(&count_in_day(|_| 0)));
    assert!(count_in_day(|second| second / 60) < 330);
}

#[test]
fn fault_is_confirmed_after_retry_and_ends_with_progress() {
    let (mut checks, fault) = (Checks::default(), Fault::UnusableSegment(segment(1, 5)));
    checks.observe(0, Lsn(1), Conditions::default());
    // A slow restore of a long record proceeds from segment to segment at one replay position.
    checks.record(5_000, Some(Fault::UnusableSegment(segment(1, 4))), 0);
    checks.record(10_000, Some(fault.clone()), 60_000);
    assert!(checks.fault().is_none() && !checks.observe(100_000, Lsn(1), Conditions::default()));
    checks.record(130_000, Some(fault.clone()), 60_000);
    assert_eq!(checks.fault(), Some(&fault));
    checks.observe(131_000, Lsn(2), Conditions::default());
    assert_eq!(checks.fault(), None);
}

/// A test restore may archive a timeline while the other site continues on the old one.
#[test]
fn fork_is_no_divergence_if_replay_continues() {
    let (mut checks, fork, timeline) = (Checks::default(), FORK, 2);
    for (now, position) in [(0, 1), (60_000, 2), (70_000, 2)] {
        checks.observe(now, Lsn(position), Conditions::default());
        checks.record(now, Some(Fault::Diverged { fork, timeline }), 0);
    }
    assert_eq!(checks.fault(), Some(&Fault::TwoBranches { fork, timeline }));
}
