//! Delivers ticks to consensus according to its [`TickSchedule`].
use std::pin::Pin;
use std::task::{self, Poll, ready};

use actix::prelude::*;

use super::Consensus;
use crate::fatal::fence;
use crate::os::clock;
use crate::os::ticker::Ticker;
use surus_pure::cluster::Millis;
use surus_pure::consensus::io::Input;
use surus_pure::consensus::tick_schedule::TickSchedule;

/// A future that never completes. actix polls it after every batch of the actor's messages, so the
/// timer follows each change of the core's state.
pub(super) struct Ticks {
    schedule: TickSchedule,
    timer: Ticker,
    /// The time for which the timer is set.
    wake_at: Millis,
}

impl Ticks {
    pub(super) fn new(timer: Ticker, every: Millis) -> Ticks {
        let mut schedule = TickSchedule::default();
        schedule.set_interval(clock::now(), every);
        Ticks { schedule, timer, wake_at: 0 }
    }

    fn deliver(&mut self, actor: &mut Consensus) -> std::io::Result<()> {
        let now = clock::now();
        let idle = actor.core.idle();
        let due = self.schedule.take_due(now, idle);
        (0..due).for_each(|_| actor.handle_input(Input::Tick));
        // An idle follower gets no ticks, but must still follow a change of the ttl.
        if due > 0 || idle.is_some() {
            self.schedule.set_interval(now, actor.core.tick_every());
        }
        let wake_at = self.schedule.wake_at();
        if std::mem::replace(&mut self.wake_at, wake_at) != wake_at {
            self.timer.set_once(wake_at)?;
        }
        Ok(())
    }
}

impl ActorFuture<Consensus> for Ticks {
    type Output = ();

    fn poll(
        mut self: Pin<&mut Self>,
        actor: &mut Consensus,
        _: &mut Context<Consensus>,
        task: &mut task::Context<'_>,
    ) -> Poll<()> {
        loop {
            let result = match self.deliver(actor) {
                Ok(()) => ready!(self.timer.poll_tick(task)),
                failed => failed,
            };
            if let Err(error) = result {
                fence("the consensus timer failed", &error);
            }
        }
    }
}
