//! Recovers from permanent quorum loss by building the log with which one survivor continues alone.
//!
//! Every entry in the survivor's log is treated as committed, even if no other node acknowledged
//! it, because the nodes that could contradict it are gone. The result is a snapshot in which the
//! survivor is the only voter. The cluster epoch is incremented and the cluster ID includes the
//! survivor's ID, so the handshake refuses the old nodes and any other survivor that was also
//! recovered.
use std::collections::BTreeSet;

use raft::eraftpb::{
    ConfChangeType, ConfChangeV2, ConfState, Entry, EntryType, HardState, Snapshot,
};
use raft::{GetEntriesContext, Storage};
use serde_json::Value;

use crate::cluster::RaftId;
use crate::cluster::state::{ClusterState, Decision, Member};
use crate::consensus::membership::founding::FoundingRecord;
use crate::consensus::raft::encoding::{Decoded, decode};
use crate::consensus::raft::entry::{Admission, change_of, payload};
use crate::consensus::raft::log::MemoryLog;
use crate::problem::{Problem, ResultExt};
use crate::stored::legacy::Applier;

/// The separator between a cluster's original ID and the suffix added by a recovery.
const RECOVERY_SEPARATOR: char = '+';

/// A summary of the old Raft log, and the log that replaces it.
#[derive(Clone, Debug, PartialEq)]
pub struct Recovery {
    /// The highest term in the old log. The new term is one higher.
    pub term: u64,
    /// The index of the last entry, at which the snapshot is taken.
    pub last_index: u64,
    /// The last entry's term. A log with a higher one is more up to date, regardless of length.
    pub last_term: u64,
    /// The IDs and names of the previous voters. A name is empty if the log no longer contains it.
    pub voters_before: Vec<(RaftId, String)>,
    /// The IDs and names of the previous learners.
    pub learners_before: Vec<(RaftId, String)>,
    /// The synchronous set, if the survivor was not in it and may therefore lack data.
    pub not_synchronous: Option<Vec<String>>,
    /// The state with which the survivor continues as the only voter.
    pub snapshot: Snapshot,
    /// The hard state for the new term.
    pub hard_state: HardState,
    /// The founding record for the new cluster epoch.
    pub founding_record: FoundingRecord,
}

/// Returns the cluster ID without any recovery suffix.
pub fn original_id(cluster_id: &str) -> &str {
    cluster_id.split(RECOVERY_SEPARATOR).next().unwrap_or(cluster_id)
}

/// Returns the cluster ID after the node `id` has performed recovery number `epoch`.
pub(crate) fn recovered_id(cluster_id: &str, epoch: u64, id: RaftId) -> String {
    format!("{}{RECOVERY_SEPARATOR}{epoch}.{id:x}", original_id(cluster_id))
}

/// Returns the number of recoveries encoded in a cluster ID, or 0 if there were none.
pub(crate) fn epoch_of(cluster_id: &str) -> u64 {
    let added =
        cluster_id.split_once(RECOVERY_SEPARATOR).and_then(|(_, added)| added.split_once('.'));
    added.and_then(|(epoch, _)| epoch.parse().ok()).unwrap_or(0)
}

/// Makes the node `id` the only voter of the cluster in `log`.
///
/// # Errors
/// Returns an error if this node was never in a cluster or is no longer a member.
pub fn recover(
    id: RaftId,
    log: &MemoryLog,
    founding_record: &FoundingRecord,
    wall: &str,
) -> Result<Recovery, Problem> {
    let cluster_id = founding_record.cluster_id.as_deref().ok_or(
        "this node has never been part of a cluster, so there is nothing to recover; start it \
         normally",
    )?;
    let mut replay = Replay::of(log)?;
    let own = replay.cluster.members.get(&id).cloned().ok_or(
        "this node was removed and is no longer a member of the cluster; run the recovery on \
         another node, or move this node's raft.data_dir aside and let it join as a new member",
    )?;
    let voters_before = replay.with_names(&replay.voters);
    let learners_before = replay.with_names(&replay.learners);
    let not_synchronous = not_synchronous(&replay.cluster, &own);
    let (last_index, last_term) = log.last();
    let term = log.hard_state.term.max(last_term);
    let reason = format!(
        "`surus recover`: {} continues as the only member after the loss of the majority",
        own.name
    );
    reduce_to_single_member(&mut replay.cluster, (id, own), reason, wall);
    let epoch = founding_record.cluster_epoch + 1;
    Ok(Recovery {
        term,
        last_index,
        last_term,
        voters_before,
        learners_before,
        not_synchronous,
        snapshot: snapshot(id, last_index, last_term, &replay.cluster),
        hard_state: HardState { term: term + 1, commit: last_index, ..HardState::default() },
        founding_record: FoundingRecord {
            cluster_id: Some(recovered_id(cluster_id, epoch, id)),
            cluster_epoch: epoch,
            voted_for: None,
            genesis: None,
            heard_of: None,
            relinquished_epoch: founding_record.relinquished_epoch,
            promise: founding_record.promise,
        },
    })
}

/// Returns why the survivor does not become the leader automatically, if a cutover is the reason.
pub fn cutover_obstacle(recovery: &Recovery) -> Option<String> {
    withheld_survivor(&serde_json::from_slice(&recovery.snapshot.data).ok()?)
}

fn withheld_survivor(cluster: &ClusterState) -> Option<String> {
    let name = &cluster.members.values().next()?.name;
    Some(format!(
        "{name} {}, so it does not become the leader automatically",
        cluster.withheld(name)?
    ))
}

fn not_synchronous(cluster: &ClusterState, own: &Member) -> Option<Vec<String>> {
    let sync = cluster.sync.as_ref().filter(|sync| !sync.sync_standby.is_empty())?;
    // With quorum commit, no single standby is known to have all commits.
    let listed = sync.quorum == 0 && sync.floor.is_none() && sync.sync_standby.contains(&own.name);
    let with_names = sync.leader == own.name || listed;
    (!with_names).then(|| [std::slice::from_ref(&sync.leader), &sync.sync_standby].concat())
}

/// Reduces the cluster state to the single member `id`. The lease is kept, so the new arbiter waits
/// until it has expired and the holder's guard has acted.
pub(crate) fn reduce_to_single_member(
    cluster: &mut ClusterState,
    (id, own): (RaftId, Member),
    reason: String,
    wall: &str,
) {
    cluster.members = [(id, Member { left: false, ..own })].into();
    cluster.sync = None;
    (cluster.failover, cluster.failover_site) = (None, None);
    cluster.only_if_drained = false;
    cluster.failsafe = None;
    cluster.lease_end = None;
    end_pause(cluster);
    cluster.record_decision(Decision {
        epoch: cluster.epoch,
        winner: None,
        reason,
        verdicts: Vec::new(),
        at: wall.to_string(),
    });
}

/// Ends any pause, because no leader is elected during a pause. A pause would also retain the lease
/// of a leader that is no longer a member, which the operator could then not even declare down.
fn end_pause(cluster: &mut ClusterState) {
    cluster.pause = None;
    if let Some(Value::Object(config)) = &mut cluster.config {
        config.shift_remove("pause");
    }
}

/// Returns a snapshot of `cluster` at the given index and term, with `id` as the only voter.
pub(crate) fn snapshot(id: RaftId, index: u64, term: u64, cluster: &ClusterState) -> Snapshot {
    let mut conf = ConfState::default();
    conf.set_voters(vec![id]);
    let mut snapshot = Snapshot::default();
    let meta = snapshot.mut_metadata();
    (meta.index, meta.term) = (index, term);
    meta.set_conf_state(conf);
    snapshot.data = serde_json::to_vec(cluster).expect("the cluster state is serializable").into();
    snapshot
}

/// Returns the state after applying every entry of the log. The commit index is persisted only with
/// the next write, so the disk may not record that the last entries were committed.
///
/// # Errors
/// Returns an error if the snapshot or the log cannot be read.
pub fn last_state(log: &MemoryLog) -> Result<ClusterState, Problem> {
    Replay::of(log).map(|replay| replay.cluster)
}

/// The cluster state and membership that result from replaying the log.
#[derive(Default)]
struct Replay {
    cluster: ClusterState,
    applier: Applier,
    voters: BTreeSet<RaftId>,
    learners: BTreeSet<RaftId>,
}

impl Replay {
    fn of(log: &MemoryLog) -> Result<Replay, Problem> {
        let cluster: ClusterState = serde_json::from_slice(&log.snapshot.data)
            .or_else(|error| match log.snapshot.data.is_empty() {
                true => Ok(ClusterState::default()),
                false => Err(error),
            })
            .context("could not read the snapshot of the Raft log")?;
        let conf = &log.conf_state;
        let mut replay = Replay {
            cluster,
            applier: Applier::default(),
            voters: conf.voters.iter().copied().collect(),
            learners: conf.learners.iter().chain(&conf.learners_next).copied().collect(),
        };
        let context = GetEntriesContext::empty(false);
        let entries = log
            .entries(log.first(), log.last().0 + 1, None, context)
            .context("could not read the Raft log")?;
        entries.iter().try_for_each(|entry| replay.apply_entry(entry))?;
        Ok(replay)
    }

    fn apply_entry(&mut self, entry: &Entry) -> Result<(), Problem> {
        let unknown = |error: &dyn std::fmt::Display| {
            format!(
                "entry {} of the Raft log was written by another version and cannot be read by \
                 this version: {error}; use the version that wrote it",
                entry.index
            )
        };
        if entry.get_entry_type() != EntryType::EntryNormal {
            self.change_membership(&change_of(entry).map_err(|error| unknown(&error))?);
        } else if let Some(bytes) = payload(entry)
            && let Decoded::Whole(proposal) = decode(bytes).map_err(|e| unknown(&e))?
        {
            let source = (proposal.origin, entry.index);
            self.applier.entry(&mut self.cluster, source, proposal.command, bytes);
        }
        self.cluster.applied = entry.index;
        Ok(())
    }

    fn change_membership(&mut self, change: &ConfChangeV2) {
        for single in change.get_changes() {
            let id = single.node_id;
            self.voters.remove(&id);
            self.learners.remove(&id);
            match single.get_change_type() {
                ConfChangeType::RemoveNode => {
                    self.applier.forget(&mut self.cluster, id);
                }
                ConfChangeType::AddNode => {
                    self.voters.insert(id);
                }
                ConfChangeType::AddLearnerNode => {
                    self.learners.insert(id);
                    if let Ok(Admission { member, token }) = Admission::read(change.get_context()) {
                        self.applier.admit(&mut self.cluster, id, member, token);
                    }
                }
            }
        }
    }

    fn with_names(&self, ids: &BTreeSet<RaftId>) -> Vec<(RaftId, String)> {
        let name = |id: &RaftId| self.cluster.name_of(*id).unwrap_or_default().to_string();
        ids.iter().map(|id| (*id, name(id))).collect()
    }
}

#[cfg(test)]
mod tests {
    use raft::eraftpb::ConfChangeSingle;
    use serde_json::json;

    use super::*;
    use crate::cluster::cutover::tests::{restore_steps, take, three};
    use crate::cluster::membership::node_key::NodeKey;
    use crate::cluster::state::{Lease, Pause, Purpose, Sync};
    use crate::consensus::lease::Promise;
    use crate::consensus::message::Genesis;
    use crate::consensus::raft::encoding::Proposal;
    use crate::consensus::raft::encoding::tests::commands;

    #[test]
    fn cluster_id_encodes_recovery_count() {
        assert_eq!((original_id("cafe+2.1"), original_id("cafe")), ("cafe", "cafe"));
        assert_eq!((epoch_of("cafe+2.1"), epoch_of("cafe")), (2, 0));
        assert_eq!(recovered_id("cafe+2.1", 3, 0xab), "cafe+3.ab");
    }

    #[test]
    fn survivor_with_part_in_cutover_is_not_promised_leadership() {
        let obstacle = |steps: usize, id: RaftId| {
            let mut cluster = three(json!({}));
            take(&mut cluster, restore_steps().into_iter().take(steps));
            cluster.members.retain(|member, _| *member == id);
            withheld_survivor(&cluster).unwrap_or_default()
        };
        assert!(obstacle(4, 2).starts_with("n2 is restoring a backup, so"));
        assert!(obstacle(7, 1).starts_with("n1 keeps the previous data for an undo, so"));
        assert_eq!([obstacle(4, 1), obstacle(7, 2)], ["", ""]);
    }

    #[test]
    fn node_that_may_lack_commits_reports_synchronous_set() {
        let lacks = |name: &str, quorum, standbys: &[&str]| {
            let sync_standby = standbys.iter().map(|name| name.to_string()).collect();
            let sync = Sync { leader: "a".into(), sync_standby, quorum, ..Sync::default() };
            let cluster = ClusterState { sync: Some(sync), ..ClusterState::default() };
            let own = Member { name: name.into(), ..Member::default() };
            not_synchronous(&cluster, &own).unwrap_or_default().join(" ")
        };
        assert_eq!([lacks("a", 0, &["b"]), lacks("b", 0, &["b"]), lacks("c", 0, &[])], [""; 3]);
        assert_eq!(lacks("c", 0, &["b"]), "a b");
        assert_eq!(lacks("b", 1, &["b", "c"]), "a b c", "another standby may have more commits");
    }

    /// If replay ignored a join by token, the node would not be a member according to its log and
    /// could not be recovered.
    #[test]
    fn replay_admits_member_that_joined_by_token() {
        for token in [None, Some(NodeKey([7; 32]))] {
            let member = Member { name: "b".into(), ..Member::default() };
            let mut single = ConfChangeSingle::default();
            single.set_change_type(ConfChangeType::AddLearnerNode);
            single.node_id = 2;
            let mut change = ConfChangeV2::default();
            change.set_changes(vec![single].into());
            change.set_context(Admission { member, token }.bytes().into());
            let (voters, learners) = (BTreeSet::new(), BTreeSet::new());
            let mut replay = Replay { voters, learners, ..Replay::default() };
            replay.change_membership(&change);
            assert_eq!(replay.with_names(&replay.learners), [(2, String::from("b"))], "{token:?}");
        }
    }

    #[test]
    fn recovery_refuses_entry_too_deep_to_decode() {
        let cluster = ClusterState { config: Some(json!({})), ..ClusterState::default() };
        let mut replay = Replay { cluster, ..Replay::default() };
        let [command, ..] = commands(126);
        let data = serde_json::to_vec(&Proposal { origin: 1, ticket: 1, command });
        let entry = Entry { index: 5, data: data.expect("plain data").into(), ..Entry::default() };
        assert_eq!(replay.apply_entry(&entry), Ok(()));
        assert_eq!((replay.cluster.applied, replay.cluster.config), (5, Some(json!({}))));
    }

    /// Another node may hold the lease by now, or another leader may rely on the promise (P1).
    #[test]
    fn recovery_preserves_release_and_promise() {
        let genesis = Genesis { cluster_id: "c".into(), voters: vec![(1, Member::default())] };
        let log = MemoryLog::restore(HardState::default(), genesis.snapshot(), Vec::new());
        let (relinquished_epoch, promise) = (Some(4), Some(Promise { epoch: 5, ttl_ms: 2_000 }));
        let cluster_id = Some(genesis.cluster_id);
        let before =
            FoundingRecord { cluster_id, relinquished_epoch, promise, ..Default::default() };
        let after = recover(1, &log, &before, "").expect("the node is a member").founding_record;
        assert_eq!((after.relinquished_epoch, after.promise), (relinquished_epoch, promise));
    }

    /// If the leader was lost together with the majority during a pause, no member could ever
    /// become leader again (P7).
    #[test]
    fn recovery_ends_pause() {
        let lease = Some(Lease::new(2, 4, 2_000, Purpose::Lead));
        let mut cluster = ClusterState {
            members: [1, 2].map(|id| (id, Member::default())).into(),
            lease: lease.clone(),
            config: Some(json!({"ttl": 2, "pause": true})),
            pause: Some(Pause::default()),
            ..ClusterState::default()
        };
        assert!(cluster.keeps_lease(4));
        reduce_to_single_member(&mut cluster, (1, Member::default()), String::new(), "");
        assert!(!cluster.keeps_lease(4) && cluster.may_grant());
        assert_eq!((cluster.lease, cluster.config), (lease, Some(json!({"ttl": 2}))));
    }
}
