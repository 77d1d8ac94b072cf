//! Describes what a restore with a purpose has found in the restored data.
use surus_pure::cluster::cutover::purpose::{Findings, FoundTable};
use surus_pure::quoting::option;

pub(super) fn lines(findings: &Findings) -> Vec<String> {
    match findings {
        Findings::Table(found) => of_table(found),
    }
}

fn of_table(found: &FoundTable) -> Vec<String> {
    let FoundTable { table, database, commit, rows, file, .. } = found;
    let (change, plural) = (found.change.word(), if *rows == 1 { "" } else { "s" });
    let mut lines = vec![
        format!("Table {table} in database {database} has {rows} row{plural}"),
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
