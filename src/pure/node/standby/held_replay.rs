//! Decides when queries on a standby must give way, because the primary needs that standby.
//!
//! PostgreSQL starts a WAL receiver, or points it at another server, only when replay needs more
//! WAL. A standby whose replay waits for a query therefore does not connect after a failover or a
//! lost connection. The operator has allowed that wait with `max_standby_streaming_delay`, so it is
//! ended only while the primary lacks a synchronous standby. A pause or a delay of replay is never
//! ended, because it may be the only protection against a mistake on the primary.
use std::cmp::Reverse;

use crate::cluster::Millis;
use crate::cluster::facts::Facts;
use crate::cluster::facts::sql::{SqlFacts, Walsender};
use crate::config::{Dynamic, SynchronousMode};
use crate::postgres::guc::sync_standby_names;
use crate::postgres::wal::lsn::Lsn;

/// The time in which the conflict may end by itself, and another standby may connect.
const GRACE_MS: Millis = 5_000;
/// The additional time for each preferred standby that also has WAL to replay first.
const TURN_MS: Millis = 15_000;
/// The interval between attempts at one position. PostgreSQL checks a conflict once per second.
const RETRY_MS: Millis = 2_000;
/// The number of attempts at one position that terminate only the likely blockers.
const SELECTIVE_ATTEMPTS: u32 = 3;

/// The sessions to terminate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sessions {
    /// The sessions that hold the lock that replay needs. If there are none, the sessions with the
    /// oldest snapshot or transaction.
    Blocking,
    /// All sessions that are in a transaction.
    All,
}

/// Returns the time for which the primary must lack a synchronous standby before `own` gives way.
/// Returns `None` if it lacks none, or if `own` could not become one. `members` are current reports.
pub(super) fn patience_ms(
    own: &Facts,
    primary: &Facts,
    members: &[&Facts],
    dynamic: &Dynamic,
) -> Option<Millis> {
    let sql = primary.sql.as_ref().filter(|sql| !sql.in_recovery)?;
    let (count, names) =
        sync_standby_names::read(&sql.synchronous_standby_names).unwrap_or_default();
    let is_managed = dynamic.synchronous_mode != SynchronousMode::Off;
    let member = |name: &str| members.iter().find(|facts| facts.name.eq_ignore_ascii_case(name));
    let qualifies = |name: &str| match is_managed {
        true => member(name).is_some_and(|facts| {
            !facts.tags.nosync()
                && dynamic.synchronous_cross_site.permits(primary.site(), facts.site())
        }),
        false => names.iter().any(|it| it == "*" || it.eq_ignore_ascii_case(name)),
    };
    // Either end can show a connection that the other has lost.
    let is_connected = |row: &&Walsender| {
        let own = member(&row.application_name).and_then(|facts| facts.sql.as_ref());
        row.state != "backup" && own.is_none_or(|sql| sql.streams_on(sql.timeline))
    };
    let connected = sql.replication.iter().filter(is_connected).map(|row| &*row.application_name);
    let connected: Vec<&str> = connected.filter(|name| qualifies(name)).collect();
    // Without strict mode, the setting is empty while no standby is available.
    let missing = count.max(usize::from(is_managed)).saturating_sub(connected.len());
    let could_connect = |facts: &Facts| {
        let upstream = facts.tags.replicatefrom().and_then(|name| member(&name));
        let cascades = upstream.is_some_and(|it| ![&primary.name, &facts.name].contains(&&it.name));
        let is_absent = !connected.iter().any(|name| name.eq_ignore_ascii_case(&facts.name));
        is_absent && qualifies(&facts.name) && !cascades && !facts.tags.nostream()
    };
    let is_preferred = |other: &&&Facts| {
        let has_backlog = |sql: &SqlFacts| {
            let is_behind = sql.replay_conflict || sql.replay_lsn < sql.position();
            sql.in_recovery && is_behind && !is_deliberate(sql)
        };
        order(other) < order(own)
            && could_connect(other)
            && other.sql.as_ref().is_some_and(has_backlog)
    };
    let turns = (members.iter().filter(is_preferred).count() + 1).saturating_sub(missing);
    (missing > 0 && could_connect(own)).then_some(GRACE_MS + TURN_MS * turns as Millis)
}

fn order(facts: &Facts) -> (bool, Reverse<i64>, &str) {
    (facts.nofailover(), Reverse(facts.tags.sync_priority()), &facts.name)
}

/// Returns true if replay is paused or waits for `recovery_min_apply_delay`.
pub(super) fn is_deliberate(sql: &SqlFacts) -> bool {
    sql.replay_paused || sql.apply_delay_ms > 0
}

/// Tracks how long the primary has needed this standby, and the attempts to unblock it.
#[derive(Debug, Default)]
pub(super) struct Need {
    since: Option<Millis>,
    /// The replay position of the last attempt, its time, and the number of attempts there.
    last: Option<(Lsn, Millis, u32)>,
}

impl Need {
    /// Records the result of [`patience_ms`], and returns true if that time has passed.
    pub(super) fn is_overdue(&mut self, now: Millis, patience_ms: Option<Millis>) -> bool {
        let Some(patience_ms) = patience_ms else {
            *self = Need::default();
            return false;
        };
        now >= *self.since.get_or_insert(now) + patience_ms
    }

    /// Returns the sessions to terminate for a conflict at `replayed`, or `None` if the last
    /// attempt may still take effect.
    pub(super) fn attempt(&mut self, now: Millis, replayed: Lsn) -> Option<Sessions> {
        let earlier = match self.last.filter(|(position, ..)| *position == replayed) {
            Some((_, at, _)) if now < at + RETRY_MS => return None,
            Some((.., attempts)) => attempts,
            None => 0,
        };
        self.last = Some((replayed, now, earlier.saturating_add(1)));
        Some(if earlier < SELECTIVE_ATTEMPTS { Sessions::Blocking } else { Sessions::All })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn standby(name: &str, tags: Value, streams: bool) -> Facts {
        let replication_state = streams.then(|| "streaming".to_owned());
        let sql = SqlFacts { in_recovery: true, replication_state, ..SqlFacts::default() };
        let sql = Some(SqlFacts { replay_conflict: true, ..sql });
        let tags = serde_json::from_value(tags).expect("the tags are valid");
        Facts { name: name.into(), tags, sql, ..Facts::default() }
    }

    /// Returns the patience of the last standby. The primary has `setting` and these `rows`.
    fn patience(mode: bool, setting: &str, rows: &[&str], standbys: &[&Facts]) -> Option<Millis> {
        let row =
            |name: &&str| Walsender { application_name: (*name).into(), ..Default::default() };
        let sql = SqlFacts {
            synchronous_standby_names: setting.into(),
            replication: rows.iter().map(row).collect(),
            ..SqlFacts::default()
        };
        let primary = Facts { name: "a".into(), sql: Some(sql), ..Facts::default() };
        let dynamic = Dynamic::from_value(Some(&json!({"synchronous_mode": mode})));
        patience_ms(standbys.last()?, &primary, &[&[&primary], standbys].concat(), &dynamic)
    }

    #[test]
    fn standby_gives_way_only_if_primary_lacks_synchronous_standby() {
        let (own, other) = (&standby("c", json!({}), false), &standby("b", json!({}), true));
        let nosync = &standby("b", json!({"nosync": true}), true);
        let half_open = &standby("c", json!({}), true);
        for (mode, setting, rows, standbys, is_needed) in [
            (true, "", &[][..], &[own][..], true),
            (true, "c", &["c", "pg_receivewal"], &[own], true),
            (true, "", &[], &[half_open], true),
            (true, "", &["b"], &[nosync, own], true),
            (true, "2 (b,c)", &["b"], &[other, own], true),
            (false, "ANY 1 (c,d)", &["b"], &[other, own], true),
            (true, "c", &["c"], &[half_open], false),
            (true, "", &["b"], &[other, own], false),
            (false, "", &[], &[own], false),
            (false, "ANY 1 (c,d)", &["d"], &[own], false),
            (false, "d", &[], &[own], false),
        ] {
            let found = patience(mode, setting, rows, standbys);
            assert_eq!(found, is_needed.then_some(GRACE_MS), "{mode} {setting} {rows:?}");
        }
    }

    #[test]
    fn standby_that_cannot_become_synchronous_keeps_its_queries() {
        let upstream = standby("b", json!({"nosync": true}), true);
        for tags in
            [json!({"nosync": true}), json!({"nostream": true}), json!({"replicatefrom": "b"})]
        {
            assert_eq!(patience(true, "", &[], &[&upstream, &standby("c", tags, false)]), None);
        }
    }

    #[test]
    fn blocked_standbys_give_way_one_at_a_time() {
        let [mut first, second] = ["b", "c"].map(|name| standby(name, json!({}), false));
        assert_eq!(patience(true, "", &[], &[&second, &first]), Some(GRACE_MS));
        assert_eq!(patience(true, "", &[], &[&first, &second]), Some(GRACE_MS + TURN_MS));
        assert_eq!(patience(true, "2 (b,c)", &[], &[&first, &second]), Some(GRACE_MS));
        first.sql.iter_mut().for_each(|sql| sql.replay_paused = true);
        assert_eq!(patience(true, "", &[], &[&first, &second]), Some(GRACE_MS));
    }

    #[test]
    fn all_sessions_are_terminated_only_if_replay_does_not_advance() {
        let mut need = Need::default();
        let (some, all) = (Some(Sessions::Blocking), Some(Sessions::All));
        let found = [(0, 7), (1, 7), (2, 7), (4, 7), (6, 7), (7, 8)]
            .map(|(seconds, replayed)| need.attempt(seconds * 1_000, Lsn(replayed)));
        assert_eq!(found, [some, None, some, some, all, some]);
    }
}
