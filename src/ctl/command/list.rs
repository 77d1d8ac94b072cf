//! `list` and `topology`: print the members from `/cluster` as a table.
use std::thread;

use jiff::Zoned;
use serde_json::{Map, Value};

use crate::ctl::Outcome;
use crate::ctl::args::{Format, List, Topology, Watch};
use crate::ctl::client::Client;
use crate::ctl::render::footer::footers;
use crate::ctl::render::row::{Layout, row};
use crate::ctl::render::table::{self, Column, Row, line};
use crate::ctl::render::tree::tree;

const FIRST_OPTIONAL_COLUMN: usize = 10;
/// A column that patronictl does not have. It is shown only while a replica is being built.
const BUILD: &str = "Build";

const COLUMNS: [Column; 15] = [
    Column::left("Cluster"),
    Column::left("Member"),
    Column::left("Host"),
    Column::left("Role"),
    Column::left("State"),
    Column::right("TL"),
    Column::right("Receive LSN"),
    Column::right("Receive Lag").headed("Lag"),
    Column::right("Replay LSN"),
    Column::right("Replay Lag").headed("Lag"),
    Column::left("Pending restart"),
    Column::left("Pending restart reason"),
    Column::left("Scheduled restart"),
    Column::left("Tags"),
    Column::left(BUILD),
];

pub fn list(client: &Client, task: &List) -> Outcome {
    let layout = Layout { format: task.format, extended: task.extended, tree: false };
    print_repeatedly(client, &task.clusters, layout, task.timestamp, &task.watch)
}

pub fn topology(client: &Client, task: &Topology) -> Outcome {
    let layout = Layout { tree: true, ..Layout::default() };
    print_repeatedly(client, &task.clusters, layout, false, &task.watch)
}

fn print_repeatedly(
    client: &Client,
    clusters: &[String],
    layout: Layout,
    timestamp: bool,
    watch: &Watch,
) -> Outcome {
    let every = watch.every();
    if every.is_some() {
        table::clear();
    }
    loop {
        if timestamp {
            line(&now_s());
        }
        let shown = print_once(client, clusters, layout);
        let Some(interval) = every else {
            return shown;
        };
        if let Err(crate::ctl::Stop::Error(text)) = shown {
            line(&format!("Error: {text}"));
        }
        thread::sleep(interval);
        table::clear();
    }
}

fn print_once(client: &Client, clusters: &[String], layout: Layout) -> Outcome {
    let body = client.cluster()?;
    let scope = client.scope(&body);
    let own = [scope.clone()];
    let wanted = if clusters.is_empty() { &own[..] } else { clusters };
    for cluster in wanted {
        let known = *cluster == scope;
        let empty_cluster = Value::Object(Map::new());
        line(&text(cluster, if known { &body } else { &empty_cluster }, layout));
    }
    Ok(())
}

/// Returns the local time in the format used in messages.
pub fn now() -> String {
    Zoned::now().strftime("%Y-%m-%d %H:%M:%S.%6f").to_string()
}

/// Returns the local time to the second, for `list --timestamp` and the error rows of `query`.
pub fn now_s() -> String {
    Zoned::now().strftime("%Y-%m-%d %H:%M:%S").to_string()
}

/// Formats the complete listing of one cluster, including the footer.
pub fn text(cluster: &str, body: &Value, layout: Layout) -> String {
    let mut members = body["members"].as_array().cloned().unwrap_or_default();
    if layout.format == Format::Pretty {
        // Only the pretty format includes unreachable members. People want to see which members are
        // missing, but programs count the listed members, as they do with patronictl.
        members.extend(body["surus"]["silent_members"].as_array().into_iter().flatten().cloned());
        members.sort_by(|a, b| a["name"].as_str().cmp(&b["name"].as_str()));
    }
    for member in &mut members {
        let name = member["name"].as_str().unwrap_or_default();
        let build = body["surus"]["members"][name]["build"].clone();
        member["build"] = build;
    }
    let members = if layout.tree { tree(members) } else { members };
    let rows: Vec<Row> =
        members.iter().map(|member| row(cluster, member, &members, layout)).collect();
    let columns = columns(&rows, layout);
    let title = format!(" Cluster: {cluster} ({}) ", identity(body));
    let mut text = table::render(layout.format, Some(&title), &columns, &rows);
    if layout.format == Format::Pretty {
        for footer in footers(body) {
            text.push('\n');
            text.push_str(&footer);
        }
    }
    text
}

fn identity(body: &Value) -> &str {
    match body["surus"]["initialize"].as_str() {
        None => "uninitialized",
        Some("") => "initializing",
        Some(system_identifier) => system_identifier,
    }
}

fn columns(rows: &[Row], layout: Layout) -> Vec<Column<'static>> {
    let filled =
        |key: &str| rows.iter().any(|row| row.get(key).is_some_and(|value| *value != Value::Null));
    let skip = usize::from(layout.format == Format::Pretty);
    let shown = COLUMNS.iter().enumerate().skip(skip);
    shown
        .filter(|(index, column)| {
            *index < FIRST_OPTIONAL_COLUMN
                || (layout.extended && column.key != BUILD)
                || filled(column.key)
        })
        .map(|(_, column)| *column)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn body() -> Value {
        let replica = |name: &str, port: u16, behind: u64| {
            json!({"name": name, "role": "replica", "state": "streaming", "host": "127.0.0.1",
                "port": port, "timeline": 1, "receive_lag": behind, "receive_lsn": "0/4000060",
                "replay_lag": behind, "replay_lsn": "0/4000060", "lag": behind})
        };
        json!({"members": [
            {"name": "pg0", "role": "leader", "state": "running", "host": "127.0.0.1",
                "port": 15432, "timeline": 1},
            replica("pg1", 15433, 0), replica("pg2", 15434, 1_600_000)],
            "scope": "batman", "surus": {"initialize": "771", "quorum": true, "node": "pg0"}})
    }

    fn rendered(body: &Value, format: Format, tree: bool) -> String {
        text("batman", body, Layout { format, extended: false, tree })
    }

    #[test]
    fn table_matches_patronictl() {
        let wanted = "\
+ Cluster: batman (771) ----+-----------+----+-------------+-----+------------+-----+
| Member | Host            | Role    | State     | TL | Receive LSN | Lag | Replay LSN | Lag |
+--------+-----------------+---------+-----------+----+-------------+-----+------------+-----+
| pg0    | 127.0.0.1:15432 | Leader  | running   |  1 |             |     |            |     |
| pg1    | 127.0.0.1:15433 | Replica | streaming |  1 |   0/4000060 |   0 |  0/4000060 |   0 |
| pg2    | 127.0.0.1:15434 | Replica | streaming |  1 |   0/4000060 |   2 |  0/4000060 |   2 |
+--------+-----------------+---------+-----------+----+-------------+-----+------------+-----+";
        let drawn = rendered(&body(), Format::Pretty, false);
        let lines: Vec<_> = drawn.lines().skip(1).collect();
        assert_eq!(lines, wanted.lines().skip(1).collect::<Vec<_>>());
        assert!(drawn.starts_with("+ Cluster: batman (771) -"), "{drawn}");
    }

    #[test]
    fn machine_formats_use_distinct_lag_keys() {
        let json: Value =
            serde_json::from_str(&rendered(&body(), Format::Json, false)).expect("JSON");
        let leader = json!({"Cluster": "batman", "Member": "pg0", "Host": "127.0.0.1:15432",
            "Role": "Leader", "State": "running", "TL": 1});
        assert_eq!(json[0], leader);
        assert_eq!((&json[2]["Receive Lag"], &json[2]["Replay Lag"]), (&json!(2), &json!(2)));
        let tsv = rendered(&body(), Format::Tsv, false);
        assert!(
            tsv.starts_with("Cluster\tMember\tHost\tRole\tState\tTL\tReceive LSN\tReceive Lag")
        );
        let yaml = rendered(&body(), Format::Yaml, false);
        assert!(yaml.contains("- Cluster: batman\n  Member: pg0\n"), "{yaml}");
    }

    #[test]
    fn optional_columns_appear_when_they_have_values() {
        let mut body = body();
        let long = "x".repeat(60);
        body["members"][1]["pending_restart"] = true.into();
        body["members"][1]["pending_restart_reason"] = json!({
            "max_connections": {"old_value": "45", "new_value": "100"},
            "archive_command": {"old_value": "", "new_value": long}});
        body["members"][0]["scheduled_restart"] =
            json!({"schedule": "2030-01-01T00:00:00+00:00", "postgres_version": "15.99"});
        body["members"][0]["tags"] = json!({"clonefrom": true});
        let drawn = rendered(&body, Format::Pretty, false);
        for wanted in [
            "| Pending restart |",
            "| max_connections: 45->100 ",
            "| archive_command: [hidden - too long] ",
            "| 2030-01-01T00:00:00+00:00 if version < 15.99 |",
            "| clonefrom: true |",
        ] {
            assert!(drawn.contains(wanted), "{wanted}\n{drawn}");
        }
        let extended = text("b", &self::body(), Layout { extended: true, ..Layout::default() });
        assert!(extended.contains("Scheduled restart | Tags"), "{extended}");
    }

    #[test]
    fn empty_cluster_is_shown_as_uninitialized() {
        let drawn = rendered(&json!({}), Format::Pretty, false);
        assert!(drawn.starts_with("+ Cluster: batman (uninitialized) "), "{drawn}");
        let mut body = body();
        body["surus"]["initialize"] = "".into();
        assert!(self::rendered(&body, Format::Pretty, false).contains("(initializing)"));
    }

    #[test]
    fn footer_is_printed_below_table() {
        let mut body = body();
        body["scheduled_switchover"] = json!({"at": "2030-01-01T00:00:00+00:00", "from": "pg0"});
        body["surus"]["quorum"] = false.into();
        body["surus"]["quorum_age_s"] = 42.into();
        body["surus"]["members"] = json!({"pg2": {"build": {"method": "basebackup",
            "source": "pg0", "phase": "copying", "bytes_done": 45, "bytes_total": 100}}});
        let drawn = rendered(&body, Format::Pretty, false);
        let below: Vec<_> = drawn.lines().skip_while(|line| line.starts_with(['+', '|'])).collect();
        assert_eq!(
            below,
            [
                " Switchover scheduled at: 2030-01-01T00:00:00+00:00",
                "                    from: pg0",
                " No quorum: showing the state known to member pg0 42 s ago",
                " Building pg2: basebackup from pg0, copying, 45 %",
            ]
        );
    }

    #[test]
    fn topology_nests_replicas_under_upstream() {
        let mut body = body();
        body["members"][1]["tags"] = json!({"replicatefrom": "pg2"});
        let drawn = rendered(&body, Format::Pretty, true);
        let members: Vec<_> =
            drawn.lines().filter_map(|line| line.split('|').nth(1)).map(str::trim_end).collect();
        assert_eq!(members, [" Member", " pg0", " + pg2", "   + pg1"]);
    }

    #[test]
    fn topology_renders_replication_cycle() {
        let mut body = body();
        body["members"][1]["tags"] = json!({"replicatefrom": "pg2"});
        body["members"][2]["tags"] = json!({"replicatefrom": "pg1"});
        let drawn = rendered(&body, Format::Pretty, true);
        assert!(drawn.contains("pg1") && drawn.contains("pg2"), "{drawn}");
    }
}
