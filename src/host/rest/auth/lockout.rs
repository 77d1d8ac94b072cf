//! Limits on wrong passwords: a delay for each, and a closed address after many (SEC-25).
use std::collections::BTreeMap;
use std::iter;
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use crate::rest::server::connection_limit::network_of;

/// Delay of the answer to a wrong password.
pub const DELAY: Duration = Duration::from_millis(200);
/// Wrong passwords in one [`WINDOW`] after which an address is refused for another one.
const MAX: u32 = 10;
/// The same for one network of IPv6.
const PER_NETWORK_MAX: u32 = 100;
const WINDOW: Duration = Duration::from_secs(60);
/// Limit of addresses that are remembered.
const ADDRESSES_MAX: usize = 1024;
const LOG_EVERY: Duration = Duration::from_secs(1);

/// Wrong passwords since the start of this process.
static ALL: AtomicU64 = AtomicU64::new(0);

/// The number of wrong passwords since the start, for the metrics.
pub fn all() -> u64 {
    ALL.load(Ordering::Relaxed)
}

/// The address and, for IPv6, its network, each with its limit.
fn limits(address: IpAddr) -> impl Iterator<Item = (IpAddr, u32)> {
    let network = network_of(address).map(|network| (network, PER_NETWORK_MAX));
    iter::once((address, MAX)).chain(network)
}

#[derive(Default)]
struct Inner {
    /// By address: begin of the window, and wrong passwords in it.
    wrong: BTreeMap<IpAddr, (Instant, u32)>,
    told_at: Option<Instant>,
    untold: u32,
}

/// Counts wrong passwords by address.
#[derive(Default)]
pub struct Guesses(Mutex<Inner>);

impl Inner {
    /// Forgets the address with the oldest window where there is no room for this one.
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
    /// True when this address has sent too many wrong passwords, or its network has. The latter does not count for one
    /// that is `favoured`: its neighbours would lock it out.
    pub fn is_closed(&self, address: IpAddr, favoured: bool, now: Instant) -> bool {
        let mut inner = self.lock();
        inner.wrong.retain(|_, (since, _)| now < *since + WINDOW);
        let count = |at: IpAddr| inner.wrong.get(&at).map_or(0, |(_, count)| *count);
        let counts = |at: IpAddr| at == address || !favoured;
        limits(address).any(|(at, max)| counts(at) && count(at) >= max)
    }

    /// Counts a wrong password; returns the number since the last log line, at most once a second.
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
    fn the_tenth_wrong_password_in_a_minute_closes_the_address() {
        let (guesses, begin) = (Guesses::default(), Instant::now());
        let at = |s: u64| begin + Duration::from_secs(s);
        let one = IpAddr::from([10, 0, 0, 1]);
        let told: Vec<_> = (0..10).filter_map(|n| guesses.note(one, at(n / 4))).collect();
        assert_eq!(told, [1, 4, 4], "one line a second");
        let is_closed = |address, s| guesses.is_closed(address, true, at(s));
        assert!(is_closed(one, 50) && !is_closed([10, 0, 0, 2].into(), 3));
        assert!(!is_closed(one, 70));
        for n in 0..9 {
            guesses.note(one, at(70 + 10 * n));
            assert!(!is_closed(one, 70 + 10 * n), "nine are not too many");
        }
    }

    /// A host of IPv6 has another address for each guess.
    /// Spec: SEC-25.
    #[test]
    fn a_network_of_ipv6_is_closed_after_a_hundred() {
        let (guesses, now) = (Guesses::default(), Instant::now());
        let at = |network: u16, host: u16| IpAddr::from([0xfd00, 0, 0, network, 0, 0, 0, host]);
        let closed_after = (0..).find(|n| {
            guesses.note(at(1, *n), now);
            guesses.is_closed(at(1, 0xffff), false, now)
        });
        assert_eq!((closed_after, guesses.is_closed(at(2, 1), false, now)), (Some(99), false));
    }

    /// Guesses from ever new networks filled the memory, and had others forgotten first.
    #[test]
    fn of_many_addresses_the_oldest_are_forgotten() {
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

    /// However late in the first window the last guess was.
    #[test]
    fn an_address_is_closed_for_a_whole_window() {
        let (guesses, begin) = (Guesses::default(), Instant::now());
        let one = IpAddr::from([10, 0, 0, 1]);
        for s in [0, 0, 0, 0, 0, 0, 0, 0, 0, 55] {
            guesses.note(one, begin + Duration::from_secs(s));
        }
        let is_closed = |s| guesses.is_closed(one, true, begin + Duration::from_secs(s));
        assert_eq!([60, 114, 115].map(is_closed), [true, true, false]);
    }
}
