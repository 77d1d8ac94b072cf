//! State shared by a node's flows: configuration, server, journal, and consensus and REST handles.
mod cutover;
mod local_updates;
mod pending_requests;
mod standby;

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use actix::Addr;
use serde_json::Value;
use tokio::sync::{Notify, watch};

use crate::config::local_member::{local_host, member_of};
use crate::consensus::{Consensus, CoreInput, SetMember};
use crate::guard::Guard;
use crate::guard::deadline::SharedDeadline;
use crate::node::state::failures::moment;
use crate::node::state::local::{CopyOutput, LocalState};
use crate::node::state::method_history::TriedMethods;
use crate::node::state::sort_order::SortOrder;
use crate::node::state::tls::TlsState;
use crate::os::clock;
use crate::os::rng::random_id;
use crate::postgres::process::callback::Callbacks;
use crate::postgres::{Connection, Server};
use crate::rest::Interface;
use crate::storage::journal::Journal;
use surus_pure::backoff::Conditions;
use surus_pure::cluster::slots::synchronization::Synchronization;
use surus_pure::cluster::state::Member;
use surus_pure::cluster::{Millis, RaftId};
use surus_pure::config::{Config, Dynamic, PostgresSettings, Postgresql, effective};
use surus_pure::consensus::io::Input;
use surus_pure::node::running_flows::Flows;
use surus_pure::postgres::state::PgState;
use surus_pure::problem::Problem;
use surus_pure::view::{LocalView, MachineView, Reports, View};

pub use pending_requests::{PendingRequests, RestartReply};

/// The node state that flows and their operations can access.
pub struct NodeContext {
    pub id: RaftId,
    /// The most recently loaded configuration file.
    pub config: Arc<std::sync::RwLock<Arc<Config>>>,
    /// The local PostgreSQL server; `None` on a witness.
    pub server: RefCell<Option<Server>>,
    /// The journal of all flows.
    pub journal: RefCell<Journal>,
    /// The consensus actor, which runs on its own thread.
    pub consensus: Addr<Consensus>,
    pub rest: Rc<Interface>,
    pub guarding: GuardState,
    /// The latest cluster view published by consensus.
    pub view: watch::Receiver<Arc<View>>,
    /// Channel that publishes this node's local view to the REST API.
    pub local: watch::Sender<Arc<LocalView>>,
    /// The effective dynamic configuration.
    pub dynamic: watch::Sender<Arc<Dynamic>>,
    /// Notifications that wake the node's tasks.
    pub wake: Wake,
    /// The last observed state of the local PostgreSQL, and this node's in-memory state.
    pub seen: RefCell<LocalState>,
    pub asked: PendingRequests,
    /// Progress of the current or most recent replica build.
    pub copying: RefCell<CopyOutput>,
    /// The replica methods that were used to build this node.
    pub tried_methods: RefCell<TriedMethods>,
    /// The value that Surus sets for synchronous_standby_names. `None` if the operator's value
    /// applies or the value in the files has not been read yet.
    pub sync_names: RefCell<Option<String>>,
    /// The generated certificate, and those of the other members.
    pub tls: RefCell<TlsState>,
    pub sort_order: RefCell<SortOrder>,
    /// Views of the running flows for the REST API, keyed by chart ID.
    pub machines: RefCell<BTreeMap<String, PublishedMachine>>,
    /// State and knowledge of the running flows.
    pub flows: RefCell<Flows>,
    /// The operator's callbacks that are running.
    pub callbacks: RefCell<Callbacks>,
    /// True once the `node` flow has finished or a witness has stopped, so the daemon may exit.
    pub is_over: Cell<bool>,
}

/// The number of the actor that publishes a flow's view, and that view.
pub type PublishedMachine = (u64, MachineView);

/// The guard of this node, and the deadline that it enforces.
pub struct GuardState {
    /// The guard process; `None` until a guard has been found or started.
    pub process: RefCell<Option<Rc<Guard>>>,
    /// The lease deadline, shared with consensus.
    pub deadline: SharedDeadline,
    /// Lock held while finding or starting a guard, as concurrent attempts cannot see each other.
    pub one_at_a_time: Arc<tokio::sync::Mutex<()>>,
    /// True if a flow has disarmed the guard and no flow has armed it since.
    pub disarmed: Cell<bool>,
    /// Time (CLOCK_BOOTTIME, ms) since which a writable leader has been unable to obtain a guard;
    /// `None` if it has one.
    pub missing_since: Cell<Option<Millis>>,
    /// Notified when `process` is replaced by another guard.
    pub changed: Notify,
    /// The executable that runs the guard; defaults to the current executable.
    pub program: OnceCell<PathBuf>,
}

impl GuardState {
    /// See [`Guard::has_suspended`].
    pub(crate) fn has_suspended(&self) -> bool {
        self.process.borrow().as_ref().is_some_and(|guard| guard.has_suspended())
    }

    /// See [`Guard::has_suspended_since`].
    pub(crate) fn has_suspended_since(&self, time: Millis) -> bool {
        self.process.borrow().as_ref().is_some_and(|guard| guard.has_suspended_since(time))
    }

    /// Creates the state for a node that has no guard yet.
    pub fn with(deadline: SharedDeadline) -> GuardState {
        GuardState {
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

/// Notifications that wake the node's tasks.
#[derive(Default)]
pub struct Wake {
    /// Notified when an input of the situation has changed.
    pub cycle: Notify,
    /// Notified when fresh facts about PostgreSQL are needed.
    pub poll: Notify,
    /// Notified when a postmaster may have started.
    pub postmaster: Notify,
    /// True if housekeeping is due in the next HA loop iteration.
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

    /// Returns the dynamic configuration with which this node would create the cluster.
    pub(crate) fn first_config(&self) -> Option<Value> {
        self.with_first_config(Value::clone)
    }

    /// Calls `read` with [`NodeContext::first_config`], without copying it.
    pub(crate) fn with_first_config<T>(&self, read: impl FnOnce(&Value) -> T) -> Option<T> {
        let (seen, config) = (self.seen.borrow(), self.config());
        let adopted = seen.adoption.plan.as_ref().map(|plan| &plan.config);
        adopted.or(config.bootstrap.as_ref().map(|section| &section.dcs)).map(read)
    }

    /// Returns true while the node has data but no replicated configuration. The server's files and
    /// slots must not be changed until then.
    pub(crate) fn awaits_adoption(&self) -> bool {
        self.seen.borrow().adoption.plan.is_some()
    }

    /// Returns the members' reports in `view` as of now.
    pub(crate) fn reports<'a>(&self, view: &'a View) -> Reports<'a> {
        view.reports(clock::now(), self.dynamic().ttl_ms)
    }

    /// Returns true if the member `name` has reported that its PostgreSQL is not running or is
    /// about to stop. A failed connection to that server is then no news.
    pub(crate) fn is_known_down(&self, name: &str) -> bool {
        let view = self.view();
        let heard = view.cluster.member_named(name).and_then(|(id, _)| view.facts.get(&id));
        heard.is_some_and(|heard| heard.facts.leaving || heard.facts.state != PgState::Running)
    }

    /// Returns the restore_command of `postgresql.recovery_conf` or `postgresql.parameters`. The
    /// configuration files of a primary may not contain it.
    pub(crate) fn configured_restore_command(&self) -> Option<String> {
        let (settings, name) = (self.settings(), "restore_command");
        let value = settings.recovery_conf.get(name).or_else(|| settings.parameter(name))?;
        value.as_str().filter(|command| !command.is_empty()).map(str::to_owned)
    }

    /// Returns which logical slots PostgreSQL's own worker synchronizes to this node.
    pub(crate) fn slot_synchronization(&self) -> Synchronization {
        let view = self.view();
        let heard = |id: &RaftId| view.facts.get(id).map(|heard| &*heard.facts);
        Synchronization::new(self.id, &view.cluster, &self.dynamic(), heard)
    }

    /// Returns this node's server.
    ///
    /// # Errors
    /// Returns an error on a witness, which has no server.
    pub fn server(&self) -> Result<Server, Problem> {
        self.own_server().map(|server| self.as_restored(self.without_local_tls(server)))
    }

    fn own_server(&self) -> Result<Server, Problem> {
        self.server.borrow().clone().ok_or_else(|| "a witness does not run PostgreSQL".into())
    }

    /// Returns the server for a start, and uses the configured address and port from now on.
    ///
    /// # Errors
    /// Returns an error on a witness, which has no server.
    pub fn listening_as_configured(&self) -> Result<Server, Problem> {
        let own = self.postgresql()?;
        self.seen.borrow_mut().settings.listens_elsewhere = false;
        self.listening(|at| (at.host, at.port) = (local_host(&own), own.port))
    }

    /// Returns the server, and connects to it on `port` from now on. `port` comes from the lock
    /// file of the running server, because the configured port may have changed since its start. It
    /// is `None` if the lock file contains no port.
    ///
    /// # Errors
    /// Returns an error on a witness, which has no server.
    pub fn listening_at(&self, port: Option<u16>) -> Result<Server, Problem> {
        match port.filter(|port| self.server().is_ok_and(|it| it.connection.port != *port)) {
            Some(port) => self.listening(|at| at.port = port),
            None => self.server(),
        }
    }

    fn listening(&self, change: impl FnOnce(&mut Connection)) -> Result<Server, Problem> {
        let mut server = self.own_server()?;
        change(&mut server.connection);
        *self.server.borrow_mut() = Some(server.clone());
        self.consensus.do_send(SetMember(self.member(), None));
        Ok(self.without_local_tls(server))
    }

    /// Returns the member record published to the other nodes. Until a running PostgreSQL restarts,
    /// the record has the address that it listens on, even if the configuration file has changed.
    pub fn member(&self) -> Member {
        let mut member = member_of(&self.config());
        if self.listens_elsewhere() {
            let known = self.view().cluster.members.get(&self.id).map(|it| it.conn_url.clone());
            // A new daemon may have published the configured URL before it found the server.
            let known = known.filter(|conn_url| *conn_url != member.conn_url);
            member.conn_url = known.or_else(|| self.conn_url_in_use()).unwrap_or(member.conn_url);
        }
        member
    }

    /// Returns the configured URL with the running server's port, or `None` if connect_address uses
    /// a different port than the server listens on.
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
        let (Ok(server), Ok(own)) = (self.own_server(), self.postgresql()) else { return false };
        let at = (server.connection.host, server.connection.port);
        let seen = self.seen.borrow();
        let is_moved = seen.settings.listens_elsewhere || at != (local_host(&own), own.port);
        seen.server.postmaster_alive && is_moved
    }

    /// Returns the `postgresql` section of the configuration file, with the members' certificates.
    ///
    /// # Errors
    /// Returns an error on a witness, which has no such section.
    pub fn postgresql(&self) -> Result<Postgresql, Problem> {
        let own = self.config().postgresql.clone().ok_or("a witness does not run PostgreSQL")?;
        Ok(Postgresql { member_certificates: self.member_certificates(), ..own })
    }

    /// Returns the effective `postgresql` settings of this node.
    pub fn settings(&self) -> PostgresSettings {
        let (config, dynamic) = (self.config(), self.dynamic());
        config.postgresql.as_ref().map(|p| effective(p, &dynamic)).unwrap_or_default()
    }

    pub fn feed_consensus(&self, input: Input) {
        self.consensus.do_send(CoreInput(input));
    }

    /// Logs a warning, unless it has already been logged and its cause has persisted since.
    pub fn warn_once(&self, message: &str) {
        let mut seen = self.seen.borrow_mut();
        if seen.warnings.is_new(message, Instant::now()) {
            tracing::warn!("{message}");
        }
        seen.warned = message.to_owned();
    }

    /// Reports an error that is kept for dumps if `subject` continues to fail.
    pub(crate) fn report_failure(&self, subject: &str, error: &str) {
        self.rest.handle.first_failures().report(subject, error, moment());
    }

    /// Like [`NodeContext::warn_once`], for failed work that is repeated until it succeeds. The
    /// message begins with what has failed, followed by a colon and the cause.
    pub(crate) fn warn_of_failure(&self, message: &str) {
        let action = message.split(": ").next().unwrap_or(message);
        self.report_failure(&action.replace(char::is_numeric, ""), message);
        self.warn_once(message);
    }

    /// Like [`NodeContext::warn_once`], for a failed query that is repeated later. A stop of
    /// PostgreSQL also ends the query's session, which needs no warning.
    pub(crate) fn warn_of_failed_query(&self, message: &str) {
        let is_stopping = self.seen.borrow().is_stopping();
        match is_stopping {
            true => tracing::debug!("{message}"),
            false => self.warn_once(message),
        }
    }

    /// Returns the circumstances whose change ends the delay after a failure.
    pub(crate) fn backoff_conditions(&self) -> Conditions {
        let seen = self.seen.borrow();
        Conditions {
            reloads: seen.reloads,
            config_version: seen.versions.applied.unwrap_or_default(),
            lease_epoch: self.view().cluster.lease.as_ref().map(|lease| lease.epoch),
        }
    }

    /// Reports the `segments` that no running archiver is going to archive.
    pub(crate) fn report_unarchived(&self, segments: &[String]) {
        let first = segments.iter().min().cloned();
        self.seen.borrow_mut().remarks.unarchived_wal = first.map(|first| (first, segments.len()));
    }

    /// Reports `state` as PostgreSQL's state until the returned value is dropped.
    pub fn override_state(self: &Rc<Self>, state: PgState) -> StateOverride {
        let number = random_id();
        self.seen.borrow_mut().shown.doing = Some((number, state));
        self.wake.poll.notify_one();
        StateOverride(self.clone(), number)
    }

    /// Waits until the cluster view changes or `at_most` elapses.
    pub async fn until_view_changes(&self, at_most: Duration) {
        let mut view = self.view.clone();
        view.mark_unchanged();
        tokio::time::timeout(at_most, view.changed()).await.ok();
    }

    /// Takes the failed rewinds and replica methods that are still to be recorded as events.
    pub(crate) fn take_fallbacks(&self) -> Vec<String> {
        std::mem::take(&mut self.seen.borrow_mut().fallbacks)
    }
}

/// Overrides the reported state until an operation finishes or is cancelled.
pub struct StateOverride(Rc<NodeContext>, u64);

impl Drop for StateOverride {
    fn drop(&mut self) {
        // A cancelled operation may be dropped after its successor has started.
        self.0.seen.borrow_mut().shown.doing.take_if(|(number, _)| *number == self.1);
        self.0.wake.poll.notify_one();
    }
}

#[cfg(test)]
mod tests;
