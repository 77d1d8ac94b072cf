//! Confirms the removal of a synchronous standby, whose reason may be a mix of old and new facts.
//!
//! A standby notices a crash of the primary before the primary's next poll does. Removing it then
//! would leave no member to promote. A removal therefore waits for a successful poll of the primary
//! that began after the removal was first due.
//!
//! The opposite order occurs when a standby reconnects: the primary sees its stream, but its last
//! report shows none. The removal then also waits for another report of that standby, until
//! the last report expires.
use super::SyncStep;
use super::candidates::reports_streaming;
use crate::cluster::RaftId;
use crate::cluster::facts::Facts;
use crate::cluster::facts::poll_sequence::PollSequence;
use crate::cluster::state::ClusterState;
use crate::postgres::guc::sync_standby_names;

/// The work that a postponed step waits for. The driver starts it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Inquiry {
    /// A poll of the local PostgreSQL.
    Poll,
    /// A report of this member.
    Report(RaftId),
    /// An immediate attempt of the local standby to connect to its upstream.
    Reconnect,
}

/// The removal that the primary is confirming, if any.
#[derive(Debug, Default)]
pub struct Removals(Option<Pending>);

#[derive(Debug)]
struct Pending {
    sync_version: u64,
    names: Vec<String>,
    /// The number of the last poll that had begun when the removal was first due.
    last_poll: u64,
    /// The member and serial number of each report that contradicted a later poll. `None` until
    /// that poll has finished.
    doubted: Option<Vec<(RaftId, u64)>>,
}

impl Removals {
    /// Clears `step` if it is a removal that is not confirmed yet. Must be called with every
    /// computed step, and with the `members` from which it was computed, including this node. The
    /// reports of the `silent` members have expired.
    pub fn review(
        &mut self,
        step: &mut Option<SyncStep>,
        cluster: &ClusterState,
        members: &[&Facts],
        silent: &[RaftId],
        polls: PollSequence,
    ) -> Vec<Inquiry> {
        let names = removed(step.as_ref(), cluster, members);
        self.0.take_if(|it| (it.sync_version, &it.names) != (cluster.sync_version, &names));
        if names.is_empty() {
            return Vec::new();
        }
        let Some(pending) = &mut self.0 else {
            let (sync_version, last_poll) = (cluster.sync_version, polls.last_started());
            (self.0, *step) =
                (Some(Pending { sync_version, names, last_poll, doubted: None }), None);
            return vec![Inquiry::Poll];
        };
        if polls.last_reported() <= pending.last_poll {
            *step = None;
            return Vec::new();
        }
        let mut now = contradicting(&names, cluster, members);
        now.retain(|(id, _)| !silent.contains(id));
        let is_first = pending.doubted.is_none();
        let doubted = pending.doubted.get_or_insert_with(|| now.clone());
        if now.iter().any(|report| doubted.contains(report)) {
            *step = None;
        }
        now.iter().filter(|_| is_first).map(|(id, _)| Inquiry::Report(*id)).collect()
    }
}

fn leader<'a>(cluster: &ClusterState, members: &[&'a Facts]) -> Option<&'a Facts> {
    let name = &cluster.sync.as_ref()?.leader;
    members.iter().copied().find(|facts| facts.name == *name)
}

/// Returns the standbys that `step` removes from the set. Returns none if PostgreSQL no longer
/// waits for one of them, because that standby must leave at once.
pub(super) fn removed(
    step: Option<&SyncStep>,
    cluster: &ClusterState,
    members: &[&Facts],
) -> Vec<String> {
    let (Some(SyncStep::Publish(Some(new))), Some(old)) = (step, &cluster.sync) else {
        return Vec::new();
    };
    let sql = leader(cluster, members).and_then(|facts| facts.sql.as_ref());
    let setting = sql.and_then(|sql| sync_standby_names::read(&sql.synchronous_standby_names));
    let (_, awaited) = setting.unwrap_or_default();
    let names = old.sync_standby.iter().filter(|name| !new.sync_standby.contains(name));
    let may_wait = old.leader == new.leader && names.clone().all(|name| awaited.contains(name));
    names.filter(|_| may_wait).cloned().collect()
}

/// Returns the reports in which one of `names` does not stream although the leader sees a stream.
fn contradicting(
    names: &[String],
    cluster: &ClusterState,
    members: &[&Facts],
) -> Vec<(RaftId, u64)> {
    let sql = leader(cluster, members).and_then(|facts| facts.sql.as_ref());
    let has_stream = |name: &str| {
        let mut rows = sql.iter().flat_map(|sql| &sql.replication);
        rows.any(|row| row.application_name.eq_ignore_ascii_case(name))
    };
    let standbys = members.iter().filter(|it| names.contains(&it.name) && has_stream(&it.name));
    standbys.filter(|it| !reports_streaming(it)).map(|it| (it.raft_id, it.serial)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::facts::sql::SqlFacts;
    use crate::cluster::sync::next_step;
    use crate::cluster::sync::tests::{
        LEADER, copy_of, dynamic, leading, member, published, with_standbys,
    };
    use crate::config::SynchronousMode;

    /// A primary whose synchronous standby is b.
    #[derive(Default)]
    struct Primary {
        removals: Removals,
        polls: PollSequence,
        silent: Vec<RaftId>,
    }

    impl Primary {
        fn poll(&mut self) {
            let number = self.polls.begin();
            self.polls.is_newest(number);
        }

        /// Returns the reviewed step for the primary's facts and a report of b.
        fn step(&mut self, sql: Option<SqlFacts>, b: &Facts) -> (Option<SyncStep>, Vec<Inquiry>) {
            let (cluster, dynamic) = (with_standbys(&["b"]), dynamic(SynchronousMode::On));
            let a = Facts { sql, ..member(LEADER, SqlFacts::default()) };
            let (own, members) = ((LEADER, copy_of(LEADER)), [&a, b]);
            let mut step =
                a.sql.as_ref().and_then(|sql| next_step(own, &cluster, &dynamic, sql, &members));
            let inquiries =
                self.removals.review(&mut step, &cluster, &members, &self.silent, self.polls);
            (step, inquiries)
        }
    }

    fn disconnected(serial: u64) -> Facts {
        let sql = Some(SqlFacts { in_recovery: true, ..SqlFacts::default() });
        Facts { raft_id: 2, serial, sql, ..member("b", SqlFacts::default()) }
    }

    fn without_stream() -> Option<SqlFacts> {
        Some(SqlFacts { replication: Vec::new(), ..leading("b") })
    }

    /// Promises P2 and P7.
    #[test]
    fn crash_of_primary_removes_no_standby() {
        let mut primary = Primary::default();
        let before_crash = primary.polls.begin();
        assert_eq!(primary.step(without_stream(), &disconnected(1)), (None, vec![Inquiry::Poll]));
        primary.polls.is_newest(before_crash);
        assert_eq!(primary.step(without_stream(), &disconnected(2)), (None, Vec::new()));
        primary.poll();
        assert_eq!(primary.step(None, &disconnected(3)), (None, Vec::new()));
    }

    #[test]
    fn lost_standby_is_removed_after_one_poll() {
        let mut primary = Primary::default();
        primary.step(without_stream(), &disconnected(1));
        primary.poll();
        assert_eq!(primary.step(without_stream(), &disconnected(1)), (published(&[]), Vec::new()));
    }

    /// If the next report shows no stream either, another server streams under the member's name.
    #[test]
    fn report_from_before_reconnection_removes_no_standby() {
        let streaming = member("b", SqlFacts { in_recovery: true, ..SqlFacts::default() });
        for (next_report, step) in [(streaming, None), (disconnected(2), published(&[]))] {
            let (mut primary, sql) = (Primary::default(), || Some(leading("b")));
            assert_eq!(primary.step(sql(), &disconnected(1)), (None, vec![Inquiry::Poll]));
            primary.poll();
            assert_eq!(primary.step(sql(), &disconnected(1)), (None, vec![Inquiry::Report(2)]));
            assert_eq!(primary.step(sql(), &disconnected(1)), (None, Vec::new()));
            assert_eq!(primary.step(sql(), &next_report), (step, Vec::new()));
        }
    }

    /// Promise P10.
    #[test]
    fn wait_for_another_report_ends_when_report_expires() {
        let (mut primary, sql) = (Primary::default(), || Some(leading("b")));
        primary.step(sql(), &disconnected(1));
        primary.poll();
        assert_eq!(primary.step(sql(), &disconnected(1)), (None, vec![Inquiry::Report(2)]));
        primary.silent = vec![2];
        assert_eq!(primary.step(sql(), &disconnected(1)), (published(&[]), Vec::new()));
    }

    /// Promise P2.
    #[test]
    fn standby_that_commits_do_not_wait_for_is_removed_at_once() {
        let (step, _) = Primary::default().step(Some(leading("")), &disconnected(1));
        assert_eq!(step, published(&[]));
    }
}
