//! Tests orphaned guards of nodes that no longer exist.
use surus::host::guard::orphans;

use super::harness::{Home, made_up_server, until};
use super::*;

fn end_strays(home: &Home, known: Option<u32>) -> usize {
    let binary = Path::new(env!("CARGO_BIN_EXE_surus"));
    orphans::end_strays(&home.path().join("data"), known, Some(binary))
}

#[tokio::test]
async fn a_guard_of_a_wiped_node_is_found_by_its_path() {
    let home = Home::new();
    let guard = guard(home.path());
    arm_for(&guard, 50);
    let pid = guard.view().pid.expect("it runs");
    fs::remove_dir_all(home.path()).expect("all is wiped");
    fs::create_dir_all(home.path()).expect("and begun anew");
    assert_eq!(end_strays(&home, Some(pid)), 0, "our own is spared");
    assert_eq!(end_strays(&home, None), 1);
    until("its end", || !guard.is_alive()).await;
    fs::create_dir_all(home.path().join("data")).expect("what the home expects");
}

/// Several clusters may run on one host, and the search examines every process. Promise P1.
#[tokio::test]
async fn the_guard_of_another_cluster_is_no_stray() {
    let [home, other] = [(); 2].map(|()| Home::new());
    let guard = guard(home.path());
    guard.arm(1, clock::now() + 60_000).expect("it is armed");
    assert_eq!(end_strays(&other, None), 0);
    assert!(guard.is_alive());
    guard.end();
}

/// Without the guard, nothing would stop the server when the lease expires. Promise P1.
#[tokio::test]
async fn a_guard_whose_server_lives_is_no_stray() {
    let home = Home::new();
    let guard = guard(home.path());
    let mut server = made_up_server(&home, Path::new("/"));
    guard.watch(server.id() as i32).expect("it is told");
    guard.arm(1, clock::now() + 60_000).expect("it is armed");
    assert_eq!(end_strays(&home, None), 0);
    assert!(guard.is_alive() && !guard.is_postmaster_dead(server.id()));
    server.kill().and_then(|()| server.wait()).expect("it ends");
    until("its end to be told", || guard.is_postmaster_dead(server.id())).await;
    assert!(!guard.is_postmaster_dead(server.id() + 1), "the next one lives");
    guard.end();
}

/// The guard will have to stop the server even though it has not been given its PID yet. Promise
/// P1.
#[tokio::test]
async fn a_guard_beside_a_running_server_is_no_stray() {
    let home = Home::new();
    let guard = guard(home.path());
    let mut server = made_up_server(&home, &home.path().join("data"));
    assert_eq!(end_strays(&home, None), 0);
    server.kill().and_then(|()| server.wait()).expect("it ends");
    assert_eq!(end_strays(&home, None), 1, "it has nothing to do any more");
    until("its end", || !guard.is_alive()).await;
}
