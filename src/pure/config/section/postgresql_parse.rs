//! Parses the `postgresql` section: addresses, directories, accounts and replica creation methods.
use std::collections::BTreeMap;
use std::path::PathBuf;

use serde_json::{Map, Value};

use super::account_security;
use super::by_role;
use super::daemon::{listen, reachable};
use super::delta;
use crate::config::parse::reader::Section;
use crate::config::parse::tree::{Kind, Node};
use crate::config::value::method_options::{KEEP_RECOVERY_CONF, NO_LEADER};
use crate::config::value::scalar::python_text;
use crate::config::value::tool_options::{BASEBACKUP_FORBIDDEN, REWIND_FORBIDDEN, copy_options};
use crate::config::{
    BinNames, Callbacks, DELTA, HostPort, PgUser, PostgresSettings, Postgresql, Raft,
    ReplicaMethod, SERVER_NAMES,
};
use crate::postgres::guc::managed::{is_from_local, is_owned};
use crate::postgres::guc::recovery::without_effect;

/// The name under which the host passes the default name of the superuser along with the
/// environment. It contains a space, so it cannot collide with a real variable.
pub const DEFAULT_SUPERUSER: &str = "default superuser";

/// The error for `sslpassword`. The commands that copy data would need it on their command line.
const KEY_PASSWORD_ERROR: &str = "a password-protected key is not supported; store the key without a password (openssl pkey \
     -in KEY -out KEY), make it readable only by the OS user that runs Surus, and remove this \
     setting";

/// The warning for `listen_addresses`, `port` and `cluster_name`, wherever they are set.
pub(crate) const FROM_LOCAL: &str = "has no effect because PostgreSQL gets this value from `postgresql.listen` or `scope` in each \
     node's configuration file";

pub(crate) fn read(section: &Section, raft: &Raft, env: &BTreeMap<String, String>) -> Postgresql {
    let example = "10.0.0.1:5432";
    section.required_text("listen", example);
    if section.required_text("data_dir", "/var/lib/postgresql/data").starts_with(' ') {
        section.fault("data_dir", "starts with a space; remove it");
    }
    let (listen_addresses, port) = listen(section, "listen");
    let listening = HostPort { host: listen_addresses.clone(), port };
    let connect = section.address("connect_address", 5432);
    let users = section.child("authentication");
    let service = section.text("krbsrvname").filter(|name| !name.is_empty());
    let use_unix_socket = section.flag("use_unix_socket").unwrap_or(false);
    let user = |role: &str, example: &str| {
        let account = users.child(role);
        let username = match role {
            "superuser" => account.filled_text("username").unwrap_or_else(|| {
                env.get(DEFAULT_SUPERUSER).map_or(example, String::as_str).to_owned()
            }),
            _ => account.required_text("username", example),
        };
        let mut user = user(&account, username);
        match role {
            "superuser" => account_security::check_superuser(&account, &user, use_unix_socket),
            _ => account_security::check_libpq_account(&account, &user),
        }
        // libpq takes `krbsrvname` per connection, but Patroni sets it once for all accounts.
        user.options.extend(service.clone().map(|name| (String::from("krbsrvname"), name)));
        user
    };
    warn_managed_parameters(&section.child("parameters"));
    if section.get("use_slots").is_some() {
        section.warn("use_slots", "has no effect here; set it in the dynamic configuration");
    }
    let listed = methods(section);
    Postgresql {
        connect_address: reachable(section, connect, &listening, raft, example),
        proxy_address: section.address("proxy_address", 5432),
        member_certificates: Default::default(),
        listen_addresses,
        port,
        data_dir: directory(section, "data_dir").unwrap_or_default(),
        bin_dir: directory(section, "bin_dir"),
        bin_names: bin_names(&section.child("bin_name")),
        config_dir: directory(section, "config_dir"),
        config_base_name: base_name(section),
        database: section.text("database").unwrap_or_else(|| "postgres".into()),
        pgpass: section.filled_path("pgpass").unwrap_or_else(|| home(env).join("pgpass")),
        superuser: user("superuser", "postgres"),
        replication: user("replication", "replicator"),
        rewind: users.child("rewind").has_values().then(|| user("rewind", "rewind_user")),
        settings: settings(section),
        use_unix_socket,
        custom_conf: section.filled_path("custom_conf"),
        basebackup: copy_options(section, "basebackup", &BASEBACKUP_FORBIDDEN),
        rewind_options: copy_options(section, "rewind", &REWIND_FORBIDDEN),
        spare_methods: spare_methods(section, &listed),
        create_replica_methods: listed,
        cutover_task_timeout_s: section
            .integer("cutover_task_timeout", Some("s"), 1)
            .map_or(Postgresql::CUTOVER_TASK_TIMEOUT_S, i64::unsigned_abs),
    }
}

/// Parses `bin_name`. The server binary must have a known name, because otherwise Surus could not
/// find its processes and could not stop a primary.
fn bin_names(section: &Section) -> BinNames {
    let programs = section.entries().iter().map(|(program, _)| program.clone());
    let named = programs.filter_map(|program| Some((section.filled_text(&program)?, program)));
    let names = BinNames(named.map(|(name, program)| (program, name)).collect());
    let server = names.of("postgres").rsplit('/').next().unwrap_or_default();
    if !SERVER_NAMES.contains(&server) {
        let message = "Surus identifies the server's processes by these names";
        let known = SERVER_NAMES.join(", ");
        section.fault("postgres", format!("must be one of {known}: {message}"));
    }
    names
}

/// Returns the name of postgresql.conf without its extension.
fn base_name(section: &Section) -> String {
    let key = "config_base_name";
    let name = section.filled_text(key).unwrap_or_else(|| "postgresql".into());
    if name.contains('/') {
        section.fault(key, format!("`{name}` is a path; specify the directory in `config_dir`"));
    }
    name
}

/// Warns about parameters that must be equal on all nodes and thus have no effect in a local file.
fn warn_managed_parameters(parameters: &Section) {
    for (name, _) in parameters.entries().iter().filter(|(name, _)| is_owned(name)) {
        let message = "has no effect here, because it must be the same on all nodes; set it in the dynamic \
             configuration (bootstrap.dcs before the first start)";
        parameters.warn(name, if is_from_local(name) { FROM_LOCAL } else { message });
    }
}

fn home(env: &BTreeMap<String, String>) -> PathBuf {
    PathBuf::from(env.get("HOME").filter(|home| !home.is_empty()).map_or("/", String::as_str))
}

/// Returns the path of a directory. The host resolves a relative path.
fn directory(section: &Section, key: &str) -> Option<PathBuf> {
    let path = section.filled_path(key)?;
    if !path.is_absolute() {
        let message = format!(
            "`{}` is a relative path, so it depends on the working directory of the daemon and \
             of each command; an absolute path avoids that",
            path.display()
        );
        section.warn(key, message);
    }
    // Strips a trailing slash, with which a symlink would be mistaken for its target directory.
    Some(path.components().collect())
}

fn user(section: &Section, username: String) -> PgUser {
    let keywords = crate::config::LIBPQ_KEYWORDS.into_iter();
    if section.text("password").is_some_and(|text| text.contains(['\n', '\r', '\0'])) {
        section.fault(
            "password",
            "must not contain line breaks, which the password file cannot represent",
        );
    }
    if section.filled_text("sslpassword").is_some() {
        section.fault("sslpassword", KEY_PASSWORD_ERROR);
    }
    let options: Vec<(String, String)> =
        keywords.filter_map(|k| Some((k.to_string(), section.filled_text(k)?))).collect();
    account_security::check_restrictions(section);
    PgUser {
        username,
        // An empty password is treated as absent, because initdb rejects it.
        password: section.secret("password"),
        options,
    }
}

/// Parses the keys that are valid in both the local file and the dynamic configuration.
pub(crate) fn settings(section: &Section) -> PostgresSettings {
    let callbacks = section.child("callbacks");
    PostgresSettings {
        parameters: parameters(section),
        pg_hba: section.lines("pg_hba").filter(|lines| !lines.is_empty()),
        pg_ident: section.lines("pg_ident").filter(|lines| !lines.is_empty()),
        for_primary: by_role::read(section, "primary"),
        for_replica: by_role::read(section, "replica"),
        for_standby_leader: by_role::read(section, "standby_leader"),
        recovery_conf: recovery_conf(section),
        use_pg_rewind: section.flag("use_pg_rewind"),
        use_slots: section.flag("use_slots"),
        remove_data_directory_on_rewind_failure: section
            .flag("remove_data_directory_on_rewind_failure"),
        remove_data_directory_on_diverged_timelines: section
            .flag("remove_data_directory_on_diverged_timelines"),
        callbacks: Callbacks {
            on_start: command(&callbacks, "on_start"),
            on_stop: command(&callbacks, "on_stop"),
            on_restart: command(&callbacks, "on_restart"),
            on_reload: command(&callbacks, "on_reload"),
            on_role_change: command(&callbacks, "on_role_change"),
            on_cutover: callbacks.filled_text("on_cutover"),
        },
        callbacks_wait: section
            .word("callbacks_mode", &["kill", "queue"])
            .map(|mode| mode == "queue"),
        pre_promote: command(section, "pre_promote"),
        before_stop: command(section, "before_stop"),
        pg_ctl_timeout: section
            .integer("pg_ctl_timeout", Some("s"), 0)
            .and_then(|seconds| u64::try_from(seconds).ok()),
    }
}

fn recovery_conf(section: &Section) -> Map<String, Value> {
    let all = section.map("recovery_conf").unwrap_or_default();
    for name in all.keys() {
        if let Some(why) = without_effect(name) {
            section.child("recovery_conf").warn(name, why);
        }
    }
    all
}

/// Returns the parameters without duplicates. PostgreSQL treats names as case-insensitive, so the
/// last spelling wins.
fn parameters(section: &Section) -> Map<String, Value> {
    let mut all = section.map("parameters").unwrap_or_default();
    let last: BTreeMap<String, String> =
        all.keys().map(|name| (name.to_ascii_lowercase(), name.clone())).collect();
    all.retain(|name, _| {
        let later = last.get(&name.to_ascii_lowercase()).filter(|later| *later != name);
        if let Some(later) = later {
            let text =
                format!("is overridden by `{later}`, because parameter names are case-insensitive");
            section.child("parameters").warn(name, text);
        }
        later.is_none()
    });
    all
}

/// Returns the command line under `key`, and reports an error if it cannot be split by shell rules.
pub(crate) fn command(section: &Section, key: &str) -> Option<String> {
    let text = section.text(key).filter(|text| !text.trim().is_empty())?;
    if crate::config::command_words(&text).is_none() {
        section.fault(key, "is not a valid command line; close the unterminated quote");
    }
    Some(text)
}

/// Returns the replica creation methods in order. The default is `basebackup`.
fn methods(section: &Section) -> Vec<ReplicaMethod> {
    let names = section
        .method_names("create_replica_methods")
        .or_else(|| section.method_names("create_replica_method"))
        .filter(|names| !names.is_empty())
        .unwrap_or_else(|| vec!["basebackup".into()]);
    names.into_iter().map(|name| method(section, name)).collect()
}

/// Returns a method for every subsection that has a `command`, and for an unlisted `delta`.
fn spare_methods(section: &Section, listed: &[ReplicaMethod]) -> Vec<ReplicaMethod> {
    let has_command = |(key, node): &&(String, Node)| {
        key != "basebackup" && matches!(node.kind, Kind::Map(_)) && node.get("command").is_some()
    };
    let is_unlisted = |key: &str| key == DELTA && !listed.iter().any(ReplicaMethod::is_delta);
    let spare = section.entries().iter().filter(|it| has_command(it) || is_unlisted(&it.0));
    spare.map(|(key, _)| method(section, key.clone())).collect()
}

fn method(section: &Section, name: String) -> ReplicaMethod {
    if name == "basebackup" {
        return ReplicaMethod { name, ..ReplicaMethod::default() };
    }
    if name == DELTA && section.get(DELTA).is_none_or(|node| node.get("command").is_none()) {
        return delta::read(section);
    }
    if section.get(&name).is_some_and(Node::is_empty) {
        return ReplicaMethod { command: name.clone(), name, ..ReplicaMethod::default() };
    }
    if section.get(&name).is_some() && !is_map(section, &name) {
        section.fault(&name, "must be a map with `command` and the method's other keys");
        return ReplicaMethod { name, ..ReplicaMethod::default() };
    }
    let own = section.child(&name);
    let keeps = own.truthy(KEEP_RECOVERY_CONF);
    // The field cannot distinguish a false value from an omitted key, so `extra` keeps that value.
    let is_in_field = |key: &str| key == "command" || keeps && key == KEEP_RECOVERY_CONF;
    let extra = own.entries().iter().filter(|(key, _)| !is_in_field(key));
    ReplicaMethod {
        command: command(&own, "command").unwrap_or_else(|| name.clone()),
        keep_data: own.truthy("keep_data"),
        no_params: own.truthy("no_params"),
        no_leader: NO_LEADER.iter().any(|key| own.truthy(key)),
        keep_existing_recovery_conf: keeps,
        extra: extra.map(|(key, node)| (key.clone(), python_text(&node.value()))).collect(),
        name,
    }
}

/// Returns true if `key` holds a map. Used for sections with user-defined names.
pub(crate) fn is_map(section: &Section, key: &str) -> bool {
    section.get(key).is_some_and(|node| matches!(node.kind, Kind::Map(_)))
}
