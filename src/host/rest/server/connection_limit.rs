//! Limits the number of REST connections, in total and per address (SEC-41). A single address must
//! leave slots free for load balancers, members and this host.
use std::collections::BTreeMap;
use std::iter;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::{Arc, Mutex, MutexGuard};

/// Maximum number of connections, provided that enough file descriptors are available.
pub const CONNECTIONS_MAX: usize = 512;
const PER_ADDRESS_MAX: usize = 32;
const PER_NETWORK_MAX: usize = 256;
/// Maximum number of connections per preferred address (allowlisted, a member's, or loopback).
const PER_PREFERRED_MAX: usize = 128;
/// Number of slots reserved for preferred addresses.
const RESERVED_SLOTS: usize = 8;

#[derive(Default)]
struct Taken {
    count: usize,
    by_address: BTreeMap<IpAddr, usize>,
}

/// Returns the /64 network of an IPv6 address, within which a host can use any number of addresses.
/// The network is represented by its last address, which no host has. Returns `None` for IPv4.
pub fn network_of(address: IpAddr) -> Option<IpAddr> {
    match address {
        IpAddr::V4(_) => None,
        IpAddr::V6(ip) => Some(Ipv6Addr::from_bits(ip.to_bits() | u128::from(u64::MAX)).into()),
    }
}

/// The connection slots of one listener.
#[derive(Clone)]
pub struct Slots {
    max: usize,
    taken: Arc<Mutex<Taken>>,
}

/// The slot of one connection. Dropping it frees the slot.
pub struct Slot {
    address: IpAddr,
    slots: Slots,
}

impl Slots {
    pub fn new(max: usize) -> Slots {
        Slots { max, taken: Arc::default() }
    }

    /// Takes a slot for a connection from this address. Returns `None` if none is available to it.
    pub fn take(&self, address: IpAddr, is_preferred: bool) -> Option<Slot> {
        let address = address.to_canonical();
        let mut taken = self.lock();
        let (reserved, per_address) =
            if is_preferred { (0, PER_PREFERRED_MAX) } else { (RESERVED_SLOTS, PER_ADDRESS_MAX) };
        let held = |at: IpAddr| taken.by_address.get(&at).copied().unwrap_or_default();
        let network_is_full = network_of(address).is_some_and(|it| held(it) >= PER_NETWORK_MAX);
        let address_count = held(address);
        if taken.count + reserved >= self.max
            || address_count >= per_address
            || network_is_full && !is_preferred
        {
            return None;
        }
        taken.count += 1;
        for at in iter::once(address).chain(network_of(address)) {
            *taken.by_address.entry(at).or_default() += 1;
        }
        Some(Slot { address, slots: self.clone() })
    }

    fn lock(&self) -> MutexGuard<'_, Taken> {
        self.taken.lock().unwrap_or_else(|poisoned| poisoned.into_inner())
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut taken = self.slots.lock();
        taken.count -= 1;
        for at in iter::once(self.address).chain(network_of(self.address)) {
            if let Some(address_count) = taken.by_address.get_mut(&at) {
                *address_count -= 1;
                if *address_count == 0 {
                    taken.by_address.remove(&at);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_address_cannot_take_all_slots() {
        let slots = Slots::new(64);
        let at = |last: u8| IpAddr::from([10, 0, 0, last]);
        let mut held: Vec<Slot> = (0..100).filter_map(|_| slots.take(at(1), false)).collect();
        assert_eq!(held.len(), PER_ADDRESS_MAX);
        held.extend((0..100).filter_map(|_| slots.take(at(2), false)));
        assert_eq!(held.len(), 64 - RESERVED_SLOTS);
        assert!(slots.take(at(3), false).is_none());
        held.extend((0..100).filter_map(|_| slots.take(at(4), true)));
        assert_eq!(held.len(), 64);
        drop(held);
        assert!(slots.lock().by_address.is_empty() && slots.take(at(3), false).is_some());
    }

    /// Spec: SEC-41.
    #[test]
    fn one_ipv6_network_cannot_take_all_slots() {
        let slots = Slots::new(512);
        let at = |network: u16, host: u16| {
            IpAddr::from(Ipv6Addr::new(0x2001, 0xdb8, 0, network, 0, 0, 0, host))
        };
        let mut held: Vec<Slot> = (0..600).filter_map(|n| slots.take(at(1, n), false)).collect();
        assert_eq!(held.len(), PER_NETWORK_MAX);
        held.extend(slots.take(at(1, 1), true));
        held.extend(slots.take(at(2, 1), false));
        assert_eq!(
            held.len(),
            PER_NETWORK_MAX + 2,
            "a member in that network and another network still get slots"
        );
        drop(held);
        assert!(slots.lock().by_address.is_empty());
    }
}
