//! Keeps the current state and data of each running flow as typed values, so that no component has
//! to parse them from the output shown to operators.
mod retries;
mod unused_lease;

use crate::cluster::stop::Occasion;
use crate::flow::cutover::{self, Cutover};
use crate::flow::node;
use crate::flow::node::Node;
use crate::flow::rejoin::Rejoin;
use crate::flow::replica_build::{self, ReplicaBuild};
use crate::flow::restart::{self, Restart};
use crate::flow::standby_leader::{self, StandbyLeader};
use crate::flow::switchover::Switchover;
use crate::machine::any::AnyMachine;
use crate::machine::{Flow, Machine, State};
use crate::node::cutover_role::acts_as;
use crate::operation::Source;
pub use retries::{RetryWatch, Surroundings};
pub use unused_lease::UnusedLease;

/// The state and knowledge of one running flow.
type Known<F> = Option<(State<F>, F)>;

/// The running flows of one node that other components need to inspect.
#[derive(Clone, Debug, Default)]
pub struct Flows {
    node: Known<Node>,
    /// The state that the `node` flow left last, or `None` if it has not moved in this daemon run.
    node_came_from: Option<node::State>,
    build: Known<ReplicaBuild>,
    standby_leader: Known<StandbyLeader>,
    rejoin: Known<Rejoin>,
    restart: Known<Restart>,
    cutover: Known<Cutover>,
    switchover: Known<Switchover>,
    pub retries: RetryWatch,
    unused_lease: UnusedLease,
}

/// Returns what the flows have done under this node's last lease.
pub fn lease_use(flows: &Flows) -> &UnusedLease {
    &flows.unused_lease
}

/// Returns the purpose of a fast shutdown that begins now, and the candidate of a switchover.
pub fn stop_purpose(flows: &Flows) -> (Occasion, Option<&str>) {
    let candidate = flows.switchover.as_ref().and_then(|(_, flow)| flow.candidate.as_deref());
    match flows.node_state() {
        Some(node::State::ShuttingDown | node::State::FailingOverAtStop) => {
            (Occasion::DaemonStop, None)
        }
        Some(node::State::SwitchingOver) => (Occasion::Switchover, candidate),
        Some(node::State::SteppingDown) => (Occasion::SiteHandover, None),
        _ => (Occasion::Restart, None),
    }
}

impl Flows {
    /// Records the state and knowledge of `machine`.
    pub fn update(&mut self, machine: &dyn AnyMachine) {
        let state = |known: &Known<Node>| known.as_ref().map(|(state, _)| *state);
        let before = state(&self.node);
        update_if_matching(&mut self.node, machine);
        if state(&self.node) != before {
            self.node_came_from = before;
        }
        update_if_matching(&mut self.build, machine);
        update_if_matching(&mut self.standby_leader, machine);
        update_if_matching(&mut self.rejoin, machine);
        update_if_matching(&mut self.restart, machine);
        update_if_matching(&mut self.cutover, machine);
        update_if_matching(&mut self.switchover, machine);
        self.unused_lease.observe(machine);
    }

    /// Records that the flow with this ID is no longer running.
    pub fn forget(&mut self, flow: &str) {
        match flow {
            Node::ID => (self.node, self.node_came_from) = (None, None),
            ReplicaBuild::ID => self.build = None,
            StandbyLeader::ID => self.standby_leader = None,
            Rejoin::ID => self.rejoin = None,
            Restart::ID => self.restart = None,
            Cutover::ID => self.cutover = None,
            Switchover::ID => self.switchover = None,
            _ => {}
        }
    }

    pub fn node_state(&self) -> Option<node::State> {
        let replaced = self.cutover.as_ref().map(|(state, flow)| acts_as(*state, flow));
        replaced.or(self.node.as_ref().map(|(state, _)| *state))
    }

    /// Returns the previous state of the `node` flow, if it is known.
    pub(super) fn node_came_from(&self) -> Option<node::State> {
        self.node_came_from
    }

    /// Returns the state and the knowledge of the `cutover` flow while it replaces the `node` flow.
    pub fn cutover(&self) -> Option<(cutover::State, &Cutover)> {
        self.cutover.as_ref().map(|(state, flow)| (*state, flow))
    }

    /// Returns the index of the entry that ended the last lease whose leader this standby detached
    /// from, or 0 if there is none.
    pub fn detached_at(&self) -> u64 {
        self.node.as_ref().map_or(0, |(_, node)| node.detached_at)
    }

    /// Returns the timeline on which this node was last the leader, or 0 if unknown.
    pub fn led_on(&self) -> u32 {
        self.node.as_ref().map_or(0, |(_, node)| node.led_on)
    }

    /// Returns the timeline of this node's last promotion if it failed, or 0 otherwise.
    pub fn failed_timeline(&self) -> u32 {
        self.node.as_ref().map_or(0, |(_, node)| node.failed_timeline)
    }

    /// Returns true if a start is still running after `primary_start_timeout`.
    pub fn start_is_overdue(&self) -> bool {
        let restart = self.restart.as_ref();
        restart.is_some_and(|(state, known)| *state == restart::State::Starting && known.timed_out)
    }

    /// Returns true during a requested reinitialization, including the preceding shutdown.
    pub fn reinitializes(&self) -> bool {
        let works = [node::State::Rebuilding, node::State::Building];
        let node = self.node.as_ref();
        node.is_some_and(|(state, known)| works.contains(state) && known.reinit.is_some())
    }

    /// Returns the running replica build, unless the node flow has already moved past it.
    pub fn running_build(&self) -> Option<&(replica_build::State, ReplicaBuild)> {
        let builds = [node::State::Building, node::State::Initialising];
        self.build.as_ref().filter(|_| self.node_state().is_some_and(|at| builds.contains(&at)))
    }

    /// Returns the server with which the running rejoin has compared the local data.
    pub fn rejoin_source(&self) -> Option<&Source> {
        self.rejoin.as_ref().map(|(_, flow)| &flow.source)
    }

    /// Returns the upstream that PostgreSQL follows, according to this node's flows.
    ///
    /// The outer `None` means that it is currently unknown. The next operation that sets the
    /// upstream writes the files with the settings in effect at that time.
    pub fn upstream_in_use(&self) -> Option<Option<Source>> {
        if let Some((_, flow)) = &self.cutover {
            let built = self.running_build().and_then(|(_, build)| build.upstream.as_ref());
            return built.or(flow.upstream()).cloned().map(Some);
        }
        let (state, node) = self.node.as_ref()?;
        if *state == node::State::Building
            && let Some((_, build)) = &self.build
        {
            // The node flow's upstream dates from the start of the build.
            return Some(build.upstream.clone());
        }
        if *state != node::State::StandbyLeading {
            return Some(node.upstream.clone());
        }
        let (state, flow) = self.standby_leader.as_ref()?;
        match state {
            standby_leader::State::LeadingStandbys | standby_leader::State::BehindRemote => {
                Some(flow.remote.source.clone())
            }
            standby_leader::State::UnrelatedRemote => Some(None),
            _ => None,
        }
    }
}

/// Returns the state that the `node` flow left last, if it has moved in this daemon run.
pub fn previous_node_state(flows: &Flows) -> Option<node::State> {
    flows.node_came_from()
}

/// Returns true while the leader stops immediately for the candidate of a failover request.
pub fn is_failing_over(flows: &Flows) -> bool {
    matches!(flows.node_state(), Some(node::State::FailingOver | node::State::FailingOverAtStop))
}

fn update_if_matching<F: Flow>(known: &mut Known<F>, machine: &dyn AnyMachine) {
    if let Some(machine) = machine.as_any().downcast_ref::<Machine<F>>() {
        *known = Some((machine.state(), machine.knowledge().clone()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::Record;
    use crate::operation::{ReinitOptions, Remote, StartAs, WipePermission};

    fn source(member: &str) -> Source {
        Source { member: member.into(), ..Source::default() }
    }

    /// Returns a machine of this flow in the given state.
    fn at<F: Flow>(state: &str, knowledge: F) -> Machine<F> {
        let record = Machine::start(knowledge).1.record;
        Machine::resume(Record { to: state.into(), ..record }).0
    }

    fn flows(state: &str, node: Node) -> Flows {
        let mut flows = Flows::default();
        flows.update(&at(state, node));
        flows
    }

    #[test]
    fn upstream_comes_from_node_flow_unless_standby_leader() {
        let node = Node { upstream: Some(source("n1")), ..Node::default() };
        assert_eq!(Flows::default().upstream_in_use(), None);
        let following = flows("following", node.clone());
        assert_eq!(following.upstream_in_use(), Some(Some(source("n1"))));
        let mut leads = flows("standby_leading", node);
        assert_eq!(leads.upstream_in_use(), None, "the standby leader flow is not recorded yet");
        let remote = Remote { source: Some(source("remote")), ..Remote::default() };
        let mut under = |state: &str| {
            leads.update(&at(state, StandbyLeader::new(1, remote.clone())));
            leads.upstream_in_use()
        };
        assert_eq!(under("leading_standbys"), Some(Some(source("remote"))));
        assert_eq!(under("behind_remote"), Some(Some(source("remote"))));
        assert_eq!(under("unrelated_remote"), Some(None));
        assert_eq!(under("judging"), None);
    }

    /// Otherwise a configuration change would disconnect a new replica from its leader if another
    /// member was the leader when the build started.
    #[test]
    fn new_replica_uses_upstream_of_build() {
        let mut flows = flows("building", Node { upstream: Some(source("n1")), ..Node::default() });
        assert_eq!(flows.upstream_in_use(), Some(Some(source("n1"))));
        let permission = WipePermission::OwnLeftovers;
        let build = ReplicaBuild::new("n3", permission, vec![], Default::default());
        flows.update(&at("starting", ReplicaBuild { upstream: Some(source("n2")), ..build }));
        assert_eq!(flows.upstream_in_use(), Some(Some(source("n2"))));
        flows.update(&at("following", Node { upstream: Some(source("n1")), ..Node::default() }));
        assert_eq!(flows.upstream_in_use(), Some(Some(source("n1"))));
    }

    #[test]
    fn build_is_reinitialization_only_if_requested() {
        let requested = Node { reinit: Some(ReinitOptions::default()), ..Node::default() };
        for works in ["rebuilding", "building"] {
            assert!(flows(works, requested.clone()).reinitializes(), "{works}");
        }
        assert!(!flows("following", requested).reinitializes());
        assert!(!flows("building", Node::default()).reinitializes());
    }

    #[test]
    fn detached_at_comes_from_node_flow() {
        assert_eq!(Flows::default().detached_at(), 0);
        let node = Node { detached_at: 30, ..Node::default() };
        assert_eq!(flows("following", node).detached_at(), 30);
    }

    #[test]
    fn finished_build_is_not_reported() {
        let build = || {
            at(
                "waiting",
                ReplicaBuild::new("n1", WipePermission::OwnLeftovers, vec![], Default::default()),
            )
        };
        for (state, shown) in [("building", true), ("initialising", true), ("following", false)] {
            let mut flows = flows(state, Node::default());
            flows.update(&build());
            assert_eq!(flows.running_build().is_some(), shown, "{state}");
        }
    }

    #[test]
    fn ended_flow_is_forgotten() {
        let mut flows = flows("building", Node::default());
        let permission = WipePermission::OwnLeftovers;
        let build = ReplicaBuild::new("n1", permission, vec![], Default::default());
        flows.update(&at("waiting", build));
        assert!(flows.running_build().is_some());
        flows.forget(ReplicaBuild::ID);
        assert!(flows.running_build().is_none());
        flows.update(&at("standby_leading", Node::default()));
        flows.update(&at("unrelated_remote", StandbyLeader::new(1, Remote::default())));
        assert_eq!(flows.upstream_in_use(), Some(None));
        flows.forget(StandbyLeader::ID);
        assert_eq!(flows.upstream_in_use(), None);
        assert_eq!(flows.node_state(), Some(node::State::StandbyLeading));
        flows.forget(Node::ID);
        assert_eq!(flows.node_state(), None);
    }

    #[test]
    fn start_is_overdue_until_flow_is_forgotten() {
        let known = Restart::new(StartAs::Primary { epoch: 1 }, true, 0);
        let mut flows = Flows::default();
        flows.update(&at("starting", known.clone()));
        assert!(!flows.start_is_overdue());
        flows.update(&at("starting", Restart { timed_out: true, ..known }));
        assert!(flows.start_is_overdue());
        flows.forget(Restart::ID);
        assert!(!flows.start_is_overdue());
    }
}
