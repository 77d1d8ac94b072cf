//! The two clocks: boot time for decisions, and wall-clock time for display.
use jiff::Timestamp;
use rustix::time::{ClockId, clock_gettime};

use surus_pure::cluster::Millis;

/// Returns CLOCK_BOOTTIME in milliseconds. It is monotonic and includes time spent in suspend.
pub fn now() -> Millis {
    let time = clock_gettime(ClockId::Boottime);
    time.tv_sec as u64 * 1000 + time.tv_nsec as u64 / 1_000_000
}

/// Returns the wall-clock time as ISO 8601 in UTC with microseconds, for logs and history.
pub fn wall() -> String {
    wall_before(0)
}

/// Like [`wall`], for the time `ms` milliseconds ago.
pub(crate) fn wall_before(ms: u64) -> String {
    let time = Timestamp::now().saturating_sub(std::time::Duration::from_millis(ms));
    time.unwrap_or_default().strftime("%Y-%m-%dT%H:%M:%S.%6f+00:00").to_string()
}

/// Returns the Unix time in seconds, for Patroni's `dcs_last_seen`.
pub fn epoch_s() -> u64 {
    Timestamp::now().as_second().max(0) as u64
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    /// This test needs root.
    mod slow {
        use super::*;
        use crate::testing::prerequisite::require;

        const ROLE: &str = "SURUS_TEST_CLOCK";

        /// Simulated suspend time of the host, in seconds.
        const SLEPT: &str = "1000000";

        /// Helper process, not a test. Prints the time on a host that has been suspended.
        #[test]
        #[ignore = "a helper process, not a test"]
        fn sleeper() {
            if std::env::var_os(ROLE).is_some() {
                eprintln!("now={}", now());
            }
        }

        /// Otherwise a leader that resumes from suspend would accept writes concurrently with the
        /// leader elected in the meantime (P1).
        /// Spec: HA-5.
        #[test]
        fn clock_advances_during_host_suspend() {
            let test = std::env::current_exe().expect("the test executable has a path");
            let mut sleeper = Command::new("unshare");
            sleeper.args(["--time", "--fork", "--boottime", SLEPT]).arg(test).env(ROLE, "1");
            sleeper.args(crate::testing::only_test(module_path!(), "sleeper")).arg("--nocapture");
            let output = sleeper.output().ok().filter(|output| output.status.success());
            let output = output.ok_or("could not create a time namespace");
            let Some(output) = require("namespaces", output) else { return };
            let stderr = String::from_utf8_lossy(&output.stderr);
            let reported: Option<Millis> =
                stderr.lines().find_map(|line| line.strip_prefix("now=")?.parse().ok());
            let slept_ms = 1000 * SLEPT.parse::<Millis>().expect("a number");
            assert!(reported.is_some_and(|reported| reported >= slept_ms), "{stderr}");
        }
    }
}
