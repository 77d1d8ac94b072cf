//! Tests a single node: its scripts, settings and restarts.
use std::fs;
use std::path::Path;
use std::process::{Child, Command};
use std::time::{Duration, SystemTime};

use rustix::process::Signal;
use serde_json::{Value, json};

use super::scripts::{lines, script, scripts};
use crate::harness::cluster::{Cluster, Spec, wait_until, wait_within};
use crate::harness::sql::PASSWORD;
use crate::harness::{http, process};

pub fn single_node_spec(file: Value) -> Spec {
    Spec { nodes: 1, file, ..Spec::default() }
}

fn patch(cluster: &Cluster, change: &Value) -> (u16, String) {
    http::patch(&cluster.nodes[0].rest(), "/config", &change.to_string()).expect("a response")
}

/// Returns true if node 0 passes the `/primary` check. Accepting writes is not enough, because
/// PostgreSQL already accepts them during bootstrap, for creating roles and running scripts.
pub fn leads(cluster: &Cluster) -> bool {
    http::get(&cluster.nodes[0].rest(), "/primary").is_some_and(|(code, _)| code == 200)
}

/// `post_bootstrap` runs once, then `on_start` runs once with the role primary. No callback runs
/// earlier.
/// Spec: P-4, P-9, I-7, CB-1.
#[test]
fn callbacks_run_once_on_bootstrap_and_restart() {
    let dir = scripts();
    let post_bootstrap = script(dir.path(), "born", "");
    let callback = script(dir.path(), "told", "");
    let file = json!({"bootstrap": {"post_bootstrap": post_bootstrap}, "postgresql": {"callbacks":
        {"on_start": callback, "on_stop": callback, "on_restart": callback, "on_role_change": callback, "on_reload": callback}}});
    let Some(cluster) = Cluster::start_all(single_node_spec(file)) else { return };
    wait_until("the first callback", 10, || !lines(&callback).is_empty());
    assert_eq!(lines(&callback), ["on_start primary e2e"]);
    let post_bootstrap = lines(&post_bootstrap);
    assert!(
        post_bootstrap.len() == 1 && post_bootstrap[0].contains("dbname=postgres"),
        "{post_bootstrap:?}"
    );
    assert!(!post_bootstrap[0].contains("password"), "{post_bootstrap:?}");
    let (code, text) =
        http::post(&cluster.nodes[0].rest(), "/restart", "{}").expect("the node responds");
    assert_eq!((code, text.as_str()), (200, "restarted successfully"));
    wait_until("the second callback", 10, || lines(&callback).len() > 1);
    std::thread::sleep(Duration::from_secs(3));
    assert_eq!(lines(&callback), ["on_start primary e2e", "on_restart primary e2e"]);
    assert_eq!(
        http::post(&cluster.nodes[0].rest(), "/reload", "{}").map(|reported| reported.0),
        Some(202)
    );
    wait_until("the third callback", 10, || lines(&callback).len() > 2);
    assert_eq!(lines(&callback)[2], "on_reload primary e2e");
}

/// Otherwise the callback would be terminated with the daemon, and could leave the leader's address
/// assigned to this host.
#[test]
fn on_stop_callback_completes_before_daemon_exits() {
    let dir = scripts();
    let on_stop = script(dir.path(), "gone", "sleep 2; echo done >> $0.log");
    let file = json!({"postgresql": {"callbacks": {"on_stop": on_stop}}});
    let Some(mut cluster) = Cluster::start_all(single_node_spec(file)) else { return };
    wait_until("a leader", 30, || leads(&cluster));
    assert_eq!(cluster.nodes[0].stop(30), Some(0));
    assert_eq!(lines(&on_stop).last().map(String::as_str), Some("done"));
}

/// If `post_bootstrap` fails, the attempt fails: its data is moved aside, the failure is reported,
/// and bootstrap is retried. The superuser's password, which is made available to the script, does
/// not remain in the password file.
/// Spec: P-5, X-1, X-2, X-3, X-5, EX-26, HK-5.
#[test]
fn failed_post_bootstrap_is_reported_and_retried() {
    let dir = scripts();
    let flag = dir.path().join("now");
    let passfile_copy = dir.path().join("had");
    let script_body =
        format!("cat $PGPASSFILE > {}; test -e {}", passfile_copy.display(), flag.display());
    let post_bootstrap = script(dir.path(), "born", &script_body);
    let file = json!({"bootstrap": {"post_bootstrap": post_bootstrap}});
    let Some(mut cluster) = Cluster::plan(single_node_spec(file)) else { return };
    cluster.start(0);
    wait_until("a first attempt", 60, || !lines(&post_bootstrap).is_empty());
    let state = || http::get_json(&cluster.nodes[0].rest(), "/patroni").map(|b| b["state"].clone());
    wait_until("the failure to be reported", 20, || state() == Some(json!("initdb failed")));
    // On a busy machine the next attempt may already be running.
    let aside = cluster.nodes[0].dir.join("data.failed");
    wait_until("the attempt's data to be moved aside", 20, || aside.join("PG_VERSION").exists());
    let has_password =
        |path: &Path| fs::read_to_string(path).unwrap_or_default().contains(PASSWORD);
    wait_until("the script to receive the password", 20, || has_password(&passfile_copy));
    let passfile = cluster.nodes[0].dir.join("pgpass");
    wait_until("the password to be removed from the password file", 20, || {
        !has_password(&passfile)
    });
    fs::write(&flag, "").expect("write the flag file");
    wait_until("the node to become leader", 60, || leads(&cluster));
    assert!(lines(&post_bootstrap).len() > 1);
    assert!(!has_password(&passfile), "the password remains in the password file");
}

/// A failed initdb is reported with its last output. Its data is kept for inspection, and it is
/// retried.
/// Spec: B-7, X-2.
#[test]
fn failed_initdb_is_reported_and_retried() {
    let dir = scripts();
    let flag = dir.path().join("now");
    let Some(mut cluster) = Cluster::plan(single_node_spec(json!({}))) else { return };
    let program = cluster.count_initdb().with_file_name("bin").join("initdb");
    let text = fs::read_to_string(&program).expect("read the wrapper script");
    let fails = format!(
        "test -e {} || {{ for to; do :; done; echo 15 > $to/PG_VERSION; \
         echo 'initdb: error: out of rng' >&2; exit 7; }}\necho begun",
        flag.display()
    );
    fs::write(&program, text.replacen("echo begun", &fails, 1)).expect("write the wrapper script");
    cluster.start(0);
    let node = &cluster.nodes[0];
    let state = || http::get_json(&node.rest(), "/patroni").map(|b| b["state"].clone());
    wait_until("the failure to be reported", 20, || state() == Some(json!("initdb failed")));
    let cluster_body = http::get_json(&node.rest(), "/cluster").expect("a body");
    let failure =
        cluster_body["surus"]["initialize_failure"]["reason"].as_str().unwrap_or_default();
    let reported = "initdb ended with exit code 7: initdb: error: out of rng";
    assert!(failure.contains(reported), "{cluster_body}");
    let metric = "patroni_postgres_state{scope=\"e2e\",name=\"n1\"} 1\n";
    wait_until("the metrics to report the failure", 20, || {
        http::get(&node.rest(), "/metrics").is_some_and(|(_, metrics)| metrics.contains(metric))
    });
    let aside = node.dir.join("data.failed/PG_VERSION");
    wait_until("the attempt's data to be moved aside", 20, || aside.exists());
    fs::write(&flag, "").expect("write the flag file");
    wait_until("the node to become leader", 60, || leads(&cluster));
}

/// Directories that PostgreSQL and its tools write to are created. If that is impossible, the
/// daemon exits before it starts anything and names the configuration key.
/// Spec: EX-8.
#[test]
fn missing_directories_are_created_or_reported() {
    let Some(mut cluster) = Cluster::plan(single_node_spec(json!({}))) else { return };
    let (dir, data) = (cluster.nodes[0].dir.clone(), cluster.nodes[0].data());
    let (deep, sockets) = (dir.join("deep/er/pgpass"), dir.join("sock/et"));
    let with = |pgpass: &Path, sockets: &Path| {
        json!({"postgresql": {"pgpass": pgpass,
            "parameters": {"unix_socket_directories": sockets}}})
    };
    let under_a_file = cluster.nodes[0].config().join("x");
    let wrong = [
        ("postgresql.pgpass: /", with(&under_a_file, &sockets)),
        ("unix_socket_directories: could not create /", with(&deep, &under_a_file)),
        ("unix_socket_directories: /proc", with(&deep, Path::new("/proc"))),
    ];
    for (expected, file) in wrong {
        cluster.edit(0, &file);
        cluster.start(0);
        assert_eq!(cluster.nodes[0].wait_exit(10), Some(1));
        let text = cluster.nodes[0].log_text();
        let reported = text.lines().last().unwrap_or_default();
        assert!(reported.contains(expected), "{reported}");
        assert!(fs::read_dir(&data).expect("read the data directory").next().is_none());
    }
    cluster.edit(0, &with(&deep, &sockets));
    cluster.start(0);
    wait_until("the node to become leader", 60, || leads(&cluster));
    assert!(deep.parent().is_some_and(Path::is_dir));
    let socket = format!(".s.PGSQL.{}", cluster.nodes[0].at.postgresql);
    assert!(sockets.join(socket).exists());
}

/// Spec: PR-1, PR-4, PR-16.
#[test]
fn invalid_postgres_settings_are_rejected_or_omitted() {
    let file = json!({"postgresql": {"parameters": {"shared_bufers": "1GB", "work_mem": "banana",
        "data_directory": "/nowhere", "maintenance_work_mem": "20MB"}}});
    let Some(cluster) = Cluster::start_all(single_node_spec(file)) else { return };
    wait_until("the node to become leader", 60, || leads(&cluster));
    let node = &cluster.nodes[0];
    let show = |name: &str| node.sql(&format!("SHOW {name}"));
    assert_eq!(show("maintenance_work_mem").as_deref(), Some("20MB"));
    assert_eq!(show("work_mem").as_deref(), Some("4MB"));
    assert_eq!(show("data_directory").as_deref(), node.data().to_str());
    for name in ["shared_bufers", "work_mem", "data_directory"] {
        assert!(node.log_count(&format!("postgresql.parameters.{name}")) > 0, "{name}");
    }
    let bad = [
        json!({"postgresql": {"parameters": {"nosuch": 1}}}),
        json!({"postgresql": {"parameters": {"work_mem": "abc"}}}),
        json!({"postgresql": {"pg_hba": [1]}}),
        json!({"postgresql": {"pg_hba": ["hots all all all md5"]}}),
    ];
    for change in bad {
        let (code, text) = patch(&cluster, &change);
        assert_eq!(code, 400, "{change}: {text}");
    }
    let good =
        json!({"postgresql": {"parameters": {"deadlock_timeout": "2s", "max_connections": 50}}});
    assert_eq!(patch(&cluster, &good).0, 200);
    wait_until("the reload", 10, || show("deadlock_timeout").as_deref() == Some("2s"));
    let pending = || http::get_json(&node.rest(), "/patroni").map(|b| b["pending_restart"].clone());
    wait_until("the pending restart", 10, || pending() == Some(json!(true)));
    let body = json!({"restart_pending": true}).to_string();
    assert_eq!(http::post(&node.rest(), "/restart", &body).expect("a response").0, 200);
    assert_eq!(show("max_connections").as_deref(), Some("50"));
}

/// Spec: SD-7, SD-8.
#[test]
fn scheduled_restart_honors_its_conditions() {
    let Some(cluster) = Cluster::start_all(single_node_spec(json!({}))) else { return };
    wait_until("the node to become leader", 60, || leads(&cluster));
    let node = &cluster.nodes[0];
    let before = node.postmaster();
    let ask =
        |body: Value| http::post(&node.rest(), "/restart", &body.to_string()).expect("answer");
    let status = |key: &str| http::get_json(&node.rest(), "/patroni").map(|b| b[key].clone());
    let (schedule, start_time) =
        (|| status("scheduled_restart"), || status("postmaster_start_time"));
    let first = start_time();
    let never = json!({"schedule": timestamp_after(6), "role": "replica"});
    assert_eq!(ask(never.clone()), (202, "Restart scheduled".into()));
    assert_eq!(ask(never).0, 409);
    wait_until("the schedule to be reported", 3, || {
        schedule().is_some_and(|s| s["role"] == "replica")
    });
    wait_until("the schedule to be cleared", 15, || schedule().is_some_and(|s| s.is_null()));
    assert_eq!(node.postmaster(), before, "the primary does not match the role condition");
    assert_eq!(ask(json!({"schedule": timestamp_after(5), "role": "primary"})).0, 202);
    wait_until("the restart", 20, || {
        node.postmaster().is_some_and(|pid| Some(pid) != before) && node.sql("SELECT 1").is_some()
    });
    wait_until("the schedule to be cleared", 15, || schedule().is_some_and(|s| s.is_null()));
    // A schedule applies to the postmaster that is known when the schedule is created.
    wait_until("the new server", 15, || {
        start_time().is_some_and(|at| at.is_string()) && start_time() != first
    });
    assert_eq!(ask(json!({"schedule": timestamp_after(12)})).0, 202);
    wait_within("a restart before the scheduled time", 11, || ask(json!({})).0 == 200);
    let since = node.postmaster();
    let dropped = "PostgreSQL has been restarted in the meantime; dropping the scheduled restart";
    wait_until("the schedule to be dropped", 20, || node.log_count(dropped) == 1);
    assert_eq!(node.postmaster(), since, "the earlier restart made the scheduled one unnecessary");
}

fn timestamp_after(s: u64) -> String {
    let at = SystemTime::now() + Duration::from_secs(s);
    jiff::Timestamp::try_from(at).expect("a time").to_string()
}

/// Spec: SD-10.
#[test]
fn scheduled_restart_survives_daemon_restart() {
    let Some(mut cluster) = Cluster::start_all(single_node_spec(json!({}))) else { return };
    wait_until("the node to become leader", 60, || leads(&cluster));
    let before = cluster.nodes[0].postmaster();
    let body = json!({"schedule": timestamp_after(10)}).to_string();
    let answer = http::post(&cluster.nodes[0].rest(), "/restart", &body).expect("a response");
    assert_eq!(answer, (202, "Restart scheduled".into()));
    cluster.nodes[0].kill_daemon();
    cluster.start(0);
    wait_until("the restart", 30, || {
        let now = cluster.nodes[0].postmaster();
        now.is_some() && now != before && cluster.nodes[0].sql("SELECT 1").is_some()
    });
}

#[test]
fn daemon_killed_during_shutdown_runs_after_restart() {
    let Some(mut cluster) = Cluster::start_all(single_node_spec(json!({}))) else { return };
    wait_until("the node to become leader", 60, || leads(&cluster));
    cluster.nodes[0].signal(Signal::TERM);
    std::thread::sleep(Duration::from_millis(30));
    cluster.nodes[0].kill_daemon();
    cluster.start(0);
    cluster.wait_writable(30);
    std::thread::sleep(Duration::from_secs(2));
    assert!(cluster.nodes[0].is_running(), "the restarted daemon does not resume the shutdown");
}

#[test]
fn idle_cluster_writes_no_raft_entries() {
    let Some(cluster) = Cluster::start_all(Spec::default()) else { return };
    std::thread::sleep(Duration::from_secs(4)); // lets the arbiter move off the holder
    let commit = || Some(cluster.nodes[0].dump()?["raft"]["commit"].clone());
    let is_idle = || {
        let before = commit();
        // Wait long enough to include the daemon's ten-second periodic checks.
        std::thread::sleep(Duration::from_secs(12));
        before.is_some() && commit() == before
    };
    // Retry, because a busy machine may change the arbiter, and each new arbiter appends an entry.
    assert!((0..4).any(|_| is_idle()), "the cluster appended entries in every 12 s interval");
}

/// Passwords appear only in the configuration file, not in logs, dumps, REST responses or argv.
#[test]
fn passwords_are_not_leaked() {
    let Some(cluster) = Cluster::start_all(single_node_spec(json!({}))) else { return };
    let node = &cluster.nodes[0];
    let dump = node.dump().expect("a dump").to_string();
    let answers = ["/patroni", "/cluster", "/config", "/metrics"]
        .map(|path| http::get(&node.rest(), path).expect("a response").1);
    let argv: String = crate::harness::process::of(&node.dir)
        .into_iter()
        .filter_map(|pid| fs::read_to_string(format!("/proc/{pid}/cmdline")).ok())
        .collect();
    let texts = [node.log_text(), dump, argv, answers.concat()];
    for secret in [crate::harness::sql::PASSWORD, "repl-geheim", "rewind-geheim", "raft-geheim"] {
        for text in &texts {
            assert!(!text.contains(secret), "{secret} is in: {text}");
        }
    }
}

/// Spec: SEC-34.
#[test]
fn dump_of_stopped_node_contains_no_secrets() {
    let parameters = json!({"archive_command": "PGPASSWORD=archive-geheim true"});
    let file = json!({"bootstrap": {"dcs": {"postgresql": {"parameters": parameters}}}});
    let Some(mut cluster) = Cluster::start_all(single_node_spec(file)) else { return };
    wait_until("the node to become leader", 60, || leads(&cluster));
    assert_eq!(cluster.nodes[0].stop(30), Some(0));
    let (_, dump) = cluster.surus(&["dump", "--json", "-c"], 0);
    assert!(dump.contains("archive_command") && !dump.contains("archive-geheim"), "{dump}");
}

/// A child forked just before the postmaster was killed looks like a postmaster until it exits.
/// Mistaking it for one would mean waiting for a server that never becomes ready.
#[test]
fn child_of_dead_postmaster_is_not_mistaken_for_postmaster() {
    let Some(cluster) = Cluster::start_all(single_node_spec(json!({}))) else { return };
    let node = &cluster.nodes[0];
    for lifetime_s in ["0.05", "0.4", "1.2"] {
        wait_until("the node to become leader", 20, || leads(&cluster));
        let postmaster = node.postmaster().expect("the postmaster is running");
        let mut child = spawn_fake_postmaster(&node.data(), &node.dir, lifetime_s);
        process::signal(postmaster, Signal::KILL);
        wait_until("another postmaster", 20, || {
            leads(&cluster) && node.postmaster().is_some_and(|pid| pid != postmaster)
        });
        wait_until("writes", 5, || {
            node.sql("INSERT INTO acked VALUES (1, 0) RETURNING id").is_some()
        });
        child.wait().expect("wait for the child process");
    }
}

/// Starts a process named like the server binary, in the data directory, without a process title.
fn spawn_fake_postmaster(data: &Path, dir: &Path, lifetime_s: &str) -> Child {
    let program = dir.join("postgres");
    fs::copy("/bin/sleep", &program).expect("copy the binary");
    let mut command = Command::new(program);
    command.arg(lifetime_s).current_dir(data).spawn().expect("the process starts")
}

/// A second daemon would stop the server of the first one, which is the leader.
#[test]
fn second_daemon_on_same_data_directory_is_refused() {
    let Some(mut cluster) = Cluster::plan(Spec { nodes: 2, ..single_node_spec(json!({})) }) else {
        return;
    };
    let data = cluster.nodes[0].data();
    for k in cluster.numbers() {
        let change = json!({"raft": {"partner_addrs": []}, "postgresql": {"data_dir": data}});
        cluster.edit(k, &change);
    }
    cluster.start(0);
    wait_until("a leader", 30, || leads(&cluster));
    let postmaster = cluster.nodes[0].postmaster();
    cluster.start(1);
    assert_eq!(cluster.nodes[1].wait_exit(60), Some(1));
    assert!(cluster.nodes[1].log_count("another Surus daemon is using") > 0);
    assert!(leads(&cluster) && cluster.nodes[0].postmaster() == postmaster);
}

/// Spec: CL-1, CL-2, CL-3.
#[test]
fn query_runs_only_on_member_with_requested_role() {
    let Some(cluster) = Cluster::start_all(single_node_spec(json!({}))) else { return };
    wait_until("a leader", 30, || leads(&cluster));
    let ask = |role: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_surus"));
        command.args(["ctl", "-c"]).arg(cluster.nodes[0].config());
        command.args(["query", "-U", "postgres", "-c", "SELECT 6 * 7 AS answer", "-r", role]);
        let output = command.env("PGPASSWORD", PASSWORD).output().expect("the command runs");
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
    };
    assert_eq!(ask("primary"), "answer\n42\n");
    assert!(ask("replica").contains("No connection to role replica is available"));
    let reported = |sql: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_surus"));
        command.args(["ctl", "--strict", "-c"]).arg(cluster.nodes[0].config());
        command.args(["query", "-U", "postgres", "-c", sql]).env("PGPASSWORD", PASSWORD);
        let output = command.output().expect("the command runs");
        (output.status.code(), String::from_utf8_lossy(&output.stdout).into_owned())
    };
    let leads = reported("SELECT NOT pg_is_in_recovery() AS leads, 1::int8, null AS x");
    assert_eq!(leads, (Some(0), "leads\tint8\tx\nTrue\t1\tNone\n".into()));
    assert_eq!(reported("SELECT 1 AS one WHERE false"), (Some(0), "one\n".into()));
    assert_eq!(reported("SELECT 1 AS one; SELECT true AS two"), (Some(0), "two\nt\n".into()));
    let (code, done) = reported("CREATE DATABASE gone");
    assert!(code == Some(0) && done[19..] == *"\tERROR, SQLSTATE: no results to fetch\n", "{done}");
    assert!(reported("SELECT * FROM nowhere").1.ends_with("\tERROR, SQLSTATE: 42P01\n"));
    // A user's statement sees that user's tables and needs no superuser privileges.
    cluster.nodes[0].sql("CREATE TABLE mine AS SELECT 7 AS seven");
    cluster.nodes[0].sql("GRANT SELECT ON mine TO PUBLIC");
    cluster.nodes[0].sql(&format!("CREATE ROLE app LOGIN PASSWORD '{PASSWORD}'"));
    let mut command = Command::new(env!("CARGO_BIN_EXE_surus"));
    command.args(["ctl", "-c"]).arg(cluster.nodes[0].config());
    command.args(["query", "-U", "app", "-d", "postgres", "-c", "SELECT * FROM mine"]);
    let output = command.env("PGPASSWORD", PASSWORD).output().expect("the command runs");
    assert_eq!(String::from_utf8_lossy(&output.stdout), "seven\n7\n");
}
