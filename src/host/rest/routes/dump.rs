//! Handles `GET /dump?history`: the dump with the journal and the logs, in its publishable form.
//!
//! The files are read on other threads, so neither a large journal nor a hung disk delays the node.
use tokio::sync::Semaphore;

use super::read::collect_dump;
use crate::os::procfs::blocking;
use crate::recent_logs;
use crate::rest::current;
use crate::rest::handle::Handle;
use crate::rest::reply::Reply;
use surus_pure::dump::{publish, recent};
use surus_pure::problem::ResultExt;

/// The query parameter that selects this form of the dump.
pub(in crate::rest) const WITH_HISTORY: &str = "history";

/// Limits the work that clients can cause to one thread.
static ONE_AT_A_TIME: Semaphore = Semaphore::const_new(1);

pub(in crate::rest) async fn with_history(handle: &Handle) -> Reply {
    let turn = ONE_AT_A_TIME.acquire().await;
    let mut value = collect_dump(handle).await;
    let (config, journal) = (current(handle), handle.journal.clone());
    let first_failures = handle.first_failures().clone();
    let complete = move || {
        let _turn = turn;
        let mut gaps = Vec::new();
        match recent_logs::in_time(move || journal.records().context("could not read its records"))
        {
            Ok(records) => recent::add_journal(&mut value, records),
            Err(problem) => gaps.push(format!("the journal is not included: {problem}")),
        }
        recent_logs::add(&mut value, &config, gaps);
        recent_logs::add_first_failures(&mut value, &config, Some(&first_failures));
        publish::hide_private(&mut value);
        Reply::json(200, &value)
    };
    blocking(complete).await.unwrap_or_else(|problem| Reply::error(500, problem))
}
