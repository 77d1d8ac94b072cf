//! Creates an empty cluster with initdb, and writes its first authentication rules.
use std::rc::Rc;

use super::{Mode, append_hba, empty, is_hba_replaced, ran, roles};
use crate::node::NodeContext;
use crate::os::account::Account;
use crate::postgres::Server;
use surus_pure::config::Postgresql;
use surus_pure::config::initdb::{FirstRules, arguments};
use surus_pure::flow::bootstrap::INITDB;
use surus_pure::operation::Report;
use surus_pure::postgres::state::{PgState, Role};
use surus_pure::problem::{Problem, problem};

pub(super) async fn run(
    context: &Rc<NodeContext>,
    mode: &Mode,
    server: &Server,
) -> Result<Report, Problem> {
    let (own, bootstrap) = (context.postgresql()?, mode.section(context));
    empty(context, server).await?;
    context.show_role(Role::Uninitialized);
    let _doing = context.override_state(PgState::Initializing);
    port_is_free(&own)?;
    let settings = context.settings().in_role(Role::Primary);
    let section = (&bootstrap.initdb[..], &bootstrap.pg_hba[..]);
    let first = match is_hba_replaced(&settings) {
        true => None,
        false => Some(FirstRules::new((&own, &settings), section, &os_user(server))?),
    };
    let options = arguments(&bootstrap.initdb, Some(server.version().await?));
    let user = &own.superuser;
    let output = server.begin_initdb(&options, &user.username, user.password.as_ref()).await?;
    if let Some(first) = first {
        let lines = rearrange_rules(server, &first)?;
        append_hba(context, lines.as_ref().unwrap_or(&bootstrap.pg_hba)).await?;
    }
    if let Some(password) = &user.password
        && roles::needing_scram(context)?.contains(&user.username)
    {
        server.replace_md5_of_initdb(password).await?;
    }
    Ok(ran(INITDB, output))
}

/// Returns the name of PostgreSQL's OS user. It is empty in a container whose user has no name.
fn os_user(server: &Server) -> String {
    let own = || Account::by_uid(rustix::process::geteuid().as_raw()).ok();
    server.run_as.clone().or_else(own).map(|account| account.name).unwrap_or_default()
}

/// Removes the rules from initdb's file that must follow the configured ones, and returns the lines
/// to append. Returns `None` if the operator has put other rules into `postgresql.config_dir`.
fn rearrange_rules(server: &Server, first: &FirstRules) -> Result<Option<Vec<String>>, Problem> {
    let (files, path) = (server.files(), server.data_dir.join("pg_hba.conf"));
    let of_initdb = files.read(&path)?.unwrap_or_default();
    let (top, appended) = first.arrange(&of_initdb);
    let used = files.read(&server.config_dir().join("pg_hba.conf"))?;
    if used.is_some_and(|text| text != of_initdb && !text.starts_with(&top)) {
        return Ok(None);
    }
    files.write(&path, &top)?;
    if let Some(map) = &first.map {
        let path = server.data_dir.join("pg_ident.conf");
        files.write(&path, &format!("{}{map}\n", files.read(&path)?.unwrap_or_default()))?;
    }
    Ok(Some(appended))
}

/// Returns an error if the port is in use. Otherwise the start would fail only after initdb.
pub(super) fn port_is_free(own: &Postgresql) -> Result<(), Problem> {
    let host = own.listen_addresses.split(',').next().map(str::trim).unwrap_or_default();
    let host = if matches!(host, "" | "*") { "0.0.0.0" } else { host };
    match std::net::TcpListener::bind((host, own.port)) {
        Err(error) if error.kind() == std::io::ErrorKind::AddrInUse => Err(problem!(
            "postgresql.listen: {host}:{} is in use by another process; {}",
            own.port,
            crate::os::debian::port_hint(own.port, &own.data_dir)
                .unwrap_or_else(|| "stop that process or change the setting".into())
        )),
        _ => Ok(()),
    }
}
