//! Queries the upstreams of the listed standbys, for [`surus_pure::cluster::standby_cluster::relay`].
use std::collections::BTreeMap;

use futures_util::future::join_all;

use super::unlisted::{TIMEOUT, upstream};
use super::{Choice, source_of};
use crate::log::warn_once::OrUnknown;
use crate::node::NodeContext;
use surus_pure::cluster::facts::RemoteFacts;
use surus_pure::cluster::standby_cluster::choice::is_standby;
use surus_pure::cluster::standby_cluster::relay::{self, Upstream};
use surus_pure::config::{HostPort, StandbyCluster};
use surus_pure::problem::Problem;

/// Returns the relay among the hosts of a poll that has found no primary, and changes the `choice`
/// to that host if it is preferable.
pub(crate) async fn prefer(
    context: &NodeContext,
    section: &StandbyCluster,
    choice: &mut Choice,
    previous: Option<&str>,
) -> Option<String> {
    let view = context.view();
    let identity = view.cluster.system_identifier();
    let standbys = Vec::from_iter(choice.answers.iter().filter(|it| is_standby(it, identity)));
    if standbys.len() < 2 && previous.is_none() {
        return None;
    }
    let queries = standbys.into_iter().map(|standby| classify(context, section, standby));
    let upstreams: BTreeMap<_, _> = join_all(queries).await.into_iter().flatten().collect();
    let found = relay::find(&upstreams, previous)?;
    if let Some(answer) = relay::preferred(&choice.answers, &found, &choice.facts) {
        *choice = Choice::of(section, identity, &choice.answers, answer);
    }
    Some(found)
}

/// Returns the address and the upstream of a standby. Returns `None` if the upstream is unknown,
/// absent, or a member of this cluster.
async fn classify(
    context: &NodeContext,
    section: &StandbyCluster,
    standby: &RemoteFacts,
) -> Option<(String, Upstream)> {
    let at = source_of(section, standby);
    let found = tokio::time::timeout(TIMEOUT, upstream(context, &at)).await;
    let found = found.unwrap_or_else(|_| Err(Problem::from("the query timed out")));
    let hosts = found.or_unknown(format!("determine the upstream of {}", at.host))??.hosts();
    let is_upstream = |host: &HostPort| hosts.iter().any(|it| it.is_same(host));
    let view = context.view();
    if view.cluster.members.values().filter_map(|it| it.host_port()).any(|it| is_upstream(&it)) {
        return None;
    }
    let listed = section.hosts().into_iter().find(is_upstream);
    let upstream = listed.map_or(Upstream::Outside, |host| Upstream::Listed(host.to_string()));
    Some((standby.answered_by.clone()?, upstream))
}
