//! Finds invisible and typographic characters, which web pages and word processors put in place of
//! ASCII ones. YAML reads them as ordinary text, so they become part of a key or a value.
use serde_json::Value;

use super::diagnostics::{Fault, Place, Report};
use super::unknown_keys::STORES;
use crate::config::redact::is_secret_name;
use crate::config::value::scalar::{parse_bool, parse_int};
use crate::input::invisible;

/// Returns the name of a character that resembles ASCII punctuation.
fn typographic(c: char) -> Option<&'static str> {
    match c {
        '\u{2018}'..='\u{201f}' | '\u{ab}' | '\u{bb}' => Some("typographic quote"),
        '\u{2010}'..='\u{2015}' | '\u{2212}' => Some("typographic dash"),
        '\u{ff1a}' => Some("full-width colon"),
        _ => None,
    }
}

/// Returns the name of a character that is a mistake in a key or in the indentation.
fn misleading(c: char) -> Option<&'static str> {
    let is_undecodable = c == char::REPLACEMENT_CHARACTER;
    invisible(c).or(typographic(c)).or(is_undecodable.then_some("byte that is not valid UTF-8"))
}

/// A character that was found in a text.
pub(super) struct Found {
    character: char,
    name: &'static str,
    /// The number of line breaks before the character.
    lines_before: usize,
}

impl Found {
    fn first(text: &str, name_of: fn(char) -> Option<&'static str>) -> Option<Found> {
        let named = |(at, character)| Some((at, character, name_of(character)?));
        let (at, character, name) = text.char_indices().find_map(named)?;
        Some(Found { character, name, lines_before: text[..at].matches('\n').count() })
    }

    /// Returns the character's line in the searched text, starting at 1.
    pub(super) fn line(&self) -> usize {
        self.lines_before + 1
    }

    /// Returns the problem and its remedy, worded to follow a key.
    pub(super) fn message(&self) -> String {
        let remedy = match self.character {
            '\r' | '\0' | char::REPLACEMENT_CHARACTER => {
                "save the text as UTF-8 with Unix line ends"
            }
            c if typographic(c).is_some() => "replace it with the ASCII character",
            c if c.is_whitespace() => "replace it with an ordinary space or remove it",
            _ => "remove it",
        };
        format!("contains U+{:04X} ({}); {remedy}", u32::from(self.character), self.name)
    }

    fn fault(&self, place: &Place, path: &str, message: String) -> Fault {
        let line = place.line.map(|line| line + self.lines_before);
        Fault::new(&Place::new(&place.source, line), path, message)
    }
}

/// Returns the character that most likely caused a syntax error at the line `near`: one in any key
/// or indentation, or in a value on that line or the one before it. Ignores comments and secrets.
pub(super) fn cause_of_syntax_error(text: &str, near: usize) -> Option<Found> {
    text.lines().enumerate().find_map(|(index, line)| {
        let is_comment = |at: &usize| *at == 0 || line[..*at].ends_with([' ', '\t']);
        let comment = line.match_indices('#').map(|(at, _)| at).find(is_comment);
        let code = &line[..comment.unwrap_or(line.len())];
        let is_near = (near.saturating_sub(1)..=near).contains(&(index + 1));
        let has_secret = || code.split([':', ' ', '{', ',']).any(is_secret_key);
        let examined = match code.split_once(": ") {
            Some((key, _)) if !is_near || has_secret() => key,
            _ => code,
        };
        Found::first(examined, misleading).map(|found| Found { lines_before: index, ..found })
    })
}

/// Reports a misleading character in a key. `path` is that of the map that contains the key.
pub(super) fn check_key(written: &str, place: &Place, path: &str, report: &Report) {
    let Some(found) = Found::first(written, misleading) else { return };
    // The key is not shown, because a no-break space after a colon can make a password part of it.
    report.fault(found.fault(place, path, format!("a key {}", found.message())));
}

/// Reports a misleading character in the value at `path`. `written` is the source text, so an
/// escape such as `"\u00a0"` is always accepted.
///
/// The character is an error if it would change a name, address, path or command. It causes a
/// warning where it may be intended or has no effect.
pub(super) fn check_value(written: &str, place: &Place, path: &str, report: &Report) {
    if written.is_ascii() && !written.contains(|c| invisible(c).is_some()) {
        return;
    }
    let key = path.rsplit('.').next().unwrap_or_default();
    if is_secret_key(key) {
        let is_odd = |c| invisible(c).or(typographic(c)).is_some();
        if written.starts_with(is_odd) || written.ends_with(is_odd) {
            let message = "begins or ends with an invisible or typographic character, which is \
                           part of the value; remove it, or put the value in ASCII quotes";
            report.warn(Fault::new(place, path, message));
        }
        return;
    }
    let (found, is_mistake) = match Found::first(written, invisible) {
        Some(found) => (found, !is_ignored_padding(written, key)),
        None => match Found::first(written, typographic) {
            Some(found) => (found, written.starts_with(|c| typographic(c).is_some())),
            None => return,
        },
    };
    if is_mistake && !is_free_text(path) {
        report.fault(found.fault(place, path, found.message()));
    } else {
        report.warn(found.fault(place, path, format!("{} unless it is intended", found.message())));
    }
}

fn is_secret_key(key: &str) -> bool {
    key == "auth" || is_secret_name(key)
}

/// Returns true for white space around a number, boolean or address, which their parsers skip.
fn is_ignored_padding(written: &str, key: &str) -> bool {
    let bare = written.trim();
    let value = Value::from(bare);
    let is_address = ["listen", "_address", "_addr", "_addrs"].iter().any(|end| key.ends_with(end));
    let is_text = ["name", "scope", "namespace", "database", "username"].contains(&key);
    let is_typed = parse_bool(&value).is_some() || parse_int(&value, None).is_some();
    !bare.contains(|c| invisible(c).is_some()) && (is_address || is_typed && !is_text)
}

/// Returns true for a value that is only displayed, or that Surus does not read.
fn is_free_text(path: &str) -> bool {
    const KEYS: [&str; 7] = [
        "format",
        "dateformat",
        "static_fields",
        "http_extra_headers",
        "https_extra_headers",
        "log_line_prefix",
        "loggers",
    ];
    let section = path.split('.').next().unwrap_or_default();
    let is_label = section == "tags" && path != "tags" && path != "tags.replicatefrom";
    is_label || STORES.contains(&section) || path.split('.').any(|key| KEYS.contains(&key))
}
