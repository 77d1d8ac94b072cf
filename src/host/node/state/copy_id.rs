//! Stores the copy ID in the data directory and publishes it in one step.
//!
//! The replicated state relies on the published ID. It must therefore never remain that of earlier
//! data, and it must be on disk first.
use crate::node::state::context::NodeContext;
use crate::postgres::Server;
use surus_pure::cluster::state::CopyId;
use surus_pure::problem::Problem;

/// Gives the data a new copy ID, because it has been replaced.
///
/// # Errors
/// Returns an error if the ID cannot be stored.
pub(crate) async fn assign(context: &NodeContext, server: &Server) -> Result<(), Problem> {
    let id = server.assign_copy_id().await?;
    context.seen.borrow_mut().local_copy.id = id;
    Ok(())
}

/// Returns the data's copy ID, which is new unless this node has assigned the stored one.
///
/// # Errors
/// Returns an error if the ID cannot be read or stored.
pub(crate) async fn ensure(context: &NodeContext, server: &Server) -> Result<CopyId, Problem> {
    let id = server.ensure_copy_id().await?;
    context.seen.borrow_mut().local_copy.id = id;
    Ok(id)
}
