//! Adapts the files in `docs/recipes`, which are the only source of the generated settings.
use anyhow::{Context, anyhow, bail};
use serde_json::Value;
use surus_pure::config::yaml_value;

use super::bundle::{Access, Bundle};
use super::hosts::{Host, name};

const HAPROXY: &str = include_str!("../../../docs/recipes/haproxy.cfg");
const PGBACKREST: &str = include_str!("../../../docs/recipes/pgbackrest.conf");
const PGBACKREST_ARCHIVE: &str = include_str!("../../../docs/recipes/pgbackrest-archive.yml");
const PGBACKREST_NODE: &str = include_str!("../../../docs/recipes/pgbackrest-node.yml");
pub const PGBOUNCER: &str = include_str!("../../../docs/recipes/pgbouncer.ini");
const PGBOUNCER_NODE: &str = include_str!("../../../docs/recipes/pgbouncer-node.yml");

pub const PGBOUNCER_INI: &str = "/etc/pgbouncer/pgbouncer.ini";
pub const PGBOUNCER_USERS: &str = "/etc/pgbouncer/userlist.txt";
/// The sections of haproxy.cfg that need PgBouncer.
const POOLER_SECTIONS: [&str; 3] = ["backend find_poolers", "frontend is_pooler", "listen poolers"];

/// The ports on which all members listen.
#[derive(Clone, Copy)]
pub struct Ports {
    pub postgresql: u16,
    pub rest: u16,
    pub raft: u16,
    /// `None` if the members have no poolers.
    pub pooler: Option<u16>,
}

impl Ports {
    pub const POOLER: u16 = 6432;

    /// Returns the ports that the recipes use.
    pub fn usual(has_poolers: bool) -> Ports {
        let pooler = has_poolers.then_some(Ports::POOLER);
        Ports { postgresql: 5432, rest: 8008, raft: 2380, pooler }
    }
}

fn parse(text: &str) -> anyhow::Result<Value> {
    yaml_value(text).map_err(|error| anyhow!("a built-in recipe is invalid: {error}"))
}

/// Returns the keys of a node's file and the dynamic configuration for the stanza, which must be a
/// valid [`name`].
pub fn pgbackrest_settings(stanza: &str) -> anyhow::Result<(Value, Value)> {
    let adapted = |text: &str| parse(&text.replace("--stanza=main", &format!("--stanza={stanza}")));
    Ok((adapted(PGBACKREST_NODE)?, adapted(PGBACKREST_ARCHIVE)?))
}

/// Returns pgbackrest.conf. The `location` options replace `repo1-path`.
pub fn pgbackrest_conf(stanza: &str, location: &[(&str, String)]) -> anyhow::Result<String> {
    if stanza == "global" {
        bail!("pgBackRest reserves the name global; choose another cluster name");
    }
    let mut options = String::new();
    for (key, value) in location {
        options += &ini_line(key, value)?;
    }
    let paragraphs = PGBACKREST.split("\n\n").filter(|it| !it.contains("#repo1-type=s3"));
    let line = |line: &str| match line {
        "[main]" => format!("[{stanza}]\n"),
        _ if line.starts_with("repo1-path=") => options.clone(),
        _ => format!("{line}\n"),
    };
    Ok(Vec::from_iter(paragraphs).join("\n\n").lines().map(line).collect())
}

/// Returns a line of pgbackrest.conf, which has no quotes or escapes.
pub fn ini_line(key: &str, value: &str) -> anyhow::Result<String> {
    let is_ambiguous_path = key.ends_with("-path") && value.contains("//");
    if value.contains(char::is_control) || value.trim() != value || is_ambiguous_path {
        // The value may be a secret.
        bail!(
            "pgBackRest's {key} cannot contain a control character, an empty part of a path, or \
             a space at either end"
        );
    }
    Ok(format!("{key}={value}\n"))
}

/// Returns the `pgbouncer` section of a node's file, with its key.
pub fn pgbouncer_settings() -> anyhow::Result<Value> {
    parse(PGBOUNCER_NODE)
}

/// Returns the files of the pooler that the `pgbouncer` section of `node` describes.
pub fn pgbouncer(node: &Value, ini: &str, users: &str) -> anyhow::Result<Bundle> {
    let file = node["pgbouncer"]["file"].as_str().unwrap_or_default();
    let is_plain = file.starts_with('/') && !file.split('/').any(|part| part == "..");
    let (dir, _) = file
        .rsplit_once('/')
        .filter(|_| is_plain)
        .context("pgbouncer.file must be an absolute path without `..`")?;
    Ok(Bundle::default()
        .check(&["need", "pgbouncer"])
        .file(PGBOUNCER_INI, ini, Access::Secret)
        .file(PGBOUNCER_USERS, users, Access::Initial)
        .file(file, "", Access::Initial)
        .step(&["chown", "postgres:postgres", dir])
        .step(&["start_pgbouncer"]))
}

/// Returns the files of the load balancer on `proxy`.
pub fn haproxy(proxy: &Host, servers: &[&Host], ports: Ports) -> anyhow::Result<Bundle> {
    for server in servers {
        name(&server.name).with_context(|| format!("HAProxy cannot list {:?}", server.name))?;
    }
    let is_needed = |section: &&str| {
        ports.pooler.is_some() || !section.lines().any(|line| POOLER_SECTIONS.contains(&line))
    };
    let sections = Vec::from_iter(HAPROXY.split("\n\n").filter(is_needed)).join("\n\n");
    let mut text = String::new();
    for line in sections.lines() {
        if let Some(rest) = line.strip_prefix("    server pg1 10.0.0.1:") {
            let (port, options) = rest.split_at(rest.find(' ').unwrap_or(rest.len()));
            let port = match port {
                "8008" => ports.rest,
                "6432" => ports.pooler.unwrap_or(Ports::POOLER),
                _ => ports.postgresql,
            };
            for server in servers {
                text += &format!(
                    "    server {} {}:{port}{options}\n",
                    server.name,
                    server.uri_address()
                );
            }
        } else if let Some(port) = line.strip_prefix("    bind :")
            && proxy.address.contains(':')
        {
            text += &format!("    bind :::{port} v4v6\n");
        } else if !line.starts_with("    server ") {
            text += &(line.replace("port 8008", &format!("port {}", ports.rest)) + "\n");
        }
    }
    Ok(Bundle::default()
        .check(&["need", "haproxy"])
        .check(&["haproxy", "-c", "-q", "-f", "etc/haproxy/haproxy.cfg"])
        .file("/etc/haproxy/haproxy.cfg", text, Access::Public)
        .step(&["systemctl", "--quiet", "enable", "haproxy"])
        .step(&["systemctl", "reload-or-restart", "haproxy"]))
}
