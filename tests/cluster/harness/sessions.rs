//! Many sessions that give a server the load of a production system. They write nothing.
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::thread::JoinHandle;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};
use tokio_postgres::{Client, NoTls};

use super::cluster::{Address, Cluster, wait_until};

/// A role that logs in without a password, because thousands of SCRAM logins take minutes.
const ROLE: &str = "application";
const POLL_INTERVAL: Duration = Duration::from_millis(500);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(20);
/// The number of concurrent logins.
const LOGINS_MAX: usize = 8;

/// The work of the active sessions.
#[derive(Clone, Copy)]
pub struct Load {
    pub sessions: usize,
    /// The number of sessions that run queries. They are the last ones to connect.
    pub active: usize,
    /// The number of rows that each query counts.
    pub rows: u64,
    pub pause: Duration,
}

#[derive(Default)]
struct Shared {
    /// The node to which the sessions connect.
    node: AtomicUsize,
    is_loaded: AtomicBool,
    stop: AtomicBool,
    open: AtomicUsize,
    ended: AtomicUsize,
}

/// Sessions that reconnect when they end, until this value is dropped.
pub struct Sessions {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

impl Sessions {
    /// Returns the settings of a node's file that admit this many sessions.
    pub fn settings(sessions: usize) -> Value {
        let parameters = json!({ "max_connections": sessions + 150, "jit": "off" });
        let pg_hba = [
            &format!("host all {ROLE} all trust"),
            "host replication replicator all scram-sha-256",
            "host all all all scram-sha-256",
        ];
        json!({ "bootstrap": {
            "dcs": { "postgresql": { "parameters": parameters } },
            "pg_hba": pg_hba,
        } })
    }

    /// Opens the sessions on the primary, and returns when all are open. They are idle at first.
    pub fn open(cluster: &Cluster, primary: usize, load: Load) -> Sessions {
        let create = format!("CREATE ROLE {ROLE} LOGIN");
        cluster.nodes[primary].column(&create).expect("the primary creates the role");
        let shared = Arc::new(Shared { node: primary.into(), ..Shared::default() });
        let (nodes, own) = (cluster.addresses(), shared.clone());
        let thread = Some(std::thread::spawn(move || run(nodes.into(), &own, load)));
        wait_until("all sessions to open", 300, || shared.open.load(SeqCst) == load.sessions);
        Sessions { shared, thread }
    }

    /// Lets the active sessions run their queries, or makes them idle.
    pub fn set_loaded(&self, is_loaded: bool) {
        self.shared.is_loaded.store(is_loaded, SeqCst);
    }

    /// Moves all sessions to this node, unless they are there already.
    pub fn follow(&self, node: usize) {
        self.shared.node.store(node, SeqCst);
    }

    pub fn count_open(&self) -> usize {
        self.shared.open.load(SeqCst)
    }

    /// Returns the number of sessions that have ended so far.
    pub fn count_ended(&self) -> usize {
        self.shared.ended.load(SeqCst)
    }
}

impl Drop for Sessions {
    fn drop(&mut self) {
        self.shared.stop.store(true, SeqCst);
        self.thread.take().map(JoinHandle::join);
    }
}

fn run(nodes: Arc<[Address]>, shared: &Arc<Shared>, load: Load) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.expect("a runtime").block_on(async {
        let logins = Arc::new(Semaphore::new(LOGINS_MAX));
        for number in 0..load.sessions {
            let load = (number >= load.sessions - load.active).then_some(load);
            tokio::spawn(keep_session(nodes.clone(), shared.clone(), logins.clone(), load));
        }
        while !shared.stop.load(SeqCst) {
            sleep(POLL_INTERVAL).await;
        }
    });
}

async fn keep_session(
    nodes: Arc<[Address]>,
    shared: Arc<Shared>,
    logins: Arc<Semaphore>,
    load: Option<Load>,
) {
    loop {
        let login = logins.acquire().await;
        let node = shared.node.load(SeqCst);
        let has_moved = async || {
            while shared.node.load(SeqCst) == node {
                sleep(POLL_INTERVAL).await;
            }
        };
        let mut config = tokio_postgres::Config::new();
        config.host(&nodes[node].host).port(nodes[node].postgresql).user(ROLE).dbname("postgres");
        let connected = tokio::select! {
            connected = timeout(CONNECT_TIMEOUT, config.connect(NoTls)) => connected,
            () = has_moved() => continue,
        };
        let Ok(Ok((client, connection))) = connected else {
            sleep(POLL_INTERVAL).await;
            continue;
        };
        drop(login);
        shared.open.fetch_add(1, SeqCst);
        tokio::select! {
            _ = connection => {}
            () = has_moved() => {}
            () = work(&client, &shared, load) => {}
        }
        shared.open.fetch_sub(1, SeqCst);
        shared.ended.fetch_add(1, SeqCst);
    }
}

/// Runs the queries of an active session, and never returns.
async fn work(client: &Client, shared: &Shared, load: Option<Load>) {
    let Some(Load { rows, pause, .. }) = load else { return std::future::pending().await };
    // In a FROM clause, the function would write its rows to a temporary file.
    let query = format!("SELECT count(*) FROM (SELECT generate_series(1, {rows})) n");
    loop {
        let has_run = shared.is_loaded.load(SeqCst) && client.simple_query(&query).await.is_ok();
        sleep(if has_run { pause } else { POLL_INTERVAL }).await;
    }
}
