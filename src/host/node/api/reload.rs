//! Reloads the configuration file and updates every component that holds values from it.
mod credentials;

use std::rc::Rc;
use std::sync::Arc;

use crate::config::{self, directories, local_member};
use crate::consensus::{SetMember, SetPki};
use crate::log::{self, redact};
use crate::node::{NodeContext, config_files, takeover, watchdog};
use crate::os::procfs::blocking;
use crate::peer::Access;
use crate::postgres::client::owner::hasten_logins;
use crate::postgres::{Connection, Server};
use surus_pure::config::reload_diff::{Change, Effect, change, is_failure};
use surus_pure::config::{Config, Fault, Raft};
use surus_pure::consensus::membership::description::check_change;
use surus_pure::problem::Problem;

/// Reloads the configuration file and applies every change that can be applied. Returns a message
/// for each change that was not applied. Failures are logged, and reported until the next reload.
///
/// # Errors
/// Returns all validation errors of the file, or its conflict with another member. Nothing is
/// changed in that case.
pub async fn reload(context: &Rc<NodeContext>) -> Result<Vec<String>, Problem> {
    let _lock = context.asked.reloading.lock().await;
    let result = load_and_apply(context).await;
    let problems = match &result {
        Ok(messages) => messages.iter().filter(|it| is_failure(it)).cloned().collect(),
        Err(problem) => vec![problem.to_string()],
    };
    if !problems.is_empty() {
        let extent = if result.is_ok() { "all of " } else { "" };
        tracing::error!("could not reload {extent}the configuration: {}", problems.join("; "));
    }
    context.rest.handle.files().reload_problems = problems;
    result
}

async fn load_and_apply(context: &Rc<NodeContext>) -> Result<Vec<String>, Problem> {
    let old = context.config();
    let reading = config::examine(&old.path);
    let Some(new) = reading.config else {
        let faults: Vec<String> = reading.faults.iter().map(Fault::to_string).collect();
        return Err(faults.join("; ").into());
    };
    // If the file has disappeared, the environment alone must not replace it.
    if new.path != old.path {
        let path = old.path.display();
        return Err(format!("{path} no longer exists; restore it and reload again").into());
    }
    let (view, member) = (context.view(), local_member::member_of(&new));
    check_change(&view.cluster, (context.id, &member), |id| context.reports(&view).get(id))?;
    let (mut new, mut changed) = change(&old, new);
    redact::register(&new);
    credentials::choose(context, &mut new, &mut changed).await;
    apply_rejectable_changes(context, &old, &mut new, &mut changed);
    for warning in &new.warnings {
        tracing::warn!("configuration: {warning}");
    }
    store_config(context, new);
    let is_creating = view.cluster.config.is_none() && context.config().bootstrap.is_some();
    if is_creating {
        takeover::apply_first_config(context);
        let keys = changed.0.iter_mut().filter(|(_, effect)| *effect == Effect::AtCreation);
        keys.for_each(|(_, effect)| *effect = Effect::Now);
    }
    propagate_changes(context, &old, &mut changed).await;
    tracing::info!("the configuration was reloaded: {changed}");
    for (key, effect) in &changed.0 {
        tracing::debug!(key, ?effect, "a configuration key changed");
    }
    let mut messages = changed.pending();
    if is_creating {
        let made = directories::make(context.server().ok().as_ref(), &context.config()).await;
        messages.extend(made.err().map(|problem| problem.to_string()));
    }
    if let Err(problem) = apply(context).await {
        messages.push(format!("could not apply the configuration to PostgreSQL: {problem}"));
    } else if context.seen.borrow().server.postmaster_alive {
        messages
            .extend(context.seen.borrow().settings.verdict.refusals().map(config_files::omission));
    }
    announce(context);
    Ok(messages)
}

/// Ends the delays of the work that has failed with the previous configuration.
fn announce(context: &NodeContext) {
    context.seen.borrow_mut().reloads += 1;
    hasten_logins();
    context.wake.poll.notify_one();
    context.wake.cycle.notify_one();
}

/// Updates the components that can reject a new value, in which case the old one stays in effect.
fn apply_rejectable_changes(
    context: &Rc<NodeContext>,
    old: &Config,
    new: &mut Config,
    changed: &mut Change,
) {
    if changed.touches("log")
        && let Err(why) = log::reconfigure(&new.log)
    {
        changed.refuse("log", &why);
        new.log = old.log.clone();
    }
    // Do this even if only the certificate files have changed.
    if let Err(why) = context.rest.reconfigure_tls(new) {
        changed.refuse("restapi (TLS)", &why);
        new.restapi.tls = old.restapi.tls.clone();
    }
    if old.raft.tls.is_some() || new.raft.tls.is_some() {
        match config::raft_pki(new) {
            Ok(pki) => context.consensus.do_send(SetPki(pki)),
            Err(why) => {
                changed.refuse("raft.tls", &why);
                new.raft.tls = old.raft.tls.clone();
            }
        }
    }
    if changed.touches("restapi.listen")
        && let Err(why) = context.rest.move_to(&new.restapi.listen)
    {
        changed.refuse("restapi.listen", &why);
        new.restapi.listen = old.restapi.listen.clone();
        // The connect address usually derives from the listen address and would name a closed port.
        if changed.touches("restapi.connect_address") {
            changed.refuse("restapi.connect_address", &why);
            new.restapi.connect_address = old.restapi.connect_address.clone();
        }
    }
}

/// Updates the components that hold copies of the old values.
async fn propagate_changes(context: &Rc<NodeContext>, old: &Config, changed: &mut Change) {
    // Always do this, because the password may be stored only in the PostgreSQL OS user's home.
    reconnect(context);
    record_address_change(context, old);
    let keys = ["raft.password", "raft.password_previous", "raft.token", "raft.token_file"];
    let keys: Vec<_> = keys.into_iter().filter(|key| changed.touches(key)).collect();
    let access = if keys.is_empty() { Ok(None) } else { new_access(context).await.map(Some) };
    if let Err(why) = &access {
        tracing::error!(problem = %why, "could not apply the new raft password or token; keeping the previous one");
        keys.into_iter().for_each(|key| changed.refuse(key, why));
        let new = context.config();
        let raft = Raft { tls: new.raft.tls.clone(), ..old.raft.clone() };
        store_config(context, Config { raft, ..(*new).clone() });
    }
    let access = access.unwrap_or_default();
    context.consensus.do_send(SetMember(context.member(), access));
    if changed.touches("watchdog")
        && let Err(why) = watchdog::change_watchdog(context)
    {
        changed.refuse("watchdog", &why);
        let config = Config { watchdog: old.watchdog.clone(), ..(*context.config()).clone() };
        store_config(context, config);
        if let Err(problem) = watchdog::change_watchdog(context) {
            tracing::error!(%problem, "could not reopen the watchdog");
        }
    }
}

/// Returns the new rule for admitting peers. Deriving its key takes about 0.1 s.
async fn new_access(context: &NodeContext) -> Result<Access, Problem> {
    let (config, is_member) = (context.config(), !context.view().cluster.members.is_empty());
    blocking(move || Access::of(&config, is_member)).await?
}

/// Replaces the configuration that the node and the REST API use.
fn store_config(context: &NodeContext, config: Config) {
    let mut current = context.config.write().unwrap_or_else(|poisoned| poisoned.into_inner());
    *current = Arc::new(config);
}

/// Applies the new users, passwords and password file to subsequent connections. The address and
/// port remain those of the running server until it restarts.
fn reconnect(context: &NodeContext) {
    let server = context.server.borrow().clone();
    let (Some(server), Ok(own)) = (server, context.postgresql()) else { return };
    let fresh = server.state_dir.parent().map(|state_dir| local_member::server_of(&own, state_dir));
    match fresh {
        Some(Ok(fresh)) => {
            let Connection { host, port, .. } = server.connection.clone();
            let connection = Connection { host, port, ..fresh.connection };
            let server = Server { connection, pgpass: fresh.pgpass, ..server };
            *context.server.borrow_mut() = Some(server);
        }
        Some(Err(problem)) => {
            tracing::warn!(%problem, "could not apply the new PostgreSQL users; keeping the previous ones")
        }
        None => {}
    }
}

/// Records that the listen addresses of a running PostgreSQL have changed. Other members keep using
/// the old address until it restarts.
fn record_address_change(context: &NodeContext, old: &Config) {
    let (Some(old), Ok(new)) = (&old.postgresql, context.postgresql()) else { return };
    let mut seen = context.seen.borrow_mut();
    let is_moved = old.listen_addresses != new.listen_addresses;
    seen.settings.listens_elsewhere |= seen.server.postmaster_alive && is_moved;
}

async fn apply(context: &Rc<NodeContext>) -> Result<(), Problem> {
    if context.config().postgresql.is_none() {
        return Ok(());
    }
    config_files::apply_configuration(context, true).await
}

#[cfg(test)]
mod tests;
