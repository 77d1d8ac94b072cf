use std::path::Path;

use super::*;
use crate::consensus::KEYS_WRITTEN;
use surus_pure::cluster::membership::node_key::NodeKey;
use surus_pure::config::{Bootstrap, load};
use surus_pure::consensus::message::FoundingStatus;
use surus_pure::consensus::recovery::snapshot_file::Voucher;

/// Returns the parts of a node with its Raft log in `dir`.
fn parts(dir: &Path) -> Parts {
    let text = "scope: s\nname: n\nraft: {data_dir: /r, self_addr: '127.0.0.1:1'}\nrestapi: {listen: 'h:1'}\n";
    let config =
        load("surus.yml".as_ref(), text, &Default::default()).expect("the configuration is valid");
    Parts::for_test(9, config, dir)
}

/// Members from before a snapshot restore trust the node only because of its voucher, even after it
/// restarts.
#[test]
fn handshake_contains_stored_voucher() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut log, _) = SledLog::open(dir.path()).expect("the log opens");
    let voucher = Some(Voucher { key: NodeKey([5; 32]), signature: "by a member".into() });
    let identity = Identity { voucher: voucher.clone(), ..Identity::default() };
    log.write_identity(&identity).expect("the log is writable");
    drop(log);
    let record = FoundingRecord { cluster_epoch: 3, ..FoundingRecord::default() };
    let announced = hello("s", &parts(dir.path()), &Member::default(), &record);
    assert_eq!(
        (announced.voucher, announced.cluster_epoch),
        (voucher, 3),
        "otherwise the node would be considered left behind"
    );
}

/// Otherwise a node would talk to the nodes of a different cluster, and a vote already cast for
/// forming a cluster would appear available (P3).
#[test]
fn initial_handshake_reflects_founding_record() {
    let dir = tempfile::tempdir().expect("a directory");
    let parts = parts(dir.path());
    let announced = |record: &FoundingRecord| {
        let announced = hello("s", &parts, &Member::default(), record);
        let status = serde_json::from_value::<FoundingStatus>(announced.state);
        (announced.cluster_id, status.expect("peers can parse the status"))
    };
    let heard_of = Some(HeardOf { name: "n2".into(), ..HeardOf::default() });
    let outside =
        FoundingRecord { voted_for: Some(4), heard_of: heard_of.clone(), ..Default::default() };
    let status = FoundingStatus { voted_for: Some(4), heard_of, ..FoundingStatus::default() };
    assert_eq!(announced(&outside), (None, status));
    let cluster_id = Some(String::from("c"));
    let member = FoundingRecord { cluster_id: cluster_id.clone(), ..FoundingRecord::default() };
    let status = FoundingStatus { cluster_id: cluster_id.clone(), ..FoundingStatus::default() };
    assert_eq!(announced(&member), (cluster_id, status));
}

/// The first lease uses the file's ttl, because the dynamic configuration reaches the Raft log
/// later. A non-voter in the file may be far away, and a majority should not depend on it.
#[test]
fn new_cluster_uses_ttl_and_voters_from_file() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut parts = parts(dir.path());
    let config = Arc::make_mut(&mut parts.config);
    let bootstrap = Bootstrap { dcs: json!({"ttl": 40}), ..Bootstrap::default() };
    (config.bootstrap, config.raft.voters_max) = (Some(bootstrap), 3);
    let options = options(&parts, Member::default(), FoundingRecord::default(), None);
    let options = options.expect("there is no Raft log yet");
    assert_eq!((options.ttl_ms, options.voters_max), (40_000, 3));
}

/// Otherwise a promise made while forming the cluster would be sent when any other write finishes.
#[tokio::test]
async fn only_founding_record_writes_are_awaited() {
    let dir = tempfile::tempdir().expect("a directory");
    let (log, _) = SledLog::open(dir.path()).expect("the log opens");
    let (writer, mut written, kept) = writer(log).expect("the writer starts");
    for number in [1, KEYS_WRITTEN, FOUNDING_WRITE_BASE + 1] {
        writer.submit(number, LogWrite::default());
    }
    drop(writer);
    assert_eq!(kept.iter().count(), 1);
    for number in [1, KEYS_WRITTEN] {
        assert_eq!(written.recv().await.map(|(of, _)| of), Some(number));
    }
}

/// The cluster that issued the token may be temporarily unreachable.
#[test]
fn node_with_token_knows_that_cluster_exists() {
    let issuer = "10.0.0.1:2380".parse().expect("an address");
    let token = JoinToken::new([7; 16], &[[1; 32]], vec![issuer]);
    let record = with_token_issuer(FoundingRecord::default(), Some(&token), "s");
    let known = record.heard_of.expect("the node does not form a new cluster");
    assert_eq!(known.addr, "10.0.0.1:2380");
}

/// This is a node from a version without keys. The Raft log identifies it by its ID.
#[test]
fn node_without_key_gets_key_and_keeps_id() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut log, _) = SledLog::open(dir.path()).expect("the log opens");
    log.write_identity(&Identity { raft_id: 7, ..Identity::default() })
        .expect("the log is writable");
    drop(log);
    let start_once = || {
        let mut parts = parts(dir.path());
        let id = parts.loaded.identity.as_ref().map(|own| own.raft_id);
        (id, identify(&mut parts, &FoundingRecord::default()).expect("the log is writable"))
    };
    let (id, keys) = start_once();
    assert_eq!((id, keys.len()), (Some(7), 1));
    assert_eq!(start_once(), (id, keys));
}
