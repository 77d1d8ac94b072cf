//! Formats the dump as text: a summary, the distinct errors, each node's state, and the timeline.
//!
//! The formatter reads the JSON rather than the Rust values, so that a saved dump is still
//! formatted the same way years later.
use std::fmt::Write;

use serde::Deserialize;
use serde_json::Value;

use super::timeline::Timeline;
use crate::api::bodies::diagnosis::Diagnosis;
use crate::config::redact::HIDDEN;

/// A list that would make a line longer than this gets one line for each item.
const LINE_CHARS_MAX: usize = 100;

/// Returns a dump, or the output of `surus dump --all`, as text. Messages are not wrapped.
pub fn text(dump: &Value) -> String {
    let mut timeline = Timeline::default();
    let problem = timeline.add(dump).err().map(|problem| problem.to_string());
    let entries = timeline.entries();
    let summary = dump.get("dumps").map(|_| super::summary::text(dump, &entries));
    let mut out = summary.unwrap_or_default() + &super::problems::text(&entries);
    for dump in super::dumps_in(dump) {
        state(&mut out, dump);
        out.push('\n');
    }
    out.push_str("Timeline\n");
    entries.iter().for_each(|entry| write_line(&mut out, format_args!("  {entry}")));
    for gap in problem.into_iter().chain(timeline.gaps()) {
        write_line(&mut out, format_args!("  incomplete: {gap}"));
    }
    out
}

fn state(out: &mut String, dump: &Value) {
    verdict(out, dump);
    members(out, dump);
    machines(out, dump);
    raft(out, dump);
    lease(out, dump);
    let mut postgresql = dump["postgresql"].clone();
    if let Some(id) = postgresql.get_mut("raft_id") {
        *id = raft_id(id).into();
    }
    section(out, "PostgreSQL", &postgresql);
    section(out, "Callbacks", &dump["callbacks"]);
    section(out, "Configuration", &dump["config"]);
}

/// Appends a line. Writing to a `String` cannot fail, so callers are spared the result.
fn write_line(out: &mut String, line: std::fmt::Arguments) {
    let _ = writeln!(out, "{line}");
}

/// Formats a Raft ID as `surus ctl members` does. The ID 0 means that the member is unknown.
fn raft_id(id: &Value) -> String {
    id.as_u64().filter(|id| *id > 0).map_or("-".to_owned(), |id| format!("{id:016x}"))
}

fn raft_ids(ids: &Value) -> String {
    format_value(&list(ids).iter().map(raft_id).collect())
}

/// Returns the number of recoveries from a lost majority. After a recovery, the cluster ID has the
/// form `ORIGINAL+EPOCH.MEMBER`.
fn cluster_epoch(cluster_id: &Value) -> &str {
    match cluster_id.as_str().filter(|id| !id.is_empty()) {
        None => "-",
        Some(id) => id.split(['+', '.']).nth(1).unwrap_or("0"),
    }
}

/// Formats a value on one line, without quotes. Null and an empty string are shown as a dash.
fn format_value(value: &Value) -> String {
    match value {
        Value::Null => "-".to_owned(),
        Value::String(text) if text.is_empty() => "-".to_owned(),
        Value::String(text) => text.clone(),
        Value::Array(items) => {
            format!("[{}]", items.iter().map(format_value).collect::<Vec<_>>().join(", "))
        }
        Value::Object(object) => {
            let pairs = object.iter().map(|(key, value)| format!("{key}: {}", format_value(value)));
            format!("{{{}}}", pairs.collect::<Vec<_>>().join(", "))
        }
        other => other.to_string(),
    }
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map(Vec::as_slice).unwrap_or_default()
}

/// Formats a time relative to the time of the dump, in the past or the future.
fn relative(dump: &Value, at: &Value) -> String {
    let (Some(now), Some(at)) = (dump["now_ms"].as_u64(), at.as_u64()) else {
        return "-".to_owned();
    };
    let seconds = |ms: u64| format!("{}.{} s", ms / 1000, ms % 1000 / 100);
    match at <= now {
        true => format!("{} ago", seconds(now - at)),
        false => format!("in {}", seconds(at - now)),
    }
}

fn verdict(out: &mut String, dump: &Value) {
    let verdict = &dump["verdict"];
    write_line(out, format_args!("{}", format_value(&verdict["sentence"])));
    for wait in list(&verdict["waiting_for"]) {
        write_line(out, format_args!("  waiting for {}", format_value(wait)));
    }
    write_line(
        out,
        format_args!(
            "node {} of {}, surus {}, at {}",
            format_value(&dump["node"]),
            format_value(&dump["scope"]),
            format_value(&dump["version"]),
            format_value(&dump["wall"])
        ),
    );
    write_line(out, format_args!("now: {}", format_value(&dump["sentence"])));
    if !dump["busy"].is_null() {
        write_line(out, format_args!("busy: {}", format_value(&dump["busy"])));
    }
}

fn members(out: &mut String, dump: &Value) {
    write_line(out, format_args!("\nMembers"));
    for (id, member) in dump["cluster"]["members"].as_object().into_iter().flatten() {
        let heard = &dump["facts"][id];
        let facts = &heard["facts"];
        let sql = &facts["sql"];
        write_line(
            out,
            format_args!(
                "  {} ({}): {}, {}, node {}, timeline {}, last seen {}",
                format_value(&member["name"]),
                raft_id(&id.parse::<u64>().ok().into()),
                format_value(&facts["role"]),
                format_value(&facts["state"]),
                format_value(&facts["node_state"]),
                format_value(&sql["timeline"]),
                relative(dump, &heard["heard_at"])
            ),
        );
        if !facts["build"].is_null() {
            compact_entry(out, "build:", &facts["build"], 2);
        }
        let diagnoses = &dump["diagnoses"][member["name"].as_str().unwrap_or_default()];
        for found in Vec::<Diagnosis>::deserialize(diagnoses).unwrap_or_default() {
            out.push_str(&diagnosis(&found));
        }
    }
}

/// Formats a diagnosis as indented lines below the line of its member.
pub fn diagnosis(found: &Diagnosis) -> String {
    let mut out = format!("    {}\n", found.text());
    for line in &found.last_lines {
        write_line(&mut out, format_args!("      output: {line}"));
    }
    write_line(&mut out, format_args!("      to do: {}", found.remedy));
    out
}

fn machines(out: &mut String, dump: &Value) {
    write_line(out, format_args!("\nMachines"));
    for machine in list(&dump["machines"]).iter().filter(|machine| machine["ended"] != true) {
        write_line(
            out,
            format_args!(
                "  {}: {} since {} ({})",
                format_value(&machine["flow"]),
                format_value(&machine["state"]),
                relative(dump, &machine["since"]),
                format_value(&machine["since_wall"])
            ),
        );
        let until = match &machine["until"] {
            Value::Null => String::new(),
            until => format!(", until {}", relative(dump, until)),
        };
        write_line(
            out,
            format_args!("    waiting for {}{until}", format_value(&machine["waiting_for"])),
        );
        compact_entry(out, "knowledge:", &machine["knowledge"], 2);
    }
}

fn raft(out: &mut String, dump: &Value) {
    let raft = &dump["raft"];
    write_line(
        out,
        format_args!(
            "\nRaft: {}, cluster epoch {}, term {}, arbiter {}, commit {}, applied {}, log {}..{}",
            format_value(&raft["role"]),
            cluster_epoch(&raft["cluster_id"]),
            format_value(&raft["term"]),
            raft_id(&raft["leader"]),
            format_value(&raft["commit"]),
            format_value(&raft["applied"]),
            format_value(&raft["first_index"]),
            format_value(&raft["last_index"])
        ),
    );
    let (voters, learners) = (raft_ids(&raft["voters"]), raft_ids(&raft["learners"]));
    write_line(out, format_args!("  voters {voters}, learners {learners}"));
    write_line(
        out,
        format_args!(
            "  quorum seen {}, slowest write {} us of {}",
            relative(dump, &raft["quorum_at"]),
            format_value(&raft["fsync_max_us"]),
            format_value(&raft["fsync_count"])
        ),
    );
    write_line(out, format_args!("  {}", format_value(&dump["votes"]["sentence"])));
    for peer in list(&raft["peers"]) {
        let connected = if peer["connected"] == true { "connected" } else { "not connected" };
        write_line(
            out,
            format_args!(
                "  peer {} ({}) at {}: {connected}, match index {}, last seen {}",
                format_value(&peer["name"]),
                raft_id(&peer["id"]),
                format_value(&peer["addr"]),
                format_value(&peer["matched"]),
                relative(dump, &peer["last_heard"])
            ),
        );
    }
}

fn lease(out: &mut String, dump: &Value) {
    let (lease, guard) = (&dump["lease"], &dump["guard"]);
    let held = if lease["held"] == true { "held here" } else { "not held here" };
    write_line(
        out,
        format_args!(
            "\nLease: {held}, lease epoch {}, deadline {}, earliest next grant {}",
            format_value(&lease["epoch"]),
            relative(dump, &lease["deadline"]),
            relative(dump, &lease["not_before"])
        ),
    );
    let armed = if guard["armed"] == true { "armed" } else { "not armed" };
    write_line(
        out,
        format_args!(
            "Guard: {armed}, pid {}, lease epoch {}, deadline {}, stopped PostgreSQL {} times",
            format_value(&guard["pid"]),
            format_value(&guard["epoch"]),
            relative(dump, &guard["deadline"]),
            format_value(&guard["fenced_count"])
        ),
    );
}

fn section(out: &mut String, title: &str, value: &Value) {
    write_line(out, format_args!("\n{title}"));
    indented(out, value, 1);
}

/// Writes one key or list item per line, indented by two spaces per level.
fn indented(out: &mut String, value: &Value, depth: usize) {
    match value {
        Value::Object(object) => {
            // This setting is no secret, but the JSON redacts it because of its name.
            let is_shown =
                |(key, value): &(&String, &Value)| *key != "server_tokens" || *value != HIDDEN;
            for (key, value) in object.iter().filter(is_shown) {
                match value.as_object().is_some_and(|inner| !inner.is_empty()) {
                    true => nested_entry(out, &format!("{key}:"), value, depth),
                    false => compact_entry(out, &format!("{key}:"), value, depth),
                }
            }
        }
        Value::Array(items) => items.iter().for_each(|item| compact_entry(out, "-", item, depth)),
        other => write_line(out, format_args!("{}{}", "  ".repeat(depth), format_value(other))),
    }
}

/// Writes a value on the line of its label, unless it is a list or map that does not fit.
fn compact_entry(out: &mut String, label: &str, value: &Value, depth: usize) {
    let line = format!("{}{label} {}", "  ".repeat(depth), format_value(value));
    match (value.is_array() || value.is_object()) && line.chars().count() > LINE_CHARS_MAX {
        true => nested_entry(out, label, value, depth),
        false => write_line(out, format_args!("{line}")),
    }
}

fn nested_entry(out: &mut String, label: &str, value: &Value, depth: usize) {
    write_line(out, format_args!("{}{label}", "  ".repeat(depth)));
    indented(out, value, depth + 1);
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::consensus::recovery::quorum_loss::recovered_id;

    #[test]
    fn long_values_are_spread_over_lines() {
        let slots = vec![json!({"name": "pg2", "restart_lsn": 83_886_296}); 20];
        let shown = text(&json!({"machines": [{"knowledge": {"slots": slots}}],
            "cluster": {"members": {"1": {}}}, "facts": {"1": {"facts": {"build": {"a": slots}}}},
            "postgresql": {"slots": slots}, "config": {"restapi": {"server_tokens": HIDDEN}}}));
        assert!(shown.lines().all(|line| line.len() <= LINE_CHARS_MAX), "{shown}");
        assert_eq!(shown.matches("- {name: pg2, restart_lsn: 83886296}").count(), 60);
        assert!(!shown.contains(HIDDEN), "{shown}");
    }

    #[test]
    fn raft_ids_are_hexadecimal_and_epochs_are_named() {
        let raft = json!({"cluster_id": recovered_id("ab", 3, 255), "leader": 255, "voters": [255],
            "learners": [255], "peers": [{"id": 255}]});
        let shown = text(&json!({"raft": raft, "cluster": {"members": {"255": {}}},
            "lease": {"epoch": 4}, "postgresql": {"raft_id": 255}}));
        assert_eq!(shown.matches("00000000000000ff").count(), 6, "{shown}");
        assert!(shown.contains("cluster epoch 3") && shown.contains("lease epoch 4"), "{shown}");
    }
}
