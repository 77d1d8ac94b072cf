//! Operator requests that the node has not carried out yet.
use std::cell::{Cell, RefCell};

use tokio::sync::oneshot;

use crate::node::state::scheduled_restart::ScheduledRestart;
use surus_pure::config::reload_diff::credentials::Rotations;
use surus_pure::node::situation::Requests;
use surus_pure::operation::ReinitOptions;
use surus_pure::problem::Problem;

/// Channel for the outcome of a restart.
pub type RestartReply = oneshot::Sender<Result<(), Problem>>;

#[derive(Default)]
pub struct PendingRequests {
    /// Requests that the `node` flow has not picked up yet.
    pub requests: RefCell<Requests>,
    /// Channel for the outcome of the requested restart; `None` if no client is waiting.
    pub restart_reply: RefCell<Option<RestartReply>>,
    pub scheduled_restart: RefCell<ScheduledRestart>,
    /// Lock held while the configuration file is reloaded and applied.
    pub reloading: tokio::sync::Mutex<()>,
    /// The changes of credentials that a reload could not settle.
    pub credentials: RefCell<Rotations>,
    /// True while these changes are tested in the background.
    pub watches_credentials: Cell<bool>,
}

impl PendingRequests {
    /// Requests a restart of PostgreSQL.
    ///
    /// # Errors
    /// Returns the channel and Patroni's error message if another client is already waiting for a
    /// restart.
    pub fn request_restart(&self, reply: RestartReply) -> Result<(), (RestartReply, Problem)> {
        let mut pending_reply = self.restart_reply.borrow_mut();
        if pending_reply.as_ref().is_some_and(|first| !first.is_closed()) {
            return Err((reply, "restart already in progress".into()));
        }
        *pending_reply = Some(reply);
        self.requests.borrow_mut().restart = true;
        Ok(())
    }

    /// Requests that the replica be reinitialized. With `force`, replaces a pending request.
    ///
    /// # Errors
    /// Returns Patroni's error message if another request is pending.
    pub fn request_reinitialize(&self, force: bool, build: ReinitOptions) -> Result<(), Problem> {
        let mut requests = self.requests.borrow_mut();
        if requests.reinitialize && !force {
            return Err("reinitialize already in progress".into());
        }
        (requests.reinitialize, requests.build) = (true, build);
        Ok(())
    }
}
