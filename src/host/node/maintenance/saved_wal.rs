//! Deletes the saved WAL that has expired, and reports the rest.
use std::time::Duration;

use crate::node::NodeContext;
use crate::os::clock;
use surus_pure::problem::{Problem, ResultExt};

/// A data disk that hangs must not hold up the other work of the task.
const TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) async fn refresh(context: &NodeContext) -> Result<(), Problem> {
    if context.seen.borrow().server.disk_hangs {
        return Ok(());
    }
    let server = context.server()?;
    let saves = tokio::time::timeout(TIMEOUT, server.expire_saved_wal(clock::epoch_s())).await;
    let saves = saves.unwrap_or_else(|_| Err("the disk does not respond".into()));
    let saves = saves.context("could not check the saved WAL")?;
    let reported = (!saves.is_empty()).then(|| saves.into());
    let before = std::mem::replace(&mut context.rest.handle.files().saved_wal, reported.clone());
    if before != reported {
        context.wake.poll.notify_one();
    }
    Ok(())
}
