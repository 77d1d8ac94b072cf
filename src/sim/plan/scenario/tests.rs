use super::Scenario;

const VALID: &str = "scenario: x\nstory:\n  - {at_ms: 10000, fault: switchover}\n";

fn parse(text: &str) -> Scenario {
    Scenario::parse(text, &mut Vec::new()).unwrap_or_else(|error| panic!("{text}: {error}"))
}

#[test]
fn scenario_round_trips() {
    let text = format!("{VALID}  - {{at_ms: 12000, expect: {{leader: another, lost: 0}}}}\n");
    let one = parse(&text);
    let two = parse(&one.text());
    assert_eq!((one.plan, one.expects), (two.plan, two.expects));
}

#[test]
fn quoted_number_is_a_number() {
    assert_eq!(parse(&VALID.replace("10000", "'10000'")).plan, parse(VALID).plan);
}

#[test]
fn long_steps_round_trip() {
    let step = "{at_ms: 1, step: base_backup, ms: 9000, progress_ms: 5}";
    let text = format!("{VALID}long_steps:\n  - {step}\n");
    let one = parse(&text);
    let two = parse(&one.text());
    assert_eq!((one.plan.long_steps.len(), &one.plan), (1, &two.plan));
}

#[test]
fn parse_errors_have_line_and_column() {
    for (text, expected) in [
        ("scenario: x\nstory:\n  - {at_ms: 1, fault: swichover}\n", "line 3 column 23"),
        ("scenario: x\nstory:\n  - {at_ms: 1}\n", "line 3 column 5: neither"),
        (
            "scenario: x\nstory:\n  - {at_ms: 1, fault: {freeze: {target: n12, ms: 4}}}\n",
            "n0 to n2",
        ),
        (
            "scenario: x\nstory:\n  - {at_ms: 1, fault: {freeze: {target: me, ms: 4}}}\n",
            "`me` is not a valid target",
        ),
        ("scenario: x\ncluster: {nods: 3}\nstory: []\n", "nods"),
        ("scenario: [\n", "line 1 column 11"),
    ] {
        let error = Scenario::parse(text, &mut Vec::new()).expect_err(text);
        assert!(error.says(expected) && error.says("line"), "{text}: {error}");
        assert_eq!(error.to_string().lines().count(), 1, "{error}");
    }
}

#[test]
fn faults_end_after_the_last_one_by_default() {
    let text = format!("{VALID}  - {{at_ms: 90000, fault: switchover}}\n");
    let scenario = parse(&text);
    assert_eq!(scenario.run(false, &mut Vec::new()).expect("every promise holds").promotions, 3);
}

fn heal_at_and_warnings(cluster: &str, fault: &str) -> (u64, String) {
    let text = format!(
        "scenario: x\ncluster: {{{cluster}}}\nstory:\n- {{at_ms: 51000, fault: {{{fault}}}}}\n\
         - {{at_ms: 90000, expect: {{lost: 0}}}}\n"
    );
    let mut warnings = Vec::new();
    let scenario = Scenario::parse(&text, &mut warnings).expect(&text);
    (scenario.plan.heal_at, warnings.join("\n"))
}

#[test]
fn default_heal_at_cuts_no_fault_short() {
    for (fault, expected) in [
        ("isolate: {target: leader, ms: 1000}", 60_000),
        ("isolate: {target: leader, ms: 120000}", 171_000),
        ("kill_daemon: {target: n1, back_ms: 20000}", 71_000),
        ("fail_operations: {target: n1, count: 99}", 90_001),
        ("fail_step: {target: n1, step: replica_build.copying}", 90_001),
        ("hang_step: {target: any, step: replica_build.copying, ms: 30000}", 81_000),
        ("pause: {ms: 999999999999}", 3_690_001),
    ] {
        assert_eq!(heal_at_and_warnings("", fault), (expected, String::new()), "{fault}");
    }
}

#[test]
fn settings_that_do_not_apply_as_written_cause_warnings() {
    for (cluster, heal_at, expected) in [
        ("heal_at: 60000", 60_000, "cuts the fault at 51000 ms short"),
        ("config: {syncronous_mode: true}", 71_000, "did you mean `synchronous_mode`"),
        ("config: {synchronous_mode: quorom}", 71_000, "must be on, off or quorum"),
    ] {
        let found = heal_at_and_warnings(cluster, "pause: {ms: 20000}");
        assert!(found.0 == heal_at && found.1.contains(expected), "{cluster}: {found:?}");
    }
}

#[test]
fn yaml_tag_can_name_fault() {
    let with = |fault| {
        let text = format!("{VALID}  - {{at_ms: 20000, fault: {fault}}}\n");
        parse(&text).plan.faults
    };
    assert_eq!(with("!freeze {target: n1, ms: 5}"), with("{freeze: {target: n1, ms: 5}}"));
}

#[test]
fn failed_expectation_is_reported() {
    let text = format!("{VALID}  - {{at_ms: 20000, expect: {{leader: same}}}}\n");
    let text = text.replace("story:\n", "story:\n  - {at_ms: 9000, expect: {leader: some}}\n");
    let failure = parse(&text).run(false, &mut Vec::new()).expect_err("the leader changed");
    assert!(failure.violation.what.contains("not same"), "{failure}");
}

#[test]
fn error_for_a_wrong_name_lists_the_right_ones() {
    let fails = |target: &str, step: &str| {
        format!("fault: {{fail_step: {{target: {target}, step: {step}}}}}")
    };
    for (moment, expected) in [
        (fails("n0", "copying"), "one of the flows node, cluster_init, bootstrap, replica_build"),
        (fails("n0", "replica_build.copy"), "the steps of replica_build are checking, clearing"),
        (fails("n0", "replica_build.backing_off"), "is not a step"),
        (fails("n0", "cluster_init.bootstrapping"), "are arming, adopting, identifying"),
        (fails("n0", "standby.replicating"), "standby has no steps"),
        (fails("all", "bootstrap.creating"), "use any, leader, arbiter"),
        (fails("n3", "bootstrap.creating"), "n0 to n2"),
        ("fault: {hang_step: {target: n0, state: x}}".into(), "`target`, `step`, `count`, `ms`"),
        ("fault: fail_step".into(), "written as {key: value}"),
        ("fault: {pause: {ms: 30s}}".into(), "a whole number without a unit"),
        ("fault: {fail_steps: {}}".into(), "exceed_limits, fail_operations, fail_step"),
        ("expect: {states: {n0: bootstrap.done}}".into(), "the states of bootstrap are creating"),
        ("expect: {states: {pg1: node.leading}}".into(), "n0, n1, n2, leader, arbiter, any"),
        ("expect: {standby_leader: any}".into(), "n2, some, none, same, another"),
        ("expect: {upstreams: {n0: remote}}".into(), "n0, n1, n2, other_site"),
    ] {
        let text = format!("scenario: x\nstory:\n  - {{at_ms: 1, {moment}}}\n");
        let error = Scenario::parse(&text, &mut Vec::new()).expect_err(&text);
        assert!(error.says(expected) && error.says("line 3"), "{moment}: {error}");
    }
}

#[test]
fn faults_of_steps_and_sites_round_trip() {
    let text = format!(
        "{VALID}  - {{at_ms: 11000, fault: promote_cluster}}\n  \
         - {{at_ms: 12000, fault: {{fail_step: {{target: any, step: bootstrap.sealing}}}}}}\n  \
         - {{at_ms: 13000, expect: {{standby_leader: some, states: {{n0: node.leading}}}}}}\n"
    );
    let one = parse(&text);
    let two = parse(&one.text());
    assert_eq!((one.plan, one.expects), (two.plan, two.expects));
}

#[test]
fn unmet_expectation_describes_what_was_found() {
    let cluster = "cluster: {nodes: 1, config: {standby_cluster: {host: remote}}}";
    for (expect, expected) in [
        ("states: {n0: standby_leader.comparing}", "n0 is in node.standby_leading, standby_leader"),
        ("states: {any: cluster_init.failed}", "expected cluster_init.failed on any member"),
        ("standby_leader: none", "the standby leader is n0, not none"),
        ("upstreams: {n0: n0}", "found other_site"),
        ("upstreams: {n0: n18446744073709551615}, well: false", "unexpectedly healthy"),
    ] {
        let text =
            format!("scenario: x\n{cluster}\nstory: [{{at_ms: 15000, expect: {{{expect}}}}}]");
        let failure = parse(&text).run(false, &mut Vec::new()).expect_err(expect);
        assert!(failure.violation.what.contains(expected), "{failure}");
    }
}

#[test]
fn fault_without_an_effect_causes_a_warning() {
    let text = "scenario: x\ncluster: {nodes: 1, heal_at: 9000}\nstory:\n\
                - {at_ms: 0, fault: {fail_step: {target: n0, step: replica_build.copying}}}\n\
                - {at_ms: 0, fault: {hang_step: {target: n0, step: bootstrap.sealing, ms: 7000}}}\n\
                - {at_ms: 0, fault: promote_cluster}\n";
    let mut warnings = Vec::new();
    let scenario = Scenario::parse(text, &mut warnings).expect("the scenario parses");
    scenario.run(false, &mut warnings).expect("every promise holds");
    assert_eq!(warnings.len(), 2, "{warnings:?}");
    assert!(warnings[0].starts_with("line 6 column 3: the fault needs another site"));
    assert!(warnings[1].starts_with("replica_build.copying did not run on n0"));
}

fn with_expected_loss(lost: &str) -> String {
    format!(
        "scenario: x\ncluster: {{config: {{synchronous_mode: false}}}}\nstory:\n\
         - {{at_ms: 10000, fault: {{isolate: {{target: leader, ms: 30000}}}}}}\n\
         - {{at_ms: 39000, expect: {{lost: {lost}}}}}\n"
    )
}

#[test]
fn lost_commits_are_compared_with_a_range() {
    for (lost, failure) in [
        ("{min: 1}", None),
        ("{min: 1, max: 100000}", None),
        ("{max: 1}", Some("expected 0 to 1")),
        ("{min: 100000}", Some("expected at least 100000")),
        ("'0'", Some("expected 0")),
    ] {
        let scenario = parse(&with_expected_loss(lost));
        assert_eq!(parse(&scenario.text()).expects, scenario.expects);
        let error = scenario.run(false, &mut Vec::new()).err().map(|it| format!("{it:?}"));
        assert_eq!(error.is_some(), failure.is_some(), "{lost}: {error:?}");
        assert!(error.zip(failure).is_none_or(|(error, words)| error.contains(words)), "{lost}");
    }
}

#[test]
fn invalid_range_is_refused() {
    for (lost, words) in [
        ("{}", "needs `min` or `max`"),
        ("{min: 2, max: 1}", "greater than"),
        ("{least: 1}", "least"),
        ("some", "a range such as"),
        ("-1", "a range such as"),
    ] {
        let error = Scenario::parse(&with_expected_loss(lost), &mut Vec::new()).expect_err(lost);
        assert!(error.says(words) && error.says("line 5"), "{error}");
    }
}
