//! Reads typed values from the configuration tree, and reports type errors with their key and line.
//!
//! Reading never stops at an error. An invalid value yields a default, so that a single pass finds
//! all errors.
use std::path::PathBuf;

use serde_json::{Map, Value};

use super::diagnostics::{Fault, Place, Report};
use super::tree::{Kind, Node, join};
use crate::config::value::scalar::{parse_bool, parse_int, python_truth};
use crate::config::{HostPort, Secret};

/// Maximum length in bytes of an invalid keyword that is quoted in an error.
const QUOTED_WORD_MAX: usize = 40;

/// One map of the configuration. An absent map behaves like an empty one.
#[derive(Clone)]
pub struct Section<'a> {
    /// Dotted path of the section. Empty at the top level.
    pub path: String,
    node: Option<&'a Node>,
    place: Place,
    report: &'a Report,
}

impl<'a> Section<'a> {
    /// Returns the top-level section.
    pub fn top(node: &'a Node, report: &'a Report) -> Section<'a> {
        Section::at(node, "", report)
    }

    /// Returns a section for the subtree located at `path`.
    pub fn at(node: &'a Node, path: &str, report: &'a Report) -> Section<'a> {
        Section { path: path.to_string(), node: Some(node), place: node.place.clone(), report }
    }

    /// Returns true if the section is present in the file.
    pub fn present(&self) -> bool {
        self.node.is_some()
    }

    /// Returns the entry `key`. Null is treated as absent.
    pub fn get(&self, key: &str) -> Option<&'a Node> {
        self.node?.get(key)
    }

    /// Like [`Section::get`], but an empty string, a template's unset value, also counts as absent.
    pub fn filled(&self, key: &str) -> Option<&'a Node> {
        let is_empty = |node: &&Node| match &node.kind {
            Kind::Scalar(Value::String(text)) => text.trim().is_empty(),
            _ => false,
        };
        self.get(key).filter(|node| !is_empty(node))
    }

    /// Returns true if any key of the section has a non-empty value.
    pub fn has_values(&self) -> bool {
        self.entries().iter().any(|(key, _)| self.filled(key).is_some())
    }

    /// Returns true if `key` is present, even without a value.
    pub fn mentions(&self, key: &str) -> bool {
        self.entry(key).is_some()
    }

    /// Returns the entry `key`, even if it is null.
    pub fn entry(&self, key: &str) -> Option<&'a Node> {
        let Kind::Map(entries) = &self.node?.kind else { return None };
        entries.find(key)
    }

    /// Returns all entries in file order.
    pub fn entries(&self) -> &'a [(String, Node)] {
        match self.node.map(|n| &n.kind) {
            Some(Kind::Map(entries)) => entries,
            _ => &[],
        }
    }

    /// Returns the subsection under `key`.
    pub fn child(&self, key: &str) -> Section<'a> {
        let found = self.get(key);
        let node = found.filter(|n| matches!(n.kind, Kind::Map(_)));
        if found.is_some() && node.is_none() {
            self.fault(key, "must be a map of keys; indent its keys below it");
        }
        let place = found.map_or_else(|| self.place.clone(), |n| n.place.clone());
        Section { path: join(&self.path, key), node, place, report: self.report }
    }

    /// Reports an error for `key` at its line, or at this section's line if the key is absent.
    pub fn fault(&self, key: &str, message: impl Into<String>) {
        self.report.fault(self.finding(key, message.into()));
    }

    pub fn warn(&self, key: &str, message: impl Into<String>) {
        self.report.warn(self.finding(key, message.into()));
    }

    /// Reports a finding of another reader as a warning.
    pub fn forward_warning(&self, warning: Fault) {
        self.report.warn(warning);
    }

    fn finding(&self, key: &str, message: String) -> Fault {
        let named = self.entry(key).map(|node| &node.place);
        let path = if key.is_empty() { self.path.clone() } else { join(&self.path, key) };
        Fault::new(named.unwrap_or(&self.place), &path, message)
    }

    fn type_error<T>(&self, key: &str, node: &Node, wanted: &str) -> Option<T> {
        self.fault(key, format!("must be {wanted}, but is {}", describe(node)));
        None
    }

    /// Returns a string value. A number is converted to a string.
    pub fn text(&self, key: &str) -> Option<String> {
        let node = self.get(key)?;
        match &node.kind {
            Kind::Scalar(Value::String(text)) => Some(text.clone()),
            Kind::Scalar(Value::Number(number)) => Some(number.to_string()),
            Kind::Scalar(Value::Bool(_)) => {
                self.type_error(key, node, "a string (put the value in quotes)")
            }
            _ => self.type_error(key, node, "a string"),
        }
    }

    /// Returns a required string value. `example` is shown in the error if the value is missing.
    pub fn required_text(&self, key: &str, example: &str) -> String {
        let text = self.text(key);
        if self.get(key).is_none() || text.as_deref() == Some("") {
            self.fault(key, format!("is missing; add, for example, `{key}: {example}`"));
        }
        text.unwrap_or_default()
    }

    /// Returns a string value. An empty string, which templates write for unset values, is absent.
    pub fn filled_text(&self, key: &str) -> Option<String> {
        self.text(key).filter(|text| !text.trim().is_empty())
    }

    /// Returns a secret. An empty string is treated as absent, and whitespace is preserved.
    pub fn secret(&self, key: &str) -> Option<Secret> {
        self.text(key).filter(|text| !text.is_empty()).map(Secret)
    }

    /// Returns a path. An empty string is treated as absent.
    pub fn filled_path(&self, key: &str) -> Option<PathBuf> {
        self.filled_text(key).map(PathBuf::from)
    }

    /// Returns a boolean in any spelling that Patroni accepts. An empty string counts as absent.
    pub fn flag(&self, key: &str) -> Option<bool> {
        let node = self.filled(key)?;
        parse_bool(&node.value()).or_else(|| self.type_error(key, node, "true or false"))
    }

    /// Returns the truth value by Python's rules, as Patroni does for flags it may pass to scripts.
    pub fn truthy(&self, key: &str) -> bool {
        self.get(key).is_some_and(|node| python_truth(&node.value()))
    }

    /// Returns an integer of at least `min`. If `base` is given, the value may have a unit and is
    /// converted to `base`. An empty string is treated as absent.
    pub fn integer(&self, key: &str, base: Option<&str>, min: i64) -> Option<i64> {
        let node = self.filled(key)?;
        match parse_int(&node.value(), base) {
            Some(number) if number >= min => Some(number),
            Some(number) => {
                self.fault(key, format!("must be at least {min}, but is {number}"));
                None
            }
            None => self.type_error(key, node, &format!("an integer{}", unit_hint(base))),
        }
    }

    /// Returns one of the `allowed` keywords, ignoring case. An empty string counts as absent.
    pub fn word(&self, key: &str, allowed: &[&str]) -> Option<String> {
        let text = self.filled_text(key)?;
        let found = allowed.iter().find(|word| word.eq_ignore_ascii_case(&text));
        if found.is_none() {
            // An unterminated quote absorbs the following text, which may include secrets.
            let is =
                if text.len() > QUOTED_WORD_MAX { "a long string" } else { &format!("`{text}`") };
            self.fault(key, format!("must be one of {}, but is {is}", allowed.join(", ")));
        }
        found.map(|word| word.to_string())
    }

    /// Returns a list of strings, which may also be written as `a,b`.
    pub fn texts(&self, key: &str) -> Option<Vec<String>> {
        let node = self.get(key)?;
        if let Kind::Scalar(Value::String(text)) = &node.kind {
            let parts = text.split(',').map(str::trim).filter(|p| !p.is_empty());
            return Some(parts.map(str::to_string).collect());
        }
        self.lines(key)
    }

    /// Returns a list of strings without splitting at commas. An empty string is treated as absent.
    /// An item that consists only of a comment is skipped.
    pub fn lines(&self, key: &str) -> Option<Vec<String>> {
        let node = self.filled(key)?;
        let Kind::List(items) = &node.kind else {
            return self.type_error(key, node, "a list (one `- …` line for each entry)");
        };
        let mut lines = Vec::new();
        for (index, item) in items.iter().enumerate() {
            match &item.kind {
                Kind::Scalar(Value::String(text)) => lines.push(text.clone()),
                Kind::Scalar(Value::Number(number)) => lines.push(number.to_string()),
                Kind::Scalar(Value::Null) => {}
                _ => self.report.fault(Fault::new(
                    &item.place,
                    &format!("{}[{index}]", join(&self.path, key)),
                    format!("must be a string, but is {}", describe(item)),
                )),
            }
        }
        Some(lines)
    }

    /// Returns a list of method names. Like Patroni, takes the keys of a map as the names. Such a
    /// map results from indenting the options of a method below its name.
    pub(crate) fn method_names(&self, key: &str) -> Option<Vec<String>> {
        let node = self.get(key)?;
        let items = match &node.kind {
            Kind::List(items) => items.as_slice(),
            _ => std::slice::from_ref(node),
        };
        if !items.iter().any(|item| matches!(item.kind, Kind::Map(_))) {
            return self.texts(key);
        }
        let mut names = Vec::new();
        for item in items.iter().filter(|item| !item.is_null()) {
            match &item.kind {
                Kind::Map(entries) => names.extend(entries.iter().map(|(name, _)| name.clone())),
                Kind::Scalar(Value::String(name)) => names.push(name.clone()),
                _ => return self.type_error(key, item, "a list of method names"),
            }
        }
        let message = "should list only names, and the options below a name have no effect; put \
                       them in the method's own section, `postgresql.NAME`";
        self.warn(key, message);
        Some(names)
    }

    /// Returns the maps in a list, each as a section.
    pub fn items(&self, key: &str) -> Vec<Section<'a>> {
        let Some(node) = self.get(key) else { return Vec::new() };
        let Kind::List(items) = &node.kind else {
            return self
                .type_error(key, node, "a list (one `- …` item for each entry)")
                .unwrap_or_default();
        };
        let path = |index: usize| format!("{}[{index}]", join(&self.path, key));
        let numbered = items.iter().enumerate();
        numbered.map(|(index, item)| Section::at(item, &path(index), self.report)).collect()
    }

    /// Returns a map as plain values. An empty string is treated as absent.
    pub fn map(&self, key: &str) -> Option<Map<String, Value>> {
        let node = self.filled(key)?;
        match node.value() {
            Value::Object(map) => Some(map),
            _ => self.type_error(key, node, "a map of keys"),
        }
    }

    /// Parses `HOST:PORT`, `[IPv6]:PORT`, or `HOST` with the default port. An empty string is
    /// treated as absent.
    pub fn address(&self, key: &str, port_default: u16) -> Option<HostPort> {
        let text = self.filled_text(key)?;
        self.parsed_address(key, &text, port_default)
    }

    /// Like `address`, for a listen address. An omitted host means all local addresses, `*`.
    pub fn listening_address(&self, key: &str, port_default: u16) -> Option<HostPort> {
        let text = self.filled_text(key)?;
        self.parsed_listening(key, &text, port_default)
    }

    /// Like `listening_address`, but parses `text`, which came from `key`.
    pub fn parsed_listening(&self, key: &str, text: &str, port_default: u16) -> Option<HostPort> {
        let everywhere = text.trim().starts_with(':') && !text.trim().starts_with("::");
        let text: &str = if everywhere { &format!("*{}", text.trim()) } else { text };
        self.parsed_address(key, text, port_default)
    }

    /// Like `address`, but parses `text`, which came from `key`.
    pub fn parsed_address(&self, key: &str, text: &str, port_default: u16) -> Option<HostPort> {
        let parsed = HostPort::parse(text, port_default).ok().filter(|_| !is_bare_port(text));
        if parsed.is_none() {
            let example = format!("write HOST:PORT, for example 10.0.0.1:{port_default}");
            self.fault(key, format!("`{text}` is not an address; {example}"));
        }
        parsed
    }
}

/// Returns true for a bare port such as `8008`, which would otherwise be parsed as a host name.
fn is_bare_port(text: &str) -> bool {
    let text = text.trim();
    (2..=5).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_digit())
}

fn unit_hint(base: Option<&str>) -> String {
    base.map(|unit| format!(" (in {unit}, or with a unit)")).unwrap_or_default()
}

/// Describes the type of a value without revealing its content, which may be secret.
fn describe(node: &Node) -> &'static str {
    match &node.kind {
        Kind::Scalar(Value::Null) => "empty",
        Kind::Scalar(Value::Bool(_)) => "a boolean",
        Kind::Scalar(Value::Number(_)) => "a number",
        Kind::Scalar(_) => "a string",
        Kind::List(_) => "a list",
        Kind::Map(_) => "a map",
    }
}

#[cfg(test)]
mod tests;
