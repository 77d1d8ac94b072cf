//! Reduces a dump to what is known to be harmless, so that it can be attached to a public report.
//!
//! The configuration is reduced as for a client other than an admin. Log lines and the output of
//! programs are filtered word by word. The values that the configuration hides are also removed
//! from all other texts.
use std::collections::BTreeSet;

use serde_json::{Map, Value};

use super::words::{Vocabulary, has_harmless_form, is_separator, replace_words};
use crate::api::events;
use crate::api::format::strip_output::{LINES, without_output};
use crate::config::public::hide_in_dump;
use crate::config::redact::HIDDEN;

/// The configuration file and the dynamic configuration.
const CONFIGURATIONS: [&str; 2] = ["/config", "/cluster/config"];
/// Hidden fields of the configuration that contain only Surus's own words and the names of options.
const WITHOUT_SECRETS: [&str; 4] = ["warnings", "format", "json", "name"];
/// A shorter word of a hidden value would match too many unrelated words.
const PRIVATE_CHARS_MIN: usize = 6;
/// Phrases that precede a callback's output or PostgreSQL's log, besides those of `strip_output`.
const QUOTATIONS: [&str; 8] = [
    " succeeded: ",
    " during recovery: ",
    " still running: ",
    "PANIC: ",
    "FATAL: ",
    "ERROR: ",
    "WARNING: ",
    "LOG: ",
];

/// The place of a string in a dump.
#[derive(Clone, Copy, PartialEq)]
enum Place {
    Log,
    Output,
    Other,
}

/// Hides everything in one node's dump that is not known to be harmless.
pub fn hide_private(dump: &mut Value) {
    let before = CONFIGURATIONS.map(|path| dump.pointer(path).cloned().unwrap_or_default());
    hide_in_dump(dump);
    let mut hidden = BTreeSet::new();
    for (path, before) in CONFIGURATIONS.iter().zip(&before) {
        collect_hidden(before, dump.pointer(path).unwrap_or(&Value::Null), &mut hidden);
    }
    let events = dump.pointer_mut("/cluster/events").and_then(Value::as_array_mut);
    for event in events.into_iter().flatten() {
        if let Some(Value::String(what)) = event.get_mut("what") {
            hide_in_request(what);
        }
    }
    let private = remove_copies(dump, &hidden);
    let vocabulary = Vocabulary { known: single_words(dump), private };
    each_string(dump, Place::Other, &mut |text, place| {
        let quotations = QUOTATIONS.iter().filter_map(|it| Some(text.find(it)? + it.len()));
        let (own, quoted) = text.split_at(quotations.fold(without_output(text).len(), usize::min));
        *text = match place {
            Place::Log => vocabulary.message(own) + &vocabulary.output(quoted),
            Place::Output => vocabulary.output(text),
            Place::Other if quoted.is_empty() => return,
            Place::Other => own.to_owned() + &vocabulary.output(quoted),
        };
    });
}

/// Collects the values that differ in the two forms of a configuration, each with its replacement.
fn collect_hidden(before: &Value, after: &Value, hidden: &mut BTreeSet<(String, String)>) {
    match before {
        Value::Object(fields) => {
            let fields = fields.iter().filter(|(key, _)| !WITHOUT_SECRETS.contains(&key.as_str()));
            fields.for_each(|(key, value)| collect_hidden(value, &after[key], hidden));
        }
        Value::Array(items) => {
            items.iter().enumerate().for_each(|(at, it)| collect_hidden(it, &after[at], hidden));
        }
        _ if before == after => {}
        _ => {
            let text = before.as_str().map_or_else(|| before.to_string(), str::to_owned);
            hidden.insert((text, after.as_str().unwrap_or(HIDDEN).to_owned()));
        }
    }
}

/// Hides the private values in a recorded change of the dynamic configuration, which earlier
/// versions stored.
fn hide_in_request(what: &mut String) {
    let mut parts = what.splitn(3, ' ');
    let (Some(method @ ("PATCH" | "PUT")), Some(path), Some(body)) =
        (parts.next(), parts.next(), parts.next())
    else {
        return;
    };
    *what = match serde_json::from_str::<Map<String, Value>>(body) {
        Ok(body) => events::request(method, path, Some(&body)),
        // A long body is truncated.
        Err(_) => format!("{method} {path} {HIDDEN}"),
    };
}

/// Removes the hidden command lines, and their words that look like secrets, from every string.
/// Returns the words of the hidden values.
fn remove_copies(dump: &mut Value, hidden: &BTreeSet<(String, String)>) -> BTreeSet<String> {
    let is_line = |(text, shown): &&(String, String)| text.contains(' ') && shown != HIDDEN;
    let mut lines: Vec<_> = hidden.iter().filter(is_line).collect();
    // A command line may begin with another one.
    lines.reverse();
    each_string(dump, Place::Other, &mut |text, _| {
        for (line, shown) in &lines {
            if text.contains(line.as_str()) {
                *text = text.replace(line.as_str(), shown);
            }
        }
    });
    let mut private = BTreeSet::new();
    for (text, _) in hidden {
        let words = text.split(ends_argument).filter(|word| word.len() >= PRIVATE_CHARS_MIN);
        private.extend(words.map(str::to_owned));
    }
    // An argument may be a public value, such as the name of a member.
    for path in CONFIGURATIONS.iter().chain(&["/cluster/members"]) {
        let Some(public) = dump.pointer_mut(path) else { continue };
        each_string(public, Place::Other, &mut |text, _| {
            text.split(ends_argument).for_each(|word| _ = private.remove(word));
        });
    }
    let secrets: BTreeSet<&str> =
        private.iter().map(String::as_str).filter(|word| !has_harmless_form(word)).collect();
    each_string(dump, Place::Other, &mut |text, _| {
        if text.split(ends_argument).any(|word| secrets.contains(word)) {
            *text = replace_words(text, ends_argument, |_, word| {
                String::from(if secrets.contains(word) { HIDDEN } else { word })
            });
        }
    });
    private
}

fn ends_argument(c: char) -> bool {
    is_separator(c) || "=:@&".contains(c)
}

/// Returns the values that consist of one word, other than log lines and output.
fn single_words(dump: &mut Value) -> BTreeSet<String> {
    let mut words = BTreeSet::new();
    each_string(dump, Place::Other, &mut |text, place| {
        if place == Place::Other && !text.contains(' ') && !words.contains(text.as_str()) {
            words.insert(text.clone());
        }
    });
    words
}

fn each_string(value: &mut Value, place: Place, visit: &mut impl FnMut(&mut String, Place)) {
    match value {
        Value::String(text) => visit(text, place),
        Value::Array(items) => items.iter_mut().for_each(|item| each_string(item, place, visit)),
        Value::Object(fields) => {
            let is_log_line = fields.contains_key("level");
            for (key, value) in fields {
                let place = match key.as_str() {
                    "text" if is_log_line => Place::Log,
                    key if LINES.contains(&key) => Place::Output,
                    _ => place,
                };
                each_string(value, place, visit);
            }
        }
        _ => {}
    }
}
