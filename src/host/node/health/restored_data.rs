//! Detects data that an operator puts into the data directory while the node awaits a replica
//! build. It may be the only copy that can lead, and without a leader the wait never ends.
use std::rc::Rc;
use std::time::Duration;

use crate::node::NodeContext;
use crate::node::task::{Schedule, Scope, Task};
use crate::os::procfs::blocking;
use crate::postgres::Server;
use crate::postgres::datadir::size::exact_bytes_in;
use surus_pure::cluster::facts::{DataDirectory, Phase};
use surus_pure::problem::{Problem, problem};

/// Interval between checks. The data is accepted once its size is stable for this long, because
/// `cp` may write the control file long before the last table, and a server needs complete data.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(crate) struct SuppliedData {
    /// The size of the data at the last check, if there was any.
    bytes: Option<u64>,
}

impl Task for SuppliedData {
    const SCOPE: Scope = Scope::Always;

    fn schedule(&self, _: &NodeContext) -> Schedule {
        match self.bytes {
            // The size must be stable for the whole interval.
            Some(_) => Schedule::After(CHECK_INTERVAL),
            None => Schedule::Every(CHECK_INTERVAL),
        }
    }

    async fn run(&mut self, context: &Rc<NodeContext>) -> Result<(), Problem> {
        self.bytes = check_returned_data(context, self.bytes).await;
        Ok(())
    }
}

/// Records whether the data is present and complete, and returns its current size. `before` is the
/// size at the previous check.
async fn check_returned_data(context: &NodeContext, before: Option<u64>) -> Option<u64> {
    let runs = context.seen.borrow().server.postmaster_alive;
    let measure = async {
        let Some(server) = context.server().ok().filter(|_| waits_for_copy(context)) else {
            return Ok(None);
        };
        server.accept_manual_backup().await?;
        blocking(move || supplied_data_size(&server, runs)).await?
    };
    let found = measure.await;
    let bytes = found.inspect_err(|problem| context.warn_once(&problem.to_string())).ok().flatten();
    let server = &mut context.seen.borrow_mut().server;
    // A server is started on the data once it is complete.
    server.data_is_back = bytes.is_some() && (bytes == before || runs);
    if server.data_is_back {
        tracing::info!("the data directory contains a cluster that this node did not copy there");
        context.wake.cycle.notify_one();
    }
    bytes
}

fn waits_for_copy(context: &NodeContext) -> bool {
    let seen = context.seen.borrow();
    let has_none = matches!(seen.server.data, DataDirectory::Empty | DataDirectory::Incomplete);
    has_none && seen.phase() == Phase::Building
}

/// Returns the size of a cluster that this node did not copy itself, or `None` if there is none.
/// The marker file is read last, because a build writes it before its first data file. If a server
/// `runs`, the size is irrelevant and 0 is returned. This call blocks.
fn supplied_data_size(server: &Server, runs: bool) -> Result<Option<u64>, Problem> {
    let files = server.files();
    let is_cluster = files.exists(&server.data_dir.join("global/pg_control"))?;
    let bytes = || if runs { Ok(0) } else { exact_bytes_in(files, &server.data_dir) };
    let is_supplied = is_cluster && server.data().unfinished()?.is_none();
    is_supplied.then(bytes).transpose().map_err(|problem| {
        problem!(
            "the data that was placed in the data directory cannot be used yet: {problem}; \
             complete the data and make PostgreSQL's OS user the owner of all files"
        )
    })
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::node::testing::FakeNode;
    use surus_pure::flow::node::State;

    /// Returns a node that is waiting for a build and has a control file in its data directory.
    fn waiting() -> (FakeNode, Server) {
        let node = FakeNode::new("");
        let server = node.context.server().expect("the node has a server");
        fs::create_dir_all(server.data_dir.join("global")).expect("mkdir");
        fs::write(server.data_dir.join("global/pg_control"), "control").expect("written");
        node.context.seen.borrow_mut().node_state = Some(State::Building);
        node.context.seen.borrow_mut().server.data = DataDirectory::Empty;
        (node, server)
    }

    fn is_back(node: &FakeNode) -> bool {
        node.context.seen.borrow().server.data_is_back
    }

    /// Otherwise PostgreSQL would recover and accept writes with only some of its tables (P4).
    #[actix::test]
    async fn data_is_accepted_once_size_is_stable() {
        let (node, server) = waiting();
        let first = check_returned_data(&node.context, None).await;
        assert!(!is_back(&node), "the size has been measured only once");
        fs::write(server.data_dir.join("table"), "rows").expect("written");
        let second = check_returned_data(&node.context, first).await;
        assert!(!is_back(&node), "the data has grown");
        check_returned_data(&node.context, second).await;
        assert!(is_back(&node));
        node.context.seen.borrow_mut().server.postmaster_alive = true;
        check_returned_data(&node.context, first).await;
        assert!(is_back(&node), "a running server may write indefinitely");
    }

    /// Unreadable files must not count as 0 bytes, which would look like a finished copy (P4).
    #[actix::test]
    async fn partly_unreadable_data_is_not_accepted() {
        let (node, server) = waiting();
        let wal = node.dir.path().join("wal");
        fs::remove_dir_all(server.data_dir.join("pg_wal")).expect("pg_wal exists");
        std::os::unix::fs::symlink(&wal, server.data_dir.join("pg_wal")).expect("symlink");
        let check_twice = async || {
            check_returned_data(&node.context, check_returned_data(&node.context, None).await).await
        };
        check_twice().await;
        assert!(!is_back(&node));
        assert!(node.context.seen.borrow().warned.contains("pg_wal: No such file"));
        fs::create_dir(&wal).expect("mkdir");
        check_twice().await;
        assert!(is_back(&node));
    }

    /// Otherwise a build that stalls briefly would be cancelled and restarted.
    #[actix::test]
    async fn own_build_is_not_mistaken_for_operator_data() {
        let (node, server) = waiting();
        server.data().mark_unfinished("basebackup").expect("marked");
        assert_eq!(check_returned_data(&node.context, None).await, None);
        server.data().mark_finished().expect("unmarked");
        assert!(check_returned_data(&node.context, None).await.is_some());
        node.context.seen.borrow_mut().node_state = Some(State::Following);
        assert_eq!(
            check_returned_data(&node.context, None).await,
            None,
            "only a node that waits for a build measures its files"
        );
    }
}
