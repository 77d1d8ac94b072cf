//! Generates clustered scenarios: a quiet cluster, then a few related faults within seconds. They
//! find in a minute what long runs with scattered faults find once in ten thousand seeds.
use super::{Plan, PlanConstraints, config, standby_section};
use crate::engine::rng::Rng;
use crate::fault::random::{self, BASIC_KINDS};
use crate::fault::{Fault, Target};
use surus_pure::cluster::Millis;

/// The time of the first fault in ms, by which the cluster is bootstrapped and streaming.
const BEGIN: Millis = 12_000;

/// The theme that the faults of one scenario share.
#[derive(Clone, Copy)]
enum Theme {
    /// A replica build is disturbed while its source changes.
    Copy,
    /// Members leave and join, which affects the majority.
    Vote,
    /// A node loses its state directory.
    State,
    /// The other site or the `standby_cluster` section changes.
    Site,
    /// The operator chooses the next leader, and the current leader fails.
    Order,
    /// Settings and tags change.
    Settings,
    /// The cluster is paused, and a fault hits its leader.
    Pause,
    Any,
}

/// The fault kinds that themes generate in addition to the kinds that every seed can generate.
const KINDS: [&str; 15] = [
    "cancel_build",
    "fail_operations",
    "hang_operations",
    "order",
    "patch",
    "pause",
    "promote_by_hand",
    "remove_data",
    "replace",
    "section_slips",
    "sites_change",
    "sleep",
    "stall_streams",
    "tag",
    "wipe_state",
];

const THEMES: [Theme; 8] = [
    Theme::Copy,
    Theme::Vote,
    Theme::State,
    Theme::Site,
    Theme::Order,
    Theme::Settings,
    Theme::Pause,
    Theme::Any,
];

/// Returns true if the scenarios of `--clustered` can contain faults of this kind.
pub fn has_kind(kind: &str) -> bool {
    KINDS.contains(&kind) || BASIC_KINDS.contains(&kind)
}

/// Generates a clustered scenario from the seed, using the requested faults.
pub fn plan(seed: u64, wanted: &PlanConstraints) -> Plan {
    assert!(wanted.kinds.iter().all(|kind| has_kind(kind)), "{:?}", wanted.kinds);
    let mut rng = Rng::new(seed.wrapping_mul(0x9E37_79B9) ^ 0xDE45_E000);
    let nodes = wanted.nodes.unwrap_or(3);
    let mut plan = Plan::quiet(seed, nodes);
    plan.poolers = seed % 7 == 3;
    let theme = THEMES[rng.below(THEMES.len())];
    let sites = ["sites_change", "section_slips"].map(String::from);
    let involves_sites = wanted.kinds.iter().any(|kind| sites.contains(kind));
    random_settings(&mut plan, &mut rng, involves_sites || matches!(theme, Theme::Site));
    let one = Target::Node(rng.below(nodes));
    for _ in 0..rng.between(3, 6) {
        let at = BEGIN - 2_000 + rng.between(0, 10_000);
        let mut fault = random_fault(theme, one, &mut rng, &plan, &wanted.kinds);
        while !fault.is_one_of(&wanted.kinds) {
            let theme = THEMES[rng.below(THEMES.len())];
            fault = random_fault(theme, one, &mut rng, &plan, &wanted.kinds);
        }
        plan.faults.push((at, fault));
    }
    let slips = plan.faults.iter().any(|(_, it)| matches!(it, Fault::SectionSlips { .. }));
    if plan.standby && !slips {
        plan.add_peer();
    }
    plan.faults.sort_by_key(|(at, _)| *at);
    let last = plan.faults.last().map_or(BEGIN, |(at, _)| *at);
    plan.heal_at = last + [1_000, 4_000, 9_000][rng.below(3)];
    plan
}

fn random_settings(plan: &mut Plan, rng: &mut Rng, is_standby: bool) {
    let synchronous = rng.in_thousand(400);
    let ttl_s = [2, 3, 3, 5][rng.below(4)];
    let lag_max = if rng.in_thousand(300) { 960 } else { 1_048_576 };
    plan.config = config(ttl_s, lag_max, synchronous);
    if synchronous && plan.seed.is_multiple_of(3) {
        plan.config["synchronous_mode"] = "quorum".into();
    }
    plan.mostly_use_default_mode();
    if is_standby {
        plan.config["standby_cluster"] = standby_section();
    }
    plan.read_config();
    plan.slow_operations_down();
    let method = if rng.in_thousand(200) { "pitr" } else { "initdb" };
    plan.methods = vec![method.to_owned()];
    plan.use_pg_rewind = rng.in_thousand(800);
    plan.has_tool = rng.in_thousand(150);
    plan.flush_ms_max = [8, 8, 50, 400][rng.below(4)];
    plan.wal_flush_ms_max = [0, 0, 20, 200][rng.below(4)];
    plan.one_disk = plan.seed.is_multiple_of(2);
    plan.look_ms_max = [0, 0, 200, 1500][rng.below(4)];
    plan.start_ms_max = [800, 400, 3000][rng.below(3)];
    plan.copy_ms_max = [500, 1500, 4000][rng.below(3)];
    plan.stream_ms_max = [40, 400, 1500][rng.below(3)];
}

/// Generates one fault of the theme. Half of the faults hit the same node.
fn random_fault(theme: Theme, one: Target, rng: &mut Rng, plan: &Plan, kinds: &[String]) -> Fault {
    let ms = rng.between(500, 12_000);
    let target = if rng.in_thousand(500) { one } else { Target::random(rng, plan.nodes) };
    let count = rng.between(1, 3);
    match (theme, rng.below(8)) {
        (Theme::Copy, 0..=2) => Fault::Reinitialize { target: one },
        (Theme::Copy, 3) => Fault::CancelBuild { target: one },
        (Theme::Copy, 4) => Fault::FailOperations { target: one, count },
        (Theme::Copy, 5) => Fault::StallStreams { ms },
        (Theme::Copy, 6) => Fault::PowerCut { target: Target::Holder, ms },
        (Theme::Copy, 7) => Fault::HangOperations { target: one, count },
        (Theme::Vote, 0 | 1) => Fault::Stop { target, ms },
        (Theme::Vote, 2) => Fault::Replace { target: one, ms },
        (Theme::Vote, 3 | 4) => Fault::KillDaemon { target, back_ms: ms / 4 },
        (Theme::Vote, 5) => Fault::Isolate { target: one, ms },
        (Theme::State, 0 | 1) => Fault::WipeState { target, ms: ms / 4 },
        (Theme::State, 2) => Fault::KillPostgres { target },
        (Theme::State, 3) => Fault::Sleep { target, ms },
        (Theme::State, 4) => Fault::RemoveData { target },
        (Theme::State, 5) => Fault::HangOperations { target, count },
        (Theme::Site, 0..=2) => Fault::SitesChange { ms },
        (Theme::Site, 3 | 4) => Fault::SectionSlips { ms },
        (Theme::Order, 0..=2) => random::order(rng, plan.nodes),
        (Theme::Order, 3 | 4) => Fault::StallStreams { ms },
        (Theme::Order, 5 | 6) => Fault::PowerCut { target: Target::Holder, ms: 3 * plan.ttl_ms },
        (Theme::Order, 7) => Fault::FailOperations { target, count },
        (Theme::Site, 5) => Fault::StallStreams { ms },
        (Theme::Settings, 0..=3) => random::patch(rng, plan.standby),
        (Theme::Settings, 4) => Fault::Freeze { target: Target::Holder, ms: 2 * ms },
        (Theme::Settings, 5) => Fault::KillDaemon { target: Target::Arbiter, back_ms: ms / 8 },
        (Theme::Settings, 6) => random::tag(rng, plan.nodes),
        (Theme::Pause, 0..=2) => Fault::Pause { ms },
        (Theme::Pause, 3) => Fault::KillPostgres { target },
        (Theme::Pause, 4) => Fault::Isolate { target: Target::Holder, ms: 2 * ms },
        (Theme::Pause, 5) => random::order(rng, plan.nodes),
        (Theme::Pause, 6) => Fault::Stop { target: Target::Holder, ms },
        (Theme::Pause, 7) => Fault::PromoteByHand { target },
        _ => random::generate_of_kind(kinds, rng, plan.nodes, plan.ttl_ms),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Every scenario has faults, and only of the requested kind.
    #[test]
    fn every_fault_kind_can_be_requested() {
        for kind in KINDS.iter().chain(&BASIC_KINDS) {
            let wanted =
                PlanConstraints { kinds: vec![String::from(*kind)], ..PlanConstraints::default() };
            for seed in 0..20 {
                let plan = super::plan(seed, &wanted);
                assert!(plan.faults.len() >= 3, "{kind}");
                assert!(plan.faults.iter().all(|(_, fault)| fault.kind() == *kind), "{kind}");
            }
        }
    }

    #[test]
    fn scenario_is_short_clustered_and_deterministic() {
        for seed in 0..200 {
            let plan = super::plan(seed, &PlanConstraints::default());
            assert_eq!(plan, super::plan(seed, &PlanConstraints::default()), "seed {seed}");
            let times: Vec<Millis> = plan.faults.iter().map(|(at, _)| *at).collect();
            assert!((3..=6).contains(&times.len()) && times.is_sorted(), "seed {seed}: {times:?}");
            assert!(
                times.iter().all(|at| (10_000..=20_000).contains(at)),
                "seed {seed}: {times:?}"
            );
        }
    }
}
