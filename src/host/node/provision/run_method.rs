//! Runs pg_basebackup or a custom replica method and reports its progress.
use std::convert::Infallible;
use std::rc::Rc;
use std::time::{Duration, Instant};

use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

use crate::node::NodeContext;
use crate::node::provision::progress;
use crate::os::procfs::blocking;
use crate::postgres::Server;
use crate::postgres::datadir::size;
use crate::postgres::provision::basebackup::{Call, Remote};
use crate::postgres::provision::custom_method;
use crate::postgres::provision::progress::{CopyEvent, CopyProgress, ThroughputMeter};
use surus_pure::config::ReplicaMethod;
use surus_pure::problem::{Problem, problem};

/// Time without new data after which pg_basebackup, which reports every second, is considered hung.
const STALL_TIMEOUT: Duration = Duration::from_secs(600);
/// Minimum interval between size measurements of a custom method's data. The actual interval is at
/// least ten times the duration of a measurement.
const SIZE_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Runs pg_basebackup.
///
/// # Errors
/// Returns an error if pg_basebackup fails or hangs.
pub async fn basebackup(
    context: &Rc<NodeContext>,
    server: &Server,
    remote: &Remote,
    options: &[String],
) -> Result<(), Problem> {
    let (sender, mut receiver) = unbounded_channel();
    let mut on_news = move |news| {
        sender.send(news).ok();
    };
    let copying = server.basebackup(remote, options, &mut on_news);
    tokio::pin!(copying);
    let mut last_progress = LastProgress { bytes_done: 0, at: Instant::now() };
    loop {
        tokio::select! {
        done = &mut copying => {
                        while let Ok(news) = receiver.try_recv() {
                            progress::record_progress(context, news);
                        }
                        return done;
                    }
                    Some(news) = receiver.recv() => progress::record_progress(context, news),
                    () = tokio::time::sleep(Duration::from_secs(5)) => {}
                }
        if last_progress.is_stalled(&context.copying.borrow().seen, Instant::now()) {
            return Err(problem!(
                "aborted after receiving no data for {} s",
                STALL_TIMEOUT.as_secs()
            ));
        }
    }
}

/// The most recent progress of a base backup: the byte count and the time at which it was reached.
struct LastProgress {
    bytes_done: u64,
    at: Instant,
}

impl LastProgress {
    /// Records a progress report and returns true if the base backup has stalled. The timeout does
    /// not apply before the first byte, while the source writes a checkpoint, or after the last
    /// byte, while all files are flushed. Both can take hours.
    fn is_stalled(&mut self, progress: &CopyProgress, now: Instant) -> bool {
        if progress.bytes_done != self.bytes_done {
            *self = LastProgress { bytes_done: progress.bytes_done, at: now };
        }
        let since = now.saturating_duration_since(self.at);
        progress.bytes_done > 0 && !progress.is_received && since > STALL_TIMEOUT
    }
}

/// Runs a custom replica method.
///
/// # Errors
/// Returns an error if the method fails.
pub async fn run_method(
    context: &Rc<NodeContext>,
    server: &Server,
    method: &ReplicaMethod,
    remote: &Remote,
    keep_data: bool,
) -> Result<(), Problem> {
    let config = context.config();
    let call = custom_method::MethodCall {
        scope: &config.scope,
        data_dir: &server.data_dir,
        connstring: &remote.conninfo,
    };
    let call = Call {
        name: &method.name,
        command: custom_method::command(method),
        arguments: custom_method::arguments(method, &call),
        keep_data,
    };
    let (sender, receiver) = unbounded_channel();
    let mut on_news = move |news| {
        sender.send(news).ok();
    };
    tokio::select! {
        ran = server.run_method(&call, remote, &mut on_news) => ran.map(|_| ()),
        never = track_size(context, server, receiver) => match never {},
    }
}

/// Reports the size of the data directory and the method's output until the future is dropped.
async fn track_size(
    context: &Rc<NodeContext>,
    server: &Server,
    mut receiver: UnboundedReceiver<CopyEvent>,
) -> Infallible {
    let mut meter = ThroughputMeter::default();
    let mut interval = SIZE_POLL_INTERVAL;
    loop {
        tokio::select! {
            Some(news) = receiver.recv() => progress::record_progress(context, news),
            () = tokio::time::sleep(interval) => {
                let (measured, started) = (server.clone(), Instant::now());
                let weigh = move || size::bytes_in(measured.files(), &measured.data_dir);
                let bytes = blocking(weigh).await.unwrap_or(0);
                interval = SIZE_POLL_INTERVAL.max(started.elapsed() * 10);
                progress::record_progress(context, CopyEvent::Bytes(meter.read(bytes, 0)));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn base_backup_is_not_stalled_while_flushing() {
        let hangs = |bytes_done, is_received, since: Duration| {
            let at = Instant::now();
            let progress = CopyProgress { bytes_done, is_received, ..CopyProgress::default() };
            LastProgress { bytes_done, at }.is_stalled(&progress, at + since)
        };
        assert!(hangs(5, false, STALL_TIMEOUT * 2) && !hangs(5, false, STALL_TIMEOUT / 2));
        assert!(!hangs(5, true, STALL_TIMEOUT * 20));
        assert!(!hangs(0, false, STALL_TIMEOUT * 20), "the source is writing a checkpoint");
    }

    /// Otherwise every base backup of a large cluster would be restarted after ten minutes.
    #[test]
    fn base_backup_continues_while_data_arrives() {
        let started = Instant::now();
        let mut last_progress = LastProgress { bytes_done: 0, at: started };
        let mut hangs = |bytes_done, since: Duration| {
            let progress = CopyProgress { bytes_done, ..CopyProgress::default() };
            last_progress.is_stalled(&progress, started + since)
        };
        assert!(!(1..20_u32).any(|byte| hangs(byte.into(), STALL_TIMEOUT * byte)));
        assert!(!hangs(19, STALL_TIMEOUT * 20) && hangs(19, STALL_TIMEOUT * 21));
    }
}
