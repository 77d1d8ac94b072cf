//! Explains why the cluster has no primary. `list`, `doctor` and `why` all show this explanation.
use serde::{Deserialize, Serialize};

use super::diagnosis::diagnose;
use super::promotion::{Contest, phrase};
use super::wait;
use crate::api::admin::cutover::advice;
use crate::api::bodies::diagnosis::{Cause, Diagnosis};
use crate::api::format::strip_output::without_output;
use crate::api::format::units::size;
use crate::api::members::{IF_VOTERS_ARE_LOST, count_votes};
use crate::api::snapshot::{Snapshot, valid_sql_facts};
use crate::cluster::RaftId;
use crate::cluster::facts::candidacy::is_deadlocked;
use crate::cluster::facts::{DataDirectory, Facts};
use crate::cluster::failover::eligibility::{Candidate, Ineligible};
use crate::cluster::sort_order::REBUILD;
use crate::cluster::standby_cluster::peer::{demotion_command, section_for};
use crate::cluster::state::peers::Takeover;
use crate::cluster::state::{ClusterState, Decision};
use crate::config::StandbyCluster;
use crate::quoting::ctl;

/// The state of a cluster without a primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OutageKind {
    /// A first start is in progress.
    Initializing,
    InitializationFailed,
    /// The responding member cannot reach a majority of the voters.
    NoQuorum,
    /// A member holds the lease but is not in service.
    NotServing,
    /// No member holds the lease.
    NoLease,
}

/// The reason why the cluster has no primary.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Outage {
    pub kind: OutageKind,
    pub description: String,
    /// What happened to the last primary, if that is recorded.
    pub cause: Option<String>,
    /// The error of the last primary or of the initialization. Only for authenticated readers.
    pub error: Option<String>,
    /// The reason for each member with PostgreSQL, ordered by name.
    pub members: Vec<MemberReason>,
    pub remedy: String,
}

/// The reason why one member is not the primary.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct MemberReason {
    pub member: String,
    /// A phrase that follows the member's name.
    pub reason: String,
    /// Bytes of the last primary's known WAL that the member lacks.
    pub lag_bytes: Option<u64>,
}

impl Outage {
    fn new(kind: OutageKind, description: impl Into<String>, remedy: impl Into<String>) -> Outage {
        let (description, remedy) = (description.into(), remedy.into());
        Outage { kind, description, cause: None, error: None, members: Vec::new(), remedy }
    }

    fn because_of(kind: OutageKind, description: String, found: Diagnosis) -> Outage {
        Outage { error: found.error, ..Outage::new(kind, description, found.remedy) }
    }

    /// Returns the reasons of all members as one sentence.
    pub(crate) fn reasons(&self) -> String {
        let reasons = self.members.iter().map(|it| format!("{} {}", it.member, it.reason));
        reasons.collect::<Vec<_>>().join("; ")
    }
}

/// Returns the reason why no primary is in service, or `None` if one is.
pub(crate) fn current(snapshot: &Snapshot, trusted: bool) -> Option<Outage> {
    let cluster = &snapshot.view.cluster;
    let holder = cluster.lease.as_ref().map(|lease| lease.holder);
    let report = holder.and_then(|id| facts(snapshot, id));
    let follows = |facts: &Facts| snapshot.in_standby_cluster() && valid_sql_facts(facts).is_some();
    let serves = report.is_some_and(|it| !it.hangs() && (it.is_writable() || follows(it)));
    let mut outage = match cluster.leader() {
        _ if cluster.system_identifier().is_none() => uninitialized(snapshot),
        Some(_) if serves => return None,
        _ if !snapshot.fresh() => no_quorum(snapshot),
        Some(name) => {
            let found = diagnose(snapshot, holder?)?;
            let text =
                format!("{name} holds the lease, but {}", without_output(&found.description));
            Outage::because_of(OutageKind::NotServing, text, found)
        }
        None => no_lease(snapshot),
    };
    if cluster.system_identifier().is_some() {
        let contest = Contest::new(snapshot);
        let candidates = contest.candidates.iter().filter(|it| !it.member.witness);
        outage.members = candidates.map(|it| member_reason(snapshot, &contest, it)).collect();
    }
    outage.error = outage.error.filter(|_| trusted);
    Some(outage)
}

fn facts<'a>(snapshot: &Snapshot<'a>, id: RaftId) -> Option<&'a Facts> {
    snapshot.heard(id).filter(|_| snapshot.is_responsive(id)).map(|heard| &*heard.facts)
}

/// Returns the last decision if it selected no member and no lease was granted later.
fn undecided(cluster: &ClusterState) -> Option<&Decision> {
    let last = cluster.decisions.last().filter(|_| cluster.lease.is_none())?;
    (last.winner.is_none() && !last.is_recovery()).then_some(last)
}

fn uninitialized(snapshot: &Snapshot) -> Outage {
    let cluster = &snapshot.view.cluster;
    let holder = cluster.lease.as_ref().map(|lease| lease.holder).filter(|_| snapshot.fresh());
    let creator = holder.and_then(|id| cluster.name_of(id));
    let attempt = holder.and_then(|id| diagnose(snapshot, id));
    let attempt = attempt.filter(|it| ![Cause::Retrying, Cause::NotRunning].contains(&it.cause));
    if let Some(failure) = cluster.initialize_failure.as_ref().filter(|_| attempt.is_none()) {
        let text = format!("could not create the cluster on {}", failure.node);
        let remedy = "fix the error; the creation is retried automatically";
        let outage = Outage::new(OutageKind::InitializationFailed, text, remedy);
        return Outage { error: Some(failure.reason.clone()), ..outage };
    }
    let initializing = |detail: String, remedy: &str| {
        let text = format!("the cluster is being initialized{detail}");
        Outage::new(OutageKind::Initializing, text, remedy)
    };
    let outage = match creator {
        Some(name) => {
            let wait = holder.and_then(|id| wait::of_flow(snapshot, facts(snapshot, id)?));
            let step = wait.as_ref().map(|wait| format!("; {}", wait.text)).unwrap_or_default();
            let outage = initializing(format!(" on {name}{step}"), "wait");
            let Some(found) = attempt else { return outage };
            let is_running = !found.needs_operator || wait.is_some_and(|wait| wait.is_stalled);
            let is_retry = found.error.is_some() && is_running;
            let suffix = if is_retry { super::diagnosis::EARLIER_FAILURE } else { "" };
            Outage::because_of(outage.kind, outage.description + suffix, found)
        }
        // The data of a former replica shows that this is not a first start.
        None if !snapshot.fresh() && snapshot.facts().is_some_and(|own| own.copy != 0) => {
            no_quorum(snapshot)
        }
        None if !snapshot.fresh() => {
            let awaited = snapshot.view.joining.as_deref().unwrap_or("a majority of the members");
            initializing(format!(": waiting for {awaited}"), "start the daemon on the other nodes")
        }
        None => initializing(": the first primary is being chosen".into(), "wait"),
    };
    let Some(decision) = undecided(cluster).filter(|_| snapshot.fresh()) else { return outage };
    let reasons = decision.candidates().map(|verdict| MemberReason {
        member: verdict.member.clone(),
        reason: verdict.rule.clone(),
        lag_bytes: None,
    });
    let mut members: Vec<MemberReason> = reasons.collect();
    members.sort_by(|a, b| a.member.cmp(&b.member));
    let is_inspected = |id| facts(snapshot, id).is_some_and(|it| it.data != DataDirectory::Unknown);
    if !snapshot.members().iter().all(|(id, ..)| is_inspected(*id)) {
        return Outage { members, remedy: "start the daemon on the other nodes".into(), ..outage };
    }
    let remedy = "fix the obstacle of one member; the cluster is then created automatically";
    Outage { members, ..Outage::new(OutageKind::InitializationFailed, &decision.reason, remedy) }
}

/// Explains the loss of the quorum. A primary may still be running, in failsafe mode or in a pause.
pub(crate) fn no_quorum(snapshot: &Snapshot) -> Outage {
    let (cluster, voters) = (&snapshot.view.cluster, &snapshot.view.raft.voters);
    let candidacy = |id: &RaftId| Some((*id, facts(snapshot, *id)?.derived.candidacy.as_ref()?));
    let all: Option<_> = cluster.members.keys().map(candidacy).collect();
    if all.is_some_and(|all| is_deadlocked(&all)) {
        let text = "no quorum: all members respond, but none can become the arbiter, because their \
                    Raft states are from different times, as after a restore of all hosts";
        let remedy = "follow \"Restore all hosts from snapshots\" in disaster-recovery.md, which \
                      uses `surus recover` on one member and `surus rejoin` on the others";
        return Outage::new(OutageKind::NoQuorum, text, remedy);
    }
    let missing = voters.iter().filter(|id| !snapshot.is_responsive(**id));
    let mut missing: Vec<&str> = missing.filter_map(|id| cluster.name_of(*id)).collect();
    missing.sort_unstable();
    let (own, names) = (&snapshot.config.name, missing.join(", "));
    let effect = "without a majority of the voters, no primary can be elected or renew its lease";
    let (text, start) = match (&snapshot.view.joining, missing.is_empty()) {
        (Some(awaited), _) => (format!("{own} is waiting for {awaited}"), "the other members"),
        (None, true) => {
            (format!("no majority has confirmed an arbiter to {own}"), "the other members")
        }
        (None, false) => (format!("{own} cannot reach {names}"), names.as_str()),
    };
    // A member that was removed has no quorum either, and must not recover a cluster of its own.
    let first = match snapshot.view.joining {
        Some(_) => "if another member has refused this one, do what its message says; otherwise ",
        None => "",
    };
    let mut remedy = format!(
        "{first}start {start} or repair the network or name resolution (the log of {own} has the \
         connection errors)"
    );
    let votes = count_votes(snapshot);
    if votes.voters - votes.dead.len() < votes.majority {
        remedy += &format!("; {IF_VOTERS_ARE_LOST}");
    }
    Outage::new(OutageKind::NoQuorum, format!("no quorum: {text}; {effect}"), remedy)
}

fn no_lease(snapshot: &Snapshot) -> Outage {
    let (cluster, contest) = (&snapshot.view.cluster, Contest::new(snapshot));
    let decision = undecided(cluster);
    let forced = contest.best_on_request();
    let forced = forced.map(|name| format!("`{}`", ctl("failover").option("--candidate", name)));
    // An election that refuses no eligible member is waiting for one with more WAL, or for a retry.
    let waiting = decision.filter(|it| it.candidates().any(|it| it.outcome == "eligible"));
    let superseded = contest.candidates.iter().filter_map(|it| it.fresh);
    let peer =
        cluster.peer().filter(|_| superseded.clone().any(|it| cluster.is_superseded_for(it)));
    let stopped = cluster.takeover().map(|takeover| taken_over(cluster, takeover, &contest));
    let has_failed = |name: &str| {
        superseded.clone().any(|it| it.name == name && it.failed_timeline > cluster.last_timeline())
    };
    let (description, remedy) = match (contest.first_choice(), waiting) {
        _ if stopped.is_some() => stopped.unwrap_or_default(),
        _ if peer.is_some() => other_site_writes(&peer.unwrap_or_default()),
        _ if !cluster.may_grant() => {
            let forced = forced.map(|command| format!(", or {command}")).unwrap_or_default();
            ("the cluster is paused".into(), format!("run `surus ctl resume`{forced}"))
        }
        (Some(name), Some(waiting)) if has_failed(name) => {
            let retry = ctl("failover").option("--candidate", name);
            (
                waiting.reason.clone(),
                format!("fix the error in the log of {name}, and run `{retry}`"),
            )
        }
        (Some(_), Some(waiting)) => (waiting.reason.clone(), remedy_for_wait(&contest, forced)),
        (Some(_), None) => ("an election is in progress".into(), "wait".into()),
        (None, _) => ("no member is eligible".into(), remedy(snapshot, &contest, forced)),
    };
    let previous = decision.and_then(Decision::previous);
    let now = previous.as_ref().and_then(|it| diagnose(snapshot, snapshot.id_of(&it.name)?));
    Outage {
        cause: previous.as_ref().map(|previous| previous.describe()),
        error: now
            .and_then(|it| if it.cause == Cause::Silent { previous?.error } else { it.error }),
        ..Outage::new(OutageKind::NoLease, description, remedy)
    }
}

fn taken_over(cluster: &ClusterState, takeover: Takeover, contest: &Contest) -> (String, String) {
    let peer = cluster.known_peers().iter().find(|peer| peer.id == takeover.by).map(section_for);
    let follow = cluster.peer().or(peer).as_ref().map(demotion_command);
    let remedy = format!(
        "follow it with {}, which discards the commits that it lacks, or resume this site with \
         `{}`",
        follow.as_deref().unwrap_or("`surus ctl demote-cluster`"),
        ctl("failover").option("--candidate", contest.best_on_request().unwrap_or("NAME"))
    );
    (cluster.describe_takeover(takeover), remedy)
}

fn other_site_writes(peer: &StandbyCluster) -> (String, String) {
    let text = format!("the other site, {}, accepts writes (peer_cluster)", peer.address());
    let remedy = format!(
        "follow it with {}, or create a second primary with `surus ctl failover --candidate NAME`",
        demotion_command(peer)
    );
    (text, remedy)
}

/// Lists the ways to end the wait for a member that may have more WAL.
fn remedy_for_wait(contest: &Contest, forced: Option<String>) -> String {
    let is_absent = |it: &&Candidate| {
        matches!(contest.verdict(it), Err(Ineligible::NotHeard | Ineligible::Leaving))
    };
    let absent = contest.candidates.iter().filter(is_absent);
    let names: Vec<&str> = absent.map(|it| it.member.name.as_str()).collect();
    let first =
        if names.is_empty() { "wait".into() } else { format!("start {}", names.join(" and ")) };
    let forced = forced.map(|command| format!(", or accept the loss: {command}"));
    first + &forced.unwrap_or_default()
}

/// Lists the actions that would make a member eligible, and then the `forced` failover. The ways
/// that a cutover offers lose more than that failover, so they only replace it.
fn remedy(snapshot: &Snapshot, contest: &Contest, forced: Option<String>) -> String {
    let cluster = &snapshot.view.cluster;
    let is_empty = |it: &Candidate| it.fresh.is_some_and(|it| it.data == DataDirectory::Empty);
    if contest.candidates.iter().all(|it| it.member.witness || is_empty(it)) {
        return "no member has data: mount the data directories or restore a backup; to start over, \
                stop all daemons, run `surus ctl remove` on every node, and start them"
            .into();
    }
    let action = |candidate: &Candidate| {
        let name = &candidate.member.name;
        Some(match contest.verdict(candidate).err()? {
            _ if cluster.withheld(name).is_some() || is_empty(candidate) => return None,
            _ if has_foreign_data(cluster, candidate) => {
                format!(
                    "follow the advice for the data directory of {name}, which holds another cluster"
                )
            }
            Ineligible::NotAnswering { .. }
                if diagnose(snapshot, candidate.id).is_some_and(|it| !it.needs_operator) =>
            {
                format!("wait for PostgreSQL on {name} to start")
            }
            Ineligible::NotHeard | Ineligible::Leaving => format!("start {name}"),
            Ineligible::Nofailover => format!("remove the nofailover tag of {name}"),
            Ineligible::SortsDifferently => {
                format!("restore the C library, the locales or ICU that {name} had")
            }
            Ineligible::DiskHangs => format!("free or repair the disk of {name}"),
            Ineligible::WatchdogUnusable => format!("fix the watchdog of {name}"),
            Ineligible::PrePromoteFailed { .. } => format!("fix pre_promote on {name}"),
            Ineligible::NotAnswering { .. }
            | Ineligible::Denied { .. }
            | Ineligible::PostmasterHangs => {
                format!("fix PostgreSQL on {name}")
            }
            _ => return None,
        })
    };
    let best =
        contest.candidates.iter().find(|it| contest.best_on_request() == Some(&it.member.name));
    let must_reindex = best.and_then(|it| it.fresh).is_some_and(|it| cluster.sorts_differently(it));
    let last = match forced {
        Some(command) if must_reindex => {
            vec![format!("accept any loss and the new sort order: {command}, {REBUILD}")]
        }
        Some(command) => vec![format!("accept the loss: {command}")],
        None => advice::without_candidate(snapshot),
    };
    let actions: Vec<String> = contest.candidates.iter().filter_map(action).chain(last).collect();
    match actions.is_empty() {
        true => "start a member that has the cluster's data, or restore a backup".into(),
        false => actions.join(", or "),
    }
}

fn has_foreign_data(cluster: &ClusterState, candidate: &Candidate) -> bool {
    match candidate.fresh.map(|facts| &facts.data) {
        Some(DataDirectory::Present { system_identifier, .. }) => {
            cluster.system_identifier() != Some(system_identifier.as_str())
        }
        _ => false,
    }
}

fn member_reason(snapshot: &Snapshot, contest: &Contest, candidate: &Candidate) -> MemberReason {
    let holder = snapshot.view.cluster.lease.as_ref().map(|lease| lease.holder);
    if let Some(reason) = contest.obstacle(candidate) {
        let member = candidate.member.name.clone();
        return MemberReason { member, reason: reason.into(), lag_bytes: None };
    }
    let lag_bytes = contest.lag(candidate);
    let behind = lag_bytes.map(|bytes| format!(" ({} behind)", size(bytes))).unwrap_or_default();
    let reason = match contest.verdict(candidate) {
        _ if holder == Some(candidate.id) && snapshot.fresh() => "holds the lease".into(),
        _ if holder == Some(candidate.id) => match facts(snapshot, candidate.id) {
            Some(_) => "was the primary, but cannot renew its lease".into(),
            None => "was the primary, and is unreachable".into(),
        },
        Ok(()) if !snapshot.fresh() => format!("cannot be elected without a quorum{behind}"),
        Ok(()) => format!("is eligible{behind}"),
        Err(why @ (Ineligible::Lags { .. } | Ineligible::LostWal { .. })) => phrase(&why),
        Err(why) => format!("{}{behind}", phrase(&why)),
    };
    MemberReason { member: candidate.member.name.clone(), reason, lag_bytes }
}
