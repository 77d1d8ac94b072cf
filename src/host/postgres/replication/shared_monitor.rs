//! Runs the daemon's polls in the sessions of the [`Owner`].
use std::sync::Arc;

use super::status::{Polls, preparation};
use crate::postgres::Connection;
use crate::postgres::client::error::Refusal;
use crate::postgres::client::owner::Owner;
use surus_pure::cluster::facts::sql::SqlFacts;

pub use crate::postgres::client::owner::session;

thread_local! {
    static POLLS: Arc<Polls> = Arc::default();
}

/// Runs the monitoring query.
pub(crate) async fn facts(to: &Connection) -> Result<SqlFacts, Refusal> {
    let (owner, polls) = (Owner::keep(to, preparation), POLLS.with(Arc::clone));
    let facts = Box::pin(polls.run(owner.urgent(), to)).await?;
    owner.maintain();
    Ok(facts)
}

/// Returns the number of commits that had waited for a standby for some seconds in the last
/// successful poll, or `None` if there was no such poll.
pub(crate) fn waiting_commits() -> Option<u32> {
    POLLS.with(|polls| polls.waiting_commits())
}
