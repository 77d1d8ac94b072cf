//! Reads the output of a command line by line, and retains a bounded part of it.
use std::collections::VecDeque;
use std::io;
use std::os::fd::AsFd;

use tokio::io::{AsyncBufReadExt, AsyncRead, BufReader};

use super::last_lines::LastLines;
use crate::log::redact;
use surus_pure::api::format::strip_output::{EXITED, KILLED};
use surus_pure::problem::{Problem, problem};

/// Number of lines kept for the error message.
pub const TAIL_LINES: usize = 20;
/// Maximum amount of standard output kept for parsing, in bytes.
const OUTPUT_BYTES_MAX: usize = 1 << 20;

#[derive(Clone, Debug, Default)]
pub struct Output {
    /// Exit code, or the negated signal number if the command was killed.
    pub code: i32,
    /// Standard output with `\n` line endings. Lines after the first MiB are dropped.
    pub stdout: String,
    /// The last lines of standard output, followed by those of standard error, each oldest first.
    pub tail: Vec<String>,
    /// Number of lines in `tail` that come from standard error.
    tail_errors: usize,
    pub(super) last_lines: LastLines,
}

/// The stream that a line comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stream {
    Stdout,
    Stderr,
}

/// Callback for each line, with passwords redacted. Returning false omits the line from the tail.
pub type OnLine<'a> = &'a mut (dyn FnMut(Stream, &str) -> bool + Send);

impl Output {
    /// Returns the output, or an error if the command `name` exited with a non-zero code.
    pub fn successful(self, name: &str) -> Result<Output, Problem> {
        if self.code == 0 { Ok(self) } else { Err(self.failure(name)) }
    }

    /// Describes how the command `name` ended, followed by its last output lines. Use it for every
    /// error that quotes output, because the REST API can hide the output only in this format.
    pub(crate) fn failure(&self, name: &str) -> Problem {
        let ended = if self.code < 0 { KILLED } else { EXITED };
        problem!("{name} {ended}{}{}", self.code.abs(), quoted(&self.tail))
    }

    pub(super) fn take(&mut self, stream: Stream, line: &str, on_line: OnLine<'_>) {
        if stream == Stream::Stdout && self.stdout.len() < OUTPUT_BYTES_MAX {
            self.stdout.push_str(line);
            self.stdout.push('\n');
        }
        // Redact secrets, because the line and the tail are logged or exposed through the REST API.
        let Some(line) = redact::redact(line) else { return };
        if !on_line(stream, &line) || line.trim().is_empty() {
            return;
        }
        self.last_lines.push(&line);
        // A flood on standard output must not displace the error messages.
        let at = match stream {
            Stream::Stdout => self.tail.len() - self.tail_errors,
            Stream::Stderr => self.tail.len(),
        };
        self.tail.insert(at, line.chars().take(500).collect());
        self.tail_errors += usize::from(stream == Stream::Stderr);
        if self.tail.len() > TAIL_LINES {
            self.tail.remove(0);
            self.tail_errors = self.tail_errors.min(TAIL_LINES);
        }
    }
}

/// Reads lines terminated by `\n` or `\r` from a pipe.
pub(super) struct Lines<R> {
    reader: Option<BufReader<R>>,
    partial: Vec<u8>,
    ready: VecDeque<String>,
    /// Number of bytes left to read, or `None` to read until the pipe is closed.
    bytes_left: Option<usize>,
    /// Whether all lines have been read.
    pub(super) done: bool,
}

impl<R: AsyncRead + AsFd + Unpin> Lines<R> {
    /// Limits reading to the data written so far, even if the pipe stays open.
    ///
    /// # Errors
    /// Returns an error if the number of pending bytes cannot be determined.
    pub(super) fn stop_after_pending(&mut self) -> io::Result<()> {
        let Some(reader) = &self.reader else { return Ok(()) };
        let in_pipe = rustix::io::ioctl_fionread(reader.get_ref())?;
        self.bytes_left = Some(reader.buffer().len() + in_pipe as usize);
        Ok(())
    }

    /// Reads and discards data until the pipe is closed or fails.
    pub(super) async fn drain(&mut self) {
        (self.bytes_left, self.done) = (None, self.reader.is_none());
        while !self.done && self.next().await.is_ok() {
            self.ready.clear();
        }
    }

    /// Returns the bytes after the last line terminator.
    pub fn unfinished(&self) -> &[u8] {
        &self.partial
    }

    pub(super) fn new(pipe: Option<R>) -> Self {
        let (done, reader) = (pipe.is_none(), pipe.map(BufReader::new));
        Lines { reader, partial: vec![], ready: VecDeque::new(), bytes_left: None, done }
    }

    /// Returns the next line, or `None` if no complete line is available yet or the input has
    /// ended. Cancellation safe.
    ///
    /// # Errors
    /// Returns an error if the pipe cannot be read. More data may still follow.
    pub(super) async fn next(&mut self) -> io::Result<Option<String>> {
        if let Some(line) = self.ready.pop_front() {
            return Ok(Some(line));
        }
        let Some(reader) = self.reader.as_mut() else { return Ok(None) };
        let bytes = match self.bytes_left {
            Some(0) => &[],
            _ => reader.fill_buf().await?,
        };
        if bytes.is_empty() {
            self.done = true;
            let rest = std::mem::take(&mut self.partial);
            return Ok((!rest.is_empty()).then(|| text(&rest)));
        }
        for byte in bytes {
            if matches!(byte, b'\n' | b'\r') {
                self.ready.push_back(text(&self.partial));
                self.partial.clear();
            } else if self.partial.len() < OUTPUT_BYTES_MAX {
                self.partial.push(*byte);
            }
        }
        let len = bytes.len();
        reader.consume(len);
        self.bytes_left = self.bytes_left.map(|left| left.saturating_sub(len));
        Ok(self.ready.pop_front())
    }
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// Formats the tail as the suffix of a message.
pub fn quoted(tail: &[String]) -> String {
    if tail.is_empty() {
        " and produced no output".into()
    } else {
        format!(": {}", tail.join(" | "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stdout_flood_does_not_displace_error_lines() {
        let (mut output, last) = (Output::default(), TAIL_LINES - 1);
        for number in 0..TAIL_LINES {
            output.take(Stream::Stderr, &format!("error {number}"), &mut |_, _| true);
        }
        for _ in 0..2 * TAIL_LINES {
            output.take(Stream::Stdout, "at work", &mut |_, _| true);
        }
        assert_eq!((output.tail.len(), &*output.tail[0]), (TAIL_LINES, "error 0"));
        output.take(Stream::Stderr, "the end", &mut |_, _| true);
        assert_eq!((&*output.tail[0], &*output.tail[last]), ("error 1", "the end"));
    }

    /// Otherwise truncated output would be parsed as if it were complete.
    #[tokio::test]
    async fn read_error_is_not_end_of_output() {
        let directory = tokio::fs::File::open("/").await.expect("the directory opens");
        let mut lines = Lines::new(Some(directory));
        assert!(lines.stop_after_pending().is_err());
        assert!(lines.next().await.is_err() && !lines.done);
    }

    /// Lines are logged, and the tail is exposed through the REST API.
    #[test]
    fn secrets_in_output_are_redacted() {
        let (mut output, mut reported) = (Output::default(), Vec::new());
        for line in ["STATEMENT:  ALTER ROLE app PASSWORD 'one'", "host=h password=two"] {
            output.take(Stream::Stderr, line, &mut |_, line| {
                reported.push(line.to_owned());
                true
            });
        }
        assert_eq!(reported, ["host=h password=<secret>"]);
        assert_eq!(output.tail, reported);
    }
}
