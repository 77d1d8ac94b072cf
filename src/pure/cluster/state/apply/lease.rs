//! Grants, changes and ends the leader lease, and handles switchover and failover requests.
use crate::cluster::failover::last_leader::LastLeader;
use crate::cluster::state::command::Outcome;
use crate::cluster::state::{
    ClusterState, CopyId, Decision, FailoverRequest, Initialize, Lease, Purpose, Status,
};

impl ClusterState {
    pub(super) fn grant(
        &mut self,
        index: u64,
        lease: Lease,
        decision: Decision,
        (copy, timeline): (Option<CopyId>, u32),
    ) -> Outcome {
        if let Some(held) = &self.lease {
            return Outcome::refused(format!("the lease of epoch {} has not ended", held.epoch));
        }
        if lease.epoch != self.epoch + 1 {
            return Outcome::refused(format!(
                "epoch {} does not follow {}",
                lease.epoch, self.epoch
            ));
        }
        if !self.members.contains_key(&lease.holder) {
            return Outcome::refused(format!("{} is no longer a member", lease.holder));
        }
        if self.removing.contains_key(&lease.holder) {
            return Outcome::refused(format!("{} is being removed", lease.holder));
        }
        let name = self.name_of(lease.holder).unwrap_or_default();
        if let Err(why) = self.check_grant_in_cutover(name, timeline) {
            return Outcome::refused(why);
        }
        let wanted = self.active_request().and_then(|order| order.candidate.as_deref());
        if self.is_outside_failsafe(lease.holder, wanted) {
            return Outcome::refused(
                "the last leader may still be writing and does not know this member",
            );
        }
        if !self.may_grant() {
            return Outcome::refused("the cluster is paused, so no leader is chosen automatically");
        }
        let creates = lease.purpose == Purpose::Initialise;
        if creates != (self.initialize == Initialize::Absent) {
            return Outcome::refused(
                "the initialization state of the cluster has changed in the meantime",
            );
        }
        if self.is_grant_stopped(lease.epoch, &decision) {
            return Outcome::refused("the other site has taken over");
        }
        if self.takeover().is_some() {
            self.dismiss_takeover();
        }
        self.epoch = lease.epoch;
        self.lease = Some(lease);
        self.failsafe.iter_mut().for_each(|failsafe| failsafe.released = false);
        self.record_lowest_ttl();
        if !creates {
            self.end_failover();
            self.name_synchronous_leader(copy, timeline);
            self.sync_version = index;
        }
        self.record_decision(decision);
        self.cutover_after_grant(index);
        Outcome::Done
    }

    /// Makes the new leader the only member of the synchronous set, in the same entry that grants
    /// the lease. Otherwise a member of the old set could be promoted and lose the commits that the
    /// new leader acknowledges before it names its standbys.
    fn name_synchronous_leader(&mut self, copy: Option<CopyId>, timeline: u32) {
        let holder = self.lease.as_ref().and_then(|lease| self.name_of(lease.holder));
        let Some(leader) = holder.map(str::to_string) else { return };
        // A data directory without a copy ID gets one when it is promoted.
        let copy = copy.filter(|copy| *copy != 0);
        // A manually promoted server stays on its timeline, which may be lower than one that has
        // been reserved since. A version without node keys uses the newest timeline here, and all
        // members must have the same state.
        let has_timeline = timeline > 0 && self.has_keys();
        let timeline = if has_timeline { timeline } else { self.timeline };
        // A leader that is granted the lease again was a standby in between, and its first commits
        // need not wait for the standbys that it has named.
        let old = self.sync.take_if(|sync| {
            sync.leader != leader || has_timeline && sync.timeline == 0 || sync.is_first()
        });
        if let Some(sync) = old {
            self.sync = Some(sync.granted(leader, copy, timeline));
        } else if has_timeline {
            // The timeline that an earlier grant reserved for this leader may be newer and may
            // never have started.
            self.sync.iter_mut().for_each(|sync| sync.timeline = sync.timeline.min(timeline));
        }
    }

    pub(super) fn end_lease(&mut self, epoch: u64, last: Option<LastLeader>) -> Outcome {
        self.with_lease(epoch, |s| {
            s.lease = None;
            s.record_lease_expiry();
            s.failover_in_force |= s.is_replaced(epoch);
            s.end_pause_without_leader();
            if let Some(last) = last {
                s.timelines = last.timelines(s);
                s.status = Status { optime: last.at, timeline: last.on };
            }
        })
    }

    pub(super) fn release(
        &mut self,
        epoch: u64,
        shutdown: Option<Status>,
        (hand_over_to, carried_out): (Option<String>, bool),
    ) -> Outcome {
        self.with_lease(epoch, |s| {
            s.lease = None;
            s.widen_failsafe();
            if let Some(status) = shutdown {
                s.status = status;
            }
            s.failover_in_force = s.failover.is_some() && hand_over_to.is_some();
            s.failover_in_force |= s.is_replaced(epoch) && !carried_out;
            s.pause.iter_mut().for_each(|pause| pause.handing_over |= hand_over_to.is_some());
            s.end_pause_without_leader();
            match (&mut s.failover, hand_over_to) {
                (Some(request), Some(to)) => request.candidate = Some(to),
                (Some(request), None)
                    if carried_out
                        || request.candidate.is_none() && request.scheduled_at.is_none() =>
                {
                    (s.failover, s.failover_site) = (None, None);
                }
                _ => {}
            }
        })
    }

    pub(super) fn retime(&mut self, epoch: u64, ttl_ms: u64, expected: u64) -> Outcome {
        let known = self.lease.as_ref().filter(|lease| lease.epoch == epoch);
        if known.is_some_and(|lease| lease.retimes != expected) {
            return Outcome::refused("the ttl was changed concurrently");
        }
        self.with_lease(epoch, |s| {
            if let Some(lease) = &mut s.lease {
                (lease.ttl_ms, lease.lowest_ms) = (ttl_ms, None);
                lease.retimes += 1;
            }
            s.record_lowest_ttl();
        })
    }

    /// Records the lowest ttl that the configuration has specified during this lease.
    pub(super) fn record_lowest_ttl(&mut self) {
        if self.lease.is_none() || self.config.is_none() {
            return;
        }
        let wanted = self.dynamic_of(&["ttl"]).ttl_ms;
        let Some(lease) = &mut self.lease else { return };
        if wanted < lease.renewal_ttl_ms() {
            lease.lowest_ms = Some(wanted);
        }
    }

    /// Stores a switchover or failover request. Without a leader it takes effect immediately,
    /// because no member has to hand over first.
    pub(crate) fn set_failover(&mut self, request: FailoverRequest) -> Outcome {
        let is_immediate = request.leader.is_none() && request.scheduled_at.is_none();
        self.failover_in_force = is_immediate && self.lease.is_none();
        (self.failover, self.failover_site) = (Some(request), None);
        self.only_if_drained = false;
        self.keep_lease();
        Outcome::Done
    }

    pub(super) fn set_drained_switchover(
        &mut self,
        request: FailoverRequest,
        site: Option<String>,
    ) -> Outcome {
        let outcome = match site {
            Some(site) => self.switch_to_site(request, site),
            None => self.set_failover(request),
        };
        self.only_if_drained = true;
        outcome
    }

    /// Handles the removal of the request that declared the leader down. The pause now preserves
    /// that leader's lease again, and its guard may have no deadline. A lease expiry that was
    /// evaluated earlier must not be applied under a later request of the same kind.
    fn keep_lease(&mut self) {
        let was_down = self.pause.as_mut().and_then(|pause| pause.leader_is_down.take());
        if was_down.is_some() {
            self.last_pause = self.applied;
        }
    }

    /// Records the operator's assertion that the leader is down. Its lease then expires although
    /// the cluster is paused, and the candidate becomes the leader. If the leader is in fact
    /// running, it hands over to the candidate as for any other request.
    pub(super) fn replace_leader(&mut self, epoch: u64, candidate: String) -> Outcome {
        if !self.is_paused() {
            return Outcome::refused(
                "the cluster is not paused, so a new leader is chosen automatically",
            );
        }
        self.with_lease(epoch, |s| {
            let candidate = Some(candidate);
            s.set_failover(FailoverRequest { candidate, ..FailoverRequest::default() });
            s.pause.iter_mut().for_each(|pause| pause.leader_is_down = Some(epoch));
        })
    }

    /// Returns true if a failover is pending and the operator has declared the leader of `epoch`
    /// down.
    fn is_replaced(&self, epoch: u64) -> bool {
        let pause = self.pause.as_ref();
        self.failover.is_some() && pause.is_some_and(|it| it.leader_is_down == Some(epoch))
    }

    /// Clears the request after a grant, unless it is scheduled for later and names the new leader.
    fn end_failover(&mut self) {
        let leader = self.leader().map(str::to_string);
        let executed = std::mem::take(&mut self.failover_in_force);
        let waits = |request: &FailoverRequest| {
            !executed && request.scheduled_at.is_some() && request.leader == leader
        };
        self.failover = self.failover.take().filter(waits);
        self.failover_site = self.failover_site.take().filter(|_| self.failover.is_some());
        self.only_if_drained &= self.failover.is_some();
    }

    pub(crate) fn clear_failover(&mut self, expected: Option<FailoverRequest>) -> Outcome {
        if expected.is_some() && expected != self.failover {
            return Outcome::refused("the request was replaced concurrently");
        }
        self.failover_in_force = false;
        self.failover_site = None;
        self.only_if_drained = false;
        self.keep_lease();
        match self.failover.take() {
            Some(_) => Outcome::Done,
            None => Outcome::refused("no failover or switchover is requested"),
        }
    }
}
