//! Defines configuration validation errors, which point to the file, line and key.
//!
//! Errors are collected instead of being returned one at a time, so that the operator can fix them
//! all in one pass.
use std::cell::RefCell;
use std::fmt;
use std::sync::Arc;

use crate::config::redact::redacted_text;

/// The location of a value: a file and line, or an environment variable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    /// The file's path, or `environment variable NAME`.
    pub source: Arc<str>,
    /// Line number, starting at 1. `None` if the source has no lines.
    pub line: Option<usize>,
}

impl Place {
    pub fn new(source: &Arc<str>, line: Option<usize>) -> Place {
        Place { source: source.clone(), line }
    }
}

/// A validation error or warning.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Fault {
    /// The file's path, or `environment variable NAME`.
    pub source: String,
    /// Dotted path of the key. Empty if the error concerns the whole text.
    pub key: String,
    /// Line number, starting at 1. `None` if the source has no lines.
    pub line: Option<usize>,
    /// The problem and its remedy, without a final period.
    pub message: String,
}

impl Fault {
    /// Creates an error for `key` at the given location.
    pub fn new(place: &Place, key: &str, message: impl Into<String>) -> Fault {
        Fault {
            source: place.source.to_string(),
            key: on_one_line(key),
            line: place.line,
            message: on_one_line(&message.into()),
        }
    }
}

/// Reduces text to a single line, because keys and values are user input and may contain control
/// characters. An unterminated quote absorbs the following lines, which may include passwords.
/// Multi-line text is therefore reduced to its first and last line, with secrets redacted.
fn on_one_line(text: &str) -> String {
    let mut lines = text.split(char::is_control).filter(|line| !line.trim().is_empty());
    match (lines.next(), lines.next_back()) {
        (Some(first), Some(last)) => {
            let between = if lines.next().is_some() { " … " } else { " " };
            redacted_text(&format!("{first}{between}{}", last.trim_start()))
        }
        (Some(only), None) => only.to_owned(),
        (None, _) => String::new(),
    }
}

impl fmt::Display for Fault {
    /// Formats the error as `FILE:LINE: key: what is wrong; what to do`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.source)?;
        if let Some(line) = self.line {
            write!(f, ":{line}")?;
        }
        if !self.key.is_empty() {
            write!(f, ": {}", self.key)?;
        }
        write!(f, ": {}", self.message)
    }
}

impl std::error::Error for Fault {}

/// Collects validation errors and warnings while a configuration is parsed.
#[derive(Debug, Default)]
pub struct Report {
    faults: RefCell<Vec<Fault>>,
    warnings: RefCell<Vec<Fault>>,
}

impl Report {
    /// Records an error that makes the configuration unusable.
    pub fn fault(&self, fault: Fault) {
        self.faults.borrow_mut().push(fault);
    }

    /// Records a warning, which leaves the configuration usable.
    pub fn warn(&self, warning: Fault) {
        self.warnings.borrow_mut().push(warning);
    }

    /// Returns the errors and the warnings, each sorted by location.
    pub fn finish(self) -> (Vec<Fault>, Vec<Fault>) {
        let mut faults = self.faults.into_inner();
        let mut warnings = self.warnings.into_inner();
        for list in [&mut faults, &mut warnings] {
            list.sort_by(|a, b| (&a.source, a.line, &a.key).cmp(&(&b.source, b.line, &b.key)));
            list.dedup();
        }
        (faults, warnings)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_is_formatted_with_file_line_and_key() {
        let place = Place::new(&Arc::from("surus.yml"), Some(7));
        let fault = Fault::new(&place, "raft.self_addr", "is missing; add HOST:PORT");
        assert_eq!(fault.to_string(), "surus.yml:7: raft.self_addr: is missing; add HOST:PORT");
    }

    #[test]
    fn error_message_is_single_line() {
        let place = Place::new(&Arc::from("f"), None);
        assert_eq!(Fault::new(&place, "a\nb", "x\r\ny").to_string(), "f: a b: x y");
    }

    #[test]
    fn lines_absorbed_by_open_quote_are_redacted() {
        let place = Place::new(&Arc::from("f"), None);
        let value = "\n  password: raft-geheim\n  other: 1\n  password: rest-geheim";
        let fault = Fault::new(&place, "k", format!("`{value}` is no address")).to_string();
        assert!(!fault.contains("geheim"), "{fault}");
        assert!(fault.starts_with("f: k: ` … password: <secret>"), "{fault}");
    }

    #[test]
    fn errors_are_sorted_by_line() {
        let report = Report::default();
        let source: Arc<str> = Arc::from("f");
        for line in [3, 1, 2, 1] {
            report.fault(Fault::new(&Place::new(&source, Some(line)), "k", "wrong"));
        }
        let lines: Vec<_> = report.finish().0.iter().map(|f| f.line).collect();
        assert_eq!(lines, [Some(1), Some(2), Some(3)]);
    }
}
