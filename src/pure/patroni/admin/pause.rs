//! The end of a pause: leaders that nobody hears, and primaries that were made by hand.
use std::fmt;

use serde_json::{Map, Value};

use crate::cluster::RaftId;
use crate::cluster::facts::Facts;
use crate::cluster::facts::sql::SqlFacts;
use crate::cluster::state::ClusterState;
use crate::config::Dynamic;
use crate::patroni::Answer;
use crate::patroni::snapshot::{Snapshot, answering};
use crate::postgres::wal::lsn::Lsn;

/// The lease of the leader that the operator says is down; `body` names it under `leader`.
///
/// # Errors
/// It is not the one that is waited for, or it is connected: then its own word counts.
pub fn leader_that_is_down(snapshot: &Snapshot, body: &Map<String, Value>) -> Result<u64, Answer> {
    let cluster = &snapshot.view.cluster;
    let named = body.get("leader").and_then(Value::as_str).unwrap_or_default();
    if cluster.lease.is_none() && cluster.failsafe.is_some() {
        return last_leader_that_is_down(snapshot, named);
    }
    let Some((waited, lease)) = cluster.resume_waits_for().zip(cluster.lease.as_ref()) else {
        let text = "no pause waits for its leader: resume first (patronictl resume)";
        return Err(Answer::new(409, text));
    };
    if named != waited {
        let text = format!("the end of the pause waits for {waited}, not for \"{named}\"");
        return Err(Answer::new(409, text));
    }
    if snapshot.is_connected(lease.holder) {
        let text = format!(
            "{waited} is connected, and ends the pause itself; if its daemon hangs, end that first (kill -9)"
        );
        return Err(Answer::new(409, text));
    }
    Ok(lease.epoch)
}

/// The same of a leader whose lease is over, and which may go on by `failsafe_mode`.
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
                "{last} is connected, and can lead again; if it has lost its data, end its daemon first"
            );
            Err(Answer::new(409, text))
        }
        _ => Ok(cluster.epoch),
    }
}

/// A PostgreSQL that runs as a primary beside the leader's; in a pause a hand can make one.
pub struct SecondPrimary<'a> {
    /// Name of its member.
    pub name: &'a str,
    timeline: u32,
    at: Lsn,
}

impl fmt::Display for SecondPrimary<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (timeline {} at {})", self.name, self.timeline, self.at)
    }
}

/// As [`beside_the_leader`], of the members that are connected.
pub fn second_primaries<'a>(snapshot: &Snapshot<'a>) -> Vec<SecondPrimary<'a>> {
    beside_the_leader(&snapshot.view.cluster, |id| {
        let heard = snapshot.heard(id).filter(|_| snapshot.is_connected(id));
        heard.map(|heard| &*heard.facts)
    })
}

/// The members that run as primaries of this cluster although another one leads, or none; the leader's own PostgreSQL
/// may have been stopped by hand. Only in a pause: at any other time such a server is stopped at once. `facts` gives
/// the latest facts of a member that can be heard.
pub fn beside_the_leader<'a>(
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
        let sql = facts(*id).and_then(answering).filter(ours)?;
        Some(SecondPrimary { name: &member.name, timeline: sql.timeline, at: sql.flush_lsn })
    });
    let mut primaries: Vec<_> = primaries.collect();
    primaries.sort_by_key(|one| one.name);
    primaries
}

/// The end of a pause, by this change of the configuration: it demotes each that runs as a primary beside
/// the leader, and the operator has to name them.
///
/// # Errors
/// A primary that `demote` does not name, or two of which one has to lead first.
pub fn may_resume(snapshot: &Snapshot, next: &Value, demote: &[&str]) -> Result<(), Answer> {
    let resumes = snapshot.dynamic.pause && !Dynamic::from_value(Some(next)).pause;
    let second = second_primaries(snapshot);
    if resumes {
        can_be_told_apart(snapshot, &second)?;
    }
    let Some(one) = second.iter().find(|one| resumes && !demote.contains(&one.name)) else {
        return Ok(());
    };
    let cluster = &snapshot.view.cluster;
    let lease = cluster.lease.as_ref();
    let is_lost = lease.is_some_and(|lease| !snapshot.is_connected(lease.holder));
    let (beside, instead) = match cluster.leader() {
        Some(leader) if is_lost => (
            format!("though {leader} leads, which is not heard"),
            format!(
                "let it lead first: failover --candidate {} --leader-is-down {leader}",
                one.name
            ),
        ),
        Some(leader) => {
            (format!("beside the leader, {leader}"), String::from("make it a standby first"))
        }
        None => {
            (String::from("though nobody leads"), String::from("let it lead by a failover first"))
        }
    };
    let all: Vec<_> = second.iter().map(|one| format!("--demote {}", one.name)).collect();
    let all = all.join(" ");
    Err(Answer::new(
        409,
        format!(
            "{one} runs as a primary {beside}. The end of the pause stops it, and what was committed there alone is \
             kept aside: resume with {all}, or {instead}"
        ),
    ))
}

/// Without a leader all of them would become standbys, and the next leader goes on from one of them. Another one on its
/// timeline would then follow it, with commits of its own, if its node has not noted them: a standby does not show that
/// it was a primary. Nor do notes suffice, or histories that differ: a standby that runs is pointed to the new leader
/// before the two are compared, and PostgreSQL streams by the number of the timeline alone.
fn can_be_told_apart(snapshot: &Snapshot, second: &[SecondPrimary]) -> Result<(), Answer> {
    let cluster = &snapshot.view.cluster;
    let leads = cluster.lease.as_ref().is_some_and(|lease| snapshot.is_connected(lease.holder));
    let twins = second.iter().enumerate().find_map(|(at, one)| {
        let other = second.iter().skip(at + 1).find(|other| other.timeline == one.timeline)?;
        Some((one, other))
    });
    let Some((one, other)) = twins.filter(|_| !leads) else { return Ok(()) };
    let down = cluster.leader().map(|leader| format!(" --leader-is-down {leader}"));
    Err(Answer::new(
        409,
        format!(
            "{one} and {other} run as primaries on one timeline, and no leader is heard: as standbys they could not be \
             told apart. Let one lead first: failover --candidate {}{}",
            one.name,
            down.unwrap_or_default()
        ),
    ))
}

#[cfg(test)]
mod tests;
