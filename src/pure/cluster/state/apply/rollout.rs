//! Applies the changes of a rolling restart to its record, and logs them as events.
use crate::cluster::state::command::Outcome;
use crate::cluster::state::events::Event;
use crate::cluster::state::rollout::{
    Change, Restarted, RollingRestart, Stage, Status, Step, Turn, Way,
};
use crate::cluster::state::{ClusterState, FailoverRequest};
use crate::postgres::wal::lsn::Lsn;

/// The changed record and the description of the change, if it is worth an event; or a refusal.
type Changed = Result<(RollingRestart, Option<String>), &'static str>;

impl ClusterState {
    pub(super) fn change_rollout(&mut self, index: u64, change: Change) -> Outcome {
        if let (Change::Start { .. }, Err(why)) = (&change, self.check_no_cutover()) {
            return Outcome::refused(why);
        }
        let (restart, what) = match self.changed_rollout(change) {
            Ok(changed) => changed,
            Err(why) => return Outcome::refused(why),
        };
        self.rollout = Some(Box::new(RollingRestart { version: index, ..restart }));
        if let Some(what) = what {
            let what = format!("rolling restart: {what}");
            self.record_event(Event { what, ..Event::default() });
        }
        Outcome::Done
    }

    fn changed_rollout(&mut self, change: Change) -> Changed {
        let known = self.rollout.as_deref();
        let active = known.filter(|it| it.is_active()).cloned();
        match (change, active) {
            (Change::Start { .. }, Some(_)) => Err("a rolling restart is already in progress"),
            (Change::Start { version, options }, None)
                if version == known.map_or(0, |it| it.version) =>
            {
                Ok((RollingRestart::started(known, options), None))
            }
            (Change::Cancel, _) => {
                let open = known.filter(|it| it.is_active() || it.halt_reason().is_some());
                open.cloned().map(cancelled).ok_or("no rolling restart is in progress")
            }
            (Change::Halt { version, reason }, Some(restart)) if version == restart.version => {
                let what = format!("halted: {reason}");
                Ok((RollingRestart { status: Status::Halted { reason }, ..restart }, Some(what)))
            }
            (Change::Step { epoch, version, step }, Some(mut restart))
                if version == restart.version
                    && self.lease.as_ref().is_some_and(|lease| lease.epoch == epoch)
                    && !self.is_paused() =>
            {
                let what = self.take_step(&mut restart, step)?;
                Ok((restart, what))
            }
            _ => Err("the rolling restart or the leader has changed in the meantime"),
        }
    }

    fn take_step(
        &mut self,
        restart: &mut RollingRestart,
        step: Step,
    ) -> Result<Option<String>, &'static str> {
        let mut enter = |stage| restart.turn.iter_mut().for_each(|turn| turn.stage = stage);
        Ok(match step {
            Step::Lead => {
                enter(Stage::Returning);
                let is_first = std::mem::replace(&mut restart.epoch, self.epoch) == 0;
                is_first.then(|| "started".into())
            }
            Step::Begin { request: Some(_), .. } if self.failover.is_some() => {
                return Err("another switchover or failover has been requested");
            }
            Step::Begin { turn, request } => Some(self.begin_turn(restart, turn, request)),
            Step::Restart => {
                enter(Stage::Ordered);
                restart.turn.as_ref().map(|turn| format!("restarting {}", turn.name))
            }
            Step::Started => {
                enter(Stage::Returning);
                None
            }
            Step::Finish { position } => end_turn(restart, Some(position)),
            Step::Skip => end_turn(restart, None),
            Step::Complete => {
                restart.status = Status::Done;
                Some("done".into())
            }
        })
    }

    fn begin_turn(
        &mut self,
        restart: &mut RollingRestart,
        turn: Turn,
        request: Option<FailoverRequest>,
    ) -> String {
        let (name, to) = (&turn.name, request.as_ref().and_then(|it| it.candidate.as_deref()));
        let what = match to {
            Some(to) => format!("switching over from {name} to {to}"),
            None if turn.way == Way::Replica => format!("draining {name}"),
            None => format!("restarting the leader {name} in place"),
        };
        restart.home = match turn.way {
            Way::Switchover if restart.options.switch_back => restart.home.or(Some(turn.member)),
            Way::SwitchBack => None,
            _ => restart.home,
        };
        restart.turn = Some(turn);
        if let Some(request) = request {
            self.set_failover(request);
        }
        what
    }
}

/// Returns the cancelled record. A member that may have stopped is awaited first.
fn cancelled(restart: RollingRestart) -> (RollingRestart, Option<String>) {
    let may_be_down = restart.turn.as_ref().is_some_and(|turn| turn.stage != Stage::Draining);
    if may_be_down && restart.is_active() && restart.epoch != 0 {
        return (RollingRestart { status: Status::Cancelling, ..restart }, None);
    }
    let restart = RollingRestart { status: Status::Cancelled, turn: None, ..restart };
    (restart, Some("cancelled".into()))
}

/// Ends the turn. `position` is the end of the leader's WAL if the member was restarted.
fn end_turn(restart: &mut RollingRestart, position: Option<Lsn>) -> Option<String> {
    let Turn { member, name, way, config_version, .. } = restart.turn.take()?;
    let mut what = match position {
        Some(_) => format!("{name} is back"),
        None => format!("the turn of {name} ended without a restart"),
    };
    if position.is_some() {
        if way == Way::Lowering {
            // The replicas that were restarted earlier still have the higher limits.
            (restart.done, restart.lowered_at) = (Vec::new(), position);
        }
        restart.done.retain(|done| done.member != member);
        restart.done.push(Restarted { member, name, config_version });
    }
    if restart.status == Status::Cancelling {
        restart.status = Status::Cancelled;
        what.push_str("; cancelled");
    }
    Some(what)
}
