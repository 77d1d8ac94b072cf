//! Recognizes a last primary or an elected member that has lost WAL, and so cannot be assumed to
//! have every commit.
use super::{Candidate, EffectivePosition, Election};
use crate::cluster::failover::lost_wal::elected::Elected;
use crate::cluster::failover::lost_wal::standby_position;
use crate::postgres::wal::PAGE_BYTES;
use crate::postgres::wal::lsn::Lsn;

/// Returns the number of WAL bytes that the leader of the synchronous set has written beyond
/// `position`. Returns 0 for any other member, and if no other member has PostgreSQL.
pub(super) fn lost_bytes(election: &Election, all: &[Candidate], name: &str, position: Lsn) -> u64 {
    let others = || all.iter().filter(|it| it.member.name != name && !it.member.witness);
    let was_primary = election.cluster.sync.as_ref().is_some_and(|sync| sync.leader == name);
    let led_on = election.led_on.or_else(|| own_timeline(election, all, name));
    let Some(timeline) = led_on.filter(|_| was_primary && others().count() > 0) else {
        return 0;
    };
    let received = others().filter_map(|it| standby_position(election.cluster, it.fresh?));
    let received = received.filter(|(on, _)| *on == timeline).map(|(_, at)| at);
    // At a page boundary, the last known LSN may be inside a record that was never completed.
    let reported =
        election.led_on.map(|_| election.optime).filter(|at| !at.0.is_multiple_of(PAGE_BYTES));
    received.chain(reported).max().map_or(0, |written| written.since(position))
}

/// Returns the position for which a member was elected, if its WAL now ends before it. That no
/// longer matters once a later timeline has begun, or if no other member has PostgreSQL.
pub(super) fn lost_since_election(
    election: &Election,
    name: &str,
    position: EffectivePosition,
) -> Option<Elected> {
    let elected = Elected::of(election.cluster, name).filter(|it| it.lost_bytes(position) > 0)?;
    let current = election.timeline.max(election.timelines.newest().unwrap_or(0));
    let has_others = election.cluster.members.values().any(|it| it.name != name && !it.witness);
    (has_others && elected.timeline >= current).then_some(elected)
}

/// Returns the timeline that the leader of the synchronous set has written, if no daemon remembers
/// its reports. A leader that has named its standbys has been promoted. If an operator has promoted
/// it again since, it led on the parent timeline.
fn own_timeline(election: &Election, all: &[Candidate], name: &str) -> Option<u32> {
    let cluster = election.cluster;
    cluster.sync.as_ref().filter(|sync| sync.timeline == 0 && cluster.standby.is_none())?;
    let sql = all.iter().find(|it| it.member.name == name)?.fresh?.sql.as_ref()?;
    let timeline = if sql.wrote_without_lease() { sql.left?.timeline } else { sql.timeline };
    (sql.timeline >= election.timeline.max(cluster.binds_from)).then_some(timeline)
}
