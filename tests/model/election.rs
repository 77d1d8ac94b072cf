//! Model-checks P2 for the election: the winner lacks no commit that the promise protects.
//!
//! The model has a primary, two replicas and an arbiter. The primary writes and reports, and its
//! monitoring query may fail. Its lease expires, or it releases the lease after a clean stop or a
//! crash. All daemons may restart before and after that, from the log or from a snapshot. Any
//! election may then follow, with one or both replicas, and with the primary absent, starting,
//! unable to start, running, or running but ineligible.
//!
//! No wait times out.
use std::hash::{Hash, Hasher};

use serde_json::json;
use stateright::{Checker, HasDiscoveries, Model, Property};
use surus_pure::cluster::facts::sql::{SqlFacts, SqlFailure};
use surus_pure::cluster::facts::{DataDirectory, Facts, Phase};
use surus_pure::cluster::failover::cause::Cause;
use surus_pure::cluster::membership::node_key::NodeKey;
use surus_pure::cluster::state::command::{Command, Outcome};
use surus_pure::cluster::state::{
    ClusterState, Decision, Initialize, Lease, Member, Purpose, Status, Sync,
};
use surus_pure::cluster::{Millis, RaftId};
use surus_pure::config::Dynamic;
use surus_pure::consensus::arbiter::{Arbiter, Evidence};
use surus_pure::consensus::context::{Context, Role, Settings};
use surus_pure::consensus::election::LeaderSeen;
use surus_pure::consensus::election::ending::{Ending, explain, with_record};
use surus_pure::consensus::io::{Outbox, Output};
use surus_pure::consensus::message::{Greeting, PeerMessage};
use surus_pure::consensus::peers::gossip::Gossip;
use surus_pure::postgres::state::{self, PgState};
use surus_pure::postgres::wal::lsn::Lsn;

const PRIMARY: RaftId = 1;
/// This replica never has more WAL than the other, which is synchronous in that variant.
const SLOW: RaftId = 2;
const FAST: RaftId = 3;
const WITNESS: RaftId = 4;

const TTL_MS: Millis = 6_000;
/// The size of a commit, which is also `maximum_lag_on_failover`.
const COMMIT_BYTES: u64 = 1_000;
const COMMITS_MAX: u8 = 2;
const REPORTS_MAX: u8 = 2;
const RESTARTS_MAX: u8 = 2;

const SAFE: &str = "the winner has the protected commits";
const LIVE: &str = "an election in which the primary takes part has a winner";
const PROMPT: &str = "an ordinary failover does not wait";

#[derive(Clone, Copy, Debug, PartialEq)]
enum Variant {
    Asynchronous,
    Synchronous,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Mutation {
    None,
    /// The log has only the command that ends the lease, without the record.
    EndNotRecorded,
    /// The release after a clean stop lacks the end of the WAL.
    ShutdownNotRecorded,
    /// A restarted daemon assumes that it has seen every report.
    RestartForgotten,
    /// The primary is silent while its monitoring query fails.
    FailureNotReported,
    /// The election waits for no member.
    NoWait,
    /// The replicated state has no synchronous set.
    SetNotRecorded,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Action {
    Commit,
    /// The fast replica, or both, receive all WAL.
    Receive {
        by_both: bool,
    },
    /// More than `ttl` passes, and the members report.
    Report {
        query_fails: bool,
        streams: bool,
    },
    AnnounceStop,
    Expire,
    ReleaseAfterStop,
    /// The crashed primary has been started as a standby, and cannot be promoted.
    ReleaseAsStandby,
    ReleaseAfterCrash {
        reads_wal: bool,
    },
    Restart {
        from_snapshot: bool,
    },
    /// An election with only the slow replica has no winner.
    RecordNoWinner,
}

/// The members that take part in an election, in addition to the slow replica.
#[derive(Clone, Copy, PartialEq)]
enum Present {
    Nobody,
    FastReplica,
    StartingPrimary,
    /// The primary cannot start, and reports the end of its WAL.
    FailedPrimary,
    RunningPrimary,
    IneligiblePrimary,
}

#[derive(Clone, Debug, Default)]
struct State {
    now: Millis,
    /// The number of commits on the primary, the slow replica and the fast replica.
    wal: [u8; 3],
    /// The commits that are older than `ttl`. One of them may be lost.
    old: u8,
    /// The commits that a planned stop protects.
    owed: u8,
    reports: u8,
    restarts: u8,
    query_fails: bool,
    is_stopping: bool,
    cluster: ClusterState,
    seen: LeaderSeen,
    ending: Option<Ending>,
}

/// The production types implement neither `Hash` nor `PartialEq`.
impl Hash for State {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        format!("{self:?}").hash(hasher);
    }
}

impl PartialEq for State {
    fn eq(&self, other: &State) -> bool {
        format!("{self:?}") == format!("{other:?}")
    }
}

impl State {
    fn commits_of(&self, id: RaftId) -> u8 {
        self.wal[(id - PRIMARY) as usize]
    }

    fn standby(&self, id: RaftId) -> Facts {
        let (in_recovery, receive_lsn) = (true, lsn(self.commits_of(id)));
        running(id, SqlFacts { in_recovery, receive_lsn, ..SqlFacts::default() })
    }

    fn primary(&self) -> Facts {
        let sql = SqlFacts { flush_lsn: lsn(self.commits_of(PRIMARY)), ..SqlFacts::default() };
        Facts { role: state::Role::Primary, phase: Phase::Leading, ..running(PRIMARY, sql) }
    }

    /// After a crash, the control file shows only an old checkpoint.
    fn starting_primary(&self) -> Facts {
        let (system_identifier, clean) = ("7".into(), self.is_stopping);
        let lsn = lsn(if clean { self.commits_of(PRIMARY) } else { 0 });
        let data = DataDirectory::Present {
            system_identifier,
            timeline: 1,
            lsn,
            was_primary: true,
            clean,
        };
        Facts { state: PgState::Starting, sql: None, data, ..self.standby(PRIMARY) }
    }

    fn failed_primary(&self) -> Facts {
        let mut facts = Facts { state: PgState::StartFailed, ..self.starting_primary() };
        facts.wal_end = Some((1, lsn(self.commits_of(PRIMARY))));
        facts
    }
}

fn lsn(commits: u8) -> Lsn {
    Lsn(COMMIT_BYTES * (1 + u64::from(commits)))
}

fn name(id: RaftId) -> String {
    format!("n{id}")
}

fn running(raft_id: RaftId, sql: SqlFacts) -> Facts {
    Facts {
        raft_id,
        name: name(raft_id),
        has_postgres: true,
        postmaster_alive: true,
        state: PgState::Running,
        sql: Some(SqlFacts { timeline: 1, system_identifier: "7".into(), ..sql }),
        ..Facts::default()
    }
}

struct ElectionModel {
    variant: Variant,
    mutation: Mutation,
    own: Settings,
    first: ClusterState,
    dynamic: Dynamic,
}

impl ElectionModel {
    fn new(variant: Variant, mutation: Mutation) -> ElectionModel {
        let member = |id| {
            let (key, witness) = (Some(NodeKey([7; 32])), id == WITNESS);
            (id, Member { name: name(id), key, witness, ..Member::default() })
        };
        let is_synchronous = variant == Variant::Synchronous;
        let sync =
            Sync { leader: name(PRIMARY), sync_standby: vec![name(FAST)], ..Sync::default() };
        let (winner, reason, at) = (Some(name(PRIMARY)), String::new(), String::new());
        let first = ClusterState {
            members: (PRIMARY..=WITNESS).map(member).collect(),
            initialize: Initialize::Done { system_identifier: "7".into() },
            config: Some(json!({
                "ttl": TTL_MS / 1000,
                "maximum_lag_on_failover": COMMIT_BYTES,
                "synchronous_mode": is_synchronous,
                "primary_start_timeout": if mutation == Mutation::NoWait { 0 } else { 300 },
            })),
            sync: (is_synchronous && mutation != Mutation::SetNotRecorded).then_some(sync),
            epoch: 1,
            lease: Some(Lease::new(PRIMARY, 1, TTL_MS, Purpose::Lead)),
            decisions: vec![Decision { epoch: 1, winner, reason, verdicts: Vec::new(), at }],
            ..ClusterState::default()
        };
        let (id, member, partners) = (WITNESS, Member::default(), Vec::new());
        let own =
            Settings { id, member, partners, voters_max: 5, seed: 1, life: 1, first_ttl_ms: 0 };
        ElectionModel { variant, mutation, own, dynamic: first.dynamic(), first }
    }

    fn context<'a>(&'a self, cluster: &'a ClusterState, now: Millis) -> Context<'a> {
        let role = Role { is_inside: true, is_arbiter: true, is_settled: true, arbiter: WITNESS };
        Context { now, wall: "", own: &self.own, cluster, dynamic: &self.dynamic, role }
    }

    fn observe(&self, state: &mut State, facts: &Facts) {
        state.seen.observe(&self.context(&state.cluster, state.now), facts);
    }

    fn report(&self, state: &mut State, query_fails: bool, streams: bool) {
        (state.now, state.reports) = (state.now + TTL_MS + 2_000, state.reports + 1);
        (state.old, state.query_fails) = (state.commits_of(PRIMARY), query_fails);
        let (mut primary, mut standby) = (state.primary(), state.standby(FAST));
        if query_fails {
            (primary.sql, primary.sql_failure) = (None, Some(SqlFailure::default()));
        }
        if !query_fails || self.mutation != Mutation::FailureNotReported {
            self.observe(state, &primary);
        }
        if let Some(sql) = standby.sql.as_mut().filter(|_| streams) {
            (sql.replication_state, sql.latest_end_lsn) =
                (Some("streaming".into()), lsn(state.old));
        }
        self.observe(state, &standby);
    }

    /// Returns the command of a new arbiter that reaches the senders of `reports`.
    fn arbitrate(&self, state: &State, reports: Vec<Facts>) -> Option<Command> {
        let (ctx, mut out) =
            (self.context(&state.cluster, state.now + 2 * TTL_MS), Outbox::default());
        let (mut arbiter, mut gossip) = (Arbiter::new(2, state.now), Gossip::new(WITNESS));
        let mut evidence = Evidence { seen: state.seen.clone(), ..Evidence::default() };
        for facts in &reports {
            let (id, addr) = (facts.raft_id, facts.name.clone());
            gossip.on_handshake(&ctx, &mut out, Greeting { id, addr, ..Greeting::default() });
        }
        let expiry = arbiter.arbitrate(&ctx, (&mut evidence, &mut gossip), &mut out);
        let mut command = expiry.or_else(|| {
            let round = requested_round(&mut out);
            for facts in reports {
                evidence.seen.observe(&ctx, &facts);
                gossip.receive(&ctx, &mut out, Facts { round, ..facts }.into());
            }
            arbiter.arbitrate(&ctx, (&mut evidence, &mut gossip), &mut out)
        })?;
        explain(&ctx, (&gossip, &evidence.seen), state.ending.as_ref(), &mut command);
        Some(command)
    }

    fn elect(&self, state: &State, present: Present) -> Option<Command> {
        let other = match present {
            Present::Nobody => None,
            Present::FastReplica => Some(state.standby(FAST)),
            Present::StartingPrimary => Some(state.starting_primary()),
            Present::FailedPrimary => Some(state.failed_primary()),
            Present::IneligiblePrimary => {
                Some(Facts { watchdog_failed: true, ..state.standby(PRIMARY) })
            }
            Present::RunningPrimary => Some(state.standby(PRIMARY)),
        };
        self.arbitrate(state, other.into_iter().chain([state.standby(SLOW)]).collect())
    }

    fn winner(&self, state: &State, present: Present) -> Option<RaftId> {
        let Command::Grant { holder, .. } = self.elect(state, present)? else { return None };
        Some(holder)
    }

    fn commit(&self, state: &mut State, command: Command) {
        let entry = match self.mutation {
            Mutation::EndNotRecorded => command,
            _ => with_record(&self.context(&state.cluster, state.now), &state.seen, command),
        };
        state.ending = Ending::of(&state.cluster, &entry).or(state.ending.take());
        state.seen.record_end(state.ending.as_ref().map(|it| it.end.clone()));
        let index = state.cluster.applied + 1;
        assert_eq!(state.cluster.apply(index, entry), Outcome::Done);
    }

    fn release(&self, state: &mut State, cause: Cause, is_clean: bool) {
        let (reason, optime) = (cause.release_reason(""), lsn(state.commits_of(PRIMARY)));
        let (shutdown, hand_over_to) = (is_clean.then_some(Status { optime, timeline: 1 }), None);
        let release =
            Command::Release { epoch: 1, reason, shutdown, hand_over_to, carried_out: false };
        self.commit(state, release);
    }

    fn restart(&self, state: &mut State, from_snapshot: bool) {
        state.restarts += 1;
        state.seen = LeaderSeen::after_creation(self.mutation == Mutation::RestartForgotten);
        state.ending.take_if(|_| from_snapshot);
        state.seen.record_end(state.ending.as_ref().map(|it| it.end.clone()));
    }

    fn has_protected_commits(&self, state: &State, winner: RaftId, owed: u8) -> bool {
        let commits = state.commits_of(winner);
        match self.variant {
            Variant::Synchronous => commits >= state.commits_of(FAST),
            Variant::Asynchronous => commits >= owed && commits + 1 >= state.old,
        }
    }
}

fn requested_round(out: &mut Outbox) -> u64 {
    let Ok(outputs) = out.take().persist(|_| Ok::<(), std::convert::Infallible>(()));
    let round = outputs.into_iter().find_map(|output| match output {
        Output::SendPeer { message: PeerMessage::Ask { round }, .. } => Some(round),
        _ => None,
    });
    round.expect("the arbiter requests the positions")
}

impl Model for ElectionModel {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let mut state = State { cluster: self.first.clone(), ..State::default() };
        let primary = state.primary();
        self.observe(&mut state, &primary);
        vec![state]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        let (is_held, is_running) = (state.cluster.lease.is_some(), !state.is_stopping);
        let may_report = is_held && is_running && state.reports < REPORTS_MAX;
        let may_restart = state.restarts < RESTARTS_MAX;
        let all = [
            (Action::Commit, is_held && state.commits_of(PRIMARY) < COMMITS_MAX),
            (Action::Receive { by_both: false }, is_held),
            (Action::Receive { by_both: true }, is_held),
            (Action::Report { query_fails: false, streams: true }, may_report),
            (Action::Report { query_fails: true, streams: true }, may_report),
            (Action::Report { query_fails: true, streams: false }, may_report),
            (Action::AnnounceStop, is_held && is_running && !state.query_fails),
            (Action::Expire, is_held),
            (Action::ReleaseAsStandby, is_held && is_running),
            (Action::ReleaseAfterStop, is_held && !is_running),
            (Action::ReleaseAfterCrash { reads_wal: false }, is_held && is_running),
            (Action::ReleaseAfterCrash { reads_wal: true }, is_held && is_running),
            (Action::Restart { from_snapshot: false }, may_restart),
            (Action::Restart { from_snapshot: true }, may_restart && !is_held),
            (Action::RecordNoWinner, !is_held && state.cluster.decisions.len() == 1),
        ];
        actions.extend(all.into_iter().filter(|(_, is_enabled)| *is_enabled).map(|(it, _)| it));
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let (mut next, written) = (state.clone(), state.commits_of(PRIMARY));
        match action {
            Action::Commit => next.wal[0] += 1,
            Action::Receive { by_both } => next.wal[if by_both { 1 } else { 2 }..].fill(written),
            Action::Report { query_fails, streams } => self.report(&mut next, query_fails, streams),
            Action::AnnounceStop => {
                (next.is_stopping, next.owed) = (true, written);
                self.observe(&mut next, &Facts { leaving: true, ..state.primary() });
            }
            Action::Expire => self.commit(&mut next, self.arbitrate(state, Vec::new())?),
            Action::ReleaseAfterStop => {
                next.owed = written;
                let is_clean = self.mutation != Mutation::ShutdownNotRecorded;
                self.release(&mut next, Cause::DaemonStopped, is_clean);
            }
            Action::ReleaseAsStandby => {
                self.observe(&mut next, &state.standby(PRIMARY));
                self.release(&mut next, Cause::WatchdogUnusable, false);
            }
            Action::ReleaseAfterCrash { reads_wal } => {
                let facts =
                    if reads_wal { state.failed_primary() } else { state.starting_primary() };
                self.observe(&mut next, &Facts { phase: Phase::Recovering, ..facts });
                self.release(&mut next, Cause::DiskFull, false);
            }
            Action::Restart { from_snapshot } => self.restart(&mut next, from_snapshot),
            Action::RecordNoWinner => {
                let command = self.elect(state, Present::Nobody);
                let command = command.filter(|it| matches!(it, Command::NobodyEligible { .. }))?;
                self.commit(&mut next, command);
            }
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<ElectionModel>> {
        use Present::*;
        vec![
            Property::always(SAFE, |model: &ElectionModel, state: &State| {
                let elections = [Nobody, FastReplica, StartingPrimary, RunningPrimary].into_iter();
                let mut winners = elections.filter_map(|present| model.winner(state, present));
                // A primary that cannot lead again is a failure, which permits a bounded loss.
                let failures = [FailedPrimary, IneligiblePrimary].into_iter();
                let mut successors = failures.filter_map(|present| model.winner(state, present));
                state.cluster.lease.is_some()
                    || winners.all(|winner| model.has_protected_commits(state, winner, state.owed))
                        && successors.all(|winner| model.has_protected_commits(state, winner, 0))
            }),
            Property::always(LIVE, |model: &ElectionModel, state: &State| {
                state.cluster.lease.is_some() || model.winner(state, RunningPrimary).is_some()
            }),
            Property::always(PROMPT, |model: &ElectionModel, state: &State| {
                let is_ordinary = state.restarts == 0 && !state.is_stopping && !state.query_fails;
                let keeps_up = state.commits_of(FAST) + 1 >= state.commits_of(PRIMARY);
                let is_due = state.cluster.lease.is_none() && is_ordinary && keeps_up;
                !is_due || model.winner(state, FastReplica).is_some()
            }),
            Property::sometimes("an election has no winner", |_, state: &State| {
                state.cluster.decisions.len() > 1
            }),
        ]
    }
}

fn check_model(variant: Variant, mutation: Mutation) -> impl Checker<ElectionModel> {
    let checker = ElectionModel::new(variant, mutation).checker();
    checker.finish_when(HasDiscoveries::AnyFailures).spawn_bfs().join()
}

/// Promise P2.
#[test]
fn asynchronous_election_keeps_the_loss_within_its_bounds() {
    check_model(Variant::Asynchronous, Mutation::None).assert_properties();
}

/// Promise P2.
#[test]
fn synchronous_election_loses_no_acknowledged_commit() {
    check_model(Variant::Synchronous, Mutation::None).assert_properties();
}

#[test]
fn election_mutations_are_detected() {
    for (variant, mutation) in [
        (Variant::Asynchronous, Mutation::EndNotRecorded),
        (Variant::Asynchronous, Mutation::ShutdownNotRecorded),
        (Variant::Asynchronous, Mutation::RestartForgotten),
        (Variant::Asynchronous, Mutation::FailureNotReported),
        (Variant::Asynchronous, Mutation::NoWait),
        (Variant::Synchronous, Mutation::SetNotRecorded),
    ] {
        assert!(check_model(variant, mutation).discovery(SAFE).is_some(), "{mutation:?}");
    }
}
