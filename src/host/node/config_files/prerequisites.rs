//! Checks for valid setting changes that require something this host lacks: a library, certificate
//! files or memory. A running server would continue, but every node's next start would fail.
use crate::log::warn_once::OrUnknown;
use crate::node::NodeContext;
use crate::postgres::Server;
use crate::postgres::conf::preload_libraries::LIBRARY_PATH;
use surus_pure::postgres::guc::settings::Parameters;
use surus_pure::problem::{Problem, problem};

/// Parameters that list libraries, each with the effect of a missing library on PostgreSQL.
const PRELOADED: [(&str, &str); 4] = [
    ("archive_library", "would archive no WAL"),
    ("shared_preload_libraries", "would fail to restart"),
    ("session_preload_libraries", "would reject all client connections"),
    ("local_preload_libraries", "would reject all client connections"),
];

/// Checks that this host meets the requirements of the `changed` parameters in section `key`.
/// Parameters that the node's local file overrides are skipped.
///
/// # Errors
/// Returns an error for the first parameter with an unmet requirement.
pub(super) async fn check_requirements(
    context: &NodeContext,
    server: &Server,
    key: &str,
    mut changed: Parameters,
) -> Result<(), Problem> {
    let own = context.postgresql()?.settings.parameter_names();
    changed.retain(|name, _| !own.contains(&name.to_ascii_lowercase()));
    // If the search path changes too, the libraries are loaded from a different location.
    let value = |name: &str| changed.iter().find(|(other, _)| other.eq_ignore_ascii_case(name));
    for (name, effect) in PRELOADED {
        let missing = match (value(name), value(LIBRARY_PATH)) {
            (None, None) => continue,
            (Some((_, named)), None) => server.missing_library(name, named).await,
            (Some((_, named)), Some((_, path))) => server.missing_library_in(path, name, named),
            (None, Some((_, path))) => {
                let named = server
                    .configured(name)
                    .await
                    .or_unknown(format_args!("read {name}"))
                    .unwrap_or_default();
                server.missing_library_in(path, name, &named)
            }
        };
        if let Some(missing) = missing {
            return Err(problem!(
                "postgresql.{key}.{name}: `{missing}` is not installed on this node, so \
                 PostgreSQL {effect}; install it on every node first; nothing was changed"
            ));
        }
    }
    match server.unmet_requirement(&changed).await {
        None => Ok(()),
        Some((name, reason)) => Err(problem!(
            "postgresql.{key}.{name}: {reason}, so PostgreSQL would fail to restart; fix this on \
             every node first; nothing was changed"
        )),
    }
}
