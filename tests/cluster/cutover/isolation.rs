//! Observes that the temporary servers of a restore, a drill or an upgrade act on nothing.
//!
//! The cluster gets a subscription, a background worker and an archive command, and an observer
//! notes which server uses each. The observer reads no setting. It samples the processes, so it may
//! miss a short action, but it attributes none to the wrong server.
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::JoinHandle;
use std::time::Duration;

use serde_json::{Value, json};

use super::fixture::run;
use crate::harness::cluster::Cluster;
use crate::harness::process;

const SAMPLE_INTERVAL: Duration = Duration::from_millis(20);
/// The file to which each run of archive_command appends the identity of its server.
const ARCHIVERS: &str = "archivers";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Action {
    Archives,
    ConnectsToPublisher,
    ListensOnTcp,
    RunsAutovacuum,
    RunsBackgroundWorker,
    ListensOnPublicSocket,
}

/// Configures a planned cluster. The worker of pg_prewarm stands in for a job scheduler.
pub fn equip(cluster: &Cluster) {
    let log = cluster.root().join(ARCHIVERS);
    fs::write(&log, "").expect("create the file");
    fs::set_permissions(&log, fs::Permissions::from_mode(0o666)).expect("chmod");
    for (k, node) in cluster.nodes.iter().enumerate() {
        let text = fs::read_to_string(node.config()).expect("read the configuration file");
        let file: Value = serde_json::from_str(&text).expect("JSON");
        let own = file["postgresql"]["parameters"]["archive_command"].as_str().expect("a command");
        let command = format!("echo $(head -3 postmaster.pid) >> {}; {own}", log.display());
        let parameters =
            json!({"archive_command": command, "shared_preload_libraries": "pg_prewarm"});
        cluster.edit(k, &json!({"postgresql": {"parameters": parameters}}));
    }
}

pub struct Observer {
    /// Dropping the sender ends the thread.
    running: mpsc::Sender<()>,
    thread: JoinHandle<Record>,
}

impl Observer {
    /// Subscribes the leader of an equipped cluster to a publisher that never responds.
    pub fn start(cluster: &Cluster, leader: usize) -> Observer {
        let root = cluster.root();
        let socket = root.join(".s.PGSQL.5432");
        let publisher = UnixListener::bind(&socket).expect("create the socket");
        publisher.set_nonblocking(true).expect("a valid socket");
        fs::set_permissions(&socket, fs::Permissions::from_mode(0o777)).expect("chmod");
        let source = format!("CONNECTION 'host={} port=5432' PUBLICATION news", root.display());
        run(cluster, leader, &format!("CREATE SUBSCRIPTION news {source} WITH (connect = off)"));
        run(cluster, leader, "ALTER SUBSCRIPTION news ENABLE");
        let (running, ended) = mpsc::channel();
        let thread = std::thread::spawn(move || {
            let mut record = Record::default();
            while ended.recv_timeout(SAMPLE_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                record.sample(&root, &publisher);
            }
            let archivers = fs::read_to_string(root.join(ARCHIVERS)).expect("read the file");
            archivers.lines().for_each(|server| record.note(server, Action::Archives));
            record
        });
        Observer { running, thread }
    }

    /// Checks that no temporary server has acted, and that the servers in service have.
    #[track_caller]
    pub fn assert_isolated(self) {
        drop(self.running);
        let Record { temporary, actions, .. } = self.thread.join().expect("the observer succeeds");
        assert!(!temporary.is_empty(), "no temporary server was seen");
        let (escaped, in_service): (Vec<_>, Vec<_>) =
            actions.iter().partition(|(server, _)| temporary.contains_key(*server));
        let escaped: Vec<_> = escaped.iter().map(|(id, did)| (&temporary[*id], did)).collect();
        assert!(escaped.is_empty(), "temporary servers have acted: {escaped:#?}");
        for wanted in [
            Action::Archives,
            Action::ConnectsToPublisher,
            Action::ListensOnTcp,
            Action::RunsAutovacuum,
            Action::RunsBackgroundWorker,
        ] {
            let is_seen = in_service.iter().any(|(_, did)| did.contains(&wanted));
            assert!(is_seen, "{wanted:?} was not observed on any server in service");
        }
    }
}

/// A server is identified by the PID, the directory and the start time in its lock file.
#[derive(Default)]
struct Record {
    /// The command line of each server that runs for an upgrade or on unreleased restored data.
    temporary: BTreeMap<String, String>,
    actions: BTreeMap<String, BTreeSet<Action>>,
    /// A subscription waits on its open connection instead of retrying.
    subscribers: Vec<UnixStream>,
}

impl Record {
    fn note(&mut self, server: &str, action: Action) {
        self.actions.entry(server.to_owned()).or_default().insert(action);
    }

    fn sample(&mut self, root: &Path, publisher: &UnixListener) {
        while let Ok((stream, _)) = publisher.accept() {
            let peer = rustix::net::sockopt::socket_peercred(&stream).expect("a local peer");
            let lock = lock_file(peer.pid.as_raw_nonzero().get());
            self.note(&identity(&lock), Action::ConnectsToPublisher);
            self.subscribers.push(stream);
        }
        let entries = fs::read_dir("/proc").expect("read /proc").flatten();
        for pid in entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()) {
            if fs::read_link(working_dir(pid)).is_ok_and(|dir| dir.starts_with(root)) {
                self.sample_process(pid);
            }
        }
    }

    fn sample_process(&mut self, pid: i32) {
        let (lock, title) = (lock_file(pid), process::title(pid));
        let server = identity(&lock);
        if title.starts_with("postgres: ") && title.contains("autoprewarm") {
            self.note(&server, Action::RunsBackgroundWorker);
        } else if title.starts_with("postgres: ") && title.contains("autovacuum") {
            self.note(&server, Action::RunsAutovacuum);
        } else if lock.len() >= 3 && lock[0] == pid.to_string() {
            if has_tcp_socket(pid) {
                self.note(&server, Action::ListensOnTcp);
            }
            if has_public_socket(&lock) {
                self.note(&server, Action::ListensOnPublicSocket);
            }
            if title.contains(" -b ") || working_dir(pid).join("surus_restore.json").exists() {
                self.temporary.entry(server).or_insert(title);
            }
        }
    }
}

fn working_dir(pid: i32) -> PathBuf {
    format!("/proc/{pid}/cwd").into()
}

/// Returns the lines of the lock file of the server to which a process belongs.
fn lock_file(pid: i32) -> Vec<String> {
    let text = fs::read_to_string(working_dir(pid).join("postmaster.pid")).unwrap_or_default();
    text.lines().map(str::to_owned).collect()
}

fn identity(lock: &[String]) -> String {
    lock[..lock.len().min(3)].join(" ")
}

fn has_tcp_socket(pid: i32) -> bool {
    let mut descriptors = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
    descriptors.any(|entry| {
        let mut protocol = [0_u8; 32];
        let read = rustix::fs::getxattr(entry.path(), "system.sockprotoname", &mut protocol[..]);
        read.is_ok() && protocol.starts_with(b"TCP")
    })
}

/// Returns true if the permissions of the server's Unix socket admit other OS users.
fn has_public_socket(lock: &[String]) -> bool {
    let [_, _, _, port, dir, ..] = lock else { return false };
    let socket = fs::metadata(format!("{dir}/.s.PGSQL.{port}"));
    !dir.is_empty() && socket.is_ok_and(|it| it.permissions().mode() & 0o077 != 0)
}
