//! Decides whether a test with a missing prerequisite fails or is skipped.
//!
//! Plain `cargo test` skips such a test, so that it passes on any machine. Every other way to run
//! the tests fails it, unless `SURUS_WITHOUT` lists the prerequisite. docs/dev/testing.md lists the
//! names.
#![allow(dead_code)] // each test uses only a part
use std::fmt::Display;
use std::io::Write;

fn may_skip(name: &str) -> bool {
    // `cargo test` runs these binaries only on request.
    let is_requested = matches!(env!("CARGO_CRATE_NAME"), "cluster" | "postgres");
    match std::env::var("SURUS_WITHOUT") {
        Ok(without) => without.split(',').any(|listed| listed.trim() == name),
        Err(_) => !is_requested && std::env::var_os("NEXTEST").is_none(),
    }
}

/// Returns the value of `found`, or `None` if the test must return early because the prerequisite
/// `name` is missing.
///
/// # Panics
/// Panics if `found` is an error and the test must not be skipped.
#[track_caller]
pub fn require<T>(name: &str, found: Result<T, impl Display>) -> Option<T> {
    let error = match found {
        Ok(value) => return Some(value),
        Err(error) => error,
    };
    assert!(
        may_skip(name),
        "missing prerequisite `{name}`: {error}; provide it, or add `{name}` to the \
         comma-separated list in SURUS_WITHOUT to skip the tests that need it"
    );
    let thread = std::thread::current();
    let notice = format!("skipped {}, which needs `{name}`\n", thread.name().unwrap_or("a test"));
    // The test harness would hide the output of `eprintln!`, and report only "ok".
    std::io::stderr().write_all(notice.as_bytes()).ok();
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
