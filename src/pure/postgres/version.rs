//! Parses PostgreSQL versions and lists every version-dependent behavior of Surus as a [`Feature`].
//!
//! Some version differences need no feature. In all supported versions, recovery settings are in
//! postgresql.conf and a file triggers promotion. Data checksums, the default since 18, affect no
//! decision because `wal_log_hints` is on by default. `summarize_wal`, added in 17, is left to the
//! operator.
use std::fmt;
use std::ops::RangeInclusive;

use serde::Serialize;

/// The major versions that Surus manages.
pub const MANAGED: RangeInclusive<u32> = 13..=19;

/// A PostgreSQL feature, identified by the major version that introduced it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Feature(u32);

impl Feature {
    /// `wal_keep_size`, which replaces `wal_keep_segments`.
    pub const WAL_KEEP_SIZE: Feature = Feature(13);
    /// `recovery_init_sync_method`, which syncs the file system once before recovery instead of
    /// syncing each file.
    pub const RECOVERY_INIT_SYNC_METHOD: Feature = Feature(14);
    /// A reload applies a changed `restore_command`. Earlier versions require a restart.
    pub const RESTORE_COMMAND_BY_RELOAD: Feature = Feature(14);
    /// `clientname` in pg_hba.conf. Earlier versions accept a number for `clientcert`.
    pub const HBA_CLIENTNAME: Feature = Feature(14);
    /// Line continuation with a backslash in pg_hba.conf.
    pub const HBA_CONTINUED_LINES: Feature = Feature(14);
    /// `idle_session_timeout`, which terminates idle sessions.
    pub const IDLE_SESSION_TIMEOUT: Feature = Feature(14);
    /// `password_encryption` defaults to `scram-sha-256` instead of `md5`.
    pub const SCRAM_BY_DEFAULT: Feature = Feature(14);
    /// pg_rewind's `--config-file`, for a configuration outside the data directory.
    pub const REWIND_CONFIG_FILE: Feature = Feature(15);
    /// Server-side compression, which pg_basebackup decompresses.
    pub const SERVER_COMPRESSION: Feature = Feature(15);
    /// `pg_database.datcollversion`, the collation version with which a database was created.
    pub const DATABASE_COLLATION_VERSION: Feature = Feature(15);
    /// `postgres -C shared_memory_size` computes the size of the shared memory.
    pub const SHARED_MEMORY_SIZE: Feature = Feature(15);
    /// The replication command `READ_REPLICATION_SLOT`.
    pub(crate) const READ_REPLICATION_SLOT: Feature = Feature(15);
    /// Logical decoding on standbys.
    pub const DECODING_ON_STANDBYS: Feature = Feature(16);
    /// initdb enables data checksums, and has the option `--no-data-checksums`.
    pub(crate) const CHECKSUMS_BY_DEFAULT: Feature = Feature(18);
    /// Include directives in pg_hba.conf. Earlier versions fail to start with them.
    pub const HBA_INCLUDES: Feature = Feature(16);
    /// Logical slots with the `failover` property, which PostgreSQL synchronizes to the standbys
    /// (`sync_replication_slots`).
    pub const FAILOVER_SLOTS: Feature = Feature(17);
    /// The `oauth` method in pg_hba.conf. Earlier versions fail to start with it.
    pub const HBA_OAUTH: Feature = Feature(18);
    /// `max_active_replication_origins`, which limits subscriptions. Earlier versions use the
    /// replication slot limit.
    pub const LIMIT_OF_ORIGINS: Feature = Feature(18);
    /// `max_locks_per_transaction` defaults to 128 instead of 64.
    pub const MORE_LOCKS_BY_DEFAULT: Feature = Feature(19);
    /// The `radius` method is no longer accepted in pg_hba.conf.
    pub(crate) const HBA_WITHOUT_RADIUS: Feature = Feature(19);
    /// A logical slot can exist with `wal_level = replica`.
    pub const SLOTS_AT_REPLICA_LEVEL: Feature = Feature(19);
    /// The reserved slot `pg_conflict_detection`, which retains dead rows for subscriptions.
    pub(crate) const CONFLICT_SLOT: Feature = Feature(19);
}

/// The control file version and the catalog version of PostgreSQL 19 RC 1. The formats of a major
/// version are fixed only by its release.
const TESTED_FORMATS_OF_19: (u32, u32) = (1905, 202_610_061);

/// Returns true if Surus may interpret the pages and the slot files of a cluster that has this major
/// version, control file version and catalog version.
pub fn has_known_formats(major: u32, control: u32, catalog: u32) -> bool {
    MANAGED.contains(&major) && (major != 19 || (control, catalog) == TESTED_FORMATS_OF_19)
}

/// pg_rewind also opens the source's empty files, and therefore its sockets.
pub const REWIND_READS_EMPTY_FILES: Feature = Feature(15);

/// Connection keywords that older libpq versions lack, with the major version that added each.
const KEYWORDS: [(&str, Feature); 5] = [
    ("gssencmode", Feature(12)),
    ("channel_binding", Feature(13)),
    ("sslpassword", Feature(13)),
    ("sslcrldir", Feature(14)),
    ("sslnegotiation", Feature(17)),
];

/// A version in the format of `server_version_num`: 150018 is 15.18, and 90624 is 9.6.24.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(transparent)]
pub struct Version(pub u32);

impl Version {
    /// Returns the first release of a major version.
    pub const fn major_release(major: u32) -> Version {
        Version(major * 10_000)
    }

    /// Returns the major version: 15 for 15.18, and 9 for every 9.x release.
    pub fn major(self) -> u32 {
        self.0 / 10_000
    }

    /// Returns true for a version before [`MANAGED`], with which Surus cannot work.
    pub fn is_too_old(self) -> bool {
        self.major() < *MANAGED.start()
    }

    pub fn has(self, feature: Feature) -> bool {
        self.major() >= feature.0
    }

    /// Returns true if the libpq of this version supports a connection string keyword.
    pub fn knows_keyword(self, keyword: &str) -> bool {
        let row = KEYWORDS.iter().find(|(name, _)| *name == keyword);
        row.is_none_or(|(_, since)| self.has(*since))
    }

    /// Parses `15.18`, `9.6.24`, `16beta1` or the content of PG_VERSION.
    pub fn parse(text: &str) -> Option<Version> {
        let text = text.trim();
        let end = text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len());
        let mut numbers = Vec::new();
        for part in text[..end].split('.') {
            numbers.push(part.parse::<u32>().ok().filter(|n| *n < 1000)?);
        }
        match numbers.as_slice() {
            [major] if *major >= 10 => Some(Version(major * 10_000)),
            [major, minor] if *major >= 10 => Some(Version(major * 10_000 + minor)),
            [major, minor] => Some(Version(major * 10_000 + minor * 100)),
            [major, minor, patch] => Some(Version(major * 10_000 + minor * 100 + patch)),
            _ => None,
        }
    }

    /// Parses the output of `--version`, such as `postgres (PostgreSQL) 15.18 (Debian 15.18-1)`.
    pub fn of_program(answer: &str) -> Option<Version> {
        let after = answer.split_once("(PostgreSQL)").map_or(answer, |(_, rest)| rest);
        after.split_whitespace().find_map(Version::parse)
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (major, rest) = (self.0 / 10_000, self.0 % 10_000);
        if major >= 10 {
            write!(f, "{major}.{rest}")
        } else {
            write!(f, "{major}.{}.{}", rest / 100, rest % 100)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_version_strings_and_command_output() {
        let answer = "pg_ctl (PostgreSQL) 15.18 (Debian 15.18-0+deb12u1)";
        assert_eq!(Version::of_program(answer), Some(Version(150_018)));
        assert_eq!(Version::of_program("postgres (PostgreSQL) 17beta1"), Some(Version(170_000)));
        assert_eq!(Version::parse("9.6.24"), Some(Version(90_624)));
        assert_eq!(Version::parse("15\n"), Some(Version(150_000)));
        assert_eq!(Version::parse("9.6"), Some(Version(90_600)));
        for wrong in ["", "x", "9", "1.2.3.4", "1000", "99999", "."] {
            assert_eq!(Version::parse(wrong), None, "{wrong}");
        }
    }

    /// Lists the features of each version according to its release notes.
    #[test]
    fn features_start_with_their_major_version() {
        let all = [
            ("wal_keep_size", Feature::WAL_KEEP_SIZE),
            ("recovery_init_sync_method", Feature::RECOVERY_INIT_SYNC_METHOD),
            ("pg_rewind --config-file", Feature::REWIND_CONFIG_FILE),
            ("pg_basebackup --compress=server-gzip", Feature::SERVER_COMPRESSION),
            ("decoding on standbys", Feature::DECODING_ON_STANDBYS),
            ("include in pg_hba.conf", Feature::HBA_INCLUDES),
            ("failover slots", Feature::FAILOVER_SLOTS),
        ];
        let introduced_in = |major: u32| {
            let (this, last) = (Version::major_release(major), Version(major * 10_000 - 1));
            let new = all.iter().filter(|(_, feature)| this.has(*feature) && !last.has(*feature));
            new.map(|(name, _)| *name).collect::<Vec<_>>()
        };
        assert_eq!(introduced_in(13), ["wal_keep_size"]);
        assert_eq!(introduced_in(14), ["recovery_init_sync_method"]);
        assert_eq!(
            introduced_in(15),
            ["pg_rewind --config-file", "pg_basebackup --compress=server-gzip"]
        );
        assert_eq!(introduced_in(16), ["decoding on standbys", "include in pg_hba.conf"]);
        assert_eq!(introduced_in(17), ["failover slots"]);
        assert!(introduced_in(18).is_empty() && MANAGED.contains(&18));
        assert!(all.iter().all(|(_, feature)| Version(180_004).has(*feature)));
        assert!(
            !all.iter().any(|(_, feature)| Version::default().has(*feature)),
            "the version is not known yet"
        );
    }

    #[test]
    fn formats_of_untested_builds_are_unknown() {
        let (control, catalog) = TESTED_FORMATS_OF_19;
        assert!(has_known_formats(19, control, catalog) && has_known_formats(15, 1300, 1));
        assert!(!has_known_formats(19, control + 1, catalog));
        assert!(!has_known_formats(19, control, catalog + 1));
        assert!(!has_known_formats(20, control, catalog));
    }

    #[test]
    fn version_round_trips_through_display() {
        for text in ["15.18", "9.6.24", "10.0"] {
            assert_eq!(Version::parse(text).map(|v| v.to_string()).as_deref(), Some(text));
        }
    }
}
