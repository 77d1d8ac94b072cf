//! The demo's plan: its nodes, ports and files, and each node's configuration.
//!
//! The generated configuration uses the same keys as that of a node on a dedicated server.
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use surus_pure::quoting::{option, shell_word};

/// Maximum number of nodes. More nodes would need wider gaps between the three port ranges.
pub const NODES_MAX: u16 = 9;

/// The first port of each range.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ports {
    /// First PostgreSQL port.
    pub postgresql: u16,
    /// First REST API port.
    pub rest: u16,
    /// First Raft port.
    pub raft: u16,
}

impl Default for Ports {
    fn default() -> Ports {
        Ports { postgresql: 5442, rest: 8018, raft: 2390 }
    }
}

impl Ports {
    /// Returns three adjacent port ranges starting at `base`. All ranges must fit below 65536.
    pub fn from_base(base: u16) -> Ports {
        Ports { postgresql: base, rest: base + 10, raft: base + 20 }
    }
}

/// Random passwords, generated once per demo directory and shared by all nodes.
#[derive(Clone, Serialize, Deserialize)]
pub struct Passwords {
    /// Password of the `postgres` role.
    pub superuser: String,
    /// Password of the `replicator` role.
    pub replication: String,
    /// Password of the `rewinder` role.
    pub rewind: String,
    /// Password of the REST API user `surus`.
    pub restapi: String,
    /// `raft.password` of all nodes.
    pub raft: String,
}

#[derive(Clone)]
pub struct Plan {
    pub dir: PathBuf,
    /// Number of nodes, 1 to [`NODES_MAX`].
    pub nodes: u16,
    /// Ports of the first node.
    pub ports: Ports,
    /// Directory of the PostgreSQL binaries; `None` only until it has been found.
    pub bin_dir: Option<PathBuf>,
    /// Major version of the binaries in `bin_dir`.
    pub version: u32,
    /// Passwords of all nodes.
    pub passwords: Passwords,
}

impl Plan {
    /// Returns the node names `n1`, `n2`, … in port order.
    pub fn names(&self) -> Vec<String> {
        (1..=self.nodes).map(|k| format!("n{k}")).collect()
    }

    pub fn node_dir(&self, node: &str) -> PathBuf {
        self.dir.join(node)
    }

    pub fn data(&self, node: &str) -> PathBuf {
        self.node_dir(node).join("data")
    }

    pub fn config(&self, node: &str) -> PathBuf {
        self.node_dir(node).join("surus.yml")
    }

    pub fn log(&self, node: &str) -> PathBuf {
        self.node_dir(node).join("surus.log")
    }

    /// Returns the ports of the node with zero-based index `k`.
    pub fn ports_of(&self, k: u16) -> Ports {
        let Ports { postgresql, rest, raft } = self.ports;
        Ports { postgresql: postgresql + k, rest: rest + k, raft: raft + k }
    }

    /// Returns suggested commands, which are shown once all nodes are up.
    pub fn suggested_commands(&self) -> String {
        let hosts = vec!["127.0.0.1"; usize::from(self.nodes)].join(",");
        let ports: Vec<String> =
            (0..self.nodes).map(|k| self.ports_of(k).postgresql.to_string()).collect();
        format!(
            "Try:  psql \"host={hosts} port={} user=postgres password={} dbname=postgres \
             target_session_attrs=read-write\"\n      {} ctl {} list\n      \
             open http://127.0.0.1:{}/ui/ in a browser\n      \
             and kill any process you like.",
            ports.join(","),
            self.passwords.superuser,
            program(),
            option("-c", self.config("n1").display()),
            self.ports_of(self.nodes.saturating_sub(1)).rest,
        )
    }

    /// Returns the contents of a node's `surus.yml`.
    pub fn yaml(&self, k: u16) -> Result<String> {
        let body = serde_saphyr::to_string(&self.configuration(k))
            .context("could not serialize the configuration as YAML")?;
        Ok(format!("# Written by `surus demo` once; from then on it is yours to edit.\n{body}"))
    }

    fn configuration(&self, k: u16) -> Value {
        let name = format!("n{}", k + 1);
        let ports = self.ports_of(k);
        let at = |port: u16| format!("127.0.0.1:{port}");
        let partners: Vec<String> =
            (0..self.nodes).filter(|j| *j != k).map(|j| at(self.ports_of(j).raft)).collect();
        json!({
            "scope": "demo",
            "name": name,
            "restapi": {
                "listen": at(ports.rest),
                "connect_address": at(ports.rest),
                "authentication": login("surus", &self.passwords.restapi),
            },
            "raft": {
                "self_addr": at(ports.raft),
                "partner_addrs": partners,
                "data_dir": self.node_dir(&name).join("raft"),
                "password": self.passwords.raft,
            },
            "bootstrap": bootstrap(),
            "postgresql": self.postgresql(&name, &at(ports.postgresql)),
            "watchdog": { "mode": "off" },
        })
    }

    fn postgresql(&self, name: &str, address: &str) -> Value {
        let mut section = json!({
            "listen": address,
            "connect_address": address,
            "data_dir": self.data(name),
            "pgpass": self.node_dir(name).join("pgpass"),
            "authentication": {
                "superuser": login("postgres", &self.passwords.superuser),
                "replication": login("replicator", &self.passwords.replication),
                "rewind": login("rewinder", &self.passwords.rewind),
            },
            // The distribution's socket directory may be inaccessible, and the demo needs only TCP.
            "parameters": { "unix_socket_directories": "" },
        });
        if let Some(dir) = &self.bin_dir {
            section["bin_dir"] = json!(dir);
        }
        section
    }
}

/// Returns the path by which this program was run, because `scripts/demo` does not put it on PATH.
pub fn program() -> String {
    shell_word(&std::env::args().next().unwrap_or_else(|| "surus".into()))
}

fn login(username: &str, password: &str) -> Value {
    json!({ "username": username, "password": password })
}

/// Returns the `bootstrap` section, with default timings so that the demo behaves like any cluster.
fn bootstrap() -> Value {
    json!({
        "dcs": {
            "postgresql": {
                "use_pg_rewind": true,
                "use_slots": true,
                "parameters": { "shared_buffers": "32MB", "max_wal_size": "256MB" },
            },
        },
        "initdb": [
            { "encoding": "UTF8" },
            { "locale": "C" },
            "data-checksums",
            { "auth-local": "peer" },
            { "auth-host": "scram-sha-256" },
        ],
        "pg_hba": [
            "host replication replicator 127.0.0.1/32 scram-sha-256",
            "host all all 127.0.0.1/32 scram-sha-256",
        ],
    })
}

/// Generates a password of 32 hexadecimal digits from the kernel's random source.
pub fn generate_password() -> Result<String> {
    use std::io::Read;
    let mut bytes = [0; 16];
    std::fs::File::open("/dev/urandom")
        .and_then(|mut source| source.read_exact(&mut bytes))
        .context("could not read random bytes from /dev/urandom")?;
    Ok(bytes.iter().map(|byte| format!("{byte:02x}")).collect())
}

impl Passwords {
    pub fn generate() -> Result<Passwords> {
        Ok(Passwords {
            superuser: generate_password()?,
            replication: generate_password()?,
            rewind: generate_password()?,
            restapi: generate_password()?,
            raft: generate_password()?,
        })
    }

    /// Reads the passwords file. Returns `None` if it does not exist yet.
    pub fn load(path: &Path) -> Result<Option<Passwords>> {
        match std::fs::read(path) {
            Ok(bytes) => serde_json::from_slice(&bytes).map(Some).with_context(|| {
                format!("{} is corrupt; use --fresh to start over", path.display())
            }),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error).with_context(|| format!("could not read {}", path.display())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan() -> Plan {
        Plan {
            dir: PathBuf::from("/d"),
            nodes: 3,
            ports: Ports::from_base(7000),
            bin_dir: Some(PathBuf::from("/pg/bin")),
            version: 15,
            passwords: Passwords::generate().expect("random bytes"),
        }
    }

    #[test]
    fn generated_yaml_has_expected_values() {
        let plan = plan();
        let text = plan.yaml(1).expect("serialization succeeds");
        let read: Value = serde_saphyr::from_str(&text).expect("valid YAML");
        assert_eq!(read["name"], "n2");
        assert_eq!(read["raft"]["self_addr"], "127.0.0.1:7021");
        assert_eq!(read["raft"]["partner_addrs"], json!(["127.0.0.1:7020", "127.0.0.1:7022"]));
        assert_eq!(read["postgresql"]["data_dir"], "/d/n2/data");
        assert_eq!(read["bootstrap"]["initdb"][2], "data-checksums");
        assert_eq!(
            read["postgresql"]["authentication"]["superuser"]["password"],
            plan.passwords.superuser
        );
    }

    #[test]
    fn generated_config_loads_without_warnings() {
        let plan = plan();
        for k in 0..plan.nodes {
            let text = plan.yaml(k).expect("serialization succeeds");
            let env = std::collections::BTreeMap::new();
            let config = surus_pure::config::load(Path::new("surus.yml"), &text, &env);
            let config = config.expect("the configuration is valid");
            assert_eq!(config.warnings, Vec::<String>::new());
            assert_eq!(config.watchdog.mode, "off");
        }
    }

    #[test]
    fn no_port_is_used_twice() {
        let mut plan = plan();
        for ports in [Ports::default(), Ports::from_base(7000)] {
            plan.ports = ports;
            plan.nodes = NODES_MAX;
            let all: Vec<Ports> = (0..plan.nodes).map(|k| plan.ports_of(k)).collect();
            let mut flat: Vec<u16> =
                all.iter().flat_map(|p| [p.postgresql, p.rest, p.raft]).collect();
            flat.sort_unstable();
            flat.dedup();
            assert_eq!(flat.len(), 27);
        }
    }

    #[test]
    fn suggested_commands_list_every_port() {
        assert!(
            plan().suggested_commands().contains("port=7000,7001,7002 "),
            "{}",
            plan().suggested_commands()
        );
    }
}
