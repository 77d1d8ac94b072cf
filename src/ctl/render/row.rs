//! Converts a member from `/cluster` into a row of the listing.
use serde_json::Value;

use super::progress;
use super::table::{self, Row};
use crate::ctl::args::Format;

#[derive(Clone, Copy, Debug, Default)]
pub struct Layout {
    pub format: Format,
    /// Whether to show optional columns even if they are empty.
    pub extended: bool,
    /// Whether to order and indent members by replication topology.
    pub tree: bool,
}

/// Builds the row of one member. `all` is used to decide whether hosts are shown with their ports.
pub fn row(cluster: &str, member: &Value, all: &[Value], layout: Layout) -> Row {
    let mut row = Row::new();
    let mut put = |key: &str, value: Value| row.insert(key.to_owned(), value);
    let name = member["name"].as_str().unwrap_or_default();
    let indent = member["indent"].as_str().unwrap_or_default();
    put("Cluster", cluster.into());
    put("Site", member["site"].clone());
    put("Member", format!("{indent}{name}").into());
    put("Host", host(member, all).into());
    put("Role", title_case(member["role"].as_str().unwrap_or_default()).into());
    put("State", member["state"].clone());
    put("TL", member["timeline"].clone());
    put("Receive LSN", member["receive_lsn"].clone());
    put("Receive Lag", megabytes(&member["receive_lag"]));
    put("receive_lag", member["receive_lag"].as_u64().into());
    put("replay_lag", member["replay_lag"].as_u64().into());
    put("Replay LSN", member["replay_lsn"].clone());
    put("Replay Lag", megabytes(&member["replay_lag"]));
    if member["pending_restart"] == true {
        put("Pending restart", "*".into());
        put("Pending restart reason", reasons(&member["pending_restart_reason"], layout));
    }
    put("Scheduled restart", scheduled(&member["scheduled_restart"]));
    if member["build"].is_object() {
        // The pretty format shows the reason of a failure in its footer.
        let describe =
            if layout.format == Format::Pretty { progress::summary } else { progress::line };
        put("Build", describe(&member["build"]).into());
    }
    let tags = &member["tags"];
    put(
        "Tags",
        if layout.tree && !tags.is_null() { table::flow(tags).into() } else { tags.clone() },
    );
    row
}

/// Returns the host, with the port if members share the host or any uses a non-default port.
fn host(member: &Value, all: &[Value]) -> String {
    let host = member["host"].as_str().unwrap_or_default();
    let same = all.iter().filter(|other| other["host"] == member["host"]).count();
    let has_custom_port =
        all.iter().any(|other| other["port"].as_u64().is_some_and(|port| port != 5432));
    match member["port"].as_u64() {
        Some(port) if has_custom_port || same > 1 => format!("{host}:{port}"),
        _ => host.to_owned(),
    }
}

/// Converts a role to title case, for example `sync_standby` to `Sync Standby`.
fn title_case(role: &str) -> String {
    let words = role.split('_').map(|word| {
        let (first, rest) = word.split_at(word.len().min(1));
        format!("{}{rest}", first.to_ascii_uppercase())
    });
    words.collect::<Vec<_>>().join(" ")
}

fn megabytes(bytes: &Value) -> Value {
    bytes
        .as_f64()
        .map_or(Value::Null, |bytes| Value::from((bytes / 1_048_576.0).round_ties_even() as u64))
}

fn reasons(reasons: &Value, layout: Layout) -> Value {
    let Some(reasons) = reasons.as_object() else {
        return Value::Null;
    };
    let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let lines = reasons.iter().map(|(name, change)| {
        let full =
            format!("{name}: {}->{}", text(&change["old_value"]), text(&change["new_value"]));
        match layout.format == Format::Pretty && full.chars().count() > 50 {
            true => format!("{name}: [hidden - too long]"),
            false => full,
        }
    });
    lines.collect::<Vec<_>>().join("\n").into()
}

fn scheduled(restart: &Value) -> Value {
    let Some(at) = restart["schedule"].as_str() else {
        return Value::Null;
    };
    match restart["postgres_version"].as_str() {
        Some(version) => format!("{at} if version < {version}").into(),
        None => at.into(),
    }
}
