//! The inputs of a flow: events from outside, and the answers to the work of its states.
use serde::{Deserialize, Serialize};

use super::{Activity, Delay, Flow};
use crate::chart::{Name, Trigger};
use crate::operation::Report;
use crate::problem::Problem;

/// The most of a problem's text that goes into a record's cause; the host keeps the rest.
const CAUSE_CHARS_MAX: usize = 500;

/// Every input of a flow; journals keep it beside the record that it led to.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(bound = "F: Flow")]
pub enum Input<F: Flow> {
    /// The beginning; seen only by the guards and actions of a chart that starts by deciding.
    Start,
    /// An event from outside.
    Event(F::Event),
    /// The operation begun under this visit ended well.
    Done { visit: u64, report: Report },
    /// The operation begun under this visit failed, with a reason in words.
    Failed { visit: u64, problem: Problem },
    /// The delay that began under this visit is over.
    Elapsed { visit: u64, delay: Delay<F> },
}

impl<F: Flow> Input<F> {
    /// The cause in a few words: `leader_lost`, `done run_method`, `after copy_timeout`.
    pub(super) fn cause(&self, activity: Option<Activity<F>>) -> String {
        let work = activity.map_or("", Name::text);
        match self {
            Input::Start => "start".to_owned(),
            Input::Event(event) => F::name(event).text().to_owned(),
            Input::Done { .. } => format!("done {work}"),
            Input::Failed { problem, .. } => {
                format!("failed {work}: {}", shortened(&problem.to_string(), CAUSE_CHARS_MAX))
            }
            Input::Elapsed { delay, .. } => format!("after {delay}"),
        }
    }

    /// The visit an answer belongs to; events belong to none.
    pub(super) fn visit(&self) -> Option<u64> {
        match self {
            Input::Start | Input::Event(_) => None,
            Input::Done { visit, .. }
            | Input::Failed { visit, .. }
            | Input::Elapsed { visit, .. } => Some(*visit),
        }
    }

    /// The same answer, to this visit.
    pub(crate) fn answering(self, to: u64) -> Input<F> {
        match self {
            Input::Done { report, .. } => Input::Done { visit: to, report },
            Input::Failed { problem, .. } => Input::Failed { visit: to, problem },
            Input::Elapsed { delay, .. } => Input::Elapsed { visit: to, delay },
            other => other,
        }
    }

    /// The trigger in the chart's table; `None` for the beginning, which no edge is for.
    pub(super) fn trigger(&self) -> Option<Trigger> {
        match self {
            Input::Start => None,
            Input::Event(event) => Some(Trigger::Event(F::name(event).index())),
            Input::Done { .. } => Some(Trigger::Done),
            Input::Failed { .. } => Some(Trigger::Error),
            Input::Elapsed { delay, .. } => Some(Trigger::After(delay.index())),
        }
    }
}

/// At most about `chars_max`: the head has the attempt, the end its outcome.
fn shortened(text: &str, chars_max: usize) -> String {
    let chars: Vec<char> = text.chars().collect();
    if chars.len() <= chars_max {
        return text.to_owned();
    }
    let head: String = chars[..chars_max / 3].iter().collect();
    let tail: String = chars[chars.len() - (chars_max - chars_max / 3)..].iter().collect();
    format!("{head} … {tail}")
}

#[cfg(test)]
mod tests;
