//! Lists the members that could be synchronous standbys, in order of preference.
use std::cmp::Reverse;

use crate::cluster::consistency::{Contradiction, stuck, verdict};
use crate::cluster::facts::contradiction::Stage;
use crate::cluster::facts::sql::{SqlFacts, Walsender};
use crate::cluster::facts::{Facts, Phase};
use crate::cluster::failover::backlog::{ReplayCost, SMALL_BYTES};
use crate::cluster::failover::eligibility::is_promotable;
use crate::cluster::state::ClusterState;
use crate::cluster::stop::is_writing_checkpoint;
use crate::config::Dynamic;
use crate::postgres::state::PgState;
use crate::postgres::wal::lsn::Lsn;

/// Returns the members that could be synchronous now, each with a flag that is true if it is
/// promotable. A member qualifies if it is running, is streaming, is not excluded by a tag, and is
/// the only server with its name. The order is: promotable members first, then highest
/// `sync_priority`, then members that are not far behind with replay, then current synchronous
/// standbys, then those that could be promoted soonest.
pub(super) fn able(
    leader: &str,
    (cluster, dynamic): (&ClusterState, &Dynamic),
    sql: &SqlFacts,
    members: &[&Facts],
) -> Vec<(bool, String)> {
    let runs = |f: &&&Facts| f.name != leader && f.state == PgState::Running && !will_stop(f);
    let streaming: Vec<(&Facts, &Walsender)> = members
        .iter()
        .filter(runs)
        .filter(|f| !f.tags.nosync() && !sql.has_duplicate_standby_name(&f.name))
        .filter_map(|f| Some((*f, sender_of(&f.name, sql)?)))
        .filter(|(f, sender)| !may_have_gap(f, sender, sql))
        .filter(|(f, sender)| match verdict(f, Some(leader), members).evidence() {
            // A current standby stays while it may replace a leader that has lost commits.
            Some(Contradiction::Ahead(it)) => {
                is_synchronous(sender) && it.stage <= Some(Stage::Idle)
            }
            found => found.is_none() && stuck(f).is_none(),
        })
        .collect();
    let direct = |(f, _): &&(&Facts, &Walsender)| !has_an_upstream(f, &streaming, members);
    let acknowledged = |sender: &Walsender| sender.acknowledged_lsn(&sql.synchronous_commit);
    let (sure, mut unsure): (Vec<_>, Vec<_>) =
        streaming.iter().filter(direct).partition(|(f, _)| reports_streaming(f));
    // The row of a rebooted host can belong to its connection from before the reboot, which
    // confirms nothing. Commits must not start to wait for such a row.
    unsure.retain(|(_, sender)| is_synchronous(sender) || sender.flush_lsn >= sql.flush_lsn);
    // Facts may be a second old, so a just reconnected standby is chosen if there is no other.
    let able = if sure.is_empty() { unsure } else { sure };
    // The lag of a single standby is measured against the leader.
    let best = match able.as_slice() {
        [_] => sql.flush_lsn,
        _ => able.iter().map(|(_, sender)| acknowledged(sender)).max().unwrap_or_default(),
    };
    let limit = u64::try_from(dynamic.maximum_lag_on_syncnode).ok().filter(|limit| *limit > 0);
    let mut able: Vec<_> = able
        .into_iter()
        .filter_map(|(f, sender)| {
            let lag = best.since(acknowledged(sender));
            let priority = Reverse(f.tags.sync_priority());
            let not_yet = !is_synchronous(sender);
            let delay = (lag / SMALL_BYTES, ReplayCost::of(f).rounded(), lag);
            let rank = (priority, is_far_behind(f, sender), not_yet, delay);
            let order = (!is_promotable(f, cluster), rank, f.name.clone());
            limit.is_none_or(|limit| lag <= limit).then_some(order)
        })
        .collect();
    able.sort();
    able.into_iter().map(|(never_leads, _, name)| (!never_leads, name)).collect()
}

/// A standby stays in the set during the restartpoint before its restart, so that it can be promoted.
fn will_stop(facts: &Facts) -> bool {
    let restarts = facts.phase == Phase::Restarting && !is_writing_checkpoint(facts);
    facts.leaving || restarts || facts.phase == Phase::Rebuilding
}

/// Returns true if the standby's replay is held back and has a large backlog, which a failover
/// would have to wait for. A busy standby or a short conflict is no reason to change the set.
fn is_far_behind(facts: &Facts, sender: &Walsender) -> bool {
    ReplayCost::of(facts).is_held_back && sender.flush_lsn.since(sender.replay_lsn) > SMALL_BYTES
}

/// Returns true if the standby still confirms commits, but has announced a planned stop or is far
/// behind with replay.
pub(super) fn is_departing(facts: &Facts, leader: &SqlFacts) -> bool {
    let Some(sender) = sender_of(&facts.name, leader) else { return false };
    let is_itself = !leader.has_duplicate_standby_name(&facts.name);
    let confirms = facts.state == PgState::Running && reports_streaming(facts) && is_itself;
    confirms && (will_stop(facts) || is_far_behind(facts, sender))
}

/// Returns true if the standby may confirm WAL of the leader's timeline without having its first
/// segments, as after a torn record. Replay beyond the switch point excludes that. So does the
/// standby's own position, which ends at a gap.
fn may_have_gap(facts: &Facts, sender: &Walsender, leader: &SqlFacts) -> bool {
    let Some(switch) = leader.left else { return false };
    let has_begun = |sql: &SqlFacts| sql.timeline == leader.timeline && sql.position() > switch.at;
    let waits = sender.replay_lsn != Lsn(0) && sender.replay_lsn <= switch.at;
    waits && !facts.sql.as_ref().is_some_and(has_begun)
}

fn is_synchronous(sender: &Walsender) -> bool {
    ["sync", "quorum"].contains(&sender.sync_state.as_str())
}

/// Returns the leader's streaming walsender for this member.
fn sender_of<'a>(name: &str, sql: &'a SqlFacts) -> Option<&'a Walsender> {
    sql.replication
        .iter()
        .find(|w| w.application_name.eq_ignore_ascii_case(name) && w.state == "streaming")
}

/// Returns false if the standby's latest facts show that it follows the archive or nothing. Unless
/// it just reconnected, the stream under its name then goes to another server, such as a clone.
pub(super) fn reports_streaming(facts: &Facts) -> bool {
    let streams = |sql: &SqlFacts| sql.replication_state.as_deref() == Some("streaming");
    facts.sql.as_ref().is_none_or(|sql| !sql.in_recovery || streams(sql))
}

/// Returns true if the standby's `replicatefrom` tag leads, directly or through other members, to a
/// standby that is currently streaming from the leader (QC-2).
fn has_an_upstream(facts: &Facts, streaming: &[(&Facts, &Walsender)], members: &[&Facts]) -> bool {
    let mut next = facts.tags.replicatefrom();
    for _ in members {
        let Some(name) = next else { return false };
        if name != facts.name && streaming.iter().any(|(other, _)| other.name == name) {
            return true;
        }
        let upstream = members.iter().find(|other| other.name == name);
        next = upstream.and_then(|other| other.tags.replicatefrom());
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::facts::Derived;
    use crate::postgres::wal::timeline_history::Switch;

    fn member(name: &str) -> Facts {
        Facts { name: name.to_owned(), state: PgState::Running, ..Facts::default() }
    }

    /// Spec: QC-1, QC-6.
    #[test]
    fn sync_standby_must_be_running_streaming_and_staying() {
        let streams = |state: &str| Walsender {
            application_name: String::from("B"),
            state: state.to_owned(),
            flush_lsn: Lsn(9),
            ..Walsender::default()
        };
        let found = |state: &str, b: &Facts| {
            let sql = SqlFacts { replication: vec![streams(state)], ..SqlFacts::default() };
            able("a", (&ClusterState::default(), &Dynamic::default()), &sql, &[b]).len()
        };
        assert_eq!(found("streaming", &member("b")), 1, "names are compared case-insensitively");
        assert_eq!(found("catchup", &member("b")), 0);
        assert_eq!(found("streaming", &Facts { state: PgState::Starting, ..member("b") }), 0);
        assert_eq!(
            found("streaming", &Facts { leaving: true, ..member("b") }),
            0,
            "the member is shutting down"
        );
        let phase = Phase::Restarting;
        assert_eq!(
            found("streaming", &Facts { phase, ..member("b") }),
            0,
            "the member is restarting"
        );
        assert_eq!(found("streaming", &member("c")), 0, "the standby is not a member");
    }

    /// Such a standby would confirm commits that it cannot replay.
    #[test]
    fn standby_with_other_data_is_not_chosen() {
        let state = String::from("streaming");
        let replication_state = Some(state.clone());
        let sql = Some(SqlFacts { in_recovery: true, replication_state, ..SqlFacts::default() });
        let mut b = Facts { copy: 2, sql, ..member("b") };
        b.contradictions.past_fork = Some(Switch { timeline: 1, at: Lsn(8) });
        let row = Walsender { application_name: "b".into(), state, ..Walsender::default() };
        let found = |sync_state: &str| {
            let replication = vec![Walsender { sync_state: sync_state.into(), ..row.clone() }];
            let sql = SqlFacts { replication, ..SqlFacts::default() };
            able("a", (&ClusterState::default(), &Dynamic::default()), &sql, &[&b]).len()
        };
        assert_eq!((found("async"), found("sync")), (0, 0));
    }

    /// Either server could acknowledge a commit, so the member could become the leader without it.
    /// Promise P2. Source: patroni/patroni#3548, canonical/postgresql-operator#1665.
    #[test]
    fn member_sharing_name_with_foreign_standby_is_not_sync() {
        let streams = |name: &str, address: &str, state: &str| Walsender {
            application_name: name.to_owned(),
            client_addr: Some(address.to_owned()),
            state: state.to_owned(),
            ..Walsender::default()
        };
        let candidates_with = |other: Walsender| {
            let replication = vec![other, streams("b", "10.0.0.2", "streaming")];
            let sql = SqlFacts { replication, ..SqlFacts::default() };
            able("a", (&ClusterState::default(), &Dynamic::default()), &sql, &[&member("b")]).len()
        };
        assert_eq!(candidates_with(streams("B", "10.1.0.2", "streaming")), 0);
        assert_eq!(
            candidates_with(streams("b", "10.0.0.2", "streaming")),
            1,
            "the other row is the member's previous connection"
        );
        assert_eq!(
            candidates_with(streams("b", "10.1.0.2", "backup")),
            1,
            "no commit waits for a base backup"
        );
        assert_eq!(candidates_with(streams("s/b", "10.1.0.2", "streaming")), 1);
    }

    /// A clone of the member's host may have taken over its slot and be acknowledging commits.
    #[test]
    fn member_reporting_no_streaming_is_last_resort() {
        let streams = |name: &str| Walsender {
            application_name: name.to_owned(),
            state: String::from("streaming"),
            ..Walsender::default()
        };
        let replication = vec![streams("b"), streams("c")];
        let sql = SqlFacts { replication, ..SqlFacts::default() };
        let reporting = |name: &str, state: Option<&str>| {
            let replication_state = state.map(str::to_owned);
            let own = SqlFacts { in_recovery: true, replication_state, ..SqlFacts::default() };
            Facts { sql: Some(own), ..member(name) }
        };
        let candidates_with = |b: Option<&str>, c: Option<&str>| -> Vec<String> {
            let (b, c) = (reporting("b", b), reporting("c", c));
            let able = able("a", (&ClusterState::default(), &Dynamic::default()), &sql, &[&b, &c]);
            able.into_iter().map(|(_, name)| name).collect()
        };
        let (streaming, archive) = (Some("streaming"), Some("in archive recovery"));
        assert_eq!(candidates_with(streaming, streaming), ["b", "c"]);
        assert_eq!(candidates_with(archive, streaming), ["c"]);
        assert_eq!(
            candidates_with(None, archive),
            ["b", "c"],
            "the standbys may have just reconnected"
        );
    }

    /// Spec: QC-2, QC-3, QC-4.
    #[test]
    fn cascading_or_lagging_standby_is_not_sync() {
        let streams = |name: &str, flushed: u64, replayed: u64| Walsender {
            application_name: name.to_owned(),
            state: String::from("streaming"),
            flush_lsn: Lsn(flushed),
            replay_lsn: Lsn(replayed),
            ..Walsender::default()
        };
        let sql = |commit: &str, replication| SqlFacts {
            flush_lsn: Lsn(1_000),
            synchronous_commit: commit.to_owned(),
            replication,
            ..SqlFacts::default()
        };
        let limited = Dynamic { maximum_lag_on_syncnode: 100, ..Dynamic::default() };
        let (b, c) = (member("b"), member("c"));
        let names = |sql: &SqlFacts, members: &[&Facts]| -> Vec<String> {
            able("a", (&ClusterState::default(), &limited), sql, members)
                .into_iter()
                .map(|(_, name)| name)
                .collect()
        };
        let hangs = || vec![streams("b", 1_000, 10), streams("c", 990, 990)];
        assert_eq!(names(&sql("on", hangs()), &[&b, &c]), ["b", "c"]);
        assert_eq!(names(&sql("remote_apply", hangs()), &[&b, &c]), ["c"], "b replays nothing");
        let mut settled = hangs();
        settled[1].sync_state = String::from("sync");
        assert_eq!(names(&sql("on", settled), &[&b, &c]), ["c", "b"], "commits already wait for c");
        let alone = |at| sql("on", vec![streams("b", at, at)]);
        assert_eq!(names(&alone(900), &[&b]), ["b"]);
        assert_eq!(names(&alone(899), &[&b]), [""; 0], "b lags behind the leader");
        let behind = |tag: &str| Facts {
            tags: (&serde_json::json!({ "replicatefrom": tag })).into(),
            ..member("b")
        };
        let both = || sql("on", vec![streams("b", 1_000, 1_000), streams("c", 1_000, 1_000)]);
        assert_eq!(names(&both(), &[&behind("c"), &c]), ["c"], "b will soon stream from c");
        assert_eq!(names(&both(), &[&behind("a"), &c]), ["b", "c"]);
        let without_c = sql("on", vec![streams("b", 1_000, 1_000)]);
        assert_eq!(names(&without_c, &[&behind("c"), &c]), ["b"], "c does not stream");
        let c = Facts { name: String::from("c"), ..behind("d") };
        let with_d = sql("on", vec![streams("b", 1_000, 1_000), streams("d", 1_000, 1_000)]);
        let found = names(&with_d, &[&behind("c"), &c, &member("d")]);
        assert_eq!(found, ["d"], "b is configured to stream from c, and c from d");
    }

    #[test]
    fn member_that_cannot_be_promoted_ranks_last() {
        let row = |name: &str, sync_state: &str| Walsender {
            application_name: name.to_owned(),
            state: String::from("streaming"),
            sync_state: sync_state.to_owned(),
            ..Walsender::default()
        };
        let replication = vec![row("b", "sync"), row("c", "async")];
        let sql = SqlFacts { replication, ..SqlFacts::default() };
        let tagged = |tags: serde_json::Value| Facts { tags: (&tags).into(), ..member("b") };
        for b in [
            tagged(serde_json::json!({"nofailover": true, "sync_priority": 9})),
            tagged(serde_json::json!({"failover_priority": 0})),
            Facts { watchdog_failed: true, ..member("b") },
            Facts { disk_hangs: true, ..member("b") },
            Facts { postmaster_hangs: true, ..member("b") },
            Facts { pre_promote_failed: Some(String::new()), ..member("b") },
            Facts { derived: Derived { lacks_quorum: true, ..Derived::default() }, ..member("b") },
        ] {
            let found = able(
                "a",
                (&ClusterState::default(), &Dynamic::default()),
                &sql,
                &[&b, &member("c")],
            );
            assert_eq!(found, [(true, "c".to_owned()), (false, "b".to_owned())], "{b:?}");
        }
    }

    #[test]
    fn standby_that_could_be_promoted_sooner_is_preferred() {
        let first = |sync_state: &str, backlog: u64, held: SqlFacts| {
            let end = Lsn(1 << 30);
            let row = |name: &str, sync_state: &str, replay_lsn| Walsender {
                application_name: name.to_owned(),
                state: String::from("streaming"),
                sync_state: sync_state.to_owned(),
                flush_lsn: end,
                replay_lsn,
                ..Walsender::default()
            };
            let replay_lsn = Lsn(end.0 - backlog);
            let replication = vec![row("b", sync_state, replay_lsn), row("c", "async", end)];
            let sql = SqlFacts { flush_lsn: end, replication, ..SqlFacts::default() };
            let replication_state = Some(String::from("streaming"));
            let own = SqlFacts { in_recovery: true, receive_lsn: end, replication_state, ..held };
            let b = Facts { sql: Some(SqlFacts { replay_lsn, ..own }), ..member("b") };
            able("a", (&ClusterState::default(), &Dynamic::default()), &sql, &[&b, &member("c")])
                .remove(0)
                .1
        };
        let delayed = || SqlFacts { apply_delay_ms: 60_000, ..SqlFacts::default() };
        let blocked = || SqlFacts { replay_conflict: true, ..SqlFacts::default() };
        let (busy, large) = (SqlFacts::default, 2 * SMALL_BYTES);
        assert_eq!([first("async", 100, busy()), first("async", large, busy())], ["b", "c"]);
        assert_eq!([first("async", 100, delayed()), first("async", 100, blocked())], ["c", "c"]);
        assert_eq!([first("sync", large, busy()), first("sync", 100, blocked())], ["b", "b"]);
        assert_eq!([first("sync", large, delayed()), first("sync", large, blocked())], ["c", "c"]);
    }

    #[test]
    fn rebooted_member_with_stale_walsender_is_not_chosen() {
        let stale = Walsender {
            application_name: String::from("b"),
            state: String::from("streaming"),
            flush_lsn: Lsn(5),
            ..Walsender::default()
        };
        let sql = SqlFacts { flush_lsn: Lsn(9), replication: vec![stale], ..SqlFacts::default() };
        let own = SqlFacts { in_recovery: true, ..SqlFacts::default() };
        let b = Facts { sql: Some(own), ..member("b") };
        assert!(able("a", (&ClusterState::default(), &Dynamic::default()), &sql, &[&b]).is_empty());
    }

    #[test]
    fn standby_may_lag_without_configured_limit() {
        let b = Walsender {
            application_name: String::from("b"),
            state: String::from("streaming"),
            flush_lsn: Lsn(1),
            ..Walsender::default()
        };
        let sql = SqlFacts { flush_lsn: Lsn(1_000), replication: vec![b], ..SqlFacts::default() };
        let found = |maximum_lag_on_syncnode| {
            let dynamic = Dynamic { maximum_lag_on_syncnode, ..Dynamic::default() };
            able("a", (&ClusterState::default(), &dynamic), &sql, &[&member("b")]).len()
        };
        assert_eq!([found(-1), found(0), found(1), found(999)], [1, 1, 0, 1]);
    }

    /// Promise P2.
    #[test]
    fn standby_that_streams_beyond_gap_is_not_sync() {
        let is_able = |replayed, own_position| {
            let sender = Walsender {
                application_name: "b".into(),
                state: "streaming".into(),
                flush_lsn: Lsn(900),
                replay_lsn: Lsn(replayed),
                ..Walsender::default()
            };
            let left = Some(Switch { timeline: 1, at: Lsn(100) });
            let sql =
                SqlFacts { timeline: 2, left, replication: vec![sender], ..Default::default() };
            let own = SqlFacts { in_recovery: true, receive_lsn: Lsn(own_position), ..sql.clone() };
            let standby = Facts { sql: Some(own), ..member("b") };
            !able("a", (&ClusterState::default(), &Dynamic::default()), &sql, &[&standby])
                .is_empty()
        };
        assert_eq!([is_able(100, 100), is_able(148, 100), is_able(50, 900)], [false, true, true]);
    }

    #[test]
    fn standby_with_another_sort_order_comes_last() {
        let (mut cluster, mut b) = (ClusterState::default(), member("b"));
        crate::cluster::sort_order::tests::make_different(&mut cluster, &mut b);
        let sender = |name: &str| Walsender {
            application_name: name.into(),
            state: "streaming".into(),
            ..Walsender::default()
        };
        let sql = SqlFacts { replication: vec![sender("b"), sender("c")], ..SqlFacts::default() };
        let found = able("a", (&cluster, &Dynamic::default()), &sql, &[&b, &member("c")]);
        assert_eq!(found, [(true, "c".to_owned()), (false, "b".to_owned())]);
    }
}
