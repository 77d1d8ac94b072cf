//! Warns about configuration keys that have no effect. A misplaced key gets the name of its section,
//! and a misspelled key gets the nearest known key. A Patroni key that Surus does not use is
//! reported once.
use super::diagnostics::{Fault, Report};
use super::reader::Section;
use super::tree::{Kind, Node, join};
use super::{ignored_keys, misplaced_keys};
use crate::config::keys;
use crate::config::section::postgresql_parse::FROM_LOCAL;
use crate::config::value::scalar::python_truth;
use crate::postgres::guc::managed::is_from_local;

/// Patroni's DCS types and extensions, which Surus does not use.
pub(super) const STORES: [&str; 7] =
    ["etcd", "etcd3", "consul", "zookeeper", "exhibitor", "kubernetes", "mpp"];

/// The number of keys of a section that are compared with the known keys. The comparison is slow,
/// and a longer section is usually generated.
const ADVISED_KEYS_MAX: usize = 200;
const WITHOUT_ADVICE: &str = "has no effect here";

/// Warns about every key under `postgresql` in the dynamic configuration that no node reads. Uses
/// the same table as the check of the local file.
pub fn check_dynamic(postgresql: &Section) {
    let path = "postgresql";
    for (at, (key, node)) in postgresql.entries().iter().enumerate() {
        let warning = match () {
            () if is_dynamic(key) || node.is_null() => continue,
            () if is_unused(path, key) => ignored_keys::warning(path, key),
            () if is_read(path, key) || node.get("command").is_some() => LOCAL_ONLY_WARNING.into(),
            () => unknown_dynamic(path, (at, key), known_in(path)),
        };
        postgresql.warn(key, warning);
    }
    if let Some(Kind::Map(entries)) = postgresql.get("parameters").map(|node| &node.kind) {
        for (name, _) in entries.iter().filter(|(name, _)| is_from_local(name)) {
            postgresql.warn("parameters", format!("`{name}` {FROM_LOCAL}"));
        }
    }
    let callbacks = postgresql.get("callbacks").map(|node| &node.kind);
    let path = "postgresql.callbacks";
    if let Some(Kind::Map(entries)) = callbacks {
        for (at, (key, _)) in entries.iter().filter(|(key, _)| !is_read(path, key)).enumerate() {
            let warning = unknown_dynamic(path, (at, key), known_in(path));
            postgresql.warn("callbacks", format!("`{key}` {warning}"));
        }
    }
}

const LOCAL_ONLY_WARNING: &str =
    "belongs in each node's configuration file and is ignored here; remove it";

/// Warns about every key in `tree` that has no effect.
pub fn check(tree: &Node, report: &Report) {
    walk(tree, "", report);
}

fn walk(node: &Node, path: &str, report: &Report) {
    let Kind::Map(entries) = &node.kind else { return };
    if keys::names_in(path).next().is_none() {
        return;
    }
    for (at, (key, child)) in entries.iter().enumerate() {
        let here = join(path, key);
        match () {
            () if is_read(path, key) => walk(child, &here, report),
            () if is_unused(path, key) => {
                report.warn(Fault::new(&child.place, &here, ignored_keys::warning(path, key)));
            }
            () if path.is_empty() && STORES.contains(&key.as_str()) => {
                let message =
                    "is accepted and unused: Surus stores the cluster state itself (section raft)";
                report.warn(Fault::new(&child.place, &here, message));
                warn_consul_registration(&here, child, report);
            }
            () if path.is_empty() && key == "citus" => {
                if truth(child) {
                    report.fault(Fault::new(&child.place, &here, ignored_keys::CITUS));
                }
            }
            () if is_custom_method(path, child) => {}
            () if at >= ADVISED_KEYS_MAX => {
                report.warn(Fault::new(&child.place, &here, WITHOUT_ADVICE))
            }
            () => report.warn(Fault::new(&child.place, &here, unknown(path, key))),
        }
    }
}

/// Warns about `consul.register_service`, because clients may still depend on Consul.
fn warn_consul_registration(path: &str, store: &Node, report: &Report) {
    let key = "register_service";
    if let Some(node) = store.get(key).filter(|node| path == "consul" && truth(node)) {
        report.warn(Fault::new(&node.place, &join(path, key), ignored_keys::REGISTERS_SERVICE));
    }
}

fn truth(node: &Node) -> bool {
    python_truth(&node.value())
}

/// Returns true for the section of a custom method, whose name the operator chooses.
fn is_custom_method(path: &str, node: &Node) -> bool {
    matches!(path, "bootstrap" | "postgresql") && node.get("command").is_some()
}

fn is_read(path: &str, key: &str) -> bool {
    keys::names_in(path).any(|name| name == key)
}

fn is_unused(path: &str, key: &str) -> bool {
    ignored_keys::keys(path).any(|name| name == key)
}

/// Returns true for a key of `postgresql` that is valid in the dynamic configuration.
fn is_dynamic(key: &str) -> bool {
    keys::dynamic_setting(key).is_some()
}

fn known_in(path: &str) -> impl Iterator<Item = &'static str> {
    keys::names_in(path).chain(ignored_keys::keys(path))
}

/// Returns the warning for a key that is unknown in the section `path` of a node's file.
fn unknown(path: &str, key: &str) -> String {
    message(path, key, known_in(path), misplaced_keys::in_file(path, key))
}

/// Returns the warning for a key of the section `path` of the dynamic configuration that is not in
/// `known`. `at` is the number of keys before it.
pub fn unknown_dynamic<'a>(
    path: &str,
    (at, key): (usize, &str),
    known: impl Iterator<Item = &'a str>,
) -> String {
    if at >= ADVISED_KEYS_MAX {
        return WITHOUT_ADVICE.into();
    }
    message(path, key, known, misplaced_keys::in_dynamic(path, key))
}

/// Formats a warning. `place` is the advice for a key that is valid in another section.
fn message<'a>(
    path: &str,
    key: &str,
    known: impl Iterator<Item = &'a str>,
    place: Option<String>,
) -> String {
    match (place, nearest(key, known)) {
        (Some(place), Some(name)) => {
            format!("has no effect here; {place}, unless you mean `{name}`")
        }
        (Some(place), None) => format!("has no effect here; {place}"),
        (None, Some(name)) => format!("is unknown and has no effect; did you mean `{name}`?"),
        (None, None) if path == "postgresql" => String::from(
            "is unknown and has no effect; put it below `parameters` if it is a PostgreSQL parameter",
        ),
        (None, None) => String::from("is unknown and has no effect; remove it"),
    }
}

/// Returns the known key that is most similar to `key`, unless none is similar.
fn nearest<'a>(key: &str, known: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    // One wrong letter in a short key such as `ttl` gives a low Jaro-Winkler score.
    let similarity = |name| match strsim::osa_distance(key, name) {
        1 => 1.0,
        _ => strsim::jaro_winkler(key, name),
    };
    // A very long key is not a typo, and comparing it would slow down every `GET /config`.
    let scored = known.filter(|_| key.len() <= 100).map(|name| (similarity(name), name));
    let nearest = scored.max_by(|a, b| a.0.total_cmp(&b.0)).filter(|(score, _)| *score > 0.8);
    nearest.map(|(_, name)| name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;

    fn warnings(text: &str) -> Vec<String> {
        let report = Report::default();
        let node = crate::config::parse::yaml::parse(&Arc::from("f"), text, &report).expect("YAML");
        check(&node, &report);
        report.finish().1.iter().map(Fault::to_string).collect()
    }

    #[test]
    fn misspelled_key_is_reported_with_suggestion_and_line() {
        let found = warnings("scope: a\npostgresql:\n  data_dri: /x\n  xyzzy: 1\n");
        let expected = [
            "f:3: postgresql.data_dri: is unknown and has no effect; did you mean `data_dir`?",
            "f:4: postgresql.xyzzy: is unknown and has no effect; put it below `parameters` if it \
             is a PostgreSQL parameter",
        ];
        assert_eq!(found, expected);
    }

    #[test]
    fn every_key_of_long_section_is_reported() {
        let text: String = (0..1000).map(|n| format!("scope{n}: 1\n")).collect();
        let found = warnings(&text);
        assert!(found[0].ends_with("did you mean `scope`?"), "{}", found[0]);
        assert_eq!((found.len(), &*found[999]), (1000, "f:1000: scope999: has no effect here"));
    }

    #[test]
    fn short_key_with_one_wrong_letter_gets_suggestion() {
        let dynamic = crate::config::Dynamic::from_value(Some(&serde_json::json!({"tll": 10})));
        assert!(dynamic.warnings[0].ends_with("did you mean `ttl`?"), "{:?}", dynamic.warnings);
    }

    /// An operator who is advised to remove such a key would lose the setting. Source:
    /// patroni/patroni#1147, patroni/patroni#1703.
    #[test]
    fn misplaced_key_warning_names_correct_section() {
        let text = "pg_hba: [x]\npostgresql: {max_connections: 9}\nwatchdog: {xyzzy: 1}\n";
        let found = warnings(text);
        let places = ["below `postgresql`", "below `parameters`", "remove it"];
        assert_eq!(found.len(), 3);
        assert!(
            found.iter().zip(places).all(|(warning, place)| warning.contains(place)),
            "{found:?}"
        );
    }

    #[test]
    fn other_dcs_sections_are_accepted_and_unused() {
        let found = warnings("etcd3:\n  hosts: [a]\nthread_pool_size: 7\n");
        assert!(found[0].starts_with("f:1: etcd3: is accepted and unused"));
        assert!(found[1].starts_with("f:3: thread_pool_size: is a Patroni setting"));
    }

    /// Spec: CK-7.
    #[test]
    fn consul_register_service_causes_warning() {
        let found = warnings("consul:\n  host: a\n  register_service: true\n");
        let named =
            found.iter().find(|warning| warning.starts_with("f:3: consul.register_service: "));
        assert!(named.is_some_and(|warning| warning.contains("GET /primary")), "{found:?}");
        assert_eq!(warnings("consul:\n  register_service: false\n").len(), 1);
    }

    #[test]
    fn user_defined_keys_cause_no_warning() {
        let text = "tags: {any: 1}\nbootstrap:\n  dcs: {x: 1}\n  pitr: {command: c, a: b}\n\
                    postgresql:\n  parameters: {a.b: c}\n  wal_e: {command: x}\n";
        assert_eq!(warnings(text), Vec::<String>::new());
    }
}
