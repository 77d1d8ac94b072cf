//! Derives what one member must do now from the cutover record.
use serde::{Deserialize, Serialize};

use crate::cluster::RaftId;
use crate::cluster::consistency::must_be_named;
use crate::cluster::cutover::{Cutover, Stage};
use crate::cluster::facts::{DataDirectory, Facts};
use crate::cluster::pooler::Drain;
use crate::cluster::state::{ClusterState, CopyId};
use crate::config::Dynamic;
use crate::node::situation::Situation;
use crate::operation::{Assignment, Part, Source};

/// The input of the `cutover` flow.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Cue {
    /// The last Raft log entry that this node has applied.
    pub applied: u64,
    pub name: String,
    /// Whether the daemon was asked to stop.
    pub stop: bool,
    /// Epoch of the lease that the Raft log gives to this node.
    pub epoch: Option<u64>,
    /// The server to follow, once another member accepts writes.
    pub upstream: Option<Source>,
    pub assignment: Option<Box<Assignment>>,
    /// Whether a switch is added to the history. It is false only in old journal records.
    #[serde(default)]
    pub lists_switch: bool,
}

impl Cue {
    /// Returns the cue of member `own`. `report` returns the recent facts of a member.
    pub fn of<'a>(
        (own, situation): (RaftId, &Situation),
        (cluster, dynamic): (&'a ClusterState, &Dynamic),
        report: impl Fn(RaftId) -> Option<&'a Facts> + Copy,
    ) -> Cue {
        let lease = cluster.lease.as_ref();
        let epoch = lease.filter(|lease| lease.holder == own).map(|lease| lease.epoch);
        let stop = situation.stop_is_due();
        let cue = Cue { applied: cluster.applied, stop, epoch, ..Cue::default() };
        let Some((record, name)) = cluster.cutover().zip(cluster.name_of(own)) else { return cue };
        let Some((part, version)) = record.part(cluster, name, epoch) else { return cue };
        let successor = record.successor.as_ref().map(|side| side.system_identifier.as_str());
        let wanted = successor.filter(|_| part == Part::Release).or(cluster.system_identifier());
        let assignment = Assignment {
            part,
            version,
            id: record.id,
            job: record.job.clone(),
            timeline: record.timeline,
            system_identifier: wanted.unwrap_or_default().to_owned(),
            reserve: match part {
                Part::HandOver => Some(name.to_owned()),
                Part::Seize => furthest(cluster, report),
                _ => record.upgrade().and_then(|upgrade| upgrade.reserve.clone()),
            },
            drain: Drain::plan(own, (cluster, dynamic), report).map(Drain::optional),
            methods: situation.policy.rejoin.methods.clone(),
        };
        let leader = lease.filter(|_| epoch.is_none()).and_then(|lease| report(lease.holder));
        // A report from before the switch describes the previous data.
        let is_current = |facts: &Facts| {
            let sql = facts.sql.as_ref();
            facts.is_writable() && sql.is_some_and(|sql| sql.timeline >= cluster.binds_from)
        };
        let upstream = leader.filter(|it| is_current(it)).and_then(|facts| {
            let at = cluster.members.get(&facts.raft_id)?.host_port()?;
            let slot = situation.upstream.as_ref().and_then(|source| source.slot.clone());
            Some(Source { member: facts.name.clone(), host: at.host, port: at.port, slot })
        });
        let assignment = Some(Box::new(assignment));
        Cue { name: name.to_owned(), upstream, assignment, lists_switch: true, ..cue }
    }
}

impl Cutover {
    /// Returns the part of a member and its version. `epoch` is that of the member's lease.
    fn part(&self, cluster: &ClusterState, name: &str, epoch: Option<u64>) -> Option<(Part, u64)> {
        let (is_member, another_leads) =
            (self.member == name, cluster.lease.is_some() && epoch.is_none());
        let (origin, converts) = (self.origin.as_ref(), self.converts() && is_member);
        let part = match self.stage {
            Stage::Returning if is_member => Part::Return,
            // The switch can no longer be applied, even if it has been proposed.
            Stage::Preparing | Stage::Switching if converts && epoch != self.epoch => Part::Return,
            Stage::Preparing if converts => return None,
            Stage::Switching if converts => Part::Convert,
            // If the leader is lost meanwhile, the member must be available for the election.
            Stage::Draining if is_member && (another_leads || self.epoch.is_none()) => {
                Part::Withdraw
            }
            Stage::Preparing if is_member => Part::Restore,
            Stage::Ready if is_member => Part::Offer,
            Stage::Switching if !self.converts() && self.successor_is(name) => {
                self.part_of_successor(cluster)
            }
            Stage::Switching if epoch.is_some() && self.released_copy().is_some() => Part::HandOver,
            _ if self.is_reserve(name) => Part::Keep,
            _ if self.must_refresh(name) => return Some((Part::Refresh, origin?.index)),
            _ if origin.is_some_and(|it| it.member == name && it.copy.is_none()) => Part::Install,
            _ if is_member && self.is_catching_up && another_leads => {
                return Some((Part::Refresh, self.id));
            }
            _ => return None,
        };
        Some((part, self.version))
    }

    fn part_of_successor(&self, cluster: &ClusterState) -> Part {
        // An election comes first, because its winner is known to have all commits for an undo.
        let nobody_is_eligible = cluster.decisions.last().is_some_and(|it| it.winner.is_none());
        match self.released_copy() {
            None => Part::Release,
            Some(_) if cluster.lease.is_none() && nobody_is_eligible => Part::Seize,
            Some(_) => Part::Keep,
        }
    }

    fn successor_is(&self, name: &str) -> bool {
        self.successor.as_ref().is_some_and(|side| side.member == name)
    }

    fn released_copy(&self) -> Option<CopyId> {
        self.successor.as_ref()?.copy
    }
}

/// Returns the reporting member with the most current WAL, or else the member that led last.
fn furthest<'a>(
    cluster: &'a ClusterState,
    report: impl Fn(RaftId) -> Option<&'a Facts>,
) -> Option<String> {
    let position = |facts: &Facts| match (&facts.sql, &facts.data) {
        (Some(sql), _) => Some((sql.timeline, sql.position())),
        (None, DataDirectory::Present { timeline, lsn, .. }) => Some((*timeline, *lsn)),
        (None, _) => None,
    };
    // An undo could not elect a member that has diverged.
    let report = |id| report(id).filter(|facts| !must_be_named(facts, cluster));
    let current = cluster.members.iter().filter(|(_, it)| cluster.withheld(&it.name).is_none());
    let positions = current.filter_map(|(id, it)| Some((position(report(*id)?)?, &it.name)));
    let winners = cluster.decisions.iter().rev().filter_map(|it| it.winner.as_ref());
    let origin = cluster.origin().map(|origin| &origin.member);
    let mut last = winners.take(1).chain(origin).filter(|it| cluster.withheld(it).is_none());
    positions.max().map(|(_, name)| name).or_else(|| last.next()).cloned()
}
