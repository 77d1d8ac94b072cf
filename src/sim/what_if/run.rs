//! Performs the actions on a simulated cluster and measures the result.
use super::action::Action;
use super::dump::Dumped;
use super::start;
use crate::check::Violation;
use crate::check::liveness::recovery::streams;
use crate::engine::context::NO_NODE;
use crate::engine::world::{World, newest};
use crate::inject;
use crate::model::host::Host;
use surus_pure::cluster::Millis;
use surus_pure::cluster::facts::Phase;
use surus_pure::node::status;
use surus_pure::postgres::guc::sync_standby_names;
use surus_pure::problem::Problem;

/// The time in ms that a simulated cluster needs under its first arbiter to reach the dumped state.
const SETTLING_MS: Millis = 2_000;
/// The time limit for a simulated cluster to reach that state.
const SETTLING_MS_MAX: Millis = 60_000;
/// How long a run continues after the last action, as a multiple of `ttl` and as a minimum in ms.
const WATCHED_TTLS: Millis = 4;
const WATCHED_MS_MIN: Millis = 30_000;
/// The maximum number of attempts to start a run. An attempt fails if the dumped leader randomly
/// loses its lease.
const STARTS_MAX: u64 = 50;
/// A working cluster acknowledges its next commit within this many ms.
const COMMIT_INTERVAL_MS_MAX: Millis = 250;

/// The result of one run.
pub(super) struct RunResult {
    pub leader: Option<usize>,
    /// Whether the leader acknowledges commits. A standby cluster only needs a leader.
    pub is_available: bool,
    /// The reason for the last decision, which is shown if the cluster has no leader.
    pub reason: String,
    /// The total time in ms for which the cluster was not available since the first action.
    pub outage_ms: Millis,
    /// The leader before the first action, and whether it still serves the same sessions.
    pub sessions: Option<(usize, bool)>,
    pub lost: u64,
    pub acknowledged: u64,
    /// Whether the leader lacks WAL that was written before the dump.
    pub lacks_dumped_wal: bool,
    pub streaming: usize,
}

impl RunResult {
    /// Returns true if the leader is known to lack acknowledged commits.
    pub(super) fn has_loss(&self) -> bool {
        self.leader.is_some() && (self.lost > 0 || self.lacks_dumped_wal)
    }
}

/// Returns a running simulation of the dumped cluster with the same leader.
pub(super) fn settled(dumped: &Dumped, run: u64, verbose: bool) -> Result<World, Problem> {
    for attempt in 0..STARTS_MAX {
        let mut world = start::world(dumped, 1 + run * STARTS_MAX + attempt);
        world.ctx.verbose = verbose;
        let (mut outage, mut settled_at) = (Outage::default(), SETTLING_MS);
        while world.ctx.now < SETTLING_MS_MAX + dumped.adaptation_ms {
            outage.step(&mut world).map_err(|broken| broken.to_string())?;
            let leader = leader(&world);
            let kept = dumped.leader().is_none() || leader == dumped.leader();
            if !has_arbiter(&world) {
                settled_at = world.ctx.now + SETTLING_MS;
            } else if kept && world.ctx.now > settled_at + dumped.adaptation_ms {
                return Ok(world);
            }
            if leader.is_some() && !kept {
                break;
            }
        }
        // Without a quorum, the cluster cannot get any closer to a working state.
        if !has_arbiter(&world) {
            return Ok(world);
        }
    }
    Err("could not bring the simulated cluster into the state of the dumped cluster".into())
}

/// Returns the time in ms for which a run continues after the last action.
pub(super) fn watched_ms(dumped: &Dumped) -> Millis {
    (WATCHED_TTLS * dumped.cluster.dynamic().ttl_ms).max(WATCHED_MS_MIN)
}

pub(super) fn simulate(
    dumped: &Dumped,
    world: &mut World,
    actions: &[Action],
) -> Result<RunResult, Violation> {
    let first = leader(world).map(|at| (at, world.hosts[at].postgres.generation));
    let (mut until, lost) = (world.ctx.now, world.checks.lost());
    let mut outage = Outage { available_at: until, past_ms: 0 };
    for action in actions {
        match action {
            Action::Wait(ms) => {
                until += ms;
                outage.run_until(world, until)?;
            }
            Action::Inject(text, faults) => {
                world.ctx.log(NO_NODE, text);
                faults.iter().for_each(|fault| inject::apply(world, *fault));
            }
        }
    }
    outage.run_until(world, until + watched_ms(dumped))?;
    let (leader, now) = (leader(world), world.ctx.now);
    let last = newest(&world.hosts).and_then(|core| core.cluster().decisions.last());
    let reason = match last {
        _ if !has_arbiter(world) => "a majority of the voters is unavailable",
        _ if dumped.cluster.is_paused() => "the cluster is paused",
        Some(decision) if decision.winner.is_none() => &decision.reason,
        _ => "the lease holder's PostgreSQL does not run",
    };
    let survives = |at: usize, generation| {
        leader == Some(at) && world.hosts[at].postgres.is_generation(generation)
    };
    let data = leader.and_then(|at| world.hosts[at].postgres.cluster());
    let replicas = world.hosts.iter().filter(|host| Some(host.at) != leader);
    Ok(RunResult {
        leader,
        is_available: leader.is_some() && outage.current_ms(now) == 0,
        reason: reason.to_owned(),
        outage_ms: outage.past_ms + outage.current_ms(now),
        sessions: first.map(|(at, generation)| (at, survives(at, generation))),
        lost: world.checks.lost() - lost,
        acknowledged: world.client.commits.len() as u64 + world.checks.lost(),
        lacks_dumped_wal: data.is_some_and(|it| !start::leader_wal(dumped).is_prefix_of(&it.wal)),
        streaming: replicas.filter(|host| streams(host, now)).count(),
    })
}

/// Returns the member that serves clients as the primary or as the standby leader.
pub(super) fn leader(world: &World) -> Option<usize> {
    let leads = |host: &Host| match world.ctx.plan.standby {
        true => {
            let phase = host.state().map(status::phase);
            phase == Some(Phase::LeadingStandby) && world.holder() == Some(host.at)
        }
        false => world.may_commit(host),
    };
    let responds = |host: &Host| host.postgres.responds() && !world.network.is_suspended(host.at);
    world.hosts.iter().position(|host| responds(host) && leads(host))
}

/// Returns true if a daemon that is not stalled considers itself the Raft leader.
fn has_arbiter(world: &World) -> bool {
    let awake = world.hosts.iter().filter(|it| !it.frozen && !world.network.is_suspended(it.at));
    awake.filter_map(|host| host.daemon.as_ref()?.core.group()).any(|group| group.is_leader())
}

/// Measures the time without acknowledged commits. A primary whose commits wait for a standby or a
/// disk is of no more use to its clients than no primary.
#[derive(Default)]
struct Outage {
    /// The real time in ms at which the cluster was last available.
    available_at: Millis,
    /// The total duration of the outages that have ended.
    past_ms: Millis,
}

impl Outage {
    /// Returns the duration of the outage in progress, or 0 if there is none.
    fn current_ms(&self, now: Millis) -> Millis {
        Some(now - self.available_at).filter(|ms| *ms > COMMIT_INTERVAL_MS_MAX).unwrap_or(0)
    }

    fn run_until(&mut self, world: &mut World, until: Millis) -> Result<(), Violation> {
        while world.ctx.next_at() <= until {
            self.step(world)?;
        }
        Ok(())
    }

    fn step(&mut self, world: &mut World) -> Result<(), Violation> {
        world.step()?;
        let now = world.ctx.now;
        let is_available = match world.ctx.plan.standby {
            true => leader(world).is_some(),
            false => world.client.commits.last().is_some_and(|commit| commit.at == now),
        };
        if is_available {
            self.past_ms += self.current_ms(now);
            self.available_at = now;
        } else if self.current_ms(now) > 0 {
            catch_up(world);
        }
        Ok(())
    }
}

/// Ends the lag of a streaming standby for which the primary waits. A real primary writes little
/// while its commits wait, so that standby catches up.
fn catch_up(world: &mut World) {
    let (now, primary) = (world.ctx.now, leader(world));
    let Some(primary) = primary.and_then(|at| world.hosts[at].postgres.cluster()) else { return };
    let awaited =
        sync_standby_names::read(&primary.synchronous_standby_names).unwrap_or_default().1;
    let lags = |host: &&Host| host.held_back > 0 && streams(host, now);
    let missing = world.hosts.iter().filter(lags).find_map(|host| {
        let ours = &host.postgres.cluster().filter(|_| awaited.contains(&host.name))?.wal;
        let records = || primary.wal.after(ours.len(), host.held_back);
        ours.is_prefix_of(&primary.wal).then(|| (host.at, records()))
    });
    if let Some((at, records)) = missing {
        world.hosts[at].held_back = 0;
        world.hosts[at].postgres.receive(records, now);
    }
}
