//! Takes a snapshot of one member's disks, reverts the member to it, and follows the daemon's advice.
use super::{apply, hosts, resolve_target};
use crate::engine::event::HostEvent;
use crate::engine::world::World;
use crate::fault::{Fault, Target};
use crate::model::bounds_file::BoundsFile;
use crate::model::disk::Disk;
use crate::plan::revert::Revert;
use crate::postgres::Postgres;
use surus_pure::cluster::Millis;

/// The delay in ms after which the service manager restarts a daemon that has exited.
const RESTART_MS: Millis = 1_000;
/// The number of exits after which the operator runs `surus rejoin`.
const EXITS_UNTIL_REJOIN: u32 = 5;

/// What a power failure would have left on the disks of a host.
pub(crate) struct Snapshot {
    node: usize,
    raft_id: u64,
    disk: Disk,
    postgres: Postgres,
}

/// The progress of a revert.
pub(crate) enum Reverting {
    Planned(Revert),
    Saved(Revert, Box<Snapshot>),
    Reverted { node: usize, exits: u32 },
}

impl Reverting {
    /// Takes the next step if it is due. Returns `None` if the member has been replaced since the
    /// snapshot.
    pub(crate) fn advance(self, world: &mut World) -> Option<Reverting> {
        // The promises do not cover a revert to a time before the cluster existed.
        let (now, exists) = (world.now(), world.checks.identity.is_some());
        Some(match self {
            Reverting::Planned(plan) if now >= plan.snapshot_ms && exists => {
                Reverting::Saved(plan, Box::new(take_snapshot(world, plan.target)))
            }
            Reverting::Saved(_, it) if world.hosts[it.node].raft_id != it.raft_id => return None,
            Reverting::Saved(plan, snapshot) if now >= plan.at_ms => {
                let node = snapshot.node;
                revert(world, plan, *snapshot);
                Reverting::Reverted { node, exits: 0 }
            }
            Reverting::Reverted { node, exits } if world.hosts[node].has_halted => {
                world.hosts[node].has_halted = false;
                world.checks.calm.disturbed_at = now;
                if exits + 1 >= EXITS_UNTIL_REJOIN && hosts::wipe_state(world, node, RESTART_MS) {
                    world.ctx.log(node, "the operator runs `surus rejoin`");
                } else {
                    world.ctx.on_host(node, RESTART_MS, HostEvent::StartDaemon);
                }
                Reverting::Reverted { node, exits: exits + 1 }
            }
            waiting => waiting,
        })
    }
}

fn take_snapshot(world: &mut World, target: Target) -> Snapshot {
    let node = resolve_target(world, target) % world.hosts.len(); // a reduced plan has fewer nodes
    world.ctx.log(node, "a snapshot of the disks is taken");
    let host = &world.hosts[node];
    let disk = Disk {
        founding_record: host.disk.founding_record.clone(),
        log: host.disk.log.clone(),
        journal: host.disk.journal.clone(),
        slots: host.disk.slots.clone(),
        bounds_file: BoundsFile::with(host.disk.bounds_file.durable.clone()),
        beside: host.disk.beside,
        ..Disk::new()
    };
    let mut postgres = host.postgres.clone();
    if postgres.runs() {
        postgres.forget_unflushed();
        postgres.terminate(false);
    }
    Snapshot { node, raft_id: host.raft_id, disk, postgres }
}

fn revert(world: &mut World, plan: Revert, snapshot: Snapshot) {
    let Snapshot { node, disk, postgres, .. } = snapshot;
    apply(world, Fault::PowerCut { target: Target::Node(node), ms: plan.ms });
    world.ctx.log(node, "FAULT: the host is reverted to its snapshot");
    let host = &mut world.hosts[node];
    host.reverted_from = host.postgres.cluster().map_or(0, |cluster| cluster.wal.len());
    host.postgres = Postgres { generation: host.postgres.generation, ..postgres };
    if !plan.data_only {
        host.disk = Disk { recorded: host.disk.recorded.take(), stuck: host.disk.stuck, ..disk };
    }
    let is_only_copy = world.ctx.plan.witnesses + 1 == world.ctx.plan.nodes;
    if let Some(cluster) = host.postgres.cluster().filter(|_| is_only_copy) {
        let lost = world.client.commits.iter().filter(|it| !it.is_in(&cluster.wal));
        world.checks.lost_commits.extend(lost.cloned());
        world.client.commits.retain(|it| it.is_in(&cluster.wal));
    }
    world.checks.disks_lost += 1;
    hosts::protect_only_stored(world);
}
