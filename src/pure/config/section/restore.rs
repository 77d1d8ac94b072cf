//! Reads the `restore` section, and builds the method of a restore from it.
use serde::Serialize;
use serde_json::{Map, Value};

use crate::cluster::cutover::Restore;
use crate::config::parse::reader::Section;
use crate::config::value::method_options::passed_options;
use crate::config::{
    Config, CreateMethod, CustomMethod, PostgresSettings, Postgresql, ReplicaMethod, command_words,
};
use crate::problem::{Problem, problem};
use crate::quoting::shell_word;

const PLACEHOLDERS: [&str; 4] = ["type", "target", "timeline", "backup"];

/// The methods that copy a running server or create an empty one.
pub(crate) const BUILT_IN: [&str; 3] = ["basebackup", "delta", "initdb"];

/// The value of `restore.list` that disables the listing.
pub(crate) const NO_LISTING: &str = "none";

/// The section `restore`, which defines how this node restores a backup. Dumps contain the
/// serialized field names.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct RestoreSettings {
    /// The name of the method that restores a backup.
    #[serde(rename = "restore_method", skip_serializing_if = "Option::is_none")]
    pub method: Option<String>,
    /// Additional arguments of that method, with placeholders.
    #[serde(rename = "restore_args", skip_serializing_if = "Option::is_none")]
    pub args: Option<String>,
    /// The command that checks the restored server.
    #[serde(rename = "restore_check", skip_serializing_if = "Option::is_none")]
    pub check: Option<String>,
    /// The command that lists the backups.
    #[serde(rename = "restore_list", skip_serializing_if = "Option::is_none")]
    pub list: Option<String>,
}

impl RestoreSettings {
    /// Returns true if the method's arguments include the backup label.
    pub(crate) fn passes_backup(&self) -> bool {
        self.args.as_ref().is_some_and(|args| args.contains("{backup}"))
    }
}

pub(crate) fn read(section: &Section) -> RestoreSettings {
    RestoreSettings {
        method: read_method(section),
        args: read_args(section),
        check: section.filled_text("check"),
        list: read_list(section),
    }
}

fn read_list(section: &Section) -> Option<String> {
    let command = section.filled_text("list")?;
    if command_words(&command).is_none() {
        section.fault("list", "has an unterminated quote; add the closing quote");
    }
    Some(command)
}

fn read_method(section: &Section) -> Option<String> {
    let name = section.filled_text("method")?;
    if BUILT_IN.contains(&name.as_str()) {
        section.fault("method", format!("`{name}` restores no backup; name a custom method"));
    }
    Some(name)
}

fn read_args(section: &Section) -> Option<String> {
    let args = section.filled_text("args")?;
    if let Err(why) = arguments(&args, |_| Some(String::new())) {
        section.fault("args", why.to_string());
    }
    Some(args)
}

/// Returns the bootstrap method that performs `restore` on this node.
///
/// # Errors
/// Returns an error if the node has no such method.
pub fn method(
    config: &Config,
    settings: &PostgresSettings,
    restore: &Restore,
) -> Result<CustomMethod, Problem> {
    let mut method = named_or_default(config, restore.method.as_deref())?;
    let args = config.restore.args.as_deref().unwrap_or_default();
    if restore.backup.is_some() && !config.restore.passes_backup() {
        return Err(problem!("--backup needs the placeholder {{backup}} in restore.args"));
    }
    let words = arguments(args, |name| match name {
        "type" => Some(restore.target.kind.name().into()),
        "target" => Some(restore.target.value.clone()),
        "timeline" => Some(restore.timeline.to_string()),
        _ => restore.backup.clone(),
    })?;
    // The command is split into words again, and is not passed to a shell.
    method.command.extend(words.iter().map(|word| format!(" {}", shell_word(word))));
    let is_command = |(name, _): &(&String, &Value)| name.eq_ignore_ascii_case("restore_command");
    let own_conf = method.recovery_conf.iter().flatten();
    let command =
        own_conf.chain(&settings.recovery_conf).chain(&settings.parameters).find(is_command);
    let mut conf =
        Map::from_iter(command.map(|(_, text)| ("restore_command".into(), text.clone())));
    let target = format!("recovery_target_{}", restore.target.kind.name());
    conf.insert(target, restore.target.value.as_str().into());
    conf.insert("recovery_target_inclusive".into(), (!restore.exclusive).into());
    conf.insert("recovery_target_timeline".into(), restore.timeline.to_string().into());
    conf.insert("recovery_target_action".into(), "promote".into());
    Ok(CustomMethod { recovery_conf: Some(conf), keep_existing_recovery_conf: false, ..method })
}

/// Returns the method `name`, or else the default method, without `restore.args`.
pub(crate) fn named_or_default(
    config: &Config,
    name: Option<&str>,
) -> Result<CustomMethod, Problem> {
    let own = config.postgresql.as_ref().ok_or("a witness does not run PostgreSQL")?;
    find(config, own, name.or(config.restore.method.as_deref()))
}

/// Returns true if the method of `restore` is a replica method with `keep_data`.
pub fn keeps_data(config: &Config, restore: &Restore) -> bool {
    let Some(own) = &config.postgresql else { return false };
    let name = restore.method.as_deref().or(config.restore.method.as_deref());
    let Ok(method) = find(config, own, name) else { return false };
    let mut all = own.create_replica_methods.iter().chain(&own.spare_methods);
    all.find(|it| it.name == method.name).is_some_and(|it| it.keep_data)
}

/// Returns the named method, or else the first custom replica method, or else the first custom
/// bootstrap method.
fn find(config: &Config, own: &Postgresql, name: Option<&str>) -> Result<CustomMethod, Problem> {
    let spare = own.spare_methods.iter().filter(|_| name.is_some());
    let replica = own.create_replica_methods.iter().chain(spare);
    let replica = replica.filter(|it| it.name != "basebackup" && !it.is_delta()).map(as_bootstrap);
    let bootstrap = config.bootstrap.iter().flat_map(|section| &section.methods);
    let bootstrap = bootstrap.filter_map(|method| match method {
        CreateMethod::Custom(method) => Some(method.clone()),
        CreateMethod::Initdb => None,
    });
    let found = replica.chain(bootstrap).find(|it| name.is_none_or(|name| it.name == name));
    found.ok_or_else(|| match name {
        Some(name) => problem!(
            "{} has no method named {name}; define postgresql.{name}.command in its file",
            config.name
        ),
        None => problem!(
            "{} has no method that restores a backup; add one to \
             postgresql.create_replica_methods, or set restore.method",
            config.name
        ),
    })
}

/// Returns a bootstrap method that passes the arguments that the replica method receives without
/// a source.
fn as_bootstrap(method: &ReplicaMethod) -> CustomMethod {
    let mut extra = passed_options(method);
    if !method.no_params {
        extra.extend([("role", "replica"), ("connstring", "")].map(|(k, v)| (k.into(), v.into())));
    }
    let command = if method.command.is_empty() { &method.name } else { &method.command };
    let (name, command) = (method.name.clone(), command.clone());
    CustomMethod { name, command, no_params: method.no_params, extra, ..CustomMethod::default() }
}

/// Splits `template` into words and replaces their placeholders. A word whose placeholder has no
/// value is omitted. A value is never split or searched for placeholders.
fn arguments(template: &str, of: impl Fn(&str) -> Option<String>) -> Result<Vec<String>, Problem> {
    let words =
        command_words(template).ok_or("has an unterminated quote; add the closing quote")?;
    let mut expanded = Vec::new();
    for word in words {
        let mut parts = word.split('{');
        let mut text = parts.next().map(str::to_owned);
        for part in parts {
            let known = part.split_once('}').filter(|(name, _)| PLACEHOLDERS.contains(name));
            let (name, rest) = known.ok_or(
                "has an unknown placeholder; use {type}, {target}, {timeline} or {backup}",
            )?;
            text = text.zip(of(name)).map(|(text, value)| text + &value + rest);
        }
        expanded.extend(text);
    }
    Ok(expanded)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::cutover::{Target, TargetKind};

    fn load(more: &str) -> Result<Config, String> {
        let text = format!(
            "scope: s\nname: n\nrestapi: {{listen: '127.0.0.1:1'}}\n\
             raft: {{data_dir: /r, self_addr: '127.0.0.1:2'}}\n\
             postgresql:\n  listen: '127.0.0.1:3'\n  data_dir: /d\n  \
             authentication: {{replication: {{username: r}}}}\n{more}"
        );
        let read =
            crate::config::read_parts("f".as_ref(), &[("f".into(), text)], &Default::default());
        read.config.ok_or_else(|| read.faults.iter().map(ToString::to_string).collect())
    }

    fn chosen(more: &str, restore: &Restore) -> Result<CustomMethod, Problem> {
        method(&load(more).expect("the file is valid"), &PostgresSettings::default(), restore)
    }

    const TOOL: &str = "  create_replica_methods: [delta, tool]\n  \
        tool: {command: get, no_params: true, keep_data: true}\n";

    /// Spec: RES-1.
    #[test]
    fn target_reaches_method_as_one_argument() {
        let value = r#"it's "$(x)" {backup} \ y"#;
        let target = Target { kind: TargetKind::Name, value: value.into() };
        let more =
            format!("{TOOL}restore:\n  args: --type={{type}} -t{{target}} --set={{backup}}\n");
        let method = chosen(&more, &Restore { target, ..Restore::default() }).expect("a method");
        let words = command_words(&method.command).expect("the quotes are balanced");
        assert_eq!(words, ["get", "--type=name", &format!("-t{value}")]);
        assert!(method.extra.is_empty());
        assert_eq!(method.recovery_conf.expect("a target")["recovery_target_name"], value);
    }

    /// Spec: RES-1.
    #[test]
    fn replica_method_precedes_bootstrap_method_whose_target_is_replaced() {
        let bootstrap = "bootstrap:\n  method: old\n  old:\n    command: x\n    \
            recovery_conf: {recovery_target_xid: 5, restore_command: fetch}\n";
        let restore = Restore { timeline: 3, ..Restore::default() };
        assert_eq!(chosen(&format!("{TOOL}{bootstrap}"), &restore).expect("found").name, "tool");
        let conf = chosen(bootstrap, &restore).expect("found").recovery_conf.expect("settings");
        assert_eq!(
            (&conf["restore_command"], conf.get("recovery_target_xid")),
            (&"fetch".into(), None)
        );
        assert_eq!(conf["recovery_target_timeline"], "3");
    }

    #[test]
    fn missing_method_and_unused_backup_are_errors() {
        let refused = |more: &str, restore: Restore| chosen(more, &restore).expect_err("refused");
        assert!(refused("", Restore::default()).says("no method that restores a backup"));
        let named = Restore { method: Some("other".into()), ..Restore::default() };
        assert!(refused(TOOL, named).says("no method named other"));
        let labeled = Restore { backup: Some("full".into()), ..Restore::default() };
        assert!(refused(TOOL, labeled).says("{backup}"));
    }

    #[test]
    fn cutover_task_timeout_has_unit_and_default() {
        let (old, new) = (load("").expect("valid"), load("  cutover_task_timeout: 2min\n"));
        let new = new.expect("valid");
        let timeout = |it: &Config| it.postgresql.as_ref().map(|own| own.cutover_task_timeout_s);
        assert_eq!((timeout(&old), timeout(&new)), (Some(43_200), Some(120)));
        assert_eq!(new.warnings, old.warnings);
        assert!(load("  cutover_task_timeout: 0\n").is_err());
    }

    #[test]
    fn restore_keys_are_reloaded_by_name_and_are_not_replica_methods() {
        let old = load("").expect("the file is valid");
        let new = load("  callbacks: {on_cutover: x}\nrestore: {check: y}\n").expect("valid");
        assert_eq!(new.warnings, old.warnings);
        let methods = |it: &Config| it.postgresql.clone().map(|own| own.spare_methods);
        assert_eq!(methods(&new), methods(&old));
        let (new, changed) = crate::config::reload_diff::change(&old, new);
        assert_eq!(changed.to_string(), "applied: postgresql.callbacks, restore.check");
        let on_cutover = new.postgresql.and_then(|own| own.settings.callbacks.on_cutover);
        assert_eq!((new.restore.check.as_deref(), on_cutover.as_deref()), (Some("y"), Some("x")));
    }

    #[test]
    fn invalid_section_is_rejected_with_its_key() {
        for (section, wanted) in [
            ("{method: delta}", "restore.method"),
            ("{list: '\"x'}", "restore.list"),
            ("{args: '--at={time}'}", "unknown placeholder"),
            ("{args: '\"x'}", "unterminated quote"),
        ] {
            let faults = load(&format!("restore: {section}\n")).expect_err("the file is invalid");
            assert!(faults.contains(wanted), "{faults}");
        }
    }
}
