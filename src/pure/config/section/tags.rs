//! Defines a node's tags, which are displayed as written and read only through typed accessors.
//!
//! A tag may be written as a boolean, a number, or a string that contains either (`"true"`, `'0'`).
//! All of these forms are equivalent. The raw values are private, so that no other code can
//! interpret them differently.
//!
//! The node's site is stored with the tags, under a reserved name. It therefore reaches the facts
//! and the replicated state in a form that every version reads and preserves.
use std::cmp::Ordering;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::config::parse::reader::Section;
use crate::config::value::scalar::{parse_bool, parse_int, setting_text};
use crate::shared::Shared;

/// Each boolean tag with the numeric priority tag that refines it.
const PAIRS: [(&str, &str); 2] = [("nofailover", "failover_priority"), ("nosync", "sync_priority")];
const FLAGS: [&str; 6] =
    ["nofailover", "clonefrom", "noloadbalance", "nosync", "nostream", "novote"];
const DEFAULT_PRIORITY: i64 = 1;
/// The reserved name of the site. A tag named `site` is an ordinary tag.
const SITE: &str = "surus.site";

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Tags {
    written: Shared<Map<String, Value>>,
}

impl From<Map<String, Value>> for Tags {
    fn from(written: Map<String, Value>) -> Tags {
        Tags { written: written.into() }
    }
}

impl From<&Value> for Tags {
    /// Reads the tags from a member's published JSON. Anything but an object yields no tags.
    fn from(shown: &Value) -> Tags {
        Tags::from(shown.as_object().cloned().unwrap_or_default())
    }
}

impl Tags {
    /// Returns true if the node must never be promoted: `nofailover` if set, otherwise a
    /// `failover_priority` of zero or less.
    pub fn nofailover(&self) -> bool {
        self.flag("nofailover").unwrap_or_else(|| self.number("failover_priority") <= 0)
    }

    /// Returns the tie-breaking priority of a candidate. Higher wins. Zero with `nofailover: true`.
    pub fn failover_priority(&self) -> i64 {
        self.priority("nofailover", "failover_priority")
    }

    /// Returns true if the node must never be synchronous: `nosync` if set, otherwise a
    /// `sync_priority` of zero or less.
    pub fn nosync(&self) -> bool {
        self.flag("nosync").unwrap_or_else(|| self.number("sync_priority") <= 0)
    }

    /// Returns the priority as a synchronous standby. Higher wins. Zero with `nosync: true`.
    pub fn sync_priority(&self) -> i64 {
        self.priority("nosync", "sync_priority")
    }

    /// Returns true if base backups are taken from this node in preference to the leader.
    pub fn clonefrom(&self) -> bool {
        self.flag("clonefrom") == Some(true)
    }

    /// Returns true if the node is not offered to load balancers as a replica.
    pub fn noloadbalance(&self) -> bool {
        self.flag("noloadbalance") == Some(true)
    }

    /// Returns true if the node must never be a Raft voter. This tag is a Surus extension.
    pub fn novote(&self) -> bool {
        self.flag("novote") == Some(true)
    }

    /// Returns true if the node receives WAL only from the archive.
    pub fn nostream(&self) -> bool {
        self.flag("nostream") == Some(true)
    }

    /// Returns the node's site, from the top-level key `site`.
    pub fn site(&self) -> Option<&str> {
        self.get(SITE).and_then(Value::as_str).filter(|site| !site.is_empty())
    }

    /// Sets or removes the node's site.
    pub fn set_site(&mut self, site: Option<&str>) {
        match site {
            Some(site) => self.written.insert(SITE.to_owned(), site.into()),
            None => self.written.remove(SITE),
        };
    }

    /// Returns the `zone` tag, a failure domain that affects no decision about the leader.
    pub fn zone(&self) -> Option<String> {
        self.get("zone").and_then(setting_text)
    }

    /// Returns the site, or else the `zone` tag. Members with the same value may fail together.
    pub fn failure_domain(&self) -> Option<String> {
        self.site().map(str::to_owned).or_else(|| self.zone())
    }

    /// Returns the member to stream from instead of the leader.
    pub fn replicatefrom(&self) -> Option<String> {
        match self.get("replicatefrom")? {
            Value::String(name) => Some(name.clone()).filter(|name| !name.is_empty()),
            Value::Number(name) => Some(name.to_string()),
            _ => None,
        }
    }

    /// Adds a tag or replaces its value.
    pub fn insert(&mut self, name: String, value: Value) {
        self.written.insert(name, value);
    }

    /// Returns the effective tags as written. Boolean tags that are false are omitted, unless they
    /// override a priority tag.
    pub fn shown(&self) -> Map<String, Value> {
        let effective = self.written.iter().filter(|(name, _)| !self.has_no_effect(name));
        effective.map(|(name, value)| (name.clone(), value.clone())).collect()
    }

    fn has_no_effect(&self, name: &str) -> bool {
        let priority = PAIRS.iter().find(|(flag, _)| *flag == name).map(|(_, number)| *number);
        let overrides = priority.is_some_and(|number| self.written.contains_key(number));
        name == SITE || (FLAGS.contains(&name) && self.flag(name) != Some(true) && !overrides)
    }

    /// Returns the value of a tag. Null is treated as absent.
    fn get(&self, name: &str) -> Option<&Value> {
        self.written.get(name).filter(|value| !value.is_null())
    }

    fn flag(&self, name: &str) -> Option<bool> {
        self.get(name).and_then(parse_bool)
    }

    fn number(&self, name: &str) -> i64 {
        self.get(name).and_then(|value| parse_int(value, None)).unwrap_or(DEFAULT_PRIORITY)
    }

    fn priority(&self, flag: &str, number: &str) -> i64 {
        if self.flag(flag) == Some(true) { 0 } else { self.number(number) }
    }
}

/// Parses the `tags` section and validates the tags that have a predefined meaning.
pub(crate) fn read(section: &Section) -> Tags {
    for flag in FLAGS {
        section.flag(flag);
    }
    for (_, number) in PAIRS {
        section.integer(number, None, i64::MIN);
    }
    section.text("replicatefrom");
    warn_misspelled(section);
    let written = section.entries().iter().map(|(key, node)| (key.clone(), node.value()));
    let tags = Tags::from(written.collect::<Map<_, _>>());
    for (flag, number) in PAIRS {
        warn_conflict(section, &tags, flag, number);
    }
    tags
}

/// Warns about a custom tag that differs from a predefined tag by one character.
fn warn_misspelled(section: &Section) {
    for (key, _) in section.entries() {
        let mut known = FLAGS.into_iter().chain(PAIRS.map(|it| it.1)).chain(["replicatefrom"]);
        if let Some(name) = known.find(|name| strsim::osa_distance(key, name) == 1) {
            section.warn(key, format!("is a custom tag and has no effect; did you mean `{name}`?"));
        }
    }
}

/// Emits Patroni's warning if two tags contradict each other. The boolean tag takes precedence.
fn warn_conflict(section: &Section, tags: &Tags, flag: &str, number: &str) {
    let (Some(never), Some(_)) = (tags.flag(flag), tags.get(number)) else { return };
    let priority = tags.number(number);
    if never == (priority.cmp(&0) != Ordering::Greater) {
        return;
    }
    let flag_text = if never { "True" } else { "False" };
    let message = format!(
        "Conflicting configuration between {flag}: {flag_text} and {number}: {priority}. Defaulting to \
         {flag}: {flag_text}"
    );
    section.warn(flag, message);
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn tags(written: Value) -> Tags {
        Tags::from(&written)
    }

    /// A node with `nofailover: "true"` must not become the leader.
    /// Spec: TG-1.
    #[test]
    fn all_spellings_of_flag_are_equivalent() {
        type Asked = (&'static str, fn(&Tags) -> bool);
        let asked: [Asked; 5] = [
            ("nofailover", Tags::nofailover),
            ("nosync", Tags::nosync),
            ("clonefrom", Tags::clonefrom),
            ("noloadbalance", Tags::noloadbalance),
            ("nostream", Tags::nostream),
        ];
        for (name, ask) in asked {
            for yes in [json!(true), json!("true"), json!("On"), json!(1), json!("1"), json!("yes")]
            {
                assert!(ask(&tags(json!({ name: yes }))), "{name}: {yes}");
            }
            for no in [json!(false), json!("false"), json!("off"), json!(0), json!(null)] {
                assert!(!ask(&tags(json!({ name: no }))), "{name}: {no}");
            }
        }
    }

    /// Spec: TG-2.
    #[test]
    fn priority_applies_unless_its_flag_is_set() {
        for zero in [json!(0), json!("0"), json!(-1), json!(" 0 ")] {
            assert!(tags(json!({"failover_priority": zero})).nofailover(), "{zero}");
            assert!(tags(json!({"sync_priority": zero})).nosync(), "{zero}");
        }
        let high = tags(json!({"failover_priority": "7", "sync_priority": "3"}));
        assert_eq!((high.failover_priority(), high.sync_priority()), (7, 3));
        let both = tags(json!({"nofailover": "false", "failover_priority": 0}));
        assert!(!both.nofailover());
        let never = tags(json!({"nofailover": "true", "failover_priority": 2}));
        assert!(never.nofailover() && never.failover_priority() == 0);
        assert_eq!(tags(json!({})).failover_priority(), 1);
        let nulls = tags(json!({"nofailover": null, "failover_priority": "0"}));
        assert!(nulls.nofailover());
    }

    /// Spec: TG-3.
    #[test]
    fn displayed_tags_omit_disabled_flags() {
        let shown = |written: Value| Value::Object(tags(written).shown());
        let idle = json!({"nofailover": false, "noloadbalance": "false", "nosync": false,
            "clonefrom": false, "nostream": null, "rack": "a", "mine": false});
        assert_eq!(shown(idle), json!({"rack": "a", "mine": false}));
        let overriding = json!({"nofailover": false, "failover_priority": "2"});
        assert_eq!(shown(overriding.clone()), overriding);
        let text = json!({"nofailover": "true", "rack": "7"});
        assert_eq!(shown(text.clone()), text);
    }

    #[test]
    fn replicatefrom_accepts_numeric_member_name() {
        let follows = |name: Value| tags(json!({ "replicatefrom": name })).replicatefrom();
        assert_eq!(follows(json!(5)).as_deref(), Some("5"));
        assert_eq!(follows(json!("n2")).as_deref(), Some("n2"));
        assert_eq!(follows(json!("")), None);
    }
}
