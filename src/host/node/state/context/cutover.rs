//! This node's part in a restore or major upgrade, as the rest of the daemon sees it.
use surus_pure::cluster::cutover::{Job, Restore};
use surus_pure::node::cutover_part::Cue;
use surus_pure::node::cutover_role::{is_isolated, is_parked};
use surus_pure::node::situation::Situation;

use super::NodeContext;
use crate::postgres::{Connection, Server};

impl NodeContext {
    /// Returns the input of the `cutover` flow, which is at least as recent as `situation`.
    pub(crate) fn cue(&self, situation: &Situation) -> Cue {
        let view = self.view();
        let reports = self.reports(&view);
        Cue::of((self.id, situation), (&view.cluster, &self.dynamic()), |id| reports.get(id))
    }

    /// Returns true if the server is on a timeline that began after the last switch.
    pub(crate) fn has_current_data(&self) -> bool {
        let (view, seen) = (self.view(), self.seen.borrow());
        seen.server.sql.as_ref().is_some_and(|sql| sql.timeline >= view.cluster.binds_from)
    }

    /// Returns true if a server on the data directory would not be a server of the cluster.
    pub(crate) fn is_isolated(&self) -> bool {
        let flows = self.flows.borrow();
        flows.cutover().is_some_and(|(state, flow)| is_isolated(state, flow) || is_parked(state))
    }

    /// Returns the restore that has this node's data directory, and its reserved timeline.
    pub(crate) fn restore(&self) -> Option<(Restore, u32)> {
        let flows = self.flows.borrow();
        let (state, flow) = flows.cutover()?;
        let assignment = flow.assignment().filter(|_| is_isolated(state, flow))?;
        let Job::Restore(restore) = &assignment.job else { return None };
        Some((restore.clone(), assignment.timeline))
    }

    /// Returns `server` with the connection of a restore, if one has the data directory.
    pub(super) fn as_restored(&self, server: Server) -> Server {
        if self.restore().is_none() {
            return server;
        }
        let Connection { port, user, database, .. } = server.connection;
        let host = server.data_dir.display().to_string();
        Server {
            connection: Connection { host, port, user, database, ..Default::default() },
            ..server
        }
    }
}
