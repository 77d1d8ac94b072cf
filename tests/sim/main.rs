//! Simulated clusters: seeds, scenarios, every state under every decision, linearizability, and the
//! fuzzers' targets.
mod checks;
mod clusters;
#[path = "../common/contract.rs"]
mod contract;
mod exhaustive;
mod fuzz;
mod linearizability;
mod operations;
mod replay;
mod scenarios;
mod silent_hosts;
mod size;
