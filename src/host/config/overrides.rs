//! Finds the operator's PostgreSQL settings and rules that Surus would override or ignore, for
//! `validate`. `bootstrap.dcs` is the dynamic configuration.
use std::collections::{BTreeMap, BTreeSet};

use super::settings::with_scratch_server;
use crate::postgres::Server;
use surus_pure::cluster::slots::logical;
use surus_pure::config::{
    Config, Dynamic, Fault, PostgresSettings, Postgresql, SynchronousMode, effective,
};
use surus_pure::postgres::guc::entries::ROLES;
use surus_pure::postgres::guc::inherited::{DATA_DIRECTORY, Setting};
use surus_pure::postgres::guc::overrides::{Override, overrides};
use surus_pure::postgres::guc::recovery::{Upstream, is_recovery, remedy, standby_parameters};
use surus_pure::postgres::guc::settings::{self, Parameters};
use surus_pure::postgres::state::Role;
use surus_pure::problem::Problem;

/// Returns a warning for each such setting. `locate` creates a warning for a configuration key.
pub(super) fn find(
    config: &Config,
    locate: impl Fn(&str, &str) -> Fault,
) -> Result<Vec<Fault>, Problem> {
    let Some(own) = &config.postgresql else { return Ok(Vec::new()) };
    let mut dynamic = Dynamic::from_value(config.bootstrap.as_ref().map(|section| &section.dcs));
    // The parser has already reported these.
    dynamic.warnings.clear();
    if config.refuses_commands {
        dynamic.refuse_commands();
    }
    let (local, settings) = (effective(own, &Dynamic::default()), effective(own, &dynamic));
    let (used, files) = with_scratch_server(own, async |server: &Server| {
        let mut used = Vec::new();
        for role in ROLES {
            used.push(values_in_role(server, config, own, &dynamic, role).await?);
        }
        Ok((used, server.operator_settings(own.custom_conf.as_deref())?))
    })?;
    let mut warnings =
        Vec::from_iter(dynamic.warnings.iter().map(|it| locate("bootstrap.dcs", it)));
    for name in own.settings.parameters.keys().filter(|name| settings::is_forbidden(name)) {
        let message = "has no effect, because postgresql.data_dir names the data";
        warnings.push(locate(&format!("postgresql.parameters.{name}"), message));
    }
    for (role, used) in ROLES.into_iter().zip(&used) {
        for found in overrides(used, &settings.clone().in_role(role), &files) {
            let Override { name, place, message } = found;
            warnings.push(match place {
                Some((source, line)) => Fault { source, key: name, line: Some(line), message },
                None => locate(&key_of(&name, role, &local, &settings), &message),
            });
        }
    }
    let is_lost = |line: &&Setting| used.iter().all(|it| it.get(&line.name) != Some(&line.value));
    warnings.extend(files.iter().filter(is_lost).filter_map(|line| removed_line(line, &dynamic)));
    warnings.extend(unused_rules(config, own, &settings).map(|(key, why)| locate(&key, why)));
    let mut seen = BTreeSet::new();
    warnings.retain(|warning| seen.insert(warning.clone()));
    Ok(warnings)
}

/// Returns the values that the daemon would set for a server with `role`.
async fn values_in_role(
    server: &Server,
    config: &Config,
    own: &Postgresql,
    dynamic: &Dynamic,
    role: Role,
) -> Result<Parameters, Problem> {
    let (settings, standby) = (effective(own, dynamic).in_role(role), role != Role::Primary);
    let config_dir = server.config_dir().display().to_string();
    let version = server.version().await?;
    let mut used = settings::parameters(&settings::Server {
        scope: &config.scope,
        listen_addresses: &own.listen_addresses,
        port: own.port,
        config_dir: config_dir.trim_end_matches('/'),
        version,
        settings: &settings,
        control: &BTreeMap::new(),
        standby,
        synchronous_standby_names: (dynamic.synchronous_mode != SynchronousMode::Off).then_some(""),
        decodes: !logical::wanted(dynamic).is_empty() || server.has_logical_slots()?,
        known: None,
    })
    .parameters;
    settings::raise(&mut used, server.minimum_limits(version)?);
    used.insert(DATA_DIRECTORY.into(), server.data_dir.display().to_string());
    if standby {
        let standby_cluster = dynamic.standby_cluster.as_ref();
        let upstream = Upstream {
            standby_cluster,
            primary_slot_name: standby_cluster.and_then(|it| it.primary_slot_name.as_deref()),
            leads_standby_cluster: role == Role::StandbyLeader,
            ..Upstream::default()
        };
        used.extend(standby_parameters(&settings.recovery_conf, upstream));
    }
    Ok(used)
}

/// Returns the configuration key that provides the parameter `name` in `role`.
fn key_of(name: &str, role: Role, local: &PostgresSettings, all: &PostgresSettings) -> String {
    let in_role =
        |settings: &PostgresSettings| settings.clone().in_role(role).parameter(name).cloned();
    let file = if in_role(local) == in_role(all) { "" } else { "bootstrap.dcs." };
    let suffix = match role {
        _ if all.parameter(name).cloned() == in_role(all) => "",
        Role::Primary => "_primary",
        Role::StandbyLeader => "_standby_leader",
        _ => "_replica",
    };
    format!("{file}postgresql.parameters{suffix}.{name}")
}

/// Returns a warning if Surus would remove this line from postgresql.auto.conf.
fn removed_line(line: &Setting, dynamic: &Dynamic) -> Option<Fault> {
    let remedy = match line.name.as_str() {
        _ if !line.is_auto || line.value.is_empty() => return None,
        "synchronous_standby_names" if dynamic.synchronous_mode != SynchronousMode::Off => {
            "synchronous_mode manages it"
        }
        name if is_recovery(name) => remedy(name),
        _ => return None,
    };
    Some(Fault {
        source: line.file.clone(),
        key: line.name.clone(),
        line: Some(line.line),
        message: format!("Surus removes this setting of ALTER SYSTEM; {remedy}"),
    })
}

/// Returns the keys of the rules that PostgreSQL would never read, each with the reason.
fn unused_rules(
    config: &Config,
    own: &Postgresql,
    settings: &PostgresSettings,
) -> impl Iterator<Item = (String, &'static str)> {
    const OTHER_HBA: &str = "has no effect, because the parameter hba_file names another file";
    const OTHER_IDENT: &str = "has no effect, because the parameter ident_file names another file";
    const REPLACED: &str = "has no effect, because postgresql.pg_hba replaces the whole file";
    let [has_hba_file, has_ident_file] =
        ["hba_file", "ident_file"].map(|name| settings.parameter(name).is_some());
    let has_first_rules = config.bootstrap.as_ref().is_some_and(|it| !it.pg_hba.is_empty());
    // The parser reports the node's own `pg_hba`.
    let has_shared_rules = settings.pg_hba.is_some() && own.settings.pg_hba.is_none();
    let ident = if own.settings.pg_ident.is_some() { "" } else { "bootstrap.dcs." };
    let all = [
        (has_hba_file && has_shared_rules, "bootstrap.dcs.postgresql.pg_hba".into(), OTHER_HBA),
        (has_hba_file && has_first_rules, "bootstrap.pg_hba".into(), OTHER_HBA),
        (settings.pg_hba.is_some() && has_first_rules, "bootstrap.pg_hba".into(), REPLACED),
        (
            has_ident_file && settings.pg_ident.is_some(),
            format!("{ident}postgresql.pg_ident"),
            OTHER_IDENT,
        ),
    ];
    all.into_iter().filter(|(applies, ..)| *applies).map(|(_, key, why)| (key, why))
}
