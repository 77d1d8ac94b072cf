//! Keeps the last output of a running command in a form that can be logged and shown.
use std::collections::VecDeque;

use crate::log::redact;

const LINES_MAX: usize = 5;
const LINE_CHARS_MAX: usize = 200;
/// The part of a line that is examined.
const LINE_BYTES_MAX: usize = 2048;

/// The last lines of both streams, in the order of their arrival.
#[derive(Clone, Debug, Default)]
pub(super) struct LastLines {
    /// The lines with their secrets redacted.
    complete: VecDeque<String>,
    /// The lines that have no terminator yet, in the form in which they are shown.
    pub(super) unfinished: Vec<String>,
}

impl LastLines {
    /// Adds a redacted line, unless it repeats the previous one.
    pub(super) fn push(&mut self, line: &str) {
        let line: String = line.chars().take(LINE_BYTES_MAX).collect();
        if self.complete.back() != Some(&line) {
            self.complete.push_back(line);
        }
        if self.complete.len() > LINES_MAX {
            self.complete.pop_front();
        }
    }

    /// Replaces the unfinished line of each stream.
    pub(super) fn set_unfinished(&mut self, streams: [&[u8]; 2]) {
        let line = |bytes: &[u8]| {
            let text = String::from_utf8_lossy(&bytes[..bytes.len().min(LINE_BYTES_MAX)]);
            let line = cleaned(&redact::redact(&text)?)?;
            Some(shortened(&redact::hide_start_of_secret(&line)))
        };
        self.unfinished = streams.into_iter().filter_map(line).collect();
    }

    pub(super) fn shown(&self) -> Vec<String> {
        let complete = self.complete.iter().filter_map(|line| cleaned(line));
        let mut lines: Vec<String> = complete.map(|line| shortened(&line)).collect();
        lines.extend(self.unfinished.iter().cloned());
        lines.split_off(lines.len().saturating_sub(LINES_MAX))
    }
}

/// Removes escape sequences and control characters, and returns `None` if nothing remains. The line
/// is redacted again, because the removal can reveal a secret, for example in UTF-16.
fn cleaned(line: &str) -> Option<String> {
    let mut text = String::new();
    let mut chars = line.chars().peekable();
    while let Some(next) = chars.next() {
        if next == '\u{1b}' && chars.next_if_eq(&'[').is_some() {
            // A control sequence ends with a character of this range. Source: ECMA-48, section 5.4.
            chars.find(|it| ('@'..='~').contains(it));
        } else if next.is_whitespace() {
            text.push(' ');
        } else if !next.is_control() {
            text.push(next);
        }
    }
    redact::redact(text.trim()).filter(|text| !text.is_empty())
}

fn shortened(line: &str) -> String {
    match line.char_indices().nth(LINE_CHARS_MAX) {
        Some((end, _)) => format!("{}…", &line[..end]),
        None => line.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_bytes_become_one_short_printable_line_without_secrets() {
        let utf16: Vec<u8> = "password=one x".encode_utf16().flat_map(u16::to_le_bytes).collect();
        let (endless, cut) = (vec![b'.'; 1 << 20], ".".repeat(LINE_CHARS_MAX) + "…");
        let cases: [(&[u8], &str); 5] = [
            (b"\x1b[1;31mlocked\x1b[0m\x07\tby pg2 ", "locked by pg2"),
            (b"Ger\xe4t belegt", "Ger\u{fffd}t belegt"),
            (b"host=h password=one", "host=h password=<secret>"),
            (&utf16, "password=<secret> x"),
            (&endless, &cut),
        ];
        for (bytes, wanted) in cases {
            let mut lines = LastLines::default();
            lines.push(&redact::redact(&String::from_utf8_lossy(bytes)).expect("a line"));
            lines.set_unfinished([b"", bytes]);
            assert_eq!(lines.shown(), [wanted, wanted]);
        }
    }

    #[test]
    fn only_last_distinct_lines_are_kept() {
        let mut lines = LastLines::default();
        for line in ["1", "2", "3", "4", "5", "6", "6"] {
            lines.push(line);
        }
        lines.set_unfinished([b"7", b""]);
        assert_eq!(lines.shown(), ["3", "4", "5", "6", "7"]);
    }
}
