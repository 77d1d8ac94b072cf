//! Drives a node's flows in the simulator. The driver executes the commands of each [`Frame`] and
//! makes no decisions.
use std::io;

use super::situation_inputs::IdleSituation;
use super::{pooler, situation};
use crate::check::Checks;
use crate::check::liveness::{flow_termination, no_spurious_stop, recovery};
use crate::check::safety::{no_needless_harm, pause, write_ahead};
use crate::driver::cutover;
use crate::engine::context::Context;
use crate::engine::event::{DaemonEvent, HostEvent};
use crate::model::daemon::{RunningFlow, Work};
use crate::model::disk::JournalFate;
use crate::model::host::Host;
use crate::model::network::Network;
use crate::plan::OPERATION_MS_MAX;
use crate::runner::coverage::coverage_point;
use surus_pure::chart::Name;
use surus_pure::cluster::pooler::Drain;
use surus_pure::config::FAST_STOP_MS_MAX;
use surus_pure::flow::any::Creation;
use surus_pure::flow::any::{self as flows, Local};
use surus_pure::flow::cutover::Cutover;
use surus_pure::flow::node::{Node as NodeFlow, State};
use surus_pure::flow::restart::Restart;
use surus_pure::flow::rollout::Rollout;
use surus_pure::machine::Flow;
use surus_pure::machine::any::{Answer, Occurrence};
use surus_pure::machine::stack::{ChildOf, Directive, Frame, Moved, Outcome, postponement};
use surus_pure::node::requests;
use surus_pure::node::running_flows::Surroundings;
use surus_pure::node::situation::Situation;
use surus_pure::operation::{FlowInput, Operation, Report};
use surus_pure::problem::Problem;

/// One in this many canceled operations still reports a result.
const LATE_ANSWERS: u64 = 3;
/// The possible delays of such a result, in ms.
const LATE_MS: [u64; 4] = [3, 60, 400, 2500];

/// One node's flows, with everything that they may change: their host, the connections that close
/// when the daemon exits, and the state of the checks.
pub struct FlowDriver<'a> {
    pub host: &'a mut Host,
    /// The network, which is needed when the daemon exits.
    pub network: &'a mut Network,
    /// The checks that validate each step.
    pub checks: &'a mut Checks,
    /// The time, random generator and event queue.
    pub ctx: &'a mut Context,
}

impl FlowDriver<'_> {
    // ---- inputs to flows

    /// Starts or resumes the node flow when the daemon starts.
    pub fn begin(&mut self) {
        let serial = self.ctx.next_serial();
        let disk = &mut self.host.disk;
        let last = (disk.last_record(NodeFlow::ID), disk.last_record(Cutover::ID));
        let begun = Frame::root(last, serial.to_string(), disk);
        self.push(serial, begun);
    }

    /// Delivers the result of an operation, child flow or delay to its flow.
    pub fn answer(&mut self, serial: u64, answer: Answer) {
        let Some(daemon) = &mut self.host.daemon else { return };
        let Some(flow) = daemon.flow_mut(serial) else { return };
        let (asked, now) = (answer.visit(), flow.frame.machine().visit());
        if asked == now && !matches!(answer, Answer::Elapsed { .. }) {
            flow.work = None;
        }
        let name = flow.frame.machine().flow();
        let outcome = flow.frame.answer(answer, &mut self.host.disk);
        if matches!(outcome, Ok(Some(_))) {
            flow_termination::check_result_is_current(self.checks, self.host, name, (asked, now));
        }
        self.moved(serial, outcome);
    }

    /// Ends a delay, unless the progress of the state's operation postpones that.
    pub(crate) fn wake(&mut self, serial: u64, visit: u64, delay: usize) {
        let advanced_at = self.host.daemon.as_ref().and_then(|daemon| daemon.advanced_at);
        let idle_ms = advanced_at.map(|at| self.ctx.now.saturating_sub(at));
        let step = self.ctx.long_step(self.host.at).map(|step| step.report(self.ctx.now));
        let postponed = self.host.flow(serial).and_then(|flow| {
            let work = flow.work.as_ref().filter(|work| work.visit == visit)?;
            postponement(flow.frame.machine(), (delay, work.timeout_ms), idle_ms, step)
        });
        match postponed {
            Some(after) => self.schedule_wake((serial, visit, delay), after),
            None => self.answer(serial, Answer::Elapsed { visit, delay }),
        }
    }

    /// Delivers a late result for a canceled operation that had already finished.
    pub fn answer_late(&mut self, serial: u64, visit: u64) {
        let result = match visit % 2 {
            0 => Ok(Report::Done),
            _ => Err("the operation was canceled".into()),
        };
        self.answer(serial, Answer::of(visit, result));
    }

    /// Delivers the situation to all flows. Returns true if no flow took a step.
    pub fn notify(&mut self) -> bool {
        if let Some(daemon) = &mut self.host.daemon {
            daemon.notify_is_due = false;
            daemon.retries.observe_poll(daemon.published.as_ref().and_then(|it| it.sql.as_ref()));
        }
        cutover::do_duties(self.host, self.ctx);
        cutover::delete_leftovers(self.host, self.checks);
        let Some(basis) = situation::basis(self.host, self.ctx) else { return true };
        let Some(daemon) = &self.host.daemon else { return true };
        let steps = daemon.steps;
        if let Some(rest) = daemon.idle_situation().filter(|rest| rest.basis == basis) {
            debug_assert_eq!(
                rest.situation,
                situation::unrestricted(self.host, daemon, self.ctx, &basis)
            );
            return !self.consult_retry_watch();
        }
        let Some(built) = situation::build(self.host, self.ctx, &basis) else { return true };
        let situation = built.situation;
        self.inform_retry_watch(&situation);
        let rest = self.host.daemon.as_ref().and_then(|daemon| daemon.idle_situation());
        let is_new = rest.is_none_or(|rest| rest.situation != situation);
        if self.notify_cutover(&situation) || is_new {
            self.occurred(Occurrence::Situation(&situation));
            self.notify_rollout(&situation);
            if self.host.daemon.as_ref().is_none_or(|daemon| daemon.steps != steps) {
                return false;
            }
            pause::check_idle(self.checks, self.host, &situation);
        }
        if self.consult_retry_watch() {
            return false;
        }
        if let Some(daemon) = &mut self.host.daemon {
            let idle = IdleSituation { steps, basis, situation };
            daemon.rested_in = (!built.is_provisional).then_some(idle);
        }
        true
    }

    fn inform_retry_watch(&mut self, situation: &Situation) {
        let now = self.host.local(self.ctx);
        let Some(daemon) = &mut self.host.daemon else { return };
        let (core, cluster) = (&daemon.core, daemon.core.cluster());
        let surroundings = Surroundings {
            now,
            name: &self.host.name,
            reloads: daemon.reloads,
            cluster,
            dynamic: situation::dynamic(core, self.ctx),
            leader: cluster.lease.as_ref().and_then(|lease| core.reports(now).get(lease.holder)),
        };
        daemon.retries.observe(situation, surroundings);
    }

    /// Delivers the occurrences of the retry watch. Returns true if a flow took a step.
    fn consult_retry_watch(&mut self) -> bool {
        let (now, mut level, mut has_moved) = (self.host.local(self.ctx), 0, false);
        while let Some(daemon) = &mut self.host.daemon
            && let Some(flow) = daemon.flows.get_mut(level)
        {
            if let Some(what) = daemon.retries.occurrence(flow.frame.machine(), now) {
                let (serial, outcome) =
                    (flow.serial, flow.frame.occurred(what, &mut self.host.disk));
                has_moved |= !matches!(outcome, Ok(None));
                self.moved(serial, outcome);
            }
            level += 1;
        }
        has_moved
    }

    /// Notifies every flow: the parent first, and then whichever child it has afterwards.
    pub fn occurred(&mut self, what: Occurrence<'_>) {
        let mut level = 0;
        while let Some(daemon) = &mut self.host.daemon {
            let Some(flow) = daemon.flows.get_mut(level) else { return };
            let serial = flow.serial;
            let outcome = flow.frame.occurred(what, &mut self.host.disk);
            self.moved(serial, outcome);
            level += 1;
        }
    }

    /// Delivers the node's part in a cutover. Returns true if that caused a step.
    fn notify_cutover(&mut self, situation: &Situation) -> bool {
        let cue = cutover::cue(self.host, situation, self.ctx);
        let root = self.host.daemon.as_mut().and_then(|daemon| daemon.flows.first_mut());
        let Some((cue, root)) = cue.zip(root) else { return false };
        let (serial, before) = (root.serial, root.frame.machine().flow());
        let outcome = root.frame.cue(&cue, &mut self.host.disk);
        let (has_moved, after) = (!matches!(outcome, Ok(None)), root.frame.machine().flow());
        match outcome {
            Ok(Some(Moved { directives, .. })) if before != after => {
                self.ctx.log(self.host.at, &format!("{after} replaces {before}"));
                if let Some(daemon) = &mut self.host.daemon {
                    daemon.steps += 1;
                    daemon.pooler_facts.node_moved(false);
                }
                self.execute(serial, directives, false);
                self.host.notify_soon(self.ctx);
            }
            outcome => self.moved(serial, outcome),
        }
        has_moved
    }

    /// Delivers the situation to the rollout flow, or starts that flow if it has work.
    fn notify_rollout(&mut self, situation: &Situation) {
        let Some(daemon) = &mut self.host.daemon else { return };
        if let Some(flow) = &mut daemon.rollout {
            let serial = flow.serial;
            let outcome =
                flow.frame.occurred(Occurrence::Situation(situation), &mut self.host.disk);
            self.moved(serial, outcome);
        } else if situation.rollout.has_work() {
            let serial = self.ctx.next_serial();
            let begun = Frame::rollout(serial.to_string(), &mut self.host.disk);
            self.push(serial, begun);
            self.host.notify_soon(self.ctx);
        }
    }

    // ---- commands from flows

    fn push(&mut self, serial: u64, begun: io::Result<(Frame, Vec<Directive>)>) {
        let (frame, directives) = match begun {
            Ok(begun) => begun,
            Err(problem) => return self.fence(&problem),
        };
        let (machine, resumed) = (frame.machine(), frame.is_resumed());
        let what = if resumed { "resumes" } else { "begins" };
        let text = format!("{} {what} in {}", machine.flow(), machine.state());
        self.ctx.log(self.host.at, &text);
        let Some(daemon) = &mut self.host.daemon else { return };
        let flow = RunningFlow { serial, frame, work: None };
        match flow.frame.machine().flow() {
            Rollout::ID => daemon.rollout = Some(flow),
            _ => daemon.flows.push(flow),
        }
        daemon.steps += 1;
        self.execute(serial, directives, resumed);
    }

    fn moved(&mut self, serial: u64, outcome: Outcome) {
        let Moved { from, to, cause, directives } = match outcome {
            Err(problem) => return self.fence(&problem),
            Ok(None) => return,
            Ok(Some(moved)) => moved,
        };
        if let Some(daemon) = &mut self.host.daemon {
            daemon.steps += 1;
        }
        let Some(flow) = self.host.flow(serial).map(|flow| flow.frame.machine().flow()) else {
            return;
        };
        self.ctx.log(self.host.at, &format!("{flow} {from} → {to}, because {cause}"));
        let timed = cause.starts_with("after") || cause == "situation_changed";
        if timed && (flow, from, to) == (Restart::ID, "starting", "failed") {
            recovery::another_can_lead(self.checks, self.host, self.ctx.now);
        }
        self.checks.record_transition(flow, from, to);
        if let Some(daemon) = &self.host.daemon {
            let met = coverage_point((flow, from, to), self.ctx.last_fault, daemon.core.dynamic());
            self.checks.met.insert(met);
        }
        if flow == NodeFlow::ID {
            self.fulfill_requests(from, to);
        }
        self.execute(serial, directives, false);
        self.host.notify_soon(self.ctx);
    }

    /// Clears the operator requests whose work has started, so that they are not repeated.
    fn fulfill_requests(&mut self, from: &str, to: &str) {
        if let (Some(from), Some(to)) = (State::from_text(from), State::from_text(to)) {
            self.checks.rollout.node_moved(self.host, (from, to));
            let Some(daemon) = &mut self.host.daemon else { return };
            requests::clear_after_transition(&mut daemon.requests, from, to);
            if from != to {
                daemon.pooler_facts.node_moved(to == State::SwitchingOver);
                daemon.node_moved_at = self.ctx.now;
            }
            self.checks.calm.node_moved(daemon.core.dynamic(), to);
            recovery::upstream_is_forgotten(self.checks, self.host, (from, to));
        }
    }

    /// Executes the commands of a persisted step.
    fn execute(&mut self, serial: u64, directives: Vec<Directive>, resumed: bool) {
        if let Some(daemon) = &mut self.host.daemon
            && let Some(level) = daemon.level(serial)
        {
            daemon.unused_lease.observe(daemon.flows[level].frame.machine());
        }
        self.watch_step(serial, &directives);
        for directive in directives {
            if self.host.flow(serial).is_none() {
                return;
            }
            match directive {
                Directive::Cancel => self.cancel(serial),
                Directive::RunFlow { visit, input, child_of } => {
                    self.record_work(serial, visit, None);
                    self.run_child(input, child_of);
                }
                Directive::Begin { visit, operation } => {
                    let (checks, host) = (&mut *self.checks, &*self.host);
                    pause::operation_begins(checks, host, &operation);
                    no_spurious_stop::operation_begins(checks, host, &operation, self.ctx.now);
                    no_needless_harm::operation_begins(checks, host, &operation, self.ctx);
                    let token = self.record_work(serial, visit, Some(operation));
                    let (checks, host) = (&mut *self.checks, &*self.host);
                    write_ahead::operation_is_recorded(checks, host, serial, visit, resumed);
                    self.begin_operation(serial, token);
                }
                Directive::Wake { visit, delay, after } => {
                    if let Some(work) = self.host.flow(serial).and_then(|it| it.work.as_mut()) {
                        work.timeout_ms = after;
                    }
                    self.schedule_wake((serial, visit, delay), after);
                }
                Directive::End(result) => self.end(serial, result),
            }
        }
    }

    /// Shows a step to the retry watch, and counts its costs.
    fn watch_step(&mut self, serial: u64, directives: &[Directive]) {
        let (now, at, clock) = (self.host.local(self.ctx), self.host.at, self.host.clock);
        let Some(daemon) = &mut self.host.daemon else { return };
        let mut flows = daemon.flows.iter().chain(&daemon.rollout);
        let Some(flow) = flows.find(|flow| flow.serial == serial) else { return };
        let machine = flow.frame.machine();
        if let Some(shortest_ms) = daemon.retries.observe_step(machine, directives, now) {
            let wait = self.ctx.until_local(clock, shortest_ms);
            self.ctx.for_daemon(at, wait, DaemonEvent::Notify);
        }
        self.checks.costs.count_record(at);
        if directives.iter().any(|it| matches!(it, Directive::Begin { .. })) {
            self.checks.costs.count_operation(at, machine);
        }
    }

    fn schedule_wake(&mut self, (serial, visit, delay): (u64, u64, usize), after: u64) {
        let wait = self.ctx.until_local(self.host.clock, after);
        self.ctx.for_daemon(self.host.at, wait, DaemonEvent::Wake { serial, visit, delay });
    }

    fn record_work(&mut self, serial: u64, visit: u64, operation: Option<Operation>) -> u64 {
        let token = self.ctx.next_serial();
        if let Some(flow) = self.host.flow(serial) {
            flow.work =
                Some(Work { requested_at: self.ctx.now, ..Work::new(token, visit, operation) });
        }
        token
    }

    /// Starts an operation by scheduling its first poll.
    fn begin_operation(&mut self, serial: u64, token: u64) {
        let ctx = &mut *self.ctx;
        let slow = if ctx.healed { OPERATION_MS_MAX } else { ctx.plan.operation_ms_max };
        let wait = ctx.rng.between(1, slow);
        ctx.for_daemon(self.host.at, wait, DaemonEvent::Work { serial, token });
    }

    /// Cancels the operation of a flow's state and terminates its child flows.
    fn cancel(&mut self, serial: u64) {
        let Some(daemon) = &mut self.host.daemon else { return };
        if let Some(level) = daemon.level(serial) {
            daemon.flows.truncate(level + 1);
        }
        let left = daemon.flow_mut(serial).and_then(|flow| flow.work.take());
        if let Some(work) = left.filter(|work| work.token % LATE_ANSWERS == 0) {
            let wait = LATE_MS[work.token as usize / 7 % LATE_MS.len()];
            let event = DaemonEvent::Late { serial, visit: work.visit };
            self.ctx.for_daemon(self.host.at, wait, event);
        }
    }

    fn run_child(&mut self, input: FlowInput, child_of: ChildOf) {
        let local = self.local();
        let serial = self.ctx.next_serial();
        let disk = &mut self.host.disk;
        let last = child_of.resumes().then(|| disk.last_record(flows::id_of(&input))).flatten();
        let own = (serial.to_string(), local);
        let begun = Frame::child((input, child_of), last, own, disk);
        self.push(serial, begun);
    }

    fn local(&self) -> Local {
        let dynamic = self.host.daemon.as_ref().map(|daemon| daemon.core.dynamic());
        let drain = self.host.daemon.as_ref().map(|daemon| &daemon.core).and_then(|core| {
            let reports = core.reports(self.host.local(self.ctx));
            Drain::plan(core.id(), (core.cluster(), core.dynamic()), |id| reports.get(id))
        });
        Local {
            node: self.host.name.clone(),
            postgres_runs: self.host.postgres.runs(),
            creation: match self.host.daemon.as_ref().and_then(|it| it.flows[0].frame.cutover()) {
                Some(_) => Creation { methods: vec!["backup".into()], ..Creation::default() },
                None => self.ctx.plan.creation(),
            },
            primary_start_timeout_ms: dynamic.map_or(0, |it| it.primary_start_timeout_ms),
            restart_timeout_ms: None,
            drain,
            fast_stop_ms: dynamic.map_or(FAST_STOP_MS_MAX, |d| d.fast_stop_ms(true)),
        }
    }

    /// Removes a finished flow and passes its result to the parent. Without one, the daemon exits.
    fn end(&mut self, serial: u64, result: Result<Report, Problem>) {
        let Some(daemon) = &mut self.host.daemon else { return };
        daemon.rollout.take_if(|flow| flow.serial == serial);
        let Some(level) = daemon.level(serial) else { return };
        if level == 0 {
            recovery::check_stop_was_requested(self.checks, self.host);
            pooler::release(self.host, self.ctx);
            self.host.kill_daemon("a stop was requested", self.network, self.ctx);
            // The start is ignored if the daemon must stay down.
            return self.ctx.on_host(self.host.at, 100, HostEvent::StartDaemon);
        }
        daemon.flows.truncate(level);
        let parent = &daemon.flows[level - 1];
        let (parent, visit) = (parent.serial, parent.frame.machine().visit());
        self.answer(parent, Answer::of(visit, result));
    }

    /// Terminates a daemon whose journal write failed or that crashed during the write. No effect
    /// of the step has been executed.
    pub(crate) fn fence(&mut self, problem: &io::Error) {
        if JournalFate::of(problem) == Some(JournalFate::Refuses) {
            self.ctx.log(self.host.at, "could not write the journal; fencing this node");
            self.host.end_postgres(false, self.ctx);
        }
        self.host.kill_daemon(&problem.to_string(), self.network, self.ctx);
        let wait = self.ctx.rng.between(200, 3000);
        self.ctx.on_host(self.host.at, wait, HostEvent::StartDaemon);
    }
}
