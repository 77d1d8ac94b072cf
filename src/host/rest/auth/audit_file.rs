//! Writes `audit.jsonl` in `raft.data_dir`, which records refused changes and changes that could
//! not be added to the cluster's event log (SEC-36). Unauthenticated clients can cause writes, so
//! the file is rate-limited and rotated, with at most two files.
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use crate::log::{self, Queue};
use crate::state_files::AUDIT;
use surus_pure::api::events;
use surus_pure::api::format::python_json;
use surus_pure::cluster::state::events::Event;
use surus_pure::config::Config;

/// Size in bytes at which the file is rotated. One old file is kept.
const BYTES_MAX: usize = 1 << 20;
/// Maximum number of lines per [`WINDOW`]. Further requests are only counted.
const LINES_MAX: u32 = 10;
const WINDOW: Duration = Duration::from_secs(1);

pub struct AuditFile {
    /// The writer, or `None` if the directory does not exist or is not writable.
    file: Option<Queue>,
    written: Mutex<Written>,
}

#[derive(Default)]
struct Written {
    /// Start of the current window and the number of lines written in it.
    window: Option<(Instant, u32)>,
    /// Number of requests omitted since the last line.
    omitted: u64,
}

impl AuditFile {
    pub fn open(config: &Config) -> AuditFile {
        let dir = Some(&config.raft.data_dir).filter(|dir| dir.is_dir());
        let file = dir.map(|dir| log::file(&dir.join(AUDIT), BYTES_MAX)).transpose();
        let file = file.unwrap_or_else(|problem| {
            tracing::warn!(%problem, "could not open the audit file; refused changes will not be recorded");
            None
        });
        AuditFile { file, written: Mutex::default() }
    }

    /// Writes a line for this request. Never blocks.
    pub fn record(&self, event: &Event) {
        let Some(file) = &self.file else { return };
        let mut written = self.written.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(omitted) = written.admit(Instant::now()) {
            let mut row = events::row(event);
            if omitted > 0 {
                row["left_out_before"] = omitted.into();
            }
            file.put(format!("{}\n", python_json::dumps(&row)).as_bytes());
        }
    }
}

impl Written {
    /// Returns the number of requests omitted before this one, or `None` to omit this one too.
    fn admit(&mut self, now: Instant) -> Option<u64> {
        let (since, lines) =
            self.window.filter(|(since, _)| now < *since + WINDOW).unwrap_or((now, 0));
        if lines >= LINES_MAX {
            self.omitted += 1;
            return None;
        }
        self.window = Some((since, lines + 1));
        Some(std::mem::take(&mut self.omitted))
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    /// Spec: SEC-36.
    #[test]
    fn flood_is_counted_instead_of_written() {
        let (mut written, start) = (Written::default(), Instant::now());
        let taken: Vec<_> = (0..1000).filter_map(|_| written.admit(start)).collect();
        assert_eq!(taken, [0; LINES_MAX as usize]);
        assert_eq!(written.admit(start + WINDOW), Some(1000 - u64::from(LINES_MAX)));
        assert_eq!(written.admit(start + WINDOW), Some(0));
    }

    /// The file contains operator names, and it must not appear complete if lines were omitted.
    #[test]
    fn audit_file_is_private_and_reports_omitted_lines() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join(AUDIT);
        let file = log::file(&path, BYTES_MAX).expect("open succeeds");
        let written = Mutex::new(Written { window: None, omitted: 1 });
        let refused = AuditFile { file: Some(file.clone()), written };
        refused.record(&Event::default());
        refused.record(&Event::default());
        file.flush(Duration::from_secs(10));
        let text = std::fs::read_to_string(&path).expect("the file exists");
        let reports_gap = |line: &str| line.contains("\"left_out_before\": 1");
        assert_eq!(text.lines().map(reports_gap).collect::<Vec<_>>(), [true, false], "{text}");
        let mode = std::fs::metadata(&path).expect("the file exists").permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
    }
}
