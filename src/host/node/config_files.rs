//! PostgreSQL's configuration files for one role.
mod apply;
mod former_archive;
mod prerequisites;
mod proposed;
mod recovery;
mod refused;

use crate::node::NodeContext;
use crate::node::slots::logical;
use crate::os::procfs::blocking;
use crate::postgres::Server;
use crate::postgres::conf::files::{ConfFiles, Signal};
use crate::postgres::conf::validate::{Scope, Subject};
use former_archive::RESTORE_COMMAND;
use refused::{hba_text, ident_text, omit_refused, raise_to_data};
use surus_pure::cluster::sync::names_before_promotion;
use surus_pure::config::{
    Config, Dynamic, HostPort, PostgresSettings, Postgresql, SynchronousMode,
};
use surus_pure::flow::node::State;
use surus_pure::operation::Source;
use surus_pure::postgres::conninfo::PrimaryConninfo;
use surus_pure::postgres::format::controldata::Control;
use surus_pure::postgres::guc::entries::{Kind, of_server};
use surus_pure::postgres::guc::recovery::{Upstream, setting_in, standby_parameters};
use surus_pure::postgres::guc::settings;
use surus_pure::postgres::guc::settings::{Parameters, command_line, conf_text, with_default};
use surus_pure::postgres::state::Role;
use surus_pure::postgres::version::Version;
use surus_pure::problem::Problem;

pub use apply::{apply_as_primary, apply_configuration};
pub use former_archive::{left_archive_is_over, needs_left_archive};
pub use proposed::check_settings;
pub use recovery::{recovery_files, restored};
pub(super) use refused::omission;

/// The configuration files for one role; writes nothing. `standby`: `None` for a primary, else the
/// upstream, if there is one.
///
/// # Errors
/// On a witness, or where the binaries' version cannot be read.
pub async fn files(
    context: &NodeContext,
    server: &Server,
    standby: Option<&Option<Source>>,
) -> Result<ConfFiles, Problem> {
    // Whatever is written during a promotion is in force at the first write.
    let is_promoted = context.seen.borrow().node_state == Some(State::Promoting);
    let role = match standby {
        Some(_) if !is_promoted => context.standby_role(),
        _ => Role::Primary,
    };
    let mut files = files_in_role(context, server, standby, role).await?;
    if standby.is_none() {
        let slots = context.seen.borrow().settings.awaited_slots.clone();
        name_awaited(&mut files, slots.as_deref());
    }
    Ok(files)
}

/// The setting for the slots that consumers of logical decoding wait for, from PostgreSQL 17 on.
pub const AWAITED_SLOTS: &str = "synchronized_standby_slots";

/// Names these slots in the files of a primary. A value of the operator's wins, wherever it stands. Those of a standby
/// name none: its own would be among them once it leads, and its consumers would wait for ever.
fn name_awaited(files: &mut ConfFiles, slots: Option<&str>) {
    let slots = slots.filter(|slots| !slots.is_empty());
    if let (Some(text), Some(slots)) = (&mut files.postgresql_conf, slots) {
        *text = with_default(text, AWAITED_SLOTS, slots);
    }
}

async fn files_in_role(
    context: &NodeContext,
    server: &Server,
    standby: Option<&Option<Source>>,
    role: Role,
) -> Result<ConfFiles, Problem> {
    // First of all: whoever begins later knows at least as much.
    let number = server.held.begin_files();
    let config = context.postgresql()?;
    let version = server.version().await?;
    let control = control(server).await?;
    let (settings, dynamic) = (with_defaults(context.settings().in_role(role)), context.dynamic());
    let of_a_standby = names_before_promotion(&context.view().cluster, &context.dynamic());
    let sync_names = match standby {
        None => synchronous_standby_names(context, server)?,
        Some(_) => of_a_standby.map(str::to_owned),
    };
    let config_dir = server.config_dir().display().to_string();
    let mut rendered = settings::parameters(&settings::Server {
        scope: &context.config().scope,
        listen_addresses: &config.listen_addresses,
        port: config.port,
        config_dir: config_dir.trim_end_matches('/'),
        version,
        settings: &settings,
        control: &control.settings,
        standby: standby.is_some(),
        synchronous_standby_names: sync_names.as_deref(),
        decodes: !logical::wanted(&context.dynamic()).is_empty()
            || standby.is_some() && logical::synchronization::needs_worker(context)
            || has_logical_slots(server).await?,
        known: None,
    });
    for warning in &rendered.warnings {
        tracing::warn!(warning, "configuration");
    }
    raise_to_data(context, server, version, &mut rendered.parameters).await?;
    // Names of ours are in order, and the binary takes its time: commits wait until they are in force.
    let names = sync_names.as_ref().and_then(|_| rendered.parameters.remove_entry(SETTING));
    let mut parameters = rendered.parameters;
    let entries = &of_server(&settings, role, &parameters, dynamic.standby_cluster.as_ref());
    let (segment_bytes, base) = (control.wal_segment_bytes, config.custom_conf.as_deref());
    let subject = Subject { entries, scope: Scope::Stored, segment_bytes, base };
    let verdict = refused::check(context, server, subject).await;
    omit_refused(&mut parameters, &verdict, &[Kind::Parameter]);
    context.seen.borrow_mut().settings.vetted = Some(parameters.clone());
    parameters.extend(names);
    context.seen.borrow_mut().settings.raised = rendered.raised;
    let mut recovery = match standby {
        Some(source) => recovery(context, &config, &settings, &dynamic, version, source.as_ref())?,
        None => Parameters::new(),
    };
    omit_refused(&mut recovery, &verdict, &[Kind::Recovery, Kind::StandbyCluster]);
    adjust_restore_command(context, server, standby, &control, &mut recovery)?;
    let custom = config.custom_conf.as_ref().map(|path| path.display().to_string());
    let include = custom.unwrap_or_else(|| server.base_conf());
    Ok(ConfFiles {
        postgresql_conf: Some(conf_text(&include, &parameters, &recovery)),
        pg_hba: hba_text(server, entries, &verdict),
        pg_ident: ident_text(entries, &verdict),
        hba_where_missing: bootstrap_hba(context, &settings),
        signal: if standby.is_some() { Signal::Standby } else { Signal::None },
        arguments: command_line(&parameters),
        keep_auto_conf: false,
        owns_sync_names: sync_names.is_some(),
        number,
    })
}

/// Sets the restore_command of a site that the cluster no longer follows, or clears a
/// restore_command with which PostgreSQL did not start.
fn adjust_restore_command(
    context: &NodeContext,
    server: &Server,
    standby: Option<&Option<Source>>,
    control: &Control,
    recovery: &mut Parameters,
) -> Result<(), Problem> {
    let left = match standby {
        Some(_) => former_archive::left_archive(context, server, control)?,
        None => None,
    };
    context.seen.borrow_mut().settings.keeps_left_archive = left.is_some();
    recovery.extend(left.map(|command| (RESTORE_COMMAND.to_owned(), command)));
    if standby.is_some() && context.seen.borrow().settings.lacks_archive {
        recovery.insert(RESTORE_COMMAND.to_owned(), String::new());
    }
    Ok(())
}

/// PostgreSQL refuses to start with a logical slot and a lower wal_level: an operator who lowers it
/// too early must not lose the server.
async fn has_logical_slots(server: &Server) -> Result<bool, Problem> {
    let server = server.clone();
    blocking(move || server.has_logical_slots()).await?
}

/// The control file; its defaults while a copy is made, which has none yet.
async fn control(server: &Server) -> Result<Control, Problem> {
    match server.control().await {
        Err(_) if !server.files().is_there(&server.data_dir.join("global/pg_control"))? => {
            Ok(Control::default())
        }
        control => control,
    }
}

/// Lines of `bootstrap.pg_hba`; none where hba_file names a file of the operator's.
pub fn bootstrap_hba(context: &NodeContext, settings: &PostgresSettings) -> Vec<String> {
    if settings.parameter("hba_file").is_some() {
        return Vec::new();
    }
    context.config().bootstrap.as_ref().map(|section| section.pg_hba.clone()).unwrap_or_default()
}

/// Writes the files of the next start as a standby ahead of it: pg_rewind reads restore_command
/// there. Precondition: PostgreSQL is stopped. Signal files stay as they are.
pub async fn write_standby_files(
    context: &NodeContext,
    server: &Server,
    source: &Source,
) -> Result<(), Problem> {
    let files = files(context, server, Some(&Some(source.clone()))).await?;
    let (writer, files) = (server.clone(), ConfFiles { signal: Signal::Keep, ..files });
    // In its turn: written late, they would replace those of a primary that was started meanwhile.
    server.held.changing(move || writer.write_conf_files(&files)).await?.map(|_| ())
}

/// Has PostgreSQL's binary check the settings of the next start while a copy runs; the start then
/// finds them checked. Writes no files.
pub async fn prevalidate(context: &NodeContext, server: &Server, source: &Source) {
    files(context, server, Some(&Some(source.clone()))).await.ok();
}

/// The settings with Surus's own defaults: a replica that lost its upstream looks for it twice a
/// second.
fn with_defaults(mut settings: PostgresSettings) -> PostgresSettings {
    let retry = "wal_retrieve_retry_interval";
    if settings.parameter(retry).is_none() {
        settings.parameters.insert(retry.into(), "500ms".into());
    }
    settings
}

fn recovery(
    context: &NodeContext,
    config: &Postgresql,
    settings: &PostgresSettings,
    dynamic: &Dynamic,
    version: Version,
    source: Option<&Source>,
) -> Result<Parameters, Problem> {
    let name = name_at(source, &context.config());
    let passfile = config.pgpass.display().to_string();
    let conninfo = source.map(|source| {
        let upstream = HostPort { host: source.host.clone(), port: source.port };
        let has_password = config.replication.password.is_some();
        PrimaryConninfo {
            upstream: &upstream,
            user: &config.replication,
            database: &config.database,
            passfile: has_password.then_some(passfile.as_str()),
            application_name: &name,
            version,
        }
        .text()
    });
    let leads = context.standby_role() == Role::StandbyLeader;
    let remote = dynamic.standby_cluster.as_ref().filter(|_| source.is_some_and(Source::is_remote));
    let slot_is_meant = remote.is_some_and(|section| section.primary_slot_name.is_some());
    let slot = source.and_then(|s| s.slot.as_deref());
    let mut parameters = standby_parameters(
        &settings.recovery_conf,
        Upstream {
            primary_conninfo: conninfo.as_deref().unwrap_or(""),
            primary_slot_name: slot,
            lacks_its_slot: slot_is_meant && slot.is_none() && settings.use_slots != Some(false),
            standby_cluster: dynamic.standby_cluster.as_ref(),
            leads_standby_cluster: leads,
        },
    );
    if !parameters.contains_key(RESTORE_COMMAND)
        && let Some(kept) = context.server()?.kept_restore_command()?
    {
        parameters.insert(RESTORE_COMMAND.into(), kept);
    }
    Ok(parameters)
}

/// The name by which the upstream knows this standby. Another cluster may have a member of this node's name, and its
/// commits would wait for the wrong one: no member has a name with a slash.
fn name_at(source: Option<&Source>, config: &Config) -> String {
    match source.is_some_and(Source::is_remote) {
        true => format!("{}/{}", config.scope, config.name),
        false => config.name.clone(),
    }
}

const SETTING: &str = "synchronous_standby_names";

/// The value that Surus gives synchronous_standby_names; `None`: none. After a restart of the
/// daemon it is the one in the files, for the log may count on it.
///
/// # Errors
/// The files cannot be read: without the names commits would wait for no standby.
fn synchronous_standby_names(
    context: &NodeContext,
    server: &Server,
) -> Result<Option<String>, Problem> {
    let mut said = context.sync_names.borrow_mut();
    if said.is_none() && !operator_sets_names(context) {
        let text = server.conf_text()?;
        *said = text.and_then(|text| setting_in(&text, SETTING)).filter(|names| !names.is_empty());
    }
    Ok(said.clone())
}

/// True when the operator's own synchronous_standby_names are in force: nothing in the log counts
/// on ours. That is so before there is a cluster as well: a value from a backup names another
/// cluster's standbys.
pub fn operator_sets_names(context: &NodeContext) -> bool {
    let cluster = &context.view().cluster;
    let off = context.dynamic().synchronous_mode == SynchronousMode::Off;
    cluster.config.is_none() || off && cluster.sync.is_none()
}

#[cfg(test)]
mod text_tests;

#[cfg(test)]
mod tests;
