//! Converts the timeline history of adopted data to rows of the cluster's history.
use serde_json::Value;

use crate::cluster::state::HistoryRow;
use crate::cluster::state::command::Command;
use crate::postgres::wal::timeline_history;
use crate::problem::Problem;

/// The file in the state directory to which the operator may save Patroni's `GET /history`.
pub const SAVED: &str = "patroni-history.json";

/// The most rows that are carried over. Each entry repeats the switch points of the earlier rows.
const ROWS_MAX: usize = 256;
/// The most characters of one text in a row.
const TEXT_CHARS_MAX: usize = 200;

/// Returns the commands that record the history file `text` of `timeline`, oldest row first.
///
/// `saved` is Patroni's history. A row of it provides the time and the leader if it has the same
/// switch point. The last timeline always belongs to `leader`, the adopting member, because the
/// check for a second primary relies on that name.
///
/// # Errors
/// Returns an error if the history file is invalid.
pub fn commands(
    (timeline, text): (u32, &str),
    saved: &Value,
    leader: &str,
) -> Result<Vec<Command>, Problem> {
    let all = timeline_history::parse(text)?;
    let lines = text.lines().map(str::trim).filter(|it| !it.is_empty() && !it.starts_with('#'));
    let first = all.len().saturating_sub(ROWS_MAX);
    let short =
        |text: Option<&str>| text.unwrap_or_default().chars().take(TEXT_CHARS_MAX).collect();
    let rows = all.iter().zip(lines).enumerate().skip(first).map(|(index, (switch, line))| {
        let is_same = |row: &&Value| row[0] == switch.timeline && row[1] == switch.at.0;
        let known = saved.as_array().into_iter().flatten().find(is_same).unwrap_or(&Value::Null);
        let next = all.get(index + 1);
        let row = HistoryRow {
            timeline: switch.timeline,
            lsn: switch.at,
            reason: short(line.splitn(3, '\t').nth(2)),
            timestamp: short(known[3].as_str()),
            new_leader: if next.is_some() { short(known[4].as_str()) } else { leader.to_owned() },
        };
        let way = if next.is_some() { all[first..=index].to_vec() } else { all.clone() };
        Command::AddHistory { row, timeline: next.map_or(timeline, |next| next.timeline), way }
    });
    Ok(rows.collect())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::cluster::state::ClusterState;

    fn applied(timeline: u32, text: &str, saved: &Value) -> ClusterState {
        let mut cluster = ClusterState::default();
        for command in commands((timeline, text), saved, "own").expect("the file is valid") {
            cluster.apply(1, command);
        }
        cluster
    }

    #[test]
    fn saved_rows_apply_only_at_the_same_switch_point() {
        let text = "1\t0/10\tfirst\n\n2\t0/20\tsecond one\n\n4\t0/30\tthird\n";
        let saved =
            json!([[1, 16, "x", "t1", "a"], [2, 99, "x", "t2", "b"], [4, 48, "x", "t4"], 7]);
        let cluster = applied(5, text, &saved);
        let rows = cluster.history.iter();
        let rows: Vec<_> =
            rows.map(|it| json!([it.timeline, it.reason, it.timestamp, it.new_leader])).collect();
        let expected =
            json!([[1, "first", "t1", "a"], [2, "second one", "", ""], [4, "third", "t4", "own"]]);
        assert_eq!(Value::from(rows), expected);
        assert_eq!(cluster.timelines.newest(), Some(5));
    }

    #[test]
    fn long_history_keeps_newest_rows_and_all_ancestors() {
        let text: String = (1..300).map(|number| format!("{number}\t0/{number:X}\tx\n")).collect();
        let cluster = applied(300, &text, &Value::Null);
        assert_eq!((cluster.history.len(), cluster.history[0].timeline), (ROWS_MAX, 44));
        assert!(cluster.timelines.began(2).is_some());
    }
}
