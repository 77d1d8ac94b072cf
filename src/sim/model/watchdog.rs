//! The watchdog device behind a guard: it resets the machine when no renewal of the lease was answered in time, also
//! while everything on the machine stands still. It is told what the daemon tells one, by the same values.
use crate::engine::context::Context;
use crate::engine::event::Event;
use surus_pure::cluster::Millis;
use surus_pure::config;
use surus_pure::watchdog::Countdown;

/// An open device.
#[derive(Clone, Debug, PartialEq)]
pub struct Watchdog {
    /// Its timeout.
    pub countdown: Countdown,
    /// The number of its host.
    at: usize,
    /// The real time at which it resets the machine, in ms.
    resets_at: Millis,
    /// The real time of its next event, in ms; others are void.
    wakes_at: Millis,
}

/// The section `watchdog` of every node's file.
fn section() -> config::Watchdog {
    config::Watchdog { mode: String::from("automatic"), ..config::Watchdog::default() }
}

impl Watchdog {
    /// Opens the device of the host with this number; `None` where the ttl leaves no time for one.
    pub fn open(at: usize, ttl_ms: Millis, ctx: &mut Context) -> Option<Watchdog> {
        let countdown = Countdown::new(&section(), ttl_ms).ok()?;
        let resets_at = ctx.now + countdown.timeout_ms();
        let mut device = Watchdog { countdown, at, resets_at, wakes_at: resets_at };
        device.set_timer(ctx);
        Some(device)
    }

    /// Takes the timeout for another ttl, from the next feed on; false where it is to be closed.
    pub fn follow_ttl(&mut self, ttl_ms: Millis) -> bool {
        if self.countdown.ttl_ms != ttl_ms {
            let unchanged = Countdown { ttl_ms, ..self.countdown };
            self.countdown = Countdown::new(&section(), ttl_ms).unwrap_or(unchanged);
        }
        self.countdown.may_stay(&section())
    }

    /// Begins to count anew, under a lease with this deadline. Both times are on the host's own clock.
    pub fn feed(&mut self, deadline: Millis, local: Millis, ctx: &mut Context) {
        let Some(seconds) = self.countdown.lasts_s(deadline, local) else { return };
        self.resets_at = ctx.now + seconds.unsigned_abs() * 1000;
        // One event is enough, unless the timeout became shorter.
        if !(ctx.now..=self.resets_at).contains(&self.wakes_at) {
            self.set_timer(ctx);
        }
    }

    /// Its event is due: true when the machine is reset now.
    pub fn is_over(&mut self, ctx: &mut Context) -> bool {
        let is_due = self.wakes_at == ctx.now;
        if is_due && ctx.now < self.resets_at {
            self.set_timer(ctx);
            return false;
        }
        is_due
    }

    fn set_timer(&mut self, ctx: &mut Context) {
        self.wakes_at = self.resets_at;
        ctx.after(self.resets_at - ctx.now, Event::Watchdog { node: self.at });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::Plan;

    /// The time at which a device resets its machine, under a ttl of ten seconds, when renewals are answered at these
    /// times, each so long after it was sent.
    fn resets_at(answered_at: &[Millis], took_ms: Millis) -> Millis {
        let mut ctx = Context::new(Plan::quiet(1, 1));
        let mut device = Watchdog::open(0, 10_000, &mut ctx).expect("there is time for one");
        for at in answered_at {
            while ctx.next_at() <= *at {
                ctx.next_event();
                assert!(!device.is_over(&mut ctx), "it was fed in time");
            }
            ctx.now = *at;
            let local = 1_000_000 + at;
            device.feed(local - took_ms + 4_500, local, &mut ctx);
        }
        while ctx.next_event().is_some() {
            if device.is_over(&mut ctx) {
                return ctx.now;
            }
        }
        unreachable!("an open device always has an event")
    }

    #[test]
    fn a_device_resets_its_machine_a_timeout_after_the_last_renewal() {
        assert_eq!(resets_at(&[], 0), 6_000);
        assert_eq!(resets_at(&[1_000, 5_999, 7_000], 0), 13_000);
        assert_eq!(resets_at(&[1_000], 7_500), 3_000, "the lease is over soon after");
        assert_eq!(resets_at(&[1_000], 9_500), 6_000, "too late: it was not fed");
    }

    #[test]
    fn a_device_follows_the_ttl_while_that_leaves_it_time() {
        let mut ctx = Context::new(Plan::quiet(1, 1));
        let mut device = Watchdog::open(0, 10_000, &mut ctx).expect("there is time for one");
        assert!(device.follow_ttl(30_000));
        assert_eq!(device.countdown, Countdown { ttl_ms: 30_000, timeout_s: 25 });
        assert!(!device.follow_ttl(2_000));
    }
}
