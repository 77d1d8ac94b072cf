//! Major upgrades to the newest PostgreSQL, from the version under test.
use std::path::{Path, PathBuf};

use serde_json::json;

use super::fixture::{self, Tool, assert_no_leftovers, assert_replicas_match, ctl, progress, run};
use crate::admin::pooler::{Pooler, without_errors};
use crate::harness::cluster::{Cluster, Spec, bin_dir, major_version, wait_until};
use crate::prerequisite::require;

/// Returns the directory that has each version's binaries under its number, and the new version.
pub fn link_versions(cluster: &Cluster) -> Option<(PathBuf, u32)> {
    let (old, new) = (major_version()?, 18);
    let places = ["/usr/lib/postgresql/18/bin", "/opt/postgresql/18/pgsql/bin"].map(PathBuf::from);
    let named = std::env::var_os("SURUS_NEW_BIN_DIR").map(PathBuf::from);
    let found = named.into_iter().chain(places).find(|dir| dir.join("pg_upgrade").exists());
    let found = require("postgresql-18", found.ok_or("set SURUS_NEW_BIN_DIR to its binaries"))?;
    let dir = cluster.root().join("versions");
    std::fs::create_dir(&dir).expect("create the directory");
    let link = |to: &Path, major: u32| std::os::unix::fs::symlink(to, dir.join(major.to_string()));
    link(&bin_dir()?, old).expect("link the old binaries");
    (old < new)
        .then(|| link(&found, new).map(|()| (dir.clone(), new)).expect("link the new binaries"))
}

pub fn use_versions(cluster: &Cluster, dir: &Path, name: &str) {
    for k in cluster.numbers() {
        cluster.edit(k, &json!({"postgresql": {"bin_dir": dir.join(name)}}));
    }
}

#[track_caller]
fn upgrade(cluster: &Cluster, k: usize, wanted: i32, words: &[&str]) -> String {
    ctl(cluster, k, wanted, &[&["upgrade", "postgresql", "--force"], words].concat())
}

fn version(cluster: &Cluster, k: usize) -> u32 {
    let number = cluster.nodes[k].sql("SHOW server_version_num").expect("the server responds");
    number.parse::<u32>().expect("a number") / 10_000
}

/// Gives the reserve a history file of the upgraded data, as its restore_command does if its server
/// still runs when the new primary is promoted.
fn fetch_new_history(cluster: &Cluster, leader: usize, reserve: usize) {
    let name = format!("{:08X}.history", cluster.timeline(leader));
    let fetched = cluster.nodes[reserve].data().join("pg_wal").join(name);
    std::fs::write(&fetched, "1\t0/1000000\tno recovery target specified\n").expect("written");
    cluster.chown_to_daemon_user(&fetched);
}

/// Spec: CUT-11, UPG-1, UPG-2, UPG-3, UPG-5, UPG-6, UPG-7.
#[test]
fn upgrade_is_invisible_to_pooler_clients_and_can_be_undone() {
    let dcs = json!({"bootstrap": {"dcs": {"pooler_hold_max": 120, "pooler_drain_timeout": 30}}});
    let Some(mut cluster) = fixture::plan(Tool::Script, Spec { file: dcs, ..Spec::steady() })
    else {
        return;
    };
    let Some((versions, new)) = link_versions(&cluster) else { return };
    let (old, to) = (major_version().expect("a version"), new.to_string());
    use_versions(&cluster, &versions, &old.to_string());
    for node in 0..3 {
        let dir = &cluster.nodes[node].dir;
        cluster
            .edit(node, &json!({"postgresql": {"parameters": {"unix_socket_directories": dir}}}));
    }
    let Some(pooler) = Pooler::create(&cluster, 0) else { return };
    let leader = fixture::start(&mut cluster);
    // The hint bits of these pages differ between the servers.
    run(&cluster, leader, "CHECKPOINT; SELECT count(*)::text FROM kept");
    run(&cluster, leader, "CREATE TABLE stale (at regproc)");
    let partitioned = "CREATE TABLE parted (id int) PARTITION BY LIST (id); \
        CREATE TABLE part PARTITION OF parted DEFAULT; INSERT INTO parted VALUES (1)";
    run(&cluster, leader, partitioned);

    let output = upgrade(&cluster, leader, 1, &["--to", &to]);
    assert_eq!(output.matches(&format!("bin_dir: {}/{{major}}", versions.display())).count(), 3);
    use_versions(&cluster, &versions, "{major}");
    ctl(&cluster, leader, 0, &["reload", "e2e", "--force"]);
    let output = upgrade(&cluster, leader, 1, &["--to", &to, "--dry-run"]);
    assert!(output.contains("reg*") && output.contains("public.stale.at"), "{output}");
    run(&cluster, leader, "DROP TABLE stale");
    assert!(upgrade(&cluster, leader, 1, &["--to", &old.to_string()]).contains("higher version"));

    let rows = without_errors(&[pooler], || {
        upgrade(&cluster, leader, 0, &["--to", &to]);
    });
    assert_eq!((cluster.writable(), version(&cluster, leader)), (Some(leader), new));
    cluster.assert_has_rows(leader, &rows);
    let name = progress(&cluster, leader)["reserve"].clone();
    let reserve = cluster.nodes.iter().position(|node| name == node.name).expect("a reserve");
    run(&cluster, leader, "UPDATE kept SET text = 'new' WHERE id % 5000 = 0");
    assert_replicas_match(&cluster, leader, Some(reserve));
    assert_eq!(cluster.nodes[3 - leader - reserve].log_count("pages_compared_by=\"LSN\""), 1);
    wait_until("the statistics", 60, || progress(&cluster, leader)["is_following_up"] == false);
    assert!(progress(&cluster, leader)["problem"].is_null(), "{}", progress(&cluster, leader));
    let statistics = "SELECT count(*)::text FROM pg_stats WHERE tablename = 'parted'";
    assert_eq!(cluster.nodes[leader].sql(statistics).as_deref(), Some("1"));

    fetch_new_history(&cluster, leader, reserve);
    upgrade(&cluster, leader, 0, &["--undo"]);
    assert_eq!((cluster.writable(), version(&cluster, reserve)), (Some(reserve), old));
    assert!(cluster.stored(reserve).contains(rows.first().expect("a commit before the upgrade")));
    assert_replicas_match(&cluster, reserve, Some(leader));
    upgrade(&cluster, reserve, 0, &["--finish"]);
    assert_replicas_match(&cluster, reserve, None);
    assert_no_leftovers(&cluster);
}

fn assert_obstacles_are_reported_together(cluster: &Cluster, leader: usize, to: &str) {
    let library = "UPDATE pg_proc SET probin = '$libdir/@' WHERE proname = 'bt_index_check'";
    let mut cases = vec![
        (
            "SELECT pg_create_logical_replication_slot('cdc', 'pgoutput')::text".into(),
            "slot cdc",
            "SELECT pg_drop_replication_slot('cdc')::text".into(),
        ),
        (library.replace('@', "missing"), "could not access file", library.replace('@', "amcheck")),
        (
            "BEGIN; PREPARE TRANSACTION 'open'".into(),
            "'open' is prepared",
            "ROLLBACK PREPARED 'open'".into(),
        ),
    ];
    if version(cluster, leader) < 17 {
        let name = "old_snapshot_threshold";
        cases.push((
            format!("ALTER SYSTEM SET {name} = 9"),
            name,
            format!("ALTER SYSTEM RESET {name}"),
        ));
    }
    cases.iter().for_each(|(cause, ..)| run(cluster, leader, cause));
    let output = upgrade(cluster, leader, 1, &["--to", to]);
    for (_, obstacle, remedy) in &cases {
        assert!(output.contains(obstacle), "{obstacle}: {output}");
        run(cluster, leader, remedy);
    }
    assert!(progress(cluster, leader).is_null());
}

/// Spec: UPG-2, UPG-4.
#[test]
fn failure_or_crash_before_switch_keeps_old_version_and_crash_after_it_completes() {
    let parameters = json!({"max_prepared_transactions": 1, "wal_level": "logical"});
    let file = json!({"bootstrap": {"dcs": {"postgresql": {"parameters": parameters}}}});
    let Some(mut cluster) = fixture::plan(Tool::Script, Spec { file, ..Spec::steady() }) else {
        return;
    };
    let Some((versions, new)) = link_versions(&cluster) else { return };
    let (old, to) = (major_version().expect("a version"), new.to_string());
    use_versions(&cluster, &versions, &old.to_string());
    let leader = fixture::start(&mut cluster);
    use_versions(&cluster, &versions, "{major}");
    ctl(&cluster, leader, 0, &["reload", "e2e", "--force"]);
    let request = |cluster: &Cluster| {
        let body = json!({"action": "upgrade", "to": new}).to_string();
        let answer = crate::harness::http::post(&cluster.nodes[leader].rest(), "/cutover", &body);
        assert_eq!(answer.as_ref().map(|(code, _)| *code), Some(202), "{answer:?}");
    };
    let assert_canceled = |cluster: &Cluster| {
        wait_until("the return", 120, || progress(cluster, leader)["state"] == "canceled");
        assert_eq!((cluster.wait_settled(60), version(cluster, leader)), (leader, old));
        assert_replicas_match(cluster, leader, None);
        assert_no_leftovers(cluster);
    };

    assert_obstacles_are_reported_together(&cluster, leader, &to);

    // pg_upgrade's checks pass, but the new version cannot restore this function.
    run(
        &cluster,
        leader,
        "CREATE FUNCTION gone(int) RETURNS int LANGUAGE internal AS 'int4abs'; \
        UPDATE pg_proc SET prosrc = 'gone' WHERE proname = 'gone'",
    );
    let output = upgrade(&cluster, leader, 1, &["--to", &to, "--dry-run"]);
    assert!(output.contains("cannot restore the schema") && output.contains("no Unix socket"));
    request(&cluster);
    assert_canceled(&cluster);
    assert!(progress(&cluster, leader)["problem"].to_string().contains("gone"));
    run(&cluster, leader, "DROP FUNCTION gone");

    // The daemon dies when pg_upgrade has linked the files and disabled the old control file.
    for (state, completes) in [("stopping", false), ("installing", true)] {
        cluster.nodes[leader].kill_daemon();
        cluster.start_with(leader, &[("SURUS_CRASH_AT", &format!("cutover:{state}"))]);
        wait_until("the lease", 60, || {
            cluster.ctl(leader, &["wait", "streaming=2", "--timeout", "1"]).0 == 0
        });
        request(&cluster);
        cluster.nodes[leader].wait_exit(180);
        assert!(cluster.nodes[leader].data().join("global/pg_control.old").exists());
        cluster.start(leader);
        if !completes {
            assert_canceled(&cluster);
        }
    }
    assert_eq!((cluster.wait_writable(60), version(&cluster, leader)), (leader, new));
    upgrade(&cluster, leader, 0, &["--finish"]);
    assert_replicas_match(&cluster, leader, None);
    assert_no_leftovers(&cluster);
}
