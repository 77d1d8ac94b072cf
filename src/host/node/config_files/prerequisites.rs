//! Changed settings that PostgreSQL can read, and for which this machine lacks something: a library, the files of a
//! certificate, memory. A running server goes on, and the next start of each node would fail.
use crate::node::NodeContext;
use crate::postgres::Server;
use surus_pure::postgres::guc::settings::Parameters;
use surus_pure::problem::{Problem, problem};

/// Settings that name libraries, and what PostgreSQL does where one of them is missing.
const PRELOADED: [(&str, &str); 3] = [
    ("shared_preload_libraries", "would not start again"),
    ("session_preload_libraries", "would let no client in"),
    ("local_preload_libraries", "would let no client in"),
];

/// Checks what `changed` parameters of the section `key` need here. Where the node's own file has another value, that
/// counts.
///
/// # Errors
/// The first parameter that needs what is not there.
pub(super) async fn check_needs(
    context: &NodeContext,
    server: &Server,
    key: &str,
    mut changed: Parameters,
) -> Result<(), Problem> {
    let own = context.postgresql()?.settings;
    changed.retain(|name, _| own.parameter(name).is_none());
    // Then they are looked for elsewhere.
    let moves = changed.keys().any(|name| name.eq_ignore_ascii_case("dynamic_library_path"));
    for (name, effect) in PRELOADED {
        let named = changed.iter().find(|(other, _)| other.eq_ignore_ascii_case(name));
        let Some((_, named)) = named.filter(|_| !moves) else { continue };
        if let Some(missing) = server.missing_library(name, named).await {
            return Err(problem!(
                "postgresql.{key}.{name}: `{missing}` is not installed here, and PostgreSQL \
                 {effect}: install it on every node first; nothing was changed"
            ));
        }
    }
    match server.unmet_need(&changed).await {
        None => Ok(()),
        Some((name, lacks)) => Err(problem!(
            "postgresql.{key}.{name}: {lacks}, and PostgreSQL would not start again: see to that on \
             every node first; nothing was changed"
        )),
    }
}
