//! Encodes and parses a join token (SEC-12): `surus1.SECRET.MEMBERS.ADDRESSES`.
//!
//! The token identifies the members' keys, so that the joining node can authenticate them before it
//! sends anything. It also contains the secret with which the members authenticate that node. The
//! secret includes a checksum of the whole token, so that a truncated or mistyped token can be
//! distinguished from one that is no longer valid.
use std::fmt;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use serde::{Serialize, Serializer};

use crate::config::HostPort;
use crate::problem::{Problem, problem};

/// First part of every token.
const KIND: &str = "surus1";
const SECRET_BYTES: usize = 16;
/// Length of the member key prefixes in a token. It is infeasible to find another key with the same
/// prefix.
const KEY_BYTES: usize = 16;

/// A join token. It identifies the members of a cluster, and its secret admits one node.
#[derive(Clone, PartialEq, Eq)]
pub struct JoinToken {
    /// The secret, which only the token's holder knows.
    pub secret: [u8; SECRET_BYTES],
    /// Prefixes of the members' keys.
    members: Vec<[u8; KEY_BYTES]>,
    /// Raft addresses of members.
    pub addrs: Vec<HostPort>,
}

impl JoinToken {
    /// Creates a token for the cluster whose members have these keys.
    pub fn new(secret: [u8; SECRET_BYTES], keys: &[[u8; 32]], addrs: Vec<HostPort>) -> JoinToken {
        let prefix = |key: &[u8; 32]| std::array::from_fn(|at| key[at]);
        JoinToken { secret, members: keys.iter().map(prefix).collect(), addrs }
    }

    /// Parses a token.
    ///
    /// # Errors
    /// Returns an error if the text is not a complete token.
    pub fn parse(text: &str) -> Result<JoinToken, Problem> {
        let broken = || {
            problem!(
                "is mistyped or truncated; copy the complete token that `surus ctl token new` \
                 printed, starting at `{KIND}.`"
            )
        };
        let mut parts = text.trim().splitn(4, '.');
        if parts.next() != Some(KIND) {
            return Err(broken());
        }
        let mut bytes = || BASE64_URL_SAFE_NO_PAD.decode(parts.next()?).ok();
        let (secret, members) = bytes().zip(bytes()).ok_or_else(broken)?;
        let secret = secret.first_chunk().ok_or_else(broken)?;
        let addrs = parts.next().unwrap_or_default().split(',').map(str::parse);
        let token = JoinToken {
            secret: *secret,
            members: members.as_chunks().0.to_vec(),
            addrs: addrs.collect::<Result<_, _>>().map_err(|_| broken())?,
        };
        if token.text() == text.trim() { Ok(token) } else { Err(broken()) }
    }

    /// Returns the complete text of the token, including the secret.
    pub fn text(&self) -> String {
        let members = BASE64_URL_SAFE_NO_PAD.encode(self.members.concat());
        let addrs: Vec<String> = self.addrs.iter().map(ToString::to_string).collect();
        let rest = format!("{members}.{}", addrs.join(","));
        let check = crc32fast::hash(&[&self.secret, rest.as_bytes()].concat());
        let secret = [&self.secret[..], &check.to_be_bytes()].concat();
        format!("{KIND}.{}.{rest}", BASE64_URL_SAFE_NO_PAD.encode(secret))
    }

    /// Returns true if `key` belongs to a member listed in the token.
    pub fn lists_key(&self, key: &[u8; 32]) -> bool {
        self.members.iter().any(|member| key.starts_with(member))
    }
}

impl fmt::Debug for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("<secret>")
    }
}

impl Serialize for JoinToken {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        s.serialize_str("<secret>")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Spec: SEC-12.
    #[test]
    fn token_round_trips_and_detects_corruption() {
        let addrs =
            ["10.0.0.1:2380", "[fd00::1]:2380"].map(|addr| addr.parse().expect("an address"));
        let token = JoinToken::new([7; 16], &[[1; 32], [2; 32]], addrs.to_vec());
        let text = token.text();
        assert_eq!(JoinToken::parse(&format!(" {text}\n")), Ok(token.clone()));
        assert!(token.lists_key(&[2; 32]) && !token.lists_key(&[3; 32]));
        assert_eq!(format!("{token:?}"), "<secret>");
        for at in 0..text.len() {
            assert!(JoinToken::parse(&text[..at]).is_err(), "truncated after {at}");
            let other = if text.as_bytes()[at] == b'4' { "5" } else { "4" };
            let mistyped = format!("{}{other}{}", &text[..at], &text[at + 1..]);
            let error = JoinToken::parse(&mistyped).expect_err(&mistyped);
            assert!(error.says("mistyped or truncated"), "{error}");
        }
    }
}
