//! Eligibility under quorum commit, where the Raft log guarantees that all but `quorum` members of
//! the synchronous set hold every acknowledged commit.
use super::position::{effective_position, position_on_leader_history};
use super::reverted::{lost_bytes, lost_since_election};
use super::{Candidate, EffectivePosition, Election, Ineligible};
use crate::cluster::consistency::has_misleading_position;
use crate::cluster::facts::Facts;
use crate::cluster::state::Sync;
use crate::postgres::state::PgState;

/// Checks that the candidate, whose effective position is `own`, holds every acknowledged commit.
/// Either enough members of the set must respond that one of them certainly holds everything, or
/// the last leader must respond. None of them may be ahead of the candidate. Members that may not
/// lead are included (QC-36, QC-50), but members that may still confirm commits are not.
///
/// # Errors
/// Returns an error if too few members respond, or if one of them is ahead or still streams from
/// the last leader.
pub(super) fn holds_everything(
    election: &Election,
    all: &[Candidate],
    sync: &Sync,
    (evaluated, own): (&str, EffectivePosition),
) -> Result<(), Ineligible> {
    let reported = |name: &String| {
        let member = all.iter().find(|candidate| candidate.member.name == *name)?;
        Some((member, member.fresh?))
    };
    let position = |name: &String| {
        let (member, facts) = reported(name).filter(|(_, facts)| has_detached(sync, facts))?;
        position(election, sync, member, facts)
    };
    // A standby may have confirmed commits in the WAL that it has lost since its election.
    let confirmed = |name: &String| {
        let at = position(name)?;
        Some(lost_since_election(election, name, at).map_or(at, |it| (it.timeline, it.lsn)))
    };
    let positions: Vec<(&String, EffectivePosition)> =
        sync.sync_standby.iter().filter_map(|name| Some((name, confirmed(name)?))).collect();
    let (answered, needed) = (positions.len(), sync.quorum as usize + 1);
    // A running leader sends its remaining WAL before its shutdown completes.
    let leader = position(&sync.leader).filter(|_| !election.leader_runs);
    let leader = leader.filter(|(_, at)| lost_bytes(election, all, &sync.leader, *at) == 0);
    if leader.is_none() && answered < needed {
        // A rebuilt member does not count even after it has detached, so it is not the cause.
        let streams = |name: &&String| {
            reported(name).is_some_and(|(_, facts)| {
                facts.sql.is_some() && is_recorded_copy(sync, facts) && !has_detached(sync, facts)
            })
        };
        // Report the candidate itself first if it is still streaming.
        let first = sync.sync_standby.iter().filter(streams).min_by_key(|name| *name != evaluated);
        return Err(match first {
            Some(name) if name == evaluated => Ineligible::Streams,
            Some(name) => Ineligible::StillStreams { name: name.clone() },
            None => Ineligible::NoQuorum { answered, needed },
        });
    }
    // The WAL that only the last leader has was never acknowledged. It is no reason to wait for a
    // member that cannot lead again.
    let is_excluded = |(_, facts)| election.cluster.sorts_differently(facts);
    let leader =
        leader.filter(|_| answered < needed || !reported(&sync.leader).is_some_and(is_excluded));
    let all_positions = positions.into_iter().chain(leader.map(|at| (&sync.leader, at)));
    match all_positions.filter(|_| !election.leader_runs).find(|(_, at)| *at > own) {
        Some((name, (_, at))) => {
            Err(Ineligible::BehindAnother { name: name.clone(), position: at })
        }
        None => Ok(()),
    }
}

/// Returns true once the member confirms nothing further to the leader of this set, so that its
/// position is final. For that leader itself, this is the case once it is a standby.
fn has_detached(sync: &Sync, facts: &Facts) -> bool {
    if facts.name == sync.leader && sync.ended_at > 0 {
        return facts.sql.as_ref().is_some_and(|sql| sql.in_recovery);
    }
    facts.detached_at >= sync.ended_at
}

/// Returns false if the member's data directory was replaced after it became synchronous.
fn is_recorded_copy(sync: &Sync, facts: &Facts) -> bool {
    sync.copies.get(&facts.name).is_none_or(|copy| *copy == facts.copy)
}

/// Returns the member's effective position. Returns `None` if its PostgreSQL does not respond, its
/// data directory was replaced, it may hold more WAL than it reports, or its timeline is unknown.
fn position(
    election: &Election,
    sync: &Sync,
    candidate: &Candidate,
    facts: &Facts,
) -> Option<EffectivePosition> {
    let sql = facts.sql.as_ref().filter(|_| facts.state == PgState::Running)?;
    let (timeline, position) = position_on_leader_history(election, candidate.member, sql)?;
    let at = effective_position(election, candidate.member, timeline, position);
    let is_known = !sql.end_is_unknown && !has_misleading_position(facts, election.cluster);
    at.ok().filter(|_| is_recorded_copy(sync, facts) && is_known)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::facts::sql::SqlFacts;
    use crate::cluster::state::{ClusterState, Member};
    use crate::config::Dynamic;
    use crate::postgres::wal::lsn::Lsn;

    fn at(position: u64) -> Facts {
        let receive_lsn = Lsn(position);
        let sql = SqlFacts { in_recovery: true, timeline: 3, receive_lsn, ..SqlFacts::default() };
        Facts { state: PgState::Running, sql: Some(sql), ..Facts::default() }
    }

    /// Evaluates member b, which is at LSN 50, given the facts of a, b and c. The synchronous set
    /// has leader a and standbys b and c, and records the copy ID 0 for c.
    fn evaluate(
        ended_at: u64,
        reported: [Option<Facts>; 3],
        leader_runs: bool,
    ) -> Result<(), Ineligible> {
        let (cluster, dynamic) = (ClusterState::default(), Dynamic::default());
        let (leader, sync_standby) = ("a".into(), vec![String::from("b"), String::from("c")]);
        let copies = [(String::from("c"), 0)].into();
        let sync = Sync { leader, sync_standby, quorum: 1, ended_at, copies, ..Sync::default() };
        let members = ["a", "b", "c"].map(|name| Member { name: name.into(), ..Member::default() });
        let all = [0, 1, 2].map(|at: usize| {
            let fresh = reported[at].as_ref();
            Candidate { id: at as u64, member: &members[at], fresh }
        });
        let election = Election {
            cluster: &cluster,
            dynamic: &dynamic,
            timelines: &cluster.timelines,
            optime: Lsn(50),
            timeline: 3,
            led_on: None,
            wanted: None,
            forced: false,
            is_scheduled: false,
            leader_runs,
        };
        holds_everything(&election, &all, &sync, ("b", (3, Lsn(50))))
    }

    /// A last leader that has stopped writing holds every commit itself.
    /// Spec: QC-36, QC-38.
    #[test]
    fn stopped_last_leader_replaces_quorum() {
        let evaluated = |leader: Option<u64>, other: Option<u64>, leader_runs| {
            evaluate(0, [leader.map(at), Some(at(50)), other.map(at)], leader_runs)
        };
        let few = Ineligible::NoQuorum { answered: 1, needed: 2 };
        assert_eq!(evaluated(Some(50), None, false), Ok(()));
        assert_eq!(evaluated(None, None, false), Err(few.clone()));
        assert_eq!(evaluated(Some(50), None, true), Err(few));
        assert_eq!(
            (evaluated(None, Some(50), false), evaluated(None, Some(60), true)),
            (Ok(()), Ok(()))
        );
        let (name, position) = (String::from("a"), Lsn(60));
        let behind = Ineligible::BehindAnother { name, position };
        assert_eq!(evaluated(Some(60), None, false), Err(behind));
    }

    /// The last leader may only be suspended. With a standby that still streams, it could
    /// acknowledge commits that the next leader lacks. Promise P2.
    #[test]
    fn member_that_still_streams_is_not_counted() {
        let (few, end) = (Ineligible::NoQuorum { answered: 1, needed: 2 }, 30);
        let named =
            |name: &str, detached_at| Some(Facts { name: name.into(), detached_at, ..at(50) });
        let evaluated = |b, c| evaluate(end, [None, named("b", b), named("c", c)], false);
        let other = Err(Ineligible::StillStreams { name: "c".into() });
        assert_eq!(evaluated(30, 31), Ok(()));
        assert_eq!((evaluated(30, 29), evaluated(0, 30)), (other, Err(Ineligible::Streams)));
        assert_eq!(evaluated(0, 29), Err(Ineligible::Streams), "both are still streaming");
        let rebuilt = named("c", 0).map(|facts| Facts { copy: 8, ..facts });
        assert_eq!(evaluate(end, [None, named("b", 30), rebuilt], false), Err(few.clone()));
        // The last leader has resumed, and is either still writing or has become a standby.
        let with_resumed_leader = |in_recovery| {
            let sql = SqlFacts { in_recovery, timeline: 3, ..SqlFacts::default() };
            let leader = named("a", 0).map(|facts| Facts { sql: Some(sql), ..facts });
            evaluate(end, [leader, named("b", 30), None], false)
        };
        assert_eq!((with_resumed_leader(true), with_resumed_leader(false)), (Ok(()), Err(few)));
    }

    #[test]
    fn position_requires_recorded_copy_and_response() {
        let (cluster, dynamic) = (ClusterState::default(), Dynamic::default());
        let (last, request) = (Default::default(), Default::default());
        let about = (&last, &cluster.timelines);
        let election = Election::of_request((&cluster, &dynamic), about, &request);
        let sync = Sync { copies: [(String::from("b"), 7)].into(), ..Sync::default() };
        let member = Member::default();
        let found = |facts: Facts| {
            let candidate = Candidate { id: 1, member: &member, fresh: None };
            position(&election, &sync, &candidate, &facts)
        };
        let named = |name: &str, copy| Facts { name: name.into(), copy, ..at(50) };
        assert_eq!((found(named("b", 7)), found(named("b", 8))), (Some((3, Lsn(50))), None));
        assert_eq!(
            found(named("c", 8)),
            Some((3, Lsn(50))),
            "no copy ID was recorded for this member"
        );
        assert_eq!(found(Facts { state: PgState::Stopped, ..named("b", 7) }), None);
        let mut late = named("b", 7);
        late.sql.iter_mut().for_each(|sql| sql.end_is_unknown = true);
        assert_eq!(found(late), None, "the member may have confirmed more WAL");
    }
}
