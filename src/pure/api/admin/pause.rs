//! Checks requests to end a pause, considering unreachable leaders and manually created primaries.
use std::fmt;

use serde_json::{Map, Value};

use crate::api::Answer;
use crate::api::snapshot::{Snapshot, valid_sql_facts};
use crate::cluster::RaftId;
use crate::cluster::facts::Facts;
use crate::cluster::facts::sql::SqlFacts;
use crate::cluster::state::ClusterState;
use crate::config::Dynamic;
use crate::postgres::wal::lsn::Lsn;
use crate::quoting::{ctl, option};

/// Returns the lease epoch of the leader that `body` declares down under the key `leader`.
///
/// # Errors
/// Returns an error if the pause is not waiting for that member, or the member is connected and can
/// therefore report its own state.
pub fn leader_that_is_down(snapshot: &Snapshot, body: &Map<String, Value>) -> Result<u64, Answer> {
    super::fields::check_keys(body, &["leader"])?;
    let cluster = &snapshot.view.cluster;
    let named = body.get("leader").and_then(Value::as_str).unwrap_or_default();
    if cluster.lease.is_none() && cluster.failsafe.is_some() {
        return last_leader_that_is_down(snapshot, named);
    }
    let Some((awaited, lease)) = cluster.resume_waits_for().zip(cluster.lease.as_ref()) else {
        let text = "no resume is waiting for the leader; resume the cluster first with `surus ctl \
                    resume`";
        return Err(Answer::new(409, text));
    };
    if named != awaited {
        let text = format!("the resume is waiting for {awaited}, not for \"{named}\"");
        return Err(Answer::new(409, text));
    }
    if snapshot.is_connected(lease.holder) {
        let text = format!(
            "{awaited} is connected and will end the pause itself; if its daemon is hung, kill it \
             first (kill -9)"
        );
        return Err(Answer::new(409, text));
    }
    Ok(lease.epoch)
}

/// Performs the same check for a leader whose expired lease may continue in `failsafe_mode`.
fn last_leader_that_is_down(snapshot: &Snapshot, named: &str) -> Result<u64, Answer> {
    let cluster = &snapshot.view.cluster;
    let last = cluster.decisions.iter().rev().find_map(|decision| decision.winner.as_deref());
    let last = last.unwrap_or_default();
    if named != last {
        let text = format!("the last leader was {last}, not \"{named}\"");
        return Err(Answer::new(409, text));
    }
    match cluster.member_named(last) {
        Some((id, _)) if snapshot.is_connected(id) => {
            let text = format!(
                "{last} is connected and can become the leader again; if it has lost its data, \
                 stop its daemon first"
            );
            Err(Answer::new(409, text))
        }
        _ => Ok(cluster.epoch),
    }
}

/// A primary that runs in addition to the leader. One can be created manually during a pause.
pub struct SecondPrimary<'a> {
    pub name: &'a str,
    timeline: u32,
    at: Lsn,
}

impl fmt::Display for SecondPrimary<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (timeline {} at {})", self.name, self.timeline, self.at)
    }
}

/// Like [`non_leader_primaries`], but considers only connected members.
pub fn second_primaries<'a>(snapshot: &Snapshot<'a>) -> Vec<SecondPrimary<'a>> {
    non_leader_primaries(&snapshot.view.cluster, |id| {
        let heard = snapshot.heard(id).filter(|_| snapshot.is_connected(id));
        heard.map(|heard| &*heard.facts)
    })
}

/// Returns the non-leaders that run as primaries of this cluster. There may be no leader, or its
/// PostgreSQL may have been stopped manually. The result is empty outside a pause, when such a
/// server is stopped immediately. `facts` returns the latest facts of a reachable member.
pub fn non_leader_primaries<'a>(
    cluster: &'a ClusterState,
    facts: impl Fn(RaftId) -> Option<&'a Facts>,
) -> Vec<SecondPrimary<'a>> {
    if !cluster.is_paused() {
        return Vec::new();
    }
    let ours = |sql: &&SqlFacts| {
        !sql.in_recovery && Some(sql.system_identifier.as_str()) == cluster.system_identifier()
    };
    let leader = cluster.leader();
    let others = cluster.members.iter().filter(|(_, member)| Some(member.name.as_str()) != leader);
    let primaries = others.filter_map(|(id, member)| {
        let sql = facts(*id).and_then(valid_sql_facts).filter(ours)?;
        Some(SecondPrimary { name: &member.name, timeline: sql.timeline, at: sql.flush_lsn })
    });
    let mut primaries: Vec<_> = primaries.collect();
    primaries.sort_by_key(|one| one.name);
    primaries
}

/// Checks whether this configuration change may end the pause. Resuming demotes every primary other
/// than the leader, so the operator must name each of them.
///
/// # Errors
/// Returns an error if `demote` omits such a primary, or if there are two of which one must become
/// the leader first.
pub fn may_resume(snapshot: &Snapshot, next: &Value, demote: &[&str]) -> Result<(), Answer> {
    let resumes = snapshot.dynamic.pause && !Dynamic::from_value(Some(next)).pause;
    let second = second_primaries(snapshot);
    if resumes {
        check_distinct_timelines(snapshot, &second)?;
    }
    let Some(one) = second.iter().find(|one| resumes && !demote.contains(&one.name)) else {
        return Ok(());
    };
    let cluster = &snapshot.view.cluster;
    let lease = cluster.lease.as_ref();
    let is_lost = lease.is_some_and(|lease| !snapshot.is_connected(lease.holder));
    let holder = lease.and_then(|lease| snapshot.heard(lease.holder));
    let is_writable = holder.is_some_and(|heard| heard.facts.is_writable());
    let (beside, instead) = match cluster.leader() {
        Some(leader) if is_lost => (
            format!("although the leader is {leader}, which is unreachable"),
            format!("make it the leader first: `{}`", failover(one.name, Some(leader))),
        ),
        Some(leader) if !is_writable => (
            format!("although the leader is {leader}, which is not running as a primary"),
            format!(
                "make it the leader first: stop PostgreSQL and then the daemon on {leader}, and \
                 run `{}`",
                failover(one.name, Some(leader))
            ),
        ),
        Some(leader) => {
            (format!("in addition to the leader {leader}"), String::from("make it a standby first"))
        }
        None => (
            String::from("although there is no leader"),
            String::from("make it the leader with a failover first"),
        ),
    };
    let all: Vec<_> = second.iter().map(|one| option("--demote", one.name).to_string()).collect();
    let all = all.join(" ");
    Err(Answer::new(
        409,
        format!(
            "{one} is running as a primary {beside}. Resuming will stop it, and commits that \
             exist only there will be moved aside; resume with {all}, or {instead}"
        ),
    ))
}

/// Returns the command that makes `candidate` the leader in place of an `unreachable` one.
fn failover(candidate: &str, unreachable: Option<&str>) -> String {
    let command = ctl("failover").option("--candidate", candidate);
    match unreachable {
        Some(leader) => command.option("--leader-is-down", leader).to_string(),
        None => command.to_string(),
    }
}

/// Rejects a resume if there is no reachable leader and two primaries are on the same timeline.
///
/// All of them would become standbys, and one would become the next leader. The other would then
/// follow it despite having its own commits, unless its node had recorded them, because a standby
/// does not show that it was a primary. Such records and differing histories are not sufficient
/// either. A running standby is pointed at the new leader before the two are compared, and
/// PostgreSQL streams based on the timeline ID alone.
fn check_distinct_timelines(snapshot: &Snapshot, second: &[SecondPrimary]) -> Result<(), Answer> {
    let cluster = &snapshot.view.cluster;
    let leads = cluster.lease.as_ref().is_some_and(|lease| snapshot.is_connected(lease.holder));
    let same_timeline = second.iter().enumerate().find_map(|(at, one)| {
        let other = second.iter().skip(at + 1).find(|other| other.timeline == one.timeline)?;
        Some((one, other))
    });
    let Some((one, other)) = same_timeline.filter(|_| !leads) else { return Ok(()) };
    Err(Answer::new(
        409,
        format!(
            "{one} and {other} are running as primaries on the same timeline, and no leader is \
             reachable; as standbys they could not be distinguished. Make one of them the leader \
             first: `{}`",
            failover(one.name, cluster.leader())
        ),
    ))
}

#[cfg(test)]
mod tests;
