//! Tests standby clusters that follow only an archive, or that have no way to follow.
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use serde_json::{Value, json};

use crate::admin::scripts::{plain_script, scripts};
use crate::harness::cluster::{Cluster, Spec, bin_dir, wait_until};
use crate::harness::http;

fn one_node(scope: &str, file: Value) -> Option<Cluster> {
    let mut all = json!({"scope": scope});
    for (key, value) in file.as_object().expect("an object") {
        all[key] = value.clone();
    }
    let mut cluster = Cluster::plan(Spec { nodes: 1, ttl_s: 4, file: all, ..Spec::default() })?;
    cluster.start(0);
    Some(cluster)
}

fn code(cluster: &Cluster, path: &str) -> u16 {
    http::get(&cluster.nodes[0].rest(), path).map_or(0, |(code, _)| code)
}

fn state(cluster: &Cluster) -> Value {
    http::get_json(&cluster.nodes[0].rest(), "/cluster").unwrap_or_default()["members"][0]["state"]
        .clone()
}

fn lose_segment_and_reinitialize(remote_site: &Cluster, local_site: &Cluster, archive: &Path) {
    let write_segment = |row: u32| {
        remote_site.nodes[0].column(&format!("INSERT INTO acked VALUES ({row})")).expect("written");
        remote_site.nodes[0].sql("SELECT pg_switch_wal()").expect("switched");
    };
    let next = "SELECT pg_walfile_name(pg_current_wal_insert_lsn())";
    let lost = remote_site.nodes[0].sql(next).expect("a file name");
    // archive_command copies the segment into this directory, where restore_command misses it.
    fs::create_dir(archive.join(&lost)).expect("created");
    fs::set_permissions(archive.join(&lost), fs::Permissions::from_mode(0o777)).expect("chmod");
    write_segment(3);
    write_segment(4);
    let is_reported = |text: &str| local_site.ctl(0, &["doctor"]).1.contains(text);
    wait_until("the report of the gap", 90, || problems(local_site).contains(&lost));
    assert!(is_reported("is missing in the archive"));

    // The standby leader must also start with a timeline in the archive that it cannot reach.
    let history = archive.join("00000002.history");
    fs::write(&history, "1\t0/1000000\trestored\n").expect("written");
    local_site.ctl(0, &["restart", "site-b", "--force"]);
    wait_until("the report of the fork", 90, || problems(local_site).contains("timeline 2"));
    assert!(is_reported("data differs"));
    assert_eq!(code(local_site, "/readiness"), 503);
    fs::remove_file(history).expect("removed");

    let reinit = ["reinit", "site-b", &local_site.nodes[0].name, "--force", "--wait"];
    let (status, output) = local_site.ctl(0, &[&reinit[..], &["--method", "basebackup"]].concat());
    assert!(status != 0 && output.contains("must have no_leader"), "{output}");
    let (status, output) = local_site.ctl(0, &reinit);
    assert_eq!((status, local_site.stored(0).len()), (0, 4), "{output}");
    assert_eq!(problems(local_site), "[]");
}

fn problems(cluster: &Cluster) -> String {
    let body = http::get_json(&cluster.nodes[0].rest(), "/cluster").unwrap_or_default();
    body["surus"]["standby"]["problems"].to_string()
}

/// Spec: SC-2, SC-5, SC-8, SC-10, SC-30, M-2, EX-93.
#[test]
fn standby_cluster_follows_archive_only_and_is_promoted() {
    let dir = scripts();
    let archive = dir.path().join("wal");
    fs::create_dir(&archive).expect("create the archive");
    fs::set_permissions(&archive, fs::Permissions::from_mode(0o777)).expect("chmod");
    let archive_command = format!("cp %p {}/%f", archive.display());
    let file = json!({"bootstrap": {"dcs": {"postgresql": {"parameters": {
        "archive_mode": "on", "archive_command": archive_command}}}}});
    let Some(remote_site) = one_node("site-a", file) else { return };
    wait_until("the primary cluster", 60, || code(&remote_site, "/primary") == 200);
    remote_site.make_table();
    let at = remote_site.address(0).postgresql;
    let bin = bin_dir().expect("the PostgreSQL binaries were found earlier");
    let copy = format!(
        "for a in \"$@\"; do case $a in --datadir=*) to=${{a#*=}};; --connstring=?*) exit 9;; esac; \
         done\nPGPASSWORD=repl-geheim {}/pg_basebackup -h 127.0.0.1 -p {at} -U replicator -X none \
         -c fast -D \"$to\"",
        bin.display()
    );
    let restore = plain_script(dir.path(), "restore.sh", &copy);
    let section = json!({"restore_command": format!("cp {}/%f %p", archive.display()),
        "create_replica_methods": ["from_backup"], "recovery_min_apply_delay": 0,
        "archive_cleanup_command": "/bin/true"});
    let method = json!({"command": restore, "no_leader": true});
    let file = json!({"bootstrap": {"dcs": {"standby_cluster": section}},
        "postgresql": {"from_backup": method}});
    let local_site =
        one_node("site-b", file).expect("the primary cluster has already found PostgreSQL");
    wait_until("the standby leader", 60, || code(&local_site, "/standby_leader") == 200);
    wait_until("replay from the archive", 20, || state(&local_site) == "in archive recovery");
    assert_eq!(
        local_site.nodes[0].sql("SHOW archive_cleanup_command").as_deref(),
        Some("/bin/true")
    );
    assert_eq!(local_site.nodes[0].sql("SHOW primary_conninfo").as_deref(), Some(""));
    remote_site.nodes[0].column("INSERT INTO acked VALUES (1), (2)").expect("written");
    remote_site.nodes[0].sql("SELECT pg_switch_wal()").expect("switched");
    wait_until("the rows on the standby site", 30, || local_site.stored(0).len() == 2);
    lose_segment_and_reinitialize(&remote_site, &local_site, &archive);
    let change = json!({"standby_cluster": null}).to_string();
    let answer = http::patch(&local_site.nodes[0].rest(), "/config", &change).expect("a response");
    assert_eq!(answer.0, 200);
    wait_until("the promotion, which has no remote to check", 20, || {
        code(&local_site, "/primary") == 200
    });
    wait_until("a new timeline", 10, || local_site.timeline(0) == 2);
}

/// Spec: SC-1, SC-11, EX-93.
#[test]
fn unusable_standby_configuration_is_reported() {
    let archive = json!({"restore_command": "false"});
    let file = json!({"bootstrap": {"dcs": {"standby_cluster": archive}}});
    let Some(local_site) = one_node("site-b", file) else { return };
    let failure = |cluster: &Cluster| {
        let body = http::get_json(&cluster.nodes[0].rest(), "/cluster").unwrap_or_default();
        body["surus"]["initialize_failure"]["reason"].to_string()
    };
    wait_until("the reason", 40, || {
        failure(&local_site).contains("none of its create_replica_methods")
    });
    assert_eq!(local_site.writable(), None);
    drop(local_site);
    let port = json!({"port": 1});
    let file = json!({"bootstrap": {"dcs": {"standby_cluster": port}}});
    let local_site =
        one_node("site-b", file).expect("the first cluster has already found PostgreSQL");
    wait_until("the reason", 40, || failure(&local_site).contains("has no host to copy from"));
    assert_eq!(local_site.writable(), None);
}
