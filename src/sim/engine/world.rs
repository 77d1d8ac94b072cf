//! The complete simulation state: all components and the [context](Context) that they share.
//!
//! This module holds the state but does not change it in response to events. A function that
//! concerns one component or host receives only that and the context. A function that involves
//! hosts, network, remote site and clients together receives the entire [`World`]. Checks read the
//! state and do not change it.
use super::context::Context;
use super::event::{Event, HostEvent};
use crate::check::Checks;
use crate::check::liveness::recovery;
use crate::driver::flows::FlowDriver;
use crate::model::client::Client;
use crate::model::describe::describe;
use crate::model::host::Host;
use crate::model::network::Network;
use crate::model::remote_site::RemoteSite;
use crate::plan::Plan;
use crate::postgres::foreign_data;
use surus_pure::cluster::Millis;
use surus_pure::consensus::Consensus;
use surus_pure::replay::history::Transition;

/// The interval between two transactions of the other site's clients, in ms.
pub const REMOTE_WRITE_MS: Millis = 150;

/// One simulated cluster and its environment.
pub struct World {
    /// The time, random generator, plan and event queue.
    pub ctx: Context,
    /// The hosts, by node number.
    pub hosts: Vec<Host>,
    pub network: Network,
    /// The site that a standby cluster follows.
    pub remote: RemoteSite,
    pub client: Client,
    pub checks: Checks,
    /// Every transition of every flow, if recording is enabled ([`World::keep_history`]).
    pub history: Vec<Transition>,
}

/// Returns the consensus machine of the node with the highest applied index.
pub fn newest(hosts: &[Host]) -> Option<&Consensus> {
    let cores = hosts.iter().filter_map(|host| host.daemon.as_ref()).map(|daemon| &daemon.core);
    cores.max_by_key(|core| core.cluster().applied)
}

impl World {
    /// Creates the initial state, with the first events and the faults in the queue.
    pub fn new(plan: Plan) -> World {
        let mut ctx = Context::new(plan);
        let (plan, rng) = (&ctx.plan, &mut ctx.rng);
        let mut hosts: Vec<Host> = (0..plan.nodes).map(|at| Host::new(at, plan, rng)).collect();
        foreign_data::create_existing_data(&mut hosts, plan);
        let (network, mut remote) = (Network::new(plan.link_profile), RemoteSite::default());
        for node in 0..hosts.len() {
            let at = ctx.rng.between(1, 2500);
            ctx.on_host(node, at, HostEvent::StartDaemon);
            ctx.on_host(node, at, HostEvent::Stream);
        }
        ctx.after(50, Event::Connections);
        ctx.after(100, Event::Client);
        if ctx.plan.standby {
            remote.write(ctx.next_serial());
            ctx.after(REMOTE_WRITE_MS, Event::RemoteWrites);
        }
        for (at, fault) in ctx.plan.faults.clone().into_iter().filter(|(_, it)| it.is_queued()) {
            ctx.after(at, Event::Fault(Box::new(fault)));
        }
        ctx.after(ctx.plan.heal_at, Event::Heal);
        World {
            ctx,
            hosts,
            network,
            remote,
            client: Client::default(),
            checks: Checks::default(),
            history: Vec::new(),
        }
    }

    /// Returns the current real time in ms.
    pub fn now(&self) -> Millis {
        self.ctx.now
    }

    /// Returns a node that considers itself the Raft leader.
    pub fn arbiter(&self) -> Option<usize> {
        self.hosts.iter().position(|host| {
            let group = host.daemon.as_ref().and_then(|daemon| daemon.core.group());
            group.is_some_and(|group| group.is_leader())
        })
    }

    /// Returns the lease holder according to the node with the highest applied index.
    pub fn holder(&self) -> Option<usize> {
        let lease = newest(&self.hosts)?.cluster().lease.as_ref()?;
        self.hosts.iter().position(|host| host.raft_id == lease.holder)
    }

    /// Returns the node to which clients can write, excluding manually promoted primaries.
    pub fn leader(&self) -> Option<usize> {
        let leads =
            |host: &Host| host.postgres.accepts_writes() && !host.postgres.is_manually_promoted();
        self.hosts.iter().position(leads)
    }

    /// Returns true if the host has this cluster's data. The promises do not cover foreign servers.
    pub fn is_of_this_cluster(&self, host: &Host) -> bool {
        let own = host.postgres.cluster().map(|cluster| cluster.system_identifier);
        self.checks.identity.is_none_or(|known| own == Some(known))
    }

    /// Returns true if the host's server belongs to this cluster. A server that predates Surus
    /// belongs to it only after adoption.
    pub fn runs_this_cluster(&self, host: &Host) -> bool {
        let unmanaged = host.postgres.server.as_ref().is_some_and(|server| server.unmanaged);
        self.is_of_this_cluster(host) && (self.checks.identity.is_some() || !unmanaged)
    }

    /// Returns true if the host's PostgreSQL can commit now. This excludes a host that is just
    /// resuming from suspension and a manually promoted primary.
    pub fn may_commit(&self, host: &Host) -> bool {
        let writes = host.postgres.is_writable() && !host.postgres.is_manually_promoted();
        let awake = !self.network.is_suspended(host.at) && self.ctx.now >= host.guard.waking_until;
        writes && awake && self.runs_this_cluster(host)
    }

    /// Returns why the cluster is unhealthy, or `None` if it is writable and all replicas stream.
    pub fn missing(&self) -> Option<String> {
        recovery::missing(&self.hosts, self.ctx.now).map(|missing| missing.to_string())
    }

    /// Returns true if the cluster is healthy. This check is cheap enough to run after every event.
    pub fn is_healthy(&self) -> bool {
        recovery::missing(&self.hosts, self.ctx.now).is_none()
    }

    /// Returns true if there is another site and it accepts writes.
    pub(crate) fn other_site_writes(&self) -> bool {
        self.ctx.plan.standby && self.remote.writable
    }

    /// Describes the state of every component, for a failure report.
    pub fn describe_state(&self) -> String {
        self.hosts
            .iter()
            .map(|host| describe(host, &self.hosts, &self.network, &self.ctx))
            .collect()
    }

    pub fn flows(&mut self, at: usize) -> FlowDriver<'_> {
        FlowDriver {
            host: &mut self.hosts[at],
            network: &mut self.network,
            checks: &mut self.checks,
            ctx: &mut self.ctx,
        }
    }

    /// Enables the recording of all further transitions.
    pub fn keep_history(&mut self) {
        self.hosts.iter_mut().for_each(|host| host.disk.recorded = Some(Vec::new()));
    }

    /// Moves the transitions that the journals have recorded since the last call into the history.
    pub fn collect_transitions(&mut self) {
        for host in &mut self.hosts {
            let Some(recorded) = &mut host.disk.recorded else { return };
            let at = self.ctx.now.to_string();
            self.history.extend(recorded.drain(..).map(|(flow, record)| Transition {
                node: host.name.clone(),
                flow: flow.to_owned(),
                at: at.clone(),
                record,
            }));
        }
    }
}
