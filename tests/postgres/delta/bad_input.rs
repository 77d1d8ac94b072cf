//! Tests the copier's errors, and its behavior when the source changes during a copy.
use std::fs;
use std::os::unix::fs::symlink;

use surus_pure::postgres::delta::protocol::{JOBS_MAX, Login, Request};

use super::copier::{Copier, copy, has_strace, request, request_with_baseline};
use super::lab::{Lab, Node, PAGE, PASSWORD, Protection, differences};
use super::pages::tear_page;
use super::verify::{assert_correct, assert_same_contents};
use crate::disk::{disk_with_power, leave_free};

/// Asserts that the copier fails with these phrases and leaves the local data unchanged.
#[track_caller]
fn assert_refused(target: &Node, request: &Request, phrases: &[&str]) {
    let before = target.files();
    copy(target, request).assert_error(phrases);
    assert_eq!(differences(&before, &target.files()), [""; 0]);
}

/// Asserts that the copier fails with these phrases and that PostgreSQL cannot start on the result.
#[track_caller]
fn assert_fails(copier: Copier, target: &Node, phrases: &[&str]) {
    copier.finish().assert_error(phrases);
    assert!(!target.data.join("global/pg_control").exists());
}

/// Spec: CPY-4.
#[test]
fn invalid_requests_leave_local_data_unchanged() {
    let Some(lab) = Lab::new() else { return };
    let primary = lab.primary("primary", Protection::Checksums);
    let replica = lab.stopped_standby("replica", &primary);
    primary.sql(&format!("CREATE ROLE replicator LOGIN REPLICATION PASSWORD $${PASSWORD}$$"));
    let valid = request_with_baseline(&replica, &primary);
    let with_login = |source| Request { source, ..valid.clone() };
    let login = || valid.source.clone();
    let cases = [
        (Request { jobs: Some(0), ..valid.clone() }, "jobs"),
        (Request { jobs: Some(JOBS_MAX + 1), ..valid.clone() }, "jobs"),
        (Request { system_identifier: Some("1234567890".into()), ..valid.clone() }, "1234567890"),
        (with_login(Login { password: Some("wrong".into()), ..login() }), "password"),
        (with_login(Login { user: "replicator".into(), ..login() }), "superuser"),
        (with_login(Login { port: replica.port, ..login() }), "connect"),
    ];
    for (request, phrase) in cases {
        assert_refused(&replica, &request, &[phrase]);
        assert_refused(&replica, &Request { check_only: true, ..request }, &[phrase]);
    }
    let before = replica.files();
    let check = Request { check_only: true, ..valid.clone() };
    assert!(copy(&replica, &check).success().uses_baseline);
    assert_eq!(differences(&before, &replica.files()), [""; 0]);

    // The source now reports a version that does not exist.
    primary.sql(
        "ALTER FUNCTION current_setting(text) RENAME TO real_setting;
         CREATE FUNCTION pg_catalog.current_setting(text) RETURNS text LANGUAGE sql
         AS $$ SELECT CASE $1 WHEN 'server_version_num' THEN '990000' ELSE real_setting($1) END $$",
    );
    assert_refused(&replica, &valid, &["PostgreSQL 99", "basebackup"]);
}

/// Spec: CPY-5.
#[test]
fn local_link_in_place_of_source_path_is_refused() {
    let Some(lab) = Lab::new() else { return };
    let primary = lab.primary("primary", Protection::Checksums);
    let replica = lab.stopped_standby("replica", &primary);
    primary.sql(include_str!("changes.sql"));
    let request = request_with_baseline(&replica, &primary);
    let outside = replica.home.join("outside");
    for name in ["pg_xact", "base", &primary.file_of("accounts")] {
        let path = replica.data.join(name);
        fs::rename(&path, &outside).and_then(|()| symlink(&outside, &path)).expect("link");
        assert_refused(&replica, &request, &[name, "link"]);
        fs::remove_file(&path).and_then(|()| fs::rename(&outside, &path)).expect("restore");
    }
}

/// The test replaces `pg_ls_dir`, because no file system has such names. Each of them resolves to
/// an existing file on the source.
///
/// Spec: CPY-5.
#[test]
fn source_path_outside_data_directory_is_refused() {
    let Some(lab) = Lab::new() else { return };
    let primary = lab.primary("primary", Protection::Checksums);
    let replica = lab.stopped_standby("replica", &primary);
    primary.write(&primary.home.join("outside"), "text");
    primary.sql("ALTER FUNCTION pg_ls_dir(text, bool, bool) RENAME TO real_ls_dir");
    for name in ["../outside", "base/../../outside", "..", "/PG_VERSION"] {
        primary.sql(&format!(
            "CREATE OR REPLACE FUNCTION pg_catalog.pg_ls_dir(text, bool, bool) RETURNS SETOF text
             AS $$ SELECT real_ls_dir($1, $2, $3) UNION SELECT '{name}' WHERE $1 = '.' $$
             LANGUAGE sql"
        ));
        let request = request_with_baseline(&replica, &primary);
        assert_refused(&replica, &request, &["invalid file name", name]);
        assert!(!replica.home.join("outside").exists());
    }
}

/// Spec: CPY-8.
#[test]
fn running_server_is_not_overwritten() {
    let Some(lab) = Lab::new() else { return };
    let primary = lab.primary("primary", Protection::Checksums);
    let standby = lab.standby("standby", &primary);
    copy(&standby, &request(&standby, &primary)).assert_error(&["PostgreSQL is running"]);
    standby.catch_up(&primary);
    standby.promote();
    assert_same_contents(&standby, &primary);
}

/// Without a mapping, the location is the source's own tablespace directory on this host.
///
/// Spec: CPY-5.
#[test]
fn occupied_tablespace_location_is_refused() {
    let Some(lab) = Lab::new() else { return };
    let (primary, target) = (lab.primary("primary", Protection::Checksums), lab.node("target"));
    let request = Request { tablespace_mapping: Vec::new(), ..request(&target, &primary) };
    assert_refused(&target, &request, &[&primary.tablespace.display().to_string(), "empty"]);
}

/// Spec: CPY-4.
#[test]
fn standby_without_full_page_writes_is_refused() {
    let Some(lab) = Lab::new() else { return };
    let primary = lab.primary("primary", Protection::Checksums);
    let standby = lab.standby("standby", &primary);
    let replica = lab.stopped_standby("replica", &primary);
    primary.set("full_page_writes", "off");
    primary.sql("CHECKPOINT");
    standby.catch_up(&primary);
    assert_refused(&replica, &request_with_baseline(&replica, &standby), &["full_page_writes"]);
}

/// Spec: CPY-4, CPY-10.
#[test]
fn promotion_of_source_fails_copy_and_next_attempt_succeeds() {
    let Some(lab) = Lab::new().filter(|_| has_strace()) else { return };
    let primary = lab.primary("primary", Protection::Checksums);
    let standby = lab.standby("standby", &primary);
    let replica = lab.stopped_standby("replica", &primary);
    primary.sql(include_str!("changes.sql"));
    standby.catch_up(&primary);
    let request = request_with_baseline(&replica, &standby);
    let copier = Copier::start_paused(&replica, &request);
    standby.promote();
    assert_fails(copier, &replica, &["promoted"]);
    assert!(copy(&replica, &request).success().uses_baseline);
    assert_correct(&replica, &standby);
}

/// Spec: CPY-4.
#[test]
fn invalidated_slot_fails_copy() {
    let Some(lab) = Lab::new().filter(|_| has_strace()) else { return };
    let (primary, target) = (lab.primary("primary", Protection::Checksums), lab.node("target"));
    primary.set("wal_keep_size", "0");
    let copier = Copier::start_paused(&target, &request(&target, &primary));
    primary.set("max_slot_wal_keep_size", "1MB");
    (0..5).for_each(|_| _ = primary.switch_wal());
    primary.sql("CHECKPOINT");
    assert_fails(copier, &target, &["max_slot_wal_keep_size"]);
}

/// Spec: CPY-4.
#[test]
fn copy_survives_wal_recycling_and_session_timeouts() {
    let Some(lab) = Lab::new().filter(|_| has_strace()) else { return };
    let (primary, target) = (lab.primary("primary", Protection::Checksums), lab.node("target"));
    primary.set("wal_keep_size", "0");
    primary.sql(&format!(
        "CREATE ROLE impatient LOGIN SUPERUSER PASSWORD $${PASSWORD}$$;
         SELECT format('ALTER ROLE impatient SET %s = 1000', name) FROM pg_settings
         WHERE name ~ '^(statement|idle.*session|transaction)_timeout$' \\gexec"
    ));
    let mut request = request(&target, &primary);
    request.source.user = "impatient".into();
    let copier = Copier::start_paused(&target, &request);
    (0..5).for_each(|_| _ = primary.switch_wal());
    primary.sql("CHECKPOINT; SELECT pg_sleep(1.5)");
    primary.set("wal_keep_size", "1GB");
    copier.finish().success();
    assert_correct(&target, &primary);
}

/// Spec: CPY-4.
#[test]
fn lost_control_session_or_restart_of_source_fails_copy() {
    let Some(lab) = Lab::new().filter(|_| has_strace()) else { return };
    let (primary, target) = (lab.primary("primary", Protection::Checksums), lab.node("target"));
    let request = request(&target, &primary);
    let copier = Copier::start_paused(&target, &request);
    primary.sql("SELECT pg_terminate_backend(active_pid) FROM pg_replication_slots");
    primary.wait_for("NOT EXISTS (TABLE pg_replication_slots)");
    assert_fails(copier, &target, &["source"]);
    let copier = Copier::start_paused(&target, &request);
    primary.restart("");
    assert_fails(copier, &target, &["source"]);
}

/// Replaying the creation would use the source's location, regardless of the mapping.
///
/// Spec: CPY-4.
#[test]
fn tablespace_created_during_copy_repeats_attempt() {
    let Some(lab) = Lab::new().filter(|_| has_strace()) else { return };
    let (primary, target) = (lab.primary("primary", Protection::Checksums), lab.node("target"));
    let [theirs, ours] = [&primary, &target].map(|node| node.home.join("late"));
    let mut request = request(&target, &primary);
    request.tablespace_mapping.push((theirs.clone(), ours.clone()));
    let copier = Copier::start_paused(&target, &request);
    primary.create_dir(&theirs);
    primary.sql(&format!("CREATE TABLESPACE late LOCATION '{}'", theirs.display()));
    primary.sql("CREATE TABLE late TABLESPACE late AS TABLE frozen");
    copier.finish().success();
    assert_correct(&target, &primary);
    let table = target.data.join(primary.file_of("late")).canonicalize().expect("the file exists");
    assert!(table.starts_with(ours), "{table:?}");
}

/// Spec: CPY-6.
#[test]
fn source_with_few_free_connections_gets_fewer_jobs() {
    let Some(lab) = Lab::new() else { return };
    let (primary, target) = (lab.primary("primary", Protection::Checksums), lab.node("target"));
    primary.restart("max_connections = 2\nsuperuser_reserved_connections = 0");
    copy(&target, &Request { jobs: Some(8), ..request(&target, &primary) }).success();
    primary.restart("");
    assert_correct(&target, &primary);
}

/// Spec: CPY-8.
#[test]
fn full_disk_fails_copy() {
    let Some(lab) = Lab::new() else { return };
    let mut target = lab.node("target");
    let Some(disk) = disk_with_power(&target.home) else { return };
    leave_free(&disk.mount, 13).expect("fill the disk");
    // XFS needs free blocks even for the empty file below.
    let spare = disk.mount.join("spare");
    target.write(&spare, vec![0; 1 << 20]);
    target.data = disk.mount.join("data");
    target.create_dir(&target.data);
    let primary = lab.primary("primary", Protection::Checksums);
    let (request, directory) = (request(&target, &primary), target.data.display().to_string());
    copy(&target, &request).assert_error(&["the disk is full", &directory]);
    assert!(!target.data.join("global/pg_control").exists());

    // The copier checks the free space first if the directory has a server's data.
    target.write(&spare, "");
    target.write(&target.data.join("global/pg_control"), "");
    assert_refused(&target, &request, &["not enough disk space", &directory]);
}

/// Spec: CPY-12.
#[test]
fn corrupt_source_page_fails_copy() {
    let Some(lab) = Lab::new() else { return };
    let (primary, target) = (lab.primary("primary", Protection::Checksums), lab.node("target"));
    primary.sql("CHECKPOINT");
    let file = primary.file_of("accounts");
    let (theirs, ours) = (primary.data.join(&file), target.data.join(&file));
    let intact = fs::read(&theirs).expect("read the table");
    let assert_rejected = || {
        copy(&target, &request(&target, &primary)).assert_error(&["checksum", &file, "block 550"]);
        assert!(!target.data.join("global/pg_control").exists());
    };
    tear_page(&theirs, 550);
    assert_rejected();

    // A failed base backup leaves the same damage in the target. A damaged header makes the page
    // look unused, or newer than the backup.
    for (offset, byte) in [(PAGE / 2, 0x55), (0, 0), (0, 0x55)] {
        let mut damaged = intact.clone();
        damaged[550 * PAGE + offset..][..512].fill(byte);
        primary.write(&theirs, &damaged);
        target.write(&ours, &damaged);
        assert_rejected();
    }
    primary.write(&theirs, &intact);
    copy(&target, &request(&target, &primary)).success();
    assert!(fs::read(ours).expect("read the table") == intact);
}

/// Reading a page while PostgreSQL writes it can return a torn page, which recovery replaces.
///
/// Spec: CPY-12.
#[test]
fn torn_source_page_newer_than_backup_start_is_accepted() {
    let Some(lab) = Lab::new().filter(|_| has_strace()) else { return };
    let (primary, target) = (lab.primary("primary", Protection::Checksums), lab.node("target"));
    let copier = Copier::start_paused(&target, &request(&target, &primary));
    primary.sql("UPDATE twin SET writer = 'changed'; CHECKPOINT");
    let file = primary.data.join(primary.file_of("twin"));
    let intact = fs::read(&file).expect("read the table");
    tear_page(&file, 0);
    copier.finish().success();
    primary.write(&file, intact);
    assert_correct(&target, &primary);
}
