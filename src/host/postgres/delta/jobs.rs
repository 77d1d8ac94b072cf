//! Runs the transfer of a list of files in parallel jobs, each with a thread and a session.
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::runtime::Runtime;
use tokio::sync::oneshot;
use tokio_postgres::error::SqlState;

use super::backup::keep_slot_active;
use super::source::{Source, session_ended};
use super::transfer::{Failure, Transfer};
use super::work::Work;
use crate::postgres::client::error::describe_error;
use crate::postgres::client::session::Session;
use crate::postgres::client::spare::FREE_CONNECTIONS;
use surus_pure::postgres::delta::files::File;
use surus_pure::postgres::delta::work::{Piece, UNIT_BYTES};
use surus_pure::problem::{Problem, ResultExt, problem};

/// The interval at which the control session is checked while the jobs run. The smallest
/// `idle_replication_slot_timeout` is one second.
const WATCH_INTERVAL: Duration = Duration::from_millis(250);
/// The number of times that one unit is repeated after a standby has cancelled its statement.
const CONFLICTS_MAX: u32 = 10;

pub(super) fn runtime() -> Result<Runtime, Problem> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.context("could not start a job")
}

impl Work {
    /// Transfers all files. Returns those that have vanished from the source.
    pub(super) async fn run(self: &Arc<Work>, control: &Source) -> Result<Vec<&File>, Problem> {
        let jobs = (0..self.jobs).map(|_| self.spawn()).collect::<Result<Vec<_>, _>>()?;
        let jobs = jobs.into_iter().map(|job| async { job.await.context("a job has crashed")? });
        let control_ends = async {
            while keep_slot_active(control).await.is_ok() {
                tokio::time::sleep(WATCH_INTERVAL).await;
            }
        };
        tokio::select! {
            finished = futures_util::future::try_join_all(jobs) => finished.map(drop)?,
            () = control_ends => return Err(session_ended()),
        }
        // Work remains only if the source had no free connection for any job.
        while let Some(unit) = self.next_unit() {
            keep_slot_active(control).await?;
            self.transfer(&control.session, &unit).await?;
        }
        Ok(self.state().vanished.iter().map(|&index| &self.files[index]).collect())
    }

    fn spawn(self: &Arc<Work>) -> Result<oneshot::Receiver<Result<(), Problem>>, Problem> {
        let (work, (sender, receiver)) = (self.clone(), oneshot::channel());
        let job = move || sender.send(runtime().and_then(|runtime| runtime.block_on(work.job())));
        std::thread::Builder::new()
            .name("job".into())
            .spawn(job)
            .context("could not start a job")?;
        Ok(receiver)
    }

    async fn job(&self) -> Result<(), Problem> {
        let mut session = match self.address.connect().await {
            Ok(session) => session,
            Err(refusal) if refusal.is_transient() => return Ok(()),
            Err(refusal) => return Err(refusal.into()),
        };
        // The administrator needs the last connection more than a further job does.
        if session.value(FREE_CONNECTIONS).await?.as_deref() == Some("0") {
            return Ok(());
        }
        while let Some(unit) = self.next_unit() {
            let mut conflicts = 0;
            while let Err(failure) = self.transfer(&session, &unit).await {
                // A standby cancels any statement that delays its recovery for too long.
                let is_conflict = matches!(&failure, Failure::Source(error)
                    if error.code() == Some(&SqlState::T_R_SERIALIZATION_FAILURE));
                conflicts += 1;
                if !is_conflict || conflicts > CONFLICTS_MAX {
                    return Err(failure.into());
                }
                drop(session);
                session = self.address.connect().await?;
            }
        }
        Ok(())
    }

    /// Under a low rate limit, a unit has about one second of data, which keeps the rate even.
    fn next_unit(&self) -> Option<Vec<Piece>> {
        let per_second = self.meter.max_rate.map_or(UNIT_BYTES, |rate| rate / u64::from(self.jobs));
        let unit = self.state().cursor.next_unit(&self.files, per_second.min(UNIT_BYTES));
        (!unit.is_empty()).then_some(unit)
    }

    async fn transfer(&self, session: &Session, unit: &[Piece]) -> Result<(), Failure> {
        let began = Instant::now();
        let fetched = Transfer::new(self, session.client()).run(unit).await?;
        self.meter.count(began, unit.iter().map(|piece| piece.length).sum(), fetched).await;
        Ok(())
    }
}

impl From<Failure> for Problem {
    fn from(failure: Failure) -> Problem {
        match failure {
            Failure::Source(error) => problem!(
                "could not read from the source: {}; the next attempt resumes the copy",
                describe_error(&error)
            ),
            Failure::Other(problem) => problem,
        }
    }
}
