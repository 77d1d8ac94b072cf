use super::*;
use crate::os::fs::Files;
use crate::postgres::testing::{Process, control_data, install, with_programs};
use std::fs;

fn is_empty(dir: &Path) -> Result<bool, Problem> {
    Files::of(None).is_empty(dir)
}

/// Spec: E-1.
#[test]
fn directory_with_dot_files_and_lost_found_is_empty() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path = dir.path();
    fs::create_dir(path.join("lost+found")).expect("mkdir");
    fs::write(path.join(".keep"), "").expect("write");
    assert_eq!(is_empty(path), Ok(true));
    assert_eq!(is_empty(&path.join("absent")), Ok(true));
    fs::write(path.join("PG_VERSION"), "15").expect("write");
    assert_eq!(is_empty(path), Ok(false));
}

/// Spec: E-1.
#[test]
fn directory_with_only_control_file_is_not_empty() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    fs::create_dir(dir.path().join("global")).expect("mkdir");
    fs::write(dir.path().join("global/pg_control"), "").expect("write");
    assert_eq!(is_empty(dir.path()), Ok(false));
}

/// A backup that was never recovered is not a crashed primary.
#[test]
fn primary_is_distinguished_from_standby_and_backup() {
    let classify = |state: &str, found: Inspected| {
        let control = Control { state: state.into(), ..Control::default() };
        match present(&control, &found) {
            DataDirectory::Present { was_primary, clean, .. } => (was_primary, clean),
            other => panic!("{other}"),
        }
    };
    let none = Inspected::default;
    assert_eq!(classify("shut down", none()), (true, true));
    assert_eq!(classify("in production", none()), (true, false));
    assert_eq!(classify("shut down in recovery", none()), (false, true));
    let standby = Inspected { standby_signal: true, ..none() };
    let recovers = Inspected { recovery_signal: true, ..none() };
    assert_eq!(classify("shut down", standby), (false, true));
    assert_eq!(classify("shut down", recovers), (false, true));
    let backup = Inspected { backup_label: Some(BackupLabel::default()), ..none() };
    assert_eq!(classify("shut down", backup), (false, false));
}

#[test]
fn base_backup_is_complete_once_a_server_has_run() {
    let is_complete = |mark: Option<&str>, postmaster: Option<i32>| {
        let unfinished = mark.map(str::to_owned);
        Inspected { unfinished, postmaster, ..Inspected::default() }.is_complete()
    };
    assert!(
        is_complete(None, None)
            && is_complete(Some(STARTED), None)
            && is_complete(Some(COPIED), Some(7))
    );
    assert!(!is_complete(Some(COPIED), None) && !is_complete(Some("rewind"), Some(7)));
}

#[test]
fn directory_without_control_file_is_not_in_place() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let server = Server::example(dir.path());
    assert_eq!(server.data_is_in_place(), Ok(false));
    fs::create_dir(server.data_dir.join("global")).expect("mkdir");
    fs::write(server.data_dir.join("global/pg_control"), "").expect("write");
    assert_eq!(server.data_is_in_place(), Ok(true));
}

/// The lock file may be stale, in which case its PID may belong to any process.
#[test]
fn lock_file_pid_is_used_only_if_it_runs_in_data_dir() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let server = Server::example(dir.path());
    let backend = Process::start(&server, "postgres: demo: checkpointer", "");
    let [one, other] = ["one", "other"].map(|_| Process::start(&server, "postgres", ""));
    let observed = |named: i32| {
        fs::write(server.data_dir.join("postmaster.pid"), format!("{named}\n")).expect("written");
        let found = server.data().inspect_files().expect("the inspection succeeds");
        (found.postmaster, found.pid_file.map(|file| file.pid))
    };
    for (named, left) in [(&one, &other), (&other, &one)] {
        assert_eq!(observed(named.pid()), (Some(named.pid()), Some(named.pid())));
        let others = server.postmaster().presence().expect("the inspection succeeds").others;
        assert!(others.len() == 2 && others.contains(&backend.pid()), "{others:?}");
        assert!(others.contains(&left.pid()), "{others:?}");
    }
    let (postmaster, pid_file) = observed(1);
    assert!(postmaster.is_some_and(|pid| pid != backend.pid()) && pid_file.is_none());
}

/// Otherwise a server still restoring a backup would be stopped as a leader without a guard.
#[tokio::test]
async fn recovering_server_is_not_running_as_primary() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let server = with_programs(dir.path(), &[]);
    let is_primary = async |state: &str| {
        install(dir.path(), "pg_controldata", &control_data(state));
        server.inspect().await.expect("the inspection succeeds").running_as_primary
    };
    assert!(!is_primary("in production").await, "the server has crashed");
    let _running = Process::start(&server, "postgres", "");
    assert!(is_primary("in production").await && !is_primary("in archive recovery").await);
    fs::write(server.data_dir.join("standby.signal"), "").expect("written");
    assert!(!is_primary("in production").await, "the server is about to become a standby");
}

#[test]
fn only_complete_base_backup_is_marked_as_started() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let server = Server::example(dir.path());
    for (before, after) in [("rewind", "rewind"), (COPIED, STARTED)] {
        server.data().mark_unfinished(before).expect("marked");
        server.mark_started().expect("noted");
        assert_eq!(server.data().unfinished(), Ok(Some(after.into())));
    }
}

/// Reporting corruption would cause a new base backup, which these binaries could not read either.
#[tokio::test]
async fn version_mismatch_is_distinguished_from_corruption() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let version = "echo 'postgres (PostgreSQL) 18.1'";
    let server = with_programs(dir.path(), &[("pg_controldata", "exit 1"), ("postgres", version)]);
    let found = async |major: &str| {
        fs::write(server.data_dir.join("PG_VERSION"), major).expect("written");
        match server.inspect().await.map(|found| found.data) {
            Ok(DataDirectory::Broken { problem }) => problem,
            other => panic!("{other:?}"),
        }
    };
    assert!(found("15\n").await.contains("set postgresql.bin_dir to the binaries of version 15"));
    assert!(found("18\n").await.contains("exit code 1"));
}

/// A healthy cluster that is mistaken for a broken one would be removed.
#[tokio::test]
async fn interrupted_pg_controldata_does_not_mark_data_broken() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    for (script, is_broken) in [("kill -9 $$", false), ("exit 1", true)] {
        let server = with_programs(dir.path(), &[("pg_controldata", script)]);
        fs::write(server.data_dir.join("PG_VERSION"), "15").expect("written");
        let observed = server.inspect().await.map(|found| found.data);
        assert_eq!(observed.is_err(), !is_broken, "{observed:?}");
        assert_eq!(matches!(observed, Ok(DataDirectory::Broken { .. })), is_broken);
    }
    // pg_controldata fails like this during a package upgrade or without free file descriptors. It
    // would still print a corrupt control file.
    let server = with_programs(dir.path(), &[("pg_controldata", "exit 127")]);
    fs::create_dir(server.data_dir.join("global")).expect("mkdir");
    fs::write(server.data_dir.join("global/pg_control"), [0; 8192]).expect("written");
    assert!(server.inspect().await.is_err());
}

#[tokio::test]
async fn markers_of_earlier_releases_are_read() {
    for (release, work) in
        [("0.1.0", "basebackup"), ("0.2.0", "basebackup"), ("0.4.0", "built-in delta")]
    {
        let samples = crate::testing::golden(release);
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        for (name, to) in [("data.surus-incomplete", dir.path()), ("surus.copy", &server.data_dir)]
        {
            std::fs::copy(samples.join("markers").join(name), to.join(name)).expect("copied");
        }
        assert_eq!(server.data().unfinished(), Ok(Some(work.into())), "{release}");
        let written = std::fs::read_to_string(server.data_dir.join("surus.copy")).expect("read");
        let id = server.copy_id().await.expect("the copy ID is read");
        assert_eq!(format!("{id:016x}\n"), written, "{release}");
    }
}
