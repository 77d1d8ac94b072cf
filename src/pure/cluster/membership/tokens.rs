//! Join tokens as stored in the Raft log (SEC-12, SEC-14): which nodes each admits, and until when.
//!
//! The log contains only the public half of a key that is derived from the token's secret. A node
//! therefore cannot join using the contents of the log, a dump, or a backup of either.
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::node_key::NodeKey;
use crate::problem::{Problem, problem};

/// Number of hexadecimal digits of a token's key that form its ID.
const ID_DIGITS: usize = 8;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct IssuedToken {
    /// Public key with which a node that has the secret authenticates.
    pub key: NodeKey,
    pub role: TokenRole,
    /// Expiry time in seconds since the Unix epoch.
    pub until_s: u64,
    /// Number of remaining uses.
    pub uses: u32,
    #[serde(default)]
    pub revoked: bool,
}

/// The kind of node that a token admits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TokenRole {
    #[default]
    Any,
    /// A node with PostgreSQL that gets a vote as soon as one is available.
    Voter,
    /// A node with PostgreSQL that has no vote until the operator promotes it.
    Learner,
    /// A node without PostgreSQL.
    Witness,
}

impl IssuedToken {
    /// Returns the prefix of the key by which operators refer to the token.
    pub fn id(&self) -> String {
        self.key.to_string().chars().take(ID_DIGITS).collect()
    }

    /// Checks that the token is still valid.
    ///
    /// # Errors
    /// Returns an error if the token is revoked, used up or expired.
    pub fn check(&self, now_s: u64) -> Result<(), Problem> {
        let how = match () {
            () if self.revoked => String::from("was revoked"),
            () if self.uses == 0 => String::from("was already used"),
            () if now_s >= self.until_s => format!("expired at {}", self.until()),
            () => return Ok(()),
        };
        Err(problem!("the token {} {how}; create a new one with `surus ctl token new`", self.id()))
    }

    /// Returns the expiry time for display.
    pub fn until(&self) -> String {
        let until = i64::try_from(self.until_s).ok().and_then(|s| Timestamp::from_second(s).ok());
        until.unwrap_or(Timestamp::MAX).to_string()
    }

    /// Checks that the token admits this kind of node.
    ///
    /// # Errors
    /// Returns an error if the token is for another role.
    pub fn check_role(&self, name: &str, is_witness: bool) -> Result<(), Problem> {
        let id = self.id();
        match (self.role, is_witness) {
            (TokenRole::Any, _) | (TokenRole::Witness, true) => Ok(()),
            (TokenRole::Voter | TokenRole::Learner, false) => Ok(()),
            (TokenRole::Witness, false) => Err(problem!(
                "the token {id} is for a witness, but {name} has a `postgresql` section; remove \
                 the section, or create a new token with `surus ctl token new`"
            )),
            (_, true) => Err(problem!(
                "the token {id} is for a node with PostgreSQL, but {name} has no `postgresql` \
                 section; create a new token with `surus ctl token new --role witness`"
            )),
        }
    }
}

/// Returns the token with this key if this cluster issued it and it is still valid.
///
/// # Errors
/// Returns a message for the joining node.
pub fn usable(tokens: &[IssuedToken], key: NodeKey, now_s: u64) -> Result<&IssuedToken, Problem> {
    let token = tokens.iter().find(|token| token.key == key).ok_or(
        "this cluster does not know the token: it is for another cluster or was issued long ago; \
         create a new one with `surus ctl token new`",
    )?;
    token.check(now_s).map(|()| token)
}
