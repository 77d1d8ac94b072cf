//! Checks whether the dynamic configuration's pg_hba.conf rules block required logins on this node.
use serde_json::Value;

use crate::api::Answer;
use crate::api::snapshot::Snapshot;
use crate::config::hba_check::{Lockout, local_lockouts, peer_lockouts};
use crate::config::{Dynamic, effective};
use crate::postgres::hba::login::Origin;

/// Validates the next dynamic configuration in combination with this node's configuration file. An
/// existing validation error does not cause a change to be rejected.
///
/// # Errors
/// Returns an error if the new rules would lock Surus out of this node's server.
pub fn may_write(snapshot: &Snapshot, next: &Value) -> Result<(), Answer> {
    let Some(own) = &snapshot.config.postgresql else { return Ok(()) };
    let with = |dynamic: &Dynamic| local_lockouts(own, &effective(own, dynamic));
    let (before, after) = (with(snapshot.dynamic), with(&Dynamic::without_warnings(Some(next))));
    match after.iter().find(|found| !before.contains(found)) {
        None => Ok(()),
        Some(found) => {
            let text = format!("postgresql.{} {found}; nothing was changed", found.key);
            Err(Answer::new(400, text))
        }
    }
}

/// Returns a warning for each login that `after` blocks and `before` allowed.
pub fn warnings(snapshot: &Snapshot, before: Option<&Value>, after: &Value) -> Vec<String> {
    let known = blocked_logins(snapshot, &Dynamic::without_warnings(before));
    let now = blocked_logins(snapshot, &Dynamic::without_warnings(Some(after)));
    let new = now.iter().filter(|found| !known.contains(found));
    new.map(|found| format!("postgresql.{} {found}", found.key)).collect()
}

/// Returns the logins that this node's rules block: those of Surus itself, and those of the members
/// that would replicate from this node, checked by their addresses.
pub fn blocked_logins(snapshot: &Snapshot, dynamic: &Dynamic) -> Vec<Lockout> {
    let Some(own) = &snapshot.config.postgresql else { return Vec::new() };
    let settings = effective(own, dynamic);
    let mut found = local_lockouts(own, &settings);
    let others = peer_lockouts(own, &settings, Origin::Elsewhere);
    if !others.is_empty() {
        return found.into_iter().chain(others).collect();
    }
    for (id, member, _) in snapshot.members() {
        let at = member.host_port().filter(|_| id != snapshot.view.own_id);
        let here = at.map(|at| peer_lockouts(own, &settings, Origin::from_host(&at.host)));
        found.extend(here.unwrap_or_default());
    }
    found
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::cluster::state::Member;
    use crate::config::load;
    use crate::view::{LocalView, View};

    const FILE: &str = "scope: s\nname: n1\nraft: {data_dir: /r, self_addr: 10.0.0.1:2380}\n\
        restapi: {listen: 10.0.0.1:8008}\npostgresql: {listen: 0.0.0.0:5432, \
        connect_address: 10.0.0.1:5432, data_dir: /p, authentication: {superuser: \
        {username: boss, password: p}, replication: {username: rep, password: p}}}\n";

    /// Runs a check on n1 in a cluster with n2, with `stored` as the effective configuration.
    fn look<T>(stored: &Value, check: impl FnOnce(&Snapshot) -> T) -> T {
        let config = load("surus.yml".as_ref(), FILE, &Default::default())
            .expect("the configuration is valid");
        let (dynamic, local) = (Dynamic::from_value(Some(stored)), LocalView::default());
        let member = |id: u64| {
            let conn_url = format!("postgres://10.0.0.{id}:5432/postgres");
            (id, Member { name: format!("n{id}"), conn_url, ..Member::default() })
        };
        let mut view = View { own_id: 1, ..View::default() };
        view.cluster.members = [member(1), member(2)].into();
        check(&Snapshot { view: &view, local: &local, dynamic: &dynamic, config: &config, now: 1 })
    }

    fn rules(lines: &[&str]) -> Value {
        json!({"postgresql": {"pg_hba": lines}})
    }

    /// Surus connects to its server from 127.0.0.1.
    #[test]
    fn rules_blocking_surus_are_rejected() {
        let (closed, open) = (
            rules(&["host all,replication all 10.0.0.0/8 md5"]),
            rules(&["host all,replication all all md5"]),
        );
        let refused = look(&open, |look| may_write(look, &closed)).expect_err("refused");
        let text = "postgresql.pg_hba locks Surus out (boss from 127.0.0.1): no rule matches; add \
                    `host all \"boss\" 127.0.0.1/32 scram-sha-256` as the first rule; nothing was \
                    changed";
        assert_eq!((refused.code, refused.text.as_str()), (400, text));
        assert_eq!(look(&closed, |look| may_write(look, &open)), Ok(()));
        assert_eq!(
            look(&closed, |look| may_write(look, &closed)),
            Ok(()),
            "the rules are unchanged"
        );
        assert_eq!(look(&open, |look| may_write(look, &json!({"ttl": 9}))), Ok(()));
    }

    #[test]
    fn rules_blocking_standbys_produce_warnings() {
        let local = "host all all all md5";
        let warnings_for = |line: &str| {
            let after = rules(&[local, line]);
            look(&json!({}), |look| warnings(look, None, &after))
        };
        assert_eq!(warnings_for("host replication rep 10.0.0.0/8 md5"), [""; 0]);
        let one = warnings_for("host replication rep 10.0.0.1/32 md5");
        assert!(one.len() == 1 && one[0].contains("standbys out (rep from 10.0.0.2)"), "{one:?}");
        let all = warnings_for("# no line for replication");
        assert!(all.len() == 1 && all[0].contains("standbys out (rep)"), "{all:?}");
        let known = rules(&[local]);
        let again = look(&known, |look| warnings(look, Some(&known), &known));
        assert_eq!(again, [""; 0], "the rules are unchanged");
    }
}
