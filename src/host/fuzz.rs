//! Fuzz targets for input that only the host layer parses. The others are in `src/sim/fuzz`.
mod consensus;

use super::peer::Hello;
use super::peer::frame::{Frame, check_peer_message, check_raft_message};
use super::peer::fuzz::{certificate, report_delta};
pub use super::peer::fuzz::{handshake, join_token};
use super::peer::handshake::{HelloFrame as Opened, validate_hello};
use super::peer::wire::{self, Wire};
use super::postgres::client::passfile;
use super::postgres::conf::validate;
use super::postgres::datadir::bootstrap_marker::BootstrapMarker;
use super::postgres::provision::basebackup;
use super::postgres::replication::identify_system;
use super::rest::auth::access;
pub use super::rest::fuzz::rest_listener;
use super::rest::routes::read;
use surus_pure::config::HostPort;
use surus_pure::postgres::guc::recovery;

pub use consensus::{consensus_inputs, stored_log};

/// A fuzz target: a function that accepts arbitrary bytes.
pub type Target = fn(&[u8]);

/// The name and function of every fuzz target in the host layer.
pub static TARGETS: &[(&str, Target)] = &[
    ("consensus_inputs", consensus_inputs),
    ("handshake", handshake),
    ("host_texts", host_texts),
    ("join_token", join_token),
    ("peer_frame", peer_frame),
    ("rest_listener", rest_listener),
    ("stored_log", stored_log),
];

const OWN: u64 = 1;

/// Fuzzes one wire frame of any kind from an unauthenticated sender.
pub fn peer_frame(bytes: &[u8]) {
    let Ok(frame) = wire::parse(bytes.into()) else { return };
    if !matches!(frame, Wire::Refusal(_) | Wire::Welcome) {
        assert_eq!(wire::render(&frame), bytes, "rendering a parsed frame reproduces its bytes");
    }
    match frame {
        Wire::Hello(greeting) => {
            let own = Hello::new("/service/batman", OWN, "n1", "n1:2380");
            if let Ok(peer) = serde_json::from_slice::<Opened>(&greeting) {
                drop(validate_hello(&own, &peer, true));
            }
        }
        Wire::Payload(Frame::Raft(message)) => drop(check_raft_message(&message, 2, OWN)),
        Wire::Payload(Frame::Peer(message)) => drop(check_peer_message(&message, 2)),
        Wire::Payload(Frame::Challenge(_) | Frame::Echo(_)) => {}
        Wire::Certificate(proof) => certificate(&proof),
        Wire::ReportDelta(delta) => report_delta(delta),
        Wire::Proof(_) | Wire::Welcome | Wire::Refusal(_) => {}
    }
}

/// Fuzzes the parsers for text from external commands and clients that only the host layer uses.
pub fn host_texts(bytes: &[u8]) {
    let Some((which, rest)) = bytes.split_first() else { return };
    let text = String::from_utf8_lossy(rest).replace('\r', "");
    let (first, second) = text.split_once('\0').unwrap_or((&text, ""));
    match which % 8 {
        0 => {
            let options = basebackup::long_options(&text);
            assert!(options.iter().all(|name| !name.contains(char::is_whitespace)));
        }
        1 => drop(validate::reason(&[first.to_owned(), second.to_owned()])),
        2 => drop(identify_system::parse_probe(&text)),
        3 => {
            let merged = passfile::merge(first, second);
            assert_eq!(
                passfile::merge(&merged, second),
                merged,
                "merging a line twice adds it only once"
            );
        }
        4 => drop(super::log::redact::redact(&text)),
        5 => {
            let clean = recovery::without_recovery(&text);
            assert_eq!(recovery::without_recovery(&clean), clean);
        }
        6 => {
            if let Some(bootstrap_marker) = BootstrapMarker::parse(&text) {
                assert_eq!(
                    BootstrapMarker::parse(&bootstrap_marker.text()).as_ref(),
                    Some(&bootstrap_marker)
                );
            }
        }
        _ => {
            drop((read::parameters(&text), HostPort::of_url(&text, 80)));
            let client = second.parse().unwrap_or(std::net::Ipv4Addr::LOCALHOST.into());
            let _ = access::network_contains(first, client);
        }
    }
}
