//! Checks and decodes a `pg_control` file that was read while its server may have been writing it.
use std::collections::BTreeMap;

use crc::{CRC_32_ISCSI, Crc};

use crate::postgres::format::controldata::Control;
use crate::postgres::wal::lsn::Lsn;

/// The file's path in the data directory.
pub const PATH: &str = "global/pg_control";

/// The offsets of later fields from `minRecoveryPoint`.
const MIN_RECOVERY_TIMELINE: usize = 8;
const WAL_LEVEL: usize = 36;
const WAL_LOG_HINTS: usize = 40;
const LIMITS: [(&str, usize); 5] = [
    ("max_connections", 44),
    ("max_worker_processes", 48),
    ("max_wal_senders", 52),
    ("max_prepared_transactions", 56),
    ("max_locks_per_transaction", 60),
];
const TRACK_COMMIT_TIMESTAMP: usize = 64;
/// The CRC directly follows the data, whose length depends on the version but is in this range.
const DATA_BYTES: std::ops::Range<usize> = 200..512;

/// Returns true if the file's CRC-32C matches its data.
pub fn is_intact(file: &[u8]) -> bool {
    static CRC: Crc<u32> = Crc::<u32>::new(&CRC_32_ISCSI);
    let mut digest = CRC.digest();
    (0..DATA_BYTES.end).step_by(4).zip(file.chunks_exact(4)).any(|(length, next)| {
        let matches = length >= DATA_BYTES.start && next == digest.clone().finalize().to_ne_bytes();
        digest.update(next);
        matches
    })
}

/// Returns true if the server that wrote the WAL has `wal_log_hints` on. No SQL function of a
/// standby reports this setting of its primary.
pub fn logs_hints(file: &[u8]) -> bool {
    min_recovery_offset(file).is_some_and(|at| file.get(at + WAL_LOG_HINTS) == Some(&1))
}

/// Returns the control file version and the catalog version, which are at the same offsets in every
/// version of PostgreSQL.
pub fn versions(file: &[u8]) -> Option<(u32, u32)> {
    word(file, 8).zip(word(file, 12))
}

fn word(file: &[u8], at: usize) -> Option<u32> {
    Some(u32::from_ne_bytes(*file.get(at..)?.first_chunk()?))
}

fn long(file: &[u8], at: usize) -> Option<u64> {
    Some(u64::from_ne_bytes(*file.get(at..)?.first_chunk()?))
}

/// Returns the offset of `minRecoveryPoint`, or `None` for an unknown layout. The field follows a
/// copy of the checkpoint record, which grew in PostgreSQL 19.
fn min_recovery_offset(file: &[u8]) -> Option<usize> {
    match versions(file).filter(|_| cfg!(target_pointer_width = "64"))?.0 {
        1300 | 1700 | 1800 => Some(136),
        1905 => Some(144),
        _ => None,
    }
}

/// Returns the offset of `xlog_seg_size`. PostgreSQL 19 has added a field before it.
fn segment_size_offset(file: &[u8]) -> Option<usize> {
    let distance = if versions(file)?.0 < 1900 { 92 } else { 96 };
    Some(min_recovery_offset(file)? + distance)
}

/// Returns the settings of the server that wrote the WAL, as pg_controldata prints them.
fn settings(file: &[u8], min_recovery_at: usize) -> Option<BTreeMap<String, String>> {
    let switch = |at: usize| Some(if *file.get(min_recovery_at + at)? == 0 { "off" } else { "on" });
    let level = word(file, min_recovery_at + WAL_LEVEL)?;
    let named = [
        ("wal_level", *["minimal", "replica", "logical"].get(level as usize)?),
        ("wal_log_hints", switch(WAL_LOG_HINTS)?),
        ("track_commit_timestamp", switch(TRACK_COMMIT_TIMESTAMP)?),
    ];
    let mut settings = BTreeMap::from(named.map(|(name, value)| (name.into(), value.into())));
    for (name, at) in LIMITS {
        settings.insert(name.into(), word(file, min_recovery_at + at)?.to_string());
    }
    Some(settings)
}

/// Decodes the file of a running or crashed server, or of a cleanly stopped primary. The fields
/// `catalog_version` and `checksums` keep their defaults.
///
/// Returns `None` for any other state, a damaged file, or an unknown layout. The offsets are those
/// of `ControlFileData` in `pg_control.h` of PostgreSQL 13 to 19 on 64-bit platforms.
pub fn summary(file: &[u8]) -> Option<Control> {
    let min_recovery_at = min_recovery_offset(file).filter(|_| is_intact(file))?;
    let state = match word(file, 16)? {
        1 => "shut down",
        3 => "shutting down",
        5 => "in archive recovery",
        6 => "in production",
        _ => return None,
    };
    Some(Control {
        system_identifier: long(file, 0)?.to_string(),
        state: state.to_owned(),
        checkpoint: Lsn(long(file, 32)?),
        redo: Lsn(long(file, 40)?),
        timeline: word(file, 48)?,
        min_recovery_end: Lsn(long(file, min_recovery_at)?),
        min_recovery_timeline: word(file, min_recovery_at + MIN_RECOVERY_TIMELINE)?,
        wal_segment_bytes: word(file, segment_size_offset(file)?)?.into(),
        wal_log_hints: logs_hints(file),
        settings: settings(file, min_recovery_at)?,
        ..Control::default()
    })
}

/// Returns the system identifier, the newest timeline and the last checkpoint's redo LSN, in any
/// state. Returns `None` for a damaged file or an unknown layout.
pub fn identity_and_redo(file: &[u8]) -> Option<(String, u32, Lsn)> {
    let min_recovery_at = min_recovery_offset(file).filter(|_| is_intact(file))?;
    let timeline = word(file, 48)?.max(word(file, min_recovery_at + MIN_RECOVERY_TIMELINE)?);
    Some((long(file, 0)?.to_string(), timeline, Lsn(long(file, 40)?)))
}

/// Converts the result of `pg_control_system()` to the spelling of PostgreSQL's programs. SQL has
/// only signed numbers, so it shows the identifier of a cluster from after January 2038 as negative.
pub fn unsigned_identifier(text: &str) -> String {
    text.parse::<i64>().map_or_else(|_| text.to_owned(), |id| id.cast_unsigned().to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_intact_file_of_known_version_and_state_is_decoded() {
        let file = |version: u32, state: u32| {
            let mut file = vec![0; 288];
            file[8..12].copy_from_slice(&version.to_ne_bytes());
            file[16..20].copy_from_slice(&state.to_ne_bytes());
            file.extend(Crc::<u32>::new(&CRC_32_ISCSI).checksum(&file).to_ne_bytes());
            file
        };
        assert!(summary(&file(1300, 1)).is_some_and(|control| control.clean()));
        assert_eq!([summary(&file(1900, 1)), summary(&file(1300, 4))], [None, None]);
        let with_hints = |version: u32, at: usize| {
            let mut file = file(version, 6);
            file[at] = 1;
            logs_hints(&file)
        };
        assert!(with_hints(1800, 176) && with_hints(1905, 184));
        assert!(!with_hints(1905, 176) && !with_hints(1906, 184));
        let mut damaged = file(1300, 1);
        damaged[32] += 1;
        assert_eq!([summary(&damaged), summary(&[])], [None, None]);
    }

    /// Spec: CPY-9.
    #[test]
    fn torn_control_file_is_detected() {
        for length in [288, 292] {
            let mut file = vec![3; length];
            file.extend(Crc::<u32>::new(&CRC_32_ISCSI).checksum(&file).to_ne_bytes());
            file.resize(8192, 0);
            assert!(is_intact(&file));
            assert!(!is_intact(&file[..length]));
            file[136] += 1;
            assert!(!is_intact(&file));
        }
        assert!(!is_intact(&[0; 8192]));
    }
}
