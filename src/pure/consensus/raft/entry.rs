//! Entries of the log: what of them is written, and what stands in them.
use protobuf::Message as _;
use raft::eraftpb::{ConfChangeV2, Entry, EntryType, HardState};
use serde::{Deserialize, Serialize};

use crate::cluster::membership::node_key::NodeKey;
use crate::cluster::state::Member;
use crate::problem::Problem;

/// Longest data of one entry in bytes. It goes to each member whole, in one message: none that fits into no message may
/// get into the log, as no entry behind it would reach a member.
pub const ENTRY_BYTES_MAX: usize = 4 << 20;

/// To be made durable before [`Group::persisted`](super::group::Group::persisted) is called with
/// its number.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LogWrite {
    /// Of the round, or 0: nothing waits for it.
    pub number: u64,
    /// A snapshot as raft-rs writes it; `None`: none was made or received.
    pub snapshot: Option<Vec<u8>>,
    /// (index, term, bytes); everything at or after the first index is replaced.
    pub entries: Vec<(u64, u64, Vec<u8>)>,
    /// Term, vote and commit as raft-rs writes them; `None`: as they were.
    pub hard_state: Option<Vec<u8>>,
    /// Entries before this index are no longer needed; `None`: all are.
    pub compact_to: Option<u64>,
}

/// The part of a Ready that has to be on disk. That only the commit index moved is learned again
/// from the leader, and goes along with the next write. Votes must be known without a leader: the
/// last voter that restarts alone has no other node to learn from that it is one. So must a pause: a daemon
/// that is started again would stop a server that was promoted by hand meanwhile.
pub fn write_of(ready: &raft::Ready, known: &HardState) -> Option<LogWrite> {
    let moves_votes = |entry: &Entry| entry.get_entry_type() != EntryType::EntryNormal;
    let must_be_known = |entry: &Entry| moves_votes(entry) || may_pause(entry);
    if !ready.must_sync() && !ready.committed_entries().iter().any(must_be_known) {
        return None;
    }
    let bytes = |m: &dyn protobuf::Message| m.write_to_bytes().expect("it fits into memory");
    Some(LogWrite {
        number: ready.number(),
        snapshot: (!ready.snapshot().is_empty()).then(|| bytes(ready.snapshot())),
        entries: ready.entries().iter().map(|e| (e.index, e.term, bytes(e))).collect(),
        hard_state: Some(bytes(ready.hs().unwrap_or(known))),
        compact_to: None,
    })
}

/// True of every entry that begins a pause, as its command names that; and of some others.
fn may_pause(entry: &Entry) -> bool {
    entry.data.windows(5).any(|word| word.eq_ignore_ascii_case(b"pause"))
}

/// A normal entry's data, if it has any (a leader's first entry has none).
pub fn payload(entry: &Entry) -> Option<&[u8]> {
    let normal = entry.get_entry_type() == EntryType::EntryNormal;
    (normal && !entry.data.is_empty()).then_some(&entry.data[..])
}

/// The membership change in an entry of that type.
///
/// # Errors
/// It cannot be read, or has fields of a new member that this version does not know.
pub fn change_of(entry: &Entry) -> Result<ConfChangeV2, Problem> {
    let mut change = ConfChangeV2::default();
    change.merge_from_bytes(&entry.data).map_err(|error| error.to_string())?;
    if !change.get_context().is_empty() {
        Admission::read(change.get_context())?;
    }
    Ok(change)
}

/// A new member, as the change that lets it in describes it.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Admission {
    pub member: Member,
    /// The key of the token that it spends; `None`: the password let it in.
    pub token: Option<NodeKey>,
}

impl Admission {
    /// Without a token it is the member alone, which every version can read.
    pub fn bytes(&self) -> Vec<u8> {
        let bytes = match self.token {
            Some(_) => serde_json::to_vec(self),
            None => serde_json::to_vec(&self.member),
        };
        bytes.expect("a member is plain data")
    }

    /// # Errors
    /// It has fields that this version does not know.
    pub fn read(bytes: &[u8]) -> Result<Admission, Problem> {
        let by_token = serde_json::from_slice(bytes);
        let alone =
            |_| serde_json::from_slice(bytes).map(|member| Admission { member, token: None });
        by_token.or_else(alone).map_err(|error: serde_json::Error| error.to_string().into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::consensus::message::Genesis;
    use crate::consensus::raft::group::Group;
    use crate::consensus::raft::log::MemoryLog;
    use raft::eraftpb::ConfChangeType;

    /// Writes and applies all that is due; the commit index that is on the disk then.
    fn settle(group: &mut Group) -> u64 {
        let mut stored = HardState::default();
        loop {
            let round = group.round(0);
            for entry in &round.committed {
                if entry.get_entry_type() != EntryType::EntryNormal {
                    group.apply_membership(entry).expect("a change of the members");
                }
            }
            let Some(last) = round.writes.last() else { return stored.commit };
            assert_eq!(last.snapshot, None, "none came");
            let bytes = last.hard_state.as_ref().expect("every round has one");
            stored.merge_from_bytes(bytes).expect("it was just made");
            group.persisted(last.number);
        }
    }

    /// The last voter that restarts alone learns from nobody else who votes.
    #[test]
    fn an_agreed_change_of_the_members_is_on_the_disk_at_once() {
        let genesis = Genesis { cluster_id: "c".into(), voters: vec![(1, Member::default())] };
        let log = MemoryLog::restore(HardState::default(), genesis.snapshot(), Vec::new());
        let mut group = Group::new(1, log, 1, 7);
        group.campaign();
        settle(&mut group);
        assert!(group.propose_membership(ConfChangeType::AddLearnerNode, 2, Vec::new()));
        assert_eq!(settle(&mut group), group.commit());
        assert_eq!(group.learners(), [2]);
    }

    /// In a pause the last entry of an idle log is often the one that began it.
    #[test]
    fn a_pause_that_has_begun_is_on_the_disk_at_once() {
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
        assert!(!is_known(r#"{"PatchConfig":{"patch":{"ttl":9}}}"#), "it is learned again");
    }

    /// Every version reads a member; one that came by a token only those that know tokens.
    #[test]
    fn an_admission_is_read_back_with_and_without_a_token() {
        for token in [None, Some(NodeKey([7; 32]))] {
            let bytes = Admission { member: Member::default(), token }.bytes();
            let read = Admission::read(&bytes).expect("it was just made");
            assert_eq!((read.member, read.token), (Member::default(), token));
            assert_eq!(serde_json::from_slice::<Member>(&bytes).is_ok(), token.is_none());
        }
        assert!(Admission::read(b"{\"later\": 1}").is_err());
    }

    #[test]
    fn only_a_normal_entry_with_data_has_a_command() {
        let entry = |data: &[u8]| Entry { data: data.to_vec().into(), ..Entry::default() };
        assert_eq!((payload(&entry(b"x")), payload(&entry(b""))), (Some(&b"x"[..]), None));
        let mut change = entry(b"x");
        change.set_entry_type(EntryType::EntryConfChangeV2);
        assert_eq!(payload(&change), None);
    }
}
