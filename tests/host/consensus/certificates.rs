//! Tests nodes that require CA-signed certificates from each other in addition to their keys.
use std::time::Duration;

use surus_host::config::{check_host, load_file};
use surus_host::peer::{PeerEvent, Pki};
use surus_pure::config::load;
use tempfile::TempDir;
use tokio::time::timeout;

use super::keys::{expect_rejection, keys, log};
use super::peers::{Node, hello, node_with};
use super::tokens::{joiner, log_with, member, token};
use crate::authority::{Authority, KEY_TYPES};

/// Two certificate authorities whose files are stored in a temporary directory.
struct Authorities {
    dir: TempDir,
    ours: Authority,
    foreign: Authority,
}

impl Authorities {
    fn new() -> Authorities {
        let dir = tempfile::tempdir().expect("a directory");
        let ours = Authority::new(dir.path(), "ours");
        let foreign = Authority::new(dir.path(), "foreign");
        Authorities { dir, ours, foreign }
    }

    /// Returns a certificate for this node, signed by `by`. If the last argument is true, the node
    /// requires its peers to have a certificate from our CA.
    fn pki(&self, id: u64, by: &Authority, requires_certificate: bool) -> Pki {
        self.pki_for(id, by, requires_certificate.then_some(&self.ours))
    }

    /// Like `pki`, but the node requires its peers to have a certificate from the given CA.
    fn pki_for(&self, id: u64, by: &Authority, required_ca: Option<&Authority>) -> Pki {
        let pair = by.sign("node", &format!("URI:surus:batman/node{id}"), KEY_TYPES[0]);
        let cafile = required_ca.map(Authority::cafile).unwrap_or_default();
        let [certfile, keyfile, cafile] =
            [pair.certfile, pair.keyfile, cafile].map(|file| file.display().to_string());
        let text = format!(
            "scope: batman\nname: node{id}\nrestapi: {{listen: '127.0.0.1:8008'}}\nraft:\n  data_dir: '{}'\n  \
             self_addr: 127.0.0.1:2380\n  \
             tls: {{certfile: '{certfile}', keyfile: '{keyfile}', cafile: '{cafile}'}}\n",
            self.dir.path().display()
        );
        let config = load("f".as_ref(), &text, &Default::default()).expect("a valid configuration");
        Pki::of(&config).expect("valid certificate files")
    }
}

async fn node(id: u64, seed: u8, pki: Pki) -> Node {
    let node = node_with(hello(id), None, 0).await;
    node.peers.set_keys(keys(&[seed]));
    node.peers.set_pki(pki);
    node.peers.set_known_keys(log(&[(1, 1), (2, 2)]).known_keys());
    node
}

async fn is_disconnected(node: &mut Node) -> bool {
    let ended = node.expect(|event| matches!(event, PeerEvent::Down { .. }).then_some(()));
    timeout(Duration::from_secs(1), ended).await.is_ok()
}

/// Neither the key nor the certificate is sufficient alone, for both outgoing and incoming
/// connections.
/// Spec: SEC-18.
#[tokio::test]
async fn member_needs_both_key_and_certificate() {
    let authorities = Authorities::new();
    let cases = [
        (2, Pki::default(), "node2 presented no certificate, but raft.tls.cafile requires one"),
        (
            2,
            authorities.pki(2, &authorities.foreign, false),
            "not signed by an authority in raft.tls.cafile",
        ),
        (
            2,
            authorities.pki(3, &authorities.ours, false),
            "node2 presented was not issued for that node",
        ),
        (9, authorities.pki(2, &authorities.ours, false), "has the key"),
    ];
    let own = authorities.pki(1, &authorities.ours, true);
    for (seed, pki, wanted) in cases {
        for dials in [true, false] {
            let mut member = node(1, 1, own.clone()).await;
            let mut other = node(2, seed, pki.clone()).await;
            let (from, to) = if dials { (&other, &member) } else { (&member, &other) };
            from.peers.set_targets(vec![to.addr.clone()]);
            for reason in [member.expect_refused().await, expect_rejection(&mut other).await] {
                assert!(reason.contains(wanted), "{reason}");
            }
        }
    }
    let (mut member, mut other) =
        (node(1, 1, own).await, node(2, 2, authorities.pki(2, &authorities.ours, true)).await);
    member.peers.set_targets(vec![other.addr.clone()]);
    other.peers.set_targets(vec![member.addr.clone()]);
    member.expect_up().await;
    other.expect_up().await;
}

/// A node that starts requiring certificates immediately closes connections without one. Renewing a
/// certificate closes no connection.
/// Spec: SEC-18.
#[tokio::test]
async fn open_connections_are_revalidated_when_ca_changes() {
    let authorities = Authorities::new();
    let mut member = node(1, 1, Pki::default()).await;
    let other = node(2, 2, authorities.pki(2, &authorities.ours, false)).await;
    member.peers.set_targets(vec![other.addr.clone()]);
    member.expect_up().await;
    member.peers.set_pki(authorities.pki(1, &authorities.ours, true));
    // The peer had presented no certificate on this connection.
    member.expect(|event| matches!(event, PeerEvent::Down { .. }).then_some(())).await;
    member.expect_up().await;
    other.peers.set_pki(authorities.pki(2, &authorities.ours, false));
    member.peers.set_pki(authorities.pki(1, &authorities.ours, true));
    assert!(
        !is_disconnected(&mut member).await,
        "both nodes have a renewed certificate from the same CA"
    );
    // The previous CA's key may be compromised, so its certificates are no longer accepted.
    member.peers.set_pki(authorities.pki_for(1, &authorities.foreign, Some(&authorities.foreign)));
    member.expect(|event| matches!(event, PeerEvent::Down { .. }).then_some(())).await;
}

/// Spec: SEC-12, SEC-18.
#[tokio::test]
async fn token_does_not_replace_certificate() {
    let authorities = Authorities::new();
    let member = member(&log_with(|_| {})).await;
    member.peers.set_pki(authorities.pki(1, &authorities.ours, true));
    let mut joiner = joiner(Some(token(7))).await;
    joiner.peers.set_targets(vec![member.addr.clone()]);
    assert!(expect_rejection(&mut joiner).await.contains("node2 presented no certificate"));
    joiner.peers.set_pki(authorities.pki(2, &authorities.ours, true));
    joiner.expect_up().await;
}

/// Spec: SEC-18.
#[test]
fn unusable_certificate_file_is_reported_with_line() {
    let authorities = Authorities::new();
    let pair = authorities.ours.sign("node", "URI:surus:batman/node1", KEY_TYPES[0]);
    let (dir, file) = (authorities.dir.path().display(), authorities.dir.path().join("surus.yml"));
    let text = format!(
        "scope: batman\nname: node1\nrestapi: {{listen: '127.0.0.1:8008'}}\nraft:\n  data_dir: {dir}\n  \
         self_addr: 127.0.0.1:2380\n  tls:\n    certfile: {}\n    keyfile: /absent\n",
        pair.certfile.display()
    );
    std::fs::write(&file, text).expect("the file is writable");
    let faults = check_host(&load_file(&file).expect("a valid configuration"));
    let messages: Vec<String> = faults.iter().map(ToString::to_string).collect();
    let wanted = format!("{}:9: raft.tls.keyfile: /absent: ", file.display());
    assert!(messages.len() == 1 && messages[0].starts_with(&wanted), "{messages:?}");
}
