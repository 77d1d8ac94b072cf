//! A periodic timer based on timerfd.
//!
//! It wakes a sleeping reactor once per tick. The reactor's built-in timer would wake it about
//! three times: to advance the timer wheel, to fire the timer and to wake itself. An idle node does
//! little besides ticking, so this accounts for a quarter of its cost.
use std::io;
use std::os::fd::OwnedFd;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create,
    timerfd_settime,
};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

/// Ticks until it is dropped. Several missed ticks are merged into one.
pub struct Ticker {
    fd: AsyncFd<OwnedFd>,
    every: Duration,
}

impl Ticker {
    /// Creates a ticker whose first tick comes after `every`. Requires a running reactor.
    ///
    /// # Errors
    /// Returns an error if the timer cannot be created, for example because no descriptors are
    /// available.
    pub fn new(every: Duration) -> io::Result<Ticker> {
        let flags = TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC;
        let fd = timerfd_create(TimerfdClockId::Boottime, flags)?;
        // SAFETY: the AsyncFd owns the descriptor from here on and closes it only when it is
        // dropped.
        let fd = unsafe { AsyncFd::register_with_interest(fd, Interest::READABLE)? };
        let mut ticker = Ticker { fd, every: Duration::ZERO };
        ticker.set(every)?;
        Ok(ticker)
    }

    /// Changes the interval. Does nothing if the interval is unchanged.
    ///
    /// # Errors
    /// Returns an error if the kernel rejects the interval.
    pub fn set(&mut self, every: Duration) -> io::Result<()> {
        if every == self.every {
            return Ok(());
        }
        let time =
            Timespec { tv_sec: every.as_secs() as i64, tv_nsec: i64::from(every.subsec_nanos()) };
        let wanted = Itimerspec { it_interval: time, it_value: time };
        timerfd_settime(self.fd.get_ref(), TimerfdTimerFlags::empty(), &wanted)?;
        self.every = every;
        Ok(())
    }

    /// Waits for the next tick. Returns immediately if a tick was missed.
    ///
    /// # Errors
    /// Returns an error if the reactor is shutting down.
    #[cfg(test)]
    pub async fn tick(&self) -> io::Result<()> {
        std::future::poll_fn(|task| self.poll_tick(task)).await
    }

    /// Replaces the periodic ticks by a single tick at `at_ms` on CLOCK_BOOTTIME.
    pub(crate) fn set_once(&mut self, at_ms: u64) -> io::Result<()> {
        let it_value = Duration::from_millis(at_ms).try_into().map_err(io::Error::other)?;
        let wanted = Itimerspec { it_interval: Timespec::default(), it_value };
        timerfd_settime(self.fd.get_ref(), TimerfdTimerFlags::ABSTIME, &wanted)?;
        self.every = Duration::ZERO;
        Ok(())
    }

    /// Polls for the next tick, which is ready immediately if a tick was missed.
    pub(crate) fn poll_tick(&self, task: &mut Context<'_>) -> Poll<io::Result<()>> {
        loop {
            let mut ready = ready!(self.fd.poll_read_ready(task))?;
            let mut count = [0; 8];
            let read = ready.try_io(|fd| Ok(rustix::io::read(fd.get_ref(), &mut count)?));
            if let Ok(read) = read {
                // One read consumes all expirations, so the next call need not try another.
                ready.clear_ready();
                return Poll::Ready(read.map(|_| ()));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Instant;

    #[tokio::test]
    async fn ticker_follows_initial_and_changed_interval() {
        let started = Instant::now();
        let mut ticker = Ticker::new(Duration::from_millis(20)).expect("a timer");
        for _ in 0..5 {
            ticker.tick().await.expect("a tick");
        }
        let took = started.elapsed();
        assert!(took >= Duration::from_millis(99), "{took:?}");
        ticker.set(Duration::from_secs(3600)).expect("the interval is set");
        let next = tokio::time::timeout(Duration::from_millis(100), ticker.tick()).await;
        assert!(next.is_err(), "the old interval no longer applies");
    }

    #[tokio::test]
    async fn missed_ticks_are_merged() {
        let ticker = Ticker::new(Duration::from_millis(20)).expect("a timer");
        std::thread::sleep(Duration::from_millis(200));
        let started = Instant::now();
        // The second tick may come immediately, but a full interval separates it from the third.
        for _ in 0..3 {
            ticker.tick().await.expect("a tick");
        }
        let took = started.elapsed();
        assert!(
            took >= Duration::from_millis(19),
            "missed ticks were delivered separately: {took:?}"
        );
    }

    /// A lowered ttl requires more frequent renewals immediately.
    #[tokio::test]
    async fn shorter_interval_applies_immediately() {
        let mut ticker = Ticker::new(Duration::from_secs(3600)).expect("a timer");
        ticker.set(Duration::from_millis(1)).expect("the interval is set");
        let next = tokio::time::timeout(Duration::from_secs(60), ticker.tick()).await;
        assert!(next.is_ok_and(|tick| tick.is_ok()));
    }
}
