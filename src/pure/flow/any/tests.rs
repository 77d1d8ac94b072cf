//! Tests the initial knowledge of flows and the timeouts of their steps.
use serde_json::json;

use super::*;
use crate::chart::Name;
use crate::machine::Delay;
use crate::machine::any::JournalEntry;
use crate::operation::WipePermission;

struct NullJournal;

impl AnyJournal for NullJournal {
    fn append(&mut self, _: JournalEntry) -> io::Result<()> {
        Ok(())
    }
}

/// Returns the knowledge of a flow that has just started from `input`.
fn initial_knowledge(input: FlowInput, local: Local) -> Value {
    start(input, local, &mut NullJournal)
        .expect("the null journal accepts every record")
        .0
        .knowledge()
}

fn promotion(start_needed: bool) -> FlowInput {
    FlowInput::Promote { epoch: 1, pre_promote: false, start_needed, set_aside: 0 }
}

fn read<F: Flow>(knowledge: Value) -> F {
    serde_json::from_value(knowledge).expect("the knowledge can be deserialized")
}

/// Returns the name and duration in seconds of each delay of `flow`.
fn delays<F: Flow>(flow: &F) -> String {
    let describe = |(delay, name): &(Delay<F>, &str)| {
        let what = name.trim_end_matches("_timeout").trim_end_matches("_delay");
        format!("{what} {}", flow.delay(*delay) / 1_000)
    };
    let mut all: Vec<String> = Delay::<F>::ALL.iter().map(describe).collect();
    all.sort();
    all.join(" ")
}

/// Clients wait for most of these delays, as does an operator who has run a command.
#[test]
fn delays_have_expected_durations() {
    let creation = FlowInput::ClusterInit {
        epoch: 1,
        has_data: false,
        runs: false,
        remote: None,
        earlier_attempts: 0,
    };
    let found = [
        delays(&Node::default()),
        delays(&Bootstrap::default()),
        delays(&Demote::new(StopMode::Fast, None, 0)),
        delays(&Switchover::new(1, None)),
        delays(&Restart::new(StartAs::Standby { source: None }, false, 7_000)),
        delays(&StandbyLeader::new(1, Default::default())),
        delays(&Rejoin::new(Default::default(), Default::default())),
        delays(&read::<Promote>(initial_knowledge(promotion(false), Local::default()))),
        delays(&read::<ClusterInit>(initial_knowledge(creation, Local::default()))),
    ];
    let expected = [
        "compare 30 detach 10 inspect 60 leader 30 look_again 30 propose 10 retry 2 stand_by 10 \
         start 300 stop 120 vote 10",
        "create 31536000 recovery 31536000 script 31536000 start 600",
        "checkpoint 10 guard 10 hold 1 ship 60 stop 60",
        "await 5 await_any 1 checkpoint 120 follow 10 hold 1 propose 10 stop 60",
        "checkpoint 10 guard 10 hold 1 leave 4 start 7 stop 120",
        "behind_remote 5 compare 30 guard 10 judge 5 propose 10 retry 2 start 300",
        "compare 60 rewind 21600 start 600",
        "guard 10 promote 90000 script 300 start 300",
        "create 63072000 guard 30 publish 60 start 600",
    ];
    assert_eq!(found, expected);
}

/// The operation itself escalates a fast shutdown that takes too long.
#[test]
fn stop_timeout_exceeds_stop_limit_by_margin() {
    use super::super::{demote, restart, switchover};
    let stop_ms = 200_000;
    let stops = [
        Demote::new(StopMode::Fast, None, stop_ms).delay(demote::Delay::StopTimeout),
        Switchover { stop_ms, ..Switchover::new(1, None) }.delay(switchover::Delay::StopTimeout),
        Restart { stop_ms, ..Restart::new(StartAs::Primary { epoch: 1 }, false, 0) }
            .delay(restart::Delay::StopTimeout),
    ];
    assert_eq!(stops, [215_000; 3]);
}

#[test]
fn data_intensive_steps_have_timeouts_of_hours_or_days() {
    use super::super::{promote, rejoin, replica_build};
    let permission = WipePermission::OwnLeftovers;
    let build = ReplicaBuild::new("n1", permission, Vec::new(), Default::default());
    let rejoin = Rejoin::new(Default::default(), Default::default());
    let promotion: Promote = read(initial_knowledge(promotion(false), Local::default()));
    let delays = [
        build.delay(replica_build::Delay::CopyTimeout),
        build.delay(replica_build::Delay::StartTimeout),
        rejoin.delay(rejoin::Delay::RewindTimeout),
        promotion.delay(promote::Delay::PromoteTimeout),
    ];
    assert_eq!(delays.map(|delay| delay / 3_600_000), [720, 24, 6, 25]);
}

/// The lease may be granted to a stopped replica.
#[test]
fn stopped_server_is_started_before_promotion() {
    for (start_needed, postgres_runs, starts) in
        [(false, true, false), (false, false, true), (true, true, true)]
    {
        let local = Local { postgres_runs, ..Local::default() };
        let flow: Promote = read(initial_knowledge(promotion(start_needed), local));
        assert_eq!(flow.start_needed, starts);
    }
}

#[test]
fn creation_uses_configured_timeouts() {
    let creation = Creation::of(&config::Bootstrap {
        methods: vec![config::CreateMethod::Initdb],
        post_bootstrap: Some("x".into()),
        method_timeout_s: Some(1),
        recovery_timeout_s: Some(2),
        ..config::Bootstrap::default()
    });
    assert_eq!((creation.methods.join(" ").as_str(), creation.has_script), ("initdb", true));
    let Limits { method_ms, recovery_ms, script_ms } = creation.limits;
    assert_eq!((method_ms, recovery_ms, script_ms), (Some(1_000), Some(2_000), None));
}

#[test]
fn start_timeout_depends_on_role_unless_overridden() {
    let limit = |start_as, crashed, restart_timeout_ms| {
        let primary_start_timeout_ms = 5_000;
        let local = Local { primary_start_timeout_ms, restart_timeout_ms, ..Local::default() };
        super::restart(start_as, crashed, 0, &local).start_timeout_ms
    };
    let (primary, standby) = (StartAs::Primary { epoch: 1 }, StartAs::Standby { source: None });
    assert_eq!(limit(primary.clone(), false, None), 5_000);
    assert_eq!(limit(standby, false, None), REPLICA_START_MS);
    assert_eq!(limit(primary.clone(), false, Some(7)), 7);
    assert_eq!(
        limit(primary, true, Some(7)),
        5_000,
        "a restart after a crash was not requested by the operator"
    );
}

#[test]
fn initial_config_is_bootstrap_dcs_without_pause() {
    let config = |dcs: Value| Creation { dcs, ..Creation::default() }.config();
    assert_eq!(config(json!({"ttl": 7, "pause": true})), json!({"ttl": 7}));
    assert_eq!(config(Value::Null), json!({"ttl": 10}));
}

#[test]
fn cause_is_described_by_chart_vocabulary() {
    let describe = |cause| cause_description("node", cause).map(|(name, _)| name);
    assert_eq!(describe("postgres_died"), Some("postgres_died"));
    assert_eq!(describe("after retry_delay"), Some("retry_delay"));
    assert_eq!(describe("failed inspect_node: no pg_control"), Some("inspect_node"));
    assert_eq!((describe("start"), cause_description("no_flow", "postgres_died")), (None, None));
}

/// Otherwise a write-heavy shutdown would be aborted after one minute, abandoning a switchover.
#[test]
fn flows_that_stop_postgres_receive_stop_timeout() {
    let start_as = StartAs::Primary { epoch: 1 };
    for input in [
        FlowInput::Demote { mode: StopMode::Fast, release: None },
        FlowInput::StepDown { epoch: 1 },
        FlowInput::Switchover { epoch: 1, candidate: None },
        FlowInput::Restart { start_as, crashed: false, waited_ms: 0 },
    ] {
        let (flow, local) = (id_of(&input), Local { fast_stop_ms: 200_000, ..Local::default() });
        assert_eq!(initial_knowledge(input, local)["stop_ms"], json!(200_000), "{flow}");
    }
}
