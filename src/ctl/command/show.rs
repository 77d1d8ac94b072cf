//! Read-only commands: `history`, `dsn`, `version` and `dcs-get`.
mod dsn;

use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use serde_json::{Value, json};

pub use self::dsn::dsn;
use crate::ctl::Outcome;
use crate::ctl::args::{DcsGet, Format, History, Version};
use crate::ctl::client::{Client, decode, parse};
use crate::ctl::render::table::{self, Column, Row, line};
use crate::ctl::render::units;
use crate::ctl::select;
use surus_pure::api::PATRONI_VERSION;
use surus_pure::api::bodies::status::Status;

const HISTORY: [Column; 5] = [
    Column::right("TL"),
    Column::right("LSN").formatted(units::lsn).optional(4),
    Column::left("Reason").optional(1),
    Column::left("Timestamp").formatted(units::time).optional(7),
    Column::left("New Leader"),
];

/// The `--phases` columns, each with the name of its phase.
const PHASES: [(Column, &str); 6] = [
    (Column::right("Noticed").optional(6), "noticed"),
    (Column::right("Lease over").optional(8), "lease_over"),
    (Column::right("Positions").optional(2), "positions"),
    (Column::right("Granted").optional(3), "granted"),
    (Column::right("Promoted").optional(5), "promoted"),
    (Column::right("Writable"), "writable"),
];

pub fn history(client: &Client, task: &History) -> Outcome {
    select::cluster(client, task.cluster.as_deref())?;
    let body = client.any("/history?cutovers").and_then(parse)?;
    let mut rows: Vec<Row> = body.as_array().into_iter().flatten().map(history_row).collect();
    let mut columns = HISTORY.to_vec();
    // Only the reason tells a cutover from a promotion, so a narrow terminal must show it too.
    if body.as_array().into_iter().flatten().any(|row| row[5].is_string()) {
        columns[2] = Column::left("Reason");
    }
    if task.phases {
        let changes = client.any("/leader-changes").and_then(parse)?;
        columns.extend(PHASES.map(|(column, _)| column.formatted(units::milliseconds)));
        rows = with_phases(rows, changes.as_array().map_or(&[], Vec::as_slice));
    }
    let mut text = table::render(task.format, None, &columns, &rows);
    if task.format == Format::Pretty {
        text += &super::why::guard_actions(client);
    }
    line(&text);
    Ok(())
}

/// Adds the phases of each leader change to the row of its switch point. A change without such a
/// row, for example because the arbiter did not observe the switch point, gets its own row after
/// the previous change, or else before the next one.
fn with_phases(mut rows: Vec<Row>, changes: &[Value]) -> Vec<Row> {
    let row_of = |rows: &[Row], change: &Value| {
        let is_switch = |row: &Row| row["TL"] == change["timeline"] && row["LSN"] == change["lsn"];
        rows.iter().position(is_switch).filter(|_| !change["lsn"].is_null())
    };
    let mut next = changes.iter().find_map(|change| row_of(&rows, change)).unwrap_or(rows.len());
    for change in changes {
        let at = row_of(&rows, change).unwrap_or_else(|| {
            let cells = json!([change["timeline"], change["lsn"], null, null, change["leader"]]);
            rows.insert(next, history_row(&cells));
            next
        });
        for (column, phase) in PHASES {
            rows[at].insert(column.key.to_owned(), change["phases_ms"][phase].clone());
        }
        next = at + 1;
    }
    rows
}

fn history_row(row: &Value) -> Row {
    HISTORY.iter().enumerate().map(|(i, column)| (column.key.to_owned(), row[i].clone())).collect()
}

pub fn version(client: &Client, task: &Version) -> Outcome {
    line(&format!("patronictl version {PATRONI_VERSION}"));
    let (scope, body) = select::cluster(client, task.cluster.as_deref())?;
    line("");
    for member in select::choose(&scope, &body, &task.members, None)? {
        let name = &member.name;
        line(&match client.get(&member.base, "/patroni").and_then(parse).and_then(decode) {
            Err(error) => {
                table::record_failure();
                format!("{name}: failed to get version: {error}")
            }
            Ok(status) => format!("{name}: {}", versions(&status)),
        });
    }
    Ok(())
}

/// Formats Patroni's version columns, followed by the Surus version.
fn versions(status: &Status) -> String {
    let patroni = status.patroni.as_ref().map_or("unknown", |it| &it.version);
    let server = status.server_version.map(u64::from);
    let server = server.map(|n| format!(" PostgreSQL {}", release(n))).unwrap_or_default();
    let surus = status.surus.as_ref().map(|it| &it.version);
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

/// Returns the URL path of a DCS key. It is encoded only where a URL requires that.
fn dcs_path(key: &str) -> String {
    const RESERVED: &AsciiSet =
        &CONTROLS.add(b' ').add(b'"').add(b'#').add(b'%').add(b'<').add(b'>').add(b'?').add(b'`');
    format!("/dcs/{}", utf8_percent_encode(key, RESERVED))
}

pub fn dcs_get(client: &Client, task: &DcsGet) -> Outcome {
    let answer = client.any(&dcs_path(task.key.trim_matches('/')))?;
    match answer.code {
        200 => line(&answer.body),
        _ => return Err(answer.body.trim().into()),
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ctl::testing::typed;

    /// Spec: CL-13.
    #[test]
    fn versions_use_patroni_columns() {
        let status = json!({"patroni": {"version": "4.1.4"}, "surus": {"version": "0.2.0"}, "server_version": 150_018});
        assert_eq!(versions(&typed(&status)), "Patroni 4.1.4 PostgreSQL 15.18 Surus 0.2.0");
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
        let change = json!({"epoch": 3, "leader": "pg1", "timeline": 1, "lsn": 7,
            "phases_ms": {"granted": 2050}});
        let history = [1, 2].map(|timeline| history_row(&json!([timeline, 7, "", "then", "pg1"])));
        let rows = with_phases(history.to_vec(), &[change]);
        assert_eq!((&rows[0]["Granted"], &rows[0]["Noticed"]), (&json!(2050), &Value::Null));
        assert_eq!((rows.len(), rows[1].get("Granted")), (2, None));
    }

    #[test]
    fn change_without_switch_point_gets_own_row() {
        let change = |at: Option<u64>, ms: u64| json!({"leader": "pg1", "timeline": at, "lsn": at, "phases_ms": {"granted": ms}});
        let history = [1, 2].map(|at| history_row(&json!([at, at, "", "then", "pg1"])));
        let changes = [change(None, 1), change(Some(1), 2), change(None, 3), change(Some(2), 4)];
        let rows = with_phases(history.to_vec(), &changes);
        assert_eq!(rows.iter().map(|row| row["Granted"].clone()).collect::<Vec<_>>(), [1, 2, 3, 4]);
    }

    #[test]
    fn lsn_is_a_number_only_for_scripts() {
        let rows = [history_row(&json!([1, 83_886_416, "", "then", "pg1"]))];
        assert!(table::pretty(None, &HISTORY, &rows, Some(80), "").contains("| 0/5000150 |"));
        assert!(table::pretty(None, &HISTORY, &rows, None, "").contains("| 83886416 |"));
    }
}
