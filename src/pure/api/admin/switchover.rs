//! Validates `POST /switchover` and `POST /failover` requests and determines their outcome.
use serde_json::{Map, Value};

use super::fields::flag;
use super::{fields, schedule, sort_order};
use crate::api::Answer;
use crate::api::snapshot::Snapshot;
use crate::cluster::RaftId;
use crate::cluster::failover::eligibility::{
    Candidate, EffectivePosition, Election, Ineligible, eligible,
};
use crate::cluster::state::FailoverRequest;
use crate::config::SynchronousMode;
use crate::problem::{Problem, problem};
use crate::quoting::option;

mod candidates;
mod consumers;
mod outcome;
mod poolers;
pub mod preflight;
mod replacement;
pub mod site;

pub use candidates::has_permanent_obstacle;
pub use outcome::{
    is_awaiting_clients, is_checkpointing, outcome, step_of_holder, unknown, wait_timeout_s,
};
pub use poolers::requires_drain;

/// The keys of a request. `member` is an older name of `candidate`.
const KEYS: [&str; 9] = [
    "leader",
    "candidate",
    "member",
    "site",
    "scheduled_at",
    "force",
    "replace",
    "leader_is_down",
    poolers::KEY,
];

/// The endpoint that was called. A failover that names the leader is treated as a switchover.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Switchover,
    Failover,
}

impl Action {
    fn noun(self) -> &'static str {
        match self {
            Action::Switchover => "Switchover",
            Action::Failover => "Failover",
        }
    }

    fn verb(self) -> &'static str {
        match self {
            Action::Switchover => "switched",
            Action::Failover => "failed",
        }
    }
}

/// A request that passed validation.
#[derive(Clone, Debug, PartialEq)]
pub struct Accepted {
    /// The kind of request, which determines the wording of the response.
    pub action: Action,
    /// The request to append to the Raft log.
    pub request: FailoverRequest,
    /// The lease epoch of the leader that the operator declared down, if any.
    pub replaces: Option<u64>,
}

/// Validates a request. The checks run in Patroni's order, and the first failure is returned.
/// `now_epoch_s` is the wall-clock time and is used only for scheduled requests.
pub fn check(
    snapshot: &Snapshot,
    action: Action,
    body: &Map<String, Value>,
    now_epoch_s: u64,
) -> Result<Accepted, Answer> {
    if !snapshot.fresh() {
        let text =
            "no quorum: a majority of the members is unreachable, so no change can be committed";
        return Err(Answer::new(503, text));
    }
    if let Some(down) = name(body, "leader_is_down")? {
        return replacement::check_leader_replacement(snapshot, &down, (action, body), now_epoch_s);
    }
    let leader = name(body, "leader")?;
    let candidate =
        fields::either(("candidate", name(body, "candidate")?), ("member", name(body, "member")?))?;
    let scheduled_at = name(body, "scheduled_at")?;
    let site = name(body, "site")?.filter(|_| candidate.is_none());
    check_required_fields(action, &leader, &candidate)?;
    fields::check_keys(body, &KEYS)?;
    let force = flag(body.get("force"), "force")?.unwrap_or(false);
    let replace = flag(body.get("replace"), "replace")?.unwrap_or(false);
    if snapshot.view.cluster.is_paused() {
        check_paused(action, &candidate, &scheduled_at)?;
    }
    if scheduled_at.is_some() && action == Action::Failover {
        return Err(Answer::new(400, "Failover can't be scheduled"));
    }
    let scheduled_at = match scheduled_at {
        None => None,
        Some(text) => Some(schedule::check(&text, now_epoch_s, "switchover")?),
    };
    let action = if leader.is_some() { Action::Switchover } else { action };
    if leader.is_some() && leader == candidate {
        return Err(Answer::new(400, "Switchover target and source are the same"));
    }
    let request = FailoverRequest { leader, candidate, scheduled_at };
    site.iter().try_for_each(|site| site::check_exists(snapshot, site))?;
    let refusal = match request.scheduled_at {
        None => check_possible(snapshot, action, &request),
        Some(_) => check_schedulable(snapshot, &request),
    };
    refusal.map_err(|text| Answer::new(412, text))?;
    sort_order::check_candidate(snapshot, &request, force)?;
    let is_planned = action == Action::Switchover && request.scheduled_at.is_none();
    if let Some(site) = site.as_deref().filter(|_| is_planned) {
        site::check_candidates(snapshot, &request, site, force)?;
    }
    if action == Action::Switchover && !force {
        consumers::check_slots_ready(snapshot, &request)?;
    }
    if request.scheduled_at.is_some() && !replace {
        check_none_scheduled(snapshot, &request, &site)?;
    }
    Ok(Accepted { action, request, replaces: None })
}

/// Returns the string at `key`. An empty string or null counts as absent. Other types are rejected.
fn name(body: &Map<String, Value>, key: &str) -> Result<Option<String>, Answer> {
    match body.get(key) {
        None | Some(Value::Null) => Ok(None),
        Some(Value::String(text)) if text.is_empty() => Ok(None),
        Some(Value::String(text)) => Ok(Some(text.clone())),
        Some(other) => Err(Answer::new(400, format!("{key} must be a string, not {other}"))),
    }
}

/// Rejects scheduled switchovers and requests without a candidate. A paused cluster neither chooses
/// a leader nor runs scheduled actions.
fn check_paused(
    action: Action,
    candidate: &Option<String>,
    scheduled_at: &Option<String>,
) -> Result<(), Answer> {
    let noun = action.noun();
    if scheduled_at.is_some() && action == Action::Switchover {
        return Err(Answer::new(400, "Can't schedule switchover in the paused state"));
    }
    if candidate.is_none() {
        let text = format!("{noun} is possible only to a specific candidate in a paused state");
        return Err(Answer::new(400, text));
    }
    Ok(())
}

fn check_required_fields(
    action: Action,
    leader: &Option<String>,
    candidate: &Option<String>,
) -> Result<(), Answer> {
    let text = match action {
        Action::Failover if candidate.is_none() => {
            "Failover could be performed only to a specific candidate"
        }
        Action::Switchover if leader.is_none() => {
            "Switchover could be performed only from a specific leader"
        }
        _ => return Ok(()),
    };
    Err(Answer::new(400, text))
}

/// Returns an error if the named candidate is not a member or is a witness.
fn check_candidate_exists(snapshot: &Snapshot, candidate: Option<&str>) -> Result<(), Problem> {
    let member = candidate.map(|name| snapshot.view.cluster.member_named(name));
    match member {
        Some(found) if found.is_none_or(|(_, member)| member.witness) => {
            Err("candidate does not exists".into())
        }
        _ => Ok(()),
    }
}

/// Rejects a scheduled switchover that no change of the facts could make possible. The remaining
/// checks run when the switchover is due.
fn check_schedulable(snapshot: &Snapshot, request: &FailoverRequest) -> Result<(), Problem> {
    let cluster = &snapshot.view.cluster;
    if request.leader.as_deref().is_some_and(|name| cluster.member_named(name).is_none()) {
        return Err("leader does not exist".into());
    }
    let Some(candidate) = request.candidate.as_deref() else { return Ok(()) };
    check_candidate_exists(snapshot, Some(candidate))?;
    let id = cluster.member_named(candidate).map(|(id, _)| id).unwrap_or_default();
    match snapshot.heard(id).is_some_and(|report| report.facts.nofailover()) {
        true => Err(problem!("{candidate} is tagged as nofailover")),
        false => Ok(()),
    }
}

/// Fails if a different switchover is scheduled, because the new request would silently replace it.
fn check_none_scheduled(
    snapshot: &Snapshot,
    request: &FailoverRequest,
    site: &Option<String>,
) -> Result<(), Answer> {
    let cluster = &snapshot.view.cluster;
    let scheduled =
        cluster.failover.as_ref().filter(|it| *it != request || cluster.failover_site != *site);
    let Some((scheduled, at)) =
        scheduled.and_then(|one| one.scheduled_at.as_ref().map(|at| (one, at)))
    else {
        return Ok(());
    };
    let clause = |word: &str, name: &Option<String>| {
        name.as_ref().map(|name| format!(" {word} {name}")).unwrap_or_default()
    };
    let (from, to) = (clause("from", &scheduled.leader), clause("to", &scheduled.candidate));
    let to = to + &clause("in site", &cluster.failover_site);
    let text = format!(
        "a switchover{from}{to} is already scheduled at {at}; delete it or send \"replace\": true"
    );
    Err(Answer::new(409, text))
}

/// Checks that the request can be carried out now. Errors use Patroni's wording.
fn check_possible(
    snapshot: &Snapshot,
    action: Action,
    request: &FailoverRequest,
) -> Result<(), Problem> {
    let (leader, candidate) = (request.leader.as_deref(), request.candidate.as_deref());
    let cluster = &snapshot.view.cluster;
    if leader.is_some() && leader != cluster.leader() {
        return Err("leader name does not match".into());
    }
    holder_can_hand_over(snapshot)?;
    let synchronous = !snapshot.in_standby_cluster()
        && snapshot.dynamic.synchronous_mode == SynchronousMode::On
        && action == Action::Switchover;
    let standbys = cluster.sync.as_ref().map(|sync| sync.sync_standby.as_slice()).unwrap_or(&[]);
    if let Some(candidate) = candidate {
        let listed = standbys.iter().any(|name| name.eq_ignore_ascii_case(candidate));
        if synchronous && !listed {
            return Err("candidate name does not match with sync_standby".into());
        }
        check_candidate_exists(snapshot, Some(candidate))?;
    } else if synchronous && standbys.is_empty() {
        return Err(refused(action, "can not find sync_standby"));
    }
    let others = other_members(snapshot);
    if others.is_empty() {
        return Err(refused(action, "cluster does not have members except leader"));
    }
    if let Some(leader) = candidate.filter(|name| Some(*name) == cluster.leader()) {
        return Err(problem!("{leader} is already the leader"));
    }
    let named = |name: &&str| candidate.is_none_or(|wanted| wanted == *name);
    let named: Vec<&str> = others.into_iter().filter(named).collect();
    match ineligibility_reason(snapshot, request, &named) {
        None => {
            candidates::refusal(snapshot, request).map_or(Ok(()), |why| Err(refused(action, &why)))
        }
        Some(Ineligible::Lags { lag_bytes, .. } | Ineligible::LostWal { lag_bytes, .. })
            if candidate.is_some() =>
        {
            Err(problem!("candidate lags {lag_bytes} bytes"))
        }
        Some(why @ Ineligible::SortsDifferently) => {
            Err(refused(action, &format!("no good candidates have been found; a replica {why}")))
        }
        Some(_) => Err(refused(action, "no good candidates have been found")),
    }
}

/// Checks that the leader of a paused cluster can hand over. During a pause the lease of an
/// unreachable leader never expires, because its PostgreSQL may still be running. A leader whose
/// PostgreSQL was stopped does not hand over either.
fn holder_can_hand_over(snapshot: &Snapshot) -> Result<(), Problem> {
    let cluster = &snapshot.view.cluster;
    let Some(lease) = cluster.lease.as_ref().filter(|_| cluster.is_paused()) else { return Ok(()) };
    let name = cluster.name_of(lease.holder).unwrap_or("the leader");
    let report = snapshot.heard(lease.holder).filter(|_| snapshot.is_connected(lease.holder));
    if report.is_some_and(|report| report.facts.postmaster_alive) {
        return Ok(());
    }
    if report.is_some() {
        return Err(problem!(
            "{name} is the leader, but its PostgreSQL was stopped during the pause; restart \
             PostgreSQL, or stop the daemon to release the lease, and then repeat the request"
        ));
    }
    Err(problem!(
        "leader {name} is unreachable, and its PostgreSQL may still be running because the cluster \
         is paused. Start its daemon, or make sure that PostgreSQL is not running there and \
         request a failover with {}",
        option("--leader-is-down", name)
    ))
}

fn refused(action: Action, because: &str) -> Problem {
    problem!("{} is not possible: {because}", action.noun().to_lowercase())
}

fn other_members<'a>(snapshot: &Snapshot<'a>) -> Vec<&'a str> {
    let leader = snapshot.view.cluster.leader();
    let all = snapshot.view.cluster.members.values().filter(|member| !member.witness);
    all.map(|member| member.name.as_str()).filter(|name| Some(*name) != leader).collect()
}

/// Returns the reason why the arbiter would choose none of `names` if the leader stopped now, or
/// `None` if one of them is eligible.
fn ineligibility_reason(
    snapshot: &Snapshot,
    request: &FailoverRequest,
    names: &[&str],
) -> Option<Ineligible> {
    let named = verdicts(snapshot, request).into_iter().filter(|(name, _)| names.contains(name));
    let mut why = Ineligible::NotHeard;
    for (_, verdict) in named {
        match verdict {
            Ok(_) => return None,
            Err(reason) => why = reason,
        }
    }
    Some(why)
}

/// Returns the eligibility of each member except the leader and the witnesses, as the arbiter would
/// evaluate it if the leader stopped now.
pub fn verdicts<'a>(
    snapshot: &Snapshot<'a>,
    request: &FailoverRequest,
) -> Vec<(&'a str, Result<EffectivePosition, Ineligible>)> {
    let cluster = &snapshot.view.cluster;
    let report = |id: &RaftId| snapshot.heard(*id).map(|report| &*report.facts);
    let members = cluster.members.iter();
    let all: Vec<Candidate> =
        members.map(|(id, member)| Candidate { id: *id, member, fresh: report(id) }).collect();
    let leader = cluster.lease.as_ref().and_then(|lease| report(&lease.holder));
    let last = leader.map(|facts| facts.as_leader(0)).unwrap_or_default();
    let timelines = last.timelines(cluster);
    let election = Election::of_request((cluster, snapshot.dynamic), (&last, &timelines), request)
        .with_leader(leader.filter(|facts| snapshot.is_connected(facts.raft_id)));
    let others = other_members(snapshot);
    let evaluated = all.iter().filter(|one| others.contains(&one.member.name.as_str()));
    let verdict = |candidate: &Candidate<'a>| match snapshot.is_connected(candidate.id) {
        true => eligible(&election, &all, candidate),
        false => Err(Ineligible::NotHeard),
    };
    evaluated.map(|candidate| (candidate.member.name.as_str(), verdict(candidate))).collect()
}
