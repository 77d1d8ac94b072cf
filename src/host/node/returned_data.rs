//! Notices data that a person puts into the data directory while the node waits to copy the cluster. They may be the
//! only copy that can lead, and without a leader the wait has no end.
use std::rc::Rc;
use std::time::Duration;

use crate::host::node::NodeContext;
use crate::host::postgres::Server;
use crate::host::postgres::disk::bytes_in;
use crate::host::postgres::processes::blocking;
use crate::pure::cluster::facts::{DataDirectory, Phase};
use crate::pure::problem::Problem;

/// Pause between two looks. Data count once their size has not changed for so long: `cp` may write the control file
/// long before the last table, and no server may start on a part.
const STEP: Duration = Duration::from_secs(5);

/// Looks for such data for as long as the daemon runs.
pub async fn watch_for_data(context: Rc<NodeContext>) {
    let mut bytes = None;
    loop {
        tokio::time::sleep(STEP).await;
        bytes = look(&context, bytes).await;
    }
}

/// Notes whether data are there, of which the last look found `before` bytes; returns their size now.
async fn look(context: &NodeContext, before: Option<u64>) -> Option<u64> {
    let found = match context.server().ok().filter(|_| waits_for_copy(context)) {
        Some(server) => blocking(move || bytes_of_others(&server)).await.and_then(|found| found),
        None => Ok(None),
    };
    let bytes = found.inspect_err(|problem| context.warn_once(&problem.to_string())).ok().flatten();
    let server = &mut context.seen.borrow_mut().server;
    // Whoever has started a server on them has finished.
    server.data_is_back = bytes.is_some() && (bytes == before || server.postmaster_alive);
    if server.data_is_back {
        tracing::info!("the data directory holds a cluster that this node has not copied there");
        context.wake.cycle.notify_one();
    }
    bytes
}

fn waits_for_copy(context: &NodeContext) -> bool {
    let seen = context.seen.borrow();
    let has_none = matches!(seen.server.data, DataDirectory::Empty | DataDirectory::Incomplete);
    has_none && seen.phase() == Phase::Building
}

/// The size of a cluster that is not a copy of this node's; `None`: there is none. The mark is read last: a copy has
/// it before its first file. Blocks.
fn bytes_of_others(server: &Server) -> Result<Option<u64>, Problem> {
    let files = server.files();
    let is_cluster = files.is_there(&server.data_dir.join("global/pg_control"))?;
    Ok((is_cluster && server.unfinished()?.is_none()).then(|| bytes_in(files, &server.data_dir)))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::host::node::made_up::MadeUp;
    use crate::pure::flow::node::State;

    /// A node that waits for a copy, with a control file in its data directory.
    fn waiting() -> (MadeUp, Server) {
        let node = MadeUp::new("");
        let server = node.context.server().expect("it has one");
        fs::create_dir_all(server.data_dir.join("global")).expect("mkdir");
        fs::write(server.data_dir.join("global/pg_control"), "control").expect("written");
        node.context.seen.borrow_mut().node_state = Some(State::Building);
        node.context.seen.borrow_mut().server.data = DataDirectory::Empty;
        (node, server)
    }

    fn is_back(node: &MadeUp) -> bool {
        node.context.seen.borrow().server.data_is_back
    }

    /// PostgreSQL would recover, and accept writes, on a part of its tables. Promise P4.
    #[actix::test]
    async fn data_count_once_they_grow_no_more() {
        let (node, server) = waiting();
        let first = look(&node.context, None).await;
        assert!(!is_back(&node), "it was seen once");
        fs::write(server.data_dir.join("table"), "rows").expect("written");
        let second = look(&node.context, first).await;
        assert!(!is_back(&node), "it has grown");
        look(&node.context, second).await;
        assert!(is_back(&node));
        node.context.seen.borrow_mut().server.postmaster_alive = true;
        look(&node.context, first).await;
        assert!(is_back(&node), "a server that runs may write without end");
    }

    /// A copy that stands still for a while would be called off, and begun anew.
    #[actix::test]
    async fn the_own_copy_is_nobody_elses() {
        let (node, server) = waiting();
        server.mark_unfinished("basebackup").expect("marked");
        assert_eq!(look(&node.context, None).await, None);
        server.mark_finished().expect("unmarked");
        assert!(look(&node.context, None).await.is_some());
        node.context.seen.borrow_mut().node_state = Some(State::Following);
        assert_eq!(look(&node.context, None).await, None, "no other node has its files counted");
    }
}
