//! Prepares the adoption of existing data, and logs which settings it keeps and replaces.
use crate::node::NodeContext;
use crate::os::procfs::blocking;
use crate::postgres::Server;
use surus_pure::adoption::CACHE;
use surus_pure::cluster::sync::STRICT_PLACEHOLDER;
use surus_pure::cluster::sync::inherited::InheritedNames;
use surus_pure::config::SynchronousMode;
use surus_pure::problem::Problem;

/// Prepares the start or the takeover of a server whose cluster does not exist yet.
///
/// # Errors
/// Returns an error if patroni.dynamic.json cannot be preserved.
pub async fn warn_before_start(context: &NodeContext, server: &Server) -> Result<(), Problem> {
    if context.view().cluster.system_identifier().is_some() {
        return Ok(());
    }
    let plan = context.seen.borrow().adoption.plan.clone();
    let (files, is_cached) = (server.clone(), plan.as_ref().is_some_and(|plan| plan.is_cached));
    // Without a plan, a running server may not have been examined, so its file is left in place.
    let is_used = is_cached || plan.is_none() && server.postmaster_handle().await?.is_some();
    blocking(move || files.data().preserve_cache(is_used)).await??;
    let Some(plan) = plan else { return Ok(()) };
    warn(context, server).await;
    let dynamic = context.dynamic();
    let is_primary = dynamic.standby_cluster.is_none();
    let waits = is_primary && dynamic.synchronous_mode != SynchronousMode::Off;
    let names = Some(plan.standby_names).filter(|names| !names.is_empty());
    let names = names.or(dynamic.synchronous_mode_strict.then(|| STRICT_PLACEHOLDER.into()));
    // The recovery of a backup writes before its cluster exists, and has no standbys to keep.
    *context.sync_names.borrow_mut() = names.filter(|_| waits && is_cached);
    let adoption = &mut context.seen.borrow_mut().adoption;
    adoption.names = waits.then(InheritedNames::default);
    adoption.lacks_history = is_primary && is_cached;
    Ok(())
}

/// Logs where the configuration of the adopted server comes from, and what changes.
pub async fn warn(context: &NodeContext, server: &Server) {
    let Some(plan) = context.seen.borrow().adoption.plan.clone() else { return };
    if plan.is_cached {
        let path = server.data_dir.join(CACHE);
        tracing::info!(
            "adopting the dynamic configuration in {0}; the original is kept as {0}.before-surus",
            path.display()
        );
    }
    plan.notes.iter().for_each(|note| context.warn_once(note));
}
