//! The daemon of a node: its consensus, its flows and their operations. A kill -9 ends all of it.
use std::collections::BTreeMap;

use crate::driver::situation_inputs::Rest;
use surus_pure::chart::Name;
use surus_pure::cluster::Millis;
use surus_pure::cluster::facts::Facts;
use surus_pure::cluster::failover::readiness::CandidateWait;
use surus_pure::cluster::slots::Orphans;
use surus_pure::cluster::slots::restarts::Restarts;
use surus_pure::consensus::Consensus;
use surus_pure::flow::node::{Node, State};
use surus_pure::flow::replica_build::ReplicaBuild;
use surus_pure::machine::stack::Frame;
use surus_pure::machine::{Flow, Machine};
use surus_pure::node::situation::OperatorRequests;
use surus_pure::operation::{Operation, Report};
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::problem::Problem;
use surus_pure::shared::Shared;

/// An operation that is being done.
#[derive(Clone, Debug)]
pub struct Work {
    /// Tells this operation's timers from those of an earlier one.
    pub token: u64,
    /// The visit of the flow's state that began it.
    pub visit: u64,
    /// The operation; `None` while a child flow runs.
    pub operation: Option<Operation>,
    /// Polls so far.
    pub polls: u32,
    /// The real time until which nothing comes of it, in ms.
    pub hangs_until: Millis,
    /// The ticket of the proposal that it waits for; `None` before there is one.
    pub ticket: Option<u64>,
    /// The postmaster on which it acts; `None` before it has begun to.
    pub generation: Option<u64>,
    /// The state of a wait for the candidate of a switchover.
    pub(crate) candidate_wait: CandidateWait,
}

impl Work {
    /// An operation that has just begun.
    pub fn new(token: u64, visit: u64, operation: Option<Operation>) -> Work {
        let (polls, hangs_until, ticket, generation) = (0, 0, None, None);
        let candidate_wait = CandidateWait::default();
        Work { token, visit, operation, polls, hangs_until, ticket, generation, candidate_wait }
    }
}

/// The result of one poll of an operation.
pub enum Progress {
    /// It is done.
    Done(Report),
    /// It has failed, for this reason.
    Failed(Problem),
    /// It goes on: the next poll is so many ms later.
    Again(Millis),
}

impl Progress {
    /// A failure, for this reason.
    pub fn failed(problem: &str) -> Progress {
        Progress::Failed(problem.into())
    }
}

/// One flow, and the work of its present state.
pub struct RunningFlow {
    /// Never used twice.
    pub serial: u64,
    /// The flow's machine, and the rules by which it runs its child.
    pub frame: Frame,
    /// The operation or child of the present state; `None` when the state has none.
    pub work: Option<Work>,
}

/// A running daemon.
pub struct Daemon {
    /// Its part in the consensus.
    pub core: Consensus,
    /// The node's own flow first, each child behind its parent.
    pub flows: Vec<RunningFlow>,
    /// The facts that it published last; `None` before the first.
    pub published: Option<Shared<Facts>>,
    /// The operator's requests that are not fulfilled yet.
    pub requests: OperatorRequests,
    /// Steps of all flows in this life, their beginnings included.
    pub steps: u64,
    /// The last situation that moved no flow.
    pub rested_in: Option<Rest>,
    /// The flows will be given the situation in a moment.
    pub notify_is_due: bool,
    /// Number of our last lease whose deadline has moved in this life; 0: none has.
    pub lease_epoch: u64,
    /// The time on the host's clock at which `pre_promote` failed last; `None`: it did not in this life.
    pub pre_promote_failed: Option<Millis>,
    /// The time on the host's clock since which a write beside the WAL waits for the disk; `None`: none does.
    pub write_waits_since: Option<Millis>,
    /// A timeline, and the synchronous_standby_names that were set before anything was acknowledged on it.
    pub first_names: Option<(u32, String)>,
    /// The epoch of the last leader that was heard of in this life, and its furthest position.
    pub leader_at: (u64, Lsn),
    /// The slots that neither a member nor the configuration claims.
    pub orphans: Orphans,
    /// The same as the check counts them, by its own rules: since when (the host's clock, in ms).
    pub unclaimed: BTreeMap<String, Millis>,
    /// The restarts by which copies of logical slots take effect.
    pub restarts: Restarts,
}

impl Daemon {
    /// A daemon that has just been started.
    pub fn new(core: Consensus) -> Daemon {
        Daemon {
            core,
            flows: Vec::new(),
            published: None,
            requests: OperatorRequests::default(),
            steps: 0,
            rested_in: None,
            notify_is_due: false,
            lease_epoch: 0,
            pre_promote_failed: None,
            write_waits_since: None,
            first_names: None,
            leader_at: (0, Lsn(0)),
            orphans: Orphans::default(),
            unclaimed: BTreeMap::new(),
            restarts: Restarts::default(),
        }
    }

    /// The index of a flow; `None` when it has ended.
    pub fn level(&self, serial: u64) -> Option<usize> {
        self.flows.iter().position(|flow| flow.serial == serial)
    }

    /// The state of the node's own flow; `None` before it has begun.
    pub fn state(&self) -> Option<State> {
        self.flows.first().and_then(|flow| State::from_text(flow.frame.machine().state()))
    }

    /// Index of the entry that ended the last lease whose leader this standby has left; 0: it left none.
    pub fn detached_at(&self) -> u64 {
        self.node().map_or(0, |node| node.detached_at)
    }

    /// The timeline that the last promotion could not begin here; 0: it did not fail.
    pub fn failed_timeline(&self) -> u32 {
        self.node().map_or(0, |node| node.failed_timeline)
    }

    /// The timeline on which this node led last; 0: none is known.
    pub fn led_on(&self) -> u32 {
        self.node().map_or(0, |node| node.led_on)
    }

    fn node(&self) -> Option<&Node> {
        let machine = self.flows.first()?.frame.machine().as_any();
        machine.downcast_ref::<Machine<Node>>().map(Machine::knowledge)
    }

    /// The last situation that moved no flow, if none has moved since: it would move none again. A flow's step follows
    /// from its state, its knowledge and the situation alone.
    pub fn rest(&self) -> Option<&Rest> {
        self.rested_in.as_ref().filter(|rest| rest.steps == self.steps)
    }

    /// True while a copy is being made.
    pub fn builds(&self) -> bool {
        self.flows.iter().any(|flow| flow.frame.machine().flow() == ReplicaBuild::ID)
    }

    /// Notes how far the leader is, as it was just heard.
    pub fn note_leader(&mut self, epoch: u64, position: Lsn) {
        let before = if self.leader_at.0 == epoch { self.leader_at.1 } else { Lsn(0) };
        self.leader_at = (epoch, before.max(position));
    }
}
