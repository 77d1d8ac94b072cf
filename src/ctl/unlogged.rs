//! Asks the primary for the unlogged tables that a switchover or a handover would empty.
use std::time::Duration;

use super::client::{Client, decode, parse};
use super::select::Member;
use surus_pure::api::bodies::unlogged::UnloggedTables;
use surus_pure::problem::Problem;

/// Exceeds the member's timeout, whose error is more precise.
const TIMEOUT: Duration = Duration::from_secs(4);

/// Returns the warning for the plan of a `change`. A standby leader has no such rows.
pub(super) fn warning(client: &Client, leader: &Member, change: &str) -> Option<String> {
    if leader.row.is_standby_leader() {
        return None;
    }
    match list(client, leader) {
        Ok(found) => found.warning(change),
        Err(problem) => Some(format!(
            "the {change} empties every unlogged table, and {} could not list them: {problem}",
            leader.name
        )),
    }
}

fn list(client: &Client, leader: &Member) -> Result<UnloggedTables, Problem> {
    decode(parse(client.call("GET", &leader.base, "/why/unlogged", None, TIMEOUT)?)?)
}
