//! Warns about configuration keys that have no effect. A misspelled key gets a suggestion of the
//! nearest known key, and a Patroni key that Surus does not use is reported once.
use super::diagnostics::{Fault, Report};
use super::ignored_keys;
use super::reader::Section;
use super::tree::{Kind, Node, join};
use crate::config::section::by_role::without_role;
use crate::config::section::postgresql_parse::FROM_LOCAL;
use crate::config::value::scalar::python_truth;
use crate::postgres::guc::managed::is_from_local;

/// How a known key is used.
#[derive(Clone, Copy, PartialEq)]
enum Use {
    /// The key is read, and a map below it has separate rows in the table.
    Read,
    /// The key is read, and any key below it is allowed.
    Open,
    /// A Patroni key that is accepted but has no effect. See [`super::ignored_keys`].
    Unused,
}

/// Patroni's DCS types and extensions, which Surus does not use.
pub(super) const STORES: [&str; 7] =
    ["etcd", "etcd3", "consul", "zookeeper", "exhibitor", "kubernetes", "mpp"];

const ROWS: &[(&str, Use, &str)] = &[
    (
        "",
        Use::Read,
        "scope namespace name log restapi ctl raft bootstrap postgresql tags watchdog security",
    ),
    ("", Use::Read, "site"),
    ("", Use::Read, "pgbouncer"),
    ("pgbouncer", Use::Read, "admin password file"),
    ("pgbouncer", Use::Open, "databases"),
    ("log", Use::Read, "level type dir file_size file_num mode format dateformat"),
    ("log", Use::Open, "static_fields"),
    (
        "restapi",
        Use::Read,
        "listen connect_address authentication allowlist allowlist_include_members server_tokens \
         verify_client certfile keyfile keyfile_password cafile ciphers plain",
    ),
    ("restapi", Use::Open, "http_extra_headers https_extra_headers users"),
    ("restapi.authentication", Use::Read, "username password"),
    ("ctl", Use::Read, "authentication insecure cacert certfile keyfile keyfile_password"),
    ("ctl.authentication", Use::Read, "username password"),
    (
        "raft",
        Use::Read,
        "data_dir self_addr bind_addr partner_addrs password password_previous token token_file insecure voters_max tls",
    ),
    ("raft.tls", Use::Read, "certfile keyfile keyfile_password cafile"),
    ("bootstrap", Use::Open, "dcs initdb"),
    (
        "bootstrap",
        Use::Read,
        "method methods pg_hba post_bootstrap post_init users method_timeout recovery_timeout \
         post_bootstrap_timeout",
    ),
    (
        "postgresql",
        Use::Read,
        "listen connect_address proxy_address data_dir config_dir database bin_dir bin_name pgpass authentication \
         config_base_name pg_hba pg_ident custom_conf use_unix_socket use_pg_rewind callbacks pre_promote \
         remove_data_directory_on_rewind_failure remove_data_directory_on_diverged_timelines \
         before_stop create_replica_methods create_replica_method use_slots krbsrvname \
         callbacks_mode pg_ctl_timeout name pg_hba_primary \
         pg_hba_replica pg_hba_standby_leader pg_ident_primary pg_ident_replica \
         pg_ident_standby_leader",
    ),
    (
        "postgresql",
        Use::Open,
        "parameters recovery_conf basebackup delta rewind parameters_primary parameters_replica \
         parameters_standby_leader",
    ),
    (
        "postgresql.bin_name",
        Use::Read,
        "pg_ctl initdb pg_controldata pg_basebackup postgres pg_isready pg_rewind",
    ),
    ("postgresql.authentication", Use::Read, "superuser replication rewind"),
    ("postgresql.callbacks", Use::Read, "on_start on_stop on_restart on_reload on_role_change"),
    ("watchdog", Use::Read, "mode driver device safety_margin"),
    ("security", Use::Read, "remote_commands"),
];

/// The keys of `postgresql` that are valid in the dynamic configuration.
const DYNAMIC: [&str; 13] = [
    "parameters",
    "pg_hba",
    "pg_ident",
    "recovery_conf",
    "use_pg_rewind",
    "use_slots",
    "remove_data_directory_on_rewind_failure",
    "remove_data_directory_on_diverged_timelines",
    "callbacks",
    "callbacks_mode",
    "pre_promote",
    "before_stop",
    "pg_ctl_timeout",
];

/// Warns about every key under `postgresql` in the dynamic configuration that no node reads. Uses
/// the same table as the check of the local file.
pub fn check_dynamic(postgresql: &Section) {
    if postgresql.entries().is_empty() {
        return; // avoids building the table below
    }
    let known = names("postgresql");
    for (key, node) in postgresql.entries() {
        let usage = known.iter().find(|(name, _)| name == key).map(|(_, usage)| *usage);
        match usage {
            _ if DYNAMIC.contains(&without_role(key)) || node.is_null() => {}
            Some(Use::Unused) => postgresql.warn(key, ignored_keys::warning("postgresql", key)),
            Some(Use::Read | Use::Open) => postgresql.warn(key, LOCAL_ONLY_WARNING),
            None if node.get("command").is_some() => postgresql.warn(key, LOCAL_ONLY_WARNING),
            None => postgresql.warn(key, unknown("postgresql", key, &known)),
        }
    }
    if let Some(Kind::Map(entries)) = postgresql.get("parameters").map(|node| &node.kind) {
        for (name, _) in entries.iter().filter(|(name, _)| is_from_local(name)) {
            postgresql.warn("parameters", format!("`{name}` {FROM_LOCAL}"));
        }
    }
    let callbacks = postgresql.get("callbacks").map(|node| &node.kind);
    let path = "postgresql.callbacks";
    let known = names(path);
    if let Some(Kind::Map(entries)) = callbacks {
        for (key, _) in entries.iter().filter(|(key, _)| known.iter().all(|(it, _)| it != key)) {
            postgresql.warn("callbacks", format!("`{key}` {}", unknown(path, key, &known)));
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
    let known = names(path);
    if known.is_empty() {
        return;
    }
    for (key, child) in entries {
        let here = join(path, key);
        match known.iter().find(|(name, _)| name == key).map(|(_, usage)| *usage) {
            Some(Use::Read) => walk(child, &here, report),
            Some(Use::Open) => {}
            Some(Use::Unused) => {
                report.warn(Fault::new(&child.place, &here, ignored_keys::warning(path, key)));
            }
            None if path.is_empty() && STORES.contains(&key.as_str()) => {
                let message =
                    "is accepted and unused: Surus stores the cluster state itself (section raft)";
                report.warn(Fault::new(&child.place, &here, message));
                warn_consul_registration(&here, child, report);
            }
            None if path.is_empty() && key == "citus" => {
                if truth(child) {
                    report.fault(Fault::new(&child.place, &here, ignored_keys::CITUS));
                }
            }
            None if is_custom_method(path, child) => {}
            None => report.warn(Fault::new(&child.place, &here, unknown(path, key, &known))),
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

fn names(path: &str) -> Vec<(String, Use)> {
    if path.starts_with("postgresql.authentication.") {
        let keywords = ["username", "password"].into_iter().chain(crate::config::LIBPQ_KEYWORDS);
        return keywords.map(|name| (name.to_string(), Use::Read)).collect();
    }
    let rows = ROWS.iter().filter(|(section, ..)| *section == path);
    let read = rows
        .flat_map(|(_, usage, names)| names.split_whitespace().map(|n| (n.to_string(), *usage)));
    read.chain(ignored_keys::keys(path).map(|name| (name.to_string(), Use::Unused))).collect()
}

fn unknown(path: &str, key: &str, known: &[(String, Use)]) -> String {
    let known = known.iter().map(|(name, _)| name.as_str());
    match path {
        "" => top_level_key_message(key, known),
        "postgresql" | "bootstrap" if ["watchdog", "tags", "restapi", "log"].contains(&key) => {
            "has no effect here; remove its indentation, because it is a top-level key".to_string()
        }
        "postgresql" => {
            nearest(key, known, "put it below `parameters` if it is a PostgreSQL parameter")
        }
        _ => unknown_key_message(key, known),
    }
}

/// Returns the warning for an unknown top-level key, which may belong one level deeper.
pub fn top_level_key_message<'a>(key: &str, known: impl Iterator<Item = &'a str>) -> String {
    if DYNAMIC.contains(&without_role(key)) {
        return "has no effect here; put it below `postgresql`".to_string();
    }
    unknown_key_message(key, known)
}

/// Returns the warning for a key that is not in `known`, suggesting the nearest known key.
pub fn unknown_key_message<'a>(key: &str, known: impl Iterator<Item = &'a str>) -> String {
    nearest(key, known, "remove it")
}

/// Returns the warning for an unknown key, with `remedy` as the advice if no known key is similar.
fn nearest<'a>(key: &str, known: impl Iterator<Item = &'a str>, remedy: &str) -> String {
    // One wrong letter in a short key such as `ttl` gives a low Jaro-Winkler score.
    let similarity = |name| match strsim::osa_distance(key, name) {
        1 => 1.0,
        _ => strsim::jaro_winkler(key, name),
    };
    // A very long key is not a typo, and comparing it would slow down every `GET /config`.
    let scored = known.filter(|_| key.len() <= 100).map(|name| (similarity(name), name));
    let nearest = scored.max_by(|a, b| a.0.total_cmp(&b.0)).filter(|(score, _)| *score > 0.8);
    match nearest {
        Some((_, name)) => format!("is unknown and has no effect; did you mean `{name}`?"),
        None => format!("is unknown and has no effect; {remedy}"),
    }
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
