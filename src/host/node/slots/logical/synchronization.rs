//! Keeps PostgreSQL's slot synchronization (version 17 and later) running on a standby.
use crate::node::{NodeContext, config_files};
use crate::postgres::Server;
use surus_pure::cluster::RaftId;
use surus_pure::cluster::slots::replica::Replica;
use surus_pure::postgres::guc::recovery::setting_in;
use surus_pure::problem::Problem;

/// Returns true if the configuration of this running standby must be rewritten to start the worker,
/// or to enable the feedback that the copies of undeclared slots need.
pub(in crate::node) fn is_worker_missing(context: &NodeContext) -> bool {
    let is_standby = context.seen.borrow().server.sql.as_ref().is_some_and(|sql| sql.in_recovery);
    let needs_worker = is_standby && config_files::needs_slot_worker(context);
    if !(needs_worker || is_standby && config_files::needs_slot_feedback(context)) {
        return false;
    }
    let Ok(Some(text)) = context.server().and_then(|server| server.conf_text()) else {
        return false;
    };
    let is_on = |name: &str| setting_in(&text, name).as_deref() == Some("on");
    !is_on("hot_standby_feedback") || needs_worker && !is_on("sync_replication_slots")
}

/// Assigns each local slot either to the worker or to Surus before a start as a standby. After a
/// failure, [`drop_superseded`] removes the slots that block the worker.
pub(super) async fn set_synced_flags(context: &NodeContext, server: &Server) {
    let (own, plan) = (server.clone(), context.slot_synchronization());
    let work = server.held.changing(move || own.data().set_synced_flags(&plan)).await;
    match work.and_then(|changed| changed) {
        Ok(names) if names.is_empty() => {}
        Ok(names) => tracing::info!(?names, "changed the synced flag of logical slots"),
        Err(problem) => tracing::warn!("could not prepare logical slots for a standby: {problem}"),
    }
}

/// Returns the non-permanent slots that block the worker. No slot is dropped during a pause.
pub(super) fn superseded(context: &NodeContext) -> Vec<String> {
    let (view, own) = (context.view(), (context.id, context.never_leads()));
    let (dynamic, seen) = (context.dynamic(), context.seen.borrow());
    let sql = seen.server.sql.as_ref().filter(|sql| sql.in_recovery && !view.cluster.is_paused());
    let heard = |id: &RaftId| view.facts.get(id).map(|heard| &*heard.facts);
    let replica = sql.and_then(|sql| Replica::of_leader(own, &view.cluster, sql, heard));
    replica.map(|replica| replica.superseded(&dynamic)).unwrap_or_default()
}

pub(super) async fn drop_superseded(context: &NodeContext, server: &Server) -> Result<(), Problem> {
    for name in superseded(context) {
        if server.drop_slot_on_standby(&name).await? {
            tracing::info!(name, "dropped a logical slot so that PostgreSQL can copy the leader's");
        }
    }
    Ok(())
}
