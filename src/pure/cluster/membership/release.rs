//! Decides which releases of Surus may run in a cluster together with this version (CON-20).
//!
//! The rule applies to the version that a running node states about itself. It never applies to the
//! version in the replicated state, which is still the old one after all members were stopped and
//! upgraded together.
use crate::problem::{Problem, problem};

/// Major, minor and patch version.
pub(crate) type Version = [u32; 3];

/// The oldest release from which a rolling upgrade is possible.
pub(crate) const OLDEST_PEER: Version = [0, 10, 0];

/// Parses a version. A suffix is ignored, and a part that is not a number counts as 0.
pub(crate) fn parse(text: &str) -> Version {
    let mut numbers = text.split(['.', '-', '+']).map(|part| part.parse().unwrap_or(0));
    std::array::from_fn(|_| numbers.next().unwrap_or(0))
}

pub(crate) fn text([major, minor, patch]: Version) -> String {
    format!("{major}.{minor}.{patch}")
}

/// Checks the version that the node `name` runs. Every release states its version, so a text
/// without one is not from an old release.
///
/// # Errors
/// Returns the [`refusal`] if the version is too old.
pub fn check_peer(name: &str, version: &str) -> Result<(), Problem> {
    let version = parse(version);
    if version == [0; 3] || version >= OLDEST_PEER {
        return Ok(());
    }
    Err(refusal(&format!("{name:.100} runs Surus {}", text(version))))
}

/// Returns the error for a peer that is too old. `evidence` names the peer and shows its age.
pub fn refusal(evidence: &str) -> Problem {
    let oldest = text(OLDEST_PEER);
    problem!(
        "{evidence}, and cannot run in a cluster with a version after {oldest}; upgrade every \
         member to {oldest} first, or stop all members and upgrade them together"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Spec: CON-20.
    #[test]
    fn only_releases_before_the_oldest_peer_are_refused() {
        for version in ["0.10.0", "0.10.0-rc1", "0.11.0", "1.0.0", env!("CARGO_PKG_VERSION"), ""] {
            assert_eq!(check_peer("n2", version), Ok(()), "{version}");
        }
        for version in ["0.1.0", "0.6.0", "0.9.0", "0.9.12"] {
            let why = check_peer("n2", version).expect_err("the release is too old");
            assert!(why.says(&format!("n2 runs Surus {version},")), "{why}");
            assert!(why.says("to 0.10.0 first, or stop all members and upgrade them"), "{why}");
        }
    }
}
