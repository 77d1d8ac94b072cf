//! The situation from its sources.
use jiff::Timestamp;

use super::standby::standby_status;
use super::upstream::{clone_offers, timeline_behind_since, timeline_diverged_from, upstream};
use super::{
    HandOver, KnownCluster, LeaseStatus, LocalServer, OperatorRequests, Policy, Situation, Sources,
    SyncStatus,
};
use crate::cluster::RaftId;
use crate::cluster::facts::Facts;
use crate::cluster::failover::eligibility::{Candidate, Election};
use crate::cluster::failover::rank::furthest;
use crate::cluster::failover::schedule::is_stale;
use crate::cluster::state::{FailoverRequest, Purpose};
use crate::cluster::sync::{SyncStep, next_step, unheard, waits_for_nobody};
use crate::node::wipe_check::{ON_DIVERGED_TIMELINES, ON_REWIND_FAILURE, is_permitted_by};
use crate::operation::RejoinRules;

impl Situation {
    /// The situation that these sources describe.
    pub fn compute(s: Sources) -> Situation {
        // Expired reports are replaced here, so that no rule below can use their contents.
        let expired = expired_reports(&s);
        let mut heard = s.heard.clone();
        heard.extend(expired.iter().map(|(id, facts)| (*id, facts)));
        let s = Sources { heard: &heard, ..s };
        let lease = lease_status(&s);
        let own = s.heard.get(&s.own).copied();
        let standby = standby_status(&s, own);
        let upstream = upstream(&s, &lease, &standby.remote);
        let leader_has_begun = standby.remote.is_some() || leader_has_begun(&s, &lease);
        let sync_step = sync_step(&s, &lease, own);
        Situation {
            hand_over: hand_over(&s, &lease),
            timeline_behind_since: timeline_behind_since(&s, &lease),
            timeline_diverged_from: timeline_diverged_from(&s, &lease),
            clone_offers: clone_offers(&s, &lease, &upstream),
            cluster: known_cluster(&s, &lease),
            local: local_server(&s, own),
            policy: Policy {
                rejoin: rules(&s),
                pre_promote: s.settings.pre_promote.is_some(),
                another_can_lead: s.another_can_lead,
                paused: s.cluster.is_paused(),
                pause_ends: pause_ends(&s),
                is_returning: s.is_returning,
            },
            requests: OperatorRequests {
                reinitialize: s.requests.reinitialize && leader_has_begun,
                ..s.requests
            },
            sync: SyncStatus {
                step: sync_step,
                version: s.cluster.sync_version,
                barrier: s.cluster.sync.as_ref().filter(|_| waits_for_a_standby(own)).cloned(),
                ended_at: s.cluster.detaches_since(),
            },
            lease,
            upstream,
            standby,
        }
    }
}

/// Returns what is still known about the silent members. This includes synchronous standbys that
/// have not reported since this daemon started.
fn expired_reports(s: &Sources) -> Vec<(RaftId, Facts)> {
    if s.silent.is_empty() {
        return Vec::new();
    }
    let heard: Vec<&Facts> = s.heard.values().copied().collect();
    let logged = unheard(s.cluster.name_of(s.own).unwrap_or_default(), s.cluster, &heard);
    let logged = logged.iter().map(|facts| (facts.raft_id, facts));
    let known = s.heard.iter().map(|(id, facts)| (*id, *facts)).chain(logged);
    let silent = known.filter(|(id, _)| *id != s.own && s.silent.contains(id));
    silent.map(|(id, facts)| (id, facts.expired())).collect()
}

/// True in a pause whose end waits for the leader alone, which is there, and in one that does not keep the lease of
/// this leader. Where the leader is lost the pause goes on until the operator answers for it, and nothing that is
/// stopped meanwhile is started again.
fn pause_ends(s: &Sources) -> bool {
    let holder = s.cluster.lease.as_ref().map(|lease| lease.holder);
    let is_replaced = holder == Some(s.own) && s.cluster.replaces_leader();
    let mut gone = s.silent.iter().chain(&s.disconnected);
    let is_lost = gone.any(|id| *id != s.own && Some(*id) == holder);
    let is_resumed = s.cluster.is_paused() && !s.cluster.pause_is_in_force();
    is_replaced || is_resumed && !is_lost
}

fn known_cluster(s: &Sources, lease: &LeaseStatus) -> KnownCluster {
    let is_ours = s.cluster.lease.as_ref().is_some_and(|known| known.holder == s.own);
    KnownCluster {
        system_identifier: s.cluster.system_identifier().map(str::to_string),
        config_version: s.cluster.config_version,
        reserved_timeline: s.cluster.timeline,
        lease_is_awaited: is_ours && *lease == LeaseStatus::Nobody,
    }
}

fn local_server(s: &Sources, own: Option<&Facts>) -> LocalServer {
    let sql = own.and_then(|facts| facts.sql.as_ref());
    LocalServer {
        postmaster_alive: s.postmaster_alive,
        data_is_gone: s.data_is_gone,
        data_is_back: s.data_is_back,
        in_recovery: sql.map(|sql| sql.in_recovery),
        accepts_connections: sql.is_some() || own.is_some_and(|facts| facts.sql_failure.is_some()),
        timeline: sql.map_or(0, |sql| sql.timeline),
        foreign: runs_foreign_cluster(s, own),
        guarded: s.guarded().is_some(),
        armed: s.guard.map(|(epoch, _)| epoch),
    }
}

/// True when the holder has our name under another id: that was this node before its state
/// directory was lost, and no node has that id any more.
fn was_us(s: &Sources, holder: RaftId) -> bool {
    let own = s.heard.get(&s.own).map(|facts| facts.name.as_str());
    holder != s.own && own.is_some() && s.cluster.name_of(holder) == own
}

/// The lease from this node's side. A lease that our own guard was armed for was granted: a log
/// that does not have it has not caught up since the daemon came back, and its lease is an old one.
fn lease_status(s: &Sources) -> LeaseStatus {
    match &s.cluster.lease {
        _ if s.guarded().is_some_and(|epoch| epoch > s.cluster.epoch) => LeaseStatus::Nobody,
        None => LeaseStatus::Nobody,
        Some(lease) if was_us(s, lease.holder) => LeaseStatus::Nobody,
        Some(lease) if lease.holder == s.own => match s.live_epoch {
            Some(epoch) if epoch == lease.epoch => {
                LeaseStatus::Mine { epoch, creates: lease.purpose == Purpose::Initialise }
            }
            _ => LeaseStatus::Nobody,
        },
        Some(lease) if lease.purpose == Purpose::Initialise => LeaseStatus::Theirs { leader: None },
        Some(lease) => {
            LeaseStatus::Theirs { leader: s.cluster.name_of(lease.holder).map(str::to_string) }
        }
    }
}

/// True once a new leader writes, by its own facts: until then ours may be the best copy that is
/// left, and an order to copy anew waits.
fn leader_has_begun(s: &Sources, lease: &LeaseStatus) -> bool {
    let LeaseStatus::Theirs { .. } = lease else { return true };
    let holder = s.cluster.lease.as_ref().and_then(|lease| s.heard.get(&lease.holder));
    holder.and_then(|facts| facts.sql.as_ref()).is_some_and(|sql| !sql.in_recovery)
}

fn runs_foreign_cluster(s: &Sources, own: Option<&Facts>) -> bool {
    let sql = own.and_then(|facts| facts.sql.as_ref());
    let (known, found) =
        (s.cluster.system_identifier(), sql.map(|sql| sql.system_identifier.as_str()));
    known.is_some() && found.is_some_and(|found| !found.is_empty() && Some(found) != known)
}

fn rules(s: &Sources) -> RejoinRules {
    let removes = |key: &str| is_permitted_by(key, s.settings, s.dynamic);
    RejoinRules {
        use_pg_rewind: s.settings.use_pg_rewind == Some(true),
        remove_on_rewind_failure: removes(ON_REWIND_FAILURE),
        remove_on_diverged_timelines: removes(ON_DIVERGED_TIMELINES),
        methods: s.methods.clone(),
        system_identifier: s.cluster.system_identifier().unwrap_or_default().to_string(),
        leader_epoch: s.cluster.epoch,
    }
}

/// Only the holder acts on a request, and only on one that is due and meant for it. One whose time came in a pause, or
/// long ago, is dropped: the operator does not expect it any more.
fn hand_over(s: &Sources, lease: &LeaseStatus) -> Option<HandOver> {
    let LeaseStatus::Mine { creates: false, .. } = lease else { return None };
    let paused = s.cluster.is_paused();
    let Some(request) = s.cluster.failover.clone().filter(|it| is_due(it, s.wall_clock)) else {
        return give_way(s).filter(|_| !paused);
    };
    let own = s.cluster.name_of(s.own)?;
    let is_meant = request.leader.as_deref().is_none_or(|leader| leader == own);
    let at = time_of(&request);
    let stale = at.is_some_and(|at| is_stale(at, s.wall_clock, s.dynamic.loop_wait_ms));
    if !is_meant || stale || paused && at.is_some() {
        return Some(HandOver { request, candidate: None });
    }
    let named = |candidate: &Candidate| {
        request.candidate.as_ref().is_none_or(|name| *name == candidate.member.name)
    };
    let candidate = successor(s, &request, named);
    Some(HandOver { request, candidate })
}

fn is_due(request: &FailoverRequest, now: Timestamp) -> bool {
    request.scheduled_at.is_none() || time_of(request).is_some_and(|at| at <= now)
}

fn time_of(request: &FailoverRequest) -> Option<Timestamp> {
    request.scheduled_at.as_deref()?.parse().ok()
}

/// The next step towards the wanted synchronous set, while this node leads and writes.
fn sync_step(s: &Sources, lease: &LeaseStatus, own: Option<&Facts>) -> Option<SyncStep> {
    let LeaseStatus::Mine { .. } = lease else { return None };
    let sql = own?.sql.as_ref().filter(|sql| !sql.in_recovery)?;
    let members: Vec<&Facts> = s.heard.values().copied().collect();
    next_step((&own?.name, s.copy), s.cluster, s.dynamic, sql, &members)
}

/// A standby leader that lacks WAL which its cluster acknowledged before it was demoted gives way
/// to a member that has it: the remote can get it from that one only.
fn give_way(s: &Sources) -> Option<HandOver> {
    let holds = |facts: &Facts| {
        let sql = facts.sql.as_ref()?;
        Some(s.cluster.holds_what_was_acknowledged(sql).is_ok())
    };
    let own = s.heard.get(&s.own)?;
    if !s.cluster.only_follows(s.dynamic) || holds(own)? {
        return None;
    }
    let request = FailoverRequest::default();
    let has_it = |candidate: &Candidate| candidate.fresh.and_then(holds) == Some(true);
    let candidate = successor(s, &request, has_it)?;
    Some(HandOver { request, candidate: Some(candidate) })
}

/// The member that is furthest among those that may take over. One whose connection is gone may be
/// gone itself, however young its facts: nothing is stopped for it.
fn successor(
    s: &Sources,
    request: &FailoverRequest,
    wanted: impl Fn(&Candidate) -> bool,
) -> Option<String> {
    let all: Vec<Candidate> = s
        .cluster
        .members
        .iter()
        .map(|(id, member)| Candidate { id: *id, member, fresh: s.fresh(*id) })
        .collect();
    let last = s.fresh(s.own).map(|own| own.as_leader(0)).unwrap_or_default();
    let timelines = last.timelines(s.cluster);
    let election = Election::of_request((s.cluster, s.dynamic), (&last, &timelines), request);
    let can_answer = |c: &&Candidate| c.id != s.own && !s.disconnected.contains(&c.id);
    let others = all.iter().filter(can_answer);
    furthest(&election, &all, others.filter(|candidate| wanted(candidate))).map(str::to_owned)
}

fn waits_for_a_standby(own: Option<&Facts>) -> bool {
    let names = own.and_then(|f| f.sql.as_ref()).map(|sql| sql.synchronous_standby_names.as_str());
    names.is_some_and(|names| !waits_for_nobody(names))
}
