//! Formats the dump as text: the verdict, state machines, Raft, lease, guard and PostgreSQL.
//!
//! The formatter reads the JSON rather than the Rust values, so that a saved dump is still
//! formatted the same way years later.
use std::fmt::Write;

use serde_json::Value;

/// Returns the dump as text. Lines are not wrapped.
pub fn text(dump: &Value) -> String {
    let mut out = String::new();
    verdict(&mut out, dump);
    members(&mut out, dump);
    machines(&mut out, dump);
    raft(&mut out, dump);
    lease(&mut out, dump);
    decisions(&mut out, dump);
    section(&mut out, "PostgreSQL", &dump["postgresql"]);
    section(&mut out, "Callbacks", &dump["callbacks"]);
    section(&mut out, "Configuration", &dump["config"]);
    out
}

/// Appends a line. Writing to a `String` cannot fail, so callers are spared the result.
fn write_line(out: &mut String, line: std::fmt::Arguments) {
    let _ = writeln!(out, "{line}");
}

/// Formats a string as is, null or an empty string as a dash, and any other value as JSON.
fn format_value(value: &Value) -> String {
    match value {
        Value::Null => "-".to_owned(),
        Value::String(text) if text.is_empty() => "-".to_owned(),
        Value::String(text) => text.clone(),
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
                "  {} ({id}): {}, {}, node {}, timeline {}, last seen {}",
                format_value(&member["name"]),
                format_value(&facts["role"]),
                format_value(&facts["state"]),
                format_value(&facts["node_state"]),
                format_value(&sql["timeline"]),
                relative(dump, &heard["heard_at"])
            ),
        );
        if !facts["build"].is_null() {
            write_line(out, format_args!("    build: {}", facts["build"]));
        }
    }
}

fn machines(out: &mut String, dump: &Value) {
    write_line(out, format_args!("\nMachines"));
    for machine in list(&dump["machines"]) {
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
        write_line(out, format_args!("    knowledge {}", machine["knowledge"]));
        for step in list(&machine["transitions"]) {
            write_line(
                out,
                format_args!(
                    "    {} {} {} -> {}: {}",
                    format_value(&step["seq"]),
                    format_value(&step["at_wall"]),
                    format_value(&step["from"]),
                    format_value(&step["to"]),
                    format_value(&step["cause"])
                ),
            );
        }
    }
}

fn raft(out: &mut String, dump: &Value) {
    let raft = &dump["raft"];
    write_line(
        out,
        format_args!(
            "\nRaft: {}, term {}, arbiter {}, commit {}, applied {}, log {}..{}",
            format_value(&raft["role"]),
            format_value(&raft["term"]),
            format_value(&raft["leader"]),
            format_value(&raft["commit"]),
            format_value(&raft["applied"]),
            format_value(&raft["first_index"]),
            format_value(&raft["last_index"])
        ),
    );
    write_line(
        out,
        format_args!(
            "  voters {}, learners {}, quorum seen {}, slowest write {} us of {}",
            raft["voters"],
            raft["learners"],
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
                format_value(&peer["id"]),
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
            "\nLease: {held}, epoch {}, deadline {}, earliest next grant {}",
            format_value(&lease["epoch"]),
            relative(dump, &lease["deadline"]),
            relative(dump, &lease["not_before"])
        ),
    );
    let armed = if guard["armed"] == true { "armed" } else { "not armed" };
    write_line(
        out,
        format_args!(
            "Guard: {armed}, pid {}, epoch {}, deadline {}, stopped PostgreSQL {} times",
            format_value(&guard["pid"]),
            format_value(&guard["epoch"]),
            relative(dump, &guard["deadline"]),
            format_value(&guard["fenced_count"])
        ),
    );
}

fn decisions(out: &mut String, dump: &Value) {
    write_line(out, format_args!("\nDecisions"));
    for decision in list(&dump["cluster"]["decisions"]) {
        write_line(
            out,
            format_args!(
                "  {} epoch {}: {} ({})",
                format_value(&decision["at"]),
                format_value(&decision["epoch"]),
                format_value(&decision["winner"]),
                format_value(&decision["reason"])
            ),
        );
        for verdict in list(&decision["verdicts"]) {
            write_line(
                out,
                format_args!(
                    "    {} {}: {} {}",
                    format_value(&verdict["member"]),
                    format_value(&verdict["outcome"]),
                    format_value(&verdict["rule"]),
                    format_value(&verdict["inputs"])
                ),
            );
        }
    }
}

fn section(out: &mut String, title: &str, value: &Value) {
    write_line(out, format_args!("\n{title}"));
    indented(out, value, 1);
}

/// Writes one key and value per line, indented by two spaces per level. Lists stay on one line.
fn indented(out: &mut String, value: &Value, depth: usize) {
    let margin = "  ".repeat(depth);
    match value {
        Value::Object(object) => {
            for (key, value) in object {
                match value {
                    Value::Object(inner) if !inner.is_empty() => {
                        write_line(out, format_args!("{margin}{key}:"));
                        indented(out, value, depth + 1);
                    }
                    other => {
                        write_line(out, format_args!("{margin}{key}: {}", format_value(other)))
                    }
                }
            }
        }
        other => write_line(out, format_args!("{margin}{}", format_value(other))),
    }
}
