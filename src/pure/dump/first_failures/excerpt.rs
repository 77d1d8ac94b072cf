//! Selects the transitions and log lines around a failure, in the form that a dump shows.
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::api::events::time;
use crate::api::format::strip_output::shorten;
use crate::config::redact::redacted_text;
use crate::dump::publish::hide_private;
use crate::dump::recent::{LogLine, Logs, Records};

/// The field of a dump that has the excerpts.
pub(in crate::dump) const FIELD: &str = "first_failures";
/// The number of transitions, and of the lines of each log, before and after the failure.
const BEFORE_MAX: usize = 50;
const AFTER_MAX: usize = 20;
const CAUSE_CHARS_MAX: usize = 500;

/// A failure and the history around it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Excerpt {
    pub(in crate::dump) failure: LogLine,
    /// Set only in a dump, if the fault has ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::dump) ended_by: Option<String>,
    pub(in crate::dump) transitions: Vec<Transition>,
    pub(in crate::dump) surus: Vec<LogLine>,
    pub(in crate::dump) postgresql: Vec<LogLine>,
}

/// A journal record without its knowledge and input, like the older records in a dump.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(in crate::dump) struct Transition {
    flow: String,
    seq: u64,
    from: Option<String>,
    to: String,
    cause: String,
    at_wall: String,
}

impl Excerpt {
    /// Returns the excerpt for an error at the time `at`. `dump` is this node's dump with its logs.
    ///
    /// The private values are hidden now, because the repair may remove them from the
    /// configuration, and a later dump would then not recognize them.
    pub(super) fn of(error: &str, at: &str, dump: &Value, records: &Records) -> Excerpt {
        let logs = Logs::deserialize(&dump["logs"]).unwrap_or_default();
        let mut transitions = around(transitions(records), at, |it| &it.at_wall);
        transitions.iter_mut().for_each(|it| it.cause = redacted_text(&it.cause));
        let text = redacted_text(error);
        let mut dump = dump.clone();
        dump["logs"] = Value::Null;
        dump[FIELD] = json!(Excerpt {
            failure: LogLine { at: at.into(), level: "ERROR".into(), text, repeated: None },
            ended_by: None,
            transitions,
            surus: around(logs.surus, at, |line| &line.at),
            postgresql: around(logs.postgresql, at, |line| &line.at),
        });
        hide_private(&mut dump);
        let mut excerpt = Excerpt::deserialize(&dump[FIELD]).unwrap_or_default();
        for transition in &mut excerpt.transitions {
            transition.cause = shorten(&transition.cause, CAUSE_CHARS_MAX);
        }
        excerpt
    }

    /// Returns a dump of `node` that has only the excerpt's transitions.
    pub(in crate::dump) fn as_dump(&self, node: &str) -> Value {
        let machines =
            self.transitions.iter().map(|it| json!({"flow": it.flow, "transitions": [it]}));
        json!({"node": node, "machines": Vec::from_iter(machines)})
    }
}

/// Returns the transitions of all flows in chronological order.
fn transitions(records: &Records) -> Vec<Transition> {
    let mut all = Vec::new();
    for (flow, records) in records {
        let read = records.iter().filter_map(|record| Transition::deserialize(record).ok());
        all.extend(read.map(|it| Transition { flow: flow.clone(), ..it }));
    }
    all.retain(|it| !it.at_wall.is_empty());
    all.sort_by(|a, b| a.at_wall.cmp(&b.at_wall));
    all
}

/// Returns the items that are closest to the time `at`, or the last ones if they have no times.
fn around<T>(mut items: Vec<T>, at: &str, time_of: fn(&T) -> &String) -> Vec<T> {
    let is_later = |item: &T| !time_of(item).is_empty() && time(time_of(item)) > time(at);
    let split = items.iter().position(is_later).unwrap_or(items.len());
    items.truncate(split + AFTER_MAX);
    items.split_off(split.saturating_sub(BEFORE_MAX))
}
