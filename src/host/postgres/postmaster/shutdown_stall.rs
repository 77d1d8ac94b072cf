//! Waits for a fast shutdown while it makes progress, and handles one that is blocked by a hung
//! archive_command or by a client that does not read its WAL.
//!
//! Once the control file shows that the server is shut down, it can no longer accept writes, and
//! its shutdown checkpoint is the end of the WAL. It only sends and archives existing WAL. If that
//! makes no progress, the remaining processes are terminated without losing any local data.
mod activity;
mod walsenders;

use std::convert::Infallible;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::log::warn_once::OrUnknown;
use crate::os::clock;
use crate::os::procfs::blocking;
use crate::postgres::Server;
use crate::postgres::process::pidfd::ProcessHandle;
use crate::progress::RunningStep;
use activity::Activity;
use surus_pure::cluster::Millis;
use surus_pure::cluster::progress::{Measure, Progress, Step};
use surus_pure::cluster::stop::Transfers;
use surus_pure::cluster::stop::senders::{Moment, Needs, REPLICA_STANDSTILL_MS, Stage};
use surus_pure::postgres::format::controldata::Control;
use surus_pure::problem::{Problem, problem};
use walsenders::{Walsenders, shows_progress};

const POLL_INTERVAL: Duration = Duration::from_millis(300);
/// Timeout for the archiver when it is the only process left. Any remaining WAL is archived later.
const ARCHIVER_TIMEOUT: Duration = Duration::from_secs(3);
const REPLICA_TIMEOUT: Duration = Duration::from_millis(REPLICA_STANDSTILL_MS);
const WALSENDER_INTERVAL: Duration = Duration::from_millis(50);
/// The duration of a stage from which the shutdown reports what it waits for.
const REPORTED_WAIT_MS: Millis = 1_000;

/// What the caller of a fast shutdown decides. `()` sets no limit and awaits no transfer.
pub(crate) trait StopPolicy {
    /// Returns the reason to end a shutdown that has lasted `elapsed_ms`, whatever its progress.
    fn check(&self, _elapsed_ms: Millis) -> Result<(), Problem> {
        Ok(())
    }

    /// Returns the transfers whose progress extends the shutdown after the checkpoint in `control`.
    fn transfers(&self, _control: &Control) -> Transfers {
        Transfers::default()
    }

    /// Returns the clients that must receive WAL before the server exits.
    fn needs(&self, _stage: Stage) -> Needs {
        Needs::default()
    }

    /// Publishes the clients or the process that the shutdown waits for.
    fn report_wait(&self, _awaited: Option<String>) {}

    /// Records whether a slot's client has received all WAL if its walsender exits now.
    fn record_slot(&self, _name: &str, _is_served: bool) {}
}

impl StopPolicy for () {}

impl Server {
    /// Waits for a fast shutdown to finish.
    ///
    /// # Errors
    /// Returns the reason for an immediate shutdown: no progress for `standstill`, a stall after
    /// everything has been written, or a decision of `policy`.
    pub(crate) async fn await_shutdown(
        &self,
        postmaster: &ProcessHandle,
        walsenders: Walsenders,
        (standstill, policy): (Duration, &impl StopPolicy),
    ) -> Result<(), Problem> {
        let (step, started) = (RunningStep::begin(Step::Shutdown), clock::now());
        let awaits_archiver = AtomicBool::new(false);
        // An inspection blocks if the disk is hung, so the limits are checked separately.
        let inspecting = async {
            let mut watch = Watch::new();
            loop {
                tokio::time::sleep(POLL_INTERVAL).await;
                step.observe(watch.inspect(self, policy).await?);
                awaits_archiver.store(watch.awaits_archiver(), Ordering::Relaxed);
            }
        };
        let limiting = async {
            loop {
                policy.check(clock::now().saturating_sub(started))?;
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        walsenders.slots().for_each(|(name, is_served)| policy.record_slot(name, is_served));
        let watching = self.watch_walsenders(walsenders, &awaits_archiver, policy);
        let ended = async {
            tokio::select! {
                biased;
                () = postmaster.exited() => Ok(()),
                stalled = inspecting => stalled,
                overdue = limiting => overdue,
                never = watching => match never {},
            }
        };
        step.supervise((POLL_INTERVAL, standstill), async || Measure::default(), ended).await?
    }

    /// Terminates the walsenders that the shutdown need not wait for, and reports the remaining wait.
    async fn watch_walsenders(
        &self,
        mut walsenders: Walsenders,
        awaits_archiver: &AtomicBool,
        policy: &impl StopPolicy,
    ) -> Infallible {
        let started = clock::now();
        let (mut stage, mut entered) = (Stage::BeforeCheckpoint, started);
        loop {
            tokio::time::sleep(WALSENDER_INTERVAL).await;
            let archives = awaits_archiver.load(Ordering::Relaxed);
            let mut awaited = Vec::from_iter(archives.then(|| String::from("the archiver")));
            if !walsenders.is_empty() {
                let found = self.control_summary().await.map_or(stage, |it| stage_of(&it));
                let now = clock::now();
                if found != stage {
                    (stage, entered) = (found, now);
                }
                let at = Moment { stage, elapsed_ms: now - started, stage_ms: now - entered };
                awaited = walsenders.review(&policy.needs(stage), at).await;
                walsenders
                    .slots()
                    .for_each(|(name, is_served)| policy.record_slot(name, is_served));
            }
            let is_reported = !awaited.is_empty() && clock::now() >= entered + REPORTED_WAIT_MS;
            policy.report_wait(is_reported.then(|| awaited.join(" and ")));
        }
    }
}

fn stage_of(control: &Control) -> Stage {
    match control.clean() {
        true => Stage::Written { timeline: control.timeline, checkpoint: control.checkpoint },
        false if control.state == "shutting down" => Stage::Checkpoint,
        false => Stage::BeforeCheckpoint,
    }
}

/// The observations of one shutdown.
struct Watch {
    last: Activity,
    /// The lowest number of processes so far. Each rejected login adds a process for a moment.
    fewest: usize,
    /// The number of inspections that have found progress.
    work: u64,
    /// The progress of the transfers, once the shutdown checkpoint is written.
    transfers: Option<(Progress, u64)>,
    /// Whether the archiver is awaited and has proved to work.
    archives: bool,
}

impl Watch {
    fn new() -> Watch {
        let last = Activity::default();
        Watch { last, fewest: usize::MAX, work: 0, transfers: None, archives: false }
    }

    fn awaits_archiver(&self) -> bool {
        self.last.walsenders.is_empty() && self.last.unarchived.is_some_and(|files| files > 0)
    }

    /// Measures the shutdown.
    async fn inspect(
        &mut self,
        server: &Server,
        policy: &impl StopPolicy,
    ) -> Result<Measure, Problem> {
        let control =
            server.control().await.or_unknown("read the control file").unwrap_or_default();
        let awaited = control.clean().then(|| policy.transfers(&control));
        let received = policy.needs(stage_of(&control)).received;
        let server = server.clone();
        match blocking(move || Activity::of(&server, &control)).await {
            Ok(Ok(mut activity)) => {
                activity.received = received.into_values().collect();
                self.record(activity, awaited, clock::now())
            }
            _ => Ok(Measure::default()),
        }
    }

    /// Compares `activity` with the previous one. `awaited` is `None` until the shutdown checkpoint
    /// is written.
    fn record(
        &mut self,
        activity: Activity,
        awaited: Option<Transfers>,
        now: Millis,
    ) -> Result<Measure, Problem> {
        let before = std::mem::replace(&mut self.last, activity);
        let activity = &self.last;
        let mut has_advanced =
            activity.processes < self.fewest || activity.has_checkpointed_since(&before);
        self.fewest = self.fewest.min(activity.processes);
        if let Some(awaited) = awaited {
            let has_streamed = activity.has_streamed_since(&before);
            let has_archived = awaited.archiving && activity.has_archived_since(&before);
            has_advanced |= has_archived || awaited.streaming && has_streamed;
            self.archives = awaited.archiving && (self.archives || has_archived);
            let (transfers, count) =
                self.transfers.get_or_insert((Progress::begin(Step::Shutdown, now), 0));
            *count += u64::from(has_streamed || has_archived);
            transfers.observe(Measure::of_work(*count), now);
            let timeout = stall_timeout(&activity.walsenders).filter(|_| !self.archives);
            if timeout.is_some_and(|it| Duration::from_millis(transfers.idle_ms(now)) >= it) {
                return Err(problem!(
                    "the archiver or a walsender makes no progress; walsenders: {:?}",
                    activity.walsenders
                ));
            }
        }
        self.work += u64::from(has_advanced && !activity.is_ignored);
        Ok(Measure::of_work(self.work))
    }
}

/// Returns the time without progress after which the shutdown is stalled, or `None` if a walsender
/// does not show its progress.
fn stall_timeout(walsenders: &[String]) -> Option<Duration> {
    if walsenders.is_empty() {
        return Some(ARCHIVER_TIMEOUT);
    }
    walsenders.iter().all(|title| shows_progress(title)).then_some(REPLICA_TIMEOUT)
}

#[cfg(test)]
mod tests;
