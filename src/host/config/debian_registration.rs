//! Checks that Debian's tools do not know the data directory under another major version.
use std::path::Path;

use super::bin_dir::data_version;
use crate::os::fs::Files;
use crate::postgres::upgrade::debian::{CONF_ROOT, other_version};
use surus_pure::config::{Config, Postgresql};
use surus_pure::doctor::Finding;

pub(super) fn check(_: &Config, postgresql: &Postgresql) -> Option<Finding> {
    let major = data_version(&postgresql.data_dir)?.major();
    let paths = (Path::new(CONF_ROOT), postgresql.data_dir.as_path());
    Some(other_version(Files::of(None), paths, major)?.finding(major))
}
