//! Predicts the adoption of a node's existing data, for `validate`.
use crate::config::settings::with_scratch_server;
use crate::postgres::Server;
use crate::state_files;
use surus_pure::adoption::{CACHE, Manager, Plan};
use surus_pure::config::{Bootstrap, Config, Fault};

/// What an adoption would do with a node's data.
#[derive(Debug)]
pub struct AdoptionCheck {
    /// The node's configuration, with the first dynamic configuration as `bootstrap.dcs`.
    pub config: Config,
    /// The reason why the adoption would wait.
    pub error: Option<Fault>,
    pub warnings: Vec<String>,
    /// The file from which the first dynamic configuration comes, unless it is the node's file.
    cache: Option<String>,
}

impl AdoptionCheck {
    /// Examines the data directory of the node `config`. This call blocks.
    pub fn new(config: &Config) -> AdoptionCheck {
        let mut check =
            AdoptionCheck { config: config.clone(), error: None, warnings: vec![], cache: None };
        let Some(own) = &config.postgresql else { return check };
        if matches!(own.data_dir.join("PG_VERSION").try_exists(), Ok(false)) {
            return check;
        }
        let found = with_scratch_server(own, async |server: &Server| {
            let exists = |name: &str| server.files().exists(&server.data_dir.join(name));
            let runs = exists("postmaster.pid")?;
            let read = || server.read_for_adoption(own.custom_conf.as_deref(), runs);
            Ok(exists("PG_VERSION")?.then(read))
        });
        let found = match found {
            Ok(Some(found)) => found,
            Ok(None) => return check,
            Err(problem) => {
                check.warnings.push(format!("could not check for data to adopt: {problem}"));
                return check;
            }
        };
        let is_ours = found.as_ref().is_ok_and(|it| it.manager() == Some(Manager::Surus));
        if is_ours && config.raft.data_dir.join(state_files::LOG).try_exists().unwrap_or(true) {
            return check;
        }
        let plan = Plan::new(config, own, found.as_ref());
        check.warnings = plan.notes;
        match plan.obstacle {
            Some(obstacle) if plan.may_lead => {
                let (source, key) = (config.path.display().to_string(), "postgresql.data_dir");
                let message = format!("cannot be adopted: {obstacle}");
                check.error = Some(Fault { source, key: key.into(), line: None, message });
            }
            // A replica gets the configuration from the cluster.
            Some(_) => {}
            None => {
                let path = own.data_dir.join(CACHE).display().to_string();
                check.cache = plan.is_cached.then_some(path);
                check.config.bootstrap.get_or_insert_with(Bootstrap::default).dcs = plan.config;
            }
        }
        check
    }

    /// Attributes an error that was found in [`AdoptionCheck::config`] to the file that caused it.
    pub fn locate(&self, fault: Fault) -> Fault {
        match (&self.cache, fault.key.strip_prefix("bootstrap.dcs.")) {
            (Some(path), Some(key)) => {
                Fault { source: path.clone(), key: key.into(), line: None, message: fault.message }
            }
            _ => fault,
        }
    }
}
