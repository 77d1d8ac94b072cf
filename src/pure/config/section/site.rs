//! Parses the node's `site` and the cluster's `synchronous_cross_site`.
use std::fmt;

use serde::{Deserialize, Serialize};

use super::tags::Tags;
use crate::config::parse::reader::Section;

/// Patroni's `synchronous_cross_site`: the sites from which synchronous standbys are chosen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CrossSite {
    #[default]
    Any,
    LocalOnly,
    RemoteOnly,
    PreferLocal,
    PreferRemote,
    Balanced,
}

const VALUES: [(&str, CrossSite); 6] = [
    ("any", CrossSite::Any),
    ("local_only", CrossSite::LocalOnly),
    ("remote_only", CrossSite::RemoteOnly),
    ("prefer_local", CrossSite::PreferLocal),
    ("prefer_remote", CrossSite::PreferRemote),
    ("balanced", CrossSite::Balanced),
];

impl CrossSite {
    /// Returns true if a standby in the site `standby` may be synchronous for a leader in the site
    /// `leader`. A leader without a site accepts every standby.
    pub(crate) fn permits(self, leader: Option<&str>, standby: Option<&str>) -> bool {
        match self {
            CrossSite::LocalOnly if leader.is_some() => standby == leader,
            CrossSite::RemoteOnly if leader.is_some() => standby.is_some() && standby != leader,
            _ => true,
        }
    }

    pub(crate) fn is_any(&self) -> bool {
        *self == CrossSite::Any
    }

    pub(crate) fn parse(word: &str) -> Option<CrossSite> {
        VALUES.iter().find(|(name, _)| name.eq_ignore_ascii_case(word)).map(|(_, value)| *value)
    }

    pub(crate) fn read(top: &Section) -> Option<CrossSite> {
        let word = top.word("synchronous_cross_site", &VALUES.map(|(name, _)| name));
        word.as_deref().and_then(CrossSite::parse)
    }
}

impl fmt::Display for CrossSite {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let found = VALUES.iter().find(|(_, value)| value == self);
        f.write_str(found.map_or("", |(name, _)| name))
    }
}

/// Returns `tags` with the site of the top-level key `site`.
pub(crate) fn add_to(mut tags: Tags, top: &Section) -> Tags {
    if let Some(tag) = tags.site() {
        top.warn("tags", format!("cannot set the site; write `site: {tag}` at the top level"));
    }
    let site = top.text("site");
    match site.as_deref() {
        Some(name) if name.trim().is_empty() => {
            top.fault("site", "is empty; write a name, such as `site: dc1`, or remove the key");
        }
        Some(name) if name.trim() != name || name.contains(char::is_control) => {
            top.fault("site", "must be one line without leading or trailing spaces; retype it");
        }
        _ => {}
    }
    tags.set_site(site.as_deref());
    tags
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use serde_json::json;

    use super::*;
    use crate::api::admin::config::check_values;
    use crate::config::parse::diagnostics::Fault;
    use crate::config::reload_diff::{Effect, change};
    use crate::config::{Config, Dynamic, load};

    fn witness(lines: &str, variable: &str) -> Result<Config, Vec<Fault>> {
        let text = format!(
            "scope: s\nname: n1\nrestapi: {{listen: 127.0.0.1:8008}}\n\
             raft: {{data_dir: /r, self_addr: 127.0.0.1:2380}}\n{lines}\n"
        );
        let env = BTreeMap::from([("PATRONI_SITE".to_owned(), variable.to_owned())]);
        load("surus.yml".as_ref(), &text, &env)
    }

    /// Spec: SIT-1.
    #[test]
    fn site_is_read_from_file_or_environment_without_warning() {
        for (lines, variable, site) in [
            ("site: dc1", "", Some("dc1")),
            ("site: dc1", "dc2", Some("dc2")),
            ("site: 1", "", Some("1")),
            ("site:", "", None),
            ("tags: {site: a, zone: b}", "", None),
        ] {
            let config = witness(lines, variable).expect(lines);
            assert_eq!(config.tags.site(), site);
            let warnings = config.warnings.join(" ").to_lowercase();
            assert!(!warnings.contains("site"), "{warnings}");
            assert_eq!(config.tags.shown().is_empty(), !lines.starts_with("tags"));
        }
    }

    /// Spec: SIT-1.
    #[test]
    fn empty_or_non_text_site_is_an_error() {
        for value in ["''", "' '", "'dc1 '", "\"a\\nb\"", "[dc1]", "{a: b}", "true"] {
            let faults = witness(&format!("site: {value}"), "").expect_err(value);
            assert!(faults.iter().all(|fault| fault.key == "site"), "{faults:?}");
        }
    }

    /// Spec: SIT-1.
    #[test]
    fn reload_keeps_site_until_restart() {
        let [old, new] = ["site: dc1", "site: dc2"].map(|it| witness(it, "").expect(it));
        let (config, keys) = change(&old, new);
        assert_eq!(config.tags.site(), Some("dc1"));
        assert_eq!(keys.0, [("site", Effect::RestartSurus)]);
    }

    /// Spec: SIT-5.
    #[test]
    fn unknown_cross_site_value_is_refused_unless_stored() {
        for (name, value) in VALUES {
            let config = json!({ "synchronous_cross_site": name });
            let dynamic = Dynamic::from_value(Some(&config));
            assert_eq!((dynamic.synchronous_cross_site, dynamic.warnings.len()), (value, 0));
        }
        for wrong in [json!("remote"), json!(true), json!(["balanced"])] {
            let config = json!({ "synchronous_cross_site": wrong });
            let answer = check_values(Some(&json!({})), &config).expect_err("an unknown value");
            assert_eq!(answer.code, 400);
            assert_eq!(Dynamic::from_value(Some(&config)).synchronous_cross_site, CrossSite::Any);
        }
    }
}
