//! Inspects the remote server of a standby cluster: periodically from the standby leader, before
//! anything is copied from it, and before a change to the `standby_cluster` section is accepted.
mod section;
mod slot;

use std::cell::RefMut;
use std::rc::Rc;
use std::time::Duration;

use tokio::sync::oneshot;

use crate::consensus::Propose;
use crate::log::warn_once::OrUnknown;
use crate::node::NodeContext;
use crate::node::standby_cluster::remote_choice::{
    Choice, Known, POLL_TIMEOUT, poll, relay, unlisted,
};
use crate::node::state::local::RemoteHosts;
use crate::os::clock;
use crate::postgres::Server;
use surus_pure::backoff::{Backoff, Limits};
use surus_pure::cluster::facts::RemoteFacts;
use surus_pure::cluster::standby_cluster::activity::{
    Activity, CONFIRMATION_MS, Search, check_promotion,
};
use surus_pure::cluster::standby_cluster::choice::{Preference, is_standby};
use surus_pure::cluster::standby_cluster::handover::Token;
use surus_pure::cluster::standby_cluster::hold;
use surus_pure::cluster::standby_cluster::outage;
use surus_pure::cluster::standby_cluster::remote::RemoteRelation;
use surus_pure::cluster::standby_cluster::repair::outdated_record;
use surus_pure::cluster::standby_cluster::standby_poll::{StandbyPoll, conclude};
use surus_pure::cluster::state::command::Command;
use surus_pure::config::StandbyCluster;
use surus_pure::postgres::state::Role;
use surus_pure::problem::Problem;

pub use section::check_section;
use slot::SiteSlot;

/// Interval between inspections while there is no problem. After a problem it is `loop_wait`, and
/// grows to this value while the problems stay the same.
const HEALTHY_INTERVAL: Duration = Duration::from_secs(10);
/// The problem reported while replay is paused. PostgreSQL pauses replay when the remote raises a
/// parameter above the local value.
const REPLAY_PAUSED: &str = "replay is paused on this node; if PostgreSQL's log reports a parameter that is lower than on \
     the remote, raise it in the dynamic configuration and restart; otherwise resume replay with \
     pg_wal_replay_resume()";
/// Interval between polls of the local server while a handover waits only for its replay.
const REPLAY_INTERVAL: Duration = Duration::from_millis(50);

/// The inputs of an inspection. A change triggers the next inspection.
#[derive(Clone, Debug, PartialEq)]
struct InspectionTarget {
    section: StandbyCluster,
    config_version: u64,
}

fn inspection_target(context: &NodeContext) -> Option<InspectionTarget> {
    let view = context.view();
    let has_first_copy =
        context.is_bootstrapping() && context.seen.borrow().server.postmaster_alive;
    if context.standby_role() != Role::StandbyLeader && !has_first_copy {
        return None;
    }
    let section = context.dynamic().standby_cluster.clone()?;
    Some(InspectionTarget { section, config_version: view.cluster.config_version })
}

/// Inspects the remote while this node is a standby leader, or runs the first copy of a new standby
/// cluster. Runs until the daemon exits.
pub async fn watch_remote(context: Rc<NodeContext>) {
    let mut backoff = Backoff::default();
    while context.view.has_changed().is_ok() {
        let target = inspection_target(&context);
        // A promotion must not wait for an earlier inspection of a lost site.
        let changed = until(&context, || inspection_target(&context) != target);
        let Some(target) = &target else {
            context.seen.borrow_mut().remote = None;
            *remote_hosts(&context) = RemoteHosts::default();
            backoff.record_success();
            changed.await;
            continue;
        };
        tokio::select! {
            () = changed => {}
            () = inspect_and_wait(&context, target, &mut backoff) => {}
            () = watch_replay(&context) => {}
        }
    }
}

/// Waits until `condition` holds or the daemon exits.
async fn until(context: &NodeContext, condition: impl Fn() -> bool) {
    let (mut view, mut dynamic) = (context.view.clone(), context.dynamic.subscribe());
    while !condition() {
        tokio::select! {
            changed = view.changed() => if changed.is_err() { return },
            _ = dynamic.changed() => {}
        }
    }
}

/// Inspects the remote, and waits until the next inspection is due.
async fn inspect_and_wait(
    context: &Rc<NodeContext>,
    target: &InspectionTarget,
    backoff: &mut Backoff,
) {
    let reloads = context.seen.borrow().reloads;
    let facts = inspect_remote(context, target).await;
    let is_lasting = facts.as_ref().is_some_and(|facts| has_lasting_problem(context, facts));
    let healthy = facts.as_ref().is_none_or(|facts| is_healthy(context, facts));
    let outage = facts.as_ref().and_then(|facts| outage_event(context, target, facts));
    record_remote_facts(context, facts);
    // The restart of a demoted site is no outage, and the entry would delay the promotion.
    propose(context, outage.filter(|_| awaited_token(context).is_none())).await;
    replace_outdated_record(context).await;
    let (now, first_ms) = (clock::now(), context.dynamic().loop_wait_ms);
    if !is_lasting {
        backoff.record_success();
    }
    let longest_ms = first_ms.max(HEALTHY_INTERVAL.as_millis() as u64);
    backoff.record_failure(now, Limits { first_ms, longest_ms }, 0);
    let interval = match context.dynamic() {
        _ if healthy => HEALTHY_INTERVAL,
        dynamic if dynamic.leaves_standby => Duration::from_millis(CONFIRMATION_MS),
        _ => Duration::from_millis(backoff.due_at() - now),
    };
    let streamed = streams(context);
    let has_changed = || {
        let is_news = (healthy && streamed || is_lasting) && streams(context) != streamed;
        is_news || context.seen.borrow().reloads != reloads
    };
    tokio::time::timeout(interval, until(context, has_changed)).await.ok();
}

/// Returns true if `facts` repeat the last inspection's problems, and no promotion, demotion or
/// handover waits for the next inspection.
fn has_lasting_problem(context: &NodeContext, facts: &RemoteFacts) -> bool {
    let (view, dynamic, seen) = (context.view(), context.dynamic(), context.seen.borrow());
    let is_repeated = seen.remote.as_ref().is_some_and(|last| last.problems == facts.problems);
    let is_settled = view.cluster.only_follows(&dynamic) && !dynamic.leaves_standby;
    !facts.problems.is_empty() && is_repeated && is_settled && awaited_token(context).is_none()
}

fn awaited_token(context: &NodeContext) -> Option<Token> {
    hold::awaited_token(&context.view().cluster).cloned()
}

/// Polls the local server more often while it replays the end of a demoted site's WAL, because no
/// site accepts writes meanwhile. Never returns.
async fn watch_replay(context: &NodeContext) {
    let Some(token) = awaited_token(context) else { return std::future::pending().await };
    context.wake.poll.notify_one();
    loop {
        tokio::time::sleep(REPLAY_INTERVAL).await;
        let seen = context.seen.borrow();
        let sql = seen.server.sql.as_ref().filter(|it| !it.replay_paused && it.apply_delay_ms == 0);
        if sql.is_some_and(|sql| (sql.replay_lsn..sql.receive_lsn).contains(&token.lsn)) {
            context.wake.poll.notify_one();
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

fn writes(context: &NodeContext) -> bool {
    context.seen.borrow().server.sql.as_ref().is_some_and(|sql| !sql.in_recovery)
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
    let (own, section) = (context.postgresql().ok()?, &inspection_target.section);
    let known = known_before_poll(context);
    let mut choice =
        poll((&own, &server), section, identity.as_deref(), POLL_TIMEOUT, &known).await;
    let lacks_primary = section.hosts().len() > 1 && is_standby(&choice.facts, identity.as_deref());
    let has_relay = lacks_primary && prefer_relay(context, section, &mut choice, &known).await;
    let mut facts = choice.facts;
    facts.config_version = inspection_target.config_version;
    add_remote_problems(&server, section, identity.as_deref(), &mut facts).await;
    let activity = find_activity(context, section, &facts, known.handover_timeline).await;
    if lacks_primary && !has_relay {
        facts.problems.push(describe_standbys(&facts, activity.as_ref()));
    }
    // A handover or a switchover has no primary for a moment, and its standbys have no new WAL.
    let is_brief = lacks_primary && (activity == Some(Activity::Unconfirmed) || writes(context));
    if !is_brief && !permits_promotion(context, section, &facts, activity.clone()) {
        prefer(context, &server, section, choice.preference);
        add_streaming_problems(context, section, choice.answers, &mut facts).await;
    }
    // The caller records the facts without yielding, so both are always from the same poll.
    let hosts = &mut context.seen.borrow_mut().remote_hosts;
    if std::mem::replace(&mut hosts.activity, activity) != hosts.activity {
        context.wake.poll.notify_one();
        context.wake.cycle.notify_one();
    }
    Some(facts)
}

/// Returns true if the listed standbys are a standby cluster, whose leader is then preferred. A
/// handover or a promotion does not wait for these queries.
async fn prefer_relay(
    context: &NodeContext,
    section: &StandbyCluster,
    choice: &mut Choice,
    known: &Known,
) -> bool {
    if known.handover_timeline.is_some() || context.dynamic().leaves_standby {
        return false;
    }
    let previous = remote_hosts(context).relay.clone();
    let found = Box::pin(relay::prefer(context, section, choice, previous.as_deref())).await;
    remote_hosts(context).relay.clone_from(&found);
    found.is_some()
}

fn known_before_poll(context: &NodeContext) -> Known {
    let (awaited, seen) = (awaited_token(context).map(|it| it.timeline), context.seen.borrow());
    let written = seen.server.sql.as_ref().filter(|sql| !sql.in_recovery).map(|sql| sql.timeline);
    Known { previous: seen.remote.clone(), handover_timeline: awaited.or(written) }
}

/// Returns what the other site's standbys show, if the poll has found no primary.
async fn find_activity(
    context: &NodeContext,
    section: &StandbyCluster,
    facts: &RemoteFacts,
    handover_timeline: Option<u32>,
) -> Option<Activity> {
    let (observed, known) = {
        let (view, seen) = (context.view(), &mut *context.seen.borrow_mut());
        let poll = StandbyPoll {
            section,
            remote: facts,
            own: seen.server.sql.as_ref(),
            system_identifier: view.cluster.system_identifier(),
            leaves_standby: context.dynamic().leaves_standby,
            handover_timeline,
            now: clock::now(),
        };
        let hosts = &mut seen.remote_hosts;
        (poll.observe(&mut hosts.watch, &hosts.unlisted), hosts.unlisted.address().cloned())
    };
    let search = if observed.needs_search {
        Box::pin(unlisted::search(context, section, facts, known)).await.0
    } else {
        Search::Absent
    };
    conclude(observed, search, &mut context.seen.borrow_mut().remote_hosts.unlisted, clock::now())
}

fn describe_standbys(facts: &RemoteFacts, activity: Option<&Activity>) -> String {
    let finding = match activity.and_then(Activity::evidence_of_writes) {
        Some(evidence) => format!("the other site accepts writes, but {evidence}"),
        None => format!("none of the hosts {} accepts writes", facts.address),
    };
    format!(
        "{finding}; the standby {} has the most WAL",
        facts.answered_by.as_deref().unwrap_or_default()
    )
}

/// Returns true if the cluster is promoted as soon as this result of a poll is recorded.
fn permits_promotion(
    context: &NodeContext,
    section: &StandbyCluster,
    facts: &RemoteFacts,
    activity: Option<Activity>,
) -> bool {
    let mut own = context.own_facts();
    own.remote = Some(Box::new(facts.clone()));
    own.remote_activity = activity;
    context.dynamic().leaves_standby
        && check_promotion(&context.view().cluster, section, Some(&own)).is_ok()
}

/// Adds the problems with the slot and with replay to `facts`. `answers` are those of all hosts.
async fn add_streaming_problems(
    context: &Rc<NodeContext>,
    section: &StandbyCluster,
    mut answers: Vec<RemoteFacts>,
    facts: &mut RemoteFacts,
) {
    if context.seen.borrow().server.sql.as_ref().is_some_and(|sql| sql.replay_paused) {
        facts.problems.push(String::from(REPLAY_PAUSED));
    }
    let view = context.view();
    let is_same =
        |it: &RemoteFacts| it.relation(view.cluster.system_identifier()) == RemoteRelation::Same;
    let Some(name) = section.primary_slot_name.as_deref() else { return };
    if context.settings().use_slots == Some(false) || !is_same(facts) {
        return;
    }
    let slot = SiteSlot { context, section, name };
    maintain_slot(&slot, facts).await;
    answers.retain(|it| is_same(it) && it.answered_by != facts.answered_by);
    facts.problems.extend(find_unused_slots(&slot, &answers).await);
}

/// Checks the slot on the chosen host, creates it if that is due, and describes it in `facts`.
async fn maintain_slot(slot: &SiteSlot<'_>, facts: &mut RemoteFacts) {
    let (context, dynamic, streams) = (slot.context, slot.context.dynamic(), streams(slot.context));
    let check = remote_hosts(context).slot.plan(clock::now(), slot.name, facts, &dynamic, streams);
    let before = remote_hosts(context).slot.verdict();
    match slot.check(facts, check).await {
        Ok(state) => remote_hosts(context).slot.record(clock::now(), state),
        Err(problem) => facts.problems.push(problem.into()),
    }
    remote_hosts(context).slot.describe(facts);
    if remote_hosts(context).slot.verdict() != before {
        request_new_files(context);
    }
}

/// Returns the problems with the slot on the `other` hosts.
async fn find_unused_slots(slot: &SiteSlot<'_>, other: &[RemoteFacts]) -> Vec<String> {
    let context = slot.context;
    let own_end = context.seen.borrow().server.sql.as_ref().map(|sql| sql.position());
    let is_due = remote_hosts(context).unused_slots.is_survey_due(clock::now());
    // A site that is about to be promoted must not wait for the survey.
    if let Some(own_end) = own_end
        && is_due
        && !context.dynamic().leaves_standby
    {
        let (began, found) = (clock::now(), Box::pin(slot.survey(other, own_end)).await);
        remote_hosts(context).unused_slots.record(began, found);
    }
    remote_hosts(context).unused_slots.problems(slot.name)
}

/// Records the hosts for `primary_conninfo`, and has them applied if the file differs.
fn prefer(context: &NodeContext, server: &Server, section: &StandbyCluster, polled: Preference) {
    let Some(list) = section.host.as_deref().filter(|list| list.contains(',')) else { return };
    let written = server.conf_text().ok().flatten().and_then(|it| unlisted::upstream_in(&it)?.host);
    remote_hosts(context).preference.update(polled);
    if written.is_some_and(|hosts| hosts != remote_hosts(context).preference.hosts(list)) {
        request_new_files(context);
    }
}

/// Has housekeeping write the standby's sources again.
fn request_new_files(context: &NodeContext) {
    context.record_applied_version(None);
    context.wake.housekeeping.set(true);
    context.wake.cycle.notify_one();
}

fn remote_hosts(context: &NodeContext) -> RefMut<'_, RemoteHosts> {
    RefMut::map(context.seen.borrow_mut(), |seen| &mut seen.remote_hosts)
}

/// Replaces a record that is outdated since the remote has taken over. A failure is retried after
/// the next inspection.
async fn replace_outdated_record(context: &Rc<NodeContext>) {
    let command = outdated_record(&context.view().cluster, &context.own_facts());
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
    let is_due = view.raft.quorum && target.section.host.is_some() && !context.is_bootstrapping();
    outage::note(&view.cluster, &view.own_name, facts, clock::wall()).filter(|_| is_due)
}

async fn propose(context: &NodeContext, command: Option<Command>) {
    if let Some(command) = command {
        let (sender, outcome) = oneshot::channel();
        context.consensus.do_send(Propose(command, sender));
        tokio::time::timeout(HEALTHY_INTERVAL, outcome).await.ok();
    }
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
    let ours = server
        .major()
        .await
        .or_unknown("read the PostgreSQL version")
        .filter(|ours| *ours != theirs);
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
