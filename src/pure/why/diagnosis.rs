//! Explains why a member is out of service. Every command and the web view show this explanation.
//!
//! It depends only on the members' reports, so every member gives the same one.
mod replica;

pub use self::replica::build_error;
pub(crate) use self::replica::source_runs;
use super::advice;
pub(crate) use super::advice::of_error;
use super::wait::{self, Wait};
use crate::api::bodies::diagnosis::Severity::{Critical, Info, Warning};
use crate::api::bodies::diagnosis::{Cause, Diagnosis};
use crate::api::snapshot::{Snapshot, valid_sql_facts};
use crate::cluster::consistency::stuck;
use crate::cluster::facts::failure::FailureKind;
use crate::cluster::facts::outage::{Component, Symptom};
use crate::cluster::facts::{DataDirectory, Facts, Phase};
use crate::cluster::failover::health::{self, report};
use crate::cluster::progress::{Step, StepReport};
use crate::cluster::state::Member;
use crate::cluster::{Millis, RaftId};
use crate::postgres::state::PgState;
use crate::quoting::ctl;

/// A bootstrap that has run for this time no longer counts as failed.
const NEW_ATTEMPT_MS: Millis = 3_000;

/// Ends a description whose error is not that of the running attempt.
pub(super) const EARLIER_FAILURE: &str = "; an earlier attempt failed";

/// A cause precedes its symptoms.
const RULES: [fn(&Snapshot, &Facts) -> Option<Diagnosis>; 8] = [
    initializing,
    failed_query,
    unusable_data,
    replica::diverged,
    failed_attempt,
    outage,
    replica::build,
    of_server,
];

/// Returns why the member neither is the primary nor streams. Returns `None` for a member in
/// service, for a witness, and for a running replica whose source is out of service.
pub(crate) fn diagnose(snapshot: &Snapshot, id: RaftId) -> Option<Diagnosis> {
    let member = snapshot.view.cluster.members.get(&id).filter(|member| !member.witness)?;
    let Some(facts) = current_facts(snapshot, id) else { return Some(silent(snapshot, member)) };
    let mut found = cause(snapshot, facts)?;
    let wait = wait::of_flow(snapshot, facts).filter(|_| !found.needs_operator);
    match &wait {
        Some(wait) => add_wait(&mut found, wait, facts),
        None => add_step(&mut found, facts),
    }
    if let Some(whom) = &facts.shutdown_waits_for {
        found.description += &format!("; waiting for {whom}");
    }
    if let Some(activity) = &facts.supervision {
        found.description += &format!("; {activity}");
    }
    // An attempt that always fails late would otherwise look healthy most of the time.
    if let Some(error) = earlier_error(snapshot, facts).filter(|_| !found.needs_operator) {
        found.severity = found.severity.min(Warning);
        if error.is_empty() {
            found.description += "; the daemon's log has the error of an earlier attempt";
        } else if !found.description.contains(error) {
            found.description += EARLIER_FAILURE;
            found.remedy =
                format!("fix this error if its cause remains; otherwise {}", found.remedy);
            found.error = Some(error.into());
        }
    }
    if wait.is_some_and(|wait| wait.is_stalled) {
        found.needs_operator = true;
        found.severity = found.severity.min(Warning);
    }
    Some(found)
}

/// Returns the member's waits that [`diagnose`] does not include.
pub(super) fn other_waits(snapshot: &Snapshot, id: RaftId) -> Vec<Diagnosis> {
    let Some(facts) = current_facts(snapshot, id) else { return Vec::new() };
    let of_flow = wait::of_flow(snapshot, facts).filter(|wait| match cause(snapshot, facts) {
        // A fault explains why the flow waits, but not why a command runs.
        Some(found) => found.needs_operator && wait.is_command,
        None => true,
    });
    let waits = of_flow.into_iter().chain(wait::in_background(snapshot, facts));
    waits.map(|wait| wait.diagnosis()).collect()
}

/// Returns the member's diagnosis, if it has one, and its other waits.
pub(crate) fn with_waits(snapshot: &Snapshot, id: RaftId) -> Vec<Diagnosis> {
    diagnose(snapshot, id).into_iter().chain(other_waits(snapshot, id)).collect()
}

/// Returns the member's report, unless it is outdated or the member is unreachable.
pub(crate) fn current_facts<'a>(snapshot: &Snapshot<'a>, id: RaftId) -> Option<&'a Facts> {
    let is_reachable = snapshot.is_connected(id) || snapshot.is_relayed(id);
    snapshot.heard(id).filter(|_| is_reachable).map(|it| &*it.facts)
}

fn cause(snapshot: &Snapshot, facts: &Facts) -> Option<Diagnosis> {
    match snapshot.view.cluster.cutover().is_some_and(|it| it.parks(&facts.name)) {
        true => Some(Diagnosis::wait(Cause::NotRunning, &facts.sentence, "wait").rated(Info)),
        false => RULES.iter().find_map(|rule| rule(snapshot, facts)),
    }
}

/// Adds the wait of the member's flow to a condition that ends without the operator.
fn add_wait(found: &mut Diagnosis, wait: &Wait, facts: &Facts) {
    let has_long_step = facts.step.is_some_and(|step| step.is_long());
    if has_long_step && !wait.is_command {
        add_step(found, facts);
    } else {
        found.description += &format!("; {}", wait.text);
    }
    found.last_lines = wait.last_lines.clone();
    match (found.cause, &wait.exit) {
        // The remedy for a leader already names the way to another primary.
        (Cause::PrimaryDown, Some(exit)) if wait.is_command => {
            found.remedy += &format!("; if only the command is at fault, {exit}");
        }
        (Cause::Building | Cause::Initializing | Cause::NotRunning | Cause::Diverged, _) => {
            found.remedy = wait.remedy();
        }
        _ if wait.is_command => found.remedy = wait.remedy(),
        _ => {}
    }
}

fn add_step(found: &mut Diagnosis, facts: &Facts) {
    let Some(step) = facts.step else { return };
    if !step.is_long() || found.error.is_some() || stuck(facts).is_some() {
        return;
    }
    let method = facts.build.as_ref().map(|it| it.method.as_str());
    found.description += &format!("; {}", step.text_with_method(method));
    found.last_lines = wait::tool_output(facts);
    let is_cause = found.cause == Cause::NotRunning && !found.needs_operator
        || found.cause == Cause::NoWal && step.step == Step::Recovery;
    if is_cause && step.is_progressing() {
        (found.severity, found.needs_operator) = (Info, false);
        found.remedy = "wait".into();
    }
}

/// Returns the last error of the work that the member is repeating.
fn earlier_error<'a>(snapshot: &Snapshot<'a>, facts: &'a Facts) -> Option<&'a str> {
    let build = facts.build.as_ref().map(|it| &it.problem).filter(|it| !it.is_empty());
    let bootstrap = snapshot.view.cluster.initialize_failure.as_ref();
    let bootstrap = bootstrap.filter(|_| facts.phase == Phase::Initialising).map(|it| &it.reason);
    let other = facts.failure.as_ref();
    let other = other.filter(|it| it.kind == FailureKind::Superseded).map(|it| &it.error);
    build.or(bootstrap).or(other).map(String::as_str)
}

fn leads(snapshot: &Snapshot, facts: &Facts) -> bool {
    snapshot.leader() == Some(facts.name.as_str())
}

/// A replacement is suggested only if the required majority exists.
fn silent(snapshot: &Snapshot, member: &Member) -> Diagnosis {
    let (name, is_paused) = (&member.name, snapshot.view.cluster.is_paused());
    let alternative = match snapshot.leader() == Some(name.as_str()) {
        true if is_paused => format!(
            "; if PostgreSQL is certainly stopped there, run `{}`",
            ctl("resume").option("--leader-is-down", name)
        ),
        true => "; a failover starts when the lease expires".into(),
        false if snapshot.fresh() => format!(
            "; if it is permanently lost, add a member and run `{}`",
            ctl("members replace").operand(name).flags("--with NEW")
        ),
        false => String::new(),
    };
    let text = match member.left {
        true => "the member's daemon has been stopped and has not reconnected",
        false => "the member is not responding",
    };
    let remedy = format!(
        "check the host and start the member's daemon; if it is running, repair the connection to \
         its Raft address {}{alternative}",
        member.raft_addr
    );
    // During a pause, the leader's server keeps running without its daemon.
    let is_outage = snapshot.leader() == Some(name.as_str()) && !is_paused;
    Diagnosis::fault(Cause::Silent, text, remedy).rated(if is_outage { Critical } else { Warning })
}

fn initializing(snapshot: &Snapshot, facts: &Facts) -> Option<Diagnosis> {
    let (cause, text) = (Cause::Initializing, "the member is initializing the cluster");
    let earlier = snapshot.view.cluster.initialize_failure.as_ref();
    let earlier = earlier.filter(|_| facts.phase_ms < NEW_ATTEMPT_MS);
    (facts.phase == Phase::Initialising && facts.build.is_none()).then(|| {
        match (&facts.recovery, earlier) {
            (Some(recovery), _) if !recovery.hint.is_empty() => {
                let remedy = "remove this obstacle; the restore then continues";
                Diagnosis::fault(cause, "the restore is blocked", remedy).with_error(&recovery.hint)
            }
            (Some(it), _) => Diagnosis::wait(cause, format!("{text}; {}", it.text()), "wait"),
            (None, Some(earlier)) => of_error(FailureKind::Other, &earlier.reason),
            (None, None) => Diagnosis::wait(cause, text, "wait"),
        }
    })
}

fn failed_query(_: &Snapshot, facts: &Facts) -> Option<Diagnosis> {
    let failure = facts.sql_failure.as_ref().filter(|_| !facts.hangs())?;
    let severity = match facts.state {
        PgState::Running => Critical,
        PgState::Starting => Warning,
        // A server that shuts down ends Surus's session.
        _ => return None,
    };
    let remedy = health::advice(failure.denied, facts.sqlstate.as_deref());
    let found = Diagnosis::fault(Cause::NoAnswer, "Surus could not query PostgreSQL", remedy);
    Some(found.with_error(&failure.text).rated(severity))
}

fn unusable_data(snapshot: &Snapshot, facts: &Facts) -> Option<Diagnosis> {
    let DataDirectory::Broken { problem } = &facts.data else { return None };
    let remedy = format!("fix the problem, or {}", advice::new_copy(snapshot, facts, ""));
    let found = Diagnosis::fault(Cause::BrokenData, "the data directory is unusable", remedy);
    facts.build.is_none().then(|| found.with_error(problem).rated(Critical))
}

fn failed_attempt(snapshot: &Snapshot, facts: &Facts) -> Option<Diagnosis> {
    use FailureKind::{Blocked, Other, Start};
    let cluster = &snapshot.view.cluster;
    let is_being_created = cluster.system_identifier().is_none() && cluster.lease.is_some();
    let kinds: &[FailureKind] =
        if is_being_created { &[Blocked] } else { &[Start, Other, Blocked] };
    let found = advice::of_failure(snapshot, facts, kinds)?;
    Some(found.rated(if leads(snapshot, facts) { Critical } else { Warning }))
}

fn outage(_: &Snapshot, facts: &Facts) -> Option<Diagnosis> {
    let reported = |component| report::outage(facts, component).map(|it| it.to_string());
    if facts.has_outage(Component::Storage) {
        let text = reported(Component::Storage).unwrap_or(Symptom::DiskFails.text().into());
        let remedy = "free some space if the disk is full (`df`), but not in pg_wal; otherwise \
                      check the storage (`dmesg`)";
        return Some(Diagnosis::fault(Cause::DiskHangs, text, remedy).rated(Critical));
    }
    let text = reported(Component::Server).unwrap_or(Symptom::PostmasterHangs.text().into());
    let remedy = "fix the error, or find out what PostgreSQL is waiting for; a primary is replaced \
                  if another member can take over, unless its predecessor has just had the same \
                  fault";
    facts.hangs().then(|| Diagnosis::fault(Cause::PostmasterHangs, text, remedy).rated(Critical))
}

fn of_server(snapshot: &Snapshot, facts: &Facts) -> Option<Diagnosis> {
    let is_leader = leads(snapshot, facts);
    match valid_sql_facts(facts).filter(|_| facts.state == PgState::Running) {
        _ if facts.is_writable() => {
            let text = "PostgreSQL accepts writes although this member is not the leader";
            let found = advice::automatic(snapshot, Cause::NotAReplica, text.into());
            snapshot.leader().filter(|_| !is_leader).map(|_| found)
        }
        Some(sql) if !is_leader || snapshot.in_standby_cluster() => {
            replica::not_streaming(snapshot, facts, sql)
        }
        _ if is_leader => Some(leader_down(snapshot, facts)),
        _ => Some(not_running(snapshot, facts)),
    }
}

fn leader_down(snapshot: &Snapshot, facts: &Facts) -> Diagnosis {
    if let Some(start) = advice::start_in_pause(snapshot, facts) {
        let text = "PostgreSQL is stopped on the leader: while the cluster is paused, it is not \
                    started and no other member takes over";
        let remedy = format!(
            "{start}; to make another member the leader, stop this member's daemon, then run \
             `surus ctl failover --candidate NAME`"
        );
        return Diagnosis::fault(Cause::LeaderStopped, text, remedy).rated(Critical);
    }
    let (awaited, is_planned) = match (facts.phase, facts.state) {
        (Phase::Promoting, _) => ("its promotion", true),
        (_, PgState::Stopping) => ("PostgreSQL to shut down", true),
        (Phase::Recovering | Phase::Leading, _) | (_, PgState::Crashed | PgState::StartFailed) => {
            ("PostgreSQL to recover from a crash", false)
        }
        (Phase::Demoting, _) => ("the handover of the lease", true),
        _ => ("PostgreSQL to start", true),
    };
    let text = format!("the leader is out of service, and Surus waits for {awaited}");
    let is_long = facts.step.as_ref().is_some_and(StepReport::is_long);
    Diagnosis::wait(Cause::PrimaryDown, text, advice::end_wait(snapshot, facts))
        .rated(if is_planned && !is_long { Warning } else { Critical })
}

fn not_running(snapshot: &Snapshot, facts: &Facts) -> Diagnosis {
    let state = if facts.state == PgState::Running { "unknown" } else { facts.state.text() };
    let mut text = format!("PostgreSQL is out of service (state: {state})");
    // Without a reported failure, the status message is the only explanation.
    if facts.failure.is_none() && !facts.sentence.is_empty() {
        text += &format!(": {}", facts.sentence);
    }
    if let Some(start) = advice::start_in_pause(snapshot, facts) {
        return Diagnosis::fault(Cause::NotRunning, text, start + ", or `surus ctl resume`");
    }
    let remedy = "wait; if this persists, read the logs of the member's daemon and PostgreSQL";
    Diagnosis::wait(Cause::NotRunning, text, remedy)
}
