//! Tests a node's consensus at startup.
use std::path::Path;
use std::process::Command;
use std::thread::{self, ThreadId};

use raft::eraftpb::{Entry, HardState};

use super::*;
use crate::consensus::start::{self, Parts};
use crate::storage::raft_log::SledLog;
use surus_pure::cluster::state::Member;
use surus_pure::config::load;
use surus_pure::consensus::message::Genesis;

/// Returns the parts of member 1 of 2, with its Raft log in `dir`. `more` adds `raft` keys.
fn parts(dir: &Path, more: &str) -> Parts {
    let member =
        |id: u64| (id, Member { raft_addr: format!("127.0.0.1:{id}"), ..Member::default() });
    let genesis = Genesis { cluster_id: "c".into(), voters: vec![member(1), member(2)] };
    let (cluster_id, genesis) = (Some(genesis.cluster_id.clone()), Some(genesis));
    let record = FoundingRecord { cluster_id, genesis, ..FoundingRecord::default() };
    let (mut log, _) = SledLog::open(dir).expect("the log opens");
    log.write_genesis(&serde_json::to_value(record).expect("plain data"))
        .expect("the log is writable");
    drop(log);
    let text = format!(
        "scope: s\nname: n1\nrestapi: {{listen: 'h:1'}}\n\
         raft: {{data_dir: /r, self_addr: '127.0.0.1:1'{more}}}\n"
    );
    let mut config =
        load("surus.yml".as_ref(), &text, &BTreeMap::new()).expect("the configuration is valid");
    config.raft.bind_addr.port = 0;
    Parts::for_test(1, config, dir)
}

/// Queries whether the connection layer knows this member.
#[derive(Message)]
#[rtype(result = "bool")]
struct Knows(u64);

impl Handler<Knows> for Consensus {
    type Result = bool;
    fn handle(&mut self, Knows(id): Knows, _: &mut Self::Context) -> bool {
        self.peers.is_known_member(id)
    }
}

/// Queries the most recently issued ticket.
#[derive(Message)]
#[rtype(result = "u64")]
struct LastTicket;

impl Handler<LastTicket> for Consensus {
    type Result = u64;
    fn handle(&mut self, _: LastTicket, _: &mut Self::Context) -> u64 {
        self.next_ticket
    }
}

/// Queries whether the actor runs on a different thread than the given one.
#[derive(Message)]
#[rtype(result = "bool")]
struct RunsOnOtherThread(ThreadId);

impl Handler<RunsOnOtherThread> for Consensus {
    type Result = bool;
    fn handle(&mut self, RunsOnOtherThread(id): RunsOnOtherThread, _: &mut Self::Context) -> bool {
        thread::current().id() != id
    }
}

/// Otherwise anything that blocks the flows would cost the leader its lease.
#[actix::test]
async fn consensus_runs_on_dedicated_thread() {
    let dir = tempfile::tempdir().expect("a directory");
    let consensus = start::start(parts(dir.path(), "")).await.expect("consensus starts");
    assert!(
        consensus
            .send(RunsOnOtherThread(thread::current().id()))
            .await
            .expect("the actor is running")
    );
}

/// Otherwise a proposal that is committed in the next daemon run would be mistaken for another.
#[actix::test]
async fn each_daemon_run_uses_different_tickets() {
    let mut last = Vec::new();
    for _ in 0..2 {
        let dir = tempfile::tempdir().expect("a directory");
        let consensus = start::start(parts(dir.path(), "")).await.expect("consensus starts");
        last.push(consensus.send(LastTicket).await.expect("the actor is running"));
    }
    assert_ne!(last[0], last[1]);
}

/// Otherwise the connection layer learns only of changes and rejects a member without a password.
#[actix::test]
async fn restarted_node_knows_members() {
    let dir = tempfile::tempdir().expect("a directory");
    let consensus = start::start(parts(dir.path(), "")).await.expect("consensus starts");
    assert!(consensus.send(Knows(2)).await.expect("the actor is running"));
}

#[derive(Message)]
#[rtype(result = "u64")]
struct Applied;

impl Handler<Applied> for Consensus {
    type Result = u64;
    fn handle(&mut self, _: Applied, _: &mut Self::Context) -> u64 {
        self.core.cluster().applied
    }
}

fn bytes_of(written: &impl protobuf::Message) -> Vec<u8> {
    written.write_to_bytes().expect("the message can be encoded")
}

/// Otherwise the first peer could not authenticate with a key that appears only in a log entry. A
/// recovered peer could then terminate the daemon of a paused leader, whose PostgreSQL would keep
/// accepting writes concurrently with the next leader (P1).
#[actix::test]
async fn restarted_node_applies_raft_log_immediately() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut parts = parts(dir.path(), "");
    let entry = Entry { index: 2, term: 1, ..Entry::default() };
    let hard_state = HardState { term: 1, commit: 2, ..HardState::default() };
    parts.loaded.entries = vec![(2, 1, bytes_of(&entry))];
    parts.loaded.hard_state = Some(bytes_of(&hard_state));
    let consensus = start::start(parts).await.expect("consensus starts");
    assert_eq!(consensus.send(Applied).await.expect("the actor is running"), 2);
}

/// After the join, the node is authenticated by its key, and the token may have been deleted.
#[actix::test]
async fn joined_node_starts_without_token() {
    let dir = tempfile::tempdir().expect("a directory");
    let parts = parts(dir.path(), ", token_file: /absent");
    assert!(start::start(parts).await.is_ok());
}

/// Otherwise the node would neither present nor request a certificate until the next reload.
#[actix::test]
async fn peer_certificate_is_loaded_at_startup() {
    let dir = tempfile::tempdir().expect("a directory");
    let [cert, key] = ["n1.crt", "n1.key"].map(|name| dir.path().join(name));
    let mut openssl = Command::new("openssl");
    openssl.args(["req", "-new", "-x509", "-newkey", "ec", "-pkeyopt"]);
    openssl.args(["ec_paramgen_curve:prime256v1", "-nodes", "-subj", "/CN=n1", "-addext"]);
    openssl.args(["subjectAltName=URI:surus:s/n1", "-out"]).arg(&cert).arg("-keyout").arg(&key);
    assert!(openssl.output().expect("openssl").status.success());
    let tls = format!(", tls: {{certfile: '{}', keyfile: '{}'}}", cert.display(), key.display());
    let (view, views) = watch::channel(Arc::<View>::default());
    let parts = Parts { view, ..parts(&dir.path().join("log"), &tls) };
    let consensus = start::start(parts).await.expect("consensus starts");
    consensus.send(CoreInput(Input::Tick)).await.expect("the actor is running");
    assert!(views.borrow().raft.certificate_ends_at.is_some());
}
