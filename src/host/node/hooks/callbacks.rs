//! Invokes the operator's callbacks on start, stop, reload and role change, but never during
//! bootstrap. A start that changes the role invokes `on_role_change` instead of `on_start`.
use std::rc::Rc;
use std::time::Duration;

use serde_json::Value;

use crate::node::NodeContext;
use crate::postgres::process::callback::{Action, Call};
use surus_pure::cluster::facts::Phase;
use surus_pure::config::Dynamic;
use surus_pure::flow::node::State;
use surus_pure::postgres::state::Role;

/// Maximum time to wait for callbacks when the daemon exits.
const FINISH_TIMEOUT: Duration = Duration::from_secs(10);

fn call(context: &NodeContext, action: Action, role: Role) {
    // No callbacks run during bootstrap; `created` invokes the first.
    if context.view().cluster.system_identifier().is_some() && context.restore().is_none() {
        run(context, action, role);
    }
}

/// Calls `on_start` for the leader of a cluster that was just bootstrapped here, or
/// `on_role_change` if existing data now follows another cluster.
pub fn created(context: &NodeContext) {
    let (view, first) = (context.view(), context.first_config());
    let role = role_at_creation(view.cluster.config.as_ref().or(first.as_ref()));
    let adopts = {
        let mut seen = context.seen.borrow_mut();
        seen.called.role = Some(role);
        seen.creation.adopts
    };
    run(context, action_for_creation(role, adopts), role);
}

fn action_for_creation(role: Role, adopts: bool) -> Action {
    if adopts && role == Role::StandbyLeader { Action::OnRoleChange } else { Action::OnStart }
}

/// Returns the role of a new cluster's leader according to the cluster's initial configuration. The
/// node's effective configuration may predate the cluster.
fn role_at_creation(config: Option<&Value>) -> Role {
    match Dynamic::standby_cluster_in(config) {
        Some(_) => Role::StandbyLeader,
        None => Role::Primary,
    }
}

fn run(context: &NodeContext, action: Action, role: Role) {
    let settings = context.settings();
    let callbacks = settings.callbacks;
    let command = match action {
        Action::OnStart => callbacks.on_start,
        Action::OnStop => callbacks.on_stop,
        Action::OnRestart => callbacks.on_restart,
        Action::OnReload => callbacks.on_reload,
        Action::OnRoleChange => callbacks.on_role_change,
    };
    if let Some(command) = command {
        let (config, view) = (context.config(), context.view());
        context.callbacks.borrow_mut().call(&Call {
            action,
            command: &command,
            role: role.text(),
            scope: &config.scope,
            epoch: view.cluster.epoch,
            leader: view.cluster.leader().unwrap_or_default(),
            waits: settings.callbacks_wait == Some(true),
        });
    }
}

/// Calls `on_start`, `on_restart` or `on_role_change` after PostgreSQL has started to accept
/// connections in `role`.
pub fn started(context: &NodeContext, role: Role) {
    let (before, restarting) = {
        let mut seen = context.seen.borrow_mut();
        (seen.called.stop, seen.server.start_is_unreported) = (false, false);
        (seen.called.role.replace(role), seen.phase() == Phase::Restarting)
    };
    call(context, action_for_start(before, role, restarting), role);
}

fn action_for_start(before: Option<Role>, role: Role, restarting: bool) -> Action {
    match before {
        Some(old) if old != role => Action::OnRoleChange,
        _ if restarting => Action::OnRestart,
        _ => Action::OnStart,
    }
}

/// Returns the current role of the server. The role from the last poll may predate the lease.
fn current_role(context: &NodeContext) -> Role {
    let standby = context.standby_role();
    let seen = context.seen.borrow();
    let in_recovery = seen.server.sql.as_ref().map(|sql| sql.in_recovery);
    if in_recovery == Some(true) { standby } else { seen.shown.role }
}

/// Calls `on_role_change` in the HA loop iteration that finds a leader without its lease, and
/// with a server that is dead or suspended. Surus stopped nothing, so `on_stop` was not called, but
/// a script that holds an address for the leader must release it.
pub fn lost_leadership(context: &NodeContext) {
    let (held, is_suspended) = (context.view().lease.held, context.guarding.has_suspended());
    let is_demoted = {
        let seen = context.seen.borrow();
        let runs = seen.server.postmaster_alive && !is_suspended;
        has_lost_leadership(seen.called.role, seen.called.stop, runs, held)
    };
    if is_demoted {
        context.seen.borrow_mut().called.role = Some(Role::Demoted);
        call(context, Action::OnRoleChange, Role::Demoted);
    }
}

/// Calls `on_role_change` for a primary that was reported as demoted and that the guard has resumed.
pub(crate) fn resumed(context: &NodeContext) {
    let is_unreported = {
        let seen = context.seen.borrow();
        let serves = seen.phase() == Phase::Leading && seen.server.postmaster_alive;
        serves && seen.called.role == Some(Role::Demoted)
    };
    if is_unreported && context.view().lease.held {
        started(context, Role::Primary);
    }
}

fn has_lost_leadership(
    reported: Option<Role>,
    reported_stop: bool,
    alive: bool,
    held: bool,
) -> bool {
    matches!(reported, Some(Role::Primary | Role::StandbyLeader))
        && !reported_stop
        && !alive
        && !held
}

/// Calls `on_start` for a server that was already running when the daemon started, as Patroni does.
/// The next role change is then reported as such. This also applies to a standby whose recovery has
/// outlasted the operation that started it.
pub fn adopted(context: &Rc<NodeContext>) {
    let is_unreported = {
        let seen = context.seen.borrow();
        let serves = seen.phase().serves();
        let has_outlasted_start = seen.server.start_is_unreported && seen.shown.doing.is_none();
        let reported = seen.called.role.is_some() && !has_outlasted_start;
        seen.server.sql.is_some() && serves && !reported
    };
    if is_unreported {
        started(context, current_role(context));
    }
}

/// Calls `on_role_change` for a new standby leader. `/standby_leader` already returns 200, so a
/// script that moves an address need not wait for the comparison with the remote cluster.
pub fn became_standby_leader(context: &NodeContext) {
    let serves = context.seen.borrow().server.sql.is_some();
    let reported = context.seen.borrow().called.role;
    if serves && reported == Some(Role::Replica) && context.standby_role() == Role::StandbyLeader {
        started(context, Role::StandbyLeader);
    }
}

/// Calls `on_stop`, except during a restart. A primary that is switching over or stepping down is
/// reported with the role `demoted`.
pub fn stopped(context: &Rc<NodeContext>, role: Role) {
    let state = context.seen.borrow().node_state;
    if state != Some(State::Restarting) {
        let switching = matches!(state, Some(State::SwitchingOver | State::SteppingDown));
        let reported = if switching && role == Role::Primary { Role::Demoted } else { role };
        context.seen.borrow_mut().called.stop = true;
        call(context, Action::OnStop, reported);
    }
}

/// Calls `on_role_change` if the new upstream changes the role, or else `on_reload` if `changed`.
pub fn upstream_updated(context: &Rc<NodeContext>, changed: bool) {
    let role = context.standby_role();
    if context.seen.borrow().called.role.is_some_and(|reported| reported != role) {
        started(context, role);
    } else if changed {
        reloaded(context);
    }
}

/// Waits for the callbacks of a stop, which would be killed with the daemon. `on_stop` may still be
/// removing the leader's address. Does not wait if PostgreSQL keeps running, as in pause mode.
pub async fn finish(context: &NodeContext) {
    if context.seen.borrow().server.postmaster_alive {
        return;
    }
    let running = context.callbacks.borrow_mut().take_running();
    let all_finished = async {
        for callback in running {
            callback.await.ok();
        }
    };
    if tokio::time::timeout(FINISH_TIMEOUT, all_finished).await.is_err() {
        tracing::warn!(
            "a callback is still running after {FINISH_TIMEOUT:?} and will be killed when the daemon \
             exits"
        );
    }
}

pub fn reloaded(context: &Rc<NodeContext>) {
    call(context, Action::OnReload, current_role(context));
}

#[cfg(test)]
mod tests;
