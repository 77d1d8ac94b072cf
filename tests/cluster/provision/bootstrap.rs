//! Tests bootstrap by restore, with real backups, real recovery and misbehaving scripts.
use std::fs;
use std::path::Path;

use rustix::process::Signal;
use serde_json::{Value, json};

use super::origin::{Origin, succeeds_as_postgres};
use crate::admin::scripts::{lines, script, scripts};
use crate::admin::single_node::{leads, single_node_spec};
use crate::harness::cluster::{Cluster, Spec, bin_dir, major_version, wait_until};
use crate::harness::incident::Incident;
use crate::harness::sql::PASSWORD;
use crate::harness::{http, process};

/// Returns the spec of a single node whose only bootstrap method restores `origin`, and the path of
/// its `post_bootstrap` script. `section` adds keys to the method's section.
fn restore_spec(origin: &Origin, dir: &Path, more: &str, section: &Value) -> (Spec, String) {
    let command = origin.restore_script(dir, "restore", more);
    let psql = bin_dir()
        .expect("the PostgreSQL binaries were found earlier")
        .join("psql")
        .display()
        .to_string();
    let roles = "SELECT string_agg(rolname, ',') FROM pg_roles WHERE rolname ~ '^(post|repl|rew)'";
    let post_bootstrap =
        script(dir, "born", &format!("{psql} -XAt -c \"{roles}\" \"$1\" >> $0.log"));
    let mut pitr = json!({"command": format!("{command} 'first word'")});
    for (key, value) in section.as_object().expect("a map") {
        pitr[key] = value.clone();
    }
    let file =
        json!({"bootstrap": {"method": "pitr", "pitr": pitr, "post_bootstrap": post_bootstrap}});
    (single_node_spec(file), post_bootstrap)
}

fn node_status(cluster: &Cluster) -> Value {
    http::get_json(&cluster.nodes[0].rest(), "/patroni").unwrap_or_default()
}

fn rows(cluster: &Cluster) -> Option<String> {
    cluster.nodes[0].sql("SELECT string_agg(x::text, ',' ORDER BY x) FROM t")
}

/// A script fragment that simulates the configuration of another managed cluster, whose commits
/// waited for one of its standbys. It blocks until the test has observed it running.
const FOREIGN_CONFIG_SCRIPT: &str = "until test -e $0.end; do sleep 0.1; done\n\
    mv $data/postgresql.conf $data/postgresql.base.conf\n\
    echo \"include 'postgresql.base.conf'\" > $data/postgresql.conf\n\
    echo \"synchronous_standby_names = 'gone'\" >> $data/postgresql.conf";

/// Restores to a named restore point. Checks the method's arguments, the settings during recovery,
/// the superuser's password, the order of role creation and `post_bootstrap`, and the final
/// settings. The old cluster's cached configuration must be ignored.
/// Spec: B-10, B-11, B-12, B-13, B-16, B-17, B-18, B-20, B-21, B-22, B-23, B-26, P-1, P-2, P-3.
/// Spec: P-6, P-9, P-10, D-2, D-3, D-4, R-1, R-2, EX-28, EX-29, EX-31.
#[test]
fn backup_is_restored_to_recovery_target() {
    let dir = scripts();
    let Some(origin) = Origin::plain(31_010) else { return };
    let section = json!({"recovery_conf": {"restore_command": origin.restore_command(),
        "recovery_target_name": "here"}, "scope": "evil", "datadir": "/evil", "list": [1, 2],
        "flag": true});
    let (mut spec, post_bootstrap) =
        restore_spec(&origin, dir.path(), FOREIGN_CONFIG_SCRIPT, &section);
    spec.file["bootstrap"]["dcs"] = json!({"member_slots_ttl": 2, "synchronous_mode": true});
    let Some(mut cluster) = Cluster::plan(spec) else { return };
    cluster.start(0);
    wait_until("the custom bootstrap state", 20, || {
        node_status(&cluster)["state"] == "running custom bootstrap script"
    });
    let rest = cluster.nodes[0].rest();
    assert_eq!(http::get(&rest, "/config").map(|a| a.0), Some(502), "D-4");
    let patched = http::patch(&rest, "/config", "{\"ttl\": 5}").map(|a| a.0);
    assert_eq!(patched, Some(503), "D-4, EX-31");
    let cluster_body = http::get_json(&rest, "/cluster").expect("a body");
    assert_eq!(
        cluster_body["members"][0]["state"], "running custom bootstrap script",
        "R-1: {cluster_body}"
    );
    let code = |path: &str| http::get(&rest, path).map(|answer| answer.0);
    assert_eq!(
        (code("/liveness"), code("/readiness"), code("/primary")),
        (Some(200), Some(503), Some(503))
    );
    assert_eq!(node_status(&cluster)["cluster_unlocked"], true);
    fs::write(dir.path().join("restore.end"), "").expect("write the file");
    wait_until("the node to become leader", 60, || leads(&cluster));
    let data = cluster.nodes[0].data();
    let arguments = lines(&dir.path().join("restore").display().to_string());
    let wanted =
        format!("first word --scope=e2e --datadir={} --list=[1, 2] --flag=True", data.display());
    assert_eq!(arguments, [wanted]);
    assert_eq!(rows(&cluster).as_deref(), Some("1,2"));
    assert_eq!(cluster.timeline(0), 2);
    let script_output = lines(&post_bootstrap);
    assert_eq!(script_output.len(), 2, "{script_output:?}");
    assert!(
        script_output[0].contains("dbname=postgres user=postgres host=127.0.0.1 port="),
        "{script_output:?}"
    );
    assert_eq!(script_output[1], "postgres", "the script runs before the other roles are created");
    let node = &cluster.nodes[0];
    let show = |name: &str| node.sql(&format!("SHOW {name}")).unwrap_or_default();
    assert_eq!((show("max_connections"), show("hot_standby")), ("40".into(), "on".into()));
    assert_eq!(show("recovery_target_name"), "");
    assert_eq!(
        show("synchronous_standby_names"),
        "",
        "the old cluster's standby names are removed"
    );
    assert!(show("hba_file").ends_with("/pg_hba.conf"), "{}", show("hba_file"));
    let left = ["surus_recovery_hba.conf", "recovery.signal", "standby.signal"];
    assert!(left.iter().all(|name| !data.join(name).exists()));
    assert!(!node.dir.join("data.surus-incomplete").exists());
    let config = http::get_json(&rest, "/config").expect("a configuration");
    assert_eq!(config["ttl"], 6, "bootstrap.dcs overrides the cached configuration: {config}");
    assert!(
        node.log_count("at restore point \\\"here\\\"")
            + node.log_count("at restore point \"here\"")
            > 0
    );
    assert!(node.log_count(PASSWORD) == 0 && node.log_count("of long ago") == 0);
    assert_inherited_roles_and_slots(&cluster);
}

/// Checks that other roles keep their passwords, and that no old replica slot retains WAL forever.
fn assert_inherited_roles_and_slots(cluster: &Cluster) {
    let node = &cluster.nodes[0];
    let psql = bin_dir()
        .expect("the PostgreSQL binaries were found earlier")
        .join("psql")
        .display()
        .to_string();
    let can_log_in = |password: &str| {
        let to = format!("host=127.0.0.1 port={} user=app dbname=postgres", node.at.postgresql);
        succeeds_as_postgres(&psql, &["-XAtc", "SELECT 1", &format!("{to} password='{password}'")])
    };
    assert!(can_log_in("of the app") && !can_log_in("another"));
    let slots = || node.sql("SELECT count(*) FROM pg_replication_slots WHERE slot_name = 'old'");
    wait_until("the warning about the unused slot", 20, || {
        node.log_count("is unused and retains WAL") > 0
    });
    wait_until("the old slot to be dropped", 20, || slots().as_deref() == Some("0"));
}

/// A backup that cannot reach its target is rejected. The failure is reported on every node,
/// the data is kept for inspection, and bootstrap is retried later. The daemon keeps running.
/// Spec, EX-22, EX-24, EX-25, B-15.
#[test]
fn missed_recovery_target_fails_bootstrap() {
    let dir = scripts();
    let Some(origin) = Origin::plain(31_020) else { return };
    let section = json!({"recovery_conf": {"restore_command": origin.restore_command(),
        "recovery_target_time": "2020-01-02 03:04:05+00"}});
    let (mut spec, post_bootstrap) = restore_spec(&origin, dir.path(), "", &section);
    spec.nodes = 2;
    let Some(mut cluster) = Cluster::plan(spec) else { return };
    cluster.start(0);
    cluster.start(1);
    let failure = |k: usize| {
        let body = http::get_json(&cluster.nodes[k].rest(), "/cluster").unwrap_or_default();
        body["surus"]["initialize_failure"]["reason"].as_str().unwrap_or_default().to_owned()
    };
    let missed = "the backup is newer than recovery_target_time";
    for k in [0, 1] {
        wait_until("the reason on every node", 60, || failure(k).contains(missed));
    }
    let failed = |k: usize| {
        let body = http::get_json(&cluster.nodes[k].rest(), "/patroni").unwrap_or_default();
        body["state"] == "custom bootstrap failed"
    };
    wait_until("both nodes to have failed", 60, || failed(0) && failed(1));
    let (code, text) = cluster.ctl(0, &["list"]);
    assert!(code == 0 && text.contains("Bootstrap failed on n"), "{text}");
    for node in &mut cluster.nodes {
        let aside = node.dir.join("data.failed/PG_VERSION");
        wait_until("the node's data to be moved aside", 20, || aside.exists());
        assert!(node.is_running());
    }
    assert!(
        lines(&post_bootstrap).is_empty(),
        "post_bootstrap did not run after the failed recovery"
    );
}

/// A recovery that is paused at its target waits for an operator and reports this. After a daemon
/// crash or a machine crash, bootstrap resumes without passing the target or skipping
/// `post_bootstrap`. A reload during the pause leaves PostgreSQL's configuration unchanged and logs
/// that.
/// Spec: B-23, B-24, B-25, B-27, X-4, X-6, I-5, EX-30.
#[test]
fn pause_at_recovery_target_survives_daemon_and_machine_crash() {
    let dir = scripts();
    let Some(origin) = Origin::plain(31_030) else { return };
    let section = json!({"recovery_conf": {"restore_command": origin.restore_command(),
        "recovery_target_name": "here", "recovery_target_action": "pause"}});
    let (spec, post_bootstrap) = restore_spec(&origin, dir.path(), "", &section);
    let Some(mut cluster) = Cluster::plan(spec) else { return };
    cluster.start(0);
    let assert_paused = |cluster: &Cluster| {
        wait_until("the pause to be reported", 40, || {
            let own = node_status(cluster);
            let hint = own["surus"]["recovery"]["hint"].as_str().unwrap_or_default().to_owned();
            own["state"] == "starting after custom bootstrap"
                && hint.contains("pg_wal_replay_resume")
        });
        let node = &cluster.nodes[0];
        assert_eq!(node.private_sql("SELECT count(*) FROM t").as_deref(), Some("2"));
        assert_eq!(node.sql("SELECT 1"), None, "the server has no TCP port");
    };
    assert_paused(&cluster);
    assert_reload_is_deferred(&cluster);
    let pid = cluster.nodes[0].postmaster();
    cluster.nodes[0].kill_daemon();
    cluster.start(0);
    assert_paused(&cluster);
    assert_eq!(cluster.nodes[0].postmaster(), pid, "PostgreSQL was not restarted");
    cluster.nodes[0].stop(30);
    assert_eq!(cluster.nodes[0].postmaster(), None, "a clean daemon shutdown stops PostgreSQL");
    cluster.start(0);
    assert_paused(&cluster);
    cluster.nodes[0].kill();
    cluster.start(0);
    assert_paused(&cluster);
    assert_ne!(cluster.nodes[0].postmaster(), pid);
    let runs = lines(&dir.path().join("restore").display().to_string());
    assert_eq!(runs.len(), 1, "the restored data is reused: {runs:?}");
    assert!(lines(&post_bootstrap).is_empty() && !leads(&cluster));
    cluster.nodes[0].private_sql("SELECT pg_wal_replay_resume()");
    wait_until("the node to become leader", 60, || leads(&cluster));
    assert_eq!(rows(&cluster).as_deref(), Some("1,2"));
    assert_eq!(lines(&post_bootstrap).len(), 2);
}

fn assert_reload_is_deferred(cluster: &Cluster) {
    let node = &cluster.nodes[0];
    let files = || {
        ["postgresql.conf", "pg_hba.conf", "surus_recovery_hba.conf"]
            .map(|name| fs::read(node.data().join(name)).unwrap_or_default())
    };
    let before = files();
    assert!(!before[0].is_empty() && !before[2].is_empty());
    cluster.edit(0, &json!({"postgresql": {"parameters": {"work_mem": "7MB"}}}));
    node.signal(rustix::process::Signal::HUP);
    wait_until("the deferred reload to be logged", 10, || {
        node.log_count("configuration changes are deferred until that has finished") > 0
    });
    assert_eq!(files(), before);
    assert!(node.private_sql("SHOW work_mem").is_some_and(|value| value != "7MB"));
}

/// The signal file and settings written by the method are honored, and extra arguments are passed
/// without `--scope` and `--datadir`. The daemon is killed in each phase in turn.
/// Spec: B-11, B-17, B-21, B-27, X-4.
#[test]
fn bootstrap_keeps_method_config_and_resumes_in_every_phase() {
    let dir = scripts();
    let Some(origin) = Origin::plain(31_040) else { return };
    // Use a `ttl` long enough for the bootstrap claim to survive all the crashes.
    let Some(plan) = Cluster::plan(Spec { ttl_s: 20, ..single_node_spec(json!({})) }) else {
        return;
    };
    let data = plan.nodes[0].data().display().to_string();
    let more = format!(
        "data={data}\ncp -R -p {}/. $data/\ntouch $data/recovery.signal\n\
         cat >> $data/postgresql.auto.conf <<EOF\nrestore_command = '{}'\n\
         recovery_target_name = 'here'\nEOF",
        origin.base().display(),
        origin.restore_command()
    );
    let command = script(dir.path(), "restore", &more);
    let post_bootstrap = script(dir.path(), "born", "");
    let file = json!({"bootstrap": {"method": "pitr", "post_bootstrap": post_bootstrap, "pitr":
        {"command": command, "no_params": "false", "keep_existing_recovery_conf": true,
         "stanza": "x"}}});
    let mut cluster = plan;
    cluster.edit(0, &file);
    let states = [
        "verifying",
        "launching",
        "recovering",
        "checking_target",
        "naming_superuser",
        "settling",
        "starting",
        "running_script",
        "creating_roles",
        "sealing",
        "bootstrapped",
    ];
    for state in states {
        cluster.start_with(0, &[("SURUS_CRASH_AT", &format!("bootstrap:{state}"))]);
        wait_until(&format!("the crash at {state}"), 40, || {
            !cluster.nodes[0].is_running() || leads(&cluster)
        });
        if leads(&cluster) {
            // The cluster was sealed just as the crashes cost the node its claim, and was adopted.
            break;
        }
        cluster.nodes[0].wait_exit(1);
    }
    if !cluster.nodes[0].is_running() {
        cluster.start(0);
    }
    wait_until("the node to become leader", 60, || leads(&cluster));
    assert_eq!(rows(&cluster).as_deref(), Some("1,2"));
    assert_eq!(cluster.timeline(0), 2, "recovery was not restarted");
    assert_eq!(
        lines(&command),
        ["--stanza=x"],
        "the restore ran once, and no_params follows Python's truthiness"
    );
    assert_eq!(lines(&post_bootstrap).len(), 1);
    let auto = fs::read_to_string(cluster.nodes[0].data().join("postgresql.auto.conf"));
    assert!(!auto.expect("postgresql.auto.conf exists").contains("recovery_target_name"));
}

/// At each step the daemon restarts in time to keep its lease but finds the server dead, as if the
/// guard had just stopped it at the deadline. The step continues and nothing is repeated.
/// Spec: B-27, X-4.
#[test]
fn bootstrap_step_continues_after_server_died() {
    let dir = scripts();
    let Some(origin) = Origin::plain(31_045) else { return };
    let section = json!({"recovery_conf": {"restore_command": origin.restore_command(),
        "recovery_target_name": "here"}});
    let (spec, post_bootstrap) = restore_spec(&origin, dir.path(), "", &section);
    let Some(mut cluster) = Cluster::plan(spec) else { return };
    let states = [
        "recovering",
        "checking_target",
        "naming_superuser",
        "starting",
        "running_script",
        "creating_roles",
    ];
    for state in states {
        cluster.start_with(0, &[("SURUS_CRASH_AT", &format!("bootstrap:{state}"))]);
        let node = &mut cluster.nodes[0];
        node.wait_exit(60);
        if let Some(pid) = node.postmaster() {
            process::signal(pid, Signal::QUIT);
            wait_until("the server to exit", 5, || node.postmaster().is_none());
        }
    }
    cluster.start(0);
    wait_until("the node to become leader", 60, || leads(&cluster));
    let runs = lines(&dir.path().join("restore").display().to_string());
    assert_eq!((runs.len(), lines(&post_bootstrap).len()), (1, 2), "{runs:?}");
    assert_eq!((rows(&cluster).as_deref(), cluster.timeline(0)), (Some("1,2"), 2));
    assert!(!cluster.nodes[0].dir.join("data.failed").exists());
}

/// Runs a series of scripts that each fail in a different way, followed by initdb, which is listed
/// last.
/// Spec: B-12, B-15, X-2, EX-22, EX-23.
#[test]
fn misbehaving_bootstrap_methods_fall_through_to_initdb() {
    let dir = scripts();
    let dir_of = |name: &str| dir.path().join(name).display().to_string();
    let lies = script(dir.path(), "lies", "exit 0");
    let fails = script(dir.path(), "fails", "echo why it failed >&2; exit 3");
    let dies = script(dir.path(), "dies", "kill -9 $$");
    // Print more output than Surus keeps, but no more than a debug build can scan for secrets
    // within `method_timeout`.
    let flood = "yes a flood of words | head -c 1100000; echo the last word >&2; exit 4";
    let floods = script(dir.path(), "floods", flood);
    let hangs = script(dir.path(), "hangs", "sleep 1000");
    let child = format!("setsid sleep 1007 & echo $! > {}; exit 5", dir_of("child"));
    let leaves = script(dir.path(), "leaves", &child);
    let Some(major) = major_version() else { return };
    let half = format!(
        "for w in \"$@\"; do case $w in --datadir=*) d=${{w#--datadir=}};; esac; done\n\
         mkdir -p $d/global; echo {major} > $d/PG_VERSION; echo junk > $d/global/pg_control"
    );
    let half = script(dir.path(), "half", &half);
    let method = |command: &String| json!({"command": command});
    let names = ["lies", "fails", "dies", "floods", "hangs", "leaves", "half", "nobody", "initdb"];
    let file = json!({"bootstrap": {"methods": names, "method_timeout": 10,
        "lies": method(&lies), "fails": method(&fails), "dies": method(&dies),
        "floods": method(&floods), "hangs": method(&hangs), "leaves": method(&leaves),
        "half": method(&half), "nobody": {"command": "/no/such/program"}}});
    let Some(mut cluster) = Cluster::plan(single_node_spec(file)) else { return };
    cluster.start(0);
    wait_until("the node to become leader", 90, || leads(&cluster));
    let log = cluster.nodes[0].log_text();
    let reasons = [
        "lies exited successfully but did not create a cluster",
        "ended with exit code 3: why it failed",
        "dies was killed by signal 9",
        "the last word",
        "the create step took too long",
        "leaves ended with exit code 5",
        "pg_controldata",
        "could not start /no/such/program",
    ];
    for reason in reasons {
        assert!(log.contains(reason), "the log file does not contain: {reason}");
    }
    let child: i32 =
        fs::read_to_string(dir_of("child")).expect("noted").trim().parse().expect("pid");
    assert!(!process::title(child).contains("1007"), "the method's child is still running");
    assert!(
        cluster.nodes[0].dir.join("data.failed").exists(),
        "the partial data of a failed method is kept"
    );
}

/// A method sees the data directory in its original state: absent if it did not exist, and with its
/// ignored entries if it had any.
/// Spec: B-14.
#[test]
fn bootstrap_method_sees_original_data_directory() {
    let dir = scripts();
    let inspect_body = "for w in \"$@\"; do case $w in --datadir=*) d=${w#--datadir=};; esac; done\n\
        stat -c %i $d >> $0.log 2>/dev/null || echo absent >> $0.log\n\
        ls -A $d >> $0.log 2>/dev/null; exit 1";
    let inspect_script = script(dir.path(), "looks", inspect_body);
    let file = json!({"bootstrap": {"methods": ["looks", "initdb"], "looks": {"command": inspect_script}}});
    let found = |prepare: &dyn Fn(&Path)| {
        let mut cluster = Cluster::plan(single_node_spec(file.clone()))?;
        prepare(&cluster.nodes[0].data());
        cluster.start(0);
        wait_until("the node to become leader", 60, || leads(&cluster));
        let mut output = lines(&inspect_script);
        fs::remove_file(format!("{inspect_script}.log")).expect("the script wrote its log");
        output.remove(0); // the script's arguments
        Some(output)
    };
    let absent = |data: &Path| fs::remove_dir(data).expect("the data directory is empty");
    let Some(output) = found(&absent) else { return };
    assert_eq!(output, ["absent"]);
    let inode = std::cell::Cell::new(0);
    let with_ignored_entries = |data: &Path| {
        fs::create_dir(data.join("lost+found")).expect("new");
        fs::write(data.join(".snapshot"), "").expect("new");
        let meta = fs::metadata(data).expect("the data directory exists");
        inode.set(std::os::unix::fs::MetadataExt::ino(&meta));
    };
    let output = found(&with_ignored_entries).expect("PostgreSQL is still installed");
    assert_eq!(output, [inode.get().to_string(), ".snapshot".into(), "lost+found".into()]);
}

/// `surus bootstrap plan` prints what would run and changes nothing.
#[test]
fn bootstrap_plan_runs_nothing() {
    let dir = scripts();
    let command = script(dir.path(), "restore", "");
    let post_bootstrap = script(dir.path(), "born", "");
    let file = json!({"bootstrap": {"methods": ["pitr", "initdb"], "post_bootstrap": post_bootstrap,
        "pitr": {"command": format!("{command} --password=geheim"), "repo": "a b",
        "recovery_conf": {"recovery_target_name": "here", "restore_command": "cp a/%f %p"}}}});
    let Some(cluster) = Cluster::plan(single_node_spec(file)) else { return };
    let (code, text) = cluster.surus(&["bootstrap", "plan"], 0);
    assert_eq!(code, 0, "{text}");
    let data = cluster.nodes[0].data().display().to_string();
    let wanted = [
        format!("--scope=e2e --datadir={data}"),
        "'--repo=a b'".into(),
        "recovery_target_name = 'here'".into(),
        "--username=postgres --pwfile=".into(),
        "PGPASSFILE".into(),
        format!("{data}.failed"),
        "needed:".into(),
        "free:".into(),
        "dbname=postgres user=postgres".into(),
    ];
    for wanted in wanted {
        assert!(text.contains(&wanted), "{wanted} is missing in:\n{text}");
    }
    assert!(!text.contains("geheim"), "{text}");
    assert!(lines(&command).is_empty() && lines(&post_bootstrap).is_empty());
    let left = fs::read_dir(&data).expect("the data directory exists").count();
    assert_eq!((left, cluster.nodes[0].state().exists()), (0, false));
}

/// The node's guard was armed during the failed attempt. It must not stop the replica that the node
/// becomes.
/// Spec: X-2.
#[test]
fn node_with_failed_bootstrap_becomes_replica() {
    let dir = scripts();
    let fails = script(dir.path(), "fails", "echo the key Vq7mLr2xTk has expired >&2; exit 3");
    let Some(mut cluster) = Cluster::plan(Spec { ttl_s: 3, ..Spec::default() }) else { return };
    cluster.edit(0, &json!({"bootstrap": {"post_bootstrap": fails}}));
    (0..3).for_each(|k| cluster.start(k));
    let leader = cluster.wait_settled(90);
    assert_ne!(leader, 0, "n1 cannot create a cluster");
    assert!(cluster.nodes[0].log_count("failed to create the cluster") > 0, "n1 tried first");
    assert!(cluster.nodes[0].dir.join("data.failed").exists());
    let error = "ended with exit code 3: the key <secret> has expired";
    Incident::dump(&cluster, leader).assert_shows(&[
        "n1 leads (epoch 1)",
        error,
        "creates the cluster",
    ]);
}
