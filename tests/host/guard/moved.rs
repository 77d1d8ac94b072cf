//! Tests the guard without a daemon: nothing commits after the deadline even if the daemon is
//! frozen and the data directory is moved.
use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;
use std::process::Command;

use rustix::process::{Pid, Resource, Rlimit, Signal, prlimit};
use surus_host::guard::Guard;
use tokio::time::sleep;

use super::harness::{
    Postgres, TestDir, as_postgres, create_cluster, is_installed, launch, ms, process_exists,
};
use super::harness::{fake_server, required_owner, signal, until};
use super::{LEASE_MS, arm_for, guard, guard_pid};
use crate::disk::{run, text};
use crate::prerequisite::require;

/// Returns an armed guard that holds a process handle for the postmaster before the deadline.
async fn armed_guard(home: &TestDir, server: u32) -> Guard {
    let guard = guard(home.path());
    guard.watch(server as i32).expect("the postmaster's start time is readable");
    arm_for(&guard, LEASE_MS);
    guard
}

async fn assert_fenced(guard: &Guard, running: &[u32]) {
    assert!(running.len() >= 4, "{running:?}");
    assert!(process_exists(running[0]), "the postmaster runs until the deadline");
    until("the fence", || guard.view().fenced_count == 1).await;
    let left: Vec<u32> = running.iter().copied().filter(|pid| process_exists(*pid)).collect();
    assert_eq!(left, Vec::<u32>::new(), "these processes could still commit");
    assert!(guard.is_postmaster_dead(running[0]));
}

fn server_pids(postgres: &Postgres) -> Vec<u32> {
    let postmaster = postgres.server.id();
    let others = postgres.home.processes().into_iter().filter(|pid| *pid != postmaster);
    [postmaster].into_iter().chain(others).collect()
}

#[tokio::test]
async fn guard_fences_postgres_after_data_dir_is_moved() {
    if !is_installed() {
        return;
    }
    let home = TestDir::new();
    let mut postgres = Postgres::start(&home).await;
    let running = server_pids(&postgres);
    let guard = armed_guard(&home, postgres.server.id()).await;
    fs::rename(home.path().join("data"), home.path().join("elsewhere")).expect("rename succeeds");
    assert_fenced(&guard, &running).await;
    postgres.server.wait().expect("the postmaster has exited");
    fs::rename(home.path().join("elsewhere"), home.path().join("data")).expect("rename succeeds");
    guard.end();
}

/// The data directory is often a symlink to another disk, and the kernel reports a server's
/// resolved working directory. No daemon is left to give the guard the server's PID. Promise P1.
#[tokio::test]
async fn guard_fences_server_behind_symlink() {
    let home = TestDir::new();
    let (data, link) = (home.path().join("data"), home.path().join("link"));
    symlink(&data, &link).expect("a symlink");
    let mut server = fake_server(&home, &data);
    let binary = Path::new(env!("CARGO_BIN_EXE_surus"));
    let guard = Guard::ensure(&link, home.path(), Some(binary)).expect("the guard starts");
    arm_for(&guard, 50);
    until("the server to exit", || server.try_wait().expect("the child can be polled").is_some())
        .await;
    guard.end();
}

/// Frozen children of a killed postmaster are found by the postmaster's working directory.
#[tokio::test]
async fn guard_kills_orphans_in_moved_directory() {
    if !is_installed() {
        return;
    }
    let home = TestDir::new();
    let mut postgres = Postgres::start(&home).await;
    let running = server_pids(&postgres);
    let guard = armed_guard(&home, postgres.server.id()).await;
    fs::rename(home.path().join("data"), home.path().join("elsewhere")).expect("rename succeeds");
    running[1..].iter().for_each(|pid| signal(*pid, Signal::STOP));
    signal(running[0], Signal::KILL);
    postgres.server.wait().expect("the postmaster has exited");
    until("the fence", || guard.view().fenced_count == 1).await;
    // A killed process releases its working directory shortly before it disappears.
    until("the processes to exit", || !running.iter().any(|pid| process_exists(*pid))).await;
    fs::create_dir(home.path().join("data")).expect("the fixture needs a data directory");
    guard.end();
}

/// The guard was not given the PID. It also keeps a process handle for a postmaster that it found
/// by its working directory.
#[tokio::test]
async fn guard_tracks_postmaster_that_it_discovered() {
    if !is_installed() {
        return;
    }
    let home = TestDir::new();
    let mut postgres = Postgres::start(&home).await;
    let running = server_pids(&postgres);
    let guard = guard(home.path());
    arm_for(&guard, LEASE_MS);
    sleep(ms(300)).await;
    fs::rename(home.path().join("data"), home.path().join("elsewhere")).expect("rename succeeds");
    assert_fenced(&guard, &running).await;
    postgres.server.wait().expect("the postmaster has exited");
    fs::create_dir(home.path().join("data")).expect("the fixture needs a data directory");
    guard.end();
}

#[tokio::test]
async fn guard_fences_postgres_after_lazy_unmount() {
    if !is_installed() {
        return;
    }
    let home = TestDir::new();
    let data = home.path().join("data");
    let mounted = run("mount", &["-t", "tmpfs", "tmpfs", text(&data)]);
    if require("namespaces", mounted).is_none() {
        return;
    }
    let mut postgres = Postgres::start(&home).await;
    let running = server_pids(&postgres);
    let guard = armed_guard(&home, postgres.server.id()).await;
    run("umount", &["-l", text(&data)]).expect("the lazy unmount succeeds");
    assert_fenced(&guard, &running).await;
    postgres.server.wait().expect("the postmaster has exited");
    guard.end();
}

/// The guard opens everything that it needs when it is armed. The limit is 1 because the kernel
/// polls no descriptor at a limit of 0. Frozen backends do not exit with their postmaster, so the
/// guard has to kill each of them.
#[tokio::test]
async fn guard_fences_postgres_without_free_descriptors() {
    if !is_installed() {
        return;
    }
    let home = TestDir::new();
    let mut postgres = Postgres::start(&home).await;
    let running = server_pids(&postgres);
    let _guard = armed_guard(&home, postgres.server.id()).await;
    let none = Rlimit { current: Some(1), maximum: Some(1) };
    prlimit(Pid::from_raw(guard_pid(&home) as i32), Resource::Nofile, none).expect("lowered");
    running[1..].iter().for_each(|pid| signal(*pid, Signal::STOP));
    let stopped = || running.iter().all(|pid| !process_exists(*pid));
    until("all processes to be stopped", stopped).await;
    postgres.server.wait().expect("the postmaster has exited");
    // The guard cannot read process names, so it is never sure that no process remains and runs
    // until it is killed.
    signal(guard_pid(&home), Signal::KILL);
}

/// A process whose PID was reused, or was planted in the PID file, is neither trusted nor killed.
/// Spec: SEC-32.
#[tokio::test]
async fn foreign_pid_in_pid_file_is_ignored() {
    let home = TestDir::new();
    let mut other = Command::new("sleep").arg("600").spawn().expect("sleep starts");
    let file = home.path().join("guard.pid");
    let first = guard(home.path());
    let text = fs::read_to_string(&file).expect("the PID file exists");
    let own = first.view().pid.expect("the guard is running").to_string();
    first.end();
    for forged in [format!("{}\n", other.id()), text.replace(&own, &other.id().to_string())] {
        fs::write(&file, forged).expect("planted");
        let guard = guard(home.path());
        assert_ne!(guard.view().pid, Some(other.id()));
        guard.end();
    }
    assert_eq!(
        other.try_wait().expect("the child can be polled"),
        None,
        "the other process was not killed"
    );
    other.kill().expect("ended");
    other.wait().expect("reaped");
}

/// A PID is trusted only if the recorded boot, start time, identifier and executable also match.
#[tokio::test]
async fn pid_file_from_another_boot_is_ignored() {
    let home = TestDir::new();
    let first = guard(home.path());
    let file = home.path().join("guard.pid");
    let text = fs::read_to_string(&file).expect("the PID file exists");
    let lines: Vec<String> = text.lines().map(String::from).collect();
    let others = [lines[1].replace(' ', " 1"), "1".into(), "/bin/false".into()];
    let mut guards = vec![first];
    for (number, other) in others.into_iter().enumerate() {
        let mut lines = lines.clone();
        lines[number + 1] = other;
        fs::write(&file, lines.join("\n") + "\n").expect("written");
        let next = guard(home.path());
        assert_ne!(guards[0].pid(), next.pid(), "{lines:?}");
        guards.push(next);
    }
    guards.iter().for_each(Guard::end);
}

/// PostgreSQL's OS user owns the directory and plants symlinks that root might write through.
/// Spec: SEC-2.
#[tokio::test]
async fn root_does_not_write_through_planted_symlinks() {
    let Some((uid, _)) = required_owner() else { return };
    let home = TestDir::new();
    let canary = tempfile::NamedTempFile::new().expect("a file owned by root");
    fs::write(canary.path(), "safe").expect("written");
    fs::set_permissions(canary.path(), fs::Permissions::from_mode(0o600)).expect("ours");
    std::os::unix::fs::chown(home.path(), Some(uid), None).expect("we are root");
    for name in ["guard.pid", "guard.pid.new", "guard.new"] {
        symlink(canary.path(), home.path().join(name)).expect("planted");
    }
    let guard = guard(home.path());
    assert_eq!(fs::read_to_string(canary.path()).expect("the file exists"), "safe");
    guard.end();
    assert_eq!(fs::read_to_string(canary.path()).expect("the file exists"), "safe");
}

/// PostgreSQL's OS user could list root's processes in the file. None of them is signaled.
/// Spec: SEC-32.
#[tokio::test]
async fn pid_file_owned_by_other_user_is_ignored() {
    let Some((uid, gid)) = required_owner() else { return };
    let home = TestDir::new();
    let first = guard(home.path());
    let file = home.path().join("guard.pid");
    std::os::unix::fs::chown(&file, Some(uid), Some(gid)).expect("we are root");
    let second = guard(home.path());
    assert_ne!(first.view().pid, second.view().pid);
    assert!(first.is_alive(), "the listed process is not killed");
    second.end();
    first.end();
}

/// A process in another directory is never signaled, regardless of its name.
#[tokio::test]
async fn guard_ignores_server_in_other_directory() {
    if !is_installed() {
        return;
    }
    let (home, other) = (TestDir::new(), TestDir::new());
    create_cluster(&other);
    let mut bystander = launch(&other);
    until("the bystander", || !other.processes().is_empty()).await;
    let mut version = as_postgres("postgres");
    assert!(version.arg("--version").status().expect("postgres runs").success());
    let guard = guard(home.path());
    arm_for(&guard, 50);
    sleep(ms(600)).await;
    assert_eq!(bystander.try_wait().expect("the child can be polled"), None);
    bystander.kill().expect("ended");
    bystander.wait().expect("reaped");
    guard.end();
}
