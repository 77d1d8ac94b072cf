//! Kernel timers that resume a stopped guard, as after `pkill -STOP surus`. SIGSTOP cannot be
//! ignored, but SIGCONT from any sender resumes the process. Source: signal(7), timer_create(2).
//!
//! A SIGSTOP discards a pending SIGCONT, and a timer repeats only after its signal was delivered.
//! A SIGSTOP that arrives before the resumed guard is scheduled therefore ends that timer. Further
//! timers expire at doubling distances, so that one of them outlasts a burst of signals.
use std::time::Duration;

/// How late a poll may be before the first signal is sent. Also the interval between signals.
const SLACK: Duration = Duration::from_millis(50);
/// The number of timers. The last one expires 6.4 s after the poll was due.
const TIMERS: usize = 8;

/// The timers. An element is `None` if the kernel could not create that timer.
pub struct ResumeTimer([Option<libc::timer_t>; TIMERS]);

/// An empty handler. A timer does not repeat a signal that is ignored.
extern "C" fn on_continue(_: libc::c_int) {}

impl ResumeTimer {
    /// Creates timers that are not yet armed. Like deadlines, they include the time during which
    /// the host is suspended, so a signal also interrupts the guard's sleep when the host resumes.
    pub fn new() -> ResumeTimer {
        // SAFETY: the handler does nothing.
        unsafe { libc::signal(libc::SIGCONT, on_continue as *const () as libc::sighandler_t) };
        ResumeTimer(std::array::from_fn(|_| create()))
    }

    /// Returns false if the kernel could not create the first timer.
    pub fn works(&self) -> bool {
        self.0[0].is_some()
    }

    /// Schedules SIGCONT for shortly after `pause`, unless this is called again. Does not allocate.
    pub fn expect_within(&self, pause: Duration) {
        for (index, timer) in self.0.iter().flatten().enumerate() {
            let it_value = timespec(pause + SLACK * (1 << index));
            let times = libc::itimerspec { it_value, it_interval: timespec(SLACK) };
            // SAFETY: the timer is never deleted, and the old value is not requested.
            unsafe { libc::timer_settime(*timer, 0, &times, std::ptr::null_mut()) };
        }
    }
}

fn create() -> Option<libc::timer_t> {
    // SAFETY: a plain system call on local values for which all zeros are valid.
    unsafe {
        let (mut event, mut timer): (libc::sigevent, libc::timer_t) = std::mem::zeroed();
        (event.sigev_notify, event.sigev_signo) = (libc::SIGEV_SIGNAL, libc::SIGCONT);
        (libc::timer_create(libc::CLOCK_BOOTTIME, &mut event, &mut timer) == 0).then_some(timer)
    }
}

fn timespec(time: Duration) -> libc::timespec {
    libc::timespec { tv_sec: time.as_secs() as _, tv_nsec: time.subsec_nanos() as _ }
}
