//! Puts a different marker into every key of the key table, and searches the redacted outputs.
//!
//! A key is private unless it is listed here, so a new key is covered without an edit.
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};
use surus_host::config::{examine, whole};
use surus_host::log::redact;
use surus_pure::api::auth::basic;
use surus_pure::config::redact::{HIDDEN, redacted};
use surus_pure::config::{Config, Dynamic, key_names};

use super::live::Live;
use super::node::leader;
use crate::golden::sample;
use crate::ports::free_ports;

/// The keys and sections that every client may read, besides `pg_hba*` and `pg_ident*`.
const PUBLIC: &str = "allowlist application_name bin_dir bind_addr callbacks_mode config_dir \
    connect_address data_dir database host http_extra_headers https_extra_headers ignore_slots \
    level listen name namespace partner_addrs permanent_replication_slots permanent_slots \
    pg_ctl_timeout port primary_slot_name proxy_address recovery_min_apply_delay scope self_addr \
    site slots tags watchdog";
/// A key that no table has, such as the section of a custom method.
const UNKNOWN: &str = "own";
/// The values that are tried for each key, with `@` for the marker.
const FORMS: &str = r#"["run @", "@", "/@", "user=@", ["run @"], [{"label": "@"}], {"own.key": "@"},
    {"own": "user=@"}]"#;
const METHOD: &str = r#"[{"command": "run @", "option": "@"}]"#;
const ROUTES: &str = "patroni cluster members tokens history leader-changes metrics replica-build \
    rollout failsafe primary config config/warnings dcs/config dcs/members/pg0 doctor dump \
    dump?history events snapshot why why/cluster why/switchover why/replica-build ui/data ui/node";
const VIEWER: &str = "Authorization: Basic bG9vazpzZWNyZXQ=\r\n";

/// Returns the private keys below the section at `path`, and an unknown key for each section.
fn private_keys(path: &str, names: Vec<&str>) -> Vec<String> {
    let join = |name: &str| format!("{path}.{name}").trim_start_matches('.').to_owned();
    let is_public = |name: &str| {
        PUBLIC.split_whitespace().any(|it| it == name)
            || ["pg_hba", "pg_ident"].iter().any(|it| name.starts_with(it))
    };
    let mut keys = Vec::new();
    for key in names.into_iter().filter(|name| !is_public(name)).map(&join) {
        // The keys of an account, which have four parts, are not sections.
        match Some(key_names(&key)).filter(|it| !it.is_empty() && key.split('.').count() < 4) {
            Some(names) => keys.extend(private_keys(&key, names)),
            None if key == "bootstrap.dcs" => {}
            None => keys.push(key),
        }
    }
    keys.push(join(UNKNOWN));
    keys
}

/// Returns a marker that looks like an ordinary word, so that its form does not hide it.
fn marker(number: usize) -> String {
    let consonant = |place: usize| char::from(b"bdfgklmnpr"[number / place % 10]);
    format!("marku{}a{}o{}i", consonant(100), consonant(10), consonant(1))
}

/// A configuration with a marker in every key that accepts one.
struct Marked {
    file: Value,
    config: Config,
    /// The key of each marker.
    keys: BTreeMap<String, String>,
    /// The markers that not even an admin may read.
    passwords: BTreeMap<String, String>,
}

impl Marked {
    fn new(path: &Path, state_dir: &Path) -> Marked {
        let login = json!({"username": "u", "password": "a long random word of ours"});
        let file = json!({"scope": "batman", "name": "pg0", "ctl": {"authentication": login},
            "restapi": {"listen": format!("127.0.0.1:{}", free_ports(1)[0]),
                "authentication": login,
                "users": [{"name": "look", "password": "secret", "role": "viewer"}]},
            "raft": {"data_dir": state_dir, "self_addr": "127.0.0.1:1"},
            "bootstrap": {"dcs": {"standby_cluster": {"host": "127.0.0.1"}}},
            "pgbouncer": {"admin": "host=127.0.0.1 user=u", "file": "/f"},
            "postgresql": {"listen": "127.0.0.1:2", "data_dir": state_dir.with_file_name("data"),
                "authentication": {"superuser": login, "replication": login, "rewind": login}}});
        let (mut marked, mut keys, mut passwords) =
            (file.clone(), BTreeMap::new(), BTreeMap::new());
        // Loading takes most of the time, so a key is tried only with the keys of its own section.
        let mut sections = BTreeMap::new();
        let (plain, _) = secret_fields(&load(path, &file).expect("the file is valid"), "");
        for key in private_keys("", key_names("")) {
            let (marker, section) =
                (marker(keys.len()), key.rsplit_once('.').unwrap_or_default().0);
            let trial = sections.entry(section.to_owned()).or_insert_with(|| (file.clone(), plain));
            let loaded = |value: Value| {
                let config = load(path, &with_key(trial.0.clone(), &key, &value))?;
                Some((value, secret_fields(&config, &marker)))
            };
            let found = forms(&key, &marker).find_map(loaded);
            let Some((value, (secrets, is_visible))) = found else { continue };
            if key.contains("password") || secrets > trial.1 && !is_visible {
                passwords.insert(marker.clone(), key.clone());
            }
            *trial = (with_key(trial.0.take(), &key, &value), secrets);
            marked = with_key(marked, &key, &value);
            keys.insert(marker, key);
        }
        for key in private_keys("", Dynamic::KEYS.to_vec()) {
            let marker = marker(keys.len());
            let valid = forms(&key, &marker).find(|value| is_effective(&key, value, &marker));
            // An invalid value is stored too. It is public only for a known key at the top level.
            let is_private = key.contains('.') || key == UNKNOWN;
            let invalid = forms(&key, &marker).next().filter(|_| is_private);
            let Some(value) = valid.or(invalid) else { continue };
            let key = format!("bootstrap.dcs.{key}");
            marked = with_key(marked, &key, &value);
            keys.insert(marker, key);
        }
        let config = load(path, &marked);
        let config = config.unwrap_or_else(|| panic!("{:?}", examine(path).faults));
        Marked { file: marked, config, keys, passwords }
    }
}

/// Returns the values to try for a key.
fn forms(key: &str, marker: &str) -> std::vec::IntoIter<Value> {
    let forms = if key.ends_with(UNKNOWN) { METHOD } else { FORMS }.replace('@', marker);
    serde_json::from_str::<Vec<Value>>(&forms).expect("JSON").into_iter()
}

fn with_key(mut tree: Value, key: &str, value: &Value) -> Value {
    *key.split('.').fold(&mut tree, |node, name| &mut node[name]) = value.clone();
    tree
}

fn load(path: &Path, file: &Value) -> Option<Config> {
    fs::write(path, file.to_string()).expect("write the file");
    examine(path).config
}

/// Returns true if the dynamic configuration uses this value, and does not only warn about it.
fn is_effective(key: &str, value: &Value, marker: &str) -> bool {
    let dcs = with_key(json!({}), key, value);
    let dynamic = Dynamic { warnings: Vec::new(), ..Dynamic::from_value(Some(&dcs)) };
    format!("{dynamic:?}").contains(marker)
}

/// Counts the values that their type hides, and returns whether the marker remains visible.
fn secret_fields(config: &Config, marker: &str) -> (usize, bool) {
    let mut fields = json!(config);
    fields["warnings"].take();
    let text = fields.to_string();
    (text.matches(HIDDEN).count(), text.contains(marker))
}

fn surus(dir: &Path, args: &str) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_surus"));
    let output = command.args(args.split(' ')).current_dir(dir).output().expect("surus runs");
    assert!(output.status.success(), "{args}: {output:?}");
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}

fn leaks(markers: &BTreeMap<String, String>, outputs: &[(String, String)]) -> Vec<String> {
    let pairs = outputs.iter().flat_map(|output| markers.iter().map(move |it| (output, it)));
    let found = pairs.filter(|((_, text), (marker, _))| text.contains(marker.as_str()));
    found.map(|((name, _), (_, key))| format!("{name} shows {key}")).collect()
}

/// Returns what the daemon keeps of a command's output that has the value of each password key,
/// without the key's name.
fn printed_by_command(file: &Value, passwords: &BTreeMap<String, String>) -> String {
    assert!(passwords.len() > 10, "{passwords:#?}");
    let print = |key: &String| {
        let value = key.split('.').fold(file, |node, name| &node[name]);
        redact::redact(&format!("the tool got {value}\n"))
    };
    passwords.values().filter_map(print).collect()
}

#[test]
fn no_redacted_output_shows_a_private_key() {
    let temp_dir = tempfile::tempdir().expect("a directory");
    let (dir, path) = (temp_dir.path(), temp_dir.path().join("node.yml"));
    let mut tar = Command::new("tar");
    tar.args(["--no-same-owner", "--one-top-level", "-xzf"]).current_dir(dir);
    assert!(tar.arg(sample("0.6.0", "witness.tar.gz")).status().expect("tar").success());
    let Marked { file, config, keys, passwords } = Marked::new(&path, &dir.join("witness"));
    for key in ["restore.check", "raft.password", "bootstrap.dcs.standby_cluster.restore_command"] {
        assert!(keys.values().any(|it| it == key), "{key} has no marker: {keys:#?}");
    }

    let (mut node, dcs) = (leader(), &file["bootstrap"]["dcs"]);
    (node.dynamic, node.view.cluster.config) = (Dynamic::from_value(Some(dcs)), Some(dcs.clone()));
    let admin = basic::header(config.restapi.authentication.as_ref().expect("an admin"));
    let admin = format!("Authorization: {admin}\r\n");
    let live = Live::with_config(node, config.clone());
    let get = |route: &str, login: &str| live.raw(&format!("GET /{route} HTTP/1.0\r\n{login}\r\n"));
    let mut outputs = Vec::new();
    for route in ROUTES.split_whitespace() {
        for (client, login) in [("anybody", ""), ("a viewer", VIEWER)] {
            let (_, head, body) = get(route, login);
            outputs.push((format!("/{route} for {client}"), head + &body));
        }
    }
    let for_admin = [
        ("/dump for an admin".to_owned(), get("dump", &admin).2),
        ("validate --print".to_owned(), redacted(&whole(&path).expect("valid")).to_string()),
    ];
    assert!(leaks(&keys, &for_admin[..1]).len() > 40, "the admin's dump has the markers");

    let restapi = json!({"listen": format!("127.0.0.1:{}", live.port),
        "authentication": file["restapi"]["authentication"]});
    let client = json!({"scope": "batman", "name": "pg0", "restapi": restapi});
    fs::write(dir.join("client.yml"), client.to_string()).expect("write the file");
    fs::write(dir.join("admin.json"), &for_admin[0].1).expect("write the dump");
    fs::write(dir.join("saved.json"), get("snapshot", &admin).2).expect("write the snapshot");
    // No daemon listens at the address in node.yml.
    let commands = "dump -c client.yml, dump -c client.yml --json, dump -c node.yml, \
        dump -c node.yml --json, snapshot show saved.json, view admin.json";
    outputs.extend(commands.split(", ").map(|args| (args.to_owned(), surus(dir, args))));
    outputs.push(("view".into(), fs::read_to_string(dir.join("surus.html")).expect("the page")));

    // This is last, because registered secrets would also be hidden in the outputs above.
    redact::register(&config);
    let printed = [("a command's output".to_owned(), printed_by_command(&file, &passwords))];

    let found =
        [leaks(&keys, &outputs), leaks(&passwords, &for_admin), leaks(&passwords, &printed)];
    let found = found.concat();
    assert!(found.is_empty(), "{found:#?}");
}
