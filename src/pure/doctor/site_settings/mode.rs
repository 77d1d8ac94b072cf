//! Determines and compares the effective replication modes of two sites.
//!
//! The defaults of these keys depend on a site's version and members. A server therefore has the
//! effective values in a comment in `postgresql.conf`. Every version of Surus rewrites that file,
//! so a copy does not keep the comment of its source.
use serde_json::{Value, json};

use super::parameters::Values;
use super::{Difference, Subject};
use crate::config::{CrossSite, Dynamic, SynchronousMode};

/// Precedes the effective keys, as JSON. The other site may run another version.
const PREFIX: &str = "# Replication mode: ";

/// Returns the line for `postgresql.conf`. It is empty while the defaults are those of Patroni.
pub fn mode_comment(dynamic: &Dynamic) -> String {
    let keys = json!({
        "synchronous_mode": dynamic.synchronous_mode,
        "synchronous_mode_strict": dynamic.synchronous_mode_strict,
        "synchronous_node_count": dynamic.synchronous_node_count,
        "synchronous_cross_site": dynamic.synchronous_cross_site,
    });
    if dynamic.safe_defaults { format!("{PREFIX}{keys}\n") } else { String::new() }
}

pub(super) struct Mode {
    keys: Dynamic,
    /// Whether commits wait for the standbys in the operator's `synchronous_standby_names`.
    has_own_names: bool,
}

impl Mode {
    pub(super) fn of(conf: &str, dynamic: Option<&Dynamic>, parameters: &Values) -> Mode {
        let comment = conf.lines().find_map(|line| line.strip_prefix(PREFIX));
        let effective = comment.and_then(|text| serde_json::from_str::<Value>(text).ok());
        let keys = match (effective, dynamic) {
            (None, Some(dynamic)) => dynamic.clone(),
            (effective, _) => Dynamic::from_value(Some(&effective.unwrap_or(json!({})))),
        };
        let has_names =
            parameters.get("synchronous_standby_names").is_some_and(|it| !it.is_empty());
        Mode { has_own_names: has_names && keys.synchronous_mode == SynchronousMode::Off, keys }
    }

    /// Returns true if commits wait for a standby.
    pub(super) fn waits(&self) -> bool {
        self.has_own_names || self.keys.synchronous_mode != SynchronousMode::Off
    }

    fn name(&self) -> &'static str {
        match self.keys.synchronous_mode {
            SynchronousMode::Off if self.has_own_names => "off with synchronous_standby_names",
            SynchronousMode::Off => "off",
            SynchronousMode::On => "on",
            SynchronousMode::Quorum => "quorum",
        }
    }
}

/// Ranks how reliably a commit also reaches a member in another location.
fn reach(cross_site: CrossSite) -> u8 {
    match cross_site {
        CrossSite::Any | CrossSite::LocalOnly | CrossSite::PreferLocal => 0,
        CrossSite::PreferRemote | CrossSite::Balanced => 1,
        CrossSite::RemoteOnly => 2,
    }
}

pub(super) fn compare([primary, standby]: &[Mode; 2]) -> Vec<Difference> {
    let mut found = Vec::new();
    let mut add = |name: &str, [from, to]: [String; 2], weakens: bool| {
        let differs = || Difference::of_values(Subject::Mode, name, [&from, &to], weakens);
        found.extend((from != to).then(differs));
    };
    // Without a mode, a failover may promote a member that the operator's list does not cover.
    let rank = |it: &Mode| u8::from(it.waits()) + u8::from(it.waits() && !it.has_own_names);
    let names = [primary, standby].map(|mode| mode.name().to_owned());
    add("synchronous_mode", names, rank(standby) < rank(primary));
    let keys = [&primary.keys, &standby.keys];
    if keys.iter().all(|it| it.synchronous_mode != SynchronousMode::Off) {
        let strict = keys.map(|it| it.synchronous_mode_strict);
        add("synchronous_mode_strict", strict.map(|it| it.to_string()), strict[0]);
        let count = keys.map(|it| it.synchronous_node_count);
        add("synchronous_node_count", count.map(|it| it.to_string()), count[1] < count[0]);
        let sites = keys.map(|it| it.synchronous_cross_site);
        let weakens = reach(sites[1]) < reach(sites[0]);
        add("synchronous_cross_site", sites.map(|it| it.to_string()), weakens);
    }
    found
}
