//! Reconstructs the last change of primary from the replicated state.
use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};

use super::loss::{self, DataLoss};
use super::milestones;
use super::origin::{grant_before, origin};
use crate::api::format::units::size;
use crate::api::snapshot::{Snapshot, valid_sql_facts};
use crate::cluster::failover::cause::Cause;
use crate::cluster::failover::previous::{Previous, title};
use crate::cluster::state::events::Event;
use crate::cluster::state::{ClusterState, Decision, MemberVerdict};
use crate::stored::event::EventKind;

/// Tolerance for the difference between the wall clocks of two members.
const CLOCK_SKEW: SignedDuration = SignedDuration::from_secs(2);

/// A change of primary.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Change {
    /// For example `failover from pg1 to pg2`.
    pub title: String,
    /// The time at which the new primary was chosen, in ISO 8601.
    pub at: String,
    /// `None` for the first primary.
    pub old_primary: Option<String>,
    pub new_primary: String,
    pub cause: Cause,
    /// The cause as a sentence.
    pub description: String,
    /// The error that the old primary reported. Only for authenticated readers.
    pub error: Option<String>,
    /// The author of the request that led to the change. Only for authenticated readers.
    pub requested_by: Option<Requester>,
    /// Other events that belong to the change: failed promotions, a recovery from quorum loss, a
    /// restore, and a handover between sites.
    pub notes: Vec<String>,
    /// Why the new primary was preferred.
    pub choice: String,
    pub candidates: Vec<Candidate>,
    /// The phases that the arbiter observed, in order. Empty if the arbiter changed meanwhile.
    pub phases: Vec<Phase>,
    /// `None` for the first primary.
    pub loss: Option<DataLoss>,
    /// What the operator should do, or `None` once the old primary has rejoined.
    pub remedy: Option<String>,
}

/// The client that sent a switchover or failover request.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Requester {
    pub user: String,
    pub address: String,
    /// The time of the request, in ISO 8601.
    pub at: String,
}

/// A member as the election saw it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Candidate {
    pub member: String,
    pub timeline: Option<u32>,
    /// The WAL position, such as `0/70001B0`.
    pub position: Option<String>,
    /// `chosen`, `eligible` or `refused`.
    pub outcome: String,
    /// A phrase that follows the member's name.
    pub reason: String,
}

/// The end of one phase of a change.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Phase {
    /// The name of the phase, as in `GET /leader-changes`.
    pub name: String,
    /// Milliseconds since the old primary's last heartbeat.
    pub ms: u64,
}

impl Phase {
    /// Returns the event that ends the phase, in words.
    pub fn label(&self) -> &str {
        match self.name.as_str() {
            "noticed" => "connection closed",
            "lease_over" => "lease ended",
            // An election without a winner is repeated, so this phase includes the wait for one.
            "positions" => "eligible candidate found",
            "granted" => "new primary chosen",
            "promoted" => "promotion finished",
            "writable" => "accepting commits",
            other => other,
        }
    }
}

/// Returns the last change of primary. A grant that created no cluster is not a change.
pub(crate) fn last(snapshot: &Snapshot, trusted: bool) -> Option<Change> {
    let cluster = &snapshot.view.cluster;
    cluster.system_identifier()?;
    let index = cluster.decisions.iter().rposition(|decision| decision.winner.is_some())?;
    let decision = &cluster.decisions[index];
    let winner = decision.winner.as_deref()?;
    let rule = decision.chosen().map_or(&decision.reason, |chosen| &chosen.rule);
    let mut change = Change {
        title: format!("{winner} became the first primary"),
        at: decision.at.clone(),
        old_primary: None,
        new_primary: winner.to_owned(),
        cause: Cause::FirstStart,
        description: Cause::FirstStart.describe("", 0),
        error: None,
        requested_by: None,
        notes: Vec::new(),
        choice: format!("{winner} {rule}"),
        candidates: candidates(decision),
        phases: phases(cluster, decision.epoch),
        loss: None,
        remedy: None,
    };
    let (first, old) = origin(cluster, index);
    change.notes = notes(cluster, (first, index), trusted);
    let handover = milestones::handover(cluster, decision);
    if snapshot.in_standby_cluster() || handover.is_some() {
        change.title = format!("{winner} became the first leader");
    }
    change.notes.extend(milestones::restore(cluster, decision).into_iter().chain(handover));
    let Some(old) = old else { return Some(change) };
    // The arbiter's times begin with the return of the lease, long after the last commit.
    if old.cause == Cause::NotRenewed && old.ttl_ms == 0 {
        change.phases.clear();
    }
    let is_requested =
        old.cause.is_handover() || decision.previous().is_some_and(|it| it.requested);
    let requester = || requester(cluster, index, old.cause).filter(|_| trusted && is_requested);
    Some(Change {
        title: title(&old, winner),
        cause: old.cause,
        description: old.describe(),
        error: old.error.clone().filter(|_| trusted),
        requested_by: requester(),
        loss: Some(loss::of(cluster, index, &old)),
        remedy: remedy(snapshot, &old),
        old_primary: Some(old.name),
        ..change
    })
}

/// Describes the recoveries since the old primary's grant, and the promotions that failed between
/// the grants `first` and `last`.
fn notes(cluster: &ClusterState, (first, last): (usize, usize), trusted: bool) -> Vec<String> {
    let since = grant_before(cluster, first).unwrap_or(0);
    let recoveries = cluster.decisions[since..].iter().filter(|decision| decision.is_recovery());
    let grants = cluster.decisions[first + 1..=last].iter().filter(|it| it.winner.is_some());
    let failures = grants.filter_map(Decision::previous).map(|failed| {
        let error = failed.error.as_ref().filter(|_| trusted).map(|error| format!(": {error}"));
        let error = error.unwrap_or_default();
        format!("{} was chosen first, but {}{error}", failed.name, failed.describe())
    });
    let mut notes: Vec<String> = recoveries.map(|it| it.reason.clone()).chain(failures).collect();
    notes.dedup();
    notes
}

fn candidates(decision: &Decision) -> Vec<Candidate> {
    let candidate = |verdict: &MemberVerdict| {
        let is_winner = decision.winner.as_ref() == Some(&verdict.member);
        Candidate {
            member: verdict.member.clone(),
            timeline: verdict.position().map(|(timeline, _)| timeline),
            position: verdict.position().map(|(_, at)| at.to_string()),
            outcome: if is_winner { "chosen".into() } else { verdict.outcome.clone() },
            reason: reason(verdict, decision.chosen()),
        }
    };
    let mut all: Vec<Candidate> = decision.candidates().map(candidate).collect();
    all.sort_by(|a, b| (&a.outcome, &a.member).cmp(&(&b.outcome, &b.member)));
    all
}

/// Returns the reason for a verdict. An eligible member is compared with the winner, because its
/// stored rule is in Patroni's first-person wording.
fn reason(verdict: &MemberVerdict, chosen: Option<&MemberVerdict>) -> String {
    if let Some(bytes) = verdict.lag_bytes() {
        return format!("{} ({} behind)", verdict.rule, size(bytes));
    }
    let chosen = chosen.filter(|_| verdict.outcome == "eligible");
    let compared = chosen.and_then(|it| Some((&it.member, it.position()?, verdict.position()?)));
    let Some((name, (its_timeline, its), (timeline, own))) = compared else {
        return verdict.rule.clone();
    };
    match () {
        () if timeline != its_timeline => format!("is on another timeline than {name}"),
        () if own < its => format!("is {} behind {name}", size(its.since(own))),
        () if own > its => format!("is {} ahead of {name}", size(own.since(its))),
        () => format!("has the same position as {name}"),
    }
}

fn phases(cluster: &ClusterState, epoch: u64) -> Vec<Phase> {
    let change = cluster.leader_changes.iter().find(|change| change.epoch == epoch);
    let named = change.into_iter().flat_map(|change| change.phases.named());
    named.filter_map(|(name, ms)| Some(Phase { name: name.into(), ms: ms? })).collect()
}

/// Finds the request that led to the grant at `index` in the audit events. A scheduled switchover
/// was answered with 202. Any other request was made since the previous grant, and was answered
/// with 200, or with 503 if it outlasted the client's wait.
fn requester(cluster: &ClusterState, index: usize, cause: Cause) -> Option<Requester> {
    let time = |at: &str| at.parse::<Timestamp>().ok();
    let until = time(&cluster.decisions[index].at)?.checked_add(CLOCK_SKEW).ok()?;
    let is_scheduled = cause == Cause::ScheduledSwitchover;
    let before = grant_before(cluster, index).filter(|_| !is_scheduled);
    let since = before.and_then(|before| time(&cluster.decisions[before].at));
    let codes: &[u16] = if is_scheduled { &[202] } else { &[200, 503] };
    let is_request = |event: &Event| {
        event.kind() == EventKind::LeaderRequest
            && time(&event.at).is_some_and(|at| Some(at) > since && at <= until)
    };
    codes.iter().find_map(|code| {
        cluster.events.iter().rev().filter(|event| is_request(event)).find_map(|event| {
            let operator = event.operator.as_ref().filter(|operator| operator.code == *code)?;
            let (user, address) = (operator.by.clone(), operator.from.clone());
            Some(Requester { user, address, at: event.at.clone() })
        })
    })
}

/// Returns what makes the old primary rejoin, or `None` if it has rejoined or was removed.
fn remedy(snapshot: &Snapshot, old: &Previous) -> Option<String> {
    let cluster = &snapshot.view.cluster;
    if cluster.member_named(&old.name).is_none() {
        let is_excluded = cluster.decisions.iter().any(Decision::is_recovery);
        return Cause::Recovery.remedy(&old.name).filter(|_| is_excluded);
    }
    let is_back =
        is_in_service(snapshot, &old.name) || milestones::has_rejoined(cluster, &old.name);
    old.cause.remedy(&old.name).filter(|_| !is_back)
}

/// Returns true if the member runs PostgreSQL as the primary or as a replica that follows it.
fn is_in_service(snapshot: &Snapshot, name: &str) -> bool {
    let id = snapshot.id_of(name).filter(|id| snapshot.is_responsive(*id));
    id.and_then(|id| snapshot.heard(id)).is_some_and(|heard| {
        let facts = &heard.facts;
        let sql = valid_sql_facts(facts).filter(|_| !facts.hangs());
        sql.is_some_and(|sql| facts.phase.serves() || sql.streams_on(sql.timeline))
    })
}
