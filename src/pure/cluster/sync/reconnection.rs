//! Makes a replica connect as soon as its primary has become writable.
//!
//! After a failed connection, PostgreSQL sleeps for `wal_retrieve_retry_interval`, and the first
//! commits of the primary would wait as long. The primary also needs the replica's next report to
//! record it in the synchronous set.
use super::first_standbys::WritableRun;
use super::removal::Inquiry;
use crate::cluster::Millis;
use crate::cluster::facts::Facts;
use crate::cluster::state::ClusterState;
use crate::postgres::state::{PgState, Role};

/// The intervals between the attempts. An attempt has no effect while PostgreSQL is still waiting
/// for the result of an earlier connection.
const DELAYS_MS: [Millis; 4] = [40, 40, 80, 160];

/// Returns true while the first commits of a new primary may wait for a replica to begin its
/// timeline. Filling that timeline's first segment with zeros would delay them by about as long as
/// the promotion, so the replica runs with `wal_init_zero = off` meanwhile.
pub fn awaits_new_timeline(cluster: &ClusterState) -> bool {
    let is_pending = |timeline| timeline != 0 && cluster.timelines.began(timeline).is_none();
    let is_new = cluster.sync.as_ref().is_some_and(|it| it.is_first() || is_pending(it.timeline));
    is_new && cluster.lease.is_some() && cluster.standby.is_none()
}

/// A replica's attempts to connect to a new primary.
#[derive(Debug, Default)]
pub(crate) struct Reconnection {
    run: WritableRun,
    /// Whether the leader's last report showed a running primary. After a start, that report
    /// precedes the first poll.
    is_up: bool,
    /// The number and the time of the next attempt.
    next: Option<(usize, Millis)>,
}

impl Reconnection {
    /// Returns the work that is due. `leader` is the report of another member that leads in a
    /// synchronous mode.
    pub(crate) fn review(
        &mut self,
        own: &Facts,
        leader: Option<&Facts>,
        now: Millis,
    ) -> Vec<Inquiry> {
        let is_up =
            leader.is_some_and(|it| it.state == PgState::Running && it.role == Role::Primary);
        let was_up = std::mem::replace(&mut self.is_up, is_up);
        if self.run.begins(leader) || is_up && !was_up {
            self.next = Some((0, now));
        }
        let Some((attempt, _)) = self.next.take_if(|(_, at)| now >= *at) else { return Vec::new() };
        let standby = own.sql.as_ref().filter(|sql| sql.in_recovery && !own.tags.nostream());
        let Some(standby) = standby.filter(|_| is_up) else { return Vec::new() };
        let primary = leader.and_then(|it| it.sql.as_ref());
        // The poll that follows the second attempt is the first that cannot show the old stream.
        if attempt > 1 && primary.is_some_and(|sql| standby.streams_on(sql.timeline)) {
            return Vec::new();
        }
        self.next = DELAYS_MS.get(attempt).map(|delay| (attempt + 1, now + delay));
        let mut rows = primary.iter().flat_map(|sql| &sql.replication);
        let is_connected = rows.any(|row| row.application_name == own.name);
        let work = [(!is_connected, Inquiry::Reconnect), (attempt > 0, Inquiry::Poll)];
        work.into_iter().filter_map(|(is_due, work)| is_due.then_some(work)).collect()
    }

    /// Returns the time of the next attempt.
    pub(crate) fn due_at(&self) -> Option<Millis> {
        self.next.map(|(_, at)| at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::facts::sql::SqlFacts;

    fn primary(started: &str) -> Facts {
        let sql = SqlFacts { postmaster_start_time: started.into(), ..SqlFacts::default() };
        Facts { state: PgState::Running, role: Role::Primary, sql: Some(sql), ..Facts::default() }
    }

    /// Returns the times in the first second at which the replica is woken.
    fn attempts(seen: &mut Reconnection, leader: &Facts, state: Option<&str>) -> Vec<Millis> {
        let replication_state = state.map(str::to_owned);
        let sql = SqlFacts { in_recovery: true, replication_state, ..SqlFacts::default() };
        let own = Facts { name: "b".into(), sql: Some(sql), ..Facts::default() };
        let wakes =
            |now: &Millis| seen.review(&own, Some(leader), *now).contains(&Inquiry::Reconnect);
        (0..1_000).filter(wakes).collect()
    }

    /// Promises P10 and P12.
    #[test]
    fn replica_is_woken_a_few_times_after_each_start_of_the_primary() {
        let mut seen = Reconnection::default();
        assert_eq!(attempts(&mut seen, &primary("1"), None), [0, 40, 80, 160, 320]);
        assert_eq!(attempts(&mut seen, &primary("1"), None), [0; 0]);
        assert_eq!(attempts(&mut seen, &primary("2"), Some("streaming")), [0, 40]);
        assert_eq!(attempts(&mut seen, &Facts::default(), None), [0; 0], "the server is down");
        let unpolled = Facts { sql: None, ..primary("2") };
        assert_eq!(attempts(&mut seen, &unpolled, None), [0, 40, 80, 160, 320]);
        assert_eq!(attempts(&mut seen, &primary("2"), Some("streaming")), [0, 40]);
    }
}
