//! Reads `added.txt`, and generates the code that passes its names to their flows.
//!
//! `src/pure/machine/added.rs` describes how a machine uses that code.
use std::fmt::Write as _;

use surus_statechart::{Chart, Text};

/// The kinds of names that can be added: the enum, the word in `added.txt`, and the handler that
/// the flow must define, as the field of `Handlers`, the method and its other arguments.
const KINDS: [(&str, &str, Option<[&str; 3]>); 5] = [
    ("State", "state", None),
    ("Guard", "guard", Some(["allows", "allows_added", ", input"])),
    ("Action", "action", Some(["apply", "apply_added", ", input"])),
    ("Activity", "activity", Some(["work", "added_work", ""])),
    ("Delay", "delay", Some(["delay", "added_delay", ""])),
];

/// A line of `added.txt`.
pub struct Added<'a> {
    pub chart: &'a str,
    /// The name of the enum, such as `Guard`.
    pub kind: &'static str,
    pub name: &'a str,
    /// The variant of the released enum to which an added state or delay is mapped.
    pub released: Option<&'a str>,
}

pub fn parse(line: &str) -> Result<Added<'_>, String> {
    let kind = |word: &str| KINDS.iter().find(|it| it.1 == word).map(|it| it.0);
    let words: Vec<&str> = line.split_whitespace().collect();
    let added = match words[..] {
        [chart, word @ ("guard" | "action" | "activity"), name] => {
            kind(word).map(|kind| Added { chart, kind, name, released: None })
        }
        [chart, word @ ("state" | "delay"), name, released] => {
            kind(word).map(|kind| Added { chart, kind, name, released: Some(released) })
        }
        _ => None,
    };
    added.ok_or_else(|| format!("`{line}` has neither of the forms at the top of the file"))
}

pub fn find<'a>(added: &[&'a Added<'a>], kind: &str, name: &str) -> Option<&'a Added<'a>> {
    added.iter().copied().find(|it| it.kind == kind && it.name == name)
}

/// Returns the chart's names of this kind in table order.
pub fn names_of(chart: &Chart, kind: &str) -> Vec<Text> {
    match kind {
        "State" => chart.states.iter().map(|row| row.name.clone()).collect(),
        "EventName" => chart.events.to_vec(),
        "Guard" => chart.guards.to_vec(),
        "Action" => chart.actions.to_vec(),
        "Activity" => chart.activities.to_vec(),
        _ => chart.delays.to_vec(),
    }
}

/// Returns a message for each of the chart's lines that does not fit the chart.
pub fn faults(chart: &Chart, added: &[&Added]) -> Vec<String> {
    let mut faults = vec![];
    for Added { kind, name, released, .. } in added {
        let has = |name: &str| names_of(chart, kind).iter().any(|it| it == name);
        if !has(name) {
            faults.push(format!("{}.json has no such name as `{name}`", chart.id));
        }
        if let Some(other) = released.filter(|it| !has(it) || find(added, kind, it).is_some()) {
            faults.push(format!("`{other}` is not a released name in {}.json", chart.id));
        }
    }
    // An elapsed delay arrives under its released name, which must identify it within the state.
    for (state, row) in chart.states.iter().enumerate() {
        let mut seen = vec![];
        for name in chart.delays_of(state).map(|delay| &*chart.delays[delay]) {
            let released = find(added, "Delay", name).and_then(|it| it.released).unwrap_or(name);
            if seen.contains(&released) {
                let (id, state) = (&chart.id, &row.name);
                faults.push(format!("`{released}` stands for two delays of {id}.{state}"));
            }
            seen.push(released);
        }
    }
    faults
}

/// Generates an enum such as `AddedGuard` for each kind that needs a handler, and the macro
/// `added_handlers`, which defines `Flow::added`.
pub fn code(code: &mut String, chart: &Chart, added: &[&Added], pascal: fn(&str) -> String) {
    let mut fields = String::new();
    for (kind, _, handler) in KINDS {
        let Some([field, method, input]) = handler else { continue };
        let (mut variants, mut arms) = (String::new(), String::new());
        for (index, name) in names_of(chart, kind).iter().enumerate() {
            if find(added, kind, name).is_some() {
                let (variant, doc) = (pascal(name), chart.sentence(name).unwrap_or_default());
                let _ = writeln!(variants, "#[doc = {doc:?}]\n{variant},");
                let _ = writeln!(arms, "{index} => Some(Added{kind}::{variant}),");
            }
        }
        if variants.is_empty() {
            continue;
        }
        let _ = write!(
            code,
            "#[derive(Clone, Copy, Debug, PartialEq, Eq)]\n\
             #[allow(clippy::enum_variant_names)]\n\
             pub(crate) enum Added{kind} {{\n{variants}}}\n\n\
             impl Added{kind} {{\npub(crate) fn at(index: usize) -> Option<Self> {{\n\
             match index {{\n{arms}_ => None,\n}}\n}}\n}}\n\n"
        );
        let call = format!("Added{kind}::at(index).map(|name| flow.{method}(name{input}))");
        let _ = writeln!(fields, "{field}: |flow, index{input}| {call},");
    }
    let _ = write!(
        code,
        "macro_rules! added_handlers {{ () => {{\n#[allow(clippy::needless_update)]\n\
         fn added(_: crate::machine::added::Sealed) -> crate::machine::added::Handlers<Self> {{\n\
         crate::machine::added::Handlers::<Self> {{\n\
         {fields}..crate::machine::added::Handlers::NONE }}\n}}\n}} }}\n\n"
    );
}
