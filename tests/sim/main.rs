//! Simulator tests: random seeds, scenarios, exhaustive state coverage, linearizability and the
//! fuzz targets.
mod advice;
mod archive;
mod checks;
mod clusters;
#[path = "../common/contract.rs"]
mod contract;
mod cutover;
mod exhaustive;
mod fuzz;
mod health;
mod lasting_faults;
mod linearizability;
mod long_recovery;
mod long_steps;
mod manual;
mod operations;
mod repairs;
mod replay;
mod revert;
mod rollout;
mod round_trips;
mod scenarios;
mod silent_hosts;
mod size;
mod transitions;
