//! Keeps Surus's defaults from overriding the operator's settings, and logs the settings that Surus
//! must override.
use crate::node::NodeContext;
use crate::os::procfs::blocking;
use crate::postgres::Server;
use surus_pure::config::PostgresSettings;
use surus_pure::postgres::guc::inherited::{DATA_DIRECTORY, Setting};
use surus_pure::postgres::guc::overrides::overrides;
use surus_pure::postgres::guc::settings::{Parameters, default_origin_limit};
use surus_pure::postgres::version::Version;
use surus_pure::problem::Problem;

const WAL_KEEP_SIZE: &str = "wal_keep_size";

/// Returns Surus's defaults, and removes them from `parameters`. They belong above the include
/// directive of postgresql.conf, where every setting of the operator overrides them.
pub(super) fn take_defaults(
    settings: &PostgresSettings,
    parameters: &mut Parameters,
) -> Parameters {
    let is_set = |name: &str| settings.parameter(name).is_some_and(|value| !value.is_null());
    let mut defaults = Parameters::new();
    if !is_set(WAL_KEEP_SIZE) && !is_set("wal_keep_segments") {
        defaults.extend(parameters.remove_entry(WAL_KEEP_SIZE));
    }
    defaults
}

/// Returns the default that depends on the replication origins in the data directory.
pub(super) async fn origin_limit(
    server: &Server,
    version: Version,
    parameters: &Parameters,
) -> Result<Option<(String, String)>, Problem> {
    let server = server.clone();
    let stored = blocking(move || server.data().origins()).await??;
    Ok(default_origin_limit(version, parameters, stored))
}

/// Returns the operator's own lines, or `None` if they cannot be read.
pub(super) async fn operator_files(context: &NodeContext, server: &Server) -> Option<Vec<Setting>> {
    let warn = |problem: &Problem| {
        context
            .warn_of_failed_query(&format!("could not check for overridden settings: {problem}"));
    };
    read(context, server).await.inspect_err(warn).ok()
}

/// Logs each setting of the operator that the values in `used` override.
pub(super) fn log_overrides(
    context: &NodeContext,
    server: &Server,
    settings: &PostgresSettings,
    mut used: Parameters,
    files: &[Setting],
) {
    used.insert(DATA_DIRECTORY.into(), server.data_dir.display().to_string());
    for found in overrides(&used, settings, files) {
        context.warn_once(&format!("configuration: {found}"));
    }
}

/// Returns true if the operator has set the parameter `name` anywhere, or if that is unknown.
pub(crate) async fn may_be_set(context: &NodeContext, server: &Server, name: &str) -> bool {
    context.settings().in_role(context.standby_role()).parameter(name).is_some()
        || !read(context, server).await.is_ok_and(|all| all.iter().all(|it| it.name != name))
}

async fn read(context: &NodeContext, server: &Server) -> Result<Vec<Setting>, Problem> {
    let (server, custom_conf) = (server.clone(), context.postgresql()?.custom_conf.clone());
    blocking(move || server.operator_settings(custom_conf.as_deref())).await?
}
