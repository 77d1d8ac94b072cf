//! Checks a `pg_control` file that was read while its server may have been writing it.
use crc::{CRC_32_ISCSI, Crc};

/// The file's path in the data directory.
pub const PATH: &str = "global/pg_control";

/// The offset of `wal_log_hints` in `ControlFileData`, on 64-bit platforms since PostgreSQL 13.
const WAL_LOG_HINTS_AT: usize = 176;
/// The CRC directly follows the data, whose length depends on the version but is in this range.
const DATA_BYTES: std::ops::Range<usize> = 200..512;

/// Returns true if the file's CRC-32C matches its data.
pub fn is_intact(file: &[u8]) -> bool {
    let crc = Crc::<u32>::new(&CRC_32_ISCSI);
    DATA_BYTES.step_by(4).any(|length| {
        let stored = file.get(length..length + 4);
        stored.is_some_and(|stored| stored == crc.checksum(&file[..length]).to_ne_bytes())
    })
}

/// Returns true if the server that wrote the WAL has `wal_log_hints` on. No SQL function of a
/// standby reports this setting of its primary.
pub fn logs_hints(file: &[u8]) -> bool {
    cfg!(target_pointer_width = "64") && file.get(WAL_LOG_HINTS_AT) == Some(&1)
}

#[cfg(test)]
mod tests {
    use super::*;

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
