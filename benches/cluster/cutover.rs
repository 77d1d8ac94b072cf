//! Measures the write pause of a restore and of a major upgrade, and what the replicas fetch.
//!
//! The upgrade goes from the PostgreSQL on `PATH` to the one in `SURUS_NEW_BIN_DIR`.
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use serde_json::json;

use super::cluster::{Cluster, bin_dir, major_version, wait_until};
use super::sql::Sql;
use super::{Arguments, http, under_writes};

const TABLES: u32 = 1000;
const MIB: f64 = (1 << 20) as f64;

#[derive(clap::Args)]
#[group(id = "cutover")]
pub struct Options {
    /// Sizes of the data in MiB for the restore and upgrade scenarios
    #[arg(long, value_delimiter = ',', default_value = "200,2000")]
    sizes: Vec<u32>,
}

pub fn restore(arguments: &Arguments) {
    println!(
        "| Data (MiB) | Errors before | Switchover (s) | Switch (s) | Undo (s) | Traffic of switch, undo (MiB) |"
    );
    for size in &arguments.cutover.sizes {
        let Some(mut cluster) = super::plan(arguments) else { return };
        let root = cluster.root().display().to_string();
        as_postgres(&cluster, "mkdir archive");
        let file = json!({"restore": {"method": "files"}, "postgresql": {
            "parameters": {"archive_mode": "on", "archive_command": format!("cp %p {root}/archive/%f")},
            "recovery_conf": {"restore_command": format!("cp {root}/archive/%f %p")},
        }});
        for (k, node) in cluster.nodes.iter().enumerate() {
            let command = format!("cp -aT {root}/backup {}", node.data().display());
            cluster.edit(k, &file);
            cluster.edit(
                k,
                &json!({"postgresql": {"files": {"command": command, "no_params": true}}}),
            );
        }
        let data = fill(&mut cluster, *size);
        back_up(&cluster, "backup");
        let switchover = pause(&mut cluster, &["switchover"]);
        let leader = cluster.wait_settled(120);
        sql(&cluster, "SELECT pg_create_restore_point('before')::text");
        sql(&cluster, "DROP TABLE t1");
        let (writers, since) = (cluster.writers(), Instant::now());
        ctl(&cluster, &["restore", "--to-name", "before"]);
        let errors = writers.failures(leader, since).len();
        writers.stop();
        let [(switch, first), (undo, second)] =
            ["--switch", "--undo"].map(|option| switch(&mut cluster, &["restore", option]));
        println!(
            "| {data:.0} | {errors} | {switchover:.2} | {switch:.2} | {undo:.2} | {first:.0}, {second:.0} |"
        );
    }
}

pub fn upgrade(arguments: &Arguments) {
    let new =
        PathBuf::from(std::env::var_os("SURUS_NEW_BIN_DIR").expect("SURUS_NEW_BIN_DIR is set"));
    let (Some(old), Some(major)) = (bin_dir(), major_version()) else { return };
    println!(
        "| Data (MiB) | pg_upgrade alone (s) | Write pause (s) | Fetched (MiB) | Catalogs (MiB) |"
    );
    for size in &arguments.cutover.sizes {
        let Some(mut cluster) = super::plan(arguments) else { return };
        as_postgres(&cluster, &format!("ln -s {} {major}", old.display()));
        let file = json!({"postgresql": {"bin_dir": cluster.root().join("{major}")}});
        cluster.numbers().into_iter().for_each(|k| cluster.edit(k, &file));
        let data = fill(&mut cluster, *size);
        as_postgres(&cluster, &format!("ln -s {} 18", new.display()));
        let alone = upgrade_alone(&cluster, &old, &new);
        let (pause, _) = switch(&mut cluster, &["upgrade", "postgresql", "--to", "18"]);
        let logs: String = cluster.nodes.iter().map(|node| node.log_text()).collect();
        let fetched = logs
            .rsplit_once("bytes_fetched=")
            .and_then(|(_, it)| it.lines().next()?.parse::<f64>().ok());
        let fetched = fetched.expect("a replica has made a delta copy") / MIB;
        let tables = "SELECT sum(pg_total_relation_size(relid))::text FROM pg_stat_user_tables";
        let catalogs = size_mib(&cluster) - number(&cluster, tables) / MIB;
        println!("| {data:.0} | {alone:.2} | {pause:.2} | {fetched:.0} | {catalogs:.0} |");
    }
}

/// Returns the seconds that pg_upgrade takes for a stopped copy of the primary.
fn upgrade_alone(cluster: &Cluster, old: &Path, new: &Path) -> f64 {
    back_up(cluster, "old");
    let (old, new) = (old.display(), new.display());
    as_postgres(
        cluster,
        &format!(
            "echo 'local all all trust' >old/pg_hba.conf; sed -i '/^hba_file/d' old/postgresql.conf; \
         {old}/pg_ctl start -w -D old -l old.log -o \"-c listen_addresses= -k $PWD\"; \
         {old}/pg_ctl stop -w -D old; {new}/initdb -D new -U postgres -E UTF8 --locale=C -k; sync"
        ),
    );
    let started = Instant::now();
    as_postgres(
        cluster,
        &format!("{new}/pg_upgrade -k -j $(nproc) -U postgres -b {old} -d old -D new"),
    );
    let seconds = started.elapsed().as_secs_f64();
    as_postgres(cluster, "rm -rf old new; sync");
    seconds
}

/// Starts the cluster with about `size` MiB in many tables, and returns its size.
fn fill(cluster: &mut Cluster, size: u32) -> f64 {
    (0..3).for_each(|k| cluster.start(k));
    cluster.wait_settled(120);
    cluster.make_table();
    let rows = size * 800 / TABLES;
    let at = cluster.address(cluster.leader());
    let session =
        Sql::connect(&at.host, at.postgresql, Duration::from_secs(600)).expect("a session");
    let create = |k| {
        format!(
            "CREATE TABLE t{k} AS SELECT n, repeat('x', 980) FROM generate_series(1, {rows}) n; \
             ALTER TABLE t{k} ADD PRIMARY KEY (n)"
        )
    };
    let rest = ["VACUUM (FREEZE, ANALYZE)", "CHECKPOINT"].map(String::from);
    for statement in ["SET synchronous_commit = off".into()]
        .into_iter()
        .chain((1..=TABLES).map(create))
        .chain(rest)
    {
        session.value(&statement).expect("the primary runs the statement");
    }
    cluster.wait_same_rows();
    size_mib(cluster)
}

fn back_up(cluster: &Cluster, dir: &str) {
    let (bin, port) =
        (bin_dir().expect("PostgreSQL"), cluster.address(cluster.leader()).postgresql);
    let dsn = format!("host=127.0.0.1 port={port} user=replicator password=repl-geheim");
    as_postgres(cluster, &format!("{}/pg_basebackup -c fast -d '{dsn}' -D {dir}", bin.display()));
}

/// Runs the command while clients write, and returns their longest pause in seconds.
fn pause(cluster: &mut Cluster, words: &[&str]) -> f64 {
    under_writes(cluster, |cluster, _| ctl(cluster, words)).0.longest_gap().as_secs_f64()
}

/// Runs a command that switches, and waits for the replica that is not the reserve. Returns the
/// write pause in seconds and the MiB that all nodes have sent meanwhile.
fn switch(cluster: &mut Cluster, words: &[&str]) -> (f64, f64) {
    let sent = || {
        let text = std::fs::read_to_string("/sys/class/net/lo/statistics/tx_bytes");
        text.ok().and_then(|it| it.trim().parse::<f64>().ok()).expect("the counter of lo")
    };
    let (before, pause) = (sent(), pause(cluster, words));
    let progress = || http::get_json(&cluster.nodes[0].rest(), "/cluster").unwrap_or_default();
    wait_until("the replica", 600, || progress()["surus"]["cutover"]["refreshing"] == json!([]));
    (pause, (sent() - before) / MIB)
}

fn size_mib(cluster: &Cluster) -> f64 {
    number(cluster, "SELECT sum(pg_database_size(oid))::text FROM pg_database") / MIB
}

fn number(cluster: &Cluster, query: &str) -> f64 {
    cluster.nodes[cluster.leader()].sql(query).and_then(|it| it.parse().ok()).expect("a number")
}

fn sql(cluster: &Cluster, statement: &str) {
    cluster.nodes[cluster.leader()].column(statement).expect("the primary runs the statement");
}

fn ctl(cluster: &Cluster, words: &[&str]) {
    let (code, output) = cluster.ctl(cluster.leader(), &[words, &["--force"]].concat());
    assert_eq!(code, 0, "{output}");
}

/// Runs a shell script in the cluster's directory, as PostgreSQL's OS user.
fn as_postgres(cluster: &Cluster, script: &str) {
    cluster.chown_to_daemon_user(&cluster.root());
    let user = if rustix::process::geteuid().is_root() {
        &["runuser", "-u", "postgres", "--"][..]
    } else {
        &[]
    };
    let mut command = Command::new("env");
    let output =
        command.args(user).args(["sh", "-ec", script]).current_dir(cluster.root()).output();
    let output = output.expect("the shell starts");
    assert!(output.status.success(), "{script}: {output:?}");
}
