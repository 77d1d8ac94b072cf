//! Prepares the adoption of existing data, and logs which settings it keeps and replaces.
use crate::node::NodeContext;
use crate::os::procfs::blocking;
use crate::postgres::Server;
use crate::state_files::IGNORED_CONFIG;
use surus_pure::adoption::CACHE;
use surus_pure::cluster::sync::STRICT_PLACEHOLDER;
use surus_pure::config::SynchronousMode;
use surus_pure::doctor::Finding;
use surus_pure::doctor::next_start::unchecked;
use surus_pure::doctor::restored_config::ignored_configuration;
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
    let is_cached = plan.as_ref().is_some_and(|plan| plan.is_cached);
    // Without a plan, a running server may not have been examined, so its file is left in place.
    let is_used = is_cached || plan.is_none() && server.postmaster_handle().await?.is_some();
    set_cache_aside(context, server, is_used).await?;
    let Some(plan) = plan else { return Ok(()) };
    warn(context, server).await;
    let dynamic = context.dynamic();
    let is_primary = dynamic.standby_cluster.is_none();
    let waits = is_primary && dynamic.synchronous_mode != SynchronousMode::Off;
    let names = Some(plan.standby_names).filter(|names| !names.is_empty());
    let names = names.or(dynamic.synchronous_mode_strict.then(|| STRICT_PLACEHOLDER.into()));
    // The recovery of a backup writes before its cluster exists, and has no standbys to keep.
    *context.sync_names.borrow_mut() = names.filter(|_| waits && is_cached);
    let mut seen = context.seen.borrow_mut();
    seen.situations.begin_adoption(waits);
    seen.adoption.lacks_history = is_primary && is_cached;
    Ok(())
}

/// Preserves patroni.dynamic.json. Unless the file `is_used`, `doctor` then compares it with the
/// dynamic configuration. A standby cluster is exempt, because the file describes the other site.
///
/// # Errors
/// Returns an error if the file cannot be read or copied.
pub(crate) async fn set_cache_aside(
    context: &NodeContext,
    server: &Server,
    is_used: bool,
) -> Result<(), Problem> {
    let is_reported = !is_used && context.dynamic().standby_cluster.is_none();
    let server = server.clone();
    blocking(move || {
        if is_reported {
            server.data().record_ignored_cache()?;
        }
        server.data().preserve_cache(is_used)
    })
    .await?
}

/// Returns the finding for the dynamic configuration that came with restored data.
pub(super) async fn findings(context: &NodeContext) -> Vec<Finding> {
    let (Ok(server), Some(config)) = (context.server(), context.view().cluster.config.clone())
    else {
        return Vec::new();
    };
    let path = server.state_dir.join(IGNORED_CONFIG);
    let shown = path.display().to_string();
    match blocking(move || server.files().read(&path)).await.and_then(|text| text) {
        Ok(None) => Vec::new(),
        Ok(Some(text)) => Vec::from_iter(ignored_configuration(&shown, &text, &config)),
        Err(problem) => vec![unchecked("the dynamic configuration of the restored data", problem)],
    }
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
