//! Decides which dynamic configuration a cluster starts with when it adopts existing data.
//!
//! `bootstrap.dcs` describes the first day of a cluster. Patroni and Surus both copy the current
//! configuration to [`CACHE`] in the data directory, so that file takes precedence. If it should
//! exist but cannot be used, the adoption waits, because any guess could switch off archiving or
//! synchronous replication.
mod cache;
pub mod history;
mod recovery;
mod standby_cluster;
mod unmanaged;

use serde_json::{Value, json};

use crate::config::{Config, Dynamic, Postgresql, effective};
use crate::node::outdated_state::{is_patroni_cache, is_patroni_conf};
use crate::postgres::guc::inherited::Setting;
use crate::postgres::guc::recovery::setting_in;
use crate::problem::{Problem, problem};

pub use cache::differing;
pub(crate) use cache::missing_from;

/// The copy of the dynamic configuration in the data directory.
pub const CACHE: &str = "patroni.dynamic.json";

/// The most keys that one message lists.
const LISTED_KEYS_MAX: usize = 40;
const STANDBY: &str = "standby_cluster";

/// The files of the server that is to be adopted.
#[derive(Clone, Debug, Default)]
pub struct Found {
    /// The text of [`CACHE`], if the file exists.
    pub cache: Option<String>,
    /// The text of postgresql.conf.
    pub conf: String,
    /// The settings in all configuration files, lowest precedence first.
    pub settings: Vec<Setting>,
    /// The text of pg_hba.conf.
    pub hba: String,
    /// Whether a postmaster is running.
    pub runs: bool,
    /// Whether standby.signal exists.
    pub is_standby: bool,
    /// Whether the data is a backup or a copy that has not completed its first start.
    pub is_restored: bool,
}

/// The program that has managed a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Manager {
    Patroni,
    Surus,
}

impl Found {
    /// Returns the program that last managed the server, judging by the files that it generated.
    pub fn manager(&self) -> Option<Manager> {
        if is_patroni_conf(&self.conf) || self.cache.as_deref().is_some_and(is_patroni_cache) {
            return Some(Manager::Patroni);
        }
        if self.conf.lines().any(|line| line.starts_with("# Written by Surus")) {
            return Some(Manager::Surus);
        }
        let include = setting_in(&self.conf, "include");
        include.filter(|name| name == "postgresql.base.conf").map(|_| Manager::Patroni)
    }

    fn setting(&self, name: &str) -> Option<&str> {
        self.settings.iter().rfind(|it| it.name == name).map(|it| it.value.as_str())
    }
}

/// The outcome of an adoption on this node.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Plan {
    /// The first dynamic configuration. It must not be used while there is an `obstacle`.
    pub config: Value,
    /// Whether `config` comes from [`CACHE`] instead of `bootstrap.dcs`.
    pub is_cached: bool,
    /// Why the configuration is unknown, and the remedy.
    pub obstacle: Option<Problem>,
    /// Whether the cluster can start from this data. A replica waits for its leader's node.
    pub may_lead: bool,
    /// Whether the server is set up as the leader of a standby cluster.
    pub follows_remote: bool,
    /// The value of synchronous_standby_names in the server's files.
    pub standby_names: String,
    /// Messages for the operator. They contain no value that may be secret.
    pub notes: Vec<String>,
}

impl Plan {
    /// Returns the plan for the data of the node `config`, whose `postgresql` section is `own`.
    /// `found` is an error if a file could not be read.
    pub fn new(config: &Config, own: &Postgresql, found: Result<&Found, &Problem>) -> Plan {
        let dcs = config.bootstrap.as_ref().map(|it| &it.dcs).filter(|dcs| dcs.is_object());
        let mut plan = Plan { config: dcs.cloned().unwrap_or(json!({})), ..Plan::default() };
        let found = match found {
            Ok(found) => found,
            Err(problem) => {
                let obstacle = problem!("{problem}; make the file readable. {CONTINUES}");
                return Plan { obstacle: Some(obstacle), may_lead: true, ..plan };
            }
        };
        plan.obstacle = plan.choose_config(config, own, found).err();
        let remote = Dynamic::from_value(Some(&plan.config)).standby_cluster;
        plan.follows_remote = remote.as_ref().is_some_and(|it| standby_cluster::follows(found, it));
        plan.may_lead = !found.is_standby || plan.follows_remote || remote.is_some() && !found.runs;
        if found.is_standby && plan.obstacle.is_none() {
            recovery::keep_settings(&mut plan, config, own, found);
        }
        if found.is_restored {
            return plan;
        }
        plan.standby_names = found.setting("synchronous_standby_names").unwrap_or_default().into();
        if let Some(remote) = remote.filter(|_| plan.obstacle.is_none()) {
            standby_cluster::keep_application_name(&mut plan, config, found, &remote);
        }
        plan
    }

    /// Replaces `bootstrap.dcs` with the configuration that is in force.
    fn choose_config(
        &mut self,
        config: &Config,
        own: &Postgresql,
        found: &Found,
    ) -> Result<(), Problem> {
        let wants_standby = Dynamic::from_value(Some(&self.config)).standby_cluster.is_some();
        let is_of_remote = found.setting("cluster_name").is_some_and(|name| name != config.scope);
        // The file in a backup, or in the seed of a standby cluster, describes another cluster.
        if found.is_restored || wants_standby && is_of_remote && !found.runs {
            return Ok(());
        }
        let path = own.data_dir.join(CACHE).display().to_string();
        let unknown = |reason: &str| {
            problem!(
                "{path} {reason}; save the output of `patronictl show-config` in that file. \
                 {CONTINUES}"
            )
        };
        let mut cached = match (&found.cache, found.manager()) {
            (Some(text), _) => cache::parse(text).map_err(unknown)?,
            (None, Some(Manager::Patroni)) => {
                return Err(unknown("is missing, although Patroni has managed this server"));
            }
            (None, _) => {
                unmanaged::keep_settings(self, own, found);
                return Ok(());
            }
        };
        let ends_standby =
            wants_standby && Dynamic::from_value(Some(&cached)).standby_cluster.is_none();
        // A stopped server may have been promoted since the first day, or may be meant to become a
        // standby now. The wrong choice creates a second primary or rewinds the only one.
        if ends_standby && !found.runs && found.manager() == Some(Manager::Surus) {
            cached[STANDBY] = self.config[STANDBY].clone();
        } else if ends_standby && !found.runs && !found.is_standby {
            return Err(problem!(
                "bootstrap.dcs has {STANDBY}, but {path} describes a primary cluster; add the \
                 section to that file, or remove it from bootstrap.dcs and reload. {CONTINUES}"
            ));
        }
        let dcs = std::mem::replace(&mut self.config, cached);
        self.is_cached = true;
        let keys = differing(&self.config, &dcs);
        if !keys.is_empty() {
            self.notes.push(format!(
                "{path} is used instead of bootstrap.dcs, which differs in these keys: {}",
                listed(&keys)
            ));
        }
        refuse_lost_values(config, own, &self.config, &path)
    }
}

const CONTINUES: &str = "Nothing is changed until then, and the adoption continues automatically";

/// Fails if this node would drop or replace a value of the configuration in the file `path`.
fn refuse_lost_values(
    config: &Config,
    own: &Postgresql,
    cached: &Value,
    path: &str,
) -> Result<(), Problem> {
    let keys = cache::refused(cached);
    if !keys.is_empty() {
        return Err(problem!(
            "{path} has values that Surus does not accept, in these keys: {}; correct or remove \
             them in that file. {CONTINUES}",
            listed(&keys)
        ));
    }
    let mut dynamic = Dynamic::from_value(Some(cached));
    let all = effective(own, &dynamic).parameters;
    if config.refuses_commands {
        dynamic.refuse_commands();
    }
    let kept = effective(own, &dynamic).parameters;
    let lost: Vec<String> = all.keys().filter(|name| !kept.contains_key(*name)).cloned().collect();
    if lost.is_empty() {
        return Ok(());
    }
    Err(problem!(
        "security.remote_commands would disable these parameters of {path}: {}; copy them to \
         postgresql.parameters in this node's file and reload. {CONTINUES}",
        listed(&lost)
    ))
}

fn listed(keys: &[String]) -> String {
    match keys.split_at_checked(LISTED_KEYS_MAX) {
        Some((first, rest)) if !rest.is_empty() => {
            format!("{} and {} more", first.join(", "), rest.len())
        }
        _ => keys.join(", "),
    }
}

#[cfg(test)]
mod tests;
