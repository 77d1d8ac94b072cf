//! The error of everything that can fail here: one sentence for the operator.
//!
//! An error of the system ("permission denied") has to be given its place first, so none turns into
//! a [`Problem`] by itself: see [`ResultExt`]. Code that has to tell failures apart needs an enum:
//! a problem's text can be shown and handed on, not searched.
use std::fmt;

use serde::{Deserialize, Serialize};

/// A failure in one sentence: what went wrong, where, and what to do about it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Problem(String);

impl Problem {
    /// The problem that this sentence tells.
    pub fn new(sentence: impl Into<String>) -> Problem {
        Problem(sentence.into())
    }

    /// True when these words are in the sentence. For tests: the program itself is built without.
    #[cfg(any(test, feature = "testing"))]
    pub fn says(&self, words: &str) -> bool {
        self.0.contains(words)
    }
}

/// `{problem:.600}` cuts it off after 600 characters.
impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

/// Shown as a text, as `expect` and `assert_eq!` have it.
impl fmt::Debug for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.0, f)
    }
}

impl std::error::Error for Problem {}

impl From<String> for Problem {
    fn from(sentence: String) -> Problem {
        Problem(sentence)
    }
}

impl From<&str> for Problem {
    fn from(sentence: &str) -> Problem {
        Problem(sentence.to_owned())
    }
}

/// For replies and records, which keep the sentence.
impl From<Problem> for String {
    fn from(problem: Problem) -> String {
        problem.0
    }
}

/// A [`Problem`] out of the words of `format!`.
#[doc(hidden)]
#[macro_export]
macro_rules! format_problem {
    ($($sentence:tt)*) => {
        $crate::problem::Problem::new(format!($($sentence)*))
    };
}
pub use format_problem as problem;

/// Gives any error the place that makes it a sentence.
pub trait ResultExt<T> {
    /// The problem `context: error`. `context` is formatted only when there is an error, so
    /// `format_args!` costs nothing here.
    fn context(self, context: impl fmt::Display) -> Result<T, Problem>;
}

impl<T, E: fmt::Display> ResultExt<T> for Result<T, E> {
    fn context(self, context: impl fmt::Display) -> Result<T, Problem> {
        self.map_err(|error| Problem(format!("{context}: {error}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_get_their_place() {
        let parsed: Result<u8, Problem> = "x".parse::<u8>().context(format_args!("line {}", 3));
        let problem = parsed.expect_err("x is no number");
        assert_eq!(problem.to_string(), "line 3: invalid digit found in string");
        assert_eq!(format!("{problem:?}"), "\"line 3: invalid digit found in string\"");
    }
}
