//! Keeps or reports each recovery setting of an adopted standby.
//!
//! Surus generates these settings. A value survives only in `standby_cluster`, or in a file that
//! Surus does not rewrite.
use std::path::Path;

use super::standby_cluster::upstream;
use super::{Found, Manager, Plan, STANDBY, listed};
use crate::config::{Config, Dynamic, LIBPQ_KEYWORDS, Postgresql, effective};
use crate::postgres::guc::inherited::Setting;
use crate::postgres::guc::recovery::{NAMES, Upstream, remedy, setting_in, standby_parameters};
use crate::postgres::guc::settings::parameter_text;
use crate::postgres::slot::slot_name;

const SLOT: &str = "primary_slot_name";
const CONNINFO: &str = "primary_conninfo";
/// The settings other than the slot for which `standby_cluster` has a key.
const IN_SECTION: [&str; 3] =
    ["restore_command", "archive_cleanup_command", "recovery_min_apply_delay"];
/// These have no effect without a recovery target, which is reported itself.
const TARGET_OPTIONS: [&str; 2] = ["recovery_target_action", "recovery_target_inclusive"];
/// Options of libpq that choose or verify the server, and that no account can set.
const UNSUPPORTED_OPTIONS: [&str; 5] =
    ["hostaddr", "service", "options", "require_auth", "requirepeer"];

/// Adds the standby's recovery settings to the plan where possible, and notes all others.
pub(super) fn keep_settings(plan: &mut Plan, config: &Config, own: &Postgresql, found: &Found) {
    let dynamic = Dynamic::from_value(Some(&plan.config));
    keep_slot(plan, config, found, &dynamic);
    // The first start of a backup has separate rules. Settings that Surus wrote are regenerated.
    if found.is_restored || plan.is_cached && found.manager() == Some(Manager::Surus) {
        return;
    }
    let settings = effective(own, &dynamic);
    let role = Upstream {
        standby_cluster: dynamic.standby_cluster.as_ref(),
        leads_standby_cluster: plan.may_lead,
        ..Upstream::default()
    };
    let generated = standby_parameters(&settings.recovery_conf, role);
    let is_examined =
        |name: &&str| ![SLOT, CONNINFO].contains(name) && !TARGET_OPTIONS.contains(name);
    for name in NAMES.into_iter().filter(is_examined) {
        let Some(setting) = in_force(found, name).filter(|it| it.value != "0") else { continue };
        let parameter = || parameter_text(name, settings.parameter(name)?);
        let is_refused = config.refuses_commands && name.ends_with("_command");
        let is_target = name.starts_with("recovery_target");
        match generated.get(name).cloned().or_else(parameter) {
            Some(value) if value == setting.value => {}
            Some(_) if !is_target => {
                plan.notes.push(format!("the configuration replaces the server's {name}"));
            }
            None if stays_in_file(own, found, setting) => {}
            None if IN_SECTION.contains(&name)
                && !is_refused
                && may_keep(plan, config, found, setting) =>
            {
                keep(plan, setting);
            }
            _ => plan.notes.push(format!("the server's {name} is not kept; {}", remedy(name))),
        }
    }
    note_connection(plan, own, found);
}

fn in_force<'a>(found: &'a Found, name: &str) -> Option<&'a Setting> {
    found.settings.iter().rfind(|it| it.name == name).filter(|it| !it.value.is_empty())
}

/// Returns true if the generated postgresql.conf will include the file with this setting.
fn stays_in_file(own: &Postgresql, found: &Found, setting: &Setting) -> bool {
    match &own.custom_conf {
        _ if setting.is_auto => false,
        Some(path) => Path::new(&setting.file).ends_with(path),
        None => found.manager().is_none() || setting_in(&found.conf, &setting.name).is_none(),
    }
}

/// Returns true if the setting describes how this server follows the other site. A generated line
/// can instead come from a node's own file, or from the member whose disk was copied.
fn may_keep(plan: &Plan, config: &Config, found: &Found, setting: &Setting) -> bool {
    let is_generated = !setting.is_auto && found.manager().is_some();
    let is_retry = !plan.is_cached && found.setting("cluster_name") == Some(config.scope.as_str());
    plan.follows_remote && (!is_generated || is_retry)
}

fn keep(plan: &mut Plan, Setting { name, value, .. }: &Setting) {
    plan.config[STANDBY][name.as_str()] = value.as_str().into();
    plan.notes.push(format!("the server's {name} is kept as {STANDBY}.{name}"));
}

/// Keeps the slot in use, or names it. An abandoned slot retains WAL until the disk is full.
fn keep_slot(plan: &mut Plan, config: &Config, found: &Found, dynamic: &Dynamic) {
    let (Some(slot), Some(conninfo)) = (in_force(found, SLOT), in_force(found, CONNINFO)) else {
        return;
    };
    // pg_basebackup appends the slot after the connection string. Other lines are the origin's.
    if found.is_restored && !(slot.is_auto && conninfo.is_auto && slot.line > conninfo.line) {
        return;
    }
    let uses_slots = dynamic.postgresql.use_slots != Some(false);
    let next = match dynamic.standby_cluster.as_ref().filter(|_| plan.may_lead) {
        Some(section) => section.primary_slot_name.clone(),
        None => Some(slot_name(&config.name)),
    };
    if uses_slots && next.is_none() && may_keep(plan, config, found, slot) {
        keep(plan, slot);
    } else if !uses_slots || next.as_ref() != Some(&slot.value) {
        plan.notes.push(format!(
            "the server stops using the replication slot \"{}\" ({SLOT}); if that slot stays \
             inactive on the upstream server, drop it there, because it retains WAL",
            slot.value
        ));
    }
}

/// Notes the options of primary_conninfo that the replication account does not have.
fn note_connection(plan: &mut Plan, own: &Postgresql, found: &Found) {
    let account = &own.replication;
    let changes = |key: &&str| {
        let Some(value) = upstream(found, key) else { return false };
        match account.options.iter().find(|(name, _)| name.as_str() == *key) {
            Some((_, configured)) => *configured != value,
            None if *key == "user" => account.username != value,
            // pg_basebackup writes libpq's defaults.
            None => !["prefer", "disable", "postgres"].contains(&value.as_str()),
        }
    };
    let keys = ["user"].into_iter().chain(LIBPQ_KEYWORDS).chain(UNSUPPORTED_OPTIONS);
    let changed: Vec<String> = keys.filter(changes).map(str::to_owned).collect();
    if !changed.is_empty() {
        plan.notes.push(format!(
            "{CONNINFO} is generated from postgresql.authentication.replication, which changes or \
             omits these options of the server: {}",
            listed(&changed)
        ));
    }
}
