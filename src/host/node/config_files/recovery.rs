//! Renders PostgreSQL's configuration files for the recovery of a restored cluster.
use crate::node::{NodeContext, config_files};
use crate::postgres::Server;
use crate::postgres::conf::files::{ConfFiles, Signal};
use surus_pure::config::CustomMethod;
use surus_pure::postgres::guc::recovery::{self, Restored};
use surus_pure::postgres::guc::settings::{conf_settings, raised_arguments};
use surus_pure::postgres::hba::trusting;
use surus_pure::problem::Problem;

/// Returns the recovery settings for a restore made by `method`. A recovery target set by the
/// method's command is kept. In a backup without the signal file, a target can only be left over
/// from an earlier restore.
pub fn restored(server: &Server, method: &CustomMethod) -> Result<Restored, Problem> {
    let at = |name: &str| server.data_dir.join(name);
    let auto = server.files().read(&at("postgresql.auto.conf"))?.unwrap_or_default();
    let recovers = server.files().exists(&at("recovery.signal"))?;
    let keeps = method.keep_existing_recovery_conf;
    let keeps = keeps || recovers && recovery::sets_target(method, &auto);
    let method = CustomMethod { keep_existing_recovery_conf: keeps, ..method.clone() };
    Ok(recovery::restored(&method, &auto))
}

/// Removes the settings in the method's section from postgresql.auto.conf, which takes precedence.
fn prefer_section(server: &Server, how: &Restored) -> Result<(), Problem> {
    let (files, path) = (server.files(), server.data_dir.join("postgresql.auto.conf"));
    let Some(auto) = files.read(&path)? else { return Ok(()) };
    let is_named = |name: &str| how.parameters.contains_key(&name.to_lowercase());
    files.write_if_changed(&path, &recovery::without(&auto, is_named)).map(drop)
}

/// Renders the configuration files for recovery: the usual files with the method's recovery
/// settings appended. Settings that must take precedence go on the command line.
pub async fn recovery_files(
    context: &NodeContext,
    server: &Server,
    method: &CustomMethod,
) -> Result<ConfFiles, Problem> {
    let own = context.postgresql()?;
    let how = restored(server, method)?;
    if how.keeps_auto_conf && !method.keep_existing_recovery_conf {
        prefer_section(server, &how)?;
    }
    let mut files = config_files::files(context, server, None).await?;
    if let Some(text) = &mut files.postgresql_conf {
        text.push_str(&format!("\n# recovery\n{}", conf_settings(&how.parameters)));
    }
    let addresses = addresses(&server.connection.host, own.port).await;
    let hba = trusting(&own.superuser.username, &own.replication.username, &addresses);
    let control = server.control().await?;
    files.arguments.extend(raised_arguments(&files.arguments, &control.settings));
    files.arguments.extend(how.arguments);
    files.arguments.push(format!("--hba_file={}", server.write_trusting_hba(hba).await?));
    // The logging collector would hide the reason for a failed recovery from Surus.
    files.arguments.extend(["--logging_collector=off", "--log_destination=stderr"].map(Into::into));
    files.keep_auto_conf = how.keeps_auto_conf;
    files.signal = if how.keeps_signals {
        Signal::Keep
    } else if !how.recovers {
        Signal::None
    } else if how.follows {
        Signal::Standby
    } else {
        Signal::Recovery
    };
    Ok(files)
}

async fn addresses(host: &str, port: u16) -> Vec<String> {
    match tokio::net::lookup_host((host, port)).await {
        Ok(found) => found.map(|address| address.ip().to_string()).collect(),
        Err(_) => Vec::new(),
    }
}
