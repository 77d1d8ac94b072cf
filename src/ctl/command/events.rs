//! `events`: lists operator requests with their outcomes, leader changes and membership changes.
use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};

use crate::ctl::args::{Events, Format};
use crate::ctl::client::{Client, parse};
use crate::ctl::render::table::{self, Column, Row, line};
use crate::ctl::render::units as readable;
use crate::ctl::{Outcome, select};
use surus_pure::api::events::time;
use surus_pure::api::format::units;

const COLUMNS: [Column; 6] = [
    Column::left("at").headed("Time").formatted(readable::time),
    Column::left("what").headed("Event"),
    Column::left("by").headed("By").optional(3),
    Column::left("from").headed("From").optional(1),
    Column::left("member").headed("Member").optional(2),
    Column::left("outcome").headed("Outcome").of_messages(),
];
/// The request ID, which programs match against the `X-Surus-Request` response header. The pretty
/// format omits it because the table would be too wide.
const REQUEST: Column = Column::left("request");

pub fn events(client: &Client, task: &Events) -> Outcome {
    let after =
        task.since.as_deref().map(|since| start_time(since, Timestamp::now())).transpose()?;
    select::cluster(client, task.cluster.as_deref())?;
    let body = client.any("/events").and_then(parse)?;
    let rows: Vec<Row> = body.as_array().into_iter().flatten().filter_map(row).collect();
    let is_in_range =
        |row: &Row| after.is_none_or(|after| time(row["at"].as_str().unwrap_or_default()) >= after);
    let rows: Vec<Row> = rows.into_iter().filter(is_in_range).collect();
    let more = (task.format != Format::Pretty).then_some(REQUEST);
    let columns: Vec<Column> = COLUMNS.into_iter().chain(more).collect();
    line(&table::render(task.format, None, &columns, &rows));
    Ok(())
}

/// Returns the timestamp that is the duration `since` before `now`.
fn start_time(since: &str, now: Timestamp) -> Outcome<Timestamp> {
    let ago = units::milliseconds(since).filter(|ms| *ms >= 0).map(SignedDuration::from_millis);
    let begin = ago.and_then(|ago| now.checked_sub(ago).ok());
    begin.ok_or_else(|| format!("--since {since} is not a duration such as 1h, 30min or 7d").into())
}

/// Converts an event to a row, combining the response code and message into one column.
fn row(event: &Value) -> Option<Row> {
    let mut row = event.as_object()?.clone();
    let answer = row.get("answer").and_then(Value::as_str).unwrap_or_default();
    let outcome = row.get("code").map(|code| format!("{code} {answer}").trim_end().to_owned());
    row.insert("outcome".into(), json!(outcome));
    row.entry("at").or_insert(Value::Null);
    Some(row)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn since_is_parsed_as_duration_before_now() {
        let now: Timestamp = "2026-12-22T12:00:00Z".parse().expect("a time");
        assert_eq!(start_time("1h", now), Ok("2026-12-22T11:00:00Z".parse().expect("a time")));
        assert_eq!(start_time("7d", now), Ok("2026-12-15T12:00:00Z".parse().expect("a time")));
        for text in ["yesterday", "-5", "99999999999d"] {
            assert!(start_time(text, now).is_err(), "{text}");
        }
    }

    #[test]
    fn outcome_combines_code_and_message() {
        let outcome = |event: Value| row(&event).expect("an object")["outcome"].clone();
        assert_eq!(
            outcome(json!({"code": 200, "answer": "restarted successfully"})),
            "200 restarted successfully"
        );
        assert_eq!(outcome(json!({"code": 200, "answer": ""})), "200");
        assert_eq!(outcome(json!({"what": "a is a member"})), Value::Null);
    }
}
