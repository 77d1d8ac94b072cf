//! The settings that wait for a restart, as PostgreSQL and the command line of its postmaster tell.
use std::rc::Rc;
use std::time::Instant;

use serde_json::{Map, Value, json};

use crate::consensus::SetMember;
use crate::node::NodeContext;
use crate::os::procfs::blocking;
use crate::postgres::Server;
use crate::postgres::conf::files::ConfFiles;
use surus_pure::problem::{Problem, ResultExt};

/// Settings that the files change and only a restart brings into force, without those of recovery. PostgreSQL goes on
/// to count one that was changed in a file and taken out again: it runs with its default, and keeps it. It works out some
/// defaults at its start, as that of wal_buffers.
const CHANGED_IN_FILES: &str = "SELECT coalesce(json_object_agg(s.name, json_build_object(
        'old_value', current_setting(s.name), 'new_value', coalesce(f.setting, s.boot_val))), '{}')
    FROM pg_catalog.pg_settings s
    LEFT JOIN LATERAL (SELECT setting FROM pg_catalog.pg_file_settings
        WHERE name = s.name ORDER BY seqno DESC LIMIT 1) f ON true
    WHERE s.pending_restart AND s.name !~ '^(hot_standby$|recovery_|primary_|promote_trigger)'
        AND (f.setting IS NOT NULL OR s.source NOT IN ('default', 'override')
            AND coalesce(s.setting, '') <> coalesce(s.boot_val, ''))";

/// The file that a running server reads its settings from.
const READS: &str = "SELECT pg_catalog.current_setting('config_file')";

/// Finds the settings that wait for a restart where `files` were written.
pub async fn pending_restart(context: &Rc<NodeContext>, server: &Server, files: &ConfFiles) {
    context.seen.borrow_mut().settings.arguments.clone_from(&files.arguments);
    find_pending(context, server).await;
}

/// Finds them again once PostgreSQL has read its files anew: a person may have changed a setting by ALTER
/// SYSTEM, or restarted it in a pause. Also after a look that failed.
pub async fn keep_pending_restart(context: &Rc<NodeContext>) {
    let Ok(server) = context.server() else { return };
    let is_known = {
        let seen = context.seen.borrow();
        let Some(sql) = &seen.server.sql else { return };
        seen.settings.loaded == sql.conf_load_time
    };
    if !is_known {
        find_pending(context, &server).await;
    }
}

/// Notes the settings that wait for a restart, with those that a standby must keep for its primary's sake. Where
/// PostgreSQL does not answer, those of before stay, and the next housekeeping asks again.
async fn find_pending(context: &Rc<NodeContext>, server: &Server) {
    let (arguments, loaded) = {
        let seen = context.seen.borrow();
        let sql = seen.server.sql.as_ref();
        (seen.settings.arguments.clone(), sql.map(|sql| sql.conf_load_time.clone()))
    };
    match pending_on(server, &arguments).await {
        Ok(pending) => {
            // Just after a reload those of before may have been looked for.
            let own = context.postgresql();
            let wanted = own.map(|own| format!("--listen_addresses={}", own.listen_addresses));
            let is_current = wanted.is_ok_and(|wanted| arguments.contains(&wanted));
            if note_pending(context, (pending, loaded), is_current) {
                context.consensus.do_send(SetMember(context.member(), None));
            }
            context.wake.poll.notify_one();
        }
        Err(problem) => {
            let seen = &mut *context.seen.borrow_mut();
            seen.settings.loaded.clear();
            let text = format!("could not see which settings wait for a restart: {problem}");
            if seen.complaints.is_due(&text, Instant::now()) {
                tracing::warn!("{text}");
            }
        }
    }
}

/// True where PostgreSQL listens at the new addresses by now: it was started by hand, or the file has those of before
/// again. Only a look for the present addresses (`is_current`) tells that.
fn note_pending(
    context: &NodeContext,
    (mut pending, loaded): (Map<String, Value>, Option<String>),
    is_current: bool,
) -> bool {
    let mut seen = context.seen.borrow_mut();
    let settings = &mut seen.settings;
    for (name, wanted, raised) in &settings.raised {
        pending.insert(name.clone(), json!({"old_value": raised, "new_value": wanted}));
    }
    let is_moved = settings.listens_elsewhere && !pending.contains_key("listen_addresses");
    let is_there = is_moved && is_current;
    settings.listens_elsewhere &= !is_there;
    settings.pending_restart = pending;
    settings.loaded = loaded.unwrap_or_default();
    is_there
}

/// The settings that wait, by PostgreSQL itself; those on the command line are compared here, as it ignores the file's.
async fn pending_on(server: &Server, arguments: &[String]) -> Result<Map<String, Value>, Problem> {
    let session = server.session("Surus settings").await?;
    let told = session.value(CHANGED_IN_FILES).await?.unwrap_or_default();
    let mut pending: Map<String, Value> =
        serde_json::from_str(&told).context("PostgreSQL gave no list of them")?;
    let reads = session.value(READS).await?.unwrap_or_default();
    let (own, running) = (server.clone(), reads.clone());
    if blocking(move || own.is_read_elsewhere(&running)).await? {
        let file = server.conf_file().display().to_string();
        pending.insert("config_file".into(), json!({"old_value": reads, "new_value": file}));
    }
    for argument in arguments {
        let Some((name, value)) = argument.trim_start_matches("--").split_once('=') else {
            continue;
        };
        let question = format!("SELECT setting FROM pg_catalog.pg_settings WHERE name = '{name}'");
        if let Some(running) = session.value(&question).await?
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
