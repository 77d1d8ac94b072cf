//! Fuzzes the chart parser. Any text yields errors, or a chart that can be rendered and executed.
use super::bytes::Bytes;
use surus_pure::chart::step::{self, Interpreter};
use surus_pure::chart::{Chart, Trigger, draw};

const STEPS_MAX: usize = 40;

/// An interpreter that evaluates each guard to the next pseudorandom bit.
struct RandomInterpreter(u64);

impl Interpreter for RandomInterpreter {
    fn allows(&mut self, _guard: usize) -> bool {
        self.0 = self.0.rotate_left(1);
        self.0 & 1 == 1
    }

    fn apply(&mut self, _action: usize) {}
}

/// Parses the bytes as a chart and executes it, using the same bytes as the source of randomness.
pub fn source(bytes: &[u8]) {
    let text = super::text(bytes);
    let Ok(chart) = Chart::parse(&text) else { return };
    drop(draw::section(&chart));
    let rng = bytes.iter().fold(0u64, |rng, byte| rng.rotate_left(7) ^ u64::from(*byte));
    walk(&chart, rng, &mut Bytes::new(bytes));
}

fn walk(chart: &Chart, rng: u64, choices: &mut Bytes) {
    let mut interpreter = RandomInterpreter(rng);
    let mut state = step::enter(chart, &mut interpreter).state;
    for _ in 0..STEPS_MAX {
        assert!(chart.states[state].initial.is_none(), "a step ends in a leaf state");
        let delays: Vec<usize> = chart.delays_of(state).collect();
        let trigger = match choices.below(4) {
            0 => Trigger::Done,
            1 => Trigger::Error,
            2 if !delays.is_empty() => Trigger::After(choices.one_of(&delays)),
            _ if !chart.events.is_empty() => Trigger::Event(choices.below(chart.events.len())),
            _ => Trigger::Done,
        };
        if let Some(walk) = step::step(chart, state, trigger, &mut interpreter) {
            state = walk.state;
        }
    }
}
