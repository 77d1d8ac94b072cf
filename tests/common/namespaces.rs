//! Support for tests that need a network, PID or mount namespace.
use std::process::Command;

/// Returns the value of `result`. On an error the test is skipped. It fails instead if
/// SURUS_REQUIRE_POSTGRES is set and this machine can create namespaces, because the error then has
/// another cause.
pub fn or_skipped<T>(had: Result<T, String>, otherwise: &str) -> Option<T> {
    let skipped = |why: &String| {
        let is_required = std::env::var_os("SURUS_REQUIRE_POSTGRES").is_some() && can_be_made();
        assert!(!is_required, "{otherwise}: {why}");
        eprintln!("SKIPPED: {otherwise}: {why}");
    };
    had.inspect_err(skipped).ok()
}

/// Returns true if namespaces can be created, using the same check as `scripts/test`.
fn can_be_made() -> bool {
    let spaces = ["--pid", "--net", "--mount", "--fork", "true"];
    Command::new("unshare").args(spaces).status().is_ok_and(|status| status.success())
}
