//! The properties of `statecharts/cluster_init.json`.
//!
//! Three members compete to create the cluster, against the real replicated state. A run is one
//! member's attempt under one lease, and includes the steps of `bootstrap` or `replica_build`. A
//! lease can expire at any time, and its holder may continue without noticing that.
use std::collections::BTreeMap;
use std::rc::Rc;

use serde_json::{Value, json};
use surus_pure::cluster::RaftId;
use surus_pure::cluster::state::command::Command::{
    self, InitialiseFailed, Initialised, LeaseOver,
};
use surus_pure::config::{self, CreateMethod, CustomMethod};
use surus_pure::flow::any::{Creation, Local};
use surus_pure::node::situation::{LeaseStatus, Situation};
use surus_pure::operation::Operation::{self, *};
use surus_pure::operation::{FlowInput, Remote, Report, Source, StartAs, WipePermission};

use super::driver::{self, Cause, Daemon, Journal, Log, Random, Step};
use super::{bootstrap, replica_build};

type Run = driver::Run<Attempt>;

properties!(
    "cluster_init",
    generate,
    cases = 80,
    [
        only_one_member_initializes,
        guard_is_armed_first,
        only_finished_data_is_published,
        failed_attempt_releases_its_claim,
        claim_is_kept_while_postgres_may_run,
        failure_has_a_reason,
        existing_data_stays_in_place,
        only_unfinished_data_is_cleaned_up,
        unmanaged_server_survives_guard_failure,
        slow_adopted_primary_is_awaited,
        standby_cluster_is_never_bootstrapped,
        abandoned_attempt_creates_nothing,
        cluster_is_created_when_faults_stop,
    ]
);

/// P3: The cluster is created under only one lease. Only that attempt can succeed, and the cluster
/// has the system identifier of its data.
fn only_one_member_initializes(run: &Run) {
    let Attempt { epoch, log, cluster_identifier, .. } = &run.setup;
    let creators = || {
        log.iter()
            .filter_map(|it| if let Initialised { epoch, .. } = it { Some(epoch) } else { None })
    };
    for _ in run.each(|it| begins!(it, Propose { command: Initialised { .. } })) {
        assert_eq!(creators().min(), creators().max());
    }
    for _ in run.each(|it| is_own(it) && it.ends_in_success()) {
        assert_eq!(creators().next(), Some(epoch));
        assert_eq!(*cluster_identifier, Some(run.setup.identifier()));
    }
    let has_lost = creators().any(|creator| creator != epoch);
    for step in run.each(|it| has_lost && finished!(it, Propose { command: Initialised { .. } })) {
        assert!(begins!(step, StopPostgres { .. }));
    }
}

/// P1: Nothing is created or started before the guard is armed for this lease.
fn guard_is_armed_first(run: &Run) {
    for step in run.each(|it| begins!(it, Operation::Run(_) | StartPostgres { .. })) {
        let armed = step.latest(|it| succeeded!(it, ArmGuard { .. }));
        assert_eq!(armed.during, Some(ArmGuard { epoch: run.setup.epoch }));
    }
}

/// The cluster is proposed only after its data has been created or adopted, and identified.
fn only_finished_data_is_published(run: &Run) {
    for step in run.each(|it| begins!(it, Propose { command: Initialised { .. } })) {
        let creation = step.latest(|it| finished!(it, Operation::Run(_) | StartPostgres { .. }));
        assert!(creation.is_success() && succeeded!(step, VerifyCopy { .. }));
    }
}

/// A failed attempt releases its lease, so that the next one need not wait for the expiry. The
/// exception is a server that could not be stopped.
fn failed_attempt_releases_its_claim(run: &Run) {
    let Attempt { epoch: own, log, .. } = &run.setup;
    for step in run.each(|it| is_own(it) && it.ends_in_failure()) {
        let has_proposed = finished!(step, Propose { command: InitialiseFailed { .. } });
        assert!(has_proposed || failed!(step, StopPostgres { .. }));
    }
    for _ in run.each(|it| succeeded!(it, Propose { command: InitialiseFailed { .. } })) {
        assert!(!log.iter().any(|it| matches!(it, LeaseOver { epoch, .. } if epoch == own)));
    }
}

/// P1: The lease is released only after PostgreSQL has stopped, unless Surus never managed it.
fn claim_is_kept_while_postgres_may_run(run: &Run) {
    for step in run.each(|it| begins!(it, Propose { command: InitialiseFailed { .. } })) {
        let last = step.latest(|it| {
            finished!(it, ArmGuard { .. } | Operation::Run(_))
                || finished!(it, StartPostgres { .. } | StopPostgres { .. })
        });
        let is_unmanaged = run.setup.runs && failed!(last, ArmGuard { .. });
        assert!(is_unmanaged || succeeded!(last, StopPostgres { .. }));
    }
}

/// The operator learns why an attempt has failed, even if the cause was a timeout.
fn failure_has_a_reason(run: &Run) {
    for step in run.each(|it| begins!(it, Propose { command: InitialiseFailed { .. } })) {
        let Some(Propose { command }) = &step.begins else { unreachable!() };
        assert!(matches!(command, InitialiseFailed { reason, .. } if !reason.is_empty()));
    }
}

/// P4: Existing data is adopted. It is never replaced, moved or removed.
fn existing_data_stays_in_place(run: &Run) {
    for step in run.each(|it| run.setup.has_data && it.begins.is_some()) {
        assert!(!begins!(step, Operation::Run(_)) && !cleans_up(step));
    }
}

/// P4: Only the data of a failed creation is cleaned up, because a proposal may be committed after
/// its timeout. The data is moved aside, unless it is a partial copy that no method wants to keep.
fn only_unfinished_data_is_cleaned_up(run: &Run) {
    let is_disposable = |remote: &Remote| remote.methods.iter().all(|method| !method.keep_data);
    for step in run.each(|it| is_own(it) && cleans_up(it)) {
        assert!(step.past().any(|it| failed!(it, Operation::Run(_))));
        assert!(succeeded!(step, StopPostgres { .. }));
        if let Some(ClearDataDirectory { permission } | ReuseDataDirectory { permission }) =
            &step.begins
        {
            assert_eq!(*permission, WipePermission::OwnLeftovers);
            assert!(run.setup.remote.as_ref().is_some_and(is_disposable));
        }
    }
}

/// P8: A server that Surus did not start keeps running if the guard cannot be armed.
fn unmanaged_server_survives_guard_failure(run: &Run) {
    for step in run.each(|it| run.setup.runs && failed!(it, ArmGuard { .. })) {
        assert!(!step.future().any(|it| begins!(it, StopPostgres { .. })));
    }
}

/// P9: The recovery of adopted data that Surus starts as a primary has no time limit.
fn slow_adopted_primary_is_awaited(run: &Run) {
    let is_slow = |it: Step| {
        it.cause == Cause::Elapsed("start_timeout")
            && finished!(it, StartPostgres { start_as: StartAs::Primary { .. } })
    };
    for step in run.each(|it| is_own(it) && !run.setup.runs && is_slow(it)) {
        assert_eq!(step.begins, step.during);
    }
}

/// A standby cluster never runs a bootstrap method or starts a primary, even with nothing to copy.
fn standby_cluster_is_never_bootstrapped(run: &Run) {
    for step in run.each(|it| run.setup.remote.is_some() && it.begins.is_some()) {
        assert!(!begins!(step, CreateCluster { .. }));
        assert!(!begins!(step, StartPostgres { start_as: StartAs::Primary { .. } }));
    }
}

/// If a reload asks for other data, the attempt fails and runs no further method. That decision is
/// durable once `cluster_init` has handled it.
fn abandoned_attempt_creates_nothing(run: &Run) {
    let is_handled = |it: Step| it.future().nth(1).is_some_and(|next| next.is_answer());
    for step in run.each(|it| it.cause == Cause::Abandon && is_handled(it)) {
        assert!(!step.future().any(|it| begins!(it, Operation::Run(_)) || it.ends_in_success()));
    }
}

/// P7: When the faults stop, some member creates the cluster.
fn cluster_is_created_when_faults_stop(run: &Run) {
    for _ in run.each(|it| it.is_last()) {
        assert!(run.setup.cluster_identifier.is_some());
    }
}

// The terms of the properties.

#[derive(Debug, Default)]
struct Attempt {
    epoch: u64,
    has_data: bool,
    /// Whether a server that Surus did not start is running on the data.
    runs: bool,
    remote: Option<Remote>,
    /// The accepted commands of all members.
    log: Rc<Vec<Command>>,
    /// The cluster's system identifier after all attempts.
    cluster_identifier: Option<String>,
}

impl Attempt {
    /// Returns the system identifier of the data. Members with existing data share one.
    fn identifier(&self) -> String {
        if self.has_data { String::from("771") } else { self.epoch.to_string() }
    }
}

/// Returns false for a step of a child flow.
fn is_own(step: Step) -> bool {
    step.flow == "cluster_init"
}

fn cleans_up(step: Step) -> bool {
    begins!(step, ClearDataDirectory { .. } | ReuseDataDirectory { .. })
        || begins!(step, MoveDataDirectoryAside { .. })
}

// The environment.

fn generate(random: &mut Random) -> Vec<Run> {
    let mut log = Log::with_three_members();
    let (mut members, mut runs) = (BTreeMap::<RaftId, (Attempt, Daemon)>::new(), Vec::new());
    while random.next_turn(100) {
        let holder = log.cluster.lease.as_ref().map(|lease| lease.holder);
        if random.fault(6) || holder.is_some_and(|id| members[&id].1.has_ended()) {
            log.expire();
        }
        // Only the replicated state prevents a second lease.
        let id = random.pick(&[1, 2, 3]);
        if let Some(epoch) = log.grant(id) {
            let mut journal = Journal::default();
            if let Some((attempt, canceled)) = members.remove(&id) {
                runs.push(Run::new(attempt, canceled.entries));
                journal = canceled.journal;
            }
            members.insert(id, start(id, epoch, journal, random));
        }
        for (id, (attempt, daemon)) in &mut members {
            if !daemon.has_ended() && !random.fault(20) {
                advance(*id, attempt, daemon, &mut log, random);
            }
        }
        if log.cluster.config.is_some() && members.values().all(|(_, it)| it.has_ended()) {
            break;
        }
    }
    runs.extend(members.into_values().map(|(attempt, daemon)| Run::new(attempt, daemon.entries)));
    let accepted = Rc::new(log.accepted);
    for run in &mut runs {
        run.setup.log = accepted.clone();
        run.setup.cluster_identifier = log.cluster.system_identifier().map(String::from);
    }
    runs
}

fn start(id: RaftId, epoch: u64, journal: Journal, random: &mut Random) -> (Attempt, Daemon) {
    let has_data = random.fault(30);
    let runs = has_data && random.chance(50);
    let remote = random.fault(40).then(|| Remote {
        source: random.chance(60).then(|| Source::remote("a", 5432, None)),
        methods: replica_build::any_methods(random),
    });
    let creation = Creation::of(&section(remote.is_some(), "a"));
    let local = Local { node: format!("n{id}"), creation, ..Local::default() };
    let input = FlowInput::ClusterInit {
        epoch,
        has_data,
        runs,
        remote: remote.clone(),
        earlier_attempts: 0,
    };
    let attempt = Attempt { epoch, has_data, runs, remote, ..Attempt::default() };
    (attempt, Daemon::start(input, local, journal))
}

/// Returns a `bootstrap` section in which all commands and the remote host are `value`.
fn section(is_standby: bool, value: &str) -> config::Bootstrap {
    let restore =
        CustomMethod { name: "restore".into(), command: value.into(), ..Default::default() };
    config::Bootstrap {
        dcs: if is_standby { json!({"standby_cluster": {"host": value}}) } else { Value::Null },
        methods: vec![CreateMethod::Custom(restore), CreateMethod::Initdb],
        post_bootstrap: Some(value.into()),
        ..Default::default()
    }
}

fn advance(id: RaftId, attempt: &Attempt, daemon: &mut Daemon, log: &mut Log, random: &mut Random) {
    let is_standby = attempt.remote.is_some();
    if random.fault(6) {
        let new = section(is_standby != random.chance(30), "b");
        daemon.reload([&section(is_standby, "a"), &new]);
    }
    if is_standby {
        let lease = LeaseStatus::Mine { epoch: attempt.epoch, creates: true };
        let mut situation = Situation { lease, ..Situation::default() };
        situation.standby.remote = attempt.remote.clone();
        situation.requests.cancel_build = random.fault(2);
        daemon.observe(&Rc::new(situation));
    }
    log.commit_unnoticed(id, daemon, random);
    daemon.advance(random, |operation, random| match operation {
        Propose { command } => log.commit(id, command.clone()),
        VerifyCopy { .. } => Ok(Report::Identified { system_identifier: attempt.identifier() }),
        _ if is_standby => Ok(replica_build::report(operation, random)),
        _ => Ok(bootstrap::report(operation, random)),
    });
}
