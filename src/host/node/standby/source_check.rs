//! Checks why a member of a standby cluster replays nothing, by the rules in
//! [`surus_pure::node::source_check`].
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use crate::node::standby::check::Check;
use crate::node::standby::stalled_replay::record_source_fault;
use crate::node::standby_cluster::remote_choice::narrowed;
use crate::node::task::Scope;
use crate::node::{NodeContext, source};
use crate::os::clock;
use crate::os::procfs::blocking;
use crate::postgres::Server;
use surus_pure::api::standby_cluster::advice_to_rebuild_leader;
use surus_pure::cluster::Millis;
use surus_pure::cluster::facts::Phase;
use surus_pure::cluster::standby_cluster::remote::RemoteRelation;
use surus_pure::cluster::standby_cluster::repair::is_source;
use surus_pure::node::source_check::archive::{
    Awaited, FETCH_MS_MAX, LONG_FETCH_MS, Request, Survey,
};
use surus_pure::node::source_check::fault::Reported;
use surus_pure::node::source_check::{Checks, Replayed};
use surus_pure::operation::Source;
use surus_pure::postgres::guc::restore_guard::unguarded;
use surus_pure::postgres::restore::missing_wal::may_sample;
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::problem::{Problem, ResultExt};

/// The time after which `streaming` counts. PostgreSQL also shows it during a rejected attempt.
const STREAMING_MS_MIN: Millis = 3_000;
const RECOVERY_QUERY: &str = "SELECT pg_catalog.pg_last_wal_replay_lsn(), \
    wait_event IN ('RecoveryRetrieveRetryInterval', 'RecoveryWalStream'), \
    pg_catalog.current_setting('restore_command'), \
    pg_catalog.current_setting('recovery_target_timeline'), (1000 * EXTRACT(epoch FROM \
    pg_catalog.current_setting('wal_retrieve_retry_interval')::interval))::bigint \
    FROM pg_catalog.pg_stat_activity WHERE backend_type = 'startup'";

/// The source with which a member is compared.
#[derive(Clone, PartialEq)]
enum Counterpart {
    /// The remote server, or the standby leader for a replica.
    Server { source: Source, timeline: u32, accepts_writes: bool },
    /// The archive, with the restore_command of `standby_cluster`.
    Archive(Option<String>),
}

#[derive(Default)]
pub(crate) struct SourceCheck {
    /// The PID of the startup process and the source to which `checks` applies.
    subject: Option<(u32, Counterpart)>,
    checks: Checks,
    streaming_since: Option<Millis>,
    /// The PID of PostgreSQL's restore_command, and the time at which it was first observed.
    fetch: Option<(i32, Millis)>,
}

impl Check for SourceCheck {
    const SCOPE: Scope = Scope::Epoch;

    fn is_due(&self, context: &NodeContext) -> bool {
        self.subject.is_some() || context.dynamic().standby_cluster.is_some()
    }

    async fn run(&mut self, context: &Rc<NodeContext>) -> Result<(), Problem> {
        let subject = self.subject(context);
        if subject != self.subject {
            self.withdraw(context);
            self.subject.clone_from(&subject);
        }
        let Some(((_, counterpart), position)) = subject.zip(replay_position(context)) else {
            return Ok(());
        };
        if !self.checks.observe(clock::now(), position, context.backoff_conditions()) {
            return Ok(());
        }
        let checked = match counterpart {
            Counterpart::Archive(_) => self.check_archive(context, position).await,
            Counterpart::Server { source, accepts_writes, .. } => {
                self.check_server(context, (&source, accepts_writes), position).await
            }
        };
        let reported = self.checks.fault().cloned().map(|fault| {
            let text = fault.text(&context.with_snapshot(advice_to_rebuild_leader));
            Reported { fault, text, position }
        });
        record_source_fault(context, reported);
        checked
            .inspect_err(|_| self.checks.postpone(clock::now()))
            .context("could not check why replay stands still")
    }

    fn withdraw(&mut self, context: &NodeContext) {
        *self = SourceCheck { streaming_since: self.streaming_since, ..SourceCheck::default() };
        record_source_fault(context, None);
    }
}

impl SourceCheck {
    /// Returns `None` unless this is a standby cluster's member that runs and does not stream.
    fn subject(&mut self, context: &NodeContext) -> Option<(u32, Counterpart)> {
        let (counterpart, seen, now) = (counterpart(context)?, context.seen.borrow(), clock::now());
        let sql = seen.server.sql.as_ref().filter(|sql| sql.in_recovery)?;
        let since = sql.streams_on(sql.timeline).then(|| self.streaming_since.unwrap_or(now));
        self.streaming_since = since;
        let streams = since.is_some_and(|since| now >= since + STREAMING_MS_MIN);
        (!streams).then_some((sql.recovery_pid, counterpart))
    }

    async fn check_server(
        &mut self,
        context: &Rc<NodeContext>,
        (source, accepts_writes): (&Source, bool),
        position: Lsn,
    ) -> Result<(), Problem> {
        let remote = source::replication_remote(context, source).await?;
        let lineage = context.server()?.lineage(&remote).await?;
        let found = replayed(context, position).await?.compare(&lineage, accepts_writes);
        self.checks.record(clock::now(), found, 0);
        Ok(())
    }

    /// Surveys the archive if replay is waiting for WAL at `position`.
    async fn check_archive(&mut self, context: &NodeContext, position: Lsn) -> Result<(), Problem> {
        let server = context.server()?;
        let recovery = Recovery::query(&server).await?;
        let (pid, now) = (server.running_restore_command().await?, clock::now());
        let has_missed = self.fetch.take_if(|(known, _)| Some(*known) != pid).is_some();
        let fetching_ms = pid.map_or(0, |pid| now - self.fetch.get_or_insert((pid, now)).1);
        let is_waiting = recovery.is_waiting || has_missed && pid.is_some();
        if recovery.position != position || !is_waiting && fetching_ms < LONG_FETCH_MS {
            return Ok(());
        }
        if !may_sample(&unguarded(&recovery.command)) {
            self.checks.postpone(now);
            return Ok(());
        }
        let replayed = replayed(context, position).await?;
        let segment_bytes = server.control().await?.wal_segment_bytes.max(1);
        let wal = (replayed.timeline, segment_bytes);
        let awaited = server.read_wal(wal, move |wal| Awaited::find(wal, position)).await?;
        let (fixed_target, answers) = (recovery.fixed_target, BTreeMap::new());
        let mut survey =
            Survey { replayed, awaited, segment_bytes, fixed_target, fetching_ms, answers };
        let found = loop {
            match survey.conclude() {
                _ if Recovery::query(&server).await?.position != position => break None,
                Ok(found) => break found,
                Err(Request(name)) => {
                    let timeout = Duration::from_millis(FETCH_MS_MAX);
                    let answer = server.sample_archive(&recovery.command, &name, timeout).await;
                    survey.answers.insert(name, answer);
                }
            }
        };
        self.checks.record(clock::now(), found, recovery.retry_ms);
        Ok(())
    }
}

/// Returns the source of a standby cluster's member. A replica has none until its leader follows.
fn counterpart(context: &NodeContext) -> Option<Counterpart> {
    let (view, dynamic, seen) = (context.view(), context.dynamic(), context.seen.borrow());
    let (section, name) = (dynamic.standby_cluster.as_ref()?, view.cluster.leader()?);
    if name != view.own_name {
        let leader = context.reports(&view).named(name)?;
        let (sql, at) = (leader.sql.as_ref()?, view.cluster.member_named(name)?.1.host_port()?);
        let source = Source { member: name.to_owned(), host: at.host, port: at.port, slot: None };
        let server = Counterpart::Server { source, timeline: sql.timeline, accepts_writes: false };
        return is_source(leader, leader).then_some(server);
    }
    let remote = seen.remote.as_ref().filter(|_| seen.phase() == Phase::LeadingStandby)?;
    let responds = remote.relation(view.cluster.system_identifier()) == RemoteRelation::Same;
    Some(match section.host.as_deref().filter(|_| responds && !context.config().tags.nostream()) {
        Some(hosts) => Counterpart::Server {
            source: narrowed(Source::remote(hosts, section.port.unwrap_or(5432), None), remote),
            timeline: remote.timeline,
            accepts_writes: remote.accepts_writes == Some(true),
        },
        None => Counterpart::Archive(section.restore_command.clone()),
    })
}

fn replay_position(context: &NodeContext) -> Option<Lsn> {
    context.seen.borrow().server.sql.as_ref().map(|sql| sql.replay_lsn)
}

async fn replayed(context: &NodeContext, end: Lsn) -> Result<Replayed, Problem> {
    let server = context.server()?;
    let timeline = server.replay_timeline().await?;
    let history = blocking(move || server.own_history(timeline)).await??.unwrap_or_default();
    Ok(Replayed::new(&context.view().cluster, timeline, history, end))
}

/// The state and the effective settings of a running recovery.
struct Recovery {
    position: Lsn,
    /// True between two attempts to obtain WAL. False during a delay, a pause or a conflict.
    is_waiting: bool,
    command: String,
    fixed_target: Option<u32>,
    retry_ms: Millis,
}

impl Recovery {
    async fn query(server: &Server) -> Result<Recovery, Problem> {
        let rows = server.session("Surus replay").await?.rows(RECOVERY_QUERY).await?;
        let row = rows.first().ok_or("PostgreSQL is not in recovery")?;
        let text = |column: usize| row.get(column).unwrap_or_default();
        Ok(Recovery {
            position: text(0).parse()?,
            is_waiting: text(1) == "t",
            command: text(2).to_owned(),
            fixed_target: text(3).parse().ok(),
            retry_ms: text(4).parse().unwrap_or_default(),
        })
    }
}
