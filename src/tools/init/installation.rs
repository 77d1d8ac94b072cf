//! Describes what `surus init` generates, and assembles each host's files from that description.
use serde_json::Value;

use super::bundle::{Access, Bundle, NODE_FILE};
use super::hosts::{Host, distinct, servers};
use super::node_file;
use super::recipes::{self, Ports};

/// With fewer servers, no failover is possible during a drill.
const DRILL_SERVERS_MIN: usize = 3;

pub struct Installation {
    /// The default name of the output directory.
    pub name: String,
    /// The settings that are equal in all members' files.
    pub shared: Value,
    pub ports: Ports,
    /// All members of the cluster.
    pub members: Vec<Host>,
    /// The number of leading `members` that already exist, and get no file.
    pub existing: usize,
    pub proxies: Vec<Host>,
    /// The further files of each database host.
    pub server_files: Bundle,
    pub takes_backups: bool,
    /// A change of the dynamic configuration, which one of the steps applies.
    pub change: Option<Value>,
    /// The steps that precede the installation.
    pub before: Vec<Step>,
    /// The steps that follow the installation.
    pub after: Vec<Step>,
}

pub enum Step {
    Text(String),
    /// A sentence, and the name of the cluster that must apply `change`.
    ApplyChange(&'static str, String),
}

impl Installation {
    /// Returns a cluster without backups, in which every member is new.
    pub fn new(name: &str, shared: Value, members: Vec<Host>, proxies: Vec<Host>) -> Installation {
        Installation {
            name: name.to_owned(),
            shared,
            ports: Ports::usual(false),
            members,
            existing: 0,
            proxies,
            server_files: Bundle::default(),
            takes_backups: false,
            change: None,
            before: Vec::new(),
            after: Vec::new(),
        }
    }

    pub fn add_server_files(&mut self, bundle: &Bundle) {
        self.server_files = std::mem::take(&mut self.server_files).and(bundle);
    }

    /// Gives each database host the pooler of the recipes.
    pub fn add_poolers(&mut self) -> anyhow::Result<()> {
        node_file::merge(&mut self.shared, &recipes::pgbouncer_settings()?);
        self.add_server_files(&recipes::pgbouncer(&self.shared, recipes::PGBOUNCER, "")?);
        self.ports.pooler = Some(Ports::POOLER);
        self.after.push(Step::Text(format!(
            "Add each application's role to {} on every database host.",
            recipes::PGBOUNCER_USERS
        )));
        Ok(())
    }

    /// Returns the files of each host. A load balancer can share the host of a member.
    pub fn bundles(&self) -> anyhow::Result<Vec<(Host, Bundle)>> {
        let is_same = |a: &Host, b: &Host| a.name == b.name && a.address == b.address;
        let is_member = |proxy: &Host| self.members.iter().any(|it| is_same(it, proxy));
        let others = self.proxies.iter().filter(|proxy| !is_member(proxy));
        let hosts = distinct(self.members.iter().chain(others).cloned().collect())?;
        let servers = Vec::from_iter(servers(&self.members));
        let mut bundles = Vec::new();
        for (index, host) in hosts.into_iter().enumerate() {
            let mut bundle = match (self.existing..self.members.len()).contains(&index) {
                true => self.member(&host, servers.len())?,
                false => Bundle::default(),
            };
            if self.proxies.iter().any(|proxy| is_same(proxy, &host)) {
                bundle = bundle.and(&recipes::haproxy(&host, &servers, self.ports)?);
            }
            if !bundle.files.is_empty() {
                bundles.push((host, bundle));
            }
        }
        Ok(bundles)
    }

    fn member(&self, host: &Host, servers: usize) -> anyhow::Result<Bundle> {
        let text = node_file::text(&self.shared, host, &self.members, self.ports)?;
        let mut bundle = Bundle::default()
            .check(&["need", "surus"])
            .check(&["require_no_other_member"])
            .file(NODE_FILE, text, Access::Secret);
        if !host.is_witness {
            bundle = bundle.and(&self.server_files);
        }
        let mut enable = vec!["systemctl", "--quiet", "enable", "--now", "surus"];
        if self.takes_backups && !host.is_witness {
            enable.extend(["surus-first-backup", "surus-backup.timer"]);
            enable.extend((servers >= DRILL_SERVERS_MIN).then_some("surus-verify.timer"));
            let path = "/etc/systemd/system/surus-verify.service.d/primary.conf";
            bundle = bundle.file(path, ONLY_ON_PRIMARY, Access::Public);
        }
        Ok(bundle.step(&["put_node_file"]).step(&enable))
    }
}

const ONLY_ON_PRIMARY: &str = "# Every host has the timer, and only the primary's host starts the drill.\n\
    [Service]\nExecCondition=surus pgbackrest is-primary\n";
