//! Decides when a replication connection is replaced after a network outage.
//!
//! TCP doubles the interval between retransmissions, so a connection stays silent for up to the
//! length of the outage after the network has returned. The daemons reconnect much sooner. When a
//! member's reports resume, each end therefore closes its side of a connection that is still stuck.
//! The sender must do so too, because its process holds the replication slot.
//!
//! A slow connection is not affected: it has no outage before it, or it makes progress. A daemon
//! knows nothing about the time before its start, so the start counts as the end of an outage.
use std::collections::BTreeMap;

use crate::cluster::facts::Facts;
use crate::cluster::facts::sql::SqlFacts;
use crate::cluster::{Millis, RaftId};
use crate::postgres::wal::lsn::Lsn;

/// The interval between two observed reports of a member that counts as an outage. Reports are sent
/// and observed once per second.
const OUTAGE_MS: Millis = 3_000;
/// The time for which a connection must have made no progress.
pub const IDLE_MS: Millis = 2_000;
/// The time that a connection has to deliver outstanding WAL after the outage.
const DELIVERY_MS: Millis = 200;
/// The interval between attempts, each of which checks the connection again.
const RETRY_MS: Millis = 1_000;
/// The time for which a connection is watched closely, during an outage and again after it. By
/// default, PostgreSQL itself closes a connection that has been silent for this long.
const WATCH_MS: Millis = 60_000;

/// The local end of a replication connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum End {
    /// The WAL receiver. It must be kept if it has had a message within [`IDLE_MS`].
    Receiver,
    /// The member's WAL sender. It must be kept if it has a confirmation beyond this LSN.
    Sender(Lsn),
}

/// A process to terminate. The facts may be a second old, so the caller must check [`End`] again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stale {
    pub member: String,
    pub end: End,
    /// The time since the outage ended. A younger process must be kept.
    pub restored_ms: Millis,
}

/// The local server.
#[derive(Clone, Copy, Debug)]
pub struct Local<'a> {
    pub sql: &'a SqlFacts,
    /// The member from which the server is configured to stream.
    pub upstream: Option<&'a str>,
    /// False while the cluster is paused, or the server is suspended or not in service.
    pub is_managed: bool,
}

/// The replication connections of one server, by the member at the other end.
#[derive(Debug, Default)]
pub struct Connections {
    by_member: BTreeMap<RaftId, Connection>,
    /// The start of the daemon, which the server and its connections may have outlived.
    started_at: Option<Millis>,
}

#[derive(Debug)]
struct Connection {
    heard_at: Millis,
    /// The LSN up to which the connection has delivered WAL, and the time at which that changed.
    delivered: (Lsn, Millis),
    /// The end of the last outage, unless WAL has been delivered since.
    restored_at: Option<Millis>,
    due_at: Option<Millis>,
}

impl Connections {
    /// Returns the state of a daemon that starts at `now`.
    pub fn starting(now: Millis) -> Connections {
        Connections { started_at: Some(now), ..Connections::default() }
    }

    /// Records the other members' last reports with their arrival times, and returns the
    /// connections to close.
    pub fn observe<'a>(
        &mut self,
        now: Millis,
        local: Local,
        reports: impl Iterator<Item = (Millis, &'a Facts)>,
    ) -> Vec<Stale> {
        let (mut before, mut stale) = (std::mem::take(&mut self.by_member), Vec::new());
        for (heard_at, peer) in reports {
            let Some((end, delivered, is_stuck)) = state(local, peer) else { continue };
            let restored_at = self.started_at;
            let new =
                Connection { heard_at, delivered: (delivered, now), restored_at, due_at: None };
            let known = before.remove(&peer.raft_id).unwrap_or(new);
            let connection = self.by_member.entry(peer.raft_id).or_insert(known);
            connection.record(now, heard_at, delivered);
            if let Some(restored_ms) = connection.attempt(now, is_stuck && local.is_managed) {
                stale.push(Stale { member: peer.name.clone(), end, restored_ms });
            }
        }
        stale
    }

    /// Returns true during and after an outage, when [`Connections::observe`] must be called often.
    pub fn is_urgent(&self, now: Millis) -> bool {
        let is_silent = |at: Millis| (at + IDLE_MS..at + IDLE_MS + WATCH_MS).contains(&now);
        self.by_member.values().any(|it| it.restored_at > self.started_at || is_silent(it.heard_at))
    }
}

impl Connection {
    fn record(&mut self, now: Millis, heard_at: Millis, delivered: Lsn) {
        if heard_at >= std::mem::replace(&mut self.heard_at, heard_at) + OUTAGE_MS {
            self.restored_at = Some(heard_at);
        }
        if delivered != self.delivered.0 {
            (self.delivered, self.restored_at) = ((delivered, now), None);
        }
        self.restored_at.take_if(|at| now >= *at + WATCH_MS);
    }

    /// Returns the time since the end of the outage if an attempt is due.
    fn attempt(&mut self, now: Millis, is_stuck: bool) -> Option<Millis> {
        let is_idle = now >= self.delivered.1 + IDLE_MS;
        let restored_at = self.restored_at.filter(|_| is_stuck && is_idle);
        self.due_at = restored_at.map(|_| self.due_at.unwrap_or(now + DELIVERY_MS));
        self.due_at.take_if(|at| now >= *at)?;
        self.due_at = Some(now + RETRY_MS);
        restored_at.map(|at| now.saturating_sub(at))
    }
}

/// Returns the local end of the connection to `peer`, the WAL that it has delivered, and whether a
/// new connection would deliver more.
fn state(local: Local, peer: &Facts) -> Option<(End, Lsn, bool)> {
    let (own, other) = (local.sql, peer.sql.as_ref());
    let (end, delivered, source, standby) = if local.upstream == Some(peer.name.as_str()) {
        (End::Receiver, own.position(), other, Some(own))
    } else {
        let mut rows = own.replication.iter().filter(|row| row.state != "backup");
        let row = rows.find(|row| row.application_name == peer.name)?;
        (End::Sender(row.flush_lsn), row.flush_lsn, Some(own), other)
    };
    let is_stuck = source.zip(standby).is_some_and(|(source, standby)| {
        let lacks_wal = source.position() > delivered || !standby.streams_on(standby.timeline);
        // PostgreSQL would not reconnect before it has replayed its WAL, which can take hours.
        lacks_wal && standby.in_recovery && standby.replay_lsn >= standby.position()
    });
    Some((end, delivered, is_stuck))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::facts::sql::Walsender;

    /// A primary at 900 and its standby at one time.
    struct Moment {
        is_reachable: bool,
        is_managed: bool,
        received: u64,
        replayed: u64,
    }

    /// Returns the times at which the primary and the standby close the connection. The network is
    /// down from 1 s to 16 s and the standby is at 500, unless `change` modifies that.
    fn closed_at(change: fn(Millis, &mut Moment)) -> [Vec<Millis>; 2] {
        [false, true].map(|is_standby| {
            let (mut connections, mut heard_at) = (Connections::default(), 0);
            let closes = |now: &Millis| {
                let is_reachable = !(1_000..16_000).contains(now);
                let mut at =
                    Moment { is_reachable, is_managed: true, received: 500, replayed: 900 };
                change(*now, &mut at);
                heard_at = if at.is_reachable { *now } else { heard_at };
                let [primary, standby] = members(&at);
                let (own, peer) = if is_standby { (standby, primary) } else { (primary, standby) };
                let (sql, upstream) = (&own.sql.unwrap_or_default(), is_standby.then_some("a"));
                let local = Local { sql, upstream, is_managed: at.is_managed };
                !connections.observe(*now, local, [(heard_at, &peer)].into_iter()).is_empty()
            };
            (0..18_000).step_by(100).filter(closes).collect()
        })
    }

    fn members(at: &Moment) -> [Facts; 2] {
        let flush_lsn = Lsn(at.received);
        let row = Walsender { application_name: "b".into(), flush_lsn, ..Walsender::default() };
        let primary =
            SqlFacts { flush_lsn: Lsn(900), replication: vec![row], ..Default::default() };
        let standby = SqlFacts {
            in_recovery: true,
            replication_state: Some("streaming".into()),
            receive_lsn: flush_lsn,
            replay_lsn: Lsn(at.replayed.min(at.received)),
            ..SqlFacts::default()
        };
        [("a", primary), ("b", standby)].map(|(name, sql)| Facts {
            name: name.into(),
            sql: Some(sql),
            ..Facts::default()
        })
    }

    #[test]
    fn both_ends_close_stuck_connection_after_outage() {
        assert_eq!(closed_at(|_, _| ()), [[16_200, 17_200]; 2]);
        let reconnects = |now: Millis, at: &mut Moment| at.received += u64::from(now > 16_500);
        assert_eq!(closed_at(reconnects), [[16_200]; 2]);
    }

    /// The server is suspended until 16 s, so the new daemon observes nothing before that.
    #[test]
    fn daemon_that_started_during_outage_closes_connection_that_is_older() {
        let ages = |progress: u64| {
            let mut connections = Connections::starting(9_000);
            let observe = |now: Millis| {
                let received = 500 + progress * (now / 1_000);
                let at = Moment { is_reachable: true, is_managed: true, received, replayed: 900 };
                let [primary, standby] = members(&at);
                let sql = &primary.sql.unwrap_or_default();
                let local = Local { sql, upstream: None, is_managed: true };
                let stale = connections.observe(now, local, [(now, &standby)].into_iter());
                assert!(!connections.is_urgent(now), "an ordinary start must not cause wakeups");
                stale.first().map(|it| it.restored_ms)
            };
            (16_000..20_000).step_by(1_000).filter_map(observe).collect::<Vec<_>>()
        };
        assert_eq!([0, 1].map(ages), [vec![10_000], vec![]]);
    }

    #[test]
    fn harmless_connection_is_kept() {
        type Change = fn(Millis, &mut Moment);
        let cases: [(&str, Change); 6] = [
            ("slow without an outage", |_, at| at.is_reachable = true),
            ("only the daemons were separated", |now, at| at.received += now / 1_500),
            ("delivers by itself", |now, at| at.received += u64::from(now > 16_000)),
            ("nothing to deliver", |_, at| at.received = 900),
            ("delayed replay", |_, at| at.replayed = 400),
            ("paused cluster", |_, at| at.is_managed = false),
        ];
        for (name, change) in cases {
            assert!(closed_at(change).iter().all(Vec::is_empty), "{name}");
        }
    }
}
