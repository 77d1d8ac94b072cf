//! Records the Surus version that introduced each command. A member stops at an entry that it does
//! not understand, so no command is proposed until every member supports it (CON-21, CON-22).
use super::command::Command;
use super::{ClusterState, Member};
use crate::cluster::RaftId;
use crate::problem::{Problem, problem};

/// Major, minor and patch version. Any suffix is ignored.
type Version = [u32; 3];

/// The first release, which predates all features below.
const FIRST: Version = [0, 1, 0];
/// The first version that has a node key and reads the keys of members.
const KEYS: Version = [0, 2, 0];
/// The first version that reads join tokens and non-voting members.
const TOKENS: Version = [0, 2, 0];
/// The first version that reads the phases of a leader change.
const PHASES: Version = [0, 2, 0];
/// The first version that reads cluster events and WAL losses.
const EVENTS: Version = [0, 2, 0];
/// The first version that lets an operator replace a leader during a pause.
const REPLACEMENTS: Version = [0, 2, 0];
/// The first version that can remove a member that is still reachable.
const LIVE_REMOVALS: Version = [0, 2, 0];
/// The first version that reads messages about the links between members.
const PROBES: Version = [0, 3, 0];
/// The first version that applies `site` and `synchronous_cross_site`.
const SITES: Version = [0, 4, 0];
/// The first version that can make a switchover depend on drained poolers.
const POOLERS: Version = [0, 4, 0];
/// The first version that reads rolling restarts.
const ROLLOUTS: Version = [0, 4, 0];
/// The first version that reads restores and major upgrades.
const CUTOVERS: Version = [0, 5, 0];
/// The first version that reads extended changes of a cutover, and the list of switches.
const EXTENDED_CUTOVERS: Version = [0, 6, 0];
/// The first version that reads the record of how a lease ended.
const LEASE_ENDS: Version = [0, 7, 0];

impl Command {
    /// Returns the first version that can read this command, or `None` if all can. A command that
    /// gets a new field needs that field's version while the field is set.
    fn since(&self) -> Option<Version> {
        match self {
            Command::SetMember { member, .. } => member.key.map(|_| KEYS),
            Command::SwitchToSite { .. } => Some(SITES),
            Command::NotePhases { .. } => Some(PHASES),
            Command::SetDrainedSwitchover { .. } => Some(POOLERS),
            Command::ReplaceLeader { .. } => Some(REPLACEMENTS),
            Command::Rollout { .. } => Some(ROLLOUTS),
            Command::Cutover(change) if change.extended => Some(EXTENDED_CUTOVERS),
            Command::Cutover(_) => Some(CUTOVERS),
            Command::EndLease { .. } => Some(LEASE_ENDS),
            Command::NoteLoss { .. }
            | Command::NoteDeadVoter { .. }
            | Command::NoteEvent { .. }
            | Command::DateEvents { .. } => Some(EVENTS),
            Command::IssueToken { .. } | Command::RevokeToken { .. } | Command::SetVote { .. } => {
                Some(TOKENS)
            }
            Command::RemoveMember { even_if_alive: true, .. } => Some(LIVE_REMOVALS),
            Command::RemoveMember { .. }
            | Command::KeepMember { .. }
            | Command::Grant { .. }
            | Command::LeaseOver { .. }
            | Command::Release { .. }
            | Command::Retime { .. }
            | Command::EndPause { .. }
            | Command::LeaderIsDown { .. }
            | Command::Initialised { .. }
            | Command::InitialiseFailed { .. }
            | Command::NobodyEligible { .. }
            | Command::SetConfig { .. }
            | Command::PatchConfig { .. }
            | Command::SetFailover { .. }
            | Command::ClearFailover { .. }
            | Command::SetSync { .. }
            | Command::SetFailsafe { .. }
            | Command::AddHistory { .. }
            | Command::PromoteCluster { .. }
            | Command::LeaveStandby { .. }
            | Command::Demoted { .. } => None,
        }
    }
}

impl Member {
    pub(crate) fn supports_sites(&self) -> bool {
        version(&self.version) >= SITES
    }

    pub fn reads_keys(&self) -> bool {
        version(&self.version) >= KEYS
    }
}

impl ClusterState {
    /// Returns true if this member's version reads messages about links.
    pub(crate) fn answers_probes(&self, id: RaftId) -> bool {
        self.members.get(&id).is_some_and(|member| version(&member.version) >= PROBES)
    }

    /// Checks that every member can read this command.
    ///
    /// # Errors
    /// Returns an error that names a member that would stop at the command.
    pub fn check_command_supported(&self, command: &Command) -> Result<(), Problem> {
        // A member that cannot read the current state has already stopped.
        let Some(since) = command.since().filter(|since| self.since() < Some(*since)) else {
            return Ok(());
        };
        match command {
            // Registering a key ends the period in which a downgrade is possible, and the
            // registering member already waits for that.
            Command::SetMember { .. } => self.check_member_versions(since),
            _ => self.check_feature_enabled(since),
        }
    }

    /// Checks that members may register their keys.
    ///
    /// # Errors
    /// Returns an error that names a member that could not read the keys.
    pub fn check_keys_supported(&self) -> Result<(), Problem> {
        if self.has_keys() { Ok(()) } else { self.check_member_versions(KEYS) }
    }

    /// Checks that events and losses may be stored in the state.
    ///
    /// # Errors
    /// Returns an error if a member could not read them, or could still be downgraded to a version
    /// that cannot.
    pub(crate) fn check_events_supported(&self) -> Result<(), Problem> {
        self.check_feature_enabled(EVENTS)
    }

    /// Checks that a switchover may name a site.
    pub(crate) fn check_sites_supported(&self) -> Result<(), Problem> {
        self.check_feature_enabled(SITES)
    }

    /// Checks that a change of the cutover record may be extended.
    pub(crate) fn check_extended_cutovers(&self) -> Result<(), Problem> {
        self.check_feature_enabled(EXTENDED_CUTOVERS)
    }

    /// Checks that the end of a lease may be recorded.
    pub(crate) fn check_lease_ends(&self) -> Result<(), Problem> {
        self.check_feature_enabled(LEASE_ENDS)
    }

    /// Checks that features of version `since` may be used. New features are enabled only once the
    /// first key is registered, so that nothing else makes a downgrade to 0.1.0 impossible.
    fn check_feature_enabled(&self, since: Version) -> Result<(), Problem> {
        if self.since() >= Some(since) {
            return Ok(());
        }
        self.check_member_versions(since)?;
        if self.has_keys() {
            return Ok(());
        }
        Err("the upgrade can still be rolled back; this feature becomes available once members \
             have registered their keys"
            .into())
    }

    /// Returns true once a member has registered its key. Earlier versions cannot read that state.
    pub fn has_keys(&self) -> bool {
        !self.revoked.is_empty() || self.members.values().any(|member| member.key.is_some())
    }

    /// Returns the cluster's feature level, which is the first version that can read this state.
    pub fn feature_level(&self) -> String {
        let [major, minor, patch] = self.since().unwrap_or(FIRST);
        format!("{major}.{minor}.{patch}")
    }

    /// Checks that a joining node runs a version that can read this state.
    ///
    /// # Errors
    /// Returns an error if the node would stop when it reads the state.
    pub fn check_readable_by(&self, member: &Member) -> Result<(), Problem> {
        let since = self.since().filter(|since| version(&member.version) < *since);
        let Some([major, minor, patch]) = since else { return Ok(()) };
        Err(problem!(
            "{} runs surus {}, but this cluster requires {major}.{minor}.{patch}; install the \
             version that the members run",
            member.name,
            member.version
        ))
    }

    /// Returns the first version that can read this state, or `None` if all can.
    fn since(&self) -> Option<Version> {
        let phases = (!self.leader_changes.is_empty()).then_some(PHASES);
        let events = [self.events.is_empty(), self.losses.is_empty(), self.member_since.is_empty()];
        let events = events.contains(&false);
        let events = events.then_some(EVENTS);
        let joins = !(self.tokens.is_empty() && self.without_vote.is_empty());
        let joins = joins.then_some(TOKENS);
        let is_replaced = self.pause.as_ref().is_some_and(|pause| pause.leader_is_down.is_some());
        let replaces = is_replaced.then_some(REPLACEMENTS);
        let removes = (!self.removing_alive.is_empty()).then_some(LIVE_REMOVALS);
        let keys = self.has_keys().then_some(KEYS);
        let keys = keys.max(self.failover_site.as_ref().map(|_| SITES));
        let drains = self.only_if_drained.then_some(POOLERS);
        let keys = keys.max(self.rollout.as_ref().map(|_| ROLLOUTS));
        let keys = keys.max(self.cutover.as_ref().map(|_| CUTOVERS));
        let keys = keys.max(self.cutover_history.as_ref().map(|_| EXTENDED_CUTOVERS));
        let keys = keys.max(self.lease_end.as_ref().map(|_| LEASE_ENDS));
        keys.max(drains).max(phases).max(events).max(joins).max(replaces).max(removes)
    }

    fn check_member_versions(&self, since: Version) -> Result<(), Problem> {
        let old = self.members.values().find(|member| version(&member.version) < since);
        let Some(member) = old else { return Ok(()) };
        let [major, minor, patch] = since;
        Err(problem!(
            "{} runs surus {}, but this feature requires {major}.{minor}.{patch} on every member; \
             upgrade that member, or remove it if it is lost",
            member.name,
            member.version
        ))
    }
}

fn version(text: &str) -> Version {
    let mut numbers = text.split(['.', '-', '+']).map(|part| part.parse().unwrap_or(0));
    std::array::from_fn(|_| numbers.next().unwrap_or(0))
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
        let members = [(1, member("a", "0.10.0")), (2, member("b", "0.9.3-rc1"))].into();
        let mut state = ClusterState { members, ..ClusterState::default() };
        assert_eq!(state.check_member_versions([0, 9, 3]), Ok(()));
        let error =
            state.check_member_versions([0, 10, 0]).expect_err("b does not support the command");
        assert!(error.says("b runs surus 0.9.3-rc1") && error.says("0.10.0 on every"), "{error}");
        state.members.insert(2, member("b", "1.0.0"));
        assert_eq!(state.check_member_versions([0, 10, 0]), Ok(()));
    }

    /// Nothing that an old node cannot read is written until the last node is upgraded. From then
    /// on, older versions are not admitted.
    /// Spec: CON-21, SEC-17.
    #[test]
    fn keys_require_full_upgrade_and_then_exclude_old_versions() {
        let member =
            |version: &str, key| Member { version: version.into(), key, ..Member::default() };
        let key = Some(crate::cluster::membership::node_key::NodeKey([7; 32]));
        let register_key = Command::SetMember { id: 1, member: member("0.2.0", key) };
        let members = [(1, member("0.2.0", None)), (2, member("0.1.0", None))].into();
        let mut state = ClusterState { members, ..ClusterState::default() };
        assert!(
            state.check_command_supported(&register_key).is_err()
                && state.check_keys_supported().is_err()
        );
        assert_eq!(state.check_readable_by(&member("0.1.0", None)), Ok(()));
        state.members.insert(2, member("0.2.0", None));
        assert_eq!(
            (state.check_command_supported(&register_key), state.check_keys_supported()),
            (Ok(()), Ok(()))
        );
        let times = Command::NotePhases { change: LeaderChange::default() };
        assert!(
            state.check_command_supported(&times).is_err(),
            "a downgrade is possible until the first key is registered"
        );
        state.apply(1, register_key.clone());
        assert_eq!(state.check_command_supported(&times), Ok(()));
        let error = state
            .check_readable_by(&member("0.1.0", None))
            .expect_err("0.1.0 cannot read the state");
        assert!(error.says("requires 0.2.0"), "{error}");
        state.members.insert(2, member("0.1.0", None));
        assert_eq!(
            (state.check_command_supported(&register_key), state.check_keys_supported()),
            (Ok(()), Ok(()))
        );
    }

    #[test]
    fn later_feature_requires_only_that_every_member_is_upgraded() {
        let key = Some(crate::cluster::membership::node_key::NodeKey([7; 32]));
        let member = |version: &str| Member { version: version.into(), key, ..Member::default() };
        let members = [(1, member("0.4.0")), (2, member("0.3.0"))].into();
        let mut state = ClusterState { members, ..ClusterState::default() };
        assert!(state.check_feature_enabled([0, 4, 0]).is_err());
        state.members.insert(2, member("0.4.0"));
        assert_eq!(state.check_feature_enabled([0, 4, 0]), Ok(()));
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
        let versions = ["0.2.0", "0.10.0", "1.0.0", "0.1.9", ""].map(|v| member(v).reads_keys());
        assert_eq!(versions, [true, true, true, false, false]);
    }
}
