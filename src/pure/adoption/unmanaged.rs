//! Keeps the settings of a server that has no dynamic configuration.
//!
//! Its postgresql.conf stays in effect as an included file. Only the parameters that Surus always
//! sets would fall back to their defaults, so these are added to `bootstrap.dcs`.
use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::{Found, Plan, listed};
use crate::cluster::state::config_patch::merge;
use crate::config::{Dynamic, PostgresSettings, Postgresql, SynchronousMode, effective};
use crate::postgres::guc::managed::{is_from_local, is_owned, owned_values};
use crate::postgres::guc::settings::parameter_text;
use crate::postgres::state::Role;
use crate::postgres::version::Version;

/// Any supported version, because they all have the same owned parameters.
const VERSION: Version = Version(130_000);

/// Adds the server's values of owned parameters to the plan, and notes what is replaced anyway.
pub(super) fn keep_settings(plan: &mut Plan, own: &Postgresql, found: &Found) {
    let dynamic = Dynamic::from_value(Some(&plan.config));
    let role = if dynamic.standby_cluster.is_some() { Role::StandbyLeader } else { Role::Primary };
    let configured = effective(own, &dynamic).in_role(role);
    // Parameters other than the owned ones are not replaced if ALTER SYSTEM set them.
    let in_force: BTreeMap<_, _> = found.settings.iter().map(|it| (it.name.as_str(), it)).collect();
    let in_force = in_force.into_iter().filter(|(name, it)| is_owned(name) || !it.is_auto);
    let (mut kept, mut replaced) = (Vec::new(), Vec::new());
    for (name, setting) in in_force.filter(|(name, _)| !is_from_local(name)) {
        let value = Value::from(setting.value.as_str());
        if let Some(given) = given(&configured, name) {
            let differs = parameter_text(name, given).as_ref() != Some(&setting.value);
            replaced.extend(differs.then(|| name.to_owned()));
        } else if is_owned(name) {
            match as_owned(name, &value) {
                // pg_rewind needs the hints.
                Some(false) if name != "wal_log_hints" => {
                    merge(&mut plan.config, &json!({"postgresql": {"parameters": {name: value}}}));
                    kept.push(name.to_owned());
                }
                Some(true) => {}
                _ => replaced.push(name.to_owned()),
            }
        }
    }
    if configured.pg_hba.is_some_and(|lines| rules(&lines.join("\n")) != rules(&found.hba)) {
        replaced.push(String::from("pg_hba.conf"));
    }
    let mut note = |text: &str, names: &[String]| {
        plan.notes.extend((!names.is_empty()).then(|| format!("{text}: {}", listed(names))));
    };
    note("the server's values of these parameters are added to the dynamic configuration", &kept);
    note("the configuration replaces these settings of the server", &replaced);
    let waits = found.setting("synchronous_standby_names").is_some_and(|names| !names.is_empty());
    if waits && dynamic.synchronous_mode == SynchronousMode::Off {
        plan.notes.push(String::from(
            "the server sets synchronous_standby_names, so synchronous_mode is off unless \
             bootstrap.dcs sets it; a failover can then lose acknowledged commits",
        ));
    }
}

/// Returns the configured value of a parameter. `wal_keep_segments` stands for `wal_keep_size`.
fn given<'a>(configured: &'a PostgresSettings, name: &str) -> Option<&'a Value> {
    let older = || configured.parameter("wal_keep_segments").filter(|_| name == "wal_keep_size");
    configured.parameter(name).or_else(older).filter(|value| !value.is_null())
}

/// Returns whether this value of an owned parameter is its default, or `None` if it is not allowed.
fn as_owned(name: &str, value: &Value) -> Option<bool> {
    let mut warnings = Vec::new();
    let values = owned_values(|wanted| (wanted == name).then_some(value), VERSION, &mut warnings);
    warnings.is_empty().then(|| values == owned_values(|_| None, VERSION, &mut Vec::new()))
}

/// Returns the words of each rule in the text of pg_hba.conf.
fn rules(text: &str) -> Vec<Vec<&str>> {
    let lines = text.lines().filter_map(|line| line.split('#').next());
    let words = lines.map(|line| line.split_whitespace().collect::<Vec<_>>());
    words.filter(|words| !words.is_empty()).collect()
}
