//! Tests that three new nodes form a cluster.
use serde_json::{Value, json};

use crate::admin::scripts::{lines, script, scripts};
use crate::harness::cluster::{Cluster, Spec, wait_until};
use crate::harness::http;

/// Spec: I-1, I-7, B-8, EX-20.
#[test]
fn three_new_nodes_form_cluster() {
    let Some(cluster) = Cluster::start_all(Spec::default()) else { return };
    let leader = cluster.leader();
    let identifier = cluster.system_identifier(leader).expect("the leader responds");
    for k in cluster.numbers() {
        assert_eq!(cluster.system_identifier(k).as_ref(), Some(&identifier));
        let (code, output) = cluster.ctl(k, &["dcs-get", "initialize"]);
        assert_eq!((code, output.trim()), (0, identifier.as_str()));
        assert_health_endpoints(&cluster, k, k == leader);
    }
    assert_all_members_listed(&cluster, leader);
}

/// Checks that each health endpoint returns 200 for the matching role and 503 otherwise.
fn assert_health_endpoints(cluster: &Cluster, k: usize, leads: bool) {
    let matrix = [
        ("/", leads),
        ("/primary", leads),
        ("/master", leads),
        ("/leader", leads),
        ("/read-write", leads),
        ("/replica", !leads),
        ("/replica?lag=16MB", !leads),
        ("/async", !leads),
        ("/asynchronous", !leads),
        ("/replica?replication_state=streaming", !leads),
        ("/read-only", true),
        ("/health", true),
        ("/liveness", true),
        ("/readiness", true),
        ("/sync", false),
        ("/quorum", false),
        ("/standby-leader", false),
    ];
    // Each node responds from its last poll, so it may report streaming later than the leader.
    for (path, healthy) in matrix {
        let wanted = if healthy { 200 } else { 503 };
        let what = format!("{path} of {} (leads: {leads}) to be {wanted}", cluster.nodes[k].name);
        let code = || http::get(&cluster.nodes[k].rest(), path).map(|answer| answer.0);
        wait_until(&what, 20, || code() == Some(wanted));
    }
    let status = http::get_json(&cluster.nodes[k].rest(), "/patroni").expect("a status");
    assert_eq!(status["role"], if leads { "primary" } else { "replica" }, "{status}");
    assert_eq!(status["state"], "running");
    let metrics = http::get(&cluster.nodes[k].rest(), "/metrics").expect("metrics").1;
    let line = format!("patroni_primary{{scope=\"e2e\",name=\"{}\"}}", cluster.nodes[k].name);
    assert!(metrics.contains(&format!("{line} {}", u8::from(leads))), "{metrics}");
}

fn assert_all_members_listed(cluster: &Cluster, leader: usize) {
    let (code, output) = cluster.ctl(leader, &["list", "-f", "json"]);
    assert_eq!(code, 0, "{output}");
    let rows: Vec<Value> = serde_json::from_str(&output).expect("JSON");
    let roles: Vec<&str> = rows.iter().filter_map(|row| row["Role"].as_str()).collect();
    assert_eq!(rows.len(), 3);
    assert_eq!(roles.iter().filter(|role| **role == "Leader").count(), 1, "{output}");
}

/// A single node waits for its partners. Two of three nodes form a Raft cluster, but neither may
/// bootstrap: one is tagged `nofailover`, and the other has no `bootstrap` section. A replica
/// method that needs no leader does not qualify the latter. Both report the reason and wait for an
/// eligible node.
/// Spec: EX-5, EX-6, EX-45, I-4.
#[test]
fn ineligible_nodes_never_bootstrap() {
    let dir = scripts();
    let seed = script(dir.path(), "seed", "exit 1");
    let Some(mut cluster) = Cluster::plan(Spec { ttl_s: 3, ..Spec::default() }) else { return };
    cluster.edit(0, &json!({"tags": {"nofailover": true}}));
    let methods = json!({"create_replica_methods": ["seed", "basebackup"],
        "seed": {"command": seed, "no_leader": true}});
    cluster.edit(1, &json!({"postgresql": methods}));
    cluster.remove_section(1, "bootstrap");
    cluster.start(0);
    let dump_contains = |cluster: &Cluster, text: &str| {
        cluster.nodes[0].dump().is_some_and(|dump| dump.to_string().contains(text))
    };
    wait_until("the first node to report its missing partners", 10, || {
        dump_contains(&cluster, "partners to respond")
    });
    std::thread::sleep(std::time::Duration::from_secs(2));
    assert!(cluster.nodes[0].is_running() && dump_contains(&cluster, "partners to respond"));
    cluster.start(1);
    wait_until("the first node's reason", 20, || dump_contains(&cluster, "is tagged nofailover"));
    wait_until("the second node's reason", 20, || {
        dump_contains(&cluster, "has no bootstrap section in its configuration file")
    });
    std::thread::sleep(std::time::Duration::from_secs(3));
    let empty = |k: usize| !cluster.nodes[k].data().join("PG_VERSION").exists();
    assert!(empty(0) && empty(1) && lines(&seed).is_empty(), "{:?}", lines(&seed));
    cluster.start(2);
    assert_eq!(cluster.wait_settled(60), 2);
    assert!(lines(&seed)[0].contains("--connstring=dbname="), "{:?}", lines(&seed));
}
