//! A timer of the kernel that lets the guard go on when it was stopped, as by `pkill -STOP surus`. SIGSTOP cannot be
//! ignored, but SIGCONT ends it, whoever sends that. Source: signal(7), timer_create(2).
use std::time::Duration;

/// Time by which a poll may be late before the signal comes, and between two signals.
const LATE: Duration = Duration::from_millis(50);

/// The timer; `None` where the kernel gave none.
pub struct ResumeTimer(Option<libc::timer_t>);

/// A timer whose signal is ignored does not repeat it.
extern "C" fn on_continue(_: libc::c_int) {}

impl ResumeTimer {
    /// A timer that is not set yet. It counts the time in which the host is suspended, as deadlines do: its signal also
    /// ends the guard's sleep when the host goes on.
    pub fn new() -> ResumeTimer {
        // SAFETY: plain system calls on values of this frame, for which all zeros are valid; the handler does nothing.
        unsafe {
            libc::signal(libc::SIGCONT, on_continue as *const () as libc::sighandler_t);
            let (mut event, mut timer): (libc::sigevent, libc::timer_t) = std::mem::zeroed();
            (event.sigev_notify, event.sigev_signo) = (libc::SIGEV_SIGNAL, libc::SIGCONT);
            let is_made = libc::timer_create(libc::CLOCK_BOOTTIME, &mut event, &mut timer) == 0;
            ResumeTimer(is_made.then_some(timer))
        }
    }

    /// False where the kernel gave none.
    pub fn works(&self) -> bool {
        self.0.is_some()
    }

    /// Has the signal sent unless this is called again soon after `pause`. No allocation.
    pub fn expect_within(&self, pause: Duration) {
        let Some(timer) = self.0 else { return };
        let times =
            libc::itimerspec { it_value: timespec(pause + LATE), it_interval: timespec(LATE) };
        // SAFETY: the timer is never deleted, and the old value is not asked for.
        unsafe { libc::timer_settime(timer, 0, &times, std::ptr::null_mut()) };
    }
}

fn timespec(time: Duration) -> libc::timespec {
    libc::timespec { tv_sec: time.as_secs() as _, tv_nsec: time.subsec_nanos() as _ }
}
