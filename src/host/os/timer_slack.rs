//! Keeps the idle threads of a library from waking up often.
//!
//! sled starts seven threads at its first use. Each wakes up every second, only to wait for work
//! again. The kernel may delay a thread's timeouts by its timer slack, which a new thread inherits
//! from its creator. Work still wakes such a thread immediately. Source: PR_SET_TIMERSLACK(2const).
use std::num::NonZeroU64;

use rustix::thread::set_current_timer_slack;

/// 30 seconds.
const SLACK_NS: Option<NonZeroU64> = NonZeroU64::new(30_000_000_000);

/// Runs `work` with a long timer slack. Neither `work` nor a thread that it starts may depend on a
/// timeout or a sleep. If the kernel refuses the setting, the threads merely wake up more often.
pub(crate) fn with_long_slack<T>(work: impl FnOnce() -> T) -> T {
    set_current_timer_slack(SLACK_NS).ok();
    let result = work();
    // This restores the slack that the thread inherited.
    set_current_timer_slack(None).ok();
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    /// rustix reads the value as 32 bits, which are too few.
    fn current_timer_slack() -> libc::c_long {
        // SAFETY: a system call without pointers.
        unsafe { libc::syscall(libc::SYS_prctl, libc::PR_GET_TIMERSLACK) }
    }

    #[test]
    fn only_started_threads_keep_long_slack() {
        let usual = current_timer_slack();
        let thread = with_long_slack(|| std::thread::spawn(current_timer_slack));
        let inherited = thread.join().expect("the thread does not panic");
        assert_ne!(inherited, usual);
        assert_eq!(current_timer_slack(), usual);
    }
}
