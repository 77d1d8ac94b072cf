//! Model-checks P1: a lease ends only when its holder can no longer write.
//!
//! The model has a holder with its guard, and an arbiter. Renewals, acknowledgments, log entries
//! and the shortening of the guard's deadline may be delayed arbitrarily or lost. The arbiter is
//! replaced once, and the ttl may change. The holder's clock is slower than the arbiter's by the
//! maximum assumed drift.
//!
//! Steps that can only let the holder write longer happen immediately: renewals are sent when they
//! are due, and the guard is armed or extended as soon as the acknowledgment arrives. The removal
//! of the guard's deadline during a pause is also immediate, because the holder can write until the
//! guard has a deadline again.
use std::sync::Arc;

use serde_json::json;
use stateright::{Checker, HasDiscoveries, Model, Property};
use surus_pure::cluster::Millis;
use surus_pure::cluster::state::command::Command;
use surus_pure::cluster::state::{ClusterState, Initialize, Lease, Member, Purpose};
use surus_pure::config::Dynamic;
use surus_pure::consensus::context::{Context, Role, Settings};
use surus_pure::consensus::io::Outbox;
use surus_pure::consensus::lease::{Ack, Arbiter, Holder, MARGIN_MS, Renewal};
use surus_pure::guard::Grant;
use surus_pure::suspension::lead::lead_ms;

use super::log::Log;

const STEP_MS: Millis = 500;
/// The time in ms that a suspension takes for each session.
const SESSION_MS: Millis = 8;
const EPOCH: u64 = 1;

/// Returns true if `SURUS_ALL=1` is set. The search then goes deeper and includes a restart of the
/// holder's daemon, which takes minutes.
fn is_exhaustive() -> bool {
    std::env::var_os("SURUS_ALL").is_some()
}

/// Returns the time bound, in steps, for a search that includes a pause.
fn pause_steps() -> u64 {
    if is_exhaustive() { 6 } else { 5 }
}

/// A mutation that must lead to a violation of P1.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Mutation {
    None,
    /// A new arbiter ignores renewals that the previous arbiter may have confirmed.
    ElectionForgotten,
    /// Renewals are acknowledged while the end of the lease is being committed.
    AckDuringExpiry,
    /// The clocks drift by more than the assumed bound.
    ExcessiveClockDrift,
    /// A shorter ttl is recorded in the log although the guard has not applied it.
    GuardNotBound,
    /// The log records the end of a pause while the guard has no deadline yet.
    GuardWithoutDeadline,
    /// A lease expiry that was decided before a pause is applied after the pause.
    StaleExpiryApplied,
    /// The deadline does not allow for the time in which the sessions delay the guard.
    NoLead,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Entry {
    Configure { ttl: u64 },
    Retime { ttl_ms: u64, expected: u64 },
    Pause { on: bool },
    EndPause { resumed: u64 },
    Over { judged_at: Option<u64> },
}

#[derive(Clone, Debug, PartialEq, Hash)]
struct ModelState {
    /// Real time, in steps.
    now: u64,
    log: Log<Entry>,
    /// Number of log entries that the holder has applied.
    applied: usize,
    holder: Holder,
    guard: Grant,
    /// The latest renewal, until the arbiter receives it or the next renewal replaces it.
    renewal: Option<Renewal>,
    /// The latest acknowledgment in flight.
    ack: Option<Ack>,
    arbiter: Arbiter,
    /// The holder's pending proposal: a change of the lease's ttl or the end of a pause.
    proposed: Option<Entry>,
    restarted: bool,
    /// The end of the lease, if it is proposed but not yet committed.
    ending: Option<Entry>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Action {
    TimePasses,
    /// The holder applies its next entry.
    Apply,
    /// A majority confirms the arbiter, which then acknowledges the renewal.
    Confirm,
    /// The acknowledgment arrives.
    Answer,
    /// The guard receives the effective deadline, which is earlier than its current one.
    Bind,
    /// Another node becomes the arbiter. Its predecessor's proposal is either in its log or lost.
    Elect {
        keeps: bool,
    },
    ProposeEnd,
    CommitEnd,
    Configure,
    ProposeTtl,
    /// The holder's proposal is committed.
    Commit,
    /// The operator pauses or resumes the cluster.
    Pause,
    ProposeEndOfPause,
    /// The holder's daemon restarts. It has applied one entry fewer, its proposals are still in
    /// flight, and its guard is unchanged.
    Restart,
}

const ACTIONS: [Action; 15] = [
    Action::TimePasses,
    Action::Apply,
    Action::Confirm,
    Action::Answer,
    Action::Bind,
    Action::Elect { keeps: true },
    Action::Elect { keeps: false },
    Action::ProposeEnd,
    Action::CommitEnd,
    Action::Configure,
    Action::ProposeTtl,
    Action::Commit,
    Action::Pause,
    Action::ProposeEndOfPause,
    Action::Restart,
];

struct LeaseModel {
    mutation: Mutation,
    holder: Settings,
    arbiter: Settings,
    /// The ttl in seconds, initially and after each change, with the corresponding configuration.
    ttls: Vec<(u64, Dynamic)>,
    /// Number of times that the operator pauses or resumes.
    pauses: usize,
    /// Whether the holder's daemon may restart once. The search then takes minutes.
    restarts: bool,
    /// Time bound of the search, in steps.
    steps: u64,
    /// The number of sessions on the holder's only CPU. A suspension takes longer with each of them.
    sessions: u64,
}

fn config(ttl: u64) -> serde_json::Value {
    json!({ "ttl": ttl, "loop_wait": 1, "retry_timeout": 1 })
}

impl LeaseModel {
    fn new(mutation: Mutation, (ttls, pauses): (&[u64], usize), steps: u64) -> LeaseModel {
        let settings = |id| Settings {
            id,
            member: Member::default(),
            partners: Vec::new(),
            voters_max: 3,
            seed: id,
            life: id,
            first_ttl_ms: 0,
        };
        let dynamic = |ttl: &u64| (*ttl, Dynamic::from_value(Some(&config(*ttl))));
        let ttls = ttls.iter().map(dynamic).collect();
        let restarts = pauses > 0 && is_exhaustive();
        LeaseModel {
            mutation,
            holder: settings(1),
            arbiter: settings(3),
            ttls,
            pauses,
            restarts,
            steps,
            sessions: 0,
        }
    }

    fn arbiter_now(&self, world: &ModelState) -> Millis {
        world.now * STEP_MS
    }

    fn holder_now(&self, world: &ModelState) -> Millis {
        let percent = if self.mutation == Mutation::ExcessiveClockDrift { 40 } else { 1 };
        self.arbiter_now(world) * (100 - percent) / 100
    }

    fn context<'a>(
        &'a self,
        is_arbiter: bool,
        now: Millis,
        cluster: &'a ClusterState,
    ) -> Context<'a> {
        let ttl = cluster.config.as_ref().and_then(|config| config["ttl"].as_u64());
        let is_current = |known: &&(u64, Dynamic)| ttl == Some(known.0);
        let (_, dynamic) =
            self.ttls.iter().find(is_current).expect("the ttl is one of the configured values");
        let own = if is_arbiter { &self.arbiter } else { &self.holder };
        let role = Role { is_inside: true, is_arbiter, is_settled: true, arbiter: 3 };
        Context { now, wall: "", own, cluster, dynamic, role }
    }

    /// Runs `act` on the holder, with the cluster state that the holder has applied.
    fn holder<T>(&self, world: &mut ModelState, act: impl FnOnce(&Context, &mut Holder) -> T) -> T {
        let cluster = Arc::clone(world.log.after(world.applied).expect("the applied entry exists"));
        act(&self.context(false, self.holder_now(world), &cluster), &mut world.holder)
    }

    fn renew(&self, world: &mut ModelState) {
        let follow =
            |ctx: &Context, holder: &mut Holder| holder.follow(ctx, &mut Outbox::default());
        world.renewal = self.holder(world, follow).or(world.renewal);
    }

    fn confirm(&self, world: &mut ModelState) -> bool {
        let Some(renewal) = world.renewal.take() else { return false };
        let head = Arc::clone(world.log.head());
        if head.is_paused() {
            world.arbiter.cancel_expiry();
        }
        let ctx = self.context(true, self.arbiter_now(world), &head);
        let round = world.arbiter.renewal(self.holder.id, renewal);
        world.arbiter.confirmed(head.applied, round);
        world.ack = world.arbiter.take_acks(&ctx).first().map(|(_, ack)| *ack);
        true
    }

    fn answer(&self, world: &mut ModelState) -> bool {
        let Some(ack) = world.ack.take() else { return false };
        let sessions = if self.mutation == Mutation::NoLead { 0 } else { self.sessions };
        world.holder.reserve(lead_ms(sessions, 1, self.ttls[0].0 * 1000));
        let answered = self
            .holder(world, |ctx, holder| holder.acknowledged(ctx, &mut Outbox::default(), &ack));
        let deadline = world.holder.deadline();
        if answered && !self.arm(world) && deadline > Some(world.guard.deadline()) {
            self.bind(world);
        }
        true
    }

    fn bind(&self, world: &mut ModelState) -> bool {
        let live = world.holder.write_deadline(self.holder_now(world));
        let Some((epoch, deadline)) = live else { return false };
        let Some(moved) = world.guard.moved(epoch, deadline) else { return false };
        let before = (world.guard, world.holder.clone());
        world.guard = moved;
        world.holder.guard_is_bound(epoch, deadline);
        before != (world.guard, world.holder.clone())
    }

    /// Arms the guard, after which PostgreSQL starts writing.
    fn arm(&self, world: &mut ModelState) -> bool {
        let now = self.holder_now(world);
        let live = world.holder.live_lease(now, world.applied as u64);
        let is_idle = !world.guard.is_armed() || world.guard.is_expired(now);
        let Some((epoch, deadline)) = live.filter(|_| is_idle) else { return false };
        let armed = world.guard.armed_for(EPOCH, epoch, deadline, now);
        world.guard = armed.unwrap_or(world.guard);
        world.holder.guard_is_bound(epoch, deadline);
        true
    }

    fn propose_ttl(&self, world: &mut ModelState) -> bool {
        if self.mutation == Mutation::GuardNotBound {
            world.holder.guard_is_bound(EPOCH, 0);
        }
        let Some(Command::Retime { ttl_ms, expected, .. }) =
            self.holder(world, |ctx, holder| holder.retime(ctx))
        else {
            return false;
        };
        world.proposed = Some(Entry::Retime { ttl_ms, expected });
        true
    }

    fn restart(&self, world: &mut ModelState) -> bool {
        if !self.restarts || std::mem::replace(&mut world.restarted, true) {
            return false;
        }
        world.holder = Holder::default();
        world.applied = world.applied.saturating_sub(1);
        world.renewal = None;
        self.renew(world);
        true
    }

    fn pause(&self, world: &mut ModelState) -> bool {
        let changes = world.log.count(&|entry| matches!(entry, Entry::Pause { .. }));
        changes < self.pauses && commit(world, Entry::Pause { on: changes.is_multiple_of(2) })
    }

    fn propose_end_of_pause(&self, world: &mut ModelState) -> bool {
        if self.mutation == Mutation::GuardWithoutDeadline {
            world.holder.guard_is_bound(EPOCH, 0);
        }
        let Some(Command::EndPause { resumed, .. }) =
            self.holder(world, |ctx, holder| holder.end_pause(ctx))
        else {
            return false;
        };
        world.proposed = Some(Entry::EndPause { resumed });
        true
    }

    fn propose_end(&self, world: &mut ModelState) -> bool {
        let head = Arc::clone(world.log.head());
        let Some(lease) = head.lease.clone().filter(|_| !head.is_paused()) else { return false };
        if world.ending.is_some() || !world.arbiter.is_expired(self.arbiter_now(world), &lease) {
            return false;
        }
        if self.mutation != Mutation::AckDuringExpiry {
            world.arbiter.end(EPOCH);
        }
        let late =
            if self.mutation == Mutation::StaleExpiryApplied { u64::MAX } else { head.applied };
        world.ending = Some(Entry::Over { judged_at: Some(late) });
        true
    }

    fn elect(&self, world: &mut ModelState, keeps: bool) -> bool {
        if world.arbiter.term() > 1 || keeps && world.ending.is_none() {
            return false;
        }
        let forgets = self.mutation == Mutation::ElectionForgotten;
        let won_at = if forgets { 0 } else { self.arbiter_now(world) };
        world.arbiter = Arbiter::new(2, won_at);
        world.holder.arbiter_changed();
        world.renewal = None;
        let end = world.ending.take().filter(|_| keeps);
        end.is_none_or(|end| commit(world, end))
    }

    /// Applies an action. Returns false if the action is not enabled or changes nothing.
    fn act(&self, world: &mut ModelState, action: Action) -> bool {
        match action {
            Action::TimePasses => {
                world.now += 1;
                self.renew(world);
                true
            }
            Action::Apply => self.apply(world),
            Action::Confirm => self.confirm(world),
            Action::Answer => self.answer(world),
            Action::Bind => self.bind(world),
            Action::Elect { keeps } => self.elect(world, keeps),
            Action::ProposeEnd => self.propose_end(world),
            Action::CommitEnd => world.ending.take().is_some_and(|end| commit(world, end)),
            Action::Configure => self.configure(world),
            Action::ProposeTtl => self.propose_ttl(world),
            Action::Commit => world.proposed.take().is_some_and(|entry| commit(world, entry)),
            Action::Pause => self.pause(world),
            Action::ProposeEndOfPause => self.propose_end_of_pause(world),
            Action::Restart => self.restart(world),
        }
    }

    fn apply(&self, world: &mut ModelState) -> bool {
        if world.log.after(world.applied + 1).is_none() {
            return false;
        }
        world.applied += 1;
        self.renew(world);
        true
    }

    fn configure(&self, world: &mut ModelState) -> bool {
        let changes = world.log.count(&|entry| matches!(entry, Entry::Configure { .. }));
        let next = self.ttls.get(changes + 1);
        next.is_some_and(|(ttl, _)| commit(world, Entry::Configure { ttl: *ttl }))
    }
}

fn commit(world: &mut ModelState, entry: Entry) -> bool {
    let command = match entry.clone() {
        Entry::Configure { ttl } => Command::PatchConfig { patch: json!({ "ttl": ttl }) },
        Entry::Retime { ttl_ms, expected } => Command::Retime { epoch: EPOCH, ttl_ms, expected },
        Entry::Pause { on } => Command::PatchConfig { patch: json!({ "pause": on }) },
        Entry::EndPause { resumed } => Command::EndPause { epoch: EPOCH, resumed },
        Entry::Over { judged_at } => {
            Command::LeaseOver { epoch: EPOCH, reason: String::new(), last: None, judged_at }
        }
    };
    world.log.commit(entry, command)
}

impl Model for LeaseModel {
    type State = ModelState;
    type Action = Action;

    fn init_states(&self) -> Vec<ModelState> {
        let first = ClusterState {
            initialize: Initialize::Done { system_identifier: "7".into() },
            members: [1, 3].map(|id| (id, Member::default())).into(),
            config: Some(config(self.ttls[0].0)),
            epoch: EPOCH,
            lease: Some(Lease::new(1, EPOCH, self.ttls[0].0 * 1000, Purpose::Lead)),
            ..ClusterState::default()
        };
        let mut arbiter = Arbiter::new(1, 0);
        arbiter.granted(0, EPOCH);
        vec![ModelState {
            now: 0,
            log: Log::new(first),
            applied: 0,
            holder: Holder::default(),
            guard: Grant::NONE,
            renewal: None,
            ack: None,
            arbiter,
            proposed: None,
            restarted: false,
            ending: None,
        }]
    }

    fn actions(&self, _: &ModelState, actions: &mut Vec<Action>) {
        actions.extend(ACTIONS);
    }

    fn next_state(&self, world: &ModelState, action: Action) -> Option<ModelState> {
        let mut next = world.clone();
        self.act(&mut next, action).then_some(next)
    }

    fn within_boundary(&self, world: &ModelState) -> bool {
        world.now <= self.steps
    }

    fn properties(&self) -> Vec<Property<LeaseModel>> {
        vec![
            Property::always(PROMISE, |model: &LeaseModel, world: &ModelState| {
                !is_over(world) || !model.may_write(world)
            }),
            Property::sometimes("a lease that was in use ends", |_, world: &ModelState| {
                is_over(world) && world.guard.is_armed()
            }),
        ]
    }
}

const PROMISE: &str = "a node without a lease cannot write";

fn is_over(world: &ModelState) -> bool {
    world.log.head().lease.is_none()
}

impl LeaseModel {
    /// Returns true until the guard has suspended or stopped PostgreSQL. That may take the entire
    /// margin, and longer if there are many sessions.
    fn may_write(&self, world: &ModelState) -> bool {
        let now = self.holder_now(world);
        world.guard.is_armed()
            && now < world.guard.deadline() + MARGIN_MS.max(self.sessions * SESSION_MS)
    }
}

/// Explores all states within the bounds, stopping at the first history that violates the promise.
fn check_model(
    mutation: Mutation,
    changes: (&[u64], usize),
    steps: u64,
) -> impl Checker<LeaseModel> {
    let started = std::time::Instant::now();
    let checker = LeaseModel::new(mutation, changes, steps)
        .checker()
        .finish_when(HasDiscoveries::AnyFailures)
        .threads(2)
        .spawn_dfs()
        .join();
    let (states, took) = (checker.unique_state_count(), started.elapsed());
    println!(
        "{mutation:?}, {changes:?}: {states} states, depth {}, in {took:?}",
        checker.max_depth()
    );
    checker
}

/// Promise P1.
#[test]
fn lease_ends_only_after_holder_stops_writing() {
    check_model(Mutation::None, (&[2], 0), 8).assert_properties();
}

/// Promise P1.
#[test]
fn lease_is_safe_while_ttl_is_lowered() {
    check_model(Mutation::None, (&[3, 2], 0), 7).assert_properties();
}

/// Promise P1.
#[test]
fn lease_is_safe_after_pause() {
    check_model(Mutation::None, (&[2], 2), pause_steps()).assert_properties();
}

/// Promise P1.
#[test]
fn lease_outlasts_slow_suspension() {
    let is_safe = |mutation| {
        let model = LeaseModel { sessions: 180, ..LeaseModel::new(mutation, (&[3], 0), 8) };
        let checker = model.checker().finish_when(HasDiscoveries::AnyFailures).spawn_dfs().join();
        checker.discovery(PROMISE).is_none()
    };
    assert!(is_safe(Mutation::None) && !is_safe(Mutation::NoLead));
}

#[test]
fn pause_mutations_are_detected() {
    for mutation in [Mutation::GuardWithoutDeadline, Mutation::StaleExpiryApplied] {
        assert!(
            check_model(mutation, (&[2], 2), pause_steps()).discovery(PROMISE).is_some(),
            "{mutation:?}"
        );
    }
}

#[test]
fn lease_mutations_are_detected() {
    let mutations =
        [Mutation::ElectionForgotten, Mutation::AckDuringExpiry, Mutation::ExcessiveClockDrift];
    for mutation in mutations {
        assert!(check_model(mutation, (&[2], 0), 8).discovery(PROMISE).is_some(), "{mutation:?}");
    }
    assert!(check_model(Mutation::GuardNotBound, (&[3, 2], 0), 7).discovery(PROMISE).is_some());
}
