//! Checks the simulated operations against the same contract as the real operations.
use surus_pure::operation::Operation;
use surus_pure::operation::Report;
use surus_pure::problem::Problem;
use surus_sim::engine::world::World;
use surus_sim::plan::Plan;

use crate::contract::{Site, check_contract};

struct Simulated(World);

impl Simulated {
    /// Runs until the only node holds the lease, then removes its flows so that nothing else runs.
    fn new(seed: u64) -> Simulated {
        let mut world = World::new(Plan { heal_at: 1 << 40, ..Plan::quiet(seed, 1) });
        while world.holder().is_none() {
            world.step().expect("no promise is violated");
        }
        let daemon = world.hosts[0].daemon.as_mut().expect("the daemon is running");
        daemon.flows.clear();
        Simulated(world)
    }
}

impl Site for Simulated {
    async fn execute(&mut self, operation: Operation) -> Result<Report, Problem> {
        surus_sim::operations::execute(&mut self.0, 0, operation)
    }

    fn epoch(&self) -> u64 {
        self.0.hosts[0].daemon.as_ref().map_or(0, |daemon| daemon.core.cluster().epoch)
    }
}

#[tokio::test]
async fn simulated_operations_satisfy_contract() {
    for seed in 0..20 {
        check_contract(&mut Simulated::new(seed)).await;
    }
}
