//! Searches for inputs that take each transition outside the four core charts, one flow at a time.
//!
//! The inputs come from the generator of the fuzz target `flow_inputs`, and that target checks the
//! first run that takes a transition. A transition is therefore missed if the generator lacks an
//! input. `unreached.txt` lists the transitions that no input can take.
use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use surus_pure::flow::any::{self, Visitor};
use surus_pure::machine::any::AnyMachine;
use surus_pure::machine::{FollowsSituation, Machine};
use surus_sim::engine::rng::Rng;
use surus_sim::fuzz::bytes::Bytes;
use surus_sim::fuzz::flows;
use surus_sim::runner::coverage::{CoveredStep, coverage};

/// `tests/pure/properties` requires every transition of these charts.
const CORE: [&str; 4] = ["cluster_init", "bootstrap", "replica_build", "standby_leader"];
/// The number of flows of any chart that are started to find the first runs of one chart.
const STARTS: usize = 10_000;
/// The number of rounds after which the search of one chart gives up.
const ROUNDS_MAX: usize = 200;
/// The number of runs that are kept in each class.
const KEPT: usize = 16;
/// More bytes than any input consumes.
const INPUT_BYTES: usize = 512;

struct Search {
    rng: Rng,
    noise: Vec<u8>,
    covered: BTreeSet<CoveredStep>,
}

struct Run<F: FollowsSituation> {
    machine: Machine<F>,
    /// The input of the fuzz target that leads to the machine's state.
    path: Vec<u8>,
    /// The offset of the last step in `path`.
    last: usize,
}

/// A state and one fact of the knowledge. Rare knowledge gets as many inputs as common knowledge.
type Class = (&'static str, String);

fn listed() -> BTreeSet<String> {
    let lines = include_str!("unreached.txt").lines();
    lines.filter(|it| !it.is_empty() && !it.starts_with('#')).map(String::from).collect()
}

/// Generates a value, and returns it with the bytes that it has consumed.
fn generate<T>(source: &[u8], make: impl FnOnce(&mut Bytes) -> T) -> (T, &[u8]) {
    let mut bytes = Bytes::new(source);
    let value = make(&mut bytes);
    (value, &source[..source.len() - bytes.rest().len()])
}

impl Search {
    fn new() -> Search {
        let mut rng = Rng::new(1);
        // A zero selects the ordinary value. The share of zeros varies, because some guards need
        // many ordinary values and others many unusual ones.
        let mut byte = |at: u64| if rng.in_thousand(at / 4096 % 5 * 200) { 0 } else { rng.any() };
        let noise = (0..1 << 21).map(|at| byte(at) as u8).collect();
        Search { rng, noise, covered: BTreeSet::new() }
    }

    fn noise(&mut self) -> Vec<u8> {
        self.noise[self.rng.below(self.noise.len() - INPUT_BYTES)..][..INPUT_BYTES].to_vec()
    }

    fn unreached(&self) -> BTreeSet<String> {
        let all = coverage(&self.covered).steps_missing.into_iter();
        all.filter(|it| !it.split_once(':').is_some_and(|(id, _)| CORE.contains(&id))).collect()
    }

    fn start<F: FollowsSituation>(&mut self) -> Option<Run<F>> {
        let source = self.noise();
        let (((machine, _), _), path) = generate(&source, flows::start);
        let machine = machine.as_any().downcast_ref::<Machine<F>>()?.clone();
        Some(Run { machine, path: path.to_vec(), last: 0 })
    }

    /// Continues a run with one input. Returns `None` if the machine ignores that input or ends.
    fn step<F: FollowsSituation>(&mut self, run: &Run<F>) -> Option<Run<F>> {
        let mut source = self.noise();
        // Some guards hold only if most of the situation is unchanged.
        if self.rng.in_thousand(300) {
            let last = &run.path[run.last..];
            source[..last.len()].copy_from_slice(last);
            source[self.rng.below(last.len())] = self.rng.any() as u8;
        }
        let (input, bytes) = generate(&source, |bytes| flows::next_input(&run.machine, bytes));
        let mut machine = run.machine.clone();
        let record = machine.handle(input?)?.record;
        let path = [&run.path, bytes].concat();
        let has_entered = machine.visit() != run.machine.visit();
        if has_entered && self.covered.insert((F::ID, record.from?, record.to)) {
            flows::inputs(&path);
        }
        (!machine.is_ended()).then_some(Run { machine, path, last: run.path.len() })
    }

    fn keep<F: FollowsSituation>(&mut self, run: Run<F>, runs: &mut BTreeMap<Class, Vec<Run<F>>>) {
        let knowledge = AnyMachine::knowledge(&run.machine);
        let fields = knowledge.as_object().expect("the knowledge is a struct");
        let fact = match fields.iter().nth(self.rng.below(fields.len())) {
            Some((name, Value::Bool(true) | Value::Object(_))) => name.clone(),
            Some((name, value)) if value == 1 || value == 2 => format!("{name} {value}"),
            _ => String::new(),
        };
        let kept = runs.entry((AnyMachine::state(&run.machine), fact)).or_default();
        if kept.len() == KEPT {
            kept.swap_remove(self.rng.below(KEPT));
        }
        kept.push(run);
    }
}

impl Visitor for &mut Search {
    type Output = ();

    fn visit<F: FollowsSituation>(self) {
        let started: Vec<Run<F>> = (0..STARTS).filter_map(|_| self.start()).collect();
        assert!(!started.is_empty(), "the fuzzer never starts the flow {}", F::ID);
        let mut runs = BTreeMap::from([(Class::default(), started)]);
        for _ in 0..ROUNDS_MAX {
            let open = &self.unreached() - &listed();
            let is_open = |state: &str| {
                let prefix = format!("{}: {state}", F::ID);
                open.iter().any(|transition| transition.starts_with(&prefix))
            };
            if !is_open("") {
                return;
            }
            for class in Vec::from_iter(runs.keys().cloned()) {
                for _ in 0..if is_open(class.0) { 300 } else { 15 } {
                    let index = self.rng.below(runs[&class].len());
                    if let Some(run) = self.step(&runs[&class][index]) {
                        self.keep(run, &mut runs);
                    }
                }
            }
        }
    }
}

#[test]
fn only_listed_transitions_are_unreached() {
    let mut search = Search::new();
    for id in any::IDS {
        any::visit(id, &mut search);
    }
    let (unreached, listed) = (search.unreached(), listed());
    assert!(
        unreached == listed,
        "unreached, but not in tests/sim/unreached.txt: {:#?}\nlisted, but reached or removed: {:#?}",
        &unreached - &listed,
        &listed - &unreached
    );
}
