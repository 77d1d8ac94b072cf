//! Adds a node's journal and the last lines of its logs to its dump, within fixed limits.
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::api::events;
use crate::api::format::strip_output::shorten;
use crate::cluster::state::ClusterState;
use crate::config::redact::{redacted, redacted_text};

/// The total size of the newest records, which keep the knowledge and input that a replay needs.
const COMPLETE_BYTES_MAX: usize = 2 << 20;
/// The length to which the cause of an older record is shortened.
const CAUSE_CHARS_MAX: usize = 300;
/// The number of lines of each log.
const LINES_MAX: usize = 1000;
/// The number of lines that each attempt of a retry loop may log.
const CYCLE_LINES_MAX: usize = 4;
/// The longest interval between repetitions. The daemon logs a lasting failure once a minute.
const REPEAT_INTERVAL_S: i64 = 120;

/// The fatal messages of a standby in every restart or switchover.
const ROUTINE: [&str; 2] =
    ["terminating walreceiver process due to", "could not send end-of-streaming"];
/// The fatal messages of a standby whose upstream has stopped. PostgreSQL reconnects by itself.
const DISCONNECTED: [&str; 2] =
    ["could not connect to the primary server", "could not receive data from WAL stream"];

/// The journal records of each flow, oldest first.
pub type Records = BTreeMap<String, Vec<Value>>;

/// One message of the daemon or of PostgreSQL.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct LogLine {
    /// Wall-clock time in ISO 8601, or empty if it is unknown.
    pub at: String,
    pub level: String,
    pub text: String,
    /// The number of repetitions, and the time of the last one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub repeated: Option<(u64, String)>,
}

/// The importance of a line that reports a problem.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    Warning,
    Error,
}

impl LogLine {
    pub(super) fn severity(&self) -> Option<Severity> {
        match self.level.as_str() {
            "FATAL" if ROUTINE.iter().any(|it| self.text.starts_with(it)) => None,
            "FATAL" if DISCONNECTED.iter().any(|it| self.text.starts_with(it)) => {
                Some(Severity::Warning)
            }
            // The postmaster reports the crash of a child at this level.
            "LOG" if self.text.contains(") was terminated by signal ") => Some(Severity::Error),
            "WARNING" => Some(Severity::Warning),
            "ERROR" | "CRITICAL" | "FATAL" | "PANIC" => Some(Severity::Error),
            _ => None,
        }
    }
}

/// The field `logs` of a dump.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Logs {
    pub surus: Vec<LogLine>,
    pub postgresql: Vec<LogLine>,
    /// What could not be read, and why.
    pub gaps: Vec<String>,
    /// The severity of the lines that were omitted in favor of an event, by the event's key.
    pub events: BTreeMap<String, Severity>,
}

/// Identifies a row of `GET /events` without its text, of which a dump may hide a part.
pub(super) fn event_key(row: &Value) -> String {
    ["kind", "at"].map(|key| row[key].as_str().unwrap_or_default()).join(" ")
}

/// Redacts the records, and reduces all but the newest to their states, cause and time.
pub fn bounded(mut records: Records) -> Records {
    let mut all: Vec<&mut Value> = records.values_mut().flatten().collect();
    all.sort_by_cached_key(|record| Reverse(record["at_wall"].as_str().map(str::to_owned)));
    let mut bytes_left = COMPLETE_BYTES_MAX;
    for record in all {
        bytes_left = bytes_left.saturating_sub(record.to_string().len());
        if let Some(fields) = record.as_object_mut().filter(|_| bytes_left == 0) {
            fields.retain(|key, _| !["knowledge", "input"].contains(&key.as_str()));
            if let Some(Value::String(cause)) = fields.get_mut("cause") {
                *cause = shorten(cause, CAUSE_CHARS_MAX);
            }
        }
        *record = redacted(&*record);
    }
    records
}

/// Replaces the transitions in the dump of a running daemon with those of its journal. A flow that
/// the daemon does not list is added with the field `ended`.
pub fn add_journal(dump: &mut Value, records: Records) {
    let wall_ms = |at: &Value| at.as_str()?.parse().ok().map(Timestamp::as_millisecond);
    let (now_ms, now_wall_ms) = (dump["now_ms"].as_i64(), wall_ms(&dump["wall"]));
    let local_ms = |at: &Value| Some((now_ms? - (now_wall_ms? - wall_ms(at)?)).max(0));
    let row = |record: &Value| {
        json!({"seq": record["seq"], "at": local_ms(&record["at_wall"]).unwrap_or(0),
            "at_wall": record["at_wall"].as_str().unwrap_or_default(),
            "from": record["from"].as_str().unwrap_or_default(), "to": record["to"],
            "cause": record["cause"], "record": record})
    };
    let Some(machines) = dump["machines"].as_array_mut() else { return };
    for (flow, records) in bounded(records) {
        let Some(last) = records.last().map(&row) else { continue };
        let rows: Value = records.iter().map(&row).collect();
        match machines.iter_mut().find(|machine| machine["flow"] == flow) {
            Some(machine) => machine["transitions"] = rows,
            None => machines.push(json!({"flow": flow, "state": last["to"], "ended": true,
                "since": last["at"], "since_wall": last["at_wall"], "waiting_for": "",
                "until": null, "knowledge": last["record"]["knowledge"], "transitions": rows})),
        }
    }
}

/// Adds the last lines of the logs. A line is omitted if the dump has the same fact as an event.
pub fn add_logs(dump: &mut Value, mut logs: Logs) {
    let cluster = ClusterState::deserialize(&dump["cluster"]).unwrap_or_default();
    let of_node = format!(" of {} ", dump["node"].as_str().unwrap_or_default());
    let (mut texts, mut requests) = (BTreeSet::new(), BTreeSet::new());
    for event in events::of_cluster(&cluster) {
        let what = event["what"].as_str().unwrap_or_default();
        // The log says `the guard`, where the event says `the guard of NAME`.
        let forms = [what.to_owned(), what.replacen(&of_node, " ", 1)];
        let same = logs.surus.iter().filter(|line| forms.contains(&line.text));
        let severity = same.filter_map(LogLine::severity).max();
        logs.events.extend(severity.map(|it| (event_key(&event), it)));
        texts.extend(forms);
        requests.extend(event["request"].as_str().map(|id| format!("{id})")));
    }
    logs.surus.retain(|line| {
        let request = line.text.rsplit_once("(request ");
        !texts.contains(&line.text) && request.is_none_or(|(_, end)| !requests.contains(end))
    });
    for lines in [&mut logs.surus, &mut logs.postgresql] {
        *lines = without_repetitions(std::mem::take(lines));
        lines.drain(..lines.len().saturating_sub(LINES_MAX));
        lines.iter_mut().for_each(|line| line.text = redacted_text(&line.text));
    }
    dump["logs"] = json!(logs);
}

/// Counts repeated lines, so that a retry loop does not displace the beginning of an incident. The
/// second occurrence is kept, because it is usually a separate event, such as a restart.
fn without_repetitions(lines: Vec<LogLine>) -> Vec<LogLine> {
    let mut kept: Vec<LogLine> = Vec::new();
    for line in lines {
        let is_recent = |earlier: &&mut LogLine| {
            let last = earlier.repeated.as_ref().map_or(&earlier.at, |(_, at)| at);
            let second = |at: &str| events::time(at).as_second();
            second(&line.at) - second(last) <= REPEAT_INTERVAL_S
        };
        let two_cycles = kept.iter_mut().rev().take(2 * CYCLE_LINES_MAX);
        let mut same = two_cycles.filter(|earlier| earlier.text == line.text);
        match same.next().filter(is_recent).filter(|_| same.next().is_some()) {
            Some(earlier) => {
                let count = earlier.repeated.as_ref().map_or(0, |(count, _)| *count);
                earlier.repeated = Some((count + 1, line.at));
            }
            None => kept.push(line),
        }
    }
    kept
}
