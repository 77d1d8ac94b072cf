//! Tests the decision logic (configuration, flows, state machines, consensus) with fake inputs.
mod config;
mod consensus;
mod formats;
mod machine;
mod messages;
mod postgres_text;
#[path = "../common/prerequisite.rs"]
mod prerequisite;
mod properties;
mod replica_build;
mod standby_cluster;
