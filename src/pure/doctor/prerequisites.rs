//! Findings about host prerequisites that are needed only during a failover or switchover.
//!
//! `surus validate` and the daemon's start-up report the same findings as `doctor`.
pub mod debian_registration;

use std::path::Path;

use super::{Finding, Severity, warning};
use crate::config::Watchdog;
use crate::postgres::version::{MANAGED, Version};
use crate::watchdog::Mode;

/// PostgreSQL programs that the daemon can start without, and the purpose of each.
pub const RECOVERY_PROGRAMS: [(&str, &str); 3] = [
    ("pg_waldump", "to find the end of WAL before a promotion"),
    ("pg_rewind", "to rewind a former primary"),
    ("psql", "to compare timelines with a new primary"),
];

/// Returns the finding for the entries of [`RECOVERY_PROGRAMS`] that are `missing` in `dir`.
pub fn missing_programs(dir: &Path, missing: &[(&str, &str)]) -> Option<Finding> {
    let list: Vec<String> =
        missing.iter().map(|(name, purpose)| format!("{name} (needed {purpose})")).collect();
    let text = format!("a failover can fail because {} lacks {}", dir.display(), list.join(", "));
    let remedy = "install the missing programs; some distributions ship them in the PostgreSQL \
                  contrib or client package";
    (!list.is_empty()).then(|| warning("missing_programs", text, remedy))
}

/// Returns the finding for a data directory whose `lost+found`, at `path`, is not readable.
pub fn unreadable_lost_and_found(path: &Path) -> Finding {
    let text = format!(
        "pg_basebackup and pg_rewind cannot copy from this member, because PostgreSQL's OS user \
         cannot read {}",
        path.display()
    );
    let remedy = "make that OS user the owner of the directory, or set postgresql.data_dir to a \
                  subdirectory of the mount point before it has data";
    warning("lost_and_found", text, remedy)
}

/// Returns the finding for binaries that are newer than the supported versions.
pub fn untested_version(version: Version) -> Option<Finding> {
    let (major, first, last) = (version.major(), MANAGED.start(), MANAGED.end());
    let text = format!(
        "the binaries are PostgreSQL {major}, but this release of Surus supports {first} to {last}"
    );
    let remedy = "upgrade Surus, or test failover and rebuilding a replica before you rely on them";
    (major > *last).then(|| warning("untested_version", text, remedy))
}

/// Returns the finding for a watchdog device's `nowayout` flag, which is `None` if unreadable.
pub fn nowayout(config: &Watchdog, flag: Option<bool>) -> Option<Finding> {
    let device = config.device.display();
    let effect = match (Mode::of(config), flag) {
        (Mode::Off, _) | (_, Some(false)) => return None,
        (_, None) => {
            let text = format!("could not determine whether watchdog {device} has nowayout set");
            let remedy = "check the driver's nowayout parameter; if it is set, every switchover \
                          resets this host";
            return Some(Finding::new(Severity::Info, "watchdog_nowayout", text, remedy));
        }
        (Mode::Automatic, Some(true)) => "so Surus does not start it",
        (Mode::Required, Some(true)) => {
            "so a switchover, pause or stop resets this host while it is the primary"
        }
    };
    let text = format!("watchdog {device} has nowayout set and cannot be stopped, {effect}");
    let remedy = "load the driver with nowayout=0, or set watchdog.mode: off";
    Some(warning("watchdog_nowayout", text, remedy))
}
