//! Tests synchronous mode. A standby that is recorded as synchronous has every acknowledged commit.
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::json;

use crate::harness::cluster::{Cluster, Spec, bin_dir, wait_until};
use crate::harness::sql::Sql;
use crate::harness::{http, process};

const NAMES: &str = "SHOW synchronous_standby_names";

/// Returns the members that `GET /cluster` lists as synchronous standbys.
pub fn synchronous(cluster: &Cluster, k: usize) -> Vec<String> {
    in_role(cluster, k, "sync_standby")
}

pub fn in_role(cluster: &Cluster, k: usize, role: &str) -> Vec<String> {
    let seen = http::get_json(&cluster.nodes[k].rest(), "/cluster").unwrap_or_default();
    // A member that is down may still be in the synchronous set.
    let rows = [&seen["members"], &seen["surus"]["silent_members"]];
    let members = rows.into_iter().filter_map(|rows| rows.as_array()).flatten();
    let sync = members.filter(|member| member["role"] == role);
    sync.filter_map(|member| member["name"].as_str().map(str::to_owned)).collect()
}

/// Returns the PID of the server process with this `backend_type`.
pub fn process_of(cluster: &Cluster, k: usize, kind: &str) -> i32 {
    let query = format!("SELECT pid FROM pg_stat_activity WHERE backend_type = '{kind}'");
    let mut found = None;
    wait_until(kind, 60, || {
        found = cluster.nodes[k].sql(&query).and_then(|pid| pid.parse().ok());
        found.is_some()
    });
    found.expect("the process was found")
}

/// A value that `SHOW` reports is not yet effective: commits do not wait until the checkpointer has
/// read it. A slow disk can keep the checkpointer in a flush for a long time, and no standby is
/// recorded as synchronous until then.
/// Spec: QC-11, QC-53.
#[test]
fn standby_is_not_synchronous_until_commits_wait() {
    let Some(cluster) = Cluster::start_all(Spec::steady()) else { return };
    let leader = cluster.wait_settled(30);
    let frozen = process_of(&cluster, leader, "checkpointer");
    process::signal(frozen, Signal::STOP);
    cluster.configure(leader, &json!({"synchronous_mode": true}));
    let until = Instant::now() + Duration::from_secs(5);
    while Instant::now() < until {
        assert_eq!(synchronous(&cluster, leader), Vec::<String>::new());
        let wrote = cluster.nodes[leader].sql("INSERT INTO acked VALUES (-1) RETURNING id");
        assert_eq!(wrote.as_deref(), Some("-1"), "commits do not wait in the meantime");
        std::thread::sleep(Duration::from_millis(100));
    }
    process::signal(frozen, Signal::CONT);
    wait_until("a synchronous standby", 20, || synchronous(&cluster, leader).len() == 1);
    assert_eq!(cluster.nodes[leader].sql(NAMES), Some(synchronous(&cluster, leader).concat()));
}

/// Neither a daemon restart nor a reload changes `synchronous_standby_names`. When synchronous mode
/// is turned off, the operator's value is restored and the synchronous set is empty.
#[test]
fn daemon_restart_keeps_synchronous_standby_names() {
    // Allow time for a slow daemon start, because without a daemon the guard stops PostgreSQL.
    let Some(mut cluster) = Cluster::start_all(Spec { ttl_s: 30, ..Spec::default() }) else {
        return;
    };
    let leader = cluster.wait_settled(30);
    let own = json!({"synchronous_standby_names": "ANY 1 (nobody, n1, n2, n3)"});
    cluster
        .configure(leader, &json!({"synchronous_mode": true, "postgresql": {"parameters": own}}));
    wait_until("a synchronous standby", 20, || synchronous(&cluster, leader).len() == 1);
    let names = cluster.nodes[leader].sql(NAMES);

    cluster.nodes[leader].kill_daemon();
    cluster.start(leader);
    let (started, rest) = (Instant::now(), cluster.nodes[leader].rest());
    wait_until("the restarted daemon to lead", 60, || {
        assert_eq!(cluster.nodes[leader].sql(NAMES), names, "synchronous_standby_names changed");
        let leads = || http::get(&rest, "/primary").is_some_and(|(code, _)| code == 200);
        started.elapsed() > Duration::from_secs(6) && leads()
    });
    assert_eq!(cluster.wait_settled(20), leader);
    restart_daemon_of_standby(&mut cluster, leader);
    cluster.configure(leader, &json!({"postgresql": {"parameters": {"work_mem": "5MB"}}}));
    let work_mem = || cluster.nodes[leader].sql("SHOW work_mem");
    wait_until("the reload", 10, || work_mem().as_deref() == Some("5MB"));
    assert_eq!(cluster.nodes[leader].sql(NAMES), names);

    cluster.configure(leader, &json!({"synchronous_mode": false}));
    let has_operator_value =
        || cluster.nodes[leader].sql(NAMES).is_some_and(|names| names.contains("nobody"));
    wait_until("the operator's value to be restored", 10, has_operator_value);
    assert_eq!(synchronous(&cluster, leader), Vec::<String>::new());
}

/// The standby stays synchronous, although the first inspection by its new daemon is slow.
fn restart_daemon_of_standby(cluster: &mut Cluster, leader: usize) {
    let names = synchronous(cluster, leader);
    let k = cluster.nodes.iter().position(|node| names.contains(&node.name)).expect("a standby");
    let (slow, bin_dir) =
        (cluster.root().join("slow"), bin_dir().expect("PostgreSQL is installed"));
    let script = format!("#!/bin/sh\nsleep 1\nexec {}/pg_controldata \"$@\"\n", bin_dir.display());
    fs::write(&slow, script).expect("written");
    fs::set_permissions(&slow, fs::Permissions::from_mode(0o755)).expect("executable");
    cluster.edit(k, &json!({"postgresql": {"bin_name": {"pg_controldata": slow}}}));
    cluster.nodes[k].kill_daemon();
    cluster.start(k);
    wait_until("the restarted daemon to follow", 60, || {
        assert_eq!(synchronous(cluster, leader), names, "the standby was replaced");
        http::get(&cluster.nodes[k].rest(), "/replica").is_some_and(|(code, _)| code == 200)
    });
}

/// In strict mode, commits wait for the last standby while it is down. It stays in the synchronous
/// set and may still become leader. Turning the mode off releases the wait.
/// Spec: QC-20.
#[test]
fn disabling_synchronous_mode_unblocks_commits() {
    let Some(mut cluster) = Cluster::start_all(Spec { nodes: 2, ..Spec::steady() }) else { return };
    let leader = cluster.wait_settled(30);
    let strict = json!({"synchronous_mode": true, "synchronous_mode_strict": true});
    cluster.configure(leader, &strict);
    wait_until("a synchronous standby", 20, || synchronous(&cluster, leader).len() == 1);
    let other = cluster.others(leader)[0];
    assert_eq!(cluster.nodes[other].stop(30), Some(0));
    let at = cluster.address(leader).clone();
    let waits = std::thread::spawn(move || {
        let session = Sql::connect(&at.host, at.postgresql, Duration::from_secs(90));
        session.and_then(|session| session.value("INSERT INTO acked VALUES (-1)"))
    });
    let waiting = "SELECT count(*) FROM pg_stat_activity \
        WHERE wait_event = 'SyncRep' AND query LIKE 'INSERT INTO acked%'";
    let seen = || cluster.nodes[leader].sql(waiting);
    wait_until("a waiting commit", 20, || seen().as_deref() == Some("1"));
    std::thread::sleep(Duration::from_secs(3));
    assert!(!waits.is_finished(), "the commit waits for the standby that is down");
    assert_eq!(synchronous(&cluster, leader).len(), 1, "the standby stays in the synchronous set");
    assert_eq!(cluster.nodes[leader].sql(NAMES).as_ref(), Some(&cluster.nodes[other].name));
    cluster.configure(leader, &json!({"synchronous_mode": false, "synchronous_mode_strict": null}));
    let write = || cluster.nodes[leader].sql("INSERT INTO acked VALUES (-1) RETURNING id");
    wait_until("a write", 10, || write().as_deref() == Some("-1"));
    // After an earlier reload, the checkpointer can read the new file before the postmaster does.
    wait_until("the empty setting", 10, || cluster.nodes[leader].sql(NAMES).as_deref() == Some(""));
}

/// Data without a copy ID, because Surus did not create it or the file was removed, cannot be
/// distinguished from another copy. It gets a new ID when Surus starts it or adopts it running.
#[test]
fn standby_without_copy_id_gets_one_and_becomes_synchronous() {
    let Some(mut cluster) = Cluster::start_all(Spec::steady()) else { return };
    let leader = cluster.wait_settled(30);
    let standby = cluster.others(leader)[0];
    let file = cluster.nodes[standby].data().join("surus.copy");
    cluster.configure(leader, &json!({"synchronous_mode": true, "synchronous_node_count": 2}));
    wait_until("both standbys to be synchronous", 20, || synchronous(&cluster, leader).len() == 2);

    let first = fs::read_to_string(&file).expect("each copy has an ID");
    cluster.nodes[standby].stop(30);
    fs::remove_file(&file).expect("the copy ID file exists");
    cluster.start(standby);
    let second = wait_for_new_copy_id(&cluster, leader, &file, &first);

    cluster.nodes[standby].kill_daemon();
    fs::remove_dir_all(cluster.nodes[standby].state()).expect("the state directory exists");
    fs::remove_file(&file).expect("the copy ID file exists");
    cluster.start(standby);
    wait_for_new_copy_id(&cluster, leader, &file, &second);
}

fn wait_for_new_copy_id(cluster: &Cluster, leader: usize, file: &Path, known: &str) -> String {
    let read = || fs::read_to_string(file).ok().filter(|number| number != known);
    wait_until("a new copy ID", 30, || read().is_some());
    wait_until("both standbys to be synchronous", 30, || synchronous(cluster, leader).len() == 2);
    read().expect("the new copy ID persists")
}

/// With quorum commit, the slower standby blocks no commit. The standby that lacks commits does not
/// become leader, although it is reachable.
/// Spec: QC-30, QC-39, QC-55.
#[test]
fn quorum_commit_fails_over_to_most_advanced_standby() {
    let file = json!({"bootstrap": {"dcs": {"synchronous_mode": "quorum"}}});
    let Some(mut cluster) = Cluster::start_all(Spec { file, ..Spec::default() }) else { return };
    let leader = cluster.wait_settled(30);
    let voters = |k: usize| in_role(&cluster, k, "quorum_standby").len();
    wait_until("both standbys to be in the quorum", 20, || voters(leader) == 2);
    let others = cluster.others(leader);
    let names = others.iter().map(|k| cluster.nodes[*k].name.clone()).collect::<Vec<_>>().join(",");
    let wanted = Some(format!("ANY 1 ({names})"));
    wait_until("commits to wait for any one standby", 20, || {
        cluster.nodes[leader].sql(NAMES) == wanted
    });

    let (slow, fast) = (others[0], others[1]);
    let receiver = cluster.nodes[slow].freeze_wal_receiver();
    let writers = cluster.writers();
    wait_until("commits that do not wait for the slower standby", 20, || {
        writers.acked().len() > 20
    });
    cluster.nodes[leader].kill();
    assert_eq!(cluster.wait_writable(30), fast);
    let acked = writers.stop().acked();
    cluster.assert_has_rows(fast, &acked);
    process::signal(receiver, Signal::CONT);
    cluster.start(leader);
    cluster.wait_settled(60);

    cluster.configure(fast, &json!({"synchronous_mode": true}));
    wait_until("commits to wait for one specific standby", 20, || {
        let sync_members = synchronous(&cluster, fast);
        sync_members.len() == 1 && cluster.nodes[fast].sql(NAMES) == Some(sync_members.concat())
    });
}

/// In strict mode, a leader without any standby waits for the former leader by name. The former
/// leader is recorded as synchronous because it has every acknowledged commit. The cluster
/// therefore recovers if the new leader is also lost and only the former one returns.
/// Spec: QC-14, QC-22.
#[test]
fn former_leader_takes_over_when_new_leader_is_also_lost() {
    let mode = json!({"synchronous_mode": true, "synchronous_mode_strict": true});
    let spec = Spec { file: json!({"bootstrap": {"dcs": mode}}), ..Spec::default() };
    let Some(mut cluster) = Cluster::plan(spec) else { return };
    cluster.remove_section(2, "postgresql");
    (0..3).for_each(|k| cluster.start(k));
    wait_until("a synchronous standby", 60, || {
        cluster.writable().is_some_and(|leader| synchronous(&cluster, leader).len() == 1)
    });
    let first = cluster.leader();
    let next = 1 - first;
    cluster.make_table();
    let writers = cluster.writers();
    wait_until("some writes", 20, || writers.acked().len() > 20);
    cluster.nodes[first].kill();
    let former = cluster.nodes[first].name.clone();
    wait_until("the former leader to be recorded as synchronous", 30, || {
        synchronous(&cluster, next) == [&*former]
    });
    assert_eq!(cluster.nodes[next].sql(NAMES).as_ref(), Some(&former));
    let acked = writers.stop().acked();

    cluster.nodes[next].kill();
    cluster.start(first);
    assert_eq!(cluster.wait_writable(40), first);
    cluster.assert_has_rows(first, &acked);
    cluster.start(next);
    // The node may be listed as synchronous by name before it streams.
    wait_until("the other node to follow", 60, || {
        synchronous(&cluster, first).len() == 1 && cluster.streaming_from(first).contains(&next)
    });
    let wrote = cluster.nodes[first].sql("INSERT INTO acked VALUES (-1) RETURNING id");
    assert_eq!(wrote.as_deref(), Some("-1"));
}

/// The election needs this record, which only the primary's catalogs and files can provide.
#[test]
fn set_records_local_commits_of_a_role_or_the_server() {
    let file = json!({"bootstrap": {"dcs": {"synchronous_mode": "quorum"}}});
    let Some(cluster) = Cluster::start_all(Spec { nodes: 2, file, ..Spec::steady() }) else {
        return;
    };
    let leader = cluster.leader();
    let primary = &cluster.nodes[leader];
    wait_until("a synchronous standby", 30, || {
        in_role(&cluster, leader, "quorum_standby").len() == 1
    });
    let is_recorded = || {
        let snapshot = http::get_json(&primary.rest(), "/snapshot").expect("a snapshot");
        snapshot.to_string().contains("has_local_commits")
    };
    assert!(!is_recorded());
    let address = cluster.address(leader);
    let session = Sql::connect(&address.host, address.postgresql, Duration::from_secs(10))
        .expect("a session");
    let run = |statement: &str| session.value(statement).expect(statement);
    run("CREATE ROLE loader");
    run("ALTER ROLE loader SET synchronous_commit = 'OFF'");
    wait_until("the record of the role's setting", 20, is_recorded);
    run("ALTER ROLE loader SET synchronous_commit = remote_apply");
    wait_until("the end of the record", 20, || !is_recorded());
    run("ALTER SYSTEM SET synchronous_commit = local");
    run("SELECT pg_reload_conf()");
    wait_until("the record of the server's setting", 20, is_recorded);
}
