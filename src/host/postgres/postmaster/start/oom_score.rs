//! Makes the OOM killer prefer PostgreSQL's backends to the daemon, the guard and the postmaster.
//!
//! Lowering the daemon's score needs a privilege, but any process may raise its own score. Source:
//! the PostgreSQL manual, "Linux Memory Overcommit", and proc_pid_oom_score_adj(5).
use std::process::Command;

const SCORE_FILE: &str = "/proc/self/oom_score_adj";
const SCORE_VARIABLE: &str = "PG_OOM_ADJUST_VALUE";
/// With this difference, the daemon is killed first only if it uses half of the memory.
const MARGIN: i32 = 500;
const SCORE_MAX: i32 = 1000;

/// Sets the score of the children of `postmaster`, unless the operator has chosen one.
pub(super) fn prefer_backends(postmaster: &mut Command) {
    postmaster.env("PG_OOM_ADJUST_FILE", SCORE_FILE);
    if std::env::var_os(SCORE_VARIABLE).is_none() {
        let own = std::fs::read_to_string(SCORE_FILE).ok().and_then(|it| it.trim().parse().ok());
        postmaster.env(SCORE_VARIABLE, backend_score(own.unwrap_or(0)).to_string());
    }
}

/// The result is never negative, so that backends do not inherit the daemon's protection.
fn backend_score(daemon: i32) -> i32 {
    (daemon + MARGIN).clamp(0, SCORE_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backend_score_is_above_that_of_daemon_and_in_range() {
        assert_eq!([-900, -100, 0, 936].map(backend_score), [0, 400, 500, 1000]);
    }

    #[test]
    fn score_of_operator_is_kept() {
        // SAFETY: no other thread of this process reads the environment now.
        unsafe { std::env::set_var(SCORE_VARIABLE, "0") };
        let mut postmaster = Command::new("postgres");
        prefer_backends(&mut postmaster);
        assert!(postmaster.get_envs().all(|(name, _)| name != SCORE_VARIABLE));
    }
}
