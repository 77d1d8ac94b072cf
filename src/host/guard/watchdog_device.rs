//! Drives `/dev/watchdog`, the last resort behind the guard. It covers a kernel or hypervisor that
//! stalls everything, including the guard. The timing calculations are in
//! [`surus_pure::watchdog`].
//!
//! The device is fed only after an acknowledged lease renewal, and it resets the machine before the
//! lease expires. The guard stops PostgreSQL even earlier, so that a host that has merely lost
//! contact with its peers is not reset. Closing the device with the magic `V` disarms it. If it is
//! closed without that (the daemon was killed), it keeps running and resets the machine unless the
//! daemon comes back in time.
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

/// `_IOWR('W', 6, int)`: sets the timeout in seconds. The driver returns the effective value.
const WDIOC_SETTIMEOUT: libc::c_ulong = 0xC004_5706;

/// The sysfs directory with one subdirectory of attributes per watchdog device.
const SYSFS_DIR: &str = "/sys/class/watchdog";
/// The `bootstatus` bit (WDIOF_CARDRESET) that indicates that the device caused the last reset.
const HAS_RESET: u32 = 0x20;
/// The interval at which the device is fed during a suspension, in ms.
const KEEP_ALIVE_MS: Millis = 500;

pub struct Watchdog {
    device: File,
    config: config::Watchdog,
    /// The timeout that the device accepted.
    countdown: Countdown,
    /// The device's current timeout in seconds. It is shorter after a late renewal.
    set_s: i64,
    /// When the device was opened or last fed.
    fed_at: Millis,
}

impl Watchdog {
    /// Opens the device, which starts it, and sets its timeout.
    ///
    /// # Errors
    /// Returns an error if the device is missing or not writable, or if the ttl leaves no time for
    /// a renewal. In automatic mode, also returns an error for a device that could not be stopped
    /// again.
    pub fn activate(config: &config::Watchdog, ttl_ms: u64) -> Result<Watchdog, Problem> {
        let path = &config.device;
        let countdown = Countdown::new(config, ttl_ms)?;
        // A device that is already running resets the host unless it is fed, so it is still opened.
        let is_irreversible =
            has_nowayout(config) == Some(true) && !is_active(path, &attributes_dir(config));
        if is_irreversible && Mode::of(config) == Mode::Automatic {
            return Err(problem!(
                "watchdog.device: {} has nowayout set and would reset this host after a switchover",
                path.display()
            ));
        }
        let seconds = countdown.timeout_s;
        let device_error =
            |error: io::Error| problem!("watchdog.device: {}: {error}", path.display());
        let is_pipe = is_pipe(config);
        let mut options = OpenOptions::new();
        // Without O_NONBLOCK, opening a pipe that has no reader would block forever.
        options.write(true).custom_flags(if is_pipe { libc::O_NONBLOCK } else { 0 });
        let device = options.open(path).map_err(device_error)?;
        let (config, fed_at) = (config.clone(), clock::now());
        let mut watchdog = Watchdog { device, config, countdown, set_s: seconds, fed_at };
        match watchdog.change_timeout(seconds) {
            Ok(()) => Ok(watchdog),
            Err(problem) => {
                watchdog.disarm();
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

    /// Rejects a longer timeout than requested, and restores the previous one if it was shorter.
    fn accept(&mut self, seconds: i64, took: i64) -> Result<(), Problem> {
        let kept = self.countdown.effective_s(seconds, took);
        self.countdown.timeout_s = kept;
        if took <= seconds {
            return Ok(());
        }
        if kept < took {
            self.set_timeout(kept).ok();
        }
        Err(problem!(
            "watchdog.device: {} has a minimum timeout of {took} s, but {seconds} s are needed; \
             increase ttl or use another device",
            self.config.device.display()
        ))
    }

    /// Sets the timeout, which also feeds the device. Returns the accepted timeout in seconds.
    fn set_timeout(&mut self, seconds: i64) -> io::Result<i64> {
        let mut value = i32::try_from(seconds).unwrap_or(i32::MAX);
        if is_pipe(&self.config) {
            self.device.write_all(format!("Ctimeout={value}\n").as_bytes())?;
        } else {
            let device = self.device.as_raw_fd();
            // SAFETY: the request reads and writes one int through a valid pointer.
            if unsafe { libc::ioctl(device, WDIOC_SETTIMEOUT as _, &raw mut value) } != 0 {
                return Err(io::Error::last_os_error());
            }
        }
        self.set_s = i64::from(value);
        Ok(self.set_s)
    }

    /// Adapts the timeout to a changed ttl. Returns false if the new ttl leaves no time for a
    /// watchdog and the device must be closed.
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
                tracing::info!("adjusted the watchdog timeout to {seconds} s for the new ttl");
                true
            }
            Err(problem) if self.countdown.may_stay_open(&self.config) => {
                tracing::error!(%problem, seconds, "could not adjust the watchdog timeout to the new ttl");
                true
            }
            Err(problem) => {
                tracing::warn!(
                    "closing the watchdog because it cannot be used with the new ttl: {problem}"
                );
                false
            }
        }
    }

    /// Returns the time in ms that is reserved for closing the device. PostgreSQL must be stopped
    /// this much earlier than the lease alone would require.
    pub fn reserve_ms(&self) -> u64 {
        self.countdown.reserve_ms()
    }

    /// Feeds the device. Call this for every acknowledged renewal, with the resulting lease
    /// deadline. After a late acknowledgment, the device uses a shorter timeout until the next one.
    pub fn feed(&mut self, deadline: Millis) {
        let lasts_s = self.countdown.remaining_s(deadline, clock::now());
        let Some(seconds) = lasts_s else { return }; // The countdown continues.
        let before = self.set_s;
        let set = if seconds == before { Ok(before) } else { self.set_timeout(seconds) };
        let device = self.config.device.display();
        match &set {
            Ok(took) if *took > seconds && *took != before => tracing::warn!(
                %device,
                "the watchdog has a minimum timeout of {took} s and may reset the machine up to \
                 {} s after the lease expires",
                took - seconds
            ),
            Ok(_) => {}
            Err(error) => tracing::error!(%error, %device, "could not change the watchdog timeout"),
        }
        match self.device.write_all(b"1") {
            Ok(()) => self.fed_at = clock::now(),
            Err(error) => tracing::error!(%error, %device, "could not feed the watchdog"),
        }
    }

    /// Restarts the whole countdown while the guard has suspended PostgreSQL.
    pub(super) fn keep_alive(&mut self, now: Millis) {
        if now >= self.fed_at + KEEP_ALIVE_MS {
            self.feed(now + self.countdown.ttl_ms);
        }
    }

    /// Disarms the device with the magic close.
    pub fn disarm(mut self) {
        if let Err(error) = self.device.write_all(b"V") {
            tracing::error!(%error, device = %self.config.device.display(), "could not disarm the watchdog");
        }
    }
}

/// Logs a warning at daemon startup if the watchdog caused the last reset.
pub fn warn_if_reset(config: &config::Watchdog) {
    if Mode::of(config) != Mode::Off && has_reset(&config.device, Path::new(SYSFS_DIR)) {
        tracing::warn!(
            device = %config.device.display(),
            "the last reboot of this machine was caused by the watchdog: the node was the leader \
             and could neither renew its lease nor stop cleanly"
        );
    }
}

/// Returns true if sysfs reports a watchdog reset. The device itself is not queried, because
/// opening it would start it. Some drivers never report a reset.
fn has_reset(device: &Path, attributes_dir: &Path) -> bool {
    let status = read_attribute(device, attributes_dir, "bootstatus");
    status.trim().parse::<u32>().is_ok_and(|status| status & HAS_RESET != 0)
}

/// Returns a sysfs attribute of the device, or an empty string if it does not exist.
fn read_attribute(device: &Path, attributes_dir: &Path, attribute: &str) -> String {
    let device = device.canonicalize().unwrap_or_else(|_| device.to_owned());
    let name = device.file_name().unwrap_or_default().to_string_lossy();
    // The first device has two names.
    let name = if name == "watchdog" { "watchdog0" } else { &*name };
    std::fs::read_to_string(attributes_dir.join(name).join(attribute)).unwrap_or_default()
}

/// Disarms a device that an earlier run of this daemon left running. Call this when PostgreSQL is
/// down or during a pause, when nothing feeds the device and it would reset a healthy machine.
pub fn disarm_stale(config: &config::Watchdog) {
    let can_stop = Mode::of(config) != Mode::Off && has_nowayout(config) != Some(true);
    if can_stop && disarm_if_running(&config.device, &attributes_dir(config)) {
        let device = config.device.display();
        tracing::warn!(%device, "stopped the watchdog that an earlier run of the daemon had left running");
    }
}

/// Disarms the device if it is running and no process has it open, and returns true in that case. A
/// device that is in use cannot be opened again.
fn disarm_if_running(device: &Path, attributes_dir: &Path) -> bool {
    let open = || OpenOptions::new().write(true).custom_flags(libc::O_NONBLOCK).open(device);
    let is_running = is_active(device, attributes_dir);
    is_running && open().and_then(|mut device| device.write_all(b"V")).is_ok()
}

fn is_active(device: &Path, attributes_dir: &Path) -> bool {
    read_attribute(device, attributes_dir, "state").trim() == "active"
}

/// Returns whether the device keeps running after the magic close, if sysfs reports that.
pub(crate) fn has_nowayout(config: &config::Watchdog) -> Option<bool> {
    let flag = read_attribute(&config.device, &attributes_dir(config), "nowayout");
    flag.trim().parse::<u8>().ok().map(|flag| flag != 0)
}

/// Returns the directory of device attributes: sysfs, or for the testing driver a directory next to
/// the pipe.
fn attributes_dir(config: &config::Watchdog) -> PathBuf {
    if is_pipe(config) { config.device.with_extension("notes") } else { SYSFS_DIR.into() }
}

/// Returns true for the testing driver, which writes commands to a pipe instead of using ioctl.
fn is_pipe(config: &config::Watchdog) -> bool {
    config.driver == "testing"
}

/// Returns the watchdog's published state: the open device, if any, or why it could not be opened.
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

/// Returns the reason why a node with a required watchdog may not be the leader: an unusable device
/// or timeout. Returns `None` if it may.
pub fn unusable_reason(config: &config::Watchdog, ttl_ms: u64) -> Option<String> {
    if Mode::of(config) != Mode::Required {
        return None;
    }
    if let Err(problem) = Countdown::new(config, ttl_ms) {
        return Some(problem.into());
    }
    // Do not open the device for this check, because that would start it.
    rustix::fs::access(&config.device, rustix::fs::Access::WRITE_OK)
        .err()
        .map(|error| format!("watchdog.device: {}: {error}", config.device.display()))
}

#[cfg(test)]
mod tests;
