//! Builds the configuration file of a member.
use std::path::Path;

use anyhow::{Context, bail};
use rustix::rand::{GetRandomFlags, getrandom};
use serde_json::{Value, json};
use surus_pure::config::{is_loopback, read_parts};

use super::hosts::Host;
use super::recipes::Ports;
use crate::ctl::render::escape::double_quoted;
use crate::ctl::render::table::{flow, yaml};

const HEADER: &str =
    "# Check changes with `surus validate -i`, and apply them with `systemctl reload surus`.\n";
const BOOTSTRAP_COMMENT: &str = "# This section applies only when the cluster is created.\n\
    # Afterwards, change the settings under dcs with `surus ctl edit-config`.\n";
/// The sections that only a member with PostgreSQL has.
const SERVER_SECTIONS: [&str; 4] = ["postgresql", "restore", "pgbouncer", "bootstrap"];
/// The sections that come first in a file.
const FIRST_SECTIONS: [&str; 4] = ["scope", "name", "restapi", "raft"];

/// Returns 128 random bits as hexadecimal digits.
fn password() -> anyhow::Result<String> {
    let mut bytes = [0u8; 16];
    // The kernel fills requests of up to 256 bytes completely.
    getrandom(&mut bytes, GetRandomFlags::empty()).context("could not generate a password")?;
    Ok(format!("{:032x}", u128::from_ne_bytes(bytes)))
}

/// Returns the sections that identify a new cluster, with new secrets. [`text`] fills in the nulls.
pub fn identity(scope: &str) -> anyhow::Result<Value> {
    Ok(json!({
        "scope": scope,
        "restapi": {
            "listen": "*:8008",
            "connect_address": null,
            "plain": "reads",
            "authentication": {"username": "admin", "password": password()?},
        },
        "raft": {
            "data_dir": "/var/lib/surus/raft",
            "bind_addr": "*:2380",
            "self_addr": null,
            "partner_addrs": null,
            "password": password()?,
        },
    }))
}

/// Returns a `postgresql` section with new passwords for the superuser, replication and rewind roles.
pub fn postgresql(data_dir: &str, roles: [&str; 3]) -> anyhow::Result<Value> {
    let mut section = json!({"listen": "*:5432", "connect_address": null, "data_dir": data_dir});
    for (key, role) in ["superuser", "replication", "rewind"].into_iter().zip(roles) {
        // Without a rewind role, pg_rewind uses the superuser.
        if key != "rewind" || !roles[..2].contains(&role) {
            section["authentication"][key] = json!({"username": role, "password": password()?});
        }
    }
    Ok(section)
}

/// Adds `addition` to `base`. Maps are merged, and other values are replaced.
pub fn merge(base: &mut Value, addition: &Value) {
    match (base.is_object(), addition.as_object()) {
        (true, Some(map)) => map.iter().for_each(|(key, value)| merge(&mut base[key], value)),
        _ => *base = addition.clone(),
    }
}

/// Removes keys from a map.
pub fn remove(map: &mut Value, keys: &[&str]) {
    if let Some(map) = map.as_object_mut() {
        map.retain(|key, _| !keys.contains(&key.as_str()));
    }
}

/// Returns the validated file of `host`. `shared` has the settings that are equal on all members.
pub fn text(shared: &Value, host: &Host, members: &[Host], ports: Ports) -> anyhow::Result<String> {
    let mut file = shared.clone();
    let at = |host: &Host, port: u16| format!("{}:{port}", host.uri_address());
    let others = members.iter().filter(|other| other.name != host.name);
    let partners = Vec::from_iter(others.map(|other| at(other, ports.raft)));
    let own = json!({
        "name": host.name,
        "restapi": {"connect_address": at(host, ports.rest)},
        "raft": {"self_addr": at(host, ports.raft), "partner_addrs": partners},
        "postgresql": {"connect_address": at(host, ports.postgresql)},
    });
    merge(&mut file, &own);
    for (pointer, port) in [
        ("/restapi/listen", ports.rest),
        ("/raft/bind_addr", ports.raft),
        ("/postgresql/listen", ports.postgresql),
    ] {
        if let Some(Value::String(listen)) = file.pointer_mut(pointer) {
            *listen = listen_address(listen, host, port);
        }
    }
    if host.is_witness {
        remove(&mut file, &SERVER_SECTIONS);
    }
    let text = layout(&file);
    let parts = [(format!("{}/surus.yml", host.name), text.clone())];
    let faults = read_parts(Path::new(&parts[0].0), &parts, &Default::default()).faults;
    if !faults.is_empty() {
        let faults = Vec::from_iter(faults.iter().map(ToString::to_string));
        bail!("the generated file would be invalid:\n{}", faults.join("\n"));
    }
    Ok(text)
}

/// Replaces another host's addresses in `HOST[,HOST...][:PORT]`, and keeps wildcards and loopback.
fn listen_address(listen: &str, host: &Host, port: u16) -> String {
    let list = listen.strip_suffix(&format!(":{port}")).unwrap_or(listen);
    let mut addresses: Vec<String> = Vec::new();
    for address in list.split(',').map(str::trim) {
        let bare = address.trim_matches(['[', ']']);
        let is_general = ["", "*", "0.0.0.0", "::"].contains(&bare) || is_loopback(bare);
        let address = if is_general { address.to_owned() } else { host.uri_address() };
        if !addresses.contains(&address) {
            addresses.push(address);
        }
    }
    format!("{}:{port}", addresses.join(","))
}

/// Formats the sections with blank lines between them, and with `bootstrap` last.
fn layout(file: &Value) -> String {
    let mut sections = Vec::from_iter(file.as_object().into_iter().flatten());
    sections.sort_by_key(|(key, _)| {
        let first = FIRST_SECTIONS.iter().position(|it| it == key);
        first.unwrap_or(FIRST_SECTIONS.len() + usize::from(*key == "bootstrap"))
    });
    let mut text = String::from(HEADER);
    for (key, value) in sections {
        let space = if value.is_object() { "\n" } else { "" };
        let comment = if key == "bootstrap" { BOOTSTRAP_COMMENT } else { "" };
        text += &format!("{space}{comment}{}", section(key, value));
    }
    text
}

/// Formats one section. Each PostgreSQL account gets one line, so that `grep` finds its password.
fn section(key: &str, value: &Value) -> String {
    let accounts = value["authentication"].as_object().filter(|_| key == "postgresql");
    let Some(accounts) = accounts.filter(|it| !it.is_empty() && it.values().all(Value::is_object))
    else {
        return yaml(&json!({key: value})) + "\n";
    };
    let mut others = value.clone();
    remove(&mut others, &["authentication"]);
    let mut text = yaml(&json!({key: others})) + "\n  authentication:\n";
    for (name, account) in accounts {
        let pair = |(key, value): (&String, &Value)| match value.as_str() {
            Some(password) if key == "password" => format!("{key}: {}", double_quoted(password)),
            _ => format!("{}: {}", flow(&json!(key)), flow(value)),
        };
        let pairs = Vec::from_iter(account.as_object().into_iter().flatten().map(pair));
        text += &format!("    {}: {{{}}}\n", flow(&json!(name)), pairs.join(", "));
    }
    text
}
