//! Tests the slots that Surus adds to or removes from the data directory of a standby.
use surus_host::postgres::Server;
use surus_host::postgres::conf::files::{ConfFiles, Signal};
use surus_host::postgres::postmaster::start::Ready;
use surus_pure::config::Decoding;
use surus_pure::operation::StopMode;
use surus_pure::postgres::slot::reserved_slot;
use surus_pure::postgres::version::Feature;

use crate::harness::*;

fn decoding(server: &Server, upstream: Option<&Server>) -> ConfFiles {
    let mut files = files(server, upstream);
    files.arguments.push("--wal_level=logical".into());
    files
}

/// Consumes the slot's changes and returns the number of rows.
async fn consume(server: &Server) -> u32 {
    let rows = "SELECT count(*) FROM pg_logical_slot_get_changes('cdc', NULL, NULL) \
                WHERE data LIKE 'table public.t:%'";
    sql(server, rows).await.and_then(|count| count.parse().ok()).expect("a number")
}

/// One transaction was in progress at the slot's start and has finished. A second one started later
/// and is still open. If the copied slot did not know about them, its consumer would receive
/// nothing until both had finished.
/// Spec: SL-21.
#[tokio::test]
async fn copied_slot_misses_no_changes_with_long_transactions() {
    let Some(mut fixture) = Fixture::new() else { return };
    let one = fixture.primary("one").await;
    if one.version().await.expect("a version").has(Feature::FAILOVER_SLOTS) {
        return eprintln!("not applicable: this PostgreSQL version synchronizes slots itself");
    }
    one.stop(StopMode::Fast, Some(LONG)).await.expect("stop");
    one.start(&decoding(&one, None), LONG, Ready::ReadWrite).await.expect("start");
    sql(&one, "CREATE TABLE t (id int)").await;
    sql(&one, "CREATE TABLE other (id int)").await;
    let two = fixture.replica("two", &one).await;
    let of = Decoding { database: "postgres".into(), plugin: "test_decoding".into() };
    one.create_logical_slot("cdc", &of).await.expect("a slot");
    let other = Decoding { plugin: "unlisted".into(), ..of.clone() };
    let refusal =
        one.create_logical_slot("other", &other).await.expect_err("there is no such plugin");
    let has_list = session(&one).await.value("SHOW output_plugin_libraries").await.is_ok();
    assert_eq!(refusal.says("to the parameter output_plugin_libraries"), has_list, "{refusal}");

    let (first, second) = (session(&one).await, session(&one).await);
    let begin = "BEGIN; INSERT INTO public.other VALUES (1)";
    first.run(begin).await.expect("begun");
    one.checkpoint().await.expect("a checkpoint");
    first.run("COMMIT").await.expect("ended");
    second.run(begin).await.expect("begun");
    for _ in 0..2 {
        one.checkpoint().await.expect("a checkpoint");
        assert_eq!(consume(&one).await, 0);
    }

    let end = facts(&one).await.flush_lsn;
    facts_when(&two, |facts| facts.replay_lsn >= end).await;
    assert_eq!(two.stage_slot(&one.connection, "cdc").await, Ok(true));
    two.stop(StopMode::Fast, Some(LONG)).await.expect("stop");
    assert_eq!(two.install_slots(&["cdc".to_owned()], 10), Ok(vec!["cdc".to_owned()]));
    two.start(&decoding(&two, Some(&one)), LONG, Ready::Accepting).await.expect("start");

    sql(&one, "INSERT INTO t SELECT generate_series(1, 3)").await;
    let end = facts(&one).await.flush_lsn;
    facts_when(&two, |facts| facts.replay_lsn >= end).await;
    one.stop(StopMode::Immediate, None).await.expect("stop");
    two.promote(None, LONG).await.expect("promoted");
    sql(&two, "INSERT INTO t SELECT generate_series(4, 6)").await;
    assert_eq!(consume(&two).await, 6);
    let outdated = two.advance_logical_slot(&mut Default::default(), "cdc", "postgres", end).await;
    assert_eq!(outdated, Ok(()), "the consumer has moved the slot further");
}

/// The creation waits for an open transaction. The backend would keep the slot in use until then.
#[tokio::test]
async fn abandoned_statement_releases_its_slot() {
    let Some(mut fixture) = Fixture::new() else { return };
    let one = fixture.primary("one").await;
    one.stop(StopMode::Fast, Some(LONG)).await.expect("stop");
    one.start(&decoding(&one, None), LONG, Ready::ReadWrite).await.expect("start");
    let open = session(&one).await;
    open.run("BEGIN; SELECT txid_current()").await.expect("begun");
    let of = Decoding { database: "postgres".into(), plugin: "test_decoding".into() };
    tokio::select! {
        created = one.create_logical_slot("cdc", &of) => panic!("{created:?}"),
        _ = facts_when(&one, |facts| facts.slots.len() == 1) => {}
    }
    facts_when(&one, |facts| facts.slots.is_empty()).await;
}

#[tokio::test]
async fn slot_for_conflict_detection_exists_only_on_a_primary() {
    let Some(mut fixture) = Fixture::new() else { return };
    let one = fixture.primary("one").await;
    if reserved_slot(one.version().await.expect("a version")).is_none() {
        return eprintln!("not applicable: retain_dead_tuples needs PostgreSQL 19");
    }
    let subscribe = "CREATE SUBSCRIPTION s CONNECTION 'dbname=shop' PUBLICATION p \
                     WITH (connect = off, retain_dead_tuples)";
    sql(&one, subscribe).await;
    facts_when(&one, |facts| facts.slots.len() == 1).await;
    one.stop(StopMode::Fast, Some(LONG)).await.expect("stop");
    let standby = ConfFiles { signal: Signal::Standby, ..files(&one, None) };
    one.start(&standby, LONG, Ready::Accepting).await.expect("start");
    assert_eq!(facts(&one).await.slots, []);
    one.promote(None, LONG).await.expect("promoted");
    facts_when(&one, |facts| facts.slots.len() == 1).await;
}
