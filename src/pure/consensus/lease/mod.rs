//! The lease: the time until which its holder may write, and the time from which another may.
//! Arithmetic and proof of both sides; `holder` and `arbiter` are the two halves of the protocol.
//!
//! Holder: deadline = the time it *sent* the last renewal that was answered + ttl − margin. A
//! longer ttl counts for renewals sent after the log knows it. A shorter one counts from the first
//! answered renewal that carries it; only when the guard is bound to that deadline does the holder
//! write it into the log ([`Lease::counted_ms`]).
//!
//! [`Lease::counted_ms`]: crate::pure::cluster::state::Lease::counted_ms
//!
//! Arbiter: the lease may be declared over when, on its own clock, ttl × (1 + drift) has passed
//! since the last renewal it confirmed, since the grant, and since it won its own election: an
//! earlier arbiter may have confirmed renewals that this one does not know of, but its majority
//! round ended before a voter of this election voted (quorum intersection), so before the election
//! was won.
mod arbiter;
pub mod arithmetic;
pub mod failsafe;
mod holder;
mod promise;
pub(crate) mod renewal;

pub use arbiter::Arbiter;
pub use arithmetic::{Ack, Held, MARGIN_MS, Nonce, Renewal, renew_every_watched};
pub use holder::Holder;
pub use promise::Promise;
