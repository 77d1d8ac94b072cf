//! Applies the limits of a fast shutdown to a shutdown that no stop operation supervises.
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use crate::node::NodeContext;
use crate::node::task::{Schedule, Scope, Task};
use crate::os::procfs::blocking;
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
        let Some(postmaster) = stopping_postmaster(context).await? else { return Ok(()) };
        let server = context.server()?;
        let (reader, signal) = (server.clone(), server.data_dir.join("standby.signal"));
        let is_standby = blocking(move || reader.files().exists(&signal)).await??;
        let limits = StopLimits::of(&context.dynamic(), !is_standby);
        let standstill = Some(Duration::from_millis(limits.standstill_ms));
        tracing::info!("PostgreSQL is shutting down; waiting as long as it makes progress");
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
    let Some(postmaster) = server.postmaster_handle().await? else { return Ok(None) };
    let file = blocking(move || server.postmaster().pid_file()).await??;
    let status = file.filter(|file| file.pid == postmaster.pid).and_then(|file| file.status);
    Ok((status == Some(Status::Stopping)).then_some(postmaster))
}

/// A postmaster that accepts no connections has the state `starting`, except in a stop operation.
fn is_responsible(context: &NodeContext) -> bool {
    context.pg_state() == PgState::Starting
        && takes_over_shutdown(&context.view().cluster, &context.facts(0))
}
