//! Converts proposals to log entries and back, and admits only entries that can be decoded again.
//!
//! A committed entry that cannot be decoded stops every member at every start. Each proposal of
//! this node therefore passes [`encode`], and the arbiter applies [`check`] to forwarded ones.
//!
//! The nesting limit leaves more than 50 levels for the documents that contain the replicated
//! state. Checking the entry is sufficient, because applying it adds no depth: a merged patch is
//! at most as deep as the deeper of the patch and the configuration.
use serde::{Deserialize, Serialize};

use super::entry::ENTRY_BYTES_MAX;
use crate::cluster::RaftId;
use crate::cluster::state::command::Command;
use crate::cluster::state::nesting::{self, NESTING_MAX};
use crate::problem::{Problem, ResultExt, problem};

/// Deepest entry that is proposed. An entry wraps a value in at most four levels (a member's tags).
const PROPOSED_DEPTH_MAX: usize = NESTING_MAX + 4;

/// Deepest entry that is applied, which is the deepest that version 0.2.0 can decode. Changing it
/// would make members of different versions compute different states from one log.
const APPLIED_DEPTH_MAX: usize = 127;

/// A proposal as stored in a Raft log entry.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Proposal {
    /// The member that made the proposal.
    pub origin: RaftId,
    /// The ticket of the receipt on the origin node, or 0 if no receipt is expected.
    pub ticket: u64,
    pub command: Command,
}

/// The data of a log entry that has passed [`check`].
pub struct Encoded(Vec<u8>);

impl Encoded {
    pub fn into_bytes(self) -> Vec<u8> {
        self.0
    }
}

/// The content of a committed entry.
pub enum Decoded {
    Whole(Proposal),
    /// Version 0.2.0 could commit an entry that is too deep to decode. No member has ever applied
    /// one, so all members refuse it. The proposal is truncated, and serves only for reporting.
    TooDeep(Proposal),
}

/// Encodes a proposal for the log.
///
/// # Errors
/// The entry would be too large or too deep, or could not be decoded.
pub fn encode(proposal: &Proposal) -> Result<Encoded, Problem> {
    let data = serde_json::to_vec(proposal).context("could not encode the change")?;
    check(&data)?;
    Ok(Encoded(data))
}

/// Checks that `data` may be appended to the log, and returns the proposal in it.
///
/// # Errors
/// As for [`encode`].
pub fn check(data: &[u8]) -> Result<Proposal, Problem> {
    if data.len() > ENTRY_BYTES_MAX {
        return Err("the change is too large for one Raft log entry; split it".into());
    }
    check_depth(data)?;
    serde_json::from_slice(data).context("could not decode the change as a Raft log entry")
}

/// Checks the nesting of JSON that is about to enter the log.
///
/// # Errors
/// It is too deep.
pub fn check_depth(data: &[u8]) -> Result<(), Problem> {
    if nesting::depth(data) > PROPOSED_DEPTH_MAX { Err(too_deep()) } else { Ok(()) }
}

/// Returns the reason for refusing a value that is too deep.
pub fn too_deep() -> Problem {
    problem!("the configuration or the tags are nested deeper than {NESTING_MAX} levels")
}

/// Decodes the data of a committed entry.
///
/// # Errors
/// The entry has a command or a field that this version does not know.
pub fn decode(data: &[u8]) -> serde_json::Result<Decoded> {
    if nesting::depth(data) <= APPLIED_DEPTH_MAX {
        return serde_json::from_slice(data).map(Decoded::Whole);
    }
    serde_json::from_slice(&nesting::truncate(data, PROPOSED_DEPTH_MAX)).map(Decoded::TooDeep)
}

#[cfg(test)]
pub(crate) mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::cluster::state::Member;
    use crate::cluster::state::command::Outcome;
    use crate::consensus::Consensus;
    use crate::consensus::io::{Input, Options, Output};

    /// Returns an object with this many levels.
    pub fn nested(levels: usize) -> Value {
        (0..levels).fold(json!(1), |inner, _| json!({"a": inner}))
    }

    /// Returns each command that carries arbitrary JSON, with a value of this many levels.
    pub fn commands(levels: usize) -> [Command; 4] {
        let member = Member { tags: (&nested(levels)).into(), ..Member::default() };
        let system_identifier = String::from("7");
        [
            Command::PatchConfig { patch: nested(levels) },
            Command::SetConfig { value: nested(levels), expected: None },
            Command::Initialised {
                epoch: 4,
                system_identifier,
                config: nested(levels),
                defaults: None,
                copy: 0,
            },
            Command::SetMember { id: 2, member },
        ]
    }

    #[test]
    fn every_command_is_encoded_only_within_nesting_limit() {
        for (levels, is_accepted) in [(NESTING_MAX, true), (66, false), (126, false)] {
            for command in commands(levels) {
                let encoded = encode(&Proposal { origin: 2, ticket: 1, command });
                assert_eq!(encoded.is_ok(), is_accepted, "{levels} levels");
            }
        }
    }

    /// An error in place of a refusal would make the node propose the command again.
    #[test]
    fn own_proposal_beyond_nesting_limit_is_refused() {
        let mut consensus = Consensus::new(Options {
            id: 1,
            member: Member::default(),
            partners: vec!["n2:1".into(), "n3:1".into()],
            voters_max: 5,
            ttl_ms: 30_000,
            seed: 7,
            founding_record: Default::default(),
            log: None,
            now: 0,
        });
        let command = Command::PatchConfig { patch: nested(126) };
        let step = consensus.handle(1, Input::Propose { ticket: 9, command });
        let outputs = step.persist(|_| Ok::<(), ()>(())).expect("the write succeeds");
        let outcome = outputs.into_iter().find_map(|output| match output {
            Output::Receipt { ticket: 9, outcome } => Some(outcome),
            _ => None,
        });
        assert_eq!(outcome, Some(Ok(Outcome::Refused(too_deep()))));
    }

    #[test]
    fn deep_entry_of_later_version_is_not_skipped() {
        let entry = json!({"origin": 1, "ticket": 0, "command": {"Later": nested(126)}});
        assert!(decode(entry.to_string().as_bytes()).is_err());
    }
}
