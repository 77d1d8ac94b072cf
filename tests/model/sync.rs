//! Model-checks P2: any member that may succeed the leader has every acknowledged commit.
//!
//! The model has a leader and two standbys in synchronous mode. The standbys flush in any order.
//! One standby disconnects and reconnects, and may be rebuilt in between. The leader's view of the
//! standbys becomes stale, a proposal may be committed long after the leader has abandoned it, and
//! PostgreSQL may apply a setting late. Commits are acknowledged as early as possible.
//!
//! At any moment the leader may die, or may be suspended and resume after another leader was
//! chosen. In two variants, the leader has just taken over and no standby is connected.
mod promotion;
mod world;

use std::collections::BTreeMap;
use std::sync::Arc;

use jiff::Timestamp;
use serde_json::json;
use stateright::{Checker, HasDiscoveries, Model, Property};
use surus_pure::cluster::facts::Facts;
use surus_pure::cluster::failover::eligibility::{Candidate, Election, eligible};
use surus_pure::cluster::membership::node_key::NodeKey;
use surus_pure::cluster::state::command::{Command, Outcome};
use surus_pure::cluster::state::{ClusterState, Initialize, Lease, Member, Purpose, Sync};
use surus_pure::cluster::sync::{STRICT_PLACEHOLDER, SyncStep};
use surus_pure::config::{Dynamic, PostgresSettings};
use surus_pure::consensus::context::{Context, Role, Settings};
use surus_pure::consensus::io::Outbox;
use surus_pure::consensus::peers::gossip::Gossip;
use surus_pure::flow::node::{Event, Node};
use surus_pure::machine::{Input, Machine, Record};
use surus_pure::node::situation::{Requests, Situation, Sources, compute};
use surus_pure::operation::Report;
use surus_pure::postgres::guc::sync_standby_names;
use surus_pure::postgres::wal::lsn::Lsn;

use self::world::{
    ACTIONS, Action, CLUSTER, Look, ModelState, Mutation, NAMES, Standby, Variant, Work,
    standby_facts,
};
use super::log::Log;

const EPOCH: u64 = 1;
const COMMITS_MAX: u64 = 2;
const ENTRIES_MAX: usize = 4;

struct SyncModel {
    mutation: Mutation,
    variant: Variant,
    own: Settings,
    dynamic: Dynamic,
    postgres: PostgresSettings,
}

fn has_quorum(variant: Variant) -> bool {
    matches!(variant, Variant::Quorum | Variant::Promoted)
}

fn config(variant: Variant) -> serde_json::Value {
    let mode = if has_quorum(variant) { json!("quorum") } else { json!(true) };
    let strict = variant == Variant::TakenOver;
    json!({ "ttl": 3, "loop_wait": 1, "retry_timeout": 1, "synchronous_mode": mode,
        "synchronous_mode_strict": strict })
}

impl SyncModel {
    fn new(mutation: Mutation, variant: Variant) -> SyncModel {
        let own = Settings {
            id: 1,
            member: Member::default(),
            partners: Vec::new(),
            voters_max: 3,
            seed: 1,
            life: 1,
            first_ttl_ms: 0,
        };
        let dynamic = Dynamic::from_value(Some(&config(variant)));
        SyncModel { mutation, variant, own, dynamic, postgres: PostgresSettings::default() }
    }

    /// The leader polls PostgreSQL and receives the reports of its standbys.
    fn poll(&self, world: &mut ModelState) {
        let head = Arc::clone(world.log.head());
        let role = Role { is_inside: true, is_arbiter: true, is_settled: true, arbiter: 1 };
        let (own, dynamic) = (&self.own, &self.dynamic);
        let ctx = Context { now: 0, wall: "", own, cluster: &head, dynamic, role };
        let mut gossip = Gossip::new(1);
        let receive_reports = |gossip: &mut Gossip, standbys: &[Standby; 2]| {
            for (at, standby) in standbys.iter().enumerate() {
                gossip.receive(&ctx, &mut Outbox::default(), standby_facts(at, standby).into());
            }
        };
        receive_reports(&mut gossip, &world.look.standbys);
        // Replay the first poll with these names, which recorded since when commits wait for them.
        let first = Look { wal: world.look.waits_since, ..world.look.clone() };
        gossip.describe(&ctx, first.leader(), false);
        receive_reports(&mut gossip, &world.standbys);
        world.look = Look {
            names: world.names.clone(),
            wal: world.wal,
            standbys: world.standbys.clone(),
            waits_since: 0,
            waits_for: BTreeMap::new(),
            from_the_start: world.first_names.as_ref() == Some(&world.names),
        };
        let now = gossip.describe(&ctx, world.look.leader(), false);
        let sql = now.sql.clone().expect("PostgreSQL responds");
        (world.look.waits_since, world.look.waits_for) = (sql.waits_since.0, sql.waits_for);
    }

    fn situation(&self, world: &ModelState) -> Situation {
        let leader = world.look.leader();
        let [b, c] = [0, 1].map(|at| standby_facts(at, &world.look.standbys[at]));
        let reports = BTreeMap::from([(1, &leader), (2, &b), (3, &c)]);
        compute(Sources {
            own: 1,
            copy: 3,
            cluster: world.log.head(),
            dynamic: &self.dynamic,
            settings: &self.postgres,
            live_epoch: Some(EPOCH),
            heard: &reports,
            silent: Vec::new(),
            disconnected: Vec::new(),
            requests: Requests::default(),
            methods: Vec::new(),
            postmaster_alive: true,
            data_is_gone: false,
            data_is_back: false,
            guard: Some((EPOCH, 9_000)),
            is_suspended: false,
            now: 0,
            wall_clock: Timestamp::UNIX_EPOCH,
            another_can_lead: true,
            is_returning: false,
        })
    }

    /// The node's machine decides on the next step.
    fn decide(&self, world: &mut ModelState) -> bool {
        if world.work != Work::None || world.proposed.len() > 1 {
            return false;
        }
        let settled = world.settled || self.mutation == Mutation::LateProposal;
        let mut node = node_in("leading", settled, None);
        let reports = Event::SituationChanged(Box::new(self.situation(world)));
        let Some(step) = node.handle(Input::Event(reports)) else { return false };
        world.settled = step.record.knowledge.sync_settled;
        let known = node.knowledge();
        world.work = match known.sync_step.clone().expect("a sync step is due") {
            SyncStep::Apply(value) => Work::Setting(value),
            SyncStep::Publish(sync) => Work::Proposing((sync, Some(known.sync_version))),
        };
        if let Work::Proposing(entry) = &world.work {
            world.proposed.push(entry.clone());
        }
        true
    }

    /// Applies the setting as the real operation does. If commits might not be waiting for any
    /// standby, they must first be observed to wait for a placeholder standby that does not exist.
    fn set(&self, world: &mut ModelState) -> bool {
        let Work::Setting(value) = world.work.clone() else { return false };
        let seen = world.waits || self.mutation == Mutation::ShownIsInForce;
        if !value.is_empty() && world.names.is_empty() {
            world.names = STRICT_PLACEHOLDER.into();
            return true;
        }
        if !value.is_empty() && world.names == STRICT_PLACEHOLDER && !seen {
            return false;
        }
        let untouched = world.acknowledged == 1 || self.mutation == Mutation::NobodyLooks;
        let was_checked = self.variant == Variant::TakenOver && world.names == STRICT_PLACEHOLDER;
        world.first_names = (was_checked && untouched).then(|| value.clone());
        (world.names, world.work) = (value, Work::None);
        self.poll(world);
        true
    }

    fn commit(&self, world: &mut ModelState) -> bool {
        if world.proposed.is_empty() {
            return false;
        }
        let entry = world.proposed.remove(0);
        let (sync, expected) = entry.clone();
        let command = Command::SetSync { epoch: EPOCH, sync: sync.clone(), expected };
        let done = world.log.commit(entry.clone(), command);
        if world.work == Work::Proposing(entry) {
            world.work = Work::None;
            if done {
                let mut node = node_in("adjusting_sync", world.settled, Some(sync));
                let visit = node.visit();
                node.handle(Input::Done { visit, report: Report::Done });
                world.settled = node.knowledge().sync_settled;
            }
        }
        true
    }

    /// Applies an action. Returns false if the action is not enabled or changes nothing.
    fn act(&self, world: &mut ModelState, action: Action) -> bool {
        match action {
            Action::Write => world.wal += 1,
            Action::Flush(at) => {
                let standby = &mut world.standbys[at];
                if !standby.streams || standby.flushed == world.wal {
                    return false;
                }
                standby.flushed += 1;
            }
            Action::Part => {
                let standby = &mut world.standbys[0];
                if !standby.streams || standby.parted {
                    return false;
                }
                (standby.streams, standby.parted) = (false, true);
            }
            Action::Connect => {
                return !std::mem::replace(&mut world.standbys[0].streams, true);
            }
            Action::ConnectOther => {
                return !std::mem::replace(&mut world.standbys[1].streams, true);
            }
            Action::CopyAnew => {
                let standby = &mut world.standbys[0];
                if standby.streams || standby.copy != 7 || standby.flushed == 0 {
                    return false;
                }
                standby.flushed = 0;
                standby.copy = if self.mutation == Mutation::CopyKeepsNumber { 7 } else { 8 };
            }
            Action::CheckpointerReads => {
                let waits = !world.names.is_empty();
                return std::mem::replace(&mut world.waits, waits) != waits;
            }
            Action::Look => {
                let before = world.look.clone();
                self.poll(world);
                return before != world.look;
            }
            Action::Decide => return self.decide(world),
            Action::Set => return self.set(world),
            Action::Commit => return self.commit(world),
            Action::GiveUp => {
                if !matches!(world.work, Work::Proposing(_)) {
                    return false;
                }
                world.work = Work::None;
            }
        }
        true
    }

    /// Returns true if, should the leader die now, the arbiter could promote a member that is
    /// missing a commit.
    fn lacks_a_commit(&self, world: &ModelState) -> bool {
        let head = world.log.head();
        let [b, c] = [0, 1].map(|at| standby_facts(at, &world.standbys[at]));
        // Either both standbys respond, or only one of them does.
        let reports = [[None, Some(&b), Some(&c)], [None, Some(&b), None], [None, None, Some(&c)]];
        reports.iter().any(|fresh| self.one_lacks_a_commit(world, head, fresh))
    }

    /// Returns the cluster state after the lease has expired.
    fn after_lease_expiry(&self, head: &ClusterState) -> ClusterState {
        let mut after_lease_expiry = head.clone();
        // With keys, every member is known to detach from a leader whose lease has expired.
        after_lease_expiry
            .members
            .values_mut()
            .for_each(|member| member.key = Some(NodeKey([7; 32])));
        let (epoch, reason) = (EPOCH, String::new());
        let over = Command::LeaseOver { epoch, reason, last: None, judged_at: None };
        assert_eq!(after_lease_expiry.apply(head.applied + 1, over), Outcome::Done);
        if let Some(sync) =
            after_lease_expiry.sync.as_mut().filter(|_| self.mutation == Mutation::StreamsOn)
        {
            sync.ended_at = 0;
        }
        after_lease_expiry
    }

    /// Returns true if a leader that was only suspended, and resumes after another leader was
    /// chosen, could acknowledge a commit that the new leader is missing. Some standbys have
    /// detached from it by then, and the rest acknowledge everything that they receive.
    fn resumed_leader_loses_commit(&self, world: &ModelState) -> bool {
        let after_lease_expiry = self.after_lease_expiry(world.log.head());
        let left = [[false, false], [true, false], [false, true]];
        left.iter().any(|left| self.loses_a_later_commit(world, &after_lease_expiry, left))
    }

    fn loses_a_later_commit(
        &self,
        world: &ModelState,
        after_lease_expiry: &ClusterState,
        left: &[bool; 2],
    ) -> bool {
        let [b, c] = [0, 1].map(|at| {
            let detached_at = if left[at] { after_lease_expiry.applied } else { 0 };
            Facts { detached_at, ..standby_facts(at, &world.standbys[at]) }
        });
        let may_lead = self.may_lead(after_lease_expiry, &[None, Some(&b), Some(&c)]);
        let next = may_lead.into_iter().max_by_key(|at| world.standbys[*at].flushed);
        let Some(next) = next else { return false };
        let mut later = world.clone();
        later.wal += 1;
        for (at, standby) in later.standbys.iter_mut().enumerate() {
            (standby.streams, standby.flushed) = (!left[at] && at != next, later.wal);
        }
        acknowledge(&mut later);
        later.acknowledged > world.standbys[next].flushed
    }

    fn one_lacks_a_commit(
        &self,
        world: &ModelState,
        head: &ClusterState,
        fresh: &[Option<&Facts>; 3],
    ) -> bool {
        let mut state = head.clone();
        if let Some(sync) = state.sync.as_mut().filter(|_| self.mutation == Mutation::AnyVoterLeads)
        {
            sync.quorum = 0;
        }
        let may_lead = self.may_lead(&state, fresh);
        // The most advanced standby is chosen.
        let chosen = may_lead.iter().map(|at| world.standbys[*at].flushed).max();
        let any = may_lead.iter().any(|at| world.standbys[*at].flushed < world.acknowledged);
        if has_quorum(self.variant) {
            chosen.is_some_and(|at| at < world.acknowledged)
        } else {
            any
        }
    }

    /// Returns the standbys that the arbiter could promote, given these responses.
    fn may_lead(&self, state: &ClusterState, fresh: &[Option<&Facts>; 3]) -> Vec<usize> {
        let all: Vec<Candidate> = (0..3)
            .map(|at| Candidate {
                id: at as u64 + 1,
                member: &state.members[&(at as u64 + 1)],
                fresh: fresh[at],
            })
            .collect();
        let election = Election {
            cluster: state,
            dynamic: &self.dynamic,
            timelines: &state.timelines,
            optime: Lsn(0),
            timeline: 1,
            led_on: None,
            wanted: None,
            forced: false,
            is_scheduled: false,
            leader_runs: false,
        };
        (0..2).filter(|at| eligible(&election, &all, &all[at + 1]).is_ok()).collect()
    }
}

/// Returns the node's machine in the given state.
fn node_in(state: &str, sync_settled: bool, publishes: Option<Option<Sync>>) -> Machine<Node> {
    let sync_step = publishes.map(SyncStep::Publish);
    let (_, step) =
        Machine::start(Node { epoch: EPOCH, sync_settled, sync_step, ..Node::default() });
    Machine::resume(Record { to: state.to_owned(), ..step.record }).0
}

/// Acknowledges the commits that the standbys have flushed, or all if PostgreSQL waits for none.
fn acknowledge(world: &mut ModelState) {
    let flushed = match (world.waits, sync_standby_names::read(&world.names)) {
        (false, _) => world.wal,
        (true, None) => 0,
        (true, Some((number, names))) => {
            let rows = world.standbys.iter().enumerate().filter(|(_, standby)| standby.streams);
            let named = rows.filter(|(at, _)| names.iter().any(|name| name == NAMES[at + 1]));
            let mut flushed: Vec<u64> = named.map(|(_, standby)| standby.flushed).collect();
            flushed.sort_by_key(|flushed| std::cmp::Reverse(*flushed));
            flushed.get(number - 1).copied().unwrap_or(0)
        }
    };
    world.acknowledged = world.acknowledged.max(flushed);
}

impl Model for SyncModel {
    type State = ModelState;
    type Action = Action;

    fn init_states(&self) -> Vec<ModelState> {
        let version = || String::from(env!("CARGO_PKG_VERSION"));
        let member =
            |at: usize| Member { name: NAMES[at].into(), version: version(), ..Member::default() };
        let taken_over = matches!(self.variant, Variant::TakenOver | Variant::Promoted);
        let copies = [(String::from("a"), 3)].into();
        let alone = Sync { leader: "a".into(), copies, ..Sync::default() };
        let before = Sync {
            leader: "b".into(),
            sync_standby: vec!["a".into()],
            copies: [("a".into(), 3), ("b".into(), 7)].into(),
            ..Sync::default()
        };
        let granted = before.granted("a".into(), Some(3), 1);
        let first = ClusterState {
            initialize: Initialize::Done { system_identifier: CLUSTER.into() },
            members: (0..3).map(|at| (at as u64 + 1, member(at))).collect(),
            config: Some(config(self.variant)),
            epoch: EPOCH,
            lease: Some(Lease::new(1, EPOCH, 3000, Purpose::Lead)),
            sync: Some(if taken_over { granted } else { alone }),
            ..ClusterState::default()
        };
        let wal = u64::from(taken_over);
        let standby = Standby { copy: 7, flushed: wal, streams: !taken_over, parted: taken_over };
        let standbys = [standby.clone(), Standby { copy: 9, flushed: 0, ..standby }];
        let names = if self.variant == Variant::TakenOver { STRICT_PLACEHOLDER } else { "" };
        let poll = Look {
            names: names.into(),
            wal,
            standbys: standbys.clone(),
            waits_since: 0,
            waits_for: BTreeMap::new(),
            from_the_start: false,
        };
        let world = ModelState {
            log: Log::new(first),
            wal,
            acknowledged: wal,
            names: names.into(),
            waits: false,
            first_names: None,
            standbys,
            look: poll,
            work: Work::None,
            settled: true,
            proposed: Vec::new(),
        };
        vec![if self.variant == Variant::Promoted { self.promoted(world) } else { world }]
    }

    fn actions(&self, _: &ModelState, actions: &mut Vec<Action>) {
        actions.extend(ACTIONS);
    }

    fn next_state(&self, world: &ModelState, action: Action) -> Option<ModelState> {
        let mut next = world.clone();
        let is_enabled = self.act(&mut next, action);
        acknowledge(&mut next);
        is_enabled.then_some(next)
    }

    fn within_boundary(&self, world: &ModelState) -> bool {
        world.wal <= COMMITS_MAX && world.log.count(&|_| true) <= ENTRIES_MAX
    }

    fn properties(&self) -> Vec<Property<SyncModel>> {
        if self.variant == Variant::TakenOver {
            return self.properties_after_a_failover();
        }
        if self.variant == Variant::Promoted {
            let is_covered = |_: &SyncModel, world: &ModelState| {
                let has_floor = world.log.head().sync.iter().any(|sync| sync.floor.is_some());
                has_floor && world.acknowledged == COMMITS_MAX
            };
            return vec![
                promise(),
                Property::sometimes("the first set covers a commit", is_covered),
            ];
        }
        vec![
            promise(),
            Property::sometimes(
                "the synchronous standby changes",
                |model: &SyncModel, world: &ModelState| {
                    let named = |names: &[&str]| {
                        world.log.count(&|(sync, _)| {
                            sync.as_ref().is_some_and(|sync| sync.sync_standby == names)
                        })
                    };
                    let both = if model.variant == Variant::Quorum {
                        named(&["b", "c"])
                    } else {
                        named(&["b"])
                    };
                    both > 0 && named(&["c"]) > 0 && world.acknowledged == COMMITS_MAX
                },
            ),
        ]
    }
}

impl SyncModel {
    fn properties_after_a_failover(&self) -> Vec<Property<SyncModel>> {
        vec![
            promise(),
            Property::sometimes(
                "the former leader is the synchronous standby",
                |_: &SyncModel, world: &ModelState| {
                    let sync = world.log.head().sync.as_ref();
                    let away = !world.standbys[0].streams && world.standbys[0].copy == 7;
                    away && sync.is_some_and(|sync| sync.sync_standby == ["b"])
                },
            ),
            Property::sometimes(
                "the other standby replaces the former leader",
                |_: &SyncModel, world: &ModelState| {
                    let sync = world.log.head().sync.as_ref();
                    world.acknowledged == COMMITS_MAX
                        && sync.is_some_and(|s| s.sync_standby == ["c"])
                },
            ),
        ]
    }
}

const PROMISE: &str = "every eligible member has all acknowledged commits";

/// No commit is lost, whether the leader dies now or resumes after another leader was chosen.
fn promise() -> Property<SyncModel> {
    Property::always(PROMISE, |model: &SyncModel, world: &ModelState| {
        !model.lacks_a_commit(world) && !model.resumed_leader_loses_commit(world)
    })
}

/// Explores all states within the bounds, stopping at the first history that violates the promise.
fn check_model(mutation: Mutation, variant: Variant) -> impl Checker<SyncModel> {
    let started = std::time::Instant::now();
    let found = SyncModel::new(mutation, variant)
        .checker()
        .finish_when(HasDiscoveries::AnyFailures)
        .threads(2)
        .spawn_dfs()
        .join();
    let (states, took) = (found.unique_state_count(), started.elapsed());
    println!(
        "{variant:?}, {mutation:?}: {states} states, depth {}, in {took:?}",
        found.max_depth()
    );
    found
}

/// Promise P2.
#[test]
fn sync_mode_loses_no_acknowledged_commit() {
    check_model(Mutation::None, Variant::On).assert_properties();
}

/// Spec: QC-31, QC-36, QC-50, QC-52, QC-55, QC-58.
#[test]
fn quorum_mode_loses_no_acknowledged_commit() {
    check_model(Mutation::None, Variant::Quorum).assert_properties();
}

/// The former leader may be promoted again if the new leader has acknowledged nothing without it.
/// Spec: QC-14, QC-22.
#[test]
fn failover_to_last_standby_loses_no_acknowledged_commit() {
    check_model(Mutation::None, Variant::TakenOver).assert_properties();
}

/// Promise P2.
#[test]
fn first_set_loses_no_acknowledged_commit() {
    check_model(Mutation::None, Variant::Promoted).assert_properties();
    for mutation in [Mutation::NoFloor, Mutation::LateProposal] {
        assert!(
            check_model(mutation, Variant::Promoted).discovery(PROMISE).is_some(),
            "{mutation:?}"
        );
    }
}

#[test]
fn sync_mutations_are_detected() {
    for mutation in [Mutation::ShownIsInForce, Mutation::LateProposal, Mutation::CopyKeepsNumber] {
        assert!(check_model(mutation, Variant::On).discovery(PROMISE).is_some(), "{mutation:?}");
    }
    let with_a_quorum = [
        Mutation::AnyVoterLeads,
        Mutation::StreamsOn,
        Mutation::LateProposal,
        Mutation::CopyKeepsNumber,
    ];
    for mutation in with_a_quorum {
        let found = check_model(mutation, Variant::Quorum).discovery(PROMISE);
        assert!(found.is_some(), "{mutation:?} in quorum mode");
    }
    for mutation in [Mutation::NobodyLooks, Mutation::CopyKeepsNumber] {
        let found = check_model(mutation, Variant::TakenOver).discovery(PROMISE);
        assert!(found.is_some(), "{mutation:?} after a failover");
    }
}
