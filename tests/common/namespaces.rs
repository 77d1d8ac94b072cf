//! Support for tests that need a network, PID or mount namespace.
use std::process::Command;

/// Returns the value of `result`. On an error the test is skipped. It fails instead if
/// SURUS_REQUIRE_POSTGRES is set and this machine can create namespaces, because the error then has
/// another cause.
pub fn or_skipped<T>(result: Result<T, String>, skip_reason: &str) -> Option<T> {
    let skipped = |error: &String| {
        let is_required =
            std::env::var_os("SURUS_REQUIRE_POSTGRES").is_some() && namespaces_available();
        assert!(!is_required, "{skip_reason}: {error}");
        eprintln!("SKIPPED: {skip_reason}: {error}");
    };
    result.inspect_err(skipped).ok()
}

/// Returns true if namespaces can be created, using the same check as `scripts/test`.
fn namespaces_available() -> bool {
    let arguments = ["--pid", "--net", "--mount", "--fork", "true"];
    Command::new("unshare").args(arguments).status().is_ok_and(|status| status.success())
}
