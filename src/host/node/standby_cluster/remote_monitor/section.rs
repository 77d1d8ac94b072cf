//! Validates the `standby_cluster` section of a configuration change. It must point neither to a
//! different cluster nor to a member of this cluster.
use std::rc::Rc;

use serde_json::Value;

use crate::node::NodeContext;
use crate::node::standby_cluster::remote_choice::{POLL_TIMEOUT, choose};
use surus_pure::cluster::standby_cluster::remote::RemoteRelation;
use surus_pure::cluster::state::ClusterState;
use surus_pure::cluster::state::config_patch::merge;
use surus_pure::config::{Dynamic, HostPort, StandbyCluster};
use surus_pure::problem::{Problem, problem};

/// Checks the `standby_cluster` section of a change to the dynamic configuration. A remote that
/// does not respond is accepted, because it may merely be down.
///
/// # Errors
/// Returns an error if the remote is a different cluster or a member of this cluster.
pub async fn check_section(context: &Rc<NodeContext>, change: &Value) -> Result<(), Problem> {
    check_peer(&context.view().cluster, change)?;
    if !change["standby_cluster"].is_object() {
        return Ok(());
    }
    let view = context.view();
    let mut config = view.cluster.config.clone().unwrap_or_default();
    if config["standby_cluster"] == change["standby_cluster"] {
        return Ok(());
    }
    merge(&mut config, change);
    let wanted = Dynamic::from_value(Some(&config)).standby_cluster;
    let Some(section) = wanted.filter(|_| context.server().is_ok()) else { return Ok(()) };
    if let Some(name) = own_member(&view.cluster, &section) {
        return Err(problem!(
            "standby_cluster points to {name}, which is a member of this cluster; nothing was \
             changed"
        ));
    }
    let facts = choose(context, &section, POLL_TIMEOUT).await?.facts;
    let identity = view.cluster.system_identifier();
    if facts.relation(identity) == RemoteRelation::Foreign {
        return Err(problem!(
            "standby_cluster: {} has system identifier {}, but this cluster has {}, so it cannot \
             be followed; nothing was changed",
            facts.address,
            facts.system_identifier,
            identity.unwrap_or_default()
        ));
    }
    Ok(())
}

/// Refuses a `peer_cluster` that names a member, whose primary would count as the other site's.
fn check_peer(cluster: &ClusterState, change: &Value) -> Result<(), Problem> {
    let mut config = cluster.config.clone().unwrap_or_default();
    merge(&mut config, change);
    let changed = ClusterState { config: Some(config), ..ClusterState::default() };
    let peer = changed.peer().filter(|_| change["peer_cluster"].is_object());
    peer.and_then(|peer| own_member(cluster, &peer)).map_or(Ok(()), |name| {
        Err(problem!(
            "peer_cluster points to {name}, which is a member of this cluster; nothing was changed"
        ))
    })
}

fn own_member(cluster: &ClusterState, section: &StandbyCluster) -> Option<String> {
    let hosts = section.hosts();
    let named = |at: HostPort| hosts.iter().any(|host| host.is_same(&at));
    let mut members = cluster.members.values();
    let own = members.find(|member| member.host_port().is_some_and(named))?;
    Some(own.name.clone())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::node::testing::FakeNode;
    use surus_pure::cluster::state::Member;

    #[test]
    fn member_of_this_cluster_is_detected_as_remote_host() {
        let member = |name: &str, host: &str| Member {
            name: name.into(),
            conn_url: format!("postgres://{host}:5433/postgres"),
            ..Member::default()
        };
        let members = [(1, member("a", "10.0.0.1")), (2, member("b", "10.0.0.2"))].into();
        let cluster = ClusterState { members, ..ClusterState::default() };
        let names = |host: &str, port| {
            let section = StandbyCluster { host: Some(host.into()), port, ..Default::default() };
            own_member(&cluster, &section)
        };
        assert_eq!(names("10.0.0.9,10.0.0.2", Some(5433)).as_deref(), Some("b"));
        assert_eq!((names("10.0.0.2", None), names("10.0.0.9", Some(5433))), (None, None));
    }

    #[actix::test]
    async fn section_naming_member_is_rejected_unless_already_stored() {
        let node = FakeNode::new("");
        let section = json!({"standby_cluster": {"host": "10.0.0.2", "port": 5432}});
        let refused =
            check_section(&node.context, &section).await.expect_err("the remote is the member n2");
        assert!(refused.says("which is a member of this cluster"), "{refused}");
        node.update_view(|view| view.cluster.config = Some(section.clone()));
        assert_eq!(
            check_section(&node.context, &section).await,
            Ok(()),
            "the section is unchanged"
        );
        assert_eq!(check_section(&node.context, &json!({"ttl": 30})).await, Ok(()));
    }
}
