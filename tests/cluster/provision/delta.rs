//! Tests the built-in replica method `delta` and the resumption of interrupted copies.
use std::fs;
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::Path;

use serde_json::{Value, json};

use super::origin::Origin;
use crate::harness::cluster::{Cluster, Spec, wait_until};
use crate::harness::http;
use crate::harness::node::Node;
use crate::ports::free_ports;

/// Creates a table of 14 MB. Autovacuum would change its pages at an arbitrary time. From
/// PostgreSQL 16, `CREATE TABLE AS` would leave empty pages at its end that no standby has.
const CREATE: &str = "CREATE TABLE big (n int, filler text) WITH (autovacuum_enabled = off); \
    INSERT INTO big SELECT n, repeat('x', 100) FROM generate_series(1, 100000) n";
const DIGEST: &str = "SELECT md5(string_agg(big::text, '' ORDER BY n)) FROM big";
const FILE: &str = "SELECT pg_relation_filepath('big')";

/// Returns a cluster with the table, its leader and its replica.
fn pair() -> Option<(Cluster, usize, usize)> {
    let cluster = Cluster::start_all(Spec { nodes: 2, ..Spec::steady() })?;
    let leader = cluster.leader();
    cluster.nodes[leader].sql(CREATE);
    let replica = cluster.others(leader)[0];
    wait_for_table(&cluster.nodes[replica], cluster.nodes[leader].sql(DIGEST));
    Some((cluster, leader, replica))
}

fn wait_for_table(node: &Node, digest: Option<String>) {
    assert!(digest.is_some(), "the source has the table");
    wait_until("the table on the replica", 60, || node.sql(DIGEST) == digest);
}

fn build(node: &Node) -> Value {
    http::get_json(&node.rest(), "/replica-build").unwrap_or_default()["build"].clone()
}

/// Kills the daemon once its copy has created `file`. Returns the file, which stays open so that
/// its inode cannot be reused.
fn interrupt(node: &mut Node, file: &Path) -> fs::File {
    wait_until("the copy of the table", 60, || fs::metadata(file).is_ok_and(|it| it.len() > 0));
    node.kill_daemon();
    assert!(!node.data().join("global/pg_control").exists(), "the copy is incomplete");
    fs::File::open(file).expect("the file exists")
}

fn assert_resumed(node: &Node, file: &fs::File) {
    assert_eq!(file.metadata().expect("stat").nlink(), 1, "the copied file was removed");
    assert_eq!(node.log_count("finished the delta copy"), 1);
}

/// Spec: CPY-2, CPY-7, CPY-8, CPY-9.
#[test]
fn stale_replica_is_refreshed_without_rewriting_unchanged_tables() {
    let Some((cluster, leader, replica)) = pair() else { return };
    let (from, to) = (&cluster.nodes[leader], &cluster.nodes[replica]);
    // A page is compared by hash if its change is the last WAL record before the checkpoint.
    from.sql("CREATE TABLE small (n int)");
    from.sql("CHECKPOINT");
    from.sql("INSERT INTO small VALUES (1)");
    wait_until("the checkpoint", 10, || to.sql("SELECT n FROM small").is_some());
    to.sql("CHECKPOINT");
    to.sql("SELECT pg_wal_replay_pause()");
    from.sql("UPDATE small SET n = 2");
    let file = to.data().join(to.sql(FILE).expect("a path"));
    let modified = || fs::metadata(&file).and_then(|it| it.modified()).expect("the file exists");
    let copy_id = || fs::read_to_string(to.data().join("surus.copy")).expect("a copy ID");
    let before = (modified(), copy_id());
    let (link, target) = (to.data().join("pg_ident.conf"), to.dir.join("ident.conf"));
    fs::rename(&link, &target).and_then(|()| symlink(&target, &link)).expect("a symlink");
    let reinit = |more: &[&str]| {
        let args = [&["reinit", "e2e", &to.name, "--force", "--wait"], more].concat();
        let (code, output) = cluster.ctl(leader, &args);
        assert_eq!(code, 0, "{output}");
        cluster.wait_settled(30);
        wait_for_table(to, from.sql(DIGEST));
    };

    reinit(&["--keep-data"]);
    assert_eq!(to.sql("SELECT n FROM small").as_deref(), Some("2"));
    assert_eq!((modified(), to.log_count("LSN") > 0), (before.0, true));
    assert_ne!(copy_id(), before.1);
    assert!(link.is_symlink(), "the member keeps its configuration file");

    // Without --keep-data the data may be damaged, so nothing is reused.
    reinit(&["--method", "delta"]);
    assert_ne!(modified(), before.0);
    assert_eq!(to.log_count("finished the delta copy"), 2);
}

/// Spec: CPY-1, CPY-10, CPY-12.
#[test]
fn delta_copy_resumes_after_daemon_is_killed() {
    let Some((mut cluster, leader, replica)) = pair() else { return };
    let file = cluster.nodes[replica].data().join(cluster.nodes[leader].sql(FILE).expect("a path"));
    let methods = |rate: &str| {
        let delta = json!({"jobs": 2, "max-rate": rate});
        json!({"postgresql": {"create_replica_methods": ["delta"], "delta": delta}})
    };
    assert_eq!(cluster.nodes[replica].stop(30), Some(0));
    cluster.nodes[replica].wipe_data();
    cluster.edit(replica, &methods("2M"));
    cluster.start(replica);
    wait_until("the progress", 60, || {
        let shown = build(&cluster.nodes[replica]);
        shown["bytes_fetched"].as_u64() > Some(0) && shown["eta_s"].is_u64()
    });
    wait_until("the listing", 10, || cluster.ctl(leader, &["list"]).1.contains(" compared, "));
    let file = interrupt(&mut cluster.nodes[replica], &file);
    cluster.edit(replica, &methods("1000M"));
    cluster.start(replica);
    cluster.wait_settled(60);
    wait_for_table(&cluster.nodes[replica], cluster.nodes[leader].sql(DIGEST));
    assert_resumed(&cluster.nodes[replica], &file);
}

/// pg_basebackup populates a tablespace before it creates the symlink to it.
/// Spec: CPY-11.
#[test]
fn interrupted_base_backup_is_finished_by_delta_copy() {
    let Some((mut cluster, leader, replica)) = pair() else { return };
    assert_eq!(cluster.nodes[replica].stop(30), Some(0));
    cluster.nodes[replica].wipe_data();
    let [theirs, ours] = [leader, replica].map(|k| cluster.nodes[k].dir.join("space"));
    for dir in [&theirs, &ours] {
        fs::create_dir(dir).expect("mkdir");
        let owner = fs::metadata(cluster.nodes[leader].data()).expect("stat");
        std::os::unix::fs::chown(dir, Some(owner.uid()), Some(owner.gid())).expect("chown");
    }
    let from = &cluster.nodes[leader];
    from.sql(&format!("CREATE TABLESPACE space LOCATION '{}'", theirs.display()));
    from.sql("ALTER TABLE big SET TABLESPACE space");
    let path = from.sql(FILE).expect("a path");
    let file = ours.join(path.splitn(3, '/').last().expect("a path below pg_tblspc/OID"));
    let mapping = format!("{}={}", theirs.display(), ours.display());
    let options = |rate: &str| {
        let options = json!([{"max-rate": rate}, {"tablespace-mapping": mapping}]);
        json!({"postgresql": {"basebackup": options}})
    };
    cluster.edit(replica, &options("1M"));
    cluster.start(replica);
    let file = interrupt(&mut cluster.nodes[replica], &file);
    let padding = cluster.nodes[replica].data().join("padding");
    fs::File::create(&padding).and_then(|it| it.set_len(1 << 30)).expect("a sparse file");
    cluster.edit(replica, &options("1000M"));
    cluster.start(replica);
    cluster.wait_settled(60);
    wait_for_table(&cluster.nodes[replica], cluster.nodes[leader].sql(DIGEST));
    assert_resumed(&cluster.nodes[replica], &file);
    assert!(!padding.exists());
}

/// The first host of the remote is down, and the copy is interrupted before the cluster exists.
/// Spec: CPY-1, CPY-3, CPY-10.
#[test]
fn standby_cluster_is_copied_from_plain_postgresql() {
    let port = free_ports(1)[0];
    let Some(origin) = Origin::archiving(port, "true", "") else { return };
    origin.start();
    origin.sql("CREATE ROLE replicator LOGIN REPLICATION");
    origin.sql(CREATE);
    let remote =
        json!({"host": "127.0.0.2,127.0.0.1", "port": port, "create_replica_methods": ["delta"]});
    let rate = |rate: &str| json!({"postgresql": {"delta": {"max-rate": rate}}});
    let file = json!({"bootstrap": {"dcs": {"standby_cluster": remote}}});
    let Some(mut cluster) = Cluster::plan(Spec { nodes: 1, file, ..Spec::default() }) else {
        return;
    };
    cluster.edit(0, &rate("2M"));
    cluster.start(0);
    let file = cluster.nodes[0].data().join(origin.sql(FILE));
    let file = interrupt(&mut cluster.nodes[0], &file);
    cluster.edit(0, &rate("1000M"));
    cluster.start(0);
    wait_until("the standby leader", 60, || {
        http::get(&cluster.nodes[0].rest(), "/standby_leader").is_some_and(|(code, _)| code == 200)
    });
    origin.sql("DELETE FROM big WHERE n = 1");
    wait_for_table(&cluster.nodes[0], Some(origin.sql(DIGEST)));
    assert_resumed(&cluster.nodes[0], &file);
}
