//! Tests the replication mode of a cluster whose configuration does not name one.
use serde_json::json;

use super::sync::in_role;
use crate::harness::cluster::{Cluster, Spec, wait_until};

const NAMES: &str = "SHOW synchronous_standby_names";

/// Waits until the primary `leader` has `count` quorum standbys.
#[track_caller]
pub fn wait_for_quorum_standbys(cluster: &Cluster, leader: usize, count: usize) {
    let has_them = || in_role(cluster, leader, "quorum_standby").len() == count;
    wait_until(&format!("{count} quorum standbys"), 30, has_them);
}

/// Sets or resets the operator's value with `change`, and waits for the mode that it selects.
fn assert_selects(cluster: &Cluster, leader: usize, change: impl Fn(Option<&str>)) {
    let own = "FIRST 1 (n1, n2, n3)";
    change(Some(own));
    wait_for_quorum_standbys(cluster, leader, 0);
    let is_off = || cluster.nodes[leader].dump().is_some_and(|it| it["cluster"]["sync"].is_null());
    wait_until("the mode off", 30, is_off);
    wait_until("the operator's value", 30, || {
        cluster.nodes[leader].sql(NAMES).as_deref() == Some(own)
    });
    change(None);
    wait_for_quorum_standbys(cluster, leader, 2);
}

#[test]
fn quorum_mode_applies_unless_the_operator_names_standbys() {
    let Some(cluster) = Cluster::start_all(Spec::steady().in_default_mode()) else { return };
    let leader = cluster.wait_settled(30);
    let node = &cluster.nodes[leader];
    wait_for_quorum_standbys(&cluster, leader, 2);
    assert!(node.sql(NAMES).is_some_and(|names| names.starts_with("ANY 1 (")));

    assert_selects(&cluster, leader, |names| {
        let setting = format!("synchronous_standby_names={}", names.unwrap_or("null"));
        let (code, output) = cluster.ctl(leader, &["edit-config", "--force", "-p", &setting]);
        assert_eq!((code, output.contains("selects off")), (0, names.is_some()), "{output}");
    });
    assert_selects(&cluster, leader, |names| {
        let parameters = json!({"synchronous_standby_names": names});
        cluster.edit(leader, &json!({"postgresql": {"parameters": parameters}}));
        node.signal(rustix::process::Signal::HUP);
    });
    assert_selects(&cluster, leader, |names| {
        let value = names.map_or(String::from("DEFAULT"), |names| format!("'{names}'"));
        let statement = format!("ALTER SYSTEM SET synchronous_standby_names = {value}");
        node.column(&statement).and_then(|_| node.sql("SELECT pg_reload_conf()")).expect("set");
    });
}

#[test]
fn single_server_commits_without_a_warning() {
    let spec = Spec { nodes: 1, ..Spec::steady() }.in_default_mode();
    let Some(cluster) = Cluster::start_all(spec) else { return };
    let leader = cluster.wait_settled(30);
    cluster.make_table();
    let has_mode =
        || cluster.nodes[leader].dump().is_some_and(|it| it["cluster"]["sync"].is_object());
    wait_until("the synchronous mode", 30, has_mode);
    let outputs = [cluster.ctl(leader, &["list"]).1, cluster.surus(&["doctor"], leader).1];
    assert!(!outputs.concat().contains("no synchronous standby"), "{outputs:?}");
}
