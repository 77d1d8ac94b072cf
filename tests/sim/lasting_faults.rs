//! Holds each persistent fault, while the simulator checks its cost (P12), and then repairs it.
//!
//! With `SURUS_ALL=1` every fault lasts six hours. Otherwise it lasts for one measurement.
use super::long_steps::run_scenarios;

/// The time at which a fault begins, in ms. The cluster then exists.
const BEGIN_MS: u64 = 40_000;
const SIX_HOURS_MS: u64 = 6 * 3_600_000;
/// The time until the simulator has finished its first measurement.
const MEASURED_MS: u64 = 800_000;
/// The time after which every delay has reached its longest value.
const SETTLED_MS: u64 = 200_000;
/// The longest delay, with the jitter of a replica build.
const DELAY_MS_MAX: u64 = 75_000;
/// The time that a successful attempt needs in the simulator, with an election.
const ATTEMPT_MS: u64 = 10_000;

const STANDBY_CLUSTER: &str = "nodes: 1, config: {ttl: 6, standby_cluster: {host: remote}}";
/// Makes n1 a replica.
const LATE: &str = "{comes_late: {node: 1, ms: 20000}}";
const KILL_N0: &str = "{kill_postgres: {target: n0}}";
const KILL_N1: &str = "{kill_postgres: {target: n1}}";
const PORT_OF_N0: &str = "{take_port: {target: n0, ms: MS}}";
const PORT_OF_N1: &str = "{take_port: {target: n1, ms: MS}}";
const REINIT_N1: &str = "{reinitialize: {target: n1}}";
const LEADER_LOST: &str = "{power_cut: {target: leader, ms: 20000}}";

/// A persistent fault. In its strings, `MS` is replaced by its duration and `END` by its end time.
#[derive(Clone, Copy)]
struct Case {
    /// Keys of the scenario's `cluster` and `environment`.
    cluster: &'static str,
    environment: &'static str,
    /// The faults that begin before the cluster exists, and those that begin at [`BEGIN_MS`].
    from_start: &'static [&'static str],
    faults: &'static [&'static str],
    /// The expectation that shows that the fault is still in effect.
    symptom: &'static str,
    resumption: Resumption,
}

#[derive(Clone, Copy)]
enum Resumption {
    /// After the longest delay, or immediately after a reload of this member.
    Delayed(&'static str),
    /// Within this time in ms, in addition to the time of one attempt.
    Within(u64),
}

/// A fault of the replica n1.
const REPLICA: Case = Case {
    cluster: "witnesses: 1",
    environment: "",
    from_start: &[LATE],
    faults: &[],
    symptom: "well: false",
    resumption: Resumption::Delayed("n1"),
};
/// A fault of the only member.
const SINGLE: Case =
    Case { cluster: "nodes: 1", from_start: &[], resumption: Resumption::Delayed("n0"), ..REPLICA };
/// A fault that keeps clients waiting, and whose repair must therefore take effect at once (P10).
const OUTAGE: Case = Case { from_start: &[], resumption: Resumption::Within(0), ..REPLICA };

impl Case {
    /// Repairs the fault after `ms`, and expects a healthy cluster `within_ms` later.
    fn run(&self, ms: u64, reloaded: Option<&str>, within_ms: u64) {
        let (repaired_at, mut story) = (BEGIN_MS + ms, Vec::new());
        for (at_ms, faults) in [(0, self.from_start), (BEGIN_MS, self.faults)] {
            for fault in faults {
                let fault = fault.replace("MS", &(repaired_at - at_ms).to_string());
                story.push(format!("{{at_ms: {at_ms}, fault: {fault}}}"));
            }
        }
        story.push(format!("{{at_ms: {}, expect: {{{}}}}}", repaired_at - 1, self.symptom));
        if let Some(member) = reloaded {
            let reload = format!("{{tag: {{target: {member}, tag: clonefrom}}}}");
            story.push(format!("{{at_ms: {repaired_at}, fault: {reload}}}"));
        }
        let healthy_at = repaired_at + within_ms;
        story.push(format!("{{at_ms: {healthy_at}, expect: {{well: true}}}}"));
        let text = format!(
            "scenario: A lasting fault\n\
             cluster: {{heal_at: {}, write_ms_max: 20000, stream_ms_max: 400, {}}}\n\
             environment: {{{}}}\n\
             story: [{}]\n",
            healthy_at + 1,
            self.cluster,
            self.environment
                .replace("MS", &ms.to_string())
                .replace("END", &repaired_at.to_string()),
            story.join(", ")
        );
        let directory = tempfile::tempdir().expect("a directory");
        std::fs::write(directory.path().join("case.yaml"), &text).expect("the file is written");
        println!("{text}");
        run_scenarios(directory.path().to_str().expect("the path is UTF-8"));
    }

    fn check(&self) {
        let ms = if std::env::var_os("SURUS_ALL").is_some() { SIX_HOURS_MS } else { MEASURED_MS };
        match self.resumption {
            Resumption::Within(delay_ms) => self.run(ms, None, delay_ms + ATTEMPT_MS),
            Resumption::Delayed(member) => {
                self.run(ms, None, DELAY_MS_MAX + ATTEMPT_MS);
                self.run(SETTLED_MS, Some(member), ATTEMPT_MS);
            }
        }
    }
}

#[test]
fn start_of_replica() {
    Case { faults: &[PORT_OF_N1, KILL_N1], ..REPLICA }.check();
}

#[test]
fn replay_of_replica() {
    Case {
        environment: "failing_replay: {node: 1, at_ms: 40000, ms: MS}",
        faults: &[KILL_N1],
        ..REPLICA
    }
    .check();
}

#[test]
fn inspection() {
    Case {
        faults: &["{fail_step: {target: n1, step: node.inspecting, ms: MS}}", KILL_N1],
        ..REPLICA
    }
    .check();
}

#[test]
fn rejoin() {
    Case {
        faults: &["{fail_step: {target: n1, step: rejoin.comparing, ms: MS}}", KILL_N1],
        ..REPLICA
    }
    .check();
}

#[test]
fn comparison_of_running_replica() {
    Case {
        faults: &["{fail_step: {target: n1, step: node.comparing, ms: MS}}", KILL_N1],
        symptom: "well: true",
        ..REPLICA
    }
    .check();
}

#[test]
fn replica_methods() {
    Case {
        cluster: "witnesses: 1, has_tool: true",
        faults: &["{fail_step: {target: n1, step: replica_build.copying, ms: MS}}", REINIT_N1],
        ..REPLICA
    }
    .check();
}

#[test]
fn start_of_new_copy() {
    Case { faults: &[PORT_OF_N1, REINIT_N1], ..REPLICA }.check();
}

#[test]
fn bootstrap_method() {
    Case { from_start: &["{fail_step: {target: n0, step: bootstrap.creating, ms: MS}}"], ..SINGLE }
        .check();
}

#[test]
fn start_of_restored_backup() {
    Case {
        cluster: "nodes: 1, methods: [pgbackrest]",
        from_start: &["{fail_step: {target: n0, step: bootstrap.launching, ms: MS}}"],
        ..SINGLE
    }
    .check();
}

#[test]
fn first_copy_of_standby_cluster() {
    Case {
        cluster: STANDBY_CLUSTER,
        from_start: &["{fail_step: {target: n0, step: replica_build.copying, ms: MS}}"],
        ..SINGLE
    }
    .check();
}

#[test]
fn start_of_standby_leader() {
    Case { cluster: STANDBY_CLUSTER, faults: &[PORT_OF_N0, KILL_N0], ..SINGLE }.check();
}

#[test]
fn replay_of_standby_leader() {
    Case {
        cluster: STANDBY_CLUSTER,
        environment: "failing_replay: {node: 0, at_ms: 40000, ms: MS}",
        faults: &[KILL_N0],
        ..SINGLE
    }
    .check();
}

#[test]
fn stream_from_other_site() {
    Case {
        cluster: STANDBY_CLUSTER,
        faults: &["{stall_streams: {ms: MS}}"],
        symptom: "states: {n0: standby_leader.behind_remote}",
        ..SINGLE
    }
    .check();
}

#[test]
fn unreachable_other_site() {
    Case { cluster: STANDBY_CLUSTER, faults: &["{remote_down: {ms: MS}}"], ..OUTAGE }.check();
}

#[test]
fn start_of_lone_primary() {
    Case { cluster: "nodes: 1", faults: &[PORT_OF_N0, KILL_N0], ..OUTAGE }.check();
}

#[test]
fn start_of_every_member() {
    Case { faults: &[PORT_OF_N0, PORT_OF_N1, KILL_N0, KILL_N1], ..OUTAGE }.check();
}

#[test]
fn start_of_last_standby_in_strict_mode() {
    Case {
        cluster: "witnesses: 1, config: {ttl: 6, synchronous_mode: true, \
 synchronous_mode_strict: true}",
        from_start: &[LATE],
        faults: &[PORT_OF_N1, KILL_N1],
        ..OUTAGE
    }
    .check();
}

#[test]
fn synchronous_standby_names() {
    Case {
        cluster: "witnesses: 1, config: {ttl: 6, synchronous_mode: true}",
        from_start: &["{fail_step: {target: any, step: node.adjusting_sync, ms: MS}}"],
        symptom: "leader: some",
        ..OUTAGE
    }
    .check();
}

#[test]
fn promotion() {
    Case {
        environment: "promotion_fails_ms: [40000, END]",
        faults: &[LEADER_LOST],
        resumption: Resumption::Within(30_000),
        ..OUTAGE
    }
    .check();
}

#[test]
fn pre_promote() {
    Case {
        cluster: "witnesses: 1, pre_promote: true",
        faults: &["{fail_step: {target: any, step: promote.preparing, ms: MS}}", LEADER_LOST],
        ..OUTAGE
    }
    .check();
}

#[test]
fn archive() {
    Case {
        environment: "archive: {fails_ms: [40000, END]}",
        faults: &[LEADER_LOST],
        symptom: "leader: some",
        ..OUTAGE
    }
    .check();
}

#[test]
fn network_of_former_primary() {
    Case {
        faults: &["{isolate: {target: leader, ms: MS}}"],
        resumption: Resumption::Within(ATTEMPT_MS),
        ..OUTAGE
    }
    .check();
}

#[test]
fn scenario_files_meet_their_expectations() {
    run_scenarios(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/scenario/lasting"));
}
