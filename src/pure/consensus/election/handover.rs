//! Detects a switchover whose lease release is in the arbiter's log but is not yet committed.
//!
//! The holder proposes that entry only after PostgreSQL has shut down, so no more WAL is written.
//! Positions that are requested from then on are as good as those requested after the commit, and
//! the two round trips can overlap. The decision itself still waits for the commit.
use raft::eraftpb::Entry;

use crate::cluster::state::ClusterState;
use crate::cluster::state::command::Command;
use crate::consensus::raft::encoding::Proposal;
use crate::consensus::raft::entry::payload;

/// Size in bytes above which an entry is not decoded. A release is much smaller.
const RELEASE_BYTES_MAX: usize = 4096;

/// Returns true if one of the `unapplied` entries releases the lease after a clean shutdown.
pub(crate) fn is_pending(cluster: &ClusterState, unapplied: &[Entry]) -> bool {
    let (Some(lease), Some(_)) = (&cluster.lease, &cluster.failover) else { return false };
    let small = unapplied.iter().filter_map(payload).filter(|data| data.len() <= RELEASE_BYTES_MAX);
    small.filter_map(|data| serde_json::from_slice::<Proposal>(data).ok()).any(|proposal| {
        let Command::Release { epoch, shutdown, carried_out, .. } =
            proposal.command.without_record()
        else {
            return false;
        };
        proposal.origin == lease.holder
            && *epoch == lease.epoch
            && shutdown.is_some()
            && *carried_out
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::state::{FailoverRequest, Lease, Purpose, Status};

    /// A primary that has not shut down may write WAL after the positions were collected (P2).
    #[test]
    fn only_holders_release_after_clean_shutdown_is_a_handover() {
        let cluster = ClusterState {
            lease: Some(Lease::new(1, 4, 5_000, Purpose::Lead)),
            failover: Some(FailoverRequest::default()),
            ..ClusterState::default()
        };
        let is_handover = |origin, epoch, shutdown| {
            let (reason, hand_over_to) = (String::new(), None);
            let command =
                Command::Release { epoch, reason, shutdown, hand_over_to, carried_out: true };
            let data = serde_json::to_vec(&Proposal { origin, ticket: 0, command }).expect("JSON");
            is_pending(&cluster, &[Entry { data: data.into(), ..Entry::default() }])
        };
        let clean = || Some(Status::default());
        assert!(is_handover(1, 4, clean()));
        assert!(!is_handover(1, 4, None) && !is_handover(1, 3, clean()));
        assert!(!is_handover(2, 4, clean()) && !is_pending(&cluster, &[]));
    }
}
