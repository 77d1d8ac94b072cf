//! Model-checks P1 with `failsafe_mode`: a leader that cannot reach an arbiter continues, but never
//! concurrently with another leader.
//!
//! Node 1 is the leader and is partitioned from the arbiter, which is a witness. Node 2 is
//! reachable from both. The arbiter ends the lease when it is allowed to and grants the next lease
//! to node 2. Promise requests and their responses may be delayed arbitrarily or lost, and node 2
//! may restart. Node 2 uses its lease as early as possible and has the faster clock.
use std::sync::Arc;

use serde_json::json;
use stateright::{Checker, HasDiscoveries, Model, Property};
use surus_pure::cluster::Millis;
use surus_pure::cluster::state::command::Command;
use surus_pure::cluster::state::{
    ClusterState, Decision, Failsafe, Initialize, Lease, Member, Purpose,
};
use surus_pure::config::Dynamic;
use surus_pure::consensus::context::{Context, Role, Settings};
use surus_pure::consensus::io::Outbox;
use surus_pure::consensus::lease::{Ack, Arbiter, Holder, MARGIN_MS, Promise, Renewal};
use surus_pure::consensus::membership::founding_record::FoundingRecord;
use surus_pure::guard::Grant;

use super::log::Log;

const STEP_MS: Millis = 500;
const TTL_MS: Millis = 2_000;
const STEPS: u64 = 9;

/// A mutation that must lead to a violation of P1.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Mutation {
    None,
    /// Node 2 forgets its promise on restart.
    ForgottenByRestart,
    /// Node 1 relies on node 2's promise before requesting it.
    PromiseNotRequested,
    /// The clocks drift by more than the assumed bound.
    ExcessiveClockDrift,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Entry {
    Over,
    Grant,
}

/// The state of one node: the holder side of the lease protocol, and the guard.
#[derive(Clone, Debug, PartialEq, Hash)]
struct Node {
    /// Number of applied log entries.
    applied: usize,
    holder: Holder,
    guard: Grant,
}

#[derive(Clone, Debug, PartialEq, Hash)]
struct ModelState {
    /// Real time, in steps.
    now: u64,
    log: Log<Entry>,
    first: Node,
    second: Node,
    /// Node 2's promise as persisted on disk.
    record: Option<(u64, Millis)>,
    restarted: bool,
    /// The latest promise request and the latest promise that are in flight.
    request: Option<(Renewal, Millis)>,
    promise: Option<(Renewal, Millis)>,
    arbiter: Arbiter,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Action {
    TimePasses,
    RequestArrives,
    PromiseArrives,
    /// Node 1 or node 2 applies its next entry.
    Apply {
        first: bool,
    },
    LeaseEnds,
    Granted,
    /// Node 2 renews its lease, receives an immediate acknowledgment, and arms its guard.
    Leads,
    Restart,
}

const ACTIONS: [Action; 9] = [
    Action::TimePasses,
    Action::RequestArrives,
    Action::PromiseArrives,
    Action::Apply { first: true },
    Action::Apply { first: false },
    Action::LeaseEnds,
    Action::Granted,
    Action::Leads,
    Action::Restart,
];

struct FailsafeModel {
    mutation: Mutation,
    settings: [Settings; 2],
    dynamic: Dynamic,
}

fn config() -> serde_json::Value {
    json!({"ttl": 2, "loop_wait": 1, "retry_timeout": 1, "failsafe_mode": true})
}

fn settings(id: u64) -> Settings {
    let (member, partners) = (Member::default(), Vec::new());
    Settings { id, member, partners, voters_max: 3, seed: id, life: id, first_ttl_ms: 0 }
}

impl FailsafeModel {
    fn new(mutation: Mutation) -> FailsafeModel {
        let dynamic = Dynamic::from_value(Some(&config()));
        FailsafeModel { mutation, settings: [settings(1), settings(2)], dynamic }
    }

    /// Returns a node's local time. Node 1 has the slower clock, so its guard acts late.
    fn clock(&self, world: &ModelState, first: bool) -> Millis {
        let percent = if self.mutation == Mutation::ExcessiveClockDrift { 50 } else { 1 };
        let now = 10_000 + world.now * STEP_MS;
        if first { 10_000 + world.now * STEP_MS * (100 - percent) / 100 } else { now }
    }

    /// Runs `act` on one node's holder, with the cluster state that the node has applied.
    fn node<T>(
        &self,
        world: &mut ModelState,
        first: bool,
        act: impl FnOnce(&Context, &mut Holder) -> T,
    ) -> T {
        let (now, own) = (self.clock(world, first), &self.settings[usize::from(!first)]);
        let node = if first { &mut world.first } else { &mut world.second };
        let cluster = Arc::clone(world.log.after(node.applied).expect("the applied entry exists"));
        let role = Role { is_inside: true, is_arbiter: false, is_settled: true, arbiter: 3 };
        let dynamic = &self.dynamic;
        let ctx = Context { now, wall: "", own, cluster: &cluster, dynamic, role };
        act(&ctx, &mut node.holder)
    }

    /// Node 1 renews its lease. No arbiter responds, so it requests promises and updates its guard.
    fn renew(&self, world: &mut ModelState) {
        let request = self.node(world, true, |ctx, holder| {
            let mut out = Outbox::default();
            let renewal = holder.follow(ctx, &mut out)?;
            let (members, ttl_ms) = holder.request_promises(ctx, &mut out, renewal);
            if self.mutation == Mutation::PromiseNotRequested {
                holder.promise_received(ctx, &mut out, 2, renewal, ttl_ms);
            }
            (!members.is_empty()).then_some((renewal, ttl_ms))
        });
        world.request = request.or(world.request);
        self.bind(world);
    }

    fn bind(&self, world: &mut ModelState) {
        let live = world.first.holder.write_deadline(self.clock(world, true));
        let moved = live.and_then(|(epoch, deadline)| world.first.guard.moved(epoch, deadline));
        world.first.guard = moved.unwrap_or(world.first.guard);
    }

    fn request_arrives(&self, world: &mut ModelState) -> bool {
        let Some((renewal, ttl_ms)) = world.request.take() else { return false };
        let promise = Promise { epoch: renewal.epoch, ttl_ms };
        let given = self.node(world, false, |ctx, holder| holder.promise(ctx, 1, promise));
        if let Some(record) = given {
            let written = record.map(|record| (record.epoch, record.ttl_ms));
            world.record = written.or(world.record);
            world.promise = Some((renewal, ttl_ms));
        }
        true
    }

    fn promise_arrives(&self, world: &mut ModelState) -> bool {
        let Some((renewal, ttl_ms)) = world.promise.take() else { return false };
        self.node(world, true, |ctx, holder| {
            holder.promise_received(ctx, &mut Outbox::default(), 2, renewal, ttl_ms);
        });
        self.bind(world);
        true
    }

    fn apply(&self, world: &mut ModelState, first: bool) -> bool {
        let node = if first { &mut world.first } else { &mut world.second };
        if world.log.after(node.applied + 1).is_none() {
            return false;
        }
        node.applied += 1;
        if first {
            self.renew(world);
        }
        true
    }

    fn lease_ends(&self, world: &mut ModelState) -> bool {
        let lease = world.log.head().lease.clone().filter(|lease| lease.holder == 1);
        let now = self.clock(world, false);
        let over = lease.is_some_and(|lease| world.arbiter.is_expired(now, &lease));
        let command =
            Command::LeaseOver { epoch: 1, reason: String::new(), last: None, judged_at: None };
        over && world.log.commit(Entry::Over, command)
    }

    fn granted(&self, world: &mut ModelState) -> bool {
        if world.log.head().lease.is_some() {
            return false;
        }
        let (reason, at, verdicts) = (String::new(), String::new(), Vec::new());
        let command = Command::Grant {
            epoch: 2,
            holder: 2,
            ttl_ms: TTL_MS,
            purpose: Purpose::Lead,
            decision: Decision { epoch: 2, winner: None, reason, verdicts, at },
            timeline: 0,
            copy: None,
            config_version: None,
        };
        world.log.commit(Entry::Grant, command)
    }

    fn leads(&self, world: &mut ModelState) -> bool {
        let applied = world.second.applied as u64;
        self.node(world, false, |ctx, holder| {
            let mut out = Outbox::default();
            if let Some(renewal) = holder.follow(ctx, &mut out) {
                holder.acknowledged(ctx, &mut out, &Ack { renewal, applied: 0, ttl_ms: None });
            }
        });
        let now = self.clock(world, false);
        let live = world.second.holder.live_lease(now, applied);
        let Some((epoch, deadline)) = live.filter(|_| !world.second.guard.is_armed()) else {
            return false;
        };
        let armed = world.second.guard.armed_for(2, epoch, deadline, now);
        world.second.guard = armed.unwrap_or(world.second.guard);
        world.second.guard.is_armed()
    }

    fn restart(&self, world: &mut ModelState) -> bool {
        if std::mem::replace(&mut world.restarted, true) {
            return false;
        }
        let kept = world.record.filter(|_| self.mutation != Mutation::ForgottenByRestart);
        let promise = kept.map(|(epoch, ttl_ms)| Promise { epoch, ttl_ms });
        let record = FoundingRecord { promise, ..FoundingRecord::default() };
        world.second.holder = Holder::new(&record, self.clock(world, false));
        true
    }
}

impl Model for FailsafeModel {
    type State = ModelState;
    type Action = Action;

    fn init_states(&self) -> Vec<ModelState> {
        let failsafe = Failsafe { members: [1, 2].into(), named_by: 1, ..Failsafe::default() };
        let state = ClusterState {
            initialize: Initialize::Done { system_identifier: "7".into() },
            members: [1, 2, 3].map(|id| (id, Member::default())).into(),
            config: Some(config()),
            epoch: 1,
            lease: Some(Lease::new(1, 1, TTL_MS, Purpose::Lead)),
            failsafe: Some(failsafe),
            ..ClusterState::default()
        };
        let mut arbiter = Arbiter::new(1, 10_000);
        arbiter.granted(10_000, 1);
        let node = Node { applied: 0, holder: Holder::default(), guard: Grant::NONE };
        let mut world = ModelState {
            now: 0,
            log: Log::new(state),
            first: node.clone(),
            second: node,
            record: None,
            restarted: false,
            request: None,
            promise: None,
            arbiter,
        };
        // The arbiter acknowledges node 1's last renewal, and its PostgreSQL starts writing.
        self.node(&mut world, true, |ctx, holder| {
            let mut out = Outbox::default();
            let renewal = holder.follow(ctx, &mut out).expect("a renewal is due");
            assert!(holder.acknowledged(ctx, &mut out, &Ack { renewal, applied: 0, ttl_ms: None }));
        });
        let live = world.first.holder.live_lease(10_000, 0);
        let (epoch, deadline) = live.expect("the renewal was acknowledged");
        world.first.guard = Grant::NONE
            .armed_for(1, epoch, deadline, 10_000)
            .expect("the deadline is in the future");
        vec![world]
    }

    fn actions(&self, _: &ModelState, actions: &mut Vec<Action>) {
        actions.extend(ACTIONS);
    }

    fn next_state(&self, world: &ModelState, action: Action) -> Option<ModelState> {
        let mut next = world.clone();
        let world = &mut next;
        let is_enabled = match action {
            Action::TimePasses => {
                world.now += 1;
                self.renew(world);
                true
            }
            Action::RequestArrives => self.request_arrives(world),
            Action::PromiseArrives => self.promise_arrives(world),
            Action::Apply { first } => self.apply(world, first),
            Action::LeaseEnds => self.lease_ends(world),
            Action::Granted => self.granted(world),
            Action::Leads => self.leads(world),
            Action::Restart => self.restart(world),
        };
        is_enabled.then_some(next)
    }

    fn within_boundary(&self, world: &ModelState) -> bool {
        world.now <= STEPS
    }

    fn properties(&self) -> Vec<Property<FailsafeModel>> {
        vec![
            Property::always(PROMISE, |model: &FailsafeModel, world: &ModelState| {
                !(model.may_write(world, true) && model.may_write(world, false))
            }),
            Property::sometimes(
                "node 1 writes long after its last acknowledged renewal",
                |model: &FailsafeModel, world: &ModelState| {
                    world.now * STEP_MS > 2 * TTL_MS && model.may_write(world, true)
                },
            ),
            Property::sometimes(
                "node 2 takes over",
                |model: &FailsafeModel, world: &ModelState| model.may_write(world, false),
            ),
        ]
    }
}

const PROMISE: &str = "at most one node writes at a time";

impl FailsafeModel {
    /// Returns true until the guard stops PostgreSQL, which may take node 1's entire margin.
    fn may_write(&self, world: &ModelState, first: bool) -> bool {
        let (node, margin) = if first { (&world.first, MARGIN_MS) } else { (&world.second, 0) };
        node.guard.is_armed() && self.clock(world, first) < node.guard.deadline() + margin
    }
}

fn check_model(mutation: Mutation) -> impl Checker<FailsafeModel> {
    let checker = FailsafeModel::new(mutation)
        .checker()
        .finish_when(HasDiscoveries::AnyFailures)
        .threads(2)
        .spawn_dfs()
        .join();
    println!(
        "{mutation:?}: {} states, depth {}",
        checker.unique_state_count(),
        checker.max_depth()
    );
    checker
}

/// Promise P1.
/// Spec: FS-20, FS-24, FS-25, FS-26.
#[test]
fn failsafe_leader_never_writes_concurrently_with_another() {
    check_model(Mutation::None).assert_properties();
}

#[test]
fn failsafe_mutations_are_detected() {
    for mutation in
        [Mutation::ForgottenByRestart, Mutation::PromiseNotRequested, Mutation::ExcessiveClockDrift]
    {
        assert!(check_model(mutation).discovery(PROMISE).is_some(), "{mutation:?}");
    }
}
