//! Parses the sections that configure Surus itself: the REST API, Raft and the watchdog.
use core::net::Ipv6Addr;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use super::raft_access;
use super::raft_tls;
use super::rest_tls;
use super::rest_users;
use crate::config::parse::reader::Section;
use crate::config::value::cidr::Network;
use crate::config::value::host_port::is_loopback;
use crate::config::value::scalar::parse_bool;
use crate::config::{Credentials, Ctl, HostPort, JoinToken, Raft, RestApi, Secret, Watchdog};

pub const REST_PORT: u16 = 8008;
pub const RAFT_PORT: u16 = 2380;
const VOTERS_MAX: i64 = 5;

pub(crate) fn restapi(section: &Section, raft: &Raft) -> RestApi {
    let example = "10.0.0.1:8008";
    section.required_text("listen", example);
    let listen = section.listening_address("listen", REST_PORT).unwrap_or_default();
    let connect = section.address("connect_address", REST_PORT);
    let tls = rest_tls::server(section);
    let mut headers = extra_headers(section, "http_extra_headers").unwrap_or_default();
    match extra_headers(section, "https_extra_headers") {
        Some(more) if tls.is_some() => headers.extend(more),
        Some(_) => {
            section.warn("https_extra_headers", "has no effect unless `certfile` is also set")
        }
        None => {}
    }
    RestApi {
        connect_address: reachable(section, connect, &listen, raft, example),
        listen,
        plain_changes: rest_tls::plain_changes(section, tls.as_ref()),
        users: rest_users::users(section, tls.as_ref()),
        tls,
        authentication: credentials(&section.child("authentication")),
        http_extra_headers: headers,
        allowlist: allowlist(section),
        allowlist_include_members: section.flag("allowlist_include_members").unwrap_or(false),
        server_tokens: section
            .word("server_tokens", &["original", "minimal", "productonly"])
            .unwrap_or_else(|| "original".into()),
    }
}

/// Returns the headers under `key`, each value on one line. A header that HTTP does not allow is
/// omitted with a warning.
fn extra_headers(
    section: &Section,
    key: &str,
) -> Option<serde_json::Map<String, serde_json::Value>> {
    let mut headers = section.map(key)?;
    headers.retain(|name, value| {
        if let Some(text) = value.as_str() {
            *value = text.trim().lines().map(str::trim).collect::<Vec<_>>().join(" ").into();
        }
        let is_token = |c: char| c.is_ascii_alphanumeric() || "!#$%&'*+-.^_`|~".contains(c);
        let is_control = |c: char| c.is_ascii_control() && c != '\t';
        let fault = match value.as_str() {
            _ if name.is_empty() || !name.chars().all(is_token) => "is not a valid header name",
            Some(text) if text.contains(is_control) => "has a control character in its value",
            _ => return true,
        };
        section.warn(key, format!("{name:?} {fault}, so the header is not sent"));
        false
    });
    Some(headers)
}

/// Parses the addresses, networks and host names of `allowlist`. A malformed entry is an error,
/// because it would admit no client.
fn allowlist(section: &Section) -> Vec<String> {
    let entries = section.texts("allowlist").unwrap_or_default();
    for entry in entries.iter().filter(|entry| entry.contains('/')) {
        if Network::parse(entry).is_none() {
            let message = format!(
                "`{entry}` is not a valid network; write 10.0.0.0/8, 10.0.0.0/255.0.0.0 or \
                 fd00::/8"
            );
            section.fault("allowlist", message);
        }
    }
    entries
}

/// Returns the address that other hosts connect to: `connect` if set, otherwise `listen`, with the
/// host of `raft.self_addr` in place of a wildcard. A wildcard in `connect` is an error.
pub(crate) fn reachable(
    section: &Section,
    connect: Option<HostPort>,
    listen: &HostPort,
    raft: &Raft,
    example: &str,
) -> HostPort {
    let address = connect.unwrap_or_else(|| {
        let mut host = listen.host.split(',').next().unwrap_or_default().trim();
        if is_wildcard(host) && !raft.self_addr.host.is_empty() {
            host = &raft.self_addr.host;
            if section.filled("connect_address").is_none() {
                let message = format!(
                    "is not set and `listen` is a wildcard, so other hosts connect to `{host}`, \
                     the host of raft.self_addr; set it if they should use another address"
                );
                section.warn("connect_address", message);
            }
        }
        HostPort { host: host.to_string(), port: listen.port }
    });
    if is_wildcard(&address.host) {
        section.fault(
            "connect_address",
            format!(
                "other hosts cannot connect to `{}`; specify an address of this host, for example \
                 `connect_address: {example}`",
                address.host
            ),
        );
    }
    address
}

fn is_wildcard(host: &str) -> bool {
    matches!(host, "*" | "0.0.0.0" | "::" | "0")
}

fn credentials(section: &Section) -> Option<Credentials> {
    if !section.present() {
        return None;
    }
    let username = section.required_text("username", "admin");
    let password = Some(Secret(section.required_text("password", "secret")));
    Some(Credentials { username, password })
}

pub(crate) fn ctl(section: &Section, restapi: &RestApi) -> Ctl {
    let own = section.child("authentication");
    let own = if own.has_values() { credentials(&own) } else { None };
    Ctl {
        authentication: own.or_else(|| restapi.authentication.clone()),
        tls: rest_tls::client(section, restapi.tls.as_ref()),
    }
}

pub(crate) fn raft(section: &Section) -> Raft {
    let data_dir = section.required_text("data_dir", "/var/lib/surus");
    section.required_text("self_addr", "10.0.0.1:2380");
    let self_addr = section.address("self_addr", RAFT_PORT).unwrap_or_default();
    if is_wildcard(&self_addr.host) {
        let message = "other nodes cannot connect to a wildcard address; specify an address of this host \
             here, and put the wildcard in bind_addr";
        section.fault("self_addr", message);
    }
    let voters_max = section.integer("voters_max", None, 1).unwrap_or(VOTERS_MAX);
    let raft = Raft {
        data_dir: PathBuf::from(data_dir),
        bind_addr: section
            .listening_address("bind_addr", RAFT_PORT)
            .unwrap_or_else(|| self_addr.clone()),
        partner_addrs: partners(section, &self_addr),
        self_addr,
        requires_all_partners: section.flag("require_all_partners").unwrap_or(true),
        has_dynamic_address: section.flag("dynamic_address").unwrap_or(false),
        password: section.secret("password"),
        password_previous: section.secret("password_previous"),
        token: token(section),
        token_file: section.filled_path("token_file"),
        insecure: section.flag("insecure").unwrap_or(false),
        voters_max: usize::try_from(voters_max).unwrap_or(VOTERS_MAX as usize),
        tls: raft_tls::read(&section.child("tls")),
    };
    raft_access::check(section, &raft);
    raft
}

fn token(section: &Section) -> Option<JoinToken> {
    let text = section.filled_text("token")?;
    JoinToken::parse(&text).map_err(|why| section.fault("token", why.to_string())).ok()
}

/// Returns the addresses of the other members, without this node's address and without duplicates.
fn partners(section: &Section, self_addr: &HostPort) -> Vec<HostPort> {
    let mut seen = BTreeSet::from([self_addr.identity()]);
    let texts = section.texts("partner_addrs").unwrap_or_default().into_iter();
    let addresses = texts.filter_map(|it| section.parsed_address("partner_addrs", &it, RAFT_PORT));
    addresses.filter(|address| seen.insert(address.identity())).collect()
}

pub(crate) fn watchdog(section: &Section) -> Watchdog {
    Watchdog {
        mode: watchdog_mode(section),
        driver: section.word("driver", &["default", "testing"]).unwrap_or_else(|| "default".into()),
        device: section.filled_path("device").unwrap_or_else(|| "/dev/watchdog".into()),
        safety_margin_s: section.integer("safety_margin", Some("s"), -1),
    }
}

/// Parses the watchdog mode. YAML parses an unquoted `off` as false.
fn watchdog_mode(section: &Section) -> String {
    let Some(node) = section.filled("mode") else { return "automatic".into() };
    let value = node.value();
    if parse_bool(&value) == Some(false) {
        return "off".into();
    }
    let mode = match value.as_str().unwrap_or_default().to_lowercase().as_str() {
        "disable" | "disabled" => "off",
        "auto" | "automatic" => "automatic",
        "require" | "required" => "required",
        _ => {
            section.fault("mode", "must be one of off, automatic, required");
            "off"
        }
    };
    mode.to_string()
}

/// Warns if this node advertises a loopback address although it has partners on other hosts.
pub(crate) fn check_loopback(section: &Section, key: &str, host: &str, raft: &Raft) {
    let others = raft.partner_addrs.iter().find(|partner| !is_loopback(&partner.host));
    if let Some(other) = others.filter(|_| is_loopback(host)) {
        section.warn(
            key,
            format!(
                "`{host}` is reachable from this host only, but raft.partner_addrs contains \
                 {other}; specify an address at which that host can reach this node"
            ),
        );
    }
}

/// Parses `h1,h2:port` into PostgreSQL's `listen_addresses` and port.
pub(crate) fn listen(section: &Section, key: &str) -> (String, u16) {
    let none = (String::new(), 5432);
    let Some(text) = section.text(key) else { return none };
    let mut items: Vec<&str> =
        text.split(',').map(str::trim).filter(|item| !item.is_empty()).collect();
    let last = items.pop().unwrap_or_default();
    let Some(HostPort { host, port }) = section.parsed_listening(key, last, 5432) else {
        return none;
    };
    let others = items.iter().map(|item| earlier_host(section, key, item, port));
    (others.chain([host]).collect::<Vec<_>>().join(","), port)
}

/// Parses one of the addresses before the last. `port` comes from the last and applies to all.
fn earlier_host(section: &Section, key: &str, item: &str, port: u16) -> String {
    if item.parse::<Ipv6Addr>().is_ok() {
        return item.to_owned();
    }
    let Some(address) = section.parsed_address(key, item, port) else { return String::new() };
    if address.port != port {
        let message = format!(
            "the port of `{item}` differs from port {port} of the last address, but PostgreSQL \
             listens on only one port; specify the port once, at the end"
        );
        section.fault(key, message);
    }
    address.host
}

/// Rejects a data directory whose path overlaps with the state directory.
pub(crate) fn check_directories(postgresql: &Section, data_dir: &Path, raft_dir: &Path) {
    if let Some(message) = overlap(data_dir, raft_dir) {
        postgresql.fault("data_dir", message);
    }
}

/// Returns the reason why the data directory cannot be at this path, worded to follow its key, or
/// `None` if it can. The data directory belongs to PostgreSQL and is emptied before a base backup,
/// so it must not contain the state directory. It also must not be inside a subdirectory of the
/// state directory from which the daemon removes unknown files.
pub fn overlap(data_dir: &Path, raft_dir: &Path) -> Option<&'static str> {
    if raft_dir.starts_with(data_dir) && !data_dir.as_os_str().is_empty() {
        return Some(
            "contains raft.data_dir or is the same directory; specify a separate directory for \
             each",
        );
    }
    let is_in = |own: &str| data_dir.starts_with(raft_dir.join(own));
    let is_ours = ["backup", "journal", "log", "postgresql"].into_iter().any(is_in);
    is_ours.then_some(
        "is inside a part of raft.data_dir that Surus uses for its files; specify another \
         directory",
    )
}

#[cfg(test)]
mod tests;
