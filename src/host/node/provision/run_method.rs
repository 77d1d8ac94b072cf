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
use crate::progress::{INTERVAL, RunningStep, TRANSFER_STANDSTILL};
use surus_pure::cluster::progress::{Measure, Step};
use surus_pure::config::{CommandOption, ReplicaMethod};
use surus_pure::problem::Problem;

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
    let step = RunningStep::begin(Step::BaseBackup);
    let (sender, mut receiver) = unbounded_channel();
    let mut on_news = move |news| {
        sender.send(news).ok();
    };
    let recording = async {
        while let Some(news) = receiver.recv().await {
            record(context, &step, news);
        }
        std::future::pending().await
    };
    let seen = || context.copying.borrow().seen;
    let measure = async || match seen().is_received {
        true => server.disk_work().await,
        false => Measure::default(),
    };
    let copying = Box::pin(server.basebackup(remote, options, &mut on_news));
    let result = tokio::select! {
        done = step.measure_during(INTERVAL, measure, copying) => done,
        problem = step.until_stalled(INTERVAL, || standstill(seen())) => Err(problem),
        never = recording => never,
    };
    while let Ok(news) = receiver.try_recv() {
        record(context, &step, news);
    }
    result
}

/// Returns the standstill after which pg_basebackup is considered hung. There is none before the
/// first byte, while the source writes a checkpoint, or after the last byte, while all files are
/// flushed. Both can take hours.
fn standstill(seen: CopyProgress) -> Duration {
    if seen.bytes_done > 0 && !seen.is_received { TRANSFER_STANDSTILL } else { Duration::MAX }
}

fn record(context: &NodeContext, step: &RunningStep, news: CopyEvent) {
    if let CopyEvent::Bytes(seen) = &news {
        step.observe(Measure::of_share(seen.bytes_done, seen.bytes_total));
    }
    progress::record_progress(context, news);
}

/// Runs a custom replica method. It may work without any visible sign, so no standstill ends it.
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
    let options = CommandOption::arguments(&context.postgresql()?.basebackup);
    let step = RunningStep::begin(Step::BaseBackup);
    tokio::select! {
        ran = server.run_method(&step, &call, remote, &options, &mut on_news) => ran.map(|_| ()),
        never = track_size(context, server, &step, receiver) => match never {},
    }
}

/// Reports the size of the data directory and the method's output until the future is dropped.
async fn track_size(
    context: &Rc<NodeContext>,
    server: &Server,
    step: &RunningStep,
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
                record(context, step, CopyEvent::Bytes(meter.read(bytes, 0)));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn base_backup_has_standstill_limit_only_during_transfer() {
        let limit = |bytes_done, is_received| {
            standstill(CopyProgress { bytes_done, is_received, ..CopyProgress::default() })
        };
        assert_eq!(limit(5, false), TRANSFER_STANDSTILL);
        assert_eq!(limit(5, true), Duration::MAX, "the files are being flushed");
        assert_eq!(limit(0, false), Duration::MAX, "the source is writing a checkpoint");
    }
}
