//! Limits the size of the data that operators and members add to the replicated state. A new member
//! receives the whole state in one snapshot message of at most 8 MiB. Lists in the state are
//! limited by the code that appends to them.
//!
//! The limits are checked before a command is proposed, not when it is applied, because a member
//! with an older version would still apply it.
use serde::Serialize;
use serde_json::Value;

use super::command::Command;
use super::config_patch::merge;
use super::{ClusterState, MEMBERS_MAX, Member};
pub(crate) use crate::config::dynamic::CONFIG_BYTES_MAX;
use crate::problem::{Problem, problem};

/// Maximum total size of all member descriptions, in bytes of JSON.
const MEMBERS_BYTES_MAX: usize = 1 << 20;

impl ClusterState {
    /// Checks that this command keeps the configuration within the size limit, or shrinks it.
    ///
    /// # Errors
    /// Returns a message for the operator if it does neither.
    pub fn check_size(&self, command: &Command) -> Result<(), Problem> {
        let mut name = "the dynamic configuration";
        let next = match command {
            Command::Initialised { config, .. } => {
                name = "the dynamic configuration in bootstrap.dcs";
                bytes(config)
            }
            Command::SetConfig { value, .. } => bytes(value),
            Command::PatchConfig { patch } => {
                let mut config = self.config.clone().unwrap_or(Value::Null);
                merge(&mut config, patch);
                bytes(&config)
            }
            _ => return Ok(()),
        };
        if next <= CONFIG_BYTES_MAX || next < bytes(&self.config) {
            return Ok(());
        }
        Err(problem!(
            "{name} would be {next} bytes, but the limit is {CONFIG_BYTES_MAX} because each new \
             member receives it in one message; shorten it (nothing was changed)"
        ))
    }

    /// Checks that one more member fits within the limits.
    ///
    /// # Errors
    /// Returns a message for the joining node if it does not.
    pub fn check_capacity_for(&self, member: &Member) -> Result<(), Problem> {
        if self.members.len() >= MEMBERS_MAX {
            return Err(problem!(
                "could not add {}: the limit of {MEMBERS_MAX} members is reached; remove members \
                 that no longer exist (`surus ctl members remove`)",
                member.name
            ));
        }
        if bytes(&self.members) + bytes(member) <= MEMBERS_BYTES_MAX {
            return Ok(());
        }
        Err(problem!(
            "could not add {}: the member descriptions would exceed {MEMBERS_BYTES_MAX} bytes; \
             remove members that no longer exist (`surus ctl members remove`)",
            member.name
        ))
    }

    /// Checks that the member descriptions stay within their limit, or shrink, if `member` replaces
    /// `known`.
    pub(crate) fn check_capacity_for_change(
        &self,
        known: &Member,
        member: &Member,
    ) -> Result<(), Problem> {
        let growth = bytes(member).saturating_sub(bytes(known));
        if growth == 0 || bytes(&self.members) + growth <= MEMBERS_BYTES_MAX {
            return Ok(());
        }
        Err(problem!(
            "the member descriptions would exceed {MEMBERS_BYTES_MAX} bytes; shorten the tags of {}",
            member.name
        ))
    }
}

fn bytes(value: &impl Serialize) -> usize {
    serde_json::to_vec(value).map_or(0, |text| text.len())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::cluster::state::event_log::EVENTS_MAX;
    use crate::cluster::state::events::Event;
    use crate::cluster::state::{DECISIONS_MAX, Decision, HistoryRow, MemberVerdict, Standby};
    use crate::config::HISTORY_MAX;
    use crate::postgres::wal::lsn::Lsn;
    use crate::postgres::wal::timeline_history::Switch;

    fn state(config: Value) -> ClusterState {
        ClusterState { config: Some(config), ..ClusterState::default() }
    }

    #[test]
    fn configuration_too_large_for_snapshot_is_rejected() {
        let half = "x".repeat(CONFIG_BYTES_MAX / 2);
        let patch = |key: &str| Command::PatchConfig { patch: json!({key: &half}) };
        let set = |value| Command::SetConfig { value, expected: None };
        let small = state(json!({"ttl": 30}));
        assert_eq!(small.check_size(&patch("a")), Ok(()));
        let full = state(json!({"a": &half}));
        assert_eq!(
            full.check_size(&patch("a")),
            Ok(()),
            "repeating the patch does not grow the configuration"
        );
        let error = full.check_size(&patch("b")).expect_err("the configuration is too large");
        assert!(error.says("but the limit is 1048576"), "{error}");
        assert!(small.check_size(&set(json!([&half, &half]))).is_err());
        let over = state(json!([&half, &half, &half]));
        assert_eq!(
            over.check_size(&set(json!([&half, &half]))),
            Ok(()),
            "the configuration shrinks"
        );
        let (system_identifier, config) = (String::from("7"), json!([&half, &half]));
        let created =
            Command::Initialised { epoch: 1, system_identifier, config, defaults: None, copy: 0 };
        let error = ClusterState::default()
            .check_size(&created)
            .expect_err("the configuration is too large");
        assert!(error.says("in bootstrap.dcs would be"), "{error}");
    }

    #[test]
    fn members_can_join_up_to_size_limit() {
        let member = |bytes| Member { name: "x".repeat(bytes), ..Member::default() };
        let members = [(1, member(MEMBERS_BYTES_MAX / 2))].into();
        let state = ClusterState { members, ..ClusterState::default() };
        assert_eq!(state.check_capacity_for(&member(9)), Ok(()));
        assert!(state.check_capacity_for(&member(MEMBERS_BYTES_MAX / 2)).is_err());
    }

    /// Every automatically growing list has its maximum length and long texts, and every input has
    /// its maximum size. One case is deliberately omitted: a very large synchronous set, which the
    /// verdict of each member outside the set lists in full.
    #[test]
    fn largest_state_fits_in_one_message() {
        let text = |bytes: usize| "x".repeat(bytes);
        let row = HistoryRow {
            timeline: u32::MAX,
            lsn: Lsn(u64::MAX),
            reason: text(80),
            timestamp: text(35),
            new_leader: text(63),
        };
        let config = json!({"standby_cluster": text(CONFIG_BYTES_MAX)});
        let section = config["standby_cluster"].clone();
        let member = Member { name: text(MEMBERS_BYTES_MAX), ..Member::default() };
        let event = Event { at: text(35), what: text(1_500), operator: None };
        let verdict =
            MemberVerdict { member: text(63), outcome: text(8), rule: text(80), inputs: text(80) };
        let decision = Decision {
            epoch: u64::MAX,
            winner: Some(text(63)),
            reason: text(250),
            verdicts: vec![verdict; MEMBERS_MAX],
            at: text(35),
        };
        let mut state = ClusterState {
            members: [(u64::MAX, member)].into(),
            history: vec![row; HISTORY_MAX],
            events: vec![event.into(); EVENTS_MAX],
            decisions: vec![decision; DECISIONS_MAX],
            standby: Some(Standby { section, ..Standby::default() }),
            ..state(config)
        };
        let way: Vec<Switch> =
            (0..20_000).map(|at| Switch { timeline: u32::MAX - at, at: Lsn(u64::MAX) }).collect();
        state.timelines.record(u32::MAX, &way);
        let length = bytes(&state);
        assert!((6 << 20..8 << 20).contains(&length), "{length}");
    }
}
