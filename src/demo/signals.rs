//! The signals that stop the demo.
use std::time::Duration;

use anyhow::{Context, Result};
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Listeners for Ctrl-C, SIGTERM and terminal hangup.
pub struct Signals {
    interrupt: Signal,
    terminate: Signal,
    hangup: Signal,
}

impl Signals {
    /// Installs the handlers, so these signals no longer end the process. Requires a tokio runtime.
    pub fn listen() -> Result<Signals> {
        let on = |kind| signal(kind).context("could not install the signal handlers");
        Ok(Signals {
            interrupt: on(SignalKind::interrupt())?,
            terminate: on(SignalKind::terminate())?,
            hangup: on(SignalKind::hangup())?,
        })
    }

    /// Returns true as soon as a signal arrives, or false after `wait`.
    pub async fn stop_within(&mut self, wait: Duration) -> bool {
        tokio::select! {
            _ = self.interrupt.recv() => true,
            _ = self.terminate.recv() => true,
            _ = self.hangup.recv() => true,
            _ = tokio::time::sleep(wait) => false,
        }
    }
}
