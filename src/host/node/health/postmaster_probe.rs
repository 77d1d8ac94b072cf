//! Detects a hung postmaster that no longer responds to new connections. Existing sessions,
//! including Surus's, may continue to work.
use std::rc::Rc;
use std::time::Duration;

use crate::node::NodeContext;
use crate::node::health::activity::{Activity, was_blocked};
use crate::node::health::detector::{Detector, STEP};
use crate::node::task::{Schedule, Scope, Task};
use crate::postgres::Server;
use crate::postgres::client::probe::wait_for_response;
use surus_pure::cluster::failover::health::Symptom;
use surus_pure::problem::Problem;

/// The interval between connections, unless the ttl is shorter.
const INTERVAL: Duration = Duration::from_secs(5);

/// Opens a new connection regularly while PostgreSQL is running.
#[derive(Default)]
pub(crate) struct PostmasterProbe {
    detector: Detector,
}

impl Task for PostmasterProbe {
    const SCOPE: Scope = Scope::Always;

    fn schedule(&self, context: &NodeContext) -> Schedule {
        Schedule::Every(INTERVAL.min(Duration::from_millis(context.dynamic().ttl_ms)))
    }

    async fn run(&mut self, context: &Rc<NodeContext>) -> Result<(), Problem> {
        let (server, symptom) = (context.server()?, (Symptom::PostmasterHangs, || true));
        self.detector.wait(context, symptom, probe_postmaster(&server)).await;
        self.detector.clear(context);
        Ok(())
    }
}

/// Waits until the current postmaster responds, does other work, or exits. The connection waits in
/// the same listen queue as the clients. If that queue is full, the kernel retries with increasing
/// backoff, even after the queue has emptied or another postmaster has started.
async fn probe_postmaster(server: &Server) {
    let Some(postmaster) = server.held.alive() else { return };
    tokio::select! {
        () = wait_for_response(&server.connection) => {}
        () = until_active(postmaster.pid) => {}
        () = postmaster.exited() => {}
    }
}

async fn until_active(pid: i32) {
    // Most connections have their response by then, and need no sample.
    tokio::time::sleep(STEP).await;
    let before = Activity::of(pid);
    while was_blocked(before, Activity::of(pid)) {
        tokio::time::sleep(STEP).await;
    }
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
        let mut trying = std::pin::pin!(probe_postmaster(&server));
        let early = tokio::time::timeout(Duration::from_millis(100), trying.as_mut()).await;
        assert!(early.is_err(), "the postmaster has not responded");
        drop(postmaster);
        tokio::time::timeout(Duration::from_secs(30), trying).await.expect("the probe finishes");
    }

    /// In a connection storm, the probe's connection may never reach the front of the queue.
    #[actix::test]
    async fn busy_postmaster_is_not_hung() {
        let node = FakeNode::new("");
        let (_never_accepts, connection) = listening().await;
        let server = Server { connection, ..node.context.server().expect("the node has a server") };
        let mut forks = tokio::process::Command::new("sh");
        let forks = forks.args(["-c", "while sleep 0.05; do :; done"]).kill_on_drop(true).spawn();
        let forks = forks.expect("sh starts");
        let hold = ProcessHandle::open(forks.id().expect("sh is running") as i32);
        server.held.set(Arc::new(hold.expect("a process handle").expect("sh is running")));
        let probed = tokio::time::timeout(Duration::from_secs(30), probe_postmaster(&server));
        assert!(probed.await.is_ok() && server.held.alive().is_some());
    }
}
