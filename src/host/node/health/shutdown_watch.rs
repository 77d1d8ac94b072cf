//! Detects a shutdown that no stop operation supervises, and applies the limits of a fast shutdown
//! to it. Existing sessions work during a smart shutdown, so only the PID file shows it.
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use crate::node::NodeContext;
use crate::node::health::monitor;
use crate::node::task::{Schedule, Scope, Task};
use crate::os::procfs::blocking;
use crate::postgres::Server;
use crate::postgres::postmaster::shutdown_stall::StopPolicy;
use crate::postgres::process::pidfd::ProcessHandle;
use crate::progress::INTERVAL;
use surus_pure::cluster::Millis;
use surus_pure::cluster::stop::senders::{Needs, Stage};
use surus_pure::cluster::stop::{StopLimits, takes_over_shutdown};
use surus_pure::operation::StopMode;
use surus_pure::postgres::format::postmaster_pid::Status;
use surus_pure::postgres::state::PgState;
use surus_pure::problem::Problem;

#[derive(Default)]
pub(crate) struct ShutdownWatch;

impl Task for ShutdownWatch {
    const SCOPE: Scope = Scope::Always;

    fn schedule(&self, _: &NodeContext) -> Schedule {
        Schedule::Every(INTERVAL)
    }

    async fn run(&mut self, context: &Rc<NodeContext>) -> Result<(), Problem> {
        if !context.seen.borrow().server.postmaster_alive || is_supervised(context) {
            return Ok(());
        }
        let server = context.server()?;
        let found = if_stopping(&server, server.held.alive()).await?;
        monitor::record_shutdown(context, found.clone()).await;
        let Some(postmaster) = found else { return Ok(()) };
        if !is_responsible(context) {
            return Ok(());
        }
        let (reader, signal) = (server.clone(), server.data_dir.join("standby.signal"));
        let is_standby = blocking(move || reader.files().exists(&signal)).await??;
        let limits = StopLimits::of(&context.dynamic(), !is_standby);
        let standstill = Some(Duration::from_millis(limits.standstill_ms));
        tracing::info!(
            "PostgreSQL is shutting down; requesting a fast shutdown, and waiting as long as it \
             makes progress"
        );
        let withdrawn = async {
            while is_responsible(context) {
                tokio::time::sleep(INTERVAL).await;
            }
        };
        tokio::select! {
            ended = server.shut_down(&postmaster, StopMode::Fast, standstill, &limits) => ended.map(drop),
            () = withdrawn => Ok(()),
        }
    }
}

impl StopPolicy for StopLimits {
    fn check(&self, elapsed_ms: Millis) -> Result<(), Problem> {
        self.check_total(elapsed_ms)
    }

    fn needs(&self, _: Stage) -> Needs {
        Needs::none()
    }
}

/// Returns the postmaster if it is in a shutdown that [`ShutdownWatch`] brings to an end.
pub(crate) async fn stopping_postmaster(
    context: &NodeContext,
) -> Result<Option<Arc<ProcessHandle>>, Problem> {
    if !is_responsible(context) {
        return Ok(None);
    }
    let server = context.server()?;
    if_stopping(&server, server.postmaster_handle().await?).await
}

/// Returns the postmaster if its PID file shows a shutdown in any mode.
async fn if_stopping(
    server: &Server,
    postmaster: Option<Arc<ProcessHandle>>,
) -> Result<Option<Arc<ProcessHandle>>, Problem> {
    let Some(postmaster) = postmaster else { return Ok(None) };
    let reader = server.clone();
    let file = blocking(move || reader.postmaster().pid_file()).await??;
    let status = file.filter(|file| file.pid == postmaster.pid).and_then(|file| file.status);
    Ok((status == Some(Status::Stopping)).then_some(postmaster))
}

/// Returns true if an operation is in charge of a shutdown. A start only waits for one to end.
fn is_supervised(context: &NodeContext) -> bool {
    context.seen.borrow().shown.doing.as_ref().is_some_and(|(_, state)| *state != PgState::Starting)
}

fn is_responsible(context: &NodeContext) -> bool {
    !is_supervised(context) && takes_over_shutdown(&context.view().cluster, &context.own_facts())
}
