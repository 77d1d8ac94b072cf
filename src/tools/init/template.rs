//! The text of the configuration files that `surus init` writes.
//!
//! Names and addresses have been validated, so they need quotes but no escaping.
use std::io;

use rustix::rand::{GetRandomFlags, getrandom};

use super::hosts::Host;

/// The passwords that all members share.
pub struct Passwords {
    rest: String,
    raft: String,
    superuser: String,
    replication: String,
    rewind: String,
}

impl Passwords {
    pub fn generate() -> io::Result<Passwords> {
        Ok(Passwords {
            rest: password()?,
            raft: password()?,
            superuser: password()?,
            replication: password()?,
            rewind: password()?,
        })
    }
}

/// Returns 128 random bits as hexadecimal digits.
fn password() -> io::Result<String> {
    let mut bytes = [0u8; 16];
    // The kernel fills requests of up to 256 bytes completely.
    getrandom(&mut bytes, GetRandomFlags::empty())?;
    Ok(format!("{:032x}", u128::from_ne_bytes(bytes)))
}

/// Everything that the files of one cluster are generated from.
pub struct Cluster<'a> {
    pub scope: &'a str,
    pub data_dir: &'a str,
    pub hosts: &'a [Host],
    /// The networks of PostgreSQL's clients. If empty, the hosts' own subnets are allowed.
    pub clients: &'a [String],
    pub passwords: Passwords,
}

impl Cluster<'_> {
    /// Returns the configuration file of `host`.
    pub fn file_of(&self, host: &Host) -> String {
        match host.is_witness {
            true => self.node(host),
            false => [self.node(host), self.postgresql(host), self.bootstrap()].join("\n"),
        }
    }

    fn node(&self, host: &Host) -> String {
        let (scope, name, address) = (self.scope, &host.name, host.uri_address());
        let Passwords { rest, raft, .. } = &self.passwords;
        let others = self.hosts.iter().filter(|other| other.name != host.name);
        let partners: Vec<String> =
            others.map(|other| format!("\"{}:2380\"", other.uri_address())).collect();
        let partners = partners.join(", ");
        format!(
            r#"# Check changes with `surus validate -i`, and apply them with `systemctl reload surus`.
scope: "{scope}"
name: "{name}"

restapi:
  listen: "*:8008"
  connect_address: "{address}:8008"
  plain: reads  # health checks may use plain HTTP; passwords and changes require TLS
  authentication:
    username: admin
    password: "{rest}"

raft:
  data_dir: /var/lib/surus/raft
  bind_addr: "*:2380"
  self_addr: "{address}:2380"
  partner_addrs: [{partners}]
  password: "{raft}"
"#
        )
    }

    fn postgresql(&self, host: &Host) -> String {
        // A JSON string is also a quoted YAML string.
        let (data_dir, address) = (serde_json::Value::from(self.data_dir), host.uri_address());
        let Passwords { superuser, replication, rewind, .. } = &self.passwords;
        format!(
            r#"postgresql:
  listen: "*:5432"
  connect_address: "{address}:5432"
  data_dir: {data_dir}
  authentication:
    superuser: {{username: postgres, password: "{superuser}"}}
    replication: {{username: replicator, password: "{replication}"}}
    rewind: {{username: rewinder, password: "{rewind}"}}
"#
        )
    }

    fn bootstrap(&self) -> String {
        let rules: String = self.hba().iter().map(|rule| format!("        - {rule}\n")).collect();
        format!(
            "# This section applies only when the cluster is created.
# Afterwards, change the settings under dcs with `surus ctl edit-config`.
bootstrap:
  initdb:
    - encoding: UTF8
    - locale: C.UTF-8
    - data-checksums
    - auth-local: peer
    - auth-host: scram-sha-256
  dcs:
    postgresql:
      use_pg_rewind: true
      pg_hba:
        - local all all peer
{rules}"
        )
    }

    /// Returns the pg_hba rules for TCP. Replication is also allowed from the hosts' own subnets,
    /// so that a member can be added there without a new rule.
    fn hba(&self) -> Vec<String> {
        let loopback = ["127.0.0.1/32", "::1/128"].map(String::from);
        let servers = self.hosts.iter().filter(|host| !host.is_witness).map(Host::hba_address);
        let members: Vec<String> = loopback.into_iter().chain(servers).collect();
        let subnets = [String::from("samenet")];
        let clients = if self.clients.is_empty() { &subnets[..] } else { self.clients };
        let rule = |who: &str, from: &String| format!("host {who} {from} scram-sha-256");
        let replication =
            members.iter().chain(&subnets).map(|from| rule("replication replicator", from));
        let rewind = subnets.iter().map(|from| rule("postgres rewinder", from));
        let logins = members.iter().chain(clients).map(|from| rule("all all", from));
        replication.chain(rewind).chain(logins).collect()
    }
}
