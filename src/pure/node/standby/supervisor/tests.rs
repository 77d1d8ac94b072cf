use serde_json::json;

use super::*;
use crate::cluster::facts::Facts;
use crate::cluster::facts::contradiction::Contradictions;
use crate::cluster::facts::sql::SqlFacts;
use crate::cluster::state::{ClusterState, HistoryRow, Lease, Member, Purpose};
use crate::config::{Dynamic, Tags};
use crate::flow::standby::OnTimeline;
use crate::machine::any::JournalEntry;
use crate::node::standby::archive_bypass::START_RESTORE_MS_MAX;
use crate::node::standby::held_replay::Sessions;
use crate::node::standby::recovery_timeline::Target;
use crate::node::standby::torn_record::Fork;
use crate::postgres::wal::lsn::Lsn;
use crate::postgres::wal::timeline_history::Switch;

const FORK: Fork = Fork { switch: Switch { timeline: 1, at: Lsn(500) }, next: 2 };
const TARGET: &Target = &Target { timeline: 3, foreign: Vec::new() };
const RETARGET: Symptom = Symptom::TargetTimeline { running: Some(2), target: TARGET };
const VERSION: Version = Version(160_004);
const WITH_UPSTREAM: Start = Start { has_upstream: true, needs_former_archive: false };

#[derive(Default)]
struct Records(Vec<Value>);

impl AnyJournal for Records {
    fn append(&mut self, entry: JournalEntry) -> io::Result<()> {
        self.0.push(entry.value.read()?);
        Ok(())
    }
}

/// A following standby at [`FORK`], with its daemon and journal.
#[derive(Default)]
struct Node {
    supervisor: Supervisor,
    journal: Records,
    state: NodeState,
}

struct NodeState {
    now: Millis,
    tags: Tags,
    dynamic: Dynamic,
    cluster: ClusterState,
    is_failsafe: bool,
    phase: Phase,
    copy: CopyId,
    sql: SqlFacts,
    contradictions: Contradictions,
    is_restart_pending: bool,
}

impl Default for NodeState {
    fn default() -> NodeState {
        NodeState {
            now: 0,
            tags: Tags::default(),
            dynamic: Dynamic::default(),
            cluster: ClusterState::default(),
            is_failsafe: false,
            phase: Phase::Following,
            copy: 7,
            sql: SqlFacts {
                in_recovery: true,
                timeline: 1,
                replay_lsn: FORK.switch.at,
                ..SqlFacts::default()
            },
            contradictions: Contradictions::default(),
            is_restart_pending: false,
        }
    }
}

impl NodeState {
    fn observed(&self) -> Observed<'_> {
        Observed {
            now: self.now,
            name: "b",
            tags: &self.tags,
            dynamic: &self.dynamic,
            cluster: &self.cluster,
            is_failsafe: self.is_failsafe,
            phase: self.phase,
            copy: self.copy,
            is_running: true,
            sql: Some(&self.sql),
            version: Some(VERSION),
            contradictions: &self.contradictions,
            is_restart_pending: self.is_restart_pending,
        }
    }
}

impl Node {
    fn report(&mut self, symptom: Symptom) -> Option<Repair> {
        let orders = self.supervisor.observe(self.state.observed(), symptom, &mut self.journal);
        orders.expect("the journal is in memory").first().map(|order| order.repair)
    }

    fn configure(&mut self, config: &Value) {
        self.state.dynamic = Dynamic::from_value(Some(config));
    }

    fn restart_daemon(&mut self) {
        self.supervisor = Supervisor::resume(self.journal.0.last());
    }

    fn chart_state(&self) -> &'static str {
        self.supervisor.machine().map_or("", AnyMachine::state)
    }

    fn findings(&self) -> Standby {
        self.supervisor.findings(self.state.observed())
    }

    fn restrictions(&self) -> Restrictions {
        self.supervisor.restrictions(self.state.observed())
    }

    fn stream(&mut self, streams: bool) {
        self.state.sql.replication_state = streams.then(|| "streaming".into());
    }
}

fn staged<'a>(others: &'a [&'a Facts], has_clients: bool) -> Symptom<'a> {
    Symptom::StagedSlots { names: &["cdc"], own: 1, others, has_clients }
}

#[test]
fn each_symptom_is_repaired_except_in_pause_or_promotion() {
    for (symptom, repair) in [
        (Symptom::PausedReplay { setting: "", running: "9", needed: "10" }, Repair::ResumeReplay),
        (Symptom::HungRestoreCommand, Repair::Restart),
        (Symptom::Fork(Some((FORK, true))), Repair::BeginTimeline(FORK)),
        (Symptom::TimelineBegun(FORK), Repair::Restart),
        (RETARGET, Repair::Restart),
    ] {
        let decide = |pause: bool, phase: Phase| {
            let mut node = Node::default();
            node.configure(&json!({"pause": pause}));
            node.state.phase = phase;
            node.state.sql.replay_paused = matches!(symptom, Symptom::PausedReplay { .. });
            node.report(symptom)
        };
        assert_eq!(decide(false, Phase::Following), Some(repair), "{symptom:?}");
        assert_eq!(decide(true, Phase::Following), None, "{symptom:?}");
        assert_eq!(decide(false, Phase::Promoting), None, "{symptom:?}");
    }
}

#[test]
fn healthy_standby_writes_only_first_record() {
    let mut node = Node::default();
    node.stream(true);
    for round in 1..5 {
        (node.state.copy, node.state.sql.recovery_pid) = (round.into(), round);
        node.state.sql.timeline = round;
        for symptom in [
            Symptom::StoredFinding { is_readable: true },
            Symptom::Round,
            Symptom::StreamingChecked,
            Symptom::Fork(None),
            Symptom::HistoryCompared { skips_restartpoint: false },
            Symptom::ServerExited,
        ] {
            assert_eq!(node.report(symptom), None);
        }
        node.restart_daemon();
    }
    assert_eq!((node.chart_state(), node.journal.0.len()), ("replicating", 1));
}

#[test]
fn promotion_waits_for_no_record_and_ends_flow() {
    let mut node = Node::default();
    node.report(Symptom::HungRestoreCommand);
    let written = node.journal.0.len();
    node.state.phase = Phase::Promoting;
    node.state.sql.recovery_pid += 1;
    for symptom in [Symptom::ServerExited, Symptom::CrashedPrimary { timeline: 1 }, Symptom::Round]
    {
        node.report(symptom);
    }
    assert_eq!(node.journal.0.len(), written);
    node.state.phase = Phase::Idle;
    node.report(Symptom::Round);
    assert!(node.findings().crashed.is_some(), "the promotion has failed");
    (node.state.phase, node.state.sql.in_recovery) = (Phase::Leading, false);
    node.report(Symptom::Round);
    assert_eq!((node.chart_state(), node.findings()), ("promoted", Standby::default()));
    let written = node.journal.0.len();
    node.restart_daemon();
    node.report(Symptom::Round);
    assert_eq!((node.chart_state(), node.journal.0.len()), ("", written));
}

#[test]
fn findings_survive_restart_but_not_another_copy_or_timeline() {
    let changes: [fn(&mut NodeState); 2] = [|it| it.copy = 8, |it| it.sql.timeline = 1];
    for change in changes {
        let mut node = Node::default();
        node.state.sql.timeline = 2;
        node.state.phase = Phase::Building;
        node.report(Symptom::HistoryCompared { skips_restartpoint: true });
        node.report(Symptom::CrashedPrimary { timeline: 2 });
        node.report(Symptom::CopyStranded);
        node.restart_daemon();
        let known = |it: Standby| [it.crashed, it.skips_restartpoint, it.stranded];
        assert_eq!(known(node.findings()), [Some(OnTimeline { timeline: Some(2) }); 3]);
        change(&mut node.state);
        assert_eq!(known(node.findings()), [None; 3]);
        node.report(Symptom::Round);
        node.state = NodeState::default();
        node.state.sql.timeline = 2;
        assert_eq!(known(node.findings()), [None; 3], "the findings have been discarded");
    }
}

/// The comparison counts the lost commits, but a standby can follow the new timeline before it.
#[test]
fn crash_is_remembered_on_later_timeline_until_comparison() {
    let mut node = Node::default();
    node.report(Symptom::CrashedPrimary { timeline: 1 });
    node.state.sql.timeline = 2;
    node.report(Symptom::Round);
    assert_eq!(node.findings().crashed, Some(OnTimeline { timeline: Some(1) }));
    node.report(Symptom::HistoryCompared { skips_restartpoint: false });
    assert_eq!(node.findings().crashed, None);
}

#[test]
fn lost_restart_is_requested_once_by_next_daemon() {
    let mut node = Node::default();
    assert_eq!(node.report(RETARGET), Some(Repair::Restart));
    node.restart_daemon();
    node.configure(&json!({"pause": true}));
    assert_eq!(node.report(Symptom::Round), None);
    node.configure(&json!({}));
    assert_eq!(node.report(Symptom::Round), Some(Repair::Restart));
    node.state.is_restart_pending = true;
    assert_eq!((node.report(Symptom::Round), node.chart_state()), (None, "restarting"));
    node.state.is_restart_pending = false;
    assert_eq!((node.report(Symptom::Round), node.chart_state()), (None, "replicating"));
}

#[test]
fn restart_is_not_requested_for_another_recovery() {
    let mut node = Node::default();
    node.report(RETARGET);
    node.restart_daemon();
    node.state.sql.recovery_pid += 1;
    assert_eq!((node.report(Symptom::Round), node.chart_state()), (None, "replicating"));
}

#[test]
fn bypass_survives_restart_of_daemon_until_standby_streams() {
    let mut node = Node::default();
    node.report(Symptom::ArchiveSkipped);
    node.restart_daemon();
    assert_eq!(node.report(Symptom::RecoveryActivity(None)), None);
    assert!(node.restrictions().bypasses_archive);
    node.stream(true);
    assert_eq!(node.report(Symptom::RecoveryActivity(None)), Some(Repair::Reconfigure));
    assert_eq!(node.restrictions(), Restrictions::default());
}

#[test]
fn start_timeout_is_short_from_restart_until_standby_streams_twice() {
    let mut node = Node::default();
    assert_eq!(node.report(Symptom::HungRestoreCommand), Some(Repair::Restart));
    node.report(Symptom::ServerExited);
    let timeouts = [true, false, true, true].map(|streams| {
        node.stream(streams);
        node.report(Symptom::StreamingChecked);
        node.supervisor.start_timeout_ms(node.state.observed(), WITH_UPSTREAM, VERSION)
    });
    assert_eq!(timeouts, [5_000, 5_000, 5_000, 20_000].map(Some));
    assert_eq!(node.report(Symptom::HungRestoreCommand), Some(Repair::Restart));
}

#[test]
fn recovery_is_restarted_once_for_hanging_archive_that_is_not_needed() {
    let mut node = Node::default();
    let mut restarts = |phase, needs_former_archive, running_ms| {
        node.state.phase = phase;
        let start = Start { needs_former_archive, ..WITH_UPSTREAM };
        node.report(Symptom::BlockedRecovery { start, version: VERSION, running_ms }).is_some()
    };
    assert!(!restarts(Phase::Following, false, START_RESTORE_MS_MAX - 1));
    assert!(!restarts(Phase::Following, true, START_RESTORE_MS_MAX));
    assert!(!restarts(Phase::Rejoining, false, START_RESTORE_MS_MAX));
    assert!(restarts(Phase::Idle, false, START_RESTORE_MS_MAX));
    assert!(!restarts(Phase::Following, false, START_RESTORE_MS_MAX));
}

#[test]
fn unshared_wal_is_protected_until_upstream_has_it() {
    let copy = |member: &str, copy, end| ObservedCopy {
        member: member.into(),
        copy,
        timeline: 1,
        end: Lsn(end),
    };
    let (standby, primary) = (copy("b", 7, 500), copy("a", 3, 100));
    let ahead = Ahead { standby: standby.clone(), primary, epoch: 1, stage: None };
    let mut node = Node::default();
    node.state.contradictions.ahead.push(ahead.clone());
    assert!(node.restrictions().protects_wal, "a start does not wait for the next round");
    assert_eq!(node.report(Symptom::Round), Some(Repair::Reconfigure));
    node.restart_daemon();
    assert_eq!(node.chart_state(), "protecting_wal");
    assert_eq!(node.supervisor.recorded_evidence(), Some(&ahead));
    assert_eq!(node.report(Symptom::WalMatched(&standby)), Some(Repair::Reconfigure));
    node.restart_daemon();
    assert_eq!((node.report(Symptom::Round), node.restrictions().protects_wal), (None, false));
}

#[test]
fn unreadable_finding_protects_wal_until_it_is_compared() {
    let unverified = || {
        let mut node = Node::default();
        node.report(Symptom::StoredFinding { is_readable: false });
        assert!(node.restrictions().protects_wal && node.chart_state() == "verifying_wal");
        node
    };
    let mut node = unverified();
    let wal = node.supervisor.protected_wal(node.state.observed()).expect("it is protected");
    assert_eq!((wal.timeline, wal.end), (1, FORK.switch.at));
    assert_eq!(node.report(Symptom::WalMatched(&wal)), Some(Repair::Reconfigure));
    assert!(!node.restrictions().protects_wal && !node.supervisor.is_unverified());
    let mut rewound = unverified();
    rewound.state.copy = 8;
    assert!(!rewound.restrictions().protects_wal);
    assert_eq!(rewound.report(Symptom::Round), Some(Repair::Reconfigure));
}

#[test]
fn delayed_replica_with_abandoned_wal_is_restarted_once_after_pause() {
    let mut node = Node::default();
    node.report(Symptom::AbandonedWal);
    let repairs = [true, false, false].map(|pause| {
        node.configure(&json!({"pause": pause}));
        node.report(Symptom::Round)
    });
    assert_eq!(repairs, [Some(Repair::Postpone), Some(Repair::Restart), None]);
}

/// Returns the repairs at 0 s and 5 s of a standby in `sql` whose primary has no standby.
fn held(sql: SqlFacts, phase: Phase, pause: bool) -> [Option<Repair>; 2] {
    let mut node = Node::default();
    node.configure(&json!({"synchronous_mode": true, "pause": pause}));
    node.state.cluster = ClusterState {
        members: [(1, Member { name: "a".into(), ..Member::default() })].into(),
        lease: Some(Lease::new(1, 4, 2_000, Purpose::Lead)),
        ..ClusterState::default()
    };
    (node.state.phase, node.state.sql) = (phase, SqlFacts { in_recovery: true, ..sql });
    let facts = |raft_id, name: &str, sql| Facts {
        raft_id,
        name: name.into(),
        sql: Some(sql),
        ..Facts::default()
    };
    let (primary, own) =
        (facts(1, "a", SqlFacts::default()), facts(2, "b", node.state.sql.clone()));
    [0, 5_000].map(|now| {
        node.state.now = now;
        node.report(Symptom::HeldReplay { own: 2, members: &[&primary, &own] })
    })
}

#[test]
fn needed_standby_ends_conflict_but_no_pause_or_delay() {
    let conflict = SqlFacts { replay_conflict: true, ..SqlFacts::default() };
    for (sql, repair) in [
        (conflict.clone(), Some(Repair::EndConflict(Sessions::Blocking))),
        (SqlFacts { replay_paused: true, ..conflict.clone() }, Some(Repair::Postpone)),
        (SqlFacts { apply_delay_ms: 1, ..SqlFacts::default() }, Some(Repair::Postpone)),
        (SqlFacts::default(), None),
    ] {
        assert_eq!(held(sql, Phase::Following, false), [None, repair]);
    }
    assert_eq!(held(conflict.clone(), Phase::Following, true), [None, None]);
    assert_eq!(held(conflict, Phase::Promoting, false), [None, None]);
}

#[test]
fn restart_that_did_not_help_is_not_repeated() {
    for (first, again) in [
        (RETARGET, RETARGET),
        (staged(&[], false), staged(&[], false)),
        (Symptom::TimelineBegun(FORK), Symptom::Fork(Some((FORK, true)))),
    ] {
        let mut node = Node::default();
        assert_eq!(node.report(first), Some(Repair::Restart));
        node.report(Symptom::ServerExited);
        node.state.sql.timeline += 1;
        assert_eq!(node.report(again), None, "{again:?}");
    }
}

#[test]
fn replicas_restart_for_slots_one_at_a_time() {
    let is_next = |raft_id, phase| {
        let sql = Some(SqlFacts { in_recovery: true, ..SqlFacts::default() });
        let other = Facts { raft_id, phase, sql, ..Facts::default() };
        Node::default().report(staged(&[&other], false)).is_some()
    };
    assert!(is_next(2, Phase::Following) && !is_next(0, Phase::Following));
    assert!(!is_next(2, Phase::Restarting) && !is_next(2, Phase::Promoting));
}

/// Existing slots are still advanced; copying a new slot can wait.
/// Spec: FS-6.
#[test]
fn replica_does_not_restart_for_slots_in_pause_or_without_majority() {
    let mut node = Node::default();
    node.state.is_failsafe = true;
    assert_eq!(node.report(staged(&[], false)), None);
    node.state.is_failsafe = false;
    node.configure(&json!({"pause": true}));
    assert_eq!(node.report(staged(&[], false)), None);
}

/// Otherwise readers of the only replica would be disconnected at a time that the operator did
/// not choose.
/// Spec: SL-46.
#[test]
fn restart_for_slots_waits_for_operator_or_clients() {
    let mut node = Node::default();
    for (mode, has_clients, repair) in [
        ("wait", false, Repair::Postpone),
        ("restart", true, Repair::Postpone),
        ("restart", false, Repair::Restart),
    ] {
        node.configure(&json!({"slots_copy": mode}));
        assert_eq!(node.report(staged(&[], has_clients)), Some(repair));
    }
}

/// Promises P10 and P12.
#[test]
fn standby_that_cannot_stream_retries_slowly_unless_commits_wait() {
    let mut node = Node::default();
    let round = |node: &mut Node, seconds: Millis| {
        node.state.now = seconds * 1000;
        let is_rewritten = node.report(Symptom::Round) == Some(Repair::Reconfigure);
        (is_rewritten, node.supervisor.restrictions(node.state.observed()).retries_slowly)
    };
    let rounds = [0, 59, 60, 61].map(|seconds| round(&mut node, seconds));
    assert_eq!(rounds, [(false, false), (false, false), (true, true), (false, true)]);
    node.state.cluster.lease = Some(Lease::new(1, 4, 2_000, Purpose::Lead));
    node.state.phase = Phase::Demoting;
    round(&mut node, 61);
    node.state.phase = Phase::Following;
    assert_eq!(round(&mut node, 61), (false, true), "the promotion has failed");
    let (reason, timestamp, new_leader) = Default::default();
    let promotion = HistoryRow { timeline: 1, lsn: Lsn(500), reason, timestamp, new_leader };
    node.state.cluster.history.push(promotion);
    assert!(!node.supervisor.restrictions(node.state.observed()).retries_slowly);
    assert_eq!([62, 122].map(|seconds| round(&mut node, seconds)), [(true, false), (true, true)]);
    node.state.sql.replication_state = Some("streaming".into());
    assert_eq!([123, 126].map(|seconds| round(&mut node, seconds)), [(false, true), (true, false)]);
    node.state.sql.replication_state = None;
    node.configure(&json!({"synchronous_mode": true, "synchronous_mode_strict": true}));
    assert_eq!([127, 999].map(|seconds| round(&mut node, seconds)), [(false, false); 2]);
}
