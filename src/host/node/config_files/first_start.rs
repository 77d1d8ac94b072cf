//! Prepares the first start on data that a replica method, pg_rewind or the operator has put into
//! the data directory. The data of a bootstrap method is prepared in [`super::recovery`].
use std::time::Duration;

use super::inherited::{exclude_files_of_node, override_inherited, read};
use super::recovery::files_for_manual_restore;
use super::sources::restore_command;
use crate::node::state::copy_id;
use crate::node::{NodeContext, source};
use crate::os::procfs::blocking;
use crate::postgres::Server;
use crate::postgres::client::session::Session;
use crate::postgres::postmaster::start::Ready;
use surus_pure::config::FAST_STOP_MS_MAX;
use surus_pure::node::start::new_data::{NewData, Preparation, RestoredBackup};
use surus_pure::operation::{Source, StopMode};
use surus_pure::postgres::guc::inherited::{Own, RESTORE_COMMAND, Setting, requested_recovery};
use surus_pure::postgres::guc::recovery::setting_in;
use surus_pure::postgres::guc::recovery_target::PARAMETERS as TARGETS;
use surus_pure::postgres::guc::settings::Parameters;
use surus_pure::problem::{Problem, problem};
use surus_pure::quoting::ctl;

/// The lines of a member's configuration files, and the mode of its data directory.
const MEMBER_QUERY: &str = "SELECT pg_catalog.lower(name), setting \
    FROM pg_catalog.pg_file_settings \
    UNION ALL SELECT 'data_directory_mode', pg_catalog.current_setting('data_directory_mode')";
/// Timeout for one run of restore_command before a start that an election may be waiting for.
const HISTORY_TIMEOUT: Duration = Duration::from_secs(5);
/// The procedure that replaces an existing cluster with a restored backup.
const NEW_CLUSTER: &str = "stop all daemons, run `surus ctl remove` on every node, move the other \
    members' data directories away, and start the daemons again";

/// Overrides inherited settings and applies the cluster's file modes if no server has run on the
/// data yet. `standby` is `None` for a primary; for a standby it holds the upstream, if there is
/// one. A restored backup that is to become the primary is also recovered, after `may_write` has
/// succeeded. PostgreSQL is stopped before and after the call.
///
/// # Errors
/// Returns an error if the files cannot be changed, recovery fails, or the operator has requested a
/// recovery target in an existing cluster.
pub(crate) async fn prepare_first_start(
    context: &NodeContext,
    server: &Server,
    standby: Option<&Option<Source>>,
    may_write: impl Fn() -> Result<(), Problem>,
) -> Result<(), Problem> {
    let reader = server.clone();
    let Some(data) = blocking(move || reader.data().new_data()).await?? else { return Ok(()) };
    let preparation = data.preparation(standby, &context.view().cluster);
    match preparation {
        Preparation::Nothing => Ok(()),
        Preparation::Standby { upstream } => prepare_standby(context, server, upstream, data).await,
        Preparation::RecoverBackup => recover(context, server, may_write).await,
    }
}

async fn prepare_standby(
    context: &NodeContext,
    server: &Server,
    upstream: Option<&Source>,
    data: NewData,
) -> Result<(), Problem> {
    let mut settings = read(context, server).await?;
    let mut recovery = requested_recovery(&settings, false);
    if let NewData::Restored { is_standby } = data {
        let may_lead = upstream.is_none() && context.dynamic().standby_cluster.is_none();
        if may_lead {
            announce_backup(context, &recovery, is_standby)?;
        }
        // The backup may contain this node's copy ID, but not the commits that were acknowledged
        // under that ID (P2).
        copy_id::assign(context, server).await?;
        let is_configured = context.settings().recovery_conf.contains_key(RESTORE_COMMAND);
        if let Some(command) = recovery.get(RESTORE_COMMAND).filter(|_| !is_configured) {
            tracing::info!("keeping the restore_command of the restored backup");
            server.save_restore_command(Some(command.clone())).await?;
        }
    }
    recovery.retain(|name, _| name == RESTORE_COMMAND);
    // An upstream sends the history files of skipped timeline IDs.
    if upstream.is_none()
        && let Some(command) = restore_command(context, server).await?
    {
        Box::pin(server.bridge_skipped_timelines(&command, HISTORY_TIMEOUT)).await?;
    }
    let of_member = match upstream.filter(|source| !source.is_remote()) {
        Some(member) => settings_of(context, member).await,
        None => None,
    };
    let is_group_mode =
        |(name, value): &(String, String)| name == "data_directory_mode" && value == "0750";
    let has_group_access = of_member.iter().flatten().any(is_group_mode);
    let is_from_member =
        of_member.is_some() || is_from_member(context, server, upstream, &settings);
    if is_from_member {
        exclude_files_of_node(server, &mut settings)?;
    }
    let own = match of_member {
        None if is_from_member => Own::All,
        // A standby may read any archive that has its WAL.
        shared => Own::Only(shared.into_iter().flatten().chain(recovery.clone()).collect()),
    };
    override_inherited(context, server, settings, (own, recovery)).await?;
    server.apply_group_access(has_group_access).await
}

/// Reports how a restored backup can become the leader of the existing cluster.
///
/// # Errors
/// Returns an error if the backup has a recovery target. A standby would replay past the target,
/// and a promotion at the target would discard commits that other members may still have (P2).
fn announce_backup(
    context: &NodeContext,
    recovery: &Parameters,
    is_standby: bool,
) -> Result<(), Problem> {
    if let Some(name) = TARGETS.iter().find(|name| !is_standby && recovery.contains_key(**name)) {
        return Err(problem!(
            "the data directory is a restored backup with {name}, and an existing cluster cannot \
             return to an earlier point; to create a new cluster from the backup, {NEW_CLUSTER}; \
             to replay all WAL instead, remove the target; if other members have data, empty this \
             directory and run `surus ctl restore`"
        ));
    }
    let notice = format!(
        "the data directory is a restored backup, which replays WAL from the archive; if this \
         member is not elected afterwards, accept the loss of later commits with `{}`",
        ctl("failover").option("--candidate", &context.config().name)
    );
    context.warn_once(&notice);
    context.report_restored_backup(notice);
    Ok(())
}

/// Returns the rows of [`MEMBER_QUERY`], or `None` if the member cannot be queried.
async fn settings_of(context: &NodeContext, member: &Source) -> Option<Vec<(String, String)>> {
    let query = async {
        let to = source::superuser_at(&context.postgresql()?, member);
        Session::open(&to, "Surus settings").await?.rows(MEMBER_QUERY).await
    };
    let log =
        |problem: &Problem| tracing::info!(%problem, "could not query the upstream's settings");
    let rows = query.await.inspect_err(log).ok()?;
    Some(rows.iter().filter_map(|row| Some((row.get(0)?.into(), row.get(1)?.into()))).collect())
}

/// Returns true if the files show that the data comes from this cluster. A standby cluster may have
/// the same name as its remote, so its leader never assumes that. Data whose configuration is
/// stored elsewhere has no cluster name.
fn is_from_member(
    context: &NodeContext,
    server: &Server,
    upstream: Option<&Source>,
    settings: &[Setting],
) -> bool {
    let is_remote = match upstream {
        Some(source) => source.is_remote(),
        None => context.dynamic().standby_cluster.is_some(),
    };
    let has_own_name = match settings.iter().rfind(|it| it.name == "cluster_name") {
        Some(name) => name.value == context.config().scope,
        None => server.config_dir() != server.data_dir,
    };
    !is_remote && has_own_name
}

/// Recovers a backup that the operator restored, and stops PostgreSQL so that the next start uses
/// the normal settings. The flow enforces the time limit.
async fn recover(
    context: &NodeContext,
    server: &Server,
    may_write: impl Fn() -> Result<(), Problem>,
) -> Result<(), Problem> {
    let (files, how) = files_for_manual_restore(context, server).await?;
    let backup = RestoredBackup {
        data_dir: &server.data_dir,
        has_recovery_signal: server.files().exists(&server.data_dir.join("recovery.signal"))?,
        target_action: how.action.as_deref(),
    };
    let Some(notice) = backup.recovery_notice()? else { return Ok(()) };
    tracing::info!("{notice}");
    context.report_restored_backup(notice.to_owned());
    let generated = files.postgresql_conf.as_deref().and_then(|it| setting_in(it, RESTORE_COMMAND));
    if let Some(command) = server.restore_command_of_tool().await?.or(generated) {
        Box::pin(server.bridge_skipped_timelines(&command, Duration::MAX)).await?;
    }
    may_write()?;
    server.start(&files, Duration::MAX, Ready::ReadWrite).await?;
    server.stop(StopMode::Fast, Some(Duration::from_millis(FAST_STOP_MS_MAX))).await.map(drop)
}

#[cfg(test)]
mod tests;
