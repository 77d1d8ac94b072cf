//! `/dev/watchdog`, the last resort behind the guard: for a kernel or hypervisor that stops
//! everything, guard included. Its arithmetic stands in [`crate::pure::watchdog`].
//!
//! It is fed only by an answered renewal, and resets the machine before the lease is over. The guard stops
//! PostgreSQL earlier still, so that a host that only lost the others is not reset. Closed with the magic `V`, it stands down; closed without
//! (a killed daemon), it goes on counting, and the machine resets unless the daemon is back.
use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::fd::AsRawFd;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use crate::os::clock;
use surus_pure::cluster::Millis;
use surus_pure::config;
use surus_pure::problem::{Problem, ResultExt, problem};
use surus_pure::view::WatchdogView;
use surus_pure::watchdog::{Countdown, Mode};

/// `_IOWR('W', 6, int)`: set the timeout in seconds; the driver answers what it took.
const WDIOC_SETTIMEOUT: libc::c_ulong = 0xC004_5706;

/// The kernel's notes on watchdog devices, one directory each.
const NOTES: &str = "/sys/class/watchdog";
/// Bit of `bootstatus` (WDIOF_CARDRESET): the device reset the machine before this boot.
const HAS_RESET: u32 = 0x20;

/// An open device that counts.
pub struct Watchdog {
    device: File,
    /// Its section of the file.
    config: config::Watchdog,
    /// The timeout that the device took.
    countdown: Countdown,
    /// The timeout that it has now, in s; shorter after a late answer.
    set_s: i64,
    /// Time at which it was opened or fed last.
    fed_at: Millis,
}

impl Watchdog {
    /// Opens the device and sets its timeout; from now on it counts.
    ///
    /// # Errors
    /// No device, no permission, or a ttl that leaves no time for a renewal. In automatic mode,
    /// also a device that could not be stopped again.
    pub fn activate(config: &config::Watchdog, ttl_ms: u64) -> Result<Watchdog, Problem> {
        let path = &config.device;
        let countdown = Countdown::new(config, ttl_ms)?;
        // A device that is already running resets the host unless it is fed, so it is still opened.
        let is_irreversible =
            has_nowayout(config) == Some(true) && !is_active(path, &notes(config));
        if is_irreversible && Mode::of(config) == Mode::Automatic {
            return Err(problem!(
                "watchdog.device: {} has nowayout set and would reset this host after a switchover",
                path.display()
            ));
        }
        let seconds = countdown.timeout_s;
        let wrong = |error: io::Error| problem!("watchdog.device: {}: {error}", path.display());
        let is_pipe = is_pipe(config);
        let mut options = OpenOptions::new();
        // A pipe that nobody reads would be waited for without a limit.
        options.write(true).custom_flags(if is_pipe { libc::O_NONBLOCK } else { 0 });
        let device = options.open(path).map_err(wrong)?;
        let (config, fed_at) = (config.clone(), clock::now());
        let mut watchdog = Watchdog { device, config, countdown, set_s: seconds, fed_at };
        match watchdog.change_timeout(seconds) {
            Ok(()) => Ok(watchdog),
            Err(problem) => {
                watchdog.stand_down();
                Err(problem)
            }
        }
    }

    fn change_timeout(&mut self, seconds: i64) -> Result<(), Problem> {
        let took = self.set_timeout(seconds);
        let device = self.config.device.display();
        let took = took.context(format_args!("watchdog.device: {device}"))?;
        self.accept(seconds, took)
    }

    /// Refuses a timeout that is longer than the one that was asked for, and sets the device back if the last one was
    /// shorter.
    fn accept(&mut self, seconds: i64, took: i64) -> Result<(), Problem> {
        let kept = self.countdown.kept_s(seconds, took);
        self.countdown.timeout_s = kept;
        if took <= seconds {
            return Ok(());
        }
        if kept < took {
            self.set_timeout(kept).ok();
        }
        Err(problem!(
            "watchdog.device: {} takes no less than {took} s, but {seconds} s are needed: write a longer ttl, or \
             name another device",
            self.config.device.display()
        ))
    }

    /// Sets the device's timeout, which also feeds it; the one that it took, in s.
    fn set_timeout(&mut self, seconds: i64) -> io::Result<i64> {
        let mut value = i32::try_from(seconds).unwrap_or(i32::MAX);
        if is_pipe(&self.config) {
            self.device.write_all(format!("Ctimeout={value}\n").as_bytes())?;
        } else {
            let device = self.device.as_raw_fd();
            // SAFETY: the request reads and writes one int behind a live pointer.
            if unsafe { libc::ioctl(device, WDIOC_SETTIMEOUT as _, &raw mut value) } != 0 {
                return Err(io::Error::last_os_error());
            }
        }
        self.set_s = i64::from(value);
        Ok(self.set_s)
    }

    /// Adapts the timeout to a changed ttl. False where the device is to be closed, as that leaves no time for one.
    pub fn follow_ttl(&mut self, ttl_ms: u64) -> bool {
        if self.countdown.ttl_ms == ttl_ms {
            return true;
        }
        self.countdown.ttl_ms = ttl_ms;
        let wanted = Countdown::new(&self.config, ttl_ms);
        let changed = wanted.and_then(|wanted| self.change_timeout(wanted.timeout_s));
        let seconds = self.countdown.timeout_s;
        match changed {
            Ok(()) => {
                tracing::info!(seconds, "the watchdog's timeout follows the ttl");
                true
            }
            Err(problem) if self.countdown.may_stay(&self.config) => {
                tracing::error!(%problem, seconds, "the watchdog's timeout does not follow the ttl");
                true
            }
            Err(problem) => {
                tracing::warn!(%problem, "the watchdog is closed: another ttl counts");
                false
            }
        }
    }

    /// Time in ms by which PostgreSQL has to be stopped before its lease demands it, so that the device can be closed
    /// in time.
    pub fn reserve_ms(&self) -> u64 {
        self.countdown.reserve_ms()
    }

    /// Feeds the device; call it for every answered renewal, with the deadline that the lease has by that. After a late
    /// answer the device has a shorter timeout until the next one.
    pub fn feed(&mut self, deadline: Millis) {
        let lasts_s = self.countdown.lasts_s(deadline, clock::now());
        let Some(seconds) = lasts_s else { return }; // It goes on counting.
        let before = self.set_s;
        let set = if seconds == before { Ok(before) } else { self.set_timeout(seconds) };
        let device = self.config.device.display();
        match &set {
            Ok(took) if *took > seconds && *took != before => tracing::warn!(
                %device,
                "takes no less than {took} s, and may reset the machine up to {} s after the end of the lease",
                took - seconds
            ),
            Ok(_) => {}
            Err(error) => tracing::error!(%error, %device, "the watchdog keeps its timeout"),
        }
        match self.device.write_all(b"1") {
            Ok(()) => self.fed_at = clock::now(),
            Err(error) => tracing::error!(%error, %device, "the watchdog was not fed"),
        }
    }

    /// Stops the countdown by the magic close.
    pub fn stand_down(mut self) {
        if let Err(error) = self.device.write_all(b"V") {
            tracing::error!(%error, device = %self.config.device.display(), "the watchdog goes on");
        }
    }
}

/// Warns, when the daemon begins, of a reset by the device before this boot.
pub fn tell_reset(config: &config::Watchdog) {
    if Mode::of(config) != Mode::Off && has_reset(&config.device, Path::new(NOTES)) {
        tracing::warn!(
            device = %config.device.display(),
            "the watchdog reset this machine before it booted: the node led, and could neither renew its lease \
             nor stop in order"
        );
    }
}

/// True where the kernel notes that. The device is not asked: opening it starts it. Some drivers never know.
fn has_reset(device: &Path, notes: &Path) -> bool {
    let status = noted(device, notes, "bootstatus");
    status.trim().parse::<u32>().is_ok_and(|status| status & HAS_RESET != 0)
}

/// The kernel's note of this name on a device; empty where there is none.
fn noted(device: &Path, notes: &Path, note: &str) -> String {
    let device = device.canonicalize().unwrap_or_else(|_| device.to_owned());
    let name = device.file_name().unwrap_or_default().to_string_lossy();
    // The first device has two names.
    let name = if name == "watchdog" { "watchdog0" } else { &*name };
    std::fs::read_to_string(notes.join(name).join(note)).unwrap_or_default()
}

/// Stops the device where an earlier life of this daemon has left it counting. Call it when PostgreSQL is down, or in a
/// pause: nothing feeds it any more, and it would reset a healthy machine.
pub fn stop_left_over(config: &config::Watchdog) {
    let can_stop = Mode::of(config) != Mode::Off && has_nowayout(config) != Some(true);
    if can_stop && stops(&config.device, &notes(config)) {
        let device = config.device.display();
        tracing::warn!(%device, "stopped the watchdog that an earlier life had left counting");
    }
}

/// True where a device counted that no process has open: one that is fed cannot be opened again.
fn stops(device: &Path, notes: &Path) -> bool {
    let open = || OpenOptions::new().write(true).custom_flags(libc::O_NONBLOCK).open(device);
    let counts = is_active(device, notes);
    counts && open().and_then(|mut device| device.write_all(b"V")).is_ok()
}

fn is_active(device: &Path, notes: &Path) -> bool {
    noted(device, notes, "state").trim() == "active"
}

/// Returns whether the device keeps running after the magic close, or `None` if sysfs does not say.
pub(crate) fn has_nowayout(config: &config::Watchdog) -> Option<bool> {
    let flag = noted(&config.device, &notes(config), "nowayout");
    flag.trim().parse::<u8>().ok().map(|flag| flag != 0)
}

/// Returns the directory of device attributes: sysfs, or for the testing driver a directory next to the pipe.
fn notes(config: &config::Watchdog) -> PathBuf {
    if is_pipe(config) { config.device.with_extension("notes") } else { NOTES.into() }
}

/// A pipe in the device's place: it is written to instead of controlled.
fn is_pipe(config: &config::Watchdog) -> bool {
    config.driver == "testing"
}

/// The watchdog as it is shown: the open device, if any, and why none could be opened.
pub fn view(
    config: &config::Watchdog,
    open: Option<&Watchdog>,
    problem: Option<String>,
) -> WatchdogView {
    let mode = match Mode::of(config) {
        Mode::Off => "off",
        Mode::Automatic => "automatic",
        Mode::Required => "required",
    };
    WatchdogView {
        mode: mode.to_owned(),
        device: config.device.display().to_string(),
        timeout_s: open.map(|watchdog| watchdog.countdown.timeout_s),
        fed_at: open.map(|watchdog| watchdog.fed_at),
        problem,
    }
}

/// Reason for which a node with a required watchdog may not lead: no device, or an unfit timeout;
/// `None`: it may.
pub fn trouble(config: &config::Watchdog, ttl_ms: u64) -> Option<String> {
    if Mode::of(config) != Mode::Required {
        return None;
    }
    if let Err(problem) = Countdown::new(config, ttl_ms) {
        return Some(problem.into());
    }
    // Not opened for this check: opening a watchdog starts it.
    rustix::fs::access(&config.device, rustix::fs::Access::WRITE_OK)
        .err()
        .map(|error| format!("watchdog.device: {}: {error}", config.device.display()))
}

#[cfg(test)]
mod tests;
