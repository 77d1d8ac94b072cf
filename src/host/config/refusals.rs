//! Finds the reasons for which the daemon refuses to start with a configuration that it can parse.
//! The checks change nothing, and `validate` reports the same reasons.
use super::bin_dir::{data_version, select_bin_dir, version_of};
use crate::state_files;
use surus_pure::config::{Config, Dynamic, Postgresql};
use surus_pure::postgres::version::{MANAGED, Version};

/// Returns the version of the binaries that the daemon would use, if it can be determined.
pub(super) fn binaries_version(own: &Postgresql) -> Option<Version> {
    version_of(&select_bin_dir(own).ok()?.join(own.bin_names.of("postgres")))
}

/// Returns the key and the reason if the data or the binaries are too old.
pub(super) fn unsupported_version(own: &Postgresql) -> Option<(String, String)> {
    let supported = format!("Surus supports PostgreSQL {} to {}", MANAGED.start(), MANAGED.end());
    if let Some(version) = data_version(&own.data_dir).filter(|it| it.is_too_old()) {
        let (dir, major) = (own.data_dir.display(), version.major());
        let reason = format!(
            "`{dir}` has version {major}, but {supported}; upgrade the cluster before Surus \
             manages it"
        );
        return Some(("postgresql.data_dir".into(), reason));
    }
    let version = binaries_version(own).filter(|it| it.is_too_old())?;
    let reason = format!(
        "the binaries are PostgreSQL {version}, but {supported}; install a supported version and \
         set bin_dir to its binaries"
    );
    Some(("postgresql.bin_dir".into(), reason))
}

/// Returns the key and the reason of each malformed value in `bootstrap.dcs`, if this node may
/// create a cluster with it. A node that has run before, has data or has a token must still start.
pub(super) fn malformed_initial_values(config: &Config) -> Vec<(String, String)> {
    let (Some(own), Some(bootstrap)) = (&config.postgresql, &config.bootstrap) else {
        return Vec::new();
    };
    let raft = &config.raft;
    let is_absent = |path: std::path::PathBuf| path.try_exists().is_ok_and(|exists| !exists);
    let is_new = is_absent(raft.data_dir.join(state_files::LOG))
        && is_absent(own.data_dir.join("PG_VERSION"));
    if !is_new || raft.token.is_some() || raft.token_file.is_some() {
        return Vec::new();
    }
    let malformed = Dynamic::unusable(&bootstrap.dcs).into_iter().filter(|it| it.is_malformed);
    malformed.map(|it| (format!("bootstrap.dcs.{}", it.fault.key), it.fault.message)).collect()
}
