//! Decides whether a condition of `wait` holds. Whatever could not be checked is an obstacle.
use std::collections::BTreeMap;

use super::condition::Condition;
use crate::ctl::render::units;
use surus_pure::api::bodies::cluster::{Cluster, Lag, MemberDetails};
use surus_pure::api::bodies::status::{self, Sender};
use surus_pure::cluster::rollout::readiness::{self, Replica};
use surus_pure::config::{Dynamic, Tags};

/// The responses that one poll has collected.
#[derive(Debug, Default)]
pub(super) struct Observation {
    /// The body of `/cluster`.
    pub(super) cluster: Cluster,
    pub(super) dynamic: Dynamic,
    /// Each queried member's own response, or the error of the request.
    pub(super) statuses: BTreeMap<String, Result<Status, String>>,
}

/// A member's response to the leader's health check.
#[derive(Debug)]
pub(super) struct Status {
    /// Whether the check passed.
    pub(super) leads: bool,
    /// The body, which is the same as that of `/patroni`.
    pub(super) body: status::Status,
}

/// Returns the reasons why the condition does not hold. The list is empty if it holds.
pub(super) fn obstacles(condition: &Condition, seen: &Observation) -> Vec<String> {
    let surus = &seen.cluster.surus;
    if let Some(obstacle) = &surus.joining {
        return vec![format!("the node has not joined a cluster yet; waiting for {obstacle}")];
    }
    if surus.quorum != Some(true) {
        return vec!["no member that responds has a quorum".into()];
    }
    if surus.initialize.as_deref().is_none_or(str::is_empty) {
        return vec!["the cluster is not initialized yet".into()];
    }
    let checked = match condition {
        Condition::Leader(wanted) => leader(seen, wanted.as_deref()),
        Condition::Streaming(count) => streaming(seen, *count),
        Condition::NoPendingRestart => Ok(pending_restarts(seen)),
        Condition::MayStop(name) => may_stop(seen, name),
    };
    checked.unwrap_or_else(|obstacle| vec![obstacle])
}

/// The obstacles of a condition, or the one obstacle that prevents all further checks.
type Checked = Result<Vec<String>, String>;

fn leader(seen: &Observation, wanted: Option<&str>) -> Checked {
    wanted.map(|name| seen.member(name)).transpose()?;
    let (name, _) = seen.running_leader()?;
    match wanted.filter(|wanted| *wanted != name) {
        Some(wanted) => Err(format!("the leader is {name}, not {wanted}")),
        None => Ok(blocked_commits(seen).into_iter().collect()),
    }
}

fn blocked_commits(seen: &Observation) -> Option<String> {
    let lacks_standby = seen.cluster.surus.no_synchronous.is_some();
    (seen.is_strict() && lacks_standby)
        .then(|| "commits are blocked until there is a synchronous standby".into())
}

fn streaming(seen: &Observation, wanted: usize) -> Checked {
    let (leader, status) = seen.running_leader()?;
    let replicas: Vec<&str> = seen.servers().filter(|name| *name != leader).collect();
    let mut missing: Vec<String> =
        replicas.iter().filter_map(|name| seen.check_streaming(name, status).err()).collect();
    let count = replicas.len() - missing.len();
    if count >= wanted {
        return Ok(Vec::new());
    }
    missing.insert(0, format!("replicas streaming: {count} of {}", replicas.len()));
    Ok(missing)
}

fn pending_restarts(seen: &Observation) -> Vec<String> {
    let obstacle = |name: &str| match seen.running(name) {
        Err(obstacle) => Some(obstacle),
        Ok(status) if status.body.pending_restart => {
            let reasons = status.body.pending_restart_reason.keys();
            let names: Vec<&str> = reasons.map(String::as_str).collect();
            Some(format!("{name} needs a restart for {}", names.join(", ")))
        }
        Ok(_) => None,
    };
    seen.servers().filter_map(obstacle).collect()
}

fn may_stop(seen: &Observation, name: &str) -> Checked {
    seen.member(name)?;
    let (leader, status) = seen.running_leader()?;
    let mut missing = Vec::from_iter(lost_majority(seen, name));
    if leader == name {
        missing.push(format!(
            "{name} is the leader; make another member the leader first, with `surus ctl switchover`"
        ));
    }
    if seen.cluster.pause {
        missing.push("the cluster is paused and would not react; run `surus ctl resume`".into());
    }
    let others: Vec<&str> = seen.servers().filter(|it| ![name, leader].contains(it)).collect();
    missing.extend(others.iter().filter_map(|other| check_replica(seen, other, status).err()));
    missing.extend(blocked_commits(seen));
    if seen.is_strict() && !others.iter().any(|other| can_be_synchronous(seen, other, status)) {
        missing.push(readiness::last_standby(name));
    }
    Ok(missing)
}

/// Checks that the other voters are a majority. A daemon gives up its vote when it stops cleanly,
/// but that is not counted on, because the host may be reset before the daemon has finished.
fn lost_majority(seen: &Observation, name: &str) -> Option<String> {
    let votes = &seen.cluster.surus.votes;
    let is_dead = |voter: &str| votes.dead.iter().any(|dead| dead == voter);
    let others = seen.members().filter(|(other, member)| *other != name && member.vote);
    let (dead, alive): (Vec<&str>, Vec<&str>) = others.map(|it| it.0).partition(|it| is_dead(it));
    if (1..=alive.len()).contains(&votes.majority) {
        return None;
    }
    let remedy = match dead.is_empty() {
        true => "start or add another voter, such as a witness".to_owned(),
        false => format!("start {}", dead.join(", ")),
    };
    Some(format!(
        "without {name}, only {} of {} voters would be running, which is not a majority; {remedy}",
        alive.len(),
        votes.voters
    ))
}

/// Checks that a replica is complete and streams within `maximum_lag_on_failover`, unless an apply
/// delay prevents that.
fn check_replica(seen: &Observation, name: &str, leader: &Status) -> Result<(), String> {
    if seen.member(name)?.build.is_some() {
        return Err(format!("{name} is being built"));
    }
    let upstream = |name: &String| Tags::from(&seen.running(name).ok()?.body.tags).replicatefrom();
    let chain = std::iter::successors(Some(name.to_owned()), upstream);
    if chain.take(seen.statuses.len()).any(|name| seen.is_held_by_delay(&name)) {
        return Ok(());
    }
    let size = |bytes: u64| units::size(&bytes.into()).unwrap_or_default();
    seen.replica(name, leader)?.check(seen.dynamic.maximum_lag_on_failover, size)
}

/// Returns true if the replica streams directly from the leader and no tag excludes it.
fn can_be_synchronous(seen: &Observation, name: &str, leader: &Status) -> bool {
    let is_sender =
        |row: &Sender| row.application_name == name && row.state.as_deref() == Some("streaming");
    leader.body.replication.iter().any(is_sender)
        && seen.running(name).is_ok_and(|status| !Tags::from(&status.body.tags).nosync())
}

impl Observation {
    /// Returns all members, including those that the `members` array of `/cluster` omits.
    fn members(&self) -> impl Iterator<Item = (&str, &MemberDetails)> {
        let members = self.cluster.surus.members.iter();
        members.map(|(name, member)| (name.as_str(), member))
    }

    fn member(&self, name: &str) -> Result<&MemberDetails, String> {
        let member = self.cluster.surus.members.get(name);
        member.ok_or_else(|| format!("{name} is not a member of the cluster"))
    }

    /// Returns the names of the members that are not witnesses.
    fn servers(&self) -> impl Iterator<Item = &str> {
        self.members().filter(|(_, member)| !member.witness).map(|(name, _)| name)
    }

    /// Appends the member's diagnosis, if it has one, to what a check has `seen`.
    fn explain(&self, name: &str, seen: String) -> String {
        match self.member(name).ok().and_then(|member| member.diagnosis.as_ref()) {
            Some(found) => format!("{seen}: {}; to do: {}", found.text(), found.remedy),
            None => seen,
        }
    }

    fn is_strict(&self) -> bool {
        readiness::is_strict(&self.dynamic)
    }

    /// Returns the status of a member whose PostgreSQL is running.
    fn running(&self, name: &str) -> Result<&Status, String> {
        let status = self.statuses.get(name).ok_or_else(|| format!("{name} is down"))?;
        let status = status.as_ref().map_err(|error| format!("could not check {name}: {error}"))?;
        match status.body.state.as_str() {
            "running" => Ok(status),
            state => {
                Err(self.explain(name, format!("PostgreSQL on {name} is in the state \"{state}\"")))
            }
        }
    }

    /// Returns the name and status of the leader, if it passes its own health check.
    fn running_leader(&self) -> Result<(&str, &Status), String> {
        let surus = &self.cluster.surus;
        let row = self.cluster.members.iter().find(|row| row.is_leader());
        if let Some(phase) = surus.switchover.as_ref().map(|it| &it.phase) {
            let text = format!("a leader change is in progress: {phase}");
            return Err(self.explain(row.map_or("", |row| row.name.as_str()), text));
        }
        let Some(name) = row.map(|row| row.name.as_str()) else {
            let reason = surus.no_leader.as_ref().map(|reason| format!(": {reason}"));
            let remedy = surus.no_leader_remedy.as_ref().map(|it| format!("; to do: {it}"));
            let details: String = reason.into_iter().chain(remedy).collect();
            return Err(format!("there is no leader{details}"));
        };
        let status = self.running(name)?;
        match status.leads {
            true => Ok((name, status)),
            false => Err(self.explain(name, format!("{name} is not serving as the leader yet"))),
        }
    }

    fn replica<'a>(&self, name: &'a str, leader: &Status) -> Result<Replica<'a>, String> {
        let body = &self.running(name)?.body;
        let row = self.cluster.members.iter().find(|row| row.name == name);
        Ok(Replica {
            name,
            nostream: Tags::from(&body.tags).nostream(),
            streams: body.replication_state.as_deref() == Some("streaming"),
            is_on_leaders_timeline: body.timeline == leader.body.timeline,
            lag: row.and_then(|row| Lag::bytes(&row.lag)),
        })
    }

    fn check_streaming(&self, name: &str, leader: &Status) -> Result<(), String> {
        if self.is_held_by_delay(name) {
            return Err(readiness::held_by_delay(name));
        }
        self.replica(name, leader)?.check_streaming().map_err(|seen| self.explain(name, seen))
    }

    fn is_held_by_delay(&self, name: &str) -> bool {
        self.running(name).is_ok_and(|Status { body, .. }| {
            let delay_ms = body.surus.as_ref().map_or(0, |surus| surus.apply_delay_ms);
            let streams = body.replication_state.as_deref() == Some("streaming");
            readiness::is_held_by_delay(delay_ms, streams)
        })
    }
}

#[cfg(test)]
mod tests;
