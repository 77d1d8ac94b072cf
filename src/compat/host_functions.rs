//! Released functions of `surus_host` that the daemon no longer uses. Most are entry points of
//! background tasks. A function that runs one round does so with a new state.
use std::rc::Rc;

use actix::Recipient;

use crate::node::archive::{history_files, retained_wal};
use crate::node::diagnostics::certificate_expiry::CertificateExpiry;
use crate::node::flow_actor::SituationChanged;
use crate::node::ha_loop::{self, second_primaries};
use crate::node::health::{disk_probe, disk_space, postmaster_probe, restored_data};
use crate::node::maintenance::{daily_snapshot, log_size};
use crate::node::slots::logical;
use crate::node::standby::{check, observer, streaming_check};
use crate::node::task::detach;
use crate::node::{NodeContext, task};
use crate::operations::bootstrap::{self, Mode};
use surus_pure::operation::Report;
use surus_pure::problem::Problem;

macro_rules! repeating {
    ($($name:ident $task:ty,)*) => {$(
        #[deprecated(note = "the daemon runs this task")]
        pub async fn $name(context: Rc<NodeContext>) {
            task::repeat::<$task>(context).await;
        }
    )*};
}

macro_rules! one_round {
    ($($name:ident $task:ty,)*) => {$(
        #[deprecated(note = "the daemon runs this task")]
        pub fn $name(context: &Rc<NodeContext>) {
            let context = context.clone();
            detach(async move { task::run_once(&mut <$task>::default(), &context).await });
        }
    )*};
}

repeating! {
    run_daily_snapshots daily_snapshot::DailySnapshot,
    watch_disk disk_probe::DiskProbe,
    watch_for_data restored_data::SuppliedData,
    watch_free_space disk_space::FreeSpace,
    watch_new_connections postmaster_probe::PostmasterProbe,
}

one_round! {
    archive_histories history_files::HistoryArchiver,
    limit_log_size log_size::LogSize,
    maintain_logical_slots logical::LogicalSlots,
    retry_retained retained_wal::RetainedWal,
}

#[deprecated(note = "the daemon runs this task")]
pub fn diagnose_upstream(context: &Rc<NodeContext>) {
    let (context, mut check) = (context.clone(), streaming_check::StreamingCheck::default());
    detach(async move { check::run_once(&mut check, &context).await });
}

/// Runs the HA loop, and the tasks that were part of its housekeeping in 0.4.0.
pub async fn run_cycles(context: Rc<NodeContext>, node: impl Into<Recipient<SituationChanged>>) {
    detach(task::repeat::<CertificateExpiry>(context.clone()));
    detach(task::repeat::<history_files::HistoryArchiver>(context.clone()));
    detach(task::repeat::<log_size::LogSize>(context.clone()));
    detach(task::repeat::<logical::LogicalSlots>(context.clone()));
    detach(task::repeat::<retained_wal::RetainedWal>(context.clone()));
    detach(task::repeat::<second_primaries::SecondPrimaries>(context.clone()));
    detach(task::repeat::<observer::StandbyObserver>(context.clone()));
    // The tasks must be waiting before the first housekeeping pass.
    tokio::task::yield_now().await;
    ha_loop::run_cycles(context, node).await;
}

#[deprecated(note = "the daemon runs this task")]
#[allow(deprecated)]
pub fn warn_of_expiry(context: &NodeContext) {
    let warnings = std::mem::take(&mut context.seen.borrow_mut().upkeep.certificates);
    let mut task = CertificateExpiry { warnings, ..CertificateExpiry::default() };
    task.check(context);
    context.seen.borrow_mut().upkeep.certificates = task.warnings;
}

/// Defines bootstrap operations that determine their mode themselves.
macro_rules! with_mode {
    ($($name:ident($($argument:ident: $type:ty),*),)*) => {$(
        pub async fn $name(
            context: &Rc<NodeContext>,
            $($argument: $type),*
        ) -> Result<Report, Problem> {
            bootstrap::$name(context, &Mode::of(context), $($argument),*).await
        }
    )*};
}

with_mode! {
    create_cluster(method: &str),
    post_bootstrap(),
    start_restored(epoch: u64, method: &str),
    verify_restored(method: &str),
}

/// Returns the SQLSTATE at the end of the text of a server error.
#[deprecated(note = "use `Problem::sqlstate`")]
pub fn sqlstate(text: &str) -> Option<&str> {
    text.strip_suffix(')')?.rsplit_once("(SQLSTATE ").map(|(_, code)| code)
}
