//! Schedules the daemon's ticks, so that an idle follower wakes up only for messages.
//!
//! Such a follower's ticks only advance its election timer, which the next heartbeat resets. They
//! are therefore postponed, and dropped when that heartbeat arrives. If it does not arrive, they
//! are delivered together, and the election starts at the same time as with punctual ticks.
use super::context::TICKS_PER_WAKEUP;
use super::raft::group::ELECTION_TICKS;
use crate::cluster::Millis;

/// The number of ticks after a heartbeat that may be postponed. Heartbeats are two ticks apart.
const POSTPONED_MAX: u64 = 3;
const _: () = assert!(POSTPONED_MAX * TICKS_PER_WAKEUP < ELECTION_TICKS as u64);

/// A period in which ticks only advance the election timer.
#[derive(Clone, Copy, Debug)]
pub struct Idle {
    pub(super) heartbeat_at: Millis,
    /// The time from which a tick has other work.
    pub(super) work_at: Millis,
}

/// The times of a node's ticks. They keep their phase, because followers whose ticks were aligned
/// with the heartbeats would often start an election at the same moment.
#[derive(Debug, Default)]
pub struct TickSchedule {
    every: Millis,
    /// The regular time of the first tick that was neither delivered nor dropped.
    next: Millis,
    /// The number of ticks from `next` on for which the node does not wake up.
    postponed: u64,
}

impl TickSchedule {
    /// Returns the number of ticks to deliver now. Ticks that a stalled node missed count as one.
    /// `idle` is the node's state after its latest input.
    pub fn take_due(&mut self, now: Millis, idle: Option<Idle>) -> u64 {
        let every = self.every.max(1);
        let ticks_until = |next, time: Millis| (time + 1).saturating_sub(next).div_ceil(every);
        let was_postponed = std::mem::take(&mut self.postponed);
        if let Some(Idle { heartbeat_at, work_at }) = idle {
            self.next += every * ticks_until(self.next, heartbeat_at);
            let last = work_at.saturating_sub(1).min(heartbeat_at + POSTPONED_MAX * every);
            self.postponed = ticks_until(self.next, last);
        }
        if now < self.wake_at() {
            return 0;
        }
        let due = ticks_until(self.next, now);
        (self.next, self.postponed) = (self.next + due * every, 0);
        // A new term or role has reset the election timer as well.
        due.min(if idle.is_some() { was_postponed + 1 } else { 1 })
    }

    /// Sets the interval. A new interval counts from `now`.
    pub fn set_interval(&mut self, now: Millis, every: Millis) {
        if every != self.every {
            *self = TickSchedule { every, next: now + every, postponed: 0 };
        }
    }

    /// Returns the time at which [`TickSchedule::take_due`] must be called if no input arrives.
    pub fn wake_at(&self) -> Millis {
        self.next + self.postponed * self.every
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::NEVER;

    /// Returns the delivery times of the first five ticks. Their regular times are the multiples of
    /// 200 ms. Heartbeats arrive every 400 ms, from `phase` until 4,000 ms later.
    fn deliveries(phase: Millis, work_at: Millis) -> Vec<Millis> {
        let (mut schedule, mut idle, mut times) = (TickSchedule::default(), None, Vec::new());
        schedule.set_interval(0, 200);
        for now in phase..6_000 {
            let is_heartbeat = now <= phase + 4_000 && now % 400 == phase;
            if is_heartbeat {
                idle = Some(Idle { heartbeat_at: now, work_at });
            }
            if is_heartbeat || now >= schedule.wake_at() {
                times.extend((0..schedule.take_due(now, idle)).map(|_| now));
            }
        }
        times[..5].to_vec()
    }

    /// The fifth tick after the last heartbeat is the first that can start an election.
    #[test]
    fn idle_follower_gets_no_tick_until_heartbeats_stop() {
        for phase in 0..200 {
            assert_eq!(deliveries(phase, NEVER), [4_800, 4_800, 4_800, 4_800, 5_000], "{phase}");
        }
    }

    #[test]
    fn renewal_is_not_postponed() {
        assert_eq!(deliveries(50, 1_000), [1_000, 1_200, 1_400, 1_600, 1_800]);
    }

    /// Otherwise a node would start an election as soon as it resumes.
    #[test]
    fn missed_ticks_count_as_one() {
        let mut schedule = TickSchedule::default();
        schedule.set_interval(0, 200);
        assert_eq!((schedule.take_due(9_050, None), schedule.wake_at()), (1, 9_200));
    }

    /// The node may have become the arbiter, and must send heartbeats.
    #[test]
    fn ticks_resume_when_node_is_no_longer_idle() {
        let mut schedule = TickSchedule::default();
        schedule.set_interval(0, 200);
        schedule.take_due(50, Some(Idle { heartbeat_at: 50, work_at: NEVER }));
        assert_eq!(schedule.wake_at(), 800);
        assert_eq!((schedule.take_due(410, None), schedule.wake_at()), (1, 600));
    }
}
