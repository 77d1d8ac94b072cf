//! Findings about the kernel features on which the guard depends.
use super::{Finding, Severity, warning};

/// Facts about the guard on a node. The default value applies if no guard is running.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct GuardFacts {
    /// Whether the guard has no kernel timer that resumes it after SIGSTOP.
    pub lacks_resume_timer: bool,
    /// Whether the kernel cannot shut PostgreSQL down after both the daemon and the guard exit.
    pub lacks_exit_signal: bool,
}

/// Returns the finding for a primary whose guard has no way to suspend it.
pub fn cannot_suspend() -> Finding {
    let text = "the guard cannot suspend PostgreSQL, so it stops PostgreSQL and ends all sessions \
                when a stall delays the lease's renewal";
    let remedy = "set Delegate=yes in the systemd unit and restart the service, or allow ptrace \
                  (kernel.yama.ptrace_scope = 0, and no system call filter that rejects it)";
    Finding::new(Severity::Info, "guard_cannot_suspend", text.into(), remedy)
}

pub fn findings(guard: GuardFacts) -> Vec<Finding> {
    [resume_timer(guard), exit_signal(guard)].into_iter().flatten().collect()
}

fn resume_timer(guard: GuardFacts) -> Option<Finding> {
    let text = "the guard has no resume timer: after `pkill -STOP surus`, PostgreSQL would keep \
         accepting writes after the lease expires";
    let remedy = "raise LimitSIGPENDING (`ulimit -i`) and allow the timer_create system call; the change \
         takes effect after the next clean stop and start of the daemon";
    guard.lacks_resume_timer.then(|| warning("guard_without_timer", text, remedy))
}

/// This finding is only informational, because distributions with older kernels are still in use.
fn exit_signal(guard: GuardFacts) -> Option<Finding> {
    let text = "the kernel does not stop PostgreSQL when both the daemon and the guard are killed: after \
         `pkill -9 surus`, PostgreSQL would keep accepting writes after the lease expires";
    let remedy = "use Linux 5.6 or later and allow the fcntl system call, or give the node a watchdog \
         device";
    let found = || Finding::new(Severity::Info, "guard_without_exit_signal", text.into(), remedy);
    guard.lacks_exit_signal.then(found)
}
