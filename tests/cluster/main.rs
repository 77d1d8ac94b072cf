//! Tests complete clusters with real daemons, PostgreSQL servers, signals and networks.
//!
//! Each test has separate nodes and ports, has a time limit, and terminates every process that it
//! started, even on failure.
#![allow(dead_code)] // the harness offers more than each test uses
mod admin;
#[path = "../common/authority.rs"]
mod authority;
#[path = "../common/disk.rs"]
mod disk;
#[path = "../common/failing_disk.rs"]
mod failing_disk;
mod failover;
mod harness;
mod lasting;
mod membership;
#[path = "../common/ports.rs"]
mod ports;
#[path = "../common/prerequisite.rs"]
mod prerequisite;
mod provision;
#[path = "../common/recorder.rs"]
mod recorder;
mod release;
mod replication;
mod scale;
mod security;
#[path = "../common/stopwatch.rs"]
mod stopwatch;
mod storage;
#[path = "../common/tracer.rs"]
mod tracer;
mod ui;

mod cutover;
mod differential;
mod torture;
