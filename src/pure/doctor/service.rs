//! Reports every database member that neither is the primary nor streams from its source.
//!
//! These findings depend only on a member's report, so every member can give them. The affected
//! member adds the cause ([`super::failures`]).
use super::{Finding, Severity, critical, wal, warning};
use crate::cluster::consistency::Contradiction;
use crate::cluster::facts::sql::SqlFacts;
use crate::cluster::facts::{DataDirectory, FactAdditions, Facts, Phase};
use crate::cluster::progress::Step;
use crate::patroni::snapshot::{Snapshot, valid_sql_facts};
use crate::patroni::standby::may_rebuild_leader;
use crate::postgres::state::PgState;

/// The findings about a replica that may not be streaming.
pub(super) const NOT_STREAMING: [&str; 4] =
    ["no_wal", "replay_delayed", "replay_conflict", "replay_paused"];
const WAIT_FOR_BUILD: &str = "wait; `surus ctl list` shows the progress of the replica build";

/// Returns the reason why this member is out of service, or `None` if it is in service.
///
/// A replica that only has to finish a progressing step needs no action, so it is not a warning.
pub(super) fn finding(snapshot: &Snapshot, facts: &Facts) -> Option<Finding> {
    let mut finding = out_of_service(snapshot, facts)?;
    let Some(step) = FactAdditions::of(facts).step.filter(|step| step.is_long()) else {
        return Some(finding);
    };
    finding.sentence += &format!("; {}", step.text());
    let is_cause =
        finding.id == "not_running" || finding.id == "no_wal" && step.step == Step::Recovery;
    if is_cause && step.is_progressing() {
        (finding.severity, finding.remedy) = (Severity::Info, "wait".into());
    }
    Some(finding)
}

fn out_of_service(snapshot: &Snapshot, facts: &Facts) -> Option<Finding> {
    let is_leader = snapshot.leader() == Some(facts.name.as_str());
    let sql = valid_sql_facts(facts).filter(|_| facts.state == PgState::Running);
    match sql {
        _ if is_leader && facts.is_writable() => None,
        _ if facts.build.is_some() || is_building(facts) => Some(replica_build(snapshot, facts)),
        Some(sql) if sql.in_recovery && (!is_leader || snapshot.in_standby_cluster()) => {
            diverged(snapshot, facts).or_else(|| not_streaming(snapshot, facts, sql, is_leader))
        }
        _ if is_leader => Some(primary_down(snapshot, facts)),
        _ if facts.is_writable() => snapshot.leader().map(|_| second_primary()),
        _ => Some(not_running(snapshot, facts)),
    }
}

fn diverged(snapshot: &Snapshot, facts: &Facts) -> Option<Finding> {
    let found = Contradiction::of(facts, &snapshot.view.cluster)?;
    let (scope, name) = (&snapshot.config.scope, &facts.name);
    let reinit = format!(
        "copy the rows that you need from {name}, and run `surus ctl reinit {scope} {name}`"
    );
    let remedy = match found {
        Contradiction::PastFork(_) if snapshot.view.cluster.is_paused() => format!(
            "copy the rows that you need from {name}, and run `surus ctl resume`; Surus then \
             rewinds or rebuilds the member"
        ),
        Contradiction::PastFork(_) => {
            format!("wait until Surus has rewound or rebuilt the member; if it does not, {reinit}")
        }
        Contradiction::Ahead(_) => format!(
            "the primary may have lost commits, so compare the data first; to continue with the \
             data of {name}, run `surus ctl failover {scope} --candidate {name}`; to continue with \
             the primary's, {reinit}"
        ),
        Contradiction::Replaced(_) => reinit,
    };
    Some(critical("diverged", found.to_string(), remedy))
}

fn is_building(facts: &Facts) -> bool {
    matches!(facts.phase, Phase::Building | Phase::Rebuilding)
}

/// Lowers the lack of a successor to a warning while a replica that could become one is being built.
pub(super) fn soften(snapshot: &Snapshot, finding: Finding) -> Finding {
    let is_parked = |name: &str| snapshot.view.cluster.cutover().is_some_and(|it| it.parks(name));
    let reports = snapshot.members().into_iter().filter_map(|(_, _, heard)| heard);
    let mut reports = reports.filter(|heard| !is_parked(&heard.facts.name));
    let is_expected = finding.id == "no_successor"
        && reports.any(|heard| is_new_replica(&heard.facts) && !heard.facts.nofailover());
    match is_expected {
        true => Finding { severity: Severity::Warning, remedy: WAIT_FOR_BUILD.into(), ..finding },
        false => finding,
    }
}

/// Returns true if the member is being built, or is waiting for that, and nothing has failed.
fn is_new_replica(facts: &Facts) -> bool {
    let has_failed = facts.build.as_ref().is_some_and(|build| !build.problem.is_empty());
    !has_failed && (is_building(facts) || facts.data == DataDirectory::Empty)
}

fn replica_build(snapshot: &Snapshot, facts: &Facts) -> Finding {
    let Some(build) = facts.build.as_ref().filter(|build| !build.problem.is_empty()) else {
        return warning("building", "the replica is being built", WAIT_FOR_BUILD);
    };
    let text = format!("replica creation failed and is being retried: {}", build.problem);
    let remedy = format!(
        "fix this error and wait, or retry immediately with `surus ctl reinit {} {} --force`; \
         if the source's files are at fault, add `--source` with another member",
        snapshot.config.scope, facts.name
    );
    warning("copy_fails", text, remedy)
}

fn primary_down(snapshot: &Snapshot, facts: &Facts) -> Finding {
    let (scope, name) = (&snapshot.config.scope, &facts.name);
    let is_stopped = !facts.postmaster_alive && facts.phase == Phase::Idle;
    if is_stopped && snapshot.view.cluster.pause_is_active() {
        let text = "PostgreSQL is stopped on the leader: while the cluster is paused, it is not \
                    started and no other member takes over";
        let remedy = format!(
            "run `surus ctl restart {scope} {name}` to start it; to make another member the \
             leader, stop this member's daemon, then run `surus ctl failover --candidate NAME`"
        );
        return critical("leader_stopped", text, remedy);
    }
    let text = format!("the leader is out of service (state: {})", state_of(facts));
    let has_failed = matches!(facts.state, PgState::Crashed | PgState::StartFailed);
    match has_failed || matches!(facts.phase, Phase::Recovering | Phase::Leading) {
        true => critical(
            "primary_down",
            text,
            "wait; another member is promoted if PostgreSQL cannot be started, or is not back \
             within primary_start_timeout",
        ),
        false => {
            warning("primary_down", text, "wait for the start, promotion or switchover to finish")
        }
    }
}

fn second_primary() -> Finding {
    warning(
        "not_a_replica",
        "PostgreSQL accepts writes although this member is not the leader",
        "wait until Surus has demoted it or made it the leader; during a pause, run `surus ctl resume`",
    )
}

fn not_running(snapshot: &Snapshot, facts: &Facts) -> Finding {
    let (text, remedy): (String, String) = if facts.phase == Phase::Initialising {
        ("the member is initializing the cluster".into(), "wait".into())
    } else if facts.data == DataDirectory::Empty && snapshot.unlocked() {
        ("the member is waiting for a primary to copy".into(), "wait".into())
    } else {
        let remedy = match snapshot.view.cluster.is_paused() && !facts.postmaster_alive {
            true => format!(
                "run `surus ctl restart {} {}` to start it, or `surus ctl resume`",
                snapshot.config.scope, facts.name
            ),
            false => {
                "wait; if this persists, `surus ctl list` shows what the member is doing".into()
            }
        };
        (format!("PostgreSQL is out of service (state: {})", state_of(facts)), remedy)
    };
    warning("not_running", text, remedy)
}

fn state_of(facts: &Facts) -> &'static str {
    match (facts.state, facts.phase) {
        (PgState::Running, Phase::Promoting) => "promoting",
        (PgState::Running, _) => "unknown",
        (state, _) => state.text(),
    }
}

fn not_streaming(
    snapshot: &Snapshot,
    facts: &Facts,
    sql: &SqlFacts,
    is_leader: bool,
) -> Option<Finding> {
    let remote = snapshot.dynamic.standby_cluster.as_ref().filter(|_| is_leader);
    let uses_only_archive = facts.tags.nostream() || remote.is_some_and(|it| it.host.is_none());
    let text = match sql.replication_state.as_deref() {
        _ if sql.reception_stalled && !uses_only_archive => {
            "the member is not streaming WAL although its source is ahead"
        }
        None => "the member is not receiving WAL",
        Some(_) if uses_only_archive || sql.streams_on(sql.timeline) => return None,
        Some(_) => "the member is not streaming; it receives WAL only from the archive",
    };
    let has_receiver = sql.replication_state.as_deref() == Some("streaming");
    if !has_receiver && (sql.replay_paused || sql.replay_conflict || sql.apply_delay_ms > 0) {
        return held_back(sql);
    }
    let mut remedy = String::from("look for a FATAL message in this member's PostgreSQL log");
    if !is_leader || may_rebuild_leader(snapshot).is_ok() {
        let command = wal::refresh_command(&snapshot.config.scope, &facts.name, is_leader);
        remedy += &format!("; if a WAL segment has already been removed, run `{command}`");
    }
    leader_runs(snapshot).then(|| warning("no_wal", text, remedy))
}

/// Explains a standby without a WAL receiver. PostgreSQL starts one only when replay needs more
/// WAL. Paused replay has its own finding.
fn held_back(sql: &SqlFacts) -> Option<Finding> {
    if sql.apply_delay_ms > 0 {
        let text = format!(
            "the member does not stream until it has replayed its own WAL, which \
             recovery_min_apply_delay holds back for up to {} s",
            sql.apply_delay_ms.div_ceil(1000)
        );
        let remedy = "nothing, if the other members have disk space for the WAL of that time";
        return Some(Finding::new(Severity::Info, "replay_delayed", text, remedy));
    }
    let text = "the member does not stream, because WAL replay is waiting for a conflicting query";
    let remedy = "end the query on this member, or lower max_standby_archive_delay and \
                  max_standby_streaming_delay";
    sql.replay_conflict.then(|| warning("replay_conflict", text, remedy))
}

/// Without a running leader there is no WAL to send, and the leader's absence is the finding.
fn leader_runs(snapshot: &Snapshot) -> bool {
    let leader = snapshot.leader().and_then(|name| snapshot.heard(snapshot.id_of(name)?));
    leader.is_some_and(|heard| heard.facts.state == PgState::Running)
}
