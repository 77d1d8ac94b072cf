//! Runs each flow on its own in a hostile environment and checks that it terminates despite any
//! failure or crash.
//!
//! The environment is deliberately less cooperative than the real one: it never cancels an
//! operation, results may arrive after their timeouts, and results survive a crash. It tracks
//! independently which state entry requested each input, so that it does not have to trust the
//! machine's visit numbers.
use std::collections::BTreeMap;
use std::io;

use proptest::prelude::*;
use surus::pure::chart::{Name, Names};
use surus::pure::cluster::Millis;
use surus::pure::flow::replica_build::{self, ReplicaBuild, State};
use surus::pure::machine::{Effect, Flow, Input, Journal, Machine, Record, Step};
use surus::pure::operation::{
    Method, Offer, OfferKind, Operation, ReinitOptions, Report, Source, WipePermission,
};

/// More inputs than any flow needs in an environment that is fair some of the time.
const INPUTS_MAX: usize = 50_000;
const RENEW_MS: Millis = 10_000;

/// A splitmix64 random number generator.
struct Rng(u64);

impl Rng {
    fn next_u64(&mut self) -> u64 {
        surus::pure::random::next(&mut self.0)
    }

    fn below(&mut self, end: u64) -> u64 {
        self.next_u64() % end.max(1)
    }

    fn percent(&mut self, rate: u8) -> bool {
        self.below(100) < u64::from(rate)
    }
}

/// Fault rates of the environment, in percent.
#[derive(Clone, Copy, Debug)]
struct LinkProfile {
    seed: u64,
    failures: u8,
    crashes: u8,
    lateness: u8,
}

fn link_profile() -> impl Strategy<Value = LinkProfile> {
    (any::<u64>(), 0..=100u8, 0..=40u8, 0..=50u8).prop_map(|(seed, failures, crashes, lateness)| {
        LinkProfile { seed, failures, crashes, lateness }
    })
}

/// An in-memory journal that can be made to fail.
struct MemoryJournal<F> {
    records: Vec<Record<F>>,
    refuse: bool,
}

impl<F: Flow> Journal<F> for MemoryJournal<F> {
    fn append(&mut self, record: Record<F>, _: Input<F>) -> io::Result<()> {
        if self.refuse {
            return Err(io::Error::other("the disk is full"));
        }
        let text = serde_json::to_string(&record)?;
        self.records.push(serde_json::from_str(&text)?);
        Ok(())
    }
}

/// A pending input, with the environment's number for the state entry that requested it.
struct PendingInput<F: Flow> {
    input: Input<F>,
    requested_by: Option<u64>,
}

/// One machine and all of its pending inputs.
struct Environment<F: Flow> {
    link_profile: LinkProfile,
    rng: Rng,
    now: Millis,
    ticket: u64,
    queue: BTreeMap<(Millis, u64), PendingInput<F>>,
    machine: Machine<F>,
    journal: MemoryJournal<F>,
    /// Number of state entries, as counted by the environment.
    state_entries: u64,
    ended: Option<String>,
    operations: Vec<Operation>,
    /// Selects the operations that always fail, regardless of the link profile.
    always_fails: fn(&Operation) -> bool,
    /// Generates the events that the flow receives in every HA loop iteration.
    situation_changed: fn(&mut Rng) -> Vec<F::Event>,
}

impl<F: Flow> Environment<F> {
    fn new(
        link_profile: LinkProfile,
        knowledge: F,
        situation_changed: fn(&mut Rng) -> Vec<F::Event>,
    ) -> Self {
        let (machine, step) = Machine::start(knowledge);
        let mut env = Environment {
            link_profile,
            rng: Rng(link_profile.seed),
            now: 0,
            ticket: 0,
            queue: BTreeMap::new(),
            machine,
            journal: MemoryJournal { records: vec![], refuse: false },
            state_entries: 0,
            ended: None,
            operations: vec![],
            always_fails: |_| false,
            situation_changed,
        };
        let effects = step.persist(&mut env.journal).expect("the in-memory journal does not fail");
        env.apply_effects(effects);
        env
    }

    fn post(&mut self, after: Millis, input: Input<F>, requested_by: Option<u64>) {
        self.ticket += 1;
        self.queue.insert((self.now + after, self.ticket), PendingInput { input, requested_by });
    }

    /// Delivers one input. Returns `false` once the flow has finished.
    fn tick(&mut self) -> Result<bool, TestCaseError> {
        let next_renewal = (self.now / RENEW_MS + 1) * RENEW_MS;
        match self.queue.first_key_value() {
            Some((&(when, _), _)) if when <= next_renewal => {
                let ((when, _), pending) = self.queue.pop_first().expect("the queue is not empty");
                self.now = self.now.max(when);
                self.deliver(pending)?;
            }
            Some(_) | None => {
                self.now = next_renewal;
                for event in (self.situation_changed)(&mut self.rng) {
                    self.deliver(PendingInput { input: Input::Event(event), requested_by: None })?;
                }
            }
        }
        if self.rng.percent(self.link_profile.crashes / 8) {
            self.crash();
        }
        Ok(self.ended.is_none())
    }

    fn deliver(&mut self, pending: PendingInput<F>) -> Result<(), TestCaseError> {
        let before = self.machine.clone();
        let Some(step) = self.machine.handle(pending.input.clone()) else { return Ok(()) };
        if let Some(requested_by) = pending.requested_by {
            let (from, input) = (before.state(), &pending.input);
            prop_assert_eq!(
                requested_by,
                self.state_entries,
                "{} took a transition on an input from another visit: {:?}",
                from,
                input
            );
        }
        self.check_record_sequence(&before, &step)?;
        if self.rng.percent(self.link_profile.crashes / 2) {
            self.journal.refuse = true;
            let refused = step.persist(&mut self.journal);
            self.journal.refuse = false;
            prop_assert!(refused.is_err(), "no effects without a record");
            self.crash();
            return Ok(());
        }
        let effects = step.persist(&mut self.journal).expect("the in-memory journal does not fail");
        if self.rng.percent(self.link_profile.crashes / 2) {
            self.crash();
        } else {
            self.apply_effects(effects);
        }
        Ok(())
    }

    fn check_record_sequence(
        &self,
        before: &Machine<F>,
        step: &Step<F>,
    ) -> Result<(), TestCaseError> {
        let last = self.journal.records.last().expect("a record was written at startup");
        prop_assert_eq!(step.record.seq, last.seq + 1);
        prop_assert!(step.record.visit >= last.visit);
        prop_assert_eq!(step.record.from.as_deref(), Some(before.state().text()));
        prop_assert_eq!(step.record.from.as_deref(), Some(last.to.as_str()));
        prop_assert_eq!(self.machine.state().text(), &step.record.to);
        Ok(())
    }

    /// Simulates a crash and restart. Results for persisted visits are still delivered. Results for
    /// visits that were never persisted are lost, as in reality.
    fn crash(&mut self) {
        if self.ended.is_some() {
            return;
        }
        let record = self.journal.records.last().expect("the first record").clone();
        let kept = record.visit;
        self.queue.retain(|_, pending| visit_of(&pending.input).is_none_or(|visit| visit <= kept));
        let (machine, effects) = Machine::resume(record);
        self.machine = machine;
        self.apply_effects(effects);
    }

    fn apply_effects(&mut self, effects: Vec<Effect<F>>) {
        let enters_state = |effect: &Effect<F>| !matches!(effect, Effect::Cancel);
        self.state_entries += u64::from(effects.iter().any(enters_state));
        for effect in effects {
            let requested_by = Some(self.state_entries);
            match effect {
                Effect::Cancel => {}
                Effect::Begin { visit, operation } => {
                    let late = self.rng.percent(self.link_profile.lateness);
                    let after = self.rng.below(if late { 2_000_000 } else { 20_000 });
                    let unlucky = self.rng.percent(self.link_profile.failures);
                    let failed = unlucky || (self.always_fails)(&operation);
                    let input = if failed {
                        Input::Failed { visit, problem: "the world refused".into() }
                    } else {
                        Input::Done { visit, report: Report::Done }
                    };
                    self.operations.push(*operation);
                    self.post(after, input, requested_by);
                }
                Effect::Wake { visit, delay, after } => {
                    self.post(after, Input::Elapsed { visit, delay }, requested_by);
                }
                Effect::End(state) => self.ended = Some(state.text().to_owned()),
            }
        }
    }

    fn run(&mut self) -> Result<String, TestCaseError> {
        for _ in 0..INPUTS_MAX {
            self.check_not_idle()?;
            if !self.tick()? {
                return Ok(self.ended.clone().unwrap_or_default());
            }
        }
        let (state, waiting) = (self.machine.state(), self.machine.waiting_for());
        Err(TestCaseError::fail(format!(
            "the flow did not finish: in {state}, waiting for {waiting}"
        )))
    }

    /// Checks that a working state has a running operation and that a resting state reports what it
    /// is waiting for.
    fn check_not_idle(&self) -> Result<(), TestCaseError> {
        if self.machine.is_working() {
            let now = Some(self.state_entries);
            let running = self.queue.values().any(|pending| pending.requested_by == now);
            prop_assert!(
                running,
                "{} is a working state, but no operation is running",
                self.machine.state()
            );
        }
        let silent = self.machine.waiting_for().is_empty() && !self.machine.is_ended();
        prop_assert!(!silent, "{} does not report what it is waiting for", self.machine.state());
        Ok(())
    }
}

fn visit_of<F: Flow>(input: &Input<F>) -> Option<u64> {
    match input {
        Input::Start | Input::Event(_) => None,
        Input::Done { visit, .. } | Input::Failed { visit, .. } | Input::Elapsed { visit, .. } => {
            Some(*visit)
        }
    }
}

// ---------------------------------------------------------------------------------------------
// replica_build

fn build(methods: u8, permission: WipePermission) -> ReplicaBuild {
    let method = |at: u8| Method {
        name: if at == 3 { String::from("basebackup") } else { format!("method_{at}") },
        keep_data: at % 3 == 1,
        no_leader: at % 3 == 2,
    };
    let methods = (0..methods).map(method).collect();
    ReplicaBuild::new("n1", permission, methods, ReinitOptions::default())
}

fn replica_build_situation(rng: &mut Rng) -> Vec<replica_build::Event> {
    let source = |member: &str| Source {
        member: member.into(),
        host: "127.0.0.1".into(),
        port: 5432,
        slot: None,
    };
    let leads = rng.below(10) > 1;
    let offer = |member: &str, kind| Offer { source: source(member), kind };
    let mut offers = vec![offer("beta", OfferKind::CloneFrom), offer("gamma", OfferKind::Member)];
    if leads {
        offers.push(offer("alpha", OfferKind::Leader));
    }
    let leader = leads.then(|| String::from("alpha"));
    let upstream = leads.then(|| source("alpha"));
    let methods = vec![];
    vec![replica_build::Event::TopologyChanged { leader, upstream, offers, epoch: 1, methods }]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 512, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn replica_build_terminates(link_profile in link_profile(), methods in 0..5u8) {
        let operator = WipePermission::Operator { what: "reinit".into() };
        let link_profile = LinkProfile { failures: link_profile.failures / 4, ..link_profile };
        let mut env = Environment::new(link_profile, build(methods, operator.clone()), replica_build_situation);
        let end = env.run()?;
        let removed = env.journal.records.iter().any(|r| r.cause == "done clear_data_directory");
        let called_off = end == "cancelled" && !removed; // no leader: existing data is kept
        let ended = ["streaming", "copied", "restored", "left_alone"].contains(&end.as_str());
        prop_assert!(ended || called_off, "ended in {}", end);
        check_permission_used_once(&env, &operator)?;
    }

    /// Every method is tried exactly once per round, and there is always another round.
    #[test]
    fn replica_build_never_gives_up(seed in any::<u64>(), methods in 1..4u8) {
        let link_profile = LinkProfile { seed, failures: 0, crashes: 0, lateness: 0 };
        let mut env =
            Environment::new(link_profile, build(methods, WipePermission::OwnLeftovers), |_| {
                let mut all = Rng(3);
                replica_build_situation(&mut all)
            });
        env.always_fails = |operation| matches!(operation, Operation::CopyCluster { .. });
        for _ in 0..INPUTS_MAX {
            prop_assert!(env.tick()?, "the flow finished in {:?}", env.ended);
            if env.machine.knowledge().attempt == 5 {
                break;
            }
        }
        let failures = env.journal.records.iter();
        let failures = failures.filter(|record| record.cause.starts_with("failed run_method"));
        prop_assert_eq!(failures.count(), usize::from(methods) * 5);
    }

    /// An operator's cancel request takes effect in every state.
    #[test]
    fn replica_build_can_be_canceled(link_profile in link_profile(), inputs in 0..60usize) {
        let permission = WipePermission::OwnLeftovers;
        let mut env = Environment::new(link_profile, build(2, permission), replica_build_situation);
        for _ in 0..inputs {
            if !env.tick()? {
                return Ok(());
            }
        }
        let step = env.machine.handle(Input::Event(replica_build::Event::Cancel));
        prop_assert_eq!(step.map(|step| step.record.to), Some("cancelled".to_owned()));
    }

    /// A run depends only on its seed.
    #[test]
    fn replica_build_is_deterministic(link_profile in link_profile()) {
        let run = || {
            let permission = WipePermission::OwnLeftovers;
            let mut env = Environment::new(link_profile, build(3, permission), replica_build_situation);
            for _ in 0..200 {
                if !env.tick()? {
                    break;
                }
            }
            Ok::<_, TestCaseError>(env.journal.records)
        };
        prop_assert_eq!(run()?, run()?);
    }
}

/// Checks that the operator's permission covers only one clearing of the data directory. Afterwards
/// the flow removes only data that it created.
fn check_permission_used_once(
    env: &Environment<ReplicaBuild>,
    given: &WipePermission,
) -> Result<(), TestCaseError> {
    let cleared = |record: &&Record<ReplicaBuild>| record.cause == "done clear_data_directory";
    if let Some(first) = env.journal.records.iter().find(cleared) {
        for record in env.journal.records.iter().filter(|record| record.seq >= first.seq) {
            prop_assert_ne!(&record.knowledge.permission, given);
        }
    }
    Ok(())
}

/// A chart's tables are indexed by the numbers of its names.
#[test]
fn state_index_matches_position_in_chart() {
    for (position, &(state, name)) in State::ALL.iter().enumerate() {
        assert_eq!((state.index(), state.text()), (position, name));
    }
}

/// The initial state must be safe to enter from any condition, because a later chart may no longer
/// have the recorded state.
#[test]
fn every_record_can_be_resumed_in_some_state() {
    for &(state, name) in State::ALL {
        let (_, step) = Machine::start(build(1, WipePermission::OwnLeftovers));
        let record = Record { to: name.to_owned(), ..step.record };
        let (machine, _) = Machine::resume(record);
        let row = &replica_build::Names::CHART.states[machine.state().index()];
        assert!(row.initial.is_none(), "resumed in the compound state {state}");
        assert!(
            machine.is_ended() || !machine.waiting_for().is_empty(),
            "{state} waits for nothing"
        );
    }
}
