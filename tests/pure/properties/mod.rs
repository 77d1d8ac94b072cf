//! The specification of the four core flows and of `standby`, as properties of their runs.
//!
//! Each flow has one file, which states its properties and then generates its runs. A run has
//! results, failures, timeouts, stale results and restarts from the journal in any order. The
//! faults then stop, so that a property can also require progress. P1 to P11 are Surus's safety
//! promises.
//!
//! A property selects steps with `run.each` and asserts something about each of them.
//! `PROPTEST_RNG_SEED` selects the runs, and `PROPTEST_CASES` sets their number. Every property
//! detects a mutation of its chart in `tests/faults/properties_*.toml`.
#[macro_use]
mod driver;

mod bootstrap;
mod cluster_init;
mod replica_build;
mod standby;
mod standby_leader;
