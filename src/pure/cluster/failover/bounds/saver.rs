//! Decides when a member saves the primary's position, the point of a handover, and the hold of a
//! promotion.
//!
//! A member writes at most once per `ttl`, except for a new hold. It writes a position only if the
//! primary has advanced and a possible candidate lags or is silent. It does so even if the saved
//! position already excludes that candidate. The candidate may pass the position just before a power
//! failure, or replay the archive afterwards.
use super::lower_bound::is_replaced;
use super::saved::{SavedBounds, SavedPosition};
use crate::cluster::Millis;
use crate::cluster::facts::Facts;
use crate::cluster::failover::backlog::streaming_lag;
use crate::cluster::failover::last_leader::LastLeader;
use crate::cluster::failover::lost_wal::standby_position;
use crate::cluster::standby_cluster::hold;
use crate::cluster::state::ClusterState;
use crate::config::Dynamic;
use crate::postgres::wal::lsn::Lsn;

/// What a member knows about its cluster.
pub struct Observed<'a> {
    /// The ID of the Raft cluster.
    pub cluster_id: &'a str,
    pub cluster: &'a ClusterState,
    pub dynamic: &'a Dynamic,
    /// The unexpired reports, including this member's.
    pub reports: Vec<&'a Facts>,
}

/// The state of one member's file.
#[derive(Debug, Default)]
pub struct Saver {
    /// The contents that are known to be on disk.
    saved: SavedBounds,
    /// The earliest time of the next write.
    ready_at: Millis,
}

impl Saver {
    /// Creates the state for a file with these contents.
    pub fn new(saved: SavedBounds) -> Saver {
        Saver { saved, ready_at: 0 }
    }

    /// Returns the earliest time at which [`Saver::next_write`] can return contents.
    pub fn ready_at(&self) -> Millis {
        self.ready_at
    }

    /// Returns the contents to write now, if any. A write that fails is repeated after `ttl`.
    pub fn next_write(&mut self, now: Millis, observed: &Observed) -> Option<SavedBounds> {
        if now < self.ready_at {
            return None;
        }
        if self.saved.cluster_id != observed.cluster_id {
            let cluster_id = observed.cluster_id.to_owned();
            self.saved = SavedBounds { cluster_id, ..SavedBounds::default() };
        }
        let position = observed.position_to_save(self.saved.position.as_ref());
        let handover = observed
            .members()
            .filter_map(|facts| facts.derived.handover)
            .find(|point| point.applies_to(observed.cluster, &observed.cluster.timelines));
        let has_new_handover = handover.is_some() && handover != self.saved.handover;
        let holds = observed.members().map(|it| hold::held_version(observed.cluster, Some(it)));
        let promotion_hold = holds.fold(self.saved.promotion_hold, Option::max);
        if position.is_none() && !has_new_handover && promotion_hold == self.saved.promotion_hold {
            return None;
        }
        self.ready_at = now + observed.dynamic.ttl_ms;
        Some(SavedBounds {
            cluster_id: self.saved.cluster_id.clone(),
            position: position.or_else(|| self.saved.position.clone()),
            handover: handover.or(self.saved.handover),
            promotion_hold,
        })
    }

    /// Returns true if `contents` have a hold that the file lacks.
    pub fn has_new_hold(&self, contents: &SavedBounds) -> bool {
        contents.promotion_hold > self.saved.promotion_hold
    }

    /// Records that the file now has these contents.
    pub fn written(&mut self, saved: SavedBounds) {
        // The operator may repeat the request at once, and the next hold must not wait.
        if self.has_new_hold(&saved) {
            self.ready_at = 0;
        }
        self.saved = saved;
    }
}

impl<'a> Observed<'a> {
    fn members(&self) -> impl Iterator<Item = &'a Facts> {
        let members = &self.cluster.members;
        self.reports.iter().copied().filter(|facts| members.contains_key(&facts.raft_id))
    }

    fn report_of(&self, name: &str) -> Option<&'a Facts> {
        self.members().find(|facts| facts.name == name)
    }

    /// Returns the primary's position if it must replace `saved`.
    fn position_to_save(&self, saved: Option<&SavedPosition>) -> Option<SavedPosition> {
        let last = self.last_leader();
        let current = last.current_timeline(self.cluster);
        if last.on == 0 || last.on < current || self.cluster.only_follows(self.dynamic) {
            return None;
        }
        let saved = saved.filter(|saved| saved.applies_to(self.cluster, current));
        let grant = self.cluster.decisions.iter().filter(|it| it.epoch == last.epoch);
        let primary = grant.filter_map(|decision| decision.winner.as_deref()).next_back()?;
        let is_needed = match saved {
            Some(saved) if saved.end() == (last.on, last.at) => false,
            // A running primary that is behind the saved position has been reverted.
            Some(saved) if saved.end() > (last.on, last.at) => {
                self.members().any(|facts| is_replaced(saved, self.cluster, facts))
            }
            _ => self.has_lagging_candidate(primary, &last),
        };
        if !is_needed {
            return None;
        }
        let known_copy = saved.filter(|saved| saved.epoch == last.epoch).map(|saved| saved.copy);
        let reported_copy = self.report_of(primary).map(|facts| facts.copy);
        Some(SavedPosition {
            system_identifier: self.cluster.system_identifier()?.to_owned(),
            epoch: last.epoch,
            primary: primary.to_owned(),
            copy: known_copy.filter(|copy| *copy != 0).or(reported_copy).unwrap_or(0),
            timeline: last.on,
            lsn: last.at,
        })
    }

    /// Returns the furthest position that the lease holder reports or that a member remembers.
    fn last_leader(&self) -> LastLeader {
        let holder = self.cluster.leader().and_then(|name| self.report_of(name));
        let reported = holder.map(|facts| facts.as_leader(self.cluster.epoch));
        let known = self.members().map(|facts| facts.derived.last_leader).chain(reported);
        let last = known.filter(|it| it.on > 0).max_by_key(|it| (it.epoch, it.on, it.at));
        last.unwrap_or_default()
    }

    /// Returns true if some member may lag by more than `maximum_lag_on_failover`.
    /// A `nofailover` tag makes no difference, because it may be removed before the next election.
    fn has_lagging_candidate(&self, primary: &str, last: &LastLeader) -> bool {
        let lag_max = self.dynamic.maximum_lag_on_failover;
        let leader = self.report_of(primary).and_then(|facts| facts.sql.as_ref());
        let leader = leader.filter(|sql| sql.writes_on(last.on));
        let servers = self.cluster.members.values().filter(|it| !it.witness && it.name != primary);
        servers.filter(|it| self.cluster.withheld(&it.name).is_none()).any(|member| {
            // The server of a silent daemon may receive WAL up to any position.
            let Some(facts) = self.report_of(&member.name) else { return true };
            let Some(position) = self.position_of(facts) else { return true };
            let streaming = leader.and_then(|leader| streaming_lag(leader, facts));
            let lag = streaming.unwrap_or_else(|| last.at.since(position));
            lag > lag_max
        })
    }

    /// Returns the LSN up to which a running standby has the WAL of the newest timeline.
    fn position_of(&self, facts: &Facts) -> Option<Lsn> {
        if facts.sql.as_ref().is_none_or(|sql| sql.end_is_unknown) {
            return None;
        }
        let (timeline, lsn) = standby_position(self.cluster, facts)?;
        self.cluster.timelines.shared_position(timeline, lsn).map(|(_, shared)| shared)
    }
}
