//! Test fixture: a directory for a cluster and its guard, a real PostgreSQL, and their cleanup.
use std::fs;
use std::os::unix::fs::{PermissionsExt, chown};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use surus_host::os::clock;
use tempfile::TempDir;
use tokio::time::sleep;

use crate::prerequisite::{has, has_root, require};
use crate::template;

const BINARIES: &str = "/usr/lib/postgresql/15/bin";

pub fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

pub fn signal(pid: u32, signal: Signal) {
    let pid = Pid::from_raw(pid as i32).expect("a pid is not 0");
    kill_process(pid, signal).ok();
}

pub fn process_exists(pid: u32) -> bool {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    stat.rsplit(')').next().is_some_and(|rest| !rest.trim().is_empty() && !rest.starts_with(" Z"))
}

const POLL_INTERVAL_MS: u64 = 5;

/// Waits for a condition that has no specific time limit.
pub async fn until(what: &str, reached: impl FnMut() -> bool) {
    until_within(what, ms(60_000), reached).await;
}

/// Waits for a condition that would exceed the limit only if the bug under test is present. The
/// limit counts polls rather than elapsed time, so that a stall of the machine costs only one poll.
pub async fn until_within(what: &str, limit: Duration, mut reached: impl FnMut() -> bool) {
    for _ in 0..limit.as_millis() / u128::from(POLL_INTERVAL_MS) {
        if reached() {
            return;
        }
        sleep(ms(POLL_INTERVAL_MS)).await;
    }
    panic!("timed out after {limit:?} waiting for {what}");
}

/// A temporary directory for a cluster and its guard. Any remaining processes are killed on drop.
pub struct TestDir(TempDir);

impl TestDir {
    pub fn new() -> TestDir {
        let home = TempDir::new().expect("a directory");
        fs::set_permissions(home.path(), fs::Permissions::from_mode(0o777))
            .expect("chmod succeeds");
        fs::create_dir(home.path().join("data")).expect("the directory is new");
        TestDir(home)
    }

    pub fn path(&self) -> &Path {
        self.0.path()
    }

    /// Returns every process whose working directory is the data directory.
    pub fn processes(&self) -> Vec<u32> {
        let Ok(data) = self.path().join("data").canonicalize() else { return Vec::new() };
        let pids = fs::read_dir("/proc").expect("/proc is readable").flatten();
        pids.filter_map(|entry| entry.file_name().to_str()?.parse().ok())
            .filter(|pid| fs::read_link(format!("/proc/{pid}/cwd")).is_ok_and(|cwd| cwd == data))
            .collect()
    }
}

impl Drop for TestDir {
    fn drop(&mut self) {
        let pid = fs::read_to_string(self.path().join("guard.pid")).unwrap_or_default();
        let guard = pid.lines().next().and_then(|pid| pid.parse().ok());
        for pid in self.processes().into_iter().chain(guard) {
            signal(pid, Signal::KILL);
        }
    }
}

/// A PostgreSQL server in a test directory. It runs as the postgres user if the test runs as root.
pub struct Postgres<'a> {
    pub home: &'a TestDir,
    pub server: Child,
}

pub fn as_postgres(program: &str) -> Command {
    let mut command = Command::new(format!("{BINARIES}/{program}"));
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    if let Some((uid, gid)) = owner() {
        command.uid(uid).gid(gid);
    }
    command
}

/// Returns the uid and gid of `postgres` if the test runs as root.
pub fn owner() -> Option<(u32, u32)> {
    let users = fs::read_to_string("/etc/passwd").ok()?;
    let line = users.lines().find(|line| line.starts_with("postgres:"))?;
    let fields: Vec<&str> = line.split(':').collect();
    let ids = (fields[2].parse().ok()?, fields[3].parse().ok()?);
    rustix::process::getuid().is_root().then_some(ids)
}

/// Like [`owner`], for a test whose prerequisites are root and that OS user.
pub fn required_owner() -> Option<(u32, u32)> {
    has_root().then(|| require("postgresql", owner().ok_or("there is no OS user postgres")))?
}

/// Returns true if PostgreSQL is installed. PostgreSQL is a prerequisite of the test.
pub fn is_installed() -> bool {
    has("postgresql", Path::new(BINARIES).is_dir(), &format!("{BINARIES} does not exist"))
}

pub fn create_cluster(home: &TestDir) {
    let data = home.path().join("data");
    if let Some((uid, gid)) = owner() {
        chown(&data, Some(uid), Some(gid)).expect("we are root");
    }
    let mut initdb = as_postgres("initdb");
    initdb.arg("-D").arg(&data).args(["-U", "postgres", "-A", "trust", "--no-sync"]);
    assert!(initdb.current_dir("/").status().expect("initdb runs").success());
}

/// Removes empty lock files. A server that is killed during startup can leave lock files without a
/// PID, which prevent any other server from starting.
fn remove_empty_locks(home: &TestDir) {
    for lock in ["data/postmaster.pid", ".s.PGSQL.5432.lock"] {
        let lock = home.path().join(lock);
        if fs::metadata(&lock).is_ok_and(|lock| lock.len() == 0) {
            fs::remove_file(lock).expect("the lock file can be removed");
        }
    }
}

pub fn launch(home: &TestDir) -> Child {
    remove_empty_locks(home);
    let mut server = as_postgres("postgres");
    server.current_dir("/").arg("-D").arg(home.path().join("data")).args([
        "-c",
        "listen_addresses=",
        "-c",
        "fsync=off",
    ]);
    server.arg("-c").arg(format!("unix_socket_directories={}", home.path().display()));
    server.process_group(0).spawn().expect("postgres runs")
}

impl Postgres<'_> {
    pub async fn start(home: &TestDir) -> Postgres<'_> {
        let initdb = async { create_cluster(home) };
        template::copy_or_create(Path::new(BINARIES), &home.path().join("data"), initdb).await;
        let postgres = Postgres { home, server: launch(home) };
        let started = Instant::now();
        while postgres.connect().await.is_err() {
            assert!(started.elapsed() < ms(90_000), "PostgreSQL starts");
            sleep(ms(20)).await;
        }
        let client = postgres.connect().await.expect("PostgreSQL accepts connections");
        client.batch_execute("CREATE TABLE t (n bigint)").await.expect("the table is created");
        postgres
    }

    pub async fn connect(&self) -> Result<tokio_postgres::Client, tokio_postgres::Error> {
        let socket = self.home.path().display();
        let (client, connection) =
            tokio_postgres::connect(&format!("host={socket} user=postgres"), tokio_postgres::NoTls)
                .await?;
        tokio::spawn(connection);
        Ok(client)
    }

    /// Commits continuously until a commit fails. Stores in `last` the time at which the last
    /// acknowledged commit was sent, because its response may be read much later.
    pub async fn write(&self, last: Arc<AtomicU64>) {
        let client = self.connect().await.expect("PostgreSQL accepts connections");
        tokio::spawn(async move {
            loop {
                let sent = clock::now();
                if client.execute("INSERT INTO t VALUES (1)", &[]).await.is_err() {
                    return;
                }
                last.fetch_max(sent, SeqCst);
            }
        });
    }

    /// Starts a backend that runs a CPU-bound query.
    pub async fn start_busy_backend(&self) {
        let client = self.connect().await.expect("PostgreSQL accepts connections");
        tokio::spawn(async move {
            // In a FROM clause, the function would write its rows to a temporary file.
            let query = "SELECT count(*) FROM (SELECT generate_series(1, 1000000000000)) n";
            client.execute(query, &[]).await.ok();
        });
    }
}

impl Drop for Postgres<'_> {
    fn drop(&mut self) {
        self.home.processes().into_iter().for_each(|pid| signal(pid, Signal::KILL));
        self.server.kill().ok();
        self.server.wait().ok();
    }
}

/// Starts a fake server: a process named `postgres` with the given working directory.
pub fn fake_server(home: &TestDir, dir: &Path) -> Child {
    let program = home.path().join("postgres");
    fs::copy("/bin/sleep", &program).expect("the binary can be copied");
    wait_for_process_name(
        Command::new(program).arg("600").current_dir(dir).spawn().expect("the fake server starts"),
    )
}

/// Waits until the kernel reports the process name as `postgres`, shortly after the start.
pub fn wait_for_process_name(server: Child) -> Child {
    let name = format!("/proc/{}/comm", server.id());
    while fs::read_to_string(&name).expect("the process is running") != "postgres\n" {
        std::thread::yield_now();
    }
    server
}
