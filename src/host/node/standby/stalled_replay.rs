//! Determines why a standby obtains no more WAL, by the rules in [`surus_pure::node::standby::catch_up`].
use std::rc::Rc;
use std::time::Duration;

use crate::log::warn_once::OrUnknown;
use crate::node::standby::check::Check;
use crate::node::standby_cluster::remote_choice;
use crate::node::task::Scope;
use crate::node::{NodeContext, source};
use crate::os::clock;
use crate::os::procfs::blocking;
use crate::postgres::Server;
use surus_pure::backoff::{Backoff, Limits};
use surus_pure::cluster::Millis;
use surus_pure::cluster::facts::contradiction::{Ahead, CommitSearch, Stuck};
use surus_pure::cluster::facts::sql::SqlFacts;
use surus_pure::doctor::wal::wal_removed;
use surus_pure::node::source_check::fault::Reported;
use surus_pure::node::standby::catch_up::{
    Activity, Rejections, Stall, divergence_from, segment_in, timeline_at,
};
use surus_pure::operation::Source;
use surus_pure::postgres::format::process_title::awaited_file;
use surus_pure::postgres::wal;
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::problem::{Problem, ResultExt, problem};

pub(crate) const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Duration of a stall after which the upstream is queried, and the interval between the queries.
const DIAGNOSIS_INTERVAL_MS: Millis = 10_000;
/// The delays between observations of a standby in service whose stall has been diagnosed.
const DELAYS: Limits = Limits::up_to_a_minute(2_000);
/// Queries the replay LSN, and whether the startup process is waiting for WAL.
const REPLAY_QUERY: &str = "SELECT pg_catalog.pg_last_wal_replay_lsn(), \
    wait_event IN ('RecoveryRetrieveRetryInterval', 'RecoveryWalStream') \
    FROM pg_catalog.pg_stat_activity WHERE backend_type = 'startup'";

/// Returns the replay LSN while recovery sleeps because no source had a valid next record.
const REJECTION_QUERY: &str = "SELECT pg_catalog.pg_last_wal_replay_lsn() \
    FROM pg_catalog.pg_stat_get_activity(NULL) \
    WHERE backend_type = 'startup' AND wait_event = 'RecoveryRetrieveRetryInterval'";

/// The cause of a stall.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Obstacle {
    /// The upstream has removed the WAL segment with this name.
    Removed(String),
    /// The local WAL is not part of the upstream's history, for this reason.
    Diverged(String),
    /// Nothing shows that the local data is the cause.
    Other(Problem),
}

/// Observes the recovery of one server that has one upstream.
#[derive(Default)]
pub(crate) struct ReplayWatch {
    stall: Stall,
    segment_bytes: Option<u64>,
    /// The last diagnosis, and the duration of the stall at that time.
    diagnosis: Option<(Obstacle, Millis)>,
}

impl ReplayWatch {
    /// Observes recovery once. While it is stalled, returns the cause and the duration of the stall
    /// at which that cause was last confirmed.
    pub(crate) async fn poll(
        &mut self,
        context: &Rc<NodeContext>,
        source: &Source,
    ) -> Option<(Obstacle, Millis)> {
        let server = context.server().ok()?;
        if self.segment_bytes.is_none() {
            self.segment_bytes = Some(
                server
                    .control()
                    .await
                    .or_unknown("read the control file")?
                    .wal_segment_bytes
                    .max(1),
            );
        }
        let segment_bytes = self.segment_bytes?;
        let title = server.startup_activity().await.unwrap_or_default();
        let wanted = segment_in(&title, segment_bytes);
        // A server that is not consistent yet accepts no connections, so only the title is known.
        let (position, is_waiting) = match Self::query_replay(&server).await {
            Some(answer) => answer,
            None => (wanted?, awaited_file(&title).is_some()),
        };
        let activity = match server.running_restore_command().await {
            Ok(Some(pid)) => Activity::Fetching(pid),
            Ok(None) if is_waiting => Activity::Waiting,
            _ => Activity::Other,
        };
        let stalled_ms = self.stall.observe(clock::now(), position, activity);
        self.diagnosis.take_if(|(_, at)| stalled_ms < *at);
        if stalled_ms >= self.diagnosis.as_ref().map_or(0, |(_, at)| *at) + DIAGNOSIS_INTERVAL_MS {
            let start = wanted.unwrap_or(Lsn(position.0 - position.0 % segment_bytes));
            let found = diagnose(context, source, (start, segment_bytes)).await;
            self.diagnosis = Some((found.unwrap_or_else(Obstacle::Other), stalled_ms));
        }
        self.diagnosis.clone()
    }

    async fn query_replay(server: &Server) -> Option<(Lsn, bool)> {
        let rows = server.session("Surus replay").await.ok()?.rows(REPLAY_QUERY).await.ok()?;
        let row = rows.first()?;
        Some((row.get(0)?.parse().ok()?, row.get(1) == Some("t")))
    }
}

/// Asks `source` why it does not send the segment that begins at `start`.
///
/// # Errors
/// Returns an error if the source cannot be queried or shows no fault in the local data.
async fn diagnose(
    context: &Rc<NodeContext>,
    source: &Source,
    (start, segment_bytes): (Lsn, u64),
) -> Result<Obstacle, Problem> {
    let source = remote_choice::resolve(context, source.clone()).await?;
    let (server, remote) = (context.server()?, source::replication_remote(context, &source).await?);
    let accepts_writes = server.probe(&remote).await?.accepts_writes;
    let upstream = server.lineage(&remote).await?;
    if upstream.system_identifier != server.control().await?.system_identifier {
        return Err("the upstream belongs to a different cluster".into());
    }
    let sql = context.seen.borrow().server.sql.clone();
    // During a connection attempt, the reported timeline may be older than the replay position.
    if let Some(sql) = sql.filter(|sql| !sql.streams_on(sql.timeline)) {
        let ours = server.own_history(sql.timeline)?;
        if let Some(reason) = divergence_from((&upstream, accepts_writes), &sql, ours.as_deref()) {
            return Ok(Obstacle::Diverged(reason));
        }
    }
    let segment = wal::file_name(timeline_at(&upstream, start), start, segment_bytes);
    let is_removed = server.has_removed(&remote, &segment).await;
    let action = format!("check whether {} has WAL segment {segment}", source.member);
    is_removed.as_ref().or_unknown(&action);
    match is_removed.map_err(|cause| problem!("could not {action}: {cause}"))? {
        true => Ok(Obstacle::Removed(segment)),
        false => {
            let reason = blocking(move || server.log().reason_of_stall()).await?;
            Err(problem!("recovery is waiting for WAL segment {segment}{reason}"))
        }
    }
}

/// Reports a standby in service whose upstream has removed WAL that it needs.
#[derive(Default)]
pub(crate) struct RemovedWalCheck {
    upstream: Option<Source>,
    watch: ReplayWatch,
    backoff: Backoff,
}

impl Check for RemovedWalCheck {
    const SCOPE: Scope = Scope::Always;

    fn is_due(&self, context: &NodeContext) -> bool {
        self.upstream.is_some() || upstream_while_stalled(context).is_some()
    }

    async fn run(&mut self, context: &Rc<NodeContext>) -> Result<(), Problem> {
        let upstream = upstream_while_stalled(context);
        if upstream != self.upstream {
            *self = RemovedWalCheck { upstream, ..RemovedWalCheck::default() };
        }
        if !self.backoff.is_due(clock::now(), context.backoff_conditions()) {
            return Ok(());
        }
        let mut finding = None;
        if let Some(source) = &self.upstream {
            let diagnosis = self.watch.poll(context, source).await;
            match diagnosis {
                Some(_) => self.backoff.record_failure(clock::now(), DELAYS, 0),
                None => self.backoff.record_success(),
            }
            if let Some((Obstacle::Removed(segment), _)) = diagnosis {
                finding = Some(wal_removed(&source.member, &segment));
            }
        }
        let known = &mut context.seen.borrow_mut().server.failures.wal_removed;
        if let Some(new) = finding.as_ref().filter(|new| known.as_ref() != Some(*new)) {
            tracing::error!("{}; `surus doctor` shows the remedy", new.sentence);
        }
        *known = finding;
        Ok(())
    }
}

/// Collects the evidence for [`surus_pure::cluster::consistency`] that a poll does not provide.
#[derive(Default)]
pub(crate) struct HistoryCheck {
    rejections: Rejections,
    /// The range of WAL in which the last search found no commit since the start.
    idle: Option<(Lsn, Lsn)>,
    failed_searches: u32,
}

impl Check for HistoryCheck {
    const SCOPE: Scope = Scope::Always;

    fn is_due(&self, context: &NodeContext) -> bool {
        let seen = context.seen.borrow();
        let has_evidence = self.idle.is_some() || !seen.server.contradictions.ahead.is_empty();
        seen.server.sql.as_ref().is_some_and(|sql| sql.in_recovery || has_evidence)
    }

    async fn run(&mut self, context: &Rc<NodeContext>) -> Result<(), Problem> {
        let Some(sql) = context.seen.borrow().server.sql.clone() else { return Ok(()) };
        match sql.in_recovery {
            true => self.check_replay(context, &sql).await.context("could not check WAL replay"),
            false => self
                .check_commits(context, &sql)
                .await
                .context("could not search the WAL for commits"),
        }
    }
}

impl HistoryCheck {
    async fn check_replay(&mut self, context: &NodeContext, sql: &SqlFacts) -> Result<(), Problem> {
        let is_known = context.seen.borrow().server.contradictions.stuck.is_some();
        if !self.rejections.is_suspect(sql) || is_known {
            return Ok(());
        }
        let (server, at) = (context.server()?, sql.replay_lsn);
        let rows = server.session("Surus replay").await?.rows(REJECTION_QUERY).await?;
        let is_rejected = rows.first().and_then(|row| row.get(0)?.parse().ok()) == Some(at);
        // At a timeline switch, the received WAL may be abandoned.
        if !is_rejected
            || server.fork_at(at).await?.is_some()
            || !self.rejections.confirm(clock::now())
        {
            return Ok(());
        }
        let files = (sql.timeline, server.control().await?.wal_segment_bytes);
        // The WAL receiver has overwritten the segment from its start with the source's WAL.
        let differs = server.read_wal(files, move |wal| wal.ends_record(at)).await? == Some(false);
        tracing::error!("PostgreSQL cannot replay the WAL after {at}; run `surus doctor`");
        context.seen.borrow_mut().server.contradictions.stuck = Some(Stuck { at, differs });
        context.wake.poll.notify_one();
        Ok(())
    }

    /// Records whether a primary that is behind a standby has committed anything since its start.
    async fn check_commits(
        &mut self,
        context: &NodeContext,
        sql: &SqlFacts,
    ) -> Result<(), Problem> {
        let config = context.config();
        let mut known = context.seen.borrow().server.contradictions.clone();
        if known.undecided(&config.name).next().is_none() {
            (self.idle, self.failed_searches) = (None, 0);
            return Ok(());
        }
        let range = (self.idle.map_or(sql.redo_lsn, |(begin, _)| begin), sql.flush_lsn);
        let is_idle = match self.idle == Some(range) {
            true => Ok(true),
            false => context.server()?.has_no_commit_since_start(range.0).await,
        };
        self.idle = (is_idle == Ok(true)).then_some(range);
        self.failed_searches = if is_idle.is_err() { self.failed_searches + 1 } else { 0 };
        let search = match is_idle {
            Ok(true) => CommitSearch::NoCommit,
            Ok(false) => CommitSearch::Commit,
            Err(_) => CommitSearch::Failed(self.failed_searches),
        };
        for entry in context.seen.borrow_mut().server.contradictions.undecided(&config.name) {
            entry.stage = search.next_stage(entry.stage);
        }
        context.wake.poll.notify_one();
        is_idle.map(drop)
    }
}

/// Publishes why this member of a standby cluster cannot follow its source.
pub(super) fn record_source_fault(context: &NodeContext, found: Option<Reported>) {
    let known = &mut context.seen.borrow_mut().server.failures.source;
    let kind = |it: &Reported| std::mem::discriminant(&it.fault);
    if let Some(new) = found.as_ref().filter(|new| known.as_ref().map(kind) != Some(kind(new))) {
        tracing::error!("replay cannot continue: {}", new.text);
    }
    *known = found;
}

/// Returns the upstream of a standby in service that is behind and streams nothing.
fn upstream_while_stalled(context: &NodeContext) -> Option<Source> {
    let seen = context.seen.borrow();
    let is_stalled = seen.phase().serves() && seen.server.sql.as_ref()?.reception_stalled;
    context.flows.borrow().upstream_in_use().flatten().filter(|_| is_stalled)
}

/// Adds the finding that an earlier daemon has stored to the evidence.
pub(super) fn adopt_finding(context: &NodeContext, stored: Option<Ahead>) {
    context.seen.borrow_mut().server.contradictions.ahead.extend(stored);
}
