use std::time::{Duration, SystemTime};

use super::*;
use crate::os::account::Account;

/// Source: sorintlab/stolon#468, patroni/patroni#1817.
#[tokio::test]
async fn symlinks_are_removed_for_rewind_and_restored() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let at = |name: &str| server.data_dir.join(name);
    fs::remove_dir_all(at("pg_wal")).expect("removed");
    let targets = ["logs", "wal", "base"].map(|name| dir.path().join(name));
    for (target, link) in targets.iter().zip(["log", "pg_wal", "base"]) {
        fs::create_dir_all(target).expect("mkdir");
        symlink(target, at(link)).expect("a link");
    }
    symlink("/dev/null", at("postgresql.auto.conf")).expect("a link");
    fs::write(at("server.key"), "a key").expect("written");
    fs::set_permissions(at("server.key"), PermissionsExt::from_mode(0o400)).expect("chmod");
    let links = || {
        let names = ["log", "pg_wal", "base", "postgresql.auto.conf"];
        names.map(|name| at(name).is_symlink())
    };
    server.save_links().await;
    server.data().make_writable().expect("the directory is prepared for pg_rewind");
    assert_eq!(links(), [false, true, true, false]);
    assert_eq!(fs::read_to_string(at("postgresql.auto.conf")).expect("a file"), "");
    fs::OpenOptions::new()
        .append(true)
        .open(at("server.key"))
        .expect("the key is writable for pg_rewind");
    fs::create_dir(at("log")).expect("the source has a log directory");
    server.save_links().await;
    server.data().restore_links();
    assert_eq!((links(), server.data().links_file().exists()), ([true; 4], false));
    assert_eq!(fs::read_link(at("log")).expect("a link"), targets[0]);
}

/// A keytab is a binary file, and a disk may be temporarily unavailable.
#[tokio::test]
async fn preparing_for_rewind_does_not_damage_linked_files() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let at = |name: &str| server.data_dir.join(name);
    let [wal, keytab] = ["wal", "keytab"].map(|name| dir.path().join(name));
    let bytes = [5_u8, 2, 0xff, 0x80];
    fs::remove_dir_all(at("pg_wal")).expect("removed");
    fs::create_dir(&wal).expect("mkdir");
    fs::write(&keytab, bytes).expect("written");
    for (target, link) in [(&wal, "pg_wal"), (&keytab, "krb5.keytab")] {
        symlink(target, at(link)).expect("a link");
    }
    server.save_links().await;
    fs::remove_dir(&wal).expect("the directory is empty");
    server.data().make_writable().expect("the directory is prepared for pg_rewind");
    assert!(at("pg_wal").is_symlink() && !at("krb5.keytab").is_symlink());
    assert_eq!(fs::read(at("krb5.keytab")).expect("a file"), bytes);
}

/// Weeks may pass between recording and restoring, in which the operator may repair the server.
#[tokio::test]
async fn restored_symlink_does_not_replace_files_in_use() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let at = |name: &str| server.data_dir.join(name);
    let logs = dir.path().join("logs");
    for (is_gone, has_run) in [(true, false), (false, true), (false, false)] {
        fs::create_dir_all(&logs).expect("mkdir");
        symlink(&logs, at("log")).expect("a link");
        server.save_links().await;
        server.data().make_writable().expect("the directory is prepared for pg_rewind");
        fs::create_dir(at("log")).expect("the source has a log directory");
        if is_gone {
            fs::remove_dir(&logs).expect("the directory is empty");
        }
        if has_run {
            let opts = fs::File::create(at("postmaster.opts")).expect("written");
            opts.set_modified(SystemTime::now() + Duration::from_secs(9))
                .expect("the modification time is set");
        }
        server.data().restore_links();
        assert_eq!(at("log").is_symlink(), !is_gone && !has_run, "{is_gone} {has_run}");
        for left in ["log", "postmaster.opts"] {
            remove(server.files(), &at(left)).expect("removed");
        }
    }
    fs::create_dir(at("base")).expect("mkdir");
    let record = format!("base {}\n", logs.display());
    server.files().write_state_file(&server.data().links_file(), &record).expect("written");
    server.data().restore_links();
    assert!(!at("base").is_symlink(), "a corrupt state file must not remove data");
}

#[tokio::test]
async fn new_base_backup_reuses_wal_directory() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let wal = dir.path().join("disk");
    fs::create_dir(&wal).expect("mkdir");
    fs::remove_dir_all(server.data_dir.join("pg_wal")).expect("removed");
    symlink(&wal, server.data_dir.join("pg_wal")).expect("a link");
    let options = async |given: Option<&str>| {
        let given = given.into_iter().map(str::to_owned).collect();
        server.with_previous_waldir(given).await.expect("the state file is readable")
    };
    assert!(options(None).await.is_empty());
    server.save_links().await;
    let wal = fs::canonicalize(wal).expect("the directory exists");
    assert_eq!(options(None).await, [format!("--waldir={}", wal.display())]);
    assert_eq!(options(Some("--waldir=/x")).await, ["--waldir=/x"]);
    let set_mode = |mode: u32| fs::set_permissions(&wal, Permissions::from_mode(mode));
    set_mode(0o555).expect("chmod");
    let is_root = rustix::process::geteuid().is_root();
    assert_eq!(options(None).await.is_empty(), !is_root, "the WAL disk is not mounted");
    set_mode(0o755).expect("chmod");
    if let (true, Ok(nobody)) = (is_root, Account::by_name("nobody")) {
        let server = Server { run_as: Some(nobody), ..server.clone() };
        let found =
            server.with_previous_waldir(Vec::new()).await.expect("the state file is readable");
        assert!(found.is_empty(), "root can write to the directory, but PostgreSQL cannot");
    }
    fs::create_dir(wal.join("lost+found")).expect("mkdir");
    assert_eq!(options(None).await, [format!("--waldir={}/pg_wal", wal.display())]);
    fs::create_dir_all(wal.join("pg_wal/in-use")).expect("mkdir");
    assert!(options(None).await.is_empty());
}

/// The target is relative to the data directory, not to the daemon's working directory.
#[tokio::test]
async fn relative_symlink_is_restored() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let log = server.data_dir.join("log");
    fs::create_dir(dir.path().join("logs")).expect("mkdir");
    symlink("../logs", &log).expect("a link");
    server.save_links().await;
    fs::remove_file(&log).expect("a new base backup has no symlink");
    server.data().restore_links();
    assert_eq!(fs::read_link(&log).expect("a link"), Path::new("../logs"));
}

#[test]
fn record_of_0_5_0_is_read() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let sample = crate::testing::golden("0.5.0/markers/own.links");
    fs::copy(sample, server.data().links_file()).expect("copied");
    let link = (server.data_dir.join("pg_wal"), PathBuf::from("/tmp/golden/n2/wal"));
    assert_eq!(server.data().recorded_links(), Ok(vec![link]));
}
