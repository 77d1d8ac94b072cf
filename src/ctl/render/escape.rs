//! Escapes users' text for the output formats that have one record per line.
use super::terminal::printable;

/// Returns the text on one line, with its tabs, newlines and other control characters escaped.
pub(crate) fn one_line(text: &str) -> String {
    printable(text).replace('\t', "\\t").replace('\n', "\\n")
}

/// Joins fields to one line. A field that contains the delimiter is quoted as in CSV.
pub(crate) fn record(fields: impl IntoIterator<Item = impl AsRef<str>>, delimiter: &str) -> String {
    let field = |text: String| match !delimiter.is_empty() && text.contains(delimiter) {
        true => format!("\"{}\"", text.replace('"', "\"\"")),
        false => text,
    };
    let fields = fields.into_iter().map(|text| field(one_line(text.as_ref())));
    fields.collect::<Vec<_>>().join(delimiter)
}

/// Returns the text as a double-quoted YAML scalar on one line.
pub(crate) fn double_quoted(text: &str) -> String {
    let mut quoted = String::from('"');
    for character in text.chars() {
        match character {
            '"' | '\\' | '\t' | '\n' | '\r' => quoted.extend(character.escape_default()),
            _ if needs_yaml_escape(character) => {
                quoted.push_str(&format!("\\u{:04X}", u32::from(character)));
            }
            _ => quoted.push(character),
        }
    }
    quoted + "\""
}

/// Returns true if a YAML scalar on one line can contain this character only as an escape.
pub(super) fn needs_yaml_escape(character: char) -> bool {
    super::terminal::is_control(character)
        || matches!(character, '\u{feff}' | '\u{fffe}' | '\u{ffff}')
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::ctl::render::table::{flow, yaml};

    #[test]
    fn record_has_one_line_and_one_field_for_each_value() {
        assert_eq!(record(["a\tb", "c\r\n\u{1b}", "\\x00"], "\t"), "a\\tb\tc\\r\\n\\u{1b}\t\\x00");
        assert_eq!(record(["a,\"b\"", "c"], ","), "\"a,\"\"b\"\"\",c");
    }

    #[test]
    fn block_yaml_keeps_trailing_whitespace_of_its_last_value() {
        for value in [json!({"a": "b\n\n"}), json!({"a": "b\nc "})] {
            assert_eq!(surus_pure::config::yaml_value(&(yaml(&value) + "\n")), Ok(value));
        }
    }

    #[test]
    fn flow_yaml_is_one_line_and_round_trips() {
        let long = "word ".repeat(60);
        let texts = ["a\tb\nc", "a, b", "x: y", "{a}", "a]", "on", "", "\"\\\u{9b}\u{2028}", &long];
        for text in texts {
            let value = json!({text: [text, 1]});
            let line = flow(&value);
            assert_eq!(one_line(&line), line);
            assert_eq!(surus_pure::config::yaml_value(&line), Ok(value), "{line}");
        }
    }
}
