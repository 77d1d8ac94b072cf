//! Summarizes the runs of a prediction, grouped by their outcome.
use std::collections::BTreeMap;

use super::dump::Dumped;
use super::run::RunResult;
use surus_pure::api::format::units::size;

/// Returns one paragraph for each outcome, the most frequent first.
pub(super) fn report(dumped: &Dumped, results: &[RunResult]) -> String {
    let mut outcomes = BTreeMap::<String, Vec<&RunResult>>::new();
    for result in results {
        outcomes.entry(outcome(dumped, result)).or_default().push(result);
    }
    let mut outcomes: Vec<_> = outcomes.into_iter().collect();
    outcomes.sort_by_key(|(_, results)| std::cmp::Reverse(results.len()));
    let mut lines = Vec::new();
    for (outcome, alike) in &outcomes {
        lines.push(format!("{outcome} (in {} of {} runs)", alike.len(), results.len()));
        lines.extend(details(dumped, alike).iter().map(|line| format!("  {line}")));
    }
    lines.join("\n")
}

fn outcome(dumped: &Dumped, result: &RunResult) -> String {
    let Some(at) = result.leader else {
        let what = match dumped.is_standby_cluster() {
            true => "no member is the leader",
            false => "no server accepts writes",
        };
        return format!("{what}: {}", result.reason);
    };
    let verb = if Some(at) == dumped.holder() { "remains" } else { "becomes" };
    let but = if result.is_available { "" } else { ", but its commits do not complete" };
    format!("{} {verb} the leader{but}", dumped.members[at].name)
}

/// Describes runs that have the same outcome.
fn details(dumped: &Dumped, results: &[&RunResult]) -> Vec<String> {
    let Some(first) = results.first() else { return Vec::new() };
    let (mut lines, count) = (Vec::new(), |n: u64| n.to_string());
    if first.is_available {
        let what = if dumped.is_standby_cluster() { "without a leader" } else { "not writable" };
        let seconds = |ms: u64| format!("{:.1} s", ms as f64 / 1000.0);
        lines.push(format!("{what}: {}", span(results, |it| it.outage_ms, &seconds)));
    }
    if let Some((at, _)) = first.sessions {
        let answer = match results.iter().filter(|it| it.sessions == Some((at, true))).count() {
            0 => String::from("no"),
            all if all == results.len() => String::from("yes"),
            some => format!("in {some} of these runs"),
        };
        lines.push(format!("sessions on {} survive: {answer}", dumped.members[at].name));
    }
    // Without a leader, nothing shows yet which commits will be lost.
    if let Some(at) = first.leader.filter(|_| !dumped.is_standby_cluster()) {
        let lost = span(results, |it| it.lost, &count);
        let all = span(results, |it| it.acknowledged, &count);
        lines.push(format!("acknowledged commits lost: {lost} of {all} (simulated load)"));
        if results.iter().any(|it| it.lacks_dumped_wal) {
            let lag = size(dumped.members[at].lag_bytes);
            lines.push(format!("WAL lost from before the dump: up to {lag}"));
        }
    }
    lines.push(format!("replicas streaming: {}", span(results, |it| it.streaming as u64, &count)));
    lines
}

/// Formats the range of the values, or the single value if all are equal.
fn span(
    results: &[&RunResult],
    of: fn(&RunResult) -> u64,
    format_value: &dyn Fn(u64) -> String,
) -> String {
    let values = || results.iter().map(|result| of(result));
    let (low, high) = (values().min().unwrap_or(0), values().max().unwrap_or(0));
    if format_value(low) == format_value(high) {
        format_value(low)
    } else {
        format!("{} to {}", format_value(low), format_value(high))
    }
}
