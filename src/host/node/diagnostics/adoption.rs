//! Warns about settings that are lost when an existing server is adopted. Surus does not read
//! Patroni's DCS, so settings that were stored only there are not carried over.
use serde_json::{Map, Value};

use crate::node::NodeContext;
use crate::node::maintenance::patroni_dynamic_json::CACHE;
use crate::os::procfs::blocking;
use crate::postgres::Server;
use surus_pure::config::{Dynamic, SynchronousMode};
use surus_pure::postgres::guc::recovery::setting_in;
use surus_pure::problem::Problem;

const NAMES: &str = "synchronous_standby_names";
/// Maximum number of differing keys listed in a warning.
const LISTED_KEYS_MAX: usize = 40;
const ADOPTION_WARNING: &str = "adopting an existing PostgreSQL cluster: Surus cannot read settings that were stored only in \
     the previous manager's DCS (ttl, synchronous_mode, slots, ignore_slots, standby_cluster, \
     parameters, pg_hba, …); compare `patronictl show-config` with `surus ctl show-config`, and \
     set any missing values with `surus ctl edit-config`";

/// Warns before a stopped server is adopted by starting it, which rewrites its configuration files.
/// Data that is being bootstrapped here, or that has this node's copy ID, is not an adoption.
///
/// # Errors
/// Returns an error if this node's marker files cannot be read.
pub async fn warn_before_start(context: &NodeContext, server: &Server) -> Result<(), Problem> {
    let exists = context.view().cluster.system_identifier().is_some();
    if exists || server.bootstrap_marker()?.is_some() {
        return Ok(());
    }
    if !server.knows_copy(server.copy_id().await?).await? {
        warn(context, server).await;
    }
    Ok(())
}

/// Warns about settings that adoption does not carry over. Never prevents the adoption.
pub async fn warn(context: &NodeContext, server: &Server) {
    let config = context.config();
    let ours = config.bootstrap.as_ref().map(|b| b.dcs.clone()).unwrap_or_default();
    context.warn_once(ADOPTION_WARNING);
    for message in not_carried_over(server, &ours).await {
        tracing::warn!("{message}");
    }
}

async fn not_carried_over(server: &Server, ours: &Value) -> Vec<String> {
    [patroni_differences(server, ours).await, synchronous(server, ours).await]
        .into_iter()
        .flatten()
        .collect()
}

/// Compares the configuration with the copy that Patroni cached in the data directory.
async fn patroni_differences(server: &Server, ours: &Value) -> Option<String> {
    let path = server.data_dir.join(CACHE);
    let (reader, at) = (server.clone(), path.clone());
    let theirs = match blocking(move || reader.files().read(&at)).await.and_then(|read| read) {
        Ok(text) => serde_json::from_str::<Value>(&text?),
        Err(problem) => {
            return Some(format!(
                "could not compare with Patroni's cached configuration: {problem}"
            ));
        }
    };
    let Ok(theirs) = theirs else {
        return Some(format!("could not compare with {}: invalid JSON", path.display()));
    };
    let names = differing(&theirs, ours);
    let first = names.get(..LISTED_KEYS_MAX).unwrap_or(&names).join(", ");
    (!names.is_empty()).then(|| format!("these settings had different values in Patroni: {first}"))
}

/// Returns a warning if the server uses synchronous standbys but `synchronous_mode` is off, because
/// acknowledged commits then have weaker guarantees than before.
async fn synchronous(server: &Server, ours: &Value) -> Option<String> {
    let names = effective_standby_names(server).await.filter(|names| !names.is_empty())?;
    let is_off = Dynamic::from_value(Some(ours)).synchronous_mode == SynchronousMode::Off;
    is_off.then(|| {
        format!(
            "the server waits for the synchronous standbys `{names}`, but bootstrap.dcs does not \
             set synchronous_mode; set it with `surus ctl edit-config` to keep synchronous \
             replication"
        )
    })
}

/// Returns the server's synchronous_standby_names, from its configuration file if it is stopped.
async fn effective_standby_names(server: &Server) -> Option<String> {
    if let Ok(session) = server.session("Surus adoption").await {
        let query = format!("SELECT pg_catalog.current_setting('{NAMES}')");
        return session.value(&query).await.ok()?;
    }
    let text = server.conf_text().ok()?;
    setting_in(&text?, NAMES)
}

/// Returns the dotted names of the keys that are set in `theirs` and differ in `ours`. Values are
/// never returned, because they may be secret.
fn differing(theirs: &Value, ours: &Value) -> Vec<String> {
    let mut names = Vec::new();
    if let Value::Object(theirs) = theirs {
        collect("", theirs, ours, &mut names);
    }
    names
}

fn collect(prefix: &str, theirs: &Map<String, Value>, ours: &Value, names: &mut Vec<String>) {
    for (key, value) in theirs {
        let name = format!("{prefix}{key}");
        match (value, ours.get(key)) {
            (value, Some(own)) if value == own => {}
            (Value::Null, None) => {}
            (Value::Object(inner), own) if !inner.is_empty() => {
                collect(&format!("{name}."), inner, own.unwrap_or(&Value::Null), names);
            }
            _ => names.push(name),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::node::testing::FakeNode;

    /// Spec: A-1.
    #[test]
    fn differing_patroni_settings_are_listed_without_values() {
        let theirs = json!({"ttl": 30, "loop_wait": 2, "synchronous_mode": true, "slots": {"etl": {"type":
            "physical"}}, "ignore_slots": {}, "postgresql": {"parameters": {"work_mem": "8MB", "fsync": null}}});
        let ours =
            json!({"ttl": 6, "loop_wait": 2, "postgresql": {"parameters": {"work_mem": "4MB"}}});
        let mut names = differing(&theirs, &ours);
        names.sort();
        let parameter = "postgresql.parameters.work_mem";
        let expected = ["ignore_slots", parameter, "slots.etl.type", "synchronous_mode", "ttl"];
        assert_eq!(names, expected);
        assert!(differing(&ours, &ours).is_empty() && differing(&json!(7), &ours).is_empty());
    }

    #[actix::test]
    async fn server_without_own_copy_id_triggers_adoption_warning() {
        let node = FakeNode::new("");
        let server = node.context.server().expect("the node has a server");
        let warned = async || {
            node.context.seen.borrow_mut().warned.clear();
            warn_before_start(&node.context, &server).await.expect("the marker files are readable");
            !node.context.seen.borrow().warned.is_empty()
        };
        assert!(warned().await);
        node.lease(1);
        assert!(!warned().await, "the cluster already exists");
        node.update_view(|view| view.cluster = Default::default());
        server.mark_unfinished("bootstrap restored 0123abcd backup").expect("marked");
        assert!(!warned().await, "the cluster is being bootstrapped");
        server.mark_finished().expect("unmarked");
        assert!(warned().await);
        server.assign_copy_id().await.expect("numbered");
        assert!(!warned().await);
    }

    #[actix::test]
    async fn settings_lost_by_adoption_are_reported() {
        let node = FakeNode::new("");
        let server = node.context.server().expect("the node has a server");
        let warnings = async |ours: Value| not_carried_over(&server, &ours).await.join("; ");
        let write = |name: &str, text: &str| {
            std::fs::write(server.data_dir.join(name), text).expect("written");
        };
        assert_eq!(warnings(json!({})).await, "");
        write(CACHE, "{\"ttl\": 20, \"loop_wait\": 5}");
        assert_eq!(
            warnings(json!({"ttl": 20})).await,
            "these settings had different values in Patroni: loop_wait"
        );
        assert_eq!(warnings(json!({"ttl": 20, "loop_wait": 5})).await, "");
        write(CACHE, "{");
        assert!(warnings(json!({})).await.ends_with(": invalid JSON"));
        std::fs::remove_file(server.data_dir.join(CACHE)).expect("the file exists");
        write("postgresql.conf", "synchronous_standby_names = 'n2'\n");
        let waits = warnings(json!({})).await;
        assert!(waits.starts_with("the server waits for the synchronous standbys `n2`"), "{waits}");
        assert_eq!(warnings(json!({"synchronous_mode": true})).await, "");
        write("postgresql.conf", "synchronous_standby_names = ''\n");
        assert_eq!(warnings(json!({})).await, "");
    }
}
