//! Determines why a lease ended, records that in the log, and adds it to the next decision.
//!
//! Every member remembers the last end of a lease that it applied, because any member may be the
//! arbiter that chooses the successor.
use super::leader_seen::LeaderSeen;
use crate::cluster::RaftId;
use crate::cluster::cutover::{Change, Step, SwitchKind};
use crate::cluster::failover::cause::Cause;
use crate::cluster::failover::lease_history::{self, last_winner};
use crate::cluster::failover::previous::Previous;
use crate::cluster::state::command::Command;
use crate::cluster::state::lease_end::LeaseEnd;
use crate::cluster::state::{ClusterState, Decision, Purpose};
use crate::config::SynchronousMode;
use crate::consensus::context::Context;
use crate::consensus::peers::gossip::Gossip;
use crate::stored::lease_reason::Reason;

/// The end of a lease, with the details that only the explanation of the next decision uses.
#[derive(Clone, Debug, Default)]
pub struct Ending {
    pub end: LeaseEnd,
    /// The error that the holder reported, if any.
    error: Option<String>,
    /// The kind of switch that ended the lease, if one did.
    cutover: Option<SwitchKind>,
    /// The successor that the primary selected itself, because the operator named none or another.
    selected: Option<String>,
    /// Whether the holder released the lease without having asked PostgreSQL to promote.
    pub(crate) has_unused_timeline: bool,
}

impl Ending {
    /// Returns the end of a lease that `command` causes if it is applied to `cluster`.
    pub fn of(cluster: &ClusterState, command: &Command) -> Option<Ending> {
        match command {
            Command::EndLease { command, end } => Ending::of_command(cluster, command, end.clone()),
            Command::Cutover(Change { step: Step::Switch { .. }, .. }) => {
                let (epoch, holder) = (cluster.epoch, last_winner(cluster)?.to_owned());
                let cutover = cluster.cutover().map(|it| SwitchKind::of(&it.job, it.switches + 1));
                let end =
                    LeaseEnd { epoch, holder, cause: Cause::Switchover, ..Default::default() };
                Some(Ending { end, cutover, ..Ending::default() })
            }
            _ => Ending::of_command(cluster, command, lease_history::of_command(cluster, command)?),
        }
    }

    fn of_command(cluster: &ClusterState, command: &Command, end: LeaseEnd) -> Option<Ending> {
        let (Command::LeaseOver { reason, .. } | Command::Release { reason, .. }) = command else {
            return None;
        };
        let Reason { text, error, has_unused_timeline, .. } = Reason::decode(reason);
        let error = error.or((end.cause == Cause::Unknown).then_some(text));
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
        let is_release = matches!(command, Command::Release { .. });
        Some(Ending {
            end,
            error: error.map(str::to_owned),
            cutover: None,
            selected,
            has_unused_timeline: is_release && has_unused_timeline,
        })
    }
}

/// Returns the command to propose for `command`. If it ends the current lease, the result includes
/// the record of that end. The election then has this member's observations after a restart (P2).
pub fn with_record(ctx: &Context, seen: &LeaderSeen, mut command: Command) -> Command {
    if let Command::Release { reason, shutdown, .. } = &mut command
        && matches!(Reason::decode(reason).cause, Cause::StartFailed | Cause::Failover)
    {
        // The shutdown checkpoint in reverted data is not the end of what the primary wrote.
        shutdown.take_if(|it| Some((it.timeline, it.optime)) < seen.observations(ctx).position);
    }
    let Some(mut end) = lease_history::of_command(ctx.cluster, &command) else { return command };
    // The WAL of an unfinished bootstrap, or of a holder that a recovery has excluded, must not
    // constrain the next election.
    if ctx.cluster.leader().is_some() {
        end.observed = seen.observations(ctx);
    }
    Command::EndLease { command: Box::new(command), end }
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
                let outage = seen.reports.outage(ctx, true).filter(|it| it.cause == cause);
                let error = outage.map_or("", |it| it.text.as_str());
                *reason = cause.expiry_reason(name.unwrap_or("unknown"), lease.ttl_ms, error);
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
    let ending = ending.filter(|it| it.end.epoch == ctx.cluster.epoch);
    let Some(previous) = previous(ctx.cluster, ending) else { return };
    // The release stores the primary's selection in the request, as if the operator had named it.
    let selected = ending.and_then(|it| it.selected.as_ref());
    let selected = selected.filter(|name| decision.winner.as_ref() == Some(*name));
    for verdict in decision.verdicts.iter_mut().filter(|it| Some(&it.member) == selected) {
        verdict.rule = format!("was selected by {} as its successor", previous.name);
    }
    let previous = Previous {
        end: previous.end.max(seen.lease_end(ctx).and_then(|it| it.last_position())),
        given_up: seen.given_up(ctx.cluster),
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
    match (seen.reports.outage(ctx, facts.is_some()), facts) {
        _ if ctx.name_of(holder).is_none() => Cause::Recovery,
        _ if ctx.cluster.replaces_leader() => Cause::DeclaredDown,
        (Some(outage), _) => outage.cause,
        (None, None) => Cause::Unreachable,
        (None, Some(facts)) if facts.sql.is_none() && ctx.cluster.only_follows(ctx.dynamic) => {
            Cause::StartFailed
        }
        (None, Some(_)) if seen.observations(ctx).was_down => Cause::StartFailed,
        (None, Some(_)) => Cause::NotRenewed,
    }
}

/// Returns the holder of the last lease. A member that received a snapshot has no `ending`.
fn previous(cluster: &ClusterState, ending: Option<&Ending>) -> Option<Previous> {
    let Some(Ending { end, error, cutover, .. }) = ending else {
        let recorded = || lease_history::last(cluster).as_ref().map(Previous::of_end);
        return lease_history::last_decided(cluster).or_else(recorded);
    };
    Some(Previous { error: error.clone(), cutover: *cutover, ..Previous::of_end(end) })
}

/// Adds the position of each reachable candidate that was refused for another reason.
fn add_positions(ctx: &Context, gossip: &Gossip, decision: &mut Decision) {
    for verdict in decision.verdicts.iter_mut().filter(|verdict| verdict.position().is_none()) {
        let id = ctx.cluster.member_named(&verdict.member).map(|(id, _)| id);
        let facts = id.and_then(|id| gossip.recent(ctx, id));
        if let Some(sql) = facts.and_then(|facts| facts.sql.as_ref()) {
            verdict.add_position(sql.timeline, sql.position());
        }
    }
}

/// Returns true if `winner` passed the checks of a synchronous mode, which a failover request skips.
fn has_all_commits(ctx: &Context, winner: &String) -> bool {
    let is_forced = ctx.cluster.active_request().is_some_and(|request| {
        request.leader.is_none() && request.candidate.as_ref() == Some(winner)
    });
    let sync = ctx.cluster.sync.as_ref().filter(|it| !it.has_local_commits);
    let is_listed = sync.is_some_and(|it| it.sync_standby.contains(winner));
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
        let ending = Ending::of(&cluster, &release);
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

    /// A position in `end` would make the survivor ineligible after a failed promotion.
    #[test]
    fn position_from_before_a_recovery_only_explains_the_loss() {
        use crate::cluster::failover::bounds::saved::SavedPosition;
        use crate::postgres::wal::lsn::Lsn;
        let explained = |epoch| {
            let (system_identifier, primary, lsn) = ("7".into(), "n9".into(), Lsn(900));
            let saved =
                SavedPosition { system_identifier, epoch, primary, copy: 1, timeline: 3, lsn };
            let mut seen = LeaderSeen::default();
            seen.record_given_up(Some(saved));
            let mut nobody = Command::NobodyEligible { decision: decision(None) };
            explain(&Example::of(cluster(9)).at(1), (&Gossip::new(1), &seen), None, &mut nobody);
            let Command::NobodyEligible { decision } = nobody else { unreachable!() };
            decision.previous().map(|it| (it.end, it.given_up))
        };
        assert_eq!(explained(4), Some((None, Some((3, Lsn(900))))));
        assert_eq!(explained(3), Some((None, None)), "another primary has led since");
    }
}
