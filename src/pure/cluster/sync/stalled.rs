//! Detects a standby that is connected but confirms no WAL. PostgreSQL lists it as `streaming`
//! until `wal_sender_timeout`, and commits wait for it meanwhile.
use std::collections::BTreeMap;

use crate::cluster::facts::Facts;
use crate::cluster::facts::outage::Component;
use crate::cluster::facts::sql::{SqlFacts, Walsender};
use crate::cluster::state::ClusterState;
use crate::cluster::{Millis, RaftId};
use crate::config::POLL_MS_MAX;
use crate::postgres::wal::lsn::Lsn;

/// The state that replaces `streaming` in the row of such a standby.
pub const STALLED: &str = "stalled";

/// The time for which a standby that no voter hears must have confirmed nothing: two regular polls,
/// even if the first was late.
const LOST_STANDSTILL_MS: Millis = POLL_MS_MAX * 4 / 5;

/// The progress of the members that are behind the primary.
#[derive(Debug, Default)]
pub struct Confirmations {
    /// The position of each member that is suspected, and the time since which it has been there.
    suspected: BTreeMap<String, (Lsn, Millis)>,
    /// The same for all members that are behind, and whether their hosts were found to be lost.
    behind: BTreeMap<String, (Lsn, Millis, bool)>,
}

impl Confirmations {
    /// Records a poll of the primary, and marks the stalled members in `sql`, which then leave the
    /// synchronous set. `reports` are the unexpired reports, including the primary's.
    ///
    /// A standstill alone may be a fault of the primary, which then needs the standby as its
    /// successor. Another member must have confirmed more, or the standby must report the fault, or
    /// its report must show WAL whose confirmation has not arrived, or it must be `lost` to all
    /// voters. Only the first and the third of these need a standstill of `ttl`.
    pub fn mark<'a>(
        &mut self,
        now: Millis,
        ttl_ms: Millis,
        cluster: &ClusterState,
        (reports, lost): (impl Iterator<Item = &'a Facts>, &[RaftId]),
        sql: &mut SqlFacts,
    ) {
        let Confirmations { suspected: before, behind } = std::mem::take(self);
        let Some(sync) = &cluster.sync else { return };
        let reports: Vec<&Facts> = reports.collect();
        let report_of = |name: &str| reports.iter().copied().find(|facts| facts.name == name);
        let primary_works = !sql.in_recovery && !report_of(&sync.leader).is_some_and(Facts::hangs);
        let counts = |row: &Walsender| {
            row.state == "streaming" && cluster.member_named(&row.application_name).is_some()
        };
        let acknowledged = |row: &Walsender| row.acknowledged_lsn(&sql.synchronous_commit);
        let best = sql.replication.iter().filter(|row| counts(row)).map(acknowledged).max();
        for row in sql.replication.iter_mut().filter(|row| counts(row)) {
            let report = report_of(&row.application_name).filter(|_| primary_works);
            let has_fault = report.is_some_and(cannot_store_wal);
            let is_awaited = ["sync", "quorum"].contains(&&*row.sync_state);
            let position = if is_awaited || has_fault { acknowledged(row) } else { row.flush_lsn };
            let own =
                report.and_then(|it| it.sql.as_ref()).filter(|it| it.timeline == sql.timeline);
            let is_confirmation_lost = own.is_some_and(|own| {
                own.position() > row.flush_lsn || own.replay_lsn > acknowledged(row)
            });
            let has_evidence = has_fault || is_confirmation_lost;
            if Some(position) < best || has_evidence && position < sql.flush_lsn {
                let known = before.get(&row.application_name).filter(|(at, _)| *at == position);
                let since = known.map_or(now, |(_, since)| *since);
                self.suspected.insert(row.application_name.clone(), (position, since));
                // The first poll that shows the standby behind can be one interval late. A fault
                // has already lasted for some time when it is reported.
                let limit_ms = if has_fault { 0 } else { ttl_ms.saturating_sub(POLL_MS_MAX) };
                if now >= since + limit_ms.max(2 * POLL_MS_MAX) {
                    row.state = STALLED.into();
                }
            }
            let (name, position) = (&row.application_name, acknowledged(row));
            if position < sql.flush_lsn {
                let known = behind.get(name).filter(|(at, ..)| *at == position);
                let (_, since, was_lost) = known.copied().unwrap_or((position, now, false));
                let is_unheard = cluster.member_named(name).is_some_and(|it| lost.contains(&it.0));
                // A host that returns is stalled until its connection confirms WAL again.
                let is_lost =
                    was_lost || is_unheard && primary_works && now >= since + LOST_STANDSTILL_MS;
                self.behind.insert(name.clone(), (position, since, is_lost));
                if is_lost {
                    row.state = STALLED.into();
                }
            }
        }
    }
}

fn cannot_store_wal(standby: &Facts) -> bool {
    standby.has_outage(Component::Storage)
        || standby.sql.as_ref().is_some_and(|sql| sql.reception_stalled)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::state::{Member, Sync};

    /// Returns true if b, the only standby of a, is marked after two polls with these positions.
    fn is_marked(reports: &[Facts], positions: [u64; 2]) -> bool {
        is_marked_after(2 * POLL_MS_MAX, reports, positions)
    }

    fn is_marked_after(ms: Millis, reports: &[Facts], positions: [u64; 2]) -> bool {
        marks(reports, [(0, positions[0], false), (ms, positions[1], false)]).contains(&true)
    }

    /// Returns whether b is marked in each poll, given the poll's time, the position that b has
    /// confirmed, and whether b is lost.
    fn marks<const N: usize>(reports: &[Facts], polls: [(Millis, u64, bool); N]) -> [bool; N] {
        let members = [(2, Member { name: "b".into(), ..Member::default() })].into();
        let sync = Some(Sync { leader: "a".into(), ..Sync::default() });
        let cluster = ClusterState { members, sync, ..ClusterState::default() };
        let mut confirmations = Confirmations::default();
        polls.map(|(now, position, is_lost)| {
            let replication = vec![Walsender {
                application_name: "b".into(),
                state: "streaming".into(),
                sync_state: "sync".into(),
                flush_lsn: Lsn(position),
                ..Walsender::default()
            }];
            let mut sql = SqlFacts { flush_lsn: Lsn(9), replication, ..SqlFacts::default() };
            let lost = Vec::from_iter(is_lost.then_some(2));
            confirmations.mark(now, 30_000, &cluster, (reports.iter(), &lost), &mut sql);
            sql.replication[0].state == STALLED
        })
    }

    /// Promise P10.
    #[test]
    fn only_standby_is_stalled_if_it_reports_the_fault() {
        let healthy = |name: &str| Facts { name: name.into(), ..Facts::default() };
        let hung = |name| Facts { disk_hangs: true, ..healthy(name) };
        let sql = Some(SqlFacts { reception_stalled: true, ..SqlFacts::default() });
        assert!(is_marked(&[hung("b")], [5, 5]));
        assert!(is_marked(&[Facts { sql, ..healthy("b") }], [5, 5]));
        assert!(!is_marked(&[healthy("b")], [5, 5]));
        assert!(!is_marked(&[hung("b")], [5, 6]), "the standby is only slow");
        assert!(!is_marked(&[hung("b")], [9, 9]), "no commit waits");
        assert!(!is_marked(&[hung("a"), hung("b")], [5, 5]), "the standby may recover first");
    }

    /// The primary writes no more WAL while its only client waits. Promise P10.
    #[test]
    fn only_standby_is_stalled_if_its_confirmation_is_lost() {
        let has = |timeline, lsn| {
            let receive_lsn = Lsn(lsn);
            let sql = SqlFacts { in_recovery: true, timeline, receive_lsn, ..SqlFacts::default() };
            Facts { name: "b".into(), sql: Some(sql), ..Facts::default() }
        };
        assert!(is_marked_after(30_000, &[has(0, 9)], [5, 5]));
        assert!(!is_marked_after(20_000, &[has(0, 9)], [5, 5]), "the link may only stall");
        assert!(!is_marked_after(30_000, &[has(0, 9)], [5, 6]), "the link is only slow");
        assert!(!is_marked_after(30_000, &[has(0, 5)], [5, 5]), "the primary may be at fault");
        assert!(!is_marked_after(30_000, &[has(1, 9)], [5, 5]), "the WAL is of another timeline");
        let hung = Facts { name: "a".into(), disk_hangs: true, ..Facts::default() };
        assert!(!is_marked_after(30_000, &[hung, has(0, 9)], [5, 5]));
    }

    /// Promise P10.
    #[test]
    fn lost_standby_is_stalled_until_it_confirms_again() {
        let polls = [(0, 5, false), (2_000, 5, false), (2_500, 5, true), (4_000, 5, false)];
        assert_eq!(marks(&[], polls), [false, false, true, true]);
        assert_eq!(marks(&[], [polls[0], polls[2], (4_000, 6, false)]), [false, true, false]);
        let never = |reports: &[Facts], [first, second]: [u64; 2]| {
            marks(reports, [(0, first, true), (5_000, second, true)]) == [false; 2]
        };
        assert!(never(&[], [5, 6]), "only the standby's daemon is down");
        assert!(never(&[], [9, 9]) && never(&[], [9, 5]), "the primary was idle");
        let hung = Facts { name: "a".into(), disk_hangs: true, ..Facts::default() };
        assert!(never(&[hung], [5, 5]), "the standby may have to replace the primary");
    }
}
