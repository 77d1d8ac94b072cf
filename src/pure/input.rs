//! Decodes the text that users supply in files and requests, and names its invisible characters.
//!
//! Editors, PowerShell and web pages add characters that a user cannot see. An error names such a
//! character. Files and request bodies can be UTF-8, or UTF-16 with a byte order mark, and can have
//! CRLF line endings.
//!
//! The readers enforce the size limits in `docs/limits.md`. A larger file is refused before it is
//! read, and a pipe or device is read only up to the limit.
use std::collections::BTreeSet;

use encoding_rs::UTF_8;

use crate::problem::{Problem, problem};

/// Maximum size of a file with recorded state: a dump, a simulation history or a snapshot.
pub const RECORDING_BYTES_MAX: u64 = 64 << 20;

/// Returns the text of a file without its byte order mark. Only a mark selects UTF-16.
///
/// # Errors
/// Returns an error with the first line that has a null character or is not valid in the encoding.
pub fn decode(bytes: &[u8]) -> Result<String, Problem> {
    let (text, encoding, is_malformed) = UTF_8.decode(bytes);
    let line_of = |character| text.find(character).map(|at| text[..at].split('\n').count());
    if let Some(line) = line_of('\0') {
        return Err(problem!(
            "line {line} contains a null character, as in UTF-16 without a byte order mark; save \
             the text as UTF-8"
        ));
    }
    match line_of(char::REPLACEMENT_CHARACTER).filter(|_| is_malformed) {
        Some(line) => Err(problem!(
            "line {line} is not valid {} text; save the text as UTF-8",
            encoding.name()
        )),
        None => Ok(text.into_owned()),
    }
}

/// Returns the text of a file without its byte order mark. Invalid bytes become U+FFFD, which suits
/// a format in which they can be harmless, as in a comment.
pub fn decode_lossy(bytes: &[u8]) -> String {
    UTF_8.decode(bytes).0.into_owned()
}

/// Decodes a JSON text, and checks it for the mistakes that a parser would miss or explain badly.
/// The result need not be valid JSON.
///
/// # Errors
/// Returns the errors of [`decode`]. Returns an error for an invisible character or a typographic
/// quotation mark outside a string, and for a key that occurs twice in an object. Returns an error
/// for a text with so many values that parsing it could exhaust the memory.
pub fn decode_json(bytes: &[u8]) -> Result<String, Problem> {
    let text = decode(bytes)?;
    // The findings would be misleading for another format, which the parser refuses at once.
    if text.trim_start().starts_with(|c: char| c.is_ascii_graphic() && !"{[\"".contains(c)) {
        return Ok(text);
    }
    let (mut opened_at, mut is_escaped, mut last_string) = (None, false, "");
    let (mut keys, mut objects, mut line) = (BTreeSet::new(), Vec::new(), 1);
    let mut tree_bytes = 0;
    for (at, character) in text.char_indices() {
        line += usize::from(character == '\n');
        tree_bytes += if opened_at.is_none() { parsed_bytes(character) } else { 0 };
        if tree_bytes > TREE_BYTES_MAX {
            return Err("too many JSON values; check that this is the intended file".into());
        }
        match (opened_at, character) {
            (Some(_), _) if is_escaped => is_escaped = false,
            (Some(_), '\\') => is_escaped = true,
            (Some(start), '"') => (opened_at, last_string) = (None, &text[start..=at]),
            (Some(_), _) => {}
            (None, '"') => opened_at = Some(at),
            // The parser refuses this depth, so the rest of the text does not matter.
            (None, '{') if objects.len() > PARSER_DEPTH_MAX => break,
            (None, '{') => objects.push(std::mem::take(&mut keys)),
            (None, '}') => keys = objects.pop().unwrap_or_default(),
            (None, ':') => {
                let key = std::mem::take(&mut last_string);
                if !key.is_empty() && !objects.is_empty() && !keys.insert(key) {
                    return Err(problem!("line {line}: duplicate key {key:.80}; remove one"));
                }
            }
            (None, '“' | '”' | '„') => {
                return Err(problem!(
                    "line {line}: {character} is a typographic quotation mark; replace it with \""
                ));
            }
            (None, _) if !character.is_ascii() => {
                if let Some(name) = describe_invisible(character) {
                    return Err(problem!(
                        "line {line} contains {name} outside a string; remove it"
                    ));
                }
            }
            (None, _) => {}
        }
    }
    Ok(text)
}

/// The memory that a parsed text may occupy. A dump of the maximum size needs about as much.
const TREE_BYTES_MAX: usize = 512 << 20;

/// Estimates the memory that serde_json allocates for a structural character.
fn parsed_bytes(character: char) -> usize {
    match character {
        '{' => 512,
        '[' => 320,
        ',' => 144,
        ':' => 64,
        _ => 0,
    }
}

/// The recursion limit of serde_json.
const PARSER_DEPTH_MAX: usize = 128;

/// Returns the name of a character that is invisible or looks like a space.
pub(crate) fn invisible(c: char) -> Option<&'static str> {
    Some(match c {
        ' ' | '\t' | '\n' => return None,
        '\0' => "null character, as in UTF-16 text",
        '\r' => "carriage return",
        '\u{a0}' | '\u{2007}' | '\u{202f}' => "no-break space",
        '\u{ad}' => "soft hyphen",
        '\u{85}' | '\u{2028}' | '\u{2029}' => "Unicode line separator",
        '\u{200b}' | '\u{180e}' => "zero-width space",
        '\u{34f}' | '\u{200c}' | '\u{200d}' | '\u{2060}'..='\u{2064}' => "zero-width character",
        '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => {
            "text direction mark"
        }
        '\u{feff}' => "byte order mark",
        _ if c.is_control() => "control character",
        _ if c.is_whitespace() => "Unicode space",
        _ => return None,
    })
}

/// Returns true if the character has no glyph and is not a plain space, a tab or a newline.
pub fn is_invisible(character: char) -> bool {
    invisible(character).is_some()
}

/// Names the first invisible character of `text`, for example `a no-break space (U+00A0)`.
pub fn first_invisible(text: &str) -> Option<String> {
    text.chars().find_map(describe_invisible)
}

fn describe_invisible(character: char) -> Option<String> {
    Some(format!("a {} (U+{:04X})", invisible(character)?, u32::from(character)))
}

#[cfg(test)]
mod tests;
