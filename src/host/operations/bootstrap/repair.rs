//! Keeps a finished restore while the operator repairs the host or the configuration.
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::node::NodeContext;
use crate::operations::recovery_target::publish_progress;
use crate::postgres::datadir::bootstrap_marker::BootstrapMarker;
use surus_pure::backoff::LONGEST_DELAY_MS;
use surus_pure::cluster::Millis;
use surus_pure::operation::Report;
use surus_pure::postgres::guc::recovery_target::RecoveryProgress;
use surus_pure::postgres::restore::server_log::ended_before_target;
use surus_pure::postgres::state::PgState;
use surus_pure::problem::{Problem, problem};

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Publishes `obstacle` and waits until the next attempt is due or the configuration is reloaded.
/// The message stays published during that attempt, until recovery reports its progress.
///
/// # Errors
/// Returns an error if the operator has abandoned the restore.
pub(crate) async fn await_repair(
    context: &Rc<NodeContext>,
    method: &str,
    obstacle: &str,
    delay_ms: Millis,
) -> Result<Report, Problem> {
    let _doing = context.override_state(PgState::StartFailed);
    // The obstacle comes last, because a command's output and everything after it may be removed.
    let hint = format!(
        "retrying with the restored data (to discard it, change bootstrap.{method}.command or \
         empty the data directory): {obstacle}"
    );
    let doing = String::from("blocked");
    publish_progress(context, RecoveryProgress { doing, hint, ..RecoveryProgress::default() });
    let has_replayed = ended_before_target(&context.server()?.log().log_lines());
    // An attempt that replays WAL up to the end of the archive is expensive.
    let delay_ms = if has_replayed && is_unchanged(context, method) == Ok(true) {
        LONGEST_DELAY_MS
    } else {
        delay_ms
    };
    let (config, due) = (context.config(), Instant::now() + Duration::from_millis(delay_ms));
    while Instant::now() < due && Arc::ptr_eq(&config, &context.config()) {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    // Data that cannot be inspected is kept, and the next attempt reports the error.
    match why_abandoned(context, method) {
        Ok(Some(why)) => Err(why),
        Ok(None) | Err(_) => Ok(Report::Done),
    }
}

/// Returns false if a reload has changed the method since the last attempt began.
fn is_unchanged(context: &NodeContext, name: &str) -> Result<bool, Problem> {
    let (marker, config) = (context.server()?.data().bootstrap_marker()?, context.config());
    let method = config.bootstrap.as_ref().and_then(|section| section.custom(name));
    let current = method.map(BootstrapMarker::of_method);
    Ok(marker.zip(current).is_some_and(|(marker, current)| marker.is_same_bootstrap(&current)))
}

fn why_abandoned(context: &NodeContext, name: &str) -> Result<Option<Problem>, Problem> {
    let (server, config) = (context.server()?, context.config());
    if !server.files().exists(&server.data_dir.join("PG_VERSION"))? {
        return Ok(Some("the restored data was removed from the data directory".into()));
    }
    let method = config.bootstrap.as_ref().and_then(|section| section.custom(name));
    let fits = match (method, server.data().bootstrap_marker()?) {
        (Some(method), Some(marker)) => server.data().restore_fits(&marker, method)?,
        (method, _) => method.is_some(),
    };
    Ok((!fits).then(|| problem!("bootstrap.{name} has changed since the backup was restored")))
}
