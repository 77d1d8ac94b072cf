//! Tests `ctl wait` and `ctl dsn --multi`.
use std::process::Command;

use serde_json::{Value, json};

use crate::harness::cluster::{Cluster, Spec, bin_dir, wait_until};
use crate::harness::sql::PASSWORD;

/// Waits on node `k` until the conditions hold.
#[track_caller]
fn wait(cluster: &Cluster, k: usize, conditions: &[&str]) {
    let (code, output) = cluster.ctl(k, &[&["wait", "--timeout", "300"], conditions].concat());
    assert_eq!(code, 0, "{output}");
}

/// Checks a condition that must not hold, and returns the output.
#[track_caller]
fn missing(cluster: &Cluster, k: usize, condition: &str) -> String {
    let (code, output) = cluster.ctl(k, &["wait", "--timeout", "0", condition]);
    assert_eq!(code, 1, "{output}");
    output
}

fn dsn(cluster: &Cluster, k: usize, options: &[&str]) -> String {
    let (code, output) = cluster.ctl(k, &[&["dsn", "--multi"], options].concat());
    assert_eq!(code, 0, "{output}");
    output.trim_end().to_owned()
}

/// Connects with psql and returns the number of the node that it reached.
fn node_reached(cluster: &Cluster, dsn: &str) -> usize {
    let psql = bin_dir().expect("the cluster is running").join("psql");
    let args = ["-XAt", "-U", "postgres", "-d", dsn, "-c", "SHOW port"];
    let output = Command::new(psql).args(args).env("PGPASSWORD", PASSWORD).output().expect("psql");
    let port = String::from_utf8_lossy(&output.stdout).trim().parse().ok();
    let reached = cluster.nodes.iter().position(|node| Some(node.at.postgresql) == port);
    reached.unwrap_or_else(|| panic!("{output:?}"))
}

/// Follows the steps of a playbook that starts the cluster and then reboots a host.
#[test]
fn wait_gates_start_restart_and_reboot() {
    let Some(mut cluster) = Cluster::plan(Spec::steady()) else { return };
    assert_eq!(cluster.ctl(0, &["wait", "leder"]).0, 2);
    assert!(missing(&cluster, 0, "leader").contains("No member responded"));
    (0..3).for_each(|k| cluster.start(k));
    wait(&cluster, 0, &["leader", "streaming=2", "no-pending-restart"]);
    let leader = cluster.writable().expect("the primary accepts writes without further waiting");
    let [first, second] = [0, 1].map(|nth| cluster.others(leader)[nth]);
    let may_stop = [0, 1, 2].map(|k| format!("may-stop={}", cluster.nodes[k].name));
    assert!(missing(&cluster, first, &may_stop[leader]).contains("surus ctl switchover"));

    cluster.configure(leader, &json!({"postgresql": {"parameters": {"max_connections": 50}}}));
    wait_until("three pending restarts", 30, || {
        let output = cluster.ctl(leader, &["wait", "--timeout", "0", "no-pending-restart"]).1;
        output.matches("needs a restart for max_connections").count() == 3
    });
    let output = cluster.ctl(leader, &["restart", "e2e", "--pending", "--force"]).1;
    let last = format!("Success: restart on member {}", cluster.nodes[leader].name);
    assert_eq!(output.lines().last(), Some(last.as_str()), "the primary is last: {output}");
    wait(&cluster, leader, &["no-pending-restart", &may_stop[first], &may_stop[second]]);

    // The other members still list the killed replica as streaming.
    cluster.nodes[first].kill();
    let args = ["wait", "--timeout", "0", "-f", "json", "leader", &may_stop[second]];
    let (code, output) = cluster.ctl(leader, &args);
    let result: Value = serde_json::from_str(&output).expect("JSON");
    assert_eq!((code, &result["holds"]), (1, &json!(false)), "{output}");
    assert_eq!(result["conditions"][1]["holds"], false, "{output}");
    cluster.start(first);
    wait(&cluster, first, &["streaming=2", &may_stop[second]]);

    [first, second].into_iter().for_each(|k| cluster.nodes[k].kill());
    wait_until("the quorum to be lost", 60, || {
        let (code, output) = cluster.ctl(leader, &["wait", "--timeout", "0", "leader"]);
        code == 1 && output.contains("no member that responds has a quorum")
    });
}

#[test]
fn multi_host_dsn_follows_switchover() {
    const WITNESS: usize = 2;
    let Some(mut cluster) = Cluster::plan(Spec::default()) else { return };
    cluster.remove_section(WITNESS, "postgresql");
    for k in [0, 1] {
        cluster.edit(k, &json!({"postgresql": {"proxy_address": format!("[::1]:643{k}")}}));
    }
    (0..3).for_each(|k| cluster.start(k));
    wait(&cluster, WITNESS, &["leader", "streaming=1"]);
    let (old, new) = (cluster.leader(), 1 - cluster.leader());
    let [first, second] = [0, 1].map(|k| cluster.address(k).postgresql);
    let writes = dsn(&cluster, WITNESS, &[]);
    let hosts = format!("host=127.0.0.1,127.0.0.1 port={first},{second}");
    assert_eq!(writes, format!("{hosts} target_session_attrs=read-write connect_timeout=2"));
    let reads = dsn(&cluster, WITNESS, &["--role", "replica"]);
    let pooled = dsn(&cluster, WITNESS, &["--pooled", "--jdbc", "-f", "json"]);
    let pooled: Value = serde_json::from_str(&pooled).expect("JSON");
    let url = "jdbc:postgresql://[::1]:6430,[::1]:6431/?targetServerType=primary&connectTimeout=2";
    assert_eq!(pooled["dsn"], url);
    assert_eq!(node_reached(&cluster, &writes), old);

    assert_eq!(cluster.request_switchover(old, Some(new)).0, 200);
    wait(&cluster, WITNESS, &[&format!("leader={}", cluster.nodes[new].name), "streaming=1"]);
    assert_eq!(node_reached(&cluster, &writes), new);
    // Older versions of libpq cannot select a standby.
    let version = cluster.nodes[new].sql("SHOW server_version_num").expect("a version");
    if version.parse::<u32>().expect("a number") >= 140_000 {
        assert_eq!(node_reached(&cluster, &reads), old);
    }

    assert_eq!(cluster.nodes[old].stop(60), Some(0));
    let name = &cluster.nodes[old].name;
    wait_until("the stopped member to leave the listing", 60, || {
        !cluster.ctl(new, &["list", "-f", "tsv"]).1.contains(&format!("\t{name}\t"))
    });
    assert_eq!(dsn(&cluster, new, &[]), writes);
    assert_eq!(node_reached(&cluster, &writes), new);
}
