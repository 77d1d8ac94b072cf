//! Loads a configuration from text and the environment, or returns all of its validation errors.
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use serde_json::Value;

use super::diagnostics::{Fault, Place, Report};
use super::entries::Entries;
use super::reader::Section;
use super::tree::{Kind, Node};
use super::yaml;
use super::{env, patroni_forms, unknown_keys};
use crate::config::section::{
    bootstrap_parse, daemon, log, pgbouncer, postgresql_parse, restore, site, tags,
};
use crate::config::value::password_file;
use crate::config::{Config, RestoreSettings, hba_check};
use crate::postgres::slot;

/// The result of loading a configuration: the value if it is usable, and all errors and warnings.
#[derive(Debug, Default)]
pub struct Reading {
    /// The configuration, present if and only if there are no errors.
    pub config: Option<Config>,
    /// Validation errors, sorted by location. Any error makes the configuration unusable.
    pub faults: Vec<Fault>,
    /// Warnings, sorted by location.
    pub warnings: Vec<Fault>,
}

/// Parses one file's text and applies the environment. Returns all validation errors together.
pub fn load(path: &Path, text: &str, env: &BTreeMap<String, String>) -> Result<Config, Vec<Fault>> {
    let reading = read_parts(path, &[(path.display().to_string(), text.to_string())], env);
    reading.config.ok_or(reading.faults)
}

/// Parses and merges several texts. Later texts override earlier ones, and the environment
/// overrides all. `path` is the operator's file or directory. Each part has a name for messages.
pub fn read_parts(
    path: &Path,
    parts: &[(String, String)],
    env: &BTreeMap<String, String>,
) -> Reading {
    let report = Report::default();
    let tree = complete(path, parts, env, &report).filter(|tree| {
        if tree.is_empty() {
            let message = "the configuration is empty; specify at least scope, name, restapi and \
                           raft in a *.yml file or in PATRONI_* variables";
            report.fault(Fault::new(&Place::new(&tree.place.source, None), "", message));
        }
        !tree.is_empty()
    });
    let config = tree.map(|tree| {
        unknown_keys::check(&tree, &report);
        read(path, &Section::top(&tree, &report), env)
    });
    let (faults, warnings) = report.finish();
    let invalid = BTreeSet::from_iter(faults.iter().map(|fault| fault.key.clone()));
    // A duplicate section hides keys, so it is reported before the errors that it has caused.
    let (causes, warnings): (Vec<Fault>, Vec<Fault>) = warnings.into_iter().partition(|warning| {
        let section = format!("{}.", warning.key);
        let next = invalid.range(section.clone()..).next();
        warning.message == yaml::DUPLICATE && next.is_some_and(|key| key.starts_with(&section))
    });
    let faults = [causes, faults].concat();
    let config = config.filter(|_| faults.is_empty()).map(|mut config| {
        config.warnings = warnings.iter().map(Fault::to_string).collect();
        config
    });
    Reading { config, faults, warnings }
}

/// Returns the merged texts as one value with the environment applied, or `None` on a parse error.
pub fn whole(
    path: &Path,
    parts: &[(String, String)],
    env: &BTreeMap<String, String>,
) -> Option<Value> {
    complete(path, parts, env, &Report::default()).map(|tree| tree.value())
}

/// Merges the texts, applies the password files and the environment, and rewrites older forms.
fn complete(
    path: &Path,
    parts: &[(String, String)],
    env: &BTreeMap<String, String>,
    report: &Report,
) -> Option<Node> {
    let mut tree = merged(path, parts, report)?;
    password_file::apply(&mut tree, env, report);
    env::apply(&mut tree, env, report);
    patroni_forms::normalize(&mut tree, report);
    Some(tree)
}

/// The keys and sections that a client of the cluster reads.
const CLIENT_KEYS: [&str; 8] = [
    "scope",
    "restapi.listen",
    "restapi.connect_address",
    "restapi.authentication",
    "ctl",
    "raft.data_dir",
    "raft.self_addr",
    "raft.partner_addrs",
];

/// Loads the settings that a client of the cluster needs, as [`read_parts`] does for a node.
/// Missing keys are left empty. Only invalid values of keys that the client reads are errors.
pub fn read_for_client(
    path: &Path,
    parts: &[(String, String)],
    env: &BTreeMap<String, String>,
) -> Reading {
    let report = Report::default();
    let tree = complete(path, parts, env, &report);
    let config = tree.as_ref().map(|tree| read(path, &Section::top(tree, &report), env));
    let (mut faults, _) = report.finish();
    faults.retain(|fault| tree.as_ref().is_none_or(|tree| affects_client(tree, &fault.key)));
    let mut config = config.filter(|_| faults.is_empty());
    if let Some(config) = &mut config {
        config.restapi.authentication.take_if(|own| !own.are_complete());
        config.ctl.authentication.take_if(|own| !own.are_complete());
    }
    Reading { config, faults, warnings: Vec::new() }
}

/// Returns true if `key` is present in the file and is read by a client.
fn affects_client(tree: &Node, key: &str) -> bool {
    let key = key.split('[').next().unwrap_or_default();
    // A password file may be readable only by the daemon. A client needs no password on the
    // daemon's socket.
    if key.ends_with("password_file") {
        return false;
    }
    let is_read = CLIENT_KEYS.iter().any(|read| read.starts_with(key) || key.starts_with(read));
    is_read && (key.is_empty() || key.split('.').try_fold(tree, Node::get).is_some())
}

/// Returns the password files that these texts refer to, with the paths as written.
pub fn named_password_files(parts: &[(String, String)]) -> Vec<String> {
    let tree = merged(Path::new(""), parts, &Report::default());
    tree.map(password_file::named).unwrap_or_default()
}

/// Merges all parts into one map. Returns `None` if a part cannot be parsed.
fn merged(path: &Path, parts: &[(String, String)], report: &Report) -> Option<Node> {
    let mut tree: Option<Node> = None;
    for (name, text) in parts {
        let source = Arc::from(name.as_str());
        let part = yaml::parse(&source, text, report).map_err(|fault| report.fault(fault)).ok()?;
        match (&part.kind, &mut tree) {
            (Kind::Map(_), None) => tree = Some(part),
            (Kind::Map(entries), Some(tree)) => {
                let removed =
                    entries.iter().filter(|(key, it)| it.is_null() && tree.get(key).is_some());
                for (key, node) in removed {
                    let message = "is empty, which removes the value of an earlier file; remove \
                                   the key unless that is intended";
                    report.warn(Fault::new(&node.place, key, message));
                }
                tree.merge(part);
            }
            (Kind::Scalar(Value::Null), _) if parts.len() == 1 => {}
            (Kind::Scalar(Value::Null), _) => {
                let message = "contains no configuration and is skipped";
                report.warn(Fault::new(&Place::new(&source, None), "", message));
            }
            _ => {
                let message = "the configuration must be a map of keys such as `scope: NAME`";
                report.fault(Fault::new(&part.place, "", message));
                return None;
            }
        }
    }
    let place = Place::new(&Arc::from(path.display().to_string()), None);
    Some(tree.unwrap_or(Node { place, kind: Kind::Map(Entries::default()) }))
}

fn read(path: &Path, top: &Section, env: &BTreeMap<String, String>) -> Config {
    let raft = raft(top);
    let restapi_section = top.child("restapi");
    let restapi = daemon::restapi(&restapi_section, &raft);
    daemon::check_loopback(
        &restapi_section,
        "connect_address",
        &restapi.connect_address.host,
        &raft,
    );
    let postgresql_section = top.child("postgresql");
    let postgresql = postgresql_section
        .present()
        .then(|| postgresql_parse::read(&postgresql_section, &raft, env));
    if let Some(postgresql) = &postgresql {
        let host = &postgresql.connect_address.host;
        daemon::check_loopback(&postgresql_section, "connect_address", host, &raft);
    }
    warn_empty_postgresql_section(top);
    if let Some(postgresql) = &postgresql {
        daemon::check_directories(&postgresql_section, &postgresql.data_dir, &raft.data_dir);
        hba_check::warn(top, postgresql);
    }
    let bootstrap = top.child("bootstrap");
    let pooler = top.child("pgbouncer");
    Config {
        path: path.to_path_buf(),
        scope: top.required_text("scope", "batman"),
        namespace: top.text("namespace").unwrap_or_else(|| "/service".into()),
        name: name(top, &postgresql_section),
        log: log::read(&top.child("log")),
        ctl: daemon::ctl(&top.child("ctl"), &restapi),
        restapi,
        raft,
        bootstrap: top.mentions("bootstrap").then(|| bootstrap_parse::read(&bootstrap)),
        restore: match postgresql {
            Some(_) => restore::read(&top.child("restore")),
            None => RestoreSettings::default(),
        },
        postgresql,
        pgbouncer: pooler.present().then(|| pgbouncer::read(&pooler)),
        tags: site::add_to(tags::read(&top.child("tags")), top),
        watchdog: daemon::watchdog(&top.child("watchdog")),
        refuses_commands: refuses_commands(&top.child("security")),
        warnings: Vec::new(),
    }
}

fn refuses_commands(security: &Section) -> bool {
    security.word("remote_commands", &["accept", "refuse"]).is_some_and(|word| word == "refuse")
}

/// Warns about an empty `postgresql` section, which may be a mistake and makes the node a witness.
fn warn_empty_postgresql_section(top: &Section) {
    if top.mentions("postgresql") && top.get("postgresql").is_none() {
        let message = "is empty, so this node is a witness without PostgreSQL; remove the key if that is \
             intended";
        top.warn("postgresql", message);
    }
}

fn raft(top: &Section) -> crate::config::Raft {
    let section = top.child("raft");
    if !section.present() {
        let message = "is missing; Surus keeps the cluster's state itself: add data_dir, \
                       self_addr and partner_addrs below it";
        top.fault("raft", message);
        return crate::config::Raft::default();
    }
    daemon::raft(&section)
}

/// Returns the node's name. Like Patroni, falls back to `postgresql.name`, where Spilo writes it.
fn name(top: &Section, postgresql: &Section) -> String {
    let section = match (top.get("name"), postgresql.get("name")) {
        (None, Some(_)) => postgresql,
        (Some(_), Some(_)) => {
            postgresql.warn("name", "has no effect because the top-level `name` is set; remove it");
            top
        }
        _ => top,
    };
    let name = section.required_text("name", "node1");
    if name == "__patroni_strict_sync_replica_placeholder__" {
        section.fault("name", "is a reserved name; choose another");
    }
    if name.contains(|c: char| c.is_control() || c == '/' || c == ',') {
        section.fault("name", "must not contain `/`, `,` or control characters; choose another");
    }
    if let Some(why) = slot::invalid_name_reason(&name) {
        section.fault("name", why);
    }
    name
}

#[cfg(test)]
mod tests {
    use super::*;

    fn client(text: &str) -> Result<Config, String> {
        let parts = [("f".to_owned(), text.to_owned())];
        let reading = read_for_client(Path::new("f"), &parts, &BTreeMap::new());
        let faults: Vec<String> = reading.faults.iter().map(Fault::to_string).collect();
        reading.config.ok_or(faults.join("; "))
    }

    #[test]
    fn client_accepts_incomplete_configuration() {
        let config = client("scope: a\nraft: {partner_addrs: ['10.0.0.2:1']}\n").expect("enough");
        assert_eq!((config.scope.as_str(), config.raft.partner_addrs.len()), ("a", 1));
        let unread =
            "restapi: {listen: 'h:1', authentication: {username: a, password_file: /root-only}}";
        assert_eq!(client(unread).expect("enough").restapi.authentication, None);
        let node =
            "restapi: {listen: 'h:1', authentication: {username: a}}\npostgresql: {listen: []}";
        let config = client(node).expect("enough");
        assert_eq!((config.restapi.listen.port, config.ctl.authentication), (1, None));
        for (text, expected) in [
            ("scope: [1]", "f:1: scope: must be a string, but is a list"),
            ("restapi: 5", "f:1: restapi: must be a map"),
            ("raft: {partner_addrs: 'a:b'}", "f:1: raft.partner_addrs: `a:b` is not an address"),
            (
                "restapi: {connect_address: '*:1'}",
                "f:1: restapi.connect_address: other hosts cannot",
            ),
            ("scope: 'a", "f:1"),
        ] {
            let faults = client(text).expect_err(text);
            assert!(faults.starts_with(expected), "{faults}");
        }
    }
}
