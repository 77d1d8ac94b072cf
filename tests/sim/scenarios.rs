//! Individual simulator scenarios, each with injected faults and an expected outcome.
use surus_pure::cluster::state::command::Command;
use surus_pure::cluster::sync::STRICT_PLACEHOLDER;
use surus_pure::operation::{Operation, StopMode};
use surus_sim::check::safety::{pause, switchover};
use surus_sim::engine::world::World;
use surus_sim::fault::{Fault, Tag, Target};
use surus_sim::inject::inject;
use surus_sim::plan::Plan;
use surus_sim::plan::config_changes::{Mode, Settings};
use surus_sim::plan::scenario::Scenario;

/// Returns a three-node cluster in which the only fault is injected after ten seconds.
pub fn cluster_with_fault(fault: Fault) -> World {
    let mut plan = Plan::quiet(7, 3);
    plan.faults = vec![(10_000, fault)];
    plan.heal_at = 3_600_000;
    World::new(plan)
}

/// Processes the next event and panics if a promise is violated.
pub fn step(world: &mut World) {
    world.step().unwrap_or_else(|violation| panic!("{violation}\n{}", world.describe_state()));
}

pub fn run_until(world: &mut World, real_ms: u64) {
    while world.now() < real_ms {
        step(world);
    }
}

#[test]
fn failover_completes_soon_after_ttl_on_leader_power_loss() {
    let mut world = cluster_with_fault(Fault::PowerCut { target: Target::Holder, ms: 300_000 });
    run_until(&mut world, 9_950);
    let old = world.leader().expect("there is a leader after ten seconds");
    run_until(&mut world, 10_001);
    while world.leader().is_none() && world.now() < 30_000 {
        let next = world.now() + 1;
        run_until(&mut world, next);
    }
    let new = world.leader().expect("there is a new leader");
    assert_ne!(new, old);
    let took = world.now() - 10_000;
    let ttl = world.ctx.plan.ttl_ms;
    assert!(took < ttl + 2000, "took {took} ms with a ttl of {ttl} ms");
    run_until(&mut world, 40_000);
    let follows = |n: &surus_sim::model::host::Host| {
        n.at == old
            || n.at == new
            || n.postgres.server.as_ref().is_some_and(|s| s.upstream == Some(new))
    };
    assert!(world.hosts.iter().all(follows), "{}", world.describe_state());
}

#[test]
fn daemon_restart_within_ttl_leaves_postgres_running() {
    let mut world = cluster_with_fault(Fault::KillDaemon { target: Target::Holder, back_ms: 500 });
    run_until(&mut world, 9_950);
    let old = world.leader().expect("there is a leader after ten seconds");
    let generation = world.hosts[old].postgres.generation;
    let epoch = world.checks.epoch;
    run_until(&mut world, 30_000);
    assert_eq!(world.leader(), Some(old), "{}", world.describe_state());
    assert_eq!(world.hosts[old].postgres.generation, generation, "PostgreSQL was never restarted");
    assert_eq!(world.checks.epoch, epoch, "the lease never moved");
}

#[test]
fn stopped_node_loses_vote_and_regains_it_on_return() {
    let mut world = cluster_with_fault(Fault::Stop { target: Target::Holder, ms: 20_000 });
    run_until(&mut world, 9_950);
    let old = world.leader().expect("there is a leader after ten seconds");
    run_until(&mut world, 18_000);
    assert!(world.hosts[old].daemon.is_none(), "the daemon has stopped");
    let new = world.leader().expect("there is a new leader");
    let voters = |world: &World| {
        let daemon = world.hosts[new].daemon.as_ref().expect("the leader's daemon is running");
        daemon.core.group().map_or(0, |group| group.voters().len())
    };
    assert_eq!(voters(&world), 2, "{}", world.describe_state());
    run_until(&mut world, 45_000);
    assert_eq!(voters(&world), 3, "{}", world.describe_state());
}

/// The member's configuration file is reloaded while its daemon is running.
#[test]
fn member_tagged_nofailover_at_runtime_is_not_promoted() {
    for (tagged, chosen) in [(1, 2), (2, 1)] {
        let mut world = cluster_with_fault(Fault::Resume);
        run_until(&mut world, 15_000);
        let old = world.leader().expect("there is a leader after fifteen seconds");
        let target = Target::Node((old + tagged) % 3);
        inject(&mut world, Fault::Tag { target, tag: Tag::Nofailover });
        run_until(&mut world, 20_000);
        inject(&mut world, Fault::PowerCut { target: Target::Holder, ms: 300_000 });
        run_until(&mut world, 35_000);
        assert_eq!(world.leader(), Some((old + chosen) % 3), "{}", world.describe_state());
    }
}

#[test]
fn member_regains_vote_when_novote_tag_is_removed() {
    let mut world = cluster_with_fault(Fault::Resume);
    run_until(&mut world, 15_000);
    let leader = world.leader().expect("there is a leader after fifteen seconds");
    let target = Target::Node((leader + 1) % 3);
    for (tag, voters) in [(Tag::Novote, 2), (Tag::Nothing, 3)] {
        inject(&mut world, Fault::Tag { target, tag });
        let later = world.now() + 10_000;
        run_until(&mut world, later);
        let daemon = world.hosts[leader].daemon.as_ref().expect("the leader's daemon is running");
        let found = daemon.core.group().map(|group| group.voters().len());
        assert_eq!(found, Some(voters), "{tag:?}: {}", world.describe_state());
    }
}

/// Changes two settings together and then reverts one. Each setting applies from its log entry.
#[test]
fn commits_wait_for_standby_while_strict_mode_is_on() {
    let synchronous_mode = Some(Mode::Is(true));
    let strict = |on| Settings { synchronous_mode_strict: Some(on), ..Settings::default() };
    let mut world = cluster_with_fault(Fault::Patch(Settings { synchronous_mode, ..strict(true) }));
    run_until(&mut world, 20_000);
    inject(&mut world, Fault::StallStreams { ms: 60_000 });
    run_until(&mut world, 30_000);
    let acknowledged = world.client.commits.len();
    run_until(&mut world, 40_000);
    assert_eq!(world.client.commits.len(), acknowledged, "{}", world.describe_state());
    inject(&mut world, Fault::Patch(strict(false)));
    run_until(&mut world, 50_000);
    assert!(world.client.commits.len() > acknowledged, "{}", world.describe_state());
}

/// As in production, the placeholder is in effect on a standby long before a promotion.
#[test]
fn standby_has_strict_mode_placeholder() {
    let mut plan = Plan::quiet(7, 3);
    for key in ["synchronous_mode", "synchronous_mode_strict"] {
        plan.config[key] = true.into();
    }
    plan.read_config();
    let mut world = World::new(plan);
    run_until(&mut world, 25_000);
    let leader = world.leader().expect("there is a leader after 25 seconds");
    for at in [1, 2].map(|next| (leader + next) % 3) {
        let copy = world.hosts[at].postgres.cluster().expect("the standby has data");
        assert_eq!(
            copy.synchronous_standby_names,
            STRICT_PLACEHOLDER,
            "{}",
            world.describe_state()
        );
    }
}

/// The ttl that the cluster was created with would have expired much earlier.
#[test]
fn failed_pre_promote_applies_for_current_ttl() {
    let mut world =
        cluster_with_fault(Fault::Patch(Settings { ttl: Some(20), ..Settings::default() }));
    run_until(&mut world, 20_000);
    let leader = world.leader().expect("there is a leader after twenty seconds");
    let host = &mut world.hosts[(leader + 1) % 3];
    let now = host.local(&world.ctx);
    host.daemon.as_mut().expect("the daemon is running").pre_promote_failed = Some(now);
    let mut applies_at = |until| {
        run_until(&mut world, until);
        let daemon = world.hosts[(leader + 1) % 3].daemon.as_ref().expect("the daemon is running");
        daemon.published.as_ref().is_some_and(|facts| facts.pre_promote_failed.is_some())
    };
    assert_eq!([applies_at(35_000), applies_at(45_000)], [true, false]);
}

/// I-QC: this could happen only if the checkpointer lost its setting.
#[test]
fn strict_leader_that_stops_waiting_is_detected() {
    let synchronous_mode = Some(Mode::Is(true));
    let synchronous_mode_strict = Some(true);
    let settings = Settings { synchronous_mode, synchronous_mode_strict, ..Settings::default() };
    let mut world = cluster_with_fault(Fault::Patch(settings));
    run_until(&mut world, 25_000);
    let leader = world.leader().expect("there is a leader after 25 seconds");
    let server = &mut world.hosts[leader].postgres.server;
    server.as_mut().expect("the server is running").waits = false;
    let violation =
        (0..100_000).find_map(|_| world.step().err()).expect("the violation is detected");
    assert_eq!(violation.promise, "I-QC", "{violation}");
}

/// I-PA: during a pause, no leader's or standby's server is stopped unless an operator requests it.
#[test]
fn server_stop_during_pause_is_detected() {
    let mut world = cluster_with_fault(Fault::Pause { ms: 3_000_000 });
    let stop = Operation::StopPostgres { mode: StopMode::Fast };
    let mut is_detected = |until| {
        run_until(&mut world, until);
        [0, 1, 2].map(|at| {
            pause::operation_begins(&mut world.checks, &world.hosts[at], &stop);
            world.checks.end_event().is_err()
        })
    };
    assert_eq!((is_detected(9_900), is_detected(20_000)), ([false; 3], [true; 3]));
}

/// I-SW: the leader has written WAL that no standby received.
#[test]
fn switchover_to_member_missing_wal_is_detected() {
    let mut world = cluster_with_fault(Fault::Resume);
    run_until(&mut world, 9_950);
    let old = world.leader().expect("there is a leader after ten seconds");
    let next = (old + 1) % 3;
    let release = Command::Release {
        epoch: world.checks.epoch,
        reason: String::new(),
        shutdown: None,
        hand_over_to: Some(world.hosts[next].name.clone()),
        carried_out: true,
    };
    let written = world.hosts[old].postgres.cluster().expect("the leader has data").wal.clone();
    world.hosts[next].postgres.cluster_mut().expect("the standby has data").wal = written;
    assert_eq!(switchover::proposed(&world, old, &release), None);
    let ours = &mut world.hosts[old].postgres.cluster_mut().expect("the leader has data").wal;
    ours.push(ours.timeline(), u64::MAX);
    assert!(switchover::proposed(&world, old, &release).is_some());
}

#[test]
fn switchover_changes_leader_without_waiting_for_lease() {
    let mut world = cluster_with_fault(Fault::Switchover);
    run_until(&mut world, 9_950);
    let old = world.leader().expect("there is a leader after ten seconds");
    run_until(&mut world, 14_000);
    let new = world.leader().expect("there is a new leader");
    assert_ne!(new, old);
    run_until(&mut world, 30_000);
    assert_eq!(world.missing(), None);
    assert_eq!(world.checks.lost(), 0);
}

#[test]
fn isolated_leader_stops_before_failover_and_rejoins() {
    let mut world = cluster_with_fault(Fault::Isolate { target: Target::Holder, ms: 15_000 });
    run_until(&mut world, 9_950);
    let old = world.leader().expect("there is a leader after ten seconds");
    run_until(&mut world, 20_000);
    assert_ne!(world.leader().expect("there is a new leader"), old);
    run_until(&mut world, 45_000);
    assert_eq!(world.missing(), None, "{}", world.describe_state());
}

/// Returns a fault-free three-node cluster with the given ttl whose hosts have watchdog devices.
fn cluster_with_watchdog(ttl_s: u64) -> World {
    let mut plan = Plan { watchdog: true, heal_at: 3_600_000, ..Plan::quiet(7, 3) };
    plan.config["ttl"] = ttl_s.into();
    plan.read_config();
    World::new(plan)
}

/// A suspended host's guard is suspended too. A partitioned host's guard stops PostgreSQL.
#[test]
fn watchdog_resets_suspended_but_not_partitioned_leader() {
    let (target, ms) = (Target::Holder, 60_000);
    for (fault, is_reset) in
        [(Fault::Sleep { target, ms }, true), (Fault::Isolate { target, ms }, false)]
    {
        let mut world = cluster_with_watchdog(10);
        run_until(&mut world, 60_000);
        let old = world.leader().expect("there is a leader after a minute");
        inject(&mut world, fault);
        run_until(&mut world, 66_500);
        let found = (world.hosts[old].powered, world.leader());
        assert_eq!(found, (!is_reset, None), "{fault:?}: {}", world.describe_state());
        run_until(&mut world, 95_000);
        assert!(world.leader().is_some_and(|new| new != old), "{}", world.describe_state());
    }
}

/// I-WD: the effective deadline must reserve time for the device immediately, not only after
/// further renewals are acknowledged.
#[test]
fn leader_partitioned_as_watchdog_opens_stops_before_reset() {
    let mut world = cluster_with_watchdog(10);
    let opened = |world: &World| world.hosts.iter().position(|host| host.guard.watchdog.is_some());
    while opened(&world).is_none() && world.now() < 120_000 {
        let next = world.now() + 1;
        run_until(&mut world, next);
    }
    let at = opened(&world).expect("there is a leader after two minutes");
    inject(&mut world, Fault::Isolate { target: Target::Node(at), ms: 60_000 });
    let later = world.now() + 30_000;
    run_until(&mut world, later);
}

/// The time reserved for the device under the long ttl exceeds the entire short ttl.
#[test]
fn ttl_too_short_for_watchdog_only_closes_device() {
    let mut world = cluster_with_watchdog(30);
    run_until(&mut world, 120_000);
    let leader = world.leader().expect("there is a leader after two minutes");
    let observe = |world: &World| {
        let host = &world.hosts[leader];
        (world.leader(), host.postgres.generation, host.guard.watchdog.is_some())
    };
    let (_, generation, is_open) = observe(&world);
    assert!(is_open, "{}", world.describe_state());
    inject(&mut world, Fault::Patch(Settings { ttl: Some(5), ..Settings::default() }));
    run_until(&mut world, 150_000);
    assert_eq!(observe(&world), (Some(leader), generation, false), "{}", world.describe_state());
}

/// Runs every file in `tests/scenario`. `surus sim --scenario FILE --verbose` shows one in full.
#[test]
fn scenario_files_meet_their_expectations() {
    let folder = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/scenario");
    let mut failed = Vec::new();
    for entry in std::fs::read_dir(folder).expect("the directory exists") {
        let path = entry.expect("the directory entry is readable").path();
        if path.is_dir() {
            continue;
        }
        let text = std::fs::read_to_string(&path).expect("the file is readable");
        let scenario = Scenario::parse(&text, &mut Vec::new())
            .unwrap_or_else(|e| panic!("{}: {e}", path.display()));
        assert!(!scenario.source.is_empty(), "{} has no source", path.display());
        if let Err(failure) = scenario.run(false, &mut Vec::new()) {
            failed.push(format!("{}: {failure}", path.display()));
        }
    }
    assert!(failed.is_empty(), "{}", failed.join("\n\n"));
}
