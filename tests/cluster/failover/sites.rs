//! Tests a cluster of two sites with two servers each, and a witness in a third site.
use std::time::Instant;

use serde_json::{Value, json};

use crate::harness::cluster::{Cluster, Spec, TTL_S, wait_until};
use crate::harness::http;
use crate::harness::writers::Writers;

const SITES: [&str; 5] = ["dc1", "dc1", "dc2", "dc2", "dc3"];
const WITNESS: usize = 4;

fn get(cluster: &Cluster, path: &str) -> Value {
    http::get_json(&cluster.nodes[WITNESS].rest(), path).unwrap_or_default()
}

/// Waits until every site may be lost and the arbiter has left the leader's site, and returns the
/// leader.
fn wait_survivable(cluster: &Cluster) -> usize {
    let mut leader = None;
    wait_until("the loss of every site to be survivable", 120, || {
        leader = cluster.writable().filter(|k| cluster.streaming_from(*k).len() == 3);
        let body = get(cluster, "/members");
        let mut members = body["members"].as_array().into_iter().flatten();
        let arbiter = members.find(|member| member["arbiter"] == true);
        let is_apart = leader.zip(arbiter).is_some_and(|(k, it)| it["site"] != SITES[k]);
        is_apart && (0..3).all(|site| body["sites"][site]["survivable"] == true)
    });
    leader.expect("a leader")
}

/// Prints the time for which clients could not write.
/// Spec: SIT-1, SIT-3, SIT-7.
#[test]
fn loss_of_leaders_site_loses_no_commit() {
    let dcs = json!({"synchronous_mode": true, "synchronous_mode_strict": true,
        "synchronous_cross_site": "prefer_remote"});
    let spec = Spec { nodes: 5, file: json!({"bootstrap": {"dcs": dcs}}), ..Spec::default() };
    let Some(mut cluster) = Cluster::plan(spec) else { return };
    cluster.remove_section(WITNESS, "postgresql");
    for (k, site) in SITES.iter().enumerate() {
        cluster.edit(k, &json!({ "site": site }));
        cluster.start(k);
    }
    cluster.wait_writable(120);
    let other_site = if SITES[wait_survivable(&cluster)] == "dc1" { "dc2" } else { "dc1" };
    cluster.make_table();
    let (_, text) = cluster.ctl(WITNESS, &["switchover", "--site", other_site, "--force"]);
    assert!(text.contains("Successfully switched over"), "{text}");
    assert_eq!(SITES[wait_survivable(&cluster)], other_site);

    let writers = Writers::start(&cluster.addresses()[..WITNESS]);
    wait_until("some writes", 10, || writers.acked().len() > 50);
    let lost = SITES[wait_survivable(&cluster)];
    (0..WITNESS).filter(|k| SITES[*k] == lost).for_each(|k| cluster.nodes[k].kill());
    let killed = Instant::now();
    wait_until("writes in the other site", 60, || writers.acked_since(killed) > 50);
    let log = writers.stop();
    eprintln!("writes paused for {:?} with a ttl of {TTL_S} s", log.longest_gap());
    cluster.assert_has_rows(cluster.leader(), &log.acked());
    assert_eq!(log.overlap_ms(), 0);
    wait_until("the witness to report the lost site", 10, || {
        let body = get(&cluster, "/cluster");
        let silent = &body["surus"]["silent_members"];
        silent[0]["site"] == lost && silent[1]["site"] == lost
    });
}
