//! Applies the `PATRONI_*` environment variables, which override the configuration file.
use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::Value;

use super::diagnostics::{Fault, Place, Report};
use super::tree::{Kind, Node};
use super::{characters, ignored_keys, yaml};
use crate::config::value::scalar::parse_bool;

/// The syntax of a variable's value.
#[derive(Clone, Copy, PartialEq)]
enum Shape {
    Text,
    /// `a,b` or a YAML list.
    List,
    /// `{k: v}` or bare `k: v` (also `k: v, l: w`).
    Map,
    /// A log line template, or the field list for JSON logs. The brackets of the list are optional.
    Format,
}

/// Each variable, without the prefix, with the configuration key that it sets.
const VARIABLES: &[(&str, &str, Shape)] = &[
    ("NAME", "name", Shape::Text),
    ("SCOPE", "scope", Shape::Text),
    ("SITE", "site", Shape::Text),
    ("NAMESPACE", "namespace", Shape::Text),
    ("THREAD_POOL_SIZE", "thread_pool_size", Shape::Text),
    ("THREAD_STACK_SIZE", "thread_stack_size", Shape::Text),
    ("LOGLEVEL", "log.level", Shape::Text),
    ("LOGFORMAT", "log.format", Shape::Format),
    ("LOG_DATEFMT", "log.dateformat", Shape::Text),
    ("LOG_TYPE", "log.type", Shape::Text),
    ("LOG_LEVEL", "log.level", Shape::Text),
    ("LOG_FORMAT", "log.format", Shape::Format),
    ("LOG_DATEFORMAT", "log.dateformat", Shape::Text),
    ("LOG_TRACEBACK_LEVEL", "log.traceback_level", Shape::Text),
    ("LOG_STATIC_FIELDS", "log.static_fields", Shape::Map),
    ("LOG_MAX_QUEUE_SIZE", "log.max_queue_size", Shape::Text),
    ("LOG_LOGGERS", "log.loggers", Shape::Map),
    ("LOG_DEDUPLICATE_HEARTBEAT_LOGS", "log.deduplicate_heartbeat_logs", Shape::Text),
    ("LOG_DIR", "log.dir", Shape::Text),
    ("LOG_FILE_SIZE", "log.file_size", Shape::Text),
    ("LOG_FILE_NUM", "log.file_num", Shape::Text),
    ("LOG_MODE", "log.mode", Shape::Text),
    ("RESTAPI_LISTEN", "restapi.listen", Shape::Text),
    ("RESTAPI_CONNECT_ADDRESS", "restapi.connect_address", Shape::Text),
    ("RESTAPI_CERTFILE", "restapi.certfile", Shape::Text),
    ("RESTAPI_KEYFILE", "restapi.keyfile", Shape::Text),
    ("RESTAPI_KEYFILE_PASSWORD", "restapi.keyfile_password", Shape::Text),
    ("RESTAPI_CAFILE", "restapi.cafile", Shape::Text),
    ("RESTAPI_CIPHERS", "restapi.ciphers", Shape::Text),
    ("RESTAPI_VERIFY_CLIENT", "restapi.verify_client", Shape::Text),
    ("RESTAPI_HTTP_EXTRA_HEADERS", "restapi.http_extra_headers", Shape::Map),
    ("RESTAPI_HTTPS_EXTRA_HEADERS", "restapi.https_extra_headers", Shape::Map),
    ("RESTAPI_ALLOWLIST", "restapi.allowlist", Shape::List),
    ("RESTAPI_ALLOWLIST_INCLUDE_MEMBERS", "restapi.allowlist_include_members", Shape::Text),
    ("RESTAPI_SERVER_TOKENS", "restapi.server_tokens", Shape::Text),
    ("RESTAPI_THREAD_POOL_SIZE", "restapi.thread_pool_size", Shape::Text),
    ("RESTAPI_REQUEST_QUEUE_SIZE", "restapi.request_queue_size", Shape::Text),
    ("RESTAPI_USERNAME", "restapi.authentication.username", Shape::Text),
    ("RESTAPI_PASSWORD", "restapi.authentication.password", Shape::Text),
    ("CTL_INSECURE", "ctl.insecure", Shape::Text),
    ("CTL_CACERT", "ctl.cacert", Shape::Text),
    ("CTL_CERTFILE", "ctl.certfile", Shape::Text),
    ("CTL_KEYFILE", "ctl.keyfile", Shape::Text),
    ("CTL_KEYFILE_PASSWORD", "ctl.keyfile_password", Shape::Text),
    ("CTL_USERNAME", "ctl.authentication.username", Shape::Text),
    ("CTL_PASSWORD", "ctl.authentication.password", Shape::Text),
    ("POSTGRESQL_LISTEN", "postgresql.listen", Shape::Text),
    ("POSTGRESQL_CONNECT_ADDRESS", "postgresql.connect_address", Shape::Text),
    ("POSTGRESQL_PROXY_ADDRESS", "postgresql.proxy_address", Shape::Text),
    ("POSTGRESQL_CONFIG_DIR", "postgresql.config_dir", Shape::Text),
    ("POSTGRESQL_DATA_DIR", "postgresql.data_dir", Shape::Text),
    ("POSTGRESQL_PGPASS", "postgresql.pgpass", Shape::Text),
    ("POSTGRESQL_BIN_DIR", "postgresql.bin_dir", Shape::Text),
    ("RAFT_DATA_DIR", "raft.data_dir", Shape::Text),
    ("RAFT_SELF_ADDR", "raft.self_addr", Shape::Text),
    ("RAFT_BIND_ADDR", "raft.bind_addr", Shape::Text),
    ("RAFT_PARTNER_ADDRS", "raft.partner_addrs", Shape::List),
    ("RAFT_PASSWORD", "raft.password", Shape::Text),
    ("RAFT_MIN_TIMEOUT", "raft.min_timeout", Shape::Text),
    ("RAFT_MAX_TIMEOUT", "raft.max_timeout", Shape::Text),
    ("RAFT_CONNECTION_TIMEOUT", "raft.connection_timeout", Shape::Text),
    ("RAFT_APPEND_ENTRIES_PERIOD", "raft.append_entries_period", Shape::Text),
    ("RAFT_CONNECTION_RETRY_TIME", "raft.connection_retry_time", Shape::Text),
    ("RAFT_LEADER_FALLBACK_TIMEOUT", "raft.leader_fallback_timeout", Shape::Text),
];

/// Accounts whose credentials and libpq keywords may come from the environment.
const USERS: [&str; 3] = ["superuser", "replication", "rewind"];

/// The binaries in `postgresql.bin_name`.
const PROGRAMS: [&str; 7] =
    ["pg_ctl", "initdb", "pg_controldata", "pg_basebackup", "postgres", "pg_isready", "pg_rewind"];

/// Applies every known variable in `env` to `tree`. An empty variable is treated as unset.
pub fn apply(tree: &mut Node, env: &BTreeMap<String, String>, report: &Report) {
    for (suffix, path, shape) in VARIABLES {
        set(tree, env, suffix, path, *shape, report);
    }
    for user in USERS {
        for keyword in ["username", "password"].into_iter().chain(crate::config::LIBPQ_KEYWORDS) {
            let suffix = format!("{}_{}", user.to_uppercase(), keyword.to_uppercase());
            let path = format!("postgresql.authentication.{user}.{keyword}");
            set(tree, env, &suffix, &path, Shape::Text, report);
        }
    }
    for program in PROGRAMS {
        let suffix = format!("POSTGRESQL_BIN_{}", program.to_uppercase());
        let path = format!("postgresql.bin_name.{program}");
        set(tree, env, &suffix, &path, Shape::Text, report);
    }
    warn_unknown_variables(env, report);
}

/// Prefixes of the variables for Patroni's DCS types.
const STORES: [&str; 6] = ["ETCD", "CONSUL", "ZOOKEEPER", "EXHIBITOR", "KUBERNETES", "DCS_"];

/// Warns about `PATRONI_*` variables that have no effect, and rejects those for Citus.
fn warn_unknown_variables(env: &BTreeMap<String, String>, report: &Report) {
    let known: Vec<String> = known_names().collect();
    for (variable, value) in env {
        let Some(suffix) = variable.strip_prefix("PATRONI_") else { continue };
        if known.iter().any(|name| name == suffix) {
            continue;
        }
        let source: Arc<str> = Arc::from(format!("environment variable {variable}"));
        if suffix.starts_with("CITUS_") && !value.is_empty() {
            report.fault(Fault::new(&Place::new(&source, None), "citus", ignored_keys::CITUS));
            continue;
        }
        let scored = known.iter().map(|name| (strsim::jaro_winkler(suffix, name), name));
        let nearest = scored.max_by(|a, b| a.0.total_cmp(&b.0)).filter(|(score, _)| *score > 0.85);
        let registers = suffix == "CONSUL_REGISTER_SERVICE"
            && parse_bool(&Value::from(value.as_str())) == Some(true);
        let message = match nearest {
            _ if registers => ignored_keys::REGISTERS_SERVICE.to_string(),
            _ if STORES.iter().any(|store| suffix.starts_with(store)) => {
                "is accepted and unused: Surus stores the cluster state itself".to_string()
            }
            Some((_, name)) => format!("has no effect; did you mean PATRONI_{name}?"),
            None => "has no effect in Surus and can be removed".to_string(),
        };
        report.warn(Fault::new(&Place::new(&source, None), "", message));
    }
}

fn known_names() -> impl Iterator<Item = String> {
    let keywords = || ["username", "password"].into_iter().chain(crate::config::LIBPQ_KEYWORDS);
    let users = USERS.iter().flat_map(move |user| keywords().map(move |k| format!("{user}_{k}")));
    let programs = PROGRAMS.iter().map(|program| format!("postgresql_bin_{program}"));
    let variables = VARIABLES.iter().map(|(suffix, ..)| suffix.to_string());
    variables.chain(users.chain(programs).map(|name| name.to_uppercase()))
}

fn set(
    tree: &mut Node,
    env: &BTreeMap<String, String>,
    suffix: &str,
    path: &str,
    shape: Shape,
    report: &Report,
) {
    let variable = format!("PATRONI_{suffix}");
    let Some(text) = env.get(&variable).filter(|text| !text.is_empty()) else { return };
    let source: Arc<str> = Arc::from(format!("environment variable {variable}"));
    let keys: Vec<&str> = path.split('.').collect();
    characters::check_value(text, &Place::new(&source, None), path, report);
    match node_of(text, shape, &source) {
        Some(node) => tree.set(&keys, node),
        None => report.fault(Fault::new(
            &Place::new(&source, None),
            path,
            "must be a map; write {key: value}",
        )),
    }
}

fn node_of(text: &str, shape: Shape, source: &Arc<str>) -> Option<Node> {
    match shape {
        Shape::Format if !text.contains("%(") => {
            let bare = format!("[{text}]");
            let whole = if text.contains('[') || text.starts_with('-') { text } else { &bare };
            Some(yaml(whole, source).unwrap_or_else(|| scalar(text, source)))
        }
        Shape::Text | Shape::Format => Some(scalar(text, source)),
        Shape::List => Some(list(text, source)),
        Shape::Map => {
            let braced = format!("{{{text}}}");
            [text, braced.as_str()]
                .into_iter()
                .find_map(|attempt| yaml(attempt, source).filter(is_full_map))
        }
    }
}

/// Returns true for a map in which every key has a value. `{x}` is a valid YAML map, but is never
/// intended as one.
fn is_full_map(node: &Node) -> bool {
    matches!(&node.kind, Kind::Map(entries) if entries.iter().all(|(_, value)| !value.is_null()))
}

fn scalar(text: &str, source: &Arc<str>) -> Node {
    Node::from_value(&Value::from(text), source)
}

fn list(text: &str, source: &Arc<str>) -> Node {
    let trimmed = text.trim();
    let yaml_list = trimmed.starts_with('[') || trimmed.starts_with("- ");
    let parsed = if yaml_list { yaml(text, source) } else { None };
    parsed.filter(|node| matches!(node.kind, Kind::List(_))).unwrap_or_else(|| {
        let parts = text.split(',').map(|part| part.trim().trim_matches(['"', '\'']));
        let items = parts.filter(|p| !p.is_empty()).map(|p| scalar(p, source)).collect();
        Node { place: Place::new(source, None), kind: Kind::List(items) }
    })
}

/// Parses a variable as YAML. Line numbers are dropped, because they are meaningless here.
fn yaml(text: &str, source: &Arc<str>) -> Option<Node> {
    let node = yaml::parse(source, text, &Report::default()).ok()?;
    Some(Node::from_value(&node.value(), source)).filter(|node| !node.is_null())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn applied(file: Value, pairs: &[(&str, &str)]) -> (Value, Vec<String>) {
        let report = Report::default();
        let mut tree = Node::from_value(&file, &Arc::from("f"));
        let env = pairs.iter().map(|(k, v)| (k.to_string(), v.to_string())).collect();
        apply(&mut tree, &env, &report);
        (tree.value(), report.finish().0.iter().map(Fault::to_string).collect())
    }

    #[test]
    fn environment_overrides_file() {
        let (value, faults) = applied(
            json!({"scope": "a", "postgresql": {"listen": "x:1"}}),
            &[
                ("PATRONI_SCOPE", "b"),
                ("PATRONI_NAME", ""),
                ("PATRONI_REPLICATION_PASSWORD", "p:#x"),
                ("PATRONI_POSTGRESQL_BIN_PG_CTL", "pg_ctl15"),
            ],
        );
        let expected = json!({"scope": "b", "postgresql": {"listen": "x:1",
            "authentication": {"replication": {"password": "p:#x"}},
            "bin_name": {"pg_ctl": "pg_ctl15"}}});
        assert_eq!((value, faults), (expected, vec![]));
    }

    /// A mistake in the table would store a value, such as an address or a password, under the
    /// wrong key.
    #[test]
    fn each_variable_sets_its_matching_key() {
        for (variable, ..) in VARIABLES {
            let name = format!("PATRONI_{variable}");
            let (tree, _) = applied(json!({}), &[(name.as_str(), "{x: y}")]);
            let (mut keys, mut place) = (Vec::new(), &tree);
            while let Some((key, inner)) = place.as_object().and_then(|map| map.iter().next())
                && key != "x"
            {
                keys.extend((key != "authentication").then(|| key.to_uppercase()));
                place = inner;
            }
            // Legacy variable names.
            let own = variable.replace("DATEFMT", "DATEFORMAT");
            let own = own.replace("LOGL", "LOG_L").replace("LOGF", "LOG_F");
            assert_eq!(keys.join("_"), own);
        }
    }

    #[test]
    fn unused_variables_cause_warnings() {
        let report = Report::default();
        let mut tree = Node::from_value(&json!({}), &Arc::from("f"));
        let names = [
            "PATRONI_NAEM",
            "PATRONI_ETCD3_HOSTS",
            "PATRONI_SCOPE",
            "HOME",
            "PATRONI_REPLICATION_SSLMODE",
            "PATRONI_QWERTZ",
        ];
        let env = names.iter().map(|name| (name.to_string(), "x".to_string())).collect();
        apply(&mut tree, &env, &report);
        let warned: Vec<String> = report.finish().1.iter().map(Fault::to_string).collect();
        assert_eq!(warned.len(), 3, "{warned:?}");
        assert!(warned.iter().any(|w| w.contains("PATRONI_NAEM") && w.contains("PATRONI_NAME?")));
    }

    #[test]
    fn lists_and_maps_accept_both_syntaxes() {
        for text in ["a:1,b:2", "['a:1', \"b:2\"]", "'a:1','b:2'", "- a:1\n- b:2"] {
            let (value, _) = applied(json!({}), &[("PATRONI_RAFT_PARTNER_ADDRS", text)]);
            assert_eq!(value["raft"]["partner_addrs"], json!(["a:1", "b:2"]), "{text}");
        }
        for text in ["{a: b, c: d}", "a: b, c: d"] {
            let (value, _) = applied(json!({}), &[("PATRONI_RESTAPI_HTTP_EXTRA_HEADERS", text)]);
            assert_eq!(value["restapi"]["http_extra_headers"], json!({"a": "b", "c": "d"}));
        }
        let format = |text: &str| {
            let (value, _) = applied(json!({}), &[("PATRONI_LOG_FORMAT", text)]);
            value["log"]["format"].clone()
        };
        for text in ["message, {levelname: level}", "[message, {levelname: level}]"] {
            assert_eq!(format(text), json!(["message", {"levelname": "level"}]), "{text}");
        }
        assert_eq!(format("[%(levelname)s] %(message)s"), "[%(levelname)s] %(message)s");
        let (_, faults) = applied(json!({}), &[("PATRONI_RESTAPI_HTTP_EXTRA_HEADERS", "x")]);
        assert!(faults[0].starts_with("environment variable PATRONI_RESTAPI_HTTP_EXTRA_HEADERS"));
    }
}
