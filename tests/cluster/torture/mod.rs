//! Torture tests of real clusters. Daemons, PostgreSQL, networks and disks fail according to a
//! seeded plan while clients write, and a checker verifies the acknowledged writes.
//!
//! `scripts/torture MINUTES` runs for longer, while the tests run only briefly. Each node has a
//! network namespace, a disk for its Raft log and journal, a time namespace, and a wall clock that
//! is occasionally set wrong. The nodes' CLOCK_BOOTTIME and CLOCK_MONOTONIC differ by days and
//! cannot jump.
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
