//! The rules of a delta copy: which files it transfers, and when two pages count as equal.
pub mod baseline;
pub mod protocol;
