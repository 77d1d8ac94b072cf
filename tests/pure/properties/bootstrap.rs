//! The properties of `statecharts/bootstrap.json`.
//!
//! The runs vary the methods, the script and the time limits. Only the parent flow or a reload can
//! cancel a bootstrap, so `cluster_init.rs` covers that.
use surus_pure::flow::any::{Creation, Local};
use surus_pure::flow::bootstrap::{INITDB, Limits};
use surus_pure::operation::Operation::{self, *};
use surus_pure::operation::StartAs::{Primary, Restored};
use surus_pure::operation::{FlowInput, Ran, Report, StopMode};

use super::driver::{self, Cause, Daemon, Journal, Random, Step};

type Run = driver::Run<Creation>;

properties!(
    "bootstrap",
    generate,
    cases = 512,
    [
        only_listed_methods_run,
        failed_method_yields_to_next_listed,
        failed_data_is_moved_aside_first,
        restore_is_checked_before_it_serves,
        success_requires_every_step,
        verified_restore_is_kept,
        rejected_data_is_not_used,
        recovery_restarts_with_higher_limits,
        long_steps_have_only_configured_limits,
        failure_quotes_every_method,
        bootstrap_ends_when_faults_stop,
    ]
);

/// Only the listed methods run, once each and in order. A single method never falls back to
/// another, so a failed restore cannot produce an empty cluster unless initdb is listed.
fn only_listed_methods_run(run: &Run) {
    for step in run.each(|it| begins!(it, CreateCluster { .. })) {
        let listed = run.setup.methods.get(methods_begun(step) - 1).cloned();
        assert_eq!(step.begins, listed.map(|method| CreateCluster { method }));
    }
}

/// If a method's command fails or its recovery is rejected, the flow fails only if no further
/// method is listed.
fn failed_method_yields_to_next_listed(run: &Run) {
    let is_bad_recovery = |it: Step| is_rejection(it) && !finished!(it, RunPostBootstrap);
    for step in run.each(|it| failed!(it, CreateCluster { .. }) || is_bad_recovery(it)) {
        assert!(gives_up_method(step));
        assert_eq!(step.ends_in_failure(), methods_begun(step) == run.setup.methods.len());
    }
    for step in run.each(|it| succeeded!(it, MoveDataDirectoryAside { .. })) {
        assert!(begins!(step, CreateCluster { .. }));
    }
}

/// P4: Before the next method runs, PostgreSQL has stopped and the data has been moved aside.
fn failed_data_is_moved_aside_first(run: &Run) {
    for step in run.each(|it| begins!(it, CreateCluster { .. }) && it.cause != Cause::Start) {
        assert!(succeeded!(step, MoveDataDirectoryAside { .. }));
    }
    for step in run.each(|it| begins!(it, MoveDataDirectoryAside { .. })) {
        assert!(succeeded!(step, StopPostgres { .. }));
    }
}

/// Restored data is started for clients only after it has been verified, has recovered to its
/// target, and has received the superuser's password.
fn restore_is_checked_before_it_serves(run: &Run) {
    let starts_primary = |it: Step| begins!(it, StartPostgres { start_as: Primary { .. } });
    for step in run.each(|it| starts_primary(it) && method(it) != INITDB) {
        let launch = StartPostgres { start_as: Restored { epoch: EPOCH, method: method(step) } };
        let stop = StopPostgres { mode: StopMode::Fast };
        assert!(is_verified(step));
        assert!(successes(step).ends_with(&[
            launch,
            AwaitRecovery,
            CheckTarget,
            CreateSuperuser,
            stop
        ]));
    }
}

/// The flow succeeds only after the primary has started, `post_bootstrap` has run if it is
/// configured, the roles exist and the data is marked as complete, in this order.
fn success_requires_every_step(run: &Run) {
    let mut required = vec![StartPostgres { start_as: Primary { epoch: EPOCH } }];
    required.extend(run.setup.has_script.then_some(RunPostBootstrap));
    required.extend([CreateRoles, SealCluster]);
    for step in run.each(|it| it.ends_in_success()) {
        assert!(successes(step).ends_with(&required));
    }
}

/// P9: A verified restore survives every fault of the host. It is given up only if the data is
/// rejected, a limit of the operator expires, or the operator discards it.
fn verified_restore_is_kept(run: &Run) {
    let is_cleanup = |it: Step| {
        finished!(it, StopPostgres { mode: StopMode::Immediate } | MoveDataDirectoryAside { .. })
    };
    for step in run.each(|it| gives_up_method(it) && is_verified(it) && !is_cleanup(it)) {
        let has_expired =
            matches!(step.cause, Cause::Elapsed("recovery_timeout" | "script_timeout"));
        let is_discarded =
            finished!(step, AwaitRepair { .. }) && matches!(step.cause, Cause::Failed(_));
        assert!(is_rejection(step) || has_expired || is_discarded);
    }
}

/// Rejected data is never started again, and never becomes the cluster.
fn rejected_data_is_not_used(run: &Run) {
    for step in run.each(is_rejection) {
        let mut rest = step.future().take_while(|it| !begins!(it, CreateCluster { .. }));
        assert!(!rest.any(|it| begins!(it, StartPostgres { .. } | SealCluster)));
    }
}

/// If the WAL raises a limit such as `max_connections`, or the target moves, recovery continues
/// after a clean restart.
fn recovery_restarts_with_higher_limits(run: &Run) {
    for step in
        run.each(|it| matches!(it.report(), Some(Report::LimitsTooLow | Report::TargetMoved)))
    {
        assert!(begins!(step, StopPostgres { mode: StopMode::Fast }));
        let next = step.future().skip(1).find(|it| it.is_answer()).expect("the stop finishes");
        assert_eq!(begins!(next, StartPostgres { start_as: Restored { .. } }), next.is_success());
    }
}

/// P9: The method, the recovery and the script have only the time limits that the operator sets.
fn long_steps_have_only_configured_limits(run: &Run) {
    const YEAR_MS: u64 = 365 * 24 * 3_600_000;
    for step in run.each(|it| begins!(it, CreateCluster { .. } | AwaitRecovery | RunPostBootstrap))
    {
        let limit = match step.begins {
            Some(AwaitRecovery) => run.setup.limits.recovery_ms,
            Some(RunPostBootstrap) => run.setup.limits.script_ms,
            _ => run.setup.limits.method_ms,
        };
        assert_eq!(step.timers, [limit.unwrap_or(YEAR_MS)]);
    }
}

/// The error of a failed bootstrap contains the error of each method's command.
fn failure_quotes_every_method(run: &Run) {
    let fails_later = |it: Step| it.future().any(|it| it.ends_in_failure());
    for step in run.each(|it| failed!(it, CreateCluster { .. }) && fails_later(it)) {
        let result = step.future().find_map(|it| it.end.clone()?.err()).expect("the flow fails");
        let error = match &step.cause {
            Cause::Failed(error) => error.to_string(),
            _ => String::from("bootstrap.method_timeout"),
        };
        assert!(result.to_string().contains(&error), "{result}");
    }
}

/// P7: When the faults stop, the flow ends. It never fails after a successful step.
fn bootstrap_ends_when_faults_stop(run: &Run) {
    for step in run.each(|it| it.is_last()) {
        assert!(if step.is_success() { step.ends_in_success() } else { step.ends_in_failure() });
    }
}

// The terms of the properties.

const EPOCH: u64 = 4;

fn methods_begun(step: Step) -> usize {
    step.past().filter(|it| begins!(it, CreateCluster { .. })).count()
}

/// Returns the name of the current method.
fn method(step: Step) -> String {
    let creation = step.latest(|it| begins!(it, CreateCluster { .. }));
    let Some(CreateCluster { method }) = &creation.begins else { unreachable!() };
    method.clone()
}

/// Returns true if the current method has restored data that has passed the verification.
fn is_verified(step: Step) -> bool {
    let mut of_method = step.past().take_while(|it| !begins!(it, CreateCluster { .. }));
    of_method.any(|it| succeeded!(it, VerifyRestored { .. }))
}

fn is_rejection(step: Step) -> bool {
    matches!(step.report(), Some(Report::Rejected(_)))
}

fn gives_up_method(step: Step) -> bool {
    step.ends_in_failure() || begins!(step, StopPostgres { mode: StopMode::Immediate })
}

/// Returns the operations that have succeeded since the last one that did not, in order.
fn successes(step: Step) -> Vec<Operation> {
    let steps = step.past().filter(|it| it.is_answer()).take_while(|it| it.is_success());
    let mut operations: Vec<_> = steps.filter_map(|it| it.during.clone()).collect();
    operations.reverse();
    operations
}

// The environment.

fn generate(random: &mut Random) -> Vec<Run> {
    let methods = random.pick(&["initdb", "a", "a b", "a initdb", "initdb a", "a b initdb"]);
    let [method_ms, recovery_ms, script_ms] =
        [1000, 2000, 3000].map(|ms| random.chance(50).then_some(ms));
    let creation = Creation {
        methods: methods.split(' ').map(String::from).collect(),
        has_script: random.chance(60),
        limits: Limits { method_ms, recovery_ms, script_ms },
        ..Creation::default()
    };
    let local = Local { creation: creation.clone(), ..Local::default() };
    let mut daemon =
        Daemon::start(FlowInput::Bootstrap { epoch: EPOCH }, local, Journal::default());
    while !daemon.has_ended() && random.next_turn(20) {
        daemon.advance(random, |operation, random| Ok(report(operation, random)));
    }
    vec![Run::new(creation, daemon.entries)]
}

/// Returns one of the reports that the operation can produce.
pub fn report(operation: &Operation, random: &mut Random) -> Report {
    let recovers = matches!(operation, StartPostgres { start_as: Restored { .. } } | AwaitRecovery);
    let can_reject = recovers || matches!(operation, CheckTarget | RunPostBootstrap);
    match operation {
        _ if can_reject && random.fault(10) => Report::Rejected("wrong data".into()),
        _ if recovers && random.fault(15) => Report::LimitsTooLow,
        AwaitRecovery if random.fault(15) => Report::TargetMoved,
        CheckTarget => Report::Recovered(Default::default()),
        CreateCluster { .. } | RunPostBootstrap => Report::Ran(Ran::default()),
        _ => Report::Done,
    }
}
