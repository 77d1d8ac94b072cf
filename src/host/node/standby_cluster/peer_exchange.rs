//! Exchanges records and announcements with other sites, and stores what they show in the Raft log.
//! The rules are in [`surus_pure::cluster::standby_cluster::survey`].
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::consensus::Propose;
use crate::node::{NodeContext, source};
use crate::postgres::provision::basebackup::Remote;
use surus_pure::cluster::standby_cluster::site_record::{announced, announcement};
use surus_pure::cluster::standby_cluster::survey::{Answer, Survey, targets};
use surus_pure::cluster::state::command::{Command, Outcome};
use surus_pure::cluster::state::peers::Change;
use surus_pure::config::HostPort;
use surus_pure::operation::Source;
use surus_pure::problem::{Problem, problem};

/// The time that the remaining hosts are given after a conclusive response.
const GRACE_TIME: Duration = Duration::from_secs(1);
/// The time for a proposal. The next round repeats one that has failed.
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// The duration of an announcement. It exceeds the longest round of the source's own polls.
const ANNOUNCE_TIMEOUT: Duration = Duration::from_secs(20);
/// The interval between checks whether the source has stored an announcement.
const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(1);

/// Reads the records of the other sites concurrently, for at most `limit`.
pub(super) async fn survey(context: &NodeContext, limit: Duration) -> Survey {
    let hosts = targets(&context.view().cluster);
    let reads = hosts.iter().map(|at| async move { (at, read(context, at).await) });
    let mut reads: FuturesUnordered<_> = reads.collect();
    let mut survey = Survey { own: context.site_id(), ..Survey::default() };
    let mut deadline = Instant::now() + limit;
    while let Ok(Some((at, answer))) = timeout_at(deadline, reads.next()).await {
        survey.answers.insert(at.to_string(), answer.map_err(String::from));
        if survey.is_conclusive(&context.view().cluster) {
            deadline = deadline.min(Instant::now() + GRACE_TIME);
        }
    }
    survey
}

async fn login(context: &NodeContext, at: &HostPort) -> Result<Remote, Problem> {
    let (own, server) = (context.postgresql()?, context.server()?);
    source::replication_login(&own, &server, &Source::remote(&at.host, at.port, None)).await
}

async fn read(context: &NodeContext, at: &HostPort) -> Result<Answer, Problem> {
    context.server()?.read_site_record(&login(context, at).await?).await
}

/// Proposes `changes`, unless a member could not read them.
pub(super) async fn store(context: &NodeContext, changes: Vec<Change>) {
    for command in changes.into_iter().map(Command::Peers) {
        let view = context.view();
        if !view.raft.quorum || view.cluster.check_command_supported(&command).is_err() {
            return;
        }
        let (sender, outcome) = oneshot::channel();
        context.consensus.do_send(Propose(command, sender));
        if let Ok(Ok(Ok(Outcome::Refused(why)))) = timeout(PROPOSE_TIMEOUT, outcome).await {
            context.warn_once(&format!("could not record another site: {why}"));
        }
    }
}

/// Returns the changes that the connections to the local server announce.
pub(super) fn announcements(context: &NodeContext) -> Vec<Change> {
    let (view, seen) = (context.view(), context.seen.borrow());
    let (Some(sql), Ok(own)) = (&seen.server.sql, context.postgresql()) else { return Vec::new() };
    let (id, user) = (context.site_id(), &own.replication.username);
    sql.replication.iter().filter_map(|it| announced(&view.cluster, id, user, it)).collect()
}

/// Announces this site to its source, if `survey` shows that the source does not know it.
///
/// # Errors
/// Returns an error if the source has not stored this site in time.
pub(super) async fn announce(context: &NodeContext, survey: &Survey) -> Result<(), Problem> {
    let view = context.view();
    let own = view.cluster.members.get(&view.own_id).and_then(|member| member.host_port());
    let Some(own) = own else { return Ok(()) };
    let Some(source) = survey.unaware_source(&view.cluster, &own) else { return Ok(()) };
    let (server, to) = (context.server()?, login(context, &source).await?);
    let name = announcement(survey.own, &own);
    let is_stored = async {
        loop {
            sleep(ANNOUNCE_INTERVAL).await;
            let record = read(context, &source).await.ok().and_then(|answer| answer.record);
            if record.is_some_and(|record| record.lists(survey.own, &own)) {
                return;
            }
        }
    };
    tokio::select! {
        () = is_stored => Ok(()),
        result = server.announce(&to, &name, ANNOUNCE_TIMEOUT) => {
            tracing::debug!(?result, "the announcement has ended");
            Err(problem!(
                "could not announce this site: {source} has not recorded {own}; that site must be \
                 upgraded, use the same replication user, and reach this host"
            ))
        }
    }
}
