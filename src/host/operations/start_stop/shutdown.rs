//! Stops PostgreSQL, and writes the checkpoint that precedes a planned stop.
pub(super) mod checkpoints;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use crate::log::warn_once::OrUnknown;
use crate::node::NodeContext;
use crate::node::archive::pending_wal;
use crate::node::hooks::{before_stop, callbacks};
use crate::node::standby::{repair, restore_command};
use crate::operations::{propose, sync};
use crate::os::clock;
use crate::postgres::postmaster::shutdown_stall::StopPolicy;
use crate::postgres::postmaster::stop::StoppedBy;
use surus_pure::cluster::facts::sql::SqlFacts;
use surus_pure::cluster::failover::wal_received;
use surus_pure::cluster::stop::senders::{Needs, Stage, Stop};
use surus_pure::cluster::stop::{Occasion, StopLimits, Transfers, describe_unclean};
use surus_pure::cluster::{Millis, RaftId};
use surus_pure::consensus::io::Input;
use surus_pure::flow::node::State;
use surus_pure::node::rejoin::delayed_replay::stop_mode;
use surus_pure::node::running_flows::{is_failing_over, stop_purpose};
use surus_pure::operation::{Report, StopMode};
use surus_pure::postgres::format::controldata::Control;
use surus_pure::postgres::state::{PgState, Role};
use surus_pure::postgres::wal;
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::problem::Problem;

/// Stops PostgreSQL. A requested stop first runs `before_stop`; if that script fails or hangs, this
/// is only logged. The shutdown checkpoint is reported after a clean shutdown. In a switchover, an
/// unclean shutdown reports the last byte of WAL instead. The data of another cluster has no
/// position, because an election would take it for the end of this cluster's WAL (P2).
///
/// # Errors
/// Returns an error if a process is still using the data directory, or this cannot be determined.
pub async fn stop(context: &Rc<NodeContext>, mode: StopMode) -> Result<Report, Problem> {
    let server = context.server()?;
    // A suspended server cannot shut down, so the guard must kill it.
    context.guarding.process.borrow().iter().for_each(|guard| guard.forbid_suspension());
    sync::leave_before_planned_stop(context).await;
    if !context.is_isolated() {
        before_stop::run(context, &server, mode).await;
    }
    let discards = repair::findings(context).skips_restartpoint.is_some();
    let mode = stop_mode(mode, discards, context.seen.borrow().node_state);
    // Do not set the state earlier, because the server is in service until this point.
    // The stop between two attempts to start does not change the state.
    let (doing, rest) = match context.pg_state() {
        PgState::StartFailed => (PgState::StartFailed, PgState::StartFailed),
        _ => (PgState::Stopping, PgState::Stopped),
    };
    let policy = Policy::of(context);
    let _doing = context.override_state(doing);
    context.seen.borrow_mut().shown.rest = rest;
    let hands_over = context.seen.borrow().node_state == Some(State::SwitchingOver);
    let standstill = Some(Duration::from_millis(policy.limits.standstill_ms));
    let (stopped, escalation) = tokio::select! {
        stopped = server.stop_with(mode, standstill, &policy) => stopped?,
        never = propose::keep_asking_candidates(context), if hands_over => match never {},
    };
    if hands_over {
        // The response arrives while the guard is being disarmed.
        propose::ask_candidates(context);
    }
    if policy.occasion == Occasion::DaemonStop && stopped.by != StoppedBy::Nothing {
        policy.warn_of_lagging_slots(stopped.checkpoint, stopped.clean && escalation.is_none());
    }
    restore_command::reset_restore_override(context); // pg_rewind may need the archive next
    let role = role_before_stop(context);
    {
        let mut seen = context.seen.borrow_mut();
        (seen.server.postmaster_alive, seen.server.sql) = (false, None);
    }
    if stopped.by != StoppedBy::Nothing {
        callbacks::stopped(context, role);
    }
    if role == Role::Primary {
        context.show_role(Role::Demoted);
    }
    if policy.occasion == Occasion::DaemonStop {
        Box::pin(pending_wal::report_unarchived(context, &server)).await;
    }
    if context.view().cluster.system_identifier().is_some_and(|it| it != stopped.system_identifier)
        && stopped.timeline != 0
    {
        return Ok(Report::Done);
    }
    if !stopped.clean {
        if mode == StopMode::Fast && stopped.by != StoppedBy::Nothing {
            policy.report_unclean_stop(escalation, stopped.timeline != 0);
        } else if stopped.by != StoppedBy::Nothing && is_failing_over(&context.flows.borrow()) {
            policy.report_unclean_stop(Some("a failover request ended the wait".into()), true);
        }
        let end = if hands_over {
            server
                .end_of_received_wal(stopped.checkpoint)
                .await
                .or_unknown("find the end of the WAL")
        } else {
            None
        };
        // A switchover still loses nothing if the candidate has received the last byte of WAL.
        let end = end.filter(|end| {
            *end > stopped.checkpoint && context.seen.borrow().shown.role == Role::Demoted
        });
        let timeline = context.flows.borrow().led_on().max(stopped.timeline);
        return Ok(end.map_or(Report::Done, |end| Report::At { timeline, lsn: Lsn(end.0 - 1) }));
    }
    Ok(Report::At { timeline: stopped.timeline, lsn: stopped.checkpoint })
}

/// Returns the role of the just stopped server. As in Patroni, a server in recovery has the role
/// last passed to the callbacks, because a standby leader may have lost its lease meanwhile.
fn role_before_stop(context: &NodeContext) -> Role {
    let seen = context.seen.borrow();
    match (seen.shown.role, seen.called.role) {
        (Role::Primary, _) => Role::Primary,
        (_, Some(Role::StandbyLeader)) => Role::StandbyLeader,
        _ => Role::Replica,
    }
}

/// The conditions of one fast shutdown.
struct Policy<'a> {
    context: &'a NodeContext,
    limits: StopLimits,
    occasion: Occasion,
    candidate: Option<String>,
    /// The last monitoring result before the shutdown.
    before: Option<SqlFacts>,
    is_primary: bool,
    /// Whether the server accepted connections. If not, only an escalation is reported.
    was_running: bool,
    /// The slots whose clients receive all WAL unless the shutdown becomes immediate.
    served: RefCell<BTreeSet<String>>,
}

impl Policy<'_> {
    fn of(context: &NodeContext) -> Policy<'_> {
        let is_primary = context.seen.borrow().shown.role == Role::Primary;
        let flows = context.flows.borrow();
        let (occasion, candidate) = stop_purpose(&flows);
        let candidate = candidate.map(str::to_owned);
        let before = context.seen.borrow().server.sql.clone();
        let limits = StopLimits::of(&context.dynamic(), is_primary);
        let was_running = context.pg_state() == PgState::Running;
        let served = RefCell::default();
        Policy { context, limits, occasion, candidate, before, is_primary, was_running, served }
    }

    /// Logs the permanent slots whose clients may lack WAL of the stopped server.
    fn warn_of_lagging_slots(&self, checkpoint: Lsn, has_completed: bool) {
        let end = self.before.iter().map(SqlFacts::position).fold(checkpoint, Lsn::max);
        let served = if has_completed { self.served.take() } else { BTreeSet::new() };
        let view = self.context.view();
        let others = self.context.reports(&view).others();
        let is_last = others.iter().all(|facts| facts.leaving || !facts.postmaster_alive);
        let slots = &self.context.seen.borrow().preparation.slots;
        for warning in slots.stop_warnings(end, &served, is_last) {
            tracing::warn!("{warning}");
        }
    }

    /// Publishes a notice, so that the command that caused the stop does not report plain success.
    fn report_unclean_stop(&self, escalation: Option<Problem>, has_control_file: bool) {
        let interrupted = "it crashed or was stopped by the guard or another program";
        let is_known = self.was_running && has_control_file;
        let Some(reason) = escalation.or_else(|| is_known.then(|| interrupted.into())) else {
            return;
        };
        let reason = String::from(reason);
        tracing::error!("{}; the next start needs crash recovery", describe_unclean(&reason));
        self.context.seen.borrow_mut().remarks.unclean_stop = Some((reason, clock::now()));
    }
}

impl StopPolicy for Policy<'_> {
    fn check(&self, elapsed_ms: Millis) -> Result<(), Problem> {
        check_signals(self.context).and_then(|()| self.limits.check_total(elapsed_ms))
    }

    fn transfers(&self, control: &Control) -> Transfers {
        let view = self.context.view();
        let reports = self.context.reports(&view);
        let end = (control.timeline, Lsn(control.checkpoint.0 + 1));
        let receiver =
            wal_received::receiver(&view.cluster, |id: &RaftId| reports.get(*id), None, end);
        Transfers::awaited(self.occasion, self.is_primary && receiver.is_some())
    }

    fn needs(&self, stage: Stage) -> Needs {
        let Policy { context, occasion, is_primary, .. } = *self;
        let view = context.view();
        // The next call then has current positions.
        if is_primary && occasion != Occasion::Restart && stage != Stage::Checkpoint {
            let others = view.cluster.members.keys().filter(|id| **id != context.id);
            for &id in others {
                context.feed_consensus(Input::AskMember { id });
            }
        }
        let reports = context.reports(&view);
        let (candidate, before) = (self.candidate.as_deref(), self.before.as_ref());
        let stop = Stop { occasion, is_primary, cluster: &view.cluster, candidate, before };
        stop.needs(|id: &RaftId| reports.get(*id), stage)
    }

    fn record_slot(&self, name: &str, is_served: bool) {
        match is_served {
            true => self.served.borrow_mut().insert(name.to_owned()),
            false => self.served.borrow_mut().remove(name),
        };
    }

    fn report_wait(&self, awaited: Option<String>) {
        let mut seen = self.context.seen.borrow_mut();
        if let Some(client) =
            awaited.as_ref().filter(|_| awaited != seen.remarks.shutdown_waits_for)
        {
            tracing::info!("the shutdown is waiting for {client}");
        }
        seen.remarks.shutdown_waits_for = awaited;
    }
}

impl Drop for Policy<'_> {
    fn drop(&mut self) {
        self.report_wait(None);
    }
}

/// Fails if the operator has ended the wait for a clean shutdown.
fn check_signals(context: &NodeContext) -> Result<(), Problem> {
    match context.seen.borrow().stop_signals.is_repeated {
        true => Err("the daemon received a second stop signal".into()),
        false => Ok(()),
    }
}

/// Archives the WAL file that contains the shutdown checkpoint. Precondition: PostgreSQL is
/// stopped. Does nothing if archiving is disabled.
///
/// # Errors
/// Returns an error if archive_command fails or hangs. The file is then retained.
pub async fn ship_wal(
    context: &Rc<NodeContext>,
    timeline: u32,
    lsn: Lsn,
) -> Result<Report, Problem> {
    let server = context.server()?;
    let file = wal::file_name(timeline, lsn, server.control().await?.wal_segment_bytes);
    pending_wal::archive_last_segment(context, &server, &file).await?;
    Ok(Report::Done)
}

#[cfg(test)]
mod tests;
