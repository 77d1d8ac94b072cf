//! Applies proposals to the real replicated state of a cluster with the members 1 to 3.
use surus_pure::cluster::RaftId;
use surus_pure::cluster::state::command::{Command, Outcome};
use surus_pure::cluster::state::{ClusterState, Decision, Member, Purpose};
use surus_pure::operation::{Operation, Report};
use surus_pure::problem::Problem;

use super::{Daemon, Random};

pub struct Log {
    pub cluster: ClusterState,
    /// The commands that the state has accepted, in order.
    pub accepted: Vec<Command>,
    delayed: Vec<(RaftId, Command)>,
}

impl Log {
    pub fn with_three_members() -> Log {
        let member = |id| (id, Member { name: format!("n{id}"), ..Member::default() });
        let cluster = ClusterState { members: [1, 2, 3].map(member).into(), ..Default::default() };
        Log { cluster, accepted: Vec::new(), delayed: Vec::new() }
    }

    pub fn commit(&mut self, origin: RaftId, command: Command) -> Result<Report, Problem> {
        let outcome = self.cluster.apply_of(origin, self.cluster.applied + 1, command.clone());
        if let Outcome::Refused(problem) = outcome {
            return Err(problem);
        }
        self.accepted.push(command);
        Ok(Report::Applied)
    }

    /// Proposes a lease for the creation of the cluster. Returns its epoch if it is accepted.
    pub fn grant(&mut self, holder: RaftId) -> Option<u64> {
        let epoch = self.cluster.epoch + 1;
        let (reason, verdicts, at) = Default::default();
        let grant = Command::Grant {
            epoch,
            holder,
            ttl_ms: 30_000,
            purpose: Purpose::Initialise,
            decision: Decision { epoch, winner: Some(format!("n{holder}")), reason, verdicts, at },
            timeline: 0,
            copy: None,
            config_version: None,
        };
        self.commit(holder, grant).ok().map(|_| epoch)
    }

    /// Ends the lease, if there is one.
    pub fn expire(&mut self) {
        let (epoch, reason) = (self.cluster.epoch, String::new());
        self.commit(1, Command::LeaseOver { epoch, reason, last: None, judged_at: None }).ok();
    }

    /// Sometimes commits a proposal without a reply: twice, or after its timeout or a restart.
    pub fn commit_unnoticed(&mut self, origin: RaftId, daemon: &Daemon, random: &mut Random) {
        if let Some(Operation::Propose { command }) = daemon.operation()
            && random.fault(30)
        {
            self.delayed.push((origin, command.clone()));
        }
        if !self.delayed.is_empty() && random.fault(25) {
            let (origin, command) = self.delayed.swap_remove(random.below(self.delayed.len()));
            self.commit(origin, command).ok();
        }
    }
}
