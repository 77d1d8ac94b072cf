//! Parses the options of initdb, pg_basebackup and pg_rewind from Patroni's list and map forms.
//!
//! A list contains names and single-key maps, and a map contains pairs. Any scalar can be a value.
//! A forbidden option is recognized in every form, including the single token `name=value`.
use serde_json::Value;

use super::scalar::setting_text;
use crate::config::CommandOption;
use crate::config::initdb::{CHECKSUMS, NO_CHECKSUMS};
use crate::config::parse::reader::Section;
use crate::config::parse::tree::{Kind, Node};
use crate::problem::{Problem, problem};

/// initdb options that the operator may not set, because Surus sets them.
pub const INITDB_FORBIDDEN: [&str; 5] = ["pgdata", "nosync", "pwfile", "sync-only", "version"];

/// Forbidden pg_basebackup options: Surus sets them, or they would not produce a data directory.
pub const BASEBACKUP_FORBIDDEN: [&str; 12] = [
    "pgdata",
    "format",
    "wal-method",
    "xlog-method",
    "gzip",
    "version",
    "dbname",
    "host",
    "port",
    "username",
    "password",
    "target",
];

/// Forbidden pg_rewind options: Surus sets them, or they would change the outcome.
pub const REWIND_FORBIDDEN: [&str; 10] = [
    "target-pgdata",
    "source-pgdata",
    "source-server",
    "write-recovery-conf",
    "dry-run",
    "restore-target-wal",
    "config-file",
    "no-ensure-shutdown",
    "version",
    "help",
];

/// Returns the options under `key` in `section`, in file order. A malformed or forbidden option is
/// an error.
pub fn command_options(section: &Section, key: &str, forbidden: &[&str]) -> Vec<CommandOption> {
    options(section, key, forbidden, &|message| section.fault(key, message))
}

/// Like [`command_options`], for pg_basebackup and pg_rewind. As in Patroni, a malformed or
/// forbidden option is skipped with a warning.
pub(crate) fn copy_options(section: &Section, key: &str, forbidden: &[&str]) -> Vec<CommandOption> {
    options(section, key, forbidden, &|message| {
        section.warn(key, format!("an entry is ignored: {message}"));
    })
}

fn options(
    section: &Section,
    key: &str,
    forbidden: &[&str],
    skip: &dyn Fn(Problem),
) -> Vec<CommandOption> {
    let Some(node) = section.filled(key) else { return Vec::new() };
    let mut options = Vec::new();
    match &node.kind {
        Kind::List(items) => {
            for item in items {
                match of_item(item) {
                    Ok(option) => options.extend(option),
                    Err(message) => skip(message),
                }
            }
        }
        Kind::Map(entries) => {
            for (name, value) in entries.iter() {
                match of_pair(name, value) {
                    Ok(option) => options.extend(option),
                    Err(message) => skip(message),
                }
            }
        }
        Kind::Scalar(_) => skip("must be a list of options or a map".into()),
    }
    options.retain(|option| {
        let is_forbidden = forbidden.contains(&option.name.replace('_', "-").as_str());
        if is_forbidden {
            skip(problem!("the option `{}` is set by Surus itself; remove it", option.name));
        }
        !is_forbidden && has_valid_name(section, key, option)
    });
    options
}

/// Parses a list item: `name`, `name=value` or `{name: value}`. An empty item yields no option.
fn of_item(item: &Node) -> Result<Option<CommandOption>, Problem> {
    match &item.kind {
        Kind::Scalar(Value::String(text)) => Ok(Some(of_token(text))),
        Kind::Scalar(Value::Null) => Ok(None),
        Kind::Map(entries) => match &**entries {
            [(name, value)] if value.is_null() => {
                Err(problem!("the option `{name}` has no value; write only its name"))
            }
            [(name, value)] => of_pair(name, value),
            _ => {
                Err("each list item must contain a single `name: value`; start each option with a \
                     separate `-`"
                    .into())
            }
        },
        _ => Err("each list item must be an option name or `name: value`".into()),
    }
}

/// Parses a single token. Leading dashes are allowed.
fn of_token(text: &str) -> CommandOption {
    let text = text.trim().trim_start_matches("--");
    match text.split_once('=') {
        Some((name, value)) => {
            CommandOption { name: name.trim().into(), value: Some(unquoted(value)) }
        }
        None => CommandOption { name: text.into(), value: None },
    }
}

/// Parses a name and value. `true` yields the bare option; `false`, null and `""` omit it.
fn of_pair(name: &str, value: &Node) -> Result<Option<CommandOption>, Problem> {
    let name = name.trim().trim_start_matches("--").to_string();
    let Kind::Scalar(value) = &value.kind else {
        return Err(problem!("the option `{name}` must have a single scalar value"));
    };
    Ok(match value {
        Value::Bool(false) if name == CHECKSUMS => {
            Some(CommandOption { name: NO_CHECKSUMS.into(), value: None })
        }
        Value::Null | Value::Bool(false) => None,
        Value::Bool(true) => Some(CommandOption { name, value: None }),
        other => {
            let text = unquoted(&setting_text(other).unwrap_or_default());
            if text.is_empty() { None } else { Some(CommandOption { name, value: Some(text) }) }
        }
    })
}

/// Removes one pair of shell quotes if the whole text is a single quoted word.
fn unquoted(text: &str) -> String {
    let quoted = text.len() >= 2 && (text.starts_with('"') || text.starts_with('\''));
    match shlex::split(text) {
        Some(words) if quoted && words.len() == 1 => words.concat(),
        _ => text.to_string(),
    }
}

fn has_valid_name(section: &Section, key: &str, option: &CommandOption) -> bool {
    let wrong = if option.name.is_empty() {
        Some("an option has no name; remove it".to_string())
    } else if !option.name.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-' || b == b'_') {
        Some(format!("`{}` is not a valid option name; use the option's long name", option.name))
    } else {
        None
    };
    if let Some(message) = &wrong {
        section.fault(key, message.clone());
    }
    wrong.is_none()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::parse::diagnostics::Report;
    use std::sync::Arc;

    fn read(text: &str) -> (Vec<String>, usize) {
        let report = Report::default();
        let node = crate::config::parse::yaml::parse(&Arc::from("f"), text, &report).expect("YAML");
        let top = Section::top(&node, &report);
        let options = command_options(&top, "o", &INITDB_FORBIDDEN);
        (options.iter().map(CommandOption::argument).collect(), report.finish().0.len())
    }

    /// Spec: B-3, B-5, B-6, BB-3, BB-4, EX-3.
    #[test]
    fn lists_and_maps_of_any_scalar_are_accepted() {
        let list = "o:\n- encoding: UTF8\n- data-checksums\n- wal-segsize: 64\n- locale=C\n";
        let expected = ["--encoding=UTF8", "--data-checksums", "--wal-segsize=64", "--locale=C"];
        assert_eq!(read(list), (expected.map(String::from).to_vec(), 0));
        let map = "o: {encoding: UTF8, data-checksums: true, wal-segsize: 64, debug: false}\n";
        let expected = ["--encoding=UTF8", "--data-checksums", "--wal-segsize=64"];
        assert_eq!(read(map), (expected.map(String::from).to_vec(), 0));
    }

    /// Spec: B-3.
    #[test]
    fn single_quoted_word_is_unquoted() {
        assert_eq!(read("o:\n- text-search-config: '\"a b\"'\n").0, ["--text-search-config=a b"]);
        assert_eq!(read("o:\n- x: it's\n").0, ["--x=it's"]);
    }

    /// Spec: B-4, BB-2.
    #[test]
    fn forbidden_options_are_rejected_in_every_form() {
        for text in ["- pgdata: /x", "- pgdata=/x", "- nosync", "- --pwfile=/x", "- sync_only"] {
            assert_eq!(read(&format!("o:\n{text}\n")), (vec![], 1), "{text}");
        }
        assert_eq!(read("o: {version: true}\n"), (vec![], 1));
    }

    /// Spec: RW-4.
    #[test]
    fn pg_rewind_options_reserved_by_surus_are_rejected() {
        let report = Report::default();
        let text = "r:\n- debug\n- restore-target-wal\n- source-server=x\n- sync-method: fsync\n";
        let node = crate::config::parse::yaml::parse(&Arc::from("f"), text, &report).expect("YAML");
        let options = command_options(&Section::top(&node, &report), "r", &REWIND_FORBIDDEN);
        let options: Vec<String> = options.iter().map(CommandOption::argument).collect();
        assert_eq!(options, ["--debug", "--sync-method=fsync"]);
        assert_eq!(report.finish().0.len(), 2);
    }

    /// Spec: B-4, B-5.
    #[test]
    fn malformed_options_are_errors_not_panics() {
        for text in ["- {a: 1, b: 2}", "- {}", "- [x]", "- a: [1]", "- 5", "- ''", "- 'a b'"] {
            assert_eq!(read(&format!("o:\n{text}\n")).1, 1, "{text}");
        }
        assert_eq!(read("o: encoding\n").1, 1);
    }
}
