//! Finds the operator's settings that have no effect because Surus sets the parameter itself.
//!
//! The operator's value of a parameter is the one that PostgreSQL would use without Surus: that of
//! ALTER SYSTEM, else that of `postgresql.parameters`, else that of the included files.
use std::fmt;
use std::path::Path;

use serde_json::Value;

use super::inherited::Setting;
use super::managed::{defect, is_from_local, is_on_command_line, is_owned};
use super::recovery::is_recovery;
use super::settings::{Parameters, parameter_text};
use crate::config::PostgresSettings;
use crate::config::value::scalar::{parse_bool, parse_int};

const SYNC_NAMES: &str = "synchronous_standby_names";
const DATA_DIRECTORY: &str = "data_directory";
/// The recovery settings whose values come from the operator's configuration.
const CONFIGURED_RECOVERY: [&str; 3] =
    ["restore_command", "archive_cleanup_command", "recovery_min_apply_delay"];

/// A setting of the operator that has no effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Override {
    /// The name of the parameter in lower case.
    pub name: String,
    /// The file and line of the setting, or `None` if it is in `postgresql.parameters`.
    pub place: Option<(String, usize)>,
    /// What Surus does instead, and why. It contains no command or connection string.
    pub message: String,
}

impl fmt::Display for Override {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Override { name, place, message } = self;
        match place {
            Some((file, line)) => write!(f, "{file}:{line}: {name}: {message}"),
            None => write!(f, "postgresql.parameters.{name}: {message}"),
        }
    }
}

/// Compares the values that Surus sets, `used`, with the operator's. `settings` are those of the
/// server's role, and `files` are the operator's own lines, lowest precedence first.
pub fn overrides(
    used: &Parameters,
    settings: &PostgresSettings,
    files: &[Setting],
) -> Vec<Override> {
    let found = used.iter().filter_map(|(name, used)| {
        let name = name.to_lowercase();
        let reason = reason(&name, used)?;
        let (given, place) = operators_value(&name, settings, files)?;
        let is_private = is_recovery(&name) || name == SYNC_NAMES;
        if is_same(&name, &given, used) || is_private && given.is_empty() {
            return None;
        }
        let message = match is_private {
            true => format!("is overridden, because {reason}"),
            false => format!("Surus uses '{used}' instead of '{given}', because {reason}"),
        };
        Some(Override { name, place, message })
    });
    found.collect()
}

/// Returns true if the operator's value of `synchronous_standby_names` names a standby.
pub fn has_own_standby_names(settings: &PostgresSettings, files: &[Setting]) -> bool {
    let last = files.iter().rfind(|it| it.name == SYNC_NAMES);
    let given = settings.parameter(SYNC_NAMES).and_then(|it| parameter_text(SYNC_NAMES, it));
    let given = given.filter(|_| !last.is_some_and(|it| it.is_auto));
    given.as_ref().or(last.map(|it| &it.value)).is_some_and(|names| !names.trim().is_empty())
}

/// Returns the operator's value and its place. Returns `None` if there is no value, if Surus cannot
/// override it, or if the configuration's parser has already reported it.
fn operators_value(
    name: &str,
    settings: &PostgresSettings,
    files: &[Setting],
) -> Option<(String, Option<(String, usize)>)> {
    let last = files.iter().rfind(|it| it.name == name);
    let in_file = last.map(|it| (it.value.clone(), Some((it.file.clone(), it.line))));
    if last.is_some_and(|it| it.is_auto) {
        // The removal of a line from postgresql.auto.conf is logged when it happens.
        return in_file.filter(|_| is_on_command_line(name) || name == DATA_DIRECTORY);
    }
    match settings.parameter(name).filter(|value| !value.is_null()) {
        Some(_) if is_from_local(name) || name == DATA_DIRECTORY => None,
        Some(value) if defect(name, value).is_some() => None,
        Some(value) => Some((parameter_text(name, value)?, None)),
        None => in_file.filter(|_| !CONFIGURED_RECOVERY.contains(&name)),
    }
}

/// Returns why Surus sets a parameter, or `None` if it only passes on the operator's value.
fn reason(name: &str, used: &str) -> Option<&'static str> {
    Some(match name {
        "listen_addresses" | "port" => "the value comes from postgresql.listen",
        "cluster_name" => "the value comes from scope",
        DATA_DIRECTORY => "the value comes from postgresql.data_dir",
        "hba_file" | "ident_file" => "only postgresql.parameters can name another file",
        "wal_level" if used == "logical" => {
            "the dynamic configuration or a logical replication slot requires it"
        }
        "hot_standby_feedback" | "sync_replication_slots" => "logical replication slots need it",
        "wal_receiver_create_temp_slot" => "another server uses the configured replication slot",
        SYNC_NAMES => "synchronous_mode manages this parameter",
        _ if CONFIGURED_RECOVERY.contains(&name) => "recovery_conf or standby_cluster sets it",
        _ if is_recovery(name) => "Surus chooses the server and timeline that a standby follows",
        _ if is_on_command_line(name) => {
            "the value must be the same on all nodes; set it in the dynamic configuration"
        }
        _ => return None,
    })
}

/// Returns true if two spellings of a value have the same meaning.
fn is_same(name: &str, given: &str, used: &str) -> bool {
    let hosts = |list: &str| list.replace(' ', "");
    let values = [given, used].map(Value::from);
    let flags = values.each_ref().map(parse_bool);
    let numbers = values.each_ref().map(|value| parse_int(value, None));
    match name {
        "listen_addresses" => hosts(given) == hosts(used),
        "wal_level" if used == "replica" => {
            ["replica", "hot_standby", "archive"].iter().any(|it| it.eq_ignore_ascii_case(given))
        }
        _ if Path::new(given) == Path::new(used) => true,
        _ if flags[0].is_some() && flags[0] == flags[1] => true,
        _ if numbers[0].is_some() && numbers[0] == numbers[1] => true,
        _ => is_owned(name) && given.eq_ignore_ascii_case(used),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// `lines` are `name=value`, with a leading `!` for ALTER SYSTEM.
    fn found(used: &[(&str, &str)], parameters: Value, lines: &[&str]) -> Vec<String> {
        let used = used.iter().map(|(name, value)| (String::from(*name), String::from(*value)));
        let parameters = parameters.as_object().cloned().expect("a map");
        let settings = PostgresSettings { parameters, ..PostgresSettings::default() };
        let setting = |(text, line): (&&str, usize)| {
            let (name, value) = text.trim_start_matches('!').split_once('=').expect("a setting");
            let (name, value, is_auto) = (name.into(), value.into(), text.starts_with('!'));
            Setting { name, value, file: "f".into(), line, is_auto, ..Setting::default() }
        };
        let files: Vec<Setting> = lines.iter().zip(1..).map(setting).collect();
        overrides(&used.collect(), &settings, &files).iter().map(ToString::to_string).collect()
    }

    #[test]
    fn operators_value_with_highest_precedence_is_compared() {
        let (used, given) = ([("max_connections", "200")], json!({"max_connections": 200}));
        assert_eq!(found(&used, given.clone(), &["max_connections=100"]), [""; 0]);
        let altered = found(&used, given, &["max_connections=100", "!max_connections=500"]);
        assert!(altered[0].starts_with("f:2: max_connections: Surus uses '200' instead of '500'"));
        assert_eq!(found(&used, json!({}), &["max_connections=300"]).len(), 1);
    }

    #[test]
    fn alter_system_wins_over_value_in_postgresql_conf() {
        let (used, off) =
            ([("hot_standby_feedback", "on")], json!({"Hot_Standby_Feedback": false}));
        let overridden = found(&used, off.clone(), &[]);
        assert!(overridden[0].starts_with("postgresql.parameters.hot_standby_feedback: "));
        assert_eq!(found(&used, off, &["!hot_standby_feedback=off"]), [""; 0]);
    }

    #[test]
    fn other_spelling_is_not_an_override() {
        let used = [
            ("wal_level", "replica"),
            ("hot_standby", "on"),
            ("listen_addresses", "a,b"),
            ("data_directory", "/d"),
            ("work_mem", "1MB"),
        ];
        let lines = [
            "wal_level=hot_standby",
            "hot_standby=true",
            "listen_addresses=a, b",
            "data_directory=/d/",
            "work_mem=2MB",
        ];
        assert_eq!(found(&used, json!({}), &lines), [""; 0]);
    }

    #[test]
    fn connection_strings_are_not_shown() {
        let used = [("primary_conninfo", "host=a")];
        let messages = found(&used, json!({}), &["primary_conninfo=password=zebra"]);
        assert!(messages.len() == 1 && !messages[0].contains("zebra"), "{messages:?}");
    }
}
