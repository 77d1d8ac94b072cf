//! Runs each flow in an actor: one for the `node` flow, one for its child, and so on.
//!
//! The actor owns the flow's [`Frame`], passes inputs to it and executes its commands: it starts
//! operations, cancels them when their state is left, sets timers and stops. The supervision rules
//! are in [`surus_pure::machine::stack`], which the simulator also runs.
mod flow_log;
pub(super) mod ledger;

use std::cell::RefCell;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;

use crate::node::health::monitor::PostgresDied;
use crate::node::{NodeContext, transitions};
use crate::operations;
use crate::os::clock;
use crate::os::rng::random_id;
use crate::progress;
use flow_log::{FlowLog, Transition};
use ledger::{Ledger, TRANSITIONS_MAX, exit_on_write_error, last_record};
use surus_pure::cluster::facts::Phase;
use surus_pure::cluster::pooler::Drain;
use surus_pure::config::{Config, Dynamic};
use surus_pure::dump::first_failures::SERVICE;
use surus_pure::flow::any::correction::{Correction, Sections, correction};
use surus_pure::flow::any::{self as flows, Creation, Local};
use surus_pure::flow::bootstrap::INITDB;
use surus_pure::flow::cluster_init::ClusterInit;
use surus_pure::flow::cutover::Cutover;
use surus_pure::flow::node::State;
use surus_pure::machine::Flow as _;
use surus_pure::machine::Machine;
use surus_pure::machine::any::{Answer, JournalEntry, Occurrence};
use surus_pure::machine::stack::{ChildOf, Directive, Frame, Moved, Outcome, postponement};
use surus_pure::node::running_flows::Surroundings;
use surus_pure::node::situation::Situation;
use surus_pure::operation::{FlowInput, Operation, Report, StopMode};
use surus_pure::postgres::state::PgState;
use surus_pure::problem::Problem;
use surus_pure::view::{MachineView, Recorded, TransitionView};

/// The complete situation, sent in every HA loop iteration whether or not it has changed.
#[derive(Message, Clone)]
#[rtype(result = "()")]
pub struct SituationChanged(pub Arc<Situation>);

/// The parent has left the state that ran this flow.
#[derive(Message)]
#[rtype(result = "()")]
struct Halt;

/// The result of a child flow, for its parent.
#[derive(Message)]
#[rtype(result = "()")]
struct ChildEnded(Answer);

/// Called once, with the result of the flow.
pub type OnEnd = Box<dyn FnOnce(Result<Report, Problem>)>;

pub struct FlowActor {
    frame: Frame,
    first: Vec<Directive>,
    context: Rc<NodeContext>,
    work: Vec<SpawnHandle>,
    child: Option<Addr<FlowActor>>,
    on_end: Option<OnEnd>,
    /// Distinguishes this actor from an earlier actor of the same flow.
    number: u64,
    view: MachineView,
    log: Rc<RefCell<FlowLog>>,
    /// The error of the most recent operation or child flow that failed or timed out.
    last_failure: Option<String>,
    /// The configuration file at the time of the last situation.
    config: Arc<Config>,
}

impl FlowActor {
    /// Creates the actor for the `node` flow. Writes the flow's first record, unless an earlier
    /// daemon run already wrote it.
    pub fn node(context: Rc<NodeContext>, on_end: OnEnd) -> FlowActor {
        let last = last_record(&context, flows::NODE);
        let known = last.is_some();
        let last = (last, last_record(&context, Cutover::ID));
        let begin = |journal: &mut Ledger<'_>| Frame::root(last, fresh_id(), journal);
        let actor = FlowActor::with(context, Rc::default(), on_end, begin);
        if known && !actor.frame.is_resumed() {
            tracing::debug!(
                "the journal ends with a shutdown or was written by another version; starting \
                 from the initial state"
            );
        }
        actor
    }

    /// Creates the actor for the `rollout` flow, and writes the flow's first record.
    pub(crate) fn rollout(context: Rc<NodeContext>, on_end: OnEnd) -> FlowActor {
        let begin = |journal: &mut Ledger<'_>| Frame::rollout(fresh_id(), journal);
        FlowActor::with(context, Rc::default(), on_end, begin)
    }

    fn child(&self, input: FlowInput, child_of: ChildOf, on_end: OnEnd) -> FlowActor {
        let context = self.context.clone();
        let last = last_record(&context, flows::id_of(&input));
        let own = (fresh_id(), flow_local(&context, &input));
        FlowActor::with(context, self.log.clone(), on_end, |journal| {
            Frame::child((input, child_of), last, own, journal)
        })
    }

    fn with(
        context: Rc<NodeContext>,
        log: Rc<RefCell<FlowLog>>,
        on_end: OnEnd,
        begin: impl FnOnce(&mut Ledger<'_>) -> io::Result<(Frame, Vec<Directive>)>,
    ) -> FlowActor {
        let mut ledger = Ledger { context: &context, written: Vec::new() };
        let (frame, first) = begin(&mut ledger).unwrap_or_else(|error| exit_on_write_error(&error));
        let written = ledger.written;
        let flow = frame.machine().flow().to_string();
        if frame.is_resumed() {
            tracing::debug!(flow, state = frame.machine().state(), "resumes");
        }
        let view = MachineView { flow, ..MachineView::default() };
        let (work, child, on_end) = (Vec::new(), None, Some(on_end));
        let number = random_id();
        let mut actor = FlowActor {
            config: context.config(),
            frame,
            first,
            context,
            work,
            child,
            on_end,
            number,
            view,
            log,
            last_failure: None,
        };
        written
            .into_iter()
            .for_each(|(entry, recorded)| actor.record_transition(entry, recorded, ""));
        actor.publish();
        actor
    }

    /// Logs a transition and adds it to the rows shown by `dump`. `failure` is the error that
    /// caused it, or empty.
    fn record_transition(&mut self, entry: JournalEntry, record: Recorded, failure: &str) {
        let JournalEntry { flow, seq, from, to, cause, .. } = entry;
        let from = from.unwrap_or_default();
        if from != to {
            tracing::debug!(flow, seq, from, to, because = cause, "moved");
        }
        transitions::on_transition(&self.context, flow, &from, &to, failure);
        if flow != self.view.flow {
            return;
        }
        let (at, at_wall) = (clock::now(), clock::wall());
        let shown = TransitionView { seq, at, at_wall, from, to, cause, record };
        self.view.transitions.push(shown);
        let excess = self.view.transitions.len().saturating_sub(TRANSITIONS_MAX);
        self.view.transitions.drain(..excess);
    }

    /// Replaces the published view after the `node` and `cutover` flows have replaced each other.
    fn show_current_flow(&mut self) {
        let flow = self.frame.machine().flow();
        if self.view.flow != flow {
            self.context.unpublish_machine(self.number, &self.view.flow);
            self.view = MachineView { flow: flow.into(), ..MachineView::default() };
        }
    }

    fn publish(&mut self) {
        let machine = self.frame.machine();
        self.context.flows.borrow_mut().update(machine);
        self.view.state = machine.state().to_string();
        self.view.since = clock::now();
        self.view.since_wall = clock::wall();
        self.view.waiting_for = machine.waiting_for();
        self.view.knowledge = machine.knowledge();
        self.context.publish_machine((self.number, self.view.clone()));
    }

    fn take(
        &mut self,
        ctx: &mut Context<Self>,
        input: impl FnOnce(&mut Frame, &mut Ledger<'_>) -> Outcome,
    ) {
        let context = self.context.clone();
        let mut ledger = Ledger { context: &context, written: Vec::new() };
        let moved = match input(&mut self.frame, &mut ledger) {
            Ok(Some(moved)) => moved,
            Ok(None) => return,
            Err(error) => exit_on_write_error(&error),
        };
        self.show_current_flow();
        let failure = self.frame.failure();
        if let Some(failure) = &failure {
            context.report_failure(SERVICE, failure);
        }
        self.last_failure = failure.clone().or(self.last_failure.take());
        let shortest_ms = self.watch_step(&moved.directives);
        self.log_failure(&moved, shortest_ms, failure.is_some());
        for (entry, recorded) in ledger.written {
            self.record_transition(entry, recorded, failure.as_deref().unwrap_or_default());
        }
        if !moved.directives.is_empty() {
            self.view.until = None;
        }
        if self.frame.cutover().is_some() {
            // The child flows of a restore depend on its state.
            self.publish();
        }
        self.execute(moved.directives, ctx);
        self.consult_retry_watch_after(shortest_ms, ctx);
        self.publish();
        self.context.wake.cycle.notify_one();
    }

    /// Logs the failure that this transition handles. A flow that has failed as a whole passes its
    /// failure to its parent instead.
    fn log_failure(&self, moved: &Moved, shortest_ms: Option<u64>, has_failed: bool) {
        let machine = self.frame.machine();
        let is_step = has_failed || moved.from != moved.to;
        let Some(failure) = self.last_failure.as_deref() else { return };
        if machine.has_failed() || !is_step {
            return;
        }
        let timer_ms = moved.directives.iter().find_map(|directive| match directive {
            Directive::Wake { after, .. } => Some(*after),
            _ => None,
        });
        let delay_ms =
            shortest_ms.filter(|_| self.context.flows.borrow().retries.is_hastened()).or(timer_ms);
        let (flow, from, to, delay_ms) =
            (machine.flow(), moved.from, moved.to, delay_ms.unwrap_or_default());
        let view = self.context.view();
        let is_unready = |leader: &str| {
            let phase = self.context.reports(&view).named(leader).map(|facts| facts.phase);
            self.context.is_known_down(leader) || phase == Some(Phase::Promoting)
        };
        let must_wait = view.cluster.leader().is_none_or(is_unready)
            || from == State::Comparing.name() && self.context.pg_state() == PgState::Starting;
        let transition = Transition { flow, from, to, failure, has_failed, delay_ms, must_wait };
        self.log.borrow_mut().transition(&transition);
    }

    fn answer(&mut self, answer: Answer, ctx: &mut Context<Self>) {
        self.take(ctx, |frame, journal| frame.answer(answer, journal));
    }

    /// Shows a step to the retry watch. Returns the time in ms after which its delay can be cut
    /// short, if it has begun such a delay.
    fn watch_step(&self, directives: &[Directive]) -> Option<u64> {
        let watch = &mut self.context.flows.borrow_mut().retries;
        watch.observe_step(self.frame.machine(), directives, clock::now())
    }

    fn consult_retry_watch_after(&mut self, after_ms: Option<u64>, ctx: &mut Context<Self>) {
        let timer = |ms| ctx.run_later(Duration::from_millis(ms), Self::consult_retry_watch);
        self.work.extend(after_ms.map(timer));
    }

    fn consult_retry_watch(&mut self, ctx: &mut Context<Self>) {
        let what =
            self.context.flows.borrow().retries.occurrence(self.frame.machine(), clock::now());
        if let Some(what) = what {
            self.take(ctx, |frame, journal| frame.occurred(what, journal));
        }
    }

    fn execute(&mut self, directives: Vec<Directive>, ctx: &mut Context<Self>) {
        for directive in directives {
            match directive {
                Directive::Cancel => self.cancel(ctx),
                Directive::RunFlow { visit, input, child_of } => {
                    self.run(visit, input, child_of, ctx);
                }
                Directive::Begin { visit, operation } => self.begin(visit, operation, ctx),
                Directive::Wake { visit, delay, after } => {
                    self.wake((visit, delay), (after, after), ctx)
                }
                Directive::End(result) => self.end(result, ctx),
            }
        }
    }

    fn cancel(&mut self, ctx: &mut Context<Self>) {
        for work in self.work.drain(..) {
            ctx.cancel_future(work);
        }
        if let Some(child) = self.child.take() {
            child.do_send(Halt);
        }
    }

    /// Applies a changed configuration file to a flow that creates the cluster.
    fn apply_correction(&mut self, ctx: &mut Context<Self>) {
        let new = self.context.config();
        let old = std::mem::replace(&mut self.config, new.clone());
        let is_creating = self.context.view().cluster.config.is_none();
        let Some(current) = sections(&new).filter(|_| is_creating) else { return };
        let config = &Creation::of(current.bootstrap).config();
        let is_standby_cluster = Dynamic::from_value(Some(config)).standby_cluster.is_some();
        let what = Occurrence::BootstrapSection { config, is_standby_cluster };
        self.take(ctx, |frame, journal| frame.occurred(what, journal));
        let previous = sections(&old).filter(|_| !Arc::ptr_eq(&old, &new));
        let Some(found) = correction(self.frame.machine(), previous, current) else { return };
        let visit = self.frame.machine().visit();
        let problem = Problem::from("the configuration file has changed");
        self.cancel(ctx);
        match found {
            Correction::Interrupt => {
                let stop = Operation::StopPostgres { mode: StopMode::Immediate };
                let stopping = operations::execute(self.context.clone(), stop).into_actor(self);
                self.work.push(ctx.spawn(stopping.map(move |stopped, actor, ctx| {
                    actor.answer(Answer::of(visit, stopped.and(Err(problem))), ctx);
                })));
            }
            Correction::Abandon => {
                self.context.unpublish_machine(self.number, self.frame.machine().flow());
                self.context.replace_recovery_progress(None);
                self.last_failure = None;
                self.end(Err(problem), ctx);
            }
        }
    }

    fn begin(&mut self, visit: u64, operation: Operation, ctx: &mut Context<Self>) {
        self.log.borrow_mut().operation_started(&self.context, &operation);
        let execution = operations::execute(self.context.clone(), operation);
        let work = ctx.spawn(execution.into_actor(self).map(move |result, actor, ctx| {
            actor.answer(Answer::of(visit, result), ctx);
        }));
        self.work.push(work);
    }

    /// Ends a delay of `limit` ms after `after` ms, unless the operation's progress postpones that.
    fn wake(
        &mut self,
        (visit, delay): (u64, usize),
        (limit, after): (u64, u64),
        ctx: &mut Context<Self>,
    ) {
        self.view.until = Some(clock::now() + after);
        let wake = ctx.run_later(Duration::from_millis(after), move |actor, ctx| {
            let (idle_ms, step) = (progress::idle_ms(), progress::current());
            match postponement(actor.frame.machine(), (delay, limit), idle_ms, step) {
                Some(after) => {
                    actor.wake((visit, delay), (limit, after), ctx);
                    actor.context.publish_machine((actor.number, actor.view.clone()));
                }
                None => actor.answer(Answer::Elapsed { visit, delay }, ctx),
            }
        });
        self.work.push(wake);
    }

    fn run(&mut self, visit: u64, input: FlowInput, child_of: ChildOf, ctx: &mut Context<Self>) {
        let parent = ctx.address();
        let on_end: OnEnd =
            Box::new(move |result| parent.do_send(ChildEnded(Answer::of(visit, result))));
        let child = self.child(input, child_of, on_end);
        self.child = Some(child.start());
        self.context.wake.cycle.notify_one();
    }

    fn end(&mut self, result: Result<Report, Problem>, ctx: &mut Context<Self>) {
        if let Some(on_end) = self.on_end.take() {
            on_end(result.map_err(|problem| self.root_cause().map_or(problem, Problem::from)));
        }
        ctx.stop();
    }

    /// Returns the error that made this flow fail, without the flow's name and final state.
    fn root_cause(&self) -> Option<&str> {
        let machine = self.frame.machine();
        let creation = machine.as_any().downcast_ref::<Machine<ClusterInit>>();
        let creation = creation.map(|machine| machine.knowledge().problem.as_str());
        let recorded = machine.problem().or(creation).filter(|problem| !problem.is_empty());
        recorded.or(self.last_failure.as_deref())
    }
}

fn inform_retry_watch(context: &NodeContext, situation: &Situation) {
    let (view, dynamic, seen) = (context.view(), context.dynamic(), context.seen.borrow());
    let holder = view.cluster.lease.as_ref().map(|lease| lease.holder);
    let surroundings = Surroundings {
        now: clock::now(),
        name: &view.own_name,
        reloads: seen.reloads,
        cluster: &view.cluster,
        dynamic: &dynamic,
        leader: holder.and_then(|id| context.reports(&view).get(id)),
    };
    let watch = &mut context.flows.borrow_mut().retries;
    watch.observe(situation, surroundings);
    watch.observe_poll(seen.server.sql.as_ref());
}

fn sections(config: &Config) -> Option<Sections<'_>> {
    Some(Sections { bootstrap: config.bootstrap.as_ref()?, postgresql: config.postgresql.as_ref() })
}

/// Returns the node-local part of the input for a starting flow.
fn flow_local(context: &NodeContext, input: &FlowInput) -> Local {
    let config = context.config();
    let creation = Creation::of(&operations::bootstrap::Mode::of(context).section(context));
    let mut creation = Creation { dcs: context.first_config().unwrap_or_default(), ..creation };
    let view = context.view();
    // A script may be added during a restore. Without one, the step does nothing.
    creation.has_script |=
        view.cluster.config.is_none() && creation.methods.iter().any(|name| name != INITDB);
    let reports = context.reports(&view);
    let drain = Drain::plan(context.id, (&view.cluster, &context.dynamic()), |id| reports.get(id));
    let mut seen = context.seen.borrow_mut();
    let is_restart = matches!(input, FlowInput::Restart { .. });
    Local {
        node: config.name.clone(),
        postgres_runs: seen.server.postmaster_alive,
        creation,
        primary_start_timeout_ms: context.dynamic().primary_start_timeout_ms,
        fast_stop_ms: context.dynamic().fast_stop_ms(true),
        drain,
        restart_timeout_ms: is_restart.then(|| seen.restart_timeout_ms.take()).flatten(),
    }
}

/// Generates a new ID for one run of a flow.
fn fresh_id() -> String {
    random_id().to_string()
}

/// No field of the actor is ever pinned.
impl Unpin for FlowActor {}

impl Actor for FlowActor {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        let first = std::mem::take(&mut self.first);
        let shortest_ms = self.watch_step(&first);
        self.execute(first, ctx);
        self.consult_retry_watch_after(shortest_ms, ctx);
        self.publish();
        self.context.wake.cycle.notify_one();
    }
}

impl Handler<ChildEnded> for FlowActor {
    type Result = ();
    fn handle(&mut self, ChildEnded(answer): ChildEnded, ctx: &mut Self::Context) {
        if answer.visit() == self.frame.machine().visit() {
            self.child = None;
        }
        self.answer(answer, ctx);
    }
}

impl Handler<SituationChanged> for FlowActor {
    type Result = ();
    fn handle(&mut self, SituationChanged(situation): SituationChanged, ctx: &mut Self::Context) {
        if self.frame.is_root() {
            inform_retry_watch(&self.context, &situation);
            let cue = self.context.cue(&situation);
            self.take(ctx, |frame, journal| frame.cue(&cue, journal));
        }
        let what = Occurrence::Situation(&situation);
        self.take(ctx, |frame, journal| frame.occurred(what, journal));
        self.apply_correction(ctx);
        self.consult_retry_watch(ctx);
        if let Some(child) = &self.child {
            child.do_send(SituationChanged(situation));
        }
    }
}

impl Handler<PostgresDied> for FlowActor {
    type Result = ();
    fn handle(&mut self, died: PostgresDied, ctx: &mut Self::Context) {
        self.take(ctx, |frame, journal| frame.occurred(Occurrence::PostgresDied, journal));
        if let Some(child) = &self.child {
            child.do_send(died);
        }
    }
}

impl Handler<Halt> for FlowActor {
    type Result = ();
    fn handle(&mut self, _: Halt, ctx: &mut Self::Context) {
        self.cancel(ctx);
        self.context.unpublish_machine(self.number, self.frame.machine().flow());
        ctx.stop();
    }
}

#[cfg(test)]
mod tests;
