//! The dynamic configuration settings that the simulated operator changes while the cluster runs.
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::engine::rng::Rng;

/// One PATCH of the dynamic configuration. Times are in seconds, as the operator writes them.
/// `None` leaves a setting unchanged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Settings {
    /// The lease duration in seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ttl: Option<u64>,
    /// The interval between HA loop iterations, in seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub loop_wait: Option<u64>,
    /// The time for which an operation is retried, in seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retry_timeout: Option<u64>,
    /// The bytes of WAL that a new leader may lack.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub maximum_lag_on_failover: Option<u64>,
    /// The bytes of WAL that a synchronous standby may lack, or -1 for no limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub maximum_lag_on_syncnode: Option<i64>,
    /// Whether commits wait for synchronous standbys.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub synchronous_mode: Option<Mode>,
    /// Whether commits wait even if there is no synchronous standby.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub synchronous_mode_strict: Option<bool>,
    /// The number of synchronous standbys, at least 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub synchronous_node_count: Option<u64>,
    /// The time in seconds that a crashed primary has to restart; 0 allows no time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub primary_start_timeout: Option<u64>,
    /// The timeout in seconds for an orderly stop of a synchronous primary, or 0 for the default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub primary_stop_timeout: Option<u64>,
    /// Whether only members on the newest timeline may become the leader.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub check_timeline: Option<bool>,
    /// Whether a leader without a majority continues while the other members promise to wait.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failsafe_mode: Option<bool>,
    /// The maximum number of Raft voters.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub voters_max: Option<u64>,
    /// The number of history rows to keep, or 0 to keep all.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_timelines_history: Option<u64>,
    /// The time in seconds for which the slot of an unreachable or removed member is kept.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub member_slots_ttl: Option<u64>,
    /// The time in seconds after which an unreachable voter loses its vote if it reduces fault
    /// tolerance, or 0 for never.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dead_voter_timeout: Option<u64>,
}

/// `synchronous_mode` as the operator writes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Mode {
    /// On or off.
    Is(bool),
    /// `quorum`.
    Any(Quorum),
}

/// The only keyword that is allowed besides true and false.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Quorum {
    Quorum,
}

impl Mode {
    fn random(rng: &mut Rng) -> Mode {
        match rng.below(10) {
            0..4 => Mode::Is(false),
            4..7 => Mode::Is(true),
            _ => Mode::Any(Quorum::Quorum),
        }
    }
}

impl Settings {
    /// Generates a change of one setting, or in 30% of the cases two. `ttl` is changed most often.
    pub fn random(rng: &mut Rng, standby: bool) -> Settings {
        let mut settings = Settings::default();
        settings.change_one(rng, standby);
        if rng.in_thousand(300) {
            settings.change_one(rng, standby);
        }
        settings
    }

    /// Changes one random setting. `join_requires_token` is never changed, because the simulator
    /// writes no token for a node that has lost its state. `voters_max` is never below three,
    /// because otherwise no voter could lose its state.
    fn change_one(&mut self, rng: &mut Rng, standby: bool) {
        match rng.below(24) {
            0 | 1 => self.loop_wait = Some([1, 2, 5][rng.below(3)]),
            2 => self.retry_timeout = Some([1, 3][rng.below(2)]),
            3 | 4 => self.maximum_lag_on_failover = Some([960, 1_048_576][rng.below(2)]),
            5 => self.maximum_lag_on_syncnode = Some([-1, 960, 9_600][rng.below(3)]),
            // In a standby cluster, the other site acknowledges the commits.
            6..=8 if !standby => self.synchronous_mode = Some(Mode::random(rng)),
            9 | 10 if !standby => self.synchronous_mode_strict = Some(rng.in_thousand(500)),
            11 | 12 if !standby => self.failsafe_mode = Some(rng.in_thousand(500)),
            13 => self.synchronous_node_count = Some(1 + rng.below(2) as u64),
            14 => self.primary_start_timeout = Some([0, 2, 300][rng.below(3)]),
            15 => self.primary_stop_timeout = Some([0, 2, 20][rng.below(3)]),
            16 => self.check_timeline = Some(rng.in_thousand(700)),
            17 => self.voters_max = Some([3, 5][rng.below(2)]),
            18 => self.max_timelines_history = Some(rng.below(3) as u64),
            22 => self.dead_voter_timeout = Some([0, 2, 20][rng.below(3)]),
            23 => self.member_slots_ttl = Some([5, 60][rng.below(2)]),
            _ => self.ttl = Some([2, 2, 3, 5, 30, 30][rng.below(6)]),
        }
    }

    /// Returns the body of the PATCH request.
    pub fn patch(self) -> Value {
        serde_json::to_value(self).unwrap_or_else(|_| Value::Object(Map::new()))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use surus_pure::config::Dynamic;

    /// The dynamic configuration keys that are not changed here, each with the reason.
    const EXCLUDED: [(&str, &str); 18] = [
        ("peer_cluster", "a plan with another site sets it from the start"),
        ("pause", "has a separate fault"),
        ("standby_cluster", "has separate faults: `sites_change` and `section_slips`"),
        ("postgresql", "the plan contains the settings of all servers"),
        ("slots", "a plan's permanent slots are fixed, so that they exist at every leader change"),
        ("permanent_slots", "alias of `slots`"),
        ("permanent_replication_slots", "alias of `slots`"),
        ("slots_copy", "simulated replicas restart immediately for their slot copies"),
        ("ignore_slots", "no simulated tool creates slots"),
        ("join_requires_token", "the simulator writes no token"),
        ("rekey_after", "a simulated member gets a new key only with a new state directory"),
        ("master_start_timeout", "alias of `primary_start_timeout`"),
        ("master_stop_timeout", "alias of `primary_stop_timeout`"),
        ("primary_race_backoff", "has no effect"),
        ("synchronous_cross_site", "a plan with sites chooses the value"),
        ("pooler_drain_timeout", "simulated transactions end both before and after the default"),
        ("primary_suspend_timeout", "the scenario `stall_of_all_links` reaches the default"),
        ("pooler_hold_max", "simulated outages end both before and after the default"),
    ];

    /// Ensures that a new configuration key is not overlooked.
    #[test]
    fn every_key_is_changed_or_explicitly_excluded() {
        let excluded: BTreeSet<String> = EXCLUDED.iter().map(|(key, _)| key.to_string()).collect();
        let known: BTreeSet<String> = Dynamic::KEYS.iter().map(|key| key.to_string()).collect();
        assert!(keys(all()).is_disjoint(&excluded));
        assert_eq!(&keys(all()) | &excluded, known);
    }

    /// Returns settings in which every field is set, so that a new field cannot be overlooked.
    fn all() -> Settings {
        Settings {
            ttl: Some(9),
            loop_wait: Some(1),
            retry_timeout: Some(1),
            maximum_lag_on_failover: Some(960),
            maximum_lag_on_syncnode: Some(960),
            synchronous_mode: Some(Mode::Any(Quorum::Quorum)),
            synchronous_mode_strict: Some(true),
            synchronous_node_count: Some(2),
            primary_start_timeout: Some(2),
            primary_stop_timeout: Some(2),
            check_timeline: Some(true),
            failsafe_mode: Some(true),
            voters_max: Some(3),
            max_timelines_history: Some(1),
            member_slots_ttl: Some(5),
            dead_voter_timeout: Some(2),
        }
    }

    fn keys(settings: Settings) -> BTreeSet<String> {
        settings.patch().as_object().into_iter().flat_map(Map::keys).cloned().collect()
    }

    /// A misspelled setting would change nothing, and no run would notice.
    #[test]
    fn every_setting_is_a_dynamic_configuration_key() {
        let read = Dynamic::from_value(Some(&all().patch()));
        assert_eq!(read.warnings, Vec::<String>::new());
        assert!(read.synchronous_mode_strict && read.failsafe_mode && read.check_timeline);
    }

    #[test]
    fn every_setting_is_generated_alone_and_in_pairs() {
        let (mut rng, mut alone, mut paired) = (Rng::new(1), BTreeSet::new(), BTreeSet::new());
        for _ in 0..5_000 {
            let random = keys(Settings::random(&mut rng, false));
            let known = if random.len() == 1 { &mut alone } else { &mut paired };
            known.extend(random);
        }
        assert_eq!((&alone, &paired), (&keys(all()), &keys(all())));
    }
}
