//! Chooses the commands that a diagnosis advises.
use crate::api::bodies::diagnosis::{Cause, Diagnosis};
use crate::api::snapshot::{Snapshot, valid_sql_facts};
use crate::api::standby_cluster::may_rebuild_leader;
use crate::cluster::consistency::verdict;
use crate::cluster::divergence::HistoryComparison;
use crate::cluster::facts::failure::FailureKind;
use crate::cluster::facts::{DataDirectory, Facts, Phase};
use crate::postgres::state::PgState;
use crate::quoting::ctl;
use crate::why::promotion::Contest;

const CHECK_LOGIN: &str = "fix this error; if the login is rejected, check \
    postgresql.authentication.replication on this member, and the role's password and pg_hba on \
    its source";

/// Explains an error without the advice that depends on the state of the cluster.
pub(crate) fn of_error(kind: FailureKind, error: &str) -> Diagnosis {
    let (cause, remedy) = match kind {
        FailureKind::Start => (
            Cause::StartFailed,
            "fix this error; correct a parameter with `surus ctl edit-config`, or in \
             postgresql.auto.conf if ALTER SYSTEM set it",
        ),
        FailureKind::Streaming => (Cause::CannotStream, CHECK_LOGIN),
        FailureKind::BuildStalled => (Cause::BuildStalled, CHECK_LOGIN),
        FailureKind::WalRemoved => {
            (Cause::WalRemoved, "make the segment available to restore_command")
        }
        FailureKind::Blocked => (Cause::NotRunning, "make the change that this message names"),
        FailureKind::Other | FailureKind::Superseded => (Cause::Retrying, "fix this error"),
    };
    Diagnosis::fault(cause, "the member cannot return to service", remedy).with_error(error)
}

/// Explains the member's reported failure if it has one of these `kinds`.
pub(super) fn of_failure(
    snapshot: &Snapshot,
    facts: &Facts,
    kinds: &[FailureKind],
) -> Option<Diagnosis> {
    let failure = facts.failure.as_ref().filter(|it| kinds.contains(&it.kind))?;
    let mut found = of_error(failure.kind, &failure.error);
    let retry = start_in_pause(snapshot, facts).unwrap_or("Surus retries automatically".into());
    found.remedy += &match failure.kind {
        FailureKind::Start => {
            format!("; then {retry}. If the data is damaged, {}", new_copy(snapshot, facts, ""))
        }
        FailureKind::WalRemoved => format!(", or {}", new_copy(snapshot, facts, "--keep-data")),
        FailureKind::Other => format!("; then {retry}"),
        _ => String::new(),
    };
    Some(found)
}

/// Explains a condition that Surus ends automatically, except during a pause.
pub(super) fn automatic(snapshot: &Snapshot, cause: Cause, text: String) -> Diagnosis {
    match snapshot.view.cluster.is_paused() {
        true => Diagnosis::fault(cause, text, "run `surus ctl resume`"),
        false => Diagnosis::wait(cause, text, "wait"),
    }
}

/// Returns the advice for a stopped server that Surus does not start, because of a pause.
pub(super) fn start_in_pause(snapshot: &Snapshot, facts: &Facts) -> Option<String> {
    let (cluster, name) = (&snapshot.view.cluster, &facts.name);
    let is_stopped = !facts.postmaster_alive && facts.phase == Phase::Idle;
    let restart = ctl("restart").operand(&snapshot.config.scope).operand(name);
    (is_stopped && cluster.pause_is_active() && cluster.occupation(name).is_none())
        .then(|| format!("run `{restart}` to start it"))
}

/// Returns the command that ends the wait for a leader that accepts no writes (P10).
pub(super) fn end_wait(snapshot: &Snapshot, leader: &Facts) -> String {
    let (cluster, contest) = (&snapshot.view.cluster, Contest::new(snapshot));
    // A failover request ends neither the shutdown that it caused nor the demotion of the cluster.
    let is_requested = cluster.active_request().is_some_and(|it| it.leader.is_none());
    let steps_down = snapshot.in_standby_cluster() && !cluster.only_follows(snapshot.dynamic);
    match contest.first_choice().or_else(|| contest.best_on_request()) {
        Some(name) if !is_requested && !steps_down => format!(
            "wait, or end the wait with `{}`, which loses any commits that {name} lacks",
            ctl("failover").option("--candidate", name)
        ),
        _ if leader.state == PgState::Stopping => {
            "wait, or end the shutdown with `pg_ctl stop -m immediate` on the leader".into()
        }
        Some(_) => "wait".into(),
        None => "wait; no other member can take over now".into(),
    }
}

/// Returns the way to replace the member's data, which keeps that data unless it is dispensable.
pub(super) fn new_copy(snapshot: &Snapshot, facts: &Facts, options: &'static str) -> String {
    let has_source = snapshot.leader().is_some_and(|leader| leader != facts.name);
    match reinit(snapshot, facts, options) {
        Some(command) => format!("run {command}"),
        None if has_source => format!(
            "stop the daemon of {}, move its data directory and any tablespaces aside, and start \
             the daemon to get a new copy",
            facts.name
        ),
        None => "see disaster-recovery.md, because there is no primary to copy".into(),
    }
}

/// Returns the command that discards the member's data, provided that no step is progressing and
/// the leader is known to have all of that data.
pub(super) fn reinit(snapshot: &Snapshot, facts: &Facts, options: &'static str) -> Option<String> {
    let (cluster, name, leader) = (&snapshot.view.cluster, &facts.name, snapshot.leader_facts()?);
    let scope = &snapshot.config.scope;
    let command = |more| format!("`{}`", ctl("reinit").operand(scope).operand(name).flags(more));
    let is_working = facts.step.is_some_and(|step| step.is_progressing());
    if is_working || cluster.occupation(name).is_some() {
        return None;
    }
    // The options need another member, or a superuser login that the remote may not admit.
    if leader.name == *name {
        return may_rebuild_leader(snapshot).ok().map(|()| command(""));
    }
    let source = valid_sql_facts(leader);
    let source = source.filter(|sql| !sql.in_recovery || snapshot.in_standby_cluster())?;
    let is_dispensable = match (valid_sql_facts(facts), &facts.data) {
        (Some(sql), _) => {
            let (end, timelines) = (sql.position(), leader.as_leader(0).timelines(cluster));
            let is_known = sql.in_recovery && !sql.end_is_unknown && sql.beside_on == 0;
            is_known
                && (sql.timeline, end) <= (source.timeline, source.position())
                && timelines.shared_position(sql.timeline, end) == Some((sql.timeline, end))
                && verdict(facts, Some(&leader.name), &[leader]) == HistoryComparison::Same
        }
        // A stopped server may have more WAL than its control file shows.
        (None, DataDirectory::Present { timeline, lsn, was_primary: false, .. }) => {
            let is_disputed = !leader.contradictions.is_empty();
            *timeline == source.timeline && *lsn <= source.position() && !is_disputed
        }
        (None, data) => matches!(data, DataDirectory::Empty | DataDirectory::Incomplete),
    };
    is_dispensable.then(|| command(options))
}
