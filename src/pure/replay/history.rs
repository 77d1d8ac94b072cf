//! Reads and writes files of recorded transitions: one or more dumps, or a simulated run's history.
use std::collections::BTreeSet;

use serde_json::{Map, Value};

use super::packed::{Packed, pack, unpack};
use super::{Replay, replay_transition};
use crate::problem::{Problem, ResultExt, problem};

/// The schema version of [`History::file`].
pub const SCHEMA: u64 = 1;

/// One transition of one machine of one node.
#[derive(Clone, Debug, PartialEq)]
pub struct Transition {
    pub node: String,
    pub flow: String,
    /// Time of the transition as stored in the file: wall-clock time or simulated milliseconds.
    pub at: String,
    /// The journal record, including its input if that was stored. In a [`History`], the input
    /// and the knowledge are packed.
    pub record: Value,
}

impl Transition {
    /// Returns a field of the record as text, or an empty string if it is absent.
    pub fn text(&self, field: &str) -> &str {
        self.record.get(field).and_then(Value::as_str).unwrap_or_default()
    }

    fn seq(&self) -> Option<u64> {
        self.record.get("seq").and_then(Value::as_u64)
    }

    /// Returns what identifies the transition in every dump of its node.
    fn identity(&self) -> (String, String, Option<u64>, String) {
        let at = Some(self.text("at_wall")).filter(|at| !at.is_empty()).unwrap_or(&self.at);
        (self.node.clone(), self.flow.clone(), self.seq(), at.to_owned())
    }

    fn same_machine(&self, other: &Transition) -> bool {
        (&self.node, &self.flow) == (&other.node, &other.flow)
    }

    /// Returns true for the same transition with the same cause, regardless of the knowledge.
    pub fn is_like(&self, other: &Transition) -> bool {
        let summary = |t: &Transition| {
            [t.text("from").to_owned(), t.text("to").to_owned(), t.text("cause").to_owned()]
        };
        self.same_machine(other) && summary(self) == summary(other)
    }
}

/// The arbiter's decision about the next leader, as stored in the Raft log.
pub type Decision = Value;

/// The transitions and decisions of a file.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// The transitions in chronological order.
    pub transitions: Vec<Transition>,
    /// The arbiter's decisions in chronological order.
    pub decisions: Vec<Decision>,
}

impl History {
    /// Parses the text of a file.
    ///
    /// # Errors
    /// Returns an error with the line and column of invalid JSON, or with the name of a missing
    /// field.
    pub fn parse(text: &str) -> Result<History, Problem> {
        let mut history = History::default();
        history.add_file(&parse_json(text)?)?;
        if history.transitions.is_empty() {
            return Err("the file contains no transitions".into());
        }
        Ok(history)
    }

    /// Adds the transitions and decisions of a file that the history does not have yet.
    pub(crate) fn add_file(&mut self, file: &Value) -> Result<(), Problem> {
        let (known, earlier) = (self.transitions.iter(), self.transitions.len());
        let known: BTreeSet<_> = known.map(Transition::identity).collect();
        if file.get("surus_history").is_some() {
            self.read_run(file)?;
        } else if let Some(dumps) = file.get("dumps").and_then(Value::as_array) {
            dumps.iter().try_for_each(|dump| self.read_dump(dump))?;
        } else {
            self.read_dump(file)?;
        }
        let added = self.transitions.split_off(earlier);
        self.transitions.extend(added.into_iter().filter(|it| !known.contains(&it.identity())));
        // A node's transitions are listed machine by machine, so restore the chronological order.
        self.transitions.sort_by(|a, b| order(&a.at).cmp(&order(&b.at)));
        self.decisions.sort_by(|a, b| a["at"].as_str().cmp(&b["at"].as_str()));
        self.decisions.dedup();
        Ok(())
    }

    fn read_run(&mut self, value: &Value) -> Result<(), Problem> {
        let schema = value["surus_history"].as_u64();
        if schema != Some(SCHEMA) {
            return Err(problem!(
                "unsupported surus_history version {schema:?}; this version of surus reads \
                 {SCHEMA}"
            ));
        }
        let rows = value["transitions"].as_array().ok_or("`transitions` is not a list")?;
        for (at, row) in rows.iter().enumerate() {
            let text = |key: &str| {
                let text = row.get(key).and_then(Value::as_str).map(str::to_owned);
                text.ok_or_else(|| format!("transitions[{at}] has no `{key}`"))
            };
            let (node, flow, when) = (text("node")?, text("flow")?, text("at")?);
            self.add(node, flow, when, &row["record"])
                .context(format_args!("transitions[{at}]"))?;
        }
        Ok(())
    }

    fn read_dump(&mut self, dump: &Value) -> Result<(), Problem> {
        let node = dump["node"]
            .as_str()
            .ok_or("the file is neither a dump nor a history: `node` is missing")?;
        let machines = dump["machines"].as_array().ok_or("`machines` is not a list")?;
        for machine in machines {
            let flow = machine["flow"].as_str().ok_or("a machine has no `flow`")?;
            for row in machine["transitions"].as_array().into_iter().flatten() {
                // A running daemon nests the record inside the row. In a stopped daemon's journal,
                // the row is the record.
                let record = row.get("record").filter(|r| !r.is_null()).unwrap_or(row);
                let at = row.get("at_wall").or(row.get("wall")).and_then(Value::as_str);
                let at = at.unwrap_or_default().to_owned();
                self.add(node.into(), flow.into(), at, record)
                    .context(format_args!("machine {flow} of {node}"))?;
            }
        }
        let decisions = dump["cluster"]["decisions"].as_array();
        self.decisions.extend(decisions.into_iter().flatten().cloned());
        Ok(())
    }

    fn add(
        &mut self,
        node: String,
        flow: String,
        at: String,
        record: &Value,
    ) -> Result<(), Problem> {
        if record.get("to").is_none_or(|to| !to.is_string()) {
            return Err("a record has no `to`".into());
        }
        let mut record = record.clone();
        record.as_object_mut().into_iter().for_each(pack);
        self.transitions.push(Transition { node, flow, at, record });
        Ok(())
    }

    /// Replays the transition at the given index with the current code.
    pub fn replay(&self, index: usize) -> Replay {
        let after = &self.transitions[index];
        // A machine's first record has no predecessor, for which the search would read all others.
        let earlier = &self.transitions[..if after.text("from").is_empty() { 0 } else { index }];
        let before = earlier.iter().rfind(|t| t.same_machine(after) && t.seq() < after.seq());
        let before = before.map(|before| unpack(&before.record));
        replay_transition(&after.flow, before.as_deref(), &unpack(&after.record))
    }

    /// Returns the first index at which two histories differ, or `None` if they are the same.
    pub fn first_difference(&self, other: &History) -> Option<usize> {
        let pairs = self.transitions.iter().zip(&other.transitions);
        let differ = pairs.enumerate().find(|(_, (one, two))| !one.is_like(two)).map(|(at, _)| at);
        let shorter = self.transitions.len().min(other.transitions.len());
        let longer = self.transitions.len().max(other.transitions.len());
        differ.or((shorter < longer).then_some(shorter))
    }

    /// Returns the history file of a run. The fields of `about` are stored next to the transitions.
    pub fn file(about: Map<String, Value>, transitions: &[Transition]) -> Value {
        let row = |t: &Transition| serde_json::json!({"at": t.at, "node": t.node, "flow": t.flow, "record": t.record});
        let mut file = Map::new();
        file.insert("surus_history".into(), SCHEMA.into());
        file.extend(about);
        file.insert("transitions".into(), transitions.iter().map(row).collect());
        file.into()
    }
}

/// Parses the text of a file, and packs its records.
///
/// # Errors
/// Returns an error with the line and column of invalid JSON.
pub fn parse_json(text: &str) -> Result<Value, Problem> {
    serde_json::from_str(text).map(|Packed(file)| file).map_err(|error| {
        let (line, column) = (error.line(), error.column());
        problem!("line {line}, column {column}: invalid or truncated JSON: {error}")
    })
}

/// Returns a sort key that orders simulated milliseconds numerically and wall-clock times as text.
fn order(at: &str) -> (u64, &str) {
    at.parse().map_or((0, at), |ms| (ms, ""))
}
