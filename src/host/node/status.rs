//! Reports this node's state: facts for other members, and views and messages for the REST API.
mod bootstrap_facts;

use std::sync::Arc;

use crate::config::local_member;
use crate::guard::deadline::lock;
use crate::guard::watchdog_device;
use crate::node::provision::progress;
use crate::node::slots::logical;
use crate::node::state::context::{NodeContext, PublishedMachine};
use crate::node::state::local::LocalState;
use crate::os::clock;
use bootstrap_facts::BootstrapFacts;
use surus_pure::api::snapshot::Snapshot;
use surus_pure::chart::Name;
use surus_pure::cluster::consistency;
use surus_pure::cluster::facts::failure::{Failure, FailureKind};
use surus_pure::cluster::facts::{DataDirectory, Facts, Phase};
use surus_pure::cluster::failover::health::report::add_outage;
use surus_pure::cluster::failover::promotion_progress::has_declined;
use surus_pure::cluster::slots::retention::retains_old_wal;
use surus_pure::cluster::state::{ClusterState, Purpose};
use surus_pure::cluster::{Millis, NEVER};
use surus_pure::consensus::io::Input;
use surus_pure::flow::cutover::Cutover;
use surus_pure::flow::node::{Node, State};
use surus_pure::machine::Flow;
use surus_pure::node::status::{self, why_blocked};
use surus_pure::postgres::state::{PgState, Role};
use surus_pure::view::{LocalView, MachineView, WatchdogView};
use surus_pure::why::wait::waiting_flow;

/// Returns the wall-clock time of the last `pre_promote` failure, as long as that failure prevents
/// this node from leading.
fn declined(seen: &LocalState, ttl_ms: u64) -> Option<String> {
    let (at, wall) = seen.pre_promote_failed.as_ref()?;
    has_declined(*at, ttl_ms, clock::now()).then(|| wall.clone())
}

/// Adds the facts that an idle member's report omits.
fn add_activities(facts: &mut Facts, seen: &LocalState) {
    facts.wal_space = seen.wal_space.filter(|_| facts.sql.as_ref().is_some_and(retains_old_wal));
    facts.wal_end = seen.server.wal_end;
    let is_primary = facts.sql.as_ref().is_some_and(|sql| !sql.in_recovery);
    facts.unlogged_rows = is_primary.then_some(seen.server.unlogged_rows);
    if let Some(activity) = &seen.remote_hosts.activity {
        facts.remote_activity = Some(activity.clone());
        facts.unlisted_primary_responds = seen.remote_hosts.unlisted.responds();
    }
    facts.step = crate::progress::current();
    facts.supervision = seen.standby.activity();
    seen.preparation.describe(facts, clock::now());
    facts.sqlstate = seen.server.sqlstate.clone().filter(|_| facts.sql_failure.is_some());
    facts.lacks_confirmation = seen.server.failures.confirmations.have_stopped;
    facts.waiting_commits = seen.server.failures.waiting_commits.filter(|_| facts.sql.is_some());
    seen.server.outages.values().for_each(|outage| add_outage(facts, outage.clone()));
    seen.remarks.add_events(facts, clock::now());
}

/// Adds the error that applies now to a report. `cluster` is the system identifier.
fn add_failure(facts: &mut Facts, seen: &mut LocalState, cluster: Option<&str>) {
    let (failures, attempt) = (&mut seen.server.failures, &seen.shown.failure);
    failures.is_superseded |= facts.step.is_some_and(|it| it.is_progressing());
    let stalled = failures.build_stalled.as_ref().map(|it| it.sentence.clone());
    let (kind, error) = match (&failures.start, &failures.wal_removed) {
        _ if seen.node_state == Some(State::Blocked) => {
            (FailureKind::Blocked, Some(why_blocked(&facts.data, cluster)))
        }
        // A replica build replaces the unusable data. Build errors are reported separately.
        _ if stalled.is_some() || facts.build.is_some() => (FailureKind::BuildStalled, stalled),
        (None, Some(removed)) => (FailureKind::WalRemoved, Some(removed.sentence.clone())),
        (None, None) if attempt.is_empty() => (FailureKind::Streaming, failures.streaming.clone()),
        (start, _) if failures.is_superseded => {
            let error = if attempt.is_empty() { start.clone() } else { Some(attempt.clone()) };
            (FailureKind::Superseded, error)
        }
        (Some(start), _) if attempt.is_empty() || attempt == start => {
            (FailureKind::Start, Some(start.clone()))
        }
        _ => (FailureKind::Other, Some(attempt.clone())),
    };
    facts.failure = error.map(|error| Failure { kind, error });
}

/// Adds the evidence that a standby cannot follow its source to a report.
fn add_contradictions(facts: &mut Facts, seen: &LocalState, cluster: &ClusterState) {
    let mut known = seen.server.contradictions.clone();
    if let Some(fault) = seen.server.failures.source.as_ref().filter(|_| cluster.standby.is_some())
    {
        fault.add_to(facts, &mut known);
    }
    consistency::add_to_report(&known, cluster, facts);
}

impl NodeContext {
    /// Returns true if the node is tagged `nofailover` or has failover priority 0.
    pub fn never_leads(&self) -> bool {
        self.config().tags.nofailover()
    }

    /// Returns this node's current facts for local decisions.
    pub(crate) fn own_facts(&self) -> Facts {
        let view = self.view();
        self.observe(0).completed_from(view.facts.get(&self.id).map(|report| &*report.facts))
    }

    /// Passes a report to the consensus. `round` is the round that requested it, or 0 if none did.
    pub(crate) fn send_report(&self, round: u64) {
        self.feed_consensus(Input::Local(Box::new(self.observe(round))));
    }

    /// Returns the daemon's part of a report. The function is private, because a decision without
    /// the consensus's part would miss the hold of a promotion (P1).
    fn observe(&self, round: u64) -> Facts {
        let config = self.config();
        // To the cluster, an isolated server does not run.
        let is_isolated = self.is_isolated();
        let state = if is_isolated { PgState::Stopped } else { self.pg_state() };
        let first = self.with_first_config(BootstrapFacts::of);
        let build = progress::progress(self);
        let (logical_slots_ready, slot_copies) =
            (logical::count_ready(self), logical::report(self));
        let mut seen = self.seen.borrow_mut();
        seen.serial += 1;
        if self.view().cluster.leader().is_some() {
            seen.remarks.restored_backup = None;
        }
        let mut remarks = seen.remarks.current(clock::now(), self.view().cluster.is_paused());
        remarks.extend(seen.adoption.obstacle());
        let mut facts = Facts {
            raft_id: self.id,
            name: config.name.clone(),
            serial: seen.serial,
            round,
            has_postgres: config.postgresql.is_some(),
            state,
            role: seen.shown.role,
            postmaster_alive: seen.server.postmaster_alive && !is_isolated,
            data: seen.server.data.clone(),
            copy: seen.local_copy.id,
            sql: seen.server.sql.clone(),
            sql_failure: seen.server.sql_failure.clone(),
            proxy_url: config.postgresql.as_ref().and_then(local_member::proxy_url),
            pooler: seen.pooler.published(),
            tags: config.tags.clone(),
            pending_restart: seen.pending_restart(),
            config_version: seen.versions.applied.unwrap_or_default(),
            watchdog_failed: watchdog_device::unusable_reason(
                &config.watchdog,
                self.dynamic().ttl_ms,
            )
            .is_some(),
            bootstrap_ttl_ms: first.map(|first| first.ttl_ms),
            begins_as_standby: first.is_some_and(|first| first.is_standby),
            follows_remote: seen.adoption.plan.as_ref().is_some_and(|plan| plan.follows_remote),
            adoption_obstacle: seen.adoption.obstacle().map(|text| Box::new(text.into())),
            sentence: self.status_message(&seen),
            recovery: seen.creation.recovery.clone().map(Box::new),
            restored: seen.creation.is_finished,
            node_state: self.state_name(&seen).to_owned(),
            phase: seen.phase(),
            build: build.map(Box::new),
            remote: seen.other_site(&self.dynamic()).map(Box::new),
            scheduled_restart: self.asked.scheduled_restart.borrow().get().cloned(),
            leaving: self.asked.requests.borrow().stop,
            paused: self.acts_as_paused(),
            pre_promote_failed: declined(&seen, self.dynamic().ttl_ms),
            disk_hangs: seen.server.disk_prevents_leading(),
            postmaster_hangs: seen.server.postmaster_hangs,
            logical_slots_ready,
            slot_copies,
            detached_at: self.flows.borrow().detached_at(),
            failed_timeline: self.flows.borrow().failed_timeline(),
            certificate: self.rest.own_fingerprint(),
            log_write_us_max: self.view().raft.fsync_max_us,
            phase_ms: self.since_last_transition(),
            remarks,
            version: env!("CARGO_PKG_VERSION").to_string(),
            ..Facts::default()
        };
        self.finish_report(&mut facts, &mut seen);
        facts
    }

    /// Adds the activities, the waits and the errors to a report.
    fn finish_report(&self, facts: &mut Facts, seen: &mut LocalState) {
        add_activities(facts, seen);
        self.sort_order.borrow().add_to(facts);
        facts.tls = self.tls_facts();
        facts.saved_wal.clone_from(&self.rest.handle.files().saved_wal);
        facts.backups.clone_from(&self.rest.handle.files().backups);
        if seen.reloads > 0 && self.view().cluster.system_identifier().is_none() {
            facts.reloads = Some(seen.reloads);
        }
        facts.waiting_flow =
            waiting_flow(self.machines.borrow().values().map(|(_, view)| view), clock::now());
        facts.commands = crate::progress::commands::long_running();
        add_failure(facts, seen, self.view().cluster.system_identifier());
        add_contradictions(facts, seen, &self.view().cluster);
    }

    /// Returns the state of the `node` flow, or `cutover` while that flow replaces it.
    fn state_name(&self, seen: &LocalState) -> &'static str {
        match self.flows.borrow().cutover() {
            Some(_) => Cutover::ID,
            None => seen.node_state.map_or("", State::name),
        }
    }

    /// Returns the time in ms for which the `node` flow has been in its current state.
    pub(crate) fn since_last_transition(&self) -> Millis {
        let machines = self.machines.borrow();
        machines
            .get(Cutover::ID)
            .or(machines.get(Node::ID))
            .map_or(0, |(_, view)| clock::now().saturating_sub(view.since))
    }

    /// Returns true if the pause is in effect here and, on the leader, the guard has no deadline.
    fn acts_as_paused(&self) -> bool {
        let view = self.view();
        let leads = view.cluster.lease.as_ref().is_some_and(|lease| lease.holder == self.id);
        view.cluster.pause_is_active() && (!leads || view.lease.deadline == Some(NEVER))
    }

    /// Returns PostgreSQL's state in Patroni's terms.
    pub fn pg_state(&self) -> PgState {
        let seen = self.seen.borrow();
        match (&seen.shown.doing, seen.server.postmaster_alive, &seen.server.sql) {
            (Some((_, doing)), _, _) => *doing,
            (None, true, _) if seen.server.is_shutting_down() => PgState::Stopping,
            (None, true, Some(_)) => PgState::Running,
            // The server accepts connections, although not Surus's.
            (None, true, None) if seen.server.sql_failure.is_some() => PgState::Running,
            (None, true, None) => PgState::Starting,
            (None, false, _) if seen.phase() == Phase::Building => PgState::CreatingReplica,
            (None, false, _) => match seen.shown.rest {
                // During a pause, assume that an operator stopped the server, as Patroni does.
                PgState::Crashed if self.view().cluster.is_paused() => PgState::Stopped,
                rest => rest,
            },
        }
    }

    /// Returns true while this node is bootstrapping the cluster.
    pub fn is_bootstrapping(&self) -> bool {
        self.seen.borrow().phase() == Phase::Initialising
    }

    /// Returns the role that the local PostgreSQL has while it is in recovery.
    pub fn standby_role(&self) -> Role {
        let view = self.view.borrow();
        let leads = view.cluster.lease.as_ref().is_some_and(|l| l.purpose == Purpose::Lead);
        let follows = self.dynamic.borrow().standby_cluster.is_some();
        if leads && view.lease.held && follows { Role::StandbyLeader } else { Role::Replica }
    }

    /// Returns the reason to reject a REST request to replace the data if that data belongs to a
    /// different cluster, and `None` otherwise.
    pub fn holds_foreign_data(&self) -> Option<String> {
        let (data, view) = (self.observed_data(), self.view());
        let cluster = view.cluster.system_identifier();
        let foreign = matches!(&data, DataDirectory::Present { system_identifier, .. }
            if cluster.is_some_and(|ours| ours != system_identifier));
        foreign.then(|| why_blocked(&data, cluster))
    }

    pub fn observed_data(&self) -> DataDirectory {
        self.seen.borrow().server.data.clone()
    }

    /// Publishes the view of a running flow.
    pub fn publish_machine(&self, (by, view): PublishedMachine) {
        if view.flow == Node::ID {
            self.seen.borrow_mut().node_state = State::from_text(&view.state);
        } else if view.flow == Cutover::ID {
            self.seen.borrow_mut().node_state = self.flows.borrow().node_state();
        }
        self.machines.borrow_mut().insert(view.flow.clone(), (by, view.clone()));
        self.publish_with(|machines| {
            match machines.binary_search_by(|machine| machine.flow.cmp(&view.flow)) {
                Ok(at) => machines[at] = view,
                Err(at) => machines.insert(at, view),
            }
        });
    }

    /// Removes the view of a cancelled flow, unless a successor has already replaced it.
    pub fn unpublish_machine(&self, by: u64, flow: &str) {
        let mut machines = self.machines.borrow_mut();
        if machines.get(flow).is_some_and(|(publisher, _)| *publisher == by) {
            machines.remove(flow);
            self.flows.borrow_mut().forget(flow);
            drop(machines);
            self.publish_with(|machines| machines.retain(|machine| machine.flow != flow));
        }
    }

    /// Publishes the state of the node and the guard to the REST API.
    pub fn publish(&self) {
        self.publish_with(|_| ());
    }

    /// Like [`NodeContext::publish`], and applies `change` to the published flows. They are updated
    /// in place, because each contains its recent transitions.
    fn publish_with(&self, change: impl FnOnce(&mut Vec<MachineView>)) {
        let guard = self.guarding.process.borrow().as_ref().map(|g| g.view()).unwrap_or_default();
        let seen = self.seen.borrow();
        let local = LocalView {
            machines: Vec::new(),
            sentence: self.status_message(&seen),
            guard,
            watchdog: self.watchdog(),
            busy: self
                .flows
                .borrow()
                .cutover()
                .map(|_| Cutover::ID)
                .or(seen.preparation.phase().unwrap_or(seen.phase()).task())
                .map(String::from),
            rest_certificate_ends_at: self.rest.certificate_expires_at(),
        };
        self.local.send_modify(|published| {
            let published = Arc::make_mut(published);
            *published = LocalView { machines: std::mem::take(&mut published.machines), ..local };
            change(&mut published.machines);
        });
    }

    fn watchdog(&self) -> WatchdogView {
        let config = self.config();
        let shared = lock(&self.guarding.deadline);
        let problem = shared.watchdog_problem.clone();
        let problem = problem
            .or_else(|| watchdog_device::unusable_reason(&config.watchdog, self.dynamic().ttl_ms));
        watchdog_device::view(&config.watchdog, shared.watchdog.as_ref(), problem)
    }

    /// Calls `evaluate` with the current state as the REST API sees it.
    pub fn with_snapshot<T>(&self, evaluate: impl FnOnce(&Snapshot) -> T) -> T {
        let (view, dynamic, config) = (self.view(), self.dynamic(), self.config());
        let local = self.local.borrow().clone();
        evaluate(&Snapshot {
            view: &view,
            local: &local,
            dynamic: &dynamic,
            config: &config,
            now: clock::now(),
        })
    }

    /// Logs the status message of this HA loop iteration if it has changed.
    pub fn log_status(&self) {
        let status_message = self.status_message(&self.seen.borrow());
        let mut seen = self.seen.borrow_mut();
        if seen.shown.sentence != status_message {
            tracing::info!("{status_message}");
            seen.shown.sentence = status_message;
        }
    }

    fn status_message(&self, seen: &LocalState) -> String {
        if let Some(obstacle) = seen.adoption.obstacle() {
            return format!("waiting to adopt the existing data: {obstacle}");
        }
        if self.guarding.has_suspended() {
            return "PostgreSQL is suspended until the lease is renewed".into();
        }
        if let Some((state, _)) = self.flows.borrow().cutover() {
            let recovery = seen.creation.recovery.iter().map(|it| format!("; {}", it.text()));
            let failure = Some(&seen.shown.failure).filter(|text| !text.is_empty());
            let details: String = recovery.chain(failure.map(|text| format!("; {text}"))).collect();
            return format!("cutover: {}{details}", state.name().replace('_', " "));
        }
        let view = self.view.borrow();
        let remote = seen.remote.as_ref().and_then(|facts| facts.problems.first());
        let shown = status::StatusFacts {
            state: seen.node_state,
            own_name: &view.own_name,
            never_leads: self.config().tags.nofailover(),
            failsafe: view.lease.failsafe,
            joining: view.joining.as_deref(),
            cluster: &view.cluster,
            has_quorum: view.raft.quorum_at + self.dynamic.borrow().ttl_ms > clock::now(),
            had_quorum: view.raft.quorum_at > 0,
            data: &seen.server.data,
            postmaster_alive: seen.server.postmaster_alive,
            recovery: seen.creation.recovery.as_ref(),
            remote_problem: remote.map(String::as_str),
            start_is_overdue: self.flows.borrow().start_is_overdue(),
            failure: seen.shown.failure.as_str(),
        };
        shown.message()
    }
}

#[cfg(test)]
mod tests;
