//! Decides which member archives which WAL, so that a change of primary leaves no gap (P13).
//!
//! The members share a record of the archived segments ([`progress`]). The replicas retain the WAL
//! that the record lacks, and a new primary archives it. [`disposition`] has the rule for one file.
pub mod disposition;
pub mod progress;
pub mod report;
pub mod segments;

#[cfg(test)]
mod tests;
