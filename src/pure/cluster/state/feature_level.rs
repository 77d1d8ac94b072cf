//! Records the Surus version that introduced each command and each part of the state. A member
//! stops at an entry that it does not understand, so no command is proposed until every member
//! supports it (CON-21, CON-22).
use super::command::Command;
use super::{ClusterState, Member, Sync};
use crate::cluster::cutover::{Change, Step};
use crate::cluster::membership::release::{self, OLDEST_PEER, Version};
use crate::problem::{Problem, problem};

/// The first release, which can read a state that has none of the parts in [`ClusterState::since`].
const FIRST: Version = [0, 1, 0];
/// The first version that can read a synchronous set with local commits.
pub(crate) const LOCAL_COMMITS: Version = [0, 11, 0];
/// The first version that can read the set that a leader names before its promotion.
pub(crate) const FIRST_SET: Version = [0, 11, 0];
/// The first version that can read the recorded defaults.
pub(crate) const SAFE_DEFAULTS: Version = [0, 11, 0];
/// The first version that can read the recorded sort order.
const SORT_ORDER: Version = [0, 11, 0];
/// The first version that keeps the reports of drills.
const DRILL_REPORTS: Version = [0, 11, 0];
/// The first version that learns other sites.
const PEERS: Version = [0, 11, 0];
/// The first version that can read a restore with a purpose.
const PURPOSES: Version = [0, 11, 0];

impl Command {
    /// Returns the oldest supported version that can read this command. If the command sets a
    /// field that was added later, returns the version that added the field.
    fn since(&self) -> Version {
        match self {
            Command::SetSync { sync: Some(sync), .. } if sync.records_local_commits() => {
                LOCAL_COMMITS
            }
            Command::SetSync { sync: Some(sync), .. } if sync.records_floor() => FIRST_SET,
            Command::SetDefaults { .. } | Command::Initialised { defaults: Some(_), .. } => {
                SAFE_DEFAULTS
            }
            Command::Cutover(Change { step: Step::Restored(it), .. })
                if it.last_lines.is_some() =>
            {
                DRILL_REPORTS
            }
            Command::Peers(_) => PEERS,
            Command::Cutover(Change { step: Step::Start { job, .. }, .. }) if job.has_purpose() => {
                PURPOSES
            }
            Command::SetSortOrder { .. } => SORT_ORDER,
            Command::AddHistory { .. }
            | Command::ClearFailover { .. }
            | Command::Cutover(_)
            | Command::DateEvents { .. }
            | Command::Demoted { .. }
            | Command::EndLease { .. }
            | Command::EndPause { .. }
            | Command::Grant { .. }
            | Command::InitialiseFailed { .. }
            | Command::Initialised { .. }
            | Command::IssueToken { .. }
            | Command::KeepMember { .. }
            | Command::LeaderIsDown { .. }
            | Command::LeaseOver { .. }
            | Command::LeaveStandby { .. }
            | Command::NobodyEligible { .. }
            | Command::NoteDeadVoter { .. }
            | Command::NoteEvent { .. }
            | Command::NoteLoss { .. }
            | Command::NotePhases { .. }
            | Command::PatchConfig { .. }
            | Command::PromoteCluster { .. }
            | Command::Release { .. }
            | Command::RemoveMember { .. }
            | Command::ReplaceLeader { .. }
            | Command::Retime { .. }
            | Command::RevokeToken { .. }
            | Command::Rollout { .. }
            | Command::SetConfig { .. }
            | Command::SetDrainedSwitchover { .. }
            | Command::SetFailover { .. }
            | Command::SetFailsafe { .. }
            | Command::SetMember { .. }
            | Command::SetSync { .. }
            | Command::SetVote { .. }
            | Command::SwitchToSite { .. } => OLDEST_PEER,
        }
    }
}

impl ClusterState {
    /// Checks that every member can read this command.
    ///
    /// # Errors
    /// Returns an error that names a member that would stop at the command.
    pub fn check_command_supported(&self, command: &Command) -> Result<(), Problem> {
        self.check_member_versions(command.since())
    }

    /// Checks that events and losses may be stored in the state. The check is a part of applying an
    /// entry, so its result must never change.
    ///
    /// # Errors
    /// Returns an error while the state is still that of Surus 0.1.0.
    pub(crate) fn check_events_supported(&self) -> Result<(), Problem> {
        match self.since() > FIRST {
            true => Ok(()),
            false => Err("events are recorded only once a member has registered its key".into()),
        }
    }

    /// Returns true once a member has registered its key, which ends an upgrade from Surus 0.1.0.
    pub fn has_keys(&self) -> bool {
        !self.revoked.is_empty() || self.members.values().any(|member| member.key.is_some())
    }

    /// Returns the cluster's feature level, which is the first version that can read this state.
    pub fn feature_level(&self) -> String {
        release::text(self.since())
    }

    /// Checks that a joining node runs a version that can read this state.
    ///
    /// # Errors
    /// Returns an error if the node would stop when it reads the state.
    pub fn check_readable_by(&self, member: &Member) -> Result<(), Problem> {
        if self.since() <= release::parse(&member.version).max(FIRST) {
            return Ok(());
        }
        Err(problem!(
            "{} runs surus {}, but this cluster requires {}; install the version that the members \
             run",
            member.name,
            member.version,
            self.feature_level()
        ))
    }

    /// Returns the first version that can read this state.
    fn since(&self) -> Version {
        let has_events =
            !(self.events.is_empty() && self.losses.is_empty() && self.member_since.is_empty());
        let parts = [
            (self.has_keys(), [0, 2, 0]),
            (has_events, [0, 2, 0]),
            (!self.leader_changes.is_empty(), [0, 2, 0]),
            (!self.tokens.is_empty(), [0, 2, 0]),
            (!self.without_vote.is_empty(), [0, 2, 0]),
            (!self.removing_alive.is_empty(), [0, 2, 0]),
            (self.pause.as_ref().is_some_and(|pause| pause.leader_is_down.is_some()), [0, 2, 0]),
            (self.failover_site.is_some(), [0, 4, 0]),
            (self.only_if_drained, [0, 4, 0]),
            (self.rollout.is_some(), [0, 4, 0]),
            (self.cutover.is_some(), [0, 5, 0]),
            (self.cutover_history.is_some(), [0, 6, 0]),
            (self.lease_end.is_some(), [0, 7, 0]),
            (self.drills.is_some(), DRILL_REPORTS),
            (self.peers.is_some(), PEERS),
            (self.cutover().is_some_and(|it| it.job.has_purpose()), PURPOSES),
            (self.cutover_history().iter().any(|it| it.job.has_purpose()), PURPOSES),
            (self.sort_order.is_some(), SORT_ORDER),
            (self.safe_defaults.is_some(), SAFE_DEFAULTS),
            (self.sync.as_ref().is_some_and(Sync::records_local_commits), LOCAL_COMMITS),
            (self.sync.as_ref().is_some_and(Sync::records_floor), FIRST_SET),
        ];
        let versions = parts.into_iter().filter_map(|(is_set, since)| is_set.then_some(since));
        versions.max().unwrap_or(FIRST)
    }

    /// Checks that every member runs at least the version `since`.
    pub(crate) fn check_member_versions(&self, since: Version) -> Result<(), Problem> {
        // A member that is refused, or cannot read the state, must be upgraded before it runs.
        if since <= OLDEST_PEER || since <= self.since() {
            return Ok(());
        }
        let old = self.members.values().find(|member| release::parse(&member.version) < since);
        let Some(member) = old else { return Ok(()) };
        Err(problem!(
            "{} runs surus {}, but this feature requires {} on every member; upgrade that member, \
             or remove it if it is lost",
            member.name,
            member.version,
            release::text(since)
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::failover::data_loss::Loss;
    use crate::cluster::failover::phases::LeaderChange;
    use crate::cluster::state::{Member, Pause};
    use crate::postgres::wal::lsn::Lsn;
    use crate::postgres::wal::timeline_history::Switch;

    /// Spec: CON-21, CON-22.
    #[test]
    fn command_is_rejected_until_every_member_can_read_it() {
        let member = |name: &str, version: &str| Member {
            name: name.into(),
            version: version.into(),
            ..Member::default()
        };
        let members = [(1, member("a", "0.100.0")), (2, member("b", "0.11.3-rc1"))].into();
        let mut state = ClusterState { members, ..ClusterState::default() };
        assert_eq!(state.check_member_versions([0, 11, 3]), Ok(()));
        let error =
            state.check_member_versions([0, 12, 0]).expect_err("b does not support the command");
        assert!(error.says("b runs surus 0.11.3-rc1") && error.says("0.12.0 on every"), "{error}");
        state.members.insert(2, member("b", "1.0.0"));
        assert_eq!(state.check_member_versions([0, 12, 0]), Ok(()));
    }

    /// Such a member was upgraded while all were stopped, or is refused when it returns.
    /// Spec: CON-21.
    #[test]
    fn member_that_is_recorded_with_a_refused_version_blocks_no_command() {
        let members = [(1, Member { version: "0.1.0".into(), ..Member::default() })].into();
        let state = ClusterState { members, ..ClusterState::default() };
        let command = Command::NotePhases { change: LeaderChange::default() };
        assert_eq!(state.check_command_supported(&command), Ok(()));
    }

    /// Each case sets a field that earlier versions do not know.
    #[test]
    fn state_with_any_new_field_excludes_old_versions() {
        let member = |version: &str| Member { version: version.into(), ..Member::default() };
        let is_open = |modify: &dyn Fn(&mut ClusterState)| {
            let mut state = ClusterState::default();
            modify(&mut state);
            assert_eq!(state.check_readable_by(&member("0.2.0")), Ok(()));
            state.check_readable_by(&member("0.1.9")).is_ok()
        };
        assert!(is_open(&|_| {}));
        assert!(!is_open(&|state| state.leader_changes.push(LeaderChange::default())));
        assert!(!is_open(&|state| state.events.push(Default::default())));
        assert!(!is_open(&|state| state.member_since.extend([(7, String::new())])));
        let left = Switch { timeline: 1, at: Lsn(7) };
        let loss = Loss { at: String::new(), left, bytes: 1, found: None };
        assert!(!is_open(&|state| state.losses.push(loss.clone())));
        assert!(!is_open(&|state| state.without_vote.extend([7])));
        assert!(!is_open(&|state| state.removing_alive.extend([7])));
        let replaces = Some(Pause { leader_is_down: Some(4), ..Pause::default() });
        assert!(is_open(&|state| state.pause = Some(Pause::default())));
        assert!(!is_open(&|state| state.pause = replaces.clone()));
        let key = crate::cluster::membership::node_key::NodeKey([7; 32]);
        assert!(!is_open(&|state| state.revoked.push(key)));
    }
}
