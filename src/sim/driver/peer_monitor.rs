//! Polls the other site, learns it, and keeps a returning site from starting a second primary.
use super::consensus::propose;
use super::facts::poll_remote;
use crate::engine::world::World;
use crate::model::daemon::Daemon;
use crate::model::remote_site::{OTHER_SITE, THIS_SITE};
use surus_pure::cluster::Millis;
use surus_pure::cluster::facts::sql::Walsender;
use surus_pure::cluster::standby_cluster::site_record::{announced, announcement};
use surus_pure::cluster::standby_cluster::survey::{Survey, targets};
use surus_pure::cluster::state::command::Command;
use surus_pure::cluster::state::peers::Change;
use surus_pure::config::StandbyCluster;

/// The interval at which a daemon repeats a proposal, in ms.
const REPEAT_MS: Millis = 2_000;

/// Runs one round of the daemon's task. The node's next report contains the result.
pub(crate) fn watch(world: &mut World, at: usize) {
    let now = world.hosts[at].local(&world.ctx);
    let Some(Daemon { core, peer, .. }) = observe_members(world, at) else { return };
    let (cluster, holds_lease) = (core.cluster(), core.live_lease(now).is_some());
    peer.discard_unwatched(cluster, holds_lease);
    let (named, surveys) = (peer.watched(cluster, holds_lease), peer.surveys(cluster, holds_lease));
    let mut changes = poll(world, at, named, surveys);
    changes.extend(announced_to(world, at));
    let Some(daemon) = &mut world.hosts[at].daemon else { return };
    if changes.is_empty() || world.ctx.now < daemon.peer_proposal_at {
        return;
    }
    daemon.peer_proposal_at = world.ctx.now + REPEAT_MS;
    changes.into_iter().for_each(|change| propose(world, at, Command::Peers(change)));
}

/// Returns false if this node must not arm its guard, because the other site has taken over.
pub(crate) fn may_become_primary(world: &mut World, at: usize) -> bool {
    let is_primary = world.hosts[at].postgres.runs_as_primary();
    let daemon = observe_members(world, at).filter(|_| !is_primary);
    let Some(Daemon { core, peer, .. }) = daemon else { return true };
    let (named, surveys) = (peer.to_ask_first(core.cluster()), peer.surveys_first(core.cluster()));
    let asks = named.is_some() || surveys;
    poll(world, at, named, surveys);
    let daemon = world.hosts[at].daemon.as_ref();
    let may_start = daemon.is_none_or(|it| it.peer.check_start(it.core.cluster()).is_ok());
    // A site that cannot reach its peer returns as a primary, as the manual states.
    let is_unreachable = world.remote.handover.takeover.is_some() && !world.remote.is_available();
    world.remote.by_mistake |= asks && is_unreachable;
    may_start
}

/// Lets the daemon read the members' reports. Returns `None` in a run without another site.
fn observe_members(world: &mut World, at: usize) -> Option<&mut Daemon> {
    let now = world.hosts[at].local(&world.ctx);
    let daemon = world.hosts[at].daemon.as_mut().filter(|_| world.ctx.plan.has_peer())?;
    let core = &daemon.core;
    daemon.peer.observe(core.cluster(), core.id(), core.reports(now).all());
    Some(daemon)
}

/// Polls the `named` peer, and reads the records if this node `surveys`. Returns what to store.
fn poll(world: &mut World, at: usize, named: Option<StandbyCluster>, surveys: bool) -> Vec<Change> {
    let is_witness = world.hosts[at].member.witness;
    let Some(Daemon { core, peer, .. }) = &mut world.hosts[at].daemon else { return Vec::new() };
    let cluster = core.cluster();
    if let Some(named) = named {
        peer.record(cluster, poll_remote(&world.remote, named.address(), 0));
    }
    if !surveys || is_witness {
        return Vec::new();
    }
    let answer = world.remote.answer(world.ctx.now);
    let answers = targets(cluster).iter().map(|host| (host.to_string(), answer.clone())).collect();
    let survey = Survey { own: THIS_SITE, answers };
    peer.record_survey(cluster, &survey);
    survey.changes(cluster)
}

/// Returns the announcement of the other site, if that streams from this node and is unknown.
fn announced_to(world: &World, at: usize) -> Option<Change> {
    world.remote.handover.stream.filter(|(source, _)| *source == at)?;
    let application_name = announcement(OTHER_SITE, &world.ctx.plan.other_site_address()?);
    let sender = Walsender { application_name, ..Walsender::default() };
    let cluster = world.hosts[at].daemon.as_ref()?.core.cluster();
    announced(cluster, THIS_SITE, &sender.usename, &sender)
}
