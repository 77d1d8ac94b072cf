//! Findings about the whole cluster. Mutually reachable members report the same findings.
mod backups;
pub(super) mod cutover;
mod saved_wal;
pub(super) mod sort_order;

use std::collections::BTreeSet;

use super::{Finding, Severity, critical, warning};
use crate::api::admin::switchover::verdicts;
use crate::api::bodies::diagnosis::{Cause, Diagnosis};
use crate::api::members;
use crate::api::snapshot::{Snapshot, valid_sql_facts};
use crate::cluster::RaftId;
use crate::cluster::consistency::Contradiction;
use crate::cluster::facts::{DataDirectory, Facts, Phase};
use crate::cluster::state::FailoverRequest;
use crate::config::Tags;
use crate::why::diagnosis::{build_error, diagnose};
use crate::why::outage::{self, OutageKind};
use crate::why::{change, commit_remedy};

const RULES: [fn(&Snapshot) -> Option<Finding>; 17] = [
    no_primary,
    failover,
    voters,
    even_voters,
    one_zone,
    lagging_members,
    successor,
    synchronous,
    duplicate_names,
    versions,
    pause,
    halted_rollout,
    cutover::open,
    cutover::failed_step,
    cutover::failed_drill,
    backups::unreadable,
    backups::coverage,
];

/// The number of Raft log entries by which a member may lag before it is reported.
const LOG_LAG_MAX: u64 = 1_000;

/// The time in ms after its start within which a new replica streams and becomes synchronous.
const SETTLE_MS: u64 = 5_000;

pub fn findings(snapshot: &Snapshot) -> Vec<Finding> {
    RULES.iter().filter_map(|rule| rule(snapshot)).chain(saved_wal::findings(snapshot)).collect()
}

fn no_primary(snapshot: &Snapshot) -> Option<Finding> {
    if !snapshot.unlocked() {
        return None;
    }
    let found = outage::current(snapshot, true).unwrap_or_else(|| outage::no_quorum(snapshot));
    let reasons = Some(found.reasons()).filter(|reasons| !reasons.is_empty());
    let reasons = reasons.map(|reasons| format!(": {reasons}")).unwrap_or_default();
    let error = found.error.map(|error| format!(": {error}")).unwrap_or_default();
    let (text, remedy) = (found.description, found.remedy);
    Some(match found.kind {
        OutageKind::Initializing => warning("initializing", text + &reasons + &error, remedy),
        OutageKind::InitializationFailed => {
            critical("no_cluster", text + &reasons + &error, remedy)
        }
        OutageKind::NoQuorum => critical("no_quorum", text, remedy),
        OutageKind::NotServing | OutageKind::NoLease => {
            let cause = found.cause.map(|cause| format!("{cause}; ")).unwrap_or_default();
            critical("no_leader", format!("no primary: {cause}{text}{reasons}"), remedy)
        }
    })
}

/// Reports an unplanned failover until the old primary has rejoined or has been removed.
fn failover(snapshot: &Snapshot) -> Option<Finding> {
    snapshot.leader()?;
    let change = change::last(snapshot, false).filter(|change| change.cause.is_failure())?;
    snapshot.id_of(change.old_primary.as_deref()?)?;
    let remedy = format!("run `surus ctl why` to see what was lost; {}", change.remedy?);
    Some(warning("failover", format!("{}: {}", change.title, change.description), remedy))
}

/// Returns true until the first primary has a replica, provided that one is being built.
fn is_first_start(snapshot: &Snapshot) -> bool {
    let cluster = &snapshot.view.cluster;
    let is_building = |facts: &Facts| {
        let has_failed = facts.build.as_deref().and_then(build_error).is_some();
        let has_diverged = Contradiction::of(facts, cluster).is_some();
        let is_new =
            valid_sql_facts(facts).is_some() && facts.phase_ms < SETTLE_MS && !has_diverged;
        let is_empty = matches!(facts.data, DataDirectory::Empty | DataDirectory::Unknown);
        let is_settling =
            matches!(facts.phase, Phase::Idle | Phase::Following) && (is_new || is_empty);
        !has_failed && !facts.nofailover() && (facts.phase == Phase::Building || is_settling)
    };
    let members = snapshot.members().into_iter();
    let mut replicas = members.filter(|(_, member, _)| cluster.leader() != Some(&member.name));
    cluster.decisions.last().is_some_and(|decision| decision.is_creation())
        && replicas.any(|(_, _, heard)| heard.is_some_and(|heard| is_building(&heard.facts)))
}

fn voters(snapshot: &Snapshot) -> Option<Finding> {
    let votes = members::votes(snapshot);
    let dead = votes["dead"].as_array().is_some_and(|dead| !dead.is_empty());
    let text = votes["sentence"].as_str().unwrap_or_default();
    let exists = snapshot.view.cluster.system_identifier().is_some();
    let severity = match votes["can_lose"].as_u64() {
        _ if !snapshot.fresh() => return None,
        Some(0) if dead && exists => Severity::Critical,
        Some(0) => Severity::Warning,
        _ if dead => Severity::Warning,
        _ => return None,
    };
    let remedy = match dead {
        true => "bring the missing member back; remove it only if it is permanently lost",
        false => "add a member, or a witness, which votes without PostgreSQL",
    };
    Some(Finding::new(severity, "voters", text.into(), remedy))
}

fn even_voters(snapshot: &Snapshot) -> Option<Finding> {
    let voters = snapshot.view.raft.voters.len();
    let text =
        format!("{voters} voters tolerate no more failures than {}", voters.saturating_sub(1));
    let remedy = "add a member or a witness";
    let even = voters > 2 && voters.is_multiple_of(2);
    even.then(|| Finding::new(Severity::Info, "even_voters", text, remedy))
}

/// Reports that all voters have the same site or `zone` tag.
fn one_zone(snapshot: &Snapshot) -> Option<Finding> {
    let members = &snapshot.view.cluster.members;
    let zone = |id: &RaftId| members.get(id)?.tags.failure_domain();
    let voters = &snapshot.view.raft.voters;
    let first = zone(voters.first()?)?;
    let is_single_zone =
        voters.len() > 1 && voters.iter().all(|id| zone(id).as_ref() == Some(&first));
    let kind = if members.values().any(|it| it.site().is_some()) { "site" } else { "zone" };
    let text = format!("all voters are in {kind} {first}: losing that {kind} loses the quorum");
    let remedy = format!(
        "place a voter in another {kind}; a witness is sufficient (`surus ctl members add \
         --witness`)"
    );
    is_single_zone.then(|| warning("one_zone", text, remedy))
}

/// Reports members whose Raft log lags, because such a member is never promoted to voter. Only the
/// arbiter knows each member's progress.
fn lagging_members(snapshot: &Snapshot) -> Option<Finding> {
    let (cluster, raft) = (&snapshot.view.cluster, &snapshot.view.raft);
    let lagging = raft.peers.iter().filter(|peer| peer.connected).filter_map(|peer| {
        let lacks = raft.last_index.saturating_sub(peer.matched?);
        let name = cluster.name_of(peer.id).filter(|_| lacks > LOG_LAG_MAX)?;
        Some(format!("{name} is {lacks} entries behind"))
    });
    let lagging: Vec<String> = lagging.collect();
    let text = format!("Raft log replication is lagging: {}", lagging.join(", "));
    let remedy = "check the lagging member's network and the disk of its raft.data_dir";
    (!lagging.is_empty()).then(|| warning("log_trails", text, remedy))
}

/// Reports that no member could take over from the leader, although other members have data.
fn successor(snapshot: &Snapshot) -> Option<Finding> {
    let leader = snapshot.leader()?;
    let verdicts = verdicts(snapshot, &FailoverRequest::default());
    if verdicts.is_empty() || verdicts.iter().any(|(_, verdict)| verdict.is_ok()) {
        return None;
    }
    if is_first_start(snapshot) {
        let text = format!(
            "the cluster is being initialized: replicas of {leader} are being built or started"
        );
        return Some(warning("initializing", text, "wait; `surus ctl list` shows the progress"));
    }
    let reasons = verdicts.into_iter().filter_map(|(name, verdict)| Some((name, verdict.err()?)));
    let describe = |(name, why)| match snapshot.cutover_obstacle(name) {
        Some(rule) => format!("{name} {rule}"),
        None => format!("{name} {why}"),
    };
    let reasons: Vec<String> = reasons.map(describe).collect();
    let text = format!("no member could take over from {leader}: {}", reasons.join("; "));
    let Some((found, is_new)) = missing_replica(snapshot, |tags| !tags.nofailover()) else {
        let remedy = "fix one of these causes; `surus ctl list` shows the lag";
        return Some(critical("no_successor", text, remedy));
    };
    let severity = if is_new { Severity::Warning } else { Severity::Critical };
    Some(Finding::new(severity, "no_successor", text, found.remedy))
}

/// Diagnoses a replica with suitable tags that is out of service, and returns whether it only has
/// to be built. The remedy of a consequence is that of this cause.
fn missing_replica(snapshot: &Snapshot, suits: fn(&Tags) -> bool) -> Option<(Diagnosis, bool)> {
    let cluster = &snapshot.view.cluster;
    let found = cluster.members.iter().filter_map(|(id, member)| {
        let name = member.name.as_str();
        let is_replica = cluster.leader() != Some(name) && suits(&member.tags);
        let is_parked = cluster.cutover().is_some_and(|it| it.parks(name));
        let mut found = diagnose(snapshot, *id).filter(|_| is_replica && !is_parked)?;
        let is_empty = snapshot.heard(*id).is_some_and(|it| it.facts.data == DataDirectory::Empty);
        let is_new = !found.needs_operator && (is_empty || found.cause == Cause::Building);
        found.remedy = format!("see the finding about {name}: {}", found.remedy);
        Some((found, is_new))
    });
    found.min_by_key(|(_, is_new)| !is_new)
}

fn synchronous(snapshot: &Snapshot) -> Option<Finding> {
    let text = snapshot.without_synchronous()?;
    if snapshot.commits_wait() && !snapshot.commits_are_blocked() {
        let names = &snapshot.primary_facts()?.sql.as_ref()?.synchronous_standby_names;
        let count = snapshot.waiting_commits().filter(|count| *count > 0);
        let count = count.map(|it| format!("; waiting sessions: {it}")).unwrap_or_default();
        let text = format!("{text} (synchronous_standby_names is '{names}'{count})");
        let remedy = format!(
            "start these standbys, or check their network, disks and replay; {}",
            commit_remedy(snapshot)?
        );
        return Some(critical("commits_wait", text, remedy));
    }
    // After an adoption, PostgreSQL waits for a standby before the set is published.
    let sql = snapshot.leader_facts().and_then(valid_sql_facts);
    let mut senders = sql.into_iter().flat_map(|sql| &sql.replication);
    if senders.any(|it| ["sync", "quorum"].contains(&&*it.sync_state)) && is_first_start(snapshot) {
        return None;
    }
    let remedy = missing_replica(snapshot, |tags| !tags.nosync()).map(|(found, _)| found.remedy);
    let mut remedy = remedy.unwrap_or("start or repair a replica without the tag nosync".into());
    remedy.extend(commit_remedy(snapshot).map(|it| format!("; {it}")));
    Some(match snapshot.commits_are_blocked() && !is_first_start(snapshot) {
        true => critical("no_synchronous", text, remedy),
        false => warning("no_synchronous", text, remedy),
    })
}

/// Reports a foreign server that streams under a member's name. This is usually the leader of a
/// standby cluster whose members have the same names.
fn duplicate_names(snapshot: &Snapshot) -> Option<Finding> {
    let sql = valid_sql_facts(snapshot.leader_facts()?)?;
    let members = snapshot.members().into_iter().map(|(_, member, _)| member.name.as_str());
    let shared: Vec<&str> = members.filter(|name| sql.has_duplicate_standby_name(name)).collect();
    let text = format!(
        "another server streams from the leader as {}: synchronous commits cannot wait for the \
         member with that name",
        shared.join(" and as ")
    );
    let remedy = "give that server a different name (application_name in its primary_conninfo)";
    (!shared.is_empty()).then(|| warning("namesake", text, remedy))
}

fn versions(snapshot: &Snapshot) -> Option<Finding> {
    let reports = snapshot.view.facts.keys().filter_map(|id| snapshot.heard(*id));
    let versions: BTreeSet<&str> = reports.map(|reports| reports.facts.version.as_str()).collect();
    let text = || {
        let versions: Vec<&str> = versions.iter().copied().collect();
        format!("the members run different versions of Surus: {}", versions.join(", "))
    };
    let remedy = "finish the upgrade, one node at a time";
    (versions.len() > 1).then(|| warning("versions", text(), remedy))
}

fn halted_rollout(snapshot: &Snapshot) -> Option<Finding> {
    let reason = snapshot.view.cluster.rollout.as_ref()?.halt_reason()?;
    let remedy = "remove the cause and repeat `surus ctl restart --rolling` to continue, or run \
                  `surus ctl restart --cancel`";
    Some(warning("rollout_halted", format!("a rolling restart has halted: {reason}"), remedy))
}

fn pause(snapshot: &Snapshot) -> Option<Finding> {
    let text = "the cluster is paused: a failed leader will not be replaced";
    let paused = snapshot.view.cluster.is_paused();
    paused
        .then(|| warning("paused", text, "run `surus ctl resume` when the maintenance is finished"))
}
