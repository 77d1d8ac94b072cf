//! A fake node for tests. The test sets its cluster view, and neither consensus nor PostgreSQL
//! runs, so its decisions can be observed within milliseconds.
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::{Arc, RwLock};
use std::time::Duration;

use actix::{AsyncContext, Context};
use serde_json::Value;
use tempfile::TempDir;
use tokio::sync::{mpsc, watch};

use crate::consensus::Consensus;
use crate::guard::Guard;
use crate::guard::deadline::lock;
use crate::node::NodeContext;
use crate::node::state::context::{GuardState, PendingRequests, Wake};
use crate::node::state::method_history::TriedMethods;
use crate::node::state::scheduled_restart::ScheduledRestart;
use crate::os::clock;
use crate::postgres::process::callback::Callbacks;
use crate::postgres::testing::{control_data, install};
use crate::postgres::{Connection, Server};
use crate::rest::Interface;
use crate::rest::handle::Handle;
use crate::storage::journal::Journal;
use surus_pure::cluster::RaftId;
use surus_pure::cluster::facts::DataDirectory;
use surus_pure::cluster::facts::Facts;
use surus_pure::cluster::facts::sql::SqlFacts;
use surus_pure::cluster::state::{Decision, HistoryRow, Initialize, Lease, Member, Purpose};
use surus_pure::config::{Dynamic, HostPort, load};
use surus_pure::flow::node::Node;
use surus_pure::machine::{Machine, Record};
use surus_pure::operation::Source;
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::view::{LocalView, ReceivedFacts, View};

const FILE: &str = "scope: demo\nname: n1\nrestapi: {listen: '127.0.0.1:8008'}\n\
    raft: {data_dir: DIR/state, self_addr: '127.0.0.1:2380'}\n\
    postgresql:\n  listen: 127.0.0.1:5432\n  data_dir: DIR/data\n  pgpass: DIR/pgpass\n  \
    authentication: {superuser: {username: boss}, replication: {username: rep}}\n";

/// A fake PostgreSQL 16 that rejects the value `bad` for every setting.
const POSTGRES: &str = r#"name=$(sed -n "s/ = 'bad'$//p" "$4/postgresql.conf" 2> /dev/null)
if test -n "$name"; then
    echo "LOG:  invalid value for parameter \"$name\": \"bad\""
    exit 1
fi
echo 'postgres (PostgreSQL) 16.1'"#;

/// The node n1 with ID 1, and a second member n2. Initially there is no cluster and no leader.
pub struct FakeNode {
    /// The state that the node's flows would share.
    pub context: Rc<NodeContext>,
    /// The node's directory, which contains `surus.yml` and the data directory `data`.
    pub dir: TempDir,
    view: watch::Sender<Arc<View>>,
}

impl FakeNode {
    /// Like [`FakeNode::new`], but with fake binaries and a guard that is armed for lease epoch 3.
    pub fn armed(more: &str) -> FakeNode {
        let node = FakeNode::new(more);
        node.install_programs();
        let guard = Rc::new(Guard::without_process(3, clock::now() + 60_000));
        *node.context.guarding.process.borrow_mut() = Some(guard);
        lock(&node.context.guarding.deadline).epoch = 3;
        node
    }

    /// Creates a node. `more` is appended to its configuration file, inside the `postgresql`
    /// section. `DIR` is replaced by the node's directory.
    pub fn new(more: &str) -> FakeNode {
        let dir = tempfile::tempdir().expect("a directory");
        let root = dir.path();
        let text = format!("{FILE}{more}").replace("DIR", &root.display().to_string());
        let file = root.join("surus.yml");
        std::fs::write(&file, &text).expect("written");
        let config = load(&file, &text, &BTreeMap::new()).expect("the configuration is valid");
        let config = Arc::new(RwLock::new(Arc::new(config)));
        let (view_in, view) = watch::channel(Arc::new(first_view()));
        let (local, local_out) = watch::channel(Arc::new(LocalView::default()));
        let (dynamic, dynamic_out) = watch::channel(Arc::new(Dynamic::default()));
        let requests = mpsc::channel(1).0;
        let handle = Handle::new(config.clone(), view.clone(), local_out, dynamic_out, requests);
        let free = HostPort { host: "127.0.0.1".into(), port: 0 };
        let context = Rc::new(NodeContext {
            id: 1,
            config,
            server: RefCell::new(Some(server(&dir))),
            journal: RefCell::new(Journal::open(&root.join("journal")).expect("the journal opens")),
            consensus: Context::<Consensus>::new().address(),
            rest: Interface::open(handle, &free).expect("a free port"),
            guarding: GuardState::with(Arc::default()),
            view,
            local,
            dynamic,
            wake: Wake::default(),
            seen: RefCell::default(),
            asked: PendingRequests {
                scheduled_restart: RefCell::new(ScheduledRestart::load(root)),
                ..PendingRequests::default()
            },
            copying: RefCell::default(),
            tried_methods: RefCell::new(TriedMethods::load(root)),
            sync_names: RefCell::default(),
            sort_order: RefCell::default(),
            tls: RefCell::default(),
            machines: RefCell::default(),
            flows: RefCell::default(),
            callbacks: RefCell::new(Callbacks::new(root.to_owned(), None)),
            is_over: Cell::new(false),
        });
        FakeNode { context, dir, view: view_in }
    }

    /// Creates a node whose watchdog device is a FIFO. The device is usable while the file returned
    /// by [`FakeNode::read_watchdog`] is open.
    pub fn with_watchdog() -> FakeNode {
        let node =
            FakeNode::new("watchdog: {mode: automatic, driver: testing, device: DIR/pipe}\n");
        let device = node.dir.path().join("pipe");
        rustix::fs::mkfifoat(rustix::fs::CWD, device, 0o600.into()).expect("a pipe");
        node
    }

    /// Opens the read end of the watchdog FIFO.
    pub fn read_watchdog(&self) -> File {
        let device = self.dir.path().join("pipe");
        let opened = OpenOptions::new().read(true).custom_flags(libc::O_NONBLOCK).open(device);
        opened.expect("the FIFO opens")
    }

    /// Simulates a watchdog that an earlier daemon run left active.
    pub fn leave_watchdog_active(&self) {
        let state_dir = self.dir.path().join("pipe.notes/pipe");
        std::fs::create_dir_all(&state_dir).expect("a directory");
        std::fs::write(state_dir.join("state"), "active\n").expect("written");
    }

    /// Creates a cluster with an unreadable control file. Returns the path of its PG_VERSION.
    pub fn has_data(&self) -> PathBuf {
        self.install("pg_controldata", "exit 1");
        let version = self.dir.path().join("data/PG_VERSION");
        std::fs::write(&version, "15").expect("written");
        version
    }

    /// Modifies the view that consensus last published.
    pub fn update_view(&self, change: impl FnOnce(&mut View)) {
        self.view.send_modify(|view| change(Arc::make_mut(view)));
    }

    /// Marks the cluster as initialized and gives the lease to `holder`.
    pub fn lease(&self, holder: RaftId) {
        self.update_view(|view| {
            let system_identifier = String::from("7");
            view.cluster.initialize = Initialize::Done { system_identifier };
            view.cluster.lease = Some(Lease::new(holder, 3, 30_000, Purpose::Lead));
            (view.lease.held, view.lease.epoch) = (holder == 1, 3);
        });
    }

    /// Makes this node the elected lease holder, with the data of a crashed primary.
    pub(crate) fn holds_crashed_primary(&self) {
        self.lease(1);
        let (winner, reason, at) = (Some("n1".into()), String::new(), String::new());
        let decision = Decision { epoch: 3, winner, reason, verdicts: Vec::new(), at };
        self.update_view(|view| view.cluster.decisions.push(decision));
        self.context.seen.borrow_mut().server.data = DataDirectory::Present {
            system_identifier: "7".into(),
            timeline: 1,
            lsn: Lsn(0x300_0060),
            was_primary: true,
            clean: false,
        };
    }

    /// Adds a history row stating that `name` was promoted at `lsn` on timeline `left`.
    pub fn promoted(&self, name: &str, left: u32, lsn: u64) {
        let (reason, timestamp) = (String::new(), String::new());
        let new_leader = name.to_owned();
        let row = HistoryRow { timeline: left, lsn: Lsn(lsn), reason, timestamp, new_leader };
        self.update_view(|view| view.cluster.history.push(row));
    }

    /// Sets the upstream that the node's PostgreSQL is meant to stream from.
    pub fn follow(&self, source: &Source) {
        self.enter_state("following", Node { upstream: Some(source.clone()), ..Node::default() });
    }

    /// Records that the `node` flow is in `state`.
    pub(crate) fn enter_state(&self, state: &str, knowledge: Node) {
        let record = Record {
            seq: 1,
            visit: 1,
            from: None,
            to: state.into(),
            cause: String::new(),
            knowledge,
            chart: String::new(),
        };
        self.context.flows.borrow_mut().update(&Machine::resume(record).0);
    }

    /// Replaces all member reports with `facts`, received just now.
    pub fn receive_facts(&self, facts: Facts) {
        let report = (facts.raft_id, ReceivedFacts { facts: facts.into(), heard_at: clock::now() });
        self.update_view(|view| view.facts = [report].into());
    }

    /// Backdates all reports to the boot of the host, so that they have expired.
    pub(crate) fn expire_reports(&self) {
        self.update_view(|view| view.facts.values_mut().for_each(|report| report.heard_at = 0));
    }

    /// Adds an empty report from this node itself, which sorts before all other reports.
    pub fn receive_own_facts(&self) {
        let own = ReceivedFacts { heard_at: clock::now(), ..ReceivedFacts::default() };
        self.update_view(|view| {
            view.facts.insert(1, own);
        });
    }

    /// Makes this dynamic configuration effective without adding it to the replicated state.
    pub fn configure(&self, config: &Value) {
        self.context.dynamic.send_replace(Arc::new(Dynamic::from_value(Some(config))));
    }

    /// Sets the result of the last PostgreSQL poll.
    pub fn set_sql_facts(&self, sql: SqlFacts) {
        self.context.seen.borrow_mut().server.sql = Some(sql);
    }

    /// Marks PostgreSQL as running and reachable through `login`.
    pub fn runs_at(&self, login: Connection) {
        self.context.server.borrow_mut().as_mut().expect("the node has a server").connection =
            login;
        self.context.seen.borrow_mut().server.postmaster_alive = true;
    }

    /// Simulates a full disk by moving the data directory under /proc, which reports no free space.
    pub fn has_full_disk(&self) {
        let data_dir = PathBuf::from("/proc/sys");
        self.context.server.borrow_mut().as_mut().expect("the node has a server").data_dir =
            data_dir;
    }

    /// Installs fake binaries that only report a version, a control file and rejected settings.
    pub fn install_programs(&self) {
        self.install("postgres", POSTGRES);
        self.install("pg_controldata", &control_data("shut down"));
    }

    /// Installs a shell script in place of the PostgreSQL binary `name`.
    pub fn install(&self, name: &str, script: &str) {
        install(self.dir.path(), name, script);
        let programs = self.dir.path().join("bin");
        self.context.server.borrow_mut().as_mut().expect("the node has a server").bin_dir =
            programs;
    }

    /// Returns true if an HA loop iteration has been requested since the last call.
    pub async fn is_woken(&self) -> bool {
        let notified = self.context.wake.cycle.notified();
        tokio::time::timeout(Duration::ZERO, notified).await.is_ok()
    }
}

/// Returns true if `condition` becomes true within `at_most`.
pub async fn within(at_most: Duration, condition: impl Fn() -> bool) -> bool {
    let polling = async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(at_most, polling).await.is_ok()
}

fn first_view() -> View {
    let member = |id: RaftId| {
        let conn_url = format!("postgres://10.0.0.{id}:5432/postgres");
        (id, Member { name: format!("n{id}"), conn_url, ..Member::default() })
    };
    let mut view = View { own_id: 1, own_name: "n1".into(), ..View::default() };
    view.cluster.members = [member(1), member(2)].into();
    view
}

/// Returns a server at an address where nothing listens.
fn server(dir: &TempDir) -> Server {
    let state_dir = dir.path().join("postgresql");
    std::fs::create_dir(&state_dir).expect("mkdir");
    let connection = Connection { host: "127.0.0.1".into(), port: 1, ..Connection::default() };
    let pgpass = dir.path().join("pgpass");
    Server { state_dir, connection, pgpass, ..Server::example(dir.path()) }
}
