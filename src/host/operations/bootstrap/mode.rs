//! Determines whether the bootstrap operations create the cluster or belong to a restore.
use surus_pure::cluster::cutover::Restore;
use surus_pure::config::section::restore;
use surus_pure::config::{Bootstrap, CreateMethod, CustomMethod};
use surus_pure::problem::{Problem, problem};

use crate::node::NodeContext;
use surus_pure::postgres::guc::settings::Parameters;

/// What the data directory is used for. It is determined once, when an operation starts.
#[derive(Debug)]
pub(crate) enum Mode {
    /// The server belongs to the cluster, so it may accept writes only under an armed guard.
    Member,
    /// A restore has the data directory. No client can reach its server, so that needs no guard.
    Restore { job: Restore, reserved_timeline: u32 },
}

impl Mode {
    pub(crate) fn of(context: &NodeContext) -> Mode {
        match context.restore() {
            Some((job, reserved_timeline)) => Mode::Restore { job, reserved_timeline },
            None => Mode::Member,
        }
    }

    /// Returns the settings that end postgresql.conf. A restore's server must stay unreachable after
    /// an operator's `pg_ctl start`, which does not repeat the arguments.
    pub(crate) fn overrides(&self) -> Parameters {
        match self {
            Mode::Member => Parameters::new(),
            Mode::Restore { .. } => Parameters::from([("listen_addresses".into(), String::new())]),
        }
    }

    /// Returns the `bootstrap` section. A restore replaces the methods, script and rules.
    pub(crate) fn section(&self, context: &NodeContext) -> Bootstrap {
        let config = context.config();
        let section = config.bootstrap.clone().unwrap_or_default();
        let Mode::Restore { job, .. } = self else { return section };
        // If the method is gone, the first step reports that.
        let method = restore::method(&config, &context.settings(), job).unwrap_or_default();
        Bootstrap {
            methods: vec![CreateMethod::Custom(method)],
            post_bootstrap: config.restore.check.clone(),
            pg_hba: Vec::new(),
            ..section
        }
    }

    /// Returns the method of the restore, or else the bootstrap method `name`.
    pub(super) fn method(
        &self,
        context: &NodeContext,
        name: &str,
    ) -> Result<CustomMethod, Problem> {
        match self {
            Mode::Restore { job, .. } => {
                restore::method(&context.config(), &context.settings(), job)
            }
            Mode::Member => self.section(context).custom(name).cloned().ok_or_else(|| {
                problem!("bootstrap.{name} is no longer in the configuration file; add it back")
            }),
        }
    }
}
