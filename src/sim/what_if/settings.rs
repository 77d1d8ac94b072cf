//! Applies `--set KEY=VALUE` to the dynamic configuration of a dumped cluster.
use serde_json::{Map, Value};

use super::dump::Dumped;
use surus_pure::api::admin::config::{check, check_values, patched, warnings};
use surus_pure::config::yaml_value;
use surus_pure::problem::{Problem, ResultExt, problem};

/// The number of leases for which a cluster runs before it is assumed to have adapted to a change.
const ADAPTATION_TTLS: u64 = 3;

/// Changes the configuration, with the checks of `PATCH /config`.
///
/// # Errors
/// Returns an error for an invalid value, and for a key that would have no effect.
pub(super) fn apply(dumped: &mut Dumped, settings: &[String]) -> Result<(), Problem> {
    if settings.is_empty() {
        return Ok(());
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
    if let Some(warning) = warnings(Some(&before), &after).first() {
        return Err(problem!("--set: {warning}"));
    }
    let ttl_ms = dumped.cluster.dynamic().ttl_ms;
    dumped.cluster.config = Some(after);
    dumped.adaptation_ms = ADAPTATION_TTLS * ttl_ms.max(dumped.cluster.dynamic().ttl_ms);
    Ok(())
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
