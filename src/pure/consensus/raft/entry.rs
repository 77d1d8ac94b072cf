//! Determines which parts of the Raft log must be written, and decodes the contents of entries.
use protobuf::Message as _;
use raft::eraftpb::{ConfChangeV2, Entry, EntryType, HardState};
use serde::{Deserialize, Serialize};

use crate::cluster::membership::node_key::NodeKey;
use crate::cluster::state::Member;
use crate::problem::Problem;

/// Maximum size of an entry's data in bytes. An entry is sent to each member in a single message.
/// An entry that does not fit must never enter the log, because no later entry could be replicated.
pub const ENTRY_BYTES_MAX: usize = 4 << 20;

/// A write that must be durable before [`Group::persisted`](super::group::Group::persisted) is
/// called with its number.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LogWrite {
    /// Number of the Raft round, or 0 if nothing waits for the write.
    pub number: u64,
    /// A snapshot in raft-rs encoding, if one was created or received.
    pub snapshot: Option<Vec<u8>>,
    /// Entries as (index, term, bytes). They replace everything at or after the first index.
    pub entries: Vec<(u64, u64, Vec<u8>)>,
    /// Term, vote and commit index in raft-rs encoding. `None` if unchanged.
    pub hard_state: Option<Vec<u8>>,
    /// Index before which entries are no longer needed. `None` keeps all entries.
    pub compact_to: Option<u64>,
}

/// Returns the part of a Ready that must be written to disk. A change of only the commit index is
/// deferred to the next write, because it can be relearned from the leader. There are two
/// exceptions. A committed membership change must be known without a leader, because no other node
/// can tell a last voter that restarts alone that it is the only voter. A committed pause must also
/// be known, or a restarted daemon would stop a server that was promoted manually in the meantime.
pub fn write_of(ready: &raft::Ready, known: &HardState) -> Option<LogWrite> {
    let changes_membership = |entry: &Entry| entry.get_entry_type() != EntryType::EntryNormal;
    let must_be_known = |entry: &Entry| changes_membership(entry) || may_pause(entry);
    if !ready.must_sync() && !ready.committed_entries().iter().any(must_be_known) {
        return None;
    }
    let bytes = |m: &dyn protobuf::Message| m.write_to_bytes().expect("the message can be encoded");
    Some(LogWrite {
        number: ready.number(),
        snapshot: (!ready.snapshot().is_empty()).then(|| bytes(ready.snapshot())),
        entries: ready.entries().iter().map(|e| (e.index, e.term, bytes(e))).collect(),
        hard_state: Some(bytes(ready.hs().unwrap_or(known))),
        compact_to: None,
    })
}

/// Returns true for every entry that starts a pause, because its command contains that word. May
/// also return true for other entries.
fn may_pause(entry: &Entry) -> bool {
    entry.data.windows(5).any(|word| word.eq_ignore_ascii_case(b"pause"))
}

/// Returns the data of a normal entry, if any. A Raft leader's first entry has none.
pub fn payload(entry: &Entry) -> Option<&[u8]> {
    let normal = entry.get_entry_type() == EntryType::EntryNormal;
    (normal && !entry.data.is_empty()).then_some(&entry.data[..])
}

/// Decodes the membership change in an entry of that type.
///
/// # Errors
/// Returns an error if the entry cannot be decoded, or describes a new member with fields that this
/// version does not know.
pub fn change_of(entry: &Entry) -> Result<ConfChangeV2, Problem> {
    let mut change = ConfChangeV2::default();
    change.merge_from_bytes(&entry.data).map_err(|error| error.to_string())?;
    if !change.get_context().is_empty() {
        Admission::read(change.get_context())?;
    }
    Ok(change)
}

/// The description of a new member in the membership change that admits it.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Admission {
    pub member: Member,
    /// The key of the token that the member uses. `None` if it was admitted by password.
    pub token: Option<NodeKey>,
}

impl Admission {
    /// Encodes the admission. Without a token, this is a plain member, which every version reads.
    pub fn bytes(&self) -> Vec<u8> {
        let bytes = match self.token {
            Some(_) => serde_json::to_vec(self),
            None => serde_json::to_vec(&self.member),
        };
        bytes.expect("a member is serializable")
    }

    /// Decodes an admission, with or without a token.
    ///
    /// # Errors
    /// Returns an error if it has fields that this version does not know.
    pub fn read(bytes: &[u8]) -> Result<Admission, Problem> {
        let by_token = serde_json::from_slice(bytes);
        let without_token =
            |_| serde_json::from_slice(bytes).map(|member| Admission { member, token: None });
        by_token.or_else(without_token).map_err(|error: serde_json::Error| error.to_string().into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::consensus::message::Genesis;
    use crate::consensus::raft::group::Group;
    use crate::consensus::raft::log::MemoryLog;
    use raft::eraftpb::ConfChangeType;

    /// Writes and applies everything that is ready, and returns the commit index on disk.
    fn settle(group: &mut Group) -> u64 {
        let mut stored = HardState::default();
        loop {
            let round = group.round(0);
            for entry in &round.committed {
                if entry.get_entry_type() != EntryType::EntryNormal {
                    group.apply_membership(entry).expect("a membership change");
                }
            }
            let Some(last) = round.writes.last() else { return stored.commit };
            assert_eq!(last.snapshot, None, "no snapshot was received");
            let bytes = last.hard_state.as_ref().expect("every write includes the hard state");
            stored.merge_from_bytes(bytes).expect("the hard state was just encoded");
            group.persisted(last.number);
        }
    }

    /// A last voter that restarts alone cannot learn the set of voters from any other node.
    #[test]
    fn committed_membership_change_is_persisted_immediately() {
        let genesis = Genesis { cluster_id: "c".into(), voters: vec![(1, Member::default())] };
        let log = MemoryLog::restore(HardState::default(), genesis.snapshot(), Vec::new());
        let mut group = Group::new(1, log, 1, 7);
        group.campaign();
        settle(&mut group);
        assert!(group.propose_membership(ConfChangeType::AddLearnerNode, 2, Vec::new()));
        assert_eq!(settle(&mut group), group.commit());
        assert_eq!(group.learners(), [2]);
    }

    /// During a pause, the last entry of an idle log is often the entry that started the pause.
    #[test]
    fn committed_pause_is_persisted_immediately() {
        let genesis = Genesis { cluster_id: "c".into(), voters: vec![(1, Member::default())] };
        let log = MemoryLog::restore(HardState::default(), genesis.snapshot(), Vec::new());
        let mut group = Group::new(1, log, 1, 7);
        group.campaign();
        settle(&mut group);
        let mut is_known = |patch: &str| {
            assert!(group.propose(patch.as_bytes().to_vec()));
            settle(&mut group) == group.commit()
        };
        assert!(is_known(r#"{"PatchConfig":{"patch":{"pause":true}}}"#));
        assert!(is_known(r#"{"EndPause":{"epoch":4,"resumed":9}}"#));
        assert!(
            !is_known(r#"{"PatchConfig":{"patch":{"ttl":9}}}"#),
            "the commit index can be learned again"
        );
    }

    /// Every version can read a plain member, but an admission by token needs token support.
    #[test]
    fn admission_round_trips_with_and_without_token() {
        for token in [None, Some(NodeKey([7; 32]))] {
            let bytes = Admission { member: Member::default(), token }.bytes();
            let read = Admission::read(&bytes).expect("the admission was just encoded");
            assert_eq!((read.member, read.token), (Member::default(), token));
            assert_eq!(serde_json::from_slice::<Member>(&bytes).is_ok(), token.is_none());
        }
        assert!(Admission::read(b"{\"later\": 1}").is_err());
    }

    #[test]
    fn only_normal_entry_with_data_has_payload() {
        let entry = |data: &[u8]| Entry { data: data.to_vec().into(), ..Entry::default() };
        assert_eq!((payload(&entry(b"x")), payload(&entry(b""))), (Some(&b"x"[..]), None));
        let mut change = entry(b"x");
        change.set_entry_type(EntryType::EntryConfChangeV2);
        assert_eq!(payload(&change), None);
    }
}
