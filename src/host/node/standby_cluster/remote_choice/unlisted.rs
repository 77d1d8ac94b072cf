//! Finds the primary of the other site if a list of hosts contains only its standbys. The WAL of
//! those standbys does not show an idle primary.
use std::time::Duration;

use super::{Choice, choose, chosen_host};
use crate::log::warn_once::OrUnknown;
use crate::node::{NodeContext, source};
use surus_pure::cluster::facts::RemoteFacts;
use surus_pure::cluster::standby_cluster::activity::Search;
use surus_pure::config::{HostPort, StandbyCluster};
use surus_pure::operation::Source;
use surus_pure::postgres::conninfo::parse_conninfo;
use surus_pure::postgres::guc::recovery::setting_in;
use surus_pure::problem::Problem;

/// The time for the query of the standby, and for each poll of a possible primary.
pub(super) const TIMEOUT: Duration = Duration::from_secs(3);
const RECEIVER_QUERY: &str = "SELECT sender_host, sender_port FROM pg_catalog.pg_stat_wal_receiver";
/// The rewind user sees nulls in that view, but can read the files in the data directory.
const FILE_QUERY: &str =
    "SELECT pg_catalog.encode(pg_catalog.pg_read_binary_file('postgresql.conf'), 'escape')";

/// Searches for a primary that `section` lacks, and also returns its facts. It is the `known` one,
/// or the upstream of `standby`, the host of `section` that a poll has chosen.
pub(crate) async fn search(
    context: &NodeContext,
    section: &StandbyCluster,
    standby: &RemoteFacts,
    known: Option<HostPort>,
) -> (Search, Option<RemoteFacts>) {
    if let Some(HostPort { host, port }) = known {
        let hosts = StandbyCluster { port: Some(port), ..section_at(&host, None) };
        if let found @ (Search::Found(_), _) = poll(context, &hosts, standby).await {
            return found;
        }
    }
    let Some(host) = chosen_host(section, standby) else { return (Search::Absent, None) };
    let at = Source::remote(&host, section.port.unwrap_or(5432), None);
    let found = tokio::time::timeout(TIMEOUT, upstream(context, &at)).await;
    let view = context.view();
    let members = view.cluster.members.values().filter_map(|member| member.host_port());
    let listed: Vec<HostPort> = members.chain(section.hosts()).collect();
    let is_listed = |host: &HostPort| listed.iter().any(|it| it.is_same(host));
    match found.unwrap_or_else(|_| Err("the query timed out".into())) {
        Ok(Some(hosts)) if !hosts.hosts().iter().any(is_listed) => {
            poll(context, &hosts, standby).await
        }
        Ok(_) => (Search::Absent, None),
        Err(problem) => {
            context.warn_once(&format!("could not determine the upstream of {host}: {problem}"));
            (Search::Failed, None)
        }
    }
}

/// Checks whether one of `hosts` is a primary that `standby` can follow.
async fn poll(
    context: &NodeContext,
    hosts: &StandbyCluster,
    standby: &RemoteFacts,
) -> (Search, Option<RemoteFacts>) {
    let choice = choose(context, hosts, TIMEOUT).await.or_unknown("poll the upstream");
    let Some(Choice { facts, host: Some(host), .. }) = choice else {
        return (Search::Failed, None);
    };
    if !context.view().cluster.has_other_primary(&facts) || facts.timeline < standby.timeline {
        return (Search::Absent, None);
    }
    let at = HostPort { host, port: hosts.port.unwrap_or(5432) };
    (Search::Found(at), Some(RemoteFacts { address: standby.address.clone(), ..facts }))
}

/// Returns the upstream of a standby, or `None` if the standby has no WAL receiver.
pub(super) async fn upstream(
    context: &NodeContext,
    at: &Source,
) -> Result<Option<StandbyCluster>, Problem> {
    let session = source::rewind_session(&context.postgresql()?, at).await?;
    let rows = session.rows(RECEIVER_QUERY).await?;
    let Some(row) = rows.first() else { return Ok(None) };
    Ok(match row.get(0) {
        Some(host) => Some(section_at(host, row.get(1))),
        None => session.value(FILE_QUERY).await?.as_deref().and_then(upstream_in),
    })
}

/// Returns the hosts and the port of `primary_conninfo` in the text of a configuration file.
pub(crate) fn upstream_in(conf: &str) -> Option<StandbyCluster> {
    let pairs = parse_conninfo(&setting_in(conf, "primary_conninfo")?).ok()?;
    let value = |key: &str| pairs.iter().find(|it| it.0 == key).map(|it| it.1.as_str());
    Some(section_at(value("host")?, value("port")))
}

fn section_at(host: &str, port: Option<&str>) -> StandbyCluster {
    let port = port.and_then(|text| text.parse().ok());
    StandbyCluster { host: Some(host.into()), port, ..StandbyCluster::default() }
}
