//! Checks the preconditions and options of `POST /reinitialize`.
use serde_json::{Map, Value};

use super::fields::{self, flag};
use crate::api::Answer;
use crate::api::snapshot::Snapshot;
use crate::api::standby_cluster::may_rebuild_leader;
use crate::config::DELTA;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reinit {
    /// Whether to cancel the running task instead of being refused because of it.
    pub force: bool,
    /// Whether to copy from the leader instead of a clonefrom member or a backup.
    pub from_leader: bool,
    /// A Surus extension: the only method to use, or `None` for all configured methods.
    pub method: Option<String>,
    /// A Surus extension: the only member to copy from, or `None` for any suitable member.
    pub source: Option<String>,
    /// A Surus extension that overrides the methods' `keep_data`. `None` uses the configured value.
    pub keep_data: Option<bool>,
}

/// Parses the request and performs the checks that need only the view.
pub fn check(snapshot: &Snapshot, body: &Map<String, Value>) -> Result<Reinit, Answer> {
    if snapshot.facts().is_some_and(|facts| !facts.has_postgres) {
        let text = "this node is a witness and has no PostgreSQL to reinitialize";
        return Err(Answer::new(503, text));
    }
    let Some(leader) = snapshot.view.cluster.leader() else {
        return Err(Answer::new(503, "Cluster has no leader, can not reinitialize"));
    };
    if leader == snapshot.config.name {
        may_rebuild_leader(snapshot).map_err(|why| Answer::new(503, why))?;
    }
    check_not_in_cutover(snapshot).map_err(|why| Answer::new(503, why))?;
    let keys = ["force", "from_leader", "from-leader", "method", "source", "keep_data"];
    fields::check_keys(body, &keys)?;
    let spelled = |key: &'static str| flag(body.get(key), key).map(|value| (key, value));
    let from_leader = fields::either(spelled("from_leader")?, spelled("from-leader")?)?;
    let wanted = Reinit {
        force: flag(body.get("force"), "force")?.unwrap_or(false),
        from_leader: from_leader.unwrap_or(false),
        method: text(body.get("method"), "method")?,
        source: text(body.get("source"), "source")?,
        keep_data: flag(body.get("keep_data"), "keep_data")?,
    };
    match validation_error(snapshot, &wanted) {
        Some(text) => Err(Answer::new(400, text)),
        None => Ok(wanted),
    }
}

/// Checks that no restore or major upgrade controls this member's data.
fn check_not_in_cutover(snapshot: &Snapshot) -> Result<(), String> {
    let (cluster, name) = (&snapshot.view.cluster, &snapshot.config.name);
    let Some(why) = cluster.occupation(name) else { return Ok(()) };
    let remedy = match cluster.is_refreshing(name) {
        true => "it follows the leader automatically, and `surus ctl list` shows the progress",
        false => "`surus ctl list` shows the command that ends the operation",
    };
    Err(format!("{name} {why}, so it cannot be reinitialized; {remedy}"))
}

/// Returns why the request cannot be executed, if so. The check runs before anything is stopped.
fn validation_error(snapshot: &Snapshot, wanted: &Reinit) -> Option<String> {
    let own = snapshot.config.postgresql.as_ref();
    let section = snapshot.dynamic.standby_cluster.as_ref();
    let methods = own.map(|own| own.methods(section)).unwrap_or_default();
    let has_delta = own.is_some_and(|own| own.method(DELTA).is_delta());
    let is_built_in = |name: &str| name == "basebackup" || name == DELTA && has_delta;
    let known = |name: &str| methods.iter().any(|m| m.name == name) || is_built_in(name);
    if let Some(name) = wanted.method.as_deref().filter(|name| !known(name)) {
        let has_own_list = section.is_some_and(|it| !it.create_replica_methods.is_empty());
        let parent = if has_own_list { "standby_cluster" } else { "postgresql" };
        return Some(format!("{name} is not listed in {parent}.create_replica_methods"));
    }
    let custom = wanted.method.as_deref().is_some_and(|name| name != "basebackup");
    if wanted.from_leader && (custom || wanted.source.is_some()) {
        return Some(
            "from_leader implies basebackup from the leader; do not specify a method or source"
                .into(),
        );
    }
    let source = wanted.source.as_deref();
    if source.is_some_and(|name| snapshot.view.cluster.member_named(name).is_none()) {
        return Some(format!("{} is not a member", source.unwrap_or_default()));
    }
    let leads = snapshot.view.cluster.leader() == Some(&snapshot.config.name);
    let is_backup = |name: &str| methods.iter().any(|it| it.name == name && it.no_leader);
    let needs_server = wanted.from_leader || !wanted.method.as_deref().is_none_or(is_backup);
    if leads && needs_server && section.is_some_and(|section| section.host.is_none()) {
        return Some("standby_cluster has no host, so the method must have no_leader".into());
    }
    if source.is_some() && leads {
        return Some("a standby leader is copied only from the remote server".into());
    }
    if source == Some(snapshot.config.name.as_str()) {
        return Some("a member cannot be copied from itself".into());
    }
    if wanted.keep_data == Some(true) && wanted.method.is_some() && !custom {
        return Some("basebackup cannot keep data; omit the method to use delta".into());
    }
    None
}

fn text(value: Option<&Value>, key: &str) -> Result<Option<String>, Answer> {
    match value {
        None | Some(Value::Null) => Ok(None),
        Some(Value::String(text)) if !text.is_empty() => Ok(Some(text.clone())),
        Some(other) => Err(Answer::new(400, format!("{key} must be a name, not {other}"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// Spec: CL-10.
    #[test]
    fn booleans_accept_patroni_spellings() {
        let read = |value: Value| flag(Some(&value), "force").map_err(|answer| answer.code);
        assert_eq!((read(json!("true")), read(json!(1))), (Ok(Some(true)), Ok(Some(true))));
        assert_eq!((read(json!("off")), read(json!(null))), (Ok(Some(false)), Ok(None)));
        assert_eq!((read(json!("maybe")), read(json!([]))), (Err(400), Err(400)));
    }
}
