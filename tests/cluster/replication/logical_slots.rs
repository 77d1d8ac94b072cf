//! Tests logical decoding consumers and the WAL that slots retain.
use std::collections::BTreeSet;
use std::fs;
use std::time::Duration;

use serde_json::json;

use crate::admin::single_node::single_node_spec;
use crate::harness::cluster::{Cluster, Node, Spec, major_version, wait_until};
use crate::harness::sql::Sql;

/// Consumes and confirms the slot's pending changes. A pgoutput Insert is `I`, the relation (4
/// bytes), `N`, the column count (2 bytes), and per column `t`, its length (4 bytes) and its text.
fn consume(cluster: &Cluster, seen: &mut BTreeSet<u64>) {
    let changes = "SELECT convert_from(substring(data from 14 for get_byte(data, 12)), 'UTF8') \
        FROM pg_logical_slot_get_binary_changes('cdc', NULL, NULL, 'proto_version', '1', \
            'publication_names', 'everything') WHERE get_byte(data, 0) = ascii('I')";
    let at = cluster.address(cluster.leader());
    // Use a long timeout, because changes consumed by a timed-out query would be missing later.
    let leader = Sql::connect(&at.host, at.postgresql, Duration::from_secs(90))
        .expect("connect to the leader");
    let rows = leader.column(changes).expect("the slot exists");
    seen.extend(rows.iter().flatten().filter_map(|id| id.parse::<u64>().ok()));
}

fn is_ready(cluster: &Cluster, k: usize) -> bool {
    let state_text = fs::read_to_string(cluster.nodes[k].state().join("postgresql/logical_slots"));
    state_text.is_ok_and(|state_text| state_text.contains("\"ready\":true"))
}

/// Returns true if PostgreSQL synchronizes the slot copies itself, which it does from version 17.
pub fn postgres_syncs_slots(node: &Node) -> bool {
    let version = node.sql("SHOW server_version_num").expect("the server responds");
    version.parse::<u32>().expect("a number") >= 170_000
}

fn assert_slots_synced_by_postgres(cluster: &Cluster, leader: usize) {
    let has = |k: usize, what: &str| {
        let slot = format!("SELECT {what} FROM pg_replication_slots WHERE slot_name = 'cdc'");
        cluster.nodes[k].sql(&slot).as_deref() == Some("t")
    };
    if postgres_syncs_slots(&cluster.nodes[leader]) {
        assert!(has(leader, "failover"), "the slot was created as a failover slot");
        wait_until("copies of the slot", 60, || {
            cluster.others(leader).into_iter().all(|k| has(k, "synced"))
        });
        let others = cluster.others(leader).into_iter();
        let mut awaited: Vec<String> = others.map(|k| cluster.nodes[k].name.clone()).collect();
        awaited.sort();
        let awaited = Some(awaited.join(", "));
        wait_until("consumers to be held back until the replicas have the WAL", 60, || {
            cluster.nodes[leader].sql("SHOW synchronized_standby_slots") == awaited
        });
    }
}

/// The consumer receives every row regardless of the leader. The leader changes alternately by
/// switchover and by `kill -9`.
/// Spec: SL-20, SL-21, SL-22, SL-24, SL-40, SL-45.
#[test]
fn logical_consumer_continues_on_next_leader() {
    let slot = json!({"cdc": {"type": "logical", "database": "postgres", "plugin": "pgoutput"}});
    let file = json!({"bootstrap": {"dcs": {"slots": slot}}});
    let Some(mut cluster) = Cluster::start_all(Spec { file, ..Spec::default() }) else { return };
    let first = &cluster.nodes[cluster.leader()];
    first.column("CREATE PUBLICATION everything FOR TABLE acked").expect("made");
    let slot = "SELECT slot_name FROM pg_replication_slots WHERE slot_name = 'cdc'";
    wait_until("the slot", 30, || first.sql(slot).is_some());
    let (mut written, mut seen) = (BTreeSet::new(), BTreeSet::new());
    for round in 0..3_u64 {
        let leader = cluster.leader();
        // A slot copy starts at its replica's WAL position, so it is not ready until the consumer
        // has reached that position.
        wait_until("the slot copies to be ready for a consumer", 90, || {
            cluster.nodes[leader].column("CHECKPOINT");
            consume(&cluster, &mut seen);
            cluster.others(leader).into_iter().all(|k| is_ready(&cluster, k))
        });
        assert_slots_synced_by_postgres(&cluster, leader);
        let (first, last) = (round * 100, round * 100 + 49);
        let insert = |from, to| format!("INSERT INTO acked SELECT generate_series({from}, {to})");
        cluster.nodes[leader].column(&insert(first, last)).expect("a leader");
        consume(&cluster, &mut seen);
        cluster.nodes[leader].column(&insert(last + 1, last + 50)).expect("a leader");
        written.extend(first..=last + 50);
        cluster.wait_rows_on_all_nodes(&written);
        if round % 2 == 0 {
            cluster.switch_over();
        } else {
            cluster.nodes[leader].kill();
            cluster.wait_writable(30);
            cluster.start(leader);
        }
        cluster.wait_settled(60);
        consume(&cluster, &mut seen);
        assert_eq!(seen, written, "round {round}: the consumer missed changes");
    }
}

/// The consumer is idle until the first switchover. Only the failover leaves a gap in the WAL.
#[test]
fn undeclared_slot_survives_changes_of_primary_until_it_is_dropped() {
    let dcs = json!({"postgresql": {"parameters": {"wal_level": "logical"}},
        "ignore_slots": [{"name": "ignored"}]});
    let file = json!({"bootstrap": {"dcs": dcs}});
    let spec = Spec { file, ..Spec::default() }.in_default_mode();
    let Some(mut cluster) = Cluster::start_all(spec) else { return };
    let run =
        |cluster: &Cluster, sql: &str| cluster.nodes[cluster.leader()].column(sql).expect(sql);
    run(&cluster, "CREATE PUBLICATION everything FOR TABLE acked");
    for name in ["cdc", "ignored", "pg_1_sync_2_3"] {
        run(&cluster, &format!("SELECT pg_create_logical_replication_slot('{name}', 'pgoutput')"));
    }
    let have = |cluster: &Cluster, nodes: Vec<usize>, names: &str| {
        let query = "SELECT coalesce(string_agg(slot_name, ' '), '') FROM pg_replication_slots \
                     WHERE slot_type = 'logical' AND slot_name <> 'ignored'";
        nodes.into_iter().all(|k| cluster.nodes[k].sql(query).as_deref() == Some(names))
    };
    let position = |cluster: &Cluster| -> u64 {
        let bytes =
            cluster.nodes[cluster.leader()].sql("SELECT (pg_current_wal_lsn() - '0/0')::text");
        bytes.and_then(|text| text.parse().ok()).expect("a position")
    };
    let mut seen = BTreeSet::new();
    for row in 1..=2_u64 {
        let leader = cluster.leader();
        wait_until("the copies to be ready", 90, || {
            let others = cluster.others(leader);
            others.iter().all(|k| is_ready(&cluster, *k)) && have(&cluster, others, "cdc")
        });
        cluster.wait_settled(60);
        run(&cluster, &format!("INSERT INTO acked VALUES ({row})"));
        cluster.wait_rows_on_all_nodes(&(1..=row).collect());
        let before = position(&cluster);
        if row == 1 {
            cluster.switch_over();
        } else {
            cluster.nodes[leader].kill();
            cluster.wait_writable(30);
            cluster.start(leader);
        }
        cluster.wait_settled(60);
        let gaps: usize = cluster.nodes.iter().map(|it| it.log_count("skipped the WAL")).sum();
        assert_eq!(gaps, usize::from(row == 2));
        assert!(row == 1 || position(&cluster) >= before + (16 << 20));
        consume(&cluster, &mut seen);
        assert_eq!(seen, (1..=row).collect());
    }
    let leader = cluster.leader();
    wait_until("all copies", 90, || have(&cluster, cluster.others(leader), "cdc"));
    run(&cluster, "SELECT pg_drop_replication_slot('cdc')");
    wait_until("the copies to be dropped", 30, || have(&cluster, cluster.numbers(), ""));
}

/// The cluster has no permanent logical slot. The consumer is idle between the switchovers, so
/// PostgreSQL could not replace a copy that was dropped.
#[test]
fn subscription_slot_with_idle_consumer_survives_switchover_and_return() {
    // From version 19 on, a logical slot needs no change of `wal_level` on any member.
    let level = if major_version() >= Some(19) { "replica" } else { "logical" };
    let postgresql = json!({"parameters": {"wal_level": level}});
    let file = json!({"bootstrap": {"dcs": {"postgresql": postgresql}}});
    let Some(cluster) = Cluster::start_all(Spec { file, ..Spec::steady() }) else { return };
    let first = cluster.leader();
    let primary = &cluster.nodes[first];
    if !postgres_syncs_slots(primary) {
        return eprintln!("not applicable: failover slots need PostgreSQL 17");
    }
    primary.column("CREATE PUBLICATION everything FOR TABLE acked").expect("created");
    let create = "SELECT pg_create_logical_replication_slot('cdc', 'pgoutput', failover => true)";
    primary.column(create).expect("created");
    let second = cluster.others(first)[0];
    let synced = "SELECT slot_name FROM pg_replication_slots WHERE synced AND NOT temporary";
    let mut seen = BTreeSet::new();
    wait_until("a synchronized copy", 90, || {
        primary.column("SELECT txid_current(), pg_log_standby_snapshot()");
        consume(&cluster, &mut seen);
        cluster.nodes[second].sql(synced).is_some()
    });
    for (row, candidate) in [(1, second), (2, first)] {
        let leader = cluster.leader();
        cluster.nodes[leader].column(&format!("INSERT INTO acked VALUES ({row})")).expect("a row");
        let name = cluster.nodes[candidate].name.as_str();
        let (code, output) =
            cluster.ctl(leader, &["switchover", "e2e", "--candidate", name, "--force"]);
        assert_eq!(code, 0, "{output}");
        assert_eq!(cluster.wait_settled(60), candidate);
        assert_eq!(cluster.nodes[leader].sql("SHOW wal_level").as_deref(), Some(level));
    }
    consume(&cluster, &mut seen);
    assert_eq!(seen, BTreeSet::from([1, 2]));
}

/// Each slot that cannot be created is logged with the reason, and the remaining slots are still
/// created.
/// Spec: SL-20.
#[test]
fn failed_slot_creation_does_not_block_other_slots() {
    let slot = |database: &str, plugin: &str| json!({"type": "logical", "database": database, "plugin": plugin});
    let slots = json!({"a": slot("nowhere", "pgoutput"), "b": slot("postgres", "nothing"),
        "c": slot("postgres", "pgoutput")});
    let file = json!({"bootstrap": {"dcs": {"slots": slots}}});
    let Some(cluster) = Cluster::start_all(single_node_spec(file)) else { return };
    let node = &cluster.nodes[0];
    let names = "SELECT string_agg(slot_name, ' ') FROM pg_replication_slots";
    wait_until("the third slot", 20, || node.sql(names).as_deref() == Some("c"));
    for message in ["could not create slots.a: ", "could not create slots.b: "] {
        wait_until(message, 10, || node.log_count(message) > 0);
        wait_until("the doctor's finding", 10, || {
            cluster.ctl(0, &["doctor", "-f", "json"]).1.contains(message)
        });
    }
}

/// Two kinds of unused slots would otherwise fill the leader's disk: the slot of a member that
/// streams from another member, and a slot with the leader's own name.
/// Spec: SL-4, SL-9, SL-42, TG-10.
#[test]
fn slots_do_not_retain_unneeded_wal() {
    let slots = json!({"n1": 0, "n2": 0, "n3": 0, "tool": 0});
    let file = json!({"bootstrap": {"dcs": {"slots": slots}}});
    let Some(cluster) = Cluster::start_all(Spec { file, ..Spec::steady() }) else { return };
    let leader = cluster.leader();
    let (upstream, downstream) = (cluster.others(leader)[0], cluster.others(leader)[1]);
    let name = |k: usize| cluster.nodes[k].name.clone();
    cluster.edit(downstream, &json!({"tags": {"replicatefrom": name(upstream)}}));
    let (code, output) = cluster.ctl(downstream, &["reload", "e2e", &name(downstream), "--force"]);
    assert_eq!(code, 0, "{output}");
    let streams = "SELECT string_agg(application_name, ' ') FROM pg_stat_replication";
    wait_until("cascading replication", 60, || {
        cluster.nodes[upstream].sql(streams) == Some(name(downstream))
    });
    wait_until("one stream", 60, || cluster.nodes[leader].sql(streams) == Some(name(upstream)));
    for _ in 0..3 {
        cluster.nodes[leader].column("INSERT INTO acked SELECT generate_series(1, 1000)");
        cluster.nodes[leader].column("SELECT pg_switch_wal()");
    }
    let retained_bytes = |slot: &str| {
        let text = cluster.nodes[leader].sql(&format!(
            "SELECT (SELECT flush_lsn FROM pg_stat_replication) - restart_lsn \
             FROM pg_replication_slots WHERE slot_name = '{slot}'"
        ));
        text.and_then(|text| text.parse::<i64>().ok())
    };
    let member = name(downstream);
    wait_until("the downstream member's slot to advance", 20, || {
        retained_bytes(&member).is_some_and(|n| n <= 0)
    });
    assert!(
        retained_bytes("tool").is_some_and(|n| n > 0),
        "the permanent slot retains WAL for its consumer"
    );
    let names = "SELECT string_agg(slot_name, ' ' ORDER BY slot_name) FROM pg_replication_slots";
    for k in cluster.numbers() {
        let mut wanted: Vec<String> = cluster.others(k).into_iter().map(name).collect();
        wanted.push("tool".into());
        wanted.sort();
        let wanted = wanted.join(" ");
        let has = || cluster.nodes[k].sql(names).as_ref() == Some(&wanted);
        wait_until(&format!("{} to have {wanted} and none for itself", name(k)), 20, has);
    }
}
