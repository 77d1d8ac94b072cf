//! Admits peer connections by a key derived from `raft.password`, by their address, or by the node
//! keys and join tokens in the Raft log.
use std::net::IpAddr;

use crate::os::input_file::read_limited;
use surus_pure::cluster::membership::known_keys::KnownKeys;
use surus_pure::config::{Config, JoinToken, PeerAccess, Raft};
use surus_pure::input::decode;
use surus_pure::problem::{Problem, problem};

/// Argon2id cost parameters required by SEC-13: 64 MiB, three passes.
const MEMORY_KIB: u32 = 64 * 1024;
const PASSES: u32 = 3;
const KEY_BYTES: usize = 32;

/// The key with which both sides prove the password. It is derived once per process, because
/// derivation takes about 100 ms.
#[derive(Clone, PartialEq, Eq)]
pub struct Key([u8; KEY_BYTES]);

/// The keys that a peer may authenticate with: that of `raft.password`, then the previous one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Keys(Vec<Key>);

impl Keys {
    pub fn all(&self) -> &[Key] {
        &self.0
    }
}

impl From<Key> for Keys {
    fn from(key: Key) -> Keys {
        Keys(vec![key])
    }
}

impl Extend<Key> for Keys {
    fn extend<T: IntoIterator<Item = Key>>(&mut self, keys: T) {
        self.0.extend(keys);
    }
}

impl std::fmt::Debug for Key {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("<secret>")
    }
}

impl Key {
    /// Derives the key for a password and a scope (`namespace/scope`).
    ///
    /// # Errors
    /// Returns an error if there is not enough memory.
    pub fn stretch(password: &str, scope: &str) -> Result<Key, Problem> {
        let to_message =
            |e: argon2::Error| format!("could not derive a key from raft.password: {e}");
        let params =
            argon2::Params::new(MEMORY_KIB, PASSES, 1, Some(KEY_BYTES)).map_err(to_message)?;
        let argon =
            argon2::Argon2::new(argon2::Algorithm::Argon2id, argon2::Version::V0x13, params);
        let mut key = [0; KEY_BYTES];
        let salt = format!("surus raft {scope}");
        argon
            .hash_password_into(password.as_bytes(), salt.as_bytes(), &mut key)
            .map_err(to_message)?;
        Ok(Key(key))
    }

    pub fn from_bytes(bytes: [u8; KEY_BYTES]) -> Key {
        Key(bytes)
    }

    pub(super) fn bytes(&self) -> &[u8] {
        &self.0
    }
}

/// The admission policy. All variants but the first apply when `raft.password` is not set. Under
/// every policy, the Raft log also admits members by their keys and new nodes by join tokens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Access {
    /// Peers that prove knowledge of one of these keys.
    Key(Keys),
    /// Only processes of root and of the daemon's OS user on this host.
    Loopback,
    /// All peers: `raft.insecure`.
    Everybody,
    /// Peers that the Raft log admits. While this node is joining with a token, also the members
    /// that the token names.
    Members(Option<JoinToken>),
}

/// The authentication required from a peer at one address.
#[derive(Clone, Debug, Default)]
pub struct AuthRequirement {
    /// The accepted password keys, or `None` if no password is set.
    pub keys: Option<Keys>,
    /// Whether the peer is admitted without a password.
    pub is_open: bool,
    /// Whether `is_open` applies only if root or the daemon's OS user owns the peer's socket.
    pub checks_owner: bool,
    /// The token with which this node joins.
    pub token: Option<JoinToken>,
}

impl Access {
    /// Returns the configured policy. `is_inside` is false until the node joins a cluster.
    ///
    /// # Errors
    /// Returns an error if the key cannot be derived or the token cannot be read.
    pub fn of(config: &Config, is_inside: bool) -> Result<Access, Problem> {
        let (raft, scope) = (&config.raft, &config.qualified_scope());
        Ok(match (raft.access(), &raft.password) {
            (PeerAccess::Password, Some(password)) => {
                let mut keys = Keys::from(Key::stretch(&password.0, scope)?);
                if let Some(previous) = &raft.password_previous {
                    keys.extend([Key::stretch(&previous.0, scope)?]);
                }
                Access::Key(keys)
            }
            (PeerAccess::Loopback, _) => Access::Loopback,
            (PeerAccess::Insecure, _) => Access::Everybody,
            (PeerAccess::Members, _) if !is_inside => Access::Members(token_of(raft)?),
            (PeerAccess::Members | PeerAccess::Password, _) => Access::Members(None),
        })
    }

    /// Returns the token with which this node joins a cluster.
    pub fn token(&self) -> Option<&JoinToken> {
        match self {
            Access::Members(token) => token.as_ref(),
            _ => None,
        }
    }

    /// Returns true if this policy still admits every peer that `old` admitted by password.
    pub(super) fn covers(&self, old: &Access) -> bool {
        match (self, old) {
            (Access::Key(new), Access::Key(old)) => old.0.iter().all(|key| new.0.contains(key)),
            (Access::Members(_), Access::Members(_)) => true,
            _ => self == old,
        }
    }

    /// Decides whether a connection to or from this address may start the handshake, and returns
    /// the required authentication. The error is the reason for the refusal.
    pub fn admits(&self, ip: IpAddr, known: &KnownKeys) -> Result<AuthRequirement, Problem> {
        let is_open = match self {
            Access::Loopback => ip.to_canonical().is_loopback(),
            Access::Everybody => true,
            Access::Key(_) | Access::Members(_) => false,
        };
        let keys = match self {
            Access::Key(keys) => Some(keys.clone()),
            _ => None,
        };
        let token = self.token().cloned();
        if keys.is_some() || is_open || token.is_some() || known.may_admit() {
            let checks_owner = is_open && *self == Access::Loopback;
            return Ok(AuthRequirement { keys, is_open, checks_owner, token });
        }
        Err(problem!(
            "{ip} is not admitted without a password; set the same raft.password on every node of \
             the cluster and restart it, or let the node join with a token (`surus ctl token new`)"
        ))
    }
}

/// Maximum size of `raft.token_file`.
const TOKEN_BYTES_MAX: u64 = 64 << 10;

fn token_of(raft: &Raft) -> Result<Option<JoinToken>, Problem> {
    let Some(file) = &raft.token_file else { return Ok(raft.token.clone()) };
    let read = read_limited(file, TOKEN_BYTES_MAX).map_err(|error| error.to_string().into());
    let token = read.and_then(|bytes| JoinToken::parse(&decode(&bytes)?));
    token.map(Some).map_err(|why| problem!("raft.token_file: {} {why}", file.display()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use surus_pure::config::load;

    /// Returns the policy of a node with these settings in its `raft` section.
    fn policy(keys: &str, is_inside: bool) -> Result<Access, Problem> {
        let text = format!(
            "scope: s\nname: n\nrestapi: {{listen: '127.0.0.1:1'}}\n\
             raft: {{data_dir: /r, self_addr: '127.0.0.1:2', {keys}}}\n"
        );
        let config =
            load("f".as_ref(), &text, &Default::default()).expect("the configuration is valid");
        Access::of(&config, is_inside)
    }

    /// Otherwise the password could only be changed on all nodes at the same time.
    #[test]
    fn previous_password_is_accepted_while_configured() {
        let rule = policy("password: robin, password_previous: batman", true);
        let Ok(Access::Key(keys)) = rule else { panic!("expected password authentication") };
        assert_eq!(keys.all().len(), 2);
    }

    /// The token file may be deleted once the token has been used.
    #[test]
    fn member_does_not_read_token_file() {
        assert!(policy("token_file: /absent", false).is_err());
        assert_eq!(policy("token_file: /absent", true), Ok(Access::Members(None)));
    }

    #[test]
    fn keys_differ_by_password_and_scope_and_are_not_printed() {
        let key = |password, scope| Key::stretch(password, scope).expect("key derivation succeeds");
        let one = key("batman", "service/a");
        assert_eq!(one, key("batman", "service/a"));
        assert!(one != key("robin", "service/a") && one != key("batman", "service/b"));
        assert_eq!(format!("{one:?}"), "<secret>");
        let known: [u8; 8] = [11, 156, 206, 204, 168, 212, 187, 222];
        assert_eq!(one.bytes()[..8], known, "the key must not change between versions");
    }

    #[test]
    fn address_decides_admission_without_password() {
        let ip = |text: &str| text.parse::<IpAddr>().expect("an address");
        let known = KnownKeys::default();
        let open = |access: Access, text| {
            access.admits(ip(text), &known).map(|required| required.is_open).ok()
        };
        assert_eq!(open(Access::Loopback, "127.0.0.9"), Some(true));
        assert_eq!(open(Access::Loopback, "::ffff:127.0.0.1"), Some(true));
        assert_eq!(open(Access::Loopback, "10.0.0.1"), None);
        assert_eq!(open(Access::Members(None), "127.0.0.1"), None);
        assert_eq!(open(Access::Everybody, "10.0.0.1"), Some(true));
    }

    /// Connections that the new policy does not cover are closed.
    #[test]
    fn policy_covers_old_policy_only_if_no_stricter() {
        let keys = |all: &[u8]| {
            Access::Key(Keys(all.iter().map(|byte| Key::from_bytes([*byte; KEY_BYTES])).collect()))
        };
        assert!(keys(&[2, 1]).covers(&keys(&[1])) && !keys(&[2]).covers(&keys(&[2, 1])));
        let token = JoinToken::new([7; 16], &[[1; 32]], Vec::new());
        assert!(Access::Members(None).covers(&Access::Members(Some(token))));
        assert!(Access::Loopback.covers(&Access::Loopback));
        assert!(
            !Access::Loopback.covers(&Access::Everybody) && !keys(&[1]).covers(&Access::Loopback)
        );
    }
}
