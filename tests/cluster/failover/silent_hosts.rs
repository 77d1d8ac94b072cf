//! Hosts that lose power, so that their peers receive no FIN or RST.
use std::time::Duration;

use serde_json::json;

use crate::harness::cluster::{Spec, wait_until};
use crate::harness::network::Network;
use crate::harness::sql::Sql;
use crate::replication::sync::synchronous;

/// With `wal_sender_timeout` disabled, only the expiry of the standby's report can end the wait.
#[test]
fn synchronous_standby_without_power_is_replaced() {
    let Some(network) = Network::make(3) else { return };
    let parameters = json!({"wal_sender_timeout": 0});
    let dcs = json!({"synchronous_mode": true, "postgresql": {"parameters": parameters}});
    let spec = Spec { ttl_s: 10, file: json!({"bootstrap": {"dcs": dcs}}), ..Spec::default() };
    let Some(mut cluster) = network.plan(spec) else { return };
    (0..3).for_each(|k| cluster.start(k));
    let primary = cluster.wait_settled(120);
    wait_until("a synchronous standby", 20, || synchronous(&cluster, primary).len() == 1);
    let (mut replicas, names) = (cluster.others(primary), synchronous(&cluster, primary));
    replicas.sort_by_key(|k| !names.contains(&cluster.nodes[*k].name));
    let (standby, spare) = (replicas[0], cluster.nodes[replicas[1]].name.clone());

    network.power_off(&mut cluster, standby);
    let at = cluster.address(primary).clone();
    let session = Sql::connect(&at.host, at.postgresql, Duration::from_secs(25));
    let committed = session.and_then(|session| session.value("CREATE TABLE after_power_loss ()"));
    assert!(committed.is_ok(), "the commit still waits for the standby");
    wait_until("the other replica to be synchronous", 20, || {
        synchronous(&cluster, primary) == [&*spare]
    });

    network.power_on(&mut cluster, standby);
    wait_until("the rebooted standby to catch up", 60, || {
        cluster.nodes[standby].sql("SELECT count(*) FROM after_power_loss").as_deref() == Some("0")
    });
    assert_eq!(cluster.leader(), primary);
}
