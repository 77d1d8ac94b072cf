//! Checks that a running server has the configuration files that Surus has written.
use std::rc::Rc;
use std::time::Duration;

use crate::node::NodeContext;
use crate::node::task::{Schedule, Scope, Task};
use crate::os::procfs::blocking;
use surus_pure::doctor::Finding;
use surus_pure::doctor::failures::edited_file;
use surus_pure::doctor::next_start::unchecked;
use surus_pure::problem::Problem;

const INTERVAL: Duration = Duration::from_secs(10);

/// Logs a change even if nobody runs `doctor`.
#[derive(Default)]
pub(crate) struct EditedFiles;

impl Task for EditedFiles {
    const SCOPE: Scope = Scope::Always;

    fn schedule(&self, _: &NodeContext) -> Schedule {
        Schedule::Every(INTERVAL)
    }

    async fn run(&mut self, context: &Rc<NodeContext>) -> Result<(), Problem> {
        let is_running = context.seen.borrow().server.postmaster_alive;
        findings(context, is_running).await;
        Ok(())
    }
}

/// Returns the findings, and logs the new ones. `was_running` is true for a server that runs or has
/// just exited. The future waits for the disk without a timeout.
pub(crate) fn findings(
    context: &NodeContext,
    was_running: bool,
) -> impl Future<Output = Vec<Finding>> + use<> {
    // A cutover changes the files in other ways.
    let applies = was_running && context.flows.borrow().cutover().is_none();
    let server = context.server().ok().filter(|_| applies);
    async move {
        let Some(server) = server else { return Vec::new() };
        match blocking(move || server.held.written.check(server.files())).await {
            Ok(Ok(paths)) => paths.iter().map(|path| edited_file(path)).collect(),
            Ok(Err(problem)) | Err(problem) => vec![unchecked("the configuration files", problem)],
        }
    }
}
