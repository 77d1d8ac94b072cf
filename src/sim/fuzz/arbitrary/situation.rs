//! Builds the situation that every running flow receives.
use super::cues::rollout_cue;
use super::{Bytes, identifier, name, rarely, reinit, remote, request, rules, small, source};
use surus_pure::cluster::standby_cluster::remote::RemoteRelation;
use surus_pure::cluster::state::Sync;
use surus_pure::cluster::sync::SyncStep;
use surus_pure::node::situation::{
    Demotion, HandOver, KnownCluster, LeaseStatus, LocalServer, Policy, Preparation, Requests,
    RolloutStatus, Situation, StandbyStatus, SyncStatus,
};
use surus_pure::operation::{Offer, OfferKind};

/// Returns an arbitrary situation, including impossible ones. The corpus depends on the order in
/// which the bytes are consumed.
pub fn situation(b: &mut Bytes) -> Situation {
    Situation {
        lease: any_variant!(b, LeaseStatus:
            Mine { epoch: b.number(), creates: b.flag() },
            Theirs { leader: b.some(name) },
            Nobody,
        ),
        cluster: KnownCluster {
            system_identifier: (!rarely(b)).then(|| identifier(b)),
            config_version: b.number(),
            reserved_timeline: small(b),
            lease_is_awaited: b.flag(),
            awaits_member: b.flag(),
            adoption_is_blocked: rarely(b),
        },
        local: local_server(b),
        upstream: b.some(source),
        clone_offers: b.few(2, |b| Offer {
            source: source(b),
            kind: any_variant!(b, OfferKind: Leader, CloneFrom, Member),
        }),
        timeline_behind_since: b.some(small).map(Into::into),
        timeline_diverged_from: b.some(small),
        hand_over: b.some(|b| HandOver { request: request(b), candidate: b.some(name) }),
        requests: Requests {
            restart: b.flag(),
            repair_restart: rarely(b),
            rolling_restart: rarely(b),
            reinitialize: b.flag(),
            build: reinit(b),
            cancel_build: rarely(b),
            stop: rarely(b),
        },
        preparation: match rarely(b) {
            true => {
                any_variant!(b, Preparation: Done, AwaitingClients, Checkpointing, SwitchoverRefused)
            }
            false => Preparation::Done,
        },
        sync: SyncStatus {
            is_postponed: rarely(b),
            step: b.some(|b| any_variant!(b, SyncStep: Publish(b.some(sync)), Apply(name(b)))),
            version: b.number(),
            barrier: b.some(sync),
            ended_at: b.number(),
        },
        standby: standby_status(b),
        policy: Policy {
            rejoin: rules(b),
            pre_promote: b.flag(),
            another_can_lead: b.flag(),
            paused: b.flag(),
            pause_ends: b.flag(),
            is_returning: b.flag(),
        },
        rollout: RolloutStatus {
            cue: b.some(rollout_cue).map(Box::new),
            own_turn: b.some(Bytes::number),
        },
    }
}

fn local_server(b: &mut Bytes) -> LocalServer {
    LocalServer {
        postmaster_alive: !b.flag(),
        data_is_gone: rarely(b),
        data_is_back: rarely(b),
        in_recovery: b.some(Bytes::flag),
        accepts_connections: b.flag(),
        timeline: small(b),
        foreign: rarely(b),
        guarded: b.flag(),
        armed: b.some(Bytes::number),
    }
}

fn standby_status(b: &mut Bytes) -> StandbyStatus {
    StandbyStatus {
        remote: b.some(remote),
        relation: any_variant!(b, RemoteRelation: Same, Unknown, Silent, Foreign),
        behind_remote: b.flag(),
        remote_writes: b.flag(),
        remote_timeline: small(b),
        may_be_promoted: b.flag(),
        never_followed: b.flag(),
        is_taken_over: rarely(b),
        demotion: any_variant!(b, Demotion: Settled, Owed, Unknown),
    }
}

fn sync(b: &mut Bytes) -> Sync {
    let before = b.some(|b| Box::new(sync_after(None, b)));
    sync_after(before, b)
}

fn sync_after(before: Option<Box<Sync>>, b: &mut Bytes) -> Sync {
    Sync {
        leader: name(b),
        sync_standby: b.few(2, name),
        quorum: small(b),
        copies: b.few(2, |b| (name(b), b.number())).into_iter().collect(),
        timeline: small(b),
        ended_at: b.number(),
        before,
        has_local_commits: false,
        floor: None,
    }
}
