//! Applies configuration changes to a running server by rewriting its files and reloading it.
use std::collections::BTreeMap;
use std::rc::Rc;

use super::refused::warn_about_rejected_rule;
use super::{Additions, files, files_in_role};
use crate::node::NodeContext;
use crate::node::health::{disk_space, monitor};
use crate::node::hooks::callbacks;
use crate::node::source;
use crate::postgres::Server;
use crate::postgres::conf::files::ConfFiles;
use surus_pure::cluster::state::ClusterState;
use surus_pure::config::{HostPort, overridden};
use surus_pure::flow::node::State;
use surus_pure::operation::Source;
use surus_pure::postgres::conninfo::parse_conninfo;
use surus_pure::postgres::guc::recovery::setting_in;
use surus_pure::postgres::state::Role;
use surus_pure::problem::{Problem, problem};

/// Applies the primary's settings to a standby that is about to be promoted, so that it accepts no
/// write with replica settings. Returns `None` and does nothing if the settings do not depend on
/// the role, and the archiver need not wait for a command of Surus.
///
/// # Errors
/// Returns an error if the files could not be written or PostgreSQL could not be reloaded.
pub async fn apply_as_primary(
    context: &NodeContext,
    server: &Server,
) -> Result<Option<ConfFiles>, Problem> {
    if !context.settings().depend_on_role() && !server.held.is_archiving() {
        return Ok(None);
    }
    let upstream = context.flows.borrow().upstream_in_use().flatten();
    let files =
        files_in_role(context, server, Some(&upstream), Role::Primary, &Additions::default())
            .await?;
    server.reload_with(&files).await?;
    Ok(Some(files))
}

/// Rewrites the configuration files and reloads PostgreSQL. If PostgreSQL is not running, the
/// cluster is being bootstrapped or the upstream is unknown, only the passwords are updated; the
/// next start or housekeeping writes the files. `on_reload` is called if the reload was `requested`
/// or the files changed, and therefore not after a start, which has just written them.
///
/// # Errors
/// Returns an error if the files could not be written or PostgreSQL could not be reloaded.
pub async fn apply_configuration(
    context: &Rc<NodeContext>,
    requested: bool,
) -> Result<(), Problem> {
    if !try_apply_configuration(context, requested).await? {
        context.record_applied_version(None);
    }
    Ok(())
}

/// Like [`apply_configuration`], but returns false if a running server has kept its old files, so
/// that the caller must try again.
///
/// # Errors
/// Returns the same errors as [`apply_configuration`].
pub(crate) async fn try_apply_configuration(
    context: &Rc<NodeContext>,
    requested: bool,
) -> Result<bool, Problem> {
    let server = context.server()?;
    if requested {
        context.callbacks.borrow_mut().acknowledge_failures();
    }
    disk_space::make_room_for_settings(context).await;
    if let Err(problem) = renew_passwords(context, &server).await {
        tracing::warn!(
            "could not update the passfile: {problem}; it may still contain old passwords"
        );
    }
    if server.postmaster_handle().await?.is_none() {
        return Ok(true);
    }
    // Such a server must not get the cluster's addresses, upstream or archive.
    if context.is_isolated() {
        return Ok(false);
    }
    if context.is_bootstrapping() || context.awaits_adoption() {
        tracing::info!(
            "the cluster is being bootstrapped; configuration changes are deferred until that has \
             finished"
        );
        return Ok(false);
    }
    // If the server rejects the login (changed password), take the role from the signal file.
    let observed = context.seen.borrow().server.sql.as_ref().map(|sql| sql.in_recovery);
    let in_recovery = match observed {
        Some(in_recovery) => in_recovery,
        None => server.files().exists(&server.data_dir.join("standby.signal"))?,
    };
    let standby = match in_recovery {
        true => match upstream_to_configure(context, &server)? {
            None => return Ok(false),
            some => some,
        },
        false => None,
    };
    if requested {
        context.seen.borrow_mut().settings.verdict.expire_refusals();
    }
    // The end of a failover's temporary setting is no change of the configuration.
    let is_cleanup = {
        let seen = context.seen.borrow();
        seen.settings.skips_wal_zeroing && seen.versions.applied == seen.versions.dynamic
    };
    let files = files(context, &server, standby.as_ref()).await?;
    // A running server can keep its current files until the check succeeds.
    if let Some(problem) = context.seen.borrow().settings.verdict.failure() {
        return Err(problem!("could not check the configuration with PostgreSQL: {problem}"));
    }
    if let Some(Some(source)) = &standby {
        server.write_passfile(&source::passfile(&context.postgresql()?, source)).await?;
    }
    let changed = server.reload_with(&files).await?;
    log_overridden_settings(context, &server).await;
    warn_about_rejected_rule(context, &server).await;
    if requested || changed && !is_cleanup {
        callbacks::reloaded(context);
    }
    monitor::pending_restart(context, &server, &files).await;
    Ok(true)
}

/// Returns the upstream to write into a running standby's files; the outer `None` means unknown.
/// The `node` flow also reports no upstream before it selects one, as after a replica build. The
/// files then still contain the upstream in use, and removing it would stop replication.
fn upstream_to_configure(
    context: &NodeContext,
    server: &Server,
) -> Result<Option<Option<Source>>, Problem> {
    let known = context.flows.borrow().upstream_in_use();
    if known != Some(None) {
        return Ok(known);
    }
    let text = server.conf_text()?.unwrap_or_default();
    let setting = |name| setting_in(&text, name).filter(|value| !value.is_empty());
    let Some(conninfo) = setting("primary_conninfo") else { return Ok(known) };
    // After a failed promotion, the flow selects no upstream for as long as there is no leader.
    let view = context.view();
    let is_following = context.seen.borrow().node_state == Some(State::Following);
    if !is_following || view.cluster.lease.is_some() {
        return Ok(None);
    }
    let Some(source) = member_in(&conninfo, &view.cluster) else { return Ok(None) };
    Ok(Some(Some(Source { slot: setting("primary_slot_name"), ..source })))
}

/// Returns the member to which a connection string leads.
fn member_in(conninfo: &str, cluster: &ClusterState) -> Option<Source> {
    let pairs = BTreeMap::from_iter(parse_conninfo(conninfo).ok()?);
    let (host, port) = (pairs.get("host")?.clone(), pairs.get("port")?.parse().ok()?);
    let address = Some(HostPort { host: host.clone(), port });
    let member = cluster.members.values().find(|member| member.host_port() == address)?;
    Some(Source { member: member.name.clone(), host, port, slot: None })
}

/// Writes the current passwords into the passfile entries of earlier upstreams too. Otherwise an
/// old password would remain there until this node follows them again.
async fn renew_passwords(context: &NodeContext, server: &Server) -> Result<(), Problem> {
    let (own, view, dynamic) = (context.postgresql()?, context.view(), context.dynamic());
    let members = view.cluster.members.values().filter_map(|member| member.host_port());
    let remotes = dynamic.standby_cluster.iter().flat_map(|remote| remote.hosts());
    let lines = members.chain(remotes).map(|HostPort { host, port }| {
        source::passfile(&own, &Source { host, port, ..Source::default() })
    });
    server.renew_passfile(lines.collect()).await
}

/// Logs the dynamic configuration settings that are overridden on this node. All other settings are
/// already in effect, so an unreadable file is not an error.
async fn log_overridden_settings(context: &NodeContext, server: &Server) {
    let (Ok(auto_conf), Ok(own)) = (server.auto_conf().await, context.postgresql()) else { return };
    let found = overridden(&own, &context.dynamic(), &auto_conf).join(", ");
    if !found.is_empty() {
        tracing::info!(
            "these settings of the dynamic configuration are overridden on this node: {found}"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::testing::FakeNode;
    use surus_pure::flow::node::Node;

    /// A standby that is being detached must not get its former upstream again (P2).
    #[actix::test]
    async fn only_leaderless_replica_is_configured_with_upstream_of_its_files() {
        let node = FakeNode::new("");
        let server = node.context.server().expect("the node has a server");
        let text = "primary_conninfo = 'host=10.0.0.2 port=5432'\nprimary_slot_name = 'n1'\n";
        std::fs::write(server.data_dir.join("postgresql.conf"), text).expect("written");
        node.enter_state("following", Node::default());
        let upstream = |state| {
            node.context.seen.borrow_mut().node_state = Some(state);
            upstream_to_configure(&node.context, &server).expect("the file is readable")
        };
        let (member, host, slot) = ("n2".into(), "10.0.0.2".into(), Some("n1".into()));
        assert_eq!(
            upstream(State::Following),
            Some(Some(Source { member, host, port: 5432, slot }))
        );
        assert_eq!(upstream(State::Detaching), None);
        node.lease(2);
        assert_eq!(upstream(State::Following), None);
    }
}
