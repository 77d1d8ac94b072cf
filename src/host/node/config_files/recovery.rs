//! Renders PostgreSQL's configuration files for the recovery of a restored cluster.
use super::inherited::{override_inherited, read};
use super::{Additions, files_with};
use crate::node::NodeContext;
use crate::postgres::Server;
use crate::postgres::conf::files::{ConfFiles, Signal};
use crate::postgres::datadir::bootstrap_marker::Phase;
use surus_pure::config::CustomMethod;
use surus_pure::postgres::format::backup_label;
use surus_pure::postgres::guc::inherited::{
    Own, RESTORE_COMMAND, Setting, requested_recovery, target_defaults,
};
use surus_pure::postgres::guc::recovery::{self, Restored};
use surus_pure::postgres::guc::recovery_target::PARAMETERS as TARGETS;
use surus_pure::postgres::guc::settings::{Parameters, conf_settings, raised_arguments};
use surus_pure::postgres::hba::trusting;
use surus_pure::problem::Problem;

/// Returns the recovery settings for a restore made by `method`. A recovery target set by the
/// method's command is kept. In a backup without the signal file, a target can only be left over
/// from an earlier restore.
pub fn restored(server: &Server, method: &CustomMethod) -> Result<Restored, Problem> {
    Ok(plan(server, method, &server.settings_in_files(None)?)?.0)
}

/// Returns how the restored data is recovered, and the recovery settings from its files that remain
/// in effect. The method's section takes precedence over them.
fn plan(
    server: &Server,
    method: &CustomMethod,
    settings: &[Setting],
) -> Result<(Restored, Parameters), Problem> {
    let exists = |name: &str| server.files().exists(&server.data_dir.join(name));
    let (recovers, is_standby) = (exists("recovery.signal")?, exists("standby.signal")?);
    let is_left_over = is_standby && (recovers || is_backup_of_standby(server)?);
    // Once recovery has begun, the other files contain only what Surus wrote or rejected.
    let has_begun = has_begun(server)?;
    let settings: Vec<_> = settings.iter().filter(|it| it.is_auto || !has_begun).cloned().collect();
    let mut kept = requested_recovery(&settings, is_standby && !is_left_over);
    let keeps = method.keep_existing_recovery_conf
        || recovers && recovery::sets_target(method, &conf_settings(&kept));
    let method = CustomMethod { keep_existing_recovery_conf: keeps, ..method.clone() };
    let mut how = recovery::restored(&method, &conf_settings(&kept));
    let is_target = |name: &String| TARGETS.contains(&name.as_str());
    let has_target = how.parameters.keys().any(is_target);
    kept.retain(|name, _| {
        let is_replaced = how.parameters.contains_key(name) || has_target && is_target(name);
        !is_replaced && (keeps || how.recovers && name == RESTORE_COMMAND)
    });
    if how.keeps_signals && is_left_over {
        // With standby.signal, PostgreSQL would wait for more WAL indefinitely.
        (how.keeps_signals, how.recovers) = (false, recovers || kept.contains_key(RESTORE_COMMAND));
    }
    Ok((how, kept))
}

fn has_begun(server: &Server) -> Result<bool, Problem> {
    Ok(server.data().bootstrap_marker()?.is_some_and(|marker| marker.phase >= Phase::Recovering))
}

fn is_backup_of_standby(server: &Server) -> Result<bool, Problem> {
    let text = server.files().read(&server.data_dir.join("backup_label"))?.unwrap_or_default();
    Ok(backup_label::parse(&text).is_ok_and(|label| label.from.as_deref() == Some("standby")))
}

/// Renders the configuration files for recovery: the usual files with the method's recovery
/// settings appended. Settings that must take precedence are passed on the command line.
/// Postcondition: the inherited settings are overridden, and all other recovery settings are in
/// postgresql.auto.conf.
///
/// `overrides` are written at the end of postgresql.conf.
pub(crate) async fn recovery_files(
    context: &NodeContext,
    server: &Server,
    method: &CustomMethod,
    overrides: Parameters,
) -> Result<ConfFiles, Problem> {
    let own = context.postgresql()?;
    let (mut files, _) = prepare(context, server, method, overrides).await?;
    let hba = trusting(&own.superuser.username);
    files.arguments.push(format!("--hba_file={}", server.write_trusting_hba(hba).await?));
    Ok(files)
}

/// Like [`recovery_files`], for a backup that the operator restored. If its files have no
/// restore_command, that of `postgresql.recovery_conf` is used.
pub(super) async fn files_for_manual_restore(
    context: &NodeContext,
    server: &Server,
) -> Result<(ConfFiles, Restored), Problem> {
    let requested = requested_recovery(&read(context, server).await?, false);
    let mut section = context.settings().recovery_conf;
    section.retain(|name, _| name == RESTORE_COMMAND && !requested.contains_key(name));
    let recovery_conf = Some(section).filter(|section| !section.is_empty());
    let method =
        CustomMethod { keep_existing_recovery_conf: true, recovery_conf, ..Default::default() };
    prepare(context, server, &method, Parameters::new()).await
}

async fn prepare(
    context: &NodeContext,
    server: &Server,
    method: &CustomMethod,
    overrides: Parameters,
) -> Result<(ConfFiles, Restored), Problem> {
    let mut settings = read(context, server).await?;
    let (mut how, mut kept) = plan(server, method, &settings)?;
    if let Some(command) = how.parameters.get_mut(RESTORE_COMMAND).or(kept.get_mut(RESTORE_COMMAND))
    {
        server.prefer_staged_wal(command)?;
    }
    // A restore's backup is of this cluster, so it inherits no other cluster's settings.
    let is_own = context.restore().is_some();
    if is_own {
        super::inherited::exclude_files_of_node(server, &mut settings)?;
    }
    let own = if is_own || has_begun(server)? { Own::All } else { Own::Only(Vec::new()) };
    override_inherited(context, server, settings, (own, kept)).await?;
    server.apply_group_access(false).await?;
    // PostgreSQL rejects an empty target that follows another kind of target.
    let last = vec![target_defaults(&how.parameters), how.parameters.clone(), overrides];
    let additions = Additions { last, ..Additions::default() };
    let mut files = files_with(context, server, None, &additions).await?;
    let control = server.control().await?;
    files.arguments.extend(raised_arguments(&files.arguments, &control.settings));
    files.arguments.extend(how.arguments.clone());
    // The logging collector would hide the reason for a failed recovery from Surus.
    files.arguments.extend(["--logging_collector=off", "--log_destination=stderr"].map(Into::into));
    files.keep_auto_conf = true;
    files.signal = if how.keeps_signals {
        Signal::Keep
    } else if !how.recovers {
        Signal::None
    } else if how.follows {
        Signal::Standby
    } else {
        Signal::Recovery
    };
    Ok((files, how))
}
