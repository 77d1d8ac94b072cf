//! Reads files and streams that a user names, with a limit on their size.
//!
//! A mistyped path can name a database dump or a device without an end, which must not exhaust
//! the memory.
use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::Path;

/// Reads the file at `path`, which may have at most `limit` bytes.
///
/// A regular file that is too large is not read at all. A device or pipe is read up to the limit.
///
/// # Errors
///
/// Returns an error of the kind [`ErrorKind::FileTooLarge`], whose message states the limit, if
/// the file is larger. Any other kind is an I/O error. The message does not name the file.
pub fn read_limited(path: impl AsRef<Path>, limit: u64) -> io::Result<Vec<u8>> {
    let file = File::open(path)?;
    let metadata = file.metadata()?;
    if metadata.is_file() && metadata.len() > limit {
        return Err(too_large(limit));
    }
    read_stream_limited(file, limit)
}

/// Reads a file of certificates, keys or revocation lists, which may have at most 16 MiB.
///
/// # Errors
///
/// Returns the same errors as [`read_limited`].
pub(crate) fn read_tls_file(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    read_limited(path, 16 << 20)
}

/// Reads `stream` to its end, which must come within `limit` bytes.
///
/// # Errors
///
/// Returns the same errors as [`read_limited`].
pub fn read_stream_limited(stream: impl Read, limit: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let mut stream = stream.take(limit);
    stream.read_to_end(&mut bytes)?;
    // The excess byte is read separately, because appending it could double the buffer.
    if stream.limit() == 0 && io::copy(&mut stream.into_inner().take(1), &mut io::sink())? > 0 {
        return Err(too_large(limit));
    }
    Ok(bytes)
}

fn too_large(limit: u64) -> io::Error {
    let size = match limit.trailing_zeros() {
        20.. => format!("{} MiB", limit >> 20),
        10.. => format!("{} KiB", limit >> 10),
        _ => format!("{limit} bytes"),
    };
    let message = format!("too large: the limit is {size}; check that this is the intended file");
    io::Error::new(ErrorKind::FileTooLarge, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_is_read_up_to_the_limit_and_refused_beyond_it() {
        let file = tempfile::NamedTempFile::new().expect("a temporary file");
        std::fs::write(&file, "1234").expect("the file is writable");
        assert_eq!(read_limited(&file, 4).expect("the file fits"), b"1234");
        let error = read_limited(&file, 3).expect_err("the file is too large");
        assert_eq!(error.kind(), ErrorKind::FileTooLarge);
    }

    #[test]
    fn endless_device_is_refused_with_the_limit() {
        let error = read_limited("/dev/zero", 1 << 20).expect_err("the device has no end");
        assert_eq!(error.kind(), ErrorKind::FileTooLarge);
        assert!(error.to_string().contains("1 MiB"), "{error}");
    }

    #[test]
    fn missing_file_is_an_io_error() {
        let error = read_limited("/nonexistent/file", 1).expect_err("the file is missing");
        assert_eq!(error.kind(), ErrorKind::NotFound);
    }
}
