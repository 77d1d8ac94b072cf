//! Tests the daemon's components and the commands without complete clusters: stores, peers, guard,
//! REST API and external commands.
#[path = "../common/authority.rs"]
mod authority;
mod barman;
mod callbacks;
mod cli;
mod config_sources;
mod consensus;
mod crash;
mod demo;
#[path = "../common/disk.rs"]
mod disk;
#[path = "../common/failing_disk.rs"]
mod failing_disk;
mod golden;
mod growth;
mod guard;
mod init;
#[path = "../common/ports.rs"]
mod ports;
#[path = "../common/prerequisite.rs"]
mod prerequisite;
mod program;
#[path = "../common/recorder.rs"]
mod recorder;
mod recover;
mod refused_calls;
mod rest;
#[path = "../common/seccomp.rs"]
mod seccomp;
#[path = "../common/stopwatch.rs"]
mod stopwatch;
mod store;
mod systemd;
#[path = "../common/template.rs"]
mod template;
#[path = "../common/tracer.rs"]
mod tracer;
mod unreadable;
mod view;
mod wale;
mod without_root;
