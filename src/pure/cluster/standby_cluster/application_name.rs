//! The name under which a standby leader streams from the remote cluster.
use crate::config::{Config, StandbyCluster};

/// The remote cluster may have a member of the same name, and its commits would then wait for the
/// wrong standby. Member names never contain a slash.
const DEFAULT: &str = "{scope}/{name}";

/// Returns `standby_cluster.application_name` with the scope and the name of the node `config`.
pub fn expand(remote: Option<&StandbyCluster>, config: &Config) -> String {
    let pattern = remote.and_then(|it| it.application_name.as_deref()).unwrap_or(DEFAULT);
    pattern.replace("{scope}", &config.scope).replace("{name}", &config.name)
}
