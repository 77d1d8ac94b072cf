//! Tests how waiting flows and running commands are reported.
use super::{Fixture, NOW, fixture, found};
use crate::cluster::facts::wait::{CommandKind, CommandReport, WaitingFlow};
use crate::cluster::facts::{DataDirectory, Phase};
use crate::cluster::progress::{Step, StepReport};
use crate::cluster::state::{Initialize, Purpose};
use crate::doctor::*;
use crate::postgres::state::PgState;
use crate::why;

fn run(made: &mut Fixture, id: u64, kind: CommandKind, idle_s: u64) {
    made.facts(id).commands = vec![CommandReport {
        kind,
        name: "tape".into(),
        process_group: 4711,
        elapsed_s: 90,
        idle_s,
        limit_s: None,
        last_lines: vec!["mounting".into(), "drive is busy".into()],
    }];
}

fn building() -> Fixture {
    let mut made = fixture();
    let facts = made.facts(3);
    (facts.phase, facts.state, facts.sql) = (Phase::Building, PgState::CreatingReplica, None);
    facts.data = DataDirectory::Incomplete;
    made
}

fn creating() -> Fixture {
    let mut made = fixture();
    made.view.cluster.initialize = Initialize::Absent;
    let lease = made.view.cluster.lease.as_mut().expect("a lease");
    (lease.holder, lease.purpose) = (3, Purpose::Initialise);
    made.facts(3).phase = Phase::Initialising;
    made
}

fn about_n3(made: &Fixture) -> Finding {
    let mut all = found(made).into_iter();
    all.find(|it| it.member.as_deref() == Some("n3")).expect("a finding about n3")
}

/// Promises P5 and P9.
#[test]
fn command_is_shown_with_output_and_exit_and_is_stalled_only_without_activity() {
    use CommandKind::*;
    let cases: [(CommandKind, fn() -> Fixture); 7] = [
        (ReplicaMethod, building),
        (BootstrapMethod, creating),
        (PostBootstrap, creating),
        (PrePromote, fixture),
        (BeforeStop, fixture),
        (Callback, fixture),
        (Other, building),
    ];
    for (kind, make) in cases {
        for idle_s in [29, 30] {
            let mut made = make();
            run(&mut made, 3, kind, idle_s);
            let mut all = found(&made);
            all.retain(|it| it.sentence.ends_with("; last output: mounting | drive is busy"));
            let [one] = &all[..] else { panic!("{kind:?}: {:?}", found(&made)) };
            assert!(one.sentence.contains("tape running for 1 min 30 s"), "{one:?}");
            assert!(one.remedy.contains("`kill -s KILL -- -4711` on n3"), "{one:?}");
            assert_eq!(one.sentence.contains("no progress"), idle_s == 30, "{one:?}");
            assert_eq!(one.remedy.starts_with("wait"), idle_s == 29, "{one:?}");
        }
    }
}

#[test]
fn output_is_hidden_from_anonymous_readers() {
    for kind in [CommandKind::ReplicaMethod, CommandKind::Callback] {
        let mut made = building();
        run(&mut made, 3, kind, 60);
        let Fixture { view, local, dynamic, config, host } = &made;
        let snapshot = Snapshot { view, local, dynamic, config, now: NOW };
        for trusted in [true, false] {
            let why = (why::out_of_service(&snapshot, trusted), why::waits(&snapshot, trusted));
            let findings = findings(&snapshot, Some(host), trusted);
            for shown in [format!("{why:?}"), format!("{findings:?}")] {
                assert!(shown.contains("tape running"), "{shown}");
                assert_eq!(shown.contains("drive is busy"), trusted, "{shown}");
            }
        }
    }
}

#[test]
fn waiting_flow_names_its_object_and_its_exit() {
    let explained = |mut made: Fixture, flow: &str, state: &str, left_s| {
        let (flow, state) = (flow.into(), state.into());
        let wait = WaitingFlow { flow, state, elapsed_s: 70, left_s: Some(left_s) };
        made.facts(3).waiting_flow = Some(wait);
        about_n3(&made)
    };
    let copy = explained(building(), "replica_build", "copying", 30 * 86_400);
    assert!(copy.sentence.ends_with("flow has waited 1 min 10 s for the copy of the data"));
    assert_eq!(copy.remedy, "wait, or make a new copy with `surus ctl reinit s n3 --force`");
    let first_copy = explained(creating(), "replica_build", "copying", 30 * 86_400);
    assert!(first_copy.remedy.contains("stop the daemon of n3"), "{first_copy:?}");
    let in_service = explained(fixture(), "node", "comparing", 20);
    assert_eq!((in_service.id.as_str(), in_service.severity), ("waiting", Severity::Info));
    assert!(in_service.remedy.starts_with("wait (at most 20 s, "), "{in_service:?}");
}

#[test]
fn checkpoint_before_planned_stop_names_its_exit() {
    for (phase, exit) in [(Phase::Demoting, "flush s switchover"), (Phase::Restarting, "pg_ctl")] {
        let (mut made, step) = (fixture(), Step::Checkpoint);
        let report = StepReport { step, elapsed_s: 40, idle_s: 40, share: None, remaining_s: None };
        made.facts(1).step = Some(report);
        made.facts(1).phase = phase;
        let wait = found(&made).into_iter().find(|it| it.id == "waiting").expect("a wait");
        assert!(wait.sentence.starts_with("checkpoint running") && wait.remedy.contains(exit));
    }
}
