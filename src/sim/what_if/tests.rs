use serde_json::{Value, json};

use super::action::parse;
use super::{Dumped, assumptions, parsed, report, settings, settled, simulate, single_failures};
use surus_pure::cluster::facts::sql::SqlFacts;
use surus_pure::cluster::facts::{DataDirectory, Facts};
use surus_pure::cluster::state::{ClusterState, Initialize, Lease, Member, Purpose};
use surus_pure::postgres::state::PgState;
use surus_pure::postgres::wal::lsn::Lsn;

const SYSTEM_IDENTIFIER: &str = "7300000000000000001";
const END: u64 = 0x9000_0000;

/// Returns n1's dump of three members. n1 is the leader. n2 lags far behind, but would be chosen
/// next among equal candidates.
fn dump() -> Value {
    let mut cluster = ClusterState {
        applied: 90,
        epoch: 4,
        initialize: Initialize::Done { system_identifier: SYSTEM_IDENTIFIER.into() },
        config: Some(json!({"ttl": 5, "loop_wait": 1, "maximum_lag_on_failover": 1_048_576})),
        lease: Some(Lease::new(11, 4, 5000, Purpose::Lead)),
        ..ClusterState::default()
    };
    (cluster.status.timeline, cluster.status.optime) = (3, Lsn(END / 2));
    let mut reports = serde_json::Map::new();
    for (id, name, lag) in [(11, "n1", 0), (22, "n2", 2_000_000), (33, "n3", 0)] {
        cluster.members.insert(id, Member { name: name.into(), ..Member::default() });
        let at = Lsn(END - lag);
        let sql = SqlFacts {
            in_recovery: id != 11,
            system_identifier: SYSTEM_IDENTIFIER.into(),
            timeline: 3,
            flush_lsn: at,
            receive_lsn: at,
            replay_lsn: at,
            replication_state: (id != 11).then(|| "streaming".into()),
            ..SqlFacts::default()
        };
        let facts = Facts {
            raft_id: id,
            name: name.into(),
            has_postgres: true,
            state: PgState::Running,
            copy: id,
            sql: Some(sql),
            ..Facts::default()
        };
        reports.insert(id.to_string(), json!({"facts": facts, "heard_at": 99_000}));
    }
    let raft = json!({"cluster_id": "c", "id": 11, "term": 7, "voters": [11, 22, 33]});
    json!({"node": "n1", "now_ms": 100_000, "cluster": cluster, "raft": raft, "facts": reports})
}

/// Returns the notes and the report of one run.
fn predict(dump: &Value, texts: &[&str]) -> String {
    let dumped = Dumped::parse(&dump.to_string()).expect("the dump parses");
    let texts: Vec<String> = texts.iter().map(ToString::to_string).collect();
    let actions = parsed(&texts, &dumped).expect("the actions parse");
    let mut world = settled(&dumped, 0, false).expect("the simulated cluster settles");
    let result = simulate(&dumped, &mut world, &actions).expect("no promise is broken");
    format!("{}\n{}", assumptions(&dumped).join("\n"), report(&dumped, &[result]))
}

#[track_caller]
fn assert_predicts(dump: &Value, actions: &[&str], expected: &[&str]) {
    let text = predict(dump, actions);
    assert!(expected.iter().all(|words| text.contains(words)), "{expected:?}:\n{text}");
}

#[test]
fn lagging_member_does_not_become_leader() {
    for action in ["kill n1", "cut n1", "freeze host n1"] {
        assert_predicts(&dump(), &[action], &["n3 becomes the leader (", "on n1 survive: no"]);
    }
}

#[test]
fn leader_is_chosen_only_with_majority() {
    assert_predicts(&dump(), &["kill n1", "kill n2"], &["majority of the voters is unavailable"]);
    let actions = ["kill n1", "kill n2", "wait 20s", "start n1"];
    assert_predicts(&dump(), &actions, &["n1 remains the leader (", "on n1 survive: no"]);
}

#[test]
fn member_that_could_not_be_promoted_is_not_promoted() {
    let stopped = |data: DataDirectory| json!({"sql": null, "data": data});
    for (change, note) in [
        (stopped(DataDirectory::Empty), "n3 has no usable copy"),
        (stopped(DataDirectory::Broken { problem: String::new() }), "n3 has no usable copy"),
        (stopped(DataDirectory::Unknown), "n3 has no responding PostgreSQL"),
        (json!({"sql": {"system_identifier": "1"}}), "n3 has no usable copy"),
        (json!({"sql": {"timeline": 2}}), "n3 is not on the leader's timeline"),
        (json!({"sql": {"in_recovery": false}}), "n3 unexpectedly runs as a primary"),
        (json!({"disk_hangs": true}), "n3 cannot write"),
        (json!({"watchdog_failed": true}), "n3 requires a watchdog"),
        (json!({"pre_promote_failed": "noon"}), "n3 failed its pre_promote"),
        (json!({"leaving": true}), "n3 is treated as down"),
    ] {
        let mut dump = dump();
        merge(&mut dump["facts"]["33"]["facts"], change);
        assert_predicts(&dump, &["kill n1"], &[note, "no server accepts writes"]);
    }
}

#[test]
fn member_with_another_sort_order_does_not_become_leader() {
    let (mut dump, order) = (dump(), |hash| json!({"en": {"database": "postgres", "hash": hash}}));
    dump["cluster"]["sort_order"] = json!({"version": 1, "collations": order("old")});
    dump["facts"]["33"]["facts"]["sort_order"] = json!({"own": order("new")});
    assert_predicts(
        &dump,
        &["kill n1"],
        &["n3 sorts text differently", "no server accepts writes"],
    );
}

fn merge(value: &mut Value, change: Value) {
    match change {
        Value::Object(fields) if value.is_object() => {
            fields.into_iter().for_each(|(key, it)| merge(&mut value[key], it))
        }
        change => *value = change,
    }
}

#[test]
fn last_report_of_failed_member_is_not_trusted() {
    let silent = json!({"facts": {"33": {"heard_at": 90_000}}});
    let disconnected = json!({"raft": {"peers": [{"id": 33, "connected": false}]}});
    for change in [silent, disconnected] {
        let mut dump = dump();
        merge(&mut dump, change);
        assert_predicts(&dump, &["kill n2"], &["n3 is treated as down", "no server accepts"]);
    }
}

#[test]
fn dumps_of_all_members_show_a_failed_link() {
    let (mut first, mut third) = (dump(), dump());
    first["raft"]["peers"] = json!([{"id": 33, "connected": false}]);
    third["raft"]["id"] = 33.into();
    let all = json!({"dumps": [first, third]});
    assert_predicts(&all, &["kill n2"], &["n1 and n3 are not connected", "no server accepts"]);
}

#[test]
fn large_lag_is_compared_with_large_limit() {
    let mut dump = dump();
    dump["cluster"]["config"]["maximum_lag_on_failover"] = 100_000_000.into();
    dump["cluster"]["members"]["22"]["tags"] = json!({"nofailover": true});
    for (lag, outcome) in [(90_000_000, "WAL lost from before"), (110_000_000, "no server accepts")]
    {
        let position = json!({"receive_lsn": Lsn(END - lag), "replay_lsn": Lsn(END - lag)});
        merge(&mut dump["facts"]["33"]["facts"]["sql"], position);
        assert_predicts(&dump, &["kill n1"], &["n3 lags by", outcome]);
    }
}

#[test]
fn commits_that_wait_for_a_standby_are_an_outage() {
    let mut dump = dump();
    let strict = json!({"synchronous_mode": true, "synchronous_mode_strict": true});
    merge(&mut dump["cluster"]["config"], strict);
    assert_predicts(&dump, &["kill n3"], &["n1 remains the leader (", "survive: yes"]);
    dump["facts"]["22"]["facts"]["sql"]["replication_state"] = Value::Null;
    assert_predicts(&dump, &["kill n3"], &["n2 does not stream", "commits do not complete"]);
}

#[test]
fn sessions_survive_short_freeze_of_host() {
    let actions = ["freeze host n1", "wait 2s", "start n1"];
    assert_predicts(&dump(), &actions, &["not writable: 2.", "sessions on n1 survive: yes"]);
    assert_predicts(&dump(), &["kill postgres n1"], &["sessions on n1 survive: no"]);
}

#[test]
fn standby_cluster_gets_another_standby_leader() {
    let mut dump = dump();
    let section = crate::plan::standby_section();
    dump["cluster"]["standby"] = json!({"section": section});
    dump["cluster"]["config"]["standby_cluster"] = section;
    dump["facts"]["11"]["facts"]["sql"]["in_recovery"] = true.into();
    assert_predicts(&dump, &["kill n1"], &["n3 becomes the leader (", "without a leader: "]);
}

#[test]
fn log_lines_have_the_real_names() {
    let dumped = Dumped::parse(&dump().to_string()).expect("the dump parses");
    let mut world = settled(&dumped, 0, false).expect("the simulated cluster settles");
    let action = parse("kill n1", &dumped).expect("the action parses");
    simulate(&dumped, &mut world, &[action]).expect("no promise is broken");
    let log = world.ctx.last_lines(usize::MAX).join("\n");
    assert!(log.contains("-- kill n1\n") && log.contains("n1 the power is cut"), "{log}");
}

/// By vote count alone, any member could fail.
/// Spec: CON-19.
#[test]
fn single_failures_cover_members_zones_and_links() {
    let mut dump = dump();
    for (id, zone) in [("11", "a"), ("22", "b"), ("33", "b")] {
        dump["cluster"]["members"][id]["tags"] = json!({ "zone": zone });
    }
    let dumped = Dumped::parse(&dump.to_string()).expect("the dump parses");
    let failures = single_failures(&dumped);
    let described: Vec<String> = failures.iter().map(|failure| failure.join(", ")).collect();
    let wanted = [
        "kill n1",
        "kill n2",
        "kill n3",
        "kill n2, kill n3",
        "cut n1 n2",
        "cut n1 n3",
        "cut n2 n3",
        "cut n1",
    ];
    assert_eq!(described, wanted);
    assert_predicts(&dump, &["kill n2", "kill n3"], &["no server accepts writes"]);
}

#[test]
fn invalid_actions_and_dumps_are_reported() {
    let dumped = Dumped::parse(&dump().to_string()).expect("the dump parses");
    for (text, words) in [("kill n7", "the members are n1, n2, n3"), ("dance", "use `kill NAME`")] {
        let error = parse(text, &dumped).expect_err(text);
        assert!(error.says(words), "{error}");
    }
    let error = Dumped::parse("{").expect_err("the JSON is truncated");
    assert!(error.to_string().starts_with("line 1, column 1"), "{error}");
    let mut uninitialized = dump();
    uninitialized["cluster"]["initialize"] = json!("Absent");
    let error = Dumped::parse(&uninitialized.to_string()).expect_err("no cluster");
    assert!(error.says("not initialized"), "{error}");
}

/// Returns the result of isolating the leader of a cluster without lag, with these settings.
fn isolated(settings: &[&str]) -> super::RunResult {
    let mut dump = dump();
    let position = json!({"receive_lsn": Lsn(END), "replay_lsn": Lsn(END)});
    merge(&mut dump["facts"]["22"]["facts"]["sql"], position);
    let mut dumped = Dumped::parse(&dump.to_string()).expect("the dump parses");
    let settings = Vec::from_iter(settings.iter().map(ToString::to_string));
    settings::apply(&mut dumped, &settings).expect("the settings are valid");
    let action = parse("cut n1", &dumped).expect("the action parses");
    let mut world = settled(&dumped, 0, false).expect("the simulated cluster settles");
    simulate(&dumped, &mut world, &[action]).expect("no promise is broken")
}

#[test]
fn changed_setting_is_in_effect_before_the_first_action() {
    let (unchanged, quorum) = (isolated(&[]), isolated(&["synchronous_mode=quorum"]));
    assert!(unchanged.has_loss() && unchanged.outage_ms < 10_000);
    assert!(!quorum.has_loss() && quorum.is_available);
    // The isolated leader acknowledges commits until its lease ends.
    assert!(isolated(&["ttl=20"]).lost > 2 * unchanged.lost);
    assert!(isolated(&["ttl=2"]).lost < unchanged.lost / 2);
    assert_eq!(isolated(&["pause=true"]).leader, Some(0));
}

#[test]
fn setting_without_effect_is_refused() {
    for (setting, words) in [
        ("ttl", "KEY=VALUE"),
        ("tll=9", "tll"),
        ("synchronous_mode=maybe", "must be true, false or"),
        ("postgresql.parameters.fsync=off", "only a top-level key"),
    ] {
        let mut dumped = Dumped::parse(&dump().to_string()).expect("the dump parses");
        let error = settings::apply(&mut dumped, &[setting.into()]).expect_err(setting);
        assert!(error.says(words), "{error}");
    }
}
