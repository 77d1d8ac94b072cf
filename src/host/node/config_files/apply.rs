//! Changes of the configuration that reach a running server: its files are written anew, and it is reloaded.
use std::rc::Rc;

use super::refused::name_refused_rule;
use super::{files, files_in_role};
use crate::node::NodeContext;
use crate::node::health::monitor;
use crate::node::hooks::callbacks;
use crate::node::standby::source;
use crate::postgres::Server;
use crate::postgres::conf::files::ConfFiles;
use surus_pure::config::{HostPort, overridden};
use surus_pure::operation::Source;
use surus_pure::postgres::guc::recovery::setting_in;
use surus_pure::postgres::state::Role;
use surus_pure::problem::{Problem, problem};

/// Puts the settings of a primary into force on a standby that is to be promoted, so that it takes
/// no write with those of a replica. `None`: they do not depend on the role, and nothing was done.
///
/// # Errors
/// The files could not be written, or PostgreSQL could not be reloaded.
pub async fn apply_as_primary(
    context: &NodeContext,
    server: &Server,
) -> Result<Option<ConfFiles>, Problem> {
    if !context.settings().depend_on_role() {
        return Ok(None);
    }
    let upstream = context.flows.borrow().upstream_in_use().flatten();
    let files = files_in_role(context, server, Some(&upstream), Role::Primary).await?;
    server.reload_with(&files).await?;
    Ok(Some(files))
}

/// Writes the files anew and reloads PostgreSQL. Where it does not run, while the cluster is being
/// created, and while the upstream is not known, it only renews passwords: the start or the operation
/// that follows writes the files then. `on_reload` is called for an `ordered` reload, and where the
/// files changed: not after a start, which has just written them.
///
/// # Errors
/// The files could not be written, or PostgreSQL could not be reloaded.
pub async fn apply_configuration(context: &Rc<NodeContext>, ordered: bool) -> Result<(), Problem> {
    let server = context.server()?;
    if let Err(problem) = renew_passwords(context, &server).await {
        tracing::warn!(%problem, "old passwords may stay in the passfile");
    }
    if server.hold_postmaster().await?.is_none() {
        return Ok(());
    }
    if context.is_creating() {
        tracing::info!("the cluster is being created: its configuration is left alone until then");
        return Ok(());
    }
    // Where the server refuses our login (its password was changed), the signal file shows the
    // role.
    let told = context.seen.borrow().server.sql.as_ref().map(|sql| sql.in_recovery);
    let in_recovery = match told {
        Some(in_recovery) => in_recovery,
        None => server.files().is_there(&server.data_dir.join("standby.signal"))?,
    };
    let standby = match in_recovery {
        true => match upstream_to_name(context, &server)? {
            None => return Ok(()),
            some => some,
        },
        false => None,
    };
    if ordered {
        context.seen.borrow_mut().settings.verdict.expire_refusals();
    }
    let files = files(context, &server, standby.as_ref()).await?;
    // A running server can keep its present files until the check succeeds.
    if let Some(problem) = context.seen.borrow().settings.verdict.failure() {
        return Err(problem!("could not check it with PostgreSQL: {problem}"));
    }
    if let Some(Some(source)) = &standby {
        server.write_passfile(&source::passfile(&context.postgresql()?, source)).await?;
    }
    let changed = server.reload_with(&files).await?;
    name_overridden(context, &server).await;
    name_refused_rule(context, &server).await;
    if ordered || changed {
        callbacks::reloaded(context);
    }
    monitor::pending_restart(context, &server, &files).await;
    Ok(())
}

/// The upstream that the files of a running standby are to name; the outer `None`: that is not known. The flow `node`
/// has none either where it has not looked for it yet, as after a build: its files name the one that it streams from,
/// and without that it would receive nothing any more.
fn upstream_to_name(
    context: &NodeContext,
    server: &Server,
) -> Result<Option<Option<Source>>, Problem> {
    let known = context.flows.borrow().upstream_in_use();
    if known != Some(None) {
        return Ok(known);
    }
    let text = server.conf_text()?;
    let named = text.and_then(|text| setting_in(&text, "primary_conninfo"));
    Ok(known.filter(|_| named.is_none_or(|upstream| upstream.is_empty())))
}

/// Puts the passwords that count now into the passfile's lines for earlier upstreams, too: an old
/// password would stay there until this node follows them again.
async fn renew_passwords(context: &NodeContext, server: &Server) -> Result<(), Problem> {
    let (own, view, dynamic) = (context.postgresql()?, context.view(), context.dynamic());
    let members = view.cluster.members.values().filter_map(|member| member.host_port());
    let remotes = dynamic.standby_cluster.iter().flat_map(|remote| remote.hosts());
    let lines = members.chain(remotes).map(|HostPort { host, port }| {
        source::passfile(&own, &Source { host, port, ..Source::default() })
    });
    server.renew_passfile(lines.collect()).await
}

/// Logs the settings of the dynamic configuration that do not count on this node. All others are in
/// force by then, so a file that cannot be read is no failure.
async fn name_overridden(context: &NodeContext, server: &Server) {
    let (Ok(auto_conf), Ok(own)) = (server.auto_conf().await, context.postgresql()) else { return };
    let found = overridden(&own, &context.dynamic(), &auto_conf).join(", ");
    if !found.is_empty() {
        tracing::info!("here other values than those of the dynamic configuration count: {found}");
    }
}
