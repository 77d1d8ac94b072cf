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
/// Number of wrong passwords within one [`WINDOW`] after which an address is blocked for another
/// window.
const MAX: u32 = 10;
/// The corresponding limit for one IPv6 network.
const PER_NETWORK_MAX: u32 = 100;
const WINDOW: Duration = Duration::from_secs(60);
/// Maximum number of tracked addresses.
const ADDRESSES_MAX: usize = 1024;
const LOG_EVERY: Duration = Duration::from_secs(1);

/// Number of wrong passwords since this process started.
static ALL: AtomicU64 = AtomicU64::new(0);

/// Returns the number of wrong passwords since this process started, for the metrics.
pub fn all() -> u64 {
    ALL.load(Ordering::Relaxed)
}

/// Returns the address and, for IPv6, its network, each with its limit.
fn limits(address: IpAddr) -> impl Iterator<Item = (IpAddr, u32)> {
    let network = network_of(address).map(|network| (network, PER_NETWORK_MAX));
    iter::once((address, MAX)).chain(network)
}

#[derive(Default)]
struct Inner {
    /// For each address, the start of its window and the number of wrong passwords in it.
    wrong: BTreeMap<IpAddr, (Instant, u32)>,
    told_at: Option<Instant>,
    untold: u32,
}

/// Counts wrong passwords by address.
#[derive(Default)]
pub struct Guesses(Mutex<Inner>);

impl Inner {
    /// Evicts the address with the oldest window if there is no capacity for `address`.
    fn make_room(&mut self, address: IpAddr) {
        if self.wrong.len() < ADDRESSES_MAX || self.wrong.contains_key(&address) {
            return;
        }
        let oldest = self.wrong.iter().min_by_key(|(_, (since, _))| *since).map(|(at, _)| *at);
        if let Some(oldest) = oldest {
            self.wrong.remove(&oldest);
        }
    }
}

impl Guesses {
    /// Returns true if this address or its network has sent too many wrong passwords. The network
    /// limit does not apply to a preferred address, because other hosts in its network could
    /// otherwise lock it out.
    pub fn is_closed(&self, address: IpAddr, favoured: bool, now: Instant) -> bool {
        let mut inner = self.lock();
        inner.wrong.retain(|_, (since, _)| now < *since + WINDOW);
        let count = |at: IpAddr| inner.wrong.get(&at).map_or(0, |(_, count)| *count);
        let counts = |at: IpAddr| at == address || !favoured;
        limits(address).any(|(at, max)| counts(at) && count(at) >= max)
    }

    /// Records a wrong password. At most once a second, returns the number of failures since the
    /// last log line.
    pub fn note(&self, address: IpAddr, now: Instant) -> Option<u32> {
        ALL.fetch_add(1, Ordering::Relaxed);
        let mut inner = self.lock();
        for (at, max) in limits(address) {
            inner.make_room(at);
            let (since, count) = inner.wrong.entry(at).or_insert((now, 0));
            *count += 1;
            if *count == max {
                *since = now;
            }
        }
        inner.untold += 1;
        if inner.told_at.is_some_and(|at| now < at + LOG_EVERY) {
            return None;
        }
        inner.told_at = Some(now);
        Some(std::mem::take(&mut inner.untold))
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
        let (guesses, begin) = (Guesses::default(), Instant::now());
        let at = |s: u64| begin + Duration::from_secs(s);
        let one = IpAddr::from([10, 0, 0, 1]);
        let told: Vec<_> = (0..10).filter_map(|n| guesses.note(one, at(n / 4))).collect();
        assert_eq!(told, [1, 4, 4], "one log line per second");
        let is_closed = |address, s| guesses.is_closed(address, true, at(s));
        assert!(is_closed(one, 50) && !is_closed([10, 0, 0, 2].into(), 3));
        assert!(!is_closed(one, 70));
        for n in 0..9 {
            guesses.note(one, at(70 + 10 * n));
            assert!(!is_closed(one, 70 + 10 * n), "nine failures do not block the address");
        }
    }

    /// An IPv6 host can use a different address for each guess.
    /// Spec: SEC-25.
    #[test]
    fn ipv6_network_is_blocked_after_100_failures() {
        let (guesses, now) = (Guesses::default(), Instant::now());
        let at = |network: u16, host: u16| IpAddr::from([0xfd00, 0, 0, network, 0, 0, 0, host]);
        let closed_after = (0..).find(|n| {
            guesses.note(at(1, *n), now);
            guesses.is_closed(at(1, 0xffff), false, now)
        });
        assert_eq!((closed_after, guesses.is_closed(at(2, 1), false, now)), (Some(99), false));
    }

    /// Guesses from many different networks must neither exhaust memory nor evict newer entries
    /// first.
    #[test]
    fn oldest_addresses_are_evicted_at_capacity() {
        let (guesses, begin) = (Guesses::default(), Instant::now());
        let after = |s: u64| begin + Duration::from_secs(s);
        let flood = |networks: std::ops::Range<u16>, s| {
            for network in networks {
                guesses.note(IpAddr::from([0xfd00, 0, 0, network, 0, 0, 0, 1]), after(s));
            }
        };
        let one = IpAddr::from([10, 0, 0, 1]);
        flood(0..1000, 0);
        for _ in 0..MAX {
            guesses.note(one, after(1));
        }
        flood(1000..1400, 2);
        assert!(guesses.is_closed(one, true, after(2)));
        assert_eq!(guesses.lock().wrong.len(), ADDRESSES_MAX);
    }

    /// The block lasts a full window, however late in the first window the last guess was.
    #[test]
    fn block_lasts_a_full_window() {
        let (guesses, begin) = (Guesses::default(), Instant::now());
        let one = IpAddr::from([10, 0, 0, 1]);
        for s in [0, 0, 0, 0, 0, 0, 0, 0, 0, 55] {
            guesses.note(one, begin + Duration::from_secs(s));
        }
        let is_closed = |s| guesses.is_closed(one, true, begin + Duration::from_secs(s));
        assert_eq!([60, 114, 115].map(is_closed), [true, true, false]);
    }
}
