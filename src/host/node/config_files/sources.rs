//! Gathers the inputs of [`WalSources::decide`], and renders the result as recovery settings.
use super::overrides::operator_files;
use super::refused::omit_refused;
use super::{AWAITED_SLOTS, former_archive, tls};
use crate::node::NodeContext;
use crate::postgres::Server;
use crate::postgres::conf::validate::SettingsCheck;
use surus_pure::cluster::Millis;
use surus_pure::cluster::standby_cluster::application_name;
use surus_pure::cluster::sync::reconnection::awaits_new_timeline;
use surus_pure::config::value::method_options::keeps_restore_command;
use surus_pure::config::{Config, Dynamic, HostPort, PostgresSettings, Postgresql};
use surus_pure::node::standby::wal_sources::{
    RECONNECT_INTERVAL_MS, RestoreCommands, Restrictions, SourceInputs, WalSources,
};
use surus_pure::operation::Source;
use surus_pure::postgres::conninfo::PrimaryConninfo;
use surus_pure::postgres::format::controldata::Control;
use surus_pure::postgres::guc::entries::Kind;
use surus_pure::postgres::guc::inherited::{RESTORE_COMMAND, Setting};
use surus_pure::postgres::guc::recovery::{Upstream, standby_parameters};
use surus_pure::postgres::guc::restore_guard::guarded;
use surus_pure::postgres::guc::settings::Parameters;
use surus_pure::postgres::state::Role;
use surus_pure::postgres::version::Version;
use surus_pure::problem::Problem;

const RETRY_INTERVAL: &str = "wal_retrieve_retry_interval";

/// The restrictions that the checks before one start of a standby have found.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct StartLimits {
    pub(crate) without_archive: bool,
    /// The newest timeline that the standby may follow, or `None` if `latest` is safe.
    pub(crate) last_timeline: Option<u32>,
}

/// The settings in which a standby differs from a primary.
#[derive(Default)]
pub(super) struct RoleSettings {
    pub(super) recovery: Parameters,
    /// The recovery settings without the temporary restrictions of the archive, for the log of
    /// overridden settings.
    pub(super) configured: Parameters,
    /// The settings that every setting of the operator overrides.
    pub(super) defaults: Parameters,
    /// The postmaster's argument for a fixed target timeline.
    pub(super) target: Option<String>,
}

/// The inputs that the configuration writer has already read.
pub(super) struct Inputs<'a> {
    pub(super) settings: &'a PostgresSettings,
    pub(super) control: &'a Control,
    pub(super) verdict: &'a SettingsCheck,
    /// The restore_command among the parameters or in an included file.
    pub(super) other_command: Option<String>,
}

impl Inputs<'_> {
    pub(super) fn of_primary(&self, context: &NodeContext) -> RoleSettings {
        record_temporary_settings(context, false, false);
        context.tls.borrow_mut().upstream = None;
        let mut defaults = self.retry_default(Some(RECONNECT_INTERVAL_MS));
        defaults.extend(awaited_slots(context));
        RoleSettings { defaults, ..RoleSettings::default() }
    }

    pub(super) async fn of_standby(
        &self,
        context: &NodeContext,
        server: &Server,
        upstream: &Option<Source>,
        limits: StartLimits,
    ) -> Result<RoleSettings, Problem> {
        let version = server.version().await?;
        tls::prepare_upstream(context, upstream.as_ref()).await;
        let (config, own, dynamic) = (context.config(), context.postgresql()?, context.dynamic());
        let role = Upstream {
            standby_cluster: dynamic.standby_cluster.as_ref(),
            leads_standby_cluster: context.standby_role() == Role::StandbyLeader,
            ..Upstream::default()
        };
        let mut recovery = standby_parameters(&self.settings.recovery_conf, role);
        let configured_command = recovery.get(RESTORE_COMMAND).cloned();
        let from_copy = match configured_command.clone().or(context.configured_restore_command()) {
            Some(_) => None,
            None => kept_restore_command(context, &own, &dynamic)?,
        };
        let mut configured = recovery.clone();
        omit_refused(&mut recovery, self.verdict, &[Kind::Recovery, Kind::StandbyCluster]);
        let former_site = former_archive::former_archive_command(context, server, self.control)?;
        let skips_wal_zeroing = upstream.is_some() && awaits_new_timeline(&context.view().cluster);
        record_temporary_settings(context, former_site.is_some(), skips_wal_zeroing);
        let restrictions = self.restrictions(context, limits);
        let sources = WalSources::decide(SourceInputs {
            upstream: upstream.as_ref(),
            preference: &context.seen.borrow().remote_hosts.preference,
            dynamic: &dynamic,
            tags: &config.tags,
            remote_slot: context.seen.borrow().remote_hosts.slot.verdict(),
            commands: RestoreCommands {
                former_site: former_site.as_deref(),
                configured: recovery.get(RESTORE_COMMAND).map(String::as_str),
                from_copy: from_copy.as_deref().or(self.other_command.as_deref()),
            },
            restrictions,
        });
        let conninfo = sources.upstream.as_ref().map(|source| {
            conninfo(source, &own, &application_name_at(source, &config, &dynamic), version)
        });
        for settings in [&mut recovery, &mut configured] {
            settings.insert("primary_conninfo".into(), conninfo.clone().unwrap_or_default());
            sources.apply_to(settings);
        }
        if let Some(command) = recovery.get_mut(RESTORE_COMMAND) {
            *command = guarded(command, &self.control.system_identifier);
        }
        configured.remove(RESTORE_COMMAND);
        configured.extend(configured_command.or(from_copy).map(|it| (RESTORE_COMMAND.into(), it)));
        let mut defaults = self.retry_default(sources.retry_interval_ms);
        defaults.extend(skips_wal_zeroing.then(|| ("wal_init_zero".into(), "off".into())));
        Ok(RoleSettings { recovery, configured, defaults, target: sources.target_argument() })
    }

    fn restrictions(&self, context: &NodeContext, limits: StartLimits) -> Restrictions {
        let (view, timeline) = (context.view(), self.control.position().0);
        let found = context.with_standby(|supervisor, node| supervisor.restrictions(node));
        let local = &context.seen.borrow().server;
        let foreign = local.failures.foreign_segment.as_ref().zip(local.sql.as_ref());
        let is_suspended = foreign.is_some_and(|(segment, sql)| segment.suspends_archive(sql));
        Restrictions {
            protects_wal: found.protects_wal,
            bypasses_archive: found.bypasses_archive || limits.without_archive || is_suspended,
            awaits_first_promotion: view.cluster.awaits_first_promotion(&view.own_name, timeline),
            last_timeline: limits.last_timeline,
            retries_slowly: found.retries_slowly,
        }
    }

    fn retry_default(&self, interval_ms: Option<Millis>) -> Parameters {
        let is_set = self.settings.parameter(RETRY_INTERVAL).is_some_and(|value| !value.is_null());
        match interval_ms {
            Some(ms) if !is_set => Parameters::from([(RETRY_INTERVAL.into(), format!("{ms}ms"))]),
            _ => Parameters::new(),
        }
    }
}

/// Records whether the files keep the archive of a formerly followed site, and whether they turn
/// off `wal_init_zero`. Housekeeping removes both settings.
fn record_temporary_settings(context: &NodeContext, keeps_archive: bool, skips_wal_zeroing: bool) {
    let settings = &mut context.seen.borrow_mut().settings;
    (settings.keeps_left_archive, settings.skips_wal_zeroing) = (keeps_archive, skips_wal_zeroing);
}

/// Returns the default of [`AWAITED_SLOTS`] for a primary. A standby's files list no slots, because
/// its own slot would be in the list after promotion and its consumers would wait forever.
fn awaited_slots(context: &NodeContext) -> Option<(String, String)> {
    let slots = context.seen.borrow().settings.awaited_slots.clone()?;
    (!slots.is_empty()).then(|| (AWAITED_SLOTS.to_owned(), slots))
}

fn conninfo(source: &Source, own: &Postgresql, application_name: &str, version: Version) -> String {
    let passfile = own.pgpass.display().to_string();
    PrimaryConninfo {
        upstream: &HostPort { host: source.host.clone(), port: source.port },
        user: &own.member_certificates.account_at(&own.replication, &source.member),
        database: &own.database,
        passfile: own.replication.password.is_some().then_some(passfile.as_str()),
        application_name,
        version,
    }
    .text()
}

/// Returns the restore_command that the parameters or else the operator's `files` set.
pub(super) fn other_command(parameters: &Parameters, files: Option<&[Setting]>) -> Option<String> {
    let included =
        files.and_then(|all| all.iter().rfind(|it| it.name == RESTORE_COMMAND && !it.is_auto));
    let command = parameters.get(RESTORE_COMMAND).or(included.map(|it| &it.value));
    command.filter(|command| !command.is_empty()).cloned()
}

/// Returns the restore_command that this member has as a standby without restrictions.
pub(crate) async fn restore_command(
    context: &NodeContext,
    server: &Server,
) -> Result<Option<String>, Problem> {
    let (own, dynamic) = (context.postgresql()?, context.dynamic());
    let of_section = dynamic.standby_cluster.as_ref().and_then(|it| it.restore_command.clone());
    let command = match of_section.or_else(|| context.configured_restore_command()) {
        None => kept_restore_command(context, &own, &dynamic)?,
        configured => configured,
    };
    if command.is_some() {
        return Ok(command);
    }
    Ok(other_command(&Parameters::new(), operator_files(context, server).await.as_deref()))
}

/// Returns the restore_command that came with this copy, unless its method is no longer configured.
pub(crate) fn kept_restore_command(
    context: &NodeContext,
    own: &Postgresql,
    dynamic: &Dynamic,
) -> Result<Option<String>, Problem> {
    let (server, standby) = (context.server()?, dynamic.standby_cluster.as_ref());
    let Some(command) = server.fallback_restore_command(standby.is_some())? else {
        return Ok(None);
    };
    let origin = server.restore_origin()?.or_else(|| context.tried_methods.borrow().latest());
    Ok(keeps_restore_command(own, standby, &origin.unwrap_or_default()).then_some(command))
}

/// Returns this standby's application_name on the upstream.
fn application_name_at(source: &Source, config: &Config, dynamic: &Dynamic) -> String {
    match source.is_remote() {
        true => application_name::expand(dynamic.standby_cluster.as_ref(), config),
        false => config.name.clone(),
    }
}
