//! Tests which files a copy contains, and where it puts WAL and tablespaces.
use std::fs;
use std::os::unix::fs::symlink;

use surus_pure::postgres::delta::protocol::{Phase, Request};

use super::copier::{Copier, copy, has_strace, request, request_with_baseline};
use super::lab::{Files, Lab, PAGE, Protection, differences};
use super::verify::assert_correct;

const FIRST_USER_OID: u32 = 16_384;

/// Uses the default WAL segment size, unlike the other tests.
///
/// Spec: CPY-5.
#[test]
fn copy_has_same_files_as_base_backup() {
    let Some(lab) = Lab::new() else { return };
    let primary = lab.primary_with_segments("primary", Protection::Checksums, 16);
    let target = lab.stopped_standby("target", &primary);
    let database = primary.file_of("twin").rsplit_once('/').expect("a directory").0.to_owned();
    primary.sql(include_str!("changes.sql"));
    primary.sql("SELECT pg_create_physical_replication_slot('kept', true); CHECKPOINT");
    for node in [&primary, &target] {
        node.create_dir(&node.data.join("base/pgsql_tmp"));
        let temporary = format!("{database}/t3_99999");
        for path in ["base/pgsql_tmp/pgsql_tmp1.0", "pg_snapshots/1", &temporary] {
            node.write(&node.data.join(path), [0; PAGE]);
        }
    }
    primary.create_dir(&primary.data.join("it's a \"directory\""));
    primary.write(&primary.data.join("it's a \"directory\"/ä, \\{b}"), "text");
    target.create_dir(&target.data.join("base/99999"));
    target.write(&target.data.join("base/99999/1259"), "obsolete");
    target.write(&target.data.join("recovery.signal"), "");
    copy(&target, &request(&target, &primary)).success();

    let reference = lab.node("reference");
    reference.base_backup(&primary, &[]);
    let [found, expected] = [&target, &reference].map(|node| {
        let mut files: Files = node.files();
        // These files depend on the time of the backup.
        files.retain(|path, _| !path.starts_with("pg_wal/") || path.ends_with("pg_wal/"));
        for path in ["backup_label", "global/pg_control"] {
            files.remove(path).expect("the file exists");
        }
        // The copier's own queries set hint bits in the catalogs.
        for (path, contents) in &mut files {
            let number = path.rsplit('/').next().and_then(|name| name.parse::<u32>().ok());
            if number.is_some_and(|number| number < FIRST_USER_OID) {
                contents.clear();
            }
        }
        files
    });
    assert_eq!(differences(&found, &expected), [""; 0]);
    assert_eq!(primary.sql("SELECT slot_name FROM pg_replication_slots"), "kept");
    assert_correct(&target, &primary);
}

/// Spec: CPY-5.
#[test]
fn existing_links_take_precedence_over_requested_locations() {
    let Some(lab) = Lab::new() else { return };
    let (primary, target) = (lab.primary("primary", Protection::Checksums), lab.node("target"));
    let (wal, unused) = (target.home.join("wal"), target.home.join("unused"));
    copy(&target, &Request { waldir: Some(wal.clone()), ..request(&target, &primary) }).success();
    primary.sql(include_str!("changes.sql"));
    let mut request = request(&target, &primary);
    request.waldir = Some(unused.join("wal"));
    request.tablespace_mapping[0].1 = unused.join("tablespace");
    copy(&target, &request).success();
    let resolve = |path: &str| target.data.join(path).canonicalize().expect("the path exists");
    assert_eq!(resolve("pg_wal"), wal);
    assert!(resolve(&primary.file_of("created")).starts_with(&target.tablespace));
    assert!(!unused.exists());
    assert_correct(&target, &primary);
}

/// The new tablespace has the location of the dropped one, where the copy still has old files.
///
/// Spec: CPY-5.
#[test]
fn replaced_tablespace_is_followed() {
    let Some(lab) = Lab::new() else { return };
    let primary = lab.primary("primary", Protection::Checksums);
    let replica = lab.stopped_standby("replica", &primary);
    primary.sql(&format!(
        "ALTER TABLE ALL IN TABLESPACE space SET TABLESPACE pg_default;
         DROP TABLESPACE space;
         CREATE TABLESPACE other LOCATION '{}';
         ALTER TABLE frozen SET TABLESPACE other",
        primary.tablespace.display()
    ));
    copy(&replica, &request_with_baseline(&replica, &primary)).success();
    assert_eq!(fs::read_dir(replica.data.join("pg_tblspc")).expect("list the links").count(), 1);
    assert_correct(&replica, &primary);
}

/// Spec: CPY-5.
#[test]
fn tablespace_dropped_during_copy_is_no_error() {
    let Some(lab) = Lab::new().filter(|_| has_strace()) else { return };
    let (primary, target) = (lab.primary("primary", Protection::Checksums), lab.node("target"));
    let copier = Copier::start_paused(&target, &request(&target, &primary));
    primary.sql("DROP TABLE spaced, dropped; DROP TABLESPACE space");
    copier.finish().success();
    assert_correct(&target, &primary);
}

/// pg_basebackup writes the tablespaces first, and their links and `pg_control` last.
///
/// Spec: CPY-10.
#[test]
fn interrupted_base_backup_is_completed() {
    let Some(lab) = Lab::new() else { return };
    let (primary, target) = (lab.primary("primary", Protection::Checksums), lab.node("target"));
    target.base_backup(&primary, &[]);
    let links = fs::read_dir(target.data.join("pg_tblspc")).expect("list the links");
    let links = links.map(|link| link.expect("read the entry").path());
    let missing = ["global/pg_control", &primary.file_of("frozen")].map(|f| target.data.join(f));
    links.chain(missing).for_each(|path| fs::remove_file(path).expect("remove the file"));
    primary.sql(include_str!("changes.sql"));
    let claimed = vec![target.tablespace.clone()];
    let progress = copy(&target, &Request { claimed, ..request(&target, &primary) }).success();
    assert!(progress.fetched < progress.total / 2, "{progress:?}");
    assert_correct(&target, &primary);
}

/// Spec: CPY-5.
#[test]
fn obsolete_link_is_removed_without_following_it() {
    let Some(lab) = Lab::new() else { return };
    let (primary, target) = (lab.primary("primary", Protection::Checksums), lab.node("target"));
    let outside = target.home.join("outside");
    target.create_dir(&outside);
    target.write(&outside.join("file"), "kept");
    symlink(&outside, target.data.join("link")).expect("create the link");
    copy(&target, &request(&target, &primary)).success();
    assert!(outside.join("file").exists() && !target.data.join("link").exists());
}

/// Spec: CPY-6.
#[test]
fn small_files_are_fetched_in_batches() {
    const FILES: usize = 3000;
    let Some(lab) = Lab::new().filter(|_| has_strace()) else { return };
    let (primary, target) = (lab.primary("primary", Protection::Checksums), lab.node("target"));
    primary.create_dir(&primary.data.join("many"));
    (0..FILES).for_each(|n| primary.write(&primary.data.join(format!("many/{n}")), n.to_string()));
    let options = ["--trace=sendto,sendmsg,writev"];
    Copier::start_under_strace(&target, &request(&target, &primary), &options).finish().success();
    let trace = fs::read_to_string(target.home.join("trace")).expect("read the trace");
    let messages = trace.lines().filter(|line| line.contains('(')).count();
    assert!((10..FILES / 5).contains(&messages), "the copier sent {messages} messages");
    let files = target.files();
    assert!((0..FILES).all(|n| files[&format!("many/{n}")] == n.to_string().as_bytes()));
}

/// Recovery moves a database by copying its directory, so it needs all files that were there.
fn check_moved_database(tablespaces: &[&str]) {
    let Some(lab) = Lab::new().filter(|_| has_strace()) else { return };
    let (primary, target) = (lab.primary("primary", Protection::Checksums), lab.node("target"));
    primary.sql("CREATE DATABASE moved TEMPLATE template0");
    primary.sql_in("moved", "CREATE TABLE items AS SELECT generate_series(1, 500)");
    let move_to = |name| primary.sql(&format!("ALTER DATABASE moved SET TABLESPACE {name}"));
    let mut copier = Copier::start_paused(&target, &request(&target, &primary));
    move_to(tablespaces[0]);
    copier.run_until(Phase::Finishing);
    tablespaces[1..].iter().for_each(|name| _ = move_to(name));
    copier.finish().success();
    assert_correct(&target, &primary);
}

/// Spec: CPY-4.
#[test]
fn database_moved_during_copy_is_complete() {
    check_moved_database(&["space"]);
}

/// Spec: CPY-4.
#[test]
fn database_moved_away_and_back_during_copy_is_complete() {
    check_moved_database(&["space", "pg_default"]);
}
