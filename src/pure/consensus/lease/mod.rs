//! The lease protocol, which determines until when the holder may write and from when another
//! member may. `holder` and `arbiter` implement the two sides, whose timing rules and safety
//! argument follow.
//!
//! Holder: deadline = the time it *sent* the last acknowledged renewal + ttl − margin. A longer ttl
//! applies to renewals sent after it is committed to the Raft log. A shorter ttl applies from the
//! first acknowledged renewal that carries it. The holder commits a shorter ttl to the log only
//! after the guard enforces the resulting deadline ([`Lease::renewal_ttl_ms`]).
//!
//! [`Lease::renewal_ttl_ms`]: crate::cluster::state::Lease::renewal_ttl_ms
//!
//! Arbiter: the lease may be declared expired when ttl × (1 + drift) has elapsed on its own clock
//! since the last renewal it confirmed, since the grant, and since it won its election. The last
//! condition covers unknown renewals that an earlier arbiter confirmed. By quorum intersection, the
//! majority round of such a renewal ended before one of the voters in this election voted, and
//! therefore before the election was won. Time in which the arbiter could not acknowledge a renewal
//! is not counted (P8), which only delays the expiry.
//!
//! A deadline that has passed does not end the lease. The holder keeps renewing until the Raft log
//! records the end. An acknowledgment proves that no later lease existed when the renewal was sent,
//! so it gives the guard a new deadline of the same epoch.
mod arbiter;
pub mod arithmetic;
pub mod failsafe;
mod holder;
mod promise;
pub(crate) mod renewal;

pub use arbiter::Arbiter;
pub use arithmetic::{Ack, HeldLease, MARGIN_MS, Nonce, Renewal, renew_every_with_watchdog};
pub use holder::Holder;
pub(crate) use holder::ProposedRelease;
pub use promise::Promise;
