//! PostgreSQL's answers to the monitoring query, as a node tells them to the others.
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::cluster::state::CopyId;
use crate::config::IgnoredSlot;
use crate::postgres::wal::lsn::Lsn;
use crate::postgres::wal::timeline_history::Switch;

/// The reason why a PostgreSQL that accepts connections gives no facts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SqlFailure {
    /// PostgreSQL's own words with the SQLSTATE where there are some; never a secret.
    pub text: String,
    /// PostgreSQL refuses Surus's own login: clients may be served all the same.
    pub denied: bool,
}

/// One answer of the monitoring query.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct SqlFacts {
    /// True for a standby, false for a primary.
    pub in_recovery: bool,
    /// `server_version_num`, 160004 for 16.4.
    pub server_version: u32,
    /// Decimal digits: the cluster's identity.
    pub system_identifier: String,
    /// Text as PostgreSQL prints it in UTC, `2026-11-22 07:23:47.047734+00:00`.
    pub postmaster_start_time: String,
    /// Text of the time at which it last read its files. The node itself alone knows it.
    #[serde(skip)]
    pub conf_load_time: String,
    /// Primary: the timeline that it writes. Standby: the newest that it received or replayed.
    pub timeline: u32,
    /// The timeline that its own left, and the position. `None`: it left none, that could not be read, or
    /// this is a standby of an older version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub left: Option<Switch>,
    /// The timeline on which this copy has accepted writes without a lease, and has not led; 0: none. A leader's
    /// timeline of the same number is another one. The node itself knows it, or says [`ANY_TIMELINE`].
    #[serde(default)]
    pub beside_on: u32,
    /// Primary: flushed WAL. Replica: zero.
    pub flush_lsn: Lsn,
    /// Standby: end of the WAL that was streamed and flushed, also before its start. Zero: it has replayed all that it
    /// holds, or this is a primary.
    pub receive_lsn: Lsn,
    /// Standby: end of the WAL that was replayed. Primary: zero.
    pub replay_lsn: Lsn,
    /// Standby: it may hold more than its positions say, and how much could not be found out.
    #[serde(default)]
    pub end_is_unknown: bool,
    /// Standby: the process that replays; another one does so after each crash of a session. Primary: zero. The node
    /// itself alone knows it.
    #[serde(skip)]
    pub recovery_pid: u32,
    /// Standby: commit time of the last replayed transaction, in the same form; `None`: none was
    /// replayed.
    pub replay_timestamp: Option<String>,
    /// Replay of a standby is paused, by an operator or at a recovery target.
    pub replay_paused: bool,
    /// Standby: replay is waiting for a query that conflicts with it. False from older versions.
    #[serde(default, skip_serializing_if = "is_default")]
    pub replay_conflict: bool,
    /// Standby: `recovery_min_apply_delay` in ms while replay is waiting for it, otherwise 0.
    #[serde(default, skip_serializing_if = "is_default")]
    pub apply_delay_ms: u64,
    /// Standby: it has streamed nothing for some time although its source is ahead.
    #[serde(default, skip_serializing_if = "is_default")]
    pub reception_stalled: bool,
    /// `streaming` or `in archive recovery`; `None` for a primary, and for a standby that does
    /// neither.
    pub replication_state: Option<String>,
    /// Standby: the upstream's last position that the walreceiver was notified of; zero without
    /// one.
    pub latest_end_lsn: Lsn,
    /// Rows of `pg_stat_replication`, sorted by name; empty fields where our login may see no more.
    pub replication: Vec<Walsender>,
    /// The setting in force, as PostgreSQL shows it; may be empty.
    pub synchronous_standby_names: String,
    /// The setting in force: `on`, `remote_apply` and so on; empty from an older version.
    #[serde(default)]
    pub synchronous_commit: String,
    /// True when Surus has set them; otherwise they are the operator's own.
    #[serde(default)]
    pub names_are_ours: bool,
    /// Primary: the end of its WAL when it was first seen to wait for these names; a standby that
    /// has flushed as much holds everything that was acknowledged before. The consensus fills it
    /// in.
    #[serde(default)]
    pub waits_since: Lsn,
    /// The copies, by member, that it has waited for since then. The consensus fills them in.
    #[serde(default)]
    pub waits_for: BTreeMap<String, CopyId>,
    /// Primary: since its promotion it has acknowledged commits under these names only, or none at
    /// all. False where that was not looked at.
    #[serde(default)]
    pub names_from_the_start: bool,
    /// All replication slots, physical and logical, sorted by name.
    pub slots: Vec<Slot>,
    /// Beginning of the last checkpoint or restartpoint: no WAL before it is sure to be kept.
    #[serde(default)]
    pub redo_lsn: Lsn,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// In [`SqlFacts::beside_on`]: the node cannot read its note of such a timeline now.
pub const ANY_TIMELINE: u32 = u32::MAX;

impl SqlFacts {
    /// Takes over since when, and for which copies, commits wait: PostgreSQL does not say it, the
    /// consensus keeps it. Only from facts of the same server under the same setting.
    pub fn remember_waits(&mut self, kept: &SqlFacts) {
        let names = kept.synchronous_standby_names == self.synchronous_standby_names;
        if names && kept.postmaster_start_time == self.postmaster_start_time && !kept.in_recovery {
            (self.waits_since, self.waits_for) = (kept.waits_since, kept.waits_for.clone());
        }
    }

    /// PostgreSQL shows what a standby has received only once that has replayed what it held when it started, and
    /// streams.
    pub fn may_hold_more(&self) -> bool {
        self.in_recovery && self.receive_lsn == Lsn(0)
    }

    /// Counts what this standby holds up to `end` and has not replayed: it may have confirmed that before its start.
    pub fn count_held(&mut self, end: Lsn) {
        if self.may_hold_more() && end > self.replay_lsn {
            self.receive_lsn = end;
        }
    }

    /// The furthest position this PostgreSQL has on its disk.
    pub fn position(&self) -> Lsn {
        if self.in_recovery { self.receive_lsn.max(self.replay_lsn) } else { self.flush_lsn }
    }

    /// True when all that it has acknowledged since its promotion was under these names, the first on this timeline.
    pub fn has_first_names(&self, (timeline, names): &(u32, String)) -> bool {
        self.writes_on(*timeline) && self.synchronous_standby_names == *names
    }

    /// What it has on its timeline it wrote without a lease: none of that is a leader's.
    pub fn is_beside(&self) -> bool {
        self.beside_on != 0 && [self.timeline, ANY_TIMELINE].contains(&self.beside_on)
    }

    /// It accepts writes on this timeline. One in recovery has written nothing there: the upstream of a cascade, or a
    /// leader that lost its lease before its promotion.
    pub fn writes_on(&self, timeline: u32) -> bool {
        !self.in_recovery && self.timeline == timeline
    }

    /// Servers at several addresses stream from here under this name: a commit may have waited for either of them. One
    /// that has just come back has its old stream at the same address.
    pub fn has_namesake(&self, name: &str) -> bool {
        let streams = |sender: &&Walsender| {
            sender.state == "streaming" && sender.application_name.eq_ignore_ascii_case(name)
        };
        let mut senders = self.replication.iter().filter(streams);
        let first = senders.next().map(|sender| &sender.client_addr);
        senders.any(|sender| Some(&sender.client_addr) != first)
    }

    /// It streams this timeline from another server, and so has no WAL of its own on it.
    pub fn streams_on(&self, timeline: u32) -> bool {
        let streams = self.replication_state.as_deref() == Some("streaming");
        self.in_recovery && streams && self.timeline == timeline
    }

    /// It holds the WAL of this timeline up to `end` (exclusive). A position on another timeline
    /// does not count: its WAL may be the tail of an earlier leader.
    pub fn has_received(&self, timeline: u32, end: Lsn) -> bool {
        self.timeline == timeline && self.position() >= end
    }
}

/// A row of `pg_stat_replication`: one connection that streams WAL from this server.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Walsender {
    /// Role that the standby logged in as.
    pub usename: String,
    /// A member's name, or that of a tool.
    pub application_name: String,
    /// Address of the standby; `None`: a socket, or our login may not see it.
    pub client_addr: Option<String>,
    /// `startup`, `catchup`, `streaming`, `backup` or `stopping`.
    pub state: String,
    /// `async`, `potential`, `sync` or `quorum`.
    pub sync_state: String,
    /// Place among the synchronous standbys, from 1; 0: it is asynchronous.
    pub sync_priority: i32,
    /// Position up to which the standby has flushed WAL; zero while it is not known.
    pub flush_lsn: Lsn,
    /// Position up to which the standby has replayed WAL; zero while it is not known.
    #[serde(default)]
    pub replay_lsn: Lsn,
}

impl Walsender {
    /// Position up to which this standby answers commits under the leader's `synchronous_commit`.
    /// `remote_write` counts flushed WAL: a power cut at the standby takes the rest.
    pub fn answered_lsn(&self, synchronous_commit: &str) -> Lsn {
        if synchronous_commit == "remote_apply" { self.replay_lsn } else { self.flush_lsn }
    }
}

/// A row of `pg_replication_slots`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Slot {
    /// Name of the slot, unique on its server.
    pub name: String,
    /// False for a logical slot.
    pub physical: bool,
    /// True while a client streams by it.
    pub active: bool,
    /// The oldest WAL that it holds; zero: it holds none.
    pub restart_lsn: Lsn,
    /// PostgreSQL invalidated it, as it held too much WAL: no client can stream by it any more.
    #[serde(default)]
    pub lost: bool,
    /// Logical: its database; empty for a physical slot.
    #[serde(default)]
    pub database: String,
    /// Logical: name of its output plugin; empty for a physical slot.
    #[serde(default)]
    pub plugin: String,
    /// Logical: end of what its consumer has confirmed; zero for a physical slot.
    #[serde(default)]
    pub confirmed_flush_lsn: Lsn,
    /// The oldest transaction whose deleted catalog rows it keeps; 0: it keeps none.
    #[serde(default)]
    pub catalog_xmin: u32,
    /// The oldest transaction whose deleted rows it keeps for its standby; 0: it keeps none.
    #[serde(default)]
    pub xmin: u32,
    /// From PostgreSQL 17 on: PostgreSQL itself keeps this copy of the leader's slot.
    #[serde(default)]
    pub synced: bool,
    /// From PostgreSQL 17 on: a logical slot whose consumer can go on at the next leader.
    #[serde(default)]
    pub failover: bool,
}

impl Slot {
    /// Bytes of WAL that it holds, on a server whose WAL ends there.
    pub fn held(&self, end: Lsn) -> u64 {
        if self.restart_lsn == Lsn(0) { 0 } else { end.since(self.restart_lsn) }
    }

    /// A rule of `ignore_slots` covers it: nobody but the operator touches it.
    pub fn is_ignored(&self, rules: &[IgnoredSlot]) -> bool {
        let covers = |rule: &IgnoredSlot| {
            rule.covers(&self.name, self.physical, &self.database, &self.plugin)
        };
        rules.iter().any(covers)
    }
}

#[cfg(test)]
mod tests;
