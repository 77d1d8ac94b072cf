//! Explains why a program that exists does not start, where the system's error is misleading.
use std::fs::OpenOptions;
use std::io::{self, Read};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

/// The part of a script's first line that Linux reads (`BINPRM_BUF_SIZE`).
const HEAD_BYTES: u64 = 256;

pub(super) const CRLF: &str =
    "the script has CRLF line ends; convert them, for example with `sed -i 's/\\r$//' FILE`";
const NO_INTERPRETER: &str =
    "the file exists, but its interpreter does not; correct the `#!` line of a script";

/// Returns true if `path` is a script whose `#!` line ends with a carriage return, which then
/// becomes part of the interpreter's name or argument. An unreadable file is not such a script.
pub(super) fn has_crlf(path: &Path) -> bool {
    let mut head = Vec::new();
    // The PostgreSQL OS user may have replaced the file with a FIFO.
    let file = OpenOptions::new().read(true).custom_flags(libc::O_NONBLOCK).open(path);
    let read = file.and_then(|file| file.take(HEAD_BYTES).read_to_end(&mut head));
    let line = head.split(|byte| *byte == b'\n').next().unwrap_or_default();
    read.is_ok() && line.starts_with(b"#!") && line.ends_with(b"\r")
}

/// Returns the cause of `error`, with which the existing executable `path` has failed to start.
/// Linux reports a missing interpreter as if the program itself were missing.
pub(super) fn explain(path: &Path, error: &io::Error) -> Option<&'static str> {
    let is_misleading = error.kind() == io::ErrorKind::NotFound;
    is_misleading.then(|| if has_crlf(path) { CRLF } else { NO_INTERPRETER })
}
