//! Tests replica creation from a real server: the arguments that a method receives, the checks on
//! its result, the files that it may touch, and the cleanup after it.
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use surus_host::postgres::Server;
use surus_host::postgres::datadir::inspect::{COPIED, STARTED};
use surus_host::postgres::postmaster::start::Ready;
use surus_host::postgres::provision::basebackup::{Call, Remote};
use surus_host::postgres::provision::custom_method::{self, MethodCall};
use surus_host::postgres::provision::progress::CopyEvent;
use surus_host::postgres::provision::tablespaces::tablespaces_of;
use surus_pure::cluster::facts::DataDirectory;
use surus_pure::config::{CustomMethod, ReplicaMethod};
use surus_pure::operation::StopMode;

use crate::datadir::contents::Mount;
use crate::harness::*;

/// Writes a script that any OS user may execute, and returns its path.
pub fn script(fixture: &Fixture, name: &str, body: &str) -> String {
    let path = fixture.dir.path().join(name);
    std::fs::write(&path, format!("#!/bin/sh\n{body}\n")).expect("write");
    std::fs::set_permissions(&path, PermissionsExt::from_mode(0o755)).expect("chmod");
    path.display().to_string()
}

fn call<'a>(command: &'a str, keep_data: bool) -> Call<'a> {
    Call { name: "method", command, arguments: vec![], keep_data }
}

/// Spec: M-6, M-10, M-13, M-15, M-16, M-19, EX-61, EX-77.
#[tokio::test]
async fn replica_method_is_called_and_its_result_is_verified() {
    let Some(mut fixture) = Fixture::new() else { return };
    let primary = fixture.primary("one").await;
    let replica = fixture.server("two");
    let args_file = replica.state_dir.join("said");
    let copy = format!("{}/pg_basebackup -w -D \"$dir\" -d \"$conn\"", primary.bin_dir.display());
    let command = script(
        &fixture,
        "method.sh",
        &format!(
            "echo \"$@\" PGPASSFILE=$PGPASSFILE > {}\nfor a; do case $a in \
             --datadir=*) dir=${{a#*=}};; --connstring=*) conn=${{a#*=}};; --empty=*) exit 0;; \
             esac; done\n{copy}\n",
            args_file.display()
        ),
    );
    let from = remote(&primary, "replicator");
    // A method without a configuration section uses its name as the command line.
    let mut restore = ReplicaMethod {
        name: command.clone(),
        extra: vec![("empty".into(), "1".into())],
        ..ReplicaMethod::default()
    };
    let told =
        MethodCall { scope: "demo", data_dir: &replica.data_dir, connstring: &from.conninfo };
    let run = async |restore: &ReplicaMethod| {
        let arguments = custom_method::arguments(restore, &told);
        let call = Call { arguments, ..call(custom_method::command(restore), false) };
        replica.run_method_alone(&call, &from, &mut |_| {}).await
    };
    run(&restore).await.expect("exit 0 without a copy");
    assert!(replica.verify_copy(None).await.expect_err("nothing was copied").says("PG_VERSION"));
    restore.extra.clear();
    run(&restore).await.expect("copied");
    let text = std::fs::read_to_string(&args_file).expect("said");
    let expected = format!(
        "--scope=demo --role=replica --datadir={} --connstring={} PGPASSFILE={}\n",
        replica.data_dir.display(),
        from.conninfo,
        replica.pgpass.display()
    );
    assert_eq!(text, expected);
    assert!(!text.contains("secret"), "no password in the arguments");
    let primary_sysid = primary.control().await.expect("control").system_identifier;
    replica
        .verify_copy(Some(&primary_sysid))
        .await
        .expect("a database cluster with the right system identifier");
    assert!(replica.verify_copy(Some("7")).await.expect_err("another's").says(
        "this cluster \
        has 7"
    ));
    // The copy is treated as incomplete until a server has been observed running on it.
    assert_eq!(replica.data().unfinished(), Ok(Some(COPIED.into())));
    assert_eq!(replica.inspect().await.expect("look").data, DataDirectory::Incomplete);
    assert!(run(&restore).await.expect_err("full").says("not empty"));
    replica.start(&files(&replica, Some(&primary)), LONG, Ready::Accepting).await.expect("start");
    assert!(matches!(replica.inspect().await.expect("look").data, DataDirectory::Present { .. }));
    // After that the copy is always complete, and only the build that created it may remove it.
    replica.mark_started().expect("marked");
    replica.stop(StopMode::Immediate, Some(LONG)).await.expect("stop");
    assert_eq!(replica.data().unfinished(), Ok(Some(STARTED.into())));
    assert!(matches!(replica.inspect().await.expect("look").data, DataDirectory::Present { .. }));
}

/// When the cluster relies on a named member, it relies on the specific data that the member had. A
/// copy of that data has a different identity.
#[tokio::test]
async fn every_copy_gets_unique_id() {
    let Some(mut fixture) = Fixture::new() else { return };
    let primary = fixture.primary("one").await;
    let replica = fixture.server("two");
    assert_eq!(primary.copy_id().await, Ok(0), "the primary was not copied from another server");
    let first = primary.assign_copy_id().await.expect("named");
    assert_eq!(primary.copy_id().await, Ok(first));
    primary.stop(StopMode::Fast, Some(LONG)).await.expect("stop");
    let cp = format!("cp -a {}/. {}", primary.data_dir.display(), replica.data_dir.display());
    let command = script(&fixture, "cp.sh", &cp);
    replica
        .run_method_alone(&call(&command, false), &Remote::default(), &mut |_| {})
        .await
        .expect("0");
    assert_eq!(replica.copy_id().await, Ok(first), "the ID file was copied too");
    let second = replica.assign_copy_id().await.expect("named");
    assert!(second != first && second != 0);
    assert_eq!((replica.copy_id().await, primary.copy_id().await), (Ok(second), Ok(first)));
}

/// A copy ID is valid only if this state directory recorded it. An ID from an earlier incarnation
/// is replaced.
#[tokio::test]
async fn copy_id_from_earlier_state_directory_is_replaced() {
    let Some(mut fixture) = Fixture::new() else { return };
    let server = fixture.primary("one").await;
    let first = server.ensure_copy_id().await.expect("drawn");
    assert_eq!(server.knows_copy(first).await, Ok(true));
    assert_eq!(server.ensure_copy_id().await, Ok(first), "a known ID is kept");
    std::fs::remove_file(server.state_dir.join("copy")).expect("the state file exists");
    assert_eq!(server.knows_copy(first).await, Ok(false));
    let second = server.ensure_copy_id().await.expect("generate a new ID");
    assert!(second != first && server.knows_copy(second).await == Ok(true));
}

/// The directory named on the method's command line does not exist yet. After the method creates
/// it, it gets the mode that PostgreSQL requires.
/// Spec: M-13.
#[tokio::test]
async fn replica_method_creates_data_directory_itself() {
    let Some(mut fixture) = Fixture::new() else { return };
    let server = fixture.server("one");
    let dir = server.data_dir.display();
    let command =
        script(&fixture, "makes.sh", &format!("umask 022; mkdir {dir} && echo 15 > {dir}/x"));
    let none = Remote::default();
    server
        .run_method_alone(&call(&command, false), &none, &mut |_| {})
        .await
        .expect("mkdir succeeds");
    let mode = std::fs::metadata(&server.data_dir).expect("made").permissions().mode();
    assert_eq!(mode & 0o777, 0o700);
    assert!(server.data_dir.join("x").exists());
}

/// Spec: M-15, NL-2, EX-78.
#[tokio::test]
async fn replica_method_without_source_gets_no_passfile() {
    let Some(mut fixture) = Fixture::new() else { return };
    let server = fixture.server("one");
    let args_file = server.state_dir.join("said");
    let command = script(
        &fixture,
        "said.sh",
        &format!("echo \"[$PGPASSFILE] $@\" > {}", args_file.display()),
    );
    let restore = ReplicaMethod { command, name: "restore".into(), ..ReplicaMethod::default() };
    let told = MethodCall { scope: "demo", data_dir: &server.data_dir, connstring: "" };
    let arguments = custom_method::arguments(&restore, &told);
    let call = Call { arguments, ..call(&restore.command, false) };
    server.run_method_alone(&call, &Remote::default(), &mut |_| {}).await.expect("exit 0");
    let text = std::fs::read_to_string(&args_file).expect("said");
    assert!(text.starts_with("[] --scope=demo"), "{text}");
    assert!(text.ends_with("--connstring=\n"), "{text}");
}

/// Spec: M-19, EX-61.
#[tokio::test]
async fn copy_of_running_server_without_backup_label_is_rejected() {
    let Some(mut fixture) = Fixture::new() else { return };
    let primary = fixture.primary("one").await;
    let replica = fixture.server("two");
    let rsync = format!("cp -a {}/. {}", primary.data_dir.display(), replica.data_dir.display());
    let command = script(&fixture, "cp.sh", &rsync);
    let from = Remote::default();
    replica.run_method_alone(&call(&command, false), &from, &mut |_| {}).await.expect("exit 0");
    std::fs::remove_file(replica.data_dir.join("postmaster.pid"))
        .expect("postmaster.pid was copied too");
    let error = replica.verify_copy(None).await.expect_err("the copy would be corrupt");
    assert!(error.says("no backup_label") && error.says("in production"), "{error}");
    // The same copy of a stopped server is as good as a base backup.
    replica.clear_data_directory().await.expect("the copy made by Surus can be removed");
    primary.stop(StopMode::Fast, Some(LONG)).await.expect("stop");
    replica.run_method_alone(&call(&command, false), &from, &mut |_| {}).await.expect("exit 0");
    replica.verify_copy(None).await.expect("a cold copy");
}

/// Spec: M-16, M-17, EX-10.
#[tokio::test]
async fn replica_method_with_keep_data_sees_existing_files() {
    let Some(mut fixture) = Fixture::new() else { return };
    let server = fixture.server("one");
    std::fs::create_dir(&server.data_dir).expect("mkdir");
    std::fs::write(server.data_dir.join("half"), "a restore that was cut off").expect("write");
    own(&server, &server.data_dir);
    let dir = server.data_dir.display();
    let command = script(&fixture, "delta.sh", &format!("cat {dir}/half; exit 7"));
    let mut lines = vec![];
    let mut on_progress = |news| {
        if let CopyEvent::Said(line) = news {
            lines.push(line);
        }
    };
    let from = Remote::default();
    let error = server.run_method_alone(&call(&command, true), &from, &mut on_progress).await;
    assert!(error.expect_err("exit 7").says("exit code 7: a restore that was cut off"));
    assert_eq!(lines, ["a restore that was cut off"]);
    assert!(server.data_dir.join("half").exists(), "a failure does not remove the data either");
}

/// Spec: T-2, T-3, EX-67.
#[tokio::test]
async fn canceling_replica_method_kills_its_children() {
    let Some(mut fixture) = Fixture::new() else { return };
    let server = fixture.server("one");
    let dir = server.data_dir.display();
    // The parent exits on SIGTERM without stopping the child, which would keep writing there.
    let body = format!(
        "mkdir {dir}\n(while :; do date >> {dir}/orphan; sleep 0.05; done) &\ntrap 'exit 0' TERM\nsleep 60 & wait"
    );
    let command = script(&fixture, "parent.sh", &body);
    let from = Remote::default();
    let mut ignore = |_| {};
    let call = call(&command, false);
    let orphan = server.data_dir.join("orphan");
    let size = || std::fs::metadata(&orphan).map_or(0, |file| file.len());
    let writes = async {
        while size() == 0 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::select! {
        ended = server.run_method_alone(&call, &from, &mut ignore) => panic!("{ended:?}"),
        () = writes => {}
    }
    let (started, mut before) = (Instant::now(), 0);
    while size() != before {
        assert!(started.elapsed() < LONG, "the child is still writing");
        before = size();
        tokio::time::sleep(Duration::from_millis(400)).await;
    }
    assert_eq!(server.inspect().await.expect("look").data, DataDirectory::Incomplete);
}

/// Spec: BB-2, BB-3, BB-6, BB-7, EX-3, EX-71.
#[tokio::test]
async fn basebackup_options_are_validated_before_any_change() {
    let Some(mut fixture) = Fixture::new() else { return };
    let primary = fixture.primary("one").await;
    let replica = fixture.server("two");
    let check = async |option: &str| replica.check_basebackup(&[option.to_owned()]).await;
    let error = check("--max-rates=1M").await.expect_err("unknown");
    assert!(error.says("has no option `--max-rates`"), "{error}");
    check("--max-rat=1M").await.expect("pg_basebackup accepts an abbreviation");
    for known in ["--max-rate=1M", "--no-verify-checksums", "--format=tar", "--compress=9"] {
        check(known).await.expect(known);
    }
    let wal = replica.state_dir.join("wal");
    let waldir = format!("--waldir={}", wal.display());
    check(&waldir).await.expect("absent");
    std::fs::create_dir(&wal).expect("mkdir");
    own(&replica, &wal);
    check(&waldir).await.expect("empty");
    std::fs::write(wal.join("thesis.txt"), "years").expect("write");
    let error = check(&waldir).await.expect_err("somebody's");
    assert!(error.says("thesis.txt") && error.says("empty it"), "{error}");
    std::fs::remove_file(wal.join("thesis.txt")).expect("removed");
    // WAL that Surus itself left in the directory may be replaced.
    let from = remote(&primary, "replicator");
    let options = [waldir.clone(), "--compress=9".into(), "--format=tar".into()];
    replica
        .basebackup(&from, &options, &mut |_| {})
        .await
        .expect("the base backup succeeds without the forbidden options");
    check(&waldir).await.expect("the directory contains only WAL of the copy being replaced");
    replica.clear_data_directory().await.expect("the copy made by Surus can be removed");
    assert_eq!(std::fs::read_dir(&wal).expect("the WAL directory is kept").count(), 0);
    let mut options = vec![waldir, "--max-rate=100M".into()];
    let version = sql(&primary, "SHOW server_version_num").await.and_then(|v| v.parse().ok());
    if version.is_some_and(|version: u32| version >= 150_000) {
        options.push("--compress=server-gzip:3".into());
    }
    replica.basebackup(&from, &options, &mut |_| {}).await.expect("copied again");
    replica.start(&files(&replica, Some(&primary)), LONG, Ready::Accepting).await.expect("start");
    // A pg_wal symlink, such as one created manually, is preserved even without this option.
    replica.stop(StopMode::Fast, Some(LONG)).await.expect("stop");
    replica.clear_data_directory().await.expect("cleared");
    replica.basebackup(&from, &[no_sync()], &mut |_| {}).await.expect("copied once more");
    let real = |path: PathBuf| std::fs::canonicalize(path).expect("the path exists");
    assert_eq!(real(replica.data_dir.join("pg_wal")), real(wal));
}

/// Creates the tablespace `s` on the primary. Returns its directory and the replica's counterpart.
async fn tablespace(primary: &Server, replica: &Server) -> (PathBuf, PathBuf) {
    let (source_dir, target_dir) =
        (primary.state_dir.join("space"), replica.state_dir.join("space"));
    for (server, dir) in [(primary, &source_dir), (replica, &target_dir)] {
        std::fs::create_dir(dir).expect("mkdir");
        own(server, dir);
    }
    sql(primary, &format!("CREATE TABLESPACE s LOCATION '{}'", source_dir.display())).await;
    (source_dir, target_dir)
}

/// Spec: BB-1, BB-6, EX-72, W-3.
#[tokio::test]
async fn tablespaces_are_mapped_and_foreign_files_are_kept() {
    let Some(mut fixture) = Fixture::new() else { return };
    let primary = fixture.primary("one").await;
    let replica = fixture.server("two");
    let (source_dir, target_dir) = tablespace(&primary, &replica).await;
    assert_eq!(tablespaces_of(&primary.connection).await, std::slice::from_ref(&source_dir));
    sql(&primary, "CREATE TABLE t TABLESPACE s AS SELECT 42 AS x").await;
    let from = remote(&primary, "replicator");
    // On a single machine without a mapping, the target is the source's own tablespace directory.
    let error = replica
        .basebackup(&from, &[], &mut |_| {})
        .await
        .expect_err("the tablespace directory is in use");
    assert!(error.says("not empty"), "{error}");
    assert!(std::fs::read_dir(&source_dir).expect("there").count() > 0);
    replica
        .clear_data_directory()
        .await
        .expect("the stale files of the failed copy can be removed");
    assert_eq!(sql(&primary, "SELECT x::text FROM t").await.as_deref(), Some("42"));
    let mapping = format!("--tablespace-mapping={}={}", source_dir.display(), target_dir.display());
    replica.basebackup(&from, &[mapping], &mut |_| {}).await.expect("copied");
    replica.start(&files(&replica, Some(&primary)), LONG, Ready::Accepting).await.expect("start");
    assert_eq!(sql(&replica, "SELECT x::text FROM t").await.as_deref(), Some("42"));
    replica.stop(StopMode::Fast, Some(LONG)).await.expect("stop");
    std::fs::write(target_dir.join("precious"), "not ours").expect("write");
    replica.clear_data_directory().await.expect("cleared");
    let left: Vec<PathBuf> = std::fs::read_dir(&target_dir)
        .expect("the tablespace directory is kept")
        .flatten()
        .map(|e| e.path())
        .collect();
    assert_eq!(left, [target_dir.join("precious")]);
    assert_eq!(sql(&primary, "SELECT x::text FROM t").await.as_deref(), Some("42"));
}

/// pg_basebackup fills tablespace directories before it creates their symlinks. The files that it
/// leaves there when interrupted would block the next base backup.
#[tokio::test]
async fn interrupted_basebackup_leaves_no_stale_tablespace() {
    let Some(mut fixture) = Fixture::new() else { return };
    let primary = fixture.primary("one").await;
    let replica = fixture.server("two");
    let (source_dir, target_dir) = tablespace(&primary, &replica).await;
    sql(&primary, "CREATE TABLE t TABLESPACE s AS SELECT * FROM generate_series(1, 50000) x").await;
    let from = Remote { tablespaces: vec![source_dir.clone()], ..remote(&primary, "replicator") };
    let mapping = format!("--tablespace-mapping={}={}", source_dir.display(), target_dir.display());
    let slow = [mapping.clone(), "--max-rate=32".to_owned()];
    let count = || std::fs::read_dir(&target_dir).expect("there").count();
    let filled = async {
        while count() == 0 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    let ignore_progress = &mut |_: CopyEvent| {};
    tokio::select! {
        ended = replica.basebackup(&from, &slow, ignore_progress) => panic!("{ended:?}"),
        () = filled => {}
    }
    std::fs::write(target_dir.join("precious"), "not ours").expect("write");
    replica.clear_data_directory().await.expect("cleared");
    assert_eq!(count(), 1, "only the foreign file remains");
    std::fs::remove_file(target_dir.join("precious")).expect("the foreign file exists");
    replica.basebackup(&from, &[mapping], &mut |_| {}).await.expect("copied");
}

/// When pg_basebackup loses its source, it empties the data directory but not the tablespaces. With
/// seemingly nothing to clear, every later base backup would find them in use.
#[tokio::test]
async fn basebackup_that_loses_source_leaves_no_stale_tablespace() {
    let Some(mut fixture) = Fixture::new() else { return };
    let primary = fixture.primary("one").await;
    let replica = fixture.server("two");
    let (source_dir, target_dir) = tablespace(&primary, &replica).await;
    sql(&primary, "CREATE TABLE t TABLESPACE s AS SELECT * FROM generate_series(1, 50000) x").await;
    let from = Remote { tablespaces: vec![source_dir.clone()], ..remote(&primary, "replicator") };
    let mapping = format!("--tablespace-mapping={}={}", source_dir.display(), target_dir.display());
    let slow = [mapping.clone(), "--max-rate=32".to_owned()];
    let is_filled = || std::fs::read_dir(&target_dir).expect("there").count() > 0;
    let stop_source = async {
        while !is_filled() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        primary.stop(StopMode::Immediate, None).await.expect("stop");
    };
    let ignore_progress = &mut |_: CopyEvent| {};
    let (copied, ()) = tokio::join!(replica.basebackup(&from, &slow, ignore_progress), stop_source);
    copied.expect_err("the source has stopped");
    assert!(is_filled());
    if replica.inspect().await.expect("look").data != DataDirectory::Empty {
        replica.clear_data_directory().await.expect("clear the directory as the daemon does");
    }
    primary.start(&files(&primary, None), LONG, Ready::ReadWrite).await.expect("start");
    replica.basebackup(&from, &[mapping], &mut |_| {}).await.expect("copied");
}

/// Spec: E-1, E-2, W-1, W-2, EX-69, EX-70.
#[tokio::test]
async fn symlinks_and_mount_points_are_preserved() {
    let Some(mut fixture) = Fixture::new() else { return };
    let primary = fixture.primary("one").await;
    let from = remote(&primary, "replicator");
    let linked = fixture.server("two");
    let real = linked.state_dir.join("real");
    std::fs::create_dir(&real).expect("mkdir");
    own(&linked, &real);
    std::os::unix::fs::symlink(&real, &linked.data_dir).expect("symlink");
    for _ in 0..2 {
        linked.basebackup(&from, &[no_sync()], &mut |_| {}).await.expect("copied");
        assert!(linked.data_dir.is_symlink() && real.join("PG_VERSION").exists());
        linked.clear_data_directory().await.expect("cleared");
        assert!(linked.data_dir.is_symlink() && real.is_dir());
    }
    let mounted = fixture.server("three");
    let Some(_mount) = Mount::tmpfs(&mounted.data_dir) else { return };
    std::fs::create_dir(mounted.data_dir.join("lost+found")).expect("mkdir");
    for _ in 0..2 {
        mounted.basebackup(&from, &[no_sync()], &mut |_| {}).await.expect("copied");
        mounted.verify_copy(None).await.expect("a valid database cluster");
        assert!(mounted.data_dir.join("lost+found").exists());
        mounted.clear_data_directory().await.expect("cleared");
    }
    mounted.basebackup(&from, &[no_sync()], &mut |_| {}).await.expect("copied");
    mounted.start(&files(&mounted, Some(&primary)), LONG, Ready::Accepting).await.expect("start");
    mounted.stop(StopMode::Immediate, None).await.expect("stop");
}

/// Spec: EX-73.
#[tokio::test]
async fn full_disk_is_reported_and_can_be_cleared() {
    let Some(mut fixture) = Fixture::new() else { return };
    let primary = fixture.primary("one").await;
    let replica = fixture.server("two");
    let Some(_mount) = Mount::tmpfs_of(&replica.data_dir, "16m") else { return };
    let from = remote(&primary, "replicator");
    let error = replica.basebackup(&from, &[], &mut |_| {}).await.expect_err("full");
    assert!(error.says("No space left on device"), "{error}");
    let left = replica.inspect().await.expect("look").data;
    assert!(matches!(left, DataDirectory::Incomplete | DataDirectory::Empty), "{left:?}");
    replica.clear_data_directory().await.expect("cleared");
    assert_eq!(replica.inspect().await.expect("look").data, DataDirectory::Empty);
}

/// Spec: EX-63, EX-77.
#[tokio::test]
async fn source_crash_or_rejection_is_reported() {
    let Some(mut fixture) = Fixture::new() else { return };
    let primary = fixture.primary("one").await;
    let replica = fixture.server("two");
    let wrong = Remote {
        passfile: format!("127.0.0.1:{}:*:replicator:wrong", primary.connection.port),
        ..remote(&primary, "replicator")
    };
    let error = replica.basebackup(&wrong, &[], &mut |_| {}).await.expect_err("refused");
    assert!(error.says("password authentication failed"), "{error}");
    let from = remote(&primary, "replicator");
    let slow = ["--max-rate=32k".to_owned()];
    let (sender, mut told) = tokio::sync::mpsc::unbounded_channel();
    let mut on_progress = |news| {
        sender.send(news).ok();
    };
    let copying = replica.basebackup(&from, &slow, &mut on_progress);
    let stop_source = async {
        let first_progress =
            async { while !matches!(told.recv().await, Some(CopyEvent::Bytes(_))) {} };
        tokio::time::timeout(LONG, first_progress).await.expect("the base backup reports progress");
        primary.stop(StopMode::Immediate, None).await.expect("stop");
    };
    let (copied, ()) = tokio::join!(copying, stop_source);
    let error = copied.expect_err("the source has stopped");
    assert!(error.says("pg_basebackup"), "{error}");
    assert_eq!(replica.postmaster().presence(), Ok(Default::default()));
}

/// The child would write into the data that the next method restores.
#[tokio::test]
async fn detached_child_of_bootstrap_method_is_killed() {
    let Some(mut fixture) = Fixture::new() else { return };
    let server = fixture.server("one");
    let pid_file = server.state_dir.join("child");
    let body =
        format!("setsid sleep 600 > /dev/null 2>&1 & echo $! > {}; exit 5", pid_file.display());
    let command = script(&fixture, "leaves.sh", &body);
    let method = CustomMethod { command, ..CustomMethod::default() };
    let error = server.custom_bootstrap(&method, "demo").await.expect_err("the method fails");
    assert!(error.says("exit code 5"), "{error}");
    let pid = std::fs::read_to_string(&pid_file).expect("noted");
    assert!(
        std::fs::read_link(format!("/proc/{}/cwd", pid.trim())).is_err(),
        "the child is still running"
    );
}
