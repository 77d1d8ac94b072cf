//! Defines the handover token, which identifies the end of a demoted cluster's WAL. The cluster
//! that takes over is promoted only after replaying up to that point, so that no WAL is lost.
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::postgres::wal::lsn::Lsn;
use crate::problem::{Problem, problem};

/// The rule by which the election refuses a member during a handover.
pub(crate) const LACKS_HANDOVER: &str = "has not received the WAL up to the handover token";

/// The advice for a standby leader that may have diverged, and needs a source for its repair.
const OLDER_TIMELINE: &str = "; if replay does not advance, start a server that has that timeline \
                              on either site, or abandon the handover";

/// `system identifier:timeline:LSN` of the shutdown checkpoint.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Token {
    /// System identifier of the demoted cluster, in decimal digits.
    pub system_identifier: String,
    /// Timeline on which the demoted cluster stopped.
    pub timeline: u32,
    /// Start LSN of the shutdown checkpoint record.
    pub lsn: Lsn,
}

impl Token {
    /// Checks that a standby with this system identifier and timeline has replayed the shutdown
    /// checkpoint.
    ///
    /// # Errors
    /// Returns an error that describes the unmet condition.
    pub fn is_replayed(&self, identity: &str, timeline: u32, replayed: Lsn) -> Result<(), Problem> {
        if identity != self.system_identifier {
            return Err(problem!(
                "the token has system identifier {}, but this cluster has {identity}",
                self.system_identifier
            ));
        }
        if timeline > self.timeline {
            return Err(problem!(
                "the token is for timeline {}, but the remote cluster has since been promoted to \
                 timeline {timeline}",
                self.timeline
            ));
        }
        if timeline < self.timeline || replayed <= self.lsn {
            let advice = if timeline < self.timeline { OLDER_TIMELINE } else { "" };
            return Err(problem!(
                "replay is at {replayed} on timeline {timeline} and has not passed the token's \
                 LSN {} on timeline {}{advice}",
                self.lsn,
                self.timeline
            ));
        }
        Ok(())
    }
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}", self.system_identifier, self.timeline, self.lsn)
    }
}

impl FromStr for Token {
    type Err = Problem;

    fn from_str(text: &str) -> Result<Token, Problem> {
        let invalid = || {
            problem!(
                "`{text}` is not a handover token; specify the token that demote-cluster printed, \
                 such as 7575292331414216201:3:0/3000148"
            )
        };
        let mut parts = text.trim().splitn(3, ':');
        let mut part = || parts.next().ok_or_else(invalid);
        let system_identifier = part()?.to_owned();
        let digits = system_identifier.bytes().all(|b| b.is_ascii_digit());
        if system_identifier.is_empty() || !digits {
            return Err(invalid());
        }
        let timeline = part()?.parse().map_err(|_| invalid())?;
        let lsn = part()?.parse().map_err(|_| invalid())?;
        Ok(Token { system_identifier, timeline, lsn })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Spec: SC-32.
    #[test]
    fn token_round_trips_through_text() {
        let text = "7575292331414216201:3:0/3000148";
        let token: Token = text.parse().expect("a token");
        assert_eq!((token.timeline, token.lsn), (3, Lsn(0x300_0148)));
        assert_eq!(token.to_string(), text);
        for invalid in ["", "7:3", "x:3:0/1", "7:x:0/1", "7:3:1", ":3:0/1"] {
            assert!(invalid.parse::<Token>().is_err(), "{invalid}");
        }
    }

    /// Spec: SC-30, SC-32.
    #[test]
    fn token_is_reached_once_shutdown_checkpoint_is_replayed() {
        let token: Token = "771:3:0/3000148".parse().expect("a token");
        assert_eq!(token.is_replayed("771", 3, Lsn(0x300_01C0)), Ok(()));
        let missing = |id: &str, timeline, lsn| token.is_replayed(id, timeline, Lsn(lsn)).is_err();
        assert!(missing("771", 3, 0x300_0148), "the checkpoint record starts at this LSN");
        assert!(missing("771", 2, 0x400_0000) && missing("771", 4, 0x400_0000));
        assert!(missing("772", 3, 0x400_0000));
    }
}
