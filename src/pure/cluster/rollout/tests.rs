//! Plays rolling restarts on a replicated state and hand-written facts.
use std::collections::BTreeMap;

use jiff::Timestamp;
use serde_json::{Value, json};

use super::survey::Survey;
use super::*;
use crate::cluster::RaftId;
use crate::cluster::facts::sql::{SqlFacts, Walsender};
use crate::cluster::facts::{BuildProgress, DataDirectory, Facts, Phase};
use crate::cluster::membership::node_key::NodeKey;
use crate::cluster::state::command::{Command, Outcome};
use crate::cluster::state::{ClusterState, Initialize, Lease, Member, Pause, Purpose, Sync};
use crate::config::Tags;
use crate::postgres::state::PgState;
use crate::postgres::wal::lsn::Lsn;

const NOON: &str = "2030-01-01T12:00:00Z";

/// A healthy cluster of the members n1, n2 and so on, which n1 leads.
struct Cluster {
    state: ClusterState,
    facts: BTreeMap<RaftId, Facts>,
}

impl Cluster {
    fn new(size: u64, config: Value) -> Cluster {
        let initialize = Initialize::Done { system_identifier: "7".into() };
        let state = ClusterState { initialize, config: Some(config), ..ClusterState::default() };
        let mut cluster = Cluster { state, facts: BTreeMap::new() };
        for id in 1..=size {
            let (name, key) = (format!("n{id}"), Some(NodeKey([7; 32])));
            let member = Member { name, version: "0.4.0".into(), key, ..Member::default() };
            cluster.facts.insert(id, healthy(id, &member.name));
            cluster.state.members.insert(id, member);
        }
        cluster.grant(1);
        cluster
    }

    fn grant(&mut self, leader: RaftId) {
        self.state.epoch += 1;
        self.state.lease = Some(Lease::new(leader, self.state.epoch, 30_000, Purpose::Lead));
        self.state.failover = None;
        let sender = |id: &RaftId| Walsender {
            application_name: format!("n{id}"),
            state: "streaming".into(),
            ..Walsender::default()
        };
        let ids: Vec<RaftId> = self.facts.keys().copied().collect();
        for id in &ids {
            let (sql, leads) = (self.sql(*id), *id == leader);
            sql.in_recovery = !leads;
            sql.replication = ids.iter().filter(|it| leads && *it != id).map(sender).collect();
            self.node(*id).phase = if leads { Phase::Leading } else { Phase::Following };
        }
    }

    fn node(&mut self, id: RaftId) -> &mut Facts {
        self.facts.get_mut(&id).expect("the member is reachable")
    }

    fn sql(&mut self, id: RaftId) -> &mut SqlFacts {
        self.node(id).sql.as_mut().expect("the server is running")
    }

    fn tag(&mut self, id: RaftId, change: impl Fn(&mut Tags)) {
        change(&mut self.node(id).tags);
        change(&mut self.state.members.get_mut(&id).expect("a member").tags);
    }

    /// Changes a setting that needs a restart.
    fn configure(&mut self, name: &str, old: &str, new: &str) {
        self.state.config_version += 1;
        for facts in self.facts.values_mut() {
            facts.config_version = self.state.config_version;
            facts.pending_restart.insert(name.into(), json!({"old_value": old, "new_value": new}));
        }
    }

    fn apply(&mut self, change: Change) -> Outcome {
        self.state.apply(self.state.applied + 1, Command::Rollout { change })
    }

    fn start(&mut self, options: Options) {
        let version = self.state.rollout.as_ref().map_or(0, |restart| restart.version);
        assert_eq!(self.apply(Change::Start { version, options }), Outcome::Done);
    }

    fn record(&self) -> &RollingRestart {
        self.state.rollout.as_ref().expect("a rolling restart")
    }

    fn with_survey<T>(&self, read: impl FnOnce(&Survey, &RollingRestart) -> T) -> T {
        let leader = self.state.lease.as_ref().expect("a leader").holder;
        let facts = self.facts.iter().map(|(id, facts)| (*id, facts)).collect();
        let dynamic = self.state.dynamic();
        read(&Survey { cluster: &self.state, dynamic: &dynamic, leader, facts }, self.record())
    }

    /// Records steps until the rolling restart waits for something other than the drain delay.
    fn advance(&mut self) -> Next {
        let now: Timestamp = NOON.parse().expect("a time");
        loop {
            let Cue { epoch, version, next, .. } =
                self.with_survey(|survey, restart| progress::cue(survey, restart, now));
            let change = match next {
                Next::Record(change) => change,
                Next::Wait { wait: Wait::Drain, .. } => {
                    Change::Step { epoch, version, step: Step::Restart }
                }
                other => return other,
            };
            assert_eq!(self.apply(change), Outcome::Done);
        }
    }

    fn obstacle(&mut self) -> String {
        match self.advance() {
            Next::Wait { obstacle, .. } => obstacle,
            Next::Over(Status::Halted { reason }) => format!("halted: {reason}"),
            other => format!("{other:?}"),
        }
    }

    fn must_restart(&self, id: RaftId) -> bool {
        self.with_survey(|survey, restart| progress::must_restart(survey, restart, id))
    }

    /// Carries out the next turn. Returns its member, followed by the new leader if there is one.
    fn take_turn(&mut self) -> Option<String> {
        self.advance();
        let turn = self.record().turn.clone().filter(|_| self.record().is_active())?;
        let candidate = self.state.failover.as_ref().and_then(|it| it.candidate.clone());
        assert_eq!(self.must_restart(turn.member), candidate.is_none());
        // A standby keeps the higher limits of its primary.
        let leader = self.state.lease.as_ref().expect("a leader").holder;
        let kept = plan::lowered_limits(self.node(leader));
        let pending = &mut self.node(turn.member).pending_restart;
        pending.retain(|name, _| turn.member != leader && kept.contains(&name.as_str()));
        self.sql(turn.member).postmaster_start_time.push('+');
        let Some(candidate) = candidate else { return Some(turn.name) };
        self.grant(self.state.member_named(&candidate).expect("a member").0);
        Some(format!("{}>{candidate}", turn.name))
    }

    fn play(&mut self, options: Options) -> String {
        self.start(options);
        self.finish()
    }

    fn finish(&mut self) -> String {
        let turns: Vec<String> = std::iter::from_fn(|| self.take_turn()).take(20).collect();
        assert_eq!(self.advance(), Next::Over(Status::Done), "after {turns:?}");
        turns.join(" ")
    }
}

fn healthy(raft_id: RaftId, name: &str) -> Facts {
    let (lsn, system_identifier) = (Lsn(1 << 24), String::from("7"));
    let sql = SqlFacts {
        server_version: 170_010,
        system_identifier: system_identifier.clone(),
        timeline: 1,
        flush_lsn: lsn,
        receive_lsn: lsn,
        replay_lsn: lsn,
        replication_state: Some("streaming".into()),
        ..SqlFacts::default()
    };
    let (was_primary, clean) = (false, false);
    Facts {
        raft_id,
        name: name.into(),
        has_postgres: true,
        state: PgState::Running,
        postmaster_alive: true,
        data: DataDirectory::Present { system_identifier, timeline: 1, lsn, was_primary, clean },
        sql: Some(sql),
        ..Facts::default()
    }
}

fn three() -> Cluster {
    Cluster::new(3, json!({}))
}

fn pending() -> Options {
    Options { pending: true, ..Options::default() }
}

/// Spec: ROL-3.
#[test]
fn cascading_replicas_go_first_and_synchronous_ones_last() {
    let mut cluster = Cluster::new(4, json!({"synchronous_mode": true}));
    let sync_standby = vec!["n2".into()];
    cluster.state.sync = Some(Sync { leader: "n1".into(), sync_standby, ..Sync::default() });
    cluster.tag(4, |tags| tags.insert("replicatefrom".into(), "n3".into()));
    assert_eq!(cluster.play(Options::default()), "n4 n3 n2 n1>n2");
}

/// Spec: ROL-3.
#[test]
fn leader_hands_over_within_its_site_or_restarts_in_place() {
    for own in [2, 3] {
        let mut cluster = three();
        [1, own].into_iter().for_each(|id| cluster.tag(id, |tags| tags.set_site(Some("dc1"))));
        assert_eq!(cluster.play(Options::default()), format!("n2 n3 n1>n{own}"));
    }
    assert_eq!(three().play(Options { in_place: true, ..Options::default() }), "n2 n3 n1");
    assert_eq!(Cluster::new(1, json!({})).play(Options::default()), "n1");
    let back = Options { switch_back: true, ..Options::default() };
    assert_eq!(three().play(back), "n2 n3 n1>n3 n3>n1");
}

#[test]
fn leader_with_unlogged_rows_restarts_in_place() {
    use crate::cluster::facts::unlogged_rows::UnloggedRows;
    for (may_exist, expected) in [(true, "n1"), (false, "n1>n3")] {
        let mut cluster = three();
        cluster.node(1).unlogged_rows = Some(UnloggedRows::default());
        cluster.start(Options::default());
        assert_eq!(
            [cluster.take_turn(), cluster.take_turn()],
            ["n2", "n3"].map(|it| Some(it.into()))
        );
        assert_eq!(cluster.obstacle(), "n1 has not checked its unlogged tables yet");
        let rollout_version = cluster.record().version;
        cluster.node(1).unlogged_rows = Some(UnloggedRows { may_exist, rollout_version });
        assert_eq!(cluster.take_turn().as_deref(), Some(expected));
    }
}

#[test]
fn leader_hands_over_only_to_a_replica_with_its_logical_slots() {
    use crate::cluster::facts::sql::Slot;
    let slots = json!({"cdc": {"type": "logical", "database": "db", "plugin": "pgoutput"}});
    for (ready, expected) in [(0, "n2 n3 n1"), (1, "n2 n3 n1>n2")] {
        let mut cluster = Cluster::new(3, json!({"slots": slots}));
        let primary = cluster.node(1).sql.as_mut().expect("n1 runs");
        primary.slots = vec![Slot { name: "cdc".into(), ..Slot::default() }];
        cluster.node(2).logical_slots_ready = ready;
        assert_eq!(cluster.play(Options::default()), expected);
    }
}

/// Spec: ROL-4.
#[test]
fn lowered_limit_restarts_leader_in_place_before_replicas() {
    let mut cluster = three();
    cluster.configure("max_connections", "100", "50");
    cluster.start(pending());
    cluster.sql(2).replay_lsn = Lsn(1);
    assert_eq!(cluster.take_turn().as_deref(), Some("n1"));
    assert_eq!(cluster.obstacle(), "n2 has not replayed the leader's lowered limits yet");
    cluster.sql(2).replay_lsn = Lsn(1 << 24);
    assert_eq!(cluster.finish(), "n2 n3");
    for (name, old, new) in [("max_wal_senders", "10", "20"), ("shared_buffers", "1GB", "2GB")] {
        cluster.configure("max_connections", "50", "40");
        cluster.configure(name, old, new);
        assert_eq!(cluster.play(pending()), "n2 n3 n1 n2 n3", "{name}");
    }
}

/// Spec: ROL-5.
#[test]
fn turn_waits_until_other_servers_are_in_service() {
    let obstacle = |config: Value, change: &dyn Fn(&mut Cluster)| {
        let mut cluster = Cluster::new(3, config);
        change(&mut cluster);
        cluster.start(Options::default());
        let obstacle = cluster.obstacle();
        assert_eq!(cluster.record().turn, None, "{obstacle}");
        obstacle
    };
    let plain = |change: &dyn Fn(&mut Cluster)| obstacle(json!({}), change);
    assert_eq!(plain(&|it| drop(it.facts.remove(&3))), "n3 is down or unreachable");
    assert_eq!(plain(&|it| it.node(3).build = Some(Box::default())), "n3 is being built");
    assert_eq!(plain(&|it| it.sql(3).replication_state = None), "n3 is not streaming");
    assert!(plain(&|it| it.sql(1).flush_lsn = Lsn(1 << 30)).contains("maximum_lag_on_failover"));
    assert_eq!(plain(&|it| it.state.config_version = 9), "n1 has not applied the configuration");
    let strict = json!({"synchronous_mode": true, "synchronous_mode_strict": true});
    let nosync = |it: &mut Cluster| it.tag(3, |tags| tags.insert("nosync".into(), true.into()));
    assert!(obstacle(strict, &nosync).starts_with("without n2, synchronous_mode_strict"));
}

/// Spec: ROL-5.
#[test]
fn strict_mode_needs_three_servers() {
    let blocks = |size| {
        let strict = json!({"synchronous_mode": true, "synchronous_mode_strict": true});
        let mut cluster = Cluster::new(size, strict);
        cluster.start(Options::default());
        cluster.with_survey(|it, restart| plan::blocks_commits(it, &plan::turns(it, restart)))
    };
    assert_eq!([1, 2, 3].map(|size| blocks(size).is_some()), [false, true, false]);
}

#[test]
fn strict_mode_refusal_names_cascading_replica() {
    let strict = json!({"synchronous_mode": true, "synchronous_mode_strict": true});
    let mut cluster = Cluster::new(3, strict);
    cluster.tag(3, |tags| *tags = Tags::from(&json!({"replicatefrom": "n2"})));
    cluster.start(Options::default());
    let why =
        cluster.with_survey(|it, restart| plan::blocks_commits(it, &plan::turns(it, restart)));
    assert!(why.is_some_and(|why| why.contains("n3, which is tagged replicatefrom")));
}

#[test]
fn delayed_replica_does_not_halt_restart() {
    let delayed = |size, delay_ms| {
        let mut cluster = Cluster::new(size, json!({}));
        let sql = cluster.sql(2);
        (sql.apply_delay_ms, sql.replication_state, sql.replay_lsn) = (delay_ms, None, Lsn(1));
        cluster
    };
    assert_eq!(delayed(3, 60_000).play(Options::default()), "n2 n3 n1>n3");
    assert_eq!(delayed(2, 60_000).play(Options::default()), "n2 n1");
    let mut lowered = delayed(3, 60_000);
    lowered.configure("max_connections", "100", "50");
    assert_eq!(lowered.play(pending()), "n1 n2 n3");
    let mut cascade = delayed(4, 60_000);
    cascade.tag(3, |tags| *tags = Tags::from(&json!({"replicatefrom": "n2", "nofailover": true})));
    cascade.sql(3).replication_state = None;
    assert_eq!(cascade.play(Options::default()), "n3 n2 n4 n1>n4");
    let mut short = delayed(3, 3_000);
    short.start(Options::default());
    short.take_turn();
    assert_eq!(short.obstacle(), "n2 is not streaming");
}

/// The member's daemon may have been down since its turn began.
/// Spec: ROL-2, ROL-6.
#[test]
fn member_restarts_once_and_only_while_others_are_up() {
    let mut cluster = three();
    cluster.start(Options::default());
    cluster.advance();
    assert_eq!([1, 2, 3].map(|id| cluster.must_restart(id)), [false, true, false]);
    assert_eq!([1, 2, 3].map(|id| cluster.record().drains(id)), [false, true, false]);
    cluster.node(2).phase = Phase::Restarting;
    assert!(cluster.must_restart(2), "the turn lasts during the background checkpoint");
    cluster.node(2).phase = Phase::Following;
    cluster.node(3).state = PgState::Crashed;
    assert!(!cluster.must_restart(2));
    cluster.node(3).state = PgState::Running;
    cluster.sql(2).postmaster_start_time = "earlier, by this host's clock".into();
    cluster.sql(2).replication_state = None;
    assert!(!cluster.must_restart(2));
    assert_eq!(cluster.obstacle(), "n2 is not streaming");
    assert!(!cluster.record().drains(2));
}

/// Spec: ROL-7.
#[test]
fn failed_start_halts_and_same_request_continues() {
    let mut cluster = three();
    cluster.start(Options::default());
    cluster.take_turn();
    cluster.advance();
    (cluster.node(3).state, cluster.node(3).sentence) = (PgState::StartFailed, "no memory".into());
    assert_eq!(cluster.obstacle(), "halted: n3 did not come back: no memory");
    cluster.start(Options::default());
    assert_eq!(cluster.obstacle(), "PostgreSQL on n3 is in the state \"start failed\"");
    cluster.node(3).state = PgState::Running;
    cluster.sql(3).postmaster_start_time.push('+');
    assert_eq!(cluster.finish(), "n1>n3");
}

#[test]
fn unclean_stop_halts_and_same_request_continues() {
    let mut cluster = three();
    cluster.start(Options::default());
    cluster.take_turn();
    cluster.advance();
    cluster.node(3).unclean_stop = Some("it hung".into());
    cluster.sql(3).postmaster_start_time.push('+');
    let reason = "halted: n3 was restarted, but PostgreSQL did not shut down cleanly: it hung";
    assert_eq!(cluster.obstacle(), reason);
    cluster.start(Options::default());
    assert!(cluster.finish().starts_with("n1>"));
}

/// Promise P9.
#[test]
fn timeout_does_not_run_while_member_makes_progress() {
    let mut cluster = three();
    cluster.start(Options { timeout_ms: 600_000, ..Options::default() });
    cluster.take_turn();
    cluster.advance();
    let mut timeout_ms = |idle_s: u64| {
        let step = json!({"step": "checkpoint", "elapsed_s": 900, "idle_s": idle_s});
        cluster.node(3).step = serde_json::from_value(step).ok();
        let now: Timestamp = NOON.parse().expect("a time");
        cluster.with_survey(|survey, restart| progress::cue(survey, restart, now)).timeout_ms
    };
    assert!(timeout_ms(0) > 86_400_000 && timeout_ms(60) == 600_000);
}

/// Spec: ROL-7.
#[test]
fn pause_unexpected_leader_and_cancelled_switchover_halt() {
    let after_turns = |turns: usize, change: &dyn Fn(&mut Cluster)| {
        let mut cluster = three();
        cluster.start(Options::default());
        (0..turns).for_each(|_| drop(cluster.take_turn()));
        cluster.advance();
        change(&mut cluster);
        assert!((1..=3).all(|id| !cluster.must_restart(id)));
        cluster.obstacle()
    };
    let pause = |it: &mut Cluster| it.state.pause = Some(Pause::default());
    assert_eq!(after_turns(0, &pause), "halted: the cluster was paused");
    assert_eq!(after_turns(1, &|it| it.grant(2)), "halted: n2 became the leader unexpectedly");
    assert!(after_turns(2, &|it| it.state.failover = None).contains("switchover was cancelled"));
}

/// Spec: ROL-1.
#[test]
fn cancellation_waits_for_member_in_turn() {
    let mut cluster = three();
    cluster.start(Options::default());
    cluster.advance();
    let second = Change::Start { version: cluster.record().version, options: pending() };
    assert!(matches!(cluster.apply(second), Outcome::Refused(_)));
    let late = Change::halt(cluster.record().version, "late");
    assert_eq!(cluster.apply(Change::Cancel), Outcome::Done);
    assert!(matches!(cluster.apply(late), Outcome::Refused(_)));
    assert_eq!(cluster.take_turn().as_deref(), Some("n2"));
    assert_eq!(cluster.advance(), Next::Over(Status::Cancelled));
    let last = cluster.state.events.last().expect("an event");
    assert_eq!(last.what, "rolling restart: n2 is back; cancelled");
}

#[test]
fn plan_follows_members_configuration_and_conditions() {
    let mut cluster = three();
    assert_eq!(cluster.play(pending()), "");
    cluster.sql(3).server_version = 170_009;
    assert_eq!(cluster.play(Options { older_than: Some(170_010), ..Options::default() }), "n3");
    cluster.configure("shared_buffers", "1GB", "2GB");
    cluster.start(pending());
    assert_eq!(cluster.take_turn().as_deref(), Some("n2"));
    cluster.advance();
    cluster.state.forget_member(3);
    cluster.configure("shared_buffers", "2GB", "3GB");
    assert_eq!(cluster.finish(), "n2 n1>n2");
}

#[test]
fn scheduled_restart_starts_on_time_or_not_at_all() {
    let at = |time: &str| {
        let mut cluster = three();
        cluster.start(Options { scheduled_at: Some(time.into()), ..Options::default() });
        cluster.obstacle()
    };
    assert_eq!(at("2030-01-01T12:00:01Z"), "Later");
    assert_eq!(at(NOON), "n2 has not stopped PostgreSQL yet");
    assert!(at("2030-01-01T02:00:00Z").starts_with("halted"));
}

/// Members replay these entries at every start, so later versions must read them.
/// Spec: CON-21, CON-22.
#[test]
fn stored_entries_of_0_4_0_are_read_and_exclude_older_members() {
    let entries = r#"[
        {"start": {"version": 0, "options": {"pending": true, "older_than": null,
            "scheduled_at": null, "in_place": false, "switch_back": true,
            "allow_waiting_commits": false, "drain_ms": 5000, "timeout_ms": 600000}}},
        {"step": {"epoch": 1, "version": 1, "step": "lead"}},
        {"step": {"epoch": 1, "version": 2, "step": {"begin": {"request": null, "turn": {
            "member": 2, "name": "n2", "way": "replica", "stage": "draining", "postmaster": "t",
            "config_version": 4}}}}},
        {"step": {"epoch": 1, "version": 3, "step": "restart"}},
        {"step": {"epoch": 1, "version": 4, "step": "started"}},
        {"step": {"epoch": 1, "version": 5, "step": {"finish": {"position": 7}}}},
        {"halt": {"version": 6, "reason": "why"}}]"#;
    let changes: Vec<Change> = serde_json::from_str(entries).expect("the entries are read");
    let mut cluster = three();
    let older = Member { version: "0.3.0".into(), ..Member::default() };
    assert!(!serde_json::to_string(&cluster.state).expect("JSON").contains("rollout"));
    changes.into_iter().for_each(|change| assert_eq!(cluster.apply(change), Outcome::Done));
    let mut stored = serde_json::to_value(cluster.record()).expect("JSON");
    stored["options"] = Value::Null;
    let expected = json!({"version": 7, "options": null, "status": {"halted": {"reason": "why"}},
        "epoch": 1, "turn": null, "done": [{"member": 2, "name": "n2", "config_version": 4}],
        "lowered_at": null, "home": null});
    assert_eq!(stored, expected);
    assert!(cluster.state.check_readable_by(&older).is_err());
}

#[test]
fn build_is_awaited_unless_it_is_failing() {
    let started = |size, attempt, bytes_done, next_attempt_s| {
        let mut cluster = Cluster::new(size, json!({}));
        let build = BuildProgress { attempt, bytes_done, next_attempt_s, ..Default::default() };
        let facts = cluster.node(size);
        (facts.build, facts.sql, facts.postmaster_alive) = (Some(build.into()), None, false);
        cluster.start(Options::default());
        cluster
    };
    assert_eq!(started(3, 1, 0, None).obstacle(), "n3 is being built");
    assert_eq!(started(3, 2, 1, None).obstacle(), "n3 is being built", "the retry is copying");
    assert_eq!(started(3, 1, 0, Some(5)).take_turn().as_deref(), Some("n2"));
    assert_eq!(started(2, 2, 0, None).finish(), "n1");
}
