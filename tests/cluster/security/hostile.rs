//! Tests attacks from a node of the cluster: by an unprivileged OS user, and by a process that has
//! a member's key and impersonates it. The `forged`, `identity`, `rest_tls` and `connection_flood`
//! modules test further attacks on complete clusters.
use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command as Program;
use std::time::{Duration, Instant};

use protobuf::Message as _;
use raft::eraftpb::{Entry, Message, MessageType};
use serde_json::json;
use surus_host::os::account::Account;
use surus_host::peer::{Access, FRAME_BYTES_MAX, Frame, Hello, Key, OwnKeys, Peers};
use surus_host::storage::raft_log::{Loaded, SledLog};
use surus_pure::cluster::state::command::Command;
use surus_pure::config::HostPort;
use surus_pure::consensus::message::{BookEntry, PeerMessage};
use surus_pure::consensus::raft::encoding::Proposal;

use crate::harness::cluster::{Cluster, Spec, wait_until};
use crate::harness::sql::PASSWORD;
use crate::harness::{http, process};
use crate::prerequisite::has_root;

const FLOOD: Duration = Duration::from_secs(10);

/// The passwords in the nodes' configuration files.
const SECRETS: [&str; 4] = [PASSWORD, "repl-geheim", "rewind-geheim", "raft-geheim"];

/// Returns everything that this OS user can read from the nodes' files and processes, and the paths
/// that it can modify.
fn inspect_as(account: &Account, root: &Path) -> (String, String) {
    let run = |script: &str, args: Vec<String>| {
        let mut shell = Program::new("sh");
        shell.args(["-c", script]).arg(root).args(args).current_dir("/");
        let output = shell.uid(account.uid).gid(account.gid).output().expect("the shell runs");
        String::from_utf8_lossy(&output.stdout).into_owned()
    };
    let of_process = |pid: i32| ["cmdline", "environ"].map(|name| format!("/proc/{pid}/{name}"));
    let processes = process::of(root).into_iter().flat_map(of_process).collect();
    let read = run("cat /dev/null \"$@\"; find \"$0\" -type f -readable -exec cat {} +", processes);
    (read, run("find \"$0\" -writable -not -type l", Vec::new()))
}

/// The OS user inspects arguments, environments, log files, state files and sockets during
/// bootstrap and a base backup.
/// Spec: SEC-34.
#[test]
fn unprivileged_os_user_finds_no_secret_and_no_access() {
    if !has_root() {
        return;
    }
    let nobody = Account::by_name("nobody").expect("the OS user exists");
    let Some(mut cluster) = Cluster::plan(Spec { nodes: 2, ..Spec::default() }) else { return };
    for node in &cluster.nodes {
        fs::set_permissions(node.config(), Permissions::from_mode(0o600)).expect("chmod");
    }
    (0..2).for_each(|k| cluster.start(k));
    let root = cluster.root();
    let mut found = BTreeSet::new();
    wait_until("all nodes to stream", 90, || {
        let (read, _) = inspect_as(&nobody, &root);
        found.extend(SECRETS.into_iter().filter(|secret| read.contains(secret)));
        cluster.settled().is_some()
    });
    assert_eq!(found, BTreeSet::new());
    let (read, changes) = inspect_as(&nobody, &root);
    assert!(read.contains("surus"), "the user can see the daemons' command lines");
    assert_eq!(changes, "", "the user can write to no file or socket");
    let dump = cluster.nodes[0].dump().expect("the dump requires no password").to_string();
    assert!(!SECRETS.iter().any(|secret| dump.contains(secret)));
}

fn raft_message(
    kind: MessageType,
    (from, to): (u64, u64),
    change: impl FnOnce(&mut Message),
) -> Frame {
    let mut message = Message::default();
    message.set_msg_type(kind);
    (message.from, message.to) = (from, to);
    change(&mut message);
    Frame::Raft(message.write_to_bytes().expect("the message serializes"))
}

fn peer_message(message: &PeerMessage) -> Frame {
    Frame::Peer(serde_json::to_vec(message).expect("the message serializes"))
}

/// Frames that an attacker with the key of the member `own` sends to the member `to`.
fn attacks(own: u64, to: u64) -> Vec<Frame> {
    let command = Command::PatchConfig { patch: json!({"x": "x".repeat(5 << 20)}) };
    let proposal = Proposal { origin: own, ticket: 0, command };
    let data = serde_json::to_vec(&proposal).expect("the proposal serializes");
    let whole_host = (1..20_000).map(|port| (port, BookEntry::At(format!("127.0.0.1:{port}"))));
    vec![
        // The highest possible term, after which no member could be elected.
        raft_message(MessageType::MsgAppendResponse, (own, to), |message| {
            message.term = (1 << 48) - 1;
        }),
        // An entry that is too large for any message to the other members.
        raft_message(MessageType::MsgPropose, (own, to), |message| {
            message.mut_entries().push(Entry { data: data.into(), ..Entry::default() });
        }),
        peer_message(&PeerMessage::Book(whole_host.collect())),
        peer_message(&PeerMessage::Leave { id: to }),
        Frame::Peer(vec![b'['; FRAME_BYTES_MAX - 1]),
        Frame::Raft(vec![b'x'; FRAME_BYTES_MAX - 1]),
    ]
}

/// Repeats all attack frames from the member's address. Returns true if it ever connected.
fn run_flood(at: HostPort, name: &str, stolen: &Loaded, others: &[(HostPort, u64)]) -> bool {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.expect("a runtime").block_on(async {
        let identity = stolen.identity.clone().expect("the node was a member");
        let key =
            Key::stretch("raft-geheim", "service/e2e").expect("enough memory for key stretching");
        let (id, cluster_id) = (identity.raft_id, identity.cluster_id);
        let hello = Hello::new("service/e2e", id, name, &at.to_string());
        let hello = Hello { cluster_id, cluster_epoch: identity.cluster_epoch, ..hello };
        let spawned = Peers::spawn(&at, hello, Access::Key(key.into())).await;
        let (peers, mut events) = spawned.expect("the address is free");
        tokio::spawn(async move { while events.recv().await.is_some() {} });
        peers.set_keys(OwnKeys::new(&stolen.keys).expect("keys"));
        peers.set_targets(others.iter().map(|(addr, _)| addr.clone()).collect());
        let all: Vec<_> = others.iter().map(|(addr, to)| (addr, attacks(id, *to))).collect();
        let (started, mut sent) = (Instant::now(), false);
        while started.elapsed() < FLOOD {
            for (addr, frames) in &all {
                frames.iter().for_each(|frame| sent |= peers.send(addr, frame.clone()));
            }
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
        sent
    })
}

/// Returns the resident memory of a process in MiB.
fn memory(pid: i32) -> u64 {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).expect("the process is running");
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).expect("a size");
    line.trim().trim_end_matches(" kB").parse::<u64>().expect("a number") / 1024
}

/// The leader keeps its lease, the Raft log accepts the operator's changes, and the member rejoins
/// afterwards.
/// Spec: SEC-9.
#[test]
fn flood_with_valid_member_key_does_not_depose_leader() {
    // The `ttl` is shorter than the flood, so a leader that cannot renew its lease during the flood
    // is lost.
    let Some(mut cluster) = Cluster::start_all(Spec { ttl_s: 9, ..Spec::default() }) else {
        return;
    };
    let leader = cluster.leader();
    let (stolen, other) = (cluster.others(leader)[0], cluster.others(leader)[1]);
    let lease = |cluster: &Cluster| Some(cluster.nodes[leader].dump()?["lease"]["epoch"].clone());
    let raft_addr = |k: usize| {
        let at = cluster.address(k);
        HostPort { host: at.host.clone(), port: at.raft }
    };
    let number = |k: usize| cluster.nodes[k].dump().and_then(|dump| dump["raft"]["id"].as_u64());
    let others = [leader, other].map(|k| (raft_addr(k), number(k).expect("the node responds")));
    let (at, name) = (raft_addr(stolen), cluster.nodes[stolen].name.clone());
    cluster.nodes[stolen].kill();
    let keys = SledLog::read_stopped(&cluster.nodes[stolen].state().join("log")).expect("readable");
    let commits_change = |cluster: &Cluster, wait: u64| {
        let change = json!({"loop_wait": wait}).to_string();
        let answer = http::patch(&cluster.nodes[leader].rest(), "/config", &change);
        answer.is_some_and(|(code, _)| code == 200)
    };
    wait_until("the other two nodes to commit a change", 60, || commits_change(&cluster, 2));
    let before = (cluster.timeline(leader), lease(&cluster).expect("a dump"));
    let daemons = [leader, other].map(|k| cluster.nodes[k].daemon());
    let memory_before = daemons.map(memory);

    let flood = std::thread::spawn(move || run_flood(at, &name, &keys, &others));
    std::thread::sleep(FLOOD / 2);
    wait_until("a change to commit during the flood", 60, || commits_change(&cluster, 1));
    assert!(flood.join().expect("the flood thread finishes"), "the attacker was not admitted");
    let grown = [0, 1].map(|k| memory(daemons[k]).saturating_sub(memory_before[k]));
    eprintln!("the daemons have grown by {grown:?} MiB");
    assert!(grown.iter().all(|grown| *grown < 256), "{grown:?} MiB");

    cluster.start(stolen);
    assert_eq!(cluster.wait_settled(60), leader);
    assert_eq!((cluster.timeline(leader), lease(&cluster).expect("a dump")), before);
}
