//! Reads the values that a [`MemberVerdict`] stores as text in `inputs`.
//!
//! The arbiter also adds a verdict with the outcome `previous` to its decision. That verdict is not
//! about a candidate, but encodes the [`Previous`] primary.
use std::str::FromStr;

use super::lease_reason::{error_in, with_error};
use crate::cluster::cutover::SwitchKind;
use crate::cluster::failover::cause::Cause;
use crate::cluster::failover::previous::Previous;
use crate::cluster::state::{Decision, MemberVerdict};
use crate::postgres::wal::lsn::Lsn;

const OUTCOME: &str = "previous";

/// The input of a candidate whose timeline history has diverged from the last leader's.
pub(crate) const OTHER_HISTORY: &str = " history=diverged";
/// The input of a candidate that lacks WAL of the site that has handed over.
pub(crate) const WITHOUT_HANDOVER: &str = "lacks_handover=true";

impl MemberVerdict {
    /// Returns the value of `key` in `inputs`.
    fn input<T: FromStr>(&self, key: &str) -> Option<T> {
        let mut pairs = self.inputs.split(' ').filter_map(|pair| pair.split_once('='));
        pairs.find(|(name, _)| *name == key)?.1.parse().ok()
    }

    /// Returns the member's timeline and WAL position at the time of the decision.
    pub(crate) fn position(&self) -> Option<(u32, Lsn)> {
        self.input("timeline").zip(self.input("position"))
    }

    /// Adds the values that [`MemberVerdict::position`] returns.
    pub(crate) fn add_position(&mut self, timeline: u32, position: Lsn) {
        let inputs = format!("timeline={timeline} position={position} {}", self.inputs);
        self.inputs = inputs.trim_end().to_owned();
    }

    /// Returns the member's lag if it was refused for that reason.
    pub(crate) fn lag_bytes(&self) -> Option<u64> {
        self.input("lag_bytes")
    }

    /// Returns true if the member lacked WAL of the site that had handed over.
    pub(crate) fn lacks_handover(&self) -> bool {
        self.input("lacks_handover") == Some(true)
    }

    /// Returns true if the member's timeline history had diverged from the last leader's.
    pub(crate) fn has_diverged(&self) -> bool {
        self.inputs.contains(OTHER_HISTORY)
    }
}

impl Decision {
    /// Returns the previous primary, or `None` if there was none or an older version decided.
    pub(crate) fn previous(&self) -> Option<Previous> {
        self.verdicts.iter().find(|verdict| verdict.outcome == OUTCOME).map(Previous::of)
    }

    /// Returns the verdicts on the candidates.
    pub(crate) fn candidates(&self) -> impl Iterator<Item = &MemberVerdict> {
        self.verdicts.iter().filter(|verdict| verdict.outcome != OUTCOME)
    }
}

impl Previous {
    pub(crate) fn to_verdict(&self) -> MemberVerdict {
        let Previous { ttl_ms, clean, requested, synchronous, standby, reserved, .. } = self;
        let end = self.end.map(|(timeline, at)| format!(" timeline={timeline} position={at}"));
        let cutover = self.cutover.map(|kind| format!(" cutover={}", kind.code()));
        let given_up = self
            .given_up
            .map(|(timeline, at)| format!(" given_up_timeline={timeline} given_up_position={at}"));
        let inputs = format!(
            "cause={} ttl_ms={ttl_ms}{} clean={clean} requested={requested} \
             synchronous={synchronous} standby={standby} reserved={reserved}{}{}",
            self.cause.code(),
            end.unwrap_or_default(),
            cutover.unwrap_or_default(),
            given_up.unwrap_or_default()
        );
        let rule = with_error(&self.describe(), self.error.as_deref().unwrap_or_default());
        MemberVerdict { member: self.name.clone(), outcome: OUTCOME.into(), rule, inputs }
    }

    fn of(verdict: &MemberVerdict) -> Previous {
        let flag = |key| verdict.input(key).unwrap_or(false);
        Previous {
            name: verdict.member.clone(),
            cause: Cause::of_code(&verdict.input::<String>("cause").unwrap_or_default()),
            error: error_in(&verdict.rule).map(str::to_owned),
            ttl_ms: verdict.input("ttl_ms").unwrap_or(0),
            end: verdict.position(),
            given_up: verdict.input("given_up_timeline").zip(verdict.input("given_up_position")),
            clean: flag("clean"),
            requested: flag("requested"),
            synchronous: flag("synchronous"),
            standby: flag("standby"),
            reserved: verdict.input("reserved").unwrap_or(0),
            cutover: verdict.input::<String>("cutover").and_then(|it| SwitchKind::of_code(&it)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn previous_primary_survives_encoding_as_verdict() {
        let previous = Previous {
            name: "pg1".into(),
            cause: Cause::DiskFull,
            error: Some("PANIC: could not write (error): cause=x".into()),
            ttl_ms: 5000,
            end: Some((3, Lsn(700))),
            given_up: Some((3, Lsn(900))),
            clean: true,
            synchronous: true,
            reserved: 4,
            cutover: Some(SwitchKind::Undo),
            ..Previous::default()
        };
        assert_eq!(Previous::of(&previous.to_verdict()), previous);
        assert_eq!(Previous::of(&Previous::default().to_verdict()), Previous::default());
    }
}
