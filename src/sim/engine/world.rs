//! The simulated world: all parts side by side, and the [context](Context) that they share.
//!
//! It knows what there is, and not what happens to it. A function that concerns one part, or one host, is
//! given that and the context. Where hosts, network, other site and clients meet, it is given the world;
//! a check reads the world, and changes nothing.
use super::context::Context;
use super::event::{Event, HostEvent};
use crate::check::Checks;
use crate::check::liveness::recovery;
use crate::driver::flows::FlowDriver;
use crate::model::client::Client;
use crate::model::host::Host;
use crate::model::network::Network;
use crate::model::remote_site::RemoteSite;
use crate::plan::Plan;
use crate::postgres::foreign_data;
use surus_pure::cluster::Millis;
use surus_pure::consensus::Consensus;
use surus_pure::replay::history::Transition;

/// The time between two transactions of the other site's clients, in ms.
pub const REMOTE_WRITE_MS: Millis = 150;

/// One simulated cluster, and everything around it.
pub struct World {
    /// Time, randomness, plan and queue.
    pub ctx: Context,
    /// The hosts, by the numbers of their nodes.
    pub hosts: Vec<Host>,
    /// The network between them.
    pub network: Network,
    /// The site that a standby cluster follows.
    pub remote: RemoteSite,
    /// The clients.
    pub client: Client,
    /// The memory of the checks.
    pub checks: Checks,
    /// Every transition of every flow, where it is kept ([`World::keep_history`]).
    pub history: Vec<Transition>,
}

/// The consensus of the node that has applied most.
pub fn newest(hosts: &[Host]) -> Option<&Consensus> {
    let cores = hosts.iter().filter_map(|host| host.daemon.as_ref()).map(|daemon| &daemon.core);
    cores.max_by_key(|core| core.cluster().applied)
}

impl World {
    /// The world before anything happens; the queue holds the first events and all faults.
    pub fn new(plan: Plan) -> World {
        let mut ctx = Context::new(plan);
        let (plan, rng) = (&ctx.plan, &mut ctx.rng);
        let mut hosts: Vec<Host> = (0..plan.nodes).map(|at| Host::new(at, plan, rng)).collect();
        foreign_data::lay_down(&mut hosts, plan);
        let (network, mut remote) = (Network::new(plan.link_profile), RemoteSite::default());
        for node in 0..hosts.len() {
            let at = ctx.rng.between(1, 2500);
            ctx.on_host(node, at, HostEvent::StartDaemon);
            ctx.on_host(node, at, HostEvent::Stream);
        }
        ctx.after(50, Event::Connections);
        ctx.after(100, Event::Client);
        if ctx.plan.standby {
            remote.write(ctx.fresh());
            ctx.after(REMOTE_WRITE_MS, Event::RemoteWrites);
        }
        for (at, fault) in ctx.plan.faults.clone() {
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

    /// The present real time, in ms.
    pub fn now(&self) -> Millis {
        self.ctx.now
    }

    /// The node that leads the Raft group, or believes so.
    pub fn arbiter(&self) -> Option<usize> {
        self.hosts.iter().position(|host| {
            let group = host.daemon.as_ref().and_then(|daemon| daemon.core.group());
            group.is_some_and(|group| group.is_leader())
        })
    }

    /// The node that holds the lease, as the node that has applied most knows it.
    pub fn holder(&self) -> Option<usize> {
        let lease = newest(&self.hosts)?.cluster().lease.as_ref()?;
        self.hosts.iter().position(|host| host.raft_id == lease.holder)
    }

    /// The node to which clients can write; a primary that a person has made is not meant.
    pub fn leader(&self) -> Option<usize> {
        let leads = |host: &Host| host.postgres.takes_writes() && !host.postgres.is_made_by_hand();
        self.hosts.iter().position(leads)
    }

    /// True when the data there is this cluster's; a foreign server does not matter to the promises.
    pub fn is_of_this_cluster(&self, host: &Host) -> bool {
        let own = host.postgres.cluster().map(|cluster| cluster.system_identifier);
        self.checks.identity.is_none_or(|known| own == Some(known))
    }

    /// True when a server there is this cluster's; one that ran before Surus is, when it has been adopted.
    pub fn runs_this_cluster(&self, host: &Host) -> bool {
        let unmanaged = host.postgres.server.as_ref().is_some_and(|server| server.unmanaged);
        self.is_of_this_cluster(host) && (self.checks.identity.is_some() || !unmanaged)
    }

    /// True when its PostgreSQL can commit now. Not of a suspended machine that is just going on, nor of a primary
    /// that a person has made.
    pub fn may_commit(&self, host: &Host) -> bool {
        let writes = host.postgres.is_writable() && !host.postgres.is_made_by_hand();
        let awake = !self.network.is_asleep(host.at) && self.ctx.now >= host.guard.waking_until;
        writes && awake && self.runs_this_cluster(host)
    }

    /// The first thing that is still missing; nothing when the cluster is writable and all replicas stream.
    pub fn missing(&self) -> Option<String> {
        recovery::missing(&self.hosts, self.ctx.now).map(|missing| missing.to_string())
    }

    /// True when nothing is missing; cheap enough for every event.
    pub fn is_well(&self) -> bool {
        recovery::missing(&self.hosts, self.ctx.now).is_none()
    }

    /// The position of every part, for the report of a failure.
    pub fn standing(&self) -> String {
        self.hosts.iter().map(|host| format!("  {}: {}\n", host.name, standing(host))).collect()
    }

    /// One node's flows, with what they may change besides.
    pub fn flows(&mut self, at: usize) -> FlowDriver<'_> {
        FlowDriver {
            host: &mut self.hosts[at],
            network: &mut self.network,
            checks: &mut self.checks,
            ctx: &mut self.ctx,
        }
    }

    /// Keeps every transition from now on.
    pub fn keep_history(&mut self) {
        self.hosts.iter_mut().for_each(|host| host.disk.recorded = Some(Vec::new()));
    }

    /// Takes over the transitions that the journals have recorded since the last time.
    pub fn note_transitions(&mut self) {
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

fn standing(host: &Host) -> String {
    let Some(daemon) = &host.daemon else { return String::from("no daemon") };
    let mut text = String::new();
    for machine in daemon.flows.iter().map(|flow| flow.frame.machine()) {
        let waits = machine.waiting_for();
        text.push_str(&format!("{} is {} ({waits}); ", machine.flow(), machine.state()));
    }
    let lease = daemon.core.cluster().lease.as_ref().map(|l| (l.holder, l.epoch));
    let raft = daemon.core.group().map(|g| (g.role(), g.term(), g.leader(), g.voters().to_vec()));
    let guard = &host.guard.process;
    text.push_str(&format!("lease {lease:?}; raft {raft:?}; guard {guard:?}; "));
    let server = host.postgres.server.as_ref();
    let server = server.map(|s| (s.in_recovery, s.accepts, s.upstream));
    let wal = host.postgres.cluster().map(|c| (c.wal.timeline(), c.wal.len()));
    text.push_str(&format!("server {server:?} wal {wal:?}"));
    text
}
