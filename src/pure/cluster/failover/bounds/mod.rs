//! Keeps the limits on data loss in force after every daemon has restarted (P2, P11).
//!
//! WAL positions travel by gossip, so they are lost with the daemons' memory. `saver` decides when
//! a member writes them to the file that `saved` defines. A restarted daemon reports the file's
//! contents, from which `lower_bound` derives the position that a candidate is measured against.
pub(crate) mod lower_bound;
pub mod saved;
pub mod saver;

#[cfg(test)]
mod tests;
