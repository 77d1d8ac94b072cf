//! Bootstraps a cluster: runs initdb or a custom restore, recovers, and creates the initial roles.
mod initdb;
pub(crate) mod isolation;
mod mode;
pub(crate) mod repair;
pub mod retry;
mod roles;

use std::rc::Rc;
use std::time::Duration;

use crate::node::NodeContext;
use crate::node::config_files::{self, recovery_files, restored};
use crate::node::diagnostics::adoption;
use crate::node::state::copy_id;
use crate::operations::recovery_target::{candidates, launch, options};
use crate::operations::{data_directory, guard, inspect};
use crate::postgres::conf::files::{ConfFiles, Signal};
use crate::postgres::datadir::bootstrap_marker::{BootstrapMarker, Phase, RestoreRecord};
use crate::postgres::datadir::remove::make_data_dir;
use crate::postgres::postmaster::start::Ready;
use crate::postgres::process::command::Output;
use crate::postgres::provision::initdb::script_dsn;
use crate::postgres::{Connection, Server};
use crate::state_files::APPENDED_HBA;
use surus_pure::config::{CustomMethod, PostgresSettings};
use surus_pure::flow::bootstrap::INITDB;
use surus_pure::operation::{Ran, Report, WipePermission};
use surus_pure::postgres::conninfo::pgpass;
use surus_pure::postgres::guc::recovery::describe_target;
use surus_pure::postgres::guc::settings::raised_arguments;
use surus_pure::postgres::state::{PgState, Role};
use surus_pure::problem::{Problem, problem};
use surus_pure::why::milestones::note_restore;

pub(crate) use mode::Mode;
pub use roles::{create_roles, create_superuser};

/// Timeout for the postmaster to write its lock file. Recovery may take longer.
const LOCK_FILE_TIMEOUT: Duration = Duration::from_secs(120);

fn ran(program: &str, output: Output) -> Report {
    Report::Ran(Ran { program: program.to_string(), code: output.code, tail: output.tail })
}

/// Runs initdb or the custom method. Precondition: the data directory is empty or holds an
/// unfinished bootstrap, which is removed first. A completed restore by another method is moved
/// aside. A completed restore by the same method is kept, and the method is not run again.
///
/// # Errors
/// Returns an error if the directory holds foreign data, the port is in use (initdb only), or the
/// command failed.
pub(crate) async fn create_cluster(
    context: &Rc<NodeContext>,
    mode: &Mode,
    method: &str,
) -> Result<Report, Problem> {
    let server = context.server()?;
    let config = context.config();
    context.replace_recovery_progress(None);
    if method == INITDB {
        return initdb::run(context, mode, &server).await;
    }
    let method = mode.method(context, method)?;
    let marker = server.data().bootstrap_marker()?;
    if let Some(known) = marker.as_ref().filter(|it| it.is_worth_keeping())
        && server.data().restore_fits(known, &method)?
    {
        tracing::info!(mark = known.text(), "continuing with the previously restored data");
        return Ok(Report::Done);
    }
    let is_restore = matches!(mode, Mode::Restore { .. });
    // The preceding step of a restore leaves such files only for a method that reuses them.
    if !is_restore || marker.is_none_or(|it| it.phase != Phase::Restoring) {
        empty(context, &server).await?;
    }
    let _doing = context.override_state(PgState::CustomBootstrap);
    context.show_role(Role::Uninitialized);
    let output = match is_restore {
        true => Box::pin(server.restore_backup(&method, &config.scope)).await?,
        false => server.custom_bootstrap(&method, &config.scope).await?,
    };
    // The command does not use `recovery_conf`, which may have been corrected while it ran.
    if let Ok(current) = mode.method(context, &method.name)
        && !is_restore
        && method
            == (CustomMethod { recovery_conf: method.recovery_conf.clone(), ..current.clone() })
        && method != current
    {
        server.mark_bootstrap(&BootstrapMarker::of_method(&current).at(Phase::Restored)).await?;
    }
    Ok(ran(&method.name, output))
}

/// Empties the data directory. A completed restore by another method is moved aside for inspection.
async fn empty(context: &Rc<NodeContext>, server: &Server) -> Result<(), Problem> {
    let done = match server.data().bootstrap_marker()? {
        Some(bootstrap_marker) if bootstrap_marker.is_worth_keeping() => {
            // Avoid the suffix `failed`, because only the first few such directories are kept.
            data_directory::move_aside(context, "failed_bootstrap").await
        }
        _ => data_directory::clear(context, WipePermission::OwnLeftovers).await,
    };
    done.map(|_| ())
}

/// Returns true if the pg_hba.conf of initdb or of a backup is not used.
fn is_hba_replaced(settings: &PostgresSettings) -> bool {
    settings.pg_hba.is_some() || settings.parameter("hba_file").is_some()
}

/// Appends `bootstrap.pg_hba` once to the existing rules, unless `postgresql.pg_hba` replaces them.
/// The lines of an earlier attempt are removed, because they may be the reason why it failed.
async fn append_hba(context: &Rc<NodeContext>, lines: &[String]) -> Result<(), Problem> {
    let replaced = is_hba_replaced(&context.settings().in_role(Role::Primary));
    let server = context.server()?;
    let record = server.state_dir.join(APPENDED_HBA);
    let earlier = server.files().read(&record)?.unwrap_or_default();
    if lines.is_empty() && earlier.is_empty() || replaced {
        return Ok(());
    }
    let path = server.config_dir().join("pg_hba.conf");
    // initdb writes pg_hba.conf to the data directory even if the configuration is elsewhere.
    let present = match server.files().read(&path)? {
        Some(text) => text,
        None => server.files().read(&server.data_dir.join("pg_hba.conf"))?.unwrap_or_default(),
    };
    let added = if lines.is_empty() { String::new() } else { format!("\n{}\n", lines.join("\n")) };
    let original = present.strip_suffix(&earlier).unwrap_or(&present);
    let text = format!("{}{added}", original.strip_suffix(&added).unwrap_or(original));
    if text != present {
        server.make_inner_config_dir()?;
        server.files().write_through_symlink(&path, &text)?;
    }
    server.files().write_state_file(&record, &added)
}

/// Checks the result of a custom method, because exit code 0 proves nothing. Postcondition: the
/// data has a new copy ID, the directory has the mode that PostgreSQL requires, and pg_hba.conf
/// contains the lines of `bootstrap.pg_hba` unless `postgresql.pg_hba` replaces it.
///
/// # Errors
/// Returns an error if there is no cluster, its version cannot be selected, or recovery would end
/// with a shutdown.
pub(crate) async fn verify_restored(
    context: &Rc<NodeContext>,
    mode: &Mode,
    method: &str,
) -> Result<Report, Problem> {
    let server = inspect::server_of_copy(context).await?;
    let method = mode.method(context, method)?;
    let dir = server.data_dir.display().to_string();
    if !server.files().exists(&server.data_dir.join("PG_VERSION"))? {
        return Err(problem!(
            "{} exited successfully but did not create a cluster in {dir}",
            method.name
        ));
    }
    // The restore tool may have given the directory the mode that it had in the backup.
    make_data_dir(&server.data_dir, server.run_as.as_ref())?;
    let cluster = match mode {
        Mode::Member => None,
        Mode::Restore { .. } => context.view().cluster.system_identifier().map(String::from),
    };
    let verified = server.verify_copy(cluster.as_deref()).await;
    verified.map_err(|why| options::with_options(context, why))?;
    // the backup contains another copy ID
    copy_id::assign(context, &server).await?;
    server.complete_restored(triggers(&method)).await?;
    if matches!(mode, Mode::Member) {
        append_hba(context, &mode.section(context).pg_hba).await?;
    }
    if restored(&server, &method)?.action == Some("shutdown".into()) {
        return Err(
            "the restored data has recovery_target_action = shutdown; use promote instead".into()
        );
    }
    if cluster.is_some() {
        return Ok(Report::Done);
    }
    adoption::set_cache_aside(context, &server, false).await?;
    let auto_conf = server.files().read(&server.data_dir.join("postgresql.auto.conf"))?;
    let target = describe_target(&method, &auto_conf.unwrap_or_default());
    let command =
        note_restore(&context.config().name, &method.name, &target, crate::os::clock::wall());
    // The event is only informational, so the restore does not wait for it.
    context
        .consensus
        .do_send(crate::consensus::Propose(command, tokio::sync::oneshot::channel().0));
    Ok(Report::Done)
}

/// Returns true if there is a pg_hba.conf, or rules from which to write one.
fn has_rules(context: &NodeContext, server: &Server) -> Result<bool, Problem> {
    let given = context.settings().in_role(Role::Primary);
    if is_hba_replaced(&given) {
        return Ok(true);
    }
    if server.files().exists(&server.config_dir().join("pg_hba.conf"))? {
        return Ok(true);
    }
    Ok(server.fallback_hba(&config_files::bootstrap_hba(context, &given))?.is_some())
}

fn triggers(method: &CustomMethod) -> Vec<String> {
    let conf = method.recovery_conf.iter().flatten();
    let named =
        conf.filter(|(k, _)| ["promote_trigger_file", "trigger_file"].contains(&k.as_str()));
    named.filter_map(|(_, value)| value.as_str().map(str::to_string)).collect()
}

/// Starts the restored cluster. An interrupted recovery is continued, not restarted. Postcondition:
/// the postmaster has written its lock file, but may not accept connections yet. Reports
/// [`Report::Rejected`] instead if the backup is newer than the target or cannot be recovered.
///
/// # Errors
/// Returns an error if the guard is not armed for `epoch`, the method has changed in the
/// configuration file, there are no rules for pg_hba.conf, the archive does not work, or PostgreSQL
/// exited for another reason.
pub(crate) async fn start_restored(
    context: &Rc<NodeContext>,
    mode: &Mode,
    epoch: u64,
    method: &str,
) -> Result<Report, Problem> {
    let server = context.server()?;
    let may_start = || match mode {
        Mode::Member => guard::must_be_armed(context, epoch),
        Mode::Restore { .. } => Ok(()),
    };
    may_start()?;
    let _doing = context.override_state(PgState::StartingAfterBootstrap);
    if server.postmaster_handle().await?.is_none() {
        let method = mode.method(context, method)?;
        let (files, record) = prepare_recovery(context, mode, &server, &method).await?;
        if let Some(mut record) = record
            && let Some(why) =
                launch::check_before_start(&server, &files.arguments, &mut record).await?
        {
            return Ok(Report::Rejected(options::with_options(context, why)));
        }
        server.rotate_server_log().await?;
        // Check again, because the restored server becomes a primary and the guard may have exited.
        may_start()?;
        if let Err(exit) = server.start(&files, LOCK_FILE_TIMEOUT, Ready::LeaseStatus).await {
            return launch::examine_exit(context, &server, exit).await;
        }
    }
    {
        let mut seen = context.seen.borrow_mut();
        (seen.server.postmaster_alive, seen.shown.role) = (true, Role::Replica);
        seen.shown.rest = PgState::CustomBootstrapFailed;
    }
    context.wake.postmaster.notify_one();
    Ok(Report::Done)
}

/// Writes the files for a start in recovery. Returns them, and the record of the restore unless an
/// earlier version of Surus began the recovery.
async fn prepare_recovery(
    context: &NodeContext,
    mode: &Mode,
    server: &Server,
    method: &CustomMethod,
) -> Result<(ConfFiles, Option<RestoreRecord>), Problem> {
    if !has_rules(context, server)? {
        return Err(problem!(
            "{} was restored without a pg_hba.conf: set postgresql.pg_hba or bootstrap.pg_hba",
            server.data_dir.display()
        ));
    }
    let known = server.data().bootstrap_marker()?;
    if let Some(known) = &known
        && !server.data().restore_fits(known, method)?
    {
        return Err(problem!(
            "bootstrap.{} has changed since the backup was restored",
            method.name
        ));
    }
    let phase = known.map_or(Phase::Restored, |known| known.phase);
    let mut record = match phase >= Phase::Recovering {
        true => server.data().restore_record()?,
        false => Some(RestoreRecord::new(launch::read_backup(server).await?)),
    };
    if record.as_ref().is_some_and(|it| it.target.is_some() || it.must_reach_end) {
        server.resume_interrupted_recovery().await?;
    }
    let mut files = recovery_files(context, server, method, mode.overrides()).await?;
    if let Some(record) = &mut record {
        record.update(method, &server.control().await?.settings);
        files.arguments.extend(raised_arguments(&files.arguments, &record.limits));
        server.write_restore_record(record).await?;
    }
    // The messages of this server decide whether the restore is kept.
    files.arguments.push("--lc_messages=C".into());
    if let Mode::Restore { job, reserved_timeline } = mode {
        isolation::isolate(server, &mut files).await?;
        if let Some((wanted, record)) = job.before_drop().zip(record.as_ref()) {
            candidates::aim(wanted, record.stop, &mut files);
        }
        server.wal().reserve_timeline(job.timeline, *reserved_timeline)?;
    }
    if phase >= Phase::Recovering && !server.data().is_unreplayed_backup()? {
        // PostgreSQL removes the signal file when recovery ends. Writing it again would restart
        // recovery.
        files.signal = Signal::Keep;
    }
    let (writer, written) = (server.clone(), files.clone());
    server.held.changing(move || writer.write_conf_files(&written)).await??;
    if matches!(mode, Mode::Member) {
        isolation::make_private(server, &mut files).await;
    }
    let marker = BootstrapMarker::of_method(method).at(phase.max(Phase::Recovering));
    server.mark_bootstrap(&marker).await?;
    files.signal = Signal::Keep;
    Ok((files, record))
}

/// Removes the marker file of an unfinished bootstrap. Precondition: all other steps are complete.
pub async fn seal_cluster(context: &Rc<NodeContext>) -> Result<Report, Problem> {
    let server = context.server()?;
    server.files().remove_durably(&server.state_dir.join(APPENDED_HBA))?;
    server.seal().await?;
    context.record_data(server.inspect().await?.data);
    Ok(Report::Done)
}

/// Runs `post_bootstrap` without a timeout. Precondition: PostgreSQL accepts writes. Success is
/// recorded so that the script is not run again; an interrupted script is run again.
///
/// # Errors
/// Returns an error if the script fails. If it may have changed restored data, the failure is
/// reported as [`Report::Rejected`] instead, because a second run could apply a change twice.
pub(crate) async fn post_bootstrap(
    context: &Rc<NodeContext>,
    mode: &Mode,
) -> Result<Report, Problem> {
    let config = context.config();
    let script = mode.section(context).post_bootstrap;
    let (Some(script), Some(own)) = (script, &config.postgresql) else { return Ok(Report::Done) };
    let server = context.server()?;
    let passfile = |to: &Connection| {
        let address = surus_pure::config::HostPort { host: to.host.clone(), port: own.port };
        pgpass(&own.superuser, &address)
    };
    let bootstrap_marker = server.data().bootstrap_marker()?;
    if bootstrap_marker
        .as_ref()
        .is_some_and(|bootstrap_marker| bootstrap_marker.phase == Phase::Scripted)
    {
        tracing::info!(
            "post_bootstrap already succeeded in a previous daemon run; not running it again"
        );
        return Ok(Report::Done);
    }
    let to = server.with_verified_host(server.script_connection().await?, &passfile).await;
    let is_restored = bootstrap_marker.as_ref().is_some_and(BootstrapMarker::is_worth_keeping);
    let before = if is_restored { Some(transaction_horizon(&server).await?) } else { None };
    let output = match server.post_bootstrap(&script, &script_dsn(&to), &passfile(&to)).await {
        Ok(output) => output,
        // If the guard has stopped the server, the script counts as interrupted.
        Err(problem) if is_restored => {
            let is_unchanged = transaction_horizon(&server).await.ok() == before;
            let is_interrupted = server.postmaster_handle().await?.is_none();
            return match is_unchanged || is_interrupted {
                true => Err(problem),
                false => Ok(Report::Rejected(problem)),
            };
        }
        Err(problem) => return Err(problem),
    };
    if matches!(mode, Mode::Restore { .. })
        && let Some(mut record) = server.data().restore_record()?
    {
        record.check_output = Some(output.tail.clone());
        server.write_restore_record(&record).await?;
    }
    if let Some(bootstrap_marker) = bootstrap_marker {
        server.mark_bootstrap(&bootstrap_marker.at(Phase::Scripted)).await?;
    }
    let program = String::from("post_bootstrap");
    Ok(Report::Ran(Ran { program, code: output.code, tail: output.tail }))
}

/// Returns a value that changes whenever a transaction that has written something ends.
async fn transaction_horizon(server: &Server) -> Result<Option<String>, Problem> {
    let query = "SELECT pg_catalog.pg_snapshot_xmax(pg_catalog.pg_current_snapshot())";
    server.session("Surus bootstrap").await?.value(query).await
}

#[cfg(test)]
mod tests;
