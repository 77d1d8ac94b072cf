//! Keeps standard output free for the JSON document, if the operator has asked for one.
use serde_json::Value;
use surus_pure::api::format::python_json;

use crate::ctl::args::ReportFormat;
use crate::ctl::render::{table, terminal};

#[derive(Clone, Copy, Default)]
pub(super) struct Output(pub ReportFormat);

impl Output {
    /// Prints a line for people.
    pub fn line(self, text: &str) {
        match self.0.is_json() {
            true => eprintln!("{}", terminal::printable(text)),
            false => table::line(text),
        }
    }

    /// Prints the command's result, if the format is JSON.
    pub fn document(self, value: &Value) {
        if self.0.is_json() {
            table::line(&python_json::dumps(value));
        }
    }
}
