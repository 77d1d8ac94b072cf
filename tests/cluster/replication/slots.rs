//! Tests the replication slots of absent members and clients.
use std::process::{Child, Command};

use serde_json::json;

use crate::harness::cluster::{Cluster, Spec, bin_dir, wait_until};
use crate::harness::http;
use crate::harness::state_disks::node_disks;

/// A dropped slot is recreated, and so is a slot that PostgreSQL invalidated. In the latter case
/// the member runs without streaming until the operator reinitializes it. The slot of a stopped
/// member holds no `xmin`.
/// Spec: EX-74.
#[test]
fn dropped_or_invalidated_member_slot_is_recreated() {
    let small_wal_limits = json!({"max_slot_wal_keep_size": "1MB", "wal_keep_size": 0,
        "min_wal_size": "32MB", "max_wal_size": "32MB", "hot_standby_feedback": "on",
        "wal_receiver_status_interval": 1});
    let file = json!({"bootstrap": {"dcs": {"postgresql": {"parameters": small_wal_limits}}}});
    let spec = Spec { nodes: 2, file, ..Spec::steady() };
    let Some(mut cluster) = Cluster::start_all(spec) else { return };
    let leader = cluster.leader();
    let replica = cluster.others(leader)[0];
    let name = cluster.nodes[replica].name.clone();
    let follows = || {
        let cluster_body =
            http::get_json(&cluster.nodes[leader].rest(), "/cluster").unwrap_or_default();
        cluster_body["surus"]["members"][&name]["node_state"] == "following"
    };
    wait_until("the replica to follow", 20, follows);
    let xmin =
        format!("SELECT xmin IS NOT NULL FROM pg_replication_slots WHERE slot_name = '{name}'");
    wait_until("feedback", 20, || cluster.nodes[leader].sql(&xmin).as_deref() == Some("t"));
    assert_eq!(cluster.nodes[replica].stop(30), Some(0));
    wait_until("no xmin", 20, || cluster.nodes[leader].sql(&xmin).as_deref() == Some("f"));

    let primary = &cluster.nodes[leader];
    let slot = |what: &str| {
        primary.sql(&format!("SELECT {what} FROM pg_replication_slots WHERE slot_name = '{name}'"))
    };
    wait_until("the slot to become inactive", 10, || slot("active").as_deref() == Some("f"));
    primary.sql(&format!("SELECT pg_drop_replication_slot('{name}')"));
    wait_until("another", 10, || slot("restart_lsn IS NOT NULL").as_deref() == Some("t"));

    let wal = "INSERT INTO acked SELECT generate_series(1, 50000)";
    wait_until("the slot to be invalidated", 60, || {
        primary.column(wal);
        primary.column("SELECT pg_switch_wal()");
        primary.column("CHECKPOINT");
        primary.log_count("a slot that PostgreSQL has invalidated") > 0
    });
    wait_until("a new slot that reserves WAL", 10, || {
        slot("wal_status").as_deref() == Some("reserved")
    });

    cluster.start(replica);
    let state = || {
        let cluster_body =
            http::get_json(&cluster.nodes[leader].rest(), "/cluster").unwrap_or_default();
        let members = cluster_body["members"].as_array().cloned().unwrap_or_default();
        let row = members.iter().find(|member| member["name"] == *name).cloned();
        row.unwrap_or_default()["state"].clone()
    };
    wait_until("the replica to run", 30, || state() == "running");
    std::thread::sleep(std::time::Duration::from_secs(3));
    assert_eq!(
        state(),
        "running",
        "the replica cannot stream because the WAL it needs was removed"
    );
    let (code, output) = cluster.ctl(leader, &["reinit", "e2e", &name, "--force", "--wait"]);
    assert_eq!(code, 0, "{output}");
    assert_eq!(cluster.wait_settled(30), leader);
}

/// The replica's WAL receiver is frozen, so its slot stays active and retains all WAL.
#[test]
fn slot_of_stalled_member_is_dropped_before_disk_is_full() {
    let parameters = json!({"wal_keep_size": "16MB", "min_wal_size": "32MB",
        "max_wal_size": "64MB", "wal_sender_timeout": 0});
    let file = json!({"bootstrap": {"dcs": {"postgresql": {"parameters": parameters}}}});
    // The disks are declared first, so that they are detached after the nodes have stopped.
    let _disks;
    let Some(mut cluster) = Cluster::plan(Spec { nodes: 2, file, ..Spec::steady() }) else {
        return;
    };
    let Some(attached) = node_disks(&cluster) else { return };
    _disks = attached;
    cluster.numbers().into_iter().for_each(|k| cluster.start(k));
    let leader = cluster.wait_settled(120);
    let (primary, replica) = (&cluster.nodes[leader], &cluster.nodes[cluster.others(leader)[0]]);
    replica.freeze_wal_receiver();
    let started = primary.postmaster();
    // The disk has 600 MB, and each round uses a segment of 16 MB.
    for round in 0..45 {
        assert!(round > 10 || primary.log_count("gave up") == 0, "the disk has enough space");
        primary.sql("SELECT txid_current(), pg_switch_wal()").expect("the primary accepts writes");
        std::thread::sleep(std::time::Duration::from_millis(400));
    }
    assert_eq!(primary.postmaster(), started);
    let notice = format!("gave up the replication slot {}", replica.name);
    let (_, list) = cluster.ctl(leader, &["list"]);
    assert!(primary.log_count(&notice) > 0 && list.contains(&notice), "{list}");
    // The frozen WAL receiver still has the state `streaming`, and its WAL is gone.
    cluster.skip_final_check();
}

/// A pg_receivewal that uses the slot `tool`, and is killed when it is dropped.
struct Receiver(Child);

impl Receiver {
    fn start(cluster: &Cluster, k: usize) -> Receiver {
        let (at, directory) = (cluster.address(k), cluster.root().join("received"));
        std::fs::create_dir_all(&directory).expect("a directory");
        let child = Command::new(bin_dir().expect("PostgreSQL").join("pg_receivewal"))
            .args(["--slot=tool", "--status-interval=1", "--no-loop", "--username=replicator"])
            .args(["--host", &at.host, "--port", &at.postgresql.to_string(), "--directory"])
            .arg(directory)
            .env("PGPASSWORD", "repl-geheim")
            .spawn();
        Receiver(child.expect("pg_receivewal starts"))
    }
}

impl Drop for Receiver {
    fn drop(&mut self) {
        self.0.kill().and_then(|()| self.0.wait()).ok();
    }
}

/// The candidate is copied while pg_receivewal is disconnected. Promises P10 and P11.
#[test]
fn switchover_waits_for_used_permanent_slot_and_stop_warns_of_unused_slot() {
    let slots = json!({"tool": {"type": "physical"}, "forgotten": {"type": "physical"}});
    let file = json!({"bootstrap": {"dcs": {"slots": slots}}});
    let Some(mut cluster) = Cluster::start_all(Spec { nodes: 2, file, ..Spec::steady() }) else {
        return;
    };
    let leader = cluster.wait_settled(60);
    let candidate = cluster.others(leader)[0];
    let write = |k: usize| {
        cluster.nodes[k].sql("SELECT txid_current(), pg_switch_wal()").expect("writes succeed")
    };
    let receive = |k: usize| {
        let receiver = Receiver::start(&cluster, k);
        wait_until("the daemon to see pg_receivewal", 30, || {
            let status = http::get_json(&cluster.nodes[k].rest(), "/patroni").unwrap_or_default();
            let mut senders = status["replication"].as_array().into_iter().flatten();
            senders
                .any(|it| it["application_name"] == "pg_receivewal" && it["state"] == "streaming")
        });
        receiver
    };
    drop(receive(leader));
    write(leader);
    let name = &cluster.nodes[candidate].name;
    assert_eq!(cluster.ctl(leader, &["reinit", "e2e", name, "--force", "--wait"]).0, 0);
    wait_until("the dry run to name the slots", 30, || {
        let (_, text) = cluster.ctl(leader, &["switchover", "--dry-run"]);
        let text = Vec::from_iter(text.split_whitespace()).join(" ");
        text.contains("disconnected client of slot \"tool\"") && text.contains("\"forgotten\"")
    });
    std::thread::scope(|scope| {
        let request = scope.spawn(|| cluster.request_switchover(leader, Some(candidate)));
        wait_until("the wait", 30, || cluster.ctl(leader, &["list"]).1.contains("catch-up"));
        write(leader);
        let _receiver = Receiver::start(&cluster, leader);
        let (code, text) = request.join().expect("the request ends");
        assert_eq!(code, 200, "{text}");
    });
    let _receiver = receive(candidate);
    cluster.wait_settled(60);

    for k in [leader, candidate] {
        assert_eq!(cluster.nodes[k].stop(60), Some(0));
    }
    let warnings = |k: usize, slot| cluster.nodes[k].log_count(&format!("permanent slot \"{slot}"));
    let found =
        [warnings(leader, ""), warnings(candidate, "tool"), warnings(candidate, "forgotten")];
    assert_eq!(found, [0, 0, 1]);
}
