//! The simulated watchdog that backs up a guard. It resets the host if no lease renewal is
//! acknowledged in time, even while the entire host is stalled. It uses the daemon's timing code.
use crate::engine::context::Context;
use crate::engine::event::Event;
use surus_pure::cluster::Millis;
use surus_pure::config;
use surus_pure::watchdog::Countdown;

#[derive(Clone, Debug, PartialEq)]
pub struct Watchdog {
    /// The device's timeout.
    pub countdown: Countdown,
    /// The number of the device's host.
    at: usize,
    /// The real time in ms at which the device resets the host.
    resets_at: Millis,
    /// The real time in ms of the device's next timer event. Events at other times are ignored.
    wakes_at: Millis,
}

/// Returns the `watchdog` section of every node's configuration file.
fn section() -> config::Watchdog {
    config::Watchdog { mode: String::from("automatic"), ..config::Watchdog::default() }
}

impl Watchdog {
    /// Opens the device of host `at`. Returns `None` if `ttl` is too short for a watchdog.
    pub fn open(at: usize, ttl_ms: Millis, ctx: &mut Context) -> Option<Watchdog> {
        let countdown = Countdown::new(&section(), ttl_ms).ok()?;
        let resets_at = ctx.now + countdown.timeout_ms();
        let mut device = Watchdog { countdown, at, resets_at, wakes_at: resets_at };
        device.set_timer(ctx);
        Some(device)
    }

    /// Adjusts the timeout to a new `ttl`, effective from the next feed. Returns false if the
    /// device must be closed.
    pub fn follow_ttl(&mut self, ttl_ms: Millis) -> bool {
        if self.countdown.ttl_ms != ttl_ms {
            let unchanged = Countdown { ttl_ms, ..self.countdown };
            self.countdown = Countdown::new(&section(), ttl_ms).unwrap_or(unchanged);
        }
        self.countdown.may_stay_open(&section())
    }

    /// Restarts the countdown under a lease with this deadline. Both times are on the host's clock.
    pub fn feed(&mut self, deadline: Millis, local: Millis, ctx: &mut Context) {
        let Some(seconds) = self.countdown.remaining_s(deadline, local) else { return };
        self.resets_at = ctx.now + seconds.unsigned_abs() * 1000;
        // One timer event is enough, unless the timeout became shorter.
        if !(ctx.now..=self.resets_at).contains(&self.wakes_at) {
            self.set_timer(ctx);
        }
    }

    /// Handles a timer event. Returns true if the host is reset now.
    pub fn has_expired(&mut self, ctx: &mut Context) -> bool {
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

    /// Returns the time at which a device resets its host under a `ttl` of ten seconds. Renewals
    /// are acknowledged at the times `answered_at`, each `took_ms` after it was sent.
    fn resets_at(answered_at: &[Millis], took_ms: Millis) -> Millis {
        let mut ctx = Context::new(Plan::quiet(1, 1));
        let mut device = Watchdog::open(0, 10_000, &mut ctx).expect("the ttl is long enough");
        for at in answered_at {
            while ctx.next_at() <= *at {
                ctx.next_event();
                assert!(!device.has_expired(&mut ctx), "the device was fed in time");
            }
            ctx.now = *at;
            let local = 1_000_000 + at;
            device.feed(local - took_ms + 4_500, local, &mut ctx);
        }
        while ctx.next_event().is_some() {
            if device.has_expired(&mut ctx) {
                return ctx.now;
            }
        }
        unreachable!("an open device always has an event")
    }

    #[test]
    fn device_resets_host_one_timeout_after_last_renewal() {
        assert_eq!(resets_at(&[], 0), 6_000);
        assert_eq!(resets_at(&[1_000, 5_999, 7_000], 0), 13_000);
        assert_eq!(resets_at(&[1_000], 7_500), 3_000, "the lease expires soon afterwards");
        assert_eq!(
            resets_at(&[1_000], 9_500),
            6_000,
            "the acknowledgment was too late to feed the device"
        );
    }

    #[test]
    fn device_follows_ttl_while_ttl_is_long_enough() {
        let mut ctx = Context::new(Plan::quiet(1, 1));
        let mut device = Watchdog::open(0, 10_000, &mut ctx).expect("the ttl is long enough");
        assert!(device.follow_ttl(30_000));
        assert_eq!(device.countdown, Countdown { ttl_ms: 30_000, timeout_s: 25 });
        assert!(!device.follow_ttl(2_000));
    }
}
