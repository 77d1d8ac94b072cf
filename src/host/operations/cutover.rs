//! Runs the work of the `cutover` flow. The steps of a restore and of a major upgrade are in the
//! submodules.
pub(crate) mod directories;
mod dropped_table;
mod lost_rows;
mod reserve;
pub(crate) mod restore;
pub(super) mod saved_wal;
mod trial;
pub(crate) mod upgrade;

use std::rc::Rc;

use futures_util::future::LocalBoxFuture;
use surus_pure::cluster::cutover::{Change, Job, Step};
use surus_pure::cluster::facts::DataDirectory;
use surus_pure::cluster::state::command::Command;
use surus_pure::operation::Assignment;
use surus_pure::operation::{CutoverWork as Work, Report};
use surus_pure::problem::{Problem, problem};

use super::bootstrap::Mode;
use super::propose::propose;
use crate::node::state::context::NodeContext;
use crate::node::state::copy_id;
use crate::postgres::recovery::timelines;

/// Runs one step, like [`super::execute`].
pub(super) async fn execute(
    node: &Rc<NodeContext>,
    mode: &Mode,
    work: Work,
    part: &Assignment,
) -> Result<Report, Problem> {
    let step: LocalBoxFuture<'_, _> = match (work, &part.job) {
        (Work::Release, _) => Box::pin(release(node, part)),
        (Work::Park, _) => Box::pin(reserve::park(node, part.part)),
        (Work::WatchParked, _) => Box::pin(reserve::watch(node)),
        (Work::CheckRestore, Job::Restore(job)) => Box::pin(restore::check(node, job)),
        (Work::SetAside, Job::Restore(job)) => Box::pin(restore::set_aside(node, part, job)),
        (Work::Examine, Job::Restore(job)) => Box::pin(restore::examine(node, part, job)),
        (Work::Announce, Job::Restore(job)) => Box::pin(restore::announce(node, part, job)),
        (Work::StartIsolated, Job::Restore(_)) => Box::pin(restore::start_isolated(node, mode)),
        (Work::MoveBack, Job::Restore(_)) => Box::pin(restore::move_back(node, part)),
        (Work::Convert, Job::Upgrade(job)) => Box::pin(upgrade::convert(node, part, job)),
        (Work::Install, Job::Upgrade(_)) => Box::pin(upgrade::install(node, part)),
        (Work::MoveBack, Job::Upgrade(_)) => Box::pin(upgrade::revert(node, part)),
        (Work::Convert | Work::Install, Job::Restore(_))
        | (
            Work::CheckRestore
            | Work::SetAside
            | Work::Examine
            | Work::Announce
            | Work::StartIsolated,
            Job::Upgrade(_),
        ) => return Err(problem!("{work:?} is not a step of this operation")),
    };
    step.await
}

async fn record(
    context: &Rc<NodeContext>,
    part: &Assignment,
    step: Step,
) -> Result<Report, Problem> {
    propose(context, Command::Cutover(Change::new(part.version, step))).await
}

async fn release(context: &Rc<NodeContext>, part: &Assignment) -> Result<Report, Problem> {
    let server = context.server()?;
    if server.data().is_unaccepted_restore()? {
        // A leader may have archived a file under this name. The next leader offers the file again,
        // but does not let it block the archiver.
        let request = format!("pg_wal/archive_status/{}.ready", timelines::name(part.timeline));
        server.files().remove_durably(&server.data_dir.join(request))?;
        // The data must start as a standby, and archive nothing before its promotion.
        server.files().write(&server.data_dir.join("standby.signal"), "")?;
        server.seal().await?;
    }
    server.forget_member_files();
    super::inspect::inspect_and_record(context).await?;
    match context.observed_data() {
        DataDirectory::Present { system_identifier: id, .. } if id == part.system_identifier => {}
        found => return Err(problem!("{} contains {found}", server.data_dir.display())),
    }
    let copy = copy_id::ensure(context, &context.server()?).await?;
    record(context, part, Step::Released { copy }).await
}
