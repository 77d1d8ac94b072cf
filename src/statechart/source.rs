//! Parses and validates the JSON form of a chart. The [crate documentation](crate) describes the
//! format and the checks.
mod check;
mod cycles;
mod edges;
mod form;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;

use super::{Chart, StateRow, Text};
use form::{ChartForm, StateForm};

const NAME_BYTES_MAX: usize = 80;

/// A validation error in a chart.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    /// The state that the error concerns, or `None` for the chart as a whole.
    pub state: Option<String>,
    /// The error and its remedy, without a final period.
    pub problem: String,
}

impl fmt::Display for Fault {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.state {
            Some(state) => write!(out, "{state}: {}", self.problem),
            None => out.write_str(&self.problem),
        }
    }
}

impl Fault {
    fn chart(problem: impl Into<String>) -> Fault {
        Fault { state: None, problem: problem.into() }
    }

    fn state(state: &str, problem: impl Into<String>) -> Fault {
        Fault { state: Some(shortened(state)), problem: problem.into() }
    }
}

/// Truncates a name that is too long to be valid, because many errors may repeat it.
fn shortened(name: &str) -> String {
    name.chars().take(NAME_BYTES_MAX).collect()
}

/// See [`Chart::parse`].
pub(super) fn parse(json: &str) -> Result<Chart, Vec<Fault>> {
    let form: ChartForm =
        serde_json::from_str(json).map_err(|error| vec![Fault::chart(error.to_string())])?;
    let mut reader = Reader::new(&form, fingerprint(json));
    reader.states(&form.states, None);
    reader.chart.initial = reader.initial(None, &form.initial, &form.states).unwrap_or_default();
    reader.edges(&form.states);
    let Reader { chart, mut faults, .. } = reader;
    if faults.is_empty() {
        check::all(&chart, &mut faults);
    }
    if faults.is_empty() { Ok(chart) } else { Err(faults) }
}

/// Computes FNV-1a over the chart, ignoring its layout and `meta`. The hash only distinguishes
/// charts and provides no security.
fn fingerprint(json: &str) -> u64 {
    let mut value: serde_json::Value = serde_json::from_str(json).unwrap_or_default();
    value.as_object_mut().map(|chart| chart.shift_remove("meta"));
    value.to_string().bytes().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    })
}

fn owned((name, sentence): &(String, String)) -> (Text, Text) {
    (Cow::Owned(name.clone()), Cow::Owned(sentence.clone()))
}

/// Converts the parsed JSON to tables and collects the validation errors.
struct Reader {
    chart: Chart,
    faults: Vec<Fault>,
    /// The index of the first state with each name.
    states: BTreeMap<String, usize>,
    /// The index of each other name in the table of its kind.
    words: BTreeMap<(&'static str, String), usize>,
}

impl Reader {
    fn new(form: &ChartForm, fingerprint: u64) -> Reader {
        let chart = Chart {
            id: Cow::Owned(form.id.clone()),
            description: Cow::Owned(form.description.clone().unwrap_or_default()),
            fingerprint,
            initial: 0,
            states: Cow::Owned(vec![]),
            edges: Cow::Owned(vec![]),
            events: Cow::Owned(vec![]),
            guards: Cow::Owned(vec![]),
            actions: Cow::Owned(vec![]),
            activities: Cow::Owned(vec![]),
            delays: Cow::Owned(vec![]),
            vocabulary: form.meta.vocabulary.0.iter().map(owned).collect(),
        };
        let mut reader =
            Reader { chart, faults: vec![], states: BTreeMap::new(), words: BTreeMap::new() };
        reader.check_name(None, "the chart's id", &form.id);
        if form.description.as_deref().is_none_or(|text| text.trim().is_empty()) {
            reader.faults.push(Fault::chart("the chart has no description; describe what it does"));
        }
        if form.states.0.is_empty() {
            reader.faults.push(Fault::chart("the chart has no states"));
        }
        reader
    }

    /// First pass: adds a row for every state, parents before children.
    fn states(&mut self, forms: &form::Ordered<StateForm>, parent: Option<usize>) {
        for (name, form) in &forms.0 {
            let index = self.state(name, form, parent);
            if let Some(children) = &form.states {
                self.states(children, Some(index));
            }
        }
        for (name, form) in &forms.0 {
            self.initial_child(name, form);
        }
    }

    fn state(&mut self, name: &str, form: &StateForm, parent: Option<usize>) -> usize {
        self.check_name(Some(name), "the name", name);
        let index = self.chart.states.len();
        if *self.states.entry(name.to_owned()).or_insert(index) != index {
            self.fault(name, "two states share this name; state names must be unique in a chart");
        }
        if form.description.as_deref().is_none_or(|text| text.trim().is_empty()) {
            self.fault(name, "has no description; describe what happens in this state");
        }
        self.tags(name, form);
        let activity = form.invoke.as_ref().map(|invoke| {
            let state = Some(name);
            self.word(state, "activity", &invoke.src, |chart| &mut chart.activities)
        });
        let row = StateRow {
            name: Cow::Owned(name.to_owned()),
            description: Cow::Owned(form.description.clone().unwrap_or_default()),
            parent,
            initial: None,
            is_final: form.kind.is_some(),
            is_failure: form.tags == ["failure"],
            activity,
        };
        self.chart.states.to_mut().push(row);
        index
    }

    /// Validates a state's tags. The outcome of a flow is part of the chart, so every final state
    /// must be tagged with it.
    fn tags(&mut self, name: &str, form: &StateForm) {
        let tags: Vec<&str> = form.tags.iter().map(String::as_str).collect();
        match (form.kind.is_some(), &tags[..]) {
            (true, ["success"] | ["failure"]) | (false, []) => {}
            (true, _) => self.fault(
                name,
                "is final and needs `tags` with either `success` or `failure`, which determines \
                 the outcome for the parent flow",
            ),
            (false, _) => self.fault(name, "has `tags`, which only a final state may have"),
        }
    }

    fn initial_child(&mut self, name: &str, form: &StateForm) {
        match (&form.initial, &form.states) {
            (None, None) => {}
            (Some(_), None) => self.fault(name, "has `initial` but no `states`"),
            (_, Some(children)) if children.0.is_empty() => {
                self.fault(name, "has an empty `states` object");
            }
            (None, Some(_)) => self.fault(name, "has `states` but no `initial`"),
            (Some(initial), Some(children)) => {
                let initial = self.initial(Some(name), initial, children);
                if let Some(&index) = self.states.get(name) {
                    self.chart.states.to_mut()[index].initial = initial;
                }
            }
        }
    }

    fn initial(
        &mut self,
        state: Option<&str>,
        initial: &str,
        children: &form::Ordered<StateForm>,
    ) -> Option<usize> {
        let child = children.0.iter().any(|(name, _)| name == initial);
        if !child {
            let problem = format!("`initial` does not name a direct child state: `{initial}`");
            self.faults.push(Fault { state: state.map(shortened), problem });
            return None;
        }
        self.states.get(initial).copied()
    }

    /// Returns the index of a name in its table, adding the name if it is new.
    fn word(
        &mut self,
        state: Option<&str>,
        kind: &'static str,
        word: &str,
        table: impl Fn(&mut Chart) -> &mut Cow<'static, [Text]>,
    ) -> usize {
        let new = table(&mut self.chart).len();
        let index = *self.words.entry((kind, word.to_owned())).or_insert(new);
        if index == new {
            self.check_name(state, &format!("the {kind}"), word);
            table(&mut self.chart).to_mut().push(Cow::Owned(word.to_owned()));
        }
        index
    }

    /// Checks that a name is snake_case. Names are converted to Rust identifiers and back, so only
    /// one spelling is allowed.
    fn check_name(&mut self, state: Option<&str>, what: &str, name: &str) {
        let segment = |part: &str| {
            part.starts_with(|first: char| first.is_ascii_lowercase())
                && part.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit())
        };
        if name == "self" || name.len() > NAME_BYTES_MAX || !name.split('_').all(segment) {
            let problem = format!(
                "{what} `{name}` is not snake_case (lower-case words that begin with a letter, \
                 joined by `_`; not `self`)"
            );
            self.faults.push(Fault { state: state.map(shortened), problem });
        }
    }

    fn fault(&mut self, state: &str, problem: impl Into<String>) {
        self.faults.push(Fault::state(state, problem));
    }
}
