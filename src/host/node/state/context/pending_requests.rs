//! Orders of operators that a node has not carried out yet.
use std::cell::RefCell;

use tokio::sync::oneshot;

use crate::node::api::scheduled_restart::ScheduledRestart;
use surus_pure::node::situation::OperatorRequests;
use surus_pure::operation::ReinitOptions;
use surus_pure::problem::Problem;

/// Channel for the outcome of a restart.
pub type RestartReply = oneshot::Sender<Result<(), Problem>>;

/// Orders of operators that are not carried out yet.
#[derive(Default)]
pub struct Asked {
    /// Orders that the flow `node` has not taken up yet.
    pub requests: RefCell<OperatorRequests>,
    /// Channel for the outcome of the restart that was ordered; `None`: no client waits for one.
    pub restart_reply: RefCell<Option<RestartReply>>,
    /// A restart at a later time.
    pub scheduled_restart: RefCell<ScheduledRestart>,
    /// Held while the file is read again and put into force.
    pub reloading: tokio::sync::Mutex<()>,
}

impl Asked {
    /// Orders a restart of PostgreSQL.
    ///
    /// # Errors
    /// Another client waits for one: the channel, and Patroni's words for it.
    pub fn order_restart(&self, reply: RestartReply) -> Result<(), (RestartReply, Problem)> {
        let mut kept = self.restart_reply.borrow_mut();
        if kept.as_ref().is_some_and(|first| !first.is_closed()) {
            return Err((reply, "restart already in progress".into()));
        }
        *kept = Some(reply);
        self.requests.borrow_mut().restart = true;
        Ok(())
    }

    /// Orders that the data is replaced by a new copy. With `force` the order replaces one that waits.
    ///
    /// # Errors
    /// Another one waits: Patroni's words for it.
    pub fn order_copy(&self, force: bool, build: ReinitOptions) -> Result<(), Problem> {
        let mut requests = self.requests.borrow_mut();
        if requests.reinitialize && !force {
            return Err("reinitialize already in progress".into());
        }
        (requests.reinitialize, requests.build) = (true, build);
        Ok(())
    }
}
