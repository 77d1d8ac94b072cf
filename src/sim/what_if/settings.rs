//! Applies `--set KEY=VALUE` to the dynamic configuration of a dumped cluster.
use serde_json::{Map, Value, json};

use super::dump::Dumped;
use surus_pure::api::admin::config::{check, check_values, patched, warnings};
use surus_pure::cluster::state::command::{Command, Outcome};
use surus_pure::config::{Dynamic, yaml_value};
use surus_pure::problem::{Problem, ResultExt, problem};

/// The number of leases for which a cluster runs before it is assumed to have adapted to a change.
const ADAPTATION_TTLS: u64 = 3;

/// Changes the configuration, with the checks of `PATCH /config`. Returns that request's warnings.
///
/// # Errors
/// Returns an error for an invalid value, and for a key that would have no effect.
pub(super) fn apply(dumped: &mut Dumped, settings: &[String]) -> Result<Vec<String>, Problem> {
    if settings.is_empty() {
        return Ok(Vec::new());
    }
    let mut patch = Map::new();
    for setting in settings {
        let (key, value) = parse(setting).context(format_args!("--set {setting}"))?;
        if patch.insert(key.into(), value.clone()).is_some_and(|earlier| earlier != value) {
            return Err(problem!("{key} is set to different values; specify only one"));
        }
    }
    let before = dumped.cluster.config.clone().unwrap_or_else(|| Map::new().into());
    let after = patched(&before, &patch.clone().into());
    let checked = check(&patch).and_then(|()| check_values(Some(&before), &after));
    checked.map_err(|answer| problem!("--set: {}", answer.text))?;
    patch.iter().try_for_each(|(key, value)| check_effect(&before, key, value))?;
    let ttl_ms = dumped.cluster.dynamic().ttl_ms;
    let (index, patch) = (dumped.cluster.applied.saturating_add(1), patch.into());
    if let Outcome::Refused(why) = dumped.cluster.apply(index, Command::PatchConfig { patch }) {
        return Err(problem!("--set: {why}"));
    }
    dumped.adaptation_ms = ADAPTATION_TTLS * ttl_ms.max(dumped.cluster.dynamic().ttl_ms);
    Ok(warnings(Some(&before), &after))
}

/// Refuses a key that causes only a warning, as a misspelled one does.
fn check_effect(before: &Value, key: &str, value: &Value) -> Result<(), Problem> {
    let after = patched(before, &json!({ key: value }));
    let [old, new] = [before, &after].map(|config| {
        let mut dynamic = Dynamic::from_value(Some(config));
        dynamic.warnings.clear();
        dynamic
    });
    match warnings(Some(before), &after).first().filter(|_| old == new) {
        Some(warning) => Err(problem!("--set: {warning}")),
        None => Ok(()),
    }
}

fn parse(setting: &str) -> Result<(&str, Value), Problem> {
    let (key, text) = setting.split_once('=').ok_or("use the form KEY=VALUE")?;
    let value = if text.trim().is_empty() { Value::Null } else { yaml_value(text)? };
    let is_section = ["postgresql", "standby_cluster"].contains(&key.trim());
    if key.contains('.') || is_section || value.is_object() || value.is_array() {
        return Err("only a top-level key with a single value can be simulated, such as ttl".into());
    }
    Ok((key.trim(), value))
}
