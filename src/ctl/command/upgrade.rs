//! `upgrade`: shows the members' versions and the cluster's feature level (CON-22).
use serde_json::{Value, json};

use crate::ctl::Outcome;
use crate::ctl::args::{Format, Upgrade, UpgradeTask};
use crate::ctl::client::{Client, parse};
use crate::ctl::render::table::{self, Column, Row, line};

const COLUMNS: [Column; 2] = [Column::left("Member"), Column::left("Version")];

pub fn upgrade(client: &Client, args: &Upgrade) -> Outcome {
    match &args.task {
        None | Some(UpgradeTask::Status) => status(client),
        Some(UpgradeTask::Finalize) => finalize(client),
        Some(UpgradeTask::Postgresql(task)) => super::cutover::upgrade(client, task),
    }
}

fn status(client: &Client) -> Outcome {
    let body = client.any("/members").and_then(parse)?;
    let level = body["upgrade"]["feature_level"].as_str().unwrap_or_default();
    let rows: Vec<Row> = body["members"].as_array().into_iter().flatten().map(row).collect();
    line(&table::render(Format::Pretty, None, &COLUMNS, &rows));
    let description = body["upgrade"]["sentence"].as_str().unwrap_or_default();
    table::wrapped_line(&format!(" Feature level {level}: {description}"));
    Ok(())
}

fn row(member: &Value) -> Row {
    let cells = json!({"Member": member["name"], "Version": member["version"]});
    cells.as_object().cloned().unwrap_or_default()
}

fn finalize(client: &Client) -> Outcome {
    let answer = client.change("POST", "/upgrade", None)?;
    match answer.code {
        200 | 202 => line(answer.body.trim()),
        _ => return Err(answer.body.trim().into()),
    }
    Ok(())
}
