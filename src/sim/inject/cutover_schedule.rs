//! An operator who follows a schedule of restores and major upgrades, and ends every operation
//! once no expectation is left.
use std::collections::VecDeque;

use surus_pure::cluster::Millis;
use surus_pure::cluster::cutover::purpose::{BeforeDrop, Purpose};
use surus_pure::cluster::cutover::{Cutover, Restore, Stage, Step};

use super::cutover::{request, restore, upgrade};
use crate::check::Violation;
use crate::engine::world::World;
use crate::plan::cutover::{Request, Scheduled};

/// The interval at which a request without a visible effect is repeated, in ms.
const REPEAT_MS: Millis = 500;
/// The time in ms from the last scheduled event or long step until all requests are dropped.
const PATIENCE_MS: Millis = 30_000;
/// The time in ms from the last scheduled event or long step until the operation must have ended.
const END_MS_MAX: Millis = 140_000;

/// What the operator does about a request in the current stage.
enum Reaction {
    Wait,
    Start(Request),
    Propose(Step),
    /// The request has had its effect, or no longer applies.
    Proceed,
}

pub(crate) struct Operator {
    pending: VecDeque<Scheduled>,
    /// The ID of the last operation that the operator has seen start.
    started: Option<u64>,
    /// The time of the last proposal, and the version of the record then.
    proposed: Option<(Millis, u64)>,
}

impl Operator {
    pub(crate) fn new(schedule: &[Scheduled]) -> Operator {
        Operator { pending: schedule.iter().copied().collect(), started: None, proposed: None }
    }

    /// Makes the next request if it is due. Returns true if nothing is left to do.
    ///
    /// # Errors
    /// Returns a violation if an operation does not end after the faults.
    pub(crate) fn act(&mut self, world: &mut World) -> Result<bool, Violation> {
        let now = world.now();
        let calm_at = world.ctx.story_ends_at().max(world.ctx.long_steps.busy_at);
        if now > calm_at.saturating_add(PATIENCE_MS) {
            self.pending.clear();
        }
        let record = world.checks.state.as_ref().and_then(|state| state.cutover());
        let reaction = match (self.pending.front(), record.filter(|it| it.is_active())) {
            (None, None) => return Ok(true),
            (None, Some(record)) if now > calm_at.saturating_add(END_MS_MAX) => {
                let what = format!("the cutover stays in the stage {:?}", record.stage);
                return Err(Violation { promise: "P5", what });
            }
            (None, Some(_)) if world.ctx.has_expectations() => Reaction::Wait,
            (None, Some(record)) => conclude(record),
            (Some(next), _) if now < next.at_ms => Reaction::Wait,
            (Some(next), _) => self.react(next.request, record),
        };
        let (id, version) = (record.map(|it| it.id), record.map_or(0, |it| it.version));
        let is_recent = self.proposed.is_some_and(|(at, of)| of == version && now < at + REPEAT_MS);
        match reaction {
            Reaction::Proceed => {
                self.pending.pop_front();
                self.started = id;
            }
            Reaction::Start(request) if !is_recent => {
                self.proposed = Some((now, version));
                start(world, request);
            }
            Reaction::Propose(step) if !is_recent => {
                self.proposed = Some((now, version));
                request(world, step);
            }
            _ => {}
        }
        Ok(false)
    }

    fn react(&self, request: Request, record: Option<&Cutover>) -> Reaction {
        use Request::{Cancel, CancelSwitch, Drill, Finish, Overwrite, Restore, Switch, Undo};
        let is_start =
            matches!(request, Restore | Overwrite | Drill | Request::BeforeDrop | Request::Upgrade);
        if is_start && record.map(|it| it.id) != self.started {
            return Reaction::Proceed;
        }
        let Some(record) = record.filter(|it| it.is_active()) else {
            return if is_start { Reaction::Start(request) } else { Reaction::Proceed };
        };
        let is_released = record.successor.as_ref().is_some_and(|side| side.copy.is_some());
        match (request, record.stage) {
            _ if is_start => conclude(record),
            (_, Stage::Returning) | (Switch | Cancel | CancelSwitch, Stage::Switched) => {
                Reaction::Proceed
            }
            (Switch, Stage::Switching) => Reaction::Proceed,
            (Undo, _) if record.switches > 1 || record.is_undoing() => Reaction::Proceed,
            (Cancel, _) => Reaction::Propose(Step::Cancel),
            (CancelSwitch, Stage::Switching) if is_released => Reaction::Propose(Step::Cancel),
            (Switch | CancelSwitch, Stage::Ready) => Reaction::Propose(Step::Accept),
            (Undo, Stage::Switched) => Reaction::Propose(Step::Undo),
            (Undo | Finish, _) => conclude(record),
            _ => Reaction::Wait,
        }
    }
}

/// Ends an operation that waits for the operator.
fn conclude(record: &Cutover) -> Reaction {
    match record.stage {
        Stage::Ready => Reaction::Propose(Step::Cancel),
        Stage::Switched => Reaction::Propose(Step::Finish),
        _ => Reaction::Wait,
    }
}

/// Starts an operation, if the REST API would accept it. The replica is the next running server
/// after the lease holder.
fn start(world: &mut World, request: Request) {
    let (holder, count) = (world.holder(), world.hosts.len());
    let mut others = (1..=count).map(|offset| (holder.unwrap_or(0) + offset) % count);
    let is_replica = |at: &usize| {
        let host = &world.hosts[*at];
        holder != Some(*at) && host.daemon.is_some() && !host.member.witness
    };
    let Some(replica) = others.find(is_replica) else { return };
    let (overwrite, is_drill) = (request == Request::Overwrite, request == Request::Drill);
    match request {
        Request::Upgrade | Request::Drill if !world.is_healthy() => {}
        Request::Overwrite if world.leader().is_none() => {}
        Request::Upgrade => upgrade(world, replica),
        _ => {
            let wanted =
                BeforeDrop { candidates: vec![Default::default(); 3], ..Default::default() };
            let purpose =
                (request == Request::BeforeDrop).then(|| Box::new(Purpose::BeforeDrop(wanted)));
            let options =
                Restore { overwrite, is_drill, purpose, drain_ms: 500, ..Restore::default() };
            restore(world, replica, 5, options);
        }
    }
}
