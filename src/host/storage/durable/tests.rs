use std::os::unix::fs::MetadataExt;

use super::*;

#[test]
fn only_os_errors_keep_their_kind() {
    let kind = |error: io::Error| from_sled(sled::Error::Io(error)).kind();
    assert_eq!(kind(io::Error::from_raw_os_error(libc::ENOENT)), ErrorKind::NotFound);
    assert_eq!(kind(io::Error::other("a page is torn")), ErrorKind::InvalidData);
}

/// Otherwise a journal on a full disk would be moved aside as corrupt.
#[test]
fn cloned_os_error_keeps_its_code() {
    let error = sled::Error::Io(io::Error::from_raw_os_error(libc::ENOSPC));
    let copy = from_sled(error.clone());
    assert_eq!(copy.raw_os_error(), from_sled(error).raw_os_error());
    assert_eq!(copy.kind(), ErrorKind::StorageFull);
}

/// Otherwise a commit whose large value is lost would be considered durable.
#[test]
fn blob_files_are_synced() {
    let dir = tempfile::tempdir().expect("a directory");
    let place = File::open(dir.path()).expect("the directory opens");
    let mut blobs = Dir::new(place).expect("the path is a directory");
    sync_blobs(&mut blobs, dir.path()).expect("there are no blobs");
    let blob = dir.path().join("1");
    fs::write(&blob, "large").expect("written");
    sync_blobs(&mut blobs, dir.path()).expect("the blob is synced");
    fs::remove_file(&blob).expect("the blob exists");
    std::os::unix::fs::symlink("/nowhere", &blob).expect("a link");
    sync_blobs(&mut blobs, dir.path()).expect_err("the blob cannot be opened");
}

/// sled reads the newest snapshot even if it is incomplete, so a full disk at one start would make
/// the next start find a corrupt database.
#[test]
fn partial_snapshot_is_not_read() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut database = Database::open(dir.path()).expect("the database opens");
    let tree = database.tree("one").expect("the tree opens");
    let mut batch = Batch::default();
    batch.insert(b"key", b"value");
    database.commit(&tree, batch).expect("the commit succeeds");
    drop((tree, database));
    let partial = dir.path().join("snap.7FFFFFFFFFFFFFFF.generating");
    fs::write(&partial, "half").expect("written");
    let database = Database::open(dir.path()).expect("only complete data is read");
    let tree = database.tree("one").expect("the tree opens");
    assert_eq!(tree.get("key").expect("the read succeeds").as_deref(), Some(&b"value"[..]));
    assert!(!partial.exists());
}

/// `log.dir` may be the same directory and is created first. Any user could then read the keys.
#[test]
fn existing_directory_is_made_private() {
    let dir = tempfile::tempdir().expect("a directory");
    fs::set_permissions(dir.path(), Permissions::from_mode(0o755)).expect("chmod");
    Database::open(dir.path()).expect("the database opens");
    assert_eq!(fs::metadata(dir.path()).expect("the directory exists").mode() & 0o777, 0o700);
}

/// The files contain the node's keys and the configuration's secrets.
#[test]
fn temporary_copy_is_removed_after_reading() {
    let place = tempfile::tempdir().expect("a directory");
    fs::write(place.path().join("db"), "secret").expect("written");
    for is_valid in [true, false] {
        let mut copied = PathBuf::new();
        let read = with_copy(place.path(), |copy| {
            copied = copy.to_owned();
            assert!(copy.join("db").exists());
            assert_eq!(
                fs::metadata(copy)?.mode() & 0o077,
                0,
                "the copy is private while it exists"
            );
            if is_valid { Ok(()) } else { Err(damaged("it is rotten")) }
        });
        assert_eq!((read.is_ok(), copied.exists()), (is_valid, false));
    }
}

/// With the node's keys, another OS user could impersonate this member.
#[test]
fn new_database_directory_is_private() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("log");
    drop(Database::open(&path).expect("the database opens"));
    assert_eq!(fs::metadata(&path).expect("the directory exists").mode() & 0o777, 0o700);
}
