//! The dynamic configuration as values, with defaults and limits applied: the settings that are the
//! same on every node.
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::config::value::scalar::parse_bool;
use crate::config::{HostPort, IgnoredSlot, PostgresSettings};

/// Rows of the history that are kept at most.
pub const HISTORY_MAX: usize = 10_000;

/// The dynamic configuration with defaults and limits applied. Times in milliseconds.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Dynamic {
    /// Life of a lease without a renewal; at least 2000.
    pub ttl_ms: u64,
    /// Time between two HA cycles.
    pub loop_wait_ms: u64,
    /// Time after which a restore_command that hangs no longer delays a promotion, and for which a change is waited for.
    pub retry_timeout_ms: u64,
    /// Bytes that a candidate may lack of the last leader's WAL.
    pub maximum_lag_on_failover: u64,
    /// Only members on the newest timeline may lead.
    pub check_timeline: bool,
    /// Maintenance mode: nothing happens by itself.
    pub pause: bool,
    /// Rows of the history that are kept, the newest ones; 0: [`HISTORY_MAX`], the most that can be.
    pub max_timelines_history: usize,
    /// Without a majority the leader goes on while every member that could lead promises to wait.
    pub failsafe_mode: bool,
    /// Time that a primary may take to start before another member may lead; 0: at once.
    pub primary_start_timeout_ms: u64,
    /// Limit for an orderly stop of a primary in synchronous modes; 0: [`FAST_STOP_MS_MAX`].
    pub primary_stop_timeout_ms: u64,
    /// Commits wait for all synchronous standbys, or for any `synchronous_node_count` of them.
    pub synchronous_mode: SynchronousMode,
    /// Without a synchronous standby commits wait; else they go on without one.
    pub synchronous_mode_strict: bool,
    /// Number of synchronous standbys that are wanted; at least 1.
    pub synchronous_node_count: u32,
    /// Bytes that a synchronous standby may lag behind the best; 0 or less: no limit.
    pub maximum_lag_on_syncnode: i64,
    /// Time after which a slot that no member claims is dropped.
    pub member_slots_ttl_ms: u64,
    /// Largest number of voters, from 1; `None`: each arbiter goes by `raft.voters_max` of its own file.
    pub voters_max: Option<usize>,
    /// Silence after which a voter that stands in the way of the next failure loses its vote; 0: it keeps it.
    pub dead_voter_timeout_ms: u64,
    /// A node that is no member is let in by a token alone, whatever password it knows.
    pub join_requires_token: bool,
    /// Age at which a member's key is replaced; 0: by order alone.
    pub rekey_after_ms: u64,
    /// The part of `postgresql` that holds for all nodes.
    pub postgresql: PostgresSettings,
    /// Slots that the operator wants kept, physical and logical.
    pub permanent_slots: Vec<PermanentSlot>,
    /// `slots_copy`: a replica restarts by itself for its copies of logical slots; else they wait for a restart.
    pub restarts_for_slots: bool,
    /// Physical slots that Surus leaves alone.
    pub ignored_slots: Vec<IgnoredSlot>,
    /// The remote that is followed; `None`: a primary cluster.
    pub standby_cluster: Option<StandbyCluster>,
    /// The section was taken out, and the cluster follows the remote until it may be promoted.
    pub leaves_standby: bool,
    /// Adjusted and ignored settings, one sentence each.
    pub warnings: Vec<String>,
}

/// Limit for a fast shutdown in ms, unless `primary_stop_timeout` counts; then it becomes an immediate
/// one, which is not a clean one.
pub const FAST_STOP_MS_MAX: u64 = 45_000;

/// Longest time between two polls of PostgreSQL, in ms, where `loop_wait` is longer: load balancers go by the
/// last one.
pub const POLL_MS_MAX: u64 = 1_000;

impl Dynamic {
    /// Limit for a fast shutdown in ms. In synchronous modes `primary_stop_timeout` counts for a
    /// primary: what it acknowledged is on a standby. A planned exchange it only gives more time: with
    /// less, its stop at once would make it a failure.
    pub fn fast_stop_ms(&self, writes: bool, hands_over: bool) -> u64 {
        let given = self.primary_stop_timeout_ms;
        let counts = writes && given > 0 && self.synchronous_mode != SynchronousMode::Off;
        match counts {
            false => FAST_STOP_MS_MAX,
            true if hands_over => given.max(FAST_STOP_MS_MAX),
            true => given,
        }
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
    /// The mode that this value of the key means, as Patroni reads it; `None`: it means none.
    pub fn parse(value: &Value) -> Option<SynchronousMode> {
        if value.as_str().is_some_and(|text| text.trim().eq_ignore_ascii_case("quorum")) {
            return Some(SynchronousMode::Quorum);
        }
        let on = parse_bool(value)?;
        Some(if on { SynchronousMode::On } else { SynchronousMode::Off })
    }
}

/// A slot that the operator wants kept, on the leader and on the members that may lead next.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct PermanentSlot {
    /// Name as PostgreSQL takes it.
    pub name: String,
    /// What a logical slot decodes; `None`: it is a physical one.
    pub logical: Option<Decoding>,
    /// `cluster_type`: only in a standby cluster, or only in a primary one; `None`: in both.
    pub in_standby_cluster: Option<bool>,
    /// A new leader keeps its copy of this logical slot also if that is not ready.
    pub keep_unready: bool,
}

/// What a logical slot decodes, and by which plugin.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Decoding {
    /// Name of the database.
    pub database: String,
    /// Name of the output plugin, `pgoutput` or `test_decoding` for instance.
    pub plugin: String,
}

/// Patroni's `standby_cluster`: the cluster that this one follows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StandbyCluster {
    /// Host of the remote, or several with commas; `None`: only an archive is followed.
    pub host: Option<String>,
    /// Port of all its hosts; `None`: 5432.
    pub port: Option<u16>,
    /// The slot on the remote to stream by; `None`: it is streamed without one.
    pub primary_slot_name: Option<String>,
    /// Names of methods to make a replica; their sections are in each node's `postgresql`. Empty:
    /// `basebackup`.
    pub create_replica_methods: Vec<String>,
    /// Command that fetches WAL from the remote's archive; `None`: WAL comes by streaming alone.
    pub restore_command: Option<String>,
    /// Command that removes WAL from the archive that no standby needs; `None`: none.
    pub archive_cleanup_command: Option<String>,
    /// Delay of replay on the standby leader, as PostgreSQL writes it (`5min`); `None`: no delay.
    pub recovery_min_apply_delay: Option<String>,
}

impl StandbyCluster {
    /// The hosts in the order in which they are tried; none where only an archive is followed.
    pub fn hosts(&self) -> Vec<HostPort> {
        let port = self.port.unwrap_or(5432);
        let names = self.host.iter().flat_map(|list| list.split(',')).map(str::trim);
        let names = names.filter(|name| !name.is_empty());
        names.map(|host| HostPort { host: host.to_owned(), port }).collect()
    }

    /// The remote's address, for texts and for comparing: `a,b:5432`, or the archive.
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
    fn primary_stop_timeout_counts_where_a_standby_has_everything() {
        let limit = |mode: &str, writes, hands_over| {
            let config = json!({"synchronous_mode": mode, "primary_stop_timeout": 120});
            Dynamic::from_value(Some(&config)).fast_stop_ms(writes, hands_over)
        };
        assert_eq!((limit("on", true, false), limit("quorum", true, true)), (120_000, 120_000));
        assert_eq!((limit("on", false, false), limit("off", true, false)), (45_000, 45_000));
        let short = Dynamic { primary_stop_timeout_ms: 9, ..Dynamic::default() };
        let short = Dynamic { synchronous_mode: SynchronousMode::On, ..short };
        assert_eq!((short.fast_stop_ms(true, false), short.fast_stop_ms(true, true)), (9, 45_000));
        assert_eq!(Dynamic::default().fast_stop_ms(true, false), 45_000);
    }
}
