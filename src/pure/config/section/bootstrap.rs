//! Section `bootstrap` as values: how the first data of a cluster comes about.
use serde::Serialize;
use serde_json::{Map, Value};

use crate::config::CommandOption;

/// Section `bootstrap`: the creation of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Bootstrap {
    /// Patroni's `bootstrap.dcs`: the first dynamic configuration.
    pub dcs: Value,
    /// Further options of initdb, in file order.
    pub initdb: Vec<CommandOption>,
    /// Lines of the first pg_hba.conf; empty: initdb's own.
    pub pg_hba: Vec<String>,
    /// Command that runs once in the new cluster: `post_bootstrap`, else `post_init`. `None`: none.
    pub post_bootstrap: Option<String>,
    /// The methods in the order in which they are tried; never empty in a file that was read.
    pub methods: Vec<CreateMethod>,
    /// Seconds that a custom method may take; Surus's own key. `None`: as long as it takes.
    pub method_timeout_s: Option<u64>,
    /// Seconds that the recovery of a restored cluster may take; `None`: as long as it takes.
    pub recovery_timeout_s: Option<u64>,
    /// Seconds that `post_bootstrap` may take; `None`: as long as it takes.
    pub post_bootstrap_timeout_s: Option<u64>,
}

impl Bootstrap {
    /// The custom method of this name; none is initdb.
    pub fn custom(&self, name: &str) -> Option<&CustomMethod> {
        self.methods.iter().find_map(|method| match method {
            CreateMethod::Custom(method) if method.name == name => Some(method),
            _ => None,
        })
    }
}

/// A method that produces the first data of a cluster.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum CreateMethod {
    Initdb,
    Custom(CustomMethod),
}

impl CreateMethod {
    /// As the file names it.
    pub fn name(&self) -> &str {
        match self {
            CreateMethod::Initdb => "initdb",
            CreateMethod::Custom(method) => &method.name,
        }
    }
}

/// A custom bootstrap method: a program that fills the data directory.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct CustomMethod {
    /// Name of its section.
    pub name: String,
    /// Command line, to be split as a shell would.
    pub command: String,
    /// The program gets neither `--scope` nor `--datadir`.
    pub no_params: bool,
    /// The recovery settings that the program leaves behind are kept.
    pub keep_existing_recovery_conf: bool,
    /// Settings of the recovery that follows; `None`: no recovery is configured.
    pub recovery_conf: Option<Map<String, Value>>,
    /// Further keys, in file order, rendered as Patroni renders them.
    pub extra: Vec<(String, String)>,
}
