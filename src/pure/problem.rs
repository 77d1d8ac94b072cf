//! The error type of every fallible operation: one message for the operator.
//!
//! A system error such as "permission denied" needs context first, so there is no automatic
//! conversion to [`Problem`]; see [`ResultExt`]. Code that must distinguish failures needs an enum or
//! the SQLSTATE, because a problem's text can be displayed and passed on but not searched.
use std::fmt;

use serde::{Deserialize, Serialize};

/// An error message that says what failed, where, and what to do about it.
///
/// An error of a server also has its SQLSTATE. The code is neither stored nor compared, and a
/// problem that quotes another one does not inherit it.
#[derive(Clone, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Problem(String, #[serde(skip)] Option<[u8; 5]>);

impl PartialEq for Problem {
    fn eq(&self, other: &Problem) -> bool {
        self.0 == other.0
    }
}

impl Problem {
    pub fn new(sentence: impl Into<String>) -> Problem {
        Problem(sentence.into(), None)
    }

    /// Attaches a SQLSTATE. A code that does not have five bytes is ignored.
    pub fn with_sqlstate(self, code: &str) -> Problem {
        Problem(self.0, code.as_bytes().try_into().ok())
    }

    /// Returns the SQLSTATE if a server has reported this error.
    pub fn sqlstate(&self) -> Option<&str> {
        str::from_utf8(self.1.as_ref()?).ok()
    }

    /// Returns true if the SQLSTATE begins with one of `classes`.
    pub fn is_of_class(&self, classes: &[&str]) -> bool {
        self.sqlstate().is_some_and(|code| classes.iter().any(|class| code.starts_with(class)))
    }

    /// Returns true if the message contains the given text. Only tests and the simulator may call
    /// this method. The default feature `sim` compiles it into the program, so `tests/tidy`
    /// enforces that rule.
    #[cfg(any(test, feature = "testing"))]
    pub fn says(&self, text: &str) -> bool {
        self.0.contains(text)
    }
}

/// Returns the error message in the cause of a stored journal record, or `None` if no operation
/// failed.
pub fn error_in(cause: &str) -> Option<&str> {
    let (activity, error) = cause.strip_prefix("failed ")?.split_once(": ")?;
    (!activity.contains(' ')).then_some(error)
}

/// `{problem:.600}` truncates the message to 600 characters.
impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

/// Formats the problem as a quoted string, for `expect` and `assert_eq!`.
impl fmt::Debug for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.0, f)
    }
}

impl std::error::Error for Problem {}

impl From<String> for Problem {
    fn from(sentence: String) -> Problem {
        Problem::new(sentence)
    }
}

impl From<&str> for Problem {
    fn from(sentence: &str) -> Problem {
        Problem::new(sentence)
    }
}

/// Conversion for responses and records, which store the message.
impl From<Problem> for String {
    fn from(problem: Problem) -> String {
        problem.0
    }
}

/// Creates a [`Problem`] from `format!` arguments.
#[doc(hidden)]
#[macro_export]
macro_rules! format_problem {
    ($($sentence:tt)*) => {
        $crate::problem::Problem::new(format!($($sentence)*))
    };
}
pub use format_problem as problem;

/// Converts any error to a [`Problem`] by adding context.
pub trait ResultExt<T> {
    /// Maps the error to the problem `context: error`. `context` is formatted only on error, so
    /// `format_args!` costs nothing on success.
    fn context(self, context: impl fmt::Display) -> Result<T, Problem>;
}

impl<T, E: fmt::Display> ResultExt<T> for Result<T, E> {
    fn context(self, context: impl fmt::Display) -> Result<T, Problem> {
        self.map_err(|error| Problem::new(format!("{context}: {error}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn context_is_prepended_to_error() {
        let parsed: Result<u8, Problem> = "x".parse::<u8>().context(format_args!("line {}", 3));
        let problem = parsed.expect_err("x is not a number");
        assert_eq!(problem.to_string(), "line 3: invalid digit found in string");
        assert_eq!(format!("{problem:?}"), "\"line 3: invalid digit found in string\"");
    }
}
