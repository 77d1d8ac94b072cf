//! Runs the operator's `before_stop` script before a requested stop.
use std::time::Duration;

use crate::log::warn_once::OrUnknown;
use crate::node::NodeContext;
use crate::postgres::Server;
use surus_pure::cluster::facts::wait::CommandKind;
use surus_pure::flow::node::State;
use surus_pure::operation::StopMode;
use surus_pure::problem::Problem;

/// Timeout for `before_stop`, after which the script is killed and PostgreSQL is stopped.
const BEFORE_STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// Runs `before_stop` while PostgreSQL is still serving clients. The script is also bounded by the
/// lease, because the guard stops PostgreSQL when the lease expires.
pub async fn run(context: &NodeContext, server: &Server, mode: StopMode) {
    // Until the cluster exists there are no clients to prepare for a stop.
    let exists = context.view().cluster.system_identifier().is_some();
    let Some(command) = context.settings().before_stop.filter(|_| exists) else { return };
    let found = server.postmaster_handle().await.or_unknown("find the postmaster for before_stop");
    let Some(postmaster) = found.flatten() else { return };
    // A reinitialization is also a requested stop, although the old data needs no clean shutdown.
    let is_requested =
        mode == StopMode::Fast || context.seen.borrow().node_state == Some(State::Rebuilding);
    if !is_requested {
        tracing::info!("skipping before_stop because PostgreSQL must stop immediately");
        return;
    }
    let done = tokio::select! {
        done = run_script(server, &command) => done,
        () = postmaster.exited() => Err("PostgreSQL exited before the script finished".into()),
    };
    if let Err(problem) = done {
        tracing::warn!("before_stop failed: {problem}; stopping PostgreSQL anyway");
    }
}

async fn run_script(server: &Server, command: &str) -> Result<(), Problem> {
    let script = server.script(command)?.reported_as(CommandKind::BeforeStop, "before_stop");
    script.timeout(BEFORE_STOP_TIMEOUT).run().await.map(|_| ())
}
