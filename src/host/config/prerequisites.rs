//! Checks host prerequisites that do not prevent a start but are needed during a failover.
use super::refusals::binaries_version;
use crate::config::bin_dir::{is_executable, select_bin_dir};
use crate::guard::watchdog_device;
use surus_pure::config::{Config, Postgresql};
use surus_pure::doctor::Finding;
use surus_pure::doctor::prerequisites::{
    RECOVERY_PROGRAMS, missing_programs, nowayout, untested_version,
};

pub(super) fn version(_: &Config, postgresql: &Postgresql) -> Option<Finding> {
    untested_version(binaries_version(postgresql)?)
}

pub(super) fn watchdog(config: &Config, _: &Postgresql) -> Option<Finding> {
    let watchdog = Some(&config.watchdog).filter(|it| it.device.exists())?;
    nowayout(watchdog, watchdog_device::has_nowayout(watchdog))
}

pub(super) fn recovery_programs(_: &Config, postgresql: &Postgresql) -> Option<Finding> {
    // A missing program directory is an error, which `check_host` and the start-up report.
    let dir = select_bin_dir(postgresql).ok()?;
    let missing: Vec<_> = RECOVERY_PROGRAMS
        .into_iter()
        .map(|(name, purpose)| (postgresql.bin_names.of(name), purpose))
        .filter(|(name, _)| !is_executable(&dir.join(name)))
        .collect();
    missing_programs(&dir, &missing)
}
