//! Step-by-step tests of replica builds: the choice of method and source, the handling of failures,
//! and operator options. `properties/replica_build.rs` checks complete runs.
mod delta;
mod lost_source;
mod source_ranking;

use std::io;

use surus_pure::cluster::facts::BuildProgress;
use surus_pure::flow::replica_build::{Delay, Event, ReplicaBuild, State};
use surus_pure::machine::{Effect, Input, Journal, Machine, Record};
use surus_pure::node::situation::{LeaseStatus, Situation, StandbyStatus};
use surus_pure::operation::{
    Method, Offer, OfferKind, Operation, ReinitOptions, Remote, Report, Source, StartAs,
    StartFault, WipePermission,
};

struct NullJournal;

impl Journal<ReplicaBuild> for NullJournal {
    fn append(&mut self, _: Record<ReplicaBuild>, _: Input<ReplicaBuild>) -> io::Result<()> {
        Ok(())
    }
}

/// A build and its currently requested operation.
struct Build {
    machine: Machine<ReplicaBuild>,
    operation: Option<Operation>,
    delay_ms: Option<u64>,
    /// The currently configured methods; empty if unknown.
    configured: Vec<Method>,
}

impl Build {
    fn new(methods: Vec<Method>, reinit: ReinitOptions) -> Build {
        Build::with_permission(WipePermission::OwnLeftovers, methods, reinit)
    }

    /// Creates a build for an operator's reinitialize request on a node that already has data.
    fn for_reinit(methods: Vec<Method>) -> Build {
        let permission = WipePermission::Operator { what: "reinitialize".into() };
        Build::with_permission(permission, methods, ReinitOptions::default())
    }

    fn with_permission(
        permission: WipePermission,
        methods: Vec<Method>,
        reinit: ReinitOptions,
    ) -> Build {
        let (machine, step) = Machine::start(ReplicaBuild::new("n9", permission, methods, reinit));
        let mut build = Build { machine, operation: None, delay_ms: None, configured: vec![] };
        build
            .apply_effects(step.persist(&mut NullJournal).expect("the null journal does not fail"));
        build
    }

    fn apply_effects(&mut self, effects: Vec<Effect<ReplicaBuild>>) {
        for effect in effects {
            match effect {
                Effect::Begin { operation, .. } => self.operation = Some(*operation),
                Effect::Wake { after, .. } => self.delay_ms = Some(after),
                Effect::Cancel => self.operation = None,
                Effect::End(_) => {}
            }
        }
    }

    fn handle(&mut self, input: Input<ReplicaBuild>) -> State {
        if let Some(step) = self.machine.handle(input) {
            self.apply_effects(
                step.persist(&mut NullJournal).expect("the null journal does not fail"),
            );
        }
        self.machine.state()
    }

    fn done(&mut self) -> State {
        let visit = self.machine.visit();
        self.handle(Input::Done { visit, report: Report::Done })
    }

    fn failed(&mut self, problem: &str) -> State {
        let visit = self.machine.visit();
        self.handle(Input::Failed { visit, problem: problem.into() })
    }

    fn elapsed(&mut self, delay: Delay) -> State {
        let visit = self.machine.visit();
        self.handle(Input::Elapsed { visit, delay })
    }

    fn situation_changed(&mut self, leader: Option<&str>, offers: &[Offer]) -> State {
        self.situation_of(1, leader, offers)
    }

    fn situation_of(&mut self, epoch: u64, leader: Option<&str>, offers: &[Offer]) -> State {
        let upstream = leader.map(source);
        let leader = leader.map(str::to_string);
        self.handle(Input::Event(Event::TopologyChanged {
            leader,
            upstream,
            offers: offers.to_vec(),
            epoch,
            methods: self.configured.clone(),
        }))
    }

    /// Advances until a method runs, and returns the method and its source.
    fn copying(&mut self) -> (String, Option<String>) {
        while !matches!(self.operation, Some(Operation::CopyCluster { .. })) {
            let before = self.machine.visit();
            self.done();
            assert_ne!(self.machine.visit(), before, "stuck in {}", self.machine.state());
        }
        let Some(Operation::CopyCluster { method, source, .. }) = &self.operation else {
            unreachable!()
        };
        (method.clone(), source.as_ref().map(|s| s.member.clone()))
    }

    fn progress(&self) -> BuildProgress {
        self.machine.knowledge().progress(self.machine.state()).expect("a build is in progress")
    }
}

fn method(name: &str) -> Method {
    Method { name: name.into(), keep_data: false, no_leader: false }
}

fn source(member: &str) -> Source {
    Source { member: member.into(), host: "h".into(), port: 5432, slot: None }
}

fn offer(member: &str, kind: OfferKind) -> Offer {
    Offer { source: source(member), kind }
}

fn offers() -> Vec<Offer> {
    vec![
        offer("tagged", OfferKind::CloneFrom),
        offer("lead", OfferKind::Leader),
        offer("other", OfferKind::Member),
    ]
}

fn started(methods: &[&str]) -> Build {
    let methods = methods.iter().map(|name| method(name)).collect();
    let mut build = Build::new(methods, ReinitOptions::default());
    build.situation_changed(Some("lead"), &offers());
    build
}

fn from(member: &str) -> Option<String> {
    Some(member.to_string())
}

/// Spec: M-5, M-18, M-19, M-20, M-23, EX-60, EX-61, EX-62.
#[test]
fn any_failure_advances_to_next_method() {
    let mut build = started(&["one", "two", "three", "four"]);
    assert_eq!(build.copying().0, "one");
    assert_eq!(build.failed("exit code 3"), State::Checking);
    assert_eq!(build.copying().0, "two");
    assert_eq!(build.done(), State::Verifying);
    assert_eq!(build.failed("no pg_control"), State::Checking);
    assert_eq!(build.copying().0, "three");
    build.done();
    assert_eq!(build.done(), State::Starting);
    assert_eq!(build.failed("PostgreSQL did not start"), State::Examining);
    let (visit, report) = (build.machine.visit(), Report::Examined(StartFault::Copy));
    assert_eq!(
        build.handle(Input::Done { visit, report }),
        State::Stopping,
        "nothing may keep running on the failed copy"
    );
    assert_eq!(build.done(), State::Checking);
    assert_eq!(build.copying().0, "four");
    assert_eq!(build.failed("exit code 1"), State::BackingOff);
    assert_eq!(build.machine.knowledge().failures.len(), 4);
    let shown = build.progress();
    assert_eq!((shown.phase.as_str(), shown.attempt), ("backing off", 1));
    assert_eq!(shown.problem, "four: exit code 1");
    assert_eq!(build.elapsed(Delay::RetryDelay), State::Waiting);
    build.situation_changed(Some("lead"), &offers());
    assert_eq!(build.copying().0, "one");
    assert_eq!(build.progress().attempt, 2);
    assert_eq!(build.handle(Input::Event(Event::Cancel)), State::Cancelled);
    assert_eq!(build.operation, None, "a canceled build runs no further method");
}

/// Spec: S-1, S-3, BB-5, EX-63.
#[test]
fn second_best_source_is_tried_within_same_attempt() {
    let mut build = started(&["basebackup", "restore"]);
    assert_eq!(build.copying(), ("basebackup".into(), from("tagged")));
    build.failed("connection lost");
    assert_eq!(build.copying(), ("basebackup".into(), from("lead")));
    build.failed("connection lost");
    assert_eq!(build.copying(), ("restore".into(), from("tagged")));
    build.failed("exit code 1");
    build.elapsed(Delay::RetryDelay);
    // Failures from the previous attempt are remembered, so a third source is now tried first.
    let mut offers = offers();
    offers.insert(2, offer("late", OfferKind::CloneFrom));
    build.situation_changed(Some("lead"), &offers);
    assert_eq!(build.copying(), ("basebackup".into(), from("late")));
}

/// Otherwise two unusable sources could alternate and the leader would never be tried. Promise P7.
#[test]
fn single_try_method_rotates_through_all_sources() {
    let mut offers = offers();
    offers.insert(1, offer("late", OfferKind::CloneFrom));
    let mut build = Build::new(vec![method("restore")], ReinitOptions::default());
    for member in ["tagged", "late", "lead", "tagged"] {
        build.situation_changed(Some("lead"), &offers);
        assert_eq!(build.copying(), ("restore".into(), from(member)));
        assert_eq!(build.failed("exit code 1"), State::BackingOff);
        build.elapsed(Delay::RetryDelay);
    }
}

/// Spec: M-5, NL-4, EX-60.
#[test]
fn retry_delays_grow_and_differ_between_nodes() {
    let mut delays = vec![];
    let mut build = started(&["one"]);
    for _ in 0..12 {
        build.copying();
        assert_eq!(build.failed("no"), State::BackingOff);
        delays.push(build.delay_ms.take().expect("a retry delay is scheduled"));
        build.elapsed(Delay::RetryDelay);
        build.situation_changed(Some("lead"), &offers());
    }
    assert!((3_750..=6_250).contains(&delays[0]), "{delays:?}");
    assert!(delays[3] > 2 * delays[1], "{delays:?}");
    assert!(delays.iter().all(|delay| *delay <= 75_000), "{delays:?}");
    assert!(delays[11] >= 45_000, "{delays:?}");
    let first = |name: &str| {
        let flow =
            ReplicaBuild::new(name, WipePermission::OwnLeftovers, vec![], ReinitOptions::default());
        surus_pure::machine::Flow::delay(&flow, Delay::RetryDelay)
    };
    assert_ne!(first("n1"), first("n2"), "nodes that failed together do not retry together");
    assert_eq!(first("n1"), first("n1"));
}

/// Spec: M-16, M-17, RI-3.
#[test]
fn keep_data_method_never_clears_even_after_failures() {
    let delta = Method { keep_data: true, ..method("delta") };
    let mut build = Build::new(vec![delta.clone()], ReinitOptions::default());
    for _ in 0..3 {
        build.situation_changed(Some("lead"), &offers());
        assert_eq!(build.done(), State::Copying, "nothing is cleared");
        assert!(matches!(build.operation, Some(Operation::CopyCluster { keep_data: true, .. })));
        assert_eq!(build.failed("the repository is away"), State::BackingOff);
        build.elapsed(Delay::RetryDelay);
    }
    // The next method without keep_data clears the directory, using the one-time permission.
    let mut build = Build::for_reinit(vec![delta, method("basebackup")]);
    build.situation_changed(Some("lead"), &offers());
    build.done();
    build.failed("the repository is away");
    assert_eq!(build.done(), State::Clearing);
    let operator = WipePermission::Operator { what: "reinitialize".into() };
    assert_eq!(build.operation, Some(Operation::ClearDataDirectory { permission: operator }));
    build.done();
    build.failed("no");
    assert_eq!(build.done(), State::Clearing);
    let ours = WipePermission::OwnLeftovers;
    assert_eq!(build.operation, Some(Operation::ClearDataDirectory { permission: ours }));
}

/// The data to be removed may be needed by the other members when their leader is gone.
#[test]
fn existing_data_is_not_removed_without_leader() {
    let mut build = Build::for_reinit(vec![method("basebackup")]);
    assert_eq!(
        build.situation_changed(None, &offers()),
        State::Waiting,
        "a failover would finish before the delay"
    );
    assert_eq!(build.elapsed(Delay::LeaderlessDelay), State::Leaderless);
    assert_eq!(build.situation_changed(None, &offers()), State::Cancelled);
    // Once the data has been removed, the build can no longer be abandoned.
    let mut build = Build::for_reinit(vec![method("basebackup")]);
    build.situation_changed(Some("lead"), &offers());
    build.copying();
    build.failed("connection lost");
    build.copying();
    assert_eq!(build.failed("connection lost"), State::BackingOff);
    build.elapsed(Delay::RetryDelay);
    build.elapsed(Delay::LeaderlessDelay);
    assert_eq!(build.situation_changed(None, &offers()), State::Checking);
}

/// Spec: NL-1, NL-4, M-4, S-4.
#[test]
fn only_no_leader_methods_run_without_leader() {
    let backup = Method { no_leader: true, ..method("backup") };
    let wal_e = Method { no_leader: true, ..method("wal_e") };
    let methods = vec![method("basebackup"), backup, method("rsync"), wal_e];
    let mut build = Build::new(methods, ReinitOptions::default());
    assert_eq!(
        build.situation_changed(None, &[]),
        State::Waiting,
        "a failover would finish before the delay"
    );
    assert_eq!(build.elapsed(Delay::LeaderlessDelay), State::Leaderless);
    build.situation_changed(None, &[]);
    assert_eq!(build.copying(), ("backup".into(), None));
    build.failed("exit code 1");
    assert_eq!(build.copying(), ("wal_e".into(), None));
    build.done();
    build.done();
    let standby = Operation::StartPostgres { start_as: StartAs::Standby { source: None } };
    assert_eq!(build.operation, Some(standby));
    assert_eq!(build.done(), State::Restored);
    // Without a no_leader method, the build waits and reports what it is waiting for.
    let mut build = Build::new(vec![method("rsync")], ReinitOptions::default());
    build.elapsed(Delay::LeaderlessDelay);
    assert_eq!(build.situation_changed(None, &[]), State::Leaderless);
    assert_eq!(build.progress().phase, "waiting for a source");
    assert_eq!(build.situation_changed(Some("lead"), &offers()), State::Checking);
}

/// Spec: NL-2, NL-3.
#[test]
fn no_leader_method_uses_source_when_leader_exists() {
    let backup = Method { no_leader: true, ..method("backup") };
    let mut build = Build::new(vec![backup], ReinitOptions::default());
    build.situation_changed(Some("lead"), &offers());
    assert_eq!(build.copying(), ("backup".into(), from("tagged")));
    // A standby cluster without a leader can copy from its remote primary.
    let remote = Some(Remote { source: Some(source("remote")), methods: vec![] });
    let standby = StandbyStatus { remote, ..StandbyStatus::default() };
    let situation = Situation { standby, ..Situation::default() };
    let mut build = Build::new(vec![], ReinitOptions::default());
    build.elapsed(Delay::LeaderlessDelay);
    build.handle(Input::Event(Event::of(&situation)));
    assert_eq!(build.copying(), ("basebackup".into(), from("remote")));
}

#[test]
fn healthy_member_is_source_after_leaderless_delay() {
    let others = [offer("other", OfferKind::Member)];
    let mut build = Build::new(vec![], ReinitOptions::default());
    assert_eq!(build.situation_changed(None, &others), State::Waiting);
    build.elapsed(Delay::LeaderlessDelay);
    build.situation_changed(None, &others);
    assert_eq!(build.copying(), ("basebackup".into(), from("other")));
}

/// Spec: S-5, EX-65.
#[test]
fn build_survives_leader_change_and_follows_new_leader() {
    let mut build = started(&["basebackup"]);
    build.copying();
    assert_eq!(build.situation_changed(None, &[]), State::Copying);
    assert_eq!(build.situation_changed(Some("other"), &offers()), State::Copying);
    build.done();
    build.done();
    let standby =
        Operation::StartPostgres { start_as: StartAs::Standby { source: Some(source("other")) } };
    assert_eq!(build.operation, Some(standby));
    assert_eq!(build.done(), State::CatchingUp);
    assert_eq!(build.situation_changed(Some("lead"), &offers()), State::Copied);
}

/// PostgreSQL follows the upstream that it was started with, even if another leader is announced
/// meanwhile. Otherwise the build would wait for replication from no upstream (simulator seed 206).
#[test]
fn leader_announced_during_start_is_not_yet_upstream() {
    let mut build = started(&["basebackup"]);
    build.copying();
    let leader = Some("other".to_owned());
    build.handle(Input::Event(Event::TopologyChanged {
        leader,
        upstream: None,
        offers: vec![],
        epoch: 1,
        methods: vec![],
    }));
    build.done();
    build.done();
    let standby = Operation::StartPostgres { start_as: StartAs::Standby { source: None } };
    assert_eq!(build.operation, Some(standby));
    assert_eq!(build.situation_changed(Some("other"), &offers()), State::Starting);
    assert_eq!(build.done(), State::CatchingUp);
    assert_eq!(
        build.situation_changed(Some("other"), &offers()),
        State::Copied,
        "the node flow repoints the standby"
    );
}

/// The base backup was taken from the old leader and may contain WAL that the new leader never had.
/// Such a replica would never stream, so its history has to be compared.
#[test]
fn build_started_under_older_lease_is_compared() {
    for (epoch, left) in [(1, State::CatchingUp), (2, State::Copied)] {
        let mut build = started(&["basebackup"]);
        build.copying();
        build.situation_of(epoch, Some("lead"), &offers());
        build.done();
        build.done();
        assert_eq!(build.done(), State::CatchingUp);
        assert_eq!(build.situation_of(epoch, Some("lead"), &offers()), left);
    }
}

/// Spec: RI-1, RI-3, RI-4, M-3.
#[test]
fn reinit_options_apply_until_build_finishes() {
    let methods = || vec![method("restore"), method("basebackup")];
    let reinit = ReinitOptions { from_leader: true, ..ReinitOptions::default() };
    let mut build = Build::new(methods(), reinit);
    for _ in 0..3 {
        build.situation_changed(Some("lead"), &offers());
        assert_eq!(build.copying(), ("basebackup".into(), from("lead")));
        assert_eq!(build.failed("no"), State::BackingOff);
        build.elapsed(Delay::RetryDelay);
    }
    let reinit = ReinitOptions {
        source: from("other"),
        method: from("restore"),
        ..ReinitOptions::default()
    };
    let mut build = Build::new(methods(), reinit);
    build.situation_changed(Some("lead"), &offers()[..2]);
    assert_eq!(build.machine.state(), State::Waiting, "only the requested source is used");
    build.situation_changed(Some("lead"), &offers());
    assert_eq!(build.copying(), ("restore".into(), from("other")));
    let reinit = ReinitOptions { keep_data: Some(true), ..ReinitOptions::default() };
    let mut build = Build::new(methods(), reinit);
    build.situation_changed(Some("lead"), &offers());
    assert_eq!(build.done(), State::Copying, "nothing is cleared");
    assert_eq!(build.failed("no"), State::BackingOff, "basebackup cannot keep the data");
}

/// The only method cannot work, and the operator configures `basebackup` instead. The build must
/// not stay with the method that it started with, including after a daemon restart. Promise P7.
#[test]
fn build_picks_up_newly_configured_methods() {
    let mut build = started(&["broken"]);
    assert_eq!(build.copying().0, "broken");
    build.configured = vec![method("restore"), method("basebackup")];
    build.situation_changed(Some("lead"), &offers());
    assert_eq!(
        build.failed("no such program"),
        State::BackingOff,
        "the current round has only one method"
    );
    build.elapsed(Delay::RetryDelay);
    build.situation_changed(Some("lead"), &offers());
    assert_eq!(build.copying().0, "restore");
    assert_eq!(build.failed("no"), State::Checking);
    assert_eq!(build.copying().0, "basebackup");
    let mut leaderless = started(&["broken"]);
    leaderless.copying();
    leaderless.failed("no such program");
    leaderless.elapsed(Delay::RetryDelay);
    assert_eq!(leaderless.elapsed(Delay::LeaderlessDelay), State::Leaderless);
    assert_eq!(leaderless.situation_changed(None, &[]), State::Leaderless);
    leaderless.configured = vec![Method { no_leader: true, ..method("restore") }];
    assert_eq!(
        leaderless.situation_changed(None, &[]),
        State::Checking,
        "the new method needs no leader"
    );
    let reinit = ReinitOptions { method: from("broken"), ..ReinitOptions::default() };
    let mut requested = Build::new(vec![method("broken")], reinit);
    requested.configured = vec![method("basebackup")];
    requested.situation_changed(Some("lead"), &offers());
    assert_eq!(requested.copying().0, "broken", "the operator requested this method");
}

/// A standby cluster that follows only an archive has no server to copy from.
#[test]
fn standby_leader_copies_from_remote_primary() {
    let topology = |host: Option<&str>| {
        let lease = LeaseStatus::Mine { epoch: 1, creates: false };
        let remote = Some(Remote { source: host.map(source), methods: vec![] });
        let standby = StandbyStatus { remote, ..StandbyStatus::default() };
        match Event::of(&Situation { lease, standby, ..Situation::default() }) {
            Event::TopologyChanged { leader, upstream, offers, .. } => {
                (leader, upstream.is_some(), offers.len())
            }
            other => panic!("unexpected event {other:?}"),
        }
    };
    assert_eq!(topology(Some("r")), (Some(String::new()), true, 1));
    assert_eq!(topology(None), (Some(String::new()), false, 0), "reinit may replace its data");
}

#[test]
fn build_phases_have_readable_names() {
    let mut build = started(&["one", "two"]);
    build.copying();
    build.failed("no");
    let shown = build.progress();
    assert_eq!((shown.method_number, shown.phase.as_str()), (2, "checking"));
    let phase = |state| build.machine.knowledge().progress(state).map(|shown| shown.phase);
    assert_eq!(phase(State::Clearing).as_deref(), Some("emptying the data directory"));
    assert_eq!(phase(State::CatchingUp).as_deref(), Some("catching up"));
    assert_eq!(phase(State::Copied), None);
}
