//! Supplies the defaults of the keys that select the replication mode.
//!
//! These defaults depend on the members, and all members must agree on them. The arbiter therefore
//! records them in the replicated state (`cluster/safe_defaults.rs`). Until then, an absent key
//! means what it means to Patroni and to Surus 0.10.0.
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::config::parse::reader::Section;
use crate::config::parse::tree::Node;
use crate::config::{CrossSite, Dynamic, PostgresSettings, SynchronousMode};
use crate::postgres::guc::overrides::has_own_standby_names;
use crate::postgres::state::Role;

const MODE: &str = "synchronous_mode";

/// The value of each key that the dynamic configuration does not set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SafeDefaults {
    /// `Off` while the primary's own files set `synchronous_standby_names`.
    pub synchronous_mode: SynchronousMode,
    /// Applies only in quorum mode.
    pub synchronous_node_count: u32,
    /// Applies only in a synchronous mode.
    pub synchronous_cross_site: CrossSite,
    /// Whether Surus enables TLS in PostgreSQL. `None` until the cluster has decided.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ssl: Option<bool>,
}

impl SafeDefaults {
    /// The defaults of a small cluster in one site.
    pub const FIRST: SafeDefaults = SafeDefaults {
        synchronous_mode: SynchronousMode::Quorum,
        synchronous_node_count: 1,
        synchronous_cross_site: CrossSite::Any,
        ssl: None,
    };
}

impl fmt::Display for SafeDefaults {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mode = match self.synchronous_mode {
            SynchronousMode::Off => "off (the primary has its own synchronous_standby_names)",
            SynchronousMode::On => "on",
            SynchronousMode::Quorum => "quorum",
        };
        let ssl = match self.ssl {
            Some(true) => "ssl is on, ",
            Some(false) => "ssl is off, ",
            None => "",
        };
        write!(
            f,
            "{ssl}synchronous_mode is {mode}, synchronous_node_count is {}, and \
             synchronous_cross_site is {}",
            self.synchronous_node_count, self.synchronous_cross_site
        )
    }
}

/// Reads the keys that select the replication mode into `dynamic`, whose `postgresql` is set.
pub(super) fn read(top: &Section, defaults: Option<SafeDefaults>, dynamic: &mut Dynamic) {
    let given = given_mode(top);
    let default = match given.is_none() && names_standbys(&dynamic.postgresql) {
        true => {
            let message = "is not set, so postgresql.parameters.synchronous_standby_names selects \
                           off, in which a failover can lose acknowledged commits; remove that \
                           parameter, or set synchronous_mode";
            top.warn(MODE, message);
            None
        }
        false => defaults.map(|it| it.synchronous_mode),
    };
    let mode = given.or(default).unwrap_or(SynchronousMode::Off);
    let count = top.integer("synchronous_node_count", None, 1);
    let count = count.map(|count| u32::try_from(count).unwrap_or(u32::MAX));
    let in_quorum_mode = defaults.filter(|_| mode == SynchronousMode::Quorum);
    let in_any_mode = defaults.filter(|_| mode != SynchronousMode::Off);
    dynamic.safe_defaults = defaults.is_some();
    dynamic.has_default_mode = given.is_none();
    dynamic.synchronous_mode = mode;
    dynamic.synchronous_node_count =
        count.or(in_quorum_mode.map(|it| it.synchronous_node_count)).unwrap_or(1);
    dynamic.synchronous_cross_site = CrossSite::read(top)
        .or(in_any_mode.map(|it| it.synchronous_cross_site))
        .unwrap_or(CrossSite::Any);
}

fn given_mode(top: &Section) -> Option<SynchronousMode> {
    let mode = SynchronousMode::parse(&top.get(MODE).map(Node::value)?);
    if mode.is_none() {
        top.fault(MODE, "must be on, off or quorum");
    }
    mode
}

fn names_standbys(settings: &PostgresSettings) -> bool {
    has_own_standby_names(&settings.clone().in_role(Role::Primary), &[])
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use SynchronousMode::{Off, On, Quorum};

    const LARGE: SafeDefaults = SafeDefaults {
        synchronous_node_count: 2,
        synchronous_cross_site: CrossSite::PreferRemote,
        ..SafeDefaults::FIRST
    };

    fn read(config: Value, defaults: Option<SafeDefaults>) -> (SynchronousMode, u32, CrossSite) {
        let dynamic = Dynamic::with_defaults(Some(&config), defaults);
        (dynamic.synchronous_mode, dynamic.synchronous_node_count, dynamic.synchronous_cross_site)
    }

    #[test]
    fn only_absent_keys_get_the_recorded_defaults() {
        let (any, remote) = (CrossSite::Any, CrossSite::PreferRemote);
        assert_eq!(read(json!({}), None), (Off, 1, any));
        assert_eq!(read(json!({MODE: "quorum"}), None), (Quorum, 1, any));
        assert_eq!(read(json!({}), Some(LARGE)), (Quorum, 2, remote));
        assert_eq!(read(json!({MODE: null}), Some(LARGE)), (Quorum, 2, remote));
        assert_eq!(read(json!({MODE: "on"}), Some(LARGE)), (On, 1, remote));
        assert_eq!(read(json!({MODE: false}), Some(LARGE)), (Off, 1, any));
        let explicit = json!({"synchronous_node_count": 1, "synchronous_cross_site": "any"});
        assert_eq!(read(explicit, Some(LARGE)), (Quorum, 1, any));
    }

    #[test]
    fn own_standby_names_select_off_and_say_so() {
        let with = |section: &str, names: &str| json!({"postgresql": {section: {"Synchronous_Standby_Names": names}}});
        for section in ["parameters", "parameters_primary"] {
            let dynamic = Dynamic::with_defaults(Some(&with(section, "b")), Some(LARGE));
            assert_eq!(dynamic.synchronous_mode, Off);
            assert!(dynamic.warnings.concat().contains("selects off"), "{:?}", dynamic.warnings);
        }
        assert_eq!(read(with("parameters", ""), Some(LARGE)).0, Quorum);
        let mut explicit = with("parameters", "b");
        explicit[MODE] = "quorum".into();
        let dynamic = Dynamic::with_defaults(Some(&explicit), Some(LARGE));
        assert_eq!(dynamic.synchronous_mode, Quorum);
        assert!(!dynamic.warnings.concat().contains("selects off"));
    }
}
