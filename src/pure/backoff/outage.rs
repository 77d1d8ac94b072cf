//! Determines whether clients may be waiting for a member. Its attempts then keep their shortest
//! delay, because P10 takes precedence over P12.
use crate::cluster::facts::Facts;
use crate::cluster::state::ClusterState;
use crate::config::{Dynamic, SynchronousMode};

/// Returns true if the cluster should accept writes, but its `leader` does not report that it does.
pub fn lacks_primary(cluster: &ClusterState, dynamic: &Dynamic, leader: Option<&Facts>) -> bool {
    should_accept_writes(cluster, dynamic) && !leader.is_some_and(Facts::is_writable)
}

/// Returns true if the leader's commits may wait until the standby `name` streams.
pub fn commits_may_wait_for(name: &str, cluster: &ClusterState, dynamic: &Dynamic) -> bool {
    if dynamic.synchronous_mode == SynchronousMode::Off
        || cluster.lease.is_none()
        || !should_accept_writes(cluster, dynamic)
    {
        return false;
    }
    let standbys = cluster.sync.as_ref().map_or(&[][..], |sync| sync.sync_standby.as_slice());
    standbys.iter().any(|standby| standby == name)
        || dynamic.synchronous_mode_strict && standbys.is_empty()
}

/// Returns true if commits may wait for the standby `name`, which is not connected to its `leader`.
/// A connected standby confirms commits, whichever of its steps fails.
pub fn commits_await(
    name: &str,
    cluster: &ClusterState,
    dynamic: &Dynamic,
    leader: Option<&Facts>,
) -> bool {
    let mut senders =
        leader.and_then(|it| it.sql.as_ref()).into_iter().flat_map(|it| &it.replication);
    commits_may_wait_for(name, cluster, dynamic)
        && !senders.any(|row| row.application_name.eq_ignore_ascii_case(name))
}

fn should_accept_writes(cluster: &ClusterState, dynamic: &Dynamic) -> bool {
    !cluster.only_follows(dynamic) || dynamic.leaves_standby
}
