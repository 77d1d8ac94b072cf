//! Does the work of a restore or major upgrade that does not interrupt this node's server.
pub(crate) mod follow_up;

use std::rc::Rc;
use std::time::Duration;

use surus_pure::backoff::{Backoff, Limits};
use surus_pure::cluster::cutover::{Change, Cutover, Job, Restore, Stage, Step, Upgrade};
use surus_pure::cluster::progress::{self, Measure};
use surus_pure::cluster::state::command::Command;
use surus_pure::node::cutover_files::Goal;
use surus_pure::problem::{Problem, ResultExt, problem};

use crate::config::bin_dir::bin_dir_of;
use crate::node::state::context::NodeContext;
use crate::node::task::{Schedule, Scope, Task, during};
use crate::operations::cutover::directories::arrange;
use crate::operations::propose::propose;
use crate::os::clock;
use crate::postgres::client::session::{Session, literal};
use crate::postgres::upgrade::{NewCluster, new_suffix};
use crate::postgres::wal::archive_history::Archiving;
use crate::postgres::wal::archiver::ArchiveState;
use crate::progress::RunningStep;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The permitted standstill of the archiver. If it is stuck, the restore reports what recovery lacks.
const ARCHIVE_STANDSTILL: Duration = Duration::from_secs(60);
/// The delays after a duty has failed or its result could not be recorded.
const DELAYS: Limits = Limits::up_to_a_minute(1_000);

#[derive(Default)]
pub(crate) struct CutoverDuties {
    /// The ID of the last finished operation whose previous data this node has deleted.
    cleaned: u64,
    backoff: Backoff,
    /// The version of the record to which `backoff` applies.
    version: u64,
}

impl Task for CutoverDuties {
    // Every member deletes its previous data. The duties of the primary have their own scope.
    const SCOPE: Scope = Scope::Always;

    fn schedule(&self, _: &NodeContext) -> Schedule {
        Schedule::Every(Duration::from_secs(1))
    }

    async fn run(&mut self, context: &Rc<NodeContext>) -> Result<(), Problem> {
        let view = context.view();
        let Some(record) = view.cluster.cutover() else { return Ok(()) };
        if std::mem::replace(&mut self.version, record.version) != record.version {
            self.backoff.record_success();
        }
        if !self.backoff.is_due(clock::now(), context.backoff_conditions()) {
            return Ok(());
        }
        if let Some(goal) = Goal::after(record).filter(|_| self.cleaned != record.id) {
            let arranged = arrange(context, (&record.job, record.id), goal).await;
            self.backoff.record(clock::now(), DELAYS, &arranged);
            arranged?;
            self.cleaned = record.id;
        }
        let failed = |problem: Problem| Step::Failed { problem: problem.into() };
        let step = match &record.job {
            _ if !context.has_current_data() => None,
            Job::Upgrade(job) if record.stage == Stage::Preparing => {
                stage(context, record, job).await.unwrap_or_else(|problem| Some(failed(problem)))
            }
            Job::Restore(job) if record.stage == Stage::Archiving => {
                let archived = during(context, Scope::Primary, archive(context, record, job)).await;
                let archived =
                    archived.map(|it| it.context("could not archive the current WAL segment"));
                archived.map(|archived| archived.map_or_else(failed, |()| Step::Archived))
            }
            _ => None,
        };
        let Some(change) = step.map(|step| Change::new(record.version, step)) else {
            return Ok(());
        };
        // If the record has changed, the next round acts on the new version.
        let recorded = propose(context, Command::Cutover(change)).await;
        self.backoff.record(clock::now(), DELAYS, &recorded);
        Ok(())
    }
}

/// Initializes the data directory of the new major version, and checks it with pg_upgrade. Returns
/// `None` unless this node is the primary for the whole time.
async fn stage(
    context: &NodeContext,
    record: &Cutover,
    job: &Upgrade,
) -> Result<Option<Step>, Problem> {
    let (own, server, suffix) = (context.postgresql()?, context.server()?, new_suffix(record.id));
    let mut has_begun = false;
    let staging = during(context, Scope::Primary, async {
        server.kill_orphaned_commands().await?;
        let binaries = (job.to, bin_dir_of(&own, job.to).await?);
        let new = NewCluster::of(server.clone(), binaries, suffix.clone()).await?;
        has_begun = true;
        new.prepare().await?;
        Ok(Step::Staged { system_identifier: new.system_identifier().await? })
    });
    let cancellation = async {
        while context.view().cluster.cutover().is_some_and(|it| it.version == record.version) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    let limit = Duration::from_millis(job.timeout_ms);
    let staged = tokio::select! {
        staged = staging => staged.transpose(),
        _ = tokio::time::timeout(limit, cancellation) => {
            Err(problem!("the preparation did not finish within {limit:?}; raise --timeout"))
        }
    };
    if has_begun && !matches!(staged, Ok(Some(_))) {
        server.discard_upgrade(&suffix).await?;
    }
    staged
}

/// Makes everything up to now recoverable. Recovery reaches a time only at a later commit.
async fn archive(context: &NodeContext, record: &Cutover, job: &Restore) -> Result<(), Problem> {
    let server = context.server()?;
    let session = Session::open_without_timeout(&server.connection, "Surus restore").await?;
    if job.creates_target {
        let name = literal(&job.target.value);
        session.run(&format!("SELECT pg_catalog.pg_create_restore_point({name})")).await?;
    }
    session.run("SET synchronous_commit = local; SELECT pg_catalog.txid_current()").await?;
    let switch = "SELECT pg_catalog.pg_walfile_name(pg_catalog.pg_switch_wal())";
    let file = session.value(switch).await?.unwrap_or_default();
    if matches!(server.archiving().await?, Archiving::Off | Archiving::Waiting) {
        return Ok(());
    }
    let step = RunningStep::begin_in_background(progress::Step::Archiving);
    while context.view().cluster.cutover().is_some_and(|it| it.version == record.version) {
        // `last_archived_wal` would not show the segment once a history file has followed it.
        if server.archive_state(&file).await? != ArchiveState::Waiting {
            break;
        }
        let count = session.value("SELECT archived_count FROM pg_catalog.pg_stat_archiver").await?;
        step.observe(Measure { work: count.and_then(|count| count.parse().ok()), share: None });
        if let Err(problem) = step.check(ARCHIVE_STANDSTILL) {
            tracing::warn!("{problem}; the restore begins without the latest WAL");
            break;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}
