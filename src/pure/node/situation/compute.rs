//! Computes the situation from its sources.
use jiff::Timestamp;

use super::rollout::{has_lost_server, needs_primary, rollout_status};
use super::standby_cluster::standby_status;
use super::upstream::{clone_offers, timeline_behind_since, timeline_diverged_from, upstream};
use super::{
    HandOver, KnownCluster, LeaseStatus, LocalServer, Policy, Preparation, Requests, Situation,
    Sources, SyncStatus,
};
use crate::backoff::outage::{commits_await, lacks_primary};
use crate::cluster::RaftId;
use crate::cluster::facts::{Facts, Phase};
use crate::cluster::failover::eligibility::{Candidate, Election};
use crate::cluster::failover::rank::furthest;
use crate::cluster::failover::schedule::is_stale;
use crate::cluster::standby_cluster::hold;
use crate::cluster::state::{FailoverRequest, Purpose};
use crate::cluster::sync::{SyncStep, next_step, unheard, waits_for_nobody};
use crate::node::wipe_check::{ON_DIVERGED_TIMELINES, ON_REWIND_FAILURE, is_permitted_by};
use crate::operation::RejoinRules;
use crate::operation::{BUILT_IN_DELTA, Method};

/// Returns the situation that these sources describe.
pub fn compute(s: Sources) -> Situation {
    // Expired reports are replaced here, so that no rule below can use their contents.
    let expired = expired_reports(&s);
    let mut heard = s.heard.clone();
    heard.extend(expired.iter().map(|(id, facts)| (*id, facts)));
    let s = Sources { heard: &heard, ..s };
    let guarded = s.guarded();
    let lease = lease_status(&s, guarded);
    let own = s.heard.get(&s.own).copied();
    let standby = standby_status(&s, own);
    let upstream = upstream(&s, &lease, &standby.remote);
    let leader_has_begun = match (&standby.remote, &lease) {
        (Some(_), LeaseStatus::Mine { .. }) => !s.dynamic.leaves_standby,
        (Some(_), _) => true,
        (None, _) => leader_is_writable(&s, &lease),
    };
    let sync_step = sync_step(&s, &lease, own);
    let rollout = rollout_status(&s, &lease);
    let local = local_server(&s, own, guarded.is_some());
    let may_proceed = |it: &HandOver| {
        local.may_serve_writes() || !needs_primary(s.cluster, s.dynamic, &it.request)
    };
    Situation {
        hand_over: hand_over(&s, &lease).filter(may_proceed),
        timeline_behind_since: timeline_behind_since(&s, &lease),
        timeline_diverged_from: timeline_diverged_from(&s, &lease),
        clone_offers: clone_offers(&s, &lease, &upstream),
        cluster: known_cluster(&s, &lease),
        local,
        policy: Policy {
            rejoin: rules(&s),
            pre_promote: s.settings.pre_promote.is_some(),
            another_can_lead: s.another_can_lead,
            paused: s.cluster.is_paused(),
            pause_ends: pause_ends(&s),
            is_returning: s.is_returning,
        },
        requests: Requests {
            reinitialize: s.requests.reinitialize && leader_has_begun,
            ..s.requests
        },
        sync: SyncStatus {
            step: sync_step,
            is_postponed: false,
            version: s.cluster.sync_version,
            barrier: s.cluster.sync.as_ref().filter(|_| waits_for_a_standby(own)).cloned(),
            ended_at: s.cluster.detaches_since(),
        },
        preparation: Preparation::Done,
        lease,
        upstream,
        standby,
        rollout,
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

/// Returns true if the pause is ending for this node. That is the case if the cluster was resumed
/// and the leader is not lost, or if this node holds the lease and the operator is replacing it as
/// the leader.
///
/// If the leader is lost, the pause continues until the operator decides, and servers that are
/// stopped in the meantime are not restarted.
fn pause_ends(s: &Sources) -> bool {
    let holder = s.cluster.lease.as_ref().map(|lease| lease.holder);
    let is_replaced = holder == Some(s.own) && s.cluster.replaces_leader();
    let mut gone = s.silent.iter().chain(&s.disconnected);
    let is_lost = gone.any(|id| *id != s.own && Some(*id) == holder);
    let is_resumed = s.cluster.is_paused() && !s.cluster.pause_is_active();
    is_replaced || is_resumed && !is_lost
}

fn known_cluster(s: &Sources, lease: &LeaseStatus) -> KnownCluster {
    let is_ours = s.cluster.lease.as_ref().is_some_and(|known| known.holder == s.own);
    let leader = s.cluster.lease.as_ref().and_then(|known| s.fresh(known.holder));
    let is_needed = |name| commits_await(name, s.cluster, s.dynamic, leader);
    KnownCluster {
        awaits_member: lacks_primary(s.cluster, s.dynamic, leader)
            || s.cluster.name_of(s.own).is_some_and(is_needed),
        system_identifier: s.cluster.system_identifier().map(str::to_string),
        config_version: s.cluster.config_version,
        reserved_timeline: s.cluster.leader_timeline(),
        adoption_is_blocked: false,
        lease_is_awaited: is_ours && *lease == LeaseStatus::Nobody,
    }
}

fn local_server(s: &Sources, own: Option<&Facts>, guarded: bool) -> LocalServer {
    let sql = own.and_then(|facts| facts.sql.as_ref());
    LocalServer {
        postmaster_alive: s.postmaster_alive,
        data_is_gone: s.data_is_gone,
        data_is_back: s.data_is_back,
        in_recovery: sql.map(|sql| sql.in_recovery),
        accepts_connections: sql.is_some() || own.is_some_and(|facts| facts.sql_failure.is_some()),
        timeline: sql.map_or(0, |sql| sql.timeline),
        foreign: runs_foreign_cluster(s, own),
        guarded,
        armed: s.guard.map(|(epoch, _)| epoch),
    }
}

/// Returns true if the holder has this node's name but another ID. The holder was then this node
/// before its state directory was lost, and no node has that ID any more.
fn is_own_former_id(s: &Sources, holder: RaftId) -> bool {
    let own = s.heard.get(&s.own).map(|facts| facts.name.as_str());
    holder != s.own && own.is_some() && s.cluster.name_of(holder) == own
}

/// Returns the lease as seen by this node. If the local guard is armed for a lease that the Raft
/// log does not contain yet, the log has not caught up since the daemon restarted, and the lease in
/// the log is outdated.
fn lease_status(s: &Sources, guarded: Option<u64>) -> LeaseStatus {
    match &s.cluster.lease {
        _ if guarded.is_some_and(|epoch| epoch > s.cluster.epoch) => LeaseStatus::Nobody,
        None => LeaseStatus::Nobody,
        Some(lease) if is_own_former_id(s, lease.holder) => LeaseStatus::Nobody,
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

/// Returns true once a new leader reports that it accepts writes. Until then this node may have the
/// best remaining data, so a reinitialization request waits.
fn leader_is_writable(s: &Sources, lease: &LeaseStatus) -> bool {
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

/// Returns the replica creation methods. After a cutover, the data is mostly current, so a delta
/// copy that reuses it precedes the configured methods.
fn methods(s: &Sources) -> Vec<Method> {
    if !s.cluster.name_of(s.own).is_some_and(|name| s.cluster.is_refreshing(name)) {
        return s.methods.clone();
    }
    let built_in =
        |name: &str, keep_data| Method { name: name.into(), keep_data, no_leader: false };
    let others = s.methods.iter().filter(|it| it.name != BUILT_IN_DELTA).cloned();
    let default = s.methods.is_empty().then(|| built_in("basebackup", false));
    [built_in(BUILT_IN_DELTA, true)].into_iter().chain(others).chain(default).collect()
}

fn rules(s: &Sources) -> RejoinRules {
    let removes = |key: &str| is_permitted_by(key, s.settings, s.dynamic);
    RejoinRules {
        use_pg_rewind: s.settings.use_pg_rewind == Some(true),
        remove_on_rewind_failure: removes(ON_REWIND_FAILURE),
        remove_on_diverged_timelines: removes(ON_DIVERGED_TIMELINES),
        methods: methods(s),
        system_identifier: s.cluster.system_identifier().unwrap_or_default().to_string(),
        leader_epoch: s.cluster.epoch,
    }
}

/// Returns the switchover that is due. Only the holder acts on a request, and only if it is due and
/// addressed to the holder. A request whose scheduled time fell in a pause or is long past is
/// dropped, because the operator no longer expects it.
fn hand_over(s: &Sources, lease: &LeaseStatus) -> Option<HandOver> {
    let LeaseStatus::Mine { creates: false, .. } = lease else { return None };
    let paused = s.cluster.is_paused();
    let Some(request) = s.cluster.failover.clone().filter(|it| is_due(it, s.wall_clock)) else {
        return handover_for_missing_wal(s).filter(|_| !paused);
    };
    let own = s.cluster.name_of(s.own)?;
    let is_addressed = request.leader.as_deref().is_none_or(|leader| leader == own);
    let at = time_of(&request);
    let stale = at.is_some_and(|at| is_stale(at, s.wall_clock, s.dynamic.loop_wait_ms));
    if !is_addressed || stale || paused && at.is_some() || has_lost_server(s) {
        return Some(HandOver { request, candidate: None });
    }
    let named = |candidate: &Candidate| {
        request.candidate.as_ref().is_none_or(|name| *name == candidate.member.name)
            && s.cluster.is_in_requested_site(candidate.member)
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

/// Returns the next step toward the desired synchronous set, if this node is the primary.
fn sync_step(s: &Sources, lease: &LeaseStatus, own: Option<&Facts>) -> Option<SyncStep> {
    let LeaseStatus::Mine { .. } = lease else { return None };
    let sql = own?.sql.as_ref().filter(|sql| !sql.in_recovery)?;
    let members: Vec<&Facts> = s.heard.values().copied().collect();
    next_step((&own?.name, s.copy), s.cluster, s.dynamic, sql, &members)
}

/// Returns a handover if this standby leader lacks WAL that its cluster acknowledged before the
/// demotion. The candidate is a member with that WAL, because the remote has no other source of it.
/// If the cluster is to be promoted, a leader also hands over while it is being copied, or while it
/// lacks the timeline of the handover token.
fn handover_for_missing_wal(s: &Sources) -> Option<HandOver> {
    let holds = |facts: &Facts| {
        let sql = facts.sql.as_ref()?;
        Some(s.cluster.check_demotion_point_replayed(sql).is_ok())
    };
    let own = s.heard.get(&s.own)?;
    let is_promoting = s.dynamic.leaves_standby && !hold::is_held(s.cluster, Some(own));
    // A member on an older timeline may have diverged, and its repair may fail (P11).
    let token = hold::awaited_token(s.cluster);
    let lacks_timeline =
        own.sql.as_ref().zip(token).is_some_and(|(sql, token)| sql.timeline < token.timeline);
    let is_wanted = is_promoting && (own.phase == Phase::Building || lacks_timeline);
    let is_superseded = own.remote.as_deref().is_some_and(|it| s.cluster.has_other_primary(it));
    if !s.cluster.only_follows(s.dynamic) || !is_wanted && (is_superseded || holds(own)?) {
        return None;
    }
    let request = FailoverRequest::default();
    let timeline = token.filter(|_| is_wanted).map(|token| token.timeline);
    let is_current = |facts: &&Facts| facts.sql.as_ref().map(|sql| sql.timeline) >= timeline;
    let has_wal = |it: &Candidate| it.fresh.filter(is_current).and_then(holds) == Some(true);
    let candidate = successor(s, &request, has_wal)?;
    Some(HandOver { request, candidate: Some(candidate) })
}

/// Returns the most advanced member that may take over. A disconnected member may be down even if
/// its facts are recent, so the leader is not stopped for it.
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
    let election = Election::of_request((s.cluster, s.dynamic), (&last, &timelines), request)
        .with_leader(s.fresh(s.own));
    let is_connected = |c: &&Candidate| c.id != s.own && !s.disconnected.contains(&c.id);
    let others = all.iter().filter(is_connected);
    furthest(&election, &all, others.filter(|candidate| wanted(candidate))).map(str::to_owned)
}

fn waits_for_a_standby(own: Option<&Facts>) -> bool {
    let names = own.and_then(|f| f.sql.as_ref()).map(|sql| sql.synchronous_standby_names.as_str());
    names.is_some_and(|names| !waits_for_nobody(names))
}
