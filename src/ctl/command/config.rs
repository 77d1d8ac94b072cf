//! `show-config` and `edit-config`.
use std::collections::BTreeMap;
use std::io::{IsTerminal, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::process::Command;
use std::{env, fs, io};

use diffy::DiffOptions;
use serde_json::{Map, Value};

use crate::ctl::args::{Cluster, EditConfig};
use crate::ctl::client::{ACTION_WAIT, Client};
use crate::ctl::input::read_text;
use crate::ctl::render::table::{line, record_failure, sorted, yaml};
use crate::ctl::{Outcome, prompt, select};
use surus_pure::api::admin::config::{warnings, with_case_variants_deleted};
use surus_pure::cluster::state::config_patch::merge;
use surus_pure::config::yaml_value;
use surus_pure::input::first_invisible;
use surus_pure::problem::ResultExt;

const PARAMETERS: &str = "postgresql.parameters.";

pub fn show(client: &Client, task: &Cluster) -> Outcome {
    let (scope, _) = select::cluster(client, task.cluster.as_deref())?;
    line(&yaml(&sorted(&current(client, &scope)?.0)));
    Ok(())
}

/// Returns the dynamic configuration and its version (ETag), which is needed to replace it.
fn current(client: &Client, scope: &str) -> Outcome<(Value, Option<String>)> {
    let answer = client.any("/config")?;
    if answer.code != 200 {
        return Err(format!(
            "The config key does not exist in the cluster {scope}; until the cluster has been \
             created, edit bootstrap.dcs in each node's file and reload"
        )
        .into());
    }
    let value = serde_json::from_str(&answer.body);
    Ok((value.context("the response from /config is not valid JSON")?, answer.etag))
}

pub fn edit(client: &Client, task: &EditConfig) -> Outcome {
    let (scope, _) = select::cluster(client, task.cluster.as_deref())?;
    let (before, version) = current(client, &scope)?;
    let after = changed(&before, task)?;
    if after == before {
        if !task.quiet {
            line("Not changed");
        }
        return Ok(());
    }
    if !task.quiet {
        line(&unified_diff(&before, &after));
    }
    for warning in warnings(Some(&before), &after) {
        line(&format!("Warning: {warning}"));
    }
    let piped = [&task.apply, &task.replace].into_iter().flatten().any(|file| file == "-");
    if piped && !task.force {
        line("Use --force option to apply changes");
        record_failure();
        return Ok(());
    }
    if !task.force && !prompt::yes("Apply these changes?")? {
        record_failure();
        return Ok(());
    }
    replace(client, &scope, (&before, version), &after)?;
    line("Configuration changed");
    Ok(())
}

/// Replaces the configuration with `after`, provided that it is still `before`. The version also
/// changes when the cluster chooses other defaults, so a conflict is confirmed by the contents.
fn replace(
    client: &Client,
    scope: &str,
    (before, mut version): (&Value, Option<String>),
    after: &Value,
) -> Outcome {
    loop {
        let answer = client.replace_config(after, version.as_deref(), ACTION_WAIT)?;
        if answer.code == 200 {
            return Ok(());
        }
        if answer.code == 409 {
            let (stored, stored_version) = current(client, scope)?;
            if stored != *before {
                return Err("Config modification aborted due to concurrent changes".into());
            }
            if stored_version != version {
                version = stored_version;
                continue;
            }
        }
        let (code, reason) = (answer.code, answer.body.trim());
        return Err(format!("Configuration not changed: {code}, {reason}").into());
    }
}

fn unified_diff(before: &Value, after: &Value) -> String {
    let (before, after) = (text(before), text(after));
    let mut options = DiffOptions::new();
    options.set_original_filename("").set_modified_filename("");
    options.create_patch(&before, &after).to_string().trim_end().to_owned()
}

fn text(value: &Value) -> String {
    yaml(&sorted(value)) + "\n"
}

fn changed(before: &Value, task: &EditConfig) -> Outcome<Value> {
    let mut after = before.clone();
    let by_option = task.apply.is_some()
        || task.replace.is_some()
        || !task.set.is_empty()
        || !task.pg.is_empty();
    if !by_option {
        return edited(before);
    }
    check_distinct(task)?;
    if let Some(file) = &task.replace {
        after = mapping(&read_text(Path::new(file))?)?;
    }
    if let Some(file) = &task.apply {
        let patch = with_case_variants_deleted(&after, mapping(&read_text(Path::new(file))?)?);
        merge(&mut after, &patch);
    }
    for setting in &task.set {
        set(&mut after, setting, "")?;
    }
    for setting in &task.pg {
        set(&mut after, setting, PARAMETERS)?;
    }
    Ok(after)
}

/// Refuses settings that give one key different values, of which only the last would be applied.
fn check_distinct(task: &EditConfig) -> Outcome {
    let set = task.set.iter().map(|setting| ("", setting));
    let mut values = BTreeMap::new();
    for (prefix, setting) in set.chain(task.pg.iter().map(|setting| (PARAMETERS, setting))) {
        let Some((path, value)) = setting.split_once('=') else { continue };
        let path = format!("{prefix}{}", path.trim());
        let key = if path.starts_with(PARAMETERS) { path.to_lowercase() } else { path.clone() };
        if values.insert(key, value).is_some_and(|earlier| earlier != value) {
            return Err(format!("{path} is set to different values; specify only one").into());
        }
    }
    Ok(())
}

fn mapping(text: &str) -> Outcome<Value> {
    if let Some((_, warning)) = surus_pure::config::repair_indentation("YAML", text) {
        eprintln!("warning: {warning}");
    }
    match yaml_value(text)? {
        value @ Value::Object(_) => Ok(value),
        _ => Err("The configuration must be a mapping of keys".into()),
    }
}

/// Applies `a.b=value`. A null or empty value removes the key. Under postgresql.parameters, the
/// rest of the path is a single parameter name.
fn set(config: &mut Value, setting: &str, prefix: &str) -> Outcome {
    let invalid = || format!("Invalid parameter setting {setting}");
    let (path, text) = setting.split_once('=').ok_or_else(invalid)?;
    let path = format!("{prefix}{}", path.trim());
    let parameter = path.strip_prefix(PARAMETERS);
    // A script with CRLF line endings appends a carriage return to its last argument.
    let text = text.strip_suffix('\r').unwrap_or(text);
    let value = match yaml_value(text) {
        _ if text.trim().is_empty() => Value::Null,
        // `%m [%p] ` and `"$user", public` are not valid YAML, and `cp %p host: %f` would parse as
        // a map.
        Err(_) | Ok(Value::Object(_)) if parameter.is_some() => Value::from(text),
        // YAML drops the trailing space of a log_line_prefix and everything after ` #` in a
        // command. For other values, PostgreSQL accepts neither.
        Ok(Value::String(_) | Value::Null) if parameter.is_some() && is_plain(text) => {
            Value::from(text.trim_start())
        }
        Ok(Value::String(_) | Value::Null) if loses_comment(text) => {
            let text =
                format!("YAML would drop the text after # in {path}; put the value in quotes");
            return Err(text.into());
        }
        Ok(value) => value,
        Err(_) => {
            return Err(format!("the value for {path} is not valid YAML; put it in quotes").into());
        }
    };
    let keys: Vec<&str> = match parameter {
        Some(name) => vec!["postgresql", "parameters", name],
        None => path.split('.').collect(),
    };
    if keys.iter().any(|key| key.is_empty()) {
        return Err(invalid().into());
    }
    if let Some(character) = first_invisible(&path).filter(|_| !value.is_null()) {
        return Err(format!("the key {path:?} contains {character}; retype it").into());
    }
    if let Some(name) = parameter
        && let Some(Value::Object(all)) = config.pointer_mut("/postgresql/parameters")
    {
        // Parameter names are case-insensitive, so PostgreSQL would read both spellings.
        all.retain(|other, _| other == name || !other.eq_ignore_ascii_case(name));
    }
    put(config, &keys, value);
    Ok(())
}

/// Returns true if the text has a PostgreSQL placeholder (`%m`) and no YAML quotes or type tag.
fn is_plain(text: &str) -> bool {
    let text = text.trim_start();
    text.contains('%') && !text.starts_with(['\'', '"']) && !text.starts_with("!!")
}

/// Returns true if YAML would take a part of this unquoted text for a comment. A comment after a
/// quantity, as in `1GB # half`, is intended.
fn loses_comment(text: &str) -> bool {
    let text = text.trim_start();
    let is_exempt = |first: char| first.is_ascii_digit() || matches!(first, '\'' | '"' | '|' | '>');
    text.starts_with('#') || text.contains(" #") && !text.starts_with(is_exempt)
}

/// Sets or removes a key. An object is removed together with its last key.
fn put(config: &mut Value, keys: &[&str], value: Value) {
    let Some((key, rest)) = keys.split_first() else {
        *config = value;
        return;
    };
    if !config.is_object() {
        if value.is_null() {
            return;
        }
        *config = Value::Object(Map::new());
    }
    let Some(object) = config.as_object_mut() else { return };
    let removing = value.is_null();
    let inner = object.entry((*key).to_owned()).or_insert(Value::Null);
    put(inner, rest, value);
    let empty = inner.is_null() || inner.as_object().is_some_and(Map::is_empty);
    if removing && empty {
        object.shift_remove(*key);
    }
}

/// Opens the configuration in an editor. EDITOR may be a script, so it needs no terminal.
fn edited(before: &Value) -> Outcome<Value> {
    if named_editor().is_none() && !io::stdin().is_terminal() {
        return Err(
            "No terminal is available for an editor. Use -s, -p, --apply or --replace, or set \
             EDITOR"
                .into(),
        );
    }
    let path = env::temp_dir().join(format!("surus-config-{}.yaml", std::process::id()));
    let failed = |error: io::Error| format!("{}: {error}", path.display());
    // Never write through another OS user's file or symlink with the same name.
    let opened = fs::OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path);
    opened.and_then(|mut file| file.write_all(text(before).as_bytes())).map_err(failed)?;
    let after = open_editor(&path).and_then(|()| mapping(&read_text(&path)?));
    let _ = fs::remove_file(&path);
    after
}

fn named_editor() -> Option<String> {
    env::var("EDITOR").ok().filter(|editor| !editor.trim().is_empty())
}

/// Returns the editors to try. If EDITOR is set there is no fallback, because an interactive editor
/// would block a playbook forever.
fn editors(named: Option<String>) -> Vec<String> {
    named.map_or_else(|| vec!["editor".to_owned(), "vi".to_owned()], |named| vec![named])
}

fn open_editor(path: &Path) -> Outcome {
    for editor in editors(named_editor()) {
        let mut args = shlex::split(&editor).unwrap_or_default().into_iter();
        let Some(program) = args.next() else { continue };
        match Command::new(program).args(args).arg(path).status() {
            Ok(status) if status.success() => return Ok(()),
            Ok(status) => return Err(format!("{editor} failed with {status}").into()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            Err(error) => return Err(format!("could not start {editor}: {error}").into()),
        }
    }
    Err(match named_editor() {
        Some(editor) => format!("EDITOR is set to `{editor}`, which is not installed").into(),
        None => "EDITOR environment variable is not set. editor or vi are not available".into(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ctl::testing::client_of_responses;
    use serde_json::json;

    fn after(settings: &[&str], prefix: &str) -> Value {
        let mut config = json!({"ttl": 30, "postgresql": {"parameters": {"work_mem": "4MB"}}});
        for setting in settings {
            set(&mut config, setting, prefix).expect("a valid setting");
        }
        config
    }

    /// Replaces version 1 of `{"ttl": 30}` at a member that has `stored` in `version`.
    fn replace_at(stored: Value, version: u64, accepts: bool) -> Outcome {
        let client = client_of_responses(move |request| {
            let is_current = request.to_lowercase().contains(&format!("if-match: \"{version}\""));
            let (code, body) = match request.starts_with("PUT /config") {
                true if is_current && accepts => (200, json!({})),
                true => (409, json!("a restore is running")),
                false if request.starts_with("GET /config") => (200, stored.clone()),
                false => (200, json!({"surus": {"quorum": true}, "members": []})),
            };
            Some((format!("{code} Status\r\nETag: \"{version}\""), body.to_string()))
        });
        replace(&client, "demo", (&json!({"ttl": 30}), Some("\"1\"".into())), &json!({"ttl": 20}))
    }

    #[test]
    fn only_another_document_is_a_concurrent_change() {
        assert_eq!(replace_at(json!({"ttl": 30}), 2, true), Ok(()));
        let conflict = "Config modification aborted due to concurrent changes";
        assert_eq!(replace_at(json!({"ttl": 40}), 2, true), Err(conflict.into()));
        let refusal = r#"Configuration not changed: 409, "a restore is running""#;
        for version in [1, 2] {
            assert_eq!(replace_at(json!({"ttl": 30}), version, false), Err(refusal.into()));
        }
    }

    #[test]
    fn dotted_paths_set_nested_keys() {
        let pg = json!({"ttl": 30, "postgresql": {"parameters": {"work_mem": "8MB", "a.b": 1}}});
        assert_eq!(after(&["work_mem=8MB", "a.b=1"], "postgresql.parameters."), pg);
        assert_eq!(after(&["synchronous_mode=true"], "")["synchronous_mode"], json!(true));
        assert_eq!(after(&["standby_cluster.host=h"], "")["standby_cluster"], json!({"host": "h"}));
    }

    #[test]
    fn parameter_is_stored_once_regardless_of_case() {
        let pg = json!({"ttl": 30, "postgresql": {"parameters": {"Work_Mem": "8MB"}}});
        assert_eq!(after(&["Work_Mem=8MB"], "postgresql.parameters."), pg);
        assert_eq!(after(&["WORK_MEM=null"], "postgresql.parameters."), json!({"ttl": 30}));
    }

    /// PostgreSQL reads a number with a leading zero as octal, so it must not be stored as decimal.
    #[test]
    fn leading_zeros_are_preserved() {
        let pg = "postgresql.parameters.";
        let mode = |config: Value| config["postgresql"]["parameters"]["log_file_mode"].clone();
        assert_eq!(mode(after(&["log_file_mode=0640"], pg)), json!("0640"));
        let text = "postgresql: {parameters: {log_file_mode: 0400}}";
        assert_eq!(mode(mapping(text).expect("a mapping")), json!("0400"));
        assert_eq!(after(&["hot_standby=on"], pg)["postgresql"]["parameters"]["hot_standby"], true);
    }

    /// The shell has already removed the quotes.
    #[test]
    fn non_yaml_parameter_value_is_taken_literally() {
        let taken = |text: &str| {
            let config = after(&[&format!("a={text}")], "postgresql.parameters.");
            config["postgresql"]["parameters"]["a"].clone()
        };
        for text in ["%m [%p] ", "cp %p host: %f", "*", "user=%u,db=%d ", "#%p %m", "cp %p x #1"] {
            assert_eq!(taken(text), text);
        }
        assert_eq!([" ddl", "'%m '", "64"].map(taken), [json!("ddl"), json!("%m "), json!(64)]);
        // PostgreSQL would reject both values if they kept the text that YAML drops.
        assert_eq!(["logical ", "1GB # half"].map(taken), ["logical", "1GB"]);
        let refused =
            set(&mut json!({}), "slots=*", "").expect_err("slots is not a PostgreSQL parameter");
        assert_eq!(refused, "the value for slots is not valid YAML; put it in quotes".into());
    }

    #[test]
    fn setting_that_would_lose_a_part_is_refused() {
        for setting in ["a=#1", "a=team #1", "\u{200b}ttl=30"] {
            for prefix in ["", PARAMETERS] {
                assert!(set(&mut json!({}), setting, prefix).is_err(), "{prefix}{setting}");
            }
        }
        assert_eq!(after(&["a='team #1'"], "")["a"], "team #1");
        assert_eq!(after(&["a=cp %p x\r"], PARAMETERS)["postgresql"]["parameters"]["a"], "cp %p x");
    }

    #[test]
    fn editor_variable_disables_fallback_editors() {
        assert_eq!(editors(Some("edit.sh -x".to_owned())), ["edit.sh -x"]);
        assert_eq!(editors(None), ["editor", "vi"]);
    }

    #[test]
    fn null_removes_key_and_empty_parents() {
        assert_eq!(after(&["postgresql.parameters.work_mem=null"], ""), json!({"ttl": 30}));
        assert_eq!(after(&["ttl="], "")["ttl"], Value::Null);
        assert_eq!(after(&["nothing.at.all=null"], ""), after(&[], ""));
    }

    #[test]
    fn invalid_setting_is_quoted_in_error() {
        for bad in ["ttl", "=3", "a..b=1", ".a=1"] {
            let error = set(&mut json!({}), bad, "").expect_err("refused");
            assert_eq!(error, format!("Invalid parameter setting {bad}").into());
        }
    }

    #[test]
    fn diff_uses_unified_format() {
        let shown = unified_diff(&json!({"ttl": 30, "a": 1}), &json!({"ttl": 20, "a": 1}));
        assert!(shown.contains("\n-ttl: 30\n+ttl: 20"), "{shown}");
        assert!(shown.starts_with("--- \n+++ \n@@ "), "{shown}");
    }
}
