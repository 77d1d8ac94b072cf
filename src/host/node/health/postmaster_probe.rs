//! Detects a hung postmaster that no longer responds to new connections. Existing sessions,
//! including Surus's, may continue to work.
use std::rc::Rc;
use std::time::Duration;

use crate::node::NodeContext;
use crate::node::health::hang_detector::{Part, watch};
use crate::node::task::{Schedule, Task};
use crate::postgres::Server;
use crate::postgres::client::probe::wait_for_response;
use surus_pure::problem::Problem;

/// Opens a new connection once per ttl while PostgreSQL is running.
#[derive(Default)]
pub(crate) struct PostmasterProbe;

impl Task for PostmasterProbe {
    fn schedule(&self, context: &NodeContext) -> Schedule {
        Schedule::Every(Duration::from_millis(context.dynamic().ttl_ms))
    }

    async fn run(&mut self, context: &Rc<NodeContext>) -> Result<(), Problem> {
        probe_postmaster(context, &context.server()?).await;
        Ok(())
    }
}

/// Waits until the current postmaster responds or exits. If its listen queue is full, the kernel
/// retries the connection with increasing backoff, even after another postmaster has replaced it.
async fn probe_postmaster(context: &NodeContext, server: &Server) {
    let Some(postmaster) = server.held.alive() else { return };
    let answer = async {
        tokio::select! {
            () = wait_for_response(&server.connection) => {}
            () = postmaster.exited() => {}
        }
    };
    watch(context, Part::Postmaster, answer).await;
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::node::testing::FakeNode;
    use crate::postgres::process::pidfd::ProcessHandle;
    use crate::postgres::testing::{Process, listening};

    /// Otherwise the next postmaster would also be considered hung for up to a minute.
    #[actix::test]
    async fn connection_probe_ends_when_its_postmaster_exits() {
        let node = FakeNode::new("");
        let (_never_accepts, connection) = listening().await;
        let server = Server { connection, ..node.context.server().expect("the node has a server") };
        let postmaster = Process::start(&server, "postgres", "");
        let hold = ProcessHandle::open(postmaster.pid())
            .expect("a process handle can be opened")
            .expect("the process is running");
        server.held.set(Arc::new(hold));
        let mut trying = std::pin::pin!(probe_postmaster(&node.context, &server));
        let early = tokio::time::timeout(Duration::from_millis(100), trying.as_mut()).await;
        assert!(early.is_err(), "the postmaster has not responded");
        drop(postmaster);
        tokio::time::timeout(Duration::from_secs(30), trying).await.expect("the probe finishes");
    }
}
