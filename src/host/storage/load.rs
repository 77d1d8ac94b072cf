//! Converts the stored Raft log for the consensus state machine. The conversion either succeeds
//! completely or returns an error.
//!
//! The store's checksums have been verified, so an unreadable part was written by another version.
//! Continuing without that part would lose a vote, a promise or the whole cluster state, and is
//! refused.
use std::collections::BTreeSet;

use protobuf::Message;
use raft::eraftpb::{Entry, HardState, Snapshot};
use serde::Deserialize;
use serde_json::Value;

use super::raft_log::Loaded;
use surus_pure::cluster::state::ClusterState;
use surus_pure::consensus::membership::founding::FoundingRecord;
use surus_pure::consensus::raft::log::MemoryLog;
use surus_pure::consensus::raft::message_filter::{INDEX_OR_TERM_MAX, is_valid_conf_state};
use surus_pure::problem::{Problem, problem};

const REMEDY: &str = "start the version that wrote it; if the log is damaged, move raft.data_dir aside only while \
     the other nodes have a majority without this node (check `surus ctl members` on one of them)";

/// Returns this node's cluster formation record (its promises and its cluster) as stored on disk.
///
/// # Errors
/// Returns an error if the record cannot be parsed.
pub fn founding_record_of(loaded: &Loaded) -> Result<FoundingRecord, Problem> {
    let Some(stored) = &loaded.genesis else { return Ok(FoundingRecord::default()) };
    FoundingRecord::deserialize(stored)
        .map_err(|error| unreadable("the cluster formation record", &error))
}

/// Returns the log in the form that raft-rs reads.
///
/// # Errors
/// Returns an error if a part cannot be parsed or is inconsistent with the rest.
pub fn restored(loaded: &Loaded) -> Result<MemoryLog, Problem> {
    let hard_state: HardState = match &loaded.hard_state {
        Some(bytes) => parsed(bytes, "the hard state")?,
        None => HardState::default(),
    };
    let snapshot: Snapshot = match &loaded.snapshot {
        Some(bytes) => parsed(bytes, "the snapshot")?,
        None => founding_record_of(loaded)?.first_snapshot().unwrap_or_default(),
    };
    let membership = snapshot.get_metadata().get_conf_state();
    if *membership != Default::default() && !is_valid_conf_state(membership) {
        let what = format!(
            "invalid voters {:?} and learners {:?}",
            membership.voters, membership.learners
        );
        return Err(unreadable("the membership in the snapshot", &what));
    }
    if !snapshot.data.is_empty() {
        serde_json::from_slice::<ClusterState>(&snapshot.data)
            .map_err(|error| unknown_state(&snapshot.data, &error))?;
    }
    let snapshot_index = snapshot.get_metadata().index;
    let furthest = snapshot_index.max(snapshot.get_metadata().term);
    if furthest >= INDEX_OR_TERM_MAX {
        return Err(unreadable(
            "the snapshot",
            &format!("index or term {furthest} is implausible"),
        ));
    }
    let vote = hard_state.term.max(hard_state.commit);
    if vote >= INDEX_OR_TERM_MAX {
        return Err(unreadable("the hard state", &format!("term or index {vote} is implausible")));
    }
    let entries = entries(loaded, snapshot_index)?;
    Ok(MemoryLog::restore(hard_state, snapshot, entries))
}

/// Builds the error for a state that a later version wrote. It lists the versions of the members
/// recorded in that state (CON-24).
fn unknown_state(state: &[u8], error: &dyn std::fmt::Display) -> Problem {
    let state: Value = serde_json::from_slice(state).unwrap_or_default();
    let members = state["members"].as_object().into_iter().flat_map(|members| members.values());
    let versions: BTreeSet<&str> =
        members.filter_map(|member| member["version"].as_str()).collect();
    let detail =
        match versions.into_iter().filter(|version| !version.is_empty()).collect::<Vec<_>>() {
            known if known.is_empty() => error.to_string(),
            known => {
                let own = env!("CARGO_PKG_VERSION");
                format!("{error}; this is surus {own}, and the members run {}", known.join(", "))
            }
        };
    unreadable("the cluster state in the snapshot", &detail)
}

fn parsed<M: Message>(bytes: &[u8], what: &str) -> Result<M, Problem> {
    M::parse_from_bytes(bytes).map_err(|error| unreadable(what, &error))
}

fn unreadable(what: &str, error: &dyn std::fmt::Display) -> Problem {
    problem!("could not read {what} of the Raft log: {error}; {REMEDY}")
}

/// Parses the entries after the snapshot and checks that none is missing.
fn entries(loaded: &Loaded, snapshot: u64) -> Result<Vec<Entry>, Problem> {
    let mut entries: Vec<Entry> = Vec::with_capacity(loaded.entries.len());
    for (index, term, bytes) in &loaded.entries {
        let entry: Entry = parsed(bytes, &format!("entry {index}"))?;
        let follows = entries.last().is_none_or(|last| entry.index == last.index + 1);
        if (entry.index, entry.term) != (*index, *term)
            || !follows
            || (*index).max(*term) >= INDEX_OR_TERM_MAX
        {
            return Err(problem!(
                "the Raft log contains an unexpected entry at index {index}; {REMEDY}"
            ));
        }
        entries.push(entry);
    }
    match entries.first() {
        Some(first) if first.index > snapshot + 1 => Err(problem!(
            "the Raft log is missing entries {} to {} after the snapshot; {REMEDY}",
            snapshot + 1,
            first.index - 1
        )),
        _ => Ok(entries),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn entry(index: u64, term: u64) -> (u64, u64, Vec<u8>) {
        let entry = Entry { index, term, ..Entry::default() };
        (index, term, entry.write_to_bytes().expect("serialization succeeds"))
    }

    fn refused(loaded: &Loaded) -> String {
        restored(loaded).err().expect("the log must be rejected").to_string()
    }

    #[test]
    fn complete_log_is_restored() {
        let loaded = Loaded { entries: vec![entry(1, 1), entry(2, 1)], ..Loaded::default() };
        assert_eq!(restored(&loaded).map(|log| log.last()), Ok((2, 1)));
        assert_eq!(founding_record_of(&Loaded::default()), Ok(FoundingRecord::default()));
    }

    #[test]
    fn implausible_index_or_term_is_rejected() {
        let mut snapshot = Snapshot::default();
        snapshot.mut_metadata().index = u64::MAX;
        let bytes = snapshot.write_to_bytes().expect("serialization succeeds");
        let (snapshot, entries) = (Some(bytes), vec![entry(1, 1)]);
        assert!(
            refused(&Loaded { snapshot, entries, ..Loaded::default() }).contains("is implausible")
        );
        let mut snapshot = Snapshot::default();
        snapshot.mut_metadata().term = u64::MAX;
        let snapshot = Some(snapshot.write_to_bytes().expect("serialization succeeds"));
        assert!(refused(&Loaded { snapshot, ..Loaded::default() }).contains("is implausible"));
        let last = Loaded { entries: vec![entry(u64::MAX, 1)], ..Loaded::default() };
        assert!(refused(&last).contains("unexpected entry at index"));
        let vote = HardState { term: u64::MAX, ..HardState::default() };
        let hard_state = Some(vote.write_to_bytes().expect("serialization succeeds"));
        let error_text = refused(&Loaded { hard_state, ..Loaded::default() });
        assert!(error_text.contains(
            "could not read the hard state of the Raft log: term or index 18446744073709551615"
        ));
    }

    /// Forgetting a vote, a promise or the state could elect two leaders or form the cluster twice.
    #[test]
    fn unreadable_parts_are_rejected() {
        let garbage = || Some(vec![0xff; 3]);
        let error_text = refused(&Loaded { hard_state: garbage(), ..Loaded::default() });
        assert!(
            error_text.contains("could not read the hard state")
                && error_text.contains("start the version")
        );
        let error_text = refused(&Loaded { snapshot: garbage(), ..Loaded::default() });
        assert!(error_text.contains("could not read the snapshot"), "{error_text}");
        let snapshot = Snapshot { data: b"{}".to_vec().into(), ..Snapshot::default() };
        let snapshot = Some(snapshot.write_to_bytes().expect("serialization succeeds"));
        let error_text = refused(&Loaded { snapshot, ..Loaded::default() });
        assert!(error_text.contains("the cluster state in the snapshot"), "{error_text}");
        let mut snapshot = Snapshot::default();
        snapshot.mut_metadata().mut_conf_state().set_learners(vec![1]);
        let snapshot = Some(snapshot.write_to_bytes().expect("serialization succeeds"));
        let error_text = refused(&Loaded { snapshot, ..Loaded::default() });
        assert!(error_text.contains("the membership in the snapshot"), "{error_text}");
        let genesis = Some(json!({"voted_for": "somebody"}));
        let error_text = founding_record_of(&Loaded { genesis, ..Loaded::default() })
            .expect_err("the record is invalid");
        assert!(error_text.says("the cluster formation record"), "{error_text}");
    }

    /// Spec: CON-24.
    #[test]
    fn state_from_newer_version_reports_member_versions() {
        let member = |version: &str| json!({"name": "a", "version": version});
        let state = json!({"applied": 9, "a_later_field": 1, "members": {"1": member("9.1.0")}});
        let data = state.to_string().into_bytes().into();
        let snapshot = Snapshot { data, ..Snapshot::default() };
        let snapshot = Some(snapshot.write_to_bytes().expect("serialization succeeds"));
        let error_text = refused(&Loaded { snapshot, ..Loaded::default() });
        assert!(
            error_text.contains("a_later_field") && error_text.contains("the members run 9.1.0"),
            "{error_text}"
        );
        assert!(error_text.contains("start the version that wrote it"), "{error_text}");
    }

    #[test]
    fn entries_must_be_contiguous() {
        let of = |entries| refused(&Loaded { entries, ..Loaded::default() });
        let mut odd = entry(2, 1);
        odd.0 = 1;
        assert!(of(vec![odd]).contains("unexpected entry at index 1"));
        assert!(of(vec![(1, 1, vec![0xff])]).contains("could not read entry 1"));
        assert!(of(vec![entry(3, 1)]).contains("missing entries 1 to 2"));
        assert!(of(vec![entry(2, 1)]).contains("missing entries 1 to 1"));
        assert!(of(vec![entry(1, 1), entry(3, 1)]).contains("unexpected entry at index 3"));
    }
}
