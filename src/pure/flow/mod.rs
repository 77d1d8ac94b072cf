//! The flows, with one module of the same name for each chart in `statecharts/`.
//!
//! A flow module consists of a struct for the flow's knowledge, an enum of its events, and five
//! `match` expressions over the names that `statecharts/build.rs` generates. A name that appears in
//! a chart but has no code here causes a compile error. A flow never imports another flow, but runs
//! it through an operation.
pub mod any;
pub mod bootstrap;
pub mod cluster_init;
pub mod cutover;
pub mod demote;
pub mod node;
pub mod planned_stop;
pub mod promote;
pub mod rejoin;
pub mod replica_build;
pub mod restart;
pub mod rollout;
pub mod standby;
pub mod standby_leader;
pub mod switchover;

/// The ID and JSON of every chart compiled into the binary.
pub static BUILT_IN: &[(&str, &str)] = include!(concat!(env!("OUT_DIR"), "/built_in.rs"));
