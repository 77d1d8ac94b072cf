//! Summarizes the output of `surus dump --all` on one screen.
use serde::Deserialize;
use serde_json::Value;

use super::recent::Severity;
use super::timeline::{DECISION, Entry, LOSS};
use crate::api::bodies::diagnosis::Diagnosis;
use crate::api::snapshot::valid_sql_facts;
use crate::cluster::facts::Facts;

/// The number of members with a line of their own.
const MEMBERS_MAX: usize = 7;
/// The length of a line. The rest of the dump has the complete texts.
const LINE_CHARS_MAX: usize = 160;

/// Returns the summary as a paragraph. `entries` is the timeline of `file`.
pub(super) fn text(file: &Value, entries: &[Entry]) -> String {
    let rank = |dump: &&Value| {
        let (verdict, cluster) = (&dump["verdict"], &dump["cluster"]);
        let is_current = (is_running(dump), verdict["quorum"] == true, verdict["here"] == true);
        (cluster["epoch"].as_u64(), is_current, cluster["applied"].as_u64())
    };
    let Some(best) = super::dumps_in(file).iter().max_by_key(rank) else { return String::new() };
    let [scope, wall, node] = ["scope", "wall", "node"].map(|key| string(&best[key]));
    let mut lines = vec![format!("According to {node}: {}", string(&best["verdict"]["sentence"]))];
    lines.extend(members(file, best));
    lines.extend(history(entries));
    let lines: String = lines.iter().map(|line| format!("  {}\n", clipped(line))).collect();
    format!("Summary of {scope} at {}\n{lines}\n", to_second(wall))
}

fn string(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn is_running(dump: &Value) -> bool {
    dump["verdict"]["running"] != false
}

fn to_second(at: &str) -> String {
    let time = at.parse::<jiff::Timestamp>();
    time.map_or("an unknown time".into(), |it| it.strftime("%F %T UTC").to_string())
}

fn clipped(line: &str) -> String {
    let mut chars = line.chars().map(|c| if c.is_control() { ' ' } else { c });
    let start: String = chars.by_ref().take(LINE_CHARS_MAX).collect();
    if chars.next().is_some() { start + "…" } else { start }
}

/// Returns one line for each member. If there are too many, those with a problem are preferred.
fn members(file: &Value, best: &Value) -> Vec<String> {
    let members = best["cluster"]["members"].as_object().into_iter().flatten();
    let mut lines = Vec::from_iter(members.map(|(id, member)| {
        let name = string(&member["name"]);
        let own = super::dumps_in(file).iter().find(|dump| dump["node"] == name);
        let source = own.filter(|dump| is_running(dump)).unwrap_or(best);
        let state = match own {
            None => Err("no dump"),
            Some(dump) if !is_running(dump) => Err("its daemon did not respond"),
            Some(_) if member["witness"] == true => Ok("witness".into()),
            Some(dump) => server(&dump["facts"][id]["facts"]).ok_or("no report"),
        };
        let found = Diagnosis::deserialize(&source["diagnoses"][name][0]).ok();
        let is_well = state.is_ok() && found.is_none();
        let found = found.map(|it| format!("; {}", it.text())).unwrap_or_default();
        (is_well, format!("{name}: {}{found}", state.unwrap_or_else(String::from)))
    }));
    lines.sort();
    let omitted = lines.split_off(MEMBERS_MAX.min(lines.len())).len();
    let mut lines = Vec::from_iter(lines.into_iter().map(|(_, line)| line));
    lines.sort();
    lines.extend((omitted > 0).then(|| format!("Other members: {omitted}")));
    lines
}

/// Describes the PostgreSQL server in a member's report.
fn server(facts: &Value) -> Option<String> {
    let facts = Facts::deserialize(facts).ok()?;
    let (role, state) = (facts.role.text(), facts.state.text());
    let Some(sql) = valid_sql_facts(&facts) else { return Some(format!("{role}, {state}")) };
    let (state, position) = match sql.in_recovery {
        true => {
            let state = sql.replication_state.as_deref().unwrap_or("not streaming");
            (state, format!("replayed {}", sql.replay_lsn))
        }
        false => (state, format!("at {}", sql.position())),
    };
    Some(format!("{role}, {state}, {position} on timeline {}", sql.timeline))
}

/// Returns the last decision, loss and error, and the extent of the timeline.
fn history(entries: &[Entry]) -> Vec<String> {
    let last = |label: &str, matches: &dyn Fn(&Entry) -> bool| {
        let entry = entries.iter().rfind(|entry| matches(entry))?;
        let members = Some(entry.members.join(",")).filter(|names| !names.is_empty());
        let members = members.map(|names| format!(" on {names}")).unwrap_or_default();
        Some([
            format!("{label}, at {}{members}:", to_second(&entry.at)),
            format!("  {}", entry.text),
        ])
    };
    let is_error = |entry: &Entry| entry.severity == Some(Severity::Error) && entry.source != LOSS;
    let lines = [
        last("Last decision", &|entry| entry.source == DECISION),
        last("Last loss", &|entry| entry.source == LOSS && entry.severity.is_some()),
        last("Last error", &is_error),
    ];
    let count = |severity| entries.iter().filter(|it| it.severity == Some(severity)).count();
    let extent = entries.first().map(|first| {
        format!(
            "Entries since {}: {} (errors: {}, warnings: {})",
            to_second(&first.at),
            entries.len(),
            count(Severity::Error),
            count(Severity::Warning)
        )
    });
    lines.into_iter().flatten().flatten().chain(extent).collect()
}
