//! Model-checks the lease across stalls: it survives them (P8), and the deadline that lets a
//! suspended server continue is as safe as any other (P1).
//!
//! The model has a holder and an arbiter. Either the holder alone or the whole cluster stalls, for
//! any time and repeatedly. Messages in flight are then lost, or delivered after the stall. The
//! guard is represented by the last deadline that the holder has sent to it.
use serde_json::json;
use stateright::{Checker, HasDiscoveries, Model, Property};
use surus_pure::cluster::Millis;
use surus_pure::cluster::state::{ClusterState, Lease, Member, Purpose};
use surus_pure::config::Dynamic;
use surus_pure::consensus::context::{Context, Role, Settings};
use surus_pure::consensus::io::{Outbox, Output};
use surus_pure::consensus::lease::{Ack, Arbiter, Holder, MARGIN_MS, Renewal};

const TTL_MS: Millis = 5_000;
/// The longest interval between an arbiter's checks that is not a stall.
const STEP_MS: Millis = 400;
/// The durations of the stalls: short, the longest that the holder alone survives, and too long.
const STALLS_MS: [Millis; 3] = [1_600, TTL_MS - 2_200, 6_000];
const STALLS_MAX: u8 = 2;
const END_MS: Millis = 14_000;
const EPOCH: u64 = 1;

const SAFE: &str = "no deadline outlasts the lease";
const HARMLESS: &str = "the lease ends only after a long stall of the holder alone";
const RESUMES: &str = "the guard has a future deadline after the stall";

#[derive(Clone, Copy, Debug, PartialEq)]
enum Mutation {
    None,
    /// The arbiter counts its own stall toward the expiry.
    StallCounted,
    /// The holder sends no renewal after its deadline.
    HolderGivesUp,
    /// A renewal that waited during the stall is acknowledged although the lease is ending.
    LateRenewalAcknowledged,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Stall {
    of_all: bool,
    ms: Millis,
    /// Whether the messages in flight are lost.
    loses: bool,
}

#[derive(Clone, Debug, PartialEq, Hash)]
struct State {
    now: Millis,
    holder: Holder,
    arbiter: Arbiter,
    renewal: Option<Renewal>,
    ack: Option<Ack>,
    /// The guard's deadline, on the holder's clock.
    deadline: Millis,
    stalls: u8,
    /// The number of steps since the last stall, up to 2.
    calm: u8,
    has_failed: bool,
    has_resumed: bool,
    is_over: bool,
}

struct StallModel {
    mutation: Mutation,
    own: Settings,
    cluster: ClusterState,
    dynamic: Dynamic,
}

/// Returns the time on the holder's clock, which is slower by the maximum drift.
fn holder_time(state: &State) -> Millis {
    state.now * 99 / 100
}

impl StallModel {
    fn new(mutation: Mutation) -> StallModel {
        let cluster = ClusterState {
            config: Some(json!({ "ttl": TTL_MS / 1000 })),
            epoch: EPOCH,
            lease: Some(Lease::new(1, EPOCH, TTL_MS, Purpose::Lead)),
            ..ClusterState::default()
        };
        let (member, partners) = (Member::default(), Vec::new());
        let own =
            Settings { id: 1, member, partners, voters_max: 3, seed: 1, life: 1, first_ttl_ms: 0 };
        StallModel { mutation, own, dynamic: cluster.dynamic(), cluster }
    }

    /// Returns the context of either node. The holder never learns that the lease has ended.
    fn context(&self, now: Millis) -> Context<'_> {
        let role = Role { is_inside: true, is_arbiter: false, is_settled: true, arbiter: 3 };
        let StallModel { own, cluster, dynamic, .. } = self;
        Context { now, wall: "", own, cluster, dynamic, role }
    }

    fn check_lease(&self, state: &mut State) {
        if self.mutation != Mutation::StallCounted {
            state.arbiter.detect_suspension(state.now, TTL_MS);
        }
        state.is_over |= state.now >= state.arbiter.not_before(EPOCH, TTL_MS);
        if state.is_over && self.mutation != Mutation::LateRenewalAcknowledged {
            state.arbiter.end(EPOCH);
        }
    }

    fn renew(&self, state: &mut State) {
        let now = holder_time(state);
        if self.mutation != Mutation::HolderGivesUp || state.stalls == 0 || now < state.deadline {
            let due = state.holder.follow(&self.context(now), &mut Outbox::default());
            state.renewal = due.or(state.renewal);
        }
    }

    fn confirm(&self, state: &mut State) {
        let Some(renewal) = state.renewal.take() else { return };
        let round = state.arbiter.renewal(1, renewal);
        state.arbiter.confirmed(0, round);
        state.ack = state.arbiter.take_acks(&self.context(state.now)).pop().map(|(_, ack)| ack);
    }

    fn answer(&self, state: &mut State) {
        let Some(ack) = state.ack.take() else { return };
        let (now, mut out) = (holder_time(state), Outbox::default());
        state.holder.acknowledged(&self.context(now), &mut out, &ack);
        let Ok(outputs) = out.take().persist(|_| Ok::<(), std::convert::Infallible>(()));
        for output in outputs {
            if let Output::Deadline { epoch: EPOCH, deadline: Some(deadline) } = output {
                state.has_resumed |= state.stalls > 0 && state.deadline <= now && now < deadline;
                state.deadline = deadline;
            }
        }
    }

    /// Lets one step pass in which all messages arrive. The arbiter checks the lease first.
    fn step(&self, state: &mut State) {
        self.check_lease(state);
        for _ in 0..2 {
            self.confirm(state);
            self.answer(state);
            self.renew(state);
        }
        (state.now, state.calm) = (state.now + STEP_MS, 2.min(state.calm + 1));
    }

    /// Begins a stall while the due renewal, or its acknowledgment, is in flight.
    fn stall(&self, state: &mut State, stall: Stall, is_confirmed: bool) {
        self.check_lease(state);
        self.renew(state);
        if is_confirmed {
            self.confirm(state);
        }
        for _ in 0..stall.ms / STEP_MS {
            state.now += STEP_MS;
            if !stall.of_all {
                self.check_lease(state);
            }
        }
        if stall.loses {
            (state.renewal, state.ack) = (None, None);
        }
        state.has_failed |= !stall.of_all && stall.ms > TTL_MS - 2_000;
        (state.stalls, state.calm) = (state.stalls + 1, 0);
    }
}

impl Model for StallModel {
    type State = State;
    type Action = Option<(Stall, bool)>;

    fn init_states(&self) -> Vec<State> {
        vec![State {
            now: 0,
            holder: Holder::default(),
            arbiter: Arbiter::new(1, 0),
            renewal: None,
            ack: None,
            deadline: 0,
            stalls: 0,
            calm: 0,
            has_failed: false,
            has_resumed: false,
            is_over: false,
        }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Self::Action>) {
        actions.push(None);
        if state.calm == 0 || state.stalls == STALLS_MAX {
            return;
        }
        for ms in STALLS_MS {
            actions.extend((0..8).map(|bits| {
                let [of_all, loses, is_confirmed] = [1, 2, 4].map(|bit| bits & bit != 0);
                Some((Stall { of_all, ms, loses }, is_confirmed))
            }));
        }
    }

    fn next_state(&self, state: &State, action: Self::Action) -> Option<State> {
        let mut next = state.clone();
        match action {
            None => self.step(&mut next),
            Some((stall, is_confirmed)) => self.stall(&mut next, stall, is_confirmed),
        }
        Some(next)
    }

    fn within_boundary(&self, state: &State) -> bool {
        // Later first stalls repeat the earlier ones.
        state.now <= if state.stalls == 0 { 4 * STEP_MS } else { END_MS }
    }

    fn properties(&self) -> Vec<Property<StallModel>> {
        vec![
            Property::always(SAFE, |_, state: &State| {
                !state.is_over || state.deadline + MARGIN_MS <= holder_time(state)
            }),
            Property::always(HARMLESS, |_, state: &State| !state.is_over || state.has_failed),
            Property::always(RESUMES, |_, state: &State| {
                state.is_over || state.calm < 2 || holder_time(state) < state.deadline
            }),
            Property::sometimes("a deadline passes and is renewed", |_, it: &State| it.has_resumed),
            Property::sometimes("the lease ends", |_, state: &State| state.is_over),
        ]
    }
}

fn check_model(mutation: Mutation) -> impl Checker<StallModel> {
    StallModel::new(mutation).checker().finish_when(HasDiscoveries::AnyFailures).spawn_bfs().join()
}

/// Promises P1 and P8.
#[test]
fn lease_survives_stalls_safely() {
    check_model(Mutation::None).assert_properties();
}

#[test]
fn stall_mutations_are_detected() {
    for (mutation, promise) in [
        (Mutation::StallCounted, HARMLESS),
        (Mutation::HolderGivesUp, RESUMES),
        (Mutation::LateRenewalAcknowledged, SAFE),
    ] {
        assert!(check_model(mutation).discovery(promise).is_some(), "{mutation:?}");
    }
}
