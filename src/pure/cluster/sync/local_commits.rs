//! Records in the synchronous set that commits do not wait for it.
//!
//! An election skips `maximum_lag_on_failover` for a synchronous standby, because the WAL that it
//! lacks was never acknowledged. That does not hold if `synchronous_commit` is `local` or `off`.
//! The fact is in the Raft log, because the election must know it after all daemons have restarted.
use super::{SyncInputs, SyncStep};
use crate::cluster::state::Sync;
use crate::cluster::state::feature_level::LOCAL_COMMITS;

/// Returns true if commits wait for no standby under this value of `synchronous_commit`.
pub fn skips_standbys(value: &str) -> bool {
    ["local", "off", "false", "no", "0"].iter().any(|word| value.eq_ignore_ascii_case(word))
}

/// Returns the step that corrects the record in an otherwise unchanged set.
pub(super) fn next_step(inputs: &SyncInputs) -> Option<SyncStep> {
    let logged = inputs.logged()?;
    let wanted = recorded_in(inputs, logged.clone());
    (wanted != *logged).then_some(SyncStep::Publish(Some(wanted)))
}

/// Adds the record to `set` if it is needed. It outlasts the setting until as many standbys as a
/// commit waits for are within the lag limit.
pub(super) fn recorded_in(inputs: &SyncInputs, set: Sync) -> Sync {
    let (sql, lag_max) = (inputs.sql, inputs.dynamic.maximum_lag_on_failover);
    let is_near = |name: &&String| {
        let mut rows = sql.replication.iter().filter(|row| row.application_name == **name);
        rows.any(|row| sql.flush_lsn.since(row.flush_lsn) <= lag_max)
    };
    let standbys = &set.sync_standby;
    let is_behind =
        || standbys.iter().filter(is_near).count() + (set.quorum as usize) < standbys.len();
    let was_recorded = inputs.logged().is_some_and(|logged| logged.has_local_commits);
    let has_local_commits = !standbys.is_empty()
        && (sql.has_local_commits || was_recorded && is_behind())
        && inputs.cluster.check_member_versions(LOCAL_COMMITS).is_ok();
    Sync { has_local_commits, ..set }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{leading, step, with_standbys};
    use super::*;
    use crate::cluster::facts::sql::SqlFacts;
    use crate::cluster::state::{ClusterState, Member};
    use crate::config::SynchronousMode;
    use crate::postgres::wal::lsn::Lsn;

    /// Returns the record that the leader publishes if its standby lags by `lag` bytes.
    fn published(cluster: &ClusterState, has_local_commits: bool, lag: u64) -> Option<bool> {
        let sql = SqlFacts { has_local_commits, flush_lsn: Lsn(lag), ..leading("b") };
        match step(cluster, SynchronousMode::On, &sql)? {
            SyncStep::Publish(Some(sync)) if sync.sync_standby == ["b"] => {
                Some(sync.has_local_commits)
            }
            other => panic!("{other:?}"),
        }
    }

    /// Promise P2.
    #[test]
    fn record_lasts_until_the_standby_has_caught_up() {
        let mut cluster = with_standbys(&["b"]);
        assert_eq!(published(&cluster, false, 2 << 20), None, "the WAL was not acknowledged");
        assert_eq!(published(&cluster, true, 0), Some(true));
        cluster.sync.iter_mut().for_each(|sync| sync.has_local_commits = true);
        assert_eq!(cluster.feature_level(), "0.11.0");
        assert_eq!(published(&cluster, true, 0), None);
        assert_eq!(published(&cluster, false, 2 << 20), None);
        assert_eq!(published(&cluster, false, 0), Some(false));
    }

    #[test]
    fn record_waits_until_every_member_can_read_it() {
        let mut cluster = with_standbys(&["b"]);
        cluster.members.insert(9, Member { version: "0.10.0".into(), ..Member::default() });
        assert_eq!(published(&cluster, true, 0), None);
    }
}
