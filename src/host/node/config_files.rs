//! Renders PostgreSQL's configuration files for a given role.
mod apply;
mod first_start;
mod for_patroni;
mod former_archive;
mod inherited;
mod overrides;
mod prerequisites;
mod proposed;
mod recovery;
mod refused;
mod sources;
mod tls;

use crate::node::NodeContext;
use crate::os::procfs::blocking;
use crate::postgres::Server;
use crate::postgres::conf::files::{ConfFiles, Signal};
use crate::postgres::conf::validate::{Scope, Subject};
use crate::postgres::recovery::unlogged;
use overrides::{log_overrides, operator_files, origin_limit, take_defaults};
use refused::{hba_text, ident_text, omit_refused, raise_limits_for_data_dir};
use sources::{Inputs, RoleSettings};
use surus_pure::cluster::facts::sql::SqlFacts;
use surus_pure::cluster::slots::logical;
use surus_pure::cluster::standby_cluster::site_record;
use surus_pure::cluster::sync::first_standbys::NewPrimary;
use surus_pure::cluster::sync::names_before_promotion;
use surus_pure::cluster::sync::reconnection::awaits_new_timeline;
use surus_pure::config::dynamic::default_ttl::first_settings;
use surus_pure::config::{Dynamic, PostgresSettings, SynchronousMode};
use surus_pure::doctor::site_settings::mode_comment;
use surus_pure::flow::node::State;
use surus_pure::operation::Source;
use surus_pure::postgres::format::controldata::Control;
use surus_pure::postgres::guc::entries::{Kind, of_server};
use surus_pure::postgres::guc::overrides::has_own_standby_names;
use surus_pure::postgres::guc::recovery::{ignored_target, setting_in};
use surus_pure::postgres::guc::settings;
use surus_pure::postgres::guc::settings::{Parameters, command_line, conf_settings, conf_text};
use surus_pure::postgres::state::Role;
use surus_pure::postgres::version::Feature;
use surus_pure::postgres::wal::archive_route::{HOLD, needs_hold};
use surus_pure::problem::Problem;

pub(crate) use apply::try_apply_configuration;
pub use apply::{apply_as_primary, apply_configuration};
pub(crate) use first_start::prepare_first_start;
pub(crate) use for_patroni::leave_conninfo_for_patroni;
pub use former_archive::{former_archive_is_obsolete, needs_former_archive};
pub(crate) use overrides::may_be_set;
pub use proposed::check_settings;
pub(crate) use recovery::recovery_files;
pub use recovery::restored;
pub(super) use refused::omission;
pub(crate) use sources::{StartLimits, kept_restore_command, restore_command};
pub(crate) use tls::{assess as assess_tls, await_tls_of, watch_tls};

/// What a single start needs in addition to the configuration.
#[derive(Default)]
struct Additions {
    limits: StartLimits,
    /// Groups of settings that end postgresql.conf in this order, and so override all others.
    last: Vec<Parameters>,
}

/// Renders the configuration files for a role without writing them. `standby` is `None` for a
/// primary; for a standby it holds the upstream, if there is one.
///
/// # Errors
/// Returns an error on a witness, or if the version of the binaries cannot be read.
pub async fn files(
    context: &NodeContext,
    server: &Server,
    standby: Option<&Option<Source>>,
) -> Result<ConfFiles, Problem> {
    files_with(context, server, standby, &Additions::default()).await
}

/// Renders the files of a standby again for a start with `limits`. The arguments that the caller
/// has added to the `earlier` files are kept.
pub(crate) async fn files_with_limits(
    context: &NodeContext,
    server: &Server,
    upstream: &Option<Source>,
    earlier: &ConfFiles,
    limits: StartLimits,
) -> Result<ConfFiles, Problem> {
    if limits == StartLimits::default() {
        return Ok(earlier.clone());
    }
    let additions = Additions { limits, ..Additions::default() };
    let mut files = files_with(context, server, Some(upstream), &additions).await?;
    for argument in &earlier.arguments {
        let name = argument.split('=').next();
        if !files.arguments.iter().any(|rendered| rendered.split('=').next() == name) {
            files.arguments.push(argument.clone());
        }
    }
    Ok(files)
}

async fn files_with(
    context: &NodeContext,
    server: &Server,
    standby: Option<&Option<Source>>,
    additions: &Additions,
) -> Result<ConfFiles, Problem> {
    // Files written during a promotion are in effect when the server accepts its first write.
    let is_promoted = context.seen.borrow().node_state == Some(State::Promoting);
    let role = match standby {
        Some(_) if !is_promoted => context.standby_role(),
        _ => Role::Primary,
    };
    files_in_role(context, server, standby, role, additions).await
}

/// The parameter that lists the slots that logical decoding consumers wait for (PostgreSQL 17+).
pub const AWAITED_SLOTS: &str = "synchronized_standby_slots";

async fn files_in_role(
    context: &NodeContext,
    server: &Server,
    standby: Option<&Option<Source>>,
    role: Role,
    additions: &Additions,
) -> Result<ConfFiles, Problem> {
    // Take the sequence number first, so that a higher number never reflects older state.
    let number = server.held.next_conf_generation();
    let config = context.postgresql()?;
    let version = server.version().await?;
    let control = control(server).await?;
    let (settings, dynamic) = (context.settings().in_role(role), context.dynamic());
    let sync_names = match standby {
        None => synchronous_standby_names(context, server)?,
        Some(_) => names_of_standby(context, server, &dynamic)?,
    };
    let mut rendered =
        generate(context, server, (&settings, &control), standby.is_some(), sync_names.as_deref())
            .await?;
    let mut used = rendered.parameters.clone();
    // A standby's raised limit is temporary, and is reported as a pending restart.
    used.extend(rendered.raised.iter().map(|(name, given, _)| (name.clone(), given.clone())));
    let mut defaults = take_defaults(&settings, &mut rendered.parameters);
    raise_limits_for_data_dir(context, server, version, &mut rendered.parameters).await?;
    defaults.extend(origin_limit(server, version, &rendered.parameters).await?);
    // Standby names generated by Surus are always valid, so skip the slow check with the binary:
    // commits wait until the names take effect.
    let names = sync_names.as_ref().and_then(|_| rendered.parameters.remove_entry(SETTING));
    let mut parameters = rendered.parameters;
    let entries = &of_server(&settings, role, &parameters, dynamic.standby_cluster.as_ref());
    let (segment_bytes, base) = (control.wal_segment_bytes, config.custom_conf.as_deref());
    let subject = Subject { entries, scope: Scope::Stored, segment_bytes, base };
    let verdict = refused::check(context, server, subject).await;
    omit_refused(&mut parameters, &verdict, &[Kind::Parameter]);
    let own_files = operator_files(context, server).await;
    let tls = Box::pin(tls::prepare(context, server, own_files.as_deref())).await;
    let as_primary = context.settings().in_role(Role::Primary);
    let has_own_names = own_files.as_ref().map(|files| has_own_standby_names(&as_primary, files));
    record_rendered(context, &parameters, rendered.raised, has_own_names);
    parameters.extend(names);
    // An empty record also overrides one that came with copied or restored files.
    parameters.insert(site_record::PARAMETER.into(), context.site_record());
    suspend_archiving(server, &mut parameters)?;
    let other_command = sources::other_command(&parameters, own_files.as_deref());
    let inputs =
        Inputs { settings: &settings, control: &control, verdict: &verdict, other_command };
    let RoleSettings { mut recovery, configured, defaults: role_defaults, target } = match standby {
        Some(upstream) => inputs.of_standby(context, server, upstream, additions.limits).await?,
        None => inputs.of_primary(context),
    };
    defaults.extend(role_defaults);
    used.extend(configured);
    log_overrides(context, server, &settings, used, &own_files.unwrap_or_default());
    // Such names select the mode. A value of ALTER SYSTEM also stays if the files are unreadable.
    let keeps_own_names = has_own_names != Some(false) && dynamic.has_default_mode;
    keep_delay_instead_of_target(context, server, &settings, &mut recovery)?;
    let follows = standby.is_some_and(Option::is_some);
    unlogged::restore_at_promotion(server, (&control, follows), &mut recovery)?;
    let include = base.map_or_else(|| server.conf().base_conf(), |path| path.display().to_string());
    let last = additions.last.iter().fold(mode_comment(&dynamic), |it, s| it + &conf_settings(s));
    let text = conf_settings(&defaults) + &tls + &conf_text(&include, &parameters, &recovery);
    Ok(ConfFiles {
        postgresql_conf: Some(text + &last + archiver_hold(server, role, &parameters)),
        pg_hba: hba_text(server, entries, &verdict),
        pg_ident: ident_text(entries, &verdict),
        hba_where_missing: bootstrap_hba(context, &settings),
        signal: if standby.is_some() { Signal::Standby } else { Signal::None },
        arguments: command_line(&parameters).into_iter().chain(target).collect(),
        keep_auto_conf: false,
        is_isolated: false,
        owns_sync_names: sync_names.is_some() && !keeps_own_names,
        number,
    })
}

/// Returns the parameters for `settings`, with those that Surus sets itself.
async fn generate(
    context: &NodeContext,
    server: &Server,
    (settings, control): (&PostgresSettings, &Control),
    is_standby: bool,
    sync_names: Option<&str>,
) -> Result<settings::Rendered, Problem> {
    let config = context.postgresql()?;
    let config_dir = server.config_dir().display().to_string();
    let synchronizes_slots = is_standby && needs_slot_worker(context);
    let gets_copies = synchronizes_slots || is_standby && needs_slot_feedback(context);
    let mut rendered = settings::parameters(&settings::Server {
        scope: &context.config().scope,
        listen_addresses: &config.listen_addresses,
        port: config.port,
        config_dir: config_dir.trim_end_matches('/'),
        version: server.version().await?,
        settings,
        control: &control.settings,
        standby: is_standby,
        synchronous_standby_names: sync_names,
        decodes: needs_logical_level(context, server, gets_copies).await?,
        known: None,
    });
    if gets_copies {
        settings::enable_slot_copies(&mut rendered.parameters, synchronizes_slots);
    }
    rendered.warnings.iter().for_each(|it| context.warn_once(&format!("configuration: {it}")));
    Ok(rendered)
}

/// Records the parameters that PostgreSQL has accepted, the limits that a standby must raise, and
/// whether the operator names synchronous standbys.
fn record_rendered(
    context: &NodeContext,
    vetted: &Parameters,
    raised: Vec<(String, String, String)>,
    has_own_names: Option<bool>,
) {
    let settings = &mut context.seen.borrow_mut().settings;
    settings.vetted = Some(vetted.clone());
    settings.raised = raised;
    settings.has_own_standby_names = has_own_names;
}

/// Turns archiving off while a restore can still be rejected. PostgreSQL keeps the completed files
/// until a later reload gives it a command.
fn suspend_archiving(server: &Server, parameters: &mut Parameters) -> Result<(), Problem> {
    if server.data().is_unaccepted_restore()? {
        parameters.insert("archive_command".into(), String::new());
        parameters.entry("archive_library".into()).and_modify(String::clear);
    }
    Ok(())
}

/// Returns the line that makes the archiver wait for a run of archive_command by Surus, if any.
fn archiver_hold(server: &Server, role: Role, parameters: &Parameters) -> &'static str {
    let mode = parameters.get("archive_mode").map(String::as_str);
    if server.held.is_archiving() && needs_hold(role == Role::Primary, mode) { HOLD } else { "" }
}

/// Keeps the current `recovery_min_apply_delay` while a recovery target is configured. Surus ignores
/// the target, so the standby would otherwise replay the change that the operator wants to avoid.
fn keep_delay_instead_of_target(
    context: &NodeContext,
    server: &Server,
    settings: &PostgresSettings,
    recovery: &mut Parameters,
) -> Result<(), Problem> {
    const DELAY: &str = "recovery_min_apply_delay";
    let Some(target) = ignored_target(settings).filter(|_| !recovery.is_empty()) else {
        return Ok(());
    };
    let current = server.conf_text()?.and_then(|text| setting_in(&text, DELAY));
    if let Some(delay) = current.filter(|delay| recovery.get(DELAY) != Some(delay)) {
        context.warn_once(&format!(
            "keeping {DELAY} = {delay} until {target} is removed from the configuration, because \
             a standby has no recovery target"
        ));
        recovery.insert(DELAY.into(), delay);
    }
    Ok(())
}

/// Returns true if this node, as a standby, must run the slot synchronization worker. The worker
/// requires `hot_standby_feedback`, which is not imposed on a node that is never promoted.
pub(super) fn needs_slot_worker(context: &NodeContext) -> bool {
    !context.never_leads() && context.slot_synchronization().needs_worker()
}

/// Returns true if this node, as a standby, needs `hot_standby_feedback` for undeclared slots.
pub(super) fn needs_slot_feedback(context: &NodeContext) -> bool {
    context.slot_synchronization().needs_feedback(context.never_leads())
}

/// Returns true if Surus sets `wal_level = logical`.
///
/// Before version 19, a copy of a slot needs that level. PostgreSQL also refuses to start with a
/// logical slot at a lower one, and an operator who lowers it too early must not lose the server.
async fn needs_logical_level(
    context: &NodeContext,
    server: &Server,
    gets_copies: bool,
) -> Result<bool, Problem> {
    if !logical::wanted(&context.dynamic()).is_empty() {
        return Ok(true);
    }
    if server.version().await?.has(Feature::SLOTS_AT_REPLICA_LEVEL) {
        return Ok(false);
    }
    let server = server.clone();
    Ok(gets_copies || blocking(move || server.has_logical_slots()).await??)
}

/// Reads the control file, or returns defaults if a base backup in progress has none yet.
async fn control(server: &Server) -> Result<Control, Problem> {
    match server.control_summary().await {
        Err(_) if !server.files().exists(&server.data_dir.join("global/pg_control"))? => {
            Ok(Control::default())
        }
        control => control,
    }
}

/// Returns the lines of `bootstrap.pg_hba`, or none if hba_file names an operator-managed file.
pub fn bootstrap_hba(context: &NodeContext, settings: &PostgresSettings) -> Vec<String> {
    if settings.parameter("hba_file").is_some() {
        return Vec::new();
    }
    context.config().bootstrap.as_ref().map(|section| section.pg_hba.clone()).unwrap_or_default()
}

/// Writes the configuration files for the next start as a standby in advance, because pg_rewind
/// reads restore_command from them. PostgreSQL must be stopped. Signal files are left unchanged.
pub async fn write_standby_files(
    context: &NodeContext,
    server: &Server,
    source: &Source,
) -> Result<(), Problem> {
    let files = files(context, server, Some(&Some(source.clone()))).await?;
    let (writer, files) = (server.clone(), ConfFiles { signal: Signal::Keep, ..files });
    // Serialize the write. A late write would replace the files of a primary started meanwhile.
    server.held.changing(move || writer.write_conf_files(&files)).await?.map(|_| ())
}

/// Checks the settings for the next start with the PostgreSQL binary while a base backup runs, so
/// that the start can reuse the result. Writes no files.
pub async fn prevalidate(context: &NodeContext, server: &Server, source: &Source) {
    files(context, server, Some(&Some(source.clone()))).await.ok();
}

const SETTING: &str = "synchronous_standby_names";

/// Returns the value that Surus sets for synchronous_standby_names, if any. After a daemon restart
/// the value is read from the files, because the replicated state may rely on it.
///
/// # Errors
/// Returns an error if the files cannot be read. Without the names, commits would not wait for any
/// standby.
pub(crate) fn synchronous_standby_names(
    context: &NodeContext,
    server: &Server,
) -> Result<Option<String>, Problem> {
    let mut current = context.sync_names.borrow_mut();
    if current.is_none() && !operator_sets_names(context) {
        let text = server.conf_text()?;
        *current =
            text.and_then(|text| setting_in(&text, SETTING)).filter(|names| !names.is_empty());
    }
    Ok(current.clone())
}

/// Returns the value that Surus sets for a standby's synchronous_standby_names, if any. A promotion
/// keeps the value that it has written, because the replicated state may rely on it.
fn names_of_standby(
    context: &NodeContext,
    server: &Server,
    dynamic: &Dynamic,
) -> Result<Option<String>, Problem> {
    let is_promoted = context.seen.borrow().node_state == Some(State::Promoting);
    let written = if is_promoted { synchronous_standby_names(context, server)? } else { None };
    Ok(written.or(names_before_promotion(&context.view().cluster, dynamic).map(str::to_owned)))
}

/// Makes a primary that is about to start wait for its expected standbys, unless its files name
/// some. In strict mode it waits in any case, including at the first start of a new cluster.
///
/// # Errors
/// Returns an error if the files cannot be read.
pub(crate) async fn require_standby_at_start(
    context: &NodeContext,
    server: &Server,
) -> Result<(), Problem> {
    let view = context.view();
    let dynamic = &match view.cluster.config {
        Some(_) => Dynamic::clone(&context.dynamic()),
        None => first_settings(context.first_config().as_ref()),
    };
    if dynamic.synchronous_mode == SynchronousMode::Off
        || synchronous_standby_names(context, server)?.is_some_and(|names| !names.is_empty())
    {
        return Ok(());
    }
    let timeline = server.control_summary().await?.position().0;
    let primary = NewPrimary {
        name: &view.own_name,
        copy: context.seen.borrow().local_copy.id,
        sql: &SqlFacts { timeline, ..SqlFacts::default() },
        is_starting: false,
        cluster: &view.cluster,
        dynamic,
        others: &context.reports(&view).running(view.raft.disconnected()),
    };
    if let Some(wanted) = primary.setting_at_start() {
        *context.sync_names.borrow_mut() = Some(wanted);
    }
    Ok(())
}

/// Returns true if the operator's synchronous_standby_names applies, because nothing in the
/// replicated state relies on Surus's value. This is also true before the cluster exists, because a
/// value restored from a backup lists another cluster's standbys.
pub fn operator_sets_names(context: &NodeContext) -> bool {
    let cluster = &context.view().cluster;
    let off = context.dynamic().synchronous_mode == SynchronousMode::Off;
    cluster.config.is_none() || off && cluster.sync.is_none()
}

/// Returns true if the files still turn off `wal_init_zero` although no commit waits for a new
/// timeline any more.
pub fn wal_zeroing_is_due(context: &NodeContext) -> bool {
    context.seen.borrow().settings.skips_wal_zeroing
        && !awaits_new_timeline(&context.view().cluster)
}

/// Requests that the HA loop rewrite the configuration files.
pub(crate) fn request_rewrite(context: &NodeContext) {
    context.record_applied_version(None);
    context.wake.housekeeping.set(true);
    context.wake.cycle.notify_one();
}

#[cfg(test)]
mod operator_tests;

#[cfg(test)]
mod text_tests;

#[cfg(test)]
mod tests;
