//! Formats a log line according to `log.format`. The default is Patroni's format.
use std::fmt;
use std::process;
use std::thread;

use jiff::ZonedDateTime;
use jiff::fmt::strtime;
use serde_json::{Map, Value};
use tracing::{Event, Level, Metadata, Subscriber};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

use super::journal;
use surus_pure::config::{Log, LogField, LogFormat};

/// Target for errors after which the daemon exits. `tracing` lacks Python's CRITICAL level.
pub const CRITICAL: &str = "surus::critical";

/// The JSON keys whose values come from the event, and the static fields of every line.
type Keys = (Vec<(String, LogField)>, Map<String, Value>);

pub struct Line {
    format: LogFormat,
    /// The keys of a JSON line, or `None` for plain text.
    json: Option<Keys>,
    dateformat: Option<String>,
    /// Whether a line starts with its priority for the journal.
    has_priority: bool,
}

impl Line {
    pub fn of(config: &Log) -> Line {
        let json =
            (config.kind == "json").then(|| (config.json.clone(), config.static_fields.clone()));
        let (format, dateformat) = (config.format.clone(), config.dateformat.clone());
        Line { format, json, dateformat, has_priority: false }
    }

    pub(super) fn with_priority(self, has_priority: bool) -> Line {
        Line { has_priority, ..self }
    }

    /// Renders a line without the trailing newline.
    fn render(&self, value: impl Fn(LogField) -> String) -> String {
        let Some((fields, fixed)) = &self.json else {
            return self.format.render(|field| one_line(&value(field)));
        };
        let rendered =
            fields.iter().map(|(key, field)| (key.clone(), Value::String(value(*field))));
        let mut line: Map<String, Value> = rendered.collect();
        line.extend(fixed.clone());
        Value::Object(line).to_string()
    }

    fn value(
        &self,
        field: LogField,
        now: &ZonedDateTime,
        meta: &Metadata<'_>,
        message: &str,
    ) -> String {
        match field {
            LogField::Time => time(now, self.dateformat.as_deref()),
            LogField::Milliseconds => now.millisecond().to_string(),
            LogField::Level => level(meta).to_owned(),
            LogField::Message => message.to_owned(),
            LogField::Module => meta.target().to_owned(),
            LogField::Path => meta.file().unwrap_or_default().to_owned(),
            LogField::Line => meta.line().unwrap_or_default().to_string(),
            LogField::Process => process::id().to_string(),
            LogField::Thread => thread::current().name().unwrap_or("thread").to_owned(),
        }
    }
}

impl<S, N> FormatEvent<S, N> for Line
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        context: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let mut message = String::new();
        context.format_fields(Writer::new(&mut message), event)?;
        // Read the clock once per line. Otherwise the milliseconds could belong to the next second.
        let now = ZonedDateTime::now();
        let line = self.render(|field| self.value(field, &now, event.metadata(), &message));
        let prefix = if self.has_priority { journal::prefix(level(event.metadata())) } else { "" };
        writeln!(writer, "{prefix}{line}")
    }
}

/// Escapes control characters, so that a name or a program's output cannot start a new log line.
fn one_line(text: &str) -> String {
    let mut line = String::with_capacity(text.len());
    for character in text.chars() {
        match character.is_control() && character != '\t' {
            true => line.extend(character.escape_debug()),
            false => line.push(character),
        }
    }
    line
}

/// Returns Python's name for the level.
pub(super) fn level(meta: &Metadata<'_>) -> &'static str {
    match *meta.level() {
        Level::ERROR if meta.target() == CRITICAL => "CRITICAL",
        Level::ERROR => "ERROR",
        Level::WARN => "WARNING",
        Level::INFO => "INFO",
        Level::DEBUG | Level::TRACE => "DEBUG",
    }
}

fn time(now: &ZonedDateTime, dateformat: Option<&str>) -> String {
    let custom = dateformat.and_then(|form| strtime::format(form, now).ok());
    custom.unwrap_or_else(|| {
        let seconds = now.strftime("%Y-%m-%d %H:%M:%S");
        format!("{seconds},{:03}", now.millisecond())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Log collectors depend on these keys. Source: patroni/patroni#2982.
    #[test]
    fn json_line_has_configured_keys() {
        let text = "scope: s\nname: n\nrestapi: {listen: 'h:1'}\nraft: {data_dir: /d, self_addr: 'h:2'}\n\
            log: {type: json, format: [{levelname: level}, message], static_fields: {app: db}}\n";
        let config = surus_pure::config::load("f".as_ref(), text, &Default::default());
        let log = config.expect("the configuration is valid").log;
        let rendered = |log: &Log| Line::of(log).render(|field| format!("{field:?}"));
        assert_eq!(rendered(&log), r#"{"level":"Level","message":"Message","app":"db"}"#);
        let plain = Log { kind: "plain".into(), ..log };
        assert_eq!(rendered(&plain), "Time Level: Message");
    }

    #[test]
    fn plain_message_stays_on_one_line() {
        let line = Line::of(&Log::default());
        assert!(line.render(|_| "\"a\"\nERROR: b".into()).ends_with(r#""a"\nERROR: b"#));
    }

    /// Tools that parse Patroni's log expect the level after 24 characters.
    #[test]
    fn timestamp_uses_python_format_by_default() {
        let at: ZonedDateTime = "2026-01-31T07:05:00.123+01:00[+01:00]".parse().expect("a time");
        assert_eq!(time(&at, None), "2026-01-31 07:05:00,123");
        assert_eq!(time(&at, Some("%H:%M %z")), "07:05 +0100");
    }

    /// Alerts match on the level names, and CRITICAL means that the daemon exits.
    #[test]
    fn levels_use_python_names() {
        let text = "scope: s\nname: n\nrestapi: {listen: 'h:1'}\nraft: {data_dir: /d, self_addr: 'h:2'}\n\
            log: {type: json, format: [{levelname: level}]}\n";
        let config = surus_pure::config::load("f".as_ref(), text, &Default::default());
        let form = Line::of(&config.expect("the configuration is valid").log);
        let form = form.with_priority(true);
        let file = tempfile::NamedTempFile::new().expect("a file");
        let to = file.reopen().expect("opened");
        let lines = tracing_subscriber::fmt().with_max_level(Level::TRACE).event_format(form);
        tracing::subscriber::with_default(lines.with_writer(to).finish(), || {
            tracing::error!(target: CRITICAL, "it ends");
            tracing::error!("manual action is required");
            tracing::warn!("soon");
            tracing::info!("a restart");
            tracing::debug!("a detail");
        });
        let logged = std::fs::read_to_string(file.path()).expect("read");
        let wanted = [(2, "CRITICAL"), (3, "ERROR"), (4, "WARNING"), (6, "INFO"), (7, "DEBUG")];
        let wanted =
            wanted.map(|(priority, level)| format!("<{priority}>{{\"level\":\"{level}\"}}\n"));
        assert_eq!(logged, wanted.concat());
    }
}
