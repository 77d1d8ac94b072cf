//! Checks host prerequisites that do not prevent a start now, but matter at a failover or reboot.
use std::fs;
use std::io::ErrorKind;

use super::refusals::binaries_version;
use crate::config::bin_dir::{is_executable, select_bin_dir};
use crate::guard::watchdog_device;
use crate::os::account::Account;
use crate::os::debian;
use crate::os::fs::Files;
use surus_pure::config::{Config, Postgresql};
use surus_pure::doctor::Finding;
use surus_pure::doctor::next_start::{port_taken_at_boot, unchecked};
use surus_pure::doctor::prerequisites::{
    RECOVERY_PROGRAMS, missing_programs, nowayout, unreadable_lost_and_found, untested_version,
};

pub(super) fn version(_: &Config, postgresql: &Postgresql) -> Option<Finding> {
    untested_version(binaries_version(postgresql)?)
}

pub(super) fn watchdog(config: &Config, _: &Postgresql) -> Option<Finding> {
    let watchdog = Some(&config.watchdog).filter(|it| it.device.exists())?;
    nowayout(watchdog, watchdog_device::has_nowayout(watchdog))
}

/// A mount point has root's `lost+found`, which prevents every copy but not the first primary.
pub(super) fn lost_and_found(_: &Config, postgresql: &Postgresql) -> Option<Finding> {
    let path = postgresql.data_dir.join("lost+found");
    // The daemon does not start without the OS user, and reports that itself.
    let account = Account::for_data_dir(&postgresql.data_dir).ok()?;
    let files = Files::of(account.as_ref());
    files.as_postgres_user(|| fs::symlink_metadata(&path)).ok()?;
    let error = files.as_postgres_user(|| fs::read_dir(&path)).err()?;
    (error.kind() == ErrorKind::PermissionDenied).then(|| unreadable_lost_and_found(&path))
}

pub(super) fn recovery_programs(_: &Config, postgresql: &Postgresql) -> Option<Finding> {
    // A missing program directory is an error, which `check_programs` reports.
    let dir = select_bin_dir(postgresql).ok()?;
    let missing: Vec<_> = RECOVERY_PROGRAMS
        .into_iter()
        .map(|(name, purpose)| (postgresql.bin_names.of(name), purpose))
        .filter(|(name, _)| !is_executable(&dir.join(name)))
        .collect();
    missing_programs(&dir, &missing)
}

pub(super) fn debian_cluster(_: &Config, postgresql: &Postgresql) -> Option<Finding> {
    let cluster = match debian::clusters_on(postgresql.port, &postgresql.data_dir) {
        Ok(clusters) => clusters.into_iter().find(|cluster| cluster.starts_at_boot)?,
        Err(problem) => return Some(unchecked("the clusters in /etc/postgresql", problem)),
    };
    Some(port_taken_at_boot(&cluster, postgresql.port, cluster.remedy()))
}
