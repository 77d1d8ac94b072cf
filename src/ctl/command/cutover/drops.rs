//! `restore --list-drops`.
use serde_json::{Value, json};
use surus_pure::api::bodies::cluster::Cluster;
use surus_pure::api::bodies::drops::{Drops, ListedCommit, Object};

use super::output::Output;
use crate::ctl::args::Restore;
use crate::ctl::client::{Client, Endpoint, decode};
use crate::ctl::render::table::{self, Column, Row};
use crate::ctl::{Outcome, select, steps};

const COLUMNS: [Column; 6] = [
    Column::left("Time"),
    Column::left("Database"),
    Column::right("Transaction"),
    Column::left("LSN"),
    Column::left("Dropped"),
    Column::left("Truncated"),
];
/// The most relations in one cell.
const SHOWN_MAX: usize = 4;

/// Returns the member that searches the WAL. The leader has the latest WAL and the latest catalog.
pub(super) fn searcher(cluster: &Cluster) -> Option<Endpoint> {
    let running =
        || cluster.members.iter().filter(|it| ["running", "streaming"].contains(&&*it.state));
    let member = running().find(|it| it.is_primary()).or_else(|| running().next())?;
    Some(Endpoint::of_member(&member.name, &member.api_url))
}

pub(super) fn list(client: &Client, task: &Restore, body: &Value) -> Outcome {
    let (_, cluster) = select::cluster(client, task.cluster.as_deref())?;
    let to = match &task.on {
        Some(name) => {
            let member = cluster.surus.members.get(name);
            Endpoint::of_member(
                name,
                &member.ok_or(format!("there is no member named {name}"))?.api_url,
            )
        }
        None => searcher(&cluster).ok_or("no member runs PostgreSQL; see `surus ctl why`")?,
    };
    let response = steps::post(client, to, "/list-drops", body)?;
    if response.code != 200 {
        return Err(response.body.trim().into());
    }
    let drops: Drops = decode(serde_json::from_str(&response.body).unwrap_or_default())?;
    let output = Output(task.format);
    drops.warnings.iter().for_each(|text| output.line(&format!("Warning: {text}")));
    output.document(&json!(drops));
    if !task.format.is_json() {
        table::verbatim_line(&text(&drops));
    }
    Ok(())
}

fn text(drops: &Drops) -> String {
    if drops.commits.is_empty() {
        let until = drops.until.as_deref().unwrap_or("now");
        return format!("No table was dropped or truncated between {} and {until}", drops.since);
    }
    // A wrapped time or name could not be copied into the next command.
    table::unabridged(&COLUMNS, &Vec::from_iter(drops.commits.iter().map(row)))
}

fn row(commit: &ListedCommit) -> Row {
    let cells: [Value; 6] = [
        commit.time.as_str().into(),
        cell(std::slice::from_ref(&commit.database)).into(),
        commit.xid.into(),
        commit.lsn.as_str().into(),
        cell(&commit.dropped).into(),
        cell(&commit.truncated).into(),
    ];
    COLUMNS.iter().map(|column| column.key.to_owned()).zip(cells).collect()
}

fn cell(objects: &[Object]) -> String {
    let name = |it: &Object| it.name.clone().unwrap_or_else(|| format!("OID {}", it.oid));
    let mut names = Vec::from_iter(objects.iter().take(SHOWN_MAX).map(name));
    names
        .extend((objects.len() > SHOWN_MAX).then(|| format!("{} more", objects.len() - SHOWN_MAX)));
    names.join("\n")
}
