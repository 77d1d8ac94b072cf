//! `log.format`: the template of a line of the log, in Python's notation (`%(levelname)s`).
use serde::Serialize;
use serde_json::Value;

/// Patroni's own template.
const DEFAULT: &str = "%(asctime)s %(levelname)s: %(message)s";

/// The template, piece by piece.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct LogFormat(Vec<Piece>);

#[derive(Clone, Debug, PartialEq, Serialize)]
enum Piece {
    Text(String),
    /// `width` in characters; filled up with blanks, behind the value where `left`, or with zeros.
    Field {
        field: LogField,
        width: usize,
        left: bool,
        zeros: bool,
    },
}

/// A value that a line may show.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub enum LogField {
    /// Local time, by `log.dateformat`.
    Time,
    /// Milliseconds of the second.
    Milliseconds,
    /// `INFO`, `WARNING` and so on.
    Level,
    /// What happened, with its figures.
    Message,
    /// Module of the program.
    Module,
    /// File of the program, as it was built.
    Path,
    /// Line in that file.
    Line,
    /// Id of the process.
    Process,
    /// Name of the thread.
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
        LogFormat::parse(DEFAULT).unwrap_or(LogFormat(Vec::new()))
    }
}

impl LogFormat {
    /// Reads a template; an empty one is the message alone.
    ///
    /// # Errors
    /// The part that is no field of a line.
    pub fn parse(text: &str) -> Result<LogFormat, String> {
        let text = if text.is_empty() { "%(message)s" } else { text };
        let (mut pieces, mut rest) = (Vec::new(), text);
        while let Some((before, behind)) = rest.split_once('%') {
            pieces.push(Piece::Text(before.to_owned()));
            rest = match behind.strip_prefix('%') {
                Some(after) => {
                    pieces.push(Piece::Text("%".to_owned()));
                    after
                }
                None => {
                    let (piece, after) = field(behind).ok_or_else(|| shown(behind))?;
                    pieces.push(piece);
                    after
                }
            };
        }
        pieces.push(Piece::Text(rest.to_owned()));
        Ok(LogFormat(pieces))
    }

    /// A line, without its end.
    pub fn render(&self, value: impl Fn(LogField) -> String) -> String {
        let mut line = String::new();
        for piece in &self.0 {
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

/// The keys of a line of JSON, each with what it shows: the fields that a template names, or a list of them, in which
/// `{levelname: level}` gives one or several another key.
///
/// # Errors
/// The part that is no field of a line.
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

/// Reads `(name)-8s`; the piece and what follows it.
fn field(text: &str) -> Option<(Piece, &str)> {
    let (name, rest) = text.strip_prefix('(')?.split_once(')')?;
    let end = rest.find(|c: char| c.is_ascii_alphabetic())?;
    let (flags, behind) = rest.split_at(end);
    let digits = flags.trim_start_matches(['-', '0', ' ', '+']);
    let digits = digits.split('.').next().unwrap_or("");
    let width = if digits.is_empty() { 0 } else { digits.parse::<u8>().ok()?.into() };
    let (left, zeros) = (flags.starts_with('-'), flags.starts_with('0'));
    Some((Piece::Field { field: LogField::named(name)?, width, left, zeros }, &behind[1..]))
}

fn shown(behind: &str) -> String {
    let end = behind.find(')').map_or(behind.len().min(1), |at| at + 1);
    format!("%{}", behind.get(..end).unwrap_or(""))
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
    fn templates_are_pythons() {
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
    fn keys_of_json_are_those_of_the_template_or_the_list() {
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
    fn what_is_no_field_is_named() {
        assert_eq!(line("%(message)s %(colour)s"), Err(String::from("%(colour)")));
        assert_eq!(line("50 % of it"), Err(String::from("% ")));
        assert_eq!(line("%"), Err(String::from("%")));
        assert_eq!(line("%(message)"), Err(String::from("%(message)")));
        assert_eq!(line("%é"), Err(String::from("%")));
    }
}
