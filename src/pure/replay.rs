//! Replays recorded transitions with the current code.
//!
//! A record contains a machine's state and knowledge, and the next record contains the following
//! input and the new state. One pair of records is therefore enough to get the decision of the
//! current charts and flows, and its reason, without a clock, a disk or another machine. Dumps, the
//! journal of a stopped node and simulated runs all use the same record format.
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::config::redact::HIDDEN;
use super::flow::any;
use super::machine::{Flow, FollowsSituation, Input, Machine, Record};
use super::stored;

pub mod history;
mod packed;

/// The result of replaying a recorded transition with the current code.
#[derive(Clone, Debug, PartialEq)]
pub struct Replay {
    /// How the replay compares with the record.
    pub outcome: Outcome,
    /// The guards that were evaluated, in order, with their results.
    pub guards: Vec<(&'static str, bool)>,
    /// Whether the chart has changed since the transition was recorded.
    pub other_chart: bool,
}

/// How a replayed transition compares with the recorded one.
#[derive(Clone, Debug, PartialEq)]
pub enum Outcome {
    /// The replay leads to the same state and knowledge.
    Same,
    /// The record is its machine's first, and its knowledge came with the input.
    Began,
    /// The transition cannot be replayed, for the given reason.
    Unknown(String),
    /// The replay leads to a different state or different knowledge.
    Otherwise(String),
}

/// Replays the transition from `before` to `after`, which are records of the same machine. `before`
/// is not needed for a machine's first record.
pub fn replay_transition(flow: &str, before: Option<&Value>, after: &Value) -> Replay {
    any::visit(flow, ReplayVisitor { before, after })
        .unwrap_or_else(|| unknown(format!("flow `{flow}` does not exist")))
}

struct ReplayVisitor<'a> {
    before: Option<&'a Value>,
    after: &'a Value,
}

impl any::Visitor for ReplayVisitor<'_> {
    type Output = Replay;
    fn visit<F: FollowsSituation>(self) -> Replay {
        replay_as::<F>(self.before, self.after).unwrap_or_else(|unknown| unknown)
    }
}

fn unknown(why: String) -> Replay {
    Replay { outcome: Outcome::Unknown(why), guards: vec![], other_chart: false }
}

fn read<T: DeserializeOwned>(what: &str, value: &Value) -> Result<T, Replay> {
    T::deserialize(value)
        .map_err(|error| unknown(format!("{what} was written by an incompatible version: {error}")))
}

fn replay_as<F: Flow>(before: Option<&Value>, after: &Value) -> Result<Replay, Replay> {
    if before.into_iter().chain([after]).any(|record| record.get("knowledge").is_none()) {
        return Err(unknown("the file omits the data of this or the preceding record".into()));
    }
    let recorded: Record<F> = read("the record", after)?;
    if recorded.from.is_none() {
        return Ok(Replay { outcome: Outcome::Began, guards: vec![], other_chart: false });
    }
    let input = stored::journal::input_of(after);
    let input = input.ok_or_else(|| unknown("the record was written without its input".into()))?;
    let input: Input<F> = read("the input", &input)?;
    let before = before.ok_or_else(|| unknown("the preceding record is not available".into()))?;
    let before: Record<F> = read("the preceding record", before)?;
    if before.seq + 1 != recorded.seq || recorded.from.as_ref() != Some(&before.to) {
        return Err(unknown(format!("the preceding record {} is missing", recorded.seq - 1)));
    }
    let other_chart = before.chart != recorded.chart;
    let (mut machine, _) = Machine::resume(before);
    let input = input.with_visit(machine.visit());
    let guards = machine.explain(&input);
    let step = machine.handle(input);
    let other_chart =
        other_chart || step.as_ref().is_some_and(|s| s.record.chart != recorded.chart);
    let replayed = step.as_ref().map(|step| &step.record);
    let outcome = match compare(&recorded, replayed) {
        Outcome::Otherwise(_)
            if other_chart && replayed.is_some_and(|it| only_knows_more(it, &recorded, after)) =>
        {
            Outcome::Same
        }
        // A flow shortens and combines messages, so their hidden parts can differ.
        Outcome::Otherwise(_)
            if replayed.is_some_and(|it| it.to == recorded.to)
                && after["input"].to_string().contains(HIDDEN) =>
        {
            Outcome::Unknown("the state is the same, but the dump hides part of the input".into())
        }
        outcome => outcome,
    };
    Ok(Replay { outcome, guards, other_chart })
}

/// Returns true if the records differ only in knowledge that the `stored` record does not have,
/// because an earlier release wrote it.
fn only_knows_more<F: Flow>(replayed: &Record<F>, recorded: &Record<F>, stored: &Value) -> bool {
    let [now, then] = [replayed, recorded].map(|it| serde_json::json!(it.knowledge));
    let mut keys = stored["knowledge"].as_object().into_iter().flat_map(|it| it.keys());
    replayed.to == recorded.to && keys.all(|key| now[key] == then[key])
}

fn compare<F: Flow>(recorded: &Record<F>, replayed: Option<&Record<F>>) -> Outcome {
    let Some(replayed) = replayed else {
        let from = recorded.from.as_deref().unwrap_or_default();
        return Outcome::Otherwise(format!("the flow would stay in {from} and write no record"));
    };
    if replayed.to != recorded.to {
        return Outcome::Otherwise(format!("the flow would go to {}", replayed.to));
    }
    if replayed.knowledge != recorded.knowledge {
        return Outcome::Otherwise(String::from(
            "the flow would go to the same state with different knowledge",
        ));
    }
    Outcome::Same
}
