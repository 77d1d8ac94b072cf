//! `list` and `topology`: print the members from `/cluster` as a table.
use std::collections::BTreeSet;
use std::thread;

use jiff::ZonedDateTime;
use serde_json::Value;

use crate::ctl::Outcome;
use crate::ctl::args::{Format, List, Topology, Watch};
use crate::ctl::client::{Client, listing};
use crate::ctl::failure_output::for_listing;
use crate::ctl::render::footer::footers;
use crate::ctl::render::row::{Layout, row};
use crate::ctl::render::table::{self, Column, Row, line};
use crate::ctl::render::tree::tree;
use crate::ctl::render::{terminal, units};
use surus_pure::api::bodies::cluster::{Cluster, Row as Member};
use surus_pure::api::bodies::diagnosis::Cause;

const FIRST_OPTIONAL_COLUMN: usize = 10;
/// A column that patronictl does not have. It is shown only while a replica is being built.
const BUILD: &str = "Build";

const COLUMNS: [Column; 15] = [
    Column::left("Cluster"),
    Column::left("Member"),
    Column::left("Host").optional(9),
    Column::left("Role"),
    Column::left("State"),
    Column::right("TL").optional(8),
    Column::right("Receive LSN").optional(1),
    Column::right("Receive Lag")
        .headed("Lag")
        .replaced_by("Receive lag", "receive_lag", units::size)
        .optional(4),
    Column::right("Replay LSN").optional(2),
    Column::right("Replay Lag").headed("Lag").replaced_by("Replay lag", "replay_lag", units::size),
    Column::left("Pending restart"),
    Column::left("Pending restart reason").optional(5),
    Column::left("Scheduled restart").optional(7),
    Column::left("Tags").optional(6),
    Column::left(BUILD).optional(3),
];

pub fn list(client: &Client, task: &List) -> Outcome {
    let layout = Layout { format: task.format, extended: task.extended, tree: false };
    print_repeatedly(
        client,
        &task.clusters,
        task.site.as_deref(),
        layout,
        task.timestamp,
        &task.watch,
    )
}

pub fn topology(client: &Client, task: &Topology) -> Outcome {
    let layout = Layout { tree: true, ..Layout::default() };
    print_repeatedly(client, &task.clusters, None, layout, false, &task.watch)
}

fn print_repeatedly(
    client: &Client,
    clusters: &[String],
    site: Option<&str>,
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
        let shown = print_once(client, clusters, site, layout);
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

fn print_once(client: &Client, clusters: &[String], site: Option<&str>, layout: Layout) -> Outcome {
    let mut body = for_listing(client, listing(client)?);
    if let Some(site) = site.filter(|site| !keep_only_site(&mut body, site)) {
        table::record_failure();
        eprintln!("There is no server in site {site:?}; `surus ctl members` shows the sites");
    }
    let scope = body.scope.clone();
    let own = [scope.clone()];
    let wanted = if clusters.is_empty() { &own[..] } else { clusters };
    for cluster in wanted {
        let known = *cluster == scope;
        if !known {
            // patronictl lists an unknown cluster as empty.
            table::record_failure();
            eprintln!("There is no cluster {cluster:?} here; this cluster is named {scope:?}");
        }
        let empty_cluster = Cluster::default();
        line(&text(cluster, if known { &body } else { &empty_cluster }, layout));
    }
    Ok(())
}

/// Removes the members of other sites from `/cluster`. Returns false if no member is left.
fn keep_only_site(body: &mut Cluster, site: &str) -> bool {
    for members in [&mut body.members, &mut body.surus.silent_members] {
        members.retain(|member| member.site.as_deref() == Some(site));
    }
    body.members.len() + body.surus.silent_members.len() > 0
}

/// Returns the local time in the format used in messages.
pub fn now() -> String {
    ZonedDateTime::now().strftime("%Y-%m-%d %H:%M:%S.%6f").to_string()
}

/// Returns the local time to the second, for `list --timestamp` and the error rows of `query`.
pub fn now_s() -> String {
    ZonedDateTime::now().strftime("%Y-%m-%d %H:%M:%S").to_string()
}

/// Formats the complete listing of one cluster, including the footer.
pub fn text(cluster: &str, body: &Cluster, layout: Layout) -> String {
    text_for_width(cluster, body, layout, terminal::width())
}

fn is_silent(body: &Cluster, member: &Member) -> bool {
    let diagnosis = body.surus.members.get(&member.name).and_then(|it| it.diagnosis.as_ref());
    diagnosis.is_some_and(|it| it.cause == Cause::Silent)
}

fn text_for_width(cluster: &str, body: &Cluster, layout: Layout, width: Option<usize>) -> String {
    let mut members = body.members.clone();
    if layout.format == Format::Pretty {
        // `/cluster` repeats a member's last state until its report expires, as Patroni does.
        for member in members.iter_mut().filter(|member| is_silent(body, member)) {
            member.state = "unknown".into();
        }
        // Only the pretty format includes unreachable members. People want to see which members are
        // missing, but programs count the listed members, as they do with patronictl.
        members.extend(body.surus.silent_members.iter().cloned());
        members.sort_by(|a, b| a.name.cmp(&b.name));
    }
    let ordered =
        if layout.tree { tree(&members) } else { members.iter().map(|it| (it, 0)).collect() };
    let build = |member: &Member| body.surus.members.get(&member.name)?.build.as_ref();
    let rows: Vec<Row> =
        ordered.into_iter().map(|it| row(cluster, it, build(it.0), &members, layout)).collect();
    let mut columns = columns(&rows, layout);
    let mut title = format!(" Cluster: {cluster} ({}) ", identity(body));
    let sites: BTreeSet<Option<&str>> = members.iter().map(|it| it.site.as_deref()).collect();
    if sites.len() > 1 {
        columns.insert(usize::from(layout.format != Format::Pretty), Column::left("Site"));
    } else if let Some(Some(site)) = sites.first() {
        title = format!(" Site: {site},{title}");
    }
    if layout.format != Format::Pretty {
        return table::render(layout.format, Some(&title), &columns, &rows);
    }
    let mut lines = vec![table::pretty(Some(&title), &columns, &rows, width, "list -f yaml")];
    let wrapped = |footer: &String| terminal::wrap(&footer.replace('\n', "\n   "), width);
    lines.extend(footers(body).iter().map(wrapped));
    lines.join("\n")
}

fn identity(body: &Cluster) -> &str {
    match body.surus.initialize.as_deref() {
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
    use crate::ctl::testing::typed;
    use serde_json::json;

    /// Spec: SIT-1.
    #[test]
    fn site_is_a_column_or_part_of_the_title() {
        let mut body = typed(&json!({"members": [{"name": "a", "role": "leader", "site": "dc1"},
            {"name": "b", "role": "replica", "site": "dc2"}]}));
        let shown = |body: &Cluster| text_for_width("c", body, Layout::default(), None);
        assert!(shown(&body).contains("| Site | Member |"), "{}", shown(&body));
        assert!(keep_only_site(&mut body, "dc2"));
        let one = shown(&body);
        assert!(one.contains(" Site: dc2, Cluster: c ") && !one.contains("dc1"), "{one}");
        assert!(!keep_only_site(&mut body, "dc3"));
    }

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

    fn rendered(body: &Cluster, format: Format, tree: bool) -> String {
        text_for_width("batman", body, Layout { format, extended: false, tree }, None)
    }

    #[test]
    fn unknown_lag_is_named_in_the_table() {
        let mut body = body();
        body["members"][1]["replay_lag"] = "unknown".into();
        for width in [None, Some(80)] {
            let table = text_for_width("batman", &typed(&body), Layout::default(), width);
            assert!(table.contains(" unknown |"), "{table}");
        }
    }

    #[test]
    fn silent_leader_is_not_running_except_for_programs() {
        let mut body = body();
        body["surus"]["members"] = json!({"pg0": {"diagnosis": {"cause": "silent",
            "severity": "critical", "description": "", "needs_operator": true, "remedy": ""}}});
        let table = rendered(&typed(&body), Format::Pretty, false);
        assert!(table.contains("| Leader  | unknown "), "{table}");
        assert!(rendered(&typed(&body), Format::Tsv, false).contains("Leader\trunning"));
    }

    #[test]
    fn healthy_table_fits_80_columns_with_units() {
        let wanted = "\
+ Cluster: batman (771) ---+---------+-----------+----+------------+
| Member | Host            | Role    | State     | TL | Replay lag |
+--------+-----------------+---------+-----------+----+------------+
| pg0    | 127.0.0.1:15432 | Leader  | running   |  1 |            |
| pg1    | 127.0.0.1:15433 | Replica | streaming |  1 |        0 B |
| pg2    | 127.0.0.1:15434 | Replica | streaming |  1 |     1.5 MB |
+--------+-----------------+---------+-----------+----+------------+
 Not shown: Receive LSN, Receive lag, Replay LSN (use list -f yaml)";
        let drawn =
            |width| text_for_width("batman", &typed(&body()), Layout::default(), Some(width));
        assert_eq!(drawn(80), wanted);
        let wide = drawn(120);
        assert!(wide.contains("| Receive LSN | Receive lag | Replay LSN | Replay lag |"), "{wide}");
        assert!(wide.ends_with('+'), "{wide}");
    }

    #[test]
    fn machine_formats_ignore_width() {
        for format in [Format::Tsv, Format::Json, Format::Yaml] {
            let layout = Layout { format, ..Layout::default() };
            let narrow = text_for_width("batman", &typed(&body()), layout, Some(40));
            assert_eq!(narrow, rendered(&typed(&body()), format, false));
        }
    }

    #[test]
    fn build_error_is_shown_once_below_table() {
        let problem = format!("{}ENOSPC", "could not write ".repeat(30));
        let mut body = body();
        body["surus"]["members"] = json!({"pg2": {"build": {"method": "basebackup",
            "phase": "backing off", "next_attempt_s": 5, "problem": problem}}});
        body["surus"]["members"]["pg2"]["diagnosis"] = json!({"cause": "copy_fails",
            "severity": "warning", "description": "the copy fails", "error": problem,
            "needs_operator": false, "remedy": ""});
        for width in [None, Some(60), Some(200)] {
            let drawn = text_for_width("batman", &typed(&body), Layout::default(), width);
            let lines: Vec<&str> = drawn.lines().filter(|line| line.contains("ENOSPC")).collect();
            assert!(lines.len() == 1 && lines[0].starts_with(' '), "{drawn}");
            assert!(drawn.lines().all(|line| width.is_none_or(|it| line.len() <= it)), "{drawn}");
        }
        assert!(rendered(&typed(&body), Format::Json, false).contains(&problem));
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
        let drawn = rendered(&typed(&body()), Format::Pretty, false);
        let lines: Vec<_> = drawn.lines().skip(1).collect();
        assert_eq!(lines, wanted.lines().skip(1).collect::<Vec<_>>());
        assert!(drawn.starts_with("+ Cluster: batman (771) -"), "{drawn}");
    }

    #[test]
    fn machine_formats_use_distinct_lag_keys() {
        let json: Value =
            serde_json::from_str(&rendered(&typed(&body()), Format::Json, false)).expect("JSON");
        let leader = json!({"Cluster": "batman", "Member": "pg0", "Host": "127.0.0.1:15432",
            "Role": "Leader", "State": "running", "TL": 1});
        assert_eq!(json[0], leader);
        assert_eq!((&json[2]["Receive Lag"], &json[2]["Replay Lag"]), (&json!(2), &json!(2)));
        let tsv = rendered(&typed(&body()), Format::Tsv, false);
        assert!(
            tsv.starts_with("Cluster\tMember\tHost\tRole\tState\tTL\tReceive LSN\tReceive Lag")
        );
        let yaml = rendered(&typed(&body()), Format::Yaml, false);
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
        let drawn = rendered(&typed(&body), Format::Pretty, false);
        for wanted in [
            "| Pending restart |",
            "| max_connections: 45->100 ",
            "| archive_command: [hidden - too long] ",
            "| 2030-01-01T00:00:00+00:00 if version < 15.99 |",
            "| clonefrom: true |",
        ] {
            assert!(drawn.contains(wanted), "{wanted}\n{drawn}");
        }
        let extended = text_for_width(
            "b",
            &typed(&self::body()),
            Layout { extended: true, ..Layout::default() },
            None,
        );
        assert!(extended.contains("Scheduled restart | Tags"), "{extended}");
    }

    #[test]
    fn empty_cluster_is_shown_as_uninitialized() {
        let drawn = rendered(&typed(&json!({})), Format::Pretty, false);
        assert!(drawn.starts_with("+ Cluster: batman (uninitialized) "), "{drawn}");
        let mut body = body();
        body["surus"]["initialize"] = "".into();
        assert!(self::rendered(&typed(&body), Format::Pretty, false).contains("(initializing)"));
    }

    #[test]
    fn footer_is_printed_below_table() {
        let mut body = body();
        body["scheduled_switchover"] = json!({"at": "2030-01-01T00:00:00+00:00", "from": "pg0"});
        body["surus"]["quorum"] = false.into();
        body["surus"]["quorum_age_s"] = 42.into();
        body["surus"]["members"] = json!({"pg2": {"build": {"method": "basebackup",
            "source": "pg0", "phase": "copying", "bytes_done": 45, "bytes_total": 100}}});
        let drawn = rendered(&typed(&body), Format::Pretty, false);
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
        let drawn = rendered(&typed(&body), Format::Pretty, true);
        let members: Vec<_> =
            drawn.lines().filter_map(|line| line.split('|').nth(1)).map(str::trim_end).collect();
        assert_eq!(members, [" Member", " pg0", " + pg2", "   + pg1"]);
    }

    #[test]
    fn topology_renders_replication_cycle() {
        let mut body = body();
        body["members"][1]["tags"] = json!({"replicatefrom": "pg2"});
        body["members"][2]["tags"] = json!({"replicatefrom": "pg1"});
        let drawn = rendered(&typed(&body), Format::Pretty, true);
        assert!(drawn.contains("pg1") && drawn.contains("pg2"), "{drawn}");
    }
}
