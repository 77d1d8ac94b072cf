//! Makes a replica connect as soon as its primary has become writable.
//!
//! After a failed connection, PostgreSQL sleeps for `wal_retrieve_retry_interval`, and the first
//! commits of the primary would wait as long. The primary also needs the replica's next report to
//! record it in the synchronous set.
use super::first_standbys::WritableRun;
use super::removal::Inquiry;
use crate::cluster::Millis;
use crate::cluster::facts::Facts;

/// The intervals between the attempts. An attempt has no effect while PostgreSQL is still waiting
/// for the result of an earlier connection.
const DELAYS_MS: [Millis; 4] = [40, 40, 80, 160];

/// A replica's attempts to connect to a new primary.
#[derive(Debug, Default)]
pub(crate) struct Reconnection {
    run: WritableRun,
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
        if self.run.begins(leader) {
            self.next = Some((0, now));
        }
        let Some((attempt, _)) = self.next.take_if(|(_, at)| now >= *at) else { return Vec::new() };
        let standby = own.sql.as_ref().filter(|sql| sql.in_recovery && !own.tags.nostream());
        let primary = leader.and_then(|it| it.sql.as_ref()).filter(|sql| !sql.in_recovery);
        let Some((standby, primary)) = standby.zip(primary) else { return Vec::new() };
        // The poll that follows the second attempt is the first that cannot show the old stream.
        if attempt > 1 && standby.streams_on(primary.timeline) {
            return Vec::new();
        }
        self.next = DELAYS_MS.get(attempt).map(|delay| (attempt + 1, now + delay));
        let is_connected = primary.replication.iter().any(|row| row.application_name == own.name);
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
        Facts { sql: Some(sql), ..Facts::default() }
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
        assert_eq!(attempts(&mut seen, &Facts::default(), None), [0; 0], "a backend has crashed");
        assert_eq!(attempts(&mut seen, &primary("2"), Some("streaming")), [0, 40]);
    }
}
