//! Polls the hosts of the other site and chooses one, by [`surus_pure::cluster::standby_cluster::choice`].
//! Streaming, comparisons, rewinds and copies all use this choice.
pub(crate) mod relay;
pub(crate) mod unlisted;

use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::time::{Instant, timeout_at};

use crate::node::{NodeContext, source};
use crate::postgres::Server;
use surus_pure::cluster::facts::RemoteFacts;
use surus_pure::cluster::standby_cluster::choice::{self, Preference};
use surus_pure::cluster::standby_cluster::remote::RemoteRelation;
use surus_pure::config::{HostPort, Postgresql, StandbyCluster};
use surus_pure::operation::Source;
use surus_pure::problem::Problem;

/// The time for a poll. It exceeds the timeout of each host's probe, whose error is more precise.
pub(crate) const POLL_TIMEOUT: Duration = Duration::from_secs(15);
/// The time that the remaining hosts are given after a conclusive response.
const GRACE_TIME: Duration = Duration::from_secs(1);

/// The result of a poll.
pub(crate) struct Choice {
    /// The facts of the chosen host.
    pub(crate) facts: RemoteFacts,
    /// The name of the chosen host, or `None` if no host responded.
    pub(crate) host: Option<String>,
    /// The hosts with which PostgreSQL streams from the chosen host.
    pub(crate) preference: Preference,
    /// The facts of all hosts that responded.
    pub(crate) answers: Vec<RemoteFacts>,
}

impl Choice {
    fn of(
        section: &StandbyCluster,
        identity: Option<&str>,
        answers: &[RemoteFacts],
        chosen: &RemoteFacts,
    ) -> Choice {
        let facts = RemoteFacts { address: section.address(), ..chosen.clone() };
        let host = chosen_host(section, &facts);
        let preference = host.clone().map(|host| Preference::of(answers, identity, chosen, host));
        Choice { host, facts, preference: preference.unwrap_or_default(), answers: answers.into() }
    }
}

/// What a standby leader knows before a poll.
#[derive(Default)]
pub(crate) struct Known {
    pub(crate) previous: Option<RemoteFacts>,
    /// The last timeline of the demoted site in a handover. A standby on that timeline is as
    /// conclusive as a primary, so that a lost host hardly prolongs the pause of writes.
    pub(crate) handover_timeline: Option<u32>,
}

/// Polls the hosts of `section` from this node.
///
/// # Errors
/// Returns an error on a witness.
pub(crate) async fn choose(
    context: &NodeContext,
    section: &StandbyCluster,
    limit: Duration,
) -> Result<Choice, Problem> {
    let (own, server, view) = (context.postgresql()?, context.server()?, context.view());
    let identity = view.cluster.system_identifier();
    Ok(poll((&own, &server), section, identity, limit, &Known::default()).await)
}

/// Polls the hosts of `section` concurrently, for a cluster with the system identifier `identity`.
///
/// `known` is what a standby leader has learned from earlier polls.
pub(crate) async fn poll(
    client: (&Postgresql, &Server),
    section: &StandbyCluster,
    identity: Option<&str>,
    limit: Duration,
    known: &Known,
) -> Choice {
    let (hosts, address) = (section.hosts(), section.address());
    let mut results: Vec<Result<RemoteFacts, String>> =
        hosts.iter().map(|host| Err(format!("no response from {host}"))).collect();
    let probes = hosts.iter().enumerate();
    let mut probes: FuturesUnordered<_> =
        probes.map(|(index, host)| async move { (index, probe(client, host).await) }).collect();
    let mut deadline = Instant::now() + limit;
    while let Ok(Some((index, result))) = timeout_at(deadline, probes.next()).await {
        let is_conclusive = |it: &RemoteFacts| {
            (it.accepts_writes == Some(true) || Some(it.timeline) == known.handover_timeline)
                && it.relation(identity) == RemoteRelation::Same
        };
        if result.as_ref().is_ok_and(is_conclusive) {
            deadline = deadline.min(Instant::now() + GRACE_TIME);
        }
        results[index] = result.map_err(String::from);
    }
    let answers: Vec<RemoteFacts> = results.iter().flatten().cloned().collect();
    let Some(best) = choice::next(&answers, identity, known.previous.as_ref()) else {
        let errors: Vec<String> = results.into_iter().filter_map(Result::err).collect();
        let problem = format!("the remote {address} does not respond: {}", errors.join("; "));
        let problems = Vec::from_iter((!errors.is_empty()).then_some(problem));
        let facts = RemoteFacts { address, problems, ..RemoteFacts::default() };
        return Choice { facts, host: None, preference: Preference::Listed, answers };
    };
    Choice::of(section, identity, &answers, best)
}

async fn probe(
    (own, server): (&Postgresql, &Server),
    at: &HostPort,
) -> Result<RemoteFacts, Problem> {
    let source = Source::remote(&at.host, at.port, None);
    let probe = server.probe(&source::replication_login(own, server, &source).await?).await?;
    Ok(RemoteFacts {
        answered_by: Some(at.to_string()),
        system_identifier: probe.lineage.system_identifier,
        timeline: probe.lineage.timeline,
        position: probe.lineage.position,
        server_version: probe.server_version,
        accepts_writes: Some(probe.accepts_writes),
        ..RemoteFacts::default()
    })
}

fn chosen_host(section: &StandbyCluster, facts: &RemoteFacts) -> Option<String> {
    let is_chosen = |at: &HostPort| Some(at.to_string()) == facts.answered_by;
    section.hosts().into_iter().find(is_chosen).map(|at| at.host)
}

/// Returns the host of `section` that has given this answer.
pub(crate) fn source_of(section: &StandbyCluster, answer: &RemoteFacts) -> Source {
    let hosts = section.host.as_deref().unwrap_or_default();
    narrowed(Source::remote(hosts, section.port.unwrap_or(5432), None), answer)
}

fn section_of(source: &Source) -> StandbyCluster {
    let (host, port) = (Some(source.host.clone()), Some(source.port));
    StandbyCluster { host, port, ..StandbyCluster::default() }
}

/// Returns `source` with only the host that a poll has chosen, if that is one of its hosts.
pub(crate) fn narrowed(source: Source, facts: &RemoteFacts) -> Source {
    let host = chosen_host(&section_of(&source), facts);
    Source { host: host.unwrap_or(source.host), ..source }
}

/// Returns `source` with a single host. A list of hosts is polled first.
///
/// # Errors
/// Returns an error if no host of a list responds.
pub(crate) async fn resolve(context: &NodeContext, source: Source) -> Result<Source, Problem> {
    if !source.host.contains(',') {
        return Ok(source);
    }
    let choice = choose(context, &section_of(&source), POLL_TIMEOUT).await?;
    let host = choice.host.ok_or_else(|| choice.facts.problems.join("; "))?;
    Ok(Source { host, ..source })
}

/// Like [`resolve`], for a source that may be absent.
pub(crate) async fn resolve_optional(
    context: &NodeContext,
    source: Option<Source>,
) -> Result<Option<Source>, Problem> {
    let Some(source) = source else { return Ok(None) };
    resolve(context, source).await.map(Some)
}
