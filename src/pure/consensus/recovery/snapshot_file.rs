//! Saves the cluster state to a file for `surus snapshot` (CON-14), and builds the Raft log with
//! which one node starts a new cluster from that file.
//!
//! As after `surus recover`, the new cluster is a later generation of the old one. The handshake
//! refuses returning members of the old cluster and sends them instructions. A returning member
//! authenticates those instructions with the snapshot's key, which is stored in the file and was
//! signed by a member of the old cluster.
use raft::eraftpb::{HardState, Snapshot};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use sha2::{Digest, Sha256};

use super::quorum_loss::{epoch_of, recovered_id, reduce_to_single_member, snapshot};
use crate::cluster::RaftId;
use crate::cluster::membership::node_key::NodeKey;
use crate::cluster::state::{ClusterState, Initialize, Member};
use crate::consensus::membership::founding::FoundingRecord;
use crate::problem::{Problem, problem};

const FORMAT: u64 = 1;
/// The JSON key of the checksum, which covers all other fields.
const CHECKSUM_KEY: &str = "sha256";
/// The amount added to the lease and cluster epochs on restore. The old cluster may have continued
/// after the snapshot, and a guard on this host may still be armed for one of its leases.
const EPOCHS_AHEAD: u64 = 1000;
/// The number of timelines that the old cluster may have started after the snapshot was saved. It
/// is small because PostgreSQL looks for a history file for each one.
const TIMELINES_AHEAD: u32 = 10;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Saved {
    format: u64,
    /// The version of Surus that wrote the file.
    pub surus: String,
    /// The namespace and scope.
    pub scope: String,
    cluster_id: String,
    /// The wall-clock time of the snapshot, in ISO 8601 format.
    pub at: String,
    /// The replicated state, without the members' keys.
    pub state: ClusterState,
    /// The file's key, or `None` if the member that saved the file had no key or did not respond.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    key: Option<SnapshotKey>,
}

/// A key generated for one snapshot file. A cluster restored from that file uses it to prove that
/// it supersedes the old cluster.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SnapshotKey {
    /// The private key. Possession of it is enough to halt the old cluster.
    pub secret: [u8; 32],
    /// The signature of the member that saved the file.
    pub voucher: Voucher,
}

/// A member's signature over the key of a snapshot file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Voucher {
    /// The public key of the file.
    pub key: NodeKey,
    /// The signature made with the member's key, in base64.
    pub signature: String,
}

/// The on-disk state of a node that starts from a saved snapshot.
#[derive(Clone, Debug, PartialEq)]
pub struct Restoration {
    /// The state, with this node as the only voter.
    pub snapshot: Snapshot,
    /// The hard state for the first term.
    pub hard_state: HardState,
    /// The founding record of the new cluster.
    pub founding_record: FoundingRecord,
    /// The key of the snapshot file.
    pub key: Option<SnapshotKey>,
}

impl Saved {
    /// Creates a snapshot of the current cluster state.
    ///
    /// # Errors
    /// Returns an error if the cluster has not been initialized.
    pub fn new(
        cluster: &ClusterState,
        (scope, cluster_id): (String, String),
        wall: String,
    ) -> Result<Saved, Problem> {
        if cluster.initialize == Initialize::Absent {
            return Err("the cluster is not initialized yet, so there is nothing to save".into());
        }
        let mut state = cluster.clone();
        state.members.values_mut().for_each(|member| member.key = None);
        state.revoked.clear();
        state.tokens.clear();
        let surus = env!("CARGO_PKG_VERSION").to_owned();
        let key = None;
        Ok(Saved { format: FORMAT, surus, scope, cluster_id, at: wall, state, key })
    }

    pub fn with_key(self, key: Option<SnapshotKey>) -> Saved {
        Saved { key, ..self }
    }

    /// Returns true if a cluster restored from this snapshot can prove it supersedes the old one.
    pub fn has_key(&self) -> bool {
        self.key.is_some()
    }

    /// Returns the snapshot as JSON, including its checksum.
    pub fn sealed(&self) -> Value {
        let mut value = serde_json::to_value(self).expect("the cluster state is serializable");
        value[CHECKSUM_KEY] = checksum(&value).into();
        value
    }

    /// Parses the output of [`sealed`](Saved::sealed).
    ///
    /// # Errors
    /// Returns an error if the text is truncated, corrupted, from a later version, or not a
    /// snapshot.
    pub fn read(text: &str) -> Result<Saved, Problem> {
        let mut value: Value =
            serde_json::from_str(text).map_err(|error| match error.is_eof() {
                true => problem!("the snapshot is truncated; copy or save it again"),
                false => problem!("not a cluster snapshot: {error}"),
            })?;
        let Some(format) = value["format"].as_u64().filter(|_| value["state"].is_object()) else {
            return Err("not a cluster snapshot".into());
        };
        let own = env!("CARGO_PKG_VERSION");
        let written_by = value["surus"].as_str().unwrap_or("of a later version").to_owned();
        let version_error = || {
            problem!(
                "the snapshot was written by surus {written_by}, but this is version {own}; use that \
                 version or a later one"
            )
        };
        if format > FORMAT {
            return Err(version_error());
        }
        let reported = value.as_object_mut().and_then(|object| object.shift_remove(CHECKSUM_KEY));
        if reported != Some(checksum(&value).into()) {
            return Err(
                "checksum mismatch: the snapshot was modified or corrupted; use another copy"
                    .into(),
            );
        }
        Deserialize::deserialize(&value).map_err(|_| version_error())
    }

    /// Makes the node `id` the only voter of a new cluster with this state.
    pub fn restore(&self, id: RaftId, own: Member, wall: &str) -> Restoration {
        let mut cluster = self.state.clone();
        let reason = format!(
            "`surus snapshot restore`: {} starts a new cluster from the state saved at {}",
            own.name, self.at
        );
        reduce_to_single_member(&mut cluster, (id, own), reason, wall);
        cluster.epoch += EPOCHS_AHEAD;
        cluster.timeline += TIMELINES_AHEAD;
        // These fields describe the old members and their leader's WAL position.
        cluster.lease = None;
        cluster.status = Default::default();
        cluster.removing.clear();
        cluster.removing_alive.clear();
        cluster.removed.clear();
        cluster.member_since.clear();
        cluster.kept = None;
        // The saved record may be outdated, and would then exclude members with current data.
        cluster.cutover = None;
        let index = cluster.applied.max(1);
        cluster.applied = index;
        let cluster_epoch = epoch_of(&self.cluster_id) + EPOCHS_AHEAD;
        Restoration {
            snapshot: snapshot(id, index, 1, &cluster),
            hard_state: HardState { term: 1, commit: index, ..HardState::default() },
            founding_record: FoundingRecord {
                cluster_id: Some(recovered_id(&self.cluster_id, cluster_epoch, id)),
                cluster_epoch,
                ..FoundingRecord::default()
            },
            key: self.key.clone(),
        }
    }
}

/// Returns the SHA-256 of the JSON without whitespace, so that the file may be reformatted.
fn checksum(value: &Value) -> String {
    let digest = Sha256::digest(value.to_string());
    digest.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::cluster::membership::tokens::{IssuedToken, TokenRole};
    use crate::cluster::state::{FailoverRequest, Failsafe, Lease, Pause, Purpose, Status, Sync};
    use crate::postgres::wal::lsn::Lsn;

    fn member(name: &str) -> Member {
        Member { name: name.into(), key: Some(NodeKey([7; 32])), ..Member::default() }
    }

    fn saved() -> Saved {
        let (key, role) = (NodeKey([7; 32]), TokenRole::Any);
        let cluster = ClusterState {
            applied: 812,
            members: [(1, member("a")), (2, member("b"))].into(),
            initialize: Initialize::Done { system_identifier: "77".into() },
            epoch: 5,
            lease: Some(Lease::new(1, 5, 2000, Purpose::Lead)),
            config: Some(json!({"ttl": 7, "pause": true, "x": 1.5e300})),
            pause: Some(Pause::default()),
            sync: Some(Sync { leader: "a".into(), ..Sync::default() }),
            failsafe: Some(Failsafe { members: [1, 2].into(), ..Failsafe::default() }),
            failover: Some(FailoverRequest::default()),
            timeline: 4,
            removed: vec![9],
            tokens: vec![IssuedToken { key, role, until_s: 9, uses: 1, revoked: false }],
            revoked: vec![key],
            ..ClusterState::default()
        };
        let names = ("/service/batman".into(), "cafe+2.1".into());
        Saved::new(&cluster, names, "then".into()).expect("the cluster is initialized")
    }

    /// Tokens are not saved either. A token that was used or revoked after the snapshot would
    /// otherwise admit a node to the new cluster.
    /// Spec: CON-14.
    #[test]
    fn snapshot_round_trips_and_contains_no_keys() {
        let text = serde_json::to_string_pretty(&saved().sealed()).expect("plain data");
        assert!(!text.contains("0707"), "{text}");
        assert_eq!(Saved::read(&text), Ok(saved()));
        let voucher = Voucher { key: NodeKey([5; 32]), signature: "c2lnbmVk".into() };
        let with_key = saved().with_key(Some(SnapshotKey { secret: [6; 32], voucher }));
        assert_eq!(Saved::read(&with_key.sealed().to_string()), Ok(with_key));
        assert!(Saved::new(&ClusterState::default(), Default::default(), String::new()).is_err());
    }

    /// Spec: CON-14.
    #[test]
    fn each_snapshot_defect_has_specific_error() {
        let text = saved().sealed().to_string();
        let reported = |text: &str| Saved::read(text).expect_err("refused").to_string();
        assert!(reported(&text[..text.len() / 2]).starts_with("the snapshot is truncated"));
        assert!(reported("scope: batman").starts_with("not a cluster snapshot"));
        assert!(reported("{\"format\": 1}").starts_with("not a cluster snapshot"));
        assert!(reported(&text.replace("\"ttl\":7", "\"ttl\":8")).starts_with("checksum mismatch"));
        let mut newer = saved().sealed();
        newer["format"] = json!(2);
        newer["surus"] = json!("0.9.0");
        assert!(
            reported(&newer.to_string())
                .starts_with("the snapshot was written by surus 0.9.0, but this is")
        );
        let mut newer = serde_json::to_value(saved()).expect("plain data");
        newer["state"]["unheard_of"] = json!(1);
        newer[CHECKSUM_KEY] = checksum(&newer).into();
        assert!(reported(&newer.to_string()).contains("was written by surus"));
    }

    /// Spec: CON-14.
    #[test]
    fn restored_cluster_has_later_epoch_and_no_old_leader() {
        let restored = saved().restore(0xa, member("c"), "now");
        let meta = restored.snapshot.get_metadata();
        assert_eq!((meta.index, meta.get_conf_state().voters.to_vec()), (812, vec![0xa]));
        let FoundingRecord { cluster_id, cluster_epoch, .. } = restored.founding_record;
        assert_eq!((cluster_id.as_deref(), cluster_epoch), (Some("cafe+1002.a"), 1002));
        let state: ClusterState = serde_json::from_slice(&restored.snapshot.data).expect("a state");
        assert_eq!(state.members.values().map(|m| m.name.as_str()).collect::<Vec<_>>(), ["c"]);
        assert_eq!((state.epoch, &state.lease, &state.sync), (5 + EPOCHS_AHEAD, &None, &None));
        assert_eq!((&state.failsafe, &state.failover), (&None, &None), "both refer to old members");
        assert_eq!((&state.config, state.timeline), (&Some(json!({"ttl": 7, "x": 1.5e300})), 14));
        assert!(state.may_grant() && state.decisions[0].reason.contains("restore"));
    }

    /// The surviving data is usually older than the old leader's position, so no member would be
    /// eligible to become leader (P7).
    #[test]
    fn restore_clears_old_leader_position() {
        let mut saved = saved();
        saved.state.status = Status { optime: Lsn(900), timeline: 4 };
        let restored = saved.restore(0xa, member("c"), "now");
        let state: ClusterState = serde_json::from_slice(&restored.snapshot.data).expect("a state");
        assert_eq!(state.status, Status::default());
    }
}
