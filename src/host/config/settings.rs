//! Checks the PostgreSQL settings and rules in a node's configuration file, for `validate`.
use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::DirBuilderExt;

use super::refusals::unsupported_version;
use crate::config::local_member::server_of;
use crate::os::account::Account;
use crate::os::fs::Files;
use crate::os::rng::random_id;
use crate::postgres::Server;
use crate::postgres::conf::validate::{Scope, SettingsCheck, Subject};
use surus_pure::config::dynamic::effective::dynamic_first;
use surus_pure::config::{Config, CreateMethod, Dynamic, PostgresSettings, Postgresql, effective};
use surus_pure::postgres::guc::entries::{
    Entry, Kind, ROLES, as_configured, of_rules, of_settings,
};
use surus_pure::postgres::guc::recovery::target_parameters;
use surus_pure::postgres::guc::settings::parameter_text;
use surus_pure::postgres::version::Version;
use surus_pure::problem::{Problem, ResultExt};

/// A setting or rule that cannot be used.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Refused {
    pub key: String,
    pub reason: String,
    /// The text of the rule, which identifies it among the rules under `key`.
    pub rule: Option<String>,
}

/// Returns each setting or rule that PostgreSQL refuses.
///
/// # Errors
/// The check could not be run.
pub(super) fn refused(config: &Config) -> Result<Vec<Refused>, Problem> {
    let Some(own) = &config.postgresql else { return Ok(Vec::new()) };
    with_scratch_server(own, async |server: &Server| check(server, config, own).await)
}

/// Runs `work` on the configured server, with a temporary state directory.
pub(super) fn with_scratch_server<T>(
    own: &Postgresql,
    work: impl AsyncFnOnce(&Server) -> Result<T, Problem>,
) -> Result<T, Problem> {
    if unsupported_version(own).is_some() {
        return Err("the PostgreSQL version is not supported".into());
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.context("could not start a runtime")?;
    // The state directory may belong to a running daemon, or may not exist yet.
    let dir = std::env::temp_dir().join(format!("surus-validate-{}", random_id()));
    let account = Account::for_data_dir(&own.data_dir)?;
    let files = Files::of(account.as_ref());
    files
        .as_postgres_user(|| fs::DirBuilder::new().mode(0o700).create(&dir))
        .context(dir.display())?;
    let found = server_of(own, &dir).and_then(|it| runtime.block_on(work(&it)));
    files.as_postgres_user(|| fs::remove_dir_all(&dir)).ok();
    found
}

async fn check(
    server: &Server,
    config: &Config,
    own: &Postgresql,
) -> Result<Vec<Refused>, Problem> {
    let segment_bytes = server.control().await.unwrap_or_default().wal_segment_bytes;
    let (mut found, mut verdict) = (nested_values(&own.settings), SettingsCheck::default());
    for entries in &entry_sets(config, own, server.version().await?) {
        let (scope, base) = (Scope::Portable, own.custom_conf.as_deref());
        let subject = Subject { entries, scope, segment_bytes, base };
        verdict = server.check_entries(subject, &verdict).await;
        if let Some(problem) = verdict.failure() {
            return Err(problem.clone());
        }
        for refusal in verdict.refusals() {
            let entry = &refusal.entry;
            let rule = (entry.is_rule() && !entry.is_blank()).then(|| entry.text.clone());
            found.push(Refused { key: entry.key(), reason: refusal.explanation(), rule });
        }
        if let Some(reason) = verdict.unfinished() {
            found.push(Refused { key: "postgresql".into(), reason, rule: None });
            break;
        }
    }
    let mut seen = BTreeSet::new();
    found.retain(|fault| seen.insert(fault.clone()));
    Ok(found)
}

/// Returns each local setting that is a map or contains one. Such a value cannot be written to
/// postgresql.conf.
fn nested_values(local: &PostgresSettings) -> Vec<Refused> {
    let sections = [
        ("parameters", &local.parameters),
        ("parameters_primary", &local.for_primary.parameters),
        ("parameters_replica", &local.for_replica.parameters),
        ("parameters_standby_leader", &local.for_standby_leader.parameters),
        ("recovery_conf", &local.recovery_conf),
    ];
    let mut found = Vec::new();
    for (section, values) in sections {
        for (name, value) in values.iter().filter(|(_, value)| !value.is_null()) {
            let is_list_of_recovery = section == "recovery_conf" && value.is_array();
            if is_list_of_recovery || parameter_text(name, value).is_none() {
                let reason = String::from("must be a single value");
                found.push(Refused {
                    key: format!("postgresql.{section}.{name}"),
                    reason,
                    rule: None,
                });
            }
        }
    }
    found
}

/// Returns the sets of entries that PostgreSQL would read together.
fn entry_sets(config: &Config, own: &Postgresql, version: Version) -> Vec<Vec<Entry>> {
    let bootstrap = config.bootstrap.as_ref();
    let dynamic = Dynamic::from_value(bootstrap.map(|section| &section.dcs));
    let (local, settings) = (effective(own, &Dynamic::default()), effective(own, &dynamic));
    let (mut sets, mut seen) = (Vec::<Vec<Entry>>::new(), BTreeSet::new());
    // Other nodes use the values of bootstrap.dcs that this node's file overrides.
    for settings in [settings, dynamic_first(own, &dynamic)] {
        for role in ROLES {
            let in_file = BTreeSet::from_iter(as_configured(&local, role, version, None));
            let remote = dynamic.standby_cluster.as_ref();
            let mut entries = as_configured(&settings, role, version, remote);
            for entry in entries.iter_mut().filter(|entry| !in_file.contains(&**entry)) {
                entry.section.insert_str(0, "bootstrap.dcs.");
            }
            let listed = seen.len();
            seen.extend(entries.iter().cloned());
            if sets.len() < ROLES.len() || seen.len() > listed {
                sets.push(entries);
            }
        }
    }
    let Some(bootstrap) = bootstrap else { return sets };
    // These rules are appended to an existing file, so they may all be comments.
    let mut rules = of_rules(Kind::Hba, "bootstrap.pg_hba", &bootstrap.pg_hba);
    rules.retain(|rule| !rule.is_blank());
    if !rules.is_empty() {
        let parameters = sets[0].iter().filter(|entry| entry.kind == Kind::Parameter).cloned();
        sets.push(parameters.chain(rules).collect());
    }
    for method in &bootstrap.methods {
        if let CreateMethod::Custom(method) = method
            && let Some(recovery_conf) = &method.recovery_conf
        {
            let section = format!("bootstrap.{}.recovery_conf", method.name);
            sets.push(of_settings(Kind::Recovery, &section, &target_parameters(recovery_conf).0));
        }
    }
    sets
}
