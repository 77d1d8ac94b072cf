//! Parses the `log` section.
use jiff::Timestamp;
use jiff::fmt::strtime;
use jiff::tz::TimeZone;
use serde_json::Value;

use super::{log_format, log_mode};
use crate::config::parse::reader::Section;
use crate::config::{Log, LogField, LogFormat};

/// Patroni's default limits for log files.
const LOG_FILE_SIZE_BYTES: i64 = 25_000_000;
const LOG_FILE_NUM: i64 = 4;

pub(crate) fn read(section: &Section) -> Log {
    let kind = section.word("type", &["plain", "json"]).unwrap_or_else(|| "plain".into());
    let is_json = kind == "json";
    Log {
        level: level(section).unwrap_or_else(|| "INFO".into()),
        kind,
        dir: section.filled_path("dir"),
        file_size_bytes: file_size(section),
        file_num: section.integer("file_num", None, 0).unwrap_or(LOG_FILE_NUM) as usize,
        mode: log_mode::read(section),
        format: log_format(section, !is_json),
        json: json_fields(section, is_json),
        static_fields: section.map("static_fields").unwrap_or_default(),
        dateformat: dateformat(section),
    }
}

/// Parses `file_size`. As in Patroni, 0 means that the file is never rotated.
fn file_size(section: &Section) -> usize {
    match section.integer("file_size", Some("B"), 0).unwrap_or(LOG_FILE_SIZE_BYTES) {
        0 => usize::MAX,
        bytes => usize::try_from(bytes).unwrap_or(usize::MAX),
    }
}

/// Parses the line template. An invalid template does not prevent startup, and causes a warning
/// only if the template is in use.
fn log_format(section: &Section, is_used: bool) -> LogFormat {
    let Some(node) = section.get("format") else { return LogFormat::default() };
    let read = match node.value() {
        Value::String(text) => LogFormat::parse(&text),
        _ => Err(String::from("a list, which Patroni uses with `type: json`,")),
    };
    read.unwrap_or_else(|part| {
        if is_used {
            let message = format!(
                "{part} is not a valid log field; Patroni's default format is used instead"
            );
            section.warn("format", message);
        }
        LogFormat::default()
    })
}

/// Like [`log_format()`], but for JSON log lines.
fn json_fields(section: &Section, is_used: bool) -> Vec<(String, LogField)> {
    let format = section.get("format").map(|node| node.value());
    log_format::json_fields(format.as_ref()).unwrap_or_else(|part| {
        if is_used {
            let message =
                format!("{part} is not a valid log field; Patroni's default keys are used instead");
            section.warn("format", message);
        }
        log_format::json_fields(None).unwrap_or_default()
    })
}

fn dateformat(section: &Section) -> Option<String> {
    let text = section.filled_text("dateformat")?;
    let any = Timestamp::UNIX_EPOCH.to_zoned_datetime(TimeZone::UTC);
    let usable = strtime::format(&text, &any).inspect_err(|error| {
        section
            .warn("dateformat", format!("{error}; Patroni's default time format is used instead"));
    });
    usable.is_ok().then_some(text)
}

/// Parses the log level, accepting Python's level names, their aliases and their numbers.
fn level(section: &Section) -> Option<String> {
    if let Some(number) = section.get("level").and_then(|node| node.value().as_u64()) {
        let levels = [(10, "DEBUG"), (20, "INFO"), (30, "WARNING"), (40, "ERROR")];
        let level = levels.into_iter().find(|(severity, _)| number <= *severity);
        return Some(level.map_or("CRITICAL", |(_, name)| name).into());
    }
    let words = ["DEBUG", "INFO", "WARNING", "ERROR", "CRITICAL", "NOTSET", "WARN", "FATAL"];
    let word = section.word("level", &words)?;
    Some(match word.as_str() {
        "NOTSET" => "DEBUG".into(),
        "WARN" => "WARNING".into(),
        "FATAL" => "CRITICAL".into(),
        _ => word,
    })
}
