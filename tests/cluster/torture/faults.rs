//! The fault schedule of a run, generated in advance from one seed.
use std::fmt;

use surus_sim::engine::rng::Rng;

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Target {
    /// The node that most recently acknowledged a write at the time of injection.
    Leader,
    Node(usize),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Fault {
    /// `kill -9` of the daemon. It is restarted after the fault's duration, as systemd would do.
    KillDaemon,
    KillPostmaster,
    KillGuard,
    /// Kills all processes of the node simultaneously.
    KillNode,
    /// Kills all processes of all nodes simultaneously.
    KillAll,
    /// SIGSTOP, followed by SIGCONT after the fault's duration. A guard resumes automatically.
    FreezeDaemon,
    FreezeGuard,
    FreezePostgres,
    FreezeNode,
    /// The node can neither send to nor receive from the other nodes.
    Isolate,
    /// The node can receive but not send.
    Mute,
    /// The node can send but not receive.
    Deaf,
    /// Packets from this node to the next node are dropped.
    CutOneWay,
    /// A minority, starting with this node, is partitioned from the remaining nodes.
    Halves,
    /// The disk with the Raft log and the journal hangs.
    StallDisk,
    /// The wall clock is set wrong, and corrected after the fault's duration.
    JumpClock,
    /// The data directory is moved aside under a running server. It is moved back after the fault's
    /// duration unless new data has taken its path.
    MoveData,
    /// A PATCH of `ttl` and `loop_wait`, reset when the fault ends. Other changes may intervene.
    ChangeTimings,
    /// SIGHUP to the daemon after changing a PostgreSQL setting in its configuration file.
    Reload,
    /// The operator pauses the cluster for the fault's duration. No leader is replaced meanwhile.
    Pause,
    /// A clean shutdown of the daemon, followed by a start after the fault's duration.
    Stop,
    Switchover,
    RestartPostgres,
    Reinitialize,
}

/// The relative frequency of each fault.
const WEIGHTS: &[(Fault, usize)] = &[
    (Fault::KillDaemon, 4),
    (Fault::KillPostmaster, 4),
    (Fault::KillGuard, 3),
    (Fault::KillNode, 5),
    (Fault::KillAll, 1),
    (Fault::FreezeDaemon, 3),
    (Fault::FreezeGuard, 1),
    (Fault::FreezePostgres, 2),
    (Fault::FreezeNode, 2),
    (Fault::Isolate, 4),
    (Fault::Mute, 2),
    (Fault::Deaf, 2),
    (Fault::CutOneWay, 2),
    (Fault::Halves, 2),
    (Fault::StallDisk, 3),
    (Fault::JumpClock, 3),
    (Fault::MoveData, 2),
    (Fault::ChangeTimings, 5),
    (Fault::Reload, 2),
    (Fault::Pause, 3),
    (Fault::Stop, 2),
    (Fault::Switchover, 4),
    (Fault::RestartPostgres, 2),
    (Fault::Reinitialize, 2),
];

#[derive(Clone, Debug)]
pub struct Step {
    pub at_ms: u64,
    pub fault: Fault,
    pub target: Target,
    /// The duration in milliseconds, for faults that have one.
    pub ms: u64,
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let target = match self.target {
            Target::Leader => String::from("the leader"),
            Target::Node(k) => format!("n{}", k + 1),
        };
        write!(f, "{:?} of {target} for {:.1} s", self.fault, self.ms as f64 / 1e3)
    }
}

/// Generates the faults up to `until_ms`. Faults overlap, so the quorum may be lost for a while.
pub fn schedule(seed: u64, nodes: usize, ttl_ms: u64, until_ms: u64) -> Vec<Step> {
    let mut rng = Rng::new(seed);
    let mut steps = Vec::new();
    let mut at_ms = rng.between(1_000, 3_000);
    while at_ms < until_ms {
        let (fault, target) = (random_fault(&mut rng), target(&mut rng, nodes));
        let ms = random_duration(&mut rng, ttl_ms);
        steps.push(Step { at_ms, fault, target, ms });
        at_ms += match rng.below(4) {
            0 => rng.between(100, 2_000),
            1 | 2 => rng.between(2_000, 6_000),
            _ => rng.between(6_000, 15_000),
        };
    }
    steps
}

fn random_fault(rng: &mut Rng) -> Fault {
    let mut left = rng.below(WEIGHTS.iter().map(|(_, weight)| weight).sum());
    for (fault, weight) in WEIGHTS {
        match left.checked_sub(*weight) {
            Some(rest) => left = rest,
            None => return *fault,
        }
    }
    Fault::Switchover
}

fn target(rng: &mut Rng, nodes: usize) -> Target {
    if rng.in_thousand(550) { Target::Leader } else { Target::Node(rng.below(nodes)) }
}

/// Returns a random duration that is brief, about one `ttl`, or long.
fn random_duration(rng: &mut Rng, ttl_ms: u64) -> u64 {
    match rng.below(4) {
        0 => rng.between(50, ttl_ms / 2),
        1 => rng.between(ttl_ms * 9 / 10, ttl_ms * 13 / 10),
        _ => rng.between(ttl_ms, 5 * ttl_ms),
    }
}

/// Returns the `ttl` and `loop_wait`, in seconds, that a timing change of this duration sets. The
/// values range from below to above the defaults.
pub fn timings_s(ms: u64) -> (u32, u32) {
    let variant = u32::try_from(ms % 21).unwrap_or(0);
    (2 + variant % 7, 1 + variant % 3)
}

/// Returns the longest `ttl` that is effective at any time during these steps.
pub fn longest_ttl_s(steps: &[Step], default_s: u32) -> u32 {
    let changes = steps.iter().filter(|step| step.fault == Fault::ChangeTimings);
    changes.map(|step| timings_s(step.ms).0).max().unwrap_or(0).max(default_s)
}

#[test]
fn same_seed_generates_same_faults() {
    let formatted = |seed| -> Vec<String> {
        schedule(seed, 3, 3000, 600_000).iter().map(|s| format!("{} {s}", s.at_ms)).collect()
    };
    assert_eq!(formatted(7), formatted(7));
    assert_ne!(formatted(7), formatted(8));
    let all: Vec<Step> = (0..5).flat_map(|seed| schedule(seed, 3, 3000, 600_000)).collect();
    for (fault, _) in WEIGHTS {
        assert!(all.iter().any(|step| step.fault == *fault), "{fault:?} is never generated");
    }
}

#[test]
fn timing_changes_vary_and_longest_ttl_is_computed() {
    let all: Vec<(u32, u32)> = (0..21).map(timings_s).collect();
    assert!(all.contains(&(2, 1)) && all.contains(&(8, 1)) && all.contains(&(8, 3)), "{all:?}");
    let step = |fault, ms| Step { at_ms: 0, fault, target: Target::Leader, ms };
    let steps = [step(Fault::ChangeTimings, 0), step(Fault::ChangeTimings, 6)];
    assert_eq!(longest_ttl_s(&steps[..1], 3), 3);
    assert_eq!(longest_ttl_s(&steps, 3), 8);
    assert_eq!(longest_ttl_s(&[step(Fault::Reload, 6)], 3), 3);
}
