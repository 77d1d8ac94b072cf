//! Tests an attacker who impersonates the arbiter with the password and its stolen key (SEC-9).
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;

use rustix::process::Signal;
use surus_host::peer::{Access, Frame, Hello, Key, OwnKeys, Peers};
use surus_host::storage::raft_log::{PrivateKey, SledLog};
use surus_pure::config::HostPort;
use surus_pure::consensus::lease::Nonce;
use surus_pure::consensus::message::PeerMessage;

use crate::harness::cluster::{Cluster, Spec, wait_until};

/// Both other daemons are frozen and their responses are forged. The guard must still suspend or
/// stop PostgreSQL.
/// Spec: SEC-9.
#[test]
fn forged_renewal_acks_do_not_keep_primary_alive() {
    let Some(cluster) = Cluster::start_all(Spec::default()) else { return };
    let leader = cluster.wait_settled(60);
    let number = |key: &str| cluster.nodes[leader].dump().and_then(|d| d["raft"][key].as_u64());
    wait_until("another node to become the arbiter", 20, || {
        number("leader").is_some_and(|id| id != 0 && Some(id) != number("id"))
    });
    let arbiter = number("leader").expect("there is an arbiter");
    let is_arbiter = |k: &usize| {
        cluster.nodes[*k].dump().is_some_and(|dump| dump["raft"]["id"].as_u64() == Some(arbiter))
    };
    let stolen = cluster.others(leader).into_iter().find(is_arbiter).expect("the arbiter responds");
    let stolen = SledLog::read_stopped(&cluster.nodes[stolen].state().join("log"));
    let stolen = stolen.expect("read the Raft log").keys;
    let primary = cluster.nodes[leader].postmaster().expect("the postmaster is running");
    for k in cluster.others(leader) {
        cluster.nodes[k].signal(Signal::STOP);
    }
    let at = &cluster.nodes[leader].at;
    let holder = HostPort { host: at.host.clone(), port: at.raft };
    let stop_flag = Arc::new(AtomicBool::new(false));
    let end = stop_flag.clone();
    let forging = std::thread::spawn(move || forge(&holder, arbiter, &stolen, &end));
    wait_until("the guard to act", 15, || !crate::failover::moved_data_dir::is_running(primary));
    stop_flag.store(true, SeqCst);
    assert!(forging.join().expect("the forger thread finishes"), "the forger was not admitted");
    for k in cluster.others(leader) {
        cluster.nodes[k].signal(Signal::CONT);
    }
    cluster.wait_settled(60);
}

/// Acknowledges every possible renewal until PostgreSQL is stopped, for at most two minutes. That
/// is longer than the test waits, because PostgreSQL would stop after the last forged response even
/// if they were accepted. Returns true if a connection was ever established.
fn forge(holder: &HostPort, arbiter: u64, stolen: &[PrivateKey], stop_flag: &AtomicBool) -> bool {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.expect("a runtime").block_on(async {
        let key =
            Key::stretch("raft-geheim", "service/e2e").expect("enough memory for key stretching");
        let own = HostPort { host: "127.0.0.1".into(), port: 0 };
        let hello = Hello::new("service/e2e", arbiter, "forger", "127.0.0.1:1");
        let (peers, _events) =
            Peers::spawn(&own, hello, Access::Key(key.into())).await.expect("binds");
        peers.set_keys(OwnKeys::new(stolen).expect("keys"));
        peers.set_targets(vec![holder.clone()]);
        let mut sent = false;
        for _ in 0..1_200 {
            if sent && stop_flag.load(SeqCst) {
                break;
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
            for (epoch, serial) in (1..4).flat_map(|epoch| (1..150).map(move |s| (epoch, s))) {
                let nonce = Nonce::default();
                let answer =
                    PeerMessage::RenewAck { epoch, serial, applied: 1, nonce, ttl_ms: None };
                let answer = serde_json::to_vec(&answer).expect("the message serializes");
                sent |= peers.send(holder, Frame::Peer(answer));
            }
        }
        sent
    })
}
