//! Reads the files that a user names, with a limit on their size.
use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::Path;

/// Maximum size of a scenario or a coverage file.
pub(crate) const TEXT_BYTES_MAX: u64 = 1 << 20;

/// Reads the file at `path`, which may have at most `limit` bytes, a multiple of 1 MiB.
pub(crate) fn read_limited(path: &Path, limit: u64) -> io::Result<Vec<u8>> {
    let (mut file, mut bytes) = (File::open(path)?, Vec::new());
    if file.metadata()?.len() <= limit {
        (&file).take(limit).read_to_end(&mut bytes)?;
        if file.read(&mut [0])? == 0 {
            return Ok(bytes);
        }
    }
    let mib = limit >> 20;
    let text = format!("too large: the limit is {mib} MiB; check that this is the intended file");
    Err(io::Error::new(ErrorKind::FileTooLarge, text))
}
