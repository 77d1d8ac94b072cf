//! Runs the copier of the built-in method `delta` as a child process, and reports its progress.
use std::cell::Cell;
use std::path::PathBuf;
use std::time::Duration;

use tokio::sync::mpsc::unbounded_channel;

use crate::node::NodeContext;
use crate::node::health::second_primary::second_primary_timeline;
use crate::node::provision::progress::record_progress;
use crate::node::source::{replication_login, superuser_at};
use crate::postgres::Server;
use crate::postgres::client::session::Session;
use crate::postgres::process::command::{OnLine, Program, Stream};
use crate::postgres::provision::delta_target::DeltaRecord;
use crate::postgres::provision::progress::{CopyEvent, CopyProgress, ThroughputMeter};
use crate::progress::{INTERVAL, RunningStep, TRANSFER_STANDSTILL};
use surus_pure::cluster::progress::{Measure, Share, Step};
use surus_pure::config::DeltaSettings;
use surus_pure::operation::Source;
use surus_pure::postgres::delta::protocol::{COMMAND, Login, Phase, Progress, Request};
use surus_pure::problem::{Problem, ResultExt, problem};

/// The path of the running binary. It remains valid after the file is replaced on disk.
const OWN_BINARY: &str = "/proc/self/exe";
/// The copier's name in error messages.
const COPIER: &str = "the delta copier";
/// The limit for a check, which lists the source's files and reports nothing meanwhile.
const CHECK_TIMEOUT: Duration = Duration::from_secs(600);
/// The permitted standstill while the source writes a checkpoint or the copier flushes its files.
const QUIET_PHASE_STANDSTILL: Duration = Duration::from_secs(2 * 3600);

/// Checks that a delta copy from `source` can start. Changes nothing.
///
/// # Errors
/// Returns an error if the source refuses the login or fails the copier's checks.
pub(crate) async fn check(
    context: &NodeContext,
    server: &Server,
    source: &Source,
) -> Result<(), Problem> {
    let mut request = request(context, server, source)?;
    request.data_dir = server.dir_for_delta_check().await?;
    // These files are moved aside before the copy begins.
    let left = server.data().left_behind()?;
    request.claimed.extend(left.iter().filter_map(|path| Some(path.parent()?.to_owned())));
    run_check(server, &request).await.map(drop)
}

/// Runs one attempt of the delta copy that has begun in the data directory.
///
/// # Errors
/// Returns an error if the copier fails or hangs. The next attempt continues with its files.
pub(crate) async fn copy(
    context: &NodeContext,
    server: &Server,
    source: &Source,
) -> Result<(), Problem> {
    context.copying.borrow_mut().bytes_fetched = Some(0);
    let mut record = server.delta_record().await?;
    if record.baseline.is_some() && !has_common_history(context, server, source).await? {
        record.baseline = None;
    }
    let mut request = Request { baseline: record.baseline, ..request(context, server, source)? };
    // A check lists all files of the source, so it is repeated only if something depends on it.
    if request.baseline.is_some() && !run_check(server, &request).await?.uses_baseline {
        request.baseline = None;
    }
    record.baseline = request.baseline.clone();
    server.save_delta_record(&record).await?;
    if request.waldir.is_none() && !server.files().exists(&server.data_dir.join("pg_wal"))? {
        let options = server.with_previous_waldir(Vec::new()).await?;
        let waldir = options.iter().find_map(|option| option.strip_prefix("--waldir="));
        request.waldir = waldir.map(PathBuf::from);
    }
    let pages_compared_by = if record.baseline.is_some() { "LSN" } else { "hash" };
    tracing::info!(source = source.member, pages_compared_by, "starting a delta copy");
    let mut watch = Watch::default();
    let request = Request { check_only: false, ..request };
    if let Err(problem) = supervise(context, server, &request, &mut record, &mut watch).await {
        record.attempts.record_failure(&watch.last);
        if let Err(problem) = server.save_delta_record(&record).await {
            tracing::warn!(%problem, "could not record the failure of the delta copy");
        }
        return Err(problem);
    }
    server.finish_delta().await?;
    let (bytes_compared, bytes_fetched) = (watch.last.compared, watch.last.fetched);
    tracing::info!(bytes_compared, bytes_fetched, "finished the delta copy");
    Ok(())
}

/// Returns true if the WAL proves that the source has the last local checkpoint. The history files,
/// which the copier compares, do not distinguish two servers that began a timeline at the same LSN.
///
/// If the source has removed that WAL, the proof is the lease: a timeline has one history if only
/// the leader of this cluster wrote it.
async fn has_common_history(
    context: &NodeContext,
    server: &Server,
    source: &Source,
) -> Result<bool, Problem> {
    // The copier removes the control file first, so an earlier attempt has passed this check.
    if !server.files().exists(&server.data_dir.join("global/pg_control"))? {
        return Ok(true);
    }
    let (own, control) = (context.postgresql()?, server.control().await?);
    let timeline = control.position().0;
    let session = Session::open_with_retries(&superuser_at(&own, source), "surus delta").await?;
    let lineage = server.lineage(&replication_login(&own, server, source).await?).await?;
    if let Some(is_same) = server.has_same_wal(&session, &lineage, timeline).await? {
        return Ok(is_same);
    }
    let history = server.own_history(timeline)?.unwrap_or_default();
    let (view, remembers) = (context.view(), context.flows.borrow().led_on() == timeline);
    let had_lease = view.cluster.has_led(&view.own_name, &history, remembers);
    let wrote_without_lease =
        control.out_of_recovery() && !had_lease || second_primary_timeline(context).await != 0;
    Ok(context.dynamic().standby_cluster.is_none() && !wrote_without_lease)
}

/// Returns the request for a check, without a baseline.
fn request(context: &NodeContext, server: &Server, source: &Source) -> Result<Request, Problem> {
    let settings = DeltaSettings::of(&context.postgresql()?);
    Ok(Request {
        source: login(context, source)?,
        data_dir: server.data_dir.clone(),
        check_only: true,
        system_identifier: context.view().cluster.system_identifier().map(str::to_owned),
        jobs: settings.jobs,
        max_rate: settings.max_rate,
        waldir: settings.waldir.map(|dir| server.data().usable_waldir(&dir)).transpose()?,
        tablespace_mapping: settings.tablespace_mapping,
        claimed: server.data().recorded_tablespaces()?,
        ..Request::default()
    })
}

fn login(context: &NodeContext, source: &Source) -> Result<Login, Problem> {
    let to = superuser_at(&context.postgresql()?, source);
    Ok(Login {
        host: to.host,
        port: to.port,
        user: to.user,
        password: to.password.map(|password| password.0),
        database: to.database,
        options: to.options,
    })
}

/// Runs the copier's check, and returns its report.
async fn run_check(server: &Server, request: &Request) -> Result<Progress, Problem> {
    let mut last = Progress::default();
    let mut on_line = |stream, line: &str| report(stream, line).map(|it| last = it).is_none();
    let checked = tokio::time::timeout(CHECK_TIMEOUT, run(server, request, &mut on_line)).await;
    let host = &request.source.host;
    checked.map_err(|_| problem!("{host} did not respond within {CHECK_TIMEOUT:?}"))??;
    Ok(last)
}

/// Runs the copier as the PostgreSQL OS user. The request is a secret, because it has a password.
async fn run(server: &Server, request: &Request, on_line: OnLine<'_>) -> Result<(), Problem> {
    let text = serde_json::to_string(request).context("could not encode the copier's request")?;
    let program = Program::new(OWN_BINARY, &server.state_dir, server.run_as.as_ref());
    let program = program.arg(COMMAND).secret_arg("request", &text)?;
    program.run_any(on_line).await?.successful(COPIER).map(drop)
}

fn report(stream: Stream, line: &str) -> Option<Progress> {
    serde_json::from_str(line).ok().filter(|_| stream == Stream::Stdout)
}

/// Runs the copier until it exits or stalls.
async fn supervise(
    context: &NodeContext,
    server: &Server,
    request: &Request,
    record: &mut DeltaRecord,
    watch: &mut Watch,
) -> Result<(), Problem> {
    let (sender, mut receiver) = unbounded_channel();
    let mut on_line = move |stream, line: &str| {
        let report = report(stream, line);
        sender.send(report.ok_or_else(|| line.to_owned())).ok();
        report.is_none()
    };
    let (step, phase) = (RunningStep::begin(Step::BaseBackup), Cell::new(Phase::Starting));
    let flushed = async || match phase.get() {
        Phase::Finishing => server.disk_work().await,
        _ => Measure::default(),
    };
    let copying = step.measure_during(INTERVAL, flushed, run(server, request, &mut on_line));
    let stalled = step.until_stalled(INTERVAL, || standstill(phase.get()));
    tokio::pin!(copying, stalled);
    let mut outcome = None;
    loop {
        let before = watch.last;
        tokio::select! {
            done = &mut copying => outcome = Some(done),
            problem = &mut stalled => outcome = Some(Err(problem)),
            Some(line) = receiver.recv() => watch.publish(context, line),
        }
        while let Ok(line) = receiver.try_recv() {
            watch.publish(context, line);
        }
        // The copier repeats its report while it waits for a frozen source.
        if watch.last != before {
            phase.set(watch.last.phase);
            step.observe(measure(&watch.last));
        }
        // The source may have switched to another history since the check.
        let ignores_baseline = watch.last.phase != Phase::Starting && !watch.last.uses_baseline;
        if record.baseline.take_if(|_| ignores_baseline).is_some() {
            server.save_delta_record(record).await?;
        }
        if let Some(done) = outcome {
            return done;
        }
    }
}

fn standstill(phase: Phase) -> Duration {
    if phase == Phase::Copying { TRANSFER_STANDSTILL } else { QUIET_PHASE_STANDSTILL }
}

fn measure(report: &Progress) -> Measure {
    Measure {
        work: Some(report.fetched + report.phase as u64),
        share: Some(Share { done: report.compared, total: report.total }),
    }
}

/// The reports of a running copier.
#[derive(Default)]
struct Watch {
    last: Progress,
    meter: ThroughputMeter,
}

impl Watch {
    /// Shows a report, or any other line of the copier's output, to operators.
    fn publish(&mut self, context: &NodeContext, line: Result<Progress, String>) {
        let report = match line {
            Ok(report) => report,
            Err(text) => return record_progress(context, CopyEvent::Said(text)),
        };
        self.last = report;
        if report.phase != Phase::Starting {
            let is_received = report.phase != Phase::Copying;
            let read = self.meter.read(report.compared, report.total);
            context.copying.borrow_mut().bytes_fetched = Some(report.fetched);
            record_progress(context, CopyEvent::Bytes(CopyProgress { is_received, ..read }));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use surus_pure::cluster::progress;

    /// The copier keeps reporting while it waits for a frozen source. Promises P5 and P9.
    #[test]
    fn copier_is_stalled_if_its_reports_stop_changing() {
        let mut step = progress::Progress::begin(Step::BaseBackup, 0);
        let mut is_stalled = |phase, compared, minute: u64| {
            let now = minute * 60_000;
            step.observe(measure(&Progress { phase, compared, ..Progress::default() }), now);
            step.check(standstill(phase).as_secs() * 1000, now).is_err()
        };
        assert!(!is_stalled(Phase::Starting, 0, 0) && !is_stalled(Phase::Starting, 0, 30));
        assert!(!is_stalled(Phase::Copying, 0, 50) && !is_stalled(Phase::Copying, 2, 80));
        assert!(is_stalled(Phase::Copying, 2, 100));
        assert!(!is_stalled(Phase::Finishing, 2, 110) && !is_stalled(Phase::Finishing, 2, 140));
        assert!(is_stalled(Phase::Finishing, 2, 300));
    }
}
