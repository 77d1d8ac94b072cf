//! Checks `docs/reference/patroni-keys.md` against the handling of each Patroni key, variable and tag.
//!
//! `patroni_keys.txt` has an example value for each key. A supported key changes the configuration
//! without a diagnostic. Every other key causes a warning or an error that gives the key's location.
use std::collections::BTreeMap;
use std::path::Path;

use serde_json::{Value, json};
use surus_pure::config::reload_diff::change;
use surus_pure::config::{Config, Dynamic, Fault, read_parts, yaml_value};

use super::{assert_current, assert_none, read};

const DOCUMENT: &str = "docs/reference/patroni-keys.md";
const EXAMPLES: &str = "tests/tidy/patroni_keys.txt";
/// The line with which the generated part of a section begins.
const TABLE_HEADER: &str = "| Key | Status | Remark |";
const COLUMNS_MAX: usize = 120;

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

/// Keys that have the same status and the same remark.
struct Row {
    names: Vec<String>,
    status: &'static str,
    remark: String,
}

/// Applies the example in a line of [`EXAMPLES`], and returns the key's actual status.
fn examine(line: &str, check: fn(&str, &Value) -> Outcome) -> Row {
    let mut cells = line.split('|').map(str::trim);
    let key = cells.next().expect("a key");
    let example = cells.next().unwrap_or_else(|| panic!("{key} has no example value"));
    let remark = cells.next().unwrap_or_default();
    let name = cells.next().unwrap_or(key);
    let value = yaml_value(example).unwrap_or_else(|error| panic!("{line}: {error}"));
    let mut outcomes: Vec<Outcome> = expand(key).iter().map(|key| check(key, &value)).collect();
    outcomes.dedup();
    let [(status @ (SUPPORTED | IGNORED | REJECTED), message)] = &outcomes[..] else {
        panic!("{key}: {outcomes:?}");
    };
    let remark = if message.is_empty() { remark } else { message };
    let remark = REPEATED.iter().fold(remark.to_owned(), |text, part| text.replace(part, ""));
    Row { names: vec![format!("`{name}`")], status, remark }
}

/// Returns one row for each key that [`EXAMPLES`] has under `heading`.
fn examine_section(heading: &str, check: fn(&str, &Value) -> Outcome) -> Vec<Row> {
    let examples = read(EXAMPLES);
    let lines = examples.lines().skip_while(|line| *line != heading).skip(1);
    lines.take_while(|line| !line.is_empty()).map(|line| examine(line, check)).collect()
}

/// Merges the rows that have the same status and remark, and sorts the rejected keys first.
fn merge(rows: Vec<Row>) -> Vec<Row> {
    let mut merged: Vec<Row> = Vec::new();
    for row in rows {
        match merged.iter_mut().find(|it| it.status == row.status && it.remark == row.remark) {
            Some(earlier) if earlier.names.contains(&row.names[0]) => {}
            Some(earlier) => earlier.names.extend(row.names),
            None => merged.push(row),
        }
    }
    merged.sort_by_key(|row| (row.status != REJECTED, row.status != IGNORED));
    merged
}

/// Returns a table of the keys that have a remark, followed by the names of the other keys.
fn render(rows: Vec<Row>) -> String {
    let mut table = format!("{TABLE_HEADER}\n|---|---|---|\n");
    let mut list = vec![String::from("Supported as in Patroni:")];
    for Row { names, status, remark } in merge(rows) {
        let names = names.join(", ");
        if status != SUPPORTED || !remark.is_empty() {
            table += &format!("| {names} | {status} | {remark} |\n");
            continue;
        }
        for word in names.split(' ') {
            match list.last_mut() {
                Some(line) if line.len() + word.len() < COLUMNS_MAX => *line += &format!(" {word}"),
                _ => list.push(word.to_owned()),
            }
        }
    }
    format!("{table}\n{}.\n", list.join("\n"))
}

/// Spec: CK-1, CK-2, CK-3, CK-5, HA-1, PR-14.
#[test]
fn every_patroni_key_is_supported_or_reported() {
    let file = examine_section("## Configuration file", in_file);
    let dynamic = examine_section("## Dynamic configuration", in_dynamic);
    let mut variables = examine_section("## Environment variables", in_environment);
    for variable in variables.iter_mut().filter(|it| it.status != SUPPORTED) {
        if file.iter().any(|key| key.remark == variable.remark) {
            variable.remark = String::from("like the corresponding key in the file");
        }
    }
    let page = read(DOCUMENT);
    let mut parts = page.split(TABLE_HEADER);
    let mut expected = parts.next().expect("an introduction").to_owned();
    for rows in [file, dynamic, variables] {
        let old = parts.next().expect("each section has a table");
        expected += &render(rows);
        // The heading and the introduction of the next section are kept.
        expected += old.find("\n## ").map_or("", |start| &old[start..]);
    }
    assert_current(DOCUMENT, &expected);
}

#[test]
fn every_dynamic_key_is_in_configuration_reference() {
    let page = read("docs/reference/configuration.md");
    let missing = Dynamic::KEYS.iter().filter(|key| !page.contains(&format!("`{key}`")));
    assert_none(missing.map(|key| format!("the configuration reference lacks `{key}`")));
}
