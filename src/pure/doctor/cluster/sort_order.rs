//! Findings about the members whose sort order differs from the cluster's, or is unknown.
use crate::api::snapshot::Snapshot;
use crate::cluster::facts::Facts;
use crate::cluster::sort_order::REBUILD;
use crate::doctor::{Finding, critical, warning};

const GUIDE: &str = "see \"Upgrade the operating system\" in common-tasks.md";

pub(in crate::doctor) fn findings(snapshot: &Snapshot) -> Vec<Finding> {
    let reports = snapshot.view.cluster.members.keys().filter_map(|id| snapshot.heard(*id));
    let of_member = |facts: &Facts| {
        let found = [difference(snapshot, facts), unchecked(facts)];
        found.map(|finding| Some(finding?.of(&facts.name)))
    };
    reports.flat_map(|report| of_member(&report.facts)).flatten().collect()
}

fn difference(snapshot: &Snapshot, facts: &Facts) -> Option<Finding> {
    let cluster = &snapshot.view.cluster;
    let notice = cluster.sort_order_notice(facts)?;
    if facts.is_writable() {
        let text = format!("the primary {notice}; queries miss rows, and writes corrupt indexes");
        let remedy = format!("stop the applications, {REBUILD} ({GUIDE})");
        return Some(critical("sort_order", text, remedy));
    }
    let text =
        format!("the member {notice}; it fails the read checks, and is not promoted automatically");
    let remedy = match cluster.standby {
        Some(_) => "install the other site's version of the C library, the locales or ICU".into(),
        None => format!(
            "install the version of the C library, the locales or ICU that built the indexes, or \
             move the cluster to this order ({GUIDE})"
        ),
    };
    Some(warning("sort_order", text, remedy))
}

fn unchecked(facts: &Facts) -> Option<Finding> {
    let text = "could not determine how the member sorts text in every database, so a difference \
                would not prevent its promotion";
    let remedy = "see the member's log; the superuser must be able to connect to every database";
    let is_incomplete = facts.sort_order.as_ref().is_some_and(|report| report.is_incomplete);
    is_incomplete.then(|| warning("sort_order_unknown", text, remedy))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::api::admin::rollout;
    use crate::api::admin::sort_order::record;
    use crate::api::admin::switchover::{self, Action};
    use crate::api::health;
    use crate::cluster::rollout::Way;
    use crate::cluster::sort_order::tests::make_different;
    use crate::config::SafeDefaults;
    use crate::doctor::Severity;
    use crate::doctor::tests::{Fixture, NOW, fixture};
    use crate::postgres::state::Role;

    /// Returns a cluster that n1 leads, as the member `id` sees it. That member's order differs.
    fn with_difference(id: u64) -> Fixture {
        let mut made = fixture();
        let view = &mut made.view;
        let facts = &mut view.facts.get_mut(&id).expect("a member").facts;
        make_different(&mut view.cluster, facts);
        facts.role = if id == 1 { Role::Primary } else { Role::Replica };
        (view.lease.held, view.lease.deadline) = (id == 1, (id == 1).then_some(NOW + 1000));
        view.cluster.safe_defaults = Some(SafeDefaults::FIRST);
        view.own_id = id;
        made
    }

    fn snapshot(made: &Fixture) -> Snapshot<'_> {
        let Fixture { view, local, dynamic, config, .. } = made;
        Snapshot { view, local, dynamic, config, now: NOW }
    }

    #[test]
    fn differing_member_is_reported_and_fails_only_its_read_checks() {
        let paths =
            ["/primary", "/health", "/replica", "/read-only", "/async", "/read-only-quorum"];
        for (id, severity, primary) in [(1, Severity::Critical, 200), (2, Severity::Warning, 503)] {
            let made = with_difference(id);
            let found = findings(&snapshot(&made));
            assert_eq!(Vec::from_iter(found.iter().map(|it| it.severity)), [severity]);
            let codes = paths.map(|path| health::code(&snapshot(&made), path, &[]));
            assert_eq!(codes, [primary, 200, 503, 503, 503, 503]);
        }
    }

    #[test]
    fn differing_candidate_needs_a_confirmation_and_cannot_be_scheduled() {
        let mut made = with_difference(2);
        made.view.own_id = 1;
        let refusal = |action, body: Value| {
            let body = body.as_object().cloned().expect("an object");
            switchover::check(&snapshot(&made), action, &body, 0).err().map(|it| it.text)
        };
        for (action, leader) in [(Action::Switchover, "n1"), (Action::Failover, "")] {
            let mut body = json!({"leader": leader, "candidate": "n2"});
            assert!(refusal(action, body.clone()).is_some_and(|it| it.contains("REINDEX")));
            body["force"] = true.into();
            assert_eq!(refusal(action, body), None);
        }
        let at = "2100-01-01T00:00:00+00:00";
        let body = json!({"leader": "n1", "candidate": "n2", "force": true, "scheduled_at": at});
        assert!(refusal(Action::Switchover, body).is_some_and(|it| it.contains("be scheduled")));
    }

    #[test]
    fn only_a_known_order_of_the_leader_is_recorded() {
        let code = |made: &Fixture| record(&snapshot(made)).err().map(|it| it.code);
        let mut made = with_difference(1);
        let (command, _) = record(&snapshot(&made)).expect("the leader differs");
        made.view.cluster.apply(9, command);
        assert_eq!(code(&made), Some(200));
        made.view.facts.get_mut(&1).expect("the leader").facts.sort_order = None;
        assert_eq!(code(&made), Some(503));
    }

    #[test]
    fn rolling_restart_is_in_place_if_every_replica_differs() {
        let way = |made: &Fixture| {
            let request = rollout::parse(&Default::default(), 0).expect("a valid request");
            let (body, _) = rollout::accept(&snapshot(made), request).expect("a plan");
            body["plan"][2]["way"].clone()
        };
        let mut made = with_difference(2);
        made.view.own_id = 1;
        assert_eq!(way(&made), json!(Way::Switchover));
        let view = &mut made.view;
        make_different(&mut view.cluster, &mut view.facts.get_mut(&3).expect("a member").facts);
        assert_eq!(way(&made), json!(Way::InPlace));
    }
}
