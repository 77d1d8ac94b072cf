//! Runs with steps that take minutes or hours (promise P9).
use surus_sim::plan::long_steps::{Kind, LONG_STEP_KIND, LongStep};
use surus_sim::plan::{Plan, PlanConstraints};
use surus_sim::runner::run::run;

/// Runs what `surus sim --faults long_step` runs, with and without `--clustered`.
#[test]
fn random_long_steps_keep_every_promise() {
    let seeds = if std::env::var_os("SURUS_ALL").is_some() { 150 } else { 9 };
    let mut longest_ms = 0;
    for (seed, clustered) in (0..seeds).flat_map(|seed| [(seed, false), (seed, true)]) {
        let plan = Plan::generate_with(seed, &PlanConstraints { clustered, ..Default::default() });
        let plan = plan.with_extras(&[LONG_STEP_KIND.to_owned()]);
        let (heal_at, steps) = (plan.heal_at, plan.long_steps.clone());
        let summary = run(plan, false)
            .unwrap_or_else(|failure| panic!("clustered: {clustered}, {steps:?}\n{failure}"));
        longest_ms = longest_ms.max(summary.simulated_ms - heal_at);
    }
    assert!(longest_ms > 200_000, "no run had a long step");
}

/// The bootstrap of a cluster has both steps.
#[test]
fn long_restore_and_base_backup_are_awaited() {
    let mut plan = Plan { write_ms_max: 2_000, heal_at: 20_000, ..Plan::quiet(7, 3) };
    plan.methods = vec!["pitr".into()];
    let long = |step| LongStep { at_ms: 0, step, ms: 200_000, progress_ms: None, during: None };
    plan.long_steps = [Kind::Restore, Kind::BaseBackup].map(long).into();
    let summary = run(plan, false).unwrap_or_else(|failure| panic!("{failure}"));
    assert!(summary.simulated_ms > 400_000, "{} ms", summary.simulated_ms);
}

#[test]
fn scenario_files_with_long_steps_meet_their_expectations() {
    run_scenarios(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/scenario/long"));
}

/// Promise P10.
#[test]
fn slow_receivers_and_events_during_long_steps_cause_no_needless_wait() {
    run_scenarios(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/scenario/waits"));
}

pub fn run_scenarios(folder: &str) {
    let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_surus"));
    let output = command.args(["sim", "--scenario", folder]).output().expect("surus runs");
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && text.contains("every promise held"), "{output:?}");
}
