//! The properties of the `standby` flow. It has no operations, so its runs consist of arbitrary events
//! and restarts of the daemon.
use std::collections::BTreeSet;

use proptest::prelude::*;
use surus_pure::flow::standby::{Event, EventKind, Protection, Standby, State};
use surus_pure::machine::{Flow, Input, Machine};
use surus_sim::fuzz::bytes::Bytes;
use surus_sim::fuzz::flows::next_input;
use surus_sim::runner::coverage::coverage;

const INPUTS_PER_RUN: usize = 200;

/// An event that has caused a record.
#[derive(Debug)]
struct Step {
    event: Event,
    before: Standby,
    after: Standby,
    from: State,
    to: State,
    has_entered: bool,
}

impl Step {
    fn has_other_copy(&self) -> bool {
        let copy = self.event.subject.copy;
        matches!(self.event.kind, EventKind::ServerObserved)
            && ![0, self.before.copy].contains(&copy)
    }

    fn restarts(&self) -> bool {
        use EventKind::{
            ArchiveHung, RestartPermitted, SlotsStaged, TimelineBegun, WrongTargetFound,
        };
        matches!(
            self.event.kind,
            ArchiveHung | RestartPermitted | SlotsStaged | TimelineBegun(_) | WrongTargetFound(_)
        )
    }
}

fn state_matches_most_urgent_finding(step: &Step) {
    let known = &step.after;
    let expected = match &known.protection {
        _ if matches!(step.event.kind, EventKind::ServerPromoted) => State::Promoted,
        _ if known.restart.is_some() => State::Restarting,
        _ if known.abandoned_wal.is_some() => State::SkippingAbandonedWal,
        Some(Protection::Unshared(_)) => State::ProtectingWal,
        Some(Protection::Unverified) => State::VerifyingWal,
        None if known.bypasses_archive => State::BypassingArchive,
        None => State::Replicating,
    };
    assert_eq!(step.to, expected, "{step:?}");
}

/// Promise P4.
fn protection_ends_only_with_evidence_or_with_its_copy(step: &Step) {
    if step.before.protection.is_some() && step.after.protection.is_none() {
        let has_evidence = matches!(
            step.event.kind,
            EventKind::WalMatched(_) | EventKind::ProtectionReviewed(None)
        );
        assert!(has_evidence || step.has_other_copy(), "{step:?}");
    }
}

fn no_finding_outlives_its_copy_or_timeline(step: &Step) {
    if step.has_other_copy() {
        assert_eq!(step.after, Standby::default(), "{step:?}");
    }
    if let (EventKind::ServerObserved, Some(now)) = (&step.event.kind, step.event.subject.timeline)
    {
        let known = &step.after;
        assert!(known.crashed.is_none_or(|crash| crash.timeline <= Some(now)), "{step:?}");
        for finding in [known.skips_restartpoint, known.stranded].iter().flatten() {
            assert!(finding.timeline.is_none_or(|found| found == now), "{step:?}");
        }
    }
}

fn next_server_starts_with_archive_and_without_restart(step: &Step) {
    if matches!(step.event.kind, EventKind::ServerExited) {
        assert!(!step.after.bypasses_archive && step.after.restart.is_none(), "{step:?}");
        assert_eq!(step.after.protection, step.before.protection, "{step:?}");
    }
}

fn restart_needs_its_symptom_and_is_not_repeated(step: &Step) {
    assert!(step.after.restart.is_some() || !step.restarts(), "{step:?}");
    if step.after.restart.is_some() && step.after.restart != step.before.restart {
        assert!(step.restarts(), "{step:?}");
    }
    match step.event.kind {
        EventKind::ArchiveHung => {
            assert!(!step.before.restarted_for_archive && step.after.restarted_for_archive);
        }
        EventKind::WrongTargetFound(target) => {
            assert_ne!(step.before.restarted_for_target, Some(target));
            assert_eq!(step.after.restarted_for_target, Some(target));
        }
        EventKind::StreamingConfirmed => {}
        _ if step.has_other_copy() => {}
        _ => assert_eq!(step.after.restarted_for_archive, step.before.restarted_for_archive),
    }
}

/// Generates one run, and checks each of its steps. A restart of the daemon must lose nothing.
fn checked_run(mut seed: u64) -> Vec<Step> {
    let (mut machine, first) = Machine::start(Standby::default());
    let (mut record, mut steps) = (first.record, Vec::new());
    for _ in 0..INPUTS_PER_RUN {
        let noise: Vec<u8> = (0..48).map(|_| surus_pure::random::next(&mut seed) as u8).collect();
        let (before, from, visit) = (machine.knowledge().clone(), machine.state(), machine.visit());
        match next_input(&machine, &mut Bytes::new(&noise)) {
            Some(Input::Start) => {
                let stored = serde_json::to_string(&record).expect("a record is serializable");
                machine = Machine::resume(serde_json::from_str(&stored).expect("it is valid")).0;
                assert_eq!((machine.knowledge(), machine.state()), (&before, from));
            }
            Some(Input::Event(event)) => {
                let Some(step) = machine.handle(Input::Event(event.clone())) else { continue };
                record = step.record;
                let (after, to) = (machine.knowledge().clone(), machine.state());
                let has_entered = machine.visit() != visit;
                steps.push(Step { event, before, after, from, to, has_entered });
            }
            _ => {}
        }
    }
    for step in &steps {
        state_matches_most_urgent_finding(step);
        protection_ends_only_with_evidence_or_with_its_copy(step);
        no_finding_outlives_its_copy_or_timeline(step);
        next_server_starts_with_archive_and_without_restart(step);
        restart_needs_its_symptom_and_is_not_repeated(step);
    }
    steps
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn properties_hold(seed in any::<u64>().no_shrink()) {
        checked_run(seed);
    }
}

#[test]
fn every_transition_is_taken() {
    let mut taken = BTreeSet::new();
    for step in (0..3_000).flat_map(checked_run).filter(|step| step.has_entered) {
        taken.insert((Standby::ID, step.from.name().to_owned(), step.to.name().to_owned()));
    }
    let mut missing = coverage(&taken).steps_missing;
    missing.retain(|step| step.starts_with("standby: "));
    assert!(missing.is_empty(), "no run took {missing:#?}");
}
