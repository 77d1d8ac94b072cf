//! Determines the pending-restart settings from PostgreSQL and the postmaster's command line.
use std::rc::Rc;
use std::time::Instant;

use serde_json::{Map, Value, json};

use crate::consensus::SetMember;
use crate::node::NodeContext;
use crate::os::procfs::blocking;
use crate::postgres::Server;
use crate::postgres::client::bytes;
use crate::postgres::client::probe::await_reload;
use crate::postgres::client::session::CONNECT_TIMEOUT;
use crate::postgres::conf::files::ConfFiles;
use surus_pure::config::public::hide_in_parameter;
use surus_pure::problem::{Problem, ResultExt};

/// Queries the changed settings in the files that require a restart, excluding recovery settings.
/// PostgreSQL keeps flagging a setting that was added to a file and removed again, although it
/// keeps the default. Some defaults, such as that of wal_buffers, are computed at startup.
const CHANGED_IN_FILES: &str = "SELECT coalesce(json_object_agg(s.name, json_build_object(
        'old_value', current_setting(s.name), 'new_value', coalesce(f.setting, s.boot_val))), '{}')
    FROM pg_catalog.pg_settings s
    LEFT JOIN LATERAL (SELECT setting FROM pg_catalog.pg_file_settings
        WHERE name = s.name ORDER BY seqno DESC LIMIT 1) f ON true
    WHERE s.pending_restart AND s.name !~ '^(hot_standby$|recovery_|primary_|promote_trigger)'
        AND (s.name <> 'restore_command' OR pg_catalog.pg_is_in_recovery())
        AND (f.setting IS NOT NULL OR s.source NOT IN ('default', 'override')
            AND coalesce(s.setting, '') <> coalesce(s.boot_val, ''))";

/// Queries the path of a running server's configuration file.
const CONFIG_FILE_QUERY: &str = "SELECT pg_catalog.current_setting('config_file')";

/// Determines the pending-restart settings after `files` have been written.
pub async fn pending_restart(context: &Rc<NodeContext>, server: &Server, files: &ConfFiles) {
    context.seen.borrow_mut().settings.arguments.clone_from(&files.arguments);
    find_pending(context, server).await;
}

/// Determines the pending-restart settings again after PostgreSQL has reloaded its files, or after
/// a failed query. An operator may have used ALTER SYSTEM, or restarted the server during a pause.
/// Also notices that another release of PostgreSQL has been installed.
pub async fn refresh_pending_restart(context: &Rc<NodeContext>) {
    let Ok(server) = context.server() else { return };
    if let Some(installed) = server.installed_release().await {
        context.seen.borrow_mut().installed = Some(installed);
    }
    let is_known = {
        let seen = context.seen.borrow();
        let Some(sql) = &seen.server.sql else { return };
        seen.settings.loaded == sql.conf_load_time
    };
    if !is_known {
        find_pending(context, &server).await;
    }
}

/// Records the pending-restart settings, including the settings that a standby must keep raised to
/// match its primary. If PostgreSQL does not respond, the previous list is kept and the next
/// housekeeping pass retries.
async fn find_pending(context: &Rc<NodeContext>, server: &Server) {
    let (arguments, loaded) = {
        let seen = context.seen.borrow();
        let sql = seen.server.sql.as_ref();
        (seen.settings.arguments.clone(), sql.map(|sql| sql.conf_load_time.clone()))
    };
    match pending_on(server, &arguments).await {
        Ok(pending) => {
            // Right after a reload, the query may have checked the previous addresses.
            let own = context.postgresql();
            let wanted = own.map(|own| format!("--listen_addresses={}", own.listen_addresses));
            let is_current = wanted.is_ok_and(|wanted| arguments.contains(&wanted));
            if record_pending(context, (pending, loaded), is_current) {
                context.consensus.do_send(SetMember(context.member(), None));
            }
            context.wake.poll.notify_one();
        }
        Err(problem) => {
            let seen = &mut *context.seen.borrow_mut();
            seen.settings.loaded.clear();
            let text =
                format!("could not determine which settings are pending a restart: {problem}");
            // A stop of PostgreSQL also ends the session of a query in progress.
            let is_interrupted = seen.shown.doing.is_some() || !seen.server.postmaster_alive;
            if !is_interrupted && seen.complaints.is_due(&text, Instant::now()) {
                tracing::warn!("{text}");
            }
        }
    }
}

/// Stores the pending settings and returns true if PostgreSQL now listens on the new addresses,
/// because it was restarted manually or the file has the previous addresses again. Only a query for
/// the current addresses (`is_current`) can establish that.
fn record_pending(
    context: &NodeContext,
    (mut pending, loaded): (Map<String, Value>, Option<String>),
    is_current: bool,
) -> bool {
    let mut seen = context.seen.borrow_mut();
    let settings = &mut seen.settings;
    for (name, wanted, raised) in &settings.raised {
        pending.insert(name.clone(), json!({"old_value": raised, "new_value": wanted}));
    }
    // The list is published without a login.
    for (name, change) in &mut pending {
        let values = change.as_object_mut().into_iter().flat_map(Map::values_mut);
        values.for_each(|value| hide_in_parameter(name, value));
    }
    let is_moved = settings.listens_elsewhere && !pending.contains_key("listen_addresses");
    let has_moved = is_moved && is_current;
    settings.listens_elsewhere &= !has_moved;
    settings.pending_restart = pending;
    settings.loaded = loaded.unwrap_or_default();
    has_moved
}

/// Queries PostgreSQL for the pending-restart settings. Command-line settings are compared here,
/// because PostgreSQL ignores their values in the files.
async fn pending_on(server: &Server, arguments: &[String]) -> Result<Map<String, Value>, Problem> {
    await_reload(&server.connection, CONNECT_TIMEOUT).await?;
    let session = server.session("Surus settings").await?;
    let changed_in_files = bytes::value(&session, CHANGED_IN_FILES).await?.unwrap_or_default();
    let mut pending: Map<String, Value> = serde_json::from_str(&changed_in_files)
        .context("could not parse the list of pending settings")?;
    let config_file = session.value(CONFIG_FILE_QUERY).await?.unwrap_or_default();
    let (own, running) = (server.clone(), config_file.clone());
    if blocking(move || own.is_read_elsewhere(&running)).await? {
        let file = server.conf().conf_file().display().to_string();
        pending.insert("config_file".into(), json!({"old_value": config_file, "new_value": file}));
    }
    for argument in arguments {
        let Some((name, value)) = argument.trim_start_matches("--").split_once('=') else {
            continue;
        };
        // PostgreSQL flags a differing value in the files, although a restart would not apply it.
        pending.shift_remove(name);
        let query = format!("SELECT setting FROM pg_catalog.pg_settings WHERE name = '{name}'");
        if let Some(running) = session.value(&query).await?
            && running != value
            && name != "cluster_name"
        {
            pending.insert(name.to_string(), json!({"old_value": running, "new_value": value}));
        }
    }
    Ok(pending)
}

#[cfg(test)]
mod tests;
