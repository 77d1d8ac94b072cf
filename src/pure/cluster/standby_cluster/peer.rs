//! Keeps two sites from both accepting writes: the check before a demotion, and `peer_cluster`.
//!
//! `peer_cluster` names the other site while this cluster is a primary cluster. The leader polls
//! it and the learned peers, and so does every member that reports `awaits_leader`. They publish
//! the results as [`Facts::remote`].
use super::activity::UnlistedPrimary;
use super::remote::RemoteRelation;
use super::survey::{Survey, targets};
use crate::api::format::units::size;
use crate::cluster::RaftId;
use crate::cluster::facts::peer_poll::PeerPoll;
use crate::cluster::facts::{Facts, RemoteFacts};
use crate::cluster::state::peers::{Peer, Takeover};
use crate::cluster::state::{ClusterState, Decision};
use crate::config::{Dynamic, HostPort, StandbyCluster};
use crate::postgres::wal::lsn::Lsn;
use crate::problem::{Problem, problem};
use crate::quoting::ctl;

/// The reason of a decision whose winner the operator has named. It is stored in the Raft log.
pub(crate) const NAMED_BY_OPERATOR: &str = "named by the operator";
/// The reason of a decision that has no winner because the other site has taken over.
pub(crate) const PEER_WRITES: &str = "peer_cluster accepts writes";

impl ClusterState {
    /// Returns the address of `peer_cluster`, or `None` if it is not set or this is a standby
    /// cluster.
    pub fn peer(&self) -> Option<StandbyCluster> {
        Dynamic::peer_cluster_in(self.config.as_ref()?).filter(|_| self.standby.is_none())
    }

    /// Returns the last poll of `peer_cluster` by the member that reports `facts`.
    pub(crate) fn peer_poll<'a>(&self, facts: &'a Facts) -> Option<&'a RemoteFacts> {
        let poll = facts.remote.as_deref()?;
        self.peer().is_some_and(|peer| peer.address() == poll.address).then_some(poll)
    }

    /// Returns true if `poll` has found a primary with this cluster's system identifier.
    pub fn has_other_primary(&self, poll: &RemoteFacts) -> bool {
        let is_same = poll.relation(self.system_identifier()) == RemoteRelation::Same;
        is_same && poll.accepts_writes == Some(true)
    }

    /// Returns true if the member that reports `facts` accepts no writes, and has found that the
    /// other site does.
    pub(crate) fn is_superseded_for(&self, facts: &Facts) -> bool {
        !facts.is_writable() && self.peer_poll(facts).is_some_and(|it| self.has_other_primary(it))
    }

    /// Returns true if an election for lease `epoch` had no winner because the peer accepts writes.
    pub(crate) fn was_refused_for_peer(&self, epoch: u64) -> bool {
        self.decisions.iter().any(|it| it.epoch == epoch && it.reason == PEER_WRITES)
    }

    /// Returns true if the operator named the holder of the current lease after lease `epoch`.
    pub fn was_named_after(&self, epoch: u64) -> bool {
        let is_named = |it: &Decision| it.epoch == self.epoch && it.reason == NAMED_BY_OPERATOR;
        self.epoch > epoch && self.decisions.last().is_some_and(is_named)
    }

    /// Checks that the site that gave `poll` can take over from this cluster, whose WAL ended at
    /// `end` before the poll.
    ///
    /// # Errors
    /// Returns an error that states why the cluster must not be demoted.
    pub fn check_successor(&self, poll: &RemoteFacts, end: (u32, Lsn)) -> Result<String, Problem> {
        let Some(host) = &poll.answered_by else { return Err(poll.problems.join("; ").into()) };
        if poll.relation(self.system_identifier()) != RemoteRelation::Same {
            let (theirs, ours) = (&poll.system_identifier, self.system_identifier());
            let ours = ours.unwrap_or_default();
            return Err(problem!(
                "{host} has system identifier {theirs}, but this cluster has {ours}"
            ));
        }
        if poll.accepts_writes == Some(true) {
            return Ok(format!("{host} accepts writes; commits that it lacks will be discarded"));
        }
        let shared = match poll.timeline == end.0 {
            true => Some(poll.position),
            false => self.timelines.shared_position(poll.timeline, poll.position).map(|it| it.1),
        };
        let Some(shared) = shared.filter(|_| poll.timeline <= end.0) else {
            let theirs = poll.timeline;
            return Err(problem!("{host} is on timeline {theirs}, which this cluster never had"));
        };
        // A site can be rewound only to a primary, so it would never reach the handover token.
        if shared < poll.position {
            return Err(problem!(
                "{host} has diverged from this cluster at {shared}; try again when that site has \
                 been repaired and streams"
            ));
        }
        let lag = end.1.since(shared);
        let limit = self.dynamic_of(&["maximum_lag_on_failover"]).maximum_lag_on_failover;
        if lag > limit {
            let (lag, limit) = (size(lag), size(limit));
            return Err(problem!("{host} is {lag} behind, and maximum_lag_on_failover is {limit}"));
        }
        Ok(format!("{host} is a standby of this cluster and is {} behind", size(lag)))
    }
}

/// What a daemon has found out about the other sites since its start.
#[derive(Debug, Default)]
pub struct PeerState {
    /// The last poll of `peer_cluster`; `None` unless this node is polling.
    pub poll: Option<RemoteFacts>,
    /// The last polls of the learned peers.
    peers: Vec<PeerPoll>,
    /// A takeover that is in a member's report.
    reported_takeover: Option<Takeover>,
    pub unlisted: UnlistedPrimary,
    /// Whether this member reports `awaits_leader`.
    awaits_leader: bool,
    /// Whether the report of another member shows that the peer accepts writes.
    is_found_by_others: bool,
    /// The lease epoch in which this member first learned that the peer accepts writes.
    writable_since: Option<u64>,
}

impl PeerState {
    /// Takes in the unexpired `reports`, which include that of this member, `own`.
    pub fn observe<'a>(
        &mut self,
        cluster: &ClusterState,
        own: RaftId,
        reports: impl Iterator<Item = &'a Facts>,
    ) {
        // A daemon that has no report yet has just started.
        (self.awaits_leader, self.is_found_by_others) = (true, false);
        self.reported_takeover = None;
        for facts in reports {
            self.reported_takeover = self.reported_takeover.or(cluster.takeover_with(Some(facts)));
            if facts.raft_id == own {
                self.awaits_leader = facts.derived.awaits_leader;
            } else {
                self.is_found_by_others |= cluster.is_superseded_for(facts);
            }
        }
        if !self.awaits_leader {
            self.writable_since = None;
        } else if self.is_found_by_others {
            self.writable_since.get_or_insert(cluster.epoch);
        }
    }

    /// Returns true until this member has seen a leader in service after a start or a loss of the
    /// majority.
    pub fn awaits_leader(&self) -> bool {
        self.awaits_leader
    }

    /// Returns the peer if this node must poll it periodically.
    pub fn watched(&self, cluster: &ClusterState, holds_lease: bool) -> Option<StandbyCluster> {
        (holds_lease || self.awaits_leader).then(|| cluster.peer())?
    }

    /// Returns true if this node must read the records of the other sites periodically.
    pub fn surveys(&self, cluster: &ClusterState, holds_lease: bool) -> bool {
        let is_due = holds_lease || self.awaits_leader && cluster.standby.is_none();
        is_due && !targets(cluster).is_empty()
    }

    /// Discards the results of the polls that this node no longer makes.
    pub fn discard_unwatched(&mut self, cluster: &ClusterState, holds_lease: bool) {
        if self.watched(cluster, holds_lease).is_none() {
            self.poll = None;
        }
        if cluster.standby.is_some() || !self.surveys(cluster, holds_lease) {
            self.peers.clear();
        }
    }

    /// Records a survey. Returns true if this node's report has changed.
    pub fn record_survey(&mut self, cluster: &ClusterState, survey: &Survey) -> bool {
        let polls = if cluster.standby.is_some() { Vec::new() } else { survey.polls(cluster) };
        std::mem::replace(&mut self.peers, polls) != self.peers
    }

    /// Returns the last polls for this node's report.
    pub fn report(&self) -> Option<RemoteFacts> {
        let poll = self.poll.clone().or_else(|| (!self.peers.is_empty()).then(Default::default))?;
        Some(RemoteFacts { peers: self.peers.clone(), ..poll })
    }

    /// Returns true if this node must read the records before it starts a primary. An ordinary
    /// failover reads none.
    pub fn surveys_first(&self, cluster: &ClusterState) -> bool {
        cluster.takeover().is_none() && self.surveys(cluster, false)
    }

    /// Checks the results of the last polls before this node starts a primary.
    ///
    /// # Errors
    /// Returns an error if another site has taken over, or if `peer_cluster` accepts writes.
    pub fn check_start(&self, cluster: &ClusterState) -> Result<(), Problem> {
        let found = self.peers.iter().filter_map(|it| it.takeover).chain(self.reported_takeover);
        let mut found = found.filter(|it| cluster.standby.is_none() && cluster.is_in_force(it));
        if let Some(takeover) = cluster.takeover().or_else(|| found.next()) {
            return Err(cluster.describe_takeover(takeover).into());
        }
        match self.to_ask_first(cluster).filter(|_| self.is_found_writable(cluster)) {
            Some(at) => {
                Err(problem!("the other site, {}, accepts writes (peer_cluster)", at.address()))
            }
            None => Ok(()),
        }
    }

    /// Returns the peer if this node must poll it before it starts a primary. The arbiter applies
    /// the same rule, but a lease can outlast a power failure, and an election can precede the
    /// first poll. A failover that the operator requests afterwards overrides the rule.
    pub fn to_ask_first(&self, cluster: &ClusterState) -> Option<StandbyCluster> {
        let is_named = self.writable_since.is_some_and(|epoch| cluster.was_named_after(epoch));
        // A returning member can apply a grant after its poll, although the request was earlier.
        let is_forced = is_named && cluster.was_refused_for_peer(cluster.epoch);
        (self.awaits_leader && !is_forced).then(|| cluster.peer())?
    }

    /// Returns true if the last poll of any member has found that the peer accepts writes.
    pub fn is_found_writable(&self, cluster: &ClusterState) -> bool {
        self.is_found_by_others || self.peer_writes(cluster)
    }

    /// Records a poll. Returns true if this node's report has changed.
    pub fn record(&mut self, cluster: &ClusterState, poll: RemoteFacts) -> bool {
        if cluster.has_other_primary(&poll) {
            self.writable_since.get_or_insert(cluster.epoch);
        }
        // The position is left out, so that the report of an idle cluster does not change.
        let poll = RemoteFacts { position: Lsn::default(), ..poll };
        self.poll.replace(poll.clone()) != Some(poll)
    }

    /// Returns true if the last poll has found that the peer accepts writes.
    pub fn peer_writes(&self, cluster: &ClusterState) -> bool {
        self.poll.as_ref().is_some_and(|poll| cluster.has_other_primary(poll))
    }
}

/// Returns true if `poll` has found a standby on a timeline that this cluster never reached. Its
/// primary may be missing from `peer_cluster.host`.
pub fn suggests_unlisted_primary(cluster: &ClusterState, poll: &RemoteFacts) -> bool {
    let newest = cluster.timelines.newest().unwrap_or(1).max(cluster.status.timeline);
    let is_same = poll.relation(cluster.system_identifier()) == RemoteRelation::Same;
    is_same && poll.accepts_writes == Some(false) && poll.timeline > newest
}

/// Returns the section with which this cluster would follow `peer`. A section has only one port.
pub fn section_for(peer: &Peer) -> StandbyCluster {
    let hosts: Vec<HostPort> = peer.hosts.iter().filter_map(|at| at.parse().ok()).collect();
    let port = hosts.first().map(|at| at.port);
    let names = hosts.iter().filter(|at| Some(at.port) == port).map(|at| at.host.as_str());
    StandbyCluster { host: Some(Vec::from_iter(names).join(",")), port, ..Default::default() }
}

/// Returns the quoted command that makes this cluster follow `peer`. Only the other site knows the
/// name of the slot.
pub fn demotion_command(peer: &StandbyCluster) -> String {
    let hosts: Vec<String> = peer.hosts().into_iter().map(|at| at.host).collect();
    let (hosts, port) = (hosts.join(","), peer.port.unwrap_or(5432));
    format!(
        "`{}` (add --primary-slot-name if the other site has a slot for this one)",
        ctl("demote-cluster").option("--host", hosts).option("--port", port)
    )
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::cluster::state::Initialize;

    fn cluster() -> ClusterState {
        let config = Some(json!({"peer_cluster": {"host": "r"}}));
        let initialize = Initialize::Done { system_identifier: "771".into() };
        ClusterState { config, initialize, ..Default::default() }
    }

    /// Spec: HND-1.
    #[test]
    fn successor_is_primary_or_standby_within_lag_limit() {
        let check = |poll: RemoteFacts| cluster().check_successor(&poll, (2, Lsn(3 << 20)));
        let standby = |timeline, lsn| RemoteFacts {
            accepts_writes: Some(false),
            position: Lsn(lsn),
            ..RemoteFacts::of_primary("771", timeline)
        };
        assert!(check(RemoteFacts::of_primary("771", 7)).is_ok());
        assert!(check(standby(2, 2 << 20)).is_ok());
        let silent = RemoteFacts { problems: vec!["no response".into()], ..Default::default() };
        for (poll, reason) in [
            (standby(2, 1 << 20), "behind"),
            (standby(3, 9 << 20), "never had"),
            (RemoteFacts::of_primary("772", 2), "system identifier 772"),
            (silent, "no response"),
        ] {
            let refusal = check(poll).expect_err("a refusal").to_string();
            assert!(refusal.contains(reason), "{refusal}");
        }
    }

    #[test]
    fn only_standby_on_newer_timeline_suggests_unlisted_primary() {
        let suggests = |(identity, timeline)| {
            let poll = RemoteFacts::of_primary(identity, timeline);
            suggests_unlisted_primary(
                &cluster(),
                &RemoteFacts { accepts_writes: Some(false), ..poll },
            )
        };
        assert_eq!([("771", 2), ("771", 1), ("772", 2)].map(suggests), [true, false, false]);
    }

    /// Only member 2 can reach the other site.
    #[test]
    fn poll_of_another_member_prevents_the_start_of_a_primary() {
        let mut own = Facts { raft_id: 1, ..Facts::default() };
        let remote = Some(Box::new(RemoteFacts::of_primary("771", 2)));
        let other = Facts { raft_id: 2, remote, ..Facts::default() };
        let (cluster, mut state) = (cluster(), PeerState::default());
        state.observe(&cluster, 1, [&own, &other].into_iter());
        assert_eq!(state.to_ask_first(&cluster), None, "an ordinary failover");
        own.derived.awaits_leader = true;
        state.observe(&cluster, 1, [&own, &other].into_iter());
        assert!(state.to_ask_first(&cluster).is_some() && state.is_found_writable(&cluster));
        state.observe(&cluster, 1, [&own].into_iter());
        assert!(!state.is_found_writable(&cluster));
    }

    /// Spec: HND-2.
    #[test]
    fn only_writable_peer_of_same_cluster_supersedes() {
        let supersedes = |poll: RemoteFacts| {
            cluster().is_superseded_for(&Facts { remote: Some(Box::new(poll)), ..Facts::default() })
        };
        let primary = || RemoteFacts::of_primary("771", 2);
        assert!(supersedes(primary()));
        assert!(!supersedes(RemoteFacts::of_primary("772", 2)));
        assert!(!supersedes(RemoteFacts { accepts_writes: Some(false), ..primary() }));
        assert!(!supersedes(RemoteFacts { address: "other:5432".into(), ..primary() }));
    }
}
