//! Read-only commands: `history`, `dsn`, `version` and `dcs-get`.
use serde_json::Value;

use crate::ctl::Outcome;
use crate::ctl::args::{DcsGet, Dsn, History, RoleChoice, Version};
use crate::ctl::client::{Client, parse};
use crate::ctl::render::table::{self, Column, Row, line};
use crate::ctl::select::{self, Member};
use surus_pure::patroni::PATRONI_VERSION;

const HISTORY: [Column; 5] = [
    Column::right("TL"),
    Column::right("LSN"),
    Column::left("Reason"),
    Column::left("Timestamp"),
    Column::left("New Leader"),
];

/// The `--phases` columns, each with the name of its phase.
const PHASES: [(Column, &str); 6] = [
    (Column::right("Noticed"), "noticed"),
    (Column::right("Lease over"), "lease_over"),
    (Column::right("Positions"), "positions"),
    (Column::right("Granted"), "granted"),
    (Column::right("Promoted"), "promoted"),
    (Column::right("Writable"), "writable"),
];

pub fn history(client: &Client, task: &History) -> Outcome {
    select::cluster(client, task.cluster.as_deref())?;
    let body = client.any("/history").and_then(parse)?;
    let mut rows: Vec<Row> = body.as_array().into_iter().flatten().map(history_row).collect();
    let mut columns = HISTORY.to_vec();
    if task.phases {
        let changes = client.any("/leader-changes").and_then(parse)?;
        columns.extend(PHASES.map(|(column, _)| column));
        rows.iter_mut().for_each(|row| add_phases(row, &changes));
    }
    line(&table::render(task.format, None, &columns, &rows));
    Ok(())
}

/// Adds the phase timings of the leader change that left this row's timeline at its LSN. Phases
/// that were not observed are null.
fn add_phases(row: &mut Row, changes: &Value) {
    let matches_row =
        |change: &&Value| change["timeline"] == row["TL"] && change["lsn"] == row["LSN"];
    let change = changes.as_array().into_iter().flatten().rev().find(matches_row);
    let phases = change.map(|change| change["phases_ms"].clone()).unwrap_or_default();
    for (column, phase) in PHASES {
        row.insert(column.key.to_owned(), phases[phase].clone());
    }
}

fn history_row(row: &Value) -> Row {
    HISTORY.iter().enumerate().map(|(i, column)| (column.key.to_owned(), row[i].clone())).collect()
}

pub fn dsn(client: &Client, task: &Dsn) -> Outcome {
    if task.role.is_some() && task.member.is_some() {
        return Err("--role and --member are mutually exclusive options".into());
    }
    let (_, body) = select::cluster(client, task.cluster.as_deref())?;
    let role = task.role.unwrap_or(RoleChoice::Leader);
    let is_match = |member: &Member| match &task.member {
        Some(name) => member.name == *name,
        None => select::has_role(member, role),
    };
    let found = select::all(&body).into_iter().find(|member| is_match(member));
    let row = found.map(|member| member.row).ok_or("Can not find a suitable member")?;
    match (row["host"].as_str(), row["port"].as_u64()) {
        (Some(host), Some(port)) => line(&format!("host={host} port={port}")),
        _ => return Err("Can not find a suitable member".into()),
    }
    Ok(())
}

pub fn version(client: &Client, task: &Version) -> Outcome {
    line(&format!("patronictl version {PATRONI_VERSION}"));
    let (scope, body) = select::cluster(client, task.cluster.as_deref())?;
    line("");
    for member in select::choose(&scope, &body, &task.members, None)? {
        let name = &member.name;
        line(&match client.get(&member.base, "/patroni").and_then(parse) {
            Err(error) => format!("{name}: failed to get version: {error}"),
            Ok(status) => format!("{name}: {}", versions(&status)),
        });
    }
    Ok(())
}

/// Formats Patroni's version columns, followed by the Surus version.
fn versions(status: &Value) -> String {
    let patroni = status["patroni"]["version"].as_str().unwrap_or("unknown");
    let server = status["server_version"].as_u64();
    let server = server.map(|n| format!(" PostgreSQL {}", release(n))).unwrap_or_default();
    let surus = status["surus"]["version"].as_str();
    let surus = surus.map(|surus| format!(" Surus {surus}")).unwrap_or_default();
    format!("Patroni {patroni}{server}{surus}")
}

/// Formats a server version number, for example `150018` as `15.18` and `90602` as `9.6.2`.
fn release(number: u64) -> String {
    let major = number / 10_000;
    if major >= 10 {
        format!("{major}.{}", number % 10_000)
    } else {
        format!("{major}.{}.{}", number / 100 % 100, number % 100)
    }
}

pub fn dcs_get(client: &Client, task: &DcsGet) -> Outcome {
    let answer = client.any(&format!("/dcs/{}", task.key.trim_matches('/')))?;
    match answer.code {
        200 => line(&answer.body),
        _ => return Err(answer.body.trim().into()),
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// Spec: CL-13.
    #[test]
    fn versions_use_patroni_columns() {
        let status = json!({"patroni": {"version": "4.1.4"}, "surus": {"version": "0.2.0"}, "server_version": 150_018});
        assert_eq!(versions(&status), "Patroni 4.1.4 PostgreSQL 15.18 Surus 0.2.0");
    }

    #[test]
    fn server_version_number_is_formatted_as_release() {
        assert_eq!(release(150_018), "15.18");
        assert_eq!(release(90_602), "9.6.2");
    }

    #[test]
    fn history_rows_are_keyed_by_column() {
        let row = history_row(&json!([1, 67_417_112, "no reason", "then", "pg1"]));
        assert_eq!((&row["TL"], &row["New Leader"]), (&json!(1), &json!("pg1")));
        let old = history_row(&json!([1, 2, "x"]));
        assert_eq!(old["Timestamp"], Value::Null);
    }

    #[test]
    fn phases_are_added_to_row_of_previous_timeline() {
        let changes = json!([{"epoch": 3, "leader": "pg1", "timeline": 1, "lsn": 7, "phases_ms": {"granted": 2050}}]);
        let phases = |timeline: u64| {
            let mut row = history_row(&json!([timeline, 7, "no reason", "then", "pg1"]));
            add_phases(&mut row, &changes);
            (row["Granted"].clone(), row["Noticed"].clone())
        };
        assert_eq!(phases(1), (json!(2050), Value::Null));
        assert_eq!(phases(2), (Value::Null, Value::Null));
    }
}
