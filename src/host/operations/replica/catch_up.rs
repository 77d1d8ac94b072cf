//! Waits for a new replica to catch up, and determines whether a failure is the copy's fault.
use std::rc::Rc;
use std::time::Duration;

use crate::node::NodeContext;
use crate::node::health::monitor;
use crate::node::provision::progress;
use surus_pure::operation::{Report, StartFault};
use surus_pure::postgres::format::controldata::Control;
use surus_pure::problem::Problem;

/// Waits until the new replica streams, restores from an archive or has left recovery. A `nostream`
/// node is done once PostgreSQL responds. There is no timeout except the flow's delay.
///
/// # Errors
/// Returns an error if PostgreSQL exits.
pub async fn watch_replay(context: &Rc<NodeContext>) -> Result<Report, Problem> {
    let nostream = context.config().tags.nostream();
    loop {
        monitor::poll(context, 0).await;
        let (alive, streams) = {
            let seen = context.seen.borrow();
            let streams =
                seen.server.sql.as_ref().is_some_and(|sql| {
                    nostream || sql.replication_state.is_some() || !sql.in_recovery
                });
            (seen.server.postmaster_alive, streams)
        };
        if streams {
            progress::record_method_success(context);
            return Ok(Report::Done);
        }
        if !alive {
            return Err("PostgreSQL exited before it started streaming".into());
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Determines whether the copied data is the reason that PostgreSQL does not run. This relies on
/// the files that PostgreSQL leaves behind, because its messages may be localized or sent to the
/// logging collector.
///
/// # Errors
/// Returns an error if the data directory cannot be inspected, which implies nothing about the
/// data.
pub async fn examine_copy(context: &NodeContext) -> Result<Report, Problem> {
    let server = context.server()?;
    let found = server.inspect().await?;
    let view = context.view();
    let cluster = view.cluster.system_identifier();
    let ours = |control: &Control| cluster.is_none_or(|it| it == control.system_identifier);
    let Some(control) = found.control.filter(|control| found.major.is_some() && ours(control))
    else {
        return Ok(Report::Examined(StartFault::Copy));
    };
    if found.postmaster.is_some() {
        let doing = server.startup_activity().await.unwrap_or_default();
        let is_stuck = found.running_as_primary || doing.starts_with("waiting for ");
        let fault = if is_stuck { StartFault::Copy } else { StartFault::Elsewhere };
        return Ok(Report::Examined(fault));
    }
    // PostgreSQL writes this file after it has its port, memory and libraries, immediately before
    // it reads the data.
    let options = server.data_dir.join("postmaster.opts");
    let has_read = server.files().exists(&options)?;
    let label = found.backup_label.as_ref();
    let is_useless = has_read && server.diverges_from_newest_timeline(&control, label)?;
    server.files().remove(&options)?;
    let fault = match has_read {
        _ if is_useless => StartFault::Copy,
        true => StartFault::Unclear,
        false => StartFault::Elsewhere,
    };
    Ok(Report::Examined(fault))
}

#[cfg(test)]
mod tests;
