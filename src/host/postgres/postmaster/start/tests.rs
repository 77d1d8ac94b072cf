use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};

use super::*;
use crate::postgres::testing::{Process, refusing_server, with_programs};
use surus_pure::postgres::wal::timeline_history::PLACEHOLDER_HISTORY;

/// Creating them at daemon startup is not enough, as `edit-config` can add more before a restart.
#[test]
fn start_creates_configured_directories() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let names = ["run/one", "run/other", "statistics", "log/of/ours"];
    let named = names.map(|name| dir.path().join(name));
    let [one, other, statistics, log] = named.each_ref().map(|path| path.display().to_string());
    let conf = format!(
        "unix_socket_directories = '{one}, \"{other}\", @abstract'\n\
             stats_temp_directory = '{statistics}'\nlog_directory = '{log}'\n"
    );
    let files = ConfFiles { postgresql_conf: Some(conf), ..ConfFiles::default() };
    fs::write(server.log().log_path(), "of before").expect("written");
    fs::set_permissions(&server.data_dir, PermissionsExt::from_mode(0o750)).expect("ours");
    assert_eq!(server.prepare_start(&files), Ok(9), "the log offset of this start");
    assert!(named.iter().all(|path| path.is_dir()));
    let mode = fs::metadata(&named[3]).expect("the directory exists").permissions().mode();
    assert_eq!(mode & 0o777, 0o750, "the log contains clients' statements");
}

/// PostgreSQL does not start in a container without /run/postgresql. Source:
/// kiasaki/docker-alpine-postgres#33, stellar/quickstart#17.
#[tokio::test]
async fn built_in_socket_directory_is_created_if_used() {
    let dir = tempfile::tempdir().expect("a directory");
    let [used, other] = ["run/used", "run/other"].map(|name| dir.path().join(name));
    let script = format!("[ $2 = unix_socket_directories ] && echo '{}, /tmp'", used.display());
    let server = with_programs(dir.path(), &[("postgres", script.as_str())]);
    let named = Some(String::from("unix_socket_directories = '/tmp'\n"));
    let named = ConfFiles { postgresql_conf: named, ..ConfFiles::default() };
    server.create_built_in_socket_dir(&named, &used).await;
    assert!(!used.exists(), "the operator has configured other directories");
    for built_in in [&used, &other] {
        server.create_built_in_socket_dir(&ConfFiles::default(), built_in).await;
    }
    assert!(used.is_dir() && !other.exists());
}

/// The slot's `xmin` would reach the new primary through `hot_standby_feedback`.
#[test]
fn standby_starts_without_the_slot_that_only_a_primary_maintains() {
    let is_kept = |major: &str, signal| {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        let slot = server.data_dir.join("pg_replslot/pg_conflict_detection");
        fs::create_dir_all(&slot).expect("mkdir");
        fs::write(server.data_dir.join("PG_VERSION"), major).expect("written");
        let files = ConfFiles { signal, ..ConfFiles::default() };
        server.prepare_start(&files).expect("the start is prepared");
        slot.exists()
    };
    assert!(!is_kept("19", Signal::Standby));
    assert!(is_kept("19", Signal::None) && is_kept("18", Signal::Standby));
}

/// The data directory's disk may be missing after the next reboot.
#[test]
fn start_records_cluster_locations() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    server.prepare_start(&ConfFiles::default()).expect("the start is prepared");
    assert!(dir.path().join("locations").exists());
}

/// Otherwise the next base backup would remove them, though they may be another cluster's by then.
#[test]
fn start_forgets_tablespaces_of_interrupted_backup() {
    let dir = tempfile::tempdir().expect("a directory");
    let (server, space) = (Server::example(dir.path()), dir.path().join("space"));
    server.data().record_tablespaces(std::slice::from_ref(&space), &[], 15).expect("noted");
    server.prepare_start(&ConfFiles::default()).expect("the start is prepared");
    fs::create_dir_all(space.join("PG_15_1")).expect("mkdir");
    server.data().clear_tablespaces().expect("nothing is recorded");
    assert!(space.join("PG_15_1").exists());
}

/// PostgreSQL rejects a data directory that a mount has made group-writable.
#[test]
fn start_restricts_data_directory_permissions() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let open = fs::Permissions::from_mode(0o770);
    fs::set_permissions(&server.data_dir, open).expect("chmod");
    server.prepare_start(&ConfFiles::default()).expect("the start is prepared");
    let meta = fs::metadata(&server.data_dir).expect("there");
    assert_eq!(meta.permissions().mode() & 0o777, 0o750);
}

/// PostgreSQL would treat the highest timeline ID as the newest timeline and fail to start.
#[test]
fn start_removes_placeholder_history_files() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let placeholder = server.data_dir.join("pg_wal/00000002.history");
    fs::write(&placeholder, PLACEHOLDER_HISTORY).expect("written");
    server.prepare_start(&ConfFiles::default()).expect("the start is prepared");
    assert!(!placeholder.exists());
}

/// PostgreSQL archives no WAL before such a file, which its archive library has already rejected.
#[test]
fn start_withdraws_stale_archive_requests() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let names = ["00000002.history", "00000003.history", "000000010000000000000001"];
    for (name, content) in names.iter().zip(["", "surus\n", "surus\n"]) {
        let waits = server.data_dir.join(format!("pg_wal/archive_status/{name}.ready"));
        fs::write(waits, content).expect("written");
    }
    server.prepare_start(&ConfFiles::default()).expect("the start is prepared");
    assert_eq!(
        server.wal().waiting_for_archive(),
        Ok(vec![names[0].to_owned()]),
        "only PostgreSQL's own request remains"
    );
    assert!(server.data_dir.join(format!("pg_wal/archive_status/{}.done", names[2])).exists());
}

/// A rewind or a base backup leaves the source's certificate, and none of the operator's symlinks.
#[tokio::test]
async fn start_restores_certificate_and_symlinks() {
    let dir = tempfile::tempdir().expect("a directory");
    let names = "case $2 in ssl_cert_file) echo server.crt;; ssl_key_file) echo ../key;; esac";
    let server = with_programs(dir.path(), &[("postgres", names)]);
    let [certificate, log] = ["server.crt", "log"].map(|name| server.data_dir.join(name));
    let logs = dir.path().join("logs");
    fs::write(&certificate, "its own").expect("written");
    fs::create_dir(&logs).and_then(|()| symlink(&logs, &log)).expect("a link");
    server.save_local_files().await;
    fs::write(&certificate, "the source's").expect("written");
    fs::remove_file(&log).expect("the symlink exists");
    server.prepare_start(&ConfFiles::default()).expect("the start is prepared");
    assert!(log.is_symlink());
    assert_eq!(fs::read_to_string(certificate).expect("the certificate exists"), "its own");
}

/// Orphaned backends hold the server's shared memory and keep writing.
#[test]
fn start_kills_orphaned_backends() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let mut session = Process::start(&server, "postgres: demo: boss", "");
    server.prepare_start(&ConfFiles::default()).expect("the start is prepared");
    assert!(!session.is_running());
}

/// PostgreSQL refuses to start while an empty lock file exists.
#[test]
fn start_removes_empty_lock_file() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let lock = server.data_dir.join("postmaster.pid");
    fs::write(&lock, "").expect("written");
    server.prepare_start(&ConfFiles::default()).expect("the start is prepared");
    assert!(!lock.exists());
}

/// Otherwise the WAL receiver would send the environment's password, which is for a backup tool.
#[test]
fn standby_with_passfile_ignores_pgpassword() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let removes = |conninfo: &str| {
        let conf = format!("primary_conninfo = '{conninfo}'\n");
        let files = ConfFiles { postgresql_conf: Some(conf), ..ConfFiles::default() };
        let command = server.postmaster_command(&files).expect("a command");
        let mut changed = command.as_std().get_envs();
        changed.any(|(name, value)| name == "PGPASSWORD" && value.is_none())
    };
    assert!(removes("user=rep passfile=/p") && !removes("user=rep"));
}

/// An included file may name the cluster that a distribution created.
#[test]
fn data_directory_is_passed_as_argument() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let command = server.postmaster_command(&ConfFiles::default()).expect("a command");
    let wanted = format!("--data_directory={}", server.data_dir.display());
    assert!(command.as_std().get_args().any(|argument| argument == wanted.as_str()));
}

/// Otherwise PostgreSQL's backends would share the OOM protection that systemd gives the daemon.
#[test]
fn backends_do_not_inherit_oom_protection() {
    let dir = tempfile::tempdir().expect("a directory");
    let command = Server::example(dir.path()).postmaster_command(&ConfFiles::default());
    let command = command.expect("a command");
    let mut given = command.as_std().get_envs();
    assert!(given.any(|(name, value)| name == "PG_OOM_ADJUST_FILE" && value.is_some()));
}

/// A standby never accepts writes, so a resumed start would never finish.
#[tokio::test]
async fn waiting_for_read_write_fails_on_standby() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    fs::write(server.data_dir.join("standby.signal"), "").expect("written");
    let running = Process::start(&server, "postgres", "");
    let held = ProcessHandle::open(running.pid())
        .expect("a pidfd can be opened")
        .expect("the process is running");
    let waits = server.await_ready(&held, Ready::ReadWrite);
    let result =
        tokio::time::timeout(Duration::from_secs(30), waits).await.expect("the wait finishes");
    let refused = result.expect_err("the server is a standby");
    assert!(refused.says("as a standby"), "{refused}");
}

/// PostgreSQL itself evaluates a lock file that may belong to another server.
#[test]
fn only_stale_lock_file_is_removed() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let lock = server.data_dir.join("postmaster.pid");
    let stays = |text: String| {
        fs::write(&lock, text).expect("written");
        server.postmaster().remove_stale_lock().expect("the lock file is readable");
        lock.exists()
    };
    let mut other = std::process::Command::new("sleep").arg("60").spawn().expect("sleep starts");
    assert!(!stays(String::new()) && !stays(format!("{}\n", other.id())));
    assert!(!stays(format!("-{}\n", other.id())), "a single-user backend had that PID");
    assert!(stays(format!("{}\n", i32::MAX)), "no process has that PID");
    other.kill().and_then(|()| other.wait()).expect("sleep exits");
    let running = Process::start(&server, "postgres: demo: checkpointer", "");
    assert!(stays(String::new()) && stays(format!("{}\n", running.pid())));
}

/// Orphans hold their server's shared memory and would keep writing alongside the next server.
#[test]
fn only_orphans_are_terminated_and_get_sigquit_first() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let at = |name: String| server.data_dir.join(name);
    let begin = |number: i32| {
        let script = format!("trap 'kill $!; exit 0' QUIT; sleep 60 & echo > ready{number}; wait");
        Process::start(&server, "postgres: demo: walwriter", &script)
    };
    let mut children = [1, 2].map(begin);
    let postmaster = Process::start(&server, "postgres", "");
    let is_ready = |number| at(format!("ready{number}")).exists();
    // Between fork and exec of `sleep`, there are briefly two processes with the shell's name.
    while !(is_ready(1)
        && is_ready(2)
        && server.postmaster().presence().is_ok_and(|it| it.others.len() == 2))
    {
        std::thread::sleep(POLL_INTERVAL);
    }
    assert_eq!(server.postmaster().kill_orphans(), Ok(0));
    assert!(children.iter_mut().all(Process::is_running));
    drop(postmaster);
    assert_eq!(server.postmaster().kill_orphans(), Ok(2));
    assert!(children.iter_mut().all(Process::exits_successfully), "a child was killed by a signal");
}

#[test]
fn only_last_started_postmaster_is_recognized() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let [one, other] = ["one", "other"].map(|_| Process::start(&server, "postgres", ""));
    assert_eq!(
        [one.pid(), i32::MAX].map(|pid| server.data().was_started_by_surus(pid)),
        [Ok(false), Ok(false)]
    );
    server.data().record_started(one.pid()).expect("noted");
    assert_eq!(
        [&one, &other].map(|it| server.data().was_started_by_surus(it.pid())),
        [Ok(true), Ok(false)]
    );
}

/// A server that refuses the login is up but may be a standby, which only its control file shows.
#[tokio::test]
async fn readiness_depends_on_lock_file_and_login() {
    let dir = tempfile::tempdir().expect("a directory");
    let server =
        Server { connection: refusing_server("28000").await, ..Server::example(dir.path()) };
    let lock = server.data_dir.join("postmaster.pid");
    let readiness = async |status: &str, pid: i32| {
        fs::write(&lock, format!("7\n/data\n1\n5432\n\n\n\n{status}\n")).expect("written");
        let mut results = Vec::new();
        for ready in [Ready::Accepting, Ready::ReadWrite, Ready::LeaseStatus] {
            results.push(server.is_ready(pid, ready).await.expect("the check succeeds"));
        }
        results
    };
    assert_eq!(readiness("standby", 7).await, [true, false, true]);
    assert_eq!(readiness("ready", 7).await, [true, false, true]);
    assert_eq!(readiness("starting", 7).await, [false, false, true]);
    assert_eq!(readiness("ready", 8).await, [false; 3], "the lock file belongs to another process");
}

/// Otherwise this start would report an earlier failure, and an oversized log would keep growing.
#[test]
fn start_discards_logs_of_earlier_starts() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let collected = server.data_dir.join(CURRENT_LOGFILES);
    fs::write(&collected, "stderr log/of-before\n").expect("written");
    let log = fs::File::create(server.log().log_path()).expect("created");
    log.set_len(17 << 20).expect("a sparse file");
    assert_eq!(server.prepare_start(&ConfFiles::default()), Ok(0));
    assert!(!collected.exists());
}

/// Otherwise Surus would kill a server that the operator started to read the moved-away cluster.
#[tokio::test]
async fn directory_of_exited_server_is_forgotten() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let running = Process::start(&server, "postgres", "");
    assert!(server.postmaster_handle().await.is_ok_and(|held| held.is_some()));
    drop(running);
    assert!(server.held.dir().is_some(), "its children may still use the directory");
    assert_eq!(server.postmaster().kill_orphans(), Ok(0));
    assert!(server.held.dir().is_none());
}

/// The logging collector writes the cause and exits last.
#[tokio::test]
async fn start_failure_includes_output_written_after_exit() {
    let dir = tempfile::tempdir().expect("a directory");
    let script = "cd \"$2\"; (sleep 1.5; echo 'FATAL:  the reason' >&2) & exit 1";
    let server = with_programs(dir.path(), &[("postgres", script)]);
    let (files, long) = (ConfFiles::default(), Duration::from_secs(30));
    let failed = server.start(&files, long, Ready::Accepting).await.expect_err("the server exited");
    assert!(failed.says("the reason"), "{failed}");
}
