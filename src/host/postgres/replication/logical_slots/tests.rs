use std::sync::atomic::{AtomicU32, Ordering};

use super::*;
use crate::postgres::testing::{control_data, server_with_row, with_programs};

/// PostgreSQL wraps Base64 output after 76 characters.
#[test]
fn slot_state_is_decoded_across_lines() {
    assert_eq!(decode_base64("c2xv\ndA==\n"), Ok(b"slot".to_vec()));
    assert!(decode_base64("c2xv*").is_err());
}

#[test]
fn wanted_slots_are_installed_up_to_limit() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let slot_dir = server.data_dir.join("pg_replslot");
    fs::create_dir_all(slot_dir.join("at_work")).expect("mkdir");
    let state = slot_state::example();
    for name in ["a", "at_work", "b", "c"] {
        fs::write(server.data().staged(name), BASE64_STANDARD.encode(&state)).expect("staged");
    }
    let wanted = ["at_work", "b", "c"].map(String::from);
    assert_eq!(server.install_slots(&wanted, 2), Ok(vec!["b".into()]));
    assert_eq!(fs::read(slot_dir.join("b/state")).expect("the slot is installed"), state);
    assert!(!slot_dir.join("a").exists() && !slot_dir.join("c").exists());
    assert_eq!(server.has_logical_slots(), Ok(true));
    assert_eq!(server.install_slots(&wanted, 9), Ok(vec![]), "each slot is tried only once");
}

/// The snapshot of such a slot has been removed, so a consumer of the copy would miss changes. A
/// slot whose WAL is missing locally is not staged either.
#[tokio::test]
async fn slot_that_advances_during_read_is_not_staged() {
    for (moves, has_wal) in [(false, true), (true, true), (false, false)] {
        let dir = tempfile::tempdir().expect("a directory");
        let control = control_data("in archive recovery");
        let server = with_programs(dir.path(), &[("pg_controldata", control.as_str())]);
        let number = if has_wal { 3 } else { 4 };
        let segment = server.data_dir.join(format!("pg_wal/00000001000000000000000{number}"));
        fs::write(segment, "").expect("written");
        let reads = AtomicU32::new(0);
        let source = server_with_row(move |query| {
            if !query.contains("/state") {
                return vec![String::new()];
            }
            let has_moved = reads.fetch_add(1, Ordering::SeqCst) > 0 && moves;
            let state = if has_moved { Vec::new() } else { slot_state::example() };
            vec![BASE64_STANDARD.encode(state)]
        });
        let is_staged = has_wal && !moves;
        assert_eq!(server.stage_slot(&source.await, "a").await, Ok(is_staged));
        assert_eq!(server.data().staged("a").exists(), is_staged);
    }
}

/// A copied slot is unusable without its WAL.
#[test]
fn slot_wal_is_found_on_any_timeline() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let segment = server.data_dir.join("pg_wal/000000020000000000000003");
    fs::write(segment, "").expect("written");
    let has = |lsn| server.wal().has_wal(Lsn(lsn), 16 << 20);
    let found = [0x2ff_ffff, 0x300_0028, 0x400_0000].map(has);
    assert_eq!(found, [Ok(false), Ok(true), Ok(false)]);
}

/// The example slot's restart LSN is 0/3000028.
#[test]
fn snapshot_is_installed_with_slot() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let snapshots = server.data_dir.join("pg_logical/snapshots");
    fs::create_dir_all(&snapshots).expect("mkdir");
    fs::create_dir(server.data_dir.join("pg_replslot")).expect("mkdir");
    let (slot, snapshot) = (slot_state::example(), b"under way");
    let text = [&slot[..], snapshot].map(|bytes| BASE64_STANDARD.encode(bytes)).join("\n:");
    fs::write(server.data().staged("a"), text).expect("staged");
    assert_eq!(server.install_slots(&["a".into()], 2), Ok(vec!["a".into()]));
    assert_eq!(
        fs::read(snapshots.join("0-3000028.snap")).expect("the snapshot is installed"),
        snapshot
    );
}

/// If the daemon exits while it writes a slot, the remains must not block all later starts.
#[test]
fn partial_slot_from_earlier_attempt_is_replaced() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let slot_dir = server.data_dir.join("pg_replslot");
    fs::create_dir_all(slot_dir.join("a.tmp/half")).expect("mkdir");
    let state = BASE64_STANDARD.encode(slot_state::example());
    fs::write(server.data().staged("a"), state).expect("staged");
    assert_eq!(server.install_slots(&["a".into()], 9), Ok(vec!["a".into()]));
    assert_eq!(fs::read_dir(slot_dir.join("a")).expect("the slot is installed").count(), 2);
    assert!(slot_dir.join("a").join(COPY_MARKER).exists());
}
