//! Checks a change of the dynamic configuration against PostgreSQL before the change is stored.
use serde_json::Value;

use super::prerequisites::check_requirements;
use crate::node::NodeContext;
use crate::node::health::disk_space::make_room_for_settings;
use crate::postgres::Server;
use crate::postgres::conf::validate::{Refusal, Scope, SettingsCheck, Subject};
use surus_pure::cluster::state::config_patch::merge;
use surus_pure::config::dynamic::effective::dynamic_first;
use surus_pure::config::section::by_role::holds_parameters;
use surus_pure::config::{Dynamic, Postgresql, effective};
use surus_pure::postgres::guc::entries::{Effect, Entry, Kind, ROLES, as_configured, effect_of};
use surus_pure::postgres::guc::settings::to_validate;
use surus_pure::postgres::state::Role;
use surus_pure::postgres::version::Version;
use surus_pure::problem::{Problem, problem};

/// Checks a change of the dynamic configuration with the local PostgreSQL binary, for every role.
/// An invalid value that is already stored does not prevent other changes.
///
/// # Errors
/// PostgreSQL refuses a setting or rule, or the change adds one and the check could not be run.
pub async fn check_settings(context: &NodeContext, change: &Value) -> Result<(), Problem> {
    let effect = effect_of(change);
    let Some(server) = context.server().ok().filter(|_| effect != Effect::None) else {
        return Ok(());
    };
    make_room_for_settings(context).await;
    let stored = context.view().cluster.config.clone().unwrap_or_default();
    let mut changes_tls = false;
    let sections = change["postgresql"].as_object().into_iter().flatten();
    for (key, given) in sections.filter(|(key, _)| holds_parameters(key)) {
        let Some(given) = given.as_object() else { continue };
        changes_tls |= given.keys().any(|name| name.to_lowercase().starts_with("ssl"));
        check_requirements(
            context,
            &server,
            key,
            to_validate(given, stored["postgresql"].get(key)),
        )
        .await?;
    }
    let mut next = stored.clone();
    merge(&mut next, change);
    let [before, after] = [stored, next].map(|config| Dynamic::without_warnings(Some(&config)));
    match first_new_refusal(&server, &context.postgresql()?, [&before, &after], changes_tls).await {
        Ok(None) => Ok(()),
        Ok(Some(refusal)) => {
            Err(problem!("{}: {}; nothing was changed", refusal.entry.key(), refusal.explanation()))
        }
        Err(_) if effect == Effect::OnlyRemoves => Ok(()),
        Err(problem) => {
            let is_full = context.seen.borrow().remarks.full_disk.is_some();
            let remedy = if is_full { "free some disk space first" } else { "try again" };
            Err(problem!(
                "this node could not check the change with PostgreSQL ({problem}); {remedy}, or \
                 send it to another member; nothing was changed"
            ))
        }
    }
}

async fn first_new_refusal(
    server: &Server,
    own: &Postgresql,
    configs: [&Dynamic; 2],
    changes_tls: bool,
) -> Result<Option<Refusal>, Problem> {
    let version = server.version().await?;
    let segment_bytes = server.control().await.unwrap_or_default().wal_segment_bytes;
    let check = async |entries: &[Entry], scope: Scope| {
        let subject = Subject { entries, scope, segment_bytes, base: own.custom_conf.as_deref() };
        let verdict = server.check_entries(subject, &SettingsCheck::default()).await;
        verdict.failure().cloned().map_or(Ok(verdict), Err)
    };
    let mut checked: Vec<Vec<Entry>> = Vec::new();
    for scope in [Scope::Host { tls: changes_tls }, Scope::Portable] {
        for role in ROLES {
            let [before, after] = configs.map(|dynamic| match scope {
                Scope::Host { .. } => on_this_node(server, own, dynamic, role, version),
                _ => {
                    let remote = dynamic.standby_cluster.as_ref();
                    as_configured(&dynamic_first(own, dynamic), role, version, remote)
                }
            });
            let is_covered = |other: &Vec<Entry>| {
                other.iter().filter(|it| !it.is_parameter("hba_file")).eq(&after) || *other == after
            };
            if before == after || checked.iter().any(is_covered) {
                continue;
            }
            let verdict = check(&after, scope).await?;
            if verdict.refusals().next().is_some() {
                let earlier = check(&before, scope).await?;
                // A single invalid rule prevents the entire new pg_hba.conf from taking effect.
                let keeps_hba = hba_rules(&before).eq(hba_rules(&after));
                let refused = earlier.refused();
                let is_old =
                    |it: &Entry| refused.contains(it) && (it.kind != Kind::Hba || keeps_hba);
                if let Some(refusal) = verdict.refusals().find(|it| !is_old(&it.entry)) {
                    return Ok(Some(refusal.clone()));
                }
            }
            if let Some(reason) = verdict.unfinished() {
                return Err(problem!("the configuration {reason}"));
            }
            checked.push(after);
        }
    }
    Ok(None)
}

fn hba_rules(entries: &[Entry]) -> impl Iterator<Item = &Entry> {
    entries.iter().filter(|entry| entry.kind == Kind::Hba)
}

/// Returns the entries that would be in effect here. A pg_hba.conf that Surus does not write is
/// included by its name, because its rules can depend on the parameters.
fn on_this_node(
    server: &Server,
    own: &Postgresql,
    dynamic: &Dynamic,
    role: Role,
    version: Version,
) -> Vec<Entry> {
    let settings = effective(own, dynamic);
    let mut entries = as_configured(&settings, role, version, dynamic.standby_cluster.as_ref());
    let settings = settings.in_role(role);
    let usual = Some(server.config_dir().join("pg_hba.conf"));
    let usual =
        usual.filter(|it| settings.pg_hba.is_none() && server.files().exists(it) == Ok(true));
    let named = settings.parameter("hba_file").and_then(Value::as_str);
    if let Some(path) = named.map(|name| server.config_dir().join(name)).or(usual) {
        entries.push(Entry {
            kind: Kind::Parameter,
            section: "postgresql.parameters".into(),
            name: "hba_file".into(),
            text: path.display().to_string(),
        });
    }
    entries
}
