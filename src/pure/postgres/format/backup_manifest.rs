//! Reads the sizes and checksums of files from the `backup_manifest` that pg_basebackup writes.
use crc::{CRC_32_ISCSI, Crc};
use serde_json::Value;

const CRC_32C: Crc<u32> = Crc::<u32>::new(&CRC_32_ISCSI);

/// Returns the size that the file `path` had in the backup, if `content` still starts with those
/// bytes. The rest of `content` was then appended after the backup. `path` is relative to the data
/// directory. PostgreSQL writes one line per file.
pub fn unchanged_prefix(manifest: &str, path: &str, content: &[u8]) -> Option<usize> {
    let key = format!("\"Path\": {}", Value::from(path));
    let line = manifest.lines().find(|line| line.contains(&key))?;
    let entry: Value = serde_json::from_str(line.trim_end().trim_end_matches(',')).ok()?;
    let size = usize::try_from(entry["Size"].as_u64()?).ok()?;
    let checksum = CRC_32C.checksum(content.get(..size)?).to_ne_bytes();
    let checksum: String = checksum.iter().map(|byte| format!("{byte:02x}")).collect();
    (entry["Checksum"] == checksum.as_str()).then_some(size)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(target_endian = "little")]
    fn prefix_is_found_only_if_its_checksum_matches() {
        let manifest = "\"Files\": [\n{ \"Path\": \"a.conf\", \"Size\": 9, \
            \"Checksum-Algorithm\": \"CRC32C\", \"Checksum\": \"839206e3\" },\n";
        assert_eq!(unchanged_prefix(manifest, "a.conf", b"123456789 more"), Some(9));
        for (path, content) in [("a.conf", "023456789"), ("a.conf", "1"), ("b.conf", "123456789")] {
            assert_eq!(unchanged_prefix(manifest, path, content.as_bytes()), None);
        }
    }
}
