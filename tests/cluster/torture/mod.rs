//! Torture tests of real clusters. Daemons, PostgreSQL, networks and disks fail according to a
//! seeded plan while clients write, and a checker verifies the acknowledged writes.
//!
//! `scripts/torture MINUTES` runs for longer, while the tests run only briefly. Each node has a
//! network namespace, a disk for its Raft log and journal, a time namespace, and a wall clock that
//! is occasionally set wrong. The nodes' CLOCK_BOOTTIME and CLOCK_MONOTONIC differ by days and
//! cannot jump. The wall clock jumps by up to ten days.
//!
//! `--sessions` adds sessions that follow the primary, and a tenth of them run queries.
//! `--archive on` adds a shared WAL archive. A run must satisfy these rules:
//!
//! - No write on an earlier leader begins after a write on a later leader was acknowledged.
//! - Synchronous modes lose no acknowledged write. Asynchronous mode loses at most
//!   `maximum_lag_on_failover` bytes, plus the writes of the old leader's last `ttl`.
//! - No member falsely reports that its data differs from the primary's.
//! - Each write is present once and in order, and reads never go backwards.
//! - 120 s after the last fault, the cluster is writable and all replicas have caught up. A clean
//!   stop leaves no process. The test reinitializes a member for which `doctor` reports
//!   `wal_removed`, as an operator would.
//!
//! Single stalls follow, for a further fifth of the duration. All members lose their links, freeze
//! or have hanging state disks for up to 25 s, or the primary alone is cut off or frozen for up to
//! `ttl` minus 2 s. One session on each node must survive all of them, and the primary's session
//! must still commit (P8).
mod checker;
mod checker_tests;
mod clients;
mod clocks;
mod faults;
mod history;
mod inject;
mod run;
mod stalls;
mod wall_clock;

use super::disk;
use super::harness::{cluster, http, network, process, sessions, sql, state_disks};
