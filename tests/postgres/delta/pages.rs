//! Tests which pages a copy transfers, and where its recovery may end.
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::Path;

use surus_pure::postgres::delta::protocol::Request;

use super::copier::{Copier, copy, has_strace, request, request_with_baseline};
use super::lab::{Lab, Node, PAGE, Protection};
use super::under_load::write_twin_pages;
use super::verify::{assert_correct, assert_same_contents};

/// Overwrites the second half of a page. The header, and therefore the LSN, stays the same.
pub fn tear_page(file: &Path, block: usize) {
    let file = File::options().write(true).open(file).expect("open the relation");
    file.write_all_at(&[0x55; PAGE / 2], (block * PAGE + PAGE / 2) as u64).expect("write the page");
}

/// Returns the bytes that a copy fetched, without its WAL segments.
fn fetched_data(target: &Node, request: &Request) -> u64 {
    let progress = copy(target, request).success();
    assert_eq!(progress.compared, progress.total);
    let wal = target.files().into_iter().filter(|(path, _)| path.starts_with("pg_wal/"));
    progress.fetched.saturating_sub(wal.map(|(_, contents)| contents.len() as u64).sum())
}

fn check_unchanged_replica(protection: Protection) {
    let Some(lab) = Lab::new() else { return };
    let primary = lab.primary("primary", protection);
    let replica = lab.standby("replica", &primary);
    // The replica gets these pages by replay, and only the primary sets their hint bits.
    primary.sql("CREATE TABLE replayed AS TABLE accounts; SELECT count(*) FROM replayed");
    let size: u64 = primary.sql("SELECT pg_relation_size('replayed')").parse().expect("a number");
    replica.stop_after_checkpoint_of(&primary);
    let by_lsn = fetched_data(&replica, &request_with_baseline(&replica, &primary));
    assert!(by_lsn < size / 20, "comparing LSNs fetched {by_lsn} bytes");
    // This shows that the first copy did not simply find identical pages.
    let by_hash = fetched_data(&replica, &request(&replica, &primary));
    assert!(by_hash > size / 2, "comparing hashes fetched {by_hash} of {size} bytes");
    let repeated = fetched_data(&replica, &request(&replica, &primary));
    assert!(repeated < size / 20, "comparing identical pages fetched {repeated} bytes");
    assert_correct(&replica, &primary);
}

/// Spec: CPY-6, CPY-7.
#[test]
fn unchanged_replica_with_checksums_fetches_little() {
    check_unchanged_replica(Protection::Checksums);
}

/// Spec: CPY-6, CPY-7.
#[test]
fn unchanged_replica_with_wal_log_hints_fetches_little() {
    check_unchanged_replica(Protection::WalLogHints);
}

/// Spec: CPY-5, CPY-7.
#[test]
fn damaged_local_files_are_repaired() {
    let Some(lab) = Lab::new() else { return };
    let primary = lab.primary("primary", Protection::Checksums);
    let replica = lab.stopped_standby("replica", &primary);
    let file = |relation| replica.data.join(primary.file_of(relation));
    tear_page(&file("accounts"), 550);
    fs::remove_file(file("frozen_pkey")).expect("remove the index");
    for (relation, length) in [("frozen", PAGE + 100), ("spaced", 100 * PAGE + 100)] {
        let file = File::options().write(true).open(file(relation)).expect("open the table");
        file.set_len(length as u64).expect("resize the table");
    }
    assert!(copy(&replica, &request_with_baseline(&replica, &primary)).success().uses_baseline);
    assert_correct(&replica, &primary);
}

/// Without checksums, only its LSN shows that a crash may have torn a page.
///
/// Spec: CPY-7.
#[test]
fn page_newer_than_bound_is_compared_by_hash() {
    let Some(lab) = Lab::new() else { return };
    let primary = lab.primary("primary", Protection::WalLogHints);
    let replica = lab.standby("replica", &primary);
    primary.sql("CHECKPOINT");
    let bound = primary.control().redo;
    primary.sql("UPDATE frozen SET filler = '' WHERE id = 1; SELECT count(*) FROM frozen");
    replica.stop_after_checkpoint_of(&primary);
    tear_page(&replica.data.join(primary.file_of("frozen")), 0);
    let mut request = request_with_baseline(&replica, &primary);
    request.baseline.as_mut().expect("a baseline").bound = bound;
    assert!(copy(&replica, &request).success().uses_baseline);
    assert_correct(&replica, &primary);
}

/// The copy's pages are newer than those of the standby, although their histories are the same.
///
/// Spec: CPY-7.
#[test]
fn copy_that_is_ahead_of_its_source_is_correct() {
    let Some(lab) = Lab::new() else { return };
    let primary = lab.primary("primary", Protection::Checksums);
    let (standby, ahead) = (lab.standby("standby", &primary), lab.standby("ahead", &primary));
    standby.catch_up(&primary);
    standby.sql("SELECT pg_wal_replay_pause()");
    primary.sql(include_str!("changes.sql"));
    ahead.stop_after_checkpoint_of(&primary);
    copy(&ahead, &request_with_baseline(&ahead, &standby)).success();
    ahead.start_standby("recovery_target = immediate\nrecovery_target_action = promote");
    ahead.wait_for("NOT pg_is_in_recovery()");
    assert_same_contents(&ahead, &standby);
}

/// A backup of a standby has no end-of-backup record, so only `pg_control` tells recovery how much
/// WAL the copied pages require.
///
/// Spec: CPY-9.
#[test]
fn copy_of_standby_is_not_consistent_before_its_newest_page() {
    let Some(lab) = Lab::new().filter(|_| has_strace()) else { return };
    let primary = lab.primary("primary", Protection::Checksums);
    let (standby, target) = (lab.standby("standby", &primary), lab.node("target"));
    let copier = Copier::start_paused(&target, &request(&target, &standby));
    primary.sql(include_str!("changes.sql"));
    standby.catch_up(&primary);
    standby.sql("CHECKPOINT");
    copier.finish().success();
    target.start_standby("recovery_target = immediate\nrecovery_target_action = promote");
    target.wait_for("NOT pg_is_in_recovery()");
    assert_same_contents(&target, &primary);
}

/// A page's checksum depends on its block number, which continues across the 1 GB segment files.
///
/// Spec: CPY-12.
#[test]
fn checksums_in_second_segment_file_are_accepted() {
    let Some(lab) = Lab::new() else { return };
    let primary = lab.primary("primary", Protection::Checksums);
    primary.sql("CHECKPOINT");
    let mut page = fs::read(primary.data.join(primary.file_of("twin"))).expect("read the table");
    let checksum = primary.sql("SELECT page_checksum(get_raw_page('twin', 0), 131072)");
    page[8..10].copy_from_slice(&checksum.parse::<i16>().expect("a number").to_ne_bytes());
    primary.write(&primary.data.join("global/99999.1"), &page);
    let target = lab.node("target");
    copy(&target, &request(&target, &primary)).success();
    assert!(target.files()["global/99999.1"] == page);
    assert_correct(&target, &primary);
}

/// While `wal_log_hints` is off, VACUUM sets a page's all-visible flag without advancing its LSN.
/// If the copy had the bit in the visibility map but not the flag, DELETE would not clear the bit.
///
/// Spec: CPY-7.
#[test]
fn all_visible_flag_that_was_set_without_logged_hints_is_copied() {
    let Some(lab) = Lab::new() else { return };
    let primary = lab.primary("primary", Protection::WalLogHints);
    primary.sql("CREATE TABLE vacuumed AS TABLE frozen");
    let replica = lab.stopped_standby("replica", &primary);
    primary.restart("wal_log_hints = off");
    primary.sql("VACUUM vacuumed");
    primary.restart("");
    copy(&replica, &request_with_baseline(&replica, &primary)).success();
    assert_correct(&replica, &primary);
}

/// The source remains a standby, so its backup stays valid and needs the WAL of both timelines.
///
/// Spec: CPY-4.
#[test]
fn timeline_switch_of_source_during_copy_is_followed() {
    let Some(lab) = Lab::new().filter(|_| has_strace()) else { return };
    let old = lab.primary("old", Protection::Checksums);
    let new = lab.standby("new", &old);
    let (standby, target) = (lab.standby("standby", &new), lab.node("target"));
    standby.catch_up(&old);
    let copier = Copier::start_paused(&target, &request(&target, &standby));
    old.switch_wal();
    standby.catch_up(&old);
    new.promote();
    new.switch_wal();
    new.sql(include_str!("changes.sql"));
    standby.catch_up(&new);
    standby.sql("CHECKPOINT");
    copier.finish().success();
    assert_correct(&target, &new);
}

/// A stale replica of another cluster has the same file names, and can have the same page LSNs.
///
/// Spec: CPY-7.
#[test]
fn data_of_another_cluster_is_replaced() {
    let Some(lab) = Lab::new() else { return };
    let [primary, other] =
        ["primary", "other"].map(|name| lab.primary(name, Protection::Checksums));
    write_twin_pages([&primary, &other]);
    other.stop();
    while primary.switch_wal() <= other.baseline().wal_end {}
    let progress = copy(&other, &request_with_baseline(&other, &primary)).success();
    assert_correct(&other, &primary);
    assert!(!progress.uses_baseline);
}

/// Only the timeline history shows that the former primary has diverged.
///
/// Spec: CPY-7.
#[test]
fn diverged_page_with_same_lsn_is_replaced() {
    let Some(lab) = Lab::new() else { return };
    let diverged = lab.primary("diverged", Protection::Checksums);
    let primary = lab.standby("primary", &diverged);
    primary.catch_up(&diverged);
    primary.promote();
    write_twin_pages([&diverged, &primary]);
    diverged.stop();
    while primary.switch_wal() <= diverged.baseline().wal_end {}
    copy(&diverged, &request_with_baseline(&diverged, &primary)).success();
    assert_correct(&diverged, &primary);
}

/// Clearing a bit in the visibility map does not advance the LSN of the map's page.
///
/// Spec: CPY-7.
#[test]
fn visibility_map_with_same_lsn_is_replaced() {
    let Some(lab) = Lab::new() else { return };
    let primary = lab.primary("primary", Protection::Checksums);
    let replica = lab.stopped_standby("replica", &primary);
    primary.sql(include_str!("changes.sql"));
    assert!(copy(&replica, &request_with_baseline(&replica, &primary)).success().uses_baseline);
    assert_correct(&replica, &primary);
}
