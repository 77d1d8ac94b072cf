//! Decides which pods of the Helm chart are deleted so that an update can proceed.
//!
//! A StatefulSet replaces one pod and waits until it is ready. That pod never becomes ready if the
//! other pods cannot start with their previous definition, because it has no quorum.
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
}

/// Returns true if the sidecar of `own`, whose daemon responds but has had no quorum for
/// `without_quorum_ms`, deletes `other`.
///
/// The deletion ends no work and keeps the volume. `own` proves that the latest definition starts.
pub fn is_stuck(own: Pod, without_quorum_ms: Millis, other: Pod) -> bool {
    let is_blocked = own.is_updated && !own.is_terminating && without_quorum_ms >= QUORUM_WAIT_MS;
    is_blocked && !other.is_updated && !other.may_be_running && !other.is_terminating
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_outdated_pod_that_does_not_run_is_stuck() {
        let own = Pod { is_updated: true, may_be_running: true, is_terminating: false };
        let other = Pod { is_updated: false, may_be_running: false, is_terminating: false };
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
}
