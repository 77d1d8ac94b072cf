//! Reads and writes the file with the first failures of lasting faults.
use std::fs::OpenOptions;
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use super::durable::reserve;
use crate::os::private_file;
use crate::state_files::FIRST_FAILURES;
use surus_pure::dump::first_failures::FirstFailures;

/// Exceeds the largest file that the daemon writes.
const BYTES_MAX: u64 = 32 << 20;

/// Returns the stored failures. There are none if the file does not exist.
///
/// # Errors
/// Returns `InvalidData` if the file is damaged, and any file system error.
pub(crate) fn read(state_dir: &Path) -> io::Result<FirstFailures> {
    let mut options = OpenOptions::new();
    options.read(true).custom_flags(libc::O_NOFOLLOW | libc::O_NONBLOCK);
    let file = match options.open(state_dir.join(FIRST_FAILURES)) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(FirstFailures::default()),
        file => file?,
    };
    let text = io::read_to_string(file.take(BYTES_MAX))?;
    FirstFailures::parse(&text).map_err(|it| io::Error::new(ErrorKind::InvalidData, it.to_string()))
}

/// Replaces the file atomically and durably. On a full disk, the space comes from the reserve.
///
/// # Errors
/// Returns any file system error.
pub(crate) fn write(state_dir: &Path, text: &str) -> io::Result<()> {
    // The write reports a lack of space.
    reserve::lend(state_dir).ok();
    private_file::write_durably(&state_dir.join(FIRST_FAILURES), text)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn file_of_0_10_0_is_read() {
        let stored = read(&crate::testing::golden("0.10.0/markers")).expect("the sample is valid");
        let mut dump = json!({"node": "n2", "machines": []});
        stored.add_to(&mut dump);
        let shown = surus_pure::dump::text::text(&dump);
        assert!(shown.contains("n2 first failure: ") && shown.contains("n2 node: "), "{shown}");
    }
}
