//! The values that the flows of one node share: configuration, server, journal, and the ways to
//! consensus and REST.
mod pending_requests;

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use actix::Addr;
use tokio::sync::{Notify, watch};

use crate::config::local_member::{local_host, member_of};
use crate::consensus::{Consensus, SetMember, Tell};
use crate::guard::Guard;
use crate::guard::deadline::SharedDeadline;
use crate::node::provision::method_history::TriedMethods;
use crate::node::state::local::{CopyOutput, LocalState};
use crate::os::clock;
use crate::os::rng::random_id;
use crate::postgres::process::callback::Callbacks;
use crate::postgres::{Connection, Server};
use crate::rest::Interface;
use crate::storage::journal::Journal;
use surus_pure::cluster::state::Member;
use surus_pure::cluster::{Millis, RaftId};
use surus_pure::config::{Config, Dynamic, PostgresSettings, Postgresql, effective};
use surus_pure::consensus::io::Input;
use surus_pure::node::running_flows::Flows;
use surus_pure::postgres::state::PgState;
use surus_pure::problem::Problem;
use surus_pure::view::{LocalView, MachineView, Reports, View};

pub use pending_requests::{Asked, RestartReply};

/// The node as its flows and their operations see it.
pub struct NodeContext {
    /// Raft id of this node.
    pub id: RaftId,
    /// The configuration file, as it was read last.
    pub config: Arc<std::sync::RwLock<Arc<Config>>>,
    /// The local PostgreSQL server; `None` on a witness.
    pub server: RefCell<Option<Server>>,
    /// The journal of all flows.
    pub journal: RefCell<Journal>,
    /// The consensus, on a thread of its own.
    pub consensus: Addr<Consensus>,
    /// The REST interface.
    pub rest: Rc<Interface>,
    /// The guard of this node.
    pub guarding: Guarding,
    /// The latest view of the cluster, as the consensus published it.
    pub view: watch::Receiver<Arc<View>>,
    /// Channel of the view of this node that REST shows.
    pub local: watch::Sender<Arc<LocalView>>,
    /// The dynamic configuration in force.
    pub dynamic: watch::Sender<Arc<Dynamic>>,
    /// Events that end a pause of the node's tasks.
    pub wake: Wake,
    /// State of the local PostgreSQL as last observed, and notes on the work of this node.
    pub seen: RefCell<LocalState>,
    /// Orders of operators that are not carried out yet.
    pub asked: Asked,
    /// Progress of the copy that is being made, or was made last.
    pub copying: RefCell<CopyOutput>,
    /// The replica methods by which this node was copied.
    pub tried_methods: RefCell<TriedMethods>,
    /// The value that Surus gives synchronous_standby_names; `None`: the operator's counts, or the
    /// one in the files was not read yet.
    pub sync_names: RefCell<Option<String>>,
    /// Views of the running flows for REST, by the id of the chart.
    pub machines: RefCell<BTreeMap<String, Shown>>,
    /// State and knowledge of the running flows.
    pub flows: RefCell<Flows>,
    /// The operator's callbacks that run.
    pub callbacks: RefCell<Callbacks>,
    /// True when the node's own flow has ended, or a witness has stopped: the daemon may exit.
    pub is_over: Cell<bool>,
}

/// The view of a flow, and the number of the actor that shows it.
pub type Shown = (u64, MachineView);

/// The guard of this node, and the deadline that it enforces.
pub struct Guarding {
    /// The guard process; `None` until one was found or started.
    pub process: RefCell<Option<Rc<Guard>>>,
    /// Deadline of the lease, shared with the consensus.
    pub deadline: SharedDeadline,
    /// Held while a guard is searched for or started: two at once would not know of each other.
    pub one_at_a_time: Arc<tokio::sync::Mutex<()>>,
    /// True when a flow has disarmed the guard, and none has armed it since.
    pub disarmed: Cell<bool>,
    /// Time (CLOCK_BOOTTIME, ms) since which no guard can be had for a leader that writes; `None`: it has
    /// one.
    pub missing_since: Cell<Option<Millis>>,
    /// Notified when `process` has become another guard.
    pub changed: Notify,
    /// The program that runs the guard; without one this very program.
    pub program: OnceCell<PathBuf>,
}

impl Guarding {
    /// A node without a guard yet.
    pub fn with(deadline: SharedDeadline) -> Guarding {
        Guarding {
            process: RefCell::new(None),
            deadline,
            one_at_a_time: Arc::default(),
            disarmed: Cell::default(),
            missing_since: Cell::default(),
            changed: Notify::new(),
            program: OnceCell::new(),
        }
    }
}

/// Events that end a pause of the node's tasks.
#[derive(Default)]
pub struct Wake {
    /// A value that the situation is computed from has changed.
    pub cycle: Notify,
    /// Fresh facts about PostgreSQL are needed.
    pub poll: Notify,
    /// A postmaster may have started.
    pub postmaster: Notify,
    /// True: the housekeeping is due with the next cycle.
    pub housekeeping: Cell<bool>,
}

impl NodeContext {
    pub fn config(&self) -> Arc<Config> {
        self.config.read().unwrap_or_else(|poisoned| poisoned.into_inner()).clone()
    }

    pub fn dynamic(&self) -> Arc<Dynamic> {
        self.dynamic.borrow().clone()
    }

    pub fn view(&self) -> Arc<View> {
        self.view.borrow().clone()
    }

    /// Returns the members' reports in `view` as of now.
    pub(crate) fn reports<'a>(&self, view: &'a View) -> Reports<'a> {
        view.reports(clock::now(), self.dynamic().ttl_ms)
    }

    /// The server of this node.
    ///
    /// # Errors
    /// On a witness, which has none.
    pub fn server(&self) -> Result<Server, Problem> {
        self.server.borrow().clone().ok_or_else(|| "a witness has no PostgreSQL".into())
    }

    /// The server, to be started: from now on it is reached at the configured address and port.
    ///
    /// # Errors
    /// On a witness, which has none.
    pub fn listening_as_configured(&self) -> Result<Server, Problem> {
        let own = self.postgresql()?;
        self.seen.borrow_mut().settings.listens_elsewhere = false;
        self.listening(|at| (at.host, at.port) = (local_host(&own), own.port))
    }

    /// The server, found running with this port in its lock file: from now on it is reached there, as the file may have
    /// got another one since it was started. `None`: the lock file does not say.
    ///
    /// # Errors
    /// On a witness, which has none.
    pub fn listening_at(&self, port: Option<u16>) -> Result<Server, Problem> {
        match port.filter(|port| self.server().is_ok_and(|it| it.connection.port != *port)) {
            Some(port) => self.listening(|at| at.port = port),
            None => self.server(),
        }
    }

    fn listening(&self, change: impl FnOnce(&mut Connection)) -> Result<Server, Problem> {
        let mut server = self.server()?;
        change(&mut server.connection);
        *self.server.borrow_mut() = Some(server.clone());
        self.consensus.do_send(SetMember(self.member(), None));
        Ok(server)
    }

    /// The member that others see. They reach a running PostgreSQL where it listens until it is started
    /// anew, whatever the file says by now.
    pub fn member(&self) -> Member {
        let mut member = member_of(&self.config());
        if self.listens_elsewhere() {
            let known = self.view().cluster.members.get(&self.id).map(|it| it.conn_url.clone());
            // A daemon that has just started may have told the file's before it found the server.
            let known = known.filter(|conn_url| *conn_url != member.conn_url);
            member.conn_url = known.or_else(|| self.conn_url_in_use()).unwrap_or(member.conn_url);
        }
        member
    }

    /// The file's URL with the port of the running server; `None` where others come by a port of their own.
    fn conn_url_in_use(&self) -> Option<String> {
        let mut config = (*self.config()).clone();
        let own = config.postgresql.as_mut()?;
        if own.connect_address.port != own.port {
            return None;
        }
        own.connect_address.port = self.server().ok()?.connection.port;
        Some(member_of(&config).conn_url)
    }

    fn listens_elsewhere(&self) -> bool {
        let (Ok(server), Ok(own)) = (self.server(), self.postgresql()) else { return false };
        let at = (server.connection.host, server.connection.port);
        let seen = self.seen.borrow();
        let is_moved = seen.settings.listens_elsewhere || at != (local_host(&own), own.port);
        seen.server.postmaster_alive && is_moved
    }

    /// The file's `postgresql` section.
    ///
    /// # Errors
    /// On a witness, which has none.
    pub fn postgresql(&self) -> Result<Postgresql, Problem> {
        self.config().postgresql.clone().ok_or_else(|| "a witness has no PostgreSQL".into())
    }

    /// The `postgresql` settings in force on this node.
    pub fn settings(&self) -> PostgresSettings {
        let (config, dynamic) = (self.config(), self.dynamic());
        config.postgresql.as_ref().map(|p| effective(p, &dynamic)).unwrap_or_default()
    }

    pub fn feed_consensus(&self, input: Input) {
        self.consensus.do_send(Tell(input));
    }

    /// Logs a warning, unless it was logged before and its cause has lasted since then.
    pub fn warn_once(&self, sentence: &str) {
        let mut seen = self.seen.borrow_mut();
        if seen.warnings.is_new(sentence, Instant::now()) {
            tracing::warn!("{sentence}");
        }
        seen.warned = sentence.to_owned();
    }

    /// Shows this state of PostgreSQL until the result is dropped.
    pub fn doing(self: &Rc<Self>, state: PgState) -> StateOverride {
        let number = random_id();
        self.seen.borrow_mut().shown.doing = Some((number, state));
        self.wake.poll.notify_one();
        StateOverride(self.clone(), number)
    }

    /// Pauses until the cluster's view changes, or for `at_most`.
    pub async fn until_view_changes(&self, at_most: Duration) {
        let mut view = self.view.clone();
        view.mark_unchanged();
        tokio::time::timeout(at_most, view.changed()).await.ok();
    }
}

/// The state that is shown while an operation runs; ends with it, also when it is cancelled.
pub struct StateOverride(Rc<NodeContext>, u64);

impl Drop for StateOverride {
    fn drop(&mut self) {
        // A cancelled operation ends when its successor may have begun.
        self.0.seen.borrow_mut().shown.doing.take_if(|(number, _)| *number == self.1);
        self.0.wake.poll.notify_one();
    }
}

#[cfg(test)]
mod tests;
