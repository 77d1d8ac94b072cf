//! The hosts of the other site, for a standby cluster that lists several. They have the same WAL,
//! and differ in their roles and slots.
use std::collections::BTreeSet;

use crate::plan::other_site::OtherSite;
use surus_pure::cluster::Millis;
use surus_pure::cluster::facts::RemoteFacts;
use surus_pure::cluster::standby_cluster::choice::Preference;
use surus_pure::cluster::standby_cluster::remote_slot::RemoteSlot;
use surus_pure::config::StandbyCluster;
use surus_pure::node::standby::wal_sources::{Slot, WalSources};

/// What a daemon knows about the listed hosts.
#[derive(Debug, Default)]
pub(crate) struct RemoteWatch {
    /// The result of the last poll.
    pub poll: Option<RemoteFacts>,
    pub preference: Preference,
    pub slot: RemoteSlot,
    /// The address of the other site's leader, if that site is a standby cluster.
    pub relay: Option<String>,
}

#[derive(Debug, Default)]
pub(crate) struct RemoteHosts {
    /// The name of the host that leads the other site, or `None` if only one host is listed.
    leader: Option<String>,
    /// The hosts on which this cluster has created its slot.
    pub slots: BTreeSet<String>,
    /// The real time in ms at which this cluster last streamed from the leader, through its slot if
    /// it has one.
    pub followed_at: Millis,
}

impl RemoteHosts {
    pub(crate) fn listed_in(section: Option<&StandbyCluster>) -> RemoteHosts {
        let mut hosts = section.map(StandbyCluster::hosts).unwrap_or_default();
        let leader = if hosts.len() > 1 { hosts.pop().map(|at| at.host) } else { None };
        RemoteHosts { leader, ..RemoteHosts::default() }
    }

    pub(crate) fn leader(&self) -> Option<&str> {
        self.leader.as_deref()
    }

    /// Returns true if `host` is running. The site as a whole may still be unreachable.
    pub(crate) fn runs(&self, host: &str, site: OtherSite, now: Millis) -> bool {
        self.leader() != Some(host) || !site.is_leader_down(now)
    }

    pub(crate) fn is_primary(&self, host: &str, site: OtherSite) -> bool {
        self.leader() == Some(host) && !site.is_standby_cluster
    }

    pub(crate) fn has_slot(&self, host: &str, site: OtherSite) -> bool {
        self.slots.contains(host) || self.leader() == Some(host) && site.is_standby_cluster
    }

    /// Returns true if a WAL receiver with these `sources` can stream. Of several hosts, libpq
    /// takes only a primary. A named slot must exist and be free.
    pub(crate) fn admit(&mut self, sources: &WalSources, site: OtherSite, now: Millis) -> bool {
        let Some((leader, upstream)) = self.leader().zip(sources.upstream.as_ref()) else {
            return true;
        };
        let is_list = upstream.host.contains(',');
        let host = if is_list { leader } else { &upstream.host };
        if !self.runs(host, site, now) || is_list && !self.is_primary(host, site) {
            return false;
        }
        let uses_slot = matches!(sources.slot, Slot::Named(_));
        if uses_slot && (!self.has_slot(host, site) || site.is_slot_taken(now)) {
            return false;
        }
        if host == leader && uses_slot == upstream.slot.is_some() {
            self.followed_at = now;
        }
        true
    }
}
