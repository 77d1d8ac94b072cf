//! Defines the results of the PostgreSQL monitoring query, which each node reports to its peers.
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::cluster::state::CopyId;
use crate::config::IgnoredSlot;
use crate::postgres::wal::lsn::Lsn;
use crate::postgres::wal::timeline_history::Switch;

/// The reason why the monitoring query failed although PostgreSQL accepts connections.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SqlFailure {
    /// The error text: PostgreSQL's message and SQLSTATE, if available. Never contains a secret.
    pub text: String,
    /// True if PostgreSQL rejects the login of Surus. It may still be serving clients.
    pub denied: bool,
}

/// One result of the monitoring query.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct SqlFacts {
    /// True for a standby, false for a primary.
    pub in_recovery: bool,
    /// `server_version_num`, for example 160004 for 16.4.
    pub server_version: u32,
    /// The cluster's system identifier, in decimal digits.
    pub system_identifier: String,
    /// Start time of the postmaster as PostgreSQL prints it in UTC, for example `2026-11-22
    /// 07:23:47.047734+00:00`.
    pub postmaster_start_time: String,
    /// Time of the last configuration load, as text. Not sent to other nodes.
    #[serde(skip)]
    pub conf_load_time: String,
    /// On a primary, the timeline being written. On a standby, the newest received or replayed.
    pub timeline: u32,
    /// The parent of the current timeline and the switch point. `None` if there is no parent or
    /// the history could not be read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub left: Option<Switch>,
    /// The timeline on which this data directory accepted writes without holding a lease and has
    /// not been the leader, or 0 if there is none. A leader's timeline with the same ID is a
    /// different timeline. The node reports [`ANY_TIMELINE`] if it cannot determine the value.
    #[serde(default)]
    pub beside_on: u32,
    /// End of the last record that a primary has flushed completely. Zero on a standby.
    pub flush_lsn: Lsn,
    /// End of the last complete record that a standby has streamed and flushed, including WAL
    /// received before it started. Zero on a primary, and on a standby that has not streamed yet
    /// and has replayed all the WAL that it has.
    pub receive_lsn: Lsn,
    /// End of the WAL that a standby has replayed. Zero on a primary.
    pub replay_lsn: Lsn,
    /// True if a standby may have more WAL than its positions show, and the amount is unknown.
    #[serde(default)]
    pub end_is_unknown: bool,
    /// PID of a standby's startup process, which changes after every backend crash. Zero on a
    /// primary. Not sent to other nodes.
    #[serde(skip)]
    pub recovery_pid: u32,
    /// Commit time of the last transaction that a standby replayed, in the format of
    /// `postmaster_start_time`. `None` if none was replayed.
    pub replay_timestamp: Option<String>,
    /// True if a standby's replay is paused, by an operator or at a recovery target.
    pub replay_paused: bool,
    /// Standby: replay is waiting for a query that conflicts with it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub replay_conflict: bool,
    /// Standby: `recovery_min_apply_delay` in ms while replay is waiting for it, otherwise 0.
    #[serde(default, skip_serializing_if = "is_default")]
    pub apply_delay_ms: u64,
    /// Standby: it has streamed nothing for some time although its source is ahead.
    #[serde(default, skip_serializing_if = "is_default")]
    pub reception_stalled: bool,
    /// `streaming` or `in archive recovery`; `None` for a primary or a standby that does neither.
    pub replication_state: Option<String>,
    /// The last upstream WAL position reported to a standby's walreceiver. Zero without one.
    pub latest_end_lsn: Lsn,
    /// Rows of `pg_stat_replication`, sorted by name. Columns that the monitoring role may not read
    /// are empty.
    pub replication: Vec<Walsender>,
    /// The effective setting as PostgreSQL shows it. May be empty.
    pub synchronous_standby_names: String,
    /// The effective setting, such as `on` or `remote_apply`. Empty if it is unknown.
    #[serde(default)]
    pub synchronous_commit: String,
    /// True if the server, a database or a role makes the commits of a primary skip its synchronous
    /// standbys. A session's own setting does not count.
    #[serde(default, skip_serializing_if = "is_default")]
    pub has_local_commits: bool,
    /// True if Surus set `synchronous_standby_names`, false if the operator did.
    #[serde(default)]
    pub names_are_ours: bool,
    /// Whether the operator has set `synchronous_standby_names` on this server, even if Surus
    /// overrides it. `None` until the daemon has read the files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub has_own_standby_names: Option<bool>,
    /// The end of a primary's WAL when it was first observed with the current
    /// `synchronous_standby_names`. A standby that has flushed up to this LSN has all earlier
    /// acknowledged commits. Filled in by the consensus layer.
    #[serde(default)]
    pub waits_since: Lsn,
    /// The copy ID of each member that the primary has waited for since `waits_since`. Filled in by
    /// the consensus layer.
    #[serde(default)]
    pub waits_for: BTreeMap<String, CopyId>,
    /// True if, since its promotion, a primary has acknowledged commits only under the current
    /// `synchronous_standby_names`, or none at all. False if this was not checked.
    #[serde(default)]
    pub names_from_the_start: bool,
    /// All replication slots, physical and logical, sorted by name.
    pub slots: Vec<Slot>,
    /// Redo LSN of the last checkpoint or restartpoint. Earlier WAL may have been removed.
    #[serde(default)]
    pub redo_lsn: Lsn,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Value of [`SqlFacts::beside_on`] while the node cannot read the state file with that timeline.
pub const ANY_TIMELINE: u32 = u32::MAX;

impl SqlFacts {
    /// Copies `waits_since` and `waits_for` from the previous facts, provided that they are from
    /// the same server run with the same setting. PostgreSQL does not report these values, so the
    /// consensus layer maintains them.
    pub(super) fn carry_over_waits(&mut self, previous: &SqlFacts) {
        let names = previous.synchronous_standby_names == self.synchronous_standby_names;
        if names
            && previous.postmaster_start_time == self.postmaster_start_time
            && !previous.in_recovery
        {
            (self.waits_since, self.waits_for) = (previous.waits_since, previous.waits_for.clone());
        }
    }

    /// Returns true if this standby may have more WAL than it reports. PostgreSQL reports a receive
    /// LSN only after it has replayed the WAL that it had at startup and has begun to stream.
    pub fn may_hold_more(&self) -> bool {
        self.in_recovery && self.receive_lsn == Lsn(0)
    }

    /// Accounts for unreplayed WAL up to `end` on this standby, which may have acknowledged that
    /// WAL before it was restarted.
    pub fn account_for_local_wal(&mut self, end: Lsn) {
        if self.may_hold_more() && end > self.replay_lsn {
            self.receive_lsn = end;
        }
    }

    /// Returns the end of the last complete record that this server has on disk without a gap. See
    /// [`crate::postgres::wal::position`].
    pub fn position(&self) -> Lsn {
        if self.in_recovery { self.receive_lsn.max(self.replay_lsn) } else { self.flush_lsn }
    }

    /// Returns true if this primary still uses the first `synchronous_standby_names` of its
    /// timeline, so that every commit since its promotion was acknowledged under that setting.
    pub fn has_first_names(&self, (timeline, names): &(u32, String)) -> bool {
        self.writes_on(*timeline) && self.synchronous_standby_names == *names
    }

    /// Returns true if this server wrote its timeline without a lease, so none of it is a leader's.
    pub fn wrote_without_lease(&self) -> bool {
        self.beside_on != 0 && [self.timeline, ANY_TIMELINE].contains(&self.beside_on)
    }

    /// Returns true if this server accepts writes on `timeline`. A server in recovery, such as a
    /// cascading upstream or a leader that lost its lease before promotion, wrote nothing on it.
    pub fn writes_on(&self, timeline: u32) -> bool {
        !self.in_recovery && self.timeline == timeline
    }

    /// Returns true if servers at different addresses stream from this server under `name`, so that
    /// any of them may have acknowledged a commit. A standby that has just reconnected does not
    /// match, because its old connection has the same address.
    pub fn has_duplicate_standby_name(&self, name: &str) -> bool {
        let streams = |sender: &&Walsender| {
            sender.state == "streaming" && sender.application_name.eq_ignore_ascii_case(name)
        };
        let mut senders = self.replication.iter().filter(streams);
        let first = senders.next().map(|sender| &sender.client_addr);
        senders.any(|sender| Some(&sender.client_addr) != first)
    }

    /// Returns true if this server has a WAL receiver for `timeline`.
    pub fn streams_on(&self, timeline: u32) -> bool {
        let streams = self.replication_state.as_deref() == Some("streaming");
        self.in_recovery && streams && self.timeline == timeline
    }

    /// Returns true if this server has the WAL of `timeline` up to `end` (exclusive). A position on
    /// another timeline is ignored, because that WAL may be an earlier leader's abandoned tail.
    pub fn has_received(&self, timeline: u32, end: Lsn) -> bool {
        self.timeline == timeline && self.position() >= end
    }
}

/// A row of `pg_stat_replication`: one connection that streams WAL from this server.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Walsender {
    /// Role that the standby logged in as.
    pub usename: String,
    /// Name of a member or of a tool.
    pub application_name: String,
    /// Address of the standby. `None` for a Unix socket, or if the monitoring role may not read it.
    pub client_addr: Option<String>,
    /// `startup`, `catchup`, `streaming`, `backup` or `stopping`.
    pub state: String,
    /// `async`, `potential`, `sync` or `quorum`.
    pub sync_state: String,
    /// Priority among the synchronous standbys, starting at 1. Zero for an asynchronous standby.
    pub sync_priority: i32,
    /// Position up to which the standby has flushed WAL; zero while it is not known.
    pub flush_lsn: Lsn,
    /// Position up to which the standby has replayed WAL; zero while it is not known.
    #[serde(default)]
    pub replay_lsn: Lsn,
}

impl Walsender {
    /// Returns the LSN up to which this standby has acknowledged commits under the leader's
    /// `synchronous_commit`. For `remote_write` the flush LSN is used, because a power failure on
    /// the standby loses unflushed WAL.
    pub fn acknowledged_lsn(&self, synchronous_commit: &str) -> Lsn {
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
    /// True while a client is using the slot.
    pub active: bool,
    /// The oldest LSN that the slot retains, or zero if it retains no WAL.
    pub restart_lsn: Lsn,
    /// True if PostgreSQL invalidated the slot for retaining too much WAL. No client can use it.
    #[serde(default)]
    pub lost: bool,
    /// Database of a logical slot. Empty for a physical slot. U+FFFD replaces what is not UTF-8 or
    /// could not be read.
    #[serde(default)]
    pub database: String,
    /// Output plugin of a logical slot. Empty for a physical slot.
    #[serde(default)]
    pub plugin: String,
    /// LSN up to which a logical slot's consumer has confirmed receipt. Zero for a physical slot.
    #[serde(default)]
    pub confirmed_flush_lsn: Lsn,
    /// The oldest transaction whose deleted catalog rows the slot retains, or 0 if none.
    #[serde(default)]
    pub catalog_xmin: u32,
    /// The oldest transaction whose deleted rows the slot retains for its standby, or 0 if none.
    #[serde(default)]
    pub xmin: u32,
    /// True if PostgreSQL (17 and later) synchronizes this copy of the leader's slot.
    #[serde(default)]
    pub synced: bool,
    /// True for a logical slot whose consumer can resume on the next leader (PostgreSQL 17+).
    #[serde(default)]
    pub failover: bool,
    /// True if a logical slot sends a prepared transaction before its commit (PostgreSQL 14+).
    #[serde(default, skip_serializing_if = "is_default")]
    pub two_phase: bool,
    /// True if the slot ends with the session that created it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub temporary: bool,
    /// True if the slot's directory shows that a primary has created the slot. Only the maintenance
    /// of logical slots fills it in. Not sent to other nodes.
    #[serde(skip)]
    pub is_copy: bool,
}

impl Slot {
    /// Returns the bytes of WAL that the slot retains on a server whose WAL ends at `end`.
    pub fn retained_bytes(&self, end: Lsn) -> u64 {
        if self.restart_lsn == Lsn(0) { 0 } else { end.since(self.restart_lsn) }
    }

    /// Returns false if the slot may be in any database.
    pub(crate) fn has_known_database(&self) -> bool {
        !self.database.contains(char::REPLACEMENT_CHARACTER)
    }

    /// Returns true if an `ignore_slots` rule may match the slot, so only the operator manages it.
    pub fn is_ignored(&self, rules: &[IgnoredSlot]) -> bool {
        let covers = |rule: &IgnoredSlot| {
            let assumed = rule.database.as_ref().filter(|_| !self.has_known_database());
            rule.covers(&self.name, self.physical, assumed.unwrap_or(&self.database), &self.plugin)
        };
        rules.iter().any(covers)
    }
}

#[cfg(test)]
mod tests;
