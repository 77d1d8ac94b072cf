//! Proves a member's node key in a REST request, for a daemon that has no login (SEC-23).
//!
//! As on the Raft port, the proof signs the TLS channel binding. It is useless on any other
//! connection, so it needs no expiry time and may be sent to a server that is not verified.
//!
//! The running daemon locks the database that has the keys. `surus ctl` therefore reads a copy,
//! which also works while the daemon is stopped or frozen.
use std::path::Path;

use base64::prelude::{BASE64_STANDARD, Engine};
use rustls::ConnectionCommon;

use super::hello::End;
use super::identity::{OwnKeys, Proof, Session};
use crate::os::private_file;
use crate::state_files::NODE_KEYS;
use crate::storage::raft_log::PrivateKey;
use surus_pure::cluster::membership::node_key::NodeKey;

/// The request header that contains the proofs.
pub(crate) const HEADER: &str = "x-surus-proof";
/// The exporter label. It differs from that of the Raft port, where a proof must not be valid.
const EXPORTER: &[u8] = b"EXPORTER-surus-rest";

/// The channel binding of a REST connection, which only its two ends know.
#[derive(Clone, Copy)]
pub(crate) struct Binding(Option<[u8; 32]>);

impl Binding {
    /// Returns the binding of a connection whose handshake is complete.
    pub(crate) fn of<T>(connection: &ConnectionCommon<T>) -> Binding {
        Binding(connection.export_keying_material([0; 32], EXPORTER, None).ok())
    }

    /// Returns the value of [`HEADER`] that proves these keys.
    pub(crate) fn prove(self, keys: &OwnKeys) -> String {
        let proofs = Session { end: End::Dialled, binding: self.0 }.prove(keys);
        serde_json::to_string(&proofs).unwrap_or_default()
    }

    /// Returns the keys that a value of [`HEADER`] proves, which are none if it is invalid.
    pub(crate) fn proved(self, header: &[u8]) -> Vec<NodeKey> {
        let proofs: Vec<Proof> = serde_json::from_slice(header).unwrap_or_default();
        Session { end: End::Accepted, binding: self.0 }.proved(&proofs).unwrap_or_default()
    }
}

/// Writes the copy of the keys, which only this OS user and root can read. A failure is logged.
pub(crate) fn save_keys(state_dir: &Path, keys: &[PrivateKey]) {
    let path = state_dir.join(NODE_KEYS);
    let text: String = keys.iter().map(|key| BASE64_STANDARD.encode(key.0) + "\n").collect();
    let is_current = private_file::read(&path).is_ok_and(|old| old.as_ref() == Some(&text));
    if !is_current && let Err(error) = private_file::write_durably(&path, &text) {
        tracing::warn!(
            "could not write {}: {error}; until the next start, `surus ctl` on this host needs a \
             REST login for changes on other members",
            path.display()
        );
    }
}

/// Reads the copy of the keys. Returns `None` if there is none, or this OS user may not read it.
pub(crate) fn load_keys(state_dir: &Path) -> Option<OwnKeys> {
    let text = private_file::read_untrusted(&state_dir.join(NODE_KEYS)).ok()??;
    let key = |line: &str| Some(PrivateKey(BASE64_STANDARD.decode(line).ok()?.try_into().ok()?));
    let keys: Vec<PrivateKey> = text.lines().map(key).collect::<Option<_>>()?;
    OwnKeys::new(&keys).ok().filter(|_| !keys.is_empty())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use super::*;

    #[test]
    fn keys_that_0_11_0_saved_are_read() {
        let dir = tempfile::tempdir().expect("a directory");
        let text =
            std::fs::read_to_string(crate::testing::golden("0.11.0/markers").join(NODE_KEYS));
        private_file::write(&dir.path().join(NODE_KEYS), &text.expect("read")).expect("written");
        assert!(load_keys(dir.path()).is_some());
    }

    /// Spec: SEC-23.
    #[test]
    fn saved_keys_are_proved_on_one_connection_only() {
        let dir = tempfile::tempdir().expect("a directory");
        assert!(load_keys(dir.path()).is_none());
        save_keys(dir.path(), &[PrivateKey([2; 32]), PrivateKey([1; 32])]);
        let mode = dir.path().join(NODE_KEYS).metadata().expect("the file exists").mode();
        assert_eq!(mode & 0o077, 0);
        let (keys, binding) = (load_keys(dir.path()).expect("two keys"), Binding(Some([5; 32])));
        let header = binding.prove(&keys);
        let proved = binding.proved(header.as_bytes());
        assert_eq!((proved.len(), proved.first().copied()), (2, keys.current()));
        for other in [Binding(Some([6; 32])), Binding(None)] {
            assert!(other.proved(header.as_bytes()).is_empty());
        }
        assert!(binding.proved(b"[{").is_empty());
    }
}
