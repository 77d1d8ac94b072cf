//! Renders rows as a `patronictl`-style table, or as tsv, JSON or YAML.
use std::cell;
use std::fmt::Display;
use std::io::{self, IsTerminal, Write};

use comfy_table::{Cell, CellAlignment, ContentLineStyle, LineStyle, Table, TableStyle};
use serde_json::{Map, Value};

use crate::ctl::args::Format;
use surus_pure::patroni::format::python_json;

/// A column: its key in the rows, its table heading and its alignment.
#[derive(Clone, Copy, Debug)]
pub struct Column<'a> {
    /// Key in the rows, and heading in tsv.
    pub key: &'a str,
    /// Heading in the pretty format.
    pub heading: &'a str,
    pub right: bool,
}

impl<'a> Column<'a> {
    pub const fn left(key: &'a str) -> Column<'a> {
        Column { key, heading: key, right: false }
    }

    pub const fn right(key: &'a str) -> Column<'a> {
        Column { key, heading: key, right: true }
    }

    pub const fn headed(self, heading: &'a str) -> Column<'a> {
        Column { heading, ..self }
    }
}

pub type Row = Map<String, Value>;

thread_local! {
    static REFUSED: cell::Cell<bool> = const { cell::Cell::new(false) };
}

/// Formats a failure of a member that rejected a request or did not respond, and records it so that
/// the command exits with 1 under `--strict`.
pub fn failed(what: impl Display) -> String {
    record_failure();
    format!("Failed: {what}")
}

/// Records a failure like [`failed`], for messages without the `Failed:` prefix.
pub fn record_failure() {
    REFUSED.set(true);
}

pub fn has_failed() -> bool {
    REFUSED.get()
}

/// Clears the screen if standard output is a terminal.
pub fn clear() {
    let mut out = io::stdout();
    if out.is_terminal() {
        let _ = write!(out, "\u{1b}[2J\u{1b}[H");
    }
}

/// Prints a line to standard output. A closed pipe is ignored.
pub fn line(text: &str) {
    let _ = writeln!(io::stdout(), "{text}");
}

/// Renders the rows in the given format, without a trailing newline.
pub fn render(format: Format, title: Option<&str>, columns: &[Column], rows: &[Row]) -> String {
    match format {
        Format::Pretty => pretty(title, columns, rows),
        Format::Tsv => tsv(columns, rows),
        Format::Json => python_json::dumps(&objects(title.is_some(), columns, rows)),
        Format::Yaml => yaml(&objects(title.is_some(), columns, rows)),
    }
}

/// Converts rows to objects. As in patronictl, empty values are omitted if the list has a title.
fn objects(titled: bool, columns: &[Column], rows: &[Row]) -> Value {
    let object = |row: &Row| -> Value {
        let cells = columns.iter().filter_map(|column| {
            let value = row.get(column.key).cloned().unwrap_or_default();
            (!titled || !is_empty(&value)).then(|| (column.key.to_owned(), value))
        });
        Value::Object(cells.collect())
    };
    rows.iter().map(object).collect()
}

fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::String(text) => text.is_empty(),
        Value::Object(object) => object.is_empty(),
        _ => false,
    }
}

/// Formats a value as block YAML. Strings are never folded, because users search line by line.
pub fn yaml(value: &Value) -> String {
    let options = serde_saphyr::ser_options! { folded_wrap_chars: usize::MAX };
    let text = serde_saphyr::to_string_with_options(value, options);
    let text = text.unwrap_or_else(|error| error.to_string());
    text.trim_end().to_owned()
}

/// Returns the value with its keys sorted alphabetically at every level.
pub fn sorted(value: &Value) -> Value {
    match value {
        Value::Object(object) => {
            let mut pairs: Vec<_> = object.iter().map(|(k, v)| (k.clone(), sorted(v))).collect();
            pairs.sort_by(|a, b| a.0.cmp(&b.0));
            Value::Object(pairs.into_iter().collect())
        }
        Value::Array(items) => items.iter().map(sorted).collect(),
        other => other.clone(),
    }
}

/// Formats a value as flow-style YAML on a single line.
pub fn flow(value: &Value) -> String {
    match value {
        Value::Object(object) => {
            let pairs: Vec<_> = object.iter().map(|(k, v)| format!("{k}: {}", flow(v))).collect();
            format!("{{{}}}", pairs.join(", "))
        }
        Value::Array(items) => {
            format!("[{}]", items.iter().map(flow).collect::<Vec<_>>().join(", "))
        }
        scalar => yaml(scalar),
    }
}

fn cell(value: Option<&Value>, multi_line: bool) -> String {
    match value {
        None | Some(Value::Null) => String::new(),
        Some(Value::String(text)) => text.clone(),
        Some(Value::Object(object)) if object.is_empty() => String::new(),
        Some(value @ (Value::Object(_) | Value::Array(_))) => {
            if multi_line {
                yaml(value)
            } else {
                flow(value)
            }
        }
        Some(other) => other.to_string(),
    }
}

fn tsv(columns: &[Column], rows: &[Row]) -> String {
    let heading = columns.iter().map(|column| column.key.to_owned()).collect::<Vec<_>>().join("\t");
    let lines = rows.iter().map(|row| {
        let cells = columns.iter().map(|column| cell(row.get(column.key), false));
        cells.map(|text| text.replace('\n', "\\n")).collect::<Vec<_>>().join("\t")
    });
    std::iter::once(heading).chain(lines).collect::<Vec<_>>().join("\n")
}

fn pretty(title: Option<&str>, columns: &[Column], rows: &[Row]) -> String {
    let cells: Vec<Vec<String>> = rows
        .iter()
        .map(|row| columns.iter().map(|column| cell(row.get(column.key), true)).collect())
        .collect();
    let tall = cells.iter().flatten().any(|text| text.contains('\n'));
    let mut table = Table::new();
    table.load_style(style(tall));
    table.set_header(columns.iter().map(|column| column.heading));
    for row in cells {
        table.add_row(row.into_iter().map(Cell::new));
    }
    for (index, column) in columns.iter().enumerate().filter(|(_, column)| column.right) {
        let _ = column;
        if let Some(column) = table.column_mut(index) {
            column.set_cell_alignment(CellAlignment::Right);
        }
    }
    titled(title, table.to_string())
}

fn style(tall: bool) -> TableStyle {
    let rule = LineStyle::new('+', '-', '+', '+');
    let content = ContentLineStyle::new('|', '|', '|');
    let style = TableStyle::new()
        .top_border(rule)
        .header_lines(content)
        .header_separator(rule)
        .content_lines(content)
        .bottom_border(rule);
    if tall { style.row_separator(rule) } else { style }
}

/// Writes the title into the top border, truncated if the table is too narrow.
fn titled(title: Option<&str>, rendered: String) -> String {
    let Some(title) = title else {
        return rendered;
    };
    let (rule, rest) = rendered.split_once('\n').unwrap_or((&rendered, ""));
    let max_width = rule.chars().count().saturating_sub(2);
    let title: String = title.chars().take(max_width).collect();
    let used = title.chars().count() + 1;
    let right: String = rule.chars().skip(used).collect();
    format!("+{title}{right}\n{rest}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    const COLUMNS: [Column; 3] =
        [Column::left("Member"), Column::right("TL"), Column::right("Replay Lag").headed("Lag")];

    fn rows() -> Vec<Row> {
        let row = |value: Value| value.as_object().cloned().expect("an object");
        vec![
            row(json!({"Member": "pg0", "TL": 1, "Replay Lag": null})),
            row(json!({"Member": "pg1", "TL": 12, "Replay Lag": 0})),
        ]
    }

    #[test]
    fn title_is_embedded_in_top_border() {
        let rendered = render(Format::Pretty, Some(" Cluster: x "), &COLUMNS, &rows());
        let wanted = "\
+ Cluster: x -+-----+
| Member | TL | Lag |
+--------+----+-----+
| pg0    |  1 |     |
| pg1    | 12 |   0 |
+--------+----+-----+";
        assert_eq!(rendered, wanted);
    }

    #[test]
    fn title_never_widens_table() {
        let rendered = render(Format::Pretty, Some(&"x".repeat(80)), &COLUMNS, &[]);
        let widths: Vec<_> = rendered.lines().map(|line| line.chars().count()).collect();
        assert!(widths.iter().all(|width| *width == widths[0]), "{rendered}");
    }

    #[test]
    fn machine_formats_use_keys_and_omit_empty_values() {
        let rendered = render(Format::Json, Some(" x "), &COLUMNS, &rows());
        let wanted =
            r#"[{"Member": "pg0", "TL": 1}, {"Member": "pg1", "TL": 12, "Replay Lag": 0}]"#;
        assert_eq!(rendered, wanted);
        let untitled = render(Format::Json, None, &COLUMNS, &rows()[..1]);
        assert_eq!(untitled, r#"[{"Member": "pg0", "TL": 1, "Replay Lag": null}]"#);
        let rendered = render(Format::Tsv, None, &COLUMNS, &rows());
        assert_eq!(rendered, "Member\tTL\tReplay Lag\npg0\t1\t\npg1\t12\t0");
    }

    /// If the value were folded, `show-config | grep archive_command` would print only the first
    /// line, which contains none of the value.
    /// Spec: CL-11.
    #[test]
    fn yaml_keeps_long_string_on_one_line_and_round_trips() {
        let long = format!("test ! -f /archive/%f && cp %p /archive/%f {}", "&& true ".repeat(40));
        let texts =
            [long.as_str(), "a: b # c", " x ", "0640", "on", "line\n  and line\n", "'\"\\", ""];
        let value =
            json!({"archive_command": long.trim(), "others": texts, "n": {"a": [1, null, true]}});
        let rendered = yaml(&value);
        let is_expected_line =
            |line: &str| line.starts_with("archive_command: ") && line.contains(long.trim());
        assert!(rendered.lines().any(is_expected_line), "{rendered}");
        assert_eq!(surus_pure::config::yaml_value(&rendered), Ok(value), "{rendered}");
    }

    #[test]
    fn tags_render_as_block_or_flow_yaml() {
        let mut row = Row::new();
        row.insert("Member".into(), json!({"clonefrom": true, "rack": "a"}));
        let rendered = render(Format::Pretty, None, &COLUMNS[..1], &[row.clone(), row.clone()]);
        assert!(rendered.contains("| clonefrom: true |\n| rack: a         |\n+---"), "{rendered}");
        let rendered = render(Format::Tsv, None, &COLUMNS[..1], &[row]);
        assert_eq!(rendered, "Member\n{clonefrom: true, rack: a}");
    }
}
