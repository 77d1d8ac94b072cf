//! Limits password guessing: every wrong password is delayed, and repeated failures block the
//! address (SEC-25).
use std::collections::BTreeMap;
use std::iter;
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use crate::rest::server::connection_limit::network_of;

/// Delay before the response to a wrong password.
pub const DELAY: Duration = Duration::from_millis(200);
/// Number of wrong passwords within one [`WINDOW`] that blocks an address for another window.
const MAX: u32 = 10;
/// The corresponding limit for one IPv6 network.
const PER_NETWORK_MAX: u32 = 100;
const WINDOW: Duration = Duration::from_secs(60);
const ADDRESSES_MAX: usize = 1024;
const LOG_INTERVAL: Duration = Duration::from_secs(1);

/// Number of wrong passwords since this process started.
static TOTAL: AtomicU64 = AtomicU64::new(0);

/// Returns the number of wrong passwords since this process started, for the metrics.
pub fn total() -> u64 {
    TOTAL.load(Ordering::Relaxed)
}

/// Returns the address and, for IPv6, its network, each with its limit.
fn limits(address: IpAddr) -> impl Iterator<Item = (IpAddr, u32)> {
    let network = network_of(address).map(|network| (network, PER_NETWORK_MAX));
    iter::once((address, MAX)).chain(network)
}

#[derive(Default)]
struct Inner {
    /// For each address, the start of its window and the number of wrong passwords in it.
    failures: BTreeMap<IpAddr, (Instant, u32)>,
    logged_at: Option<Instant>,
    unlogged: u32,
}

/// Counts wrong passwords by address.
#[derive(Default)]
pub struct Guesses(Mutex<Inner>);

impl Inner {
    /// Evicts the address with the oldest window if there is no capacity for `address`.
    fn evict_if_full(&mut self, address: IpAddr) {
        if self.failures.len() < ADDRESSES_MAX || self.failures.contains_key(&address) {
            return;
        }
        let oldest = self.failures.iter().min_by_key(|(_, (since, _))| *since).map(|(at, _)| *at);
        if let Some(oldest) = oldest {
            self.failures.remove(&oldest);
        }
    }
}

impl Guesses {
    /// Returns true if this address or its network has sent too many wrong passwords. A preferred
    /// address is exempt from the network limit, so that other hosts cannot lock it out.
    pub fn is_blocked(&self, address: IpAddr, is_preferred: bool, now: Instant) -> bool {
        let mut inner = self.lock();
        inner.failures.retain(|_, (since, _)| now < *since + WINDOW);
        let count = |at: IpAddr| inner.failures.get(&at).map_or(0, |(_, count)| *count);
        let applies = |at: IpAddr| at == address || !is_preferred;
        limits(address).any(|(at, max)| applies(at) && count(at) >= max)
    }

    /// Records a wrong password. At most once a second, returns the count since the last log line.
    pub fn record_failure(&self, address: IpAddr, now: Instant) -> Option<u32> {
        TOTAL.fetch_add(1, Ordering::Relaxed);
        let mut inner = self.lock();
        for (at, max) in limits(address) {
            inner.evict_if_full(at);
            let (since, count) = inner.failures.entry(at).or_insert((now, 0));
            *count += 1;
            if *count == max {
                *since = now;
            }
        }
        inner.unlogged += 1;
        if inner.logged_at.is_some_and(|at| now < at + LOG_INTERVAL) {
            return None;
        }
        inner.logged_at = Some(now);
        Some(std::mem::take(&mut inner.unlogged))
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Spec: SEC-25.
    #[test]
    fn tenth_wrong_password_in_a_minute_blocks_address() {
        let (guesses, start) = (Guesses::default(), Instant::now());
        let at = |s: u64| start + Duration::from_secs(s);
        let one = IpAddr::from([10, 0, 0, 1]);
        let logged: Vec<_> =
            (0..10).filter_map(|n| guesses.record_failure(one, at(n / 4))).collect();
        assert_eq!(logged, [1, 4, 4], "one log line per second");
        let is_blocked = |address, s| guesses.is_blocked(address, true, at(s));
        assert!(is_blocked(one, 50) && !is_blocked([10, 0, 0, 2].into(), 3));
        assert!(!is_blocked(one, 70));
        for n in 0..9 {
            guesses.record_failure(one, at(70 + 10 * n));
            assert!(!is_blocked(one, 70 + 10 * n), "nine failures do not block the address");
        }
    }

    /// An IPv6 host can use a different address for each guess.
    /// Spec: SEC-25.
    #[test]
    fn ipv6_network_is_blocked_after_100_failures() {
        let (guesses, now) = (Guesses::default(), Instant::now());
        let at = |network: u16, host: u16| IpAddr::from([0xfd00, 0, 0, network, 0, 0, 0, host]);
        let blocked_after = (0..).find(|n| {
            guesses.record_failure(at(1, *n), now);
            guesses.is_blocked(at(1, 0xffff), false, now)
        });
        assert_eq!((blocked_after, guesses.is_blocked(at(2, 1), false, now)), (Some(99), false));
    }

    /// Guesses from many networks must neither exhaust memory nor evict newer entries first.
    #[test]
    fn oldest_addresses_are_evicted_at_capacity() {
        let (guesses, start) = (Guesses::default(), Instant::now());
        let after = |s: u64| start + Duration::from_secs(s);
        let flood = |networks: std::ops::Range<u16>, s| {
            for network in networks {
                guesses.record_failure(IpAddr::from([0xfd00, 0, 0, network, 0, 0, 0, 1]), after(s));
            }
        };
        let one = IpAddr::from([10, 0, 0, 1]);
        flood(0..1000, 0);
        for _ in 0..MAX {
            guesses.record_failure(one, after(1));
        }
        flood(1000..1400, 2);
        assert!(guesses.is_blocked(one, true, after(2)));
        assert_eq!(guesses.lock().failures.len(), ADDRESSES_MAX);
    }

    /// The block lasts a full window, however late in the first window the last guess was.
    #[test]
    fn block_lasts_a_full_window() {
        let (guesses, start) = (Guesses::default(), Instant::now());
        let one = IpAddr::from([10, 0, 0, 1]);
        for s in [0, 0, 0, 0, 0, 0, 0, 0, 0, 55] {
            guesses.record_failure(one, start + Duration::from_secs(s));
        }
        let is_blocked = |s| guesses.is_blocked(one, true, start + Duration::from_secs(s));
        assert_eq!([60, 114, 115].map(is_blocked), [true, true, false]);
    }
}
