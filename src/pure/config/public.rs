//! Reduces the configuration to what a client other than an admin may read.
//!
//! A value is shown only if its key is known to be public. Every other value is replaced, and its
//! key is kept. A command keeps only the name of its program.
use serde_json::Value;

use super::Dynamic;
use super::redact::{HIDDEN, redacted};

/// The keys whose contents are examined one by one.
const SECTIONS: &str = "bootstrap callbacks create_replica_methods custom dcs effective_dynamic \
    for_primary for_replica for_standby_leader log methods peer_cluster pgbouncer postgresql raft \
    restapi settings spare_methods standby_cluster";
/// The public keys, besides the top-level keys of the dynamic configuration.
const PUBLIC: &str = "application_name bin_dir bind_addr callbacks_mode config_dir connect_address \
    data_dir host ignored_slots level listen listen_addresses name namespace partner_addrs path \
    pg_ctl_timeout port primary_slot_name proxy_address recovery_min_apply_delay scope self_addr \
    tags watchdog";
/// The keys that hold a command, besides `command` and those that end in `_command`.
const COMMANDS: &str = "before_stop on_cutover on_reload on_restart on_role_change on_start on_stop \
    post_bootstrap post_init pre_promote";
/// The modules of PostgreSQL whose parameters are public. Any other may hold an application's key.
const MODULES: &str = "auto_explain pg_prewarm pg_stat_statements";

fn is_in(list: &str, key: &str) -> bool {
    // The substring search is much faster, and rejects most keys.
    list.contains(key) && list.split_whitespace().any(|word| word == key)
}

fn is_command(key: &str) -> bool {
    key == "command" || key.to_ascii_lowercase().ends_with("_command") || is_in(COMMANDS, key)
}

/// Returns the public form of the dynamic configuration.
pub fn dynamic(config: &Value) -> Value {
    let mut config = redacted(config);
    hide_in_section(&mut config, true);
    config
}

/// Replaces the private values in a dump.
pub fn hide_in_dump(dump: &mut Value) {
    hide_commands(dump);
    dump.get_mut("machines").into_iter().for_each(hide_in_flows);
    dump.pointer_mut("/config").into_iter().for_each(|node| hide_in_section(node, false));
    dump.pointer_mut("/cluster/config").into_iter().for_each(|it| hide_in_section(it, true));
}

/// Hides the dynamic configuration in the records of the flow that creates the cluster.
fn hide_in_flows(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(hide_in_flows),
        Value::Object(map) => map.iter_mut().for_each(|(key, value)| match key.as_str() {
            "config" | "dcs" => hide_in_section(value, true),
            _ => hide_in_flows(value),
        }),
        _ => {}
    }
}

/// Replaces the private part of the value of the PostgreSQL parameter `name`.
pub fn hide_in_parameter(name: &str, value: &mut Value) {
    if is_command(name) {
        hide_arguments(value);
    } else if name.split_once('.').is_some_and(|(module, _)| !is_in(MODULES, module)) {
        hide(value, true);
    }
}

/// `is_raw` is true for JSON as the user wrote it, in which an unknown key can hold a secret number.
fn hide_in_section(section: &mut Value, is_raw: bool) {
    let entries = match section {
        Value::Object(entries) => entries,
        Value::Array(items) => return items.iter_mut().for_each(|it| hide_in_section(it, is_raw)),
        // The name of a method without a section is its command.
        name => return hide_arguments(name),
    };
    for (key, value) in entries {
        let is_rules = key.starts_with("pg_hba") || key.starts_with("pg_ident");
        match value {
            Value::Object(parameters)
                if key.starts_with("parameters") || key == "recovery_conf" =>
            {
                parameters.iter_mut().for_each(|(name, value)| hide_in_parameter(name, value));
            }
            _ if is_command(key) => hide_arguments(value),
            _ if is_in(SECTIONS, key) => hide_in_section(value, is_raw || key == "dcs"),
            _ if is_rules || is_in(PUBLIC, key) || Dynamic::KEYS.contains(&key.as_str()) => {}
            Value::String(text) if is_in("on off true false yes no", text) => {}
            _ => hide(value, is_raw),
        }
    }
}

fn hide(value: &mut Value, hides_numbers: bool) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(|item| hide(item, hides_numbers)),
        Value::Object(map) => map.values_mut().for_each(|item| hide(item, hides_numbers)),
        Value::String(_) => *value = HIDDEN.into(),
        Value::Number(_) if hides_numbers => *value = HIDDEN.into(),
        _ => {}
    }
}

fn hide_arguments(command: &mut Value) {
    match command {
        Value::String(text) => *text = without_arguments(text),
        other => hide(other, true),
    }
}

/// Hides the arguments of the commands that the flows and the observations in a dump repeat.
fn hide_commands(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(hide_commands),
        Value::Object(map) => {
            // The name of a method without a section is its command.
            let command = map.get("command").cloned();
            map.iter_mut().for_each(|(key, value)| match value {
                _ if command.as_ref() == Some(&*value) && value.is_string() => {
                    hide_arguments(value)
                }
                Value::String(_) if is_command(key) => hide_arguments(value),
                other => hide_commands(other),
            });
        }
        _ => {}
    }
}

/// Returns the program of a command line, followed by a placeholder if it has arguments.
pub fn without_arguments(command: &str) -> String {
    let is_plain = |c: char| c.is_alphanumeric() || "/._-+".contains(c);
    let mut words = command.split_whitespace();
    match (words.next(), words.next()) {
        (Some(program), _) if !program.chars().all(is_plain) => HIDDEN.into(),
        (Some(program), Some(_)) => format!("{program} {HIDDEN}"),
        _ => command.into(),
    }
}

/// Hides the arguments of a command that a message of PostgreSQL quotes.
pub fn hide_quoted_command(line: &str) -> String {
    const OPENINGS: [&str; 3] = ["command \"", "_command\" changed to \"", "command was: "];
    let found = OPENINGS.iter().find_map(|it| Some((line.find(it)? + it.len(), it.ends_with('"'))));
    let Some((start, is_quoted)) = found else { return line.into() };
    let end = line.rfind('"').filter(|end| is_quoted && *end >= start).unwrap_or(line.len());
    format!("{}{}{}", &line[..start], without_arguments(&line[start..end]), &line[end..])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_quoted_by_postgresql_lose_their_arguments() {
        for (line, shown) in [
            (
                r#"FATAL:  command "/bin/get "a b"" failed"#,
                r#"FATAL:  command "/bin/get <secret>" failed"#,
            ),
            (
                r#"recovery_end_command "K=a end": exit code 1"#,
                r#"recovery_end_command "<secret>": exit code 1"#,
            ),
            (
                "The failed archive command was: cp a b",
                "The failed archive command was: cp <secret>",
            ),
            ("archive command failed with exit code 1", "archive command failed with exit code 1"),
        ] {
            assert_eq!(hide_quoted_command(line), shown);
        }
    }
}
