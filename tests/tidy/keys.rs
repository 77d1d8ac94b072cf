//! Checks `docs/reference/patroni-keys.md` against the handling of each Patroni key, variable and tag.
//!
//! Each row has an example value. A supported key changes the configuration without a diagnostic.
//! Every other key causes a warning or an error that gives the key's location.
use std::collections::BTreeMap;
use std::path::Path;

use serde_json::{Value, json};
use surus::pure::config::reload_diff::change;
use surus::pure::config::{Config, Dynamic, Fault, read_parts, yaml_value};

use super::{assert_current, assert_none, read};

const DOCUMENT: &str = "docs/reference/patroni-keys.md";

const SUPPORTED: &str = "supported";
const IGNORED: &str = "ignored";
const REJECTED: &str = "rejected";
/// The parts of the messages that the page states only once.
const REPEATED: [&str; 3] = [
    "is a Patroni setting and has no effect in Surus: ",
    "; it can be removed",
    " and is ignored here; remove it",
];

/// The status of a key in the table, and the diagnostic message if there is one.
type Outcome = (&'static str, String);

/// Returns a valid configuration file, to which each check adds one key.
fn base_file() -> Value {
    let operator = json!({"username": "o", "password": "o"});
    json!({"scope": "s", "name": "n", "ctl": {"authentication": operator},
        "restapi": {"listen": "10.0.0.1:8008", "authentication": operator},
        "raft": {"data_dir": "/r", "self_addr": "10.0.0.1:2222", "password": "a long random word of ours"},
        "bootstrap": {"dcs": {"loop_wait": 2}},
        "postgresql": {"listen": "10.0.0.1:5432", "data_dir": "/d", "authentication": {
            "superuser": {"username": "p", "password": "p"}, "rewind": {"username": "w", "password": "w"},
            "replication": {"username": "r", "password": "r"}}}})
}

fn with_key(mut tree: Value, key: &str, value: &Value) -> Value {
    *key.split('.').fold(&mut tree, |node, name| &mut node[name]) = value.clone();
    tree
}

fn load(tree: &Value, env: &BTreeMap<String, String>) -> (Option<Config>, Vec<Fault>, Vec<Fault>) {
    let result = read_parts(Path::new("f"), &[("f".into(), tree.to_string())], env);
    (result.config, result.faults, result.warnings)
}

fn equals_base(config: Option<Config>) -> bool {
    let base = load(&base_file(), &BTreeMap::new()).0.expect("the base file is valid");
    change(&base, config.expect("there were no errors")).1.0.is_empty()
}

/// Loads a configuration and classifies it by the diagnostic that mentions `location`.
fn classify(tree: &Value, env: &BTreeMap<String, String>, location: &str) -> Outcome {
    let (config, errors, warnings) = load(tree, env);
    let message = |diagnostics: &[Fault]| {
        Some(diagnostics.iter().find(|it| it.to_string().contains(location))?.message.clone())
    };
    match (message(&errors), message(&warnings)) {
        (Some(message), _) => (REJECTED, message),
        _ if !errors.is_empty() => ("unrelated error", format!("{errors:?}")),
        (_, Some(message)) => (IGNORED, message),
        _ if equals_base(config) => ("silently ignored", String::new()),
        _ => (SUPPORTED, String::new()),
    }
}

fn in_file(key: &str, value: &Value) -> Outcome {
    classify(&with_key(base_file(), key, value), &BTreeMap::new(), &format!(": {key}"))
}

fn in_environment(variable: &str, value: &Value) -> Outcome {
    let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let env = BTreeMap::from([(variable.to_owned(), text)]);
    classify(&base_file(), &env, &format!("environment variable {variable}"))
}

fn in_dynamic(key: &str, value: &Value) -> Outcome {
    let dynamic = Dynamic::from_value(Some(&with_key(json!({}), key, value)));
    let location = format!("dynamic configuration: {key}");
    if let Some(rest) = dynamic.warnings.iter().find_map(|it| it.strip_prefix(&location)) {
        return (IGNORED, rest.trim_start_matches(|c| c != ' ').trim_start().to_owned());
    }
    assert_eq!(dynamic.warnings, [""; 0], "{key}");
    (if dynamic == Dynamic::default() { "silently ignored" } else { SUPPORTED }, String::new())
}

/// Expands `a_{b,c}` to `a_b` and `a_c`.
fn expand(name: &str) -> Vec<String> {
    let Some((before, rest)) = name.split_once('{') else { return vec![name.to_owned()] };
    let (choices, after) = rest.split_once('}').expect("a closing brace");
    choices.split(',').flat_map(|choice| expand(&format!("{before}{choice}{after}"))).collect()
}

/// Returns the row with the key's actual status, or `None` if `line` is not a row. The first value
/// is the sort key: rejected keys, ignored keys, supported keys with a remark, and then the rest.
fn regenerate(line: &str, check: fn(&str, &Value) -> Outcome) -> Option<([bool; 3], String)> {
    let cells: Vec<&str> = line.strip_prefix("| `")?.strip_suffix(" |")?.split(" | ").collect();
    let [name, example, _, remark] = cells[..] else { panic!("expected four cells: {line}") };
    let name = name.trim_end_matches('`');
    let value = yaml_value(example.trim_matches('`')).unwrap_or_else(|it| panic!("{line}: {it}"));
    let mut outcomes: Vec<Outcome> = expand(name).iter().map(|key| check(key, &value)).collect();
    outcomes.dedup();
    let [(status @ (SUPPORTED | IGNORED | REJECTED), message)] = &outcomes[..] else {
        panic!("{name}: {outcomes:?}");
    };
    let remark = if message.is_empty() { remark } else { message };
    let remark = REPEATED.iter().fold(remark.to_owned(), |text, part| text.replace(part, ""));
    let order = [*status != REJECTED, *status != IGNORED, remark.is_empty()];
    Some((order, format!("| `{name}` | {example} | {status} | {remark} |\n")))
}

/// Spec: CK-1, CK-2, CK-3, CK-5, HA-1, PR-14.
#[test]
fn every_patroni_key_is_supported_or_reported() {
    let mut check: fn(&str, &Value) -> Outcome = in_file;
    let (mut expected, mut rows) = (String::new(), Vec::new());
    // The additional empty line ends the last table.
    for line in read(DOCUMENT).lines().chain([""]) {
        match line {
            "## Dynamic configuration" => check = in_dynamic,
            "## Environment variables" => check = in_environment,
            _ => {}
        }
        if let Some(row) = regenerate(line, check) {
            rows.push(row);
            continue;
        }
        rows.sort_by_key(|(order, _)| *order);
        expected.extend(rows.drain(..).map(|(_, row)| row));
        expected.extend([line, "\n"]);
    }
    expected.pop();
    assert_current(DOCUMENT, &expected);
}

#[test]
fn every_dynamic_key_is_in_configuration_reference() {
    let page = read("docs/reference/configuration.md");
    let missing = Dynamic::KEYS.iter().filter(|key| !page.contains(&format!("`{key}`")));
    assert_none(missing.map(|key| format!("the configuration reference lacks `{key}`")));
}
