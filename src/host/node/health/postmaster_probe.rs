//! Notices a postmaster that hangs: it answers no new client. Old sessions may go on, Surus's own among them.
use std::rc::Rc;
use std::time::Duration;

use crate::node::NodeContext;
use crate::node::health::hang_detector::{Part, watch};
use crate::postgres::Server;
use crate::postgres::client::probe::until_answered;

/// Connects once in a ttl while PostgreSQL runs.
pub async fn watch_answers(context: Rc<NodeContext>) {
    loop {
        tokio::time::sleep(Duration::from_millis(context.dynamic().ttl_ms)).await;
        if let Ok(server) = context.server() {
            try_postmaster(&context, &server).await;
        }
    }
}

/// Waits for an answer of the postmaster that runs now, or for its end. Where its queue is full, the kernel repeats
/// an attempt ever more seldom, also when another postmaster has taken its place.
async fn try_postmaster(context: &NodeContext, server: &Server) {
    let Some(postmaster) = server.held.alive() else { return };
    let answer = async {
        tokio::select! {
            () = until_answered(&server.connection) => {}
            () = postmaster.ended() => {}
        }
    };
    watch(context, Part::Postmaster, answer).await;
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::node::testing::MadeUp;
    use crate::postgres::process::pidfd::Hold;
    use crate::postgres::testing::{Process, listening};

    /// For up to a minute the next one would count as hung as well.
    #[actix::test]
    async fn an_attempt_ends_with_the_postmaster_that_it_was_for() {
        let node = MadeUp::new("");
        let (_never_accepts, connection) = listening().await;
        let server = Server { connection, ..node.context.server().expect("it has one") };
        let postmaster = Process::start(&server, "postgres", "");
        let hold = Hold::open(postmaster.pid()).expect("it can be held").expect("it runs");
        server.held.set(Arc::new(hold));
        let mut trying = std::pin::pin!(try_postmaster(&node.context, &server));
        let early = tokio::time::timeout(Duration::from_millis(100), trying.as_mut()).await;
        assert!(early.is_err(), "it has not answered");
        drop(postmaster);
        tokio::time::timeout(Duration::from_secs(30), trying).await.expect("it has ended");
    }
}
