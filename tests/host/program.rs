//! Tests that external commands started by the daemon are killed when they are no longer needed,
//! and that orphans of an earlier daemon run are found.
use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use surus_host::config::bin_dir::{PROGRAMS, find_bin_dir};
use surus_host::os::procfs::{self, kill_all};
use surus_host::postgres::process::command::{Program, Stream};
use surus_pure::config::load;

fn shell(script: &str, mark: &Path) -> Program {
    Program::new("sh", mark, None).args(["-c", script])
}

pub fn text(path: &Path) -> String {
    std::fs::read_to_string(path).unwrap_or_default()
}

/// Waits until the file contains a complete line and returns it.
pub async fn line_of(path: &Path) -> String {
    until(|| text(path).ends_with('\n')).await;
    text(path).trim().to_owned()
}

pub async fn until(done: impl Fn() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while !done() {
        assert!(Instant::now() < deadline, "timed out waiting for the condition");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

pub fn alive(pid: &str) -> bool {
    // A zombie has an empty command line. So does, briefly, a process in `exec`.
    !std::fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default().is_empty()
}

#[tokio::test]
async fn error_contains_exit_code_and_output() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let error = shell("seq 1 30; echo oops >&2; exit 7", dir.path()).run().await;
    let error = error.expect_err("exit 7");
    assert!(error.says("exit code 7") && error.says("oops"), "{error}");
    assert!(
        !error.says(" 5 |") && error.says(" 30"),
        "only the tail of the output is kept: {error}"
    );
    let output = shell("printf 'a\\rb\\nc'", dir.path()).run().await.expect("fine");
    assert_eq!((output.stdout.as_str(), output.code), ("a\nb\nc\n", 0));
    let missing = Program::new("/no/such/program", dir.path(), None).run().await;
    assert!(missing.expect_err("missing").says("/no/such/program"));
    let killed = shell("kill -9 $$", dir.path()).run().await.expect_err("the command was killed");
    assert!(killed.says("was killed by signal 9 and produced no output"), "{killed}");
    let killed = shell("kill -9 $$", dir.path()).run_any(&mut |_, _| true).await;
    assert_eq!(killed.expect("an exit status").code, -9);
}

/// A reload or stop signal to the daemon's process group is not meant for a running command.
#[tokio::test]
async fn command_runs_in_separate_process_group() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let output = shell("cut -d ' ' -f 5 /proc/$$/stat", dir.path()).run().await.expect("fine");
    let own = rustix::process::getpgrp().as_raw_nonzero().to_string();
    assert!(!output.stdout.trim().is_empty() && output.stdout.trim() != own, "{}", output.stdout);
}

#[tokio::test]
async fn output_lines_are_streamed_to_callback() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let mut lines = Vec::new();
    let script = "echo one; echo two >&2; echo three";
    let mut on_line = |stream: Stream, line: &str| {
        lines.push((stream, line.to_owned()));
        line != "three"
    };
    let output = shell(script, dir.path()).run_with(&mut on_line).await.expect("fine");
    assert_eq!(lines.len(), 3);
    assert!(lines.contains(&(Stream::Stderr, "two".into())));
    assert!(!output.tail.contains(&"three".to_owned()));
}

#[tokio::test]
async fn environment_has_marker_and_no_daemon_settings() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    for name in ["PATRONI_SUPERUSER_PASSWORD", "SURUS_OF_ANOTHER", "NOTIFY_SOCKET"] {
        // SAFETY: no other thread of this process reads the environment now.
        unsafe { std::env::set_var(name, "hunter2") };
    }
    let output = shell("env", dir.path()).env("PGPASSFILE", "/p").run().await.expect("fine");
    assert!(output.stdout.contains(&format!("SURUS_OPERATION={}\n", dir.path().display())));
    assert!(output.stdout.contains("PGPASSFILE=/p\n"));
    assert!(!output.stdout.contains("hunter2"));
    assert!(
        output.stdout.contains("LANGUAGE=en\n"),
        "secrets are detected by their English labels"
    );
}

/// An inherited PGPASSWORD would make every replica fail to authenticate. Source:
/// fly-apps/postgres-ha#94, patroni/patroni#1489.
#[tokio::test]
async fn pgpassfile_removes_inherited_pgpassword() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    // SAFETY: no other thread of this process reads the environment now.
    unsafe { std::env::set_var("PGPASSWORD", "of-a-backup-tool") };
    for (given, stays) in [("PGOPTIONS", true), ("PGPASSFILE", false)] {
        let output = shell("env", dir.path()).env(given, "/p").run().await.expect("fine");
        assert_eq!(output.stdout.contains("of-a-backup-tool"), stays, "{given}");
    }
}

#[tokio::test]
async fn dropping_command_kills_its_descendants() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let pid_file = dir.path().join("pids");
    let script = format!("sleep 300 & echo $! $$ > {}; wait", pid_file.display());
    let running = tokio::spawn(shell(&script, dir.path()).run());
    let pids = line_of(&pid_file).await;
    until(|| pids.split(' ').all(alive)).await;
    running.abort();
    until(|| !pids.split(' ').any(alive)).await;
}

#[tokio::test]
async fn descendants_are_killed_when_command_exits() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let pid_file = dir.path().join("pid");
    let script = format!("sleep 300 & echo $! > {}", pid_file.display());
    let started = Instant::now();
    shell(&script, dir.path()).run().await.expect("fine");
    assert!(started.elapsed() < Duration::from_secs(60));
    let pid = line_of(&pid_file).await;
    until(|| !alive(&pid)).await;
}

/// A script may start a background service that keeps writing to its output.
#[tokio::test]
async fn background_output_does_not_delay_command_exit() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let script_with_background =
        "(for i in $(seq 900); do echo $i; sleep 0.1; done) & echo started";
    let started = Instant::now();
    let program = shell(script_with_background, dir.path()).allow_background_processes();
    program.run().await.expect("fine");
    assert!(started.elapsed() < Duration::from_secs(60), "{:?}", started.elapsed());
}

#[tokio::test]
async fn timeout_kills_command_and_is_reported() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let pid_file = dir.path().join("pid");
    let script = format!("echo $$ > {}; echo working; sleep 300", pid_file.display());
    let limit = Duration::from_secs(4); // allows time for the shell to start
    let error =
        shell(&script, dir.path()).timeout(limit).run().await.expect_err("the command times out");
    assert!(error.says("4s") && error.says("working"), "{error}");
    let pid = line_of(&pid_file).await;
    until(|| !alive(&pid)).await;
}

#[tokio::test]
async fn leftovers_of_an_earlier_life_are_killed_with_their_group() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let pid_file = dir.path().join("pids");
    let script =
        format!("sleep 300 & setsid sleep 301 & echo $$ $! > {}; wait", pid_file.display());
    let mut left = Command::new("setsid")
        .args(["sh", "-c", &script])
        .env(procfs::OPERATION_VARIABLE, dir.path())
        .env(procfs::RUN_ID, "1-1")
        .stdout(Stdio::null())
        .spawn()
        .expect("started");
    let own_pid_file = dir.path().join("own");
    let script = format!("echo $$ > {}; exec sleep 302", own_pid_file.display());
    let own = tokio::spawn(shell(&script, dir.path()).run());
    let own_pid = line_of(&own_pid_file).await;
    let pids = line_of(&pid_file).await;
    let mark = dir.path().display().to_string();
    let run_id = procfs::run_id();
    until(|| procfs::orphaned_processes(&mark, &run_id).is_ok_and(|left| left.len() >= 3)).await;
    let killed =
        kill_all(|| procfs::orphaned_processes(&mark, &run_id), true, Duration::from_secs(60));
    assert!(killed.expect("killed") >= 3);
    left.wait().expect("reaped");
    assert!(!pids.split(' ').any(alive));
    until(|| alive(&own_pid)).await; // commands of this run keep running
    own.abort();
}

/// Not a real test: the fake daemon that the next test kills.
#[tokio::test]
#[ignore = "a helper process, not a test"]
async fn daemon_that_is_killed() {
    let Some(dir) = std::env::var_os("DAEMON_DIR") else { return };
    let pid_file = Path::new(&dir).join("pid");
    let script = format!("echo $$ > {}; exec sleep 300", pid_file.display());
    let _ = shell(&script, Path::new(&dir)).run().await;
}

#[tokio::test]
async fn command_dies_when_daemon_is_killed() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let own = std::env::current_exe().expect("the test binary has a path");
    let mut daemon = Command::new(own)
        .args(["--exact", "--ignored", "program::daemon_that_is_killed"])
        .env("DAEMON_DIR", dir.path())
        .stdout(Stdio::null())
        .spawn()
        .expect("started");
    let pid = line_of(&dir.path().join("pid")).await;
    until(|| alive(&pid)).await;
    daemon.kill().expect("killed");
    daemon.wait().expect("reaped");
    until(|| !alive(&pid)).await;
}

/// Among equal versions, the first in PATH is chosen, as in a shell.
#[test]
fn newest_binaries_matching_data_version_are_chosen() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let bin_dirs = ["old", "first", "second"].map(|name| dir.path().join(name));
    for (bin_dir, version) in bin_dirs.iter().zip(["15.999", "18.999", "18.999"]) {
        std::fs::create_dir(bin_dir).expect("mkdir");
        for name in PROGRAMS {
            let script = format!("#!/bin/sh\necho 'postgres (PostgreSQL) {version}'\n");
            std::fs::write(bin_dir.join(name), script).expect("written");
            let runs = PermissionsExt::from_mode(0o755);
            std::fs::set_permissions(bin_dir.join(name), runs).expect("chmod");
        }
    }
    let usual = std::env::var_os("PATH").unwrap_or_default();
    let all = bin_dirs.iter().cloned().chain(std::env::split_paths(&usual));
    // SAFETY: no other thread of this process reads the environment now.
    unsafe { std::env::set_var("PATH", std::env::join_paths(all).expect("names")) };
    let text = "scope: demo\nname: n1\nrestapi: {listen: '127.0.0.1:8008'}\n\
        raft: {data_dir: DIR/state, self_addr: '127.0.0.1:2380'}\n\
        postgresql:\n  listen: 127.0.0.1:5432\n  data_dir: DIR/data\n  pgpass: DIR/pgpass\n  \
        authentication: {superuser: {username: boss}, replication: {username: rep}}\n";
    let text = text.replace("DIR", &dir.path().display().to_string());
    let config =
        load(Path::new("surus.yml"), &text, &BTreeMap::new()).expect("a valid configuration");
    let postgresql = config.postgresql.expect("a postgresql section");
    assert_eq!(find_bin_dir(&postgresql), Ok(bin_dirs[1].clone()));
    std::fs::create_dir(dir.path().join("data")).expect("mkdir");
    std::fs::write(dir.path().join("data/PG_VERSION"), "15\n").expect("written");
    assert_eq!(find_bin_dir(&postgresql), Ok(bin_dirs[0].clone()));
}
