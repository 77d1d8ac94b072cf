//! Reports the progress of a running replica build to operators.
use super::choice::configured_name;
use super::{Failure, ReplicaBuild, State};
use crate::cluster::facts::BuildProgress;

impl ReplicaBuild {
    /// Returns the build's progress in `state`, without the byte counts that only the host tracks.
    pub fn progress(&self, state: State) -> Option<BuildProgress> {
        let phase = match state {
            State::Waiting | State::Leaderless => "waiting for a source",
            State::Clearing => "emptying the data directory",
            State::Reusing => "preparing the data directory",
            State::CatchingUp => "catching up",
            State::BackingOff => "backing off",
            State::WaitingToStart => "waiting to start",
            State::Checking
            | State::Copying
            | State::Verifying
            | State::Starting
            | State::Examining
            | State::Stopping => state.name(),
            _ => return None,
        };
        Some(BuildProgress {
            method: configured_name(self.method()).to_owned(),
            method_number: self.method as u32 + 1,
            methods: self.methods.len() as u32,
            attempt: self.attempt + 1,
            source: self.source().map(|source| source.member.clone()).unwrap_or_default(),
            phase: phase.to_string(),
            problem: self.failures.last().map(Failure::message).unwrap_or_default(),
            ..BuildProgress::default()
        })
    }
}
