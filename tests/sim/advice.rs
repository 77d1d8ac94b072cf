//! Checks that `surus doctor` advises discarding a member's data only if the primary has it all.
use surus_pure::api::snapshot::Snapshot;
use surus_pure::cluster::facts::failure::{Failure, FailureKind};
use surus_pure::config::{Config, load};
use surus_pure::doctor;
use surus_pure::view::LocalView;
use surus_sim::engine::world::World;
use surus_sim::model::host::Host;
use surus_sim::plan::Plan;

use super::scenarios::run_until;

/// Returns the members for which the doctor of `host` would advise `reinit` after a failed start.
fn dispensable(world: &World, host: &Host, config: &Config) -> Vec<String> {
    let Some(daemon) = &host.daemon else { return Vec::new() };
    let (now, local, dynamic) =
        (host.local(&world.ctx), LocalView::default(), daemon.core.dynamic());
    let mut view = daemon.core.view(now);
    for report in view.facts.values_mut() {
        let failure = Failure { kind: FailureKind::Start, error: String::new() };
        report.facts.failure = Some(failure);
    }
    let snapshot = Snapshot { view: &view, local: &local, dynamic, config, now };
    let found = doctor::findings(&snapshot, None, true).into_iter();
    let found = found.filter(|it| it.remedy.contains("ctl reinit"));
    let names: Vec<String> = found.filter_map(|it| it.member).collect();
    for report in view.facts.values().filter(|it| names.contains(&it.facts.name)) {
        assert!(!report.facts.step.is_some_and(|it| it.is_progressing()));
    }
    names
}

#[test]
fn reinit_is_not_advised_for_member_with_wal_that_the_primary_lacks() {
    let text = "scope: s\nname: n0\nraft: {data_dir: /r, self_addr: 127.0.0.1:2380}\n\
                restapi: {listen: 127.0.0.1:8008}\n";
    let config = load("surus.yml".as_ref(), text, &Default::default()).expect("a valid file");
    let (mut advised, mut diverged) = (0, 0);
    for seed in 0..20 {
        let mut world = World::new(Plan::generate(seed));
        for at in (0..world.ctx.plan.heal_at + 10_000).step_by(500) {
            run_until(&mut world, at);
            let Some(primary) = world.leader().map(|at| &world.hosts[at]) else { continue };
            let Some(kept) = primary.postgres.cluster() else { continue };
            let names = dispensable(&world, primary, &config);
            for host in &world.hosts {
                // The remains of a failed bootstrap have no client's commit.
                let data = host.postgres.cluster().filter(|it| it.sealed);
                let has_more = data.is_some_and(|it| !it.wal.is_prefix_of(&kept.wal));
                let is_advised = names.contains(&host.name);
                assert!(
                    !(has_more && is_advised),
                    "seed {seed}, {at} ms: {}",
                    world.describe_state()
                );
                advised += u32::from(is_advised);
                diverged += u32::from(has_more);
            }
        }
    }
    assert!(advised > 0 && diverged > 0, "advised {advised} times, diverged {diverged} times");
}
