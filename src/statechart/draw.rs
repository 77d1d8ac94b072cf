//! Renders a chart as SVG, Mermaid and Markdown.
//!
//! `docs/charts` and `statecharts/README.md` contain the output for the built-in charts, and tests
//! keep them up to date.
#[cfg(feature = "svg")]
mod arrows;
#[cfg(feature = "svg")]
mod layout;
#[cfg(feature = "svg")]
mod svg;

use std::collections::BTreeMap;
use std::fmt::Write as _;

use super::index::Indexed;
use super::{Chart, Edge, Text};
#[cfg(feature = "svg")]
pub use svg::svg;

/// The valid state names that Mermaid takes for the start of a statement.
const KEYWORDS: [&str; 9] =
    ["class", "classdef", "click", "default", "href", "note", "scale", "state", "style"];

/// Returns the Mermaid ID of a state. No state name starts with `_`, so the IDs are distinct.
fn id(chart: &Chart, state: usize) -> String {
    let name: &str = &chart.states[state].name;
    format!("{}{name}", if KEYWORDS.contains(&name) { "_" } else { "" })
}

/// Renders the chart as a Mermaid state diagram. Transitions between the same two states share one
/// arrow if they differ only in their trigger.
pub fn mermaid(chart: &Chart) -> String {
    let mut out = String::from("stateDiagram-v2\n");
    level(&Indexed::new(chart), None, 1, &mut out);
    for (state, row) in chart.states.iter().enumerate().filter(|(_, row)| row.is_final) {
        let _ = writeln!(out, "    {} --> [*]", id(chart, state));
        debug_assert!(row.initial.is_none(), "a final state has no children");
    }
    out
}

/// Renders the chart's diagram and vocabulary as one Markdown section.
pub fn section(chart: &Chart) -> String {
    let mut out = format!("## {}\n\n{}\n\n", chart.id, chart.description);
    let _ = write!(out, "```mermaid\n{}```\n\n", mermaid(chart));
    out.push_str("| state | what is going on | work |\n|---|---|---|\n");
    for (state, row) in chart.states.iter().enumerate() {
        let work = row.activity.map_or("", |activity| &chart.activities[activity]);
        let depth = "· ".repeat(chart.ancestry(state).count() - 1);
        let _ = writeln!(out, "| {depth}{} | {} | {work} |", row.name, cell(&row.description));
    }
    out.push('\n');
    words(&mut out, chart, ("event", &chart.events));
    words(&mut out, chart, ("guard", &chart.guards));
    words(&mut out, chart, ("action", &chart.actions));
    words(&mut out, chart, ("work", &chart.activities));
    words(&mut out, chart, ("delay", &chart.delays));
    out.truncate(out.trim_end().len());
    out.push('\n');
    out
}

fn cell(text: &str) -> String {
    text.replace('|', "\\|").replace('\n', " ")
}

fn words(out: &mut String, chart: &Chart, (kind, words): (&str, &[Text])) {
    if words.is_empty() {
        return;
    }
    let _ = write!(out, "| {kind} | meaning |\n|---|---|\n");
    let sentences = chart.sentences();
    for word in words {
        let sentence = sentences.get(&**word).copied().unwrap_or_default();
        let _ = writeln!(out, "| `{word}` | {} |", cell(sentence));
    }
    out.push('\n');
}

/// Writes the states with this parent, each with its children, followed by their transitions.
fn level(chart: &Indexed, parent: Option<usize>, depth: usize, out: &mut String) {
    let indent = "    ".repeat(depth);
    let initial = parent.map_or(Some(chart.initial), |state| chart.states[state].initial);
    if let Some(initial) = initial {
        let _ = writeln!(out, "{indent}[*] --> {}", id(chart, initial));
    }
    let here = || chart.children(parent);
    for state in here().filter(|&state| KEYWORDS.contains(&chart.states[state].name.as_ref())) {
        let name = &chart.states[state].name;
        let _ = writeln!(out, "{indent}state \"{name}\" as {}", id(chart, state));
    }
    for state in here().filter(|&state| chart.states[state].initial.is_some()) {
        let _ = writeln!(out, "{indent}state {} {{", id(chart, state));
        level(chart, Some(state), depth + 1, out);
        let _ = writeln!(out, "{indent}}}");
    }
    for state in here() {
        arrows(chart, state, &indent, out);
    }
}

fn arrows(chart: &Indexed, state: usize, indent: &str, out: &mut String) {
    let (mut arrows, mut shared) = (Vec::new(), BTreeMap::new());
    for edge in chart.edges_of(state) {
        let new = arrows.len();
        let at = if plain(edge) { *shared.entry(edge.target).or_insert(new) } else { new };
        if at == new {
            arrows.push((edge.target, Vec::new()));
        }
        arrows[at].1.push(label(chart, edge));
    }
    for (target, labels) in arrows {
        let label = labels.join(", ");
        let colon = if label.is_empty() { "" } else { " : " };
        let to = id(chart, target.unwrap_or(state));
        let _ = writeln!(out, "{indent}{} --> {to}{colon}{label}", id(chart, state));
    }
}

/// Returns true if the transition has a target but no guard or actions, so that its arrow can be
/// merged.
fn plain(edge: &Edge) -> bool {
    edge.guard.is_none() && edge.actions.is_empty() && edge.target.is_some()
}

fn label(chart: &Chart, edge: &Edge) -> String {
    let mut parts = vec![chart.trigger_text(edge.trigger)];
    parts.extend(edge.guard.map(|guard| format!("[{}]", chart.guards[guard])));
    let actions: Vec<_> = edge.actions.iter().map(|&at| chart.actions[at].as_ref()).collect();
    if !actions.is_empty() {
        parts.push(format!("/ {}", actions.join(", ")));
    }
    if edge.target.is_none() {
        parts.push("(stays)".to_owned());
    }
    parts.retain(|part| !part.is_empty());
    parts.join(" ")
}
