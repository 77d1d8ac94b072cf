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
use crate::postgres::provision::progress::{CopyProgress, Meter, News};
use surus_pure::config::ReplicaMethod;
use surus_pure::problem::{Problem, problem};

/// Time without new data after which pg_basebackup is considered hung. It reports progress every
/// second.
const STALL: Duration = Duration::from_secs(600);
/// Minimum interval between size measurements of a custom method's data. The actual interval is at
/// least ten times the duration of a measurement.
const DISK_LOOK: Duration = Duration::from_secs(1);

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
    let (told, mut heard) = unbounded_channel();
    let mut on_news = move |news| {
        told.send(news).ok();
    };
    let copying = server.basebackup(remote, options, &mut on_news);
    tokio::pin!(copying);
    let mut last_byte = LastByte { bytes_done: 0, at: Instant::now() };
    loop {
        tokio::select! {
            done = &mut copying => return done,
            Some(news) = heard.recv() => progress::note(context, news),
            () = tokio::time::sleep(Duration::from_secs(5)) => {}
        }
        if last_byte.is_too_old(&context.copying.borrow().seen, Instant::now()) {
            return Err(problem!("aborted after receiving no data for {} s", STALL.as_secs()));
        }
    }
}

/// The most recent progress of a base backup: the byte count and the time at which it was reached.
struct LastByte {
    bytes_done: u64,
    at: Instant,
}

impl LastByte {
    /// Records a progress report and returns true if the base backup has stalled. The timeout does
    /// not apply before the first byte, while the source writes a checkpoint, or after the last
    /// byte, while all files are flushed. Both can take hours.
    fn is_too_old(&mut self, seen: &CopyProgress, now: Instant) -> bool {
        if seen.bytes_done != self.bytes_done {
            *self = LastByte { bytes_done: seen.bytes_done, at: now };
        }
        let since = now.saturating_duration_since(self.at);
        seen.bytes_done > 0 && !seen.is_received && since > STALL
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
    let (told, heard) = unbounded_channel();
    let mut on_news = move |news| {
        told.send(news).ok();
    };
    tokio::select! {
        ran = server.run_method(&call, remote, &mut on_news) => ran.map(|_| ()),
        never = weigh(context, server, heard) => match never {},
    }
}

/// Reports the size of the data directory and the method's output until the future is dropped.
async fn weigh(
    context: &Rc<NodeContext>,
    server: &Server,
    mut heard: UnboundedReceiver<News>,
) -> Infallible {
    let mut meter = Meter::default();
    let mut nap = DISK_LOOK;
    loop {
        tokio::select! {
            Some(news) = heard.recv() => progress::note(context, news),
            () = tokio::time::sleep(nap) => {
                let (weighed, begun) = (server.clone(), Instant::now());
                let weigh = move || size::bytes_in(weighed.files(), &weighed.data_dir);
                let bytes = blocking(weigh).await.unwrap_or(0);
                nap = DISK_LOOK.max(begun.elapsed() * 10);
                progress::note(context, News::Bytes(meter.read(bytes, 0)));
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
            let seen = CopyProgress { bytes_done, is_received, ..CopyProgress::default() };
            LastByte { bytes_done, at }.is_too_old(&seen, at + since)
        };
        assert!(hangs(5, false, STALL * 2) && !hangs(5, false, STALL / 2));
        assert!(!hangs(5, true, STALL * 20));
        assert!(!hangs(0, false, STALL * 20), "the source is writing a checkpoint");
    }

    /// Otherwise every base backup of a large cluster would be aborted after ten minutes and
    /// restarted.
    #[test]
    fn base_backup_continues_while_data_arrives() {
        let begun = Instant::now();
        let mut last_byte = LastByte { bytes_done: 0, at: begun };
        let mut hangs = |bytes_done, since: Duration| {
            let seen = CopyProgress { bytes_done, ..CopyProgress::default() };
            last_byte.is_too_old(&seen, begun + since)
        };
        assert!(!(1..20_u32).any(|byte| hangs(byte.into(), STALL * byte)));
        assert!(!hangs(19, STALL * 20) && hangs(19, STALL * 21));
    }
}
