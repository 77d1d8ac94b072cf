//! Model-checks P1 for a guard that suspends: sessions run only under the lease in which they began.
//!
//! The model in `lease.rs` shows that a lease ends only after every deadline that its holder has
//! received. This model adds the guard's rules. The daemon may supply any such deadline, however
//! late, give any order, arm the guard for the next lease, disarm it, exit and restart. The guard
//! polls at arbitrary times, and at least once in each step of time, which stands for the margin.
//! The deadline has a lead of one step. A suspension may take any time, or never be completed.
use stateright::{Checker, Model, Property};
use surus_pure::cluster::Millis;
use surus_pure::guard::Grant;
use surus_pure::suspension::{Action, DAEMON_WAIT_MS, GuardOrder, Poll, StopReason, Suspension};

const STEP_MS: Millis = DAEMON_WAIT_MS;
const STEPS: u64 = 7;
const LIMIT_MS: Millis = 3 * STEP_MS;
const LEAD_MS: Millis = STEP_MS;
const EPOCH: u64 = 1;

/// A mutation that must lead to a violation of P1.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Mutation {
    None,
    /// The server is suspended with SIGSTOP, which any SIGCONT undoes.
    SignalResumes,
    /// The guard resumes the server for a deadline of the next lease.
    EpochIsIgnored,
    /// A suspended server gets an immediate shutdown, for which it has to run.
    StopResumes,
    /// The server runs again when the guard exits.
    ExitResumes,
    /// The guard waits for an incomplete suspension without a limit.
    NeverOverdue,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Server {
    Running,
    Suspended,
    Dead,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct ModelState {
    now: Millis,
    server: Server,
    grant: Grant,
    order: GuardOrder,
    suspension: Option<Suspension>,
    daemon_exited_at: Option<Millis>,
    has_guard: bool,
    /// The latest deadline that an arbiter has acknowledged for the first lease.
    promised: Millis,
    is_over: bool,
    has_resumed: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Step {
    TimePasses,
    GuardPolls,
    /// The guard reaches the last process.
    SuspensionCompletes,
    GuardExits,
    /// An arbiter acknowledges a renewal. The daemon receives the answer at any later time.
    Acknowledge,
    ReceiveDeadline,
    EndLease,
    ArmForNextLease,
    Disarm,
    Give(GuardOrder),
    DaemonExitsOrStarts,
    Continue,
}

struct SuspensionModel(Mutation);

impl SuspensionModel {
    fn poll(&self, world: &mut ModelState) {
        let ModelState { now, grant, order, suspension, .. } = *world;
        let daemon_absent_ms = world.daemon_exited_at.map(|at| now - at);
        let suspension = suspension.map(|it| match self.0 {
            Mutation::EpochIsIgnored => Suspension { grant, ..it },
            Mutation::NeverOverdue => Suspension { is_complete: true, ..it },
            _ => it,
        });
        let poll = Poll { now, grant, order, lead_ms: LEAD_MS, daemon_absent_ms, suspension };
        match poll.action() {
            _ if world.server == Server::Dead || !world.has_guard => {}
            Action::Run if world.suspension.take().is_some() => {
                (world.server, world.has_resumed) = (Server::Running, true);
            }
            Action::Suspend if suspension.is_none() => {
                world.suspension = Some(Suspension { grant, since: now, is_complete: false });
            }
            Action::Run | Action::Suspend => {}
            Action::Stop(_) if self.0 == Mutation::StopResumes && suspension.is_some() => {
                world.server = Server::Running;
            }
            Action::Stop(_) => world.server = Server::Dead,
        }
    }

    fn act(&self, world: &mut ModelState, step: Step) -> Option<()> {
        let is_suspended = world.server == Server::Suspended;
        match step {
            Step::TimePasses => {
                world.now += STEP_MS;
                self.poll(world);
            }
            Step::GuardPolls => self.poll(world),
            Step::SuspensionCompletes if world.server == Server::Running => {
                world.suspension.as_mut().filter(|it| !it.is_complete)?.is_complete = true;
                world.server = Server::Suspended;
            }
            Step::GuardExits if is_suspended && self.0 == Mutation::ExitResumes => {
                (world.has_guard, world.server) = (false, Server::Running);
            }
            // The cgroup stays frozen. A guard that exits at another time is replaced.
            Step::GuardExits if is_suspended => world.has_guard = false,
            Step::Acknowledge if !world.is_over => world.promised = world.now + STEP_MS,
            Step::ReceiveDeadline => world.grant = world.grant.moved(EPOCH, world.promised)?,
            Step::EndLease if world.now > world.promised + LEAD_MS => world.is_over = true,
            Step::ArmForNextLease if world.is_over => {
                world.grant = Grant::new(EPOCH + 1, world.now + STEP_MS);
            }
            Step::Disarm if world.server != Server::Running => world.grant = Grant::NONE,
            Step::Give(order) => world.order = world.order.followed_by(order),
            Step::DaemonExitsOrStarts => {
                world.daemon_exited_at = world.daemon_exited_at.is_none().then_some(world.now);
            }
            Step::Continue if is_suspended && self.0 == Mutation::SignalResumes => {
                world.server = Server::Running;
            }
            _ => return None,
        }
        Some(())
    }
}

const PROMISE: &str = "a server does not run after its lease has ended";

impl Model for SuspensionModel {
    type State = ModelState;
    type Action = Step;

    fn init_states(&self) -> Vec<ModelState> {
        vec![ModelState {
            now: 0,
            server: Server::Running,
            grant: Grant::new(EPOCH, STEP_MS),
            order: GuardOrder::INITIAL,
            suspension: None,
            daemon_exited_at: None,
            has_guard: true,
            promised: STEP_MS,
            is_over: false,
            has_resumed: false,
        }]
    }

    fn actions(&self, _: &ModelState, steps: &mut Vec<Step>) {
        use Step::*;
        steps.extend([TimePasses, GuardPolls, GuardExits, Acknowledge, ReceiveDeadline, EndLease]);
        steps.extend([ArmForNextLease, Disarm, DaemonExitsOrStarts, Continue, SuspensionCompletes]);
        steps.push(Give(GuardOrder::Suspend { limit_ms: LIMIT_MS }));
        steps.extend(
            [StopReason::LeaseEnded, StopReason::Requested].map(|it| Give(GuardOrder::Stop(it))),
        );
    }

    fn next_state(&self, world: &ModelState, step: Step) -> Option<ModelState> {
        let mut next = world.clone();
        self.act(&mut next, step).map(|()| next)
    }

    fn within_boundary(&self, world: &ModelState) -> bool {
        world.now <= STEPS * STEP_MS
    }

    fn properties(&self) -> Vec<Property<SuspensionModel>> {
        vec![
            Property::always(PROMISE, |_, world: &ModelState| {
                !world.is_over || world.server != Server::Running
            }),
            Property::always("no suspension outlasts its limit", |_, world: &ModelState| {
                let is_watched = world.server == Server::Suspended && world.has_guard;
                !is_watched || world.suspension.is_some_and(|it| world.now < it.since + LIMIT_MS)
            }),
            Property::sometimes("a server is resumed", |_, world: &ModelState| world.has_resumed),
        ]
    }
}

/// Promise P1.
#[test]
fn suspended_server_runs_only_under_its_lease() {
    SuspensionModel(Mutation::None).checker().spawn_bfs().join().assert_properties();
}

#[test]
fn suspension_mutations_are_detected() {
    use Mutation::*;
    for mutation in [SignalResumes, EpochIsIgnored, StopResumes, ExitResumes, NeverOverdue] {
        let checker = SuspensionModel(mutation).checker().spawn_bfs().join();
        assert!(checker.discovery(PROMISE).is_some(), "{mutation:?}");
    }
}
