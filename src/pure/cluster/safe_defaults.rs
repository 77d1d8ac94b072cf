//! Derives the defaults of the replication mode from the members, for the arbiter to record them.
//!
//! Only the members' descriptions count, and not their health, so an outage changes no default.
use std::collections::BTreeSet;

use super::facts::Facts;
use super::state::command::{Command, Outcome};
use super::state::feature_level::SAFE_DEFAULTS;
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
        self.config.as_ref()?;
        let is_off = match (leader.and_then(has_own_names), self.safe_defaults) {
            // The first entry changes a running cluster, which a pause forbids.
            (_, None) if self.is_paused() => return None,
            (Some(has_own_names), _) => has_own_names,
            (None, Some(recorded)) => recorded.synchronous_mode == SynchronousMode::Off,
            // The commits of an existing primary may wait for the operator's standbys.
            (None, None) => return None,
        };
        let wanted = self.wanted_defaults(voters_max, is_off);
        (self.safe_defaults != Some(wanted)).then_some(wanted)
    }

    /// Adds the defaults to a command that creates the cluster, so that they apply from its first
    /// commit. `own` is the report of the proposer.
    pub(crate) fn add_first_defaults(
        &self,
        command: &mut Command,
        voters_max: usize,
        own: Option<&Facts>,
    ) {
        let Command::Initialised { defaults, copy, .. } = command else { return };
        let is_off = own.and_then(has_own_names) == Some(true);
        let is_supported = self.check_member_versions(SAFE_DEFAULTS).is_ok();
        *defaults = is_supported.then(|| self.wanted_defaults(voters_max, is_off));
        if !is_supported {
            *copy = 0;
        }
    }

    fn wanted_defaults(&self, voters_max: usize, is_off: bool) -> SafeDefaults {
        let sites: BTreeSet<&str> = self.possible_standbys().filter_map(Member::site).collect();
        SafeDefaults {
            synchronous_mode: if is_off { SynchronousMode::Off } else { SynchronousMode::Quorum },
            synchronous_node_count: self.default_node_count(voters_max),
            // Within one site, `prefer_remote` would only reduce the quorum to a single standby.
            synchronous_cross_site: match sites.len() {
                0 | 1 => CrossSite::Any,
                _ => CrossSite::PreferRemote,
            },
            ssl: self.enables_tls(),
        }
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
        // The first decision on TLS is final, whatever a later entry was based on.
        let defaults = SafeDefaults { ssl: self.enables_tls().or(defaults.ssl), ..defaults };
        if self.safe_defaults.replace(defaults) != Some(defaults) {
            self.config_version = index;
        }
        Outcome::Done
    }
}

fn has_own_names(report: &Facts) -> Option<bool> {
    report.sql.as_ref()?.has_own_standby_names
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::cluster::facts::sql::SqlFacts;
    use crate::cluster::state::Pause;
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
            let defaults = cluster(members).wanted_defaults(voters_max, false);
            assert_eq!(defaults.synchronous_node_count, count, "{members}, {voters_max}");
        }
        let mut stopped = cluster(".....");
        stopped.members.values_mut().skip(2).for_each(|member| member.left = true);
        assert_eq!(stopped.default_node_count(5), 2);
    }

    #[test]
    fn remote_standbys_are_preferred_only_if_there_can_be_one() {
        let rule = |members| cluster(members).wanted_defaults(5, false).synchronous_cross_site;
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

    #[test]
    fn creation_has_the_defaults_if_every_member_reads_them() {
        let first = |state: &ClusterState, own| {
            let (system_identifier, config) = (String::from("7"), json!({}));
            let mut command = Command::Initialised {
                epoch: 1,
                system_identifier,
                config,
                defaults: None,
                copy: 0,
            };
            state.add_first_defaults(&mut command, 5, Some(&report(own)));
            serde_json::to_value(command).expect("JSON")["Initialised"]["defaults"].clone()
        };
        let mut state = cluster("...");
        assert_eq!(first(&state, None), json!(SafeDefaults::FIRST));
        assert_eq!(first(&state, Some(true))["synchronous_mode"], "off");
        state.members.get_mut(&3).expect("a member").version = "0.10.0".into();
        assert!(first(&state, None).is_null());
    }

    /// The text is a stored format.
    #[test]
    fn entry_keeps_its_encoding() {
        let text = r#"{"SetDefaults":{"defaults":{"synchronous_mode":"quorum","synchronous_node_count":1,"synchronous_cross_site":"any"}}}"#;
        let command = Command::SetDefaults { defaults: SafeDefaults::FIRST };
        assert_eq!(serde_json::to_string(&command).expect("JSON"), text);
    }
}
