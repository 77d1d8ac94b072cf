//! `members` and `arbiter`: show voting roles, failure tolerance and the current arbiter.
use serde_json::{Value, json};

use super::{add, change, check, move_address, rekey};
use crate::ctl::args::{Arbiter, ArbiterTask, Format, Members, MembersTask};
use crate::ctl::client::{Client, parse};
use crate::ctl::render::table::{self, Column, Row, line};
use crate::ctl::render::units;
use crate::ctl::{Outcome, select};

const COLUMNS: [Column; 12] = [
    Column::left("Member"),
    Column::left("Raft id").optional(4),
    Column::left("Address").optional(7),
    Column::left("Vote"),
    Column::left("Role"),
    Column::left("Answers"),
    Column::right("Heard s ago").optional(6),
    Column::right("Lag").replaced_by("Receive lag", "Lag", units::size).optional(8),
    Column::right("Log trails by")
        .replaced_by("Raft log lag", "Log trails by", units::entries)
        .optional(3),
    Column::right("Log write ms").optional(2),
    Column::left("Version").optional(5),
    Column::left("Since").optional(1),
];

pub fn members(client: &Client, task: &Members) -> Outcome {
    match &task.task {
        Some(MembersTask::Add(args)) => add::add(client, args),
        Some(MembersTask::Promote(member)) => change::set_vote(client, &member.name, true),
        Some(MembersTask::Demote(member)) => change::set_vote(client, &member.name, false),
        Some(MembersTask::Remove(args)) => change::remove(client, args),
        Some(MembersTask::Replace(args)) => change::replace(client, args),
        Some(MembersTask::Move(args)) => move_address::move_member(client, args),
        Some(MembersTask::Check) => check::check(client),
        Some(MembersTask::Rekey(args)) => rekey::rekey(client, args),
        None => show(client, task),
    }
}

/// Shows or moves the arbiter.
pub fn arbiter(client: &Client, task: &Arbiter) -> Outcome {
    if let Some(ArbiterTask::Move(to)) = &task.task {
        return change::move_arbiter(client, &to.name);
    }
    let body = client.any("/members").and_then(parse)?;
    line(body["arbiter"].as_str().unwrap_or_default());
    Ok(())
}

fn show(client: &Client, task: &Members) -> Outcome {
    select::cluster(client, task.cluster.as_deref())?;
    let body = client.any("/members").and_then(parse)?;
    if task.format == Format::Json {
        line(&surus_pure::api::format::python_json::dumps(&body));
        return Ok(());
    }
    let rows: Vec<Row> = body["members"].as_array().into_iter().flatten().map(row).collect();
    let mut columns = COLUMNS.to_vec();
    if rows.iter().any(|row| row.get("Site").is_some_and(Value::is_string)) {
        columns.push(Column::left("Site").optional(9));
    }
    line(&table::render(task.format, None, &columns, &rows));
    if task.format == Format::Pretty {
        table::wrapped_line(&footer(&body));
        for site in body["sites"].as_array().into_iter().flatten() {
            table::wrapped_line(&format!(" {}", site["sentence"].as_str().unwrap_or_default()));
        }
    }
    Ok(())
}

/// Returns the text to print below the table.
fn footer(body: &Value) -> String {
    let summary = body["sentence"].as_str().unwrap_or_default();
    if body["quorum"] != false {
        return format!(" {summary}");
    }
    let node = body["node"].as_str().unwrap_or("?");
    let age = body["quorum_age_s"].as_u64().map(|s| format!(" {s} s ago")).unwrap_or_default();
    format!(" No quorum: showing the state known to member {node}{age}\n {summary}")
}

fn row(member: &Value) -> Row {
    let answers = if member["answers"] == true { "yes" } else { "no" };
    let role = match (member["role"].as_str().unwrap_or_default(), member["arbiter"] == true) {
        (role, true) => format!("{role}, arbiter"),
        (role, false) => role.to_owned(),
    };
    let vote = member["vote"].as_str().unwrap_or_default();
    let vote = match (member["removing"] == true, member["without_vote"].as_str()) {
        (true, _) => format!("{vote}, being removed"),
        (false, Some(why)) => format!("{vote}, {why}"),
        (false, None) => vote.to_owned(),
    };
    let day = member["since"].as_str().and_then(|since| since.get(..10));
    let cells = json!({"Member": member["name"], "Raft id": member["raft_id"],
        "Address": member["address"], "Vote": vote, "Role": role, "Answers": answers,
        "Heard s ago": member["heard_s_ago"], "Lag": member["lag"],
        "Log trails by": member["log_trails_by"], "Log write ms": member["log_write_ms_max"],
        "Version": member["version"], "Since": day, "Site": member["site"]});
    cells.as_object().cloned().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn row_shows_pending_removal_and_non_voter_reason() {
        let shown =
            row(&json!({"name": "n4", "vote": "voter", "removing": true, "role": "replica",
            "answers": false, "heard_s_ago": 90, "arbiter": false}));
        assert_eq!(shown["Vote"], "voter, being removed");
        let since = "2026-01-31T07:05:00.123Z";
        let non_voter =
            row(&json!({"vote": "learner", "without_vote": "by order", "since": since}));
        assert_eq!((&shown["Since"], &non_voter["Since"]), (&json!(null), &json!("2026-01-31")));
        assert_eq!(non_voter["Vote"], "learner, by order");
        assert_eq!((&shown["Answers"], &shown["Heard s ago"]), (&json!("no"), &json!(90)));
    }

    #[test]
    fn healthy_table_fits_80_columns_without_wrapping() {
        let rows = [row(&json!({"name": "pg1", "raft_id": "1945087e88024feb", "vote": "voter",
            "address": "192.168.100.101:2380", "role": "replica", "arbiter": true, "answers": true,
            "heard_s_ago": 0, "lag": 120 << 20, "log_trails_by": 0, "version": "0.3.0"}))];
        let drawn = table::pretty(None, &COLUMNS, &rows, Some(80), "-f yaml");
        assert!(drawn.lines().all(|line| line.len() <= 80), "{drawn}");
        assert!(drawn.lines().count() == 6 && drawn.contains(" 120 MB |"), "{drawn}");
        let piped = table::pretty(None, &COLUMNS, &rows, None, "-f yaml");
        assert!(piped.contains(" Lag | Log trails by |") && piped.contains("| 125829120 |"));
    }

    #[test]
    fn footer_without_quorum_shows_age_of_state() {
        let body = json!({"quorum": false, "node": "n1", "quorum_age_s": 7, "sentence": "s"});
        assert_eq!(footer(&body), " No quorum: showing the state known to member n1 7 s ago\n s");
        assert_eq!(footer(&json!({"quorum": true, "sentence": "s"})), " s");
    }
}
