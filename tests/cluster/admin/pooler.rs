//! Tests clusters whose members drive real PgBouncer processes.
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Child, Command};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use serde_json::json;

use crate::harness::cluster::{Cluster, Spec, bin_dir, wait_until};
use crate::harness::http;
use crate::harness::sql::{PASSWORD, Sql};
use crate::ports::free_ports;
use crate::prerequisite::require;

const LIMIT: Duration = Duration::from_secs(120);

pub struct Pooler {
    dir: PathBuf,
    port: u16,
    process: Option<Child>,
}

impl Pooler {
    /// Starts a pooler, and adds it to the configuration file of node `k`.
    pub fn create(cluster: &Cluster, k: usize) -> Option<Pooler> {
        let path = std::env::var("PATH").unwrap_or_default() + ":/usr/sbin";
        let mut programs = std::env::split_paths(&path).map(|dir| dir.join("pgbouncer"));
        let program = require("pgbouncer", programs.find(|it| it.exists()).ok_or("not in PATH"))?;
        let (dir, port) = (cluster.root().join(format!("pooler{k}")), free_ports(1)[0]);
        fs::create_dir(&dir).expect("create the directory");
        cluster.chown_to_daemon_user(&dir);
        // PostgreSQL's OS user may have no access to the unpacked package.
        fs::copy(program, dir.join("pgbouncer")).expect("copy the program");
        let settings = format!(
            "[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {port}\nunix_socket_dir = {}\n\
             auth_type = md5\nauth_file = users.txt\nadmin_users = postgres\n\
             pool_mode = transaction\nserver_login_retry = 1\n%include leader.ini\n",
            dir.display()
        );
        let users = format!("\"postgres\" \"{PASSWORD}\"\n");
        for (name, text) in
            [("pgbouncer.ini", &*settings), ("users.txt", &users), ("leader.ini", "")]
        {
            fs::write(dir.join(name), text).expect("write the file");
        }
        let admin = match k {
            0 => format!("host={} port={port}", dir.display()),
            _ => format!("host=127.0.0.1 port={port} user=postgres"),
        };
        let section = json!({"admin": admin, "password": PASSWORD, "file": dir.join("leader.ini")});
        cluster.edit(k, &json!({"pgbouncer": section}));
        let mut pooler = Pooler { dir, port, process: None };
        pooler.start();
        Some(pooler)
    }

    fn start(&mut self) {
        let log = File::options().create(true).append(true).open(self.dir.join("log"));
        let mut command = Command::new("setpriv");
        command.arg("--pdeathsig=KILL");
        if rustix::process::geteuid().is_root() {
            command.args(["--reuid=postgres", "--regid=postgres", "--init-groups"]);
        }
        command.args(["./pgbouncer", "pgbouncer.ini"]).current_dir(&self.dir);
        self.process = Some(command.stderr(log.expect("a log")).spawn().expect("PgBouncer starts"));
        wait_until("PgBouncer to listen", 30, || self.admin("SHOW VERSION").is_some());
    }

    fn stop(&mut self) {
        if let Some(mut process) = self.process.take() {
            process.kill().and_then(|()| process.wait()).ok();
        }
    }

    /// Runs a command in the admin console, and returns its output if it succeeds.
    fn admin(&self, command: &str) -> Option<String> {
        let login = format!("host=127.0.0.1 port={} user=postgres dbname=pgbouncer", self.port);
        let mut psql = Command::new(bin_dir()?.join("psql"));
        let output =
            psql.args(["-XAt", "-c", command, &login]).env("PGPASSWORD", PASSWORD).output();
        let output = output.ok().filter(|output| output.status.success())?;
        String::from_utf8(output.stdout).ok()
    }

    fn client(&self) -> Sql {
        Sql::connect("127.0.0.1", self.port, LIMIT).expect("the pooler accepts clients")
    }

    /// Returns a client that is in a transaction.
    fn busy_client(&self) -> Sql {
        let client = self.client();
        client.column("BEGIN; SELECT 1").expect("the transaction begins");
        client
    }

    fn wait_for_target(&self, cluster: &Cluster, leader: usize) {
        let entry = format!("surus_leader|127.0.0.1|{}|", cluster.address(leader).postgresql);
        wait_until("the pooler to point at the leader", 60, || {
            self.admin("SHOW DATABASES").is_some_and(|rows| rows.contains(&entry))
        });
    }
}

impl Drop for Pooler {
    fn drop(&mut self) {
        self.stop();
        if std::thread::panicking() {
            let log = fs::read_to_string(self.dir.join("log")).unwrap_or_default();
            let lines: Vec<&str> = log.lines().filter(|it| !it.contains("pgbouncer/")).collect();
            eprintln!(
                "{}:\n{}",
                self.dir.display(),
                lines[lines.len().saturating_sub(40)..].join("\n")
            );
        }
    }
}

/// Starts a cluster with a pooler on every node. No hold of a slow machine ends by a timeout.
fn start(mut spec: Spec) -> Option<(Cluster, Vec<Pooler>)> {
    spec.file = json!({"bootstrap": {"dcs": {"pooler_drain_timeout": 60, "pooler_hold_max": 110}}});
    let mut cluster = Cluster::plan(spec)?;
    let poolers = cluster.numbers().into_iter().map(|k| Pooler::create(&cluster, k));
    let poolers = poolers.collect::<Option<Vec<_>>>()?;
    cluster.numbers().into_iter().for_each(|k| cluster.start(k));
    let leader = cluster.wait_settled(120);
    cluster.make_table();
    poolers.iter().for_each(|pooler| pooler.wait_for_target(&cluster, leader));
    Some((cluster, poolers))
}

/// Requests a switchover as soon as it is accepted, and returns the response.
fn switch_over(at: &str, leader: usize, only_if_drained: bool) -> (u16, String) {
    let body = json!({"leader": format!("n{}", leader + 1), "only_if_drained": only_if_drained});
    let mut response = None;
    wait_until("the switchover to be accepted", 60, || {
        response = http::post(at, "/switchover", &body.to_string());
        response.as_ref().is_none_or(|(status, _)| *status != 412)
    });
    response.expect("a response")
}

fn set_drain_timeout(cluster: &Cluster, leader: usize, seconds: u64) {
    let node = &cluster.nodes[leader];
    let change = json!({"pooler_drain_timeout": seconds}).to_string();
    assert_eq!(http::patch(&node.rest(), "/config", &change).map(|it| it.0), Some(200));
    let expected = format!("\"pooler_drain_timeout_ms\":{seconds}000,");
    wait_until("the leader to apply the timeout", 60, || {
        node.dump().is_some_and(|dump| dump.to_string().contains(&expected))
    });
}

fn wait_for_finding(cluster: &Cluster, k: usize, text: &str) {
    let at = cluster.nodes[k].rest();
    wait_until(text, 60, || http::get(&at, "/doctor").is_some_and(|(_, body)| body.contains(text)));
}

/// Sets the flag when it is dropped, so that the clients also stop if the test fails.
struct Stop<'a>(&'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Runs `change` while one client per pooler commits without any error. Returns the IDs of the rows.
pub fn without_errors(poolers: &[Pooler], change: impl FnOnce()) -> BTreeSet<u64> {
    static NEXT: AtomicU64 = AtomicU64::new(1);
    let stopped = AtomicBool::new(false);
    let write = |client: Sql| {
        let mut rows = Vec::new();
        loop {
            let (is_last, id) =
                (stopped.load(Ordering::Relaxed), NEXT.fetch_add(1, Ordering::Relaxed));
            for statement in [&format!("BEGIN; INSERT INTO acked VALUES ({id}, 0)"), "COMMIT"] {
                client.column(statement).expect("no client sees an error");
                std::thread::sleep(Duration::from_millis(10));
            }
            rows.push(id);
            if is_last {
                return rows;
            }
        }
    };
    std::thread::scope(|scope| {
        let (stop, clients) = (Stop(&stopped), poolers.iter().map(Pooler::client));
        let threads: Vec<_> = clients.map(|client| scope.spawn(move || write(client))).collect();
        change();
        drop(stop);
        threads.into_iter().flat_map(|thread| thread.join().expect("the client succeeds")).collect()
    })
}

/// Spec: POO-1, POO-2, POO-3, POO-4.
#[test]
fn planned_changes_interrupt_only_overlong_transactions() {
    let Some((cluster, poolers)) = start(Spec { nodes: 2, ..Spec::steady() }.in_default_mode())
    else {
        return;
    };
    let (first, at) = (cluster.leader(), cluster.nodes[0].rest());
    let rows = without_errors(&poolers, || {
        let (status, text) = switch_over(&at, first, true);
        assert!(status == 200 && !text.contains("errors"), "{text}");
        let restart = http::post(&cluster.nodes[cluster.wait_settled(60)].rest(), "/restart", "{}");
        assert_eq!(restart.as_ref().map(|it| it.0), Some(200), "{restart:?}");
    });
    let leader = cluster.wait_settled(60);
    assert_ne!(leader, first);
    cluster.assert_has_rows(leader, &rows);

    set_drain_timeout(&cluster, leader, 2);
    let busy = poolers[0].busy_client();
    let (status, text) = switch_over(&at, leader, true);
    assert!(status == 503 && text.contains("the pooler of n1"), "{text}");
    busy.column("SELECT 1").expect("the transaction continues");
    assert!(poolers[1].client().column("SELECT 1").is_ok(), "the poolers are resumed");
    let (status, text) = switch_over(&at, leader, false);
    assert!(status == 200 && text.contains("may have seen errors"), "{text}");
    assert!(busy.column("COMMIT").is_err());
}

/// The second process listens only on its Unix socket, so that each can be queried.
#[test]
fn every_listed_process_follows_the_leader() {
    let Some(mut cluster) = Cluster::plan(Spec { nodes: 2, ..Spec::steady() }) else { return };
    let Some(one) = Pooler::create(&cluster, 0) else { return };
    let dir = cluster.root().join("second");
    Command::new("cp").arg("-a").args([&one.dir, &dir]).status().expect("cp runs");
    let settings = fs::read_to_string(dir.join("pgbouncer.ini")).expect("the copy");
    let settings = settings
        .replace("127.0.0.1", "")
        .replace(&*one.dir.to_string_lossy(), &dir.to_string_lossy());
    let included = one.dir.join("leader.ini").display().to_string();
    fs::write(dir.join("pgbouncer.ini"), settings.replace("leader.ini", &included))
        .expect("written");
    fs::remove_file(dir.join(format!(".s.PGSQL.{}", one.port))).ok();
    let mut two = Pooler { dir, port: one.port, process: None };
    two.start();
    let admin = [&one, &two].map(|it| format!("host={} port={}", it.dir.display(), it.port));
    cluster.edit(0, &json!({"pgbouncer": {"admin": admin}}));
    cluster.numbers().into_iter().for_each(|k| cluster.start(k));
    let first = cluster.wait_settled(120);
    one.wait_for_target(&cluster, first);
    assert_eq!(switch_over(&cluster.nodes[0].rest(), first, true).0, 200);
    let wanted = Some(cluster.address(1 - first).postgresql.to_string());
    for pooler in [&one, &two] {
        let client = Sql::connect(&pooler.dir.to_string_lossy(), pooler.port, LIMIT);
        assert_eq!(client.and_then(|it| it.value("SHOW port")).expect("a result"), wanted);
    }
}

/// Spec: POO-2, POO-6.
#[test]
fn poolers_follow_daemon_stop_and_failover() {
    let Some((mut cluster, mut poolers)) = start(Spec::default()) else { return };
    let first = cluster.leader();
    // The stopping daemon releases its own pooler after a fixed time, which a slow machine exceeds.
    let own = poolers.remove(first);
    without_errors(&poolers, || assert_eq!(cluster.nodes[first].stop(60), Some(0)));
    assert_eq!(own.admin("RESUME"), None, "the daemon leaves no pause behind");
    poolers.insert(first, own);
    cluster.start(first);
    let second = cluster.wait_settled(120);
    let survivor = &poolers[cluster.others(second)[0]];
    survivor.wait_for_target(&cluster, second);
    wait_until("three voters", 60, || {
        let dump = cluster.nodes[second].dump().unwrap_or_default();
        dump["raft"]["voters"].as_array().is_some_and(|voters| voters.len() == 3)
    });
    let _busy = survivor.busy_client();
    cluster.nodes[second].kill();
    survivor.wait_for_target(&cluster, cluster.wait_writable(120));
    wait_until("writes through the pooler", 60, || {
        let client = Sql::connect("127.0.0.1", survivor.port, LIMIT);
        client.and_then(|client| client.column("INSERT INTO acked VALUES (0, 0)")).is_ok()
    });
}

/// Spec: POO-5, POO-8.
#[test]
fn daemon_resumes_only_its_own_pause() {
    let Some((mut cluster, mut poolers)) = start(Spec::steady()) else { return };
    let leader = cluster.leader();
    let [killed, restarted] = cluster.others(leader)[..] else { panic!("three nodes") };
    let pauses = |cluster: &Cluster, k: usize| cluster.nodes[k].log_count("pausing PgBouncer");
    let (busy, at) = (poolers[leader].busy_client(), cluster.nodes[leader].rest());
    let restart = std::thread::spawn(move || http::post(&at, "/restart", "{}"));
    wait_until("the hold", 60, || pauses(&cluster, killed) > 0 && pauses(&cluster, restarted) > 0);
    poolers[restarted].stop();
    poolers[restarted].start();
    wait_until("the restarted pooler to be paused", 60, || pauses(&cluster, restarted) > 1);
    cluster.nodes[killed].kill_daemon();
    cluster.start(killed);
    busy.column("COMMIT").expect("the restart waits for the transaction");
    restart.join().expect("the request ends");
    cluster.wait_settled(120);
    without_errors(&poolers, || ());

    poolers[killed].admin("PAUSE").expect("the operator pauses the pooler");
    let restart = http::post(&cluster.nodes[leader].rest(), "/restart", "{}");
    assert_eq!(restart.as_ref().map(|it| it.0), Some(200), "{restart:?}");
    std::thread::scope(|scope| {
        scope.spawn(|| poolers[killed].client().column("SELECT 1").expect("the client only waits"));
        wait_for_finding(&cluster, leader, "pooler_paused");
        poolers[killed].admin("RESUME").expect("the pooler is still paused");
    });
}

/// Spec: POO-7, POO-8.
#[test]
fn broken_pooler_is_reported_and_does_not_prevent_restart() {
    let Some((cluster, mut poolers)) = start(Spec { nodes: 1, ..Spec::steady() }) else { return };
    let (at, dir) = (cluster.nodes[0].rest(), poolers[0].dir.clone());
    let login = format!("host=127.0.0.1 port={} user=postgres", poolers[0].port);
    let reload = |password: &str, file: &str| {
        let section = json!({"admin": login, "password": password, "file": dir.join(file)});
        cluster.edit(0, &json!({"pgbouncer": section}));
        http::post(&at, "/reload", "{}").expect("a response");
    };
    reload(PASSWORD, "missing/leader.ini");
    wait_for_finding(&cluster, 0, "could not write file");
    fs::remove_file(dir.join("leader.ini")).expect("removed");
    fs::write(dir.join("leader.ini"), "").expect("written");
    reload(PASSWORD, "not-included.ini");
    wait_for_finding(&cluster, 0, "pooler_misdirected");
    reload("wrong-geheim", "leader.ini");
    wait_for_finding(&cluster, 0, "authentication failed");
    poolers[0].stop();
    assert_eq!(http::post(&at, "/restart", "{}").map(|it| it.0), Some(200));
    let shown = cluster.nodes[0].log_text() + &cluster.nodes[0].dump().expect("a dump").to_string();
    assert!(!shown.contains("geheim"));
}

/// Sets the options of all databases in the first node's pooler. After one failed login, the pooler
/// rejects clients for a minute.
fn set_database_options(cluster: &Cluster, pooler: &Pooler, options: &str) {
    let read = |name: &str| fs::read_to_string(pooler.dir.join(name)).expect("read the file");
    let settings = "login_retry = 60\ndefault_pool_size = 50";
    let settings = read("pgbouncer.ini").replace("login_retry = 1", settings);
    fs::write(pooler.dir.join("pgbouncer.ini"), settings).expect("write the file");
    let reloads = || cluster.nodes[0].log_count("reloaded PgBouncer");
    let before = reloads();
    cluster.edit(0, &json!({"pgbouncer": {"databases": {"*": options}}}));
    http::post(&cluster.nodes[0].rest(), "/reload", "").expect("a response");
    wait_until("the new entry", 60, || read("leader.ini").contains(options) && reloads() > before);
}

fn has_configured_pool_sizes(pooler: &Pooler) -> bool {
    let config = pooler.admin("SHOW CONFIG").expect("the settings");
    config.contains("default_pool_size|50|") && config.contains("max_db_connections|0|")
}

/// A pool with waiting clients starts the next login as soon as the previous one has finished.
#[test]
fn hold_does_not_interrupt_a_growing_pool() {
    for size in ["", "pool_size=45 "] {
        let Some((cluster, poolers)) = start(Spec { nodes: 1, ..Spec::steady() }) else { return };
        let (node, pooler) = (&cluster.nodes[0], &poolers[0]);
        let options = format!("{size}connect_query='SELECT pg_sleep(1)'");
        set_database_options(&cluster, pooler, &options);
        let stopped = AtomicBool::new(false);
        let run = |client: Sql| {
            while !stopped.load(Ordering::Relaxed) {
                client.column("SELECT pg_sleep(0.1)").expect("no client sees an error");
            }
        };
        std::thread::scope(|scope| {
            let _stop = Stop(&stopped);
            for client in (0..45).map(|_| pooler.client()).collect::<Vec<_>>() {
                scope.spawn(move || run(client));
            }
            let resumes = node.log_count("resumed PgBouncer");
            assert_eq!(http::post(&node.rest(), "/restart", "{}").map(|it| it.0), Some(200));
            wait_until("the end of the hold", 60, || node.log_count("resumed PgBouncer") > resumes);
            pooler.client().column("SELECT 1").expect("a new client sees no error");
        });
        assert!(has_configured_pool_sizes(pooler));
    }
}

/// Spec: POO-5.
#[test]
fn restarted_daemon_restores_pool_sizes() {
    let Some((mut cluster, poolers)) = start(Spec { nodes: 1, ..Spec::steady() }) else { return };
    let pooler = &poolers[0];
    set_database_options(&cluster, pooler, "connect_query='SELECT pg_sleep(10)'");
    let (port, at) = (pooler.port, cluster.nodes[0].rest());
    std::thread::spawn(move || Sql::connect("127.0.0.1", port, LIMIT).is_ok());
    wait_until("a login", 60, || pooler.admin("SHOW SERVERS").is_some_and(|it| !it.is_empty()));
    std::thread::spawn(move || http::post(&at, "/restart", "{}"));
    wait_until("the reduced sizes", 60, || !has_configured_pool_sizes(pooler));
    cluster.nodes[0].kill_daemon();
    cluster.start(0);
    wait_until("the configured sizes", 120, || has_configured_pool_sizes(pooler));
}

/// `PAUSE` closes a server connection that is still logging in. PgBouncer counts that as a failed
/// login, and rejects clients after `RESUME`.
#[test]
fn hold_does_not_interrupt_a_server_login() {
    let Some((cluster, poolers)) = start(Spec { nodes: 1, ..Spec::steady() }) else { return };
    let (node, pooler) = (&cluster.nodes[0], &poolers[0]);
    set_database_options(&cluster, pooler, "connect_query='SELECT pg_advisory_lock_shared(1)'");

    let locker =
        Sql::connect("127.0.0.1", cluster.address(0).postgresql, LIMIT).expect("a session");
    locker.column("SELECT pg_advisory_lock(1)").expect("the lock is free");
    let (port, at) = (pooler.port, node.rest());
    let query = move || Sql::connect("127.0.0.1", port, LIMIT)?.value("SELECT 1");
    let early = std::thread::spawn(query);
    wait_until("the login to block", 60, || {
        node.sql("SELECT count(*) FROM pg_locks WHERE NOT granted").as_deref() == Some("1")
    });
    let restart = std::thread::spawn(move || http::post(&at, "/restart", "{}"));
    wait_until("the hold", 60, || node.log_count("pausing PgBouncer") > 0);
    std::thread::sleep(Duration::from_millis(300));
    drop(locker);

    assert_eq!(restart.join().expect("the request ends").map(|it| it.0), Some(200));
    wait_until("the end of the hold", 60, || node.log_count("resumed PgBouncer") > 0);
    query().expect("a new client sees no error");
    early.join().expect("the client ends").expect("the waiting client sees no error");
}
