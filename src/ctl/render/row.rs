//! Converts a member from `/cluster` into a row of the listing.
use serde_json::{Map, Value, json};

use super::progress;
use super::table::{self, Row};
use crate::ctl::args::Format;
use surus_pure::api::bodies::cluster::{Lag, Row as Member};
use surus_pure::api::snapshot::SUSPENDED;
use surus_pure::cluster::facts::BuildProgress;

#[derive(Clone, Copy, Debug, Default)]
pub struct Layout {
    pub format: Format,
    /// Whether to show optional columns even if they are empty.
    pub extended: bool,
    /// Whether to order and indent members by replication topology.
    pub tree: bool,
}

/// Builds the row of one member at `depth` in the tree. `all` is used to decide whether hosts are
/// shown with their ports.
pub fn row(
    cluster: &str,
    (member, depth): (&Member, usize),
    build: Option<&BuildProgress>,
    all: &[Member],
    layout: Layout,
) -> Row {
    let mut row = Row::new();
    let mut put = |key: &str, value: Value| row.insert(key.to_owned(), value);
    let indent = depth.checked_sub(1).map(|above| format!("{}+ ", "  ".repeat(above)));
    // In the formats for programs, a lag is a number or absent.
    let shown = |lag: &Option<Lag>, unit: fn(u64) -> u64| match lag {
        Some(Lag::Unknown(_)) if layout.format == Format::Pretty => Value::from("unknown"),
        _ => Lag::bytes(lag).map(unit).into(),
    };
    put("Cluster", cluster.into());
    put("Site", json!(member.site));
    put("Member", (indent.unwrap_or_default() + &member.name).into());
    put("Host", host(member, all).into());
    // `/cluster` names only a confirmed leader, so it lists a suspended primary as a replica.
    let is_primary = member.state == SUSPENDED && !member.is_leader();
    put("Role", title_case(if is_primary { "primary" } else { &member.role }).into());
    put("State", json!(member.state));
    put("TL", json!(member.timeline));
    put("Receive LSN", json!(member.receive_lsn));
    put("Receive Lag", shown(&member.receive_lag, megabytes));
    put("receive_lag", shown(&member.receive_lag, |bytes| bytes));
    put("replay_lag", shown(&member.replay_lag, |bytes| bytes));
    put("Replay LSN", json!(member.replay_lsn));
    put("Replay Lag", shown(&member.replay_lag, megabytes));
    if member.pending_restart {
        put("Pending restart", "*".into());
        put("Pending restart reason", reasons(&member.pending_restart_reason, layout));
    }
    put("Scheduled restart", member.scheduled_restart.as_ref().map_or(Value::Null, scheduled));
    if let Some(build) = build {
        // The pretty format shows the reason of a failure in its footer.
        let describe =
            if layout.format == Format::Pretty { progress::summary } else { progress::line };
        put("Build", describe(build).into());
    }
    let tags = &member.tags;
    put(
        "Tags",
        if layout.tree && !tags.is_null() { table::flow(tags).into() } else { tags.clone() },
    );
    row
}

/// Returns the host, with the port if members share the host or any uses a non-default port.
fn host(member: &Member, all: &[Member]) -> String {
    let host = member.host.as_deref().unwrap_or_default();
    let same = all.iter().filter(|other| other.host == member.host).count();
    let has_custom_port = all.iter().any(|other| other.port.is_some_and(|port| port != 5432));
    match member.port {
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

fn megabytes(bytes: u64) -> u64 {
    (bytes as f64 / 1_048_576.0).round_ties_even() as u64
}

fn reasons(reasons: &Map<String, Value>, layout: Layout) -> Value {
    if reasons.is_empty() {
        return Value::Null;
    }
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
