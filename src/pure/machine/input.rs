//! The inputs of a flow: external events, and the results of its operations and delays.
use serde::{Deserialize, Serialize};

use super::{Delay, Flow};
use crate::chart::Name;
use crate::operation::Report;
use crate::problem::Problem;

/// The most characters of an error message in a record's cause. The host keeps the full text.
const CAUSE_CHARS_MAX: usize = 500;

/// An input of a flow. The journal stores it with the record that it caused.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(bound = "F: Flow")]
pub enum Input<F: Flow> {
    /// The start of the flow. Guards and actions see it only if the initial state is a decision.
    Start,
    /// An external event.
    Event(F::Event),
    /// The operation started in this visit succeeded.
    Done { visit: u64, report: Report },
    /// The operation started in this visit failed for the given reason.
    Failed { visit: u64, problem: Problem },
    /// The delay started in this visit has elapsed.
    Elapsed { visit: u64, delay: Delay<F> },
}

impl<F: Flow> Input<F> {
    /// Returns a short description of the cause, such as `leader_lost`, `done run_method` or `after
    /// copy_timeout`. `activity` is that of the state that received the input.
    pub(super) fn cause(&self, activity: &str) -> String {
        match self {
            Input::Start => "start".to_owned(),
            Input::Event(event) => F::name(event).text().to_owned(),
            Input::Done { .. } => format!("done {activity}"),
            Input::Failed { problem, .. } => {
                format!("failed {activity}: {}", recorded_error(problem))
            }
            Input::Elapsed { delay, .. } => format!("after {delay}"),
        }
    }

    /// Returns the visit to which a result belongs, or `None` for an event.
    pub(super) fn visit(&self) -> Option<u64> {
        match self {
            Input::Start | Input::Event(_) => None,
            Input::Done { visit, .. }
            | Input::Failed { visit, .. }
            | Input::Elapsed { visit, .. } => Some(*visit),
        }
    }

    /// Returns the same result, assigned to the visit `to`.
    pub(crate) fn with_visit(self, to: u64) -> Input<F> {
        match self {
            Input::Done { report, .. } => Input::Done { visit: to, report },
            Input::Failed { problem, .. } => Input::Failed { visit: to, problem },
            Input::Elapsed { delay, .. } => Input::Elapsed { visit: to, delay },
            other => other,
        }
    }
}

/// Returns the part of an error message that a record keeps.
pub(super) fn recorded_error(problem: &Problem) -> String {
    shortened(&problem.to_string(), CAUSE_CHARS_MAX)
}

/// Shortens `text` to about `chars_max` characters. It keeps the beginning, which names the
/// attempt, and the end, which has the outcome.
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
