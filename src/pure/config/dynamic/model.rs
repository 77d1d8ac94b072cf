//! The typed dynamic configuration, with defaults and limits applied. It is the same on every node.
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::config::value::scalar::parse_bool;
use crate::config::{CrossSite, HostPort, IgnoredSlot, PostgresSettings};

/// Maximum number of history rows that are retained.
pub const HISTORY_MAX: usize = 10_000;

/// The dynamic configuration with defaults and limits applied. Times are in milliseconds.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Dynamic {
    /// Duration of a lease without renewal. At least 2000.
    pub ttl_ms: u64,
    /// Interval between two HA loop iterations.
    pub loop_wait_ms: u64,
    /// Timeout for a hanging restore_command during a promotion, and for waiting for a change.
    pub retry_timeout_ms: u64,
    /// Maximum number of bytes of the last leader's WAL that a candidate may lack.
    pub maximum_lag_on_failover: u64,
    /// Whether only members on the newest timeline may become the leader.
    pub check_timeline: bool,
    /// Maintenance mode, in which no automatic action is taken.
    pub pause: bool,
    /// Number of newest history rows to retain. Zero means the maximum, [`HISTORY_MAX`].
    pub max_timelines_history: usize,
    /// Whether the leader continues without a Raft majority while all candidates promise to wait.
    pub failsafe_mode: bool,
    /// Time that a primary may take to start before a failover. Zero means immediate failover.
    pub primary_start_timeout_ms: u64,
    /// Timeout for a clean shutdown of a primary in the synchronous modes. Zero means
    /// [`FAST_STOP_MS_MAX`].
    pub primary_stop_timeout_ms: u64,
    /// The longest time for which the guard suspends the primary. Zero means that it never does.
    pub primary_suspend_timeout_ms: u64,
    /// Whether the cluster has recorded its defaults, which requires 0.11.0 on every member.
    #[serde(skip)]
    pub safe_defaults: bool,
    /// True if the configuration does not set `synchronous_mode`.
    #[serde(skip)]
    pub has_default_mode: bool,
    /// Whether commits wait for all synchronous standbys, or for any `synchronous_node_count`.
    pub synchronous_mode: SynchronousMode,
    /// Whether commits block while no synchronous standby is available.
    pub synchronous_mode_strict: bool,
    /// Desired number of synchronous standbys. At least 1.
    pub synchronous_node_count: u32,
    /// The sites from which synchronous standbys are chosen.
    #[serde(skip_serializing_if = "CrossSite::is_any")]
    pub synchronous_cross_site: CrossSite,
    /// Maximum lag in bytes of a synchronous standby behind the most advanced standby. Zero or less
    /// means no limit.
    pub maximum_lag_on_syncnode: i64,
    /// Time after which a slot that no member claims is dropped.
    pub member_slots_ttl_ms: u64,
    /// Maximum number of voters, at least 1. If `None`, the arbiter uses its own `raft.voters_max`.
    pub voters_max: Option<usize>,
    /// Time after which an unreachable voter loses its vote if it reduces the tolerance for another
    /// failure. Zero disables this.
    pub dead_voter_timeout_ms: u64,
    /// Whether a node that is not a member needs a token to join, even if it knows the password.
    pub join_requires_token: bool,
    /// Age at which a member's key is rotated. Zero means only on request.
    pub rekey_after_ms: u64,
    /// Time for which a leader waits for open transactions in the poolers before it stops.
    pub pooler_drain_timeout_ms: u64,
    /// Maximum time for which a member keeps its pooler paused.
    pub pooler_hold_max_ms: u64,
    /// The cluster-wide part of `postgresql`.
    pub postgresql: PostgresSettings,
    /// The configured permanent slots, both physical and logical.
    pub permanent_slots: Vec<PermanentSlot>,
    /// `slots_copy`: whether a replica restarts automatically to activate its copies of logical
    /// slots. Otherwise the copies wait for the next restart.
    pub restarts_for_slots: bool,
    /// Rules for the slots that Surus does not manage.
    pub ignored_slots: Vec<IgnoredSlot>,
    /// The remote that this cluster follows. `None` for a primary cluster.
    pub standby_cluster: Option<StandbyCluster>,
    /// True if `standby_cluster` was removed and the cluster follows the remote until promotable.
    pub leaves_standby: bool,
    /// Warnings about adjusted and ignored settings.
    pub warnings: Vec<String>,
}

/// The time in ms for which a fast shutdown may make no progress, unless `primary_stop_timeout`
/// applies. After it, Surus escalates to an immediate shutdown, which is not clean.
pub const FAST_STOP_MS_MAX: u64 = 45_000;

/// Maximum interval between two polls of PostgreSQL in ms, even if `loop_wait` is longer. Load
/// balancer checks are answered from the last poll.
pub const POLL_MS_MAX: u64 = 1_000;

impl Dynamic {
    /// Returns the longest standstill of a fast shutdown in ms. In the synchronous modes,
    /// `primary_stop_timeout` applies to a primary, because a standby has all its acknowledged
    /// commits. This includes a switchover.
    pub fn fast_stop_ms(&self, writes: bool) -> u64 {
        let given = self.primary_stop_timeout_ms;
        let applies = writes && given > 0 && self.synchronous_mode != SynchronousMode::Off;
        if applies { given } else { FAST_STOP_MS_MAX }
    }
}

/// Patroni's `synchronous_mode`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SynchronousMode {
    #[default]
    Off,
    On,
    Quorum,
}

impl SynchronousMode {
    /// Parses the value of the key as Patroni does. Returns `None` for an invalid value.
    pub fn parse(value: &Value) -> Option<SynchronousMode> {
        if value.as_str().is_some_and(|text| text.trim().eq_ignore_ascii_case("quorum")) {
            return Some(SynchronousMode::Quorum);
        }
        let on = parse_bool(value)?;
        Some(if on { SynchronousMode::On } else { SynchronousMode::Off })
    }
}

/// A configured slot that is maintained on the leader and on the members that may succeed it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct PermanentSlot {
    /// The slot name, normalized for PostgreSQL.
    pub name: String,
    /// Database and plugin of a logical slot. `None` for a physical slot.
    pub logical: Option<Decoding>,
    /// `cluster_type`: whether the slot exists only in a standby cluster (true) or only in a
    /// primary cluster (false). `None` means both.
    pub in_standby_cluster: Option<bool>,
    /// Whether a new leader keeps its copy of this logical slot even if the copy is not ready.
    pub keep_unready: bool,
}

/// The database and output plugin of a logical slot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Decoding {
    pub database: String,
    /// Name of the output plugin, for example `pgoutput` or `test_decoding`.
    pub plugin: String,
}

/// Patroni's `standby_cluster`: the cluster that this one follows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StandbyCluster {
    /// Host of the remote, or a comma-separated list of hosts. `None` if only an archive is
    /// followed.
    pub host: Option<String>,
    /// Port of all hosts. The default is 5432.
    pub port: Option<u16>,
    /// The replication slot to use on the remote, if any.
    pub primary_slot_name: Option<String>,
    /// Names of the replica creation methods, which are defined in each node's `postgresql`
    /// section. If empty, `basebackup` is used.
    pub create_replica_methods: Vec<String>,
    /// Command that fetches WAL from the remote's archive. If `None`, WAL is only streamed.
    pub restore_command: Option<String>,
    /// Command that removes WAL that no standby needs from the archive, if any.
    pub archive_cleanup_command: Option<String>,
    /// Replay delay on the standby leader, if any, in PostgreSQL notation such as `5min`.
    pub recovery_min_apply_delay: Option<String>,
    /// The standby leader's name on the remote, with the placeholders `{scope}` and `{name}`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub application_name: Option<String>,
}

impl StandbyCluster {
    /// Returns the hosts in the order in which to try them. Empty if only an archive is followed.
    pub fn hosts(&self) -> Vec<HostPort> {
        let port = self.port.unwrap_or(5432);
        let names = self.host.iter().flat_map(|list| list.split(',')).map(str::trim);
        let names = names.filter(|name| !name.is_empty());
        names.map(|host| HostPort { host: host.to_owned(), port }).collect()
    }

    /// Returns the address for display and comparison: `a,b:5432`, or a placeholder for an archive.
    pub fn address(&self) -> String {
        match &self.host {
            Some(host) => format!("{host}:{}", self.port.unwrap_or(5432)),
            None => String::from("(the archive)"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// Spec: PR-12.
    #[test]
    fn primary_stop_timeout_applies_only_to_sync_primary() {
        let limit = |mode: &str, writes| {
            let config = json!({"synchronous_mode": mode, "primary_stop_timeout": 120});
            Dynamic::from_value(Some(&config)).fast_stop_ms(writes)
        };
        assert_eq!((limit("on", true), limit("quorum", true)), (120_000, 120_000));
        assert_eq!((limit("on", false), limit("off", true)), (45_000, 45_000));
        let short = Dynamic { primary_stop_timeout_ms: 9, ..Dynamic::default() };
        let short = Dynamic { synchronous_mode: SynchronousMode::On, ..short };
        assert_eq!(short.fast_stop_ms(true), 9);
        assert_eq!(Dynamic::default().fast_stop_ms(true), 45_000);
    }
}
