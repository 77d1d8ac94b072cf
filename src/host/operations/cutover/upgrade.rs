//! The steps of a major upgrade on the leader, and the reuse of a replica's old data.
use std::rc::Rc;
use std::time::Duration;

use surus_pure::cluster::cutover::{Step, Upgrade};
use surus_pure::config::FAST_STOP_MS_MAX;
use surus_pure::node::cutover_files::Goal;
use surus_pure::operation::Assignment;
use surus_pure::operation::{Report, StopMode};
use surus_pure::postgres::delta::control_file::unsigned_identifier;
use surus_pure::problem::Problem;

use super::directories::arrange;
use super::record;
use crate::config::bin_dir::{bin_dir_of, data_version};
use crate::node::source;
use crate::node::state::context::NodeContext;
use crate::node::state::copy_id;
use crate::operations::inspect;
use crate::postgres::Server;
use crate::postgres::upgrade::replica::SourceVersion;
use crate::postgres::upgrade::{NewCluster, new_suffix};

pub(super) async fn convert(
    context: &Rc<NodeContext>,
    part: &Assignment,
    job: &Upgrade,
) -> Result<Report, Problem> {
    let (own, server) = (context.postgresql()?, context.server()?);
    let new =
        NewCluster::of(server, (job.to, bin_dir_of(&own, job.to).await?), new_suffix(part.id))
            .await?;
    new.convert(job.jobs).await.map(|()| Report::Done)
}

pub(super) async fn install(
    context: &Rc<NodeContext>,
    part: &Assignment,
) -> Result<Report, Problem> {
    arrange(context, (&part.job, part.id), Goal::Install).await?;
    // The inspection selects the binaries of the new version.
    inspect::inspect_and_record(context).await?;
    let copy = copy_id::ensure(context, &context.server()?).await?;
    record(context, part, Step::Installed { copy }).await
}

pub(super) async fn revert(
    context: &Rc<NodeContext>,
    part: &Assignment,
) -> Result<Report, Problem> {
    let server = context.server()?;
    server.kill_orphaned_commands().await?;
    if server.runs_for_pg_upgrade().await? {
        // After an immediate shutdown, recovery would reset the unlogged tables.
        server.stop(StopMode::Fast, Some(Duration::from_millis(FAST_STOP_MS_MAX))).await?;
    }
    arrange(context, (&part.job, part.id), Goal::Revert).await?;
    server.enable_control_file().await?;
    inspect::inspect_and_record(context).await.map(|_| Report::Done)
}

/// Returns `server` with the binaries of its data, if the binaries of a copy's source have been
/// selected instead and the former are still installed.
pub(crate) async fn of_other_version(
    context: &NodeContext,
    server: &Server,
) -> Result<Option<Server>, Problem> {
    let is_complete = server.files().exists(&server.data_dir.join("global/pg_control"))?;
    let Some(major) = data_version(&server.data_dir).map(|it| it.major()).filter(|_| is_complete)
    else {
        return Ok(None);
    };
    if server.version_mismatch(major).await.is_none() {
        return Ok(None);
    }
    let own = context.postgresql()?;
    let bin_dir = bin_dir_of(&own, major).await;
    Ok(bin_dir.ok().map(|bin_dir| Server { bin_dir, ..server.clone() }))
}

/// Gives the data of another major version to a delta copy from the leader.
pub(crate) async fn reuse_data_directory(
    context: &NodeContext,
    old: &Server,
) -> Result<(), Problem> {
    let leader = context.flows.borrow().upstream_in_use().flatten().ok_or("there is no leader")?;
    let query = "SELECT system_identifier, catalog_version_no FROM pg_catalog.pg_control_system()";
    let rows = source::rewind_session(&context.postgresql()?, &leader).await?.rows(query).await?;
    let column =
        |at: usize| rows.first().and_then(|row| row.get(at)).unwrap_or_default().to_owned();
    let major = context.server()?.major().await?;
    let system_identifier = unsigned_identifier(&column(0));
    let source = SourceVersion { system_identifier, major, catalog_version: column(1) };
    let view = context.view();
    let record = view.cluster.cutover().filter(|record| record.switches == 1);
    old.reuse_across_versions(source, record.and_then(|record| record.upgrade())).await
}
