//! Checks that each timeout of a chart is declared to limit either a standstill or the total time.
use serde_json::Value;

use crate::{assert_none, files_under, read};

const SOURCE: &str = "src/pure/machine/stack/standstill.rs";

/// The timeouts that progress does not postpone, by flow and without the suffix `_timeout`. Each
/// limits a short step, or is set by the operator.
const TOTAL_LIMITS: [(&str, &str); 12] = [
    ("bootstrap", "create recovery script"),
    ("cluster_init", "create guard publish"),
    ("cutover", "convert hold propose wait"),
    ("demote", "guard hold ship"),
    ("node", "compare detach inspect propose stop vote"),
    ("promote", "guard script"),
    ("rejoin", "compare"),
    ("replica_build", "check stall"),
    ("restart", "guard hold start"),
    ("rollout", "propose wait"),
    ("standby_leader", "compare guard judge propose"),
    ("switchover", "await await_any follow hold propose"),
];

/// Returns the timeouts of a state and its descendants.
fn timeouts(state: &Value) -> Vec<String> {
    let entries = |key: &str| state[key].as_object().into_iter().flatten();
    let own = entries("after").map(|(name, _)| name.clone()).filter(|it| it.ends_with("_timeout"));
    own.chain(entries("states").flat_map(|(_, child)| timeouts(child))).collect()
}

/// Returns the entries of both lists as `FLOW NAME`.
fn declared() -> Vec<String> {
    let source = read(SOURCE);
    let (_, table) = source.split_once("const STANDSTILL_LIMITS").expect("the table exists");
    let (table, _) = table.split_once("\n];").expect("the table ends");
    let (mut flow, mut found) = ("", Vec::new());
    for word in table.split('"').skip(1).step_by(2) {
        match word.ends_with("_timeout") {
            true => found.push(format!("{flow} {word}")),
            false => flow = word,
        }
    }
    for (flow, names) in TOTAL_LIMITS {
        found.extend(names.split(' ').map(|name| format!("{flow} {name}_timeout")));
    }
    found
}

/// A timeout that is missing from `STANDSTILL_LIMITS` ends work that makes progress (P9).
#[test]
fn standstill_limits_match_charts() {
    let (declared, mut used) = (declared(), Vec::new());
    for path in files_under(&["statecharts"], ".json") {
        let chart: Value = serde_json::from_str(&read(&path)).expect("the chart is valid");
        let flow = chart["id"].as_str().expect("the chart has an ID");
        used.extend(timeouts(&chart).iter().map(|name| format!("{flow} {name}")));
    }
    let stale = declared.iter().filter(|it| !used.contains(it));
    assert_none(stale.map(|it| format!("{it} is listed, but no state has this timeout")));
    used.retain(|name| declared.iter().filter(|it| *it == name).count() != 1);
    assert_none(used.iter().map(|it| format!("list {it} either in {SOURCE} or in {}", file!())));
}
