//! Defines which changes each REST API user may make (`restapi.users`).
use serde_json::{Map, Value};

use crate::api::Answer;
use crate::config::RestRole;

/// The first path segments of the reads whose response depends on the user.
pub const READS_BY_LOGIN: [&str; 9] =
    ["backups", "config", "dcs", "doctor", "dump", "events", "saved-wal", "snapshot", "why"];

/// Returns true if a login affects the response. The server checks the login of no other request,
/// and clients send it only with these.
pub fn depends_on_login(method: &str, segment: &str) -> bool {
    method != "GET" || READS_BY_LOGIN.contains(&segment)
}

/// Returns the role required for a change, identified by its method and first path segment. Returns
/// `None` if there is no such change.
pub fn required_role(method: &str, segment: &str) -> Option<RestRole> {
    Some(match (method, segment) {
        ("PUT", "config") | ("POST", "check-config" | "check-demotion") | ("DELETE", "members") => {
            RestRole::Admin
        }
        ("POST" | "DELETE", "tokens") | ("PATCH", "members") => RestRole::Admin,
        ("POST", "sigterm" | "failsafe" | "promote-cluster" | "rekey" | "upgrade") => {
            RestRole::Admin
        }
        ("POST", "cutover" | "check-upgrade" | "list-drops") => RestRole::Admin,
        ("POST", "forget-peer" | "record-sort-order") => RestRole::Admin,
        // An operator may patch only `pause`, which `may_patch` enforces.
        ("PATCH", "config") => RestRole::Operator,
        ("POST", "reload" | "failover" | "leader-is-down") => RestRole::Operator,
        ("POST", "arbiter") => RestRole::Operator,
        ("POST" | "DELETE", "rollout") => RestRole::Operator,
        ("POST" | "DELETE", "reinitialize" | "restart" | "switchover") => RestRole::Operator,
        _ => return None,
    })
}

/// Returns an error if the change requires a higher role than the user has.
pub fn may(role: RestRole, method: &str, segment: &str) -> Result<(), Answer> {
    let needed = required_role(method, segment).unwrap_or(RestRole::Admin);
    if role >= needed {
        return Ok(());
    }
    let text = format!(
        "{method} /{segment} requires the role {}, but your role is {}",
        role_name(needed),
        role_name(role)
    );
    Err(Answer::new(403, text))
}

/// Returns an error if a non-admin patches any configuration key other than `pause`.
pub fn may_patch(role: RestRole, patch: &Map<String, Value>) -> Result<(), Answer> {
    match patch.keys().find(|key| *key != "pause") {
        Some(key) if role < RestRole::Admin => {
            let text = format!(
                "changing `{key}` requires the role admin, but your role is {}",
                role_name(role)
            );
            Err(Answer::new(403, text))
        }
        _ => Ok(()),
    }
}

fn role_name(role: RestRole) -> &'static str {
    match role {
        RestRole::Viewer => "viewer",
        RestRole::Operator => "operator",
        RestRole::Admin => "admin",
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Spec: SEC-26.
    #[test]
    fn each_change_requires_expected_role() {
        let of_operators = "PATCH config, POST reload, POST restart, DELETE restart, \
            POST switchover, DELETE switchover, POST failover, POST reinitialize, \
            DELETE reinitialize, POST leader-is-down, POST arbiter, POST rollout, DELETE rollout";
        let of_admins = "POST check-config, PUT config, POST tokens, DELETE tokens, PATCH members, DELETE members, \
            POST promote-cluster, POST check-demotion, POST failsafe, POST rekey, POST upgrade, POST sigterm";
        for (least, changes) in [(RestRole::Operator, of_operators), (RestRole::Admin, of_admins)] {
            for change in changes.split(", ") {
                let (method, path) = change.split_once(' ').expect("two words");
                assert_eq!(required_role(method, path), Some(least), "{change}");
                for role in [RestRole::Viewer, RestRole::Operator, RestRole::Admin] {
                    assert_eq!(may(role, method, path).is_ok(), role >= least, "{role:?} {change}");
                }
            }
        }
        let message = may(RestRole::Viewer, "POST", "restart").expect_err("a viewer").text;
        assert_eq!(message, "POST /restart requires the role operator, but your role is viewer");
    }

    #[test]
    fn operator_may_patch_only_pause() {
        let patch = |value: Value| value.as_object().cloned().unwrap_or_default();
        assert!(may_patch(RestRole::Operator, &patch(json!({"pause": true}))).is_ok());
        let more = patch(json!({"pause": true, "postgresql": {"callbacks": {"on_stop": "sh"}}}));
        assert!(
            may_patch(RestRole::Operator, &more).is_err()
                && may_patch(RestRole::Admin, &more).is_ok()
        );
    }
}
