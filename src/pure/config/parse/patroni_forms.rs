//! Rewrites the older spellings and loose forms that Patroni accepts to their current form, so that
//! the parsers of the sections need to know only one form of each key.
use serde_json::Value;

use super::diagnostics::{Fault, Report};
use super::tree::{Kind, Node};

/// Optional keys, by section, for which Patroni treats `""`, `[]`, `{}` and `false` as absent. The
/// REST API's credentials are not among them, because an unset template variable must not leave the
/// API unprotected.
const OPTIONAL: [(&str, &str); 9] = [
    ("", "log ctl tags watchdog"),
    ("log", "static_fields"),
    ("restapi", "auth allowlist http_extra_headers https_extra_headers verify_client"),
    ("ctl", "auth"),
    ("raft", "partner_addrs"),
    ("tags", "replicatefrom"),
    ("bootstrap", "dcs initdb pg_hba method"),
    (
        "postgresql",
        "parameters recovery_conf pg_hba pg_ident callbacks bin_dir bin_name config_dir pgpass \
         custom_conf database proxy_address basebackup rewind create_replica_methods \
         create_replica_method",
    ),
    ("postgresql.authentication", "superuser rewind"),
];

/// Rewrites `tree`, to which the environment has been applied.
pub(super) fn normalize(tree: &mut Node, report: &Report) {
    remove_empty_values(tree, report);
    for section in ["restapi", "ctl"] {
        if let Some(node) = tree.get_mut(section) {
            split_auth(node, section, report);
        }
    }
    move_scope(tree, report);
    if let Some(postgresql) = tree.get_mut("postgresql") {
        move_accounts(postgresql, report);
    }
}

fn scalar(like: &Node, value: impl Into<Value>) -> Node {
    Node { place: like.place.clone(), kind: Kind::Scalar(value.into()) }
}

fn remove_empty_values(tree: &mut Node, report: &Report) {
    for (section, keys) in OPTIONAL {
        let mut path = section.split('.').filter(|key| !key.is_empty());
        let Some(parent) = path.try_fold(&mut *tree, Node::get_mut) else { continue };
        for key in keys.split_whitespace() {
            let Some(node) = parent.get(key) else { continue };
            let is_false = node.kind == Kind::Scalar(Value::Bool(false));
            if is_false {
                let message = "is false, which has the same effect as omitting the key; remove it";
                report.warn(Fault::new(&node.place, &super::tree::join(section, key), message));
            }
            if is_false || node.is_empty() {
                parent.take(key);
            }
        }
    }
}

/// Converts `auth: NAME:PASSWORD` to `authentication`, which takes precedence if both are set.
fn split_auth(parent: &mut Node, section: &str, report: &Report) {
    let Some(auth) = parent.take("auth") else { return };
    let key = format!("{section}.auth");
    if parent.get("authentication").is_some() {
        let message = format!("has no effect because {section}.authentication is set; remove it");
        return report.warn(Fault::new(&auth.place, &key, message));
    }
    let value = auth.value();
    match value.as_str().and_then(|text| text.split_once(':')) {
        Some((name, password)) if !name.is_empty() && !password.is_empty() => {
            parent.set(&["authentication", "username"], scalar(&auth, name));
            parent.set(&["authentication", "password"], scalar(&auth, password));
        }
        _ => report.fault(Fault::new(&auth.place, &key, "must have the form `NAME:PASSWORD`")),
    }
}

/// Uses `postgresql.scope` if there is no `scope`. Old files set both, usually with an alias.
fn move_scope(tree: &mut Node, report: &Report) {
    let Some(old) = tree.get_mut("postgresql").and_then(|section| section.take("scope")) else {
        return;
    };
    match tree.get("scope") {
        None => tree.set(&["scope"], old),
        Some(scope) if scope.value() == old.value() => {}
        Some(_) => {
            let message = "has no effect because the top-level `scope` is set; remove it";
            report.warn(Fault::new(&old.place, "postgresql.scope", message));
        }
    }
}

/// Moves `superuser`, `replication` and `pg_rewind` into `authentication`. Like Patroni, uses the
/// first two only if there is no `authentication`, and `pg_rewind` in place of a missing superuser.
fn move_accounts(postgresql: &mut Node, report: &Report) {
    let warn = |node: &Node, key: &str, message: &str| {
        report.warn(Fault::new(&node.place, &format!("postgresql.{key}"), message));
    };
    // A replica method may have one of these names.
    let mut take = |key: &str| {
        postgresql.get(key).filter(|node| node.get("command").is_none())?;
        postgresql.take(key)
    };
    let accounts = ["superuser", "replication"].map(|key| (key, take(key)));
    let pg_rewind = take("pg_rewind");
    let is_old_layout = postgresql.get("authentication").is_none();
    for (key, account) in accounts {
        match account {
            Some(node) if is_old_layout => postgresql.set(&["authentication", key], node),
            Some(node) => {
                warn(&node, key, "has no effect because `authentication` is set; move it there");
            }
            None => {}
        }
    }
    // In the old layout, the presence of `pg_rewind` overrides every `use_pg_rewind`.
    if let Some(accounts) = postgresql.get("authentication").filter(|_| is_old_layout) {
        let uses_rewind = scalar(accounts, pg_rewind.is_some());
        let message = format!(
            "is an older form of `authentication`, with which `use_pg_rewind` is always {}; move \
             the accounts below `authentication`",
            pg_rewind.is_some()
        );
        warn(accounts, "replication", &message);
        postgresql.set(&["use_pg_rewind"], uses_rewind);
    }
    let Some(account) = pg_rewind else { return };
    if postgresql.get("authentication").and_then(|all| all.get("superuser")).is_none() {
        postgresql.set(&["authentication", "superuser"], account);
    } else if !is_old_layout {
        warn(
            &account,
            "pg_rewind",
            "has no effect; set `use_pg_rewind` and `authentication.rewind`",
        );
    }
}
