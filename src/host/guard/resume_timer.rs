//! A kernel timer that resumes a stopped guard, as after `pkill -STOP surus`. SIGSTOP cannot be
//! ignored, but SIGCONT from any sender resumes the process. Source: signal(7), timer_create(2).
use std::time::Duration;

/// How late a poll may be before the signal is sent. Also the interval between signals.
const SLACK: Duration = Duration::from_millis(50);

/// The timer, or `None` if the kernel could not create one.
pub struct ResumeTimer(Option<libc::timer_t>);

/// An empty handler. A timer does not repeat a signal that is ignored.
extern "C" fn on_continue(_: libc::c_int) {}

impl ResumeTimer {
    /// Creates a timer that is not yet armed. Like deadlines, it includes the time during which the
    /// host is suspended, so its signal also interrupts the guard's sleep when the host resumes.
    pub fn new() -> ResumeTimer {
        // SAFETY: plain system calls on local values for which all zeros are valid. The handler
        // does nothing.
        unsafe {
            libc::signal(libc::SIGCONT, on_continue as *const () as libc::sighandler_t);
            let (mut event, mut timer): (libc::sigevent, libc::timer_t) = std::mem::zeroed();
            (event.sigev_notify, event.sigev_signo) = (libc::SIGEV_SIGNAL, libc::SIGCONT);
            let is_created = libc::timer_create(libc::CLOCK_BOOTTIME, &mut event, &mut timer) == 0;
            ResumeTimer(is_created.then_some(timer))
        }
    }

    /// Returns false if the kernel could not create the timer.
    pub fn works(&self) -> bool {
        self.0.is_some()
    }

    /// Schedules SIGCONT for shortly after `pause`, unless this is called again. Does not allocate.
    pub fn expect_within(&self, pause: Duration) {
        let Some(timer) = self.0 else { return };
        let times =
            libc::itimerspec { it_value: timespec(pause + SLACK), it_interval: timespec(SLACK) };
        // SAFETY: the timer is never deleted, and the old value is not requested.
        unsafe { libc::timer_settime(timer, 0, &times, std::ptr::null_mut()) };
    }
}

fn timespec(time: Duration) -> libc::timespec {
    libc::timespec { tv_sec: time.as_secs() as _, tv_nsec: time.subsec_nanos() as _ }
}
