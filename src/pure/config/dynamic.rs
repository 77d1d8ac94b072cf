//! Parses the dynamic configuration into the cluster-wide settings.
//!
//! The stored text is never modified. An invalid value falls back to its default and causes a
//! warning. [`Dynamic::unusable`] lists such values, so that they can be refused before they are
//! stored.
pub(crate) mod command_settings;
pub mod default_ttl;
pub mod effective;
pub mod for_patroni;
pub mod ignore_slots;
pub(crate) mod model;
pub mod overridden;
mod parameters;
pub mod permanent_slots;
pub(crate) mod safe_defaults;
pub mod slots_copy;
pub mod unusable;

use std::sync::Arc;

use serde_json::{Value, json};

use super::keys::{self, DYNAMIC_NAMES, Key, Kind};
use super::parse::diagnostics::{Fault, Place, Report};
use super::parse::reader::Section;
use super::parse::tree::{self, Node};
use super::parse::unknown_keys;
use super::section::postgresql_parse;
use super::value::scalar::{parse_bool, setting_text};
use super::{CrossSite, Dynamic, HISTORY_MAX, StandbyCluster, SynchronousMode};
use crate::postgres::slot::slot_name;
use safe_defaults::SafeDefaults;
use unusable::{DEFAULT_IS_USED, Findings, Unusable};

/// Maximum JSON size of the dynamic configuration. The state stores `standby_cluster` twice.
pub(crate) const CONFIG_BYTES_MAX: usize = 1 << 20;
/// One year. The limit prevents sums of configured durations from overflowing.
const SECONDS_MAX: i64 = 31_536_000;
/// Keys are rotated at most once per day.
const REKEY_SECONDS_MIN: u64 = 86_400;

impl Dynamic {
    /// All valid top-level keys, including the aliases of older Patroni versions.
    pub const KEYS: &'static [&'static str] = DYNAMIC_NAMES;

    /// Parses `value` for a cluster that has recorded no [`SafeDefaults`].
    pub fn from_value(value: Option<&Value>) -> Dynamic {
        Dynamic::with_defaults(value, None)
    }

    /// Parses `value` and applies defaults and limits. `None` yields all defaults.
    pub fn with_defaults(value: Option<&Value>, defaults: Option<SafeDefaults>) -> Dynamic {
        let source: Arc<str> = Arc::from("dynamic configuration");
        let tree = Node::from_value(value.unwrap_or(&Value::Null), &source);
        let (mut dynamic, warnings, _) = parse(&tree, "", defaults);
        dynamic.warnings = warnings.iter().map(ToString::to_string).collect();
        dynamic
    }

    /// Parses only the top-level `keys` of `value`, and omits the warnings. The time does not
    /// depend on the other keys, whose settings get their defaults.
    pub fn of_keys(
        value: Option<&Value>,
        keys: &[&str],
        defaults: Option<SafeDefaults>,
    ) -> Dynamic {
        let source: Arc<str> = Arc::from("dynamic configuration");
        let entry =
            |key: &&str| Some(((*key).to_owned(), Node::from_value(value?.get(key)?, &source)));
        let kind = tree::Kind::Map(keys.iter().filter_map(entry).collect());
        let tree = Node { place: Place::new(&source, None), kind };
        settings(&Section::at(&tree, "", &Report::default()), &Findings::default(), defaults)
    }

    /// Like [`Dynamic::from_value`], but faster because it omits the warnings.
    pub fn without_warnings(value: Option<&Value>) -> Dynamic {
        Dynamic::of_keys(value, Dynamic::KEYS, None)
    }

    /// Parses only `standby_cluster`.
    pub fn standby_cluster_in(value: Option<&Value>) -> Option<StandbyCluster> {
        Dynamic::of_keys(value, &["standby_cluster"], None).standby_cluster
    }

    /// Parses only `peer_cluster`, which is cheap enough that the result need not be cached.
    pub(crate) fn peer_cluster_in(value: &Value) -> Option<StandbyCluster> {
        let source = Arc::from("dynamic configuration");
        let section =
            Node::from_value(&json!({"peer_cluster": value.get("peer_cluster")?}), &source);
        read_peer(&Section::at(&section, "", &Report::default()))
    }

    /// Returns true if `peer_cluster` is false.
    pub(crate) fn disables_peers(value: &Value) -> bool {
        value.get("peer_cluster").and_then(parse_bool) == Some(false)
    }

    /// Returns the values that [`Dynamic::from_value`] ignores or replaces.
    pub fn unusable(value: &Value) -> Vec<Unusable> {
        Dynamic::findings(value).1
    }

    /// Returns the warnings and the unusable values.
    pub(crate) fn findings(value: &Value) -> (Vec<Fault>, Vec<Unusable>) {
        let tree = Node::from_value(value, &Arc::from("dynamic configuration"));
        let (_, warnings, unusable) = parse(&tree, "", None);
        (warnings, unusable)
    }
}

/// Returns the errors and warnings of a new cluster's configuration, which is at `path` in a file.
pub(super) fn check_first(node: &Node, path: &str) -> Vec<Fault> {
    let mut node = node.clone();
    if matches!(node.kind, tree::Kind::Map(_)) && node.get("ttl").is_none() {
        let kind = tree::Kind::Scalar(default_ttl::DEFAULT_TTL_S.into());
        node.set(&["ttl"], Node { place: node.place.clone(), kind });
    }
    parse(&node, path, None).1
}

fn parse(
    node: &Node,
    path: &str,
    defaults: Option<SafeDefaults>,
) -> (Dynamic, Vec<Fault>, Vec<Unusable>) {
    let (report, findings) = (Report::default(), Findings::default());
    let top = Section::at(node, path, &report);
    let dynamic = settings(&top, &findings, defaults);
    // Only the faults of this section are needed here. See `Dynamic::peer_cluster_in`.
    read_peer(&top);
    parameters::check(&top.child("postgresql"), &findings);
    warn_unknown_top_level_keys(&top);
    let (mut problems, warnings) = report.finish();
    let unusable = findings.finish(node, path, &problems);
    for fault in &mut problems {
        fault.message.extend(["; ", DEFAULT_IS_USED]);
    }
    problems.extend(warnings);
    (dynamic, problems, unusable)
}

fn settings(top: &Section, findings: &Findings, defaults: Option<SafeDefaults>) -> Dynamic {
    let mut dynamic = read(top, findings);
    safe_defaults::read(top, defaults, &mut dynamic);
    fit_timings_to_ttl(top, &mut dynamic);
    dynamic
}

impl Default for Dynamic {
    fn default() -> Dynamic {
        Dynamic::from_value(None)
    }
}

fn read(top: &Section, findings: &Findings) -> Dynamic {
    let seconds = |name| seconds(top, findings, name);
    Dynamic {
        ttl_ms: seconds("ttl"),
        loop_wait_ms: seconds("loop_wait"),
        retry_timeout_ms: seconds("retry_timeout"),
        maximum_lag_on_failover: unsigned(top, "maximum_lag_on_failover", Some("B"), 1_048_576),
        check_timeline: top.flag("check_timeline").unwrap_or(true),
        max_timelines_history: max_timelines_history(top, findings),
        primary_start_timeout_ms: seconds("primary_start_timeout"),
        primary_stop_timeout_ms: seconds("primary_stop_timeout"),
        primary_suspend_timeout_ms: seconds("primary_suspend_timeout"),
        failsafe_mode: top.flag("failsafe_mode").unwrap_or(false),
        pause: top.flag("pause").unwrap_or(false),
        safe_defaults: false,
        has_default_mode: true,
        synchronous_mode: SynchronousMode::Off,
        synchronous_mode_strict: top.flag("synchronous_mode_strict").unwrap_or(false),
        synchronous_node_count: 1,
        synchronous_cross_site: CrossSite::Any,
        maximum_lag_on_syncnode: top
            .integer("maximum_lag_on_syncnode", Some("B"), i64::MIN)
            .unwrap_or(-1),
        member_slots_ttl_ms: seconds("member_slots_ttl"),
        voters_max: voters_max(top),
        dead_voter_timeout_ms: seconds("dead_voter_timeout"),
        join_requires_token: top.flag("join_requires_token").unwrap_or(false),
        rekey_after_ms: rekey_after(top, findings),
        pooler_drain_timeout_ms: seconds("pooler_drain_timeout"),
        pooler_hold_max_ms: seconds("pooler_hold_max"),
        postgresql: postgresql_parse::settings(&top.child("postgresql")),
        permanent_slots: permanent_slots::read(top, findings),
        restarts_for_slots: slots_copy::read(top),
        ignored_slots: ignore_slots::read(top, findings),
        standby_cluster: standby_cluster(top),
        leaves_standby: false,
        warnings: Vec::new(),
    }
}

/// Returns the value of the key `name` or else of its alias, in ms. An out-of-range number is
/// clamped.
fn seconds(top: &Section, findings: &Findings, name: &str) -> u64 {
    let Some(&Key { names, kind: Kind::Seconds { min, default } }) = keys::dynamic(name) else {
        unreachable!("{name} is not declared as a duration");
    };
    let mut set = names.iter().copied().filter(|key| top.get(key).is_some());
    let key = set.next();
    if let (Some(key), Some(alias)) = (key, set.next())
        && top.get(key).map(Node::value) != top.get(alias).map(Node::value)
    {
        top.warn(alias, format!("has no effect, because `{key}` is set"));
    }
    let given = key.and_then(|key| top.integer(key, Some("s"), i64::MIN));
    let seconds = match (key, given) {
        (Some(key), Some(number)) if number < min => {
            let problem = format!("must be at least {min}, but is {number}");
            findings.add(top, key, &problem, &format!("{min} is used instead"));
            min
        }
        (Some(key), Some(number)) if number > SECONDS_MAX => {
            let problem = format!("must be at most {SECONDS_MAX} (one year), but is {number}");
            findings.add(top, key, &problem, &format!("{SECONDS_MAX} is used instead"));
            SECONDS_MAX
        }
        (_, given) => given.unwrap_or(default),
    };
    u64::try_from(seconds).unwrap_or(0).saturating_mul(1000)
}

fn rekey_after(top: &Section, findings: &Findings) -> u64 {
    let ms = seconds(top, findings, "rekey_after");
    if (1..REKEY_SECONDS_MIN).contains(&(ms / 1000)) {
        let problem = format!("must be 0 or at least one day (1d), but is {} s", ms / 1000);
        findings.add(top, "rekey_after", &problem, "one day is used instead");
    }
    ms
}

fn unsigned(top: &Section, key: &str, base: Option<&str>, default: u64) -> u64 {
    top.integer(key, base, 0).and_then(|n| u64::try_from(n).ok()).unwrap_or(default)
}

fn max_timelines_history(top: &Section, findings: &Findings) -> usize {
    let rows = unsigned(top, "max_timelines_history", None, 0) as usize;
    if rows > HISTORY_MAX {
        let problem = format!("must be at most {HISTORY_MAX}, but is {rows}");
        let consequence = format!("{HISTORY_MAX} is used instead");
        findings.add(top, "max_timelines_history", &problem, &consequence);
    }
    rows.min(HISTORY_MAX)
}

fn voters_max(top: &Section) -> Option<usize> {
    let number = top.integer("voters_max", None, 1).and_then(|max| usize::try_from(max).ok())?;
    if number.is_multiple_of(2) {
        let message = format!("{number} voters tolerate no more failures than {}", number - 1);
        top.warn("voters_max", message);
    }
    Some(number)
}

/// Parses `standby_cluster`, which needs a source of WAL: a host, a port or a restore_command.
fn standby_cluster(top: &Section) -> Option<StandbyCluster> {
    let section = top.child("standby_cluster");
    warn_unknown_keys(&section, "standby_cluster");
    if !["host", "port", "restore_command"].iter().any(|key| section.truthy(key)) {
        if !section.entries().is_empty() {
            let message = "has no host, port or restore_command and is ignored; add one of them";
            top.warn("standby_cluster", message);
        }
        return None;
    }
    let text = |key: &str| section.text(key).filter(|text| !text.is_empty());
    Some(StandbyCluster {
        host: text("host"),
        port: port(&section),
        primary_slot_name: text("primary_slot_name").map(|name| slot_name(&name)),
        create_replica_methods: section.method_names("create_replica_methods").unwrap_or_default(),
        application_name: application_name(&section),
        restore_command: text("restore_command"),
        archive_cleanup_command: text("archive_cleanup_command"),
        recovery_min_apply_delay: apply_delay(&section),
    })
}

fn read_peer(top: &Section) -> Option<StandbyCluster> {
    if parse_bool(&top.get("peer_cluster")?.value()) == Some(false) {
        return None;
    }
    let section = &top.child("peer_cluster");
    warn_unknown_keys(section, "peer_cluster");
    let (host, port) = (section.text("host").filter(|host| !host.is_empty()), port(section));
    if host.is_none() && !section.entries().is_empty() {
        section.fault("host", "must name the hosts of the other site");
    }
    Some(StandbyCluster { host: Some(host?), port, ..StandbyCluster::default() })
}

fn apply_delay(section: &Section) -> Option<String> {
    let key = "recovery_min_apply_delay";
    let text = setting_text(&section.get(key)?.value());
    if text.is_none() {
        section.fault(key, "must be a duration such as 5min");
    }
    text
}

fn application_name(section: &Section) -> Option<String> {
    let name = section.text("application_name").filter(|name| !name.is_empty())?;
    let literal = name.replace("{scope}", "").replace("{name}", "");
    if literal.contains(|c: char| c.is_control() || "{}".contains(c)) {
        let message = "must be one line whose only placeholders are {scope} and {name}";
        section.fault("application_name", message);
        return None;
    }
    Some(name)
}

fn port(section: &Section) -> Option<u16> {
    let number = section.integer("port", None, 1)?;
    let port = u16::try_from(number);
    if port.is_err() {
        section.fault("port", format!("must be at most 65535, but is {number}"));
    }
    port.ok()
}

/// Ensures that `loop_wait` plus one retry fits into the ttl, so that a leader can fail once and
/// still be in time. If it does not fit, `loop_wait` is reduced first, as in Patroni.
fn fit_timings_to_ttl(top: &Section, dynamic: &mut Dynamic) {
    let (ttl, retry) = (dynamic.ttl_ms, dynamic.retry_timeout_ms);
    if dynamic.loop_wait_ms.saturating_add(retry) <= ttl {
        return;
    }
    match ttl.checked_sub(retry.saturating_mul(2)).filter(|rest| *rest >= 1000) {
        Some(rest) => dynamic.loop_wait_ms = rest,
        None => {
            dynamic.loop_wait_ms = 1000;
            dynamic.retry_timeout_ms = ((ttl / 1000 - 1) / 2).max(1) * 1000;
        }
    }
    let (loop_wait, retry) = (dynamic.loop_wait_ms / 1000, dynamic.retry_timeout_ms / 1000);
    top.warn(
        "ttl",
        format!(
            "loop_wait and retry_timeout do not fit into {} seconds; loop_wait {loop_wait} and \
             retry_timeout {retry} are used instead",
            ttl / 1000
        ),
    );
}

/// Warns about each unknown key of the section `name`.
fn warn_unknown_keys(section: &Section, name: &str) {
    for (at, (key, _)) in section.entries().iter().enumerate() {
        if keys::names_in(name).all(|known| known != key) {
            section.warn(key, unknown_keys::unknown_dynamic(name, (at, key), keys::names_in(name)));
        }
    }
}

fn warn_unknown_top_level_keys(top: &Section) {
    let unknown = top.entries().iter().filter(|(key, _)| !DYNAMIC_NAMES.contains(&key.as_str()));
    for (at, (key, _)) in unknown.enumerate() {
        top.warn(key, unknown_keys::unknown_dynamic("", (at, key), DYNAMIC_NAMES.iter().copied()));
    }
    if top.truthy("primary_race_backoff") {
        let message = "is a Patroni setting and has no effect in Surus, because a superseded leader has \
             already been suspended or stopped by its guard";
        top.warn("primary_race_backoff", message);
    }
    unknown_keys::check_dynamic(&top.child("postgresql"));
}

#[cfg(test)]
mod tests;
