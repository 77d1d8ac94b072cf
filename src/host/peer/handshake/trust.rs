//! Decides whether to trust a peer from its `Hello`, its keys, and its password or token.
use tokio_util::either::Either;

use super::{Failure, HelloFrame, Side};
use crate::os::{clock, socket_owner};
use crate::peer::hello::{self, End, Hello, NONCE_BYTES, clip};
use crate::peer::identity::{Own, PeerCredentials, Session, is_signed};
use crate::peer::tls::Stream;
use surus_pure::api::auth::admission::is_privileged;
use surus_pure::cluster::membership::known_keys::KnownKeys;
use surus_pure::cluster::membership::node_key::NodeKey;
use surus_pure::config::JoinToken;
use surus_pure::problem::{Problem, problem};

impl Side<'_> {
    /// Returns this node's join token until the Raft log lists the node as a member.
    pub(super) fn token(&self) -> Option<&JoinToken> {
        let is_member = self.known.borrow().is_member(self.own.hello.raft_id);
        self.demand.token.as_ref().filter(|_| !is_member)
    }

    /// Checks the TLS key of the node that was dialed before anything is sent to it.
    pub(super) fn check_issuer(&self, shown: Option<NodeKey>) -> Result<(), Problem> {
        let Some(token) = self.token().filter(|_| self.end == End::Dialled) else { return Ok(()) };
        let known = self.known.borrow();
        if shown.is_some_and(|key| token.lists_key(&key.0) || known.is_member_key(key)) {
            return Ok(());
        }
        Err("the peer is not one of the members that raft.token names: the token belongs to \
             another cluster or predates this cluster's keys; create a token in this cluster with \
             `surus ctl token new`"
            .into())
    }

    pub(super) fn check_token_scope(&self, peer: &Hello) -> Result<(), Problem> {
        let (ours, theirs) = (&self.own.hello.scope, clip(&peer.scope));
        match self.token() {
            Some(_) if *ours != peer.scope => Err(problem!(
                "raft.token is for the cluster {theirs}, but the local scope is {ours}"
            )),
            _ => Ok(()),
        }
    }

    /// Returns true for a peer that has the password, for any peer if no password is required, and
    /// for the members that this node's token names.
    fn trusts(&self, keys: &[NodeKey], has_password: bool) -> bool {
        let named = |token: &JoinToken| keys.iter().any(|key| token.lists_key(&key.0));
        let has_none = self.demand.keys.is_none() && !has_password;
        self.both_have_password(has_password)
            || self.demand.is_open && self.stranger.is_none() && has_none
            || self.token().is_some_and(named)
    }

    /// Returns true if both sides have a password and will therefore prove it.
    fn both_have_password(&self, has_password: bool) -> bool {
        self.demand.keys.is_some() && has_password
    }
}

/// Checks that root or the daemon's OS user owns the other end of a connection within this host.
pub(super) fn check_owner(stream: &Stream) -> Result<(), Problem> {
    let socket = match stream {
        Either::Left(plain) => plain,
        Either::Right(encrypted) => encrypted.get_ref().0,
    };
    let own = rustix::process::geteuid().as_raw();
    let found = match socket_owner::of_peer(socket) {
        Ok(uid) if is_privileged(uid, own) => return Ok(()),
        Ok(uid) => format!("the peer has UID {uid}"),
        Err(error) => format!("the kernel did not report the user of the peer ({error})"),
    };
    Err(problem!(
        "without raft.password, only root and the OS user of the daemon (UID {own}) are admitted, \
         but {found}; set the same raft.password on every node"
    ))
}

pub(super) fn shown(
    side: &Side<'_>,
    session: Session,
    peer: &HelloFrame,
) -> Result<PeerCredentials, Problem> {
    let keys = session.proved(&peer.card.keys)?;
    let token = session.proved(peer.token.as_slice())?.pop();
    let is_trusted = side.trusts(&keys, peer.password);
    Ok(PeerCredentials { keys, token, is_trusted, certificate: None })
}

/// Returns the member that signed the snapshot from which the peer's cluster was started. Returns
/// `None` if the peer presents no signature or the member is no longer known.
pub(super) fn signer(side: &Side<'_>, peer: &Hello, shown: &PeerCredentials) -> Option<u64> {
    let cluster_id = side.own.hello.cluster_id.as_deref()?;
    let voucher = peer.voucher.as_ref().filter(|voucher| shown.keys.contains(&voucher.key))?;
    let known = side.known.borrow();
    known.find_member_by_key(|key| is_signed(voucher, cluster_id, key))
}

/// Checks that the peer has the key of the member that it claims to be, and that it is admitted.
pub fn check_credentials(
    known: &KnownKeys,
    peer: &Hello,
    shown: &PeerCredentials,
) -> Result<(), Problem> {
    known.check(peer.raft_id, &clip(&peer.name), &shown.keys)?;
    if shown.is_trusted {
        return Ok(());
    }
    known.admit(peer.raft_id, &shown.keys, shown.token, clock::epoch_s())
}

/// Detects whether a refused peer is this node itself or runs with a copy of its state directory.
/// Returns `None` for any other peer.
pub(super) fn detect_duplicate_id(
    own: &Own,
    session: Session,
    peer: &HelloFrame,
    why: Problem,
) -> Option<Failure> {
    let hello = &peer.card.hello;
    if hello::is_itself(&own.hello, hello) {
        return Some(Failure::NoPeer(why));
    }
    let proved = session.proved(&peer.card.keys).unwrap_or_default();
    let has_our_key = own.keys.current().is_some_and(|key| proved.contains(&key));
    (hello.raft_id == own.hello.raft_id && has_our_key).then(|| {
        Failure::Copied(problem!(
            "{} has the Raft ID and the key of {}: one of the two machines was copied with its \
             raft.data_dir, and both would share one vote; move that directory aside on the copy \
             (`surus rejoin`) so that it joins as a new member",
            clip(&hello.name),
            own.hello.name
        ))
    })
}

pub(crate) fn validate_hello(
    own: &Hello,
    peer: &HelloFrame,
    is_encrypted: bool,
) -> Result<(), Problem> {
    hello::check(own, &peer.card.hello)?;
    if !is_encrypted {
        return Err("this connection is in plain text, but nodes must use TLS".into());
    }
    if peer.nonce.len() != NONCE_BYTES {
        return Err("the peer's nonce has the wrong size".into());
    }
    Ok(())
}
