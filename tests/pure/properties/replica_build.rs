//! The properties of `statecharts/replica_build.json`.
//!
//! A build consists of rounds. A round begins with a situation, which determines its methods and
//! sources. The leader, the sources and the configured methods change at any time. The runs include
//! new replicas, reinitializations, standby leaders and the first copy of a standby cluster.
use std::rc::Rc;

use surus_pure::config::DELTA;
use surus_pure::flow::any::Local;
use surus_pure::flow::replica_build::BASEBACKUP;
use surus_pure::node::situation::{LeaseStatus, Situation};
use surus_pure::operation::Operation::{self, *};
use surus_pure::operation::WipePermission::{self, OwnLeftovers};
use surus_pure::operation::{
    BUILT_IN_DELTA, FlowInput, Method, Offer, OfferKind, ReinitOptions, Remote, Report, Source,
    StartAs, StartFault,
};

use super::driver::{self, Cause, Daemon, Journal, Random, Step};

type Run = driver::Run<Build>;

properties!(
    "replica_build",
    generate,
    cases = 256,
    [
        methods_run_in_configured_order,
        every_method_is_tried_before_backoff,
        failed_round_is_repeated,
        verified_copy_is_kept,
        keep_data_keeps_the_data,
        other_methods_get_a_prepared_directory,
        only_no_leader_methods_run_without_source,
        wipe_permission_is_used_once,
        existing_data_is_kept_without_leader,
        protected_data_is_left_alone,
        only_verified_copy_is_started,
        useless_copy_is_not_resumed,
        copy_is_interrupted_only_for_lost_source,
        new_leader_ends_catching_up,
        cancel_ends_the_build,
        build_succeeds_when_faults_stop,
    ]
);

/// Every round tries the methods in the configured order, beginning with the first. A built-in
/// method is tried once for each source, and a custom method once.
fn methods_run_in_configured_order(run: &Run) {
    for step in run.each(|it| begins!(it, CheckMethod { .. })) {
        assert!(run.setup.plan(step).starts_with(&tried(step)));
    }
    for step in run.each(|it| begins!(it, CopyCluster { .. })) {
        let Some(CopyCluster { method, source, .. }) = step.begins.clone() else { unreachable!() };
        let sources = run.setup.sources(round(step).situation());
        assert!(source.iter().all(|source| sources.contains(source)));
        let check = step.latest(|it| finished!(it, CheckMethod { .. }));
        assert!(check.is_success() && check.during == Some(CheckMethod { method, source }));
    }
}

/// The flow backs off only after every method has failed, unless it cannot stop PostgreSQL or
/// prepare the data directory, which would affect every method.
fn every_method_is_tried_before_backoff(run: &Run) {
    let is_local = |it: Step| failed!(it, StopPostgres { .. }) || has_prepared(it);
    for step in run.each(|it| it.entered && it.to == "backing_off" && !is_local(it)) {
        assert_eq!(tried(step), run.setup.plan(step));
    }
}

/// P7: A failed round is followed by another, indefinitely. Only a node that creates a standby
/// cluster yields to another node, after five rounds and if no method keeps data.
fn failed_round_is_repeated(run: &Run) {
    for step in run.each(|it| it.cause == Cause::Elapsed("retry_delay")) {
        let rounds = step.past().filter(|it| begins_round(*it)).count();
        let keeps_data = run.setup.methods(round(step).situation()).iter().any(|it| it.keep_data);
        let yields = run.setup.creates && rounds >= 5 && !keeps_data;
        assert_eq!(step.to, if yields { "given_up" } else { "waiting" });
    }
}

/// P9: Once a method has produced a verified copy, no other method runs, unless the copy is the
/// reason why PostgreSQL does not start. Fourteen unexplained exits or a stalled start count as
/// that.
fn verified_copy_is_kept(run: &Run) {
    let uses_copy = |it: Step| {
        succeeded!(it, VerifyCopy { .. })
            || matches!(it.during, Some(StartPostgres { .. } | WatchReplay | ExamineCopy))
            || it.from == "waiting_to_start"
    };
    for step in run.each(|it| it.entered && it.end.is_none() && uses_copy(it)) {
        let is_kept = begins!(step, StartPostgres { .. } | WatchReplay | ExamineCopy)
            || step.to == "waiting_to_start";
        assert!(if condemns_copy(step) { begins!(step, StopPostgres { .. }) } else { is_kept });
    }
}

/// The data directory is not emptied for a method with `keep_data`, or after its failure.
fn keep_data_keeps_the_data(run: &Run) {
    for step in run.each(|it| it.begins.is_some() && current_method(it).keep_data) {
        assert!(!begins!(step, ClearDataDirectory { .. } | CopyCluster { keep_data: false, .. }));
    }
}

/// Any other method runs only after the directory has been emptied or approved for a delta copy.
fn other_methods_get_a_prepared_directory(run: &Run) {
    for step in run.each(|it| begins!(it, CopyCluster { .. }) && !current_method(it).keep_data) {
        assert!(has_prepared(step) && step.is_success());
    }
}

/// Without a source, only methods with `no_leader` run, and only after a wait for a leader.
fn only_no_leader_methods_run_without_source(run: &Run) {
    for step in run.each(|it| begins!(it, CopyCluster { source: None, .. })) {
        assert!(current_method(step).no_leader);
        assert!(step.past().any(|it| it.cause == Cause::Elapsed("leaderless_delay")));
    }
}

/// P4: The permission to remove data is used once. Afterward, the flow may remove only its own
/// incomplete copies.
fn wipe_permission_is_used_once(run: &Run) {
    for step in run.each(|it| begins!(it, ClearDataDirectory { .. } | ReuseDataDirectory { .. })) {
        let permission = run.setup.permission_at(step);
        let clear = ClearDataDirectory { permission: permission.clone() };
        assert!([Some(clear), Some(ReuseDataDirectory { permission })].contains(&step.begins));
    }
}

/// P4: No round begins on existing data while there is no leader, because the cluster may need it.
fn existing_data_is_kept_without_leader(run: &Run) {
    let has_data = |it: Step| run.setup.permission_at(it) != OwnLeftovers;
    for step in run.each(|it| it.sees(|s| s.lease == LeaseStatus::Nobody) && has_data(it)) {
        assert!(!begins_round(step));
    }
}

/// P4: If the removal is refused twice in a row, the data is not the flow's own, and the flow ends.
fn protected_data_is_left_alone(run: &Run) {
    let is_verdict = |it: Step| has_prepared(it) && !matches!(it.cause, Cause::Elapsed(_));
    for step in run.each(|it| is_verdict(it) && !it.is_success()) {
        let previous = step.past().skip(1).find(|it| is_verdict(*it));
        assert_eq!(step.to == "left_alone", previous.is_some_and(|it| !it.is_success()));
    }
}

/// P3: PostgreSQL starts only on a complete and verified copy, and only as a standby. A replica is
/// reported as built only after it has started.
fn only_verified_copy_is_started(run: &Run) {
    for step in run.each(|it| begins!(it, StartPostgres { .. })) {
        let check = step.latest(|it| finished!(it, CopyCluster { .. } | VerifyCopy { .. }));
        assert!(succeeded!(check, VerifyCopy { .. }));
        assert!(step.latest(|it| finished!(it, CopyCluster { .. })).is_success());
        assert!(begins!(step, StartPostgres { start_as: StartAs::Standby { .. } }));
    }
    for step in run.each(|it| it.ends_in_success() && it.to != "left_alone") {
        assert!(step.latest(|it| finished!(it, StartPostgres { .. })).is_success());
        assert_eq!(step.to == "streaming", succeeded!(step, WatchReplay));
    }
}

/// A delta copy never continues with a copy on which PostgreSQL could not run. The data before a
/// reinitialization may be damaged too, and is reused only on request.
fn useless_copy_is_not_resumed(run: &Run) {
    let is_old = |it: Step| run.setup.permission_at(it) != OwnLeftovers;
    for _ in run.each(|it| begins!(it, ReuseDataDirectory { .. }) && is_old(it)) {
        assert_eq!(run.setup.reinit.keep_data, Some(true));
    }
    for step in run.each(condemns_copy) {
        let mut rest = step.future().take_while(|it| !succeeded!(it, ClearDataDirectory { .. }));
        assert!(!rest.any(|it| begins!(it, ReuseDataDirectory { .. })));
    }
}

/// P9: A change in the cluster interrupts a copy exactly if a built-in method has lost its source:
/// another member has become the leader, and the source is no longer offered.
fn copy_is_interrupted_only_for_lost_source(run: &Run) {
    for step in run.each(|it| is_topology(it) && matches!(it.during, Some(CopyCluster { .. }))) {
        let Some(CopyCluster { method, source, .. }) = &step.during else { unreachable!() };
        let Situation { upstream, clone_offers, .. } = step.situation();
        let is_replaced = has_new_leader(step) && upstream != source;
        let is_offered = clone_offers.iter().any(|it| Some(&it.source) == source.as_ref());
        assert_eq!(step.entered, is_built_in(method) && is_replaced && !is_offered);
    }
}

/// A running copy may have WAL that a new leader lacks, so the `node` flow takes over to compare
/// it.
fn new_leader_ends_catching_up(run: &Run) {
    let catches_up = |it: Step| is_topology(it) && it.during == Some(WatchReplay);
    for step in run.each(|it| catches_up(it) && has_new_leader(it)) {
        assert_eq!(step.to, "copied");
    }
}

/// The operator can cancel the build in every state.
fn cancel_ends_the_build(run: &Run) {
    for step in run.each(|it| it.sees(|s| s.requests.cancel_build)) {
        assert!(step.ends_in_failure());
    }
}

/// P7: When the faults stop, the build succeeds, unless it has been canceled, has yielded to
/// another node, or has kept existing data for lack of a leader.
fn build_succeeds_when_faults_stop(run: &Run) {
    for step in run.each(|it| it.is_last() && !it.ends_in_success()) {
        let keeps_data = run.setup.permission_at(step) != OwnLeftovers
            && step.sees(|s| s.lease == LeaseStatus::Nobody);
        assert!(keeps_data || step.sees(|s| s.requests.cancel_build) || step.to == "given_up");
    }
}

// The terms of the properties.

#[derive(Debug)]
struct Build {
    permission: WipePermission,
    reinit: ReinitOptions,
    /// Whether this node has the lease of a standby cluster, and so copies the remote.
    leads: bool,
    creates: bool,
}

impl Build {
    /// Returns the configured methods, or the one that the operator has requested.
    fn methods(&self, situation: &Situation) -> Vec<Method> {
        match &self.reinit.method {
            Some(name) if name == DELTA => vec![method(BUILT_IN_DELTA)],
            Some(name) => vec![method(name)],
            None if self.reinit.from_leader => vec![method(BASEBACKUP)],
            None => situation.policy.rejoin.methods.clone(),
        }
    }

    /// Returns the permitted sources. An ordinary replica is one only on request or without a
    /// leader.
    fn sources(&self, situation: &Situation) -> Vec<Source> {
        let offers = situation.clone_offers.iter().filter(|offer| match &self.reinit.source {
            Some(name) => offer.source.member == *name,
            None if self.reinit.from_leader => offer.kind == OfferKind::Leader,
            None => offer.kind != OfferKind::Member || situation.upstream.is_none(),
        });
        offers.map(|offer| offer.source.clone()).chain(remote(situation)).collect()
    }

    /// Returns the methods that the current round must try if all of them fail.
    fn plan(&self, step: Step) -> Vec<String> {
        let start = round(step);
        let situation = start.situation();
        let has_leader = situation.upstream.is_some() || remote(situation).is_some();
        let tries = |method: &Method| match is_built_in(&method.name) {
            true => self.sources(situation).len(),
            false => usize::from(has_leader || method.no_leader),
        };
        self.methods(situation).iter().flat_map(|it| vec![it.name.clone(); tries(it)]).collect()
    }

    fn permission_at(&self, step: Step) -> WipePermission {
        let is_used = step.past().any(|it| has_prepared(it) && it.is_success());
        if is_used { OwnLeftovers } else { self.permission.clone() }
    }
}

fn remote(situation: &Situation) -> Option<Source> {
    situation.standby.remote.as_ref()?.source.clone()
}

fn is_built_in(method: &str) -> bool {
    [BASEBACKUP, BUILT_IN_DELTA].contains(&method)
}

fn is_topology(step: Step) -> bool {
    step.sees(|situation| !situation.requests.cancel_build)
}

fn begins_round(step: Step) -> bool {
    begins!(step, CheckMethod { .. }) && is_topology(step)
}

/// Returns the first step of the current round.
fn round(step: Step) -> Step {
    step.latest(begins_round)
}

/// Returns true if another member leads, under a newer lease than at the start of the round.
fn has_new_leader(step: Step) -> bool {
    let epoch = |it: Step| it.situation().policy.rejoin.leader_epoch;
    step.situation().upstream.is_some() && epoch(step) != epoch(round(step))
}

/// Returns the methods that the current round has begun, in order.
fn tried(step: Step) -> Vec<String> {
    let length = step.past().take_while(|it| !begins_round(*it)).count() + 1;
    round(step).future().take(length).filter_map(checked_method).collect()
}

fn checked_method(step: Step) -> Option<String> {
    let Some(CheckMethod { method, .. }) = &step.begins else { return None };
    Some(method.clone())
}

fn current_method(step: Step) -> Method {
    method(&step.past().find_map(checked_method).expect("a method is checked first"))
}

/// Returns true if the preparation of the data directory has finished, with any result.
fn has_prepared(step: Step) -> bool {
    finished!(step, ClearDataDirectory { .. } | ReuseDataDirectory { .. })
}

/// Returns true if the step's input shows that PostgreSQL cannot run on the copy.
fn condemns_copy(step: Step) -> bool {
    let of_copy = step.past().take_while(|it| !begins!(it, CopyCluster { .. }));
    match step.report() {
        Some(Report::Examined(StartFault::Copy)) => true,
        Some(Report::Examined(StartFault::Unclear)) => {
            of_copy.filter(|it| it.cause == step.cause).count() >= 14
        }
        _ => step.cause == Cause::Elapsed("start_timeout"),
    }
}

// The environment.

fn generate(random: &mut Random) -> Vec<Run> {
    let mut methods = any_methods(random);
    let build = any_build(&methods, random);
    let input = FlowInput::ReplicaBuild {
        earlier_attempts: 0,
        permission: build.permission.clone(),
        methods: methods.clone(),
        reinit: build.reinit.clone(),
        creates: build.creates,
    };
    let mut daemon = Daemon::start(input, Local::default(), Journal::default());
    let (mut epoch, exit_percent) = (1, random.pick(&[0, 60]));
    let (cancel_percent, outage_percent) = (random.pick(&[0, 0, 10]), random.pick(&[10, 70]));
    while !daemon.has_ended() && random.next_turn(20) {
        if random.fault(3) {
            methods = any_methods(random);
        }
        epoch += u64::from(random.fault(10));
        if !random.fault(40) {
            let mut situation = topology(&build, epoch, !random.fault(outage_percent), random);
            situation.policy.rejoin.methods = methods.clone();
            situation.requests.cancel_build = random.fault(cancel_percent);
            daemon.observe(&Rc::new(situation));
        }
        if !daemon.has_ended() && !random.fault(15) {
            daemon.advance(random, |operation, random| match operation {
                StartPostgres { .. } if random.fault(exit_percent) => Err("it exited".into()),
                _ => Ok(report(operation, random)),
            });
        }
    }
    vec![Run::new(build, daemon.entries)]
}

fn any_build(methods: &[Method], random: &mut Random) -> Build {
    let leads = random.chance(30);
    let creates = leads && random.chance(70);
    let mut build = Build { permission: OwnLeftovers, reinit: Default::default(), leads, creates };
    if !creates && random.chance(50) {
        build.permission = WipePermission::Operator { what: String::from("reinit") };
        match random.below(8) {
            0 => build.reinit.from_leader = true,
            1 if !leads => build.reinit.source = Some(String::from("d")),
            2 => {
                build.reinit.method = Some(random.pick(methods).name).filter(|it| !is_built_in(it))
            }
            3 | 4 => {
                (build.reinit.method, build.reinit.keep_data) = (Some(DELTA.into()), Some(true))
            }
            _ => {}
        }
    }
    build
}

/// Returns a method whose name lists its options.
fn method(name: &str) -> Method {
    let [keep_data, no_leader] = ["keep_data", "no_leader"].map(|option| name.contains(option));
    Method { name: name.into(), keep_data, no_leader }
}

pub fn any_methods(random: &mut Random) -> Vec<Method> {
    let mut names =
        vec![BASEBACKUP, BUILT_IN_DELTA, "plain", "keep_data", "no_leader", "keep_data no_leader"];
    (0..=random.below(3)).map(|_| method(names.swap_remove(random.below(names.len())))).collect()
}

/// Returns a situation. For a standby leader, `has_leader` means that the remote has a host.
fn topology(build: &Build, epoch: u64, has_leader: bool, random: &mut Random) -> Situation {
    let mut situation = Situation::default();
    situation.policy.rejoin.leader_epoch = epoch;
    if build.leads {
        let source = has_leader.then(|| Source::remote("r", 5432, None));
        situation.lease = LeaseStatus::Mine { epoch, creates: build.creates };
        situation.standby.remote = Some(Remote { source, methods: Vec::new() });
        return situation;
    }
    let source = |member: &str| Source { member: member.into(), ..Source::default() };
    let mut offers = vec![("c", OfferKind::CloneFrom), ("d", OfferKind::Member)];
    if has_leader {
        let leader = ["a", "a", "b"][epoch as usize % 3];
        situation.lease = LeaseStatus::Theirs { leader: Some(leader.into()) };
        situation.upstream = Some(source(leader));
        offers.insert(1, (leader, OfferKind::Leader));
    }
    let offers = offers.into_iter().filter(|_| !random.fault(35));
    situation.clone_offers =
        offers.map(|(name, kind)| Offer { source: source(name), kind }).collect();
    situation
}

/// Returns one of the reports that the operation can produce.
pub fn report(operation: &Operation, random: &mut Random) -> Report {
    match operation {
        CheckMethod { source: Some(_), .. } if random.chance(40) => Report::Resumable,
        ExamineCopy if random.fault(70) => {
            Report::Examined(random.pick(&[StartFault::Copy, StartFault::Unclear]))
        }
        ExamineCopy => Report::Examined(StartFault::Elsewhere),
        _ => Report::Done,
    }
}
