//! Explains why a replica has no data, has other data than the primary, or does not stream.
use crate::api::bodies::diagnosis::{Cause, Diagnosis, Severity};
use crate::api::snapshot::Snapshot;
use crate::api::standby_cluster::advice_to_rebuild_leader;
use crate::cluster::consistency::{Contradiction, stuck};
use crate::cluster::facts::failure::FailureKind::{BuildStalled, Other, Streaming, WalRemoved};
use crate::cluster::facts::sql::SqlFacts;
use crate::cluster::facts::{BuildProgress, DataDirectory, Facts, Phase};
use crate::cluster::slots::cascade::upstream_chain;
use crate::postgres::state::PgState;
use crate::quoting::ctl;
use crate::why::advice;

/// Returns the last error of a build, unless a later attempt is running.
pub fn build_error(build: &BuildProgress) -> Option<&str> {
    build.next_attempt_s.map(|_| build.problem.as_str()).filter(|error| !error.is_empty())
}

/// Returns false if the leader is out of service, or if the member's upstream replica is stopping.
/// A failed connection of the member is then only a consequence.
pub(crate) fn source_runs(snapshot: &Snapshot, facts: &Facts) -> bool {
    let chain = upstream_chain(&snapshot.view.cluster, facts.raft_id);
    let upstream = chain.get(1).and_then(|member| snapshot.heard(snapshot.id_of(&member.name)?));
    let runs = |it: &Facts| it.state == PgState::Running && it.phase != Phase::Promoting;
    snapshot.leader_facts().is_some_and(|leader| runs(leader) && !leader.hangs())
        && upstream.is_none_or(|heard| heard.facts.state != PgState::Stopping)
}

pub(super) fn build(snapshot: &Snapshot, facts: &Facts) -> Option<Diagnosis> {
    let is_building =
        facts.build.is_some() || matches!(facts.phase, Phase::Building | Phase::Rebuilding);
    let is_holder =
        snapshot.view.cluster.lease.as_ref().is_some_and(|it| it.holder == facts.raft_id);
    let is_empty = facts.data == DataDirectory::Empty && !facts.responds() && !is_holder;
    let cause =
        if is_building { Cause::Building } else { is_empty.then_some(Cause::NotRunning)? };
    // A standby leader copies the remote server.
    let has_source = is_holder || source_runs(snapshot, facts);
    let failed = facts.build.as_deref().filter(|build| has_source || build.source.is_empty());
    if let Some(error) = failed.and_then(build_error) {
        let mut remedy = String::from("fix this error; then Surus retries automatically");
        let command = advice::reinit(snapshot, facts, "--force --source NAME");
        remedy.extend(command.map(|it| format!(". If the source's files are at fault, run {it}")));
        let text = "replica creation failed and is being retried";
        return Some(Diagnosis::fault(Cause::CopyFails, text, remedy).with_error(error));
    }
    if !has_source && facts.step.is_none() {
        let text = "the member is waiting for a primary to copy";
        return Some(Diagnosis::wait(cause, text, "nothing on this member").rated(Severity::Info));
    }
    if !is_building {
        return Some(advice::automatic(snapshot, cause, "the member has no data".into()));
    }
    let remedy = "wait; `surus ctl list` shows the progress of the replica build";
    let stalled = advice::of_failure(snapshot, facts, &[BuildStalled]).filter(|_| has_source);
    stalled.or(Some(Diagnosis::wait(cause, "the replica is being built", remedy)))
}

pub(super) fn diverged(snapshot: &Snapshot, facts: &Facts) -> Option<Diagnosis> {
    let (cluster, scope, name) = (&snapshot.view.cluster, &snapshot.config.scope, &facts.name);
    let leads = cluster.leader() == Some(name.as_str());
    let found = Contradiction::of(facts, cluster).filter(|_| facts.build.is_none())?;
    let fault = |remedy: String| Diagnosis::fault(Cause::Diverged, found.to_string(), remedy);
    let new_copy = advice::new_copy(snapshot, facts, "");
    let diagnosis = match (found, advice::of_failure(snapshot, facts, &[Other])) {
        _ if leads && snapshot.in_standby_cluster() => {
            fault(repair_of_standby_leader(snapshot, facts))
        }
        _ if leads => return None,
        (Contradiction::PastFork(_), _) if cluster.is_paused() => fault(format!(
            "copy the rows that you need from {name}, and run `surus ctl resume`; Surus then \
             rewinds or rebuilds the member"
        )),
        // A standby cluster reports the fork only if no automatic repair has begun.
        (Contradiction::PastFork(_), failure) if snapshot.in_standby_cluster() => {
            let remedy = format!(
                "copy the rows that you need from {name}, and run `{}`",
                ctl("reinit").operand(scope).operand(name)
            );
            Diagnosis { error: failure.and_then(|it| it.error), ..fault(remedy) }
        }
        (Contradiction::PastFork(_), Some(it)) => Diagnosis { error: it.error, ..fault(it.remedy) },
        (Contradiction::PastFork(_), None) => {
            let remedy = "wait until Surus has rewound or rebuilt the member";
            Diagnosis::wait(Cause::Diverged, found.to_string(), remedy)
        }
        // The WAL receiver has overwritten WAL that a promotion or a restart reads again.
        (Contradiction::Ahead(_) | Contradiction::OtherWal(_), _) if stuck(facts).is_some() => {
            fault(format!(
                "first copy the rows that you need from {name}, which may not survive a restart \
                 or a promotion; then {new_copy}"
            ))
        }
        (Contradiction::Ahead(_), _) => fault(format!(
            "the primary may have lost commits, so compare the data first; to continue with the \
             data of {name}, run `{}`; to continue with the primary's, {new_copy}",
            ctl("failover").operand(scope).option("--candidate", name)
        )),
        (Contradiction::Replaced(_) | Contradiction::OtherWal(_), _) => fault(new_copy),
    };
    Some(diagnosis.rated(Severity::Critical))
}

fn repair_of_standby_leader(snapshot: &Snapshot, leader: &Facts) -> String {
    let alternative = match leader.remote.as_ref().and_then(|remote| remote.accepts_writes) {
        Some(true) => "fix the error in the daemon's log that prevents the automatic rewind",
        Some(false) => {
            "if the other site has a primary, add it to standby_cluster.host, and Surus \
                        repairs all members"
        }
        None => {
            "if a test restore has archived a timeline that the other site does not use, \
                 remove that timeline from the archive and from pg_wal"
        }
    };
    let rebuild = advice_to_rebuild_leader(snapshot);
    format!("{alternative}. Otherwise copy the rows that you need, and {rebuild}")
}

pub(super) fn not_streaming(
    snapshot: &Snapshot,
    facts: &Facts,
    sql: &SqlFacts,
) -> Option<Diagnosis> {
    if let Some(stuck) = stuck(facts) {
        let text = format!("the member cannot replay the WAL that it has after {}", stuck.at);
        let remedy = format!(
            "the member's PostgreSQL log has the reason; if the record is invalid, {}",
            advice::new_copy(snapshot, facts, "")
        );
        return Some(Diagnosis::fault(Cause::NoWal, text, remedy).rated(Severity::Critical));
    }
    let is_leader = snapshot.leader() == Some(facts.name.as_str());
    let remote = snapshot.dynamic.standby_cluster.as_ref().filter(|_| is_leader);
    let uses_only_archive = facts.tags.nostream() || remote.is_some_and(|it| it.host.is_none());
    let text = match sql.replication_state.as_deref() {
        _ if !source_runs(snapshot, facts) => return None,
        _ if sql.reception_stalled && !uses_only_archive => {
            "the member is not streaming WAL although its source is ahead"
        }
        None => "the member is not receiving WAL",
        Some(_) if uses_only_archive || sql.streams_on(sql.timeline) => return None,
        Some(_) => "the member is not streaming; it receives WAL only from the archive",
    };
    let failure = advice::of_failure(snapshot, facts, &[Streaming, WalRemoved]);
    let has_receiver = sql.replication_state.as_deref() == Some("streaming");
    if !has_receiver && (sql.replay_paused || sql.replay_conflict || sql.apply_delay_ms > 0) {
        return failure.or_else(|| held_back(sql));
    }
    let remedy = "if this persists, look for a FATAL message in this member's PostgreSQL log";
    let found = Diagnosis::fault(Cause::NoWal, text, remedy);
    failure.or(Some(Diagnosis { needs_operator: sql.reception_stalled, ..found }))
}

/// Explains a standby without a WAL receiver. PostgreSQL starts one only when replay needs more
/// WAL. Paused replay has its own finding.
fn held_back(sql: &SqlFacts) -> Option<Diagnosis> {
    if sql.apply_delay_ms > 0 {
        let text = format!(
            "the member does not stream until it has replayed its own WAL, which \
             recovery_min_apply_delay holds back for up to {} s",
            sql.apply_delay_ms.div_ceil(1000)
        );
        let remedy = "nothing, if the other members have disk space for the WAL of that time";
        return Some(Diagnosis::wait(Cause::ReplayDelayed, text, remedy).rated(Severity::Info));
    }
    let text = "the member does not stream, because WAL replay is waiting for a conflicting query";
    let remedy = "end the query on this member, or lower max_standby_archive_delay and \
                  max_standby_streaming_delay";
    sql.replay_conflict.then(|| Diagnosis::fault(Cause::ReplayConflict, text, remedy))
}
