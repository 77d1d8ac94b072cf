//! Recognizes the leader of an existing standby cluster, and keeps the name under which it streams.
use super::{Found, Manager, Plan, STANDBY};
use crate::cluster::standby_cluster::application_name;
use crate::config::{Config, StandbyCluster};
use crate::postgres::conninfo::parse_conninfo;

/// Returns a value of the server's primary_conninfo, unless it is missing or empty.
pub(super) fn upstream(found: &Found, key: &str) -> Option<String> {
    let pairs = parse_conninfo(found.setting("primary_conninfo")?).ok()?;
    let (_, value) = pairs.into_iter().rfind(|(name, _)| name == key)?;
    Some(value).filter(|value| !value.is_empty())
}

/// Returns true if the server is a standby of `remote`, or of its archive if it has no host.
pub(super) fn follows(found: &Found, remote: &StandbyCluster) -> bool {
    let Some(hosts) = upstream(found, "host") else {
        let streams = found.setting("primary_conninfo").is_some_and(|text| !text.is_empty());
        return found.is_standby && !streams && remote.host.is_none();
    };
    let ports = upstream(found, "port").unwrap_or_else(|| String::from("5432"));
    let has = |list: &str, wanted: &str| list.split(',').any(|item| item.trim() == wanted);
    let mut remotes = remote.hosts().into_iter();
    found.is_standby && remotes.any(|at| has(&hosts, &at.host) && has(&ports, &at.port.to_string()))
}

/// Sets `standby_cluster.application_name` if the name in use differs from the configured one.
/// Commits at the other site may be waiting for that name.
pub(super) fn keep_application_name(
    plan: &mut Plan,
    config: &Config,
    found: &Found,
    remote: &StandbyCluster,
) {
    let in_use = if plan.follows_remote && remote.host.is_some() {
        // These are the fallbacks of PostgreSQL's WAL receiver.
        let fallback = found.setting("cluster_name").filter(|name| !name.is_empty());
        upstream(found, "application_name").unwrap_or(fallback.unwrap_or("walreceiver").into())
    } else if plan.is_cached && found.manager() == Some(Manager::Patroni) {
        config.name.clone()
    } else {
        return;
    };
    let is_chosen = !plan.is_cached && remote.application_name.is_some();
    if is_chosen || in_use == application_name::expand(Some(remote), config) {
        return;
    }
    let pattern = if in_use == config.name { "{name}" } else { &in_use };
    plan.notes.push(format!(
        "{STANDBY}.application_name is set to \"{pattern}\", so that the other site still sees \
         this cluster under the name \"{in_use}\""
    ));
    plan.config[STANDBY]["application_name"] = pattern.into();
}
