//! Wakes a thread once per pulse. The reactor's timer would wake it several times, to advance each
//! level of its timer wheel.
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use tokio::sync::oneshot;

use crate::os::clock;
use crate::os::ticker::Ticker;

/// Compensates for rounding down both the clock and the remaining time to milliseconds.
const ROUNDING_MS: u64 = 2;

thread_local! {
    /// The timer of this thread, while [`run_timer`] runs on it.
    static TIMER: RefCell<Option<Timer>> = const { RefCell::new(None) };
}

struct Timer {
    ticker: Ticker,
    /// The sleeping tasks by their wakeup time. Dropping a sender wakes its task.
    sleepers: BTreeMap<Instant, Vec<oneshot::Sender<()>>>,
}

impl Timer {
    fn add(&mut self, at: Instant) -> io::Result<oneshot::Receiver<()>> {
        if self.sleepers.first_key_value().is_none_or(|(first, _)| at < *first) {
            self.set(at)?;
        }
        let (sender, receiver) = oneshot::channel();
        self.sleepers.entry(at).or_default().push(sender);
        Ok(receiver)
    }

    fn set(&mut self, at: Instant) -> io::Result<()> {
        let remaining = at.saturating_duration_since(Instant::now());
        self.ticker.set_once(clock::now() + remaining.as_millis() as u64 + ROUNDING_MS)
    }

    /// Wakes the tasks that are due. Is ready only after an error.
    fn poll(&mut self, task: &mut Context<'_>) -> Poll<io::Result<()>> {
        loop {
            ready!(self.ticker.poll_tick(task))?;
            let now = Instant::now();
            self.sleepers.retain(|at, _| *at > now);
            if let Some((&first, _)) = self.sleepers.first_key_value() {
                self.set(first)?;
            }
        }
    }
}

/// Serves the waits of this thread for a pulse. Without it, they use the reactor's timer.
pub(crate) async fn run_timer() {
    if let Err(error) = serve().await {
        tracing::debug!(%error, "the timer of the periodic tasks failed");
    }
    TIMER.set(None);
}

async fn serve() -> io::Result<()> {
    TIMER.set(Some(Timer { ticker: Ticker::new(Duration::ZERO)?, sleepers: BTreeMap::new() }));
    poll_fn(|task| {
        TIMER.with_borrow_mut(|timer| timer.as_mut().map_or(Poll::Pending, |it| it.poll(task)))
    })
    .await
}

pub(super) async fn sleep_until(at: Instant) {
    if let Some(Ok(woken)) = TIMER.with_borrow_mut(|timer| timer.as_mut().map(|it| it.add(at))) {
        woken.await.ok();
    }
    if Instant::now() < at {
        tokio::time::sleep_until(at.into()).await;
    }
}

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;
    use tokio::time::timeout;

    use super::*;

    fn sleeper_count() -> Option<usize> {
        TIMER.with_borrow(|timer| Some(timer.as_ref()?.sleepers.values().map(Vec::len).sum()))
    }

    #[tokio::test]
    async fn earlier_sleeper_is_not_delayed_by_later_one() {
        let start = Instant::now();
        let sleep = |ms: u64| async move {
            let at = start + Duration::from_millis(ms);
            sleep_until(at).await;
            assert!(Instant::now() >= at);
        };
        let short = timeout(Duration::from_secs(60), join_all([40, 20, 20, 60].map(sleep)));
        tokio::select! {
            biased;
            () = run_timer() => panic!("the timer has failed"),
            () = sleep(3_600_000) => panic!("the long sleep has ended"),
            ended = short => drop(ended.expect("the short sleeps end")),
        }
        assert_eq!(sleeper_count(), Some(1));
    }

    #[tokio::test]
    async fn sleep_continues_after_timer_has_failed() {
        let at = Instant::now() + Duration::from_millis(50);
        let fail = async { TIMER.set(None) };
        tokio::select! {
            biased;
            () = run_timer() => panic!("the timer has failed"),
            _ = async { tokio::join!(biased; sleep_until(at), fail) } => {}
        }
        assert!(Instant::now() >= at);
    }
}
