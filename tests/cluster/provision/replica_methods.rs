//! Tests replica creation with methods other than pg_basebackup, and how its progress is reported.
use std::fs;
use std::net::TcpListener;

use serde_json::{Value, json};

use crate::admin::scripts::{plain_script, scripts};
use crate::harness::cluster::{Cluster, Spec, wait_until};
use crate::harness::http;
use crate::harness::incident::Incident;
use crate::harness::process;

fn pair(file: Value) -> Spec {
    Spec { nodes: 2, ttl_s: 3, file, ..Spec::default() }
}

fn build(cluster: &Cluster, k: usize) -> Value {
    http::get_json(&cluster.nodes[k].rest(), "/replica-build").unwrap_or_default()
}

/// Stops the node cleanly, so that the other node keeps running, and restarts it without data.
fn restart_with_empty_data(cluster: &mut Cluster, k: usize, change: impl FnOnce(&Cluster)) {
    assert_eq!(cluster.nodes[k].stop(30), Some(0));
    cluster.nodes[k].wipe_data();
    change(cluster);
    cluster.start(k);
}

/// Reinitializes the replica and waits for completion, as an operator on the leader would.
fn force_reinit(cluster: &Cluster, leader: usize, args: &[&str]) -> (i32, String) {
    let name = &cluster.nodes[cluster.others(leader)[0]].name;
    let all = [&["reinit", "e2e", name, "--force", "--wait"], args].concat();
    cluster.ctl(leader, &all)
}

/// Spec: S-6, M-1, M-5, M-18, M-19, M-20, T-1, T-5, T-6, RI-1, RI-2, RI-4, RI-5, EX-9, EX-60,
/// EX-61, EX-66.
#[test]
fn failed_replica_methods_fall_through_to_next() {
    let dir = scripts();
    let liar = plain_script(dir.path(), "liar.sh", "for i in 1 2 3; do echo all is well $i; done");
    let slow = plain_script(dir.path(), "slow.sh", "echo waits; sleep 600");
    let file = json!({"postgresql": {
        "create_replica_methods": ["/nonexistent/tool --fast", "liar", "slow", "basebackup"],
        "liar": {"command": liar}, "slow": {"command": slow},
    }});
    let Some(mut cluster) = Cluster::start_all(pair(json!({}))) else { return };
    let (leader, replica) = (cluster.leader(), cluster.others(cluster.leader())[0]);
    let to = cluster.nodes[replica].name.clone();
    restart_with_empty_data(&mut cluster, replica, |cluster| cluster.edit(replica, &file));
    assert_build_is_reported(&cluster, leader, replica);
    assert_tasks_are_exclusive(&cluster, leader, replica);
    // The operator overrides the running build with another method and gets the result.
    let (code, output) = force_reinit(&cluster, leader, &["--from-leader"]);
    assert_eq!(code, 0, "{output}");
    assert!(output.contains(&format!("Reinitialize is completed on: {to}")), "{output}");
    cluster.wait_settled(30);
    assert_retried_until_canceled(&mut cluster, leader, replica);
    // The replica's daemon was killed and started again after the failures.
    let story = ["does not exist", "PG_VERSION", "POST /reinitialize", "starting Surus"];
    let incident = Incident::dump(&cluster, leader);
    incident.assert_shows(&story);
    incident.assert_shows(&["POST /reinitialize", "→ backing_off"]);
    plain_script(dir.path(), "slow.sh", "echo the repository is gone >&2; exit 3");
    assert_fallback_is_reported(&cluster, leader);
}

fn assert_fallback_is_reported(cluster: &Cluster, leader: usize) {
    let expected = ["fell back to basebackup, because slow failed", "the repository is gone"];
    let reports = |output: &str| expected.iter().all(|text| output.contains(text));
    let (code, output) = force_reinit(cluster, leader, &[]);
    assert!(code == 0 && reports(&output), "{output}");
    wait_until("the event", 20, || reports(&cluster.ctl(leader, &["events", "-f", "json"]).1));
}

/// Checks that the build in progress is reported everywhere, including on the other node.
fn assert_build_is_reported(cluster: &Cluster, leader: usize, replica: usize) {
    let (to, from) = (&cluster.nodes[replica].name, &cluster.nodes[leader].name);
    wait_until("the slow method", 60, || build(cluster, replica)["build"]["method"] == "slow");
    wait_until("the method's output", 10, || {
        build(cluster, replica)["build"]["last_lines"] == json!(["waits"])
    });
    let reported = build(cluster, replica);
    assert_eq!(
        (&reported["build"]["method_number"], &reported["build"]["methods"]),
        (&json!(3), &json!(4))
    );
    assert_eq!(
        (&reported["state"], &reported["build"]["source"]),
        (&json!("creating replica"), &json!(from))
    );
    let problems: Vec<&str> = reported["failures"]
        .as_array()
        .expect("two")
        .iter()
        .filter_map(|failure| failure["problem"].as_str())
        .collect();
    assert!(problems[0].contains("`/nonexistent/tool` does not exist"), "{problems:?}");
    assert!(problems[1].contains("PG_VERSION"), "{problems:?}");
    wait_until("the listing", 10, || {
        cluster.ctl(leader, &["list"]).1.contains("slow (3 of 4): copying")
    });
    let slot = format!(
        "SELECT restart_lsn IS NOT NULL FROM pg_replication_slots WHERE slot_name = '{to}'"
    );
    let held = cluster.nodes[leader].sql(&slot);
    assert_eq!(held.as_deref(), Some("t"), "the leader retains WAL during the build");
    let status = http::get_json(&cluster.nodes[replica].rest(), "/patroni").expect("a status");
    assert_eq!(status["surus"]["build"]["phase"], "copying");
    let metrics = http::get(&cluster.nodes[replica].rest(), "/metrics").expect("metrics").1;
    assert!(
        metrics.contains(&format!("surus_replica_build{{scope=\"e2e\",name=\"{to}\"}} 1")),
        "{metrics}"
    );
}

/// Checks that another task is refused during a build, and that a forced request is answered only
/// after the running build has stopped.
fn assert_tasks_are_exclusive(cluster: &Cluster, leader: usize, replica: usize) {
    let post = |path: &str, body: &str| {
        http::post(&cluster.nodes[replica].rest(), path, body).expect("a response")
    };
    let busy = (503, String::from("reinitialize already in progress"));
    assert_eq!(post("/reinitialize", "{}"), busy);
    assert_eq!(post("/reinitialize", "{\"from_leader\": true}"), busy);
    assert_eq!(post("/restart", "{}"), busy);
    let copies = || {
        let all = process::of(&cluster.nodes[replica].dir).into_iter();
        all.filter(|pid| process::title(*pid).contains("slow.sh")).count()
    };
    assert!(copies() > 0, "the refused requests did not cancel the build");
    let done = post("/reinitialize", "{\"force\": true, \"from_leader\": true}");
    assert_eq!(copies(), 0, "the response arrived before the running build stopped");
    assert_eq!(done, (200, String::from("reinitialize started")));
    assert_eq!(cluster.wait_settled(30), leader);
}

/// RI-4: checks that the requested method is retried until canceled, even after a daemon restart.
fn assert_retried_until_canceled(cluster: &mut Cluster, leader: usize, replica: usize) {
    let to = cluster.nodes[replica].name.clone();
    let (code, output) = force_reinit(cluster, leader, &["--method", "liar"]);
    assert_eq!(code, 1, "{output}");
    assert!(output.contains(&format!("Failed: reinitialize for member {to}: liar: ")), "{output}");
    assert!(output.contains("PG_VERSION"), "{output}");
    cluster.nodes[replica].kill_daemon();
    cluster.start(replica);
    wait_until("the second attempt", 40, || {
        let build = build(cluster, replica)["build"].clone();
        build["attempt"].as_u64() >= Some(2) && build["method"] == "liar"
    });
    let (code, output) = cluster.ctl(leader, &["reinit", "e2e", &to, "--cancel"]);
    assert_eq!(code, 0, "{output}");
    wait_until("an ordinary build", 30, || build(cluster, replica)["build"]["methods"] == 4);
    for bad in [json!({"method": "nosuch"}), json!({"source": to}), json!({"source": "n7"})] {
        let (code, output) =
            http::post(&cluster.nodes[replica].rest(), "/reinitialize", &bad.to_string())
                .expect("a response");
        assert_eq!(code, 400, "{bad}: {output}");
    }
    assert_eq!(force_reinit(cluster, leader, &["--method", "basebackup"]).0, 0);
    cluster.wait_settled(30);
}

/// Otherwise the copy would be discarded and repeated for as long as the port is in use.
#[test]
fn replica_build_waits_for_port_in_use() {
    let Some(mut cluster) = Cluster::start_all(pair(json!({}))) else { return };
    let (leader, replica) = (cluster.leader(), cluster.others(cluster.leader())[0]);
    let port = cluster.nodes[replica].at.postgresql;
    let mut taken = None;
    restart_with_empty_data(&mut cluster, replica, |_| {
        taken = Some(TcpListener::bind(("127.0.0.1", port)).expect("the port is free"));
    });
    let waits = |cluster: &Cluster| build(cluster, replica)["build"]["phase"] == "waiting to start";
    wait_until("the copy", 60, || waits(&cluster));
    let number = cluster.nodes[replica].data().join("surus.copy");
    let copy = fs::read_to_string(&number).expect("read the copy ID");
    wait_until("the listing", 10, || {
        let output = cluster.ctl(leader, &["list"]).1;
        output.contains("waiting to start") && output.contains("could not start PostgreSQL")
    });
    drop(taken);
    cluster.wait_settled(60);
    assert_eq!(
        fs::read_to_string(&number).expect("read the copy ID"),
        copy,
        "the copy was not repeated"
    );
}
