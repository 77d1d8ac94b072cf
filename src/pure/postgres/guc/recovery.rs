//! The recovery settings of a standby, or of a restored cluster on its way to a target.
//!
//! Since PostgreSQL 12 these are ordinary parameters beside a signal file; older ones are not
//! served.
use std::iter::Peekable;
use std::str::Bytes;

use serde_json::{Map, Value};

use super::recovery_target::PARAMETERS as TARGETS;
use super::settings::Parameters;
use crate::config::value::scalar::{python_truth, text_of_setting};
use crate::config::{CustomMethod, StandbyCluster};

/// The file whose presence switches recovery on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Signal {
    /// Follow for ever.
    Standby,
    /// Stop at a target.
    Recovery,
}

impl Signal {
    /// The file's name in the data directory.
    pub fn file_name(self) -> &'static str {
        match self {
            Signal::Standby => "standby.signal",
            Signal::Recovery => "recovery.signal",
        }
    }
}

/// The action of PostgreSQL at the target: `pause`, `promote` or `shutdown`.
const ACTION: &str = "recovery_target_action";

/// Every parameter that belongs to recovery, for scrubbing postgresql.auto.conf.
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

/// True when `name` belongs to recovery.
pub fn is_recovery(name: &str) -> bool {
    NAMES.iter().any(|own| own.eq_ignore_ascii_case(name))
}

/// The server that a standby follows.
#[derive(Clone, Copy, Debug, Default)]
pub struct Upstream<'a> {
    /// Its connection string; empty: only the archive is followed.
    pub primary_conninfo: &'a str,
    /// The slot to stream by; `None`: none, or one that is in use by another server.
    pub primary_slot_name: Option<&'a str>,
    /// A slot is configured, but in use by another server: one of its own holds the WAL meanwhile.
    pub lacks_its_slot: bool,
    /// The standby cluster's settings; `None`: a primary cluster.
    pub standby_cluster: Option<&'a StandbyCluster>,
    /// Only the leader of a standby cluster delays replay; its standbys are late through it.
    pub leads_standby_cluster: bool,
}

/// The recovery settings of a standby: the user's recovery_conf, no target, the newest timeline,
/// the upstream.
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
        let shown = if upstream.leads_standby_cluster { 3 } else { 2 };
        let own =
            own.into_iter().take(shown).filter_map(|(name, text)| Some((name, text.clone()?)));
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

/// The reason why a setting of `postgresql.recovery_conf` changes nothing, for a sentence that begins with its name;
/// `None`: it counts, or asks for what happens anyway.
pub fn without_effect(name: &str) -> Option<&'static str> {
    let name = name.to_lowercase();
    match name.as_str() {
        "recovery_target_timeline" | "standby_mode" => None,
        "pause_at_recovery_target" => Some(NO_TARGET),
        name if name.starts_with("recovery_target") => Some(NO_TARGET),
        name if name.starts_with("primary_") => {
            Some("has no effect: Surus names the server that is followed")
        }
        name if !is_recovery(name) => {
            Some("is no recovery setting and has no effect; put it below `parameters`")
        }
        _ => None,
    }
}

const NO_TARGET: &str = "has no effect: a standby has no target. To go back to a moment, restore a backup by \
                         `bootstrap.method`, and name the moment in its recovery_conf";

/// Still a parameter in the versions served: not the switches and files of recovery.conf.
fn is_parameter(name: &str) -> bool {
    let gone = ["standby_mode", "trigger_file", "promote_trigger_file", "pause_at_recovery_target"];
    is_recovery(name) && !gone.contains(&name)
}

/// The recovery settings of a restored cluster (`bootstrap.<method>.recovery_conf`), and its signal
/// file.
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
    // PostgreSQL takes it in any case; here its text is compared.
    if let Some(action) = parameters.get_mut(ACTION) {
        action.make_ascii_lowercase();
    }
    (parameters, signal)
}

/// The recovery of a custom bootstrap method's cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Restored {
    /// Written below the usual settings.
    pub parameters: Parameters,
    /// The postmaster's arguments, which win over every file.
    pub arguments: Vec<String>,
    /// It recovers from an archive; otherwise only what lies in pg_wal is replayed.
    pub recovers: bool,
    /// standby.signal instead of recovery.signal.
    pub follows: bool,
    /// The signal files are the method's own.
    pub keeps_signals: bool,
    /// So are the recovery settings in postgresql.auto.conf.
    pub keeps_auto_conf: bool,
    /// The configured `recovery_target_action`, from the file or from the method's output; `None`:
    /// none is.
    pub action: Option<String>,
}

/// `auto_conf`: the text of the restored postgresql.auto.conf, where backup tools write.
///
/// Without a configured end of recovery the operator wants a cluster, so it is promoted there; only
/// a configured `pause` pauses, and needs hot standby to be looked at.
pub fn restored(method: &CustomMethod, auto_conf: &str) -> Restored {
    let keeps = method.keep_existing_recovery_conf;
    let mut how = Restored {
        keeps_signals: keeps,
        keeps_auto_conf: keeps,
        recovers: keeps,
        ..Restored::default()
    };
    if keeps {
        how.action = setting_in(auto_conf, ACTION).map(|action| action.to_lowercase());
    }
    if let Some(conf) = &method.recovery_conf {
        let (parameters, signal) = target_parameters(conf);
        how.follows = signal == Signal::Standby;
        (how.recovers, how.keeps_signals) = (true, false);
        how.action = parameters.get(ACTION).cloned().or(how.action);
        how.parameters = parameters;
    }
    let pauses = how.action.as_deref() == Some("pause");
    if how.recovers && !pauses {
        how.arguments.push("--recovery_target_action=promote".into());
    }
    if how.recovers && !pauses && !how.follows {
        how.arguments.push("--hot_standby=off".into());
    }
    how
}

/// True when the program of the method has set a target itself, in postgresql.auto.conf, and the method's section names
/// none: without it the cluster would be recovered to the end of the archive.
pub fn sets_target(method: &CustomMethod, auto_conf: &str) -> bool {
    let own = method.recovery_conf.as_ref().map(|conf| target_parameters(conf).0);
    let is_named = |name: &&str| own.as_ref().is_some_and(|own| own.contains_key(*name));
    let is_set = |name: &&str| setting_in(auto_conf, name).is_some_and(|text| !text.is_empty());
    !TARGETS.iter().any(is_named) && TARGETS.iter().any(is_set)
}

/// The value that the last line for `name` gives it, as PostgreSQL reads its configuration files: without quotes
/// and comments, in its own case. The only reader of such lines.
pub fn setting_in(text: &str, name: &str) -> Option<String> {
    let of_line = |line: &str| {
        let (key, rest) = split_name(line);
        let value = rest.trim_start_matches([' ', '\t', '=']);
        let plain = || value.split([' ', '\t', '\r', '#']).next().unwrap_or_default().to_string();
        let read = value.strip_prefix('\'').map_or_else(plain, unquoted);
        key.eq_ignore_ascii_case(name).then_some(read)
    };
    text.lines().rev().find_map(of_line)
}

/// The name of the setting that a line gives a value, and the rest of the line. The name is empty in a comment.
fn split_name(line: &str) -> (&str, &str) {
    let line = line.trim_start();
    let ends = |c: char| c.is_ascii() && !c.is_ascii_alphanumeric() && !"_.".contains(c);
    line.split_at(line.find(ends).unwrap_or(line.len()))
}

/// The value behind an opening quote, up to the closing one. PostgreSQL and its tools write a backslash
/// twice: a value that is read to be written again must lose one, or there are more each time.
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

/// The byte that stands behind a backslash, by its letter or by up to three octal digits.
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

/// The action at the target: `pause` unless another one is configured.
pub fn target_action(parameters: &Parameters) -> &str {
    parameters.get(ACTION).map_or("pause", String::as_str)
}

/// The text of postgresql.auto.conf without recovery's parameters, which would cycle ours there.
pub fn without_recovery(auto_conf: &str) -> String {
    without(auto_conf, is_recovery)
}

/// The text of postgresql.auto.conf without the lines whose setting is `out`.
pub fn without(auto_conf: &str, out: impl Fn(&str) -> bool) -> String {
    auto_conf.split_inclusive('\n').filter(|line| !out(split_name(line).0)).collect()
}

#[cfg(test)]
mod tests;
