//! The server's parameters, worked out from configuration and facts, and the text of
//! postgresql.conf. The file is always written whole.
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use serde_json::{Map, Value};

use super::managed::{is_on_command_line, is_owned, owned_values};
use crate::config::PostgresSettings;
use crate::config::value::scalar::{setting_text, text_of_setting};
use crate::postgres::version::{Feature, Version};

/// Parameters by name, each with the text that PostgreSQL reads.
pub type Parameters = BTreeMap<String, String>;

/// Everything that decides what one server runs with.
#[derive(Clone, Debug)]
pub struct Server<'a> {
    /// Name of the cluster, for `cluster_name`.
    pub scope: &'a str,
    /// `listen_addresses` as text, `*` allowed.
    pub listen_addresses: &'a str,
    /// The port that it listens on.
    pub port: u16,
    /// Directory of pg_hba.conf and pg_ident.conf, without a trailing slash.
    pub config_dir: &'a str,
    /// Version of the server's binaries.
    pub version: Version,
    /// The result of [`crate::pure::config::effective()`].
    pub settings: &'a PostgresSettings,
    /// The control file's `settings` under PostgreSQL's names; empty before initdb.
    pub control: &'a BTreeMap<String, String>,
    /// Anything but a primary: then the values of the control file are lower bounds.
    pub standby: bool,
    /// The synchronous standbys that Surus has chosen; `None`: the user's own setting counts.
    pub synchronous_standby_names: Option<&'a str>,
    /// There are logical slots, or there will be: the WAL has to be fit for decoding, and a standby
    /// asks the primary to keep the rows that its copies need.
    pub decodes: bool,
    /// The parameters that `postgres --describe-config` lists; `None`: it was not run, and any name
    /// counts as known.
    pub known: Option<&'a BTreeSet<String>>,
}

/// Parameters that would start another cluster than the one that is managed.
const NEVER: [&str; 2] = ["data_directory", "config_file"];

/// The parameters, and the changes that they needed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rendered {
    /// The parameters to write.
    pub parameters: Parameters,
    /// Raised to what the control file demands: (name, configured, raised). A restart is pending.
    pub raised: Vec<(String, String, String)>,
    /// Parameters that were dropped or replaced, one sentence each.
    pub warnings: Vec<String>,
}

/// Values of the control file that a standby must not undercut.
const CONTROL_BOUNDS: [&str; 5] = [
    "max_connections",
    "max_prepared_transactions",
    "max_locks_per_transaction",
    "max_worker_processes",
    "max_wal_senders",
];

/// The parameters of `server`. Recovery's own are not among them (see `recovery`).
pub fn parameters(server: &Server) -> Rendered {
    let mut rendered = Rendered::default();
    let given = &server.settings.parameters;
    for (name, value) in given.iter().filter(|(name, _)| !is_owned(name)) {
        users_own(server, name, value, &mut rendered);
    }
    let look = |wanted: &str| {
        given.iter().find(|(name, _)| name.eq_ignore_ascii_case(wanted)).map(|(_, value)| value)
    };
    for (name, value) in owned_values(look, server.version, &mut rendered.warnings) {
        rendered.parameters.insert(name.to_string(), value);
    }
    force(server, &mut rendered.parameters);
    if server.standby {
        rendered.raised = raise_to_control(&mut rendered.parameters, server.control);
    }
    rendered
}

/// One of the user's parameters, if PostgreSQL can be given it.
fn users_own(server: &Server, name: &str, value: &Value, rendered: &mut Rendered) {
    let Some(text) = parameter_text(name, value) else {
        if !value.is_null() {
            let message = "must be a single value; it is left out";
            rendered.warnings.push(format!("postgresql.parameters.{name}: {message}"));
        }
        return;
    };
    let known = name.contains('.') || server.known.is_none_or(|known| has(known, name));
    if NEVER.iter().any(|never| never.eq_ignore_ascii_case(name)) {
        let message = "would lead PostgreSQL away from postgresql.data_dir and is left out";
        rendered.warnings.push(format!("postgresql.parameters.{name}: {message}"));
        return;
    }
    if !is_valid_name(name) || !known {
        let message = "is not a parameter of this PostgreSQL and is left out; check its spelling";
        rendered.warnings.push(format!("postgresql.parameters.{name}: {message}"));
        return;
    }
    rendered.parameters.insert(name.to_string(), text);
}

/// Returns true if `name` is one word in postgresql.conf, so that it cannot alter other lines.
pub fn is_valid_name(name: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '.' | '$');
    !name.is_empty() && name.chars().all(is_allowed)
}

fn has(known: &BTreeSet<String>, name: &str) -> bool {
    known.contains(name) || known.iter().any(|other| other.eq_ignore_ascii_case(name))
}

/// The text of a parameter: of a scalar, or of a list of them as PostgreSQL's lists are written.
pub fn parameter_text(name: &str, value: &Value) -> Option<String> {
    match value {
        Value::Array(items) => {
            let texts: Option<Vec<_>> = items.iter().map(setting_text).collect();
            texts.map(|texts| texts.join(", "))
        }
        other => text_of_setting(name, other),
    }
}

/// The absolute directories in the value of a parameter that lists them, without their quotes.
pub fn directories(list: &str) -> impl Iterator<Item = &Path> {
    let dirs = list.split(',').map(|dir| Path::new(dir.trim().trim_matches('"')));
    dirs.filter(|dir| dir.is_absolute())
}

/// Read otherwise than written: older names and values are translated before PostgreSQL sees them.
const TRANSLATED: [&str; 3] = ["wal_keep_segments", "wal_keep_size", "wal_level"];

/// The parameters of a change that PostgreSQL has to check: those that differ from before, and that
/// it reads as they are written.
pub fn to_vet(given: &Map<String, Value>, before: Option<&Value>) -> Parameters {
    let was = |name: &str| before.and_then(|all| parameter_text(name, all.get(name)?));
    let ours =
        |name: &str| TRANSLATED.iter().chain(&NEVER).any(|other| other.eq_ignore_ascii_case(name));
    let read = given.iter().filter(|(name, _)| !ours(name));
    let texts = read.filter_map(|(name, value)| Some((name.clone(), parameter_text(name, value)?)));
    texts.filter(|(name, text)| was(name).as_ref() != Some(text)).collect()
}

/// Sets the parameters that follow from the node itself, in place of the user's.
fn force(server: &Server, parameters: &mut Parameters) {
    let mut set = |name: &str, value: String| {
        parameters.retain(|other, _| !other.eq_ignore_ascii_case(name));
        parameters.insert(name.to_string(), value);
    };
    set("listen_addresses", server.listen_addresses.to_string());
    set("port", server.port.to_string());
    set("cluster_name", server.scope.to_string());
    if let Some(names) = server.synchronous_standby_names {
        set("synchronous_standby_names", names.to_string());
    }
    if server.decodes {
        set("wal_level", "logical".to_string());
    }
    if server.decodes && server.standby {
        set("hot_standby_feedback", "on".to_string());
    }
    if server.decodes && server.version.has(Feature::FAILOVER_SLOTS) {
        set("sync_replication_slots", "on".to_string());
    }
    for (name, file) in [("hba_file", "pg_hba.conf"), ("ident_file", "pg_ident.conf")] {
        let users = parameters.keys().any(|other| other.eq_ignore_ascii_case(name));
        if !users {
            parameters.insert(name.to_string(), format!("{}/{file}", server.config_dir));
        }
    }
}

/// Raises each value that is below its bound in the control file; returns those that were raised.
fn raise_to_control(
    parameters: &mut Parameters,
    control: &BTreeMap<String, String>,
) -> Vec<(String, String, String)> {
    let bound = |name: &'static str| Some((name, control.get(name)?.trim().parse::<u64>().ok()?));
    raise(parameters, CONTROL_BOUNDS.into_iter().filter_map(bound))
}

/// Raises each value that is below its bound; returns those that were raised: (name, given, raised).
pub fn raise(
    parameters: &mut Parameters,
    bounds: impl IntoIterator<Item = (&'static str, u64)>,
) -> Vec<(String, String, String)> {
    let mut raised = Vec::new();
    for (name, bound) in bounds {
        let current = parameters.get(name).and_then(|text| text.parse::<u64>().ok());
        if let Some(current) = current
            && bound > current
        {
            parameters.insert(name.to_string(), bound.to_string());
            raised.push((name.to_string(), current.to_string(), bound.to_string()));
        }
    }
    raised
}

/// Arguments that raise those of `given` that are below their bounds in the control file.
pub fn raised_arguments(given: &[String], control: &BTreeMap<String, String>) -> Vec<String> {
    let pair = |argument: &String| {
        let (name, value) = argument.strip_prefix("--")?.split_once('=')?;
        Some((name.to_string(), value.to_string()))
    };
    let mut parameters: Parameters = given.iter().filter_map(pair).collect();
    let raised = raise_to_control(&mut parameters, control);
    raised.into_iter().map(|(name, _, value)| format!("--{name}={value}")).collect()
}

/// The postmaster's arguments `--name=value` for all that ALTER SYSTEM must not win.
pub fn command_line(parameters: &Parameters) -> Vec<String> {
    let owned = parameters.iter().filter(|(name, _)| is_on_command_line(name));
    owned.map(|(name, value)| format!("--{name}={value}")).collect()
}

/// The whole text of postgresql.conf: the included file first, so that everything below it wins.
/// `include` is `postgresql.base.conf` or the user's custom_conf; `recovery` comes last.
pub fn conf_text(include: &str, parameters: &Parameters, recovery: &Parameters) -> String {
    let mut text = String::from(
        "# Written by Surus and overwritten at the next change: set parameters in the dynamic\n\
         # configuration (edit-config) or in postgresql.parameters instead.\n",
    );
    text.push_str(&format!("include {}\n\n", quoted(include)));
    let recovery_wins = |name: &str| recovery.keys().any(|r| r.eq_ignore_ascii_case(name));
    for (name, value) in parameters.iter().filter(|(name, _)| !recovery_wins(name)) {
        text.push_str(&format!("{name} = {}\n", quoted(value)));
    }
    if !recovery.is_empty() {
        text.push_str("\n# recovery\n");
    }
    for (name, value) in recovery {
        text.push_str(&format!("{name} = {}\n", quoted(value)));
    }
    text
}

/// This text of postgresql.conf with a setting above all others: any other value of it wins, wherever it stands.
pub fn with_default(text: &str, name: &str, value: &str) -> String {
    format!("{name} = {}\n{text}", quoted(value))
}

/// Settings that could suppress the messages about settings read after them, or translate them.
const MUTING: [&str; 4] =
    ["log_destination", "log_min_messages", "log_error_verbosity", "lc_messages"];

/// Only the settings, one a line, those that would hide complaints last.
pub fn conf_settings(parameters: &Parameters) -> String {
    let mutes = |name: &str| MUTING.iter().any(|other| other.eq_ignore_ascii_case(name));
    let (last, first): (Vec<_>, Vec<_>) = parameters.iter().partition(|(name, _)| mutes(name));
    let lines = first.into_iter().chain(last);
    lines.map(|(name, value)| format!("{name} = {}\n", quoted(value))).collect()
}

/// A value as the configuration file's scanner reads it back: between single quotes, with quotes
/// and backslashes doubled and line ends spelt out.
pub fn quoted(value: &str) -> String {
    let mut out = String::from("'");
    for c in value.chars() {
        match c {
            '\'' => out.push_str("''"),
            '\\' => out.push_str("\\\\"),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\0' => {}
            c => out.push(c),
        }
    }
    out.push('\'');
    out
}

#[cfg(test)]
mod tests;
