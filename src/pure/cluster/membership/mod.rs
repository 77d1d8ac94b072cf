//! Membership in the replicated state: join tokens, node keys, votes and removal.
pub(crate) mod admission;
pub mod known_keys;
pub mod node_key;
pub mod release;
pub mod removal;
pub mod tokens;
pub(crate) mod votes;
