//! Compares the PostgreSQL parameters that each site uses as a primary.
use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::{Difference, Subject};
use crate::config::Dynamic;
use crate::config::value::scalar::{parse_bool, parse_int, text_of_setting};
use crate::postgres::guc::managed::owned_values;
use crate::postgres::guc::recovery::is_recovery;
use crate::postgres::state::Role;
use crate::postgres::version::Version;

/// The parameters that identify a server, or that Surus sets according to a server's role.
const OF_ONE_SERVER: &str = "bonjour_name cluster_name event_source hot_standby_feedback \
    log_filename recovery_init_sync_method sync_replication_slots synchronized_standby_slots \
    surus.site synchronous_standby_names syslog_ident wal_receiver_create_temp_slot";
/// The last words of the names of addresses, paths and commands.
const LOCAL_WORDS: &str = "address addresses command conninfo dir directories directory file host \
    hostname keyfile path port";

/// The configured values, by name in lower case.
pub(super) type Values = BTreeMap<String, String>;

/// A row of `pg_settings`.
#[derive(Clone, Debug, Default)]
pub struct Definition {
    /// The name in lower case.
    pub name: String,
    /// `bool`, `enum`, `integer`, `real` or `string`.
    pub kind: String,
    /// The unit of a plain number, such as `8kB`, or else empty.
    pub unit: String,
    pub default: String,
}

impl Definition {
    /// Returns one spelling for all equal values. Returns `None` for a string or an invalid value.
    fn normalize(&self, text: &str) -> Option<String> {
        let value = Value::from(text);
        let flag = || parse_bool(&value).map(|on| String::from(if on { "on" } else { "off" }));
        let number = || match self.unit.as_str() {
            "8kB" => parse_int(&value, None).or_else(|| Some(parse_int(&value, Some("kB"))? / 8)),
            unit => parse_int(&value, Some(unit)),
        };
        match self.kind.as_str() {
            "bool" => flag(),
            "enum" => flag().or_else(|| Some(text.to_lowercase())),
            "integer" => number().map(|it| it.to_string()),
            "real" => {
                let real = text.trim().parse::<f64>().ok();
                real.map(|it| it.to_string()).or_else(|| number().map(|it| it.to_string()))
            }
            _ => None,
        }
    }
}

/// Returns the values of a server's files, without the effects of its present role.
pub(super) fn as_primary(
    settings: &[(String, String)],
    dynamic: Option<&Dynamic>,
    version: Version,
) -> Values {
    let mut values: Values =
        settings.iter().map(|(name, value)| (name.to_lowercase(), value.clone())).collect();
    let Some(all) = dynamic.map(|it| &it.postgresql) else { return values };
    let primary = all.clone().in_role(Role::Primary);
    let roles = [&all.for_primary, &all.for_replica, &all.for_standby_leader];
    for name in roles.into_iter().flat_map(|role| role.parameters.keys()) {
        match primary.parameter(name).and_then(|value| text_of_setting(name, value)) {
            Some(value) => values.insert(name.to_lowercase(), value),
            None => values.remove(&name.to_lowercase()),
        };
    }
    // A standby raises its limits to those of its source, which does not last on a primary.
    let owned = owned_values(|name| primary.parameter(name), version, &mut Vec::new());
    let limits = owned.into_iter().filter(|(name, _)| name.starts_with("max_"));
    values.extend(limits.map(|(name, value)| (name.to_owned(), value)));
    values
}

fn is_ignored(name: &str) -> bool {
    let has = |list: &str, word: &str| list.split_whitespace().any(|it| it == word);
    let last = name.rsplit(['_', '.']).next().unwrap_or(name);
    let is_archive = name.starts_with("archive_") || name.starts_with("basic_archive.");
    let is_local = has(OF_ONE_SERVER, name) || has(LOCAL_WORDS, last) && name != "search_path";
    is_archive || is_recovery(name) || is_local
}

/// Ranks the durability of a normalized value. `waits` is true if there are synchronous standbys.
fn durability(name: &str, value: &str, waits: bool) -> u8 {
    match (name, value) {
        ("fsync" | "full_page_writes" | "synchronous_commit", "off") => 0,
        ("synchronous_commit", "local") if waits => 1,
        ("synchronous_commit", "remote_write") if waits => 2,
        _ => 3,
    }
}

/// Appends the parameter's unit to a plain number, unless that is a special value such as 0 or -1.
fn with_unit(text: &str, unit: &str) -> String {
    match (text.parse::<u64>(), unit) {
        (Ok(pages @ 1..), "8kB") => format!("{}kB", pages.saturating_mul(8)),
        (Ok(1..), _) => format!("{text}{unit}"),
        _ => text.to_owned(),
    }
}

/// Returns the differences. `waits` is true if the primary site has synchronous standbys.
pub(super) fn compare(
    sites: &[Values; 2],
    definitions: &[&Definition],
    waits: bool,
) -> Vec<Difference> {
    let names: BTreeSet<&String> = sites.iter().flat_map(Values::keys).collect();
    let differs = |name: &String| {
        let definition = definitions.iter().find(|it| it.name == *name);
        let default = definition.map(|it| &it.default);
        let texts = sites.each_ref().map(|values| values.get(name).or(default));
        let normal = texts.map(|text| definition?.normalize(text?));
        let is_path = texts.iter().all(|text| text.is_some_and(|it| it.starts_with('/')));
        match (&normal, texts) {
            _ if texts[0] == texts[1] || is_path => None,
            ([Some(from), Some(to)], _) if from == to => None,
            // A string or the setting of an extension may be a secret.
            ([Some(from), Some(to)], [Some(primary), Some(standby)]) if !name.contains('.') => {
                let weakens = durability(name, to, waits) < durability(name, from, waits);
                let unit = definition.map_or("", |it| &it.unit);
                let [primary, standby] = [primary, standby].map(|text| with_unit(text, unit));
                Some(Difference::of_values(Subject::Parameter, name, [&primary, &standby], weakens))
            }
            _ => {
                let text = match sites.each_ref().map(|values| values.contains_key(name)) {
                    [true, false] => format!("{name} is set only on the primary site"),
                    [false, true] => format!("{name} is set only on the standby site"),
                    _ => format!("{name} has different values on the sites"),
                };
                Some(Difference { subject: Subject::Parameter, text, weakens_durability: false })
            }
        }
    };
    names.into_iter().filter(|name| !is_ignored(name)).filter_map(differs).collect()
}
