//! Parses the `bootstrap` section, which applies only once, when the cluster is created.
use serde_json::{Map, Value};

use super::bootstrap_standby::warn_about_ignored_keys;
use super::postgresql_parse::{command, is_map};
use crate::config::dynamic::CONFIG_BYTES_MAX;
use crate::config::parse::reader::Section;
use crate::config::redact::redacted_text;
use crate::config::value::scalar::python_text;
use crate::config::value::tool_options::{INITDB_FORBIDDEN, command_options};
use crate::config::{Bootstrap, CreateMethod, CustomMethod};
use crate::postgres::guc::recovery::{is_recovery, target_action, target_parameters};
use crate::postgres::guc::recovery_target::PARAMETERS as TARGETS;
use crate::postgres::hba::unreadable;

fn seconds(section: &Section, key: &str) -> Option<u64> {
    section.integer(key, None, 1).and_then(|seconds| u64::try_from(seconds).ok())
}

/// Keys of a custom method that Surus interprets and does not pass to the method's command.
const METHOD_KEYS: [&str; 6] =
    ["command", "no_params", "keep_existing_recovery_conf", "recovery_conf", "scope", "datadir"];

pub(crate) fn read(section: &Section) -> Bootstrap {
    if section.get("users").is_some() {
        section.warn(
            "users",
            "is not supported and creates no users (Patroni removed it too); use post_bootstrap",
        );
    }
    if let Some(dcs) = section.get("dcs") {
        let odd = crate::config::dynamic::check_first(dcs, &format!("{}.dcs", section.path));
        odd.into_iter().for_each(|warning| section.forward_warning(warning));
        if section.child("dcs").truthy("pause") {
            let message = "cannot be enabled before the cluster exists, because no node would create it; \
                 remove it, and pause the cluster once it is running (patronictl pause)";
            section.child("dcs").fault("pause", message);
        }
    }
    warn_about_ignored_keys(section);
    let dcs = Value::Object(section.map("dcs").unwrap_or_default());
    if dcs.to_string().len() > CONFIG_BYTES_MAX {
        let limit = CONFIG_BYTES_MAX >> 20;
        section.fault("dcs", format!("is larger than the limit of {limit} MiB; shorten it"));
    }
    Bootstrap {
        dcs,
        initdb: command_options(section, "initdb", &INITDB_FORBIDDEN),
        pg_hba: pg_hba(section),
        post_bootstrap: command(section, "post_bootstrap")
            .or_else(|| command(section, "post_init")),
        methods: methods(section),
        method_timeout_s: seconds(section, "method_timeout"),
        recovery_timeout_s: seconds(section, "recovery_timeout"),
        post_bootstrap_timeout_s: seconds(section, "post_bootstrap_timeout"),
    }
}

/// Returns the `pg_hba` lines. A line that PostgreSQL cannot parse is only a warning, because the
/// cluster may have been created long ago. A new cluster would not start with it.
fn pg_hba(section: &Section) -> Vec<String> {
    let lines = section.lines("pg_hba").unwrap_or_default();
    if let Some(line) = unreadable(&lines).first() {
        let line = redacted_text(line);
        section.warn("pg_hba", format!("has a line that PostgreSQL cannot parse; fix `{line}`"));
    }
    lines
}

/// Returns the bootstrap methods: the ordered list `methods` (a Surus extension), otherwise
/// Patroni's `method`, otherwise initdb.
fn methods(section: &Section) -> Vec<CreateMethod> {
    if !section.mentions("methods") {
        let name = section.text("method").unwrap_or_else(|| String::from("initdb"));
        return method(section, "method", &name).into_iter().collect();
    }
    if section.mentions("method") {
        section.fault("method", "conflicts with bootstrap.methods; keep only one of them");
    }
    let names = section.texts("methods").unwrap_or_default();
    if names.is_empty() {
        section.fault(
            "methods",
            "is empty; list the methods in the order in which to try them, or remove the key",
        );
    }
    for (at, name) in names.iter().enumerate() {
        if names[..at].contains(name) {
            section.fault("methods", format!("lists `{name}` twice; remove the duplicate"));
        }
    }
    names.iter().filter_map(|name| method(section, "methods", name)).collect()
}

/// Parses one method. An unusable method is an error, because falling back to initdb would create
/// an empty cluster instead of the intended restore.
fn method(section: &Section, key: &str, name: &str) -> Option<CreateMethod> {
    if name == "initdb" {
        return Some(CreateMethod::Initdb);
    }
    if !is_map(section, name) {
        let message = format!(
            "refers to the section bootstrap.{name}, which is missing; add it with a `command`, \
             or specify `initdb`"
        );
        section.fault(key, message);
        return None;
    }
    let own = section.child(name);
    let recovery_conf = own.map("recovery_conf");
    if own.mentions("recovery_conf") && recovery_conf.is_none() {
        own.fault("recovery_conf", "is empty; specify its settings or remove it");
    }
    if let Some(conf) = &recovery_conf {
        check_recovery(&own, conf);
    }
    let extra = own.entries().iter().filter(|(key, _)| !METHOD_KEYS.contains(&key.as_str()));
    let command = command(&own, "command");
    if command.is_none() {
        own.fault("command", "is missing; specify the command that populates the data directory");
    }
    Some(CreateMethod::Custom(CustomMethod {
        command: command.unwrap_or_default(),
        no_params: own.truthy("no_params"),
        keep_existing_recovery_conf: own.truthy("keep_existing_recovery_conf"),
        recovery_conf,
        extra: extra.map(|(key, node)| (key.clone(), python_text(&node.value()))).collect(),
        name: name.to_string(),
    }))
}

/// Reports recovery settings that conflict or would shut the new cluster down before it starts.
fn check_recovery(own: &Section, conf: &Map<String, Value>) {
    let (parameters, _) = target_parameters(conf);
    if target_action(&parameters) == "shutdown" {
        let message = "has recovery_target_action: shutdown, which would leave no running cluster; specify \
             promote, or pause to inspect the data first";
        own.fault("recovery_conf", message);
    }
    let targets: Vec<&str> =
        TARGETS.into_iter().filter(|name| parameters.contains_key(*name)).collect();
    if targets.len() > 1 {
        let message = format!(
            "specifies {}; PostgreSQL accepts only one recovery target",
            targets.join(" and ")
        );
        own.fault("recovery_conf", message);
    }
    for key in conf.keys().filter(|key| !is_recovery(key)) {
        own.warn("recovery_conf", format!("`{key}` is not a recovery setting and is ignored"));
    }
}
