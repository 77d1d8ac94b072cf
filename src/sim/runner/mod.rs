//! Runs plans, shrinks failures and records chart coverage.
pub mod corpus;
pub mod coverage;
pub mod coverage_file;
pub mod run;
pub mod seeds;
pub mod shrink;
