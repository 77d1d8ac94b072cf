//! Major upgrades from the version under test to the one in `SURUS_NEW_BIN_DIR`, by default 18.
use std::fs;
use std::path::{Path, PathBuf};

use serde_json::json;
use surus_host::config::bin_dir::program_version;

use super::fixture::{self, Tool, assert_no_leftovers, assert_replicas_match, ctl, progress, run};
use super::isolation::{self, Observer};
use crate::admin::pooler::{Pooler, without_errors};
use crate::disk;
use crate::harness::cluster::{Cluster, Spec, bin_dir, major_version, wait_until};
use crate::harness::process;
use crate::ports::free_ports;
use crate::prerequisite::require;
use crate::provision::origin::{Origin, as_postgres};

const CREATE_PARTITIONED: &str = "CREATE TABLE parted (id int) PARTITION BY LIST (id); \
    CREATE TABLE part PARTITION OF parted DEFAULT; INSERT INTO parted VALUES (1)";

/// Returns the directory that has each version's binaries under its number, and the new version.
pub fn link_versions(cluster: &Cluster) -> Option<(PathBuf, u32)> {
    let places = ["/usr/lib/postgresql/18/bin", "/opt/postgresql/18/pgsql/bin"].map(PathBuf::from);
    let named = std::env::var_os("SURUS_NEW_BIN_DIR").map(PathBuf::from);
    let found = named.into_iter().chain(places).find(|dir| dir.join("pg_upgrade").exists());
    let found = require("postgresql-18", found.ok_or("set SURUS_NEW_BIN_DIR to its binaries"))?;
    let new = program_version(&found).expect("postgres prints its version").major();
    let (old, dir) = (major_version()?, cluster.root().join("versions"));
    fs::create_dir(&dir).expect("create the directory");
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

fn create_unlogged(cluster: &Cluster, k: usize, tablespace: &str) {
    let create = format!(
        "CREATE UNLOGGED TABLE carts (id serial PRIMARY KEY) TABLESPACE {tablespace}; \
         INSERT INTO carts SELECT FROM generate_series(1, 1000)"
    );
    run(cluster, k, &create);
}

/// Checks the rows, the index and the sequence, which is unlogged from version 15 on.
#[track_caller]
fn assert_unlogged_is_kept(cluster: &Cluster, k: usize) {
    let query = "SELECT count(*) || ' ' || (nextval('carts_id_seq') > 1000) FROM carts";
    assert_eq!(cluster.nodes[k].sql(query).as_deref(), Some("1000 true"));
    let insert = "INSERT INTO carts VALUES (7) ON CONFLICT DO NOTHING RETURNING id::text";
    assert_eq!(cluster.nodes[k].column(insert), Some(Vec::new()), "the index has the key");
}

fn assert_removed_database_setting_is_an_obstacle(cluster: &Cluster, k: usize, majors: (u32, u32)) {
    let name = match majors {
        (..16, _) => "force_parallel_mode",
        (_, 19..) => "escape_string_warning",
        _ => return,
    };
    run(cluster, k, &format!("ALTER DATABASE postgres SET {name} = off"));
    let output = upgrade(cluster, k, 1, &["--to", &majors.1.to_string(), "--dry-run"]);
    assert!(output.contains(name), "{output}");
    run(cluster, k, &format!("ALTER DATABASE postgres RESET {name}"));
}

/// Gives the reserve a history file of the upgraded data, as its restore_command does if its server
/// still runs when the new primary is promoted.
fn fetch_new_history(cluster: &Cluster, leader: usize, reserve: usize) {
    let name = format!("{:08X}.history", cluster.timeline(leader));
    let fetched = cluster.nodes[reserve].data().join("pg_wal").join(name);
    fs::write(&fetched, "1\t0/1000000\tno recovery target specified\n").expect("written");
    cluster.chown_to_daemon_user(&fetched);
}

/// Checks that the promotion has offered no segment of the upgraded data's timeline 1, whose name
/// the next upgrade could repeat.
#[track_caller]
fn assert_no_partial_segment(cluster: &Cluster, k: usize) {
    let query = "SELECT count(*)::text FROM pg_ls_waldir() WHERE name LIKE '%.partial'";
    assert_eq!(cluster.nodes[k].sql(query).as_deref(), Some("0"));
    let archive = fs::read_dir(cluster.root().join("archive")).expect("the archive exists");
    let mut names = archive.flatten().map(|entry| entry.file_name());
    assert_eq!(names.find(|name| name.to_string_lossy().ends_with(".partial")), None);
}

/// Spec: CUT-11, UPG-1, UPG-2, UPG-3, UPG-5, UPG-6, UPG-7.
#[test]
fn upgrade_is_invisible_to_pooler_clients_and_can_be_undone() {
    let dcs = json!({"bootstrap": {"dcs": {"pooler_hold_max": 120, "pooler_drain_timeout": 30}}});
    let spec = Spec { file: dcs, ..Spec::steady() }.in_default_mode();
    let Some(mut cluster) = fixture::plan(Tool::Script, spec) else { return };
    let Some((versions, new)) = link_versions(&cluster) else { return };
    let (old, to) = (major_version().expect("a version"), new.to_string());
    use_versions(&cluster, &versions, &old.to_string());
    for node in 0..3 {
        let dir = &cluster.nodes[node].dir;
        cluster
            .edit(node, &json!({"postgresql": {"parameters": {"unix_socket_directories": dir}}}));
    }
    let Some(pooler) = Pooler::create(&cluster, 0) else { return };
    isolation::equip(&cluster);
    let leader = fixture::start(&mut cluster);
    let observer = Observer::start(&cluster, leader);
    // The hint bits of these pages differ between the servers.
    run(&cluster, leader, "CHECKPOINT; SELECT count(*)::text FROM kept");
    run(&cluster, leader, "CREATE TABLE stale (at regproc)");
    run(&cluster, leader, CREATE_PARTITIONED);
    create_unlogged(&cluster, leader, "space");

    let output = upgrade(&cluster, leader, 1, &["--to", &to]);
    assert_eq!(output.matches(&format!("bin_dir: {}/{{major}}", versions.display())).count(), 3);
    use_versions(&cluster, &versions, "{major}");
    ctl(&cluster, leader, 0, &["reload", "e2e", "--force"]);
    let output = upgrade(&cluster, leader, 1, &["--to", &to, "--dry-run"]);
    assert!(output.contains("reg*") && output.contains("public.stale.at"), "{output}");
    assert!(output.contains("unlogged") && output.contains("(public.carts"), "{output}");
    run(&cluster, leader, "DROP TABLE stale");
    assert_removed_database_setting_is_an_obstacle(&cluster, leader, (old, new));
    assert!(upgrade(&cluster, leader, 1, &["--to", &old.to_string()]).contains("higher version"));

    let rows = without_errors(&[pooler], || {
        upgrade(&cluster, leader, 0, &["--to", &to]);
    });
    assert_eq!((cluster.writable(), version(&cluster, leader)), (Some(leader), new));
    assert_no_partial_segment(&cluster, leader);
    cluster.assert_has_rows(leader, &rows);
    assert_unlogged_is_kept(&cluster, leader);
    assert_eq!(cluster.nodes[leader].sql("SHOW max_connections").as_deref(), Some("40"));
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
    observer.assert_isolated();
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

/// Makes the leader subscribe to the table `orders` of a new server, and creates a disabled
/// subscription.
fn subscribe(cluster: &Cluster, leader: usize) -> Option<Origin> {
    let publisher = Origin::archiving(free_ports(1)[0], "true", "wal_level = logical")?;
    let create = "CREATE TABLE orders (id int)";
    publisher.start();
    publisher.sql(&format!("{create}; CREATE PUBLICATION shop FOR TABLE orders"));
    let source = format!("CONNECTION 'host=127.0.0.1 port={} user=postgres'", publisher.port);
    run(cluster, leader, create);
    for (name, option) in [("\"From shop\"", "slot_name = shop"), ("idle", "connect = off")] {
        let create =
            format!("CREATE SUBSCRIPTION {name} {source} PUBLICATION shop WITH ({option})");
        run(cluster, leader, &create);
    }
    wait_until("the initial copy", 60, || {
        let state = "SELECT srsubstate::text FROM pg_subscription_rel";
        cluster.nodes[leader].sql(state).as_deref() == Some("r")
    });
    publisher.sql("INSERT INTO orders VALUES (1)");
    wait_for_orders(cluster, leader, "1");
    Some(publisher)
}

#[track_caller]
fn wait_for_orders(cluster: &Cluster, k: usize, wanted: &str) {
    let query = "SELECT string_agg(id::text, ' ' ORDER BY id) FROM orders";
    wait_until("the orders", 60, || cluster.nodes[k].sql(query).as_deref() == Some(wanted));
}

/// Returns true if the member can plan an upgrade, which it cannot right after its daemon's start.
fn has_plan(cluster: &Cluster, k: usize, to: u32) -> bool {
    let body = json!({"action": "upgrade", "to": to, "dry_run": true}).to_string();
    let answer = crate::harness::http::post(&cluster.nodes[k].rest(), "/cutover", &body);
    answer.is_some_and(|(code, _)| code == 200)
}

/// Creates event triggers that write to the table `audit` on a server of another version, and an
/// enabled subscription without a publisher.
fn create_audit(cluster: &Cluster, k: usize) {
    let old = version(cluster, k);
    let source = format!("CONNECTION 'host={}' PUBLICATION shop", cluster.root().display());
    run(cluster, k, &format!("CREATE SUBSCRIPTION lost {source} WITH (connect = off)"));
    let create = format!(
        "ALTER SUBSCRIPTION lost ENABLE; CREATE TABLE audit (event text); \
         CREATE FUNCTION audit() RETURNS event_trigger LANGUAGE plpgsql AS $$ BEGIN \
         IF current_setting('server_version_num')::int / 10000 > {old} AND NOT pg_is_in_recovery() \
         THEN INSERT INTO public.audit VALUES (tg_event); END IF; END $$"
    );
    run(cluster, k, &create);
    for event in ["ddl_command_end"].into_iter().chain((old >= 17).then_some("login")) {
        run(
            cluster,
            k,
            &format!("CREATE EVENT TRIGGER {event} ON {event} EXECUTE FUNCTION audit()"),
        );
    }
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
        let written = cluster.nodes[leader].sql("SELECT pg_relation_size('audit')::text");
        assert_eq!(written.as_deref(), Some("0"), "the new version wrote to a linked file");
        assert_replicas_match(cluster, leader, None);
        assert_no_leftovers(cluster);
    };

    create_audit(&cluster, leader);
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
    create_unlogged(&cluster, leader, "pg_default");
    request(&cluster);
    assert_canceled(&cluster);
    assert_unlogged_is_kept(&cluster, leader);
    assert!(progress(&cluster, leader)["problem"].to_string().contains("gone"));
    run(&cluster, leader, "DROP FUNCTION gone");

    // The daemon dies when pg_upgrade has linked the files and disabled the old control file.
    for (state, completes) in [("stopping", false), ("installing", true)] {
        cluster.nodes[leader].kill_daemon();
        cluster.start_with(leader, &[("SURUS_CRASH_AT", &format!("cutover:{state}"))]);
        wait_until("the lease", 60, || {
            cluster.ctl(leader, &["wait", "streaming=2", "--timeout", "1"]).0 == 0
                && has_plan(&cluster, leader, new)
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

/// Small file systems for the data and the WAL of each node. They are unmounted on drop.
struct Volumes(Vec<PathBuf>);

impl Volumes {
    fn mount(cluster: &Cluster) -> Result<Volumes, String> {
        disk::unshare_mounts()?;
        let mut volumes = Volumes(Vec::new());
        for (k, node) in cluster.nodes.iter().enumerate() {
            let wal = node.dir.join("wal");
            for dir in [node.data(), wal.clone()] {
                fs::create_dir_all(&dir).map_err(|error| error.to_string())?;
                disk::mount_volume(&dir, 250)?;
                cluster.chown_to_daemon_user(&dir);
                volumes.0.push(dir);
            }
            let file = json!({
                "bootstrap": {"initdb": [{"waldir": wal}, "no-sync"]},
                "postgresql": {
                    "basebackup": [{"waldir": wal}, "no-sync"],
                    "parameters": {"unix_socket_directories": node.dir},
                },
            });
            cluster.edit(k, &file);
        }
        Ok(volumes)
    }
}

impl Drop for Volumes {
    fn drop(&mut self) {
        for dir in &self.0 {
            dir.parent().into_iter().for_each(process::kill_all);
            disk::run("umount", &["-l", disk::text(dir)]).ok();
        }
    }
}

/// Runs a shell command in the data directory, as its owner.
fn in_data_dir(cluster: &Cluster, k: usize, command: &str) -> String {
    let command = format!("cd {} && {command}", cluster.nodes[k].data().display());
    as_postgres("sh", &["-c", &command])
}

/// Checks that neither the dry run nor a direct request lets the primary stop. Returns the output
/// of the dry run.
fn assert_refused_while_running(cluster: &Cluster, leader: usize, new: u32, cause: &str) -> String {
    let postmaster = cluster.nodes[leader].postmaster();
    let output = upgrade(cluster, leader, 1, &["--to", &new.to_string(), "--dry-run"]);
    assert!(output.contains(cause), "{output}");
    let (earlier, body) = (progress(cluster, leader), json!({"action": "upgrade", "to": new}));
    crate::harness::http::post(&cluster.nodes[leader].rest(), "/cutover", &body.to_string());
    wait_until("the end of the upgrade", 120, || {
        let now = progress(cluster, leader);
        now["id"] != earlier["id"] && now["state"] == "canceled"
    });
    let problem = progress(cluster, leader)["problem"].to_string();
    assert!(problem.contains(cause), "{problem}");
    assert_eq!(
        (cluster.wait_settled(60), cluster.nodes[leader].postmaster()),
        (leader, postmaster)
    );
    output
}

/// Adds ten subscriptions that have a position, and an event trigger that refuses all DDL.
fn add_subscriptions_and_freeze_schema(cluster: &Cluster, k: usize) {
    for n in 0..10 {
        let source = "CONNECTION '' PUBLICATION shop WITH (connect = off)";
        run(cluster, k, &format!("CREATE SUBSCRIPTION extra{n} {source}"));
    }
    let statements = "SELECT pg_replication_origin_advance('pg_' || oid, '0/10')::text \
            FROM pg_subscription WHERE subname LIKE 'extra%'; \
        CREATE FUNCTION refuse() RETURNS event_trigger LANGUAGE plpgsql \
            AS $$ BEGIN RAISE 'the schema is frozen'; END $$; \
        CREATE EVENT TRIGGER frozen ON ddl_command_start EXECUTE FUNCTION refuse()";
    run(cluster, k, statements);
}

#[test]
fn mount_points_local_files_and_subscriptions_are_kept() {
    let dcs = json!({"postgresql": {"parameters": {"max_replication_slots": 20}}});
    let spec = Spec { nodes: 2, file: json!({"bootstrap": {"dcs": dcs}}), ..Spec::steady() };
    let Some(mut cluster) = Cluster::plan(spec) else { return };
    let Some((versions, new)) = link_versions(&cluster) else { return };
    let Some(_volumes) = require("root", Volumes::mount(&cluster)) else { return };
    let old = major_version().expect("a version").to_string();
    use_versions(&cluster, &versions, &old);
    cluster.numbers().into_iter().for_each(|k| cluster.start(k));
    let leader = cluster.wait_settled(120);
    let reserve = 1 - leader;
    use_versions(&cluster, &versions, "{major}");
    ctl(&cluster, leader, 0, &["reload", "e2e", "--force"]);
    let Some(publisher) = subscribe(&cluster, leader) else { return };
    create_unlogged(&cluster, leader, "pg_default");
    add_subscriptions_and_freeze_schema(&cluster, leader);
    let edit = |command: &str| in_data_dir(&cluster, leader, command);
    edit("mkdir base.d && echo \"work_mem = '7MB'\" > base.d/a.conf && echo app > global_users");
    edit("echo \"include_dir 'base.d'\" >> postgresql.base.conf");
    edit("echo 'host all @global_users ::1/128 reject' >> pg_hba.conf");
    edit("echo stale > update_extensions.sql");

    edit("echo 'hostssl all all ::1/128 md5 clientcert=1' >> pg_hba.conf");
    edit("touch unreadable && chmod 0 unreadable");
    let output = assert_refused_while_running(&cluster, leader, new, "clientcert");
    assert!(output.contains("could not copy") && output.contains("/unreadable"), "{output}");
    edit("sed -i /clientcert=1/d pg_hba.conf && rm -f unreadable");
    // There is enough space for the work to begin, but not for initdb to finish.
    edit("fallocate -l $(($(df -B1 --output=avail . | tail -1) - 40000000)) filler");
    assert_refused_while_running(&cluster, leader, new, "not enough disk space");
    edit("rm filler");

    let output = upgrade(&cluster, leader, 0, &["--to", &new.to_string()]);
    assert!(output.contains("subscription \"From shop\""), "{output}");
    publisher.sql("INSERT INTO orders VALUES (2)");
    wait_for_orders(&cluster, leader, "1 2");
    let state = "SELECT string_agg(subname, ' ') || ' ' || current_setting('work_mem') \
        FROM pg_subscription WHERE subenabled";
    assert_eq!(cluster.nodes[leader].sql(state).as_deref(), Some("From shop 7MB"));
    assert_unlogged_is_kept(&cluster, leader);
    assert_eq!(
        edit("grep -s stale update_extensions.sql; grep -c @global_users pg_hba.conf"),
        "1\n"
    );

    // The reserve needs no old binaries in order to replace its data.
    cluster.nodes[reserve].stop(60);
    fs::remove_file(versions.join(old)).expect("unlink the old binaries");
    cluster.start(reserve);
    upgrade(&cluster, leader, 0, &["--finish"]);
    assert_eq!((cluster.wait_settled(120), version(&cluster, reserve)), (leader, new));
    wait_for_orders(&cluster, reserve, "1 2");
    let origins =
        "SELECT count(*)::text FROM pg_replication_origin_status WHERE remote_lsn = '0/10'";
    assert_eq!(cluster.nodes[reserve].sql(origins).as_deref(), Some("10"));
    for node in &cluster.nodes {
        assert_eq!(fs::read_link(node.data().join("pg_wal")).ok(), Some(node.dir.join("wal")));
    }
    wait_until("the old files to be deleted", 30, || {
        in_data_dir(&cluster, leader, "find . ../wal -name '*upgrade-*'").is_empty()
    });
}
