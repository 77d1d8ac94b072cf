//! Hosts that lose power without closing their connections.
//!
//! A peer receives no FIN or RST, so its end of each connection stays open until a timeout expires
//! or the rebooted host answers a retransmission with RST.
use std::collections::BTreeMap;

use surus_pure::cluster::Millis;

/// PostgreSQL's default `wal_sender_timeout` and `wal_receiver_timeout`, in ms.
pub(super) const REPLICATION_TIMEOUT_MS: Millis = 60_000;
/// The time after which a base backup detects a dead source, in ms.
const COPY_TIMEOUT_MS: Millis = 30_000;

/// One power loss, in real time.
struct Outage {
    began_at: Millis,
    ended_at: Option<Millis>,
}

/// The most recent silent power loss of each host.
#[derive(Default)]
pub(crate) struct Outages(BTreeMap<usize, Outage>);

impl Outages {
    pub(crate) fn begin(&mut self, host: usize, now: Millis) {
        if !self.is_off(host) {
            self.0.insert(host, Outage { began_at: now, ended_at: None });
        }
    }

    pub(crate) fn end(&mut self, host: usize, now: Millis) {
        if let Some(outage) = self.0.get_mut(&host) {
            outage.ended_at.get_or_insert(now);
        }
    }

    pub(crate) fn is_off(&self, host: usize) -> bool {
        self.0.get(&host).is_some_and(|outage| outage.ended_at.is_none())
    }

    /// Returns true while a replication connection to `host` appears open. `closes_at` is the time
    /// at which the connection ends if the host is running.
    pub(crate) fn appears_open(&self, host: usize, closes_at: Millis, now: Millis) -> bool {
        let lingers = |outage: &Outage| {
            // TCP doubles its retransmission interval, so the RST can arrive up to twice the
            // outage's duration after its start.
            let reset_after = outage.ended_at.map_or(Millis::MAX, |at| 2 * (at - outage.began_at));
            let until = outage.began_at + reset_after.min(REPLICATION_TIMEOUT_MS);
            outage.began_at < closes_at && now < until
        };
        now < closes_at || self.0.get(&host).is_some_and(lingers)
    }

    /// Returns true while a running base backup from `host` hangs.
    pub(crate) fn copy_hangs(&self, host: usize, now: Millis) -> bool {
        let hangs = |it: &Outage| it.ended_at.is_none() && now < it.began_at + COPY_TIMEOUT_MS;
        self.0.get(&host).is_some_and(hangs)
    }
}
