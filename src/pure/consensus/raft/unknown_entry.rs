//! Halts this member at a committed entry or a snapshot from a newer version that it cannot
//! interpret. Such data is never skipped, and the other members continue.
use raft::eraftpb::{Message, MessageType};
use serde_json::Value;

use super::message_filter::is_valid_conf_state;
use crate::cluster::state::ClusterState;

/// A committed entry or snapshot that this version cannot interpret.
#[derive(Debug)]
pub struct Unknown {
    what: String,
    /// The part that could not be interpreted.
    why: String,
}

impl Unknown {
    pub fn new(what: impl Into<String>, why: impl ToString) -> Unknown {
        Unknown { what: what.into(), why: why.to_string() }
    }

    /// Returns the error message with which the process exits.
    pub fn message(&self) -> String {
        let version = env!("CARGO_PKG_VERSION");
        let Unknown { what, why } = self;
        format!(
            "{what} was written by another version of surus and cannot be read by this version \
             ({version}: {why}); committed data is never skipped, so this node is stopping, and a \
             primary on this node will be stopped when its lease expires; install the version \
             that the other members run"
        )
    }

    /// Detects a plausible snapshot that contains data unknown to this version. The check runs
    /// before the snapshot is installed, so that the data on disk stays readable by this version.
    pub fn in_snapshot(message: &Message) -> Option<Unknown> {
        if message.get_msg_type() != MessageType::MsgSnapshot {
            return None;
        }
        let snapshot = message.get_snapshot();
        let has_valid_membership = is_valid_conf_state(snapshot.get_metadata().get_conf_state());
        let value = || serde_json::from_slice::<Value>(&snapshot.data).ok();
        let looks_like_state =
            || value().is_some_and(|v| v["applied"].is_u64() && v["members"].is_object());
        let error = serde_json::from_slice::<ClusterState>(&snapshot.data).err();
        let index = snapshot.get_metadata().index;
        let what = format!("the cluster state snapshot at entry {index}");
        error
            .filter(|_| has_valid_membership && looks_like_state())
            .map(|error| Unknown::new(what, error))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Any other unreadable snapshot is only rejected, or its sender could halt every member.
    #[test]
    fn only_plausible_state_with_unknown_fields_is_newer_version() {
        let is_later = |voters: &[u64], state: &Value| {
            let mut message = Message::default();
            message.set_msg_type(MessageType::MsgSnapshot);
            let snapshot = message.mut_snapshot();
            snapshot.data = serde_json::to_vec(state).expect("plain data").into();
            snapshot.mut_metadata().mut_conf_state().set_voters(voters.to_vec());
            Unknown::in_snapshot(&message).is_some()
        };
        let known = serde_json::to_value(ClusterState::default()).expect("plain data");
        let mut later = known.clone();
        later["quorum_rule"] = json!(3);
        assert!(is_later(&[1, 2], &later) && !is_later(&[1, 2], &known));
        assert!(!is_later(&[], &later), "the snapshot has no voters");
        for malformed in [json!({"applied": 9}), json!({"members": {}})] {
            assert!(!is_later(&[1], &malformed), "{malformed}");
        }
    }
}
