//! Renders rows as a `patronictl`-style table, or as tsv, JSON or YAML.
//!
//! If the output width is known, a table is adapted for people: values get units, optional columns
//! are omitted, and cells wrap. Otherwise it keeps the columns and values that scripts parse.
use std::cell;
use std::fmt::Display;
use std::io::{self, IsTerminal, Write};

use comfy_table::{
    CellAlignment, ColumnConstraint, ContentLineStyle, LineStyle, Table, TableStyle, Width,
};
use serde_json::{Map, Value};

use super::escape::{double_quoted, needs_yaml_escape, record};
use super::fit::{self, Demand};
use super::terminal::{self, width_of};
use crate::ctl::args::Format;
use surus_pure::api::format::python_json;

/// A message with more characters than this is printed below the table.
const MESSAGE_CHARS_MAX: usize = 80;

/// Formats a value for people. Returns `None` to show the value unchanged.
type Formatter = fn(&Value) -> Option<String>;

/// A column: its key in the rows, its table heading and its alignment.
#[derive(Clone, Copy, Debug)]
pub struct Column<'a> {
    /// Key in the rows, and heading in tsv.
    pub key: &'a str,
    /// Heading in the pretty format.
    pub heading: &'a str,
    pub right: bool,
    /// The heading, the key and the formatter to use if the output width is known.
    readable: Option<(&'a str, &'a str, Formatter)>,
    omitted_at: Option<u8>,
    holds_messages: bool,
}

impl<'a> Column<'a> {
    pub const fn left(key: &'a str) -> Column<'a> {
        Column {
            key,
            heading: key,
            right: false,
            readable: None,
            omitted_at: None,
            holds_messages: false,
        }
    }

    pub const fn right(key: &'a str) -> Column<'a> {
        Column { right: true, ..Column::left(key) }
    }

    pub const fn headed(self, heading: &'a str) -> Column<'a> {
        Column { heading, ..self }
    }

    /// Sets how the values are formatted if the output width is known.
    pub const fn formatted(self, format: Formatter) -> Column<'a> {
        self.replaced_by(self.heading, self.key, format)
    }

    /// Sets the heading, the key and the formatter to use if the output width is known.
    pub const fn replaced_by(
        self,
        heading: &'a str,
        key: &'a str,
        format: Formatter,
    ) -> Column<'a> {
        Column { readable: Some((heading, key, format)), ..self }
    }

    /// Allows the column to be omitted from a table that is too wide. Lower positions go first.
    pub const fn optional(self, position: u8) -> Column<'a> {
        Column { omitted_at: Some(position), ..self }
    }

    /// Marks a column of messages. The pretty format prints the long ones below the table.
    pub const fn of_messages(self) -> Column<'a> {
        Column { holds_messages: true, ..self }
    }
}

pub type Row = Map<String, Value>;

thread_local! {
    static REFUSED: cell::Cell<bool> = const { cell::Cell::new(false) };
}

/// Formats a failure of a member that rejected a request or did not respond, and records it so that
/// the command exits with 1.
pub fn failed(what: impl Display) -> String {
    record_failure();
    format!("Failed: {what}")
}

/// Records a failure like [`failed`], for messages without the `Failed:` prefix.
pub fn record_failure() {
    REFUSED.set(true);
}

/// Discards the failure of an earlier command in this process.
pub fn forget_failure() {
    REFUSED.set(false);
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

/// Prints a line to standard output. Control characters are escaped if that is a terminal.
pub fn line(text: &str) {
    match io::stdout().is_terminal() {
        true => verbatim_line(&terminal::printable(text)),
        false => verbatim_line(text),
    }
}

/// Prints a line to standard output without changing it. A closed pipe is ignored.
pub fn verbatim_line(text: &str) {
    let _ = writeln!(io::stdout(), "{text}");
}

/// Prints a line of prose, wrapped to the output width.
pub fn wrapped_line(text: &str) {
    verbatim_line(&terminal::wrap(text, terminal::width()));
}

/// Renders the rows in the given format, without a trailing newline.
pub fn render(format: Format, title: Option<&str>, columns: &[Column], rows: &[Row]) -> String {
    match format {
        Format::Pretty => pretty(title, columns, rows, terminal::width(), "-f yaml"),
        Format::Tsv => tsv(columns, rows),
        Format::Json | Format::Yaml => document(format, &objects(title.is_some(), columns, rows)),
    }
}

/// Formats a value as YAML if that is the format, and otherwise as JSON.
pub fn document(format: Format, value: &Value) -> String {
    if format == Format::Yaml { yaml(value) } else { python_json::dumps(value) }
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
    // Any further trailing whitespace belongs to a block scalar.
    text.strip_suffix('\n').unwrap_or(&text).to_owned()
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
            let pair = |(key, value): (&String, &Value)| {
                format!("{}: {}", flow(&key.as_str().into()), flow(value))
            };
            let pairs: Vec<_> = object.iter().map(pair).collect();
            format!("{{{}}}", pairs.join(", "))
        }
        Value::Array(items) => {
            format!("[{}]", items.iter().map(flow).collect::<Vec<_>>().join(", "))
        }
        Value::String(text) if text.contains(|c| needs_yaml_escape(c) || ",?[]{}".contains(c)) => {
            double_quoted(text)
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

/// Writes a tab in a value as `\t`, a newline as `\n`, and other control characters as `\r` or
/// `\u{1b}`. A backslash is not escaped.
fn tsv(columns: &[Column], rows: &[Row]) -> String {
    let heading = record(columns.iter().map(|column| column.key), "\t");
    let lines = rows.iter().map(|row| {
        let cells = columns.iter().map(|column| cell(row.get(column.key), false));
        record(cells, "\t")
    });
    std::iter::once(heading).chain(lines).collect::<Vec<_>>().join("\n")
}

/// A column of the pretty format.
struct Texts {
    /// The heading, followed by one text for each row.
    cells: Vec<String>,
    right: bool,
    /// The width at which the texts wrap, if they have to.
    wrap_at: Option<usize>,
}

/// Renders a table that fits `width`, followed by its notes. `alternative` is the option or command
/// that shows omitted columns.
pub fn pretty(
    title: Option<&str>,
    columns: &[Column],
    rows: &[Row],
    width: Option<usize>,
    alternative: &str,
) -> String {
    let (mut shown, mut notes) = (Vec::new(), Vec::new());
    for column in columns {
        let mut texts = texts(column, rows, width.is_some());
        for text in &mut texts.cells {
            *text = terminal::printable(&text.replace('\t', " "));
            if column.holds_messages && text.chars().count() > MESSAGE_CHARS_MAX {
                move_to_notes(text, &mut notes);
            }
        }
        shown.push(texts);
    }
    if let Some(width) = width {
        let omitted = narrow(&mut shown, columns, width);
        notes.extend(omission_note(&omitted, alternative, width));
    }
    let title = title.map(|title| terminal::printable(title).replace(['\n', '\t'], " "));
    let mut lines = vec![titled(title.as_deref(), draw(&shown))];
    lines.extend(notes.iter().map(|note| terminal::wrap(note, width)));
    lines.join("\n")
}

/// Renders a table with every value in full, however wide the table becomes.
pub fn unabridged(columns: &[Column], rows: &[Row]) -> String {
    let mut shown: Vec<_> = columns.iter().map(|column| texts(column, rows, false)).collect();
    for text in shown.iter_mut().flat_map(|texts| &mut texts.cells) {
        *text = terminal::printable(text).replace('\t', "\\t");
    }
    draw(&shown)
}

fn texts(column: &Column, rows: &[Row], for_people: bool) -> Texts {
    let unchanged: (&str, &str, Formatter) = (column.heading, column.key, |_| None);
    let (heading, key, format) = column.readable.filter(|_| for_people).unwrap_or(unchanged);
    let text =
        |row: &Row| row.get(key).and_then(format).unwrap_or_else(|| cell(row.get(key), true));
    let cells = std::iter::once(heading.to_owned()).chain(rows.iter().map(text)).collect();
    Texts { cells, right: column.right, wrap_at: None }
}

/// Replaces a message with its first word, such as a status code, and the number of a new note.
fn move_to_notes(message: &mut String, notes: &mut Vec<String>) {
    let number = notes.len() + 1;
    notes.push(format!(" [{number}] {}", message.replace('\n', "\n   ")));
    let first = message.split_whitespace().next().unwrap_or_default();
    *message = format!("{first:.20} see [{number}]");
}

/// Fits the texts of `columns` to the width, and returns the headings of the omitted columns.
fn narrow(shown: &mut Vec<Texts>, columns: &[Column], width: usize) -> Vec<String> {
    let demand = |(texts, column): (&Texts, &Column)| {
        let words = texts.cells.iter().flat_map(|text| text.split_whitespace());
        Demand {
            line: texts.cells.iter().map(|text| width_of(text)).max().unwrap_or_default(),
            word: words.map(width_of).max().unwrap_or_default(),
            omitted_at: column.omitted_at,
        }
    };
    let demands: Vec<Demand> = shown.iter().zip(columns).map(demand).collect();
    let granted = fit::widths(&demands, width).into_iter().zip(&demands);
    let mut omitted = Vec::new();
    for (texts, (granted, demand)) in std::mem::take(shown).into_iter().zip(granted) {
        match granted {
            None => omitted.extend(texts.cells.into_iter().next()),
            Some(at) => shown.push(Texts { wrap_at: (at < demand.line).then_some(at), ..texts }),
        }
    }
    omitted
}

/// Returns one line that names as many of the omitted columns as fit.
fn omission_note(omitted: &[String], alternative: &str, width: usize) -> Option<String> {
    let note = |named: usize| {
        let names = omitted[..named].join(", ");
        match omitted.len() - named {
            0 => format!(" Not shown: {names} (use {alternative})"),
            more if named == 0 => format!(" {more} more: use {alternative}"),
            more => format!(" Not shown: {names} and {more} more (use {alternative})"),
        }
    };
    let fitting = (1..=omitted.len()).rev().map(note).find(|note| width_of(note) <= width);
    (!omitted.is_empty()).then(|| fitting.unwrap_or_else(|| note(0)))
}

fn draw(columns: &[Texts]) -> String {
    let is_tall = |column: &Texts| {
        column.wrap_at.is_some() || column.cells.iter().skip(1).any(|text| text.contains('\n'))
    };
    let line = |at: usize| columns.iter().map(move |column| column.cells[at].as_str());
    let mut table = Table::new();
    table.load_style(style(columns.iter().any(is_tall)));
    table.set_header(line(0));
    table.add_rows((1..columns.first().map_or(0, |column| column.cells.len())).map(line));
    for (drawn, column) in table.column_iter_mut().zip(columns) {
        if column.right {
            drawn.set_cell_alignment(CellAlignment::Right);
        }
        if let Some(width) = column.wrap_at.and_then(|width| u16::try_from(width).ok()) {
            let padded = width.saturating_add(drawn.padding_width());
            drawn.set_constraint(ColumnConstraint::Absolute(Width::Fixed(padded)));
        }
    }
    table.to_string()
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
    let mut title: String = title.chars().take(max_width).collect();
    while width_of(&title) > max_width {
        title.pop();
    }
    let used = width_of(&title) + 1;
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
        let rendered = pretty(Some(" Cluster: x "), &COLUMNS, &rows(), None, "");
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
        let rendered = pretty(Some(&"x".repeat(80)), &COLUMNS, &[], None, "");
        let widths: Vec<_> = rendered.lines().map(|line| line.chars().count()).collect();
        assert!(widths.iter().all(|width| *width == widths[0]), "{rendered}");
    }

    fn one_row(cells: Value) -> [Row; 1] {
        [cells.as_object().cloned().expect("an object")]
    }

    #[test]
    fn narrow_table_omits_optional_columns_and_then_wraps() {
        let columns =
            [Column::left("Name"), Column::left("From").optional(1), Column::left("Event")];
        let rows = one_row(
            json!({"Name": "pg1", "From": "x", "Event": "the lease of pg1 has expired again"}),
        );
        let wanted = "\
+------+------------------------+
| Name | Event                  |
+------+------------------------+
| pg1  | the lease of pg1 has   |
|      | expired again          |
+------+------------------------+
 Not shown: From (use -f yaml)";
        assert_eq!(pretty(None, &columns, &rows, Some(33), "-f yaml"), wanted);
        let rows = one_row(json!({"Name": "東京".repeat(9), "Event": "x".repeat(300)}));
        for width in 20..100 {
            let drawn = pretty(Some(&"東".repeat(60)), &columns, &rows, Some(width), "-f yaml");
            assert!(width_of(&drawn) <= width, "{width}\n{drawn}");
        }
    }

    #[test]
    fn long_message_is_shown_once_below_table() {
        let message = format!("503 {}", "could not restart ".repeat(5).trim_end());
        let (columns, rows) = ([Column::left("a").of_messages()], one_row(json!({"a": message})));
        let drawn = pretty(None, &columns, &rows, None, "");
        let wanted = format!("| 503 see [1] |\n+-------------+\n [1] {message}");
        assert!(drawn.ends_with(&wanted), "{drawn}");
        assert_eq!(render(Format::Tsv, None, &columns, &rows), format!("a\n{message}"));
    }

    #[test]
    fn control_characters_are_escaped_in_tables() {
        let (columns, rows) = ([Column::left("a")], one_row(json!({"a": "\u{1b}[2J and\rmore"})));
        let drawn = pretty(Some("\u{7}"), &columns, &rows, None, "");
        assert!(!drawn.contains(|c: char| c.is_control() && c != '\n'), "{drawn:?}");
        assert!(unabridged(&columns, &rows).contains("\\u{1b}[2J and\\rmore"));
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
        let rendered = pretty(None, &COLUMNS[..1], &[row.clone(), row.clone()], None, "");
        assert!(rendered.contains("| clonefrom: true |\n| rack: a         |\n+---"), "{rendered}");
        let rendered = render(Format::Tsv, None, &COLUMNS[..1], &[row]);
        assert_eq!(rendered, "Member\n{clonefrom: true, rack: a}");
    }
}
