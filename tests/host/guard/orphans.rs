//! Tests orphaned guards of nodes that no longer exist.
use surus_host::guard::orphans;

use super::harness::{TestDir, fake_server, until};
use super::*;

fn end_strays(home: &TestDir, known: Option<u32>) -> usize {
    let binary = Path::new(env!("CARGO_BIN_EXE_surus"));
    orphans::kill_orphaned_guards(&home.path().join("data"), known, Some(binary))
}

#[tokio::test]
async fn guard_of_wiped_node_is_found_by_path() {
    let home = TestDir::new();
    let guard = guard(home.path());
    arm_for(&guard, 50);
    let pid = guard.view().pid.expect("the guard is running");
    fs::remove_dir_all(home.path()).expect("the directory is wiped");
    fs::create_dir_all(home.path()).expect("the directory is recreated");
    assert_eq!(end_strays(&home, Some(pid)), 0, "the known guard is not killed");
    assert_eq!(end_strays(&home, None), 1);
    until("the guard to exit", || !guard.is_alive()).await;
    fs::create_dir_all(home.path().join("data")).expect("the fixture needs a data directory");
}

/// Several clusters may run on one host, and the search examines every process. Promise P1.
#[tokio::test]
async fn guard_of_other_cluster_is_not_orphaned() {
    let [home, other] = [(); 2].map(|()| TestDir::new());
    let guard = guard(home.path());
    guard.arm(1, clock::now() + 60_000).expect("the guard is armed");
    assert_eq!(end_strays(&other, None), 0);
    assert!(guard.is_alive());
    guard.end();
}

/// Without the guard, nothing would stop the server when the lease expires. Promise P1.
#[tokio::test]
async fn guard_with_live_server_is_not_orphaned() {
    let home = TestDir::new();
    let guard = guard(home.path());
    let mut server = fake_server(&home, Path::new("/"));
    guard.watch(server.id() as i32).expect("the guard is given the postmaster");
    guard.arm(1, clock::now() + 60_000).expect("the guard is armed");
    assert_eq!(end_strays(&home, None), 0);
    assert!(guard.is_alive() && !guard.is_postmaster_dead(server.id()));
    server.kill().and_then(|()| server.wait()).expect("the server exits");
    until("the server's exit to be reported", || guard.is_postmaster_dead(server.id())).await;
    assert!(!guard.is_postmaster_dead(server.id() + 1), "another PID is not reported as dead");
    guard.end();
}

/// The guard will have to stop the server although it has not been given its PID yet. Promise P1.
#[tokio::test]
async fn guard_with_unwatched_running_server_is_not_orphaned() {
    let home = TestDir::new();
    let guard = guard(home.path());
    let mut server = fake_server(&home, &home.path().join("data"));
    assert_eq!(end_strays(&home, None), 0);
    server.kill().and_then(|()| server.wait()).expect("the server exits");
    assert_eq!(end_strays(&home, None), 1, "the guard has no server left to stop");
    until("the guard to exit", || !guard.is_alive()).await;
}
