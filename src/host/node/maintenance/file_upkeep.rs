//! Runs the periodic work on files that is not urgent. It truncates PostgreSQL's log file, so that
//! it does not fill the disk of the Raft log. It also saves the first failures of lasting faults,
//! checks the saved WAL, and searches for unlogged tables.
use std::rc::Rc;

use super::first_failures::Keeper;
use super::saved_wal;
use super::unlogged_rows::UnloggedSearch;
use crate::node::NodeContext;
use crate::node::task::{Schedule, Scope, Task};
use crate::os::procfs::blocking;
use surus_pure::problem::Problem;

#[derive(Default)]
pub(crate) struct FileUpkeep {
    first_failures: Keeper,
    unlogged: UnloggedSearch,
}

impl Task for FileUpkeep {
    const SCOPE: Scope = Scope::Always;
    const RUNS_AT_START: bool = true;

    fn schedule(&self, context: &NodeContext) -> Schedule {
        Schedule::every_loop_wait(context)
    }

    async fn run(&mut self, context: &Rc<NodeContext>) -> Result<(), Problem> {
        let server = context.server()?;
        let truncated = blocking(move || server.truncate_log()).await?;
        let saved = self.first_failures.run(context).await;
        let checked = saved_wal::refresh(context).await;
        saved.and(truncated).and(checked).and(self.unlogged.run(context).await)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::testing::FakeNode;

    #[actix::test]
    async fn large_log_is_truncated() {
        let node = FakeNode::new("");
        let log = node.context.server().expect("the node has a server").log().log_path();
        std::fs::File::create(&log).and_then(|file| file.set_len(1 << 30)).expect("a sparse file");
        assert_eq!(FileUpkeep::default().run(&node.context).await, Ok(()));
        assert_eq!(std::fs::metadata(log).expect("the log file exists").len(), 0);
    }
}
