//! Determines why a lease ended, and adds that to the arbiter's next decision.
//!
//! Every member remembers the last end of a lease that it applied, because any member may be the
//! arbiter that chooses the successor. The cause breaks a tie, and determines whether the election
//! waits for the previous primary.
use super::leader_seen::LeaderSeen;
use crate::cluster::RaftId;
use crate::cluster::cutover::{Change, Step, SwitchKind};
use crate::cluster::failover::cause::{Cause, error_in};
use crate::cluster::failover::previous::Previous;
use crate::cluster::state::command::Command;
use crate::cluster::state::log_entry::LogEntry;
use crate::cluster::state::{ClusterState, Decision, FailoverRequest, Purpose};
use crate::config::SynchronousMode;
use crate::consensus::context::Context;
use crate::consensus::peers::gossip::Gossip;

/// The end of the lease of one epoch.
pub struct Ending {
    epoch: u64,
    previous: Previous,
    /// The successor that the primary selected itself, because the operator named none or another.
    selected: Option<String>,
}

impl Ending {
    /// Returns the end of a lease that `entry` causes if it is applied to `cluster`.
    pub fn of(cluster: &ClusterState, entry: &LogEntry) -> Option<Ending> {
        match entry {
            LogEntry::Command(command) => Ending::of_command(cluster, command),
            LogEntry::Cutover(Change { step: Step::Switch { .. }, .. }) => {
                let name = last_winner(cluster)?.to_owned();
                let cutover = cluster.cutover().map(|it| SwitchKind::of(&it.job, it.switches + 1));
                let previous =
                    Previous { name, cause: Cause::Switchover, cutover, ..Previous::default() };
                Some(Ending { epoch: cluster.epoch, previous, selected: None })
            }
            LogEntry::Cutover(_) => None,
        }
    }

    fn of_command(cluster: &ClusterState, command: &Command) -> Option<Ending> {
        let lease = cluster.lease.as_ref()?;
        let (reason, shutdown, is_handover) = match command {
            Command::LeaseOver { reason, .. } => (reason, None, false),
            Command::Release { reason, shutdown, carried_out, .. } => {
                (reason, shutdown.as_ref(), *carried_out)
            }
            _ => return None,
        };
        let (cause, text) = Cause::of_reason(reason);
        let cause = if is_handover { handover(cluster.failover.as_ref()) } else { cause };
        let error = error_in(text).or((cause == Cause::Unknown).then_some(text));
        let name = cluster.name_of(lease.holder).or_else(|| last_winner(cluster))?;
        let is_returned = cause == Cause::NotRenewed && matches!(command, Command::Release { .. });
        let reported = match command {
            Command::LeaseOver { last, .. } => last.map(|last| (last.on, last.at)),
            _ => None,
        };
        let previous = Previous {
            name: name.to_owned(),
            cause,
            error: error.map(str::to_owned),
            ttl_ms: if is_returned { 0 } else { lease.ttl_ms },
            end: shutdown.map(|end| (end.timeline, end.optime)).or(reported),
            clean: shutdown.is_some(),
            ..Previous::default()
        };
        // A rolling restart makes its own requests.
        let is_rolling = cluster.rollout.as_ref().is_some_and(|it| it.is_active());
        let named = cluster.failover.as_ref().and_then(|it| it.candidate.as_ref());
        let selected = match command {
            Command::Release { hand_over_to, .. } if is_rolling => {
                hand_over_to.as_ref().or(named).cloned()
            }
            Command::Release { hand_over_to, .. } if hand_over_to.as_ref() != named => {
                hand_over_to.clone()
            }
            _ => None,
        };
        Some(Ending { epoch: lease.epoch, previous, selected })
    }

    /// Returns the epoch of the lease, and what happened to its holder.
    pub(crate) fn previous(&self) -> (u64, Previous) {
        (self.epoch, self.previous.clone())
    }
}

fn handover(request: Option<&FailoverRequest>) -> Cause {
    match request {
        Some(FailoverRequest { scheduled_at: Some(_), .. }) => Cause::ScheduledSwitchover,
        Some(FailoverRequest { leader: None, .. }) => Cause::Failover,
        _ => Cause::Switchover,
    }
}

fn last_winner(cluster: &ClusterState) -> Option<&str> {
    cluster.decisions.iter().rev().find_map(|decision| decision.winner.as_deref())
}

/// Adds the explanation to a command that the arbiter is about to propose.
pub fn explain(
    ctx: &Context,
    (gossip, seen): (&Gossip, &LeaderSeen),
    ending: Option<&Ending>,
    command: &mut Command,
) {
    let (decision, reserved) = match command {
        Command::LeaseOver { reason, .. } => {
            if let Some(lease) = &ctx.cluster.lease {
                let name = ctx.name_of(lease.holder).or_else(|| last_winner(ctx.cluster));
                let cause = expiry_cause(ctx, (gossip, seen), lease.holder);
                let error = seen.describe_hang(cause);
                *reason = cause.expiry_reason_with(name.unwrap_or("unknown"), lease.ttl_ms, error);
            }
            return;
        }
        Command::Grant { purpose: Purpose::Lead, decision, timeline, .. } => (decision, *timeline),
        Command::NobodyEligible { decision } if ctx.cluster.system_identifier().is_some() => {
            (decision, 0)
        }
        _ => return,
    };
    add_positions(ctx, gossip, decision);
    let Some(previous) = previous(ctx.cluster, ending) else { return };
    // The release stores the primary's selection in the request, as if the operator had named it.
    let selected =
        ending.filter(|it| it.epoch == ctx.cluster.epoch).and_then(|it| it.selected.as_ref());
    let selected = selected.filter(|name| decision.winner.as_ref() == Some(*name));
    for verdict in decision.verdicts.iter_mut().filter(|it| Some(&it.member) == selected) {
        verdict.rule = format!("was selected by {} as its successor", previous.name);
    }
    let last = seen.last_leader(ctx.cluster);
    let reported = (last.epoch == ctx.cluster.epoch && last.on > 0).then_some((last.on, last.at));
    let previous = Previous {
        end: reported.filter(|_| !previous.clean).or(previous.end),
        requested: ctx.cluster.active_request().is_some(),
        synchronous: decision.winner.as_ref().is_some_and(|name| has_all_commits(ctx, name)),
        standby: ctx.cluster.only_follows(ctx.dynamic),
        reserved,
        ..previous
    };
    decision.verdicts.push(previous.to_verdict());
}

/// Returns why the lease of `holder` expired. A holder that hangs lets it expire deliberately.
fn expiry_cause(ctx: &Context, (gossip, seen): (&Gossip, &LeaderSeen), holder: RaftId) -> Cause {
    let facts = gossip.recent(ctx, holder).filter(|_| gossip.is_responsive(ctx, holder));
    match (seen.hang(ctx, facts.is_some()), facts) {
        _ if ctx.name_of(holder).is_none() => Cause::Recovery,
        _ if ctx.cluster.replaces_leader() => Cause::DeclaredDown,
        (Some(hang), _) => hang,
        (None, None) => Cause::Unreachable,
        (None, Some(facts)) if facts.sql.is_none() && ctx.cluster.only_follows(ctx.dynamic) => {
            Cause::StartFailed
        }
        (None, Some(_)) if seen.was_down(ctx.cluster, holder) => Cause::StartFailed,
        (None, Some(_)) => Cause::NotRenewed,
    }
}

/// Returns the holder of the last lease.
fn previous(cluster: &ClusterState, ending: Option<&Ending>) -> Option<Previous> {
    let ending = ending.filter(|ending| ending.epoch == cluster.epoch);
    ending.map(|ending| ending.previous.clone()).or_else(|| recorded_previous(cluster))
}

/// Returns the holder of the last lease according to the decisions since then. They are the only
/// source for a member that received a snapshot instead of the entry that ended the lease.
pub(super) fn recorded_previous(cluster: &ClusterState) -> Option<Previous> {
    let name = last_winner(cluster)?.to_owned();
    let since = || cluster.decisions.iter().rev().take_while(|decision| decision.winner.is_none());
    let cause = if since().any(Decision::is_recovery) { Cause::Recovery } else { Cause::Unknown };
    since().find_map(Decision::previous).or(Some(Previous { name, cause, ..Previous::default() }))
}

/// Adds the position of each reachable candidate that was refused for another reason.
fn add_positions(ctx: &Context, gossip: &Gossip, decision: &mut Decision) {
    for verdict in decision.verdicts.iter_mut().filter(|verdict| verdict.position().is_none()) {
        let id = ctx.cluster.member_named(&verdict.member).map(|(id, _)| id);
        let facts = id.and_then(|id| gossip.recent(ctx, id));
        if let Some(sql) = facts.and_then(|facts| facts.sql.as_ref()) {
            let (timeline, position) = (sql.timeline, sql.position());
            let inputs = format!("timeline={timeline} position={position} {}", verdict.inputs);
            verdict.inputs = inputs.trim_end().to_owned();
        }
    }
}

/// Returns true if `winner` passed the checks of a synchronous mode, which a failover request skips.
fn has_all_commits(ctx: &Context, winner: &String) -> bool {
    let is_forced = ctx.cluster.active_request().is_some_and(|request| {
        request.leader.is_none() && request.candidate.as_ref() == Some(winner)
    });
    let is_listed = ctx.cluster.sync.as_ref().is_some_and(|it| it.sync_standby.contains(winner));
    ctx.dynamic.synchronous_mode != SynchronousMode::Off && is_listed && !is_forced
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::facts::Facts;
    use crate::cluster::state::{Initialize, Lease, Member};
    use crate::consensus::context::Example;
    use crate::consensus::io::Outbox;

    fn cluster(holder: RaftId) -> ClusterState {
        let members = [1, 2].map(|id| (id, Member { name: format!("n{id}"), ..Member::default() }));
        ClusterState {
            members: members.into(),
            initialize: Initialize::Done { system_identifier: "7".into() },
            epoch: 4,
            lease: Some(Lease::new(holder, 4, 5_000, Purpose::Lead)),
            decisions: vec![decision(Some("n9"))],
            ..ClusterState::default()
        }
    }

    fn decision(winner: Option<&str>) -> Decision {
        let (winner, reason, at) = (winner.map(str::to_owned), String::new(), String::new());
        Decision { epoch: 5, winner, reason, verdicts: Vec::new(), at }
    }

    /// The arbiter is member 1, so only that member is reachable.
    #[test]
    fn expiry_cause_depends_on_holders_report() {
        // The second report follows the guard's stop of PostgreSQL, which it does not show yet.
        let cause = |holder, first: Facts| {
            let (example, mut gossip) = (Example::of(cluster(holder)), Gossip::new(1));
            let mut seen = LeaderSeen::default();
            let stale =
                Facts { postmaster_alive: true, sql: Some(Default::default()), ..Facts::default() };
            for facts in [first, stale] {
                let facts = Facts { raft_id: holder, ..facts };
                seen.observe(&example.at(1), &facts);
                gossip.receive(&example.at(1), &mut Outbox::default(), facts.into());
            }
            expiry_cause(&example.at(1), (&gossip, &seen), holder)
        };
        let hung = || Facts { disk_hangs: true, ..Facts::default() };
        assert_eq!(cause(1, hung()), Cause::DiskHung);
        assert_eq!(cause(1, Facts::default()), Cause::NotRenewed);
        assert_eq!(cause(2, Facts::default()), Cause::Unreachable);
        assert_eq!(cause(9, hung()), Cause::Recovery);
    }

    /// A new arbiter waits for a full ttl, so the lease can expire long after the last hang report.
    #[test]
    fn hang_is_the_cause_until_holder_serves_again() {
        let cause = |holder, later: Facts| {
            let (example, mut gossip) = (Example::of(cluster(holder)), Gossip::new(1));
            let mut seen = LeaderSeen::default();
            let hung = Facts { postmaster_hangs: true, ..Facts::default() };
            for (now, facts) in [(1, hung), (7_000, later)] {
                let facts = Facts { raft_id: holder, serial: now, ..facts };
                seen.observe(&example.at(now), &facts);
                gossip.receive(&example.at(now), &mut Outbox::default(), facts.into());
            }
            expiry_cause(&example.at(7_000), (&gossip, &seen), holder)
        };
        let serving = Facts { sql: Some(Default::default()), ..Facts::default() };
        assert_eq!(cause(1, Facts::default()), Cause::ServerHung);
        assert_eq!(cause(1, serving), Cause::NotRenewed);
        assert_eq!(cause(2, Facts::default()), Cause::Unreachable);
    }

    #[test]
    fn cause_survives_loss_of_arbiters_memory_once_decided() {
        let mut cluster = cluster(2);
        let reason = Cause::DiskFull.release_reason("PANIC");
        let (shutdown, hand_over_to) = (None, None);
        let release =
            Command::Release { epoch: 4, reason, shutdown, hand_over_to, carried_out: false };
        let ending = Ending::of_command(&cluster, &release);
        cluster.apply(1, release);
        assert_eq!(previous(&cluster, None).map(|it| it.cause), Some(Cause::Unknown));
        let mut nobody = Command::NobodyEligible { decision: decision(None) };
        let sources = (&Gossip::new(1), &LeaderSeen::default());
        explain(&Example::of(cluster.clone()).at(1), sources, ending.as_ref(), &mut nobody);
        cluster.apply(2, nobody);
        let found = previous(&cluster, None).expect("the decision names the previous primary");
        assert_eq!((&*found.name, found.cause), ("n2", Cause::DiskFull));
        assert_eq!(found.error.as_deref(), Some("PANIC"));
    }
}
