//! Checks host prerequisites that do not prevent a start but are needed during a failover.
use super::refusals::binaries_version;
use crate::config::bin_dir::{is_executable, select_bin_dir};
use crate::guard::watchdog_device;
use surus_pure::config::{Config, Postgresql};
use surus_pure::doctor::Finding;
use surus_pure::doctor::prerequisites::{
    RECOVERY_PROGRAMS, missing_programs, nowayout, untested_version,
};

/// Returns a finding for each unmet prerequisite. A witness has no prerequisites. Blocks.
pub fn check_prerequisites(config: &Config) -> Vec<Finding> {
    let Some(postgresql) = &config.postgresql else { return Vec::new() };
    let mut findings = Vec::from_iter(check_programs(postgresql));
    findings.extend(binaries_version(postgresql).and_then(untested_version));
    if config.watchdog.device.exists() {
        findings
            .extend(nowayout(&config.watchdog, watchdog_device::has_nowayout(&config.watchdog)));
    }
    findings
}

fn check_programs(postgresql: &Postgresql) -> Option<Finding> {
    // A missing program directory is an error, which `check_host` and the start-up report.
    let dir = select_bin_dir(postgresql).ok()?;
    let missing: Vec<_> = RECOVERY_PROGRAMS
        .into_iter()
        .map(|(name, purpose)| (postgresql.bin_names.of(name), purpose))
        .filter(|(name, _)| !is_executable(&dir.join(name)))
        .collect();
    missing_programs(&dir, &missing)
}
