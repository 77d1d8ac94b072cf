//! Describes what a restore with a purpose has found in the restored data.
use surus_pure::cluster::cutover::purpose::{Findings, FoundTable};
use surus_pure::cluster::diverged_wal::lost_rows::{INDEX, LostRows};
use surus_pure::quoting::option;

pub(super) fn lines(findings: &Findings) -> Vec<String> {
    match findings {
        Findings::Table(found) => of_table(found),
        Findings::LostRows(found) => of_lost_rows(found),
    }
}

fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

fn of_lost_rows(found: &LostRows) -> Vec<String> {
    let (rows, tables) = (counted(found.rows, "row"), counted(found.table_count as u64, "table"));
    let mut lines = vec![format!("Exported {rows} of {tables} to {}", found.directory)];
    lines.extend(found.tables.iter().map(|it| {
        format!("  {}: {} of {} in {}", it.file, counted(it.rows, "row"), it.table, it.database)
    }));
    if found.tables.len() < found.table_count {
        lines.push(format!("  {INDEX} lists the other tables"));
    }
    lines.extend(found.not_exported.iter().map(|it| format!("Not exported: {it}")));
    lines.extend(found.warnings.iter().map(|it| format!("Warning: {it}")));
    lines
}

fn of_table(found: &FoundTable) -> Vec<String> {
    let FoundTable { table, database, commit, rows, file, .. } = found;
    let (change, rows) = (found.change.word(), counted(*rows, "row"));
    let mut lines = vec![
        format!("Table {table} in database {database} has {rows}"),
        format!("  It was {change} at {} by transaction {}", commit.time, commit.xid),
    ];
    lines.extend(found.dependents.iter().map(|it| format!("  Also lost, and exported: {it}")));
    lines
        .extend(found.not_exported.iter().map(|it| format!("  Also lost, but not exported: {it}")));
    lines.push(format!("To write {file}, run as PostgreSQL's OS user on that host:"));
    lines.extend(found.export.iter().map(|command| format!("  {command}")));
    if !found.later.is_empty() {
        lines.push("Later commits that may have dropped or truncated a table of this name:".into());
    }
    lines.extend(found.later.iter().map(|it| {
        format!(
            "  transaction {}, which a restore with {} examines first",
            it.xid,
            option("--since", &it.time)
        )
    }));
    lines
}
