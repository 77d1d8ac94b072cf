//! Keeps the daemon's recent log lines in `raft.data_dir`, for `surus dump`.
//!
//! The log itself usually goes to the service manager, where neither another member nor the dump of
//! a stopped daemon can read it. This copy has the level INFO, regardless of `log.level`.
use std::fmt;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::Duration;

use serde_json::json;
use tracing::field::{Field, Visit};
use tracing::{Event, Subscriber};
use tracing_subscriber::layer::{Context, Layer};

use super::files::Files;
use super::line::level;
use super::queue::Queue;
use crate::os::clock;
use crate::state_files::RECENT_LOG;
use surus_pure::config::Log;
use surus_pure::dump::recent::LogLine;
use surus_pure::problem::{Problem, ResultExt};

/// The size at which the file is rotated. One old file is kept.
const BYTES_MAX: usize = 512 << 10;
const TEXT_CHARS_MAX: usize = 2000;
/// The time for which a hung disk may delay the exit.
const FLUSH_MAX: Duration = Duration::from_millis(200);

static QUEUE: OnceLock<Queue> = OnceLock::new();

/// Starts to keep the lines in this state directory.
///
/// # Errors
/// Returns an error if the thread that writes the lines cannot be created.
pub(crate) fn keep_in(state_dir: &Path) -> Result<(), Problem> {
    let sink = LateFiles { path: state_dir.join(RECENT_LOG), files: None };
    QUEUE.set(Queue::to(Box::new(sink)).context("log")?).ok();
    Ok(())
}

pub(super) fn flush() {
    if let Some(queue) = QUEUE.get() {
        queue.flush(FLUSH_MAX);
    }
}

/// Opens the file as soon as that is possible. A new node creates the directory later.
struct LateFiles {
    path: PathBuf,
    files: Option<Files>,
}

impl Write for LateFiles {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let config =
            Log { file_size_bytes: BYTES_MAX, file_num: 1, mode: Some(0o600), ..Log::default() };
        let files = match self.files.take() {
            Some(files) => files,
            None => Files::at(&config, &self.path).map_err(io::Error::other)?,
        };
        self.files.insert(files).write(line)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Queues each event as a line of JSON. It never blocks.
pub(super) struct Recorder;

impl<S: Subscriber> Layer<S> for Recorder {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let Some(queue) = QUEUE.get() else { return };
        let mut text = Text::default();
        event.record(&mut text);
        let text = text.0.chars().take(TEXT_CHARS_MAX).collect();
        let level = level(event.metadata()).into();
        let line = LogLine { at: clock::wall(), level, text, repeated: None };
        // A line that a power failure or a full disk has cut off must not spoil the next one.
        queue.put(format!("\n{}", json!(line)).as_bytes());
    }
}

/// The message of an event, followed by its fields.
#[derive(Default)]
struct Text(String);

impl Visit for Text {
    fn record_str(&mut self, field: &Field, value: &str) {
        match field.name() {
            "message" => self.0.insert_str(0, value),
            name => self.0.extend(["; ", name, ": ", value]),
        }
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.record_str(field, &format!("{value:?}"));
    }
}
