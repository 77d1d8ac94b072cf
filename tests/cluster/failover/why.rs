//! Tests of `ctl why` after each cause of a change of primary.
use std::fs::{self, File};
use std::io;
use std::path::PathBuf;

use jiff::{SignedDuration, Timestamp};
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::disk::{self, unshare_mounts};
use crate::harness::cluster::{Cluster, Spec, wait_until};
use crate::harness::{http, process};
use crate::prerequisite::require;

/// Runs `ctl` on node `k` and returns its exit code and its output as one line. Also checks that
/// the output fits a terminal of 80 columns, apart from single long words such as paths.
fn screen(cluster: &Cluster, k: usize, args: &[&str]) -> (i32, String) {
    let (code, text) = cluster.ctl(k, args);
    eprintln!("$ surus ctl {}\n{text}", args.join(" "));
    let fits = |line: &str| line.chars().count() <= 80 || !line.trim().contains(' ');
    assert!(text.lines().all(fits), "{text}");
    (code, text.split_whitespace().collect::<Vec<_>>().join(" "))
}

fn explanation(cluster: &Cluster, k: usize) -> Value {
    serde_json::from_str(&cluster.ctl(k, &["why", "-f", "json"]).1).unwrap_or_default()
}

/// Waits until a node other than `old` is the primary, checks the cause of the change, and returns
/// the new primary and the output of `why`.
#[track_caller]
fn expect_change(cluster: &Cluster, old: usize, cause: &str) -> (usize, String) {
    let others = cluster.others(old);
    let serves = |k: &usize| {
        let node = &cluster.nodes[*k];
        let why = http::get_json(&node.rest(), "/why").unwrap_or_default();
        why["primary"] == *node.name && why["last_change"]["loss"]["position"].is_string()
    };
    let mut new = None;
    wait_until("a new primary", 60, || {
        new = others.iter().copied().find(serves);
        new.is_some()
    });
    let new = new.expect("a primary was found");
    let change = explanation(cluster, new)["last_change"].clone();
    let names = [old, new].map(|k| json!(cluster.nodes[k].name));
    assert_eq!([&change["old_primary"], &change["new_primary"]], names.each_ref(), "{change}");
    assert_eq!(change["cause"], cause, "{change}");
    (new, screen(cluster, new, &["why"]).1)
}

#[track_caller]
fn assert_contains(text: &str, parts: &[&str]) {
    parts.iter().for_each(|part| assert!(text.contains(part), "`{part}` is not in: {text}"));
}

#[test]
fn why_names_each_request_of_an_operator() {
    let Some(mut cluster) = Cluster::start_all(Spec::steady()) else { return };
    let first = cluster.leader();
    assert_contains(&screen(&cluster, first, &["why"]).1, &["first start of the cluster"]);
    let name = cluster.nodes[cluster.others(first)[0]].name.clone();
    wait_until("a promotable replica", 30, || cluster.ctl(first, &["why", &name]).0 == 0);
    assert_contains(&screen(&cluster, first, &["why", &name]).1, &["can be promoted now"]);
    let (code, text) = screen(&cluster, first, &["switchover", "--dry-run", "--candidate", &name]);
    assert!(code == 0 && text.contains("would be accepted"), "{text}");
    assert_eq!(explanation(&cluster, first)["last_change"]["cause"], "first_start");

    cluster.ctl(first, &["switchover", "--candidate", &name, "--force"]);
    let (second, text) = expect_change(&cluster, first, "switchover");
    assert_contains(&text, &["was named by the operator", "Lost: nothing"]);
    let has_author = || explanation(&cluster, first)["last_change"]["requested_by"].is_object();
    wait_until("the author of the request", 30, has_author);

    cluster.wait_settled(60);
    cluster.ctl(second, &["failover", "--candidate", &cluster.nodes[first].name, "--force"]);
    expect_change(&cluster, second, "failover");

    cluster.wait_settled(60);
    let at = (Timestamp::now() + SignedDuration::from_secs(8)).to_string();
    cluster.ctl(first, &["switchover", "--scheduled", &at, "--force"]);
    let (third, text) = expect_change(&cluster, first, "scheduled_switchover");
    assert_contains(&text, &["Request: by ", "was selected by"]);

    cluster.wait_settled(60);
    cluster.nodes[third].stop(60);
    let (fourth, text) = expect_change(&cluster, third, "daemon_stopped");
    assert_contains(&text, &["shut down cleanly", "start the daemon"]);
    let change = |cluster: &Cluster, k| explanation(cluster, k)["last_change"].clone();
    cluster.start(third);
    cluster.wait_settled(60);
    wait_until("the same answer from every member", 30, || {
        (0..3).all(|k| change(&cluster, k) == change(&cluster, fourth))
    });

    let name = &cluster.nodes[third].name;
    cluster.nodes[third].sql("SELECT pg_wal_replay_pause()");
    wait_until("the paused replay", 30, || cluster.ctl(fourth, &["why", name]).0 == 1);
    assert_contains(&screen(&cluster, fourth, &["why", name]).1, &["replay is paused"]);
    let (code, text) = screen(&cluster, fourth, &["switchover", "--dry-run", "--candidate", name]);
    assert!(code == 1 && text.contains("replay is paused"), "{text}");
}

#[test]
fn why_distinguishes_killed_host_from_hung_server() {
    let Some(mut cluster) = Cluster::start_all(Spec::default()) else { return };
    let old = cluster.leader();
    let is_separate = || cluster.ctl(old, &["arbiter"]).1.contains("cannot take out both roles");
    wait_until("the arbiter to be another node", 60, is_separate);
    cluster.nodes[old].kill();
    let (new, text) = expect_change(&cluster, old, "unreachable");
    assert_contains(&text, &["was unreachable for 6 s", "Lost: unknown"]);
    let has_phases = || explanation(&cluster, new)["last_change"]["phases"][0].is_object();
    wait_until("the phases", 30, has_phases);
    assert_contains(&screen(&cluster, new, &["why"]).1, &["accepting commits"]);
    assert_contains(&cluster.ctl(new, &["doctor", "-f", "json"]).1, &["surus ctl why"]);
    let events = cluster.ctl(new, &["events", "-f", "tsv"]).1;
    assert_contains(&events, &["failover from", "data loss unknown"]);

    cluster.start(old);
    cluster.wait_settled(60);
    let status = || explanation(&cluster, old)["last_change"]["loss"]["status"].clone();
    wait_until("the loss to be counted", 30, || status() == "none" || status() == "counted");
    screen(&cluster, old, &["why"]);

    process::signal(cluster.nodes[new].postmaster().expect("a postmaster"), Signal::STOP);
    expect_change(&cluster, new, "server_hung");
}

/// The old primary starts before there is a leader, and an idle one then needs no rewind.
#[test]
fn loss_is_counted_when_old_primary_returns_before_the_election() {
    let Some(mut cluster) = Cluster::plan(Spec::default()) else { return };
    let nofailover = |value: bool| json!({"tags": {"nofailover": value}});
    (1..3).for_each(|k| cluster.edit(k, &nofailover(true)));
    (0..3).for_each(|k| cluster.start(k));
    assert_eq!(cluster.wait_settled(120), 0);
    cluster.nodes[0].kill();
    wait_until("a failed election", 60, || {
        explanation(&cluster, 1)["no_primary"]["cause"].is_string()
    });
    cluster.edit(0, &nofailover(true));
    cluster.start(0);
    wait_until("the old primary to be a standby", 60, || {
        cluster.nodes[0].sql("SELECT pg_is_in_recovery()::text").as_deref() == Some("true")
    });
    cluster.edit(1, &nofailover(false));
    cluster.nodes[1].signal(Signal::HUP);
    assert_eq!(cluster.wait_settled(120), 1);
    let status = || explanation(&cluster, 1)["last_change"]["loss"]["status"].clone();
    wait_until("the loss to be counted", 30, || status() == "none" || status() == "counted");
}

#[test]
fn why_explains_missing_primary_lost_quorum_and_recovery() {
    let Some(mut cluster) = Cluster::plan(Spec::default()) else { return };
    let set_tags = |cluster: &Cluster, nofailover: bool| {
        (1..3).for_each(|k| cluster.edit(k, &json!({"tags": {"nofailover": nofailover}})));
    };
    set_tags(&cluster, true);
    (0..3).for_each(|k| cluster.start(k));
    assert_eq!(cluster.wait_settled(120), 0);
    cluster.nodes[0].kill();
    wait_until("a failed election", 60, || {
        explanation(&cluster, 1)["no_primary"]["cause"].is_string()
    });
    let text = screen(&cluster, 1, &["why"]).1;
    assert!(text.starts_with("No primary: no member is eligible"), "{text}");
    let reasons = ["n1 is unreachable", "n2 is tagged nofailover", "start n1"];
    assert_contains(&text, &reasons);
    assert_contains(&cluster.ctl(1, &["doctor", "-f", "json"]).1, &reasons);
    let listed = http::get_json(&cluster.nodes[1].rest(), "/cluster").expect("a response");
    assert_eq!(listed["surus"]["no_leader_members"][0]["reason"], "is unreachable");
    let (code, text) = screen(&cluster, 1, &["why", "n3"]);
    assert!(code == 1 && text.contains("n3 is tagged nofailover"), "{text}");

    cluster.start(0);
    cluster.wait_settled(60);
    assert_contains(&screen(&cluster, 1, &["why"]).1, &["n1 was elected again"]);

    // The lease cannot expire without a quorum, so it still exists at the recovery.
    cluster.nodes[2].kill();
    cluster.nodes[0].kill();
    wait_until("the loss of the quorum", 60, || explanation(&cluster, 1)["quorum"] == false);
    assert_contains(
        &screen(&cluster, 1, &["why"]).1,
        &["cannot reach n1, n3", "disaster-recovery"],
    );

    cluster.nodes[1].kill_daemon();
    set_tags(&cluster, false);
    assert_eq!(cluster.surus(&["recover", "--yes", "-c"], 1).0, 0);
    cluster.start(1);
    assert_contains(
        &expect_change(&cluster, 0, "recovery").1,
        &["`surus recover`: n2 continues", "surus rejoin"],
    );
}

/// A small file system in memory for each data directory.
struct DataDisks(Vec<PathBuf>);

impl DataDisks {
    fn mount(cluster: &Cluster) -> Result<DataDisks, String> {
        unshare_mounts()?;
        let mut disks = DataDisks(Vec::new());
        for data in cluster.nodes.iter().map(|node| node.data()) {
            disk::run(
                "mount",
                &["-t", "tmpfs", "-o", "size=250m,mode=700", "none", disk::text(&data)],
            )?;
            cluster.chown_to_daemon_user(&data);
            disks.0.push(data);
        }
        Ok(disks)
    }
}

impl Drop for DataDisks {
    fn drop(&mut self) {
        for data in &self.0 {
            data.parent().into_iter().for_each(process::kill_all);
            disk::run("umount", &["-l", disk::text(data)]).ok();
        }
    }
}

#[test]
fn why_names_failed_start_and_full_disk() {
    let Some(mut cluster) = Cluster::plan(Spec::default()) else { return };
    let Some(_disks) = require("namespaces", DataDisks::mount(&cluster)) else { return };
    (0..3).for_each(|k| cluster.start(k));
    let old = cluster.wait_settled(120);
    let node = &cluster.nodes[old];
    node.column("ALTER SYSTEM SET shared_preload_libraries = 'misspelt'").expect("a primary");
    process::signal(node.postmaster().expect("a postmaster"), Signal::QUIT);
    let (new, text) = expect_change(&cluster, old, "start_failed");
    assert_contains(&text, &["could not be restarted", "could not access file \"misspelt\""]);

    fs::write(node.data().join("postgresql.auto.conf"), "").expect("the file is writable");
    assert_eq!(cluster.wait_settled(120), new);
    let node = &cluster.nodes[new];
    let mut ballast = File::create(node.data().join("ballast")).expect("a new file");
    io::copy(&mut io::repeat(0), &mut ballast).expect_err("the disk fills up");
    wait_until("PostgreSQL to run out of space", 60, || {
        node.sql("SELECT pg_logical_emit_message(true, 'x', 'y'), pg_switch_wal()");
        cluster.others(new).iter().any(|k| cluster.nodes[*k].accepts_writes())
    });
    assert_contains(&expect_change(&cluster, new, "disk_full").1, &["free disk space"]);
}
