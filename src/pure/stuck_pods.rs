//! Decides which pods of the Helm chart are deleted so that an update can proceed.
//!
//! A StatefulSet replaces one pod and waits until it is ready. That pod never becomes ready if the
//! other pods cannot start with their previous definition, because it has no quorum. It also has no
//! quorum if the new definition is wrong, and a deleted pod returns with that definition. Pods are
//! therefore deleted only in a cluster that has been down since before the update.
use jiff::Timestamp;

use crate::cluster::Millis;

/// A member that has just started has no quorum either, so a shorter absence is ignored.
pub const QUORUM_WAIT_MS: Millis = 10_000;

/// A pod as the API server reports it.
#[derive(Clone, Copy, Debug)]
pub struct Pod {
    /// Whether the pod has the StatefulSet's latest definition.
    pub is_updated: bool,
    /// Whether the daemon or an init container may be running.
    pub may_be_running: bool,
    pub is_terminating: bool,
    /// The time since which the pod has not been ready. `None` if it is ready or if that is unknown.
    pub unready_since: Option<Timestamp>,
}

/// Returns true if `own`, whose daemon responds but has had no quorum for `without_quorum_ms`, may
/// be waiting for the replacement of `other`.
pub fn is_stuck(own: Pod, without_quorum_ms: Millis, other: Pod) -> bool {
    let is_blocked = own.is_updated && !own.is_terminating && without_quorum_ms >= QUORUM_WAIT_MS;
    is_blocked && !other.is_updated && !other.may_be_running && !other.is_terminating
}

/// Returns true if stuck pods may be deleted, because no outdated pod has been ready since the
/// update began.
///
/// The readiness of the stuck pod alone proves nothing. A replica that is being built is not ready,
/// but the primary may need its vote.
pub fn may_delete(pods: impl IntoIterator<Item = Pod>, update_began: Timestamp) -> bool {
    let mut outdated = pods.into_iter().filter(|pod| !pod.is_updated);
    outdated.all(|pod| pod.unready_since.is_some_and(|since| since < update_began))
}

#[cfg(test)]
mod tests {
    use super::*;

    const STOPPED: Pod = Pod {
        is_updated: false,
        may_be_running: false,
        is_terminating: false,
        unready_since: None,
    };

    #[test]
    fn only_outdated_pod_that_does_not_run_is_stuck() {
        let (own, other) = (Pod { is_updated: true, may_be_running: true, ..STOPPED }, STOPPED);
        assert!(is_stuck(own, QUORUM_WAIT_MS, other));
        assert!(!is_stuck(own, QUORUM_WAIT_MS - 1, other));
        for (own, other) in [
            (Pod { is_updated: false, ..own }, other),
            (Pod { is_terminating: true, ..own }, other),
            (own, Pod { is_updated: true, ..other }),
            (own, Pod { may_be_running: true, ..other }),
            (own, Pod { is_terminating: true, ..other }),
        ] {
            assert!(!is_stuck(own, QUORUM_WAIT_MS, other), "{own:?} deletes {other:?}");
        }
    }

    #[test]
    fn outdated_pod_that_has_worked_prevents_every_deletion() {
        let at = |second: i64| Timestamp::constant(second, 0);
        let down = Pod { unready_since: Some(at(9)), ..STOPPED };
        assert!(may_delete([down, Pod { is_updated: true, ..STOPPED }], at(10)));
        for unready_since in [None, Some(at(10)), Some(at(11))] {
            assert!(!may_delete([down, Pod { unready_since, ..STOPPED }], at(10)));
        }
    }
}
