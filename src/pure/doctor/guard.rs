//! Findings about what the kernel does for a member's guard: it covers signals that reach the daemon and the guard at once.
use super::{Finding, Severity, warning};

/// Of the guard that runs on a node; the default where none does.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct GuardFacts {
    /// No timer of the kernel continues it after SIGSTOP.
    pub lacks_resume_timer: bool,
    /// The kernel does not shut PostgreSQL down when both the daemon and the guard have ended.
    pub lacks_exit_signal: bool,
}

pub fn findings(guard: GuardFacts) -> Vec<Finding> {
    [resume_timer(guard), exit_signal(guard)].into_iter().flatten().collect()
}

fn resume_timer(guard: GuardFacts) -> Option<Finding> {
    let text = "its guard has no timer: after `pkill -STOP surus` PostgreSQL would write on beyond its lease";
    let remedy = "raise LimitSIGPENDING (`ulimit -i`) and allow the system call timer_create; it counts from the \
                  daemon's next orderly stop and start";
    guard.lacks_resume_timer.then(|| warning("guard_without_timer", text, remedy))
}

/// No alarm: distributions with older kernels are in use.
fn exit_signal(guard: GuardFacts) -> Option<Finding> {
    let text = "its kernel does not stop PostgreSQL when both the daemon and the guard are killed: after \
                `pkill -9 surus` it would write on beyond its lease";
    let remedy = "use Linux 5.6 or later, and allow the system call fcntl; or give the node a watchdog device";
    let found = || Finding::new(Severity::Info, "guard_without_exit_signal", text.into(), remedy);
    guard.lacks_exit_signal.then(found)
}
