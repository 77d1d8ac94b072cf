//! A cluster of three nodes with a tablespace, a WAL archive and a backup tool.
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use crate::harness::cluster::{Cluster, Spec, bin_dir, wait_until};
use crate::harness::http;
use crate::provision::origin::as_postgres;

#[derive(Clone, Copy, PartialEq)]
pub enum Tool {
    Script,
    Pgbackrest,
}

/// Plans the cluster. Each node has its own location for the tablespace `space`.
pub fn plan(tool: Tool, spec: Spec) -> Option<Cluster> {
    // The power failure tests set this key, because they need durable base backups.
    let no_sync = spec.file["postgresql"]["basebackup"].is_null().then(|| json!("no-sync"));
    let cluster = Cluster::plan(spec)?;
    let (root, psql) = (cluster.root(), bin_dir()?.join("psql"));
    let spaces: Vec<PathBuf> = cluster.nodes.iter().map(|node| node.dir.join("space")).collect();
    for dir in spaces.iter().chain(&["archive", "backup"].map(|name| root.join(name))) {
        fs::create_dir(dir).expect("create the directory");
        cluster.chown_to_daemon_user(dir);
    }
    for (k, space) in spaces.iter().enumerate() {
        let others = spaces.iter().filter(|other| *other != space);
        let mapping = |from: &PathBuf| json!({"tablespace-mapping": format!("{}={}", from.display(), space.display())});
        let options: Vec<Value> = others.map(mapping).chain(no_sync.clone()).collect();
        let create = format!("CREATE TABLESPACE space LOCATION '{}'", space.display());
        let file = json!({
            "bootstrap": {"post_bootstrap": format!("{} -c \"{create}\"", psql.display())},
            "postgresql": {"basebackup": options, "parameters": {"archive_mode": "on"}},
        });
        cluster.edit(k, &file);
        match tool {
            Tool::Script => use_script(&cluster, k),
            Tool::Pgbackrest => use_pgbackrest(&cluster, k),
        }
    }
    Some(cluster)
}

/// Starts the cluster, fills a table in the tablespace, and returns the leader.
pub fn start(cluster: &mut Cluster) -> usize {
    cluster.numbers().into_iter().for_each(|k| cluster.start(k));
    let leader = cluster.wait_settled(120);
    cluster.make_table();
    let fill = "CREATE EXTENSION amcheck; \
        CREATE TABLE kept (id int PRIMARY KEY USING INDEX TABLESPACE space, text text) \
        TABLESPACE space; \
        INSERT INTO kept SELECT n, md5(n::text) FROM generate_series(1, 20000) n";
    run(cluster, leader, fill);
    leader
}

fn use_script(cluster: &Cluster, k: usize) {
    let (root, node) = (cluster.root().display().to_string(), &cluster.nodes[k]);
    let (dir, data) = (node.dir.display(), node.data().display().to_string());
    let text = format!(
        "printf '%s\\n' \"$@\" > {dir}/arguments\n\
         cp -a {root}/backup/data/. {data}\n\
         cp -a {root}/backup/space/. {dir}/space\n\
         for link in {data}/pg_tblspc/*; do ln -sfn {dir}/space $link; done"
    );
    let archive = format!(
        "test ! -e {root}/archive/%f && cp %p {dir}/part && mv {dir}/part {root}/archive/%f"
    );
    let file = json!({
        "postgresql": {
            "parameters": {"archive_command": format!("cmp -s %p {root}/archive/%f || {{ {archive}; }}")},
            "recovery_conf": {"restore_command": format!("cp {root}/archive/%f %p")},
            "files": {"command": script(&node.dir, "restore", &text), "no_params": true},
        },
        "restore": {"method": "files", "args": "{type} {target} --set={backup}"},
    });
    cluster.edit(k, &file);
}

fn use_pgbackrest(cluster: &Cluster, k: usize) {
    let (root, node) = (cluster.root(), &cluster.nodes[k]);
    let (dir, port) = (node.dir.display(), node.at.postgresql);
    let conf = format!(
        "[global]\nrepo1-path={}/archive\nrepo1-retention-full=9\nlog-path={dir}\nlock-path={dir}\n\
         spool-path={dir}\nstart-fast=y\ncompress-type=lz4\n[main]\npg1-path={}\npg1-port={port}\n\
         pg1-socket-path={dir}\ntablespace-map=space={dir}/space\n",
        root.display(),
        node.data().display()
    );
    fs::write(node.dir.join("pgbackrest.conf"), conf).expect("write the file");
    let tool = format!("pgbackrest --config={dir}/pgbackrest.conf --stanza=main");
    let file = json!({
        "postgresql": {
            "parameters": {
                "archive_command": format!("{tool} archive-push %p"),
                "unix_socket_directories": node.dir,
            },
            "recovery_conf": {"restore_command": format!("{tool} archive-get %f \"%p\"")},
            "pgbackrest": {"command": format!("{tool} --delta restore"), "no_params": true, "keep_data": true},
        },
        "restore": {"method": "pgbackrest", "args": "--type={type} --target={target} --target-timeline=current --set={backup}"},
    });
    cluster.edit(k, &file);
}

/// Writes an executable shell script and returns its path.
pub fn script(dir: &Path, name: &str, text: &str) -> PathBuf {
    let path = dir.join(name);
    fs::write(&path, format!("#!/bin/sh -e\n{text}\n")).expect("write the script");
    fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).expect("chmod");
    path
}

pub fn back_up(cluster: &Cluster, tool: Tool, leader: usize) {
    let (node, root) = (&cluster.nodes[leader], cluster.root().display().to_string());
    let dir = node.dir.display();
    if tool == Tool::Pgbackrest {
        let config = format!("--config={dir}/pgbackrest.conf");
        as_postgres("pgbackrest", &[&config, "--stanza=main", "stanza-create"]);
        as_postgres("pgbackrest", &[&config, "--stanza=main", "backup"]);
        // pgBackRest selects a backup that ended in an earlier second than the target.
        return std::thread::sleep(std::time::Duration::from_millis(1100));
    }
    let program = bin_dir().expect("the binaries were found earlier").join("pg_basebackup");
    let dsn =
        format!("host=127.0.0.1 port={} user=replicator password=repl-geheim", node.at.postgresql);
    let (data, mapping) =
        (format!("{root}/backup/data"), format!("{dir}/space={root}/backup/space"));
    let options =
        ["-d", &dsn, "-D", &data, "-T", &mapping, "-c", "fast", "-X", "none", "--no-sync"];
    as_postgres(&program.display().to_string(), &options);
}

#[track_caller]
pub fn run(cluster: &Cluster, k: usize, statement: &str) {
    cluster.nodes[k].column(statement).unwrap_or_else(|| panic!("n{} runs {statement}", k + 1));
}

/// Runs `surus ctl` and returns its output, which must have the exit code `wanted`.
#[track_caller]
pub fn ctl(cluster: &Cluster, k: usize, wanted: i32, words: &[&str]) -> String {
    let (code, output) = cluster.ctl(k, words);
    println!("$ surus ctl {}\n{output}", words.join(" "));
    // The summary of a test run shows only the first lines of this message.
    let error = output.lines().find(|line| line.starts_with("Error:")).unwrap_or_default();
    assert_eq!(code, wanted, "{words:?}: {error}\n{output}");
    output
}

/// Returns `surus.cutover` of `GET /cluster`.
pub fn progress(cluster: &Cluster, k: usize) -> Value {
    let body = http::get_json(&cluster.nodes[k].rest(), "/cluster").unwrap_or_default();
    body["surus"]["cutover"].clone()
}

/// Waits until only the reserve does not follow `leader`, and compares the other replicas with it.
#[track_caller]
pub fn assert_replicas_match(cluster: &Cluster, leader: usize, reserve: Option<usize>) {
    let replicas: Vec<usize> =
        cluster.others(leader).into_iter().filter(|k| Some(*k) != reserve).collect();
    wait_until("the replicas to follow the leader", 120, || {
        progress(cluster, leader)["refreshing"] == json!([])
            && cluster.streaming_from(leader) == replicas.iter().copied().collect()
    });
    let contents = "SELECT (SELECT md5(string_agg(kept::text, '' ORDER BY id)) FROM kept) \
        || (SELECT count(*) || ' ' || coalesce(sum(id), 0) FROM acked)";
    let check = "SELECT count(bt_index_check(c.oid, true))::text FROM pg_class c \
        JOIN pg_am am ON am.oid = c.relam WHERE amname = 'btree' AND relkind = 'i'";
    let wanted = cluster.nodes[leader].sql(contents).expect("the leader has the tables");
    for node in replicas.iter().map(|k| &cluster.nodes[*k]) {
        wait_until("equal tables", 60, || node.sql(contents).as_ref() == Some(&wanted));
        assert!(
            node.sql(check).is_some_and(|count| count != "0"),
            "amcheck passes on {}",
            node.name
        );
    }
}

/// Waits until no node has a directory of a restore or upgrade left.
#[track_caller]
pub fn assert_no_leftovers(cluster: &Cluster) {
    let is_left = |entry: fs::DirEntry| {
        entry.file_name().to_string_lossy().contains("-restore-")
            || entry.file_name().to_string_lossy().contains("upgrade-")
    };
    for node in &cluster.nodes {
        wait_until("the previous data to be deleted", 30, || {
            !fs::read_dir(&node.dir).expect("the directory exists").flatten().any(is_left)
        });
        let versions = fs::read_dir(node.dir.join("space")).expect("the tablespace exists");
        assert_eq!(versions.count(), 1, "{} has one cluster in its tablespace", node.name);
    }
}

/// Runs a query with the `psql` command that the operator is shown, and returns its output.
pub fn query_restored(cluster: &Cluster, k: usize, query: &str) -> String {
    let psql = progress(cluster, k)["psql"].as_str().expect("the restore is ready").to_owned();
    let bin = bin_dir().expect("the binaries were found earlier");
    let command = format!("{}/{psql} -XAtc \"{query}\"", bin.display());
    as_postgres("sh", &["-c", &command]).trim().to_owned()
}
