//! Calls of the operator's callbacks at starts, stops, reloads and changes of role, never during
//! bootstrap. A change of role is called instead of the start that brought it about.
use std::rc::Rc;
use std::time::Duration;

use serde_json::Value;

use crate::node::NodeContext;
use crate::postgres::process::callback::{Action, Call};
use surus_pure::cluster::facts::Phase;
use surus_pure::config::Dynamic;
use surus_pure::flow::node::State;
use surus_pure::postgres::state::Role;

/// Longest wait for callbacks at the end of the daemon.
const FINISH_MAX: Duration = Duration::from_secs(10);

fn call(context: &NodeContext, action: Action, role: Role) {
    // During bootstrap nothing is called; `created` makes the first call.
    if context.view().cluster.system_identifier().is_some() {
        run(context, action, role);
    }
}

/// Calls `on_start` for the leader of a cluster that was just created here, or `on_role_change` where
/// data that were here before follow another cluster from now on.
pub fn created(context: &NodeContext) {
    let (view, file) = (context.view(), context.config());
    let first = file.bootstrap.as_ref().map(|bootstrap| &bootstrap.dcs);
    let role = role_at_creation(view.cluster.config.as_ref().or(first));
    let adopts = {
        let mut seen = context.seen.borrow_mut();
        seen.called.role = Some(role);
        seen.creation.adopts
    };
    run(context, of_creation(role, adopts), role);
}

fn of_creation(role: Role, adopts: bool) -> Action {
    if adopts && role == Role::StandbyLeader { Action::OnRoleChange } else { Action::OnStart }
}

/// Role of the new cluster's leader by the cluster's first configuration. The one in force on the
/// node may be older than the cluster.
fn role_at_creation(config: Option<&Value>) -> Role {
    match Dynamic::from_value(config).standby_cluster {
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

/// Calls `on_start`, `on_restart` or `on_role_change`: PostgreSQL accepts connections in this role.
pub fn started(context: &NodeContext, role: Role) {
    let (before, restarting) = {
        let mut seen = context.seen.borrow_mut();
        seen.called.stop = false;
        (seen.called.role.replace(role), seen.phase() == Phase::Restarting)
    };
    call(context, of_start(before, role, restarting), role);
}

fn of_start(before: Option<Role>, role: Role, restarting: bool) -> Action {
    match before {
        Some(old) if old != role => Action::OnRoleChange,
        _ if restarting => Action::OnRestart,
        _ => Action::OnStart,
    }
}

/// The present role of the server. The role of the last poll may be older than the lease.
fn role_now(context: &NodeContext) -> Role {
    let standby = context.standby_role();
    let seen = context.seen.borrow();
    let in_recovery = seen.server.sql.as_ref().map(|sql| sql.in_recovery);
    if in_recovery == Some(true) { standby } else { seen.shown.role }
}

/// Calls `on_role_change` at the cycle in which a leader is found without its server and without
/// its lease. Nothing was stopped, so `on_stop` was not called, and a script that holds an address
/// for the leader must release it.
pub fn gave_up(context: &NodeContext) {
    let held = context.view().lease.held;
    let over = {
        let seen = context.seen.borrow();
        leads_no_more(seen.called.role, seen.called.stop, seen.server.postmaster_alive, held)
    };
    if over {
        context.seen.borrow_mut().called.role = Some(Role::Demoted);
        call(context, Action::OnRoleChange, Role::Demoted);
    }
}

fn leads_no_more(told: Option<Role>, told_stop: bool, alive: bool, held: bool) -> bool {
    matches!(told, Some(Role::Primary | Role::StandbyLeader)) && !told_stop && !alive && !held
}

/// Calls `on_start` for a PostgreSQL that ran before this daemon, as Patroni does. The next change
/// of role is then called as one.
pub fn adopted(context: &Rc<NodeContext>) {
    let untold = {
        let seen = context.seen.borrow();
        let serves = seen.phase().serves();
        let told = seen.called.role.is_some();
        seen.server.sql.is_some() && serves && !told
    };
    if untold {
        started(context, role_now(context));
    }
}

/// Calls `on_role_change` for a standby that leads from now on. `/standby_leader` answers 200 already: a
/// script that moves an address need not wait until the remote is compared.
pub fn leads_standbys(context: &NodeContext) {
    let serves = context.seen.borrow().server.sql.is_some();
    let told = context.seen.borrow().called.role;
    if serves && told == Some(Role::Replica) && context.standby_role() == Role::StandbyLeader {
        started(context, Role::StandbyLeader);
    }
}

/// Calls `on_stop`, except within a restart. A primary that hands over has the role `demoted`.
pub fn stopped(context: &Rc<NodeContext>, role: Role) {
    let state = context.seen.borrow().node_state;
    if state != Some(State::Restarting) {
        let switching = matches!(state, Some(State::SwitchingOver | State::SteppingDown));
        let told = if switching && role == Role::Primary { Role::Demoted } else { role };
        context.seen.borrow_mut().called.stop = true;
        call(context, Action::OnStop, told);
    }
}

/// Calls `on_role_change` if the upstream brings another role, else `on_reload` if it is a new one.
pub fn pointed(context: &Rc<NodeContext>, changed: bool) {
    let role = context.standby_role();
    if context.seen.borrow().called.role.is_some_and(|told| told != role) {
        started(context, role);
    } else if changed {
        reloaded(context);
    }
}

/// Waits for the callbacks of a stop, which would end with the daemon: `on_stop` may still be taking
/// the leader's address off this host. In a pause PostgreSQL runs on, and none is waited for.
pub async fn finish(context: &NodeContext) {
    if context.seen.borrow().server.postmaster_alive {
        return;
    }
    let running = context.callbacks.borrow_mut().take_running();
    let ended = async {
        for callback in running {
            callback.await.ok();
        }
    };
    if tokio::time::timeout(FINISH_MAX, ended).await.is_err() {
        tracing::warn!("a callback still runs after {FINISH_MAX:?}, and ends with the daemon");
    }
}

/// Calls `on_reload`.
pub fn reloaded(context: &Rc<NodeContext>) {
    call(context, Action::OnReload, role_now(context));
}

#[cfg(test)]
mod tests;
