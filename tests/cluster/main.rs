//! Whole clusters: real daemons, real PostgreSQL, real signals and networks.
//!
//! Each test has its own nodes on ports of its own, is bounded in time, and ends every process it
//! caused, also when it fails. Without PostgreSQL's programs the tests say so and pass, unless
//! SURUS_REQUIRE_POSTGRES is set.
#![allow(dead_code)] // the harness offers more than each test uses
#[path = "../common/authority.rs"]
mod authority;
mod cluster;
#[path = "../common/disk.rs"]
mod disk;
#[path = "../common/failing_disk.rs"]
mod failing_disk;
mod guard_loss;
mod http;
#[path = "../common/namespaces.rs"]
mod namespaces;
mod network;
mod node;
mod orders;
#[path = "../common/ports.rs"]
mod ports;
mod process;
#[path = "../common/recorder.rs"]
mod recorder;
mod scripts;
mod sql;
mod state_disks;
#[path = "../common/stopwatch.rs"]
mod stopwatch;
#[path = "../common/tracer.rs"]
mod tracer;
mod writers;

mod address;
mod adopt;
mod bootstrap;
mod bring_up;
mod builds;
mod compaction;
mod crash;
mod crowd;
mod dead_peers;
mod differential;
mod disk_errors;
mod encrypted;
mod exchange;
mod foreign;
mod forged;
mod hostile;
mod identity;
mod incidents;
mod joining;
mod leader_loss;
mod logical_slots;
mod members;
mod moved;
mod node_loss;
mod origin;
mod own_authority;
mod partition;
mod pause;
mod positions;
mod power_cut;
mod prerequisites;
mod quorum_loss;
mod recipe;
mod removal;
mod rewind;
mod rolling;
mod settings;
mod silent_hosts;
mod single;
mod slots;
mod snapshot;
mod standby;
mod standby_archive;
mod stops;
mod stuck_disk;
mod subscribed_slots;
mod sync;
mod timelines;
mod torn_record;
mod torture;
mod upgrade;
mod votes;
mod wale;
mod watchdog;
mod wiped;
mod witness;
