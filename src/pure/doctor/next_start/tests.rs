use serde_json::json;

use super::*;
use crate::api::snapshot::Snapshot;
use crate::cluster::facts::failure::FailureKind;
use crate::doctor::tests::{Fixture, NOW, fixture, found, ids};
use crate::doctor::{diagnosed, findings};
use crate::postgres::state::PgState;
use crate::why::diagnosis::of_error;

#[test]
fn errors_of_configuration_file_are_shown_only_to_administrators() {
    let mut made = fixture();
    made.host.prerequisites = vec![invalid_config("f:3: zebra")];
    made.host.prerequisites.extend(reload_failed(&["f:3: zebra".into()]));
    assert_eq!(ids(&made), ["invalid_config"]);
    assert!(found(&made)[0].sentence.ends_with("zebra"));
    let Fixture { view, local, dynamic, config, host } = &made;
    let public = findings(&Snapshot { view, local, dynamic, config, now: NOW }, Some(host), false);
    assert!(public[0].sentence.ends_with("its configuration file"), "{public:?}");
}

#[test]
fn failed_check_is_a_warning_unless_an_outage_explains_it() {
    let mut made = fixture();
    made.host.prerequisites = vec![unchecked("pg_hba.conf", "timeout")];
    assert_eq!(found(&made)[0].severity, Severity::Warning);
    made.facts(1).state = PgState::Starting;
    assert!(!ids(&made).contains(&"unchecked".into()), "{:?}", ids(&made));
}

#[test]
fn failed_start_does_not_suggest_reinit_if_its_cause_is_known() {
    let mut made = fixture();
    let failed = diagnosed(of_error(FailureKind::Start, "lock file already exists"));
    made.host.prerequisites = vec![failed, port_taken_at_boot("15/main", 5432, "drop it".into())];
    assert_eq!(ids(&made), ["port_taken_at_boot", "start_failed"]);
    assert!(!found(&made)[1].remedy.contains("reinit"));
}

#[test]
fn only_changes_that_wait_for_a_start_are_a_warning() {
    let severities = |effect| {
        let found = changed_config(&Change(vec![("name", effect)]));
        found.iter().map(|one| one.severity).collect::<Vec<_>>()
    };
    assert_eq!(severities(Effect::RestartSurus), [Severity::Warning]);
    assert_eq!(severities(Effect::Now), [Severity::Info]);
    assert_eq!(severities(Effect::AtCreation), []);
}

#[test]
fn unit_is_reported_only_if_it_does_not_start_at_boot() {
    let states = ["disabled", "masked", "enabled", "static", "transient", ""];
    let reported = states.map(|state| not_enabled("surus.service", state).is_some());
    assert_eq!(reported, [true, true, false, false, false, false]);
}

#[test]
fn certificate_is_reported_two_weeks_before_it_expires() {
    let text = |days: i64| certificates::expiry("ssl_cert_file", days * 86_400);
    assert_eq!(text(14), None);
    assert!(text(13).is_some_and(|one| one.sentence.ends_with("expires in 13 days")));
    assert!(text(-1).is_some_and(|one| one.sentence.contains("has expired")));
}

/// PostgreSQL starts a WAL receiver only when replay needs more WAL.
#[test]
fn replica_with_held_back_replay_is_not_advised_to_reinitialize() {
    let mut made = fixture();
    (made.sql(3).replication_state, made.sql(3).apply_delay_ms) = (None, 28_800_000);
    let [delayed] = &found(&made)[..] else { panic!("{:?}", found(&made)) };
    assert_eq!((delayed.id.as_str(), delayed.severity), ("replay_delayed", Severity::Info));
    (made.sql(3).apply_delay_ms, made.sql(3).replay_paused) = (0, true);
    assert_eq!(ids(&made), ["replay_paused"]);
    (made.sql(3).replay_paused, made.sql(3).replay_conflict) = (false, true);
    assert_eq!(ids(&made), ["replay_conflict"]);
}

/// A standby keeps the primary's value, however often it is restarted.
#[test]
fn lowered_limit_needs_restart_of_leader_first() {
    let mut made = fixture();
    let mut remedy = |id: u64, new_value: &str| {
        let change = json!({"old_value": "100", "new_value": new_value});
        made.facts(id).pending_restart.insert("max_connections".into(), change);
        found(&made).pop().expect("a restart is pending").remedy
    };
    assert_eq!(remedy(1, "50"), "run `surus ctl restart --rolling --pending`");
    assert_eq!(remedy(2, "200"), "run `surus ctl restart s n2`");
    assert!(remedy(2, "50").starts_with("restart n1 first"));
}
