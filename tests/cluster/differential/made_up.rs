//! The simulated side: a three-node cluster without random faults.
use std::collections::BTreeSet;

use surus_sim::engine::world::World;
use surus_sim::fault::{Fault, Target};
use surus_sim::inject::inject;
use surus_sim::plan::Plan;
use surus_sim::postgres::commits;

use super::Side;

/// A duration longer than any history.
const LONG_MS: u64 = 3_600_000;

pub struct SimulatedCluster {
    world: World,
}

impl SimulatedCluster {
    pub fn new(seed: u64) -> SimulatedCluster {
        let mut plan = Plan::quiet(seed, 3);
        plan.heal_at = LONG_MS;
        plan.write_ms_max = LONG_MS; // writes happen only as history steps
        let mut simulated = SimulatedCluster { world: World::new(plan) };
        simulated.pass(10_000);
        simulated
    }

    fn inject_all(&mut self, fault: impl Fn(usize) -> Fault) {
        (0..3).for_each(|node| inject(&mut self.world, fault(node)));
    }
}

impl Side for SimulatedCluster {
    fn leader(&self) -> Option<usize> {
        self.world.leader()
    }

    fn timeline(&self, node: usize) -> u32 {
        self.world.hosts[node].postgres.cluster().map_or(0, |c| c.wal.timeline())
    }

    fn streaming(&self, leader: usize, among: &BTreeSet<usize>) -> usize {
        let now = self.world.now();
        let streams = |k: &&usize| {
            let server = self.world.hosts[**k].postgres.server.as_ref();
            server.is_some_and(|s| {
                s.upstream == Some(leader) && s.streamed_at.is_some_and(|at| now < at + 1000)
            })
        };
        among.iter().filter(|k| **k != leader).filter(streams).count()
    }

    fn act(&mut self, step: &str, node: usize) {
        let (target, ms) = (Target::Node(node), LONG_MS);
        match step {
            "write" => (0..20).for_each(|_| commits::write(&mut self.world)),
            "kill leader" | "kill replica" => {
                inject(&mut self.world, Fault::PowerCut { target, ms })
            }
            "kill all" => self.inject_all(|k| Fault::PowerCut { target: Target::Node(k), ms }),
            "kill postmaster" => inject(&mut self.world, Fault::KillPostgres { target }),
            "restart daemon" => inject(&mut self.world, Fault::KillDaemon { target, back_ms: 500 }),
            "freeze leader" => inject(&mut self.world, Fault::Freeze { target, ms }),
            "thaw" => self.inject_all(|node| Fault::Thaw { node }),
            "isolate leader" | "isolate replica" => {
                inject(&mut self.world, Fault::Isolate { target, ms })
            }
            "heal" => self.inject_all(|node| Fault::MendNode { node }),
            "switchover" => inject(&mut self.world, Fault::Switchover),
            "stop leader" => inject(&mut self.world, Fault::Stop { target, ms }),
            "revive" => {
                self.inject_all(|node| Fault::PowerBack { node });
                self.inject_all(|node| Fault::Start { node });
            }
            other => panic!("unknown step `{other}`"),
        }
    }

    fn lost(&self) -> usize {
        self.world.checks.lost() as usize
    }

    fn pass(&mut self, ms: u64) {
        let until = self.world.now() + ms;
        while self.world.now() < until {
            self.world.step().unwrap_or_else(|violation| panic!("{violation}"));
        }
    }
}
