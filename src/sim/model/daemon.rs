//! A simulated daemon: its consensus machine, flows and operations. A kill -9 destroys all of them.
use std::collections::{BTreeMap, BTreeSet};

use super::remote_hosts::RemoteWatch;
use crate::driver::situation_inputs::IdleSituation;
use surus_pure::chart::Name;
use surus_pure::cluster::Millis;
use surus_pure::cluster::facts::Facts;
use surus_pure::cluster::facts::contradiction::Contradictions;
use surus_pure::cluster::failover::bounds::saver::Saver;
use surus_pure::cluster::failover::health::{Evidence, Symptom};
use surus_pure::cluster::failover::readiness::CandidateWait;
use surus_pure::cluster::pooler::PoolerFacts;
use surus_pure::cluster::pooler::driver::Driver;
use surus_pure::cluster::progress;
use surus_pure::cluster::rewind::Retries;
use surus_pure::cluster::slots::Orphans;
use surus_pure::cluster::standby_cluster::peer::PeerState;
use surus_pure::cluster::sync::stalled::Confirmations;
use surus_pure::consensus::Consensus;
use surus_pure::flow::node::{Node, State};
use surus_pure::flow::replica_build::ReplicaBuild;
use surus_pure::machine::stack::Frame;
use surus_pure::machine::{Flow, Machine};
use surus_pure::node::cutover_role::acts_as;
use surus_pure::node::promotion_restarts::PromotionRestarts;
use surus_pure::node::requests::preparation::StopPreparation;
use surus_pure::node::running_flows::{RetryWatch, UnusedLease};
use surus_pure::node::situation::Requests;
use surus_pure::node::situation::builder::SituationBuilder;
use surus_pure::node::slots::release::Shortage;
use surus_pure::node::standby::catch_up::Stall;
use surus_pure::node::standby::stale_connection::Connections;
use surus_pure::node::standby::supervisor::Supervisor;
use surus_pure::operation::{Operation, Report};
use surus_pure::postgres::wal::history_offers::Offers;
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::problem::Problem;
use surus_pure::shared::Shared;

/// A running operation.
#[derive(Clone, Debug, Default)]
pub struct Work {
    /// Token that distinguishes this operation's timers from those of an earlier operation.
    pub token: u64,
    /// The visit of the state that started the operation.
    pub visit: u64,
    /// The operation, or `None` while a child flow runs.
    pub operation: Option<Operation>,
    /// The real time in ms at which the flow asked for the operation.
    pub(crate) requested_at: Millis,
    /// The number of polls so far.
    pub polls: u32,
    /// The real time in ms until which the operation hangs.
    pub hangs_until: Millis,
    /// The ticket of the proposal that the operation waits for, or `None` before it has proposed.
    pub ticket: Option<u64>,
    /// The generation of the postmaster on which the operation acts, or `None` before it has acted.
    pub generation: Option<u64>,
    /// The facts that the node had published when the shutdown began.
    pub(crate) before_stop: Option<Shared<Facts>>,
    /// The progress of a fast shutdown, until it escalates.
    pub(crate) shutdown: Option<progress::Progress>,
    /// The state of a wait for the candidate of a switchover.
    pub(crate) candidate_wait: CandidateWait,
    /// The timeout in ms for one run of restore_command during a start, if there is one.
    pub(crate) restore_timeout_ms: Option<Millis>,
    /// The progress of the recovery that a start or a promotion awaits.
    pub(crate) recovery: Option<progress::Progress>,
    /// The restarts of a promotion, or `None` before the promotion is requested.
    pub(crate) restarts: Option<PromotionRestarts>,
    /// Whether the promotion must be requested again once the restarted standby is ready.
    pub(crate) promotes_again: bool,
    /// The length in ms of the timeout of the state that started the operation.
    pub(crate) timeout_ms: Millis,
    /// The time for which a new replica has obtained no WAL.
    pub(crate) stall: Stall,
    /// The host time at which a wait for a repair ends, and the number of reloads at its beginning.
    pub(crate) repair_wait: Option<(Millis, u64)>,
}

impl Work {
    pub fn new(token: u64, visit: u64, operation: Option<Operation>) -> Work {
        Work { token, visit, operation, ..Work::default() }
    }
}

/// The result of one poll of an operation.
pub enum Progress {
    Done(Report),
    Failed(Problem),
    /// The operation continues and is polled again after this many ms.
    Again(Millis),
}

impl Progress {
    pub fn failed(problem: &str) -> Progress {
        Progress::Failed(problem.into())
    }
}

/// A running flow and the operation of its current state.
pub struct RunningFlow {
    /// A serial number that is unique within the run.
    pub serial: u64,
    /// The flow's machine and the supervision rules for its child.
    pub frame: Frame,
    /// The operation or child flow of the current state, or `None` if the state has neither.
    pub work: Option<Work>,
}

pub struct Daemon {
    /// The node's consensus machine.
    pub core: Consensus,
    /// The running flows: the node flow first, and each child after its parent.
    pub flows: Vec<RunningFlow>,
    /// The rollout flow, which runs next to those flows while this node leads a rolling restart.
    pub rollout: Option<RunningFlow>,
    /// The most recently published facts, or `None` before the first.
    pub published: Option<Shared<Facts>>,
    pub requests: Requests,
    /// The number of steps of all flows in this incarnation, including flow starts.
    pub steps: u64,
    /// The last situation that caused no transition.
    pub rested_in: Option<IdleSituation>,
    /// Whether delivery of the situation to the flows is already scheduled.
    pub notify_is_due: bool,
    /// The epoch of this node's last lease whose deadline changed in this incarnation, or 0.
    pub lease_epoch: u64,
    /// What the flows of this incarnation have done under the last lease.
    pub(crate) unused_lease: UnusedLease,
    /// The host time of the last `pre_promote` failure in this incarnation, if any.
    pub pre_promote_failed: Option<Millis>,
    /// The host time since which a test write next to the WAL has been waiting for the disk, or
    /// `None` if none is waiting.
    pub write_waits_since: Option<Millis>,
    /// The evidence of the health probes, and the outage that it amounts to.
    pub(crate) health: (Evidence, Option<Symptom>),
    /// A timeline and the synchronous_standby_names set before its first acknowledged commit.
    pub first_names: Option<(u32, String)>,
    /// The epoch and highest position of the last leader that reported in this incarnation.
    pub leader_at: (u64, Lsn),
    /// The slots that neither a member nor the configuration claims.
    pub orphans: Orphans,
    /// The unclaimed slots as the check independently tracks them, each with the host time in ms
    /// since which it has been unclaimed.
    pub unclaimed: BTreeMap<String, Millis>,
    /// The `standby` flow.
    pub(crate) standby: Supervisor,
    /// The flow, source and target of each transition next to the stack during the current event.
    pub(crate) side_transitions: Vec<(&'static str, String, String)>,
    /// The error of such a flow's write to the journal. The daemon exits after the current event.
    pub(crate) journal_error: Option<std::io::Error>,
    pub(crate) peer: PeerState,
    /// The real time at which the daemon may propose the next change of the peers.
    pub(crate) peer_proposal_at: Millis,
    pub(crate) preparation: StopPreparation,
    /// The background checkpoint. The visit of its work is the number of its run.
    pub(crate) checkpoint: Option<(Work, progress::Progress)>,
    pub(crate) rewind_retries: Retries,
    /// The real time in ms of the first attempt to rewind a copy, by its ID.
    pub(crate) rewind_began_at: BTreeMap<u64, Millis>,
    pub(crate) connections: Connections,
    pub(crate) shortage: Shortage,
    /// The generation of a server whose shutdown no operation supervises, and its progress.
    pub(crate) shutdown: Option<(u64, progress::Progress)>,
    /// The newest timeline up to which all history files are known to be archived.
    pub(crate) archived_histories: Option<u32>,
    pub(crate) history_pass: Option<HistoryPass>,
    /// The timelines of the second primaries that this daemon has heard of, for the check I-AR.
    pub(crate) second_primaries: BTreeMap<u32, Sighting>,
    pub(crate) remote: RemoteWatch,
    pub(crate) pooler: Driver,
    pub(crate) pooler_facts: PoolerFacts,
    pub(crate) contradictions: Contradictions,
    /// The other members' reports at the beginning of the slow poll that is running.
    pub(crate) reports_before_poll: Vec<Shared<Facts>>,
    /// The rounds that the slow poll answers in addition to the round of its event.
    pub(crate) other_rounds_of_poll: BTreeSet<u64>,
    pub(crate) confirmations: Confirmations,
    pub(crate) retries: RetryWatch,
    /// The number of reloads of the configuration file.
    pub(crate) reloads: u64,
    pub(crate) situations: SituationBuilder,
    pub(crate) saver: Saver,
    /// The real time in ms of the last report of a leader that accepted writes, or 0.
    pub(crate) leader_heard_at: Millis,
    /// The real time in ms at which an operation last made progress, if one has.
    pub(crate) advanced_at: Option<Millis>,
    /// The real time in ms at which the `node` flow last changed its state, or 0.
    pub(crate) node_moved_at: Millis,
}

/// The first report of a second primary.
pub(crate) struct Sighting {
    /// The real time in ms.
    pub at: Millis,
    /// The latest lease epoch at that time.
    pub epoch: u64,
}

/// An unfinished pass over the history files below the timeline of a primary.
pub(crate) struct HistoryPass {
    pub timeline: u32,
    pub offers: Offers,
}

impl Daemon {
    pub fn new(core: Consensus) -> Daemon {
        Daemon {
            connections: Connections::starting(core.started_at()),
            core,
            flows: Vec::new(),
            rollout: None,
            published: None,
            requests: Requests::default(),
            steps: 0,
            rested_in: None,
            notify_is_due: false,
            lease_epoch: 0,
            unused_lease: UnusedLease::default(),
            pre_promote_failed: None,
            write_waits_since: None,
            health: Default::default(),
            first_names: None,
            leader_at: (0, Lsn(0)),
            orphans: Orphans::default(),
            unclaimed: BTreeMap::new(),
            standby: Supervisor::default(),
            side_transitions: Vec::new(),
            journal_error: None,
            peer: PeerState::default(),
            peer_proposal_at: 0,
            preparation: StopPreparation::default(),
            checkpoint: None,
            rewind_retries: Retries::default(),
            rewind_began_at: BTreeMap::new(),
            shortage: Shortage::default(),
            shutdown: None,
            archived_histories: None,
            history_pass: None,
            second_primaries: BTreeMap::new(),
            remote: RemoteWatch::default(),
            pooler: Driver::default(),
            pooler_facts: PoolerFacts::default(),
            contradictions: Contradictions::default(),
            reports_before_poll: Vec::new(),
            other_rounds_of_poll: BTreeSet::new(),
            confirmations: Confirmations::default(),
            retries: RetryWatch::default(),
            reloads: 0,
            situations: SituationBuilder::default(),
            saver: Saver::default(),
            leader_heard_at: 0,
            advanced_at: None,
            node_moved_at: 0,
        }
    }

    /// Returns the running flows, including the rollout flow.
    pub(crate) fn all_flows(&self) -> impl Iterator<Item = &RunningFlow> {
        self.flows.iter().chain(&self.rollout)
    }

    pub(crate) fn flow_mut(&mut self, serial: u64) -> Option<&mut RunningFlow> {
        self.flows.iter_mut().chain(&mut self.rollout).find(|flow| flow.serial == serial)
    }

    /// Returns the index of a flow, or `None` if it has finished.
    pub fn level(&self, serial: u64) -> Option<usize> {
        self.flows.iter().position(|flow| flow.serial == serial)
    }

    /// Returns the state of the node flow, or `None` before it has started.
    pub fn state(&self) -> Option<State> {
        let frame = &self.flows.first()?.frame;
        let replaced = frame.cutover().map(|(state, flow)| acts_as(state, flow));
        replaced.or_else(|| State::from_text(frame.machine().state()))
    }

    /// Returns the index of the entry that ended the last lease whose leader this standby detached
    /// from, or 0 if there is none.
    pub fn detached_at(&self) -> u64 {
        self.node().map_or(0, |node| node.detached_at)
    }

    /// Returns the timeline that this node's last promotion failed to create, or 0 if none.
    pub fn failed_timeline(&self) -> u32 {
        self.node().map_or(0, |node| node.failed_timeline)
    }

    /// Returns the timeline on which this node was last the leader, or 0 if none is known.
    pub fn led_on(&self) -> u32 {
        self.node().map_or(0, |node| node.led_on)
    }

    pub(crate) fn node(&self) -> Option<&Node> {
        let machine = self.flows.first()?.frame.machine().as_any();
        machine.downcast_ref::<Machine<Node>>().map(Machine::knowledge)
    }

    /// Returns the last situation that caused no transition, if no flow has taken a step since.
    /// That situation would again cause none, because a step depends only on the flow's state, its
    /// knowledge and the situation.
    pub fn idle_situation(&self) -> Option<&IdleSituation> {
        self.rested_in.as_ref().filter(|idle_situation| idle_situation.steps == self.steps)
    }

    pub fn is_building(&self) -> bool {
        self.flows.iter().any(|flow| flow.frame.machine().flow() == ReplicaBuild::ID)
    }

    /// Records the leader's most recently reported position.
    pub fn record_leader_position(&mut self, epoch: u64, position: Lsn) {
        let before = if self.leader_at.0 == epoch { self.leader_at.1 } else { Lsn(0) };
        self.leader_at = (epoch, before.max(position));
    }
}
