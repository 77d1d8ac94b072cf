//! Reads and modifies `pg_replslot/NAME/state`, in which PostgreSQL stores a replication slot.
//!
//! The format is ReplicationSlotOnDisk in PostgreSQL's slot.c, in native byte order. The fields
//! that [`parse`] reads are the same in all versions since 9.4.
use crc::{CRC_32_ISCSI, Crc};

use crate::postgres::wal::lsn::Lsn;
use crate::problem::{Problem, problem};

const MAGIC: u32 = 0x0105_1CA1;
/// Size of the header, which consists of the magic number, checksum, version and length.
const HEADER_BYTES: usize = 16;
const LENGTH_AT: usize = 12;
const DATABASE_AT: usize = 80;
const RESTART_LSN_AT: usize = 96;
const CHECKSUM_AT: usize = 4;
/// Offset of the format version. The checksum covers everything from here on.
const VERSION_AT: usize = 8;
/// Format version and file length in PostgreSQL 17 to 19, to which the next two offsets apply.
const FORMAT_WITH_FLAGS: (u32, usize) = (5, 200);
const SYNCED_AT: usize = 193;
const FAILOVER_AT: usize = 194;
const CRC_32C: Crc<u32> = Crc::<u32>::new(&CRC_32_ISCSI);

/// A replication slot as stored in its state file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SlotState {
    /// Whether the slot is logical, that is, belongs to a database.
    pub logical: bool,
    /// LSN of the oldest WAL that the slot's consumer needs.
    pub restart_lsn: Lsn,
}

/// Parses a slot state file.
///
/// # Errors
/// Returns an error if the bytes are not a complete slot state file. PostgreSQL would not start
/// with such a file.
pub fn parse(bytes: &[u8]) -> Result<SlotState, Problem> {
    let number = |at: usize| {
        let field = bytes.get(at..at + 4)?;
        Some(u32::from_ne_bytes(field.try_into().ok()?))
    };
    let length = number(LENGTH_AT).and_then(|length| usize::try_from(length).ok());
    let is_complete = length.is_some_and(|length| bytes.len() == HEADER_BYTES + length);
    let lsn = bytes.get(RESTART_LSN_AT..RESTART_LSN_AT + 8).and_then(|field| field.try_into().ok());
    match (number(0), number(DATABASE_AT), lsn) {
        (Some(MAGIC), Some(database), Some(lsn)) if is_complete => {
            let restart_lsn = Lsn(u64::from_ne_bytes(lsn));
            Ok(SlotState { logical: database != 0, restart_lsn })
        }
        _ => Err(problem!("invalid replication slot state file of {} bytes", bytes.len())),
    }
}

/// Returns the file of a logical slot with its `synced` flag changed. `choose` gets the `failover`
/// property and returns the new flag. Returns `None` if nothing changes, and for a file with
/// another format or a wrong checksum.
pub fn with_synced(bytes: &[u8], choose: impl FnOnce(bool) -> Option<bool>) -> Option<Vec<u8>> {
    let (version, length) = FORMAT_WITH_FLAGS;
    let checksum = |file: &[u8]| CRC_32C.checksum(&file[VERSION_AT..]).to_ne_bytes();
    let is_known = bytes.len() == length
        && parse(bytes).is_ok_and(|slot| slot.logical)
        && bytes[VERSION_AT..LENGTH_AT] == version.to_ne_bytes()
        && bytes[CHECKSUM_AT..VERSION_AT] == checksum(bytes);
    if !is_known {
        return None;
    }
    let mut file = bytes.to_vec();
    file[SYNCED_AT] = choose(bytes[FAILOVER_AT] != 0)?.into();
    let sum = checksum(&file);
    file[CHECKSUM_AT..VERSION_AT].copy_from_slice(&sum);
    (file != bytes).then_some(file)
}

/// Returns the state file of an example logical slot.
#[cfg(any(test, feature = "testing"))]
pub fn example() -> Vec<u8> {
    let mut file = vec![0; 200];
    file[..4].copy_from_slice(&MAGIC.to_ne_bytes());
    file[LENGTH_AT..16].copy_from_slice(&184_u32.to_ne_bytes());
    file[DATABASE_AT] = 5;
    file[RESTART_LSN_AT..104].copy_from_slice(&0x300_0028_u64.to_ne_bytes());
    file
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn incomplete_state_file_is_rejected() {
        let mut file = example();
        assert_eq!(parse(&file), Ok(SlotState { logical: true, restart_lsn: Lsn(0x300_0028) }));
        assert!(parse(&file[..199]).is_err() && parse(&[]).is_err());
        file[DATABASE_AT] = 0;
        assert_eq!(parse(&file).map(|slot| slot.logical), Ok(false));
        file[0] ^= 1;
        assert!(parse(&file).is_err_and(|problem| problem.says("200 bytes")));
    }

    /// The file that PostgreSQL 17 wrote on x86-64 for a new failover slot.
    #[cfg(target_endian = "little")]
    fn written_by_postgresql() -> Vec<u8> {
        let mut file = vec![0; 200];
        let mut put = |at: usize, bytes: &[u8]| file[at..at + bytes.len()].copy_from_slice(bytes);
        put(0, b"\xa1\x1c\x05\x01\xa2\x9c\x7e\x63\x05\0\0\0\xb8\0\0\0sub");
        put(80, b"\x05");
        put(92, b"\xe2\x02\0\0\x58\x16\x4f\x01");
        put(112, b"\x90\x16\x4f\x01");
        put(129, b"pgoutput");
        put(194, b"\x01");
        file
    }

    #[cfg(target_endian = "little")]
    #[test]
    fn synced_flag_is_changed_only_in_a_valid_file() {
        let mut file = written_by_postgresql();
        assert_eq!(with_synced(&file, |_| Some(false)), None, "the flag is unchanged");
        let synced = with_synced(&file, Some).expect("the slot has the failover property");
        assert_eq!(synced[SYNCED_AT], 1);
        assert_eq!(with_synced(&synced, |_| Some(false)).as_ref(), Some(&file));
        assert_eq!(with_synced(&file[..199], Some), None);
        file[RESTART_LSN_AT] ^= 1;
        assert_eq!(with_synced(&file, Some), None, "the checksum is wrong");
    }
}
