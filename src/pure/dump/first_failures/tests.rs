use jiff::Timestamp;

use super::*;
use crate::dump::recent::{LogLine, Logs, add_journal, add_logs};
use crate::dump::text::text;

const QUIET_S: u64 = QUIET_MS / 1000;

fn at(second: u64) -> Moment {
    let time = Timestamp::from_second(1_800_000_000 + second as i64).expect("a valid time");
    Moment { ms: second * 1000, wall: time.strftime("%Y-%m-%dT%H:%M:%S.%6f+00:00").to_string() }
}

/// Runs one round of the daemon's task, in which each subject has its error.
fn round(failures: &mut FirstFailures, second: u64, errors: &[(&str, &str)]) {
    errors.iter().for_each(|(subject, error)| failures.report(subject, error, at(second)));
    failures.release(&at(second));
    for due in failures.due() {
        failures.keep(&due, Excerpt::default());
    }
}

/// Returns each stored error with the second of its first occurrence.
fn kept(failures: &FirstFailures) -> Vec<String> {
    let stored = FirstFailures::parse(&failures.to_text()).expect("the text is valid");
    let second = |wall: &str| time(wall).as_second() - time(&at(0).wall).as_second();
    stored.failures.iter().map(|it| format!("{} {}", second(&it.at), it.error)).collect()
}

#[test]
fn short_fault_is_not_stored() {
    let mut failures = FirstFailures::default();
    for second in [0, 9] {
        round(&mut failures, second, &[(SERVICE, "no leader")]);
    }
    round(&mut failures, 9 + QUIET_S, &[]);
    round(&mut failures, 10 + QUIET_S, &[(SERVICE, "no leader")]);
    assert_eq!((failures.revision(), kept(&failures).len()), (0, 0));
}

#[test]
fn repeated_error_is_stored_once_in_three_days() {
    let mut failures = FirstFailures::default();
    for second in (0..3 * 86_400).step_by(60) {
        round(
            &mut failures,
            second,
            &[(SERVICE, &format!("[{second}] bad record at A/{second:X}"))],
        );
    }
    assert_eq!(kept(&failures), ["0 [0] bad record at A/0"]);
    assert_eq!(failures.revision(), 1);
}

#[test]
fn changing_error_displaces_neither_the_first_one_nor_another_fault() {
    let mut failures = FirstFailures::default();
    for minute in 0..100 {
        let error = "x".repeat(minute.min(50) + 1);
        round(&mut failures, minute as u64 * 60, &[(SERVICE, &error), ("archive", "expired")]);
    }
    let stored = kept(&failures);
    assert_eq!(stored[..5], ["0 x", "0 expired", "60 xx", "120 xxx", "180 xxxx"]);
    assert!(stored.len() == 6 && stored[5].ends_with(&"x".repeat(51)), "{stored:?}");
    assert!(failures.revision() < 20, "{}", failures.revision());
}

#[test]
fn restart_and_wait_do_not_end_a_fault() {
    let mut before = FirstFailures::default();
    [0, 10].into_iter().for_each(|second| round(&mut before, second, &[(SERVICE, "no space")]));
    let mut after = FirstFailures::default();
    after.report(SERVICE, "no space", at(9000));
    after.resume(FirstFailures::parse(&before.to_text()).expect("valid"), at(9001).ms);
    for second in (9001..20_000).step_by(60) {
        after.prolong(SERVICE, at(second).ms);
        round(&mut after, second, &[]);
    }
    [20_000, 20_010].into_iter().for_each(|it| round(&mut after, it, &[(SERVICE, "no space")]));
    assert_eq!((kept(&after), after.revision()), (vec!["0 no space".into()], 0));
}

#[test]
fn second_fault_has_its_own_first_failure_and_ended_fault_expires() {
    let mut failures = FirstFailures::default();
    for start in [0, 1000] {
        round(&mut failures, start, &[(SERVICE, "no space")]);
        round(&mut failures, start + 10, &[(SERVICE, "no space")]);
        round(&mut failures, start + 10 + QUIET_S, &[]);
    }
    assert_eq!(kept(&failures), ["0 no space", "1000 no space"]);
    round(&mut failures, RETENTION_S as u64 + 1000, &[]);
    assert_eq!(kept(&failures), ["1000 no space"]);
}

#[test]
fn many_faults_are_bounded_and_do_not_displace_a_long_one() {
    let mut failures = FirstFailures::default();
    for second in (0..3600).step_by(10) {
        round(&mut failures, second, &[(SERVICE, "long")]);
    }
    for start in (4000..50_000).step_by(1000) {
        round(&mut failures, start, &[]);
        [1, 11].into_iter().for_each(|it| round(&mut failures, start + it, &[(SERVICE, "short")]));
    }
    let subjects = Vec::from_iter((0..50).map(|number| number.to_string()));
    let mut errors = Vec::from_iter(subjects.iter().map(|subject| (subject.as_str(), "error")));
    errors.push((SERVICE, "latest"));
    round(&mut failures, 60_000, &[]);
    [60_001, 60_011].into_iter().for_each(|second| round(&mut failures, second, &errors));
    let stored = kept(&failures);
    assert_eq!(stored.len(), ENDED_MAX + CURRENT_MAX + 1);
    assert_eq!([&stored[0], &stored[stored.len() - 1]], ["0 long", "60001 latest"]);
}

fn journal(seconds: std::ops::Range<u64>, cause: &str) -> Records {
    let record = |second| {
        json!({"seq": second, "from": "a", "to": "b", "cause": format!("{cause} {second};"),
            "knowledge": {}, "at_wall": at(second).wall})
    };
    [("node".into(), seconds.map(record).collect())].into()
}

#[test]
fn later_dump_shows_first_failure_and_its_history_without_former_secret() {
    let error = "fetch ended with exit code 1: marzipan has expired";
    let mut failures = FirstFailures::default();
    [100, 110].into_iter().for_each(|second| failures.report(SERVICE, error, at(second)));
    let mut friday = json!({"node": "n1", "machines": [], "config": {"postgresql":
        {"create_replica_methods": [{"name": "m", "command": "fetch -k marzipan"}]}}});
    let line = LogLine { at: at(99).wall, text: "redo starts".into(), ..LogLine::default() };
    add_logs(&mut friday, Logs { postgresql: vec![line], ..Logs::default() });
    let due = &failures.due()[0];
    failures.keep(due, due.select_excerpt(&friday, &journal(0..200, error)));
    let mut monday = json!({"node": "n1", "machines": [], "logs": {}});
    add_journal(&mut monday, journal(120..300, "retry"));
    failures.add_to(&mut monday);
    let shown = text(&monday);
    let first = "n1 first failure: fetch ended with exit code 1: <secret> has expired\n";
    assert!(shown.contains(&format!("Lasting faults\n  {} {first}", at(100).wall)), "{shown}");
    assert!(shown.contains("redo starts") && !monday.to_string().contains("marzipan"), "{shown}");
    let count = |second: u64| shown.matches(&format!(" {second};")).count();
    assert_eq!([50, 51, 100, 120].map(count), [0, 1, 1, 1], "{shown}");
}
