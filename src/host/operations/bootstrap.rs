//! Bootstraps a cluster: runs initdb or a custom restore, recovers, and creates the initial roles.
pub mod retry;

use std::rc::Rc;
use std::time::Duration;

use crate::node::NodeContext;
use crate::node::config_files::{self, recovery_files, restored};
use crate::operations::{data_directory, guard};
use crate::postgres::conf::files::Signal;
use crate::postgres::datadir::bootstrap_marker::{BootstrapMarker, Phase};
use crate::postgres::datadir::remove::make_data_dir;
use crate::postgres::postmaster::start::Ready;
use crate::postgres::process::command::Output;
use crate::postgres::provision::initdb::script_dsn;
use crate::postgres::replication::roles::{Role as NewRole, RoleKind};
use crate::postgres::{Connection, Server};
use surus_pure::config::{Bootstrap, CustomMethod, PgUser, Postgresql};
use surus_pure::flow::bootstrap::INITDB;
use surus_pure::operation::{Ran, Report, WipePermission};
use surus_pure::postgres::conninfo::pgpass;
use surus_pure::postgres::state::{PgState, Role};
use surus_pure::problem::{Problem, problem};

/// Timeout for the postmaster to write its lock file. Recovery may take longer.
const LOCK_FILE_TIMEOUT: Duration = Duration::from_secs(120);

fn bootstrap(context: &NodeContext) -> Bootstrap {
    context.config().bootstrap.clone().unwrap_or_default()
}

fn custom(context: &NodeContext, name: &str) -> Result<CustomMethod, Problem> {
    let missing =
        || problem!("bootstrap.{name} is no longer in the configuration file; add it back");
    bootstrap(context).custom(name).cloned().ok_or_else(missing)
}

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
pub async fn create_cluster(context: &Rc<NodeContext>, method: &str) -> Result<Report, Problem> {
    let server = context.server()?;
    let config = context.config();
    if method == INITDB {
        return initdb(context, &server).await;
    }
    let method = custom(context, method)?;
    let known = server
        .bootstrap_marker()?
        .filter(|known| known.is_same_bootstrap(&BootstrapMarker::of_method(&method)));
    if let Some(known) = known.filter(BootstrapMarker::is_worth_keeping) {
        tracing::info!(mark = known.text(), "continuing with the previously restored data");
        return Ok(Report::Done);
    }
    empty(context, &server).await?;
    let _doing = context.override_state(PgState::CustomBootstrap);
    context.seen.borrow_mut().shown.role = Role::Uninitialized;
    let output = server.custom_bootstrap(&method, &config.scope).await?;
    Ok(ran(&method.name, output))
}

/// Empties the data directory. A completed restore by another method is moved aside for inspection.
async fn empty(context: &Rc<NodeContext>, server: &Server) -> Result<(), Problem> {
    let done = match server.bootstrap_marker()? {
        Some(bootstrap_marker) if bootstrap_marker.is_worth_keeping() => {
            // Avoid the suffix `failed`, because only the first few such directories are kept.
            data_directory::move_aside(context, "failed_bootstrap").await
        }
        _ => data_directory::clear(context, WipePermission::OwnLeftovers).await,
    };
    done.map(|_| ())
}

async fn initdb(context: &Rc<NodeContext>, server: &Server) -> Result<Report, Problem> {
    let (own, bootstrap) = (context.postgresql()?, bootstrap(context));
    empty(context, server).await?;
    context.seen.borrow_mut().shown.role = Role::Uninitialized;
    let _doing = context.override_state(PgState::Initializing);
    port_is_free(&own)?;
    let options: Vec<String> = bootstrap.initdb.iter().map(|option| option.argument()).collect();
    let user = &own.superuser;
    let output = server.begin_initdb(&options, &user.username, user.password.as_ref()).await?;
    append_hba(context, &bootstrap.pg_hba).await?;
    Ok(ran(INITDB, output))
}

/// Returns an error if the port is in use. Otherwise the start would fail only after initdb.
fn port_is_free(own: &Postgresql) -> Result<(), Problem> {
    let host = own.listen_addresses.split(',').next().map(str::trim).unwrap_or_default();
    let host = if matches!(host, "" | "*") { "0.0.0.0" } else { host };
    match std::net::TcpListener::bind((host, own.port)) {
        Err(error) if error.kind() == std::io::ErrorKind::AddrInUse => Err(problem!(
            "postgresql.listen: {host}:{} is in use by another process; stop that process or \
             change the setting",
            own.port
        )),
        _ => Ok(()),
    }
}

/// Appends `bootstrap.pg_hba` once to the existing rules, unless `postgresql.pg_hba` replaces them.
async fn append_hba(context: &Rc<NodeContext>, lines: &[String]) -> Result<(), Problem> {
    let given = context.settings().in_role(Role::Primary);
    let replaced = given.pg_hba.is_some() || given.parameter("hba_file").is_some();
    if lines.is_empty() || replaced {
        return Ok(());
    }
    let server = context.server()?;
    let path = server.config_dir().join("pg_hba.conf");
    // initdb writes pg_hba.conf to the data directory even if the configuration is elsewhere.
    let present = match server.files().read(&path)? {
        Some(text) => text,
        None => server.files().read(&server.data_dir.join("pg_hba.conf"))?.unwrap_or_default(),
    };
    let added = format!("\n{}\n", lines.join("\n"));
    if present.ends_with(&added) {
        return Ok(());
    }
    server.make_inner_config_dir()?;
    server.files().write_through_symlink(&path, &(present + &added)).map(drop)
}

/// Checks the result of a custom method, because exit code 0 proves nothing. Postcondition: the
/// data has a new copy ID, the directory has the mode that PostgreSQL requires, and pg_hba.conf
/// contains the lines of `bootstrap.pg_hba` unless `postgresql.pg_hba` replaces it.
///
/// # Errors
/// Returns an error if there is no cluster, it has a different version, there are no rules for
/// pg_hba.conf, or recovery would end with a shutdown.
pub async fn verify_restored(context: &Rc<NodeContext>, method: &str) -> Result<Report, Problem> {
    let server = context.server()?;
    let method = custom(context, method)?;
    let dir = server.data_dir.display().to_string();
    if !server.files().exists(&server.data_dir.join("PG_VERSION"))? {
        return Err(problem!(
            "{} exited successfully but did not create a cluster in {dir}",
            method.name
        ));
    }
    // The restore tool may have given the directory the mode that it had in the backup.
    make_data_dir(&server.data_dir, server.run_as.as_ref())?;
    server.verify_copy(None).await?;
    // the backup contains another copy ID
    context.seen.borrow_mut().local_copy.id = server.assign_copy_id().await?;
    server.complete_restored(triggers(&method)).await?;
    if !has_rules(context, &server)? {
        return Err(problem!(
            "{dir} was restored without a pg_hba.conf: set postgresql.pg_hba or bootstrap.pg_hba"
        ));
    }
    append_hba(context, &bootstrap(context).pg_hba).await?;
    if restored(&server, &method)?.action == Some("shutdown".into()) {
        return Err(
            "the restored data has recovery_target_action = shutdown; use promote instead".into()
        );
    }
    if server.files().exists(&server.data_dir.join("patroni.dynamic.json"))? {
        tracing::info!("ignoring the restored patroni.dynamic.json; bootstrap.dcs applies");
    }
    Ok(Report::Done)
}

/// Returns true if there is a pg_hba.conf, or rules from which to write one.
fn has_rules(context: &NodeContext, server: &Server) -> Result<bool, Problem> {
    let given = context.settings().in_role(Role::Primary);
    if given.pg_hba.is_some() || given.parameter("hba_file").is_some() {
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
/// the postmaster has written its lock file, but may not accept connections yet.
///
/// # Errors
/// Returns an error if the guard is not armed for `epoch`, the method is no longer in the
/// configuration file, or PostgreSQL exited.
pub async fn start_restored(
    context: &Rc<NodeContext>,
    epoch: u64,
    method: &str,
) -> Result<Report, Problem> {
    let server = context.server()?;
    guard::must_be_armed(context, epoch)?;
    let _doing = context.override_state(PgState::StartingAfterBootstrap);
    if server.postmaster_handle().await?.is_none() {
        let method = custom(context, method)?;
        let mut files = recovery_files(context, &server, &method).await?;
        let bootstrap_marker = BootstrapMarker::of_method(&method);
        if server.bootstrap_marker()?.is_some_and(|known| known.phase >= Phase::Recovering) {
            // PostgreSQL removes the signal file when recovery ends. Writing it again would restart
            // recovery.
            files.signal = Signal::Keep;
        }
        let (writer, written) = (server.clone(), files.clone());
        let write = move || writer.write_conf_files(&written);
        server.held.changing(write).await??;
        server.mark_bootstrap(&bootstrap_marker.at(Phase::Recovering)).await?;
        files.signal = Signal::Keep;
        server.rotate_server_log().await?;
        // Check again, because the restored server becomes a primary and the guard may have exited.
        guard::must_be_armed(context, epoch)?;
        server.start(&files, LOCK_FILE_TIMEOUT, Ready::LeaseStatus).await?;
    }
    {
        let mut seen = context.seen.borrow_mut();
        (seen.server.postmaster_alive, seen.shown.role) = (true, Role::Replica);
        seen.shown.rest = PgState::CustomBootstrapFailed;
    }
    context.wake.postmaster.notify_one();
    Ok(Report::Done)
}

fn role(user: &PgUser, kind: RoleKind) -> NewRole {
    NewRole { name: user.username.clone(), password: user.password.clone(), kind }
}

/// Sets the superuser's password from the configuration file. Precondition: recovery has finished.
/// Does nothing if the file has no user name or no password.
pub async fn create_superuser(context: &Rc<NodeContext>) -> Result<Report, Problem> {
    let own = context.postgresql()?;
    if own.superuser.username.is_empty() || own.superuser.password.is_none() {
        return Ok(Report::Done);
    }
    let roles = [role(&own.superuser, RoleKind::Superuser)];
    context.server()?.under_trusting_hba().create_roles(&roles).await.map(|()| Report::Done)
}

/// Creates or alters the replication and rewind roles. Precondition: PostgreSQL accepts writes. A
/// role with the superuser's name is left unchanged.
pub async fn create_roles(context: &Rc<NodeContext>) -> Result<Report, Problem> {
    let Some(own) = &context.config().postgresql else { return Ok(Report::Done) };
    let mut roles = Vec::new();
    if own.replication.username != own.superuser.username {
        roles.push(role(&own.replication, RoleKind::Replication));
    }
    if let Some(rewind) = own.rewind.as_ref().filter(|r| r.username != own.superuser.username) {
        roles.push(role(rewind, RoleKind::Rewind));
    }
    context.server()?.create_roles(&roles).await?;
    Ok(Report::Done)
}

/// Removes the marker file of an unfinished bootstrap. Precondition: all other steps are complete.
pub async fn seal_cluster(context: &Rc<NodeContext>) -> Result<Report, Problem> {
    let server = context.server()?;
    server.seal().await?;
    context.seen.borrow_mut().server.data = server.inspect().await?.data;
    Ok(Report::Done)
}

/// Runs `post_bootstrap` without a timeout. Precondition: PostgreSQL accepts writes. Success is
/// recorded so that the script is not run again; an interrupted script is run again.
///
/// # Errors
/// Returns an error if the script exits with a non-zero code.
pub async fn post_bootstrap(context: &Rc<NodeContext>) -> Result<Report, Problem> {
    let config = context.config();
    let script = config.bootstrap.as_ref().and_then(|b| b.post_bootstrap.clone());
    let (Some(script), Some(own)) = (script, &config.postgresql) else { return Ok(Report::Done) };
    let server = context.server()?;
    let passfile = |to: &Connection| {
        let address = surus_pure::config::HostPort { host: to.host.clone(), port: own.port };
        pgpass(&own.superuser, &address)
    };
    let bootstrap_marker = server.bootstrap_marker()?;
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
    let output = server.post_bootstrap(&script, &script_dsn(&to), &passfile(&to)).await?;
    if let Some(bootstrap_marker) = bootstrap_marker {
        server.mark_bootstrap(&bootstrap_marker.at(Phase::Scripted)).await?;
    }
    let program = String::from("post_bootstrap");
    Ok(Report::Ran(Ran { program, code: output.code, tail: output.tail }))
}

#[cfg(test)]
mod tests;
