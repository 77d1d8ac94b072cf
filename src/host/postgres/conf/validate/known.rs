//! Finds invalid entries that a trial in a scratch directory cannot detect, or that must also be
//! detected when no trial start is possible.
use std::fs;

use super::Refusal;
use crate::postgres::Server;
use surus_pure::postgres::guc::entries::{Entry, Kind};
use surus_pure::postgres::guc::settings::is_valid_name;
use surus_pure::postgres::guc::startup_checks::startup_errors;
use surus_pure::postgres::hba::{named_files, unreadable_to};
use surus_pure::postgres::version::Version;

/// The directives of postgresql.conf that are written like parameters.
const INCLUDES: [&str; 3] = ["include", "include_dir", "include_if_exists"];

pub(super) fn is_include(entry: &Entry) -> bool {
    INCLUDES.iter().any(|name| entry.is_parameter(name))
}

pub(super) fn refusals(
    server: &Server,
    entries: &[Entry],
    version: Version,
    segment_bytes: u64,
) -> Vec<Refusal> {
    let parameters = entries.iter().filter(|entry| entry.kind == Kind::Parameter);
    let parameters = parameters.map(|entry| (entry.name.clone(), entry.text.clone())).collect();
    let unfit = startup_errors(&parameters, segment_bytes);
    let has_hba_rule = entries.iter().any(|entry| entry.kind == Kind::Hba && !entry.is_blank());
    let reason = |entry: &Entry| match entry.kind {
        Kind::Hba if !has_hba_rule => Some("PostgreSQL needs at least one rule".to_owned()),
        Kind::Hba if !unreadable_to(std::slice::from_ref(&entry.text), version).is_empty() => {
            Some(format!("this is not a valid rule in PostgreSQL {}", version.major()))
        }
        Kind::Hba | Kind::Ident => missing_file(server, entry),
        _ if !is_valid_name(&entry.name) => Some("this is not a valid parameter name".to_owned()),
        _ if includes_itself(server, entry) => Some("postgresql.conf would include itself".into()),
        _ => unfit.iter().find(|(name, _)| entry.is_parameter(name)).map(|(_, why)| why.clone()),
    };
    let refusal =
        |entry: &Entry| Some(Refusal { reason: reason(entry)?, entry: entry.clone(), kept: None });
    entries.iter().filter_map(refusal).collect()
}

fn missing_file(server: &Server, rule: &Entry) -> Option<String> {
    let mut paths = named_files(&rule.text).into_iter().map(|name| server.config_dir().join(name));
    let missing = paths.find(|path| server.files().exists(path) == Ok(false))?;
    Some(format!("{} does not exist", missing.display()))
}

/// Returns true if the entry includes postgresql.conf or its directory. A trial cannot detect this,
/// because the recursion only occurs once the directive is in the real file.
fn includes_itself(server: &Server, entry: &Entry) -> bool {
    let real =
        |path: &std::path::Path| server.files().as_postgres_user(|| fs::canonicalize(path)).ok();
    is_include(entry)
        && real(&server.config_dir().join(&entry.text)).is_some_and(|included| {
            [real(&server.conf().conf_file()), real(server.config_dir())].contains(&Some(included))
        })
}
