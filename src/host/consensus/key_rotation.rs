//! Rotates this node's key without a restart (SEC-15). The new key is written to disk, proved on
//! every open connection and then recorded in the Raft log.
//!
//! The old keys are still proved, because a member that was offline during the rotation knows only
//! those. Once the Raft log records the new key, the old keys alone grant no access.
use std::iter;

use actix::prelude::*;
use tokio::sync::oneshot;

use super::{Consensus, KEYS_WRITTEN};
use crate::peer::{KEYS_MAX, OwnKeys, rest_proof};
use crate::storage::raft_log::{LogWrite, PrivateKey};
use surus_pure::cluster::membership::node_key::NodeKey;
use surus_pure::problem::{Problem, ResultExt};

/// Requests a new key. The reply carries it once it is on disk; the Raft log records it soon after.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Rekey(pub oneshot::Sender<Result<NodeKey, Problem>>);

impl Handler<Rekey> for Consensus {
    type Result = ();
    fn handle(&mut self, Rekey(reply): Rekey, _: &mut Self::Context) {
        match self.next_keys() {
            Ok(keys) => {
                let write = LogWrite { keys: Some(keys.clone()), ..LogWrite::default() };
                self.writer.submit(KEYS_WRITTEN, write);
                self.keyring.next = Some((keys, reply));
            }
            Err(why) => drop(reply.send(Err(why))),
        }
    }
}

impl Consensus {
    fn next_keys(&self) -> Result<Vec<PrivateKey>, Problem> {
        if self.keyring.next.is_some() {
            return Err("a key rotation is already in progress on this node".into());
        }
        if !self.core.cluster().has_keys() {
            return Err(
                "the Raft log does not contain node keys yet; they are added as soon as a \
                 majority is reachable"
                    .into(),
            );
        }
        let current = OwnKeys::new(&self.keyring.keys)?.current();
        if self.core.cluster().members.get(&self.core.id()).and_then(|own| own.key) != current {
            // The other nodes know this node by an older key, which must not be dropped.
            return Err(
                "the Raft log does not contain the current key yet; wait until a majority is \
                 reachable"
                    .into(),
            );
        }
        let new = PrivateKey::generate().context("could not generate a key")?;
        Ok(iter::once(new).chain(self.keyring.keys.iter().cloned()).take(KEYS_MAX).collect())
    }

    /// Activates the new keys once they are on disk.
    pub(crate) fn keys_written(&mut self) {
        let Some((keys, reply)) = self.keyring.next.take() else { return };
        let used = OwnKeys::new(&keys).and_then(|own| {
            let current = own.current().ok_or("this node has no key")?;
            self.peers.set_keys(own);
            self.core.set_key(current);
            self.keyring.keys = keys;
            Ok(current)
        });
        // The client's next request needs the copy. This thread must not wait for the disk.
        let (dir, keys) = (self.keyring.copied_to.clone(), self.keyring.keys.clone());
        let Some(dir) = dir else { return drop(reply.send(used)) };
        tokio::task::spawn_blocking(move || {
            rest_proof::save_keys(&dir, &keys);
            reply.send(used).ok();
        });
    }
}
