//! Parses `log.format`, the template of a log line in Python's notation (`%(levelname)s`).
use serde::Serialize;
use serde_json::Value;

/// Patroni's default template.
const DEFAULT: &str = "%(asctime)s %(levelname)s: %(message)s";

/// A parsed log line template.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(transparent)]
pub struct LogFormat {
    pieces: Vec<Piece>,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
enum Piece {
    Text(String),
    /// A field padded to `width` characters: with trailing spaces if `left`, with leading zeros if
    /// `zeros`, and otherwise with leading spaces.
    Field {
        field: LogField,
        width: usize,
        left: bool,
        zeros: bool,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub enum LogField {
    /// Local time, formatted according to `log.dateformat`.
    Time,
    /// The millisecond part of the time.
    Milliseconds,
    /// `INFO`, `WARNING` and so on.
    Level,
    /// The message and its values.
    Message,
    /// The module that logged the record.
    Module,
    /// The source file, with its path at build time.
    Path,
    /// The line in the source file.
    Line,
    Process,
    Thread,
}

impl LogField {
    fn named(name: &str) -> Option<LogField> {
        Some(match name {
            "asctime" => LogField::Time,
            "msecs" => LogField::Milliseconds,
            "levelname" => LogField::Level,
            "message" => LogField::Message,
            "name" | "module" | "funcName" => LogField::Module,
            "pathname" | "filename" => LogField::Path,
            "lineno" => LogField::Line,
            "process" => LogField::Process,
            "threadName" | "thread" => LogField::Thread,
            _ => return None,
        })
    }
}

impl Default for LogFormat {
    fn default() -> LogFormat {
        LogFormat::parse(DEFAULT).unwrap_or(LogFormat { pieces: Vec::new() })
    }
}

impl LogFormat {
    /// Parses a template. An empty template yields only the message.
    ///
    /// # Errors
    /// Returns the part of the template that is not a valid field.
    pub fn parse(text: &str) -> Result<LogFormat, String> {
        let text = if text.is_empty() { "%(message)s" } else { text };
        let (mut pieces, mut rest) = (Vec::new(), text);
        while let Some((before, remainder)) = rest.split_once('%') {
            pieces.push(Piece::Text(before.to_owned()));
            rest = match remainder.strip_prefix('%') {
                Some(after) => {
                    pieces.push(Piece::Text("%".to_owned()));
                    after
                }
                None => {
                    let (piece, after) =
                        field(remainder).ok_or_else(|| invalid_specifier(remainder))?;
                    pieces.push(piece);
                    after
                }
            };
        }
        pieces.push(Piece::Text(rest.to_owned()));
        Ok(LogFormat { pieces })
    }

    /// Formats a log line, without the trailing newline.
    pub fn render(&self, value: impl Fn(LogField) -> String) -> String {
        let mut line = String::new();
        for piece in &self.pieces {
            match piece {
                Piece::Text(text) => line += text,
                Piece::Field { field, width, left: true, .. } => {
                    line += &format!("{:<width$}", value(*field), width = *width);
                }
                Piece::Field { field, width, zeros: true, .. } => {
                    line += &format!("{:0>width$}", value(*field), width = *width);
                }
                Piece::Field { field, width, .. } => {
                    line += &format!("{:>width$}", value(*field), width = *width);
                }
            }
        }
        line
    }
}

/// Returns the keys of a JSON log line, each with its field. `format` is a template or a list of
/// fields. In a list, a map such as `{levelname: level}` renames one or more fields.
///
/// # Errors
/// Returns the part of the format that is not a valid field.
pub fn json_fields(format: Option<&Value>) -> Result<Vec<(String, LogField)>, String> {
    let renamed = |(name, key): (&String, &Value)| {
        named(name, key.as_str().ok_or_else(|| format!("the key of `{name}`"))?)
    };
    let item = |item: &Value| match item {
        Value::String(name) => named(name, name).map(|field| vec![field]),
        Value::Object(pairs) => pairs.iter().map(renamed).collect(),
        other => Err(format!("`{other}`")),
    };
    match format {
        Some(Value::Array(items)) => {
            let fields: Result<Vec<_>, String> = items.iter().map(item).collect();
            Ok(fields?.concat())
        }
        template => {
            let text = template.and_then(Value::as_str).filter(|text| text.contains("%("));
            let text = text.unwrap_or(DEFAULT);
            let names = text.split("%(").skip(1).filter_map(|part| part.split(')').next());
            names.map(|name| named(name, name)).collect()
        }
    }
}

fn named(name: &str, key: &str) -> Result<(String, LogField), String> {
    let field = LogField::named(name).ok_or_else(|| format!("`{name}`"))?;
    Ok((key.to_owned(), field))
}

/// Parses a specifier such as `(name)-8s`, and returns it with the remaining text.
fn field(text: &str) -> Option<(Piece, &str)> {
    let (name, rest) = text.strip_prefix('(')?.split_once(')')?;
    let end = rest.find(|c: char| c.is_ascii_alphabetic())?;
    let (flags, remainder) = rest.split_at(end);
    let digits = flags.trim_start_matches(['-', '0', ' ', '+']);
    let digits = digits.split('.').next().unwrap_or("");
    let width = if digits.is_empty() { 0 } else { digits.parse::<u8>().ok()?.into() };
    let (left, zeros) = (flags.starts_with('-'), flags.starts_with('0'));
    Some((Piece::Field { field: LogField::named(name)?, width, left, zeros }, &remainder[1..]))
}

fn invalid_specifier(remainder: &str) -> String {
    let end = remainder.find(')').map_or(remainder.len().min(1), |at| at + 1);
    format!("%{}", remainder.get(..end).unwrap_or(""))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn line(template: &str) -> Result<String, String> {
        let value = |field| match field {
            LogField::Time => String::from("now"),
            LogField::Level => String::from("INFO"),
            LogField::Message => String::from("it runs"),
            LogField::Milliseconds => String::from("7"),
            _ => String::from("x"),
        };
        LogFormat::parse(template).map(|format| format.render(value))
    }

    #[test]
    fn templates_follow_python_syntax() {
        assert_eq!(LogFormat::default().render(|_| String::from("x")), "x x: x");
        let with = |template| line(template).expect("a template");
        assert_eq!(with("%(levelname)-8s|%(levelname)6s|"), "INFO    |  INFO|");
        assert_eq!(with("%(asctime)s.%(msecs)03d"), "now.007");
        assert_eq!(with("[%(pathname)s:%(lineno)d] 100%% %(message)s"), "[x:x] 100% it runs");
        assert_eq!(with("no field"), "no field");
        assert_eq!(with(""), "it runs", "as in Python");
    }

    /// Source: patroni/patroni#2982.
    #[test]
    fn json_keys_come_from_template_or_list() {
        let keys = |format: Value| -> Result<String, String> {
            let fields = json_fields(Some(&format))?;
            Ok(fields.into_iter().map(|(key, _)| key).collect::<Vec<_>>().join(" "))
        };
        assert_eq!(keys(json!(null)), Ok("asctime levelname message".to_owned()));
        assert_eq!(keys(json!("%(message)s %(lineno)d")), Ok("message lineno".to_owned()));
        let list = json!([{"asctime": "@timestamp"}, {"levelname": "level"}, "message"]);
        assert_eq!(keys(list), Ok("@timestamp level message".to_owned()));
        let in_one = json!(["message", {"asctime": "@timestamp", "levelname": "level"}]);
        assert_eq!(keys(in_one), Ok("message @timestamp level".to_owned()));
        assert_eq!(keys(json!(["colour"])), Err("`colour`".to_owned()));
        assert_eq!(keys(json!([{"message": 1}])), Err("the key of `message`".to_owned()));
    }

    #[test]
    fn invalid_field_is_reported() {
        assert_eq!(line("%(message)s %(colour)s"), Err(String::from("%(colour)")));
        assert_eq!(line("50 % of it"), Err(String::from("% ")));
        assert_eq!(line("%"), Err(String::from("%")));
        assert_eq!(line("%(message)"), Err(String::from("%(message)")));
        assert_eq!(line("%é"), Err(String::from("%")));
    }
}
