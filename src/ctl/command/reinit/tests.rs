use clap::Parser;

use super::*;
use crate::ctl::args::{Arguments, Task};
use crate::ctl::testing;

fn build(state: &str, machine: &str, seq: u64, build: Value) -> Value {
    json!({"state": state, "build": build,
        "machine": {"state": machine, "transitions": [{"seq": seq, "cause": "disk full"}]}})
}

/// An option that is not given is omitted, so that the member's configuration applies.
#[test]
fn request_contains_only_given_options() {
    let sent = |args: &str| {
        let args = format!("ctl reinit c a {args}");
        let task =
            Arguments::try_parse_from(args.split_whitespace()).expect("valid arguments").task;
        let Task::Reinit(reinit) = task else { panic!("{args}") };
        request(&reinit, reinit.force)
    };
    assert_eq!(sent(""), json!({"force": false, "from_leader": false}));
    let all = json!({"force": true, "from_leader": false, "method": "m", "source": "b", "keep_data": true});
    assert_eq!(sent("--force --method m --source b --keep-data"), all);
}

#[test]
fn running_before_build_starts_is_not_done() {
    let before = build("running", "streaming", 7, Value::Null);
    assert_eq!(stage(&before, Some(&before), false), Stage::NotStarted);
    let copying = build("creating replica", "copying", 9, json!({"phase": "copying"}));
    assert_eq!(stage(&copying, Some(&before), false), Stage::Running);
    let starting = build("starting", "watching", 12, Value::Null);
    assert_eq!(stage(&starting, Some(&before), true), Stage::Running);
    let done = build("running", "streaming", 14, Value::Null);
    assert_eq!(stage(&done, Some(&before), true), Stage::Done);
}

/// Spec: RI-5.
#[test]
fn failed_build_reports_reason() {
    let before = build("running", "streaming", 7, Value::Null);
    let phase = json!({"phase": "backing off", "problem": "disk full", "next_attempt_s": 5});
    let failed = build("creating replica", "backing_off", 9, phase);
    let Stage::Failed(why) = stage(&failed, Some(&before), true) else {
        panic!("expected a failed stage")
    };
    assert!(why.starts_with("disk full; the member retries in 5 s"), "{why}");
    let phase = json!({"phase": "waiting to start", "problem": "port in use", "next_attempt_s": 5});
    let waits = build("stopped", "waiting_to_start", 9, phase);
    let Stage::Failed(why) = stage(&waits, Some(&before), true) else {
        panic!("expected a failed stage")
    };
    assert!(why.starts_with("port in use; the member retries in 5 s"), "{why}");
    let cancelled = build("stopped", "cancelled", 9, Value::Null);
    let why = Stage::Failed("it was cancelled".into());
    assert_eq!(stage(&cancelled, Some(&before), true), why);
    // A failure from before the request does not belong to this build.
    assert_eq!(stage(&failed, Some(&failed), false), Stage::Running);
}

#[test]
fn same_sequence_number_at_later_time_is_a_new_run() {
    let at = |at: u64| {
        let mut one = build("running", "streaming", 8, Value::Null);
        one["machine"]["transitions"][0]["at"] = at.into();
        one
    };
    assert_eq!(stage(&at(2000), Some(&at(1000)), false), Stage::Done);
}

#[test]
fn one_failed_member_fails_the_command() {
    let mut polls = 0;
    let client = testing::client(move |request_text| {
        if !request_text.starts_with("GET /replica-build ") {
            let at = request_text.lines().find_map(|line| line.split_once("ost: "));
            let row = |name: &str| json!({"name": name, "api_url": at.map(|(_, at)| at)});
            return Some(json!([row("a"), row("b")]));
        }
        polls += 1;
        // The first two polls precede the reinitialize requests.
        let machine = if polls == 3 { "cancelled" } else { "streaming" };
        Some(build("running", machine, polls, Value::Null))
    });
    let task = Reinit {
        cluster: None,
        members: vec!["a".into(), "b".into()],
        force: true,
        from_leader: false,
        method: None,
        source: None,
        keep_data: false,
        cancel: false,
        wait: true,
        dry_run: false,
    };
    assert_eq!(reinit(&client, &task), Err("Not every member was reinitialized".into()));
}

#[test]
fn rebuilding_last_standbys_in_strict_mode_is_warned_about() {
    let warns = |is_strict: bool, (state, nosync): (&str, bool), names: &[&str]| {
        let config = json!({"synchronous_mode": true, "synchronous_mode_strict": is_strict});
        let client = testing::client(move |_| Some(config.clone()));
        let cluster: Cluster = testing::typed(&json!({"members": [
            {"name": "a", "api_url": "http://127.0.0.1:1", "role": "leader", "state": "running"},
            {"name": "b", "api_url": "http://127.0.0.1:1", "state": "streaming"},
            {"name": "c", "api_url": "http://127.0.0.1:1", "state": state,
                "tags": {"nosync": nosync}},
        ]}));
        let mut list = select::all(&cluster);
        list.retain(|member| names.contains(&member.name.as_str()));
        blocked_commits(&client, &cluster, &list).is_some_and(|it| it.contains("would block"))
    };
    assert!(warns(true, ("stopped", false), &["b"]) && warns(true, ("streaming", true), &["b"]));
    assert!(warns(true, ("streaming", false), &["b", "c"]));
    assert!(!warns(true, ("streaming", false), &["b"]) && !warns(true, ("stopped", false), &["c"]));
    assert!(!warns(false, ("stopped", false), &["b"]));
}
