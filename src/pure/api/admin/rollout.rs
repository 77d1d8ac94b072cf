//! Validates `POST /rollout`, and describes a rolling restart for `GET /rollout` and `/cluster`.
use serde_json::{Map, Value, json};

use super::fields::flag;
use super::{fields, restart};
use crate::api::Answer;
use crate::api::bodies::cluster::Rollout;
use crate::api::format::units;
use crate::api::snapshot::Snapshot;
use crate::cluster::rollout::plan::{self, Planned};
use crate::cluster::rollout::survey::Survey;
use crate::cluster::rollout::{Change, Options, RollingRestart, Stage, Status, Way, progress};
use crate::cluster::state::command::Command;
use crate::cluster::{Millis, RaftId};

/// The keys that have the same meaning in `POST /restart`.
const RESTART_KEYS: [&str; 4] = ["restart_pending", "postgres_version", "schedule", "timeout"];
const OWN_KEYS: [&str; 5] =
    ["in_place", "switch_back", "allow_waiting_commits", "drain", "dry_run"];

/// The limit of `drain` and `timeout`: one day.
const DURATION_MS_MAX: Millis = 86_400_000;

/// A valid request.
#[derive(Clone, Debug, PartialEq)]
pub struct Request {
    options: Options,
    dry_run: bool,
}

/// Parses the body of `POST /rollout`.
///
/// # Errors
/// Returns the response for the first invalid key.
pub fn parse(body: &Map<String, Value>, now_epoch_s: u64) -> Result<Request, Answer> {
    fields::check_keys(body, &[&RESTART_KEYS[..], &OWN_KEYS].concat())?;
    let mut common = body.clone();
    common.retain(|key, value| RESTART_KEYS.contains(&key.as_str()) && !value.is_null());
    let common = restart::parse(&common, now_epoch_s)?;
    let is_set = |key: &str| flag(body.get(key), key).map(|value| value == Some(true));
    let defaults = Options::default();
    let drain_ms = match body.get("drain").filter(|value| !value.is_null()) {
        None => defaults.drain_ms,
        Some(value) => {
            let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            let ms = units::milliseconds(&text).and_then(|ms| u64::try_from(ms).ok());
            let invalid = format!("drain must be a duration such as 0, 5 or 500ms, not {value}");
            ms.ok_or_else(|| Answer::new(400, invalid))?
        }
    };
    let options = Options {
        pending: common.restart_pending,
        older_than: common.postgres_version.map(|(_, number)| number),
        scheduled_at: common.schedule,
        in_place: is_set("in_place")?,
        switch_back: is_set("switch_back")?,
        allow_waiting_commits: is_set("allow_waiting_commits")?,
        drain_ms,
        timeout_ms: common.timeout_ms.unwrap_or(defaults.timeout_ms),
    };
    if options.in_place && options.switch_back {
        return Err(Answer::new(400, "in_place and switch_back exclude each other"));
    }
    if options.drain_ms.max(options.timeout_ms) > DURATION_MS_MAX {
        return Err(Answer::new(400, "drain and timeout must not exceed one day"));
    }
    Ok(Request { options, dry_run: is_set("dry_run")? })
}

fn survey<'a>(snapshot: &Snapshot<'a>) -> Option<Survey<'a>> {
    let cluster = &snapshot.view.cluster;
    let leader = snapshot.leader().and(cluster.lease.as_ref())?.holder;
    let responsive = cluster.members.keys().filter(|id| snapshot.is_responsive(**id));
    let facts = responsive.filter_map(|id| Some((*id, &*snapshot.heard(*id)?.facts))).collect();
    Some(Survey { cluster, dynamic: snapshot.dynamic, leader, facts })
}

/// Returns true while a member has yet to report which restarts the configuration requires.
pub fn awaits_configuration(snapshot: &Snapshot) -> bool {
    survey(snapshot).is_some_and(|survey| survey.check_configuration_applied().is_err())
}

/// Returns the response body with the plan, and the command that starts the restart. There is no
/// command for a dry run, or if no member needs a restart.
///
/// # Errors
/// Returns the response if the restart cannot be started.
pub fn accept(snapshot: &Snapshot, request: Request) -> Result<(Value, Option<Command>), Answer> {
    let (cluster, Request { mut options, dry_run }) = (&snapshot.view.cluster, request);
    let previous = cluster.rollout.as_deref();
    let version = previous.map_or(0, |it| it.version);
    if previous.is_some_and(RollingRestart::is_active) {
        let text = "a rolling restart is already scheduled or in progress; see `surus ctl list`, \
                    or cancel it with `surus ctl restart --cancel`";
        return Err(Answer::new(409, text));
    }
    cluster.check_no_cutover().map_err(|why| Answer::new(409, why))?;
    if cluster.is_paused() {
        return Err(Answer::new(412, "the cluster is paused; run `surus ctl resume` first"));
    }
    let no_leader = || Answer::new(503, "the cluster has no leader; see `surus ctl why`");
    let survey = survey(snapshot).ok_or_else(no_leader)?;
    if plan::lacks_successor_with_same_order(&survey) {
        (options.in_place, options.switch_back) = (true, false);
    }
    let command = Command::Rollout { change: Change::Start { version, options: options.clone() } };
    let restart = RollingRestart::started(previous, options);
    let turns = plan::turns(&survey, &restart);
    let blocked = plan::blocks_commits(&survey, &turns);
    if let Some(obstacle) = blocked.filter(|_| !restart.options.allow_waiting_commits) {
        let remedy = "add a replica, or accept the wait with --allow-waiting-commits";
        return Err(Answer::new(412, format!("{obstacle}; {remedy}")));
    }
    let continues = previous.is_some_and(|it| it.halt_reason().is_some());
    let is_needed = !turns.is_empty()
        || continues
        || restart.options.scheduled_at.is_some()
        || awaits_configuration(snapshot);
    let taken_up = RollingRestart { epoch: cluster.epoch, ..restart };
    let body = json!({
        "needed": is_needed,
        "continues": continues,
        "previous_version": version,
        "plan": described(&survey, &turns),
        "waiting_for": progress::obstacle(&survey, &taken_up),
    });
    Ok((body, (is_needed && !dry_run).then_some(command)))
}

fn described(survey: &Survey, turns: &[Planned]) -> Vec<Value> {
    let limits = |id: &RaftId| survey.facts.get(id).map(|it| plan::lowered_limits(it).join(", "));
    let describe = |(id, way): &Planned| {
        let name = survey.name(*id);
        let description = match way {
            Way::Replica => format!("restart the replica {name}"),
            Way::InPlace if survey.facts.get(id).is_some_and(|it| it.has_unlogged_rows()) => {
                format!(
                    "restart the leader {name} in place, which interrupts writes; a switchover would \
                 empty its unlogged tables"
                )
            }
            Way::InPlace if plan::lacks_successor_with_same_order(survey) => format!(
                "restart the leader {name} in place, which interrupts writes; the replicas sort text \
                 differently, and so will {name} if its host has the same update"
            ),
            Way::InPlace => format!("restart the leader {name} in place, which interrupts writes"),
            Way::Lowering => format!(
                "restart the leader {name} in place, which interrupts writes; a switchover cannot \
                 lower {}",
                limits(id).unwrap_or_default()
            ),
            Way::Switchover => format!("switch over from {name}, which restarts as a replica"),
            Way::SwitchBack => format!("switch back to {name}"),
        };
        json!({"member": name, "way": way, "description": description})
    };
    turns.iter().map(describe).collect()
}

/// Returns the description of the current or last rolling restart, if there has been one.
pub fn body(snapshot: &Snapshot) -> Option<Value> {
    Some(snapshot.redact_output(json!(status(snapshot)?)))
}

pub(crate) fn status(snapshot: &Snapshot) -> Option<Rollout> {
    let restart = snapshot.view.cluster.rollout.as_deref()?;
    let survey = survey(snapshot).filter(|_| restart.is_active());
    let is_scheduled = restart.epoch == 0 && restart.options.scheduled_at.is_some();
    let state = match restart.status {
        Status::Running if is_scheduled => "scheduled",
        Status::Running => "running",
        Status::Cancelling => "cancelling",
        Status::Halted { .. } => "halted",
        Status::Done => "done",
        Status::Cancelled => "cancelled",
    };
    let step = restart.turn.as_ref().filter(|_| restart.is_active()).map(|turn| {
        let name = &turn.name;
        match turn.stage {
            Stage::Draining => format!("draining {name}"),
            Stage::Ordered if turn.way.hands_over() => format!("switching over from {name}"),
            Stage::Ordered => format!("restarting {name}"),
            Stage::Returning => format!("waiting for {name} to return"),
        }
    });
    let waiting_for = match &survey {
        Some(survey) => progress::obstacle(survey, restart),
        None => restart.is_active().then(|| "there is no leader".to_owned()),
    };
    let remaining = survey.map(|survey| described(&survey, &plan::turns(&survey, restart)));
    Some(Rollout {
        state: state.into(),
        version: restart.version,
        options: json!(restart.options),
        done: restart.done.iter().map(|done| done.name.clone()).collect(),
        member: restart.turn.as_ref().map(|turn| turn.name.clone()),
        step,
        waiting_for,
        plan: remaining.unwrap_or_default(),
        reason: restart.halt_reason().map(str::to_owned),
    })
}
