//! Derives the defaults of the replication mode from the members, for the arbiter to record them.
//!
//! Only the members' descriptions count, and not their health, so an outage changes no default.
use std::collections::BTreeSet;

use super::facts::Facts;
use super::state::command::Outcome;
use super::state::{ClusterState, Member};
use crate::config::{CrossSite, SafeDefaults, SynchronousMode};

impl ClusterState {
    /// Returns the defaults that the arbiter must record, or `None` if no entry is due. `leader` is
    /// the lease holder's current report.
    pub(crate) fn defaults_to_record(
        &self,
        voters_max: usize,
        leader: Option<&Facts>,
    ) -> Option<SafeDefaults> {
        let reported = leader.and_then(|facts| facts.sql.as_ref()?.has_own_standby_names);
        let synchronous_mode = match (reported, self.safe_defaults) {
            // The first entry changes a running cluster, which a pause forbids.
            (_, None) if self.is_paused() => return None,
            (Some(true), _) => SynchronousMode::Off,
            (Some(false), _) => SynchronousMode::Quorum,
            (None, Some(recorded)) => recorded.synchronous_mode,
            (None, None) if self.config.is_none() => SynchronousMode::Quorum,
            // The commits of an existing primary may wait for the operator's standbys.
            (None, None) => return None,
        };
        let sites: BTreeSet<&str> = self.possible_standbys().filter_map(Member::site).collect();
        let wanted = SafeDefaults {
            synchronous_mode,
            synchronous_node_count: self.default_node_count(voters_max),
            // Within one site, `prefer_remote` would only reduce the quorum to a single standby.
            synchronous_cross_site: match sites.len() {
                0 | 1 => CrossSite::Any,
                _ => CrossSite::PreferRemote,
            },
        };
        (self.safe_defaults != Some(wanted)).then_some(wanted)
    }

    /// Returns the number of standbys with which a failover survives as many failures as Raft does.
    /// It leaves one replica to spare, so that the failure of one replica delays no commit.
    fn default_node_count(&self, voters_max: usize) -> u32 {
        let voters = self.members.keys().filter(|id| !self.is_without_vote(**id)).count();
        let tolerated = voters.min(voters_max).saturating_sub(1) / 2;
        let replicas = self.possible_standbys().count().saturating_sub(1);
        tolerated.min(replicas.saturating_sub(1)).max(1) as u32
    }

    /// Returns the members that can be promoted and synchronous, including the primary.
    fn possible_standbys(&self) -> impl Iterator<Item = &Member> {
        let suits = |it: &&Member| !it.witness && !it.tags.nofailover() && !it.tags.nosync();
        self.members.values().filter(suits)
    }

    /// Records the defaults. That changes the effective configuration, and so its version.
    pub(super) fn set_defaults(&mut self, index: u64, defaults: SafeDefaults) -> Outcome {
        if self.safe_defaults.replace(defaults) != Some(defaults) && self.config.is_some() {
            self.config_version = index;
        }
        Outcome::Done
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::cluster::facts::sql::SqlFacts;
    use crate::cluster::state::Pause;
    use crate::cluster::state::command::Command;
    use crate::config::Tags;

    /// Returns a cluster with one member per letter: `w` is a witness, `f` has `nofailover`, `s`
    /// has `nosync`, `v` has `novote`, and a capital letter is a server in that site.
    fn cluster(members: &str) -> ClusterState {
        let member = |kind: char| {
            let tags =
                json!({"nofailover": kind == 'f', "nosync": kind == 's', "novote": kind == 'v'});
            let mut tags = Tags::from(&tags);
            tags.set_site(kind.is_uppercase().then_some(String::from(kind)).as_deref());
            Member { witness: kind == 'w', tags, version: "0.11.0".into(), ..Member::default() }
        };
        let members = (1..).zip(members.chars().map(member)).collect();
        ClusterState { members, ..ClusterState::default() }
    }

    fn report(has_own_standby_names: Option<bool>) -> Facts {
        let sql = SqlFacts { has_own_standby_names, ..SqlFacts::default() };
        Facts { sql: Some(sql), ..Facts::default() }
    }

    #[test]
    fn node_count_follows_the_voters_and_spares_a_replica() {
        let counts = [
            (".", 5, 1),
            ("..w", 5, 1),
            ("...", 5, 1),
            ("....", 5, 1),
            (".....", 5, 2),
            ("....w", 5, 2),
            ("...ww", 5, 1),
            ("...fs", 5, 1),
            ("....v", 5, 1),
            (".....", 3, 1),
            (".......", 5, 2),
            (".......", 7, 3),
        ];
        for (members, voters_max, count) in counts {
            let defaults = cluster(members).defaults_to_record(voters_max, None).expect("an entry");
            assert_eq!(defaults.synchronous_node_count, count, "{members}, {voters_max}");
        }
        let mut stopped = cluster(".....");
        stopped.members.values_mut().skip(2).for_each(|member| member.left = true);
        assert_eq!(stopped.default_node_count(5), 2);
    }

    #[test]
    fn remote_standbys_are_preferred_only_if_there_can_be_one() {
        let rule = |members| {
            cluster(members).defaults_to_record(5, None).expect("an entry").synchronous_cross_site
        };
        assert_eq!([rule("..."), rule("AAA"), rule("AA.")], [CrossSite::Any; 3]);
        assert_eq!([rule("ABC"), rule("AABBw")], [CrossSite::PreferRemote; 2]);
    }

    #[test]
    fn existing_cluster_waits_for_the_leader_and_for_the_end_of_a_pause() {
        let mut state = ClusterState { config: Some(json!({})), ..cluster("...") };
        let mode = |state: &ClusterState, own| {
            state.defaults_to_record(5, Some(&report(own))).map(|it| it.synchronous_mode)
        };
        assert_eq!(mode(&state, None), None);
        assert_eq!(mode(&state, Some(true)), Some(SynchronousMode::Off));
        assert_eq!(mode(&state, Some(false)), Some(SynchronousMode::Quorum));
        let paused = ClusterState { pause: Some(Pause::default()), ..state.clone() };
        assert_eq!(mode(&paused, Some(false)), None);

        assert_eq!(state.dynamic().synchronous_mode, SynchronousMode::Off);
        for index in [7, 8] {
            state.apply(index, Command::SetDefaults { defaults: SafeDefaults::FIRST });
            assert_eq!(state.config_version, 7);
        }
        assert_eq!(state.dynamic().synchronous_mode, SynchronousMode::Quorum);
        assert_eq!(state.feature_level(), "0.11.0");
        assert_eq!((mode(&state, None), mode(&state, Some(false))), (None, None));
    }

    #[test]
    fn entry_waits_for_the_last_upgrade() {
        let (mut state, defaults) = (cluster("..w"), SafeDefaults::FIRST);
        assert!(state.check_command_supported(&Command::SetDefaults { defaults }).is_ok());
        state.members.get_mut(&3).expect("the witness").version = "0.10.0".into();
        assert!(state.check_command_supported(&Command::SetDefaults { defaults }).is_err());
    }

    /// The text is a stored format.
    #[test]
    fn entry_keeps_its_encoding() {
        let text = r#"{"SetDefaults":{"defaults":{"synchronous_mode":"quorum","synchronous_node_count":1,"synchronous_cross_site":"any"}}}"#;
        let command = Command::SetDefaults { defaults: SafeDefaults::FIRST };
        assert_eq!(serde_json::to_string(&command).expect("JSON"), text);
    }
}
