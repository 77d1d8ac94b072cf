//! Builds a replica: preliminary checks, the copy with its progress, and its verification.
use std::rc::Rc;

use super::rewind::reported_sql;
use crate::node::NodeContext;
use crate::node::archive::pending_wal;
use crate::node::config_files;
use crate::node::provision::run_method::run_method;
use crate::node::provision::{self, free_space};
use crate::node::source::{self, replication_remote};
use crate::node::standby_cluster::remote_choice;
use crate::node::standby_cluster::remote_monitor;
use crate::node::state::copy_id;
use crate::node::state::local::CopyOutput;
use crate::operations::{data_directory, inspect};
use crate::postgres::Server;
use crate::postgres::provision::basebackup::Remote;
use crate::postgres::provision::custom_method;
use crate::postgres::provision::tablespaces::tablespaces_of;
use surus_pure::config::value::method_options::{declines_restore_command, restore_origin};
use surus_pure::config::{HostPort, ReplicaMethod};
use surus_pure::flow::replica_build::BASEBACKUP;
use surus_pure::operation::{BUILT_IN_DELTA, Report, Source, WipePermission};
use surus_pure::postgres::conninfo::pgpass;
use surus_pure::postgres::state::{PgState, Role};
use surus_pure::postgres::version::Version;
use surus_pure::problem::{Problem, problem};

mod base_backup;
pub(crate) mod catch_up;
mod delta;

pub use catch_up::{examine_copy, watch_replay};
pub(super) use delta::reuse_data_directory;

const NO_SOURCE: &str = "there is no source to copy from";

/// Checks the method, its source and the free disk space. Changes no data. Reports `Resumable` if
/// a delta copy can use the contents of the data directory.
///
/// # Errors
/// Returns an error if the command is missing, an option is unknown, there is not enough free
/// space, or the source does not respond, is a different cluster or has a different major version.
pub async fn check_method(
    context: &Rc<NodeContext>,
    name: &str,
    source: Option<Source>,
) -> Result<Report, Problem> {
    *context.copying.borrow_mut() = CopyOutput::default();
    if let Some(source) = &source {
        config_files::await_tls_of(context, source).await;
    }
    let own = context.postgresql()?;
    let source = match source {
        Some(source) => Some(compatible_server(context, source).await?),
        None => None,
    };
    let server = context.server()?;
    if name == BUILT_IN_DELTA {
        return delta::check(context, &server, &source.ok_or(NO_SOURCE)?).await;
    }
    if let Some(custom) = custom(context, name)? {
        let program = server.script(custom_method::command(&custom))?;
        if let Some(shown) = program.missing() {
            return Err(problem!(
                "postgresql.{name}: `{shown}` does not exist or is not executable; correct \
                 `command`"
            ));
        }
        if !custom.keep_data || free_space::must_preserve(context, &server)? {
            free_space::for_copy(context, &server, source.as_ref()).await?;
        }
        if custom.keep_data {
            return Ok(Report::Done);
        }
        return delta::check_resumption(context, &server, source.as_ref()).await;
    }
    server.check_basebackup(&base_backup::configured_options(&own)).await?;
    let source = source.ok_or(NO_SOURCE)?;
    let lineage = server.lineage(&login(context, &source).await?).await?;
    match context.view().cluster.system_identifier() {
        Some(wanted) if wanted != lineage.system_identifier => Err(problem!(
            "{} at {}:{} has system identifier {}, but this cluster has {wanted}; not copying \
             from it",
            source.member,
            source.host,
            source.port,
            lineage.system_identifier
        )),
        _ => {
            free_space::for_copy(context, &server, Some(&source)).await?;
            delta::check_resumption(context, &server, Some(&source)).await
        }
    }
}

/// Returns `source` with a single host.
///
/// Rejects a remote that is a different cluster, and a source whose major version differs from the
/// local binaries. PostgreSQL would not start on the base backup, which may take hours. If
/// `bin_dir` is not set, binaries of the source's version are searched for first.
async fn compatible_server(context: &Rc<NodeContext>, source: Source) -> Result<Source, Problem> {
    let (version, source) = match source.is_remote() {
        true => {
            let facts = remote_monitor::must_be_same_cluster(context).await?;
            (facts.server_version, remote_choice::narrowed(source, &facts))
        }
        false => (reported_sql(&context.view(), &source).map_or(0, |it| it.server_version), source),
    };
    let major = Version(version).major();
    if major == 0 {
        // The source's PostgreSQL is not responding.
        return Ok(source);
    }
    inspect::select_binaries(context, major).await?;
    match context.server()?.version_mismatch(major).await {
        Some(why) => Err(problem!("could not copy from {}: {why}", source.member)),
        None => Ok(source),
    }
}

/// Returns the configured method called `name`, or `None` for the built-in method.
fn custom(context: &NodeContext, name: &str) -> Result<Option<ReplicaMethod>, Problem> {
    if name == BASEBACKUP {
        return Ok(None);
    }
    let own = context.postgresql()?;
    let all = own.methods(context.dynamic().standby_cluster.as_ref());
    let found = all.into_iter().find(|method| method.name == name && !method.is_delta());
    found.map(Some).ok_or_else(|| {
        problem!(
            "`{name}` is no longer listed in postgresql.create_replica_methods; reinitialize the \
             replica"
        )
    })
}

/// Returns a replica method's connection to the source, with only the replication user's password.
async fn login(context: &Rc<NodeContext>, source: &Source) -> Result<Remote, Problem> {
    let address = HostPort { host: source.host.clone(), port: source.port };
    let passfile = pgpass(&context.postgresql()?.replication, &address);
    Ok(Remote { passfile, ..replication_remote(context, source).await? })
}

/// Like [`login`], but adds the locations of the source's tablespaces, which the copy populates.
async fn remote(context: &Rc<NodeContext>, source: Option<&Source>) -> Result<Remote, Problem> {
    let Some(source) = source else { return Ok(Remote::default()) };
    let tablespaces = tablespaces_of(&source::superuser_at(&context.postgresql()?, source)).await;
    Ok(Remote { tablespaces, ..login(context, source).await? })
}

/// Runs one replica method. An earlier attempt's processes and stale files are removed first; with
/// `keep_data`, pending WAL is archived instead of removing files. Data that must be kept is always
/// moved aside. Postcondition: the data directory is marked unfinished until a server runs on it.
///
/// A delta copy runs in place of a method that would remove a resumable copy.
///
/// # Errors
/// Returns an error if the data directory holds foreign data, the method fails, or pg_basebackup
/// hangs.
pub async fn copy_cluster(
    context: &Rc<NodeContext>,
    name: &str,
    source: Option<Source>,
    keep_data: bool,
) -> Result<Report, Problem> {
    let server = context.server()?;
    if server.kill_orphaned_commands().await? > 0 {
        tracing::warn!("terminated a replica method that a previous daemon run left running");
    }
    let source = remote_choice::resolve_optional(context, source).await?;
    let resumes = !keep_data && source.is_some() && delta::is_resumable(context, &server).await?;
    let uses_delta = name == BUILT_IN_DELTA || resumes;
    if uses_delta {
        delta::prepare(context, &server).await?;
    } else if !keep_data
        || free_space::must_preserve(context, &server)?
        || endangers_manual_backup(context, &server)?
    {
        data_directory::clear(context, WipePermission::OwnLeftovers).await?;
    } else {
        server.ensure_exclusive().await?;
        pending_wal::archive_pending(context, &server, pending_wal::ARCHIVE_TIMEOUT).await?;
    }
    let _doing = context.override_state(PgState::CreatingReplica);
    context.show_role(Role::Uninitialized);
    *context.copying.borrow_mut() = CopyOutput::default();
    let method = if uses_delta { None } else { custom(context, name)? };
    match (method, source) {
        (Some(method), source) => {
            let remote = remote(context, source.as_ref()).await?;
            run_method(context, &server, &method, &remote, keep_data).await?;
            if server.files().exists(&server.data_dir.join("PG_VERSION"))? {
                server.complete_restored(Vec::new()).await?;
                retain_restore_command(context, &server, &method).await?;
                server.save_restore_origin(restore_origin(&method)).await?;
            }
        }
        (None, Some(source)) => {
            let copying = async {
                if uses_delta {
                    return provision::delta::copy(context, &server, &source).await;
                }
                let remote = remote(context, Some(&source)).await?;
                base_backup::take(context, &server, &source, &remote).await
            };
            tokio::join!(copying, config_files::prevalidate(context, &server, &source)).0?;
            server.save_restore_command(None).await?;
            context.replace_flushed(true);
        }
        (None, None) => return Err(NO_SOURCE.into()),
    }
    server.mark_copied_wal().await?;
    Ok(Report::Done)
}

/// Returns true if a method with `keep_data` would claim the operator's base backup, which another
/// method could then remove.
fn endangers_manual_backup(context: &NodeContext, server: &Server) -> Result<bool, Problem> {
    let may_remove = context.flows.borrow().running_build().is_some_and(|(_, build)| {
        build.permission == WipePermission::OwnLeftovers
            && build.methods.iter().any(|it| !it.keep_data)
    });
    Ok(may_remove && server.data().unfinished()?.is_none() && server.data().has_manual_backup()?)
}

/// Keeps the restore_command that the method wrote, because the upstream may have removed the WAL
/// of the backup. By default, it is kept only if no other command is configured.
async fn retain_restore_command(
    context: &NodeContext,
    server: &Server,
    method: &ReplicaMethod,
) -> Result<(), Problem> {
    let left = server.restore_command_of_tool().await?;
    let dynamic = context.dynamic();
    let section = dynamic.standby_cluster.as_ref();
    let is_configured = context.configured_restore_command().is_some()
        || section.is_some_and(|section| section.restore_command.is_some());
    if method.keep_existing_recovery_conf {
        return server.save_restore_command(left).await;
    }
    server.save_restore_command(None).await?;
    let Some(command) = left.filter(|_| !is_configured) else { return Ok(()) };
    if declines_restore_command(method) {
        tracing::warn!(
            method = method.name,
            "discarding the restore_command that the replica method wrote; set \
             postgresql.recovery_conf.restore_command, or remove keep_existing_recovery_conf from \
             the method's section"
        );
        return Ok(());
    }
    tracing::info!(method = method.name, "keeping the restore_command of the replica method");
    match section {
        Some(_) => server.save_remote_restore_command(command).await,
        None => server.save_restore_command(Some(command)).await,
    }
}

/// Verifies the copied data and assigns it a new copy ID. If the cluster does not exist yet, a
/// running server's data is adopted instead and keeps any copy ID that this node assigned.
///
/// # Errors
/// Returns an error if there is no cluster, or it has a different version or system identifier.
pub async fn verify_copy(
    context: &Rc<NodeContext>,
    wanted: Option<String>,
) -> Result<Report, Problem> {
    let cluster = context.view().cluster.system_identifier().map(str::to_string);
    let wanted = wanted.or(cluster);
    let server = inspect::server_of_copy(context).await?;
    if server.postmaster_handle().await?.is_some() && wanted.is_none() {
        // A running server was verified before it started, so only its identifier is read.
        // Bootstrapped or adopted data has no copy ID yet. On a retry it has one, and the
        // replicated state may rely on it.
        copy_id::ensure(context, &server).await?;
        let system_identifier = server.control().await?.system_identifier;
        return Ok(Report::Identified { system_identifier });
    }
    let system_identifier = server.verify_copy(wanted.as_deref()).await?;
    copy_id::assign(context, &server).await?;
    Ok(Report::Identified { system_identifier })
}

#[cfg(test)]
mod tests;
