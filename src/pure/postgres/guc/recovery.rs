//! Builds the recovery settings of a standby, or of a restored cluster that recovers to a target.
//!
//! Since PostgreSQL 12 these are ordinary parameters that are activated by a signal file. Older
//! versions are not supported.
use std::iter::Peekable;
use std::str::Bytes;

use serde_json::{Map, Value};

use super::recovery_target::PARAMETERS as TARGETS;
use super::restore_guard::unguarded;
use super::settings::Parameters;
use crate::config::value::scalar::{python_truth, text_of_setting};
use crate::config::{CustomMethod, PostgresSettings, StandbyCluster};

/// The signal file that enables recovery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Signal {
    /// Standby mode: recovery continues indefinitely.
    Standby,
    /// Targeted recovery: recovery stops at a target.
    Recovery,
}

/// The parameter that sets the action at the recovery target: `pause`, `promote` or `shutdown`.
const ACTION: &str = "recovery_target_action";

/// All recovery parameters, used to remove them from postgresql.auto.conf.
pub const NAMES: [&str; 18] = [
    "archive_cleanup_command",
    "primary_conninfo",
    "primary_slot_name",
    "promote_trigger_file",
    "recovery_end_command",
    "recovery_min_apply_delay",
    "recovery_target",
    "recovery_target_action",
    "recovery_target_inclusive",
    "recovery_target_lsn",
    "recovery_target_name",
    "recovery_target_time",
    "recovery_target_timeline",
    "recovery_target_xid",
    "restore_command",
    "pause_at_recovery_target",
    "standby_mode",
    "trigger_file",
];

pub fn is_recovery(name: &str) -> bool {
    NAMES.iter().any(|own| own.eq_ignore_ascii_case(name))
}

/// The server that a standby follows.
#[derive(Clone, Copy, Debug, Default)]
pub struct Upstream<'a> {
    /// The connection string; empty if the standby follows only the archive.
    pub primary_conninfo: &'a str,
    /// The replication slot, or `None` if there is none or another server is using it.
    pub primary_slot_name: Option<&'a str>,
    /// Whether another server uses the configured slot. A temporary slot retains the WAL meanwhile.
    pub lacks_its_slot: bool,
    /// The standby cluster settings, or `None` in a primary cluster.
    pub standby_cluster: Option<&'a StandbyCluster>,
    /// Whether this node is the standby leader. Only the standby leader delays replay; its standbys
    /// inherit the delay.
    pub leads_standby_cluster: bool,
}

/// Returns the recovery settings of a standby: the user's recovery_conf, no target, the latest
/// timeline and the upstream server.
pub fn standby_parameters(recovery_conf: &Map<String, Value>, upstream: Upstream) -> Parameters {
    let mut parameters = Parameters::new();
    for (name, value) in recovery_conf {
        let name = name.to_lowercase();
        let ours = name.starts_with("recovery_target") || name.starts_with("primary_");
        let text = text_of_setting(&name, value);
        if let Some(text) = text.filter(|_| !ours && is_parameter(&name)) {
            parameters.insert(name, text);
        }
    }
    if let Some(cluster) = upstream.standby_cluster {
        let own = [
            ("restore_command", &cluster.restore_command),
            ("archive_cleanup_command", &cluster.archive_cleanup_command),
            ("recovery_min_apply_delay", &cluster.recovery_min_apply_delay),
        ];
        let count = if upstream.leads_standby_cluster { 3 } else { 2 };
        let own =
            own.into_iter().take(count).filter_map(|(name, text)| Some((name, text.clone()?)));
        parameters.extend(own.map(|(name, text)| (name.to_string(), text)));
    }
    parameters.extend(TARGETS.map(|name| (name.to_string(), String::new())));
    let slot = upstream.primary_slot_name.unwrap_or("");
    parameters.insert("recovery_target_timeline".into(), "latest".into());
    parameters.insert("primary_conninfo".into(), upstream.primary_conninfo.into());
    parameters.insert("primary_slot_name".into(), slot.into());
    if upstream.lacks_its_slot {
        parameters.insert("wal_receiver_create_temp_slot".into(), "on".into());
    }
    parameters
}

/// Returns the reason why a `postgresql.recovery_conf` setting has no effect, phrased to follow the
/// setting's name. Returns `None` if the setting applies or only requests the default behavior.
pub fn without_effect(name: &str) -> Option<&'static str> {
    let name = name.to_lowercase();
    match name.as_str() {
        "recovery_target_timeline" | "standby_mode" => None,
        "pause_at_recovery_target" => Some(NO_TARGET),
        name if name.starts_with("recovery_target") => Some(NO_TARGET),
        name if name.starts_with("primary_") => {
            Some("has no effect, because Surus chooses the upstream server")
        }
        name if !is_recovery(name) => {
            Some("is not a recovery setting and has no effect; move it to `parameters`")
        }
        _ => None,
    }
}

/// Returns what takes the place of a recovery setting that Surus removes from the server's files.
pub fn remedy(name: &str) -> &'static str {
    match name {
        "primary_conninfo" => "Surus generates it from postgresql.authentication.replication",
        "primary_slot_name" => {
            "a standby leader uses standby_cluster.primary_slot_name, and an unused slot must be \
             dropped on the upstream server"
        }
        _ if name.starts_with("recovery_target") => {
            "a standby replays all WAL of the latest timeline"
        }
        _ if is_parameter(name) => "set it in postgresql.recovery_conf if standbys need it",
        _ => "only Surus may promote a standby",
    }
}

/// Returns the name of a recovery target in these settings, which a standby would ignore.
pub fn ignored_target(settings: &PostgresSettings) -> Option<&str> {
    let all = settings.recovery_conf.iter().chain(&settings.parameters);
    let is_target = |name: &&str| TARGETS.iter().any(|target| target.eq_ignore_ascii_case(name));
    all.filter(|(_, value)| python_truth(value)).map(|(name, _)| name.as_str()).find(is_target)
}

const NO_TARGET: &str = "has no effect, because a standby has no recovery target. For point-in-time recovery, \
     run `surus ctl restore`";

/// Returns true if `name` is still a parameter in the supported versions, unlike the switches and
/// trigger files of recovery.conf.
fn is_parameter(name: &str) -> bool {
    let removed =
        ["standby_mode", "trigger_file", "promote_trigger_file", "pause_at_recovery_target"];
    is_recovery(name) && !removed.contains(&name)
}

/// Returns the recovery settings of a restored cluster (`bootstrap.<method>.recovery_conf`) and its
/// signal file.
pub fn target_parameters(recovery_conf: &Map<String, Value>) -> (Parameters, Signal) {
    let mut parameters = Parameters::new();
    let mut signal = Signal::Recovery;
    for (name, value) in recovery_conf {
        let name = name.to_lowercase();
        match name.as_str() {
            "standby_mode" if is_on(value) => signal = Signal::Standby,
            "pause_at_recovery_target" => {
                let action = if is_on(value) { "pause" } else { "promote" };
                parameters.entry(ACTION.into()).or_insert(action.into());
            }
            name if is_parameter(name) => {
                let text = text_of_setting(name, value);
                parameters.extend(text.map(|text| (name.to_string(), text)));
            }
            _ => {}
        }
    }
    // PostgreSQL ignores the case of this value, but Surus compares it as text.
    if let Some(action) = parameters.get_mut(ACTION) {
        action.make_ascii_lowercase();
    }
    (parameters, signal)
}

/// The recovery configuration of a cluster that a custom bootstrap method restored.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Restored {
    /// Parameters that are written after the regular settings.
    pub parameters: Parameters,
    /// Postmaster arguments, which override every configuration file.
    pub arguments: Vec<String>,
    /// Whether the cluster recovers from an archive. Otherwise only the WAL in pg_wal is replayed.
    pub recovers: bool,
    /// Whether standby.signal is used instead of recovery.signal.
    pub follows: bool,
    /// Whether the signal files that the method created are kept.
    pub keeps_signals: bool,
    /// Whether the recovery settings that the method wrote to postgresql.auto.conf are kept.
    pub keeps_auto_conf: bool,
    /// The `recovery_target_action` from the configuration file or the method's output, if any.
    pub action: Option<String>,
}

/// Returns the recovery configuration for a cluster restored by `method`. `auto_conf` is the text
/// of the restored postgresql.auto.conf, to which backup tools write their settings.
///
/// By default the cluster is promoted at the end of recovery, because the operator wants a working
/// cluster. Only an explicit `pause` pauses recovery, and it requires hot standby so that the data
/// can be inspected.
pub fn restored(method: &CustomMethod, auto_conf: &str) -> Restored {
    let keeps = method.keep_existing_recovery_conf;
    let mut recovery = Restored {
        keeps_signals: keeps,
        keeps_auto_conf: keeps,
        recovers: keeps,
        ..Restored::default()
    };
    if keeps {
        recovery.action = setting_in(auto_conf, ACTION).map(|action| action.to_lowercase());
    }
    if let Some(conf) = &method.recovery_conf {
        let (parameters, signal) = target_parameters(conf);
        recovery.follows = signal == Signal::Standby;
        (recovery.recovers, recovery.keeps_signals) = (true, false);
        recovery.action = parameters.get(ACTION).cloned().or(recovery.action);
        recovery.parameters = parameters;
    }
    let pauses = recovery.action.as_deref() == Some("pause");
    if recovery.recovers && !pauses {
        recovery.arguments.push("--recovery_target_action=promote".into());
    }
    if recovery.recovers && !pauses && !recovery.follows {
        recovery.arguments.push("--hot_standby=off".into());
    }
    recovery
}

/// Returns true if the method's command set a recovery target in postgresql.auto.conf and the
/// method's configuration sets none. Without that target the cluster would recover to the end of
/// the archive.
pub fn sets_target(method: &CustomMethod, auto_conf: &str) -> bool {
    let own = method.recovery_conf.as_ref().map(|conf| target_parameters(conf).0);
    let is_named = |name: &&str| own.as_ref().is_some_and(|own| own.contains_key(*name));
    let is_set = |name: &&str| setting_in(auto_conf, name).is_some_and(|text| !text.is_empty());
    !TARGETS.iter().any(is_named) && TARGETS.iter().any(is_set)
}

/// Describes where the recovery of a cluster restored by `method` ends.
pub fn describe_target(method: &CustomMethod, auto_conf: &str) -> String {
    let own = restored(method, auto_conf);
    let kept = |name| setting_in(auto_conf, name).filter(|_| own.keeps_auto_conf);
    let find = |value: &dyn Fn(&'static str) -> Option<String>| {
        TARGETS.iter().find_map(|name| Some((name, value(name).filter(|it| !it.is_empty())?)))
    };
    match find(&|name| own.parameters.get(name).cloned()).or_else(|| find(&kept)) {
        Some((name, value)) => format!("{name} = '{value}'"),
        None => "the end of the WAL".into(),
    }
}

/// Returns the value of the last line that sets `name`, parsed as PostgreSQL does. Quotes and
/// comments are removed, and case is preserved. This is the only parser for such lines. It returns
/// a restore_command without the guard that Surus has added.
pub fn setting_in(text: &str, name: &str) -> Option<String> {
    let mut lines = text.lines().rev().map(split_name);
    lines.find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, rest)| value_of(name, rest))
}

/// Returns the result of [`setting_in`] for every setting, by its name in lower case.
pub(crate) fn settings_in(text: &str) -> Parameters {
    let mut settings = Parameters::new();
    for (name, rest) in text.lines().map(split_name) {
        let name = name.to_ascii_lowercase();
        let value = value_of(&name, rest);
        settings.insert(name, value);
    }
    settings
}

/// Parses the `rest` of a line that sets `name`.
fn value_of(name: &str, rest: &str) -> String {
    let value = rest.trim_start_matches([' ', '\t', '=']);
    let plain = || value.split([' ', '\t', '\r', '#']).next().unwrap_or_default().to_string();
    let value = value.strip_prefix('\'').map_or_else(plain, unquoted);
    if name == "restore_command" { unguarded(&value) } else { value }
}

/// Splits a line into the setting name and the rest. The name is empty for a comment line.
pub(super) fn split_name(line: &str) -> (&str, &str) {
    let line = line.trim_start();
    let ends = |c: char| c.is_ascii() && !c.is_ascii_alphanumeric() && !"_.".contains(c);
    line.split_at(line.find(ends).unwrap_or(line.len()))
}

/// Returns the unescaped value between a pair of quotes. PostgreSQL and its tools double each
/// backslash, so backslashes would multiply if a value were rewritten without unescaping.
fn unquoted(text: &str) -> String {
    let (mut out, mut bytes) = (Vec::<u8>::new(), text.bytes().peekable());
    while let Some(byte) = bytes.next() {
        match byte {
            b'\'' if bytes.next_if_eq(&b'\'').is_none() => break,
            b'\\' => out.extend(escaped(&mut bytes)),
            other => out.push(other),
        }
    }
    String::from_utf8_lossy(&out).into_owned()
}

/// Decodes the escape sequence after a backslash, which is a letter or up to three octal digits.
fn escaped(bytes: &mut Peekable<Bytes>) -> Option<u8> {
    Some(match bytes.next()? {
        b'b' => 8,
        b'f' => 12,
        b'n' => b'\n',
        b'r' => b'\r',
        b't' => b'\t',
        first @ b'0'..=b'7' => {
            let digits = (0..2).map_while(|_| bytes.next_if(|next| matches!(next, b'0'..=b'7')));
            digits.fold(first - b'0', |sum, digit| (sum << 3) | (digit - b'0'))
        }
        other => other,
    })
}

fn is_on(value: &Value) -> bool {
    crate::config::value::scalar::parse_bool(value).unwrap_or_else(|| python_truth(value))
}

/// Returns the action at the recovery target, which defaults to `pause`.
pub fn target_action(parameters: &Parameters) -> &str {
    parameters.get(ACTION).map_or("pause", String::as_str)
}

/// Returns postgresql.auto.conf without its recovery parameters, which would override the values
/// that Surus writes.
pub fn without_recovery(auto_conf: &str) -> String {
    without(auto_conf, is_recovery)
}

/// Returns postgresql.auto.conf without the lines whose setting name satisfies `out`.
pub fn without(auto_conf: &str, out: impl Fn(&str) -> bool) -> String {
    auto_conf.split_inclusive('\n').filter(|line| !out(split_name(line).0)).collect()
}

#[cfg(test)]
mod tests;
