//! Logging with Patroni's levels, to stderr or to log files. A reload can change every setting.
mod files;
mod journal;
mod line;
mod queue;
pub(crate) mod rate_limit;
pub(crate) mod recent;
pub mod redact;
pub(crate) mod warn_once;

use std::io::{self, Write};
use std::path::Path;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::layer::{Layer, SubscriberExt};
use tracing_subscriber::registry::Registry;
use tracing_subscriber::reload;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, fmt};

use files::Files;
use line::Line;
use queue::Sink;
use surus_pure::config::Log;
use surus_pure::problem::{Problem, ResultExt};

/// Environment variable that overrides the configured level with a per-target filter.
const FILTER: &str = "SURUS_LOG";

/// The duration in ms after which a switchover, stop or start no longer explains an outage.
pub(crate) const PLANNED_OUTAGE_MS: u64 = 15_000;

pub(crate) use journal::print_error;
pub use line::CRITICAL;
pub use queue::Queue;

/// Logs a message at a level that is chosen at run time, under the calling module's target.
macro_rules! emit {
    ($level:expr, $($message:tt)+) => {
        match $level {
            tracing::Level::ERROR => tracing::error!($($message)+),
            tracing::Level::WARN => tracing::warn!($($message)+),
            tracing::Level::INFO => tracing::info!($($message)+),
            _ => tracing::debug!($($message)+),
        }
    };
}
pub(crate) use emit;

type Lines = Box<dyn Layer<Registry> + Send + Sync>;

/// The parts that a reload replaces.
struct Controls {
    output: Output,
    filter: reload::Handle<EnvFilter, Registry>,
    lines: reload::Handle<Lines, Registry>,
}

static CONTROLS: OnceLock<Controls> = OnceLock::new();

/// Initializes logging.
///
/// # Errors
/// Returns an error if the log directory is not writable or logging is already initialized.
pub fn init(config: &Log) -> Result<(), Problem> {
    let output = Output(Arc::new(Mutex::new(open(config)?)));
    let (filter, filter_handle) = reload::Layer::new(filter(config));
    let (lines, lines_handle) = reload::Layer::new(lines(config, output.clone()));
    let own = Targets::new().with_target("surus", tracing::Level::INFO);
    let subscriber = tracing_subscriber::registry().with(lines.with_filter(filter));
    let subscriber = subscriber.with(recent::Recorder.with_filter(own));
    subscriber.try_init().context("log")?;
    let controls = Controls { output, filter: filter_handle, lines: lines_handle };
    CONTROLS.set(controls).map_err(|_| "log: logging is already initialized".into())
}

/// Applies a changed configuration. Does nothing if logging was never initialized.
///
/// # Errors
/// Returns an error if the log directory is not writable. The previous configuration then stays in
/// effect.
pub fn reconfigure(config: &Log) -> Result<(), Problem> {
    let Some(controls) = CONTROLS.get() else { return Ok(()) };
    let fresh = open(config)?;
    let to_message = |error: reload::Error| format!("log: {error}");
    controls.filter.reload(filter(config)).map_err(to_message)?;
    controls.lines.reload(lines(config, controls.output.clone())).map_err(to_message)?;
    *controls.output.0.lock().unwrap_or_else(PoisonError::into_inner) = fresh;
    Ok(())
}

/// Maximum time to wait for unwritten lines before the process exits.
const FLUSH_MAX: Duration = Duration::from_secs(1);

/// Waits about one second at most for all lines to be written. Call this before the process exits.
pub fn flush() {
    if let Some(controls) = CONTROLS.get() {
        controls.output.queue().flush(FLUSH_MAX);
    }
    recent::flush();
}

fn filter(config: &Log) -> EnvFilter {
    let fallback = match config.level.as_str() {
        "DEBUG" => String::from("warn,surus=debug"),
        "WARNING" => String::from("warn,surus=warn"),
        "ERROR" => String::from("error,surus=error"),
        "CRITICAL" => format!("off,{CRITICAL}=error"),
        _ => String::from("warn,surus=info"),
    };
    EnvFilter::try_from_env(FILTER).unwrap_or_else(|_| EnvFilter::new(fallback))
}

fn lines(config: &Log, output: Output) -> Lines {
    let line = Line::of(config).with_priority(config.dir.is_none() && journal::is_stderr());
    fmt::layer().with_writer(output).with_ansi(false).event_format(line).boxed()
}

/// A handle to the current log destination.
#[derive(Clone)]
struct Output(Arc<Mutex<Queue>>);

impl Output {
    fn queue(&self) -> Queue {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

/// Each `write` receives one complete line and never blocks.
impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.queue().put(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl<'a> MakeWriter<'a> for Output {
    type Writer = Output;

    fn make_writer(&'a self) -> Output {
        self.clone()
    }
}

fn open(config: &Log) -> Result<Queue, Problem> {
    Queue::to(sink(config)?).context("log")
}

/// Opens an additional line-oriented log file. It rotates at `bytes_max` and keeps one old file.
///
/// # Errors
/// Returns an error that names the file if it is not writable.
pub fn file(path: &Path, bytes_max: usize) -> Result<Queue, Problem> {
    let config =
        Log { file_size_bytes: bytes_max, file_num: 1, mode: Some(0o600), ..Log::default() };
    Queue::to(Box::new(Files::at(&config, path)?)).context(path.display())
}

fn sink(config: &Log) -> Result<Sink, Problem> {
    match &config.dir {
        None => Ok(Box::new(io::stderr())),
        Some(dir) => Ok(Box::new(Files::open(config, dir)?)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Operators will look in the new directory, because the reload reported the change as applied.
    #[test]
    fn reload_changes_log_directory_and_level() {
        let temp_dir = tempfile::tempdir().expect("a directory");
        let log = |name: &str, level: &str| {
            let (dir, level) = (Some(temp_dir.path().join(name)), level.into());
            Log { dir, level, file_size_bytes: 1 << 20, file_num: 1, ..Log::default() }
        };
        init(&log("before", "INFO")).expect("logging is initialized");
        reconfigure(&log("after", "ERROR")).expect("the directory is writable");
        tracing::warn!("left out");
        tracing::error!("written here");
        flush();
        let text = std::fs::read_to_string(temp_dir.path().join("after/surus.log"));
        let text = text.expect("the log file exists");
        assert!(text.contains("written here") && !text.contains("left out"), "{text}");
    }

    #[test]
    fn critical_level_suppresses_errors() {
        let enabled_targets = |level: &str| {
            let directives = filter(&Log { level: level.into(), ..Log::default() }).to_string();
            [directives.contains("surus=error"), directives.contains("surus::critical=error")]
        };
        assert_eq!(
            (enabled_targets("ERROR"), enabled_targets("CRITICAL")),
            ([true, false], [false, true])
        );
    }
}
