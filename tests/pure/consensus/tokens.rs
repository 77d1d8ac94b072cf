//! Tests of joining with a token. The Raft log entry that admits a node also consumes the token.
use surus_pure::cluster::membership::node_key::NodeKey;
use surus_pure::cluster::membership::tokens::{IssuedToken, TokenRole};

use super::*;

fn key(number: u8) -> NodeKey {
    NodeKey([number; 32])
}

impl Net {
    /// Creates a cluster whose members can read everything that the current version writes.
    pub(super) fn with_current_version(nodes: usize) -> Net {
        let mut net = Net::new(nodes);
        net.create_cluster();
        net.upgrade(nodes);
        net
    }

    /// Upgrades the first `nodes` nodes, which are the members.
    fn upgrade(&mut self, nodes: usize) {
        for i in 0..nodes {
            let known = self.cores[i].cluster().members[&(100 + i as u64)].clone();
            let version = env!("CARGO_PKG_VERSION").into();
            let key = Some(key(100 + i as u8));
            self.cores[i].set_member(Member { version, key, ..known });
        }
        self.run(20_000);
    }

    fn commit_command(&mut self, command: Command) {
        self.queue.push_back((0, Input::Propose { ticket: 40, command }));
        self.run(1000);
        assert_eq!(self.receipts.last(), Some(&(40, "Ok(Done)".into())));
    }

    /// Issues a single-use token.
    fn issue_token(&mut self, role: TokenRole) {
        let token = IssuedToken { key: key(7), role, until_s: 1000, uses: 1, revoked: false };
        self.commit_command(Command::IssueToken { token });
    }

    fn require_tokens(&mut self, are_required: bool) {
        let patch = serde_json::json!({ "join_requires_token": are_required });
        self.commit_command(Command::PatchConfig { patch });
    }

    /// Connects node `i` to all other nodes, which authenticate each other by key.
    fn connect(&mut self, i: usize) {
        for other in (0..self.cores.len()).filter(|other| *other != i && self.up[*other]) {
            let greetings = [(other, self.greeting(i)), (i, self.greeting(other))];
            self.queue.extend(greetings.map(|(to, greeting)| (to, Input::Greeted(greeting))));
        }
    }
}

/// Creates a three-node cluster that supports tokens and has issued one single-use token.
fn with_token(role: TokenRole) -> Net {
    let mut net = Net::with_current_version(3);
    net.issue_token(role);
    net
}

/// Sends each member a join request from node `id`, authenticated by the token or the password.
fn request_join(net: &mut Net, id: u64, token: Option<u8>) {
    request_join_as(net, id, Member { name: format!("n{id}"), ..Member::default() }, token);
}

/// Sends the join requests with the given member description.
fn request_join_as(net: &mut Net, id: u64, member: Member, token: Option<u8>) {
    let (raft_addr, version) = (String::from("localhost:9000"), "0.10.0".into());
    let member = Member { raft_addr, version, ..member };
    for i in 0..3 {
        let message = PeerMessage::join(id, member.clone()).with_verified_token(id, token.map(key));
        net.queue.push_back((i, Input::Peer { from: id, message }));
    }
    net.run(1000);
}

fn is_member(net: &Net, id: u64) -> bool {
    net.cores.iter().all(|core| core.cluster().members.contains_key(&id))
}

/// Spec: SEC-12.
#[test]
fn admission_entry_consumes_token() {
    let mut net = with_token(TokenRole::Any);
    request_join(&mut net, 900, Some(8));
    assert!(!is_member(&net, 900), "this token was not issued");
    request_join(&mut net, 900, Some(7));
    assert!(is_member(&net, 900));
    assert!(net.cores.iter().all(|core| core.cluster().tokens[0].uses == 0));
    let is_logged = |net: &Net| {
        net.events.iter().any(|(_, event)| event.to_string().contains("was already used"))
    };
    request_join(&mut net, 900, Some(7));
    assert!(!is_logged(&net), "the node is already a member but does not know it yet");
    request_join(&mut net, 901, Some(7));
    assert!(!is_member(&net, 901));
    assert!(is_logged(&net), "the reason is logged");
}

/// An entry that is too large for a message would block the Raft log. No later entry, including a
/// leader change, would reach the other members.
/// Spec: SEC-12.
#[test]
fn oversized_join_request_is_rejected() {
    let mut net = with_token(TokenRole::Any);
    let member = |bytes: usize| {
        let (name, api_url) = (String::from("n900"), "x".repeat(bytes));
        let (raft_addr, version) = (String::from("localhost:9000"), "0.10.0".into());
        Member { name, api_url, raft_addr, version, ..Member::default() }
    };
    let rest = 65_536 - serde_json::to_vec(&member(0)).expect("the member is serializable").len();
    request_join_as(&mut net, 900, member(rest + 1), Some(7));
    assert!(!is_member(&net, 900));
    let logged =
        net.events.iter().any(|(_, event)| event.to_string().contains("the limit is 65536"));
    assert!(logged, "the reason is logged");
    request_join_as(&mut net, 900, member(rest), Some(7));
    assert!(is_member(&net, 900), "the rejected request did not consume the token");
}

/// Spec: SEC-14.
#[test]
fn token_expires_by_arbiter_clock_and_can_be_revoked() {
    let mut net = with_token(TokenRole::Any);
    net.cores.iter_mut().for_each(|core| core.set_wall("1970-01-01T00:16:40.000000+00:00".into()));
    request_join(&mut net, 900, Some(7));
    assert!(!is_member(&net, 900), "the token has expired");
    net.cores.iter_mut().for_each(|core| core.set_wall("1970-01-01T00:16:39.000000+00:00".into()));
    // When the node asks to join, the revocation is in the arbiter's log but not applied yet.
    let arbiter = net.arbiter();
    let command = Command::RevokeToken { key: key(7) };
    net.queue.push_back((arbiter, Input::Propose { ticket: 41, command }));
    request_join(&mut net, 900, Some(7));
    assert!(!is_member(&net, 900), "the token was revoked");
}

/// A member that was away may know none of the current members, so it trusts a node at a configured
/// address. If joining requires a token, the password and the address of a node that is down are
/// not sufficient.
/// Spec: SEC-9, SEC-12.
#[test]
fn configured_address_is_not_trusted_when_token_required() {
    for are_required in [false, true] {
        let mut net = Net::with_current_version(3);
        net.require_tokens(are_required);
        net.kill(2);
        net.run(3000);
        let outsider = Greeting { id: 900, ..net.greeting(2) };
        net.queue.push_back((0, Input::Greeted(outsider)));
        let mut message = raft::eraftpb::Message::default();
        message.set_msg_type(raft::eraftpb::MessageType::MsgHeartbeat);
        (message.from, message.to, message.term) = (900, 100, 1_000_000);
        net.queue.push_back((0, Input::Raft { from: 900, message: Box::new(message) }));
        net.run(10);
        let term = net.cores[0].group().expect("the node is in the Raft group").term();
        assert_eq!(term == 1_000_000, !are_required, "term {term}");
    }
}

/// The current arbiter joined while the member was away. The member learns about it from another
/// member.
/// Spec: SEC-9, SEC-12.
#[test]
fn returning_member_finds_new_members_without_token() {
    let mut net = Net::new(4).without(3);
    net.run(4000);
    let holder = net.create_cluster();
    net.upgrade(3);
    net.issue_token(TokenRole::Any);
    net.require_tokens(true);
    let away = net.bystander(holder);
    net.kill(away);
    net.run(1000);
    let (name, raft_addr) = (String::from("n3"), String::from("127.0.0.1:9003"));
    let member = Member { name, raft_addr, version: "0.10.0".into(), ..Member::default() };
    net.cores[3].set_member(member.clone());
    net.up[3] = true;
    net.connect(3);
    for _ in 0..5 {
        let message = PeerMessage::join(103, member.clone()).with_verified_token(103, Some(key(7)));
        let arbiter = net.arbiter();
        net.queue.push_back((arbiter, Input::Peer { from: 103, message }));
        net.run(1000);
    }
    let arbiter = net.arbiter();
    net.queue.push_back((arbiter, Input::MoveArbiter { to: 103 }));
    net.run(2000);
    assert_eq!(net.arbiter(), 3);
    net.up[away] = true;
    net.connect(away);
    net.run(3000);
    assert!(is_member(&net, 103), "the returning member has the entries committed in the meantime");
    assert_eq!(net.cores[away].group().map(|group| group.leader()), Some(103));
}

/// A node that has only the password can send a join request and nothing else.
/// Spec: SEC-12, SEC-13.
#[test]
fn join_without_token_is_rejected_when_required() {
    let mut net = with_token(TokenRole::Any);
    net.require_tokens(true);
    request_join(&mut net, 900, None);
    assert!(!is_member(&net, 900));
    let logged = net.events.iter().any(|(_, event)| event.to_string().contains("needs a token"));
    assert!(logged, "the log message explains what to do");
    request_join(&mut net, 900, Some(7));
    assert!(is_member(&net, 900));
}
