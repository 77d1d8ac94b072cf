//! Keeps the synchronous_standby_names of an adopted primary until its standbys are adopted too.
//!
//! A standby whose daemon has not started is not a candidate, and a standby reconnects once when
//! its daemon takes over. The usual rules would clear the setting in both cases. Only changes of
//! the setting are postponed, which is always safe: the replicated set relies on the setting that
//! PostgreSQL shows.
use super::SyncStep;
use crate::cluster::Millis;
use crate::cluster::facts::sql::SqlFacts;
use crate::cluster::facts::{Facts, Phase};
use crate::config::{Dynamic, SynchronousMode};
use crate::postgres::guc::sync_standby_names::read;

/// Time for which the standbys must have followed under their daemons. It covers the reconnection.
const SETTLE_MS: Millis = 3_000;
/// The shortest time for which commits wait for missing standbys. A longer ttl extends it.
const ABSENCE_MS_MIN: Millis = 10_000;
/// Time after which members may replace a standby that has no daemon, so that failover is possible.
const REPLACE_MS: Millis = 60_000;

/// The leader's observations since the adoption. Times are CLOCK_BOOTTIME, in ms.
#[derive(Clone, Debug, Default)]
pub struct InheritedNames {
    /// The setting and the time of the first observation.
    first: Option<(String, Millis)>,
    /// Since when too few of the named standbys have been streaming.
    absent_since: Option<Millis>,
    /// Since when all named standbys that stream have been following under their daemons.
    settled_since: Option<Millis>,
}

impl InheritedNames {
    /// Records the leader's facts. Returns false once the usual rules apply.
    pub fn observe(
        &mut self,
        sql: &SqlFacts,
        members: &[&Facts],
        dynamic: &Dynamic,
        now: Millis,
    ) -> bool {
        let setting = &sql.synchronous_standby_names;
        let is_unchanged = self.first.get_or_insert_with(|| (setting.clone(), now)).0 == *setting;
        let Some((count, names)) = read(setting).filter(|_| !super::waits_for_nobody(setting))
        else {
            return false;
        };
        let streams = |name: &&String| {
            let mut rows = sql.replication.iter().filter(|row| row.state == "streaming");
            rows.any(|row| row.application_name.eq_ignore_ascii_case(name))
        };
        let member = |name: &String| members.iter().find(|it| it.name.eq_ignore_ascii_case(name));
        let follows = |name: &String| member(name).is_some_and(|it| it.phase == Phase::Following);
        let stops = |facts: &&Facts| facts.leaving || facts.phase == Phase::Restarting;
        let is_absent = names.iter().filter(streams).count() < count;
        let is_settled = !is_absent && names.iter().filter(streams).all(follows);
        self.absent_since = is_absent.then(|| self.absent_since.unwrap_or(now));
        self.settled_since = is_settled.then(|| self.settled_since.unwrap_or(now));
        let has_lasted = |since: Option<Millis>, ms: Millis| since.is_some_and(|at| now >= at + ms);
        is_unchanged
            && dynamic.synchronous_mode != SynchronousMode::Off
            && !names.iter().filter_map(member).any(stops)
            && !has_lasted(self.absent_since, dynamic.ttl_ms.max(ABSENCE_MS_MIN))
            && !has_lasted(self.settled_since, SETTLE_MS)
    }

    /// Returns true if `step` must wait.
    pub fn postpones(&self, step: &SyncStep, now: Millis) -> bool {
        let (SyncStep::Apply(next), Some((setting, since))) = (step, &self.first) else {
            return false;
        };
        let count = |setting: &str| {
            read(setting).filter(|_| !super::waits_for_nobody(setting)).map(|(count, _)| count)
        };
        now < since + REPLACE_MS || count(next) < count(setting)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::facts::sql::Walsender;
    use crate::cluster::sync::STRICT_PLACEHOLDER;

    /// Observes a leader that waits for `b`, whose daemon is in `phase` if it runs.
    fn holds(names: &mut InheritedNames, streams: bool, phase: Option<Phase>, now: Millis) -> bool {
        let (application_name, state) = (String::from("b"), String::from("streaming"));
        let row = Walsender { application_name, state, ..Walsender::default() };
        let sql = SqlFacts {
            synchronous_standby_names: String::from("ANY 1 (b,gone)"),
            replication: streams.then_some(row).into_iter().collect(),
            ..SqlFacts::default()
        };
        let b = phase.map(|phase| Facts { name: "b".into(), phase, ..Facts::default() });
        let dynamic = Dynamic { synchronous_mode: SynchronousMode::Quorum, ..Dynamic::default() };
        names.observe(&sql, &b.iter().collect::<Vec<_>>(), &dynamic, now)
    }

    #[test]
    fn setting_is_never_weakened_while_standby_streams_without_daemon() {
        let mut names = InheritedNames::default();
        assert!(holds(&mut names, true, None, 0) && holds(&mut names, true, None, 10 * REPLACE_MS));
        let waits = |next: &str, now| names.postpones(&SyncStep::Apply(next.into()), now);
        assert!(waits("", REPLACE_MS) && waits(STRICT_PLACEHOLDER, REPLACE_MS));
        assert!(waits("c", REPLACE_MS - 1) && !waits("c", REPLACE_MS));
        assert!(!names.postpones(&SyncStep::Publish(None), 0));
    }

    #[test]
    fn setting_outlasts_reconnection_of_adopted_standby() {
        let (mut names, following) = (InheritedNames::default(), Some(Phase::Following));
        assert!(holds(&mut names, true, following, 0));
        assert!(holds(&mut names, false, following, 1_000));
        assert!(holds(&mut names, true, following, SETTLE_MS));
        assert!(!holds(&mut names, true, following, 2 * SETTLE_MS));
    }

    #[test]
    fn commits_do_not_wait_indefinitely_for_missing_or_stopping_standby() {
        let mut names = InheritedNames::default();
        assert!(holds(&mut names, false, None, 0));
        assert!(!holds(&mut names, false, None, ABSENCE_MS_MIN));
        assert!(!holds(&mut InheritedNames::default(), true, Some(Phase::Restarting), 0));
    }
}
