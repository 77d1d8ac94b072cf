//! Chooses one of the other site's hosts and maintains the slot there, by the daemon's rules.
//! It consumes no random numbers.
use std::collections::BTreeMap;

use super::facts::poll_remote;
use super::{situation, wal_sources};
use crate::engine::context::Context;
use crate::engine::world::World;
use crate::model::host::Host;
use crate::model::remote_hosts::RemoteWatch;
use crate::model::remote_site::RemoteSite;
use surus_pure::cluster::Millis;
use surus_pure::cluster::facts::RemoteFacts;
use surus_pure::cluster::standby_cluster::choice::{self, Preference, is_standby};
use surus_pure::cluster::standby_cluster::relay::{self, Upstream};
use surus_pure::cluster::standby_cluster::remote::RemoteRelation;
use surus_pure::cluster::standby_cluster::remote_slot::{SlotCheck, SlotState};
use surus_pure::cluster::state::Purpose;
use surus_pure::config::StandbyCluster;

/// Runs one inspection on a standby leader, or on the member that runs a new cluster's first copy.
pub(crate) fn inspect(world: &mut World, at: usize) {
    if world.ctx.remote_hosts.leader().is_none() {
        return;
    }
    let (host, ctx) = (&mut world.hosts[at], &mut world.ctx);
    let section = inspected_section(host, ctx);
    let Some(daemon) = &mut host.daemon else { return };
    let Some(section) = section else {
        daemon.remote = RemoteWatch::default();
        return;
    };
    let (cluster, watch) = (daemon.core.cluster(), &mut daemon.remote);
    let before = (watch.preference.clone(), watch.slot.verdict());
    let answers = poll_hosts(&section, &world.remote, cluster.config_version, ctx);
    let chosen = choose(watch, &section, &answers, cluster.system_identifier(), ctx);
    let (address, config_version) = (section.address(), cluster.config_version);
    let Some((name, chosen)) = chosen else {
        watch.poll = Some(RemoteFacts { address, config_version, ..RemoteFacts::default() });
        return;
    };
    let is_same = chosen.relation(cluster.system_identifier()) == RemoteRelation::Same;
    watch.poll = Some(RemoteFacts { address, ..chosen });
    if is_same && let Some(slot) = &section.primary_slot_name {
        let finding = maintain_slot(host, slot, &name, ctx);
        world.checks.record("P11", finding);
    }
    let watch = host.daemon.as_ref().map(|daemon| &daemon.remote);
    if watch.is_some_and(|it| (it.preference.clone(), it.slot.verdict()) != before) {
        wal_sources::write_again(host, ctx);
    }
}

fn inspected_section(host: &Host, ctx: &Context) -> Option<StandbyCluster> {
    let core = &host.daemon.as_ref()?.core;
    core.live_lease(host.local(ctx))?;
    if core.cluster().lease.as_ref()?.purpose != Purpose::Lead && !host.postgres.runs() {
        return None;
    }
    situation::dynamic(core, ctx).standby_cluster.clone()
}

/// Returns the answers of the hosts that respond, in the order of the list.
fn poll_hosts(
    section: &StandbyCluster,
    remote: &RemoteSite,
    config_version: u64,
    ctx: &Context,
) -> Vec<RemoteFacts> {
    let (hosts, site) = (&ctx.remote_hosts, ctx.environment.other_site.unwrap_or_default());
    let mut answers = Vec::new();
    for at in section.hosts() {
        if remote.up && hosts.runs(&at.host, site, ctx.now) {
            let accepts_writes = Some(remote.writable && hosts.is_primary(&at.host, site));
            let answer = poll_remote(remote, at.to_string(), config_version);
            answers.push(RemoteFacts { accepts_writes, ..answer });
        }
    }
    answers
}

/// Returns the name and the answer of the host to stream from, and records the preference for it.
fn choose(
    watch: &mut RemoteWatch,
    section: &StandbyCluster,
    answers: &[RemoteFacts],
    identity: Option<&str>,
    ctx: &Context,
) -> Option<(String, RemoteFacts)> {
    let Some(mut chosen) = choice::next(answers, identity, watch.poll.as_ref()) else {
        watch.preference.update(Preference::Listed);
        return None;
    };
    if is_standby(chosen, identity) {
        watch.relay = relay::find(&upstreams(section, answers, ctx), watch.relay.as_deref());
        let relay = watch.relay.as_deref();
        chosen = relay.and_then(|it| relay::preferred(answers, it, chosen)).unwrap_or(chosen);
    }
    let mut hosts = section.hosts().into_iter();
    let name = hosts.find(|at| Some(at.to_string()) == chosen.answered_by)?.host;
    watch.preference.update(Preference::of(answers, identity, chosen, name.clone()));
    Some((name, chosen.clone()))
}

/// Returns the upstreams of the standbys that have answered, by address.
fn upstreams(
    section: &StandbyCluster,
    answers: &[RemoteFacts],
    ctx: &Context,
) -> BTreeMap<String, Upstream> {
    let leader = section.hosts().last().map(ToString::to_string).unwrap_or_default();
    let is_relay = ctx.environment.other_site.is_some_and(|site| site.is_standby_cluster);
    let mut upstreams = BTreeMap::new();
    for address in answers.iter().filter_map(|answer| answer.answered_by.clone()) {
        if address != leader {
            upstreams.insert(address, Upstream::Listed(leader.clone()));
        } else if is_relay {
            upstreams.insert(address, Upstream::Outside);
        }
    }
    upstreams
}

/// Checks or creates the slot on the `chosen` host. Returns the violation, if any.
fn maintain_slot(host: &mut Host, slot: &str, chosen: &str, ctx: &mut Context) -> Option<String> {
    let (now, site) = (host.local(ctx), ctx.environment.other_site.unwrap_or_default());
    let daemon = host.daemon.as_mut()?;
    let sql = daemon.published.as_ref().and_then(|facts| facts.sql.as_ref());
    let streams = sql.is_some_and(|sql| sql.streams_on(sql.timeline));
    let RemoteWatch { poll: Some(poll), slot: known, .. } = &mut daemon.remote else { return None };
    let dynamic = situation::dynamic(&daemon.core, ctx);
    let (check, ttl_ms) =
        (known.plan(now, slot, poll, dynamic, streams), dynamic.member_slots_ttl_ms);
    let is_created =
        check == SlotCheck::CreateIfMissing && !ctx.remote_hosts.has_slot(chosen, site);
    if is_created {
        ctx.remote_hosts.slots.insert(chosen.to_owned());
        ctx.log(host.at, &format!("created the slot on {chosen}"));
    }
    let state = if check == SlotCheck::Skip {
        SlotState::Available
    } else if !ctx.remote_hosts.has_slot(chosen, site) {
        SlotState::Missing
    } else if site.is_slot_taken(ctx.now) {
        SlotState::Held(String::from("another client"))
    } else {
        SlotState::Available
    };
    known.record(now, state);
    known.describe(poll);
    (is_created && is_brief_source(chosen, ttl_ms, ctx)).then(|| {
        format!("{} leaves a slot on {chosen}, which is the source only briefly", host.name)
    })
}

/// Returns true for a replica of the other site, unless its leader has been down for `ttl_ms`, less
/// the drift of a clock.
fn is_brief_source(host: &str, ttl_ms: Millis, ctx: &Context) -> bool {
    let outage = ctx.environment.other_site.and_then(|site| site.leader_down_ms);
    let is_lasting =
        outage.is_some_and(|(from, _)| ctx.now >= from.saturating_add(ttl_ms / 100 * 99));
    ctx.remote_hosts.leader() != Some(host) && !is_lasting
}
