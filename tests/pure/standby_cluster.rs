//! Tests strict synchronous mode: commits on a new leader wait for a standby from the start, except
//! in a standby cluster.
use surus_pure::cluster::state::{ClusterState, Standby};
use surus_pure::config::{Dynamic, StandbyCluster, SynchronousMode};

#[test]
fn strict_mode_new_leader_waits_for_standby() {
    let waits = |synchronous_mode, synchronous_mode_strict, follows: bool, owes_demotion| {
        let standby_cluster = follows.then(StandbyCluster::default);
        let dynamic = Dynamic {
            synchronous_mode,
            synchronous_mode_strict,
            standby_cluster,
            ..Dynamic::default()
        };
        let standby = follows.then(|| Standby { owes_demotion, ..Standby::default() });
        ClusterState { standby, ..ClusterState::default() }.waits_from_the_start(&dynamic)
    };
    let (on, off) = (SynchronousMode::On, SynchronousMode::Off);
    assert!(waits(on, true, false, false) && !waits(on, false, false, false));
    assert!(!waits(off, true, false, false));
    assert!(!waits(on, true, true, false) && waits(on, true, true, true));
}
