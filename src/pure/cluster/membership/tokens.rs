//! Join tokens as the log knows them (SEC-12, SEC-14): which nodes each lets in, and until when.
//!
//! The log holds the public half of a key that follows from a token's secret. So no node can join
//! by the content of the log, of a dump, or of a backup of either.
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::node_key::NodeKey;
use crate::problem::{Problem, problem};

/// Hexadecimal digits of a token's key that name it.
const ID_DIGITS: usize = 8;

/// A token that was issued.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct IssuedToken {
    /// Proved by a node that has the secret.
    pub key: NodeKey,
    /// The nodes that it lets in.
    pub role: TokenRole,
    /// Seconds since 1970 at which it ends.
    pub until_s: u64,
    /// Number of nodes that it still lets in.
    pub uses: u32,
    /// True when the operator has taken it back.
    #[serde(default)]
    pub revoked: bool,
}

/// The nodes that a token lets in.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TokenRole {
    #[default]
    Any,
    /// With PostgreSQL, and with a vote as soon as there is one to be had.
    Voter,
    /// With PostgreSQL, and without a vote until it is promoted by order.
    Learner,
    /// Without PostgreSQL.
    Witness,
}

impl IssuedToken {
    /// The beginning of its key, by which operators name it.
    pub fn id(&self) -> String {
        self.key.to_string().chars().take(ID_DIGITS).collect()
    }

    /// Checks that it still lets a node in.
    ///
    /// # Errors
    /// It ended; the sentence says how.
    pub fn check(&self, now_s: u64) -> Result<(), Problem> {
        let how = match () {
            () if self.revoked => String::from("was revoked"),
            () if self.uses == 0 => String::from("was used already"),
            () if now_s >= self.until_s => format!("expired at {}", self.until()),
            () => return Ok(()),
        };
        Err(problem!("the token {} {how}: make another with `surus ctl token new`", self.id()))
    }

    /// The time of its end, for people.
    pub fn until(&self) -> String {
        let until = i64::try_from(self.until_s).ok().and_then(|s| Timestamp::from_second(s).ok());
        until.unwrap_or(Timestamp::MAX).to_string()
    }

    /// Checks that it is for nodes of this kind.
    ///
    /// # Errors
    /// It is for others.
    pub fn suits(&self, name: &str, is_witness: bool) -> Result<(), Problem> {
        let id = self.id();
        match (self.role, is_witness) {
            (TokenRole::Any, _) | (TokenRole::Witness, true) => Ok(()),
            (TokenRole::Voter | TokenRole::Learner, false) => Ok(()),
            (TokenRole::Witness, false) => Err(problem!(
                "the token {id} is for a witness, and {name} has a section `postgresql`: take that out, or make \
                 another with `surus ctl token new`"
            )),
            (_, true) => Err(problem!(
                "the token {id} is for a node with PostgreSQL, and {name} has no section `postgresql`: make \
                 another with `surus ctl token new --role witness`"
            )),
        }
    }
}

/// Checks that the token of this key was issued by this cluster and still lets a node in.
///
/// # Errors
/// The reason, in a sentence for the node that joins.
pub fn usable(tokens: &[IssuedToken], key: NodeKey, now_s: u64) -> Result<&IssuedToken, Problem> {
    let token = tokens.iter().find(|token| token.key == key).ok_or(
        "this cluster does not know the token: it is for another one, or was issued long ago; make one with \
         `surus ctl token new`",
    )?;
    token.check(now_s).map(|()| token)
}
