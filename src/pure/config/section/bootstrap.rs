//! Defines the typed `bootstrap` section, which describes how a cluster's initial data is created.
use serde::Serialize;
use serde_json::{Map, Value};

use crate::config::CommandOption;

/// Section `bootstrap`: the creation of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Bootstrap {
    /// Patroni's `bootstrap.dcs`: the initial dynamic configuration.
    pub dcs: Value,
    /// Additional initdb options, in file order.
    pub initdb: Vec<CommandOption>,
    /// Lines of the initial pg_hba.conf. If empty, the file from initdb is used.
    pub pg_hba: Vec<String>,
    /// Command that runs once in the new cluster: `post_bootstrap`, or else `post_init`.
    pub post_bootstrap: Option<String>,
    /// The methods in the order in which they are tried. Never empty in a loaded configuration.
    pub methods: Vec<CreateMethod>,
    /// Timeout in seconds for a custom method (a Surus extension). `None` means no timeout.
    pub method_timeout_s: Option<u64>,
    /// Timeout in seconds for the recovery of a restored cluster. `None` means no timeout.
    pub recovery_timeout_s: Option<u64>,
    /// Timeout in seconds for `post_bootstrap`. `None` means no timeout.
    pub post_bootstrap_timeout_s: Option<u64>,
}

impl Bootstrap {
    /// Returns the custom method with this name. Returns `None` for initdb.
    pub fn custom(&self, name: &str) -> Option<&CustomMethod> {
        self.methods.iter().find_map(|method| match method {
            CreateMethod::Custom(method) if method.name == name => Some(method),
            _ => None,
        })
    }
}

/// A method that creates the initial data of a cluster.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum CreateMethod {
    Initdb,
    Custom(CustomMethod),
}

impl CreateMethod {
    /// Returns the method's name as written in the configuration.
    pub fn name(&self) -> &str {
        match self {
            CreateMethod::Initdb => "initdb",
            CreateMethod::Custom(method) => &method.name,
        }
    }
}

/// A custom bootstrap method: a command that populates the data directory.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct CustomMethod {
    /// Name of the method's section.
    pub name: String,
    /// The command line, which is split by shell rules.
    pub command: String,
    /// Whether `--scope` and `--datadir` are omitted from the arguments.
    pub no_params: bool,
    /// Whether to keep the recovery settings that the command writes.
    pub keep_existing_recovery_conf: bool,
    /// Settings for the subsequent recovery. If `None`, no recovery is configured.
    pub recovery_conf: Option<Map<String, Value>>,
    /// Additional keys in file order, formatted as Patroni formats them.
    pub extra: Vec<(String, String)>,
}
