//! Inspects the remote server of a standby cluster: periodically from the standby leader, before
//! anything is copied from it, and before a change to the `standby_cluster` section is accepted.
mod section;

use std::rc::Rc;
use std::time::Duration;

use tokio::sync::oneshot;

use crate::consensus::Propose;
use crate::node::remote_choice::{POLL_TIMEOUT, choose, narrowed};
use crate::node::{NodeContext, source};
use crate::os::clock;
use crate::postgres::Server;
use surus_pure::cluster::facts::RemoteFacts;
use surus_pure::cluster::standby::outage;
use surus_pure::cluster::standby::remote::{RemoteRelation, SLOT_BUSY_POLLS};
use surus_pure::cluster::state::command::Command;
use surus_pure::config::StandbyCluster;
use surus_pure::operation::Source;
use surus_pure::postgres::state::Role;
use surus_pure::problem::{Problem, problem};

pub use section::check_section;

/// Interval between inspections while there is no problem. Otherwise the interval is `loop_wait`.
const HEALTHY_INTERVAL: Duration = Duration::from_secs(10);
/// The problem reported while replay is paused. PostgreSQL pauses replay when the remote raises a
/// parameter above the local value.
const REPLAY_PAUSED: &str = "replay is paused on this node; if PostgreSQL's log reports a parameter that is lower than on \
     the remote, raise it in the dynamic configuration and restart; otherwise resume replay with \
     pg_wal_replay_resume()";
const IDLE_INTERVAL: Duration = Duration::from_secs(3600);

/// The inputs of an inspection. A change triggers the next inspection.
#[derive(Clone, Debug, PartialEq)]
struct InspectionTarget {
    section: StandbyCluster,
    config_version: u64,
}

fn inspection_target(context: &NodeContext) -> Option<InspectionTarget> {
    let view = context.view();
    let leads = context.standby_role() == Role::StandbyLeader;
    let section = context.dynamic().standby_cluster.clone().filter(|_| leads)?;
    Some(InspectionTarget { section, config_version: view.cluster.config_version })
}

/// Inspects the remote while this node is a standby leader. Runs until the daemon exits.
pub async fn watch_remote(context: Rc<NodeContext>) {
    let mut view = context.view.clone();
    let mut dynamic = context.dynamic.subscribe();
    loop {
        let current_target = inspection_target(&context);
        let mut streamed = false;
        let interval = match &current_target {
            None => {
                context.seen.borrow_mut().remote = None;
                IDLE_INTERVAL
            }
            Some(duty) => {
                let facts = inspect_remote(&context, duty).await;
                let healthy = facts.as_ref().is_none_or(|facts| is_healthy(&context, facts));
                let outage = facts.as_ref().and_then(|facts| outage_event(&context, duty, facts));
                record_remote_facts(&context, facts);
                propose(&context, outage).await;
                discard_obsolete_demotion(&context).await;
                streamed = healthy && streams(&context);
                if healthy {
                    HEALTHY_INTERVAL
                } else {
                    Duration::from_millis(context.dynamic().loop_wait_ms)
                }
            }
        };
        let wake = tokio::time::Instant::now() + interval;
        while inspection_target(&context) == current_target && (!streamed || streams(&context)) {
            tokio::select! {
                changed = view.changed() => if changed.is_err() { return },
                _ = dynamic.changed() => {}
                () = tokio::time::sleep_until(wake) => break,
            }
        }
    }
}

fn is_healthy(context: &NodeContext, facts: &RemoteFacts) -> bool {
    let seen = context.seen.borrow();
    let receives_wal = seen.server.sql.as_ref().is_some_and(|sql| sql.replication_state.is_some());
    let is_settled = context.view().cluster.only_follows(&context.dynamic());
    facts.problems.is_empty() && receives_wal && is_settled && !context.dynamic().leaves_standby
}

fn streams(context: &NodeContext) -> bool {
    let seen = context.seen.borrow();
    let state = seen.server.sql.as_ref().and_then(|sql| sql.replication_state.as_deref());
    state == Some("streaming")
}

fn record_remote_facts(context: &NodeContext, facts: Option<RemoteFacts>) {
    let before = context.seen.borrow_mut().remote.take();
    if let Some(facts) = &facts {
        let old = before.as_ref().map(|f| f.problems.clone()).unwrap_or_default();
        for problem in facts.problems.iter().filter(|problem| !old.contains(problem)) {
            tracing::warn!(problem, "problem with the remote server of this standby cluster");
        }
        if facts.problems.is_empty() && !old.is_empty() {
            tracing::info!(remote = facts.address, "the remote server is healthy again");
        }
    }
    let changed = before != facts;
    context.seen.borrow_mut().remote = facts;
    if changed {
        context.wake.poll.notify_one();
        context.wake.cycle.notify_one();
    }
}

async fn inspect_remote(
    context: &Rc<NodeContext>,
    inspection_target: &InspectionTarget,
) -> Option<RemoteFacts> {
    let server = context.server().ok()?;
    let identity = context.view().cluster.system_identifier().map(str::to_string);
    let choice = choose(context, &inspection_target.section, POLL_TIMEOUT).await.ok()?;
    set_first_host(context, choice.host.filter(|_| choice.must_be_first));
    let mut facts = choice.facts;
    facts.config_version = inspection_target.config_version;
    add_remote_problems(&server, &inspection_target.section, identity.as_deref(), &mut facts).await;
    if context.seen.borrow().server.sql.as_ref().is_some_and(|sql| sql.replay_paused) {
        facts.problems.push(String::from(REPLAY_PAUSED));
    }
    facts.slot_busy_looks = slot_busy_count(context, inspection_target.config_version);
    let responds = facts.answered_by.is_some();
    if responds && facts.relation(identity.as_deref()) != RemoteRelation::Foreign {
        match ensure_slot(context, &server, &inspection_target.section, &facts).await {
            Ok(true) => facts.slot_busy_looks = SLOT_BUSY_POLLS.min(facts.slot_busy_looks + 1),
            Ok(false) => facts.slot_busy_looks = 0,
            Err(problem) => facts.problems.push(problem.into()),
        }
    }
    if facts.slot_is_taken() {
        let slot = inspection_target.section.primary_slot_name.as_deref().unwrap_or_default();
        facts.problems.push(format!(
            "slot `{slot}` on the remote {} is in use by another server, possibly a former \
             standby leader whose daemon is not running; streaming without the slot until it is \
             free",
            facts.address
        ));
    }
    Some(facts)
}

/// Records the host that `primary_conninfo` must list first. Housekeeping applies a change.
fn set_first_host(context: &NodeContext, host: Option<String>) {
    let mut seen = context.seen.borrow_mut();
    if host.is_some() && seen.first_remote_host != host {
        (seen.first_remote_host, seen.versions.applied) = (host, None);
    }
}

/// Discards the record of a demotion after the remote has taken over. A failure is retried after
/// the next inspection.
async fn discard_obsolete_demotion(context: &Rc<NodeContext>) {
    let command = context.view().cluster.obsolete_demotion(&context.facts(0));
    propose(context, command).await;
}

/// Returns the command that records the beginning or the end of an outage of the remote. A failure
/// is retried after the next inspection.
fn outage_event(
    context: &NodeContext,
    target: &InspectionTarget,
    facts: &RemoteFacts,
) -> Option<Command> {
    let view = context.view();
    // An archive cannot be polled.
    let is_due = view.raft.quorum && target.section.host.is_some();
    outage::note(&view.cluster, &view.own_name, facts, clock::wall()).filter(|_| is_due)
}

async fn propose(context: &NodeContext, command: Option<Command>) {
    if let Some(command) = command {
        let (sender, outcome) = oneshot::channel();
        context.consensus.do_send(Propose(command, sender));
        tokio::time::timeout(HEALTHY_INTERVAL, outcome).await.ok();
    }
}

/// Returns how many consecutive inspections under the same configuration found the slot in use.
fn slot_busy_count(context: &NodeContext, config_version: u64) -> u8 {
    let seen = context.seen.borrow();
    let last = seen.remote.as_ref().filter(|facts| facts.config_version == config_version);
    last.map_or(0, |facts| facts.slot_busy_looks)
}

/// Adds the problems with the section and the remote to `facts`.
async fn add_remote_problems(
    server: &Server,
    section: &StandbyCluster,
    identity: Option<&str>,
    facts: &mut RemoteFacts,
) {
    let address = &facts.address;
    if section.host.is_none() && section.restore_command.is_none() {
        facts.problems.push(String::from(
            "standby_cluster has neither a host nor a restore_command, so there is nothing to \
             follow",
        ));
    }
    if facts.answered_by.is_none() {
        return;
    }
    let theirs = facts.server_version / 10_000;
    let ours = server.major().await.ok().filter(|ours| *ours != theirs);
    if facts.relation(identity) == RemoteRelation::Foreign {
        let own = identity.unwrap_or_default();
        let remedy = match ours.filter(|ours| *ours < theirs) {
            Some(ours) => format!(
                "if the primary cluster was upgraded from PostgreSQL {ours} to {theirs}, remove \
                 this standby cluster and its data, and set it up again with version {theirs}"
            ),
            None => "correct standby_cluster.host and port".into(),
        };
        facts.problems.push(format!(
            "the remote {address} has system identifier {}, but this cluster has {own}; it is a \
             different cluster and is not followed; {remedy}",
            facts.system_identifier
        ));
    } else if let Some(ours) = ours {
        facts.problems.push(format!(
            "the remote {address} runs PostgreSQL {theirs}, but this node runs {ours}; only the \
             same major version can be followed"
        ));
    }
    if section.hosts().len() > 1 && facts.accepts_writes == Some(false) {
        facts.problems.push(format!(
            "none of the hosts {address} accepts writes; PostgreSQL is waiting for a writable host"
        ));
    }
}

/// Creates the slot on the remote if it is missing. Returns true if another server is using it.
async fn ensure_slot(
    context: &Rc<NodeContext>,
    server: &Server,
    section: &StandbyCluster,
    facts: &RemoteFacts,
) -> Result<bool, Problem> {
    let slots = context.settings().use_slots != Some(false);
    let Some(slot) = section.primary_slot_name.as_ref().filter(|_| slots) else { return Ok(false) };
    if streams(context) && !facts.slot_is_taken() {
        return Ok(false);
    }
    let hosts = section.host.as_deref().unwrap_or_default();
    let source = narrowed(Source::remote(hosts, section.port.unwrap_or(5432), None), facts);
    let from = source::replication_remote(context, &source).await?;
    match server.ensure_remote_slot(&from, slot).await {
        Ok(true) => {
            tracing::info!(slot, remote = facts.address, "created the slot on the remote");
            Ok(false)
        }
        Ok(false) => server.remote_slot_is_busy(&from, slot).await,
        Err(problem) => Err(problem!(
            "slot `{slot}` does not exist on the remote {} and could not be created: {problem}",
            facts.address
        )),
    }
}

/// Inspects the remote before anything is copied from it or compared with it.
///
/// # Errors
/// Returns an error if the remote does not respond or is a different cluster.
pub async fn must_be_same_cluster(context: &Rc<NodeContext>) -> Result<RemoteFacts, Problem> {
    let section = context.dynamic().standby_cluster.clone();
    let section = section.ok_or("this cluster is no longer a standby cluster")?;
    let config_version = context.view().cluster.config_version;
    let facts = inspect_remote(context, &InspectionTarget { section, config_version }).await;
    let facts = facts.ok_or("a witness does not run PostgreSQL")?;
    record_remote_facts(context, Some(facts.clone()));
    let identity = context.view().cluster.system_identifier().map(str::to_string);
    match facts.relation(identity.as_deref()) {
        RemoteRelation::Same => Ok(facts),
        _ => Err(facts.problems.first().cloned().unwrap_or_default().into()),
    }
}

#[cfg(test)]
mod psql_tests;

#[cfg(test)]
mod tests;
