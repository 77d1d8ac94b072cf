//! Tests maintenance mode on real servers. Manual changes made during a pause are left in place.
use std::collections::BTreeSet;
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use jiff::{SignedDuration, Timestamp};
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::harness::cluster::{Cluster, Spec, TTL_S, bin_dir, wait_until};
use crate::harness::writers::Writers;
use crate::harness::{http, process};

const TTL: Duration = Duration::from_secs(TTL_S as u64);
/// Time within which a lost leader is replaced if the cluster is not paused.
const FAILOVER_TIME: Duration = Duration::from_secs(TTL_S as u64 * 3 / 2);
/// Three HA loop iterations, after which a node has taken any automatic action.
const THREE_ITERATIONS: Duration = Duration::from_secs(3);

fn started() -> Option<Cluster> {
    Cluster::start_all(Spec::default())
}

#[track_caller]
fn ctl_ok(cluster: &Cluster, k: usize, args: &[&str]) {
    let (code, output) = cluster.ctl(k, args);
    assert!(code == 0 && output.contains("Success"), "{args:?}: {output}");
}

/// Spec: PA-1, PA-2, PA-6, PA-12, PA-16, PA-17, PA-18, PA-32, PA-33, PA-37, PA-50, PA-51, PA-56.
#[test]
fn paused_leader_needs_neither_daemon_nor_quorum() {
    let Some(mut cluster) = started() else { return };
    let leader = cluster.leader();
    let others = cluster.others(leader);
    let (timeline, postmaster) = (cluster.timeline(leader), cluster.nodes[leader].postmaster());
    let soon = (Timestamp::now() + SignedDuration::from_secs(15)).to_string();
    let scheduled = json!({"schedule": soon}).to_string();
    let answer = http::post(&cluster.nodes[others[1]].rest(), "/restart", &scheduled);
    assert_eq!(answer.expect("a response").0, 202);
    let untouched = cluster.nodes[others[1]].postmaster();
    ctl_ok(&cluster, leader, &["pause", "--wait"]);
    assert_eq!(cluster.ctl(leader, &["pause"]).0, 1, "the cluster is already paused");
    assert!(cluster.ctl(leader, &["list"]).1.contains("Maintenance mode: on"));
    let writers = Writers::with_long_timeout(&cluster.addresses());
    wait_until("some writes", 10, || writers.acked().len() > 50);

    eprintln!("Surus is upgraded: stopped cleanly and started again");
    let upgrade_start = Instant::now();
    assert_eq!(cluster.nodes[leader].stop(20), Some(0));
    sleep(TTL);
    cluster.start(leader);
    let primary = || http::get(&cluster.nodes[leader].rest(), "/primary").map(|(code, _)| code);
    wait_until("the leader to be back", 20, || primary() == Some(200));

    eprintln!("a stopped replica stays stopped until a restart is requested");
    let replica = others[0];
    process::signal(
        cluster.nodes[replica].postmaster().expect("the postmaster is running"),
        Signal::QUIT,
    );
    wait_until("the postmaster to exit", 10, || cluster.nodes[replica].postmaster().is_none());
    sleep(THREE_ITERATIONS);
    assert!(
        cluster.nodes[replica].postmaster().is_none(),
        "a manually stopped server stays stopped"
    );
    let status = http::get_json(&cluster.nodes[replica].rest(), "/patroni").unwrap_or_default();
    assert_eq!(status["state"], "stopped");
    let answer = http::post(&cluster.nodes[replica].rest(), "/restart", "{}").expect("a response");
    assert_eq!(answer.0, 200, "{}", answer.1);
    assert_eq!(cluster.wait_settled(30), leader);

    let is_dropped = || {
        cluster.nodes[others[1]].log_count(
            "became due while the cluster was \
        paused",
        ) == 1
    };
    wait_until("the time of the scheduled restart", 30, is_dropped);
    assert_eq!(
        cluster.nodes[others[1]].postmaster(),
        untouched,
        "a restart that is due during a pause is dropped"
    );

    eprintln!("the quorum is lost");
    others.iter().for_each(|k| cluster.nodes[*k].kill_daemon());
    sleep(FAILOVER_TIME);
    let primary = http::get(&cluster.nodes[leader].rest(), "/primary").map(|(code, _)| code);
    assert_eq!(primary, Some(200), "load balancers keep using the primary");
    others.iter().for_each(|k| cluster.start(*k));
    assert_eq!(cluster.wait_settled(30), leader);
    assert_eq!(cluster.nodes[leader].postmaster(), postmaster, "PostgreSQL was not restarted");
    let failures = writers.failures(leader, upgrade_start);
    assert!(failures.is_empty(), "{} failed, first {:?}", failures.len(), failures[0]);

    ctl_ok(&cluster, leader, &["resume", "--wait"]);
    assert_eq!(cluster.timeline(leader), timeline);
    cluster.nodes[leader].signal(Signal::STOP);
    wait_until("another node to become leader", 30, || {
        cluster.writable().is_some_and(|k| k != leader)
    });
    sleep(Duration::from_secs(1)); // time for a double write to show
    cluster.nodes[leader].signal(Signal::CONT);
    assert_ne!(cluster.wait_settled(60), leader);
    assert_eq!(writers.stop().overlap_ms(), 0, "two nodes accepted writes");
}

/// Spec: PA-30, PA-40, PA-53.
#[test]
fn leader_lost_during_pause_is_replaced_only_on_request() {
    let Some(mut cluster) = started() else { return };
    let old = cluster.leader();
    let others = cluster.others(old);
    let name = cluster.nodes[old].name.clone();
    ctl_ok(&cluster, old, &["pause", "--wait"]);
    cluster.nodes[old].kill();
    sleep(FAILOVER_TIME);
    assert_eq!(cluster.writable(), None, "no leader is elected during a pause");
    let wanted = json!({"candidate": cluster.nodes[others[0]].name}).to_string();
    let (code, output) =
        http::post(&cluster.nodes[others[0]].rest(), "/failover", &wanted).expect("a response");
    assert!(code == 412 && output.contains("--leader-is-down"), "{code} {output}");

    ctl_ok(&cluster, others[0], &["resume"]);
    sleep(FAILOVER_TIME);
    assert_eq!(cluster.writable(), None, "the lost leader's PostgreSQL may still be running");
    assert!(cluster.ctl(others[0], &["list"]).1.contains(&format!("Resume waits for {name}")));
    ctl_ok(&cluster, others[0], &["resume", "--leader-is-down", &name]);
    assert_ne!(cluster.wait_writable(30), old);
    cluster.start(old);
    assert_ne!(cluster.wait_settled(60), old);
}

/// An operator may wrongly declare the leader down. A primary that is still running is stopped as
/// soon as its daemon returns.
/// Spec: PA-40.
#[test]
fn leader_wrongly_declared_down_follows_new_leader() {
    let Some(mut cluster) = started() else { return };
    let old = cluster.leader();
    let next = cluster.others(old)[0];
    let name = cluster.nodes[old].name.clone();
    ctl_ok(&cluster, old, &["pause", "--wait"]);
    assert_eq!(cluster.nodes[old].stop(20), Some(0));
    ctl_ok(&cluster, next, &["resume"]);
    let waits = format!("Resume waits for {name}");
    wait_until("the resume to wait for the old leader", 20, || {
        cluster.ctl(next, &["list"]).1.contains(&waits)
    });
    ctl_ok(&cluster, next, &["resume", "--leader-is-down", &name]);
    let leads = |k: &usize| {
        http::get(&cluster.nodes[*k].rest(), "/primary").is_some_and(|(code, _)| code == 200)
    };
    wait_until("another node to become leader", 30, || cluster.others(old).iter().any(leads));
    let wrote = cluster.nodes[old].sql("INSERT INTO acked VALUES (1) RETURNING id");
    assert_eq!(wrote.as_deref(), Some("1"), "the old primary still accepts writes");
    cluster.start(old);
    assert_ne!(cluster.wait_settled(60), old);
}

/// Rows written to the manually promoted server are kept, and the server is not restarted.
/// Spec: PA-40.
#[test]
fn manually_promoted_standby_replaces_lost_leader() {
    let Some(mut cluster) = started() else { return };
    let old = cluster.wait_settled(30);
    let others = cluster.others(old);
    let (new, third) = (others[0], others[1]);
    let [lost, name] = [old, new].map(|k| cluster.nodes[k].name.clone());
    ctl_ok(&cluster, old, &["pause", "--wait"]);
    cluster.nodes[old].kill();
    promote_manually(&cluster, new);
    let wrote = cluster.nodes[new].sql("INSERT INTO acked VALUES (7, 1) RETURNING id");
    assert_eq!(wrote.as_deref(), Some("7"));
    let postmaster = cluster.nodes[new].postmaster();
    let line = format!("Second primary: {name}");
    wait_until("the second primary to be listed", 10, || {
        cluster.ctl(third, &["list"]).1.contains(&line)
    });

    let failover_args: &[&str] =
        &["failover", "--force", "--candidate", &name, "--leader-is-down", &lost];
    let (_, output) = cluster.ctl(third, failover_args);
    assert!(output.contains(&format!("Successfully failed over to \"{name}\"")), "{output}");
    ctl_ok(&cluster, third, &["resume", "--wait"]);
    cluster.start(old);
    assert_eq!(cluster.wait_settled(60), new);
    assert_eq!(cluster.nodes[new].postmaster(), postmaster);
    cluster.wait_rows_on_all_nodes(&BTreeSet::from([7]));
}

/// Spec: PA-14, PA-36, PA-39, PA-52.
#[test]
fn explicit_commands_work_during_pause() {
    let Some(mut cluster) = started() else { return };
    let old = cluster.leader();
    let new = cluster.others(old)[0];
    ctl_ok(&cluster, old, &["pause", "--wait"]);
    let names = |k: usize| cluster.nodes[k].name.clone();
    let (from, to) = (names(old), names(new));
    let post_switchover = |body: Value| {
        http::post(&cluster.nodes[old].rest(), "/switchover", &body.to_string())
            .expect("a response")
    };
    let (code, output) = post_switchover(json!({"leader": from}));
    assert!(code == 400 && output.contains("specific candidate in a paused state"), "{output}");
    let later = json!({"leader": from, "candidate": to, "scheduled_at": "2099-01-01T00:00:00Z"});
    assert_eq!(post_switchover(later).1, "Can't schedule switchover in the paused state");
    let (code, output) = cluster.request_switchover(old, Some(new));
    assert_eq!(code, 200, "{output}");
    assert_eq!(
        cluster.wait_settled(60),
        new,
        "the same request brings the old leader back as a replica"
    );

    eprintln!("the leader's machine is shut down for maintenance and does not return");
    process::signal(
        cluster.nodes[new].postmaster().expect("the postmaster is running"),
        Signal::INT,
    );
    wait_until("the postmaster to exit", 10, || cluster.nodes[new].postmaster().is_none());
    sleep(THREE_ITERATIONS);
    assert!(cluster.nodes[new].postmaster().is_none(), "a manually stopped server stays stopped");
    assert_eq!(cluster.nodes[new].stop(20), Some(0));
    sleep(FAILOVER_TIME);
    assert_eq!(cluster.writable(), None, "no leader is elected during a pause");
    ctl_ok(&cluster, old, &["resume", "--wait"]);
    assert_ne!(cluster.wait_writable(30), new);
}

/// Nothing starts automatically after a power failure during a pause. A manually started primary
/// remains the leader and has a guard before the pause is over.
/// Spec: PA-36, PA-38, PA-47, PA-4.
#[test]
fn manually_started_primary_remains_leader() {
    let Some(mut cluster) = started() else { return };
    let leader = cluster.leader();
    ctl_ok(&cluster, leader, &["pause", "--wait"]);
    cluster.nodes[leader].kill();
    cluster.start(leader);
    wait_until("the leader's daemon", 20, || cluster.nodes[leader].dump().is_some());
    sleep(TTL);
    assert!(cluster.nodes[leader].postmaster().is_none(), "no start was requested");
    start_manually(&cluster, leader);
    let armed = || cluster.nodes[leader].dump().unwrap_or_default()["guard"]["armed"] == true;
    wait_until("an armed guard", 20, armed);
    ctl_ok(&cluster, leader, &["resume", "--wait"]);
    assert_eq!(cluster.wait_settled(30), leader);
    cluster.nodes[leader].signal(Signal::STOP);
    wait_until("another node to become leader", 30, || {
        cluster.writable().is_some_and(|k| k != leader)
    });
    cluster.nodes[leader].signal(Signal::CONT);
    assert_ne!(cluster.wait_settled(60), leader);
}

/// Promotes a standby with SQL and waits until it accepts writes.
fn promote_manually(cluster: &Cluster, k: usize) {
    wait_until("a standby to be promoted", 60, || {
        cluster.nodes[k].sql("SELECT pg_promote(false)");
        cluster.nodes[k].accepts_writes()
    });
}

fn start_manually(cluster: &Cluster, k: usize) {
    let (data, log) = (cluster.nodes[k].data(), cluster.nodes[k].dir.join("by_hand.log"));
    let program = bin_dir().expect("the PostgreSQL binaries were found earlier").join("pg_ctl");
    let mut command = Command::new(&program);
    if rustix::process::geteuid().is_root() {
        command = Command::new("setpriv");
        command.args(["--reuid=postgres", "--regid=postgres", "--init-groups"]).arg(&program);
    }
    let done =
        command.arg("-w").arg("-D").arg(data).arg("-l").arg(log).arg("start").current_dir("/");
    assert!(done.status().expect("pg_ctl runs").success());
}

/// Spec: PA-46, PA-54.
#[test]
fn second_primary_is_reported_and_demoted_only_by_name() {
    let Some(cluster) = started() else { return };
    let leader = cluster.wait_settled(30);
    let other = cluster.others(leader)[0];
    let name = cluster.nodes[other].name.clone();
    ctl_ok(&cluster, leader, &["pause", "--wait"]);
    promote_manually(&cluster, other);
    let line = format!("Second primary: {name}");
    wait_until("the second primary to be listed", 5, || {
        cluster.ctl(leader, &["list"]).1.contains(&line)
    });
    let logged =
        || cluster.nodes[leader].log_count("other than the leader is running as a primary") > 0;
    wait_until("the leader to log the second primary", 5, logged);

    let (_, output) = cluster.ctl(leader, &["resume"]);
    assert!(output.contains(&format!("--demote {name}")), "{output}");
    sleep(THREE_ITERATIONS);
    let in_recovery = |k: usize| cluster.nodes[k].sql("SELECT pg_is_in_recovery()");
    assert_eq!(in_recovery(other).as_deref(), Some("f"), "the second primary is left running");
    ctl_ok(&cluster, leader, &["resume", "--wait", "--demote", &name]);
    assert_eq!(cluster.wait_settled(60), leader);
}
