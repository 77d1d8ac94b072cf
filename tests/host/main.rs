//! The daemon's parts and the commands, without whole clusters: stores, peers, guard, REST, programs.
//!
//! The guard's tests need PostgreSQL's programs; they say so and pass where none are installed.
mod agreement;
#[path = "../common/authority.rs"]
mod authority;
mod barman;
mod callbacks;
mod certificates;
mod cli;
mod crash;
mod demo;
#[path = "../common/disk.rs"]
mod disk;
#[path = "../common/failing_disk.rs"]
mod failing_disk;
mod golden;
mod guard;
mod hostile;
mod init;
mod keys;
#[path = "../common/namespaces.rs"]
mod namespaces;
mod peers;
#[path = "../common/ports.rs"]
mod ports;
mod program;
mod quorum_loss;
#[path = "../common/recorder.rs"]
mod recorder;
mod recover;
mod refused_calls;
mod relay;
mod rest;
#[path = "../common/stopwatch.rs"]
mod stopwatch;
mod store;
mod systemd;
mod tokens;
#[path = "../common/tracer.rs"]
mod tracer;
mod unreadable;
mod wale;
mod without_root;
