//! Reads the files of an existing member, from which a standby cluster, clone or member is derived.
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context, anyhow, bail};
use serde_json::Value;
use surus_host::config::{examine, whole};
use surus_pure::config::{Config, HostPort, Postgresql};

use super::hba::Roles;
use super::hosts::{self, Host};
use super::installation::{Installation, Step};
use super::node_file;
use super::options::{InitArgs, Surroundings};
use super::recipes::{self, PGBOUNCER_INI, PGBOUNCER_USERS, Ports};
use super::repository::{CONF, MOUNT_UNIT, Repository};
use crate::ctl::client::{Client, configured_endpoints, local_endpoints, parse};
use crate::tools::pgbackrest::Tool;

/// Returns the body of a REST path of the cluster that `config` describes.
pub fn get(config: &Config, path: &str) -> anyhow::Result<Value> {
    let mut endpoints = configured_endpoints(config);
    // This host may run another cluster of the same name, so only the advertised address counts.
    endpoints.drain(1..local_endpoints(config).len());
    Client::new(Some(config.clone()), endpoints)
        .any(path)
        .and_then(parse)
        .map_err(|problem| anyhow!("{problem}"))
}

pub struct Source {
    pub config: Config,
    pub postgresql: Postgresql,
    /// The contents of the file, with the passwords of its password files.
    file: Value,
    /// The directory that corresponds to `/` of the member's host.
    root: PathBuf,
}

impl Source {
    /// Reads the file of a database host. It is installed, or in a directory of `surus init`.
    pub fn read(path: &Path) -> anyhow::Result<Source> {
        let unreadable = || format!("could not read {}", path.display());
        // A missing file would be replaced by the PATRONI_* variables.
        fs::File::open(path).with_context(unreadable)?;
        let reading = examine(path);
        let Some(config) = reading.config.filter(|_| reading.faults.is_empty()) else {
            bail!(Vec::from_iter(reading.faults.iter().map(ToString::to_string)).join("\n"));
        };
        let postgresql = config.postgresql.clone().with_context(|| {
            format!("{} is the file of a witness; use that of a database host", path.display())
        })?;
        let file = whole(path).with_context(unreadable)?;
        let path = std::path::absolute(path).with_context(unreadable)?;
        let etc = path.ancestors().find(|dir| dir.ends_with("etc"));
        let beside = path.parent().filter(|dir| dir.join("etc").is_dir());
        let root = beside.or(etc.and_then(Path::parent)).or(path.parent());
        Ok(Source { config, postgresql, file, root: root.unwrap_or(&path).to_owned() })
    }

    pub fn roles(&self) -> Roles<'_> {
        let own = &self.postgresql;
        let rewind = own.rewind.as_ref().unwrap_or(&own.superuser);
        [&own.superuser, &own.replication, rewind].map(|user| user.username.as_str())
    }

    /// Returns the settings that also suit another member of the cluster.
    pub fn shared(&self) -> Value {
        let mut file = self.file.clone();
        node_file::remove(&mut file, &["name", "tags", "site", "bootstrap"]);
        node_file::remove(&mut file["raft"], &["token", "token_file"]);
        node_file::remove(&mut file["postgresql"], &["name", "scope", "proxy_address"]);
        file
    }

    /// Returns the hosts of the member and of its partners, which include the witnesses.
    pub fn listed_hosts(&self) -> anyhow::Result<Vec<Host>> {
        let raft = &self.config.raft;
        let host = |at: &HostPort| host(&at.host, &at.host, false);
        [&raft.self_addr].into_iter().chain(&raft.partner_addrs).map(host).collect()
    }

    /// Asks the running cluster for its members.
    pub fn members(&self, surroundings: &Surroundings) -> anyhow::Result<Vec<Host>> {
        let body = (surroundings.get)(&self.config, "/members")?;
        let member = |row: &Value| {
            let address = row["address"].as_str().and_then(|it| it.rsplit_once(':'));
            let (name, (address, _)) = row["name"].as_str().zip(address)?;
            Some(host(name, address, row["role"] == "witness"))
        };
        let rows = body["members"].as_array().filter(|rows| !rows.is_empty());
        let members: Option<_> = rows.and_then(|rows| rows.iter().map(member).collect());
        members.context("the response lists no members")?
    }

    /// Returns the text of another file of the member's host, or `None` if it does not exist.
    fn other_file(&self, path: &str) -> anyhow::Result<Option<String>> {
        let path = self.root.join(path.trim_start_matches('/'));
        match fs::read_to_string(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            text => text.map(Some).with_context(|| format!("could not read {}", path.display())),
        }
    }

    /// Returns the member's repository, or `None` if it has no replica method with pgBackRest.
    pub fn repository(&self) -> anyhow::Result<Option<Repository>> {
        let Some(tool) = Tool::of(&self.config) else { return Ok(None) };
        let usual = ["/etc/pgbackrest/pgbackrest.conf", CONF];
        for path in tool.config_file().map_or(usual.to_vec(), |path| vec![path]) {
            if !path.starts_with('/') || path.split('/').any(|part| part == "..") {
                bail!("pgBackRest's --config must be an absolute path without `..`");
            }
            let Some(conf) = self.other_file(path)? else { continue };
            let unit = self.other_file(MOUNT_UNIT)?.filter(|it| it.contains("\nType=nfs\n"));
            let what =
                unit.iter().flat_map(|it| it.lines()).find_map(|it| it.strip_prefix("What="));
            let (stanza, export) = (tool.stanza.clone(), what.map(str::to_owned));
            return Ok(Some(Repository { stanza, conf_path: path.to_owned(), conf, export }));
        }
        bail!(
            "the source uses pgBackRest, but {} does not exist; use the file on a member's host, \
             or in a directory that `surus init` has written",
            self.root.join(tool.config_file().unwrap_or(CONF).trim_start_matches('/')).display()
        )
    }

    /// Gives the database hosts of `to` this member's ports, repository and pooler.
    pub fn equip(
        &self,
        to: &mut Installation,
        args: &InitArgs,
        surroundings: &Surroundings,
    ) -> anyhow::Result<()> {
        to.ports.postgresql = self.postgresql.connect_address.port;
        let own = self.postgresql.data_dir.to_string_lossy();
        let data_dir = args.data_dir.as_deref().unwrap_or(&own);
        to.shared["postgresql"]["data_dir"] = data_dir.into();
        let repository = match (&args.backup_repo, Tool::of(&self.config)) {
            (None, _) => self.repository()?,
            (Some(place), Some(tool)) => {
                let conf_path = tool.config_file().unwrap_or(CONF).to_owned();
                Some(Repository { conf_path, ..Repository::at(place, &tool.stanza, surroundings)? })
            }
            (Some(_), None) => bail!("the source has no replica method that uses pgBackRest"),
        };
        if let Some(repository) = repository {
            to.add_server_files(&repository.for_member(data_dir)?);
            to.takes_backups = true;
            to.before.extend(mount_step(&repository, "Mount the source's repository at"));
        }
        to.before.push(Step::Text(
            "Copy any scripts, certificates and extensions that the source uses to the new hosts."
                .into(),
        ));
        if self.config.pgbouncer.is_none() {
            return if args.pgbouncer { to.add_poolers() } else { Ok(()) };
        }
        let Some(ini) = self.other_file(PGBOUNCER_INI)? else { return to.add_poolers() };
        let users = self.other_file(PGBOUNCER_USERS)?.unwrap_or_default();
        let mut options = ini.lines().filter_map(|line| line.split_once('='));
        let port = options.rfind(|(key, _)| key.trim() == "listen_port");
        to.ports.pooler = port.and_then(|it| it.1.trim().parse().ok()).or(Some(Ports::POOLER));
        to.add_server_files(&recipes::pgbouncer(&to.shared, &ini, &users)?);
        Ok(())
    }

    /// Checks that a new cluster has another name and other hosts than the source's cluster.
    pub fn check_separate(&self, scope: &str, own: &[Host], new: &[Host]) -> anyhow::Result<()> {
        if hosts::slot_name(scope) == hosts::slot_name(&self.config.scope) {
            bail!("the source's cluster is named {scope}; choose another name with --scope");
        }
        match new.iter().find(|host| own.iter().any(|it| it.address == host.address)) {
            Some(host) => bail!("{} is a member of the source's cluster", host.address),
            None => Ok(()),
        }
    }
}

/// Returns the step for a directory that the generated files do not mount.
pub fn mount_step(repository: &Repository, start: &str) -> Option<Step> {
    let directory = repository.directory().filter(|_| repository.export.is_none())?;
    Some(Step::Text(format!("{start} {directory} on each new database host.")))
}

fn host(name: &str, address: &str, is_witness: bool) -> anyhow::Result<Host> {
    let invalid = || format!("the source's member {name:?} has an unusable address");
    let address = hosts::address(address).with_context(invalid)?;
    Ok(Host { name: name.to_owned(), address, is_witness })
}
