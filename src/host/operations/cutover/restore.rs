//! The steps of a restore around the `bootstrap` flow, which restores and recovers the backup.
use std::rc::Rc;

use surus_pure::cluster::cutover::{Restore, Restored, Step};
use surus_pure::cluster::facts::DataDirectory;
use surus_pure::config::quote_word;
use surus_pure::config::section::restore;
use surus_pure::doctor::preflight::Action;
use surus_pure::node::cutover_part::Assignment;
use surus_pure::operation::{REINITIALIZE, Report, WipePermission};
use surus_pure::problem::{Problem, problem};

use super::record;
use crate::node::provision::preflight::{self, PlannedCopy};
use crate::node::state::context::NodeContext;
use crate::operations::bootstrap::Mode;
use crate::operations::{bootstrap, data_directory, inspect, recovery_target};

pub(super) async fn check(context: &Rc<NodeContext>, job: &Restore) -> Result<Report, Problem> {
    let (config, server) = (context.node_config(), context.server()?);
    let method = restore::method(&config, &context.settings(), job)?;
    for command in [method.command.as_str()].into_iter().chain(config.restore_check.as_deref()) {
        if let Some(shown) = server.script(command)?.missing() {
            return Err(problem!(
                "`{shown}` does not exist or is not executable on {}",
                config.name
            ));
        }
    }
    if preflight::is_serving(context) {
        preflight::for_running(context, Action::Restart).await.result()?;
    }
    let source = context.flows.borrow().upstream_in_use().flatten();
    let copy = PlannedCopy::survey(context, &server, source.as_ref()).await?;
    match copy.lack_of_space(job.overwrite).await {
        Some(problem) if job.overwrite => Err(problem),
        Some(problem) => Err(problem!("{problem}; or let --overwrite delete this replica's data")),
        None => Ok(Report::Done),
    }
}

pub(super) async fn set_aside(
    context: &Rc<NodeContext>,
    part: &Assignment,
    job: &Restore,
) -> Result<Report, Problem> {
    let (server, suffix) = (context.server()?, part.job.previous_suffix(part.id));
    server.kill_orphaned_commands().await?;
    if server.data().is_partly_moved()? {
        server.move_aside(&suffix).await?;
    } else if server.data().bootstrap_marker()?.is_some() || server.data().aside(&suffix)?.is_some()
    {
        return Ok(Report::Done);
    } else if job.overwrite {
        let permission = WipePermission::Operator { what: REINITIALIZE.into() };
        data_directory::clear(context, permission).await?;
    } else if server.inspect().await?.data == DataDirectory::Incomplete {
        data_directory::clear(context, WipePermission::OwnLeftovers).await?;
    } else {
        data_directory::move_aside(context, &suffix).await?;
    }
    inspect::inspect_and_record(context).await.map(|_| Report::Done)
}

pub(crate) async fn start_isolated(
    context: &Rc<NodeContext>,
    mode: &Mode,
) -> Result<Report, Problem> {
    let started = match bootstrap::start_restored(context, mode, 0, "").await? {
        Report::Done => recovery_target::await_recovery(context).await?,
        other => other,
    };
    match started {
        Report::Done => Ok(Report::Done),
        Report::Rejected(why) => Err(why),
        _ => Err("the restored server has not finished its recovery".into()),
    }
}

pub(super) async fn announce(
    context: &Rc<NodeContext>,
    part: &Assignment,
) -> Result<Report, Problem> {
    let server = context.server()?;
    let end = recovery_target::recovery_end(&server).await?;
    let at = &server.connection;
    let (dir, user, database) =
        (quote_word(&at.host), quote_word(&at.user), quote_word(&at.database));
    let restored = Restored {
        timeline: end.timeline,
        reached: end.reached,
        last_commit: context.seen.borrow().last_restored_commit.clone(),
        psql: format!("psql -h {dir} -p {} -U {user} -d {database}", at.port),
    };
    record(context, part, Step::Restored(restored)).await
}

pub(super) async fn move_back(
    context: &Rc<NodeContext>,
    part: &Assignment,
) -> Result<Report, Problem> {
    let (server, suffix) = (context.server()?, part.job.previous_suffix(part.id));
    server.kill_orphaned_commands().await?;
    if server.data().is_partly_moved()? {
        server.move_aside(&suffix).await?;
    }
    let found = server.inspect().await?.data;
    let is_restored = server.data().aside(&suffix)?.is_some()
        || server.data().bootstrap_marker()?.is_some()
        || matches!(found, DataDirectory::Present { timeline, .. } if timeline == part.timeline);
    if is_restored && !server.data().is_moving_back()? {
        server.clear_data_directory().await?;
    }
    let mover = server.clone();
    server.held.changing(move || mover.data().move_back(&suffix)).await??;
    inspect::inspect_and_record(context).await.map(|_| Report::Done)
}
