//! Tests a standby that has received only a part of a new timeline's first segment.
use std::fs;

use surus_host::postgres::Server;
use surus_host::postgres::postmaster::start::Ready;
use surus_pure::operation::StopMode;
use surus_pure::postgres::wal::{DEFAULT_SEGMENT_BYTES, file_name};

use crate::harness::*;

/// Returns a running standby whose upstream was lost while it sent the first segment of timeline 2.
/// The standby has replayed timeline 1 up to the switch point, including the table `t`.
async fn interrupted_standby(fixture: &mut Fixture) -> Server {
    let primary = fixture.primary("one").await;
    let standby = fixture.replica("two", &primary).await;
    sql(&primary, "CREATE TABLE t AS SELECT generate_series(1, 10000) AS x").await;
    let written = facts(&primary).await.flush_lsn;
    facts_when(&standby, |facts| facts.replay_lsn >= written).await;
    primary.stop(StopMode::Fast, Some(LONG)).await.expect("stopped");
    let end = primary.control().await.expect("the control file is readable").checkpoint;
    let switch = facts_when(&standby, |facts| facts.replay_lsn > end).await.replay_lsn;

    let wal = standby.data_dir.join("pg_wal");
    let segment = |timeline| wal.join(file_name(timeline, switch, DEFAULT_SEGMENT_BYTES));
    let mut received = fs::read(segment(1)).expect("the segment exists");
    received[(switch.0 % DEFAULT_SEGMENT_BYTES / 2) as usize..].fill(0);
    let history = format!("1\t{switch}\tpromoted\n").into_bytes();
    for (path, content) in [(segment(2), received), (wal.join("00000002.history"), history)] {
        fs::write(&path, content).expect("written");
        own(&standby, &path);
    }
    standby
}

#[tokio::test]
async fn standby_with_incomplete_first_segment_restarts() {
    let Some(mut fixture) = Fixture::new() else { return };
    let standby = interrupted_standby(&mut fixture).await;
    let switch = facts(&standby).await.replay_lsn;
    standby.stop(StopMode::Immediate, Some(LONG)).await.expect("stopped");
    standby.start(&files(&standby, Some(&standby)), LONG, Ready::Accepting).await.expect("start");
    facts_when(&standby, |facts| facts.replay_lsn >= switch).await;
    assert_eq!(sql(&standby, "SELECT count(*) FROM t").await.as_deref(), Some("10000"));
}

#[tokio::test]
async fn standby_with_incomplete_first_segment_is_promoted() {
    let Some(mut fixture) = Fixture::new() else { return };
    let standby = interrupted_standby(&mut fixture).await;
    let has_switched = || {
        let log = fs::read_to_string(standby.log().log_path()).expect("the log is readable");
        log.contains("new target timeline is 2")
    };
    facts_when(&standby, |_| has_switched()).await;
    assert_eq!(standby.promote(None, LONG).await.expect("promoted").0, 3);
    assert_eq!(sql(&standby, "SELECT count(*) FROM t").await.as_deref(), Some("10000"));
}
