//! Overrides the settings that came with restored or copied data, by the rules in
//! [`surus_pure::postgres::guc::inherited`], and logs each override.
use std::collections::BTreeSet;
use std::path::Path;

use serde_json::{Map, Value};

use crate::node::NodeContext;
use crate::os::procfs::blocking;
use crate::postgres::Server;
use surus_pure::postgres::guc::inherited::{DATA_DIRECTORY, Own, Policy, Reason, Setting};
use surus_pure::postgres::guc::managed::{is_on_command_line, owned_values};
use surus_pure::postgres::guc::recovery_target::PARAMETERS as TARGETS;
use surus_pure::postgres::guc::settings::{Parameters, parameter_text};
use surus_pure::postgres::state::Role;
use surus_pure::problem::Problem;

/// Marks the settings in a member's copy that depend on the node as not inherited. These are the
/// settings in the generated file, which is replaced, and in included files of this host.
pub(super) fn exclude_files_of_node(
    server: &Server,
    settings: &mut [Setting],
) -> Result<(), Problem> {
    let conf = server.conf().conf_file();
    let is_generated =
        server.files().exists(&server.config_dir().join(server.conf().base_conf()))?;
    for setting in settings {
        let is_replaced = is_generated && Path::new(&setting.file).file_name() == conf.file_name();
        setting.is_inherited &= !is_replaced && setting.included_by.is_none();
    }
    Ok(())
}

/// Returns the settings in the server's configuration files.
pub(super) async fn read(context: &NodeContext, server: &Server) -> Result<Vec<Setting>, Problem> {
    let (server, custom_conf) = (server.clone(), context.postgresql()?.custom_conf.clone());
    blocking(move || server.settings_in_files(custom_conf.as_deref())).await?
}

/// Disables the inherited `settings` that must not take effect, and leaves exactly the `recovery`
/// settings in postgresql.auto.conf. Precondition: PostgreSQL is stopped. Repeating the call
/// changes nothing.
pub(super) async fn override_inherited(
    context: &NodeContext,
    server: &Server,
    settings: Vec<Setting>,
    (own, recovery): (Own, Parameters),
) -> Result<(), Problem> {
    let local = texts(&context.postgresql()?.settings.clone().in_role(Role::Primary).parameters);
    let policy = Policy { configured: configured(context, server).await?, local, recovery, own };
    // The method of a restore has received the same target that Surus sets.
    let (writer, is_expected) = (server.clone(), context.restore().is_some());
    let apply = move || {
        let overrides = policy.overrides(&settings);
        let edits =
            overrides.iter().filter(|(setting, reason)| policy.needs_edit(setting, *reason));
        let edits: Vec<&Setting> = edits.map(|(setting, _)| *setting).collect();
        if !is_expected {
            log_overrides(&policy, &overrides);
        }
        if policy.archiving_stays_off(&settings) {
            tracing::warn!(
                "the restored postgresql.auto.conf sets archive_mode = off, and the configuration \
                 names the archive of the backup's origin, so WAL is not archived; to archive \
                 there, run ALTER SYSTEM RESET archive_mode and restart each member"
            );
        }
        writer.conf().disable_settings(&edits, &policy)
    };
    server.held.changing(apply).await?
}

/// Returns the parameters that Surus sets. A primary's parameters are included, because any member
/// may be promoted.
async fn configured(context: &NodeContext, server: &Server) -> Result<Parameters, Problem> {
    let (own, primary) = (context.postgresql()?, context.settings().in_role(Role::Primary));
    let mut all = texts(&context.settings().in_role(context.standby_role()).parameters);
    all.extend(texts(&primary.parameters));
    let version = server.version().await?;
    let owned = owned_values(|name| primary.parameter(name), version, &mut Vec::new());
    let forced = owned.into_iter().filter(|(name, _)| is_on_command_line(name)).chain([
        ("listen_addresses", own.listen_addresses.clone()),
        ("port", own.port.to_string()),
        ("cluster_name", context.config().scope.clone()),
        (DATA_DIRECTORY, server.data_dir.display().to_string()),
    ]);
    for (name, file) in [("hba_file", "pg_hba.conf"), ("ident_file", "pg_ident.conf")] {
        all.entry(name.into()).or_insert(server.config_dir().join(file).display().to_string());
    }
    all.extend(forced.map(|(name, value)| (name.to_owned(), value)));
    Ok(all)
}

fn texts(parameters: &Map<String, Value>) -> Parameters {
    let text = |(name, value): (&String, &Value)| {
        Some((name.to_lowercase(), parameter_text(name, value)?))
    };
    parameters.iter().filter_map(text).collect()
}

/// Logs the last line of each overridden parameter. Values other than recovery targets are omitted,
/// because commands and connection strings may contain secrets.
fn log_overrides(policy: &Policy, overrides: &[(&Setting, Reason)]) {
    let mut logged = BTreeSet::new();
    for (setting, reason) in overrides.iter().rev().filter(|(it, _)| policy.changes(it)) {
        let Setting { name, value, file, line, .. } = setting;
        if !logged.insert(name) {
            continue;
        }
        let what = format!("ignoring the inherited {name} in {file}, line {line}");
        match reason {
            Reason::Configured => tracing::info!("{what}: the configuration sets this parameter"),
            Reason::OtherRecovery if TARGETS.contains(&name.as_str()) => {
                tracing::warn!("{what}: the target \"{value}\" does not belong to this recovery");
            }
            Reason::OtherRecovery => tracing::info!("{what}: it belongs to another recovery"),
            Reason::OtherArchive => tracing::warn!(
                "{what}: this server must not write to another cluster's archive; only an \
                 archive_command or archive_library in postgresql.parameters is used"
            ),
            Reason::OtherServer => tracing::warn!(
                "{what}: it applies to the server that the data came from; set it in \
                 postgresql.parameters if this cluster needs it"
            ),
        }
    }
}
