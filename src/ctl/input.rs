//! Reads the files and the standard input of commands, and explains invisible characters in their
//! arguments.
use std::ffi::OsString;
use std::io::{self, BufRead, Read};
use std::path::Path;

use surus_host::os::input_file::{read_limited, read_stream_limited};
use surus_pure::input::{decode, decode_json, decode_lossy, first_invisible};
use surus_pure::problem::{Problem, ResultExt};

/// Maximum size of a YAML or SQL file.
const TEXT_BYTES_MAX: u64 = 16 << 20;
/// Maximum length of the answer to a prompt.
const ANSWER_BYTES_MAX: u64 = 64 << 10;

/// Reads a text file, or standard input if the path is `-`.
pub(crate) fn read_text(path: &Path) -> Result<String, Problem> {
    let bytes = match path.as_os_str() == "-" {
        true => read_stream_limited(io::stdin(), TEXT_BYTES_MAX),
        false => read_limited(path, TEXT_BYTES_MAX),
    };
    let failed = format!("could not read {}", path.display());
    decode(&bytes.context(&failed)?).context(&failed)
}

/// Reads a JSON file of at most `limit` bytes, without parsing it.
pub(crate) fn read_json(path: &Path, limit: u64) -> Result<String, Problem> {
    decode_json(&read_limited(path, limit).context(path.display())?).context(path.display())
}

/// Reads one line from standard input. Returns `None` if the input has ended or is not a line of
/// text.
pub(crate) fn read_answer() -> Option<String> {
    let (mut input, mut answer) = (io::stdin().lock().take(ANSWER_BYTES_MAX), Vec::new());
    let length = input.read_until(b'\n', &mut answer).ok()?;
    // A terminal without IUTF8 erases only the last byte of a letter. PowerShell starts piped text
    // with a byte order mark.
    (length > 0 && input.limit() > 0).then(|| decode_lossy(&answer).trim().to_owned())
}

/// Runs a command and returns its exit code. If the command fails, names the first invisible
/// character of its arguments, which the error message cannot show.
pub(crate) fn with_argument_hint(
    args: Vec<OsString>,
    run: impl FnOnce(Vec<OsString>) -> i32,
) -> i32 {
    // The argument itself is not shown, because it may contain a password.
    let hint = args.iter().zip(1..).find_map(|(argument, number): (_, usize)| {
        let character = first_invisible(&argument.to_string_lossy())?;
        Some(format!("Hint: argument {number} contains {character}; remove it or retype it"))
    });
    let code = run(args);
    if let Some(hint) = hint.filter(|_| code != 0 || super::render::table::has_failed()) {
        eprintln!("{hint}");
    }
    code
}
