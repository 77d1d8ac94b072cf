//! Fails a test whose prerequisite is missing, so that every machine runs the same tests.
//!
//! A machine opts out of a prerequisite by listing its name in `SURUS_WITHOUT`, separated by
//! commas. The names are `postgresql`, `root`, `namespaces` (which includes mounting),
//! `loop-devices`, `pgbackrest`, `barman`, `wal-e`, `promtool`, `previous-release`, `strace`,
//! `pgbouncer`, `chromium`, `systemd`, `ptrace`, `cgroups` and `git`.
#![allow(dead_code)] // each test uses only a part
use std::fmt::Display;

/// Returns the value of `found`, or `None` if the test must return early because the prerequisite
/// `name` is missing and this machine opts out of it.
///
/// # Panics
/// Panics if `found` is an error and `SURUS_WITHOUT` does not list `name`.
#[track_caller]
pub fn require<T>(name: &str, found: Result<T, impl Display>) -> Option<T> {
    let error = match found {
        Ok(value) => return Some(value),
        Err(error) => error,
    };
    let without = std::env::var("SURUS_WITHOUT").unwrap_or_default();
    assert!(
        without.split(',').any(|listed| listed.trim() == name),
        "missing prerequisite `{name}`: {error}; provide it, or add `{name}` to the \
         comma-separated list in SURUS_WITHOUT to skip the tests that need it"
    );
    eprintln!("skipped, because SURUS_WITHOUT lists `{name}`: {error}");
    None
}

/// Like [`require`], for a condition. `problem` explains why the condition is false.
#[track_caller]
pub fn has(name: &str, is_present: bool, problem: &str) -> bool {
    require(name, is_present.then_some(()).ok_or(problem)).is_some()
}

/// Like [`has`], for the prerequisite `root`.
#[track_caller]
pub fn has_root() -> bool {
    has("root", rustix::process::geteuid().is_root(), "the test does not run as root")
}

/// Like [`has`], for the prerequisite `ptrace`: a process may attach to any other of its OS user.
#[track_caller]
pub fn has_ptrace() -> bool {
    let scope = std::fs::read_to_string("/proc/sys/kernel/yama/ptrace_scope");
    let is_allowed = !scope.is_ok_and(|scope| scope.trim() != "0");
    has("ptrace", is_allowed, "kernel.yama.ptrace_scope is not 0")
}
