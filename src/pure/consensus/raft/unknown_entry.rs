//! An entry of a later version is never skipped: this member stops, and the others go on.
use raft::eraftpb::{Message, MessageType};
use serde_json::Value;

use super::message_filter::can_be;
use crate::cluster::state::ClusterState;

/// Something that was agreed on and is not known to this version.
#[derive(Debug)]
pub struct Unknown {
    /// The entry or snapshot.
    what: String,
    /// The part of it that is not known.
    why: String,
}

impl Unknown {
    pub fn new(what: impl Into<String>, why: impl ToString) -> Unknown {
        Unknown { what: what.into(), why: why.to_string() }
    }

    /// The sentence with which the process ends.
    pub fn sentence(&self) -> String {
        let version = env!("CARGO_PKG_VERSION");
        let Unknown { what, why } = self;
        format!(
            "{what} was written by another version of surus and is not known to this one ({version}: \
             {why}); it is never skipped, so this node stops, and a PostgreSQL that leads here ends with \
             its lease: install the version that the others run"
        )
    }

    /// A snapshot that is a cluster's state in all but what this version knows. Looked for before
    /// it is taken in, so that what is on the disk stays what this version can read.
    pub fn in_snapshot(message: &Message) -> Option<Unknown> {
        if message.get_msg_type() != MessageType::MsgSnapshot {
            return None;
        }
        let snapshot = message.get_snapshot();
        let fits = can_be(snapshot.get_metadata().get_conf_state());
        let value = || serde_json::from_slice::<Value>(&snapshot.data).ok();
        let looks = || value().is_some_and(|v| v["applied"].is_u64() && v["members"].is_object());
        let error = serde_json::from_slice::<ClusterState>(&snapshot.data).err();
        let index = snapshot.get_metadata().index;
        let what = format!("the snapshot of the cluster's state at entry {index}");
        error.filter(|_| fits && looks()).map(|error| Unknown::new(what, error))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Any other is only not believed: else its sender could end each member.
    #[test]
    fn only_a_state_with_more_in_it_is_of_a_later_version() {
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
        assert!(!is_later(&[], &later), "nobody votes there");
        for odd in [json!({"applied": 9}), json!({"members": {}})] {
            assert!(!is_later(&[1], &odd), "{odd}");
        }
    }
}
