//! Computes the server's parameters from the configuration and the facts, and generates
//! postgresql.conf. The file is always written in full.
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use serde_json::{Map, Value};

use super::managed::{is_on_command_line, is_owned, owned_values};
use crate::config::PostgresSettings;
use crate::config::value::scalar::{setting_text, text_of_setting};
use crate::postgres::version::{Feature, Version};

/// Parameter values by name, as the text that PostgreSQL reads.
pub type Parameters = BTreeMap<String, String>;

/// All inputs that determine the parameters of one server.
#[derive(Clone, Debug)]
pub struct Server<'a> {
    /// Name of the cluster, for `cluster_name`.
    pub scope: &'a str,
    /// The value of `listen_addresses`, which may be `*`.
    pub listen_addresses: &'a str,
    pub port: u16,
    /// Directory of pg_hba.conf and pg_ident.conf, without a trailing slash.
    pub config_dir: &'a str,
    /// Version of the server's binaries.
    pub version: Version,
    /// The result of [`crate::config::dynamic::effective::effective`].
    pub settings: &'a PostgresSettings,
    /// The control file's `settings` under PostgreSQL's names; empty before initdb.
    pub control: &'a BTreeMap<String, String>,
    /// Whether the server is not a primary. If so, the control file values are lower bounds.
    pub standby: bool,
    /// The synchronous standbys that Surus has chosen, or `None` if the user's setting applies.
    pub synchronous_standby_names: Option<&'a str>,
    /// Whether logical slots exist or are planned. If so, the WAL must support logical decoding,
    /// and a standby asks the primary to retain the rows that its slot copies need.
    pub decodes: bool,
    /// The parameters that `postgres --describe-config` lists. If it was not run, this is `None`
    /// and every name is treated as known.
    pub known: Option<&'a BTreeSet<String>>,
}

/// Parameters that would start a different cluster from the managed one.
const FORBIDDEN: [&str; 2] = ["data_directory", "config_file"];

/// Returns true for a parameter that Surus ignores because it would select another cluster.
pub fn is_forbidden(name: &str) -> bool {
    FORBIDDEN.iter().any(|never| never.eq_ignore_ascii_case(name))
}

/// The computed parameters and the adjustments that were made to them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rendered {
    pub parameters: Parameters,
    /// Parameters that were raised to the control file's values, as (name, configured, raised). A
    /// restart is pending for them.
    pub raised: Vec<(String, String, String)>,
    /// One message for each parameter that was dropped or replaced.
    pub warnings: Vec<String>,
}

/// Settings that must be at least as high on a standby as in the control file.
pub(crate) const CONTROL_BOUNDS: [&str; 5] = [
    "max_connections",
    "max_prepared_transactions",
    "max_locks_per_transaction",
    "max_worker_processes",
    "max_wal_senders",
];

/// Returns the parameters of `server`, excluding recovery parameters (see `recovery`).
pub fn parameters(server: &Server) -> Rendered {
    let mut rendered = Rendered::default();
    let given = &server.settings.parameters;
    for (name, value) in given.iter().filter(|(name, _)| !is_owned(name)) {
        add_user_parameter(server, name, value, &mut rendered);
    }
    let lookup = |wanted: &str| {
        given.iter().find(|(name, _)| name.eq_ignore_ascii_case(wanted)).map(|(_, value)| value)
    };
    for (name, value) in owned_values(lookup, server.version, &mut rendered.warnings) {
        rendered.parameters.insert(name.to_string(), value);
    }
    force(server, &mut rendered.parameters);
    if server.standby {
        rendered.raised = raise_to_control(&mut rendered.parameters, server.control);
    }
    rendered
}

/// Adds a user-defined parameter, or a warning if it cannot be passed to PostgreSQL.
fn add_user_parameter(server: &Server, name: &str, value: &Value, rendered: &mut Rendered) {
    let Some(text) = parameter_text(name, value) else {
        if !value.is_null() {
            let message = "must be a single value and is ignored";
            rendered.warnings.push(format!("postgresql.parameters.{name}: {message}"));
        }
        return;
    };
    let known = name.contains('.') || server.known.is_none_or(|known| has(known, name));
    if is_forbidden(name) {
        let message = "would point PostgreSQL away from postgresql.data_dir and is ignored";
        rendered.warnings.push(format!("postgresql.parameters.{name}: {message}"));
        return;
    }
    if !is_valid_name(name) || !known {
        let message =
            "is not a parameter of this PostgreSQL version and is ignored; check its spelling";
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

/// Formats a parameter value. A list of scalars is joined with commas, as PostgreSQL expects.
pub fn parameter_text(name: &str, value: &Value) -> Option<String> {
    match value {
        Value::Array(items) => {
            let texts: Option<Vec<_>> = items.iter().map(setting_text).collect();
            texts.map(|texts| texts.join(", "))
        }
        other => text_of_setting(name, other),
    }
}

/// Returns the absolute paths in a parameter value that lists directories, without their quotes.
pub fn directories(list: &str) -> impl Iterator<Item = &Path> {
    let dirs = list.split(',').map(|dir| Path::new(dir.trim().trim_matches('"')));
    dirs.filter(|dir| dir.is_absolute())
}

/// Parameters whose older names and values are translated before they reach PostgreSQL.
const TRANSLATED: [&str; 3] = ["wal_keep_segments", "wal_keep_size", "wal_level"];

/// Returns the parameters of a change that PostgreSQL has to validate. These are the parameters
/// that differ from `before` and are passed to PostgreSQL untranslated.
pub fn to_validate(given: &Map<String, Value>, before: Option<&Value>) -> Parameters {
    let was = |name: &str| before.and_then(|all| parameter_text(name, all.get(name)?));
    let ours = |name: &str| {
        TRANSLATED.iter().chain(&FORBIDDEN).any(|other| other.eq_ignore_ascii_case(name))
    };
    let read = given.iter().filter(|(name, _)| !ours(name));
    let texts = read.filter_map(|(name, value)| Some((name.clone(), parameter_text(name, value)?)));
    texts.filter(|(name, text)| was(name).as_ref() != Some(text)).collect()
}

/// Sets the parameters that are derived from the node itself, overriding the user's values.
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

/// Makes the primary retain the catalog rows that a standby's copies of logical slots need. A
/// standby that `synchronizes` also copies the primary's failover slots. From PostgreSQL 19 on,
/// this needs no change of `wal_level`, and therefore no restart.
pub fn enable_slot_copies(parameters: &mut Parameters, synchronizes: bool) {
    let worker = synchronizes.then_some("sync_replication_slots");
    for name in ["hot_standby_feedback"].into_iter().chain(worker) {
        parameters.retain(|other, _| !other.eq_ignore_ascii_case(name));
        parameters.insert(name.to_owned(), "on".to_owned());
    }
}

/// Raises each value below its bound in the control file, and returns the raised parameters.
fn raise_to_control(
    parameters: &mut Parameters,
    control: &BTreeMap<String, String>,
) -> Vec<(String, String, String)> {
    let bound = |name: &'static str| Some((name, control.get(name)?.trim().parse::<u64>().ok()?));
    raise(parameters, CONTROL_BOUNDS.into_iter().filter_map(bound))
}

/// Raises each value below its bound, and returns the raised parameters as (name, given, raised).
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

/// Returns Surus's default for `max_active_replication_origins`, unless PostgreSQL's suffices.
///
/// Before version 18, `max_replication_slots` also limits the origins, and the new parameter cannot
/// be set. The default keeps that limit across an upgrade. It is at least the number of `stored`
/// origins, with fewer of which PostgreSQL does not start.
pub fn default_origin_limit(
    version: Version,
    parameters: &Parameters,
    stored: u64,
) -> Option<(String, String)> {
    const BUILT_IN: u64 = 10;
    let slots = parameters.get("max_replication_slots").and_then(|text| text.parse().ok());
    let limit = stored.max(slots.unwrap_or_default());
    (version.has(Feature::LIMIT_OF_ORIGINS) && limit > BUILT_IN)
        .then(|| ("max_active_replication_origins".to_owned(), limit.to_string()))
}

/// Returns arguments that raise the values in `given` to their bounds in the control file.
pub fn raised_arguments(given: &[String], control: &BTreeMap<String, String>) -> Vec<String> {
    let pair = |argument: &String| {
        let (name, value) = argument.strip_prefix("--")?.split_once('=')?;
        Some((name.to_string(), value.to_string()))
    };
    let mut parameters: Parameters = given.iter().filter_map(pair).collect();
    let raised = raise_to_control(&mut parameters, control);
    raised.into_iter().map(|(name, _, value)| format!("--{name}={value}")).collect()
}

/// Returns the postmaster arguments `--name=value` for all parameters that ALTER SYSTEM must not
/// override.
pub fn command_line(parameters: &Parameters) -> Vec<String> {
    let owned = parameters.iter().filter(|(name, _)| is_on_command_line(name));
    owned.map(|(name, value)| format!("--{name}={value}")).collect()
}

/// Returns the complete text of postgresql.conf. The include directive comes first, so that all
/// later lines override the included file. `include` is `postgresql.base.conf` or the user's
/// custom_conf. The `recovery` settings come last.
pub fn conf_text(include: &str, parameters: &Parameters, recovery: &Parameters) -> String {
    let mut text = String::from(
        "# Written by Surus and overwritten at the next change: set parameters in the dynamic\n\
         # configuration (edit-config) or in postgresql.parameters instead.\n",
    );
    text.push_str(&format!("include {}\n\n", quoted(include)));
    let replaced = BTreeSet::from_iter(recovery.keys().map(|name| name.to_ascii_lowercase()));
    let recovery_wins = |name: &str| replaced.contains(&name.to_ascii_lowercase());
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

/// Settings that could suppress the messages about settings read after them, or translate them.
const MUTING: [&str; 4] =
    ["log_destination", "log_min_messages", "log_error_verbosity", "lc_messages"];

/// Returns only the settings, one per line. Settings that could hide error messages come last.
pub fn conf_settings(parameters: &Parameters) -> String {
    let mutes = |name: &str| MUTING.iter().any(|other| other.eq_ignore_ascii_case(name));
    let (last, first): (Vec<_>, Vec<_>) = parameters.iter().partition(|(name, _)| mutes(name));
    let lines = first.into_iter().chain(last);
    lines.map(|(name, value)| format!("{name} = {}\n", quoted(value))).collect()
}

/// Quotes a value for a configuration file. The value is enclosed in single quotes, quotes and
/// backslashes are doubled, and line breaks are escaped.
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
