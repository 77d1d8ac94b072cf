//! Tests the health rule with every symptom, and with the harmless errors that resemble them.
use surus_pure::cluster::failover::health::Symptom;
use surus_pure::cluster::failover::health::errors::{DiskError, LoginError};
use surus_sim::engine::world::World;
use surus_sim::fault::{Fault, Target};
use surus_sim::inject::inject;
use surus_sim::model::ailment::Ailment;
use surus_sim::model::host::afflict;
use surus_sim::plan::Plan;

use super::scenarios::{run_until, step};

const BEGIN_MS: u64 = 15_000;
/// Every symptom has ended the lease by this time.
const END_MS: u64 = 80_000;

/// Returns a cluster and its primary. The clients are idle, so that no commit refutes a symptom.
fn cluster() -> (World, usize) {
    let (heal_at, write_ms_max) = (600_000, 3_600_000);
    let mut plan = Plan { heal_at, write_ms_max, one_disk: true, ..Plan::quiet(7, 3) };
    plan.config["ttl"] = 10.into();
    plan.config["primary_start_timeout"] = 25.into();
    plan.read_config();
    let mut world = World::new(plan);
    run_until(&mut world, BEGIN_MS);
    let primary = world.leader().expect("there is a primary");
    (world, primary)
}

fn refusal(sqlstate: &'static str, is_disk_full: bool) -> Ailment {
    Ailment::Login { error: LoginError::Refused(Some(sqlstate)), is_disk_full }
}

/// Starts a fault of the host that causes `symptom`.
fn cause(world: &mut World, at: usize, symptom: Symptom) {
    let ailment = match symptom {
        Symptom::DiskHangs => {
            inject(world, Fault::StickDisk { target: Target::Node(at), ms: 300_000 });
            return;
        }
        Symptom::DiskFails => Ailment::Disk(DiskError::ReadOnly),
        Symptom::TablespaceFails => Ailment::Tablespace(DiskError::Io),
        Symptom::TablespaceHangs => Ailment::TablespaceHangs,
        Symptom::LogHangs => Ailment::LoggerHangs,
        Symptom::PostmasterHangs => Ailment::PostmasterHangs,
        Symptom::LoginLacksSpace => refusal("XX000", true),
        Symptom::LoginFails => refusal("53200", false),
        Symptom::LoginHangs => {
            Ailment::Login { error: LoginError::NoResponse, is_disk_full: false }
        }
    };
    afflict(&mut world.hosts[at], ailment);
}

/// Runs the cluster to the end. Returns the first symptom that the host `at` reports, and whether
/// the lease has ended.
fn outcome(world: &mut World, at: usize) -> (Option<Symptom>, bool) {
    let epoch = |world: &World| world.checks.state.as_ref().map(|state| state.epoch);
    let (first, mut reported) = (epoch(world), None);
    while world.now() < END_MS {
        step(world);
        let facts = world.hosts[at].daemon.as_ref().and_then(|daemon| daemon.published.as_ref());
        let outage = facts.and_then(|facts| facts.outages.first());
        reported = reported.or(outage.map(|it| it.symptom));
    }
    (reported, epoch(world) != first)
}

/// Promise P7.
#[test]
fn primary_gives_way_for_every_symptom() {
    for symptom in Symptom::ALL {
        let (mut world, primary) = cluster();
        cause(&mut world, primary, symptom);
        assert_eq!(outcome(&mut world, primary), (Some(symptom), true));
        // A server that restarts before the election can be chosen again, and then gives way again.
        while world.leader().is_none_or(|next| next == primary) {
            assert!(world.now() < 4 * END_MS, "{symptom:?}\n{}", world.describe_state());
            step(&mut world);
        }
    }
}

/// Promise P8.
#[test]
fn primary_stays_if_all_members_have_the_symptom() {
    // A stuck disk also holds the Raft log, so the majority would be lost.
    for symptom in Symptom::ALL.into_iter().filter(|it| *it != Symptom::DiskHangs) {
        let (mut world, primary) = cluster();
        (0..3).for_each(|at| cause(&mut world, at, symptom));
        assert_eq!(outcome(&mut world, primary), (Some(symptom), false));
        assert_eq!(world.leader(), Some(primary), "{symptom:?}");
    }
}

/// Promise P8.
#[test]
fn idle_primary_stays_after_a_harmless_error() {
    for ailment in [
        Ailment::Disk(DiskError::NoSpace),
        Ailment::Tablespace(DiskError::Other),
        refusal("XX000", false),
        refusal("53300", true),
    ] {
        let (mut world, primary) = cluster();
        afflict(&mut world.hosts[primary], ailment);
        assert_eq!(outcome(&mut world, primary), (None, false), "{ailment:?}");
    }
}

#[test]
fn scenario_files_with_another_sort_order_meet_their_expectations() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/scenario/sort_order");
    crate::long_steps::run_scenarios(folder);
}
