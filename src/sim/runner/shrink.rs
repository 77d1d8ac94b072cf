//! Minimizes a failing plan while it still breaks the same promise.
//!
//! The plan is simplified in one respect at a time, and each simplification that still breaks the
//! promise is kept. The search ends when no simpler plan fails, so the result is short but not
//! necessarily the shortest.
use super::run::Failure;
use crate::fault::Fault;
use crate::model::link::FAIR;
use crate::plan::{OPERATION_MS_MAX, Plan};

/// Minimizes a failure without a time limit, so that the result does not depend on the machine.
pub(crate) fn shrink(
    failure: Box<Failure>,
    fails: &dyn Fn(Plan) -> Option<Box<Failure>>,
) -> Box<Failure> {
    let mut best = failure;
    loop {
        let promise = best.violation.promise;
        let still = |plan| fails(plan).filter(|failure| failure.violation.promise == promise);
        let found = simpler_plans(&best.plan).into_iter().find_map(still);
        match found {
            Some(simpler) => best = simpler,
            None => return best,
        }
    }
}

/// Returns plans that each simplify `plan` in one respect, largest simplifications first.
fn simpler_plans(plan: &Plan) -> Vec<Plan> {
    let mut plans = Vec::new();
    let count = plan.faults.len();
    let mut length = count;
    while length > 0 {
        for from in (0..count).step_by(length) {
            let mut less = plan.clone();
            less.faults.drain(from..(from + length).min(count));
            plans.push(less);
        }
        length /= 2;
    }
    let origin = plan.clone();
    let plain = Plan::quiet(plan.seed, plan.nodes);
    let mut with = |change: &dyn Fn(&mut Plan)| {
        let mut simpler = origin.clone();
        change(&mut simpler);
        if simpler != *plan {
            plans.push(simpler);
        }
    };
    with(&|p| fewer_nodes(p));
    with(&|p| p.link_profile = FAIR);
    with(&|p| p.operations_fail = 0);
    with(&|p| p.ppm = vec![0; p.nodes]);
    with(&|p| p.methods.clone_from(&plain.methods));
    with(&|p| p.flush_ms_max = plain.flush_ms_max);
    with(&|p| p.stream_ms_max = plain.stream_ms_max);
    with(&|p| p.write_ms_max = plain.write_ms_max);
    with(&|p| p.look_ms_max = 0);
    with(&|p| p.operation_ms_max = OPERATION_MS_MAX);
    with(&|p| p.reload_ms_max = 0);
    with(&|p| p.has_script = true);
    with(&|p| p.one_disk = false);
    with(&|p| p.wal_flush_ms_max = 0);
    with(&|p| p.adopts = plain.adopts);
    with(&|p| p.voters_max = plain.voters_max);
    with(&|p| p.use_pg_rewind = true);
    with(&|p| {
        let last = p.faults.iter().map(|(at, _)| *at).max().unwrap_or(0);
        p.heal_at = p.heal_at.min(last.max(5_000) + 1_000);
    });
    plans
}

/// Reduces the plan to three nodes, unless a fault refers to one of the other nodes by number.
fn fewer_nodes(plan: &mut Plan) {
    let uses_other_nodes = |fault: &Fault| fault.node_numbers().iter().any(|node| *node >= 3);
    if plan.nodes > 3
        && plan.sites.is_empty()
        && !plan.faults.iter().any(|(_, fault)| uses_other_nodes(fault))
    {
        plan.nodes = 3;
        plan.ppm.truncate(3);
        plan.witnesses = plan.witnesses.min(2);
        plan.config["synchronous_node_count"] = 1.into();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::Violation;
    use crate::fault::Target;

    /// Breaks P1 if the plan freezes the leader, and a different promise if it kills PostgreSQL.
    fn fails(plan: Plan) -> Option<Box<Failure>> {
        let has = |wanted: &str| plan.faults.iter().any(|(_, fault)| fault.kind() == wanted);
        let promise = if has("freeze") { "P1" } else { "P2" };
        let violation = Violation { promise, what: String::new() };
        let broken = has("freeze") || has("kill_postgres");
        let (lines, standing, again) = (Vec::new(), String::new(), String::new());
        broken.then(|| Box::new(Failure { plan, violation, at: 0, lines, standing, again }))
    }

    #[test]
    fn shrinking_keeps_only_necessary_faults() {
        let mut plan = Plan::generate(5);
        let frozen = Fault::Freeze { target: Target::Holder, ms: 9 };
        plan.faults = vec![(7_000, Fault::Switchover); 6];
        plan.faults.push((8_000, Fault::KillPostgres { target: Target::Holder }));
        plan.faults.insert(3, (7_500, frozen));
        plan.operations_fail = 50;
        let short = shrink(fails(plan).expect("the plan fails"), &fails);
        assert_eq!(short.plan.faults, [(7_500, frozen)]);
        assert_eq!((short.plan.operations_fail, short.violation.promise), (0, "P1"));
    }
}
