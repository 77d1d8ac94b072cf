//! Executes the steps of each daemon's pooler driver, one per event, so that a fault can occur
//! between any two. Steps fail and poolers restart at the same rate as operations fail.
use crate::engine::context::Context;
use crate::engine::event::DaemonEvent;
use crate::model::host::Host;
use crate::model::pooler::Pooler;
use surus_pure::cluster::Millis;
use surus_pure::cluster::pooler::driver::{Driver, Step};

/// The interval between two rounds without a step, in ms.
const IDLE_MS: Millis = 50;
/// The possible durations of the longest open transaction, in ms.
const TRANSACTION_MS: [Millis; 6] = [0, 5, 20, 60, 400, 4_000];

/// Starts the driver of a starting daemon, if the plan has poolers.
pub fn start(host: &mut Host, ctx: &mut Context) {
    let now = host.local(ctx);
    let Some(daemon) = host.daemon.as_mut().filter(|_| ctx.plan.poolers) else { return };
    if std::mem::replace(&mut host.pooler.boot, host.boot) != host.boot {
        host.pooler.restart();
    }
    daemon.pooler = Driver::new(host.pooler.marker.clone(), now);
    daemon.pooler_facts.configured = true;
    ctx.for_daemon(host.at, 0, DaemonEvent::Pooler);
}

/// Executes at most one step, publishes the answer to a hold, and schedules the next round.
pub fn round(host: &mut Host, ctx: &mut Context) {
    let now = host.local(ctx);
    let Some(daemon) = &mut host.daemon else { return };
    let (core, driver) = (&daemon.core, &mut daemon.pooler);
    let facts = |id| core.received_facts().get(&id).map(|report| &*report.facts);
    driver.observe((now, core.dynamic().pooler_hold_max_ms), core.cluster(), facts);
    if driver.is_holding() && ctx.fails() {
        host.pooler.restart();
        driver.forget();
    }
    let step = driver.next_step();
    let wait = if step.is_some() { ctx.rng.between(1, 10) } else { IDLE_MS };
    if let Some(step) = step {
        ctx.log(host.at, &format!("pooler: {step:?}"));
        if ctx.fails() {
            driver.finish(step, false);
        } else {
            execute(&mut host.pooler, driver, step, ctx);
        }
    }
    if let Some(drained_at) = host.pooler.drained_at {
        driver.count_open((ctx.now < drained_at).into());
    }
    if std::mem::replace(&mut daemon.pooler_facts.answer, driver.answer()) != driver.answer() {
        ctx.for_daemon(host.at, 0, DaemonEvent::Fresh { round: 0 });
    }
    ctx.for_daemon(host.at, wait, DaemonEvent::Pooler);
}

/// Releases the clients of a daemon that is about to exit.
pub fn release(host: &mut Host, ctx: &mut Context) {
    let Some(daemon) = &mut host.daemon else { return };
    daemon.pooler.end_hold();
    while let Some(step) = daemon.pooler.next_step() {
        execute(&mut host.pooler, &mut daemon.pooler, step, ctx);
    }
}

fn execute(pooler: &mut Pooler, driver: &mut Driver, step: Step, ctx: &mut Context) {
    let was_paused = pooler.drained_at.is_some();
    match &step {
        Step::Save(marker) => pooler.marker = marker.clone(),
        Step::Pause => {
            let open_ms = TRANSACTION_MS[ctx.rng.below(TRANSACTION_MS.len())];
            pooler.drained_at.get_or_insert(ctx.now + open_ms);
        }
        Step::Point(leader) => {
            let has_moved =
                pooler.points_at.replace(leader.clone()).is_some_and(|it| it != *leader);
            let may_hang = has_moved && pooler.drained_at.is_none_or(|at| ctx.now < at);
            driver.kill(may_hang.then(|| String::from("app")).into_iter().collect());
        }
        Step::Resume => pooler.drained_at = None,
        Step::Kill(_) => pooler.is_killed = true,
        Step::ResumeDatabase(_) => pooler.is_killed = false,
    }
    let is_refused = step == Step::Pause && was_paused;
    driver.finish(step, true);
    if is_refused {
        driver.was_already_paused();
    }
}

#[cfg(test)]
mod tests {
    use crate::engine::world::World;
    use crate::fault::{Fault, Target};
    use crate::inject::inject;
    use crate::plan::Plan;
    use surus_pure::cluster::Millis;

    fn paused(world: &World) -> usize {
        world.hosts.iter().filter(|host| host.pooler.is_paused()).count()
    }

    fn run_until(world: &mut World, within_ms: Millis, done: impl Fn(&World) -> bool) {
        let deadline = world.ctx.now + within_ms;
        while !done(world) {
            assert!(world.ctx.now < deadline, "{}", world.describe_state());
            world.step().expect("every promise holds");
        }
    }

    /// Returns a cluster in which `fault` has just paused all poolers, and its leader.
    fn on_hold(fault: Fault) -> (World, usize) {
        let mut world = World::new(Plan { poolers: true, heal_at: 200_000, ..Plan::quiet(1, 3) });
        run_until(&mut world, 31_000, |world| world.ctx.now >= 30_000);
        let leader = world.holder().expect("a quiet cluster has a leader");
        inject(&mut world, fault);
        run_until(&mut world, 5_000, |world| paused(world) == 3);
        assert!(world.hosts[leader].postgres.is_writable(), "the poolers are paused first");
        (world, leader)
    }

    fn all_point_at_holder(world: &World) -> bool {
        let address = world.holder().and_then(|at| world.hosts[at].member.host_port());
        world.hosts.iter().all(|host| host.pooler.points_at == address)
    }

    /// Spec: POO-1, POO-2, POO-4.
    #[test]
    fn poolers_are_held_during_switchover_and_restart() {
        let restart = Fault::Restart { target: Target::Holder };
        for (fault, moves) in [(Fault::Switchover, true), (restart, false)] {
            let (mut world, leader) = on_hold(fault);
            run_until(&mut world, 5_000, |world| !world.hosts[leader].postgres.runs());
            assert_eq!(paused(&world), 3);
            run_until(&mut world, 10_000, |world| paused(world) == 0);
            let holder = world.holder().expect("a leader");
            assert!(world.hosts[holder].postgres.is_writable() && all_point_at_holder(&world));
            assert_eq!(holder != leader, moves);
        }
    }

    /// Spec: POO-2.
    #[test]
    fn stopping_daemon_holds_poolers_and_releases_its_own() {
        let (mut world, _) = on_hold(Fault::Stop { target: Target::Holder, ms: 60_000 });
        run_until(&mut world, 15_000, |world| paused(world) == 0);
    }

    /// Spec: POO-4.
    #[test]
    fn hold_ends_without_a_quorum() {
        let (mut world, _) = on_hold(Fault::Switchover);
        for (from, to) in [(0, 1), (0, 2), (1, 0), (1, 2), (2, 0), (2, 1)] {
            inject(&mut world, Fault::CutOneWay { from, to, ms: 100_000 });
        }
        run_until(&mut world, 31_000, |world| paused(world) == 0);
    }

    /// Spec: POO-5.
    #[test]
    fn restarted_daemon_resumes_its_pooler() {
        let (mut world, _) = on_hold(Fault::Switchover);
        inject(&mut world, Fault::KillDaemon { target: Target::Holder, back_ms: 8_000 });
        run_until(&mut world, 25_000, |world| paused(world) == 0 && all_point_at_holder(world));
    }
}
