//! Dispatches each queued event and handles its immediate consequences.
//!
//! Events for a suspended host or a frozen daemon are held back and delivered in order when it
//! resumes.
use super::event::{DaemonEvent, Event, HostEvent};
use super::world::World;
use crate::check::liveness::long_steps;
use crate::check::safety::{no_needless_harm, patience, watchdog_reset};
use crate::check::{Violation, per_event, periodic};
use crate::driver::archive::{history_files, progress};
use crate::driver::{
    consensus, monitor, peer_monitor, pooler, remote_monitor, slot_maintenance, stale_connection,
    standby_maintenance, startup, wal_sources,
};
use crate::fault::Fault;
use crate::inject::{self, operator, sites};
use crate::operations;
use crate::postgres::{commits, postmaster, replication};
use surus_pure::consensus::io::Input;
use surus_pure::suspension::Action;

/// The interval between checks of all connections, in ms.
const CONNECTIONS_MS: u64 = 100;

/// The time that a host needs to boot after a watchdog reset, in ms.
const BOOT_MS: u64 = 30_000;

impl World {
    /// Handles the next event and then checks every promise that it could have broken.
    ///
    /// # Errors
    /// Returns the violation if a promise was broken.
    pub fn step(&mut self) -> Result<(), Violation> {
        let event = self.ctx.next_event().and_then(|event| self.deliverable(event));
        let Some(event) = event else { return Ok(()) };
        if self.handle_event(event) && !per_event::is_check_due(self) {
            return self.checks.end_event();
        }
        self.collect_transitions();
        per_event::check(self)
    }

    /// Handles an event. Returns true if nothing changed that [`per_event::check`] reads, so that
    /// its last result still holds.
    fn handle_event(&mut self, event: Event) -> bool {
        let moves_only_wal = event.moves_only_wal();
        match event {
            Event::Daemon { node, what, .. } => {
                let is_idle = handle_daemon_event(self, node, what);
                let is_fenced = finish_side_flows(self, node);
                return is_idle && !is_fenced;
            }
            Event::Host { node, what } => handle_host_event(self, node, what),
            Event::Connections => {
                self.ctx.after(CONNECTIONS_MS, Event::Connections);
                periodic::check(self);
                return consensus::check_connections(&self.hosts, &mut self.network, &mut self.ctx);
            }
            Event::Client => commits::write(self),
            Event::Watchdog { node } => check_watchdog(self, node),
            Event::Fault(fault) => {
                inject::inject(self, *fault);
                patience::forget_abandoned(self);
                long_steps::interrupt(self);
            }
            Event::RemoteWrites => sites::remote_writes(self),
            Event::HandOver => sites::hand_over(self),
            Event::Heal => inject::heal(self),
            Event::OperatorChecks => {
                operator::check(self);
                patience::forget_abandoned(self);
            }
        }
        moves_only_wal
    }

    /// Returns the event if it can be handled now. Obsolete events are dropped, and events for a
    /// stalled host, daemon or disk are deferred.
    fn deliverable(&mut self, event: Event) -> Option<Event> {
        match &event {
            Event::Host { node, .. } if self.network.is_suspended(*node) => {
                self.hosts[*node].sleeping.push_back(event);
                None
            }
            Event::Daemon { node, life, what } => {
                let host = &mut self.hosts[*node];
                if host.daemon.is_none() || self.ctx.incarnation(*node) != *life {
                    return None;
                }
                let is_stalled = host.frozen || self.network.is_suspended(*node);
                if is_stalled || (host.disk.stuck && what.is_for_flows()) {
                    host.stalled.push_back(event);
                    return None;
                }
                Some(event)
            }
            _ => Some(event),
        }
    }
}

/// Resets the host if its watchdog device has expired without being fed.
fn check_watchdog(world: &mut World, node: usize) {
    let (host, ctx) = (&mut world.hosts[node], &mut world.ctx);
    let is_expired = host.guard.watchdog.as_mut().is_some_and(|device| device.has_expired(ctx));
    if is_expired {
        world.checks.record("I-WD", watchdog_reset::reset(host, ctx));
        ctx.log(node, "the watchdog resets the host");
        host.cut_power(&mut world.network, ctx);
        ctx.after(BOOT_MS, Event::Fault(Box::new(Fault::PowerBack { node })));
    }
}

/// Handles a daemon event. The result is the same as for [`World::handle_event`].
fn handle_daemon_event(world: &mut World, node: usize, what: DaemonEvent) -> bool {
    match what {
        DaemonEvent::Tick => {
            let is_idle = consensus::feed(world, node, Input::Tick);
            if let Some(daemon) = &world.hosts[node].daemon {
                let every = daemon.core.tick_every();
                let wait = world.ctx.until_local(world.hosts[node].clock, every);
                world.ctx.for_daemon(node, wait, DaemonEvent::Tick);
            }
            return is_idle;
        }
        DaemonEvent::Input(input) => return consensus::feed(world, node, *input),
        DaemonEvent::Observe => {
            stale_connection::check(world, node);
            peer_monitor::watch(world, node);
            remote_monitor::inspect(world, node);
            return monitor::observe(world, node);
        }
        DaemonEvent::Fresh { round } => return monitor::poll(world, node, round),
        DaemonEvent::Polled { round, number, sql } => {
            return monitor::end_poll(world, node, (round, number), *sql);
        }
        DaemonEvent::Notify => return world.flows(node).notify(),
        DaemonEvent::LoopWait => {
            let is_idle = world.flows(node).notify();
            progress::maintain(&mut world.hosts[node], &mut world.ctx);
            slot_maintenance::maintain_slots(world, node);
            let has_acted = standby_maintenance::maintain_standby(world, node);
            let host = &mut world.hosts[node];
            wal_sources::maintain(host, &world.ctx);
            history_files::archive(host, &mut world.ctx);
            let wait = world.ctx.until_local(host.clock, host.loop_wait_ms(&world.ctx));
            world.ctx.for_daemon(node, wait, DaemonEvent::LoopWait);
            return is_idle && !has_acted;
        }
        DaemonEvent::Pooler => {
            pooler::round(&mut world.hosts[node], &mut world.ctx);
            return true;
        }
        DaemonEvent::GuardFound => world.hosts[node].find_guard(&mut world.ctx),
        DaemonEvent::PostgresDied => monitor::postgres_died(world, node),
        DaemonEvent::Work { serial, token } => operations::proceed(world, node, serial, token),
        DaemonEvent::Wake { serial, visit, delay } => world.flows(node).wake(serial, visit, delay),
        DaemonEvent::Late { serial, visit } => world.flows(node).answer_late(serial, visit),
    }
    false
}

fn handle_host_event(world: &mut World, node: usize, what: HostEvent) {
    let (host, ctx) = (&mut world.hosts[node], &mut world.ctx);
    match what {
        HostEvent::StartDaemon => startup::start_daemon(world, node),
        HostEvent::Flush { boot } => host.flush_log(boot, ctx),
        HostEvent::GuardWake { guard } => {
            let was_suspended = host.postgres.is_suspended();
            match host.guard_wakes(guard, ctx) {
                Some(Action::Stop(why)) => {
                    no_needless_harm::guard_stops(&mut world.checks, host, why)
                }
                Some(Action::Run) if was_suspended => commits::release(world, node),
                _ => {}
            }
        }
        HostEvent::GuardKill { guard } => host.guard_kills(guard, ctx),
        HostEvent::PgReady { generation } => postmaster::ready(world, node, generation),
        HostEvent::PgPromoted { generation } => postmaster::promoted(world, node, generation),
        HostEvent::PgStopped { generation, clean } => {
            postmaster::stopped(world, node, generation, clean);
        }
        HostEvent::NamesInForce { generation } => {
            commits::apply_sync_names(world, node, generation)
        }
        HostEvent::WalFlush { generation } => commits::flush(world, node, generation),
        HostEvent::Stream => replication::stream(world, node),
        HostEvent::Ack { generation, from, flushed } => {
            commits::standby_flushed(world, node, generation, (from, flushed));
        }
    }
}

/// Records the side flows' transitions for the coverage, and fences a daemon whose write has
/// failed. Returns true if it did the latter.
fn finish_side_flows(world: &mut World, at: usize) -> bool {
    let Some(daemon) = &mut world.hosts[at].daemon else { return false };
    for (flow, from, to) in daemon.side_transitions.drain(..) {
        world.checks.record_transition(flow, &from, &to);
        world.checks.costs.count_record(at);
    }
    let Some(error) = daemon.journal_error.take() else { return false };
    world.flows(at).fence(&error);
    true
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::driver::situation;
    use crate::model::host::Host;
    use crate::plan::{Plan, PlanConstraints};
    use crate::postgres::ManualPromotion;
    use crate::testing::quiet_cluster;
    use surus_pure::cluster::state::ClusterState;

    /// Returns everything that the per-event checks read and that a daemon event can change.
    fn checked_state(world: &World) -> Vec<(Option<ClusterState>, String)> {
        let reports_peers = world.hosts.iter().any(|host| host.postgres.is_manually_promoted());
        world.hosts.iter().map(|host| checked_state_of(host, reports_peers)).collect()
    }

    /// Returns the checked state of one host. Other nodes' facts are included only if the host has
    /// to report a second primary.
    fn checked_state_of(host: &Host, reports_peers: bool) -> (Option<ClusterState>, String) {
        let core = host.daemon.as_ref().map(|daemon| &daemon.core);
        let hears = core.filter(|_| reports_peers);
        let group = core.and_then(|core| core.group()).filter(|group| group.is_leader());
        let respects = core.and_then(|core| core.lease_not_before());
        let gone: Vec<u64> = hears.into_iter().flat_map(|core| core.disconnected()).collect();
        let heard = hears.into_iter().flat_map(|core| core.received_facts().values());
        let heard: Vec<u64> = heard.map(|heard| heard.facts.serial).collect();
        let flows = host.daemon.iter().flat_map(|daemon| &daemon.flows).map(|flow| {
            let work = flow.work.as_ref().map(|work| (work.visit, work.operation.is_some()));
            (flow.serial, flow.frame.machine().state(), flow.frame.machine().visit(), work)
        });
        let flows: Vec<_> = flows.collect();
        let (postgres, guard) = (&host.postgres, &host.guard);
        let server = (postgres.runs(), postgres.is_writable(), postgres.is_manually_promoted());
        let guarded = (guard.epoch(), guard.right_until, guard.waking_until);
        let voted = host.disk.log.hard_state.as_ref().map(|state| state.term);
        let term = group.map(|group| group.term());
        let text = format!(
            "{term:?} {respects:?} {gone:?} {heard:?} {flows:?} {server:?} {guarded:?} {voted:?}"
        );
        (core.map(|core| core.cluster().clone()), text)
    }

    /// Otherwise the checks would miss the event's changes. Clients write little in these seeds.
    #[test]
    fn unchecked_events_change_no_checked_state() {
        for seed in [11, 20] {
            let wanted = PlanConstraints { nodes: Some(3), ..PlanConstraints::default() };
            let mut world = World::new(Plan::generate_with(seed, &wanted));
            let mut known = checked_state(&world);
            let (mut idle, mut others) = (0, 0);
            for _ in 0..8_000 {
                let event = world.ctx.next_event().and_then(|event| world.deliverable(event));
                let Some(event) = event else { continue };
                let name = format!("{event:?}");
                let is_idle = world.handle_event(event);
                let now = checked_state(&world);
                assert!(!is_idle || now == known, "seed {seed}, {} ms: {name}", world.ctx.now);
                *(if is_idle { &mut idle } else { &mut others }) += 1;
                known = now;
                per_event::check(&mut world).expect("every promise holds");
            }
            assert!(idle > others, "seed {seed}: {others} of {} events are checked", idle + others);
        }
    }

    /// Every node that learns of the second primary has to report it.
    #[test]
    fn facts_are_checked_while_manual_primary_exists() {
        let (mut world, leader) = quiet_cluster();
        let at = (leader + 1) % 3;
        assert!(monitor::poll_immediately(&mut world, at, 0));
        let server = world.hosts[leader].postgres.server.as_mut().expect("the server is running");
        server.by_hand = Some(ManualPromotion { pause: 1, epoch: 1, node: 1 });
        assert!(!monitor::poll_immediately(&mut world, at, 0));
    }

    /// The flows are notified of every lease renewal and every heartbeat.
    #[test]
    fn situation_is_not_recomputed_for_same_inputs() {
        let (mut world, leader) = quiet_cluster();
        let mut basis = |change: &dyn Fn(&mut Host)| {
            world.ctx.now += 1;
            change(&mut world.hosts[leader]);
            situation::basis(&world.hosts[leader], &world.ctx).expect("the daemon is running")
        };
        let known = basis(&|_| {});
        assert!(basis(&|_| {}) == known, "only time has passed");
        let request_restart = |host: &mut Host| {
            host.daemon.iter_mut().for_each(|daemon| daemon.requests.restart = true);
        };
        assert!(basis(&request_restart) != known);
    }
}
