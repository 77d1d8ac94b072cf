//! Parses YAML into a tree in which every value records its source location.
//!
//! Like Patroni's parser, this follows YAML 1.1: `on` is true, `0755` is octal where a number is
//! expected, and the last of two duplicate keys wins.
use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use serde::Deserialize;
use serde::de::{Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::Value;
use serde_saphyr::{Location, Spanned};

use super::diagnostics::{Fault, Place, Report};
use super::entries::Entries;
use super::tree::{Kind, Node, join};
use super::{characters, yaml_errors};
use crate::problem::Problem;

/// Maximum number of comments without a preceding space. Each requires parsing the text again.
const UNSEPARATED_COMMENTS_MAX: usize = 100;
pub(super) const DUPLICATE: &str = "is a duplicate key, which hides the first value; remove one";

/// Parses one YAML text. A text without a value yields null. Returns an error for invalid YAML.
/// Duplicate keys and misleading characters are added to `report`.
pub fn parse(source: &Arc<str>, text: &str, report: &Report) -> Result<Node, Fault> {
    parse_with(source, text, report, Report::warn)
}

fn parse_with(
    source: &Arc<str>,
    text: &str,
    report: &Report,
    report_duplicate: fn(&Report, Fault),
) -> Result<Node, Fault> {
    let mut text = text.replace("\r\n", "\n").replace('\r', "\n");
    if let Some((repaired, warning)) = repair_indentation(source, &text) {
        text = repaired;
        report.warn(warning);
    }
    let raw = parse_repairing_comments(&mut text);
    let raw = raw.map_err(|error| yaml_errors::fault(source, &text, &error))?;
    // If every colon is followed by a no-break space, the whole text is a single string.
    if matches!(raw.value, Raw::Scalar(_))
        && text.contains([':', '\u{ff1a}'])
        && !text.trim_start().starts_with(['\'', '"'])
        && let Some(found) = characters::cause_of_syntax_error(&text, 0)
    {
        let place = Place::new(source, Some(found.line()));
        return Err(Fault::new(&place, "", format!("this line {}", found.message())));
    }
    Ok(TreeBuilder { source, text: &text, report, report_duplicate }.node(raw, ""))
}

/// Replaces the no-break spaces that indent keys, list items and comments. Returns the new text and
/// a warning, or `None` if nothing was replaced.
///
/// Only the parser can tell which lines belong to a value. It therefore reads a trial text in which
/// every line is indented with ordinary spaces.
pub fn repair_indentation(source: &str, text: &str) -> Option<(String, Fault)> {
    let mut trial: String = text.split_inclusive('\n').map(with_plain_indentation).collect();
    if trial == text {
        return None;
    }
    let mut values = BTreeMap::new();
    match parse_repairing_comments(&mut trial) {
        Ok(raw) => collect_values(&raw, &trial, &mut values),
        Err(_) if parse_repairing_comments(&mut text.to_owned()).is_ok() => return None,
        // Every line is repaired, so that the caller reports the other error.
        Err(_) => {}
    }
    let (mut repaired, mut first, mut offset) = (String::new(), None, 0);
    let lines = text.split_inclusive('\n').zip(trial.split_inclusive('\n'));
    for (index, (line, tried)) in lines.enumerate() {
        offset += tried.len();
        let content = offset - tried.trim_start_matches(' ').len();
        let is_value = values.range(..=content).next_back().is_some_and(|(_, end)| content < *end);
        let used = if is_value { line.to_owned() } else { with_plain_indentation(line) };
        first = first.or((used != line).then_some(index + 1));
        repaired.push_str(&used);
    }
    let message = "the indentation contains no-break spaces, first on this line; Surus reads them as \
                   ordinary spaces, but other programs do not, so replace them";
    Some((repaired, Fault::new(&Place::new(&Arc::from(source), Some(first?)), "", message)))
}

fn with_plain_indentation(line: &str) -> String {
    let content = line.trim_start_matches([' ', '\u{a0}', '\u{2007}', '\u{202f}']);
    " ".repeat(line[..line.len() - content.len()].chars().count()) + content
}

/// Maps the first byte of each scalar value to its end. The preceding white space counts as part of
/// the value, except in a flow sequence.
fn collect_values(raw: &Spanned<Raw>, text: &str, values: &mut BTreeMap<usize, usize>) {
    match &raw.value {
        Raw::List(items) => items.iter().for_each(|item| collect_values(item, text, values)),
        Raw::Map(pairs) => pairs.iter().for_each(|(_, it)| collect_values(it, text, values)),
        Raw::Scalar(Value::Null) => {}
        Raw::Scalar(_) | Raw::OutOfRange => {
            let Some(Range { start, end }) = bytes_of(&raw.referenced) else { return };
            let before = text.get(..start).unwrap_or_default().trim_ascii_end();
            values.insert(if before.ends_with(['[', ',']) { start + 1 } else { before.len() }, end);
        }
    }
}

/// Parses `text`, into which it inserts a space before each comment that lacks one.
fn parse_repairing_comments(text: &mut String) -> Result<Spanned<Raw>, Box<serde_saphyr::Error>> {
    let mut repairs = 0..UNSEPARATED_COMMENTS_MAX;
    loop {
        let error = match parse_raw(text) {
            Ok(raw) => return Ok(raw),
            Err(error) => error,
        };
        match yaml_errors::unseparated_comment(&error, text).zip(repairs.next()) {
            Some((at, _)) => text.insert(at, ' '),
            None => return Err(error),
        }
    }
}

fn parse_raw(text: &str) -> Result<Spanned<Raw>, Box<serde_saphyr::Error>> {
    let options = serde_saphyr::options! {
        budget: yaml_errors::budget(),
        duplicate_keys: serde_saphyr::DuplicateKeyPolicy::PassThrough,
        emit_comments: false,
        legacy_octal_numbers: true,
        lowercase_radix_prefixes_only: true,
        non_finite_float_policy: serde_saphyr::NonFiniteFloatPolicy::PassThrough,
        with_snippet: false,
    };
    serde_saphyr::from_str_with_options(text, options).map_err(Box::new)
}

/// Parses one YAML text into a value by the same rules as the configuration file, so numbers with a
/// leading zero stay as written. An empty text yields null.
///
/// # Errors
/// Returns an error if the text is not valid YAML, has a duplicate key, or has a key or value that
/// the configuration file must not have either, such as one with an invisible character.
pub fn value(text: &str) -> Result<Value, Problem> {
    if text.trim().is_empty() {
        return Ok(Value::Null);
    }
    let report = Report::default();
    let node = parse_with(&Arc::from("YAML"), text, &report, Report::fault);
    let node = node.map_err(|fault| fault.to_string())?;
    match report.finish().0.first() {
        Some(fault) => Err(fault.to_string().into()),
        None => Ok(node.value()),
    }
}

type RawPair = (Spanned<String>, Spanned<Raw>);

/// Converts the parser's spans into locations, and interprets scalars as Patroni's parser does.
struct TreeBuilder<'a> {
    source: &'a Arc<str>,
    text: &'a str,
    report: &'a Report,
    report_duplicate: fn(&Report, Fault),
}

impl TreeBuilder<'_> {
    fn node(&self, raw: Spanned<Raw>, path: &str) -> Node {
        if let (Raw::Scalar(Value::String(_)), Some(written)) =
            (&raw.value, self.spelling(&raw.defined))
            && !path.is_empty()
        {
            let place = Place::new(self.source, line_of(&raw.defined));
            characters::check_value(written.trim_ascii(), &place, path, self.report);
        }
        let kind = match raw.value {
            Raw::Scalar(value) => Kind::Scalar(as_yaml_1_1(value, self.spelling(&raw.defined))),
            Raw::OutOfRange => {
                Kind::Scalar(Value::from(self.spelling(&raw.defined).unwrap_or_default().trim()))
            }
            Raw::List(items) => {
                Kind::List(items.into_iter().map(|item| self.node(item, path)).collect())
            }
            Raw::Map(pairs) => Kind::Map(self.entries(pairs, path)),
        };
        Node { place: Place::new(self.source, line_of(&raw.referenced)), kind }
    }

    /// Returns a map's entries, each located at its key's line. The last duplicate key wins.
    fn entries(&self, pairs: Vec<RawPair>, path: &str) -> Entries<Node> {
        let mut entries = Entries::default();
        for (key, value) in pairs {
            let place = Place::new(self.source, line_of(&key.defined));
            let written = self.spelling(&key.defined).unwrap_or(&key.value);
            characters::check_key(written, &place, path, self.report);
            let here = join(path, &key.value);
            let written = self.spelling(&value.defined).unwrap_or_default().trim();
            let mut node = self.node(value, &here);
            node.place.line = line_of(&key.referenced);
            self.check(&key.defined, &node, &here);
            self.check_truncated_password(&key.defined, &node, &here);
            self.check_number(written, &node, &here);
            if entries.find(&key.value).is_some() {
                (self.report_duplicate)(self.report, Fault::new(&node.place, &here, DUPLICATE));
            }
            entries.insert(key.value, node);
        }
        entries
    }

    /// Reports a value that differs from the written text, making a password wrong or empty.
    fn check(&self, key: &Location, node: &Node, path: &str) {
        let Kind::Scalar(value) = &node.kind else { return };
        let is_tag = |text: &str| text.starts_with('!') && !text.starts_with("!!");
        if self.text_after(key).is_some_and(is_tag) {
            let message = "starts with `!`, which YAML treats as a type tag and not as text; put the value \
                 in quotes (Surus does not decrypt `!vault`)";
            self.report.fault(Fault::new(&node.place, path, message));
        }
        if value.as_str().is_some_and(|text| text.contains(char::REPLACEMENT_CHARACTER)) {
            let message = "contains characters that are not valid UTF-8; save the file as UTF-8";
            self.report.warn(Fault::new(&node.place, path, message));
        }
    }

    /// Reports a password or name that YAML parses as a number and thereby alters. For example,
    /// `1.10` becomes `1.1`, as in Patroni.
    fn check_number(&self, written: &str, node: &Node, path: &str) {
        let Kind::Scalar(Value::Number(number)) = &node.kind else { return };
        let is_text = path.contains("password") || path.ends_with("name") || path == "scope";
        if is_text && !written.is_empty() && number.to_string() != written {
            let message =
                "is parsed as a number by YAML, which changes it; put the value in quotes";
            self.report.warn(Fault::new(&node.place, path, message));
        }
    }

    /// Reports a password that YAML parses wholly or partly as a comment or an anchor. An intended
    /// comment is assumed to have a space after the `#`.
    fn check_truncated_password(&self, key: &Location, node: &Node, path: &str) {
        let left: &str = match &node.kind {
            Kind::Scalar(Value::Null) => "",
            Kind::Scalar(Value::String(text)) => text,
            _ => return,
        };
        let is_other = |end: &&str| path.ends_with(*end);
        let is_password =
            path.contains("password") && !["_file", "password_encryption"].iter().any(is_other);
        let text_after =
            self.text_after(key).and_then(|text| text.strip_prefix(left)).unwrap_or_default();
        let text_after = text_after.trim_start_matches([' ', '\t']);
        let comment = text_after.strip_prefix('#').and_then(|text| text.chars().next());
        let is_truncated = comment.is_some_and(|first| !first.is_whitespace())
            || left.is_empty() && text_after.starts_with('&');
        if is_password && is_truncated {
            let message = "is truncated or empty, because in YAML `#` starts a comment and `&` starts an \
                 anchor; put the value in quotes";
            self.report.warn(Fault::new(&node.place, path, message));
        }
    }

    /// Returns the source text after a key and its colon.
    fn text_after(&self, key: &Location) -> Option<&str> {
        let value = self.text.get(bytes_of(key)?.end..)?.trim_start().strip_prefix(':')?;
        Some(value.trim_start_matches([' ', '\t']))
    }

    /// Returns the source text of a scalar.
    fn spelling(&self, at: &Location) -> Option<&str> {
        self.text.get(bytes_of(at)?)
    }
}

fn bytes_of(at: &Location) -> Option<Range<usize>> {
    let start = usize::try_from(at.span().byte_offset()?).ok()?;
    let length = usize::try_from(at.span().byte_len()?).ok()?;
    Some(start..start.checked_add(length)?)
}

fn line_of(at: &Location) -> Option<usize> {
    usize::try_from(at.line()).ok().filter(|line| *line > 0)
}

/// Converts back to strings the scalars that this parser interprets but Patroni's does not: `y`,
/// `n`, `0o17`, `1e3` and `1.5e3`. Digits with a leading zero also stay as written, so that a
/// password keeps its zeros. Code that needs a number parses them as octal.
fn as_yaml_1_1(value: Value, spelling: Option<&str>) -> Value {
    let Some(word) = spelling.map(str::trim).filter(|word| !word.is_empty()) else { return value };
    let exponent = word.to_lowercase().split_once('e').map(|(_, power)| power.to_string());
    let signed = exponent.is_none_or(|power| power.starts_with(['+', '-']));
    let is_word = match &value {
        Value::Bool(_) => word.len() == 1,
        Value::Number(number) if number.is_f64() => !word.contains('.') || !signed,
        Value::Number(_) => {
            let digits = word.trim_start_matches(['+', '-']);
            let leading_zero = digits.starts_with('0') && digits.len() > 1 && !digits.contains('x');
            leading_zero && !digits.contains('b')
        }
        _ => false,
    };
    if is_word { Value::from(word) } else { value }
}

/// The parser's output before locations are resolved.
enum Raw {
    Scalar(Value),
    /// `.inf`, or a number that overflows, such as the password `12e345`. It stays as written.
    OutOfRange,
    List(Vec<Spanned<Raw>>),
    Map(Vec<RawPair>),
}

impl<'de> Deserialize<'de> for Raw {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Raw, D::Error> {
        deserializer.deserialize_any(RawVisitor)
    }
}

struct RawVisitor;

impl<'de> Visitor<'de> for RawVisitor {
    type Value = Raw;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value")
    }

    fn visit_unit<E>(self) -> Result<Raw, E> {
        Ok(Raw::Scalar(Value::Null))
    }

    fn visit_none<E>(self) -> Result<Raw, E> {
        Ok(Raw::Scalar(Value::Null))
    }

    fn visit_bool<E>(self, value: bool) -> Result<Raw, E> {
        Ok(Raw::Scalar(value.into()))
    }

    fn visit_i64<E>(self, value: i64) -> Result<Raw, E> {
        Ok(Raw::Scalar(value.into()))
    }

    fn visit_u64<E>(self, value: u64) -> Result<Raw, E> {
        Ok(Raw::Scalar(value.into()))
    }

    fn visit_i128<E>(self, _: i128) -> Result<Raw, E> {
        Ok(Raw::OutOfRange)
    }

    fn visit_u128<E>(self, _: u128) -> Result<Raw, E> {
        Ok(Raw::OutOfRange)
    }

    fn visit_f64<E>(self, value: f64) -> Result<Raw, E> {
        let number = serde_json::Number::from_f64(value);
        Ok(number.map_or(Raw::OutOfRange, |number| Raw::Scalar(Value::Number(number))))
    }

    fn visit_str<E>(self, value: &str) -> Result<Raw, E> {
        Ok(Raw::Scalar(value.into()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<Raw, A::Error> {
        let mut items = Vec::new();
        while let Some(item) = seq.next_element()? {
            items.push(item);
        }
        Ok(Raw::List(items))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Raw, A::Error> {
        let mut pairs = Vec::new();
        while let Some(pair) = map.next_entry()? {
            pairs.push(pair);
        }
        Ok(Raw::Map(pairs))
    }
}

#[cfg(test)]
mod tests;
