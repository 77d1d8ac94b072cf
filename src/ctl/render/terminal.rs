//! Adapts text to the terminal: its width, line wrapping and control characters.
use std::{env, io};

use comfy_table::Table;
use textwrap::{Options, WordSplitter};

/// Output is never narrower than this, because it would be unreadable.
const WIDTH_MIN: usize = 20;

/// Returns the number of columns available for output: `COLUMNS` if it is set, and otherwise the
/// width of the terminal. Returns `None` if standard output is a pipe or a file.
pub(crate) fn width() -> Option<usize> {
    let given = env::var("COLUMNS").ok().and_then(|text| text.trim().parse::<u16>().ok());
    let measured = || rustix::termios::tcgetwinsize(io::stdout()).ok().map(|size| size.ws_col);
    let columns = given.filter(|columns| *columns > 0).or_else(measured)?;
    (columns > 0).then(|| usize::from(columns).max(WIDTH_MIN))
}

/// Wraps each line at spaces if a width is known, and escapes control characters. Continuation
/// lines are indented by two more spaces. A word or command is never split, so that it can be
/// copied.
pub(crate) fn wrap(text: &str, width: Option<usize>) -> String {
    let text = printable(text);
    let Some(width) = width else { return text };
    text.split('\n').map(|line| wrap_line(line, width)).collect::<Vec<_>>().join("\n")
}

fn wrap_line(line: &str, width: usize) -> String {
    let words = line.trim_start();
    let indent = &line[..line.len() - words.len()];
    let hanging = format!("{indent}  ");
    let options = Options::new(width).initial_indent(indent).subsequent_indent(&hanging);
    let options = options.break_words(false).word_splitter(WordSplitter::NoHyphenation);
    with_whole_commands(words, |words| textwrap::fill(words, options))
}

/// Calls `wrap` with a form of `text` in which everything between two backquotes is one word.
pub(crate) fn with_whole_commands(text: &str, wrap: impl FnOnce(&str) -> String) -> String {
    /// A character for private use, which is one column wide.
    const GLUE: &str = "\u{e000}";
    let mut parts: Vec<String> = text.split('`').map(str::to_owned).collect();
    let closed = parts.len() - 1;
    parts[..closed].iter_mut().skip(1).step_by(2).for_each(|it| *it = it.replace(' ', GLUE));
    wrap(&parts.join("`")).replace(GLUE, " ")
}

/// Escapes all control characters except newline and tab, so that a name or message from the
/// cluster cannot control the terminal.
pub(crate) fn printable(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    for character in text.chars() {
        match is_control(character) && !matches!(character, '\n' | '\t') {
            true => shown.extend(character.escape_default()),
            false => shown.push(character),
        }
    }
    shown
}

/// Returns true for a control character, a Unicode line separator, or a character that changes the
/// direction of the following text.
pub(super) fn is_control(character: char) -> bool {
    character.is_control() || matches!(character, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Returns the number of terminal columns that the longest line of `text` occupies.
pub(super) fn width_of(text: &str) -> usize {
    if text.is_ascii() {
        return text.lines().map(str::len).max().unwrap_or_default();
    }
    // comfy-table knows which characters occupy two columns or none.
    let widths = Table::new().add_row([text]).column_max_content_widths();
    widths.first().copied().map_or(0, usize::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_line_wraps_with_hanging_indent() {
        let text = " pg2: could not start PostgreSQL\n        to: pg1";
        assert_eq!(wrap(text, Some(21)), " pg2: could not start\n   PostgreSQL\n        to: pg1");
        assert_eq!(wrap(text, None), text);
    }

    #[test]
    fn long_word_is_not_split() {
        let token = "x-y/".repeat(13);
        assert_eq!(
            wrap(&format!("token: {token} ok"), Some(20)),
            format!("token:\n  {token}\n  ok")
        );
    }

    #[test]
    fn command_is_not_split() {
        let text = "then run `surus ctl reinit main 'a  b'` or `c d";
        assert_eq!(wrap(text, Some(20)), "then run\n  `surus ctl reinit main 'a  b'`\n  or `c d");
    }

    #[test]
    fn wide_characters_count_as_two_columns() {
        assert_eq!(wrap("東京 大阪 京都", Some(10)), "東京 大阪\n  京都");
    }

    #[test]
    fn control_characters_are_escaped() {
        assert_eq!(wrap("a\u{1b}[2J\r\u{9b}é\n", None), "a\\u{1b}[2J\\r\\u{9b}é\n");
    }
}
