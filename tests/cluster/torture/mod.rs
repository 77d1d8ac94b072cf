//! Torture of real clusters: daemons, PostgreSQL, networks and disks fail by a seed's plan while
//! clients write, and a checker says what became of what they were promised.
//!
//! `scripts/torture MINUTES` runs it for longer; the tests run a short slice. Each node has a
//! network namespace, a disk for its Raft log and journal, a time namespace (their CLOCK_BOOTTIME and
//! CLOCK_MONOTONIC differ by days, and cannot jump), and a wall clock that is set wrong now and then.
mod checker;
mod checker_tests;
mod clients;
mod clocks;
mod faults;
mod history;
mod inject;
mod run;
mod wall_clock;

use super::disk;
use super::harness::{cluster, http, network, process, sql, state_disks};
